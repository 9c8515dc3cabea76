//! Reads the account's charges from the provider. Repeats a failed read, and ends with an error
//! rather than with an incomplete list. Moves no money.

use std::ops::Range;
use std::time::Duration;

use billing_env::doubled;
use futures::stream::{FuturesUnordered, StreamExt};

use super::Gate;
use crate::books::{
    BooksAnswer, BooksError, BooksQuery, ChargeState, ChargesPage, PageQuery, ProviderCharge,
};
use crate::port::Account;
use crate::provider::{CallContext, ProviderAnswer, SafeCall, bounded_detail};

/// 100 is Stripe's largest page.
const FIRST_PAGE: PageQuery = PageQuery {
    from: 0,
    until: None,
    after: None,
    size: 100,
};
/// Ranges of time that are listed concurrently.
const LISTINGS_MAX: usize = 8;
/// Tries of one read. A try that meets the rate limit does not count.
const TRIES_MAX: u32 = 6;
const BACK_OFF: Duration = Duration::from_millis(100);
/// How long the rate limit may hold up one read before it fails.
const RATE_LIMITED_MAX: Duration = Duration::from_secs(600);

impl Gate {
    /// The account through which this gate charges.
    pub fn account(&self) -> Account {
        Account::from(&self.terms)
    }

    /// Fails if the provider has no list of charges. Sends nothing.
    pub fn check_lists_charges(&self) -> Result<(), BooksError> {
        match self.provider_has(SafeCall::ReadBooks(&BooksQuery::Page(FIRST_PAGE))) {
            true => Ok(()),
            false => Err(BooksError::CannotList(self.config.provider.clone())),
        }
    }

    /// Whether `reference` has the form of a payment's id at this provider.
    pub fn is_payment_id(&self, reference: &str) -> bool {
        let query = BooksQuery::Charge(reference.to_owned());
        self.provider_has(SafeCall::ReadBooks(&query))
    }

    /// The charge with this id, or the charge of the object with this id. None: the provider has
    /// no such charge, or it failed.
    pub async fn find_charge(&self, reference: &str) -> Result<Option<ProviderCharge>, BooksError> {
        if !self.is_payment_id(reference) {
            return Ok(None);
        }
        let query = BooksQuery::Charge(reference.to_owned());
        Ok(self.read_charges(query).await?.charges.pop())
    }

    /// Calls `found` with each charge that was created in this range of Unix seconds and has not
    /// failed, in no particular order.
    pub async fn list_charges(
        &self,
        created: Range<u64>,
        mut found: impl FnMut(ProviderCharge),
    ) -> Result<(), BooksError> {
        let read = |query: PageQuery| async move {
            (
                self.read_charges(BooksQuery::Page(query.clone())).await,
                query,
            )
        };
        let first = PageQuery {
            from: created.start,
            until: Some(created.end),
            ..FIRST_PAGE
        };
        let mut listings = FuturesUnordered::from_iter([read(first)]);
        while let Some((page, mut query)) = listings.next().await {
            let page = match page {
                // localstripe rejects a range of time, so all of its charges are read.
                Err(BooksError::Rejected(_))
                    if query.until == Some(created.end) && query.after.is_none() =>
                {
                    listings.push(read(FIRST_PAGE));
                    continue;
                }
                page => page?,
            };
            let charges = page.charges.into_iter();
            charges
                .filter(|charge| created.contains(&charge.created))
                .for_each(&mut found);
            let Some((last, last_created)) = page.more_after else {
                continue;
            };
            if query.after.as_ref() == Some(&last) {
                return Err(unavailable("the provider repeats a page"));
            }
            // Each page needs the one before it. So a new listing takes over the older half of the
            // remaining time.
            let middle = query.from.midpoint(last_created);
            let divisible = query.from < middle && query.until.is_some_and(|until| middle < until);
            if divisible && listings.len() + 2 <= LISTINGS_MAX {
                listings.push(read(PageQuery {
                    from: query.from,
                    until: Some(middle),
                    ..FIRST_PAGE
                }));
                query.from = middle;
            }
            query.after = Some(last);
            listings.push(read(query));
        }
        Ok(())
    }

    async fn read_charges(&self, query: BooksQuery) -> Result<ChargesPage, BooksError> {
        let BooksAnswer::Charges(mut page) = self.read_books(query).await? else {
            return Err(unavailable("the answer holds no charges"));
        };
        for charge in &mut page.charges {
            // A charge stays marked as disputed after the merchant has won.
            if charge.state == ChargeState::Disputed {
                let disputes = self.read_books(BooksQuery::Disputes(charge.id.clone()));
                if let BooksAnswer::Disputes { state, .. } = disputes.await? {
                    charge.state = state;
                }
            }
        }
        Ok(page)
    }

    async fn read_books(&self, mut query: BooksQuery) -> Result<BooksAnswer, BooksError> {
        let clock = &self.env.clock;
        let deadline = clock.monotonic() + RATE_LIMITED_MAX;
        let mut tries = 0;
        loop {
            let call = SafeCall::ReadBooks(&query);
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            let why = match reply.map(|reply| reply.answer) {
                Ok(ProviderAnswer::Books(BooksAnswer::Rejected(why))) => {
                    return Err(BooksError::Rejected(printable(&why)));
                }
                Ok(ProviderAnswer::Books(answer)) => return Ok(answer),
                Ok(ProviderAnswer::Unclear(why)) => why,
                Ok(other) => format!("unexpected answer: {other:?}"),
                Err(obstacle) if obstacle.key_refused() => return Err(unavailable(&obstacle.why)),
                Err(obstacle) if obstacle.code == "rate_limited" => {
                    if clock.monotonic() + obstacle.retry_in > deadline {
                        return Err(unavailable(&obstacle.why));
                    }
                    continue; // `pace` delays the next request.
                }
                Err(obstacle) => obstacle.why,
            };
            tries += 1;
            if tries == TRIES_MAX {
                return Err(unavailable(&why));
            }
            tracing::warn!("asking the provider again: {}", printable(&why));
            if let BooksQuery::Page(page) = &mut query {
                // The page may have exceeded `ANSWER_BYTES_MAX` or the time-out.
                page.size = page.size.div_ceil(2);
            }
            clock.sleep(doubled(BACK_OFF, tries, Duration::MAX)).await;
        }
    }
}

fn unavailable(why: &str) -> BooksError {
    BooksError::Unavailable(printable(why))
}

fn printable(text: &str) -> String {
    bounded_detail(text).map_or_else(String::new, |detail| detail.to_string())
}
