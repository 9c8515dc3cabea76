//! The judge of the rule that every debt is collected, or a person is told. It checks what billingd
//! says about each unpaid debt, lets the operator take each listed step, and then requires that
//! every debt is paid.
//!
//! A *case* is billingd's word on how an invoice gets paid. An invoice is *listed* if its case is
//! that it needs a person.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use billing_client::v1::{self, CollectionCase, InvoiceStatus, PersonReason};
use billing_client::{Client, Failure};
use billing_core::{Day, WallTime};
use billing_explain::facts::InvoiceFacts;
use billing_worker::reconcile::Finding;

use super::advice::InvoiceReview;
use super::debt::{Debt, Way};
use super::exemptions::Nuisance;
use super::judge::Ending;
use super::methods::Method;
use super::operator::Request;
use super::state::Shop;
use crate::profile::DAY;
use crate::properties::broken;
use crate::scenarios::steps::until_done;

const DAY_S: u64 = DAY.as_secs();
/// An application that has not called for this long is silent.
const APPLICATION_AWAITED_S: u64 = 7 * DAY_S;
/// For this long after a decline, `--retry-new-method` tries a new method.
const NEW_METHOD_AWAITED_S: u64 = 30 * DAY_S;
/// After the faults have healed, the workers have had two visits within this time.
const TWO_VISITS_S: u64 = 9 * DAY_S;

/// billingd's three views of the unfinished invoices, at one moment.
struct Overview {
    /// One for each debt. `None`: the ledger does not have that invoice.
    invoices: Vec<Option<v1::InvoiceBalance>>,
    listed: Vec<v1::InvoiceBalance>,
    groups: Vec<v1::CollectionGroup>,
    findings: Vec<v1::OpenFinding>,
}

/// The number of invoices and the sum due, for each case and reason.
type Tally = BTreeMap<(CollectionCase, PersonReason), (u64, i64)>;

impl Overview {
    /// Reads the views again until no invoice has changed meanwhile.
    fn read(shop: &mut Shop) -> Result<Overview> {
        let ids: Vec<_> = shop.debts.iter().map(|debt| debt.id.clone()).collect();
        let read = async move |client: Client| -> Result<Overview, Failure> {
            let ids: Vec<_> = ids.iter().map(String::as_str).collect();
            loop {
                let before = client.get_balances(&ids, false).await?;
                let listed = list_all(&client).await?;
                let report = client.collection_report(false).await?;
                let invoices = client.get_balances(&ids, false).await?;
                if before.iter().map(summary).eq(invoices.iter().map(summary)) {
                    return Ok(Overview {
                        invoices,
                        listed,
                        groups: report.groups,
                        findings: report.findings,
                    });
                }
            }
        };
        let job = shop
            .world
            .start_as_operator(move |client| until_done(client, read))?;
        shop.done("the list is read", job)
    }

    /// Whether a worker's finding says that the row with this id is not charged.
    fn lists_row(&self, id: &str) -> bool {
        self.findings
            .iter()
            .filter_map(|open| open.finding.as_ref()?.key.as_ref())
            .any(|key| key.uncharged_row && key.invoice_id == id)
    }

    /// The property `views_agree`: the list and the report follow from the invoices' own cases. A
    /// finding without an invoice is in neither.
    fn check_agreement(&self) -> Result<()> {
        let mut own = Tally::new();
        for (case, due) in self.invoices.iter().filter_map(summary) {
            let (count, sum) = own.entry(case).or_default();
            *count += 1;
            *sum += due;
        }
        let reported: Tally = self
            .groups
            .iter()
            .map(|group| {
                let due = group.due.iter().map(|due| due.amount_minor).sum();
                ((group.case(), group.reason()), (group.count, due))
            })
            .collect();
        if own != reported {
            let what = format!("the invoices say {own:?}, and the report {reported:?}");
            return Err(broken("views_agree", None, what));
        }
        self.check_sums_for_people()?;
        let needing: BTreeSet<_> = self.invoices.iter().flatten().filter_map(need).collect();
        let listed: BTreeSet<_> = self.listed.iter().filter_map(need).collect();
        if needing != listed || listed.len() != self.listed.len() {
            let what = format!("the invoices say {needing:?}, and the list {listed:?}");
            return Err(broken("views_agree", None, what));
        }
        Ok(())
    }

