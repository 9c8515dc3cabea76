//! Works out what a row still owes, from the columns that `--columns` does not name: payments, open
//! amounts, and marks such as a date of payment. Columns that disagree raise a *question*: the row
//! is not charged until the operator corrects it or ignores the column.

use billing_explain::typed::{folded, quoted};
use billing_sheets::{Header, Mapping, date, is_one_of, split_offset, split_time};

use super::{
    columns::{AMOUNT, STATUS, STATUS_CELL},
    headings::{
        Kind, Meaning, contains_any, currency_in, may_be_running_balance, meaning,
        names_company_currency, names_open_amount,
    },
    notation::names_minor_units,
    statuses::{
        AFTER_PAID, CREDITS, MAYBE_PAID, NO, NOTHING, ORDER_STATUS_HEADINGS, OTHER_DOCUMENTS, OWED,
        PARTLY_PAID, SAP_CREDITS, SETTLED, UNPAID, YES, is_owed, is_zero,
    },
};
use crate::args::{InvoiceSheet, ItemAmounts};

/// Why a row is not charged.
pub enum NotOwed {
    /// The cell that says so.
    Settled(String),
    /// The cell with a status that `--open` lacks. The invoice may be paid or unpaid.
    NotInOpen(String),
    /// What the operator must decide or correct.
    Unclear(String),
}

impl From<String> for NotOwed {
    fn from(reason: String) -> NotOwed {
        NotOwed::Unclear(reason)
    }
}

/// In minor units.
pub struct Owed {
    pub amount: i64,
    /// If `amount` is that of one item: what another column says that the whole invoice owes.
    pub invoice_amount: Option<i64>,
    /// `amount` is in the company's currency, and the row does not show that the invoice is too.
    pub is_currency_assumed: bool,
    /// `amount` may have payments deducted: the row does not show that it is the whole invoice.
    pub is_open_amount: bool,
}

struct Column {
    place: usize,
    heading: String,
    meaning: Meaning,
}

impl Column {
    fn is_certainly(&self, kind: Kind) -> bool {
        self.meaning.kind == kind && self.meaning.is_certain
    }

    fn is_payment_status(&self) -> bool {
        self.is_certainly(Kind::Status)
            && contains_any("pay paid financial zahl", &folded(&self.heading))
    }
}

#[derive(Clone, Copy)]
struct Cell<'a> {
    column: &'a Column,
    text: &'a str,
}

impl Cell<'_> {
    fn shown(self) -> String {
        format!("{} is {}", quoted(&self.column.heading), quoted(self.text))
    }

    /// Asks about the cell. Ignoring a column with payments would charge the paid rows. So that
    /// advice needs an ambiguous heading, and a cell without an amount, a date or a word for paid.
    fn question(self, doubt: &str) -> NotOwed {
        let may_show_payment = self.text.contains(char::is_numeric)
            || self.is_yes()
            || self.notes_payment()
            || is_one_of(PARTLY_PAID, self.text);
        if !(self.column.meaning.is_certain || may_show_payment) {
            return self.question_about_column(doubt);
        }
        NotOwed::Unclear(format!(
            "{}, {doubt}: correct the row, delete it if it is not owed, or name a column in \
             --columns that has all payments deducted, under a heading such as \"Open Amount\"",
            self.shown()
        ))
    }

    fn question_about_column(self, doubt: &str) -> NotOwed {
        NotOwed::Unclear(format!(
            "{}, {doubt}: correct the row, or delete it if it is not owed; only if the column \
             says nothing about what is owed, pass --ignore-column {}",
            self.shown(),
            crate::text::quoted(&self.column.heading)
        ))
    }

    fn settles(self) -> NotOwed {
        if self.column.meaning.is_certain {
            NotOwed::Settled(self.shown())
        } else {
            self.question("so the invoice may be settled")
        }
    }

    /// Empty, `no`, `$0.00` or `0000-00-00`.
    fn is_unset(self) -> bool {
        matches!(self.text, "" | "-" | "–" | "—")
            || is_zero(self.text)
            || (!self.text.starts_with('#')
                && [NO, NOTHING, OWED]
                    .iter()
                    .any(|words| is_one_of(words, self.text)))
    }

    fn is_yes(self) -> bool {
        self.text == "1" || is_one_of(YES, self.text) || is_one_of(SETTLED, self.text)
    }

    /// Such as `Paid by cheque` or `paid 1/2/24`.
    fn notes_payment(self) -> bool {
        let mut words = self.text.split_whitespace();
        words
            .next()
            .is_some_and(|word| is_one_of("paid bezahlt", word))
            && words.next().is_some_and(|word| {
                is_one_of(AFTER_PAID, word) || word.starts_with(|c: char| c.is_ascii_digit())
            })
    }

    fn is_date(self) -> bool {
        let day = split_time(split_offset(self.text).0).0;
        self.text.parse::<jiff::civil::Date>().is_ok()
            || (day.parse::<u64>().is_err() && date(day, None).is_some())
    }
}

