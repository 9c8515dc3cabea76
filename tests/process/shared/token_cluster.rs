//! Real nodes that check the roles of bearer tokens.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use billing_client::{Client, Token};
use billing_testkit::harness::steps::{command, run_in};
use billing_testkit::harness::{Cluster, ClusterOptions, Finished, TIMEOUT, invoices, run};
use futures::TryStreamExt;

pub const ROLES: [&str; 7] = [
    "reader", "worker", "gate", "operator", "node", "clerk", "charger",
];

/// A cluster with a token for each role, named like the role. `ben` is worker and gate.
pub struct TokenCluster {
    pub cluster: Cluster,
    pub folder: tempfile::TempDir,
}

impl TokenCluster {
    pub async fn start(nodes: usize) -> Result<TokenCluster> {
        let folder = tempfile::tempdir()?;
        for (name, roles) in ROLES.into_iter().zip(ROLES).chain([("ben", "worker,gate")]) {
            let line =
                format!("billingctl token create --hashes hashes --name {name} --roles {roles}");
            let token = run_in(&folder, &line)?.expect(0, &[])?;
            fs::write(folder.path().join(name), token)?;
        }
        let mut options = ClusterOptions::new(folder.path().join("cluster"));
        options.nodes = nodes;
        options.flags = vec![format!("--token-hashes={}/hashes", folder.path().display())];
        let cluster = Cluster::spawn(options)?;
        let mut bed = TokenCluster { cluster, folder };
        bed.cluster.client = bed.client("operator", false)?;
        bed.cluster.wait_for_agreement().await?;
        bed.cluster.submit(invoices(20)).await?;
        Ok(bed)
    }

    pub fn token_flag(&self, name: &str) -> String {
        format!("--token-file={}/{name}", self.folder.path().display())
    }

    pub fn client(&self, name: &str, unary_only: bool) -> Result<Client> {
        let client = Client::builder()
            .endpoints(self.cluster.endpoints())
            .deadline(TIMEOUT);
        let token = Token::read(self.folder.path().join(name))?;
        Ok(client.token(token).unary_only(unary_only).build()?)
    }

    pub fn billingctl(&self, line: &str) -> Result<Finished> {
        let endpoints = self.cluster.endpoints().join(",");
        run(command(&format!("billingctl {line}"))?
            .current_dir(&self.folder)
            .env("BILLINGCTL_ENDPOINTS", endpoints))
    }
}

/// The actors of the audit records that contain `what`.
pub async fn actors_of(client: &Client, what: &str) -> Result<String> {
    let records: Vec<_> = client.read_audit_log(0, 0).try_collect().await?;
    let actors: BTreeSet<String> = records
        .into_iter()
        .filter(|record| record.what.contains(what))
        .map(|record| record.actor)
        .collect();
    Ok(actors.into_iter().collect::<Vec<_>>().join(", "))
}
