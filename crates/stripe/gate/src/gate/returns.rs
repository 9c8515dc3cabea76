//! Tells the ledger what the provider shows about a recorded payment: its refunds and disputes
//! (together: its returns), that it is a bank debit, or that it has failed. Each is a fact of its
//! own, so the gate reports it even if an operator has struck the payment or the return.

use billing_proto::{Failure, convert, v1};
use billing_types::{
    AmountMinor, EntryKind, InvoiceId, InvoiceStatus, LowerDispute, PaymentNews, RecordEntry,
    Reference, ReportDisputeStage, ReportOnPayment, WallTime,
};
use tonic::{Code, Status};

use super::Gate;
use super::entries::{FoundPayment, date, not_applied, reference};
use crate::port::{LedgerPort, read_or_empty};
use crate::recorded::{counts, entries, is_unconfirmed_payment};
use crate::transactions::{ProviderReturn, ReturnKind, ReturnState};
use crate::webhooks::{EventError, Receipt, try_later, unusable};

/// Reports on one payment, and keeps track of what that changes.
struct PaymentReporter<'a, L> {
    ledger: &'a L,
    invoice: &'a InvoiceId,
    /// The id under which the ledger has the payment.
    payment: &'a Reference,
    /// The invoice before the first report.
    recorded: &'a v1::InvoiceBalance,
    /// The answer to the last report that was certain to change the invoice.
    status: Option<InvoiceStatus>,
    /// A report was sent that the ledger may have known already.
    may_have_changed: bool,
}

impl Gate {
    /// Records the payment's refunds and disputes in their present state, and that it is a debit.
    /// `payment` is the id under which the ledger has it. Returns the invoice's new status, or None
    /// if nothing has changed. Sends nothing for a card payment without returns.
    pub(super) async fn record_returns(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        recorded: &v1::InvoiceBalance,
        payment: &Reference,
        found: &FoundPayment,
    ) -> Result<Option<InvoiceStatus>, Failure> {
        let FoundPayment {
            charge, returns, ..
        } = found;
        // If the payment has only just created the invoice, a read shows its journal.
        let is_new = recorded.invoice.is_none() && (found.is_debit || !returns.is_empty());
        let recorded = if is_new {
            &read_or_empty(ledger, invoice).await?
        } else {
            recorded
        };
        let mut reporter = PaymentReporter {
            ledger,
            invoice,
            payment,
            recorded,
            status: None,
            may_have_changed: false,
        };
        for dispute in returns.iter().filter(|back| back.is_open_dispute()) {
            reporter.open_dispute(dispute).await?;
        }
        for back in returns {
            reporter.stage(back).await?;
        }
        if found.is_debit {
            reporter.debit().await?;
        }
        let mut added = Vec::new();
        for back in returns.iter().filter(|back| back.is_final(back.kind)) {
            let Ok(amount) = AmountMinor::new(back.amount_minor) else {
                continue;
            };
            let entry = RecordEntry {
                amount: Some(amount),
                currency: Some(charge.currency),
                at: Some(date(back.created)),
                test: !self.is_live(),
                ..RecordEntry::new(invoice, &reference(&back.id)?, entry_kind(back, payment))
            };
            // The finding comes first, because a repeat skips a dispute that the ledger has.
            if reporter.entry_of(back).is_none_or(|known| known.is_typed)
                && let Some(what) = back.loss_above(charge)
            {
                Box::pin(self.report_finding(ledger, invoice, recorded, charge, &what)).await?;
            }
            match reporter.entry_of(back) {
                Some(known) if known.is_typed => reporter.confirm(known, entry).await?,
                Some(known) if back.kind == ReturnKind::Dispute => {
                    reporter.lower(known, entry.id, amount).await?;
                }
                Some(_) => {}
                None => {
                    self.env.pauses.reach("before_return").await;
                    reporter.add(entry).await?;
                    added.push(back);
                }
            }
        }

        // A charge shows no trace of a refund that has failed or a dispute that was won, so
        // `returns` may lack them. Another worker may also have seen a refund fail before this one
        // has recorded it.
        let mut latest = returns.clone();
        let has_added_refund = added.iter().any(|back| back.kind == ReturnKind::Refund);
        if has_added_refund || reporter.has_unlisted(v1::EntryKind::Refund, returns) {
            latest.retain(|back| back.kind != ReturnKind::Refund);
            latest.extend(self.refunds_of(charge).await.map_err(not_applied)?);
        }
        if reporter.has_unlisted(v1::EntryKind::Dispute, returns) {
            latest.retain(|back| back.kind != ReturnKind::Dispute);
            latest.extend(self.disputes_of(charge).await.map_err(not_applied)?);
        }
        for back in latest.iter().filter(|back| back.state == ReturnState::Void) {
            let is_added = added.iter().any(|added| added.id == back.id);
            reporter.reverse(back, is_added).await?;
        }
        reporter.new_status().await
    }

