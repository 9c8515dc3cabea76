//! Compares the customer of a payment with the payer of its invoice. The search before a charge,
//! webhooks and reconciliation all use it. Changes nothing: the ledger asks the question.

use billing_proto::v1;
use billing_types::{CustomerId, ObjectId, PayingCustomer};

use super::Gate;
use crate::payers::Payers;
use crate::provider::ReadQuery;
use crate::recorded::{debt, entries, entry_of, is_payer_asked};
use crate::transactions::{BooksError, PaidBy, ProviderCharge};

/// How the ids of Stripe's customers begin.
const STRIPE_CUSTOMER_PREFIX: &str = "cus_";

/// The payer of an invoice, as its row or a running charge has it.
#[derive(Clone, Copy, Debug)]
pub struct StatedPayer<'a> {
    /// The ledger's id of the customer.
    pub customer: &'a str,
    /// None: the row does not have it.
    pub provider_id: Option<&'a str>,
}

/// How the customer of a payment compares with the present and former payers of its invoice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PayerMatch {
    /// There is nothing to compare: a guest has paid, the metadata names a payer, the payer has no
    /// id at the provider, or the ledger has decided about the payment.
    #[default]
    NotCompared,
    Payer(PayingCustomer),
    OtherCustomer(PayingCustomer),
    /// The debt is not stated, or only other workers have the payer's id at the provider.
    PayerUnknown(PayingCustomer),
    /// The metadata names another customer, and the ledger does not ask about the payment: a billingd
    /// cluster has made it for that customer, or the ledger has it already or cannot store that id.
    NamesOtherCustomer,
}

impl PayerMatch {
    /// Returns the customer of the charge if the ledger must hear of it. Only a definite result
    /// changes a payment that the ledger has.
    pub fn news(
        &self,
        recorded: &v1::InvoiceBalance,
        charge: &ProviderCharge,
    ) -> Option<&PayingCustomer> {
        match (self, entry_of(recorded, charge)) {
            (Self::Payer(customer), Some(entry)) if is_payer_asked(entry) => Some(customer),
            (Self::OtherCustomer(customer), Some(entry)) if !entry.struck => Some(customer),
            (
                Self::Payer(customer)
                | Self::OtherCustomer(customer)
                | Self::PayerUnknown(customer),
                None,
            ) => Some(customer),
            _ => None,
        }
    }

    /// Whether the ledger asks an operator about the payment once it has heard of its customer.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self, Self::OtherCustomer(_) | Self::PayerUnknown(_))
    }
}

impl Gate {
    /// Compares the customer of a charge with the payers of the invoice `recorded`. Takes their ids
    /// from [`Gate::payer_ids`] and from `stated`. Only if none fits, it also reads the invoice's
    /// own payments and its open object at the provider.
    ///
    /// For example, a merchant's job has charged 80, and only the row names Stripe's `cus_ana`.
    /// Once we have charged 80 too, that row is closed, but our payment shows the same customer.
    pub async fn compare_payer(
        &self,
        charge: &ProviderCharge,
        paid_by: &PaidBy,
        recorded: &v1::InvoiceBalance,
        stated: Option<StatedPayer<'_>>,
    ) -> Result<PayerMatch, BooksError> {
        if entry_of(recorded, charge).is_some_and(is_decided) {
            return Ok(PayerMatch::NotCompared);
        }
        let of_debt = debt(recorded).map(|debt| debt.customer_id.as_str());
        let stated = stated.filter(|stated| of_debt.is_none_or(|id| id == stated.customer));
        let payer = of_debt.or(stated.map(|stated| stated.customer));
        let mut at_provider: Vec<String> = stated
            .and_then(|stated| stated.provider_id.map(str::to_owned))
            .into_iter()
            .chain(payer.and_then(|payer| self.id_at_provider(payer)))
            .collect();
        let mut ids = self.payer_ids(recorded);
        ids.extend(payer.map(str::to_owned));
        ids.extend_from_slice(&at_provider);
        // A row may name another id than the payers file.
        let lacks_row = !recorded.source.is_empty() && stated.is_none();
        if lacks_row {
            at_provider.clear();
        }
        if paid_by.may_be_other_than(&ids) {
            let charged = self.charged_customers(recorded).await?;
            ids.extend_from_slice(&charged);
            at_provider.extend(charged);
        }
        if of_debt.is_some() && !paid_by.is_among(&ids) {
            return Ok(naming_other_customer(charge, paid_by, recorded));
        }
        // A worker that knows more ids of the payer answers the question of another worker.
        let provider_id = if entry_of(recorded, charge).is_some_and(is_payer_asked) {
            paid_by.customer().and_then(|id| id.parse().ok())
        } else {
            paid_by.only_at_provider()
        };
        let Some(provider_id) = provider_id else {
            return Ok(PayerMatch::NotCompared);
        };
        let mut customer = PayingCustomer {
            known_as: None,
            provider_id,
        };
        if !paid_by.may_be_other_than(&ids) {
            customer.known_as = payer.and_then(|payer| payer.parse().ok());
            return Ok(payer.map_or(PayerMatch::NotCompared, |_| PayerMatch::Payer(customer)));
        }
        customer.known_as = self.listed_customer(&customer.provider_id);
        // An application names its customers by the provider's ids.
        let is_id_known = !at_provider.is_empty() || recorded.owner() == v1::Owner::Api;
        Ok(match payer {
            Some(_) if is_id_known => PayerMatch::OtherCustomer(customer),
            Some(payer) if !lacks_row && !self.may_lack_id_of(payer, stated.is_some()) => {
                PayerMatch::NotCompared
            }
            Some(_) | None => PayerMatch::PayerUnknown(customer),
        })
    }

