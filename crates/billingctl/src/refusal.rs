//! Refusals of the cluster as text for operators: with spans instead of milliseconds, and with the
//! next command.

use billing_explain::refusal::{Currencies, in_words, in_words_with};
use billing_types::{InvoiceId, InvoiceStatus, MembershipReason, Rejection, limits::ALL_PROVIDERS};

use crate::text::id_argument;

/// A message to the operator.
#[derive(Clone, Debug)]
pub struct Message {
    pub what: String,
    /// What the operator should do next. May be empty.
    pub next: String,
}

impl Message {
    pub fn new(what: impl Into<String>, next: impl Into<String>) -> Message {
        Message {
            what: what.into(),
            next: next.into(),
        }
    }
}

/// Puts a refusal into words, with the next command where one helps.
pub fn explained(rejection: &Rejection) -> Message {
    Message::new(in_words(rejection), next_after(rejection))
}

/// As [`explained`], with the advice for a line of `invoice submit`. `correct_attempted` says that
/// the flag was given. It never advises a second id for the same debt: if 80 rise to 85, workers
/// would then take 165.
pub fn of_statement(
    rejection: &Rejection,
    currencies: Currencies<'_>,
    correct_attempted: bool,
) -> Message {
    let next = match rejection {
        Rejection::HeldByOther { .. } | Rejection::AttemptOpen { .. } => {
            "a worker or its application may be about to charge it: submit this line again after that"
        }
        Rejection::AlreadyPaid { .. } => {
            "it stays paid: refund what was too much, or bill only the difference as a new invoice"
        }
        Rejection::WrongStatus {
            status: InvoiceStatus::Cancelled,
            ..
        } => {
            "to charge the new amount: pause charges, requeue the invoice, submit this line again, \
             and resume charges"
        }
        Rejection::SubmittedOtherwise { field, .. } => match &**field {
            "customer_id" => {
                "another debt needs an id of its own; if your application charges this invoice itself, \
                 keep the id: --correct-attempted corrects its customer until it has money; if a worker \
                 charges it, cancel it with --wait 2m, and bill what is unpaid only when it is CANCELLED"
            }
            _ if correct_attempted => {
                "a file changes no invoice of a table or of the HTTP API; one with \
                 entries keeps its currency"
            }
            // The ledger names the due date only if nothing else differs.
            "due_at" => "keep the recorded due date, or add --correct-attempted",
            _ => {
                "record a payment or credit note with billingctl invoice paid or credit; if the \
                 debt itself has changed, add --correct-attempted"
            }
        },
        _ => return explained(rejection),
    };
    Message::new(in_words_with(rejection, currencies), next)
}

/// Returns the next step after a change was refused because the invoice is paid. It offers no
/// strike: that refunds nothing, and a retry would then charge the customer again.
pub fn after_payment(invoice_id: &str) -> String {
    format!(
        "see the payment: billingctl invoice get {}; if the money should go back and is not \
         disputed, refund it the way it came, then see billingctl invoice refunded --help",
        id_argument(invoice_id)
    )
}

