//! Decides where the ledger and the provider differ about one invoice, and what an operator does
//! about it. Does no I/O. `repairs` decides what `--fix` changes, and `tests` is a table of cases.
//!
//! The *lost log* is the part of the ledger's history that a restore has lost. A *hold* postpones
//! an invoice while a payment from that time is running. The ledger *awaits* a debt if the id has
//! entries or a hold, but no stated debt.

mod repairs;
#[cfg(test)]
mod tests;

use billing_client::v1;
use billing_gate::{ChargeState, ReturnKind};
use billing_types::{DisputeStage, InvoiceStatus, ObjectId, Reference};

pub use self::repairs::{HOLD_FOR, RepairAction};
use super::case::{ChargeWithReturns, InvoiceCase, Unmatched};
use super::ledger::ComparedInvoice;
use super::next_step::{OperatorStep, loss_above_payment_advice, misplaced_payment_advice};
use super::report::{Finding, FindingKind};

/// Derives the findings and repairs of each [`InvoiceCase`]. Its fields are the facts that all
/// invoices of a comparison share.
#[derive(Default)]
pub struct InvoiceJudge {
    pub ledger: v1::GetLedgerResponse,
    /// The provider account has real money.
    pub live: bool,
    /// Set between a restore and the first charges: the Unix second from which the log is lost.
    pub lost_since: Option<u64>,
}

impl InvoiceJudge {
    /// Whether the charge has an idempotency key of this ledger, even if a restore has lost its
    /// attempt.
    pub fn is_ours(&self, known: &ChargeWithReturns) -> bool {
        known.is_of_ledger(&self.ledger.ledger_id)
    }

    /// Returns all differences between the ledger and the provider, each with its next step.
    pub fn findings(&self, case: &InvoiceCase) -> Vec<Finding> {
        let mut about_sums: Vec<_> = paid_twice(case).into_iter().collect();
        let by_others = case.undecided_payments();
        about_sums.extend(by_others.map(|known| case.other_customer_finding(known)));
        let has_finding = !about_sums.is_empty();
        for known in &case.charges {
            about_sums
                .extend(returns_differ(case, known).or_else(|| self.stage_differs(case, known)));
            about_sums.extend(payment_differs(case, known, has_finding));
        }
        if about_sums.is_empty() {
            about_sums.extend(paid_by_nothing(case).or_else(|| open_question(case)));
        }
        let advise = |finding| case.advise(finding, self.step_about_sums(case));
        missing_payments(case)
            .chain(about_sums.into_iter().map(advise))
            .chain(losses_above_payments(case))
            .chain(self.payable_objects(case))
            .chain(self.unguarded_debit(case))
            .collect()
    }

    /// Returns a finding if the ledger lacks that an open dispute has taken the money. The month's
    /// movements lack it then.
    fn stage_differs(&self, case: &InvoiceCase, known: &ChargeWithReturns) -> Option<Finding> {
        let dispute = case
            .unheard_stages(known)
            .find(|open| open.stage() == Some(DisputeStage::Chargeback))?;
        let detail = format!(
            "the dispute {} has taken money, and the ledger lacks that",
            dispute.id
        );
        Some(case.finding(FindingKind::Returned, &[known.charge.reference()], detail))
    }

    /// Returns a notice if the ledger awaits the invoice's debt, if a restore may have lost a
    /// change, or if the invoice has a gap: a part of the debt that no entry covers since a
    /// restore. None of them is a difference.
    pub fn notice(&self, case: &InvoiceCase) -> Option<Finding> {
        let ledger = &case.ledger;
        let payments: Vec<_> = ledger.payments.iter().map(Reference::as_str).collect();
        let notice = if ledger.awaits_debt() {
            let mut detail = "no call, row or file has stated what is owed".to_owned();
            if let Some(change) = ledger.lost_change() {
                detail += &format!(", and {change}");
            }
            case.finding(FindingKind::AwaitsDebt, &payments, detail)
        } else if let Some(change) = ledger.lost_change() {
            case.finding(FindingKind::LostChange, &[], change.to_string())
        } else {
            let gap = ledger.money(ledger.balance?.gap)?;
            let detail = format!("billingd took all that was due, but no entry covers {gap}");
            case.finding(FindingKind::Gap, &payments, detail).about(gap)
        };
        Some(case.advise(notice, ledger.advice()?))
    }

