//! `billingctl bench`: measures how many leases a second a running cluster grants and takes back.
//! Uses random invoice ids, and leaves no lease behind.
//!
//! A *pair* is one acquire with its release.

use std::{sync::Arc, time::Duration};

use billing_client::{AcquireOptions, Failure, Session, SessionOptions, v1};
use billing_env::Env;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{context::Context, signals::Signals};
use crate::{
    args::{Bench, Mode},
    cluster::Cluster,
    failure::{Exit, Problem, one_line},
    output::{
        Card,
        json::{hex, object},
    },
    text::{self, tenths_of_ms},
};

/// If this process dies, its leases end after this time.
const TTL: Duration = Duration::from_secs(10);
/// How long a caller waits after a failed call. The client has retried the call by then.
const FAILED_PAUSE: Duration = Duration::from_millis(100);
/// How long callers may take to finish their last pair before their session is closed.
const LAST_PAIR: Duration = Duration::from_secs(2);
/// Pairs in one command with `--mode batch`.
const BATCH: u16 = 100;
/// A session keeps 1,024 answers, so this many callers never wait for one another.
const CALLERS_A_SESSION: u16 = 1_000;
const CALLERS_A_SESSION_BATCHED: u16 = 8;
/// The longest time that the histogram records. A pair that takes longer counts as this long.
const PAIR_US_MAX: u64 = 3_600_000_000;
const PROGRESS_EVERY: Duration = Duration::from_millis(500);
/// Random bytes of the prefix: enough that no other run or invoice has the same ids.
const PREFIX_BYTES: usize = 8;

/// The counters that all callers share.
struct Tally {
    /// The measurement has ended.
    stopped: bool,
    /// Microseconds from the request for a lease, or a batch of them, to the end of its release.
    rounds: Histogram<u64>,
    pairs: u64,
    /// Calls that failed after all retries.
    failed: u64,
    first_failure: Option<String>,
}

impl Tally {
    fn new() -> Result<Tally, Problem> {
        let rounds = Histogram::new_with_bounds(1, PAIR_US_MAX, 3)
            .map_err(|error| Problem::failed(format!("cannot measure: {error}"), ""))?;
        Ok(Tally {
            stopped: false,
            rounds,
            pairs: 0,
            failed: 0,
            first_failure: None,
        })
    }

    fn count(&mut self, round: &Result<u64, Failure>, took: Duration) {
        match round {
            // A pair that ended after the measurement does not count.
            _ if self.stopped => {}
            Ok(pairs) => {
                let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
                self.rounds.saturating_record(us);
                self.pairs += pairs;
            }
            Err(failure) => {
                self.failed += 1;
                self.first_failure.get_or_insert_with(|| one_line(failure));
            }
        }
    }

    fn progress(&self, elapsed: Duration) -> String {
        let rate = rate(self.pairs, elapsed);
        match self.failed {
            0 => format!("{rate:.0} pairs/s"),
            failed => format!("{rate:.0} pairs/s, {failed} failed"),
        }
    }
}

