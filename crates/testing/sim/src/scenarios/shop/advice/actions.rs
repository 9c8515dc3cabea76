//! The operator takes the action of a choice, to the letter.

use anyhow::{Context, Result};
use billing_client::v1::{EntryKind, VoidRowAnswer};
use billing_explain::choices::{Action, Amount, RefundRoute, Statement};
use billing_explain::facts::InvoiceFacts;

use super::InvoiceReview;
use crate::scenarios::shop::debt::Way;
use crate::scenarios::shop::operator::Request;

impl InvoiceReview<'_, '_> {
    /// An action on another invoice names it. The others are about the invoice that asks.
    pub(super) fn take(&mut self, action: Action) -> Result<()> {
        let debt = self.debt;
        match action {
            Action::ResolveCharged { key, .. } => {
                let mut payments = self.shop.payments.of(&self.shop.debts[debt].id);
                let payment = payments.find(|payment| payment.key == key);
                let entry = payment.context("no payment has that key")?.id.clone();
                self.ask(Request::Confirm { key, entry });
            }
            Action::Requeue { .. } => self.ask(Request::RequeueAsAdvised),
            Action::AcceptRepeats { .. } => self.ask(Request::AcceptRepeats),
            Action::Cancel { .. } => self.ask(Request::CancelAsAdvised),
            Action::Confirm { entry, .. } => {
                let key = self.shop.newest_key(debt)?;
                self.ask(Request::Confirm { key, entry });
            }
            Action::Strike { entry, .. } => self.ask(Request::Strike(entry)),
            Action::CorrectEntry { entry, .. } => {
                let amount = self.shop.debts[debt].net_amount_of(&entry, &self.shop.payments);
                self.ask(Request::Correct { id: entry, amount });
            }
            Action::RecordTransfers { .. } | Action::RecordEntries { .. } => self.record_entries(),
            Action::Refund {
                payment,
                amount,
                route,
                ..
            } => {
                let truth = self.shop.standing(debt);
                let amount = bounded(amount, truth.excess_over(truth.price));
                self.refund(&payment, amount, route)?;
            }
            Action::Split {
                invoice,
                payment,
                to,
                amount,
                then_call,
            } => {
                let from = self.debt_named(&invoice)?;
                let other = self.debt_named(&to)?;
                let unpaid = self.shop.standing(other).unpaid();
                let amount = self.move_share(from, other, &payment, bounded(amount, unpaid));
                if self.shop.debts[from].booked.contains(&payment) {
                    self.shop.book(from, &payment)?;
                }
                let split = Request::Split {
                    payment,
                    to,
                    amount,
                };
                self.shop.ask(from, split);
                if then_call && amount < unpaid {
                    self.call_when_answered(other);
                }
            }
            Action::ExplainRefund {
                refund, was_gift, ..
            } => self.ask(Request::ExplainRefund {
                id: refund,
                was_gift,
            }),
            Action::ConfirmDue {
                amount, then_call, ..
            } => {
                self.ask(Request::ConfirmDue(amount));
                if then_call {
                    self.call_when_answered(debt);
                }
            }
            Action::AcceptRise { amount, .. } => self.ask(Request::AcceptRise(amount)),
            Action::StateTotal { recorded, .. } => self.state_total(&recorded),
            Action::RefundOtherMoney {
                recorded, amount, ..
            } => {
                self.refund_other_money(&recorded, amount)?;
                self.state_total(&recorded);
            }
            Action::CountPayment { payment, .. } => self.ask(Request::Counted(payment)),
            Action::MoveMoney { void, copy } => {
                self.decide_void_row(&void, VoidRowAnswer::Move, copy)?;
            }
            Action::RefundVoidRow { void } => {
                self.decide_void_row(&void, VoidRowAnswer::Refund, String::new())?;
            }
            Action::ArchiveVoidRow { void } => {
                self.decide_void_row(&void, VoidRowAnswer::Archived, String::new())?;
            }
            Action::Submit { .. } => self.submit(),
            Action::SubmitCancelled { .. } => {
                self.ask(Request::Cancel);
                self.submit();
            }
            Action::StateDebt { by, .. } => match by {
                Statement::Put { revision } => self.shop.restate(debt, revision)?,
                Statement::Submit { .. } => self.submit(),
                Statement::Row => self.shop.publish(debt)?,
            },
            Action::LetOwnerState { .. } => self.shop.state(debt)?,
            Action::BookInTable { entry, .. } => {
                if self.shop.amount_to_book(debt, &entry) > 0 {
                    self.shop.book(debt, &entry)?;
                }
                self.correct_bookings()?;
            }
            Action::ListInTable { payment, .. } => {
                self.shop.list_under_id(debt, &payment)?;
            }
            Action::ReopenRow { .. } => drop(self.correct_bookings()?),
            Action::CorrectRow { .. } => self.correct_row()?,
            // Time passes, and `reconcile --fix` runs, after each step.
            Action::RecordLoss { .. } | Action::Reconcile | Action::Wait(_) => {}
            // These answer questions about an attempt without a PaymentIntent, an application's own
            // charges, instalments and upgrades. The shop has none of them.
            Action::ResolveNotCharged { .. }
            | Action::ResolvePending { .. }
            | Action::ResolveSucceeded { .. }
            | Action::ResolveFailed { .. }
            | Action::StrikeOnOther { .. }
            | Action::JoinPayments { .. }
            | Action::LetStand { .. }
            | Action::Reverse { .. }
            | Action::RecordMoneyBack { .. }
            | Action::RecordMoneyBackOnOther { .. }
            | Action::CheckNews { .. }
            | Action::UndoStrike { .. }
            | Action::ReplaceEntry { .. }
            | Action::AcceptNewSums { .. }
            | Action::MendEntries { .. }
            | Action::ChargeUnderOwnId
            | Action::BillRest { .. }
            | Action::Reopen { .. }
            | Action::ReopenPart { .. }
            | Action::StateGift { .. }
            | Action::GiveUp { .. }
            | Action::RestateVersion { .. }
            | Action::RecordRefunds { .. }
            | Action::AnswerOther { .. }
            | Action::UseNewerVersion { .. } => {
                return Err(self.cannot_follow(format!("nothing calls for {action:?}")));
            }
        }
        Ok(())
    }

