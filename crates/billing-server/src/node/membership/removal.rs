//! How a node learns that it was removed from the cluster.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Notify, watch};

/// Signs that this node may have been removed, and whether another member has confirmed it.
#[derive(Debug, Default)]
pub(crate) struct RemovalWatch {
    removed: watch::Sender<Option<String>>,
    appends: AtomicU64,
    /// Notified when a leader says that it has removed this node. The node then asks every member.
    pub removal_notice: Notify,
}

impl RemovalWatch {
    /// Counts an append request from a leader.
    pub fn count_append(&self) {
        self.appends.fetch_add(1, Ordering::Relaxed);
    }

    /// Append requests received, heartbeats among them: it grows while a leader sends to this node.
    pub fn appends(&self) -> u64 {
        self.appends.load(Ordering::Relaxed)
    }

    /// Records and logs that another member has answered that this node was removed, which wakes
    /// [`RemovalWatch::removed`]. Only the first reason is kept.
    pub fn was_removed(&self, why: &str) {
        let news = self.removed.send_if_modified(|removed| {
            let news = removed.is_none();
            removed.get_or_insert_with(|| why.to_owned());
            news
        });
        if news {
            tracing::error!(reason = why, "this node was removed from the cluster");
        }
    }

    /// Resolves with the reason once this node was removed.
    pub async fn removed(&self) -> String {
        let mut removed = self.removed.subscribe();
        match removed.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            // The sender lives in self.
            Err(_) => std::future::pending().await,
        }
    }
}

/// The answer to a call from a node that was removed.
pub(crate) fn removed_message(node: u64) -> String {
    format!(
        "node {node} was removed from the cluster, and its id is never used again: do not start it again; to use the machine, \
         delete its data folder and run `billingd join` under a new id"
    )
}
