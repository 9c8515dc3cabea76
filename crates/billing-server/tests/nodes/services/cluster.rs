//! ClusterService, health, reflection and the bounds of the client listener, over gRPC.

use std::assert_matches;

use anyhow::{Context, Result};
use billing_proto::v1;
use billing_testkit::harness::TIMEOUT;
use tonic::Code;
use tonic::codec::CompressionEncoding;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;

use super::calls::{
    self, acquire, assert_refused, begin, failed, get_invoice, invoice, out_of_bounds, refused,
    renew, submit, until_ok,
};
use crate::harness::{Cluster, peer};

#[tokio::test]
async fn the_status_describes_node_ledger_disk_and_clock() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    submit(&cluster, vec![invoice("a", 100), invoice("b", 100)]).await?;
    let held = cluster.leased(1, "a", "ana").await?;
    let waiting = cluster.queued(1, "a", "ben").await?;
    let status = cluster.status(1).await?;
    assert_eq!((status.node_id, status.leader_id), (1, 1));
    assert_eq!(status.leader_address, peer(1).client);
    assert_eq!(status.role(), v1::NodeRole::Leader);
    assert_eq!(status.ledger_id, "tests");
    assert!(status.charges_allowed);
    assert_eq!((status.leases, status.sessions), (1, 2));
    assert!(status.applied_index > 0 && status.format > 0 && !status.version.is_empty());
    assert_eq!(status.members.len(), 1);
    for (wanted, count) in [
        (v1::InvoiceStatus::Pending, 1),
        (v1::InvoiceStatus::Processing, 1),
        (v1::InvoiceStatus::Paid, 0),
    ] {
        let found = status
            .invoices
            .iter()
            .find(|count| count.status() == wanted);
        assert_eq!(found.map(|found| found.count), Some(count), "{wanted:?}");
    }

    assert_eq!(status.waiters, 1);
    assert!(status.fsync_p50_us > 0, "{status:?}");
    assert!(status.fsync_p50_us <= status.fsync_p99_us, "{status:?}");
    assert!(status.data_bytes > 1_000, "{status:?}");
    assert!(
        status.first_log_index <= status.last_log_index,
        "{status:?}"
    );
    let wall = status
        .wall_time
        .map(|time| time.seconds)
        .unwrap_or_default();
    let here = std::time::UNIX_EPOCH.elapsed()?.as_secs();
    assert!(here.abs_diff(u64::try_from(wall)?) < 30, "{wall} at {here}");
    assert!(!status.wall_clock_alarm);
    cluster.released(1, &held).await?;
    calls::granted(waiting).await?;
    assert_eq!(cluster.status(1).await?.waiters, 0);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_forced_release_ends_the_lease_and_its_token() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut operators = cluster.operators(1);
    let held = cluster.leased(1, "inv-7", "ana").await?;
    let force = v1::ForceReleaseRequest {
        invoice_id: "inv-7".into(),
        reason: "ana is on leave".into(),
    };
    let forced = operators.force_release(force.clone()).await?;
    assert!(forced.get_ref().was_leased);
    let renewed = cluster.leases(1).renew_lease(renew(&held, 5_000)).await;
    refused(renewed, Code::FailedPrecondition);
    let no_reason = v1::ForceReleaseRequest {
        reason: String::new(),
        ..force
    };
    out_of_bounds(operators.force_release(no_reason).await, "reason");
    cluster.stop_all().await
}

#[tokio::test]
async fn no_charge_begins_while_its_provider_is_paused() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut charges = cluster.charges(1);
    let mut operators = cluster.operators(1);
    submit(&cluster, vec![invoice("inv-7", 100)]).await?;
    let held = cluster.leased(1, "inv-7", "ana").await?;
    let pause = |paused| v1::PauseProviderRequest {
        provider: "manual".into(),
        paused,
        reason: "their status page is red".into(),
        ..Default::default()
    };
    operators.pause_provider(pause(true)).await?;
    assert_eq!(cluster.status(1).await?.paused_providers, ["manual"]);
    let paused = charges.begin_charge(begin(&held, None)).await;
    assert_refused!(paused, FailedPrecondition, ProviderPaused { reason, .. }
        if reason.as_str() == "their status page is red");
    operators.pause_provider(pause(false)).await?;
    charges.begin_charge(begin(&held, None)).await?;
    let allow = |evidence: &str| v1::AllowChargesRequest {
        evidence: evidence.into(),
    };
    operators.allow_charges(allow("compared")).await?;
    out_of_bounds(operators.allow_charges(allow("")).await, "evidence");
    cluster.stop_all().await
}

