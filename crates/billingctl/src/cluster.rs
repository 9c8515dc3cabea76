//! The cluster that `--endpoints` names: billing-client, and quick errors when no node answers.

use std::{collections::BTreeMap, future::ready, time::Duration};

use billing_client::{BuildError, Client, ClientBuilder, CredentialsError, is_denied};
use billing_env::{Env, within};
use billing_explain::facts::InvoiceFacts;
use billing_proto::{Failure, v1};
use billing_tls::HandshakeError;
use futures::{
    Stream, StreamExt, TryStreamExt,
    future::join_all,
    stream::{self, FuturesUnordered},
};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::{
    args::{ENDPOINTS_DEFAULT, ENDPOINTS_MAX, Global},
    failure::{LOAD_SETTINGS, Problem, io_message, one_line},
    http_port::is_http_port,
    text::span,
};

/// How long a node may take to accept a connection before billingctl gives it up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

const IS_IT_RUNNING: &str = "is it running? `billingctl dev` starts a node; others are named by --endpoints or BILLINGCTL_ENDPOINTS";
const HTTP_PORT: &str = "this is an HTTP port, such as that of the web UI or of a worker's API";
const NAME_A_NODE: &str = "name a node's gRPC port in --endpoints: that of its --listen, such as 7101; `billingctl dev` prints it";

/// The words with which billing-tls reports a handshake with a port of another protocol.
const OTHER_PROTOCOL: [&str; 2] = ["does not speak TLS", "wrong port"];

pub struct Cluster {
    /// Commands that call no node must work with unusable credentials: one of them renews these.
    client: Result<Client, CredentialsError>,
    endpoints: Vec<String>,
    env: Env,
    timeout: Duration,
    /// Whether any endpoint accepts connections. Unset before the first call.
    reachable: OnceCell<bool>,
    /// Whether the flags name a CA or a token.
    has_credentials: bool,
    /// The endpoints that failed because of a certificate, a token, a role or a wrong port, with
    /// the reason.
    denials: Mutex<BTreeMap<String, String>>,
}

impl Cluster {
    /// Builds the client from the global flags, without connecting. With `unary_only` each request
    /// is a call of its own, which suits commands that make one or two. Otherwise all requests
    /// share a stream. Without `--ledger`, calls go to the ledger that most endpoints have.
    pub fn new(global: &Global, env: Env, unary_only: bool) -> Result<Cluster, Problem> {
        let builder = Client::builder().unary_only(unary_only).one_ledger(true);
        Cluster::with(builder, global, env)
    }

    /// As [`Cluster::new`], for the commands that find out what is wrong. They must also work if the
    /// endpoints belong to different clusters.
    pub fn for_diagnosis(global: &Global, env: Env) -> Result<Cluster, Problem> {
        Cluster::with(Client::builder().unary_only(true), global, env)
    }

    fn with(builder: ClientBuilder, global: &Global, env: Env) -> Result<Cluster, Problem> {
        let endpoints = global.endpoints.clone();
        if endpoints.len() > ENDPOINTS_MAX {
            return Err(Problem::failed(
                format!("more than {ENDPOINTS_MAX} endpoints"),
                "three to seven are a cluster",
            ));
        }
        let builder = builder
            .endpoints(endpoints.iter().cloned())
            .env(env.clone())
            .deadline(global.timeout)
            // A node that hangs must leave time to ask another one.
            .attempt(global.timeout / 3);
        let builder = match &global.ledger {
            Some(name) => builder.ledger(name),
            None => builder,
        };
        let client = match global.credentials.load() {
            Ok(credentials) => Ok(builder.credentials(credentials).build()?),
            Err(error) => Err(error),
        };
        Ok(Cluster {
            endpoints: client.as_ref().map_or(endpoints, Client::endpoints),
            client,
            env,
            timeout: global.timeout,
            reachable: OnceCell::new(),
            has_credentials: global.credentials.cacert.is_some()
                || global.credentials.token_file.is_some(),
            denials: Mutex::default(),
        })
    }

    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Returns the client, whether or not a node answers. Fails if the credentials could not be
    /// loaded.
    pub fn configured_client(&self) -> Result<&Client, Problem> {
        let client = self.client.as_ref();
        client.map_err(|error| Problem::failed(error.to_string(), ""))
    }

    /// Whether a server runs, but a certificate, a token, a role or a wrong port kept billingctl
    /// from using it.
    pub fn was_denied(&self) -> bool {
        !self.denials.lock().is_empty()
    }

    /// Whether the silence of all endpoints may be the loss of an installed cluster. Without any
    /// settings, the user has more likely not started one.
    pub fn may_be_lost(&self) -> bool {
        let is_configured = self.has_credentials || self.endpoints.join(",") != ENDPOINTS_DEFAULT;
        is_configured && self.client.is_ok() && !self.was_denied()
    }

