//! Finds the invoice and the attempt of each payment in an export. Refuses a payment whose columns
//! contradict each other or the ledger. Calls nothing.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;

use billing_explain::facts::EntryFacts;
use billing_proto::v1;
use billing_types::IdempotencyKey;
use jiff::tz::TimeZone;

use super::ledger::{Invoice, Known, attempts, began_at, is_reference, lost, unknown_attempt};
use super::lines::{has_failed, minor, newest, words};
use crate::{
    invoices::{Export, ExportLine, Status},
    output::InvoiceFacts,
    refusal::Message,
};

/// The next step for news that needs its invoice.
const STATE_FIRST: &str = "if your application charges it, let it call charge_once for this \
    invoice while charges are paused or not allowed yet, which only states the invoice, and then \
    repeat this";
const CORRECT: &str = "correct the file, or --columns";
/// No provider is taken to cut a key or a reference to fewer characters.
pub const CUT_CHARS_MIN: usize = 10;

/// The lines with one payment id, and where they belong.
pub struct Payment<'a> {
    pub id: &'a str,
    /// In the order of the file. Never empty.
    pub lines: Vec<&'a ExportLine>,
    pub owner: Owner<'a>,
}

pub enum Owner<'a> {
    Own(Target<'a>),
    /// It belongs to no invoice that its application charges.
    Other,
    Refused(Message),
}

/// The invoice and the attempt of an own payment.
pub struct Target<'a> {
    pub invoice: Invoice<'a>,
    /// Nobody has stated the invoice yet, so the ledger only keeps its news.
    pub is_early: bool,
    /// The key of its attempt, as the file or the ledger has it.
    pub key: Option<String>,
    /// Set if the file names only the invoice, and `key` is that of the attempt which fits.
    pub inferred: Option<Inferred>,
    /// The file has the key or the reference of its attempt.
    pub has_attempt_name: bool,
    /// The file has a payment of its attempt that has not failed.
    pub has_live_attempt: bool,
    /// An earlier payment of the file has succeeded with the same attempt.
    pub follows_other: bool,
    /// The file has several payments of its attempt that have not failed.
    pub shares_attempt: bool,
}

/// The attempt that fits a payment which names none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Inferred {
    /// Its outcome is unknown.
    Unknown,
    /// It has reported the invoice's only payment without an id.
    WithoutId,
    /// It has paid under another id, so a person must say whether both are one payment.
    Paid,
}

/// Groups the lines by payment, in the order of the file, and finds the owner of each.
pub fn match_payments<'a>(
    export: &'a Export,
    known: &'a Known<'a>,
    zone: &TimeZone,
) -> Vec<Payment<'a>> {
    let mut places = HashMap::new();
    let mut groups: Vec<Vec<&ExportLine>> = Vec::new();
    for line in &export.lines {
        let place = *places.entry(line.payment_id()).or_insert(groups.len());
        if place == groups.len() {
            // Most payments have one line.
            groups.push(Vec::with_capacity(1));
        }
        groups[place].push(line);
    }
    let names = export.lines.iter().flat_map(ExportLine::attempt_names);
    let prefix = format!("{}.", known.id);
    let keys = names.filter(|name| name.starts_with(&prefix));
    let unknown_key = |invoice: Invoice<'_>| Some(unknown_attempt(&invoice.state())?.key.clone());
    let matcher = Matcher {
        export,
        known,
        longest_key: keys.map(str::len).max().unwrap_or(0),
        unknown_keys: known
            .with_unknown_attempt()
            .filter_map(unknown_key)
            .collect(),
    };
    let mut payments: Vec<_> = groups
        .into_iter()
        .map(|lines| Payment {
            id: lines[0].payment_id(),
            owner: matcher.owner(&lines).unwrap_or_else(Owner::Refused),
            lines,
        })
        .collect();
    infer_attempts(&mut payments, known, zone);
    infer_paid_attempts(&mut payments, known);
    mark_live_attempts(&mut payments);
    payments
}

