//! Reads files of payments that customers made outside billingd, by bank transfer for example.
//! Knows no bank's format: the user names the columns.

use std::{collections::HashMap, io::Read};

use billing_explain::typed::{quoted, wrong};
use billing_sheets::{Broken, Column, Entry, Header, INVOICE_ID, Options, Row, Table, Unreadable};
use billing_types::{InvoiceId, Reference};
use jiff::{civil::Date, tz::TimeZone};

use super::columns::STATUS;
use super::payment_cells::{
    AmountCell, AmountColumn, dates, has_amounts, has_currencies, has_dates, has_marks, is_debit,
    zone_of_dates,
};
use crate::args::PaymentSheet;

const COLUMNS: [Column; 6] = [
    INVOICE_ID,
    Column::required("reference")
        .id()
        .aliases("ref refno reference* paymentreference transactionid referenz* verwendungszweck"),
    Column::optional("amount").amount().aliases(
        "amount* paidamount paymentamount total* sum gross net betrag* zahlbetrag summe umsatz",
    ),
    STATUS,
    // A proposed heading needs a confirmation, which would stop released scripts.
    Column::optional("date").ranked_by(|_| None),
    Column::optional("currency").ranked_by(|_| None),
];
// Indexes into `COLUMNS`.
const AMOUNT: usize = 2;
const STATUS_CELL: usize = 3;
const DATE: usize = 4;
const CURRENCY: usize = 5;
/// Longer files are refused: all references stay in memory, to be compared with those of every
/// invoice.
pub const PAYMENTS_MAX: usize = 100_000;

type PaymentRow = Row<{ COLUMNS.len() }>;

#[derive(Debug)]
pub struct Payment {
    pub line: u64,
    pub invoice_id: String,
    pub reference: String,
    /// None: the file has no amounts, so the line pays all that is open.
    pub amount: Option<AmountCell>,
    /// None: now.
    pub date: Option<Date>,
}

#[derive(Debug, Default)]
pub struct Payments {
    pub good: Vec<Payment>,
    pub broken: Vec<Broken>,
    /// What the user must know about the columns that were not read.
    pub notes: Vec<String>,
}

/// Reads all lines. Refuses a file with more than [`PAYMENTS_MAX`] lines, one with an unread
/// column that could change what or when its lines pay, and one with a date that has neither an
/// offset nor `zone`.
pub fn read_payments(
    input: impl Read,
    options: &Options,
    sheet: &PaymentSheet,
    zone: Option<&TimeZone>,
    today: Date,
) -> Result<Payments, Unreadable> {
    let table = Table::open_with_proposal(input, COLUMNS, options)?;
    refuse_statuses(table.header())?;
    let mut table = table.without_proposal(options)?;
    table.numbers_after_amount = sheet.numbers_after_amount;
    let mut read = Payments::default();
    let mut rows = Vec::new();
    for entry in &mut table {
        match entry? {
            Entry::Row(row) => rows.push(row),
            Entry::Broken(broken) => read.broken.push(broken),
            Entry::Skipped(_) => {}
        }
        if rows.len() + read.broken.len() > PAYMENTS_MAX {
            let reason = format!("has more than {PAYMENTS_MAX} lines; split it");
            return Err(Unreadable::Refused(reason));
        }
    }
    let header = table.header();
    check_unread(header, &rows).map_err(Unreadable::Refused)?;
    let unread = header.ignored(|_| false);
    read.notes
        .extend(unread.map(|list| format!("columns that are not read: {list}")));

    let column =
        |nth: usize| -> Vec<_> { rows.iter().map(|row| row.cells[nth].as_str()).collect() };
    let amounts = header
        .heading(AMOUNT)
        .map(|heading| {
            AmountColumn::new(heading, &column(AMOUNT), sheet.amounts, table.is_workbook())
        })
        .transpose()
        .map_err(Unreadable::Refused)?;
    zone_of_dates(header.heading(DATE), &column(DATE), zone).map_err(Unreadable::Refused)?;
    let days = dates(&column(DATE), sheet.dates, today);
    let marks: Vec<_> = header
        .unused()
        .filter(|(place, _)| amounts.is_some() && has_marks(&values(&rows, *place)))
        .collect();

    let mut first_lines = FirstLines::default();
    for (row, day) in rows.iter().zip(days) {
        let checked = check_marks(row, &marks)
            .and(day)
            .and_then(|day| payment(row, amounts.as_ref(), day))
            .and_then(|payment| first_lines.admit(payment));
        match checked {
            Ok(payment) => read.good.push(payment),
            Err(reason) => read.broken.push(Broken {
                line: row.line,
                reason,
            }),
        }
    }
    read.broken.sort_by_key(|broken| broken.line);
    Ok(read)
}

