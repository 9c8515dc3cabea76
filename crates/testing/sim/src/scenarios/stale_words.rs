//! Requests that come too late or too early: a former lease holder begins, attaches, settles,
//! renews and releases with its old token; a look-up is reported under a lease that was granted too
//! early; a second object is attached; an operator requeues or cancels an invoice that may still be
//! charged. Each request is refused or changes nothing, and the charge continues normally. No
//! provider is involved: the scenario makes the outcomes up, as a faulty gate would.

use std::mem::forget;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use billing_client::v1::{self, InvoiceStatus};
use billing_client::{AcquireOptions, AttemptOutcome, Client, Failure, Rejection};
use billing_core::{
    AuditEvent, DeclineCode, FencingToken, Finality, NotCharged, ObjectId, Retry, RetryInMs,
    WallTime,
};

use super::steps::{bill, finish_run, insist, submit_bills, transfer_leadership};
use crate::machines::caller;
use crate::profile::Provider;
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::record::{Acknowledgement, Call, CallAnswer, CallRequest};
use crate::world::{World, WorldSettings};

/// Longer than every part of the scenario.
const LONG: Duration = Duration::from_secs(290);
const RETRY: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(120);
/// ClusterTime stands still for at most this time when the leader changes.
const STANDSTILL_MAX: Duration = Duration::from_secs(6);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        callers: 1,
        provider: random.one_of(&Provider::ALL),
        ..WorldSettings::default()
    }
}

type Story = fn(&mut World, &str) -> Result<()>;

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.wait_for_leader(&world.node_ids())?;
    let mut stories: Vec<(&str, Story)> = vec![
        ("overslept", overslept),
        ("old-look-up", an_old_look_up),
        ("second-object", a_second_object),
        ("hasty-person", a_hasty_operator),
        ("withdrawn", a_withdrawn_invoice),
    ];
    while !stories.is_empty() {
        let next = usize::try_from(world.random.below(stories.len() as u64))?;
        let (name, story) = stories.remove(next);
        let invoice = format!("{name}-{}", world.seed);
        submit_bills(world, vec![bill(&invoice, "ana", 500)])?;
        story(world, &invoice)?;
        if world.random.below(2) == 0 {
            // The next leader knows the old tokens only from the log.
            transfer_leadership(world)?;
        }
    }
    finish_run(world)
}

/// The answer to a request: a refusal is one.
type Answer<T> = Result<T, Rejection>;

/// Repeats a request about the invoice until it is answered. Then checks the properties.
fn ask<T: Send + 'static>(
    world: &mut World,
    what: &str,
    invoice: &str,
    request: impl AsyncFn(Client, &str) -> Result<T, Failure> + Send + 'static,
) -> Result<Answer<T>> {
    let invoice = invoice.to_owned();
    let answer = world.run_as_operator(what, async move |client| {
        loop {
            match request(client.clone(), &invoice).await {
                Ok(done) => return Ok(done),
                Err(Failure::Rejected(rejection)) => return Err(rejection),
                Err(Failure::NotApplied(_) | Failure::Unknown(_)) => {
                    client.env().clock.sleep(RETRY).await;
                }
            }
        }
    })?;
    world.check_properties()?;
    let heard = match &answer {
        Ok(_) => "yes".to_owned(),
        Err(rejection) => rejection.to_string(),
    };
    world.note(format_args!("somebody wants to {what}: {heard}"));
    Ok(answer)
}

/// Waits for the lease, and never renews or releases it.
fn hold(world: &mut World, invoice: &str, holder: &str, ttl: Duration) -> Result<FencingToken> {
    let id = invoice.to_owned();
    let holder = holder.to_owned();
    let token = insist(world, "hold a lease", async move |client| {
        let options = AcquireOptions::wait(PATIENCE / 2).ttl(ttl);
        let guard = client.acquire(&id, &holder, options).await?;
        let token = guard.token();
        forget(guard);
        Ok(token)
    })?;
    let granted = Acknowledgement::Granted { token: token.0 };
    world.record.acknowledged(invoice, granted);
    Ok(token)
}

