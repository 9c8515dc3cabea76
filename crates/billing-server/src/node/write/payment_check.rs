//! Finds an own payment whose id is also on another invoice, and has the ledger ask about it. Runs
//! behind the log, so no charge waits for it. See docs/internals/own-payments.md.
//!
//! The ledger stores which audit records may have unchecked payments. The leader reads them in
//! order, and stores its progress only now and then. The next leader repeats the rest, which changes
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use billing_core::limits::AUDIT_CHUNK_RECORDS;
use billing_core::payment_check::{HeldPayment, UncheckedPayments};
use billing_core::{
    Actor, AuditRecord, Command, InvoiceId, Ledger, Reference, Rejection, SearchKey,
};
use billing_store::{Archive, StoreError};

use super::commands::Commands;
use crate::node::disk::peer_archives::PeerArchives;
use crate::raft::archivist::{IndexLags, invoice_key};
use crate::raft::error::CallError;

/// The pause after a check that has caught up. A check makes the node write its queued archive
/// records, so a shorter pause would mean more syncs.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);
/// The audit records of one check, which bounds its memory. The leader also stores its progress
/// after this many.
const BATCH_RECORDS: u64 = 8 * AUDIT_CHUNK_RECORDS as u64;
/// The audit records that are read while no log entry is applied.
const RECORDS_PER_LOCK: usize = 256;
/// The same for invoices.
const INVOICES_PER_LOCK: usize = 64;
/// The archived invoices that are read and decoded together.
const RECORDS_PER_READ: usize = 256;

