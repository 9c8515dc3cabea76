//! Implements `Provider` for Stripe's PaymentIntents and for its older Charges API: builds their
//! requests and parses their responses, lists and webhook events. Also knows the form of Stripe's
//! keys.
//!
//! Other code depends on Stripe too:
//!
//! - In this crate, `gate/customer.rs`, `gate/orders.rs` and `gate/waits.rs` read fields of a
//!   PaymentIntent, and `interface.rs` knows its path. `gate/key_change.rs` reads the account. The
//!   rate limits in `pace.rs`, the sizes of pages and searches, and `assumptions/` follow Stripe.
//! - The ledger stores Stripe's decline codes as text. `../causes.rs` gives them their types.
//!   `billing-worker` and `billing-explain` compare some of them, such as `insufficient_funds`.

mod amount;
mod api;
mod charges;
mod customer_events;
mod declines;
mod details;
mod dispute_funds;
mod events;
mod failed_charge;
mod intents;
mod key;
mod metadata;
#[cfg(test)]
mod recordings;
mod signature;
pub mod test_mode;
mod transactions;

use billing_types::{Bill, ObjectId};
use http::header::HeaderMap;

use self::api::{KEY_IN_METADATA, form, interpret_payments, payments_path, post, search_path};
use self::charges::RawCharge;
use self::intents::RawIntent;
use self::metadata::with_key;
use super::interface::ProviderCall::{Money, Safe};
use super::interface::{
    CallContext, MoneyCall, Provider, ProviderAnswer, ProviderCall, Refusal, ResponseHints,
    SafeCall,
};
use super::params::ChargeParams;
use crate::http::{HttpRequest, HttpResponse, path_segment};
use crate::payers::Payer;
use crate::secret::SecretKey;
use crate::webhooks::WebhookFormat;

pub use amount::from_stripe as amount_from_stripe;
pub use api::hints;
pub use details::{BadDetail, ChargeDetails};
pub use metadata::{ATTEMPT_METADATA_KEYS, InvoiceKeys, MetadataKey, MetadataKeys};
pub use signature::BadSecrets;
pub(crate) use transactions::is_charge_id;

const INTENTS: &str = "/v1/payment_intents";
const CHARGES: &str = "/v1/charges";
/// The most charges that a look-up of one key reads: Stripe's largest page. More make the answer
/// unclear, so that an operator reviews the invoice.
const FOUND_MAX: u32 = 100;
/// Beginnings of the names of test methods, and of tokens. See docs.stripe.com/testing.
const TEST_METHODS: [&str; 3] = ["pm_card_", "pm_usBankAccount", "tok_"];

/// The provider for `api = "payment_intents"` and for `api = "charges"`.
pub struct Stripe {
    /// False: it charges through the older Charges API.
    pub has_intents: bool,
    pub api_version: String,
    pub keys: InvoiceKeys,
}

impl Provider for Stripe {
    fn headers(&self, key: &SecretKey) -> Result<HeaderMap, http::Error> {
        api::headers(key, &self.api_version)
    }

    fn params(&self, bill: &Bill, payer: &Payer) -> Result<ChargeParams, Refusal> {
        let amount = amount::to_stripe(bill.amount.get(), bill.currency)
            .map_err(|why| Refusal::not_chargeable(&why))?;
        Ok(if self.has_intents {
            intents::params(bill, payer, amount)
        } else {
            charges::params(bill, payer, amount)
        })
    }

    fn is_test_method(&self, method: &str) -> bool {
        TEST_METHODS.iter().any(|start| method.starts_with(start))
    }

