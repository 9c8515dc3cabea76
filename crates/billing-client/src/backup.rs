//! Streams a backup of the ledger from one node. Does not verify it: `billing_proto::backup` does.

use billing_proto::{
    Failure,
    v1::{self, cluster_service_client::ClusterServiceClient},
};
use tonic::Streaming;

use crate::{
    calls::{BoxedCall, Repeat},
    client::Client,
    wait::received_within,
};

impl Client {
    /// Begins a backup of the whole ledger, as one node has applied it.
    pub async fn backup(&self) -> Result<Backup, Failure> {
        let parts = self.open_backup().await.map_err(Failure::of_read)?.value;
        Ok(Backup {
            client: self.clone(),
            parts,
        })
    }

    fn open_backup(&self) -> BoxedCall<'_, Streaming<v1::BackupResponse>> {
        let send = |channel, request| async move {
            ClusterServiceClient::new(channel).backup(request).await
        };
        let request = v1::BackupRequest {};
        Box::pin(self.call_with("Backup", Repeat::Freely, self.time_limits(), request, send))
    }
}

/// The parts of a backup, in order. After an error begin a new backup: another node's parts do not
/// continue this one.
pub struct Backup {
    client: Client,
    parts: Streaming<v1::BackupResponse>,
}

impl Backup {
    /// The next part; `None` at the end of the stream. The backup is complete only if the last part
    /// was its trailer.
    pub async fn next(&mut self) -> Result<Option<v1::BackupResponse>, Failure> {
        let clock = &*self.client.inner.env.clock;
        let timeout = self.client.inner.attempt;
        let part = self.parts.message();
        let part = received_within(clock, timeout, "no part of the backup", part).await;
        part.map_err(|status| Failure::from(status).of_read())
    }
}
