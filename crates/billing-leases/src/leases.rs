//! Grants, renews and ends leases. A client without a session gets an *implicit* one, which ends
//! with its only lease.

use billing_types::{
    AcquireLease, AuditEvent, Bound, ClaimInvoices, Evidence, FencingToken, HolderId, InvoiceId,
    LeaseView, Leased, Rejection, ReleaseLease, RenewLease, Reply, Requester, Seq, SessionId,
    TtlMs, rule,
};

use crate::host::Host;
use crate::host::SlotHost;
use crate::records::{Answer, EndedKind, RequestBody};
use crate::repeats::{implicit_answer, keep_answer, session_answer};
use crate::slot::{Lease, OwnTtl};
use crate::waiters;

/// Grants the lease on an invoice if it is free. If it is held, queues a request that may wait, and
/// refuses any other. Also refuses an invoice that the host does not let clients lease.
///
/// A repeat of the request gets the same lease or refusal, or `LeaseEnded`, and no second lease.
pub fn acquire(host: &mut impl Host, acquire: &AcquireLease) -> Result<Reply, Rejection> {
    let id = &acquire.invoice;
    let now = host.time().cluster;
    let (session, seq) = acquire.requester.slot();
    let ttl = acquire.requester.ttl();
    host.settings().check_ttl(ttl)?;
    let body = RequestBody::Acquire {
        invoice: id.clone(),
        wait: acquire.wait,
        ttl,
    };
    if let Some(reply) = reply_to_repeat(host, acquire, &body)? {
        return Ok(reply);
    }
    let place = waiters::take_place_of_absent(host.sessions_mut(), session, seq);
    let may_wait = match place {
        Some(place) => place.deadline > now,
        None => acquire.wait.get() > 0,
    };
    let availability = match availability(host, id, session, may_wait) {
        Ok(availability) => availability,
        Err(refused) => {
            let kept = Box::new(refused.clone());
            match &acquire.requester {
                Requester::Session { .. } => {
                    keep_answer(host, session, seq, body, Answer::Refused(kept));
                }
                Requester::Implicit { .. } => {
                    host.sessions_mut()
                        .remember_ended(session, EndedKind::Refused(kept), now);
                }
            }
            return Err(refused);
        }
    };
    if let Requester::Implicit { holder, ttl, .. } = &acquire.requester {
        host.sessions_mut()
            .insert(session, holder.clone(), *ttl, true);
    }
    match availability {
        Availability::Free => {
            let token = grant(host, id, session, ttl);
            keep_answer(host, session, seq, body, Answer::Granted { token });
            leased_reply(host, id, token)
        }
        Availability::Held => {
            let queued = waiters::enqueue(host, acquire, place);
            keep_answer(host, session, seq, body, queued);
            Ok(Reply::Queued)
        }
    }
}

/// Answers a request that was answered before. Returns None for a new request, and for that of an
/// absent waiter.
fn reply_to_repeat(
    host: &mut impl Host,
    acquire: &AcquireLease,
    body: &RequestBody,
) -> Result<Option<Reply>, Rejection> {
    let id = &acquire.invoice;
    let (session, seq) = acquire.requester.slot();
    let kept = match &acquire.requester {
        Requester::Session { done_below, .. } => {
            session_answer(host.sessions_mut(), session, seq, *done_below, body)?
        }
        Requester::Implicit { holder, .. } => implicit_answer(host, session, holder, id, body)?,
    };
    match kept {
        None | Some(Answer::Absent(_)) => Ok(None),
        Some(Answer::Queued { .. }) => {
            if host.sessions().is_implicit_waiter(session) {
                let now = host.time().cluster;
                host.sessions_mut().keep_alive(session, now);
            }
            Ok(Some(Reply::Queued))
        }
        Some(Answer::Granted { token }) => match leased_reply(host, id, token) {
            Err(_) if !rule!(RepeatedAcquireChecksLease) => {
                Ok(sabotaged_reply(host, id, token, session))
            }
            reply => reply.map(Some),
        },
        Some(Answer::Refused(refused)) => Err(refresh_refusal(host, *refused)),
        Some(Answer::Withdrawn) => Err(lease_ended(id, FencingToken::NONE)),
        Some(Answer::Claimed { .. }) => Err(Rejection::SeqReused { seq }),
    }
}

/// Lowers the time left in a kept `HeldByOther` refusal to what that holder has left now.
fn refresh_refusal(host: &impl Host, mut refused: Rejection) -> Rejection {
    if let Rejection::HeldByOther {
        invoice,
        holder,
        expires_in_ms,
    } = &mut refused
        && host.settings().has_aged_refusals
    {
        let lease = lease_view(host, invoice).filter(|lease| lease.holder == *holder);
        *expires_in_ms = lease.map_or(0, |lease| lease.expires_in_ms.min(*expires_in_ms));
    }
    refused
}

