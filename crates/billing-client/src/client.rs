//! The client, how it is built, and the settings that all its calls share.

use std::{sync::Arc, time::Duration};

use billing_env::Env;
use billing_proto::Failure;
use billing_tls::{Credentials, Tls, Token};
use tonic::Status;

use crate::{
    background::Background,
    copies::Copies,
    deadline::SafetyMargin,
    lanes::Lanes,
    nodes::{ConnectionOptions, Nodes},
    release::ReleaseCheck,
    same_ledger::LedgerName,
    sends::Sends,
};

/// How wrong this machine's or a node's clock may run: 1 %, far more than any healthy quartz.
const DRIFT_DEFAULT: f64 = 0.01;
/// With more drift than this, half of each TTL would be unusable.
const DRIFT_MAX: f64 = 0.25;
/// Covers the time between a read of the clock and the action that follows it.
const MARGIN_DEFAULT: Duration = Duration::from_millis(100);
/// Longer than a change of leader: an election takes one to two seconds, and may have to be
/// repeated.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);
/// Longer than a slow disk needs, and short enough that a half-open connection leaves time for
/// another attempt.
const ATTEMPT_DEFAULT: Duration = Duration::from_secs(3);
const CONNECT_DEFAULT: Duration = Duration::from_secs(1);
/// Connections to each node. One carries the load of a process; more are for measurements, and for
/// large responses that hold up small ones.
const CONNECTIONS_MAX: usize = 64;
/// A crash or the start of an outage leaves at most this many of a client's attempts unknown.
const MAX_SENDS_DEFAULT: usize = 64;

/// A handle on a cluster. Cheap to clone; clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub env: Env,
    pub nodes: Nodes,
    pub margin: SafetyMargin,
    /// For a whole call, repeats included.
    pub deadline: Duration,
    /// For one attempt of a call.
    pub attempt: Duration,
    pub background: Background,
    /// Lets only one call at a time ask the other nodes who leads: see `overdue.rs`.
    pub asking_who_leads: tokio::sync::Mutex<()>,
    /// Lets only one call at a time ask the endpoints for their ledger: see `find_ledger.rs`.
    pub finding_ledger: tokio::sync::Mutex<()>,
    pub release: ReleaseCheck,
    pub lanes: Lanes,
    pub copies: Copies,
    pub sends: Sends,
    /// For the own charges that name none. May be empty.
    pub provider: String,
    pub lacks_ledger_name: bool,
}

impl Client {
    /// Returns a builder with the default settings and no endpoints.
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// The endpoints that it was built with, as `host:port`, in their order.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.inner.nodes.configured()
    }

    /// The address of the leader, to which calls go, once a response has named it.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        self.inner.nodes.leader()
    }

    /// The clocks, network and random numbers that the client uses. Compare its deadlines with
    /// these clocks.
    #[must_use]
    pub fn env(&self) -> &Env {
        &self.inner.env
    }

    /// The certificates that the client uses. `None`: it speaks plain text.
    #[must_use]
    pub fn tls(&self) -> Option<&Tls> {
        self.inner.nodes.credentials.tls.as_ref()
    }

    /// Whether the client refuses own charges, because it has no [`ClientBuilder::ledger`] and an
    /// endpoint is not on loopback.
    #[must_use]
    pub fn lacks_ledger_name(&self) -> bool {
        self.inner.lacks_ledger_name
    }
}

/// The settings of a [`Client`]. Only the endpoints have no default.
#[derive(Debug)]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    ledger: LedgerName,
    one_ledger: bool,
    provider: String,
    max_sends: usize,
    credentials: Credentials,
    env: Env,
    drift: f64,
    margin: Duration,
    deadline: Duration,
    attempt: Duration,
    connect_timeout: Duration,
    connections: ConnectionOptions,
}

