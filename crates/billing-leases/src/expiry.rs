//! Ends the waits and sessions whose deadline has passed. Time ends no attempt.

use billing_types::limits::IMPLICIT_REMEMBERED_MS;
use billing_types::{AuditEvent, FencingToken, Seq, rule};

use crate::host::Host;
use crate::leases::LeaseEnd;
use crate::sessions::end_session;
use crate::waiters;

/// Ends the waiters whose deadline has passed, and then such sessions with their leases. A waiter
/// without a session of its own only becomes absent when its TTL is over.
pub fn expire(host: &mut impl Host) {
    let now = host.time().cluster;
    while let Some((&(deadline, _), &(session, seq))) = host.sessions().waiter_deadlines.first()
        && deadline <= now
    {
        waiters::time_out(host, session, seq);
    }
    let due = if rule!(SessionsLastTheirTtl) {
        now
    } else {
        now.plus(1_000)
    };
    while let Some((&(deadline, session), ())) = host.sessions().deadlines.first()
        && deadline <= due
    {
        if host.sessions().is_implicit_waiter(session) {
            waiters::mark_absent(host, session, Seq::FIRST);
        } else {
            let event = AuditEvent::SessionExpired { session };
            host.audit(event, None, FencingToken::NONE, None);
            end_session(host, session, &LeaseEnd::SessionExpired);
        }
    }
}

/// Forgets the ids of implicit sessions 10 minutes after their end. Also forgets the oldest ids of
/// each kind of session if there are too many.
pub fn prune_ended_sessions(host: &mut impl Host) {
    let now = host.time().cluster;
    let max = host.settings().sessions_ended_max;
    let sessions = host.sessions_mut();
    while let Some(oldest) = sessions.ended.implicit.oldest()
        && (oldest.at.plus(IMPLICIT_REMEMBERED_MS) <= now || sessions.ended.implicit.len() > max)
    {
        sessions.forget_ended(oldest.id);
    }
    while sessions.ended.opened.len() > max
        && let Some(oldest) = sessions.ended.opened.oldest()
    {
        sessions.forget_ended(oldest.id);
    }
}
