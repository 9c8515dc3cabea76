//! What an operator has decided about an invoice, and which questions are open, from release 5 on.
//! The model works both out again after each change, so that a strike leaves no trace in them.

use billing_core::*;

use super::Invoice;
use super::balance::{Decision, Entry, Question};

/// Something that an operator has done. Its `usize` is the number of entries at that time.
#[derive(Clone, Debug)]
pub enum Step {
    /// With its wall time.
    Cancel(usize, u64),
    Requeue,
    /// The payments pay the invoice. With a sum, that is owed in place of the debt.
    Accept(usize, Option<u64>),
    /// The payments so far were owed, and the rest stays cancelled. With its wall time.
    KeepPart(usize, u64),
    /// The entry with this index pays the rest.
    MarkPaid(usize),
    /// The entry with this index was struck, and still is.
    Strike(usize),
    /// The entry with this index has got the provider's amount.
    Amend(usize),
}

impl Invoice {
    /// From release 5 on, a cancellation is a fact about money like any other.
    pub fn open_journal(&mut self, release: u32) {
        if release >= 5 {
            self.has_balance = true;
            self.steps.get_or_insert_default();
        }
    }

    /// Notes the step if the invoice has a journal. Returns whether it has one.
    pub fn take_step(&mut self, step: Step) -> bool {
        let Some(steps) = &mut self.steps else {
            return false;
        };
        steps.push(step);
        self.read_journal();
        true
    }

    /// Sets the decision and the questions by the steps and the entries that count now.
    pub fn read_journal(&mut self) {
        let Some(steps) = &self.steps else {
            return;
        };
        let mut cancelled = None;
        let mut accepted = None;
        let mut confirmed = 0;
        for (nth, step) in steps.iter().enumerate() {
            match *step {
                Step::Cancel(known, wall) => {
                    cancelled.get_or_insert((known, wall));
                    accepted = None;
                }
                Step::Requeue => cancelled = None,
                Step::MarkPaid(at) if !self.entries[at].struck => {
                    cancelled = None;
                    confirmed = at;
                }
                Step::Accept(known, owed) => {
                    confirmed = known;
                    if self.payments_stand(known, &steps[nth..]) {
                        cancelled = None;
                        let credited = self
                            .sum_of(|at, entry| at >= known && entry.kind == EntryKind::CreditNote);
                        accepted = owed.map(|owed| owed.saturating_sub(credited));
                    }
                }
                Step::KeepPart(known, wall) => {
                    confirmed = known;
                    if cancelled.is_some() && self.payments_stand(known, &steps[nth..]) {
                        cancelled = Some((known, wall));
                    }
                }
                Step::MarkPaid(_) | Step::Strike(_) | Step::Amend(_) => {}
            }
        }
        let kept = cancelled.map(|(known, _)| {
            self.sum_of(|at, entry| {
                (at < known || entry.is_kept) && entry.kind != EntryKind::CreditNote
            })
        });
        let accepted = accepted.map(|owed| Decision::Accepted { owed });
        self.decision = kept.map(|kept| Decision::Cancelled { kept }).or(accepted);
        for at in 0..self.entries.len() {
            let question = self.open_question(at, at >= confirmed, cancelled);
            let entry = &mut self.entries[at];
            entry.question = question.filter(|_| !entry.struck);
            entry.is_after_cancellation =
                cancelled.is_some_and(|(known, _)| at >= known) && !entry.is_kept;
        }
    }

    /// Whether none of these steps strikes or amends a payment among the first `known` entries.
    fn payments_stand(&self, known: usize, steps: &[Step]) -> bool {
        !steps.iter().any(|step| {
            matches!(*step, Step::Strike(at) | Step::Amend(at)
                if at < known && self.entries[at].kind != EntryKind::CreditNote)
        })
    }

    fn sum_of(&self, is_wanted: impl Fn(usize, &Entry) -> bool) -> u64 {
        (0..)
            .zip(&self.entries)
            .filter(|(at, entry)| self.counts(entry) && is_wanted(*at, entry))
            .map(|(_, entry)| self.amount_of(entry))
            .sum()
    }

    /// The question about the entry with this index. `cancelled`: the number of entries before the
    /// cancellation, and its wall time.
    fn open_question(
        &self,
        at: usize,
        is_unconfirmed: bool,
        cancelled: Option<(usize, u64)>,
    ) -> Option<Question> {
        let entry = &self.entries[at];
        let is_overpaid = self.paid_sum() > self.owed();
        let is_late = cancelled.is_some_and(|(known, _)| at >= known);
        let was_made_before = cancelled.is_some_and(|(_, wall)| entry.at / 1_000 < wall / 1_000);
        let is_payment = entry.kind != EntryKind::CreditNote;
        match entry.doubt.filter(|_| is_unconfirmed) {
            Some(Question::TooLittle | Question::TooMuch) if is_late || self.is_above(entry) => {
                is_overpaid.then_some(Question::TooMuch)
            }
            Some(Question::TooLittle) => (self.due() > 0).then_some(Question::TooLittle),
            Some(Question::TooMuch) => None,
            Some(question) => Some(question),
            None => (is_payment && !entry.own && !entry.is_kept)
                .then_some(Question::BeforeCancellation)
                .filter(|_| is_late && was_made_before && is_overpaid),
        }
    }
}
