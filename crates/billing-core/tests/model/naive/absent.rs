//! The lease rules that release 4 has added: a waiter whose caller is gone keeps its place outside
//! the queue, and a repeated refusal names no more time than the holder has left.

use billing_core::*;

use super::{Answer, LeaseEnd, Model, QueuePlace, RequestState};

impl Model {
    /// Takes a waiter out of its queue and keeps its place. False: the request does not wait.
    pub fn mark_absent(&mut self, id: SessionId, seq: Seq) -> bool {
        let taken = self.take_waiters(|waiter| waiter.session == id && waiter.seq == seq);
        let Some((_, waiter)) = taken.first() else {
            return false;
        };
        // This answer tells a caller that is still there to repeat its request.
        self.end_wait(
            id,
            seq,
            Ok(Reply::Queued),
            RequestState::Absent(waiter.place),
        );
        if self.sessions[&id].implicit {
            self.end_session(id, LeaseEnd::Ended);
        }
        true
    }

    /// The place of this request, if it is an absent waiter.
    pub fn place_of_absent(&self, id: SessionId, seq: Seq) -> Option<QueuePlace> {
        let answer: &Answer = match self.sessions.get(&id) {
            Some(session) => session.answers.get(&seq.get())?,
            None if seq == Seq::FIRST => self.ended.get(&id)?.answer.as_ref()?,
            None => return None,
        };
        match answer.state {
            RequestState::Absent(place) => Some(place),
            _ => None,
        }
    }

    /// A kept refusal as a repeat of its request gets it. HeldByOther names the time that the same
    /// holder has left, if that is less, and 0 once that holder has no lease.
    pub fn aged(&self, refusal: &Rejection) -> Rejection {
        let Rejection::HeldByOther {
            invoice,
            holder,
            expires_in_ms,
        } = refusal
        else {
            return refusal.clone();
        };
        if self.release < 4 {
            return refusal.clone();
        }
        let lease = self
            .invoices
            .get(invoice)
            .and_then(|held| held.lease.as_ref());
        let left = match lease {
            Some(lease) if self.sessions[&lease.session].holder == *holder => {
                self.expires_in(lease)
            }
            Some(_) | None => 0,
        };
        if left == 0 {
            self.count("a repeated refusal names no time");
        } else if left < *expires_in_ms {
            self.count("a repeated refusal names less time");
        }
        Rejection::HeldByOther {
            invoice: invoice.clone(),
            holder: holder.clone(),
            expires_in_ms: left.min(*expires_in_ms),
        }
    }
}
