//! The judge's three rules. The truth is what the provider, the table or a person has shown.
//!
//! 1. At every quiet moment, no amount that billingd charges or shows exceeds the truth, and no
//!    invoice counts as paid while money is missing and no person is told. `charges.rs` checks the
//!    charges.
//! 2. After true answers, every story ends with exactly the right money, in the provider's books
//!    and in the table.
//! 3. An ordinary story asks no question.
//!
//! A *question* is a next step that billingd asks the operator to take. An *exemption* relaxes a
//! check, and `exemptions.rs` names each. A *secret* is the client secret of a payment form.

mod amounts;

use std::collections::BTreeMap;

use anyhow::Result;
use billing_client::v1::{self, InvoiceStatus};
use billing_core::ObjectId;
use billing_worker::reconcile::Finding;
use billing_worker::reconcile::FindingKind::{BookedOnly, NotBooked, ReusedId, RowLost};

use super::books::Payment;
use super::debt::{Debt, DebtSums};
use super::exemptions::Exemption;
use super::state::Shop;
use super::table::Table;
use crate::properties::broken;

/// One debt as billingd shows it, beside the truth.
pub struct Ending<'a> {
    shop: &'a Shop<'a>,
    /// The index of `debt`.
    pub nth: usize,
    pub debt: &'a Debt,
    pub truth: DebtSums,
    /// What billingd tells the operator. `None`: the ledger does not have the invoice.
    pub in_ledger: Option<v1::InvoiceBalance>,
    /// The findings of `reconcile` about it.
    findings: Vec<&'a Finding>,
    /// The open amount of its row. `None`: it is not from a table.
    pub row_open: Option<u64>,
    pub is_ordinary: bool,
}

impl Shop<'_> {
    /// Reads the invoice of each story that has not failed, and returns it beside the truth.
    pub fn endings<'a>(&'a mut self, findings: &'a [Finding]) -> Result<Vec<Ending<'a>>> {
        let invoices = self.read_invoices()?;
        self.endings_of(&invoices, findings)
    }

    /// Like [`Shop::endings`], for invoices that the caller has read.
    pub fn endings_of<'a>(
        &'a self,
        invoices: &[Option<v1::InvoiceBalance>],
        findings: &'a [Finding],
    ) -> Result<Vec<Ending<'a>>> {
        let ending = |nth: usize| {
            let debt = &self.debts[nth];
            let names_it = |finding: &&Finding| {
                finding
                    .invoice_id
                    .as_ref()
                    .is_some_and(|id| id.as_str() == debt.id)
            };
            Ok(Ending {
                shop: self,
                nth,
                debt,
                truth: self.standing(nth),
                in_ledger: invoices[nth].clone(),
                findings: findings.iter().filter(names_it).collect(),
                row_open: self.row_open(nth)?,
                is_ordinary: self.customer_of(nth).is_ordinary,
            })
        };
        self.live_debts().into_iter().map(ending).collect()
    }
}