    /// Whether the invoice is open although this ledger has charged it: the provider has our
    /// payment, its money has not all gone back, and the ledger has no record of it. An invoice
    /// counts as open if only the question about a lost change stops it.
    pub fn would_charge_again(&self, case: &InvoiceCase) -> bool {
        let ledger = &case.ledger;
        let is_held = ledger.names_step(v1::NextStepKind::CheckLostChange);
        let is_open = ledger.bill.is_some() && (is_held || !ledger.is_closed());
        is_open
            && self
                .lost_payments(case)
                .any(|known| !known.is_pending() && known.kept() > 0)
    }

    /// Whether to report an invoice of an earlier period: it has an unrecorded payment, a payment
    /// that counts although it is running or has gone back, an open dispute, a repair or a notice.
    /// A payment can succeed or go back after its period was compared.
    pub fn needs_attention(&self, case: &InvoiceCase) -> bool {
        let concerns_us =
            |known: &&ChargeWithReturns| case.ledger.bill.is_some() || self.is_ours(known);
        let lacks_outcome = |known: &ChargeWithReturns| match known.charge.state {
            ChargeState::Succeeded => !case.ledger.counts(&known.charge),
            ChargeState::Pending => case.ledger.counts(&known.charge),
            ChargeState::DisputeOpen | ChargeState::Refunded | ChargeState::Disputed => false,
        };
        let is_unsettled = |known: &ChargeWithReturns| {
            lacks_outcome(known)
                || case.is_disputed(known)
                || case.miscounted_returns(known).next().is_some()
        };
        case.charges.iter().filter(concerns_us).any(is_unsettled)
            || case.undecided_payments().next().is_some()
            || paid_by_nothing(case).is_some()
            || !self.repairs(case).is_empty()
            || self.notice(case).is_some()
    }

    /// Returns the charges with this ledger's idempotency key of which the ledger has no record.
    fn lost_payments<'a>(
        &self,
        case: &'a InvoiceCase,
    ) -> impl Iterator<Item = &'a ChargeWithReturns> {
        case.charges.iter().filter(move |known| {
            let charge = &known.charge;
            let ledger = &case.ledger;
            let is_recorded = ledger.counts(charge) || ledger.has_struck(charge);
            self.is_ours(known) && !is_recorded && !case.is_expected(charge)
        })
    }

    /// Returns the next step for all findings about the invoice's sums.
    ///
    /// The ledger's own advice comes last, and holds only if the ledger has all facts. For example,
    /// with two payments of 80 for a debt of 80, a refund is wrong if one of them can still fail,
    /// has gone back, or pays another invoice.
    fn step_about_sums(&self, case: &InvoiceCase) -> OperatorStep {
        let ledger = &case.ledger;
        if !self.payments_to_record(case).is_empty() || case.failed_payments().next().is_some() {
            return OperatorStep::Fix;
        }
        if let Some(known) = case.undecided_payments().next() {
            let payment = known.charge.reference().to_owned();
            let is_asked = ledger
                .entry_of(&known.charge)
                .is_some_and(|entry| entry.struck);
            let question = ledger.advice().filter(|_| is_asked);
            return question.unwrap_or(OperatorStep::IdentifyPayment { payment });
        }
        if let Some(entry) = case
            .charges
            .iter()
            .find_map(|known| case.void_returns(known).next())
        {
            let entry_id = entry.entry_id.clone();
            return OperatorStep::Strike { entry_id };
        }
        if self.would_charge_again(case) {
            // `--fix` cannot record our payment: the lost log has changed the customer.
            return OperatorStep::RepeatCorrection;
        }
        let is_undecided =
            |known: &ChargeWithReturns| known.is_pending() || case.is_disputed(known);
        if case.charges.iter().any(is_undecided) {
            return OperatorStep::Wait;
        }
        let is_unrecorded =
            |known: &&ChargeWithReturns| known.kept() > 0 && !ledger.counts(&known.charge);
        if let Some(known) = case.charges.iter().find(is_unrecorded) {
            let payment = known.charge.reference().to_owned();
            return OperatorStep::IdentifyPayment { payment };
        }
        if ledger.advises_refund() && self.lost_since.is_some() {
            // After a restore, an overpayment may be a lost correction. For example, the customer
            // has paid 85 and the backup says 80. The lost log may have added a fee.
            return OperatorStep::RepeatCorrection;
        }
        if !case.has_equal_sides() {
            return OperatorStep::Explain;
        }
        match case.possible_fee() {
            Some(payment) => OperatorStep::CheckDebt {
                payment: payment.to_owned(),
            },
            None => ledger.advice().unwrap_or(OperatorStep::Explain),
        }
    }

    /// Returns a finding for each object through which a customer could pay what the ledger does
    /// not ask for.
    fn payable_objects(&self, case: &InvoiceCase) -> Vec<Finding> {
        let finding = |object: &str, what: &str| {
            let status = case.ledger.status_name();
            let detail = format!("the ledger says {status}, but {what} can still be paid");
            case.finding(FindingKind::Payable, &[object], detail)
                .advise(OperatorStep::Fix)
        };
        let outdated = self
            .outdated_object(case)
            .map(|id| finding(id, "its object"));
        let strays = self
            .stray_objects(case)
            .filter(|id| !self.was_never_confirmed(case, id))
            .map(|id| finding(id.as_str(), "an object that it has not recorded"));
        outdated.into_iter().chain(strays).collect()
    }

    /// Whether the object is left over from an attempt that the ledger knows, as after a lost
    /// reply. A gate confirms only the recorded one, so no customer has seen it.
    fn was_never_confirmed(&self, case: &InvoiceCase, object: &ObjectId) -> bool {
        let invoice = &case.ledger;
        let open = case.objects.iter().find(|open| open.id == *object);
        let key = open.and_then(|open| open.key.as_ref());
        self.ledger.charges_allowed
            && invoice.last_account.is_some()
            && key.is_some_and(|key| key.number.get() <= invoice.attempts)
    }

    /// Returns a finding if a debit is running whose attempt a restore has lost, and a worker or an
    /// operator could charge the invoice beside it.
    fn unguarded_debit(&self, case: &InvoiceCase) -> Option<Finding> {
        let ledger = &case.ledger;
        let (debit, step) = if ledger.waits_for_operator() {
            (
                self.lost_payments(case).find(|known| known.is_pending())?,
                OperatorStep::Wait,
            )
        } else {
            (self.debit_to_hold(case)?, OperatorStep::Fix)
        };
        let status = ledger.status_name();
        let detail =
            format!("the ledger says {status}, but a payment that it has not recorded is running");
        let finding = case.finding(FindingKind::Running, &[debit.charge.reference()], detail);
        Some(finding.advise(step))
    }
}

