//! Reads what the ledger has of an export's payments and of the unknown attempts, in one pass over
//! its invoices. Changes nothing.

use std::collections::{BTreeMap, HashMap, HashSet};

use billing_explain::facts::EntryFacts;
use billing_proto::v1::{self, EntryKind, InvoiceStatus, VoidReason};
use billing_types::{
    AttemptNumber, IdempotencyKey, InvoiceId, LedgerId,
    limits::{REFERENCE_LENGTH, REFERENCES_TRIED},
};
use futures::TryStreamExt;
use jiff::Timestamp;

use crate::{
    cluster::{Cluster, invoices},
    commands::context::list_request,
    failure::Problem,
    invoices::ExportLine,
    output::InvoiceFacts,
};

/// A number with fewer digits is taken for a payment's id only in the column for that.
const NUMBER_DIGITS_MIN: usize = 8;

/// The time for which the export has all payments.
#[derive(Clone, Copy)]
pub struct Period {
    pub since: Timestamp,
    pub before: Timestamp,
}

/// The part of the ledger that concerns an export.
pub struct Known {
    pub id: LedgerId,
    /// Charges are not allowed yet, so a restore may have lost invoices and attempts.
    pub is_restored: bool,
    /// The invoices that a line names, and those with an unknown attempt.
    pub invoices: BTreeMap<String, InvoiceFacts>,
    /// The key of each reference in the file.
    references: HashMap<String, IdempotencyKey>,
    /// For each payment of the file, the invoices that have it.
    pub holders: HashMap<String, Vec<String>>,
    /// For each payment of the file, the invoices on which it has failed or was struck.
    pub former_holders: HashMap<String, Vec<String>>,
    /// The invoice of each own payment whose id stands in any cell of the file.
    pub mentioned: HashMap<String, String>,
    /// The own payments from the period, each with its invoice.
    pub payments_of_period: Vec<(String, String)>,
}

/// The texts of a file that can name something in the ledger.
#[derive(Default)]
struct Wanted<'a> {
    payments: HashSet<&'a str>,
    /// The cells that could be a payment's id.
    cells: HashSet<&'a str>,
    invoices: HashSet<String>,
    references: HashSet<String>,
}

impl<'a> Wanted<'a> {
    fn of(lines: &'a [ExportLine]) -> Wanted<'a> {
        let mut wanted = Wanted::default();
        for line in lines {
            wanted.payments.insert(&line.payment_id);
            let cells = line.cells.iter().map(String::as_str);
            wanted.cells.extend(cells.filter(|cell| is_distinct(cell)));
            wanted.invoices.insert(line.invoice_id.clone());
            for name in &line.attempt_names {
                if let Ok(key) = IdempotencyKey::parse(name) {
                    wanted.invoices.insert(key.invoice.to_string());
                } else if is_reference(name) {
                    wanted.references.insert(name.to_ascii_uppercase());
                }
            }
        }
        wanted
    }
}

impl Known {
    pub async fn read(
        cluster: &Cluster,
        lines: &[ExportLine],
        period: Option<Period>,
    ) -> Result<Known, Problem> {
        let client = cluster.client().await?;
        let is_restored = !client.ledger(false).await?.charges_allowed;
        let id = LedgerId::new(&cluster.status().await?.ledger_id)
            .map_err(|_| Problem::failed("the cluster has no ledger yet", "nothing changed"))?;
        let mut known = Known {
            id,
            is_restored,
            invoices: BTreeMap::new(),
            references: HashMap::new(),
            holders: HashMap::new(),
            former_holders: HashMap::new(),
            mentioned: HashMap::new(),
            payments_of_period: Vec::new(),
        };
        let wanted = Wanted::of(lines);
        let request = list_request(InvoiceStatus::Unspecified, false);
        let mut all = Box::pin(invoices(&client, request));
        while let Some(state) = all.try_next().await? {
            known.note_period(&state, period);
            let has_payment = known.note_payments(&state, &wanted);
            let has_reference = known.note_references(&state, &wanted, has_payment);
            if has_payment
                || has_reference
                || wanted.invoices.contains(state.invoice_id())
                || unknown_attempt(&state).is_some()
            {
                known.invoices.insert(state.invoice_id().to_owned(), state);
            }
        }
        Ok(known)
    }