    /// The report's sums for people add up the amount that each invoice shows.
    fn check_sums_for_people(&self) -> Result<()> {
        let shown: i64 = self
            .invoices
            .iter()
            .filter(|invoice| summary(invoice).is_some())
            .filter_map(|invoice| InvoiceFacts::from(invoice.clone()?).to_collect())
            .sum();
        let sum =
            |amounts: &[v1::AmountDue]| amounts.iter().map(|due| due.amount_minor).sum::<i64>();
        let reported: i64 = self
            .groups
            .iter()
            .map(|group| sum(&group.due) - sum(&group.due_in_question))
            .sum();
        if shown != reported {
            let what = format!("the invoices show {shown} to collect, and the report {reported}");
            return Err(broken("views_agree", None, what));
        }
        Ok(())
    }

    /// The property `needs_are_announced`: the newest `PersonNeeded` of each listed invoice has the
    /// listed reason.
    fn check_announcements(&self, shop: &Shop) -> Result<()> {
        for debt in shop.live_debts() {
            let Some((id, reason)) = self.invoices[debt].as_ref().and_then(need) else {
                continue;
            };
            let announced = shop
                .records_of(debt)
                .iter()
                .rev()
                .filter_map(|seen| seen.record.person_needed())
                .find(|need| need.invoice.as_str() == id)
                .map(|need| v1::PersonReason::from(need.reason));
            if announced != Some(reason) {
                let what = format!("it is listed for {reason:?}, and announced for {announced:?}");
                return Err(broken("needs_are_announced", Some(id), what));
            }
        }
        Ok(())
    }
}

async fn list_all(client: &Client) -> Result<Vec<v1::InvoiceBalance>, Failure> {
    let mut listed = Vec::new();
    let mut request = v1::ListCollectionRequest::default();
    loop {
        let page = client.list_collection(request.clone()).await?;
        listed.extend(page.invoices);
        if page.next_page_token.is_empty() {
            return Ok(listed);
        }
        request.page_token = page.next_page_token;
    }
}

/// The case, the reason and the amount due of an unfinished invoice.
fn summary(invoice: &Option<v1::InvoiceBalance>) -> Option<((CollectionCase, PersonReason), i64)> {
    let invoice = invoice.as_ref()?;
    let collection = invoice.collection.as_ref()?;
    let due = invoice
        .balance
        .as_ref()
        .map_or(0, |balance| balance.due_minor);
    let case = collection.case();
    (case != CollectionCase::Unspecified).then(|| ((case, collection.reason()), due))
}

/// The id and the reason of a listed invoice.
fn need(invoice: &v1::InvoiceBalance) -> Option<(&str, PersonReason)> {
    let id = &invoice.invoice.as_ref()?.invoice.as_ref()?.invoice_id;
    Some((id, invoice.person_reason()?))
}

/// The property `stopped_worker_is_noticed`. Lets more time pass than any retry waits. Within a
/// further hour, billingd must list and announce each due invoice of the stopped workers.
///
/// The ledger learns of rows, calls and payments only from workers, so this judges the invoices
/// that it has as unfinished. [`Collector`] judges every debt once the workers run again.
pub fn check_stopped_workers(shop: &mut Shop) -> Result<()> {
    const LOOKS_MAX: u32 = 6;
    const LOOK_EVERY: Duration = Duration::from_secs(600);
    shop.skip(4 * DAY)?;
    let mut looks = 0;
    loop {
        shop.work()?;
        let overview = Overview::read(shop)?;
        overview.check_agreement()?;
        let checked = check_lack_of_workers(shop, &overview)
            .and_then(|()| overview.check_announcements(shop));
        looks += 1;
        if checked.is_ok() || looks > LOOKS_MAX {
            count_listed(shop, &overview);
            return checked;
        }
        shop.skip(LOOK_EVERY)?;
    }
}

