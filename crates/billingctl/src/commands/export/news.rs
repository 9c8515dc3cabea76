//! Decides which lines of an own payment are news for the ledger, and in which order. Calls
//! nothing.
//!
//! An export often dates a payment by its creation, and the ledger orders news by their dates. So
//! only a first success, a return, a refund and a reversal are sent with a date. No line is sent as
//! `checked`, because that would make an old export newer than all dates.

use std::time::SystemTime;

use billing_client::{PaymentFailure, PaymentNews};
use billing_explain::facts::EntryFacts;
use billing_proto::v1::report_payment_request::{self, Succeeded};
use billing_proto::v1::{self, EntryKind, VoidReason, return_dates::Range};
use billing_types::IdempotencyKey;
use jiff::Timestamp;

use super::ledger::{attempts, began_at, lost, pending, recorded_at};
use super::lines::{minor, money, newest};
use super::matching::{Inferred, Target, entry_of, lacks_id};
use super::search::timestamp;
use crate::{
    invoices::{Dated, ExportLine, MoneyBackCell, Status},
    output::InvoiceFacts,
    refusal::Message,
    text::{flag, id_argument},
};

/// What becomes of one line.
pub enum Step {
    /// The text is a note for the operator, and may be empty.
    Send(PaymentNews, String),
    /// The failure of a payment that is not pending. The ledger only remembers it.
    Remember(PaymentNews),
    /// A success that the ledger has, and that changes no sum and no status if it is sent again.
    Repeat(PaymentNews),
    /// The text says why the line is no news.
    Skip(String),
    Refuse(Message),
}

const UNRECORDED: &str = "the ledger could not record it, and a person is asked";
pub const RECORDED: &str = "recorded before";
/// The ledger keeps an assumed date that is in the same quarter of an hour as the provider's.
const QUARTER_HOUR_MS: i64 = 900_000;

/// Returns a step for each line of the payment, in the order in which to send them. `state` is that
/// of the target's invoice.
pub fn steps<'a>(
    lines: &[&'a ExportLine],
    target: &Target<'_>,
    state: &InvoiceFacts,
    now: Timestamp,
) -> Vec<(&'a ExportLine, Step)> {
    let planner = Planner::new(lines, target, state, now);
    let (statuses, mut backs): (Vec<&ExportLine>, Vec<&ExportLine>) =
        lines.iter().partition(|line| line.status.is_of_payment());
    backs.sort_by_key(|line| {
        (
            line.date.map(|date| date.earliest),
            line.status == Status::Reversed,
        )
    });
    let latest = newest(&statuses);
    let fault = contradiction(lines, &latest).or_else(|| planner.missing_money_back());
    if let Some(message) = fault {
        let refuse = |line| (line, Step::Refuse(message.clone()));
        return lines.iter().copied().map(refuse).collect();
    }
    let mut steps: Vec<_> = backs
        .iter()
        .map(|line| match line.status {
            Status::Reversed => (*line, planner.reversal(line)),
            _ => (*line, planner.money_back(line)),
        })
        .collect();
    let Some(&status) = latest.first() else {
        return steps;
    };
    let is_newest = |lines: &[&ExportLine]| newest(lines).iter().any(|new| new.line == status.line);
    let mut returns = backs.clone();
    returns
        .retain(|line| line.status == Status::Returned && !planner.is_reversed(line.return_id()));
    let return_count = returns.len();
    returns.push(status);
    let is_after_return = return_count > 0 && is_newest(&returns);
    let step = match status.status {
        _ if planner.is_second_id_in_question() && status.status != Status::Failed => {
            Step::Skip("a person is asked whether this id is a second one".to_owned())
        }
        Status::Succeeded => planner.success(status, return_count, is_after_return),
        _ if !is_newest(lines) => Step::Skip("its return or refund is newer".to_owned()),
        Status::Pending => planner.pending(is_after_return),
        _ => planner.failure(status),
    };
    // A success comes first, so that the payment gets its amount and its date.
    let is_first = status.status == Status::Succeeded && !is_after_return;
    steps.insert(if is_first { 0 } else { steps.len() }, (status, step));
    let older = statuses.into_iter().filter(|line| line.line != status.line);
    let note = format!("line {} has its newest status", status.line);
    steps.extend(older.map(|line| (line, Step::Skip(note.clone()))));
    steps
}

