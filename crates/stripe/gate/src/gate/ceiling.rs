//! The ceiling: the money that the merchant holds for a debt, plus the next charge, never exceeds
//! the debt's total. Does no I/O.
//!
//! It guards against a wrong amount due. So it adds up entries and the provider's figures itself,
//! and must use none of the ledger's sums. See docs/stripe/internals/providers.md#the-ceiling.

use billing_proto::v1::{self, EntryKind, VoidReason};
use billing_types::{Bill, Money};

use super::entries::FoundPayment;
use crate::recorded::{counts, debt, entries};
use crate::transactions::ReturnState;

/// The most that the customer may pay, and the money that counts against it. In minor units.
#[derive(Debug, PartialEq, Eq)]
struct Ceiling {
    total: i128,
    /// Negative if a bank has taken back a payment that was refunded too.
    held: i128,
}

/// Returns why the bill must not be charged, with both sums and the way on. None: it fits under the
/// ceiling, or the ledger shows no total. `shown` has the payments that the gate has just read.
pub(super) fn why_above_total(
    bill: &Bill,
    recorded: &v1::InvoiceBalance,
    shown: &[FoundPayment],
) -> Option<String> {
    let Ceiling { total, held } = Ceiling::new(recorded, shown)?;
    let after = held + i128::from(bill.amount.get());
    if after <= total {
        return None;
    }
    let money = |minor: i128| Money::from_sum(minor.unsigned_abs(), bill.currency);
    let way_on = if recorded.source.is_empty() {
        "Compare with billing-worker reconcile, record the missing money as a transfer, and retry"
    } else {
        "Check its payments, then: billingctl invoice answer ID --total AMOUNT --other-money AMOUNT"
    };
    Some(format!(
        "a charge of {} would make {} paid, for a total of {}. {way_on}",
        Money::new(bill.amount.get(), bill.currency),
        money(after),
        money(total)
    ))
}

impl Ceiling {
    fn new(recorded: &v1::InvoiceBalance, shown: &[FoundPayment]) -> Option<Ceiling> {
        let journal = recorded.journal.as_ref()?;
        let debt = debt(recorded)?;
        let books = journal.books.as_ref();
        let counted =
            || entries(recorded).filter(|entry| counts(entry) && entry.currency == debt.currency);
        let credited = sum(counted().filter(|entry| entry.kind() == EntryKind::CreditNote));
        let stated = books.and_then(|books| books.total.as_ref());
        let (total, earlier) = match (stated, &journal.highest_accepted) {
            (Some(stated), _) if stated.by_person => (i128::from(stated.total_minor), &[][..]),
            (Some(stated), _) => (i128::from(stated.total_minor) - credited, &[][..]),
            (None, Some(accepted)) => (
                i128::from(accepted.amount_minor),
                &accepted.earlier_entry_ids[..],
            ),
            (None, None) if recorded.source.is_empty() => {
                (i128::from(debt.amount_minor) - credited, &[][..])
            }
            (None, None) => return None,
        };
        let tally = Tally { recorded, earlier };

        let mut payments = 0;
        let mut transfers = 0;
        let mut understated = 0;
        for entry in counted() {
            match entry.kind() {
                EntryKind::Payment => {
                    let mut found = shown.iter();
                    let found = found.find(|found| found.charge.has_reference(&entry.entry_id));
                    payments += tally.kept(entry, found);
                    understated += found.map_or(0, |found| tally.understated(entry, found));
                }
                // A transfer under a payment's id may be only a share of that payment.
                EntryKind::Transfer => transfers += tally.kept(entry, None),
                _ => {}
            }
        }
        // A person who has stated the total has also said which money counts.
        let is_vouched_for = books.is_some_and(|books| books.overrides_row);
        let struck: i128 = shown
            .iter()
            .filter(|found| !is_vouched_for && found.charge.currency.as_str() == debt.currency)
            .map(|found| tally.kept_of_struck(found))
            .sum();
        let other = stated.map_or(0, |stated| i128::from(stated.other_minor));

        // A transfer may record the rest of an understated payment, and a row's other money may be
        // a struck one. Such money counts once.
        let unexplained = (understated - transfers.max(0)).max(0);
        Some(Ceiling {
            total: total.max(0),
            held: payments + transfers + unexplained + other.max(struck),
        })
    }
}

