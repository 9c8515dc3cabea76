//! Queues the requests for a leased invoice, and grants the lease to them in order of arrival.
//!
//! A waiter gets one final answer, at its deadline at the latest. A waiter whose client has
//! disconnected is *absent*: it leaves the queue, and a retry of its request returns to the same
//! place. An *implicit* session is one that the ledger opens for a single request of a client
//! without a session. A *ticket* is a waiter's number in the order of arrival.

use super::leases::LeaseEnd;
use crate::command::WithdrawWaiter;
use crate::ids::{FencingToken, InvoiceId, Seq, SessionId};
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{
    Answer, EndedKind, Invoice, Phase, QueuePlace, Request, RequestBody, Waiter,
};
use crate::rejection::{Bound, Rejection};
use crate::reply::{Reply, ReviewReason, WaiterAnswer};
use crate::rule;

impl Ledger {
    /// Refuses one more waiter if the invoice or the session has the maximum.
    pub(super) fn check_waiter_bounds(
        &self,
        invoice: &Invoice,
        session: SessionId,
    ) -> Result<(), Rejection> {
        let queued = invoice.queue.len();
        Bound::WaitersPerInvoice.check(queued, self.config.waiters_per_invoice_max)?;
        let waiting = self.session(session).map_or(0, |open| open.waiting.len());
        Bound::WaitersPerSession.check(waiting, self.config.waiters_per_session_max)
    }

    /// Adds a request to its invoice's queue: at the `place` that it had before it was absent, or
    /// else at the end. Keeps the answer `Queued` for a retry, and returns it. From release 4 on,
    /// also starts the TTL of an implicit session.
    pub(super) fn enqueue(
        &mut self,
        session: SessionId,
        seq: Seq,
        body: RequestBody,
        place: Option<QueuePlace>,
    ) -> Reply {
        if let RequestBody::Acquire { invoice, wait, ttl } = &body {
            let now = self.scalars.now;
            let QueuePlace { deadline, ticket } = place.unwrap_or_else(|| {
                self.scalars.ticket_last += 1;
                QueuePlace {
                    deadline: now.plus(wait.get()),
                    ticket: self.scalars.ticket_last,
                }
            });
            // The client's node repeats the request within each TTL, or the waiter becomes absent.
            // Without this deadline, ten waiters of a crashed node would get the lease in turn, and
            // hold up the queue for ten TTLs.
            if let Some(open) = self.session(session)
                && open.implicit
                && self.has(Addition::AbsentWaiters)
                && rule!(GoneWaitersLeaveQueue)
            {
                self.set_deadline(session, now.plus(open.ttl.get()));
            }
            let waiter = Waiter {
                session,
                seq,
                ttl: *ttl,
                deadline,
            };
            self.with_existing_invoice(invoice, |_, held| {
                held.change().queue.insert(ticket, waiter)
            });
            self.index
                .waiter_deadlines
                .insert((deadline, ticket), (session, seq));
            self.keep_answer(session, seq, body, Answer::Queued { deadline, ticket });
        }
        Reply::Queued
    }

    /// Removes a waiter from its queue. The caller must then replace the answer `Queued` of its
    /// request.
    pub(super) fn leave_queue(&mut self, session: SessionId, seq: Seq) {
        let Some(request) = self.request(session, seq) else {
            return;
        };
        let (Answer::Queued { deadline, ticket }, RequestBody::Acquire { invoice, .. }) =
            (&request.answer, &request.body)
        else {
            return;
        };
        let deadline = *deadline;
        let ticket = *ticket;
        let invoice = invoice.clone();
        self.index.waiter_deadlines.remove(&(deadline, ticket));
        self.with_existing_invoice(&invoice, |_, held| held.change().queue.remove(&ticket));
    }

    /// Adds the answer for a waiting request to the result of this `apply`.
    pub(super) fn answer_waiter(
        &mut self,
        session: SessionId,
        seq: Seq,
        result: Result<Reply, Rejection>,
    ) {
        self.context.answers.push(WaiterAnswer {
            session,
            seq,
            result,
        });
    }

