//! Keeps an invoice's account while a command changes the invoice, because many rules ask for it.

use std::sync::{Arc, OnceLock};

use billing_account::Account;
use billing_types::{Currency, Fact};

/// One result of [`Account::new`], with its arguments. A read compares the arguments, so a missed
/// [`AccountCache::clear`] costs time, and never gives an outdated sum.
#[derive(Clone, Default)]
pub(crate) struct AccountCache(OnceLock<Box<CachedAccount>>);

#[derive(Clone)]
struct CachedAccount {
    journal: Vec<Fact>,
    currency: Option<Currency>,
    account: Arc<Account>,
}

impl AccountCache {
    pub(super) fn get(&self, journal: &[Fact], currency: Option<Currency>) -> Arc<Account> {
        let build = || Arc::new(Account::new(journal, currency));
        let cached = self.0.get_or_init(|| {
            Box::new(CachedAccount {
                journal: journal.to_vec(),
                currency,
                account: build(),
            })
        });
        if cached.currency == currency && cached.journal == journal {
            Arc::clone(&cached.account)
        } else {
            build()
        }
    }

    /// Frees the account, so that the next read keeps its own.
    pub fn clear(&mut self) {
        self.0.take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::AmountMinor;
    use crate::journal::{FactKind, Origin};
    use crate::reply::InvoiceStatus;

    fn debt_of(amount: u64) -> [Fact; 1] {
        let amount = AmountMinor::new(amount).unwrap();
        [Fact {
            kind: FactKind::Debt { amount },
            origin: Origin::Program,
            recorded_at: None,
            status: InvoiceStatus::Pending,
        }]
    }

    #[test]
    fn only_the_same_journal_and_currency_get_the_cached_account() {
        let [euro, dollar] = ["EUR", "USD"].map(|code| Currency::new(code).ok());
        let cache = AccountCache::default();
        let first = cache.get(&debt_of(80), euro);
        assert!(Arc::ptr_eq(&first, &cache.get(&debt_of(80), euro)));
        assert_eq!(cache.get(&debt_of(50), euro).balance.due, 50);
        assert_eq!(cache.get(&debt_of(80), dollar).book.currency, dollar);
    }
}
