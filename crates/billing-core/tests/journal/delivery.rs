//! Tells a story to a ledger: in order or late, with copies, and with a mistake.
//!
//! A *report* is about money that has moved, or about a new debt, and may come days late. A
//! *decision* is made at the ledger: a charge, a cancellation, a split. If the ledger does not allow
//! it, the operator first catches up: enters the late reports, mends the mistake, and answers the
//! questions. The ledger is checked whenever it has heard everything.

use std::collections::BTreeMap;

use billing_core::*;

use crate::commands::{self, DAY_MS, HOUR_MS, entry_id, invoice_id, noon};
use crate::dice::Dice;
use crate::mistakes::{self, Remedy, RemedyKind};
use crate::office::Office;
use crate::oracle::{Channel, Day, Event, FIRST, Oracle};
use crate::properties::{self, Property, Standing, Violation};
use crate::story::Story;

const DELAY_DAYS_MAX: u64 = 6;

/// How the events of a story reach the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delivery {
    InOrder,
    /// Reports are late, and overtake each other.
    Late,
    /// Like `Late`, and copies of the commands follow at any time.
    Repeated,
    /// In order and with copies. An operator makes one mistake, and mends it days later.
    Mistaken,
}

/// The result of one delivery.
#[derive(Default)]
pub struct Outcome {
    /// The invoices a day after the last command, with all questions answered.
    pub standings: [Option<Standing>; 2],
    pub questions: Vec<NextStepKind>,
    pub remedy: Option<Remedy>,
    /// A later fact has replaced the mistaken strike, so the operator has nothing to undo.
    pub is_strike_replaced: bool,
    pub checks: usize,
    pub late_reports: usize,
    pub copies: usize,
    /// How often a remedy has made money due.
    pub graces: usize,
}

#[derive(Clone)]
enum Message {
    FromProgram(Command),
    /// An entry that an operator types.
    Typed(RecordEntry),
    Remedy(Remedy),
}

pub struct Courier<'a> {
    pub office: Office,
    story: &'a Story,
    delivery: Delivery,
    dice: Dice,
    /// By the time of arrival, and then in the order of the events.
    messages: BTreeMap<(u64, usize), Message>,
    copies: BTreeMap<(u64, usize), Command>,
    sent: usize,
    /// When the report of each day arrives.
    arrivals: BTreeMap<Day, u64>,
    /// The key of each invoice's newest attempt.
    keys: [Option<IdempotencyKey>; 2],
    outcome: Outcome,
}

impl<'a> Courier<'a> {
    pub fn new(office: Office, story: &'a Story, delivery: Delivery, dice: Dice) -> Self {
        Self {
            office,
            story,
            delivery,
            dice,
            messages: BTreeMap::new(),
            copies: BTreeMap::new(),
            sent: 0,
            arrivals: BTreeMap::new(),
            keys: [None, None],
            outcome: Outcome::default(),
        }
    }

    pub fn deliver_story(&mut self) -> Result<Outcome, Violation> {
        let days = self.story.events.len();
        let first_mistake = match self.delivery {
            Delivery::Mistaken => self.dice.index(days),
            _ => days,
        };
        for day in 0..days {
            self.live_day(day, day >= first_mistake)?;
        }
        let truth = &self.story.truths[days - 1];
        let end = noon(days) + DELAY_DAYS_MAX * DAY_MS;
        if self.deliver_until(end)? {
            self.check(truth)?;
        }
        properties::answer_questions(&mut self.office, truth)?;
        self.office.wait_until(end + DAY_MS);
        self.office.send(Command::Tick)?;
        let invariants = self.office.ledger.check_invariants();
        invariants.map_err(|broken| Property::InvariantsHold.violated(broken.to_string()))?;
        self.outcome.standings = properties::standings(&self.office);
        Ok(std::mem::take(&mut self.outcome))
    }

