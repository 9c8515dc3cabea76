package billingd;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** A node that passes the client's check, and leaves each further answer to the test. */
final class ScriptedNode implements AutoCloseable {
    private final BlockingQueue<HttpExchange> requests = new LinkedBlockingQueue<>();
    private final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    private final String ledger;

    ScriptedNode(String ledger) throws IOException {
        this.ledger = ledger;
        server.createContext("/", this::take);
        server.start();
    }

    String url() {
        return "http://127.0.0.1:" + server.getAddress().getPort();
    }

    HttpExchange awaitRequest() throws InterruptedException {
        HttpExchange request = requests.poll(Programs.PATIENCE.toSeconds(), TimeUnit.SECONDS);
        return Objects.requireNonNull(request, "no request has come");
    }

    boolean hasRequest() {
        return !requests.isEmpty();
    }

    /** Answers the next request, and returns its query, or else its body. */
    String answer(int status, String body) throws Exception {
        try (HttpExchange request = awaitRequest()) {
            String sent = new String(request.getRequestBody().readAllBytes(), UTF_8);
            request.getResponseHeaders().add(Transport.LEDGER_HEADER, ledger);
            Provider.respond(request, status, body);
            return Objects.requireNonNullElse(request.getRequestURI().getRawQuery(), sent);
        }
    }

    @Override
    public void close() {
        server.stop(0);
    }

    private void take(HttpExchange request) throws IOException {
        if (!"after=now".equals(request.getRequestURI().getRawQuery())) {
            requests.add(request);
            return;
        }
        try (request) {
            request.getResponseHeaders().add(Transport.LEDGER_HEADER, ledger);
            Provider.respond(request, 200, "{\"events\": []}");
        }
    }
}
