//! The search over permissions that never reach their caller. Three callers each send one Begin,
//! whose copies and answers are lost, repeated or delayed. The provider has no keys, and charges
//! each request.

use stateright::{Model, Property};

use crate::balance::RIGHT_MONEY;
use crate::config::{MissingRules, Rule};
use crate::describe::Described;
use crate::model::ONE_CHARGE;
use crate::own_charge::IdSet;
use crate::state::only_if;

const CALLERS: u8 = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Asking,
    /// It accepts no answer to its Begin any more, and calls GiveBack.
    GivingBack,
    /// Its first request was refused, or its GiveBack was answered.
    Left,
    Charged,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct GiveBackState {
    callers: [Phase; CALLERS as usize],
    /// The request id that has the permission of the unresolved attempt.
    holder: Option<u8>,
    has_lease: bool,
    used_ids: IdSet,
    /// Begin is refused for another reason, such as a pause or the wait after a decline.
    is_paused: bool,
}

/// One event. `who` is the index of a caller, and its request id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A copy of the Begin reaches the ledger. A caller that hears of a permission charges.
    Begin {
        who: u8,
        is_answered: bool,
    },
    GivesUp {
        who: u8,
    },
    GiveBack {
        who: u8,
    },
    LeaseEnds,
    PauseChanges,
}

#[derive(Clone, Copy, Debug)]
pub struct GiveBackModel {
    pub missing: MissingRules,
}

impl GiveBackState {
    fn phase(&mut self, who: u8) -> &mut Phase {
        &mut self.callers[usize::from(who)]
    }

    fn is_abandoned(&self) -> bool {
        self.holder
            .is_some_and(|who| self.callers[usize::from(who)] == Phase::Left)
    }
}

impl GiveBackModel {
    fn has(&self, rule: Rule) -> bool {
        !self.missing.has(rule)
    }

    /// Returns whether the ledger answers with a permission.
    fn begin(&self, state: &mut GiveBackState, who: u8) -> bool {
        if state.holder == Some(who) {
            return state.has_lease;
        }
        let is_permitted =
            state.holder.is_none() && !state.is_paused && !state.used_ids.contains(who);
        if is_permitted {
            state.holder = Some(who);
            state.has_lease = true;
        }
        if is_permitted || self.has(Rule::RefusalUsesId) {
            state.used_ids.insert(who);
        }
        is_permitted
    }

    fn give_back(&self, state: &mut GiveBackState, who: u8) {
        let is_named = state.holder == Some(who) || !self.has(Rule::GiveBackNamesRequest);
        if is_named && (state.has_lease || self.has(Rule::GiveBackOutlivesLease)) {
            state.holder = None;
            state.has_lease = false;
        }
        if self.has(Rule::GiveBackUsesId) {
            state.used_ids.insert(who);
        }
    }

    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&self, state: &mut GiveBackState, step: Step) -> Option<()> {
        match step {
            Step::Begin { who, is_answered } => {
                let is_permitted = self.begin(state, who);
                if is_answered {
                    only_if(*state.phase(who) == Phase::Asking)?;
                    *state.phase(who) = if is_permitted {
                        Phase::Charged
                    } else if state.holder == Some(who) {
                        // Only a repeat is refused like this, and its caller then gives back.
                        Phase::GivingBack
                    } else {
                        Phase::Left
                    };
                }
            }
            Step::GivesUp { who } => {
                only_if(*state.phase(who) == Phase::Asking)?;
                *state.phase(who) = Phase::GivingBack;
            }
            Step::GiveBack { who } => {
                only_if(matches!(state.phase(who), Phase::GivingBack | Phase::Left))?;
                self.give_back(state, who);
                *state.phase(who) = Phase::Left;
            }
            Step::LeaseEnds => state.has_lease = false,
            Step::PauseChanges => state.is_paused = !state.is_paused,
        }
        Some(())
    }
}

impl Model for GiveBackModel {
    type State = GiveBackState;
    type Action = Step;

    fn init_states(&self) -> Vec<GiveBackState> {
        vec![GiveBackState::default()]
    }

    fn actions(&self, _: &GiveBackState, steps: &mut Vec<Step>) {
        for who in 0..CALLERS {
            steps.extend([true, false].map(|is_answered| Step::Begin { who, is_answered }));
            steps.extend([Step::GivesUp { who }, Step::GiveBack { who }]);
        }
        steps.extend([Step::LeaseEnds, Step::PauseChanges]);
    }

    fn next_state(&self, before: &GiveBackState, step: Step) -> Option<GiveBackState> {
        let mut after = *before;
        self.apply(&mut after, step)?;
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RIGHT_MONEY, |_, state: &GiveBackState| {
                !state.is_abandoned()
            }),
            Property::always(ONE_CHARGE, |_, state: &GiveBackState| {
                let has_charged = |phase: &&Phase| **phase == Phase::Charged;
                state.callers.iter().filter(has_charged).count() <= 1
            }),
            Property::sometimes(
                "one caller charges and the other leaves",
                |_, state: &GiveBackState| state.callers[..2] == [Phase::Left, Phase::Charged],
            ),
        ]
    }
}

impl Described for GiveBackModel {
    fn describe(&self, before: &GiveBackState, step: Step, after: &GiveBackState) -> String {
        let name = |who: u8| ["ana", "ben", "cem"][usize::from(who)];
        let mut line = match step {
            Step::Begin { who, is_answered } => {
                let is_permitted = after.holder == Some(who) && after.has_lease;
                let result = match (is_permitted, is_answered) {
                    (true, true) => "is permitted: CHARGED",
                    (true, false) => "is permitted, and nobody reads the answer",
                    (false, _) => "is refused",
                };
                format!("a copy of {}'s Begin {result}", name(who))
            }
            Step::GivesUp { who } => format!("{} stops waiting for an answer", name(who)),
            Step::GiveBack { who } => format!("{} calls GiveBack", name(who)),
            Step::LeaseEnds => "the lease ends".to_owned(),
            Step::PauseChanges if after.is_paused => "charges are paused".to_owned(),
            Step::PauseChanges => "charges are allowed".to_owned(),
        };
        if after.is_abandoned() && !before.is_abandoned() {
            line += ". WRONG: nothing was sent, and only a person can end the attempt";
        }
        line
    }
}
