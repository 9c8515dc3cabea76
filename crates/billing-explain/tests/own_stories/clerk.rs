//! A clerk who takes the first of billingd's choices whose condition is true in the shop's books, and
//! at its provider. For a reason without choices, the clerk does what its advice says in words.

use billing_core as ledger;
use billing_core::release::ONE_SUM;
use billing_core::{
    Charged, Command, Detail, EntryAnswer, EntryKind, IdempotencyKey, PaymentStatus, Rejection,
    Reply, ReportPayment, Resolution, ResolveCharge, RetryInvoice,
};
use billing_explain::choices::{
    Action, Amount, Condition, ConfirmCall, Confirmation, Receipt, choices,
};
use billing_explain::facts::InvoiceFacts;
use billing_proto::v1::{ActionKind, PersonReason};

use crate::books::{Kind, LateCancellation, View};
use crate::judge::{Demand, Verdict};
use crate::node::{INVOICE, evidence, invoice_id, minor, reference};
use crate::provider::{Payment, failure};
use crate::story::{Decision, Network, Outcome, Slip};
use crate::world::World;

const ANSWERS_PER_VISIT_MAX: usize = 8;

/// What the clerk does after an answer.
#[derive(PartialEq)]
enum Next {
    ReadsAgain,
    Waits,
}

impl World {
    /// Answers until the invoice leaves the list, or the advice is to wait.
    pub fn visit(&mut self, decision: Decision) -> Verdict {
        for _ in 0..ANSWERS_PER_VISIT_MAX {
            let Some(need) = self.need() else {
                break;
            };
            self.needs.insert(need);
            let facts = self.node.facts();
            let mut chosen = None;
            for choice in choices(&facts) {
                if self.is_true(&choice.when, decision)? {
                    chosen = Some(choice.action);
                    break;
                }
            }
            self.note(|| format!("the clerk chooses {chosen:?}"));
            let next = match chosen {
                Some(action) => self.follow(&action, &facts, decision)?,
                None => self.follow_words(&facts, decision)?,
            };
            if !self.provider.is_late {
                self.deliver_all();
            }
            self.judge()?;
            if next == Next::Waits {
                break;
            }
        }
        Ok(())
    }

    fn is_true(&self, condition: &Condition, decision: Decision) -> Verdict<bool> {
        let books = &self.books;
        let open = books.open(View::Real);
        let is_real = |id: &str| {
            books
                .entry(self.id_in_books(id))
                .is_some_and(|entry| entry.is_real)
        };
        let status = |id: &str| self.provider.payment(id).map(|payment| payment.status);
        Ok(match condition {
            Condition::Always => true,

            Condition::PaymentUnrecorded { recorded } => self.unrecorded(recorded).is_some(),
            Condition::PaymentRunning { known } => self
                .provider
                .with_status(Outcome::Runs)
                .any(|payment| !known.contains(&payment.id)),
            Condition::PendingSucceeded { payment, is_again } => {
                !is_again && status(payment) == Some(Outcome::Succeeds)
            }
            Condition::PendingEnded { payment, .. } => status(payment) != Some(Outcome::Runs),
            Condition::PendingRuns { payment } => status(payment) == Some(Outcome::Runs),
            Condition::AttemptMaySucceed { for_ms } => *for_ms > 0,
            Condition::HolderMaySend { for_ms, .. } => {
                *for_ms > 0 || self.application.late_report.is_some()
            }
            // This provider presents no debit again.
            Condition::NotCollectedAgain { .. } => true,
            Condition::SamePayment { entry, others } => {
                let same = self.same_payment_as(&entry.id);
                others.iter().any(|other| Some(&other.id) == same.as_ref())
            }
            Condition::CollectedAgain
            | Condition::OtherLacksMoneyBack { .. }
            | Condition::SameMoneyBack { .. }
            | Condition::DisputeOpen => false,

            Condition::EntryNotForInvoice { entry } => !is_real(entry),
            Condition::NoSeparateMoney { entry, .. } => !is_real(&entry.id),
            Condition::WasCollected { payment } => is_real(&payment.id),
            Condition::Reversed { entry } => !is_real(&entry.id),
            Condition::EntryAmountDiffers { entry } => {
                books
                    .entry(self.id_in_books(&entry.id))
                    .map(|real| real.amount)
                    != Some(entry.amount.cast_signed())
            }
            Condition::RefundUnrecorded { recorded } => books
                .real(Kind::Refund)
                .any(|refund| recorded.iter().all(|known| known.id != refund.id)),
            Condition::EntriesMissing { recorded, .. } => books
                .real(Kind::Transfer)
                .any(|transfer| !recorded.contains(&transfer.id)),

            Condition::PaidTooMuch => {
                let step = self.node.facts().step().unwrap_or_default();
                open < 0
                    || books
                        .foreign_money()
                        .is_some_and(|money| money.id == step.entry_id())
            }
            Condition::StillOwed { amount } => open >= amount.cast_signed(),
            Condition::AnythingOwed => open > 0,
            Condition::DebtDiffers { stated } => books.total != stated.cast_signed(),
            Condition::DebtCancelled => books.is_cancelled,
            Condition::DebtHasOwner { .. } => true,
            Condition::WasGift { refund, amount } => books
                .entry(refund)
                .is_some_and(|refund| refund.goodwill() >= amount.cast_signed()),
            Condition::OtherPartWasGift { refund, .. } => {
                self.takes_rare_steps()
                    && books
                        .entry(refund)
                        .is_some_and(|refund| refund.goodwill() > 0)
            }
            Condition::SumsDiffer { .. } => !self.knows_the_truth(),

            // The merchant decides these.
            Condition::OwedHere { amount } => {
                open >= amount.cast_signed()
                    && matches!(decision, Decision::Collect | Decision::AskForTransfer)
            }
            Condition::PartOwedHere { .. } => open > 1 && decision != Decision::GiveUp,
            Condition::OwedAlthoughGivenUp { .. } | Condition::CancelledOnlyRest { .. } => {
                books.late_cancellation == Some(LateCancellation::Repeat)
                    || (decision == Decision::Collect && books.given_up > 0)
            }
            // Both ids are one person. The shop keeps the new one only if the totals agree.
            Condition::RecordedPayerIsRight { .. } => {
                decision != Decision::GiveUp || self.node.facts().amount_minor() != books.total
            }
            other => return Demand::AdviceIsAccepted.fail(format!("no story expects {other:?}")),
        })
    }

