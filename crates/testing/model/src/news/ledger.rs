//! The ledger's rules for the news of one payment. Knows nothing of the provider's books.

use super::{NewsModel, Status};
use crate::config::Rule;

/// Who has seen the status of the payment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Holder,
    /// With the provider's date, if the news has one.
    News(Option<u8>),
    /// `was_waiting`: it began less than a time in flight after the last news of "pending".
    LookUp {
        was_waiting: bool,
    },
}

impl Source {
    fn date(self) -> Option<u8> {
        match self {
            Self::News(date) => date,
            Self::Holder | Self::LookUp { .. } => None,
        }
    }

    fn is_news(self) -> bool {
        matches!(self, Self::News(_))
    }
}

/// Where a report stands against the status that the ledger has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Earlier,
    Later,
    Unclear,
}

/// What the journal has of the payment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Entry {
    #[default]
    None,
    Held,
    Returned,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ledger {
    entry: Entry,
    pub is_pending: bool,
    /// It is pending after a failure or a return, and the news that says so may be late.
    pub is_unclear: bool,
    /// The time in flight since the last news of "pending" is not over.
    pub is_waiting: bool,
    /// The provider's date of the present status.
    date: Option<u8>,
    has_failure: bool,
    pub has_return: bool,
    has_attempt_ended: bool,
    /// Money was returned, and no operator has retried the invoice.
    pub needs_retry: bool,
    /// An operator must answer a question. No step answers it, and no attempt begins meanwhile.
    pub has_question: bool,
}

impl Ledger {
    pub fn has_heard_of_loss(&self) -> bool {
        self.has_failure || self.has_return
    }

    pub fn is_paid(&self) -> bool {
        self.entry == Entry::Held
    }

    pub fn has_ticket(&self) -> bool {
        self.is_pending || !self.has_attempt_ended
    }

    pub fn permits_attempt(&self, model: &NewsModel) -> bool {
        let awaits_payment = self.is_pending && model.has(Rule::PendingBlocks);
        let awaits_operator = self.needs_retry || self.has_question;
        let is_blocked = self.is_paid() || awaits_payment || awaits_operator;
        self.has_attempt_ended && !is_blocked
    }

    /// Whether the present status has this date or a later one.
    pub fn is_late(&self, date: u8) -> bool {
        Some(date) <= self.date
    }

    pub fn holder_reports_pending(&mut self, model: &NewsModel) {
        self.pending(model, Source::Holder);
    }

    pub fn news(&mut self, model: &NewsModel, status: Status, date: Option<u8>) {
        let source = Source::News(date);
        match status {
            Status::Pending => self.pending(model, source),
            Status::Succeeded => self.succeeded(model, source),
            Status::Failed => self.failed(model, source),
            Status::Returned => self.returned(model, source),
        }
    }

    /// Whether an answer counts although its ticket is outdated.
    pub fn is_new_payment(&self, found: Status) -> bool {
        self.entry == Entry::None
            && match found {
                Status::Pending => !self.is_pending && !self.has_failure,
                Status::Succeeded | Status::Returned => true,
                Status::Failed => false,
            }
    }

    /// Takes a look-up's answer. `was_waiting`: at the ticket's time.
    pub fn answer(&mut self, model: &NewsModel, found: Status, was_waiting: bool) {
        let source = Source::LookUp { was_waiting };
        match found {
            Status::Pending => self.pending(model, source),
            // A look-up has no answer for a return.
            Status::Succeeded | Status::Returned => self.succeeded(model, source),
            Status::Failed if self.is_pending => self.failed(model, source),
            // This counts as "no payment", so the ledger does not remember the failure.
            Status::Failed => self.has_attempt_ended = true,
        }
    }

    fn order_of(&self, model: &NewsModel, source: Source) -> Order {
        let is_date_doubted = self.is_unclear && model.has(Rule::DateEndsNoUnclearPayment);
        match source {
            // A holder sees the first status of its payment.
            Source::Holder => Order::Earlier,
            Source::News(date) => match date.zip(self.date) {
                Some(_) if !model.has(Rule::LateNewsIsDropped) => Order::Later,
                Some((date, known)) if date < known => Order::Earlier,
                Some((date, known)) if date > known && !is_date_doubted => Order::Later,
                Some(_) | None => Order::Unclear,
            },
            Source::LookUp { was_waiting } if self.is_pending && !was_waiting => Order::Later,
            Source::LookUp { .. } => Order::Unclear,
        }
    }

