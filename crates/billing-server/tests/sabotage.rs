//! A node whose ledger has a bug does not let a gate charge. `make test-switches` runs this test,
//! because it needs a build in which a rule can be switched off.

use std::sync::Arc;

use anyhow::Result;
use billing_core::rules::{Rule, switch_off};
use billing_core::{Actor, BeginCharge, Command, FencingToken, Reply, Terms};
use billing_proto::{Failure, v1};
use billing_server::node::CallError;

use harness::{Cluster, until};

#[expect(
    dead_code,
    unused_imports,
    unused_macros,
    reason = "the tests in nodes/ use the rest"
)]
#[path = "nodes/harness/mod.rs"]
mod harness;

#[expect(
    dead_code,
    unused_imports,
    unused_macros,
    reason = "the tests in nodes/ use the rest"
)]
#[path = "nodes/services/calls.rs"]
mod calls;

#[tokio::test]
async fn an_attempt_by_a_former_holder_raises_an_alarm_and_has_an_unknown_outcome() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    calls::submit(&cluster, vec![calls::invoice("inv-7", 4_200)]).await?;
    let former = cluster.leased(1, "inv-7", "ana").await?;
    assert!(cluster.released(1, &former).await?);
    let current = cluster.leased(1, "inv-7", "ben").await?;

    switch_off(Rule::TokenCheckedAtBegin);
    let follower = cluster.follower().await?;
    let mut charges = cluster.charges(follower);
    let answer = charges.begin_charge(calls::begin(&former, None)).await;
    let status = answer.expect_err("the former holder must not charge");
    assert!(status.message().contains("self-check"), "{status}");
    assert!(matches!(Failure::from(status), Failure::Unknown(_)));

    let counts = || -> Vec<u64> {
        cluster
            .ids()
            .into_iter()
            .map(|id| cluster.node(id))
            .map(|node| node.failed_self_checks())
            .collect()
    };
    until("every node has raised the alarm", || counts() == [1, 1, 1]).await?;

    // No node has stopped, and the real holder continues the attempt.
    let begun = charges.begin_charge(calls::begin(&current, None)).await?;
    let attempt: Option<v1::ChargeAttempt> = begun.into_inner().attempt;
    assert!(attempt.is_some_and(|attempt| attempt.taken_over));
    assert_eq!(counts(), [1, 1, 1]);
    cluster.none_ended(&cluster.ids())
}

#[tokio::test]
async fn in_one_log_entry_only_the_faulty_command_has_an_unknown_outcome() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let invoices = ["inv-7", "inv-8"].map(|id| calls::invoice(id, 4_200));
    calls::submit(&cluster, invoices.into()).await?;
    let former = cluster.leased(1, "inv-7", "ana").await?;
    assert!(cluster.released(1, &former).await?);
    cluster.leased(1, "inv-7", "ben").await?;
    let other = cluster.leased(1, "inv-8", "ana").await?;
    let begin = |lease: &v1::Lease| -> Result<Command> {
        Ok(Command::BeginCharge(BeginCharge {
            invoice: lease.invoice_id.parse()?,
            token: FencingToken(lease.token),
            terms: Arc::new(Terms::manual()),
        }))
    };
    let commands = [begin(&other)?, begin(&former)?, Command::Tick];

    switch_off(Rule::TokenCheckedAtBegin);
    let node = cluster.node(1);
    let applied_before = node.status().applied;
    let batch = commands.map(|command| (Actor::ledger(), command));
    let answers = node.propose_many(batch.into()).await;
    let entries = node.status().applied.zip(applied_before);
    assert!(
        matches!(entries, Some((now, before)) if now == before + 1),
        "{entries:?}"
    );
    assert!(
        matches!(
            answers[..],
            [
                Ok(Ok(Reply::Begun(_))),
                Err(CallError::Unknown { .. }),
                Ok(Ok(Reply::Done))
            ]
        ),
        "{answers:?}"
    );
    Ok(())
}
