//! The amount that people are shown as open. While an invoice's sums are in question, they get the
//! question instead, because a reminder for a guessed amount asks for money that may not be owed.
//! Programs get `due_minor` in any case.

use billing_proto::convert::WireEnum;
use billing_proto::v1::PersonReason;
use billing_types::NextStepKind;
use billing_types::sums_question::{OpenMatters, SumsQuestion};

use crate::cause::Cause;
use crate::facts::InvoiceFacts;
use crate::later_news::unrecorded_clause;
use crate::prose::without_amount_due;
use crate::question::question;

/// Stands in place of an amount that is in question.
pub const IN_QUESTION: &str = "in question";

impl InvoiceFacts {
    /// Returns the amount that a person may ask the customer for, in minor units. `None`: the ledger
    /// has an amount due, and that is in question. Everything that shows an open amount to people
    /// takes it from here.
    pub fn to_collect(&self) -> Option<i64> {
        let open = self.open_minor();
        (open == 0 || !self.are_sums_in_question()).then_some(open)
    }

    /// Whether an answer may still change what the customer owes or has paid.
    pub(crate) fn are_sums_in_question(&self) -> bool {
        self.sums_question().is_some()
            || !self.unrecorded_news().is_empty()
            || self.has_unclear_payment()
    }

    /// Whether a payment counts as running, although its newest news may be its success.
    fn has_unclear_payment(&self) -> bool {
        self.pending_payments()
            .iter()
            .any(|payment| payment.unclear)
    }

    /// Formats [`InvoiceFacts::to_collect`] for a table. Empty: nothing is open.
    pub fn to_collect_text(&self) -> String {
        match self.to_collect() {
            Some(minor) => self.amount_text(minor),
            None => IN_QUESTION.to_owned(),
        }
    }

    /// Says why [`InvoiceFacts::to_collect`] gives no amount, beginning in lower case and with a
    /// full stop. `None`: it gives one.
    pub fn why_no_amount(&self) -> Option<String> {
        if self.to_collect().is_some() {
            return None;
        }
        if let Some(news) = self.unrecorded_news().first() {
            return Some(format!("{}.", unrecorded_clause(self, news)));
        }
        if self.has_unclear_payment() {
            return Some("it is unclear whether a payment has succeeded.".to_owned());
        }
        Some(match self.sums_question()? {
            SumsQuestion::Finding => {
                let collection = self.message().collection.iter();
                let findings: Vec<_> = collection
                    .flat_map(|collection| &collection.findings)
                    .map(String::as_str)
                    .collect();
                format!("the records differ: {}.", findings.join("; "))
            }
            SumsQuestion::InvoiceChanged => "its application has stated another debt.".to_owned(),
            SumsQuestion::NoPaymentFound => "the look-ups may have missed payments.".to_owned(),
            SumsQuestion::PaymentInQuestion => format!("{}.", self.reason),
            SumsQuestion::BooksDiffer => {
                "your database differs from billingd, which asks for the total if that lasts for an \
                 hour."
                    .to_owned()
            }
            _ => question(self),
        })
    }

    /// Returns the ledger's note for people. It names no amount that is in question.
    pub fn note_for_people(&self) -> String {
        match self.to_collect() {
            Some(_) => self.note.clone(),
            None => without_amount_due(&self.note),
        }
    }

    /// Says that the open amount is owed, as in `80.00 EUR are still owed`.
    pub(crate) fn still_owed(&self) -> String {
        match self.to_collect() {
            Some(minor) => format!("{} are still owed", self.amount_text(minor)),
            None => "money is still owed".to_owned(),
        }
    }

    fn sums_question(&self) -> Option<SumsQuestion> {
        let step = self
            .step()
            .map(|step| NextStepKind::from_number(step.kind.into()));
        // The unknown step of a newer node may be about the sums.
        if step == Some(None) {
            return Some(SumsQuestion::NextStep);
        }
        let collection = self.message().collection.as_ref();
        let matters = OpenMatters {
            step: step.flatten(),
            has_finding: collection.is_some_and(|collection| !collection.findings.is_empty()),
            // An open sum has that reason too, and is known.
            is_changed: self.person_reason() == Some(PersonReason::InvoiceChanged)
                && self.cause() != Some(Cause::OpenSum),
            may_lack_payments: self.person_reason() == Some(PersonReason::NoPaymentFound),
            has_payment_in_question: !self.payments_in_question().is_empty(),
            books_differ: self.books().is_some_and(|books| books.differs),
        };
        matters.sums_question()
    }
}

#[cfg(test)]
mod tests {
    use billing_proto::v1::{self, CollectionCase, InvoiceStatus};
    use jiff::tz::TimeZone;

    use super::*;
    use crate::audience::Audience;
    use crate::collection::{due_text, invoice_step};
    use crate::fields::{InvoiceRow, Reader, lines};
    use crate::story::{next_step, summary};

