//! The operator looks the condition of a choice up: in the shop's books, in its table, and at the
//! provider. Never in the ledger.

use anyhow::{Context, Result};
use billing_explain::choices::Condition;

use super::InvoiceReview;
use crate::scenarios::shop::debt::Way;
use crate::scenarios::shop::table::Table;

impl InvoiceReview<'_, '_> {
    pub(super) fn is_true(&self, condition: &Condition) -> Result<bool> {
        let shop = &*self.shop;
        let debt = &shop.debts[self.debt];
        let truth = shop.standing(self.debt);
        let excess = truth.excess_over(truth.price);
        let mut payments = shop.payments.of(&debt.id);
        let row_open = shop.row_open(self.debt)?;
        Ok(match condition {
            Condition::Always => true,
            Condition::AttemptCharged { key } => {
                payments.any(|payment| payment.key == *key && payment.has_succeeded())
            }
            Condition::AttemptMaySucceed { for_ms } => {
                *for_ms > 0 || payments.any(|payment| payment.is_running())
            }
            Condition::PaymentUnrecorded { recorded } => payments.any(|payment| {
                payment.has_succeeded() && recorded.iter().all(|known| known.id != payment.id)
            }),
            Condition::PaymentMayPay { payment } => shop
                .payments
                .find(payment)
                .is_some_and(|payment| payment.has_succeeded() || payment.is_running()),
            Condition::DisputeOpen => payments.any(|payment| !payment.open_disputes.is_empty()),
            Condition::LossUnrecorded { recorded } => payments
                .flat_map(|payment| &payment.lost_disputes)
                .any(|dispute| !recorded.contains(dispute)),
            Condition::EntryNotForInvoice { entry } => self.real_amount(entry).is_none(),
            Condition::NoSeparateMoney { entry, .. } => self.real_amount(&entry.id).is_none(),
            Condition::EntryAmountDiffers { entry } => {
                self.real_amount(&entry.id) != Some(entry.amount)
            }
            Condition::PaidForCustomer { payment, .. } => self.real_amount(payment).is_some(),
            Condition::EntriesMissing { recorded, open } => {
                let mut entries = self.typed_entries().into_iter();
                entries.any(|(id, ..)| !recorded.contains(&id))
                    && open.is_none_or(|open| truth.chargeable() < open)
            }
            Condition::PaidTooMuch => excess > 0,
            Condition::StillOwed { amount } => *amount <= truth.chargeable(),
            Condition::AnythingOwed => truth.missing() > 0,
            Condition::DebtDiffers { stated } => match debt.way {
                Way::Row => row_open != Some(truth.missing()),
                Way::File | Way::Api => debt.statement().amount != *stated,
            },
            Condition::DebtCancelled => truth.cancelled || debt.closed_with.is_some(),
            Condition::DebtHasOwner { or_open_row } => {
                debt.way == Way::Api || (*or_open_row && row_open > Some(0))
            }
            Condition::CancelledOnlyRest { payment } => {
                truth.paid < truth.price + debt.net_amount_of(payment, &shop.payments)
            }
            Condition::WasGift { refund, amount } => debt.gift_parts.get(refund) >= Some(amount),
            Condition::RowLacks { entry } => {
                let is_money = shop.amount_to_book(self.debt, entry) > 0;
                (is_money && !self.is_booked(entry)?) || !self.wrong_bookings()?.is_empty()
            }
            Condition::RowIsWrong => {
                !self.wrong_bookings()?.is_empty() || !self.missing_bookings()?.is_empty()
            }
            Condition::RowShows { open } => row_open == Some(*open),
            Condition::RowCounts { payment, open } => {
                !shop.table.iter().any(Table::lists_payments)
                    && row_open == Some(*open)
                    && self.is_booked(payment)?
            }
            // A restore may have brought an old amount back.
            Condition::BooksAskFor { amount } => {
                *amount <= debt.total && self.wrong_bookings()?.is_empty()
            }
            Condition::CopyReplaces { void, copy } => {
                let void = &shop.debts[self.debt_named(void)?];
                let copy = self.debt_named(copy)?;
                let lacks_money =
                    shop.debts[copy].share.is_some() && shop.standing(copy).unpaid() > 0;
                // After a restore, the move is made and the ledger has lost it.
                void.was_reissued && (lacks_money || void.moved.values().any(|sum| *sum > 0))
            }
            Condition::MoneyGoesBack { void } => shop.standing(self.debt_named(void)?).price == 0,
            // The shop makes no charge of its own, has no instalments, and is never upgraded. It
            // drops a higher amount that has come too late.
            Condition::HolderMaySend { .. }
            | Condition::PaymentRunning { .. }
            | Condition::PendingSucceeded { .. }
            | Condition::PendingEnded { .. }
            | Condition::PendingRuns { .. }
            | Condition::NotCollectedAgain { .. }
            | Condition::PaysOnlyOther { .. }
            | Condition::SamePayment { .. }
            | Condition::WasCollected { .. }
            | Condition::Reversed { .. }
            | Condition::OtherLacksMoneyBack { .. }
            | Condition::SameMoneyBack { .. }
            | Condition::MoreWentBack { .. }
            | Condition::LessWentBack { .. }
            | Condition::CollectedAgain
            | Condition::RefundUnrecorded { .. }
            | Condition::OwedHere { .. }
            | Condition::PartOwedHere { .. }
            | Condition::OtherPartWasGift { .. }
            | Condition::OwedAlthoughGivenUp { .. }
            | Condition::RecordedPayerIsRight { .. }
            | Condition::OtherCountsWrongly { .. }
            | Condition::CallWasForOtherDebt { .. }
            | Condition::RestUnbilled { .. }
            | Condition::SumsDiffer { .. } => false,
        })
    }

