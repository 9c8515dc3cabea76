//! Stripe's PaymentIntents. The gate creates one, then confirms it, and at most one charge succeeds
//! on it. Only a PaymentIntent with the right id, amount and currency proves a charge, and only a
//! parsed error proves a decline.

use std::collections::BTreeMap;

use billing_types::{Bill, MethodId, ObjectId};
use form_urlencoded::Serializer;
use http::StatusCode;
use serde::Deserialize;

use super::amount::from_stripe;
use super::api::{charged, id_of, interpret_refusal, object_id};
use super::charges::RawCharge;
use super::declines::{RawEnvelope, RawError};
use super::failed_charge::with_charge;
use super::metadata::InvoiceKeys;
use crate::http::HttpResponse;
use crate::payers::Payer;
use crate::provider::interface::{Payment, PaymentState, ProviderAnswer, Refusal};
use crate::provider::params::ChargeParams;

/// The next action of a PaymentIntent that waits for a bank transfer.
const TRANSFER: &str = "display_bank_transfer_instructions";

#[derive(Deserialize)]
pub(super) struct RawIntent {
    id: String,
    object: String,
    amount: u64,
    currency: String,
    status: String,
    #[serde(default)]
    created: u64,
    #[serde(default)]
    amount_received: u64,
    last_payment_error: Option<RawError>,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
    customer: Option<String>,
    #[serde(default)]
    next_action: serde_json::Value,
    #[serde(default)]
    latest_charge: serde_json::Value,
}

/// Builds the forms that create and confirm a PaymentIntent. `amount` is in Stripe's unit.
pub(super) fn params(bill: &Bill, payer: &Payer, amount: u64) -> ChargeParams {
    let currency = bill.currency.as_str();
    let create = |name: &str, value: &str| {
        let mut create = Serializer::new(String::new());
        create
            .append_pair("amount", &amount.to_string())
            .append_pair("currency", &currency.to_lowercase())
            .append_pair("automatic_payment_methods[enabled]", "true")
            .append_pair(name, value)
            .append_pair("metadata[invoice_id]", bill.invoice.as_str())
            .append_pair("metadata[customer_id]", bill.customer.as_str());
        if let Some(customer) = &payer.provider_customer {
            create.append_pair("customer", customer);
        }
        create.finish()
    };
    let (method, mandate) = payer.method_and_mandate();
    let mut confirm = Serializer::new(String::new());
    // In the confirmation, not in the object: the next attempt may confirm the same object with
    // another payment method.
    confirm
        .append_pair("payment_method", method)
        .append_pair("off_session", "true");
    if let Some(mandate) = mandate {
        confirm.append_pair("mandate", mandate);
    }
    ChargeParams {
        // Stripe shows the description on the customer's receipt.
        create: create("description", &format!("Invoice {}", bill.invoice)),
        // This excludes saved wallets. A confirmation with `off_session` does not need it.
        released_create: create("automatic_payment_methods[allow_redirects]", "never"),
        confirm: confirm.finish(),
        amount,
        currency: currency.to_owned(),
        by_application: false,
    }
}

impl RawIntent {
    /// Whether the customer's next step takes days, and expires: a voucher or micro-deposits.
    fn awaits_bank(&self) -> bool {
        let action = self.next_action["type"].as_str().unwrap_or_default();
        action.ends_with("_display_details") || action == "verify_with_microdeposits"
    }

    fn awaits_transfer(&self) -> bool {
        self.next_action["type"] == TRANSFER
    }

    /// Whether a part of the bank transfer has arrived. Also true if Stripe does not say how much
    /// is missing.
    fn is_part_paid(&self) -> bool {
        let remaining = self.next_action[TRANSFER]["amount_remaining"].as_u64();
        remaining.is_none_or(|remaining| remaining < self.amount)
    }

    /// Returns the newest charge, if the request has expanded it.
    fn charge(&self) -> Option<RawCharge> {
        RawCharge::deserialize(&self.latest_charge).ok()
    }

    fn failed_charge(&self) -> Option<RawCharge> {
        self.charge().filter(RawCharge::has_failed)
    }

    /// Returns the method that the error names, with the mandate of its charge. None for a method
    /// without a customer: Stripe has made it from a token, so no payer has its id.
    fn declined_method(&self, error: &RawError) -> Option<MethodId> {
        let method = &error.payment_method;
        let payer = Payer {
            provider_customer: Some(id_of(&method["customer"])?),
            payment_method: id_of(method)?,
        };
        let mandate = self.failed_charge().and_then(|charge| charge.mandate());
        payer.with_mandate(&mandate.unwrap_or_default()).method_id()
    }

    /// Returns the decline of the last confirmation. Any update of a PaymentIntent clears its
    /// error, so this falls back on its charge, which keeps the reason.
    fn decline(&self) -> Option<Refusal> {
        match &self.last_payment_error {
            Some(error) => Some(Refusal {
                method: self.declined_method(error),
                ..error.declined()?
            }),
            None => self
                .failed_charge()?
                .decline()
                .or_else(|| Some(Refusal::without_reason())),
        }
    }

