//! Searches the provider for earlier payments that may be for a bill, and changes nothing. It
//! combines two sources. The lists of a customer's payments never lag. The provider's search by
//! metadata lags, but also finds the payments of guests, who have no customer at the provider.
//!
//! A *direct charge* is one without a PaymentIntent. A *bill* is an invoice with the amount that is
//! due.

use std::collections::BTreeSet;
use std::slice;

use billing_proto::v1;
use billing_types::{Bill, InvoiceId};
use futures::future::{try_join, try_join_all, try_join3};

use super::Gate;
use super::instalments::charged_as_whole;
use super::invoice_matching::{KnownInvoices, named_by_both};
use super::lists::{LOOK_BACK_S, ListedPayments, NotListed, PAGE_SIZES, PaymentKind, first_page};
use crate::instalment_id::whole_invoice;
use crate::port::{LedgerPort, read_or_empty};
use crate::provider::{CallContext, Payment, PaymentState, ProviderAnswer, RetryAdvice, SafeCall};
use crate::recorded::debt;

impl Gate {
    /// Returns all ids by which a payment may name a present or former payer of the invoice: the
    /// ledger's, the provider's and the application's.
    pub fn payer_ids(&self, recorded: &v1::InvoiceBalance) -> Vec<String> {
        let former = recorded
            .former_payers
            .iter()
            .map(|former| &former.customer_id);
        let mut ids = Vec::new();
        for id in former.chain(debt(recorded).map(|debt| &debt.customer_id)) {
            ids.push(id.clone());
            ids.extend(self.id_at_provider(id));
        }
        let details = recorded.order.as_ref().map_or("", |order| &order.details);
        let mut details = form_urlencoded::parse(details.as_bytes());
        let of_application = details.find(|(name, _)| name == "metadata[customer_id]");
        ids.extend(of_application.map(|(_, id)| id.into_owned()));
        ids
    }

    /// Returns the provider's id of a customer of the ledger. None: the gate's payers do not have
    /// it.
    pub fn id_at_provider(&self, customer: &str) -> Option<String> {
        self.payer(&customer.parse().ok()?)?.provider_customer
    }

    /// Whether the gate checks for earlier payments before a charge. The operator can switch that
    /// off, and some providers cannot list payments.
    pub fn checks_earlier_payments(&self) -> bool {
        self.config.look_for_earlier_payments
            && self.provider_has(SafeCall::ListPayments(&first_page("", 0)))
    }

