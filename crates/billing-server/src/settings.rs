//! Declares each setting of a node once: flag, environment variable, TOML key, default, bounds and
//! help text.
//!
//! The name of a field is the setting's key in the TOML file. The bounds stand in the value parser;
//! rules between two settings are checked in `config.rs`.

use std::path::PathBuf;
use std::time::Duration;

use billing_core::LedgerId;
use clap::{Args, Command, value_parser};

use crate::address::{HttpListen, Peer, host_and_port};
use crate::node::SilenceMax;
use crate::telemetry::{self, LogFormat};
use crate::tls::TlsSettings;

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct Settings {
    /// This node's id, 1 or more. Never give it to another node, or to this one after its disk was
    /// lost
    #[arg(long, value_name = "N", env = "BILLINGD_NODE_ID", value_parser = node_id)]
    pub node_id: u64,

    /// Folder of the log, the vote and the snapshots; belongs to this node alone
    #[arg(long, value_name = "DIR", env = "BILLINGD_DATA_DIR")]
    pub data_dir: PathBuf,

    /// Address for clients. A node with an entry in --peers takes its address from there by
    /// default, and a node that has joined a cluster listens where the members know it
    #[arg(long, value_name = "HOST:PORT", env = "BILLINGD_LISTEN", default_value = "127.0.0.1:7101",
          value_parser = host_and_port)]
    pub listen: String,

    /// Address for the other nodes. By default it is found like the one for clients
    #[arg(long, value_name = "HOST:PORT", env = "BILLINGD_RAFT_LISTEN", default_value = "127.0.0.1:7201",
          value_parser = host_and_port)]
    pub raft_listen: String,

    /// Address for the web UI, leases and charges over HTTP, /metrics, /livez and /readyz, or
    /// `off`. By default the address for clients with its port + 1000, if that port is free. With
    /// --insecure, the default address serves no web UI, leases or charges
    #[arg(long, value_name = "HOST:PORT", env = "BILLINGD_HTTP_LISTEN")]
    pub http_listen: Option<HttpListen>,

    /// Every node of the cluster, including this one, as others reach it: its address for clients,
    /// then its address for nodes. Without it, the cluster is this node alone
    #[arg(
        long,
        value_name = "ID=CLIENTS/NODES",
        value_delimiter = ',',
        env = "BILLINGD_PEERS"
    )]
    pub peers: Vec<Peer>,

    /// The cluster's name, part of every idempotency key: 1 to 32 letters, digits, `-` or `_`. With
    /// --bootstrap it names the new cluster: give the same name to every node, or leave it out for
    /// a single node, which then draws and prints one. Later, a node refuses to start when its
    /// folder belongs to another cluster
    #[arg(long, value_name = "NAME", env = "BILLINGD_LEDGER_ID")]
    pub ledger_id: Option<LedgerId>,

    /// This node only keeps a copy of the ledger, usually at another site. It bootstraps no
    /// cluster, and the cluster refuses to give it a vote
    #[arg(long, env = "BILLINGD_STANDBY")]
    pub standby: bool,

    #[command(flatten)]
    pub tls: TlsSettings,

    /// Without TLS, serve every Unix user, and plain text beyond this machine. Anyone who reaches a
    /// port can then move money
    #[arg(long, env = "BILLINGD_INSECURE")]
    pub insecure: bool,

    #[command(flatten)]
    pub access: AccessSettings,

    /// Time between two heartbeats of the leader, 10ms to 1m
    #[arg(long, value_name = "TIME", env = "BILLINGD_HEARTBEAT", default_value = "250ms",
          value_parser = duration(Duration::from_millis(10), Duration::from_secs(60)))]
    pub heartbeat: Duration,

    /// After an election without a winner, a node waits for a random time before the next one. This
    /// is the shortest; at least twice the heartbeat
    #[arg(long, value_name = "TIME", env = "BILLINGD_ELECTION_TIMEOUT_MIN", default_value = "1s",
          value_parser = duration(Duration::ZERO, ELECTION_TIMEOUT_MAX))]
    pub election_timeout_min: Duration,

    /// The longest such time, and how long followers wait for a leader that answers but sends no
    /// heartbeat; up to 10m, at least three times the heartbeat
    #[arg(long, value_name = "TIME", env = "BILLINGD_ELECTION_TIMEOUT_MAX", default_value = "1300ms",
          value_parser = duration(Duration::ZERO, ELECTION_TIMEOUT_MAX))]
    pub election_timeout_max: Duration,

    /// Followers replace a leader that answers nothing for this long, from 60ms. They wait longer
    /// after slow answers, but never beyond --election-timeout-max. Default: 300ms, or
    /// --election-timeout-max if that is above its default
    #[arg(long, value_name = "TIME", env = "BILLINGD_LEADER_TIMEOUT",
          value_parser = duration(Duration::from_millis(60), ELECTION_TIMEOUT_MAX))]
    pub leader_timeout: Option<Duration>,

    /// Log entries between two snapshots, 100 or more. A node with a large ledger waits for more
    #[arg(long, value_name = "ENTRIES", env = "BILLINGD_SNAPSHOT_EVERY", default_value = "20000",
          value_parser = value_parser!(u64).range(100..))]
    pub snapshot_every: u64,

    /// How long calls in flight may take to finish at shutdown, up to 10m
    #[arg(long, value_name = "TIME", env = "BILLINGD_SHUTDOWN_GRACE", default_value = "10s",
          value_parser = duration(Duration::ZERO, Duration::from_secs(600)))]
    pub shutdown_grace: Duration,

    /// Calls served at the same time, up to 1000000. One more is refused at once with
    /// RESOURCE_EXHAUSTED
    #[arg(long, value_name = "CALLS", env = "BILLINGD_CALLS_MAX", default_value = "8192",
          value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub calls_max: u32,

    /// Client connections at the same time, up to 1000000, for gRPC and again for HTTP. One more is
    /// closed at once, or gets status 503 over HTTP. The node takes fewer when the limit of open
    /// files (`ulimit -Hn`) is below twice this number plus 320
    #[arg(long, value_name = "CONNECTIONS", env = "BILLINGD_CONNECTIONS_MAX", default_value = "4096",
          value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub connections_max: u32,

    /// Megabytes of memory above which the leader refuses new invoices with RESOURCE_EXHAUSTED.
    /// Until it uses 90 % of the machine's or container's memory, it still takes up to 100 open
    /// invoices for each megabyte. Without this, 80 % of that memory
    #[arg(long, value_name = "MEGABYTES", env = "BILLINGD_MEMORY_MAX",
          value_parser = value_parser!(u64).range(64..=16_000_000))]
    pub memory_max: Option<u64>,

    /// The longest time without a call of charge_once that is normal for your application, such as
    /// 26h, or `off`. After it, an alert, the doctor and the web UI say that it is silent. Default:
    /// 35d, from the first call on
    #[arg(long, value_name = "DURATION", env = "BILLINGD_SILENCE_MAX", value_parser = silence_max)]
    pub silence_max: Option<SilenceMax>,

    /// Threads that serve calls, up to 64. On two cores, more than one is slower
    #[arg(long, value_name = "THREADS", env = "BILLINGD_WORKER_THREADS", default_value = "1",
          value_parser = value_parser!(u32).range(1..=64))]
    pub worker_threads: u32,

    /// Log level on stderr: error, warn, info, debug or trace. Levels of modules may follow, as in
    /// `info,billing_server=debug`
    #[arg(long, value_name = "FILTER", env = "BILLINGD_LOG", default_value = "info", value_parser = log_filter)]
    pub log: String,

    /// `text`: log lines for people. `json`: one JSON object a line, for programs
    #[arg(
        long,
        value_name = "FORMAT",
        env = "BILLINGD_LOG_FORMAT",
        default_value = "text"
    )]
    pub log_format: LogFormat,

    /// Send traces to this OpenTelemetry collector over gRPC, such as http://127.0.0.1:4317
    #[arg(long, value_name = "URL", env = "BILLINGD_OTLP_ENDPOINT")]
    pub otlp_endpoint: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct AccessSettings {
    /// The hashes of bearer tokens, from `billingctl token create`. Every caller then needs a token
    /// or a certificate. The node reloads the file when it changes
    #[arg(long, value_name = "FILE", env = "BILLINGD_TOKEN_HASHES")]
    pub token_hashes: Option<PathBuf>,

    /// For one machine without certificates: keep a token in the data folder, and let programs
    /// without it only read, lease and charge. billingctl finds it if its user can read the folder
    #[arg(long, env = "BILLINGD_OPERATOR_TOKEN")]
    pub operator_token: bool,

    /// The name or number of the Unix user who runs billing-worker on this machine. Without
    /// certificates or --token-hashes, the address for clients serves that user too, beside this
    /// node's own user and root
    #[arg(long, value_name = "USER", env = "BILLINGD_WORKER_USER")]
    pub worker_user: Option<String>,
}

