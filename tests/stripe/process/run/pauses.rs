//! Suspends a worker during a charge until its session has ended. After it resumes, it must not act
//! on its old state, and the provider's books show one charge.

use anyhow::{Context, Result, ensure};
use billing_client::v1;
use billing_testkit::harness::steps::{end_sessions, one_node, suspend};
use billing_testkit::harness::{
    Cluster, Direction, HoldingProxy, Provider, Signal, TIMEOUT, free_ports, invoice, wait_until,
};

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
