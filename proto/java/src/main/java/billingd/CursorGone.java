package billingd;

/** The events' cursor is too old, or from before a restore. Begin again with an empty one. */
public final class CursorGone extends Refused {
    private static final long serialVersionUID = 1;

    CursorGone(Json problem) {
        super("CURSOR_GONE", problem);
    }
}
