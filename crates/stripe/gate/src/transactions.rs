//! The types of a provider account's transactions: its charges, refunds, disputes and unpaid
//! payment objects (PaymentIntents), and the queries that read them. A "return" is a refund or a
//! dispute.

use std::ops::Deref;

use billing_proto::v1;
use billing_types::{
    Currency, CustomerId, DisputeStage, IdempotencyKey, InvoiceId, Money, ObjectId,
};

use crate::webhooks::{PaymentChange, RelatedObject};

/// A charge that succeeded or still may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderCharge {
    pub id: ObjectId,
    /// The single-use object through which the charge was made.
    pub object: Option<ObjectId>,
    /// Unix seconds by the provider's clock.
    pub created: u64,
    /// The invoice in the metadata. May be a list: see [`crate::listed_ids`].
    pub invoice: Option<InvoiceId>,
    /// The customer in the metadata.
    pub customer: Option<CustomerId>,
    /// The idempotency key in the metadata.
    pub idempotency_key: Option<Box<str>>,
    /// In ISO 4217's minor unit, before refunds.
    pub amount_minor: u64,
    pub refunded_minor: u64,
    pub currency: Currency,
    pub state: ChargeState,
}

impl ProviderCharge {
    /// Returns the id under which a worker records the charge in the ledger: that of its object, or
    /// else its own.
    pub fn reference(&self) -> &str {
        self.object.as_ref().unwrap_or(&self.id).as_str()
    }

    /// Whether `reference` is the id of the charge or of its object. An operator may record either.
    pub fn has_reference(&self, reference: &str) -> bool {
        self.reference() == reference || self.id.as_str() == reference
    }

    /// Whether the unit of the amounts is certain. Always true, because the gate knows the unit of
    /// every currency.
    pub fn has_certain_unit(&self) -> bool {
        true
    }

    /// Returns the invoice id or the list of ids in the charge's metadata, or the empty string.
    pub(crate) fn named(&self) -> &str {
        self.invoice.as_ref().map_or("", InvoiceId::as_str)
    }

    /// Whether a billingd cluster has made the charge: its metadata has a ledger's idempotency key
    /// for the same invoice.
    pub(crate) fn is_by_billingd(&self) -> bool {
        let key = IdempotencyKey::parse(self.idempotency_key.as_deref().unwrap_or_default());
        key.is_ok_and(|key| key.invoice.as_str() == self.named())
    }

    /// Sorts all refunds and disputes of this charge, the oldest first, and removes the refund that
    /// only releases an uncaptured rest. Stripe lists that rest as the charge's first refund,
    /// although the customer never paid it.
    pub fn own_returns(&self, mut returns: Vec<ProviderReturn>) -> Vec<ProviderReturn> {
        returns.sort_by_key(|returned| returned.created);
        let is_refund = |returned: &ProviderReturn| returned.is_final(ReturnKind::Refund);
        let listed = returns
            .iter()
            .filter(|returned| is_refund(returned))
            .fold(0, |sum, refund| refund.amount_minor.saturating_add(sum));
        if let Some(first) = returns.iter().position(is_refund)
            && listed.checked_sub(self.refunded_minor) == Some(returns[first].amount_minor)
        {
            returns.remove(first);
        }
        returns
    }
}

/// A charge with all ids by which it names its invoice and its customer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedCharge {
    pub charge: ProviderCharge,
    pub paid_by: PaidBy,
    /// A bank debit, which the customer's bank can return even after a refund.
    pub is_debit: bool,
    /// It has a dispute or an inquiry, even if that has ended.
    pub(crate) was_disputed: bool,
    /// A different id under the second metadata key. See [`NamedCharge::choose_invoice`].
    pub(crate) second_invoice: Option<InvoiceId>,
    /// The id of the instalment that its metadata names, even if it was charged under another id.
    pub(crate) instalment: Option<InvoiceId>,
}

impl Deref for NamedCharge {
    type Target = ProviderCharge;

    fn deref(&self) -> &ProviderCharge {
        &self.charge
    }
}

/// The customer of a payment, as its metadata and as the provider name them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PaidBy {
    pub(crate) in_metadata: Option<Box<str>>,
    at_provider: Option<Box<str>>,
}

impl PaidBy {
    pub fn new(in_metadata: Option<&str>, at_provider: Option<&str>) -> PaidBy {
        PaidBy {
            in_metadata: in_metadata.map(Box::from),
            at_provider: at_provider.map(Box::from),
        }
    }

    /// Whether the payment can be for an invoice whose payers have these ids. It can if its
    /// metadata names no customer, or if the metadata or the provider names one of those payers.
    ///
    /// For example, two programs may both have an invoice 7 of 80, so Ben's 80 do not pay Ana's. 80
    /// with `customer_id=42` do pay it if the provider has taken them from `cus_ana`.
    pub fn is_among(&self, payer_ids: &[impl AsRef<str>]) -> bool {
        let is_payer = |id: &str| payer_ids.iter().any(|payer| payer.as_ref() == id);
        self.in_metadata.as_deref().is_none_or(is_payer) || self.at_provider().is_some_and(is_payer)
    }

