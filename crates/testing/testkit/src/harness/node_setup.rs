//! A single `billingd` that a test starts with a command line of its own.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::steps::{command, start_in};
use super::{HTTP_LISTEN, Process, free_ports};

/// A line in the log of a node that answers clients.
pub const SERVING: &str = "serving=true";

/// The working folder and the addresses of a node.
pub struct NodeSetup {
    pub folder: tempfile::TempDir,
    pub client: String,
    pub raft: String,
    pub http: String,
}

impl NodeSetup {
    pub fn new() -> Result<NodeSetup> {
        let ports = free_ports(2)?;
        let [client, raft, http] =
            [ports[0], ports[1], ports[0] + 1_000].map(|port| format!("127.0.0.1:{port}"));
        Ok(NodeSetup {
            folder: tempfile::tempdir()?,
            client,
            raft,
            http,
        })
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder().join(name)
    }

    /// The command of node 1 with the data folder `data`, unless the flags name others.
    pub fn command(&self, flags: &str) -> Result<Command> {
        let mut line = format!(
            "billingd --listen {} --raft-listen {} {flags}",
            self.client, self.raft
        );
        for (flag, default) in [("--node-id", "1"), ("--data-dir", "data")] {
            if !flags.contains(flag) {
                line += &format!(" {flag} {default}");
            }
        }
        command(&line)
    }

    pub fn start(&self, flags: &str) -> Result<Process> {
        let mut command = self.command(flags)?;
        command.env_remove(HTTP_LISTEN);
        start_in(&self.folder, "billingd", command)
    }

    pub async fn serve(&self, flags: &str) -> Result<Process> {
        let mut node = self.start(flags)?;
        node.wait_for_words(SERVING).await?;
        Ok(node)
    }

    /// Checks that the node refuses to run, with this exit code and these words.
    pub async fn refuses(&self, flags: &str, code: i32, words: &[&str]) -> Result<()> {
        let mut node = self.start(flags)?;
        node.expect_exit(code, words)
            .await
            .context(flags.to_owned())
    }
}
