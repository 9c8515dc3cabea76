//! Traces of a real node, as an OTLP collector receives them.

use anyhow::Result;
use billing_client::Client;
use billing_testkit::harness::{TIMEOUT, invoices};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use tokio::net::TcpListener;

use crate::office::{Office, ctl};
use crate::shared::collector::{Collector, has};

const TRACE_ID: &str = "0af7651916cd43dd8448eb211c80319c";
const SPAN_ID: &str = "b7ad6b7169203331";

/// Charges five invoices within one span of the application, and ends the node.
async fn charge_run(collector: &str) -> Result<()> {
    let flag = format!("--otlp-endpoint=http://{collector}");
    let mut test = Office::with_options(|options| options.flags.push(flag)).await?;
    test.cluster.submit(invoices(5)).await?;
    let traced = Client::builder()
        .endpoints(test.cluster.endpoints())
        .deadline(TIMEOUT)
        .trace_parent(|| Some(format!("00-{TRACE_ID}-{SPAN_ID}-01")))
        .build()?;
    test.app.charge_all(&traced, &[]).await?;
    let totals: Vec<_> = invoices(5).map(|bill| bill.amount_minor).collect();
    assert_eq!(test.app.amounts(), totals);
    let paid = ctl(&test, "invoice list --status PAID -o name", 0, &[])?;
    assert_eq!(paid.lines().count(), 5);
    test.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_continues_the_trace_of_an_own_charge() -> Result<()> {
    let (collector, address) = Collector::start().await?;
    charge_run(&address).await?;

    let mut children = collector.spans();
    children.retain(|span| {
        hex::encode(&span.trace_id) == TRACE_ID
            && hex::encode(&span.parent_span_id) == SPAN_ID
            && has(span, "rpc.grpc.status_code", &Value::IntValue(0))
    });
    for method in ["/Begin", "/Finish"] {
        let calls = children.iter().filter(|span| span.name.ends_with(method));
        assert!(calls.count() >= 5, "{method}: {children:?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_collector_that_never_answers_stops_no_charge() -> Result<()> {
    let silent = TcpListener::bind("127.0.0.1:0").await?;
    charge_run(&silent.local_addr()?.to_string()).await
}
