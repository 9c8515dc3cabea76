//! Tells the cluster how this worker is set up, for `billingctl doctor`. No charge depends on it.

use std::sync::Arc;
use std::time::Duration;

use billing_access::Access;
use billing_client::v1;
use billing_env::within;

use crate::worker::Handle;

/// A node forgets a worker after three times as long.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(5);
/// How long the last announcement may delay the worker's exit.
const EXIT_WITHIN: Duration = Duration::from_millis(500);

pub struct Announcer {
    worker: Handle,
    worker_id: [u8; 16],
    holder: String,
    /// `None`: the worker has no API, or one that needs no token.
    callers: Option<Arc<Access>>,
}

impl Announcer {
    pub fn new(worker: Handle, holder: String, callers: Option<Arc<Access>>) -> Announcer {
        Announcer {
            worker_id: worker.client.env().random.id(),
            worker,
            holder,
            callers,
        }
    }

    /// Runs `work`, and announces the worker meanwhile if it has an API or a source.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        if self.worker.api.is_none() && self.worker.source.is_none() {
            return work.await;
        }
        let clock = &*self.worker.client.env().clock;
        let announcements = async {
            loop {
                self.announce(false).await;
                clock.sleep(ANNOUNCE_EVERY).await;
            }
        };
        let result = tokio::select! {
            biased;
            result = work => result,
            never = announcements => never,
        };
        within(clock, EXIT_WITHIN, self.announce(true)).await;
        result
    }

    async fn announce(&self, exits: bool) {
        let worker = &self.worker;
        let mut setup = v1::WorkerSetup {
            worker_id: self.worker_id.to_vec(),
            ..Default::default()
        };
        setup.holder.clone_from(&self.holder);
        setup.serves_api = worker.api.is_some();
        if let Some(callers) = &self.callers {
            setup.api_tokens_digest = callers.token_file().digest();
        }
        setup.source_unconfirmed = worker
            .source
            .as_ref()
            .is_some_and(|source| source.is_unconfirmed());
        let request = v1::AnnounceWorkerRequest {
            setup: Some(setup),
            exits,
        };
        // The run reports a cluster that does not answer.
        if let Err(failure) = worker.client.announce_worker(request).await {
            tracing::debug!(%failure, "cannot announce this worker");
        }
    }
}
