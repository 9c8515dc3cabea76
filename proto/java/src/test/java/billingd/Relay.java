package billingd;

import billingd.testing.Node;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;

/** Stands in front of a node, notes what it has answered, and can lose the replies of one route. */
final class Relay implements AutoCloseable {
    private static final HttpClient HTTP = HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .proxy(HttpClient.Builder.NO_PROXY)
            .build();

    /** The last part of the path whose replies are lost. */
    volatile String losesRepliesOf = "";

    /** As {@link #losesRepliesOf}, for one batch. Null once that reply is lost. */
    final AtomicReference<String> losesNextBatchOf = new AtomicReference<>();

    final List<Integer> batchSizes = new CopyOnWriteArrayList<>();
    volatile boolean dropsLedgerHeader;
    volatile int paddingBytes;
    volatile Node node;

    private final Map<String, Json> lastRequests = new ConcurrentHashMap<>();
    private final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);

    Relay(Node node) throws IOException {
        this.node = node;
        server.createContext("/", this::forward);
        server.setExecutor(Threads.POOL);
        server.start();
    }

    String url() {
        return "http://127.0.0.1:" + server.getAddress().getPort();
    }

    /** Waits until the node has answered a request of this route, and returns the last one. */
    Json awaitRequest(String route) throws Exception {
        Programs.waitUntil(() -> lastRequests.containsKey(route));
        return lastRequests.get(route);
    }

    @Override
    public void close() {
        server.stop(0);
    }

    /** Returns whether the reply is lost. */
    private boolean noteCalls(String path, Json body) {
        String route = path.substring(path.lastIndexOf('/') + 1);
        if (!route.equals(Batches.ROUTE)) {
            boolean isLost = route.equals(losesRepliesOf);
            lastRequests.put(route, body);
            return isLost;
        }
        List<Json> calls = body.objects("calls");
        batchSizes.add(calls.size());
        String lost = losesNextBatchOf.get();
        boolean isLost = calls.get(0).text("route").endsWith("/" + lost)
                && losesNextBatchOf.compareAndSet(lost, null);
        for (Json call : calls) {
            isLost |= noteCalls(call.text("route"), Json.parse(call.text("body")));
        }
        return isLost;
    }

    private void forward(HttpExchange exchange) throws IOException {
        try (exchange) {
            String path = exchange.getRequestURI().getPath();
            byte[] body = exchange.getRequestBody().readAllBytes();
            URI url = URI.create(node.endpoint() + exchange.getRequestURI());
            var request = HttpRequest.newBuilder(url)
                    .header("Content-Type", "application/json")
                    .method(exchange.getRequestMethod(), BodyPublishers.ofByteArray(body));
            String ledger = exchange.getRequestHeaders().getFirst(Transport.LEDGER_HEADER);
            if (ledger != null && !dropsLedgerHeader) {
                request.header(Transport.LEDGER_HEADER, ledger);
            }
            var reply = HTTP.send(request.build(), BodyHandlers.ofString());
            if (noteCalls(path, Json.parse(new String(body, StandardCharsets.UTF_8)))) {
                return;
            }
            String role = reply.headers().firstValue(Response.ROLE_HEADER).orElse("false");
            exchange.getResponseHeaders().add(Response.ROLE_HEADER, role);
            if (!dropsLedgerHeader) {
                String named = Response.of(reply).ledger();
                exchange.getResponseHeaders().add(Transport.LEDGER_HEADER, named);
            }
            exchange.sendResponseHeaders(reply.statusCode(), 0);
            String padded = " ".repeat(paddingBytes) + reply.body();
            exchange.getResponseBody().write(padded.getBytes(StandardCharsets.UTF_8));
        } catch (InterruptedException interrupt) {
            throw new IOException(interrupt);
        }
    }
}
