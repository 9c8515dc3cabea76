//! The arguments of `billingctl cluster init-tls` and `issue-cert`.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use billing_access::{NAME_BYTES_MAX, Role};
use clap::Args;
use rustls::pki_types::DnsName;

use super::shared::timeout;

pub const INIT_TLS_EXAMPLES: &str = "\
Examples:
  billingctl cluster init-tls --dir tls \\
      --node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3
  billingctl cluster init-tls --dir tls --node 1=billing-1.example,10.0.0.1";

pub const ISSUE_CERT_EXAMPLES: &str = "\
Examples:
  billingctl cluster issue-cert --dir tls --name ana --roles operator
  billingctl cluster issue-cert --dir tls --name worker-1 --roles worker,gate \\
      --host 10.0.0.1
  billingctl cluster issue-cert --dir tls --node 4=10.0.0.4
  billingctl cluster issue-cert --dir tls --node 1=10.0.0.1 --renew";

#[derive(Debug, Args)]
pub struct InitTls {
    /// A node's id, and the DNS names or IP addresses at which it is reached. Once for each node.
    #[arg(long = "node", value_name = "ID=HOST,...", required = true, value_parser = node_hosts)]
    pub nodes: Vec<NodeHosts>,
    #[command(flatten)]
    pub options: CertificateOptions,
}

#[derive(Debug, Args)]
pub struct IssueCert {
    /// For a node: its id, and the DNS names or IP addresses at which it is reached.
    #[arg(
        long = "node", value_name = "ID=HOST,...", value_parser = node_hosts,
        required_unless_present = "name", conflicts_with_all = ["name", "roles", "hosts"]
    )]
    pub nodes: Vec<NodeHosts>,
    /// For a person or a program: its name in the audit log, and the name of the two files.
    #[arg(long, value_name = "NAME", requires = "roles", value_parser = client_name)]
    pub name: Option<String>,
    /// The roles of --name, separated by commas: reader, clerk, backup, charger, worker, gate,
    /// operator.
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = client_role)]
    pub roles: Vec<Role>,
    /// For a worker that serves the HTTP API with this certificate: the DNS names or IP addresses
    /// at which it is reached.
    #[arg(long = "host", value_name = "HOST,...", value_delimiter = ',', value_parser = host)]
    pub hosts: Vec<String>,
    /// Replace the certificate and the key if they exist. Copies of the old ones stay valid.
    #[arg(long)]
    pub renew: bool,
    #[command(flatten)]
    pub options: CertificateOptions,
}

#[derive(Debug, Args)]
pub struct CertificateOptions {
    /// The folder of the CA (ca.crt, ca.key) and of the certificates.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// How long each certificate is valid, at most until the CA expires after ten years.
    #[arg(long, value_name = "SPAN", value_parser = timeout, default_value = "365d")]
    pub valid_for: Duration,
}

#[derive(Clone, Debug)]
pub struct NodeHosts {
    pub id: u64,
    /// At least one.
    pub hosts: Vec<String>,
}

impl NodeHosts {
    /// Returns the first host, in brackets if it is an IPv6 address, so that `:port` can follow.
    pub fn address_host(&self) -> String {
        address_host(&self.hosts[0])
    }
}

/// Puts an IPv6 address in brackets, so that `:port` can follow. Any other host stays as it is.
pub fn address_host(host: &str) -> String {
    if host.contains(':') {
        format!("[{host}]")
    } else {
        host.to_owned()
    }
}

/// Parses `ID=HOST,HOST`. The id must be 1 or more, and [`host`] checks each host.
pub(super) fn node_hosts(text: &str) -> Result<NodeHosts, String> {
    let parts = text.split_once('=');
    let Some((Ok(id @ 1..), hosts)) = parts.map(|(id, hosts)| (id.parse(), hosts)) else {
        return Err("write ID=HOST with an id from 1, such as 1=10.0.0.1".to_owned());
    };
    let hosts = hosts.split(',').map(host).collect::<Result<_, _>>()?;
    Ok(NodeHosts { id, hosts })
}

/// Parses a DNS name or an IP address, without a port. Drops the brackets around an address and the
/// dot at the end of a name. Refuses `0.0.0.0` and `::`.
pub(super) fn host(host: &str) -> Result<String, String> {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if !ip.is_unspecified() => Ok(ip.to_string()),
        Err(_) if DnsName::try_from(host).is_ok() => Ok(host.trim_end_matches('.').to_owned()),
        Ok(_) | Err(_) => Err(format!(
            "{host:?} is no host: write the node's DNS name or IP address, without a port"
        )),
    }
}

/// Checks the name of a person or a program, which also names its files. It has letters, digits and
/// `-_.@`, begins with a letter or a digit, and has at most [`NAME_BYTES_MAX`] bytes. Refuses `ca`
/// and `node-*` in any letter case.
pub(super) fn client_name(name: &str) -> Result<String, String> {
    let allowed = |c: char| c.is_alphanumeric() || "-_.@".contains(c);
    if name.len() > NAME_BYTES_MAX
        || !name.starts_with(char::is_alphanumeric)
        || !name.chars().all(allowed)
    {
        return Err(format!(
            "write up to {NAME_BYTES_MAX} bytes of letters, digits and -_.@, and begin with a letter or a digit"
        ));
    }
    // Some file systems ignore case.
    let lower = name.to_lowercase();
    if lower == "ca" || lower.starts_with("node-") {
        return Err("`ca` and `node-...` are the names of the CA and the nodes".to_owned());
    }
    Ok(name.to_owned())
}

fn client_role(text: &str) -> Result<Role, &'static str> {
    text.parse().ok().filter(|role| *role != Role::Node).ok_or(
        "write reader, clerk, backup, charger, worker, gate or operator; for a node, use \
         --node ID=HOST",
    )
}
