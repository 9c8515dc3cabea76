package billingd;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * A payment provider for the examples. It loses the reply to each charge whose invoice's id begins
 * with "lost", after taking the money. A customer's id such as "402:no_funds" chooses the reply.
 * An invoice whose id begins with "limited" gets the status 429. Its search takes the id of an
 * invoice.
 */
final class Provider implements AutoCloseable {
    /** The invoice and the amount of each request for a charge. */
    final List<String> charges = new CopyOnWriteArrayList<>();
    /** Whether a lost reply belonged to a connection that had carried another request. */
    volatile boolean hasLostOnReusedConnection;

    private final Set<InetSocketAddress> connections = ConcurrentHashMap.newKeySet();
    private final List<Json> payments = new CopyOnWriteArrayList<>();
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
            if (id.startsWith("limited")) {
                respond(exchange, 429, "{}");
                return;
            }
            String customer = charge.text("customer_id");
            String[] reply = (customer.contains(":") ? customer : "200:succeeded").split(":");
            Json payment = charge.put("id", "pay_" + id).put("status", reply[1]);
            if (reply[0].equals("200")) {
                payments.add(payment.put("status_at", Instant.now().toString()));
            }
            if (id.startsWith("lost")) {
                hasLostOnReusedConnection |= isReused;
                return;
            }
            respond(exchange, Integer.parseInt(reply[0]), payment.toString());
        }
    }

    /** Books a payment of 49.00 EUR by cus_42 that has no reference. */
    void payAtCheckout(String invoiceId) {
        payments.add(new Json()
                .put("invoice_id", invoiceId)
                .put("id", "checkout_" + invoiceId)
                .put("status", "succeeded")
                .put("customer_id", "cus_42")
                .put("amount_minor", 4900L)
                .put("currency", "EUR"));
    }

    /** Lists a failure first, so that a look-up must read all payments. */
    private void search(HttpExchange exchange) throws IOException {
        try (exchange) {
            connections.add(exchange.getRemoteAddress());
            String encoded = exchange.getRequestURI().getRawQuery().replace("invoice_id=", "");
            String id = URLDecoder.decode(encoded, StandardCharsets.UTF_8);
            List<Json> found = new ArrayList<>();
            found.add(new Json().put("id", "old_" + id).put("status", "failed"));
            payments.stream().filter(one -> one.text("invoice_id").equals(id)).forEach(found::add);
            respond(exchange, 200, new Json().put("payments", found).toString());
        }
    }

    static void respond(HttpExchange exchange, int status, String body) throws IOException {
        byte[] bytes = body.getBytes(StandardCharsets.UTF_8);
        exchange.sendResponseHeaders(status, bytes.length);
        exchange.getResponseBody().write(bytes);
    }
}
