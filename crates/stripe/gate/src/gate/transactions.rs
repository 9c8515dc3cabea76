//! Reads the account's transactions from the provider: charges, refunds, disputes and unpaid
//! payment objects (PaymentIntents). Repeats a failed read, and returns an error rather than an
//! incomplete list. Moves no money.
//!
//! A *return* is a refund or a dispute.

use std::ops::Range;
use std::time::Duration;

use billing_env::doubled;
use billing_types::{InvoiceId, ObjectId};
use futures::stream::{FuturesUnordered, StreamExt};

use super::Gate;
use crate::obstacle::ObstacleKind;
use crate::port::Account;
use crate::provider::{CallContext, ProviderAnswer, SafeCall, bounded_detail};
use crate::transactions::{
    BooksError, ChargeState, NamedCharge, OpenObject, PageQuery, ProviderAttempt, ProviderCharge,
    ProviderReturn, ReturnKind, ReturnState, TransactionList, TransactionsAnswer, TransactionsPage,
    TransactionsQuery,
};
use crate::webhooks::{PaymentChange, RelatedObject};

/// How many ranges of time the gate lists concurrently.
const LISTINGS_MAX: usize = 8;
/// How often the gate tries one read. A try that meets the rate limit does not count.
const TRIES_MAX: u32 = 6;
const BACK_OFF: Duration = Duration::from_millis(100);
/// How long the rate limit may hold up one read before it fails.
const RATE_LIMITED_MAX: Duration = Duration::from_secs(600);

impl Gate {
    /// Returns the provider account through which this gate charges.
    pub fn account(&self) -> Account {
        Account::from(&self.terms)
    }

    /// Fails if the provider has no list of charges. Sends nothing.
    pub fn check_lists_charges(&self) -> Result<(), BooksError> {
        let query = TransactionsQuery::Page(PageQuery::FIRST);
        if self.provider_has(SafeCall::ReadTransactions(&query)) {
            Ok(())
        } else {
            Err(BooksError::CannotList(self.config.provider.clone()))
        }
    }

    /// Whether `reference` has the form of a payment's id at this provider.
    pub fn is_payment_id(&self, reference: &str) -> bool {
        let query = TransactionsQuery::Charge(reference.to_owned());
        self.provider_has(SafeCall::ReadTransactions(&query))
    }

    /// Looks up the charge with this id, or the newest charge of the payment object with this id.
    /// None: `reference` is no payment's id at this provider, the provider has no such charge, or
    /// the charge has failed.
    pub async fn find_charge(&self, reference: &str) -> Result<Option<ProviderCharge>, BooksError> {
        Ok(self
            .find_named_charge(reference)
            .await?
            .map(|named| named.charge))
    }

    /// Looks a charge up as [`Gate::find_charge`] does, and also returns the ids of the invoice and
    /// the customer that it names.
    pub async fn find_named_charge(
        &self,
        reference: &str,
    ) -> Result<Option<NamedCharge>, BooksError> {
        if !self.is_payment_id(reference) {
            return Ok(None);
        }
        let query = TransactionsQuery::Charge(reference.to_owned());
        Ok(self.read_charges(query).await?.charges.pop())
    }

    /// Whether the provider shows that this charge, or the newest charge of this payment object,
    /// has moved no money and never will. False for an id that the provider does not know.
    pub async fn has_failed(&self, reference: &str) -> Result<bool, BooksError> {
        if !self.is_payment_id(reference) {
            return Ok(false);
        }
        let query = TransactionsQuery::Charge(reference.to_owned());
        Ok(self.read_page(query).await?.has_failed)
    }

    /// Returns the refunds and disputes of a charge, the oldest first. Sends no request if the
    /// charge shows neither, and so may leave out a refund that has failed, a dispute that was won,
    /// and an inquiry.
    pub async fn returns_of(
        &self,
        charge: &ProviderCharge,
    ) -> Result<Vec<ProviderReturn>, BooksError> {
        self.read_all_returns(charge, false).await
    }

    /// Returns the refunds and disputes as [`Gate::returns_of`] does, and also the inquiries and
    /// the disputes that were won.
    pub async fn returns_of_named(
        &self,
        named: &NamedCharge,
    ) -> Result<Vec<ProviderReturn>, BooksError> {
        self.read_all_returns(named, named.was_disputed).await
    }

    async fn read_all_returns(
        &self,
        charge: &ProviderCharge,
        was_disputed: bool,
    ) -> Result<Vec<ProviderReturn>, BooksError> {
        let mut returns = Vec::new();
        if charge.refunded_minor > 0 {
            returns = self.refunds_of(charge).await?;
        }
        // The state `Refunded` hides a dispute.
        if was_disputed || !matches!(charge.state, ChargeState::Succeeded | ChargeState::Pending) {
            returns.extend(self.disputes_of(charge).await?);
        }
        returns.sort_by_key(|returned| returned.created);
        Ok(returns)
    }

