//! The request of a Begin as one flat value. The log stores it as one of four nested commands.

use billing_types::{
    Admission, AmountMinor, BeginOwnCharge, FencingToken, InvoiceId, OwnCaller, OwnDebt, OwnLease,
    OwnTimes, ProviderId, RequestId,
};

/// An application asks for the permission to send one request to its provider.
pub(crate) struct Begin<'a> {
    pub invoice: &'a InvoiceId,
    pub debt: OwnDebt,
    /// What the caller will charge.
    pub amount: AmountMinor,
    /// Good for one answer. It is also the id of the lease's implicit session.
    pub request: RequestId,
    /// The client has sent this request before, and has got no answer.
    pub is_repeat: bool,
    pub lease: &'a OwnLease,
    pub times: OwnTimes,
    pub caller: OwnCaller,
    pub provider: Option<&'a ProviderId>,
    /// Whether the leader finds that provider down.
    pub admission: Admission,
    /// The caller also charges less than `amount`, if less is due.
    pub is_at_most: bool,
}

impl<'a> Begin<'a> {
    pub(crate) fn new(begin: &'a BeginOwnCharge, caller: OwnCaller) -> Self {
        Self {
            invoice: &begin.invoice,
            debt: OwnDebt {
                customer: begin.customer.clone(),
                total: begin.total,
                currency: begin.currency,
            },
            amount: begin.amount,
            request: begin.request,
            is_repeat: begin.is_repeat,
            lease: &begin.lease,
            times: begin.times,
            caller,
            provider: None,
            admission: Admission::Open,
            is_at_most: false,
        }
    }

    /// Returns the token of the lease that the caller has acquired before, or NONE.
    pub(super) fn token(&self) -> FencingToken {
        match self.lease {
            OwnLease::New { .. } => FencingToken::NONE,
            OwnLease::Held(token) => *token,
        }
    }
}
