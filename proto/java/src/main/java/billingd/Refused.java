package billingd;

import java.util.Locale;

/** The cluster has refused the request. Nothing changed. */
public class Refused extends BillingdException {
    private static final long serialVersionUID = 1;

    /** This is how a node of version 0.7 refuses a reversal. */
    private static final String UNKNOWN_REVERSAL = "unknown variant `reversed`";

    /** This is how a node of version 0.7 refuses a provider's name. */
    private static final String UNKNOWN_PROVIDER = "unknown field `provider`";

    static final String NEEDS_UPGRADE =
            "works once the upgrade of the cluster is finished: a node runs version 0.7";

    private final String reason;
    private final transient Json problem;

    Refused(String reason, Json problem) {
        super(reason + ": " + problem.text("detail"), null);
        this.reason = reason;
        this.problem = problem;
    }

    /** Gives the HTTP code the name that the other clients have for it. */
    static Refused of(Json problem) {
        if (problem.text("detail").startsWith(UNKNOWN_REVERSAL)) {
            String detail = "Reversed " + NEEDS_UPGRADE;
            return new Refused("UNIMPLEMENTED", problem.copy().put("detail", detail));
        }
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

    boolean isUnknownProviderField() {
        return problem.text("detail").startsWith(UNKNOWN_PROVIDER);
    }

    /** Whether the nodes have refused the client's credentials, and not its request. */
    boolean isDenial() {
        return reason.equals("UNAUTHENTICATED") || reason.equals("PERMISSION_DENIED");
    }
}
