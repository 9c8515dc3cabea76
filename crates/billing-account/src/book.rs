//! The first step from a journal to a balance: which facts count. Applies the corrections, strikes
//! and undos, and adds up each payment's refunds, disputes and shares. Says nothing about the debt.

use billing_types::books::RowTotal;
use billing_types::currency::Currency;
use billing_types::entry::{EntryKind, PayingCustomer, VoidReason};
use billing_types::ids::{AmountMinor, InvoiceId, Reference, WallTime};
use billing_types::journal::{
    Doubt, EntryDate, Fact, FactKind, OpenDispute, Origin, Posting, Waiver,
};
use billing_types::lost_change::{LostChange, LostChangeKind};
use billing_types::reply::InvoiceStatus;
use billing_types::row_question::VoidRowAnswer;
use billing_types::rule;

use crate::line::{Line, PaidBy, Void};

/// A fact with its position in the journal.
pub(crate) type Numbered<'a> = (usize, &'a Fact);

/// Returns the facts that `is_known` selects, except any fact that a selected undo takes back.
pub fn standing_facts(journal: &[Fact], is_known: impl Fn(usize) -> bool) -> Vec<Numbered<'_>> {
    let known = || {
        (0..)
            .zip(journal)
            .filter(|(position, _)| is_known(*position))
    };
    let undone: Vec<usize> = known()
        .filter_map(|(_, fact)| match fact.kind {
            FactKind::Undone { position } => Some(position as usize),
            _ => None,
        })
        .collect();
    known()
        .filter(|(position, _)| !undone.contains(position))
        .collect()
}

/// The part of a payment that an operator has given to another invoice. It may be 0.
#[derive(Clone)]
pub struct Share {
    pub(crate) payment: Reference,
    pub(crate) to: InvoiceId,
    pub amount: u64,
    pub position: usize,
    /// The position of the split that later ones have only corrected. None: the amount is 0.
    pub(crate) given_at: Option<usize>,
}

/// A cancellation that no later fact has lifted.
#[derive(Clone, Copy)]
pub struct Cancellation {
    pub position: usize,
    pub at: Option<WallTime>,
    /// The invoice's row was closed, and no operator has cancelled it.
    pub by_row: bool,
    /// The row is void, and an operator has decided that its payments were not owed either.
    pub(crate) keeps_nothing: bool,
}

impl Cancellation {
    /// Whether the entry is dated before this cancellation, and was reported after it.
    pub(crate) fn has_missed(&self, line: &Line) -> bool {
        line.counts_since > self.position && self.is_later_than(line) && !self.by_row
    }

    /// Whether the merchant keeps this payment: the ledger knew it at the cancellation, or an
    /// operator has kept it since. A cancellation never keeps a late payment with a later date,
    /// because the operator has then answered about a later cancellation.
    pub(crate) fn keeps(&self, payment: &Line) -> bool {
        payment.counts_since < self.position || (payment.is_kept && self.is_later_than(payment))
    }

    fn is_later_than(&self, line: &Line) -> bool {
        line.at().map(WallTime::second) < self.at.map(WallTime::second)
    }
}

/// One version of the invoice's total.
#[derive(Clone, Copy)]
pub(crate) struct Statement {
    pub(crate) position: usize,
    pub(crate) amount: u64,
    pub(crate) status: InvoiceStatus,
    /// A higher version of an own invoice has brought it.
    pub(crate) is_version: bool,
}

/// A waiver that is not undone.
#[derive(Clone)]
pub struct WaiverLine {
    pub waiver: Waiver,
    pub position: usize,
    pub(crate) at: Option<WallTime>,
    /// The position of the fact that has lifted its cancellation.
    pub(crate) ended_at: Option<usize>,
}

/// The newest total of a row.
#[derive(Clone)]
pub struct TotalLine {
    /// Its other money is without the listed payments that the ledger has recorded since.
    pub stated: RowTotal,
    pub position: usize,
    pub(crate) recorded_at: Option<WallTime>,
}