    /// Takes a request whose call was cancelled out of its queue. From release 4 on, the waiter
    /// becomes absent and can return. Earlier releases withdraw it for good.
    pub(crate) fn withdraw_waiter(&mut self, withdraw: &WithdrawWaiter) -> Reply {
        let request = self.request(withdraw.session, withdraw.seq);
        let was_waiting = request.is_some_and(Request::is_queued);
        if self.has(Addition::AbsentWaiters) && rule!(RepeatedWaitGoesOn) {
            self.mark_absent(withdraw.session, withdraw.seq);
        } else if was_waiting {
            self.withdraw(withdraw.session, withdraw.seq);
        }
        Reply::WaiterWithdrawn { was_waiting }
    }

    /// Whether this is an implicit session whose request waits in a queue.
    pub(super) fn is_implicit_waiter(&self, session: SessionId) -> bool {
        self.session(session)
            .is_some_and(|open| open.implicit && !open.waiting.is_empty())
    }

    /// Takes a waiter out of its queue and remembers its place. A client may still wait on another
    /// copy of the request: the answer `Queued` tells that client's node to repeat the request. An
    /// implicit session ends. Does nothing if the request is not queued.
    pub(super) fn mark_absent(&mut self, session: SessionId, seq: Seq) {
        let answer = self.request(session, seq).map(|request| &request.answer);
        let Some(&Answer::Queued { deadline, ticket }) = answer else {
            return;
        };
        self.leave_queue(session, seq);
        self.answer_waiter(session, seq, Ok(Reply::Queued));
        let place = QueuePlace { deadline, ticket };
        self.end_wait(session, seq, Answer::Absent(place));
    }

    /// Returns the former place in the queue if this request is that of an absent waiter. Forgets
    /// that its implicit session, if any, has ended. The caller must then store another answer for
    /// the request.
    pub(super) fn take_place_of_absent(
        &mut self,
        session: SessionId,
        seq: Seq,
    ) -> Option<QueuePlace> {
        match self.request(session, seq).map(|request| &request.answer) {
            Some(Answer::Absent(place)) => Some(*place),
            Some(_) | None => self.forget_absent(session),
        }
    }

    /// Forgets the implicit session of an absent waiter, and returns the waiter's place in the
    /// queue. Returns None, and changes nothing, for any other id.
    pub(super) fn forget_absent(&mut self, id: SessionId) -> Option<QueuePlace> {
        let ended = self.ended.get(&id)?;
        let EndedKind::Absent(place) = ended.how else {
            return None;
        };
        self.forget_ended_session(id);
        Some(place)
    }

    /// Removes a waiting request from its queue for good. The request and each retry of it get
    /// `LeaseEnded`. An implicit session ends with it.
    pub(crate) fn withdraw(&mut self, session: SessionId, seq: Seq) {
        self.leave_queue(session, seq);
        let body = self.request(session, seq).map(|request| &request.body);
        if let Some(RequestBody::Acquire { invoice, .. }) = body {
            let refused = Rejection::LeaseEnded {
                invoice: invoice.clone(),
                token: FencingToken::NONE,
            };
            self.answer_waiter(session, seq, Err(refused));
        }
        self.end_wait(session, seq, Answer::Withdrawn);
    }

    /// Keeps the answer to a request that was removed from its queue. An implicit session ends with
    /// its request.
    fn end_wait(&mut self, session: SessionId, seq: Seq, answer: Answer) {
        let Some(open) = self.session(session) else {
            return;
        };
        if !open.implicit {
            if let Some(body) = open.request(seq).map(|request| request.body.clone()) {
                self.keep_answer(session, seq, body, answer);
            }
            return;
        }
        self.remove_session(session);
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
        self.remember_ended(session, how);
    }

    /// Removes a waiter whose session ends from its queue, and answers it with `SessionEnded`.
    pub(super) fn end_wait_with_session(&mut self, session: SessionId, seq: Seq) {
        self.leave_queue(session, seq);
        let request = self.request(session, seq);
        if let Some(body) = request.map(|request| request.body.clone()) {
            self.keep_answer(session, seq, body, Answer::Withdrawn);
            self.answer_waiter(session, seq, Err(Rejection::SessionEnded { session }));
        }
    }

