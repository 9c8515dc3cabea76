//! Checks of invoices in REVIEW, which wait for an operator. An *alarm* is an unexpected payment,
//! such as a second one. The ledger's count of charge alarms never falls, so an alarm counts here
//! only while its invoice is in REVIEW.

use billing_explain::cause::Cause;
use billing_proto::v1::{GetStatusResponse, InvoiceStatus};

use super::{Check, Level, check::listed};
use crate::{
    output::{InvoiceFacts, invoice::advice_for, node::invoices_in},
    text::counted,
};

/// How many invoices a check names, each with the command that ends its REVIEW.
const NAMED_MAX: usize = 3;

/// The first invoices in REVIEW, or in one line why they could not be read.
pub type Reviews = Result<Vec<InvoiceFacts>, String>;

/// Whether a check of this file gives the invoice's step. An open dispute, and a question about a
/// row, a job or a payer, are no alarm: `needs.rs` warns of them. But the step about a row or a
/// payer comes before the step about an unexpected payment, and must not hide that alarm.
pub fn has_check(invoice: &InvoiceFacts) -> bool {
    if invoice.api_status() != InvoiceStatus::Review {
        return false;
    }
    invoice.cause().is_some_and(|cause| match cause {
        Cause::TotalNeeded
        | Cause::BooksDiffer
        | Cause::MayCountTwice
        | Cause::TotalUnread
        | Cause::RowRaised
        | Cause::VoidRow
        | Cause::MayBeCopy
        | Cause::OtherPayer => has_unexpected_payment(invoice),
        Cause::Unanswered
        | Cause::Unreported
        | Cause::NothingLeft
        | Cause::Overpaid
        | Cause::ReportedTooMuch
        | Cause::UnexpectedEntry
        | Cause::UnexpectedReport
        | Cause::SurplusReport
        | Cause::SecondId
        | Cause::UnclearReversal
        | Cause::OfStruckPayment
        | Cause::MayRepeatNews
        | Cause::NewsOfLostAttempt
        | Cause::PaymentMayBeCounted
        | Cause::PaymentOnClosedRow
        | Cause::DisputeMayBeCounted
        | Cause::Gap
        | Cause::LostInvoice
        | Cause::NoDebt
        | Cause::AboveDebt
        | Cause::MayPayOther
        | Cause::MayBePaidByOther
        | Cause::PaidAlthoughCancelled
        | Cause::RefundUnexplained
        | Cause::SumsChanged => true,
        Cause::OverpaidInDispute
        | Cause::LostChange
        | Cause::MaybeSubtracted
        | Cause::RepeatsDiffer
        | Cause::OpenSum
        | Cause::OtherVersion
        | Cause::Unknown => false,
    })
}

/// Whether more was paid than is owed, or an entry that counts is in question. The sum to refund
/// cannot tell, because a question about a row hides it.
fn has_unexpected_payment(invoice: &InvoiceFacts) -> bool {
    invoice.net_paid_minor() > invoice.sums().owed.cast_signed()
        || invoice.standing_entries().any(|entry| entry.doubtful)
}

/// Warns of the invoices whose sums an upgrade has changed. Says nothing if there are none.
pub fn changed_sums(reviews: &Reviews) -> Option<Check> {
    let invoices: Vec<_> = reviews
        .iter()
        .flatten()
        .filter(|invoice| invoice.cause() == Some(Cause::SumsChanged))
        .collect();
    let why = "sums that an upgrade has changed";
    (!invoices.is_empty()).then(|| waiting("sums", Level::Warn, &invoices, why))
}

/// Returns two checks of the other invoices that pass [`has_check`]. `alarms` fails if one has a
/// payment, or waits because of an entry. `review` warns of the others. Both warn if the invoices
/// could not be read.
pub fn checks(status: &GetStatusResponse, reviews: &Reviews) -> [Check; 2] {
    let invoices = match reviews {
        Ok(invoices) => invoices,
        Err(error) => {
            let said = format!(
                "{} in REVIEW, and they could not be read: {error}",
                invoices_in(InvoiceStatus::Review, status)
            );
            let next = "billingctl charge list --review";
            return [
                Check::warn("alarms", said.clone(), next),
                Check::warn("review", said, next),
            ];
        }
    };
    let (paid, unanswered): (Vec<_>, Vec<_>) = invoices
        .iter()
        .filter(|invoice| has_check(invoice) && invoice.cause() != Some(Cause::SumsChanged))
        .partition(|invoice| {
            invoice.has_money() || invoice.step().is_some_and(|step| step.entry.is_some())
        });
    let unread = invoices_in(InvoiceStatus::Review, status).saturating_sub(invoices.len() as u64);
    let alarms = match paid.as_slice() {
        [] => Check::ok("alarms", "no payment waits for an operator"),
        paid => waiting(
            "alarms",
            Level::Fail,
            paid,
            "a payment that was not foreseen",
        ),
    };
    let review = match (unanswered.as_slice(), unread) {
        ([], 0) => Check::ok("review", "no unknown outcome waits for an operator"),
        ([], unread) => Check::warn(
            "review",
            format!("{unread} more in REVIEW"),
            "billingctl charge list --review --limit 0",
        ),
        (unanswered, _) => waiting("review", Level::Warn, unanswered, "an unknown outcome"),
    };
    [alarms, review]
}

