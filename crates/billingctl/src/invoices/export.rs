//! Reads a payment provider's export, in which each line is the status of a payment. Knows no
//! provider's format: the user names the columns.

use std::{collections::HashSet, fmt, io::Read};

use billing_explain::typed::{folded, quoted, wrong};
use billing_sheets::{
    Broken, Column, Entry, Header, Options, Table, Unreadable, is_one_of, split_offset, split_time,
};
use billing_types::Reference;
use jiff::{
    Timestamp, ToSpan,
    civil::{Date, Time},
    tz::TimeZone,
};

use super::cells::Cells;
use super::payment_cells::{AmountCell, AmountColumn, dates, has_currencies, zone_of_dates};
use super::payments::PAYMENTS_MAX;
use crate::args::PaymentSheet;

const COLUMNS: [Column; 9] = [
    Column::required("payment_id")
        .id()
        .aliases("id payment transactionid chargeid pspreference"),
    Column::required("status").aliases("state paymentstatus transactionstatus recordtype"),
    Column::expected("date").aliases("date* created* updated* bookingdate time timestamp datum"),
    Column::expected("amount")
        .amount()
        .aliases("amountminor amountcents gross mainamount betrag"),
    Column::optional("currency").aliases("currencycode maincurrency wahrung"),
    Column::optional("reference")
        .id()
        .aliases("ref merchantreference referenceid referenz"),
    Column::optional("key").id().aliases("idempotencykey"),
    Column::optional("invoice_id")
        .id()
        .aliases("invoice invoiceno invoicenum*"),
    Column::optional("return_id")
        .id()
        .aliases("refundid disputeid chargebackid"),
];
// Indexes into `COLUMNS`.
const PAYMENT: usize = 0;
const STATUS: usize = 1;
const DATE: usize = 2;
const AMOUNT: usize = 3;
const CURRENCY: usize = 4;
const REFERENCE: usize = 5;
const KEY: usize = 6;
const INVOICE: usize = 7;
const RETURN: usize = 8;

/// The words for each status, folded. Words whose meaning differs between providers are left out,
/// such as `disputed`, unless all of their meanings are safe as "pending".
const STATUS_WORDS: [(Status, &str); 6] = [
    (
        Status::Succeeded,
        "succeeded success successful paid paidout settled captured complete completed confirmed",
    ),
    (
        Status::Pending,
        "pending processing submitted pendingsubmission pendingcustomerapproval received \
         authorised authorized sentforsettle",
    ),
    (
        Status::Failed,
        "failed declined refused cancelled canceled expired customerapprovaldenied",
    ),
    (Status::Returned, "returned chargeback chargedback"),
    (Status::Refunded, "refunded"),
    (Status::Reversed, "reversed"),
];
/// In a column of types, these words mark a line that is no payment.
const MONEY_BACK_TYPES: &str = "refund paymentrefund return chargeback dispute reversal";
/// A column whose folded heading contains such a word has the money of a payment that has gone back.
const MONEY_BACK_HEADINGS: [(Status, &str); 2] = [
    (Status::Refunded, "refunded refunds refundamount"),
    (
        Status::Returned,
        "disputedamount amountdisputed disputeamount chargedback chargebackamount",
    ),
];

/// The text of a line.
#[derive(Debug)]
struct ExportRow {
    /// In the order of [`COLUMNS`].
    read: Cells,
    /// In the order of the file.
    all: Cells,
}

impl ExportRow {
    /// Returns the cell in one of the [`COLUMNS`]. Empty if the file lacks that column.
    fn cell(&self, nth: usize) -> &str {
        self.read.get(nth).unwrap_or_default()
    }

    fn return_id(&self) -> &str {
        match self.cell(RETURN) {
            id if id == self.cell(PAYMENT) => "",
            id => id,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Pending,
    Succeeded,
    Failed,
    Returned,
    Refunded,
    /// The return or the refund with the line's `return_id` is undone.
    Reversed,
}

impl Status {
    pub fn word(self) -> &'static str {
        match self {
            Status::Pending => "pending",
            Status::Succeeded => "succeeded",
            Status::Failed => "failed",
            Status::Returned => "returned",
            Status::Refunded => "refunded",
            Status::Reversed => "reversed",
        }
    }

    /// Whether it is a status of the payment itself.
    pub fn is_of_payment(self) -> bool {
        matches!(self, Status::Pending | Status::Succeeded | Status::Failed)
    }

    pub fn is_money_back(self) -> bool {
        matches!(self, Status::Returned | Status::Refunded)
    }
}

/// The date of a line.
#[derive(Clone, Copy, Debug)]
pub struct Dated {
    pub day: Date,
    /// None: the line has no time.
    pub time: Option<Timestamp>,
    /// The time itself, or else the start of the day.
    pub earliest: Timestamp,
    /// The time itself, or else the end of the day.
    pub latest: Timestamp,
}

impl fmt::Display for Dated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.time {
            Some(time) => write!(f, "{time:.0}"),
            None => write!(f, "{}", self.day),
        }
    }
}

