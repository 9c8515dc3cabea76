//! The test itself in the place of a program that leases invoices and opens attempts.

use std::time::Duration;

use anyhow::Result;
use billing_client::{AcquireOptions, Client, LeaseGuard, Session, SessionOptions, v1};
use billing_testkit::harness::Cluster;

/// The test in the place of a worker, with a session that no stall ends.
pub struct Worker {
    pub client: Client,
    pub session: Session,
}

impl Worker {
    pub async fn start(cluster: &Cluster) -> Result<Worker> {
        let client = cluster.client.clone();
        let options = SessionOptions::new("worker-1", Duration::from_secs(300));
        let session = client.open_session(options).await?;
        Ok(Worker { client, session })
    }

    /// Leases the invoice and opens an attempt through the object `pi_ID`. Returns the lease and
    /// the attempt's key.
    pub async fn begin(
        &self,
        id: &str,
        terms: Option<v1::ChargeTerms>,
    ) -> Result<(LeaseGuard, String)> {
        let lease = self.session.acquire(id, AcquireOptions::default()).await?;
        let client = &self.client;
        let token = lease.token();
        let begun = client.begin_charge(id, token, terms).await?;
        let object = format!("pi_{id}");
        client.attach_provider_object(id, token, &object).await?;
        Ok((lease, begun.attempt.idempotency_key))
    }
}
