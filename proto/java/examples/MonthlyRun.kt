// A monthly run with coroutines, which goes on until each invoice is paid or cancelled. Any number
// of instances may run it at the same time.
//
// It needs billingd, Gson and kotlinx-coroutines-core. Set BILLINGD_URLS, BILLINGD_LEDGER and
// PROVIDER_URL, and run `shop.MonthlyRunKt` with the files of one folder, which stands for your
// database. Each has an invoice's id as its name, and a line such as `cus_42,4900,EUR,1`.
package shop

import billingd.AllFound
import billingd.ChargeReason
import billingd.ChargeRequest
import billingd.ChargeResponse
import billingd.ChargeState
import billingd.Charged
import billingd.Client
import billingd.Declined
import billingd.Failed
import billingd.Found
import billingd.NoAnswer
import billingd.NotSent
import billingd.PaymentStatus
import billingd.Pending
import billingd.Permission
import billingd.SendOutcome
import billingd.SubmitRequest
import com.google.gson.JsonObject
import com.google.gson.JsonParser
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.runInterruptible
import kotlinx.coroutines.time.delay
import kotlinx.coroutines.withContext
import java.io.File
import java.io.IOException
import java.net.URI
import java.net.URLEncoder
import java.net.http.HttpClient
import java.net.http.HttpRequest
import java.net.http.HttpRequest.BodyPublishers
import java.net.http.HttpResponse
import java.net.http.HttpResponse.BodyHandlers
import java.time.Duration
import java.time.Instant
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.ExecutionException
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread

/**
 * A repeat makes up for a lost submission, and shows what another instance has collected. Once a
 * day is enough for a service, but this program wants to end soon.
 */
private val SUBMIT_EVERY = Duration.ofSeconds(10)

data class Invoice(
    val id: String,
    val customerId: String,
    val totalMinor: Long,
    val currency: String,
    /** Rises with each change, such as a late fee or a corrected customer. */
    val version: Long,
    /** The total, less the transfers and credit notes that your own code has booked. */
    val restMinor: Long = totalMinor,
)

interface PaymentProvider {
    /** Sends one request. Any exception means that it may still leave. */
    fun charge(
        permission: Permission,
        waitAfterDecline: Duration?,
    ): SendOutcome

    /** Returns all payments with exactly this invoice's id, or throws. */
    fun payments(invoiceId: String): List<Found>
}

class MonthlyRun(
    private val client: Client,
    private val provider: PaymentProvider,
    /** Null: billingd waits for one to three days. */
    private val waitAfterDecline: Duration? = null,
    private val settings: ChargeRequest.Builder.() -> Unit,
) {
    private val openIds = ConcurrentHashMap.newKeySet<String>()

    /** Reads an invoice before each call, because it may have changed. */
    suspend fun collectAll(
        ids: List<String>,
        readInvoice: suspend (String) -> Invoice,
    ) = coroutineScope {
        openIds.addAll(ids)
        val submissions =
            launch {
                while (true) {
                    for (id in openIds) submit(id, readInvoice)
                    delay(SUBMIT_EVERY)
                }
            }
        // Each handler has a thread of its own, which it must block until its work is done.
        runInterruptible(Dispatchers.IO) {
            client.run { id ->
                val response = runBlocking { charge(readInvoice(id)) }
                store(id, response.state(), response.needsPerson())
            }
        }
        submissions.cancel()
    }

    private suspend fun submit(
        id: String,
        readInvoice: suspend (String) -> Invoice,
    ) {
        try {
            val invoice = readInvoice(id)
            val request =
                SubmitRequest
                    .builder(id)
                    .totalMinor(invoice.totalMinor)
                    .currency(invoice.currency)
                    .customerId(invoice.customerId)
                    .version(invoice.version)
                    .build()
            val recorded = withContext(Dispatchers.IO) { client.submitOwnInvoice(request) }
            store(id, recorded.state(), recorded.needsPerson())
        } catch (error: Exception) {
            currentCoroutineContext().ensureActive()
            System.err.println("$id $error") // The next round submits it again.
        }
    }

    /** Mark the invoice as paid in your database here, and tell somebody. */
    private fun store(
        id: String,
        state: ChargeState,
        needsPerson: Boolean,
    ) {
        if (state.reason() == ChargeReason.PAID && openIds.remove(id)) println("$id is paid")
        if (state.reason() == ChargeReason.CANCELLED) openIds.remove(id)
        if (needsPerson) println("$id needs a person")
        if (openIds.isEmpty()) client.stop()
    }

    /**
     * The whole call blocks one thread of Dispatchers.IO, so a cancelled coroutine still finishes
     * its charge and the report.
     */
    suspend fun charge(invoice: Invoice): ChargeResponse =
        withContext(Dispatchers.IO) {
            val request =
                ChargeRequest
                    .builder(invoice.id)
                    .totalMinor(invoice.totalMinor)
                    .currency(invoice.currency)
                    .customerId(invoice.customerId)
                    .version(invoice.version)
                    .atMostMinor(invoice.restMinor)
                    .sendsReference(true)
                    .lookUp { AllFound(provider.payments(it.invoiceId())) }
                    .apply(settings)
                    .build()
            client.charge(request) { permission -> provider.charge(permission, waitAfterDecline) }
        }
}