    /// Removes a waiter whose deadline has passed from its queue, and answers it with
    /// `HeldByOther`. A retry gets the same answer, and an implicit session ends.
    pub(super) fn time_out_waiter(&mut self, session: SessionId, seq: Seq) {
        let body = self.request(session, seq).map(|request| &request.body);
        let Some(RequestBody::Acquire { invoice, .. }) = body else {
            return;
        };
        let Some(held) = self.invoice(invoice) else {
            return;
        };
        let refused = self.held_by_other(held);
        self.leave_queue(session, seq);
        self.refuse_waiter(session, seq, refused);
    }

    /// Refuses a request that was removed from its queue.
    fn refuse_waiter(&mut self, session: SessionId, seq: Seq, refused: Rejection) {
        self.end_wait(session, seq, Answer::Refused(Box::new(refused.clone())));
        self.answer_waiter(session, seq, Err(refused));
    }

    /// Passes each invoice whose lease has ended to its first waiter. Refuses the waiters if the
    /// invoice cannot be leased any more, and one whose session has too many leases.
    ///
    /// First moves the invoice to REVIEW if only an operator can resolve its attempt. Removes the
    /// record of an id that was only leased and has no waiter.
    pub(crate) fn serve_freed_invoices(&mut self) {
        if self.context.freed.is_empty() {
            return;
        }
        let actor = std::mem::replace(&mut self.context.actor, self.context.ledger_actor.clone());
        for id in std::mem::take(&mut self.context.freed) {
            // An id that was freed twice may be removed already.
            if self.remove_if_unneeded(&id)
                || self.with_invoice(&id, Self::review_if_unanswered).is_none()
            {
                continue;
            }
            while let Some(waiter) = self.next_waiter(&id) {
                self.leave_queue(waiter.session, waiter.seq);
                let invoice = self.invoice(&id);
                let refused = invoice
                    .and_then(|invoice| self.lease_refusal(invoice))
                    .or_else(|| self.check_lease_bound(waiter.session).err());
                match refused {
                    None => self.grant_waiter(&id, &waiter),
                    Some(refused) => self.refuse_waiter(waiter.session, waiter.seq, refused),
                }
            }
            self.remove_if_unneeded(&id);
        }
        self.context.actor = actor;
    }

    /// Returns the first waiter, or None if the invoice is leased or has no waiter.
    fn next_waiter(&self, id: &InvoiceId) -> Option<Waiter> {
        let invoice = self.invoice(id).filter(|free| free.lease.is_none())?;
        let first = if rule!(FirstWaiterServedFirst) {
            invoice.queue.first()
        } else {
            invoice.queue.iter().last()
        };
        first.map(|(_, waiter)| waiter.clone())
    }

    fn grant_waiter(&mut self, id: &InvoiceId, waiter: &Waiter) {
        let request = self.request(waiter.session, waiter.seq);
        let Some(body) = request.map(|request| request.body.clone()) else {
            return;
        };
        let token = self.grant(id, waiter.session, waiter.ttl);
        self.keep_answer(waiter.session, waiter.seq, body, Answer::Granted { token });
        let granted = self.leased_reply(id, token);
        self.answer_waiter(waiter.session, waiter.seq, granted);
    }

    /// Moves a free invoice to REVIEW if only an operator can resolve its attempt: the attempt has
    /// no answer, it cannot charge any more, and the provider offers no look-up.
    pub(crate) fn review_if_unanswered(&mut self, invoice: &mut InvoiceHandle) {
        let now = self.scalars.now;
        let free = invoice.phase == Phase::Ready && invoice.lease.is_none();
        if free && invoice.review_at().is_some_and(|at| at <= now) {
            self.put_in_review(invoice, ReviewReason::Unanswered);
        }
    }

    /// Ends the invoice's lease, if any, as a side effect of the current command.
    /// `serve_freed_invoices` answers the waiters after the command.
    pub(crate) fn end_lease_by_command(&mut self, invoice: &mut InvoiceHandle) {
        self.end_lease(invoice, &LeaseEnd::ByCommand);
    }
}
