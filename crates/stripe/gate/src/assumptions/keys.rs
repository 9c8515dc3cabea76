//! Experiments that test how the provider treats idempotency keys.
//!
//! The *probe* sends the test requests. An experiment is skipped if the provider's profile does not
//! promise the tested behaviour.

use std::collections::BTreeSet;
use std::time::Duration;

use billing_types::{AmountMinor, Bill};

use super::probe::{ExperimentResult, NotConfirmed, Probe, ProbeReply, TestAttempt, needs};
use super::race::Race;
use crate::provider::ProviderAnswer;
use crate::provider::test_mode::Card;

const CONCURRENT_REQUESTS: usize = 4;

/// Checks that a repeated request with the same key gets the same object or payment.
pub async fn replay(probe: &Probe) -> ExperimentResult {
    needs_keys(probe)?;
    let mut attempt = probe.begin(Card::Good)?;
    if let ProviderAnswer::Confirmable { object, .. } = send_twice(probe, &attempt).await? {
        attempt.object = Some(object);
        send_twice(probe, &attempt).await?;
    }
    Ok(())
}

/// Checks that a used key with twice the amount makes no second payment.
pub async fn other_parameters(probe: &Probe) -> ExperimentResult {
    needs_keys(probe)?;
    let attempt = probe.begin(Card::Good)?;
    let first = accepted(probe, &attempt).await?;
    let doubled = Bill {
        amount: AmountMinor::new(attempt.bill.amount.get() * 2)?,
        ..attempt.bill
    };
    let second = probe.send(&probe.attempt(&doubled, 1, Card::Good)?).await?;
    let holds = if probe.profile().single_use_object {
        // The gate ends the attempt on this answer, so it must recognize it.
        second.answer == ProviderAnswer::OtherParameters
    } else {
        // No profile says whether its provider refuses such a request or repeats the first answer.
        let repeats_first = !probe.is_stripe() && second.id() == first.id();
        repeats_first || second.response.status.is_client_error()
    };
    if holds {
        Ok(())
    } else {
        Err(second.broken("the same key with twice the amount"))
    }
}

/// Checks that concurrent requests with one key create one object or payment.
pub async fn race(probe: &Probe) -> ExperimentResult {
    needs_keys(probe)?;
    let attempt = probe.begin(Card::Good)?;
    let calls = vec![(&attempt, probe.next_call(&attempt)); CONCURRENT_REQUESTS];
    let race = Race::run(probe, calls, Duration::ZERO).await?;
    let ids: BTreeSet<_> = race.replies.iter().filter_map(ProbeReply::id).collect();
    race.judge(match ids.len() {
        0 => Err(race.replies[0].unknown("each request")),
        1 => Ok(()),
        _ => Err(NotConfirmed::Broken(format!(
            "one key has created {}",
            ids.into_iter().collect::<Vec<_>>().join(", ")
        ))),
    })
}

/// Checks that the provider stores a decline, and repeats it for the same key.
pub async fn sticky_decline(probe: &Probe) -> ExperimentResult {
    let sticky = probe.profile().sticky_declines;
    needs(sticky, "the profile has sticky_declines = false")?;
    let attempt = probe.prepare(Card::NoFunds).await?;
    let first = probe.send(&attempt).await?;
    if !matches!(&first.answer, ProviderAnswer::Refused(refusal) if refusal.by_bank) {
        return Err(first.unknown("a charge of a card without funds"));
    }
    let second = probe.send(&attempt).await?;
    // The bank would decline again for the same reason, but under another id.
    let stored = second.hints.replayed || second.response.body == first.response.body;
    if stored && second.answer == first.answer {
        Ok(())
    } else {
        Err(second.broken("the repeated request was carried out again"))
    }
}

fn needs_keys(probe: &Probe) -> ExperimentResult {
    let keeps_keys = probe.profile().keeps_keys();
    needs(keeps_keys, "the profile has key_retention = \"0s\"")
}

/// Sends a request that must create an object or a payment.
async fn accepted(probe: &Probe, attempt: &TestAttempt) -> ExperimentResult<ProbeReply> {
    let reply = probe.send(attempt).await?;
    match reply.id() {
        Some(_) => Ok(reply),
        None => Err(reply.unknown("the first request")),
    }
}

/// Sends the attempt's next request twice, and returns the first answer. Fails if the second one
/// names another object or payment.
async fn send_twice(probe: &Probe, attempt: &TestAttempt) -> ExperimentResult<ProviderAnswer> {
    let first = accepted(probe, attempt).await?;
    let second = probe.send(attempt).await?;
    match first.id() {
        Some(id) if second.id() != Some(id) => Err(second.broken(&format!("the key of {id}"))),
        _ => Ok(first.answer),
    }
}
