//! Asks the provider for the payments that may be for a bill, and changes nothing. The lists of a
//! customer's payments never lag. The searches do, and add the payments of guests.

use std::collections::BTreeSet;
use std::slice;

use billing_core::{Bill, InvoiceId};
use billing_proto::v1;
use futures::future::{try_join, try_join_all};

use super::Gate;
use super::lists::{LOOK_BACK_S, Listed, NotListed, PAGE_SIZES, PaymentKind, first_page};
use super::several::named_by_both;
use crate::port::{LedgerPort, read_or_empty};
use crate::provider::{CallContext, Payment, ProviderAnswer, RetryAdvice, SafeCall};
use crate::recorded::debt;

const SEARCH_REFUSED: &str = "the provider refuses the search, so the worker lists the account's \
    payments to find those of guests. That is slower: let the key search, or pass --skip-search";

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
                || (is_busy && !self.may_have_new_direct_charges().await)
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

    async fn search_alone(&self, kind: PaymentKind, invoice: &InvoiceId) -> Listed {
        let mut why = String::new();
        for size in PAGE_SIZES {
            let call = kind.search(slice::from_ref(invoice), size);
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            let refusal = match reply.map(|reply| reply.answer) {
                // A payment on a later page may have paid the invoice.
                Ok(ProviderAnswer::Payments(page)) if page.more_after.is_some() => {
                    let listed = self.find_in_account(kind, invoice).await?;
                    return Ok([listed, page.payments].concat());
                }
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
            if self.searches_refused.inc() == 0 {
                tracing::warn!(why = refusal, "{SEARCH_REFUSED}");
            }
            return self.find_in_account(kind, invoice).await;
        }
        Err(NotListed::Unreadable(format!(
            "the search for other payments has failed, and --skip-search charges without it: {why}"
        )))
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
        let (cache, wanted) = (&self.payments[kind as usize], self.look_from(bill));
        loop {
            let now = self.env.clock.boottime();
            let from = cache.list_from(customer, bill, wanted, now);
            let listed = self.all_pages(kind, first_page(customer, from)).await?;
            cache.add(customer, from, listed, now);
            // None: another charge has emptied the cache meanwhile.
            if let Some(payments) = cache.of_bill(customer, bill, wanted) {
                return Ok(payments);
            }
        }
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
            && let Some(named) = named_by_both(ledger, &payment.invoice, second).await?
        {
            payment.invoice = named.to_string();
        }
    }
    Ok(payments)
}
