//! Queues the requests for a leased invoice in their order of arrival. Grants no lease.
//!
//! A waiter gets one final answer, at its deadline at the latest. A waiter whose client has
//! disconnected is *absent*: it leaves the queue, and a repeat of its request returns to the same
//! place. A *ticket* is a waiter's number in the order of arrival.

use billing_types::{
    AcquireLease, Bound, FencingToken, InvoiceId, Rejection, Reply, Seq, SessionId, WithdrawWaiter,
    rule,
};

use crate::host::Host;
use crate::records::{Answer, EndedKind, QueuePlace, Request, RequestBody};
use crate::repeats::keep_answer;
use crate::session_table::SessionTable;
use crate::slot::{Slot, Waiter};

/// Refuses one more waiter if the invoice or the session has the maximum.
pub(crate) fn check_bounds(
    host: &impl Host,
    slot: &Slot,
    session: SessionId,
) -> Result<(), Rejection> {
    let settings = host.settings();
    Bound::WaitersPerInvoice.check(slot.waiter_count(), settings.waiters_per_invoice_max)?;
    let waiting = host
        .sessions()
        .get(session)
        .map_or(0, |open| open.waiting.len());
    Bound::WaitersPerSession.check(waiting, settings.waiters_per_session_max)
}

/// Adds a request to its invoice's queue: at the `place` that it had before it was absent, or else
/// at the end. Returns the answer that the caller must keep for it.
pub(crate) fn enqueue(
    host: &mut impl Host,
    acquire: &AcquireLease,
    place: Option<QueuePlace>,
) -> Answer {
    let now = host.time().cluster;
    let (session, seq) = acquire.requester.slot();
    let QueuePlace { deadline, ticket } = place.unwrap_or_else(|| {
        let ticket_last = host.counters().ticket_last;
        *ticket_last += 1;
        QueuePlace {
            deadline: now.plus(acquire.wait.get()),
            ticket: *ticket_last,
        }
    });
    // The client's node repeats the request within each TTL, or the waiter becomes absent. Without
    // this deadline, ten waiters of a crashed node would get the lease in turn, and hold up the
    // queue for ten TTLs.
    if host
        .sessions()
        .get(session)
        .is_some_and(|open| open.implicit)
        && host.settings().has_absent_waiters
        && rule!(GoneWaitersLeaveQueue)
    {
        host.sessions_mut().extend(session, now);
    }
    let waiter = Waiter {
        session,
        seq,
        ttl: acquire.requester.ttl(),
        deadline,
    };
    host.lend(&acquire.invoice, |_, held| {
        held.as_mut().queue.insert(ticket, waiter)
    });
    host.sessions_mut()
        .waiter_deadlines
        .insert((deadline, ticket), (session, seq));
    Answer::Queued { deadline, ticket }
}

/// Returns the first waiter, or None if the invoice is leased or has no waiter.
pub(crate) fn next_waiter(host: &impl Host, id: &InvoiceId) -> Option<Waiter> {
    let slot = host.slot(id).filter(|free| free.lease().is_none())?;
    let first = if rule!(FirstWaiterServedFirst) {
        slot.queue.first()
    } else {
        slot.queue.iter().last()
    };
    first.map(|(_, waiter)| waiter.clone())
}

/// Removes a waiter from its queue, and returns its invoice and its place. The caller must then
/// replace the answer `Queued` of its request. Returns None if the request is not queued.
pub(crate) fn leave_queue(
    host: &mut impl Host,
    session: SessionId,
    seq: Seq,
) -> Option<(InvoiceId, QueuePlace)> {
    let request = host.sessions().request(session, seq)?;
    let (&Answer::Queued { deadline, ticket }, RequestBody::Acquire { invoice, .. }) =
        (&request.answer, &request.body)
    else {
        return None;
    };
    let invoice = invoice.clone();
    host.sessions_mut()
        .waiter_deadlines
        .remove(&(deadline, ticket));
    host.lend(&invoice, |_, held| held.as_mut().queue.remove(&ticket));
    Some((invoice, QueuePlace { deadline, ticket }))
}

/// Takes a request whose call was cancelled out of its queue. The waiter becomes absent and can
/// return. Old logs withdraw it for good.
pub fn withdraw_waiter(host: &mut impl Host, command: &WithdrawWaiter) -> Reply {
    let WithdrawWaiter { session, seq } = *command;
    let was_waiting = host
        .sessions()
        .request(session, seq)
        .is_some_and(Request::is_queued);
    if host.settings().has_absent_waiters && rule!(RepeatedWaitGoesOn) {
        mark_absent(host, session, seq);
    } else {
        withdraw(host, session, seq);
    }
    Reply::WaiterWithdrawn { was_waiting }
}

