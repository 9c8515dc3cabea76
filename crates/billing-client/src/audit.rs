//! Reads the audit log as one stream. If its node fails, the stream continues at another one after
//! the last record that arrived. Does not check the hash chain.

use std::time::Duration;

use billing_env::MonoTime;
use billing_proto::{
    Failure,
    v1::{self, cluster_service_client::ClusterServiceClient},
};
use futures::Stream;
use tonic::Streaming;

use crate::{
    calls::{BoxedCall, Repeat, TimeLimits},
    client::Client,
    unary::missing,
    wait::{BackOff, received_within},
};

struct AuditLogReader {
    client: Client,
    from_index: u64,
    /// Records still to read; `None`: all.
    left: Option<u64>,
    stream: Option<Streaming<v1::ReadAuditLogResponse>>,
}

impl Client {
    /// Streams the audit records from `from_index` on (0: from the oldest), up to the newest one.
    /// `limit`: how many at most; 0: all. A stream that breaks is reopened after its last record.
    /// The reader gets an error if no further record arrives within the client's deadline after
    /// the first break.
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
        let mut limits = self.client.time_limits();
        let mut broken_at: Option<MonoTime> = None;
        let mut back_off = BackOff::default();
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(
                    self.client
                        .open_audit_log(self.from_index, self.left.unwrap_or(0), limits)
                        .await?
                        .value,
                ),
            };
            let clock = &*self.client.inner.env.clock;
            let timeout = limits.attempt;
            match received_within(clock, timeout, "no record", stream.message()).await {
                Ok(None) => return Ok(None),
                Ok(Some(message)) => {
                    let record = message.record.ok_or_else(|| missing("record"))?;
                    // A faulty node may send the highest index: do not overflow.
                    self.from_index = record.index.saturating_add(1);
                    self.left = self.left.map(|left| left.saturating_sub(1));
                    return Ok(Some(record));
                }
                Err(status) => {
                    self.stream = None;
                    let failure = Failure::from(status);
                    // The first break is usually the only one, so no pause follows it.
                    let pause = match broken_at {
                        None => Duration::ZERO,
                        Some(_) => back_off.next(&*self.client.inner.env.random, false),
                    };
                    let now = clock.monotonic();
                    let spent = now.since(*broken_at.get_or_insert(now)) + pause;
                    limits.call = self.client.inner.deadline.saturating_sub(spent);
                    if limits.call.is_zero() || failure.rejection().is_some() {
                        return Err(failure);
                    }
                    if !pause.is_zero() {
                        clock.sleep(pause).await;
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
        limits: TimeLimits,
    ) -> BoxedCall<'_, Streaming<v1::ReadAuditLogResponse>> {
        let send = |channel, request| async move {
            ClusterServiceClient::new(channel)
                .read_audit_log(request)
                .await
        };
        let request = v1::ReadAuditLogRequest { from_index, limit };
        Box::pin(self.call_with("ReadAuditLog", Repeat::Freely, limits, request, send))
    }
}
