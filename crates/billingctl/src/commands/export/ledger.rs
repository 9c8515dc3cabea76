//! Reads the invoices that an export concerns, and those with an unknown attempt. Changes nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::pin::pin;
use std::rc::Rc;

use billing_client::Client;
use billing_explain::facts::EntryFacts;
use billing_proto::v1::{self, EntryKind, InvoiceStatus, VoidReason};
use billing_types::{
    AttemptNumber, IdempotencyKey, InvoiceId, LedgerId, Owner, Reference,
    limits::{REFERENCE_LENGTH, REFERENCES_TRIED},
};
use futures::TryStreamExt;
use jiff::Timestamp;

use super::{
    lines::words,
    search::{self, timestamp},
};
use crate::{
    cluster::Cluster, commands::context::list_request, failure::Problem, invoices::ExportLine,
    output::InvoiceFacts, packed::Packed,
};

/// A number with fewer digits is taken for a payment's id only in the column for that.
const NUMBER_DIGITS_MIN: usize = 8;
/// Invoices that are read at a time.
const INVOICES_PER_READ: usize = 256;

/// The time for which the export has all payments.
#[derive(Clone, Copy)]
pub struct Period {
    pub since: Timestamp,
    pub before: Timestamp,
}

/// The part of the ledger that concerns an export. `'a` is the lifetime of the export's lines.
pub struct Known<'a> {
    pub id: LedgerId,
    /// Charges are not allowed yet, so a restore may have lost invoices and attempts.
    pub is_restored: bool,
    /// The invoices that a line names, and those with an unknown attempt.
    invoices: BTreeMap<Rc<str>, Packed<v1::InvoiceBalance>>,
    /// Those of `invoices` that have an unknown attempt.
    in_doubt: BTreeSet<Rc<str>>,
    /// The invoices that a line names, and that nobody has stated yet.
    unstated: BTreeSet<Rc<str>>,
    /// The key of each reference in the file.
    references: HashMap<String, IdempotencyKey>,
    /// For each payment of the file, the invoices that have it.
    pub holders: HashMap<&'a str, Vec<Rc<str>>>,
    /// For each payment of the file, the invoices on which it has failed, was struck, or waits as
    /// early news.
    pub former_holders: HashMap<&'a str, Vec<Rc<str>>>,
    /// The invoice of each own payment whose id stands in any cell of the file.
    pub mentioned: HashMap<&'a str, Rc<str>>,
}

/// One of the invoices of [`Known`].
#[derive(Clone, Copy)]
pub struct Invoice<'a> {
    pub id: &'a str,
    /// None: it is not stated yet, and counts as empty.
    message: Option<&'a Packed<v1::InvoiceBalance>>,
}

impl Invoice<'_> {
    /// Parses the invoice. The result takes several kB, so never keep one for each line.
    pub fn state(self) -> InvoiceFacts {
        let Some(message) = self.message else {
            let mut empty = InvoiceFacts::default();
            empty.id = InvoiceId::new(self.id).ok();
            return empty;
        };
        message.unpack().into()
    }
}

/// The texts of a file that can name something in the ledger.
#[derive(Default)]
struct Wanted<'a> {
    payments: BTreeSet<&'a str>,
    /// The words of all cells that could be a payment's id.
    words: HashSet<&'a str>,
    invoices: BTreeSet<String>,
    /// The references in any cell, in capital letters.
    references: BTreeSet<String>,
    /// Whether a column for the attempt has a key.
    has_keys: bool,
}

