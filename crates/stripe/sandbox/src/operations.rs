//! The operations of the API. Each one checks all its parameters before it executes anything.

use std::ops::RangeInclusive;
use std::time::Duration;

use billing_env::MonoTime;
use http::StatusCode;
use serde_json::{Value, json};

use crate::amounts::Limits;
use crate::cards;
use crate::details::Details;
use crate::error::{ApiError, ApiResult};
use crate::expand::expand;
use crate::faults::{FaultGenerator, Faults, parse_range, parse_share};
use crate::form::Params;
use crate::limits::{KEY_LENGTH_MAX, PAGE_MAX};
use crate::objects::ReturnKind;
use crate::provider::{
    Confirm, CustomerChange, DirectCharge, DisputeChange, Moment, NewIntent, NewRefund, Page,
    Provider,
};
use crate::query::Query;

/// Parameters of charges and PaymentIntents that do not change what the customer pays.
const IGNORED_PAYMENT_DETAILS: [&str; 7] = [
    "application_fee_amount",
    "level3",
    "on_behalf_of",
    "shipping",
    "statement_descriptor",
    "transfer_data",
    "transfer_group",
];

/// The provider, the time, the random generator and the limits for one request.
pub struct Context<'a> {
    pub provider: &'a mut Provider,
    pub now: Moment,
    pub generator: &'a mut FaultGenerator,
    pub decline_share: f64,
    pub limits: Limits,
    pub search_lag: Duration,
}

impl Context<'_> {
    fn id(&mut self, prefix: &str) -> String {
        format!("{prefix}_{}", self.generator.random_id())
    }
}