    /// Returns the other entry that this one's payment has in billingd.
    fn same_payment_as(&self, entry: &str) -> Option<String> {
        if let Some((first, _)) = entry.split_once('#') {
            return Some(first.to_owned());
        }
        let payment = self.provider.payment(entry)?;
        let other = if payment.id == entry {
            payment.second_id.as_ref()?
        } else {
            &payment.id
        };
        Some(other.clone())
    }

    /// Returns the id under which the shop's books have this entry.
    fn id_in_books<'a>(&'a self, entry: &'a str) -> &'a str {
        self.provider
            .payment(entry)
            .map_or(entry, |payment| &payment.id)
    }

    /// Returns a payment that has succeeded, and is none of these.
    fn unrecorded(&self, recorded: &[Receipt]) -> Option<&Payment> {
        let mut payments = self.provider.with_status(Outcome::Succeeds);
        payments.find(|payment| {
            recorded
                .iter()
                .all(|known| self.id_in_books(&known.id) != payment.id)
        })
    }

    /// Takes an action that only records what the provider shows, or else decides about money.
    fn follow(
        &mut self,
        action: &Action,
        facts: &InvoiceFacts,
        decision: Decision,
    ) -> Verdict<Next> {
        let invoice = invoice_id();
        let result = match action {
            Action::Wait(_) => return Ok(Next::Waits),
            Action::LetOwnerState { .. } => return self.let_application_call(),
            Action::ResolveCharged { key, .. } => {
                let key = IdempotencyKey::parse(key).expect("a key");
                match self
                    .provider
                    .with_key(&key)
                    .map(|payment| payment.id.clone())
                {
                    Some(payment) => self.resolve_charged(&payment),
                    // It is the payment of another attempt, so its webhook is on the way.
                    None => return Ok(Next::Waits),
                }
            }
            Action::ResolveSucceeded { payment, .. } => self.resolve_charged(payment),
            Action::ResolveNotCharged { key, .. } => {
                let key = IdempotencyKey::parse(key).expect("a key");
                self.resolve(key, Resolution::NotCharged)
            }
            Action::ResolvePending { key, payment, .. } => {
                let running = self.provider.with_status(Outcome::Runs).next();
                let payment = payment
                    .clone()
                    .or(running.map(|payment| payment.id.clone()));
                let status = PaymentStatus::Pending {
                    expected_in_ms: None,
                };
                self.report_seen(&payment.expect("a payment"), key.as_deref(), status)
            }
            Action::ResolveFailed { payment, .. } => {
                let status = PaymentStatus::Failed(failure(Outcome::Declined));
                self.report_seen(payment, None, status)
            }
            Action::Strike { entry, .. }
                if self.slip.as_ref().is_some_and(|(_, id)| id == entry) =>
            {
                self.mend_slip(true)?;
                return Ok(Next::ReadsAgain);
            }
            Action::Strike { entry, .. } => self.node.strike(entry),
            Action::Reverse { entry, .. } => {
                self.books.note_withdrawn(entry);
                self.answer_entry(entry, EntryAnswer::Reversed)
            }
            Action::JoinPayments { entry, .. } => {
                let same = self
                    .same_payment_as(entry)
                    .expect("a payment with two entries");
                self.answer_entry(entry, EntryAnswer::SameAs(reference(&same)))
            }
            Action::CheckNews { id, .. } => self.answer_entry(id, EntryAnswer::NewsChecked),
            Action::LetStand { entry, .. } => self.answer_entry(entry, EntryAnswer::Stands),
            Action::RecordRefunds { .. }
            | Action::RecordEntries { .. }
            | Action::RecordTransfers { .. }
            | Action::MendEntries { .. } => {
                self.deliver_all();
                self.mend_slip(false)?;
                return Ok(Next::ReadsAgain);
            }
            Action::ExplainRefund {
                refund, was_gift, ..
            } => {
                if *was_gift {
                    self.books.note_declared_gift(refund);
                }
                self.node.act(ledger::Action::ExplainRefund {
                    invoice,
                    refund: reference(refund),
                    was_gift: *was_gift,
                })
            }
            Action::StateGift { refund, .. } => {
                self.books.note_declared_gift(refund);
                let gift = self.books.entry(refund).expect("a refund").goodwill();
                self.node.act(ledger::Action::StateGift {
                    invoice,
                    refund: reference(refund),
                    gift: minor(gift),
                })
            }
            Action::CorrectEntry { entry, .. } => {
                let real = self
                    .books
                    .entry(self.id_in_books(entry))
                    .expect("an entry")
                    .amount;
                self.node.act(ledger::Action::Correct(ledger::CorrectEntry {
                    invoice,
                    entry: reference(entry),
                    amount: Some(minor(real)),
                    date: None,
                    reason: None,
                }))
            }
            Action::AcceptNewSums { .. } => {
                self.node.act(ledger::Action::AcceptNewRules { invoice })
            }
            Action::RestateVersion { .. } => {
                self.new_version(facts.customer_id().to_owned())?;
                return Ok(Next::ReadsAgain);
            }
            _ => match self.compare_books()? {
                Some(next) => return Ok(next),
                None => return self.decide(action, facts, decision),
            },
        };
        accepted(result)
    }

