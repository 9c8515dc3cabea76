//! One invoice as the user's database shows it. Amounts are exact or refused.

use std::collections::BTreeMap;
use std::fmt;

use billing_explain::typed::{customer_id, customer_name};
use billing_types::{AmountMinor, Bill, Currency, CustomerId, FencingToken, InvoiceId, Money};
use serde::{Deserialize, Serialize};

use crate::database::{Cells, Dialect, IdType};

/// Characters of a bad value that a message shows.
const SHOWN_CHARS_MAX: usize = 40;

/// The unit of an amount in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// 1250 is 12.50 EUR.
    Minor,
    /// 12.50 is 12.50 EUR.
    Decimal,
}

/// A row as it was read.
#[derive(Clone, Debug)]
pub struct Row {
    pub id: String,
    pub state: RowState,
    /// The application asks for this money, now or on the due date.
    pub owed: bool,
    pub due_later: bool,
    /// The due date in unix seconds. It tells two invoices with one id apart.
    pub due_s: Option<i64>,
    /// The error says why the row cannot be charged.
    pub debt: Result<Debt, String>,
    /// Why the worker must not charge this valid row until the user decides.
    pub hold: Option<String>,
    pub provider_customer: Option<String>,
    pub payment_method: Option<String>,
    /// The token of the last write. `None`: no worker has written a result for this row.
    pub fence: Option<FencingToken>,
    /// The source that has written the fence. `None`: the table does not say.
    pub written_by: Option<String>,
    /// An earlier write has accepted this row as the ledger's invoice. False without a result, and
    /// in version 2 while the application has not booked the payment.
    pub is_recognised: bool,
    /// The row is open. If a worker has closed it, the application has opened it again.
    pub reopened: bool,
    /// The payment that the row shows.
    pub reference: Option<String>,
    /// The application's word for the row's state, if `billing.toml` has a query for it.
    pub status: Option<String>,
    /// The row exists, and its status says that it is neither owed, paid, failed nor archived. If it
    /// still has a payment, another row may have replaced it. [`Row::is_void`] is wider.
    pub is_voided: bool,
    /// The row is not owed, and its status is no word for open, paid, failed or void. It may be
    /// `overdue`, so the customer may still have the debt.
    pub has_unclear_status: bool,
    /// The payments that the table lists, and those that a worker has booked in it. Only
    /// `Source::add_counted` fills this and the next six fields.
    pub counted: Vec<String>,
    /// The payments that the query `payments` itself returns.
    pub lines: Vec<String>,
    /// The payments that a worker has booked, and whose return no worker has handled.
    pub booked: Vec<String>,
    /// The payments for which `on_paid` will not run, or not again.
    pub handled: Vec<String>,
    /// The payments and disputed parts that have gone back, by their ids. True: a worker has taken
    /// that money out of the table, and the row has asked for it. False: the table may still have it.
    pub returns: BTreeMap<String, bool>,
    /// The amount may be what remains after payments.
    pub is_remainder: bool,
    /// A worker has booked a payment, but the file's query `payments` returns none for the row.
    pub is_booking_gone: bool,
    pub(crate) raw: RawCells,
}

/// Cells as the database printed them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RawCells {
    pub customer: String,
    pub amount: String,
    /// All cells on which a write to result columns is based.
    pub version: String,
    /// The result of the query `payments`, if it was prefetched.
    pub payments: Option<Vec<String>>,
    /// The payment that the query `state` names. A worker's result may replace [`Row::reference`].
    pub named_payment: Option<String>,
    /// The result of the query `total`, if it was read.
    pub sums: Option<RawSums>,
}

/// The cells from which a row's sums follow, once the currency is known.
#[derive(Clone, Debug)]
pub(crate) struct RawSums {
    pub unit: Unit,
    /// The result of `total`.
    pub totals: Vec<Cells>,
    /// The result of `payments`.
    pub lines: Vec<Cells>,
    pub has_line_amounts: bool,
    /// The reference and the amount of each event whose statements have run. A return is negative.
    pub bookings: Vec<(String, String)>,
}

/// The meaning of a row's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RowState {
    Open,
    Paid,
    /// A worker has written that no further attempt follows.
    Failed,
    /// A status of the user's application, such as draft or void.
    Other,
    /// The application has no row with this id.
    Missing,
}

/// Who owes how much.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Debt {
    pub customer: CustomerId,
    pub amount: AmountMinor,
    pub currency: Currency,
}

