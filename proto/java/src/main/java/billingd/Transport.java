package billingd;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodySubscriber;
import java.net.http.HttpResponse.BodySubscribers;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.time.Duration;

/** Sends one request to one node, with the credentials that the client's files have now. */
final class Transport {
    static final String LEDGER_HEADER = "Billing-Ledger";
    static final int RESPONSE_BYTES_MAX = 64 << 10;
    /** For a page of events, or the ids of due invoices. */
    static final int LIST_BYTES_MAX = 16 << 20;

    private static final Duration READ_FILES_EVERY = Duration.ofSeconds(1);
    private static final int FILE_BYTES_MAX = 1 << 20;

    private final Path cacert;
    private final Path cert;
    private final Path key;
    private final Path tokenFile;
    private volatile String token;
    private volatile HttpClient http;
    private Pems pems;
    private Deadline nextRead = Deadline.after(READ_FILES_EVERY);
    private String warning = "";

    /** Each argument may be null. */
    Transport(Path cacert, Path cert, Path key, String token, Path tokenFile) {
        this.cacert = cacert;
        this.cert = cert;
        this.key = key;
        this.token = token == null ? null : checkedToken(token);
        this.tokenFile = tokenFile;
        readFiles();
    }

    /**
     * An interrupt cancels the request. An empty {@code ledger} names none.
     *
     * @param bytesMax a longer response counts as none
     */
    Response post(URI node, String route, String ledger, String body, int bytesMax)
            throws IOException, InterruptedException {
        HttpRequest.Builder request = HttpRequest.newBuilder(node.resolve("/v1/" + route))
                .header("Content-Type", "application/json")
                .POST(BodyPublishers.ofString(body));
        return send(request, ledger, bytesMax);
    }

    /** As {@link #post}, for a page of events. */
    Response get(URI node, String route, String ledger, Json query)
            throws IOException, InterruptedException {
        URI url = node.resolve("/v1/" + route + "?" + query.toQuery());
        return send(HttpRequest.newBuilder(url), ledger, LIST_BYTES_MAX);
    }

    private Response send(HttpRequest.Builder request, String ledger, int bytesMax)
            throws IOException, InterruptedException {
        reload();
        if (!ledger.isEmpty()) {
            request.header(LEDGER_HEADER, ledger);
        }
        if (token != null) {
            request.header("Authorization", "Bearer " + token);
        }
        // sendAsync completes in the common pool, which a parallel stream of charges can fill.
        return Response.of(http.send(request.build(), head -> boundedBody(bytesMax)));
    }

    /** Cuts a longer body off, so that it is no JSON and counts as no answer. */
    private static BodySubscriber<String> boundedBody(int bytesMax) {
        var body = new ByteArrayOutputStream();
        var reader = BodySubscribers.ofByteArrayConsumer(chunk -> chunk.ifPresent(bytes ->
                body.write(bytes, 0, Math.min(bytes.length, bytesMax - body.size()))));
        return BodySubscribers.mapping(reader, done -> body.toString(StandardCharsets.UTF_8));
    }

    /** Takes changed files only if they are valid, because an operator replaces them one by one. */
    private synchronized void reload() {
        if (!nextRead.hasPassed()) {
            return;
        }
        nextRead = Deadline.after(READ_FILES_EVERY);
        try {
            readFiles();
            warning = "";
        } catch (IllegalArgumentException invalid) {
            if (!warning.equals(invalid.toString())) {
                warning = invalid.toString();
                Log.warn("the previous credentials stay in use: %s", invalid.getMessage());
            }
        }
    }

    private void readFiles() {
        try {
            if (tokenFile != null) {
                token = checkedToken(read(tokenFile));
            }
            Pems current = new Pems(read(cacert), read(cert), read(key));
            if (pems == null || !pems.equals(current)) {
                HttpClient.Builder builder = HttpClient.newBuilder()
                        .version(HttpClient.Version.HTTP_1_1)
                        .proxy(HttpClient.Builder.NO_PROXY);
                if (cacert != null) {
                    builder.sslContext(current.context());
                }
                http = builder.build();
                pems = current;
            }
        } catch (IOException | GeneralSecurityException error) {
            throw new IllegalArgumentException("cannot load the credentials: " + error, error);
        }
    }

    private static String read(Path file) throws IOException {
        if (file == null) {
            return null;
        }
        try (var input = Files.newInputStream(file)) {
            byte[] bytes = input.readNBytes(FILE_BYTES_MAX + 1);
            Arguments.require(bytes.length <= FILE_BYTES_MAX, file + " is larger than 1 MiB");
            return new String(bytes, StandardCharsets.ISO_8859_1);
        }
    }

    private static String checkedToken(String token) {
        Arguments.require(
                token.strip().matches("[!-~]+"),
                "the token is empty, or has a character that no token has");
        return token.strip();
    }
}