fn check_lack_of_workers(shop: &Shop, overview: &Overview) -> Result<()> {
    for (nth, invoice) in overview.invoices.iter().enumerate() {
        let Some(((case, reason), _)) = summary(invoice) else {
            continue;
        };
        let debt = &shop.debts[nth];
        let is_right = if shop.lacks_worker(nth) {
            match case {
                CollectionCase::NeedsPerson => true,
                CollectionCase::NotDue => debt.due_s > shop.now_s() || shop.is_deferred(nth),
                CollectionCase::AwaitsApplication => debt.way == Way::Api,
                CollectionCase::Running => has_running_payment(shop, debt),
                _ => false,
            }
        } else {
            reason != PersonReason::NoWorker
        };
        if !is_right {
            let stopped = shop.lacks_worker(nth);
            let what = format!("its case is {case:?} {reason:?}. Its worker is stopped: {stopped}");
            return Err(broken("stopped_worker_is_noticed", Some(&debt.id), what));
        }
    }
    Ok(())
}

fn count_listed(shop: &mut Shop, overview: &Overview) {
    for (_, reason) in overview.listed.iter().filter_map(need) {
        shop.count(&format!("listed {reason:?}"), 1);
    }
}

fn has_running_payment(shop: &Shop, debt: &Debt) -> bool {
    shop.payments
        .of(&debt.id)
        .any(|payment| payment.is_running())
}

/// Judges the cases after the faults have healed, and takes the operator's steps.
pub struct Collector {
    /// When the faults had healed, in unix seconds.
    healed_s: u64,
    /// The steps so far. One step for a reason must be enough, for each version of the debt: the
    /// application's call may only find out that its correction has come too late. After a loss,
    /// an application's debt may take two: the operator's retry, and then a call.
    taken: Vec<(usize, usize, CollectionCase, PersonReason)>,
}

impl Collector {
    /// Call it when the faults have healed.
    pub fn new(shop: &Shop) -> Collector {
        Collector {
            healed_s: shop.now_s(),
            taken: Vec::new(),
        }
    }

    /// Checks the case of each debt, after the workers have finished.
    pub fn check(&self, shop: &mut Shop, findings: &[Finding]) -> Result<()> {
        let overview = Overview::read(shop)?;
        overview.check_agreement()?;
        count_listed(shop, &overview);
        let mut paid_by_new_method = 0;
        let mut verdicts = Vec::new();
        for ending in shop.endings_of(&overview.invoices, findings)? {
            let wrong = untrue_case(shop, &ending, overview.lists_row(&ending.debt.id));
            let mut verdict = ending.require("cases_are_true", wrong);
            if self.taken.is_empty() && self.new_method_must_pay(shop, ending.debt) {
                let is_paid = ending.status() == InvoiceStatus::Paid;
                let wrong = (!is_paid).then(|| "the new card has not paid".to_owned());
                verdict = verdict.and(ending.require("new_method_pays", wrong));
                paid_by_new_method += 1;
            }
            let lacks_cause = ending
                .person_reason()
                .is_some_and(|reason| !has_cause(shop, ending.nth, &ending, reason));
            let wrong =
                lacks_cause.then(|| "nothing has happened that gives this reason".to_owned());
            verdicts.push((ending.nth, verdict, ending.require("cases_are_true", wrong)));
        }
        for (debt, verdict, has_true_reason) in verdicts {
            shop.blame(shop.debts[debt].customer, verdict)?;
            shop.note_nuisance(debt, Nuisance::OutdatedReason, has_true_reason)?;
        }
        shop.count("paid by a new method", paid_by_new_method);
        overview.check_announcements(shop)
    }

