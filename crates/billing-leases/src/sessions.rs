//! Opens, extends and ends sessions. The id of an ended session is refused for a time, so that a
//! delayed request cannot start it again.

use billing_types::rejection::invalid;
use billing_types::{AuditEvent, FencingToken, OpenSession, Rejection, Reply, SessionId};

use crate::host::Host;
use crate::leases::{LeaseEnd, end_lease_of_session};
use crate::records::EndedKind;
use crate::waiters;

/// Opens a session. A repeat with the same holder and TTL extends it. Refuses the id of an ended
/// session, and of an open one with other parameters. Also refuses a TTL above the cluster's limit,
/// and a new session while too many are open.
pub fn open_session(host: &mut impl Host, open: &OpenSession) -> Result<Reply, Rejection> {
    let session = open.session;
    if host.sessions().has_ended(session) {
        return Err(Rejection::SessionEnded { session });
    }
    if let Some(known) = host.sessions().get(session) {
        if known.holder != open.holder || known.ttl != open.ttl || known.implicit {
            return Err(invalid(
                "session_id",
                "an unused id: a session with another holder or ttl_ms is open under this one",
            ));
        }
    } else {
        let settings = host.settings();
        settings.check_ttl(Some(open.ttl))?;
        settings.check_session_bound(host.sessions())?;
        let now = host.time().cluster;
        let holder = open.holder.clone();
        let sessions = host.sessions_mut();
        sessions.insert(session, holder.clone(), open.ttl, false);
        sessions.extend(session, now);
        let event = AuditEvent::SessionOpened { session, holder };
        host.audit(event, None, FencingToken::NONE, None);
    }
    keep_alive(host, session)
}

/// Sets the session's deadline to now plus its TTL. Refuses a session that is not open.
pub fn keep_alive(host: &mut impl Host, id: SessionId) -> Result<Reply, Rejection> {
    let now = host.time().cluster;
    let sessions = host.sessions_mut();
    sessions.keep_alive(id, now);
    sessions
        .session_view(id, now)
        .map(Reply::Session)
        .ok_or_else(|| sessions.not_open(id))
}

/// Ends a session, its leases and its waiting requests at the client's request, and replies whether
/// it was open. Never fails: an unknown id counts as ended from now on.
pub fn close_session(host: &mut impl Host, session: SessionId) -> Reply {
    let now = host.time().cluster;
    let sessions = host.sessions_mut();
    let was_open = sessions.is_open(session);
    waiters::forget_absent(sessions, session);
    if was_open {
        let event = AuditEvent::SessionClosed { session };
        host.audit(event, None, FencingToken::NONE, None);
        end_session(host, session, &LeaseEnd::SessionClosed);
    } else if !sessions.has_ended(session) {
        // The request to open the session was lost or is delayed. If it arrives, it is refused.
        sessions.remember_ended(session, EndedKind::Opened, now);
    }
    Reply::SessionClosed { was_open }
}

/// Ends all waits, and then all sessions with their leases. Their holders are not told, so the host
/// must hold new grants back for the longest TTL.
pub fn end_all_sessions(host: &mut impl Host) {
    let mut ids: Vec<SessionId> = host
        .sessions()
        .open_sessions()
        .map(|open| open.id)
        .collect();
    ids.sort_unstable(); // The order is visible in the audit log.
    for id in &ids {
        waiters::leave_queues(host, *id);
    }
    for id in ids {
        end_session(host, id, &LeaseEnd::SessionClosed);
    }
}

/// Ends the session, its waiting requests and its leases, and remembers its id.
pub(crate) fn end_session(host: &mut impl Host, session: SessionId, how: &LeaseEnd) {
    waiters::leave_queues(host, session);
    let Some(open) = host.sessions_mut().get_mut(session) else {
        return;
    };
    let implicit = open.implicit;
    let leases = open.leases.clone();
    let mut token = FencingToken::NONE;
    for (held, id) in leases.iter() {
        token = *held;
        host.lend(id, |host, invoice| {
            end_lease_of_session(host, id, invoice, how)
        });
    }
    let kind = if implicit {
        EndedKind::Leased { token }
    } else {
        EndedKind::Opened
    };
    let now = host.time().cluster;
    host.sessions_mut().end(session, kind, now);
}
