//! The arguments of `billingctl cluster setup`.

use billing_types::LedgerId;
use clap::{ArgGroup, Args};

use super::certificates::{CertificateOptions, NodeHosts, client_name, host, node_hosts};

pub const SETUP_EXAMPLES: &str = "\
Examples:
  billingctl cluster setup --dir setup --ledger-id acme --operator ana \\
      --node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3
  billingctl cluster setup --dir setup --ledger-id acme --operator ana \\
      --node 1=10.0.0.1 --worker 10.0.0.1
  billingctl cluster setup --dir setup --ledger-id acme --operator ana \\
      --node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3 \\
      --worker 10.0.0.1 --worker 10.0.0.2 --worker 10.0.0.3
  billingctl cluster setup --dir setup --join --node 4=10.0.0.4 \\
      --worker 10.0.0.4
  billingctl cluster setup --dir setup --join --standby 9=10.0.0.9 \\
      --worker 10.0.0.9";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("machines").args(["nodes", "standbys", "workers"]).required(true).multiple(true)))]
pub struct Setup {
    /// A node's id, and the DNS names or IP addresses at which it is reached. The cluster uses the
    /// first one. Once for each node.
    #[arg(
        long = "node", value_name = "ID=HOST,...", value_parser = node_hosts,
        required_unless_present = "join"
    )]
    pub nodes: Vec<NodeHosts>,
    /// Like --node, for a node at another site that keeps a copy of the ledger and never votes. A
    /// --worker on its machine charges only after a restore there.
    #[arg(long = "standby", value_name = "ID=HOST,...", value_parser = node_hosts)]
    pub standbys: Vec<NodeHosts>,
    /// A machine that runs a worker, beside a node or alone. The worker serves the HTTP API at port
    /// 7300 of this host. Once for each worker. All rehearse at a sandbox beside the first one.
    /// Without a worker, you get the credentials of an application that charges by itself.
    #[arg(long = "worker", value_name = "HOST", value_parser = host)]
    pub workers: Vec<String>,
    /// The id of the ledger, which is part of every idempotency key. With workers,
    /// `billingd-go-live` later starts the ledger NAME-live.
    #[arg(
        long, value_name = "NAME", value_parser = |name: &str| LedgerId::new(name),
        required_unless_present = "join", conflicts_with = "join"
    )]
    pub ledger_id: Option<LedgerId>,
    /// Your name in the audit log, and the name of your certificate and token.
    #[arg(
        long, value_name = "NAME", value_parser = client_name,
        required_unless_present = "join", conflicts_with = "join"
    )]
    pub operator: Option<String>,
    /// Add bundles to an earlier --dir, for nodes and workers that will join its cluster.
    #[arg(long)]
    pub join: bool,
    #[command(flatten)]
    pub options: CertificateOptions,
}
