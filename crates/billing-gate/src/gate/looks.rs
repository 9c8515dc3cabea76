//! Asks the provider for the payments that may be for a bill, and changes nothing. The lists of a
//! customer's payments never lag. The searches do, and add the payments of guests.

use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;

use billing_core::{Bill, InvoiceId};
use billing_env::BootTime;
use billing_proto::{Failure, v1};
use futures::future::{try_join, try_join_all};

use super::Gate;
use super::payments_cache::PaymentsCache;
use super::several::is_for_second;
use crate::obstacle::Obstacle;
use crate::port::{LedgerPort, read_or_empty};
use crate::provider::{
    CallContext, Payment, PaymentsQuery, ProviderAnswer, Refusal, RetryAdvice, SafeCall,
};
use crate::recorded::debt;

/// How long before the due date to look. An invoice without a due date is due when it is submitted,
/// and another ledger may have charged it long before.
const LOOK_BACK_S: u64 = 366 * 86_400;
/// Payments of one listing. A customer with more is only charged with --skip-earlier-payments.
const PAYMENTS_MAX: usize = 20_000;
/// Stripe's largest page first. The next size follows a page that could not be read, because it
/// may have exceeded `ANSWER_BYTES_MAX`.
const PAGE_SIZES: [u32; 3] = [100, 25, 5];
/// How often a busy gate reads the account's newest charges.
const SAMPLE_EVERY: Duration = Duration::from_secs(10);
/// A search may lack a charge of this age. Stripe's lag is under a minute, but an hour in outages.
const SEARCH_LAG_S: u64 = 3_600;
const SEARCH_REFUSED: &str = "the provider refuses the search, so an invoice that a guest has paid \
    may be charged again: let the key search, or accept that with --skip-search";

type Listed = Result<Vec<Payment>, NotListed>;

/// Why the gate has no list of a customer's payments.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotListed {
    #[error(transparent)]
    Ledger(#[from] Failure),
    #[error("{}", .0.why)]
    Hindered(Obstacle),
    #[error("the provider refuses to list payments: {}", .0.code)]
    Refused(Refusal),
    #[error("{0}")]
    Unreadable(String),
}

/// The provider lists and searches each kind apart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PaymentKind {
    /// The kind that this gate makes.
    Usual,
    /// A charge without a single-use object, as older jobs make through Stripe's Charges API.
    Direct,
}

impl PaymentKind {
    pub fn search(self, invoices: &[InvoiceId], size: u32) -> SafeCall<'_> {
        match self {
            PaymentKind::Usual => SafeCall::FindPayments(invoices, size),
            PaymentKind::Direct => SafeCall::FindDirectCharges(invoices, size),
        }
    }
}

/// What the gate has seen of direct charges.
#[derive(Default)]
pub(super) struct DirectCharges {
    cache: PaymentsCache,
    sample: tokio::sync::Mutex<Sample>,
}

#[derive(Default)]
struct Sample {
    next_at: BootTime,
    /// The Unix second of the newest direct charge that names an invoice.
    newest: u64,
}

impl Gate {
    /// The ids by which a payment may name a payer of the invoice, present or former: those of the
    /// ledger, of the provider and of the application.
    pub fn payer_ids(&self, recorded: &v1::InvoiceBalance) -> Vec<String> {
        let former = recorded.former_payers.iter().map(|it| &it.customer_id);
        let mut ids = Vec::new();
        for id in former.chain(debt(recorded).map(|it| &it.customer_id)) {
            ids.push(id.clone());
            ids.extend(self.id_at_provider(id));
        }
        let details = recorded.order.as_ref().map_or("", |it| &it.details);
        let mut details = form_urlencoded::parse(details.as_bytes());
        let of_application = details.find(|(name, _)| name == "metadata[customer_id]");
        ids.extend(of_application.map(|(_, id)| id.into_owned()));
        ids
    }

    /// The provider's id of a customer of the ledger, if the payers have it.
    pub fn id_at_provider(&self, customer: &str) -> Option<String> {
        self.payer(&customer.parse().ok()?)?.provider_customer
    }

    pub(super) fn looks_for_payments(&self) -> bool {
        self.config.look_for_earlier_payments
            && self.provider_has(SafeCall::ListPayments(&first_page("", 0)))
    }

