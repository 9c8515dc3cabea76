//! Turns each line of a file of payments into the request that the command for one invoice would
//! send, after the same checks. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use billing_explain::balance::entry_amount;
use billing_explain::entry::{TypedEntry, check_against_balance, typed_date};
use billing_explain::facts::EntryFacts;
use billing_explain::slips::{NewMoney, same_money, slips};
use billing_explain::typed::TimeArg;
use billing_proto::balance::BALANCES_MAX;
use billing_proto::v1::{EntryKind, InvoiceBalance, RecordAction, RecordEntryRequest};
use billing_sheets::Totals;
use billing_types::Currency;
use jiff::{ZonedDateTime, civil::Date};

use crate::{
    cluster::Cluster,
    commands::{
        entry,
        lines::RefusedLine,
        slips::{Overrides, refusal, warnings},
    },
    failure::Problem,
    invoices::Payment,
    output::InvoiceFacts,
    packed::Packed,
    refusal::Message,
    text::{flag, id_argument, quoted},
};

/// A line that is ready to be sent.
pub struct Transfer {
    pub line: u64,
    pub invoice_id: String,
    pub reference: String,
    /// None: the line has no date.
    pub day: Option<Date>,
    pub action: RecordAction,
    /// What it adds to its invoice, in minor units. None: its amount is recorded already, or it has
    /// no amount and its invoice is unknown.
    pub new_money: Option<(u64, Currency)>,
    pub warnings: Vec<String>,
}

impl Transfer {
    /// False: it pays all that is open.
    pub fn has_amount(&self) -> bool {
        self.action.entry.iter().any(|entry| entry.amount_minor > 0)
    }

    /// Whether the ledger has this amount under this reference already.
    pub fn is_repeat(&self) -> bool {
        self.has_amount() && self.new_money.is_none()
    }
}

/// Adds up the new money. A line that stands twice counts once.
pub fn total(transfers: &[Transfer]) -> Totals {
    let mut seen = BTreeSet::new();
    let mut total = Totals::default();
    for transfer in transfers {
        if let Some((minor, currency)) = transfer.new_money
            && seen.insert((&transfer.invoice_id, &transfer.reference))
        {
            total.add(&transfer.invoice_id, minor, currency);
        }
    }
    total
}

/// The invoice and the reference of each line of a file.
pub struct References(BTreeSet<(String, String)>);

impl References {
    pub fn of(lines: &[Payment]) -> References {
        let pair = |line: &Payment| (line.invoice_id.clone(), line.reference.clone());
        References(lines.iter().map(pair).collect())
    }

    fn has(&self, invoice_id: &str, entry: &EntryFacts) -> bool {
        self.0
            .contains(&(invoice_id.to_owned(), entry.id.to_string()))
    }
}

/// The invoices that a file names, by id. None: they were not read.
pub struct Invoices(Option<BTreeMap<String, Packed<InvoiceBalance>>>);

impl Invoices {
    /// Lines without amounts need their invoices only for the sum that is shown. So only a file
    /// with amounts fails if they cannot be read.
    pub async fn read(cluster: &Cluster, lines: &[Payment]) -> Result<Invoices, Problem> {
        if lines.is_empty() {
            return Ok(Invoices(None));
        }
        let ids: Vec<_> = lines.iter().map(|line| line.invoice_id.as_str()).collect();
        let read = async {
            let client = cluster.client().await?;
            let mut by_id = BTreeMap::new();
            for ids in ids.chunks(BALANCES_MAX) {
                for (id, found) in ids.iter().zip(client.get_balances(ids, false).await?) {
                    by_id.extend(found.map(|found| ((*id).to_owned(), Packed::new(&found))));
                }
            }
            Ok(by_id)
        };
        match read.await {
            Ok(by_id) => Ok(Invoices(Some(by_id))),
            Err(problem) if lines.iter().any(|line| line.amount.is_some()) => Err(problem),
            Err(_) => Ok(Invoices(None)),
        }
    }

    pub fn are_known(&self) -> bool {
        self.0.is_some()
    }

    pub fn get(&self, id: &str) -> Option<InvoiceFacts> {
        Some(self.0.as_ref()?.get(id)?.unpack().into())
    }

