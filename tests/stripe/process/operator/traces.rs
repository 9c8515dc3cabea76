//! Traces of real workers and nodes, as an OTLP collector receives them.

use anyhow::{Context, Result};
use billing_testkit::harness::{TEST_KEY, invoices};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use tokio::net::TcpListener;

use crate::common::TestBed;
use crate::shared::collector::{Collector, has};

/// Charges five invoices, with traces from the worker and the nodes, and ends all programs.
async fn charge_run(collector: &str) -> Result<()> {
    let flag = format!("--otlp-endpoint=http://{collector}");
    let mut test = TestBed::with_options(&[], |options| options.flags.push(flag.clone())).await?;
    test.cluster.submit(invoices(5)).await?;
    let mut wrong = test.start_worker("wrong", &["--otlp-endpoint", collector])?;
    wrong.expect_exit(2, &["must look like http://"]).await?;
    test.charge_all(&[&flag], &["charged=5"]).await?;
    test.provider.expect_paid(&test.cluster.client, 5).await?;
    test.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_charge_is_one_trace_through_worker_provider_and_node() -> Result<()> {
    let (collector, address) = Collector::start().await?;
    charge_run(&address).await?;

    let spans = collector.spans();
    let text = |text: &str| Value::StringValue(text.to_owned());
    let charge = spans
        .iter()
        .find(|span| has(span, "invoice", &text("inv-3")) && has(span, "outcome", &text("charged")))
        .context("the span of the charge")?;
    for (name, key, code) in [
        (
            "billing.v1.BalanceService/BeginPayment",
            "rpc.grpc.status_code",
            0,
        ),
        ("POST", "http.response.status_code", 200),
        (
            "billing.v1.BalanceService/RecordEntry",
            "rpc.grpc.status_code",
            0,
        ),
    ] {
        let mut children = spans.iter().filter(|span| {
            span.trace_id == charge.trace_id && span.parent_span_id == charge.span_id
        });
        assert!(
            children.any(|span| span.name == name && has(span, key, &Value::IntValue(code))),
            "{name} is missing"
        );
    }
    assert!(!format!("{spans:?}").contains(TEST_KEY));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_collector_that_never_answers_stops_no_worker() -> Result<()> {
    let silent = TcpListener::bind("127.0.0.1:0").await?;
    charge_run(&silent.local_addr()?.to_string()).await
}
