//! The life of one `billingd` process: ports, data folder, node, services, signals, exit.
//!
//! The ports come first, so that a second process with the same settings fails before it touches a
//! folder. A node whose settings name no address opens its folder first, since the membership in it
//! has the address. At the end the health service says "not serving", new calls are refused, calls
//! in flight finish within the grace, the node hands over its leadership, and the disk is closed.

use std::collections::BTreeMap;
use std::process::exit;
use std::time::Duration;

use billing_core::LedgerId;
use billing_env::{Env, Listener};
use billing_observe::traces::{Traces, call_span};
use billing_store::{Disk, Identity, StoreError};
use bytes::Bytes;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::access::AccessSetup;
use crate::cluster_name::ledger_of;
use crate::config::{self, Config};
use crate::exit::Fatal;
use crate::http::Http;
use crate::join::{self, JoinArgs};
use crate::memory;
use crate::node::{BootstrapConfig, EndReason, FailStop, Node, NodeConfig, SilenceMax};
use crate::open_files;
use crate::raft::Peer;
use crate::recorded_address::recorded_address;
use crate::server::{ClientLimits, Serving};
use crate::systemd;
use crate::telemetry;

/// An idle thread of the runtime's blocking pool exits after this time. mimalloc keeps pages for
/// each thread, and the pool's threads take turns. With tokio's ten seconds, each of them kept as
/// much memory as redb's whole cache.
const BLOCKING_THREAD_IDLE_MAX: Duration = Duration::from_millis(2);

/// Sets up logging, traces and the async runtime, and runs the node until a signal ends it; with
/// `join`, as a new node of a running cluster. Returns an error if the node cannot start or join,
/// or was removed. Exits the process itself after a panic, or when the node must not go on, for
/// example after a failed sync.
pub fn run(config: Config, join: Option<JoinArgs>) -> Result<(), Fatal> {
    let settings = &config.settings;
    let traces = settings
        .otlp_endpoint
        .as_deref()
        .map(|to| Traces::start(to, "billingd", format!("node-{}", settings.node_id)))
        .transpose()
        .map_err(|error| Fatal::Settings(error.to_string()))?;
    let layer = traces.as_ref().map(Traces::layer);
    telemetry::start(settings.node_id, &settings.log, settings.log_format, layer)
        .map_err(Fatal::Bug)?;
    end_on_panic();
    systemd::starting();
    let mut builder = if settings.worker_threads == 1 {
        tokio::runtime::Builder::new_current_thread()
    } else {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(settings.worker_threads as usize);
        builder
    };
    let runtime = builder
        .enable_all()
        .thread_keep_alive(BLOCKING_THREAD_IDLE_MAX)
        .build()
        .map_err(|error| Fatal::Bug(format!("the runtime cannot start: {error}")))?;
    // A node that joins without a token presents the operator token of the member that it calls.
    // `OperatorNet` does that for each connection, if this process can read the token in that
    // member's folder.
    let lacks_token = join.as_ref().is_some_and(|join| join.token_file.is_none());
    let env = if settings.access.operator_token && lacks_token {
        billing_access::OperatorNet::around(&Env::real())
    } else {
        Env::real()
    };
    runtime.block_on(live(config, join, env))
}

/// Ends the process on a panic in any thread, since the rest of the node must not go on without the
/// panicked task. sled also reports some disk errors as panics. The exception is a panic while redb
/// opens the archive: the store catches it and begins a repair.
fn end_on_panic() {
    std::panic::set_hook(Box::new(|info| {
        let payload = info.payload();
        let message = payload
            .downcast_ref::<&str>()
            .copied()
            .or_else(|| payload.downcast_ref::<String>().map(String::as_str))
            .unwrap_or("no reason given");
        let message = match info.location() {
            Some(at) => format!("{message} ({}:{})", at.file(), at.line()),
            None => message.to_owned(),
        };
        if billing_store::panics::take_recovery() {
            tracing::error!(reason = %message, "redb cannot open the archive");
            return;
        }
        let fatal = match billing_store::panics::store_error(&message) {
            Some(error) => Fatal::Store(error),
            None => Fatal::Bug(info.to_string()),
        };
        exit(fatal.report().into());
    }));
}

