//! The steps of a story, how a seed draws them, and how a failed story shrinks. Plays nothing.
//!
//! Any list of steps is a story, because the world skips a step that is impossible at its turn.

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// Few and related, so that a refund often equals a discount, a fee, or the sum of two.
const AMOUNTS: [i64; 6] = [4, 5, 9, 9, 20, 29];

#[derive(Clone, Debug)]
pub struct Story {
    pub setup: Setup,
    pub steps: Vec<Step>,
}

/// How a story differs from the plainest one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Setup {
    pub lacks_look_up: bool,
    pub honours_keys: bool,
    /// The provider's webhooks have no dates.
    pub lacks_dates: bool,
    /// The application says what each of its refunds was for.
    pub states_purposes: bool,
    /// What the merchant decides after the last step.
    pub last_decision: Decision,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    /// The application calls `charge_once`. If it is permitted, its request has this fate.
    Charge(Outcome, Network),
    /// An instance with the previous version of the invoice calls `charge_once`.
    ChargeOldVersion,
    /// The customer enters a new card, so the application asks for a retry.
    NewCard,
    /// The application refunds what `get_own_invoice` says.
    RefundAsShown,
    /// It does so again, before the webhook of that refund has come.
    RefundTwice,
    /// A queue delivers the application's earlier changes again.
    RepeatCalls,

    Fee(i64),
    Discount(i64, Purpose),
    CreditNote(i64, Purpose),
    /// The shop gives the same person a new customer id.
    OtherCustomer,
    Cancel,
    /// The shop refunds a payment without asking billingd.
    Refund(i64),

    DebitSucceeds,
    DebitFails,
    /// The bank takes back this much of a payment at most.
    Return(i64),
    /// The same, and a clerk types it, because no webhook comes.
    TypedReturn(i64),
    ReverseReturn,
    FailRefund,
    /// From now on, webhooks name the newest payment by a second id, and without its reference.
    SecondId,
    /// The customer pays at the checkout.
    Checkout(i64),
    /// The same in another currency, which the shop does not take.
    OtherCurrency,
    Transfer(i64),
    /// A transfer pays both invoices, and a clerk splits it. The second amount is for the other one.
    JointTransfer(i64, i64),
    /// A transfer on the other invoice has this much for ours.
    ReceiveShare(i64),

    /// From now on, webhooks and the bank's statements are late.
    HoldNews,
    /// One piece of the late news arrives. The number wraps around.
    Deliver(usize),
    /// All late news arrives, and no further news is late.
    DeliverAll,
    RepeatNews(usize),

    /// A clerk works on the invoice if it is listed.
    Clerk(Decision),
    Slip(Slip),
    UndoSlip,
    StrikeSlip,
    Hours(u64),
    Backup,
    /// An operator restores the newest backup by docs/operate/backup.md.
    Restore,
    /// The cluster has run release 7 until here.
    Upgrade,
}

/// What the provider does with a request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    Succeeds,
    Declined,
    DeclinedForGood,
    /// A debit begins.
    Runs,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Network {
    Fine,
    /// The application reports only after the next step.
    Slow,
    ReplyLost,
    RequestLost,
    NotSent,
}

/// Why the shop lowers an invoice.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Purpose {
    New,
    /// The shop has refunded first, and now books the reason.
    ExplainsRefund,
}

/// What the merchant wants if it has a choice.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Decision {
    /// The shop charges the open sum, and keeps money that it had given up.
    #[default]
    Collect,
    /// It reopens half of an open sum, gives up the rest, and refunds any excess.
    CollectHalf,
    /// The shop gets a transfer for the open sum, and refunds any excess.
    AskForTransfer,
    /// The shop gives up the open sum, and refunds any excess.
    GiveUp,
}

/// A clerk's action that has no counterpart in the books.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Slip {
    Transfer(i64),
    CreditNote(i64),
    ShareGiven(i64),
    ShareReceived(i64),
    /// A cancellation, or the waiver of an open sum.
    GiveUp,
}

struct Dice(Xoshiro256PlusPlus);

impl Dice {
    fn percent(&mut self, chance: u32) -> bool {
        self.0.random_ratio(chance, 100)
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        *from.choose(&mut self.0).expect("a choice")
    }

    fn weighted<T: Copy>(&mut self, from: &[(u32, T)]) -> T {
        let chosen = from.choose_weighted(&mut self.0, |(weight, _)| *weight);
        chosen.expect("a weight").1
    }

    fn decision(&mut self) -> Decision {
        self.weighted(&[
            (5, Decision::Collect),
            (1, Decision::CollectHalf),
            (2, Decision::AskForTransfer),
            (3, Decision::GiveUp),
        ])
    }

    fn charge(&mut self) -> Step {
        let outcome = self.weighted(&[
            (9, Outcome::Succeeds),
            (7, Outcome::Runs),
            (3, Outcome::Declined),
            (1, Outcome::DeclinedForGood),
        ]);
        let network = self.weighted(&[
            (13, Network::Fine),
            (3, Network::Slow),
            (2, Network::ReplyLost),
            (1, Network::RequestLost),
            (1, Network::NotSent),
        ]);
        Step::Charge(outcome, network)
    }