fn mark_live_attempts(payments: &mut [Payment<'_>]) {
    let mut live = HashSet::new();
    let mut shared = HashSet::new();
    let mut succeeded = HashSet::new();
    let mut named_invoices = HashSet::new();
    for payment in payments.iter_mut() {
        if let Owner::Own(target) = &mut payment.owner
            && let Some(key) = &target.key
            && !has_failed(&payment.lines)
        {
            if !live.insert(key.clone()) {
                shared.insert(key.clone());
            }
            target.follows_other = !is_pending(&payment.lines) && !succeeded.insert(key.clone());
            if target.inferred == Some(Inferred::WithoutId) {
                named_invoices.insert(target.invoice.id);
            }
        }
    }
    for payment in payments {
        if let Owner::Own(target) = &mut payment.owner {
            target.shares_attempt = target.key.as_ref().is_some_and(|key| shared.contains(key));
            target.has_live_attempt = match &target.key {
                Some(key) => live.contains(key),
                None => named_invoices.contains(target.invoice.id),
            };
        }
    }
}

fn is_pending(lines: &[&ExportLine]) -> bool {
    let latest = newest(lines);
    latest.iter().any(|line| line.status == Status::Pending)
}

struct Matcher<'a> {
    export: &'a Export,
    known: &'a Known<'a>,
    /// The length to which the provider may have cut the keys.
    longest_key: usize,
    unknown_keys: BTreeSet<String>,
}

/// What the lines of one payment name.
#[derive(Default)]
struct Names<'a> {
    invoices: BTreeSet<String>,
    keys: BTreeSet<String>,
    /// A key of another ledger, or a text like a reference that no attempt has.
    foreign: Option<&'a str>,
}

