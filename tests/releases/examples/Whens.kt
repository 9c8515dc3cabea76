// A Kotlin program for the Java client 0.7 whose `when` has no `else`. It only has to compile.
package released

import billingd.ChargeRequest
import billingd.ChargeResult
import billingd.Charged
import billingd.Client
import billingd.Declined
import billingd.Failed
import billingd.LookUpOutcome
import billingd.NoPayment
import billingd.NotSent
import billingd.Outcome
import billingd.PaymentNews
import billingd.Pending
import billingd.Refunded
import billingd.Returned
import billingd.Unknown

object Whens {
    fun charge(
        client: Client,
        request: ChargeRequest,
    ): ChargeResult = client.chargeOnce(request) { Charged() }

    fun mayHavePaid(outcome: Outcome): Boolean =
        when (outcome) {
            is Charged, is Pending, is Unknown -> true
            is Declined, is NotSent -> false
        }

    fun hasPayment(found: LookUpOutcome): Boolean =
        when (found) {
            is Charged, is Pending, is Failed -> true
            is NoPayment -> false
        }

    fun isMoneyBack(news: PaymentNews): Boolean =
        when (news) {
            is Charged, is Pending, is Failed -> false
            is Returned, is Refunded -> true
        }
}
