//! Experiments that test what the provider reports: charges, declines, look-ups and lists.
//!
//! The *probe* sends the test requests. The *profile* is the TOML table that says what the provider
//! guarantees. An experiment is skipped if it does not apply to the provider.

use std::time::Duration;

use super::probe::{ExperimentResult, NO_OBJECTS, NotConfirmed, Probe, TestAttempt, needs};
use crate::provider::test_mode::{self, Card};
use crate::provider::{PaymentState, PaymentsQuery, ProviderAnswer, RetryAdvice, SafeCall};
use crate::transactions::{TransactionsAnswer, TransactionsQuery};

/// The longest `look_up_lag` that the check waits for.
const LAG_MAX: Duration = Duration::from_secs(10);

/// Checks that a good card pays the amount and the currency that were asked for.
pub async fn charge(probe: &Probe) -> ExperimentResult {
    let attempt = probe.prepare(Card::Good).await?;
    let bill = &attempt.bill;
    let reply = probe.send(&attempt).await?;
    match &reply.answer {
        ProviderAnswer::Charged(charged)
            if (charged.amount, charged.currency) == (Some(bill.amount), Some(bill.currency)) =>
        {
            Ok(())
        }
        ProviderAnswer::Processing(_) => Err(reply.unknown("the charge")),
        _ => Err(reply.broken(&format!("a charge of {} minor units", bill.amount.get()))),
    }
}

/// Checks that a look-up shows a charge within the profile's `look_up_lag`. Skipped if that is
/// longer than `LAG_MAX`.
pub async fn look_up(probe: &Probe) -> ExperimentResult {
    let profile = probe.profile();
    needs(profile.look_up, "the profile has look_up = false")?;
    let short = profile.look_up_lag <= LAG_MAX;
    needs(short, "look_up_lag is too long to wait for")?;
    let (attempt, charged) = probe.paid().await?;
    probe.env.clock.sleep(profile.look_up_lag).await;
    let object = attempt.object.as_ref();
    let call = object.map_or(SafeCall::FindByKey, SafeCall::Retrieve);
    let reply = probe.send_safe(&attempt, call).await?;
    if reply.answer == ProviderAnswer::Charged(charged) {
        Ok(())
    } else {
        Err(reply.broken("the look-up after the charge"))
    }
}

/// Checks that the customer's list shows a new payment object at once, before and after its
/// confirmation. Only then do two ledgers see each other's objects.
pub async fn list(probe: &Probe) -> ExperimentResult {
    needs(probe.profile().single_use_object, NO_OBJECTS)?;
    let attempt = probe.prepare(Card::Good).await?;
    expect_listed(probe, &attempt, PaymentState::Confirmable).await?;
    let reply = probe.send(&attempt).await?;
    match &reply.answer {
        ProviderAnswer::Charged(charged) => {
            expect_listed(probe, &attempt, PaymentState::Charged(charged.clone())).await
        }
        _ => Err(reply.unknown("a charge of a good card")),
    }
}

async fn expect_listed(
    probe: &Probe,
    attempt: &TestAttempt,
    state: PaymentState,
) -> ExperimentResult {
    let object = attempt.object()?;
    let invoice = attempt.bill.invoice.as_str();
    let query = PaymentsQuery {
        customer: probe.customer.clone().unwrap_or_default(),
        created_from: 1,
        created_to: None,
        after: None,
        size: 10,
    };
    let reply = probe
        .send_safe(attempt, SafeCall::ListPayments(&query))
        .await?;
    match &reply.answer {
        ProviderAnswer::Payments(page)
            if page.payments.iter().any(|payment| {
                payment.id == *object
                    && payment.invoice == invoice
                    && payment.by_billingd
                    && payment.state == state
            }) =>
        {
            Ok(())
        }
        _ => Err(reply.broken(&format!("the list with {object}"))),
    }
}