    pub fn ask(&mut self, request: Request) {
        self.shop.ask(self.debt, request);
    }

    /// Answers a worker's question about a payment that names the invoice. In this shop, such a
    /// payment is always for the invoice, and its refund is never owed again.
    pub(super) fn count_payment(&mut self, id: &str) -> Result<()> {
        if self.shop.debts[self.debt].way == Way::Row {
            self.shop.book(self.debt, id)?;
        } else {
            let payment = self.shop.payments.find(id).context("no such payment")?;
            self.ask(Request::transfer(id.to_owned(), payment.amount));
        }
        self.ask(Request::Retry);
        Ok(())
    }

    /// The application repeats its charge call with the workers' next visit.
    fn call_when_answered(&mut self, debt: usize) {
        let debt = &mut self.shop.debts[debt];
        debt.needs_call = debt.way == Way::Api;
    }

    /// Gives money of this payment back.
    pub fn refund(&mut self, payment: &str, amount: u64, route: RefundRoute) -> Result<()> {
        // The other invoice was paid in another way, so its share goes back.
        let other = self.shop.debts[self.debt].sibling;
        if let Some(other) = other.filter(|other| self.shop.standing(*other).unpaid() == 0) {
            self.shop.debts[other]
                .share
                .take_if(|share| share.payment == payment);
        }
        match route {
            RefundRoute::AtStripe => {
                let form = format!("payment_intent={payment}&amount={amount}");
                let refunded = self
                    .shop
                    .world
                    .provider
                    .execute("POST", "/v1/refunds", &form);
                refunded.map_err(|refusal| self.cannot_follow(refusal.to_string()))?;
            }
            RefundRoute::ByHand | RefundRoute::OutsideStripe => {
                let by_hand = &mut self.shop.debts[self.debt].refunds_by_hand;
                let id = format!("refund-{}", by_hand.len() + 1);
                by_hand.insert(id.clone(), (payment.to_owned(), amount));
                self.ask(Request::Refunded {
                    id,
                    payment: payment.to_owned(),
                    amount,
                });
            }
        }
        Ok(())
    }

    /// The transfers of the books that are none of `recorded`, each less its refunds.
    fn other_money(&self, recorded: &[String]) -> Vec<(String, u64)> {
        let debt = &self.shop.debts[self.debt];
        self.typed_entries()
            .into_iter()
            .filter(|(id, kind, _)| *kind == EntryKind::Transfer && !recorded.contains(id))
            .map(|(id, _, amount)| {
                let refunded = debt.excess_refunded_from(&id, &self.shop.payments);
                (id, amount - refunded)
            })
            .collect()
    }

    /// Reads the invoice's entries, and then states its total.
    pub fn state_total_unasked(&mut self) -> Result<()> {
        let invoice = self.shop.read_invoices()?.swap_remove(self.debt);
        let invoice = InvoiceFacts::from(invoice.unwrap_or_default());
        let entries = invoice.standing_entries();
        let recorded: Vec<_> = entries.map(|entry| entry.id.to_string()).collect();
        self.state_total(&recorded);
        Ok(())
    }