/// Whether a request gets the lease now or has to wait.
enum Availability {
    Free,
    Held,
}

/// Decides whether the request gets the lease now or waits for it, and refuses it otherwise. An
/// implicit `session` is not open yet.
fn availability(
    host: &impl Host,
    id: &InvoiceId,
    session: SessionId,
    may_wait: bool,
) -> Result<Availability, Rejection> {
    let now = host.time().cluster;
    host.settings().check_grants_allowed(now)?;
    host.check_leasable(id)?;
    let Some(held) = host.slot(id).filter(|slot| slot.lease().is_some()) else {
        leases_left(host, session)?;
        return Ok(Availability::Free);
    };
    if !may_wait {
        return Err(host.sessions().held_by_other(id, held, now));
    }
    waiters::check_bounds(host, held, session)?;
    Ok(Availability::Held)
}

/// Returns how many more leases the session may hold. Refuses if it holds the maximum.
fn leases_left(host: &impl Host, session: SessionId) -> Result<usize, Rejection> {
    let held = host
        .sessions()
        .get(session)
        .map_or(0, |open| open.leases.len());
    let max = host.settings().leases_per_session_max;
    Bound::LeasesPerSession.check(held, max)?;
    Ok(max - held)
}

/// Grants the lease on an invoice to a session, and returns the new fencing token. Every lease
/// begins here.
///
/// `ttl` is the lease's own TTL. A lease of an implicit session has none: the session's TTL starts
/// now. If the session is not open, nothing changes and the result is [`FencingToken::NONE`].
///
/// # Panics
/// If the invoice is leased already, or the host refuses it. The caller must check both.
fn grant(
    host: &mut impl Host,
    id: &InvoiceId,
    session: SessionId,
    ttl: Option<TtlMs>,
) -> FencingToken {
    assert!(host.check_leasable(id).is_ok(), "{id} cannot be leased");
    let now = host.time();
    let token = FencingToken(host.counters().token_last.0 + 1);
    let sessions = host.sessions_mut();
    let Some(open) = sessions.get_mut(session) else {
        return FencingToken::NONE;
    };
    open.leases.insert(token, id.clone());
    let holder = open.holder.clone();
    let mut own = None;
    if open.implicit {
        sessions.extend(session, now.cluster);
    } else if let Some(ttl) = ttl {
        sessions.count_ttl(ttl);
        let deadline = now.cluster.plus(ttl.get());
        own = Some(OwnTtl { ttl, deadline });
    }
    let lease = Lease {
        token,
        session,
        granted_at: now.cluster,
        granted_wall: now.wall,
        own,
    };
    host.lend(id, |_, invoice| invoice.as_mut().grant(lease));
    *host.counters().token_last = token;
    host.audit(
        AuditEvent::Acquired { session, holder },
        Some(id),
        token,
        None,
    );
    token
}

/// Passes a free invoice to its first waiter. Refuses the waiters if the invoice cannot be leased
/// any more, and one whose session has too many leases.
pub fn serve_waiters(host: &mut impl Host, id: &InvoiceId) {
    while let Some(waiter) = waiters::next_waiter(host, id) {
        let session = waiter.session;
        let seq = waiter.seq;
        waiters::leave_queue(host, session, seq);
        let allowed = host
            .check_leasable(id)
            .and_then(|()| leases_left(host, session));
        if let Err(refused) = allowed {
            waiters::refuse(host, session, seq, refused);
            continue;
        }
        let token = grant(host, id, session, waiter.ttl);
        waiters::replace_answer(host, session, seq, Answer::Granted { token });
        let granted = leased_reply(host, id, token);
        host.sessions_mut().answer_waiter(session, seq, granted);
    }
}

/// The leases of a claim.
pub enum Claim {
    Granted(Vec<(InvoiceId, FencingToken)>),
    /// An earlier copy of the request has got these. Some may have ended since.
    Repeated(Vec<(InvoiceId, FencingToken)>),
}

