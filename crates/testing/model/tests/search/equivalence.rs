//! The search merges states that `normalize` makes equal, and states that differ only in the order
//! of workers or the numbers of objects. These tests compare whole states with and without that
//! merging, and do not use the checker's fingerprints.

use std::collections::VecDeque;

use ahash::AHashSet;
use billing_model::catalogue;
use billing_model::config::SearchConfig;
use billing_model::model::InvoiceModel;
use billing_model::state::ProtocolState;
use stateright::Model;

/// The smallest of all states that differ only in names. `with_canonical_names` is faster, but
/// keeps some of them apart.
fn nameless(state: &ProtocolState) -> ProtocolState {
    let orders = [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ];
    orders
        .map(|names| {
            let mut other = *state;
            other.rename(names);
            other.workers.sort_unstable();
            other.abandoned.sort_unstable();
            other
        })
        .into_iter()
        .min()
        .unwrap_or(*state)
}

/// All reachable states.
fn reached(model: InvoiceModel) -> Vec<ProtocolState> {
    let mut seen: AHashSet<ProtocolState> = AHashSet::new();
    let mut todo: VecDeque<ProtocolState> = model.init_states().into();
    seen.extend(todo.iter().copied());
    while let Some(state) = todo.pop_front() {
        for next in model.next_states(&state) {
            if seen.insert(next) {
                todo.push_back(next);
            }
        }
    }
    seen.into_iter().collect()
}

fn check(config: SearchConfig) {
    let normalized = InvoiceModel {
        config,
        normalized: true,
    };
    let with: AHashSet<ProtocolState> = reached(normalized).iter().map(nameless).collect();
    let all = reached(InvoiceModel {
        config,
        normalized: false,
    });
    let without: AHashSet<ProtocolState> = all
        .iter()
        .map(|state| {
            let mut state = *state;
            normalized.normalize(&mut state);
            nameless(&state)
        })
        .collect();
    println!(
        "{}: {} states told apart, {} in all",
        config.name,
        with.len(),
        all.len()
    );
    assert!(all.len() > with.len(), "nothing was dropped");
    let hidden = without.difference(&with).count();
    let invented = with.difference(&without).count();
    assert_eq!(
        (hidden, invented),
        (0, 0),
        "{}: states hidden, invented",
        config.name
    );
    let broken = |state: &ProtocolState| model_breaks(&normalized, state);
    assert_eq!(
        all.iter().any(broken),
        with.iter().any(broken),
        "{}: another verdict",
        config.name
    );
}

fn model_breaks(model: &InvoiceModel, state: &ProtocolState) -> bool {
    model
        .properties()
        .iter()
        .filter(|property| property.expectation == stateright::Expectation::Always)
        .any(|property| !(property.condition)(model, state))
}

/// A search of the catalogue in smaller bounds.
fn small(name: &str, workers: u8, abandoned_max: u8) -> SearchConfig {
    let config = catalogue::named(name).expect("in the catalogue");
    SearchConfig {
        workers,
        abandoned_max,
        ..*config
    }
}

#[test]
#[ignore = "long"]
fn keys_with_kept_declines() {
    check(small("sticky", 2, 1));
    check(small("sticky/no-look-up", 2, 1));
}

#[test]
#[ignore = "long"]
fn keys_without_kept_declines() {
    check(small("not-sticky", 2, 1));
    check(SearchConfig {
        second_gates: false,
        ..small("not-sticky", 3, 0)
    });
}

#[test]
fn no_keys() {
    check(small("no-keys", 2, 2));
}

#[test]
#[ignore = "long"]
fn a_restore() {
    for name in [
        "sticky/restore",
        "sticky/restore-new-keys",
        "no-keys/restore",
    ] {
        check(SearchConfig {
            second_gates: false,
            restarts: false,
            operators: false,
            ..small(name, 2, 0)
        });
    }
}

#[test]
#[ignore = "long"]
fn objects() {
    // Without normalizing, forgotten objects keep their slots, and the search would soon run out of
    // them.
    check(SearchConfig {
        creates_forgotten: false,
        second_gates: false,
        operators: false,
        slow_operators: false,
        ..small("object", 2, 0)
    });
}

#[test]
fn server_errors() {
    check(SearchConfig {
        creates_forgotten: false,
        restarts: false,
        ..small("object/500-one-gate", 1, 1)
    });
}

#[test]
#[ignore = "long"]
fn a_missing_rule() {
    for name in [
        "sticky/look-up-any-token",
        "not-sticky/decline-any-token",
        "not-sticky/sole-send-restarted",
    ] {
        check(SearchConfig {
            second_gates: false,
            ..small(name, 2, 1)
        });
    }
}