    /// Whether `--retry-new-method` must collect the debt without an operator: only its method has
    /// changed, its card works now, and workers have run soon enough after the last decline.
    fn new_method_must_pay(&self, shop: &Shop, debt: &Debt) -> bool {
        let card = &debt.payer.payment_method;
        let declined_s = shop
            .payments
            .of(&debt.id)
            .flat_map(|payment| &payment.charges)
            .filter(|charge| charge.has_failed)
            .map(|charge| charge.created_s)
            .max()
            .unwrap_or(debt.due_s);
        shop.workers.retry_new_method
            && debt.only_method_changed
            && debt.way != Way::Api
            && debt.methods.len() > 1
            && shop.methods.is_card(card)
            && shop.methods.works(card)
            && !shop.lost.contains(&debt.id)
            && self.healed_s + TWO_VISITS_S < declined_s + NEW_METHOD_AWAITED_S
    }

    /// Takes the step of each unfinished invoice, and returns whether there was one. If there was
    /// none, every debt must be paid. Call it when the operator has answered all questions.
    pub fn follow(&mut self, shop: &mut Shop, findings: &[Finding]) -> Result<bool> {
        let overview = Overview::read(shop)?;
        let mut steps = Vec::new();
        let mut totals = Vec::new();
        let mut verdicts = Vec::new();
        for ending in shop.endings_of(&overview.invoices, findings)? {
            // The ledger cannot follow a bad row, so the checks come in the round after its repair.
            if ending.debt.has_bad_row && overview.lists_row(&ending.debt.id) {
                steps.push((ending.nth, PersonReason::ReconcileFinding));
                continue;
            }
            if overview.lists_row(&ending.debt.id)
                && let Some(answer) = ending.total_without_gift()
            {
                totals.push((ending.nth, answer));
                continue;
            }
            let key = |(case, reason)| (ending.nth, ending.debt.wanted, case, reason);
            let is_retried_first = ending.debt.way == Way::Api && ending.has_loss();
            let steps_max = if is_retried_first { 2 } else { 1 };
            let times_taken = |key| self.taken.iter().filter(|taken| **taken == key).count();
            let case = summary(&ending.in_ledger).map(|(case, _)| case);
            let wrong = match case {
                Some(case) if times_taken(key(case)) < steps_max => {
                    self.taken.push(key(case));
                    steps.push((ending.nth, case.1));
                    None
                }
                Some(_) => Some("its step has not led to payment"),
                None => (ending.truth.unpaid() > 0).then_some("it is not paid"),
            };
            let is_paid = ending.require("every_debt_is_paid", wrong.map(str::to_owned));
            let verdict = ending
                .check_answered()
                .and_then(|needed| is_paid.map(|()| needed));
            verdicts.push((ending.nth, verdict));
        }
        for (debt, verdict) in verdicts {
            shop.note_verdict(debt, verdict)?;
        }
        steps.retain(|(debt, _)| shop.customer_of(*debt).failure.is_none());
        if steps.is_empty() && totals.is_empty() {
            return Ok(false);
        }
        for (debt, (total, other)) in totals {
            shop.ask(debt, Request::StateTotal { total, other });
        }
        for (debt, reason) in steps {
            take_step(shop, debt, reason)?;
        }
        shop.wait_for_operator()?;
        shop.work()?;
        Ok(true)
    }
}

/// Reports a case that the provider's books or the shop's own data contradict. `is_row_listed`: a
/// worker's finding names the debt's row.
fn untrue_case(shop: &Shop, ending: &Ending, is_row_listed: bool) -> Option<String> {
    let nth = ending.nth;
    let debt = ending.debt;
    let collection = ending.collection().cloned().unwrap_or_default();
    let now_s = shop.now_s();
    let is_due = debt.due_s <= now_s;
    let wrong = match collection.case() {
        CollectionCase::NotDue => (is_due && !shop.is_deferred(nth)).then_some("it is due"),
        CollectionCase::Running => (!has_running_payment(shop, debt)).then_some("no payment runs"),
        CollectionCase::Scheduled => {
            let at_s = collection.next_attempt_at.unwrap_or_default().seconds;
            (at_s < now_s.cast_signed() - 60).then_some("no worker has tried it at that time")
        }
        CollectionCase::AwaitsApplication => {
            (!is_application_active(shop, nth)).then_some("no application will call")
        }
        // `has_cause` checks the reason.
        CollectionCase::NeedsPerson => None,
        _ if is_row_listed => (!debt.has_bad_row).then_some("its row is listed, and is good"),
        _ => (is_due && ending.truth.unpaid() > 0)
            .then_some("it is owed, and billingd neither collects nor lists it"),
    };
    wrong.map(str::to_owned)
}