/// A cluster that waits longer than this for a new leader looks dead to its clients.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// Longer than a yearly run needs.
const SILENCE_MAX: Duration = Duration::from_hours(400 * 24);
/// The default of `--leader-timeout`.
pub const LEADER_TIMEOUT: Duration = Duration::from_millis(300);
/// The default of `--election-timeout-max`.
const LEADER_LEASE: Duration = Duration::from_millis(1_300);

impl Settings {
    /// Returns how long a follower waits for a quiet leader before it campaigns:
    /// `--leader-timeout`, or its default. `None`: that time is not below `--election-timeout-max`,
    /// so followers just wait for the latter. Also `None` if an operator has raised
    /// `--election-timeout-max` and given no `--leader-timeout`, because that operator wants a
    /// patient cluster.
    pub fn leader_timeout_in_force(&self) -> Option<Duration> {
        let default = (self.election_timeout_max <= LEADER_LEASE).then_some(LEADER_TIMEOUT);
        let timeout = self.leader_timeout.or(default);
        timeout.filter(|timeout| *timeout < self.election_timeout_max)
    }
}

/// The settings as arguments of an otherwise empty command.
pub(crate) fn command() -> Command {
    billing_settings::command::<Settings>()
}

fn node_id(text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(0) => Err("node ids start at 1".to_owned()),
        Ok(id) => Ok(id),
        Err(error) => Err(format!("`{text}`: {error}")),
    }
}

fn silence_max(text: &str) -> Result<SilenceMax, String> {
    if text == "off" {
        return Ok(SilenceMax::Off);
    }
    duration(Duration::from_secs(1), SILENCE_MAX)(text)
        .map(SilenceMax::Set)
        .map_err(|error| format!("{error}; `off` switches the alert off"))
}

fn log_filter(text: &str) -> Result<String, String> {
    telemetry::filter(text)?;
    billing_settings::log_filter(text)
}

/// Reads a duration such as `250ms` that is neither below `min` nor above `max`.
fn duration(
    min: Duration,
    max: Duration,
) -> impl Fn(&str) -> Result<Duration, String> + Clone + Send + Sync + 'static {
    move |text| {
        let read = humantime::parse_duration(text)
            .map_err(|error| format!("{error}; such as 250ms, 10s, 5m"))?;
        if (min..=max).contains(&read) {
            return Ok(read);
        }
        let min = humantime::format_duration(min);
        let max = humantime::format_duration(max);
        Err(format!("{text} is not within {min} to {max}"))
    }
}