/// An operation takes the `{id}` of its path, which may be empty, and the parameters.
pub type Operation = fn(&mut Context<'_>, &str, Params) -> ApiResult;

/// The operation that the router chose for a request.
#[derive(Clone)]
pub struct Call {
    /// The error is for a request without a route. Keys and faults apply to such a request, too.
    pub operation: Result<Operation, ApiError>,
    pub id: String,
    /// A method and a path that lead to the operation, such as `POST /v1/charges`.
    pub request: String,
}

impl Call {
    /// Ends the bank debits that are due, executes the operation, and expands the ids that
    /// `expand[]` names in the response.
    pub fn execute(&self, context: &mut Context<'_>, mut params: Params) -> ApiResult {
        context.provider.advance(context.now);
        let expanded = params.take_list("expand");
        let operation = self.operation.clone()?;
        let mut response = operation(context, &self.id, params)?;
        expand(context.provider, &mut response, &expanded);
        Ok(response)
    }
}

/// Creates a customer, and attaches the `source` or `payment_method` if one is given.
pub fn create_customer(context: &mut Context<'_>, _: &str, params: Params) -> ApiResult {
    let id = context.id("cus");
    new_customer(id, params, context)
}

/// Creates a customer with an id of the caller's choice.
pub fn import_customer(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let id = chosen_id(&mut params)?;
    new_customer(id, params, context)
}

pub fn update_customer(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let change = customer_change(&mut params)?;
    params.finish()?;
    context.provider.update_customer(id, change)
}

pub fn get_customer(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.customer(id)
}

pub fn delete_customer(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.delete_customer(id)
}

/// Returns a payment method. The name of a test method, such as `pm_card_visa`, creates a new one.
pub fn get_method(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    // The name of a test method creates a new method, as at Stripe.
    let Some(traits) = cards::by_name(id).filter(|_| context.provider.method(id).is_err()) else {
        return context.provider.method(id);
    };
    let fresh = context.id("pm");
    Ok(context
        .provider
        .create_method(fresh, traits, Default::default()))
}

pub fn attach_method(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let customer = params.require("customer")?;
    params.finish()?;
    let fresh = context.id("pm");
    context.provider.attach(id, &customer, fresh)
}

pub fn detach_method(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.detach(id)
}

pub fn list_intents(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let customer = params.take("customer");
    let page = page(&mut params)?;
    params.finish()?;
    context.provider.list_intents(customer.as_deref(), &page)
}

pub fn search_intents(context: &mut Context<'_>, _: &str, params: Params) -> ApiResult {
    search(Provider::search_intents, params, context)
}

/// Returns a PaymentIntent. Checks `client_secret` if the request has one.
pub fn get_intent(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    check_client_secret(context, id, &mut params)?;
    params.finish()?;
    context.provider.intent(id)
}

/// Confirms a PaymentIntent, and may inject a decline. Checks `client_secret` if the request has
/// one.
pub fn confirm_intent(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    check_client_secret(context, id, &mut params)?;
    let confirm = confirm(&mut params, context)?;
    let mut details = context.provider.details(id)?;
    details.change_on_confirmation(&mut params)?;
    params.finish()?;
    let charge = context.id("ch");
    let fresh = context.id("pm");
    context
        .provider
        .confirm(id, &confirm, details, charge, fresh)
}

fn check_client_secret(
    context: &Context<'_>,
    id: &str,
    params: &mut Params,
) -> Result<(), ApiError> {
    match params.take("client_secret") {
        Some(secret) => context.provider.check_client_secret(id, &secret),
        None => Ok(()),
    }
}

pub fn update_intent(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let description = params.take("description");
    let metadata = params.take_map_changes("metadata")?;
    params.finish()?;
    context.provider.update_intent(id, description, metadata)
}

pub fn capture_intent(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.capture(id)
}

pub fn cancel_intent(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let reason = params.take("cancellation_reason");
    params.finish()?;
    context.provider.cancel(id, reason)
}

pub fn search_charges(context: &mut Context<'_>, _: &str, params: Params) -> ApiResult {
    search(Provider::search_charges, params, context)
}

pub fn list_charges(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let customer = params.take("customer");
    let intent = params.take("payment_intent");
    params.ignore("include");
    let page = page(&mut params)?;
    params.finish()?;
    context
        .provider
        .list_charges(customer.as_deref(), intent.as_deref(), &page)
}

pub fn get_charge(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.charge_json(id)
}

pub fn refund(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let refund = NewRefund {
        id: context.id("re"),
        charge: params.take("charge"),
        intent: params.take("payment_intent"),
        amount: params.take_integer("amount")?,
        reason: params.take("reason"),
        metadata: params.take_map("metadata")?,
    };
    params.finish()?;
    context.provider.refund(refund)
}

/// Hides all PaymentIntents and charges from the API, as if another account were used.
pub fn forget_objects(context: &mut Context<'_>, _: &str, params: Params) -> ApiResult {
    params.finish()?;
    Ok(json!({ "forgotten": context.provider.forget_objects() }))
}

/// Takes `outcome`, and returns whether it is a success.
fn outcome(params: &mut Params) -> Result<bool, ApiError> {
    match params.require("outcome")?.as_str() {
        "success" => Ok(true),
        "failure" => Ok(false),
        other => {
            let message = format!("Invalid outcome: {other}; success or failure.");
            Err(ApiError::invalid_value("outcome", message))
        }
    }
}

/// Ends a bank debit that would otherwise stay `processing`, as the parameter `outcome` says.
pub fn end_debit(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    context.provider.end_debit(id, outcome(&mut params)?)
}

/// Lets the customer pass or fail 3-D Secure, as the parameter `outcome` says.
pub fn authenticate(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let passes = outcome(&mut params)?;
    let charge = context.id("ch");
    context.provider.authenticate(id, passes, charge)
}

/// Lets a bank transfer arrive for a PaymentIntent. Without `amount`, it pays in full.
pub fn receive_transfer(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let amount = params.take_integer("amount")?.unwrap_or(u64::MAX);
    params.finish()?;
    let charge = context.id("ch");
    context.provider.receive_transfer(id, amount, charge)
}

/// Opens or decides a dispute of a payment. Without `status`, the merchant loses it.
pub fn return_charge(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let status = params.take("status");
    let amount = params.take_integer("amount")?;
    let reason = params.take("reason");
    let reinstated = params.take_integer("reinstated")?;
    params.finish()?;
    let change = DisputeChange {
        status: status.as_deref().unwrap_or("lost"),
        amount,
        reason,
        reinstated,
    };
    context.provider.return_charge(id, change)
}

/// Lets a refund fail at the customer's bank.
pub fn fail_refund(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.fail_refund(id)
}

pub fn get_refund(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.find_return(ReturnKind::Refund, id)
}

pub fn get_dispute(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    params.finish()?;
    context.provider.find_return(ReturnKind::Dispute, id)
}

pub fn list_refunds(context: &mut Context<'_>, _: &str, params: Params) -> ApiResult {
    list_returns(ReturnKind::Refund, params, context)
}

pub fn list_disputes(context: &mut Context<'_>, _: &str, params: Params) -> ApiResult {
    list_returns(ReturnKind::Dispute, params, context)
}

fn list_returns(kind: ReturnKind, mut params: Params, context: &Context<'_>) -> ApiResult {
    let payment = params.take("charge").or(params.take("payment_intent"));
    let page = page(&mut params)?;
    params.finish()?;
    context
        .provider
        .list_returns(kind, payment.as_deref(), &page)
}

/// Returns all PaymentIntents, charges, refunds and disputes, including the hidden ones.
pub fn objects(context: &mut Context<'_>, _: &str, _: Params) -> ApiResult {
    Ok(context.provider.objects())
}

/// Returns the webhook events that no earlier call has returned.
pub fn take_events(context: &mut Context<'_>, _: &str, _: Params) -> ApiResult {
    Ok(context.provider.take_events())
}

/// Returns the books: the charges of each invoice, and totals.
pub fn books(context: &mut Context<'_>, _: &str, _: Params) -> ApiResult {
    Ok(context.provider.books())
}

fn new_customer(id: String, mut params: Params, context: &mut Context<'_>) -> ApiResult {
    let source = params.take("source");
    let is_source = source.is_some();
    let method = source.or_else(|| params.take("payment_method"));
    let change = customer_change(&mut params)?;
    params.finish()?;
    let method = method.map(|name| (name, context.id("pm")));
    context
        .provider
        .create_customer(id, method, is_source, change)
}

/// Takes an id that can be part of a path, as all Stripe ids can.
fn chosen_id(params: &mut Params) -> Result<String, ApiError> {
    let id = params.require("id")?;
    let plain = |letter: u8| letter.is_ascii_alphanumeric() || matches!(letter, b'_' | b'-');
    if id.len() > KEY_LENGTH_MAX || !id.bytes().all(plain) {
        let message = format!("An id has up to {KEY_LENGTH_MAX} letters, digits, `_` and `-`.");
        return Err(ApiError::invalid_value("id", message));
    }
    Ok(id)
}

fn customer_change(params: &mut Params) -> Result<CustomerChange, ApiError> {
    let change = CustomerChange {
        email: params.take_change("email"),
        name: params.take_change("name"),
        description: params.take_change("description"),
        default_method: params.take_change("invoice_settings[default_payment_method]"),
        default_source: None,
        metadata: params.take_map_changes("metadata")?,
    };
    params.ignore("invoice_settings");
    Ok(change)
}

/// Creates a card from a test token or a test card number. Refuses any other `type`.
pub fn create_method(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let kind = params.require("type")?;
    if kind != "card" {
        let message = "The sandbox creates cards; for a bank debit use pm_usBankAccount.";
        return Err(ApiError::invalid_value("type", message));
    }
    let traits = match (params.take("card[token]"), params.take("card[number]")) {
        (Some(token), _) => cards::by_name(&token).ok_or_else(|| {
            ApiError::no_such("token", &token, "card[token]", StatusCode::BAD_REQUEST)
        })?,
        (None, Some(number)) => cards::by_number(&number)?,
        (None, None) => return Err(ApiError::missing("card[number]")),
    };
    let metadata = params.take_map("metadata")?;
    params.ignore("card");
    params.ignore("billing_details");
    params.finish()?;
    let id = context.id("pm");
    Ok(context.provider.create_method(id, traits, metadata))
}

/// Creates a card with an id of the caller's choice. Its charges succeed.
pub fn import_method(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let id = chosen_id(&mut params)?;
    params.finish()?;
    if context.provider.method(&id).is_ok() || cards::by_name(&id).is_some() {
        let message = "PaymentMethod already exists.";
        return Err(ApiError::invalid("resource_already_exists", "id", message));
    }
    let visa = cards::by_number("4242424242424242")?;
    Ok(context.provider.create_method(id, visa, Default::default()))
}

/// Lets a saved method behave like the test method that the parameter `like` names.
pub fn change_method(context: &mut Context<'_>, id: &str, mut params: Params) -> ApiResult {
    let like = params.require("like")?;
    params.finish()?;
    context.provider.change_method(id, &like)
}

/// Lists the payment methods of the customer that the required parameter `customer` names.
pub fn list_methods(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let customer = params.require("customer")?;
    methods_page(context, &customer, params, "/v1/payment_methods")
}

pub fn list_customer_methods(context: &mut Context<'_>, id: &str, params: Params) -> ApiResult {
    let url = format!("/v1/customers/{id}/payment_methods");
    methods_page(context, id, params, &url)
}

fn methods_page(context: &Context<'_>, id: &str, mut params: Params, url: &str) -> ApiResult {
    let kind = params.take("type");
    let page = page(&mut params)?;
    params.finish()?;
    context
        .provider
        .list_methods(id, kind.as_deref(), &page, url)
}

/// Takes `amount` and `currency`, and checks their limits.
fn amount_and_currency(
    params: &mut Params,
    context: &Context<'_>,
) -> Result<(u64, String), ApiError> {
    let amount = params
        .take_integer("amount")?
        .ok_or_else(|| ApiError::missing("amount"))?;
    let currency = params.require("currency")?.to_lowercase();
    if currency.len() != 3 || !currency.bytes().all(|letter| letter.is_ascii_lowercase()) {
        return Err(ApiError::invalid_value(
            "currency",
            format!("Invalid currency: {currency}."),
        ));
    }
    context.limits.check(amount, &currency)?;
    Ok((amount, currency))
}

/// Creates a charge without a PaymentIntent, as `POST /v1/charges` does. Without `source`, it
/// charges the customer's default payment method. Refuses `capture=false`.
pub fn charge_directly(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let (amount, currency) = amount_and_currency(&mut params, context)?;
    if params
        .take("capture")
        .is_some_and(|capture| capture != "true")
    {
        let message = "The sandbox captures at once.";
        return Err(ApiError::invalid_value("capture", message));
    }
    let customer = params.take("customer");
    let default_method = || context.provider.default_method(customer.as_deref()?);
    let source = params.take("source").or_else(default_method);
    let new = DirectCharge {
        amount,
        currency,
        customer,
        source: source.ok_or_else(|| ApiError::missing("source"))?,
        details: Details::take(&mut params)?,
        injected_decline: context.generator.happens(context.decline_share),
    };
    for ignored in IGNORED_PAYMENT_DETAILS {
        params.ignore(ignored);
    }
    params.finish()?;
    let id = context.id("ch");
    let fresh = context.id("pm");
    context.provider.charge_directly(id, new, fresh)
}

/// Creates a PaymentIntent, and with `confirm=true` also confirms it.
pub fn create_intent(context: &mut Context<'_>, _: &str, mut params: Params) -> ApiResult {
    let (amount, currency) = amount_and_currency(&mut params, context)?;
    let manual_capture = match params.take("capture_method").as_deref() {
        None | Some("automatic" | "automatic_async") => false,
        Some("manual") => true,
        Some(_) => return Err(ApiError::invalid_value("capture_method", "Unknown method.")),
    };
    let redirects = params.take("automatic_payment_methods[allow_redirects]");
    let new = NewIntent {
        allows_redirects: redirects.as_deref() != Some("never"),
        manual_capture,
        amount,
        currency,
        customer: params.take("customer"),
        method: params.take("payment_method"),
        details: Details::take(&mut params)?,
    };
    if !new.details.method_types.is_empty()
        && params.take_bool("automatic_payment_methods[enabled]")?
    {
        let message = "Specify automatic_payment_methods or payment_method_types, not both.";
        return Err(ApiError::invalid_value(
            "automatic_payment_methods",
            message,
        ));
    }
    for ignored in ["automatic_payment_methods", "confirmation_method"]
        .into_iter()
        .chain(IGNORED_PAYMENT_DETAILS)
    {
        params.ignore(ignored);
    }
    let at_once = params.take_bool("confirm")?;
    let confirm = confirm(&mut params, context)?;
    params.finish()?;
    let confirm = if at_once {
        Some((confirm, context.id("ch")))
    } else {
        None
    };
    let id = context.id("pi");
    let fresh = context.id("pm");
    context.provider.create_intent(id, new, confirm, fresh)
}

fn confirm(params: &mut Params, context: &mut Context<'_>) -> Result<Confirm, ApiError> {
    for ignored in [
        "use_stripe_sdk",
        "mandate_data",
        "payment_method_options",
        "setup_future_usage",
    ] {
        params.ignore(ignored);
    }
    Ok(Confirm {
        method: params.take("payment_method"),
        mandate: params.take("mandate"),
        has_return_url: params.take("return_url").is_some(),
        off_session: params.take_bool("off_session")?,
        error_on_requires_action: params.take_bool("error_on_requires_action")?,
        injected_decline: context.generator.happens(context.decline_share),
    })
}

fn page(params: &mut Params) -> Result<Page, ApiError> {
    let limit = params.take_integer("limit")?.unwrap_or(10);
    if limit == 0 || limit > PAGE_MAX as u64 {
        let message = format!("Invalid limit: {limit}; 1 to {PAGE_MAX}.");
        return Err(ApiError::invalid_integer("limit", message));
    }
    Ok(Page {
        limit: limit as usize,
        starting_after: params.take("starting_after"),
        created: created(params)?,
    })
}

/// Takes a time range such as `created[gte]=...`, or `created=...` for one second.
fn created(params: &mut Params) -> Result<RangeInclusive<u64>, ApiError> {
    if let Some(second) = params.take_integer("created")? {
        return Ok(second..=second);
    }
    let from = [
        params.take_integer("created[gte]")?,
        params
            .take_integer("created[gt]")?
            .map(|second| second.saturating_add(1)),
    ];
    let until = [
        params.take_integer("created[lte]")?,
        params
            .take_integer("created[lt]")?
            .map(|second| second.saturating_sub(1)),
    ];
    let from = from.into_iter().flatten().max().unwrap_or(0);
    let until = until.into_iter().flatten().min().unwrap_or(u64::MAX);
    Ok(from..=until)
}

/// A search function: provider, query, limit, and the latest time of creation.
type Search = fn(&Provider, &Query, usize, MonoTime) -> ApiResult;

fn search(search_objects: Search, mut params: Params, context: &Context<'_>) -> ApiResult {
    let query = params.require("query")?;
    let page = page(&mut params)?;
    params.finish()?;
    let query = Query::parse(&query)?;
    let lag = u64::try_from(context.search_lag.as_nanos()).unwrap_or(u64::MAX);
    let Some(visible_until) = context.now.mono.0.checked_sub(lag).map(MonoTime) else {
        return search_objects(context.provider, &query, 0, MonoTime(0));
    };
    search_objects(context.provider, &query, page.limit, visible_until)
}

/// Changes the faults that `params` names. Changes nothing if one value is invalid.
pub fn change_faults(faults: &mut Faults, mut params: Params) -> Result<(), ApiError> {
    let mut changed = faults.clone();
    for (name, range) in [
        ("delay_ms", &mut changed.delay_ms),
        ("confirm_delay_ms", &mut changed.confirm_delay_ms),
        ("reply_delay_ms", &mut changed.reply_delay_ms),
    ] {
        take_fault(&mut params, name, range, parse_range)?;
    }
    for (name, share) in [
        ("lose_reply_share", &mut changed.lose_reply_share),
        ("error_before_share", &mut changed.error_before_share),
        ("error_after_share", &mut changed.error_after_share),
        ("complete_late_share", &mut changed.complete_late_share),
        ("garble_share", &mut changed.garble_share),
        ("decline_share", &mut changed.decline_share),
    ] {
        take_fault(&mut params, name, share, parse_share)?;
    }
    for (name, number) in [
        ("lose_reply_every", &mut changed.lose_reply_every),
        ("complete_late_ms", &mut changed.complete_late_ms),
        ("refuse_search", &mut changed.refuse_search),
        ("rate", &mut changed.rate),
        ("retry_after_s", &mut changed.retry_after_s),
    ] {
        *number = params.take_integer(name)?.unwrap_or(*number);
    }
    take_fault(
        &mut params,
        "refuse_all",
        &mut changed.refuse_all,
        str::parse,
    )?;
    for (name, switch) in [
        ("stripe_limits", &mut changed.stripe_limits),
        ("ignore_keys", &mut changed.ignore_keys),
        ("forget_declines", &mut changed.forget_declines),
    ] {
        take_fault(&mut params, name, switch, |text| {
            let invalid = |_| format!("Invalid boolean: {text}");
            text.parse().map_err(invalid)
        })?;
    }
    params.finish()?;
    *faults = changed;
    Ok(())
}

/// Changes `fault` if `params` names it.
fn take_fault<T>(
    params: &mut Params,
    name: &str,
    fault: &mut T,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<(), ApiError> {
    if let Some(text) = params.take(name) {
        *fault = parse(&text).map_err(|message| ApiError::invalid_value(name, message))?;
    }
    Ok(())
}

pub fn faults_json(faults: &Faults) -> Value {
    let range = |range: &RangeInclusive<u64>| format!("{}..{}", range.start(), range.end());
    json!({
        "delay_ms": range(&faults.delay_ms), "reply_delay_ms": range(&faults.reply_delay_ms),
        "lose_reply_every": faults.lose_reply_every, "lose_reply_share": faults.lose_reply_share,
        "error_before_share": faults.error_before_share, "error_after_share": faults.error_after_share,
        "complete_late_share": faults.complete_late_share, "complete_late_ms": faults.complete_late_ms,
        "garble_share": faults.garble_share, "decline_share": faults.decline_share,
        "ignore_keys": faults.ignore_keys, "forget_declines": faults.forget_declines,
        "confirm_delay_ms": range(&faults.confirm_delay_ms), "stripe_limits": faults.stripe_limits,
        "rate": faults.rate, "refuse_all": faults.refuse_all.as_str(), "retry_after_s": faults.retry_after_s,
        "refuse_search": faults.refuse_search,
    })
}
