//! Stripe's older Charges API, without single-use objects. Only the idempotency key keeps a second
//! request from charging again. A response proves a charge only if it has the attempt's key in its
//! metadata, and a decline only if its error can be parsed.

use std::collections::BTreeMap;

use billing_types::{Bill, IdempotencyKey, UnpaidCause};
use form_urlencoded::Serializer;
use http::StatusCode;
use serde::Deserialize;

use super::amount::from_stripe;
use super::api::{KEY_IN_METADATA, RawList, charged, id_of, interpret_refusal, object_id};
use super::declines::RawError;
use super::metadata::InvoiceKeys;
use crate::http::HttpResponse;
use crate::payers::Payer;
use crate::provider::interface::{
    Payment, PaymentState, ProviderAnswer, ProviderCall, Refusal, SafeCall,
};
use crate::provider::method_use::{MethodUse, UseResult};
use crate::provider::params::ChargeParams;

#[derive(Deserialize)]
pub(super) struct RawCharge {
    id: String,
    object: String,
    amount: u64,
    currency: String,
    status: String,
    #[serde(default)]
    created: u64,
    #[serde(default)]
    customer: serde_json::Value,
    #[serde(default)]
    payment_intent: serde_json::Value,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
    failure_code: Option<String>,
    failure_message: Option<String>,
    outcome: Option<RawOutcome>,
    #[serde(default)]
    payment_method_details: serde_json::Value,
    #[serde(default)]
    payment_method: serde_json::Value,
    /// Stands for `payment_method` in older API versions.
    #[serde(default)]
    source: serde_json::Value,
    #[serde(default)]
    disputed: bool,
}

#[derive(Clone, Default, Deserialize)]
struct RawOutcome {
    reason: Option<String>,
    advice_code: Option<String>,
    network_advice_code: Option<String>,
}

/// Builds the form of a charge. `amount` is in Stripe's unit.
pub(super) fn params(bill: &Bill, payer: &Payer, amount: u64) -> ChargeParams {
    let currency = bill.currency.as_str();
    let mut charge = Serializer::new(String::new());
    charge
        .append_pair("amount", &amount.to_string())
        .append_pair("currency", &currency.to_lowercase())
        .append_pair("source", payer.method_and_mandate().0)
        .append_pair("metadata[invoice_id]", bill.invoice.as_str())
        .append_pair("metadata[customer_id]", bill.customer.as_str());
    if let Some(customer) = &payer.provider_customer {
        charge.append_pair("customer", customer);
    }
    ChargeParams::without_object(charge.finish(), amount, currency)
}

/// Reads the response to a charge, or to its look-up. Only a charge with `key` in its metadata
/// counts. The error says why the response proves nothing.
pub(super) fn interpret(
    call: ProviderCall<'_>,
    key: Option<&IdempotencyKey>,
    response: &HttpResponse,
) -> Result<ProviderAnswer, String> {
    let key = key.ok_or("the call belongs to no charge attempt")?;
    match call {
        ProviderCall::Safe(SafeCall::FindByKey) => interpret_search(response, key),
        _ => interpret_charge(response, key),
    }
}

impl RawCharge {
    fn was_made_with(&self, key: &IdempotencyKey) -> bool {
        self.object == "charge"
            && self
                .metadata
                .get(KEY_IN_METADATA)
                .is_some_and(|recorded| *recorded == key.to_string())
    }

    /// Returns what the charge's status proves. Accepts any amount, because the ledger compares it
    /// with the invoice.
    fn state(&self) -> Result<ProviderAnswer, String> {
        match self.status.as_str() {
            "succeeded" => {
                let currency = self.currency.to_uppercase();
                charged(&self.id, self.amount, &currency).map(ProviderAnswer::Charged)
            }
            "pending" => object_id(&self.id).map(ProviderAnswer::Processing),
            "failed" => Ok(ProviderAnswer::Refused(
                self.decline().unwrap_or_else(Refusal::without_reason),
            )),
            other => Err(format!("{} has the unknown status {other}", self.id)),
        }
    }

    pub fn has_failed(&self) -> bool {
        self.status == "failed"
    }