impl Default for ClientBuilder {
    fn default() -> ClientBuilder {
        ClientBuilder {
            endpoints: Vec::new(),
            ledger: LedgerName::default(),
            one_ledger: false,
            provider: String::new(),
            max_sends: MAX_SENDS_DEFAULT,
            credentials: Credentials::default(),
            env: Env::real(),
            drift: DRIFT_DEFAULT,
            margin: MARGIN_DEFAULT,
            deadline: DEADLINE_DEFAULT,
            attempt: ATTEMPT_DEFAULT,
            connect_timeout: CONNECT_DEFAULT,
            connections: ConnectionOptions {
                count: 1,
                pipelined: true,
                trace_parent: || None,
            },
        }
    }
}

impl ClientBuilder {
    /// Adds nodes of one cluster, as `host:port`, `http://host:port` or, with [`Self::tls`],
    /// `https://host:port`. One is enough; with more, the client also works while a node is down.
    #[must_use]
    pub fn endpoints<E: Into<String>>(mut self, endpoints: impl IntoIterator<Item = E>) -> Self {
        self.endpoints.extend(endpoints.into_iter().map(Into::into));
        self
    }

    /// Calls only nodes of the ledger with this name, which `billingctl cluster status` shows.
    /// Another ledger, such as that of a test system or of a cluster that was made anew, would
    /// permit each charge again. So unless all endpoints are on loopback, a client without the name
    /// is not built with a [`Self::provider`], and refuses charges, submissions, [`Client::run`] and
    /// [`Client::due_invoices`].
    ///
    /// Default: the first call for an own charge asks all endpoints. Own charges then stay with the
    /// ledger that most of them have, or to which none objects, and with its restores.
    #[must_use]
    pub fn ledger(mut self, name: &str) -> Self {
        self.ledger = LedgerName::of_setting(name);
        self
    }

    /// Names the payment provider of each own charge, submission and run that names none.
    #[must_use]
    pub fn provider(mut self, name: &str) -> Self {
        name.clone_into(&mut self.provider);
        self
    }

    /// How many calls of [`Client::charge_once`] may ask for a permission, send or look up at once;
    /// default 64, and 0 counts as 1. Further callers wait in order before they ask, which uses up
    /// neither their [`Self::deadline`] nor a send window.
    ///
    /// A charge that `send` or a look-up awaits in its own task does not wait. A waiting call fails,
    /// unsent, if no other one has got its turn for 10 to 20 minutes.
    #[must_use]
    pub fn max_sends(mut self, max_sends: usize) -> Self {
        self.max_sends = max_sends;
        self
    }

    /// Without [`Self::ledger`], keeps all calls with the ledger of most endpoints, and not only
    /// those for own charges; default: false. Such a client does not follow to a cluster that was
    /// made anew.
    #[must_use]
    pub fn one_ledger(mut self, one_ledger: bool) -> Self {
        self.one_ledger = one_ledger;
        self
    }