/// Begins a charge, and waits while the invoice is not due.
fn begin(
    world: &mut World,
    invoice: &str,
    token: FencingToken,
    can_look_up: bool,
) -> Result<Answer<v1::ChargeAttempt>> {
    // The properties apply the guarantees of this world's provider.
    let terms = v1::ChargeTerms {
        can_look_up,
        sticky: world.settings.provider.sticky(),
        ..caller::terms()
    };
    loop {
        let terms = terms.clone();
        let begun = ask(world, "begin", invoice, async move |client, id| {
            client.begin_charge(id, token, Some(terms.clone())).await
        })?;
        match begun {
            Err(Rejection::NotDue { due_in_ms, .. }) => {
                world.run_for(Duration::from_millis(due_in_ms + 20))?;
            }
            begun => return Ok(begun.map(|begun| begun.attempt)),
        }
    }
}

/// Begins a charge, and returns its idempotency key.
fn must_begin(
    world: &mut World,
    invoice: &str,
    token: FencingToken,
    can_look_up: bool,
) -> Result<String> {
    begin(world, invoice, token, can_look_up)?
        .map(|attempt| attempt.idempotency_key)
        .map_err(|rejection| anyhow!("not begun: {rejection}"))
}

fn settle(
    world: &mut World,
    invoice: &str,
    token: FencingToken,
    key: &str,
    outcome: AttemptOutcome,
) -> Result<Answer<InvoiceStatus>> {
    let key = key.to_owned();
    ask(world, "settle", invoice, async move |client, id| {
        client.settle_charge(id, token, &key, &outcome).await
    })
}

/// Settles, and checks the status of the invoice after that.
fn settle_and_expect(
    world: &mut World,
    invoice: &str,
    token: FencingToken,
    key: &str,
    outcome: AttemptOutcome,
    expected: InvoiceStatus,
) -> Result<()> {
    let status = settle(world, invoice, token, key, outcome.clone())?;
    ensure!(
        status == Ok(expected),
        "after {outcome:?} the invoice is {status:?}, not {expected:?}"
    );
    Ok(())
}

/// Reports a charge. The ledger accepts it with any token.
fn settle_as_charged(
    world: &mut World,
    invoice: &str,
    token: FencingToken,
    key: &str,
    reference: String,
) -> Result<()> {
    let charged = AttemptOutcome::charged(&reference)?;
    settle_and_expect(world, invoice, token, key, charged, InvoiceStatus::Paid)?;
    let acknowledgement = Acknowledgement::Charged { reference };
    world.record.acknowledged(invoice, acknowledgement);
    Ok(())
}

fn declined(finality: Finality, retryable: bool) -> Result<AttemptOutcome> {
    Ok(AttemptOutcome::Declined {
        code: DeclineCode::new("card_declined")?,
        retryable,
        finality,
    })
}

fn attach(
    world: &mut World,
    invoice: &str,
    token: FencingToken,
    object: &str,
) -> Result<Answer<String>> {
    let object = object.to_owned();
    ask(
        world,
        "attach an object",
        invoice,
        async move |client, id| client.attach_provider_object(id, token, &object).await,
    )
}

/// Waits until the lease ends by time, or lets an operator end it.
fn wait_for_lease_end(world: &mut World, invoice: &str, token: FencingToken) -> Result<()> {
    if world.random.below(3) == 0 {
        force_release(world, invoice)?;
    }
    world.wait_until("the lease ends", |world| {
        let known = world.replay().invoice(invoice);
        known.is_some_and(|known| known.lease.is_none_or(|lease| lease.token != token.0))
    })
}

fn force_release(world: &mut World, invoice: &str) -> Result<()> {
    ask(world, "force-release it", invoice, async |client, id| {
        client.force_release(id, "it hangs").await
    })?
    .map(drop)
    .map_err(|rejection| anyhow!("not released by force: {rejection}"))
}

/// A request with an old token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StaleRequest {
    Begin,
    Attach,
    Decline(Finality),
    LookUp,
    Pending,
    Unknown,
    Renew,
    Release,
}

const STALE_REQUESTS: [StaleRequest; 11] = [
    StaleRequest::Begin,
    StaleRequest::Attach,
    StaleRequest::Decline(Finality::None),
    StaleRequest::Decline(Finality::Sticky),
    StaleRequest::Decline(Finality::SoleSend),
    StaleRequest::Decline(Finality::Object),
    StaleRequest::LookUp,
    StaleRequest::Pending,
    StaleRequest::Unknown,
    StaleRequest::Renew,
    StaleRequest::Release,
];

