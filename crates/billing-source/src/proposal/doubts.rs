//! Goes through the remaining columns, and the tables that refer to invoices. Each that may change
//! what is owed becomes a condition or a question.

use super::status::{DUE, ISSUED, NOT_OWED, PAID, PARTLY_PAID, UNPAID, is_main_status};
use super::survey::{Values, names_a_time};
use super::{FileVersion, Proposer, ignore_option, shell_word};
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::{Sign, folded, is_among};

const INVOICE_TYPES: &str = "invoice out_invoice sales_invoice customer_invoice accrec";
const OTHER_TYPES: &str = "credit credit_note credit_memo refund out_refund in_invoice in_refund \
    vendor_bill purchase_invoice accpay quote estimate offer proforma entry";
/// Parts of the names of flags that do not say by themselves which value allows a charge.
const UNCLEAR_FLAGS: &str = "active approved livemode archived closed autobill autocharge autopay \
    recurring debit ready migrated";
/// Parts of the names of statuses that do not concern the debt.
const OTHER_STATUSES: &str = "mail sms sync ship deliver fulfil pdf export print remind";
/// Without a status, only such a time tells an invoice from a draft.
const ISSUE_TIMES: &str = "sent sent_at is_sent issued_at finalized finalized_at posted_at";
/// In an application for many sellers, one of these is the seller.
const OWNERS: &str = "user_id account_id owner_id";
/// Stripe collects its own invoices.
const COLLECTED_ELSEWHERE: &str = "stripe_invoice_id stripe_invoice stripe_id";
const SURCHARGES: &str = "tax taxes tax_amount tax_cents tax_amount_cents tax_total tax_rate vat \
    vat_amount vat_cents vat_rate discount discount_amount discount_cents shipping late_fee";
/// Parts of the names of tables whose rows settle invoices.
const SETTLEMENTS: &str = "payment transaction credit refund allocation receipt adjustment writeoff \
    dispute reconcil settlement charge";
const NOT_SETTLEMENTS: &str = "history audit method term surcharge";
/// With these, a table of payments refers to documents of any kind.
const GENERIC_REFERENCES: &str = "payable_id paymentable_id document_id reference_name";

impl<'a> Proposer<'a> {
    pub(super) async fn examine_columns(&mut self) -> Result<(), Error> {
        for column in self.unexamined() {
            let Some(sign) = self.sign(column) else {
                continue;
            };
            if !column.readable {
                self.ask(format!(
                    "{:?} may change what is owed, but this role cannot read it. Grant SELECT on it, or pass {}",
                    column.name,
                    ignore_option(&column.name)
                ));
                continue;
            }
            match self.version {
                FileVersion::Columns => self.examine_unmapped(column, sign).await?,
                FileVersion::Queries => self.examine(column, sign).await?,
            }
        }
        let plan = &self.plan;
        let has_status = plan.status.is_some() || !self.candidates("status")?.is_empty();
        match self.version {
            FileVersion::Columns if !has_status => {
                self.ask_for_column("status", &self.unexamined());
            }
            FileVersion::Queries
                if !has_status && plan.is_paid.is_none() && !self.is_chosen("status") =>
            {
                self.ask("which rows are unpaid? Found no status, no time of payment and no open amount. Pass --columns status=NAME, or else --columns status= and select them with --where".to_owned());
                self.plan.is_unpaid.push("1 = 0".to_owned());
            }
            FileVersion::Columns | FileVersion::Queries => {}
        }
        Ok(())
    }

