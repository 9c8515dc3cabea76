//! The machine on which the examples run: today's nodes, a provider, and one version's clients.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use billing_client::Client;
use billing_testkit::harness::{
    binary, manual::Reader, own_charges::TOTAL_MINOR, steps::repository_path,
};

use super::{
    pages::{Manual, Suite},
    provider::Provider,
};

/// The version of the clients that the examples use.
#[derive(Clone, Copy)]
pub enum Clients {
    Today,
    Released,
}

pub struct Shop {
    pub manual: Manual,
    pub reader: Reader,
    pub provider: Provider,
    /// The folder `proto` of the clients' version.
    pub proto: PathBuf,
    client: Client,
}

impl Shop {
    /// Starts the nodes, and sets the variables that the examples read.
    pub async fn start(clients: Clients, nodes: usize) -> Result<Shop> {
        let manual = Manual::from_git()?;
        let proto = match clients {
            Clients::Today => repository_path("proto").canonicalize()?,
            Clients::Released => manual.path("proto"),
        };
        let provider = Provider::start().await?;
        let mut reader = Reader::start(&format!("--nodes-only --nodes {nodes}")).await?;
        let endpoints = reader.dev.endpoints();
        let client = Client::builder().endpoints(&endpoints).build()?;
        reader.set("BILLINGD_ENDPOINTS", endpoints.join(","));
        let url = format!("http://{}", reader.dev.address("nodes/0/web_ui")?);
        reader.set("BILLINGD_URLS", url);
        reader.set("BILLINGD_LEDGER", client.ledger(false).await?.ledger_name);
        reader.set("BILLINGD_PROGRAM", binary("billingd")?);
        reader.set("PROVIDER_URL", &provider.url);
        reader.set("PYTHONPATH", proto.join("python"));
        reader.set("PYTHONDONTWRITEBYTECODE", "1");
        Ok(Shop {
            manual,
            reader,
            provider,
            proto,
            client,
        })
    }

    /// Runs a block of code, which must print what it shows.
    pub async fn follow(&self, language: &str, code: &str) -> Result<()> {
        let page = format!("```{language}\n{}\n```", code.trim_end());
        self.reader.follow(&page).await
    }

    /// Runs a shell script, which must succeed and print these words.
    pub async fn run(&self, script: &str, words: &[&str]) -> Result<()> {
        self.reader.spawn(script)?.expect_exit(0, words).await
    }

    /// Fails unless the provider has taken the total of each invoice once, and the ledger has it as
    /// paid. After a lost reply, a look-up must have found the payment.
    pub async fn check_paid_once(&self, ids: &[&str]) -> Result<()> {
        let books = self.provider.books();
        for id in ids {
            let amounts = books.amounts(id);
            ensure!(amounts == [TOTAL_MINOR], "{id} was charged {amounts:?}");
            let tally = books.tally(&self.client, &[id.to_string()]).await?;
            ensure!(tally.paid == 1, "{id} is not paid in the ledger");
            let needs_look_up = id.starts_with("lost");
            ensure!(books.was_found(id) || !needs_look_up, "{id} was not found");
        }
        Ok(())
    }

    /// Stops the nodes. Fails if the suite has left out a block.
    pub async fn close(self, suite: Suite) -> Result<()> {
        self.reader.dev.stop().await?;
        self.manual.check_all_taken(suite)
    }
}
