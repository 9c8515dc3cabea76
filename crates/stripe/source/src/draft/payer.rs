//! Finds the column that says who pays, and shows due rows with their payers. A wrong payer leaves
//! every sum right, so no later check would notice it.

use std::collections::BTreeSet;

use billing_explain::typed::customer_id;
use billing_types::Currency;

use super::fields::usual_columns;
use super::hints::{Hint, PayerName, has_word, stem};
use super::inspector::{DistinctValues, Link, cell, has_fraction, singular};
use super::profile::{is_set, value_offer};
use super::question::{Answer, Question};
use super::selection::column_in;
use super::{Drafter, FileVersion};
use crate::database::Dialect;
use crate::error::{Error, setup_error};
use crate::row::{Debt, exact_amount, filled, take};
use crate::sample::{Sample, SampleRow};
use crate::schema::{Column, TableSchema};
use crate::signs::{folded, is_among, words};

/// The rows that are shown, and the rows among which to look for different payers.
const SHOWN_ROWS: usize = 3;
const SEARCHED_ROWS: usize = 50;
const NAMES: &str = "display_name full_name name company_name client_name customer_name \
    account_name company firma nom nombre razon_social ragione_sociale naam";
const FIRST_NAMES: &str = "first_name given_name vorname prenom";
const LAST_NAMES: &str = "last_name family_name surname nachname";

impl<'a> Drafter<'a> {
    /// Takes the payer's column from `--columns`, or the only one with a clear name. Asks in every
    /// other case.
    pub(super) async fn find_customer(&mut self) -> Result<(), Error> {
        let table = self.inspector.table;
        let candidates = self.payer_candidates().await?;
        let chosen = self.choices.columns.get("customer");
        let pair = chosen
            .filter(|text| table.column(text).is_err())
            .and_then(|text| text.split_once('+'));
        let column = match (pair, self.is_chosen("customer"), &candidates[..]) {
            (Some((_, id)), ..) => Some(table.column(id)?),
            (None, true, _) => self.candidates("customer")?.pop(),
            (None, false, [(PayerName::Clear, column)]) => Some(*column),
            (None, false, _) => None,
        };
        let columns: Vec<_> = candidates.iter().map(|(_, column)| *column).collect();
        // `user_id` may still be the seller, and `paypal_payer_id` another way of paying.
        for rival in &columns {
            let has_lost = column.is_some_and(|column| column.name != rival.name);
            if has_lost && !Hint::of(rival).is_some_and(Hint::excludes) {
                self.findings.examined.insert(&rival.name);
                self.findings.rivals.push(&rival.name);
            }
        }
        let Some(column) = column else {
            let names = columns.iter().map(|column| &*column.name);
            self.findings.examined.extend(names);
            let question = self.payer_question(&columns).await?;
            self.ask(question);
            return Ok(());
        };
        self.findings.columns.insert("customer", column);
        self.convert_bytes("customer");
        match pair {
            Some((kind, _)) => self.join_kind(table.column(kind)?, column),
            None => self.link_payer(column).await,
        }
    }