/// The facts of a journal that count.
#[derive(Clone, Default)]
pub struct Book {
    /// None: the debt is not stated yet.
    pub currency: Option<Currency>,
    /// The oldest first.
    pub(crate) statements: Vec<Statement>,
    /// All entries in their order of arrival, also the void ones.
    pub lines: Vec<Line>,
    /// The ids that were struck or reversed without an entry.
    pub void_ids: Vec<(Reference, Void)>,
    pub shares: Vec<Share>,
    pub open_disputes: Vec<OpenDispute>,
    pub cancellation: Option<Cancellation>,
    /// The sum that an operator has accepted in place of the debt, less later credit notes.
    pub accepted: Option<u64>,
    pub void_row_answer: Option<VoidRowAnswer>,
    /// The newest sign of a lost change, unless the amount due was confirmed since.
    pub(crate) lost_change: Option<LostChange>,
    /// The position of an operator's newest word that a shortfall is owed.
    pub(crate) shortfall_owed_at: Option<usize>,
    /// It replaces the statements and the reports of the row.
    pub total: Option<TotalLine>,
    /// `own_sum.rs` has the invoice's sums, and no cancellation or accepted sum overrides them.
    pub has_one_sum: bool,
    /// The position of [`FactKind::PlainSum`].
    plain_from: Option<usize>,
    /// The oldest first.
    pub(crate) waivers: Vec<WaiverLine>,
    /// The positions at which a person has made a paid or cancelled invoice due again.
    pub reopened_at: Vec<usize>,
}