    pub(super) fn payment_kinds(&self) -> &'static [PaymentKind] {
        match !self.looks.skip_charges_api && self.provider_has(PaymentKind::Direct.search(&[], 1))
        {
            true => &[PaymentKind::Usual, PaymentKind::Direct],
            false => &[PaymentKind::Usual],
        }
    }

    /// All looks but the list of the customer's usual payments. They run concurrently.
    ///
    /// An invoice of 80 has moved from Ana to Ben, and Ana pays it in the shop. Her list shows
    /// that, so Ben is not charged.
    pub(super) async fn look_beside(
        &self,
        ledger: &impl LedgerPort,
        bill: &Bill,
        customer: &str,
    ) -> Listed {
        let of_former_payers = async {
            let recorded = read_or_empty(ledger, &bill.invoice).await?;
            let mut listed = Vec::new();
            for former in &recorded.former_payers {
                let id = match former.owner() {
                    v1::Owner::Api => Some(former.customer_id.clone()),
                    _ => self.id_at_provider(&former.customer_id),
                };
                let Some(id) = id else { continue };
                for &kind in self.payment_kinds() {
                    listed.extend(or_unknown_customer(
                        self.payments_of(kind, &id, bill).await,
                    )?);
                }
            }
            Ok((self.payer_ids(&recorded), listed))
        };
        let looks = try_join(
            self.search_and_list_direct(bill, customer),
            of_former_payers,
        );
        let ((mut found, direct), (mut payer_ids, former)) = Box::pin(looks).await?;
        payer_ids.extend([bill.customer.to_string(), customer.to_owned()]);
        // A search ignores case, and may be for other invoices too.
        found.retain(|it| {
            let names_bill = it.invoice == bill.invoice.as_str()
                || it.second_invoice.as_ref() == Some(&bill.invoice);
            names_bill && it.paid_by.is_among(&payer_ids) && it.created >= self.look_from(bill)
        });
        Ok([direct, former, found].concat())
    }

    /// Charges share searches only at the rate limit, where a list for each would cost a fifth of
    /// the pace. They do without it, unless there are direct charges that a search may lack.
    async fn search_and_list_direct(
        &self,
        bill: &Bill,
        customer: &str,
    ) -> Result<(Vec<Payment>, Vec<Payment>), NotListed> {
        let kinds = self.payment_kinds();
        let list = |is_busy: bool| async move {
            if !kinds.contains(&PaymentKind::Direct)
                || (is_busy && !self.has_new_direct_charges().await)
            {
                return Ok(Vec::new());
            }
            or_unknown_customer(self.payments_of(PaymentKind::Direct, customer, bill).await)
        };
        if self.looks.skip_search {
            return Ok((Vec::new(), list(false).await?));
        }
        if let Some(found) = self.search_with_others(&bill.invoice).await {
            return Ok((found, list(true).await?));
        }
        let mut searches = Vec::new();
        for &kind in kinds {
            searches.push(self.search_alone(kind, &bill.invoice));
        }
        let (found, direct) = try_join(try_join_all(searches), list(false)).await?;
        Ok((found.concat(), direct))
    }

    /// Goes by one page of the account's newest charges. True if that cannot be read.
    async fn has_new_direct_charges(&self) -> bool {
        let mut sample = self.direct_charges.sample.lock().await;
        if self.env.clock.boottime() >= sample.next_at {
            let now_s = self.env.clock.wall_ms() / 1_000;
            let query = first_page("", now_s.saturating_sub(SEARCH_LAG_S));
            let call = SafeCall::ListDirectCharges(&query);
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            sample.newest = match reply.map(|reply| reply.answer) {
                Ok(ProviderAnswer::Payments(page)) => {
                    let direct = page.payments.iter().find(|it| !it.invoice.is_empty());
                    direct.map_or(sample.newest, |it| it.created)
                }
                Ok(_) | Err(_) => now_s,
            };
            sample.next_at = self.env.clock.boottime() + SAMPLE_EVERY;
        }
        self.age_s(sample.newest) < SEARCH_LAG_S
    }

    async fn search_alone(&self, kind: PaymentKind, invoice: &InvoiceId) -> Listed {
        let mut why = String::new();
        for size in PAGE_SIZES {
            let call = kind.search(slice::from_ref(invoice), size);
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            let refusal = match reply.map(|reply| reply.answer) {
                Ok(ProviderAnswer::Payments(page)) => return Ok(page.payments),
                Ok(ProviderAnswer::Refused(refusal)) => refusal.message.map(|it| it.to_string()),
                // If the key lacks more than the right to search, the list stops the charge.
                Err(obstacle) if obstacle.key_refused() => Some(obstacle.why),
                Err(obstacle) => return Err(NotListed::Hindered(obstacle)),
                Ok(other) => {
                    why = format!("{other:?}");
                    continue;
                }
            };
            if self.metrics.searches_refused.inc() == 0 {
                tracing::warn!(why = refusal, "{SEARCH_REFUSED}");
            }
            return Ok(Vec::new());
        }
        Err(NotListed::Unreadable(format!(
            "the search for other payments has failed, and --skip-search charges without it: {why}"
        )))
    }

    fn cache(&self, kind: PaymentKind) -> &PaymentsCache {
        match kind {
            PaymentKind::Usual => &self.payments,
            PaymentKind::Direct => &self.direct_charges.cache,
        }
    }

    /// The Unix second from which payments of the bill are looked for.
    fn look_from(&self, bill: &Bill) -> u64 {
        (self.env.clock.wall_ms().min(bill.due_at.0) / 1_000).saturating_sub(LOOK_BACK_S)
    }

    /// The customer's payments that name the bill, or may list or cover it.
    pub(super) async fn payments_of(
        &self,
        kind: PaymentKind,
        customer: &str,
        bill: &Bill,
    ) -> Listed {
        let wanted = self.look_from(bill);
        loop {
            self.list_payments(kind, customer, bill, wanted).await?;
            // None: another charge has emptied the cache meanwhile.
            if let Some(payments) = self.cache(kind).of_bill(customer, bill, wanted) {
                return Ok(payments);
            }
        }
    }

    /// Brings the cache up to date.
    async fn list_payments(
        &self,
        kind: PaymentKind,
        customer: &str,
        bill: &Bill,
        wanted: u64,
    ) -> Result<(), NotListed> {
        let now = self.env.clock.boottime();
        let from = self.cache(kind).list_from(customer, bill, wanted, now);
        let mut query = first_page(customer, from);
        let mut listed = Vec::new();
        while listed.len() < PAYMENTS_MAX {
            let call = match kind {
                PaymentKind::Usual => SafeCall::ListPayments(&query),
                PaymentKind::Direct => SafeCall::ListDirectCharges(&query),
            };
            let page = match self.send_without_lease(call, CallContext::NO_CHARGE).await {
                Ok(reply) => reply.answer,
                Err(obstacle) => return Err(NotListed::Hindered(obstacle)),
            };
            let page = match page {
                ProviderAnswer::Payments(page) => page,
                ProviderAnswer::Refused(refusal) => {
                    return Err(NotListed::Refused(refusal));
                }
                other => {
                    if let Some(smaller) = PAGE_SIZES.into_iter().find(|size| *size < query.size) {
                        query.size = smaller;
                        continue;
                    }
                    let why = format!("the customer's earlier payments cannot be read: {other:?}");
                    return Err(NotListed::Unreadable(why));
                }
            };
            listed.extend(page.payments);
            query.after = page.more_after;
            if query.after.is_none() {
                self.cache(kind).add(customer, from, listed, now);
                return Ok(());
            }
        }
        let why = format!(
            "customer {customer} has more than {PAYMENTS_MAX} payments in a year: start the worker with --skip-earlier-payments if no other ledger charges them"
        );
        Err(NotListed::Unreadable(why))
    }
}

fn first_page(customer: &str, created_from: u64) -> PaymentsQuery {
    PaymentsQuery {
        customer: customer.to_owned(),
        created_from,
        after: None,
        size: PAGE_SIZES[0],
    }
}

/// A customer whom the provider does not know has no payments.
pub(super) fn or_unknown_customer(listed: Listed) -> Listed {
    match listed {
        Err(NotListed::Refused(it)) if it.retry == RetryAdvice::CorrectPayer => Ok(Vec::new()),
        listed => listed,
    }
}

/// Each payment once, under the invoice that it pays. The list has the newer state.
pub(super) async fn merged(ledger: &impl LedgerPort, listed: Listed, beside: Listed) -> Listed {
    let (mut payments, mut seen) = (listed?, BTreeSet::new());
    payments.extend(beside?);
    payments.retain(|payment| seen.insert(payment.id.clone()));
    for payment in &mut payments {
        if let Some(second) = &payment.second_invoice
            && is_for_second(ledger, &payment.invoice, second).await?
        {
            payment.invoice = second.to_string();
        }
    }
    Ok(payments)
}
