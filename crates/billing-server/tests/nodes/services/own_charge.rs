//! OwnChargeService on a cluster: followers, a change of the leader, the archive and roles. The
//! stories of billing-core test its rules.

use std::assert_matches;

use anyhow::{Context, Result, bail};
use billing_access::{Identity, Role, TokenFile};
use billing_env::Env;
use billing_proto::v1::begin_response::Answer;
use billing_proto::v1::finish_request::{Charged, Outcome};
use billing_proto::v1::own_charge_service_client::OwnChargeServiceClient;
use billing_proto::v1::own_charge_stream_service_client::OwnChargeStreamServiceClient;
use billing_proto::v1::{charge_stream_request, charge_stream_response};
use billing_proto::{Failure, v1};
use futures::{TryStreamExt, stream};
use tonic::transport::Channel;
use tonic::{Code, IntoRequest, Request};
use v1::ChargeReason;

use super::calls::{failed, out_of_bounds, until_ok};
use crate::harness::Cluster;

impl Cluster {
    pub(super) fn own_charges(&self, at: u64) -> OwnChargeServiceClient<Channel> {
        OwnChargeServiceClient::new(self.channel(at))
    }

    pub(super) async fn begin_own(
        &self,
        at: u64,
        request: impl IntoRequest<v1::BeginRequest>,
    ) -> Result<Answer> {
        let response = self.own_charges(at).begin(request).await?;
        response.into_inner().answer.context("an answer")
    }

    pub(super) async fn finish_own(
        &self,
        at: u64,
        request: impl IntoRequest<v1::FinishRequest>,
    ) -> Result<v1::ChargeState> {
        let response = self.own_charges(at).finish(request).await?;
        response.into_inner().state.context("a state")
    }
}

/// A first request. `id` stands for its random id.
pub(super) fn begin(invoice: &str, holder: &str, id: u8) -> v1::BeginRequest {
    v1::BeginRequest {
        invoice_id: invoice.into(),
        total_minor: 4_900,
        currency: "EUR".into(),
        customer_id: "cus_42".into(),
        holder: holder.into(),
        request_id: vec![id; 16],
        ttl_ms: 300_000,
        ..Default::default()
    }
}

fn repeat(mut request: v1::BeginRequest) -> v1::BeginRequest {
    request.repeat = true;
    request
}

pub(super) fn charged(key: &str, token: u64, payment_id: &str) -> v1::FinishRequest {
    let charged = Charged {
        payment_id: payment_id.into(),
        ..Default::default()
    };
    v1::FinishRequest {
        key: key.into(),
        token,
        outcome: Some(Outcome::Charged(charged)),
        ..Default::default()
    }
}

pub(super) fn permission(answer: Answer) -> Result<v1::Permission> {
    match answer {
        Answer::Permission(permission) => Ok(permission),
        other => bail!("no permission: {other:?}"),
    }
}

pub(super) fn refusal(answer: Answer) -> Result<v1::ChargeState> {
    match answer {
        Answer::Refusal(state) => Ok(state),
        other => bail!("no refusal: {other:?}"),
    }
}

fn with_token<T>(token: &str, message: T) -> Result<Request<T>> {
    let mut request = Request::new(message);
    let value = format!("Bearer {token}").parse()?;
    request.metadata_mut().insert("authorization", value);
    Ok(request)
}

