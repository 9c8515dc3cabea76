//! Draws what happens in the world. Only the oracle decides which event is possible, so a story
//! does not depend on the ledger.

use crate::dice::Dice;
use crate::oracle::{Channel, Day, DisputeState, Event, FIRST, Oracle, Payment, SECOND};

const EVENTS_MAX: u64 = 14;
/// Few amounts, so that sums often meet exactly.
pub const AMOUNTS: [i64; 6] = [10, 20, 30, 50, 80, 130];
const SECOND_DEBT: i64 = 50;

/// The events of one customer's invoices, one a day.
pub struct Story {
    pub events: Vec<Event>,
    /// The truth at the end of each day.
    pub truths: Vec<Oracle>,
}

impl Story {
    pub fn draw(dice: &mut Dice) -> Self {
        let mut author = Author {
            has_second: dice.percent(40),
            dice,
            oracle: Oracle::default(),
            story: Self {
                events: Vec::new(),
                truths: Vec::new(),
            },
        };
        author.add(Event::Debt {
            invoice: FIRST,
            amount: 80,
        });
        let events = author.dice.between(2, EVENTS_MAX) as usize;
        while author.oracle.today < events {
            if let Some(event) = author.draw_event() {
                author.add(event);
            }
        }
        author.finish()
    }
}

struct Author<'a> {
    dice: &'a mut Dice,
    has_second: bool,
    oracle: Oracle,
    story: Story,
}

