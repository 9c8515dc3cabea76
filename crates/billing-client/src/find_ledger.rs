//! Finds the ledger of a client that has not named one. A stray endpoint of another cluster must not
//! win by answering first, because its ledger would permit every charge again.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    time::Duration,
};

use billing_env::within;
use billing_proto::status::{LEDGER, not_applied, other_ledger, unmet_condition};
use billing_proto::{Failure, v1};
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use tonic::Status;

use crate::{access::denies, client::Client, same_cluster::Target, same_ledger::LedgerName, unary};

/// How long a silent endpoint has to say that it is of another ledger. A short call waits for half
/// of its time.
const OBJECT_WITHIN_MAX: Duration = Duration::from_secs(5);
/// A connection that fails later than this has timed out. Its node may only be slow.
const DOWN_WITHIN: Duration = Duration::from_millis(500);

/// The ledger that each endpoint has named during one call. An endpoint that has objected still
/// counts after it has gone down.
#[derive(Default)]
pub(crate) struct Votes(BTreeMap<String, String>);

impl Votes {
    /// Returns the ledger that more than half of this many endpoints have.
    fn majority(&self, endpoints: usize) -> Option<&String> {
        let count = |name: &String| self.0.values().filter(|other| *other == name).count();
        self.0.values().find(|name| count(name) > endpoints / 2)
    }

    /// Returns the ledger to which no endpoint has objected.
    fn unopposed(&self) -> Option<&String> {
        let mut names = self.0.values();
        let first = names.next()?;
        names.all(|name| name == first).then_some(first)
    }

    fn disagreement(&self) -> Status {
        let votes: Vec<String> = self
            .0
            .iter()
            .map(|(endpoint, name)| format!("{endpoint} has the ledger {name}"))
            .collect();
        not_applied(format!(
            "the endpoints belong to different clusters, and none has a majority: {}; correct the \
             endpoints, or name your ledger",
            votes.join(", ")
        ))
    }
}

/// What one endpoint says about its ledger.
enum Vote {
    Named(String),
    /// The node is down or not bootstrapped, or too old to name its ledger.
    Unnamed,
    /// The node has refused our credentials. It objects, because its cluster may be the right one.
    Denied(Status),
}

impl Client {
    /// Asks all endpoints, and keeps the ledger that most of them have, or to which none objects.
    /// Also succeeds if no endpoint can name a ledger: the call's own attempt then finds out why.
    /// `call` is the whole time of the call, of which `left` remains.
    pub(crate) async fn find_ledger(
        &self,
        votes: &mut Votes,
        call: Duration,
        left: Duration,
    ) -> Result<(), Status> {
        let search = async {
            // One call asks for all others.
            let _asking = self.inner.finding_ledger.lock().await;
            if self.inner.nodes.ledger.is_settled() {
                return Ok(());
            }
            let patience = OBJECT_WITHIN_MAX.min(call / 2);
            self.ask_endpoints(votes, patience).await
        };
        let found = within(&*self.inner.env.clock, left, search).await;
        found.unwrap_or_else(|| Err(self.no_ledger(votes)))
    }

    async fn ask_endpoints(&self, votes: &mut Votes, patience: Duration) -> Result<(), Status> {
        let endpoints: BTreeSet<String> = self.endpoints().into_iter().collect();
        let mut asked: FuturesUnordered<_> = endpoints
            .iter()
            .map(|endpoint| async move { (endpoint, self.vote_of(endpoint).await) })
            .collect();
        let mut unnamed = 0;
        let mut denial = None;
        let count_votes = async {
            while let Some((endpoint, vote)) = asked.next().await {
                match vote {
                    Vote::Named(name) => drop(votes.0.insert(endpoint.clone(), name)),
                    Vote::Unnamed => unnamed += 1,
                    Vote::Denied(status) => denial = Some(status),
                }
                if votes.majority(endpoints.len()).is_some() {
                    break;
                }
            }
        };
        within(&*self.inner.env.clock, patience, count_votes).await;
        let majority = votes.majority(endpoints.len());
        if let (None, Some(denial)) = (majority, denial) {
            return Err(denial);
        }
        if let Some(name) = majority.or(votes.unopposed()) {
            let nodes = &self.inner.nodes;
            nodes.ledger.choose(name);
            nodes.prefer(|endpoint| votes.0.get(endpoint) == Some(name));
            Ok(())
        } else if votes.0.is_empty() && unnamed >= endpoints.len().div_ceil(2) {
            Ok(())
        } else {
            Err(self.no_ledger(votes))
        }
    }

    /// Returns a failure if most endpoints name another ledger than the client's, and none names the
    /// client's. One stray endpoint proves nothing while the right cluster is down.
    pub(crate) async fn other_ledger(&self) -> Option<Failure> {
        let wanted = self.inner.nodes.ledger.name()?;
        let clock = &*self.inner.env.clock;
        let endpoints = self.endpoints();
        let asked: Vec<_> = endpoints
            .iter()
            .map(|endpoint| within(clock, self.inner.attempt, self.vote_of(endpoint)))
            .collect();
        let mut others = Vec::new();
        for vote in join_all(asked).await {
            match vote {
                Some(Vote::Named(name)) if name == wanted => return None,
                Some(Vote::Named(name)) => others.push(name),
                Some(Vote::Unnamed | Vote::Denied(_)) | None => {}
            }
        }
        (others.len() > endpoints.len() / 2)
            .then(|| Failure::NotApplied(unmet_condition(other_ledger(&others[0], wanted))))
    }

    /// Never completes while the endpoint is silent. Each response names the ledger. GetIdentity
    /// needs no role and no leader, and an overloaded node serves it.
    async fn vote_of(&self, endpoint: &str) -> Vote {
        let clock = &*self.inner.env.clock;
        let mut channel = self.inner.nodes.at(endpoint);
        // The client must not take a stray node's folder for that of its cluster.
        channel.target = Target::UncheckedMember;
        // A node of any ledger may answer.
        channel.ledger = LedgerName::default();
        loop {
            let asked_at = clock.monotonic();
            let response = unary::call(channel.clone(), &v1::GetIdentityRequest {}).await;
            let is_late = clock.monotonic().since(asked_at) > DOWN_WITHIN;
            let metadata = match &response {
                Ok(response) => response.metadata(),
                Err(status) if denies(status.code()) => return Vote::Denied(status.clone()),
                // Only an error of the connection has a source.
                Err(status) if is_late && status.source().is_some() => continue,
                Err(status) => status.metadata(),
            };
            return match metadata.get(LEDGER).map(|name| name.to_str()) {
                Some(Ok(name)) => Vote::Named(name.to_owned()),
                Some(Err(_)) | None => Vote::Unnamed,
            };
        }
    }

    fn no_ledger(&self, votes: &Votes) -> Status {
        if votes.0.is_empty() || votes.unopposed().is_some() {
            let endpoints = self.endpoints().join(", ");
            not_applied(format!("too few of {endpoints} have answered"))
        } else {
            votes.disagreement()
        }
    }
}
