package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs the monthly runs, and the examples of the README and the reference. */
class ExamplesTest extends WithNode {
    private final Provider provider = new Provider();

    @TempDir Path folder;

    ExamplesTest() throws IOException {}

    @AfterEach
    void stopProvider() {
        provider.close();
    }

    private ProcessBuilder application(String classPath, String... arguments) {
        ProcessBuilder java = Programs.java(classPath, arguments);
        java.environment().put("BILLINGD_URLS", node.endpoint());
        java.environment().put("BILLINGD_LEDGER", node.ledger());
        java.environment().put("PROVIDER_URL", provider.url());
        return java;
    }

    private String writeInvoice(String id, String line) throws IOException {
        return Files.writeString(folder.resolve(id), line).toString();
    }

    private void awaitOutput(String... lines) throws Exception {
        Path out = folder.resolve("out");
        Programs.waitUntil(() -> Files.readAllLines(out).containsAll(Set.of(lines)));
    }

    private Process startRun(String classPath, String mainClass, String... files) throws Exception {
        ProcessBuilder run = application(classPath, mainClass);
        run.command().addAll(List.of(files));
        return run.redirectErrorStream(true).redirectOutput(folder.resolve("out").toFile()).start();
    }

    /** The second invoice has no valid file until the first has left an idle connection. */
    private void loseSecondReply(String classPath, String mainClass) throws Exception {
        String first = writeInvoice(id, "cus_1,100,EUR,1");
        Process run = startRun(classPath, mainClass, first, writeInvoice("lost-" + id, ""));
        try {
            awaitOutput(id + " is paid");
            writeInvoice("lost-" + id, "cus_2,200,EUR,1");
            awaitOutput("lost-" + id + " is paid");
        } finally {
            run.destroyForcibly().waitFor();
        }
        assertTrue(provider.hasLostOnReusedConnection);
        assertEquals(List.of(id + " 100", "lost-" + id + " 200"), provider.charges);
    }

    /** Waits for the example's report of the provider's status 429, and ends the example. */
    private void assertRateLimitIsNotSent(Process example, String invoiceId) throws Exception {
        try {
            Programs.waitUntil(() -> provider.charges.contains(invoiceId + " 4900"));
            Programs.waitUntil(() -> {
                ChargeState state = client.readOwnInvoice(invoiceId).invoice().state();
                if (state.reason() == ChargeReason.HELD) {
                    return false;
                }
                assertEquals(ChargeReason.NOT_BEFORE, state.reason(), state.message());
                // A decline would wait for a day.
                assertTrue(state.waitTime().toSeconds() <= 10, state.message());
                return true;
            });
        } finally {
            example.destroyForcibly().waitFor();
        }
        // The next example of this class would get the invoice.
        client.cancelOwnInvoice(invoiceId, null);
    }

    private void meetRateLimit(String classPath, String mainClass) throws Exception {
        String file = writeInvoice("limited-" + id, "cus_1,4900,EUR,1");
        assertRateLimitIsNotSent(startRun(classPath, mainClass, file), "limited-" + id);
    }

    @Test
    void theMonthlyRunReportsARateLimitAsNotSent() throws Exception {
        meetRateLimit(CLASS_PATH, "MonthlyRun");
    }

    @Test
    @Tag("kotlin")
    void theKotlinRunReportsARateLimitAsNotSent() throws Exception {
        meetRateLimit(System.getenv("KOTLIN_CLASS_PATH"), "shop.MonthlyRunKt");
    }

    @Test
    void theMonthlyRunDoesNotResendOnAReusedConnectionAndFindsThePayment() throws Exception {
        loseSecondReply(CLASS_PATH, "MonthlyRun");
    }

    /** `make test-kotlin` compiles the example, and runs this test. */
    @Test
    @Tag("kotlin")
    void theKotlinRunDoesNotResendOnAReusedConnectionAndFindsThePayment() throws Exception {
        loseSecondReply(System.getenv("KOTLIN_CLASS_PATH"), "shop.MonthlyRunKt");
    }

