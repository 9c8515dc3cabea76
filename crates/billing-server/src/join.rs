//! `billingd join`: adds a new node to a running cluster. The node asks the cluster before it
//! creates anything on disk, becomes a learner, and gets its vote once it has caught up. The
//! command may be repeated at any point. The cluster decides whether the node may join. A node that
//! has lost its disk cannot rejoin under its old id. A node does not join with a token or a CA that
//! a member refuses.

use std::path::{Path, PathBuf};
use std::time::Duration;

use billing_core::{MembershipReason, Rejection};
use billing_env::{Env, within};
use billing_proto::status::{CLUSTER_OF, FOLDER_ID};
use billing_proto::v1::cluster_service_client::ClusterServiceClient;
use billing_proto::v1::node_service_client::NodeServiceClient;
use billing_proto::{Failure, v1};
use billing_rpc::Connector;
use billing_store::{Disk, Identity, StoreError};
use billing_tls::{Credentials, HandshakeError, Tls, Token};
use bytes::Bytes;
use clap::Args;
use futures::future::join_all;
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status};

use crate::accepted::Accepted;
use crate::access::read_tokens;
use crate::address::host_and_port;
use crate::cluster_name::ledger_of;
use crate::config::Config;
use crate::exit::Fatal;
use crate::node::Node;
use crate::raft::{Peer, bounds::PROMOTE_LAG_MAX};

/// How long the node waits for a cluster that does not answer or has no leader, before it gives up
/// with nothing changed.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(15);
/// For a change of the membership, which the cluster answers when it is committed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(25);
/// For a connection, and for a read of a member's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Checks of the progress between two log lines about it.
const CHECKS_PER_LINE: u32 = 4;

/// How a new node joins a running cluster.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct JoinArgs {
    /// Members' addresses for clients; one that answers is enough
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        required = true,
        env = "BILLINGD_CLUSTER",
        value_parser = host_and_port
    )]
    pub cluster: Vec<String>,

    /// The voter that this node replaces, in one change of the membership: dead, damaged or
    /// running, it leaves for ever
    #[arg(long, value_name = "ID")]
    pub replaces: Option<u64>,

    /// Give this node a vote, although it replaces no other
    #[arg(long, conflicts_with = "replaces")]
    pub voter: bool,

    /// Allow an even number of voters, as on the way from three to five
    #[arg(long)]
    pub allow_even: bool,

    /// A file with a bearer token that may change the members. With TLS, the node's own certificate
    /// is enough
    #[arg(long, value_name = "FILE", env = "BILLINGD_TOKEN_FILE")]
    pub token_file: Option<PathBuf>,
}

impl JoinArgs {
    /// Refuses `--bootstrap`, a vote for a standby, and a `--replaces` that is 0 or this node's own
    /// id.
    pub fn check(&self, config: &Config) -> Result<(), Fatal> {
        if config.bootstrap.is_some() {
            return Err(Fatal::Settings(
                "--bootstrap creates a new cluster: leave it out to join another one".to_owned(),
            ));
        }
        if config.settings.standby && self.wants_vote() {
            return Err(Fatal::Settings(
                "a standby gets no vote: leave out --voter and --replaces".to_owned(),
            ));
        }
        if let Some(old) = self.replaces
            && (old == 0 || old == config.settings.node_id)
        {
            return Err(Fatal::Settings(format!(
                "--replaces {old} must be the id of another node, a voter of the cluster"
            )));
        }
        Ok(())
    }

    fn wants_vote(&self) -> bool {
        self.voter || self.replaces.is_some()
    }
}

enum CallFailed {
    Refused(Rejection),
    /// Every member failed because of a certificate or the token. With the error of each.
    Denied(String),
    /// No member answered, or none knew the outcome. With the error of each member.
    Unanswered(String),
}

/// The members of the cluster, called by the joining node.
#[derive(Clone)]
struct Members<'a> {
    env: &'a Env,
    credentials: Credentials,
    /// From `--cluster`.
    given: &'a [String],
    /// The operator's addresses, then the client addresses from the members' status. From the
    /// joining node's machine, a client address may lead to another cluster.
    addresses: Vec<String>,
    /// The data folder of the last member that answered. `None` until one has.
    folder_id: Option<String>,
}

