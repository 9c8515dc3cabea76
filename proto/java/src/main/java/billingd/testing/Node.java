package billingd.testing;

import billingd.Client;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/**
 * A real node with an empty ledger, for an application's tests. Never use it for real charges,
 * because it keeps nothing.
 */
public final class Node implements AutoCloseable {
    private static final Duration START_MAX = Duration.ofSeconds(60);
    private static final long READ_LOG_EVERY_MS = 20;
    private static final List<String> FLAGS = List.of(
            "--node-id=1",
            "--bootstrap",
            "--no-prior-charges",
            // The kernel picks the ports, so tests can run in parallel. The node logs them.
            "--listen=127.0.0.1:0",
            "--raft-listen=127.0.0.1:0",
            "--http-listen=127.0.0.1:0",
            "--log-format=json");

    private final Path folder;
    private final Thread atExit = new Thread(this::destroy, "billingd test node");
    private Process process;
    private String endpoint;
    private String grpcEndpoint;
    private Client client;

    private Node(Path folder) {
        this.folder = folder;
    }

    /**
     * Runs the program that the variable BILLINGD_PROGRAM names, or billingd from the PATH, in a
     * temporary folder. Throws {@link NodeNotStarted} if it does not serve.
     *
     * @param flags further flags of the program, such as {@code --ledger-id=shop}
     */
    public static Node startNode(String... flags) {
        try {
            Node node = new Node(Files.createTempDirectory("billingd-"));
            try {
                node.launch(flags);
                node.waitUntilServing();
                return node;
            } catch (IOException | InterruptedException | RuntimeException failure) {
                node.close();
                throw failure;
            }
        } catch (IOException error) {
            String advice = "Get billingd-bin's file for your platform from a release of billingd,"
                    + " or from `make billingd-bin` in a clone. Unpack it with"
                    + " `tar -xzf billingd-bin-VERSION-PLATFORM.tgz`, also in CI. Then put"
                    + " package/bin on the PATH, or set BILLINGD_PROGRAM to the absolute path of"
                    + " package/bin/billingd. See docs/clients/testing.md.";
            throw new NodeNotStarted(error.getMessage() + ". " + advice, error);
        } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
            throw new NodeNotStarted("the thread was interrupted", interrupt);
        }
    }

    /** The node's URL, for your application's own client. */
    public String endpoint() {
        return endpoint;
    }

    /** The node's host and port for {@code billingctl --endpoints}. */
    public String grpcEndpoint() {
        return grpcEndpoint;
    }

    /**
     * Asks the node for its ledger's name, for your application's own client. Like {@link #client},
     * this does not work for a node that you have started with TLS.
     */
    public String ledger() {
        HttpRequest anyRead = HttpRequest.newBuilder(URI.create(endpoint + "/v1/leases/get"))
                .timeout(START_MAX)
                .build();
        return HttpClient.newBuilder()
                .version(HttpClient.Version.HTTP_1_1)
                .proxy(HttpClient.Builder.NO_PROXY)
                .build()
                .sendAsync(anyRead, BodyHandlers.discarding())
                .join()
                .headers()
                .firstValue("Billing-Ledger")
                .orElseThrow(() -> new IllegalStateException("the node names no ledger"));
    }

    /** A client of this node, which is closed with it. */
    public Client client() {
        return client;
    }

    /** The node's log. It is deleted with the node's folder. */
    public Path log() {
        return folder.resolve("node.log");
    }

    /** Kills the node, and deletes its folder. The JVM's exit does that too. */
    @Override
    public void close() {
        // A failed test may have left a function blocked, for which the client would wait forever.
        if (client != null && client.drain(Duration.ofSeconds(10))) {
            client.close();
        }
        destroy();
        try {
            Runtime.getRuntime().removeShutdownHook(atExit);
        } catch (IllegalStateException alreadyExiting) {
            // The hook finds nothing to delete.
        }
    }

    private synchronized void launch(String[] flags) throws IOException {
        Runtime.getRuntime().addShutdownHook(atExit);
        String named = System.getenv().getOrDefault("BILLINGD_PROGRAM", "");
        var builder = new ProcessBuilder(named.isEmpty() ? "billingd" : named);
        builder.command().add("--data-dir=" + folder.resolve("data"));
        builder.command().addAll(FLAGS);
        builder.command().addAll(List.of(flags));
        // The settings of a real node, such as BILLINGD_PEERS, must not reach this one.
        builder.environment().keySet().removeIf(name -> name.startsWith("BILLINGD_"));
        // macOS does not tell a node which Unix user calls.
        if (System.getProperty("os.name").startsWith("Mac")) {
            builder.environment().put("BILLINGD_INSECURE", "true");
            System.err.println("billingd: on macOS, the test node runs with --insecure:"
                    + " every user of this machine can call it");
        }
        process = builder.redirectErrorStream(true).redirectOutput(log().toFile()).start();
        process.getOutputStream().close();
    }

    private void waitUntilServing() throws IOException, InterruptedException {
        long startedAt = System.nanoTime();
        while (true) {
            boolean hasExited = process.waitFor(READ_LOG_EVERY_MS, TimeUnit.MILLISECONDS);
            String printed = new String(Files.readAllBytes(log()), StandardCharsets.UTF_8);
            if (hasExited) {
                String why = "billingd has exited with code " + process.exitValue();
                throw new NodeNotStarted(why + ":\n" + printed, null);
            }
            String http = logged(printed, "serving HTTP", "http_listen");
            grpcEndpoint = logged(printed, "started", "listen");
            boolean isServing = logged(printed, "health", "serving").equals("true");
            if (isServing && !http.isEmpty() && !grpcEndpoint.isEmpty()) {
                endpoint = "http://" + http;
                client = Client.builder(endpoint).build();
                return;
            }
            if (System.nanoTime() - startedAt > START_MAX.toNanos()) {
                throw new NodeNotStarted("billingd has not begun to serve:\n" + printed, null);
            }
        }
    }

    /** Returns a field of the last log line with this message, or an empty string. */
    private static String logged(String printed, String message, String field) {
        String value = "";
        for (String line : printed.lines().toList()) {
            try {
                if (JsonParser.parseString(line) instanceof JsonObject event
                        && event.has(field)
                        && event.get("message").getAsString().equals(message)) {
                    value = event.get(field).getAsString();
                }
            } catch (JsonParseException notJson) {
                // The line is plain text, or half written.
            }
        }
        return value;
    }

    private synchronized void destroy() {
        if (process != null) {
            process.destroyForcibly().onExit().join();
        }
        if (!Files.exists(folder)) {
            return;
        }
        try (Stream<Path> files = Files.walk(folder)) {
            for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
                Files.delete(file);
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
