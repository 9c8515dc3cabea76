//! The balance of an invoice as a pure function of its journal, with the questions that the facts
//! leave open. Start at [`Account::new`].
//!
//! The same facts give the same sums in any order, or a question. While a question is open, the
//! invoice is in REVIEW, and the balance shows only what every answer would give.

use billing_types::currency::Currency;
use billing_types::entry::{Balance, EntryKind, Row, VoidReason};
use billing_types::ids::{AmountMinor, InvoiceId, Reference};
use billing_types::journal::{Doubt, Fact, FactKind};
use billing_types::journal_view::RuleChange;
use billing_types::lost_change::LostChange;
use billing_types::reply::InvoiceStatus;
use billing_types::reply::ReviewReason;
use billing_types::rule;

use crate::balance::Reading;
use crate::book::{Book, Returned, standing_facts};
use crate::debt_with_total::{Excess, has_money_changed_since};
use crate::debt_without_total::RowHistory;
use crate::gap::least_unpaid_since;
use crate::line::Line;
use crate::own_sum::was_given_up_in_vain;
use crate::purposes::Purposes;
use crate::sums::Sums;
use crate::{goodwill, refunds};

/// What an operator must say about an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether it belongs to this debt, although it came unannounced before the invoice.
    NotSubmitted,
    /// Whether it belongs to this debt, although it expected another owner, customer or currency.
    OtherDebt,
    /// Whether it pays the invoice, although the attempt asked for another amount or currency.
    OtherSum,
    /// Whether it pays the invoice, although its attempt's end or another report contradicts it.
    /// The entry's [`Doubt`] says which.
    Contradicted,
    /// Whether the row's amount counts it.
    Uncounted,
    /// Why we charged less than is due. A restore has lost a transfer or a credit note, or the debt
    /// has risen.
    Short,
    /// Why we charged more than the debt. A restore may have lost a correction.
    AboveDebt,
    /// Whether the merchant keeps a payment that is dated before the cancellation, and was
    /// reported after it. On an own invoice, also one whose return was given up and then reversed.
    PaidBeforeCancellation,
    /// Whether a refund has returned an overpayment, or was a gift.
    RefundPurpose,
    /// Whether a job's lower amount or a file's open amount has it subtracted already.
    MaybeSubtracted,
    /// Whether it pays the invoice, although another customer has made it.
    OtherCustomer,
    /// Whether it is its attempt's payment under a second id, or a further payment.
    SecondId,
    /// Whether the return or the refund has taken money of its own from this invoice.
    MoneyBack,
}

/// Everything that follows from an invoice's journal.
#[derive(Clone)]
pub struct Account {
    pub book: Book,
    pub row: Option<RowHistory>,
    /// The sums if no question were open.
    pub sums: Sums,
    /// The sums that clients see, and by which workers charge.
    pub balance: Balance,
    /// Each kind in the order of its entries.
    pub questions: Vec<(Reference, Question)>,
    pub purposes: Purposes,
    pub rule_change: Option<RuleChange>,
    /// Money went back, was struck or was split off, or the debt rose, while the invoice was
    /// closed, and no operator has requeued it since. Only an operator starts the next charge.
    pub is_stopped_by_loss: bool,
    /// The higher amount of the row that is in question. [`Account::new`] leaves the questions
    /// about a row open, because they are no facts: the ledger adds them.
    pub rise: Option<AmountMinor>,
    /// Set while the money of the void row is in question: an invoice that may be its copy.
    pub copy: Option<InvoiceId>,
    /// The row has a total, and it is unclear whether all money really came. Only a person or a new
    /// reading of the row can tell.
    pub is_money_unsure: bool,
    /// The row has a total that is newer than the last change of the journal's money.
    pub is_total_current: bool,
    /// There is an overpayment, and a question about the row may end it.
    is_refund_held: bool,
    /// [`Sums::covered`] if every date is exact.
    covered: u64,
}