    /// Before a decision about money, the clerk finds any slip, and waits for news that billingd lacks.
    /// None: both sides agree.
    fn compare_books(&mut self) -> Verdict<Option<Next>> {
        if self.slip.is_some() {
            self.mend_slip(matches!(self.slip, Some((Slip::ShareReceived(_), _))))?;
            return Ok(Some(Next::ReadsAgain));
        }
        // Release 7 leaves differences to be settled outside billingd, which these books cannot do.
        let is_ready = self.has_all_news() && (self.is_judged() || self.agrees_with_release_7());
        Ok((!is_ready).then_some(Next::Waits))
    }

    fn agrees_with_release_7(&self) -> bool {
        let sums = self.node.facts().sums();
        let open = sums.due.cast_signed() - sums.to_refund.cast_signed();
        open == self.books.open(View::Real) && self.books.held(View::Real) >= 0
    }

    fn decide(
        &mut self,
        action: &Action,
        facts: &InvoiceFacts,
        decision: Decision,
    ) -> Verdict<Next> {
        let open = self.books.open(View::Real);
        let known = facts.undoable();
        let result = match action {
            Action::Refund {
                payment, amount, ..
            } => return self.refund_as_advised(payment, *amount),
            Action::Confirm {
                entry,
                purpose,
                call,
                ..
            } => {
                let result = self.confirm(entry, *call);
                if *purpose == Confirmation::KeepsPayment {
                    accepted(result)?;
                    return Ok(self.note_kept());
                }
                result
            }
            Action::StateDebt { .. } => {
                self.node
                    .submit(INVOICE, facts.customer_id(), self.books.total)
            }
            Action::Reopen { .. } if decision == Decision::AskForTransfer => {
                return Ok(self.get_transfer());
            }
            Action::Reopen { amount, .. } => self.reopen(amount.cast_signed()),
            Action::ReopenPart { .. } => {
                self.books.given_up += open / 2;
                self.reopen(open - open / 2)
            }
            Action::GiveUp { amount, .. } => {
                self.books.give_up_rest();
                self.node.act(ledger::Action::GiveUp {
                    invoice: invoice_id(),
                    amount: minor(amount.cast_signed()),
                })
            }
            Action::Cancel { .. } => self.cancel_by_clerk(),
            Action::Requeue { .. } => {
                self.books.awaits_retry = false;
                self.node
                    .send(Command::RequeueInvoice(ledger::RequeueInvoice {
                        invoice: invoice_id(),
                        reason: None,
                    }))
            }
            other => return Demand::AdviceIsAccepted.fail(format!("no story expects {other:?}")),
        };
        // A sum that is given up is first the goodwill of the refunds in it.
        for done in self.node.facts().undoable() {
            if done.kind == ActionKind::Answer
                && known.iter().all(|known| known.id != done.id)
                && matches!(
                    action,
                    Action::GiveUp { .. } | Action::ReopenPart { .. } | Action::Reopen { .. }
                )
                && let Some(refund) = &done.entry
            {
                self.books
                    .book_as_goodwill(refund.as_str(), done.amount.cast_signed());
            }
        }
        accepted(result)
    }

