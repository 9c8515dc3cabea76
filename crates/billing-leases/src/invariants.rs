//! Checks that the slots and the sessions are consistent. A broken invariant is a bug, and the host
//! must stop. docs/internals/ledger.md has their numbers.

use std::collections::BTreeSet;

use billing_types::{AttemptNumber, Broken, FencingToken, InvoiceId};

use crate::host::Host;
use crate::records::{Request, Session};
use crate::session_table::SessionTable;
use crate::slot::Slot;
use crate::storage::digest::{Tag, digest};

/// Returns the broken invariant from the calling function, unless the condition holds.
#[macro_export]
macro_rules! must {
    ($holds:expr, $rule:literal, $($what:tt)+) => {
        if !$holds {
            return Err(billing_types::Broken { rule: $rule, what: format!($($what)+) });
        }
    };
}

/// Checks one slot. `token_last` is the newest token of the cluster.
pub fn check_slot(
    host: &impl Host,
    id: &InvoiceId,
    slot: &Slot,
    token_last: FencingToken,
) -> Result<(), Broken> {
    let attempts = slot.attempts();
    let unresolved = attempts
        .iter()
        .filter(|attempt| attempt.is_unresolved())
        .count();
    must!(
        unresolved <= 1,
        "I1",
        "{id} has {unresolved} unresolved attempts"
    );
    check_lease(host, id, slot)?;
    must!(
        slot.token_last() <= token_last,
        "I3",
        "the newest token of {id} was never granted"
    );
    let mut numbers = attempts.iter().map(|attempt| attempt.number);
    must!(
        numbers.clone().is_sorted_by(|one, next| one < next),
        "I6",
        "the attempts of {id} are out of order"
    );
    let highest = numbers.next_back().map_or(0, AttemptNumber::get);
    must!(
        highest <= slot.number_last(),
        "I6",
        "{id} may use an attempt number again"
    );
    for attempt in attempts {
        must!(
            attempt.fits_its_proof(),
            "I5",
            "attempt {} of {id} is {:?} without sufficient evidence",
            attempt.number,
            attempt.state
        );
    }
    Ok(())
}

fn check_lease(host: &impl Host, id: &InvoiceId, slot: &Slot) -> Result<(), Broken> {
    let Some(lease) = slot.lease() else {
        let waiting = slot.waiter_count();
        must!(
            waiting == 0,
            "I2",
            "{id} is free, but {waiting} requests wait for it"
        );
        return Ok(());
    };
    must!(
        host.check_leasable(id).is_ok(),
        "I2",
        "{id} is leased although its status allows no lease"
    );
    must!(
        lease.token == slot.token_last(),
        "I3",
        "the lease on {id} does not have its newest token"
    );
    let session = host.sessions().get(lease.session);
    let listed = session.is_some_and(|session| session.leases.get(&lease.token) == Some(id));
    must!(
        listed,
        "I2",
        "{id} is leased by a session that does not list it"
    );
    must!(
        lease.granted_at <= host.time().cluster,
        "I4",
        "the lease on {id} was granted in the future"
    );
    for waiter in slot.queue.values() {
        let request = host.sessions().request(waiter.session, waiter.seq);
        must!(
            request.is_some_and(Request::is_queued),
            "I2",
            "a waiter for {id} has no open session or no waiting request"
        );
    }
    Ok(())
}

/// Checks that no deadline was missed. A debug build also checks the sessions that the current log
/// entry has changed.
pub fn check_changed_sessions(host: &impl Host) -> Result<(), Broken> {
    let sessions = host.sessions();
    for session in sessions.touched.iter().filter_map(|id| sessions.get(*id)) {
        check_session(host, session)?;
    }
    check_deadlines(host)
}

/// Checks all open sessions, and that no deadline was missed.
pub fn check_sessions(host: &impl Host) -> Result<(), Broken> {
    for session in host.sessions().open_sessions() {
        check_session(host, session)?;
        let id = session.id;
        must!(
            !host.sessions().has_ended(id),
            "I2",
            "session {id} is both open and ended"
        );
    }
    check_deadlines(host)
}

fn check_deadlines(host: &impl Host) -> Result<(), Broken> {
    let now = host.time().cluster;
    let missed = host.sessions().next_deadline().is_some_and(|at| at <= now);
    must!(!missed, "I4", "a session is open after its deadline");
    let first = host.sessions().waiter_deadlines.first();
    let missed = first.is_some_and(|((at, _), _)| *at <= now);
    must!(!missed, "I4", "a request waits after its deadline");
    Ok(())
}

