//! Keeps the answer to each request, and finds it when the client repeats that request.
//!
//! A session numbers its requests with `seq`. An implicit session has one request, and the id of
//! that request is the session's id.

use billing_types::rejection::invalid;
use billing_types::{HolderId, InvoiceId, Rejection, Seq, SessionId};

use crate::host::Host;
use crate::records::{Answer, EndedKind, RequestBody};
use crate::session_table::SessionTable;

/// Stores the answer to request `seq`, for a repeat of that request.
pub(crate) fn keep_answer(
    host: &mut impl Host,
    id: SessionId,
    seq: Seq,
    body: RequestBody,
    answer: Answer,
) {
    let kept_max = host.settings().answers_kept_max;
    host.sessions_mut()
        .keep_answer(id, seq, body, answer, kept_max);
}

/// Returns the answer to an earlier copy of a session's request, or None if the request is new.
/// Refuses a wrong session or `seq`.
///
/// Also drops the kept answers below `done_below`, which the client needs no more.
pub(crate) fn session_answer(
    sessions: &mut SessionTable,
    id: SessionId,
    seq: Seq,
    done_below: u64,
    body: &RequestBody,
) -> Result<Option<Answer>, Rejection> {
    let floor = match sessions.get(id) {
        Some(session) if !session.implicit => session.floor,
        Some(_) | None => return Err(sessions.not_open(id)),
    };
    if done_below > seq.get() {
        return Err(invalid("done_below", "no more than the request's own seq"));
    }
    if done_below > floor {
        sessions.raise_floor(id, done_below);
    }
    kept_answer(sessions, id, seq, body)
}

/// Like [`session_answer`], for a client without a session. Refuses a new request if no further
/// session may open.
pub(crate) fn implicit_answer(
    host: &impl Host,
    id: SessionId,
    holder: &HolderId,
    invoice: &InvoiceId,
    body: &RequestBody,
) -> Result<Option<Answer>, Rejection> {
    let sessions = host.sessions();
    match sessions.ended.get(&id).map(|ended| ended.how) {
        Some(EndedKind::Opened) => return Err(Rejection::SessionEnded { session: id }),
        Some(EndedKind::Leased { token }) => {
            let invoice = invoice.clone();
            return Err(Rejection::LeaseEnded { invoice, token });
        }
        Some(EndedKind::Refused(refused)) => return Ok(Some(Answer::Refused(refused))),
        Some(EndedKind::Absent(_)) | None => {}
    }
    let Some(open) = sessions.get(id) else {
        host.settings().check_session_bound(sessions)?;
        return Ok(None);
    };
    if !open.implicit {
        return Err(invalid(
            "request_id",
            "an unused id: a session is open under this one",
        ));
    }
    let reused = Rejection::SeqReused { seq: Seq::FIRST };
    if open.holder != *holder {
        return Err(reused);
    }
    kept_answer(sessions, id, Seq::FIRST, body)?
        .ok_or(reused)
        .map(Some)
}

/// Returns the answer that the session keeps for `seq`. Refuses a `seq` that another request has
/// used, or whose answer was dropped.
fn kept_answer(
    sessions: &SessionTable,
    id: SessionId,
    seq: Seq,
    body: &RequestBody,
) -> Result<Option<Answer>, Rejection> {
    let session = sessions.get(id).ok_or_else(|| sessions.not_open(id))?;
    match session.request(seq) {
        None if seq.get() < session.floor => Err(Rejection::SeqBelow {
            seq,
            done_below: session.floor,
        }),
        None => Ok(None),
        Some(request) if request.body == *body || request.body == RequestBody::NeverSeen => {
            Ok(Some(request.answer.clone()))
        }
        Some(_) => Err(Rejection::SeqReused { seq }),
    }
}
