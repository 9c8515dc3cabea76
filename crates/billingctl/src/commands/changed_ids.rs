//! Finds the lines of a file whose new id a spreadsheet may have made of another invoice's id, such
//! as `1041` of `001041`. The ledger would take such a line for a second debt. Changes nothing.
//!
//! Two invoices are compared only if they have the same customer, amount and currency.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
    io,
    pin::pin,
};

use billing_client::{Client, Failure};
use billing_proto::v1;
use billing_sheets::{IdValue, IdValues};
use futures::{Stream, StreamExt, TryStreamExt, stream};

use super::{context::CALLS_AT_ONCE, lines::RefusedLine};
use crate::{
    invoices::{Invoices, Line, LineOutcome},
    text::flag,
};

const PAGE_INVOICES: u32 = 1_000;
/// A call for one customer's invoices costs about as much as this many invoices in a page.
const INVOICES_PER_CALL: usize = 10;
/// The longest customer number that billingctl tries with leading zeros.
const CUSTOMER_DIGITS_MAX: usize = 10;

/// A line whose id a spreadsheet may change, or may have changed.
struct Candidate {
    line: u64,
    id: Box<str>,
}

/// The invoice that a line may repeat.
enum Original {
    /// With its id.
    Submitted(String),
    /// With its index among the candidates.
    InFile(usize),
}

/// The two lists of [`IdValues`].
#[derive(Clone, Copy, Hash)]
enum Side {
    OpenedAs,
    SavedFrom,
}

/// The lines of one file that need the comparison.
#[derive(Default)]
pub struct ChangedIds {
    candidates: Vec<Candidate>,
    /// The hash of each value of each candidate with its terms, and that candidate's index. Sorted.
    keys: Vec<(u64, usize)>,
    hasher: RandomState,
    customers: BTreeSet<String>,
    /// By the index of the candidate that may repeat it.
    originals: BTreeMap<usize, Original>,
}

impl ChangedIds {
    /// Compares the file's invoices with each other, and rewinds the file. Leaves out the ids that
    /// the operator has called `separate`.
    pub fn in_file(invoices: &mut Invoices, separate: &[String]) -> io::Result<ChangedIds> {
        let separate: BTreeSet<_> = separate.iter().collect();
        let mut found = ChangedIds::default();
        let mut probes = Vec::new();
        for outcome in invoices.by_ref() {
            let LineOutcome::Invoice(Line {
                number, invoice, ..
            }) = outcome?
            else {
                continue;
            };
            let values = IdValues::of(&invoice.invoice_id);
            if values.is_text() || separate.contains(&invoice.invoice_id) {
                continue;
            }
            let index = found.candidates.len();
            let own = found.hashes(&invoice, &values, [Side::OpenedAs, Side::SavedFrom]);
            found.keys.extend(own.into_iter().map(|hash| (hash, index)));
            probes.extend(
                found
                    .probes(&invoice, &values)
                    .into_iter()
                    .map(|hash| (hash, index)),
            );
            found.candidates.push(Candidate {
                line: number,
                id: invoice.invoice_id.into(),
            });
            found.customers.insert(invoice.customer_id);
        }
        invoices.rewind()?;
        found.keys.sort_unstable();
        for (hash, index) in probes {
            let first = found.with_key(hash).next();
            if let Some(first) = first.filter(|first| *first < index) {
                found.originals.insert(index, Original::InFile(first));
            }
        }
        Ok(found)
    }

    /// Whether the file has an id that must be compared with the ledger.
    pub fn needs_ledger(&self) -> bool {
        !self.candidates.is_empty()
    }

    /// Compares the file with the submitted invoices, also with the archived ones. Reads the whole
    /// ledger if that is cheaper than a call for each of the file's customers.
    pub async fn compare_with_ledger(&mut self, client: &Client) -> Result<(), Failure> {
        let customers = std::mem::take(&mut self.customers);
        if !self
            .compare_with_all(client, customers.len() * INVOICES_PER_CALL)
            .await?
        {
            let known = self
                .compare_with_customers(client, customers.iter().cloned())
                .await?;
            // The spreadsheet may have changed the customer's number too.
            let respelled = customers
                .difference(&known)
                .flat_map(|new| other_spellings(new));
            self.compare_with_customers(client, respelled).await?;
        }
        self.pass_submitted(client).await
    }

    /// Compares at most `invoices_max` invoices. Returns whether those were all of the ledger.
    async fn compare_with_all(
        &mut self,
        client: &Client,
        invoices_max: usize,
    ) -> Result<bool, Failure> {
        let mut invoices = pin!(list(client, String::new()));
        for _ in 0..invoices_max {
            match invoices.try_next().await? {
                Some(state) => self.compare_with(&state.invoice.unwrap_or_default()),
                None => return Ok(true),
            }
        }
        Ok(false)
    }

    /// Compares the invoices of these customers. Returns the customers that have any.
    async fn compare_with_customers(
        &mut self,
        client: &Client,
        customers: impl Iterator<Item = String>,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut invoices = stream::iter(customers)
            .flat_map_unordered(CALLS_AT_ONCE, |customer| Box::pin(list(client, customer)));
        let mut known = BTreeSet::new();
        while let Some(state) = invoices.try_next().await? {
            let invoice = state.invoice.unwrap_or_default();
            self.compare_with(&invoice);
            known.insert(invoice.customer_id);
        }
        Ok(known)
    }

