//! Reads the audit log as one stream. If its node fails, the stream continues at another one after
//! the last record that arrived. Does not check the hash chain.

use billing_proto::{
    Failure,
    v1::{self, cluster_service_client::ClusterServiceClient},
};
use futures::Stream;
use tonic::Streaming;

use crate::{
    calls::{BoxedCall, Repeat},
    client::Client,
    unary::missing,
    wait::received_within,
};

/// The reader gets an error when more streams than this break in a row without sending a record.
const BREAKS_MAX: u32 = 3;

struct AuditLogReader {
    client: Client,
    from_index: u64,
    /// Records still to read; `None`: all.
    left: Option<u64>,
    stream: Option<Streaming<v1::ReadAuditLogResponse>>,
    breaks: u32,
}

impl Client {
    /// Streams the audit records from `from_index` on (0: from the oldest), up to the newest one.
    /// `limit`: how many at most; 0: all. A stream that breaks is reopened after its last record,
    /// up to three times in a row.
    pub fn read_audit_log(
        &self,
        from_index: u64,
        limit: u64,
    ) -> impl Stream<Item = Result<v1::AuditRecord, Failure>> + Send + use<> {
        let left = (limit != 0).then_some(limit);
        let reader = AuditLogReader {
            client: self.clone(),
            from_index,
            left,
            stream: None,
            breaks: 0,
        };
        futures::stream::try_unfold(reader, |mut reader| async move {
            let record = reader.next().await.map_err(Failure::of_read)?;
            Ok(record.map(|record| (record, reader)))
        })
    }
}

impl AuditLogReader {
    async fn next(&mut self) -> Result<Option<v1::AuditRecord>, Failure> {
        if self.left == Some(0) {
            return Ok(None);
        }
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(
                    self.client
                        .open_audit_log(self.from_index, self.left.unwrap_or(0))
                        .await?
                        .value,
                ),
            };
            let clock = &*self.client.inner.env.clock;
            let timeout = self.client.inner.attempt;
            match received_within(clock, timeout, "no record", stream.message()).await {
                Ok(None) => return Ok(None),
                Ok(Some(message)) => {
                    let record = message.record.ok_or_else(|| missing("record"))?;
                    // A faulty node may send the highest index: do not overflow.
                    self.from_index = record.index.saturating_add(1);
                    self.left = self.left.map(|left| left.saturating_sub(1));
                    self.breaks = 0;
                    return Ok(Some(record));
                }
                Err(status) => {
                    self.stream = None;
                    self.breaks += 1;
                    let failure = Failure::from(status);
                    if self.breaks > BREAKS_MAX || failure.rejection().is_some() {
                        return Err(failure);
                    }
                }
            }
        }
    }
}

impl Client {
    fn open_audit_log(
        &self,
        from_index: u64,
        limit: u64,
    ) -> BoxedCall<'_, Streaming<v1::ReadAuditLogResponse>> {
        let send = |channel, request| async move {
            ClusterServiceClient::new(channel)
                .read_audit_log(request)
                .await
        };
        let request = v1::ReadAuditLogRequest { from_index, limit };
        let limits = self.time_limits();
        Box::pin(self.call_with("ReadAuditLog", Repeat::Freely, limits, request, send))
    }
}
