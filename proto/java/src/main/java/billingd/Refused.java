package billingd;

import java.util.List;
import java.util.Locale;

/** The cluster has refused the request. Nothing changed. */
public class Refused extends BillingdException {
    private static final long serialVersionUID = 1;

    private final String reason;
    private final transient Json problem;

    Refused(String reason, Json problem) {
        super(reason + ": " + problem.text("detail"), null);
        this.reason = reason;
        this.problem = problem;
    }

    /** Gives the HTTP code the name that the other clients have for it. */
    static Refused of(Json problem) {
        String code = problem.text("code");
        return switch (code) {
            case "held_by_other" -> new HeldByOther(problem);
            case "cursor_gone" -> new CursorGone(problem);
            case "invalid_request" -> new Refused("INVALID_ARGUMENT", problem);
            case "unauthorized" -> new Refused("UNAUTHENTICATED", problem);
            case "forbidden" -> new Refused("PERMISSION_DENIED", problem);
            default -> new Refused(code.toUpperCase(Locale.ROOT), problem);
        };
    }

    /** The cause for programs, such as {@code INVALID_ARGUMENT} or {@code TOO_EARLY}. */
    public String reason() {
        return reason;
    }

    /**
     * The invoice's state, if a charge has named another total, currency or customer than the
     * recorded one. Otherwise null.
     */
    public ChargeState state() {
        return problem != null && problem.has("state") ? Wire.state(problem) : null;
    }

    Json problem() {
        return problem;
    }

    /** Whether the nodes have turned the request away before it reached the ledger. */
    boolean isDenial() {
        return List.of("UNAUTHENTICATED", "PERMISSION_DENIED", "UNIMPLEMENTED").contains(reason);
    }
}