impl<'a> Members<'a> {
    fn new(join: &'a JoinArgs, env: &'a Env, tls: Option<&Tls>) -> Result<Members<'a>, Fatal> {
        let token = join.token_file.as_ref().map(Token::read).transpose();
        Ok(Members {
            env,
            credentials: Credentials {
                tls: tls.cloned(),
                token: token.map_err(|error| Fatal::Settings(error.to_string()))?,
            },
            given: &join.cluster,
            addresses: join.cluster.clone(),
            folder_id: None,
        })
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.credentials.token {
            token.authorize(request.metadata_mut().as_mut());
        }
        request
    }

    /// The start of a call's URL. Only the cluster that has the folder in its path serves the call.
    fn origin(&self, address: &str) -> String {
        match &self.folder_id {
            Some(id) if self.given.iter().all(|given| given != address) => {
                format!("http://{address}{CLUSTER_OF}{id}")
            }
            Some(_) | None => format!("http://{address}"),
        }
    }

    fn connect(&self, address: &str) -> Result<(Channel, http::Uri), Status> {
        let origin = self
            .origin(address)
            .parse()
            .map_err(|_| Status::invalid_argument("no valid address"))?;
        Ok((channel(self.env, &self.credentials, address)?, origin))
    }

    fn client(&self, address: &str) -> Result<ClusterServiceClient<Channel>, Status> {
        let (channel, origin) = self.connect(address)?;
        Ok(ClusterServiceClient::with_origin(channel, origin))
    }

    /// Asks one member for its tokens and CAs. `None`: it does not tell.
    async fn accepted_at(&self, address: &str) -> Result<Option<Accepted>, Status> {
        let (channel, origin) = self.connect(address)?;
        let mut client = NodeServiceClient::with_origin(channel, origin);
        let asked = client.get_access(self.request(v1::GetAccessRequest::default()));
        match within(&*self.env.clock, STATUS_TIMEOUT, asked).await {
            Some(Ok(answer)) => Accepted::from_answer(answer.into_inner())
                .map_err(|error| Status::internal(error.to_string())),
            Some(Err(status)) => Err(status),
            None => Err(Status::deadline_exceeded("no answer in time")),
        }
    }

    /// Asks all members at once for their tokens and CAs, until at least one answers. Returns the
    /// answers by address.
    async fn accepted(&self) -> Result<Vec<(&str, Option<Accepted>)>, Fatal> {
        let begun = self.env.clock.monotonic();
        loop {
            let calls = self
                .addresses
                .iter()
                .map(|address| self.accepted_at(address));
            let mut answers = Vec::new();
            let mut errors = Vec::new();
            for (address, answer) in self.addresses.iter().zip(join_all(calls).await) {
                match answer {
                    Ok(accepted) => answers.push((address.as_str(), accepted)),
                    Err(status) => errors.push(format!("{address}: {}", status.message())),
                }
            }
            if !answers.is_empty() {
                return Ok(answers);
            }
            wait(self.env, begun, errors.join("; ")).await?;
        }
    }

    /// Calls one member after another until one answers. The call must be safe to repeat.
    async fn call<R: Clone, T, Fut>(
        &mut self,
        timeout: Duration,
        message: &R,
        call: impl Fn(ClusterServiceClient<Channel>, Request<R>) -> Fut,
    ) -> Result<T, CallFailed>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut errors = Vec::new();
        let mut all_denied = true;
        for address in &self.addresses {
            let answered = match self.client(address) {
                Ok(client) => {
                    let answered = call(client, self.request(message.clone()));
                    let answered = within(&*self.env.clock, timeout, answered).await;
                    answered.unwrap_or_else(|| Err(Status::deadline_exceeded("no answer in time")))
                }
                Err(status) => Err(status),
            };
            match answered {
                Ok(answer) => {
                    let id = answer.metadata().get(FOLDER_ID);
                    if let Some(id) = id.and_then(|id| id.to_str().ok()) {
                        self.folder_id = Some(id.to_owned());
                    }
                    return Ok(answer.into_inner());
                }
                Err(status) => match Failure::from(status) {
                    Failure::Rejected(rejection) => return Err(CallFailed::Refused(rejection)),
                    Failure::NotApplied(status) | Failure::Unknown(status) => {
                        all_denied &= is_denied(&status);
                        errors.push(format!("{address}: {}", status.message()));
                    }
                },
            }
        }
        Err(if all_denied {
            CallFailed::Denied(errors.join("; "))
        } else {
            CallFailed::Unanswered(errors.join("; "))
        })
    }

    /// The cluster's name, from the first address in `--cluster` that answers.
    async fn cluster_name(&self) -> Option<String> {
        for address in self.given {
            let channel = channel(self.env, &self.credentials, address).ok()?;
            let mut client = NodeServiceClient::new(channel);
            let asked = client.get_replication(self.request(v1::GetReplicationRequest::default()));
            if let Some(Ok(answer)) = within(&*self.env.clock, STATUS_TIMEOUT, asked).await {
                return Some(answer.into_inner().cluster);
            }
        }
        None
    }

    /// The cluster's status as the leader sees it. Without a known leader, as the member that
    /// answered sees it.
    async fn status(&mut self) -> Result<v1::GetStatusResponse, CallFailed> {
        let get = |mut client: ClusterServiceClient<Channel>, request| async move {
            client.get_status(request).await
        };
        let request = &v1::GetStatusRequest {};
        let any = self.call(STATUS_TIMEOUT, request, get).await?;
        for member in &any.members {
            if !self.addresses.contains(&member.client_address) {
                self.addresses.push(member.client_address.clone());
            }
        }
        if any.leader_id == any.node_id || any.leader_id == 0 {
            return Ok(any);
        }
        let mut leader = Members {
            addresses: vec![any.leader_address.clone()],
            ..self.clone()
        };
        Ok(leader
            .call(STATUS_TIMEOUT, request, get)
            .await
            .unwrap_or(any))
    }
}

