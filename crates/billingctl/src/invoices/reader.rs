//! Reads the lines of a file of invoices, each by itself. The ledger's own types check the values,
//! so the cluster has the same bounds.

use std::{io::Read, iter, slice, vec};

use billing_explain::typed::{customer_id, quoted, wrong};
use billing_sheets::{
    Broken, Entry, Row, Skipped, Table, Unreadable, is_formula_error, is_one_of, is_total,
};
use billing_types::{Currency, CustomerId, InvoiceId, Priority};
use serde::{Deserialize, Serialize};

use super::{
    columns::{AMOUNT, COLUMNS, CUSTOMER, Cells, DUE_AT, TRANSACTION_TYPE},
    currency_columns::CurrencyColumns,
    headings::Kind,
    ignored_balances::IgnoredBalances,
    items::{Rule, Terms},
    notation::{Notation, SuggestedFlags},
    open_statuses::OpenStatuses,
    settlement::{NotOwed, Settlement, not_ignored},
    statuses::{CREDITS, OTHER_DOCUMENTS, OWED, SAP_CREDITS, SETTLED, is_mark, mark_pairs},
    total_rows::TotalRows,
    unread::UnreadColumns,
};
use crate::args::{InvoiceSheet, ItemAmounts};

/// The rows at the top that decide the decimal mark and the order of day and month.
const SAMPLE_ROWS: usize = 1_000;
/// Stands for the customer of a payment or credit that names none. No customer has this id.
pub const ANY_CUSTOMER: &str = "";