    /// Late messages arrive in the morning, the event happens at noon, and a needless action
    /// follows in the afternoon.
    fn live_day(&mut self, day: Day, may_err: bool) -> Result<(), Violation> {
        let event = self.story.events[day];
        let truth = &self.story.truths[day];
        let morning = noon(day) - 4 * HOUR_MS;
        if self.deliver_until(morning)? {
            self.check(&self.story.truths[day - 1])?;
        }
        self.office.wait_until(morning);
        let report = self.report(day);
        if report.is_none() && !self.is_ready_for(day) {
            self.catch_up(&self.story.truths[day - 1])?;
        }

        self.office.wait_until(noon(day));
        self.office.note(|| format!("day {day}: {event:?}"));
        let may_err = may_err && self.outcome.remedy.is_none();
        if may_err
            && self.dice.percent(50)
            && let Some(remedy) = mistakes::mistype(&mut self.office, event, truth, &mut self.dice)
        {
            self.post_remedy(day, remedy);
        } else if let Some(message) = report {
            self.post_report(day, message);
        } else {
            let yesterday = &self.story.truths[day - 1];
            decide(&mut self.office, &mut self.keys, event, yesterday)?;
        }
        self.deliver_until(noon(day))?;
        self.check(truth)?;

        self.office.wait_until(noon(day) + 3 * HOUR_MS);
        if may_err && self.outcome.remedy.is_none() {
            let remedy = (0..3)
                .find_map(|_| mistakes::act_needlessly(&mut self.office, truth, &mut self.dice));
            if let Some(remedy) = remedy {
                self.post_remedy(day, remedy);
            }
        }
        Ok(())
    }

    /// Returns the report of this day's event, or None if the event is a decision.
    fn report(&mut self, day: Day) -> Option<Message> {
        let truth = &self.story.truths[day];
        let invoice_of = |payment| truth.payment(payment).invoice;
        let news = |payment, news| commands::news(invoice_of(payment), payment, day, news);
        let command = match self.story.events[day] {
            Event::Debt { invoice, amount } => commands::statement(invoice, amount, false),
            Event::CreditNote { invoice, amount } => {
                let note = commands::entry(invoice, day, EntryKind::CreditNote, amount);
                return Some(Message::Typed(note));
            }
            Event::Paid {
                invoice,
                amount,
                channel,
            } => {
                let mut record = commands::entry(invoice, day, EntryKind::Payment, amount);
                match channel {
                    Channel::Attempt => record.key = self.keys[invoice].clone(),
                    Channel::OtherProgram => {}
                    Channel::Transfer => {
                        record.kind = EntryKind::Transfer;
                        return Some(Message::Typed(record));
                    }
                    Channel::MarkedPaid => return None,
                }
                commands::reported(record)
            }
            Event::Refunded { payment, amount } => {
                let kind = EntryKind::Refund {
                    payment: entry_id(payment),
                };
                let record = commands::entry(invoice_of(payment), day, kind, amount);
                if !truth.payment(payment).channel.is_at_provider() {
                    return Some(Message::Typed(record));
                }
                commands::reported(record)
            }
            Event::RefundFailed { refund } => {
                let id = entry_id(refund);
                news(
                    truth.refund(refund).payment,
                    PaymentNews::RefundFailed { id },
                )
            }
            Event::DisputeOpened { payment, amount } => {
                let amount = commands::minor(amount).expect("a dispute has an amount");
                news(
                    payment,
                    PaymentNews::DisputeOpened {
                        id: entry_id(day),
                        amount,
                    },
                )
            }
            // Like Stripe, the provider dates a lost dispute by its opening.
            Event::DisputeLost { dispute } => {
                let lost = truth.dispute(dispute);
                let kind = EntryKind::Dispute {
                    payment: entry_id(lost.payment),
                };
                let invoice = invoice_of(lost.payment);
                commands::reported(commands::entry(invoice, dispute, kind, lost.amount))
            }
            Event::DisputeWon { dispute } => {
                let id = entry_id(dispute);
                news(
                    truth.dispute(dispute).payment,
                    PaymentNews::DisputeWon { id },
                )
            }
            Event::DebtCorrected { .. }
            | Event::AttemptBegun { .. }
            | Event::Declined { .. }
            | Event::Cancelled { .. }
            | Event::Requeued { .. }
            | Event::Kept { .. }
            | Event::Split { .. } => return None,
        };
        Some(Message::FromProgram(command))
    }

