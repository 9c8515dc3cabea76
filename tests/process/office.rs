//! What an operator works on: a cluster, and an application that charges its invoices itself.

use std::time::Duration;

use anyhow::Result;
use billing_client::ChargeOutcome;
use billing_testkit::harness::application::Application;
use billing_testkit::harness::steps::{one_node, shell, write_in};
use billing_testkit::harness::{Cluster, ClusterOptions};
use tempfile::TempDir;

/// A cluster in a temporary folder, and an application with the books of its provider.
pub struct Office {
    pub cluster: Cluster,
    pub app: Application,
    pub folder: TempDir,
}

impl Office {
    /// Starts one node.
    pub async fn start() -> Result<Office> {
        Office::with_options(|_| {}).await
    }

    /// Starts nodes that serve probes, metrics and the web UI.
    pub async fn with_http(nodes: usize) -> Result<Office> {
        Office::with_options(|options| {
            options.nodes = nodes;
            options.http = true;
        })
        .await
    }

    /// Like [`Office::start`], after `change` has changed the options of the cluster.
    pub async fn with_options(change: impl FnOnce(&mut ClusterOptions)) -> Result<Office> {
        let folder = tempfile::tempdir()?;
        let mut options = one_node(folder.path());
        change(&mut options);
        Ok(Office {
            cluster: Cluster::start(options).await?,
            app: Application::default(),
            folder,
        })
    }

    /// Writes a file into the folder, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> Result<String> {
        write_in(&self.folder, name, text)
    }

    /// Lets the application try every invoice. The provider declines these customers.
    pub async fn charge_all(&self, declines: &[(&str, ChargeOutcome)]) -> Result<()> {
        self.app.charge_all(&self.cluster.client, declines).await
    }
}

/// Runs `billingctl LINE` in a shell, checks its exit code and words, and returns its standard
/// output.
pub fn ctl(test: &Office, line: &str, code: i32, words: &[&str]) -> Result<String> {
    shell(&test.cluster, &format!("billingctl {line}"))?.expect(code, words)
}

/// The command that submits these lines.
pub fn submit(test: &Office, lines: &str) -> Result<String> {
    let text = format!("invoice_id,customer_id,amount_minor,currency\n{lines}\n");
    Ok(format!(
        "invoice submit {}",
        test.write("debts.csv", &text)?
    ))
}

/// Lets the application try every invoice, and returns all amounts that its provider has taken.
pub async fn charged(test: &Office) -> Result<Vec<i64>> {
    test.charge_all(&[]).await?;
    Ok(test.app.amounts())
}

/// The provider's answer for a card that will never work.
pub fn declined_for_good(code: &str) -> ChargeOutcome {
    ChargeOutcome::DeclinedForGood {
        code: code.to_owned(),
    }
}

/// The provider's answer for a card that the application may try again in a day.
pub fn declined_for_a_day(code: &str) -> ChargeOutcome {
    ChargeOutcome::Declined {
        code: code.to_owned(),
        retry_in: Some(Duration::from_hours(24)),
    }
}
