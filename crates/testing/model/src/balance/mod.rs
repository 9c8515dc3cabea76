//! The search over amounts: one invoice of two units, a customer who pays in other ways too, a
//! merchant who lowers, cancels and refunds, and a bank that takes money back. This file has the
//! steps and the properties. `ledger` has billingd's rules, and `world` has the true amounts that
//! they are checked against.
//!
//! Keys, tokens and clocks are left out, because the `object` searches cover them. Here any request
//! may confirm a recorded object at any time.
//!
//! An *object* is a PaymentIntent.

mod ledger;
mod world;

use stateright::{Model, Property};

use crate::config::{MissingRules, Rule};
use crate::describe::Described;
use crate::state::only_if;
use ledger::{Attempt, Ledger, Status};
use world::{AMOUNT, Money, OBJECTS, OUTSIDE, World};

pub const RIGHT_MONEY: &str = "no wrong money";

/// What the lease holder is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Holder {
    /// It has begun or continued the attempt. `too_much`: for more than was owed at that moment.
    Begun {
        too_much: bool,
    },
    /// The provider has declined.
    HeardNo,
    HeardPending,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BalanceState {
    world: World,
    ledger: Ledger,
    holder: Option<Holder>,
    /// A payment was too high, and billingd could have prevented it.
    overcharged: bool,
}

/// One event. A payment is named by its index: an object of ours, or the outside payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Begin,
    Attach,
    /// The holder confirms the object, which is then in this state. Payable: a decline.
    Confirm(Money),
    Settle,
    LeaseEnds,
    AttemptEnds,
    CancelObject,
    ReportCancelled,
    /// The customer, or a request of an earlier holder, puts the object into this state.
    Complete(usize, Money),
    DebitEnds(usize, Money),
    PayOutside(u8),
    Refund(usize, u8),
    TakeBack(usize, u8),
    ReportPayment(usize),
    ReportRefund(usize),
    ReportDispute(usize),
    Strike(usize),
    Credit,
    Withdraw,
    Requeue,
}

#[derive(Clone, Copy, Debug)]
pub struct BalanceModel {
    pub missing: MissingRules,
}

impl BalanceState {
    /// The recorded object and its state at the provider.
    fn object(&self) -> Option<(usize, Money)> {
        let at = usize::from(self.ledger.object?);
        Some((at, self.world.payments[at].money))
    }