fn waiting(check: &'static str, level: Level, invoices: &[&InvoiceFacts], why: &str) -> Check {
    let named = invoices.iter().take(NAMED_MAX);
    let notes = named
        .clone()
        .map(|invoice| format!("{} ({})", invoice.invoice_id(), invoice.note_for_people()));
    let mut next: Vec<String> = named
        .map(|invoice| format!("{}: {}", invoice.invoice_id(), advice_for(invoice)))
        .collect();
    let count = invoices.len() as u64;
    let all = counted(count, "invoice");
    let notes = listed(notes, count);
    let said = format!("{all} in REVIEW for {why}: {notes}");
    if invoices.len() > NAMED_MAX {
        next.push("the others: billingctl charge list --review".to_owned());
    }
    Check {
        level,
        ..Check::warn(check, said, next.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use billing_proto::v1::{self, NextStepKind};

    use super::*;

    fn status(in_review: u64) -> GetStatusResponse {
        GetStatusResponse {
            charge_alarms: 7,
            invoices: vec![v1::StatusCount {
                status: InvoiceStatus::Review.into(),
                count: in_review,
            }],
            ..Default::default()
        }
    }

    fn charged_twice(id: &str) -> InvoiceFacts {
        let invoice = v1::GetInvoiceResponse {
            invoice: Some(v1::Invoice {
                invoice_id: id.to_owned(),
                currency: "EUR".to_owned(),
                customer_id: "cus-1".to_owned(),
                ..Default::default()
            }),
            status: InvoiceStatus::Review.into(),
            note: "charged a second time".to_owned(),
            charge_references: vec!["pi_1".to_owned(), "pi_2".to_owned()],
            ..Default::default()
        };
        InvoiceFacts::from(v1::InvoiceBalance {
            invoice: Some(invoice),
            balance: Some(v1::Balance {
                owed_minor: 8_000,
                paid_minor: 16_000,
                ..Default::default()
            }),
            next_step: Some(v1::NextStep::new(NextStepKind::Refund, "pi_2", 8_000)),
            ..Default::default()
        })
    }

    #[test]
    fn an_alarm_ends_when_its_invoice_leaves_review() {
        let [alarms, review] = checks(&status(0), &Ok(Vec::new()));
        assert_eq!((alarms.level, review.level), (Level::Ok, Level::Ok));
        let [alarms, review] = checks(&status(1), &Ok(vec![charged_twice("inv-1")]));
        assert_eq!((alarms.level, review.level), (Level::Fail, Level::Ok));
        let next = alarms.next;
        assert!(
            next.starts_with("inv-1: refund") && next.contains("pi_2"),
            "{next}"
        );
    }

    #[test]
    fn a_dispute_an_upgrade_and_a_newer_question_are_no_alarms() {
        for (kind, has_changed_sums) in [
            (NextStepKind::AwaitDispute, false),
            (NextStepKind::AcceptNewRules, true),
            (NextStepKind::Unspecified, false),
        ] {
            let mut message = charged_twice("inv-1").into_message();
            message.next_step = Some(v1::NextStep::new(kind, "du_1", 8_000));
            let reviews = Ok(vec![message.into()]);
            let [alarms, review] = checks(&status(1), &reviews);
            assert_eq!((alarms.level, review.level), (Level::Ok, Level::Ok));
            assert_eq!(changed_sums(&reviews).is_some(), has_changed_sums);
        }
    }

    /// Returns the level of `alarms` for an invoice of 80 whose step is about this entry.
    fn alarm_level(kind: NextStepKind, paid_minor: i64, mut entry: v1::Entry) -> Level {
        "pi_1".clone_into(&mut entry.entry_id);
        let mut message = charged_twice("inv-1").into_message();
        message.next_step = Some(v1::NextStep::new(kind, "pi_1", 8_000));
        let balance = message.balance.get_or_insert_default();
        balance.owed_minor = 8_000;
        balance.paid_minor = paid_minor;
        balance.entries.push(entry);
        let [alarms, _] = checks(&status(1), &Ok(vec![message.into()]));
        alarms.level
    }

    #[test]
    fn a_question_about_a_row_or_a_payer_is_no_alarm_and_hides_none() {
        let mut of_other = v1::Entry {
            struck: true,
            doubtful: true,
            ..Default::default()
        };
        of_other.set_void_reason(v1::VoidReason::OtherCustomer);
        "cus_ben".clone_into(&mut of_other.provider_customer_id);
        for (kind, entry) in [
            (NextStepKind::AcceptRise, v1::Entry::default()),
            (NextStepKind::AwaitVoidRow, v1::Entry::default()),
            (NextStepKind::DecideVoidRow, v1::Entry::default()),
            (NextStepKind::ConfirmOrStrike, of_other),
        ] {
            assert_eq!(alarm_level(kind, 8_000, entry.clone()), Level::Ok);
            assert_eq!(alarm_level(kind, 16_000, entry), Level::Fail);
        }
    }

    #[test]
    fn a_question_about_the_debt_is_an_alarm_only_for_our_own_payment() {
        for (own, level) in [(false, Level::Ok), (true, Level::Fail)] {
            let entry = v1::Entry {
                doubtful: true,
                own,
                ..Default::default()
            };
            assert_eq!(alarm_level(NextStepKind::StateDebt, 9_000, entry), level);
        }
    }

    #[test]
    fn only_the_first_three_invoices_are_named() {
        let many: Vec<_> = (1..=5)
            .map(|n| charged_twice(&format!("inv-{n}")))
            .collect();
        let [alarms, _] = checks(&status(5), &Ok(many));
        assert!(
            alarms.said.starts_with("5 invoices in REVIEW"),
            "{}",
            alarms.said
        );
        assert!(alarms.next.contains("inv-3:") && !alarms.next.contains("inv-4:"));
        assert!(alarms.next.ends_with("billingctl charge list --review"));
    }
}
