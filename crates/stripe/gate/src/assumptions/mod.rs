//! Tests what the guarantee assumes of a provider, with test payments and without a ledger. The
//! gate's own code builds the requests for a charge and reads the responses.
//!
//! `probe.rs` sends the requests, and refuses live keys. `race.rs` makes requests overlap. The
//! experiments are in `answers.rs`, `keys.rs` and `objects.rs`.

mod answers;
mod keys;
mod objects;
mod probe;
mod race;
mod report;

use billing_env::Env;
use futures::future::BoxFuture;

pub use self::probe::{CheckError, CheckOptions};
use self::probe::{ExperimentResult, NotConfirmed, Probe};
pub use self::report::{AssumptionVerdict, CheckReport, CheckRow};
use crate::config::GateConfig;

type Experiment = for<'a> fn(&'a Probe) -> BoxFuture<'a, ExperimentResult>;

/// Each assumption's name, its description and its experiment. Scripts may rely on the names.
#[rustfmt::skip]
const ASSUMPTIONS: &[(&str, &str, Experiment)] = &[
    ("charge", "a good card pays the amount that was asked for",
        |probe| Box::pin(answers::charge(probe))),
    ("one-success", "a paid object cannot be paid again",
        |probe| Box::pin(objects::one_success(probe))),
    ("confirm-race", "concurrent confirmations of one object make one charge",
        |probe| Box::pin(objects::confirm_race(probe))),
    ("cancel", "a cancelled object cannot be paid",
        |probe| Box::pin(objects::cancel(probe))),
    ("cancel-paid", "a paid object cannot be cancelled",
        |probe| Box::pin(objects::cancel_paid(probe))),
    ("cancel-race", "a confirmation and a concurrent cancellation do not both succeed",
        |probe| Box::pin(objects::cancel_race(probe))),
    ("cancel-challenge", "an object that waits for 3-D Secure can be cancelled",
        |probe| Box::pin(objects::cancel_challenge(probe))),
    ("retry", "a declined object can be paid with another card",
        |probe| Box::pin(objects::retry(probe))),
    ("key-replay", "a repeated idempotency key gets the first answer",
        |probe| Box::pin(keys::replay(probe))),
    ("key-parameters", "a repeated key with another amount is refused",
        |probe| Box::pin(keys::other_parameters(probe))),
    ("key-race", "concurrent requests with one key are carried out once",
        |probe| Box::pin(keys::race(probe))),
    ("key-decline", "a repeated key gets the same decline",
        |probe| Box::pin(keys::sticky_decline(probe))),
    ("look-up", "a look-up shows a charge within look_up_lag",
        |probe| Box::pin(answers::look_up(probe))),
    ("list", "a customer's list shows a new payment at once, with its invoice",
        |probe| Box::pin(answers::list(probe))),
    ("search", "the account can search for the payments of ten invoices at once",
        |probe| Box::pin(answers::search(probe))),
    ("refund", "a payment shows its refund at once",
        |probe| Box::pin(answers::refund(probe))),
    ("decline", "a decline says why, and whether to try again",
        |probe| Box::pin(answers::decline(probe))),
    ("authentication", "without its customer, a card that needs 3-D Secure is declined",
        |probe| Box::pin(answers::authentication(probe))),
];

/// Tests the provider with test payments, and returns a report with one row for each assumption.
/// Runs the experiments one after the other, then removes their objects at the provider. Begins no
/// further experiment once `stopped` returns true. Refuses live mode and a live key before it sends
/// anything.
pub async fn check_assumptions(
    env: Env,
    config: GateConfig,
    options: CheckOptions,
    stopped: impl Fn() -> bool,
) -> Result<CheckReport, CheckError> {
    let provider = config.provider.clone();
    let url = config.endpoint.to_string();
    let probe = Probe::open(env, config, options).await?;
    tracing::info!("making test payments at {url}");
    let mut assumptions = Vec::new();
    for &(name, statement, experiment) in ASSUMPTIONS {
        let tested = if stopped() {
            Err(NotConfirmed::Unknown("the check was stopped".to_owned()))
        } else {
            experiment(&probe).await
        };
        let (verdict, detail) = match tested {
            Ok(()) => (AssumptionVerdict::Ok, None),
            Err(NotConfirmed::Broken(why)) => (AssumptionVerdict::Fail, Some(why)),
            Err(NotConfirmed::Unknown(why)) => (AssumptionVerdict::Unknown, Some(why)),
            Err(NotConfirmed::Skipped(why)) => (AssumptionVerdict::Skipped, Some(why.to_owned())),
        };

        assumptions.push(CheckRow {
            name,
            statement,
            verdict,
            detail,
        });
    }
    Ok(CheckReport {
        provider,
        url,
        assumptions,
        left_behind: probe.clean_up().await,
    })
}
