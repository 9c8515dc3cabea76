package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

/** Runs other programs, and waits for conditions. */
final class Programs {
    /** Only a failing test waits this long. */
    static final Duration PATIENCE = Duration.ofMinutes(3);

    private Programs() {}

    static void waitUntil(Callable<Boolean> condition) throws Exception {
        Deadline until = Deadline.after(PATIENCE);
        while (!condition.call()) {
            assertFalse(until.hasPassed(), "the condition has not come true");
            Thread.sleep(50);
        }
    }

    static ProcessBuilder java(String classPath, String... arguments) {
        var java = new ProcessBuilder(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath);
        java.command().addAll(List.of(arguments));
        return java;
    }

    static String billingctl(String... arguments) throws Exception {
        Path billingd = Path.of(System.getenv().getOrDefault("BILLINGD_PROGRAM", "billingd"));
        var billingctl = new ProcessBuilder(billingd.resolveSibling("billingctl").toString());
        billingctl.command().addAll(List.of(arguments));
        billingctl.environment().keySet().removeIf(name -> name.startsWith("BILLINGCTL_"));
        return run(billingctl, 0);
    }

    /** Returns the program's stdout. */
    static String run(ProcessBuilder program, int exitCode) throws Exception {
        Path out = Files.createTempFile("billingd-", ".out");
        Path err = Files.createTempFile("billingd-", ".err");
        Process process = program.redirectOutput(out.toFile()).redirectError(err.toFile()).start();
        try {
            int actual = exitCode(process);
            assertEquals(exitCode, actual, Files.readString(out) + Files.readString(err));
            return Files.readString(out);
        } finally {
            Files.delete(out);
            Files.delete(err);
        }
    }

    static int exitCode(Process process) throws InterruptedException {
        if (!process.waitFor(PATIENCE.toSeconds(), TimeUnit.SECONDS)) {
            process.destroyForcibly();
        }
        return process.waitFor();
    }
}