    /// A failed invoice of 80, of which a bank has taken 47 back.
    fn returned() -> v1::InvoiceBalance {
        let mut read = v1::InvoiceBalance::default();
        let invoice = read.invoice.get_or_insert_default();
        invoice.set_status(InvoiceStatus::Failed);
        "still due: 47.00 EUR; declined: expired_card".clone_into(&mut invoice.note);
        invoice.invoice = Some(v1::Invoice {
            invoice_id: "7".to_owned(),
            customer_id: "ana".to_owned(),
            amount_minor: 8_000,
            currency: "EUR".to_owned(),
            ..Default::default()
        });
        let balance = read.balance.get_or_insert_default();
        balance.owed_minor = 8_000;
        balance.paid_minor = 3_300;
        balance.due_minor = 4_700;
        let collection = read.collection.get_or_insert_default();
        collection.set_case(CollectionCase::NeedsPerson);
        collection.set_reason(PersonReason::MoneyReturned);
        read.journal.get_or_insert_default().books = Some(Default::default());
        read
    }

    fn asking(kind: v1::NextStepKind) -> v1::InvoiceBalance {
        let mut read = returned();
        read.next_step = Some(v1::NextStep::new(kind, "pi_1", 0));
        read
    }

    /// The lines of `invoice get`, the sentences of `invoice explain`, and the spreadsheet's row.
    fn shown(state: &InvoiceFacts) -> [String; 3] {
        let step = invoice_step(Audience::Operator, state).unwrap_or_default();
        let lines = lines(state, 0, &TimeZone::UTC, step, Reader::Person);
        let next = next_step(Audience::Operator, state, 0, &TimeZone::UTC);
        [
            format!("{lines:?}"),
            summary(state).join(" ") + &next,
            InvoiceRow::new(state.clone(), 0).sheet().join(","),
        ]
    }

    #[test]
    fn people_get_the_question_in_place_of_the_amount_and_programs_get_the_amount() {
        let mut found = returned();
        found.collection.get_or_insert_default().findings = vec!["its row is bad".to_owned()];
        let mut changed = returned();
        let collection = changed.collection.get_or_insert_default();
        collection.set_reason(PersonReason::InvoiceChanged);
        let mut unfound = returned();
        let collection = unfound.collection.get_or_insert_default();
        collection.set_reason(PersonReason::NoPaymentFound);
        let mut unnamed = returned();
        unnamed.invoice.get_or_insert_default().reason =
            billing_types::unnamed::question(&["pi_2"]);
        let collection = unnamed.collection.get_or_insert_default();
        collection.set_cause(v1::UnpaidCause::Held);
        let mut differing = returned();
        let journal = differing.journal.get_or_insert_default();
        journal.books.get_or_insert_default().differs = true;
        let mut unrecorded = returned();
        let collection = unrecorded.collection.get_or_insert_default();
        collection.set_reason(PersonReason::UnrecordedNews);
        let own = collection.own_charge.get_or_insert_default();
        own.unrecorded.push(v1::UnrecordedNews::default());
        for (read, question) in [
            (unrecorded, "could not record"),
            (asking(v1::NextStepKind::StateTotal), "what is owed here"),
            (asking(v1::NextStepKind::ListPayment), "counts payment pi_1"),
            (asking(v1::NextStepKind::AcceptRise), "has risen"),
            (unfound, "may have missed payments"),
            (found, "its row is bad"),
            (changed, "another debt"),
            (unnamed, "named no invoice: pi_2"),
            (differing, "your database differs"),
        ] {
            let state = InvoiceFacts::from(read);
            for text in shown(&state) {
                assert!(text.contains(question) && !text.contains("47.00"), "{text}");
            }
            let csv = InvoiceRow::new(state, 0).csv();
            assert!(csv.contains(&"4700".to_owned()), "{csv:?}");
        }
    }

    #[test]
    fn an_amount_that_no_answer_changes_is_shown() {
        for read in [returned(), asking(v1::NextStepKind::CheckRepeats)] {
            for text in shown(&read.into()) {
                assert!(text.contains("47.00"), "{text}");
            }
        }
    }

    #[test]
    fn the_step_of_a_newer_node_hides_the_amount() {
        let mut read = returned();
        read.next_step.get_or_insert_default().kind = 1_000;
        assert_eq!(InvoiceFacts::from(read).to_collect(), None);
    }

    #[test]
    fn the_sum_of_a_group_leaves_out_what_is_in_question() {
        let amount = |currency: &str, minor| {
            let mut due = v1::AmountDue::default();
            currency.clone_into(&mut due.currency);
            due.amount_minor = minor;
            due
        };
        let group = v1::CollectionGroup {
            due: vec![amount("EUR", 8_000), amount("USD", 500)],
            due_in_question: vec![amount("EUR", 4_700), amount("USD", 500)],
            ..Default::default()
        };
        assert_eq!(due_text(&group), "33.00 EUR");
    }
}