    /// Returns the kinds of payments that the gate searches for: its own kind, and direct charges
    /// if the provider has both and `skip_charges_api` is off.
    pub(super) fn payment_kinds(&self) -> &'static [PaymentKind] {
        if !self.search_settings.skip_charges_api
            && self.provider_has(PaymentKind::Direct.search(&[], 1))
        {
            &[PaymentKind::Usual, PaymentKind::Direct]
        } else {
            &[PaymentKind::Usual]
        }
    }

    /// Finds the bill's payments that the customer's list of `PaymentKind::Usual` payments does not
    /// show: their direct charges, the payments of former payers, and those of guests. The requests
    /// run concurrently.
    ///
    /// For example, an invoice of 80 has moved from Ana to Ben, and Ana pays it in the shop. Her
    /// list shows that, so Ben is not charged.
    pub(super) async fn find_payments_elsewhere(
        &self,
        ledger: &impl LedgerPort,
        bill: &Bill,
        customer: &str,
    ) -> ListedPayments {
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
        let requests = try_join3(
            self.search_and_list_direct(bill, customer),
            of_former_payers,
            self.find_newest_for(ledger, bill),
        );
        let ((searched, direct), (mut payer_ids, former), newest) = Box::pin(requests).await?;
        let (mut found, with_lists): (Vec<_>, _) = newest
            .into_iter()
            .partition(|payment| payment.names(&bill.invoice));
        found.extend(searched);
        payer_ids.extend([bill.customer.to_string(), customer.to_owned()]);
        // A search ignores case, and may be for other invoices too.
        let whole = whole_invoice(bill.invoice.as_str());
        let is_bill = |id: String| id == bill.invoice.as_str() || Some(&id) == whole.as_ref();
        found.retain(|payment| payment.named_ids().any(is_bill));
        // Another customer's payment is a question only if it names the bill itself. Another
        // ledger's unpaid object for that customer must not be cancelled.
        found.retain(|payment| {
            let is_question = payment.names(&bill.invoice) && payment.moves_money();
            is_question || payment.paid_by.is_among(&payer_ids)
        });
        found.extend(with_lists);
        // The caller asks a person about older money that names the bill, or waits for it.
        found.retain(|payment| {
            let may_pay = payment.moves_money() || payment.state == PaymentState::AwaitsTransfer;
            payment.created >= self.search_from(bill) || (payment.names(&bill.invoice) && may_pay)
        });
        Ok([direct, former, found].concat())
    }

    /// Returns the account's newest payments that name the bill, list it with another invoice of the
    /// ledger, or list and exceed it. Any other text may be another program's id, such as `shop|17`.
    async fn find_newest_for(&self, ledger: &impl LedgerPort, bill: &Bill) -> ListedPayments {
        let settings = &self.search_settings;
        let mut found = Vec::new();
        if settings.read_newest_payments && !settings.skip_search {
            for payment in self.find_among_newest(&bill.invoice).await? {
                let is_above_bill = matches!(&payment.state,
                    PaymentState::Charged(charge) if charge.amount > Some(bill.amount));
                let known = KnownInvoices::read(ledger, &[&payment.invoice]).await?;
                if payment.names(&bill.invoice) || is_above_bill || known.has_several() {
                    found.push(payment);
                }
            }
        }
        Ok(found)
    }

    /// Returns the results of the search for the bill, and the customer's direct charges.
    ///
    /// Charges share a search only at the rate limit, where a list for each of them would cost a
    /// fifth of the throughput. So they skip the list, unless the account may have direct charges
    /// that are too new for the search.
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
        if self.search_settings.skip_search {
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

    /// Searches for the payments of one invoice. Fails if the provider refuses the search, or if
    /// the results fill more than one page, because any missing payment may have paid the invoice.
    async fn search_alone(&self, kind: PaymentKind, invoice: &InvoiceId) -> ListedPayments {
        let mut why = String::new();
        for size in PAGE_SIZES {
            let call = kind.search(slice::from_ref(invoice), size);
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            let refusal = match reply.map(|reply| reply.answer) {
                Ok(ProviderAnswer::Payments(page)) if page.more_after.is_some() => {
                    why = format!("more than {size} payments name the invoice");
                    break;
                }
                Ok(ProviderAnswer::Payments(page)) => return Ok(page.payments),
                Ok(ProviderAnswer::Refused(refusal)) => refusal
                    .message
                    .map_or(refusal.code.to_string(), |message| message.to_string()),
                // The key may lack only the right to search, so the worker does not pause.
                Err(obstacle) if obstacle.key_refused() => obstacle.why,
                Err(obstacle) => return Err(NotListed::Blocked(obstacle)),
                Ok(other) => {
                    why = format!("{other:?}");
                    continue;
                }
            };
            self.searches_refused.inc();
            why = refusal;
            break;
        }
        Err(NotListed::Unreadable(format!(
            "the search for other payments has failed, and --skip-search charges without it: {why}"
        )))
    }

    /// Returns the Unix second from which the gate searches for payments of the bill.
    pub(super) fn search_from(&self, bill: &Bill) -> u64 {
        (self.env.clock.wall_ms().min(bill.due_at.0) / 1_000).saturating_sub(LOOK_BACK_S)
    }

    /// Returns the customer's payments that name the bill. Adds those of other programs that may
    /// list it among other invoices, are large enough to cover it too, or have its amount and name
    /// no invoice. Asks the provider only for the time that the cache does not cover.
    pub(super) async fn payments_of(
        &self,
        kind: PaymentKind,
        customer: &str,
        bill: &Bill,
    ) -> ListedPayments {
        let cache = &self.payments[kind as usize];
        let wanted = self.search_from(bill);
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

/// Turns the provider's refusal of an unknown customer into an empty list. Such a customer has no
/// payments.
pub(super) fn or_unknown_customer(listed: ListedPayments) -> ListedPayments {
    match listed {
        Err(NotListed::Refused(refusal)) if refusal.retry == RetryAdvice::CorrectPayer => {
            Ok(Vec::new())
        }
        listed => listed,
    }
}

/// Joins the customer's list with the payments found elsewhere. A payment that is in both keeps the
/// list's state, which is newer. A payment that names two ids gets the invoice that it pays, and
/// so does an instalment that the ledger has under its whole invoice.
pub(super) async fn merge_payments(
    ledger: &impl LedgerPort,
    listed: ListedPayments,
    elsewhere: ListedPayments,
) -> ListedPayments {
    let mut payments = listed?;
    let mut seen = BTreeSet::new();
    payments.extend(elsewhere?);
    payments.retain(|payment| seen.insert(payment.id.clone()));
    for payment in &mut payments {
        if let Some(second) = &payment.second_invoice
            && let Some(named) = named_by_both(ledger, &payment.invoice, second).await?
        {
            payment.invoice = named.to_string();
        }
        if let Some(instalment) = payment.instalment.as_ref().filter(|_| !payment.by_billingd)
            && let Some(whole) =
                charged_as_whole(ledger, instalment, &[payment.id.as_str()]).await?
        {
            payment.invoice = whole.to_string();
        }
    }
    Ok(payments)
}