    /// Uses TLS for every node, however its endpoint is written; default: plain text.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.credentials.tls = Some(tls);
        self
    }

    /// Sends a bearer token with every call. Without [`Self::tls`], the client then calls only
    /// loopback addresses.
    #[must_use]
    pub fn token(mut self, token: Token) -> Self {
        self.credentials.token = Some(token);
        self
    }

    /// Sets or clears both [`Self::tls`] and [`Self::token`].
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// The clocks, network and random numbers to use; default: the operating system's.
    #[must_use]
    pub fn env(mut self, env: Env) -> Self {
        self.env = env;
        self
    }

    /// The fraction by which a clock may run too fast or too slow; default 0.01, at most 0.25. Each
    /// lease counts as lost earlier by twice this fraction of its TTL: for this machine's clock and
    /// for the cluster's.
    #[must_use]
    pub fn drift(mut self, drift: f64) -> Self {
        self.drift = drift;
        self
    }

    /// A fixed time that the client takes off each TTL, in addition to [`Self::drift`]; default 100
    /// ms.
    #[must_use]
    pub fn margin(mut self, margin: Duration) -> Self {
        self.margin = margin;
        self
    }

    /// How long a call may take, repeats included; default 10 s. The time in a lease's queue is
    /// added. After a node's refusal the call may end earlier, because an attempt that the deadline
    /// cuts short has an unknown outcome.
    ///
    /// A call for an own charge may first wait for its turn. It fails unsent only if no node has
    /// answered such a call of this client for so long.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// How long one attempt of a call waits for a response before another node is tried; default 3
    /// s. Calls for own charges wait longer if many are silent, so that they do not multiply the
    /// work of a slow cluster.
    #[must_use]
    pub fn attempt(mut self, attempt: Duration) -> Self {
        self.attempt = attempt;
        self
    }

    /// How long connecting to a node may take; default 1 s. A TLS handshake may take twice as long
    /// again.
    #[must_use]
    pub fn connect_timeout(mut self, connect: Duration) -> Self {
        self.connect_timeout = connect;
        self
    }

    /// Lets the nodes continue the caller's traces. Before each request, `current` returns the W3C
    /// `traceparent` header of the current span, or `None` if that span is not recorded. A traced
    /// request is a call of its own, as with [`ClientBuilder::unary_only`].
    #[must_use]
    pub fn trace_parent(mut self, current: fn() -> Option<String>) -> Self {
        self.connections.trace_parent = current;
        self
    }

    /// Sends each request as a call of its own instead of over a shared stream; default: false. For
    /// comparisons.
    #[must_use]
    pub fn unary_only(mut self, unary_only: bool) -> Self {
        self.connections.pipelined = !unary_only;
        self
    }

    /// How many connections to keep to each node, 1 to 64, used in turn; default 1.
    #[must_use]
    pub fn connections(mut self, connections: usize) -> Self {
        self.connections.count = connections;
        self
    }

    /// Checks the settings and creates the client. The client connects with its first call.
    pub fn build(self) -> Result<Client, BuildError> {
        if !(0.0..=DRIFT_MAX).contains(&self.drift) {
            return Err(BuildError::Drift { drift: self.drift });
        }
        let endpoints = self
            .endpoints
            .iter()
            .map(|endpoint| address(endpoint, &self.credentials))
            .collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() {
            return Err(BuildError::NoEndpoints);
        }
        let connections = self.connections.count;
        if !(1..=CONNECTIONS_MAX).contains(&connections) {
            return Err(BuildError::Connections { connections });
        }
        let net = &self.env.net;
        let is_on_loopback = endpoints.iter().all(|endpoint| net.is_loopback(endpoint));
        let lacks_ledger_name = !self.ledger.is_setting() && !is_on_loopback;
        // The application's loop would catch the error of each charge, and charge nothing.
        if lacks_ledger_name && !self.provider.is_empty() {
            return Err(BuildError::NoLedgerName);
        }
        if endpoints.len() == 1 {
            self.ledger.end_search();
        }
        let nodes = Nodes::new(
            &self.env,
            self.credentials,
            endpoints,
            self.connect_timeout,
            self.connections,
        )
        .with_ledger(self.ledger.covering_all_calls(self.one_ledger));
        let margin = SafetyMargin {
            drift: self.drift,
            fixed: self.margin,
        };
        let inner = Inner {
            env: self.env,
            nodes,
            margin,
            deadline: self.deadline,
            attempt: self.attempt,
            background: Background::default(),
            asking_who_leads: tokio::sync::Mutex::default(),
            finding_ledger: tokio::sync::Mutex::default(),
            release: ReleaseCheck::default(),
            lanes: Lanes::default(),
            copies: Copies::default(),
            sends: Sends::new(self.max_sends),
            provider: self.provider,
            lacks_ledger_name,
        };
        Ok(Client {
            inner: Arc::new(inner),
        })
    }
}