class HttpProvider(
    private val url: String,
    private val timeout: Duration,
) : PaymentProvider {
    /** This client follows no redirect, and sends a POST once. */
    private val http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build()

    override fun charge(
        permission: Permission,
        waitAfterDecline: Duration?,
    ): SendOutcome {
        val charge = JsonObject()
        charge.addProperty("invoice_id", permission.invoiceId())
        charge.addProperty("customer_id", permission.customerId())
        charge.addProperty("amount_minor", permission.amountMinor())
        charge.addProperty("currency", permission.currency())
        charge.addProperty("reference", permission.reference())
        val response =
            try {
                call(request("/charges").POST(BodyPublishers.ofString("$charge")))
            } catch (failed: ExecutionException) {
                // HttpClient has ended this very request, which may have charged.
                return NoAnswer(failed.cause?.javaClass?.name)
            }
        val status = response.statusCode()
        if (status >= 500) return NoAnswer("status $status")
        // This provider documents that its rate limit charges nothing.
        if (status == 429) return NotSent("rate limit")
        val reply = JsonParser.parseString(response.body()).asJsonObject
        if (status == 200) return statusOf(reply)
        // The HTTP status alone proves no decline, because a proxy may have made it.
        if (status == 402 && reply.text("code") == "no_funds") {
            return Declined("insufficient_funds", waitAfterDecline)
        }
        throw IOException("an unexpected reply, status $status")
    }

    override fun payments(invoiceId: String): List<Found> {
        val id = URLEncoder.encode(invoiceId, Charsets.UTF_8)
        val response = call(request("/payments?invoice_id=$id"))
        val status = response.statusCode()
        if (status != 200) throw IOException("the search has failed with status $status")
        // Read all pages, if your provider has them.
        val reply = JsonParser.parseString(response.body()).asJsonObject
        return reply.getAsJsonArray("payments").map { it.asJsonObject }.map { payment ->
            val at = payment.text("status_at")?.let(Instant::parse)
            Found(statusOf(payment), payment.text("reference"), at, payment.text("customer_id"))
        }
    }

    private fun statusOf(payment: JsonObject): PaymentStatus {
        val id = payment.text("id")
        val currency = payment.text("currency")
        return when (val status = payment.text("status")) {
            "succeeded" -> Charged(id, payment.text("amount_minor")?.toLong(), currency)
            "pending" -> Pending(id, null, currency)
            "failed" -> Failed(id, payment.text("code"))
            else -> throw IOException("a payment has the unexpected status $status")
        }
    }

    private fun JsonObject.text(name: String) = get(name)?.takeUnless { it.isJsonNull }?.asString

    private fun request(path: String): HttpRequest.Builder =
        HttpRequest
            .newBuilder(URI.create(url + path))
            .header("Content-Type", "application/json")
            .timeout(timeout)

    /** Also limits the wait for the future, because the request's time-out ends with the header. */
    private fun call(request: HttpRequest.Builder): HttpResponse<String> {
        val future = http.sendAsync(request.build(), BodyHandlers.ofString())
        try {
            return future.get(2 * timeout.toMillis(), TimeUnit.MILLISECONDS)
        } finally {
            future.cancel(true)
        }
    }
}

private suspend fun readInvoice(file: File): Invoice {
    val row = withContext(Dispatchers.IO) { file.readText() }.trim().split(",")
    require(row.size == 4) { "$file must have four fields" }
    return Invoice(file.name, row[0], row[1].toLong(), row[2], row[3].toLong())
}

fun variable(name: String): String = requireNotNull(System.getenv(name)) { "$name is not set" }

fun main(files: Array<String>) {
    require(files.isNotEmpty()) { "name the files of the invoices" }
    val provider = HttpProvider(variable("PROVIDER_URL"), timeout = Duration.ofSeconds(20))
    val client =
        Client
            .builder(variable("BILLINGD_URLS"))
            .ledger(variable("BILLINGD_LEDGER"))
            .provider("acme") // billingd pauses charges while this provider is down.
            .build()
    // On SIGTERM, the running charges end and are reported, and no other starts.
    Runtime.getRuntime().addShutdownHook(thread(start = false) { client.drain() })
    val run =
        MonthlyRun(client, provider) {
            inFlight(Duration.ofHours(36)) // The longest time until the search shows a payment.
        }
    val folder = File(files[0]).absoluteFile.parentFile
    runBlocking {
        run.collectAll(files.map { File(it).name }) { id -> readInvoice(File(folder, id)) }
    }
}
