//! The one rule that states or corrects a debt, for files, tables and the HTTP API.

use super::rebalance::MoneyChangeCause;
use crate::command::{StateDebt, SubmitInvoice};
use crate::debt::{FormerPayer, Owner, Stated};
use crate::entry::Question;
use crate::ids::{AmountMinor, CustomerId, DeclineCode};
use crate::ledger::attempt::invoices::check_same_bill;
use crate::ledger::record::audit::What;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase, Submission};
use crate::ledger::{Ledger, UNCHANGED};
use crate::limits::FORMER_PAYERS_MAX;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;
use crate::rule;

/// Refusals of an amount or a currency. They say nothing about the payment method.
const AMOUNT_REFUSALS: &[&str] = &[
    "amount_not_chargeable",
    "amount_too_large",
    "amount_too_small",
    "charge_exceeds_transaction_limit",
    "charge_exceeds_weekly_limit",
    "currency_not_supported",
    "invalid_amount",
    "invalid_charge_amount",
];

impl Ledger {
    pub(crate) fn state_debt(&mut self, debt: &StateDebt) -> Result<Reply, Rejection> {
        if debt.owner == Owner::Source {
            return Err(invalid("owner", "OPERATOR or API: a source reports rows"));
        }
        self.on_invoice_or_new(&debt.submit.invoice, debt, |ledger, invoice, debt| {
            let reply = ledger.apply_statement(invoice, debt)?;
            ledger.admit_early_entries(invoice);
            let is_asked = invoice
                .entries()
                .iter()
                .any(|it| it.question == Some(Question::AboveDebt));
            if is_asked && invoice.stated().is_some_and(|it| debt.replaces(it)) {
                ledger.change_money(invoice, MoneyChangeCause::Other, |_, it| {
                    it.change().confirm_debt()
                });
            }
            if debt.owner == Owner::Api && !invoice.is_settled() {
                invoice.adopt(Owner::Api);
            }
            Ok(reply)
        })
    }

    /// A submission that corrects nothing.
    pub(crate) fn submit(&mut self, submit: &SubmitInvoice) -> Result<Reply, Rejection> {
        let known = self.invoice(&submit.invoice);
        match known.and_then(|invoice| invoice.submission.as_ref()) {
            Some(known) => check_same_bill(known, submit, None).map(|()| UNCHANGED),
            None => self.state_debt(&StateDebt::new(submit.clone(), Owner::Operator)),
        }
    }

    /// Never refuses the first statement. The caller must then admit the entries that have waited.
    pub(crate) fn apply_statement(
        &mut self,
        invoice: &mut InvoiceHandle,
        debt: &StateDebt,
    ) -> Result<Reply, Rejection> {
        let submit = &debt.submit;
        let (Some(known), Some(stated)) = (&invoice.submission, invoice.stated()) else {
            invoice.change().extension.stated = Some(Stated {
                owner: debt.owner,
                // After a restore, the application may repeat a correction first.
                revision: debt.replaces_revision.saturating_add(1),
                has_due_date: Some(submit.due_at.is_some()),
            });
            self.context.stated.push(invoice.id.clone());
            return Ok(self.store_submission(invoice, submit));
        };
        invoice.check_owner(debt.owner)?;
        let is_free =
            invoice.is_untouched() && stated.owner != Owner::Api && debt.owner != Owner::Api;
        let may_correct = debt.replaces(stated) || is_free;
        // The same id for another customer is often a mistake: two systems use the same numbers.
        let has_payer = known.customer == submit.customer
            || debt.former_customer.as_ref() == Some(&known.customer);
        match check_same_bill(known, submit, submit.due_at.as_ref()) {
            Err(differs) if !(may_correct && has_payer) => return Err(differs),
            Err(differs) => self.check_correctable(invoice, known, debt, differs)?,
            Ok(()) if !is_free || invoice.lease.is_some() => return Ok(UNCHANGED),
            Ok(()) if known.priority == submit.priority => return Ok(UNCHANGED),
            Ok(()) => {}
        }
        let before = known.clone();
        if before.customer != submit.customer {
            let former = invoice.former_payers_after(&submit.customer)?;
            invoice.change().extension.former_payers = Some(former);
        }
        self.context.stated.push(invoice.id.clone());
        invoice.change().extension.stated_by_request = None;
        let mut submit = submit.clone();
        if !is_free {
            submit.priority = before.priority;
        }
        invoice.change().extension.stated = Some(Stated {
            revision: stated.revision.saturating_add(1),
            has_due_date: submit.due_at.map(|_| true).or(stated.has_due_date),
            ..stated
        });
        if invoice.is_untouched() {
            return Ok(self.store_submission(invoice, &submit));
        }
        self.correct_late(invoice, &before, &submit);
        Ok(Reply::Corrected)
    }

