//! Finds out from the audit log which payments the ledger recorded in a period, and when it was
//! restored. Does not read the ledger's older history.

use std::collections::BTreeMap;
use std::pin::pin;

use anyhow::{Context, ensure};
use billing_client::{Client, v1};
use billing_gate::ProviderCharge;
use billing_types::limits::TOKEN_MS_SHIFT;
use billing_types::{Actor, AuditEvent, AuditRecord, CHAIN_START, InvoiceId, Reference};
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};

use super::period::Period;
use super::steps::Steps;

/// A record's time of day can step back when the leader changes or its clock is set. So reading
/// begins this long before the period.
const CLOCK_STEP_S_MAX: i64 = 86_400;
/// The binary search spans 2^40 records. A node keeps fewer than 2^27.
const KEPT_RECORDS_BITS: u32 = 40;

/// How far back a restore is searched, and the records of one read.
const RESTORE_SEARCH_RECORDS: u64 = 1_000_000;
const RECORDS_PER_READ: u64 = 1_000;
/// How far the clocks of the lost leader and of the provider may have differed.
const CLOCKS_APART_S_MAX: u64 = 3_600;

/// A restore from a backup.
pub struct Restore {
    /// Unix second of the backup's last change by a client.
    pub backup_s: i64,
    pub restored_s: i64,
    pub restored_cluster_time_ms: u64,
    /// The fencing tokens of the lost log are above this one.
    pub backup_token: u64,
}

impl Restore {
    /// Searches the audit log backwards for the last restore, and for the end of its backup.
    /// `None`: the newest `RESTORE_SEARCH_RECORDS` records have no restore.
    ///
    /// A backup of a restored ledger that has not allowed charges yet may still lack all that the
    /// earlier restore has lost. So the end of the earlier backup counts.
    pub async fn newest(client: &Client) -> anyhow::Result<Option<Restore>> {
        let oldest = record_from(client, 0)
            .await?
            .map_or(1, |record| record.index);
        let mut last = AuditAnchor::newest(client).await?.index;
        let oldest = oldest.max(last.saturating_sub(RESTORE_SEARCH_RECORDS));
        let mut found = None::<Restore>;
        let mut has_client = false;
        let mut has_token = false;
        let mut has_charged = false;
        while last >= oldest {
            let first = oldest.max(last.saturating_sub(RECORDS_PER_READ - 1));
            let records: Vec<_> = client
                .read_audit_log(first, last - first + 1)
                .try_collect()
                .await?;
            ensure!(
                records.len() as u64 == last - first + 1,
                "audit records are missing after {first}"
            );
            for record in records.iter().rev() {
                let second = second_of(record);
                if record.what == "restored" && !has_charged {
                    found.get_or_insert(Restore {
                        backup_s: second,
                        restored_s: second,
                        restored_cluster_time_ms: record.cluster_time_ms,
                        backup_token: 0,
                    });
                    has_client = false;
                    has_token = false;
                } else if let Some(restore) = &mut found {
                    if let Some(replaced_s) = second_of_replacement(record) {
                        restore.backup_s = restore.backup_s.min(replaced_s);
                        continue;
                    }
                    if !has_client {
                        restore.backup_s = restore.backup_s.min(second);
                    }
                    // The restored ledger may write records of its own before it says so.
                    has_client |= record.actor != Actor::ledger().as_str();
                    if !has_token {
                        restore.backup_token = record.token;
                        has_token = has_client && record.token > 0;
                    }
                    has_charged |= matches!(record.what.as_str(), "begun" | "charges allowed");
                    if has_token && has_charged {
                        return Ok(found);
                    }
                }
            }
            last = first - 1;
        }
        Ok(found)
    }

    /// Returns the Unix second from which the ledger may lack payments. No payment that the
    /// provider dates earlier was in the log that the restore has lost.
    pub fn lost_since_s(&self) -> u64 {
        self.backup_s
            .unsigned_abs()
            .saturating_sub(CLOCKS_APART_S_MAX)
    }
}

/// If the record says that the cluster has stopped for a later restore, returns the Unix second of
/// that restore. The ledger lacks the other cluster's charges since then.
fn second_of_replacement(record: &v1::AuditRecord) -> Option<i64> {
    let is_stop = record.what == "postponed" && record.invoice_id.is_empty() && record.token > 0;
    is_stop.then(|| ((record.token >> TOKEN_MS_SHIFT) / 1_000).cast_signed())
}

/// Returns the earliest Unix second at which a period may begin. The cluster has dropped the audit
/// records before it. 0: it has dropped none.
pub async fn earliest_since(client: &Client) -> anyhow::Result<i64> {
    Ok(record_from(client, 0)
        .await?
        .filter(|record| record.index > 1)
        .map_or(0, |record| second_of(&record) + 1))
}

/// A record of the audit log. Its hash covers all records before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditAnchor {
    pub index: u64,
    pub hash: String,
}

impl AuditAnchor {
    /// Reads the index and the hash of the newest audit record. Fails if the log is empty.
    pub async fn newest(client: &Client) -> anyhow::Result<AuditAnchor> {
        let record = last_record_where(client, |_| true).await?;
        Ok(AuditAnchor {
            index: record.index,
            hash: hex::encode(record.hash),
        })
    }