    /// [`Sign::of`], and the weaker signs that are worth a question but would not hold a row.
    fn sign(&self, column: &Column) -> Option<Sign> {
        let name = folded(&column.name);
        let used = |field| self.plan.columns.get(field).map(|it| folded(&it.name));
        let amount = used("amount").unwrap_or_default();
        let has_balance = self.plan.amount_is_open
            && (self.plan.columns.get("amount"))
                .is_some_and(|it| Sign::of(it) == Some(Sign::OpenAmount));
        let is_gross = has_balance
            || ["total", "gross", "due"]
                .iter()
                .any(|it| amount.contains(it));
        // Such as base_due_amount beside due_amount.
        let is_copy = column.is_number()
            && self.plan.changes.iter().any(|change| {
                matches!(
                    Sign::of(change.column),
                    Some(Sign::OpenAmount | Sign::PaidAmount)
                ) && name.contains(&folded(&change.column.name))
            });
        let as_number = Sign::of(&Column {
            name: column.name.clone(),
            sql_type: "integer".to_owned(),
            ..*column
        });
        let has_drafts = (self.plan.status.as_ref())
            .is_some_and(|status| Sign::of(status.column) != Some(Sign::Settled));
        match Sign::of(column) {
            Some(Sign::Status) if contains_any(&name, OTHER_STATUSES) => None,
            // A balance includes credits, but not that only a first part is due.
            Some(Sign::Credit) if has_balance && name != "partial" => None,
            Some(sign) => Some(sign),
            None if is_copy => Some(Sign::OpenAmount),
            None if is_among(&name, COLLECTED_ELSEWHERE) => Some(Sign::Hold),
            None if is_among(&name, OWNERS) => Some(Sign::Tenant),
            None if is_among(&name, SURCHARGES) && !is_gross => Some(Sign::Credit),
            None if is_among(&name, ISSUE_TIMES) && !has_drafts => Some(Sign::Status),
            None => as_number.filter(|sign| {
                column.is_text() && matches!(sign, Sign::PaidAmount | Sign::OpenAmount)
            }),
        }
    }

    /// SQL: `column` does not speak against charging the row. `None` if that takes a decision.
    fn condition(&self, column: &Column, sign: Sign, values: &Values) -> Option<String> {
        let allow = |wanted: &[&str], others: &[&str]| {
            let wanted = values.among(&wanted.join(" "));
            let is_clear = |value: &Option<String>| {
                value.as_ref().is_some_and(|text| {
                    wanted.contains(text) || others.iter().any(|list| is_among(text, list))
                })
            };
            (!wanted.is_empty() && values.0.iter().all(is_clear))
                .then(|| self.survey.is_one_of(column, &wanted))
        };
        match sign {
            Sign::Removed | Sign::Settled => self.survey.is_unset(column, values),
            Sign::DocumentType if !is_flag(column) => allow(&[INVOICE_TYPES], &[OTHER_TYPES]),
            Sign::Hold | Sign::DocumentType => (self.survey.is_unset(column, values))
                .filter(|_| !contains_any(&folded(&column.name), UNCLEAR_FLAGS)),
            Sign::Status if is_main_status(column) && self.plan.status.is_some() => {
                let partly_paid = if self.plan.amount_is_open {
                    PARTLY_PAID
                } else {
                    ""
                };
                allow(
                    &[UNPAID, ISSUED, DUE, partly_paid],
                    &[NOT_OWED, PAID, "completed"],
                )
            }
            Sign::Status | Sign::Tenant | Sign::Credit | Sign::PaidAmount | Sign::OpenAmount => {
                None
            }
        }
    }

    async fn examine(&mut self, column: &'a Column, sign: Sign) -> Result<(), Error> {
        let values = &self.survey.possible_values(column).await?.0;
        let is_answered = self.is_in_condition(&column.name);
        match self.condition(column, sign, values) {
            _ if is_answered => {}
            Some(condition) if sign == Sign::Settled => {
                let is_paid = match condition.strip_suffix(" IS NULL") {
                    Some(name) => format!("{name} IS NOT NULL"),
                    None => format!("NOT ({condition})"),
                };
                self.plan.is_paid.get_or_insert(is_paid);
                self.exclude_settled(column, condition).await?;
            }
            Some(condition) => {
                // In an unpaid row, "completed" may mean delivered.
                let completed = values.among("completed");
                if !completed.is_empty()
                    && self
                        .count_owed(&self.survey.is_one_of(column, &completed))
                        .await?
                        > 0
                {
                    self.ask(self.question(column, sign, values));
                }
                self.plan.is_invoice.push(condition);
            }
            None => self.ask(self.question(column, sign, values)),
        }
        match sign {
            Sign::Settled => self.mark_settled(column, values),
            Sign::Status if is_main_status(column) => self.follow_status(column, values).await?,
            _ => {}
        }
        Ok(())
    }