    /// Refuses a correction that the state of the invoice rules out.
    fn check_correctable(
        &self,
        invoice: &Invoice,
        known: &Submission,
        debt: &StateDebt,
        differs: Rejection,
    ) -> Result<(), Rejection> {
        let submit = &debt.submit;
        let is_same_payer =
            (&known.customer, known.currency) == (&submit.customer, submit.currency);
        let fall = known.amount.get().saturating_sub(submit.amount.get());
        let is_only_lower =
            is_same_payer && fall > 0 && submit.due_at.is_none_or(|at| at == known.due_at);
        // We charged 60 after 80 was corrected to 60, and a restore has lost that correction.
        // With a gap nothing is due, so a higher amount only widens it.
        let gap = invoice.balance().gap;
        let changes_gap = is_same_payer && gap > 0 && fall <= gap;
        // A charge of 80 is running. For a debt of 85 it would leave a rest of 5.
        let is_running = invoice.unresolved_attempt().is_some();
        let is_late =
            (invoice.phase == Phase::Paid && !changes_gap) || (is_running && !is_only_lower);
        // Until charges are allowed after a restore, a correction repeats one of the lost log. There
        // 80 fell to 50 before our debit of 80 succeeded, so 30 are to be refunded.
        if is_late && self.scalars.charges_allowed {
            Self::check_not_charged(invoice)?;
        }
        let is_cancelled = invoice.phase == Phase::Cancelled || invoice.is_given_up();
        if is_cancelled && (debt.owner == Owner::Api || !invoice.is_untouched()) {
            return Err(Rejection::WrongStatus {
                invoice: invoice.id.clone(),
                status: invoice.status(),
                wanted: "open for a correction".into(),
            });
        }
        if invoice.lease.is_some() && !is_running {
            // The holder is about to charge the recorded amount.
            return Err(self.held_by_other(invoice));
        }
        // Ana has paid 30 of 80. Ben's debt must not fall to 50 by her money. After a restore the 30
        // may be Ben's own, from the time after the lost correction.
        let has_money = !invoice.entries().is_empty()
            || invoice.share_question().is_some()
            || self.check_no_running_payment(invoice).is_err();
        let is_repeat = !self.scalars.charges_allowed && known.currency == submit.currency;
        match has_money && !is_same_payer && !is_repeat {
            true => Err(differs),
            false => Ok(()),
        }
    }

    /// Corrects a debt that has attempts, entries or an order.
    fn correct_late(
        &mut self,
        invoice: &mut InvoiceHandle,
        before: &Submission,
        submit: &SubmitInvoice,
    ) {
        let now = self.scalars.now;
        // A call that has asked for 80 must not get a charge of 85.
        self.end_request(invoice);
        self.change_money(invoice, MoneyChangeCause::Other, |ledger, invoice| {
            invoice.change().pin_amounts(before.amount);
            invoice.change().extension.decision = None;
            if invoice.phase == Phase::Paid && invoice.entries().iter().any(|it| it.own) {
                // `narrow_gap` lowers it to the part that no entry covers.
                invoice.change().extension.gap = Some(submit.amount);
            }
            ledger.store_submission(invoice, submit);
            ledger.withdraw_outdated(invoice);
            ledger.close_object(invoice);
        });
        let changed = invoice.change();
        // A deposit of 50 had overpaid a debt of 30, which is now 80. The next call gets the 30.
        if changed.entries().iter().all(|it| !it.own) {
            changed.reopen_order();
        }
        if before.customer != submit.customer {
            // The payment method and its declines were the former payer's.
            changed.extension.order = None;
            changed.restart_schedule(now);
        } else if (before.amount, before.currency) != (submit.amount, submit.currency) {
            self.forget_amount_refusals(invoice, submit.amount < before.amount);
        }
    }

