//! Rebuilds the session table and the queues from the records of a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use billing_types::{BadSnapshot, InvoiceId};

use super::cow::CowMap;
use super::digest::{Tag, digest};
use super::ended::EndedSessions;
use crate::records::{Answer, EndedSession, RequestBody, Session};
use crate::session_table::SessionTable;
use crate::slot::{Slot, Waiter};

/// Takes all sessions, and then each slot. The host checks the invariants afterwards.
#[derive(Default)]
pub struct SessionLoader {
    table: SessionTable,
    ended: Vec<EndedSession>,
    queues: BTreeMap<InvoiceId, CowMap<u64, Waiter>>,
    tickets: BTreeSet<u64>,
    scratch: Vec<u8>,
}

impl SessionLoader {
    /// Adds an ended session.
    pub fn ended(&mut self, ended: EndedSession) {
        let digest = digest(Tag::Ended, &ended, &mut self.scratch);
        self.table.digests = self.table.digests.wrapping_add(digest);
        self.ended.push(ended);
    }

    /// Adds an open session, and notes its waiting requests.
    pub fn session(&mut self, session: Session) -> Result<(), BadSnapshot> {
        let id = session.id;
        let table = &mut self.table;
        let answered = session.answered.iter().map(|entry| (entry, false));
        let waiting = session.waiting.iter().map(|entry| (entry, true));
        for ((seq, request), queued) in answered.chain(waiting) {
            if request.seq.get() != *seq || request.is_queued() != queued {
                return Err(BadSnapshot::Torn(format!(
                    "a request of session {id} has another seq than its key"
                )));
            }
            let (&Answer::Queued { deadline, ticket }, RequestBody::Acquire { invoice, ttl, .. }) =
                (&request.answer, &request.body)
            else {
                continue;
            };
            if !self.tickets.insert(ticket) {
                return Err(BadSnapshot::Torn(format!(
                    "two waiting requests have the ticket {ticket}"
                )));
            }
            let waiter = Waiter {
                session: id,
                seq: request.seq,
                ttl: *ttl,
                deadline,
            };
            self.queues
                .entry(invoice.clone())
                .or_default()
                .insert(ticket, waiter);
            table
                .waiter_deadlines
                .insert((deadline, ticket), (id, request.seq));
        }
        if let Some(deadline) = session.deadline {
            table.deadlines.insert((deadline, id), ());
            table.count_ttl(session.ttl);
        }
        if table.open.insert(Arc::new(session)).is_some() {
            return Err(BadSnapshot::Torn(format!("it contains session {id} twice")));
        }
        table.get_mut(id); // Marks it for the state hash.
        Ok(())
    }

    /// Gives the slot its queue, and lists its lease in the holder's session.
    pub fn slot(&mut self, id: &InvoiceId, slot: &mut Slot) -> Result<(), BadSnapshot> {
        slot.queue = self.queues.remove(id).unwrap_or_default();
        let Some(lease) = slot.lease() else {
            return Ok(());
        };
        let session = self.table.get_mut(lease.session).ok_or_else(|| {
            BadSnapshot::Torn(format!("{id} is leased by a session that is not open"))
        })?;
        session.leases.insert(lease.token, id.clone());
        if let Some(own) = lease.own {
            self.table.count_ttl(own.ttl);
        }
        Ok(())
    }

    /// Returns the table.
    pub fn finish(self) -> Result<SessionTable, BadSnapshot> {
        if let Some(id) = self.queues.keys().next() {
            return Err(BadSnapshot::Torn(format!(
                "a request waits for {id}, which it does not contain"
            )));
        }
        let mut table = self.table;
        table.ended = EndedSessions::load(self.ended)
            .map_err(|id| BadSnapshot::Torn(format!("session {id} ended twice")))?;
        table.rehash();
        table.finish_entry();
        Ok(table)
    }
}
