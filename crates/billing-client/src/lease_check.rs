//! Asks the cluster whether a lease is still held. A keep-alive does not tell: the session goes on
//! when an operator ends one of its leases.

use std::{sync::Arc, time::Duration};

use billing_env::{BootTime, within};
use billing_proto::Failure;
use billing_types::{FencingToken, InvoiceId, Rejection};

use crate::{
    client::Client,
    deadline::{Deadline, Loss},
    keeper::SessionState,
};

/// With the time for the response, the holder learns of the end within a third of the TTL.
const CHECKS_PER_TTL: u32 = 4;
/// The holder waits for the exact reason for at most this fraction of the TTL.
const REASON_WAITS_PER_TTL: u32 = 20;

/// The background task of one lease.
pub(crate) struct LeaseCheck {
    pub client: Client,
    pub session: Option<Arc<SessionState>>,
    pub deadline: Arc<Deadline>,
    pub invoice: InvoiceId,
    pub token: FencingToken,
    pub ttl: Duration,
    /// The lease was granted after this instant.
    pub requested_at: BootTime,
}

impl LeaseCheck {
    /// Reads the lease from the cluster at intervals, and marks it as lost once the cluster has
    /// ended it. Returns when the lease is lost.
    pub async fn run(self) {
        let session_lost = async {
            match &self.session {
                Some(session) => session.deadline.lost().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = self.deadline.lost() => {}
            _ = session_lost => {}
            () = self.ended() => self.report_end(),
        }
    }

    async fn ended(&self) {
        let clock = &self.client.inner.env.clock;
        let mut asked_at = self.requested_at;
        loop {
            let due_at = asked_at + self.ttl / CHECKS_PER_TTL;
            clock.sleep(due_at.since(clock.boottime())).await;
            asked_at = clock.boottime();
            // A failed read proves nothing, and the deadline still holds.
            if let Ok(lease) = self.client.get_lease(self.invoice.as_str(), false).await
                && lease.is_none_or(|lease| lease.token != self.token.0)
            {
                break;
            }
        }
        // If the whole session has ended, that is the reason to report.
        if let Some(session) = &self.session {
            let kept = self
                .client
                .keep_alive(session.id, self.client.time_limits());
            let kept = within(&**clock, self.ttl / REASON_WAITS_PER_TTL, kept).await;
            if let Some(Err(Failure::Rejected(rejection))) = kept {
                session.check_refusal(&rejection);
            }
        }
    }

    fn report_end(&self) {
        let session_loss = self
            .session
            .as_ref()
            .and_then(|session| session.deadline.loss());
        let invoice = self.invoice.clone();
        let token = self.token;
        let ended = Loss::Ended(Rejection::LeaseEnded { invoice, token });
        self.deadline.end(session_loss.unwrap_or(ended));
    }
}
