//! Draws the stories of one world before it runs. Each draw is keyed by seed, customer and purpose,
//! so nothing that billingd does can change a story.
//!
//! The *calendar* is the list of the world's shared steps. A customer's own steps go into the gaps
//! between them. They come in *episodes*, such as a payment and its later booking. An act that is
//! impossible when its turn comes is skipped.

use super::acts::Act::{self, *};
use super::methods::Method::{self, *};
use super::storage::InvoiceStorage;
use super::story::Step::{
    self, AcceptSmallFees, Backup, Bill, BillAgain, Chores, Days, Do, DoToEarlier, DoToOldest,
    DueIn, FollowAdvice, Hooks, KillWorkers, MendWorkers, Minutes, NewCard, NoCall, OddId, Part,
    Price, Reconcile, Rehearse, RestoreBackup, RestoreDatabase, RestoreInHaste, RetryNewMethods,
    Second, Stall, StartWithoutSource, StopWorker, With, Work,
};
use super::story::{PausePoint, Story, Webhooks};
use crate::random::SeededRandom;

/// The number of times that the workers run in a calendar.
const ROUNDS: usize = 12;
const EPISODES_MAX: u64 = 5;

/// The first payment method of a customer.
const FIRST_METHODS: [Method; 12] = [
    Visa,
    Visa,
    Visa,
    Poor,
    Poor,
    Asks,
    Asks,
    Debit,
    PoorDebit,
    ClosedAccount,
    Lost,
    Expired,
];

/// Each episode begins with one of these acts. An act that stands twice is twice as likely.
const ORDINARY: &[Act] = &[
    PayOnPage,
    PayPartOnPage,
    PayPartOnPage,
    Transfer,
    TransferPart,
    MarkPaid,
    CompleteChallenge,
    AbandonChallenge,
    ChangeCard,
    ChangeCard,
    ExpireCard,
    LoseCard,
    RemoveCard,
    Void,
    Lower,
    Refund,
    RefundPart,
    Retry,
    Defer,
];
const MONEY_COMES: &[Act] = &[
    PayOnPage,
    PayPartOnPage,
    PayPartOnPage,
    Transfer,
    TransferPart,
    TransferUnderTwoTexts,
    TransferAfterCharge,
    MarkPaid,
    BecomeGuest,
    PayBoth,
    PayBothListed,
];
const MONEY_GOES: &[Act] = &[
    LoseDispute,
    LoseDispute,
    LosePartDispute,
    WinDispute,
    ReturnDebit,
    Refund,
    RefundPart,
];
const DEBT_CHANGES: &[Act] = &[
    Lower,
    LateFee,
    AddFee,
    Discount,
    Void,
    Delete,
    Cancel,
    Reissue,
    BillNextMonth,
    SpoilRow,
];
const PAYER_CHANGES: &[Act] = &[
    ChangeCard,
    ChangeCard,
    ExpireCard,
    LoseCard,
    RemoveCard,
    DeleteCustomer,
    NewCustomer,
    CompleteChallenge,
    AbandonChallenge,
    Retry,
    Defer,
    Defer,
    ForceRelease,
];
const CALLS: &[Act] = &[
    CallAgain,
    CallWithOtherAmount,
    TryAgain,
    PayNow,
    PayNow,
    CallForRow,
    ReportFromOtherTable,
];
const MISTAKES: &[Act] = &[
    WrongTransfer,
    WrongMarkPaid,
    WrongAmount,
    WrongCreditNote,
    WrongSplit,
    WrongStrike,
    WrongCancel,
    WrongKeep,
];
/// Like those of [`MONEY_GOES`], these acts need a payment.
const NEED_MONEY: &[Act] = &[WrongSplit, WrongStrike, WrongKeep];
const TROUBLES: &[&[Act]] = &[
    MONEY_COMES,
    MONEY_COMES,
    MONEY_GOES,
    MONEY_GOES,
    DEBT_CHANGES,
    PAYER_CHANGES,
    CALLS,
    MISTAKES,
];

/// What the calendar has besides work, time, killed workers and the operator's routine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Upsets {
    None,
    /// A restore of the ledger or of the database, or both, and workers that are set up wrongly.
    Restore,
}

/// Draws the stories of this many customers. They have the same storage and calendar.
pub fn stories(seed: u64, customers: usize, upsets: Upsets) -> Vec<Story> {
    // By turns, so that a few seeds have them all. An odd and an even seed share one.
    let storage = InvoiceStorage::ALL[(seed / 2) as usize % InvoiceStorage::ALL.len()];
    let calendar = calendar(seed, upsets);
    (0..customers)
        .map(|customer| Draws { seed, customer }.story(storage, &calendar))
        .collect()
}