/// A connection to a node's address for clients, which opens at the first call.
pub(crate) fn channel(
    env: &Env,
    credentials: &Credentials,
    address: &str,
) -> Result<Channel, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let env = env.clone();
    let credentials = credentials.clone();
    let address = address.to_owned();
    let connector = Connector::new(tower::service_fn(move |_| {
        let connecting = credentials.connect(&env, &address, STATUS_TIMEOUT);
        async move { Ok(TokioIo::new(connecting.await?)) }
    }));
    let endpoint = endpoint.connect_timeout(STATUS_TIMEOUT);
    Ok(billing_rpc::channel(&endpoint, connector))
}

/// Whether a call has failed because of a certificate or a token.
pub(crate) fn is_denied(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unauthenticated | Code::PermissionDenied
    ) || HandshakeError::find(status).is_some()
}

fn member(status: &v1::GetStatusResponse, node: u64) -> Option<&v1::Member> {
    status.members.iter().find(|member| member.node_id == node)
}

fn refused(rejection: &Rejection) -> Fatal {
    Fatal::NotJoined(rejection.to_string())
}

/// Adds this node to the cluster as a learner, then creates its folder. Retries for
/// `CLUSTER_TIMEOUT` while the cluster does not answer or is making another change. If a former
/// `join` has created the folder, only opens it, also when no member answers. Refuses a folder of
/// another ledger or from before a restore, an empty folder under a voter's id, and outdated tokens
/// or CAs.
pub async fn enter(
    join: &JoinArgs,
    config: &Config,
    env: &Env,
    tls: Option<&Tls>,
    own: &Peer,
) -> Result<Disk, Fatal> {
    let path = config.settings.data_dir.as_path();
    let node = config.settings.node_id;
    let mut members = Members::new(join, env, tls)?;
    let found = billing_store::inspect(path)?;
    if found.is_none() {
        check_unused(path, node)?;
    }
    let begun = env.clock.monotonic();
    let status = loop {
        match members.status().await {
            Ok(status) => break status,
            Err(CallFailed::Refused(rejection)) => return Err(refused(&rejection)),
            Err(CallFailed::Unanswered(why) | CallFailed::Denied(why)) if found.is_some() => {
                tracing::warn!(
                    why,
                    "the cluster does not answer; this node has its folder and starts"
                );
                return Ok(billing_store::open(path, node, None)?);
            }
            Err(CallFailed::Denied(why)) => return Err(Fatal::NotJoined(why)),
            Err(CallFailed::Unanswered(why)) => wait(env, begun, why).await?,
        }
    };
    if let Some(found) = &found {
        let here = String::from_utf8_lossy(&found.cluster).into_owned();
        if !status.ledger_id.is_empty() && ledger_of(&here) != status.ledger_id {
            return Err(Fatal::Store(StoreError::OtherCluster {
                folder: path.to_owned(),
                found: ledger_of(&here).to_owned(),
                expected: status.ledger_id,
            }));
        }
        // Two such nodes would bring the lost cluster back beside the restored one.
        if member(&status, node).is_none()
            && let Some(name) = members.cluster_name().await
            && name != here
        {
            return Err(Fatal::NotJoined(format!(
                "folder {} is of cluster {here}, and the ledger now runs in the restored cluster {name}: move the folder aside, \
                 and repeat the command",
                path.display()
            )));
        }
        // This node is a member already, and starts as with `run`.
        return Ok(billing_store::open(path, node, None)?);
    }
    // The next start would refuse the folder.
    if let Some(named) = &config.settings.ledger_id
        && !status.ledger_id.is_empty()
        && named.as_str() != status.ledger_id
    {
        return Err(Fatal::NotJoined(format!(
            "the cluster has ledger {}, and this node's `ledger_id` is {named}: correct that setting, or --cluster",
            status.ledger_id
        )));
    }
    if let Some(known) = member(&status, node).filter(|known| known.voter) {
        return Err(Fatal::NotJoined(format!(
            "node {node} is a voter of this cluster, at {}, and folder {} is empty: {}",
            known.raft_address,
            path.display(),
            billing_store::REJOIN
        )));
    }
    if tls.is_some() || config.settings.access.token_hashes.is_some() {
        let own = Accepted {
            tokens: read_tokens(&config.settings)?,
            authorities: tls.map(Tls::authorities).unwrap_or_default(),
        };
        check_accepted(&own, &members.accepted().await?)?;
    }
    let add = v1::AddLearnerRequest {
        node_id: node,
        client_address: own.client.clone(),
        raft_address: own.raft.clone(),
    };
    let begun = env.clock.monotonic();
    let added = loop {
        let added = members.call(CHANGE_TIMEOUT, &add, |mut client, request| async move {
            client.add_learner(request).await
        });
        match added.await {
            Ok(added) => break added,
            Err(CallFailed::Refused(Rejection::MembershipRefused {
                reason: MembershipReason::InProgress,
                detail,
                ..
            })) => wait(env, begun, detail).await?,
            Err(CallFailed::Refused(rejection)) => return Err(refused(&rejection)),
            Err(CallFailed::Denied(why)) => return Err(Fatal::NotJoined(why)),
            Err(CallFailed::Unanswered(why)) => wait(env, begun, why).await?,
        }
    };
    tracing::info!(
        cluster = added.cluster,
        last_log = added.last_log_index,
        "added as a learner"
    );
    let identity = Identity {
        cluster: Bytes::from(added.cluster),
        node,
        created_unix_ms: env.clock.wall_ms(),
    };
    Ok(billing_store::create(path, &identity)?)
}