#[tokio::test]
#[ignore = "long"]
async fn an_invoice_is_charged_once_through_followers() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (_, followers) = cluster.leader_and_followers().await?;
    let one = followers[0];
    let other = followers[1];
    let granted = permission(cluster.begin_own(one, begin("inv-7", "ana", 1)).await?)?;
    assert_eq!(granted.amount_minor, 4_900);
    let held = refusal(cluster.begin_own(other, begin("inv-7", "ben", 2)).await?)?;
    assert_eq!((held.reason(), &*held.holder), (ChargeReason::Held, "ana"));

    for at in [other, one] {
        let report = charged(&granted.key, granted.token, "pay_1");
        let state = cluster.finish_own(at, report).await?;
        assert_eq!(state.reason(), ChargeReason::Paid);
    }
    let paid = refusal(cluster.begin_own(one, begin("inv-7", "ben", 3)).await?)?;
    assert_eq!(paid.reason(), ChargeReason::Paid);
    assert_eq!(paid.payment_id, "pay_1");
    cluster.same_state().await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn only_a_marked_repeat_gets_the_permission_from_the_next_leader() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let first_leader = cluster.leader().await?;
    let request = begin("inv-7", "ana", 1);
    let granted = permission(cluster.begin_own(first_leader, request.clone()).await?)?;
    cluster.kill(first_leader).await?;
    let at = cluster.follower().await?;
    until_ok("the next leader answers", async || {
        cluster.view(at, "inv-7").await
    })
    .await?;

    for other in [request.clone(), repeat(begin("inv-7", "ana", 2))] {
        let state = refusal(cluster.begin_own(at, other).await?)?;
        assert_eq!(state.reason(), ChargeReason::Held);
    }
    let again = permission(cluster.begin_own(at, repeat(request)).await?)?;
    assert_eq!((&again.key, again.token), (&granted.key, granted.token));
    assert!(!again.continued && again.send_within_ms <= granted.send_within_ms);
    cluster.stop_all().await
}

#[tokio::test]
async fn an_archived_invoice_stays_paid_and_takes_a_repeated_report() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 1).await?;
    let mut reports = Vec::new();
    for id in 1..=4 {
        let request = begin(&format!("inv-{id}"), "ana", id);
        let granted = permission(cluster.begin_own(1, request).await?)?;
        let report = charged(&granted.key, granted.token, &format!("pay_{id}"));
        cluster.finish_own(1, report.clone()).await?;
        reports.push(report);
    }
    assert_eq!(cluster.archived(1).await?, 3);

    let paid = refusal(cluster.begin_own(1, begin("inv-1", "ben", 5)).await?)?;
    assert_eq!(paid.reason(), ChargeReason::Paid);
    assert_eq!(paid.payment_id, "pay_1");
    let late_copy = repeat(begin("inv-2", "ana", 2));
    let paid = refusal(cluster.begin_own(1, late_copy).await?)?;
    assert_eq!(paid.reason(), ChargeReason::Paid);
    let state = cluster.finish_own(1, reports[2].clone()).await?;
    assert_eq!(state.reason(), ChargeReason::Paid);
    assert_eq!(state.payment_id, "pay_3");
    cluster.stop_all().await
}

#[tokio::test]
async fn a_begin_on_an_archived_invoice_passes_the_log_once() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 1).await?;
    for id in 1..=2 {
        let request = begin(&format!("inv-{id}"), "ana", id);
        let granted = permission(cluster.begin_own(1, request).await?)?;
        let report = charged(&granted.key, granted.token, &format!("pay_{id}"));
        cluster.finish_own(1, report).await?;
    }
    assert_eq!(cluster.archived(1).await?, 1);

    const CALLS: u8 = 40;
    let last_log = || {
        cluster
            .statuses()
            .filter_map(|status| status.last_log)
            .sum::<u64>()
    };
    let before = last_log();
    for id in 10..10 + CALLS {
        let paid = refusal(cluster.begin_own(1, begin("inv-1", "ben", id)).await?)?;
        assert_eq!(paid.payment_id, "pay_1");
    }
    // The leader's ticks add a few entries.
    let entries = last_log() - before;
    assert!(entries < 2 * u64::from(CALLS) - 1, "{entries} entries");
    cluster.stop_all().await
}

