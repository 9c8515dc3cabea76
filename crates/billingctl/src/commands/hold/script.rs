//! Runs the script of `charge run` under a permission, and decides which outcome may be reported.
//!
//! A lost lease does not stop the script: its request may be on its way, and its outcome still
//! counts. The watchdog stops it when the send window and the time in flight are over.

use std::{path::Path, time::Duration};

use billing_client::{ChargeOutcome, Permission};
use billing_types::limits::OWN_IN_FLIGHT_MS;

use super::{
    outcome,
    supervise::{Launch, Processes, StopReason, Supervised},
    witness::Arrivals,
};
use crate::{
    args::{Format, Run},
    commands::context::Context,
    output::own_charge::without_currency,
};

/// Runs the script. Returns when it and all of its descendants that billingctl can reach have ended.
pub async fn run(
    context: &Context<'_, '_>,
    run: &Run,
    permission: &Permission,
    outcome_file: &Path,
    arrivals: &mut Arrivals,
) -> ChargeOutcome {
    if arrivals.has_interruption().await {
        return ChargeOutcome::not_sent("billingctl was interrupted before the script's start");
    }
    let clock = &*context.env.clock;
    let launch = launch(context, run, permission, outcome_file);
    let mut script = match Supervised::start(&context.env, launch).await {
        Ok(script) => script,
        Err(error) => {
            return ChargeOutcome::not_sent(&format!("cannot start the watchdog: {error}"));
        }
    };
    let end = script.wait(clock, None, arrivals).await;
    let has_exited_alone = script.has_exited_alone();
    let processes = script.end_descendants(clock).await;
    let doubt = match end {
        StopReason::NotStarted { error, .. } => {
            return ChargeOutcome::not_sent(&format!("cannot run the script: {error}"));
        }
        _ if processes == Processes::NeverStarted => {
            return ChargeOutcome::not_sent("the watchdog has not started the script in time");
        }
        _ if processes == Processes::OutOfReach => {
            // Such a process may still send. After `pending`, the payment's failure would permit
            // the next attempt.
            return match outcome::read(outcome_file) {
                charged if matches!(without_currency(&charged), ChargeOutcome::Charged { .. }) => {
                    charged
                }
                _ => ChargeOutcome::Unknown(
                    "the script has left processes that billingctl may not signal".to_owned(),
                ),
            };
        }
        _ if has_exited_alone => return outcome::read(outcome_file),
        StopReason::ByItself(_) => "the script has left processes running, which were stopped",
        StopReason::Interrupted(_) => "the script was interrupted",
        StopReason::Killed(_) => "the script was killed",
        StopReason::Stopped(_) | StopReason::ExitedTooLate(_) => {
            "the script was stopped at the end of the send window and the time in flight"
        }
        StopReason::WatchdogGone => "the watchdog ended or hung, so the script was killed",
    };
    // A process that was stopped may have sent a request after the line was written. So only a
    // payment, whose line can only follow the request, still counts.
    let stated = outcome::read(outcome_file);
    match without_currency(&stated) {
        ChargeOutcome::Charged { .. } | ChargeOutcome::Pending { .. } => stated,
        _ => ChargeOutcome::Unknown(doubt.to_owned()),
    }
}

fn launch<'r>(
    context: &Context<'_, '_>,
    run: &'r Run,
    permission: &Permission,
    outcome_file: &Path,
) -> Launch<'r> {
    // The clocks are read first, so that a stall moves no deadline to a later time.
    let now = context.env.clock.boottime();
    let wall = Duration::from_millis(context.env.clock.wall_ms());
    let window = permission.time_left();
    let in_flight = run
        .in_flight
        .unwrap_or(Duration::from_millis(OWN_IN_FLIGHT_MS));
    let text = |value: String| Some(value.into());
    // The script must send the name for which the look-up searches.
    let (key, reference) = if run.sends_reference {
        (None, text(permission.reference().to_owned()))
    } else {
        (text(permission.key().to_owned()), None)
    };
    Launch {
        command: &run.command,
        variables: vec![
            ("BILLING_INVOICE", text(run.invoice_id.clone())),
            ("BILLING_TOKEN", text(permission.token().0.to_string())),
            ("BILLING_KEY", key),
            ("BILLING_REFERENCE", reference),
            (
                "BILLING_AMOUNT_MINOR",
                text(permission.amount_minor().to_string()),
            ),
            ("BILLING_CURRENCY", text(run.currency.to_string())),
            ("BILLING_CUSTOMER", text(run.customer.clone())),
            (
                "BILLING_SEND_BY",
                text((wall + window).as_secs().to_string()),
            ),
            ("BILLING_OUTCOME", Some(outcome_file.into())),
        ],
        stdin_is_terminal: context.streams.stdin_is_terminal,
        stdout_to_stderr: context.options.output != Format::Table,
        ttl: window + in_flight,
        start_by: now + window,
        valid_until: now + window + in_flight,
    }
}
