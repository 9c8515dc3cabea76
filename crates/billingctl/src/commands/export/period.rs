//! Checks an operator's statement that an export is complete, and decides which unknown attempts it
//! ends as not charged. Calls nothing.

use std::collections::{BTreeMap, HashMap, HashSet};

use billing_explain::typed::{currencies, folded};
use billing_types::{Currency, limits::REFERENCE_LENGTH};
use jiff::{Timestamp, ToSpan, civil::Date, tz::TimeZone};

use super::ledger::{Invoice, Known, Period, attempts, began_at, pending, unknown_attempt};
use super::lines::{has_failed, newest};
use super::matching::{CUT_CHARS_MIN, Owner, Payment, has_own_entry};
use super::search::timestamp;
use crate::{
    failure::Problem,
    invoices::{Export, ExportLine, Status},
    output::InvoiceFacts,
    text::counted,
};

/// Payments that one message names.
const NAMED_MAX: usize = 5;

/// What the statement means for an unknown attempt.
pub enum Verdict {
    /// It has not charged.
    End,
    /// The period does not cover it, for this reason.
    Outside(&'static str),
    /// It may have charged, for this reason.
    Doubt(String),
}

/// Refuses the statement if the file cannot be complete, or cannot show an unknown payment.
pub fn check_file(name: &str, export: &Export) -> Result<(), Problem> {
    if let Some(first) = export.broken.first() {
        return Err(Problem::refused(
            format!(
                "{name} proves nothing with {} that cannot be read; line {}: {}",
                counted(export.broken.len() as u64, "line"),
                first.line,
                first.reason
            ),
            "nothing changed; correct the file. --dry-run without the period lists all such lines",
        ));
    }
    if !export.names_attempts {
        return Err(Problem::refused(
            format!("{name} has no column that would show the payment of an unknown attempt"),
            "nothing changed; name the column for reference, key or invoice_id with --columns",
        ));
    }
    Ok(())
}

/// Refuses the statement if the file lacks these payments, each with its invoice.
pub fn check_payments(name: &str, lacking: &[(String, String)]) -> Result<(), Problem> {
    let lacking: Vec<_> = lacking
        .iter()
        .map(|(payment, invoice)| format!("{payment} of invoice {invoice}"))
        .collect();
    if lacking.is_empty() {
        return Ok(());
    }
    Err(Problem::refused(
        format!(
            "{name} is not complete: it lacks at least {} from this period, such as {}",
            counted(lacking.len() as u64, "payment"),
            lacking[..lacking.len().min(NAMED_MAX)].join(", ")
        ),
        "nothing changed; export the payments of all statuses and accounts, or state a shorter period",
    ))
}

/// Returns the unknown attempts for which the file names no payment, by invoice.
/// `refused` has a refused line for each invoice that has one.
pub fn verdicts<'a>(
    period: Period,
    known: &'a Known<'a>,
    payments: &[Payment<'_>],
    refused: &HashMap<&str, u64>,
) -> Vec<(Invoice<'a>, Verdict)> {
    let mut suspects = Suspects::new(known, payments);
    let mut answered = HashSet::new();
    for payment in payments {
        match &payment.owner {
            Owner::Own(_) | Owner::Other if has_failed(&payment.lines) => {}
            Owner::Own(target) if target.is_early => suspects.add(payment),
            Owner::Own(target) => {
                let state = &target.invoice.state();
                if target.is_of_open_attempt(state) {
                    answered.insert(target.invoice.id);
                    continue;
                }
                let is_of_earlier = target.key.is_some() || has_own_entry(state, payment.id);
                let may_run = newest(&payment.lines)[0].status == Status::Pending
                    && !state.has_payment(payment.id);
                if !is_of_earlier || may_run {
                    let invoice = target.invoice.id;
                    suspects
                        .named
                        .insert(invoice.to_owned(), payment.lines[0].line);
                }
            }
            Owner::Other | Owner::Refused(_) => suspects.add(payment),
        }
    }
    let mut verdicts = Vec::new();
    for invoice in known.with_unknown_attempt() {
        let state = &invoice.state();
        let Some(attempt) = unknown_attempt(state) else {
            continue;
        };
        let began = began_at(attempt).filter(|at| *at > period.since);
        let in_flight_until = state
            .own_charge()
            .and_then(|own| timestamp(own.in_flight_until.as_ref()?));
        let verdict = match (began, refused.get(invoice.id)) {
            (_, Some(line)) => Verdict::Doubt(format!("line {line} is refused")),
            _ if answered.contains(invoice.id) => continue,
            (None, _) => Verdict::Outside("it may have begun before the period"),
            _ if in_flight_until.is_none_or(|until| until >= period.before) => {
                Verdict::Outside("its time in flight was not over within the period")
            }
            _ if !pending(state).is_empty() => {
                Verdict::Doubt("its invoice has a pending payment".to_owned())
            }
            (Some(began), None) => match suspects.line_for(state, began) {
                Some(line) => Verdict::Doubt(format!("line {line} may be its payment")),
                None => Verdict::End,
            },
        };
        verdicts.push((invoice, verdict));
    }
    verdicts
}

/// The lines that may be the payment of an unknown attempt, although they are not matched with it.
struct Suspects<'a> {
    known: &'a Known<'a>,
    /// The invoice for each text that names an invoice with an unknown attempt, in lower case.
    names: BTreeMap<String, Vec<&'a str>>,
    /// The file has own payments, and each has its key or reference. Those columns could otherwise
    /// hold the provider's own references.
    are_attempt_names_proven: bool,
    /// The same for the invoices' ids.
    are_invoice_ids_proven: bool,
    /// For each invoice, a line that names it in some cell.
    named: HashMap<String, u64>,
    /// The cells that were looked up as the start of a name.
    starts: HashSet<String>,
    /// The newest line that names no sale, with its day, for each currency. The inner key is its
    /// amount. None: that cannot be read.
    nameless: HashMap<Currency, HashMap<Option<u128>, (Date, u64)>>,
}