    /// Whether a customer for whom this gate has no id at the provider may have one all the same.
    /// That is so if the ledger's id has the form of Stripe's, or if a live gate has neither payers
    /// nor the customer's row.
    fn may_lack_id_of(&self, customer: &str, has_row: bool) -> bool {
        let has_payers =
            matches!(&*self.payers.read(), Payers::Listed(listed) if !listed.is_empty());
        customer.starts_with(STRIPE_CUSTOMER_PREFIX) || (self.is_live() && !has_payers && !has_row)
    }

    /// Returns the customer to whom the gate's payers give this id at the provider.
    fn listed_customer(&self, provider_id: &CustomerId) -> Option<CustomerId> {
        let Payers::Listed(listed) = &*self.payers.read() else {
            return None;
        };
        listed
            .iter()
            .find(|(_, payer)| payer.provider_customer.as_deref() == Some(provider_id.as_str()))
            .map(|(customer, _)| customer.clone())
    }

    /// Returns the provider's ids of the customers whom this ledger has charged for the invoice, or
    /// has tried to. The object names its customer in every status, also while its debit runs.
    async fn charged_customers(
        &self,
        recorded: &v1::InvoiceBalance,
    ) -> Result<Vec<String>, BooksError> {
        let mut ids = Vec::new();
        for own in entries(recorded).filter(|entry| entry.own) {
            let charge = self.find_named_charge(&own.entry_id).await?;
            ids.extend(charge.and_then(|charge| charge.paid_by.at_provider().map(str::to_owned)));
        }
        // An object that cannot be read only leaves the question to an operator.
        if let Ok(object) = ObjectId::new(&recorded.provider_object)
            && let Ok(read) = self.read(&ReadQuery::payment_intent(object.as_str())).await
        {
            ids.extend(read.body["customer"].as_str().map(str::to_owned));
        }
        Ok(ids)
    }
}

/// Returns the match of a payment whose metadata names a customer who is not known as the payer.
///
/// For example, a guest pays 80 with the shop's own customer number, and the ledger knows only
/// `cus_ana`. That may be Ana, or another shop's customer with the same invoice id.
fn naming_other_customer(
    charge: &ProviderCharge,
    paid_by: &PaidBy,
    recorded: &v1::InvoiceBalance,
) -> PayerMatch {
    // A payment that counts may have named an id that the ledger has forgotten since.
    let is_open = entry_of(recorded, charge).is_none_or(is_payer_asked);
    let can_ask = is_open && recorded.journal.is_some() && !charge.is_by_billingd();
    match paid_by.customer().and_then(|id| id.parse().ok()) {
        Some(provider_id) if can_ask => PayerMatch::OtherCustomer(PayingCustomer {
            provider_id,
            known_as: None,
        }),
        Some(_) | None => PayerMatch::NamesOtherCustomer,
    }
}

/// Whether the ledger needs no word about the customer of this entry: billingd or an operator has
/// recorded it, or its customer was compared and no question is open.
fn is_decided(entry: &v1::Entry) -> bool {
    let is_compared = !entry.provider_customer_id.is_empty() && !is_payer_asked(entry);
    entry.own || entry.kind() != v1::EntryKind::Payment || is_compared
}
