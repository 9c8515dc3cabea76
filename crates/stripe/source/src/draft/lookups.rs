//! Finds the currency and the provider's ids, which may be in the invoice or in a linked row.

use billing_types::Currency;

use super::fields::usual_columns;
use super::hints::{PayerName, has_word, names_currency};
use super::inspector::Link;
use super::payer::provider_ids;
use super::profile::value_offer;
use super::question::{Answer, Offer, Question, Setting};
use super::selection::column_in;
use super::{Drafter, FileVersion};
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};
use crate::signs::{folded, is_among, words};

const CURRENCY_CODE_NAMES: &str = "code iso_code currency_code iso currency name";

impl<'a> Drafter<'a> {
    /// Finds the currency in the options, in a column or in a linked row, and asks if that fails.
    pub(super) async fn find_currency(&mut self) -> Result<(), Error> {
        if self.take_chosen_lookup("currency").await? {
            return Ok(());
        }
        let found = self.candidates("currency")?;
        if let Some(code) = &self.choices.currency {
            Currency::new(code).map_err(|error| setup_error!("{error}"))?;
            let literal = self.inspector.text_literal(code);
            self.findings.expressions.insert("currency", literal);
            for column in found {
                self.compare_currency(column, code).await?;
                self.findings.examined.insert(&column.name);
            }
            return Ok(());
        }
        let Some(column) = self.take("currency", &found) else {
            let of_customer = self.findings.payer.and_then(|link| {
                let column = *usual_columns(link.table, "currency").first()?;
                (column.is_text() && column.readable).then_some((link, column))
            });
            match of_customer {
                _ if !found.is_empty() => {}
                Some((link, column)) if self.version == FileVersion::Queries => {
                    self.look_up("currency", link, column, false).await?;
                }
                Some(_) | None => {
                    let finding = "found no currency column".to_owned();
                    self.ask_for_currency(finding).await?;
                }
            }
            return Ok(());
        };
        self.compare_currencies(column).await?;
        let values = self.inspector.values(column).await?;
        let has_codes = match values.texts().next() {
            Some(_) => values.texts().any(|value| is_currency(value)),
            None => !folded(&column.name).ends_with("id") && !column.is_integer(),
        };
        if has_codes {
            return Ok(());
        }
        match self.currency_code(column).await? {
            Some((link, code)) if self.version == FileVersion::Queries => {
                self.look_up("currency", link, code, link.is_declared)
                    .await?;
            }
            Some(_) | None => {
                let name = &column.name;
                let finding = format!("{name:?} has {values}, which are no currency codes");
                self.ask_for_currency(finding).await?;
            }
        }
        Ok(())
    }

    /// Asks for the currency. Offers each column of the invoice or of a linked row whose values are
    /// all currency codes.
    async fn ask_for_currency(&mut self, finding: String) -> Result<(), Error> {
        let inspector = &self.inspector;
        let own = inspector.table;
        let mut tables = vec![own];
        tables.extend(self.links().iter().map(|link| link.table));
        let mut offers: Vec<Offer> = Vec::new();
        for table in tables {
            let rows = inspector.newest(table, "1 = 1").await?;
            for (at, column) in table.columns.iter().enumerate() {
                let values = || rows.iter().filter_map(|row| row[at].as_deref());
                let is_code = |text: &str| Currency::new(text.trim()).is_ok();
                let has_codes = if names_currency(&column.name) || names_currency(&table.name) {
                    values().any(is_code)
                } else {
                    values().next().is_some() && values().all(is_code)
                };
                let name = if table.name == own.name {
                    column.name.clone()
                } else {
                    format!("{}.{}", table.name, column.name)
                };
                if has_codes && offers.iter().all(|offer| offer.value != name) {
                    offers.push(Offer::name(&name));
                }
            }
        }
        self.ask(
            Question::missing_part("What is the currency of an invoice?", finding)
                .answer(
                    Answer::column("it is in a column", "currency", "").one_of("COLUMN", offers),
                )
                .answer(one_currency("all have the same, such as EUR"))
                .answer(Answer::edit("I will write it into owed")),
        );
        Ok(())
    }

