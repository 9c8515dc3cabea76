//! Suspends real processes at the worst moments: a leader for longer than its leader lease, and a
//! worker during a charge until its session has ended. After they resume, they must not act on
//! their old state, and the provider's books show one charge.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_client::{AcquireOptions, SessionOptions, v1};
use billing_proto::v1::lease_service_client::LeaseServiceClient;
use billing_testkit::harness::steps::{end_sessions, one_node, start_cluster, suspend};
use billing_testkit::harness::{
    Cluster, Direction, HoldingProxy, Provider, Signal, TIMEOUT, check_lease, free_ports, invoice,
    wait_until,
};
use tonic::transport::{Channel, Endpoint};

/// No lease expires while the leader is suspended.
const LONG_TTL: Duration = Duration::from_secs(300);
const ROUNDS: usize = 2;
/// Longer than the leader lease and an election timeout together. A node that disturbs the others
/// starts an election within this time.
const STABLE_FOR: Duration = Duration::from_secs(3);

async fn connect(address: &str) -> Result<LeaseServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(LeaseServiceClient::new(endpoint.connect().await?))
}

#[tokio::test]
#[ignore = "long"]
async fn a_leader_suspended_past_its_leader_lease_answers_no_stale_read_and_grants_nothing()
-> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let client = cluster.client.clone();
    let ana = client
        .open_session(SessionOptions::new("ana", LONG_TTL))
        .await?;
    let ben = client
        .open_session(SessionOptions::new("ben", LONG_TTL))
        .await?;
    let (_, mut term) = cluster.wait_for_agreement().await?;
    for round in 0..ROUNDS {
        let invoice = format!("inv-{round}");
        let held = ana.acquire(&invoice, AcquireOptions::default()).await?;
        let (old_leader, before) = cluster.wait_for_agreement().await?;
        ensure!(before >= term, "the term went back");
        // Connects before the leader is suspended: afterwards it accepts no connection.
        let mut reader = connect(&cluster.endpoint(old_leader)).await?;
        let mut taker = connect(&cluster.endpoint(old_leader)).await?;
        suspend(cluster.node(old_leader)?).await?;

        // These requests reach the leader as soon as it resumes, while it still believes that it
        // leads.
        let read_request = v1::GetLeaseRequest {
            invoice_id: invoice.clone(),
            stale_ok: false,
        };
        let read = tokio::spawn(async move { reader.get_lease(read_request).await });
        let acquire_request = v1::AcquireLeaseRequest {
            invoice_id: invoice.clone(),
            holder: "cem".to_owned(),
            ttl_ms: 60_000,
            request_id: vec![round as u8 + 1; 16],
            ..Default::default()
        };
        let take = tokio::spawn(async move { taker.acquire_lease(acquire_request).await });

        // Meanwhile the other nodes elect a leader, and the lease changes hands.
        check_lease(&client, &held).await?;
        held.release()
            .await
            .context("release while the old leader is suspended")?;
        let ben_lease = ben
            .acquire(&invoice, AcquireOptions::wait(TIMEOUT))
            .await
            .context("acquire while the old leader is suspended")?;
        let new_leader = cluster.wait_for_leader().await?;
        ensure!(new_leader != old_leader, "{old_leader} leads again");
        ensure!(
            !read.is_finished() && !take.is_finished(),
            "the suspended leader answered"
        );
        cluster.node(old_leader)?.signal(Signal::CONT)?;

        // The old leader may refuse the read or answer with the new holder, but not with the old
        // one.
        match tokio::time::timeout(TIMEOUT, read).await?? {
            Ok(answer) => {
                let holder = answer.into_inner().lease.map(|lease| lease.holder);
                ensure!(
                    holder.as_deref() == Some("ben"),
                    "the old leader answered with holder {holder:?}"
                );
            }
            Err(status) => ensure!(!status.message().is_empty(), "{status}"),
        }
        if let Ok(granted) = tokio::time::timeout(TIMEOUT, take).await?? {
            bail!("the old leader granted the lease that ben holds: {granted:?}");
        }
        ensure!(ben_lease.is_valid(), "ben lost the lease");
        check_lease(&client, &ben_lease).await?;
        ben_lease.release().await?;

        // The old leader becomes a follower, and no further election starts.
        let (_, term_after) = cluster.wait_for_agreement().await?;
        ensure!(term_after > before, "no leader was elected: {term_after}");
        tokio::time::sleep(STABLE_FOR).await;
        (_, term) = cluster.wait_for_agreement().await?;
        // A busy machine may cause one more election. A node that disturbs the others causes
        // several.
        ensure!(
            term <= term_after + 1,
            "elections do not stop: term {term_after}, then {term}"
        );
    }
    cluster.stop().await
}

/// Where a worker is suspended during a charge.
struct SuspendPoint {
    name: &'static str,
    /// Hold the worker's connection to the provider, otherwise its connections to the cluster.
    holds_provider: bool,
    direction: Direction,
    /// The network holds the first message that contains these words.
    words: &'static str,
    /// The expected state of the invoice while the worker is suspended.
    status: v1::InvoiceStatus,
    charged: usize,
    has_object: bool,
}