    /// Returns the next step after no endpoint could be used. None: the reasons name it already.
    pub fn advice(&self) -> Option<String> {
        let denials = self.denials.lock();
        if denials.values().any(|why| why == HTTP_PORT) {
            return Some(NAME_A_NODE.to_owned());
        }
        match (denials.is_empty(), self.has_credentials) {
            (true, true) => Some(IS_IT_RUNNING.to_owned()),
            (true, false) => Some(format!("{IS_IT_RUNNING}; {LOAD_SETTINGS}")),
            (false, true) => None,
            (false, false) => Some(LOAD_SETTINGS.to_owned()),
        }
    }

    /// The client, for any call. Fails at once when no node accepts connections: the client
    /// itself would retry until its deadline. Only the first call tests the connections.
    pub async fn client(&self) -> Result<Client, Problem> {
        let client = self.configured_client()?;
        let is_reachable = *self
            .reachable
            .get_or_init(|| self.accepts_connections())
            .await;
        if is_reachable {
            Ok(client.clone())
        } else {
            Err(self.no_node_answers().await)
        }
    }

    /// As [`Cluster::client`], for the commands that lead to own charges. Connects to no node if
    /// they need `--ledger`.
    pub async fn client_for_charges(&self) -> Result<Client, Problem> {
        if self.configured_client()?.lacks_ledger_name() {
            return Err(Problem::failed(
                "own charges need the ledger's name unless all endpoints are on loopback, because another ledger would permit each charge again",
                "pass --ledger, or set BILLINGCTL_LEDGER, to the ledger name that `billingctl cluster status` shows",
            ));
        }
        self.client().await
    }

    /// Whether no node accepts connections now, but one may later. False if the credentials or all
    /// addresses are wrong: [`Cluster::client`] then fails with the reason.
    pub async fn is_down(&self) -> bool {
        if self.client.is_err() {
            return false;
        }
        self.denials.lock().clear();
        if self.accepts_connections().await {
            // This fails only if the connections were tested before.
            let _ = self.reachable.set(true);
            return false;
        }
        self.denials.lock().len() < self.endpoints.len()
    }

    async fn accepts_connections(&self) -> bool {
        let errors: FuturesUnordered<_> = self
            .endpoints
            .iter()
            .map(|endpoint| self.connect_error(endpoint))
            .collect();
        errors.any(|error| ready(error.is_none())).await
    }

    /// Builds the error for a cluster that cannot be used. Connects to each endpoint again, to name
    /// the reason for each.
    pub async fn no_node_answers(&self) -> Problem {
        if let Err(problem) = self.configured_client() {
            return problem;
        }
        let connects = self
            .endpoints
            .iter()
            .map(|endpoint| self.connect_error(endpoint));
        let errors = join_all(connects).await;
        let width = self.endpoints.iter().map(String::len).max().unwrap_or(0);
        let mut what = if self.was_denied() {
            "no node can be used".to_owned()
        } else {
            "no node answers".to_owned()
        };
        for (endpoint, error) in self.endpoints.iter().zip(errors) {
            let error = error
                .or_else(|| self.denials.lock().get(endpoint).cloned())
                .unwrap_or_else(|| "answers again".to_owned());
            what.push_str(&format!("\n  {endpoint:width$}  {error}"));
        }
        Problem::failed(what, self.advice().unwrap_or_default())
    }

    /// None: the endpoint accepts connections, and is no HTTP port.
    async fn connect_error(&self, endpoint: &str) -> Option<String> {
        if let Ok(Some(tls)) = self.client.as_ref().map(Client::tls) {
            let connected = tls.connect(&self.env, endpoint, CONNECT_TIMEOUT).await;
            let error = connected.err()?;
            if let Some(why) = HandshakeError::find(&error) {
                self.denials
                    .lock()
                    .insert(endpoint.to_owned(), why.to_string());
            }
            return Some(self.or_http_port(endpoint, io_message(&error)).await);
        }
        match within(
            &*self.env.clock,
            CONNECT_TIMEOUT,
            self.env.net.connect(endpoint),
        )
        .await
        {
            Some(Ok(_)) => self.http_port(endpoint).await,
            Some(Err(error)) => Some(io_message(&error)),
            None => Some(format!(
                "did not answer within {}",
                span(CONNECT_TIMEOUT.as_millis() as u64)
            )),
        }
    }

    /// Returns the reason if the address is an HTTP port, and notes it as a denial.
    async fn http_port(&self, address: &str) -> Option<String> {
        if !is_http_port(&self.env, address, CONNECT_TIMEOUT).await {
            return None;
        }
        let why = HTTP_PORT.to_owned();
        self.denials.lock().insert(address.to_owned(), why.clone());
        Some(why)
    }

    /// Returns `why` a request has failed, unless the real reason is an HTTP port. Sends no probe
    /// to a node that has refused a certificate or a token: it would log a caller without TLS.
    async fn or_http_port(&self, address: &str, why: String) -> String {
        let has_tls = matches!(self.client.as_ref().map(Client::tls), Ok(Some(_)));
        let has_refused = self.denials.lock().get(address) == Some(&why);
        if has_tls && has_refused && !OTHER_PROTOCOL.iter().any(|words| why.contains(words)) {
            return why;
        }
        self.http_port(address).await.unwrap_or(why)
    }