/// A sum that has gone back, in a column of a payment's own line.
#[derive(Debug)]
pub struct MoneyBackCell {
    /// Returned or refunded.
    pub status: Status,
    /// None: it cannot be read.
    pub amount: Option<AmountCell>,
    /// The cell and its heading, for a message.
    pub text: String,
}

#[derive(Debug)]
pub struct ExportLine {
    pub line: u64,
    pub status: Status,
    pub date: Option<Dated>,
    /// None: the file has no amounts. An error matters only for an own payment.
    pub amount: Option<Result<AmountCell, String>>,
    /// Why the line may be money that went back, although its status is that of a payment.
    pub doubt: Option<String>,
    pub money_back: Vec<MoneyBackCell>,
    row: ExportRow,
}

impl ExportLine {
    pub fn payment_id(&self) -> &str {
        self.row.cell(PAYMENT)
    }

    /// May be empty.
    pub fn currency(&self) -> &str {
        self.row.cell(CURRENCY)
    }

    /// The cells for the reference and the key that are not empty. Either may hold the other.
    pub fn attempt_names(&self) -> impl Iterator<Item = &str> {
        let names = [REFERENCE, KEY].map(|nth| self.row.cell(nth));
        names.into_iter().filter(|name| !name.is_empty())
    }

    pub fn has_attempt_name(&self) -> bool {
        self.attempt_names().next().is_some()
    }

    /// May be empty.
    pub fn invoice_id(&self) -> &str {
        self.row.cell(INVOICE)
    }

    /// The id of the return or the refund. Empty: it has none of its own.
    pub fn return_id(&self) -> &str {
        self.row.return_id()
    }

    /// All cells, also those of the columns that are not read.
    pub fn cells(&self) -> impl Iterator<Item = &str> {
        self.row.all.iter()
    }
}

#[derive(Debug, Default)]
pub struct Export {
    pub lines: Vec<ExportLine>,
    pub broken: Vec<Broken>,
    /// The payment ids that the broken lines may have.
    pub broken_payments: HashSet<String>,
    /// Whether the file has a column for the reference, the key or the invoice id.
    pub names_attempts: bool,
    /// What the user must know about the columns that were not read.
    pub notes: Vec<String>,
}

/// Reads all lines. `zone` is that of dates without an offset. Refuses a file with more than
/// [`PAYMENTS_MAX`] lines, and one with a date whose zone is not known.
pub fn read_export(
    input: impl Read,
    options: &Options,
    sheet: &PaymentSheet,
    zone: Option<&TimeZone>,
    today: Date,
) -> Result<Export, Unreadable> {
    let mut table = Table::open(input, COLUMNS, options)?;
    table.numbers_after_amount = sheet.numbers_after_amount;
    let mut export = Export::default();
    let mut numbers = Vec::new();
    let mut rows = Vec::new();
    while let Some(entry) = table.next() {
        match entry? {
            Entry::Row(row) => {
                numbers.push(row.line);
                rows.push(ExportRow {
                    read: Cells::new(&row.cells),
                    all: Cells::new(&row.all),
                });
            }
            Entry::Broken(broken) => {
                export.broken.push(broken);
                export.broken_payments.extend(table.broken_ids().to_vec());
            }
            Entry::Skipped(_) => {}
        }
        if rows.len() + export.broken.len() > PAYMENTS_MAX {
            let reason = format!("has more than {PAYMENTS_MAX} lines; export a shorter period");
            return Err(Unreadable::Refused(reason));
        }
    }
    let header = table.header();
    check_currency(header, &rows).map_err(Unreadable::Refused)?;
    let unread = header.ignored(|_| false);
    export
        .notes
        .extend(unread.map(|list| format!("columns that are not read: {list}")));
    export.names_attempts = [REFERENCE, KEY, INVOICE]
        .into_iter()
        .any(|nth| header.heading(nth).is_some());

    let column = |nth: usize| -> Vec<_> { rows.iter().map(|row| row.cell(nth)).collect() };
    let amounts = header
        .heading(AMOUNT)
        .map(|heading| {
            AmountColumn::new(heading, &column(AMOUNT), sheet.amounts, table.is_workbook())
        })
        .transpose()
        .map_err(Unreadable::Refused)?;
    // The provider's day may be ahead of ours.
    let days = dates(&column(DATE), sheet.dates, today.saturating_add(1.day()));
    let zone =
        zone_of_dates(header.heading(DATE), &column(DATE), zone).map_err(Unreadable::Refused)?;
    export.lines.reserve_exact(rows.len());
    for ((line, row), day) in numbers.into_iter().zip(rows).zip(days) {
        let payment_id = row.cell(PAYMENT).to_owned();
        let read = day
            .and_then(|day| {
                day.map(|day| dated(row.cell(DATE), day, zone.as_ref()))
                    .transpose()
            })
            .and_then(|date| export_line(line, row, header, amounts, date));
        match read {
            Ok(line) => export.lines.push(line),
            Err(reason) => {
                export.broken.push(Broken { line, reason });
                export.broken_payments.insert(payment_id);
            }
        }
    }
    export.broken.sort_by_key(|broken| broken.line);
    Ok(export)
}