#[tokio::test]
async fn the_audit_log_is_a_chain_that_a_reader_can_check() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let invoices = (0..600).map(|n| invoice(&format!("inv-{n}"), 100));
    submit(&cluster, invoices.collect()).await?;
    let all = cluster.audit_log(1, 0, 0).await?;
    assert!(all.len() > 600, "{}", all.len());
    assert_eq!((all[0].index, all[0].what.as_str()), (1, "bootstrapped"));
    let mut previous = billing_core::CHAIN_START;
    for (record, index) in all.iter().zip(1..) {
        assert_eq!(record.index, index, "without a gap, in order");
        assert_eq!(record.previous_hash, previous);
        previous = billing_core::chain_hash(&previous, &record.canonical);
        assert_eq!(record.hash, previous, "record {index}");
    }
    let some = cluster.audit_log(1, 300, 5).await?;
    assert_eq!(some.len(), 5);
    assert_eq!((some[0].index, &some[0].hash), (300, &all[299].hash));
    assert!(cluster.audit_log(1, 1_000_000, 0).await?.is_empty());
    cluster.stop_all().await
}

#[tokio::test]
async fn reflection_names_every_service_in_both_versions() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let expected = [
        "billing.v1.BalanceService",
        "billing.v1.ChargeService",
        "billing.v1.ClusterService",
        "billing.v1.CollectionService",
        "billing.v1.DebtService",
        "billing.v1.EventService",
        "billing.v1.HolderService",
        "billing.v1.InvoiceService",
        "billing.v1.JournalService",
        "billing.v1.LeaseService",
        "billing.v1.NodeService",
        "billing.v1.OwnChargeService",
        "billing.v1.OwnChargeStreamService",
        "billing.v1.OwnInvoiceService",
        "billing.v1.OwnPaymentService",
        "billing.v1.ReplacementService",
        "billing.v1.ReportService",
        "billing.v1.SearchService",
        "grpc.health.v1.Health",
    ];
    macro_rules! listed {
        ($version:ident) => {{
            use tonic_reflection::pb::$version as pb;
            let mut client =
                pb::server_reflection_client::ServerReflectionClient::new(cluster.channel(1));
            let ask = |message_request| pb::ServerReflectionRequest {
                host: String::new(),
                message_request: Some(message_request),
            };
            let list = pb::server_reflection_request::MessageRequest::ListServices(String::new());
            let file = pb::server_reflection_request::MessageRequest::FileContainingSymbol(
                "billing.v1.AcquireLeaseRequest".into(),
            );
            let requests = futures::stream::iter([ask(list), ask(file)]);
            let mut answers = client.server_reflection_info(requests).await?.into_inner();
            use pb::server_reflection_response::MessageResponse;
            let listed = answers.message().await?.context("the services")?;
            let Some(MessageResponse::ListServicesResponse(list)) = listed.message_response else {
                anyhow::bail!("{listed:?}");
            };
            let services = list.service.into_iter().map(|service| service.name);
            let mut names: Vec<String> = services
                .filter(|name| !name.starts_with("grpc.reflection."))
                .collect();
            names.sort();
            assert_eq!(names, expected);
            let described = answers.message().await?.context("the file")?;
            assert_matches!(
                &described.message_response,
                Some(MessageResponse::FileDescriptorResponse(files))
                    if !files.file_descriptor_proto.is_empty()
            );
        }};
    }
    listed!(v1);
    listed!(v1alpha);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_stopping_node_is_not_serving_and_ends_the_calls_that_wait() -> Result<()> {
    let mut cluster = Cluster::start(1).await?;
    cluster.leased(1, "inv-7", "ana").await?;
    let mut health = HealthClient::new(cluster.channel(1));
    let mut said = health
        .watch(HealthCheckRequest::default())
        .await?
        .into_inner();
    assert_eq!(
        said.message().await?.context("first word")?.status(),
        ServingStatus::Serving
    );
    let waiting = cluster.queued(1, "inv-7", "ben").await?;
    let ends = cluster.stop(1);
    assert_eq!(
        said.message().await?.context("last word")?.status(),
        ServingStatus::NotServing
    );
    drop((said, health));
    // No client may believe that nothing happened.
    failed(waiting.await?, Code::Unknown, "");
    ends.await?;
    assert!(cluster.leased(1, "inv-8", "ana").await.is_err());
    Ok(())
}

#[tokio::test]
async fn one_call_too_many_is_refused_at_once_and_health_still_answers() -> Result<()> {
    let cluster = Cluster::with_limits(1, |limits| limits.calls_max = 1).await?;
    // Health checks are not counted. The open stream is the only call that is allowed.
    let (requests, stream) = tokio::sync::mpsc::channel(1);
    let mut leases = cluster.leases(1);
    let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
    let answers = leases.keep_alive(stream).await?;
    let second = leases.acquire_lease(acquire("inv-7", "ana")).await;
    let more = "more than 1 calls in flight";
    let status = failed(second, Code::ResourceExhausted, more);
    assert!(
        status.metadata().contains_key("billing-leader-id"),
        "even a refusal names the leader"
    );
    let health = HealthClient::new(cluster.channel(1))
        .check(HealthCheckRequest::default())
        .await?;
    assert_eq!(health.get_ref().status(), ServingStatus::Serving);
    drop((requests, answers));
    let call = async || cluster.leased(1, "inv-7", "ana").await;
    until_ok("a call is let in", call).await?;
    cluster.stop_all().await
}

