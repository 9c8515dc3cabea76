//! Plays a story: gives each step to its actor, and calls the judge after it.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use billing_core::OwnChange;
use billing_core::limits::RELEASE;
use billing_core::release::{ONE_SUM, PLAIN_SUM};

use crate::application::Application;
use crate::books::{Books, Kind};
use crate::judge::{Demand, Verdict};
use crate::node::{HOUR_MS, Node, OTHER_INVOICE, reference};
use crate::provider::Provider;
use crate::story::{Network, Outcome, Purpose, Setup, Slip, Step, Story};

const TOTAL: i64 = 49;
/// So high that no story pays it.
const OTHER_TOTAL: i64 = 10_000;
/// The days after the last step in which the advice must finish the invoice.
const CLOSING_DAYS: usize = 30;

pub struct World {
    pub setup: Setup,
    pub node: Node,
    pub books: Books,
    pub provider: Provider,
    pub application: Application,
    /// The slip that stands, with the id of its entry.
    pub slip: Option<(Slip, String)>,
    /// Why a clerk has found the invoice listed.
    pub needs: BTreeSet<String>,
    pub permissions: u64,
    pub backup: Option<Node>,
    pub is_restored: bool,
    /// Set while a failed story is played again.
    pub transcript: Option<Vec<String>>,
    /// The judge demands nothing of release 7, unless the story never leaves it.
    is_judged: bool,
    ids: u32,
}

impl World {
    /// Sets up the world of a story whose cluster runs `release` in the end.
    pub fn new(story: &Story, release: u32) -> Self {
        let upgrades = release == RELEASE && story.steps.contains(&Step::Upgrade);
        let mut node = Node::new(if upgrades { ONE_SUM - 1 } else { release });
        node.submit(OTHER_INVOICE, "ben", OTHER_TOTAL)
            .expect("a new invoice");
        let mut books = Books::new(TOTAL);
        books.lowers_due_first = node.release >= PLAIN_SUM;
        Self {
            setup: story.setup,
            node,
            books,
            provider: Provider::default(),
            application: Application::new(TOTAL),
            slip: None,
            needs: BTreeSet::new(),
            permissions: 0,
            backup: None,
            is_restored: false,
            transcript: None,
            is_judged: !upgrades,
            ids: 0,
        }
    }

    pub fn is_judged(&self) -> bool {
        self.is_judged
    }

    pub fn new_id(&mut self, prefix: &str) -> String {
        self.ids += 1;
        format!("{prefix}{}", self.ids)
    }

