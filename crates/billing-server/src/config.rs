//! Puts the settings of a node together and checks the rules between them: flags win over the
//! environment, the environment over the file, and the file over the defaults. Starts nothing, and
//! opens no socket and no data folder.

use std::collections::BTreeMap;
use std::path::PathBuf;

use billing_core::TtlMs;
use billing_settings::{GivenSettings, Source, Value, Values};
use clap::Args;

use crate::address::{HttpListen, Peer, port_of};
use crate::raft::{self, bounds::VOTERS_MAX};
use crate::settings::{self, Settings};

pub use billing_settings::ConfigError;

/// This node's own entry in `peers`.
const FROM_PEERS: Source = Source::Derived("from peers");
/// The membership in this node's data folder.
const FROM_MEMBERSHIP: Source = Source::Derived("where the members know this node");

/// The arguments of every command that needs the settings of a node.
#[derive(Debug, Clone, Args)]
pub struct NodeArgs {
    /// Settings as TOML; the keys are the long flags with underscores
    #[arg(long, value_name = "FILE", env = "BILLINGD_CONFIG")]
    pub config: Option<PathBuf>,

    #[command(flatten)]
    pub given: GivenSettings<Settings>,

    /// Bootstrap a new cluster of the nodes in --peers, and create the data folder. Give it at the
    /// first start of each node. A folder that holds a node is refused. Never use it to replace a
    /// lost disk
    #[arg(long, help_heading = NEW_CLUSTER)]
    pub bootstrap: bool,

    /// The longest TTL that a client may ask for, 1s to 5m; it can never be changed. After a
    /// restore the cluster grants no lease for this long
    #[arg(long, value_name = "TIME", requires = "bootstrap", default_value = "5m", value_parser = ttl,
          help_heading = NEW_CLUSTER)]
    pub ttl_max: TtlMs,

    /// Promise that nothing in this ledger was ever charged before. Without it the cluster refuses
    /// BeginCharge until `billingctl cluster allow-charges`
    #[arg(long, requires = "bootstrap", help_heading = NEW_CLUSTER)]
    pub no_prior_charges: bool,
}

const HOW_TO_USE_TLS: &str =
    "For TLS, pass --cacert, --cert and --key; `billingctl cluster init-tls` creates the files.";
const NEW_CLUSTER: &str = "A new cluster";

/// How a new cluster is bootstrapped. Only flags can say so: a file or the environment would repeat
/// it at every start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// The operator's promise that nothing was ever charged under this ledger id.
    pub no_prior_charges: bool,
    /// The longest TTL of the new ledger.
    pub ttl_max: TtlMs,
}

/// The settings of a node after all checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Its peers are sorted by id.
    pub settings: Settings,
    pub bootstrap: Option<Bootstrap>,
    values: Values,
}

impl Config {
    /// Merges the flags and the environment over the file of `--config`, derives the addresses and
    /// peers that were not given, and checks every setting.
    pub fn load(args: NodeArgs) -> Result<Config, ConfigError> {
        let mut values = match &args.config {
            Some(path) => billing_settings::read_file(&settings::command(), path)?,
            None => Values::new(),
        };
        values.extend(args.given.0);
        let mut config = Config {
            settings: billing_settings::parse(&mut values)?,
            bootstrap: args.bootstrap.then_some(Bootstrap {
                no_prior_charges: args.no_prior_charges,
                ttl_max: args.ttl_max,
            }),
            values,
        };
        config.derive_defaults();
        config.settings.peers.sort_by_key(|peer| peer.id);
        config.check()?;
        Ok(config)
    }

    /// A node listens where its entry in `peers` says, and without `peers` it is a cluster of its
    /// own.
    fn derive_defaults(&mut self) {
        let own = self.own();
        let settings = &mut self.settings;
        if !self.values.contains_key("peers") {
            let value = Value::new(own.to_string(), Source::Default);
            self.values.insert("peers".to_owned(), value);
            settings.peers = vec![own];
        // A node that joins may be missing in `peers`.
        } else if settings.peers.contains(&own) {
            self.listen_by_default(own.client, own.raft, &FROM_PEERS);
        }
    }

