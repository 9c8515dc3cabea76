//! The smallest host: a map of slots, without money.

use std::collections::{BTreeMap, BTreeSet};

use billing_leases::storage::load::SessionLoader;
use billing_leases::{
    Counters, Host, LeaseEnd, Now, SessionTable, Settings, Slot, SlotHost, invariants,
};
use billing_types::{
    AttemptNumber, AuditEvent, Broken, ChargeAttempt, ClusterTime, FencingToken, InvoiceId,
    InvoiceStatus, Rejection, TtlMs, WaiterAnswer,
};
use serde::{Serialize, de::DeserializeOwned};

#[derive(Default)]
pub struct Toy {
    pub slots: BTreeMap<InvoiceId, Slot>,
    /// The ids that no client may lease.
    pub closed: BTreeSet<InvoiceId>,
    /// The audit records about leases.
    pub events: Vec<(InvoiceId, FencingToken, AuditEvent)>,
    now: Now,
    token_last: FencingToken,
    ticket_last: u64,
    sessions: SessionTable,
    freed: Vec<InvoiceId>,
}

pub struct Lent {
    id: InvoiceId,
    slot: Slot,
}

impl AsRef<Slot> for Lent {
    fn as_ref(&self) -> &Slot {
        &self.slot
    }
}

impl AsMut<Slot> for Lent {
    fn as_mut(&mut self) -> &mut Slot {
        &mut self.slot
    }
}

impl SlotHost for Toy {
    type Invoice = Lent;

    fn time(&self) -> Now {
        self.now
    }

    fn sessions_mut(&mut self) -> &mut SessionTable {
        &mut self.sessions
    }

    fn lease_ended(&mut self, invoice: &mut Lent) {
        self.freed.push(invoice.id.clone());
    }

    fn audit(
        &mut self,
        event: AuditEvent,
        invoice: Option<&InvoiceId>,
        token: FencingToken,
        _: Option<AttemptNumber>,
    ) {
        self.events
            .extend(invoice.map(|id| (id.clone(), token, event)));
    }
}

impl Host for Toy {
    fn settings(&self) -> Settings {
        Settings {
            ttl_max: TtlMs::MAX,
            answers_kept_max: 4,
            leases_per_session_max: 2,
            waiters_per_invoice_max: 3,
            waiters_per_session_max: 2,
            sessions_open_max: 12,
            sessions_ended_max: 1_000,
            grants_from: ClusterTime(0),
            has_absent_waiters: true,
            has_aged_refusals: true,
        }
    }

    fn counters(&mut self) -> Counters<'_> {
        Counters {
            token_last: &mut self.token_last,
            ticket_last: &mut self.ticket_last,
        }
    }

    fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    fn slot(&self, id: &InvoiceId) -> Option<&Slot> {
        self.slots.get(id)
    }

    fn lend<T>(&mut self, id: &InvoiceId, rule: impl FnOnce(&mut Self, &mut Lent) -> T) -> T {
        let mut lent = Lent {
            id: id.clone(),
            slot: self.slots.remove(id).unwrap_or_default(),
        };
        let result = rule(self, &mut lent);
        self.slots.insert(lent.id, lent.slot);
        result
    }

    fn check_leasable(&self, id: &InvoiceId) -> Result<(), Rejection> {
        if self.closed.contains(id) {
            return Err(Rejection::NotLeasable {
                invoice: id.clone(),
                status: InvoiceStatus::Cancelled,
            });
        }
        Ok(())
    }

    /// The toy has no idempotency keys, so its tests read the slot.
    fn unresolved_view(&self, _: &InvoiceId) -> Option<ChargeAttempt> {
        None
    }
}

impl Toy {
    /// Advances the time, and ends what has expired.
    pub fn advance(&mut self, ms: u64) {
        let now = self.now.cluster.plus(ms);
        self.now = Now {
            cluster: now,
            wall: self.now.wall.plus(ms),
        };
        billing_leases::expire(self);
        for (id, slot) in self.slots.clone() {
            if slot.own_deadline().is_some_and(|deadline| deadline <= now) {
                self.end_lease(&id, &LeaseEnd::OwnTtlExpired);
            }
        }
        billing_leases::prune_ended_sessions(self);
    }

    pub fn end_lease(&mut self, id: &InvoiceId, how: &LeaseEnd) {
        self.lend(id, |toy, invoice| {
            billing_leases::end_lease(toy, id, invoice, how)
        });
    }

    /// Serves the waiters, checks all invariants, and returns the answers to waiters.
    pub fn finish_entry(&mut self) -> Result<Vec<WaiterAnswer>, Broken> {
        for id in std::mem::take(&mut self.freed) {
            billing_leases::serve_waiters(self, &id);
        }
        for (id, slot) in &self.slots {
            invariants::check_slot(self, id, slot, self.token_last)?;
        }
        invariants::check_sessions(self)?;
        invariants::check_table(&self.sessions, self.slots.values())?;
        Ok(self.sessions.finish_entry())
    }

    /// Stores all records, and loads them again.
    pub fn restart(&mut self) {
        let mut loader = SessionLoader::default();
        for packed in self.sessions.packed_ended() {
            let mut bytes = packed.as_slice();
            while let Ok((ended, rest)) = postcard::take_from_bytes(bytes) {
                loader.ended(ended);
                bytes = rest;
            }
        }
        for session in self.sessions.open_sessions() {
            loader.session(stored(session)).unwrap();
        }
        for (id, slot) in &mut self.slots {
            *slot = stored(slot);
            loader.slot(id, slot).unwrap();
        }
        let loaded = loader.finish().unwrap();
        assert_eq!(loaded.digest_sum(), self.sessions.digest_sum());
        self.sessions = loaded;
    }
}

fn stored<T: Serialize + DeserializeOwned>(record: &T) -> T {
    postcard::from_bytes(&postcard::to_vec(record).unwrap()).unwrap()
}