#[derive(Serialize, Deserialize)]
pub struct ParsedLine {
    pub number: u64,
    pub content: Content,
    /// The line is a payment or a credit of this customer, and no amount has it deducted. It is
    /// [`ANY_CUSTOMER`] if the line has a number and no readable customer.
    pub credited_customer: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub enum Content {
    /// An invoice, or one of its items. `amount` is in minor units.
    Item {
        id: String,
        terms: Terms,
        amount: i64,
    },
    /// An invoice that is not owed. `cause` shows the cell that says so.
    Settled {
        id: String,
        cause: String,
    },
    /// An invoice with a status that `--open` lacks. It may still be owed.
    NotInOpen {
        id: String,
        cause: String,
    },
    /// An estimate, a payment or a credit note.
    OtherDocument {
        id: String,
        cause: String,
        may_reduce_invoice: bool,
    },
    /// A further line of the invoice above it, whose first line has the whole amount.
    Continuation,
    /// A title or a total.
    Skipped {
        reason: String,
    },
    Broken {
        ids: Vec<String>,
        reason: String,
    },
}

impl Content {
    /// The invoices that the line may belong to.
    pub fn ids(&self) -> &[String] {
        match self {
            Content::Item { id, .. }
            | Content::Settled { id, .. }
            | Content::NotInOpen { id, .. }
            | Content::OtherDocument {
                id,
                may_reduce_invoice: true,
                ..
            } => slice::from_ref(id),
            Content::Broken { ids, .. } => ids,
            Content::OtherDocument { .. } | Content::Continuation | Content::Skipped { .. } => &[],
        }
    }
}

type InvoiceTable<R> = Table<R, { COLUMNS.len() }>;
/// With the ids that a broken row may have.
type TableEntry = (Entry<Row<{ COLUMNS.len() }>>, Vec<String>);

fn next_entry(table: &mut InvoiceTable<impl Read>) -> Option<Result<TableEntry, Unreadable>> {
    Some(table.next()?.map(|entry| match entry {
        Entry::Broken(_) => (entry, table.broken_ids().to_vec()),
        Entry::Row(_) | Entry::Skipped(_) => (entry, Vec::new()),
    }))
}

/// The lines of a file. Holds at most `SAMPLE_ROWS` rows in memory.
pub struct InvoiceLines<R> {
    sample: vec::IntoIter<TableEntry>,
    table: InvoiceTable<R>,
    notation: Notation,
    settlement: Settlement,
    items: Option<ItemAmounts>,
    previous_id: String,
    previous_customer: String,
    /// The cells of the columns, and all cells, of the last row that has an amount.
    first_line: Option<(Cells, Vec<String>)>,
    statuses: OpenStatuses,
    currencies: CurrencyColumns,
    unread: UnreadColumns,
    ignored_balances: IgnoredBalances,
    /// None: the operator has said that the file has no totals.
    total_rows: Option<TotalRows>,
    company_currency: Option<Currency>,
    /// A line's amount is in the company's currency, which the operator has not named.
    lacks_company_currency: bool,
}

impl<R: Read> InvoiceLines<R> {
    /// Reads the header and a sample of rows. If it also returns suggested flags, the invoices are
    /// read with them and are only a preview.
    pub fn open(
        input: R,
        sheet: &InvoiceSheet,
    ) -> Result<(Self, Option<SuggestedFlags>), Unreadable> {
        let mut table = Table::open_with_proposal(input, COLUMNS, &sheet.sheet.options())?;
        table.numbers_after_amount = sheet.numbers_after_amount;
        table.may_be_incomplete = |cells| {
            other_document(cells).is_some() || (!cells[0].is_empty() && cells[AMOUNT].is_empty())
        };
        let sample: Vec<_> = iter::from_fn(|| next_entry(&mut table))
            .take(SAMPLE_ROWS)
            .collect::<Result<_, _>>()?;
        let rows = sample.iter().filter_map(|(entry, _)| match entry {
            Entry::Row(row) => Some(row),
            Entry::Skipped(_) | Entry::Broken(_) => None,
        });
        let header = table.header();
        let mut sampled_currencies = CurrencyColumns::new(header, sheet);
        for row in rows.clone() {
            sampled_currencies.add(row.line, &row.cells, &row.all, None);
        }
        let rows: Vec<_> = rows.map(|row| &row.cells).collect();
        let currency_headings = sampled_currencies.headings();
        let (notation, proposal) = Notation::of(
            header,
            &rows,
            &currency_headings,
            sheet,
            table.is_workbook(),
        )
        .map_err(Unreadable::Refused)?;
        let settlement = Settlement::of(header, sheet).map_err(Unreadable::Refused)?;
        let statuses = OpenStatuses::of(header, &rows, &sheet.open).map_err(Unreadable::Refused)?;
        if settlement.per_item && sheet.items == Some(ItemAmounts::Once) {
            return Err(Unreadable::Refused(format!(
                "{} is the amount of one item: pass --items sum, or name the invoice's amount in --columns",
                quoted(header.heading(AMOUNT).unwrap_or_default())
            )));
        }
        let unread = not_ignored(header, &sheet.ignore_column)
            .filter(|(place, _)| !settlement.reads(*place) || settlement.is_status(*place));
        let lines = InvoiceLines {
            unread: UnreadColumns::new(unread),
            ignored_balances: IgnoredBalances::new(header, &sheet.ignore_column),
            currencies: CurrencyColumns::new(header, sheet),
            statuses,
            first_line: None,
            sample: sample.into_iter(),
            table,
            notation,
            settlement,
            items: sheet.items,
            previous_id: String::new(),
            previous_customer: String::new(),
            total_rows: (!sheet.no_total_rows).then(TotalRows::default),
            company_currency: sheet.company_currency,
            lacks_company_currency: false,
        };
        Ok((lines, proposal))
    }

    /// Names the columns that are not read, so that the operator notices a missed due date.
    pub fn ignored_columns(&self) -> Option<String> {
        let header = self.table.header();
        let warning = match header.heading(DUE_AT) {
            Some(_) => "",
            None => "; no column is due_at, so all invoices are due now",
        };
        let ignored = header.ignored(|place| self.settlement.reads(place))?;
        Some(format!("ignored columns: {ignored}{warning}"))
    }

    /// Whether the first rows have a due date without a time zone.
    pub fn depends_on_zone(&self) -> bool {
        self.notation.depends_on_zone
    }

    /// Whether a cell with spaces or accents may be a label such as `Summe März 2026` or
    /// `Carried over`. Read as an id, a total of 130 below invoices of 80 and 50 would take 260.
    fn may_be_label(&self, id: &str) -> bool {
        let has_total = id.split(|c: char| !c.is_alphabetic()).any(is_total);
        let lacks_number = !self.table.is_verbatim() && !id.contains(char::is_numeric);
        (id.contains(' ') || !id.is_ascii()) && (has_total || lacks_number)
    }

    /// Whether the heading of the amount says that it is that of a whole invoice.
    fn names_invoice_amount(&self) -> bool {
        let kind = self.settlement.amount_kind;
        matches!(kind, Some(Kind::Total | Kind::Open | Kind::Due))
    }