    pub fn debt_named(&self, invoice: &str) -> Result<usize> {
        self.shop
            .debt_of(invoice)
            .with_context(|| format!("the shop has no invoice {invoice}"))
    }

    /// The amount with which the bank, the provider or the shop has this entry. `None`: it is not
    /// for this customer.
    fn real_amount(&self, entry: &str) -> Option<u64> {
        let debt = &self.shop.debts[self.debt];
        let typed = debt.transfers.get(entry).or(debt.credit_notes.get(entry));
        let payment = self
            .shop
            .customer_of(self.debt)
            .debts
            .iter()
            .flat_map(|debt| self.shop.payments.of(&self.shop.debts[*debt].id))
            .find(|payment| payment.id == entry);
        typed.copied().or(payment.map(|payment| payment.amount))
    }

    fn is_booked(&self, entry: &str) -> Result<bool> {
        let bookings = self.shop.bookings(self.debt)?;
        Ok(bookings.iter().any(|(id, _)| id == entry))
    }

    /// The payments and transfers that the shop has got, and that its open row lacks.
    pub fn missing_bookings(&self) -> Result<Vec<String>> {
        let debt = &self.shop.debts[self.debt];
        let payments = self.shop.payments.of(&debt.id).map(|payment| &payment.id);
        let transfers = debt
            .transfers
            .keys()
            .filter(|id| debt.reported.contains(*id));
        let is_open = self.shop.row_open(self.debt)? > Some(0);
        let mut missing = Vec::new();
        for id in payments.chain(transfers).filter(|_| is_open) {
            if self.shop.amount_to_book(self.debt, id) > 0 && !self.is_booked(id)? {
                missing.push(id.clone());
            }
        }
        Ok(missing)
    }

    /// The payments and transfers that the row counts with another amount than the shop has got,
    /// as after a dispute or a mistake.
    pub fn wrong_bookings(&self) -> Result<Vec<String>> {
        let debt = &self.shop.debts[self.debt];
        let has_dispute = self
            .shop
            .payments
            .of(&debt.id)
            .any(|payment| payment.disputed);
        let is_wrong = |id: &str, amount: u64| {
            (has_dispute || debt.had_mistake) && amount != self.shop.amount_to_book(self.debt, id)
        };
        Ok(self
            .shop
            .bookings(self.debt)?
            .into_iter()
            .filter_map(|(id, amount)| is_wrong(&id, amount).then_some(id))
            .collect())
    }
}
