package billingd;

import java.lang.management.ManagementFactory;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;

/**
 * Collects the settings of a {@link Client}. None may be null, so that a missing environment
 * variable cannot switch a check off. The client reloads its files when they change.
 */
public final class ClientBuilder {
    private static final Pattern URL = Pattern.compile("https?://[^/?#@\\s]+/?");
    private static final Pattern LOOPBACK = Pattern.compile("localhost|127(\\.\\d+){3}|\\[::1]");

    private final List<URI> endpoints;
    private String ledger;
    private String holder;
    private String provider;
    private Duration timeout = Duration.ofSeconds(10);
    private int maxSends = 64;
    private Path cacert;
    private Path cert;
    private Path key;
    private String token;
    private Path tokenFile;

    ClientBuilder(List<String> endpoints) {
        Arguments.require(!endpoints.isEmpty(), "endpoints must list the nodes");
        this.endpoints = endpoints.stream().map(ClientBuilder::endpoint).distinct().toList();
    }

    /**
     * The name that {@code billingctl cluster status} shows. The client then uses no node of
     * another ledger. Unless all endpoints are on loopback, a client with a {@link #provider},
     * charges, submissions, {@code run} and {@code dueInvoices} throw without it. Default: the
     * client stays with the ledger of its first call.
     */
    public ClientBuilder ledger(String ledger) {
        Arguments.require(
                ledger != null && ledger.matches("[!-~]+"),
                "ledger must be the name that `billingctl cluster status` shows");
        this.ledger = ledger;
        return this;
    }

    /** The name that operators see. Give each process its own. Default: process id and host. */
    public ClientBuilder holder(String holder) {
        this.holder = Arguments.text("holder", holder);
        return this;
    }

    /**
     * Your name for the payment provider, the same in all instances: 1 to 64 printable ASCII
     * characters without spaces. The cluster then pauses new attempts during that provider's
     * outage. Default: all clients without a name count as one provider.
     */
    public ClientBuilder provider(String provider) {
        this.provider = Arguments.provider(provider);
        return this;
    }

    /** For how long a call tries to reach a node. Default: ten seconds. */
    public ClientBuilder timeout(Duration timeout) {
        this.timeout = Arguments.positive("timeout", timeout);
        return this;
    }

    /**
     * The most charges that ask for a permission, send or look up at once, because an outage leaves
     * each of them unknown. Further callers wait in order, and their time-out does not count
     * meanwhile. Default: 64.
     */
    public ClientBuilder maxSends(int maxSends) {
        Arguments.require(maxSends > 0, "maxSends must be above zero: " + maxSends);
        this.maxSends = maxSends;
        return this;
    }

    /** The PEM file of the cluster's CA, for https URLs. Default: the JVM's trust store. */
    public ClientBuilder cacert(Path cacert) {
        this.cacert = Objects.requireNonNull(cacert, "cacert");
        return this;
    }

    /** The PEM file of this client's certificate. */
    public ClientBuilder cert(Path cert) {
        this.cert = Objects.requireNonNull(cert, "cert");
        return this;
    }

    /** The PEM file of that certificate's key, in PKCS #8 as billingctl writes it. */
    public ClientBuilder key(Path key) {
        this.key = Objects.requireNonNull(key, "key");
        return this;
    }

    /** A bearer token. Without TLS, all endpoints must be loopback addresses. */
    public ClientBuilder token(String token) {
        this.token = Objects.requireNonNull(token, "token");
        return this;
    }

    /** A file with the bearer token. */
    public ClientBuilder tokenFile(Path tokenFile) {
        this.tokenFile = Objects.requireNonNull(tokenFile, "tokenFile");
        return this;
    }

    /** Reads the files, but does not connect yet. Throws {@code IllegalArgumentException}. */
    public Client build() {
        Arguments.require(
                (cert == null) == (key == null) && (cert == null || cacert != null),
                "cert and key need each other, and cacert");
        Arguments.require(
                token == null || tokenFile == null, "token and tokenFile exclude each other");
        boolean hasToken = token != null || tokenFile != null;
        for (URI endpoint : endpoints) {
            if (endpoint.getScheme().equals("http")) {
                Arguments.require(cacert == null, "with cacert, each endpoint must be https");
                Arguments.require(
                        !hasToken || isLoopback(endpoint),
                        "without https, a token is sent only to loopback addresses");
            }
        }
        boolean lacksLedgerName =
                ledger == null && !endpoints.stream().allMatch(ClientBuilder::isLoopback);
        // The application's loop would catch the exception of each charge, and charge nothing.
        Arguments.require(provider == null || !lacksLedgerName, Client.NEEDS_LEDGER_NAME);
        Transport transport = new Transport(cacert, cert, key, token, tokenFile);
        String name = holder == null ? ManagementFactory.getRuntimeMXBean().getName() : holder;
        Nodes nodes = new Nodes(endpoints, transport, timeout, ledger);
        return new Client(nodes, name, provider, maxSends, lacksLedgerName);
    }

    private static boolean isLoopback(URI endpoint) {
        return LOOPBACK.matcher(endpoint.getHost()).matches();
    }

    /** The error does not repeat the text, because a URL can contain a password. */
    private static URI endpoint(String text) {
        String advice = "each endpoint must be the URL of a node, such as http://127.0.0.1:8101";
        Arguments.require(URL.matcher(text.strip()).matches(), advice);
        URI endpoint = URI.create(text.strip()).resolve("/");
        Arguments.require(endpoint.getHost() != null && endpoint.getPort() <= 0xFFFF, advice);
        return endpoint;
    }
}