    /// Returns why a failed charge has failed. None: Stripe does not say.
    pub fn decline(&self) -> Option<Refusal> {
        let outcome = self.outcome.clone().unwrap_or_default();
        let error = RawError {
            code: self.failure_code.clone(),
            message: self.failure_message.clone(),
            advice_code: outcome.advice_code,
            network_advice_code: outcome.network_advice_code,
            payment_method: self.payment_method_details.clone(),
            ..RawError::default()
        };
        Some(error.declined_with(outcome.reason.as_ref().or(error.code.as_ref())?))
    }

    /// Returns the id of the mandate under which the charge was made.
    pub fn mandate(&self) -> Option<String> {
        let details = &self.payment_method_details;
        id_of(&details[details["type"].as_str()?]["mandate"])
    }

    /// Returns what the charge shows about its payment method. None: it names no method.
    ///
    /// `error` is the last error of its PaymentIntent, which may have a more exact code.
    pub fn method_use(&self, error: Option<&RawError>) -> Option<MethodUse> {
        let result = match self.status.as_str() {
            "succeeded" if self.disputed => UseResult::Disputed,
            "succeeded" => UseResult::Succeeded,
            "failed" => error
                .filter(|error| error.charge == self.id)
                .and_then(RawError::declined)
                .into_iter()
                .chain(self.decline())
                .find(|refusal| refusal.cause == UnpaidCause::MethodCondemned)
                .map_or(UseResult::Declined, |refusal| {
                    UseResult::Condemned(refusal.code)
                }),
            _ => UseResult::Pending,
        };
        Some(MethodUse {
            charge: object_id(&self.id).ok()?,
            method: id_of(&self.payment_method).or_else(|| id_of(&self.source))?,
            mandate: self.mandate(),
            created: self.created,
            result,
        })
    }

    /// Converts a listed charge as `payment` does if it has no PaymentIntent. Any other charge
    /// becomes an ended payment without an invoice, because its PaymentIntent is listed too.
    pub fn direct_payment(&self, keys: &InvoiceKeys) -> Result<Payment, String> {
        if self.payment_intent.is_null() {
            return self.payment(keys);
        }
        let unnamed = keys.names(&BTreeMap::new(), None);
        Ok(Payment {
            method_use: self.method_use(None),
            ..unnamed.payment(&self.id, self.created, None, PaymentState::Ended)?
        })
    }

    /// Converts a listed charge into a `Payment`. Fails for an unknown status, unless the charge
    /// names no invoice.
    pub fn payment(&self, keys: &InvoiceKeys) -> Result<Payment, String> {
        let names = keys.names(&self.metadata, id_of(&self.customer).as_deref());
        let state = match self.state() {
            Ok(ProviderAnswer::Charged(charged)) => PaymentState::Charged(charged),
            Ok(ProviderAnswer::Refused(_)) => PaymentState::Ended,
            Ok(ProviderAnswer::Processing(_)) => PaymentState::Processing,
            _ if names.invoice.is_empty() => PaymentState::Ended,
            Ok(other) => return Err(format!("{} is unexpectedly {other:?}", self.id)),
            Err(why) => return Err(why),
        };
        let amount = from_stripe(self.amount, &self.currency.to_uppercase());
        Ok(Payment {
            method_use: self.method_use(None),
            ..names.payment(&self.id, self.created, amount, state)?
        })
    }
}

fn interpret_charge(
    response: &HttpResponse,
    key: &IdempotencyKey,
) -> Result<ProviderAnswer, String> {
    if response.status != StatusCode::OK {
        return interpret_refusal(response).map(ProviderAnswer::Refused);
    }
    let raw: RawCharge = response.json()?;
    if raw.was_made_with(key) {
        raw.state()
    } else {
        Err(format!("{} was not made with the key {key}", raw.id))
    }
}