impl<'a> Wanted<'a> {
    fn of(lines: &'a [ExportLine], ledger: &LedgerId) -> Wanted<'a> {
        let mut wanted = Wanted::default();
        let prefix = format!("{ledger}.");
        for line in lines {
            wanted.payments.insert(line.payment_id());
            wanted.invoices.insert(line.invoice_id().to_owned());
            for name in line.attempt_names() {
                if let Ok(key) = IdempotencyKey::parse(name) {
                    wanted.has_keys |= name.starts_with(&prefix);
                    wanted.invoices.insert(key.invoice.to_string());
                }
            }
            for word in distinct_words(line) {
                if wanted.words.insert(word) && is_reference(word) {
                    wanted.references.insert(word.to_ascii_uppercase());
                }
            }
        }
        wanted.invoices.retain(|id| InvoiceId::new(id).is_ok());
        wanted
    }
}

/// Returns the words of the line that can be a payment's id or a reference.
fn distinct_words(line: &ExportLine) -> impl Iterator<Item = &str> {
    let all = line.cells().flat_map(words);
    all.filter(|word| is_distinct(word))
}

impl<'a> Known<'a> {
    pub async fn read(
        cluster: &Cluster,
        lines: &'a [ExportLine],
        period: Option<Period>,
    ) -> Result<Known<'a>, Problem> {
        let client = &cluster.client().await?;
        let ledger = client.ledger(false).await?;
        let id = LedgerId::new(&cluster.status().await?.ledger_id)
            .map_err(|_| Problem::failed("the cluster has no ledger yet", "nothing changed"))?;
        let wanted = &Wanted::of(lines, &id);
        let mut known = Known {
            id,
            is_restored: !ledger.charges_allowed,
            invoices: BTreeMap::new(),
            in_doubt: BTreeSet::new(),
            unstated: BTreeSet::new(),
            references: HashMap::new(),
            holders: HashMap::new(),
            former_holders: HashMap::new(),
            mentioned: HashMap::new(),
        };
        let named = wanted.invoices.iter().map(String::as_str);
        known.read_invoices(client, wanted, named.collect()).await?;
        let references = wanted.references.iter().map(String::as_str);
        let names = wanted.payments.iter().copied().chain(references);
        known.read_names(client, wanted, names.collect()).await?;
        let new = lines.iter().filter(|line| known.is_new(line.payment_id()));
        let words = new.flat_map(distinct_words);
        let words = words.filter(|word| !wanted.payments.contains(word));
        known.read_names(client, wanted, words.collect()).await?;
        // No index has an attempt that a restore has lost, until news has named it.
        if known.has_unknown_reference(lines, wanted) {
            let mut request = list_of(InvoiceStatus::Unspecified);
            request.unpaid = !known.is_restored;
            known.read_list(client, wanted, request).await?;
        }
        if period.is_some() || wanted.has_keys {
            for status in [InvoiceStatus::InDoubt, InvoiceStatus::Review] {
                known.read_list(client, wanted, list_of(status)).await?;
            }
        }
        Ok(known)
    }