    fn refund_as_advised(&mut self, payment: &str, advised: Amount) -> Verdict<Next> {
        if self
            .books
            .entry(payment)
            .is_some_and(|entry| entry.kind == Kind::Foreign)
        {
            self.refund_foreign(payment);
            self.deliver_all();
            return Ok(Next::ReadsAgain);
        }
        let in_books = self.id_in_books(payment).to_owned();
        let excess = -self.books.open(View::Real);
        let amount = match advised {
            Amount::Exact(amount) => amount.cast_signed(),
            Amount::AtMost(most) => excess.min(most.cast_signed()),
            Amount::FromBooks => excess,
        };
        let left = self.books.left(&in_books);
        Demand::RefundsOnlyTheExcess.require((1..=excess.min(left)).contains(&amount), || {
            format!("{amount} are to go back, {excess} are too much, and {payment} has {left}")
        })?;
        let id = self.refund(&in_books, amount, true);
        self.books.note_reported(&id);
        let payment = reference(payment);
        accepted(
            self.node
                .record(INVOICE, &id, EntryKind::Refund { payment }, amount),
        )
    }

    /// Follows the advice for a reason that has no choices.
    fn follow_words(&mut self, facts: &InvoiceFacts, decision: Decision) -> Verdict<Next> {
        let invoice = invoice_id();
        let result = match facts.person_reason().expect("a listed invoice") {
            PersonReason::ApplicationSilent | PersonReason::Stalled => {
                return self.let_application_call();
            }
            PersonReason::MoneyReturned if facts.open_attempt.is_some() => {
                return self.let_application_call();
            }
            PersonReason::Question if !facts.is_submitted() => return self.let_application_call(),
            PersonReason::MoneyReturned | PersonReason::Failed => {
                if let Some(next) = self.compare_books()? {
                    return Ok(next);
                }
                match decision {
                    _ if self.books.open(View::Real) <= 0 => self.cancel_by_clerk(),
                    Decision::GiveUp => self.cancel_by_clerk(),
                    Decision::AskForTransfer => return Ok(self.get_transfer()),
                    Decision::Collect | Decision::CollectHalf => {
                        self.books.awaits_retry = false;
                        self.application.is_finished = false;
                        self.node.send(Command::RetryInvoice(RetryInvoice {
                            invoice,
                            reason: None,
                            only_waiting: false,
                        }))
                    }
                }
            }
            PersonReason::RefundFailed => self
                .node
                .act(ledger::Action::CheckFailedRefunds { invoice }),
            PersonReason::BeginRefused if facts.refuses_other_payer() => {
                self.node.act(ledger::Action::AcceptRepeats { invoice })
            }
            PersonReason::NoPaymentFound => self.node.act(ledger::Action::CheckLookUp { invoice }),
            PersonReason::LateReturn
                if self.node.release < ONE_SUM
                    && decision == Decision::GiveUp
                    && self.knows_the_truth() =>
            {
                self.books.give_up_rest();
                self.node.act(ledger::Action::CheckLateReturn { invoice })
            }
            _ => return Ok(Next::Waits),
        };
        accepted(result)
    }

    fn let_application_call(&mut self) -> Verdict<Next> {
        self.charge(Outcome::Succeeds, Network::Fine)?;
        Ok(Next::Waits)
    }

