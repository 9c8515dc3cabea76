//! Follows the list of all payments of the account, where a search lags or is refused. Remembers only
//! when other programs have made payments that name an invoice, and changes nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use billing_core::InvoiceId;
use billing_env::BootTime;
use parking_lot::Mutex;

use super::Gate;
use super::lists::{LOOK_BACK_S, NotListed, PaymentKind, first_page};
use crate::provider::{Payment, PaymentsQuery};

/// A search may lack a charge of this age. Stripe's lag is under a minute, but an hour in outages.
const SEARCH_LAG_S: u64 = 3_600;
/// How often a busy gate reads the account's new charges.
const READ_EVERY: Duration = Duration::from_secs(5);
/// A charge does not rely on a reading that began longer ago.
const READING_AGE_MAX: Duration = Duration::from_secs(8);
/// One charge reads this many pages for the others. The next one continues.
const PAGES_IN_PASSING_MAX: usize = 4;
/// Instead of a search, one reading goes back this many pages, and leaves older payments out.
const PAGES_FOR_SEARCH_MAX: usize = 100;
/// Each reading overlaps the one before, because a payment is listed a moment after its creation.
const OVERLAP_S: u64 = 5;
/// Beyond this the oldest payment is forgotten.
const NAMED_MAX: usize = 20_000;

#[derive(Default)]
pub(super) struct AccountLists {
    new_direct: tokio::sync::Mutex<AccountList>,
    /// From `new_direct`, for charges that must not wait for its reader: when the last complete
    /// reading began, and the Unix second of the newest direct charge.
    seen_direct: Mutex<Option<(BootTime, u64)>>,
    /// By [`PaymentKind`].
    for_search: [tokio::sync::Mutex<AccountList>; 2],
}

#[derive(Default)]
struct AccountList {
    /// When the last complete reading began.
    read_at: Option<BootTime>,
    /// The next page of an unfinished reading, and when that began.
    unfinished: Option<(PaymentsQuery, BootTime)>,
    /// The Unix second of the newest payment that was read.
    newest: u64,
    /// The Unix second and the invoice of each payment that billingd's objects have not made.
    named: BTreeSet<(u64, String)>,
}

impl AccountList {
    fn add(&mut self, kind: PaymentKind, payment: Payment) {
        self.newest = self.newest.max(payment.created);
        if payment.invoice.is_empty() || (payment.by_billingd && kind == PaymentKind::Usual) {
            return;
        }
        let second = payment.second_invoice.map(|id| id.to_string());
        for invoice in second.into_iter().chain([payment.invoice]) {
            self.named.insert((payment.created, invoice));
            if self.named.len() > NAMED_MAX {
                self.named.pop_first();
            }
        }
    }
}

impl Gate {
    /// False only if a complete and recent reading shows no direct charge that a search may lack.
    pub(super) async fn may_have_new_direct_charges(&self) -> bool {
        let (lists, clock) = (&self.account_lists, &self.env.clock);
        if let Ok(mut list) = lists.new_direct.try_lock()
            && (list.read_at).is_none_or(|at| clock.boottime() >= at + READ_EVERY)
        {
            let (kind, pages) = (PaymentKind::Direct, PAGES_IN_PASSING_MAX);
            if let Err(error) = self.read_on(&mut list, kind, SEARCH_LAG_S, pages).await {
                tracing::debug!(%error, "cannot list the account's new charges");
            }
            let newest = list.named.last().map_or(0, |(created, _)| *created);
            *lists.seen_direct.lock() = list.read_at.map(|at| (at, newest));
        }
        lists.seen_direct.lock().is_none_or(|(read_at, newest)| {
            clock.boottime() > read_at + READING_AGE_MAX || self.age_s(newest) < SEARCH_LAG_S
        })
    }

    /// Stands in for a search that is refused or too long. The result may have other invoices' payments.
    pub(super) async fn find_in_account(
        &self,
        kind: PaymentKind,
        invoice: &InvoiceId,
    ) -> Result<Vec<Payment>, NotListed> {
        let asked_at = self.env.clock.boottime();
        let mut list = self.account_lists.for_search[kind as usize].lock().await;
        // Charges that have waited together share one reading.
        while list.read_at.is_none_or(|at| at < asked_at) {
            self.read_on(&mut list, kind, LOOK_BACK_S, PAGES_FOR_SEARCH_MAX)
                .await?;
            if let Some((unread, began_at)) = list.unfinished.take() {
                tracing::warn!(
                    after = unread.after,
                    "the account has too many payments to list, so an invoice that a guest has paid before this one may be charged again"
                );
                list.read_at = Some(began_at);
            }
        }
        let named = list.named.iter().filter(|it| it.1 == invoice.as_str());
        let seconds = Vec::from_iter(named.map(|(created, _)| *created));
        drop(list);
        // A payment may have succeeded or failed since it was read.
        let mut found = Vec::new();
        for created in seconds {
            let mut query = first_page("", created);
            query.created_to = Some(created);
            found.extend(self.all_pages(kind, query).await?);
        }
        Ok(found)
    }

    /// Begins or continues a reading of the payments since the last one, at most `back_s` old.
    async fn read_on(
        &self,
        list: &mut AccountList,
        kind: PaymentKind,
        back_s: u64,
        pages_max: usize,
    ) -> Result<(), NotListed> {
        let oldest = (self.env.clock.wall_ms() / 1_000).saturating_sub(back_s);
        let from = list.newest.saturating_sub(OVERLAP_S).max(oldest);
        let (mut query, began_at) = list.unfinished.clone().unwrap_or_else(|| {
            let query = first_page("", from);
            (query, self.env.clock.boottime())
        });
        for _ in 0..pages_max {
            for payment in self.next_page(kind, &mut query).await? {
                list.add(kind, payment);
            }
            list.unfinished = query.after.is_some().then(|| (query.clone(), began_at));
            if list.unfinished.is_none() {
                list.read_at = Some(began_at);
                break;
            }
        }
        Ok(())
    }
}
