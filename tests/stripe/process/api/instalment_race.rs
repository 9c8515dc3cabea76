//! A worker with `--invoice-metadata-keys` and one without get the same instalment at once.

use anyhow::{Context, Result};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Direction, HoldingProxy, Provider, Signal, TIMEOUT, free_ports,
    wait_until,
};
use billing_testkit::http::Request;

const CALL: &str = "amount=1000&currency=eur&customer=cus_42&confirm=true&off_session=true\
    &payment_method=pm_card_visa&metadata[invoice_id]=a&metadata[part]=1";

#[tokio::test]
#[ignore = "long"]
async fn a_charge_of_the_whole_invoice_cancels_an_unconfirmed_instalment() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path().join("cluster"));
    options.nodes = 1;
    let mut cluster = Cluster::start(options).await?;
    let endpoints = cluster.endpoints();
    let provider = Provider::start(folder.path(), &["--create-payers", "all"]).await?;
    let ports = free_ports(2)?;
    let [plain, keyed] = [0, 1].map(|nth| format!("127.0.0.1:{}", ports[nth]));
    let call = Request::new("POST /v1/payment_intents").form(CALL);

    // The keyed worker has found no other payment, and its confirmation is on its way.
    let proxy = HoldingProxy::in_front_of(&[provider.address().to_owned()]).await?;
    proxy.hold_at(Direction::Requests, b"/confirm");
    let flags = [
        "--api-listen",
        &keyed,
        "--invoice-metadata-keys",
        "invoice_id,part",
    ];
    let mut keyed_worker =
        provider.worker_through(&proxy.addresses()[0], "keyed", &endpoints, &flags)?;
    keyed_worker.wait_for_words("serving the API").await?;
    let meanwhile = async {
        wait_until("the confirmation is held", TIMEOUT, async || {
            Ok(proxy.is_holding())
        })
        .await?;
        // The plain worker must make the charge of its call itself.
        keyed_worker.signal(Signal::STOP)?;
        let flags = ["--api-listen", &plain];
        let mut plain_worker = provider.worker("plain", &endpoints, &flags)?;
        plain_worker.wait_for_words("serving the API").await?;
        wait_until("the plain worker has charged", TIMEOUT, async || {
            Ok(call.send(&plain).await?.status == 200)
        })
        .await?;
        keyed_worker.signal(Signal::CONT)?;
        proxy.release();
        anyhow::Ok(plain_worker)
    };
    let (_answer, _old_worker) = tokio::try_join!(call.send(&keyed), meanwhile)?;

    wait_until("the job gets its payment", TIMEOUT, async || {
        Ok(call.send(&keyed).await?.status == 200)
    })
    .await?;
    let intents = provider
        .call("GET /v1/payment_intents?limit=100", "")
        .await?;
    let paid = intents["data"]
        .as_array()
        .context("no list")?
        .iter()
        .filter(|intent| intent["status"] == "succeeded");
    assert_eq!(paid.count(), 1, "{intents}");
    cluster.stop().await
}
