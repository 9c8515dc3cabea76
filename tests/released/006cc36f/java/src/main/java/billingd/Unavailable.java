package billingd;

/** No node of your ledger has answered in time. A charge has not called your function. */
public class Unavailable extends BillingdException {
    private static final long serialVersionUID = 1;

    Unavailable(String message) {
        super(message, null);
    }
}
