package billingd;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;

/** Finds the setting with which {@code java.net.http.HttpClient} repeats an unanswered POST. */
final class PostRetries {
    private static final String PROPERTY = "jdk.httpclient.enableAllMethodRetry";
    /** The JDK takes a network property from this file unless it is a system property. */
    private static final Properties JDK_DEFAULTS =
            read(Path.of(System.getProperty("java.home", ""), "conf", "net.properties"));

    private PostRetries() {}

    static void refuseIfEnabled() {
        if (areEnabled(JDK_DEFAULTS)) {
            throw new IllegalStateException(
                    "remove " + PROPERTY + " from the system properties and from the JDK's"
                            + " net.properties: Java would repeat an unanswered charge");
        }
    }

    static boolean areEnabled(Properties defaults) {
        String value = System.getProperty(PROPERTY, defaults.getProperty(PROPERTY, "false"));
        return value.isEmpty() || Boolean.parseBoolean(value);
    }

    static Properties read(Path file) {
        Properties properties = new Properties();
        try (var input = Files.newInputStream(file)) {
            properties.load(input);
        } catch (IOException | IllegalArgumentException unreadable) {
            // The JDK ignores such a file too.
        }
        return properties;
    }
}