    /// Looks up each payment of the invoice that only an operator has resolved as charged, and
    /// records that it has failed if the provider shows that. Its amount is then due again. Needs
    /// no lease, and is safe to repeat.
    ///
    /// For example, a clerk takes a running debit of 420 for paid, and the bank refuses it.
    pub async fn record_failures(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        recorded: &v1::InvoiceBalance,
    ) -> Result<Receipt, EventError> {
        let mut receipt = Receipt::Ignored("no recorded payment has failed");
        for entry in entries(recorded).filter(|entry| is_unconfirmed_payment(entry)) {
            if self.has_failed(&entry.entry_id).await.map_err(try_later)? {
                let report = ReportOnPayment {
                    invoice: invoice.clone(),
                    payment: Reference::new(&entry.entry_id).map_err(unusable)?,
                    news: PaymentNews::Failed,
                    at: None,
                };
                ledger.report(report).await?;
                tracing::warn!(%invoice, payment = entry.entry_id, "a payment that an operator has resolved as charged has failed");
                receipt = Receipt::Recorded;
            }
        }
        Ok(receipt)
    }
}

impl<'a, L: LedgerPort> PaymentReporter<'a, L> {
    fn entry(&self, id: &str) -> Option<&'a v1::Entry> {
        entries(self.recorded).find(|entry| entry.entry_id == id)
    }

    fn entry_of(&self, back: &ProviderReturn) -> Option<&'a v1::Entry> {
        self.entry(back.id.as_str())
            .filter(|entry| entry.payment_id == self.payment.as_str())
    }

    /// The ids of the payment's disputes that the ledger shows as open.
    fn open_disputes(&self) -> impl Iterator<Item = &str> {
        let journal = self.recorded.journal.iter();
        journal
            .flat_map(|journal| &journal.open_disputes)
            .filter(|open| open.payment_id == self.payment.as_str())
            .map(|open| open.entry_id.as_str())
    }

    /// Whether the payment is void, so that no sum depends on its returns for now.
    fn is_payment_void(&self) -> bool {
        self.entry(self.payment.as_str())
            .is_some_and(|payment| payment.void_reason() != v1::VoidReason::Unspecified)
    }

    /// Whether the ledger has a return of this kind that the provider may have reversed, and that
    /// `listed` lacks.
    fn has_unlisted(&self, kind: v1::EntryKind, listed: &[ProviderReturn]) -> bool {
        let open = self
            .open_disputes()
            .filter(|_| kind == v1::EntryKind::Dispute);
        entries(self.recorded)
            .filter(|entry| entry.kind() == kind && entry.payment_id == self.payment.as_str())
            .filter(|entry| may_count(entry))
            .map(|entry| entry.entry_id.as_str())
            .chain(open)
            .any(|id| listed.iter().all(|back| back.id.as_str() != id))
    }

    async fn open_dispute(&mut self, dispute: &ProviderReturn) -> Result<(), Failure> {
        let is_known = self.entry_of(dispute).is_some()
            || self.open_disputes().any(|id| id == dispute.id.as_str());
        if is_known {
            return Ok(());
        }
        let Ok(amount) = AmountMinor::new(dispute.amount_minor) else {
            return Ok(());
        };
        let id = reference(&dispute.id)?;
        let news = PaymentNews::DisputeOpened { id, amount };
        ignore_refusal(self.report(news, Some(date(dispute.created))).await)
    }

    /// Reports an inquiry or a chargeback, unless the ledger has that stage or the loss.
    async fn stage(&mut self, dispute: &ProviderReturn) -> Result<(), Failure> {
        let (Some(journal), Some(stage), Ok(amount)) = (
            &self.recorded.journal,
            dispute.stage(),
            AmountMinor::new(dispute.amount_minor),
        ) else {
            return Ok(());
        };
        let open = journal
            .open_disputes
            .iter()
            .find(|open| open.entry_id == dispute.id.as_str());
        let is_known = open.is_some_and(|open| !dispute.is_beyond(open.stage()));
        if is_known || self.entry_of(dispute).is_some() {
            return Ok(());
        }
        self.may_have_changed = true;
        let report = ReportDisputeStage {
            invoice: self.invoice.clone(),
            payment: self.payment.clone(),
            dispute: reference(&dispute.id)?,
            stage,
            amount,
            // A dispute that was open without a withdrawal has taken the money only with its loss.
            at: dispute
                .taken_at
                .or(open.is_none().then_some(dispute.created))
                .map(date),
        };
        ignore_refusal(self.ledger.report_dispute_stage(report).await)
    }

    async fn debit(&mut self) -> Result<(), Failure> {
        let payment = self.entry(self.payment.as_str());
        if payment.is_some_and(|payment| payment.is_debit) {
            return Ok(());
        }
        ignore_refusal(self.report(PaymentNews::IsDebit, None).await)
    }

    /// Records a return that the ledger lacks.
    async fn add(&mut self, entry: RecordEntry) -> Result<(), Failure> {
        let id = entry.id.clone();
        match self.ledger.record(entry).await {
            Ok(status) => self.status = Some(status),
            Err(failure) if self.is_payment_void() => return ignore_refusal(Err(failure)),
            Err(failure) => return Err(failure),
        }
        tracing::info!(invoice = %self.invoice, %id, "recorded money that went back to the customer");
        Ok(())
    }

    /// Repeats a return that an operator has typed under the provider's id. It then has the
    /// provider's amount, can no longer be undone, and counts again if it was.
    async fn confirm(&mut self, known: &v1::Entry, entry: RecordEntry) -> Result<(), Failure> {
        self.may_have_changed = true;
        let sent = self.ledger.record(entry).await.map(drop);
        if known.void_reason() == v1::VoidReason::Undone && !self.is_payment_void() {
            sent
        } else {
            ignore_refusal(sent)
        }
    }

    /// Reports that the bank keeps less of a lost dispute than its entry says. If the ledger refuses
    /// that, the ceiling stops a charge of the difference.
    async fn lower(
        &mut self,
        known: &v1::Entry,
        dispute: Reference,
        amount: AmountMinor,
    ) -> Result<(), Failure> {
        let is_lower = amount.get() < known.amount_minor.unsigned_abs();
        if !is_lower || !counts(known) {
            return Ok(());
        }
        self.may_have_changed = true;
        let lower = LowerDispute {
            invoice: self.invoice.clone(),
            payment: self.payment.clone(),
            dispute,
            amount,
        };
        ignore_refusal(self.ledger.lower_dispute(lower).await)
    }

    /// Reports that a refund has failed or a dispute was won. A journal keeps that even without the
    /// entry, so a slower worker's report of the entry changes nothing.
    async fn reverse(&mut self, back: &ProviderReturn, is_added: bool) -> Result<(), Failure> {
        let known = self.entry_of(back);
        let counts = is_added || known.is_some_and(|entry| !entry.struck);
        let id = reference(&back.id)?;
        let news = match back.kind {
            ReturnKind::Refund => PaymentNews::RefundFailed { id },
            ReturnKind::Dispute => PaymentNews::DisputeWon { id },
        };
        if known.is_some_and(|entry| !may_count(entry)) {
            return Ok(());
        }
        let sent = self.report(news, None).await;
        if counts && !self.is_payment_void() {
            sent
        } else {
            ignore_refusal(sent)
        }
    }

    async fn report(&mut self, news: PaymentNews, at: Option<WallTime>) -> Result<(), Failure> {
        self.may_have_changed = true;
        let report = ReportOnPayment {
            invoice: self.invoice.clone(),
            payment: self.payment.clone(),
            news,
            at,
        };
        self.ledger.report(report).await
    }

    /// Returns the invoice's status, or None if the reports have changed nothing.
    async fn new_status(self) -> Result<Option<InvoiceStatus>, Failure> {
        if !self.may_have_changed {
            return Ok(self.status);
        }
        let version = |read: &v1::InvoiceBalance| Some(read.journal.as_ref()?.version);
        let now = self.ledger.balance(self.invoice).await?;
        if version(&now) == version(self.recorded) {
            return Ok(self.status);
        }
        let status = now.invoice.unwrap_or_default().status;
        convert::status_from_wire(status)
            .map(Some)
            .map_err(not_applied)
    }
}