/// The SQL for the values of an invoice.
pub(crate) struct InvoiceColumns {
    pub id: String,
    pub customer: String,
    /// Which of `id` and `customer` are [`IdType::Bytes`].
    pub binary: Vec<&'static str>,
    /// With its type.
    pub amount: (String, String),
    pub currency: String,
    pub due: Option<String>,
    pub provider_customer: Option<String>,
    pub payment_method: Option<String>,
}

impl InvoiceColumns {
    /// The result columns that [`Row::read`] expects.
    pub fn select(&self, dialect: Dialect) -> String {
        let text = |value: Option<&str>| dialect.text(value.unwrap_or("NULL"));
        let due = self.due.as_deref();
        let is_due = due.map_or("true".to_owned(), |due| dialect.is_due(due));
        let key = |name, value: &str| {
            if self.binary.contains(&name) {
                IdType::Bytes.text(dialect, value)
            } else {
                dialect.text(value)
            }
        };
        let cells = [
            key("id", &self.id),
            format!("CASE {is_due} WHEN true THEN 'due' WHEN false THEN 'later' END"),
            due.map_or(text(None), |due| dialect.due_seconds(due)),
            key("customer", &self.customer),
            dialect.amount_text(&self.amount.0, &self.amount.1),
            dialect.text(&self.currency),
            text(self.provider_customer.as_deref()),
            text(self.payment_method.as_deref()),
        ];
        cells.join(", ")
    }

    /// Returns the SQL for whether a row is due. It is true also for a row with an unreadable date,
    /// so that the row is reported.
    pub fn is_due(&self, dialect: Dialect) -> String {
        let is_due = |due: &str| format!("coalesce({}, true)", dialect.is_due(due));
        self.due.as_deref().map_or("true".to_owned(), is_due)
    }

    /// Whether a column names the provider's customer or a payment method.
    pub fn has_payer(&self) -> bool {
        self.provider_customer.is_some() || self.payment_method.is_some()
    }
}

/// The next cells of a row. NULL is the empty string.
pub(crate) fn take<const N: usize>(
    cells: &mut impl Iterator<Item = Option<String>>,
) -> [String; N] {
    std::array::from_fn(|_| cells.next().flatten().unwrap_or_default())
}

/// Returns the cell, or `None` if it is blank.
pub(crate) fn filled(cell: String) -> Option<String> {
    (!cell.trim().is_empty()).then_some(cell)
}

impl Row {
    /// Builds an open row without a result from the cells of [`InvoiceColumns::select`]. An invalid
    /// id, due date, currency, customer or amount becomes the error in `debt`.
    pub(crate) fn read(cells: &mut impl Iterator<Item = Option<String>>, unit: Unit) -> Row {
        let [id, due, due_s, customer, amount, currency] = take(cells);
        let [provider_customer, payment_method] = take(cells).map(filled);
        let debt = || {
            InvoiceId::new(&id).map_err(|error| error.to_string())?;
            if due.is_empty() {
                return Err(
                    "the due date must be a date such as 2026-12-31, or unix time".to_owned(),
                );
            }
            let currency =
                Currency::new(currency.trim()).map_err(|error| wrong(error, &currency))?;
            Ok(Debt {
                customer: customer_id(&customer)?,
                amount: exact_amount(&amount, unit, currency)
                    .map_err(|rule| wrong(rule, &amount))?,
                currency,
            })
        };
        let due_s = due_s.split('.').next().and_then(|whole| whole.parse().ok());
        Row {
            debt: debt(),
            state: RowState::Open,
            owed: true,
            due_later: due == "later",
            due_s: due_s.filter(|seconds| *seconds > 0),
            provider_customer,
            payment_method,
            raw: RawCells {
                customer,
                amount,
                ..RawCells::default()
            },
            ..Row::not_owed(id)
        }
    }

    /// A row of which only the id is known.
    pub(crate) fn not_owed(id: String) -> Row {
        Row {
            id,
            state: RowState::Other,
            owed: false,
            due_later: false,
            due_s: None,
            debt: Err("the query `owed` does not return it".to_owned()),
            hold: None,
            provider_customer: None,
            payment_method: None,
            fence: None,
            written_by: None,
            is_recognised: false,
            reopened: false,
            reference: None,
            status: None,
            is_voided: false,
            has_unclear_status: false,
            counted: Vec::new(),
            lines: Vec::new(),
            booked: Vec::new(),
            handled: Vec::new(),
            returns: BTreeMap::new(),
            is_remainder: false,
            is_booking_gone: false,
            raw: RawCells::default(),
        }
    }

