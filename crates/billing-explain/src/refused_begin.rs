//! Tells a clerk or an operator why the ledger keeps refusing an application's Begin. The advice names
//! the application's value and the ledger's value, and says how to correct the wrong one.

use billing_proto::v1::refused_begin::Stated;
use billing_proto::v1::{self, PersonReason};

use crate::audience::Audience;
use crate::facts::InvoiceFacts;
use crate::json::{Json, object};
use crate::text::{id_argument, in_quotes, money, time};

impl InvoiceFacts {
    /// Whether the invoice is paid, and listed because it refuses the calls for another payer.
    pub fn refuses_other_payer(&self) -> bool {
        refused(self).is_some() && self.api_status() == v1::InvoiceStatus::Paid
    }
}

fn refused(state: &InvoiceFacts) -> Option<&v1::RefusedBegin> {
    let refused = state.own_charge()?.refused_begin.as_ref();
    refused.filter(|_| state.person_reason() == Some(PersonReason::BeginRefused))
}

/// Says what the application states and what billingd has, beginning in lower case and without a full
/// stop. None: the invoice is not listed for that.
fn difference(state: &InvoiceFacts) -> Option<String> {
    let refused = refused(state)?;
    let debt = |minor: i64, currency: &str, customer: &str| {
        let total = money(minor.unsigned_abs().into(), currency);
        format!("{total} for customer {}", in_quotes(customer))
    };
    Some(match &refused.stated {
        Some(Stated::AmountMinor(amount)) => format!(
            "the application asks to charge {}, but {} are due",
            state.sum_text(amount.unsigned_abs()),
            state.sum_text(state.sums().due)
        ),
        Some(Stated::Version(version)) => format!(
            "the application states version {version} of the invoice, but has stated version {} \
             before",
            refused.highest_version
        ),
        Some(Stated::Debt(stated)) => format!(
            "the application states a total of {}, but billingd has recorded {}",
            debt(stated.total_minor, &stated.currency, &stated.customer_id),
            debt(
                state.amount_minor(),
                state.currency_code(),
                state.customer_id()
            )
        ),
        None if refused.look_up_unanswered => {
            "the application must run its look-up before each charge, and that has not answered"
                .to_owned()
        }
        None => "charges at its provider were paused at each of the application's calls".to_owned(),
    })
}

/// Says what a person does, with both values. None: the invoice is not listed for that.
pub(crate) fn step(audience: Audience, state: &InvoiceFacts) -> Option<String> {
    let difference = difference(state)?;
    let id = id_argument(state.invoice_id());
    let is_paid = state.refuses_other_payer();
    let refused = refused(state)?;
    Some(match (&refused.stated, audience) {
        (Some(Stated::AmountMinor(_)), Audience::Clerk) => format!(
            "Compare the entries here with your books, because {difference}. If an entry is missing \
             or wrong here, mend it. Otherwise have the application ask for the amount due."
        ),
        (Some(Stated::AmountMinor(_)), Audience::Operator) => format!(
            "{difference}, so compare billingctl invoice get {id} with your books; if an entry is \
             missing or wrong there, record or undo it; otherwise correct the application's \
             books, from which it takes amount_minor or at_most_minor"
        ),
        (Some(Stated::Debt(_)), Audience::Clerk) if is_paid => format!(
            "Have the other debt charged under an invoice id of its own, because {difference}, which is \
             paid. Then mark the calls as checked."
        ),
        (Some(Stated::Debt(_)), Audience::Operator) if is_paid => format!(
            "{difference}, which is paid; let the application charge the other debt under an invoice id \
             of its own, and then: billingctl invoice answer {id} --repeats-checked"
        ),
        (Some(Stated::Version(_) | Stated::Debt(_)), Audience::Clerk) => format!(
            "Find out which is right, because {difference}. Then have the application state the \
             right invoice under a higher version."
        ),
        (Some(Stated::Version(_) | Stated::Debt(_)), Audience::Operator) => format!(
            "{difference}; if both are the same debt, let the application state the right values \
             under a higher version; another debt needs an invoice id of its own"
        ),
        (None, Audience::Clerk) if refused.look_up_unanswered => format!(
            "Have your operator read the application's log, because {difference}. Do not charge \
             the customer by hand."
        ),
        (None, Audience::Operator) if refused.look_up_unanswered => format!(
            "{difference}; read the look-up's errors in the application's log, remove their cause, \
             and let the application call charge_once; do not charge the customer by hand"
        ),
        (None, Audience::Clerk) => format!(
            "See on the overview whether your provider answers, because {difference}. Once it does, \
             have the application ask again."
        ),
        (None, Audience::Operator) => format!(
            "{difference}; follow billingctl doctor, and then let the application call charge_once"
        ),
    })
}

impl From<&v1::RefusedBegin> for Json {
    fn from(refused: &v1::RefusedBegin) -> Json {
        let stated = match &refused.stated {
            Some(Stated::AmountMinor(amount)) => {
                object! { cause: "other_amount", amount_minor: *amount }
            }
            Some(Stated::Version(version)) => object! {
                cause: "outdated", version: *version, highest_version: refused.highest_version,
            },
            Some(Stated::Debt(debt)) => object! { cause: "other_debt", debt: debt.clone() },
            None if refused.look_up_unanswered => object! { cause: "look_up_unanswered" },
            None => object! { cause: "paused" },
        };
        stated.merge(object! { since: refused.since.as_ref().map(time) })
    }
}
