//! The queue of an invoice that is leased: first come, first served. A waiter gets one final answer,
//! at its deadline at the latest. A waiter whose caller is gone is absent: it leaves the queue, and
//! a repeat of its request returns to the same place.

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

    /// Adds the request to the queue: at the `place` that it had, or at the end.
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
            // The caller's node repeats the request within each TTL. Otherwise ten waiters of a
            // crashed node would be granted the lease in turn, and hold up the queue for ten TTLs.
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
        let (deadline, ticket, invoice) = (*deadline, *ticket, invoice.clone());
        self.index.waiter_deadlines.remove(&(deadline, ticket));
        self.with_existing_invoice(&invoice, |_, held| held.change().queue.remove(&ticket));
    }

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

    /// Whether this is the session of a request without a session, and the request waits.
    pub(super) fn is_implicit_waiter(&self, session: SessionId) -> bool {
        self.session(session)
            .is_some_and(|open| open.implicit && !open.waiting.is_empty())
    }

    /// Takes a waiter out of its queue and remembers its place. A copy of the request may still
    /// have a caller: the answer `Queued` tells that caller's node to repeat the request.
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

    /// The place of this request, if it is an absent waiter. The caller must then keep another
    /// answer for it.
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

    /// Forgets the id of an absent waiter without a session, and returns its place.
    pub(super) fn forget_absent(&mut self, id: SessionId) -> Option<QueuePlace> {
        let ended = self.ended.get(&id)?;
        let EndedKind::Absent(place) = ended.how else {
            return None;
        };
        self.index.ended_implicit.remove(&(ended.at, id));
        self.forget_ended_session(id);
        Some(place)
    }

    /// Withdraws a waiting request. Its caller and any later copy of it get LeaseEnded.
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

    /// The waiter's session has ended.
    pub(super) fn end_wait_with_session(&mut self, session: SessionId, seq: Seq) {
        self.leave_queue(session, seq);
        let request = self.request(session, seq);
        if let Some(body) = request.map(|request| request.body.clone()) {
            self.keep_answer(session, seq, body, Answer::Withdrawn);
            self.answer_waiter(session, seq, Err(Rejection::SessionEnded { session }));
        }
    }

    /// The waiter's deadline has passed.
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

    /// Handles every invoice whose lease has ended: moves it to REVIEW if its attempt cannot be
    /// resolved, grants the lease to the next waiter or refuses the waiters, or removes a record
    /// that nothing needs.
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

    /// The first waiter, if the invoice is free.
    fn next_waiter(&self, id: &InvoiceId) -> Option<Waiter> {
        let invoice = self.invoice(id).filter(|free| free.lease.is_none())?;
        let first = match rule!(FirstWaiterServedFirst) {
            true => invoice.queue.first(),
            false => invoice.queue.iter().last(),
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

    /// Moves an invoice to REVIEW if its attempt has no answer, cannot charge any more, and cannot
    /// be looked up.
    pub(crate) fn review_if_unanswered(&mut self, invoice: &mut InvoiceHandle) {
        let now = self.scalars.now;
        let free = invoice.phase == Phase::Ready && invoice.lease.is_none();
        if free && invoice.review_at().is_some_and(|at| at <= now) {
            self.put_in_review(invoice, ReviewReason::Unanswered);
        }
    }

    /// Ends the lease because of the current command. `serve_freed_invoices` answers the waiters.
    pub(crate) fn end_lease_by_command(&mut self, invoice: &mut InvoiceHandle) {
        self.end_lease(invoice, &LeaseEnd::ByCommand);
    }
}