    /// Returns the key that has this reference. `invoice_id` may be an invoice that the ledger
    /// lacks, or empty.
    pub fn key_of(&self, reference: &str, invoice_id: &str) -> Option<IdempotencyKey> {
        let reference = reference.to_ascii_uppercase();
        self.references.get(&reference).cloned().or_else(|| {
            let last = self
                .invoices
                .get(invoice_id)
                .map_or(0, |state| state.attempts);
            self.keys_near(invoice_id, last)
                .find(|key| key.reference() == reference)
        })
    }

    /// Returns the keys among which the ledger looks for the reference of news. `last` is the
    /// number of the invoice's newest attempt.
    fn keys_near(
        &self,
        invoice_id: &str,
        last: u32,
    ) -> impl Iterator<Item = IdempotencyKey> + use<> {
        let ledger = self.id.clone();
        let invoice = InvoiceId::new(invoice_id).ok();
        let last = u64::from(last);
        (last.saturating_sub(REFERENCES_TRIED)..=last + REFERENCES_TRIED).filter_map(
            move |number| {
                Some(IdempotencyKey {
                    ledger: ledger.clone(),
                    number: AttemptNumber::new(number).ok()?,
                    invoice: invoice.clone()?,
                })
            },
        )
    }

    /// Returns whether the file has a reference of this invoice. Also tries the attempts that a
    /// restore may have lost, unless the invoice is paid and the file has none of its payments.
    fn note_references(
        &mut self,
        state: &InvoiceFacts,
        wanted: &Wanted<'_>,
        has_payment: bool,
    ) -> bool {
        let before = self.references.len();
        for attempt in attempts(state) {
            if wanted.references.contains(&attempt.reference)
                && let Ok(key) = attempt.key.parse()
            {
                self.references.insert(attempt.reference.clone(), key);
            }
        }
        let may_lack_attempt =
            self.is_restored || has_payment || state.api_status() != InvoiceStatus::Paid;
        if may_lack_attempt && state.has_own_charges() && !wanted.references.is_empty() {
            for key in self.keys_near(state.invoice_id(), state.attempts) {
                let reference = key.reference();
                if wanted.references.contains(&reference) {
                    self.references.insert(reference, key);
                }
            }
        }
        self.references.len() > before
    }

    /// Returns whether the file has a payment of this invoice.
    fn note_payments(&mut self, state: &InvoiceFacts, wanted: &Wanted<'_>) -> bool {
        let receipts = state
            .entries
            .iter()
            .filter(|entry| entry.is_receipt() && entry.split_from.is_none())
            .map(|entry| {
                let is_void = entry.void_reason != VoidReason::Unspecified;
                (entry.id.as_str(), is_void)
            });
        let pending = pending(state).iter().map(|pending| &pending.payment_id);
        let named = attempts(state).iter().flat_map(|own| &own.payment_ids);
        let live = pending.chain(named).map(|id| (id.as_str(), false));
        let lost = lost(state)
            .iter()
            .map(|lost| (lost.payment_id.as_str(), true));
        let mut is_wanted = false;
        for (id, is_void) in receipts.chain(live).chain(lost) {
            let is_own = || state.has_own_charges() && state.entry(id).is_none_or(is_at_provider);
            if wanted.cells.contains(id) && is_own() {
                let invoice = state.invoice_id().to_owned();
                self.mentioned.insert(id.to_owned(), invoice);
            }
            if !wanted.payments.contains(id) {
                continue;
            }
            is_wanted = true;
            let index = if is_void {
                &mut self.former_holders
            } else {
                &mut self.holders
            };
            let holders = index.entry(id.to_owned()).or_default();
            if holders.last().is_none_or(|last| last != state.invoice_id()) {
                holders.push(state.invoice_id().to_owned());
            }
        }
        is_wanted
    }