    fn compare_with(&mut self, submitted: &v1::Invoice) {
        let id = submitted.invoice_id.as_str();
        for hash in self.probes(submitted, &IdValues::of(id)) {
            let alike: Vec<_> = self
                .with_key(hash)
                .filter(|index| *self.candidates[*index].id != *id)
                .collect();
            for index in alike {
                self.originals
                    .insert(index, Original::Submitted(id.to_owned()));
            }
        }
    }

    /// Lets the lines pass whose id is submitted already, because they add no debt. If such a line is
    /// like an earlier line with a new id, that one is the copy.
    async fn pass_submitted(&mut self, client: &Client) -> Result<(), Failure> {
        let mut indexes = BTreeSet::new();
        for (index, original) in &self.originals {
            indexes.insert(*index);
            if let Original::InFile(first) = original {
                indexes.insert(*first);
            }
        }
        let indexes: Vec<_> = indexes.into_iter().collect();
        let mut submitted = Vec::new();
        for indexes in indexes.chunks(PAGE_INVOICES as usize) {
            let ids: Vec<_> = indexes
                .iter()
                .map(|index| &*self.candidates[*index].id)
                .collect();
            let states = client.get_balances(&ids, false).await?;
            for (index, state) in indexes.iter().zip(states) {
                let invoice = state.and_then(|state| state.invoice?.invoice);
                if invoice.is_some_and(|invoice| !invoice.customer_id.is_empty()) {
                    submitted.push(*index);
                }
            }
        }
        for index in &submitted {
            if let Some(&Original::InFile(first)) = self.originals.get(index) {
                self.originals
                    .entry(first)
                    .or_insert(Original::InFile(*index));
            }
        }
        for index in &submitted {
            self.originals.remove(index);
        }
        Ok(())
    }

    /// Returns the refusal of each line that may repeat another invoice, by the line's number.
    pub fn refusals(self) -> BTreeMap<u64, RefusedLine> {
        let refusal = |(index, original): (&usize, &Original)| {
            let Candidate { line, id } = &self.candidates[*index];
            let (other, remedy) = match original {
                Original::Submitted(other) => (
                    format!("{other}, which is submitted already"),
                    format!("write its id as {other}"),
                ),
                Original::InFile(other) => {
                    let other = &self.candidates[*other];
                    let place = format!("{} in line {}", other.id, other.line);
                    (place, "delete this line".to_owned())
                }
            };
            let refused = RefusedLine {
                line: *line,
                invoice_id: id.to_string(),
                reason: format!(
                    "invoice {id} has the customer and amount of invoice {other}, and a \
                     spreadsheet may have made one id of the other"
                ),
                next: format!(
                    "if it is the same invoice, {remedy}; only if the customer owes both, add {}",
                    flag("--separate-invoice", id)
                ),
            };
            (*line, refused)
        };
        self.originals.iter().map(refusal).collect()
    }

    /// Returns the keys that a candidate has if it is like this invoice.
    fn probes(&self, invoice: &v1::Invoice, values: &IdValues) -> Vec<u64> {
        self.hashes(invoice, values, [Side::SavedFrom, Side::OpenedAs])
    }

    /// Hashes the two lists of `values`, each under one of these sides.
    fn hashes(&self, invoice: &v1::Invoice, values: &IdValues, sides: [Side; 2]) -> Vec<u64> {
        let customer = without_leading_zeros(&invoice.customer_id);
        let terms = (customer, invoice.amount_minor, &invoice.currency);
        let hash = |side: Side, value: &IdValue| self.hasher.hash_one((terms, side, value));
        let opened = values.opened_as.iter().map(|value| hash(sides[0], value));
        let saved = values.saved_from.iter().map(|value| hash(sides[1], value));
        opened.chain(saved).collect()
    }

    /// Returns the indexes of the candidates with this key, in ascending order.
    fn with_key(&self, hash: u64) -> impl Iterator<Item = usize> {
        let start = self.keys.partition_point(|(key, _)| *key < hash);
        self.keys[start..]
            .iter()
            .take_while(move |(key, _)| *key == hash)
            .map(|(_, index)| *index)
    }
}

/// Lists the invoices of one customer, or all if `customer_id` is empty.
fn list(
    client: &Client,
    customer_id: String,
) -> impl Stream<Item = Result<v1::GetInvoiceResponse, Failure>> + use<> {
    client.invoices(v1::ListInvoicesRequest {
        customer_id,
        page_size: PAGE_INVOICES,
        ..Default::default()
    })
}

fn is_number(customer_id: &str) -> bool {
    customer_id.bytes().all(|byte| byte.is_ascii_digit())
}

fn without_leading_zeros(customer_id: &str) -> &str {
    if is_number(customer_id) {
        customer_id.trim_start_matches('0')
    } else {
        customer_id
    }
}

/// Returns a customer's number with each other count of leading zeros.
fn other_spellings(customer_id: &str) -> Vec<String> {
    if !is_number(customer_id) {
        return Vec::new();
    }
    let number = without_leading_zeros(customer_id);
    (number.len().max(1)..=CUSTOMER_DIGITS_MAX)
        .map(|width| format!("{number:0>width$}"))
        .filter(|spelling| spelling != customer_id)
        .collect()
}