#[tokio::test]
async fn a_stream_answers_each_request_like_its_call_and_outlasts_a_failed_one() -> Result<()> {
    use charge_stream_request::Request::{Begin, Finish};
    use charge_stream_response::Result as Streamed;

    let cluster = Cluster::start(1).await?;
    let granted = permission(cluster.begin_own(1, begin("inv-1", "ana", 1)).await?)?;
    permission(cluster.begin_own(1, begin("inv-2", "ana", 2)).await?)?;
    let mut other_total = begin("inv-2", "ben", 3);
    other_total.total_minor += 1;
    let failure = cluster.own_charges(1).begin(other_total.clone()).await;
    let failure = failure.err().context("another total is refused")?;

    let requests = [
        None,
        Some(Begin(other_total)),
        Some(Begin(begin("inv-3", "ana", 4))),
        Some(Finish(charged(&granted.key, granted.token, "pay_1"))),
    ];
    let tagged = (0..)
        .zip(requests)
        .map(|(tag, request)| v1::ChargeStreamRequest { tag, request });
    let mut client = OwnChargeStreamServiceClient::new(cluster.channel(1));
    let responses = client.charge_stream(stream::iter(tagged)).await?;
    let mut responses: Vec<_> = responses.into_inner().try_collect().await?;
    responses.sort_by_key(|response| response.tag);
    let results: Vec<_> = responses.into_iter().filter_map(|one| one.result).collect();
    let [
        Streamed::Error(unknown),
        Streamed::Error(refused),
        Streamed::Begin(begun),
        Streamed::Finish(finished),
    ] = &results[..]
    else {
        bail!("{results:?}");
    };
    assert_eq!(Code::from(unknown.code), Code::Unimplemented);
    assert_eq!(Code::from(refused.code), failure.code());
    assert_matches!(
        Failure::from(tonic::Status::from(refused.clone())),
        Failure::Rejected(_)
    );
    assert_matches!(&begun.answer, Some(Answer::Permission(_)));
    let state = finished.state.as_ref().context("a state")?;
    assert_eq!(state.reason(), ChargeReason::Paid);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn both_calls_need_both_roles_and_a_permission_belongs_to_its_identity() -> Result<()> {
    let mut tokens = TokenFile::default();
    let random = Env::real().random;
    let mut create = |name, roles: &[Role]| {
        let identity = Identity::new(name, roles.iter().copied())?;
        anyhow::Ok(tokens.create(identity, &*random).0)
    };
    let worker = create("worker", &[Role::Worker])?;
    let gate = create("gate", &[Role::Gate])?;
    let ana = create("ana", &[Role::Worker, Role::Gate])?;
    let ben = create("ben", &[Role::Worker, Role::Gate])?;
    let mut cluster = Cluster::new(3)?;
    cluster.tokens = Some(tokens);
    let cluster = cluster.bootstrap().await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let at = followers[0];

    let request = begin("inv-7", "shop", 1);
    let first = with_token(&ana, request.clone())?;
    let granted = permission(cluster.begin_own(leader, first).await?)?;
    let report = charged(&granted.key, granted.token, "pay_1");
    let mut charges = cluster.own_charges(at);
    for token in [&worker, &gate] {
        let needs = "needs the role charger, or the roles worker and gate";
        let begun = charges.begin(with_token(token, begin("inv-8", "shop", 2))?);
        failed(begun.await, Code::PermissionDenied, needs);
        let finished = charges.finish(with_token(token, report.clone())?);
        failed(finished.await, Code::PermissionDenied, needs);
    }

    let copied = with_token(&ben, repeat(request.clone()))?;
    let state = refusal(cluster.begin_own(at, copied).await?)?;
    assert_eq!(state.reason(), ChargeReason::Held);
    let repeated = with_token(&ana, repeat(request))?;
    let again = permission(cluster.begin_own(at, repeated).await?)?;
    assert_eq!(again.token, granted.token);

    let renew = v1::RenewLeaseRequest {
        invoice_id: "inv-7".into(),
        token: granted.token,
        ttl_ms: 0,
    };
    let mut leases = cluster.leases(at);
    let foreign = leases.renew_lease(with_token(&ben, renew.clone())?).await;
    out_of_bounds(foreign, "token");
    leases.renew_lease(with_token(&ana, renew)?).await?;
    let state = cluster.finish_own(at, with_token(&ana, report)?).await?;
    assert_eq!(state.reason(), ChargeReason::Paid);
    cluster.stop_all().await
}