/// Opens sessions, lets the callers acquire and release until the time is up or a signal arrives,
/// and prints the rate and the latencies. Fails if no pair was completed.
pub async fn run(mut context: Context<'_, '_>, bench: Bench) -> Result<Exit, Problem> {
    let mut signals = Signals::listen()?;
    let mut random = [0; PREFIX_BYTES];
    context.env.random.fill(&mut random);
    let prefix = format!("bench-{}", hex(&random));
    let tally = Arc::new(Mutex::new(Tally::new()?));
    let piped;
    let cluster = match bench.mode {
        Mode::Unary => context.cluster,
        Mode::Pipeline | Mode::Batch => {
            piped = Cluster::new(context.options, context.env.clone(), false)?;
            &piped
        }
    };
    let a_session = match bench.mode {
        Mode::Unary | Mode::Pipeline => CALLERS_A_SESSION,
        Mode::Batch => CALLERS_A_SESSION_BATCHED,
    };
    let client = cluster.client().await?;
    let mut sessions = Vec::new();
    for _ in 0..bench.callers.div_ceil(a_session) {
        let options = SessionOptions::new("billingctl bench", TTL);
        sessions.push(client.open_session(options).await?);
    }
    // One round before the measurement opens the connection, and shows whether the cluster refuses.
    if let Err(failure) = round(&sessions[0], bench.mode, &format!("{prefix}-0")).await {
        close(&sessions).await;
        return Err(failure.into());
    }
    context.say(&format!(
        "{} for {}s, on invoice ids of their own: {prefix}-1 and so on; Ctrl-C ends it early",
        callers(bench.callers),
        bench.seconds
    ));
    let took = measure(
        &mut context,
        bench,
        &sessions,
        &tally,
        &prefix,
        &mut signals,
    )
    .await;
    let closed = close(&sessions).await;
    let counted = tally.lock();
    if counted.pairs > 0 {
        context.print(card(bench, took, &counted, prefix))?;
    }
    if let Some(first) = &counted.first_failure {
        let failed = counted.failed;
        context.say(&format!("! {failed} calls failed; the first: {first}"));
    }
    if let Some(failure) = closed {
        context.say(&format!(
            "! the leases that are left end within {}s: {failure}",
            TTL.as_secs()
        ));
    }
    if counted.pairs > 0 {
        return Ok(Exit::Done);
    }
    Err(match counted.first_failure {
        Some(_) => Problem::failed(
            "not one pair was measured",
            "`billingctl doctor` shows how the nodes are",
        ),
        None => Problem::failed(
            "nothing ended before the time was up",
            "more --seconds, or fewer --callers",
        ),
    })
}

/// Closes the sessions, which releases their leases. Returns an error if one could not be closed:
/// it then ends by its TTL.
async fn close(sessions: &[Session]) -> Option<Failure> {
    let mut failed = None;
    for session in sessions {
        failed = session.close().await.err().or(failed);
    }
    failed
}

/// Lets the callers run until the time is up or a signal arrives. Returns how long they ran.
async fn measure(
    context: &mut Context<'_, '_>,
    bench: Bench,
    sessions: &[Session],
    tally: &Arc<Mutex<Tally>>,
    prefix: &str,
    signals: &mut Signals,
) -> Duration {
    let env = context.env.clone();
    let clock = &*env.clock;
    let whole = Duration::from_secs(bench.seconds);
    let mut progress = context.progress(Some(ms(whole)));
    let begun_at = clock.monotonic();
    let mut callers = JoinSet::new();
    for nth in 1..=bench.callers {
        let session = &sessions[usize::from(nth) % sessions.len()];
        let env = env.clone();
        let session = session.clone();
        let tally = tally.clone();
        let invoice_id = format!("{prefix}-{nth}");
        callers.spawn(call(env, session, tally, bench.mode, invoice_id));
    }
    loop {
        let elapsed = clock.monotonic().since(begun_at);
        let left = whole.saturating_sub(elapsed);
        if left.is_zero() {
            break;
        }
        progress.update(ms(elapsed), &tally.lock().progress(elapsed));
        tokio::select! {
            biased;
            _ = signals.next() => break,
            _ = sessions[0].lost() => break,
            () = clock.sleep(left.min(PROGRESS_EVERY)) => {}
        }
    }
    tally.lock().stopped = true;
    let took = clock.monotonic().since(begun_at);
    progress.finish();
    tokio::select! {
        biased;
        () = async { while callers.join_next().await.is_some() {} } => {}
        () = clock.sleep(LAST_PAIR) => {}
    }
    took
}