    /// Money starts to move through a payable object. Too high a payment is excused only while a
    /// worker is to cancel the object, and only if it was permitted before the amount changed.
    fn pay(&mut self, at: usize, money: Money, too_much: bool) -> Option<()> {
        let payment = self.world.payments[at];
        (payment.money == Money::Payable).then_some(())?;
        let closing = self.ledger.object == Some(at as u8) && self.ledger.is_closing();
        self.overcharged |=
            payment.amount > self.world.chargeable(Some(at)) && (too_much || !closing);
        self.world.payments[at].money = money;
        Some(())
    }

    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&mut self, step: Step) -> Option<()> {
        let object = self.object();
        let world = &mut self.world;
        let ledger = &mut self.ledger;
        match step {
            Step::Begin => {
                only_if(self.holder.is_none())?;
                let asked = ledger.begin()?;
                let through = ledger.object.map(usize::from);
                let amount = through.map_or(asked, |at| world.payments[at].amount);
                let too_much = amount > world.chargeable(through);
                self.holder = Some(Holder::Begun { too_much });
            }
            Step::Attach => {
                only_if(matches!(self.holder, Some(Holder::Begun { .. })))?;
                let at = (0..OBJECTS).find(|at| world.payments[*at].money == Money::Absent)?;
                world.payments[at].amount = ledger.attach(at as u8)?;
                world.payments[at].money = Money::Payable;
            }
            Step::Confirm(money) => {
                let Holder::Begun { too_much } = self.holder? else {
                    return None;
                };
                let (at, now) = object?;
                match (now, money) {
                    (Money::Payable, Money::Payable) | (Money::Moving, Money::Moving) => {}
                    _ => self.pay(at, money, too_much)?,
                }
                self.holder = match money {
                    Money::Payable => Some(Holder::HeardNo),
                    Money::Moving => Some(Holder::HeardPending),
                    _ => None,
                };
            }
            Step::Settle => match self.holder.take()? {
                Holder::HeardNo => ledger.declined(),
                Holder::HeardPending if ledger.has(Rule::PendingIsNotPaid) => ledger.pending(),
                Holder::HeardPending => ledger.payment(object?.0, world.payments[object?.0].amount),
                Holder::Begun { .. } => return None,
            },
            Step::LeaseEnds => self.holder = None,
            Step::AttemptEnds => {
                ledger.ends_without_charge()?;
                self.holder = None;
            }
            Step::CancelObject => {
                let (at, _) = object.filter(|(_, money)| *money == Money::Payable)?;
                world.payments[at].money = Money::Cancelled;
            }
            Step::ReportCancelled => {
                only_if(object?.1 == Money::Cancelled)?;
                ledger.object_cancelled();
            }
            Step::Complete(at, money) => self.pay(at, money, false)?,
            Step::DebitEnds(at, money) => {
                only_if(world.payments[at].money == Money::Moving)?;
                world.payments[at].money = money;
            }
            Step::PayOutside(amount) => world.pay_outside(amount)?,
            Step::Refund(at, amount) => world.refund(at, amount)?,
            Step::TakeBack(at, amount) => world.take_back(at, amount)?,
            Step::ReportPayment(at) => {
                only_if(world.payments[at].money == Money::Paid)?;
                world.payments[at].reported = true;
                ledger.payment(at, world.payments[at].amount);
            }
            Step::ReportRefund(at) => ledger.refund(at, world.report_refund(at)?),
            Step::ReportDispute(at) => ledger.dispute(at, world.report_dispute(at)?),
            Step::Strike(at) => {
                world.strike(at)?;
                ledger.strike(at);
            }
            Step::Credit => {
                ledger.credit()?;
                world.debt -= 1;
            }
            Step::Withdraw => {
                ledger.withdraw()?;
                world.cancel();
            }
            Step::Requeue => {
                ledger.requeue()?;
                world.kept = None;
            }
        }
        self.world.explain_refund();
        // Without an attempt the holder's next command is refused, and it starts again.
        if self.ledger.attempt.is_none() {
            self.holder = None;
        }
        Some(())
    }

    /// What is wrong with the money in this state.
    fn wrong(&self) -> Option<&'static str> {
        let world = &self.world;
        let ledger = &self.ledger;
        let decided = ledger.attempt.is_none();
        if self.overcharged {
            Some("the customer pays too much, and billingd could have prevented it")
        } else if ledger.status == Status::Paid && !world.is_covered() {
            Some("the invoice is PAID without the money")
        } else if decided && world.excess() > 0 && ledger.status != Status::Review {
            Some("the customer has paid too much, and the invoice is not in REVIEW")
        } else if ledger.status == Status::Review && ledger.overpaid() != world.excess() {
            Some("the invoice names a wrong sum to refund")
        } else {
            None
        }
    }

    fn paid_by(&self, at: usize, amount: u8) -> bool {
        let payment = self.world.payments[at];
        self.ledger.status == Status::Paid && payment.reported && payment.amount == amount
    }
}

impl Model for BalanceModel {
    type State = BalanceState;
    type Action = Step;

    fn init_states(&self) -> Vec<BalanceState> {
        vec![BalanceState {
            world: World::new(),
            ledger: Ledger::new(self.missing),
            holder: None,
            overcharged: false,
        }]
    }

    fn actions(&self, _: &BalanceState, steps: &mut Vec<Step>) {
        use Step::*;
        steps.extend([Begin, Attach, Settle, LeaseEnds, AttemptEnds]);
        steps.extend([Money::Paid, Money::Payable, Money::Moving].map(Confirm));
        steps.extend([CancelObject, ReportCancelled, Credit, Withdraw, Requeue]);
        steps.extend((1..=AMOUNT).map(PayOutside));
        for at in 0..OBJECTS {
            steps.extend([Money::Paid, Money::Moving].map(|money| Complete(at, money)));
            steps.extend([Money::Paid, Money::Payable].map(|money| DebitEnds(at, money)));
        }
        for at in 0..=OUTSIDE {
            steps.extend([ReportPayment(at), ReportRefund(at), ReportDispute(at)]);
            steps.extend((1..=AMOUNT).flat_map(|part| [Refund(at, part), TakeBack(at, part)]));
            steps.push(Strike(at));
        }
    }