    /// Returns the columns that could name the payer, the likeliest first.
    async fn payer_candidates(&self) -> Result<Vec<(PayerName, &'a Column)>, Error> {
        let inspector = &self.inspector;
        let usual = usual_columns(inspector.table, "customer");
        let mut found = Vec::new();
        for column in &inspector.table.columns {
            let can_name = !(has_fraction(column) || column.is_time() || column.is_boolean());
            if let Some(name) = self.payer_name(column)
                && can_name
                && column.readable
                && !self.is_used_as("id", column)
            {
                let values = inspector.values(column).await?;
                // JSON may describe the customer, but is no id.
                let is_id =
                    |text: &String| is_set(text) && !text.starts_with("{\"") && text != "{}";
                if values.0.is_empty() || values.texts().any(is_id) {
                    found.push((name, column));
                }
            }
        }
        let is_usual = |column: &Column| usual.iter().any(|usual| usual.name == column.name);
        found.sort_by_key(|(name, column)| {
            (
                *name,
                !is_usual(column),
                Hint::of(column) == Some(Hint::Seller),
            )
        });
        let Some(&(PayerName::Clear, first)) = found.first() else {
            if let ([], [column]) = (&found[..], &usual[..]) {
                let name = PayerName::of(&column.name).unwrap_or(PayerName::Clear);
                found.push((name, *column));
            }
            return Ok(found);
        };
        // `customer_number` beside `customer_id` names the same payer. `--ignore` can dismiss a
        // rival such as `user_id`, but not one such as `patient_id`.
        found.retain(|(name, column)| {
            let is_twin = is_usual(first) && stem(&column.name) == stem(&first.name);
            let is_dismissed = *name == PayerName::Doubtful && self.is_ignored(&column.name);
            column.name == first.name || !(is_twin || is_dismissed)
        });
        if self.kind_column(first).await?.is_some() {
            found[0].0 = PayerName::Possible;
        }
        Ok(found)
    }

    /// Judges a column by its name, or else by the table to which it refers.
    fn payer_name(&self, column: &'a Column) -> Option<PayerName> {
        PayerName::of(&column.name).or_else(|| {
            let table = self.inspector.link(column)?.table;
            let people = PayerName::of(&singular(&words(&table.name).pop()?));
            // `payable_by` names no clerk if it refers to the customers.
            let is_staff = Hint::of(column) == Some(Hint::Ordinary)
                && !(people == Some(PayerName::Clear) && has_word(&column.name, "pay* paid bill*"));
            let may_pay = people.is_some() || provider_ids(table, "provider_customer").is_some();
            (may_pay && !is_staff).then_some(PayerName::Doubtful)
        })
    }

    async fn payer_question(&mut self, candidates: &[&'a Column]) -> Result<Question, Error> {
        let mut findings = Vec::new();
        let mut answers = Vec::new();
        for column in candidates {
            let name = &column.name;
            let link = match self.kind_column(column).await? {
                Some((_, kinds)) => self.link_by_kind(column, &kinds),
                None => self.inspector.link(column),
            };
            let named = link.and_then(|link| Some((link.table, self.name_of(link)?)));
            findings.push(match named {
                Some((table, sql)) => {
                    let names = self.first_values(&sql).await?;
                    format!("{name:?} refers to {:?}, such as {names}", table.name)
                }
                None => {
                    let value = cell(self.inspector.table.dialect, column);
                    format!("{name:?} has {}", self.first_values(&value).await?)
                }
            });
            answers.push(Answer::column(format!("{name:?}"), "customer", name));
        }
        let topic = "Which column names the customer who pays?";
        let mut question = Question::missing_part(topic, findings.join("; "));
        question.answers = answers;
        Ok(self.with_other_payers(question, candidates))
    }

    fn with_other_payers(&self, question: Question, shown: &[&Column]) -> Question {
        let inspector = &self.inspector;
        let mut others: Vec<_> = inspector.table.columns.iter().collect();
        others.retain(|column| {
            inspector.may_be_code(column)
                && !column.is_boolean()
                && shown.iter().all(|shown| shown.name != column.name)
        });
        others.sort_by_key(|column| {
            (
                self.payer_name(column).is_none(),
                inspector.link(column).is_none(),
                column.unique || !inspector.is_key(inspector.table, column),
            )
        });
        let label = if shown.is_empty() {
            "this column"
        } else {
            "another column"
        };
        question
            .answer(Answer::column(label, "customer", "").one_of("NAME", inspector.offers(&others)))
            .answer(Answer::edit("none: I will write the join into owed"))
    }

    /// Returns the first distinct values of `sql` in the newest invoices.
    async fn first_values(&self, sql: &str) -> Result<DistinctValues, Error> {
        let table = self.inspector.table;
        let query = format!(
            "SELECT {} FROM {name} ORDER BY {name}.{} DESC LIMIT {SEARCHED_ROWS}",
            table.dialect.text(sql),
            table.dialect.quoted(&self.row_key().name),
            name = table.quoted()
        );
        let mut values = Vec::new();
        for value in self.inspector.database.values(&query, &[]).await? {
            if values.len() < SHOWN_ROWS && !values.contains(&Some(value.clone())) {
                values.push(Some(value));
            }
        }
        Ok(DistinctValues(values))
    }

    /// Returns the column that says to which table `column` refers, as `recipient_type` does for
    /// `recipient_id`, with its values in the selected rows.
    async fn kind_column(
        &self,
        column: &'a Column,
    ) -> Result<Option<(&'a Column, DistinctValues)>, Error> {
        let inspector = &self.inspector;
        let name = stem(&column.name).concat() + "type";
        let mut columns = inspector.table.columns.iter();
        let Some(kind) = columns.find(|kind| folded(&kind.name) == name && kind.readable) else {
            return Ok(None);
        };
        let mut conditions = self.findings.own_conditions.clone();
        conditions.push(format!("{} IS NOT NULL", inspector.name(&column.name)));
        let kinds = inspector
            .values_where(inspector.table, kind, &conditions.join(" AND "))
            .await?;
        let names_table = kinds.texts().any(|text| self.table_of(text).is_some());
        let is_polymorphic = match inspector.link(column) {
            Some(link) => !link.is_declared && names_table,
            None => true,
        };
        Ok((is_polymorphic && !self.is_ignored(&kind.name)).then_some((kind, kinds)))
    }

    /// Returns the table of a class such as `Person` or `App\Models\User`.
    fn table_of(&self, class: &str) -> Option<&'a TableSchema> {
        let class = folded(class.rsplit(['\\', ':', '.']).next()?);
        let mut tables = self.inspector.other_tables().into_iter();
        tables.find(|table| singular(&table.name) == class)
    }

