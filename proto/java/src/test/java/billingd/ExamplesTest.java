package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs the monthly run, and the examples of the README and the reference. */
class ExamplesTest extends WithNode {
    private final List<String> requests = new CopyOnWriteArrayList<>();

    @TempDir Path folder;

    private static ProcessBuilder application(String classPath, String... arguments)
            throws Exception {
        ProcessBuilder java = Programs.java(classPath, arguments);
        java.environment().put("BILLINGD_URLS", node.endpoint());
        java.environment().put("BILLINGD_LEDGER", Relay.ledgerOf(node));
        return java;
    }

    /** A provider whose answer depends on the customer's id. */
    private void provide(HttpExchange exchange) throws IOException {
        try (exchange) {
            byte[] body = exchange.getRequestBody().readAllBytes();
            Json charge = Json.parse(new String(body, StandardCharsets.UTF_8));
            requests.add(charge.text("invoice_id") + " " + charge.number("amount_minor"));
            String[] answer = charge.text("customer_id").split(":");
            if (!answer[0].equals("lost")) {
                exchange.sendResponseHeaders(Integer.parseInt(answer[0]), 0);
                String reply = new Json().put("status", answer[1]).toString();
                exchange.getResponseBody().write(reply.getBytes(StandardCharsets.UTF_8));
            }
        }
    }

    @Test
    void theMonthlyRunSendsEachInvoiceOnceAndACorrectedOneAgain() throws Exception {
        String rows = """
                a,200:succeeded,100,EUR,1
                b,lost,200,EUR,1
                c,402:insufficient_funds,300,EUR,1
                d,404:customer_not_found,400,EUR,1
                e,422:currency_mismatch,500,EUR,1
                f,404:from_a_proxy,600,EUR,1
                """;
        Path pending = Files.writeString(folder.resolve("pending.csv"), rows);
        HttpServer provider = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        provider.createContext("/charges", this::provide);
        provider.start();
        try {
            var run = application(CLASS_PATH, "examples/MonthlyRun.java", pending.toString());
            int port = provider.getAddress().getPort();
            run.environment().put("PROVIDER_URL", "http://127.0.0.1:" + port);
            assertEquals(
                    "a PAID\nc NOT_BEFORE\nd NEEDS_PERSON\ne NEEDS_PERSON\n", Programs.run(run, 1));

            Files.writeString(pending, rows
                    .replace("404:customer_not_found,400,EUR,1", "200:succeeded,400,EUR,2")
                    .replace("422:currency_mismatch,500,EUR,1", "200:succeeded,3700,DKK,2"));
            client.retryOwnInvoice("d", "version-2");
            client.retryOwnInvoice("e", "version-2");
            assertEquals(
                    "a PAID\nb OUTCOME_UNKNOWN\nc NOT_BEFORE\nd PAID\ne PAID\nf OUTCOME_UNKNOWN\n",
                    Programs.run(run, 0));
        } finally {
            provider.stop(0);
        }
        assertEquals(
                List.of("a 100", "b 200", "c 300", "d 400", "e 500", "f 600", "d 400", "e 3700"),
                requests);
        assertTrue(client.getOwnInvoice("b").needsPerson());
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
        ProcessBuilder readme = application(classPath, "Shop").directory(shop.toFile());
        String printed = Programs.run(readme, 0);
        assertTrue(printed.matches("charging 4900 as \\w{20}\nPAID\n"), printed);
        assertEquals("PAID\n", Programs.run(readme, 0));
        printed = Programs.run(application(classPath, "Report").directory(shop.toFile()), 0);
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