    /// Sets the addresses that were not given.
    fn listen_by_default(&mut self, client: String, raft: String, source: &Source) {
        let settings = &mut self.settings;
        for (key, address, default) in [
            ("listen", &mut settings.listen, client),
            ("raft_listen", &mut settings.raft_listen, raft),
        ] {
            let value = self.values.get_mut(key);
            if let Some(value) = value.filter(|value| value.source == Source::Default) {
                *value = Value::new(&default, source.clone());
                *address = default;
            }
        }
    }

    /// Whether the settings leave open where this node listens: they have no `--bootstrap`, no
    /// `peers`, and not both of its addresses. If it has joined a cluster, it listens where the
    /// members know it: see [`Config::listen_as_member`].
    #[must_use]
    pub fn lacks_address(&self) -> bool {
        self.bootstrap.is_none() && !self.has_peers() && !self.has_own_addresses()
    }

    /// Whether the operator has given `peers`.
    pub(crate) fn has_peers(&self) -> bool {
        self.source("peers") != Some(&Source::Default)
    }

    /// Makes the node listen at `known`, its address in the membership. An address that was given
    /// stays. Leaves only this node in `peers`, and checks the settings again.
    pub fn listen_as_member(&mut self, known: raft::Peer) -> Result<(), ConfigError> {
        self.listen_by_default(known.client, known.raft, &FROM_MEMBERSHIP);
        self.settings.peers.clear();
        self.settings.peers = vec![self.own()];
        self.check()
    }

    /// This node's own entry in `peers`. A node that joins a cluster may have none, and gets one
    /// with the addresses on which it listens.
    pub fn own(&self) -> Peer {
        let settings = &self.settings;
        let own = settings
            .peers
            .iter()
            .find(|peer| peer.id == settings.node_id);
        own.cloned().unwrap_or_else(|| Peer {
            id: settings.node_id,
            client: settings.listen.clone(),
            raft: settings.raft_listen.clone(),
        })
    }

    /// Where others reach this node, if `peers` or the membership says so. They may use another
    /// host than the one on which it listens.
    pub fn advertised(&self) -> Option<Peer> {
        let own = self.own();
        let listed = self.has_peers() && self.settings.peers.contains(&own);
        let recorded = ["listen", "raft_listen"]
            .iter()
            .all(|key| self.source(key) == Some(&FROM_MEMBERSHIP));
        (listed || recorded).then_some(own)
    }

    fn check(&self) -> Result<(), ConfigError> {
        let settings = &self.settings;
        let ensure = |key, holds: bool, why: &str| {
            if holds {
                Ok(())
            } else {
                Err(self.wrong(key, why))
            }
        };
        if let Some(key) = settings.tls.missing() {
            return Err(self.wrong(key, "TLS needs all of --cacert, --cert and --key"));
        }
        let mut addresses = vec![
            ("listen", &settings.listen),
            ("raft_listen", &settings.raft_listen),
        ];
        if let Some(HttpListen::At(address)) = &settings.http_listen {
            addresses.push(("http_listen", address));
        }
        for (key, address) in addresses {
            billing_env::loopback_or_insecure(address, settings.insecure || settings.tls.is_on())
                .map_err(|why| self.wrong(key, format!("{why} {HOW_TO_USE_TLS}")))?;
        }
        ensure(
            "raft_listen",
            settings.listen != settings.raft_listen || port_of(&settings.listen) == "0",
            "is the address for clients; nodes need their own, such as port 7201",
        )?;
        self.check_peers()?;
        crate::access::check(settings).map_err(|(key, why)| self.wrong(key, why))?;
        ensure(
            "election_timeout_min",
            settings.election_timeout_min >= 2 * settings.heartbeat,
            "must be at least twice the heartbeat",
        )?;
        ensure(
            "election_timeout_max",
            settings.election_timeout_max >= 3 * settings.heartbeat,
            "must be at least three times the heartbeat, or one lost heartbeat costs an election",
        )?;
        ensure(
            "election_timeout_max",
            settings.election_timeout_max > settings.election_timeout_min,
            "must be longer than election_timeout_min, or two candidates tie again and again",
        )?;
        ensure(
            "standby",
            !settings.standby || self.bootstrap.is_none(),
            "a standby bootstraps no cluster: start the voters first, then add it with `join --cluster HOST:PORT`",
        )?;
        ensure(
            "ledger_id",
            self.bootstrap.is_none() || settings.ledger_id.is_some() || settings.peers.len() == 1,
            "is missing: a cluster of several nodes needs one name, the same at each node: add --ledger-id NAME",
        )
    }