impl Book {
    pub(crate) fn new(facts: &[Numbered<'_>], currency: Option<Currency>) -> Self {
        let mut book = Self {
            currency,
            ..Self::default()
        };
        for (position, fact) in facts {
            book.read_entry_fact(*position, fact);
        }
        for (position, fact) in facts {
            book.read_payer_fact(*position, fact);
        }
        book.void_other_customers_payments();
        book.void_second_ids(facts);
        book.add_up_returns();
        for (position, fact) in facts {
            book.read_decision(*position, fact);
        }
        book.drop_waivers_of_void_payments(facts);
        book
    }

    /// The payment of an open sum confirms a cancellation that may be a late repeat, and the ledger then
    /// writes its waiver just before that payment. The question returns if the payment is void.
    fn drop_waivers_of_void_payments(&mut self, facts: &[Numbered<'_>]) {
        for [(position, waived), (_, paid)] in facts.array_windows() {
            if let (FactKind::Waived(_), FactKind::Entry(payment)) = (&waived.kind, &paid.kind)
                && self.is_plain(*position)
                && waived.recorded_at == paid.recorded_at
                && self
                    .cancellation
                    .is_some_and(|first| first.at != waived.recorded_at)
                && self.is_void(&payment.id)
            {
                self.waivers.retain(|line| line.position != *position);
            }
        }
    }

    /// Applies a fact about the debt or about one entry.
    fn read_entry_fact(&mut self, position: usize, fact: &Fact) {
        match &fact.kind {
            FactKind::Debt { amount } => self.statements.push(Statement {
                position,
                amount: amount.get(),
                status: fact.status,
                is_version: fact.origin == Origin::Ledger,
            }),
            FactKind::OneSum => self.has_one_sum = true,
            FactKind::PlainSum => {
                self.has_one_sum = true;
                self.plain_from = Some(position);
            }
            FactKind::Entry(posting) => self.add_line(position, fact.origin, posting),
            FactKind::Corrected {
                entry,
                amount,
                date,
            } => self.correct(position, entry, *amount, *date),
            FactKind::Struck { entry } => self.void(position, entry, VoidReason::Struck),
            FactKind::Retracted { entry } => self.void(position, entry, VoidReason::Undone),
            FactKind::Reversed { entry, .. } => self.void(position, entry, VoidReason::Reversed),
            FactKind::DisputeOpened(dispute) => {
                self.open_disputes.push(OpenDispute::clone(dispute))
            }
            FactKind::Debit { payment } => self.change(payment, |line| line.is_debit = true),
            FactKind::Claimed { payment } => self.change(payment, |line| line.posting.own = true),
            FactKind::Verified { entry } => self.change(entry, |line| line.is_verified = true),
            FactKind::Kept { payment } => self.change(payment, |line| line.is_kept = true),
            FactKind::Doubted { entry, doubt } => {
                self.change(entry, |line| line.doubt = Some((*doubt, position)));
            }
            FactKind::Confirmed { entry } => self.change(entry, |line| {
                line.doubt.take_if(|(doubt, _)| !doubt.needs_own_answer());
            }),
            FactKind::Answered { entry } => self.change(entry, |line| line.doubt = None),
            FactKind::Dated { entry, date } => {
                self.change(entry, |line| line.posting.date = Some(*date));
            }
            FactKind::RefundExplained { refund, returned } => {
                self.change(refund, |line| {
                    line.explained = Some(*returned);
                    line.explained_at = position;
                });
            }
            FactKind::GiftConfirmed { refund, gift } => {
                self.change(refund, |line| line.sure_gift = *gift);
            }
            FactKind::RefundAssumed { refund, returned } => {
                self.change(refund, |line| line.assumed = Some(*returned));
            }
            FactKind::Split {
                payment,
                to,
                amount,
            } => {
                let corrected = self.share(payment, to).and_then(|share| share.given_at);
                self.shares
                    .retain(|share| share.payment != *payment || share.to != *to);
                self.shares.push(Share {
                    payment: payment.clone(),
                    to: to.clone(),
                    amount: *amount,
                    position,
                    given_at: (*amount > 0).then_some(corrected.unwrap_or(position)),
                });
            }
            FactKind::RowReported(_)
            | FactKind::RowAssumed(_)
            | FactKind::Cancelled { .. }
            | FactKind::Requeued
            | FactKind::RowReturned
            | FactKind::Accepted { .. }
            | FactKind::PartWasOwed
            | FactKind::RulesChanged { .. }
            | FactKind::RulesAccepted
            | FactKind::RiseAccepted(_)
            | FactKind::VoidRowDecided(_)
            | FactKind::NotDeducted { .. }
            | FactKind::PaidBy { .. }
            | FactKind::OtherCustomerAccepted { .. }
            | FactKind::LostChangeFound(_)
            | FactKind::LostChangeEnded { .. }
            | FactKind::ShortfallOwed { .. }
            | FactKind::Total(_)
            | FactKind::Inquiry { .. }
            | FactKind::Chargeback(_)
            | FactKind::SamePayment { .. }
            | FactKind::Waived(_)
            | FactKind::Undone { .. } => {}
        }
    }

    /// Applies a fact about the customer of a payment. Runs after all entries are read.
    fn read_payer_fact(&mut self, position: usize, fact: &Fact) {
        match &fact.kind {
            FactKind::PaidBy {
                payment,
                customer,
                is_payer,
            } => self.change(payment, |line| {
                line.paid_by = Some(PaidBy {
                    customer: PayingCustomer::clone(customer),
                    position,
                    is_payer: *is_payer,
                    is_accepted: false,
                });
            }),
            FactKind::OtherCustomerAccepted { payment } => self.change(payment, |line| {
                if let Some(paid_by) = &mut line.paid_by {
                    paid_by.is_accepted = true;
                }
            }),
            _ => {}
        }
    }

    /// Voids each payment by another customer than the payer, unless it is accepted. Until the debt
    /// is stated there is no payer, so the payment waits as any other does.
    fn void_other_customers_payments(&mut self) {
        let is_stated = self.debt().is_some();
        let reason = VoidReason::OtherCustomer;
        for line in &mut self.lines {
            let Some(paid_by) = line.paid_by.as_ref().filter(|paid_by| !paid_by.is_payer) else {
                continue;
            };
            match &mut line.void {
                Some(void) if void.reason == VoidReason::Struck => void.reason = reason,
                None if is_stated && !paid_by.is_accepted => {
                    let position = paid_by.position;
                    line.void = Some(Void { reason, position });
                    line.sum_changed_at = line.sum_changed_at.max(position);
                    line.is_payer_asked = true;
                }
                Some(_) | None => {}
            }
        }
    }

    /// Voids each second id of a payment: while it is in question, and once an operator has joined
    /// it to that payment. The payment then gets its refunds and disputes.
    fn void_second_ids(&mut self, facts: &[Numbered<'_>]) {
        for line in &mut self.lines {
            if let Some((Doubt::SecondId, position)) = line.doubt {
                let reason = VoidReason::SecondId;
                line.void.get_or_insert(Void { reason, position });
            }
        }
        for (position, fact) in facts {
            let FactKind::SamePayment { entry, same_as } = &fact.kind else {
                continue;
            };
            self.void(*position, entry, VoidReason::SamePayment);
            for line in &mut self.lines {
                if let EntryKind::Refund { payment } | EntryKind::Dispute { payment } =
                    &mut line.posting.kind
                    && payment == entry
                    && rule!(JoinedIdsAreOnePayment)
                {
                    payment.clone_from(same_as);
                }
            }
        }
    }

    fn add_line(&mut self, position: usize, origin: Origin, posting: &Posting) {
        let earlier = self.void_ids.iter().position(|(id, _)| *id == posting.id);
        self.lines.push(Line {
            posting: posting.clone(),
            position,
            origin,
            changed_at: position,
            sum_changed_at: position,
            counts_since: position,
            amount: 0,
            void: earlier.map(|nth| self.void_ids.remove(nth).1),
            was_retracted: false,
            counts: false,
            doubt: None,
            is_debit: false,
            is_verified: origin == Origin::Program && posting.kind != EntryKind::Transfer,
            is_kept: false,
            explained: None,
            explained_at: 0,
            sure_gift: 0,
            assumed: None,
            refunded: 0,
            lost: 0,
            moved: 0,
            paid_by: None,
            is_payer_asked: false,
        });
    }

    fn change(&mut self, id: &Reference, change: impl FnOnce(&mut Line)) {
        if let Some(line) = self.lines.iter_mut().find(|line| line.id() == id) {
            change(line);
        }
    }

    fn correct(
        &mut self,
        position: usize,
        id: &Reference,
        amount: AmountMinor,
        date: Option<EntryDate>,
    ) {
        self.change(id, |line| {
            if line.void.is_some() {
                line.counts_since = position;
            }
            if line.void.is_some() || line.posting.amount != Some(amount) {
                line.sum_changed_at = position;
                // An operator has checked the amount of a transfer that the provider contradicts.
                if line.posting.kind == EntryKind::Transfer {
                    line.doubt.take_if(|(doubt, _)| *doubt == Doubt::OtherSum);
                }
            }
            line.posting.amount = Some(amount);
            line.posting.date = date;
            line.void = None;
            line.changed_at = position;
        });
    }

    fn void(&mut self, position: usize, id: &Reference, reason: VoidReason) {
        let void = Void { reason, position };
        if self.line(id).is_none() {
            self.void_ids.push((id.clone(), void));
        }
        self.change(id, |line| {
            line.void = Some(void);
            line.was_retracted |= reason == VoidReason::Undone;
            line.changed_at = position;
            line.sum_changed_at = position;
        });
    }

    /// Gives each line its amount, and each payment the sums that have left it. A refund and a
    /// dispute can each take the whole payment: a bank also returns a debit that was refunded.
    fn add_up_returns(&mut self) {
        let first_debt = self.statements.first().map_or(0, |first| first.amount);
        for line in &mut self.lines {
            line.amount = line.posting.amount.map_or(first_debt, AmountMinor::get);
            line.counts = line.void.is_none();
        }
        for nth in 0..self.lines.len() {
            let line = &self.lines[nth];
            let Some(id) = line.kind().payment().filter(|_| line.counts) else {
                continue;
            };
            let amount = line.amount;
            let is_refund = line.is_refund();
            let is_its_payment = |payment: &Line| payment.id() == id && payment.counts;
            let Some(from) = self.lines.iter().position(is_its_payment) else {
                self.lines[nth].counts = false;
                continue;
            };
            let payment = &mut self.lines[from];
            let most = payment.amount;
            let taken = if is_refund {
                &mut payment.refunded
            } else if rule!(DisputeIsOwedAgain) {
                &mut payment.lost
            } else {
                continue;
            };
            let amount = amount.min(most - *taken);
            *taken += amount;
            self.lines[nth].amount = amount;
        }
        for share in &self.shares {
            if let Some(payment) = self
                .lines
                .iter_mut()
                .find(|line| *line.id() == share.payment)
            {
                payment.moved += share.amount;
            }
        }
        let mut open_disputes = std::mem::take(&mut self.open_disputes);
        open_disputes.retain(|dispute| {
            let is_decided = self.line(&dispute.id).is_some() || self.is_void(&dispute.id);
            !is_decided && self.line(&dispute.payment).is_some_and(|line| line.counts)
        });
        self.open_disputes = open_disputes;
    }

    /// Applies a fact about the invoice as a whole. Runs after all entries are read, because a
    /// decision that rests on a payment ends with that payment.
    fn read_decision(&mut self, position: usize, fact: &Fact) {
        if self.lifts_cancellation(position, fact) || fact.kind == FactKind::RowReturned {
            self.cancellation = None;
            for line in &mut self.waivers {
                if line.waiver.is_of_cancellation {
                    line.ended_at.get_or_insert(position);
                }
            }
        }
        if self.confirms_entries(fact) {
            for line in &mut self.lines {
                line.doubt.take_if(|(doubt, raised_at)| {
                    *raised_at < position && !doubt.needs_own_answer()
                });
            }
        }
        match fact.kind {
            FactKind::Cancelled { by_row } => {
                let at = fact.recorded_at;
                let first = Cancellation {
                    position,
                    at,
                    by_row,
                    keeps_nothing: false,
                };
                self.cancellation.get_or_insert(first).by_row = by_row;
                self.accepted = None;
            }
            FactKind::PartWasOwed
                if self.cancellation.is_some() && self.is_unchanged_since(position) =>
            {
                self.cancellation = Some(Cancellation {
                    position,
                    at: fact.recorded_at,
                    by_row: false,
                    keeps_nothing: false,
                });
            }
            FactKind::Accepted { owed } if self.is_unchanged_since(position) => {
                let later = self.credit_notes().filter(|note| note.position > position);
                let credited: u64 = later.map(|note| note.amount).sum();
                self.accepted = owed.map(|owed| owed.saturating_sub(credited));
            }
            FactKind::Debt { .. } | FactKind::RiseAccepted(_) => self.accepted = None,
            FactKind::LostChangeFound(ref change) => {
                let is_recorded = change.kind == LostChangeKind::Unsettled
                    && self.line(&change.reference).is_some();
                if !is_recorded {
                    self.lost_change = Some(LostChange::clone(change));
                }
            }
            FactKind::Waived(ref waiver) => self.read_waiver(position, fact.recorded_at, waiver),
            // The retry of a FAILED invoice has this fact too.
            FactKind::Requeued if fact.status != InvoiceStatus::Failed => {
                self.reopened_at.push(position);
            }
            FactKind::LostChangeEnded { .. } => self.lost_change = None,
            FactKind::ShortfallOwed { .. } => self.shortfall_owed_at = Some(position),
            FactKind::Total(ref total) => self.read_total(position, fact.recorded_at, total),
            FactKind::VoidRowDecided(ref answer) => {
                if *answer != VoidRowAnswer::Archived {
                    self.cancellation = Some(Cancellation {
                        position,
                        at: fact.recorded_at,
                        by_row: false,
                        keeps_nothing: true,
                    });
                    self.accepted = None;
                }
                self.void_row_answer = Some(answer.clone());
            }
            _ => {}
        }
    }

    /// Takes a waiver, unless its cancellation is undone, or the payment that it keeps is void.
    fn read_waiver(&mut self, position: usize, at: Option<WallTime>, waiver: &Waiver) {
        let is_undone = waiver.is_of_cancellation && self.cancellation.is_none();
        if !is_undone && !waiver.kept.as_ref().is_some_and(|id| self.is_void(id)) {
            self.waivers.push(WaiverLine {
                waiver: waiver.clone(),
                position,
                at,
                ended_at: None,
            });
        }
    }

    /// Whether the fact at this position follows the rules of [`FactKind::PlainSum`].
    pub fn is_plain(&self, position: usize) -> bool {
        self.plain_from.is_some_and(|from| from < position)
    }

    pub fn standing_waivers(&self) -> impl Iterator<Item = &WaiverLine> + Clone {
        self.waivers.iter().filter(|line| line.ended_at.is_none())
    }

    /// Whether the entry has no date of its own. It then has none, the time of its report, or the
    /// date of the return or the refund that has named it first.
    pub fn has_assumed_date(&self, journal: &[Fact], line: &Line) -> bool {
        let Some(date) = line.posting.date else {
            return true;
        };
        let recorded_at = journal[line.position].recorded_at;
        let is_implied_by = |back: &Line| {
            back.kind().payment() == Some(line.id())
                && back.posting.date == Some(date)
                && journal[back.position].recorded_at == recorded_at
        };
        (date.day.is_none() && recorded_at == Some(date.at)) || self.lines.iter().any(is_implied_by)
    }

    /// Takes a row's total. It ends the cancellation by a closed row, and new sums replace an
    /// accepted one. A person's total also says that no shortfall is hidden.
    ///
    /// A listed payment is other money until the ledger records it. For example, the row has 30
    /// paid as `pi_1`. After the webhook of `pi_1` those 30 are an entry, and the other money is 0.
    fn read_total(&mut self, position: usize, recorded_at: Option<WallTime>, total: &RowTotal) {
        let recorded_since: u64 = self
            .lines
            .iter()
            .filter(|line| line.kind().is_money_in() && line.position > position)
            .filter(|line| total.listed.contains(line.id()))
            .map(|line| line.amount)
            .sum();
        let mut stated = total.clone();
        stated.other = total.other.saturating_sub(recorded_since);
        let sums = |total: &RowTotal| (total.total, total.other, total.is_void);
        let has_same_sums = self.stated_total().map(sums) == Some(sums(&stated));
        if total.is_by_person || !has_same_sums {
            self.accepted = None;
        }
        if total.is_by_person {
            self.shortfall_owed_at = Some(position);
        }
        self.cancellation.take_if(|cancelled| cancelled.by_row);
        self.total = Some(TotalLine {
            stated,
            position,
            recorded_at,
        });
    }

    pub fn stated_total(&self) -> Option<&RowTotal> {
        self.total.as_ref().map(|total| &total.stated)
    }

    /// The money that a row has got without an entry. 0 without a total.
    pub fn other_money(&self) -> u64 {
        self.stated_total().map_or(0, |total| total.other)
    }

    /// Whether the row's total names this entry as one that the row has.
    pub fn total_lists(&self, id: &Reference) -> bool {
        self.stated_total()
            .is_some_and(|total| total.listed.contains(id))
    }

    /// Whether this fact makes the whole debt owed again, after a cancellation or a closed row.
    pub(crate) fn lifts_cancellation(&self, position: usize, fact: &Fact) -> bool {
        match &fact.kind {
            FactKind::Requeued => true,
            FactKind::Accepted { .. } => self.is_unchanged_since(position),
            _ => self.is_marked_paid_by(fact),
        }
    }

    /// Whether with this fact an operator vouches for all earlier entries.
    pub(crate) fn confirms_entries(&self, fact: &Fact) -> bool {
        matches!(fact.kind, FactKind::Accepted { .. } | FactKind::PartWasOwed)
            || self.is_marked_paid_by(fact)
    }

    /// Whether the fact has marked the invoice as paid, and that was not struck, undone or lowered.
    fn is_marked_paid_by(&self, fact: &Fact) -> bool {
        let FactKind::Entry(posting) = &fact.kind else {
            return false;
        };
        let stands = |line: &Line| line.void.is_none() && line.posting.amount >= posting.amount;
        posting.pays_rest && self.line(&posting.id).is_some_and(stands)
    }

    /// Whether no payment from before this position was voided, corrected or lost in full since.
    fn is_unchanged_since(&self, position: usize) -> bool {
        let is_lost_since = |payment: &Line| {
            payment.is_all_lost()
                && self
                    .returns_of(payment.id())
                    .any(|line| line.is_dispute() && line.position > position)
        };
        self.lines
            .iter()
            .filter(|line| line.kind().is_money_in() && line.position < position)
            .all(|payment| payment.sum_changed_at < position && !is_lost_since(payment))
    }

    /// Lets the cancellation keep the payments that it has missed, as if the ledger had known them.
    pub(crate) fn keep_late_payments(&mut self) {
        if let Some(cancellation) = self.cancellation {
            for line in &mut self.lines {
                line.is_kept |= line.is_from_outside() && cancellation.has_missed(line);
            }
        }
    }

    /// Whether the ledger has copied this dispute to a share from the invoice of its payment.
    pub fn is_copied_dispute(&self, line: &Line) -> bool {
        let payment = line.kind().payment().and_then(|id| self.line(id));
        line.is_dispute()
            && payment.is_some_and(|payment| payment.posting.share_of.is_some())
            && matches!(line.origin, Origin::Ledger | Origin::EarlierRelease)
    }

    pub fn line(&self, id: &Reference) -> Option<&Line> {
        self.lines.iter().find(|line| line.id() == id)
    }

    /// Returns why this id does not count, even if it never had an entry.
    pub fn void_of(&self, id: &Reference) -> Option<Void> {
        let without_entry = self.void_ids.iter().find(|(void, _)| void == id);
        self.line(id)
            .and_then(|line| line.void)
            .or(without_entry.map(|(_, void)| *void))
    }

    pub fn is_void(&self, id: &Reference) -> bool {
        self.void_of(id).is_some()
    }

    /// The payments by other customers about which an operator must decide.
    pub fn asked_payments(&self) -> impl Iterator<Item = &Line> {
        self.lines.iter().filter(|line| line.is_payer_asked)
    }

    /// Whether the entry is another customer's payment that does not count, or a refund or dispute
    /// of one.
    pub fn is_of_other_customer(&self, line: &Line) -> bool {
        let payment = line.kind().payment().unwrap_or(line.id());
        self.void_of(payment)
            .is_some_and(|void| void.reason == VoidReason::OtherCustomer)
    }

    /// Whether the entry is a refund or a dispute of a payment that an operator has struck.
    pub fn is_of_struck_payment(&self, line: &Line) -> bool {
        let void = line.kind().payment().and_then(|id| self.void_of(id));
        void.is_some_and(|void| void.reason == VoidReason::Struck)
    }

    /// The invoice's total as it was last stated.
    pub fn debt(&self) -> Option<u64> {
        self.statements.last().map(|statement| statement.amount)
    }

    /// Whether the total is zero, or a total of zero has closed the invoice since it was last
    /// reopened. Such an invoice needs no money to be paid.
    pub fn has_been_free(&self) -> bool {
        let has_closed = |total: &Statement| {
            matches!(
                total.status,
                InvoiceStatus::Pending | InvoiceStatus::Failed | InvoiceStatus::Paid
            ) && self.reopened_at.iter().all(|at| *at < total.position)
        };
        let mut free = self.statements.iter().filter(|total| total.amount == 0);
        self.debt() == Some(0) || free.any(has_closed)
    }

    /// Whether the entry is in the invoice's currency. If not, it pays nothing.
    pub fn has_currency(&self, line: &Line) -> bool {
        line.posting.currency.is_none() || line.posting.currency == self.currency
    }

    /// The entries that count, in the invoice's currency.
    pub fn counted(&self) -> impl Iterator<Item = &Line> {
        self.lines
            .iter()
            .filter(|line| line.counts && self.has_currency(line))
    }

    /// The payments and transfers that count.
    pub fn payments(&self) -> impl Iterator<Item = &Line> {
        self.counted().filter(|line| line.kind().is_money_in())
    }

    pub(crate) fn credit_notes(&self) -> impl Iterator<Item = &Line> {
        self.counted().filter(|line| line.is_credit_note())
    }

    pub fn refunds(&self) -> impl Iterator<Item = &Line> {
        self.counted().filter(|line| line.is_refund())
    }

    /// The refunds and lost disputes of this payment that count.
    pub fn returns_of<'a>(&'a self, payment: &'a Reference) -> impl Iterator<Item = &'a Line> {
        self.lines
            .iter()
            .filter(move |line| line.counts && line.kind().payment() == Some(payment))
    }

    pub fn share(&self, payment: &Reference, to: &InvoiceId) -> Option<&Share> {
        self.shares
            .iter()
            .find(|share| share.payment == *payment && share.to == *to)
    }
}

/// For each refund, the part that has returned an overpayment. The rest was a gift.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Returned(pub Vec<(Reference, u64)>);

impl Returned {
    /// The part of this refund that has returned an overpayment.
    pub fn by(&self, refund: &Line) -> u64 {
        if !rule!(RefundIsNotOwedAgain) {
            return refund.amount;
        }
        let found = self.0.iter().find(|(id, _)| id == refund.id());
        found.map_or(0, |(_, returned)| refund.amount.min(*returned))
    }

    pub fn total(&self) -> u64 {
        self.0.iter().map(|(_, returned)| returned).sum()
    }

    /// How much of this payment went back because it was too much.
    pub(crate) fn of_payment(&self, book: &Book, payment: &Line) -> u64 {
        book.returns_of(payment.id())
            .filter(|line| line.is_refund())
            .map(|refund| self.by(refund))
            .sum()
    }
}