/// Fails if the currency of the amounts may stand in a column that is not read.
fn check_currency(header: &Header, rows: &[ExportRow]) -> Result<(), String> {
    let currency = &COLUMNS[CURRENCY];
    if header.heading(AMOUNT).is_none()
        || header.heading(CURRENCY).is_some()
        || header.is_declined(currency.name)
    {
        return Ok(());
    }
    for (place, heading) in header.unused() {
        let cells = rows.iter().filter_map(|row| row.all.get(place));
        let cells: Vec<_> = cells.filter(|cell| !cell.is_empty()).collect();
        if has_currencies(heading, &cells) {
            return Err(format!(
                "{} may be the currency of the amounts: pass --columns {}, or --columns {} if each is in its invoice's currency",
                quoted(heading),
                header.mapping.clone().with(currency, heading),
                header.mapping.clone().with(currency, "")
            ));
        }
    }
    Ok(())
}

fn dated(cell: &str, day: Date, zone: Option<&TimeZone>) -> Result<Dated, String> {
    let (local, offset) = split_offset(cell);
    let zone = offset
        .map(TimeZone::fixed)
        .or(zone.cloned())
        .ok_or_else(|| wrong(cell, &"date must have a time zone"))?;
    let at = |time| {
        zone.to_timestamp(day.to_datetime(time))
            .map_err(|_| wrong(cell, &"date must be a day such as 2026-12-01"))
    };
    // Exports add midnight to a date that has no time.
    let time = Some(split_time(local).1).filter(|time| *time != Time::midnight());
    let time = time.map(at).transpose()?;
    Ok(Dated {
        day,
        time,
        earliest: time.unwrap_or(at(Time::midnight())?),
        latest: time.unwrap_or(at(Time::MAX)?),
    })
}

fn export_line(
    line: u64,
    row: ExportRow,
    header: &Header,
    amounts: Option<AmountColumn>,
    date: Option<Dated>,
) -> Result<ExportLine, String> {
    let payment_id = row.cell(PAYMENT);
    let word = row.cell(STATUS);
    let currency = row.cell(CURRENCY);
    let return_id = row.return_id();
    Reference::new(payment_id).map_err(|_| {
        let bound = "payment_id must be 1..=128 bytes of visible text";
        wrong(payment_id, &bound)
    })?;
    let known = STATUS_WORDS
        .iter()
        .find(|(_, words)| is_one_of(words, word));
    let Some(&(status, _)) = known else {
        let bound = "status must be succeeded, pending, failed, returned, refunded or reversed";
        return Err(wrong(word, &bound));
    };
    let mut doubt = None;
    let mut amount = row.cell(AMOUNT);
    let unsigned = without_sign(amount);
    if status.is_money_back() {
        amount = &unsigned;
    } else if status == Status::Reversed {
        // Some providers have this word for a chargeback.
        if return_id.is_empty() || amount.replace(",-", ",00") != unsigned {
            let rule = "reversed means that a return or a refund is undone, and needs its \
                        return_id and no negative amount; write returned for a chargeback";
            return Err(rule.to_owned());
        }
    } else if !return_id.is_empty() {
        doubt = Some(format!("it has the return_id {}", quoted(return_id)));
    } else {
        doubt = header.unused().find_map(|(place, heading)| {
            let cell = row.all.get(place)?;
            is_one_of(MONEY_BACK_TYPES, cell)
                .then(|| format!("it has {} under {}", quoted(cell), quoted(heading)))
        });
    }
    let money_back = header
        .unused()
        .filter_map(|(place, heading)| {
            let cell = row.all.get(place)?;
            let amount = || amounts?.cell(&without_sign(cell), currency).ok();
            Some(MoneyBackCell {
                status: money_back_under(heading, cell)?,
                amount: amount(),
                text: format!("{} under {}", quoted(cell), quoted(heading)),
            })
        })
        .collect();
    Ok(ExportLine {
        line,
        status,
        date,
        amount: amounts.map(|column| column.cell(amount, currency)),
        doubt,
        money_back,
        row,
    })
}

fn without_sign(amount: &str) -> String {
    amount
        .replace(",-", ",00")
        .replace(['-', '−', '(', ')'], "")
}

/// Returns how money has gone back, if the cell has a sum above zero under such a heading.
fn money_back_under(heading: &str, cell: &str) -> Option<Status> {
    if !cell.contains(|c| matches!(c, '1'..='9')) {
        return None;
    }
    let heading = folded(heading);
    let is_named = |words: &str| words.split(' ').any(|word| heading.contains(word));
    let found = MONEY_BACK_HEADINGS
        .iter()
        .find(|(_, words)| is_named(words));
    found
        .map(|(status, _)| *status)
        .filter(|_| !heading.contains("date"))
}