/// Refuses a column of statuses, because a failed payment must not pay its invoice.
fn refuse_statuses(header: &Header) -> Result<(), Unreadable> {
    let Some(heading) = header.heading(STATUS_CELL) else {
        return Ok(());
    };
    Err(Unreadable::Refused(format!(
        "the column {} is not checked: keep only successful payments, then pass --columns {}",
        quoted(heading),
        header.mapping.clone().with(&STATUS, "")
    )))
}

/// Fails if the amounts, their currency or the dates may stand in a column that is not read.
fn check_unread(header: &Header, rows: &[PaymentRow]) -> Result<(), String> {
    let is_open =
        |nth: usize| header.heading(nth).is_none() && !header.is_declined(COLUMNS[nth].name);
    let mapped = |nth: usize, heading| header.mapping.clone().with(&COLUMNS[nth], heading);
    let with_amounts: Vec<_> = header
        .unused()
        .filter(|(place, heading)| is_open(AMOUNT) && has_amounts(heading, &values(rows, *place)))
        .map(|(_, heading)| quoted(heading))
        .collect();
    if !with_amounts.is_empty() {
        return Err(format!(
            "the amounts may stand under {}: name the money that came in with --columns {}, or pass --columns {} if each line pays all that is open",
            with_amounts.join(" or "),
            mapped(AMOUNT, "HEADING"),
            mapped(AMOUNT, "")
        ));
    }
    if header.heading(AMOUNT).is_some()
        && is_open(CURRENCY)
        && let Some((_, heading)) = header
            .unused()
            .find(|(place, heading)| has_currencies(heading, &values(rows, *place)))
    {
        return Err(format!(
            "{} may be the currency of the amounts: pass --columns {}, or --columns {} if each is in its invoice's currency",
            quoted(heading),
            mapped(CURRENCY, heading),
            mapped(CURRENCY, "")
        ));
    }
    let with_dates: Vec<_> = header
        .unused()
        .filter(|(place, heading)| is_open(DATE) && has_dates(heading, &values(rows, *place)))
        .map(|(_, heading)| quoted(heading))
        .collect();
    if !with_dates.is_empty() {
        return Err(format!(
            "the dates may stand under {}: name the day on which the money came with --columns {}, or pass --columns {} if it all came today",
            with_dates.join(" or "),
            mapped(DATE, "HEADING"),
            mapped(DATE, "")
        ));
    }
    Ok(())
}

/// Returns the cells at this place of the file that are not empty.
fn values(rows: &[PaymentRow], place: usize) -> Vec<&str> {
    rows.iter()
        .filter_map(|row| row.all.get(place))
        .map(String::as_str)
        .filter(|cell| !cell.is_empty())
        .collect()
}

/// Fails if one of these columns marks the row as a debit. Its amount then has no minus sign.
fn check_marks(row: &PaymentRow, columns: &[(usize, &String)]) -> Result<(), String> {
    for (place, heading) in columns {
        if let Some(mark) = row.all.get(*place).filter(|mark| is_debit(mark)) {
            return Err(format!(
                "{} under {} marks money that went out; remove that column if it means something else",
                quoted(mark),
                quoted(heading)
            ));
        }
    }
    Ok(())
}

fn payment(
    row: &PaymentRow,
    amounts: Option<&AmountColumn>,
    date: Option<Date>,
) -> Result<Payment, String> {
    let [invoice_id, reference, amount, _, _, currency] = &row.cells;
    if row.is_hidden {
        return Err(
            "the row is hidden or filtered out: show the row if its money has come and is \
                    not recorded yet, or else delete it"
                .to_owned(),
        );
    }
    InvoiceId::new(invoice_id).map_err(|bound| wrong(invoice_id, &bound))?;
    Reference::new(reference).map_err(|bound| wrong(reference, &bound))?;
    Ok(Payment {
        line: row.line,
        invoice_id: invoice_id.to_owned(),
        reference: reference.to_owned(),
        amount: amounts
            .map(|column| column.cell(amount, currency))
            .transpose()?,
        date,
    })
}