/// Says why the lines give the payment no clear status. `latest` are its newest statuses.
fn contradiction(lines: &[&ExportLine], latest: &[&ExportLine]) -> Option<Message> {
    for line in lines {
        if let Some(doubt) = &line.doubt {
            return Some(Message::new(
                format!("line {} may be no payment: {doubt}", line.line),
                "give a return or a refund that status, and the id of its payment",
            ));
        }
    }
    let first = latest.first()?;
    let other = latest.iter().find(|line| line.status != first.status)?;
    Some(Message::new(
        format!(
            "line {} says {}, line {} says {}, and neither is newer",
            first.line,
            first.status.word(),
            other.line,
            other.status.word()
        ),
        "remove the older line",
    ))
}

/// One payment, as the file and the ledger have it.
struct Planner<'a> {
    id: &'a str,
    lines: &'a [&'a ExportLine],
    target: &'a Target<'a>,
    state: &'a InvoiceFacts,
    now: Timestamp,
    /// Its newest entry.
    entry: Option<&'a EntryFacts>,
    /// `entry` is its attempt's payment, which no report has given the provider's id.
    is_unnamed: bool,
    /// `entry` records it again, after a return or a strike.
    is_repeat: bool,
    /// The returns and refunds of all its entries, also the struck ones.
    backs: Vec<&'a EntryFacts>,
    pending: Option<&'a v1::PendingPayment>,
}