/// What the cells of one row say. Amounts are in minor units.
#[derive(Default)]
struct Evidence<'a> {
    total: Option<i64>,
    open: Vec<(Cell<'a>, i64)>,
    foreign: Vec<(Cell<'a>, i64)>,
    /// All totals, in whatever unit or currency.
    totals: Vec<(Cell<'a>, i64)>,
    /// The value of a plain `Amount`, which may be the total.
    plain_amount: Option<i64>,
    /// Payments and credits.
    deductions: Vec<(Cell<'a>, i64)>,
    /// A cell that shows a payment, but not its amount.
    payment: Option<Cell<'a>>,
}

/// The columns of one file that can change what is owed.
pub struct Settlement {
    columns: Vec<Column>,
    /// What the heading of the amount says.
    pub amount_kind: Option<Kind>,
    /// The amount is that of one item.
    pub per_item: bool,
    in_company_currency: bool,
    /// The heading of the amount says that it is in the invoice's currency.
    is_foreign: bool,
    /// The open amounts may be a running balance, which has only earlier payments deducted.
    may_be_statement: bool,
    /// The value of `--columns`, for advice.
    mapping: Mapping,
    /// The place of a column such as `Order Status`, if no other column tells paid rows apart.
    order_status: Option<usize>,
}

/// Whether a column of this kind has a sum for the whole invoice.
fn is_sum(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Total | Kind::Open | Kind::Due | Kind::PaidAmount | Kind::Credit
    )
}

/// The unused headings that neither `--columns` nor `--ignore-column` has switched off.
pub fn not_ignored<'a>(
    header: &'a Header,
    ignored: &[String],
) -> impl Iterator<Item = (usize, &'a String)> {
    header.unused().filter(move |(_, heading)| {
        !header.is_declined(heading) && ignored.iter().all(|name| folded(name) != folded(heading))
    })
}

impl Settlement {
    /// Finds the columns that can change what a line owes.
    pub fn of(header: &Header, sheet: &InvoiceSheet) -> Result<Settlement, String> {
        let ignored = &sheet.ignore_column;
        let is_unused = |name: &str| {
            header
                .unused()
                .any(|(_, heading)| folded(heading) == folded(name))
        };
        if let Some(name) = ignored.iter().find(|name| !is_unused(name)) {
            return Err(format!(
                "--ignore-column names {}, which is missing or one of --columns",
                quoted(name)
            ));
        }
        let amount_heading = header.heading(AMOUNT).unwrap_or_default();
        let in_company_currency = names_company_currency(amount_heading);
        // Beside `Total (EUR)`, `Paid (EUR)` is in the same currency.
        let code = currency_in(amount_heading).unwrap_or_default();
        let meaning = |heading: &str| meaning(&heading.replace(code, ""));
        let amount_meaning = meaning(amount_heading);
        let is_foreign = amount_meaning.is_some_and(|meaning| meaning.kind == Kind::Foreign);
        let is_open = names_open_amount(amount_heading);
        // The CSV of `invoice list`. Its `owed_minor` is the amount before payments.
        let is_own_list = amount_heading == "amount_minor"
            && ["owed_minor", "due_minor"].into_iter().all(is_unused);
        let columns = not_ignored(header, ignored).filter_map(|(place, heading)| {
            let mut meaning = match heading.as_str() {
                "owed_minor" if is_own_list => return None,
                "due_minor" if is_own_list => meaning("open_minor")?,
                heading => meaning(heading)?,
            };
            // Beside NetSuite's `Amount Remaining (Foreign Currency)`, a plain `Amount Remaining`
            // is in the company's currency.
            if is_foreign && is_open && is_sum(meaning.kind) {
                return None;
            }
            // Beside the invoice's own open amount, `Remaining Amt. (LCY)` can only show a credit.
            if is_open
                && !in_company_currency
                && names_company_currency(heading)
                && names_open_amount(heading)
            {
                meaning.kind = Kind::Total;
            }
            // A program that writes billingd's own format has worked out what is owed.
            if amount_heading == "amount_minor"
                && matches!(
                    meaning.kind,
                    Kind::PaidIfAmount | Kind::OpenIfAmount | Kind::Foreign
                )
            {
                meaning.kind = Kind::Status;
            }
            if is_sum(meaning.kind) {
                meaning.is_certain &= names_minor_units(heading)
                    == names_minor_units(amount_heading)
                    && names_company_currency(heading) == in_company_currency;
            }
            // 110 EUR may be the rest of 100 GBP, and not the amount before payments.
            if meaning.kind == Kind::Due && names_company_currency(heading) != in_company_currency {
                meaning.kind = Kind::Open;
            }
            Some(Column {
                place,
                heading: heading.clone(),
                meaning,
            })
        });
        let amount_kind = amount_meaning.and_then(|Meaning { kind, is_certain }| {
            if is_open && !is_certain {
                if !contains_any("due pay zahlen", &folded(amount_heading)) {
                    return Some(Kind::Open);
                }
                // `Due` may still include the payments. Without a status, an equal payment is the
                // only sign of a paid row.
                header.heading(STATUS_CELL).map(|_| Kind::Due)
            } else {
                (is_certain || matches!(kind, Kind::Item | Kind::Foreign)).then_some(kind)
            }
        });
        let has_plain_balance = if is_open {
            may_be_running_balance(amount_heading)
        } else {
            not_ignored(header, ignored).any(|(_, heading)| may_be_running_balance(heading))
        };
        let mut settlement = Settlement {
            may_be_statement: has_plain_balance && header.heading(STATUS_CELL).is_none(),
            columns: columns.collect(),
            amount_kind,
            in_company_currency,
            is_foreign,
            per_item: sheet.items == Some(ItemAmounts::Sum) || amount_kind == Some(Kind::Item),
            mapping: header.mapping.clone(),
            order_status: None,
        };
        let shows_payments = header.heading(STATUS_CELL).is_some()
            || settlement.deducts_payments()
            || settlement.has(Kind::PaidDate)
            || settlement.has(Kind::Paid)
            || settlement.columns.iter().any(Column::is_payment_status);
        if !shows_payments {
            settlement.order_status = not_ignored(header, ignored)
                .find(|(_, heading)| is_one_of(ORDER_STATUS_HEADINGS, heading))
                .map(|(place, _)| place);
        }
        Ok(settlement)
    }

    /// Whether `row` says nothing new about the money of the invoice that begins with `first`. A
    /// line with a payment of 30 in a column of credits does.
    pub fn adds_nothing(&self, first: &[String], row: &[String]) -> bool {
        self.columns.iter().all(|column| {
            let text = row.get(column.place).map_or("", String::as_str);
            let is_harmless = match column.meaning.kind {
                Kind::Amount | Kind::Item => true,
                Kind::Status => {
                    !column.meaning.is_certain
                        && [SETTLED, PARTLY_PAID, CREDITS]
                            .iter()
                            .all(|words| !is_one_of(words, text))
                }
                _ => false,
            };
            is_harmless
                || text.is_empty()
                || first.get(column.place).is_some_and(|cell| cell == text)
        })
    }

    /// Asks about a word in a further column of statuses that may mean "paid". Under a heading such
    /// as `Payment Status`, that is every word that does not say that the invoice is owed.
    fn check_status(&self, cell: Cell) -> Result<(), NotOwed> {
        let may_be_paid = if cell.column.is_payment_status() {
            !(cell.is_unset() || is_owed(cell.text) || is_one_of(PARTLY_PAID, cell.text))
        } else {
            self.order_status == Some(cell.column.place) && is_one_of(MAYBE_PAID, cell.text)
        };
        if !may_be_paid {
            return Ok(());
        }
        Err(NotOwed::Unclear(format!(
            "{}, which is an unknown status: pass --columns {}, and name the statuses of open invoices with --open",
            cell.shown(),
            self.mapping.clone().with(&STATUS, &cell.column.heading)
        )))
    }

    /// Whether the heading at this place says that its column can change what is owed.
    pub fn reads(&self, place: usize) -> bool {
        let found = self
            .columns
            .binary_search_by_key(&place, |column| column.place);
        found.is_ok_and(|nth| {
            let Meaning { kind, is_certain } = self.columns[nth].meaning;
            !matches!(
                (kind, is_certain),
                (Kind::Amount | Kind::Item | Kind::Total, _)
                    | (
                        Kind::Status | Kind::PaidIfAmount | Kind::OpenIfAmount,
                        false
                    )
            )
        })
    }

    /// Whether the column at this place is read as a further status. That includes any column with
    /// an unknown heading.
    pub fn is_status(&self, place: usize) -> bool {
        self.columns
            .iter()
            .any(|column| column.place == place && column.meaning.kind == Kind::Status)
    }

    fn has(&self, kind: Kind) -> bool {
        self.columns.iter().any(|column| column.is_certainly(kind))
    }

    /// Whether the heading of the amount says that it is what remains to be paid.
    pub fn amount_is_open(&self) -> bool {
        matches!(self.amount_kind, Some(Kind::Open | Kind::Due))
    }

    /// Whether the amount of a line may be what remains after payments and credits.
    pub fn deducts_payments(&self) -> bool {
        let kinds = [Kind::Open, Kind::Due, Kind::PaidAmount, Kind::Credit];
        self.amount_is_open() || kinds.into_iter().any(|kind| self.has(kind))
    }

    /// Whether the row is a payment or a credit that the amounts of its customer's invoices may
    /// still include. `is_credit`: the cells of `--columns` say that the row is one.
    pub fn is_loose_credit(&self, is_credit: bool, row: &[String]) -> bool {
        if self.deducts_payments() && !self.may_be_statement {
            return false;
        }
        let mut cells = self.columns.iter().map(|column| Cell {
            column,
            text: row.get(column.place).map_or("", String::as_str),
        });
        // SAP clears a payment together with its invoice.
        let is_cleared = cells.clone().any(|cell| {
            cell.column.is_certainly(Kind::PaidDate)
                && contains_any("clearing ausgleich", &folded(&cell.column.heading))
                && !cell.is_unset()
        });
        let has_credit_type = cells.any(|cell| {
            cell.column.is_certainly(Kind::Status)
                && (is_one_of(CREDITS, cell.text) || is_one_of(SAP_CREDITS, cell.text))
        });
        (is_credit || has_credit_type) && !is_cleared
    }

    /// Whether each line of an invoice repeats its whole amount. That is so if the items have a
    /// column of their own, and the file also has the invoice's open amount.
    pub fn repeats_invoice_amount(&self) -> bool {
        let is_total = self.amount_kind == Some(Kind::Total);
        self.has(Kind::Item)
            && (self.amount_is_open()
                || (is_total && (self.has(Kind::Open) || self.has(Kind::Due))))
    }

    /// Returns what the line still owes, or why it must not be charged. `row` has all cells of the
    /// line. `parse` reads an amount as the file writes it.
    pub fn owed(
        &self,
        amount: i64,
        status: &str,
        row: &[String],
        parse: impl Fn(&str) -> Option<i64>,
    ) -> Result<Owed, NotOwed> {
        let mut evidence = Evidence::default();
        let mut question = Ok(());
        for column in &self.columns {
            let text = row.get(column.place).map_or("", String::as_str);
            let cell = Cell { column, text };
            let added = evidence.add(cell, status, &parse);
            match added.and_then(|()| self.check_status(cell)) {
                Err(settled @ NotOwed::Settled(_)) => return Err(settled),
                added => question = question.and(added),
            }
        }
        question?;
        if self.amount_kind == Some(Kind::Total) && !self.per_item {
            evidence.total = Some(amount);
        }
        let is_currency_assumed = self.check_other_amounts(amount, &evidence)?;
        let open = match self.open_amount(amount, &evidence)? {
            Some((kind, open)) => Some(evidence.check_open_amount(kind, open)?),
            None => self.after_deductions(amount, &evidence)?,
        };
        // A partial payment is harmless only if the open amount has it deducted.
        let is_deducted = open.is_some_and(|open| evidence.total.is_none_or(|total| open < total));
        if is_one_of(PARTLY_PAID, status) && !is_deducted {
            let status = quoted(status);
            return Err(format!(
                "status is {status}: record its payments in billingd, and clear the status"
            )
            .into());
        }
        if let Some(cell) = evidence.payment {
            let says_partial = is_one_of(PARTLY_PAID, status) || is_one_of(PARTLY_PAID, cell.text);
            let is_reduced = evidence.total.is_some() || open < Some(amount);
            if open.is_none() && cell.is_date() && !is_one_of(UNPAID, status) {
                return Err(cell.settles());
            } else if !(is_deducted && (is_reduced || says_partial)) {
                return Err(cell.question("but the row deducts no payment"));
            }
        }
        let whole = evidence
            .total
            .or(evidence.plain_amount)
            .or((!self.amount_is_open()).then_some(amount));
        let shows_money = !evidence.deductions.is_empty()
            || evidence.payment.is_some()
            || is_one_of(PARTLY_PAID, status);
        Ok(if self.per_item {
            Owed {
                is_currency_assumed,
                is_open_amount: self.amount_is_open(),
                amount,
                invoice_amount: open.or(evidence.total).filter(|_| !self.amount_is_open()),
            }
        } else {
            Owed {
                is_currency_assumed,
                is_open_amount: open.is_some() && (open != whole || shows_money),
                amount: open.unwrap_or(amount),
                invoice_amount: None,
            }
        })
    }

    /// Odoo shows an invoice of 100 USD as 90 in the company's EUR, and a credit note of 30 as 30
    /// beside -30. Neither 90 USD nor 30 is owed. Returns [`Owed::is_currency_assumed`].
    fn check_other_amounts(&self, amount: i64, evidence: &Evidence) -> Result<bool, NotOwed> {
        let Evidence {
            total,
            foreign,
            totals,
            ..
        } = evidence;
        if let Some((cell, _)) = totals
            .iter()
            .chain(foreign)
            .find(|(_, minor)| *minor < 0 && amount > 0)
        {
            return Err(cell.question("so the row may be a credit"));
        }
        let Some((cell, _)) = foreign.first() else {
            return Ok(self.in_company_currency);
        };
        let agrees = |value: i64| {
            if self.in_company_currency {
                value == total.unwrap_or(amount)
            } else {
                value == amount || totals.iter().any(|(_, other)| *other == value)
            }
        };
        if self.is_foreign || foreign.iter().any(|(_, minor)| agrees(*minor)) {
            return Ok(false);
        }
        Err(NotOwed::Unclear(format!(
            "{}, so the amount may be in the company's currency: export the open amount in the \
             invoice's currency, and name it in --columns",
            cell.shown()
        )))
    }

    /// The open amount that the row states, and the kind of its column.
    fn open_amount(
        &self,
        amount: i64,
        evidence: &Evidence,
    ) -> Result<Option<(Kind, i64)>, NotOwed> {
        let stated = [Kind::Open, Kind::Due].into_iter().find_map(|kind| {
            let cell = evidence
                .open
                .iter()
                .find(|(cell, _)| cell.column.is_certainly(kind));
            let own = (self.amount_kind == Some(kind)).then_some(amount);
            Some((kind, own.or(cell.map(|(_, open)| *open))?))
        });
        let open = stated.map_or(amount, |(_, open)| open);
        // Under another heading, the amount may be an instalment, or in another currency.
        let may_reduce = matches!(
            self.amount_kind,
            Some(Kind::Amount | Kind::Total | Kind::Due)
        );
        let fits = self.per_item || open == amount || (may_reduce && (0..amount).contains(&open));
        for (cell, value) in &evidence.open {
            let is_before_payments = cell.column.meaning.kind == Kind::Due && *value > open;
            if *value == 0 && open == 0 {
                return Err(cell.settles());
            } else if !fits || !(*value == open || is_before_payments) {
                // More than the amount may be the customer's running balance.
                let doubt = "which differs from the amount";
                return Err(
                    if *value > amount && may_be_running_balance(&cell.column.heading) {
                        cell.question_about_column(doubt)
                    } else {
                        cell.question(doubt)
                    },
                );
            }
        }
        Ok(stated)
    }

    /// The open amount of a row that states none. None: the row has no payments or credits.
    fn after_deductions(&self, amount: i64, evidence: &Evidence) -> Result<Option<i64>, NotOwed> {
        let is_payments = |cell: Cell| cell.column.is_certainly(Kind::PaidAmount);
        let is_total = self.amount_kind == Some(Kind::Total) && !self.per_item;
        let whole = evidence.total.or((!self.per_item).then_some(amount));
        match evidence.deductions[..] {
            [] => Ok(None),
            [(cell, paid), ..] if whole == Some(paid) => Err(cell.settles()),
            [(cell, paid)] if is_total && paid < amount && is_payments(cell) => {
                Ok(Some(amount - paid))
            }
            [(cell, _), ..] => Err(cell.question("and no column has the open amount")),
        }
    }
}

impl<'a> Evidence<'a> {
    fn add(
        &mut self,
        cell: Cell<'a>,
        status: &str,
        parse: impl Fn(&str) -> Option<i64>,
    ) -> Result<(), NotOwed> {
        let Meaning { kind, is_certain } = cell.column.meaning;
        let text = cell.text;
        let is = |words| is_one_of(words, text);
        let nonzero = || {
            parse(text)
                .filter(|minor| *minor != 0)
                .map(|minor| (cell, minor))
        };
        match kind {
            Kind::Total => {
                self.totals.extend(nonzero());
                self.total = self.total.or(parse(text).filter(|_| is_certain));
            }
            Kind::Foreign => self.foreign.extend(nonzero()),
            // In a note, this word can be about anything.
            Kind::Status if is("closed") && !folded(&cell.column.heading).contains("stat") => {}
            Kind::Status if is(SETTLED) || (is_certain && (is(CREDITS) || is(OTHER_DOCUMENTS))) => {
                return Err(cell.settles());
            }
            Kind::Status if is_certain && is(SAP_CREDITS) => {
                return Err(cell.question("so the row may be a payment or a credit"));
            }
            Kind::Status | Kind::PaidIfAmount | Kind::OpenIfAmount
                if is(PARTLY_PAID) || cell.notes_payment() =>
            {
                self.payment = Some(cell);
            }
            Kind::OpenIfAmount if is(SETTLED) => return Err(cell.settles()),
            Kind::OpenIfAmount => self.open.extend(parse(text).map(|open| (cell, open))),
            Kind::PaidIfAmount if cell.is_yes() => return Err(cell.settles()),
            Kind::PaidIfAmount
                if parse(text).is_none()
                    && text.contains(|c| matches!(c, '1'..='9'))
                    && !cell.is_date() =>
            {
                return Err(cell.question("which is no amount"));
            }
            Kind::PaidIfAmount => {
                let paid = parse(text).filter(|paid| *paid != 0);
                self.deductions.extend(paid.map(|paid| (cell, paid.abs())));
            }
            Kind::Amount if is_certain => self.plain_amount = parse(text),
            Kind::Amount | Kind::Item | Kind::Status => {}
            Kind::Open | Kind::Due => match parse(text) {
                // A flag must not become a charge of 1.00.
                Some(_) if text == "1" => return Err(cell.question("which is a flag or an amount")),
                Some(open) => self.open.push((cell, open)),
                None if is(NO) => return Err(cell.settles()),
                None if is(YES) || (!is_certain && text.is_empty()) => {}
                None => return Err(cell.question("which is no amount")),
            },
            Kind::PaidAmount | Kind::Credit | Kind::PaidDate | Kind::Paid | Kind::Void
                if cell.is_unset() => {}
            Kind::Void if cell.is_yes() || cell.is_date() => return Err(cell.settles()),
            Kind::Void => return Err(cell.question("so the invoice may be void")),
            Kind::Paid | Kind::PaidDate if cell.is_yes() => {
                return Err(
                    if is_one_of(UNPAID, status) || is_one_of(PARTLY_PAID, status) {
                        cell.question(&format!("but the status is {}", quoted(status)))
                    } else {
                        cell.settles()
                    },
                );
            }
            Kind::PaidDate => {
                // "Partially paid" says more than a date, and a date more than a document's number.
                let says_more = |other: &Cell| {
                    is_one_of(PARTLY_PAID, other.text) || (other.is_date() && !cell.is_date())
                };
                self.payment = self.payment.filter(says_more).or(Some(cell));
            }
            Kind::PaidAmount | Kind::Credit | Kind::Paid => match parse(text) {
                // Some programs write payments as negative amounts.
                Some(paid) => self.deductions.push((cell, paid.abs())),
                None => self.payment = Some(cell),
            },
        }
        Ok(())
    }

    /// Returns `open` if the row shows that its payments and credits are deducted from it.
    fn check_open_amount(&self, kind: Kind, open: i64) -> Result<i64, NotOwed> {
        let Some((cell, largest)) = self.deductions.iter().max_by_key(|(_, amount)| *amount) else {
            return Ok(open);
        };
        let sum = self
            .deductions
            .iter()
            .fold(0_i64, |sum, (_, amount)| sum.saturating_add(*amount));
        let deducted = self.total.map(|total| total.saturating_sub(open));
        let adds_up = if kind == Kind::Due {
            self.total.or(self.plain_amount) == Some(open.saturating_add(sum))
        } else {
            deducted.is_none_or(|deducted| deducted >= *largest)
        };
        if adds_up {
            Ok(open)
        } else {
            Err(cell.question("and the open amount may still include it"))
        }
    }
}