/// The lines that billingctl has accepted so far. It compares each new line with them.
#[derive(Default)]
struct FirstLines {
    /// For a file without amounts: the line and the reference, by invoice.
    in_full: HashMap<String, (u64, String)>,
    /// The line, by invoice and by reference in small letters.
    with_amount: HashMap<(String, String), u64>,
}

impl FirstLines {
    /// Refuses a second payment of all that is open. Also refuses a second amount under one
    /// reference: two transfers of 40 with the same text would count as 40.
    fn admit(&mut self, payment: Payment) -> Result<Payment, String> {
        let id = &payment.invoice_id;
        let reference = payment.reference.clone();
        if payment.amount.is_some() {
            let first = *self
                .with_amount
                .entry((id.clone(), reference.to_lowercase()))
                .or_insert(payment.line);
            if first != payment.line {
                return Err(format!(
                    "line {first} has the same invoice and reference; a further transfer needs a reference of its own"
                ));
            }
        } else {
            let (first, known) = self
                .in_full
                .entry(id.clone())
                .or_insert((payment.line, reference));
            if *known != payment.reference {
                return Err(format!(
                    "duplicate invoice_id {id}, first used in line {first}"
                ));
            }
        }
        Ok(payment)
    }
}

#[cfg(test)]
mod tests {
    use billing_types::Currency;

    use super::*;

    fn read(file: &str, columns: &str) -> Result<Payments, Unreadable> {
        let options = Options {
            columns: columns.parse().unwrap_or_default(),
            ..Options::default()
        };
        let today = Date::constant(2026, 12, 31);
        let sheet = PaymentSheet::default();
        read_payments(
            file.as_bytes(),
            &options,
            &sheet,
            Some(&TimeZone::UTC),
            today,
        )
    }

    /// Describes the first line as a payment for an invoice in euros, or returns why it is none.
    fn describe(file: &str, columns: &str) -> Result<String, String> {
        let read = read(file, columns).map_err(|error| error.to_string())?;
        if let Some(broken) = read.broken.first() {
            return Err(broken.reason.clone());
        }
        let payment = &read.good[0];
        let amount = match &payment.amount {
            Some(cell) => cell.money(Currency::new("EUR").ok())?.to_string(),
            None => "all".to_owned(),
        };
        let date = payment
            .date
            .map_or("now".to_owned(), |date| date.to_string());
        Ok(format!("{amount} {date}"))
    }