    fn link_by_kind(&self, from: &'a Column, kinds: &DistinctValues) -> Option<Link<'a>> {
        let table = self.table_of(kinds.texts().next()?)?;
        let key = table.column("id").ok()?;
        (kinds.0.len() == 1 && key.unique && key.readable).then_some(Link {
            from,
            table,
            key,
            is_declared: false,
        })
    }

    /// Links a customer's key to the only table of customers, as `customer_id` to `tblclients`. The
    /// draft asks before it takes a currency or a provider's id from there. A key such as
    /// `patient_id` gets no link, because the names of strangers would confirm a wrong payer.
    fn link_customers(&self, from: &'a Column) -> Option<Link<'a>> {
        let mut tables = self.inspector.other_tables();
        tables.retain(|table| {
            let last = words(&table.name).pop().unwrap_or_default();
            PayerName::of(&singular(last.trim_start_matches("tbl"))) == Some(PayerName::Clear)
        });
        let [table] = tables[..] else {
            return None;
        };
        let key = table.columns.iter().find(|column| column.unique)?;
        let is_free = self
            .inspector
            .foreign_key(self.inspector.table, from)
            .is_none();
        let is_clear = PayerName::of(&from.name) == Some(PayerName::Clear);
        (is_free && is_clear && key.readable && key.is_integer() && from.is_integer()).then_some(
            Link {
                from,
                table,
                key,
                is_declared: false,
            },
        )
    }

    /// Finds the payer's row. Asks if the column refers to several tables, because person 5 and
    /// group 5 would be one payer.
    async fn link_payer(&mut self, column: &'a Column) -> Result<(), Error> {
        let Some((kind, kinds)) = self.kind_column(column).await? else {
            self.findings.payer = self.inspector.link(column).or(self.link_customers(column));
            return Ok(());
        };
        self.findings.examined.insert(&kind.name);
        if kinds.0.len() <= 1 && self.is_in_condition(&kind.name) {
            self.findings.payer = self.link_by_kind(column, &kinds);
            return Ok(());
        }
        let name = &kind.name;
        let offers = kinds.0.iter().map(|value| value_offer(value.as_deref()));
        let finding = format!(
            "{name:?} has {kinds}, so one number in {:?} may stand for several customers",
            column.name
        );
        let pair = format!("{name}+{}", column.name);
        self.ask(
            Question::missing_part("Which kinds of payer are charged?", finding)
                .answer(Answer::column("all, each kind apart", "customer", &pair))
                .answer(
                    Answer::new("only one kind", "only", format!("{name}="))
                        .one_of("VALUE", offers.collect()),
                )
                .or_ignore("all: no two kinds share a number", name),
        );
        Ok(())
    }

    /// Applies `--columns customer=KIND+ID`: the customer is `Person-5`.
    fn join_kind(&mut self, kind: &'a Column, id: &Column) -> Result<(), Error> {
        if self.version == FileVersion::Columns {
            return Err(setup_error!(
                "customer=KIND+ID needs a version 2 file: pass --file-version 2"
            ));
        }
        self.findings.examined.insert(&kind.name);
        let dialect = self.inspector.table.dialect;
        let sql = concatenated(dialect, &cell(dialect, kind), "-", &cell(dialect, id));
        self.findings.expressions.insert("customer", sql);
        Ok(())
    }

    /// Returns the SQL for the name in a row of `table`, and the columns that it reads.
    fn name_in(&self, table: &'a TableSchema) -> Option<(String, Vec<&'a Column>)> {
        let texts = || {
            table
                .columns
                .iter()
                .filter(|column| column.is_text() && column.readable)
        };
        let find = |names: &str| {
            let mut names = names.split_whitespace();
            names.find_map(|name| texts().find(|column| is_among(&column.name, name)))
        };
        let sql = |column: &Column| self.inspector.name(&column.name);
        let mut parts = Vec::new();
        let mut columns = Vec::new();
        if let (Some(first), Some(last)) = (find(FIRST_NAMES), find(LAST_NAMES).or(find("name"))) {
            parts.push(concatenated(table.dialect, &sql(first), " ", &sql(last)));
            columns.extend([first, last]);
        }
        let other = || texts().find(|column| folded(&column.name).ends_with("name"));
        if let Some(name) = find(NAMES).or_else(other).or(find("email")) {
            parts.push(sql(name));
            columns.push(name);
        }
        match &parts[..] {
            [person, name] => Some((format!("coalesce(nullif({person}, ' '), {name})"), columns)),
            _ => Some((parts.pop()?, columns)),
        }
    }

    /// Returns a subquery for the name in the linked row.
    fn name_of(&self, link: Link<'a>) -> Option<String> {
        let (name, _) = self.name_in(link.table)?;
        let inspector = &self.inspector;
        Some(inspector.subquery(&name, link.table, link.key, link.from, None))
    }

    /// Drafts the query `payer_name`, if the payer's table has names.
    pub(super) async fn payer_name_query(&mut self) -> Result<Option<String>, Error> {
        let Some(Link { table, key, .. }) = self.findings.payer else {
            return Ok(None);
        };
        let Some((_, mut columns)) = self.name_in(table) else {
            return Ok(None);
        };
        columns.push(key);
        self.inspector.learn_names(table, columns.clone()).await?;
        let mut names: Vec<_> = columns
            .iter()
            .map(|column| self.inspector.name(&column.name))
            .collect();
        names.sort();
        names.dedup();
        let privilege = format!("SELECT ({})", names.join(", "));
        self.findings.reads.push((table, privilege));
        let key = if self.findings.expressions.contains_key("customer") {
            cell(table.dialect, key)
        } else {
            self.inspector.name(&key.name)
        };
        let from = self.inspector.table_name(table);
        Ok(self.name_in(table).map(|(name, _)| {
            let alias = if name == "name" { "" } else { " AS name" };
            format!("SELECT {name}{alias} FROM {from} WHERE {key} = :customer")
        }))
    }

    /// Returns the question that confirms the payer. Its first answer is yes.
    pub(super) fn payer_confirmation(&self) -> Option<Question> {
        let column = *self.findings.columns.get("customer")?;
        let name = self.choices.columns.get("customer").unwrap_or(&column.name);
        let finding = format!("the draft takes the customer from {name:?}");
        let question = Question::missing_part("Is that who pays?", finding)
            .answer(Answer::column("yes", "customer", name));
        let mut question = self.with_other_payers(question, &[column]);
        // Another payer must not keep what earlier answers took from this payer's row.
        let payers = self.findings.payer.map(|link| link.table);
        let mut lookups = self.choices.settings();
        lookups.retain(|setting| {
            let (_, source) = setting.value.split_once('=').unwrap_or_default();
            setting.flag == "columns"
                && payers.is_some_and(|table| column_in(table, source).is_some())
        });
        for answer in question
            .answers
            .iter_mut()
            .skip(1)
            .filter(|answer| !answer.is_edit())
        {
            answer.withdrawn.clone_from(&lookups);
        }
        Some(question)
    }

    /// Returns up to three rows that the finished draft would charge now, of different payers where
    /// possible. Unlike `source check`, it needs neither a file nor result columns.
    pub(super) async fn sample(&self) -> Result<Sample, Error> {
        let table = self.inspector.table;
        let dialect = table.dialect;
        let findings = &self.findings;
        let (Some(customer), Some(unit), []) = (
            findings.columns.get("customer"),
            findings.unit,
            &findings.questions[..],
        ) else {
            return Ok(Sample::default());
        };
        let text = |sql: Option<String>| dialect.text(&sql.unwrap_or("NULL".to_owned()));
        let joined = findings.expressions.get("customer").cloned();
        let cells = [
            cell(dialect, self.row_key()),
            joined.unwrap_or(cell(dialect, customer)),
            text(self.expression("amount")),
            text(self.expression("currency")),
            text(findings.payer.and_then(|link| self.name_of(link))),
            text(self.expression("provider_customer")),
        ];
        let sql = format!(
            "SELECT {} FROM {from} WHERE {} AND {} ORDER BY {from}.{} LIMIT {SEARCHED_ROWS}",
            cells.join(", "),
            self.is_open(),
            self.is_due(),
            dialect.quoted(&self.row_key().name),
            from = table.quoted(),
        );
        let rows = self.inspector.database.query(&sql, &[]).await?;
        let rows = rows.into_iter().filter_map(|cells| {
            let [id, customer, amount, code, name, provider] = take(&mut cells.into_iter());
            let currency = Currency::new(code.trim()).ok()?;
            let debt = Debt {
                customer: customer_id(&customer).ok()?,
                amount: exact_amount(&amount, unit, currency).ok()?,
                currency,
            };
            Some(SampleRow {
                id,
                debt,
                due: None,
                payer_name: filled(name),
                provider_customer: filled(provider),
            })
        });
        let mut seen = BTreeSet::new();
        let (mut rows, repeats): (Vec<_>, Vec<_>) =
            rows.partition(|row| seen.insert(row.debt.customer.clone()));
        rows.extend(repeats);
        rows.truncate(SHOWN_ROWS);
        Ok(Sample {
            rows,
            notes: Vec::new(),
        })
    }
}

/// Returns the column of a table of payers that has the provider's ids for `field`.
pub fn provider_ids<'a>(table: &'a TableSchema, field: &str) -> Option<&'a Column> {
    let mut columns = table.columns.iter();
    let is_cashier_id =
        |column: &&Column| field == "provider_customer" && is_among(&column.name, "stripe_id");
    let usual = usual_columns(table, field).first().copied();
    usual.or(columns.find(is_cashier_id))
}

/// SQL: two texts with `separator` between them, or NULL if one of them is NULL.
fn concatenated(dialect: Dialect, left: &str, separator: &str, right: &str) -> String {
    match dialect {
        Dialect::MySql => format!("concat({left}, '{separator}', {right})"),
        Dialect::Postgres | Dialect::Sqlite => format!("{left} || '{separator}' || {right}"),
    }
}