    /// A time of payment in an open row may be that of a part, or a date that is only planned.
    async fn exclude_settled(&mut self, column: &Column, condition: String) -> Result<(), Error> {
        let is_known_open = match &self.plan.status {
            Some(status) => status.is_open.is_some(),
            None => self.plan.amount_is_open,
        };
        let rows = self.count_owed(&format!("NOT ({condition})")).await?;
        if rows > 0 && is_known_open {
            self.ask(format!(
                "{:?} is set in {rows} of the open rows: are they paid? The draft does not charge them. Pass --where {} if that is right, or else {}",
                column.name,
                shell_word(&condition),
                ignore_option(&column.name)
            ));
        }
        self.plan.is_unpaid.push(condition);
        Ok(())
    }

    fn mark_settled(&mut self, column: &'a Column, values: &Values) {
        let is_known = self.survey.is_unset(column, values).is_some();
        let is_time = column.is_time() || names_a_time(column);
        let is_number = column.is_number() && !column.sql_type.is_empty();
        match (is_known && !(is_time && is_number), is_time) {
            (true, true) => self.change(column, ":paid_at", "NULL"),
            (true, false) if self.has_booleans() && column.is_boolean() => {
                self.change(column, "true", "false");
            }
            (true, false) => self.change(column, "1", "0"),
            (false, _) => self.ask(format!(
                "what does a payment write into {:?}? It has {values}. Add it to on_paid and on_returned, or pass {}",
                column.name,
                ignore_option(&column.name)
            )),
        }
    }

    /// Moves a second status, too, if all paid rows share a value that means "done".
    async fn follow_status(&mut self, column: &'a Column, values: &Values) -> Result<(), Error> {
        let Some(status) = &self.plan.status else {
            return Ok(());
        };
        let Some(paid) = status.paid.clone() else {
            return Ok(());
        };
        let is_paid = self.survey.is_one_of(status.column, &[paid]);
        let when_paid = self
            .survey
            .values_where(self.survey.table, column, &is_paid)
            .await?;
        let open = values.among(&[UNPAID, ISSUED, DUE].join(" "));
        if let ([Some(done)], Some(open)) = (&when_paid.0[..], open.first())
            && (is_among(done, PAID) || is_among(done, "completed"))
        {
            let literal = |value| self.survey.literal(column, value);
            self.change(column, &literal(done), &literal(open));
        }
        Ok(())
    }

    fn question(&self, column: &Column, sign: Sign, values: &Values) -> String {
        let (name, ignore) = (&column.name, ignore_option(&column.name));
        let sql_name = self.survey.name(name);
        let example = match sign {
            Sign::Credit => format!("coalesce({sql_name}, 0) = 0"),
            _ if column.is_time() => format!("{sql_name} IS [NOT] NULL"),
            _ => format!("{sql_name} = VALUE"),
        };
        let select = format!("--where {}", shell_word(&example));
        let meaning = meaning(sign);
        match sign {
            Sign::PaidAmount | Sign::OpenAmount => format!(
                "{name:?} may be {meaning}, but the draft neither reads nor updates it. It has {values}. Add it to owed, on_paid and on_returned, or pass {ignore}"
            ),
            Sign::Credit => format!(
                "{name:?} may be {meaning}. It has {values}. Pass {ignore} if the amount includes it. Otherwise edit the amount in owed, or skip such rows with {select}"
            ),
            _ => format!(
                "{name:?} may be {meaning}. It has {values}. Which rows are to be charged? Pass {select}, or {ignore} for all"
            ),
        }
    }