impl Account {
    /// Computes the account. `currency` is the invoice's, or None before its debt is stated.
    pub fn new(journal: &[Fact], currency: Option<Currency>) -> Self {
        // 1. Which facts count.
        let reading = Reading::new(journal, currency, |_| true);

        // 2. What each refund was for, at the least and at the most, and the sums for both.
        let purposes = if reading.book.has_one_sum {
            goodwill::purposes(journal, &reading.book)
        } else {
            refunds::purposes(journal, &reading.book)
        };
        let Purposes { least, most, .. } = &purposes;
        let sums = reading.sums(most);
        let mut balance = sums.balance;
        let if_gifts = (least != most).then(|| reading.sums(least));
        let if_gifts = if_gifts.as_ref().unwrap_or(&sums);

        // 3. The questions.
        let mut questions = entry_questions(&reading, &sums, most);
        // A fall may have shrunk a waiver for only one answer, and a later sum would rest on that.
        let given_up = |sums: &Sums| sums.own.map(|own| own.given_up);
        let is_waiver_unclear = given_up(if_gifts) != given_up(&sums)
            && reading
                .book
                .refunds()
                .any(|line| reading.book.is_plain(line.position));
        if if_gifts.outcome() != sums.outcome() || is_waiver_unclear {
            let unclear = reading
                .book
                .refunds()
                .filter(|line| least.by(line) < most.by(line));
            questions.extend(unclear.map(|line| (line.id().clone(), Question::RefundPurpose)));
        }

        // A row can rise while our payment runs, so its gap may be a late fee. If the invoice were
        // PAID, a worker would close the row with that fee.
        let total = reading.book.total.as_ref();
        let has_row = reading.row.is_some() || total.is_some();
        if has_row && balance.gap > 0 && balance.due == 0 && questions.is_empty() {
            let ours = reading.book.payments().filter(|line| line.posting.own);
            questions.extend(ours.last().map(|line| (line.id().clone(), Question::Short)));
        }

        let by_others = reading.book.asked_payments();
        questions.extend(by_others.map(|line| (line.id().clone(), Question::OtherCustomer)));

        // 4. The sums that hold for every answer.
        balance.due = balance.due.min(if_gifts.balance.due);
        balance.to_refund = balance.to_refund.min(if_gifts.balance.to_refund);
        // What the merchant has kept moves no money, so it is worth no question. The dates decide.
        let mut covered = sums.covered;
        if least != most {
            let by_dates = reading.sums(&purposes.by_dates);
            covered = by_dates.covered;
            if reading
                .book
                .cancellation
                .is_some_and(|cancellation| !cancellation.by_row)
            {
                balance.owed = by_dates.balance.owed;
            }
        }
        let is_total_current =
            total.is_some_and(|total| !has_money_changed_since(journal, total.position));
        let excess = Excess::new(&reading.book, &balance, is_total_current);
        balance.to_refund = excess.sure;
        let is_debt_unsure = |(_, question): &(Reference, Question)| {
            matches!(
                question,
                Question::OtherDebt
                    | Question::AboveDebt
                    | Question::MaybeSubtracted
                    | Question::SecondId
                    | Question::MoneyBack
            )
        };
        let is_goodwill_unsure = |(id, question): &(Reference, Question)| {
            let is_plain = |line: &Line| reading.book.is_plain(line.position);
            *question == Question::RefundPurpose && reading.book.line(id).is_some_and(is_plain)
        };
        if questions.iter().any(is_debt_unsure)
            || questions.iter().any(is_goodwill_unsure)
            || !reading.book.open_disputes.is_empty()
        {
            balance.to_refund = 0;
        }
        let rule_change = rule_change(journal, &balance);
        if let Some(change) = rule_change {
            balance.due = balance.due.min(change.old_due);
            balance.to_refund = 0;
        }
        Self {
            is_stopped_by_loss: is_stopped_by_loss(journal, &reading.book, most),
            book: reading.book,
            row: reading.row,
            sums,
            balance,
            questions,
            purposes,
            rule_change,
            rise: None,
            copy: None,
            is_money_unsure: excess.is_unsure,
            is_total_current,
            is_refund_held: false,
            covered,
        }
    }