    /// Returns the day whose report must arrive first: a gate reports a payment before the news
    /// about it, and an operator credits only a known debt.
    fn cause_of(&self, day: Day) -> Option<Day> {
        let truth = &self.story.truths[day];
        match self.story.events[day] {
            Event::CreditNote {
                invoice: credited, ..
            } => self.story.events.iter().position(
                |event| matches!(event, Event::Debt { invoice, .. } if *invoice == credited),
            ),
            Event::Refunded { payment, .. } | Event::DisputeOpened { payment, .. } => Some(payment),
            Event::RefundFailed { refund } => Some(truth.refund(refund).payment),
            Event::DisputeLost { dispute } | Event::DisputeWon { dispute } => {
                Some(truth.dispute(dispute).payment)
            }
            _ => None,
        }
    }

    /// Draws a time in the morning of a later day.
    fn later_than(&mut self, day: Day) -> u64 {
        let days = self.dice.between(1, DELAY_DAYS_MAX);
        noon(day) + days * DAY_MS - self.dice.between(5 * HOUR_MS, 11 * HOUR_MS)
    }

    fn post(&mut self, at: u64, message: Message) {
        self.sent += 1;
        self.messages.insert((at, self.sent), message);
    }

    fn post_report(&mut self, day: Day, message: Message) {
        let may_be_late = matches!(self.delivery, Delivery::Late | Delivery::Repeated);
        let chance = if day == 0 { 15 } else { 50 };
        let mut at = noon(day);
        if may_be_late && self.dice.percent(chance) {
            at = self.later_than(day);
        }
        if let Some(cause) = self
            .cause_of(day)
            .and_then(|cause| self.arrivals.get(&cause))
        {
            at = at.max(*cause);
        }
        self.outcome.late_reports += usize::from(at > noon(day));
        self.arrivals.insert(day, at);
        self.post(at, message);
    }

    fn post_remedy(&mut self, day: Day, remedy: Remedy) {
        self.office
            .note(|| format!("that was a mistake: {:?}", remedy.mistake));
        // A share can rise only while the other invoice lacks the money, so its correction is prompt.
        let is_prompt = matches!(remedy.action, Action::Split { .. }) || self.dice.percent(30);
        let at = if is_prompt {
            noon(day) + 5 * HOUR_MS
        } else {
            self.later_than(day)
        };
        self.outcome.remedy = Some(remedy.clone());
        self.post(at, Message::Remedy(remedy));
    }

    /// Lets some of the commands since the last call arrive again, at once or days later.
    fn post_copies(&mut self) {
        let now = self.office.now_ms;
        let has_copies = matches!(self.delivery, Delivery::Repeated | Delivery::Mistaken);
        for command in std::mem::take(&mut self.office.repeatable) {
            if has_copies && self.dice.percent(50) {
                // An operator's older file corrects a debt, so only its prompt repeat is a copy.
                let is_prompt = matches!(command, Command::StateDebt(_)) || self.dice.percent(20);
                let at = if is_prompt {
                    now
                } else {
                    self.later_than((now / DAY_MS) as Day)
                };
                self.sent += 1;
                self.copies.insert((at, self.sent), command);
            }
        }
    }