/// A holder oversleeps, another client takes over, and then the first one sends requests.
fn overslept(world: &mut World, invoice: &str) -> Result<()> {
    let short = world.random.between_ms(2_500, 6_000);
    let old = hold(world, invoice, "overslept", short)?;
    // In some runs it had begun a charge before.
    let mut begun = match world.random.below(3) {
        0 => None,
        _ => begin(world, invoice, old, true)?.ok(),
    };
    wait_for_lease_end(world, invoice, old)?;
    if let (0, Some(attempt)) = (world.random.below(3), &begun) {
        send_stale_requests(world, invoice, old, &attempt.idempotency_key)?;
    }
    let new = hold(world, invoice, "successor", LONG)?;
    if begun.is_none() || world.random.below(2) == 0 {
        begun = begin(world, invoice, new, true)?.ok().or(begun);
    }
    let key = begun
        .context("no client could begin a charge")?
        .idempotency_key;
    send_stale_requests(world, invoice, old, &key)?;
    settle_as_charged(world, invoice, new, &key, format!("hand-{key}"))?;
    send_stale_requests(world, invoice, old, &key)
}

/// Sends all requests in random order.
fn send_stale_requests(
    world: &mut World,
    invoice: &str,
    old: FencingToken,
    key: &str,
) -> Result<()> {
    let mut left = STALE_REQUESTS.to_vec();
    while !left.is_empty() {
        let stale = left.swap_remove(usize::try_from(world.random.below(left.len() as u64))?);
        send_stale_request(world, invoice, old, key, stale)?;
        world.run_between_ms(0, 300)?;
    }
    Ok(())
}

/// Sends one request with an old token, and records the call. It must be refused. A release must be
/// answered with "not current".
fn send_stale_request(
    world: &mut World,
    invoice: &str,
    old: FencingToken,
    key: &str,
    stale: StaleRequest,
) -> Result<()> {
    let called = world.elapsed();
    let token = old.0;
    world.note(format_args!("with the old token {old}: {stale:?}"));
    let settled = |world: &mut World, outcome: AttemptOutcome| -> Result<_> {
        let answer = settle(world, invoice, old, key, outcome)?;
        let request = CallRequest::Settle {
            token,
            charged: false,
        };
        Ok((Some(request), answer.map(|_| CallAnswer::Settled)))
    };
    let (request, answer) = match stale {
        StaleRequest::Begin => {
            let answer = begin(world, invoice, old, true)?
                .map(|attempt| attempt.number)
                .map(|attempt| CallAnswer::Begun { attempt });
            (Some(CallRequest::Begin { token }), answer)
        }
        StaleRequest::Attach => {
            let attached = attach(world, invoice, old, "pi_stale")?;
            (None, attached.map(|_| CallAnswer::Settled))
        }
        StaleRequest::Decline(finality) => settled(world, declined(finality, false)?)?,
        StaleRequest::LookUp => settled(world, AttemptOutcome::LookedUp(None))?,
        StaleRequest::Pending => {
            let now = world.records().last().map_or(0, |seen| seen.record.wall.0);
            let expected_by = WallTime(now + 5_000);
            settled(world, AttemptOutcome::Pending { expected_by })?
        }
        StaleRequest::Unknown => settled(world, AttemptOutcome::Unknown { detail: None })?,
        StaleRequest::Renew => {
            let renewed = ask(world, "renew", invoice, async move |client, id| {
                client.renew_lease(id, old, LONG).await
            })?;
            let answer = renewed.map(|_| CallAnswer::Renewed);
            (Some(CallRequest::Renew { token }), answer)
        }
        StaleRequest::Release => {
            let released = ask(world, "release", invoice, async move |client, id| {
                client.release_lease(id, old).await
            })?;
            let answer = released.map(|was_current| CallAnswer::Released { was_current });
            (Some(CallRequest::Release { token }), answer)
        }
    };
    let answer = match answer {
        Ok(answer) => answer,
        Err(
            Rejection::StaleToken { .. }
            | Rejection::LeaseExpired { .. }
            | Rejection::LeaseEnded { .. },
        ) => CallAnswer::Stale,
        // The refusal has another reason, such as a paid invoice. The history needs no such call.
        Err(_) => return Ok(()),
    };
    if let Some(request) = request {
        world.record.call(Call {
            invoice: invoice.to_owned(),
            request,
            answer: answer.clone(),
            called,
            returned: Some(world.elapsed()),
        });
    }
    match answer {
        CallAnswer::Stale => Ok(()),
        CallAnswer::Released { was_current } => {
            let released = Acknowledgement::Released { token, was_current };
            world.record.acknowledged(invoice, released);
            Ok(())
        }
        answer => {
            let what = format!("{stale:?} with the old token {old} was accepted: {answer:?}");
            Err(broken("stale_token_refused", Some(invoice), what))
        }
    }
}