    fn rare_step(&mut self) -> Step {
        let amount = self.pick(&AMOUNTS);
        let steps = [
            (3, Step::TypedReturn(self.pick(&[amount, 99]))),
            (3, Step::SecondId),
            (3, Step::Checkout(self.pick(&[amount, 49, 49]))),
            (1, Step::OtherCurrency),
            (2, Step::RefundTwice),
        ];
        self.weighted(&steps)
    }

    fn step(&mut self) -> Step {
        let amount = self.pick(&AMOUNTS);
        let large = self.pick(&[amount, 49]);
        let purpose = self.pick(&[Purpose::New, Purpose::ExplainsRefund]);
        let nth = self.0.random_range(0..6);
        let slip = self.pick(&[
            Slip::Transfer(large),
            Slip::Transfer(amount),
            Slip::CreditNote(amount),
            Slip::ShareGiven(amount),
            Slip::ShareReceived(amount),
            Slip::GiveUp,
        ]);
        let steps = [
            (14, self.charge()),
            (1, Step::ChargeOldVersion),
            (2, Step::NewCard),
            (3, Step::RefundAsShown),
            (3, Step::RepeatCalls),
            (6, Step::Fee(amount)),
            (6, Step::Discount(amount, purpose)),
            (5, Step::CreditNote(large, purpose)),
            (1, Step::OtherCustomer),
            (6, Step::Cancel),
            (8, Step::Refund(large)),
            (9, Step::DebitSucceeds),
            (2, Step::DebitFails),
            (8, Step::Return(self.pick(&[amount, 99, 99]))),
            (4, Step::ReverseReturn),
            (2, Step::FailRefund),
            (6, Step::Transfer(large)),
            (1, Step::JointTransfer(large, amount)),
            (1, Step::ReceiveShare(amount)),
            (4, Step::HoldNews),
            (5, Step::Deliver(nth)),
            (3, Step::DeliverAll),
            (2, Step::RepeatNews(nth)),
            (12, Step::Clerk(self.decision())),
            (4, Step::Slip(slip)),
            (2, Step::UndoSlip),
            (1, Step::StrikeSlip),
            (6, Step::Hours(self.pick(&[1, 30, 120]))),
        ];
        self.weighted(&steps)
    }
}

impl Story {
    /// Draws the story of a seed, which is the same on every machine.
    pub fn draw(seed: u64) -> Self {
        let mut dice = Dice(Xoshiro256PlusPlus::seed_from_u64(seed));
        let mut story = Self::draw_common(&mut dice);
        story.setup.states_purposes = dice.percent(20);
        while dice.percent(40) {
            let step = dice.rare_step();
            story
                .steps
                .insert(dice.0.random_range(1..=story.steps.len()), step);
        }
        if dice.percent(15) {
            let backup = dice.0.random_range(0..=story.steps.len());
            story.steps.insert(backup, Step::Backup);
            story.steps.insert(
                dice.0.random_range(backup + 1..=story.steps.len()),
                Step::Restore,
            );
        }
        story
    }

    /// Draws the story of a seed without its rare steps.
    pub fn draw_without_rare_steps(seed: u64) -> Self {
        Self::draw_common(&mut Dice(Xoshiro256PlusPlus::seed_from_u64(seed)))
    }

    fn draw_common(dice: &mut Dice) -> Self {
        let setup = Setup {
            lacks_look_up: dice.percent(20),
            honours_keys: dice.percent(25),
            lacks_dates: dice.percent(15),
            states_purposes: false,
            last_decision: dice.decision(),
        };
        let length = dice.0.random_range(3..=20);
        let mut steps: Vec<Step> = (0..length).map(|_| dice.step()).collect();
        // Most invoices get their first call early.
        steps.insert(dice.pick(&[0, 0, 0, 1, 2]), dice.charge());
        if dice.percent(15) {
            steps.insert(dice.0.random_range(1..=steps.len()), Step::Upgrade);
        }
        Self { setup, steps }
    }

    /// Simplifies the story for as long as it still `fails`.
    pub fn shrink(mut self, fails: impl Fn(&Self) -> bool) -> Self {
        while let Some(simpler) = self.simpler().into_iter().find(&fails) {
            self = simpler;
        }
        self
    }

    /// Returns the stories that lack a run of steps, a network fault, or a part of the setup. The
    /// shortest come first.
    fn simpler(&self) -> Vec<Self> {
        let mut stories = Vec::new();
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut story = self.clone();
            change(&mut story);
            if story.setup != self.setup || story.steps != self.steps {
                stories.push(story);
            }
        };
        for length in [8, 4, 2, 1] {
            for end in (length..=self.steps.len()).rev() {
                add(&|story| drop(story.steps.drain(end - length..end)));
            }
        }
        for (position, step) in self.steps.iter().enumerate() {
            if let Step::Charge(outcome, _) = *step {
                add(&|story| story.steps[position] = Step::Charge(outcome, Network::Fine));
            }
        }
        add(&|story| story.setup.lacks_look_up = false);
        add(&|story| story.setup.honours_keys = false);
        add(&|story| story.setup.lacks_dates = false);
        add(&|story| story.setup.states_purposes = false);
        add(&|story| story.setup.last_decision = Decision::default());
        stories
    }
}