    /// The provider has refused 0.30 as too small, so the same card may pay 30.00. A card that lacked
    /// 80 may pay 40 at once. A stolen card and a returned debit stay refused.
    fn forget_amount_refusals(&mut self, invoice: &mut InvoiceHandle, is_lower: bool) {
        let is_about_amount = |code: &DeclineCode| AMOUNT_REFUSALS.contains(&code.as_str());
        let changed = invoice.change();
        if let Some(order) = &mut changed.extension.order {
            order.declines.retain(|it| {
                let lacked_funds =
                    it.code.as_str() == "insufficient_funds" && it.retry_at.is_some();
                !(is_about_amount(&it.code) || (is_lower && lacked_funds))
            });
        }
        let decline = changed.attempts.last().and_then(|it| it.decline.as_ref());
        // An application asks for the next attempt by itself.
        if decline.is_some_and(|it| is_about_amount(&it.code))
            && changed.phase == Phase::Failed
            && changed.owner() == Some(Owner::Operator)
        {
            self.close_invoice(invoice, Phase::Ready, What::Requeued { reason: None });
        }
    }
}

impl StateDebt {
    /// Whether the sender means to replace this statement, and may.
    fn replaces(&self, stated: Stated) -> bool {
        match self.owner {
            // 80 became 85, and then 70. A late copy of the first correction must not charge 85.
            Owner::Api => {
                self.replaces_revision == stated.revision || !rule!(CorrectionNamesRevision)
            }
            Owner::Operator => self.correct_attempted && stated.owner == Owner::Operator,
            Owner::Source => false,
        }
    }
}

impl InvoiceHandle {
    /// Makes `owner` the owner of a stated debt.
    pub fn adopt(&mut self, owner: Owner) {
        let stated = self.stated().map(|stated| Stated { owner, ..stated });
        if self.extension.stated != stated {
            self.change().extension.stated = stated;
        }
    }
}

impl Invoice {
    /// None: no owner has stated the debt.
    pub fn stated(&self) -> Option<Stated> {
        self.extension.stated.or_else(|| self.stated_by_release_3())
    }

    pub fn owner(&self) -> Option<Owner> {
        self.stated().map(|stated| stated.owner)
    }

    /// Whether an application has stated the debt, and has not asked for a charge.
    pub fn waits_for_order(&self) -> bool {
        self.extension.order.is_none() && self.owner() == Some(Owner::Api)
    }

    /// Refuses a table for an application's invoice, and the reverse.
    pub(crate) fn check_owner(&self, sender: Owner) -> Result<(), Rejection> {
        match (self.owner(), sender) {
            // Only a worker that reads the row knows whether it is still owed.
            (Some(Owner::Source), Owner::Api) => {
                Err(invalid("source", "unset: a table has this invoice"))
            }
            (Some(Owner::Api), Owner::Source) => Err(invalid(
                "invoice_id",
                "one that no application has charged through the HTTP API",
            )),
            _ => Ok(()),
        }
    }

    /// Ana's debt of 80 goes to Ben, and Ana then pays it in the shop. A worker must find her payment
    /// before it charges Ben, so the ledger forgets no payer.
    fn former_payers_after(&self, next: &CustomerId) -> Result<Vec<FormerPayer>, Rejection> {
        let mut former = self.extension.former_payers.clone().unwrap_or_default();
        former.retain(|it| it.customer != *next);
        if former.len() >= FORMER_PAYERS_MAX {
            return Err(invalid(
                "customer_id",
                "a former payer: this invoice has had too many",
            ));
        }
        if let (Some(submission), Some(owner)) = (&self.submission, self.owner()) {
            let customer = submission.customer.clone();
            former.push(FormerPayer { customer, owner });
        }
        Ok(former)
    }

    /// Whether it has no attempt, entry or order.
    pub(super) fn is_untouched(&self) -> bool {
        self.number_last == 0 && !self.has_entries() && self.extension.order.is_none()
    }

    pub(super) fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Paid | Phase::Cancelled)
    }

    /// Attempts and entries leave out an amount that equals the invoice's. A payment of 80 must stay
    /// 80 when the debt becomes 85.
    fn pin_amounts(&mut self, amount: AmountMinor) {
        for attempt in self.attempts.iter_mut().filter(|it| it.terms.is_some()) {
            attempt.extension.amount.get_or_insert(amount);
        }
        for entry in self.entries_mut() {
            entry.amount.get_or_insert(amount);
        }
    }
}