fn entry_kind(back: &ProviderReturn, payment: &Reference) -> EntryKind {
    let payment = payment.clone();
    match back.kind {
        ReturnKind::Refund => EntryKind::Refund { payment },
        ReturnKind::Dispute => EntryKind::Dispute { payment },
    }
}

/// Only logs that the ledger has refused a report. Use it for a report that changes no amount due,
/// and so must not stop a charge: a worker without a token may charge, but report no lost or won
/// dispute.
pub(super) fn ignore_refusal(sent: Result<(), Failure>) -> Result<(), Failure> {
    let is_forbidden = |status: &Status| {
        matches!(
            status.code(),
            Code::Unauthenticated | Code::PermissionDenied
        )
    };
    let is_refusal = |failure: &Failure| match failure {
        Failure::Rejected(_) => true,
        Failure::NotApplied(status) => is_forbidden(status),
        Failure::Unknown(_) => false,
    };
    match sent {
        Err(failure) if is_refusal(&failure) => {
            tracing::warn!(%failure, "the ledger has refused a report on a payment");
            Ok(())
        }
        sent => sent,
    }
}

/// Whether the entry counts, or an undo can make it count again.
fn may_count(entry: &v1::Entry) -> bool {
    entry.void_reason() != v1::VoidReason::Reversed
}
