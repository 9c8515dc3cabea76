package billingd;

/** Writes warnings to the logger "billingd". */
final class Log {
    private static volatile boolean isExiting;

    private Log() {}

    /** Loggers close in shutdown hooks of their own, so later warnings go to stderr. */
    static void noteExit() {
        isExiting = true;
    }

    static void warn(String format, Object... values) {
        String message = format.formatted(values);
        if (isExiting) {
            System.err.println("billingd: " + message);
        } else {
            System.getLogger("billingd").log(System.Logger.Level.WARNING, message);
        }
    }
}
