//! Describes steps in words, for the output of `billing-model show`.

use stateright::Model;

use crate::model::{InvoiceModel, ModelStep, WorkerStep};
use crate::state::{
    Attempt, InvoicePhase, KeyMemory, NONE, NUMBERS, Object, ProtocolState, number_of, stage,
};

/// A model whose steps can be put into words.
pub trait Described: Model {
    /// Returns one line of text for the step that led from `before` to `after`.
    fn describe(&self, before: &Self::State, step: Self::Action, after: &Self::State) -> String;
}

impl Described for InvoiceModel {
    fn describe(&self, before: &ProtocolState, step: ModelStep, after: &ProtocolState) -> String {
        let key = |opening: u8| self.key_name(opening);
        let live = before.live_opening().map(|opening| opening as u8);
        let name = live.map_or_else(|| "nothing".to_owned(), key);
        match step {
            ModelStep::Worker(worker, step) => self.describe_worker(before, worker, step, after),
            ModelStep::LeaseEnds => "the lease ends".to_owned(),
            ModelStep::Arrive(which, approves) => {
                let sent = before.abandoned[usize::from(which)];
                let answer =
                    self.describe_answer(before, after, (sent.opening, sent.object), approves);
                let key = key(sent.opening);
                format!("an abandoned request under {key} arrives: {answer}")
            }
            ModelStep::ChargeReported(at) => format!(
                "the charge under {} is reported; the invoice is now {}",
                key(at),
                phase(after.ledger.phase)
            ),
            ModelStep::CancelObject(at) => {
                format!("object {} is cancelled at the provider", letter(at))
            }
            ModelStep::CancelReported => {
                "the ledger learns that its object is cancelled".to_owned()
            }
            ModelStep::TimePasses(opening) => {
                let passed = match after.stages[usize::from(opening)] {
                    stage::CLOSED => "not_after",
                    _ => "not_after + in_flight_max",
                };
                let still = if self.config.standstill && Some(opening) == live {
                    ", while ClusterTime stands still"
                } else {
                    ""
                };
                format!("{passed} of {} passes{still}", key(opening))
            }
            ModelStep::ClusterTimeMoves => "ClusterTime goes on".to_owned(),
            ModelStep::GoesToReview => format!("{name} got no answer; the invoice goes to REVIEW"),
            ModelStep::ClosingExpires => {
                format!("the closing attempt {name} ends without evidence")
            }
            ModelStep::OperatorLooks => {
                format!("an operator finds no charge under {name}")
            }
            ModelStep::NotCharged => format!("an operator reports that {name} was not charged"),
            ModelStep::ChargeConfirmed => "an operator confirms the recorded charge".to_owned(),
            ModelStep::Requeue => "an operator requeues the invoice".to_owned(),
            ModelStep::Backup => "a backup is taken".to_owned(),
            ModelStep::Restore => "the backup is restored".to_owned(),
            ModelStep::AllowCharges => "an operator allows charges".to_owned(),
            ModelStep::KeyForgotten(at) => format!("the provider forgets {}", key(at)),
            ModelStep::CreateForgotten(at) => {
                format!("the provider forgets what {} created", key(at))
            }
        }
    }
}

