//! Keeps very many sessions alive, with a keep-alive every third of the TTL and many sessions to a
//! stream. A keep-alive is timed from the moment when it was due: time that it waits to be sent
//! counts, because the server may be the reason.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use billing_proto::v1::{self, keep_alive_response};
use billing_testkit::harness::wait_until;
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    load::spawn_thread,
    stats::{Latencies, Percentiles},
    wire::{self, Session},
};

/// Sessions that one connection opens at the same time.
const OPENING_MAX: usize = 32;
const OPENED_WITHIN: Duration = Duration::from_secs(3_600);
/// Keep-alives that wait to be sent on one connection.
const BEATS_QUEUED: usize = 1_024;
const STREAMS: usize = 8;

/// Keeps sessions alive on a thread of its own until it is stopped or dropped.
pub struct Keepers {
    tally: Arc<Mutex<Tally>>,
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<Result<()>>,
}

struct Tally {
    opened: usize,
    /// Keep-alives that were refused because the session had ended.
    lost: u64,
    beats: Latencies,
}

impl Keepers {
    /// Opens `count` sessions and keeps them alive. Returns when all are open.
    pub async fn start(endpoint: &str, count: usize, ttl: Duration) -> Result<Keepers> {
        let tally = Arc::new(Mutex::new(Tally {
            opened: 0,
            lost: 0,
            beats: Latencies::new()?,
        }));
        let (stop, stopped) = oneshot::channel();
        let (endpoint, theirs) = (endpoint.to_owned(), tally.clone());
        let mut ended = spawn_thread("keepers", move || async move {
            let numbers = |stream| Vec::from_iter((stream..count).step_by(STREAMS));
            let streams = (0..STREAMS).map(|stream| keep(&endpoint, numbers(stream), ttl, &theirs));
            tokio::select! {
                failed = try_join_all(streams) => failed.map(drop),
                _ = stopped => Ok(()),
            }
        })?;
        wait_until("all sessions are open", OPENED_WITHIN, async || {
            ended.try_recv().unwrap_or(Ok(()))?;
            Ok(tally.lock().opened == count)
        })
        .await?;
        Ok(Keepers { tally, stop, ended })
    }

    /// The latencies of the keep-alives that were answered since the last call.
    pub fn take_latencies(&self) -> Result<Percentiles> {
        Ok(std::mem::replace(&mut self.tally.lock().beats, Latencies::new()?).figures())
    }

    /// Stops the keep-alives, and returns how many were refused.
    pub async fn stop(self) -> Result<u64> {
        drop(self.stop);
        self.ended.await.context("the keepers panicked")??;
        Ok(self.tally.lock().lost)
    }
}

/// Opens the sessions with these numbers, and keeps them alive over one stream until it fails. The
/// tag of a keep-alive is the microsecond in which it was due.
async fn keep(
    endpoint: &str,
    numbers: Vec<usize>,
    ttl: Duration,
    tally: &Mutex<Tally>,
) -> Result<()> {
    let (leases, began, every) = (wire::connect(endpoint).await?, Instant::now(), ttl / 3);
    let (beats, outgoing) = mpsc::channel(BEATS_QUEUED);
    let mut answers = leases
        .clone()
        .keep_alive(ReceiverStream::new(outgoing))
        .await?
        .into_inner();
    // Holds each session once, in the order in which they are due.
    let (schedule, mut due) = mpsc::channel(numbers.len());
    let open = async |number| {
        let session = Session::open(&mut leases.clone(), &format!("crowd-{number}"), ttl).await?;
        tally.lock().opened += 1;
        anyhow::Ok(schedule.try_send((began.elapsed() + every, session.id))?)
    };
    let open_all = stream::iter(numbers)
        .map(open)
        .buffer_unordered(OPENING_MAX);
    let send = async {
        while let Some((at, id)) = due.recv().await {
            tokio::time::sleep_until((began + at).into()).await;
            let (tag, session_id) = (u64::try_from(at.as_micros())?, id.clone());
            beats.send(v1::KeepAliveRequest { tag, session_id }).await?;
            schedule.try_send((at + every, id))?;
        }
        Ok(())
    };
    let hear = async {
        while let Some(answer) = answers.message().await? {
            let (mut tally, due) = (tally.lock(), Duration::from_micros(answer.tag));
            tally.lost += u64::from(!is_kept(&answer));
            tally.beats.record(began.elapsed().saturating_sub(due));
        }
        bail!("the keep-alive stream ended")
    };
    let ((), (), ()) = tokio::try_join!(open_all.try_collect(), send, hear)?;
    Ok(())
}

/// Whether the session was still alive.
pub fn is_kept(answer: &v1::KeepAliveResponse) -> bool {
    matches!(answer.result, Some(keep_alive_response::Result::Session(_)))
}