    /// Converts a listed PaymentIntent into a `Payment`. Fails for an unknown status.
    pub fn payment(&self, keys: &InvoiceKeys) -> Result<Payment, String> {
        let names = keys.names(&self.metadata, self.customer.as_deref());
        let state = match self.status.as_str() {
            "succeeded" => {
                let currency = self.currency.to_uppercase();
                match charged(&self.id, self.amount_received, &currency) {
                    Ok(charged) => PaymentState::Charged(charged),
                    // It names no invoice, and cannot have an invoice's amount.
                    Err(_) if names.invoice.is_empty() => PaymentState::Ended,
                    Err(why) => return Err(why),
                }
            }
            "requires_action" if self.awaits_transfer() => {
                if self.is_part_paid() {
                    PaymentState::Processing
                } else {
                    PaymentState::AwaitsTransfer
                }
            }
            "requires_action" if !self.awaits_bank() => PaymentState::AwaitsCustomer,
            "processing" | "requires_action" | "requires_capture" => PaymentState::Processing,
            "requires_payment_method" | "requires_confirmation" => PaymentState::Confirmable,
            "canceled" => PaymentState::Ended,
            other => return Err(format!("{} has the unknown status {other}", self.id)),
        };
        let amount = from_stripe(self.amount, &self.currency.to_uppercase());
        let error = self.last_payment_error.as_ref();
        Ok(Payment {
            method_use: self.charge().and_then(|charge| charge.method_use(error)),
            ..names.payment(&self.id, self.created, amount, state)?
        })
    }
}

/// Whether Stripe has rejected the request because its idempotency key was used with other
/// parameters.
pub(super) fn key_has_other_parameters(response: &HttpResponse) -> bool {
    response.status == StatusCode::BAD_REQUEST
        && serde_json::from_slice(&response.body)
            .is_ok_and(|RawEnvelope { error }| error.kind == "idempotency_error")
}