    /// Returns the row for an id that the database does not have, and that `Source::rows` has
    /// therefore left out.
    pub fn missing(id: &str) -> Row {
        Row {
            state: RowState::Missing,
            ..Row::not_owed(id.to_owned())
        }
    }

    /// Whether neither the application nor billingd's tables have the id.
    pub fn has_no_trace(&self) -> bool {
        self.state == RowState::Missing && self.fence.is_none()
    }

    /// Whether the row is not owed, although its status is open or failed. The customer may then
    /// still have the debt, as after `on_failed` or with a broken join in `owed`.
    pub fn is_hidden(&self) -> bool {
        let is_open = matches!(self.status.as_deref(), Some("open" | "failed"));
        !self.owed && (is_open || self.state == RowState::Failed)
    }

    /// Whether the application has closed or deleted the row, and does not call it paid. In version
    /// 2, a closed row counts only if the query `state` has given its status.
    pub fn is_void(&self) -> bool {
        // Only version 1 reads the values of a closed row, and some of them may be invalid.
        let has_values = self.debt.is_ok()
            || self
                .raw
                .amount
                .parse()
                .is_ok_and(|amount: f64| amount > 0.0);
        let has_word = self.status.is_some() || has_values;
        self.state == RowState::Missing || (!self.owed && self.state == RowState::Other && has_word)
    }

    /// Whether the row is open with an amount of zero.
    pub fn has_nothing_left(&self) -> bool {
        self.owed && self.raw.amount.parse() == Ok(0.0)
    }

    /// Whether the row says how its customer pays.
    pub fn names_payer(&self) -> bool {
        self.provider_customer.is_some() || self.payment_method.is_some()
    }

    /// Whether the row's reference is one of these payments.
    pub fn names_any(&self, references: &[String]) -> bool {
        self.reference
            .as_ref()
            .is_some_and(|own| references.contains(own))
    }

    /// Whether a worker wrote one of these payments, and the application opened the row afterwards.
    pub fn is_reopened_after(&self, payments: &[String]) -> bool {
        (self.state != RowState::Paid || self.reopened)
            && self.fence.is_some()
            && self.names_any(payments)
    }
}

pub(crate) fn wrong(rule: impl fmt::Display, value: &str) -> String {
    let shown: String = value.chars().take(SHOWN_CHARS_MAX).collect();
    format!("{rule}, not {shown:?}")
}

fn decimal_places(unit: Unit, currency: Currency) -> usize {
    match unit {
        Unit::Minor => 0,
        Unit::Decimal => currency.decimals() as usize,
    }
}

/// Converts a number as a database prints it to minor units, without rounding. The error is the
/// rule that the number breaks.
pub(crate) fn exact_amount(
    text: &str,
    unit: Unit,
    currency: Currency,
) -> Result<AmountMinor, String> {
    let places = decimal_places(unit, currency);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = fraction.trim_end_matches('0');
    if fraction.len() > places {
        return Err(format!(
            "the amount must have at most {places} decimal places"
        ));
    }
    let digits = format!("{whole}{fraction:0<places$}");
    let minor = digits.parse().ok().filter(|_| !whole.is_empty());
    let amount = minor.and_then(|minor| AmountMinor::new(minor).ok());
    amount.ok_or_else(|| "the amount must be above zero, and at most 10^12 minor units".to_owned())
}

/// Minor units as a number in SQL.
pub(crate) fn amount_text(minor: u64, unit: Unit, currency: Currency) -> String {
    let places = decimal_places(unit, currency);
    let mut digits = format!("{:01$}", minor, places + 1);
    if places > 0 {
        digits.insert(digits.len() - places, '.');
    }
    digits
}

impl Debt {
    /// The amount, in the type of the ledger's sums.
    pub fn minor(&self) -> i64 {
        self.amount.get().cast_signed()
    }

    /// Whether both debts have the same customer and currency.
    pub fn is_like(&self, other: &Debt) -> bool {
        self.customer == other.customer && self.currency == other.currency
    }
}

impl From<&Bill> for Debt {
    fn from(bill: &Bill) -> Debt {
        Debt {
            customer: bill.customer.clone(),
            amount: bill.amount,
            currency: bill.currency,
        }
    }
}

impl fmt::Display for Debt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let money = Money::new(self.amount.get(), self.currency);
        let customer = customer_name(self.customer.as_str());
        write!(f, "{money} from customer {customer}")
    }
}