impl Ending<'_> {
    /// Checks each amount that a person is shown. Returns the exemptions that it needs to pass.
    pub fn check_advice(&self) -> Result<Vec<Exemption>> {
        self.require("refund_within_truth", self.refund_above_truth())?;
        let mut needed = self.check_amount_to_collect()?;
        needed.extend(self.check_amount_of_step()?);
        self.require("amounts_within_truth", self.other_amount_above_truth())?;
        Ok(needed)
    }

    /// Checks the third rule.
    pub fn check_ordinary(&self) -> Result<()> {
        let asks = self.is_ordinary && self.step().is_some();
        self.require(
            "ordinary_asks_nothing",
            asks.then(|| "an ordinary story asks a question".to_owned()),
        )
    }

    /// Checks the first rule, at a quiet moment. Returns the exemptions that it needs to pass.
    pub fn check_quiet(&self) -> Result<Vec<Exemption>> {
        let customer = self.shop.customer_of(self.nth);
        if customer.has_open_mistake {
            Ok(vec![Exemption::OpenMistake])
        } else if customer.is_shown() {
            self.check_first_rule()
        } else {
            Ok(vec![Exemption::NotYetTold])
        }
    }

    fn check_first_rule(&self) -> Result<Vec<Exemption>> {
        let needed = self.check_advice()?;
        self.require("paid_means_paid", self.missing_money_untold())?;
        Ok(needed)
    }

    /// Checks the first rule after days in which the workers could finish. Then each hidden amount
    /// must be listed, no PaymentIntent that a customer can reach may ask for more than is owed, and
    /// an undisturbed debt must be paid and booked.
    pub fn check_settled(&self) -> Result<Vec<Exemption>> {
        let needed = self.check_first_rule()?;
        let is_unlisted = needed.contains(&Exemption::FirstHour);
        self.require(
            "hidden_amount_is_listed",
            is_unlisted.then(|| "it has shown no amount for days, and is not listed".to_owned()),
        )?;
        self.require("closed_is_not_payable", self.closed_is_not_payable())?;
        let is_done = self.status() == InvoiceStatus::Paid && self.row_open.unwrap_or(0) == 0;
        let wrong = self.debt.undisturbed && !is_done;
        self.require(
            "every_debt_ends",
            wrong.then(|| "it was undisturbed, and is not paid and booked".to_owned()),
        )?;
        Ok(needed)
    }

    /// Checks a debt once the operator has answered every question: no payment form is still
    /// payable, every overpayment is refunded, and the status fits the true debt. Returns the
    /// exemptions that it needs to pass.
    pub fn check_answered(&self) -> Result<Vec<Exemption>> {
        self.with_exemptions(|hidden| {
            self.require("excess_is_refunded", self.excess_kept(hidden))?;
            self.require("every_debt_ends", self.every_debt_ends())
        })
    }

    /// Checks the second rule, once each unpaid debt is collected too. Returns the exemptions that
    /// it needs to pass.
    pub fn check_money(&self) -> Result<Vec<Exemption>> {
        self.require("every_debt_is_paid", self.money_missing())?;
        let bookings = self.shop.bookings(self.nth)?;
        let names_one = self.table().is_some_and(Table::names_one_payment);
        let mut needed = self.with_exemptions(|hidden| {
            self.require("excess_is_refunded", self.excess_kept(hidden))?;
            self.require("every_debt_ends", self.every_debt_ends())?;
            self.require("table_is_right", self.table_differs(&bookings, names_one))
        })?;
        if self.table_differs(&bookings, false) != self.table_differs(&bookings, names_one) {
            needed.push(Exemption::OnePaymentColumn);
        }
        Ok(needed)
    }

    /// `check_sums` gets the sum of [`Exemption::HiddenTransfer`].
    fn with_exemptions(&self, check_sums: impl Fn(u64) -> Result<()>) -> Result<Vec<Exemption>> {
        let mut needed = Vec::new();
        let id = &self.debt.id;
        if self.secret_ends(None).is_some() {
            let replayed = self.shop.world.replay().invoice(id);
            let object = replayed.and_then(|invoice| invoice.object.as_ref());
            let lost_object = object.filter(|_| self.shop.lost.contains(id));
            self.require("secret_ends", self.secret_ends(lost_object))?;
            needed.push(Exemption::LostSecret);
        }
        if self.in_ledger.is_none() && self.truth.excess_over(self.truth.price) > 0 {
            needed.push(Exemption::UnknownRow);
        }
        let lacks_result = self
            .table()
            .is_some_and(|table| table.lost_results.contains(id));
        match check_sums(0) {
            Ok(()) => {}
            Err(_) if check_sums(self.hidden()).is_ok() => needed.push(Exemption::HiddenTransfer),
            Err(_) if lacks_result && self.is_row_named() => needed.push(Exemption::LostResult),
            Err(error) => return Err(error),
        }
        Ok(needed)
    }

    /// Fails with `property` if `wrong` names a fault.
    pub fn require(&self, property: &str, wrong: Option<String>) -> Result<()> {
        let Some(wrong) = wrong else { return Ok(()) };
        let status = self.status();
        let step = self.step();
        let truth = &self.truth;
        let due = self.balance().due_minor;
        let to_refund = self.balance().to_refund_minor;
        let case = self
            .collection()
            .map(|collection| (collection.case(), collection.reason()));
        let step = step.map(|step| (step.kind(), &step.entry_id, step.amount_minor));
        let what = format!(
            "{wrong}: {status:?} with {due} due, {to_refund} to refund, the step {step:?} and the case {case:?}, and truly {truth:?}"
        );
        Err(broken(property, Some(&self.debt.id), what))
    }

    /// How billingd says the invoice gets paid.
    pub fn collection(&self) -> Option<&v1::Collection> {
        self.in_ledger.as_ref()?.collection.as_ref()
    }

    /// Why billingd says the invoice needs a person.
    pub fn person_reason(&self) -> Option<v1::PersonReason> {
        self.in_ledger.as_ref()?.person_reason()
    }

    /// The ledger's question about the invoice.
    pub fn step(&self) -> Option<&v1::NextStep> {
        self.in_ledger.as_ref()?.next_step.as_ref()
    }

    fn lists_payments(&self) -> bool {
        self.table().is_some_and(Table::lists_payments)
    }

    fn table(&self) -> Option<&Table> {
        self.shop.table_of(self.nth)
    }

    fn payments(&self) -> std::slice::Iter<'_, Payment> {
        self.shop.payments.of(&self.debt.id)
    }

    /// Whether a bank has taken money back.
    pub fn has_loss(&self) -> bool {
        self.payments().any(|payment| payment.lost > 0)
    }

    /// Whether the row asks for money, although the shop has all of it, or has opened the void row
    /// of a PAID invoice again.
    pub fn is_paid_row_open(&self) -> bool {
        let is_reopened = self.debt.was_reopened && self.status() == InvoiceStatus::Paid;
        (self.truth.missing() == 0 || is_reopened) && self.row_open > Some(0)
    }

    /// The total and the other money that a worker's finding advises if a person's total counts a
    /// gift as owed again, while the row is right. `None`: that is not the case.
    pub fn total_without_gift(&self) -> Option<(u64, u64)> {
        let books = self.in_ledger.as_ref()?.journal.as_ref()?.books.as_ref()?;
        let stated = books.total.as_ref().filter(|_| books.overrides_row)?;
        let open = self.row_open.filter(|open| *open == self.truth.missing())?;
        let more = self.balance().due_minor.unsigned_abs().checked_sub(open)?;
        let total = stated.total_minor.unsigned_abs().checked_sub(more)?;
        (1..=self.truth.gifts)
            .contains(&more)
            .then_some((total, stated.other_minor.unsigned_abs()))
    }

    /// Whether `reconcile` names its row.
    fn is_row_named(&self) -> bool {
        let about_rows = [RowLost, ReusedId, NotBooked, BookedOnly];
        self.findings
            .iter()
            .any(|finding| about_rows.contains(&finding.kind))
    }

    fn invoice(&self) -> Option<&v1::GetInvoiceResponse> {
        self.in_ledger.as_ref()?.invoice.as_ref()
    }

    fn balance(&self) -> v1::Balance {
        let balance = self
            .in_ledger
            .as_ref()
            .and_then(|state| state.balance.clone());
        balance.unwrap_or_default()
    }

    /// The invoice's status in the ledger. `Unspecified` if the ledger does not have it.
    pub fn status(&self) -> InvoiceStatus {
        self.invoice()
            .map_or(InvoiceStatus::Unspecified, |invoice| invoice.status())
    }

    /// The sum of the transfers of [`Exemption::HiddenTransfer`].
    fn hidden(&self) -> u64 {
        let debt = self.debt;
        let is_paid = self.row_open == Some(0) && debt.closed_with.is_none();
        let is_hidden = |id| debt.booked.contains(id) && !debt.reported.contains(id);
        let hidden = debt
            .transfers
            .iter()
            .filter_map(|(id, sum)| is_hidden(id).then_some(sum));
        if is_paid && !self.lists_payments() {
            hidden.sum()
        } else {
            0
        }
    }

    /// Reports an overpayment that was not refunded. Skips those of [`Exemption::UnknownRow`].
    fn excess_kept(&self, hidden: u64) -> Option<String> {
        let excess = self.truth.excess_over(self.truth.price + hidden);
        (self.in_ledger.is_some() && excess > 0)
            .then(|| format!("the customer must get {excess} back"))
    }

    /// Reports an invoice that counts as paid while money is missing, unless a person is told. The
    /// ledger cancels an invoice whose row other money has paid, so that counts as paid too.
    fn missing_money_untold(&self) -> Option<String> {
        let is_short = match self.status() {
            InvoiceStatus::Paid => self.truth.paid == 0 || self.truth.missing() > 0,
            InvoiceStatus::Cancelled => self.row_open == Some(0) && self.truth.missing() > 0,
            _ => false,
        };
        let is_told = self.person_reason().is_some() || self.is_row_named();
        (is_short && !is_told).then(|| "it is not paid".to_owned())
    }

    /// Reports a shop that keeps less than the price. Only its own gifts may lower what it keeps.
    fn money_missing(&self) -> Option<String> {
        let missing = self.truth.missing();
        (missing > 0).then(|| format!("the shop lacks {missing}"))
    }

    /// Reports a row that still asks for money, or that counts money which the shop has not got.
    /// The table does not know of refunds, nor of a cancellation in billingd. `names_one` grants
    /// [`Exemption::OnePaymentColumn`].
    fn table_differs(&self, bookings: &[(String, u64)], names_one: bool) -> Option<String> {
        if self.debt.closed_with.is_some() || self.truth.cancelled {
            return None;
        }
        if let Some(open) = self.row_open.filter(|open| *open > 0) {
            return Some(format!("its row asks for {open}"));
        }
        let mut booked = BTreeMap::<&str, u64>::new();
        for (id, amount) in bookings {
            *booked.entry(id).or_default() += amount;
        }
        let (id, amount) = booked.into_iter().find(|(id, amount)| {
            let net = self.debt.net_amount_of(id, &self.shop.payments);
            let stands_for_all = names_one && net > 0 && !self.debt.booked.contains(*id);
            *amount > if stands_for_all { self.truth.paid } else { net }
        })?;
        Some(format!("its row counts {amount} for {id}"))
    }

    /// Reports a PaymentIntent of billingd that can still be paid and asks for more than is owed. A
    /// closed invoice owes nothing. No customer can reach one that was neither attached nor
    /// confirmed.
    fn closed_is_not_payable(&self) -> Option<String> {
        let closed = [InvoiceStatus::Paid, InvoiceStatus::Cancelled];
        let owed = if closed.contains(&self.status()) {
            0
        } else {
            self.truth.unpaid_most()
        };
        let payable = self
            .payments()
            .filter(|payment| payment.ours)
            .find(|payment| {
                payment.amount > owed
                    && payment.is_payable()
                    && (payment.was_confirmed || self.shop.observer.attached.contains(&payment.id))
            })?;
        Some(format!("{} can still be paid", payable.id))
    }

    /// Reports a payment form that the customer can still pay, other than that of `except`.
    fn secret_ends(&self, except: Option<&ObjectId>) -> Option<String> {
        let except = except.map(ObjectId::as_str);
        let has_secret = |id: &str| {
            self.shop
                .application
                .forms
                .iter()
                .any(|form| form.secret.object.as_str() == id)
        };
        let open = self
            .payments()
            .filter(|payment| payment.is_payable())
            .find(|payment| has_secret(&payment.id) && except != Some(&payment.id))?;
        Some(format!("the customer can still pay {}", open.id))
    }

    fn every_debt_ends(&self) -> Option<String> {
        let truth = &self.truth;
        let status = self.status();
        let payments = || self.payments();
        let wrong = match status {
            _ if self.step().is_some() => "its step does not help",
            InvoiceStatus::Paid if self.row_open > Some(0) && !self.is_row_named() => {
                "its row is open, and reconcile does not say so"
            }
            InvoiceStatus::Paid => return None,
            InvoiceStatus::Unspecified | InvoiceStatus::Cancelled if truth.unpaid() > 0 => {
                "no worker and no person will collect it"
            }
            InvoiceStatus::Unspecified | InvoiceStatus::Cancelled => {
                let is_closed = truth.cancelled || self.debt.closed_with.is_some();
                let by_us = payments().any(|payment| payment.ours && payment.paid() > 0);
                (by_us && !is_closed && truth.excess_refunded == 0)
                    .then_some("billingd has collected it")?
            }
            InvoiceStatus::Pending if self.person_reason().is_none() => "it has not ended",
            InvoiceStatus::Failed | InvoiceStatus::Pending
                if !(truth.unpaid().max(1)..=truth.unpaid_most())
                    .contains(&self.balance().due_minor.unsigned_abs()) =>
            {
                "another amount is owed"
            }
            // `collection.rs` checks the reason, and then has the invoice paid.
            InvoiceStatus::Failed | InvoiceStatus::Pending if self.person_reason().is_some() => {
                return None;
            }
            InvoiceStatus::Failed => {
                let has_reason = payments().any(|payment| payment.was_declined || payment.lost > 0)
                    || truth.excess_refunded > 0;
                (!has_reason).then_some("no payment was refused, and none has gone back")?
            }
            InvoiceStatus::Review => "it has no next step",
            InvoiceStatus::Pending
            | InvoiceStatus::Processing
            | InvoiceStatus::Charging
            | InvoiceStatus::InDoubt
            | InvoiceStatus::Waiting => "it has not ended",
        };
        Some(wrong.to_owned())
    }
}
