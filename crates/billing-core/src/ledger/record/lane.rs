//! Says which workers can charge an invoice.

use billing_types::{AccountId, ProviderId, SourceId};

use super::state::{Invoice, Lane};
use crate::table::hash_bytes;

impl Lane {
    /// Hashes the name of a table for [`Lane::source`]. Returns 0 only for None.
    pub fn of_source(source: Option<&SourceId>) -> u64 {
        source.map_or(0, |source| hash_bytes(source.as_str().as_bytes()) | 1)
    }

    /// Hashes a provider account for [`Lane::account`]. Never returns 0.
    pub fn of_account(provider: &ProviderId, account: &AccountId, live: bool) -> u64 {
        hash_bytes(format!("{provider} {account} {live}").as_bytes()) | 1
    }
}

impl Invoice {
    /// Returns what a worker needs to charge the invoice.
    pub(crate) fn lane(&self) -> Lane {
        let terms = self
            .unresolved_attempt()
            .and_then(|attempt| attempt.terms.as_ref());
        let order = self.extension.order.as_ref().map(|order| &order.account);
        let account = match (terms, order) {
            (Some(terms), _) => Lane::of_account(&terms.provider, &terms.account, terms.live),
            (None, Some(account)) => {
                Lane::of_account(&account.provider, &account.account, account.live)
            }
            (None, None) => 0,
        };
        let is_part = self.has_balance() && self.amount_to_charge() != self.stated_amount();
        Lane {
            source: Lane::of_source(self.extension.row.as_ref().map(|row| &row.source)),
            account,
            newer_worker: is_part || order.is_some() || self.has_customer_attempt(),
            has_books: self.extension.books.is_some(),
        }
    }
}