/// The `host:port` of an endpoint.
fn address(endpoint: &str, credentials: &Credentials) -> Result<Arc<str>, BuildError> {
    let wrong = || BuildError::Endpoint {
        endpoint: endpoint.to_owned(),
    };
    let https = endpoint.strip_prefix("https://");
    let address = https
        .or(endpoint.strip_prefix("http://"))
        .unwrap_or(endpoint)
        .trim_end_matches('/');
    let uri: http::Uri = format!("http://{address}").parse().map_err(|_| wrong())?;
    if uri.host().is_none_or(str::is_empty)
        || uri.port_u16().is_none()
        || !matches!(uri.path(), "" | "/")
    {
        return Err(wrong());
    }
    if (https.is_some() && credentials.tls.is_none()) || !credentials.may_call(address) {
        return Err(BuildError::Tls {
            endpoint: endpoint.to_owned(),
        });
    }
    Ok(Arc::from(address))
}

/// Why a client could not be built.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum BuildError {
    /// No endpoint was given.
    #[error("no endpoints: name at least one node, such as 127.0.0.1:7101")]
    NoEndpoints,
    /// An endpoint is not `host:port`.
    #[error("endpoint {endpoint:?} is not host:port, such as 127.0.0.1:7101")]
    Endpoint {
        /// As it was given.
        endpoint: String,
    },
    /// An endpoint needs [`ClientBuilder::tls`]: it begins with `https://`, or it would receive the
    /// token on another machine.
    #[error(
        "endpoint {endpoint:?} needs TLS, as https:// and a token for another machine do: name the cluster's CA (--cacert, or ClientBuilder::tls)"
    )]
    Tls {
        /// As it was given.
        endpoint: String,
    },
    /// The allowed clock drift is out of bounds.
    #[error("drift {drift} must be 0..={DRIFT_MAX}: the share by which a clock may run wrong")]
    Drift {
        /// As it was given.
        drift: f64,
    },
    /// The number of connections is out of bounds.
    #[error("connections {connections} must be 1..={CONNECTIONS_MAX}")]
    Connections {
        /// As it was given.
        connections: usize,
    },
    /// The client names a provider, and so makes own charges, but has no [`ClientBuilder::ledger`].
    #[error(
        "own charges need the ledger's name unless all endpoints are on loopback, because another ledger would permit each charge again: give ClientBuilder::ledger the name that `billingctl cluster status` shows"
    )]
    NoLedgerName,
}

/// Nothing was sent, so nothing was applied.
impl From<BuildError> for Failure {
    fn from(error: BuildError) -> Failure {
        Failure::NotApplied(Status::invalid_argument(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(endpoints: &[&str]) -> Result<Vec<String>, BuildError> {
        Client::builder()
            .endpoints(endpoints.iter().copied())
            .build()
            .map(|client| client.endpoints())
    }

    #[test]
    fn endpoints_are_host_and_port_and_the_message_says_so() {
        assert_eq!(
            build(&["127.0.0.1:7101", "http://node-2:7102/"]),
            Ok(vec!["127.0.0.1:7101".into(), "node-2:7102".into()])
        );
        assert_eq!(build(&["[::1]:7101"]), Ok(vec!["[::1]:7101".into()]));
        assert_eq!(build(&[]), Err(BuildError::NoEndpoints));
        for wrong in ["", "node", "node:port", "node:7101/path", ":7101", "a b:1"] {
            assert_eq!(
                build(&[wrong]),
                Err(BuildError::Endpoint {
                    endpoint: wrong.into()
                }),
                "{wrong:?}"
            );
        }
        assert!(matches!(
            build(&["https://node:7101"]),
            Err(BuildError::Tls { .. })
        ));
    }

    #[test]
    fn a_client_without_connections_or_with_too_many_is_refused() {
        for connections in [0, CONNECTIONS_MAX + 1] {
            let refused = Client::builder()
                .endpoints(["a:1"])
                .connections(connections);
            assert_eq!(
                refused.build().map(|client| client.endpoints()),
                Err(BuildError::Connections { connections })
            );
        }
    }

    #[test]
    fn a_drift_out_of_bounds_is_refused() {
        for drift in [-0.01, 0.26, f64::NAN] {
            let refused = Client::builder().endpoints(["a:1"]).drift(drift).build();
            assert!(matches!(refused, Err(BuildError::Drift { .. })), "{drift}");
        }
    }
}