    fn request(&self, call: ProviderCall<'_>, context: CallContext<'_>) -> Option<HttpRequest> {
        let has_intents = self.has_intents;
        let charge = context.charge;
        let list = if has_intents { INTENTS } else { CHARGES };
        let path_of = |id: &ObjectId| format!("{list}/{}", path_segment(id.as_str()));
        let get = |path: String| Some(HttpRequest::get(path));
        match call {
            Money(MoneyCall::CreateObject) if has_intents => {
                let key = context.key?;
                post(INTENTS, &with_key(&charge.create, key), key, "create")
            }
            Money(MoneyCall::ConfirmObject(object)) if has_intents => {
                let path = path_of(object) + "/confirm";
                post(&path, &charge.confirm, context.key?, "confirm")
            }
            // The suffix `:confirm` marks the request that moves money.
            Money(MoneyCall::ChargeByKey) if !has_intents => {
                let key = context.key?;
                post(CHARGES, &with_key(&charge.confirm, key), key, "confirm")
            }
            // Needs no idempotency key: cancelling twice changes nothing.
            Safe(SafeCall::CancelObject(object)) if has_intents => {
                let path = path_of(object) + "/cancel";
                let body = "cancellation_reason=duplicate";
                Some(form(&path, body, HeaderMap::new()))
            }
            Safe(SafeCall::Retrieve(object)) if has_intents => {
                get(path_of(object) + "?expand[]=latest_charge")
            }
            Safe(SafeCall::Retrieve(id)) => get(path_of(id)),
            Safe(SafeCall::FindByKey) if !has_intents => {
                let key = [context.key?];
                get(search_path(CHARGES, &[KEY_IN_METADATA], &key, FOUND_MAX))
            }
            Safe(SafeCall::Ping) => get(format!("{list}?limit=1")),
            // The charges show whether a payment method of the customer is blocked.
            Safe(SafeCall::ListPayments(query)) if has_intents && !query.customer.is_empty() => {
                get(payments_path(list, query) + "&expand[]=data.latest_charge")
            }
            Safe(SafeCall::ListPayments(query)) => get(payments_path(list, query)),
            Safe(SafeCall::FindPayments(invoices, limit)) => {
                get(self.keys.search_path(list, invoices, limit))
            }
            Safe(SafeCall::ListDirectCharges(query)) if has_intents => {
                get(payments_path(CHARGES, query))
            }
            Safe(SafeCall::FindDirectCharges(invoices, limit)) if has_intents => {
                get(self.keys.search_path(CHARGES, invoices, limit))
            }
            Safe(SafeCall::DefaultMethod(customer)) => {
                get(format!("/v1/customers/{}", path_segment(customer)))
            }
            Safe(SafeCall::ReadTransactions(query)) => transactions::request(query),
            Safe(SafeCall::Read(query)) => Some(api::read(query)),
            // Only the other API has these.
            Money(
                MoneyCall::CreateObject | MoneyCall::ConfirmObject(_) | MoneyCall::ChargeByKey,
            )
            | Safe(SafeCall::CancelObject(_) | SafeCall::FindByKey)
            | Safe(SafeCall::ListDirectCharges(_) | SafeCall::FindDirectCharges(..)) => None,
        }
    }

    fn error_text(&self, response: &HttpResponse) -> String {
        api::error_text(response)
    }

    fn hints(&self, response: &HttpResponse) -> ResponseHints {
        api::hints(response)
    }

    fn webhooks(&self) -> Option<&dyn WebhookFormat> {
        Some(&self.keys)
    }

    fn interpret(
        &self,
        call: ProviderCall<'_>,
        context: CallContext<'_>,
        response: &HttpResponse,
    ) -> ProviderAnswer {
        let has_intents = self.has_intents;
        let keys = &self.keys;
        let answer = match call {
            Safe(SafeCall::Ping) => api::interpret_ping(response),
            Safe(SafeCall::Read(_)) => api::interpret_read(response),
            Safe(SafeCall::ReadTransactions(query)) => {
                transactions::interpret(query, response, keys).map(ProviderAnswer::Transactions)
            }
            Safe(SafeCall::DefaultMethod(id)) => api::default_method(response, id, has_intents),
            // Stripe offers no search to accounts in India, and test providers may have none.
            Safe(SafeCall::FindPayments(..) | SafeCall::FindDirectCharges(..))
                if matches!(response.status.as_u16(), 400 | 404) =>
            {
                Ok(api::search_refused(response))
            }
            Safe(SafeCall::ListPayments(_) | SafeCall::FindPayments(..)) => {
                if has_intents {
                    interpret_payments(response, |raw: &RawIntent| raw.payment(keys))
                } else {
                    interpret_payments(response, |raw: &RawCharge| raw.payment(keys))
                }
            }
            Safe(SafeCall::ListDirectCharges(_) | SafeCall::FindDirectCharges(..)) => {
                interpret_payments(response, |raw: &RawCharge| raw.direct_payment(keys))
            }
            Money(_)
            | Safe(SafeCall::FindByKey | SafeCall::CancelObject(_) | SafeCall::Retrieve(_))
                if !has_intents =>
            {
                charges::interpret(call, context.key, response)
            }
            Money(_) if intents::key_has_other_parameters(response) => {
                Ok(ProviderAnswer::OtherParameters)
            }
            Money(MoneyCall::CreateObject | MoneyCall::ChargeByKey) | Safe(SafeCall::FindByKey) => {
                intents::interpret(response, None, context.charge)
            }
            Money(MoneyCall::ConfirmObject(object))
            | Safe(SafeCall::CancelObject(object) | SafeCall::Retrieve(object)) => {
                intents::interpret(response, Some(object), context.charge)
            }
        };
        answer.unwrap_or_else(ProviderAnswer::Unclear)
    }
}
