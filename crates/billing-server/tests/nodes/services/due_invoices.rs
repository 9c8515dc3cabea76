//! GetDueInvoices on a cluster: followers, waiting, a new leader and the archive. The stories of
//! billing-core test which invoices are due.

use anyhow::Result;
use billing_proto::v1;
use billing_proto::v1::own_invoice_service_client::OwnInvoiceServiceClient;
use tonic::Code;

use super::calls::until_ok;
use super::own_charge::{begin, charged, permission};
use crate::harness::Cluster;

impl Cluster {
    async fn submit_own(&self, at: u64, invoice: &str) -> Result<v1::OwnInvoice> {
        let request = v1::SubmitOwnInvoiceRequest {
            invoice_id: invoice.into(),
            total_minor: Some(4_900),
            currency: "EUR".into(),
            customer_id: "cus_42".into(),
            ..Default::default()
        };
        let mut invoices = OwnInvoiceServiceClient::new(self.channel(at));
        Ok(invoices.submit_own_invoice(request).await?.into_inner())
    }

    async fn due(&self, at: u64, wait_ms: u64) -> Result<Vec<String>> {
        let request = v1::GetDueInvoicesRequest {
            wait_ms,
            ..Default::default()
        };
        let mut invoices = OwnInvoiceServiceClient::new(self.channel(at));
        let response = invoices.get_due_invoices(request).await?;
        Ok(response.into_inner().invoice_ids)
    }
}

#[tokio::test]
async fn all_nodes_share_one_queue_that_writes_nothing_and_outlasts_its_leader() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    cluster.submit_own(leader, "inv-1").await?;
    let last_log = || cluster.node(leader).status().last_log;
    let before = last_log();
    assert_eq!(cluster.due(followers[0], 0).await?, ["inv-1"]);
    assert!(cluster.due(followers[1], 0).await?.is_empty());
    assert_eq!(last_log(), before);

    let waiting = cluster.due(followers[1], 8_000);
    let (due, _) = tokio::try_join!(waiting, cluster.submit_own(followers[0], "inv-2"))?;
    assert_eq!(due, ["inv-2"]);

    cluster.kill(leader).await?;
    let at = followers[0];
    until_ok("the next leader answers", async || {
        cluster.view(at, "inv-1").await
    })
    .await?;
    assert_eq!(cluster.due(at, 8_000).await?, ["inv-1", "inv-2"]);
    cluster.stop_all().await
}

#[tokio::test]
async fn the_check_of_an_archived_invoice_is_due_after_a_restart() -> Result<()> {
    let mut cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    let request = v1::BeginRequest {
        in_flight_ms: 1,
        ..begin("inv-1", "ana", 1)
    };
    let granted = permission(cluster.begin_own(1, request.clone()).await?)?;
    let pending = v1::finish_request::Pending {
        payment_id: "pay_1".into(),
        ..Default::default()
    };
    let report = charged(&granted.key, granted.token, "pay_1");
    let outcome = Some(v1::finish_request::Outcome::Pending(pending));
    cluster
        .finish_own(
            1,
            v1::FinishRequest {
                outcome,
                ..report.clone()
            },
        )
        .await?;
    // This caller gives the attempt its look-up.
    let with_look_up = v1::BeginRequest {
        has_look_up: true,
        request_id: vec![2; 16],
        ..request
    };
    cluster.begin_own(1, with_look_up).await?;
    cluster.finish_own(1, report).await?;
    assert_eq!(cluster.archived(1).await?, 1);

    cluster.stop(1).await?;
    cluster.restart(1).await?;
    cluster.until_ready().await?;
    assert_eq!(cluster.due(1, 8_000).await?, ["inv-1"]);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_forgotten_total_is_not_taken_for_zero() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut request = begin("inv-1", "ana", 1);
    request.total_minor = 0;
    let refused = cluster.own_charges(1).begin(request.clone()).await;
    assert_eq!(
        refused.map(drop).map_err(|status| status.code()),
        Err(Code::InvalidArgument)
    );
    request.zero_total = true;
    let state = super::own_charge::refusal(cluster.begin_own(1, request).await?)?;
    assert_eq!(state.reason(), v1::ChargeReason::Paid);
    assert_eq!(
        cluster.view(1, "inv-1").await?.status(),
        v1::InvoiceStatus::Paid
    );
    cluster.stop_all().await
}
