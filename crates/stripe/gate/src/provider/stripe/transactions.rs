//! Reads the charges, refunds, disputes and unpaid PaymentIntents of a Stripe account. One
//! unreadable item makes its whole page unclear.

use std::collections::BTreeMap;

use billing_types::{Currency, InvoiceId};
use http::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::amount::from_stripe;
use super::api::{RawList, error_text, id_of, object_id};
use super::declines::RawEnvelope;
use super::dispute_funds::{DisputeFunds, RawBalanceTransaction, taken_at};
use super::events::change_of_related;
use super::metadata::{InvoiceKeys, attempt_key};
use crate::http::{HttpRequest, HttpResponse, path_segment};
use crate::id_list::as_one_id;
use crate::transactions::{
    AttemptResult, ChargeState, NamedCharge, OpenObject, ProviderAttempt, ProviderCharge,
    ProviderReturn, ReturnKind, ReturnState, TransactionList, TransactionsAnswer, TransactionsPage,
    TransactionsQuery,
};

const INTENT_PREFIX: &str = "pi_";
/// `py_` begins the id of a charge without a card.
const CHARGE_PREFIXES: [&str; 2] = ["ch_", "py_"];

/// Whether the text has the form of a charge's id.
pub(crate) fn is_charge_id(text: &str) -> bool {
    CHARGE_PREFIXES
        .iter()
        .any(|prefix| text.starts_with(prefix))
}

#[derive(Deserialize)]
struct RawCharge {
    id: String,
    created: u64,
    status: String,
    currency: String,
    captured: bool,
    amount: u64,
    amount_captured: Option<u64>,
    amount_refunded: u64,
    refunded: bool,
    #[serde(default)]
    disputed: bool,
    #[serde(default)]
    customer: serde_json::Value,
    #[serde(default)]
    payment_method_details: serde_json::Value,
    metadata: BTreeMap<String, String>,
}

impl RawCharge {
    /// Whether it is a bank debit, such as `sepa_debit`, `bacs_debit` or `us_bank_account`.
    fn is_debit(&self) -> bool {
        let method = self.payment_method_details["type"].as_str();
        method.is_some_and(|method| method.ends_with("_debit") || method.ends_with("_bank_account"))
    }

    /// Returns the metadata of the charge and of its PaymentIntent. Stripe copies the latter only
    /// when it creates the charge, and localstripe never does.
    fn metadata_with(&self, intent: Option<&RawIntent>) -> BTreeMap<String, String> {
        let mut metadata = self.metadata.clone();
        metadata.extend(intent.iter().flat_map(|intent| intent.metadata.clone()));
        metadata
    }
}

