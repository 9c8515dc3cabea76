package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import billingd.testing.Node;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.function.Executable;

/** Gives a test class a real node, and each test an invoice, a relay and a client behind it. */
abstract class WithNode {
    static final Duration SECOND = Duration.ofSeconds(1);
    /** For a call that must fail. It is long enough for a node's reply to arrive. */
    static final Duration SHORT_TIMEOUT = Duration.ofSeconds(5);

    static final String CLASS_PATH = System.getProperty("java.class.path");
    static Node node;

    final List<Long> books = new CopyOnWriteArrayList<>();
    String id = newId();
    Relay relay;
    Client client;

    @BeforeAll
    static void startNode() {
        node = Node.startNode();
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    @BeforeEach
    void connect() throws IOException {
        relay = new Relay(node);
        client = patient(relay.url()).build();
    }

    @AfterEach
    void disconnect() {
        Thread.interrupted();
        relay.losesRepliesOf = "";
        assertTrue(client.drain(Programs.PATIENCE));
        client.close();
        relay.close();
    }

    static String newId() {
        return UUID.randomUUID().toString();
    }

    static ClientBuilder patient(String... urls) {
        return Client.builder(List.of(urls)).timeout(Programs.PATIENCE);
    }

    static ChargeRequest.Builder invoice(String id) {
        return ChargeRequest.builder(id).totalMinor(4900).currency("EUR").customerId("cus_42");
    }

    static <T extends Throwable> T assertFails(Class<T> kind, String words, Executable call) {
        T failure = assertThrows(kind, call);
        assertTrue(failure.getMessage().contains(words), failure.getMessage());
        return failure;
    }

    SendOutcome pay(Permission permission) {
        books.add(permission.amountMinor());
        return new Charged(newId());
    }

    ChargeResponse charge(ChargeFunction send) throws Exception {
        return client.charge(invoice(id).build(), send);
    }

    ChargeResponse chargeWith(Client other) throws Exception {
        return other.charge(invoice(id).build(), this::pay);
    }

    static ChargeReason reasonOf(String id) {
        return node.client().readOwnInvoice(id).invoice().state().reason();
    }

    /** Asserts that the invoice is free, and that another instance charges it once. */
    void assertOtherInstanceCollects() throws Exception {
        try (Client other = patient(node.endpoint()).build()) {
            assertEquals(ChargeReason.NOT_BEFORE, reasonOf(id));
            Programs.waitUntil(() -> chargeWith(other).isPaid());
            assertEquals(List.of(4900L), books);
            assertFalse(other.readOwnInvoice(id).invoice().needsPerson());
        }
    }
}
