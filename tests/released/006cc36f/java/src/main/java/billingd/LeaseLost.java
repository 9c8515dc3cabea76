package billingd;

/** The lease has ended, or was not renewed in time. Another client may hold it by now. */
public final class LeaseLost extends BillingdException {
    private static final long serialVersionUID = 1;

    LeaseLost(String id, String why) {
        super("the lease on " + id + " is lost: " + why, null);
    }
}