    /// Whether the cluster has this record.
    pub async fn is_in_log(&self, client: &Client) -> anyhow::Result<bool> {
        let record = record_from(client, self.index).await?;
        Ok(record.is_some_and(|record| hex::encode(record.hash) == self.hash))
    }
}

/// A payment that the ledger recorded and has not struck since.
pub struct RecordedPayment {
    pub reference: Reference,
    pub invoice: InvoiceId,
    /// An operator marked the invoice as paid.
    pub by_hand: bool,
    pub in_period: bool,
}

/// The payments from the start of a period until now, in order of reference and invoice.
#[derive(Default)]
pub struct RecordedPayments(Vec<RecordedPayment>);

impl RecordedPayments {
    /// Reads from the audit log the payments that were recorded until now, and not struck since. It
    /// begins a day before the period. Fails if the log no longer reaches back to the start of the
    /// period.
    pub async fn read(client: &Client, period: Period, steps: &Steps) -> anyhow::Result<Self> {
        let since = period.since.as_second();
        let first = last_record_where(client, |second| second < since - CLOCK_STEP_S_MAX).await?;
        ensure!(
            first.index == 1 || second_of(&first) < since,
            "the cluster keeps no audit records before {}: choose a later --since",
            billing_explain::text::moment(&first.wall_time.unwrap_or_default().to_string())
        );
        let newest = AuditAnchor::newest(client).await?.index;
        steps.begin(
            "reading the audit log",
            Some(newest.saturating_sub(first.index) + 1),
        );
        let mut payments = BTreeMap::new();
        let mut next = first.index;
        // A node that stops ends its stream without an error.
        while next <= newest {
            let from = next;
            let mut records = pin!(client.read_audit_log(from, 0));
            while let Some(record) = records.try_next().await? {
                ensure!(record.index == next, "audit record {next} is missing");
                next += 1;
                steps.advance();
                if !matches!(
                    record.what.as_str(),
                    "charged" | "marked paid" | "payment struck"
                ) {
                    continue;
                }
                let record = AuditRecord::from_canonical(&record.canonical, CHAIN_START)?;
                let invoice = record.invoice.context("a payment names no invoice")?;
                let in_period = period.seconds().contains(&(record.wall.0 / 1_000));
                let by_hand = matches!(record.what, AuditEvent::MarkedPaid { .. });
                if let AuditEvent::Charged { reference } | AuditEvent::MarkedPaid { reference } =
                    record.what
                {
                    payments.insert((reference, invoice), (by_hand, in_period));
                } else if let AuditEvent::PaymentStruck { reference, .. } = record.what {
                    payments.remove(&(reference, invoice));
                }
            }
            ensure!(next > from, "audit record {next} is missing");
        }
        let payments = payments
            .into_iter()
            .map(
                |((reference, invoice), (by_hand, in_period))| RecordedPayment {
                    reference,
                    invoice,
                    by_hand,
                    in_period,
                },
            );
        Ok(RecordedPayments(payments.collect()))
    }

    /// Returns the payments that the ledger recorded within the period.
    pub fn in_period(&self) -> impl Iterator<Item = &RecordedPayment> {
        self.0.iter().filter(|payment| payment.in_period)
    }

    /// Returns the payment with this reference, if it was recorded for this invoice.
    pub fn get(&self, reference: &str, invoice: &InvoiceId) -> Option<&RecordedPayment> {
        let found = self.first_from(reference, invoice.as_str());
        found.filter(|payment| payment.invoice == *invoice)
    }

    /// Returns the invoice in the charge's metadata, or else the first one that records the charge.
    pub fn invoice_of(&self, charge: &ProviderCharge) -> Option<InvoiceId> {
        let recording = |reference| Some(self.first_from(reference, "")?.invoice.clone());
        let named = charge.invoice.clone();
        named
            .or_else(|| recording(charge.reference()))
            .or_else(|| recording(charge.id.as_str()))
    }

    /// Returns the first payment with this reference whose invoice id is `invoice` or a later one.
    fn first_from(&self, reference: &str, invoice: &str) -> Option<&RecordedPayment> {
        let position = self.0.partition_point(|payment| {
            (payment.reference.as_str(), payment.invoice.as_str()) < (reference, invoice)
        });
        self.0
            .get(position)
            .filter(|payment| payment.reference.as_str() == reference)
    }
}

fn second_of(record: &v1::AuditRecord) -> i64 {
    record.wall_time.map_or(0, |time| time.seconds)
}

/// Reads the oldest record with this index or a higher one.
async fn record_from(client: &Client, index: u64) -> anyhow::Result<Option<v1::AuditRecord>> {
    Ok(pin!(client.read_audit_log(index, 1)).try_next().await?)
}

/// Searches for the last record whose Unix second is `early`. Without one, returns the oldest.
async fn last_record_where(
    client: &Client,
    early: impl Fn(i64) -> bool,
) -> anyhow::Result<v1::AuditRecord> {
    let mut last = record_from(client, 0)
        .await?
        .context("the audit log is empty: the cluster is not bootstrapped yet")?;
    for bit in (0..KEPT_RECORDS_BITS).rev() {
        let record = record_from(client, last.index.saturating_add(1 << bit)).await?;
        last = record
            .filter(|record| early(second_of(record)))
            .unwrap_or(last);
    }
    Ok(last)
}