    /// Whether a row without an amount only continues the invoice above it, as the second item of
    /// an order does in a shop's export. Its other cells must be empty, or repeat the first line.
    fn continues_invoice(&self, cells: &Cells, all: &[String]) -> bool {
        self.first_line.as_ref().is_some_and(|(first, first_all)| {
            cells[AMOUNT].is_empty()
                && cells[0] == first[0]
                && iter::zip(cells, first).all(|(cell, first)| cell.is_empty() || cell == first)
                && self.settlement.adds_nothing(first_all, all)
        })
    }

    /// Says why a row without an amount is broken.
    fn missing_amount(&self, cells: &Cells, all: &[String]) -> String {
        if self.continues_invoice(cells, all) && !self.settlement.per_item {
            "amount_minor is missing: pass --items once if the first line of an invoice has its whole amount"
        } else if cells[CUSTOMER].is_empty() {
            "customer_id is missing"
        } else {
            "amount_minor is missing"
        }
        .to_owned()
    }

    /// See [`ParsedLine::credited_customer`]. In billingd's own format, a negative amount is only a
    /// broken line.
    fn credited_customer(&self, cells: &Cells, all: &[String]) -> Option<String> {
        let is_negative = self
            .notation
            .currency(cells)
            .and_then(|currency| self.notation.signed_amount(&cells[AMOUNT], currency))
            .is_ok_and(|minor| minor < 0);
        let is_credit = other_document(cells).is_some_and(|(_, is_credit)| is_credit)
            || is_one_of(SAP_CREDITS, &cells[TRANSACTION_TYPE])
            || (is_negative && !self.table.is_verbatim());
        if !self.settlement.is_loose_credit(is_credit, all) {
            return None;
        }
        if let Ok(customer) = customer_id(&cells[CUSTOMER]) {
            return Some(customer.to_string());
        }
        // A line without a number is a total, or belongs to the invoice above it.
        let id = &cells[0];
        let has_number = !id.is_empty() && !is_total(id) && !self.may_be_label(id);
        has_number.then(|| ANY_CUSTOMER.to_owned())
    }

    /// Chooses how several lines of one invoice make its amount. `amounts_differ` says that some
    /// invoice of the file has lines with different amounts.
    pub(super) fn rule(&self, amounts_differ: bool) -> Rule {
        let kind = self.settlement.amount_kind;
        let names_invoice = self.names_invoice_amount();
        match self.items {
            Some(ItemAmounts::Sum) => Rule::Sum {
                even_if_equal: kind == Some(Kind::Item) || (amounts_differ && !names_invoice),
            },
            Some(ItemAmounts::Once) => Rule::Once,
            None if self.settlement.repeats_invoice_amount() && !amounts_differ => Rule::Once,
            None if self.table.is_verbatim() => Rule::Copies,
            None => Rule::Ask,
        }
    }

    /// Makes the checks that need all lines. Refuses the file if an unread column has other
    /// currencies or seems to mark credits, if `--open` may be mistyped, or if a line may be a
    /// total. Otherwise returns notes about the columns.
    pub(super) fn finish(&self) -> Result<Vec<String>, Unreadable> {
        let total = || {
            self.total_rows
                .as_ref()?
                .question(!self.table.is_verbatim())
        };
        let currencies = self.currencies.question(self.table.header());
        let question = currencies
            .or_else(|| self.statuses.question())
            .or_else(|| self.unread.question())
            .or_else(total);
        if let Some(question) = question {
            return Err(Unreadable::Refused(question));
        }
        let notes = self.currencies.notes().chain(self.statuses.note());
        Ok(notes.chain(self.unread.notes()).collect())
    }

    /// Says why the amounts of the good lines may be in another currency than their invoices. None:
    /// there is no such doubt, or `--company-currency` has settled it.
    pub(super) fn currency_question(&self) -> Option<String> {
        let heading = quoted(self.table.header().heading(AMOUNT)?);
        self.lacks_company_currency.then(|| {
            format!("{heading} is in the company's currency, which may not be that of the invoices")
        })
    }

