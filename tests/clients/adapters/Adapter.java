import billingd.ChargeRequest;
import billingd.ChargeState;
import billingd.Charged;
import billingd.Client;
import billingd.Declined;
import billingd.Failed;
import billingd.LookUp;
import billingd.LookUpOutcome;
import billingd.NoPayment;
import billingd.Outcome;
import billingd.PaymentNews;
import billingd.Pending;
import billingd.Permission;
import billingd.Refunded;
import billingd.Returned;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Locale;
import java.util.concurrent.Callable;

/** The suite's application for the Java client. It has no retries and no rules of its own. */
final class Adapter {
    private static final Duration RETRY_IN = Duration.ofSeconds(1);
    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private static final Client CLIENT = Client.builder(System.getenv("BILLINGD_URLS"))
            .ledger(System.getenv("BILLINGD_LEDGER"))
            .build();

    public static void main(String[] arguments) throws IOException {
        Runtime.getRuntime().addShutdownHook(new Thread(CLIENT::drain));
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Thread charging = null;
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "charge" -> {
                    charging = new Thread(() -> answer(() -> charge(words)));
                    charging.start();
                }
                case "cancel" -> charging.interrupt();
                case "news" -> answer(() -> news(words));
                default -> throw new IllegalArgumentException(line);
            }
        }
        CLIENT.close();
    }

    private static void answer(Callable<ChargeState> call) {
        try {
            System.out.println(call.call().reason().name().toLowerCase(Locale.ROOT));
        } catch (Exception error) {
            System.out.println("error " + error.toString().replace('\n', ' '));
        }
    }

    private static ChargeState charge(String[] words) throws Exception {
        var request = ChargeRequest.builder(words[1])
                .totalMinor(Long.parseLong(words[2]))
                .version(Long.parseLong(words[3]))
                .currency("EUR")
                .customerId("cus_42")
                .ttl(setting("TTL_MS"))
                .sendWindow(setting("SEND_WINDOW_MS"))
                .inFlight(setting("IN_FLIGHT_MS"))
                .sendsReference(true)
                .lookUp(Adapter::lookUp);
        if (!setting("KEYS_HONOURED_MS").isZero()) {
            request.keysHonoured(setting("KEYS_HONOURED_MS"));
        }
        return CLIENT.chargeOnce(request.build(), permission -> send(words[1], permission)).state();
    }

    private static Outcome send(String invoiceId, Permission permission) throws Exception {
        var charge = new JsonObject();
        charge.addProperty("invoice_id", invoiceId);
        charge.addProperty("amount_minor", permission.amountMinor());
        charge.addProperty("reference", permission.reference());
        JsonObject reply = call(to("/charges").POST(BodyPublishers.ofString(charge.toString())));
        if (reply.has("code")) {
            return new Declined(reply.get("code").getAsString(), RETRY_IN);
        }
        return (Outcome) statusOf(reply);
    }

    private static LookUpOutcome lookUp(LookUp attempt) throws Exception {
        JsonObject reply = call(to("/payments?reference=" + attempt.reference()));
        var found = reply.getAsJsonArray("payments");
        return found.isEmpty() ? new NoPayment() : statusOf(found.get(0).getAsJsonObject());
    }

    private static LookUpOutcome statusOf(JsonObject payment) throws IOException {
        String id = payment.get("id").getAsString();
        return switch (payment.get("status").getAsString()) {
            case "succeeded" -> new Charged(id);
            case "pending" -> new Pending(id);
            case "failed" -> new Failed(id, "no_funds", RETRY_IN);
            default -> throw new IOException("an unknown status");
        };
    }

    private static ChargeState news(String[] words) {
        String id = words[3];
        long amountMinor = Long.parseLong(words[5]);
        PaymentNews news = switch (words[2]) {
            case "succeeded" -> new Charged(id, amountMinor);
            case "failed" -> new Failed(id, "no_funds", RETRY_IN);
            case "returned" -> new Returned(id, "back_" + id, amountMinor);
            case "refunded" -> new Refunded(id, "back_" + id, amountMinor);
            default -> throw new IllegalArgumentException(words[2]);
        };
        Instant at = Instant.ofEpochMilli(Long.parseLong(words[6]));
        return CLIENT.reportPayment(words[1], news, words[4], at);
    }

    private static HttpRequest.Builder to(String path) {
        return HttpRequest.newBuilder(URI.create(System.getenv("PROVIDER_URL") + path))
                .header("Content-Type", "application/json")
                .timeout(setting("PROVIDER_TIMEOUT_MS"));
    }

    private static JsonObject call(HttpRequest.Builder request) throws Exception {
        var response = HTTP.send(request.build(), BodyHandlers.ofString());
        if (response.statusCode() != 200 && response.statusCode() != 402) {
            throw new IOException("status " + response.statusCode());
        }
        return JsonParser.parseString(response.body()).getAsJsonObject();
    }

    private static Duration setting(String name) {
        return Duration.ofMillis(Long.parseLong(System.getenv(name)));
    }
}