/// Returns the shared steps that follow each gap.
fn calendar(seed: u64, upsets: Upsets) -> Vec<Vec<Step>> {
    let mut calendar = Vec::new();
    for round in 0..ROUNDS {
        let random = SeededRandom::new(seed, &format!("round {round}"));
        match random.below(12) {
            0..4 => {}
            4..9 => calendar.push(vec![random.one_of(&[
                Minutes(30),
                Days(1),
                Days(1),
                Days(2),
                Days(5),
            ])]),
            9 => calendar.push(vec![Reconcile]),
            10 => calendar.push(vec![FollowAdvice]),
            _ => calendar.push(vec![Days(1), Reconcile]),
        }
        let stall = Stall(random.one_of(&PausePoint::ALL));
        match random.below(8) {
            0 => calendar.extend([vec![stall], vec![Work]]),
            1 => calendar.extend([vec![stall], vec![KillWorkers, Work]]),
            _ => calendar.push(vec![Work]),
        }
    }
    if upsets == Upsets::Restore {
        add_upsets(seed, &mut calendar);
    }
    let random = SeededRandom::new(seed, "settings of the workers");
    for setting in [RetryNewMethods, AcceptSmallFees] {
        if random.below(2) == 0 {
            calendar[0].insert(0, setting);
        }
    }
    calendar
}

fn add_upsets(seed: u64, calendar: &mut [Vec<Step>]) {
    let random = SeededRandom::new(seed, "upsets");
    let half = calendar.len() / 2;
    let backup = random.below(half as u64) as usize;
    calendar[backup].insert(0, Backup);
    let restores: &[&[Step]] = &[
        &[RestoreBackup],
        &[RestoreBackup],
        &[RestoreInHaste],
        &[RestoreDatabase],
        &[RestoreDatabase, RestoreBackup],
    ];
    for restore in random.one_of(restores) {
        calendar[backup + 1 + random.below(half as u64) as usize].push(*restore);
    }
    let wrong_set_up = [StopWorker, Rehearse, StartWithoutSource];
    if let Some(step) = wrong_set_up.get(random.below(6) as usize) {
        let first = random.below(half as u64) as usize;
        calendar[first].push(*step);
        calendar[first + 1 + random.below(half as u64) as usize].push(MendWorkers);
    }
}

/// The draws for one customer.
struct Draws {
    seed: u64,
    customer: usize,
}

impl Draws {
    fn random(&self, purpose: &str) -> SeededRandom {
        SeededRandom::new(self.seed, &format!("customer {} {purpose}", self.customer))
    }

    fn story(&self, storage: InvoiceStorage, calendar: &[Vec<Step>]) -> Story {
        let plot = self.random("plot");
        let webhooks = [
            Webhooks::Prompt,
            Webhooks::Prompt,
            Webhooks::Late,
            Webhooks::Absent,
        ];
        let first_webhooks = plot.one_of(&webhooks);
        let is_ordinary = plot.below(4) == 0;
        // A story with few kinds of trouble goes deeper into them.
        let troubles: Vec<_> = (0..3).map(|_| plot.one_of(TROUBLES)).collect();
        let mut parts = vec![self.bill(is_ordinary)];
        for number in 0..2 + plot.below(EPISODES_MAX - 1) {
            let random = self.random(&format!("episode {number}"));
            let acts = if is_ordinary {
                ORDINARY
            } else {
                random.one_of(&troubles)
            };
            if random.below(10) == 0 {
                parts.push(vec![Hooks(random.one_of(&webhooks))]);
            }
            let act = random.one_of(acts);
            // Most first methods do not work, so most money that goes back must come first.
            if (MONEY_GOES.contains(&act) || NEED_MONEY.contains(&act)) && random.below(2) == 0 {
                parts.extend(episode(&random, random.one_of(&[PayOnPage, PayPartOnPage])));
            }
            parts.extend(episode(&random, act));
        }

        let timing = self.random("timing");
        let mut gaps = vec![Vec::new(); calendar.len() + 1];
        let mut gap = timing.below(3) as usize;
        for part in parts {
            gaps[gap.min(calendar.len())].extend(part);
            gap += timing.one_of(&[0, 1, 2, 2, 2, 3]);
        }
        let shared = calendar.iter().map(Vec::as_slice).chain([&[][..]]);
        let steps = gaps
            .iter()
            .zip(shared)
            .flat_map(|(own, shared)| own.iter().chain(shared))
            .copied()
            .collect();
        Story {
            storage,
            webhooks: first_webhooks,
            steps,
        }
    }