    /// Asks one node for its status. The error is one line. A denial is noted for
    /// [`Cluster::was_denied`].
    pub async fn status_of(&self, address: &str) -> Result<v1::GetStatusResponse, String> {
        let client = self.configured_client().map_err(Problem::what)?;
        let failure = match client.status_of(address).await {
            Ok(status) => return Ok(status),
            Err(failure) => failure,
        };
        let why = one_line(&failure);
        if is_denied(&failure) || HandshakeError::find(&tonic::Status::from(failure)).is_some() {
            self.denials.lock().insert(address.to_owned(), why.clone());
        }
        Err(self.or_http_port(address, why).await)
    }

    /// Returns the leader's status, or that of any node if no leader answers.
    pub async fn status(&self) -> Result<v1::GetStatusResponse, Problem> {
        let any = self.client().await?.status().await?;
        if any.role() == v1::NodeRole::Leader || any.leader_address.is_empty() {
            return Ok(any);
        }
        Ok(self.status_of(&any.leader_address).await.unwrap_or(any))
    }

    /// Reads an invoice with its balance. The read is linearizable.
    pub async fn invoice(&self, invoice_id: &str) -> Result<InvoiceFacts, Problem> {
        let client = self.client().await?;
        Ok(client.get_balance(invoice_id, false).await?.into())
    }

    /// Lets one node write a snapshot. The error is one line.
    pub async fn take_snapshot_of(
        &self,
        address: &str,
        patience: Duration,
    ) -> Result<v1::TakeSnapshotResponse, String> {
        let client = self.configured_client().map_err(Problem::what)?;
        let taken = client.take_snapshot_of(address, patience).await;
        taken.map_err(|failure| one_line(&failure))
    }

    /// Builds the error for an acquire without a session that got no answer. First waits until the
    /// client has taken the request back, so that no lease is held whose token is not known. Only
    /// if that does not happen in time is a lost answer an unknown outcome.
    pub async fn unanswered_acquire(&self, invoice_id: &str, failure: Failure) -> Problem {
        let withdrawn = match &self.client {
            Ok(client) => client.given_back(self.timeout).await,
            Err(_) => false,
        };
        match failure {
            Failure::Unknown(status) if withdrawn => Problem::failed(
                format!(
                    "the answer was lost, and the request was taken back: {}",
                    status.message()
                ),
                "nothing is held; repeat",
            ),
            failure => Problem::from(failure).if_unknown(&format!(
                "it may be held until its TTL has passed: billingctl lease get {}",
                crate::text::id_argument(invoice_id)
            )),
        }
    }
}

impl From<BuildError> for Problem {
    fn from(error: BuildError) -> Problem {
        let next = match error {
            BuildError::Tls { .. } => {
                format!("pass --cacert, or set BILLINGCTL_CACERT; {LOAD_SETTINGS}")
            }
            _ => "write --endpoints host:port,host:port".to_owned(),
        };
        Problem::failed(error.to_string(), next)
    }
}

/// The invoices that a request selects, with their balances, in order of id.
pub fn invoices(
    client: &Client,
    list: v1::ListInvoicesRequest,
) -> impl Stream<Item = Result<InvoiceFacts, Failure>> + use<> {
    let request = v1::ListBalancesRequest {
        list: Some(list),
        ..Default::default()
    };
    client.balances(request).map_ok(InvoiceFacts::from)
}

/// The invoices that need a person for this reason, or with `Unspecified` for any, in order of id.
pub fn invoices_needing_person(
    client: &Client,
    reason: v1::PersonReason,
    page_size: u32,
    stale_ok: bool,
) -> impl Stream<Item = Result<InvoiceFacts, Failure>> + use<> {
    let mut first = v1::ListCollectionRequest::default();
    first.set_reason(reason);
    first.page_size = page_size;
    first.stale_ok = stale_ok;
    let pages = stream::try_unfold((client.clone(), Some(first)), async |(client, next)| {
        let Some(mut request) = next else {
            return Ok::<_, Failure>(None);
        };
        let page = client.list_collection(request.clone()).await?;
        request.page_token = page.next_page_token;
        let next = (!request.page_token.is_empty()).then_some(request);
        let invoices = stream::iter(page.invoices).map(|invoice| Ok(invoice.into()));
        Ok(Some((invoices, (client, next))))
    });
    pages.try_flatten()
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use billing_env::{BoxFuture, BoxIo, Listener, Net};
    use clap::Parser;

    use super::*;
    use crate::args::Cli;

    struct NoNetwork;

    impl Net for NoNetwork {
        fn connect(&self, _address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
            Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
        }

        fn listen(&self, _address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
            Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
        }
    }

    impl Cluster {
        /// Creates a cluster in which no node answers, for tests.
        pub fn unreachable() -> Cluster {
            let cli = Cli::parse_from(["billingctl", "doctor"]);
            let env = Env {
                net: Arc::new(NoNetwork),
                ..Env::real()
            };
            Cluster::new(&cli.global, env, true).expect("the default endpoints are well-formed")
        }
    }
}