/// Refuses to join with a token or a CA that any member does not accept, because an operator may
/// have revoked it there. Only warns if this node lacks one, or if a member does not tell.
fn check_accepted(own: &Accepted, members: &[(&str, Option<Accepted>)]) -> Result<(), Fatal> {
    for (member, accepted) in members {
        let Some(accepted) = accepted else {
            tracing::warn!(
                member,
                "a member does not tell its tokens and CAs: compare its files with this node's"
            );
            continue;
        };
        let outdated = own.beyond(accepted);
        if !outdated.is_empty() {
            return Err(Fatal::NotJoined(format!(
                "this node would accept {}, and the member at {member} does not. If this node's \
                 files are outdated, get the present ones with `billingctl cluster fetch-access`, \
                 or copy them from a member. If they are newer, copy them to that member. Then \
                 repeat the command",
                outdated.join(", ")
            )));
        }
        let lacking = accepted.beyond(own).join(", ");
        if !lacking.is_empty() {
            tracing::warn!(
                member,
                lacking,
                "a member accepts tokens or CAs that this node lacks: copy its files"
            );
        }
    }
    Ok(())
}

/// Waits before the next call, or fails after `CLUSTER_TIMEOUT`.
async fn wait(env: &Env, begun: billing_env::MonoTime, why: String) -> Result<(), Fatal> {
    if env.clock.monotonic().since(begun) > CLUSTER_TIMEOUT {
        return Err(Fatal::NotJoined(format!(
            "no member of the cluster could add this node ({why}): check --cluster, and that a majority of the nodes runs. \
             Then repeat the command; it continues where this one ended"
        )));
    }
    tracing::info!(why, "waiting for the cluster");
    env.clock.sleep(RETRY_AFTER).await;
    Ok(())
}

