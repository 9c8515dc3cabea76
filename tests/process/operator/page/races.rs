//! Two people send forms for one invoice through different nodes. Needs no browser.

use anyhow::Result;
use billing_testkit::harness::Cluster;
use billing_testkit::harness::application::{Application, Fate};
use billing_testkit::http::Request;

use super::returns::version;
use crate::office::Office;

const RACES: usize = 30;

/// A form that a node has shown.
struct Shown {
    address: String,
    path: String,
    version: String,
}

impl Shown {
    async fn open(cluster: &Cluster, node: usize, action: &str, id: &str) -> Result<Shown> {
        let address = cluster.http_address(node);
        let path = format!("/action?do={action}&id={id}");
        let form = Request::new(&format!("GET {path}")).send(&address).await?;
        Ok(Shown {
            address,
            path,
            version: version(form)?,
        })
    }

    async fn send(&self) -> Result<u16> {
        let request = Request::new(&format!("POST {}", self.path))
            .header("Origin", &format!("http://{}", self.address))
            .form(&format!("reason=asked&version={}", self.version));
        Ok(request.send(&self.address).await?.status)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_retry_and_a_cancellation_only_one_acts() -> Result<()> {
    let mut test = Office::with_http(2).await?;
    let cluster = &mut test.cluster;
    let app = Application::default();
    for nth in 0..RACES {
        let id = format!("inv-{nth}");
        app.charge(cluster, &id, Fate::DeclinedForGood).await?;
        let retry = Shown::open(cluster, 1 + nth % 2, "retry", &id).await?;
        let cancel = Shown::open(cluster, 2 - nth % 2, "cancel", &id).await?;
        let (first, second) = tokio::try_join!(retry.send(), cancel.send())?;
        assert_eq!((first.min(second), first.max(second)), (303, 409), "{id}");
    }
    cluster.stop().await
}