    pub fn asks_about_row(&self) -> bool {
        self.rise.is_some() || self.copy.is_some()
    }

    /// Returns the sign of a lost change, unless the debt is stated and nothing is due.
    pub fn lost_change(&self) -> Option<&LostChange> {
        let matters = self.balance.due > 0 || self.book.debt().is_none();
        self.book.lost_change.as_ref().filter(|_| matters)
    }

    /// Shows no sum to refund. The overpayment still keeps the invoice in REVIEW.
    pub fn hold_refund(&mut self) {
        self.is_refund_held = std::mem::take(&mut self.balance.to_refund) > 0;
    }

    /// The money that was neither refunded, taken back by a bank, nor given to another invoice.
    pub fn held(&self) -> u64 {
        self.book.payments().map(Line::left).sum()
    }

    /// Why an operator must decide about this money. None: no need.
    pub fn review_reason(&self) -> Option<ReviewReason> {
        let has_excess = self.balance.to_refund > 0
            || self.is_refund_held
            || self.is_money_unsure
            || self.awaits_dispute();
        let is_overpaid = has_excess && rule!(OverpaymentReviewed);
        match self.questions.first().map(|(_, question)| question) {
            _ if is_overpaid && self.is_given_up() => Some(ReviewReason::WasCancelled),
            _ if is_overpaid && self.received().count() > 1 => Some(ReviewReason::SecondCharge),
            Some(Question::NotSubmitted | Question::OtherDebt) => Some(ReviewReason::NotSubmitted),
            Some(Question::Contradicted) => Some(ReviewReason::AttemptNotOpen),
            Some(Question::SecondId) => Some(ReviewReason::SecondCharge),
            Some(_) => Some(ReviewReason::OtherSum),
            None => (is_overpaid || self.rule_change.is_some()).then_some(ReviewReason::OtherSum),
        }
    }

    /// Whether there is an overpayment that an open dispute may still take.
    pub fn awaits_dispute(&self) -> bool {
        self.sums.balance.to_refund > 0 && !self.book.open_disputes.is_empty()
    }

    /// Whether payments cover the debt. If nothing is due otherwise, the invoice is CANCELLED.
    pub fn is_paid(&self) -> bool {
        if self.book.has_one_sum {
            return self.sums.is_own_paid;
        }
        let whole = self.sums.whole;
        let owed = self.balance.owed;
        let is_covered = match self.book.accepted {
            Some(accepted) => self.covered >= accepted.min(whole.max(1)),
            None => owed > 0 && (owed + self.sums.shortfall >= whole || self.is_paid_by_row()),
        };
        let has_money = self.received().next().is_some() || self.book.other_money() > 0;
        is_covered && self.balance.due == 0 && has_money
    }

    /// Whether the row is paid and lists a payment of ours. For example, we charged 9 of 34, and
    /// the shop has booked a transfer of 25 that only its table knows.
    fn is_paid_by_row(&self) -> bool {
        let closing = self.row().and_then(|row| row.closing);
        self.is_closed_by_row()
            && closing.is_some_and(|closing| !closing.is_void)
            && self
                .received()
                .any(|payment| payment.posting.own && self.is_listed(payment.id()))
    }

    /// Whether the row owes nothing, and knows of every loss of its payments.
    pub fn is_closed_by_row(&self) -> bool {
        self.sums.row.as_ref().is_some_and(|row| row.is_closed)
    }

    /// Whether a cancellation, the table or credit notes have given up the unpaid rest.
    pub fn is_given_up(&self) -> bool {
        let is_credited =
            self.balance.credited > 0 && self.sums.whole == 0 && self.balance.due == 0;
        self.book.cancellation.is_some() || self.is_closed_by_row() || self.is_void() || is_credited
    }

