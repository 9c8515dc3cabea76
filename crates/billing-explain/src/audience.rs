//! Adapts a text that a program has written, such as a worker's reason, to its reader.

use billing_proto::v1::UnpaidCause;

use crate::prose::{is_technical, with_customer_names};
use crate::text::in_quotes;

const FOR_OPERATOR: &str = "a technical problem, for an operator to check";

/// Who reads a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Knows invoices and payments, but not how billingd runs.
    Clerk,
    /// Runs billingd, and can follow advice that names a flag.
    Operator,
}

impl Audience {
    /// Names an entry in a sentence. Its id may be a customer's text from a bank statement, and must
    /// not read as advice. So it is quoted, unless an operator reads it and it is one word.
    pub(crate) fn reference(self, id: &str) -> String {
        let is_one_word = !id.contains(|c: char| c.is_whitespace() || c == '"');
        if self == Audience::Operator && is_one_word {
            id.to_owned()
        } else {
            in_quotes(id)
        }
    }

    /// Returns why an invoice is unpaid. An operator gets the worker's reason. A clerk gets a phrase
    /// for the cause, unless only the reason tells what it is.
    pub fn unpaid_reason(self, cause: UnpaidCause, reason: &str) -> String {
        match clerk_phrase(cause) {
            Some(phrase) if self == Audience::Clerk => phrase.to_owned(),
            Some(_) | None => self.reason(reason),
        }
    }

    /// Returns a reason whose cause is not known, as in an audit record, with each percent-encoded
    /// customer id as its name. A clerk gets a general phrase in place of a technical reason.
    pub fn reason(self, reason: &str) -> String {
        if self == Audience::Clerk && is_technical(reason) {
            return FOR_OPERATOR.to_owned();
        }
        with_customer_names(reason)
    }
}

fn clerk_phrase(cause: UnpaidCause) -> Option<&'static str> {
    Some(match cause {
        UnpaidCause::NoMethod => "the customer has no payment method",
        UnpaidCause::UnknownCustomer => "the provider does not know the customer",
        UnpaidCause::MethodBlocked => "billingd no longer charges this payment method",
        UnpaidCause::AmountRefused => "the provider refuses this amount or currency",
        UnpaidCause::OtherPaymentRunning => "another payment may still pay the invoice",
        UnpaidCause::AccountRefused | UnpaidCause::Temporary => FOR_OPERATOR,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_names_the_customer_and_only_an_operator_reads_of_flags() {
        assert_eq!(
            Audience::Clerk.reason("customer K%C3%A4the%20Brandt has no payment method"),
            "customer Käthe Brandt has no payment method"
        );
        let technical = "the search has failed, and --skip-search charges without it";
        assert_eq!(Audience::Operator.reason(technical), technical);
        assert_eq!(Audience::Clerk.reason(technical), FOR_OPERATOR);
    }

    #[test]
    fn a_known_cause_decides_what_a_clerk_reads_whatever_the_words() {
        let reason = "the worker finds no card";
        let read = |audience: Audience| audience.unpaid_reason(UnpaidCause::NoMethod, reason);
        assert_eq!(read(Audience::Clerk), "the customer has no payment method");
        assert_eq!(read(Audience::Operator), reason);
    }
}
