package billingd;

import java.net.http.HttpHeaders;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Optional;

/**
 * A node's response to one call, or to a batch.
 *
 * @param ledger the ledger that the node has named, or empty
 */
record Response(int status, Json body, boolean hasRetryAfter, String ledger, Role role) {
    static final String ROLE_HEADER = "Billing-Is-Leader";

    /** What a node says of itself. */
    enum Role {
        LEADER,
        FOLLOWER,
        /** The node has version 0.8, or a proxy has removed the header. */
        UNSTATED
    }

    static Response of(HttpResponse<String> response) {
        HttpHeaders headers = response.headers();
        Optional<Role> role = headers.firstValue(ROLE_HEADER)
                .map(isLeader -> isLeader.equals("true") ? Role.LEADER : Role.FOLLOWER);
        return new Response(
                response.statusCode(),
                Json.parse(response.body()),
                headers.firstValue("Retry-After").isPresent(),
                headers.firstValue(Transport.LEDGER_HEADER).orElse(""),
                role.orElse(Role.UNSTATED));
    }

    /** The responses to the calls of a batch. */
    List<Response> answers() {
        return body.objects("answers").stream().map(this::answer).toList();
    }

    private Response answer(Json answer) {
        int ownStatus = (int) answer.number("status");
        Json ownBody = answer.object("body");
        return new Response(ownStatus, ownBody, answer.flag("retry_after"), ledger, role);
    }
}
