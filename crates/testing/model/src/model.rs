//! The steps that the search tries in each state, and the properties that it checks. The rules
//! behind the steps stand in `gate`, `ledger`, `operators` and `provider`.

use stateright::{Model, Property};

use crate::config::SearchConfig;
use crate::state::{
    Activity, Attempt, InvoicePhase, Ledger, NUMBERS, OBJECTS, OPENINGS, ProtocolState,
    SentRequest, WORKERS, number_of, stage,
};

/// Properties that every state must have.
pub const ONE_CHARGE: &str = "at most one successful charge";
pub const ONE_OPEN_ATTEMPT: &str = "at most one open or closing attempt";
pub const STATUS_TRUE: &str = "PAID is paid, and a recorded charge is PAID or in REVIEW";
/// Properties that at least one state must have, so that a model that does nothing fails.
pub const PAID: &str = "PAID is reachable";
pub const SECOND_PAYS: &str = "PAID by a second attempt is reachable";
pub const REVIEW: &str = "REVIEW is reachable";

/// What one worker does, or what happens to its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkerStep {
    Acquire,
    /// Possible only if a rule is missing: the new lease gets a token that another worker already
    /// holds.
    AcquireOldToken(usize),
    Begin,
    Create,
    /// The provider answers the worker's create request with status 500.
    CreateFails,
    Attach,
    SendRequest,
    GiveUp,
    /// The provider answers the worker's request. `true`: the bank approves, if it is asked.
    Answer(bool),
    /// The provider answers the worker's confirmation with status 500.
    ConfirmFails,
    ReportNoObject,
    ReportUnanswered,
    Decline,
    LookUp,
    ReportNothing,
    Restart,
    SecondGate,
    Dies,
}

/// One event. Workers, keys and objects are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelStep {
    Worker(usize, WorkerStep),
    LeaseEnds,
    /// The abandoned request with this index arrives. `true`: the bank approves, if it is asked.
    Arrive(u8, bool),
    ChargeReported(u8),
    CancelObject(u8),
    CancelReported,
    TimePasses(u8),
    ClusterTimeMoves,
    GoesToReview,
    ClosingExpires,
    OperatorLooks,
    NotCharged,
    ChargeConfirmed,
    Requeue,
    Backup,
    Restore,
    AllowCharges,
    KeyForgotten(u8),
    CreateForgotten(u8),
}

/// One search, as stateright runs it.
#[derive(Clone, Copy, Debug)]
pub struct InvoiceModel {
    pub config: SearchConfig,
    /// Merge states that differ only in parts without any further effect. Off only in the test that
    /// proves this merging right.
    pub normalized: bool,
}

impl InvoiceModel {
    /// Returns the idempotency key of an opening: an attempt's index among all attempts, before and
    /// after a restore. A restored ledger issues the keys of its attempt numbers again, unless the
    /// search says otherwise.
    pub fn key_of(&self, opening: u8) -> usize {
        if self.config.new_keys_after_restore {
            usize::from(opening)
        } else {
            number_of(opening)
        }
    }

    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&self, state: &mut ProtocolState, step: ModelStep) -> Option<()> {
        match step {
            ModelStep::Worker(worker, step) => match step {
                WorkerStep::Acquire => self.acquire(state, worker, None),
                WorkerStep::AcquireOldToken(other) => self.acquire(state, worker, Some(other)),
                WorkerStep::Begin => self.begin(state, worker),
                WorkerStep::Create => self.create(state, worker),
                WorkerStep::CreateFails => self.create_fails(state, worker),
                WorkerStep::Attach => self.attach(state, worker),
                WorkerStep::SendRequest => self.send(state, worker),
                WorkerStep::GiveUp => self.give_up(state, worker),
                WorkerStep::Answer(approves) => self.answer(state, worker, approves),
                WorkerStep::ConfirmFails => self.confirm_fails(state, worker),
                WorkerStep::ReportNoObject => self.report_no_object(state, worker),
                WorkerStep::ReportUnanswered => self.report_unanswered(state, worker),
                WorkerStep::Decline => self.decline(state, worker),
                WorkerStep::LookUp => self.look_up(state, worker),
                WorkerStep::ReportNothing => self.report_nothing(state, worker),
                WorkerStep::Restart => self.restart(state, worker),
                WorkerStep::SecondGate => self.second_gate(state, worker),
                WorkerStep::Dies => self.dies(state, worker),
            },
            ModelStep::LeaseEnds => self.lease_ends(state),
            ModelStep::Arrive(which, approves) => self.arrive(state, which, approves),
            ModelStep::ChargeReported(key) => self.charge_reported(state, key),
            ModelStep::CancelObject(object) => self.cancel_object(state, object),
            ModelStep::CancelReported => self.cancel_reported(state),
            ModelStep::TimePasses(opening) => self.time_passes(state, opening),
            ModelStep::ClusterTimeMoves => self.cluster_time_moves(state),
            ModelStep::GoesToReview => self.goes_to_review(state),
            ModelStep::ClosingExpires => self.closing_expires(state),
            ModelStep::OperatorLooks => self.operator_looks(state),
            ModelStep::NotCharged => self.not_charged(state),
            ModelStep::ChargeConfirmed => self.charge_confirmed(state),
            ModelStep::Requeue => self.requeue(state),
            ModelStep::Backup => self.back_up(state),
            ModelStep::Restore => self.restore(state),
            ModelStep::AllowCharges => self.allow_charges(state),
            ModelStep::KeyForgotten(key) => self.key_forgotten(state, key),
            ModelStep::CreateForgotten(key) => self.create_forgotten(state, key),
        }
    }
}