    #[test]
    fn a_line_pays_what_it_says_or_is_refused() {
        // Further headings, their cells, --columns, and the payment or the words of the refusal.
        const CASES: &str = "
            amount;date       | 30.00;2026-11-27   |                       | 30.00 EUR 2026-11-27
            Haben;Tag         | +1.030,5;01.11.2026 | amount=Haben,date=Tag | 1,030.50 EUR 2026-11-01
            amount_minor      | 3000               | amount=amount_minor   | 30.00 EUR now
            amount;Valuta     | 30,00 €;27.11.2026 |                       | ! dates may stand under \"Valuta\"
            amount;Valuta     | 30,00 €;27.11.2026 | date=                 | 30.00 EUR now
            amount;date;Value | 30.00;2026-11-27;2026-11-30 |              | 30.00 EUR 2026-11-27
            Xyz               | 27.11.26           |                       | ! dates may stand under
            Booking date      | 20261127           |                       | ! dates may stand under
            Buchungsdatum     | 27. Nov            |                       | ! dates may stand under
            Note;Mandate;No   | RE 7.1;20261127;46000 |                    | all now
            date              | 2026-11-27 09:30   | date=date             | all 2026-11-27
            Date              | 2026-11-27         |                       | all 2026-11-27
            Credit            | 30.00              | amount=               | all now
            amount;status     | 30.00;failed       | amount=,status=       | all now
            amount;S/H        | 30,00;H            |                       | 30.00 EUR now
            amount;S/H        | 30,00;S            |                       | ! went out
            amount            | -30.00             |                       | ! went out
            amount;status     | 30.00;failed       |                       | ! 'status='
            Betrag            | 30,00              |                       | ! 'amount=Betrag'
            Debit;Credit      | ;30.00             |                       | ! may stand under
            Xyz               | 30,00 H            |                       | ! may stand under
            Xyz               | € 30               |                       | ! may stand under
            Paid in           | 30                 |                       | ! may stand under
            amount            | 3000               |                       | ! --amounts
            amount;Note       | ;x                 |                       | ! amount is missing
            amount;currency   | 30.00;USD          |                       | ! not in EUR
            Betrag (USD)      | 30.00              | amount=Betrag (USD)   | ! not in EUR
            amount;Munt       | 30.00;USD          |                       | ! 'currency=Munt'
            Amount ($)        | 30.00              |                       | ! not in EUR
            amount;Währung    | 30.00;USD          |                       | ! 'currency=Währung'
            amount;date       | 30.00;01/02/2026   |                       | ! --dates
            amount;date       | 30.00;2027-01-01   |                       | ! future";
        for case in CASES.lines().skip(1) {
            let cells: Vec<_> = case.split('|').map(str::trim).collect();
            let file = format!("invoice_id;reference;{}\na;t1;{}", cells[0], cells[1]);
            match (describe(&file, cells[2]), cells[3].strip_prefix("! ")) {
                (Err(refusal), Some(words)) => {
                    assert!(refusal.contains(words), "{case}: {refusal}")
                }
                (described, _) => assert_eq!(described.as_deref(), Ok(cells[3]), "{case}"),
            }
        }
    }

    #[test]
    fn a_date_needs_a_zone() {
        for (heading, cell, is_read) in [
            ("date", "2026-11-27", false),
            ("date", "2026-11-27 09:30", false),
            ("date", "2026-11-27T09:30+01:00", true),
            ("Date (UTC)", "2026-11-27", true),
            ("date", "", true),
        ] {
            let file = format!("invoice_id,reference,{heading}\na,t1,{cell}");
            let options = Options {
                columns: format!("date={heading}").parse().expect("a mapping"),
                ..Options::default()
            };
            let sheet = PaymentSheet::default();
            match read_payments(file.as_bytes(), &options, &sheet, None, Date::MAX) {
                Ok(read) => assert!(is_read && read.good.len() == 1, "{file}"),
                Err(error) => {
                    assert!(!is_read, "{file}: {error}");
                    assert!(error.to_string().contains("--time-zone"), "{error}");
                }
            }
        }
    }

    #[test]
    fn a_debit_among_other_types_is_no_payment() {
        let file = "invoice_id,reference,amount,Type\na,t1,30.00,ACH\na,t2,30.00,DEBIT";
        let refusal = describe(file, "").expect_err("a debit");
        assert!(refusal.contains("went out"), "{refusal}");
    }

    #[test]
    fn each_line_is_a_payment_or_reported_by_its_number() {
        let file = "reference,invoice_id\ntransfer 1,inv-1\n\n,inv-2\ntransfer 3,inv\t3\ntransfer 4,inv-1\n\"Smith, Ltd\",inv-5\ntransfer 1,inv-1\n";
        let read = read(file, "").expect("it has a header");
        let good = read.good.iter().map(|payment| {
            (
                payment.line,
                payment.invoice_id.as_str(),
                payment.reference.as_str(),
            )
        });
        assert_eq!(
            good.collect::<Vec<_>>(),
            [
                (2, "inv-1", "transfer 1"),
                (7, "inv-5", "Smith, Ltd"),
                (8, "inv-1", "transfer 1")
            ]
        );
        let broken: Vec<_> = read
            .broken
            .iter()
            .map(|broken| format!("{}: {}", broken.line, broken.reason))
            .collect();
        assert_eq!(
            broken,
            [
                "4: reference is missing",
                "5: invoice_id must be 1..=128 bytes of visible text without a space at either end, not \"inv\\t3\"",
                "6: duplicate invoice_id inv-1, first used in line 2",
            ]
        );
    }
}