    /// Parses the next line. Returns `None` at the end of the file.
    pub(super) fn read(&mut self) -> Result<Option<ParsedLine>, Unreadable> {
        let Some(entry) = self
            .sample
            .next()
            .map(Ok)
            .or_else(|| next_entry(&mut self.table))
        else {
            return Ok(None);
        };
        let has_whole_amounts =
            self.items == Some(ItemAmounts::Once) || self.names_invoice_amount();
        let mut credited_customer = None;
        let (number, content) = match entry? {
            (Entry::Row(row), _)
                if has_whole_amounts && self.continues_invoice(&row.cells, &row.all) =>
            {
                (row.line, Content::Continuation)
            }
            (
                Entry::Row(Row {
                    line,
                    cells,
                    all,
                    is_hidden,
                    ..
                }),
                _,
            ) => {
                let id = cells[0].clone();
                let content = match self.content(&cells, &all, is_hidden) {
                    Ok(content) => content,
                    Err(NotOwed::Settled(cause)) => Content::Settled { id, cause },
                    Err(NotOwed::NotInOpen(cause)) => Content::NotInOpen { id, cause },
                    Err(NotOwed::Unclear(reason)) => {
                        // A label is no further line of the invoice above it.
                        if !id.is_empty() {
                            self.previous_id.clone_from(&id);
                        }
                        self.broken(line, vec![id], reason)?
                    }
                };
                let charged_in = match &content {
                    Content::Item { terms, .. } => Some(terms.currency),
                    _ => None,
                };
                self.currencies.add(line, &cells, &all, charged_in);
                if charged_in.is_none() {
                    credited_customer = self.credited_customer(&cells, &all);
                }
                if let Some(rows) = &mut self.total_rows {
                    let amount = self.notation.currency(&cells).and_then(|currency| {
                        Ok((
                            self.notation.signed_amount(&cells[AMOUNT], currency)?,
                            currency,
                        ))
                    });
                    rows.add(
                        line,
                        &cells[0],
                        amount.ok(),
                        matches!(content, Content::Item { .. }),
                    );
                }
                if !cells[0].is_empty() {
                    self.previous_id.clone_from(&cells[0]);
                    self.previous_customer.clone_from(&cells[CUSTOMER]);
                }
                if !cells[AMOUNT].is_empty() {
                    self.first_line = Some((cells, all));
                }
                (line, content)
            }
            (Entry::Skipped(Skipped { line, reason }), _) => (line, Content::Skipped { reason }),
            (Entry::Broken(Broken { line, reason }), ids) => {
                if let Some(rows) = &mut self.total_rows {
                    rows.add_broken();
                }
                (line, self.broken(line, ids, reason)?)
            }
        };
        Ok(Some(ParsedLine {
            number,
            content,
            credited_customer,
        }))
    }

    /// Fails if the line may be an item of any invoice.
    fn broken(
        &self,
        line: u64,
        mut ids: Vec<String>,
        reason: String,
    ) -> Result<Content, Unreadable> {
        // An error of a formula, such as #REF!, would pass for an id.
        ids.retain(|id| {
            InvoiceId::new(id).is_ok() && !is_formula_error(id) && !self.may_be_label(id)
        });
        if ids.is_empty() && self.settlement.per_item {
            return Err(Unreadable::Refused(format!(
                "line {line} may be an item of any invoice: {reason}"
            )));
        }
        // Reports and merged cells name an invoice only in its first line.
        if ids.is_empty() && !self.table.is_verbatim() {
            ids.push(self.previous_id.clone());
        }
        Ok(Content::Broken { ids, reason })
    }