impl Model for InvoiceModel {
    type State = ProtocolState;
    type Action = ModelStep;

    fn init_states(&self) -> Vec<ProtocolState> {
        vec![ProtocolState::default()]
    }

    fn actions(&self, state: &ProtocolState, steps: &mut Vec<ModelStep>) {
        use WorkerStep::*;
        let workers = 0..usize::from(self.config.workers).min(WORKERS);
        for worker in workers.clone() {
            let by_worker = |step| ModelStep::Worker(worker, step);
            match state.workers[worker].activity {
                Activity::Idle => {
                    steps.extend([Acquire, SecondGate].map(by_worker));
                    if self.old_tokens_live() {
                        steps.extend(workers.clone().map(AcquireOldToken).map(by_worker));
                    }
                }
                Activity::Waiting => {
                    steps.extend([Answer(true), Answer(false), GiveUp, Restart].map(by_worker));
                    steps.push(by_worker(ConfirmFails));
                }
                _ => {
                    steps.extend([Begin, Create, Attach, SendRequest, Decline].map(by_worker));
                    steps.extend([LookUp, ReportNothing, Restart, Dies].map(by_worker));
                    steps.extend([CreateFails, ReportNoObject, ReportUnanswered].map(by_worker));
                }
            }
        }
        for (at, send) in state.abandoned.iter().enumerate() {
            if *send != SentRequest::GONE {
                steps.extend([true, false].map(|approves| ModelStep::Arrive(at as u8, approves)));
            }
        }
        steps.push(ModelStep::LeaseEnds);
        for at in 0..OPENINGS as u8 {
            steps.extend([
                ModelStep::ChargeReported(at),
                ModelStep::TimePasses(at),
                ModelStep::KeyForgotten(at),
                ModelStep::CreateForgotten(at),
            ]);
        }
        steps.extend((0..OBJECTS as u8).map(ModelStep::CancelObject));
        steps.extend([
            ModelStep::CancelReported,
            ModelStep::ClusterTimeMoves,
            ModelStep::GoesToReview,
            ModelStep::ClosingExpires,
            ModelStep::OperatorLooks,
            ModelStep::NotCharged,
            ModelStep::ChargeConfirmed,
            ModelStep::Requeue,
            ModelStep::Backup,
            ModelStep::Restore,
            ModelStep::AllowCharges,
        ]);
    }

    fn next_state(&self, before: &ProtocolState, step: ModelStep) -> Option<ProtocolState> {
        let mut after = *before;
        self.apply(&mut after, step)?;
        if self.normalized {
            self.normalize(&mut after);
        }
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(ONE_CHARGE, |_, state: &ProtocolState| state.charges <= 1),
            Property::always(ONE_OPEN_ATTEMPT, |_, state: &ProtocolState| {
                state.ledger.live_all().count() <= 1
            }),
            Property::always(STATUS_TRUE, |_, state: &ProtocolState| status_true(state)),
            Property::sometimes(PAID, |_, state: &ProtocolState| {
                state.ledger.phase == InvoicePhase::Paid
            }),
            Property::sometimes(SECOND_PAYS, |_, state: &ProtocolState| {
                state.ledger.phase == InvoicePhase::Paid
                    && state.ledger.attempts == [Attempt::Dead, Attempt::Settled]
            }),
        ];
        if self.config.review_reachable {
            properties.push(Property::sometimes(REVIEW, |_, state: &ProtocolState| {
                state.ledger.phase == InvoicePhase::Review
            }));
        }
        properties
    }
}

/// A PAID invoice has exactly one recorded charge, a recorded charge really happened, and it shows
/// as PAID or REVIEW.
fn status_true(state: &ProtocolState) -> bool {
    let Ledger {
        phase, recorded, ..
    } = state.ledger;
    let real = recorded & !state.charged == 0;
    let shown = match phase {
        InvoicePhase::Paid => recorded.count_ones() == 1,
        InvoicePhase::Review => true,
        InvoicePhase::Ready | InvoicePhase::Failed => recorded == 0,
    };
    real && shown
}

const _: () = assert!(OPENINGS == 2 * NUMBERS && stage::DRAINED == 2);
