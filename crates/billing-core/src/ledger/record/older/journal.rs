//! Builds the journal that says what a record's older fields say. If today's rules then give other
//! sums than the old ones, the journal notes both, and an operator decides.

use billing_account::Account;
use billing_types::legacy_entry::{Decision, Entry, Question};
use billing_types::{
    AmountMinor, Doubt, EntryDate, EntryKind, Fact, FactKind, InvoiceStatus, Posting, RuleChange,
};

use crate::ledger::record::state::{Invoice, Phase, implied_fact};

impl Invoice {
    /// Returns the journal that says what this record's older fields say.
    pub(crate) fn older_journal(&self) -> Vec<Fact> {
        self.assert_is_older();
        let debt = self.submission.as_ref().map(|debt| FactKind::Debt {
            amount: debt.amount,
        });
        let row = self.extension.row.clone().map(FactKind::RowAssumed);
        let mut journal: Vec<Fact> = debt.iter().chain(&row).cloned().map(implied_fact).collect();
        let struck = self.notes.iter().flat_map(|notes| &notes.struck);
        if !self.has_money_v4() && struck.clone().next().is_none() {
            return journal;
        }

        let entries = self.entries_v4();
        let first_entry = journal.len();
        journal.extend(entries.iter().map(|entry| self.entry_fact(entry)));
        if let Some(Decision::Cancelled { kept, by_row }) = self.decision_v4() {
            let position = first_entry + self.entries_before_cancellation(&entries, kept);
            journal.insert(position, implied_fact(FactKind::Cancelled { by_row }));
        }
        journal.extend(
            entries
                .iter()
                .filter_map(|entry| self.strike_fact(&entries, entry)),
        );
        // Release 2 has kept only the id of a struck payment.
        for id in struck.filter(|id| entries.iter().all(|entry| entry.id != **id)) {
            journal.push(implied_fact(FactKind::Struck { entry: id.clone() }));
        }
        for offer in self
            .extension
            .sharing
            .iter()
            .flat_map(|sharing| &sharing.offered)
        {
            journal.extend(offer.shares.iter().map(|(to, amount)| {
                implied_fact(FactKind::Split {
                    payment: offer.id.clone(),
                    to: to.clone(),
                    amount: *amount,
                })
            }));
        }
        if let Some(debt) = debt.filter(|_| self.extension.gap.is_some()) {
            // A debt that is stated for a PAID invoice opens the gap.
            journal.push(fact_while(InvoiceStatus::Paid, debt));
        }
        if let Some(Decision::Accepted { owed }) = self.decision_v4() {
            journal.push(implied_fact(FactKind::Accepted { owed: Some(owed) }));
            journal.extend(row.map(implied_fact));
        }
        journal.extend(entries.iter().filter_map(question_fact));
        // The record has only the newest version of its debt, its row and its cancellation.
        let unclear = &entries[self.entries_with_known_gifts(&entries)..];
        journal.extend(unclear.iter().filter_map(refund_fact));

        let old = self.sums_v4().balance;
        let new = Account::new(&journal, self.currency()).balance;
        if RuleChange::between(old.due, old.to_refund, &new).is_some() {
            journal.push(implied_fact(FactKind::RulesChanged {
                due: old.due,
                to_refund: old.to_refund,
            }));
        }
        journal
    }

    fn entry_fact(&self, entry: &Entry) -> Fact {
        let charge = self
            .charges
            .iter()
            .find(|charge| charge.reference == entry.id);
        let amount = AmountMinor::new(self.amount_of_v4(entry)).ok();
        let posting = Posting {
            id: entry.id.clone(),
            kind: entry.kind.clone(),
            // An entry for the rest keeps its question if it could not be given an amount.
            amount: amount
                .filter(|_| entry.amount.is_some() || entry.question != Some(Question::OtherDebt)),
            currency: entry.currency,
            date: entry.at.map(|at| EntryDate { at, day: None }),
            test: entry.test,
            own: entry.own,
            pays_rest: false,
            number: charge
                .map(|charge| charge.number)
                .or_else(|| self.number_of_struck(entry)),
            share_of: self.split_from_v4(&entry.id),
        };
        fact_while(self.status_at_loss(), FactKind::Entry(Box::new(posting)))
    }