/// Adds up what is left of single payments.
struct Tally<'a> {
    recorded: &'a v1::InvoiceBalance,
    /// The entries that the total has taken into account already.
    earlier: &'a [String],
}

impl Tally<'_> {
    fn is_new(&self, id: &str) -> bool {
        self.earlier.iter().all(|earlier| earlier != id)
    }

    /// Returns the amount of a payment or transfer, less its shares, refunds and lost disputes.
    fn kept(&self, entry: &v1::Entry, found: Option<&FoundPayment>) -> i128 {
        let came = if self.is_new(&entry.entry_id) {
            entry.amount_minor
        } else {
            0
        };
        i128::from(came) - i128::from(entry.moved_minor) - self.returned(entry, found)
    }

    /// Returns the refunds and lost disputes of a payment. The provider's word holds for those that
    /// it has decided, and the ledger's for the others, such as a refund by bank transfer.
    fn returned(&self, payment: &v1::Entry, found: Option<&FoundPayment>) -> i128 {
        let shown = || found.iter().flat_map(|found| &found.returns);
        let is_decided = |id: &str| {
            shown().any(|back| {
                back.id.as_str() == id
                    && matches!(back.state, ReturnState::Final | ReturnState::Void)
            })
        };
        let at_provider: i128 = shown()
            .filter(|back| back.state == ReturnState::Final && self.is_new(back.id.as_str()))
            .map(|back| i128::from(back.amount_minor))
            .sum();
        let elsewhere = entries(self.recorded)
            .filter(|entry| entry.payment_id == payment.entry_id && counts(entry))
            .filter(|entry| self.is_new(&entry.entry_id) && !is_decided(&entry.entry_id));
        at_provider + sum(elsewhere)
    }

    /// Returns how much more the provider has taken than the entry says.
    fn understated(&self, entry: &v1::Entry, found: &FoundPayment) -> i128 {
        let more = i128::from(found.charge.amount_minor) - i128::from(entry.amount_minor);
        if self.is_new(&entry.entry_id) {
            more.max(0)
        } else {
            0
        }
    }

    /// Returns what the provider still holds of a struck payment. 0 for any other, and for one that
    /// another customer has made or another invoice has.
    fn kept_of_struck(&self, found: &FoundPayment) -> i128 {
        let of_charge =
            || entries(self.recorded).filter(|entry| found.charge.has_reference(&entry.entry_id));
        if of_charge().any(counts) {
            return 0;
        }
        of_charge()
            .find(|entry| entry.void_reason() == VoidReason::Struck && entry.split_from.is_empty())
            .map_or(0, |entry| self.kept(entry, Some(found)).max(0))
    }
}

fn sum<'a>(entries: impl Iterator<Item = &'a v1::Entry>) -> i128 {
    entries.map(|entry| i128::from(entry.amount_minor)).sum()
}

#[cfg(test)]
mod tests {
    use billing_types::{Currency, ObjectId};

    use super::*;
    use crate::transactions::{ChargeState, PaidBy, ProviderCharge, ProviderReturn, ReturnKind};

