//! Compares the ledger with the provider's books and with the company's own records. What it
//! demands of an invoice depends only on those, and never on a flag of the ledger.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use billing_client::v1::{self, CollectionCase, InvoiceStatus};
use billing_core::limits::STALLED_AFTER_MS;
use billing_core::{AuditEvent, IdempotencyKey};

use super::answers::{is_of, list};
use super::books::{Books, Payment, Status};
use super::company::{Company, FunctionCall};
use super::debt::{Change, Debt, FEE};
use super::events::{Event, missed_attempt};
use super::questions::names;
use super::setup::{SEND_WINDOW, Search, Setup, UNSEARCHED_PROVIDER};
use crate::properties::broken;
use crate::replay::SeenRecord;
use crate::scenarios::steps::insist;
use crate::world::World;

/// Enough for a key's life, the time in flight, and all retries of a declined card. Before those, the
/// queue may let an id wait for about as long as the faults have lasted, because its waits double.
const PATIENCE: Duration = Duration::from_secs(180);
const READ_EVERY: Duration = Duration::from_secs(1);

/// What the ledger says about one invoice.
#[derive(Debug)]
pub struct Verdict {
    id: String,
    /// The ledger lists the invoice as needing a person.
    pub is_listed: bool,
    /// Empty if the ledger does not have the invoice.
    pub invoice: v1::GetInvoiceResponse,
    balance: v1::Balance,
    collection: v1::Collection,
}

impl Verdict {
    /// The recorded total. None: the ledger does not have the invoice.
    pub fn total(&self) -> Option<u64> {
        let stated = self.invoice.invoice.as_ref()?;
        Some(stated.amount_minor.cast_unsigned())
    }

    /// Whether the ledger has this payment as pending.
    pub fn has_pending(&self, payment_id: &str) -> bool {
        let mut pending = self
            .collection
            .own_charge
            .iter()
            .flat_map(|own| &own.pending);
        pending.any(|pending| pending.payment_id == payment_id)
    }

    /// Whether the ledger has this payment as failed or returned.
    pub fn has_lost(&self, payment_id: &str) -> bool {
        let mut lost = self.collection.own_charge.iter().flat_map(|own| &own.lost);
        lost.any(|lost| lost.payment_id == payment_id)
    }

    fn is_paid(&self) -> bool {
        self.invoice.status() == InvoiceStatus::Paid && !self.is_listed
    }

    /// Whether the invoice is cancelled, which only its own application may have done.
    fn is_cancelled(&self, debt: &Debt) -> bool {
        self.invoice.status() == InvoiceStatus::Cancelled
            && !self.is_listed
            && matches!(debt.change, Some(Change::Cancellation(_)))
    }

    /// The list and the invoice are read one after the other, so both must agree.
    fn needs_person(&self) -> bool {
        self.is_listed && self.collection.case() == CollectionCase::NeedsPerson
    }
}

/// The property `one_charge`: no invoice ever has two payments that are pending or paid.
pub fn check_one_charge(company: &Company) -> Result<()> {
    match company.provider.double_charge() {
        Some((invoice, what)) => Err(broken("one_charge", Some(&invoice), what)),
        None => Ok(()),
    }
}

/// The properties `paid_or_listed` and `needs_no_person`: without any answer, each invoice becomes
/// PAID or is listed for a person. It is not listed for an outcome that a look-up can settle.
///
/// Two things may wait unlisted, and only for a day: an attempt that no look-up with a proof can
/// end, and a payment with unclear news whose look-up is blind.
pub fn check_paid_or_listed(world: &mut World, company: &Company) -> Result<()> {
    const PROPERTY: &str = "paid_or_listed";
    let unmet = |world: &World, debt: &Debt, verdict: &Verdict| {
        if verdict.is_paid() || verdict.is_cancelled(debt) {
            None
        } else if !verdict.needs_person() {
            Some(PROPERTY)
        } else if let Some(attempt) = &verdict.invoice.open_attempt
            && settles_by_itself(world, company, debt, &attempt.idempotency_key)
        {
            Some("needs_no_person")
        } else {
            None
        }
    };
    let (verdicts, waiting) = wait_up_to_a_day(world, company, PROPERTY, unmet)?;
    for (debt, verdict) in verdicts {
        if verdict.is_listed && waiting.iter().any(|waited| waited.id == debt.id) {
            company.count(Event::ListedAfterADay, &debt);
        }
        let books = company.provider.books(&debt);
        check_books(&books, &verdict, History::of(company, &debt))?;
        check_change_is_told(company, &debt, &books, &verdict)?;
        check_failed_refund_is_listed(&books, &verdict)?;
        if verdict.invoice.status() == InvoiceStatus::Review {
            company.count(Event::ListedAfterFaults, &debt);
        }
    }
    check_returns_wait(world, company)
}