impl Author<'_> {
    fn add(&mut self, event: Event) {
        self.oracle.apply(event);
        self.story.events.push(event);
        self.story.truths.push(self.oracle.clone());
    }

    /// Lets the running attempts succeed, and the second invoice come.
    fn finish(mut self) -> Story {
        for invoice in [FIRST, SECOND] {
            if let Some(event) = self.attempt_succeeds(invoice) {
                self.add(event);
            }
        }
        if let Some(event) = self.second_debt() {
            self.add(event);
        }
        self.story
    }

    /// Returns None if the drawn kind of event cannot happen today.
    fn draw_event(&mut self) -> Option<Event> {
        let has_second = self.oracle.invoices[SECOND].debt.is_some();
        let invoice = if has_second && self.dice.percent(30) {
            SECOND
        } else {
            FIRST
        };
        if self.dice.percent(50)
            && let Some(event) = self.attempt_succeeds(invoice)
        {
            return Some(event);
        }
        match self
            .dice
            .weighted(&[12, 26, 5, 13, 5, 10, 26, 5, 14, 10, 30])
        {
            0 => {
                let amount = *self.dice.pick(&AMOUNTS);
                let channel = *self.dice.pick(&[Channel::OtherProgram, Channel::Transfer]);
                Some(Event::Paid {
                    invoice,
                    amount,
                    channel,
                })
            }
            1 => self.collection(invoice),
            2 => self.credit_note(invoice),
            3 => self.refund(invoice),
            4 => self.failed_refund(),
            5 => self.dispute(invoice),
            6 => self.verdict(),
            7 => self.requeue(invoice),
            8 => self.keep(invoice),
            9 => self.second_debt(),
            _ => self.split(),
        }
    }

    /// Draws an amount up to `most`, and often exactly that.
    fn amount_up_to(&mut self, most: i64) -> Option<i64> {
        (most > 0).then(|| most.min(*self.dice.pick(&AMOUNTS)))
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        (!from.is_empty()).then(|| *self.dice.pick(from))
    }

    fn payments_of(&self, invoice: usize) -> Vec<Payment> {
        let payments = self.oracle.payments.iter().copied();
        payments
            .filter(|payment| payment.invoice == invoice)
            .collect()
    }

    /// Returns the part of a payment that is neither refunded, lost nor split.
    fn rest_of(&self, payment: Day) -> i64 {
        let whole = self.oracle.payment(payment);
        whole.amount - whole.shared() - self.oracle.refunded(payment) - self.oracle.lost(payment)
    }

    fn attempt_succeeds(&self, invoice: usize) -> Option<Event> {
        let amount = self.oracle.invoices[invoice].charging?;
        Some(Event::Paid {
            invoice,
            amount,
            channel: Channel::Attempt,
        })
    }

    fn second_debt(&self) -> Option<Event> {
        let is_to_come = self.has_second && self.oracle.invoices[SECOND].debt.is_none();
        is_to_come.then_some(Event::Debt {
            invoice: SECOND,
            amount: SECOND_DEBT,
        })
    }

    /// Draws an event that needs an amount due.
    fn collection(&mut self, invoice: usize) -> Option<Event> {
        let amount = self.oracle.due(invoice);
        let terms = self.oracle.invoices[invoice];
        if amount == 0 {
            return None;
        }
        match self.dice.weighted(&[4, 8, 4, 2, 3]) {
            0 => Some(Event::Cancelled { invoice }),
            _ if terms.charging.is_some() => None,
            1 => Some(Event::AttemptBegun { invoice, amount }),
            2 => Some(Event::Declined {
                invoice,
                amount,
                is_final: self.dice.percent(40),
            }),
            3 => Some(Event::Paid {
                invoice,
                amount,
                channel: Channel::MarkedPaid,
            }),
            _ => {
                let amount = *self.dice.pick(&[50, 70, 100]);
                let is_possible = amount > terms.credited && terms.debt != Some(amount);
                is_possible.then_some(Event::DebtCorrected { invoice, amount })
            }
        }
    }

    fn credit_note(&mut self, invoice: usize) -> Option<Event> {
        let terms = self.oracle.invoices[invoice];
        let amount = self.amount_up_to(terms.price())?;
        terms
            .cancelled_on
            .is_none()
            .then_some(Event::CreditNote { invoice, amount })
    }

    fn refund(&mut self, invoice: usize) -> Option<Event> {
        let payment = self.pick(&self.payments_of(invoice))?.day;
        let rest = self.rest_of(payment);
        let overpaid = self.oracle.overpaid(invoice);
        let amount = if overpaid > 0 && self.dice.percent(70) {
            rest.min(overpaid)
        } else {
            self.amount_up_to(rest)?
        };
        (amount > 0).then_some(Event::Refunded { payment, amount })
    }

    fn failed_refund(&mut self) -> Option<Event> {
        let refund = self.pick(&self.oracle.refunds.clone())?;
        let is_at_provider = self.oracle.payment(refund.payment).channel.is_at_provider();
        (is_at_provider && !refund.has_failed).then_some(Event::RefundFailed { refund: refund.day })
    }

    /// A bank can take back a payment that the merchant has refunded.
    fn dispute(&mut self, invoice: usize) -> Option<Event> {
        let payment = self.pick(&self.payments_of(invoice))?;
        let disputed: i64 = self
            .oracle
            .disputes
            .iter()
            .filter(|dispute| dispute.payment == payment.day && dispute.state != DisputeState::Won)
            .map(|dispute| dispute.amount)
            .sum();
        let amount = self.amount_up_to(payment.amount - disputed)?;
        let event = Event::DisputeOpened {
            payment: payment.day,
            amount,
        };
        payment.channel.is_at_provider().then_some(event)
    }

    fn verdict(&mut self) -> Option<Event> {
        let disputed = self.pick(&self.oracle.disputes.clone())?;
        let dispute = disputed.day;
        match disputed.state {
            DisputeState::Open if self.dice.percent(75) => Some(Event::DisputeLost { dispute }),
            DisputeState::Open => Some(Event::DisputeWon { dispute }),
            DisputeState::Lost => self
                .dice
                .percent(25)
                .then_some(Event::DisputeWon { dispute }),
            DisputeState::Won => None,
        }
    }

    fn requeue(&self, invoice: usize) -> Option<Event> {
        let terms = self.oracle.invoices[invoice];
        let event = Event::Requeued { invoice };
        let mut after = self.oracle.clone();
        after.apply(event);
        let is_possible = terms.cancelled_on.is_some()
            && terms.charging.is_none()
            && self.oracle.overpaid(invoice) == 0
            && after.due(invoice) > 0;
        is_possible.then_some(event)
    }

    /// An operator can keep the overpayment only of a single payment.
    fn keep(&self, invoice: usize) -> Option<Event> {
        let terms = self.oracle.invoices[invoice];
        let [payment] = self.payments_of(invoice)[..] else {
            return None;
        };
        let has_share = invoice == SECOND
            && self
                .oracle
                .payments
                .iter()
                .any(|payment| payment.share.is_some());
        let is_possible = self.oracle.to_refund(invoice) > 0
            && !has_share
            && terms.cancelled_on.is_none()
            && terms.charging.is_none();
        is_possible.then_some(Event::Kept {
            payment: payment.day,
        })
    }

    /// Mostly splits an overpayment. Sometimes the first invoice is unpaid afterwards.
    fn split(&mut self) -> Option<Event> {
        let payment = self.pick(&self.payments_of(FIRST))?;
        let is_charging = self
            .oracle
            .invoices
            .iter()
            .any(|terms| terms.charging.is_some());
        // Our own charge took exactly the amount due, so it is for no other invoice.
        let is_whole = payment.share.is_none() && payment.channel != Channel::Attempt;
        if !self.has_second || is_charging || !is_whole {
            return None;
        }
        let lacking = match self.oracle.invoices[SECOND].debt {
            Some(_) => self.oracle.due(SECOND),
            None => SECOND_DEBT - self.oracle.held(SECOND),
        };
        let mut amount = lacking.min(self.rest_of(payment.day));
        if self.dice.percent(85) {
            amount = amount.min(self.oracle.overpaid(FIRST));
        }
        (amount > 0).then_some(Event::Split {
            payment: payment.day,
            amount,
        })
    }
}