fn interpret_search(
    response: &HttpResponse,
    key: &IdempotencyKey,
) -> Result<ProviderAnswer, String> {
    if response.status != StatusCode::OK {
        let status = response.status.as_u16();
        return Err(format!("the search ended with status {status}"));
    }
    let list: RawList<RawCharge> = response.json()?;
    if list.has_more {
        return Err("the search found more than one page of charges with one key".to_owned());
    }
    // Stripe's search ignores case, but keys differ by case.
    let charges: Result<Vec<ProviderAnswer>, String> = list
        .data
        .iter()
        .filter(|charge| charge.was_made_with(key))
        .map(RawCharge::state)
        .collect();
    charges.map(ProviderAnswer::of_all_charges)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::provider::interface::RetryAdvice;
    use billing_types::AmountMinor;

    const KEY: &str = "main.1.inv-1";

    fn key() -> IdempotencyKey {
        IdempotencyKey::parse(KEY).expect("a key")
    }

    fn answer(status: u16, body: &str) -> Result<ProviderAnswer, String> {
        interpret_charge(&HttpResponse::with(status, body), &key())
    }

    fn charge(id: &str, status: &str, key: &str) -> String {
        format!(
            r#"{{"id":"{id}","object":"charge","amount":1500,"currency":"eur","status":"{status}","failure_code":"card_declined","outcome":{{"reason":"stolen_card"}},"metadata":{{"idempotency_key":"{key}"}}}}"#
        )
    }

    fn page(charges: &[String], has_more: bool) -> String {
        format!(
            r#"{{"object":"search_result","has_more":{has_more},"data":[{}]}}"#,
            charges.join(",")
        )
    }

    #[test]
    fn only_a_charge_with_the_key_in_its_metadata_proves_a_charge() {
        let answered = answer(200, &charge("ch_1", "succeeded", KEY));
        let Ok(ProviderAnswer::Charged(charged)) = answered else {
            panic!("{answered:?}")
        };
        assert_eq!(charged.reference.as_str(), "ch_1");
        assert_eq!(charged.amount.map(AmountMinor::get), Some(1500));
        for wrong in [
            charge("ch_1", "succeeded", "main.2.inv-1"),
            charge("ch_1", "succeeded", "MAIN.1.inv-1"),
            charge("ch_1", "succeeded", KEY).replace("idempotency_key", "key"),
            charge("ch_1", "succeeded", KEY).replace(r#""charge""#, r#""refund""#),
            charge("ch_1", "on_holiday", KEY),
            charge("ch_1", "succeeded", KEY).replace("eur", "euro"),
            "{\"id\": \"ch_".to_owned(),
            String::new(),
        ] {
            assert!(answer(200, &wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_parsed_error_proves_a_decline() {
        let decline = r#"{"error":{"type":"card_error","code":"card_declined","decline_code":"insufficient_funds"}}"#;
        let declined = answer(402, decline);
        assert!(
            matches!(&declined, Ok(ProviderAnswer::Refused(refusal)) if refusal.retry == RetryAdvice::TryLater),
            "{declined:?}"
        );
        // The tests of `intents.rs` have the other errors, which one function reads for both APIs.
        assert!(answer(402, "<html>").is_err() && answer(400, decline).is_err());
        let stolen = answer(200, &charge("py_1", "failed", KEY));
        assert!(
            matches!(&stolen, Ok(ProviderAnswer::Refused(refusal)) if refusal.code.as_str() == "stolen_card" && refusal.retry == RetryAdvice::Stop),
            "{stolen:?}"
        );
    }

    #[test]
    fn a_search_counts_only_charges_with_the_exact_key() {
        let found = |body: &str| interpret_search(&HttpResponse::with(200, body), &key());
        assert_eq!(found(&page(&[], false)), Ok(ProviderAnswer::NothingFound));
        let others = [
            charge("ch_1", "succeeded", "main.1.INV-1"),
            charge("ch_2", "succeeded", "main.11.inv-1"),
        ];
        assert_eq!(
            found(&page(&others, false)),
            Ok(ProviderAnswer::NothingFound)
        );
        let several = [
            charge("ch_3", "succeeded", KEY),
            charge("ch_4", "pending", KEY),
            charge("ch_5", "failed", KEY),
            charge("ch_6", "succeeded", KEY),
        ];
        let all = found(&page(&several, false));
        assert!(
            matches!(&all, Ok(ProviderAnswer::ChargedTwice { first, others }) if first.reference.as_str() == "ch_6" && others.len() == 1),
            "{all:?}"
        );
        // A missing row could be the charge, so an incomplete answer is not `NothingFound`.
        for unreadable in [
            page(&several, true),
            page(&[], true),
            page(&[charge("ch_1", "on_holiday", KEY)], false),
            "{}".to_owned(),
            String::new(),
        ] {
            assert!(found(&unreadable).is_err(), "{unreadable}");
        }
        let failed = interpret_search(&HttpResponse::with(500, page(&[], false)), &key());
        assert!(failed.is_err());
    }
}