/// A look-up proves nothing under a lease that was granted before all requests could have taken
/// effect, however late it is reported. Under a later lease it does.
fn an_old_look_up(world: &mut World, invoice: &str) -> Result<()> {
    let quiet = world.guarantees.valid_for + world.guarantees.in_flight_max;
    let mut holder = hold(world, invoice, "first", LONG)?;
    let key = must_begin(world, invoice, holder, true)?;
    let begun_at = world.elapsed();
    if world.random.below(2) == 0 {
        // A later lease that was still granted too early does not make the look-up count.
        force_release(world, invoice)?;
        world.run_between_ms(0, 8_000)?;
        holder = hold(world, invoice, "early successor", LONG)?;
    }
    let until = begun_at + quiet + STANDSTILL_MAX + world.random.between_ms(0, 20_000);
    world.run_for(until.saturating_sub(world.elapsed()))?;
    let nothing = AttemptOutcome::LookedUp(None);
    let status = settle(world, invoice, holder, &key, nothing.clone())?;
    if status != Ok(InvoiceStatus::InDoubt) {
        let what = format!("a look-up under an early lease counted: the invoice is {status:?}");
        return Err(broken("doubt_needs_evidence", Some(invoice), what));
    }
    let late = hold(world, invoice, "late successor", LONG)?;
    settle_and_expect(world, invoice, late, &key, nothing, InvoiceStatus::Pending)
}

/// Each holder creates an object, and all are given the first one, also in the next attempt.
fn a_second_object(world: &mut World, invoice: &str) -> Result<()> {
    let first = hold(world, invoice, "first", LONG)?;
    must_begin(world, invoice, first, true)?;
    attach_and_expect_first(world, invoice, first, "pi_1")?;
    if world.random.below(2) == 0 {
        // The gate did not get the answer, and created a second object.
        attach_and_expect_first(world, invoice, first, "pi_2")?;
    }
    force_release(world, invoice)?;
    let mut holder = hold(world, invoice, "successor", LONG)?;
    let mut key = must_begin(world, invoice, holder, true)?;
    attach_and_expect_first(world, invoice, holder, "pi_3")?;
    if world.random.below(2) == 0 {
        let no = declined(Finality::Object, true)?;
        settle_and_expect(world, invoice, holder, &key, no, InvoiceStatus::Pending)?;
        holder = hold(world, invoice, "next attempt", LONG)?;
        key = must_begin(world, invoice, holder, true)?;
        attach_and_expect_first(world, invoice, holder, "pi_4")?;
    }
    settle_as_charged(world, invoice, holder, &key, "pi_1".to_owned())
}

/// Attaches an object. The ledger must return the first one.
fn attach_and_expect_first(
    world: &mut World,
    invoice: &str,
    token: FencingToken,
    object: &str,
) -> Result<()> {
    let status = attach(world, invoice, token, object)?;
    if status.as_deref() == Ok("pi_1") {
        return Ok(());
    }
    let what = format!("{object} was attached after pi_1, and the answer was {status:?}");
    Err(broken("one_open_attempt", Some(invoice), what))
}