impl InvoiceModel {
    fn describe_worker(
        &self,
        before: &ProtocolState,
        worker: usize,
        step: WorkerStep,
        after: &ProtocolState,
    ) -> String {
        let was = before.workers[worker];
        let is = after.workers[worker];
        let who = format!("w{}", worker + 1);
        let stale = if was.current {
            ""
        } else {
            ", with a stale token"
        };
        let verdict = |otherwise| match after.ledger.attempts[number_of(was.opening)] {
            Attempt::Dead => "the attempt is over",
            _ => otherwise,
        };
        let live = before.live_opening().map(|opening| opening as u8);
        match step {
            WorkerStep::Acquire => format!("{who} acquires the lease"),
            WorkerStep::AcquireOldToken(old) => format!(
                "{who} acquires the lease, with the token that w{} was granted before the restore",
                old + 1
            ),
            WorkerStep::Begin => {
                let verb = if live == Some(is.opening) {
                    "continues"
                } else {
                    "begins"
                };
                let window = if is.window_wrong {
                    ", with a send window that is too long"
                } else {
                    ""
                };
                format!("{who} {verb} {}{stale}{window}", self.key_name(is.opening))
            }
            WorkerStep::Create => format!("{who} creates object {}", letter(is.object)),
            WorkerStep::CreateFails => {
                format!("the provider answers {who}'s creation with 500")
            }
            WorkerStep::Attach if was.object == is.object && before.ledger.object != was.object => {
                format!("{who} attaches object {}{stale}", letter(was.object))
            }
            WorkerStep::Attach => format!(
                "{who} tries to attach object {}, but {} is already recorded",
                letter(was.object),
                letter(is.object)
            ),
            WorkerStep::SendRequest => {
                let mut line = format!("{who} sends {}", self.key_name(is.opening));
                if is.sends > 1 {
                    line += " again";
                }
                if is.object != NONE {
                    line += &format!(", a confirmation of object {}", letter(is.object));
                }
                if before.stages[usize::from(is.opening)] != stage::OPEN && !self.config.timeless()
                {
                    line += ", after not_after";
                }
                line
            }
            WorkerStep::GiveUp => {
                format!("{who} gives up waiting; its request is still on the way")
            }
            WorkerStep::ConfirmFails => {
                let key = self.key_name(was.opening);
                format!("the provider answers {who}'s {key} with 500, and may still carry it out")
            }
            WorkerStep::ReportNoObject => {
                let verdict = verdict("another gate has recorded one");
                format!("{who} reports that it has no object; {verdict}")
            }
            WorkerStep::ReportUnanswered => {
                format!(
                    "{who} gives object {} up; the attempt is over",
                    letter(was.object)
                )
            }
            WorkerStep::Answer(approves) => {
                let key = self.key_name(was.opening);
                let answer =
                    self.describe_answer(before, after, (was.opening, was.object), approves);
                format!("the provider answers {who}'s {key}: {answer}")
            }
            WorkerStep::Decline => {
                let verdict = verdict("the attempt is closing");
                format!("{who} settles: declined{stale}; {verdict}")
            }
            WorkerStep::LookUp => {
                let key = self.key_name(is.opening);
                format!("{who} looks {key} up and finds no charge")
            }
            WorkerStep::ReportNothing => {
                let verdict = verdict("which proves nothing");
                format!("{who} reports that it found nothing{stale}; {verdict}")
            }
            WorkerStep::Restart => format!("the gate of {who} restarts under the same lease"),
            WorkerStep::SecondGate => format!("{who} is a second gate under the same lease"),
            WorkerStep::Dies => format!("{who} dies"),
        }
    }

    /// The outcome of a request that has arrived.
    fn describe_answer(
        &self,
        before: &ProtocolState,
        after: &ProtocolState,
        (opening, object): (u8, u8),
        approves: bool,
    ) -> &'static str {
        let object = (object != NONE).then(|| before.objects[usize::from(object)]);
        match (before.memory[self.key_of(opening)], object) {
            (KeyMemory::Yes(_), _) => "charged, as before",
            (KeyMemory::No(_), _) => "a decline, as before",
            (_, _) if after.charges > before.charges => "CHARGED",
            (KeyMemory::Error(_), _) => "no charge, and the stored 500",
            (KeyMemory::Nothing, Some(Object::Succeeded)) => "charged already",
            (KeyMemory::Nothing, Some(Object::Cancelled | Object::Absent)) => "an error",
            (KeyMemory::Nothing, Some(Object::Confirmable) | None) if approves => "nothing",
            (KeyMemory::Nothing, Some(Object::Confirmable) | None) => "a decline",
        }
    }

    fn key_name(&self, opening: u8) -> String {
        let number = number_of(opening) + 1;
        let again = usize::from(opening) >= NUMBERS && self.config.new_keys_after_restore;
        let prime = if again { "'" } else { "" };
        format!("K{number}{prime}")
    }
}

fn letter(object: u8) -> char {
    char::from(b'A' + object)
}

fn phase(phase: InvoicePhase) -> &'static str {
    match phase {
        InvoicePhase::Ready => "PENDING",
        InvoicePhase::Paid => "PAID",
        InvoicePhase::Review => "REVIEW",
        InvoicePhase::Failed => "FAILED",
    }
}
