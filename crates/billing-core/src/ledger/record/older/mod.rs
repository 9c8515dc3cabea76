//! Reads the records of earlier releases in today's terms. Changes nothing. A new invoice needs
//! none of it.
//!
//! This file reads those of releases 1 to 3, `balance.rs` computes the sums of release 4, and
//! `journal.rs` says the same as a journal.

pub(super) mod balance;
mod journal;

use billing_leases::{Attempt, Proof};
use billing_types::legacy_entry::{Decision, Entry, Question};
use billing_types::{AttemptNumber, EntryKind, Owner, ReviewReason, Stated};

use super::state::{Charge, Invoice, Phase};

impl Invoice {
    /// Guards each way into both `older/` folders, so that every test proves that a new invoice
    /// takes none. Only a row's invoice may: it is read as in release 4 until its first fact.
    #[track_caller]
    pub(crate) fn assert_is_older(&self) {
        debug_assert!(
            !self.is_new || self.extension.row.is_some(),
            "the new invoice {} runs code for older records",
            self.id
        );
    }

    /// Whether no owner has stated the debt, and no payment was recorded, since the upgrade to
    /// release 4. Until then, the rules of release 3 apply to the invoice's closed row.
    pub(crate) fn is_of_release_3(&self) -> bool {
        self.extension.stated.is_none()
    }

    /// Infers the owner of a record that stores none: the table if it has a row, the application if
    /// it has a charge request, and otherwise the operator. The revision is 1.
    pub(super) fn stated_by_release_3(&self) -> Stated {
        self.assert_is_older();
        let owner = match (&self.extension.row, &self.extension.order) {
            (Some(_), _) => Owner::Source,
            (None, Some(_)) => Owner::Api,
            (None, None) => Owner::Operator,
        };
        Stated {
            owner,
            revision: 1,
            has_due_date: None,
        }
    }

    /// Converts a payment of a record that stores no entries into an entry of the balance. It
    /// becomes a transfer if billingd has not made it and it names no amount. The entry is marked
    /// for review if the invoice was never submitted, or is in REVIEW for `NotSubmitted`,
    /// `OtherSum` or `AttemptNotOpen`.
    fn as_entry(&self, charge: &Charge) -> Entry {
        let terms = self
            .attempt(charge.number)
            .and_then(|attempt| attempt.terms.as_ref());
        let own = terms.is_some() || self.is_object(&charge.reference);
        let question = match self.phase {
            _ if self.submission.is_none() => Some(Question::NotSubmitted),
            Phase::Review(ReviewReason::NotSubmitted) => Some(Question::NotSubmitted),
            Phase::Review(ReviewReason::OtherSum) => Some(Question::OtherSum),
            Phase::Review(ReviewReason::AttemptNotOpen) => Some(Question::AttemptNotOpen),
            Phase::Review(_) | Phase::Ready | Phase::Paid | Phase::Failed | Phase::Cancelled => {
                None
            }
        };
        let test_object = self.object.as_ref().is_some_and(|object| !object.live);
        Entry {
            id: charge.reference.clone(),
            kind: if own || charge.amount.is_some() {
                EntryKind::Payment
            } else {
                EntryKind::Transfer
            },
            amount: charge.amount,
            currency: charge.currency,
            at: None,
            test: terms.map_or(own && test_object, |terms| !terms.live),
            own,
            struck: false,
            question,
            excess: 0,
            loss_counted: false,
        }
    }

    /// Returns the attempt number under which a struck payment was recorded, or else that of the
    /// newest attempt that has ended.
    fn number_of_struck(&self, entry: &Entry) -> Option<AttemptNumber> {
        let has_made_it = |attempt: &&Attempt| matches!(&attempt.proof, Some(Proof::Struck { reference, .. }) if *reference == entry.id);
        let settled = |attempt: &&Attempt| !attempt.is_unresolved();
        let attempts = self.slot.attempts();
        let attempt = attempts
            .iter()
            .find(has_made_it)
            .or(attempts.iter().rfind(settled));
        attempt
            .filter(|_| entry.kind.is_money_in())
            .map(|attempt| attempt.number)
    }

    /// Infers from the status of a record that stores no entries whether it was cancelled, or an
    /// operator accepted another sum as its payment.
    fn decision_of_release_2(&self) -> Option<Decision> {
        let cancelled = Some(Decision::Cancelled {
            kept: 0,
            by_row: self.closing_v4().is_some(),
        });
        match self.phase {
            Phase::Cancelled | Phase::Review(ReviewReason::WasCancelled) => cancelled,
            Phase::Paid => {
                let submission = self.submission.as_ref()?;
                let charge = self.charges.first()?;
                let same_currency = charge
                    .currency
                    .is_none_or(|named| named == submission.currency);
                let owed = if same_currency {
                    charge.amount.unwrap_or(submission.amount).get()
                } else {
                    0
                };
                (!charge.pays(submission)).then_some(Decision::Accepted { owed })
            }
            Phase::Ready | Phase::Failed | Phase::Review(_) => {
                cancelled.filter(|_| self.has_withdrawn_attempt())
            }
        }
    }
}
