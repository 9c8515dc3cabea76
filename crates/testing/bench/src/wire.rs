//! Calls through generated stubs, without the Rust client's retries, guards and deadlines.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_client::{Tls, types::Env};
use billing_proto::v1::{
    self, acquire_leases_response, lease_service_client::LeaseServiceClient, pipeline_request,
    pipeline_response,
};
use futures::TryFutureExt;
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};

/// The longest TTL that a session can have, so that a measurement needs no keep-alives.
pub const TTL: Duration = Duration::from_secs(300);
const TLS_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub type Leases = LeaseServiceClient<Channel>;

/// Connects to `endpoint` (`host:port`), in plain text without `tls`.
pub async fn channel(endpoint: &str, tls: Option<&Tls>) -> Result<Channel> {
    let target = Endpoint::from_shared(format!("http://{endpoint}"))?;
    let connected = match tls.cloned() {
        None => target.connect().await,
        Some(tls) => {
            let env = Env::real();
            let address = endpoint.to_owned();
            let connect = move |_| {
                tls.connect(&env, &address, TLS_CONNECT_TIMEOUT)
                    .map_ok(TokioIo::new)
            };
            target
                .connect_with_connector(tower::service_fn(connect))
                .await
        }
    };
    connected.with_context(|| format!("cannot connect to {endpoint}"))
}

pub async fn connect(endpoint: &str) -> Result<Leases> {
    Ok(LeaseServiceClient::new(channel(endpoint, None).await?))
}

/// A session and the `seq` of its last request.
#[derive(Clone, Debug)]
pub struct Session {
    pub id: Vec<u8>,
    seq: u64,
}

impl Session {
    pub async fn open(leases: &mut Leases, holder: &str, ttl: Duration) -> Result<Session> {
        let request = v1::OpenSessionRequest {
            session_id: Vec::new(), // The server draws one.
            holder: holder.to_owned(),
            ttl_ms: u64::try_from(ttl.as_millis())?,
        };
        let opened = leases.open_session(request).await?.into_inner();
        let session = opened.session.context("the answer names no session")?;
        Ok(Session {
            id: session.session_id,
            seq: 0,
        })
    }

    /// Ends the session and its leases.
    pub async fn close(&self, leases: &mut Leases) -> Result<()> {
        let request = v1::CloseSessionRequest {
            session_id: self.id.clone(),
        };
        leases.close_session(request).await?;
        Ok(())
    }

    /// Builds an acquire for a session without other unanswered requests.
    pub fn acquire(&mut self, invoice: &str, wait: Duration) -> v1::AcquireLeaseRequest {
        self.seq += 1;
        v1::AcquireLeaseRequest {
            invoice_id: invoice.to_owned(),
            session_id: self.id.clone(),
            seq: self.seq,
            done_below: self.seq,
            wait_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
            ..Default::default()
        }
    }
}

/// Builds the request that releases a lease.
pub fn release(invoice: &str, token: u64) -> v1::ReleaseLeaseRequest {
    v1::ReleaseLeaseRequest {
        invoice_id: invoice.to_owned(),
        token,
        ..Default::default()
    }
}

/// The fencing token of a granted lease.
pub fn token(granted: v1::AcquireLeaseResponse) -> Result<u64> {
    Ok(granted.lease.context("the answer names no lease")?.token)
}

/// One caller's share of a Pipeline stream, with one unanswered request. Its tag is its position.
pub struct Lane {
    tag: u64,
    requests: mpsc::Sender<v1::PipelineRequest>,
    answers: mpsc::Receiver<v1::PipelineResponse>,
}

impl Lane {
    /// Opens a stream for `lanes` callers. When the stream ends, a waiting caller gets an error.
    pub async fn open(leases: &mut Leases, lanes: usize) -> Result<Vec<Lane>> {
        let (requests, outgoing) = mpsc::channel(lanes.max(1));
        let mut incoming = leases
            .pipeline(ReceiverStream::new(outgoing))
            .await
            .context("cannot open a Pipeline")?
            .into_inner();
        let (senders, lanes): (Vec<_>, Vec<_>) = (0_u64..)
            .take(lanes)
            .map(|tag| {
                let (sender, answers) = mpsc::channel(1);
                let lane = Lane {
                    tag,
                    requests: requests.clone(),
                    answers,
                };
                (sender, lane)
            })
            .unzip();
        tokio::spawn(async move {
            // When the stream ends, the senders are dropped and each waiting caller gets an error.
            while let Ok(Some(answer)) = incoming.message().await {
                let sender = usize::try_from(answer.tag)
                    .ok()
                    .and_then(|tag| senders.get(tag));
                if let Some(sender) = sender {
                    // Fails only when the caller was dropped.
                    let _ = sender.try_send(answer);
                }
            }
        });
        Ok(lanes)
    }

    /// Sends a request on the Pipeline stream, and waits for its answer.
    pub async fn ask(
        &mut self,
        request: pipeline_request::Request,
    ) -> Result<pipeline_response::Result> {
        let request = v1::PipelineRequest {
            tag: self.tag,
            request: Some(request),
        };
        self.requests
            .send(request)
            .await
            .ok()
            .context("the Pipeline has ended")?;
        let answer = self
            .answers
            .recv()
            .await
            .context("the Pipeline ended before its answer")?;
        match answer.result.context("an answer without a result")? {
            pipeline_response::Result::Error(error) => {
                bail!("refused: {}", error.message)
            }
            result => Ok(result),
        }
    }
}

/// Acquires leases on all of `invoices` in one call.
pub async fn acquire_all(
    leases: &mut Leases,
    session: &mut Session,
    invoices: &[String],
) -> Result<()> {
    use acquire_leases_response::item::Result as Acquired;
    let done_below = session.seq + 1;
    let item = |invoice: &String| v1::AcquireLeaseRequest {
        done_below,
        ..session.acquire(invoice, Duration::ZERO)
    };
    let items = invoices.iter().map(item).collect();
    let request = v1::AcquireLeasesRequest { items };
    let acquired = leases.acquire_leases(request).await?.into_inner();
    ensure!(
        acquired.items.len() == invoices.len(),
        "{} answers for {} items",
        acquired.items.len(),
        invoices.len()
    );
    for item in acquired.items {
        match item.result.context("an item without a result")? {
            Acquired::Granted(granted) => token(granted)?,
            Acquired::Error(error) => bail!("refused: {}", error.message),
        };
    }
    Ok(())
}