/// Whether the debt is an application's, which has called about it within a week or is about to.
fn is_application_active(shop: &Shop, nth: usize) -> bool {
    let debt = &shop.debts[nth];
    let called_s = shop.application.called_s.get(&nth);
    let has_called = called_s.is_some_and(|at| shop.now_s() < at + APPLICATION_AWAITED_S);
    // The week also begins anew on the day of a deferral.
    let week_ago = Day::of(WallTime((shop.now_s() - APPLICATION_AWAITED_S) * 1_000));
    let was_deferred = shop.deferred_until(nth) > Some(week_ago);
    debt.way == Way::Api && (has_called || was_deferred || debt.needs_call)
}

/// Whether the truth has a cause for this reason. Without this check, a program that listed every
/// invoice would pass.
fn has_cause(shop: &Shop, nth: usize, ending: &Ending, reason: PersonReason) -> bool {
    let debt = ending.debt;
    let payments = || shop.payments.of(&debt.id);
    // A dispute that was won late has been a loss too.
    let has_loss = payments().any(|payment| payment.disputed) || ending.truth.excess_refunded > 0;
    // A copy fails if its void row loses its money, also by a mistaken strike.
    let has_void_row_lost = debt.sibling.is_some_and(|void| {
        let void = &shop.debts[void];
        let mut of_void = shop.payments.of(&void.id);
        void.closed_with.is_some() && (void.had_mistake || of_void.any(|payment| payment.lost > 0))
    });
    // After one payment of billingd, only an operator starts the charge of a fee.
    let has_fee = debt.fees > 0
        || debt
            .statements
            .windows(2)
            .any(|pair| pair[1].amount > pair[0].amount);
    let has_fee_left = has_fee && payments().any(|payment| payment.ours && payment.has_succeeded());
    let facts = InvoiceFacts::from(ending.in_ledger.clone().unwrap_or_default());
    match reason {
        PersonReason::Held if let Some(id) = facts.payments_in_question().first() => shop
            .payments
            .find(id)
            .is_some_and(|payment| !payment.ours && payment.refunded == payment.amount),
        PersonReason::Question => ending.step().is_some(),
        PersonReason::OpenDispute => payments().any(|payment| !payment.open_disputes.is_empty()),
        PersonReason::RepeatDiffers => shop.application.has_higher_call.contains(&nth),
        PersonReason::MoneyReturned => has_loss || has_fee_left,
        PersonReason::LateReturn => has_loss,
        PersonReason::Failed => {
            has_loss
                || has_void_row_lost
                || has_fee_left
                || payments().any(|payment| payment.was_declined)
        }
        PersonReason::NoMethod => debt.methods.iter().any(|id| shop.methods.is_removed(id)),
        PersonReason::UnknownCustomer => debt.was_customer_deleted,
        PersonReason::MethodBlocked => shop
            .customer_of(nth)
            .debts
            .iter()
            .flat_map(|debt| shop.payments.of(&shop.debts[*debt].id))
            .flat_map(|payment| &payment.charges)
            .any(|charge| charge.blocks_method && debt.methods.contains(&charge.method)),
        PersonReason::NoWorker => shop.lacks_worker(nth),
        PersonReason::ReconcileFinding => {
            let is_gone_after_loss = has_loss && debt.closed_with.is_some();
            debt.has_bad_row
                || ending.is_paid_row_open()
                || is_gone_after_loss
                || ending.total_without_gift().is_some()
        }
        // Without a total, the gate's ceiling may count a deposit that the row has deducted.
        PersonReason::Held => {
            let is_closed_too_early = ending.row_open == Some(0) && ending.truth.missing() > 0;
            let has_deposit = !debt.reported.is_empty() || payments().any(|payment| !payment.ours);
            debt.has_bad_row
                || is_closed_too_early
                || (shop.lacks_total(nth) && has_deposit)
                || row_that_may_be_replaced(shop, nth).is_some()
        }
        PersonReason::ApplicationSilent => debt.way == Way::Api,
        // The other reasons end with the faults.
        _ => false,
    }
}

