//! Decides when a call for an own charge sends a *copy*: its request goes to a further node because
//! the first one is silent. Every node forwards to the same leader, so copies only add work to a
//! cluster that is slow. They therefore have a budget, like gRPC's retry throttling.
//!
//! A retry after a failure is no copy. Pings and `overdue.rs` find a frozen node without the budget.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use billing_env::{Clock, MonoTime};
use parking_lot::Mutex;

use crate::nodes::ADDRESSES_MAX;

/// The budget is kept as time, because it grows with time. It gains one copy in this long.
const COPY_COSTS: Duration = Duration::from_millis(500);
const BUDGET_MAX: Duration = COPY_COSTS.saturating_mul(10);
/// Ten answered calls pay for one copy.
const ANSWER_EARNS: Duration = Duration::from_millis(50);
/// A silent node is overtaken when another one answers a request that was sent this much later.
/// An answer that took longer than this counts only this much later, because a slow cluster commits
/// old and new requests in one batch, and their answers then arrive in any order.
const OVERTAKEN_BY: Duration = Duration::from_millis(200);
/// How often a call whose copy was refused asks again. The lanes bound the number of such calls.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The budget of copies, and what each node has answered last.
#[derive(Debug, Default)]
pub(crate) struct Copies(Mutex<CopiesState>);

#[derive(Debug, Default)]
struct CopiesState {
    /// When the budget is full again, if no further call is answered.
    full_at: MonoTime,
    last_answer_at: MonoTime,
    /// When each node has last answered, by its address.
    answered_at: BTreeMap<Arc<str>, MonoTime>,
    /// When the newest request was sent whose answer counts.
    overtaker_sent_at: MonoTime,
    slow_answers: Option<SlowAnswers>,
}

/// The slow answers that do not count yet.
#[derive(Clone, Copy, Debug)]
struct SlowAnswers {
    /// When the newest of their requests was sent.
    sent_at: MonoTime,
    count_at: MonoTime,
}

impl CopiesState {
    fn count_slow_answers(&mut self, now: MonoTime) {
        if let Some(slow) = self.slow_answers.take_if(|slow| slow.count_at <= now) {
            self.overtaker_sent_at = self.overtaker_sent_at.max(slow.sent_at);
        }
    }
}

impl Copies {
    /// Records a response or a refusal of the cluster, to a request that left at `sent_at`.
    pub fn answered(&self, address: &Arc<str>, sent_at: MonoTime, now: MonoTime) {
        let mut state = self.0.lock();
        state.full_at = now + state.full_at.since(now).saturating_sub(ANSWER_EARNS);
        state.last_answer_at = state.last_answer_at.max(now);
        if state.answered_at.len() > ADDRESSES_MAX {
            state.answered_at.clear();
        }
        state.answered_at.insert(address.clone(), now);
        state.count_slow_answers(now);
        if now.since(sent_at) <= OVERTAKEN_BY {
            state.overtaker_sent_at = state.overtaker_sent_at.max(sent_at);
        } else {
            let slow = state.slow_answers.get_or_insert(SlowAnswers {
                sent_at,
                count_at: now + OVERTAKEN_BY,
            });
            slow.sent_at = slow.sent_at.max(sent_at);
        }
    }

    /// When the cluster has last answered a call for an own charge.
    pub fn last_answer_at(&self) -> MonoTime {
        self.0.lock().last_answer_at
    }

    /// Completes when the request that goes to `address` now has waited for `patience`, and a copy
    /// may follow it.
    pub async fn until_due(&self, clock: &dyn Clock, address: &str, patience: Duration) {
        let sent_at = clock.monotonic();
        clock.sleep(patience).await;
        while !self.permit(address, sent_at, clock.monotonic()) {
            clock.sleep(ASK_AGAIN_AFTER).await;
        }
    }

    /// Whether a copy may follow the request that went to `address` at `sent_at`. The copy is free
    /// if that node has answered nothing since, and is overtaken. Otherwise the budget pays for it.
    fn permit(&self, address: &str, sent_at: MonoTime, now: MonoTime) -> bool {
        let mut state = self.0.lock();
        state.count_slow_answers(now);
        let last = state.answered_at.get(address);
        let is_silent = last.is_none_or(|&answered_at| answered_at <= sent_at);
        if is_silent && state.overtaker_sent_at >= sent_at + OVERTAKEN_BY {
            return true;
        }
        let spent = state.full_at.since(now) + COPY_COSTS;
        if spent > BUDGET_MAX {
            return false;
        }
        state.full_at = now + spent;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> MonoTime {
        MonoTime::default() + Duration::from_millis(ms)
    }

    /// Of 100 requests that went to node `a` at 1 s, how many may be copied at `now_ms`.
    fn permitted(copies: &Copies, now_ms: u64) -> usize {
        let is_permitted = |_: &u32| copies.permit("a", at(1_000), at(now_ms));
        (0..100).filter(is_permitted).count()
    }

    #[test]
    fn the_budget_holds_ten_and_grows_with_time_and_answers() {
        let copies = Copies::default();
        assert_eq!(permitted(&copies, 4_000), 10);
        assert_eq!(permitted(&copies, 5_000), 2);
        for _ in 0..30 {
            copies.answered(&Arc::from("a"), at(2_000), at(5_000));
        }
        assert_eq!(permitted(&copies, 5_000), 3);
        assert_eq!(permitted(&copies, 60_000), 10);
    }

    #[test]
    fn copies_are_free_only_while_their_node_is_overtaken_and_silent() {
        let copies = Copies::default();
        copies.answered(&Arc::from("b"), at(1_199), at(1_399));
        assert_eq!(permitted(&copies, 1_400), 10, "both nodes are slow");
        copies.answered(&Arc::from("b"), at(1_200), at(1_400));
        assert_eq!(permitted(&copies, 1_400), 100);
        copies.answered(&Arc::from("a"), at(900), at(1_400));
        assert_eq!(permitted(&copies, 1_400), 0);
    }

    #[test]
    fn a_slow_answer_overtakes_only_after_a_further_silence() {
        let copies = Copies::default();
        copies.answered(&Arc::from("b"), at(1_200), at(4_000));
        assert_eq!(permitted(&copies, 4_199), 10);
        assert_eq!(permitted(&copies, 4_200), 100);
    }
}
