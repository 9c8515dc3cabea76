//! `billingctl charge run ... -- COMMAND`: runs a script as the function of
//! [`Client::charge_once`], which gets the permission, renews the lease, and reports the outcome.
//! The command of `--look-up` is the second function of [`Client::charge_once_with_look_up`].

use std::{
    error::Error, fs::Permissions, os::unix::fs::PermissionsExt, path::Path, pin::pin, process,
};

use billing_client::{
    ChargeError, ChargeOutcome, ChargeResult, Client, Found, LookUpOutcome, OwnCharge,
};
use billing_explain::typed::{customer_id, decimal_amount, typed_amount};
use billing_proto::{Failure, v1::ChargeReason};
use billing_types::Currency;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use super::{default_holder, listen, look_up, require_linux, script, witness::Arrivals};
use crate::{
    args::{Format, Run},
    commands::context::Context,
    failure::{Exit, Problem, one_line},
    output::own_charge::{answer_text, card, next_step, outcome_text},
    text::{decimal, id_argument, quoted},
};

/// Charges the invoice if the cluster permits it. Succeeds only if the invoice is paid.
pub async fn run(mut context: Context<'_, '_>, run: Run) -> Result<Exit, Problem> {
    require_linux("charge run")?;
    let charge = own_charge(&run)?;
    let client = context.cluster.client_for_charges().await?;
    let mut arrivals = listen().await?;
    let folder = tempfile::Builder::new()
        .prefix("billingctl-charge-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
        .map_err(|error| {
            let what = format!("cannot make a folder for the outcome file: {error}");
            Problem::failed(what, "nothing was charged; check TMPDIR")
        })?;
    let ended = charge_once(
        &mut context,
        &client,
        &charge,
        &run,
        folder.path(),
        &mut arrivals,
    )
    .await
    .and_then(|(found, result)| conclude(&mut context, &run, found.as_ref(), result));
    // The client takes an unanswered Begin back, because the invoice would otherwise need a person.
    client.given_back(context.options.timeout).await;
    if !arrivals.finish(&*context.env.clock).await {
        return ended;
    }
    // Ctrl-C must stop a loop that would charge the next invoice.
    if let Err(problem) = ended {
        for line in problem.text().lines() {
            context.say(line);
        }
    }
    Ok(Exit::Interrupted)
}

fn own_charge(run: &Run) -> Result<OwnCharge, Problem> {
    let minor = |flag: &str, text: &str| {
        unattended_amount(text, run.currency)
            .map(|minor| i64::try_from(minor).unwrap_or(i64::MAX))
            .map_err(|why| Problem::failed(format!("{flag}: {why}"), ""))
    };
    let minor_or_zero = |flag: &str, text: &str| match decimal_amount(text, run.currency, None) {
        Ok(0) => Ok(0),
        Ok(_) | Err(_) => minor(flag, text),
    };
    if run.command.first().is_none_or(|program| program.is_empty()) {
        return Err(Problem::failed("the command after -- is empty", ""));
    }
    let total = minor_or_zero("--total", &run.total)?;
    // The ledger gets the id as `invoice submit` encodes it, and the script gets it as it is.
    let customer = customer_id(&run.customer)
        .map_err(|why| Problem::failed(format!("--customer: {why}"), ""))?;
    let mut charge = OwnCharge::new(
        &run.invoice_id,
        total,
        run.currency.as_str(),
        customer.as_str(),
    );
    if let Some(amount) = &run.amount {
        charge = charge.amount_minor(minor("--amount", amount)?);
    }
    if let Some(at_most) = &run.at_most {
        charge = charge.at_most_minor(match at_most.strip_prefix('-') {
            Some(below_zero) => -minor_or_zero("--at-most", below_zero)?,
            None => minor_or_zero("--at-most", at_most)?,
        });
    }
    if let Some(version) = run.invoice_version {
        charge = charge.version(version);
    }
    if let Some(provider) = &run.provider {
        charge = charge.provider(provider);
    }
    if let Some(ttl) = run.ttl {
        charge = charge.ttl(ttl);
    }
    if let Some(window) = run.send_window {
        charge = charge.send_window(window);
    }
    if let Some(in_flight) = run.in_flight {
        charge = charge.in_flight(in_flight);
    }
    if let Some(honoured) = run.keys_honoured {
        charge = charge.keys_honoured(honoured);
    }
    if run.sends_reference {
        charge = charge.sends_reference();
    }
    Ok(charge)
}

/// Reads an amount that no person sees before it is charged. So it refuses `49,000`, which a
/// column with three decimal places writes for 49.
fn unattended_amount(text: &str, currency: Currency) -> Result<u64, String> {
    let marks = text.matches(['.', ',']).count();
    let places = text
        .split_once(',')
        .map(|(_, rest)| rest.chars().take_while(char::is_ascii_digit).count());
    if marks == 1 && places == Some(3) {
        return Err(format!(
            "amount {} has two readings: write it without a comma",
            quoted(text)
        ));
    }
    typed_amount(text, currency)
}

/// Gets the permission, runs the script, and reports its outcome. Runs the look-up whenever the
/// cluster asks for it, and returns its last answer too.
///
/// An interruption means something else in each of these steps. So the client's functions only hand
/// their argument over, and wait for the result.
async fn charge_once(
    context: &mut Context<'_, '_>,
    client: &Client,
    charge: &OwnCharge,
    run: &Run,
    folder: &Path,
    arrivals: &mut Arrivals,
) -> Result<(Option<LookUpOutcome>, ChargeResult), Problem> {
    // After a crash, a person must be able to check that this very process has stopped.
    let this_process = || format!("{}/{}", default_holder(), process::id());
    let holder = run.holder.clone().unwrap_or_else(this_process);
    let (send, mut permissions) = hand_over();
    let (ask, mut questions) = hand_over();
    let mut charging = pin!(async {
        let result = if run.look_up.is_some() {
            client
                .charge_once_with_look_up(charge, &holder, send, ask)
                .await
        } else {
            client.charge_once(charge, &holder, send).await
        };
        result.map_err(|error| unfinished(run, error))
    });
    let mut found = None;
    let mut failed_look_up = None;
    let mut sent = None;
    loop {
        let impatience = async {
            if !arrivals.was_interrupted() {
                arrivals.next_interruption().await;
            }
            if sent.is_some() {
                context.env.clock.sleep(context.options.timeout).await;
            }
        };
        tokio::select! {
            biased;
            result = &mut charging => {
                // The client returns a result after a failed look-up only if that was a check.
                if let (Ok(_), Some(why)) = (&result, failed_look_up) {
                    let id = &run.invoice_id;
                    context.say(&format!("{id}: the look-up has not checked the payment ({why})"));
                }
                return Ok((found, result?));
            }
            Some((permission, reply)) = permissions.recv() => {
                let file = folder.join("outcome");
                let outcome = script::run(context, run, &permission, &file, arrivals).await;
                let _ = reply.send(Ok(outcome.clone()));
                sent = Some((permission, outcome));
            }
            Some((question, reply)) = questions.recv() => {
                let file = folder.join("answer");
                let answer = look_up::run(context, run, &question, &file, arrivals).await;
                let _ = reply.send(answer.clone());
                match answer {
                    Ok(answer) => found = Some(answer),
                    Err(why) => failed_look_up = Some(why),
                }
            }
            () = impatience => break,
        }
    }
    Err(match sent {
        Some((permission, outcome)) => not_reported(run, permission.key(), &outcome, "interrupted"),
        None => Problem::failed("interrupted; the script was not run", ""),
    })
}

/// What a function of the client returns.
type Returned<R> = BoxFuture<'static, Result<R, Box<dyn Error + Send + Sync>>>;

/// The argument of a function of the client, and the sender of its result.
type Call<A, R> = (A, oneshot::Sender<Result<R, String>>);

/// Returns a function for the client, and the receiver of its calls.
fn hand_over<A, R: Send + 'static>() -> (
    impl Fn(A) -> Returned<R> + Clone,
    mpsc::Receiver<Call<A, R>>,
) {
    // The client awaits each result before its next call.
    let (calls, receiver) = mpsc::channel(1);
    let function = move |argument| -> Returned<R> {
        let (reply, result) = oneshot::channel();
        // A send fails only after the client's future is no longer polled.
        let _ = calls.try_send((argument, reply));
        Box::pin(async { Ok(result.await??) })
    };
    (function, receiver)
}