/// Returns the customer's other debt if its row is void and counts a transfer, or is deleted and
/// has had money. Only a person knows whether this debt replaces it.
fn row_that_may_be_replaced(shop: &Shop, nth: usize) -> Option<usize> {
    shop.debts[nth].sibling.filter(|other| {
        let void = &shop.debts[*other];
        let has_transfer = void.transfers.keys().any(|id| void.booked.contains(id));
        let is_deleted = shop
            .table_of(*other)
            .is_some_and(|table| table.lacks_row(&void.id));
        let had_money = shop.standing(*other).paid > 0 || !void.transfers.is_empty();
        (void.closed_with.is_some() && has_transfer && !shop.lacks_total(*other))
            || (is_deleted && had_money)
    })
}

/// Does what billingd's advice for this reason says.
fn take_step(shop: &mut Shop, nth: usize, reason: PersonReason) -> Result<()> {
    let debt = &shop.debts[nth];
    let id = &debt.id;
    shop.world
        .note(format_args!("step of the list for {id}: {reason:?}"));
    // Only time passes for an invoice that is not listed, and a question has had its answer.
    let waits = [
        PersonReason::Unspecified,
        PersonReason::Question,
        PersonReason::OpenDispute,
    ];
    if waits.contains(&reason) {
        return Ok(());
    }
    if reason == PersonReason::RepeatDiffers {
        shop.ask(nth, Request::AcceptRepeats);
        return Ok(());
    }
    if reason == PersonReason::LateReturn {
        shop.ask(nth, Request::CheckLateReturn);
        return Ok(());
    }
    if reason == PersonReason::Held && !debt.has_bad_row {
        if shop.row_open(nth)? == Some(0) {
            if shop.standing(nth).missing() == 0 {
                shop.ask(nth, Request::CancelAsAdvised);
            }
            return InvoiceReview { shop, debt: nth }.correct_row();
        }
        if let Some(void) = row_that_may_be_replaced(shop, nth) {
            let archived = Request::DecideVoidRow {
                answer: v1::VoidRowAnswer::Archived,
                to: String::new(),
            };
            shop.ask(void, archived);
            return Ok(());
        }
        return InvoiceReview { shop, debt: nth }.state_total_unasked();
    }
    if [PersonReason::Held, PersonReason::ReconcileFinding].contains(&reason) {
        shop.debts[nth].has_bad_row = false;
        shop.publish(nth)?;
    }
    // Workers now submit the row. If its method fails, the invoice is listed for that.
    if reason == PersonReason::ReconcileFinding {
        return Ok(());
    }
    let debt = &shop.debts[nth];
    if debt.way == Way::Api {
        // No call charges an invoice after a loss.
        let has_loss = shop.payments.of(&debt.id).any(|payment| payment.lost > 0);
        if reason == PersonReason::MoneyReturned || has_loss {
            shop.ask(nth, Request::Retry);
        }
        if reason == PersonReason::MoneyReturned {
            return Ok(());
        }
        shop.save_method(nth, Method::Visa)?;
        return shop.state(nth);
    }
    let keeps_method =
        shop.methods.works(&debt.payer.payment_method) && reason != PersonReason::MethodBlocked;
    if debt.is_customer_deleted {
        shop.replace_customer(nth)?;
    } else if !keeps_method {
        shop.replace_method(nth, Method::Visa)?;
    }
    shop.ask(nth, Request::Retry);
    Ok(())
}
