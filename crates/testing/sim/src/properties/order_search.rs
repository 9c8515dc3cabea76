//! Decides whether a history is linearizable, by the search of Wing and Gong with Lowe's cache.
//! It knows nothing about leases.

use std::{collections::HashSet, hash::Hash, time::Duration};

/// The limit counts work and not time, so a seed has the same result on every machine.
const POSITIONS_MAX: usize = 5_000_000;

/// An event that took effect at one moment from `called` to `returned`, both included.
pub struct Operation<E> {
    pub called: Duration,
    pub returned: Duration,
    pub event: E,
}

/// The result of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrderSearchResult {
    Exists,
    Impossible,
    /// The search has reached [`POSITIONS_MAX`].
    Undecided,
}

/// The beginning of an order. Two orders with the same position have the same continuations.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Position<S> {
    /// How many operations have been called.
    called: usize,
    /// The called operations that are not in the order yet, as ascending indexes.
    pending: Vec<usize>,
    state: S,
}

impl<S> Position<S> {
    /// Adds each operation that is called before any pending one has returned. Afterwards `pending`
    /// holds exactly the operations that may come next.
    fn admit_calls<E>(&mut self, history: &[Operation<E>]) {
        while let Some(next) = history.get(self.called) {
            let has_returned = |&index: &usize| history[index].returned < next.called;
            if self.pending.iter().any(has_returned) {
                break;
            }
            self.pending.push(self.called);
            self.called += 1;
        }
    }
}

/// Searches for an order of `history` that respects real time, and in which `apply` accepts each
/// event. `apply` returns the next state, or `None` for an event that is impossible.
pub fn find_order<S: Copy + Eq + Hash, E>(
    mut history: Vec<Operation<E>>,
    state: S,
    apply: impl Fn(S, &E) -> Option<S>,
) -> OrderSearchResult {
    history.sort_by_key(|operation| operation.called);
    let mut visited = HashSet::new();
    let mut stack = vec![Position {
        called: 0,
        pending: Vec::new(),
        state,
    }];
    while let Some(mut position) = stack.pop() {
        position.admit_calls(&history);
        if position.pending.is_empty() {
            return OrderSearchResult::Exists;
        }
        if !visited.insert(position.clone()) {
            continue;
        }
        if visited.len() > POSITIONS_MAX {
            return OrderSearchResult::Undecided;
        }
        // The earliest call is pushed last, so it is tried first.
        for (place, &index) in position.pending.iter().enumerate().rev() {
            if let Some(state) = apply(position.state, &history[index].event) {
                let mut next = position.clone();
                next.pending.remove(place);
                next.state = state;
                stack.push(next);
            }
        }
    }
    OrderSearchResult::Impossible
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    /// A register's compare-and-set: the expected value, and the new one.
    type Swap = (u8, u8);

    fn swap(value: u8, &(expected, new): &Swap) -> Option<u8> {
        (value == expected).then_some(new)
    }

    /// The definition of linearizability, without any shortcut.
    fn some_permutation_fits(rest: &[&Operation<Swap>], value: u8) -> bool {
        let can_be_first = |index: usize| {
            let mut others = rest.to_vec();
            let first = others.remove(index);
            others.iter().all(|other| first.called <= other.returned)
                && swap(value, &first.event).is_some_and(|new| some_permutation_fits(&others, new))
        };
        rest.is_empty() || (0..rest.len()).any(can_be_first)
    }

    #[test]
    fn the_search_agrees_with_trying_every_permutation() {
        let mut random = SmallRng::seed_from_u64(1);
        let mut linearizable = 0;
        for _ in 0..5_000 {
            let history: Vec<_> = (0..random.random_range(0..8))
                .map(|_| {
                    let called = Duration::from_secs(random.random_range(0..6));
                    Operation {
                        called,
                        returned: called + Duration::from_secs(random.random_range(0..5)),
                        event: (random.random_range(0..2), random.random_range(0..2)),
                    }
                })
                .collect();
            let fits = some_permutation_fits(&history.iter().collect::<Vec<_>>(), 0);
            assert_eq!(
                find_order(history, 0, swap) == OrderSearchResult::Exists,
                fits
            );
            linearizable += usize::from(fits);
        }
        assert!((1_000..4_000).contains(&linearizable), "{linearizable}");
    }
}