    fn note_period(&mut self, state: &InvoiceFacts, period: Option<Period>) {
        let Some(period) = period else {
            return;
        };
        let is_within = |at: Timestamp| period.since < at && at < period.before;
        let of_attempts = attempts(state)
            .iter()
            .filter(|attempt| began_at(attempt).is_some_and(is_within))
            .flat_map(|attempt| payments_of(state, attempt));
        // No attempt has a payment whose news had no reference.
        let is_listed = |id: &str| {
            let mut listed = attempts(state)
                .iter()
                .flat_map(|own| payments_of(state, own));
            listed.any(|known| known == id)
        };
        let others = state
            .entries
            .iter()
            .filter(|entry| state.has_own_charges() && is_at_provider(entry))
            .filter(|entry| recorded_at(entry).is_some_and(is_within))
            .map(|entry| entry.id.as_str())
            .filter(|id| !is_listed(id));
        let invoice = state.invoice_id();
        let payments = of_attempts.chain(others);
        self.payments_of_period
            .extend(payments.map(|id| (id.to_owned(), invoice.to_owned())));
    }
}

/// Returns the provider's ids of the attempt's payments, including the failed and the
/// returned payments.
fn payments_of<'a>(
    state: &'a InvoiceFacts,
    attempt: &'a v1::OwnAttempt,
) -> impl Iterator<Item = &'a str> {
    let lost = lost(state).iter().filter(|lost| lost.key == attempt.key);
    let lost = lost.map(|lost| &lost.payment_id);
    attempt.payment_ids.iter().chain(lost).map(String::as_str)
}

fn lost(state: &InvoiceFacts) -> &[v1::LostPayment] {
    state.own_charge().map_or(&[], |own| &own.lost)
}

/// Whether a cell with this text can only mean the payment with that id. A short number may also be
/// an amount or an order.
fn is_distinct(text: &str) -> bool {
    text.len() >= NUMBER_DIGITS_MIN || !text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether the entry is a payment under the provider's id, which no operator has struck. A second
/// success has a `#` in its id.
fn is_at_provider(entry: &EntryFacts) -> bool {
    entry.kind == EntryKind::Payment
        && entry.void_reason == VoidReason::Unspecified
        && entry.split_from.is_none()
        && IdempotencyKey::parse(entry.id.as_str()).is_err()
        && !entry.id.as_str().contains('#')
}

/// Returns the entry's date: that of its news, or else the time at which it was recorded.
pub fn recorded_at(entry: &EntryFacts) -> Option<Timestamp> {
    Timestamp::from_millisecond(entry.at?.0.try_into().ok()?).ok()
}

/// Whether the text has the form of a permission's reference, in any letter case.
pub fn is_reference(text: &str) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_alphabetic() || (b'2'..=b'7').contains(&byte);
    text.len() == REFERENCE_LENGTH && text.bytes().all(is_digit)
}

/// Returns the invoice's own attempts, the oldest first.
pub fn attempts(state: &InvoiceFacts) -> &[v1::OwnAttempt] {
    state.own_charge().map_or(&[], |own| &own.attempts)
}

pub fn pending(state: &InvoiceFacts) -> &[v1::PendingPayment] {
    state.own_charge().map_or(&[], |own| &own.pending)
}

/// Returns the own attempt that has neither an outcome nor a pending payment, unless its holder is
/// still working on it.
pub fn unknown_attempt(state: &InvoiceFacts) -> Option<&v1::OwnAttempt> {
    let key = &state.open_attempt.as_ref()?.idempotency_key;
    let is_unknown = matches!(
        state.api_status(),
        InvoiceStatus::InDoubt | InvoiceStatus::Review
    );
    attempts(state)
        .iter()
        .find(|attempt| is_unknown && attempt.key == *key && attempt.payment_ids.is_empty())
}

pub fn began_at(attempt: &v1::OwnAttempt) -> Option<Timestamp> {
    timestamp(attempt.began_at.as_ref()?)
}

pub fn timestamp(at: &prost_types::Timestamp) -> Option<Timestamp> {
    Timestamp::new(at.seconds, at.nanos).ok()
}