fn check_session(host: &impl Host, session: &Session) -> Result<(), Broken> {
    let id = session.id;
    match session.deadline {
        Some(deadline) => {
            must!(
                deadline > host.time().cluster,
                "I4",
                "session {id} is open after its deadline"
            );
            let listed = host.sessions().deadlines.contains(&(deadline, id));
            must!(
                listed,
                "I4",
                "the deadline of session {id} is not in the index"
            );
        }
        None => {
            must!(
                session.implicit && session.waiting.len() == 1,
                "I4",
                "session {id} has no deadline"
            );
        }
    }
    must!(
        !session.implicit || session.leases.len() + session.waiting.len() == 1,
        "I2",
        "implicit session {id} needs exactly one lease or waiting request"
    );
    let sorted = session.waiting.values().all(Request::is_queued)
        && !session.answered.values().any(Request::is_queued);
    must!(
        sorted,
        "I2",
        "session {id} mixes up waiting and answered requests"
    );
    let answered = session.answered.len();
    must!(
        answered <= host.settings().answers_kept_max,
        "I2",
        "session {id} keeps too many answers: {answered}"
    );
    for (token, invoice) in session.leases.iter() {
        let held = host.slot(invoice).and_then(Slot::lease);
        must!(
            held.is_some_and(|lease| lease.session == id && lease.token == *token),
            "I2",
            "session {id} lists a lease on {invoice} that it does not hold"
        );
    }
    Ok(())
}

/// Checks that no two leases have one token.
pub fn check_tokens<'a>(slots: impl Iterator<Item = &'a Slot>) -> Result<(), Broken> {
    let mut tokens = BTreeSet::new();
    for lease in slots.filter_map(Slot::lease) {
        let fresh = tokens.insert(lease.token);
        must!(fresh, "I3", "token {} belongs to two leases", lease.token);
    }
    Ok(())
}

/// Computes the table's indexes and digests from scratch. `slots` are all slots of the host.
pub fn check_table<'a>(
    table: &SessionTable,
    slots: impl Iterator<Item = &'a Slot>,
) -> Result<(), Broken> {
    let mut wanted = SessionTable::default();
    for slot in slots {
        if let Some(own) = slot.lease().and_then(|lease| lease.own) {
            wanted.count_ttl(own.ttl);
        }
        for (ticket, waiter) in slot.queue.iter() {
            wanted
                .waiter_deadlines
                .insert((waiter.deadline, *ticket), (waiter.session, waiter.seq));
        }
    }
    let mut waiting = 0;
    for session in table.open_sessions() {
        waiting += session.waiting.len();
        if let Some(deadline) = session.deadline {
            wanted.deadlines.insert((deadline, session.id), ());
            wanted.count_ttl(session.ttl);
        }
    }
    must!(
        waiting == wanted.waiter_count(),
        "I2",
        "sessions have {waiting} waiting requests, the queues have another number"
    );
    must!(
        table.ended.opened.is_consistent() && table.ended.implicit.is_consistent(),
        "I2",
        "the order or the index of ended sessions differs from the records"
    );
    must!(
        table.deadlines.iter().eq(wanted.deadlines.iter()),
        "I4",
        "the index of session deadlines differs from the records"
    );
    must!(
        table
            .waiter_deadlines
            .iter()
            .eq(wanted.waiter_deadlines.iter()),
        "I4",
        "the index of waiters differs from the records"
    );
    must!(
        table.ttls == wanted.ttls,
        "I4",
        "the counts of TTLs differ from the records"
    );
    must!(
        table.digest_sum() == fresh_digest_sum(table),
        "I7",
        "the state hash does not match the sessions"
    );
    Ok(())
}

fn fresh_digest_sum(table: &SessionTable) -> u128 {
    let mut scratch = Vec::new();
    let mut sum = 0_u128;
    for session in table.open_sessions() {
        sum = sum.wrapping_add(digest(Tag::Session, &session.hashed(), &mut scratch));
        for request in session.requests() {
            let hashed = request.hashed(session.id);
            sum = sum.wrapping_add(digest(Tag::Request, &hashed, &mut scratch));
        }
    }
    for ended in table.ended.values() {
        sum = sum.wrapping_add(digest(Tag::Ended, &ended, &mut scratch));
    }
    sum
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use billing_types::{ClusterTime, Seq, SessionId, TtlMs};

    use super::*;
    use crate::records::{Answer, RequestBody};

    /// Damages a session behind the table's back, and returns the invariant that notices.
    fn broken_by(damage: impl FnOnce(&mut Session)) -> Option<&'static str> {
        let id = SessionId::new([1; 16]);
        let mut table = SessionTable::default();
        table.insert(id, "ana".parse().unwrap(), TtlMs::MAX, false);
        table.extend(id, ClusterTime(0));
        table.keep_answer(id, Seq::FIRST, RequestBody::NeverSeen, Answer::Withdrawn, 9);
        table.rehash();
        damage(Arc::make_mut(table.open.get_mut(&id).unwrap()));
        check_table(&table, std::iter::empty())
            .err()
            .map(|broken| broken.rule)
    }

    #[test]
    fn a_session_that_differs_from_its_index_or_its_digest_is_found() {
        assert_eq!(broken_by(|_| {}), None);
        assert_eq!(
            broken_by(|session| session.deadline = Some(ClusterTime(7))),
            Some("I4")
        );
        assert_eq!(
            broken_by(|session| drop(session.answered.remove(&1))),
            Some("I7")
        );
    }
}
