//! Goes through the remaining columns with a known name. Each one that may change the amount owed
//! becomes a condition, or is left to a question for the operator.

use super::hints::COLLECTED_ELSEWHERE;
use super::inspector::{DistinctValues, names_a_time};
use super::profile::is_yes;
use super::question::{Answer, Question, QuestionRank};
use super::status::{DUE, ISSUED, NOT_OWED, PAID, PARTLY_PAID, UNPAID, is_main_status};
use super::{Drafter, FileVersion};
use crate::error::Error;
use crate::schema::Column;
use crate::signs::{ColumnSign, folded, is_among};

const INVOICE_TYPES: &str = "invoice out_invoice sales_invoice customer_invoice accrec";
const OTHER_TYPES: &str = "credit credit_note credit_memo refund out_refund in_invoice in_refund \
    vendor_bill purchase_invoice accpay quote estimate offer proforma entry";
/// Parts of the names of flags that do not say by themselves which value allows a charge.
const UNCLEAR_FLAGS: &str = "active approved livemode archived closed autobill autocharge autopay \
    recurring debit ready migrated";
/// These may be set in every row, where the data cannot show whether the amount includes them.
const SURCHARGES: &str = "tax taxes tax_amount tax_cents tax_amount_cents tax_total tax_rate vat \
    vat_amount vat_cents vat_rate discount discount_amount discount_cents shipping late_fee";

impl<'a> Drafter<'a> {
    /// Turns each remaining column with a known name, such as `deleted_at`, into a condition of
    /// `owed` or into a question. Makes `on_paid` set a paid flag, a time of payment or a second
    /// status. A version 1 file gets only questions and notes. Also records whether the table lacks
    /// a status.
    pub(super) async fn examine_columns(&mut self) -> Result<(), Error> {
        for column in self.unexamined() {
            let Some(sign) = self.sign(column) else {
                continue;
            };
            self.findings.examined.insert(&column.name);
            if !column.readable {
                let name = &column.name;
                let finding = format!("this role cannot read {name:?}");
                self.ask(
                    Question::missing_part("Does it change what is owed?", finding)
                        .or_ignore("no", name)
                        .answer(Answer::edit("yes: I will grant SELECT on it")),
                );
                continue;
            }
            match self.version {
                FileVersion::Columns => self.examine_unmapped(column, sign).await?,
                FileVersion::Queries => self.examine(column, sign).await?,
            }
        }
        if self.findings.is_paid.is_none() {
            self.findings.is_paid = self.findings.has_paid_mark.take();
        }
        let has_status = self.findings.status.is_some() || !self.candidates("status")?.is_empty();
        let needs_none = self.version == FileVersion::Queries
            && (self.findings.is_paid.is_some() || self.is_chosen("status"));
        self.findings.lacks_status = !has_status && !needs_none;
        Ok(())
    }

    /// [`ColumnSign::of`], and the weaker signs that are worth a question but would not stop a
    /// charge.
    fn sign(&self, column: &Column) -> Option<ColumnSign> {
        let name = folded(&column.name);
        let used = |field| {
            self.findings
                .columns
                .get(field)
                .map(|column| folded(&column.name))
        };
        let amount = used("amount").unwrap_or_default();
        let has_balance = self.findings.amount_is_open
            && self
                .findings
                .columns
                .get("amount")
                .is_some_and(|column| ColumnSign::of(column) == Some(ColumnSign::OpenAmount));
        let is_gross = has_balance || contains_any(&amount, "total gross due");
        match ColumnSign::of(column) {
            _ if self.choices.columns.get("paid_at") == Some(&column.name) => {
                Some(ColumnSign::Settled)
            }
            Some(sign) => Some(sign),
            None if is_among(&name, COLLECTED_ELSEWHERE) => Some(ColumnSign::Hold),
            None if is_among(&name, SURCHARGES) && !is_gross => Some(ColumnSign::Credit),
            None => ColumnSign::of_text(column),
        }
    }

    /// SQL: `column` does not speak against charging the row. `None` if that takes a decision.
    fn condition(
        &self,
        column: &Column,
        sign: ColumnSign,
        values: &DistinctValues,
    ) -> Option<String> {
        let allow = |wanted: &[&str], others: &[&str]| {
            let wanted = values.among(&wanted.join(" "));
            let is_clear = |value: &Option<String>| {
                value.as_ref().is_some_and(|text| {
                    wanted.contains(text) || others.iter().any(|list| is_among(text, list))
                })
            };
            (!wanted.is_empty() && values.0.iter().all(is_clear))
                .then(|| self.inspector.is_one_of(column, &wanted))
        };
        match sign {
            ColumnSign::Removed | ColumnSign::Settled => self.inspector.is_unset(column, values),
            ColumnSign::DocumentType if !is_flag(column) => allow(&[INVOICE_TYPES], &[OTHER_TYPES]),
            ColumnSign::Hold | ColumnSign::DocumentType => self
                .inspector
                .is_unset(column, values)
                .filter(|_| !contains_any(&folded(&column.name), UNCLEAR_FLAGS)),
            ColumnSign::Status if is_main_status(column) && self.findings.status.is_some() => {
                let partly_paid = if self.findings.amount_is_open {
                    PARTLY_PAID
                } else {
                    ""
                };
                allow(
                    &[UNPAID, ISSUED, DUE, partly_paid],
                    &[NOT_OWED, PAID, "completed"],
                )
            }
            ColumnSign::Status
            | ColumnSign::Tenant
            | ColumnSign::Credit
            | ColumnSign::PaidAmount
            | ColumnSign::OpenAmount => None,
        }
    }