impl<'a> Matcher<'a> {
    fn owner(&self, lines: &[&'a ExportLine]) -> Result<Owner<'a>, Message> {
        let id = lines[0].payment_id();
        let known = self.known;
        let holders = known.holders.get(id).map_or(&[][..], Vec::as_slice);
        let names = self.names(lines, holders);
        let mut invoices = names.invoices.clone();
        if !holders.iter().any(|holder| invoices.contains(&**holder)) {
            invoices.extend(holders.iter().map(ToString::to_string));
        }
        if invoices.is_empty() {
            let former = known.former_holders.get(id).into_iter().flatten();
            invoices.extend(former.map(ToString::to_string));
        }
        let with_state = |invoice: Invoice<'a>| (invoice, invoice.state());
        let own = invoices
            .iter()
            .filter_map(|invoice| known.invoice(invoice))
            .map(with_state)
            .find(|(_, state)| state.has_own_charges());
        if known.is_new(id) {
            self.refuse_second_id(lines, own.as_ref().map(|(own, _)| own.id), &names)?;
            if own.is_none() {
                self.refuse_unread_attempt(lines, &names)?;
            }
        }
        let unstated = || self.unstated(lines, &invoices, &names).map(with_state);
        let Some((found, state)) = own.or_else(unstated) else {
            return self.not_own(lines, &names);
        };
        let state = &state;
        let invoice = found.id;
        if let Some(other) = invoices.iter().find(|other| *other != invoice) {
            let what = match holders.first() {
                Some(holder) if names.invoices.len() < 2 => {
                    let named = if **holder == *invoice { other } else { invoice };
                    format!("{id} is the payment of invoice {holder}, and cannot also pay {named}")
                }
                _ => format!("the file has {id} for two invoices, {invoice} and {other}"),
            };
            return Err(Message::new(what, CORRECT));
        }
        if let Some(foreign) = names.foreign {
            let what = format!("{foreign} is no attempt of invoice {invoice}");
            return Err(Message::new(what, CORRECT));
        }
        if self.export.broken_payments.contains(id) {
            let what = format!("another line of {id} cannot be read, and may be newer");
            return Err(Message::new(what, "correct that line"));
        }
        if holders.is_empty() && lines.iter().all(|line| line.invoice_id().is_empty()) {
            self.refuse_cut_key(lines)?;
        }
        let recorded = attempts(state)
            .iter()
            .filter(|attempt| attempt.payment_ids.iter().any(|payment| payment == id));
        let has_attempt_name = !names.keys.is_empty();
        let mut keys = names.keys;
        keys.extend(recorded.map(|attempt| attempt.key.clone()));
        if keys.is_empty() {
            // The entry of a payment that was first reported without an id has its attempt's key.
            let returned = lost(state).iter().filter(|lost| lost.payment_id == id);
            let has_entry = |key: &String| state.entry(key).is_some();
            keys.extend(returned.map(|lost| lost.key.clone()).filter(has_entry));
        }
        let key = keys.pop_first();
        if let Some((key, other)) = key.as_ref().zip(keys.first()) {
            let what = format!("{id} cannot be the payment of both {key} and {other}");
            return Err(Message::new(what, CORRECT));
        }
        Ok(Owner::Own(Target {
            invoice: found,
            is_early: state.bill.is_none(),
            key,
            inferred: None,
            has_attempt_name,
            has_live_attempt: false,
            follows_other: false,
            shares_attempt: false,
        }))
    }

    /// Returns the invoice for which the ledger would keep the lines as early news.
    fn unstated(
        &self,
        lines: &[&ExportLine],
        invoices: &BTreeSet<String>,
        names: &Names<'_>,
    ) -> Option<Invoice<'a>> {
        let known = self.known;
        // A key alone may be cut, unless a restore explains why the ledger lacks its invoice.
        let is_named = known.is_restored
            || !known.is_new(lines[0].payment_id())
            || lines.iter().any(|line| !line.invoice_id().is_empty());
        let are_unstated = invoices.iter().all(|id| known.unstated(id).is_some());
        let invoice = known.unstated(invoices.first()?);
        invoice.filter(|_| is_named && are_unstated && names.foreign.is_none())
    }

    /// Refuses lines that match no own invoice, although a cell has one of our references or keys.
    fn refuse_unread_attempt(
        &self,
        lines: &[&ExportLine],
        names: &Names<'_>,
    ) -> Result<(), Message> {
        let cells = lines.iter().flat_map(|line| line.cells());
        for word in cells.flat_map(words) {
            let Some(invoice) = self.known.invoice_of_attempt(word) else {
                continue;
            };
            let is_read = !names.keys.is_empty() && names.invoices.contains(invoice.as_str());
            if !is_read {
                return Err(Message::new(
                    format!("it matches nothing, but has {word}, which names invoice {invoice}"),
                    "make that its reference, in the file or with --columns",
                ));
            }
        }
        Ok(())
    }

    fn names(&self, lines: &[&'a ExportLine], holders: &[Rc<str>]) -> Names<'a> {
        let mut names = Names::default();
        for line in lines {
            if !line.invoice_id().is_empty() {
                names.invoices.insert(line.invoice_id().to_owned());
            }
            if !line.has_attempt_name() {
                continue;
            }
            let holders = holders.iter().map(|holder| &**holder);
            let states: Vec<_> = holders
                .chain([line.invoice_id()])
                .filter_map(|invoice| self.known.invoice(invoice))
                .map(Invoice::state)
                .collect();
            for name in line.attempt_names() {
                let is_cut = |key: &String| key.len() > name.len() && key.starts_with(name);
                let mut own_attempts = states.iter().flat_map(attempts);
                if own_attempts.any(|attempt| is_cut(&attempt.key)) {
                    continue;
                }
                let key = match IdempotencyKey::parse(name) {
                    Ok(key) => Some(key).filter(|key| key.ledger == self.known.id),
                    Err(_) if is_reference(name) => self.known.key_of(name, line.invoice_id()),
                    // The column has the provider's or the shop's own texts too.
                    Err(_) => continue,
                };
                match key {
                    Some(key) => {
                        names.invoices.insert(key.invoice.to_string());
                        names.keys.insert(key.to_string());
                    }
                    None => names.foreign = Some(name),
                }
            }
        }
        names
    }

    /// Refuses a new id beside that of a recorded payment. Some providers have two ids for one
    /// payment, and some give a chargeback a line with an id of its own. `own` is the invoice that
    /// the lines name. Its new payment may refer to another invoice's, whose card it uses.
    fn refuse_second_id(
        &self,
        lines: &[&ExportLine],
        own: Option<&str>,
        names: &Names<'_>,
    ) -> Result<(), Message> {
        // The description of a new attempt's payment may mention an earlier one.
        let words_max = if names.keys.is_empty() { usize::MAX } else { 1 };
        let cells = lines.iter().flat_map(|line| line.cells());
        for cell in cells.flat_map(|cell| words(cell).take(words_max)) {
            if let Some(invoice) = self.known.mentioned.get(cell)
                && own.is_none_or(|own| *own == **invoice)
            {
                return Err(Message::new(
                    format!("it also has {cell}, which is a payment of invoice {invoice}"),
                    "if it is about that payment, make that id its payment_id, in the file or with \
                     --columns; otherwise clear that cell",
                ));
            }
        }
        Ok(())
    }

    /// Refuses a key that may be the start of an unknown attempt's. For example, a provider cuts
    /// `shop.1.inv-61` to the key of `inv-6`.
    fn refuse_cut_key(&self, lines: &[&ExportLine]) -> Result<(), Message> {
        let names = lines.iter().flat_map(|line| line.attempt_names());
        for name in names.filter(|name| name.len() == self.longest_key.max(CUT_CHARS_MIN)) {
            let mut longer = self.unknown_keys.range(name.to_owned()..);
            if let Some(key) = longer.find(|key| *key != name)
                && key.starts_with(name)
            {
                return Err(Message::new(
                    format!("the provider may have cut {key} to {name}"),
                    "add the column invoice_id, or resolve these invoices one by one",
                ));
            }
        }
        Ok(())
    }

    /// Tells another sale of the shop from a payment whose invoice the ledger lacks. The ledger
    /// would permit a second charge of such an invoice.
    fn not_own(&self, lines: &[&ExportLine], names: &Names<'_>) -> Result<Owner<'a>, Message> {
        let known = self.known;
        // After a restore, a failure must use up the number of its attempt.
        if !known.is_restored && lines.iter().all(|line| line.status == Status::Failed) {
            return Ok(Owner::Other);
        }
        let is_pending = is_pending(lines);
        let may_be_own = known.is_restored || !names.keys.is_empty();
        for invoice in &names.invoices {
            let uncalled =
                || format!("no application has called charge_once for invoice {invoice}");
            let state = known.invoice(invoice).map(Invoice::state);
            let refusal = match &state {
                None if may_be_own || is_pending => {
                    Message::new(format!("the ledger lacks invoice {invoice}"), STATE_FIRST)
                }
                Some(state) if is_uncharged(state) && (may_be_own || is_pending) => {
                    Message::new(uncalled(), STATE_FIRST)
                }
                // To record the payment here would take the invoice away from the workers.
                Some(state) if is_uncharged(state) && !is_for_workers(state) => {
                    let next = format!(
                        "{STATE_FIRST}; otherwise record it with billingctl invoice paid, under the payment's id"
                    );
                    Message::new(uncalled(), next)
                }
                None | Some(_) => continue,
            };
            let is_recorded = known.holders.contains_key(lines[0].payment_id());
            if is_pending || !is_recorded {
                return Err(refusal);
            }
        }
        match names.foreign {
            Some(name) if is_reference(name) && (known.is_restored || is_pending) => {
                let what = format!("no invoice of the ledger has the reference {name}");
                Err(Message::new(what, STATE_FIRST))
            }
            _ => Ok(Owner::Other),
        }
    }
}

/// Whether no worker and no application has begun an attempt. A transfer takes a number too, so the
/// count of attempts does not tell.
fn is_uncharged(state: &InvoiceFacts) -> bool {
    state.last_account.is_none() && state.open_attempt.is_none()
}

fn is_for_workers(state: &InvoiceFacts) -> bool {
    state.source.is_some() || state.order.is_some()
}

/// Gives the unknown attempt's key to a payment that names only its invoice, if the invoice has no
/// other payment that may be this attempt's.
fn infer_attempts(payments: &mut [Payment<'_>], known: &Known<'_>, zone: &TimeZone) {
    let mut candidates: HashMap<&str, Vec<usize>> = HashMap::new();
    for (place, payment) in payments.iter().enumerate() {
        match &payment.owner {
            Owner::Own(target) if known.has_unknown_attempt(target.invoice.id) => {
                let state = target.invoice.state();
                let Some(attempt) = unknown_attempt(&state) else {
                    continue;
                };
                let is_failed = payment
                    .lines
                    .iter()
                    .all(|line| line.status == Status::Failed);
                let is_candidate = match &target.key {
                    Some(key) => *key == attempt.key,
                    None => !is_failed && !has_own_entry(&state, payment.id),
                };
                if is_candidate {
                    let invoice = target.invoice.id;
                    candidates.entry(invoice).or_default().push(place);
                }
            }
            Owner::Refused(_) => {
                for line in &payment.lines {
                    candidates.entry(line.invoice_id()).or_default().push(place);
                }
            }
            Owner::Own(_) | Owner::Other => {}
        }
    }
    for places in candidates.into_values() {
        let [place] = places[..] else {
            continue;
        };
        let Payment { id, lines, owner } = &mut payments[place];
        if let Owner::Own(target) = owner
            && target.key.is_none()
            && known.is_new(id)
            && let Some(key) = fitting_key(lines, &target.invoice.state(), zone)
        {
            target.key = Some(key);
            target.inferred = Some(Inferred::Unknown);
        }
    }
}

/// Gives a new payment that names only its invoice the key of the attempt that has paid its amount.
/// The ledger then takes the first id for a payment that has none, and asks about any further one.
fn infer_paid_attempts(payments: &mut [Payment<'_>], known: &Known<'_>) {
    for Payment { id, lines, owner } in payments {
        let Owner::Own(target) = owner else {
            continue;
        };
        if target.key.is_some() || !known.is_new(id) || has_failed(lines) {
            continue;
        }
        let state = &target.invoice.state();
        if state.open_attempt.is_some() {
            continue;
        }
        let paid: Vec<_> = attempts(state)
            .iter()
            .filter_map(|attempt| Some((attempt, entry_of(state, attempt)?)))
            .collect();
        let without_id: Vec<_> = paid
            .iter()
            .filter(|(attempt, _)| lacks_id(state, attempt))
            .collect();
        let found = match without_id[..] {
            [(attempt, entry)] if fits_entry(lines, state, entry) => {
                Some((attempt, Inferred::WithoutId))
            }
            [] if !is_pending(lines) => paid
                .iter()
                .rfind(|(_, entry)| lines[0].amount.is_none() || fits_entry(lines, state, entry))
                .map(|(attempt, _)| (attempt, Inferred::Paid)),
            _ => None,
        };
        if let Some((attempt, inferred)) = found {
            target.key = Some(attempt.key.clone());
            target.inferred = Some(inferred);
        }
    }
}

/// Returns the entry of the attempt's payment, even if a bank has returned it.
pub fn entry_of<'a>(state: &'a InvoiceFacts, attempt: &v1::OwnAttempt) -> Option<&'a EntryFacts> {
    let returned = lost(state).iter().filter(|lost| lost.key == attempt.key);
    let ids = attempt.payment_ids.iter().chain([&attempt.key]);
    ids.chain(returned.map(|lost| &lost.payment_id))
        .filter_map(|id| state.entry(id))
        .find(|entry| !entry.is_void())
}

/// Whether the attempt has a payment, and no report has named the provider's id of it.
pub fn lacks_id(state: &InvoiceFacts, attempt: &v1::OwnAttempt) -> bool {
    let is_named = || lost(state).iter().any(|lost| lost.key == attempt.key);
    attempt.payment_ids.is_empty()
        && state
            .entry(&attempt.key)
            .is_some_and(|entry| !entry.struck || !(entry.is_void() || is_named()))
}

/// Whether the lines have the amount of this payment. A return or a refund may have less.
fn fits_entry(lines: &[&ExportLine], state: &InvoiceFacts, entry: &EntryFacts) -> bool {
    lines
        .iter()
        .all(|line| match (line.status, minor(line, state)) {
            (Status::Reversed, _) => true,
            (Status::Returned | Status::Refunded, Ok(Some(amount))) => amount <= entry.amount,
            (_, amount) => amount == Ok(Some(entry.amount)),
        })
}

/// Returns the key of the unknown attempt, if the payment has succeeded or is pending, has the
/// amount that is due, and is not older than the attempt's day.
fn fitting_key(lines: &[&ExportLine], state: &InvoiceFacts, zone: &TimeZone) -> Option<String> {
    let attempt = unknown_attempt(state)?;
    let day = began_at(attempt)?.to_zoned_datetime(zone.clone()).date();
    let fits = |line: &&ExportLine| {
        matches!(line.status, Status::Succeeded | Status::Pending)
            && minor(line, state).is_ok_and(|minor| minor == Some(state.sums().due))
            && line.date.is_some_and(|date| date.day >= day)
    };
    let may_be_earlier = attempts(state)
        .iter()
        .filter(|earlier| lacks_id(state, earlier))
        .filter_map(|earlier| entry_of(state, earlier))
        .any(|entry| !entry.struck && fits_entry(lines, state, entry));
    (lines.iter().all(fits) && !may_be_earlier).then(|| attempt.key.clone())
}

/// Whether the ledger has this payment as that of an attempt which has ended.
pub fn has_own_entry(state: &InvoiceFacts, payment_id: &str) -> bool {
    state.entry(payment_id).is_some_and(|entry| entry.own)
}

impl Target<'_> {
    /// Whether the payment belongs to the attempt that has no outcome yet. `state` is its invoice's.
    pub fn is_of_open_attempt(&self, state: &InvoiceFacts) -> bool {
        let open = state.open_attempt.as_ref();
        open.is_some_and(|open| Some(&open.idempotency_key) == self.key.as_ref())
    }
}
