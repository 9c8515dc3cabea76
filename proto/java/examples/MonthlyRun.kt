// A monthly run with coroutines, which goes on until each invoice is paid or cancelled. Any number
// of instances may run it at the same time.
//
// It needs billingd, Gson and kotlinx-coroutines-core. Set BILLINGD_URLS, BILLINGD_LEDGER and
// PROVIDER_URL, and run `shop.MonthlyRunKt` with files as arguments. They stand for your database.
// Each has an invoice's id as its name, and a line such as `cus_42,4900,EUR,1`.
package shop

import billingd.ChargeRequest
import billingd.ChargeResponse
import billingd.Charged
import billingd.Client
import billingd.Declined
import billingd.NoPayment
import billingd.Permission
import billingd.SendOutcome
import com.google.gson.JsonObject
import com.google.gson.JsonParser
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.sync.Semaphore
import kotlinx.coroutines.sync.withPermit
import kotlinx.coroutines.time.delay
import kotlinx.coroutines.withContext
import java.io.File
import java.io.IOException
import java.net.URI
import java.net.http.HttpClient
import java.net.http.HttpRequest
import java.net.http.HttpRequest.BodyPublishers
import java.net.http.HttpResponse.BodyHandlers
import java.time.Duration
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread
import kotlin.jvm.optionals.getOrNull

private val WAIT_AFTER_ERROR = Duration.ofSeconds(5)

/** An outage of the provider leaves each running charge unknown. */
private const val RUNNING_CHARGES_MAX = 16

data class Invoice(
    val id: String,
    val customerId: String,
    val totalMinor: Long,
    val currency: String,
    /** Rises with each change, such as a late fee or a corrected customer. */
    val version: Long,
    /** Names one attempt. The provider keeps it with the payment. */
    val reference: String? = null,
)

interface PaymentProvider {
    /** True if the customer was charged, and false if the balance was too low. Otherwise throws. */
    fun charge(invoice: Invoice): Boolean

    /** Whether a payment with this reference has succeeded. Throws if that is not decided yet. */
    fun hasCharged(reference: String): Boolean
}

class MonthlyRun(
    private val client: Client,
    private val provider: PaymentProvider,
    private val waitAfterDecline: Duration,
    private val settings: ChargeRequest.Builder.() -> Unit,
) {
    private val running = Semaphore(RUNNING_CHARGES_MAX)

    /** Reads the invoice before each call, because it may have changed. */
    suspend fun collect(readInvoice: suspend () -> Invoice) {
        while (true) {
            val wait =
                try {
                    val invoice = readInvoice()
                    val response = running.withPermit { charge(invoice) }
                    // Mark the invoice as paid in your database here, and tell somebody.
                    if (response.isPaid) println("${invoice.id} is paid")
                    if (response.needsPerson()) println("${invoice.id} needs a person")
                    response.callAgainIn().getOrNull() ?: return
                } catch (error: Exception) {
                    currentCoroutineContext().ensureActive()
                    System.err.println(error)
                    WAIT_AFTER_ERROR
                }
            delay(wait)
        }
    }

    /**
     * The whole call runs in one thread of Dispatchers.IO. So the client sees that [send] has
     * ended, and a cancelled coroutine still finishes its charge and the report.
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
                    .sendsReference(true)
                    .lookUp { if (provider.hasCharged(it.reference())) Charged() else NoPayment() }
                    .apply(settings)
                    .build()
            client.charge(request) { permission -> send(invoice, permission) }
        }

    /**
     * A plain blocking function, whose exceptions pass. With withContext, withTimeout or
     * runCatching in here, the client could not tell that the request has ended, and each error of
     * the provider would need a person.
     */
    private fun send(
        invoice: Invoice,
        permission: Permission,
    ): SendOutcome =
        // billingd permits this only while the whole total is due.
        if (provider.charge(invoice.copy(reference = permission.reference()))) {
            Charged()
        } else {
            Declined("insufficient_funds", waitAfterDecline)
        }
}

class HttpProvider(
    private val url: String,
    private val timeout: Duration,
) : PaymentProvider {
    /** This client follows no redirect, and sends a POST once. */
    private val http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build()

    override fun charge(invoice: Invoice): Boolean {
        val charge = JsonObject()
        charge.addProperty("invoice_id", invoice.id)
        charge.addProperty("customer_id", invoice.customerId)
        charge.addProperty("amount_minor", invoice.totalMinor)
        charge.addProperty("currency", invoice.currency)
        charge.addProperty("reference", invoice.reference)
        val (status, reply) = call(request("/charges").POST(BodyPublishers.ofString("$charge")))
        return when {
            status == 200 -> hasSucceeded(statusOf(reply))

            // The HTTP status alone proves nothing, because a proxy may have made it.
            status == 402 && reply["code"]?.asString == "no_funds" -> false

            else -> throw IOException("an unexpected reply, status $status")
        }
    }

    override fun hasCharged(reference: String): Boolean {
        val (status, reply) = call(request("/payments?reference=$reference"))
        if (status != 200) throw IOException("the search has failed with status $status")
        // Read all pages, if your provider has them. A success wins, and a running payment throws.
        val statuses = reply.getAsJsonArray("payments").map { statusOf(it.asJsonObject) }
        return "succeeded" in statuses || statuses.any(::hasSucceeded)
    }

    private fun statusOf(payment: JsonObject): String? = payment["status"]?.asString

    /** Throws for a payment that is not decided, in the charge and in the search. */
    private fun hasSucceeded(status: String?): Boolean =
        when (status) {
            "succeeded" -> true
            "failed" -> false
            else -> throw IOException("a payment has the unexpected status $status")
        }

    private fun request(path: String): HttpRequest.Builder =
        HttpRequest
            .newBuilder(URI.create(url + path))
            .header("Content-Type", "application/json")
            .timeout(timeout)

    /** Also limits the wait for the future, because the request's time-out ends with the header. */
    private fun call(request: HttpRequest.Builder): Pair<Int, JsonObject> {
        val future = http.sendAsync(request.build(), BodyHandlers.ofString())
        try {
            val response = future.get(2 * timeout.toMillis(), TimeUnit.MILLISECONDS)
            return response.statusCode() to JsonParser.parseString(response.body()).asJsonObject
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
    val provider = HttpProvider(variable("PROVIDER_URL"), timeout = Duration.ofSeconds(20))
    val ledger = variable("BILLINGD_LEDGER")
    val client = Client.builder(variable("BILLINGD_URLS")).ledger(ledger).build()
    // On SIGTERM, the running charges end and are reported, and no other starts.
    Runtime.getRuntime().addShutdownHook(thread(start = false) { client.drain() })
    val run =
        MonthlyRun(client, provider, waitAfterDecline = Duration.ofDays(1)) {
            provider("acme") // billingd pauses charges while this provider is down.
            inFlight(Duration.ofHours(36)) // The longest time until the search shows a payment.
        }
    runBlocking {
        for (file in files) {
            launch { run.collect { readInvoice(File(file)) } }
        }
    }
}