type Verdicts = Vec<(Debt, Verdict)>;

/// Like [`wait_for_all`], but lets a day pass if only invoices are left that the ledger lists after
/// that day. Also returns those.
fn wait_up_to_a_day(
    world: &mut World,
    company: &Company,
    property: &'static str,
    unmet: impl Fn(&World, &Debt, &Verdict) -> Option<&'static str>,
) -> Result<(Verdicts, Vec<Debt>)> {
    let waits = |world: &World, debt: &Debt, verdict: &Verdict| {
        !verdict.is_listed
            && (lacks_believed_look_up(world, company, debt, verdict)
                || awaits_blind_look_up(debt, verdict))
    };
    let mut verdicts = wait_for_all(world, company, property, |world, debt, verdict| {
        unmet(world, debt, verdict).filter(|_| !waits(world, debt, verdict))
    })?;
    let waiting: Vec<Debt> = verdicts
        .iter()
        .filter(|(debt, verdict)| waits(world, debt, verdict))
        .map(|(debt, _)| debt.clone())
        .collect();
    if !waiting.is_empty() {
        company.provider.index_all();
        world.skip(Duration::from_millis(STALLED_AFTER_MS))?;
        verdicts = wait_for_all(world, company, property, unmet)?;
    }
    Ok((verdicts, waiting))
}

/// Whether a blind look-up is to decide about a payment whose news is unclear. For example, an
/// undated "pending" has come after the payment's failure.
fn awaits_blind_look_up(debt: &Debt, verdict: &Verdict) -> bool {
    let Some(own) = &verdict.collection.own_charge else {
        return false;
    };
    let is_blind = |setup: &Setup| setup.look_up == Some(Search::Blind);
    debt.setups.iter().any(is_blind) && own.pending.iter().any(|pending| pending.unclear)
}

/// Whether the invoice has an open attempt whose "no payment" no instance can prove.
fn lacks_believed_look_up(
    world: &World,
    company: &Company,
    debt: &Debt,
    verdict: &Verdict,
) -> bool {
    let Some(attempt) = &verdict.invoice.open_attempt else {
        return false;
    };
    let is_of_attempt = |seen: &&SeenRecord| {
        let key = seen.record.key.as_ref();
        key.is_some_and(|key| key.to_string() == attempt.idempotency_key)
    };
    let calls = company.calls();
    let holder = permissions(world, &debt.id)
        .filter(is_of_attempt)
        .last()
        .and_then(|seen| calls.iter().find(|call| call.token == seen.record.token.0));
    // A permission that has reached no function can be that of any instance.
    let setups = holder.map_or(debt.setups.to_vec(), |call| vec![call.setup]);
    setups
        .iter()
        .any(|holder| believed_searches(world, company, debt, holder).is_empty())
}

/// Returns the look-ups whose "no payment" counts for an attempt of `holder`: they name its provider,
/// and search for what it sends. A blind look-up has no proof, and a miss withdraws its provider's.
fn believed_searches(world: &World, company: &Company, debt: &Debt, holder: &Setup) -> Vec<Search> {
    let is_of_provider = |setup: &Setup| setup.provider == holder.provider;
    if misses(world, company).any(|(missed, _)| missed.setups.iter().any(is_of_provider)) {
        return Vec::new();
    }
    debt.setups
        .iter()
        .filter(|setup| {
            setup.provider == holder.provider && setup.sends_reference == holder.sends_reference
        })
        .filter_map(|setup| setup.look_up)
        .filter(|search| *search != Search::Blind)
        .collect()
}

/// Returns each invoice whose payment a check has missed, with the number of that attempt.
fn misses(world: &World, company: &Company) -> impl Iterator<Item = (Debt, u32)> {
    world.records().iter().filter_map(|seen| {
        let number = missed_attempt(seen)?;
        let debt = company.debt(seen.record.invoice.as_ref()?.as_str())?;
        Some((debt, number))
    })
}

/// The property `miss_is_true`: a look-up misses only a payment that it cannot show. A false miss
/// would send all lost requests of its provider to a person.
fn check_misses_are_true(world: &World, company: &Company) -> Result<()> {
    for (debt, number) in misses(world, company) {
        let books = company.provider.books(&debt);
        let is_of_attempt = |payment: &&Payment| {
            IdempotencyKey::parse(&payment.request.key).is_ok_and(|key| key.number.get() == number)
        };
        let mut payments = books.payments().iter().filter(is_of_attempt);
        let is_blind = debt.setups[0].provider == Some(UNSEARCHED_PROVIDER);
        if !is_blind && !payments.any(|payment| passes_for_decline(&debt, payment)) {
            let what = format!("a check has missed one of {:?}", books.payments());
            return Err(broken("miss_is_true", Some(&debt.id), what));
        }
    }
    Ok(())
}