/// Takes a waiter out of its queue and remembers its place. A client may still wait on another copy
/// of the request: the answer `Queued` tells that client's node to repeat the request.
pub(crate) fn mark_absent(host: &mut impl Host, session: SessionId, seq: Seq) {
    if let Some((_, place)) = leave_queue(host, session, seq) {
        host.sessions_mut()
            .answer_waiter(session, seq, Ok(Reply::Queued));
        end_wait(host, session, seq, Answer::Absent(place));
    }
}

/// Returns the former place in the queue if this request is that of an absent waiter. The caller
/// must then store another answer for the request.
pub(crate) fn take_place_of_absent(
    sessions: &mut SessionTable,
    session: SessionId,
    seq: Seq,
) -> Option<QueuePlace> {
    match sessions
        .request(session, seq)
        .map(|request| &request.answer)
    {
        Some(Answer::Absent(place)) => Some(*place),
        Some(_) | None => forget_absent(sessions, session),
    }
}

/// Forgets the implicit session of an absent waiter, and returns the waiter's place in the queue.
/// Returns None, and changes nothing, for any other id.
pub(crate) fn forget_absent(sessions: &mut SessionTable, id: SessionId) -> Option<QueuePlace> {
    let EndedKind::Absent(place) = sessions.ended.get(&id)?.how else {
        return None;
    };
    sessions.forget_ended(id);
    Some(place)
}

/// Removes a waiter from its queue for good. The request and each repeat of it get `LeaseEnded`.
pub(crate) fn withdraw(host: &mut impl Host, session: SessionId, seq: Seq) {
    if let Some((invoice, _)) = leave_queue(host, session, seq) {
        let token = FencingToken::NONE;
        let refused = Rejection::LeaseEnded { invoice, token };
        host.sessions_mut()
            .answer_waiter(session, seq, Err(refused));
        end_wait(host, session, seq, Answer::Withdrawn);
    }
}

/// Empties all queues, for a simulation that has switched a rule off.
#[doc(hidden)]
pub fn withdraw_all_waiters(host: &mut impl Host) {
    let waiting = host.sessions().waiter_deadlines.clone();
    for &(session, seq) in waiting.values() {
        withdraw(host, session, seq);
    }
}

/// Removes the requests of an ending session from their queues, and answers each with
/// `SessionEnded`.
pub(crate) fn leave_queues(host: &mut impl Host, session: SessionId) {
    let Some(waiting) = host
        .sessions()
        .get(session)
        .map(|open| open.waiting.clone())
    else {
        return;
    };
    for request in waiting.values() {
        leave_queue(host, session, request.seq);
        replace_answer(host, session, request.seq, Answer::Withdrawn);
        let ended = Rejection::SessionEnded { session };
        host.sessions_mut()
            .answer_waiter(session, request.seq, Err(ended));
    }
}

/// Removes a waiter whose deadline has passed from its queue, and answers it with `HeldByOther`.
pub(crate) fn time_out(host: &mut impl Host, session: SessionId, seq: Seq) {
    if let Some((id, _)) = leave_queue(host, session, seq)
        && let Some(held) = host.slot(&id)
    {
        let refused = host
            .sessions()
            .held_by_other(&id, held, host.time().cluster);
        refuse(host, session, seq, refused);
    }
}

/// Refuses a request that was removed from its queue. A repeat gets the same answer.
pub(crate) fn refuse(host: &mut impl Host, session: SessionId, seq: Seq, refused: Rejection) {
    end_wait(
        host,
        session,
        seq,
        Answer::Refused(Box::new(refused.clone())),
    );
    host.sessions_mut()
        .answer_waiter(session, seq, Err(refused));
}

/// Keeps the answer to a request that has left its queue without the lease. An implicit session
/// ends with its request.
fn end_wait(host: &mut impl Host, session: SessionId, seq: Seq, answer: Answer) {
    if host
        .sessions()
        .get(session)
        .is_none_or(|open| !open.implicit)
    {
        return replace_answer(host, session, seq, answer);
    }
    let how = match answer {
        Answer::Refused(refused) => EndedKind::Refused(refused),
        Answer::Absent(place) => EndedKind::Absent(place),
        Answer::Withdrawn
        | Answer::Queued { .. }
        | Answer::Granted { .. }
        | Answer::Claimed { .. } => EndedKind::Leased {
            token: FencingToken::NONE,
        },
    };
    let now = host.time().cluster;
    host.sessions_mut().end(session, how, now);
}

/// Keeps another answer for a request that has waited.
pub(crate) fn replace_answer(host: &mut impl Host, session: SessionId, seq: Seq, answer: Answer) {
    if let Some(request) = host.sessions().request(session, seq) {
        let body = request.body.clone();
        keep_answer(host, session, seq, body, answer);
    }
}
