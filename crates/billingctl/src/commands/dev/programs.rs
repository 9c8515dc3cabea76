//! The command lines of the nodes, the sandbox and the worker.

use std::{
    env,
    path::{Path, PathBuf},
};

use billing_env::{Env, MissingPrograms};
use tokio::process::Command;

use super::{
    folder::Folder,
    ports::{Port, Reservation},
};
use crate::{args::Dev, failure::Problem};

/// macOS does not tell a node which Unix user calls. The nodes still listen only on loopback.
pub const NODES_ARE_INSECURE: bool = cfg!(target_os = "macos");
const KEY_VARIABLE: &str = "BILLING_PROVIDER_KEY";
const SANDBOX_KEY: &str = "sk_test_sandbox";
const WEBHOOK_SECRET_VARIABLE: &str = "BILLING_WEBHOOK_SECRET";

/// Where the sandbox sends its webhooks to the worker, and the secret that signs them. Only these
/// two processes need either, so each start chooses both anew, and the folder stores neither.
pub struct Webhooks {
    port: Port,
    secret: String,
    _reservation: Reservation,
}

impl Webhooks {
    /// Call it after the folder has reserved its ports, so that it takes another one.
    pub fn new(env: &Env) -> Result<Webhooks, Problem> {
        let (port, reservation) =
            Port::free(env).ok_or_else(|| Problem::failed("no port is free for webhooks", ""))?;
        let mut secret = [0; 16];
        env.random.fill(&mut secret);
        Ok(Webhooks {
            port,
            secret: format!("whsec_{:032x}", u128::from_le_bytes(secret)),
            _reservation: reservation,
        })
    }

    /// Passes the address as `flag`. The secret goes into the environment, which other users cannot
    /// read.
    fn pass_to(&self, command: &mut Command, flag: &str) {
        command
            .args([flag, &self.port.to_string()])
            .env(WEBHOOK_SECRET_VARIABLE, &self.secret);
    }
}

/// The programs' files, and the provider's test key. With `--nodes-only`, only `node` is set.
#[derive(Default)]
pub struct Programs {
    node: PathBuf,
    worker: PathBuf,
    sandbox: PathBuf,
    key: String,
    metadata_key: Option<String>,
    metadata_keys: Option<String>,
}

impl Programs {
    /// Finds the programs' files, and chooses the provider's key. Unless `--nodes-only` is given,
    /// refuses a key in the environment that is no test key.
    pub fn find(args: &Dev) -> Result<Programs, Problem> {
        if args.nodes_only {
            let [node] = billing_env::find_programs(["billingd"])?;
            return Ok(Programs {
                node,
                ..Programs::default()
            });
        }
        let key = test_key(args.provider_url.is_none())?;
        let names = ["billingd", "billing-worker", "billing-sandbox"];
        let [node, worker, sandbox] =
            billing_env::find_programs(names).map_err(advise_nodes_only)?;
        Ok(Programs {
            node,
            worker,
            sandbox,
            key,
            metadata_key: args.invoice_metadata_key.clone(),
            metadata_keys: args.invoice_metadata_keys.clone(),
        })
    }

    /// The command that starts node `id`. Ids begin at 1. It bootstraps the cluster unless the
    /// folder's setup says that this is done.
    pub fn node(&self, folder: &Folder, id: usize) -> Command {
        let setup = &folder.setup;
        let peers = (1..)
            .zip(&setup.ports.nodes)
            .map(|(id, node)| format!("{id}={}/{}", node.clients, node.raft));
        let own = &setup.ports.nodes[id - 1];
        let mut command;
        if setup.is_nodes_only() {
            // The user's variables apply, except where a flag below wins.
            command = Command::new(&self.node);
        } else {
            command = isolated(&self.node);
            command.args(["--shutdown-grace", "1s"]);
        }
        command
            .args(["--node-id", &id.to_string()])
            .args(["--peers", &peers.collect::<Vec<_>>().join(",")])
            .args(["--listen", &own.clients.to_string()])
            .args(["--raft-listen", &own.raft.to_string()])
            .args(["--http-listen", &own.web_ui.to_string()])
            .arg("--data-dir")
            .arg(folder.of_node(id));
        if NODES_ARE_INSECURE {
            command.arg("--insecure");
        }
        // Nodes alone may have been restored from the backup of a ledger with another id.
        if !setup.is_nodes_only() || !setup.bootstrapped {
            command.args(["--ledger-id", &setup.ledger_id]);
        }
        if !setup.bootstrapped {
            command.args(["--bootstrap", "--no-prior-charges"]);
        }
        command
    }

