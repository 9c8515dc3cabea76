package billingd;

import java.net.ConnectException;
import java.net.URI;
import java.util.List;
import javax.net.ssl.SSLHandshakeException;

/**
 * What has become of one copy of a request.
 *
 * @param ledger the ledger that the node has named, or empty
 * @param why the error, for people
 */
record Reply(
        URI node,
        Kind kind,
        String ledger,
        Response.Role role,
        Json body,
        String why,
        Deadline sentAt) {
    enum Kind {
        ANSWERED,
        /** By the cluster, so every node would say the same. */
        REFUSED,
        /** By this node. Another may have a newer list of tokens, or have the route. */
        DENIED,
        /** The copy has not reached the ledger: the node is down, or has another ledger. */
        UNREACHABLE,
        /** The node has no room for the copy, and has changed nothing. */
        FULL,
        /** The copy may have been applied. */
        UNKNOWN
    }

    /** Sorts a response. {@code ledger} is the client's, or empty if that is not known. */
    static Reply of(URI node, String route, Response response, String ledger, Deadline sentAt) {
        int status = response.status();
        if (status == 404) {
            return withoutRoute(node, "/v1/" + route, sentAt);
        }
        String named = response.ledger();
        Json body = response.body();
        String why = body.has("detail") ? body.text("detail") : "status " + status;
        boolean isProblem = body.has("code");
        boolean isRefusal = isProblem && List.of(400, 409, 410, 413).contains(status);
        boolean isAnswer = status == 200 && !body.isEmpty();
        boolean isFull = status == 503
                && body.text("code").equals("unavailable")
                && response.hasRetryAfter();
        Kind kind;
        if (status == 421) {
            kind = Kind.UNREACHABLE;
        } else if (isFull) {
            kind = Kind.FULL;
        } else if (isProblem && (status == 401 || status == 403)) {
            kind = Kind.DENIED;
        } else if (!isAnswer && !isRefusal) {
            kind = Kind.UNKNOWN;
        } else if (!ledger.isEmpty() && !ledger.equals(named)) {
            kind = Kind.UNKNOWN;
            why = "the answer does not name the ledger " + ledger
                    + ": the node has another one, or a proxy has removed the header";
        } else {
            kind = isAnswer ? Kind.ANSWERED : Kind.REFUSED;
        }
        return new Reply(node, kind, named, response.role(), body, why, sentAt);
    }

    private static Reply withoutRoute(URI node, String path, Deadline sentAt) {
        boolean isNew = path.endsWith(DueInvoices.ROUTE) || path.endsWith("submit-own-invoice");
        String needs = isNew ? "This call needs version 0.9" : "This client needs version 0.8";
        String why = "the cluster is too old for this call, and has changed nothing: upgrade all"
                + " its nodes. " + needs + " or later (no " + path + ")";
        Json problem = new Json().put("code", "unimplemented").put("detail", why);
        return new Reply(node, Kind.DENIED, "", Response.Role.UNSTATED, problem, why, sentAt);
    }

    static Reply failed(URI node, Throwable error, Deadline sentAt) {
        boolean isDown =
                error instanceof ConnectException || error instanceof SSLHandshakeException;
        Kind kind = isDown ? Kind.UNREACHABLE : Kind.UNKNOWN;
        String why = error.toString();
        return new Reply(node, kind, "", Response.Role.UNSTATED, new Json(), why, sentAt);
    }

    boolean hasOtherLedger() {
        return body.text("code").equals("other_ledger");
    }

    boolean isTurnedAway() {
        return kind == Kind.DENIED || kind == Kind.UNREACHABLE;
    }
}