/// Returns what a response with a PaymentIntent or an error proves. Fails if it describes another
/// PaymentIntent than `object`, or another sum than `charge`. Compares no sum if `charge.amount` is
/// 0.
pub(super) fn interpret(
    response: &HttpResponse,
    object: Option<&ObjectId>,
    charge: &ChargeParams,
) -> Result<ProviderAnswer, String> {
    if response.status != StatusCode::OK {
        return interpret_refusal(response).map(ProviderAnswer::Refused);
    }
    let raw: RawIntent = response.json()?;
    if raw.object != "payment_intent" {
        return Err(format!(
            "{} is a {}, not a payment_intent",
            raw.id, raw.object
        ));
    }
    let id = object_id(&raw.id)?;
    if object.is_some_and(|object| *object != id) {
        return Err(format!("the response describes another object, {id}"));
    }
    // A PaymentIntent with another amount belongs to another invoice.
    let same_sum =
        raw.amount == charge.amount && raw.currency.eq_ignore_ascii_case(&charge.currency);
    if charge.amount > 0 && !same_sum {
        return Err(format!(
            "{id} is for {} {}, not {} {}",
            raw.amount, raw.currency, charge.amount, charge.currency
        ));
    }
    let with_charge = |refusal| with_charge(refusal, &raw.latest_charge, &raw.metadata, charge);
    Ok(match raw.status.as_str() {
        "succeeded" => {
            let currency = raw.currency.to_uppercase();
            ProviderAnswer::Charged(charged(&raw.id, raw.amount_received, &currency)?)
        }
        "requires_action" if raw.awaits_transfer() => ProviderAnswer::AwaitsTransfer {
            object: id,
            created: raw.created,
            part_paid: raw.is_part_paid(),
        },
        "requires_action" if !raw.awaits_bank() => ProviderAnswer::AwaitsCustomer {
            object: id,
            created: raw.created,
            customer: raw.customer.clone(),
        },
        "processing" | "requires_action" | "requires_capture" => ProviderAnswer::Processing(id),
        "requires_payment_method" | "requires_confirmation" => ProviderAnswer::Confirmable {
            object: id,
            refused: raw.decline().map(with_charge),
            customer: raw.customer.clone(),
        },
        "canceled" => match raw.failed_charge().and_then(|charge| charge.decline()) {
            Some(refusal) => ProviderAnswer::CancelledAfterDecline(id, with_charge(refusal)),
            None => ProviderAnswer::Cancelled(id),
        },
        other => return Err(format!("{id} has the unknown status {other}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::provider::interface::RetryAdvice;
    use crate::provider::stripe::api::interpret_payments;
    use billing_types::AmountMinor;

    /// What the response to the confirmation of `pi_1` for 15.00 USD proves.
    fn answer(status: u16, body: &str) -> Result<ProviderAnswer, String> {
        let response = HttpResponse::with(status, body);
        let object = ObjectId::new("pi_1").expect("an id");
        let mut charge = ChargeParams::NONE;
        charge.amount = 1500;
        charge.currency = "USD".to_owned();
        interpret(&response, Some(&object), &charge)
    }

    fn intent_json(id: &str, amount: u64, status: &str) -> String {
        format!(
            r#"{{"id":"{id}","object":"payment_intent","amount":{amount},"amount_received":{amount},"currency":"usd","status":"{status}"}}"#
        )
    }

    #[test]
    fn only_the_requested_payment_intent_proves_a_charge() {
        let answered = answer(200, &intent_json("pi_1", 1500, "succeeded"));
        let Ok(ProviderAnswer::Charged(charged)) = answered else {
            panic!("{answered:?}");
        };
        assert_eq!(charged.amount.map(AmountMinor::get), Some(1500));
        for wrong in [
            intent_json("pi_2", 1500, "succeeded"),
            intent_json("pi_1", 1501, "succeeded"),
            intent_json("pi_1", 1500, "succeeded").replace("usd", "eur"),
            intent_json("pi_1", 1500, "succeeded").replace("payment_intent", "setup_intent"),
            intent_json("pi_1", 1500, "on_holiday"),
            "{\"id\": \"pi_".to_owned(),
            String::new(),
        ] {
            assert!(answer(200, &wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_parsed_error_proves_a_decline() {
        let decline = r#"{"error":{"type":"card_error","code":"card_declined","decline_code":"insufficient_funds","message":"no"}}"#;
        let Ok(ProviderAnswer::Refused(refusal)) = answer(402, decline) else {
            panic!("{decline}")
        };
        assert_eq!(
            (refusal.code.as_str(), refusal.retry),
            ("insufficient_funds", RetryAdvice::TryLater)
        );
        let in_use = r#"{"error":{"type":"idempotency_error","code":"idempotency_key_in_use"}}"#;
        let reused = r#"{"error":{"type":"idempotency_error","message":"other parameters"}}"#;
        let not_of_card = decline.replace("card_error", "api_error");
        for (status, body) in [
            (402, "<html>payment required</html>"),
            (402, not_of_card.as_str()),
            (402, r#"{"error":{"type":"card_error"}}"#),
            (400, decline),
            (409, in_use),
            (400, reused),
            (500, r#"{"error":{"type":"api_error"}}"#),
            (503, ""),
        ] {
            assert!(answer(status, body).is_err(), "{status} {body}");
        }
    }

    #[test]
    fn each_status_of_a_payment_intent_has_its_meaning() {
        let object = ObjectId::new("pi_1").expect("an id");
        let confirmable = || ProviderAnswer::Confirmable {
            object: object.clone(),
            refused: None,
            customer: None,
        };
        let processing = || ProviderAnswer::Processing(object.clone());
        let challenged = ProviderAnswer::AwaitsCustomer {
            object: object.clone(),
            created: 0,
            customer: None,
        };
        for (status, expected) in [
            ("processing", processing()),
            ("requires_action", challenged),
            ("requires_capture", processing()),
            ("requires_payment_method", confirmable()),
            ("requires_confirmation", confirmable()),
            ("canceled", ProviderAnswer::Cancelled(object.clone())),
        ] {
            let answered = answer(200, &intent_json("pi_1", 1500, status));
            assert_eq!(answered, Ok(expected), "{status}");
        }
    }

    #[test]
    fn a_returned_bank_debit_has_the_banks_reason() {
        let returned = intent_json("pi_1", 1500, "requires_payment_method").replace(
            "\"amount\"",
            r#""last_payment_error":{"type":"invalid_request_error","code":"payment_intent_payment_attempt_failed","decline_code":"account_closed","message":"The bank account has been closed."},"amount""#,
        );
        let Ok(ProviderAnswer::Confirmable { refused, .. }) = answer(200, &returned) else {
            panic!("{returned}")
        };
        let refused = refused.expect("a reason");
        assert_eq!(
            (refused.code.as_str(), refused.retry),
            ("account_closed", RetryAdvice::Stop)
        );
    }

    #[test]
    fn a_list_of_payments_is_read_completely_or_not_at_all() {
        let row = |id: &str, status: &str, more: &str| {
            intent_json(id, 1500, status).replace("\"object\"", &format!("{more}\"object\""))
        };
        let named = r#""metadata":{"invoice_id":"inv-1","customer_id":"ana","idempotency_key":"main.1.inv-1"},"created":7,"#;

        let page = format!(
            r#"{{"object":"list","has_more":true,"data":[{},{},{}]}}"#,
            row("pi_3", "succeeded", named),
            row("pi_2", "canceled", named),
            row("pi_1", "requires_confirmation", "")
        );
        let read = |page: &str| {
            interpret_payments(&HttpResponse::with(200, page), |raw: &RawIntent| {
                raw.payment(&InvoiceKeys::default())
            })
        };
        let Ok(ProviderAnswer::Payments(listed)) = read(&page) else {
            panic!("{page}")
        };
        let [paid, cancelled, open] = &listed.payments[..] else {
            panic!("{listed:?}")
        };
        assert!(matches!(paid.state, PaymentState::Charged(_)), "{paid:?}");
        assert_eq!(cancelled.state, PaymentState::Ended);
        assert_eq!(open.state, PaymentState::Confirmable);
        assert_eq!(listed.more_after.as_deref(), Some("pi_1"));
        assert!(paid.by_billingd && !open.by_billingd);
        assert!(read(&page.replace("requires_confirmation", "on_holiday")).is_err());
    }
}