    /// The command that starts the sandbox. It keeps its objects in a file, because the ledger
    /// refers to them.
    pub fn sandbox(&self, folder: &Folder, port: Port, webhooks: Option<&Webhooks>) -> Command {
        let mut command = isolated(&self.sandbox);
        command
            .args(["--listen", &port.to_string()])
            .args(["--create-payers", "all", "--state"])
            .arg(folder.of_sandbox());
        if let Some(webhooks) = webhooks {
            webhooks.pass_to(&mut command, "--webhooks-to");
        }
        command
    }

    /// The command that starts the worker, with its HTTP API on `api`. It charges through
    /// `--provider-url`, or else through the sandbox.
    pub fn worker(&self, folder: &Folder, api: Port, webhooks: Option<&Webhooks>) -> Command {
        let ports = &folder.setup.ports;
        let provider_url = folder
            .setup
            .provider_url
            .clone()
            .or(ports.sandbox.map(Port::url));
        let mut command = isolated(&self.worker);
        command
            .args(["--endpoints", &ports.endpoints().join(",")])
            .args(["--api-listen", &api.to_string()])
            .args(["--provider-url", &provider_url.unwrap_or_default()])
            // The invoices of a killed worker wait until its session ends.
            .args(["--session-ttl", "3s", "--grace", "2s"])
            .env(KEY_VARIABLE, &self.key);
        if let Some(webhooks) = webhooks {
            webhooks.pass_to(&mut command, "--webhook-listen");
        }
        if NODES_ARE_INSECURE {
            command.arg("--insecure");
        }
        if folder.setup.retry_new_method {
            command.arg("--retry-new-method");
        }
        if let Some(key) = &self.metadata_key {
            command.arg(format!("--invoice-metadata-key={key}"));
        }
        if let Some(keys) = &self.metadata_keys {
            command.arg(format!("--invoice-metadata-keys={keys}"));
        }
        command
    }
}

/// Adds the advice of `--nodes-only` if that would work, as it does with the package `billingd-bin`.
fn advise_nodes_only(missing: MissingPrograms) -> Problem {
    if billing_env::find_programs(["billingd"]).is_err() {
        return missing.into();
    }
    let next = missing.next;
    Problem::failed(
        missing.what,
        format!("add --nodes-only, or for the Stripe worker: {next}"),
    )
}

/// Inherits no setting but the log filters. One could name a real cluster, or a database in which
/// the worker would book its test payments.
fn isolated(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if (text.starts_with("BILLING") && !text.ends_with("_LOG")) || text == "NOTIFY_SOCKET" {
            command.env_remove(&name);
        }
    }
    command
}

fn test_key(with_sandbox: bool) -> Result<String, Problem> {
    let given = env::var_os(KEY_VARIABLE)
        .unwrap_or_default()
        .to_string_lossy()
        .trim()
        .to_owned();
    let is_test_key = ["sk_test_", "rk_test_", "rkcs_test_"]
        .iter()
        .any(|prefix| given.starts_with(prefix));
    if !is_test_key && !given.is_empty() {
        return Err(Problem::refused(
            format!("{KEY_VARIABLE} is not a test key, and `billingctl dev` moves no real money"),
            format!("unset {KEY_VARIABLE}, or set it to a key that begins with sk_test_"),
        ));
    }
    match (with_sandbox, is_test_key) {
        (true, _) => Ok(SANDBOX_KEY.to_owned()),
        (false, true) => Ok(given),
        (false, false) => Err(Problem::failed(
            "--provider-url needs the provider's test key",
            format!("export {KEY_VARIABLE}=sk_test_..."),
        )),
    }
}