    /// The date of an older status must not stand for a new status without a date.
    fn date_new_status(&mut self, source: Source) {
        self.date = source.date().and(source.date().max(self.date));
    }

    fn date_same_status(&mut self, model: &NewsModel, source: Source) {
        if model.has(Rule::AllNewsRaisesDate) {
            self.date = self.date.max(source.date());
        }
    }

    fn end_pending(&mut self) {
        self.is_pending = false;
        self.is_unclear = false;
        self.is_waiting = false;
    }

    fn pending(&mut self, model: &NewsModel, source: Source) {
        let order = match source {
            Source::LookUp { .. } if !self.is_pending => Order::Earlier,
            _ => self.order_of(model, source),
        };
        let is_again = self.has_heard_of_loss();
        let starts_wait = source.is_news() && (is_again || model.has(Rule::FoundFailureWaits));
        if self.is_paid() {
            self.date_same_status(model, source);
        } else if self.is_pending {
            let doubts_date = model.has(Rule::ConfirmedPaymentHasNoDate);
            if order == Order::Later && !source.is_news() {
                if self.is_unclear && doubts_date {
                    self.date = None;
                }
                self.is_unclear = false;
            }
            self.is_waiting |= starts_wait && source.date().is_none_or(|date| !self.is_late(date));
            if !is_again || self.date.is_some() || !doubts_date {
                self.date_same_status(model, source);
            }
        } else if is_again && order == Order::Earlier {
            // The failure has overtaken this report, and now counts as the attempt's decline.
            self.has_attempt_ended |= !matches!(source, Source::LookUp { .. });
        } else {
            self.date_new_status(source);
            self.is_pending = true;
            self.is_unclear = is_again && order == Order::Unclear;
            self.is_waiting = starts_wait;
        }
    }

    fn succeeded(&mut self, model: &NewsModel, source: Source) {
        if self.is_paid() {
            self.date_same_status(model, source);
            return;
        }
        let order = self.order_of(model, source);
        if (self.has_return && order == Order::Earlier)
            || (self.has_heard_of_loss() && !model.has(Rule::SuccessAfterLossCounts))
        {
            return;
        }
        // A provider's search may show a returned payment as paid.
        let is_presented_again =
            self.is_pending && order == Order::Later && (source.is_news() || !self.has_return);
        if self.has_heard_of_loss() && !is_presented_again && model.has(Rule::SuccessAfterLossAsks)
        {
            self.has_question = true;
        }
        self.entry = Entry::Held;
        self.has_attempt_ended = true;
        self.needs_retry = false;
        self.date = self.date.max(source.date());
        self.end_pending();
    }

    fn failed(&mut self, model: &NewsModel, source: Source) {
        let order = self.order_of(model, source);
        let may_be_old = match order {
            Order::Later => false,
            Order::Earlier => self.is_pending || self.has_failure,
            Order::Unclear if source.is_news() => {
                self.is_pending && self.has_failure && model.has(Rule::UndatedFailureIsUnclear)
            }
            Order::Unclear => self.is_pending,
        };
        if may_be_old {
            if source.is_news() {
                self.has_failure = true;
                self.is_unclear |= self.is_pending && order == Order::Unclear;
            }
            return;
        }
        if self.is_pending || !self.has_failure {
            self.date_new_status(source);
        } else {
            self.date_same_status(model, source);
        }
        self.has_attempt_ended |= self.is_pending;
        self.has_failure = true;
        self.has_question |= self.is_paid();
        self.end_pending();
    }

    fn returned(&mut self, model: &NewsModel, source: Source) {
        let is_overtaken = self.order_of(model, source) == Order::Earlier;
        if self.has_return
            || (is_overtaken && !model.has(Rule::ReturnIsNeverDropped))
            || (!self.is_paid() && !model.has(Rule::ReturnProvesSuccess))
        {
            return;
        }
        if !self.is_paid() {
            self.succeeded(model, source);
        }
        self.entry = Entry::Returned;
        self.has_return = true;
        // The ledger asks nothing about a payment whose money is gone.
        self.has_question = false;
        self.needs_retry = true;
        self.date_new_status(source);
        if is_overtaken && model.has(Rule::OvertakenReturnIsUnclear) {
            self.is_pending = true;
            self.is_unclear = true;
            self.is_waiting = true;
        }
    }
}