fn no_answer(run: &Run, why: &str) -> Problem {
    let id = &run.invoice_id;
    Problem::unknown(
        format!("{id}: the look-up has given no answer ({why}); the script was not run"),
        "nothing was charged; repeat once the look-up works",
    )
}

fn unfinished(run: &Run, error: ChargeError) -> Problem {
    match error {
        ChargeError::NotBegun(failure @ Failure::Unknown(_)) => Problem::unknown(
            format!(
                "the cluster has not answered, so the script was not run: {}",
                one_line(&failure)
            ),
            "repeat; `billingctl cluster status` shows how the nodes are",
        ),
        ChargeError::NotBegun(failure) => failure.into(),
        ChargeError::LookUpFailed(why) => no_answer(run, &why),
        ChargeError::NotReported {
            key,
            outcome,
            failure,
        } => not_reported(run, &key, &outcome, &one_line(&failure)),
        other => Problem::unknown(other.to_string(), explain(run)),
    }
}

fn not_reported(run: &Run, key: &str, outcome: &ChargeOutcome, why: &str) -> Problem {
    Problem::unknown(
        format!(
            "the cluster has not confirmed the outcome of attempt {key} ({why}): {}",
            outcome_text(outcome)
        ),
        format!("keep this message; {}", explain(run)),
    )
}