    fn get_transfer(&mut self) -> Next {
        self.transfer(self.books.open(View::Real), 0);
        self.deliver_all();
        Next::ReadsAgain
    }

    /// The merchant keeps money that it had given up. It agrees to any part of the excess, because
    /// billingd may ask about each payment on its own.
    fn note_kept(&mut self) -> Next {
        let books = &mut self.books;
        books.late_cancellation = None;
        let excess = books.held(View::Real) - books.owed(View::Real);
        let least = (books.given_up - excess).max(0);
        let shown = self.node.facts().own_sum().map(|sum| sum.given_up_minor);
        books.given_up = shown.unwrap_or(least).max(least).min(books.given_up);
        Next::ReadsAgain
    }

    /// Before release 9, "charged" is the only way to confirm or to keep a payment.
    fn confirm(&mut self, entry: &str, call: ConfirmCall) -> Result<Reply, Rejection> {
        match call {
            ConfirmCall::Stands if self.takes_rare_steps() => {
                self.answer_entry(entry, EntryAnswer::Stands)
            }
            ConfirmCall::Keep(amount) if self.takes_rare_steps() => {
                self.node.send(Command::Act(Box::new(ledger::Act {
                    action: ledger::Action::Keep {
                        invoice: invoice_id(),
                        payment: reference(entry),
                        amount: minor(amount.cast_signed()),
                    },
                    version: None,
                    confirmed: true,
                })))
            }
            ConfirmCall::Resolve | ConfirmCall::Stands | ConfirmCall::Keep(_) => {
                self.resolve_charged(entry)
            }
        }
    }

    fn cancel_by_clerk(&mut self) -> Result<Reply, Rejection> {
        self.books.is_cancelled = true;
        self.books.give_up_rest();
        // The cancellation also gives up the gifts that the shop has told nobody of.
        let sum = self.node.facts().own_sum().map(|sum| sum.goodwill_minor);
        if sum == Some(0) {
            self.books.book_gifts_as_waiver();
        }
        self.node.cancel()
    }

    fn reopen(&mut self, amount: i64) -> Result<Reply, Rejection> {
        self.books.was_reopened = true;
        self.books.awaits_retry = false;
        self.books.late_cancellation = None;
        self.books.is_cancelled = false;
        self.application.is_finished = false;
        self.node.act(ledger::Action::Reopen {
            invoice: invoice_id(),
            amount: minor(amount),
            reason: None,
        })
    }

    /// `billingctl charge resolve --charged`.
    fn resolve_charged(&mut self, id: &str) -> Result<Reply, Rejection> {
        self.books.note_reported(id);
        let first_key = || IdempotencyKey::parse(&format!("L.1.{INVOICE}")).expect("a key");
        let payment = self.provider.payment(id);
        let key = payment
            .and_then(|payment| payment.key.clone())
            .unwrap_or_else(first_key);
        let charged = Charged {
            reference: reference(id),
            amount: payment
                .map(|payment| minor(payment.amount))
                .filter(|_| self.takes_rare_steps()),
            currency: None,
        };
        self.resolve(key, Resolution::Charged(charged))
    }

    fn resolve(&mut self, key: IdempotencyKey, verdict: Resolution) -> Result<Reply, Rejection> {
        self.node.act(ledger::Action::Resolve(ResolveCharge {
            invoice: invoice_id(),
            key,
            verdict,
            evidence: evidence(),
        }))
    }

    /// `billingctl charge resolve --pending` and `--failed`.
    fn report_seen(
        &mut self,
        payment: &str,
        key: Option<&str>,
        status: PaymentStatus,
    ) -> Result<Reply, Rejection> {
        self.node
            .send(Command::ReportPayment(Box::new(ReportPayment {
                invoice: invoice_id(),
                payment: reference(payment),
                reference: key.map(|key| Detail::new(key).expect("a short key")),
                at: None,
                is_checked: true,
                evidence: Some(evidence()),
                status,
            })))
    }

    fn answer_entry(&mut self, entry: &str, answer: EntryAnswer) -> Result<Reply, Rejection> {
        self.node.act(ledger::Action::AnswerEntry {
            invoice: invoice_id(),
            entry: reference(entry),
            answer,
        })
    }
}

fn accepted(result: Result<Reply, Rejection>) -> Verdict<Next> {
    match result {
        Ok(_) => Ok(Next::ReadsAgain),
        Err(refusal) => Demand::AdviceIsAccepted.fail(format!("the advice is refused: {refusal}")),
    }
}
