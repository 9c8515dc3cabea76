//! Runs the command of `charge run --look-up`, and decides whether its answer counts.

use std::{ffi::OsString, fs, io, path::Path, time::Duration};

use billing_client::{LookUp, LookUpOutcome};
use billing_explain::typed::{customer_id, customer_name};
use billing_types::limits::OWN_SEND_WINDOW_MS;

use super::{
    outcome,
    supervise::{Launch, StopReason, Supervised},
    witness::Arrivals,
};
use crate::{
    args::{Format, Run},
    commands::context::Context,
};

/// Returns the answer of the look-up, or why it has given none.
///
/// Unlike the script, a look-up can simply run again. So its line counts only after a clean exit: a
/// command that fails halfway may have written `no_payment` without the provider's word.
pub async fn run(
    context: &Context<'_, '_>,
    run: &Run,
    attempt: &LookUp,
    answer_file: &Path,
    arrivals: &mut Arrivals,
) -> Result<LookUpOutcome, String> {
    if arrivals.was_interrupted() || arrivals.has_interruption().await {
        return Err("billingctl was interrupted".to_owned());
    }
    // An earlier look-up of this run has written its answer there.
    if let Err(error) = fs::remove_file(answer_file)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(format!("cannot remove $BILLING_OUTCOME: {error}"));
    }
    let clock = &*context.env.clock;
    let line = run.look_up.as_deref().unwrap_or_default();
    let command = ["/bin/sh", "-c", line].map(OsString::from);
    let limit = run
        .send_window
        .unwrap_or(Duration::from_millis(OWN_SEND_WINDOW_MS));
    let deadline = clock.boottime() + limit;
    let launch = Launch {
        command: &command,
        variables: variables(run, attempt, answer_file),
        stdin_is_terminal: context.streams.stdin_is_terminal,
        stdout_to_stderr: context.options.output != Format::Table,
        ttl: limit,
        start_by: deadline,
        valid_until: deadline,
    };
    let started = Supervised::start(&context.env, launch).await;
    let mut look_up = started.map_err(|error| format!("cannot start the watchdog: {error}"))?;
    let end = look_up.wait(clock, None, arrivals).await;
    let has_exited_alone = look_up.has_exited_alone();
    look_up.end_descendants(clock).await;
    Err(match end {
        StopReason::ByItself(0) if has_exited_alone => return outcome::read_answer(answer_file),
        StopReason::ByItself(0) => "it has left processes running".to_owned(),
        StopReason::ByItself(code) => format!("it has exited with {code}"),
        StopReason::NotStarted { error, .. } => format!("cannot run /bin/sh: {error}"),
        StopReason::Interrupted(_) => "it was interrupted".to_owned(),
        StopReason::Killed(_) => "it was killed".to_owned(),
        StopReason::Stopped(_) | StopReason::ExitedTooLate(_) => {
            "it has not ended within --send-window".to_owned()
        }
        StopReason::WatchdogGone => "the watchdog ended or hung".to_owned(),
    })
}

/// Returns the customer to search for, as `--customer` writes it. While a change of the customer does
/// not count yet, it is the former one.
fn recorded_customer(run: &Run, attempt: &LookUp) -> String {
    let recorded = attempt.customer_id();
    if customer_id(&run.customer).is_ok_and(|id| id.as_str() == recorded) {
        run.customer.clone()
    } else {
        customer_name(recorded)
    }
}

fn variables(
    run: &Run,
    attempt: &LookUp,
    answer_file: &Path,
) -> Vec<(&'static str, Option<OsString>)> {
    let text = |value: &str| Some(value.into());
    vec![
        ("BILLING_INVOICE", text(&run.invoice_id)),
        ("BILLING_CURRENCY", text(attempt.currency())),
        ("BILLING_CUSTOMER", text(&recorded_customer(run, attempt))),
        (
            "BILLING_ATTEMPT_OPEN",
            text(if attempt.is_open() { "1" } else { "0" }),
        ),
        ("BILLING_KEY", attempt.key().and_then(text)),
        ("BILLING_REFERENCE", attempt.reference().and_then(text)),
        (
            "BILLING_PAYMENT_ID",
            text(attempt.payment_id().unwrap_or_default()),
        ),
        ("BILLING_OUTCOME", Some(answer_file.into())),
        // A look-up has no permission, and must not inherit one.
        ("BILLING_TOKEN", None),
        ("BILLING_AMOUNT_MINOR", None),
        ("BILLING_SEND_BY", None),
    ]
}