impl<'a> Planner<'a> {
    fn new(
        lines: &'a [&'a ExportLine],
        target: &'a Target<'a>,
        state: &'a InvoiceFacts,
        now: Timestamp,
    ) -> Planner<'a> {
        let id = lines[0].payment_id();
        let attempt = attempts(state)
            .iter()
            .find(|attempt| Some(&attempt.key) == target.key.as_ref());
        // A payment that was reported without an id has the key of its attempt as its id.
        let under_key = attempt
            .filter(|own| own.payment_ids.is_empty() || own.payment_ids.iter().any(|of| of == id))
            .and_then(|own| state.entry(&own.key));
        let first = state.entry(state.joined_to(id).unwrap_or(id)).or(under_key);
        let doubted = state.own_charge().into_iter().flat_map(|own| &own.doubted);
        let repeat = doubted
            .filter(|doubted| doubted.payment_id == id)
            .find_map(|doubted| state.entry(&doubted.entry_id))
            .filter(|entry| Some(*entry) != first);
        let takes_from_it = |back: &&EntryFacts| {
            let of = back.payment.as_ref().map_or("", |of| of.as_str());
            let of = state.joined_to(of).unwrap_or(of);
            first.is_some_and(|first| first.id.as_str() == of)
                || of
                    .rsplit_once('#')
                    .is_some_and(|(repeated, _)| repeated == id)
        };
        Planner {
            id,
            lines,
            target,
            state,
            now,
            entry: repeat.or(first),
            is_unnamed: first.is_some_and(|entry| entry.id.as_str() != id)
                && attempt.is_some_and(|own| lacks_id(state, own)),
            is_repeat: repeat.is_some(),
            backs: state.entries.iter().filter(takes_from_it).collect(),
            pending: pending(state).iter().find(|of| of.payment_id == id),
        }
    }

    fn invoice(&self) -> &str {
        self.state.invoice_id()
    }

    /// Whether a bank has taken money of the payment back, or an operator has struck it. A return
    /// that the file reverses does not count.
    fn is_lost(&self) -> bool {
        self.entry.is_some_and(|entry| {
            let is_return = |back: &&EntryFacts| {
                back.kind == EntryKind::Dispute
                    && !back.struck
                    && self.takes_from(back, entry)
                    && !self.is_reversed(back.id.as_str())
            };
            entry.is_void() || self.backs.iter().any(is_return)
        })
    }

    /// Whether the return or the refund is of this entry, under any of its ids.
    fn takes_from(&self, back: &EntryFacts, entry: &EntryFacts) -> bool {
        let of = back.payment.as_ref().map_or("", |of| of.as_str());
        self.state.joined_to(of).unwrap_or(of) == entry.id.as_str()
    }

    /// Whether the newest word on this return or refund is its reversal.
    fn is_reversed(&self, id: &str) -> bool {
        let lines = self.lines.iter().copied();
        let lines: Vec<_> = lines.filter(|line| line.return_id() == id).collect();
        let was_reversed = |entry: &EntryFacts| entry.void_reason == VoidReason::Reversed;
        let was_reversed = self.state.entry(id).is_some_and(was_reversed);
        match newest(&lines).first() {
            Some(line) if line.status == Status::Reversed => true,
            Some(line) => {
                let reversed_at = self
                    .dates_of(id)
                    .and_then(|dates| first_ms(dates.reversed.as_ref()?));
                let is_later = line
                    .date
                    .zip(reversed_at)
                    .is_some_and(|(date, at)| date.earliest.as_millisecond() > at);
                reversed_at.is_some()
                    && (was_reversed || self.state.entry(id).is_none())
                    && !is_later
            }
            None => was_reversed,
        }
    }

    fn dates_of(&self, id: &str) -> Option<&v1::ReturnDates> {
        let mut all = self.state.own_charge()?.return_dates.iter();
        all.find(|dates| dates.id == id)
    }

    /// Whether the id is new, and its attempt has paid under another one.
    fn is_second_id(&self) -> bool {
        let state = self.state;
        let has_paid = attempts(state)
            .iter()
            .filter(|own| Some(&own.key) == self.target.key.as_ref())
            .any(|own| entry_of(state, own).is_some() && !lacks_id(state, own));
        let has_money =
            |line: &&ExportLine| !matches!(line.status, Status::Pending | Status::Failed);
        (self.entry.is_none() || self.is_unnamed)
            && (has_paid || self.target.follows_other)
            && self.lines.iter().any(has_money)
    }

    fn is_second_id_in_question(&self) -> bool {
        self.entry
            .is_some_and(|entry| entry.void_reason == VoidReason::SecondId)
    }

    /// The entry of the payment, if it counts.
    fn held(&self) -> Option<&EntryFacts> {
        self.entry.filter(|_| !self.is_lost())
    }

    fn has_attempt_paid(&self) -> bool {
        let state = self.state;
        attempts(state)
            .iter()
            .filter(|own| Some(&own.key) == self.target.key.as_ref())
            .flat_map(|own| own.payment_ids.iter().chain([&own.key]))
            .any(|id| state.has_payment(id))
    }

    fn with_key(&self, news: PaymentNews) -> PaymentNews {
        match &self.target.key {
            Some(key) => news.reference(key),
            None => news,
        }
    }

    /// Dates the news. Within a day without a time, a success counts as early as possible, and
    /// money that goes back as late as possible.
    fn dated(&self, news: PaymentNews, line: &ExportLine) -> PaymentNews {
        let Some(date) = line.date else {
            return news;
        };
        let is_day = date.earliest < date.latest;
        let mut at = if line.status.is_of_payment() {
            date.earliest
        } else {
            date.latest
        };
        // The ledger knows a repeat of early news only by an equal date.
        if !self.target.is_early {
            at = at.min(self.now);
        }
        if is_day {
            at = at.max(date.earliest);
        }
        match [at, date.earliest, date.latest].map(SystemTime::try_from) {
            [Ok(at), Ok(first), Ok(last)] if is_day => news.at(at).day(first, last),
            [Ok(at), ..] => news.at(at),
            _ => news,
        }
    }

    /// Skips a success that the ledger has, unless its date replaces an assumed one.
    fn recorded_success(&self, line: &ExportLine, news: PaymentNews) -> Step {
        let replaces_date = || {
            let entry = self
                .entry
                .filter(|entry| !self.is_repeat && !entry.is_void())?;
            let date = line.date.filter(|date| date.earliest <= self.now)?;
            let mut assumed = self.state.own_charge()?.assumed_dates.iter();
            let assumed = assumed.find(|assumed| assumed.entry_id == entry.id.as_str())?;
            let quarter = |at: Timestamp| at.as_millisecond() / QUARTER_HOUR_MS;
            let quarters = quarter(date.earliest)..=quarter(date.latest);
            let is_near = recorded_at(entry).is_some_and(|at| quarters.contains(&quarter(at)));
            // Unless the success is older than a return, the ledger asks whether it is a new one.
            let is_return = |back: &&EntryFacts| back.kind == EntryKind::Dispute && !back.struck;
            let status_at = assumed.status_at.as_ref().and_then(timestamp);
            let is_ordered =
                !self.backs.iter().any(is_return) || status_at.is_some_and(|at| date.earliest < at);
            Some(!is_near && is_ordered)
        };
        if replaces_date() == Some(true) {
            self.send(
                self.dated(news, line),
                "its date replaces one that billingd has assumed",
            )
        } else if self.is_plain_payment() {
            Step::Repeat(self.dated(news, line))
        } else {
            Step::Skip(RECORDED.to_owned())
        }
    }

    /// Whether a program has recorded the payment under this id, and nothing has happened to it since.
    fn is_plain_payment(&self) -> bool {
        let is_plain =
            |entry: &EntryFacts| entry.id.as_str() == self.id && !entry.is_typed && !entry.doubtful;
        self.held().is_some_and(is_plain)
            && self.backs.is_empty()
            && self.lines.iter().all(|line| line.status.is_of_payment())
    }

    /// Names a refunded or disputed sum in a column of the payment's line, unless the file's other
    /// lines or the ledger have it. For example, a line says "Paid", and 9.00 under "Amount
    /// Refunded".
    fn missing_money_back(&self) -> Option<Message> {
        let state = self.state;
        let is_known = |cell: &MoneyBackCell| {
            let money = cell.amount.as_ref().map(|sum| sum.money(state.currency));
            let Some(Ok(money)) = money else {
                return false;
            };
            let lines = self.lines.iter().filter(|line| line.status == cell.status);
            let amount_of = |line: &&ExportLine| minor(line, state).ok().flatten().map(u128::from);
            let standing = lines
                .clone()
                .filter(|line| !self.is_reversed(line.return_id()));
            let standing: u128 = standing.filter_map(amount_of).sum();
            let backs = self
                .backs
                .iter()
                .filter(|back| back.kind == kind(cell.status));
            match lines.filter_map(amount_of).sum() {
                0 => money.minor <= backs.map(|back| u128::from(back.amount)).sum(),
                in_file => money.minor == in_file || money.minor == standing,
            }
        };
        self.lines.iter().find_map(|line| {
            let cell = line.money_back.iter().find(|cell| !is_known(cell))?;
            Some(Message::new(
                format!(
                    "line {} has {}, which no line records",
                    line.line, cell.text
                ),
                format!(
                    "give the payment a line with that amount, the status {} and a return_id, or \
                     clear the cell if you still have the money",
                    cell.status.word()
                ),
            ))
        })
    }

    /// Refuses a new payment without a key, if it may be one that was reported without an id.
    fn refuse_unnamed(&self) -> Option<Step> {
        let is_new = self.target.key.is_none() && self.entry.is_none() && self.pending.is_none();
        let unnamed = &self.unnamed_attempt().filter(|_| is_new)?.key;
        Some(Step::Refuse(Message::new(
            format!("this may be the payment that {unnamed} has reported without an id"),
            "if it is, write that key into the column key; otherwise remove the line",
        )))
    }

    fn send(&self, news: PaymentNews, note: &str) -> Step {
        if let Some(refusal) = self.refuse_unnamed() {
            return refusal;
        }
        let target = self.target;
        let state = self.state;
        let note = match (&target.key, target.inferred) {
            (Some(key), _) if self.is_second_id() => format!(
                "{key} has paid under another id, so this counts for nothing until a person has \
                 said whether both are one payment"
            ),
            (Some(key), Some(Inferred::Unknown)) => {
                format!("taken for the payment of {key}: it is the only new one, and fits")
            }
            (Some(key), Some(Inferred::WithoutId)) if note.is_empty() => {
                format!("taken for the payment that {key} has reported without an id")
            }
            (None, _)
                if note.is_empty() && self.pending.is_none() && state.open_attempt.is_some() =>
            {
                "names no attempt, so the open attempt stays open".to_owned()
            }
            _ => note.to_owned(),
        };
        Step::Send(self.with_key(news), note)
    }

    /// Returns an attempt whose payment counts, and lacks the provider's id.
    fn unnamed_attempt(&self) -> Option<&v1::OwnAttempt> {
        let state = self.state;
        attempts(state)
            .iter()
            .find(|own| own.payment_ids.is_empty() && state.has_payment(&own.key))
    }

    /// `returns`: how many returns of the payment the file has.
    fn success(&self, line: &ExportLine, returns: usize, is_after_return: bool) -> Step {
        let state = self.state;
        let amount = match minor(line, state) {
            Ok(amount) => amount,
            Err(reason) => return Step::Refuse(Message::new(reason, "")),
        };
        let news = self.success_news(line, amount);
        let is_return = |back: &&&EntryFacts| {
            back.kind == EntryKind::Dispute && !self.is_reversed(back.id.as_str())
        };
        let recorded_returns = self.backs.iter().filter(is_return).count();
        let is_new_return = returns > recorded_returns;
        if self.is_lost() || (is_after_return && is_new_return) {
            if !is_after_return && returns >= recorded_returns.max(1) {
                return self.recorded_success(line, news);
            }
            let is_struck = self.entry.is_some_and(EntryFacts::is_void);
            if is_struck && !self.is_repeat && self.has_attempt_paid() {
                return Step::Refuse(Message::new(
                    format!(
                        "an operator has struck {}, and its attempt has paid under another id",
                        self.id
                    ),
                    self.see_invoice(
                        "if both are one payment, join them; otherwise take the strike back",
                    ),
                ));
            }
            if is_struck && self.is_repeat {
                return Step::Refuse(Message::new(
                    format!("an operator has struck the second success of {}", self.id),
                    self.see_invoice("if the provider has the money now, take that strike back"),
                ));
            }
            let note =
                "it was returned or struck, so a person is asked whether it has succeeded again";
            return self.send(news, note);
        }
        if let Some(entry) = self.held() {
            if !self.is_repeat && amount.is_some_and(|amount| amount != entry.amount) {
                let recorded = state.sum_text(entry.amount);
                return Step::Refuse(Message::new(
                    format!("{} is recorded with another amount, {recorded}", self.id),
                    self.see_invoice("compare it with the provider"),
                ));
            }
            let adds_something = self.is_unnamed || self.target.is_of_open_attempt(self.state);
            if self.is_repeat || !(adds_something || self.pending.is_some()) {
                return self.recorded_success(line, news);
            }
        }
        self.send(self.dated(news, line), "")
    }

    /// Names the line's currency too, because the ledger may not know that of the invoice yet.
    fn success_news(&self, line: &ExportLine, amount: Option<u64>) -> PaymentNews {
        let mut succeeded = Succeeded {
            amount_minor: amount.map(u64::cast_signed),
            ..Default::default()
        };
        if let Ok(Some(money)) = money(line, self.state) {
            succeeded.currency = money.currency.to_string();
        }
        let request = v1::ReportPaymentRequest {
            invoice_id: self.invoice().to_owned(),
            payment_id: self.id.to_owned(),
            status: Some(report_payment_request::Status::Succeeded(succeeded)),
            ..Default::default()
        };
        request.into()
    }

    fn pending(&self, is_after_return: bool) -> Step {
        let is_open = self.target.is_of_open_attempt(self.state);
        let has_lost = self.is_lost() || (is_after_return && !self.is_repeat);
        if self
            .pending
            .is_some_and(|known| !is_open || !known.key.is_empty())
        {
            return Step::Skip(RECORDED.to_owned());
        }
        // With the key, the ledger would take this for late news of the payment without an id.
        if self.is_unnamed && self.target.shares_attempt {
            let news = PaymentNews::pending(self.invoice(), self.id, None);
            let note = "only one payment was reported without an id, so a person is asked";
            return Step::Send(news, note.to_owned());
        }
        if !has_lost && self.held().is_some() && !is_open {
            return Step::Skip("the ledger has its success".to_owned());
        }
        let state = self.state;
        let may_have_failed = state.attempts > 0 && !is_open && self.target.inferred.is_none();
        let note = if has_lost {
            "it was returned or struck, so a person is asked whether it runs again"
        } else if may_have_failed {
            "if the ledger has its failure, a person is asked whether it runs again"
        } else {
            ""
        };
        self.send(PaymentNews::pending(self.invoice(), self.id, None), note)
    }

    fn failure(&self, line: &ExportLine) -> Step {
        let pending_at = self
            .pending
            .and_then(|known| timestamp(known.dated.as_ref()?));
        if line
            .date
            .zip(pending_at)
            .is_some_and(|(date, pending_at)| date.latest < pending_at)
        {
            return Step::Refuse(Message::new(
                "later news says that it is pending, so it may have been presented again",
                format!(
                    "if the provider shows it as failed now: billingctl charge resolve {} {} \
                     --evidence TEXT",
                    id_argument(self.invoice()),
                    flag("--failed", self.id)
                ),
            ));
        }
        let news = PaymentNews::failed(self.invoice(), self.id, PaymentFailure::new("failed"));
        match (self.pending, self.entry) {
            (Some(known), _) if known.presented_again => self.send(
                news,
                "it was presented again, so a person may be asked which try has failed",
            ),
            (Some(_), _) => self.send(news, "counts as a decline"),
            (None, Some(_)) if self.is_lost() && !self.is_second_id_in_question() => {
                Step::Skip("it was returned or struck".to_owned())
            }
            (None, entry)
                if self.target.has_live_attempt && (entry.is_none() || self.is_unnamed) =>
            {
                Step::Skip("the file has another payment in its place".to_owned())
            }
            (None, Some(_)) if self.is_unnamed => Step::Refuse(Message::new(
                "its attempt has reported a payment without an id, which may be this one",
                self.see_invoice("if that payment has failed, strike it"),
            )),
            (None, Some(entry)) if entry.doubtful => Step::Skip("a person is asked".to_owned()),
            (None, Some(_)) => self.send(news, "the ledger has its money, so a person is asked"),
            // A provider may have two ids for one payment.
            (None, None) if self.has_attempt_paid() => self.send(
                news,
                "its attempt has paid under another id, so a person is asked once",
            ),
            (None, None) if self.is_of_lost_attempt() => self.send(
                news,
                "the ledger lacks its attempt, whose number it now uses up",
            ),
            (None, None) if self.is_other_than_unnamed(line) => {
                Step::Skip("it is not the payment that was reported without an id".to_owned())
            }
            (None, None) => self
                .refuse_unnamed()
                .unwrap_or(Step::Remember(self.with_key(news))),
        }
    }

    /// Whether a restore has lost the payment's attempt.
    fn is_of_lost_attempt(&self) -> bool {
        let key = self
            .target
            .key
            .as_deref()
            .and_then(|key| IdempotencyKey::parse(key).ok());
        key.is_some_and(|key| key.number.get() > self.state.attempts)
    }

    /// Whether the invoice has a payment without an id, and this failure came before its attempt or
    /// is recorded beside it.
    fn is_other_than_unnamed(&self, line: &ExportLine) -> bool {
        let Some(attempt) = self.unnamed_attempt().filter(|_| self.target.key.is_none()) else {
            return false;
        };
        let is_earlier = line
            .date
            .zip(began_at(attempt))
            .is_some_and(|(date, began)| date.latest < began);
        is_earlier
            || lost(self.state)
                .iter()
                .any(|lost| lost.payment_id == self.id)
    }

    fn reversal(&self, line: &ExportLine) -> Step {
        let id = line.return_id();
        let entry = self.state.entry(id);
        if self.is_unrecorded(id, EntryKind::Unspecified) {
            return Step::Skip(UNRECORDED.to_owned());
        }
        let is_news = self.dates_of(id).is_none_or(|dates| {
            let contradicts = entry.is_some_and(|entry| !entry.is_void());
            is_newer(
                line.date,
                dates.reversed.as_ref(),
                dates.taken.as_ref(),
                contradicts,
            )
        });
        if !is_news {
            return Step::Skip(RECORDED.to_owned());
        }
        let is_in_file = self
            .lines
            .iter()
            .any(|of| of.status.is_money_back() && of.return_id() == id);
        let note = if entry.is_some() || is_in_file {
            format!("{id} no longer counts, if this is its newest date")
        } else {
            format!("the ledger has no return or refund {id} yet")
        };
        let news = PaymentNews::reversed(self.invoice(), self.id, id);
        self.send(self.dated(news, line), &note)
    }

    /// Whether the ledger has listed such news for a person, because it could not record it.
    fn is_unrecorded(&self, id: &str, kind: EntryKind) -> bool {
        let mut all = self.state.unrecorded_news().iter();
        all.any(|news| news.id == id && news.kind() == kind)
    }

    fn money_back(&self, line: &ExportLine) -> Step {
        let amount = match minor(line, self.state) {
            Ok(Some(amount)) => amount,
            Ok(None) => return Step::Refuse(Message::new("amount is missing", "")),
            Err(reason) => return Step::Refuse(Message::new(reason, "")),
        };
        let derived = format!("{}:{}", self.id, line.status.word());
        let has_id = !line.return_id().is_empty();
        let id = if has_id { line.return_id() } else { &derived };
        let repeat = if self.is_unrecorded(id, kind(line.status)) {
            Some(Step::Skip(UNRECORDED.to_owned()))
        } else if has_id {
            self.repeat_with_id(line, amount, &derived)
        } else {
            self.repeat_without_id(line, amount)
        };
        if let Some(step) = repeat {
            return step;
        }
        let invoice = self.invoice();
        let minor = amount.cast_signed();
        let (news, note) = if line.status == Status::Returned {
            let news = PaymentNews::returned(invoice, self.id, id, minor);
            (news, "it is owed again, and charged only after a retry")
        } else {
            (PaymentNews::refunded(invoice, self.id, id, minor), "")
        };
        // The payment's own row keeps its date when its status changes.
        let has_own_date = has_id || self.lines.iter().any(|of| of.status.is_of_payment());
        let news = if has_own_date {
            self.dated(news, line)
        } else {
            news
        };
        let is_settled =
            self.is_reversed(id) || self.state.entry(id).is_some_and(|entry| !entry.struck);
        self.send(news, if is_settled { "" } else { note })
    }

    /// Skips a return or refund that the ledger has. Refuses one that it may have under an id that
    /// an earlier export has derived. The ledger itself asks about one that a person has typed.
    fn repeat_with_id(&self, line: &ExportLine, amount: u64, derived: &str) -> Option<Step> {
        let same_kind = || {
            self.backs
                .iter()
                .filter(|back| back.kind == kind(line.status))
        };
        if let Some(known) = same_kind().find(|back| back.id.as_str() == line.return_id()) {
            let is_newer = self.dates_of(line.return_id()).is_some_and(|dates| {
                let contradicts = known.void_reason == VoidReason::Reversed;
                is_newer(
                    line.date,
                    dates.taken.as_ref(),
                    dates.reversed.as_ref(),
                    contradicts,
                )
            });
            let verifies = known.is_typed && !known.struck;
            let is_news = is_newer || verifies || known.amount != amount;
            return (!is_news).then(|| Step::Skip(RECORDED.to_owned()));
        }
        let in_file = |back: &EntryFacts| {
            self.lines
                .iter()
                .any(|of| of.return_id() == back.id.as_str())
        };
        let unsure = same_kind()
            .find(|back| !back.struck && back.id.as_str() == derived && !in_file(back))?;
        let ids = self.lines.iter().filter(|of| of.status == line.status);
        let is_only_one = ids
            .map(|of| of.return_id())
            .all(|id| id.is_empty() || id == line.return_id());
        // A payment that was presented again may have been returned again.
        let is_of_newest_try =
            self.pending.is_none() && self.entry.is_some_and(|of| self.takes_from(unsure, of));
        Some(
            if is_only_one && is_of_newest_try && unsure.amount == amount && !unsure.is_typed {
                Step::Skip(format!("{RECORDED}, as {}", unsure.id))
            } else {
                self.may_count_twice(unsure.id.as_str())
            },
        )
    }

    /// Skips or refuses a return or refund without an id, unless it is the payment's only one. It
    /// must also be whole: a webhook may bring it again under its id, and both parts would count.
    fn repeat_without_id(&self, line: &ExportLine, amount: u64) -> Option<Step> {
        let state = self.state;
        let others = self.lines.iter().filter(|of| of.status.is_money_back());
        if let Some(other) = others.clone().find(|of| of.line != line.line) {
            let with_ids =
                others.filter(|of| of.status == line.status && !of.return_id().is_empty());
            let amounts = with_ids.filter_map(|of| minor(of, state).ok().flatten());
            return Some(if amounts.fold(0, u64::saturating_add) == amount {
                Step::Skip("other lines have it with its id".to_owned())
            } else {
                self.may_count_twice(&format!("line {}", other.line))
            });
        }
        let Some(other) = self.backs.first() else {
            // A payment that is not recorded yet may have been for the total, whatever is due now.
            let total = state
                .bill
                .as_ref()
                .map_or(u64::MAX, |bill| bill.amount.get());
            let success = self.lines.iter().find(|of| of.status == Status::Succeeded);
            let in_file = success.and_then(|of| minor(of, state).ok().flatten());
            let total = in_file.filter(|_| self.target.is_early).unwrap_or(total);
            let paid = self.entry.map_or(total, |entry| entry.amount);
            return (amount < paid).then(|| {
                Step::Refuse(Message::new(
                    "this gives back only a part of the payment, and has no id",
                    "write the provider's id of the return or refund into the column return_id",
                ))
            });
        };
        // After a second success, only the returns of that entry can be this one.
        let same_kind = self.backs.iter().filter(|back| {
            back.kind == kind(line.status) && self.entry.is_some_and(|of| self.takes_from(back, of))
        });
        let last = same_kind.clone().filter_map(|back| recorded_at(back)).max();
        let is_later = line
            .date
            .zip(last)
            .is_some_and(|(date, at)| date.earliest > at);
        // A second part of the same size looks like a repeat, except for its date.
        let may_be_second = is_later && self.entry.is_some_and(|entry| amount < entry.amount);
        // After a reversal, the line may also be a new return or refund.
        let may_be_again = same_kind
            .clone()
            .any(|back| back.void_reason == VoidReason::Reversed)
            && same_kind.clone().all(|back| back.struck);
        let mut amounts = same_kind.map(|back| back.amount);
        let is_known = !may_be_second
            && !may_be_again
            && (amounts.clone().sum::<u64>() == amount || amounts.any(|of| of == amount));
        let is_before_success =
            self.is_repeat && newest(self.lines).iter().all(|of| of.line != line.line);
        Some(
            if is_known || (is_before_success && other.amount == amount) {
                Step::Skip(RECORDED.to_owned())
            } else {
                self.may_count_twice(other.id.as_str())
            },
        )
    }

    fn may_count_twice(&self, other: &str) -> Step {
        Step::Refuse(Message::new(
            format!("this may be the same money as {other}"),
            self.see_invoice(
                "each return or refund needs the provider's id, in return_id and in the ledger",
            ),
        ))
    }

    fn see_invoice(&self, step: &str) -> String {
        format!(
            "{step}: billingctl invoice get {}",
            id_argument(self.invoice())
        )
    }
}

