//! Charges an invoice as its order says. An order is an application's charge request, which the
//! ledger stores with the invoice: a payment method, and details such as a description. Also
//! forwards the application's reads to the provider. See docs/stripe/internals/orders.md.

use billing_proto::v1;
use billing_types::{Bill, Fingerprint, ORDER_FINGERPRINT_PREFIX, UnpaidCause};
use serde_json::Value;

use super::Gate;
use super::unpaid::Postponement;
use crate::outcome::ChargeOutcome;
use crate::payers::Payer;
use crate::port::{Attempt, HeldLease, LedgerPort};
use crate::profile::Api;
use crate::provider::{
    CUSTOMER_DELETED, CallContext, ChargeDetails, ProviderAnswer, ProviderRead, ReadQuery, SafeCall,
};

/// Why the gate has no default payment method of a customer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoDefaultMethod {
    Missing(String),
    UnknownCustomer(String),
    NoAnswer(String),
    KeyRefused(String),
}

/// Returns the fingerprint of an attempt for an order: the hash of its parameters, with a prefix.
/// The prefix tells the ledger that the gate has read the order.
pub(super) fn order_fingerprint(of_params: &Fingerprint) -> Fingerprint {
    Fingerprint::new(&[ORDER_FINGERPRINT_PREFIX, of_params.as_bytes()].concat())
        .expect("a prefix and a hash are within the bound of 64 bytes")
}

impl Gate {
    /// Whether the provider supports orders and customer attempts. They need Stripe's
    /// PaymentIntents.
    pub fn takes_orders(&self) -> bool {
        let profile = &self.config.profile;
        profile.api == Api::PaymentIntents && profile.single_use_object && profile.cancel
    }

    /// Charges as [`Gate::charge`] does, with the payment method and the details of the invoice's
    /// order. The caller must read the order while it holds the lease. If the provider takes no
    /// orders or the details are invalid, postpones the invoice, or only looks up its open attempt.
    pub async fn charge_order<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        open_attempt: Option<&Attempt>,
        order: &v1::Order,
    ) -> ChargeOutcome {
        let details = ChargeDetails::decode(&order.details);
        let payer = match &details {
            _ if !self.takes_orders() => Err("this provider takes no orders".to_owned()),
            Ok(_) => Ok(Payer {
                provider_customer: Some(bill.customer.to_string()),
                payment_method: order.payment_method.clone(),
            }),
            Err(bad) => Err(format!("its order cannot be sent: {}", bad.why)),
        };
        let payer = payer.map_err(|why| Postponement::new(UnpaidCause::Held, why));
        let details = details.unwrap_or_default();
        self.charge_as(ledger, lease, bill, open_attempt, payer, Some(&details))
            .await
    }

    /// Reads the default payment method of the provider's customer.
    pub async fn default_method_of(&self, customer: &str) -> Result<String, NoDefaultMethod> {
        let call = SafeCall::DefaultMethod(customer);
        let reply = self
            .send_without_lease(call, CallContext::NO_CHARGE)
            .await
            .map_err(|obstacle| {
                if obstacle.key_refused() {
                    NoDefaultMethod::KeyRefused(obstacle.why)
                } else {
                    NoDefaultMethod::NoAnswer(obstacle.why)
                }
            })?;
        Err(match reply.answer {
            ProviderAnswer::DefaultMethod(Some(method)) => return Ok(method),
            ProviderAnswer::DefaultMethod(None) => NoDefaultMethod::Missing(format!(
                "customer {customer} has no default payment method at the provider"
            )),
            ProviderAnswer::Refused(refusal) if refusal.code.as_str() == CUSTOMER_DELETED => {
                NoDefaultMethod::Missing(format!("customer {customer} was deleted at the provider"))
            }
            ProviderAnswer::Refused(_) => NoDefaultMethod::UnknownCustomer(format!(
                "the provider knows no customer {customer}"
            )),
            other => NoDefaultMethod::NoAnswer(format!("unexpected answer: {other:?}")),
        })
    }

    /// Sends a GET request to Stripe, and returns the answer without any client secret: with one, a
    /// browser could pay outside of a customer attempt. Sets every `client_secret` and
    /// `next_action` to null. An error status, such as 403 or 404, is an answer too. The error
    /// says why there is no answer.
    pub async fn read(&self, query: &ReadQuery) -> Result<ProviderRead, String> {
        let mut read = self.read_with_secrets(query).await?;
        remove_secrets(&mut read.body);
        Ok(read)
    }

    /// Sends a GET request to Stripe as [`Gate::read`] does, but leaves the client secrets in the
    /// answer.
    pub(super) async fn read_with_secrets(
        &self,
        query: &ReadQuery,
    ) -> Result<ProviderRead, String> {
        let reply = self.send_without_lease(SafeCall::Read(query), CallContext::NO_CHARGE);
        match reply.await.map_err(|obstacle| obstacle.why)?.answer {
            ProviderAnswer::Read(read) => Ok(read),
            ProviderAnswer::Unclear(why) => Err(why),
            other => Err(format!("unexpected answer: {other:?}")),
        }
    }
}

/// Sets every field that has a client secret to null. The recursion is bounded, because serde_json
/// limits the depth of the parsed JSON.
fn remove_secrets(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    "client_secret" => *field = Value::Null,
                    // The address of the 3-D Secure page contains the secret. API versions before
                    // 2019-02-11 have the second name.
                    "next_action" | "next_source_action" => *field = Value::Null,
                    _ => remove_secrets(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(remove_secrets),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