    /// Returns the refunds of a charge. Leaves out the refund that only releases an uncaptured
    /// rest. Always asks the provider, because a charge does not show a refund that has failed.
    pub(super) async fn refunds_of(
        &self,
        charge: &ProviderCharge,
    ) -> Result<Vec<ProviderReturn>, BooksError> {
        Ok(charge.own_returns(self.read_returns(ReturnKind::Refund, &charge.id).await?))
    }

    /// Returns the disputes of a charge. Always asks the provider.
    pub(super) async fn disputes_of(
        &self,
        charge: &ProviderCharge,
    ) -> Result<Vec<ProviderReturn>, BooksError> {
        self.read_returns(ReturnKind::Dispute, &charge.id).await
    }

    /// Returns the charge's refunds or disputes, the oldest first. Fails if they fill more than one
    /// page, which is more than the ledger can record for an invoice.
    pub(super) async fn read_returns(
        &self,
        kind: ReturnKind,
        charge: &ObjectId,
    ) -> Result<Vec<ProviderReturn>, BooksError> {
        let query = PageQuery {
            list: TransactionList::Returns(kind),
            charge: Some(charge.clone()),
            ..PageQuery::FIRST
        };
        let mut page = self.read_page(TransactionsQuery::Page(query)).await?;
        if page.more_after.is_some() {
            return Err(unavailable(&format!(
                "{charge} has too many refunds or disputes"
            )));
        }
        page.returns.reverse();
        Ok(page.returns)
    }

    /// Looks up a payment object that can still be paid. None: it has succeeded, is cancelled,
    /// names no invoice, or does not exist.
    pub async fn find_open_object(&self, id: &ObjectId) -> Result<Option<OpenObject>, BooksError> {
        let page = self.read_page(TransactionsQuery::Object(id.clone())).await;
        Ok(page?.objects.pop())
    }

    /// Reads the object of a thin event, and returns what the event says about a payment. None: it
    /// changes no invoice, or the account has no such object.
    pub(super) async fn read_related(
        &self,
        object: RelatedObject,
    ) -> Result<Option<PaymentChange>, BooksError> {
        let query = TransactionsQuery::Related(object);
        Ok(self.read_page(query).await?.change.map(|change| *change))
    }

    /// Asks the provider to cancel a payment object, then looks it up and returns whether it has
    /// ended. The caller must know that no ledger has recorded the object. It may have succeeded
    /// instead, so the caller must look up its charge afterwards.
    pub async fn cancel_stray_object(&self, id: &ObjectId) -> Result<bool, BooksError> {
        let call = SafeCall::CancelObject(id);
        let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
        tracing::debug!(?reply, object = %id, "asked to cancel a stray object");
        Ok(self.find_open_object(id).await?.is_none())
    }

    /// Calls `found` with each charge that was created in this range of Unix seconds and has not
    /// failed, in no particular order.
    pub async fn list_charges(
        &self,
        created: Range<u64>,
        mut found: impl FnMut(ProviderCharge),
    ) -> Result<(), BooksError> {
        self.list_named_charges(created, |named| found(named.charge))
            .await
    }

    /// Lists charges as [`Gate::list_charges`] does, each with the ids of the invoice and the
    /// customer that it names.
    pub async fn list_named_charges(
        &self,
        created: Range<u64>,
        found: impl FnMut(NamedCharge),
    ) -> Result<(), BooksError> {
        self.list_charges_and_failures(created, found, drop, drop)
            .await
    }

    /// Lists charges as [`Gate::list_named_charges`] does. Also calls `failed` with the invoice of
    /// each bank debit that has failed, and `attempted` with each charge of a ledger that has no
    /// payment object, even if it has failed.
    pub async fn list_charges_and_failures(
        &self,
        created: Range<u64>,
        mut found: impl FnMut(NamedCharge),
        mut failed: impl FnMut(InvoiceId),
        mut attempted: impl FnMut(ProviderAttempt),
    ) -> Result<(), BooksError> {
        self.list(TransactionList::Charges, created.clone(), |page| {
            page.failed_debits.into_iter().for_each(&mut failed);
            page.attempts.into_iter().for_each(&mut attempted);
            page.charges
                .into_iter()
                .filter(|charge| created.contains(&charge.created))
                .for_each(&mut found);
        })
        .await
    }

    /// Calls `found` with each refund or dispute that was created in this range of Unix seconds. A
    /// test provider may also list those of other times. The caller should pass those of one charge
    /// through [`ProviderCharge::own_returns`].
    pub async fn list_returns(
        &self,
        kind: ReturnKind,
        created: Range<u64>,
        mut found: impl FnMut(ProviderReturn),
    ) -> Result<(), BooksError> {
        let each = |page: TransactionsPage| page.returns.into_iter().for_each(&mut found);
        self.list(TransactionList::Returns(kind), created, each)
            .await
    }

    /// Calls `found` with each payment object of this range of Unix seconds that names an invoice
    /// and can still be paid. Finds none if the profile charges without objects.
    pub async fn list_open_objects(
        &self,
        created: Range<u64>,
        found: impl FnMut(OpenObject),
    ) -> Result<(), BooksError> {
        self.list_objects(created, found, drop).await
    }

