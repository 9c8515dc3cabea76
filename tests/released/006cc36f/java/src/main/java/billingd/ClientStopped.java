package billingd;

/** The client was stopped, so this charge has not begun. Another instance can make it. */
public final class ClientStopped extends Unavailable {
    private static final long serialVersionUID = 1;

    ClientStopped() {
        super("the client is stopped, and begins no charge");
    }
}