/// Returns a finding for each recorded payment that the provider should show for this invoice, and
/// does not.
fn missing_payments(case: &InvoiceCase) -> impl Iterator<Item = Finding> {
    case.unmatched.iter().filter_map(|(reference, unmatched)| {
        let why = match unmatched {
            Unmatched::Elsewhere(_) | Unmatched::Share => return None,
            Unmatched::NotFound => "the provider has no such successful charge".to_owned(),
            Unmatched::Failed => "this payment has failed".to_owned(),
            Unmatched::OfInvoice(other) => format!("this charge pays {other}"),
        };
        let detail = format!("{}, but {why}", case.ledger.status_name());
        let finding = case.finding(FindingKind::Missing, &[reference], detail);
        if matches!(unmatched, Unmatched::Failed) {
            return Some(finding.advise(OperatorStep::Fix));
        }
        let entry_id = reference.clone();
        let mut finding = finding.advise(OperatorStep::Strike { entry_id });
        if let Unmatched::OfInvoice(other) = unmatched {
            finding.advice = Some(misplaced_payment_advice(reference, other));
        }
        Some(finding)
    })
}

/// Returns a finding for each payment whose lost dispute has taken more than the payment.
///
/// For example, a bank takes three payments of 50 back with one dispute of the last. The ledger
/// then shows 50 as due, and two invoices as paid.
fn losses_above_payments(case: &InvoiceCase) -> impl Iterator<Item = Finding> {
    case.charges.iter().filter_map(|known| {
        let detail = case.unanswered_loss(known)?;
        let finding = case.finding(FindingKind::Returned, &[known.charge.reference()], detail);
        let mut finding = finding.advise(OperatorStep::Explain);
        finding.advice = Some(loss_above_payment_advice(case.id.as_ref()?));
        Some(finding)
    })
}