    fn check_peers(&self) -> Result<(), ConfigError> {
        let Settings {
            node_id,
            peers,
            listen,
            raft_listen,
            ..
        } = &self.settings;
        let wrong = |why: String| Err(self.wrong("peers", why));
        if peers.len() > VOTERS_MAX {
            return wrong(format!("at most {VOTERS_MAX} nodes"));
        }
        if let Some(pair) = peers.windows(2).find(|pair| pair[0].id == pair[1].id) {
            let id = pair[0].id;
            return wrong(format!(
                "node id {id} is listed twice; every node has its own id"
            ));
        }
        let mut addresses: Vec<&String> = peers
            .iter()
            .flat_map(|peer| [&peer.client, &peer.raft])
            .filter(|address| port_of(address) != "0")
            .collect();
        addresses.sort();
        if let Some(pair) = addresses.windows(2).find(|pair| pair[0] == pair[1]) {
            return wrong(format!("address {} is listed twice", pair[0]));
        }
        let Some(own) = peers.iter().find(|peer| peer.id == *node_id) else {
            if self.bootstrap.is_none() && self.has_own_addresses() {
                return Ok(());
            }
            return wrong(format!(
                "this node, {node_id}, is not among them; list every node, this one too"
            ));
        };
        // The hosts may differ: a node can listen on 0.0.0.0, and others reach it by name. A
        // different port means that this is the entry of another node.
        for (key, listens, listed) in [
            ("listen", listen, &own.client),
            ("raft_listen", raft_listen, &own.raft),
        ] {
            if port_of(listens) != port_of(listed) {
                return Err(self.wrong(
                    key,
                    format!(
                        "{listens} is not where the peers say that node {node_id} is, {listed}: correct one of them; \
                         if another node has this id, give this one its own"
                    ),
                ));
            }
        }
        if peers.len() > 1 && peers.iter().any(|peer| port_of(&peer.raft) == "0") {
            return wrong(
                "port 0 stands for any free port, and the other nodes could not find it".to_owned(),
            );
        }
        Ok(())
    }

    /// Whether both addresses of this node were given. It then needs no entry in `peers`: the list
    /// may be older than a change of the membership.
    pub(crate) fn has_own_addresses(&self) -> bool {
        ["listen", "raft_listen"].iter().all(|key| {
            self.source(key)
                .is_some_and(|source| *source != Source::Default)
        })
    }

    fn source(&self, key: &str) -> Option<&Source> {
        self.values.get(key).map(|value| &value.source)
    }

    fn wrong(&self, key: &str, why: impl Into<String>) -> ConfigError {
        ConfigError::Wrong {
            key: key.to_owned(),
            source_: self
                .source(key)
                .map_or_else(|| "not given".to_owned(), ToString::to_string),
            why: why.into(),
        }
    }

    /// The settings as a TOML file that gives the same settings again, each line with its source.
    pub fn explain(&self) -> String {
        let mut lines = billing_settings::as_toml(&settings::command(), &self.values);
        if let Some(bootstrap) = &self.bootstrap {
            let charges = if bootstrap.no_prior_charges {
                "no prior charges"
            } else {
                "charges are refused until `billingctl cluster allow-charges`"
            };
            lines.push((
                "# bootstraps a new cluster".into(),
                format!("--bootstrap, {charges}"),
            ));
        }
        let widest = lines.iter().map(|(line, _)| line.len()).max().unwrap_or(0);
        let width = widest.min(48);
        lines
            .into_iter()
            .map(|(line, source)| format!("{line:width$}  # {source}\n"))
            .collect()
    }
}

fn ttl(text: &str) -> Result<TtlMs, String> {
    let time =
        humantime::parse_duration(text).map_err(|error| format!("{error}; such as 10s, 5m"))?;
    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    TtlMs::new(ms).map_err(|_| "not within 1s to 5m".to_owned())
}

/// Converts `peers` to a map by node id, the form of the replicated membership.
pub fn members(peers: &[Peer]) -> BTreeMap<u64, raft::Peer> {
    let member = |peer: &Peer| raft::Peer {
        raft: peer.raft.clone(),
        client: peer.client.clone(),
    };
    peers.iter().map(|peer| (peer.id, member(peer))).collect()
}
