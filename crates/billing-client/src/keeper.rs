//! What all handles of a session share, and its two background tasks: one keeps the session alive,
//! the other gives leases back. Both end when the session is lost, since its leases end with it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use billing_env::{BootTime, within};
use billing_proto::Failure;
use billing_types::{
    FencingToken, Rejection, SessionId,
    limits::{ANSWERS_KEPT_MAX, LEASES_PER_SESSION_MAX},
};
use tokio::sync::mpsc;

use crate::{
    access::is_denied,
    calls::TimeLimits,
    client::Client,
    deadline::{Deadline, Loss},
    leases::{by_seq, by_token},
    rest::{self, Rest},
    seqs::Seqs,
};

/// Room for every lease of a session and every unanswered request at once. A lease that does not
/// fit stays held until the session ends.
const GIVE_BACKS_QUEUED_MAX: usize = LEASES_PER_SESSION_MAX + ANSWERS_KEPT_MAX;
/// Items of one ReleaseLeases call. Far fewer than a message may hold, so that a repeat is cheap.
const GIVE_BACKS_BATCHED_MAX: usize = 256;
/// Two of three keep-alives may fail before the session is lost.
const KEEP_ALIVES_PER_TTL: u32 = 3;
/// Each keep-alive has time for two attempts, so that a dead node costs one attempt and not the
/// session.
const ATTEMPTS_PER_TTL: u32 = 6;
/// How long the background tries to close an unused session. If it fails, the session ends by its
/// TTL.
const CLOSE_TRIED_FOR: Duration = Duration::from_secs(5);
/// The pause before leases are given back again after a failure.
const GIVE_BACK_PAUSE: Duration = Duration::from_millis(250);

/// What the background task takes back.
#[derive(Debug)]
pub(crate) enum GiveBack {
    Lease {
        invoice_id: String,
        token: FencingToken,
    },
    /// A request whose response was lost: its lease, or its place in the queue.
    Request { seq: u64 },
}

/// Held by the application's sessions and leases. The background tasks hold only the state, so that
/// they notice when the last handle is dropped.
pub(crate) struct SessionHandle {
    pub state: Arc<SessionState>,
    give_backs: mpsc::Sender<GiveBack>,
}

pub(crate) struct SessionState {
    pub client: Client,
    pub id: SessionId,
    pub holder: String,
    pub ttl: Duration,
    pub deadline: Deadline,
    pub seqs: Seqs,
    pub rest: Rest,
    /// The cluster has confirmed that the session is closed.
    pub closed: AtomicBool,
}

impl SessionHandle {
    /// Starts the background tasks of a session that was opened by a request sent at `opened_at`.
    /// One sends keep-alives. The other gives leases back, and closes the session when the last
    /// handle is dropped.
    pub fn start(state: SessionState, opened_at: BootTime) -> Arc<SessionHandle> {
        let (give_backs, inbox) = mpsc::channel(GIVE_BACKS_QUEUED_MAX);
        let state = Arc::new(state);
        tokio::spawn(keep_alive(state.clone(), opened_at));
        tokio::spawn(give_back(state.clone(), inbox));
        Arc::new(SessionHandle { state, give_backs })
    }

    /// Queues the item for the background task that gives leases back. If the queue is full, the
    /// lease is held until its session ends. Does nothing if the session is lost.
    pub fn give_back(&self, item: GiveBack) {
        if self.state.deadline.loss().is_some() {
            return; // Its leases end with the session.
        }
        if let Err(error) = self.give_backs.try_send(item) {
            tracing::warn!(session = %self.state.id, %error, "a lease is held until its session ends");
        }
    }
}

impl SessionState {
    /// Marks the session as lost if the rejection says that it has ended or is unknown. Other
    /// rejections are about a lease or an invoice, and change nothing.
    pub fn check_refusal(&self, rejection: &Rejection) {
        if let Rejection::SessionEnded { session } | Rejection::SessionNotFound { session } =
            rejection
            && *session == self.id
        {
            self.deadline.end(Loss::Ended(rejection.clone()));
        }
    }
}

