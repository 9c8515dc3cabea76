//! Settings, commands and reads that the tests of the replication share.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use billing_core::{
    AcquireLease, Actor, Command, FencingToken, HolderId, InvoiceId, KeepAlive, LeaseView, Ledger,
    OpenSession, Rejection, Reply, Requester, Seq, SessionId, TtlMs, WaitMs,
};
use billing_server::node::{CallError, Consistency, Node, NodeConfig};
use billing_testkit::harness::{TIMEOUT, wait_for};

use crate::harness::{Cluster, Tune};

/// The default settings.
pub fn defaults(_: &mut NodeConfig) {}

/// Followers wait for minutes before they hold an election by themselves.
pub fn patient(config: &mut NodeConfig) {
    config.election_timeout_min = Duration::from_secs(120);
    config.election_timeout_max = Duration::from_secs(240);
}

/// A snapshot soon replaces the log.
pub fn short_log(config: &mut NodeConfig) {
    config.snapshot_every = 100;
    config.log_kept = 10;
}

pub fn actor() -> Actor {
    Actor::new("test").unwrap_or_else(|_| Actor::ledger())
}

/// Proposes a command again while the answer is NotApplied, like a client.
pub async fn insist(node: &Node, command: Command) -> Result<Result<Reply, Rejection>> {
    wait_for("the command is applied", TIMEOUT, async || {
        match node.propose(actor(), command.clone()).await {
            Err(CallError::NotApplied { .. } | CallError::Overloaded { .. }) => Ok(None),
            answer => Ok(Some(answer?)),
        }
    })
    .await
}

fn session(number: u8) -> SessionId {
    SessionId::new([number; 16])
}

/// Opens session 1, which outlives the test.
pub async fn open_session(node: &Node) -> Result<()> {
    let open = Command::OpenSession(OpenSession {
        session: session(1),
        holder: HolderId::new("worker-1")?,
        ttl: TtlMs::MAX,
    });
    insist(node, open).await??;
    Ok(())
}

/// Three nodes with session 1, and their leader.
pub async fn with_session(tune: Tune) -> Result<(Cluster, u64)> {
    let cluster = Cluster::tuned(3, tune).await?;
    let leader = cluster.leader().await?;
    open_session(cluster.node(leader)).await?;
    Ok((cluster, leader))
}

pub fn keep_alive(number: u8) -> Command {
    Command::KeepAlive(KeepAlive {
        session: session(number),
    })
}

/// Asks for invoice `inv-SEQ` in session 1.
pub fn acquire(seq: u64) -> Result<Command> {
    Ok(Command::AcquireLease(AcquireLease {
        invoice: InvoiceId::new(&format!("inv-{seq}"))?,
        requester: Requester::Session {
            session: session(1),
            seq: Seq::new(seq)?,
            done_below: 0,
            ttl: None,
        },
        wait: WaitMs::new(0)?,
    }))
}

pub fn leased(reply: Reply) -> Result<LeaseView> {
    match reply {
        Reply::Leased(leased) => Ok(leased.lease),
        other => bail!("not leased: {other:?}"),
    }
}

/// Leases invoice `inv-SEQ` for session 1.
pub async fn grant(node: &Node, seq: u64) -> Result<LeaseView> {
    leased(insist(node, acquire(seq)?).await??)
}

/// Leases an invoice for each number, one log entry after the other.
pub async fn grant_each(node: &Node, seqs: Range<u64>) -> Result<()> {
    for seq in seqs {
        grant(node, seq).await?;
    }
    Ok(())
}

/// A linearizable read, as soon as the node has a leader.
async fn read<T>(node: &Node, read: impl Fn(&Ledger) -> T) -> Result<T> {
    wait_for("the node answers a read", TIMEOUT, async || {
        let answer = node.read(Consistency::Linearizable, &read).await;
        Ok(answer.ok().map(|(value, _)| value))
    })
    .await
}

/// Checks that session 1 holds invoice `inv-SEQ`, and returns the fencing token.
pub async fn check_granted(node: &Node, seq: u64) -> Result<FencingToken> {
    let invoice = InvoiceId::new(&format!("inv-{seq}"))?;
    match read(node, |ledger| ledger.lease(&invoice)).await? {
        Some(lease) if lease.holder.as_str() == "worker-1" => Ok(lease.token),
        other => bail!("{invoice}: {other:?}"),
    }
}

/// The newest fencing token.
pub async fn token_last(node: &Node) -> Result<FencingToken> {
    read(node, Ledger::token_last).await
}
