//! Reads the provider's lists of payments, page by page. Remembers and changes nothing.

use billing_proto::Failure;
use billing_types::InvoiceId;

use super::Gate;
use crate::obstacle::Obstacle;
use crate::provider::{CallContext, Payment, PaymentsQuery, ProviderAnswer, Refusal, SafeCall};

/// How long before the due date the search for earlier payments begins. An invoice without a due
/// date is due when it is submitted, and another ledger may have charged it long before.
pub(super) const LOOK_BACK_S: u64 = 366 * 86_400;
/// The most payments of one listing. A customer with more is only charged with
/// `--skip-earlier-payments`.
const PAYMENTS_MAX: usize = 20_000;
/// The page sizes to try, Stripe's largest first. The gate takes the next size after a page that it
/// could not read, because that page may have exceeded `ANSWER_BYTES_MAX`.
pub(super) const PAGE_SIZES: [u32; 3] = [100, 25, 5];

pub(super) type ListedPayments = Result<Vec<Payment>, NotListed>;

/// Why the gate has no list of a customer's payments.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotListed {
    #[error(transparent)]
    Ledger(#[from] Failure),
    /// The provider did not carry out the request, as at a rate limit.
    #[error("{}", .0.why)]
    Blocked(Obstacle),
    #[error("the provider refuses to list payments: {}", .0.code)]
    Refused(Refusal),
    #[error("{0}")]
    Unreadable(String),
}

/// The kinds of payments that the provider lists and searches separately.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PaymentKind {
    /// The kind that this gate makes: PaymentIntents, or charges with a profile for the Charges
    /// API.
    Usual,
    /// A charge without a PaymentIntent, as a merchant's older programs make through Stripe's
    /// Charges API.
    Direct,
}

impl PaymentKind {
    /// Returns the call that searches for at most `size` payments of this kind that name one of the
    /// invoices.
    pub fn search(self, invoices: &[InvoiceId], size: u32) -> SafeCall<'_> {
        match self {
            PaymentKind::Usual => SafeCall::FindPayments(invoices, size),
            PaymentKind::Direct => SafeCall::FindDirectCharges(invoices, size),
        }
    }
}

impl Gate {
    /// Returns the payments of all pages of the query. Fails if the list goes on after
    /// `PAYMENTS_MAX` payments.
    pub(super) async fn all_pages(
        &self,
        kind: PaymentKind,
        mut query: PaymentsQuery,
    ) -> ListedPayments {
        let mut listed = Vec::new();
        while listed.len() < PAYMENTS_MAX {
            listed.extend(self.next_page(kind, &mut query).await?);
            if query.after.is_none() {
                return Ok(listed);
            }
        }
        Err(NotListed::Unreadable(format!(
            "customer {} has more than {PAYMENTS_MAX} payments in a year: start the worker with --skip-earlier-payments if no other ledger charges them",
            query.customer
        )))
    }

    /// Returns the payments of one page, and advances `query` to the next. After the last page,
    /// `query.after` is None. If a page is unreadable, lowers `query.size` and asks again. Fails if
    /// the smallest size is unreadable too.
    pub(super) async fn next_page(
        &self,
        kind: PaymentKind,
        query: &mut PaymentsQuery,
    ) -> ListedPayments {
        loop {
            let call = match kind {
                PaymentKind::Usual => SafeCall::ListPayments(query),
                PaymentKind::Direct => SafeCall::ListDirectCharges(query),
            };
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            let other = match reply.map_err(NotListed::Blocked)?.answer {
                ProviderAnswer::Payments(page) => {
                    query.after = page.more_after;
                    return Ok(page.payments);
                }
                ProviderAnswer::Refused(refusal) => return Err(NotListed::Refused(refusal)),
                other => other,
            };
            let smaller = PAGE_SIZES.into_iter().find(|size| *size < query.size);
            query.size = smaller.ok_or_else(|| {
                NotListed::Unreadable(format!(
                    "the customer's earlier payments cannot be read: {other:?}"
                ))
            })?;
        }
    }
}

/// Returns the query for the first page of a customer's payments since the Unix second
/// `created_from`. An empty `customer` selects the whole account.
pub(super) fn first_page(customer: &str, created_from: u64) -> PaymentsQuery {
    PaymentsQuery {
        customer: customer.to_owned(),
        created_from,
        created_to: None,
        after: None,
        size: PAGE_SIZES[0],
    }
}
