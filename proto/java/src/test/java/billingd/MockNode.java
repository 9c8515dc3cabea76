package billingd;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;

/** A node whose timing a test controls. It refuses each Begin because the invoice is paid. */
final class MockNode implements AutoCloseable {
    static final String LEDGER = "mock";
    /** Stands for the route of a request that has found the node full. */
    static final String TURNED_AWAY = "turned away";

    private static final String PAID = """
            {"code": "no_permission", "state": {"reason": "paid"}}""";

    /** Each request of {@link #heldRoute} takes one permit before its response. */
    final Semaphore permits = new Semaphore(0);

    /** The routes that fail, each with its status. */
    final Map<String, Integer> statuses = new ConcurrentHashMap<>();

    volatile String heldRoute = "";
    /** The node says that it is full to each request for this invoice. */
    volatile String fullFor;
    /** Null: the node does not state its role, as one of version 0.8. */
    volatile Boolean isLeader;

    private final List<String> requests = new CopyOnWriteArrayList<>();
    private final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 500);

    MockNode() throws IOException {
        server.createContext("/", this::serve);
        server.setExecutor(Threads.POOL);
        server.start();
    }

    String url() {
        return "http://127.0.0.1:" + server.getAddress().getPort();
    }

    List<String> requests() {
        return List.copyOf(requests);
    }

    List<String> requests(String route) {
        return requests.stream().filter(route::equals).toList();
    }

    /** Answers the held requests, and holds no more. */
    void thaw() {
        heldRoute = "";
        permits.release(1_000_000);
    }

    @Override
    public void close() {
        thaw();
        server.stop(0);
    }

    private void serve(HttpExchange exchange) throws IOException {
        try (exchange) {
            String path = exchange.getRequestURI().getPath();
            String route = path.substring(path.lastIndexOf('/') + 1);
            byte[] body = exchange.getRequestBody().readAllBytes();
            String id = Json.parse(new String(body, StandardCharsets.UTF_8)).text("invoice_id");
            boolean isFull = id.equals(fullFor);
            requests.add(isFull ? TURNED_AWAY : route);
            if (route.equals(heldRoute)) {
                permits.acquireUninterruptibly();
            }
            exchange.getResponseHeaders().add(Transport.LEDGER_HEADER, LEDGER);
            if (isLeader != null) {
                exchange.getResponseHeaders().add(Response.ROLE_HEADER, isLeader.toString());
            }
            if (statuses.containsKey(route)) {
                Provider.respond(exchange, statuses.get(route), "{}");
            } else if (isFull) {
                exchange.getResponseHeaders().add("Retry-After", "1");
                Provider.respond(exchange, 503, "{\"code\": \"unavailable\"}");
            } else if (route.equals("begin")) {
                Provider.respond(exchange, 409, PAID);
            } else {
                Provider.respond(exchange, 200, "{\"lease\": null}");
            }
        }
    }
}