    /// Returns the line's request. `in_file` are the references of its file, and `now` has the time
    /// zone of its date.
    pub fn transfer(
        &self,
        line: Payment,
        in_file: &References,
        now: &ZonedDateTime,
        other_reference: bool,
    ) -> Result<Transfer, RefusedLine> {
        let state = self.get(&line.invoice_id);
        let state = state.as_ref();
        let refused = |message: Message| RefusedLine {
            line: line.line,
            invoice_id: line.invoice_id.clone(),
            reason: message.what,
            next: message.next,
        };
        let action = action(&line, state, now).map_err(refused)?;
        let entry = action.entry.clone().unwrap_or_default();
        if let Some(state) = state {
            check_not_recorded(&line, (&entry).into(), state, in_file, now).map_err(refused)?;
        }
        let slips = state.map_or_else(Vec::new, |state| slips(state, (&entry).into()));
        let overrides = Overrides {
            other_reference,
            ..Overrides::default()
        };
        if let Some(message) = refusal(&slips, overrides) {
            return Err(refused(message));
        }
        Ok(Transfer {
            line: line.line,
            invoice_id: line.invoice_id,
            reference: line.reference,
            day: line.date,
            action,
            new_money: state.and_then(|state| new_money(state, &entry)),
            warnings: warnings(&slips, overrides),
        })
    }
}

fn new_money(state: &InvoiceFacts, entry: &RecordEntryRequest) -> Option<(u64, Currency)> {
    match entry.amount_minor {
        0 => Some((state.uncancelled_minor().unsigned_abs(), state.currency?)),
        _ if state.entry(&entry.entry_id).is_some() => None,
        minor => Some((minor.unsigned_abs(), Currency::new(&entry.currency).ok()?)),
    }
}

fn action(
    line: &Payment,
    state: Option<&InvoiceFacts>,
    now: &ZonedDateTime,
) -> Result<RecordAction, Message> {
    let date = line
        .date
        .map(|day| day.to_string().parse::<TimeArg>())
        .transpose();
    let date = date.map_err(|error| Message::new(error.to_string(), ""))?;
    let Some(amount) = &line.amount else {
        return action_in_full(line, date, now);
    };
    let Some(state) = state.filter(|state| state.is_submitted() || state.awaits_debt()) else {
        let next = "look for it: billingctl invoice list; if the id is right and its invoice comes \
                    later: billingctl invoice paid ID --reference TEXT --amount AMOUNT \
                    --even-if-unknown";
        return Err(Message::new(
            format!("invoice {} is not known", line.invoice_id),
            next,
        ));
    };
    let money = amount
        .money(state.currency)
        .map_err(|fault| Message::new(fault, ""))?;
    let typed = TypedEntry {
        kind: EntryKind::Transfer,
        reference: &line.reference,
        amount: Some(&money.to_string()),
        date,
        payment: "",
    };
    let refused = |mistake| entry::explained(&mistake, state);
    let action = typed.parse(state, now).map_err(refused)?;
    check_against_balance(state, &action).map_err(refused)?;
    Ok(action)
}

/// Fails if the invoice may have this money already, under another reference. For example, a clerk
/// has typed 40 as "transfer 4711", and the bank's statement has them as "SEPA 88213".
///
/// An entry that another line of the file names is other money, because the file shows both. So a
/// file with two transfers of 40 on one day can be run again after an interruption.
fn check_not_recorded(
    line: &Payment,
    new: NewMoney<'_>,
    state: &InvoiceFacts,
    in_file: &References,
    now: &ZonedDateTime,
) -> Result<(), Message> {
    let mut same = same_money(state, new, line.date, now.time_zone());
    let Some(known) = same.find(|entry| !in_file.has(&line.invoice_id, entry)) else {
        return Ok(());
    };
    let what = format!(
        "this may be the money that is recorded already as {}, with {}",
        quoted(known.id.as_str()),
        entry_amount(known)
    );
    let date = line.date.map(|day| format!(" --date {day}"));
    let is_same_id = known.id.as_str().to_lowercase() == line.reference.to_lowercase();
    let other_reference = if is_same_id { " --other-reference" } else { "" };
    let next = format!(
        "if it is, delete this line; only if the money has come twice: billingctl invoice paid {} \
         {} --amount {}{} --second-transfer{other_reference}",
        id_argument(&line.invoice_id),
        flag("--reference", &line.reference),
        quoted(&entry_amount(known)),
        date.unwrap_or_default()
    );
    Err(Message::new(what, next))
}

/// Builds a request without an amount. The leader checks it, and records all that is open.
fn action_in_full(
    line: &Payment,
    date: Option<TimeArg>,
    now: &ZonedDateTime,
) -> Result<RecordAction, Message> {
    let date = date.map(|date| typed_date(date, now)).transpose();
    let date = date.map_err(|mistake| Message::new(mistake.to_string(), ""))?;
    let mut entry = RecordEntryRequest::new(&line.invoice_id, &line.reference, EntryKind::Transfer);
    entry.at = date.as_ref().map(|date| date.at);
    let mut action = RecordAction::new(entry);
    action.day = date.map(|date| date.day).unwrap_or_default();
    Ok(action)
}