fn next_after(rejection: &Rejection) -> String {
    let id = |invoice: &InvoiceId| id_argument(invoice.as_str());
    let see =
        |why: &str, invoice: &InvoiceId| format!("{why}: billingctl invoice get {}", id(invoice));
    match rejection {
        Rejection::NotBootstrapped => "start every initial member once with --bootstrap".to_owned(),
        Rejection::InvalidArgument { field, .. } if field == "ttl_ms" => {
            "choose another --ttl; billingctl renews the lease for as long as its command runs"
                .to_owned()
        }
        Rejection::InvalidArgument { field, bound }
            if field == "to_invoice_id" && bound == "that of another invoice" =>
        {
            "check --to; if the id is right and its invoice comes later, add --even-if-unknown"
                .to_owned()
        }
        Rejection::StaleToken { .. }
        | Rejection::LeaseExpired { .. }
        | Rejection::LeaseEnded { .. } => {
            "stop the work that was done under this token; acquire again before continuing"
                .to_owned()
        }
        Rejection::WrongStatus {
            invoice,
            status: InvoiceStatus::Cancelled,
            ..
        } => format!(
            "to charge it after all: billingctl invoice requeue {} --reason TEXT",
            id(invoice)
        ),
        Rejection::NotLeasable { invoice, .. }
        | Rejection::WrongStatus { invoice, .. }
        | Rejection::NoOpenAttempt { invoice }
        | Rejection::OtherObject { invoice, .. }
        | Rejection::ChargeRecorded { invoice, .. } => see("see what became of it", invoice),
        Rejection::AttemptOpen { invoice, .. } => see("its outcome must be known first", invoice),
        Rejection::AlreadyPaid { invoice, .. } => after_payment(invoice.as_str()),
        Rejection::NotSubmitted { .. } => {
            "submit it first: billingctl invoice submit --help".to_owned()
        }
        Rejection::Closing { .. } => {
            "a worker asks the provider then; repeat after that".to_owned()
        }
        Rejection::NotFound { .. } => {
            "look for it: billingctl invoice list, or billingctl lease list".to_owned()
        }
        Rejection::WrongKey { invoice, .. } => see("see the key of the open attempt", invoice),
        Rejection::TooEarly { .. } => {
            "wait, look into the provider's books again, then repeat".to_owned()
        }
        Rejection::ChargesNotAllowed => {
            "first record what the ledger lacks: billingctl cluster allow-charges --help".to_owned()
        }
        Rejection::ClocksDisagree { .. } => {
            "see whose clock is off: billingctl doctor; correct it, then repeat".to_owned()
        }
        Rejection::ProviderPaused { provider, .. } if provider.as_str() == ALL_PROVIDERS => {
            "billingctl cluster resume-charges --reason TEXT".to_owned()
        }
        Rejection::ProviderPaused { provider, .. } => {
            let provider = id_argument(provider.as_str());
            format!("billingctl cluster resume-provider {provider} --reason TEXT")
        }
        Rejection::Overloaded { .. } => "repeat later".to_owned(),
        Rejection::IndexPurged { .. } => {
            "begin anew with what stands now: billingctl lease watch --list".to_owned()
        }
        Rejection::MembershipRefused { node, reason, .. } => membership_next(*node, *reason),
        _ => String::new(),
    }
}

fn membership_next(node: u64, reason: MembershipReason) -> String {
    match reason {
        MembershipReason::IdUsed => {
            "choose an id that no node ever had; `billingctl cluster members` shows those in use".to_owned()
        }
        MembershipReason::NotAMember | MembershipReason::WrongRole => {
            "see who belongs and who votes: billingctl cluster members".to_owned()
        }
        MembershipReason::Lags => format!(
            "wait until its lag is near 0 in `billingctl cluster members`, then repeat; a lag that does not shrink: is node {node} running?"
        ),
        MembershipReason::EvenVoters => {
            "swap a voter (promote ID --replaces ID), or say --allow-even when one more change follows at once".to_owned()
        }
        MembershipReason::NoMajority => {
            "nothing changed; bring the voters back that do not answer: billingctl cluster members".to_owned()
        }
        MembershipReason::InProgress => {
            "one change at a time: look at `billingctl cluster members`, then repeat".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use billing_types::{Evidence, ProviderId};

    use super::*;

    fn next(rejection: Rejection) -> String {
        explained(&rejection).next
    }

    #[test]
    fn a_changed_debt_needs_no_cancellation() {
        let submitted_otherwise = |field: &'static str| Rejection::SubmittedOtherwise {
            invoice: InvoiceId::new("inv-7").expect("an id"),
            field: field.into(),
            recorded: "1".into(),
            presented: "2".into(),
        };
        for field in ["due_at", "amount_minor"] {
            let next = of_statement(&submitted_otherwise(field), Currencies::default(), false).next;
            assert!(next.ends_with("add --correct-attempted"), "{next}");
        }
    }

    #[test]
    fn a_command_to_copy_quotes_the_provider() {
        let paused = Rejection::ProviderPaused {
            provider: ProviderId::new("bank&reboot").expect("a name"),
            reason: Evidence::new("incident").expect("a text"),
        };
        assert_eq!(
            next(paused),
            "billingctl cluster resume-provider 'bank&reboot' --reason TEXT"
        );
    }
}
