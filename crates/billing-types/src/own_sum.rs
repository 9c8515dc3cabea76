//! The sum of an invoice that its application charges, as a reader sees it.

/// The lines of an own invoice's sum, in minor units. See docs/internals/own-sum.md.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnSum {
    pub total: u64,
    pub credited: u64,
    /// By a cancellation and by waivers. Negative: the merchant keeps an excess.
    pub given_up: i64,
    /// The part of the refunds that has returned no overpayment.
    pub goodwill: u64,
    pub payments: u64,
    pub transfers: u64,
    pub shares_received: u64,
    pub shares_given: u64,
    pub returned: u64,
    pub refunded: u64,
    /// What the customer owes, less what the merchant holds. Negative: the sum to refund.
    pub open: i64,
    /// The part of `open` that only a person can make due, because the invoice is paid or cancelled.
    pub uncollected: u64,
}
