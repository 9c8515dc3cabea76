//! Counts the tasks that give leases back in the background, so that a process can wait for them
//! before it exits.

use std::{future::Future, sync::Arc, time::Duration};

use billing_env::{Clock, within};
use tokio::{runtime::Handle, sync::watch};

#[derive(Debug, Default)]
pub(crate) struct Background(Arc<watch::Sender<Count>>);

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    running: usize,
    /// These tasks gave up: their leases may stay held until the TTL ends.
    failed: usize,
}

impl Background {
    /// Spawns `task` and counts it. The task returns whether the lease is given back.
    pub fn spawn(&self, runtime: &Handle, task: impl Future<Output = bool> + Send + 'static) {
        self.0.send_modify(|count| count.running += 1);
        let count = self.0.clone();
        runtime.spawn(async move {
            let given_back = task.await;
            count.send_modify(|count| {
                count.running -= 1;
                count.failed += usize::from(!given_back);
            });
        });
    }

    pub async fn until_none_runs(&self) {
        // `wait_for` fails only without a sender, and `self` has it.
        let _ = self
            .0
            .subscribe()
            .wait_for(|count| count.running == 0)
            .await;
    }

    /// Waits until no task runs, for `limit` at most. False: one still runs, or any task so far has
    /// given up.
    pub async fn finished(&self, clock: &dyn Clock, limit: Duration) -> bool {
        let mut count = self.0.subscribe();
        let idle = count.wait_for(|count| count.running == 0);
        match within(clock, limit, idle).await {
            Some(Ok(count)) => count.failed == 0,
            Some(Err(_)) | None => false,
        }
    }
}