#[derive(Deserialize)]
struct RawIntent {
    id: String,
    /// Unset within a [`RawObject`], which has it.
    status: Option<String>,
    metadata: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct ChargeWithIntent {
    #[serde(flatten)]
    charge: RawCharge,
    payment_intent: Option<RawIntent>,
}

#[derive(Deserialize)]
struct IntentWithCharge {
    #[serde(flatten)]
    intent: RawIntent,
    latest_charge: Option<RawCharge>,
}

#[derive(Deserialize)]
struct RawObject {
    #[serde(flatten)]
    intent: RawIntent,
    status: String,
}

/// The fields that a PaymentIntent and a charge share. A test provider may leave some out.
#[derive(Deserialize)]
struct RawAttempt {
    #[serde(flatten)]
    object: RawObject,
    created: u64,
    amount: Option<u64>,
    currency: Option<String>,
    canceled_at: Option<u64>,
    /// Only a charge has one.
    #[serde(default)]
    payment_intent: serde_json::Value,
}

/// A refund or a dispute.
#[derive(Deserialize)]
struct RawReturn {
    id: String,
    created: u64,
    /// None: a refund from the customer's cash balance.
    charge: Option<String>,
    currency: String,
    #[serde(default)]
    balance_transactions: Vec<RawBalanceTransaction>,
    amount: u64,
    status: String,
    reason: Option<String>,
}

/// Builds the GET request of a query. None: the query names a payment by a text that is no id at
/// Stripe.
pub(super) fn request(query: &TransactionsQuery) -> Option<HttpRequest> {
    Some(HttpRequest::get(match query {
        TransactionsQuery::Page(page) => {
            let list = match page.list {
                TransactionList::Charges => "charges?expand[]=data.payment_intent&",
                TransactionList::Returns(ReturnKind::Refund) => "refunds?",
                TransactionList::Returns(ReturnKind::Dispute) => "disputes?",
                TransactionList::Objects => "payment_intents?",
            };
            let mut path = format!("/v1/{list}limit={}", page.size);
            if let Some(charge) = &page.charge {
                path += &format!("&charge={}", path_segment(charge.as_str()));
            }
            if let Some(until) = page.until {
                path += &format!("&created[gte]={}&created[lt]={until}", page.from);
            }
            if let Some(after) = &page.after {
                path += &format!("&starting_after={}", path_segment(after.as_str()));
            }
            path
        }
        TransactionsQuery::Charge(id) if id.starts_with(INTENT_PREFIX) => {
            format!(
                "/v1/payment_intents/{}?expand[]=latest_charge",
                path_segment(id)
            )
        }
        TransactionsQuery::Charge(id) if is_charge_id(id) => {
            format!("/v1/charges/{}?expand[]=payment_intent", path_segment(id))
        }
        TransactionsQuery::Charge(_) => return None,
        TransactionsQuery::Object(id) => {
            format!("/v1/payment_intents/{}", path_segment(id.as_str()))
        }
        TransactionsQuery::Related(object) => {
            format!("/v1/{}s/{}", object.kind, path_segment(object.id.as_str()))
        }
    }))
}

/// Parses the response to a query. The error says why the response proves nothing. Stripe's own 404
/// for a single object or the list of disputes gives an empty page. A 400 gives
/// `Rejected`.
pub(super) fn interpret(
    query: &TransactionsQuery,
    response: &HttpResponse,
    keys: &InvoiceKeys,
) -> Result<TransactionsAnswer, String> {
    // A proxy's 404 page does not prove that a charge is missing.
    let by_stripe = || response.json::<RawEnvelope>().is_ok();
    match (response.status, query) {
        (StatusCode::OK, TransactionsQuery::Page(query)) => {
            page(query.list, response, keys).map(TransactionsAnswer::Page)
        }
        (StatusCode::OK, TransactionsQuery::Object(_)) => response.json().and_then(|raw| {
            Ok(TransactionsAnswer::Page(TransactionsPage {
                objects: open_object(&raw, keys)?.into_iter().collect(),
                ..TransactionsPage::default()
            }))
        }),
        (StatusCode::OK, TransactionsQuery::Charge(id)) => {
            single(id, response, keys).map(TransactionsAnswer::Page)
        }
        (StatusCode::OK, TransactionsQuery::Related(related)) => {
            Ok(TransactionsAnswer::Page(TransactionsPage {
                change: change_of_related(related, &response.json()?, keys)?.map(Box::new),
                ..TransactionsPage::default()
            }))
        }
        (
            StatusCode::NOT_FOUND,
            TransactionsQuery::Charge(_)
            | TransactionsQuery::Object(_)
            | TransactionsQuery::Related(_),
        ) if by_stripe() => Ok(TransactionsAnswer::Page(TransactionsPage::default())),
        // A test provider may list no disputes. Nothing then shows who has won.
        (StatusCode::NOT_FOUND, TransactionsQuery::Page(query))
            if query.list == TransactionList::Returns(ReturnKind::Dispute) && by_stripe() =>
        {
            Ok(TransactionsAnswer::Page(TransactionsPage::default()))
        }
        (StatusCode::NOT_FOUND, TransactionsQuery::Page(query))
            if query.list == TransactionList::Returns(ReturnKind::Dispute)
                && query.charge.is_none() =>
        {
            Ok(TransactionsAnswer::NoDisputeList(error_text(response)))
        }
        (StatusCode::BAD_REQUEST, _) => Ok(TransactionsAnswer::Rejected(error_text(response))),
        _ => Err(error_text(response)),
    }
}

fn page(
    list: TransactionList,
    response: &HttpResponse,
    keys: &InvoiceKeys,
) -> Result<TransactionsPage, String> {
    #[derive(Deserialize)]
    struct RawItem {
        id: String,
        created: u64,
    }
    let mut page = TransactionsPage::default();
    let items: RawList<RawItem> = response.json()?;
    if items.has_more {
        let last = items.data.last().ok_or("an empty page announces more")?;
        page.more_after = Some((object_id(&last.id)?, last.created));
    }
    match list {
        TransactionList::Charges => {
            page.charges = read_all(response, |row: &ChargeWithIntent| {
                charge(&row.charge, row.payment_intent.as_ref(), keys)
            })?;
            page.failed_debits = read_all(response, |row| Ok(invoice_of_failed_debit(row, keys)))?;
            page.attempts = read_all(response, |raw| Ok(attempt(raw, keys)))?;
        }
        TransactionList::Returns(kind) => {
            page.returns = read_all(response, |raw| returned(raw, kind))?
        }
        TransactionList::Objects => {
            page.objects = read_all(response, |raw| open_object(raw, keys))?;
            page.attempts = read_all(response, |raw| Ok(attempt(raw, keys)))?;
        }
    }
    Ok(page)
}

fn read_all<Raw: DeserializeOwned, T>(
    response: &HttpResponse,
    read: impl Fn(&Raw) -> Result<Option<T>, String>,
) -> Result<Vec<T>, String> {
    let list: RawList<Raw> = response.json()?;
    list.data
        .iter()
        .filter_map(|raw| read(raw).transpose())
        .collect()
}

fn invoice_of_failed_debit(row: &ChargeWithIntent, keys: &InvoiceKeys) -> Option<InvoiceId> {
    if row.charge.status != "failed" || !row.charge.is_debit() {
        return None;
    }
    let metadata = row.charge.metadata_with(row.payment_intent.as_ref());
    keys.names(&metadata, None).invoice.parse().ok()
}

/// Converts a PaymentIntent, or a charge without one. None: no ledger has made it.
fn attempt(raw: &RawAttempt, keys: &InvoiceKeys) -> Option<ProviderAttempt> {
    if !raw.payment_intent.is_null() {
        return None;
    }
    let RawIntent { id, metadata, .. } = &raw.object.intent;
    let names = keys.names(metadata, None);
    let currency = Currency::new(&raw.currency.as_ref()?.to_ascii_uppercase()).ok()?;
    let result = match raw.object.status.as_str() {
        "succeeded" | "processing" | "pending" | "requires_capture" => AttemptResult::Charged,
        "canceled" => AttemptResult::Cancelled {
            at: raw.canceled_at,
        },
        _ => AttemptResult::Unpaid,
    };
    Some(ProviderAttempt {
        id: object_id(id).ok()?,
        is_object: id.starts_with(INTENT_PREFIX),
        key: names.key?,
        created: raw.created,
        customer: names.paid_by.in_metadata.and_then(|text| text.parse().ok()),
        amount_minor: from_stripe(raw.amount?, currency.as_str())?,
        currency,
        result,
    })
}

/// Converts a PaymentIntent that can still be paid. None: it has ended, or names no invoice.
fn open_object(raw: &RawObject, keys: &InvoiceKeys) -> Result<Option<OpenObject>, String> {
    let RawIntent { id, metadata, .. } = &raw.intent;
    let names = keys.names(metadata, None);
    let has_ended = matches!(raw.status.as_str(), "succeeded" | "canceled");
    if has_ended {
        return Ok(None);
    }
    let Ok(invoice) = names.invoice.parse() else {
        return Ok(None);
    };
    Ok(Some(OpenObject::new(object_id(id)?, invoice, names.key)))
}

/// Converts a refund or a dispute. None: it belongs to no charge.
fn returned(raw: &RawReturn, kind: ReturnKind) -> Result<Option<ProviderReturn>, String> {
    let id = object_id(&raw.id)?;
    let Some(charge) = &raw.charge else {
        return Ok(None);
    };
    let funds = DisputeFunds::new(&raw.balance_transactions, &raw.currency);
    let state = match (kind, raw.status.as_str()) {
        (ReturnKind::Refund, "succeeded" | "pending") => ReturnState::Final,
        (ReturnKind::Refund, "failed" | "canceled") => ReturnState::Void,
        (ReturnKind::Dispute, "lost") => ReturnState::Final,
        // A chargeback is prevented either by blocking it or by paying the customer back.
        (ReturnKind::Dispute, "prevented") if funds.has_paid_out() => ReturnState::Final,
        (ReturnKind::Dispute, "won" | "prevented") => ReturnState::Void,
        // An inquiry can become a chargeback until Stripe closes it, after 120 days. See
        // docs.stripe.com/disputes/how-disputes-work.
        (ReturnKind::Dispute, "warning_closed") => ReturnState::Void,
        (ReturnKind::Dispute, status) if status.starts_with("warning_") => ReturnState::Inquiry,
        _ => ReturnState::Open,
    };
    let (amount, reinstated) = if (kind, state) == (ReturnKind::Dispute, ReturnState::Final) {
        funds.loss(raw.amount, &raw.currency)?
    } else {
        (raw.amount, None)
    };
    let amount_minor = from_stripe(amount, &raw.currency.to_ascii_uppercase())
        .ok_or_else(|| format!("{id} has {amount}, which is not a valid amount"))?;
    Ok(Some(ProviderReturn {
        id,
        charge: object_id(charge)?,
        kind,
        created: raw.created,
        amount_minor,
        state,
        lacked_funds: raw.reason.as_deref() == Some("insufficient_funds"),
        reinstated,
        taken_at: taken_at(&raw.balance_transactions),
    }))
}

/// Parses the response with one charge, or with one PaymentIntent and its newest charge. Fails if
/// it describes another payment than `id`.
fn single(
    id: &str,
    response: &HttpResponse,
    keys: &InvoiceKeys,
) -> Result<TransactionsPage, String> {
    let (raw, intent) = if id.starts_with(INTENT_PREFIX) {
        let raw: IntentWithCharge = response.json()?;
        (raw.latest_charge, Some(raw.intent))
    } else {
        let raw: ChargeWithIntent = response.json()?;
        (Some(raw.charge), raw.payment_intent)
    };
    let Some(raw) = raw else {
        return Ok(TransactionsPage::default());
    };
    if raw.id != id && intent.as_ref().is_none_or(|intent| intent.id != id) {
        let other = object_id(&raw.id)?;
        return Err(format!("the response describes another charge, {other}"));
    }
    let found = charge(&raw, intent.as_ref(), keys)?;
    Ok(TransactionsPage {
        has_failed: found.is_none(),
        charges: found.into_iter().collect(),
        ..TransactionsPage::default()
    })
}

/// Converts a charge, with the metadata of its PaymentIntent. None: the charge moved no money and
/// never will.
fn charge(
    raw: &RawCharge,
    intent: Option<&RawIntent>,
    keys: &InvoiceKeys,
) -> Result<Option<NamedCharge>, String> {
    let id = object_id(&raw.id)?;
    let is_cancelled = intent.is_some_and(|intent| intent.status.as_deref() == Some("canceled"));
    let state = match raw.status.as_str() {
        "failed" => return Ok(None),
        // A released authorization. Since API version 2025-03-31 it no longer counts as refunded.
        "succeeded" if !raw.captured && (raw.refunded || is_cancelled) => return Ok(None),
        "succeeded" if !raw.captured => ChargeState::Pending,
        "succeeded" if raw.refunded => ChargeState::Refunded,
        "succeeded" if raw.disputed => ChargeState::Disputed,
        "succeeded" => ChargeState::Succeeded,
        "pending" => ChargeState::Pending,
        other => return Err(format!("{id} has the unknown status {other}")),
    };
    // Unlike `Currency::new`, this accepts a code that ISO 4217 has withdrawn.
    let currency: Currency = serde_json::from_value(raw.currency.to_ascii_uppercase().into())
        .map_err(|_| format!("{id} has no currency code"))?;
    let minor = |amount| {
        from_stripe(amount, currency.as_str())
            .ok_or_else(|| format!("{id} has {amount}, which is not a valid amount in {currency}"))
    };
    let amount = raw
        .amount_captured
        .filter(|_| state != ChargeState::Pending)
        .unwrap_or(raw.amount);
    // The API version of the built-in profiles counts the rest of a partial capture as refunded.
    let refunded = raw
        .amount_refunded
        .saturating_sub(raw.amount.saturating_sub(amount));
    let metadata = raw.metadata_with(intent);
    let names = keys.names(&metadata, id_of(&raw.customer).as_deref());
    let charge = ProviderCharge {
        object: intent.map(|intent| object_id(&intent.id)).transpose()?,
        created: raw.created,
        invoice: as_one_id(&names.invoice),
        customer: names
            .paid_by
            .in_metadata
            .as_ref()
            .and_then(|text| text.parse().ok()),
        idempotency_key: attempt_key(&metadata).map(Box::from),
        amount_minor: minor(amount)?,
        refunded_minor: minor(refunded)?,
        currency,
        state,
        id,
    };
    Ok(Some(NamedCharge {
        charge,
        paid_by: names.paid_by,
        is_debit: raw.is_debit(),
        was_disputed: raw.disputed,
        second_invoice: names.second_invoice,
        instalment: names.instalment,
    }))
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use serde_json::{Value, json};

    use super::*;

    static KEYS: LazyLock<InvoiceKeys> = LazyLock::new(InvoiceKeys::default);

    fn answer(
        query: TransactionsQuery,
        status: u16,
        body: impl ToString,
    ) -> Option<TransactionsAnswer> {
        interpret(&query, &HttpResponse::with(status, body.to_string()), &KEYS).ok()
    }

    /// Reads a successful charge with these changes.
    fn read(changes: &Value) -> String {
        let mut body = json!({
            "id": "ch_1", "created": 7, "status": "succeeded", "currency": "eur", "captured": true,
            "amount": 500, "amount_refunded": 0, "refunded": false, "metadata": {},
        });
        for (field, value) in changes.as_object().expect("an object") {
            body[field] = value.clone();
        }
        let Some(TransactionsAnswer::Page(page)) =
            answer(TransactionsQuery::Charge("ch_1".into()), 200, body)
        else {
            return "unclear".to_owned();
        };
        page.charges.first().map_or("none".to_owned(), |charge| {
            format!(
                "{:?} {} - {}",
                charge.state, charge.amount_minor, charge.refunded_minor
            )
        })
    }

    #[test]
    fn a_charge_has_its_state_and_its_amounts_in_iso_units() {
        for (changes, expected) in [
            (
                json!({"currency": "isk", "amount_refunded": 100}),
                "Succeeded 5 - 1",
            ),
            (json!({"currency": "mga"}), "Succeeded 50000 - 0"),
            (json!({"currency": "hrk"}), "Succeeded 500 - 0"),
            (
                json!({"amount_captured": 300, "amount_refunded": 200}),
                "Succeeded 300 - 0",
            ),
            (
                json!({"captured": false, "amount_captured": 0}),
                "Pending 500 - 0",
            ),
            (json!({"disputed": true}), "Disputed 500 - 0"),
            (json!({"captured": false, "refunded": true}), "none"),
            (
                json!({"captured": false, "payment_intent": {"id": "pi_1", "status": "canceled", "metadata": {}}}),
                "none",
            ),
            (json!({"status": "failed"}), "none"),
            (json!({"status": "on_holiday"}), "unclear"),
            (json!({"id": "ch_2"}), "unclear"),
        ] {
            assert_eq!(read(&changes), expected, "{changes}");
        }
    }

    #[test]
    fn a_web_page_or_an_unfinished_list_proves_nothing() {
        assert_eq!(
            answer(TransactionsQuery::Charge("pi_1".into()), 404, "<html>"),
            None
        );
        for body in [
            r#"{"data":[],"has_more":true}"#,
            r#"{"data":[{}],"has_more":false}"#,
            "{}",
        ] {
            assert!(
                page(
                    TransactionList::Charges,
                    &HttpResponse::with(200, body),
                    &KEYS
                )
                .is_err(),
                "{body}"
            );
        }
    }

    /// Reads a refund or dispute of 300 with this status and these balance transactions.
    fn returned_as(kind: ReturnKind, status: &str, moved: &Value) -> ProviderReturn {
        let raw = json!({
            "id": "re_1", "created": 7, "charge": "ch_1", "currency": "eur", "amount": 300,
            "status": status, "balance_transactions": moved,
        });
        let raw = serde_json::from_value(raw).expect("readable");
        returned(&raw, kind).expect("valid").expect("of a charge")
    }

    #[test]
    fn money_has_gone_back_only_after_a_lost_dispute_or_a_refund_that_stands() {
        use ReturnKind::{Dispute, Refund};
        use ReturnState::{Final, Inquiry, Open, Void};
        let nothing = json!([]);
        let withdrawn = json!([{"amount": -300}]);
        for (kind, status, moved, state) in [
            (Dispute, "prevented", &nothing, Void),
            (Dispute, "prevented", &withdrawn, Final),
            (Dispute, "won", &nothing, Void),
            (Dispute, "warning_closed", &nothing, Void),
            (Dispute, "warning_needs_response", &nothing, Inquiry),
            (Dispute, "warning_under_review", &nothing, Inquiry),
            (Dispute, "lost", &withdrawn, Final),
            (Dispute, "under_review", &withdrawn, Open),
            (Refund, "pending", &nothing, Final),
            (Refund, "requires_action", &nothing, Open),
            (Refund, "failed", &nothing, Void),
        ] {
            assert_eq!(returned_as(kind, status, moved).state, state, "{status}");
        }
    }

    #[test]
    fn a_lost_dispute_counts_with_what_the_bank_has_kept() {
        let fee = json!({"amount": 1500, "reporting_category": "fee"});
        let in_dollars = |amount| json!({"amount": amount, "currency": "usd"});
        let [all, back] = [-300, 300].map(|amount| json!({"amount": amount}));
        for (moved, lost, is_asked) in [
            (json!([]), 300, false),
            (json!([all, {"amount": 100}]), 200, true),
            (json!([all, back, {"amount": -200}]), 200, true),
            (json!([all, back, all]), 300, false),
            (json!([all, {"amount": 0, "fee": -1500}]), 300, false),
            (json!([all, fee]), 300, false),
            (json!([all, back]), 300, true),
            (json!([in_dollars(-330)]), 300, false),
            (json!([in_dollars(-330), in_dollars(20)]), 300, true),
        ] {
            let dispute = returned_as(ReturnKind::Dispute, "lost", &moved);
            let read = (dispute.amount_minor, dispute.reinstated.is_some());
            assert_eq!(read, (lost, is_asked), "{moved}");
        }
    }

    #[test]
    fn the_uncaptured_rest_of_a_charge_is_no_refund() {
        let refund = returned_as(ReturnKind::Refund, "succeeded", &json!([]));
        for (captured, refunds) in [(200, 0), (500, 1)] {
            let raw = json!({
                "id": "ch_1", "created": 7, "status": "succeeded", "currency": "eur",
                "captured": true, "amount": 500, "amount_captured": captured,
                "amount_refunded": 300, "refunded": false, "metadata": {},
            });
            let raw = serde_json::from_value(raw).expect("readable");
            let charge = charge(&raw, None, &KEYS)
                .expect("valid")
                .expect("succeeded");
            assert_eq!(charge.own_returns(vec![refund.clone()]).len(), refunds);
        }
    }
}
