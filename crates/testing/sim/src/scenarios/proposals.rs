//! Ledger commands that a scenario proposes to a node directly, without a client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use billing_core::{
    AcquireLease, Actor, AmountMinor, Command, Currency, CustomerId, HolderId, InvoiceId,
    OpenSession, Priority, Requester, Seq, SessionId, SubmitInvoice, TtlMs, WaitMs,
};

use crate::world::World;

pub fn open_session(session: SessionId, holder: &str, ttl_ms: u64) -> Result<Command> {
    Ok(Command::OpenSession(OpenSession {
        session,
        holder: HolderId::new(holder)?,
        ttl: TtlMs::new(ttl_ms)?,
    }))
}

/// Builds a command that asks for the lease without waiting for it. The session has the answers to
/// all requests below `done_below`.
pub fn acquire(session: SessionId, seq: u64, done_below: u64, invoice: &str) -> Result<Command> {
    Ok(Command::AcquireLease(AcquireLease {
        invoice: InvoiceId::new(invoice)?,
        requester: Requester::Session {
            session,
            seq: Seq::new(seq)?,
            done_below,
            ttl: None,
        },
        wait: WaitMs::new(0)?,
    }))
}

/// An invoice in dollars that is due at once.
pub fn invoice(id: &str, customer: &str, amount: u64) -> Result<SubmitInvoice> {
    Ok(SubmitInvoice {
        invoice: InvoiceId::new(id)?,
        customer: CustomerId::new(customer)?,
        amount: AmountMinor::new(amount)?,
        currency: Currency::new("USD")?,
        due_at: None,
        priority: Priority::default(),
    })
}

/// Puts load on the node: starts `tasks` tasks that each propose one `Command::Tick` after the
/// other. They end when the returned flag is set, or with the process.
pub fn start_ticking(world: &World, id: u64, tasks: u64) -> Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    for _ in 0..tasks {
        let stop = stop.clone();
        drop(world.start_on_node(id, |node| async move {
            while !stop.load(Ordering::Relaxed) {
                if node.propose(Actor::ledger(), Command::Tick).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        })?);
    }
    Ok(stop)
}