/// Whether a search shows this payment just as it shows a decline: as failed, and under an id that
/// the ledger was not told. A search by invoice does so after a return.
fn passes_for_decline(debt: &Debt, payment: &Payment) -> bool {
    let mut look_ups = debt.setups.iter().map(|setup| setup.look_up);
    payment.has_been(Status::Returned)
        && look_ups.any(|search| search == Some(Search::ByInvoice))
        && (!debt.learns_ids || debt.webhooks.use_second_id)
}

/// A part of `paid_or_listed`: the customer lacks the money of a failed refund, which needs a person.
fn check_failed_refund_is_listed(books: &Books, verdict: &Verdict) -> Result<()> {
    match books.paid() {
        Some(paid) if paid.status() == Status::RefundFailed && !verdict.is_listed => {
            let what = format!("the refund of {paid:?} has failed, and the ledger has {verdict:?}");
            Err(broken("paid_or_listed", Some(&verdict.id), what))
        }
        _ => Ok(()),
    }
}

/// The property `change_is_told`: a customer who has paid without the fee is listed. No attempt lacks
/// a fee or follows a cancellation that the ledger has confirmed before.
fn check_change_is_told(
    company: &Company,
    debt: &Debt,
    books: &Books,
    verdict: &Verdict,
) -> Result<()> {
    let Some(told_at) = company.told_at(debt) else {
        return Ok(());
    };
    let wrong = |what| Err(broken("change_is_told", Some(&debt.id), what));
    let owed_at = |time| (!company.is_cancelled(debt)).then(|| company.owed_with_fee(debt, time));
    let is_wrong = |call: &&FunctionCall| {
        call.invoice == debt.id
            && call.asked_at > told_at
            && Some(call.amount) != owed_at(call.asked_at)
    };
    if let Some(call) = company.calls().iter().find(is_wrong) {
        let FunctionCall {
            amount, entered_at, ..
        } = call;
        return wrong(format!(
            "told at {told_at:?}, and permitted {amount} at {entered_at:?}"
        ));
    }
    match (books.paid(), owed_at(Duration::MAX)) {
        (Some(paid), Some(owed)) if paid.request.amount != owed && !verdict.is_listed => wrong(
            format!("{paid:?} pays {owed}, and the ledger has {verdict:?}"),
        ),
        _ => Ok(()),
    }
}

/// Whether the attempt with this key needs no person: each holder of the invoice has reported that
/// its request is over, an instance has a believed look-up for each attempt, and no bank has returned
/// money, which needs a person anyway.
fn settles_by_itself(world: &World, company: &Company, debt: &Debt, key: &str) -> bool {
    let calls = company.calls();
    let books = company.provider.books(debt);
    // A search by invoice then shows that payment, and says nothing about this attempt.
    let has_other_paid = books.paid().is_some_and(|paid| paid.request.key != key);
    let sees_attempt = |search| search != Search::ByInvoice || !has_other_paid;
    let forgotten = world.record.forgotten();
    let is_settled_by_look_up = |permission: &SeenRecord| {
        let token = permission.record.token.0;
        calls.iter().any(|call| {
            // A restore may have lost the report.
            let is_reported = call.reported_at.is_some_and(|at| !forgotten.heard_at(at));
            call.token == token
                && is_reported
                && believed_searches(world, company, debt, &call.setup)
                    .into_iter()
                    .any(sees_attempt)
        })
    };
    let mut payments = books.payments().iter();
    permissions(world, &debt.id).all(is_settled_by_look_up)
        && !payments.any(|payment| payment.has_been(Status::Returned))
}

/// The audit records of the invoice's permissions.
fn permissions<'a>(world: &'a World, invoice: &str) -> impl Iterator<Item = &'a SeenRecord> {
    world.records().iter().filter(move |seen| {
        matches!(seen.record.what, AuditEvent::Begun | AuditEvent::TakenOver) && seen.is_of(invoice)
    })
}

