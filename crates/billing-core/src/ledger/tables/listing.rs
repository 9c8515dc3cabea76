//! An invoice's listing: the keys by which searches find it, and the amounts that it adds to the
//! ledger's sums. Nothing here is part of the replicated state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use billing_types::{Currency, CustomerId, Day, InvoiceId, LedgerId, Month, Reference};
use serde::{Deserialize, Serialize};

use super::own_names::OwnNames;

/// A kind of amount that the ledger sums over its invoices. An amount that is due is in exactly one
/// of `Open`, `Declined` and `InDoubt`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Group {
    /// Payments and transfers, less refunds and disputes.
    Collected,
    /// The part of `Collected` that was paid in test mode.
    CollectedInTest,
    /// The amount that is due, and neither declined nor in doubt.
    Open,
    /// The amount due on FAILED invoices, and on PENDING ones after a decline.
    Declined,
    /// The amount due on IN_DOUBT and REVIEW invoices.
    InDoubt,
    ToRefund,
    /// Unexplained shortfalls: see [`crate::Balance::gap`].
    Gap,
    /// Entries that have arrived before their invoice, in the currency of the first one that names
    /// any.
    Awaiting,
}

impl Group {
    pub const ALL: [Self; 8] = [
        Self::Collected,
        Self::CollectedInTest,
        Self::Open,
        Self::Declined,
        Self::InDoubt,
        Self::ToRefund,
        Self::Gap,
        Self::Awaiting,
    ];

    /// The groups of the amounts that are due.
    pub(crate) const DUE: [Self; 3] = [Self::Open, Self::Declined, Self::InDoubt];
}

/// What one of the ledger's sums adds up. The archive's index stores it.
///
/// A movement counts on its typed day, or else on its day in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SumKind {
    Group(Group),
    /// The movements of a day that have brought money, real or in test mode.
    MovedIn {
        day: Day,
        test: bool,
    },
    /// The movements of a day that have taken money away.
    MovedOut {
        day: Day,
        test: bool,
    },
    /// The amounts due on the invoices with this due date in UTC.
    DueOn(Day),
}

/// A value by which invoices are found without a scan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SearchKey {
    Customer(CustomerId),
    /// The id of a recorded payment.
    Reference(Reference),
    Group(Currency, Group),
    /// The month of a movement: that of its typed day, or else of its day in UTC. Also a month in
    /// which a row's other money has changed.
    Month(Month),
    /// A movement has no date.
    Undated,
}

/// Where an invoice stands in a list that begins with the newest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListPlace {
    /// Counts first submissions in the whole ledger. 0: the invoice was never submitted.
    pub sequence: Reverse<u64>,
    pub invoice: InvoiceId,
}

/// The number of invoices or movements in a sum, and their amount in minor units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Total {
    pub count: u64,
    pub amount: u128,
}

/// A [`Total`] for each currency and kind. The arithmetic wraps, so a value can also be the
/// difference of two others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sums(BTreeMap<(Currency, SumKind), Total>);

impl Sums {
    /// Returns the total of this currency and group, or zero if it has none.
    #[must_use]
    pub fn get(&self, currency: Currency, group: Group) -> Total {
        self.total(currency, SumKind::Group(group))
    }

    fn total(&self, currency: Currency, kind: SumKind) -> Total {
        self.0.get(&(currency, kind)).copied().unwrap_or_default()
    }

    /// Returns the sum of a day's movements, either of real money or in test mode.
    #[must_use]
    pub fn moved_on(&self, currency: Currency, day: Day, test: bool) -> i128 {
        let moved_in = self.total(currency, SumKind::MovedIn { day, test });
        let moved_out = self.total(currency, SumKind::MovedOut { day, test });
        moved_in.amount.wrapping_sub(moved_out.amount).cast_signed()
    }

    /// Returns the amounts due by their due date, the earliest first.
    pub fn due_by_day(&self, currency: Currency) -> impl Iterator<Item = (Day, Total)> {
        let due_on = |day| (currency, SumKind::DueOn(day));
        self.0
            .range(due_on(Day::MIN)..=due_on(Day::MAX))
            .filter_map(|((_, kind), total)| match kind {
                SumKind::DueOn(day) => Some((*day, *total)),
                SumKind::Group(_) | SumKind::MovedIn { .. } | SumKind::MovedOut { .. } => None,
            })
    }