    /// States the total and the other money as the books have them.
    fn state_total(&mut self, recorded: &[String]) {
        let debt = &self.shop.debts[self.debt];
        let total = match debt.closed_with {
            Some(_) => self.shop.standing(self.debt).price,
            None => debt.total,
        };
        let other = self.other_money(recorded).iter().map(|(_, sum)| sum).sum();
        self.ask(Request::StateTotal { total, other });
    }

    /// Gives `amount` back from the transfers that only the table has. The table takes no refunds.
    fn refund_other_money(&mut self, recorded: &[String], mut amount: u64) -> Result<()> {
        for (transfer, left) in self.other_money(recorded) {
            let part = amount.min(left);
            amount -= part;
            let by_hand = &mut self.shop.debts[self.debt].refunds_by_hand;
            by_hand.insert(format!("refund-{}", by_hand.len() + 1), (transfer, part));
        }
        if amount > 0 {
            return Err(self.cannot_follow(format!("the table lacks {amount} of that money")));
        }
        Ok(())
    }

    /// Submits the invoice with its whole amount.
    fn submit(&mut self) {
        let mut invoice = self.shop.invoice(self.debt);
        let debt = &self.shop.debts[self.debt];
        if debt.way == Way::Row {
            invoice.amount_minor = debt.total.cast_signed();
        }
        self.ask(Request::Submit(invoice));
    }

    /// The transfers and credit notes that the shop's books have, each with its kind and amount.
    pub fn typed_entries(&self) -> Vec<(String, EntryKind, u64)> {
        let debt = &self.shop.debts[self.debt];
        // A share of another invoice's payment has that payment's id.
        let transfers = debt
            .transfers
            .iter()
            .filter(|(id, _)| self.shop.payments.find(id).is_none())
            .map(|(id, amount)| (id.clone(), EntryKind::Transfer, *amount));
        let credit_notes = debt
            .credit_notes
            .iter()
            .map(|(id, amount)| (id.clone(), EntryKind::CreditNote, *amount));
        transfers
            .chain(credit_notes)
            .filter(|(id, ..)| debt.booked.contains(id) || debt.reported.contains(id))
            .collect()
    }

    /// Records each transfer and credit note of the books. The ledger ignores a repeated one.
    pub fn record_entries(&mut self) {
        for (id, kind, amount) in self.typed_entries() {
            self.ask(Request::Record { id, kind, amount });
        }
    }

    /// Lets the row have its true total, and the money that the shop has got.
    pub fn correct_row(&mut self) -> Result<()> {
        self.correct_bookings()?;
        for id in self.missing_bookings()? {
            self.shop.book(self.debt, &id)?;
        }
        self.shop.publish(self.debt)
    }

    /// Gives each booking of the row its true amount. False: each has it already.
    pub fn correct_bookings(&mut self) -> Result<bool> {
        let wrong = self.wrong_bookings()?;
        for id in &wrong {
            self.shop.book(self.debt, id)?;
        }
        Ok(!wrong.is_empty())
    }

    /// After each answer, the copy no longer waits for the money of its void row.
    fn decide_void_row(&mut self, void: &str, answer: VoidRowAnswer, to: String) -> Result<()> {
        let void = self.debt_named(void)?;
        let debt = &self.shop.debts[void];
        let copy = debt.sibling.filter(|_| debt.was_reissued);
        let share = copy.and_then(|copy| self.shop.debts[copy].share.as_ref());
        if let Some((copy, payment)) = copy.zip(share.map(|share| share.payment.clone())) {
            let most = match answer {
                VoidRowAnswer::Move => self.shop.standing(copy).unpaid(),
                _ => 0,
            };
            self.move_share(void, copy, &payment, most);
        }
        self.shop.ask(void, Request::DecideVoidRow { answer, to });
        Ok(())
    }

    /// Notes in the true debts that `to` gets its share of the payment of `from`, and at most
    /// `most`. For example, the customer has paid 130 and meant 50 of it for `to`. Returns the
    /// amount moved, which a repeat does not change.
    fn move_share(&mut self, from: usize, to: usize, payment: &str, most: u64) -> u64 {
        let debts = &mut self.shop.debts;
        if let Some(share) = debts[to].share.take_if(|share| share.payment == payment) {
            let amount = share.amount.min(most);
            debts[from].moved.insert(payment.to_owned(), amount);
            debts[to].transfers.insert(payment.to_owned(), amount);
            debts[to].reported.insert(payment.to_owned());
        }
        debts[from].moved.get(payment).copied().unwrap_or(0)
    }
}

/// The amount of an action, where the shop's books show `by_books`.
fn bounded(amount: Amount, by_books: u64) -> u64 {
    match amount {
        Amount::Exact(exact) => exact,
        Amount::AtMost(most) => by_books.min(most),
        Amount::FromBooks => by_books,
    }
}
