//! Keeps very many sessions alive, with a keep-alive every third of the TTL and many sessions to a
//! stream. A keep-alive is timed from the moment when it was due: time that it waits to be sent
//! counts, because the server may be the reason.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use billing_proto::v1::{self, keep_alive_response};
use futures::{StreamExt, future::try_join_all, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::{
    load::spawn_thread,
    stats::Latencies,
    wire::{self, Leases, Session},
};

/// Sessions that one connection opens at the same time.
const OPENING_MAX: usize = 32;
/// Keep-alives that wait to be sent on one connection.
const BEATS_QUEUED: usize = 1_024;
const STREAMS: usize = 8;

/// Keeps sessions alive on a thread of its own until it is stopped or dropped.
pub struct KeepAliveThread {
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    ended: oneshot::Receiver<Result<()>>,
}

struct Shared {
    ttl: Duration,
    opened: AtomicU64,
    kept: Mutex<KeepAliveResults>,
}

/// Results of all keep-alives.
#[derive(Default)]
pub struct KeepAliveResults {
    /// The name of each phase, which is the other load meanwhile, and the latencies of its
    /// keep-alives ("beats").
    pub beats: Vec<(&'static str, Latencies)>,
    /// Keep-alives that were refused because the session had ended.
    pub lost: u64,
}

impl KeepAliveThread {
    /// Opens `count` sessions and keeps them alive. Returns when all are open.
    pub async fn start(endpoint: &str, count: usize, ttl: Duration) -> Result<KeepAliveThread> {
        let beats = vec![("while the sessions are opened", Latencies::default())];
        let shared = Arc::new(Shared {
            ttl,
            opened: AtomicU64::new(0),
            kept: Mutex::new(KeepAliveResults { beats, lost: 0 }),
        });
        let (stop, stopped) = watch::channel(false);
        let endpoint = endpoint.to_owned();
        let theirs = shared.clone();
        let ended = spawn_thread("keepers", move || async move {
            let streams = (0..STREAMS).map(|stream| {
                let share = count * (stream + 1) / STREAMS - count * stream / STREAMS;
                keep(&endpoint, stream, share, &theirs, stopped.clone())
            });
            try_join_all(streams).await?;
            Ok(())
        })?;
        let mut keepers = KeepAliveThread {
            shared,
            stop,
            ended,
        };
        while keepers.shared.opened.load(Ordering::Relaxed) < count as u64 {
            tokio::select! {
                ended = &mut keepers.ended => {
                    ended.context("the keepers panicked")??;
                    anyhow::bail!("the keepers ended");
                }
                () = tokio::time::sleep(Duration::from_millis(50)) => {}
            }
        }
        Ok(keepers)
    }

    /// Counts keep-alives that become due from now on under `phase`.
    pub fn enter(&self, phase: &'static str) {
        let mut kept = self.shared.kept.lock();
        kept.beats.push((phase, Latencies::default()));
    }

    /// Stops the keep-alives.
    pub async fn stop(self) -> Result<KeepAliveResults> {
        self.stop.send_replace(true);
        self.ended.await.context("the keepers panicked")??;
        Ok(std::mem::take(&mut *self.shared.kept.lock()))
    }
}

/// A keep-alive that is not answered yet.
#[derive(Clone, Copy)]
struct PendingKeepAlive {
    due: Instant,
    /// The position in [`KeepAliveResults::beats`].
    phase: usize,
}

/// The sessions of one stream.
#[derive(Default)]
struct StreamSessions {
    ids: Vec<Vec<u8>>,
    /// By session.
    unanswered: Vec<Option<PendingKeepAlive>>,
    /// The next keep-alives, in the order in which they are due.
    due: VecDeque<(Instant, usize)>,
}

async fn keep(
    endpoint: &str,
    stream: usize,
    count: usize,
    shared: &Shared,
    mut stopped: watch::Receiver<bool>,
) -> Result<()> {
    let mut leases = wire::connect(endpoint).await?;
    let (beats, outgoing) = mpsc::channel(BEATS_QUEUED);
    let mut answers = leases
        .keep_alive(ReceiverStream::new(outgoing))
        .await?
        .into_inner();
    let mut hearts = StreamSessions::default();
    let mut opening = FuturesUnordered::new();
    let mut asked = 0;
    let every = shared.ttl / 3;
    loop {
        while asked < count && opening.len() < OPENING_MAX {
            let mut leases = leases.clone();
            let holder = format!("crowd-{stream}-{asked}");
            opening.push(async move { Session::open(&mut leases, &holder, shared.ttl).await });
            asked += 1;
        }
        let now = Instant::now();
        let next = hearts.due.front().map_or(now + every, |(due, _)| *due);
        let is_due = next <= now;
        tokio::select! {
            biased;
            _ = stopped.wait_for(|stop| *stop) => return Ok(()),
            answer = answers.message() => {
                let answer = answer?.context("the keep-alive stream ended")?;
                hearts.answered(answer, shared)?;
            }
            place = beats.reserve(), if is_due => {
                let place = place.ok().context("the keep-alive stream ended")?;
                if let Some(beat) = hearts.next(every, shared) {
                    place.send(beat);
                }
            }
            Some(opened) = opening.next() => {
                let opened: Session = opened?;
                hearts.ids.push(opened.id);
                hearts.unanswered.push(None);
                hearts.due.push_back((Instant::now() + every, hearts.ids.len() - 1));
                shared.opened.fetch_add(1, Ordering::Relaxed);
            }
            () = tokio::time::sleep_until(next.into()), if !is_due => {}
        }
    }
}

impl StreamSessions {
    /// Returns the next keep-alive to send. `None` when the session's last one is still unanswered;
    /// that one continues to be timed.
    fn next(&mut self, every: Duration, shared: &Shared) -> Option<v1::KeepAliveRequest> {
        let (due, session) = self.due.pop_front()?;
        self.due.push_back((due + every, session));
        if self.unanswered[session].is_some() {
            return None;
        }
        let phase = shared.kept.lock().beats.len() - 1;
        self.unanswered[session] = Some(PendingKeepAlive { due, phase });
        Some(v1::KeepAliveRequest {
            tag: session as u64,
            session_id: self.ids[session].clone(),
        })
    }

    fn answered(&mut self, answer: v1::KeepAliveResponse, shared: &Shared) -> Result<()> {
        let session = usize::try_from(answer.tag)?;
        let beat = self
            .unanswered
            .get_mut(session)
            .and_then(Option::take)
            .context("an answer to no beat")?;
        let mut kept = shared.kept.lock();
        match answer.result.context("an answer without a result")? {
            keep_alive_response::Result::Session(_) => {}
            keep_alive_response::Result::Error(_) => kept.lost += 1,
        }
        kept.beats[beat.phase].1.record(beat.due.elapsed());
        Ok(())
    }
}

/// Sends one keep-alive for each of `sessions` at once. Returns when each was sent.
pub async fn last_beats(leases: &mut Leases, sessions: &[Session]) -> Result<Vec<Instant>> {
    let (beats, outgoing) = mpsc::channel(BEATS_QUEUED);
    let mut answers: Streaming<v1::KeepAliveResponse> = leases
        .keep_alive(ReceiverStream::new(outgoing))
        .await?
        .into_inner();
    let send = async {
        let mut sent = Vec::with_capacity(sessions.len());
        for (tag, session) in (0_u64..).zip(sessions) {
            sent.push(Instant::now());
            let beat = v1::KeepAliveRequest {
                tag,
                session_id: session.id.clone(),
            };
            beats
                .send(beat)
                .await
                .ok()
                .context("the keep-alive stream ended")?;
        }
        anyhow::Ok(sent)
    };
    let hear = async {
        for _ in sessions {
            let answer = answers
                .message()
                .await?
                .context("the keep-alive stream ended")?;
            if let Some(keep_alive_response::Result::Error(error)) = answer.result {
                anyhow::bail!("refused: {}", error.message);
            }
        }
        anyhow::Ok(())
    };
    let (sent, ()) = futures::future::try_join(send, hear).await?;
    Ok(sent)
}