    /// Returns the status that a dispute or a strike is taken to have met. After a loss in REVIEW,
    /// only an operator charges again. If workers are charging the invoice, one has allowed that.
    fn status_at_loss(&self) -> InvoiceStatus {
        if self.phase == Phase::Ready {
            InvoiceStatus::Pending
        } else {
            InvoiceStatus::Review
        }
    }

    /// Returns the strike of an entry. A payment that its disputes have struck needs none.
    fn strike_fact(&self, entries: &[Entry], entry: &Entry) -> Option<Fact> {
        let is_all_lost = entry.kind.is_money_in()
            && self.taken_from_v4(entries, entry).1 == self.amount_of_v4(entry).max(1);
        // A row includes a strike unless the invoice was PAID.
        let status = if entry.loss_counted {
            self.status_at_loss()
        } else {
            InvoiceStatus::Paid
        };
        let id = entry.id.clone();
        (entry.struck && !is_all_lost).then(|| fact_while(status, FactKind::Struck { entry: id }))
    }

    /// Returns how many entries came before a cancellation that has kept all payments in full, or
    /// else 0. Their refunds were gifts, even if release 4 has set a later overpayment against
    /// them.
    fn entries_with_known_gifts(&self, entries: &[Entry]) -> usize {
        let Some(Decision::Cancelled { kept, .. }) = self.decision_v4() else {
            return 0;
        };
        let count = self.entries_before_cancellation(entries, kept);
        let paid: u64 = entries[..count]
            .iter()
            .filter(|entry| entry.kind.is_money_in() && !entry.struck)
            .map(|payment| self.net_paid_v4(entries, payment))
            .sum();
        if paid <= kept { count } else { 0 }
    }

    /// Returns how many entries came before the cancellation: those up to the last payment that it
    /// has kept, and the other entries that follow this payment directly.
    fn entries_before_cancellation(&self, entries: &[Entry], kept: u64) -> usize {
        let named = self.extension.kept_payments.as_ref();
        let mut sum = 0;
        let mut count = 0;
        for (nth, entry) in entries.iter().enumerate() {
            let is_kept = match named {
                Some(named) => named.iter().any(|payment| payment.id == entry.id),
                None => sum < kept && !entry.struck,
            };
            if entry.kind.is_money_in() && is_kept {
                let worth = self.net_paid_v4(entries, entry);
                let worth = if self.awaits_debt() && entry.amount.is_none() {
                    kept
                } else {
                    worth
                };
                sum += worth.saturating_sub(entry.refunded_excess(entries));
                count = nth + 1;
            }
        }
        let others = entries[count..]
            .iter()
            .take_while(|entry| !entry.kind.is_money_in());
        count + others.count()
    }

    pub(crate) fn has_money_v4(&self) -> bool {
        self.has_entries_v4() || !self.charges.is_empty() || self.decision_v4().is_some()
    }
}

/// Returns the part of a refund that the earlier release took for a returned overpayment.
fn refund_fact(entry: &Entry) -> Option<Fact> {
    let assumed = FactKind::RefundAssumed {
        refund: entry.id.clone(),
        returned: entry.excess,
    };
    (entry.excess > 0).then(|| implied_fact(assumed))
}

/// Returns the entry's question as a doubt, or else that the row includes this dispute.
fn question_fact(entry: &Entry) -> Option<Fact> {
    let id = entry.id.clone();
    let doubt = match entry.question {
        Some(Question::NotSubmitted) => Doubt::NotSubmitted,
        Some(Question::OtherSum) => Doubt::OtherSum,
        Some(Question::AttemptNotOpen) => Doubt::AttemptNotOpen,
        Some(Question::Uncounted) => Doubt::Uncounted,
        Some(Question::Short) => Doubt::UnexplainedAmount,
        Some(Question::OtherDebt) => Doubt::OtherDebt,
        Some(Question::AboveDebt) => Doubt::Unexpected,
        None if entry.loss_counted && matches!(entry.kind, EntryKind::Dispute { .. }) => {
            return Some(implied_fact(FactKind::Confirmed { entry: id }));
        }
        None => return None,
    };
    Some(implied_fact(FactKind::Doubted { entry: id, doubt }))
}

fn fact_while(status: InvoiceStatus, kind: FactKind) -> Fact {
    Fact {
        status,
        ..implied_fact(kind)
    }
}