/// Refuses a folder that is not empty, before the cluster adds the node.
fn check_unused(path: &Path, node: u64) -> Result<(), Fatal> {
    match billing_store::open(path, node, None) {
        Err(StoreError::Empty { .. }) => {}
        Err(error) => return Err(error.into()),
        // Another process has created it since `inspect`.
        Ok(_) => {
            return Err(Fatal::Store(StoreError::AlreadyMade {
                folder: path.to_owned(),
                node,
            }));
        }
    }
    Ok(billing_store::check_vacant(path)?)
}

/// Logs the progress of the new node, and gets it a vote once it has caught up, if the operator
/// wants one for it. Returns when the node has joined. Fails if the cluster refuses the vote for a
/// reason that waiting does not mend.
pub async fn finish(join: &JoinArgs, node: &Node, env: &Env) -> Result<(), Fatal> {
    let mut members = Members::new(join, env, node.tls())?;
    let mut checks = 0;
    loop {
        let here = node.status_without_hash();
        let line = checks % CHECKS_PER_LINE == 0;
        checks += 1;
        if let Some(receiving) = here.receiving {
            if line {
                tracing::info!(
                    received = receiving.received,
                    bytes = receiving.bytes,
                    "joining: receiving a snapshot"
                );
            }
        } else if let Ok(status) = members.status().await {
            let known = member(&status, here.node);
            let replaced = join
                .replaces
                .is_none_or(|old| member(&status, old).is_none());
            if known.is_some_and(|known| known.voter) && replaced {
                tracing::info!(node = here.node, "joined: this node has a vote");
                return Ok(());
            }
            if known.is_some_and(|known| known.voter) {
                // An operator has promoted it. Removing the other voter as well could cost the
                // cluster its majority.
                tracing::warn!(
                    node = here.node,
                    replaces = join.replaces,
                    "this node has a vote already, but the node that it should replace is still a member: remove that node with `billingctl cluster remove`"
                );
                return Ok(());
            }
            let applied = here.applied.unwrap_or(0);
            let behind = status.last_log_index.saturating_sub(applied);
            let caught_up = known.is_some() && applied > 0 && behind <= PROMOTE_LAG_MAX;
            if caught_up && node.is_standby() {
                tracing::info!(behind, "joined: this node is a standby that has caught up");
                return Ok(());
            }
            if caught_up && !join.wants_vote() {
                tracing::info!(
                    behind,
                    "joined: this node is a learner that has caught up; `billingctl cluster promote` gives it a vote"
                );
                return Ok(());
            }
            if line && !caught_up {
                tracing::info!(behind, applied, "joining: entries behind the leader");
            }
            if caught_up {
                promote(join, here.node, &mut members).await?;
            }
        } else if here
            .members
            .iter()
            .any(|member| member.node == here.node && member.voter)
            && here
                .members
                .iter()
                .all(|member| Some(member.node) != join.replaces)
        {
            // The replaced node may have been the only member that could be asked.
            tracing::info!(node = here.node, "joined: this node has a vote");
            return Ok(());
        }
        env.clock.sleep(RETRY_AFTER).await;
    }
}

/// Requests a vote for the node. After a temporary refusal the caller requests it again.
async fn promote(join: &JoinArgs, node: u64, members: &mut Members<'_>) -> Result<(), Fatal> {
    let promote = v1::PromoteMemberRequest {
        node_id: node,
        replaces: join.replaces.unwrap_or(0),
        allow_even: join.allow_even,
    };
    let promoted = members.call(CHANGE_TIMEOUT, &promote, |mut client, request| async move {
        client.promote_member(request).await
    });
    match promoted.await {
        Ok(_) => Ok(()),
        Err(CallFailed::Denied(why)) => Err(Fatal::NotJoined(why)),
        Err(CallFailed::Unanswered(why)) => {
            tracing::info!(why, "joining: not promoted yet");
            Ok(())
        }
        Err(CallFailed::Refused(Rejection::MembershipRefused {
            // All three can be temporary. `NoMajority` may only mean that a member was slow to
            // answer.
            reason:
                MembershipReason::Lags | MembershipReason::InProgress | MembershipReason::NoMajority,
            detail,
            ..
        })) => {
            tracing::info!(why = detail, "joining: not promoted yet");
            Ok(())
        }
        Err(CallFailed::Refused(rejection)) => Err(Fatal::NotJoined(format!(
            "{rejection}; the node stays a learner meanwhile and loses nothing. Solve this and repeat the command, or start the node with \
             `billingd run`"
        ))),
    }
}