    /// Lists objects as [`Gate::list_open_objects`] does. Also calls `attempted` with each object
    /// of a ledger, even if it has succeeded or is cancelled.
    pub async fn list_objects(
        &self,
        created: Range<u64>,
        mut found: impl FnMut(OpenObject),
        mut attempted: impl FnMut(ProviderAttempt),
    ) -> Result<(), BooksError> {
        if !self.config.profile.single_use_object {
            return Ok(());
        }
        let each = |page: TransactionsPage| {
            page.objects.into_iter().for_each(&mut found);
            page.attempts.into_iter().for_each(&mut attempted);
        };
        self.list(TransactionList::Objects, created, each).await
    }

    /// Returns for how long after a cluster has stopped a request of its workers can still charge
    /// without showing in the provider's lists.
    ///
    /// With payment objects that can be cancelled, this is only the profile's `look_up_lag`: each
    /// charge needs an object, and the lists show that object. Otherwise it is `valid_for` plus
    /// `in_flight_max`: the time in which a key may be sent, and the time until a request shows.
    pub fn unseen_charge_possible_for(&self) -> Duration {
        let profile = &self.config.profile;
        if profile.single_use_object && profile.cancel {
            profile.look_up_lag
        } else {
            profile.valid_for + profile.in_flight_max
        }
    }

    /// Calls `found` with each page of one list for this range of Unix seconds. Splits a long
    /// range, and reads its parts concurrently.
    async fn list(
        &self,
        list: TransactionList,
        created: Range<u64>,
        mut found: impl FnMut(TransactionsPage),
    ) -> Result<(), BooksError> {
        let read = |query: PageQuery| async move {
            let query = PageQuery { list, ..query };
            (
                self.read_charges(TransactionsQuery::Page(query.clone()))
                    .await,
                query,
            )
        };
        let first = PageQuery {
            from: created.start,
            until: Some(created.end),
            ..PageQuery::FIRST
        };
        let mut listings = FuturesUnordered::new();
        listings.push(read(first));
        while let Some((page, mut query)) = listings.next().await {
            // The test provider localstripe rejects a range of time, and fails on one for refunds.
            // In that case, read the whole list.
            let has_no_ranges = match &page {
                Err(BooksError::Unavailable(_)) => {
                    list == TransactionList::Returns(ReturnKind::Refund)
                }
                page => matches!(page, Err(BooksError::Rejected(_))),
            };
            let mut page = match page {
                _ if has_no_ranges && query.until == Some(created.end) && query.after.is_none() => {
                    listings.push(read(PageQuery::FIRST));
                    continue;
                }
                page => page?,
            };
            let more_after = page.more_after.take();
            found(page);
            let Some((last, last_created)) = more_after else {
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
                    ..PageQuery::FIRST
                }));
                query.from = middle;
            }
            query.after = Some(last);
            listings.push(read(query));
        }
        Ok(())
    }

    /// Reads one page, and asks for the disputes of each disputed charge to learn whether they are
    /// open, won or lost.
    async fn read_charges(&self, query: TransactionsQuery) -> Result<TransactionsPage, BooksError> {
        let mut page = self.read_page(query).await?;
        for NamedCharge { charge, .. } in &mut page.charges {
            // A charge stays marked as disputed after the merchant has won.
            if charge.state == ChargeState::Disputed {
                let disputes = self.disputes_of(charge).await?;
                let has = |state| disputes.iter().any(|dispute| dispute.state == state);
                charge.state = if disputes.is_empty() || has(ReturnState::Open) {
                    ChargeState::DisputeOpen
                } else if has(ReturnState::Final) {
                    ChargeState::Disputed
                } else {
                    ChargeState::Succeeded
                };
            }
        }
        Ok(page)
    }

    /// Reads one page. Tries up to `TRIES_MAX` times, with a smaller page after each failure.
    async fn read_page(
        &self,
        mut query: TransactionsQuery,
    ) -> Result<TransactionsPage, BooksError> {
        let clock = &self.env.clock;
        let deadline = clock.monotonic() + RATE_LIMITED_MAX;
        let mut tries = 0;
        loop {
            let call = SafeCall::ReadTransactions(&query);
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            let why = match reply.map(|reply| reply.answer) {
                Ok(ProviderAnswer::Transactions(TransactionsAnswer::Rejected(why))) => {
                    return Err(BooksError::Rejected(printable(&why)));
                }
                Ok(ProviderAnswer::Transactions(TransactionsAnswer::Page(page))) => {
                    return Ok(page);
                }
                // localstripe has no disputes.
                Ok(ProviderAnswer::Transactions(TransactionsAnswer::NoDisputeList(_)))
                    if !self.is_live() =>
                {
                    return Ok(TransactionsPage::default());
                }
                Ok(
                    ProviderAnswer::Transactions(TransactionsAnswer::NoDisputeList(why))
                    | ProviderAnswer::Unclear(why),
                ) => why,
                Ok(other) => format!("unexpected answer: {other:?}"),
                Err(obstacle) if obstacle.key_refused() => {
                    return Err(BooksError::Rejected(printable(&obstacle.why)));
                }
                Err(obstacle) if obstacle.kind == ObstacleKind::RateLimited => {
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
            if let TransactionsQuery::Page(page) = &mut query {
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
