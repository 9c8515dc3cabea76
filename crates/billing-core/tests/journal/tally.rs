//! Counts what the stories have covered, so that a run cannot pass by testing nothing, or because
//! the ledger always asks.

use std::collections::BTreeMap;

use billing_core::NextStepKind;

use crate::delivery::{Delivery, Outcome};
use crate::oracle::{DisputeState, Event, SECOND};
use crate::properties::Property;
use crate::story::Story;

/// In how many of 100 stories the ledger may ask what a refund was for, or whether a payment is
/// kept. These stories are far more troubled than a shop's invoices.
const ASKED_PERCENT_MAX: u64 = 10;

/// What must occur in every run, at least once in [`STORIES_PER_CASE_MAX`] stories.
const CASES: &[&str] = &[
    "event: attempt",
    "event: cancellation",
    "event: correction of the debt",
    "event: credit note",
    "event: credit note after the payment",
    "event: decline",
    "event: dispute lost",
    "event: dispute opened",
    "event: dispute won",
    "event: dispute won after it was lost",
    "event: keep",
    "event: payment by Attempt",
    "event: payment by MarkedPaid",
    "event: payment by OtherProgram",
    "event: payment by Transfer",
    "event: refund as a gift",
    "event: refund failed",
    "event: refund of an overpayment",
    "event: requeue",
    "event: split",
    "event: split to a later invoice",
    "mistake: Cancellation, Undo",
    "mistake: Correction, Undo",
    "mistake: CreditNote, Strike",
    "mistake: CreditNote, Undo",
    "mistake: Keep, Undo",
    "mistake: MarkPaid, Strike",
    "mistake: MarkPaid, Undo",
    "mistake: MistypedAmount, Correction",
    "mistake: MistypedDate, Correction",
    "mistake: MistypedSplit, Correction",
    "mistake: Refund, Strike",
    "mistake: Refund, Undo",
    "mistake: Split, Correction",
    "mistake: Split, Undo",
    "mistake: Strike, Undo",
    "mistake: Transfer, Strike",
    "mistake: Transfer, Undo",
    "question: ExplainRefund",
    "question: KeepOrRefund",
    "question: SplitPayment",
    "total: checks against the oracle",
    "total: copies",
    "total: hours of grace",
    "total: late reports",
];
const STORIES_PER_CASE_MAX: u64 = 2_000;

#[derive(Default)]
pub struct Tally {
    deliveries: BTreeMap<Delivery, DeliveryTally>,
    cases: BTreeMap<String, u64>,
    pub failures: Vec<FailedStory>,
}

/// Sorts by property, and then the shortest story first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct FailedStory {
    pub property: Property,
    pub audit_records: u64,
    pub seed: u64,
}

#[derive(Default)]
struct DeliveryTally {
    stories: u64,
    /// The stories with a question that can change a sum of its invoice.
    asked: u64,
    /// The stories whose only question was whether a payment is for the other invoice too.
    asked_about_share: u64,
}

impl Tally {
    fn count(&mut self, case: String, times: usize) {
        *self.cases.entry(case).or_default() += times as u64;
    }

    pub fn add_story(&mut self, story: &Story) {
        for day in 1..story.events.len() {
            self.count(format!("event: {}", name_of_event(story, day)), 1);
        }
    }

    pub fn add_outcome(&mut self, delivery: Delivery, outcome: &Outcome) {
        let is_about_share = |kind: &NextStepKind| {
            matches!(kind, NextStepKind::SplitPayment | NextStepKind::TakeShare)
        };
        let tally = self.deliveries.entry(delivery).or_default();
        tally.stories += 1;
        if !outcome.questions.iter().all(is_about_share) {
            tally.asked += 1;
        } else if !outcome.questions.is_empty() {
            tally.asked_about_share += 1;
        }
        for kind in &outcome.questions {
            self.count(format!("question: {kind:?}"), 1);
        }
        if let Some(remedy) = &outcome.remedy {
            self.count(
                format!("mistake: {:?}, {:?}", remedy.mistake, remedy.kind),
                1,
            );
        }
        self.count("total: checks against the oracle".into(), outcome.checks);
        self.count("total: copies".into(), outcome.copies);
        self.count("total: hours of grace".into(), outcome.graces);
        self.count("total: late reports".into(), outcome.late_reports);
    }

    pub fn merge(&mut self, other: Self) {
        for (delivery, other) in other.deliveries {
            let tally = self.deliveries.entry(delivery).or_default();
            tally.stories += other.stories;
            tally.asked += other.asked;
            tally.asked_about_share += other.asked_about_share;
        }
        for (case, times) in other.cases {
            *self.cases.entry(case).or_default() += times;
        }
        self.failures.extend(other.failures);
    }

    pub fn print(&self) {
        println!("delivery    stories    equal    asked  asked only about a share");
        for (delivery, tally) in &self.deliveries {
            let DeliveryTally {
                stories,
                asked,
                asked_about_share,
            } = tally;
            let equal = stories - asked - asked_about_share;
            let delivery = format!("{delivery:?}");
            println!("{delivery:10} {stories:8} {equal:8} {asked:8} {asked_about_share:8}");
        }
        for (case, times) in &self.cases {
            println!("{times:8}  {case}");
        }
    }

    /// Panics if a case was too rare in these stories, or questions were too common.
    pub fn assert_coverage(&self, stories: u64) {
        let times = |case: &str| self.cases.get(case).copied().unwrap_or(0);
        let is_rare = |case: &&&str| times(case) * STORIES_PER_CASE_MAX < stories;
        let rare: Vec<_> = CASES.iter().filter(is_rare).collect();
        assert!(rare.is_empty(), "too seldom to be tested: {rare:?}");
        for (delivery, tally) in &self.deliveries {
            let asked = tally.asked;
            assert!(
                asked * 100 <= stories * ASKED_PERCENT_MAX,
                "{delivery:?}: the ledger asks in {asked} of {stories} stories"
            );
        }
    }
}

fn name_of_event(story: &Story, day: usize) -> String {
    let before = &story.truths[day - 1];
    let name = match story.events[day] {
        Event::Debt { .. } => "second invoice",
        Event::DebtCorrected { .. } => "correction of the debt",
        Event::CreditNote { invoice, amount } if amount > before.due(invoice) => {
            "credit note after the payment"
        }
        Event::CreditNote { .. } => "credit note",
        Event::AttemptBegun { .. } => "attempt",
        Event::Declined { .. } => "decline",
        Event::Paid { channel, .. } => return format!("payment by {channel:?}"),
        Event::Refunded { .. } if story.truths[day].refund(day).gift > 0 => "refund as a gift",
        Event::Refunded { .. } => "refund of an overpayment",
        Event::RefundFailed { .. } => "refund failed",
        Event::DisputeOpened { .. } => "dispute opened",
        Event::DisputeLost { .. } => "dispute lost",
        Event::DisputeWon { dispute } if before.dispute(dispute).state == DisputeState::Lost => {
            "dispute won after it was lost"
        }
        Event::DisputeWon { .. } => "dispute won",
        Event::Cancelled { .. } => "cancellation",
        Event::Requeued { .. } => "requeue",
        Event::Kept { .. } => "keep",
        Event::Split { .. } if before.invoices[SECOND].debt.is_none() => "split to a later invoice",
        Event::Split { .. } => "split",
    };
    name.to_owned()
}