impl<'a> Suspects<'a> {
    fn new(known: &'a Known<'a>, payments: &[Payment<'_>]) -> Suspects<'a> {
        let mut names: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        let mut nameless = HashMap::new();
        for invoice in known.with_unknown_attempt() {
            let state = &invoice.state();
            let of_attempts = attempts(state)
                .iter()
                .flat_map(|own| [own.key.as_str(), &own.reference]);
            for name in of_attempts.chain([invoice.id]) {
                names
                    .entry(name.to_lowercase())
                    .or_default()
                    .push(invoice.id);
            }
            names
                .entry(loose_id(invoice.id))
                .or_default()
                .push(invoice.id);
            nameless.extend(state.currency.map(|currency| (currency, HashMap::new())));
        }
        let own = payments.iter().filter_map(|payment| match &payment.owner {
            Owner::Own(target) if !target.is_early => Some((payment, target)),
            Owner::Own(_) | Owner::Other | Owner::Refused(_) => None,
        });
        let own: Vec<_> = own.collect();
        let has_id = |line: &&ExportLine| !line.invoice_id().is_empty();
        Suspects {
            known,
            names,
            are_attempt_names_proven: !own.is_empty()
                && own.iter().all(|(_, target)| target.has_attempt_name),
            are_invoice_ids_proven: !own.is_empty()
                && own
                    .iter()
                    .all(|(payment, _)| payment.lines.iter().any(has_id)),
            named: HashMap::new(),
            starts: HashSet::new(),
            nameless,
        }
    }

    fn add(&mut self, payment: &Payment<'_>) {
        let holders = self.known.holders.get(payment.id);
        for holder in holders.into_iter().flatten() {
            self.named.insert(holder.to_string(), payment.lines[0].line);
        }
        for line in &payment.lines {
            self.add_mentions(line);
            let names_other_sale = (self.are_attempt_names_proven && line.has_attempt_name())
                || (self.are_invoice_ids_proven && !line.invoice_id().is_empty());
            if holders.is_none() && !names_other_sale {
                self.add_nameless(line);
            }
        }
    }

    /// Notes the invoices whose id, key or reference stands in any cell, also cut or within a text.
    fn add_mentions(&mut self, line: &ExportLine) {
        let mut found = Vec::new();
        for cell in line.cells().chain([line.invoice_id()]) {
            let cell = cell.to_lowercase();
            let words = cell
                .split([' ', ',', ';', '=', ':', '"'])
                .map(|word| word.trim_matches(|c: char| !c.is_alphanumeric()));
            let references = cell
                .split(|c: char| !c.is_alphanumeric())
                .filter(|word| word.len() == REFERENCE_LENGTH);
            let words = words.chain(references).chain([cell.as_str()]);
            for word in words.filter(|word| !word.is_empty()) {
                found.extend(self.names.get(word).into_iter().flatten());
            }
        }
        for id in line.attempt_names().chain([line.invoice_id()]) {
            let invoices = self.names.get(&loose_id(id)).filter(|_| !id.is_empty());
            found.extend(invoices.into_iter().flatten());
        }
        for start in line.attempt_names().map(str::to_lowercase) {
            if start.len() >= CUT_CHARS_MIN && self.starts.insert(start.clone()) {
                let longer = self.names.range(start.clone()..);
                let longer = longer.take_while(|(name, _)| name.starts_with(&start));
                found.extend(longer.flat_map(|(_, invoices)| invoices));
            }
        }
        for invoice in found {
            let invoice: &&str = invoice;
            self.named.entry((*invoice).to_owned()).or_insert(line.line);
        }
    }

    fn add_nameless(&mut self, line: &ExportLine) {
        let named = currencies(line.currency());
        let day = line.date.map_or(Date::MAX, |date| date.day);
        for (currency, by_amount) in &mut self.nameless {
            if !named.is_empty() && !named.contains(currency) {
                continue;
            }
            let cell = line.amount.as_ref().and_then(|cell| cell.as_ref().ok());
            let money = cell.and_then(|cell| cell.money(Some(*currency)).ok());
            // The amount of a return or a refund need not be that of its payment.
            let money = money.filter(|_| line.status.is_of_payment());
            let newest = by_amount.entry(money.map(|money| money.minor));
            let newest = newest.or_insert((day, line.line));
            *newest = (*newest).max((day, line.line));
        }
    }

    /// Returns a line that may be the payment of the invoice's unknown attempt.
    fn line_for(&self, state: &InvoiceFacts, began: Timestamp) -> Option<u64> {
        if let Some(line) = self.named.get(state.invoice_id()) {
            return Some(*line);
        }
        // The file's zone may be a day behind.
        let first_day = began.to_zoned_datetime(TimeZone::UTC).date();
        let first_day = first_day.saturating_sub(1.day());
        let by_amount = self.nameless.get(&state.currency?)?;
        let due = state.sums().due;
        let is_in_time = |(day, _): &&(Date, u64)| *day >= first_day;
        // After any change of the balance, the attempt may have asked for another amount.
        let found = if state.entries.is_empty() && state.revision <= 1 && due > 0 {
            let amounts = [Some(u128::from(due)), None];
            amounts
                .iter()
                .filter_map(|amount| by_amount.get(amount))
                .find(is_in_time)
        } else {
            by_amount.values().filter(is_in_time).max()
        };
        found.map(|(_, line)| *line)
    }
}

/// Returns an id without what a spreadsheet or a provider may drop: letter case, punctuation and
/// leading zeros.
fn loose_id(id: &str) -> String {
    folded(id).trim_start_matches('0').to_owned()
}