    /// Returns the rows to which the invoice points, the payer's first.
    pub(super) fn links(&self) -> Vec<Link<'a>> {
        let mut columns: Vec<_> = self.inspector.table.columns.iter().collect();
        columns.retain(|column| !self.is_used_as("customer", column));
        let others = columns
            .into_iter()
            .filter_map(|from| self.inspector.link(from));
        self.findings.payer.into_iter().chain(others).collect()
    }

    /// Asks if a second currency differs from `column`, because the amount may be in that one.
    async fn compare_currencies(&mut self, column: &Column) -> Result<(), Error> {
        for other in self.unexamined() {
            let is_rival = folded(&other.name).ends_with("currency")
                && other.is_text()
                && other.readable
                && column.is_text();
            if !is_rival || self.is_chosen("currency") || self.is_in_condition(&other.name) {
                continue;
            }
            let [ours, theirs] =
                [column, other].map(|currency| self.inspector.name(&currency.name));
            if self.count_owed(&format!("{ours} <> {theirs}")).await? > 0 {
                self.findings.examined.insert(&other.name);
                self.ask_for_pair(column, other);
            }
        }
        Ok(())
    }

    /// Asks which of two currencies is charged. If each has an amount of its own, as
    /// `transaction_currency` has `total_in_transaction_currency`, an answer names both.
    fn ask_for_pair(&mut self, ours: &Column, theirs: &Column) {
        let mut marks = words(&theirs.name);
        marks.retain(|word| !words(&ours.name).contains(word));
        let amounts = self.findings.columns.get("amount").and_then(|amount| {
            let twin = self.unexamined().into_iter().find(|twin| {
                twin.is_number()
                    && folded(&twin.name).contains(&folded(&amount.name))
                    && has_word(&twin.name, &marks.join(" "))
            });
            Some([*amount, twin?])
        });
        let Some([amount, twin]) = amounts else {
            self.ask_for_column("currency", &[ours, theirs]);
            return;
        };
        self.findings.examined.insert(&twin.name);
        let pair = |amount: &Column, currency: &Column, other: &Column| {
            let label = format!("{:?} in {:?}", amount.name, currency.name);
            Answer::column(label, "amount", &amount.name)
                .and("columns", format!("currency={}", currency.name))
                .and("ignore", &other.name)
        };
        let finding = format!(
            "{:?} and {:?} differ in some open rows",
            ours.name, theirs.name
        );
        self.ask(
            Question::missing_part("Which amount is charged, in which currency?", finding)
                .answer(pair(amount, ours, twin))
                .answer(pair(twin, theirs, amount))
                .answer(Answer::edit("neither: I will write both into owed")),
        );
    }

    /// Asks if rows seem to have another currency than `--currency`.
    async fn compare_currency(&mut self, column: &'a Column, code: &str) -> Result<(), Error> {
        let values = self.inspector.values(column).await?;
        let is_other = |value: &String| is_currency(value) && !value.eq_ignore_ascii_case(code);
        if (values.texts().count() > 1 || values.texts().any(is_other))
            && !self.is_in_condition(&column.name)
            && !self.is_ignored(&column.name)
        {
            let name = &column.name;
            let offers = values.0.iter().map(|value| value_offer(value.as_deref()));
            let only = Answer::new("no: charge only some values", "only", format!("{name}="));
            let chosen = vec![Setting::new("currency", code)];
            self.ask(
                Question::missing_part(
                    format!("Are all rows in {code}?"),
                    format!("{name:?} has {values}"),
                )
                .or_ignore("yes", name)
                .answer(only.some_of(offers.collect()))
                .answer(Answer::withdraw("no: read it from the column", chosen)),
            );
        }
        Ok(())
    }

    /// The column with the ISO code in the table to which `from` refers.
    async fn currency_code(
        &self,
        from: &'a Column,
    ) -> Result<Option<(Link<'a>, &'a Column)>, Error> {
        let Some(link) = self.inspector.link(from) else {
            return Ok(None);
        };
        for name in CURRENCY_CODE_NAMES.split(' ') {
            let mut columns = link.table.columns.iter();
            if let Some(code) =
                columns.find(|column| column.readable && is_among(&column.name, name))
            {
                let values = self
                    .inspector
                    .values_where(link.table, code, "1 = 1")
                    .await?;
                if values.texts().all(|value| is_currency(value)) {
                    return Ok(Some((link, code)));
                }
            }
        }
        Ok(None)
    }

    /// Finds the columns for the provider's customer id and for the payment method: in the invoice,
    /// or else in the customer's row. Adds a note if it finds neither and `--payers` is not given.
    pub(super) async fn find_payers(&mut self) -> Result<(), Error> {
        let mut has_payers = self.choices.payers.is_some();
        for (field, prefixes) in [
            ("provider_customer", "cus"),
            ("payment_method", "pm card src ba"),
        ] {
            if self.take_chosen_lookup(field).await? {
                has_payers = true;
                continue;
            }
            let mut own = self.candidates(field)?;
            if let [column] = own[..]
                && field == "payment_method"
                && !self.is_chosen(field)
                && !self.has_ids(self.inspector.table, column, prefixes).await?
            {
                own.clear();
            }
            has_payers |= self.take(field, &own).is_some();
            if own.is_empty()
                && !self.is_chosen(field)
                && self.choices.payers.is_none()
                && self.version == FileVersion::Queries
                && let Some(link) = self.findings.payer
                && let Some(column) =
                    provider_ids(link.table, field).filter(|column| column.readable)
                && self.has_ids(link.table, column, prefixes).await?
            {
                self.look_up(field, link, column, link.is_declared).await?;
                has_payers = true;
            }
        }
        if !has_payers {
            self.findings.notes.push(
                "the file names no payment methods: without --payers, the worker charges a test card".to_owned(),
            );
        }
        Ok(())
    }

    /// Whether the column is empty or holds the provider's ids, which begin with one of `prefixes`.
    /// False for a column with kinds of payment, such as `card` and `bank_transfer`.
    async fn has_ids(
        &self,
        table: &TableSchema,
        column: &Column,
        prefixes: &str,
    ) -> Result<bool, Error> {
        let values = self.inspector.values_where(table, column, "1 = 1").await?;
        let is_id = |value: &String| {
            value
                .split_once('_')
                .is_some_and(|(prefix, _)| is_among(prefix, prefixes))
        };
        Ok(values.texts().all(String::is_empty) || values.texts().any(is_id))
    }

    /// Applies `--columns FIELD=TABLE.COLUMN`. Returns false if the option has another form.
    async fn take_chosen_lookup(&mut self, field: &'static str) -> Result<bool, Error> {
        let own = self.inspector.table;
        let Some((table, column)) = self
            .choices
            .columns
            .get(field)
            .filter(|name| own.column(name).is_err())
            .and_then(|name| name.rsplit_once('.'))
        else {
            return Ok(false);
        };
        if self.version == FileVersion::Columns {
            return Err(setup_error!(
                "a column of another table needs a version 2 file: pass --file-version 2"
            ));
        }
        let mut links = self.links();
        links.retain(|link| link.table.name == table);
        // An invoice may refer to one table twice, as to its customer and to its author.
        let is_expected = |link: &&Link<'_>| {
            self.is_used_as("customer", link.from)
                || is_among(&link.from.name, "currency currency_id")
        };
        let link = match links[..] {
            [link] => link,
            _ => *links.iter().find(is_expected).ok_or_else(|| {
                setup_error!(
                    "found no single column of {:?} that refers to {table:?}: write the join into owed",
                    own.name
                )
            })?,
        };
        if field != "currency"
            && !self.is_used_as("customer", link.from)
            && PayerName::of(&link.from.name).is_some()
        {
            return Err(setup_error!(
                "{field} would come from the row of {:?}, which is not the customer who pays: pass --columns customer={}, or a column of the customer's table",
                link.from.name,
                link.from.name
            ));
        }
        self.look_up(field, link, link.table.column(column)?, true)
            .await?;
        Ok(true)
    }

    /// Returns a subquery for `column` of the linked row, and records the privilege for it.
    pub(super) async fn read_linked(
        &mut self,
        link: Link<'a>,
        column: &'a Column,
    ) -> Result<String, Error> {
        self.inspector
            .learn_names(link.table, [link.key, column])
            .await?;
        let key = self.inspector.name(&link.key.name);
        let value = self.inspector.name(&column.name);
        let privilege = format!("SELECT ({key}, {value})");
        self.findings.reads.push((link.table, privilege));
        Ok(self
            .inspector
            .subquery(&value, link.table, link.key, link.from, None))
    }

    /// Returns a subquery for `TABLE.COLUMN` in a row to which the customer's row points, and
    /// records the privileges for it. Returns `None` if `text` names no such column.
    pub(super) async fn read_behind_customer(
        &mut self,
        text: &str,
    ) -> Result<Option<String>, Error> {
        let found = self.links().into_iter().find_map(|near| {
            let links = self.inspector.customer_links(near.from, near.table);
            links
                .into_iter()
                .find_map(|far| Some((near, far, column_in(far.table, text)?)))
        });
        let Some((near, far, name)) = found else {
            return Ok(None);
        };
        let column = far.table.column(name)?;
        let pointer = self.read_linked(near, far.from).await?;
        let inspector = &mut self.inspector;
        inspector.learn_names(far.table, [far.key, column]).await?;
        let key = inspector.name(&far.key.name);
        let value = inspector.name(&column.name);
        let table = inspector.table_name(far.table);
        let privilege = format!("SELECT ({key}, {value})");
        self.findings.reads.push((far.table, privilege));
        Ok(Some(format!(
            "(SELECT {value} FROM {table} WHERE {key} = {pointer})"
        )))
    }

    /// Reads `field` from `column` of the linked row.
    async fn look_up(
        &mut self,
        field: &'static str,
        link: Link<'a>,
        column: &'a Column,
        is_certain: bool,
    ) -> Result<(), Error> {
        let subquery = self.read_linked(link, column).await?;
        self.findings.expressions.insert(field, subquery);
        let source = format!("{}.{}", link.table.name, column.name);
        if field == "currency" {
            self.findings.linked_currency = Some(source.clone());
            if names_currency(&link.from.name) {
                self.findings.examined.insert(&link.from.name);
            }
        }
        if !is_certain {
            let finding = format!(
                "{source:?} is in the row whose {:?} is the invoice's {:?}",
                link.key.name, link.from.name
            );
            let no = match field {
                "currency" => one_currency("no, all rows have one currency, such as EUR"),
                _ => Answer::column("no", field, ""),
            };
            self.ask(
                Question::missing_part(format!("Is that the {field} of the invoice?"), finding)
                    .answer(Answer::column("yes", field, &source))
                    .answer(no)
                    .answer(
                        Answer::column("no, another column is", field, "").typed("[TABLE.]COLUMN"),
                    ),
            );
        }
        Ok(())
    }
}

fn one_currency(label: &str) -> Answer {
    Answer::new(label, "currency", "").typed("CODE")
}

fn is_currency(value: &str) -> bool {
    let value = value.trim();
    value.len() == 3 && value.chars().all(|c| c.is_ascii_alphabetic())
}