/// Why a check must be repeated.
#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error(transparent)]
    Disk(#[from] StoreError),
    #[error(transparent)]
    Index(#[from] IndexLags),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Refused(#[from] Rejection),
}

/// While this node leads, checks each new own payment. Never wakes in a cluster without any.
pub(crate) async fn run(commands: Arc<Commands>, archive: PeerArchives) {
    let node = &*commands.node;
    let check = PaymentCheck {
        commands: &commands,
        archive: &archive,
    };
    // The index of the newest audit record that this process has checked.
    let mut checked = 0;
    let mut has_failed = false;
    loop {
        let stored = check.read(Ledger::unchecked_payments);
        let Some(stored) = stored.filter(|stored| stored.last > checked) else {
            node.replica.payments_to_check.notified().await;
            continue;
        };
        let mut role = node.role_changes();
        if node.leadership().is_none() {
            if role.changed().await.is_err() {
                return;
            }
            continue;
        }
        match check.next_batch(stored, checked).await {
            Ok(last) => {
                checked = last;
                has_failed = false;
                if checked >= stored.last {
                    node.env.clock.sleep(PAUSE).await;
                }
            }
            Err(error) => {
                if !has_failed {
                    tracing::info!(%error, "the check for one payment id on two invoices waits");
                }
                has_failed = true;
                node.env.clock.sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }
}

struct PaymentCheck<'a> {
    commands: &'a Commands,
    archive: &'a PeerArchives,
}

impl PaymentCheck<'_> {
    fn read<T>(&self, read: impl FnOnce(&Ledger) -> T) -> T {
        read(&self.commands.node.replica.state().ledger)
    }

    /// Checks a batch of audit records above the index `checked`, and returns its last index.
    async fn next_batch(&self, stored: UncheckedPayments, checked: u64) -> Result<u64, CheckError> {
        let first = stored.first.max(checked + 1);
        let last = stored.last.min(first + BATCH_RECORDS - 1);
        let invoices = self.invoices_paid_in(first, last).await?;
        let mut payments = self.payments_of(&invoices).await?;
        payments.retain(|payment| payment.has_own_charges && !payment.was_asked);
        for payment in self.with_known_id(payments).await? {
            self.compare_with_others(&payment).await?;
        }
        if last + 1 - stored.first >= BATCH_RECORDS {
            let progress = Command::PaymentsChecked(last);
            self.commands.propose(Actor::ledger(), progress).await??;
        }
        Ok(last)
    }

    /// Returns the invoices that have got a payment in the audit records from `first` to `last`.
    async fn invoices_paid_in(&self, first: u64, last: u64) -> Result<Vec<InvoiceId>, CheckError> {
        let mut invoices = BTreeSet::new();
        let mut next = first;
        while next <= last {
            let records = self.audit_from(next).await?;
            let wanted = records.iter().take_while(|record| record.index <= last);
            invoices.extend(
                wanted
                    .filter_map(AuditRecord::invoice_with_new_payment)
                    .cloned(),
            );
            let Some(newest) = records.last() else { break };
            next = newest.index + 1;
            tokio::task::yield_now().await;
        }
        Ok(invoices.into_iter().collect())
    }

    /// Returns some audit records from the index `first` on, from the memory or the archive.
    async fn audit_from(&self, first: u64) -> Result<Vec<AuditRecord>, StoreError> {
        let in_memory = self.read(|ledger| {
            let is_kept = ledger.audit_first_index() <= first;
            is_kept.then(|| ledger.audit(first, RECORDS_PER_LOCK).0)
        });
        if let Some(records) = in_memory {
            return Ok(records);
        }
        let archivist = &self.archive.archivist;
        archivist.check_has_all_records().await?;
        let archived = archivist.audit(first).await?;
        let (_, records) = archived.ok_or_else(|| archivist.archive().lacks(first))?;
        Ok(records)
    }

    /// Returns the payments of these invoices, from the memory or the archive.
    async fn payments_of(&self, invoices: &[InvoiceId]) -> Result<Vec<HeldPayment>, StoreError> {
        let mut payments = Vec::new();
        let mut archived = Vec::new();
        for invoices in invoices.chunks(INVOICES_PER_LOCK) {
            self.read(|ledger| {
                for id in invoices {
                    match ledger.held_payments(id) {
                        Some(held) => payments.extend(held),
                        None => archived.extend(ledger.archived_number(id)),
                    }
                }
            });
            tokio::task::yield_now().await;
        }
        for numbers in archived.chunks(RECORDS_PER_READ) {
            let numbers = numbers.iter().copied().collect();
            for archived in self.archive.records(numbers).await? {
                let held = HeldPayment::in_record(&archived.record);
                let damaged = || self.archive.archivist.archive().lacks(archived.number);
                payments.extend(held.ok_or_else(damaged)?);
            }
        }
        Ok(payments)
    }

    /// Returns those payments whose id another invoice may have. Reads only the indexes. The memory
    /// comes first, because an invoice that leaves it meanwhile is then found on the disk.
    async fn with_known_id(
        &self,
        payments: Vec<HeldPayment>,
    ) -> Result<Vec<HeldPayment>, CheckError> {
        if payments.is_empty() {
            return Ok(payments);
        }
        let ids = payments.iter().map(|payment| payment.id.clone()).collect();
        let mut in_memory = BTreeMap::<Reference, Vec<InvoiceId>>::new();
        for (id, invoice) in self.read(|ledger| ledger.invoices_with_payments(&ids)) {
            in_memory.entry(id).or_default().push(invoice);
        }
        let (mut known, others): (Vec<_>, Vec<_>) = payments.into_iter().partition(|payment| {
            let mut invoices = in_memory.get(&payment.id).into_iter().flatten();
            invoices.any(|id| *id != payment.invoice)
        });
        if !others.is_empty() && self.has_indexed_archive().await? {
            let search = move |archive: &Archive| with_archived_id(archive, others);
            known.extend(self.archive.archivist.blocking(search).await?);
        }
        Ok(known)
    }

    /// Whether any invoice was archived. Fails while the archive's index lacks one.
    async fn has_indexed_archive(&self) -> Result<bool, CheckError> {
        let last = self.read(Ledger::archive_last);
        if last > 0 {
            self.archive.archivist.check_indexed(last).await??;
        }
        Ok(last > 0)
    }

    /// Goes through the other invoices with the payment's id, until the ledger has asked about it.
    async fn compare_with_others(&self, payment: &HeldPayment) -> Result<(), CheckError> {
        let mut after = None;
        loop {
            let page: Vec<InvoiceId> = self.read(|ledger| {
                let invoices = ledger.invoices_with_payment(&payment.id, after.as_ref());
                invoices.take(INVOICES_PER_LOCK).cloned().collect()
            });
            if self.compare_with(payment, &page).await? {
                return Ok(());
            }
            after = page.last().cloned();
            if page.len() < INVOICES_PER_LOCK {
                break;
            }
        }
        let mut after = self.has_indexed_archive().await?.then(String::new);
        while let Some(from) = after {
            let page;
            (page, after) = self.archived_with(&payment.id, from).await?;
            if self.compare_with(payment, &page).await? {
                break;
            }
        }
        Ok(())
    }

    /// Returns a page of the invoices above `after` that had this payment id when they were archived,
    /// and the id after which the next page begins.
    async fn archived_with(
        &self,
        id: &Reference,
        after: String,
    ) -> Result<(Vec<InvoiceId>, Option<String>), StoreError> {
        let key = SearchKey::Reference(id.clone());
        let archivist = &self.archive.archivist;
        let names = archivist
            .names(Some(&key), after, None, INVOICES_PER_LOCK)
            .await?;
        let mut page: Vec<InvoiceId> = names
            .found
            .iter()
            .filter_map(|(name, _)| InvoiceId::new(std::str::from_utf8(name).ok()?).ok())
            .collect();
        page.dedup();
        let more_after = names.read_to.and_then(|name| String::from_utf8(name).ok());
        Ok((page, more_after))
    }

    /// Has the ledger ask about `payment` if one of these invoices had its id first, and returns
    /// whether it has. Otherwise has it ask about their later payments with that id.
    async fn compare_with(
        &self,
        payment: &HeldPayment,
        invoices: &[InvoiceId],
    ) -> Result<bool, CheckError> {
        let mut others = self.payments_of(invoices).await?;
        others.retain(|other| other.id == payment.id && other.invoice != payment.invoice);
        if let Some(first) = others.iter().find(|other| payment.is_asked_before(other)) {
            self.ask(payment, first).await?;
            return Ok(true);
        }
        for later in others.iter().filter(|other| !other.was_asked) {
            self.ask(later, payment).await?;
        }
        Ok(false)
    }

    async fn ask(&self, payment: &HeldPayment, other: &HeldPayment) -> Result<(), CheckError> {
        let question = Command::QuestionPayment(Box::new(payment.question(other)));
        match self.commands.propose(Actor::ledger(), question).await? {
            Ok(_) => Ok(()),
            // A repeat would fail too, and hold up the check of all later payments.
            Err(refused @ (Rejection::Overloaded { .. } | Rejection::NotFound { .. })) => {
                tracing::error!(
                    invoice = %payment.invoice,
                    other_invoice = %other.invoice,
                    reference = %payment.id,
                    reason = %refused,
                    "two invoices have a payment with the same id, and the ledger cannot ask about it"
                );
                Ok(())
            }
            Err(refused) => Err(refused.into()),
        }
    }
}

/// Returns those payments whose id the archive's index has for another invoice, or may have.
fn with_archived_id(
    archive: &Archive,
    mut payments: Vec<HeldPayment>,
) -> Result<Vec<HeldPayment>, StoreError> {
    payments.sort_by(|one, other| one.id.cmp(&other.id));
    let keys: Vec<_> = payments
        .iter()
        .map(|payment| invoice_key(&SearchKey::Reference(payment.id.clone())))
        .collect();
    let mut known = Vec::new();
    for (payment, names) in payments.into_iter().zip(archive.names_of_each(&keys, 1)?) {
        let own = payment.invoice.as_str().as_bytes();
        if names.read_to.is_some() || names.found.iter().any(|(name, _)| name != own) {
            known.push(payment);
        }
    }
    Ok(known)
}