    /// Whether only an operator or an application has given up the unpaid rest, and no void row.
    pub fn is_cancelled_by_operator(&self) -> bool {
        !self.is_void()
            && self
                .book
                .cancellation
                .is_some_and(|cancelled| !cancelled.by_row && !cancelled.keeps_nothing)
    }

    /// Whether all that is too much would be owed without an operator's cancellation. For example,
    /// an invoice of 80 is cancelled to stop its card, and the customer then transfers the 80.
    pub fn fits_cancelled_debt(&self) -> bool {
        let balance = &self.balance;
        self.is_cancelled_by_operator()
            && self.questions.len() == self.asked(Question::PaidBeforeCancellation).count()
            && balance.to_refund > 0
            && balance.paid <= self.sums.whole + balance.refunded
    }

    /// Whether the money has paid an own invoice, and is only too much because its total has
    /// fallen.
    pub fn is_above_lower_total(&self) -> bool {
        let balance = &self.balance;
        let totals = self.book.statements.iter().map(|total| total.amount);
        let highest = totals.max().unwrap_or(0).saturating_sub(balance.credited);
        self.sums.is_own_paid
            && self.book.cancellation.is_none()
            && self.questions.len() == self.asked(Question::RefundPurpose).count()
            && highest > self.sums.whole
            && (self.sums.whole..=highest).contains(&balance.paid)
    }

    /// Whether the row has a total, and has given up its rest.
    pub fn is_void(&self) -> bool {
        self.book.stated_total().is_some_and(|total| total.is_void)
    }

    pub fn row(&self) -> Option<&Row> {
        self.row.as_ref().map(|history| &history.row)
    }

    /// Whether the newest report of the invoice's row lists this payment.
    pub fn is_listed(&self, payment: &Reference) -> bool {
        self.row.as_ref().is_some_and(|row| row.lists(payment)) || self.book.total_lists(payment)
    }

    /// The payments and transfers of which the merchant still has something, in any currency.
    pub fn received(&self) -> impl Iterator<Item = &Line> {
        self.book.lines.iter().filter(|line| line.is_received())
    }

    pub fn question_about(&self, entry: &Reference) -> Option<Question> {
        let found = self.questions.iter().find(|(id, _)| id == entry);
        found.map(|(_, question)| *question)
    }

    /// Whether the entry itself is in question. What a refund was for is no such question, and
    /// from release 9 nor is whether the merchant keeps a payment.
    pub fn doubts(&self, entry: &Reference) -> bool {
        match self.question_about(entry) {
            None | Some(Question::RefundPurpose) => false,
            Some(Question::PaidBeforeCancellation) => {
                let line = self.book.line(entry);
                line.is_some_and(|line| !self.book.is_plain(line.position))
            }
            Some(_) => true,
        }
    }

    pub fn asked(&self, wanted: Question) -> impl Iterator<Item = &Reference> {
        self.questions
            .iter()
            .filter(move |(_, question)| *question == wanted)
            .map(|(entry, _)| entry)
    }

    pub fn asks(&self, question: Question) -> bool {
        self.asked(question).next().is_some()
    }

    /// Whether all that is unclear is if the row's amount counts a dispute.
    pub fn questions_only_disputes(&self) -> bool {
        let is_dispute = |id: &Reference| self.book.line(id).is_some_and(Line::is_dispute);
        !self.questions.is_empty()
            && self.questions.iter().all(|(id, _)| is_dispute(id))
            && self.asked(Question::MoneyBack).next().is_none()
            && self.sums.balance.to_refund == 0
            && self.rule_change.is_none()
    }

    /// Whether all that is unclear is if the payments of other customers count.
    pub fn questions_only_payers(&self) -> bool {
        let asked = self.book.asked_payments().count();
        asked > 0 && asked == self.questions.len() && self.sums.balance.to_refund == 0
    }

    /// Whether the bank has taken money back, or an entry was struck or has failed. An undone entry
    /// is no loss, because it was never there.
    pub fn has_lost_money(&self) -> bool {
        self.book.lines.iter().any(is_loss)
    }

