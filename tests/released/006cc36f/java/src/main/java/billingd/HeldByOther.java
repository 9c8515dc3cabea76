package billingd;

/** Another client holds the lease, and still did at the end of the wait. */
public final class HeldByOther extends Refused {
    private static final long serialVersionUID = 1;

    HeldByOther(Json problem) {
        super("HELD_BY_OTHER", problem);
    }
}