    /// Delivers the messages and copies that arrive until then. Returns whether there was a message.
    fn deliver_until(&mut self, until: u64) -> Result<bool, Violation> {
        let mut has_news = false;
        loop {
            self.post_copies();
            let next = self
                .messages
                .keys()
                .next()
                .map(|(at, _)| *at)
                .filter(|at| *at <= until);
            if let Some(copy) = self.copies.first_entry()
                && copy.key().0 <= next.unwrap_or(until)
            {
                let ((at, _), command) = copy.remove_entry();
                self.office.wait_until(at);
                self.deliver_copy(command)?;
            } else if let Some(at) = next {
                self.office.wait_until(at);
                self.deliver_next()?;
                has_news = true;
            } else {
                return Ok(has_news);
            }
        }
    }

    fn deliver_copy(&mut self, command: Command) -> Result<(), Violation> {
        let before = properties::standings(&self.office);
        self.office.note(|| "a copy:".to_owned());
        // The ledger may refuse a copy, such as a form for an older version.
        let _ = self.office.send(command);
        let after = properties::standings(&self.office);
        self.outcome.copies += 1;
        Property::CopyChangesNothing.require(before == after, || format!("{before:?}\n{after:?}"))
    }

    fn deliver_next(&mut self) -> Result<(), Violation> {
        let Some((_, message)) = self.messages.pop_first() else {
            return Ok(());
        };
        match message {
            Message::FromProgram(command) => self.office.send_repeatable(command)?,
            Message::Typed(record) => {
                // A refusal makes the operator find the mistake.
                if self.type_entry(&record).is_err() {
                    while self.delivery == Delivery::Mistaken && !self.messages.is_empty() {
                        self.deliver_next()?;
                    }
                    self.type_entry(&record)?;
                }
            }
            Message::Remedy(remedy) => {
                let before = properties::standings(&self.office);
                // A later fact may have replaced the mistake, as a won dispute does its strike.
                // The invoice must be right all the same.
                if is_replaced(&self.office, &remedy.action) {
                    self.outcome.is_strike_replaced = remedy.mistake == mistakes::Mistake::Strike;
                } else {
                    self.office.act(remedy.action)?;
                }
                if remedy.kind != RemedyKind::Strike {
                    self.outcome.graces += properties::check_grace(&self.office, &before)?;
                }
            }
        }
        Ok(())
    }

    /// An operator insists on a credit note that is above the amount due.
    fn type_entry(&mut self, record: &RecordEntry) -> Result<(), Rejection> {
        let result = self.office.act(commands::typed(record.clone(), false));
        if result.is_err() && record.kind == EntryKind::CreditNote {
            return self.office.act(commands::typed(record.clone(), true));
        }
        result
    }

    /// Whether the decision of this day is possible with what the ledger knows now.
    fn is_ready_for(&self, day: Day) -> bool {
        let event = self.story.events[day];
        // An operator keeps an overpayment only after a look at all books. The office enters its own
        // debt and credit notes before it changes them, and mends a split before the next one.
        let needs = |message: &Message| match (event, message) {
            (Event::Kept { .. }, _) => true,
            (Event::DebtCorrected { .. }, Message::FromProgram(Command::StateDebt(_))) => true,
            (Event::Cancelled { .. }, Message::Typed(record)) => {
                record.kind == EntryKind::CreditNote
            }
            (Event::Split { .. }, Message::Remedy(remedy)) => {
                remedy.mistake == mistakes::Mistake::Split
            }
            _ => false,
        };
        let mut trial = self.office.clone();
        let yesterday = &self.story.truths[day - 1];
        !self.messages.values().any(needs)
            && decide(&mut trial, &mut self.keys.clone(), event, yesterday).is_ok()
    }

    fn catch_up(&mut self, truth: &Oracle) -> Result<(), Violation> {
        self.office.note(|| "the operator catches up".to_owned());
        while !self.messages.is_empty() {
            self.deliver_next()?;
            self.deliver_until(self.office.now_ms)?;
        }
        self.arrivals.clear();
        self.check(truth)?;
        properties::answer_questions(&mut self.office, truth)
    }

