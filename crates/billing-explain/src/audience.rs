//! Adapts a text that a program has written, such as a worker's reason, to its reader.

use crate::text::with_customer_names;

/// The words for billingd's own machinery, in the singular.
const TECHNICAL_WORDS: [&str; 6] = [
    "attempt",
    "billingctl",
    "cluster",
    "lease",
    "revision",
    "worker",
];

/// Who reads a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Knows invoices and payments, but not how billingd runs.
    Clerk,
    /// Runs billingd, and can follow advice that names a flag.
    Operator,
}

impl Audience {
    /// Returns a worker's reason with each percent-encoded customer id as its name. A clerk gets a
    /// general phrase in place of a reason that [is technical](is_technical).
    pub fn reason(self, reason: &str) -> String {
        if self == Audience::Clerk && is_technical(reason) {
            return "a technical problem, for an operator to check".to_owned();
        }
        with_customer_names(reason)
    }
}

/// Whether a text names a command-line flag or a part of billingd's machinery.
pub fn is_technical(text: &str) -> bool {
    let is_technical_word = |word: &str| {
        let singular = word.strip_suffix('s').unwrap_or(word);
        TECHNICAL_WORDS.contains(&singular)
    };
    // A customer id such as `City%20Lease%20Ltd` is one word.
    let lower_case = text.to_lowercase();
    let mut words = lower_case
        .split_whitespace()
        .map(|word| word.trim_end_matches("'s"))
        .map(|word| word.trim_matches(|c: char| !c.is_alphabetic()));
    text.contains(" --") || text.contains("billing-worker") || words.any(is_technical_word)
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
        assert!(!is_technical(&Audience::Clerk.reason(technical)));
        assert!(is_technical("Workers stopped"));
        assert!(!is_technical("please release it"));
        assert!(!is_technical("customer City%20Lease%20Ltd has no card"));
    }
}