    /// Adds a line to the transcript, if there is one.
    pub fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(transcript) = &mut self.transcript {
            transcript.push(format!("    {}", line()));
        }
    }

    pub fn play(&mut self, steps: &[Step]) -> Verdict {
        let play = AssertUnwindSafe(|| {
            for step in steps {
                self.play_step(*step)?;
            }
            self.close()
        });
        // A debug build of the ledger panics at a broken invariant. Such a story is shrunk too.
        catch_unwind(play).unwrap_or_else(|_| Demand::InvariantsHold.fail("a panic".to_owned()))
    }

    fn play_step(&mut self, step: Step) -> Verdict {
        if let Some(transcript) = &mut self.transcript {
            transcript.push(format!("{step:?}"));
        }
        let mut late_report = self.application.late_report.take();
        // The guide stops the applications before a restore.
        if let Some(report) = late_report.take_if(|_| matches!(step, Step::Restore)) {
            self.report(report)?;
        }
        self.act(step)?;
        if let Some(report) = late_report {
            self.report(report)?;
        }
        if !self.provider.is_late && self.application.late_report.is_none() {
            self.deliver_all();
        }
        self.judge()
    }

    fn act(&mut self, step: Step) -> Verdict {
        match step {
            Step::Charge(outcome, network) => self.charge(outcome, network)?,
            Step::ChargeOldVersion => self.charge_old_version()?,
            Step::NewCard => {
                let id = reference(&self.new_id("card"));
                // billingd refuses it for an invoice that it does not know.
                let _ = self.change(OwnChange::Retry { id });
                self.books.awaits_retry = false;
            }
            Step::RefundAsShown => self.refund_as_shown(1),
            Step::RepeatCalls => self.repeat_calls(),

            Step::Fee(amount) => self.change_total(amount, Purpose::New)?,
            Step::Discount(amount, purpose) => self.change_total(-amount, purpose)?,
            Step::CreditNote(amount, purpose) => self.credit(amount, purpose),
            Step::OtherCustomer => {
                let customer = self.new_id("ana");
                self.new_version(customer)?;
            }
            Step::Cancel => {
                // The later undo of a clerk's cancellation would also undo the shop's.
                if matches!(self.slip, Some((Slip::GiveUp, _))) {
                    self.mend_slip(false)?;
                }
                self.cancel();
            }
            Step::Refund(amount) => self.refund_unasked(amount),

            Step::DebitSucceeds => self.end_debit(Outcome::Succeeds),
            Step::DebitFails => self.end_debit(Outcome::Declined),
            Step::Return(most) => self.take_back(most, false),
            Step::TypedReturn(_)
            | Step::SecondId
            | Step::Checkout(_)
            | Step::OtherCurrency
            | Step::RefundTwice
            | Step::Backup
            | Step::Restore
                if !self.takes_rare_steps() => {}
            Step::TypedReturn(most) => self.take_back(most, true),
            Step::SecondId => self.give_second_id(),
            Step::Checkout(amount) => self.pay_at_checkout(amount),
            Step::OtherCurrency => self.pay_in_other_currency(),
            Step::RefundTwice => self.refund_as_shown(2),
            Step::Backup => self.back_up(),
            Step::Restore => self.restore()?,
            Step::ReverseReturn => self.reverse(Kind::Return),
            Step::FailRefund => self.reverse(Kind::Refund),
            Step::Transfer(amount) => self.transfer(amount, 0),
            Step::JointTransfer(amount, share) => self.transfer(amount, share),
            Step::ReceiveShare(amount) => drop(self.receive_share(amount)),

            Step::HoldNews => self.provider.is_late = true,
            Step::Deliver(nth) => {
                if let Some(position) = nth.checked_rem(self.provider.undelivered.len()) {
                    let news = self.provider.undelivered.remove(position);
                    self.deliver(news);
                }
            }
            Step::DeliverAll => self.provider.is_late = false,
            Step::RepeatNews(nth) => {
                if let Some(position) = nth.checked_rem(self.provider.delivered.len()) {
                    self.deliver(self.provider.delivered[position].clone());
                }
            }

            Step::Clerk(decision) => self.visit(decision)?,
            Step::Slip(slip) => {
                // An operator repeats no slip and no undo.
                self.backup = None;
                self.make_slip(slip);
            }
            Step::UndoSlip => self.mend_slip(false)?,
            Step::StrikeSlip => self.mend_slip(true)?,
            Step::Hours(hours) => self.node.wait(hours * HOUR_MS),
            Step::Upgrade if self.is_judged => {}
            Step::Upgrade => {
                let old = self.node.clone();
                self.node.start_release(RELEASE);
                self.books.lowers_due_first = true;
                self.is_judged = true;
                self.judge_upgrade(old)?;
            }
        }
        Ok(())
    }

    /// From here on nothing goes wrong. The application calls, and a clerk reads the list, every day.
    fn close(&mut self) -> Verdict {
        self.play_step(Step::DeliverAll)?;
        self.play_step(Step::UndoSlip)?;
        for _ in 0..CLOSING_DAYS {
            if self.provider.with_status(Outcome::Runs).next().is_some() {
                self.play_step(Step::DebitSucceeds)?;
            }
            if !self.application.is_finished {
                self.play_step(Step::Charge(Outcome::Succeeds, Network::Fine))?;
            }
            if self.is_listed() {
                self.play_step(Step::Clerk(self.setup.last_decision))?;
            }
            if self.is_finished() {
                break;
            }
            self.play_step(Step::Hours(24))?;
        }
        self.judge_end()
    }
}