    /// Checks the ledger unless a message is still to come. Answers its questions on a copy, so
    /// that the story also goes on with open questions.
    fn check(&mut self, truth: &Oracle) -> Result<(), Violation> {
        if !self.messages.is_empty() {
            return Ok(());
        }
        self.outcome.checks += 1;
        let questions = properties::check(&self.office, truth)?;
        if !questions.is_empty() {
            let mut answered = self.office.clone();
            if let Err(violation) = properties::answer_questions(&mut answered, truth) {
                self.office = answered;
                return Err(violation);
            }
        }
        self.outcome.questions.extend(questions);
        Ok(())
    }
}

/// Whether this is the undo of an action that the ledger no longer lists.
fn is_replaced(office: &Office, action: &Action) -> bool {
    let Action::Undo(undo) = action else {
        return false;
    };
    let journal = office.journal(commands::index_of(&undo.invoice));
    journal.is_some_and(|journal| {
        journal
            .undoable
            .iter()
            .all(|made| made.number != undo.number)
    })
}

/// Carries out a decision. Fails if the ledger refuses it, ignores it, or shows the operator other
/// facts than those on which the decision rests.
fn decide(
    office: &mut Office,
    keys: &mut [Option<IdempotencyKey>; 2],
    event: Event,
    truth: &Oracle,
) -> Result<(), Violation> {
    let invoice = match event {
        Event::DebtCorrected { invoice, .. }
        | Event::AttemptBegun { invoice, .. }
        | Event::Declined { invoice, .. }
        | Event::Paid { invoice, .. }
        | Event::Cancelled { invoice }
        | Event::Requeued { invoice } => invoice,
        Event::Kept { payment } => truth.payment(payment).invoice,
        _ => FIRST,
    };
    let require = |holds, what: &str| {
        Property::TruthIsAccepted.require(holds, || format!("{event:?} {what}"))
    };
    let Some(view) = office.view(invoice).filter(|view| view.bill.is_some()) else {
        return require(false, "needs the invoice");
    };
    let version = office.version(invoice);
    // A cancellation withdraws a charge that the operator sees running.
    let is_charging = truth.invoices[invoice].charging.is_some();
    require(
        view.open_attempt.is_some() == is_charging,
        "needs the attempt's outcome",
    )?;
    match event {
        Event::AttemptBegun { amount, .. } | Event::Declined { amount, .. } => {
            if view.status == InvoiceStatus::Failed || view.next_try_in_ms > 0 {
                let retry = RetryInvoice {
                    invoice: invoice_id(invoice),
                    reason: None,
                    only_waiting: false,
                };
                office.send(Command::RetryInvoice(retry))?;
            }
            let attempt = office.begin(invoice, amount)?;
            match event {
                Event::Declined { is_final, .. } => office.decline(&attempt, is_final)?,
                _ => office.leave_running(&attempt)?,
            }
            keys[invoice] = Some(attempt.key);
            return Ok(());
        }
        Event::Paid { amount, .. } => {
            require(
                view.balance.due.cast_signed() == amount,
                "needs its amount to be due",
            )?;
            let rest = commands::entry(invoice, truth.today, EntryKind::Transfer, 0);
            office.act(commands::typed(rest, false))?;
        }
        Event::DebtCorrected { amount, .. } => {
            office.send(commands::statement(invoice, amount, true))?;
        }
        Event::Cancelled { .. } => office.act(commands::cancellation(invoice))?,
        Event::Requeued { .. } => {
            let requeue = RequeueInvoice {
                invoice: invoice_id(invoice),
                reason: None,
            };
            office.send(Command::RequeueInvoice(requeue))?;
        }
        Event::Kept { payment } => office.act(commands::keep(invoice, entry_id(payment)))?,
        Event::Split { payment, amount } => {
            office.act(commands::split(FIRST, entry_id(payment), amount))?;
        }
        _ => panic!("{event:?} is a report"),
    }

    require(office.version(invoice) > version, "has changed nothing")
}
