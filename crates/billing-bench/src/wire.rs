//! Calls through generated stubs, without the Rust client's retries, guards and deadlines.

use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::{Tls, types::Env};
use billing_proto::v1::{self, lease_service_client::LeaseServiceClient};
use futures::TryFutureExt;
use hyper_util::rt::TokioIo;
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
            let (env, address) = (Env::real(), endpoint.to_owned());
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

    /// Ends the session and its leases. Returns false when it had ended before.
    pub async fn close(&self, leases: &mut Leases) -> Result<bool> {
        let request = v1::CloseSessionRequest {
            session_id: self.id.clone(),
        };
        Ok(leases.close_session(request).await?.into_inner().was_open)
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

pub fn release(invoice: &str, token: u64) -> v1::ReleaseLeaseRequest {
    v1::ReleaseLeaseRequest {
        invoice_id: invoice.to_owned(),
        token,
        ..Default::default()
    }
}

pub fn token(granted: v1::AcquireLeaseResponse) -> Result<u64> {
    Ok(granted.lease.context("the answer names no lease")?.token)
}