    /// Returns the currencies with any total, in alphabetical order.
    #[must_use]
    pub fn currencies(&self) -> Vec<Currency> {
        let mut currencies: Vec<_> = self.0.keys().map(|(currency, _)| *currency).collect();
        currencies.dedup();
        currencies
    }

    /// Adds these totals. A total that becomes zero is removed.
    pub fn add(&mut self, totals: impl IntoIterator<Item = ((Currency, SumKind), Total)>) {
        for (key, added) in totals {
            let total = self.0.entry(key).or_default();
            total.count = total.count.wrapping_add(added.count);
            total.amount = total.amount.wrapping_add(added.amount);
            if *total == Total::default() {
                self.0.remove(&key);
            }
        }
    }

    pub fn subtract(&mut self, totals: impl IntoIterator<Item = ((Currency, SumKind), Total)>) {
        self.add(totals.into_iter().map(|(key, total)| {
            let count = total.count.wrapping_neg();
            let amount = total.amount.wrapping_neg();
            (key, Total { count, amount })
        }));
    }

    /// Takes the amount that is due on this invoice out of the sums. The invoice still counts,
    /// because the lists of its groups have it.
    pub fn leave_out_due(&mut self, listing: &Listing) {
        let is_due = |kind: &SumKind| match kind {
            SumKind::Group(group) => Group::DUE.contains(group),
            SumKind::DueOn(_) => true,
            SumKind::MovedIn { .. } | SumKind::MovedOut { .. } => false,
        };
        let due = listing
            .totals()
            .filter(|((_, kind), _)| is_due(kind))
            .map(|(key, total)| (key, Total { count: 0, ..total }));
        self.subtract(due);
    }

    pub(crate) fn totals(&self) -> impl Iterator<Item = ((Currency, SumKind), Total)> {
        self.0.iter().map(|(key, total)| (*key, *total))
    }
}

/// The keys and amounts of one invoice. They follow from its stored fields alone.
///
/// Each node builds the index of its archive from these listings. If a release gives an archived
/// record another listing, the nodes must build that index again.
///
/// Each packed invoice keeps its listing, so the lists have no spare capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// See [`ListPlace::sequence`]. None: the id is only leased.
    pub(super) sequence: Option<u64>,
    pub(super) customer: CustomerKeys,
    pub(super) references: Box<[Reference]>,
    pub(super) own_names: OwnNames,
    /// The groups to which the invoice adds more than zero, each with that amount.
    pub(super) groups: Box<[(Currency, Group, u64)]>,
    /// The due date in UTC. None: the invoice was never submitted.
    pub(super) due_on: Option<Day>,
    pub(super) movements: Box<[DayAmount]>,
    /// The months in which the row's other money has changed.
    pub(super) other_money_months: Box<[Month]>,
}

/// The part of a listing by which rules find a customer's other invoices.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CustomerKeys {
    /// None: the invoice was never submitted.
    pub(super) id: Option<CustomerId>,
    pub(super) has_undecided_excess: bool,
}

impl CustomerKeys {
    /// Returns the customer, if the invoice has an overpayment about which no person has decided.
    pub(super) fn overpaid_by(&self) -> Option<&CustomerId> {
        self.id.as_ref().filter(|_| self.has_undecided_excess)
    }
}

/// The part of a [`crate::journal_view::Movement`] that the keys and sums need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DayAmount {
    pub(super) day: Option<Day>,
    pub(super) currency: Currency,
    pub(super) amount: i64,
    pub(super) test: bool,
}

impl DayAmount {
    fn key(&self) -> SearchKey {
        self.day
            .map_or(SearchKey::Undated, |day| SearchKey::Month(day.month()))
    }