    /// Whether the newest change of an entry's sum is such a loss.
    pub fn ends_with_loss(&self) -> bool {
        let lines = self.book.lines.iter();
        lines
            .max_by_key(|line| line.sum_changed_at)
            .is_some_and(is_loss)
    }
}

fn is_loss(line: &Line) -> bool {
    match line.void.map(|void| void.reason) {
        Some(VoidReason::Struck) => true,
        Some(VoidReason::Reversed) => line.kind().is_money_in(),
        Some(
            VoidReason::Undone
            | VoidReason::OtherCustomer
            | VoidReason::SecondId
            | VoidReason::SamePayment,
        ) => false,
        None => line.is_dispute() && line.counts,
    }
}

fn is_stopped_by_loss(journal: &[Fact], book: &Book, returned: &Returned) -> bool {
    let requeued_at = journal
        .iter()
        .rposition(|fact| fact.kind == FactKind::Requeued);
    let losses = book.lines.iter().filter(|line| is_loss(line));
    let rises = book
        .statements
        .windows(2)
        .filter(|pair| pair[1].amount > pair[0].amount);
    // A win does not start the collection that the loss has stopped.
    let stated_at = book.statements.first().map_or(0, |first| first.position);
    let disputes = book.lines.iter().filter(|line| {
        let is_won_later = line.void.is_some_and(|void| {
            void.reason == VoidReason::Reversed && void.position > line.position.max(stated_at)
        });
        line.is_dispute() && (line.counts || is_won_later)
    });
    let is_requeued = |position: usize| Some(position) < requeued_at;
    let is_early = |line: &Line| line.position < stated_at && !is_requeued(line.position);
    disputes.clone().any(is_early)
        || losses
            .map(|line| line.changed_at)
            .chain(disputes.map(|line| line.position))
            .chain(book.shares.iter().filter_map(|share| share.given_at))
            .chain(rises.map(|pair| pair[1].position))
            .filter(|position| !is_requeued(*position))
            .any(|position| was_closed_before(journal, book, returned, position))
}

/// Whether nothing was due when the fact at `position` came. The status of that time tells, unless
/// it was REVIEW, or an operator has mended an earlier mistake since. Then the sums without the
/// mistake decide. A correction that the operator has undone mends nothing.
fn was_closed_before(journal: &[Fact], book: &Book, returned: &Returned, position: usize) -> bool {
    let is_earlier = |id| book.line(id).is_some_and(|line| line.position < position);
    // A new split brings back the line of an earlier share, but corrects nothing.
    let is_new_share = |id| {
        book.line(id)
            .is_some_and(|line| line.posting.share_of.is_some() && line.counts_since > position)
    };
    let is_undone = |later: usize| {
        let position = later as u32;
        journal[later..]
            .iter()
            .any(|fact| fact.kind == FactKind::Undone { position })
    };
    let mends_earlier = |later: usize| match &journal[later].kind {
        FactKind::Undone { position: undone } => (*undone as usize) < position,
        FactKind::Retracted { entry } => is_earlier(entry),
        FactKind::Corrected { entry, .. } => is_earlier(entry) && !is_new_share(entry),
        FactKind::Split { payment, to, .. } => journal[..position].iter().any(|fact| {
            matches!(&fact.kind, FactKind::Split { payment: split, to: other, amount: 1.. }
                if split == payment && other == to)
        }),
        _ => false,
    };
    let is_remedy = |later: usize| mends_earlier(later) && !is_undone(later);
    let status = journal[position].status;
    if status != InvoiceStatus::Review && !(position + 1..journal.len()).any(is_remedy) {
        return matches!(status, InvoiceStatus::Paid | InvoiceStatus::Cancelled);
    }
    let reading = Reading::new(journal, book.currency, |other| {
        other < position || (other > position && is_remedy(other))
    });
    reading.sums(returned).balance.due == 0
}

