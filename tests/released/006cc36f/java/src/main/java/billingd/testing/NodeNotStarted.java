package billingd.testing;

import billingd.BillingdException;

/** The program billingd is missing, has exited, or has not begun to serve. */
public final class NodeNotStarted extends BillingdException {
    private static final long serialVersionUID = 1;

    NodeNotStarted(String message, Throwable cause) {
        super(message, cause);
    }
}
