package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import billingd.testing.Node;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** TLS, client certificates and tokens, from the files that billingctl writes. */
class CredentialsTest {
    @TempDir static Path tls;
    private static Node node;
    private static String token;

    @TempDir Path own;

    @BeforeAll
    static void startNode() throws Exception {
        Programs.billingctl("cluster", "init-tls", "--dir=" + tls, "--node=1=127.0.0.1");
        for (String role : List.of("charger", "reader")) {
            Programs.billingctl(
                    "cluster", "issue-cert", "--dir=" + tls, "--name=" + role, "--roles=" + role);
        }
        Path hashes = tls.resolve("tokens");
        token = Programs.billingctl(
                "token", "create", "--hashes=" + hashes, "--name=shop", "--roles=charger");
        node = Node.startNode(
                "--cacert=" + tls.resolve("ca.crt"),
                "--cert=" + tls.resolve("node-1.crt"),
                "--key=" + tls.resolve("node-1.key"),
                "--token-hashes=" + hashes);
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    private static ClientBuilder trusting() {
        return WithNode.patient(node.endpoint().replace("http:", "https:"))
                .cacert(tls.resolve("ca.crt"));
    }

    /** Returns the reason of the state, or of the refusal. */
    private static String charge(Client client, ChargeFunction send) throws Exception {
        try {
            ChargeRequest request = WithNode.invoice(WithNode.newId()).build();
            return client.charge(request, send).state().reason().name();
        } catch (Refused refused) {
            return refused.reason();
        }
    }

    private static String charge(Client client) throws Exception {
        return charge(client, permission -> new Charged());
    }

    private static boolean isDenied(Client client) {
        try {
            client.holder("job");
            return false;
        } catch (Refused refused) {
            return refused.isDenial();
        }
    }

    @Test
    void aNewCertificateCountsOnceItsKeyHasFollowed() throws Exception {
        Path cert = Files.copy(tls.resolve("reader.crt"), own.resolve("shop.crt"));
        Path key = Files.copy(tls.resolve("reader.key"), own.resolve("shop.key"));
        try (Client client = trusting().cert(cert).key(key).build()) {
            Files.copy(tls.resolve("charger.crt"), cert, StandardCopyOption.REPLACE_EXISTING);
            Deadline reloaded = Deadline.after(Duration.ofSeconds(2));
            Programs.waitUntil(() -> {
                assertEquals("PERMISSION_DENIED", charge(client));
                return reloaded.hasPassed();
            });
            Files.copy(tls.resolve("charger.key"), key, StandardCopyOption.REPLACE_EXISTING);
            Programs.waitUntil(() -> charge(client).equals("PAID"));
        }
    }

    @Test
    void aTokenStandsInForACertificate() throws Exception {
        try (Client known = trusting().token(token).build();
                Client stranger = trusting().build()) {
            assertEquals("PAID", charge(known));
            assertEquals("UNAUTHENTICATED", charge(stranger));
        }
    }

    @Test
    void aDeniedReportIsRepeatedWithTheNextToken() throws Exception {
        Path file = Files.writeString(own.resolve("token"), token);
        try (Client client = trusting().tokenFile(file).build()) {
            assertEquals("PAID", charge(client, permission -> {
                Files.writeString(file, "revoked");
                Programs.waitUntil(() -> isDenied(client));
                Files.writeString(file, token);
                return new Charged();
            }));
        }
    }

    @Test
    void aNodeOfAnotherCaIsNotTrusted() throws Exception {
        Programs.billingctl("cluster", "init-tls", "--dir=" + own, "--node=1=127.0.0.1");
        ClientBuilder settings = trusting().cacert(own.resolve("ca.crt")).token(token);
        try (Client client = settings.timeout(WithNode.SHORT_TIMEOUT).build()) {
            WithNode.assertFails(Unavailable.class, "SSLHandshake", () -> client.holder("job"));
        }
    }

    /** None of these builds a client, so none connects. */
    @Test
    void wrongSettingsAreRefusedWithoutShowingASecret() {
        Path cert = tls.resolve("charger.crt");
        // The test's own node, in a spelling that the client does not take for loopback.
        String unrecognized = node.endpoint().replace("127.0.0.1", "[::ffff:127.0.0.1]");
        Map<String, Executable> cases = Map.of(
                "URL of a node", () -> Client.builder(node.grpcEndpoint()),
                "each endpoint", () -> Client.builder(node.endpoint().replace("//", "//a:secret@")),
                "ledger must", () -> trusting().ledger(null),
                "only to loopback", Client.builder(unrecognized).token("secret")::build,
                "must be https", Client.builder(node.endpoint()).cacert(cert)::build,
                "no token has", trusting().token("secret\r\nmore")::build,
                "need each other", trusting().cert(cert)::build,
                "does not belong", trusting().cert(cert).key(tls.resolve("reader.key"))::build,
                "PKCS #8", trusting().cert(cert).key(cert)::build,
                "missing.crt", trusting().cacert(own.resolve("missing.crt"))::build);
        cases.forEach((words, call) -> {
            var refusal = WithNode.assertFails(IllegalArgumentException.class, words, call);
            assertFalse(refusal.getMessage().contains("secret"));
        });
    }
}