const SUSPEND_POINTS: [SuspendPoint; 4] = [
    // This one comes first: before a worker begins, it looks for earlier payments, and there may be
    // none yet.
    SuspendPoint {
        name: "before-settle",
        holds_provider: true,
        direction: Direction::Responses,
        words: "\"succeeded\"",
        status: v1::InvoiceStatus::Charging,
        charged: 1,
        has_object: true,
    },
    SuspendPoint {
        name: "before-begin",
        holds_provider: false,
        direction: Direction::Requests,
        // A claim names no invoice, so the first message with the invoice's id is BeginCharge.
        words: "inv-before-begin",
        status: v1::InvoiceStatus::Processing,
        charged: 0,
        has_object: false,
    },
    SuspendPoint {
        name: "before-create",
        holds_provider: true,
        direction: Direction::Requests,
        words: "POST /v1/payment_intents",
        status: v1::InvoiceStatus::Charging,
        charged: 0,
        has_object: false,
    },
    SuspendPoint {
        name: "before-confirm",
        holds_provider: true,
        direction: Direction::Requests,
        words: "/confirm",
        status: v1::InvoiceStatus::Charging,
        charged: 0,
        has_object: true,
    },
];

#[tokio::test]
async fn a_worker_suspended_during_a_charge_cannot_change_its_outcome() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path().join("nodes"));
    options.ports = free_ports(2)?;
    // The node advertises the proxy's address, so clients always connect through it.
    let listening = format!("127.0.0.1:{}", options.ports[0]);
    let node_proxy = HoldingProxy::in_front_of(&[listening]).await?;
    options.fronts = node_proxy.addresses().to_vec();
    let mut cluster = Cluster::start(options).await?;
    let provider = Provider::start(folder.path(), &[]).await?;
    let provider_proxy = HoldingProxy::in_front_of(&[provider.address().to_owned()]).await?;
    for (earlier_charges, point) in SUSPEND_POINTS.iter().enumerate() {
        suspend_and_resume_at(
            (&node_proxy, &provider_proxy),
            &cluster,
            &provider,
            earlier_charges,
            point,
        )
        .await
        .with_context(|| point.name)?;
    }
    let paid = SUSPEND_POINTS.len();
    provider.expect_paid(&cluster.client, paid).await?;
    cluster.stop().await
}

async fn suspend_and_resume_at(
    (node_proxy, provider_proxy): (&HoldingProxy, &HoldingProxy),
    cluster: &Cluster,
    provider: &Provider,
    earlier_charges: usize,
    point: &SuspendPoint,
) -> Result<()> {
    let flags = ["--session-ttl", "5m"];
    let id = format!("inv-{}", point.name);
    let client = &cluster.client;
    let held_proxy = if point.holds_provider {
        provider_proxy
    } else {
        node_proxy
    };
    cluster.submit([invoice(&id, "cus-1", 1_500)]).await?;
    // Starts here, because the test's own requests name the invoice, too.
    held_proxy.hold_at(point.direction, point.words.as_bytes());
    let name = format!("suspended-{}", point.name);
    let nodes = node_proxy.addresses();
    let proxy_address = &provider_proxy.addresses()[0];
    let mut worker = provider.worker_through(proxy_address, &name, nodes, &flags)?;
    wait_until("the worker reaches the point", TIMEOUT, async || {
        worker.check_running()?;
        Ok(held_proxy.is_holding())
    })
    .await?;
    suspend(&mut worker).await?;
    let found = client.get_invoice(&id, false).await?;
    ensure!(found.status() == point.status, "{found:?}");
    ensure!(
        provider.charged().await? == earlier_charges + point.charged,
        "another number of invoices was charged"
    );
    let open_attempt = found.open_attempt;
    let has_object = open_attempt
        .iter()
        .any(|open| !open.provider_object.is_empty());
    ensure!(has_object == point.has_object, "{open_attempt:?}");

    // Its session ends, and another worker gets the invoice.
    end_sessions(client, &name).await?;
    let name = format!("successor-{}", point.name);
    let mut successor = provider.worker(&name, nodes, &["--until-empty"])?;
    successor.expect_exit(0, &[]).await?;
    let paid = client.get_invoice(&id, false).await?;
    ensure!(paid.status() == v1::InvoiceStatus::Paid, "{paid:?}");
    ensure!(paid.attempts == 1, "more than one attempt: {paid:?}");
    if let Some(open_attempt) = open_attempt.filter(|open| !open.provider_object.is_empty()) {
        ensure!(
            paid.charge_reference == open_attempt.provider_object,
            "the successor used another payment object: {paid:?}"
        );
    }

    // The held message arrives. The suspended worker resumes and notices that its session has ended.
    held_proxy.release();
    worker.signal(Signal::CONT)?;
    worker
        .wait_for_words("session lost; opening another")
        .await?;
    // It finishes its charge before it exits.
    worker.terminate(&[]).await?;
    let after = client.get_invoice(&id, false).await?;
    ensure!(
        after.status() == v1::InvoiceStatus::Paid
            && after.attempts == 1
            && after.charge_reference == paid.charge_reference,
        "the late message changed the invoice: {after:?}"
    );
    ensure!(
        provider.charged().await? == earlier_charges + 1,
        "another number of invoices was charged"
    );
    Ok(())
}
