//! Tests of the rate limiter with single requests. tests/gate/pace.rs tests it with many charges.

use billing_testkit::clock::IdleClock;
use futures::future::join_all;

use super::*;
use crate::urgently;

const LIVE: Rates = Rates {
    all: 100.0,
    each_operation: 25.0,
};

async fn sent_ms(pace: &RequestPace, operation: usize) -> u64 {
    pace.wait(operation).await.at.0 / 1_000_000
}

#[tokio::test]
async fn the_requests_of_one_charge_leave_together() {
    let pace = RequestPace::new(IdleClock::env(), LIVE);
    let requests = [1, 3, SEARCH, SEARCH].map(|operation| sent_ms(&pace, operation));
    assert_eq!(urgently(join_all(requests)).await, [0; 4]);
}

#[tokio::test]
async fn a_search_waits_only_for_requests_of_its_own_urgency() {
    let pace = RequestPace::new(IdleClock::env(), LIVE);
    let search = async || {
        pace.let_others_go().await;
        sent_ms(&pace, SEARCH).await
    };
    let run = join_all((0..5).map(|_| sent_ms(&pace, 0)));
    let (run, ordinary, urgent) = tokio::join!(run, search(), urgently(search()));
    assert!(urgent == 0 && ordinary >= run[4], "{urgent} {ordinary}");
}

#[tokio::test]
async fn an_urgent_request_takes_the_next_turn_and_the_limit_holds() {
    let pace = RequestPace::new(IdleClock::env(), LIVE);
    let run = join_all((0..40).map(|_| sent_ms(&pace, 0)));
    let calls = join_all((0..6_u64).map(async |nth| {
        // Two calls come at the same time.
        let at_ms = 400 * (nth / 2 + 1);
        let wait_ms = 43 * (nth % 2 + 1);
        tokio::time::sleep(Duration::from_millis(at_ms)).await;
        let sent = urgently(sent_ms(&pace, 0)).await;
        assert!(sent <= at_ms + wait_ms, "call {nth} has left at {sent} ms");
        sent
    }));
    let (mut all, calls) = tokio::join!(run, calls);
    all.extend(calls);
    all.sort_unstable();
    let holds = all.windows(26).all(|sent| sent[25] - sent[0] >= 1_000);
    assert!(holds, "{all:?}");
}

#[test]
fn the_gates_of_a_burst_get_equal_allowances_and_a_gate_at_full_speed_keeps_most() {
    let [late, early, alone, stalled] =
        [[0.0, 0.1], [0.0, 0.6], [0.0, 1.0], [1.0, 0.5]].map(|used| {
            let mut allowance = RateAllowance::whole(MonoTime(0), LIVE.each_operation);
            allowance.lower(MonoTime(0), 1.0, used);
            allowance.at(MonoTime(0))
        });
    assert!(late == early && alone > 0.95 && stalled > 0.95);
}

#[test]
fn a_gate_takes_over_the_allowances_of_gates_that_have_exited() {
    let mut allowance = RateAllowance::whole(MonoTime(0), LIVE.each_operation);
    allowance.lower(MonoTime(0), 1.0, [0.33; 2]);
    let after = |seconds| allowance.at(MonoTime(0) + Duration::from_secs(seconds));
    assert!(after(5) < 0.33 && after(35) == 1.0);
}