    fn bill(&self, is_ordinary: bool) -> Vec<Step> {
        let random = self.random("bill");
        let mut steps = vec![Price(40 + random.below(60))];
        let due_in = DueIn(random.one_of(&[1, 3, 9]));
        for (step, one_in) in [(due_in, 3), (OddId, 3), (Second, 2), (NoCall, 3)] {
            if random.below(one_in) == 0 {
                steps.push(step);
            }
        }
        steps.push(Bill(random.one_of(&FIRST_METHODS)));
        if !is_ordinary && random.below(6) == 0 {
            steps.push(BillAgain);
        }
        steps
    }
}

/// Returns an act with what leads to it and follows it. Time may pass between two lists.
fn episode(random: &SeededRandom, act: Act) -> Vec<Vec<Step>> {
    let part = Part(1 + random.below(39));
    let working = With(random.one_of(&[Visa, Amex, Debit]));
    let step = random.one_of(&[Do(act), Do(act), Do(act), DoToOldest(act)]);
    let sometimes = |steps: Vec<Step>| if random.below(2) == 0 { steps } else { vec![] };
    let mut parts = match act {
        PayOnPage
        | PayPartOnPage
        | Transfer
        | TransferPart
        | TransferUnderTwoTexts
        | TransferAfterCharge => {
            if random.below(2) == 0 {
                vec![vec![working, part, step, Chores]]
            } else {
                vec![vec![working, part, step], vec![Chores]]
            }
        }
        BecomeGuest => {
            let payment = random.one_of(&[PayOnPage, PayPartOnPage, PayBothListed]);
            let mut parts = episode(random, payment);
            parts[0].insert(0, step);
            parts
        }
        PayBoth | PayBothListed => vec![vec![BillAgain], vec![step]],
        // The bank decides in the first chores, and the shop books the loss in the second.
        LoseDispute | LosePartDispute | ReturnDebit => {
            let mut parts = vec![vec![part, step, Chores], vec![Chores]];
            match random.below(6) {
                0 | 1 => parts.push(vec![Do(WinLate)]),
                2 => parts.push(vec![Do(RefundDisputed)]),
                _ => {}
            }
            parts.extend([sometimes(vec![NewCard, Do(Retry)]), vec![Chores]]);
            parts
        }
        WinDispute => vec![vec![step], vec![Chores]],
        Defer => {
            let next = random.one_of(&[Transfer, ChangeCard, Retry, LiftDeferral]);
            vec![vec![step], vec![working, Do(next), Chores]]
        }
        RefundPart => vec![
            vec![part, step],
            sometimes(vec![Do(DisputeRefunded), Chores]),
        ],
        Void | Delete | Cancel => vec![vec![step], sometimes(vec![Do(Reopen)])],
        AddFee | Discount => vec![vec![part, step], sometimes(vec![Do(LateCorrection)])],
        // It needs a payment of billingd.
        Reissue => vec![vec![NewCard, Do(Retry)], vec![step]],
        ChangeCard => vec![vec![working, step], sometimes(vec![Do(Retry)])],
        PayNow => {
            let method = With(random.one_of(&[Visa, Visa, Poor, Asks, Debit, PoorDebit]));
            let pay = random.one_of(&[Do(PayInForm), DoToOldest(PayInForm)]);
            vec![vec![step], vec![method, pay]]
        }
        _ if MISTAKES.contains(&act) => {
            let step = random.one_of(&[step, step, DoToEarlier(act)]);
            vec![vec![part, step], vec![Chores]]
        }
        _ => vec![vec![part, step]],
    };
    parts.retain(|steps| !steps.is_empty());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_story_does_not_depend_on_the_number_of_customers() {
        let few = stories(7, 3, Upsets::None);
        let many = stories(7, 30, Upsets::None);
        assert_eq!(few, many[..3]);
        assert_ne!(few[0], few[1]);
    }

    #[test]
    fn a_printed_story_is_read_as_the_same() -> anyhow::Result<()> {
        for story in stories(7, 50, Upsets::Restore) {
            assert_eq!(ron::from_str::<Story>(&story.to_string())?, story);
        }
        Ok(())
    }

    #[test]
    fn every_act_is_drawn() {
        let stories = stories(1, 2_000, Upsets::None);
        let is_drawn = |act: &Act| stories.iter().flat_map(Story::acts).any(|one| one == *act);
        let missing: Vec<_> = super::super::acts::ALL
            .iter()
            .filter(|act| !is_drawn(act))
            .collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
