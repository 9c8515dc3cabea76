//! A *story* is a list of steps: all that happens to one customer of the shop. It draws nothing while
//! it plays, so it can be shrunk and stored. In a world with other stories it plays the same,
//! except that it ends only when the slowest one does. Stories are written in RON, which looks like Rust.

use std::fmt;

use billing_core::{InvoiceStatus, PersonReason};
use serde::Deserialize;

use super::acts::Act;
use super::methods::Method;
use super::storage::InvoiceStorage;

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(from = "(InvoiceStorage, Webhooks, Vec<Step>)")]
pub struct Story {
    pub storage: InvoiceStorage,
    /// Until the first [`Step::Hooks`].
    pub webhooks: Webhooks,
    pub steps: Vec<Step>,
}

/// A step concerns the customer's newest invoice, unless it is [shared](Step::is_shared).
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
pub enum Step {
    /// The shop bills 80 to a new payer with this payment method. The next five steps come before
    /// it, and change that bill.
    Bill(Method),
    /// In dollars.
    Price(u64),
    /// In days.
    DueIn(u32),
    /// The id has a space, a slash and a letter outside ASCII.
    OddId,
    /// The invoice belongs to the application beside the table, or to the second seller.
    Second,
    /// The application does not call for the charge yet.
    NoCall,
    /// A second invoice, of 50, for the same payer.
    BillAgain,
    /// From now on, a part is this many dollars. At first it is 30.
    Part(u64),
    /// From now on, the customer uses this method on the shop's page, in a form, and as a new card.
    /// At first it is `Visa`.
    With(Method),
    /// From now on, the webhooks about this customer come like this.
    Hooks(Webhooks),
    /// An act about the newest payment or form that suits it.
    Do(Act),
    /// The same about the oldest one.
    DoToOldest(Act),
    /// An act about the invoice before the newest.
    DoToEarlier(Act),
    /// The shop books what it has received, banks decide, and the operator notices a mistake.
    Chores,
    /// The customer saves a card that works. No application calls.
    NewCard,

    /// Checks that billingd has taken this many payments for the invoice.
    Charged(usize),
    /// Checks that the workers have recorded this many declines.
    Declines(usize),
    /// Checks the invoice's status.
    Expect(InvoiceStatus),
    /// Checks that the invoice needs a person for this reason.
    Listed(PersonReason),

    /// The workers run until nothing is left to do. With faults, they run for a few seconds.
    Work,
    /// This time passes while no process runs.
    Days(u32),
    Minutes(u32),
    /// As `Work`, but each charge stalls at this point. It goes on in the next shared step.
    Stall(PausePoint),
    /// The workers are killed, and start again.
    KillWorkers,
    /// The worker with this number stands still.
    Stop(u64),
    Resume(u64),
    /// The workers of the newest invoice exit.
    StopWorker,
    /// The second worker starts with a test key and a copy of the table, once the ledger is live.
    Rehearse,
    /// The same, even if the ledger is not live yet.
    TestKey,
    /// The second worker starts without its table.
    StartWithoutSource,
    /// The operator notices stopped workers and a wrong set-up, and starts them rightly.
    MendWorkers,
    /// The workers restart with a `billing.toml` that accepts a rise of 20.
    AcceptSmallFees,
    /// The workers restart with `--retry-new-method`.
    RetryNewMethods,
    /// The operator runs `reconcile --fix`.
    Reconcile,
    /// The operator answers all questions now, and not only when the story ends.
    FollowAdvice,
    /// The operator backs the ledger and the table up.
    Backup,
    RestoreDatabase,
    /// All disks are lost, and the operator restores the last backup.
    RestoreBackup,
    /// The same, but the operator repeats some requests late, or only when billingd asks.
    RestoreInHaste,
}

/// When a webhook comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum Webhooks {
    Prompt,
    /// After the next time that days or minutes pass, the newest first.
    Late,
    Absent,
}

/// A point between two steps of a charge.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
pub enum PausePoint {
    BeforeBegin,
    AfterBegin,
    BeforeSend,
    /// The worker has read the row and checked its lease for the last time.
    Checked,
    AfterSend,
    BeforeSettle,
}

impl PausePoint {
    pub const ALL: [PausePoint; 6] = [
        PausePoint::BeforeBegin,
        PausePoint::AfterBegin,
        PausePoint::BeforeSend,
        PausePoint::Checked,
        PausePoint::AfterSend,
        PausePoint::BeforeSettle,
    ];

    /// Its name in the product's code.
    pub fn name(self) -> &'static str {
        crate::pauses::CHARGE_PAUSE_POINTS[self as usize]
    }
}

impl Step {
    /// Whether it happens to the whole shop. The stories of one world have the same shared steps.
    pub fn is_shared(self) -> bool {
        use Step::*;
        match self {
            Bill(_) | Price(_) | DueIn(_) | OddId | Second | NoCall | BillAgain | Part(_)
            | With(_) | Hooks(_) | Do(_) | DoToOldest(_) | DoToEarlier(_) | Chores | NewCard
            | Charged(_) | Declines(_) | Expect(_) | Listed(_) => false,
            Work | Days(_) | Minutes(_) | Stall(_) | KillWorkers | Stop(_) | Resume(_)
            | StopWorker | Rehearse | TestKey | StartWithoutSource | MendWorkers
            | AcceptSmallFees | RetryNewMethods | Reconcile | FollowAdvice | Backup
            | RestoreDatabase | RestoreBackup | RestoreInHaste => true,
        }
    }

    pub fn act(self) -> Option<Act> {
        match self {
            Step::Do(act) | Step::DoToOldest(act) | Step::DoToEarlier(act) => Some(act),
            _ => None,
        }
    }
}

impl Story {
    pub fn acts(&self) -> impl Iterator<Item = Act> {
        self.steps.iter().filter_map(|step| step.act())
    }

    /// Whether it has this step, or another one with the same act.
    pub fn has(&self, step: Step) -> bool {
        match step.act() {
            Some(act) => self.acts().any(|other| other == act),
            None => self.steps.contains(&step),
        }
    }

    pub fn needs_second_worker(&self) -> bool {
        use Step::{Rehearse, Resume, StartWithoutSource, Stop, TestKey};
        let is_about_it = |step: &Step| {
            matches!(
                step,
                Stop(_) | Resume(_) | Rehearse | TestKey | StartWithoutSource
            )
        };
        self.storage == InvoiceStorage::TwoSellers || self.steps.iter().any(is_about_it)
    }
}

impl From<(InvoiceStorage, Webhooks, Vec<Step>)> for Story {
    fn from((storage, webhooks, steps): (InvoiceStorage, Webhooks, Vec<Step>)) -> Story {
        Story {
            storage,
            webhooks,
            steps,
        }
    }
}

/// One line of RON.
impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", (self.storage, self.webhooks, &self.steps))
    }
}

/// A story, and the property that it breaks.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailedStory {
    pub breaks: String,
    pub story: Story,
}

/// One line of RON.
impl fmt::Display for FailedStory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "(breaks: {:?}, story: {})", self.breaks, self.story)
    }
}
