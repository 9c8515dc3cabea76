//! Direct charges, without a PaymentIntent. Each executed request makes a new charge: only the
//! client's idempotency key, which is checked before, prevents a second one.

use http::StatusCode;

use super::{INVOICE_KEY, NO_INVOICE, Provider, missing_customer};
use crate::cards::{AUTHENTICATION_REQUIRED, DebitEnding, Decline, INJECTED, MethodBehaviour};
use crate::details::Details;
use crate::error::{ApiError, ApiResult};
use crate::objects::{Charge, ChargeStatus};

/// The parameters of a direct charge.
pub struct DirectCharge {
    pub amount: u64,
    pub currency: String,
    pub customer: Option<String>,
    /// A token, the name of a test card, or the id of a payment method.
    pub source: String,
    pub details: Details,
    /// Declines the charge with any card.
    pub injected_decline: bool,
}

/// A bank debit that is still processing, by the index of its object.
#[derive(Clone, Copy)]
pub enum PendingDebit {
    Intent(usize),
    Charge(usize),
}

impl Provider {
    /// Charges the source at once. A bank debit is `pending` at first. As at Stripe, a decline
    /// returns an error and leaves a failed charge in the books. If the source is the name of a
    /// test method, this creates a method with the id `fresh_id`.
    pub fn charge_directly(
        &mut self,
        id: String,
        new: DirectCharge,
        fresh_id: String,
    ) -> ApiResult {
        if let Some(customer) = &new.customer
            && !self.customers.contains_key(customer)
        {
            return Err(missing_customer(customer, StatusCode::BAD_REQUEST));
        }
        let method = self.usable_method(&new.source, new.customer.as_deref(), fresh_id)?;
        let behaviour = match self.methods.get(&method) {
            _ if new.injected_decline => MethodBehaviour::Declines(INJECTED),
            Some(method) => method.traits.behaviour,
            None => return Err(ApiError::missing("source")),
        };
        let (status, failure) = match behaviour {
            MethodBehaviour::Succeeds => (ChargeStatus::Succeeded, None),
            MethodBehaviour::Processes(_) => (ChargeStatus::Pending, None),
            MethodBehaviour::Declines(decline) => (ChargeStatus::Failed, Some(decline)),
            MethodBehaviour::Detached => return Err(ApiError::detached_method()),
            MethodBehaviour::AwaitsTransfer => return Err(ApiError::missing("source")),
            // Without a PaymentIntent, the customer cannot authenticate.
            MethodBehaviour::RequiresAction { .. } => {
                (ChargeStatus::Failed, Some(AUTHENTICATION_REQUIRED))
            }
        };
        let position = self.book(Charge {
            id: id.clone(),
            created: self.now.unix_s,
            created_at: self.now.mono,
            amount: new.amount,
            currency: new.currency,
            customer: new.customer,
            intent: None,
            method_kind: self.methods.get(&method).map(|method| method.traits.kind),
            method,
            mandate: None,
            details: new.details,
            status,
            failure,
            refunded: 0,
            disputed: false,
            lost: 0,
        });
        if let Some(decline) = failure {
            return Err(decline.error().of_charge(&id));
        }
        if let MethodBehaviour::Processes(DebitEnding::Succeeds | DebitEnding::Fails(_)) = behaviour
        {
            let due = self.now.mono + self.processing_for;
            self.processing
                .push_back((due, PendingDebit::Charge(position)));
        }
        Ok(self.charges[position].to_json())
    }

    /// Adds a charge to the books (the charges of each invoice) and to the index, and queues it for
    /// the journal. Returns its position.
    pub(super) fn book(&mut self, charge: Charge) -> usize {
        let position = self.charges.len();
        let invoice = charge
            .details
            .metadata
            .get(INVOICE_KEY)
            .map_or(NO_INVOICE, String::as_str);
        self.books
            .entry(invoice.to_owned())
            .or_default()
            .push(position);
        let customer = charge.customer.as_ref();
        self.charge_index
            .add(&charge.id, customer, &charge.details.metadata);
        self.charges.push(charge);
        self.changed_charges.push(position);
        position
    }

    /// Ends the charge of a bank debit: it succeeds, or fails with the bank's reason.
    pub(super) fn end_charge(&mut self, position: usize, failure: Option<Decline>) {
        let charge = &mut self.charges[position];
        charge.status = match failure {
            None => ChargeStatus::Succeeded,
            Some(_) => ChargeStatus::Failed,
        };
        charge.failure = failure;
        self.changed_charges.push(position);
    }

    /// How a bank debit with this payment method ends. `Never` for an unknown method, and
    /// `Succeeds` for one that is not a bank debit.
    pub(super) fn ending_of(&self, method: Option<&str>) -> DebitEnding {
        method
            .and_then(|id| self.methods.get(id))
            .map_or(DebitEnding::Never, |method| match method.traits.behaviour {
                MethodBehaviour::Processes(ending) => ending,
                _ => DebitEnding::Succeeds,
            })
    }
}