/// The property `return_waits_for_retry`: once the ledger has heard of a return, no attempt begins
/// without a retry, and the application's one retry counts once. To be called before the operator's
/// first retry.
fn check_returns_wait(world: &World, company: &Company) -> Result<()> {
    let calls = company.calls();
    let forgotten = world.record.forgotten();
    for debt in company.debts() {
        let records = world.records().iter().filter(|seen| seen.is_of(&debt.id));
        let retries = records.filter(|seen| {
            matches!(
                seen.record.what,
                AuditEvent::Requeued { reason: Some(_) } | AuditEvent::RetriedNow { .. }
            )
        });
        let retries = retries.count();
        if retries > usize::from(debt.change == Some(Change::Retry)) {
            let what = format!("it was retried {retries} times");
            return Err(broken("return_waits_for_retry", Some(&debt.id), what));
        }
        if retries > 0 {
            company.count(Event::ApplicationRetried, &debt);
            continue;
        }
        let Some(heard_at) = company.provider.return_heard_at(&debt) else {
            continue;
        };
        // A restore may have lost a retry together with the attempts after it.
        let may_follow_lost_retry = |call: &FunctionCall| {
            debt.change == Some(Change::Retry) && forgotten.heard_at(call.entered_at)
        };
        let mut calls = calls
            .iter()
            .filter(|call| call.invoice == debt.id && !may_follow_lost_retry(call));
        if let Some(call) = calls.find(|call| call.asked_at > heard_at && !call.is_continued) {
            let what = format!(
                "a return was reported at {heard_at:?}, and an attempt has begun at {:?}",
                call.entered_at
            );
            return Err(broken("return_waits_for_retry", Some(&debt.id), what));
        }
    }
    Ok(())
}

/// The property `answers_finish_list`: with true answers, each invoice that the provider accepts
/// becomes PAID, unless it is cancelled. The others become FAILED, and only they stay listed.
pub fn check_list_finished(world: &mut World, company: &Company) -> Result<()> {
    const PROPERTY: &str = "answers_finish_list";
    let unmet = |_: &World, debt: &Debt, verdict: &Verdict| {
        let has_failed = verdict.invoice.status() == InvoiceStatus::Failed && verdict.is_listed;
        let has_ended =
            verdict.is_paid() || verdict.is_cancelled(debt) || (has_failed && !debt.is_payable());
        (!has_ended).then_some(PROPERTY)
    };
    // An answer can open an attempt again, which then waits for its look-up.
    let (verdicts, _) = wait_up_to_a_day(world, company, PROPERTY, unmet)?;
    for (debt, verdict) in verdicts {
        let books = company.provider.books(&debt);
        check_books(&books, &verdict, History::of(company, &debt))?;
    }
    check_function_calls(world, company)
}

/// Waits until the company and the provider are quiet, and `unmet` names no property for any
/// invoice. If that takes too long, breaks the named property, or else `property`.
fn wait_for_all(
    world: &mut World,
    company: &Company,
    property: &'static str,
    unmet: impl Fn(&World, &Debt, &Verdict) -> Option<&'static str>,
) -> Result<Verdicts> {
    let deadline = world.elapsed() + PATIENCE;
    let debts = company.debts();
    loop {
        world.run_for(READ_EVERY)?;
        // The books of an invoice that is quiet before and after the read fit its verdict.
        let was_quiet: Vec<bool> = debts.iter().map(|debt| company.is_quiet(debt)).collect();
        let ids = debts.iter().map(|debt| debt.id.clone()).collect();
        let verdicts = read_verdicts(world, ids)?;
        check_one_charge(company)?;
        check_misses_are_true(world, company)?;
        let mut invoices = debts.iter().zip(&verdicts).zip(was_quiet);
        let open = invoices.find_map(|((debt, verdict), was_quiet)| {
            let is_busy = !was_quiet || !company.is_quiet(debt);
            let unmet = unmet(world, debt, verdict).or(is_busy.then_some(property))?;
            Some((unmet, verdict))
        });
        match open {
            None => return Ok(debts.into_iter().zip(verdicts).collect()),
            Some((unmet, verdict)) if world.elapsed() > deadline => {
                return Err(broken(unmet, Some(&verdict.id), format!("{verdict:?}")));
            }
            Some(_) => {}
        }
    }
}

/// Reads what the ledger says about these invoices. The audit records are at least as new.
pub fn read_verdicts(world: &mut World, ids: Vec<String>) -> Result<Vec<Verdict>> {
    let verdicts = insist(world, "the ledger is read", async move |client| {
        let listed = list(&client).await?;
        let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
        let balances = client.get_balances(&ids, false).await?;
        let verdicts = ids.iter().zip(balances).map(|(id, known)| {
            let known = known.unwrap_or_default();
            Verdict {
                id: (*id).to_owned(),
                is_listed: listed.iter().any(|listed| is_of(listed, id)),
                invoice: known.invoice.unwrap_or_default(),
                balance: known.balance.unwrap_or_default(),
                collection: known.collection.unwrap_or_default(),
            }
        });
        Ok(verdicts.collect())
    })?;
    world.check_properties()?;
    Ok(verdicts)
}