/// Leases several invoices to a session in one request. `choose` names at most the given number of
/// free invoices that may be leased, or refuses. A repeat gets no new lease.
pub fn claim<H: Host>(
    host: &mut H,
    claim: &ClaimInvoices,
    choose: impl FnOnce(&H, usize) -> Result<Vec<InvoiceId>, Rejection>,
) -> Result<Claim, Rejection> {
    let ClaimInvoices {
        session,
        seq,
        done_below,
        max,
    } = *claim;
    let body = RequestBody::Claim { max };
    match session_answer(host.sessions_mut(), session, seq, done_below, &body)? {
        None => {}
        Some(Answer::Claimed { leases }) => return Ok(Claim::Repeated(leases)),
        Some(Answer::Refused(refused)) => return Err(*refused),
        Some(Answer::Withdrawn) => return Err(Rejection::ClaimEnded { seq }),
        Some(Answer::Queued { .. } | Answer::Granted { .. } | Answer::Absent(_)) => {
            return Err(Rejection::SeqReused { seq });
        }
    }
    let chosen = host
        .settings()
        .check_grants_allowed(host.time().cluster)
        .and_then(|()| leases_left(host, session))
        .and_then(|left| choose(host, left.min(max.get().into())));
    let ids = match chosen {
        Ok(ids) => ids,
        Err(refused) => {
            let kept = Answer::Refused(Box::new(refused.clone()));
            keep_answer(host, session, seq, body, kept);
            return Err(refused);
        }
    };
    let mut leases = Vec::with_capacity(ids.len());
    for id in ids {
        let token = grant(host, &id, session, None);
        leases.push((id, token));
    }
    if rule!(RepeatedClaimGetsSameReply) {
        let leases = leases.clone();
        keep_answer(host, session, seq, body, Answer::Claimed { leases });
    }
    Ok(Claim::Granted(leases))
}

/// Restarts the TTL of a lease, or of its implicit session. A lease without a TTL of its own stays
/// as it is, unless the request names one. A TTL in the request replaces the present one. Refuses a
/// token that does not hold the lease, and a TTL above the cluster's limit.
pub fn renew(host: &mut impl Host, renew: &RenewLease) -> Result<Reply, Rejection> {
    let id = &renew.invoice;
    let now = host.time().cluster;
    let ended = || lease_ended(id, renew.token);
    host.settings().check_ttl(renew.ttl)?;
    host.slot(id).ok_or_else(ended)?;
    host.lend(id, |host, invoice| {
        invoice.as_ref().check_token(id, renew.token)?;
        let Lease { session, own, .. } = *invoice.as_ref().lease().ok_or_else(ended)?;
        let sessions = host.sessions_mut();
        if sessions.get(session).ok_or_else(ended)?.implicit {
            if let Some(ttl) = renew.ttl {
                let open = sessions.get_mut(session).ok_or_else(ended)?;
                let before = std::mem::replace(&mut open.ttl, ttl);
                sessions.discount_ttl(before);
                sessions.count_ttl(ttl);
            }
            sessions.extend(session, now);
        } else if let Some(ttl) = renew.ttl.or(own.map(|own| own.ttl)) {
            if let Some(own) = own {
                sessions.discount_ttl(own.ttl);
            }
            sessions.count_ttl(ttl);
            let deadline = now.plus(ttl.get());
            invoice.as_mut().renew(OwnTtl { ttl, deadline });
        }
        sessions
            .lease_view(id, invoice.as_ref(), now)
            .map(Reply::Renewed)
            .ok_or_else(ended)
    })
}

/// Ends a lease at its holder's request. A release with an old token succeeds and changes nothing,
/// so a client can repeat it.
pub fn release(host: &mut impl Host, release: &ReleaseLease) -> Result<Reply, Rejection> {
    let was_current = match release {
        ReleaseLease::ByToken { invoice, token } => release_if_current(host, invoice, *token),
        ReleaseLease::BySeq { session, seq } => release_by_seq(host, *session, *seq)?,
    };
    Ok(Reply::Released { was_current })
}

/// Gives up the grant of the request `seq`: a lease, the leases of a claim, or a place in a queue.
/// If the request has not arrived yet, it is refused when it does. Returns whether a lease has
/// ended.
fn release_by_seq(host: &mut impl Host, id: SessionId, seq: Seq) -> Result<bool, Rejection> {
    let now = host.time().cluster;
    let sessions = host.sessions_mut();
    let Some(session) = sessions.get(id) else {
        if seq == Seq::FIRST {
            // This may be the id of an acquire without a session that has not arrived yet.
            waiters::forget_absent(sessions, id);
            sessions.use_up(id, now);
        } else if !sessions.has_ended(id) {
            return Err(Rejection::SessionNotFound { session: id });
        }
        return Ok(false);
    };
    let Some(request) = session.request(seq) else {
        if seq.get() >= session.floor {
            keep_answer(host, id, seq, RequestBody::NeverSeen, Answer::Withdrawn);
        }
        return Ok(false);
    };
    let mut was_current = false;
    match (request.answer.clone(), request.body.clone()) {
        (Answer::Queued { .. }, _) => waiters::withdraw(host, id, seq),
        (Answer::Absent(_), body) => keep_answer(host, id, seq, body, Answer::Withdrawn),
        (Answer::Granted { token }, RequestBody::Acquire { invoice, .. }) => {
            was_current = release_if_current(host, &invoice, token);
        }
        (Answer::Claimed { leases }, _) => {
            for (invoice, token) in leases {
                was_current |= release_if_current(host, &invoice, token);
            }
        }
        (Answer::Granted { .. }, RequestBody::Claim { .. } | RequestBody::NeverSeen)
        | (Answer::Refused(_) | Answer::Withdrawn, _) => {}
    }
    Ok(was_current)
}

