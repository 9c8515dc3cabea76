//! The ledger's rules for the news of one payment. Knows nothing of the provider's books.

use super::{NewsModel, Status};
use crate::config::Rule;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ledger {
    /// None: no report has named the payment, so its attempt's outcome is unknown.
    pub status: Option<Status>,
    /// The latest date of any news, and the status of that news.
    latest: Option<(u8, Status)>,
    has_failure: bool,
    has_dated_failure: bool,
    has_return: bool,
    /// The time in flight since the last "pending" is not over.
    pub is_waiting: bool,
    /// Money was returned, and no operator has retried the invoice.
    pub needs_retry: bool,
    /// An operator must answer a question. No step answers it, so no attempt follows.
    pub has_question: bool,
}

impl Ledger {
    pub fn has_heard_of_loss(&self) -> bool {
        self.has_failure || self.has_return
    }

    pub fn permits_attempt(&self, model: &NewsModel) -> bool {
        let is_owed = match self.status {
            Some(Status::Failed | Status::Returned) => true,
            Some(Status::Pending) => self.has_heard_of_loss() && !model.has(Rule::PendingBlocks),
            Some(Status::Succeeded) | None => false,
        };
        is_owed && !self.needs_retry && !self.has_question
    }

    /// A holder's own "pending" is the first status of its payment, so all news is newer.
    pub fn holder_reports_pending(&mut self) {
        self.status.get_or_insert(Status::Pending);
    }

    /// Whether the ledger has had news of this date or a later one.
    pub fn is_late(&self, date: u8) -> bool {
        self.latest.is_some_and(|(last, _)| date <= last)
    }

    pub fn news(&mut self, model: &NewsModel, status: Status, date: Option<u8>) {
        let latest = self.latest;
        let is_late = date.is_some_and(|date| self.is_late(date));
        let is_dropped = if status == Status::Returned {
            !model.has(Rule::ReturnIsNeverDropped)
        } else {
            model.has(Rule::LateNewsIsDropped)
        };
        if is_late && is_dropped {
            return;
        }
        let before = self.status;
        match status {
            Status::Pending => self.pending(model),
            Status::Succeeded => self.succeeded(model),
            Status::Failed => self.failed(model, date.is_some()),
            Status::Returned => {
                let later = latest.filter(|_| is_late).map(|(_, status)| status);
                self.returned(model, later);
            }
        }
        if let Some(date) = date
            && !is_late
            && (self.status != before || model.has(Rule::AllNewsRaisesDate))
        {
            self.latest = Some((date, status));
        }
    }

    fn pending(&mut self, model: &NewsModel) {
        if self.status == Some(Status::Succeeded) {
            return;
        }
        let is_presented_again = matches!(self.status, Some(Status::Failed | Status::Returned));
        if is_presented_again || model.has(Rule::FoundFailureWaits) {
            self.is_waiting = true;
        }
        self.status = Some(Status::Pending);
    }

    fn succeeded(&mut self, model: &NewsModel) {
        let is_contradiction = self.has_return || self.status == Some(Status::Failed);
        if is_contradiction && !model.has(Rule::SuccessAfterLossCounts) {
            return;
        }
        if is_contradiction && model.has(Rule::SuccessAfterLossAsks) {
            self.has_question = true;
        } else {
            self.needs_retry = false;
        }
        self.status = Some(Status::Succeeded);
    }

    fn failed(&mut self, model: &NewsModel, is_dated: bool) {
        let may_be_repeat = if is_dated {
            !self.has_dated_failure && model.has(Rule::LaterDateNeedsDatedFailure)
        } else {
            model.has(Rule::UndatedFailureIsUnclear)
        };
        match self.status {
            Some(Status::Succeeded) => self.has_question = true,
            Some(Status::Returned) => {}
            // The payment stays pending, and is unclear.
            Some(Status::Pending) if self.has_failure && may_be_repeat => {}
            Some(Status::Pending | Status::Failed) | None => self.fail(),
        }
        self.has_dated_failure |= is_dated;
    }

    fn fail(&mut self) {
        self.status = Some(Status::Failed);
        self.has_failure = true;
    }

    /// `later` is the status of news that has overtaken the return.
    fn returned(&mut self, model: &NewsModel, later: Option<Status>) {
        let is_unproven = self.status != Some(Status::Succeeded);
        if self.has_return || (is_unproven && !model.has(Rule::ReturnProvesSuccess)) {
            return;
        }
        self.has_return = true;
        self.needs_retry = true;
        self.status = Some(Status::Returned);
        match later.filter(|_| model.has(Rule::LaterStatusOutlivesReturn)) {
            Some(Status::Pending) => self.pending(model),
            Some(Status::Succeeded) => self.succeeded(model),
            Some(Status::Failed | Status::Returned) | None => {}
        }
    }

    /// Takes the answer to a ticket that still matches. `was_waiting`: at the ticket's time.
    pub fn answer(&mut self, model: &NewsModel, found: Status, was_waiting: bool) {
        match found {
            Status::Pending => self.news(model, Status::Pending, None),
            // A look-up has no answer for a return.
            Status::Succeeded | Status::Returned => self.news(model, Status::Succeeded, None),
            Status::Failed if was_waiting => {}
            Status::Failed => self.fail(),
        }
    }
}
