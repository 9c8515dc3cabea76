//! The check of a provider reports a race as ok only if its requests overlapped.

use billing_core::Currency;
use billing_gate::{CheckOptions, Endpoint, Verdict, check_assumptions};
use billing_testkit::clock::IdleClock;

use crate::proxy::{Proxy, Script};
use crate::world::World;

/// Checks the sandbox through a proxy. Returns the verdict and the detail of each named row.
async fn check<const N: usize>(script: Script, names: [&str; N]) -> [(Verdict, String); N] {
    let (env, world) = (IdleClock::env(), World::new().await);
    let proxy = Proxy::start(&world, script).await;
    let mut config = world.config("");
    config.endpoint = Endpoint::plain(&proxy.address).expect("an address");
    let options = CheckOptions::new(Currency::new("USD").expect("a currency"));
    let report = check_assumptions(env, config, options, || false).await;
    let report = report.expect("the check begins");
    assert!(report.left_behind.is_empty(), "{report}");
    names.map(|name| {
        let row = report.assumptions.iter().find(|row| row.name == name);
        let row = row.expect("a row with this name");
        (row.verdict, row.detail.clone().unwrap_or_default())
    })
}

fn unknown(why: &str) -> (Verdict, String) {
    let detail = format!("the requests did not overlap: {why}");
    (Verdict::Unknown, detail)
}

#[tokio::test]
async fn a_confirmation_that_ends_before_the_cancellation_is_sent_proves_nothing() {
    let rows = check(Script::Forward, ["cancel-race"]).await;
    let early = unknown("the provider answered one before the last was sent");
    assert_eq!(rows, [early]);
}

#[tokio::test]
async fn a_request_that_the_rate_limit_refuses_did_not_race() {
    let names = ["confirm-race", "cancel-race", "key-race"];
    let limited = unknown("the provider's rate limit let at most one through");
    for row in check(Script::RefuseRivals("rate_limit"), names).await {
        assert_eq!(row, limited);
    }
}

#[tokio::test]
async fn a_request_that_finds_the_object_locked_did_race() {
    let rows = check(Script::RefuseRivals("lock_timeout"), ["cancel-race"]).await;
    assert_eq!(rows, [(Verdict::Ok, String::new())]);
}
