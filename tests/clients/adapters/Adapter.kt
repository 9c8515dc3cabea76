// The suite's application for the Kotlin example, whose code makes each charge. That example has no
// webhook or debit, and a cancellation lets its charge finish, so it runs only some of the cases.
package shop

import billingd.ChargeState
import billingd.Client
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.runBlocking
import java.time.Duration
import kotlin.concurrent.thread

object Adapter {
    private val client =
        Client.builder(variable("BILLINGD_URLS")).ledger(variable("BILLINGD_LEDGER")).build()
    private val provider = HttpProvider(variable("PROVIDER_URL"), setting("PROVIDER_TIMEOUT_MS"))
    private val run =
        MonthlyRun(client, provider, waitAfterDecline = Duration.ofSeconds(1)) {
            ttl(setting("TTL_MS"))
            sendWindow(setting("SEND_WINDOW_MS"))
            inFlight(setting("IN_FLIGHT_MS"))
            if (variable("PROVIDER_NAME").isNotEmpty()) provider(variable("PROVIDER_NAME"))
            if (!setting("KEYS_HONOURED_MS").isZero) keysHonoured(setting("KEYS_HONOURED_MS"))
        }

    @JvmStatic
    fun main(arguments: Array<String>) {
        Runtime.getRuntime().addShutdownHook(thread(start = false) { client.drain() })
        for (line in generateSequence(::readlnOrNull)) {
            println(runBlocking { answer(line.split(" ")) })
        }
    }

    private suspend fun answer(words: List<String>): String =
        when (words[0]) {
            "charge" -> charge(words[1], words[2].toLong(), words[3].toLong())
            "burst" -> burst(words[1], words[2].toInt(), words[3].toLong())
            else -> error("an unknown command: ${words[0]}")
        }

    private suspend fun charge(
        id: String,
        totalMinor: Long,
        version: Long,
    ): String =
        try {
            val invoice = Invoice(id, "cus_42", totalMinor, "EUR", version)
            val state: ChargeState = run.charge(invoice).state()
            state.reason().name.lowercase()
        } catch (error: Exception) {
            "error $error".replace('\n', ' ')
        }

    private suspend fun burst(
        prefix: String,
        count: Int,
        totalMinor: Long,
    ): String =
        coroutineScope {
            val answers = List(count) { async { charge("$prefix-$it", totalMinor, 1) } }.awaitAll()
            answers.filter { it != "paid" }.forEach(System.err::println)
            "paid ${answers.count { it == "paid" }}"
        }

    private fun setting(name: String): Duration = Duration.ofMillis(variable(name).toLong())
}