fn explain(run: &Run) -> String {
    let id = id_argument(&run.invoice_id);
    format!("see what to do: billingctl invoice explain {id}")
}

fn has_moved_money(found: &LookUpOutcome) -> bool {
    use LookUpOutcome::{All, Charged, InCurrency, Refunded, Returned};
    match found {
        All(all) => all.iter().any(Found::has_moved_money),
        InCurrency { outcome, .. } => has_moved_money(outcome),
        one => matches!(one, Charged { .. } | Returned { .. } | Refunded { .. }),
    }
}

/// Prints the result, and chooses the exit code.
fn conclude(
    context: &mut Context<'_, '_>,
    run: &Run,
    found: Option<&LookUpOutcome>,
    result: ChargeResult,
) -> Result<Exit, Problem> {
    if context.options.output != Format::Table {
        // `?` would turn a closed stdout into exit code 0, which means paid.
        let _ = context.print(card(&run.invoice_id, &result));
    }
    let next_step = next_step(&result);
    let ChargeResult { outcome, state, .. } = result;
    let attempt = outcome
        .as_ref()
        .map_or_else(|| "the script was not run".to_owned(), outcome_text);
    let looked_up = found.map_or_else(String::new, |found| {
        format!("the look-up has answered {}; ", answer_text(found))
    });
    let what = format!(
        "{}: {looked_up}{attempt}; {}{next_step}",
        run.invoice_id, state.message
    );
    match (state.reason(), outcome) {
        (ChargeReason::Paid, _) => {
            context.say(&what);
            Ok(Exit::Done)
        }
        // Not 1, at which a caller may dun the customer, and not 3, at which it may call a person.
        (ChargeReason::Pending, _) => {
            context.say(&what);
            Ok(Exit::Pending)
        }
        (ChargeReason::OutcomeUnknown, _) => Err(Problem::unknown(what, explain(run))),
        (ChargeReason::OtherAmount, None) => {
            let due = decimal(state.due_minor, run.currency.as_str());
            let next = if run.at_most.is_some() {
                "report each transfer and credit note that your code has booked, then repeat"
                    .to_owned()
            } else {
                format!("if your books agree, repeat with --amount {due}")
            };
            Err(Problem::refused(what, next))
        }
        // The look-up has found money, such as another amount or a return.
        (ChargeReason::NeedsPerson, None) if found.is_some_and(has_moved_money) => {
            Err(Problem::unknown(what, explain(run)))
        }
        (
            _,
            None | Some(ChargeOutcome::Declined { .. } | ChargeOutcome::DeclinedForGood { .. }),
        ) => Err(Problem::refused(what, "")),
        (_, Some(ChargeOutcome::NotSent { .. })) => Err(Problem::failed(what, "")),
        // Money has moved or may have moved, and the invoice is not paid.
        (_, Some(_)) => Err(Problem::unknown(what, explain(run))),
    }
}