/// What the company knows about an invoice, beside the provider's books.
#[derive(Clone, Copy, Default)]
pub struct History {
    /// The sum of the company's credit notes.
    credited_minor: i64,
    has_fee: bool,
}

impl History {
    fn of(company: &Company, debt: &Debt) -> History {
        let credited = if company.is_fee_waived(debt) { FEE } else { 0 };
        History {
            credited_minor: credited.cast_signed(),
            has_fee: matches!(debt.change, Some(Change::Fee(_))),
        }
    }
}

/// The property `ledger_matches_books`: an invoice that is not listed has exactly the money and the
/// refunds of the books. A payment that counts has the recorded total less the company's credit
/// notes, or has begun before the fee. The ledger then shows the fee as open or as given up. It asks
/// for no refund unless the invoice was cancelled.
pub fn check_books(books: &Books, verdict: &Verdict, history: History) -> Result<()> {
    let balance = &verdict.balance;
    let has_its_money = books.paid().is_some_and(|paid| {
        let refunded = match paid.status() {
            Status::Refunded(amount) => amount,
            _ => 0,
        };
        // An entry that is all refunded is not among the references.
        let entries = &verdict.invoice.charge_references;
        entries.len() <= 1
            && entries.iter().all(|entry| names(entry, paid))
            && balance.paid_minor == paid.request.amount.cast_signed()
            && balance.refunded_minor == refunded.cast_signed()
    });
    let total = verdict.invoice.invoice.as_ref();
    let total = total.map(|stated| stated.amount_minor - history.credited_minor);
    let mut live = books
        .payments()
        .iter()
        .filter(|payment| payment.status().is_live());
    let is_cancelled = verdict.invoice.status() == InvoiceStatus::Cancelled;
    let has_no_money = is_cancelled && books.paid().is_none() && balance.paid_minor == 0;
    let may_refund = verdict.is_listed && balance.owed_minor == 0;
    // A listing that invites a retry excuses no missing money. A pending payment forbids the retry.
    let own = verdict.collection.own_charge.as_ref();
    let invites_retry = verdict.invoice.status() == InvoiceStatus::Failed
        && own.is_none_or(|own| own.pending.is_empty());
    let sum = own.and_then(|own| own.sum.as_ref());
    let shows_fee = sum.is_some_and(|sum| sum.open_minor + sum.given_up_minor == FEE.cast_signed());
    let before_fee = total
        .filter(|_| history.has_fee && (shows_fee || verdict.is_listed))
        .map(|total| total - FEE.cast_signed());
    let is_asked = verdict.is_listed && !(invites_retry && books.paid().is_some());
    if (has_its_money || has_no_money || is_asked)
        && live.all(|payment| {
            [total, before_fee].contains(&Some(payment.request.amount.cast_signed()))
        })
        && (balance.to_refund_minor == 0 || may_refund)
    {
        return Ok(());
    }
    let what = format!(
        "the books have {:?}, and the ledger {verdict:?}",
        books.paid()
    );
    Err(broken("ledger_matches_books", Some(&verdict.id), what))
}

/// The property `function_needs_permission`: the block enters the charge function once at most for
/// each permission in the audit log, and within its send window if the clocks keep the declared
/// drift. To be called before a restore too, because it cannot check the calls that one has lost.
pub fn check_function_calls(world: &World, company: &Company) -> Result<()> {
    let mut used = BTreeSet::new();
    let forgotten = world.record.forgotten();
    for call in company.calls() {
        let is_first = used.insert(call.token);
        if is_first && forgotten.heard_at(call.entered_at) {
            continue;
        }
        let permission =
            permissions(world, &call.invoice).find(|seen| seen.record.token.0 == call.token);
        // Clocks may drift by 1 % each.
        let until = permission.map(|seen| seen.at + SEND_WINDOW.mul_f64(1.02));
        let is_late = |until| world.guarantees.clocks_keep_drift && call.entered_at > until;
        if !is_first || until.is_none_or(is_late) {
            let what = format!(
                "entered at {:?} with token {}; first use: {is_first}, permitted until {until:?}",
                call.entered_at, call.token
            );
            let invoice = Some(call.invoice.as_str());
            return Err(broken("function_needs_permission", invoice, what));
        }
    }
    Ok(())
}
