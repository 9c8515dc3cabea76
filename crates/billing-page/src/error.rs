//! Why an action was not made, or not all of it. `views::refusal` puts each case into words.

use billing_explain::entry::Mistake;
use billing_proto::Failure;
use billing_types::Rejection;
use tonic::Status;

/// Why an action was not confirmed.
pub enum ActionError {
    /// The invoice is not as the form showed it. Nothing changed.
    Stale,
    /// The form has not shown the balance that would result. Nothing changed.
    NotPreviewed,
    /// The operator has not ticked the box below the form's warning. Nothing changed.
    NotConfirmed,
    /// A field is missing or wrong. Nothing changed.
    Invalid(String),
    /// The action would count a debit that can still fail. Nothing changed.
    DebitRunning,
    /// The ledger would accept the request, and leave the invoice as it is.
    NoEffect,
    /// The new entry looks like a mistake, but the operator may insist. Nothing changed.
    SuspectEntry(String),
    /// The change was made, but so was another one that the form did not show.
    Overlapped,
    /// Only some parts of a split were saved.
    PartlySplit {
        /// The invoices whose parts were saved.
        saved: Vec<String>,
        /// The invoice whose call has failed, and then those whose calls were not made.
        unsaved: Vec<String>,
        failure: Box<Failure>,
    },
    Call(Failure),
}

impl ActionError {
    pub fn invalid(why: impl Into<String>) -> ActionError {
        ActionError::Invalid(why.into())
    }

    /// The error of a call that changes nothing, so its outcome is never unknown.
    pub fn of_read(status: Status) -> ActionError {
        Failure::from(status).of_read().into()
    }
}

impl From<Failure> for ActionError {
    fn from(failure: Failure) -> ActionError {
        match failure {
            Failure::Rejected(Rejection::InvalidArgument { field, .. }) if field == "version" => {
                ActionError::Stale
            }
            failure => ActionError::Call(failure),
        }
    }
}

impl From<Status> for ActionError {
    fn from(status: Status) -> ActionError {
        Failure::from(status).into()
    }
}

impl From<Mistake> for ActionError {
    fn from(mistake: Mistake) -> ActionError {
        ActionError::Invalid(match mistake {
            Mistake::NoCurrency => "Name the currency in the amount, such as 30.00 EUR".into(),
            Mistake::Struck { reference } => {
                format!("The reference {reference} was voided. A new entry needs a new one")
            }
            Mistake::Recorded { .. } | Mistake::OtherDay { .. } => {
                format!("The reference {mistake}. A new entry needs a new one")
            }
            mistake => mistake.to_string(),
        })
    }
}
