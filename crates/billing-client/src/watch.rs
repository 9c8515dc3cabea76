//! Watches leases as one stream. If its node fails, the stream continues at another one from the
//! next index, without a gap or a duplicate, since all nodes number events alike.

use std::time::Duration;

use billing_proto::{
    Failure,
    v1::{self, lease_service_client::LeaseServiceClient, watch_leases_response::Part},
};
use futures::Stream;
use prost::Message;
use tonic::{Status, Streaming};

use crate::{
    calls::{BoxedCall, Repeat},
    client::Client,
    request_size::check_size,
    unary::missing,
    wait::received_within,
};

/// A healthy node reports its progress every few seconds. A stream that is silent for longer is
/// broken, even if its connection looks open.
const SILENT_MAX: Duration = Duration::from_secs(15);
/// The pause before a broken stream is opened again. A node that shuts down accepts calls for a
/// moment longer, so without a pause it would be called in a loop.
const REOPEN_AFTER: Duration = Duration::from_millis(50);

/// Which leases to watch, and from when.
#[derive(Clone, Debug, Default)]
pub struct WatchOptions {
    invoice_id: String,
    from_index: u64,
}

impl WatchOptions {
    /// Returns options that watch all leases, from now on.
    #[must_use]
    pub fn all() -> WatchOptions {
        WatchOptions::default()
    }

    /// Returns options that watch the leases on one invoice, from now on.
    #[must_use]
    pub fn invoice(invoice_id: impl Into<String>) -> WatchOptions {
        WatchOptions {
            invoice_id: invoice_id.into(),
            from_index: 0,
        }
    }

    /// Begins at an index: the `watch_index` of a list, or [`Watched::next_index`] of the last item
    /// of an earlier watch. 0: from now on.
    #[must_use]
    pub fn from(self, from_index: u64) -> WatchOptions {
        WatchOptions { from_index, ..self }
    }
}

/// One item of a watch.
#[derive(Clone, Debug, PartialEq)]
pub enum Watched {
    /// A lease was granted or ended. Each event has a higher index than the one before.
    Event(v1::LeaseEvent),
    /// No further event has an index below `next_index`. The first item of a watch is always a
    /// progress item, and says where the watch begins.
    Progress {
        /// The index from which the watch goes on.
        next_index: u64,
    },
}

impl Watched {
    /// The index from which a later watch continues after this item.
    #[must_use]
    pub fn next_index(&self) -> u64 {
        match self {
            // A faulty node may send the highest index: do not overflow.
            Watched::Event(event) => event.index.saturating_add(1),
            Watched::Progress { next_index } => *next_index,
        }
    }
}

impl Client {
    /// Watches leases until the stream is dropped. A broken connection is replaced without a gap.
    /// The stream ends with an error when the cluster refuses the watch, or when no node responds
    /// within the client's deadline. After [`IndexPurged`](crate::Rejection::IndexPurged) the
    /// missed events are no longer kept: list the leases, and watch from the list's `watch_index`.
    pub fn watch_leases(
        &self,
        options: WatchOptions,
    ) -> impl Stream<Item = Result<Watched, Failure>> + Send + use<> {
        let watch = Watch {
            client: self.clone(),
            invoice_id: options.invoice_id,
            next_index: options.from_index,
            begun: false,
            stream: None,
        };
        futures::stream::try_unfold(watch, |mut watch| async move {
            let watched = watch.next().await.map_err(Failure::of_read)?;
            Ok(Some((watched, watch)))
        })
    }

    fn open_watch(
        &self,
        request: v1::WatchLeasesRequest,
    ) -> BoxedCall<'_, Streaming<v1::WatchLeasesResponse>> {
        let send = |channel, request| async move {
            LeaseServiceClient::new(channel).watch_leases(request).await
        };
        let limits = self.time_limits();
        Box::pin(async move {
            check_size(request.encoded_len())?;
            self.call_with("WatchLeases", Repeat::Freely, limits, request, send)
                .await
        })
    }
}

struct Watch {
    client: Client,
    invoice_id: String,
    /// 0 until the first node has reported the newest index.
    next_index: u64,
    /// The first progress item was returned.
    begun: bool,
    stream: Option<Streaming<v1::WatchLeasesResponse>>,
}

impl Watch {
    async fn next(&mut self) -> Result<Watched, Failure> {
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => {
                    let request = v1::WatchLeasesRequest {
                        invoice_id: self.invoice_id.clone(),
                        from_index: self.next_index,
                    };
                    self.stream
                        .insert(self.client.open_watch(request).await?.value)
                }
            };
            let clock = self.client.inner.env.clock.clone();
            let message = stream.message();
            match received_within(&*clock, SILENT_MAX, "nothing received", message).await {
                Ok(Some(message)) => match message.part {
                    Some(Part::Event(event)) => {
                        self.next_index = event.index.saturating_add(1);
                        return Ok(Watched::Event(event));
                    }
                    Some(Part::Progress(progress)) => {
                        // A resumed stream first repeats the index that it was opened with.
                        let moved = progress.next_index > self.next_index;
                        self.next_index = progress.next_index.max(self.next_index);
                        if moved || !self.begun {
                            self.begun = true;
                            return Ok(Watched::Progress {
                                next_index: self.next_index,
                            });
                        }
                    }
                    None => return Err(missing("part")),
                },
                // A node ends a watch with an error, so the connection broke.
                Ok(None) => {
                    let cut_off = Status::unavailable("the watch was cut off");
                    self.broken(cut_off).await?;
                }
                Err(status) => self.broken(status).await?,
            }
        }
    }

    /// Drops the stream, so that the next one is opened. Fails if the cluster refused the watch.
    async fn broken(&mut self, status: Status) -> Result<(), Failure> {
        self.stream = None;
        tracing::debug!(code = ?status.code(), message = status.message(), next = self.next_index, "watch interrupted");
        let failure = Failure::from(status);
        if failure.rejection().is_some() {
            return Err(failure);
        }
        self.client.inner.env.clock.sleep(REOPEN_AFTER).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_index_does_not_overflow() {
        let last = v1::LeaseEvent {
            index: u64::MAX,
            ..Default::default()
        };
        assert_eq!(Watched::Event(last).next_index(), u64::MAX);
    }
}