    @Test
    void theMonthlyRunSendsEachInvoiceOnceAndACorrectedOneAgain() throws Exception {
        Process run = startRun(
                CLASS_PATH,
                "MonthlyRun",
                writeInvoice("a", "200:succeeded,100,EUR,1"),
                writeInvoice("b", "402:insufficient_funds,200,EUR,1"),
                writeInvoice("c", "404:customer_not_found,300,EUR,1"),
                writeInvoice("d", "422:currency_mismatch,400,EUR,1"),
                writeInvoice("e", "404:from_a_proxy,500,EUR,1"));
        try {
            awaitOutput("a is paid", "c needs a person", "d needs a person");
            Programs.waitUntil(() -> provider.charges.size() == 5);
        } finally {
            run.destroy();
            Programs.exitCode(run);
        }
        assertEquals(ChargeReason.NOT_BEFORE, reasonOf("b"));
        assertEquals(ChargeReason.OUTCOME_UNKNOWN, reasonOf("e"));

        client.retryOwnInvoice("c", "version-2");
        client.retryOwnInvoice("d", "version-2");
        Process corrected = startRun(
                CLASS_PATH,
                "MonthlyRun",
                folder.resolve("a").toString(),
                writeInvoice("c", "200:succeeded,300,EUR,2"),
                writeInvoice("d", "200:succeeded,3700,DKK,2"));
        assertEquals(0, Programs.exitCode(corrected));
        awaitOutput("a is paid", "c is paid", "d is paid");
        assertEquals(
                List.of("a 100", "b 200", "c 300", "c 300", "d 3700", "d 400", "e 500"),
                provider.charges.stream().sorted().toList());
    }

    @Test
    @Tag("debian")
    void thePackageInstallsOutsideTheCheckoutAndTheManualsExamplesRunThere() throws Exception {
        String copy = folder.toString();
        Programs.run(new ProcessBuilder("cp", "-r", "pom.xml", "mvn-offline", "src", copy), 0);
        maven(folder, "install", "-Dmaven.test.skip");
        assertJarHasLicences();

        Path shop = folder.resolve("shop");
        Path sources = Files.createDirectories(shop.resolve("src/main/java"));
        Files.writeString(shop.resolve("pom.xml"), """
                <project>
                  <modelVersion>4.0.0</modelVersion>
                  <groupId>shop</groupId><artifactId>shop</artifactId><version>1</version>
                  <properties><maven.compiler.release>17</maven.compiler.release></properties>
                  <dependencies>%s</dependencies>
                </project>
                """.formatted(example("README.md", "xml")));
        Files.writeString(sources.resolve("Shop.java"), example("README.md", "java"));
        Files.writeString(sources.resolve("Report.java"), """
                import billingd.*;
                import java.time.Duration;

                public class Report {
                    com.google.gson.Gson comesWithThePackage;

                    public static void main(String[] arguments) {
                        try (var node = billingd.testing.Node.startNode()) {
                            Client client = node.client();
                            %s
                        }
                    }
                }
                """.formatted(example("../../docs/reference/java.md", "java")));
        maven(shop, "org.apache.maven.plugins:maven-compiler-plugin:3.10.1:compile");

        String classPath = "target/classes:../target/*:/usr/share/java/gson.jar";
        provider.payAtCheckout("web 0");
        var readme = application(classPath, "Shop", "web 0", "inv-1").directory(shop.toFile());
        List<String> lines = Programs.run(readme, 0).lines().sorted().toList();
        assertEquals(List.of("inv-1 is paid", "web 0 is paid"), lines);
        readme = application(classPath, "Shop", "inv-1", "lost-2").directory(shop.toFile());
        assertEquals("inv-1 is paid\nlost-2 is paid\n", Programs.run(readme, 0));
        assertTrue(provider.hasLostOnReusedConnection);
        assertEquals(List.of("inv-1 4900", "lost-2 4900"), provider.charges);
        readme = application(classPath, "Shop", "limited-3").directory(shop.toFile());
        assertRateLimitIsNotSent(readme.start(), "limited-3");
        var report = application(classPath, "Report").directory(shop.toFile());
        String printed = Programs.run(report, 0);
        assertTrue(printed.matches("working under token \\d+\n"), printed);
    }

    private void assertJarHasLicences() throws IOException {
        try (var jars = Files.newDirectoryStream(folder.resolve("target"), "*.jar");
                var jar = FileSystems.newFileSystem(jars.iterator().next())) {
            for (String name : List.of("LICENSE-APACHE", "LICENSE-MIT")) {
                assertEquals(
                        Files.readString(Path.of("../..", name)),
                        Files.readString(jar.getPath("META-INF", name)));
            }
        }
    }

    private void maven(Path project, String... arguments) throws Exception {
        var maven = new ProcessBuilder(folder.resolve("mvn-offline").toString(), "--quiet");
        maven.command().addAll(List.of(arguments));
        Programs.run(maven.directory(project.toFile()), 0);
    }

    /** Returns the page's first block in this language. */
    private static String example(String page, String language) throws IOException {
        return Files.readString(Path.of(page)).split("```" + language + "\n")[1].split("```")[0];
    }
}