    /// `all` are the cells of the whole row, `cells` those of the columns. A hidden row is refused
    /// only if it would be charged, because people often filter the paid rows out.
    fn content(
        &mut self,
        cells: &Cells,
        all: &[String],
        is_hidden: bool,
    ) -> Result<Content, NotOwed> {
        let [
            id,
            customer,
            amount,
            _,
            due,
            priority,
            status,
            transaction_type,
            debit_mark,
        ] = cells;
        let id = id.clone();
        self.statuses.add(status);
        self.statuses.add(transaction_type);
        if let Some((cell, is_credit)) = other_document(cells) {
            // A payment of 50 below the same customer's invoice of 80 may leave only 30.
            let may_belong_above =
                id.is_empty() && (customer.is_empty() || *customer == self.previous_customer);
            if is_credit && may_belong_above && !self.settlement.deducts_payments() {
                return Err(NotOwed::Unclear(format!(
                    "{} has no number, and no column has open amounts: export them, or delete the row",
                    quoted(cell)
                )));
            }
            return Ok(Content::OtherDocument {
                id,
                cause: quoted(cell),
                may_reduce_invoice: is_credit && !self.settlement.amount_is_open(),
            });
        }
        if let Some(cell) = [transaction_type, status]
            .into_iter()
            .find(|cell| is_one_of(SETTLED, cell))
        {
            return Err(NotOwed::Settled(quoted(cell)));
        }
        if self.statuses.leaves_out(status) {
            return Err(NotOwed::NotInOpen(format!(
                "{} is not in --open",
                quoted(status)
            )));
        }
        if amount.is_empty() {
            return Err(self.missing_amount(cells, all).into());
        }
        if is_total(&id) || self.may_be_label(&id) {
            if self.table.is_verbatim() || !is_total(&id) {
                return Err(NotOwed::Unclear(format!(
                    "{} may be a total: delete the row, or give a new invoice another id",
                    quoted(&id)
                )));
            }
            let reason = format!("a total ({})", quoted(&id));
            return Ok(Content::Skipped { reason });
        }
        InvoiceId::new(&id).map_err(|bound| wrong(&id, &bound))?;
        let customer = match self.table.header().heading(CUSTOMER) {
            // Under this heading, a space is a typing error and not part of a name.
            Some("customer_id") => {
                CustomerId::new(customer).map_err(|bound| wrong(customer, &bound))?
            }
            _ => customer_id(customer)?,
        };
        let currency = self.notation.currency(cells)?;
        let amount = if self.settlement.per_item {
            self.notation.signed_amount(amount, currency)?
        } else {
            let minor = self
                .notation
                .amount(amount, currency)?
                .ok_or_else(|| NotOwed::Settled(quoted(amount)))?;
            minor.get().cast_signed()
        };
        let parse = |text: &str| self.notation.signed_amount(text, currency).ok();
        let owed = self.settlement.owed(amount, status, all, parse)?;
        self.statuses.check(status, transaction_type)?;
        self.ignored_balances.check(all)?;
        if is_hidden {
            return Err(NotOwed::Unclear(format!(
                "the row of invoice {id} is hidden or filtered out: show the row if it is to be \
                 charged, or else delete it; that does not stop an invoice that was submitted before"
            )));
        }
        let is_debit = debit_mark.is_empty()
            || is_one_of(OWED, debit_mark)
            || mark_pairs().any(|(debit, _)| is_mark(debit, debit_mark));
        if !is_debit {
            return Err(wrong(debit_mark, &"debit_mark must be a mark such as D or C").into());
        }
        let due = (!due.is_empty()).then(|| self.notation.due_at(due));
        let terms = Terms {
            customer_id: customer.to_string(),
            currency,
            due_at: due.transpose()?.map(|due| (due.seconds, due.nanos)),
            priority: self::priority(priority)?,
            invoice_amount: owed.invoice_amount,
            is_open_amount: owed.is_open_amount,
        };
        if owed.is_currency_assumed {
            self.lacks_company_currency = self.company_currency.is_none();
            // An invoice of 100 USD shows as 90 in the company's EUR. 90 USD are not owed.
            if let Some(company) = self
                .company_currency
                .filter(|company_currency| *company_currency != currency)
            {
                return Err(NotOwed::Unclear(format!(
                    "the amount is in {company}, but the invoice is in {currency}: export the open \
                     amount in the invoice's currency, and name it in --columns"
                )));
            }
        }
        let is_repeated = id == self.previous_id && !self.settlement.per_item;
        self.unread
            .add(all, if is_repeated { 0 } else { owed.amount }, currency);
        Ok(Content::Item {
            id,
            terms,
            amount: owed.amount,
        })
    }
}

/// The cell that says that a row is no invoice, and whether the row is a payment or a credit.
fn other_document([.., status, transaction_type, debit_mark]: &Cells) -> Option<(&str, bool)> {
    if !debit_mark.is_empty() && mark_pairs().any(|(_, credit)| is_mark(credit, debit_mark)) {
        return Some((debit_mark, true));
    }
    [transaction_type, status, debit_mark]
        .into_iter()
        .find_map(|cell| {
            let is_credit = is_one_of(CREDITS, cell);
            (is_credit || is_one_of(OTHER_DOCUMENTS, cell)).then_some((cell.as_str(), is_credit))
        })
}

fn priority(text: &str) -> Result<i32, String> {
    if text.is_empty() {
        return Ok(0);
    }
    let number = text
        .parse()
        .map_err(|_| wrong(text, &"priority must be a whole number, such as 5 or -2"))?;
    let priority = Priority::new(number).map_err(|bound| wrong(text, &bound))?;
    Ok(priority.get().into())
}