/// Acquires and releases in a loop until the measurement ends.
async fn call(
    env: Env,
    session: Session,
    tally: Arc<Mutex<Tally>>,
    mode: Mode,
    invoice_id: String,
) {
    while !tally.lock().stopped {
        let asked_at = env.clock.monotonic();
        let done = round(&session, mode, &invoice_id).await;
        let took = env.clock.monotonic().since(asked_at);
        tally.lock().count(&done, took);
        if done.is_err() && !tally.lock().stopped {
            env.clock.sleep(FAILED_PAUSE).await;
        }
    }
}

/// Acquires and releases one lease, or a batch. Returns the number of pairs.
async fn round(session: &Session, mode: Mode, invoice_id: &str) -> Result<u64, Failure> {
    match mode {
        Mode::Unary | Mode::Pipeline => {
            let guard = session
                .acquire(invoice_id, AcquireOptions::default())
                .await?;
            guard.release().await?;
            Ok(1)
        }
        Mode::Batch => batch(session, invoice_id).await,
    }
}

async fn batch(session: &Session, invoice_id: &str) -> Result<u64, Failure> {
    let ids: Vec<String> = (0..BATCH)
        .map(|nth| format!("{invoice_id}-{nth}"))
        .collect();
    let acquired = session
        .acquire_each(&ids, AcquireOptions::default())
        .await?;
    let mut items = Vec::with_capacity(acquired.len());
    for guard in acquired {
        let guard = guard?;
        items.push(v1::ReleaseLeaseRequest {
            invoice_id: guard.invoice_id().to_owned(),
            token: guard.token().0,
            ..Default::default()
        });
        // Released below with the others. If that fails, the lease ends with the session.
        guard.settled();
    }
    let count = items.len() as u64;
    for released in session.client().release_leases(items).await? {
        released?;
    }
    Ok(count)
}

fn card(bench: Bench, took: Duration, counted: &Tally, prefix: String) -> Card {
    let mode = match bench.mode {
        Mode::Unary => "unary",
        Mode::Pipeline => "pipeline",
        Mode::Batch => "batch",
    };
    let pairs = counted.pairs;
    let failed = counted.failed;
    let seconds = took.as_secs_f64();
    let pairs_per_second = rate(pairs, took);
    let [p50_us, p99_us, p999_us] =
        [0.5, 0.99, 0.999].map(|quantile| counted.rounds.value_at_quantile(quantile));
    let max_us = counted.rounds.max();
    let by = callers(bench.callers);
    Card {
        lines: vec![
            ("pairs/s", format!("{pairs_per_second:.0}")),
            (
                "pairs",
                format!("{pairs} in {seconds:.1}s, by {by}, {mode}"),
            ),
            ("p50", tenths_of_ms(p50_us)),
            ("p99", tenths_of_ms(p99_us)),
            ("p99.9", tenths_of_ms(p999_us)),
            ("max", tenths_of_ms(max_us)),
            (
                "failed",
                match failed {
                    0 => String::new(),
                    failed => failed.to_string(),
                },
            ),
        ],
        name: format!("{pairs_per_second:.0}"),
        json: object! {
            mode, callers: u32::from(bench.callers), seconds, pairs, pairs_per_second, p50_us, p99_us,
            p999_us, max_us, failed, prefix,
        },
    }
}

fn callers(count: u16) -> String {
    text::counted(u64::from(count), "caller")
}

fn rate(pairs: u64, took: Duration) -> f64 {
    if took.is_zero() {
        0.0
    } else {
        pairs as f64 / took.as_secs_f64()
    }
}

fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_of_any_length_is_recorded() {
        let mut tally = Tally::new().expect("the bounds are valid");
        for us in [0, 400, 90_000, u64::MAX] {
            tally.count(&Ok(1), Duration::from_micros(us));
        }
        let rounds = &tally.rounds;
        assert_eq!(rounds.len(), 4);
        assert!((400..=401).contains(&rounds.value_at_quantile(0.5)));
        assert!(rounds.max() >= PAIR_US_MAX);
    }
}
