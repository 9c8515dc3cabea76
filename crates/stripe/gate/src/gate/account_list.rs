//! Reads the list of all payments of the provider account, to make up for a search that lags, or
//! misses an id within a list. Remembers only the time and the invoice of other programs' payments,
//! and changes nothing. A direct charge is one without a PaymentIntent.

use std::collections::BTreeSet;
use std::time::Duration;

use billing_env::BootTime;
use billing_types::InvoiceId;
use parking_lot::Mutex;

use super::Gate;
use super::lists::{LOOK_BACK_S, NotListed, PaymentKind, first_page};
use crate::id_list::listed_ids;
use crate::provider::{Payment, PaymentsQuery};

/// The search may still miss a charge of this age. Stripe's search usually lags by under a minute,
/// but by an hour in outages.
const SEARCH_LAG_S: u64 = 3_600;
/// How often a busy gate reads the account's new charges.
const READ_EVERY: Duration = Duration::from_secs(5);
/// The gate does not rely on a reading that began longer ago than this.
const READING_AGE_MAX: Duration = Duration::from_secs(8);
/// The most pages that one charge reads on behalf of all charges. The next charge continues the
/// reading.
const PAGES_PER_CHARGE_MAX: usize = 4;
/// How often a busy gate looks for new payments that the search may miss.
const LISTS_READ_EVERY: Duration = Duration::from_secs(15);
/// A charge waits for a new look if the last one began longer ago. The search lags about as much.
const LISTS_AGE_MAX: Duration = Duration::from_secs(30);
/// The most pages of one such look. It misses older payments, which `reconcile` finds.
const PAGES_FOR_LISTS_MAX: usize = 10;
/// Each reading overlaps the one before, because a payment is listed a moment after its creation.
const OVERLAP_S: u64 = 5;
/// The most payments that one list remembers. Beyond this it forgets the oldest.
const NAMED_MAX: usize = 20_000;

/// What the gate has read so far of the account's lists of payments.
#[derive(Default)]
pub(super) struct AccountLists {
    /// The direct charges that are too new for the search.
    new_direct: tokio::sync::Mutex<AccountList>,
    /// When the last complete reading of `new_direct` began, and the Unix second of its newest
    /// direct charge. This copy lets a charge go on while another one reads the list.
    seen_direct: Mutex<Option<(BootTime, u64)>>,
    /// The payments that may list several invoices, or are too new for the search.
    with_lists: tokio::sync::Mutex<AccountList>,
    /// A copy of `with_lists` after its last reading, so that charges go on during the next one.
    seen_lists: Mutex<AccountList>,
}

#[derive(Clone, Default)]
struct AccountList {
    /// When the last complete reading began.
    read_at: Option<BootTime>,
    /// When a look for lists last failed.
    failed_at: Option<BootTime>,
    /// The next page of an unfinished reading, and when that began.
    unfinished: Option<(PaymentsQuery, BootTime)>,
    /// The Unix second of the newest payment that was read.
    newest: u64,
    /// The Unix second and the invoice of each payment that names one. Leaves out billingd's own
    /// payments of the kind that this gate makes.
    named: BTreeSet<(u64, String)>,
}

impl AccountList {
    fn add(&mut self, kind: PaymentKind, payment: &Payment) {
        self.newest = self.newest.max(payment.created);
        if payment.invoice.is_empty() || (payment.by_billingd && kind == PaymentKind::Usual) {
            return;
        }
        for invoice in payment.named_ids() {
            self.named.insert((payment.created, invoice));
            if self.named.len() > NAMED_MAX {
                self.named.pop_first();
            }
        }
    }
}

