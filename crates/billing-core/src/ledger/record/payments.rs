//! Reads the own payments that an invoice tracks, and the ids under which its journal has them.

use billing_account::standing_facts;
use billing_leases::{Attempt, Proof};
use billing_types::own_payment::{CrossedNews, Pending, TrackedPayment};
use billing_types::{AttemptNumber, FactKind, Reference, Rejection, invalid, rule};

use super::state::Invoice;

impl Invoice {
    /// Whether a bank has returned money since the last retry. No attempt has begun since then.
    pub(crate) fn awaits_retry(&self) -> bool {
        self.extension.awaits_retry.is_some()
    }

    /// Returns the news that has named another invoice too, and that no person has checked.
    pub(crate) fn open_crossed_news(&self) -> impl Iterator<Item = &CrossedNews> {
        let all = self.extension.crossed_news.iter().flatten();
        all.filter(|news| !news.is_checked)
    }

    /// Returns the first payment of this attempt that still counts.
    pub(crate) fn payment_of_attempt(&self, number: AttemptNumber) -> Option<&Reference> {
        let mut references = self.charges.iter().map(|charge| &charge.reference);
        let charge = self.charges.iter().find(|charge| charge.number == number);
        charge.map(|charge| &charge.reference).or_else(|| {
            // A payment that was first recorded without its key has a number of its own.
            let Some(Proof::Charged { reference }) = &self.attempt(number)?.proof else {
                return None;
            };
            references.find(|counted| *counted == reference)
        })
    }

    /// Returns the entry of the payment that has this further id: a later report has named a
    /// payment with a derived id, or a person has joined two ids.
    pub(crate) fn recorded_id_of(&self, named: &Reference) -> Option<&Reference> {
        let mut aliases = self
            .attempts()
            .filter_map(|attempt| attempt.own()?.alias.as_ref());
        let alias = aliases.find(|alias| alias.provider_id == *named);
        let recorded = alias.map(|alias| &alias.recorded_id);
        self.joined_to(recorded.unwrap_or(named)).or(recorded)
    }

    /// Returns each second id that a person has joined, with the entry of its payment.
    pub(crate) fn joined_payments(&self) -> Vec<(&Reference, &Reference)> {
        let journal = self.extension.journal.as_deref().unwrap_or_default();
        let is_join = |kind: &FactKind| matches!(kind, FactKind::SamePayment { .. });
        if !journal.iter().any(|fact| is_join(&fact.kind)) {
            return Vec::new();
        }
        let mut joined: Vec<(&Reference, &Reference)> = Vec::new();
        for (_, fact) in standing_facts(journal, |_| true) {
            if let FactKind::SamePayment { entry, same_as } = &fact.kind {
                for (_, kept) in joined.iter_mut().filter(|(_, kept)| *kept == entry) {
                    *kept = same_as;
                }
                joined.push((entry, same_as));
            }
        }
        joined
    }

    /// Returns the entry of the payment that a person has joined this id to.
    fn joined_to(&self, id: &Reference) -> Option<&Reference> {
        let mut joined = self.joined_payments().into_iter();
        let (_, kept) = joined.find(|(second, _)| *second == id)?;
        rule!(JoinedIdsAreOnePayment).then_some(kept)
    }

    /// Returns the id under which the ledger follows this payment: its own, unless it is a second
    /// one.
    pub(crate) fn first_id_of<'a>(&'a self, id: &'a Reference) -> &'a Reference {
        self.joined_to(id)
            .map_or(id, |kept| self.provider_id_of(kept))
    }

    pub(crate) fn tracked_payments(&self) -> &[TrackedPayment] {
        self.extension.payments.as_deref().unwrap_or_default()
    }

    pub(crate) fn tracked(&self, id: &Reference) -> Option<&TrackedPayment> {
        let mut payments = self.tracked_payments().iter();
        payments.find(|payment| payment.id == *id)
    }

    pub(crate) fn pending_payments(&self) -> impl Iterator<Item = (&TrackedPayment, &Pending)> {
        let payments = self.tracked_payments().iter();
        payments.filter_map(|payment| Some((payment, payment.pending.as_ref()?)))
    }

    pub(crate) fn has_pending_payment(&self) -> bool {
        self.pending_payments().next().is_some()
    }

    pub(crate) fn is_pending(&self, id: &Reference) -> bool {
        let payment = self.tracked(id);
        payment.is_some_and(|payment| payment.pending.is_some())
    }

    /// Returns the first pending payment of attempt `number`.
    pub(crate) fn pending_of(&self, number: AttemptNumber) -> Option<&TrackedPayment> {
        self.pending_payments()
            .map(|(payment, _)| payment)
            .find(|payment| payment.attempt == Some(number))
    }

    /// Returns the pending payment for which the invoice waits: that of the unresolved attempt, or
    /// the first one if no attempt is unresolved.
    pub(crate) fn awaited_payment(&self) -> Option<&TrackedPayment> {
        let (first, _) = self.pending_payments().next()?;
        match self.unresolved_attempt() {
            Some(attempt) => self.pending_of(attempt.number),
            None => rule!(PresentedAgainBlocks).then_some(first),
        }
    }

    /// Refuses a command that would start another charge, or call a running debit unpaid.
    pub(crate) fn check_nothing_pending(&self) -> Result<(), Rejection> {
        match self.pending_payments().next() {
            Some((payment, _)) if rule!(PresentedAgainBlocks) => {
                let bound = format!(
                    "that of an invoice without a pending payment: wait for the outcome of {}",
                    payment.id
                );
                Err(invalid("invoice_id", bound))
            }
            _ => Ok(()),
        }
    }

    /// Returns the provider's id of the payment that has this journal entry.
    pub(crate) fn provider_id_of<'a>(&'a self, entry: &'a Reference) -> &'a Reference {
        let mut attempts = self.attempts().filter_map(Attempt::own);
        let named = attempts.find_map(|own| own.provider_id_of(entry));
        named.unwrap_or_else(|| self.repeated_payment(entry))
    }

    /// Returns the id of the payment that this entry records again, or else the entry's own id.
    pub(crate) fn repeated_payment<'a>(&'a self, entry: &'a Reference) -> &'a Reference {
        let is_repeated = |payment: &&TrackedPayment| {
            (1..=payment.repeats).any(|repeat| repeated_id(&payment.id, repeat) == *entry)
        };
        let repeated = self.tracked_payments().iter().find(is_repeated);
        repeated.map_or(entry, |payment| &payment.id)
    }

    /// Returns the ids of the payment's journal entries, the first one first.
    pub(crate) fn entries_of(&self, id: &Reference) -> impl Iterator<Item = Reference> {
        let repeats = self.tracked(id).map_or(0, |payment| payment.repeats);
        let first = self.recorded_id_of(id).unwrap_or(id).clone();
        std::iter::once(first).chain((1..=repeats).map(move |repeat| repeated_id(id, repeat)))
    }

    /// Whether a bank has taken all of this journal entry back, and no operator has struck it.
    pub(crate) fn is_returned(&self, entry: &Reference) -> bool {
        let account = self.account();
        let line = account.book.line(entry);
        line.is_some_and(|line| line.void.is_none() && line.is_all_lost())
    }
}

/// Returns the entry id of a payment that is recorded again: `pay_7#2` for the first repeat.
pub(crate) fn repeated_id(id: &Reference, repeat: u32) -> Reference {
    Reference::or_hash(&format!("{id}#{}", repeat + 1))
}