    /// Whether the payment names a customer, in its metadata or at the provider, and none of these.
    pub fn may_be_other_than(&self, payer_ids: &[impl AsRef<str>]) -> bool {
        let is_payer = |id: &str| payer_ids.iter().any(|payer| payer.as_ref() == id);
        let named = [self.in_metadata.as_deref(), self.at_provider()];
        named.iter().any(Option::is_some) && !named.into_iter().flatten().any(is_payer)
    }

    /// Returns the provider's id of the customer, unless the metadata names a customer too.
    pub(crate) fn only_at_provider(&self) -> Option<CustomerId> {
        let id = self.at_provider().filter(|_| self.in_metadata.is_none())?;
        id.parse().ok()
    }

    /// Returns the provider's id of the customer, or for a guest the id in the metadata.
    pub fn customer(&self) -> Option<&str> {
        self.at_provider().or(self.in_metadata.as_deref())
    }

    /// Returns the provider's id of the customer. None: a guest has paid.
    pub fn at_provider(&self) -> Option<&str> {
        self.at_provider.as_deref()
    }
}

/// Where the money of a charge is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChargeState {
    /// The merchant has the money, or a part of it after a partial refund.
    Succeeded,
    /// A bank debit that is being processed, or an authorization that is not captured yet.
    Pending,
    /// Refunded in full.
    Refunded,
    /// The bank holds the money until a dispute is decided. The merchant may still win it back.
    DisputeOpen,
    /// The customer's bank took the money back: a chargeback, or a returned debit.
    Disputed,
}

impl ChargeState {
    /// Whether the money went back to the customer, by a full refund or a lost dispute.
    pub fn is_returned(self) -> bool {
        matches!(self, ChargeState::Refunded | ChargeState::Disputed)
    }
}

/// A refund or a dispute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderReturn {
    pub id: ObjectId,
    /// The id of the charge, never that of its object.
    pub charge: ObjectId,
    pub kind: ReturnKind,
    /// Unix seconds by the provider's clock. For a dispute: when it was opened.
    pub created: u64,
    /// In ISO 4217's minor unit. For a lost dispute: less what the bank has given back, if the
    /// provider shows that in the same currency.
    pub amount_minor: u64,
    pub state: ReturnState,
    /// The bank has returned a debit only because the account lacked funds.
    pub(crate) lacked_funds: bool,
    /// Set for a lost dispute of which money has come back.
    pub(crate) reinstated: Option<Reinstatement>,
    /// When the provider first took the money of a dispute, in unix seconds, if it shows that.
    pub(crate) taken_at: Option<u64>,
}

/// What a dispute has moved without its fees, in the currency of the merchant's account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reinstatement {
    pub taken: Money,
    pub given_back: Money,
}

impl ProviderReturn {
    pub fn new(
        id: ObjectId,
        charge: ObjectId,
        kind: ReturnKind,
        created: u64,
        amount_minor: u64,
        state: ReturnState,
    ) -> Self {
        Self {
            id,
            charge,
            kind,
            created,
            amount_minor,
            state,
            lacked_funds: false,
            reinstated: None,
            taken_at: None,
        }
    }

    /// Whether this is a return of that kind, and the customer has got the money back.
    pub fn is_final(&self, kind: ReturnKind) -> bool {
        self.kind == kind && self.state == ReturnState::Final
    }

    /// Says that a lost dispute has taken more than its charge, as when a bank files one dispute for
    /// several payments. None: it has not.
    pub fn loss_above(&self, charge: &ProviderCharge) -> Option<String> {
        let money = |minor| Money::new(minor, charge.currency);
        let is_above =
            self.is_final(ReturnKind::Dispute) && self.amount_minor > charge.amount_minor;
        is_above.then(|| {
            format!(
                "the dispute {} has taken {}, but its payment was only {}",
                self.id,
                money(self.amount_minor),
                money(charge.amount_minor)
            )
        })
    }

    /// Returns the stage of an open or lost dispute. None: it is neither, or the provider shows no
    /// withdrawal yet.
    pub fn stage(&self) -> Option<DisputeStage> {
        match (self.kind, self.state) {
            (ReturnKind::Dispute, ReturnState::Inquiry) => Some(DisputeStage::Inquiry),
            (ReturnKind::Dispute, ReturnState::Open) => {
                self.taken_at.map(|_| DisputeStage::Chargeback)
            }
            (ReturnKind::Dispute, ReturnState::Final) => Some(DisputeStage::Chargeback),
            _ => None,
        }
    }

    /// Whether the provider shows a later stage than the ledger's.
    pub fn is_beyond(&self, recorded: v1::DisputeStage) -> bool {
        match recorded {
            v1::DisputeStage::Unspecified => self.stage().is_some(),
            v1::DisputeStage::Inquiry => self.stage() == Some(DisputeStage::Chargeback),
            _ => false,
        }
    }