/// Returns both sums while those of an earlier release differ from today's, and no operator has
/// decided.
fn rule_change(journal: &[Fact], balance: &Balance) -> Option<RuleChange> {
    let is_change = |fact: &Fact| matches!(fact.kind, FactKind::RulesChanged { .. });
    if !journal.iter().any(is_change) {
        return None;
    }
    let mut change = None;
    for (_, fact) in standing_facts(journal, |_| true) {
        match fact.kind {
            FactKind::RulesChanged { due, to_refund } => {
                change = RuleChange::between(due, to_refund, balance);
            }
            FactKind::RulesAccepted | FactKind::Accepted { .. } | FactKind::PartWasOwed => {
                change = None
            }
            _ => {}
        }
    }
    change
}

/// Returns the questions about single entries. A doubt is a question only while its answer can
/// change a sum.
fn entry_questions(
    reading: &Reading,
    sums: &Sums,
    returned: &Returned,
) -> Vec<(Reference, Question)> {
    let book = &reading.book;
    // A second id inflates the excess, so that question comes first.
    let may_count_twice = book
        .payments()
        .any(|line| matches!(line.doubt, Some((Doubt::MayHaveOtherId, at)) if book.is_plain(at)));
    let question = |line: &Line| {
        let is_unclear = sums.row.iter().any(|row| row.unclear.contains(line.id()));
        let is_late_for_cancellation = sums.balance.to_refund > 0
            && !may_count_twice
            && match sums.own {
                Some(own) => {
                    line.kind().is_money_in()
                        && own.given_up > 0
                        && was_given_up_in_vain(book, line)
                }
                None => book.cancellation.is_some_and(|cancellation| {
                    line.is_from_outside() && cancellation.has_missed(line) && !line.is_kept
                }),
            };
        doubt_that_matters(reading, sums, returned, line)
            .or(is_unclear.then_some(Question::Uncounted))
            .or(is_late_for_cancellation.then_some(Question::PaidBeforeCancellation))
    };
    let any_question = |line: &Line| match line.doubt {
        Some((doubt, _)) if doubt.needs_own_answer() => own_question(book, line, doubt),
        _ if line.counts && !line.is_all_lost() => question(line),
        // The return may have taken only a part of the true amount.
        Some((Doubt::OtherReportedSum, at)) if line.counts && book.is_plain(at) => question(line),
        Some((Doubt::MayHaveOtherId, at)) if line.counts && has_paid_twin(book, line, at) => {
            question(line)
        }
        _ => None,
    };
    book.lines
        .iter()
        .filter_map(|line| Some((line.id().clone(), any_question(line)?)))
        .collect()
}

/// Returns the question for a doubt that needs its own answer. Such an entry may not count yet.
fn own_question(book: &Book, line: &Line, doubt: Doubt) -> Option<Question> {
    let void = line.void.map(|void| void.reason);
    let is_asked = match doubt {
        Doubt::SecondId => {
            return (void == Some(VoidReason::SecondId)).then_some(Question::SecondId);
        }
        // A strike ends this question, unless news has raised it after the strike.
        Doubt::UnclearReversal => line.void.is_none_or(|void| {
            void.reason == VoidReason::Reversed
                || line
                    .doubt
                    .is_some_and(|(_, raised_at)| void.position < raised_at)
        }),
        Doubt::OfStruckPayment => void.is_none() && book.is_of_struck_payment(line),
        _ => line.counts,
    };
    is_asked.then_some(Question::MoneyBack)
}

/// Whether a payment that was known when this returned one was doubted still has an equal amount.
/// The return may then have taken that payment's money.
fn has_paid_twin(book: &Book, returned: &Line, doubted_at: usize) -> bool {
    let is_twin = |other: &Line| other.position < doubted_at && other.amount == returned.amount;
    book.is_plain(doubted_at)
        && book
            .payments()
            .any(|other| other.is_received() && is_twin(other))
}

