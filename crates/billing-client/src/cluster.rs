//! Connecting to a cluster, and the calls with which an operator looks at it and changes it.

use std::time::Duration;

use billing_proto::{Failure, v1};
use tonic::Code;

use crate::{
    calls::{Repeat, TimeLimits},
    client::Client,
    same_cluster::{Target, not_of_cluster},
    unary::{self, Unary},
    wait::received_within,
};

crate::unary::unary! {
    ClusterService {
        GetStatus(GetStatusRequest) -> GetStatusResponse,
        GetIdentity(GetIdentityRequest) -> GetIdentityResponse,
        TakeSnapshot(TakeSnapshotRequest) -> TakeSnapshotResponse,
        ForceRelease(ForceReleaseRequest) -> ForceReleaseResponse,
        PauseProvider(PauseProviderRequest) -> PauseProviderResponse,
        AllowCharges(AllowChargesRequest) -> AllowChargesResponse,
        AddLearner(AddLearnerRequest) -> AddLearnerResponse,
        PromoteMember(PromoteMemberRequest) -> PromoteMemberResponse,
        RemoveMember(RemoveMemberRequest) -> RemoveMemberResponse,
        TransferLeader(TransferLeaderRequest) -> TransferLeaderResponse,
    }
}

crate::unary::unary! {
    ReplacementService {
        LiftStop(LiftStopRequest) -> LiftStopResponse,
    }
}