/// Returns a finding if several payments add up to more than is owed. Payments of 80 and 30 for a
/// debt of 80 are 30 too much. Two payments of 40 are no finding. It has no sum while the total of
/// the invoice's row is unknown or in question.
fn paid_twice(case: &InvoiceCase) -> Option<Finding> {
    let ledger = &case.ledger;
    let (payments, amounts): (Vec<_>, Vec<_>) = case.kept_payments().into_iter().unzip();
    if payments.len() < 2 {
        return None;
    }
    let paid = amounts.into_iter().fold(0, u64::saturating_add);
    let lacks_total = ledger.books().is_some_and(|books| books.total.is_none());
    if (lacks_total || ledger.awaits_total()) && paid > ledger.owed() {
        let detail = format!("{} payments, which may be too much", payments.len());
        return Some(case.finding(FindingKind::Twice, &payments, detail));
    }
    let excess = case.excess()?;
    let detail = format!("{} payments, {excess} too much", payments.len());
    Some(
        case.finding(FindingKind::Twice, &payments, detail)
            .about(excess),
    )
}

/// Returns a finding if the invoice is PAID although the merchant holds nothing, because a bank has
/// taken back what a refund had left. An earlier version may have settled an invoice so.
///
/// For example, 80 were paid twice, one payment was refunded, and the other was then lost in a
/// dispute. That is no finding once an operator has said that the refund was a gift.
fn paid_by_nothing(case: &InvoiceCase) -> Option<Finding> {
    let ledger = &case.ledger;
    let dates = |kind| {
        case.charges
            .iter()
            .flat_map(|known| &known.returns)
            .filter(move |returned| returned.is_final(kind))
            .map(|returned| returned.created)
    };
    let was_lost_later = dates(ReturnKind::Refund).min()? < dates(ReturnKind::Dispute).max()?;
    let is_answered = ledger
        .message()
        .journal
        .iter()
        .flat_map(|journal| &journal.undoable)
        .any(|action| action.kind() == v1::ActionKind::Answer);
    let is_paid = ledger.status == Some(InvoiceStatus::Paid);
    let holds_money = !case.kept_payments().is_empty() || ledger.other_money() > 0;
    if !is_paid || !was_lost_later || is_answered || holds_money {
        return None;
    }
    let payments: Vec<_> = case
        .charges
        .iter()
        .map(|known| known.charge.reference())
        .collect();
    let detail = "PAID, but refunds and disputes have taken all of its money back".to_owned();
    Some(case.finding(FindingKind::Returned, &payments, detail))
}

/// Returns a finding if the ledger cannot tell the sum due without an operator, even if no money is
/// left to compare.
fn open_question(case: &InvoiceCase) -> Option<Finding> {
    let step = case.ledger.named_step.as_ref()?;
    let (kind, why) = match step.kind {
        v1::NextStepKind::ExplainRefund => (
            FindingKind::Returned,
            "it is not clear what a refund was for",
        ),
        v1::NextStepKind::AcceptNewRules => {
            (FindingKind::OtherAmount, "an upgrade has changed its sums")
        }
        _ => return None,
    };
    let entries: Vec<_> = step.entry.iter().map(Reference::as_str).collect();
    let detail = format!("{}, because {why}", case.ledger.status_name());
    Some(case.finding(kind, &entries, detail))
}

/// Returns the first difference about the refunds and disputes of a recorded payment.
fn returns_differ(case: &InvoiceCase, known: &ChargeWithReturns) -> Option<Finding> {
    let charge = &known.charge;
    let status = case.ledger.status_name();
    if let Some(dispute) = case.lowered_disputes(known).next() {
        let kept = known.money(dispute.amount_minor);
        let detail = format!(
            "{status}, but the bank has kept only {kept} of {}",
            dispute.id
        );
        let finding = case.finding(FindingKind::Returned, &[charge.reference()], detail);
        return Some(finding.about(kept));
    }
    if !case.ledger.counts(charge) {
        return None;
    }
    let unrecorded = |kind| {
        let returns = case
            .unrecorded_returns(known)
            .filter(|returned| returned.kind == kind);
        known.money(returns.fold(0, |sum, returned| returned.amount_minor.saturating_add(sum)))
    };
    let refunded = unrecorded(ReturnKind::Refund);
    let lost = unrecorded(ReturnKind::Dispute);
    let finding = |why| {
        let detail = format!("{status}, but {why}");
        case.finding(FindingKind::Returned, &[charge.reference()], detail)
    };
    if lost.minor > 0 {
        return Some(finding(format!("the bank took {lost} back")).about(lost));
    }
    if let Some(dispute) = case.unheard_disputes(known).next() {
        let why = format!("a dispute is open, and the ledger lacks it: {}", dispute.id);
        return Some(finding(why));
    }
    // The ledger itself lists an invoice whose open dispute it knows.
    let listed = case.ledger.open_disputes_of(charge).next();
    if known.has_open_dispute() && listed.is_none() {
        return Some(finding("a dispute is open".to_owned()));
    }
    if let Some(open) = case
        .unheard_wins(known)
        .next()
        .or(listed.filter(|_| !known.has_open_dispute()))
    {
        return Some(finding(format!("the dispute {} has ended", open.entry_id)));
    }
    if let Some(returned) = case.miscounted_returns(known).next() {
        let sum = known.money(returned.amount_minor);
        let id = &returned.id;
        let why =
            format!("{sum} went back with {id}, which was struck or typed with another amount");
        return Some(finding(why).about(sum));
    }
    // A refund of 5 out of 80 changes nothing for a paid invoice, but it can end a REVIEW.
    if refunded.minor > 0
        && (known.kept() == 0 || case.ledger.status == Some(InvoiceStatus::Review))
    {
        return Some(finding(format!("the ledger lacks a refund of {refunded}")).about(refunded));
    }
    let void = case.void_returns(known).next()?;
    Some(finding(format!(
        "no money went back with {}",
        void.entry_id
    )))
}

