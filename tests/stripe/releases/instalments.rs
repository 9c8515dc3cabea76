//! A worker of 0.4 and a worker with `--invoice-metadata-keys` get the same instalment at once.

use anyhow::{Context, Result};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Direction, HoldingProxy, Provider, ReleasedPrograms, Signal, TIMEOUT,
    free_ports, wait_until,
};
use billing_testkit::http::Request;

use crate::shared::features::RELEASES;

const CALL: &str = "amount=1000&currency=eur&customer=cus_42&confirm=true&off_session=true\
    &payment_method=pm_card_visa&metadata[invoice_id]=a&metadata[part]=1";

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn a_worker_of_0_4_cancels_an_instalment_that_is_about_to_be_confirmed() -> Result<()> {
    let release = RELEASES.iter().find(|release| release.is_named("0.4"));
    let released = ReleasedPrograms::build(&[release.context("no such release")?.commit])?;
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path().join("cluster"));
    options.nodes = 1;
    let mut cluster = Cluster::start(options).await?;
    let endpoints = cluster.endpoints();
    let provider = Provider::start(folder.path(), &["--create-payers", "all"]).await?;
    let ports = free_ports(2)?;
    let [old, new] = [0, 1].map(|nth| format!("127.0.0.1:{}", ports[nth]));
    let call = Request::new("POST /v1/payment_intents").form(CALL);

    // The new worker has found no other payment, and its confirmation is on its way.
    let proxy = HoldingProxy::in_front_of(&[provider.address().to_owned()]).await?;
    proxy.hold_at(Direction::Requests, b"/confirm");
    let flags = [
        "--api-listen",
        &new,
        "--invoice-metadata-keys",
        "invoice_id,part",
    ];
    let mut new_worker =
        provider.worker_through(&proxy.addresses()[0], "new", &endpoints, &flags)?;
    new_worker.wait_for_words("serving the API").await?;
    let meanwhile = async {
        wait_until("the confirmation is held", TIMEOUT, async || {
            Ok(proxy.is_holding())
        })
        .await?;
        // The old worker must make the charge of its call itself.
        new_worker.signal(Signal::STOP)?;
        let flags = ["--api-listen", &old];
        let mut old_worker =
            provider.worker_of_release(&released[0].worker, "old", &endpoints, &flags)?;
        old_worker.wait_for_words("serving the API").await?;
        wait_until("the old worker has charged", TIMEOUT, async || {
            Ok(call.send(&old).await?.status == 200)
        })
        .await?;
        new_worker.signal(Signal::CONT)?;
        proxy.release();
        anyhow::Ok(old_worker)
    };
    let (_answer, _old_worker) = tokio::try_join!(call.send(&new), meanwhile)?;

    wait_until("the job gets its payment", TIMEOUT, async || {
        Ok(call.send(&new).await?.status == 200)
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