#[tokio::test]
async fn waiters_for_a_lease_leave_half_of_the_calls_to_others() -> Result<()> {
    let cluster = Cluster::with_limits(1, |limits| limits.calls_max = 4).await?;
    let held = cluster.leased(1, "job", "ana").await?;
    let wait = || super::calls::acquire_waiting("job", "ben");
    let first = cluster.queued(1, "job", "ben").await?;
    let second = cluster.acquiring(1, wait());
    cluster.until_waiters("job", 2).await?;

    let mut leases = cluster.leases(1);
    let full = "more than 2 calls that wait for a lease";
    failed(
        leases.acquire_lease(wait()).await,
        Code::ResourceExhausted,
        full,
    );
    let batch = super::calls::batch(vec![acquire("free", "ben"), wait()]);
    failed(
        leases.acquire_leases(batch).await,
        Code::ResourceExhausted,
        full,
    );
    cluster.leased(1, "free", "eve").await?;

    assert!(cluster.released(1, &held).await?);
    first.await??;
    let third = cluster.acquiring(1, wait());
    cluster.until_waiters("job", 2).await?;
    second.abort();
    third.abort();
    cluster.stop_all().await
}

#[tokio::test]
async fn a_call_that_outlasts_the_grace_is_cut_off_and_the_node_ends() -> Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let (requests, stream) = tokio::sync::mpsc::channel(1);
    let mut invoices = cluster.invoices(1);
    let call = tokio::spawn(async move {
        let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
        invoices.submit_invoices(stream).await
    });
    let invoice = Some(invoice("inv-7", 100));
    requests.send(v1::SubmitInvoicesRequest { invoice }).await?;
    let view = async || cluster.view(1, "inv-7").await;
    until_ok("the invoice is submitted", view).await?;
    let grace = std::time::Duration::from_millis(200);
    cluster.stop_within(1, grace).await?;
    drop(requests);
    // The call ends, with any result.
    let _ = tokio::time::timeout(TIMEOUT, call).await??;
    Ok(())
}

#[tokio::test]
async fn one_connection_too_many_is_closed_and_the_others_continue() -> Result<()> {
    let cluster = Cluster::with_limits(1, |limits| limits.connections_max = 1).await?;
    let mut first = cluster.leases(1);
    first.acquire_lease(acquire("a", "ana")).await?;
    let second = cluster.try_lease(1, "b", "ana").await;
    assert!(second.is_err(), "{second:?}");
    first.acquire_lease(acquire("b", "ana")).await?;
    cluster.stop_all().await
}

#[tokio::test]
async fn a_message_that_is_too_large_is_refused() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut leases = cluster.leases(1);
    let huge = acquire("inv-7", &"x".repeat(5 << 20));
    failed(leases.acquire_lease(huge).await, Code::OutOfRange, "");
    leases.acquire_lease(acquire("inv-7", "ana")).await?;
    cluster.stop_all().await
}

#[tokio::test]
async fn every_service_for_clients_reads_compressed_requests() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    submit(&cluster, vec![invoice("inv-7", 100)]).await?;
    let gzip = CompressionEncoding::Gzip;
    let mut leases = cluster.leases(1).send_compressed(gzip);
    let held = calls::lease(leases.acquire_lease(acquire("inv-7", "ana")).await?)?;
    let mut invoices = cluster.invoices(1).send_compressed(gzip);
    invoices.get_invoice(get_invoice("inv-7")).await?;
    let mut charges = cluster.charges(1).send_compressed(gzip);
    charges.begin_charge(begin(&held, None)).await?;
    let mut operators = cluster.operators(1).send_compressed(gzip);
    operators.get_status(v1::GetStatusRequest {}).await?;
    let mut health = HealthClient::new(cluster.channel(1)).send_compressed(gzip);
    health.check(HealthCheckRequest::default()).await?;
    let files = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut reflection = ServerReflectionClient::new(cluster.channel(1)).send_compressed(gzip);
    let listed = reflection
        .server_reflection_info(futures::stream::iter([files]))
        .await?
        .into_inner()
        .message()
        .await?;
    assert!(listed.is_some());
    cluster.stop_all().await
}

#[tokio::test]
async fn a_compressed_request_is_refused_when_it_grows_beyond_the_limit() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    // About 1 KiB on the wire.
    let large = get_invoice(&"x".repeat(1 << 20));
    let mut invoices = cluster
        .invoices(1)
        .send_compressed(CompressionEncoding::Gzip);
    let refused = invoices.get_invoice(large).await;
    failed(refused, Code::ResourceExhausted, "524288");
    cluster.stop_all().await
}