impl Client {
    /// Returns a client for the nodes at `endpoints` (`host:port`), with the default settings, that
    /// has reached one of them. One endpoint is enough; with more, the client also works while a
    /// node is down.
    pub async fn connect<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
    ) -> Result<Client, Failure> {
        let client = Client::builder().endpoints(endpoints).build()?;
        client.status().await?;
        Ok(client)
    }

    /// Returns the cluster's status as one node sees it. The client asks the leader if it knows
    /// one, and otherwise an endpoint.
    pub async fn status(&self) -> Result<v1::GetStatusResponse, Failure> {
        let status = self.read(v1::GetStatusRequest {}).await?;
        self.inner.release.note(&status);
        Ok(status)
    }

    /// This client's name and roles, as one node sees them.
    pub async fn identity(&self) -> Result<v1::GetIdentityResponse, Failure> {
        self.read(v1::GetIdentityRequest {}).await
    }

    /// Returns the cluster's status as the node at `address` (`host:port`) sees it. Tries no other
    /// node, and waits no longer than for one attempt of a call. Fails if `address` is not an
    /// endpoint and its node turns out to be of another cluster.
    pub async fn status_of(&self, address: &str) -> Result<v1::GetStatusResponse, Failure> {
        let (status, target) = self
            .call_target(address, self.inner.attempt, v1::GetStatusRequest {})
            .await
            .map_err(Failure::of_read)?;
        // A node that follows a leader knows its own cluster's nodes.
        if target == Target::UncheckedMember
            && status.leader_id != 0
            && let Some(known) = self.inner.nodes.folder.node_id()
            && status.members.iter().all(|member| member.node_id != known)
        {
            return Err(Failure::NotApplied(not_of_cluster()));
        }
        Ok(status)
    }

    /// Lets the node at `address` (`host:port`) write a snapshot, and waits for `patience` at most
    /// until it is on disk. After `Unknown` the node may still write it, which does no harm.
    pub async fn take_snapshot_of(
        &self,
        address: &str,
        patience: Duration,
    ) -> Result<v1::TakeSnapshotResponse, Failure> {
        self.call_node(address, patience, v1::TakeSnapshotRequest {})
            .await
    }

    /// Sends a request to the node at `address`, and never to another node. If `address` is not an
    /// endpoint and the node answers UNIMPLEMENTED, sends it a second time without the check that
    /// the node is of this cluster. `timeout` covers both requests.
    pub(crate) async fn call_node<R: Unary>(
        &self,
        address: &str,
        timeout: Duration,
        request: R,
    ) -> Result<R::Response, Failure> {
        Ok(self.call_target(address, timeout, request).await?.0)
    }

    /// As [`Client::call_node`]. Also returns the [`Target`], which is `UncheckedMember` if the
    /// second request was needed.
    async fn call_target<R: Unary>(
        &self,
        address: &str,
        timeout: Duration,
        request: R,
    ) -> Result<(R::Response, Target), Failure> {
        let mut channel = self.inner.nodes.at(address);
        let sent = async {
            match unary::call(channel.clone(), &request).await {
                // The node cannot tell, as while it joins. An operator must still see it.
                Err(status)
                    if status.code() == Code::Unimplemented && channel.target == Target::Member =>
                {
                    channel.target = Target::UncheckedMember;
                    unary::call(channel.clone(), &request).await
                }
                result => result,
            }
        };
        let missed = format!("no response from {address}");
        let clock = &*self.inner.env.clock;
        let response = received_within(clock, timeout, &missed, sent).await?;
        Ok((response.into_inner(), channel.target))
    }

    /// Ends the lease on an invoice. Its token is refused from then on, and the outcome of an open
    /// charge attempt is unknown. `reason` goes to the audit log. After `Unknown`, read the lease
    /// before you repeat this: it may be the next holder's.
    pub async fn force_release(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::ForceReleaseResponse, Failure> {
        let request = v1::ForceReleaseRequest {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
        };
        // Never repeated: a repeat could end the next holder's lease.
        let reply = self.call(Repeat::Never, self.time_limits(), request);
        Ok(reply.await?.value)
    }

    /// Pauses or resumes charges at one provider. `reason` goes to the audit log. Safe to repeat.
    pub async fn pause_provider(
        &self,
        provider: &str,
        paused: bool,
        reason: &str,
    ) -> Result<(), Failure> {
        let request = v1::PauseProviderRequest {
            provider: provider.to_owned(),
            paused,
            reason: reason.to_owned(),
            all: false,
        };
        self.change(request).await?;
        Ok(())
    }

    /// Pauses or resumes charges at all providers. `reason` goes to the audit log. Safe to repeat.
    pub async fn pause_charges(&self, paused: bool, reason: &str) -> Result<(), Failure> {
        let request = v1::PauseProviderRequest {
            provider: String::new(),
            paused,
            reason: reason.to_owned(),
            all: true,
        };
        self.change(request).await?;
        Ok(())
    }

    /// Allows charges after a restore, or in a new ledger that may not hold all earlier charges.
    /// `evidence` says what the operator compared with the provider's list of transactions. Safe to
    /// repeat.
    pub async fn allow_charges(&self, evidence: &str) -> Result<(), Failure> {
        let request = v1::AllowChargesRequest {
            evidence: evidence.to_owned(),
        };
        self.change(request).await?;
        Ok(())
    }

    /// Ends the stop of a cluster that a later restore has replaced. Fails while that restore still
    /// answers. Charges then wait for [`Client::allow_charges`]. Safe to repeat.
    pub async fn lift_stop(&self, evidence: &str) -> Result<(), Failure> {
        let mut request = v1::LiftStopRequest::default();
        evidence.clone_into(&mut request.evidence);
        self.change(request).await?;
        Ok(())
    }

    /// Adds a new node that receives the log and has no vote. Returns the last index of the
    /// leader's log. The id must never have been used before. After `Unknown`, read the members: a
    /// repeat may be refused because the first copy was applied.
    pub async fn add_learner(
        &self,
        node_id: u64,
        client_address: &str,
        raft_address: &str,
    ) -> Result<u64, Failure> {
        let request = v1::AddLearnerRequest {
            node_id,
            client_address: client_address.to_owned(),
            raft_address: raft_address.to_owned(),
        };
        Ok(self.change_members(request).await?.last_log_index)
    }

    /// Gives a learner a vote, and returns the members. `replaces` names a voter that leaves the
    /// cluster for good in the same change. `allow_even` permits an even number of voters. After
    /// `Unknown`, read the members: a repeat is refused if the first copy was applied.
    pub async fn promote_member(
        &self,
        node_id: u64,
        replaces: Option<u64>,
        allow_even: bool,
    ) -> Result<Vec<v1::Member>, Failure> {
        let request = v1::PromoteMemberRequest {
            node_id,
            replaces: replaces.unwrap_or(0),
            allow_even,
        };
        Ok(self.change_members(request).await?.members)
    }

    /// Removes a node from the cluster for good, and returns the remaining members. `allow_even`
    /// permits an even number of voters. After `Unknown`, read the members: a repeat is refused if
    /// the first copy was applied.
    pub async fn remove_member(
        &self,
        node_id: u64,
        allow_even: bool,
    ) -> Result<Vec<v1::Member>, Failure> {
        let request = v1::RemoveMemberRequest {
            node_id,
            allow_even,
        };
        Ok(self.change_members(request).await?.members)
    }

    /// Makes `node_id` the leader, or without it the voter with the longest log. Returns the new
    /// leader's id. After `Unknown`, read the status.
    pub async fn transfer_leader(&self, node_id: Option<u64>) -> Result<u64, Failure> {
        let request = v1::TransferLeaderRequest {
            node_id: node_id.unwrap_or(0),
        };
        let repeat = match node_id {
            Some(_) => Repeat::DoubtingRefusals,
            None => Repeat::Never, // A repeat would move the leadership once more.
        };
        let reply = self.call(repeat, self.one_long_attempt(), request);
        Ok(reply.await?.value.leader_id)
    }

    async fn change_members<R: Unary>(&self, request: R) -> Result<R::Response, Failure> {
        let reply = self.call(Repeat::DoubtingRefusals, self.one_long_attempt(), request);
        Ok(reply.await?.value)
    }

    /// A change of membership may take the whole time of a call. A repeat sent meanwhile would be
    /// refused because of the first copy.
    fn one_long_attempt(&self) -> TimeLimits {
        let limits = self.time_limits();
        TimeLimits {
            attempt: limits.call,
            ..limits
        }
    }
}
