//! Chooses the heading to propose for each column. The lowest rank wins, and a heading without a
//! rank is never proposed. The operator confirms every proposal.

use std::iter;

use billing_explain::typed::{currencies, has_other_meaning, thousandths};
use billing_sheets::{Heading, date, is_one_of, split_offset, split_time};

use super::{
    headings::{
        COMPANY_WORDS, Kind, contains_any, may_be_running_balance, meaning, names_amount,
        names_company_currency, names_currency, names_open_amount,
    },
    statuses::{ORDER_STATUS_HEADINGS, mark_pairs},
};

/// Headings to propose if no alias is there, the best first.
const INVOICE_IDS: &str = "documentno docno billingdocument invoiceref invoicereference \
    ordernumber orderno order# orderid order bestellnummer belegfeld1 transactionnumber reference";
const CUSTOMER_IDS: &str = "billtocustomerno selltocustomerno customeraccount customercode \
    accountref clientno customeremail recipientemail billingemail emailbilling email emailaddress \
    partner invoicepartnerdisplayname contact recipient to empfanger kundenname kontakt account \
    konto";
const DUE_DATES: &str = "netduedate paymentduedate nettofalligkeit";
const PAYMENT_STATUSES: &str = "financialstatus paymentstate paidstatus";
/// Open amounts, the best first. A plain `Balance` may be that of the customer.
const OPEN_AMOUNTS: &str = "amountremaining remainingamount openbalance openamount balancedue \
    outstandingbalance outstandingamount amountoutstanding invoicebalance invoiceamountdue \
    amountdue balance outstanding offenerbetrag restbetrag";
/// Parts of the headings of payments, credits and parts of a total.
const NOT_OWED: &str = "paid payment received applied allocated collected settled refund credit \
    deposit adjust discount fee shipping subtotal quantity qty hours weight zahlung zahlt erhalten \
    eingang skonto rabatt";

/// The position of the heading in a list of [`folded`](billing_explain::typed::folded) headings.
fn position(list: &str, heading: &Heading) -> Option<u8> {
    let position = list.split(' ').position(|name| name == heading.name)?;
    position.try_into().ok()
}

fn alias_or(list: &str, heading: &Heading) -> Option<u8> {
    if heading.is_alias {
        Some(1)
    } else {
        position(list, heading).map(|position| position + 2)
    }
}

/// Shopify has the number of an order under `Name`, and its `Id` only in the order's first line.
fn is_order_name(heading: &Heading) -> bool {
    let is_shopify = |name: &String| name == "financialstatus" || name == "lineitemname";
    heading.name == "name"
        && heading.names.first().is_some_and(|name| name == "name")
        && heading.names.iter().any(is_shopify)
}

pub fn invoice_id(heading: &Heading) -> Option<u8> {
    if is_order_name(heading) {
        return Some(0);
    }
    alias_or(INVOICE_IDS, heading)
}

pub fn customer_id(heading: &Heading) -> Option<u8> {
    alias_or(CUSTOMER_IDS, heading).filter(|_| !is_order_name(heading))
}

/// Ranks an open amount before a total, and the invoice's currency before the company's. A payment,
/// a credit, a tax or a running balance has no rank.
pub fn amount(heading: &Heading) -> Option<u8> {
    let Heading { text, name, .. } = *heading;
    let meaning = meaning(text)?;
    let mut values = heading.values().peekable();
    if names_currency(text) || (values.peek().is_some() && !values.any(is_amount)) {
        return None;
    }
    let in_company_currency = names_company_currency(text);
    let is_foreign = meaning.kind == Kind::Foreign;
    if names_open_amount(text) {
        // `Open` and `Due` may be flags, or a number of days.
        let is_bare = is_one_of("open unpaid offen", name) || meaning.kind == Kind::OpenIfAmount;
        let has_fraction = heading.values().any(|value| value.contains(['.', ',']));
        if (is_bare && !has_fraction) || is_running_balance(heading) {
            return None;
        }
        return Some(match position(OPEN_AMOUNTS, heading) {
            _ if in_company_currency => 23,
            _ if is_foreign => 0,
            Some(position) => position + 1,
            None if meaning.is_certain && meaning.kind == Kind::Open => 20,
            None if meaning.is_certain => 21,
            None => 22,
        });
    }
    let includes_tax = contains_any("incl inkl brutto gross", name);
    let is_part = !includes_tax
        && (contains_any("tax vat netto excl steuer mwst", name)
            || name.starts_with("net")
            || name.ends_with("net"));
    if is_part || contains_any(NOT_OWED, name) {
        return None;
    }
    let is_known = heading.is_alias || meaning.kind == Kind::Total;
    let resembles_total = name.starts_with("umsatz") || name.contains("total");
    match meaning.kind {
        Kind::Foreign if names_amount(name) && !in_company_currency => Some(30),
        Kind::Total if meaning.is_certain && !in_company_currency => Some(31),
        Kind::Amount | Kind::Item | Kind::Total | Kind::Foreign | Kind::Status => {
            if !is_known {
                resembles_total.then_some(35)
            } else if in_company_currency {
                Some(34)
            } else if includes_tax {
                Some(32)
            } else {
                Some(33)
            }
        }
        _ => None,
    }
}

