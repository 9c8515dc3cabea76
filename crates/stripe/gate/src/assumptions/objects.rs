//! Experiments that test single-use payment objects (PaymentIntents). Each attempt has an
//! idempotency key of its own, so that only the object can prevent a second charge.
//!
//! The *probe* sends the test requests. An experiment is skipped if the provider's profile does not
//! promise the tested behaviour.

use std::time::Duration;

use super::probe::{ExperimentResult, NO_OBJECTS, NotConfirmed, Probe, TestAttempt, needs};
use super::race::Race;
use crate::provider::test_mode::Card;
use crate::provider::{ProviderAnswer, ProviderCall, SafeCall};

const CONCURRENT_CONFIRMATIONS: u32 = 4;
/// Lets the cancellation arrive while the provider asks the bank.
const CANCELLATION_DELAY: Duration = Duration::from_millis(50);

/// Checks that a paid object cannot be paid again.
pub async fn one_success(probe: &Probe) -> ExperimentResult {
    needs(probe.profile().single_use_object, NO_OBJECTS)?;
    let (first, _) = probe.paid().await?;
    probe.send(&probe.again(&first, 2, Card::Good)?).await?;
    expect_charges(probe, &first, 1).await
}

/// Checks that concurrent confirmations of one object make one charge.
pub async fn confirm_race(probe: &Probe) -> ExperimentResult {
    needs(probe.profile().single_use_object, NO_OBJECTS)?;
    let first = probe.prepare(Card::Good).await?;
    let attempts = (1..=CONCURRENT_CONFIRMATIONS)
        .map(|n| probe.again(&first, n, Card::Good))
        .collect::<ExperimentResult<Vec<_>>>()?;
    let calls: Vec<_> = attempts
        .iter()
        .map(|attempt| (attempt, probe.next_call(attempt)))
        .collect();
    let race = Race::run(probe, calls, Duration::ZERO).await?;
    race.judge(expect_charges(probe, &first, 1).await)
}

/// Checks that a cancelled object cannot be paid.
pub async fn cancel(probe: &Probe) -> ExperimentResult {
    needs_cancel(probe)?;
    cancel_for_good(probe, &probe.prepare(Card::Good).await?).await
}

/// Checks that a paid object cannot be cancelled.
pub async fn cancel_paid(probe: &Probe) -> ExperimentResult {
    needs_cancel(probe)?;
    let (attempt, _) = probe.paid().await?;
    let reply = probe.cancel(&attempt).await?;
    match reply.answer {
        ProviderAnswer::Cancelled(_) => Err(reply.broken("the cancellation of a paid object")),
        _ => Ok(()),
    }
}

/// Checks that a confirmation and a concurrent cancellation do not both succeed.
pub async fn cancel_race(probe: &Probe) -> ExperimentResult {
    needs_cancel(probe)?;
    // On a slow network the provider may finish before a delayed cancellation arrives, and the
    // client cannot tell. So only a failure of that race counts.
    if let broken @ Err(NotConfirmed::Broken(_)) = cancel_after(probe, CANCELLATION_DELAY).await {
        return broken;
    }
    cancel_after(probe, Duration::ZERO).await
}

/// Confirms a new object, and cancels it `delay` later.
async fn cancel_after(probe: &Probe, delay: Duration) -> ExperimentResult {
    let attempt = probe.prepare(Card::Good).await?;
    let cancel = ProviderCall::Safe(SafeCall::CancelObject(attempt.object()?));
    let calls = vec![(&attempt, probe.next_call(&attempt)), (&attempt, cancel)];
    let race = Race::run(probe, calls, delay).await?;
    let expected = match race.replies[1].answer {
        ProviderAnswer::Cancelled(_) => 0,
        _ => 1,
    };
    race.judge(expect_charges(probe, &attempt, expected).await)
}

/// Checks that an object that waits for 3-D Secure can be cancelled.
pub async fn cancel_challenge(probe: &Probe) -> ExperimentResult {
    needs_cancel(probe)?;
    let mut attempt = probe.prepare(Card::Challenged).await?;
    attempt.params.confirm = Card::Challenged.on_session();
    let reply = probe.send(&attempt).await?;
    match reply.answer {
        ProviderAnswer::AwaitsCustomer { .. } => cancel_for_good(probe, &attempt).await,
        _ => Err(reply.unknown("a confirmation with the customer present")),
    }
}

/// Checks that a declined object can be paid with another card.
pub async fn retry(probe: &Probe) -> ExperimentResult {
    needs(probe.profile().single_use_object, NO_OBJECTS)?;
    let first = probe.prepare(Card::NoFunds).await?;
    let declined = probe.send(&first).await?;
    if !matches!(&declined.answer, ProviderAnswer::Refused(refusal) if refusal.by_bank) {
        return Err(declined.unknown("a charge of a card without funds"));
    }
    let reply = probe.send(&probe.again(&first, 2, Card::Good)?).await?;
    match reply.answer {
        ProviderAnswer::Charged(_) => Ok(()),
        _ => Err(reply.broken("a good card after the decline")),
    }
}

fn needs_cancel(probe: &Probe) -> ExperimentResult {
    needs(probe.profile().single_use_object, NO_OBJECTS)?;
    needs(probe.profile().cancel, "the profile has cancel = false")
}

/// Cancels the object, and checks that it cannot be paid afterwards.
async fn cancel_for_good(probe: &Probe, attempt: &TestAttempt) -> ExperimentResult {
    let cancelled = probe.cancel(attempt).await?;
    if !matches!(cancelled.answer, ProviderAnswer::Cancelled(_)) {
        return Err(cancelled.broken("the cancellation"));
    }
    let late = probe.send(&probe.again(attempt, 2, Card::Good)?).await?;
    match late.id() {
        Some(_) if !matches!(late.answer, ProviderAnswer::Cancelled(_)) => {
            Err(late.broken("a confirmation after the cancellation"))
        }
        _ => expect_charges(probe, attempt, 0).await,
    }
}

/// Checks that the object has `expected` successful charges. More break the assumption. Fewer only
/// show that the experiment did not work.
async fn expect_charges(probe: &Probe, attempt: &TestAttempt, expected: usize) -> ExperimentResult {
    let object = attempt.object()?;
    let count = probe.count_charges(attempt).await?;
    let why = format!("successful charges of {object}: {count}, not {expected}");
    match count.cmp(&expected) {
        std::cmp::Ordering::Less => Err(NotConfirmed::Unknown(why)),
        std::cmp::Ordering::Equal => Ok(()),
        std::cmp::Ordering::Greater => Err(NotConfirmed::Broken(why)),
    }
}
