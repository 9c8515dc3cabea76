package billingd;

/** An interrupt has ended the wait for the cluster. The thread's interrupt flag is still set. */
public final class Interrupted extends Unavailable {
    private static final long serialVersionUID = 1;

    Interrupted() {
        super("the thread was interrupted");
    }
}
