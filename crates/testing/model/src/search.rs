//! Runs one search and judges its result. Holds no rules.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Instant;

use stateright::{Checker, Expectation, HasDiscoveries, Path};

use crate::ask_first::AskFirstModel;
use crate::balance::{BalanceModel, RIGHT_MONEY};
use crate::config::{PaymentModel, SearchConfig, SearchResult};
use crate::describe::Described;
use crate::give_back::GiveBackModel;
use crate::look_up::LookUpModel;
use crate::model::{InvoiceModel, ONE_CHARGE, ONE_OPEN_ATTEMPT};
use crate::news::NewsModel;
use crate::own_charge::OwnChargeModel;
use crate::reversal::ReversalModel;

/// The result, with one line for each step of the shortest way there. An error: another property
/// failed, or a state that must be reachable is not, so the model itself has a bug.
pub type Finding = Result<(SearchResult, Vec<String>), String>;

#[derive(Clone, Debug)]
pub struct SearchOutcome {
    pub finding: Finding,
    /// Distinct states visited.
    pub states: usize,
    /// Steps from the first state to the farthest one.
    pub depth: usize,
    pub seconds: f64,
}

impl SearchOutcome {
    /// Whether the search found `expected`, and no bug in the model.
    #[must_use]
    pub fn as_expected(&self, expected: SearchResult) -> bool {
        matches!(self.finding, Ok((verdict, _)) if verdict == expected)
    }
}

/// Runs the search that `config` describes: for wrong amounts if `balance` is set, and otherwise
/// for a second charge.
#[must_use]
pub fn search(config: &SearchConfig) -> SearchOutcome {
    if config.balance {
        let missing = config.missing;
        return search_for(
            BalanceModel { missing },
            RIGHT_MONEY,
            SearchResult::WrongMoney,
        );
    }
    if let Some(settings) = config.own_charge {
        let missing = config.missing;
        let model = OwnChargeModel { settings, missing };
        let outcome = search_for(model, ONE_CHARGE, SearchResult::Double);
        if outcome.as_expected(SearchResult::WrongMoney) {
            // Only the main property of a search gets a shortest path.
            return search_for(model, RIGHT_MONEY, SearchResult::WrongMoney);
        }
        return outcome;
    }
    if let Some(model) = config.own_payment {
        return search_own_payment(model, config);
    }
    let model = InvoiceModel {
        config: *config,
        normalized: true,
    };
    search_for(model, ONE_CHARGE, SearchResult::Double)
}

/// Searches for the expected fault first, because only the main property ends a search early.
fn search_own_payment(model: PaymentModel, config: &SearchConfig) -> SearchOutcome {
    let missing = config.missing;
    let (property, failed) = if config.expected == SearchResult::WrongMoney {
        (RIGHT_MONEY, SearchResult::WrongMoney)
    } else {
        (ONE_CHARGE, SearchResult::Double)
    };
    match model {
        PaymentModel::LookUp(settings) => {
            search_for(LookUpModel { settings, missing }, property, failed)
        }
        PaymentModel::AskFirst(settings) => {
            search_for(AskFirstModel { settings, missing }, property, failed)
        }
        PaymentModel::News(settings) => {
            search_for(NewsModel { settings, missing }, property, failed)
        }
        PaymentModel::Reversal(settings) => {
            search_for(ReversalModel { settings, missing }, property, failed)
        }
        PaymentModel::GiveBack => search_for(GiveBackModel { missing }, property, failed),
    }
}

/// Searches until `property` fails. The search is breadth first on one thread, so that the first
/// failure found is near a shortest one.
fn search_for<M>(model: M, property: &'static str, failed: SearchResult) -> SearchOutcome
where
    M: Described + Copy + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Copy + Debug + PartialEq,
{
    let started = Instant::now();
    let checker = model
        .checker()
        .finish_when(HasDiscoveries::AllOf([property].into()))
        .spawn_bfs()
        .join();
    let states = checker.unique_state_count();
    let depth = checker.max_depth() - 1;
    let finding = match checker.discovery(property) {
        Some(mut path) => {
            // The checker finishes its current block of states after a discovery and reports the
            // last one in it. Search again with a smaller depth until there is no shorter path.
            loop {
                let shorter = model
                    .checker()
                    .target_max_depth(path.clone().into_states().len())
                    .finish_when(HasDiscoveries::AllOf([property].into()))
                    .spawn_bfs()
                    .join();
                match shorter.discovery(property) {
                    Some(found) => path = found,
                    None => break,
                }
            }
            Ok((failed, describe_path(&model, path)))
        }
        None => judge(&model, &checker),
    };
    SearchOutcome {
        finding,
        states,
        depth,
        seconds: started.elapsed().as_secs_f64(),
    }
}

/// Checks all other properties of a search in which the main property holds.
fn judge<M>(model: &M, checker: &impl Checker<M>) -> Finding
where
    M: Described<State: Clone + PartialEq, Action: Copy + PartialEq>,
{
    let found = checker.discoveries();
    if let Some(path) = found.get(ONE_OPEN_ATTEMPT) {
        return Ok((SearchResult::TwoOpen, describe_path(model, path.clone())));
    }
    if let Some(path) = found.get(RIGHT_MONEY) {
        return Ok((SearchResult::WrongMoney, describe_path(model, path.clone())));
    }
    for property in model.properties() {
        let path = found.get(property.name);
        match (property.expectation, path) {
            (Expectation::Always | Expectation::Eventually, Some(path)) => {
                let steps = describe_path(model, path.clone()).join("\n  ");
                return Err(format!("not always: {}\n  {steps}", property.name));
            }
            (Expectation::Sometimes, None) => {
                return Err(format!("never: {}", property.name));
            }
            (Expectation::Always | Expectation::Eventually, None)
            | (Expectation::Sometimes, Some(_)) => {}
        }
    }
    Ok((SearchResult::Safe, Vec::new()))
}

fn describe_path<M: Described<Action: Copy>>(
    model: &M,
    path: Path<M::State, M::Action>,
) -> Vec<String> {
    let path = path.into_vec();
    path.iter()
        .zip(path.iter().skip(1))
        .filter_map(|((before, step), (after, _))| {
            step.map(|step| model.describe(before, step, after))
        })
        .collect()
}