    /// Whether this is a dispute or an inquiry that can still take the money.
    pub fn is_open_dispute(&self) -> bool {
        self.kind == ReturnKind::Dispute
            && matches!(self.state, ReturnState::Open | ReturnState::Inquiry)
    }
}

/// Who sent money back to the customer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnKind {
    /// The merchant.
    Refund,
    /// The bank: a chargeback, or a returned debit.
    Dispute,
}

/// Whether a refund or a dispute has moved money.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnState {
    /// A refund that has succeeded or is on its way, or a lost dispute.
    Final,
    /// Not decided yet.
    Open,
    /// The merchant keeps the money: a failed refund, a won dispute, or a closed inquiry.
    Void,
    /// The customer's bank asks about the payment. It holds no money yet, but may go on to a
    /// chargeback under the same id.
    Inquiry,
}

/// A single-use payment object that names an invoice, and has neither succeeded nor been cancelled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenObject {
    pub id: ObjectId,
    pub invoice: InvoiceId,
    /// The key of the attempt that created it. None: another program or billingd 0.1 created it.
    pub key: Option<IdempotencyKey>,
}

impl OpenObject {
    pub fn new(id: ObjectId, invoice: InvoiceId, key: Option<IdempotencyKey>) -> Self {
        Self { id, invoice, key }
    }
}

/// A payment object, or a charge without one, that has a ledger's idempotency key. Unlike
/// [`ProviderCharge`] and [`OpenObject`], it may have failed or be cancelled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderAttempt {
    pub id: ObjectId,
    /// False: it is a charge without a payment object.
    pub is_object: bool,
    /// The key of the attempt that created it.
    pub key: IdempotencyKey,
    /// Unix seconds by the provider's clock.
    pub created: u64,
    /// The ledger's customer, from the metadata.
    pub customer: Option<CustomerId>,
    pub amount_minor: u64,
    pub currency: Currency,
    pub result: AttemptResult,
}

/// What has become of a [`ProviderAttempt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptResult {
    /// It has succeeded, or the provider is processing it.
    Charged,
    /// It was declined, waits for the customer, or was never confirmed.
    Unpaid,
    /// `at` is in Unix seconds. None: the provider gives no time.
    Cancelled { at: Option<u64> },
}

/// Why the gate could not read the account's transactions (its "books") from the provider.
#[derive(Debug, thiserror::Error)]
pub enum BooksError {
    #[error(
        "the provider `{0}` cannot list its charges: compare its own export with `billingctl invoice list --status PAID`"
    )]
    CannotList(String),
    #[error("the provider rejects the request for its charges: {0}")]
    Rejected(String),
    #[error("cannot read the provider's charges: {0}")]
    Unavailable(String),
}

/// One read of the account's transactions.
#[derive(Clone, Debug)]
pub enum TransactionsQuery {
    Page(PageQuery),
    /// The charge with this id, or the newest charge of the object with this id.
    Charge(String),
    /// The object with this id.
    Object(ObjectId),
    /// The object of a thin event.
    Related(RelatedObject),
}

/// One of the account's lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionList {
    Charges,
    Returns(ReturnKind),
    Objects,
}

/// Selects one page of a list, newest first.
#[derive(Clone, Debug)]
pub struct PageQuery {
    pub list: TransactionList,
    /// Only the refunds or disputes of this charge.
    pub charge: Option<ObjectId>,
    /// Unix seconds by the provider's clock, inclusive.
    pub from: u64,
    /// Exclusive. None: of any time, also before `from`.
    pub until: Option<u64>,
    /// The last item of the previous page.
    pub after: Option<ObjectId>,
    pub size: u32,
}

impl PageQuery {
    /// The newest charges of the account. 100 is Stripe's largest page.
    pub const FIRST: PageQuery = PageQuery {
        list: TransactionList::Charges,
        charge: None,
        from: 0,
        until: None,
        after: None,
        size: 100,
    };
}

/// The answer to a `TransactionsQuery`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionsAnswer {
    Page(TransactionsPage),
    /// The provider does not accept the query. A repeat would get the same answer.
    Rejected(String),
    /// A plain error page says that there is no list of all disputes. A proxy may have sent it.
    NoDisputeList(String),
}

/// The items of one page of one list. `charges` leaves out failed charges, and `objects` the
/// objects that have ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionsPage {
    pub charges: Vec<NamedCharge>,
    pub returns: Vec<ProviderReturn>,
    pub objects: Vec<OpenObject>,
    /// In a list of objects or charges: the attempts of any ledger, also failed and cancelled ones.
    pub attempts: Vec<ProviderAttempt>,
    /// In a list of charges: the invoices that its failed bank debits name.
    pub failed_debits: Vec<InvoiceId>,
    /// For `TransactionsQuery::Charge`: the charge exists, has moved no money, and never will.
    pub has_failed: bool,
    /// For `TransactionsQuery::Related`: what the event says about a payment.
    pub change: Option<Box<PaymentChange>>,
    /// Set if there is another page: the id and creation time of this page's last item.
    pub more_after: Option<(ObjectId, u64)>,
}