async fn live(mut config: Config, join: Option<JoinArgs>, env: Env) -> Result<(), Fatal> {
    let mut signals = Signals::new()?;
    let opened = if join.is_none() && config.lacks_address() {
        Some(open_for_address(&mut config, &env).await?)
    } else {
        None
    };
    let settings = &config.settings;
    let tls = settings.tls.load(match join {
        Some(_) => Some(config.own()),
        None => config.advertised(),
    })?;
    let connections_max = open_files::connections_that_fit(settings.connections_max)?;
    let client_listener = listen(&env, "listen", &settings.listen).await?;
    let access = AccessSetup::begin(settings, &*client_listener).await?;
    let (node_env, node_users) = access.between_nodes(settings, &env);
    let node_listener = listen(&node_env, "raft-listen", &settings.raft_listen).await?;
    let mut http = Http::start(&config, &env, tls.as_ref(), access.http_users()).await?;
    let members = members(&config, &*client_listener, &*node_listener);
    let own = members.get(&settings.node_id).cloned();
    let (disk, bootstrap_config) = match (opened, &join, &own) {
        (Some(disk), _, _) => (disk, None),
        (None, Some(join), Some(own)) => (
            join::enter(join, &config, &env, tls.as_ref(), own).await?,
            None,
        ),
        (None, _, _) => open_folder(&config, &env).await?,
    };
    let ledger = String::from_utf8_lossy(&disk.identity.cluster).into_owned();
    if join.is_none() && bootstrap_config.is_none() && disk.log.state()?.last.is_none() {
        tracing::warn!(
            "this folder holds no log entry yet: if its cluster was never bootstrapped, start every initial node with --bootstrap again"
        );
    }
    let roles = access.finish(settings, &env)?;
    let fail_stop = fail_stop(&disk);
    let node = NodeConfig {
        bootstrap: bootstrap_config,
        standby: settings.standby,
        tls,
        users: node_users,
        heartbeat: settings.heartbeat,
        election_timeout_min: settings.election_timeout_min,
        election_timeout_max: settings.election_timeout_max,
        leader_timeout: settings.leader_timeout_in_force(),
        snapshot_every: settings.snapshot_every,
        memory_max: memory::limit(settings.memory_max),
        silence_max: settings.silence_max.unwrap_or(SilenceMax::Default),
        ..NodeConfig::new(settings.node_id, members)
    };
    // Reading a large snapshot takes a while. Nothing was changed if a signal comes meanwhile.
    let node = tokio::select! {
        biased;
        name = signals.next() => {
            tracing::info!(signal = name, "ended before the node was started");
            return Ok(());
        }
        started = Node::start(node, node_env, disk, node_listener, fail_stop) => started?,
    };
    let limits = ClientLimits {
        calls_max: settings.calls_max as usize,
        connections_max: connections_max as usize,
        ..ClientLimits::default()
    };
    let this = node.clone();
    let spans = settings.otlp_endpoint.is_some().then_some(call_span as _);
    let mut serving = Serving::start_with(env.clone(), node, client_listener, limits, roles, spans)
        .await
        .map_err(|error| Fatal::Bug(error.to_string()))?;
    http.serve(&serving);
    tracing::info!(
        %ledger,
        listen = own.as_ref().map(|own| own.client.as_str()),
        raft_listen = own.as_ref().map(|own| own.raft.as_str()),
        data_dir = %settings.data_dir.display(),
        tls = settings.tls.is_on(),
        version = billing_env::VERSION,
        "started"
    );
    // Resolves only when this node cannot join.
    let not_joined = async {
        if let Some(join) = &join
            && let Err(fatal) = join::finish(join, &this, &env).await
        {
            return fatal;
        }
        systemd::ready(&this);
        std::future::pending().await
    };
    let mut ended = None;
    tokio::select! {
        name = signals.next() => tracing::info!(signal = name, "shutting down; a second signal ends at once"),
        error = serving.failed() => {
            return Err(Fatal::Address(format!("the client listener at {} failed: {error}", settings.listen)));
        }
        why = this.removed() => ended = Some(Fatal::Contradicted(why)),
        fatal = not_joined => ended = Some(fatal),
        never = systemd::report_status(&this) => match never {},
    }
    systemd::stopping();
    // A node that was removed or cannot join still answers the calls in flight.
    tokio::select! {
        biased;
        _ = signals.next() => return Err(Fatal::Hurried),
        () = serving.finish(settings.shutdown_grace) => {}
    }
    http.finish().await;
    tracing::info!("ended");
    match ended {
        Some(fatal) => Err(fatal),
        None => Ok(()),
    }
}

/// Opens the data folder before the ports, because its membership says where the node listens.
async fn open_for_address(config: &mut Config, env: &Env) -> Result<Disk, Fatal> {
    let (disk, _) = open_folder(config, env)
        .await
        .map_err(|fatal| match fatal {
            // The process that has the folder has the ports as well.
            Fatal::Store(error @ StoreError::Locked { .. }) => Fatal::Address(error.to_string()),
            other => other,
        })?;
    if let Some(known) = recorded_address(&disk, config.settings.node_id).await? {
        let listens = config.listen_as_member(known);
        listens.map_err(|error| Fatal::Settings(error.to_string()))?;
    }
    Ok(disk)
}

async fn listen(env: &Env, setting: &str, address: &str) -> Result<Box<dyn Listener>, Fatal> {
    env.net
        .listen(address)
        .await
        .map_err(|error| Fatal::address(setting, address, &error))
}