fn doubt_that_matters(
    reading: &Reading,
    sums: &Sums,
    returned: &Returned,
    line: &Line,
) -> Option<Question> {
    let book = &reading.book;
    let (doubt, raised_at) = line.doubt?;
    let is_listed = reading
        .row
        .iter()
        .any(|row| row.ever_listed.contains(line.id()))
        || book.total_lists(line.id());
    // A payment that has gone back as too much pays no invoice, so its doubt is moot.
    let given_back = if book.has_currency(line) {
        returned.of_payment(book, line)
    } else {
        line.refunded
    };
    let is_given_back = book.debt().is_some()
        && given_back == line.amount
        && (line.amount > 0 || !book.has_been_free());
    match doubt {
        Doubt::Unexpected | Doubt::UnexplainedAmount if is_above_debt(reading, sums, line) => {
            (sums.excess() > 0).then_some(Question::AboveDebt)
        }
        Doubt::UnexplainedAmount => {
            let whole = sums.whole.saturating_sub(book.other_money());
            let unpaid = least_unpaid_since(book, returned, line, whole);
            let is_explained = is_listed || book.shortfall_owed_at > Some(raised_at);
            (!is_explained && sums.balance.due > 0 && unpaid > 0).then_some(Question::Short)
        }
        Doubt::Unexpected | Doubt::Uncounted => None,
        // The refund may have taken the invoice's only payment, or only a part of the true amount.
        Doubt::MayHaveOtherId | Doubt::OtherReportedSum if book.is_plain(raised_at) => {
            Some(Question::Contradicted)
        }
        _ if is_given_back => None,
        Doubt::NotSubmitted => (!is_listed).then_some(Question::NotSubmitted),
        Doubt::AttemptNotOpen
        | Doubt::SharedId
        | Doubt::AlsoFailed
        | Doubt::SucceededAgain
        | Doubt::ForeignReference
        | Doubt::NotStated
        | Doubt::FormerPayer
        | Doubt::OtherReportedSum
        | Doubt::MayHaveOtherId => (!is_listed).then_some(Question::Contradicted),
        // These need their own answer, so `own_question` decides whether they matter.
        Doubt::SecondId
        | Doubt::UnclearReversal
        | Doubt::OfStruckPayment
        | Doubt::MayRepeatNews => None,
        Doubt::OtherDebt => Some(Question::OtherDebt),
        Doubt::OtherSum => Some(Question::OtherSum),
        Doubt::MaybeSubtracted => {
            let is_stated_since = book.statements.last()?.position > raised_at;
            (!is_stated_since).then_some(Question::MaybeSubtracted)
        }
    }
}

/// Whether our payment is more than any version of the debt since its report explains.
///
/// For example, we charged 55 after a deposit of 30, and the debt says 80. A restore may have lost
/// its correction to 85, so the 5 may be no overpayment. The same holds for our payment of a
/// cancelled invoice, whose requeue may be lost.
fn is_above_debt(reading: &Reading, sums: &Sums, payment: &Line) -> bool {
    let book = &reading.book;
    // No restore of the ledger loses a row's total.
    if book.total.is_some() && book.cancellation.is_none() {
        return false;
    }
    let statements = &book.statements;
    let earlier = statements.partition_point(|statement| statement.position < payment.position);
    let mut debts = statements[earlier.saturating_sub(1)..]
        .iter()
        .map(|statement| statement.amount);
    if reading.row.is_some() {
        return debts.all(|debt| payment.amount > debt.max(sums.whole));
    }
    let paid_before: u64 = book
        .counted()
        .filter(|line| line.id() != payment.id() && line.at() <= payment.at())
        .map(|line| match line.kind() {
            EntryKind::Payment | EntryKind::Transfer => line.worth(),
            EntryKind::CreditNote => line.amount,
            EntryKind::Refund { .. } | EntryKind::Dispute { .. } => 0,
        })
        .sum();
    let was_cancelled = book
        .cancellation
        .is_some_and(|cancellation| cancellation.position < payment.position);
    was_cancelled || debts.all(|debt| payment.amount != debt && payment.amount + paid_before > debt)
}