    /// Returns the sum to which the movement adds, and its amount. None: it has no date.
    fn summand(&self) -> Option<((Currency, SumKind), u64)> {
        let day = self.day?;
        let test = self.test;
        let kind = if self.amount > 0 {
            SumKind::MovedIn { day, test }
        } else {
            SumKind::MovedOut { day, test }
        };
        Some(((self.currency, kind), self.amount.unsigned_abs()))
    }
}

impl Listing {
    /// Returns the invoice's place among the newest, or None if its id is only leased.
    #[must_use]
    pub fn place(&self, id: &InvoiceId) -> Option<ListPlace> {
        Some(ListPlace {
            sequence: Reverse(self.sequence?),
            invoice: id.clone(),
        })
    }

    /// Returns None if the invoice was never submitted.
    #[must_use]
    pub fn customer(&self) -> Option<&CustomerId> {
        self.customer.id.as_ref()
    }

    /// Returns the references of the invoice's own attempts, the ids of its own payments that have
    /// no search key, and those of its transfers, refunds and returns in small letters. The
    /// references depend on the ledger's id.
    #[must_use]
    pub fn own_names(&self, ledger: &LedgerId, id: &InvoiceId) -> Vec<String> {
        self.own_names.without(&OwnNames::default(), ledger, id)
    }

    /// Whether [`crate::Ledger::invoices_with_name`] finds the invoice by this name.
    #[must_use]
    pub fn has_name(&self, ledger: &LedgerId, id: &InvoiceId, name: &Reference) -> bool {
        let is_it = |own: &String| own == name.as_str();
        self.references.contains(name) || self.own_names(ledger, id).iter().any(is_it)
    }

    /// Returns every key by which a search finds the invoice. A month may come several times.
    pub fn keys(&self) -> impl Iterator<Item = SearchKey> {
        let customer = self.customer().cloned().map(SearchKey::Customer);
        customer.into_iter().chain(self.keys_without_customer())
    }

    pub(super) fn keys_without_customer(&self) -> impl Iterator<Item = SearchKey> {
        let references = self.references.iter().cloned().map(SearchKey::Reference);
        let groups = self
            .groups()
            .map(|(currency, group, _)| SearchKey::Group(currency, group));
        let other_months = self.other_money_months.iter().copied();
        let months = self
            .movements
            .iter()
            .map(DayAmount::key)
            .chain(other_months.map(SearchKey::Month));
        references.chain(groups).chain(months)
    }

    /// Returns what the invoice adds to the ledger's sums.
    pub fn totals(&self) -> impl Iterator<Item = ((Currency, SumKind), Total)> {
        let groups = self
            .groups()
            .map(|(currency, group, amount)| ((currency, SumKind::Group(group)), amount));
        let due = self
            .groups()
            .filter(|(_, group, _)| Group::DUE.contains(group))
            .filter_map(|(currency, _, amount)| {
                Some(((currency, SumKind::DueOn(self.due_on?)), amount))
            });
        let movements = self.movements.iter().filter_map(DayAmount::summand);
        groups.chain(due).chain(movements).map(|(key, amount)| {
            let amount = amount.into();
            (key, Total { count: 1, amount })
        })
    }

    fn groups(&self) -> impl Iterator<Item = (Currency, Group, u64)> {
        self.groups.iter().copied()
    }

    /// Whether a search by this key finds the invoice.
    pub(crate) fn has(&self, key: &SearchKey) -> bool {
        match key {
            SearchKey::Customer(customer) => self.customer() == Some(customer),
            SearchKey::Reference(reference) => self.references.contains(reference),
            SearchKey::Group(currency, group) => {
                self.groups().any(|(own_currency, own_group, _)| {
                    own_currency == *currency && own_group == *group
                })
            }
            SearchKey::Month(month) if self.other_money_months.contains(month) => true,
            SearchKey::Month(_) | SearchKey::Undated => {
                self.movements.iter().any(|movement| movement.key() == *key)
            }
        }
    }

    /// Returns the currency and the amount due, if the invoice is in [`Group::Declined`].
    pub(super) fn declined(&self) -> Option<(Currency, Reverse<u64>)> {
        self.groups()
            .find(|(_, group, _)| *group == Group::Declined)
            .map(|(currency, _, due)| (currency, Reverse(due)))
    }
}