    fn next_state(&self, before: &BalanceState, step: Step) -> Option<BalanceState> {
        let mut after = *before;
        after.apply(step)?;
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RIGHT_MONEY, |_, state: &BalanceState| {
                state.wrong().is_none()
            }),
            Property::sometimes(
                "a second object pays the rest",
                |_, state: &BalanceState| state.paid_by(OUTSIDE, 1) && state.paid_by(1, 1),
            ),
            Property::sometimes(
                "a struck payment is charged again",
                |_, state: &BalanceState| {
                    state.world.payments[0].struck && state.paid_by(1, AMOUNT)
                },
            ),
            Property::sometimes("a refund ends a REVIEW", |_, state: &BalanceState| {
                state.paid_by(OUTSIDE, AMOUNT)
                    && state.paid_by(0, AMOUNT)
                    && state.world.payments[0].refund_reported
            }),
            Property::sometimes(
                "a charge beats a cancellation",
                |_, state: &BalanceState| {
                    state.world.kept.is_some() && state.ledger.status == Status::Review
                },
            ),
            Property::sometimes("WAITING is reachable", |_, state: &BalanceState| {
                matches!(state.ledger.attempt, Some(Attempt { waiting: true, .. }))
            }),
        ]
    }
}

impl Described for BalanceModel {
    fn describe(&self, before: &BalanceState, step: Step, after: &BalanceState) -> String {
        let name = |at: usize| {
            let amount = after.world.payments[at].amount;
            match at {
                OUTSIDE => format!("the outside payment of {amount}"),
                _ => format!("object {} of {amount}", char::from(b'A' + at as u8)),
            }
        };
        let recorded = after.object().or(before.object());
        let object = recorded.map_or_else(String::new, |(at, _)| name(at));
        let result = |money: Money| match money {
            Money::Paid => "CHARGED",
            Money::Moving => "a debit starts",
            _ => "a decline",
        };
        let mut line = match step {
            Step::Begin if before.ledger.attempt.is_some() => "a worker continues".to_owned(),
            Step::Begin => "a worker begins an attempt".to_owned(),
            Step::Attach => format!("it creates and attaches {object}"),
            Step::Confirm(money) => format!("it confirms {object}: {}", result(money)),
            Step::Settle => "it reports that answer".to_owned(),
            Step::LeaseEnds => "its lease ends".to_owned(),
            Step::AttemptEnds => "a look-up or an operator finds no charge".to_owned(),
            Step::CancelObject => format!("{object} is cancelled at the provider"),
            Step::ReportCancelled => format!("the ledger learns that {object} is cancelled"),
            Step::Complete(at, money) => {
                format!("the customer completes {}: {}", name(at), result(money))
            }
            Step::DebitEnds(at, money) => format!("the debit of {}: {}", name(at), result(money)),
            Step::PayOutside(amount) => format!("the customer pays {amount} another way"),
            Step::Refund(at, amount) => format!("the merchant refunds {amount} of {}", name(at)),
            Step::TakeBack(at, amount) => format!("the bank takes back {amount} of {}", name(at)),
            Step::ReportPayment(at) => format!("{} is reported as paid", name(at)),
            Step::ReportRefund(_) => "the refund is reported".to_owned(),
            Step::ReportDispute(_) => "the dispute is reported".to_owned(),
            Step::Strike(at) => format!("an operator strikes {}", name(at)),
            Step::Credit => "a credit note of 1 is recorded".to_owned(),
            Step::Withdraw => "an operator cancels the invoice".to_owned(),
            Step::Requeue => "an operator requeues the invoice".to_owned(),
        };
        if after.ledger.status != before.ledger.status {
            let status = format!("{:?}", after.ledger.status).to_uppercase();
            line += &format!("; the invoice is now {status}");
        }
        if let Some(wrong) = after.wrong() {
            line += &format!(". WRONG: {wrong}");
        }
        line
    }
}
