//! The check of a provider reports a race as ok only if its requests overlapped.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use billing_env::{BootTime, BoxFuture, Clock, Env, MonoTime};
use billing_gate::{AssumptionVerdict, CheckOptions, Endpoint, check_assumptions};
use billing_testkit::clock::IdleClock;
use billing_types::Currency;

use crate::proxy::{Proxy, Script};
use crate::world::World;

const RACES: [&str; 3] = ["confirm-race", "cancel-race", "key-race"];

/// Checks the sandbox through a proxy. Returns the verdict and the detail of each named row.
async fn check<const N: usize>(
    env: Env,
    script: Script,
    names: [&str; N],
) -> [(AssumptionVerdict, String); N] {
    let world = World::new().await;
    let proxy = Proxy::start(&world, script).await;
    let mut config = world.config("");
    config.endpoint = Endpoint::plain(&proxy.address).expect("an address");
    let options = CheckOptions::new(Currency::new("USD").expect("a currency"));
    let report = check_assumptions(env, config, options, || false)
        .await
        .expect("the check begins");
    assert!(report.left_behind.is_empty(), "{report}");
    names.map(|name| {
        let row = report
            .assumptions
            .iter()
            .find(|row| row.name == name)
            .expect("a row with this name");
        (row.verdict, row.detail.clone().unwrap_or_default())
    })
}

fn unknown(why: &str) -> (AssumptionVerdict, String) {
    let detail = format!("the requests did not overlap: {why}");
    (AssumptionVerdict::Unknown, detail)
}

/// Each pause of no length takes longer than the one before, as in a process that stalls.
struct StallingClock {
    clock: Arc<IdleClock>,
    stalls: AtomicU32,
}

impl Clock for StallingClock {
    fn monotonic(&self) -> MonoTime {
        self.clock.monotonic()
    }

    fn boottime(&self) -> BootTime {
        self.clock.boottime()
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    fn sleep(&self, mut duration: Duration) -> BoxFuture<'static, ()> {
        if duration.is_zero() {
            duration = Duration::from_millis(50) * self.stalls.fetch_add(1, Ordering::Relaxed);
        }
        self.clock.sleep(duration)
    }
}

#[tokio::test]
async fn a_request_that_is_answered_before_its_rival_is_sent_proves_nothing() {
    let mut env = IdleClock::env();
    env.clock = Arc::new(StallingClock {
        clock: IdleClock::current(),
        stalls: AtomicU32::new(0),
    });
    let early = unknown("the provider answered one before the last was sent");
    for row in check(env, Script::Forward, RACES).await {
        assert_eq!(row, early);
    }
}

#[tokio::test]
async fn a_request_that_the_rate_limit_refuses_did_not_race() {
    let limited = unknown("the provider's rate limit let at most one through");
    for row in check(IdleClock::env(), Script::RefuseRivals("rate_limit"), RACES).await {
        assert_eq!(row, limited);
    }
}

#[tokio::test]
async fn a_request_that_finds_the_object_locked_did_race() {
    let rows = check(
        IdleClock::env(),
        Script::RefuseRivals("lock_timeout"),
        ["cancel-race"],
    )
    .await;
    assert_eq!(rows, [(AssumptionVerdict::Ok, String::new())]);
}