/// Checks that the provider accepts the gate's largest search query. Expects no hit, because
/// Stripe's search lags by up to an hour.
pub async fn search(probe: &Probe) -> ExperimentResult {
    needs(probe.is_stripe(), "the gate searches only at Stripe")?;
    let attempt = probe.begin(Card::Good)?;
    // The quote and the backslash must be escaped.
    let invoices = (0..10)
        .map(|nth| format!("{}\"\\{nth}", attempt.bill.invoice).parse())
        .collect::<Result<Vec<_>, _>>()?;
    let mut searches = vec![SafeCall::FindPayments(&invoices, 100)];
    if probe.profile().single_use_object {
        searches.push(SafeCall::FindDirectCharges(&invoices, 100));
    }
    for search in searches {
        let reply = probe.send_safe(&attempt, search).await?;
        if !matches!(reply.answer, ProviderAnswer::Payments(_)) {
            let error = probe.failed(&reply.response);
            return Err(NotConfirmed::Broken(format!(
                "the worker would miss the payments of guests: {error}"
            )));
        }
    }
    Ok(())
}

/// Checks that a payment shows its partial refund at once.
pub async fn refund(probe: &Probe) -> ExperimentResult {
    needs(probe.is_stripe(), "the gate reads refunds only at Stripe")?;
    let (attempt, charged) = probe.paid().await?;
    let id = charged.reference.as_str();
    let half = test_mode::refund(id, Some(attempt.params.amount / 2));
    let not_refunded = |why| NotConfirmed::Unknown(format!("the refund of {id}: {why}"));
    probe.send_setup(half).await.map_err(not_refunded)?;
    let query = TransactionsQuery::Charge(id.to_owned());
    let reply = probe
        .send_safe(&attempt, SafeCall::ReadTransactions(&query))
        .await?;
    let half = attempt.bill.amount.get() / 2;
    match &reply.answer {
        ProviderAnswer::Transactions(TransactionsAnswer::Page(page))
            if page
                .charges
                .iter()
                .any(|charge| charge.refunded_minor == half) =>
        {
            Ok(())
        }
        _ => Err(reply.broken(&format!("the charge of {id} after its refund"))),
    }
}

/// Checks that a bank's decline is reported as one. At Stripe, also checks its code and whether it
/// allows a retry.
pub async fn decline(probe: &Probe) -> ExperimentResult {
    if !probe.is_stripe() {
        return expect_decline(probe, Card::NoFunds, |_, _| true).await;
    }
    let no_funds =
        |code: &str, retry| (code, retry) == ("insufficient_funds", RetryAdvice::TryLater);
    expect_decline(probe, Card::NoFunds, no_funds).await?;
    let lost = |code: &str, retry| (code, retry) == ("lost_card", RetryAdvice::Stop);
    expect_decline(probe, Card::Lost, lost).await
}

/// Checks that a card that needs 3-D Secure is declined for good while the customer is absent.
pub async fn authentication(probe: &Probe) -> ExperimentResult {
    needs(probe.profile().single_use_object, NO_OBJECTS)?;
    expect_decline(probe, Card::Challenged, |code, retry| {
        let codes = ["authentication_required", "authentication_not_handled"];
        codes.contains(&code) && retry == RetryAdvice::Stop
    })
    .await
}

/// Charges the card, and checks that the bank declines with a code and an advice that `fits`
/// accepts. The object must show the decline too, for a gate that has lost the response.
async fn expect_decline(
    probe: &Probe,
    card: Card,
    fits: fn(&str, RetryAdvice) -> bool,
) -> ExperimentResult {
    let attempt = probe.prepare(card).await?;
    let reply = probe.send(&attempt).await?;
    let refusal = match &reply.answer {
        ProviderAnswer::Refused(refusal)
            if refusal.by_bank && fits(refusal.code.as_str(), refusal.retry) =>
        {
            refusal
        }
        // No bank was asked, as when the provider does not know the test card.
        ProviderAnswer::Refused(refusal) if !refusal.by_bank => {
            return Err(reply.unknown("the charge"));
        }
        _ => return Err(reply.broken("the charge")),
    };
    let Some(object) = &attempt.object else {
        return Ok(());
    };
    let read = probe
        .send_safe(&attempt, SafeCall::Retrieve(object))
        .await?;
    match &read.answer {
        ProviderAnswer::Confirmable {
            refused: Some(shown),
            ..
        } if shown.code == refusal.code => Ok(()),
        _ => Err(read.broken("the look-up does not show the decline")),
    }
}
