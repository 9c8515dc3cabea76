package billingd;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * A payment provider for the examples. It loses the reply to each charge whose invoice's id begins
 * with "lost", after taking the money. A customer's id such as "402:no_funds" chooses the reply.
 */
final class Provider implements AutoCloseable {
    /** The invoice and the amount of each request for a charge. */
    final List<String> charges = new CopyOnWriteArrayList<>();
    /** Whether a lost reply belonged to a connection that had carried another charge. */
    volatile boolean hasLostOnReusedConnection;

    private final Set<InetSocketAddress> connections = ConcurrentHashMap.newKeySet();
    private final Set<String> paidReferences = ConcurrentHashMap.newKeySet();
    private final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);

    Provider() throws IOException {
        server.createContext("/charges", this::charge);
        server.createContext("/payments", this::search);
        server.start();
    }

    String url() {
        return "http://127.0.0.1:" + server.getAddress().getPort();
    }

    @Override
    public void close() {
        server.stop(0);
    }

    private void charge(HttpExchange exchange) throws IOException {
        try (exchange) {
            byte[] body = exchange.getRequestBody().readAllBytes();
            Json charge = Json.parse(new String(body, StandardCharsets.UTF_8));
            String id = charge.text("invoice_id");
            charges.add(id + " " + charge.number("amount_minor"));
            boolean isReused = !connections.add(exchange.getRemoteAddress());
            if (id.startsWith("lost")) {
                paidReferences.add(charge.text("reference"));
                hasLostOnReusedConnection |= isReused;
                return;
            }
            String customer = charge.text("customer_id");
            String[] reply = (customer.contains(":") ? customer : "200:succeeded").split(":");
            respond(exchange, Integer.parseInt(reply[0]), payment("pay_" + id, reply[1]));
        }
    }

    /** Lists a failure and a running payment first, so that a look-up must read all payments. */
    private void search(HttpExchange exchange) throws IOException {
        try (exchange) {
            String reference = exchange.getRequestURI().getQuery().split("=")[1];
            String found = paidReferences.contains(reference)
                    ? String.join(
                            ",",
                            payment("old", "failed"),
                            payment("running", "pending"),
                            payment(reference, "succeeded"))
                    : "";
            respond(exchange, 200, "{\"payments\": [" + found + "]}");
        }
    }

    private static String payment(String id, String status) {
        return new Json().put("id", id).put("status", status).toString();
    }

    static void respond(HttpExchange exchange, int status, String body) throws IOException {
        byte[] bytes = body.getBytes(StandardCharsets.UTF_8);
        exchange.sendResponseHeaders(status, bytes.length);
        exchange.getResponseBody().write(bytes);
    }
}