/// Ends the lease if `token` holds it, and returns whether it did.
fn release_if_current(host: &mut impl Host, id: &InvoiceId, token: FencingToken) -> bool {
    if host.slot(id).is_none() {
        return false;
    }
    host.lend(id, |host, invoice| {
        let holds = |lease: &Lease| lease.token == token || !rule!(TokenCheckedAtRelease);
        let is_current = invoice.as_ref().lease().is_some_and(holds);
        if is_current {
            end_lease(host, id, invoice, &LeaseEnd::Released);
        }
        is_current
    })
}

/// Why a lease ends.
pub enum LeaseEnd {
    SessionExpired,
    SessionClosed,
    OwnTtlExpired,
    Released,
    Forced(Evidence),
    /// Ended by a command that has its own audit record: a settlement, a cancellation or an
    /// operator's decision.
    ByCommand,
}

impl LeaseEnd {
    /// Returns the audit event for a lease that ends for this reason.
    fn audit_event(&self, session: SessionId, holder: HolderId) -> AuditEvent {
        match self {
            Self::SessionExpired | Self::SessionClosed => {
                AuditEvent::SessionLost { session, holder }
            }
            Self::OwnTtlExpired => AuditEvent::LeaseExpired { holder },
            Self::Released => AuditEvent::Released { holder },
            Self::Forced(reason) => AuditEvent::ForceReleased {
                reason: reason.clone(),
                holder,
            },
            Self::ByCommand => AuditEvent::LeaseEnded { holder },
        }
    }
}

/// Ends the invoice's lease, if any. An implicit session ends with its lease. An unresolved attempt
/// stays.
pub fn end_lease<H: SlotHost>(
    host: &mut H,
    id: &InvoiceId,
    invoice: &mut H::Invoice,
    how: &LeaseEnd,
) {
    let Some(Lease { session, token, .. }) = end_lease_of_session(host, id, invoice, how) else {
        return;
    };
    let now = host.time().cluster;
    let sessions = host.sessions_mut();
    if sessions.get(session).is_some_and(|open| open.implicit) {
        sessions.end(session, EndedKind::Leased { token }, now);
    }
}

/// Ends the invoice's lease and returns it, but leaves its session open. Every lease ends here.
pub(crate) fn end_lease_of_session<H: SlotHost>(
    host: &mut H,
    id: &InvoiceId,
    invoice: &mut H::Invoice,
    how: &LeaseEnd,
) -> Option<Lease> {
    let has_expired = matches!(how, LeaseEnd::SessionExpired | LeaseEnd::OwnTtlExpired);
    let slot = invoice.as_mut();
    let lease = slot.take_lease(has_expired, host.time().cluster)?;
    let attempt = slot.unresolved_attempt().map(|attempt| attempt.number);
    let sessions = host.sessions_mut();
    if let Some(own) = lease.own {
        sessions.discount_ttl(own.ttl);
    }
    if let Some(session) = sessions.get_mut(lease.session) {
        session.leases.remove(&lease.token);
        let event = how.audit_event(lease.session, session.holder.clone());
        host.audit(event, Some(id), lease.token, attempt);
    }
    host.lease_ended(invoice);
    Some(lease)
}

/// Returns the lease and the unresolved attempt to the holder of `token`, or `LeaseEnded` if that
/// token does not hold the lease.
fn leased_reply(host: &impl Host, id: &InvoiceId, token: FencingToken) -> Result<Reply, Rejection> {
    let lease = lease_view(host, id)
        .filter(|lease| lease.token == token)
        .ok_or_else(|| lease_ended(id, token))?;
    Ok(Reply::Leased(Leased {
        lease,
        open_attempt: host.unresolved_view(id).map(Box::new),
    }))
}

fn lease_view(host: &impl Host, id: &InvoiceId) -> Option<LeaseView> {
    host.sessions()
        .lease_view(id, host.slot(id)?, host.time().cluster)
}

fn lease_ended(id: &InvoiceId, token: FencingToken) -> Rejection {
    Rejection::LeaseEnded {
        invoice: id.clone(),
        token,
    }
}

/// Shows an ended lease as held, for a simulation that has switched a rule off.
fn sabotaged_reply(
    host: &impl Host,
    id: &InvoiceId,
    token: FencingToken,
    session: SessionId,
) -> Option<Reply> {
    let open = host.sessions().get(session)?;
    Some(Reply::Leased(Leased {
        lease: LeaseView {
            invoice: id.clone(),
            token,
            holder: open.holder.clone(),
            session,
            expires_in_ms: open.ttl.get(),
        },
        open_attempt: None,
    }))
}
