package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import billingd.Reply.Kind;
import billingd.Response.Role;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

/** The client prefers the leader among its endpoints. */
class LeaderTest {
    private static final URI A = URI.create("http://127.0.0.1:1");
    private static final URI B = URI.create("http://127.0.0.1:2");
    private static final URI C = URI.create("http://127.0.0.1:3");

    private final List<URI> asked = new ArrayList<>();

    private static Reply reply(URI node, Kind kind, Role role) {
        return new Reply(node, kind, "", role, new Json(), "", Deadline.now());
    }

    /** In a search, B and C call themselves the leader, with these kinds of reply. */
    private Preference preference(Kind ofB, Kind ofC) {
        Map<URI, Kind> kinds = Map.of(A, Kind.UNKNOWN, B, ofB, C, ofC);
        return new Preference(List.of(A, B, C), node -> {
            asked.add(node);
            return CompletableFuture.completedFuture(reply(node, kinds.get(node), Role.LEADER));
        });
    }

    @Test
    void callsGoToTheLeaderAlsoAfterAnElection() throws Exception {
        try (var one = new MockNode();
                var two = new MockNode();
                var three = new MockNode();
                Client client = WithNode.patient(one.url(), two.url(), three.url())
                        .ledger(MockNode.LEDGER)
                        .build()) {
            List<MockNode> nodes = List.of(one, two, three);
            for (MockNode leader : List.of(three, two, one)) {
                nodes.forEach(node -> node.isLeader = node == leader);
                int before = leader.requests("get").size();
                Programs.waitUntil(() ->
                        client.holder("job") == null && leader.requests("get").size() > before + 3);
            }
        }
    }

    @Test
    void onlyAFollowerCausesASearchAndOnlyAnAnswerEndsIt() {
        Preference preference = preference(Kind.ANSWERED, Kind.UNKNOWN);
        preference.noteAnswer(reply(A, Kind.ANSWERED, Role.UNSTATED), true);
        preference.noteAnswer(reply(A, Kind.ANSWERED, Role.LEADER), true);
        assertEquals(List.of(), asked);
        preference.noteAnswer(reply(A, Kind.ANSWERED, Role.FOLLOWER), true);
        assertEquals(List.of(B, C), asked);
        assertEquals(List.of(B, C, A), preference.order());
    }

    @Test
    void aFollowersLateAnswerKeepsTheLeaderAndAFailOverDoesNot() {
        Preference preference = preference(Kind.UNKNOWN, Kind.UNKNOWN);
        preference.noteAnswer(reply(C, Kind.ANSWERED, Role.LEADER), false);
        preference.noteAnswer(reply(A, Kind.ANSWERED, Role.FOLLOWER), true);
        assertEquals(C, preference.order().get(0));
        preference.noteAnswer(reply(A, Kind.ANSWERED, Role.FOLLOWER), false);
        assertEquals(A, preference.order().get(0));
    }

    @Test
    void aClientWithoutTheLeaderSearchesOnceASecond() {
        long startedAt = System.nanoTime();
        Preference preference = preference(Kind.UNKNOWN, Kind.UNKNOWN);
        for (int answers = 0; answers < 1000; answers++) {
            preference.noteAnswer(reply(A, Kind.ANSWERED, Role.FOLLOWER), true);
        }
        long searchesMax = 2 + (System.nanoTime() - startedAt) / 1_000_000_000;
        assertTrue(asked.size() <= 2 * searchesMax, asked.size() + " reads");
    }
}
