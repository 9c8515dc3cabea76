//! Starts three NATS servers with JetStream on the measured disk, and measures a lock as NATS's
//! users write one: a key of a replicated key-value bucket that is created and deleted.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use billing_testkit::harness::{Output, Process, free_ports};
use serde::Deserialize;
use serde_json::json;

use super::nats_wire::{self, Requester};
use crate::{
    cluster::NODES,
    load::{Caller, Operation, Size},
};

const PROGRAM: &str = "nats-server";
const READY_WITHIN: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The stream's leader still counts the key's last message as in flight, although it acknowledged
/// that message.
const STILL_IN_FLIGHT: u64 = 10164;
/// A bucket is a stream with this prefix.
const STREAM: &str = "KV_bench";
/// A key is a subject with this prefix.
const KEYS: &str = "$KV.bench.";

/// Returns the line that `nats-server --version` prints.
pub fn version() -> Result<String> {
    let output = Command::new(PROGRAM)
        .arg("--version")
        .output()
        .context("nats-server is not on the PATH: `make bench` fetches it and puts it there")?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Three servers. They are killed when this is dropped.
pub struct Nats {
    servers: Vec<Process>,
    client_ports: Vec<u16>,
}

impl Nats {
    /// Starts the servers with their data, settings and logs in `folder`, and creates the bucket.
    pub async fn start(folder: &Path) -> Result<Nats> {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("cannot make {}", folder.display()))?;
        let ports = free_ports(NODES * 2)?;
        let (client_ports, route_ports) = ports.split_at(NODES);
        let routes: Vec<String> = route_ports
            .iter()
            .map(|port| format!("\"nats://127.0.0.1:{port}\""))
            .collect();
        let routes = routes.join(", ");
        let mut servers = Vec::new();
        for ((id, client), route) in (1..).zip(client_ports).zip(route_ports) {
            let name = format!("server-{id}");
            let store = folder.join(&name);
            // By default a server calls fsync every two minutes, and loses acknowledged writes when
            // the machine fails.
            let settings = format!(
                "server_name: {name}\n\
                 listen: \"127.0.0.1:{client}\"\n\
                 jetstream {{ store_dir: {store:?}, sync_interval: always }}\n\
                 cluster {{ name: bench, listen: \"127.0.0.1:{route}\", routes: [{routes}] }}\n"
            );
            let file = folder.join(format!("{name}.conf"));
            std::fs::write(&file, settings)
                .with_context(|| format!("cannot write {}", file.display()))?;
            let mut command = Command::new(PROGRAM);
            command.arg("--config").arg(&file);
            let output = Output::File(folder.join(format!("{name}.log")));
            servers.push(Process::start(format!("NATS {name}"), command, &output)?);
        }
        let mut nats = Nats {
            servers,
            client_ports: client_ports.to_vec(),
        };
        nats.until_ready().await?;
        Ok(nats)
    }

    /// Creates the bucket as soon as the servers have found each other.
    async fn until_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + READY_WITHIN;
        while let Err(error) = create_bucket(&self.endpoints()[0]).await {
            for server in &mut self.servers {
                server.check_running()?;
            }
            ensure!(
                Instant::now() < deadline,
                "no NATS bucket within {READY_WITHIN:?}: {error:#}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub fn pids(&self) -> Vec<u32> {
        self.servers.iter().map(Process::pid).collect()
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.client_ports
            .iter()
            .map(|port| format!("127.0.0.1:{port}"))
            .collect()
    }
}

/// Creates the stream as NATS's clients do for a bucket with a history of one.
async fn create_bucket(endpoint: &str) -> Result<()> {
    let settings = json!({
        "name": STREAM,
        "subjects": [format!("{KEYS}>")],
        "num_replicas": NODES,
        "storage": "file",
        "retention": "limits",
        "discard": "new",
        "max_msgs_per_subject": 1,
        "max_consumers": -1,
        "max_msgs": -1,
        "max_bytes": -1,
        "max_msg_size": -1,
        "allow_rollup_hdrs": true,
        "deny_delete": true,
        "allow_direct": true,
    });
    let mut requester = nats_wire::connect(endpoint, 1)
        .await?
        .pop()
        .context("no requester")?;
    let subject = format!("$JS.API.STREAM.CREATE.{STREAM}");
    let settings = settings.to_string();
    let asked = requester.ask(&subject, "", &settings);
    // A server leaves the request unanswered until it has found the others.
    let asked = tokio::time::timeout(ANSWER_WITHIN, asked).await;
    answer(asked.context("no answer")??)?;
    Ok(())
}

/// JetStream's answer to a message, or to a request for a new stream.
#[derive(Deserialize)]
struct Answer {
    /// The message's number in the stream.
    #[serde(default)]
    seq: u64,
    error: Option<Refusal>,
}

#[derive(Deserialize)]
struct Refusal {
    #[serde(default)]
    err_code: u64,
    #[serde(default)]
    description: String,
}

/// The message's number, or `None` when the same message must be sent again.
fn answer(bytes: Vec<u8>) -> Result<Option<u64>> {
    let answer: Answer = serde_json::from_slice(&bytes)
        .with_context(|| format!("NATS answered {:?}", String::from_utf8_lossy(&bytes)))?;
    match answer.error {
        None => Ok(Some(answer.seq)),
        Some(refusal) if refusal.err_code == STILL_IN_FLIGHT => Ok(None),
        Some(refusal) => bail!("NATS refused: {}", refusal.description),
    }
}

/// Opens callers that each create and delete a key of their own. Connections go to each server in
/// turn, as NATS's clients choose one at random.
pub async fn callers(endpoints: Vec<String>, size: Size) -> Result<Vec<impl Caller>> {
    let each = size.callers.div_ceil(size.connections);
    let mut callers = Vec::new();
    for endpoint in endpoints.iter().cycle().take(size.connections) {
        for mut requester in nats_wire::connect(endpoint, each).await? {
            let key = format!("{KEYS}{}", requester.unique_name());
            // The number of the last message for this key. A caller who doesn't know it needs two
            // more calls to create a key that was deleted.
            let mut last = 0_u64;
            callers.push(async move || {
                let absent = format!("Nats-Expected-Last-Subject-Sequence: {last}\r\n");
                store(&mut requester, &key, &absent, "holder").await?;
                last = store(&mut requester, &key, "KV-Operation: DEL\r\n", "").await?;
                anyhow::Ok(Operation::Done(1))
            });
        }
    }
    callers.truncate(size.callers);
    Ok(callers)
}

/// Sends a message for `key` until it is stored, and returns its number.
async fn store(requester: &mut Requester, key: &str, headers: &str, body: &str) -> Result<u64> {
    loop {
        if let Some(number) = answer(requester.ask(key, headers, body).await?)? {
            return Ok(number);
        }
    }
}