    /// Returns the total and the money held, for a debt of 80 with this story. Each part is a word,
    /// an id and an amount. `stripe`, `lost` and `won` are what the provider shows.
    fn ceiling(story: &str) -> (i128, i128) {
        let mut all: Vec<v1::Entry> = Vec::new();
        let mut shown: Vec<FoundPayment> = Vec::new();
        let mut journal = v1::Journal::default();
        let mut payment = String::new();
        for part in story.split(", ") {
            let words: Vec<_> = part.split(' ').collect();
            let [word, id, amount] = words[..] else {
                panic!("{part} has not three words");
            };
            let amount: i64 = amount.parse().expect("a number");
            let mut entry = v1::Entry {
                entry_id: id.to_owned(),
                amount_minor: amount,
                currency: "EUR".to_owned(),
                ..Default::default()
            };
            let kind = match word {
                "payment" | "struck" | "stranger" => EntryKind::Payment,
                "transfer" => EntryKind::Transfer,
                "credit" => EntryKind::CreditNote,
                "refund" => EntryKind::Refund,
                "dispute" => EntryKind::Dispute,
                _ => EntryKind::Unspecified,
            };
            entry.set_kind(kind);
            match word {
                "struck" => entry.set_void_reason(VoidReason::Struck),
                "stranger" => entry.set_void_reason(VoidReason::OtherCustomer),
                "refund" | "dispute" => entry.payment_id.clone_from(&payment),
                "moved" => all.last_mut().expect("a payment").moved_minor = amount,
                "stripe" => shown.push(found(id, amount.unsigned_abs())),
                "lost" | "won" => {
                    let state = if word == "won" {
                        ReturnState::Void
                    } else {
                        ReturnState::Final
                    };
                    let of = shown.last_mut().expect("a payment");
                    of.returns.push(ProviderReturn::new(
                        object(id),
                        of.charge.id.clone(),
                        ReturnKind::Dispute,
                        0,
                        amount.unsigned_abs(),
                        state,
                    ));
                }
                "total" => {
                    let books = journal.books.get_or_insert_default();
                    books.overrides_row = id == "person";
                    let total = books.total.get_or_insert_default();
                    total.total_minor = amount;
                    total.by_person = id == "person";
                }
                "other" => {
                    let books = journal.books.get_or_insert_default();
                    books.total.get_or_insert_default().other_minor = amount;
                }
                "accepted" => {
                    let accepted = journal.highest_accepted.get_or_insert_default();
                    accepted.amount_minor = amount;
                    accepted.earlier_entry_ids =
                        all.iter().map(|entry| entry.entry_id.clone()).collect();
                }
                _ => {}
            }
            if matches!(kind, EntryKind::Payment | EntryKind::Transfer) {
                id.clone_into(&mut payment);
            }
            if kind != EntryKind::Unspecified {
                all.push(entry);
            }
        }
        let mut recorded = v1::InvoiceBalance::default();
        let read = recorded.invoice.get_or_insert_default();
        let debt = read.invoice.get_or_insert_default();
        debt.amount_minor = 80;
        debt.currency = "EUR".to_owned();
        recorded.balance.get_or_insert_default().entries = all;
        recorded.journal = Some(journal);
        let Ceiling { total, held } = Ceiling::new(&recorded, &shown).expect("a total");
        (total, held)
    }

    fn object(id: &str) -> ObjectId {
        ObjectId::new(id).expect("an id")
    }

    fn found(id: &str, amount_minor: u64) -> FoundPayment {
        let charge = ProviderCharge {
            id: object(id),
            object: None,
            created: 0,
            invoice: None,
            customer: None,
            idempotency_key: None,
            amount_minor,
            refunded_minor: 0,
            currency: Currency::new("EUR").expect("a currency"),
            state: ChargeState::Succeeded,
        };
        FoundPayment {
            charge,
            paid_by: PaidBy::default(),
            returns: Vec::new(),
            is_debit: false,
        }
    }

    #[test]
    fn the_ceiling_counts_what_the_merchant_holds_for_the_debt() {
        for (story, expected) in [
            ("payment a 30, transfer t 10, credit c 5", (75, 40)),
            ("payment a 130, moved a 100", (80, 30)),
            ("transfer a 30, stripe a 130", (80, 30)),
            ("payment a 100, refund r 20, dispute d 100", (80, -20)),
            (
                "payment a 80, dispute d 80, stripe a 80, won d 80",
                (80, 80),
            ),
            (
                "payment a 80, dispute d 80, stripe a 80, lost d 60",
                (80, 20),
            ),
            ("payment a 30, refund by-hand 10, stripe a 30", (80, 20)),
            ("payment a 30, stripe a 50", (80, 50)),
            ("payment a 30, stripe a 50, transfer rest 20", (80, 50)),
            ("stranger a 80, stripe a 80", (80, 0)),
            ("struck a 80, stripe a 80, lost d 80", (80, 0)),
            ("total row 90, struck a 30, stripe a 30", (90, 30)),
            (
                "total row 90, other - 30, struck a 30, stripe a 30",
                (90, 30),
            ),
            (
                "total person 90, credit c 5, struck a 30, stripe a 30",
                (90, 0),
            ),
            ("payment a 30, accepted - 50, payment b 20", (50, 20)),
            ("payment a 80, accepted - 5, dispute d 80", (5, -80)),
        ] {
            assert_eq!(ceiling(story), expected, "{story}");
        }
    }
}