/// Returns the first difference about the payment itself. `has_finding`: the invoice is paid twice,
/// or another customer's payment is in question.
fn payment_differs(
    case: &InvoiceCase,
    known: &ChargeWithReturns,
    has_finding: bool,
) -> Option<Finding> {
    let charge = &known.charge;
    let ledger = &case.ledger;
    let is_recorded = ledger.counts(charge);
    let is_kept = case.kept(known) > 0;
    let finding = |kind, why: &str| {
        let detail = format!("charged {}, but {why}", known.money(charge.amount_minor));
        case.finding(kind, &[charge.reference()], detail)
    };
    if known.is_pending() {
        let detail = format!("{}, but the charge is still pending", ledger.status_name());
        return is_recorded
            .then(|| case.finding(FindingKind::Missing, &[charge.reference()], detail));
    }
    let Some(bill) = &ledger.bill else {
        let is_waiting = is_recorded && ledger.awaits_debt();
        return (charge.state == ChargeState::Succeeded && !is_waiting)
            .then(|| finding(FindingKind::Unknown, "the ledger has no invoice for it"));
    };
    if is_kept && charge.currency != bill.currency {
        // An operator has confirmed that it pays the invoice.
        if is_recorded && ledger.status == Some(InvoiceStatus::Paid) {
            return None;
        }
        let why = format!("the invoice is in {}", bill.currency);
        return Some(finding(FindingKind::OtherAmount, &why).about(known.money(known.kept())));
    }
    let recorded = ledger.id_of(charge).map_or(0, |id| ledger.amount_of(id));
    if is_kept && recorded > charge.amount_minor {
        let why = format!("the ledger records {}", known.money(recorded));
        return Some(finding(FindingKind::OtherAmount, &why));
    }
    // Another finding comes first, or a worker is about to record the payment.
    if has_finding || case.is_in_flight() {
        return None;
    }
    let is_above_debt = charge.amount_minor > ledger.total_minor().unsigned_abs();
    if let Some(excess) = case
        .excess()
        .filter(|_| is_kept && (is_recorded || is_above_debt))
    {
        let why = format!("that is {excess} more than this invoice asks for");
        return Some(finding(FindingKind::OtherAmount, &why).about(excess));
    }
    why_not_paid(case, known).map(|why| finding(FindingKind::NotPaid, &why))
}

/// Returns why the charge does not pay its invoice. `None`: it does, or its money has gone back.
fn why_not_paid(case: &InvoiceCase, known: &ChargeWithReturns) -> Option<String> {
    let charge = &known.charge;
    let ledger = &case.ledger;
    let status = case.ledger.status_name();
    if ledger.has_struck(charge) {
        (charge.state == ChargeState::Succeeded).then(|| "the ledger has struck it".to_owned())
    } else if ledger.counts(charge) {
        let is_in_review = ledger.status == Some(InvoiceStatus::Review)
            && !ledger.names_step(v1::NextStepKind::CheckLostChange);
        (known.kept() > 0 && is_in_review).then(|| format!("the ledger says {status}"))
    } else {
        // A refunded payment must be recorded too while the invoice is open. Otherwise a worker
        // would charge the 80 that the merchant has just given back.
        let is_forgiven = charge.refunded_minor > 0 && !ledger.is_closed();
        (known.kept() > 0 || is_forgiven).then(|| format!("the ledger lacks it and says {status}"))
    }
}