async fn keep_alive(state: Arc<SessionState>, opened_at: BootTime) {
    let env = &state.client.inner.env;
    let mut last_at = opened_at;
    loop {
        tokio::select! {
            biased;
            _ = state.deadline.lost() => return,
            () = until_keep_alive_is_due(&state, last_at) => {}
        }
        let limits = TimeLimits {
            call: state.deadline.remaining(),
            attempt: state.ttl / ATTEMPTS_PER_TTL,
            hurries: true,
            is_own_charge: false,
            needs_ledger: false,
            waits_for_room: false,
        };
        let renewed = tokio::select! {
            biased;
            _ = state.deadline.lost() => return,
            renewed = state.client.keep_alive(state.id, limits) => renewed,
        };
        match renewed {
            Ok(reply) => {
                last_at = reply.sent_at;
                state.deadline.extend(reply.sent_at, state.ttl);
            }
            Err(Failure::Rejected(rejection)) => {
                tracing::warn!(session = %state.id, %rejection, "keep-alive refused");
                state.check_refusal(&rejection);
                last_at = env.clock.boottime();
            }
            Err(failure) if is_denied(&failure) => {
                tracing::warn!(session = %state.id, %failure, "keep-alive denied");
                last_at = env.clock.boottime();
            }
            Err(failure @ (Failure::NotApplied(_) | Failure::Unknown(_))) => {
                tracing::warn!(session = %state.id, %failure, "keep-alive failed");
                // The next one follows at once, since the call has used the time until then. The
                // pause is for a call that failed immediately.
                tokio::select! {
                    biased;
                    _ = state.deadline.lost() => return,
                    () = env.clock.sleep(state.ttl / (ATTEMPTS_PER_TTL * 10)) => {}
                }
            }
        }
    }
}

/// Waits until the keep-alive after that of `last_at` is due. A rest postpones it.
async fn until_keep_alive_is_due(state: &SessionState, last_at: BootTime) {
    let clock = &*state.client.inner.env.clock;
    let left_of = |interval: Duration| interval.saturating_sub(clock.boottime().since(last_at));
    clock.sleep(left_of(state.ttl / KEEP_ALIVES_PER_TTL)).await;
    let rest_max = left_of(rest::keep_alive_interval(state.ttl));
    if !rest_max.is_zero() {
        within(clock, rest_max, state.rest.until_ended()).await;
    }
}

/// Gives items back in batches, each until the cluster has confirmed it or the session is lost.
/// Closes the session when the last handle is dropped.
async fn give_back(state: Arc<SessionState>, mut inbox: mpsc::Receiver<GiveBack>) {
    let mut batch = Vec::with_capacity(GIVE_BACKS_BATCHED_MAX);
    loop {
        tokio::select! {
            biased;
            _ = state.deadline.lost() => return,
            received = inbox.recv_many(&mut batch, GIVE_BACKS_BATCHED_MAX) => {
                if received == 0 {
                    close(&state).await;
                    return;
                }
            }
        }
        tokio::select! {
            biased;
            _ = state.deadline.lost() => return,
            () = give_batch_back(&state, &mut batch) => {}
        }
    }
}

async fn give_batch_back(state: &SessionState, batch: &mut Vec<GiveBack>) {
    while !batch.is_empty() {
        let requests = batch
            .iter()
            .map(|item| match item {
                GiveBack::Lease { invoice_id, token } => by_token(invoice_id, *token),
                GiveBack::Request { seq } => by_seq(state.id, *seq),
            })
            .collect();
        match state.client.release_leases(requests).await {
            Ok(results) => {
                let mut results = results.into_iter();
                batch.retain(|item| match results.next() {
                    Some(Ok(_)) => {
                        given_back(state, item);
                        false
                    }
                    // The cluster holds nothing that could be released.
                    Some(Err(Failure::Rejected(rejection))) => {
                        tracing::debug!(session = %state.id, %rejection, ?item, "nothing to release");
                        state.check_refusal(&rejection);
                        given_back(state, item);
                        false
                    }
                    Some(Err(Failure::NotApplied(_) | Failure::Unknown(_))) | None => true,
                });
            }
            // The same batch would be refused again.
            Err(Failure::Rejected(rejection)) => {
                tracing::warn!(session = %state.id, %rejection, count = batch.len(), "leases are held until their session ends");
                state.check_refusal(&rejection);
                batch.iter().for_each(|item| given_back(state, item));
                batch.clear();
            }
            Err(failure @ (Failure::NotApplied(_) | Failure::Unknown(_))) => {
                tracing::debug!(session = %state.id, %failure, count = batch.len(), "leases not released yet");
            }
        }
        if !batch.is_empty() {
            state.client.inner.env.clock.sleep(GIVE_BACK_PAUSE).await;
        }
    }
}

fn given_back(state: &SessionState, item: &GiveBack) {
    match item {
        GiveBack::Lease { .. } => {}
        GiveBack::Request { seq } => state.seqs.done(*seq),
    }
}

async fn close(state: &SessionState) {
    state.deadline.end(Loss::GivenUp);
    if state.closed.load(Ordering::Relaxed) {
        return;
    }
    let clock = &*state.client.inner.env.clock;
    let closing = state.client.close_session(state.id);
    match within(clock, CLOSE_TRIED_FOR, closing).await {
        Some(Ok(_)) => {}
        Some(Err(failure)) => {
            tracing::debug!(session = %state.id, %failure, "not closed; it ends by its TTL");
        }
        None => tracing::debug!(session = %state.id, "not closed in time; it ends by its TTL"),
    }
}