    pub fn invoice(&self, id: &str) -> Option<Invoice<'_>> {
        let (id, message) = self.invoices.get_key_value(id)?;
        Some(Invoice {
            id,
            message: Some(message),
        })
    }

    /// Returns the invoices that have an unknown attempt, in order of id.
    pub fn with_unknown_attempt(&self) -> impl Iterator<Item = Invoice<'_>> {
        self.in_doubt.iter().filter_map(|id| self.invoice(id))
    }

    pub fn has_unknown_attempt(&self, id: &str) -> bool {
        self.in_doubt.contains(id)
    }

    /// Returns an empty invoice, if a line names this id and nobody has stated it yet.
    pub fn unstated(&self, id: &str) -> Option<Invoice<'_>> {
        let id = self.unstated.get(id)?;
        Some(Invoice { id, message: None })
    }

    /// Whether no invoice has a payment with this id, in any state.
    pub fn is_new(&self, payment_id: &str) -> bool {
        !self.holders.contains_key(payment_id) && !self.former_holders.contains_key(payment_id)
    }

    /// Returns the invoice of the attempt that has this reference or key.
    pub fn invoice_of_attempt(&self, name: &str) -> Option<InvoiceId> {
        let key = if is_reference(name) {
            self.references.get(&name.to_ascii_uppercase()).cloned()
        } else {
            IdempotencyKey::parse(name).ok()
        };
        key.filter(|key| key.ledger == self.id)
            .map(|key| key.invoice)
    }

    fn keep(&mut self, id: Rc<str>, state: &InvoiceFacts) {
        if unknown_attempt(state).is_some() {
            self.in_doubt.insert(Rc::clone(&id));
        }
        self.invoices.insert(id, Packed::new(state.message()));
    }

    async fn read_invoices(
        &mut self,
        client: &Client,
        wanted: &Wanted<'a>,
        ids: BTreeSet<&str>,
    ) -> Result<(), Problem> {
        let is_read = |id: &str| self.invoices.contains_key(id) || self.unstated.contains(id);
        let ids: Vec<_> = ids.into_iter().filter(|id| !is_read(id)).collect();
        for ids in ids.chunks(INVOICES_PER_READ) {
            for (id, found) in ids.iter().zip(client.get_balances(ids, false).await?) {
                let id = Rc::from(*id);
                let state = found.map(InvoiceFacts::from);
                if state.as_ref().is_none_or(is_unstated) {
                    self.unstated.insert(Rc::clone(&id));
                }
                if let Some(state) = state {
                    self.note_payments(&id, &state, wanted);
                    self.note_references(&state, wanted);
                    self.keep(id, &state);
                }
            }
        }
        Ok(())
    }

    /// Reads the invoices that have these payments or references.
    async fn read_names(
        &mut self,
        client: &Client,
        wanted: &Wanted<'a>,
        names: BTreeSet<&str>,
    ) -> Result<(), Problem> {
        let is_valid = |name: &&str| Reference::new(name).is_ok();
        let names: Vec<_> = names.into_iter().filter(is_valid).collect();
        let found = search::invoices_of(client, &names).await?;
        let ids = found.iter().map(|(_, invoice)| invoice.as_str());
        self.read_invoices(client, wanted, ids.collect()).await?;
        // An invoice shows neither the attempts that it has dropped, nor its early news.
        for (name, invoice) in found {
            let key = is_reference(name).then(|| self.key_of(name, &invoice));
            if let Some(key) = key.flatten() {
                self.references.insert(name.to_ascii_uppercase(), key);
            } else if self
                .invoice(&invoice)
                .map(Invoice::state)
                .is_none_or(|state| state.bill.is_none() && state.entry(name).is_none())
            {
                let invoice = Rc::from(invoice);
                if let Some(word) = wanted.words.get(name) {
                    self.mentioned.insert(word, Rc::clone(&invoice));
                }
                if let Some(payment) = wanted.payments.get(name) {
                    self.former_holders
                        .entry(payment)
                        .or_default()
                        .push(invoice);
                }
            }
        }
        Ok(())
    }

    /// Reads a list, and keeps the invoices that the file names or that have an unknown attempt.
    async fn read_list(
        &mut self,
        client: &Client,
        wanted: &Wanted<'a>,
        request: v1::ListBalancesRequest,
    ) -> Result<(), Problem> {
        let tries_lost_attempts = request
            .list
            .as_ref()
            .is_some_and(|list| list.status() == InvoiceStatus::Unspecified);
        let mut list = pin!(client.balances(request).map_ok(InvoiceFacts::from));
        while let Some(state) = list.try_next().await? {
            let before = self.references.len();
            self.note_references(&state, wanted);
            let may_lack_attempt = self.is_restored || state.api_status() != InvoiceStatus::Paid;
            if tries_lost_attempts && may_lack_attempt {
                self.note_lost_references(&state, wanted);
            }
            if self.invoices.contains_key(state.invoice_id()) {
                continue;
            }
            let id = Rc::from(state.invoice_id());
            if self.note_payments(&id, &state, wanted)
                || self.references.len() > before
                || unknown_attempt(&state).is_some()
            {
                self.keep(id, &state);
            }
        }
        Ok(())
    }

    /// Whether a line has a reference that no attempt of the invoices read so far can have. Until
    /// charges are allowed, that may be in any cell.
    fn has_unknown_reference(&mut self, lines: &[ExportLine], wanted: &Wanted<'a>) -> bool {
        if self.references.len() == wanted.references.len() {
            return false;
        }
        let invoices = std::mem::take(&mut self.invoices);
        for message in invoices.values() {
            self.note_lost_references(&message.unpack().into(), wanted);
        }
        self.invoices = invoices;
        lines.iter().any(|line| {
            let is_unknown =
                |name: &str| is_reference(name) && self.key_of(name, line.invoice_id()).is_none();
            (self.is_new(line.payment_id()) && line.attempt_names().any(is_unknown))
                || (self.is_restored && distinct_words(line).any(is_unknown))
        })
    }

    /// Returns the key that has this reference. `invoice_id` may be an invoice that the ledger
    /// lacks, or empty.
    pub fn key_of(&self, reference: &str, invoice_id: &str) -> Option<IdempotencyKey> {
        let reference = reference.to_ascii_uppercase();
        self.references.get(&reference).cloned().or_else(|| {
            let last = self
                .invoice(invoice_id)
                .map_or(0, |invoice| invoice.state().attempts);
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

    fn note_references(&mut self, state: &InvoiceFacts, wanted: &Wanted<'a>) {
        for attempt in attempts(state) {
            if wanted.references.contains(&attempt.reference)
                && let Ok(key) = attempt.key.parse()
            {
                self.references.insert(attempt.reference.clone(), key);
            }
        }
    }

    /// Tries the references of the attempts that a restore may have lost.
    fn note_lost_references(&mut self, state: &InvoiceFacts, wanted: &Wanted<'a>) {
        if !state.has_own_charges() || wanted.references.is_empty() {
            return;
        }
        for key in self.keys_near(state.invoice_id(), state.attempts) {
            let reference = key.reference();
            if wanted.references.contains(&reference) {
                self.references.insert(reference, key);
            }
        }
    }

    /// Returns whether the file has a payment of this invoice.
    fn note_payments(
        &mut self,
        invoice: &Rc<str>,
        state: &InvoiceFacts,
        wanted: &Wanted<'a>,
    ) -> bool {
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
            let is_own = || state.has_own_charges() && state.entry(id).is_none_or(has_provider_id);
            if let Some(word) = wanted.words.get(id)
                && is_own()
            {
                self.mentioned.insert(word, Rc::clone(invoice));
            }
            let Some(payment) = wanted.payments.get(id) else {
                continue;
            };
            is_wanted = true;
            let index = if is_void {
                &mut self.former_holders
            } else {
                &mut self.holders
            };
            // Most payments have one invoice.
            let holders = index
                .entry(payment)
                .or_insert_with(|| Vec::with_capacity(1));
            if holders.last() != Some(invoice) {
                holders.push(Rc::clone(invoice));
            }
        }
        is_wanted
    }
}

/// Returns own payments from the period that the file lacks, each with its invoice. Stops after the
/// first audit records that lead to any, so it reads few invoices beside those of the file.
pub async fn lacking_payments(
    cluster: &Cluster,
    known: &Known<'_>,
    lines: &[ExportLine],
    period: Period,
) -> Result<Vec<(String, String)>, Problem> {
    let client = &cluster.client().await?;
    let in_file: HashSet<_> = lines.iter().map(ExportLine::payment_id).collect();
    let lacking_of = |state: &InvoiceFacts| -> Vec<_> {
        let joined = state.own_charge().map_or(&[][..], |own| &own.joined);
        let has_second_id = |id: &str| {
            let mut seconds = joined.iter().filter(|second| second.same_as_entry_id == id);
            seconds.any(|second| in_file.contains(second.entry_id.as_str()))
        };
        payments_within(state, period)
            .into_iter()
            .filter(|id| !in_file.contains(id) && !has_second_id(id))
            .map(|id| (id.to_owned(), state.invoice_id().to_owned()))
            .collect()
    };
    let mut lacking: Vec<_> = known
        .invoices
        .values()
        .flat_map(|message| lacking_of(&message.unpack().into()))
        .collect();
    let first = search::audit_index_at(client, period.since).await?;
    let mut pages = pin!(
        client
            .read_audit_log(first, 0)
            .try_chunks(INVOICES_PER_READ)
    );
    let mut checked = HashSet::new();
    while let Some(records) = pages.try_next().await.map_err(|error| error.1)? {
        let is_within = |record: &&v1::AuditRecord| {
            let written_at = record.wall_time.as_ref().and_then(timestamp);
            written_at.is_none_or(|at| at < period.before)
        };
        let ids: Vec<_> = records
            .iter()
            .filter(is_within)
            .map(|record| record.invoice_id.as_str())
            .filter(|id| !id.is_empty() && !known.invoices.contains_key(*id))
            .filter(|id| checked.insert((*id).to_owned()))
            .collect();
        for found in client
            .get_balances(&ids, false)
            .await?
            .into_iter()
            .flatten()
        {
            lacking.extend(lacking_of(&found.into()));
        }
        if !lacking.is_empty() || !records.iter().any(|record| is_within(&record)) {
            break;
        }
    }
    Ok(lacking)
}

/// Returns the provider's ids of the invoice's own payments from the period.
fn payments_within(state: &InvoiceFacts, period: Period) -> Vec<&str> {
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
        .filter(|entry| state.has_own_charges() && has_provider_id(entry) && !entry.is_void())
        .filter(|entry| recorded_at(entry).is_some_and(is_within))
        .map(|entry| entry.id.as_str())
        .filter(|id| !is_listed(id));
    of_attempts.chain(others).collect()
}

fn list_of(status: InvoiceStatus) -> v1::ListBalancesRequest {
    v1::ListBalancesRequest {
        list: Some(list_request(status, false)),
        ..Default::default()
    }
}

/// Whether the id has no debt yet, and nothing says that a worker will charge it.
fn is_unstated(state: &InvoiceFacts) -> bool {
    let owner = state
        .awaited
        .as_ref()
        .and_then(|awaited| awaited.owner.as_ref());
    state.bill.is_none() && state.attempts == 0 && owner.is_none_or(|owner| *owner == Owner::Api)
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

pub fn lost(state: &InvoiceFacts) -> &[v1::LostPayment] {
    state.own_charge().map_or(&[], |own| &own.lost)
}

/// Whether a cell with this text can only mean the payment with that id. A short number may also be
/// an amount or an order.
fn is_distinct(text: &str) -> bool {
    text.len() >= NUMBER_DIGITS_MIN || !text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether the entry is a payment under the provider's id. A second success has a `#` in its id.
fn has_provider_id(entry: &EntryFacts) -> bool {
    entry.kind == EntryKind::Payment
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