/// Whether a line with this date changes the `known` time at which money has moved one way.
/// `opposite` is the time of the other way. A line without a date is news only if it `contradicts`
/// the ledger.
fn is_newer(
    date: Option<Dated>,
    known: Option<&Range>,
    opposite: Option<&Range>,
    contradicts: bool,
) -> bool {
    let Some(known) = known else {
        return true;
    };
    let Some(date) = date else {
        return contradicts && known.last.is_some();
    };
    let first = date.earliest.as_millisecond();
    let last = date.latest.as_millisecond();
    // The line's day may hide a further movement, after the opposite one.
    let has_opposite =
        opposite.is_some_and(|other| first_ms(other) <= Some(last) && first <= last_ms(other));
    Some(first) > first_ms(known) || (has_opposite && last > last_ms(known))
}

fn first_ms(range: &Range) -> Option<i64> {
    Some(timestamp(range.first.as_ref()?)?.as_millisecond())
}

fn last_ms(range: &Range) -> i64 {
    let last = range.last.as_ref().and_then(timestamp);
    last.map_or(i64::MAX, Timestamp::as_millisecond)
}

/// The kind of entry that a return or a refund gets.
fn kind(status: Status) -> EntryKind {
    if status == Status::Returned {
        EntryKind::Dispute
    } else {
        EntryKind::Refund
    }
}
