//! Sets a cluster up as docs/reference/certificates.md does: mutual TLS on all ports, which also switches
//! roles on.

use std::{fs, process::Command};

use anyhow::Result;
use billing_client::Tls;
use billing_testkit::harness::{ClusterOptions, NodeHost, binary, run};

/// Creates the certificates in the cluster's folder, and makes the nodes and the client of
/// `options` use them. The client has only the role `worker`.
pub fn secure(options: &mut ClusterOptions) -> Result<()> {
    fs::create_dir_all(&options.folder)?;
    let folder = options.folder.join("tls");
    let nodes = (1..=options.nodes).map(|id| format!(" --node {id}=127.0.0.1"));
    let init = format!("init-tls{}", nodes.collect::<String>());
    for line in [&init, "issue-cert --name bench --roles worker"] {
        let mut command = Command::new(binary("billingctl")?);
        command.arg("cluster").args(line.split(' '));
        run(command.arg("--dir").arg(&folder))?.expect(0, &[])?;
    }
    let file = |name: &str| folder.join(name).display().to_string();
    // A production node also accepts bearer tokens.
    fs::write(file("tokens"), "")?;
    let host = |id: usize| {
        NodeHost::here([
            "env".to_owned(),
            format!("BILLINGD_CACERT={}", file("ca.crt")),
            format!("BILLINGD_CERT={}", file(&format!("node-{id}.crt"))),
            format!("BILLINGD_KEY={}", file(&format!("node-{id}.key"))),
            format!("BILLINGD_TOKEN_HASHES={}", file("tokens")),
        ])
    };
    options.hosts = (1..=options.nodes).map(host).collect();
    let tls = Tls::mutual(file("ca.crt"), file("bench.crt"), file("bench.key"))?;
    options.credentials.tls = Some(tls);
    Ok(())
}