impl Gate {
    /// Whether the account may have a direct charge that is too new for the search. Returns false
    /// only if a complete and recent reading shows none. First reads the account's new charges,
    /// unless the last reading began within `READ_EVERY` or another task is reading.
    pub(super) async fn may_have_new_direct_charges(&self) -> bool {
        let lists = &self.account_lists;
        let clock = &self.env.clock;
        if let Ok(mut list) = lists.new_direct.try_lock()
            && list
                .read_at
                .is_none_or(|at| clock.boottime() >= at + READ_EVERY)
        {
            let kind = PaymentKind::Direct;
            let pages = PAGES_PER_CHARGE_MAX;
            if let Err(error) = self
                .continue_reading(&mut list, kind, SEARCH_LAG_S, pages)
                .await
            {
                tracing::debug!(%error, "cannot list the account's new charges");
            }
            let newest = list.named.last().map_or(0, |(created, _)| *created);
            *lists.seen_direct.lock() = list.read_at.map(|at| (at, newest));
        }
        lists.seen_direct.lock().is_none_or(|(read_at, newest)| {
            clock.boottime() > read_at + READING_AGE_MAX || self.age_s(newest) < SEARCH_LAG_S
        })
    }

    /// Finds the account's newest payments that name the invoice, or list it among other ids as
    /// `a,b` does. The search lags and matches only whole values, and a guest's payment is in no
    /// customer's list.
    pub(super) async fn find_among_newest(
        &self,
        invoice: &InvoiceId,
    ) -> Result<Vec<Payment>, NotListed> {
        self.read_lists().await?;
        let lists_it =
            |text: &str| text.contains(invoice.as_str()) && listed_ids(text).contains(invoice);
        let seconds = self
            .account_lists
            .seen_lists
            .lock()
            .named
            .iter()
            .filter(|(_, text)| text == invoice.as_str() || lists_it(text))
            .map(|(created, _)| *created)
            .collect();
        let mut found = self
            .payments_created_in(PaymentKind::Usual, seconds)
            .await?;
        found.retain(|payment| {
            !payment.by_billingd && (payment.names(invoice) || lists_it(&payment.invoice))
        });
        Ok(found)
    }

    /// Brings `seen_lists` up to date. Waits for another charge's reading only if the last one is
    /// too old.
    async fn read_lists(&self) -> Result<(), NotListed> {
        let lists = &self.account_lists;
        let now = self.env.clock.boottime();
        let is_within = |age| {
            lists
                .seen_lists
                .lock()
                .read_at
                .is_some_and(|at| now < at + age)
        };
        let mut list = match lists.with_lists.try_lock() {
            Ok(list) => list,
            Err(_) if is_within(LISTS_AGE_MAX) => return Ok(()),
            Err(_) => lists.with_lists.lock().await,
        };
        while !is_within(LISTS_READ_EVERY) {
            // The charges that have waited for a reading share its failure.
            if list.failed_at.is_some_and(|at| at > now) {
                let why = "the account's newest payments cannot be listed";
                return Err(NotListed::Unreadable(why.to_owned()));
            }
            let kind = PaymentKind::Usual;
            let reading = self.continue_reading(&mut list, kind, LOOK_BACK_S, PAGES_FOR_LISTS_MAX);
            if let Err(error) = reading.await {
                list.failed_at = Some(self.env.clock.boottime());
                return Err(error);
            }
            if let Some((unread, began_at)) = list.unfinished.take() {
                tracing::info!(
                    after = unread.after,
                    "of the payments before this one, only a webhook or reconcile finds a guest's payment for several invoices"
                );
                list.read_at = Some(began_at);
            }
            list.named.retain(|(created, text)| {
                self.age_s(*created) < SEARCH_LAG_S || !listed_ids(text).is_empty()
            });
            *lists.seen_lists.lock() = list.clone();
        }
        Ok(())
    }

    /// Lists the payments of these Unix seconds again, because one may have succeeded or failed
    /// since it was read.
    async fn payments_created_in(
        &self,
        kind: PaymentKind,
        seconds: BTreeSet<u64>,
    ) -> Result<Vec<Payment>, NotListed> {
        let mut found = Vec::new();
        for created in seconds {
            let mut query = first_page("", created);
            query.created_to = Some(created);
            found.extend(self.all_pages(kind, query).await?);
        }
        Ok(found)
    }

    /// Reads up to `pages_max` pages of the payments that were created since the last reading, and
    /// at most `back_s` seconds ago. Continues an unfinished reading first.
    async fn continue_reading(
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
                list.add(kind, &payment);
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
