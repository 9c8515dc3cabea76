//! Tells a clerk why an action was not made, and whether anything has changed.

use billing_explain::prose::{is_technical, without_method};
use billing_explain::refusal::{Currencies, in_words_with};
use billing_explain::text::clean;
use billing_proto::Failure;
use billing_types::Rejection;
use http::StatusCode;
use maud::{Html, html};

use super::parts::banner;
use crate::error::ActionError;
use crate::words::sentence;

const REFUSED: &str = "Refused. Nothing was changed.";
const NOT_YET: &str = "Nothing was changed yet.";
/// The fields of the API with which a refusal can begin, and their names in a form.
const FIELD_LABELS: [(&str, &str); 5] = [
    ("amount_minor", "the amount"),
    ("entry_id", "the reference"),
    ("to_invoice_id", "the other invoice's id"),
    ("until", "the day"),
    ("note", "the reason"),
];

/// Returns the HTTP status and the notice for an error. `currency` is the invoice's, or empty.
pub fn explain(error: ActionError, currency: &str) -> (StatusCode, Html) {
    let conflict = |tone, title, text: &str| {
        let notice = banner(tone, title, text, html! {});
        (StatusCode::CONFLICT, notice)
    };
    match error {
        ActionError::Stale => conflict(
            "bad",
            "The invoice has changed since you saw it.",
            "This request did nothing. If you sent the form twice, the first one may have worked.",
        ),
        ActionError::NotPreviewed => {
            conflict("warn", NOT_YET, "Check the new balance, and confirm.")
        }
        ActionError::NotConfirmed => {
            conflict("warn", NOT_YET, "Read the warning below, and tick its box.")
        }
        ActionError::Invalid(why) => {
            let notice = banner("bad", REFUSED, &sentence(&why), html! {});
            (StatusCode::BAD_REQUEST, notice)
        }
        ActionError::DebitRunning => conflict(
            "bad",
            REFUSED,
            "This bank debit is still running, and can fail for days. billingd records it when the \
             provider reports its success.",
        ),
        ActionError::NoEffect => conflict("bad", REFUSED, "This would leave the invoice as it is."),
        ActionError::SuspectEntry(why) => conflict("bad", "Nothing was recorded yet.", &why),
        ActionError::Overlapped => conflict(
            "bad",
            "Your change was made, but so was another one.",
            "Check the invoice's entries. If the same money counts twice, void one.",
        ),
        ActionError::PartlySplit {
            saved,
            unsaved,
            failure,
        } => {
            let title = "Only a part of the split was saved.";
            let outcome = split_outcome(&saved, &unsaved, &failure);
            let notice = failure_notice(title, &outcome, &failure, currency);
            (StatusCode::CONFLICT, notice)
        }
        ActionError::Call(failure) => {
            let (code, title) = match failure {
                Failure::Rejected(_) => (StatusCode::CONFLICT, REFUSED),
                Failure::NotApplied(_) => (
                    StatusCode::SERVICE_UNAVAILABLE,
                    "Nothing was changed. You can try again.",
                ),
                Failure::Unknown(_) => (
                    StatusCode::GATEWAY_TIMEOUT,
                    "The change may have been made. Check before you repeat it.",
                ),
            };
            (code, failure_notice(title, "", &failure, currency))
        }
    }
}

/// Says which invoices have got their part. The call for the first of `unsaved` has failed.
fn split_outcome(saved: &[String], unsaved: &[String], failure: &Failure) -> String {
    let unsure_count = usize::from(matches!(failure, Failure::Unknown(_)));
    let (unsure, unsaved) = unsaved.split_at(unsure_count.min(unsaved.len()));
    let groups = [
        ("Saved", saved),
        ("Perhaps saved", unsure),
        ("Not saved", unsaved),
    ];
    let mut sentences: Vec<_> = groups
        .into_iter()
        .filter(|(_, ids)| !ids.is_empty())
        .map(|(outcome, ids)| format!("{outcome}: {}.", ids.join(", ")))
        .collect();
    sentences.push("Check the other invoices now, because billingd may charge them.".into());
    sentences.join(" ")
}

/// Renders `lead`, and then the cause. Folds a cause that the node has worded for operators.
fn failure_notice(title: &str, lead: &str, failure: &Failure, currency: &str) -> Html {
    let cause = sentence(&match failure {
        Failure::Rejected(rejection) => rejection_in_words(rejection, currency),
        Failure::NotApplied(status) | Failure::Unknown(status) => without_method(status.message()),
    });
    let notice = |cause: &str| banner("bad", title, format!("{lead} {cause}").trim(), html! {});
    html! {
        @if is_technical(&cause) {
            (notice("An operator can tell you why."))
            details { summary { "Technical details" } p { (clean(&cause)) } }
        } @else {
            (notice(&cause))
        }
    }
}

/// Says why the ledger has refused, and names a field as the form does.
fn rejection_in_words(rejection: &Rejection, currency: &str) -> String {
    let currencies = Currencies {
        recorded: currency,
        presented: currency,
    };
    let text = in_words_with(rejection, currencies);
    let labelled = FIELD_LABELS
        .iter()
        .find_map(|(field, label)| Some(format!("{label}{}", text.strip_prefix(field)?)));
    labelled.unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn a_part_without_an_answer_is_not_called_unsaved() {
        let ids = ["a", "b", "c"].map(str::to_owned);
        let outcome = |failure| split_outcome(&ids[..1], &ids[1..], &failure);
        let lost = outcome(Failure::Unknown(Status::unavailable("")));
        assert!(lost.starts_with("Saved: a. Perhaps saved: b. Not saved: c."));
        let refused = outcome(Failure::NotApplied(Status::unavailable("")));
        assert!(refused.starts_with("Saved: a. Not saved: b, c."));
    }
}