    /// Version 1 has no conditions. Asks if the rows show that it would need one.
    async fn examine_unmapped(&mut self, column: &Column, sign: Sign) -> Result<(), Error> {
        let values = &self.survey.values(column).await?;
        let number = self.number(column);
        let amount = self.plan.columns.get("amount").filter(|it| it.is_number());
        let condition = match (sign, amount) {
            (Sign::PaidAmount | Sign::Credit, _) if column.is_number() => {
                Some(format!("coalesce({number}, 0) = 0"))
            }
            (Sign::OpenAmount, Some(amount)) if column.is_number() => {
                Some(format!("{number} = {}", self.number(amount)))
            }
            _ => self.condition(column, sign, values),
        };
        // The worker holds a row on these three. A payment sets the fourth.
        let is_watched = matches!(
            Sign::of(column),
            Some(Sign::Removed | Sign::PaidAmount | Sign::OpenAmount | Sign::Settled)
        );
        let is_harmless = match condition {
            Some(condition) => {
                self.count_owed(&format!("NOT ({condition})")).await? == 0
                    && (is_watched || values.0.len() <= 1)
            }
            None => values.0.len() <= 1,
        };
        let (name, meaning) = (&column.name, meaning(sign));
        if !is_harmless {
            self.ask(format!(
                "{name:?} may be {meaning}, which a version 1 file cannot take into account. It has {values}. Pass --file-version 2, or {} to charge every open row in full",
                ignore_option(name)
            ));
        } else if sign != Sign::Settled {
            self.plan.notes.push(format!(
                "{name:?} may be {meaning}. No open row differs in it today; only a version 2 file can select by it"
            ));
        }
        Ok(())
    }

    pub(super) fn examine_tables(&mut self) {
        let edit = match self.version {
            FileVersion::Columns => "Pass --file-version 2 and edit the draft",
            FileVersion::Queries => "Edit owed, on_paid and on_returned",
        };
        let mut tables = self.survey.other_tables();
        tables.retain(|table| self.settles_invoices(table) && !self.is_ignored(&table.name));
        if !tables.is_empty() {
            let names: Vec<_> = tables.iter().map(|table| &*table.name).collect();
            self.ask(format!(
                "do rows in {names:?} reduce what an invoice owes, or must a payment add one? The file neither reads nor writes them. {edit}, or pass {}",
                ignore_option(&names.join(","))
            ));
        }
        let Some(customers) = self.customer_link().map(|link| link.table) else {
            return;
        };
        let is_balance = |column: &&Column| {
            matches!(Sign::of(column), Some(Sign::OpenAmount | Sign::PaidAmount))
        };
        let balances = customers.columns.iter().filter(is_balance);
        let names: Vec<_> = balances.map(|column| &column.name).collect();
        if !names.is_empty() && !self.is_ignored(&customers.name) {
            self.ask(format!(
                "must a payment change {names:?} in {:?}? The file neither reads nor writes that table's amounts. {edit}, or pass {}",
                customers.name,
                ignore_option(&customers.name)
            ));
        }
    }

    fn settles_invoices(&self, table: &'a TableSchema) -> bool {
        let name = folded(&table.name);
        let is_generic = contains_any(&name, "payment transaction")
            && (table.columns.iter()).any(|column| is_among(&column.name, GENERIC_REFERENCES));
        (contains_any(&name, SETTLEMENTS) || name.ends_with("amounts"))
            && !contains_any(&name, NOT_SETTLEMENTS)
            && (is_generic || self.survey.reference_in(table).is_some())
    }
}

fn meaning(sign: Sign) -> &'static str {
    match sign {
        Sign::Removed => "the mark of a deleted or void row",
        Sign::PaidAmount => "a part that is paid already",
        Sign::OpenAmount => "what remains to be paid",
        Sign::Credit => "a credit, deposit, discount or surcharge",
        Sign::Settled => "the mark of a paid row",
        Sign::Hold => "a reason not to charge a row",
        Sign::DocumentType => "the kind of document, such as invoice, credit note or vendor bill",
        Sign::Tenant => "the seller, and one worker collects for one seller's account",
        Sign::Status => "another status, such as draft or void",
    }
}

/// True for `is_return`, and false for `document_type`.
fn is_flag(column: &Column) -> bool {
    !contains_any(&folded(&column.name), "type kind direction")
}

fn contains_any(name: &str, parts: &str) -> bool {
    parts.split_whitespace().any(|part| name.contains(part))
}