/// The members by id, each as others reach it. Where this node's settings say port 0, its entry
/// gets the port that the operating system chose.
fn members(
    config: &Config,
    client_listener: &dyn Listener,
    node_listener: &dyn Listener,
) -> BTreeMap<u64, Peer> {
    let with_port = |listed: String, listener: &dyn Listener| match (
        listed.ends_with(":0"),
        listener.local_addr(),
    ) {
        (true, Ok(address)) => address.to_string(),
        (true, Err(_)) | (false, _) => listed,
    };
    let mut members = config::members(&config.settings.peers);
    let own = config.own();
    let own = Peer {
        client: with_port(own.client, client_listener),
        raft: with_port(own.raft, node_listener),
    };
    members.insert(config.settings.node_id, own);
    members
}

/// Opens the data folder, or creates it for a new cluster. Blocks while the log is read; nothing
/// else runs yet.
async fn open_folder(config: &Config, env: &Env) -> Result<(Disk, Option<BootstrapConfig>), Fatal> {
    let settings = &config.settings;
    let path = settings.data_dir.as_path();
    let node = settings.node_id;
    let named = settings.ledger_id.as_ref();
    let open = || {
        let found = billing_store::inspect(path)?;
        // A restored folder's cluster is named `LEDGER+HASH`. It holds the same ledger.
        let found = found.filter(|found| {
            let cluster = String::from_utf8_lossy(&found.cluster).into_owned();
            named.is_some_and(|named| named.as_str() == ledger_of(&cluster))
        });
        let expected = match &found {
            Some(found) => Some(&found.cluster[..]),
            None => named.map(|id| id.as_str().as_bytes()),
        };
        billing_store::open(path, node, expected)
    };
    let Some(bootstrap) = &config.bootstrap else {
        let opened = open().map_err(|error| match error {
            StoreError::Empty { .. } => Fatal::NothingThere(error),
            other => Fatal::Store(other),
        })?;
        return Ok((opened, None));
    };
    let ledger_id = match named {
        Some(named) => named.clone(),
        None => draw_ledger_id(env)?,
    };
    let identity = Identity {
        cluster: Bytes::copy_from_slice(ledger_id.as_str().as_bytes()),
        node,
        created_unix_ms: env.clock.wall_ms(),
    };
    let (disk, ledger_id) = match billing_store::create(path, &identity) {
        Ok(disk) => (disk, ledger_id),
        Err(error @ StoreError::AlreadyMade { .. }) => {
            // A folder without a log entry is from a node that ended before the initial nodes had
            // met: it continues the bootstrap.
            let disk = open()?;
            if disk.log.state()?.last.is_some() {
                return Err(Fatal::AlreadyBootstrapped(error));
            }
            let found = String::from_utf8_lossy(&disk.identity.cluster).into_owned();
            let found = LedgerId::new(&found).map_err(|error| Fatal::Bug(error.to_string()))?;
            (disk, found)
        }
        Err(error) => return Err(Fatal::Store(error)),
    };
    if named.is_none() {
        println!("ledger id: {ledger_id}");
    }
    let bootstrap_config = BootstrapConfig {
        ledger_id,
        no_prior_charges: bootstrap.no_prior_charges,
        ttl_max: bootstrap.ttl_max,
    };
    Ok((disk, Some(bootstrap_config)))
}

/// Draws a ledger id for a single node whose operator chose none.
fn draw_ledger_id(env: &Env) -> Result<LedgerId, Fatal> {
    let drawn = format!("ledger-{:016x}", env.random.next_u64());
    LedgerId::new(&drawn).map_err(|error| Fatal::Bug(error.to_string()))
}

/// Ends the process with the message and the exit code of the failure.
fn fail_stop(disk: &Disk) -> FailStop {
    let failure = disk.log.failure();
    FailStop::new(move |reason| {
        // Other tasks may notice a disk failure first, as an error of another kind. The disk knows
        // the cause.
        let fatal = match (&*failure.borrow(), reason) {
            (Some(error), _) | (None, EndReason::Store(error)) => Fatal::Store(error.clone()),
            (None, EndReason::Unreadable(why)) => Fatal::Unreadable(why.clone()),
            (None, EndReason::Contradicted(why)) => Fatal::Contradicted(why.clone()),
            (None, EndReason::Bug(why)) => Fatal::Bug(why.clone()),
        };
        exit(fatal.report().into());
    })
}

/// SIGTERM and SIGINT (Ctrl-C); both shut the node down.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn new() -> Result<Signals, Fatal> {
        let handle = |kind| {
            signal(kind).map_err(|error| Fatal::Bug(format!("signals cannot be handled: {error}")))
        };
        Ok(Signals {
            terminate: handle(SignalKind::terminate())?,
            interrupt: handle(SignalKind::interrupt())?,
        })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