fn is_date(cell: &str) -> bool {
    let day = split_time(split_offset(cell).0).0;
    // Five digits are an amount more often than a spreadsheet's number for a day.
    day.parse::<u64>().is_err() && date(day, None).is_some()
}

fn is_amount(cell: &str) -> bool {
    thousandths(cell) != [None; 2] && !is_date(cell)
}

/// A row of what may be a statement of account. Amounts are in thousandths, without their signs.
struct StatementRow {
    balance: u64,
    /// The difference between the row's amount and its payment or credit.
    change: u64,
    /// The balance cannot be what remains of the row's amount.
    exceeds_amount: bool,
}

impl StatementRow {
    fn parse(balance: &str, amount: &str, credit: &str) -> Option<StatementRow> {
        let number = |cell: &str| thousandths(cell).into_iter().flatten().next();
        let is_negative = amount.starts_with(['-', '−', '(']) || amount.ends_with('-');
        let balance = number(balance)?;
        let amount = number(amount).unwrap_or(0);
        Some(StatementRow {
            balance,
            change: amount.abs_diff(number(credit).unwrap_or(0)),
            exceeds_amount: balance > amount || (is_negative && balance > 0),
        })
    }

    fn follows(&self, before: &StatementRow) -> bool {
        self.exceeds_amount
            && self.change > 0
            && before.balance > 0
            && before.balance.abs_diff(self.balance) == self.change
    }
}

/// Whether a balance rises or falls by the amount of a row, as in a statement of account. For
/// invoices of 80 and 50 it shows 80 and 130, and 210 would be charged.
fn is_running_balance(heading: &Heading) -> bool {
    if !may_be_running_balance(heading.text) {
        return false;
    }
    let is_row_amount = |name: &str| {
        (names_amount(name) || is_one_of("gross net debit charge charges invoiced soll", name))
            && !contains_any(NOT_OWED, name)
            && name != heading.name
    };
    let is_credit = |name: &str| contains_any("paid payment received credit haben zahlung", name);
    let is_statement = |amount_place: usize, credit_place: Option<usize>| {
        let credits = credit_place
            .into_iter()
            .flat_map(|place| heading.values_beside(place))
            .map(|(_, credit)| credit)
            .chain(iter::repeat(""));
        let rows: Vec<StatementRow> = heading
            .values_beside(amount_place)
            .zip(credits)
            .filter_map(|((balance, amount), credit)| StatementRow::parse(balance, amount, credit))
            .collect();
        // The newest row may come first.
        iter::zip(&rows, rows.iter().skip(1))
            .any(|(upper, lower)| lower.follows(upper) || upper.follows(lower))
    };
    let places = || 0..heading.names.len();
    places()
        .filter(|place| is_row_amount(&heading.names[*place]))
        .any(|amount_place| {
            is_statement(amount_place, None)
                || places()
                    .filter(|place| is_credit(&heading.names[*place]))
                    .any(|credit_place| is_statement(amount_place, Some(credit_place)))
        })
}

/// Ranks codes before signs, and the invoice's currency before the company's.
pub fn currency(heading: &Heading) -> Option<u8> {
    let values = || heading.values().map(|value| (value, currencies(value)));
    let has_codes = values().any(|(value, found)| found.len() == 1 && value.is_ascii());
    let is_named = names_currency(heading.text);
    let has_only_currencies = values().all(|(_, found)| !found.is_empty())
        && heading.values().any(|value| !has_other_meaning(value));
    // `EUR` is no heading, but a value in a file that has no header.
    if !(is_named || has_only_currencies) || !currencies(heading.text).is_empty() {
        return None;
    }
    let is_companys = contains_any(COMPANY_WORDS, heading.name);
    Some(if is_companys {
        4
    } else if !has_codes {
        3
    } else if !is_named {
        2
    } else if contains_any("invoice doc transaction order beleg rechnung", heading.name) {
        0
    } else {
        1
    })
}

/// `Due Amount`, and Xero's `Due` with amounts, are no dates.
pub fn due_at(heading: &Heading) -> Option<u8> {
    let has_amounts = heading
        .values()
        .any(|value| value.contains(['.', ',']) && is_amount(value));
    alias_or(DUE_DATES, heading).filter(|_| !has_amounts && !names_amount(heading.name))
}

/// An open amount says more about payments than the status of an order does.
pub fn status(heading: &Heading) -> Option<u8> {
    alias_or(PAYMENT_STATUSES, heading).or_else(|| {
        let rank = position(ORDER_STATUS_HEADINGS, heading)? + 10;
        let has_open_amount = heading.names.iter().any(|name| names_open_amount(name));
        (!has_open_amount).then_some(rank)
    })
}

/// A heading such as `Soll/Haben-Kennzeichen` or `Debit/Credit Ind.`.
pub fn debit_mark(heading: &Heading) -> Option<u8> {
    let names_pair = mark_pairs().any(|(debit, credit)| {
        debit.len() > 3 && heading.name.starts_with(&[debit, credit].concat())
    });
    let has_marks = !heading.values().any(is_amount);
    (heading.is_alias || (names_pair && has_marks)).then_some(0)
}