    async fn examine(&mut self, column: &'a Column, sign: ColumnSign) -> Result<(), Error> {
        let values = &self.inspector.possible_values(column).await?.0;
        let is_answered = self.is_in_condition(&column.name);
        match self.condition(column, sign, values) {
            // The time of a part payment says nothing about the rest.
            _ if sign == ColumnSign::Settled && self.is_confirmed(&column.name) => {}
            Some(condition) if sign == ColumnSign::Settled => {
                let is_paid = match condition.strip_suffix(" IS NULL") {
                    Some(name) => format!("{name} IS NOT NULL"),
                    None => format!("NOT ({condition})"),
                };
                self.findings.is_paid.get_or_insert(is_paid);
                if !is_answered {
                    self.exclude_settled(column, condition).await?;
                }
            }
            _ if is_answered => {}
            Some(condition) => {
                // In an unpaid row, "completed" may mean delivered.
                let completed = values.among("completed");
                if !completed.is_empty()
                    && self
                        .count_owed(&self.inspector.is_one_of(column, &completed))
                        .await?
                        > 0
                {
                    self.leave_unread(column);
                }
                if sign == ColumnSign::Removed {
                    self.findings.is_kept.push(condition.clone());
                }
                self.findings.is_invoice.push(condition);
            }
            None => match self.required_flag(column).await? {
                Some(condition) => self.findings.is_invoice.push(condition),
                None => self.leave_unread(column),
            },
        }
        match sign {
            ColumnSign::Settled => self.mark_settled(column, values),
            ColumnSign::Status if is_main_status(column) => {
                self.follow_status(column, values).await?
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the condition that a flag such as `is_active` is set, if it is set in every row.
    async fn required_flag(&self, column: &Column) -> Result<Option<String>, Error> {
        if !is_among(&column.name, "active is_active livemode") {
            return Ok(None);
        }
        let values = self.inspector.values(column).await?;
        let is_required = matches!(&values.0[..], [Some(value)] if is_yes(value));
        Ok(is_required.then(|| self.inspector.has_value(column, &values.0)))
    }

    /// Leaves the rows out of `owed` whose paid flag or time is set, and asks if some of them are
    /// open. A time of payment in an open row may be that of a part, or a date that is only
    /// planned.
    async fn exclude_settled(&mut self, column: &Column, condition: String) -> Result<(), Error> {
        let is_known_open = match &self.findings.status {
            Some(status) => status.is_open.is_some(),
            None => self.findings.amount_is_open,
        };
        let rows = self.count_owed(&format!("NOT ({condition})")).await?;
        if rows > 0 && is_known_open {
            let name = &column.name;
            let finding = format!("{name:?} is set in {rows} of the open rows");
            self.ask(
                Question::missing_part("Are they paid?", finding)
                    .answer(Answer::new("yes: do not charge them", "skip", name))
                    .answer(Answer::new(
                        "no, a part payment sets it too",
                        "confirm",
                        name,
                    ))
                    .or_ignore("no, and no payment sets it", name),
            );
        }
        self.findings.is_unpaid.push(condition);
        Ok(())
    }

    /// Makes `on_paid` set the paid flag or time in `column`, and `on_returned` clear it. Asks if
    /// the values follow no known convention.
    fn mark_settled(&mut self, column: &'a Column, values: &DistinctValues) {
        let is_known = self.inspector.is_unset(column, values).is_some();
        let is_time = column.is_time() || names_a_time(column);
        let is_number = column.is_number() && !column.sql_type.is_empty();
        match (is_known && !(is_time && is_number), is_time) {
            (true, true) => self.change(column, ":paid_at", "NULL"),
            (true, false) if self.inspector.has_booleans() && column.is_boolean() => {
                self.change(column, "true", "false");
            }
            (true, false) => self.change(column, "1", "0"),
            (false, _) => {
                let name = &column.name;
                let topic = "Must a payment write it?";
                let skip = Answer::new("no, but a row is paid if it is set", "skip", name);
                self.ask(
                    Question::new(
                        QuestionRank::Booking,
                        topic,
                        format!("{name:?} has {values}"),
                    )
                    .answer(skip.and("ignore", name))
                    .or_ignore("no, and it does not matter", name)
                    .answer(Answer::edit(
                        "yes: I will add it to on_paid and on_returned",
                    )),
                );
            }
        }
    }

    /// Makes a payment change a second status column too, if all paid rows share a value in it that
    /// means paid or completed.
    async fn follow_status(
        &mut self,
        column: &'a Column,
        values: &DistinctValues,
    ) -> Result<(), Error> {
        let Some(status) = &self.findings.status else {
            return Ok(());
        };
        let Some(paid) = status.paid.clone() else {
            return Ok(());
        };
        let is_paid = self.inspector.is_one_of(status.column, &[paid]);
        let when_paid = self
            .inspector
            .values_where(self.inspector.table, column, &is_paid)
            .await?;
        let open = values.among(&[UNPAID, ISSUED, DUE].join(" "));
        if let ([Some(done)], Some(open)) = (&when_paid.0[..], open.first())
            && (is_among(done, PAID) || is_among(done, "completed"))
        {
            let literal = |value| self.inspector.literal(column, value);
            self.change(column, &literal(done), &literal(open));
        }
        Ok(())
    }

    /// Leaves the column to `examine_data`, which asks about it and shows its effect.
    fn leave_unread(&mut self, column: &Column) {
        self.findings.examined.remove(&*column.name);
    }

    /// Asks if the rows show that a version 1 file would need a condition on this column. That
    /// version has no conditions.
    async fn examine_unmapped(&mut self, column: &Column, sign: ColumnSign) -> Result<(), Error> {
        let values = &self.inspector.values(column).await?;
        let number = self.inspector.number(column);
        let amount = self
            .findings
            .columns
            .get("amount")
            .filter(|column| column.is_number());
        let condition = match (sign, amount) {
            (ColumnSign::PaidAmount | ColumnSign::Credit, _) if column.is_number() => {
                Some(format!("coalesce({number}, 0) = 0"))
            }
            (ColumnSign::OpenAmount, Some(amount)) if column.is_number() => {
                Some(format!("{number} = {}", self.inspector.number(amount)))
            }
            _ => self.condition(column, sign, values),
        };
        // The worker itself holds back a deleted or partly paid row. A payment sets the paid flag
        // or time.
        let is_watched = matches!(
            ColumnSign::of(column),
            Some(
                ColumnSign::Removed
                    | ColumnSign::PaidAmount
                    | ColumnSign::OpenAmount
                    | ColumnSign::Settled
            )
        );
        let is_harmless = match condition {
            Some(condition) => {
                self.count_owed(&format!("NOT ({condition})")).await? == 0
                    && (is_watched || values.0.len() <= 1)
            }
            None => values.0.len() <= 1,
        };
        let name = &column.name;
        let meaning = sign.meaning();
        if !is_harmless {
            let finding = format!(
                "{name:?} may be {meaning}, which a version 1 file cannot take into account. It has {values}"
            );
            self.ask(
                Question::missing_part("Does it change what is owed?", finding)
                    .or_ignore("no: charge every open row in full", name)
                    .answer(Answer::new("yes", "file-version", "2")),
            );
        } else if sign != ColumnSign::Settled {
            self.findings.notes.push(format!(
                "{name:?} may be {meaning}. No open row differs in it today; only a version 2 file can select by it"
            ));
        }
        Ok(())
    }

    /// Asks if the table of customers has a balance, which a payment may have to change.
    pub(super) fn examine_customers(&mut self) {
        let Some(customers) = self.findings.payer.map(|link| link.table) else {
            return;
        };
        let is_balance = |column: &&Column| {
            matches!(
                ColumnSign::of(column),
                Some(ColumnSign::OpenAmount | ColumnSign::PaidAmount)
            )
        };
        for column in customers.columns.iter().filter(is_balance) {
            let subject = format!("{}.{}", customers.name, column.name);
            if self.is_ignored(&self.inspector.subject(customers)) || self.is_ignored(&subject) {
                continue;
            }
            let yes = match self.version {
                FileVersion::Columns => Answer::new("yes", "file-version", "2"),
                FileVersion::Queries => Answer::edit("yes: I will edit on_paid and on_returned"),
            };
            let finding = format!("the file neither reads nor writes {subject:?}");
            self.ask(
                Question::new(QuestionRank::Booking, "Must a payment change it?", finding)
                    .or_ignore("no", &subject)
                    .answer(yes),
            );
        }
    }
}

/// True for `is_return`, and false for `document_type`.
fn is_flag(column: &Column) -> bool {
    !contains_any(&folded(&column.name), "type kind direction")
}

fn contains_any(name: &str, parts: &str) -> bool {
    parts.split_whitespace().any(|part| name.contains(part))
}