/// An attempt at a provider without look-ups. An operator wants to requeue or cancel the invoice
/// before its outcome is known, also while it is in REVIEW.
fn a_hasty_operator(world: &mut World, invoice: &str) -> Result<()> {
    let holder = hold(world, invoice, "first", LONG)?;
    let key = must_begin(world, invoice, holder, false)?;
    expect_both_refused(world, invoice)?;
    if world.random.below(2) == 0 {
        force_release(world, invoice)?;
    } else {
        let silence = AttemptOutcome::Unknown { detail: None };
        settle_and_expect(
            world,
            invoice,
            holder,
            &key,
            silence,
            InvoiceStatus::InDoubt,
        )?;
    }
    expect_both_refused(world, invoice)?;
    world.wait_until_within(PATIENCE, "the invoice is in REVIEW", |world| {
        world
            .records()
            .iter()
            .filter(|seen| seen.is_of(invoice))
            .any(|seen| matches!(seen.record.what, AuditEvent::PutInReview { .. }))
    })?;
    expect_both_refused(world, invoice)?;
    if world.random.below(2) == 0 {
        // The charge had succeeded: a second attempt would have charged the invoice twice.
        let reference = format!("hand-{key}");
        return settle_as_charged(world, invoice, FencingToken::NONE, &key, reference);
    }
    let status = ask(world, "resolve it", invoice, async move |client, id| {
        client.resolve_charge(id, &key, None, "the books").await
    })?;
    ensure!(
        status == Ok(InvoiceStatus::Failed),
        "an operator resolved it as not charged, but it is {status:?}"
    );
    let status = requeue(world, invoice)?;
    ensure!(
        status == Ok(InvoiceStatus::Pending),
        "it was requeued, but is {status:?}"
    );
    let holder = hold(world, invoice, "second attempt", LONG)?;
    let key = must_begin(world, invoice, holder, false)?;
    settle_as_charged(world, invoice, holder, &key, format!("hand-{key}"))
}

/// A holder reports that nothing was sent because there is no object, although one is recorded.
/// Then an operator withdraws the invoice: its attempt is not continued, and ends only with the
/// object.
fn a_withdrawn_invoice(world: &mut World, invoice: &str) -> Result<()> {
    let first = hold(world, invoice, "first", LONG)?;
    let key = must_begin(world, invoice, first, true)?;
    let attached = attach(world, invoice, first, "pi_1")?;
    ensure!(attached.as_deref() == Ok("pi_1"), "attached: {attached:?}");
    let unmade = AttemptOutcome::NotCharged(Box::new(NotCharged {
        code: DeclineCode::new("rate_limited")?,
        reason: None,
        finality: Finality::NoObject,
        retry: Retry::Uncounted(RetryInMs::new(1_000)?),
    }));
    settle_and_expect(world, invoice, first, &key, unmade, InvoiceStatus::InDoubt)?;
    let mut holder = hold(world, invoice, "second", LONG)?;
    let withdrawn = ask(world, "withdraw it", invoice, async |client, id| {
        client.withdraw_invoice(id, "not wanted").await
    })?;
    ensure!(withdrawn.is_ok(), "not withdrawn: {withdrawn:?}");
    if world.random.below(2) == 0 {
        force_release(world, invoice)?;
        holder = hold(world, invoice, "successor", LONG)?;
    }
    let begun = begin(world, invoice, holder, true)?;
    if !matches!(begun, Err(Rejection::Closing { .. })) {
        let what = format!("it was withdrawn, and a holder that begins hears {begun:?}");
        return Err(broken("one_open_attempt", Some(invoice), what));
    }
    let object = ObjectId::new("pi_1")?;
    let cancelled = AttemptOutcome::Cancelled { object };
    settle_and_expect(
        world,
        invoice,
        holder,
        &key,
        cancelled,
        InvoiceStatus::Cancelled,
    )
}

fn requeue(world: &mut World, invoice: &str) -> Result<Answer<InvoiceStatus>> {
    ask(world, "requeue it", invoice, async |client, id| {
        client.requeue_invoice(id, "try again").await
    })
}

/// Both requests are refused while an attempt is open.
fn expect_both_refused(world: &mut World, invoice: &str) -> Result<()> {
    let cancelled = ask(world, "cancel it", invoice, async |client, id| {
        client.cancel_invoice(id, "not wanted").await
    })?;
    for status in [cancelled, requeue(world, invoice)?] {
        if status.is_ok() {
            let what = format!("an operator changed an invoice with an open attempt: {status:?}");
            return Err(broken("one_open_attempt", Some(invoice), what));
        }
    }
    Ok(())
}
