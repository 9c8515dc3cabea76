//! The JSON of Begin and Finish, and its translation to and from gRPC messages. The doc comments of
//! the types and their fields are text of the OpenAPI file.

use billing_core::HolderId;
use billing_proto::v1::finish_request::{
    self, Charged, Declined, NotCharged, NotSent, Pending, Unknown,
};
use billing_proto::{Failure, v1};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::bodies::{check_ttl, invalid_field, parse_token};
use super::charge_state::ChargeState;
use super::numbers;
use super::problem::Problem;

/// Asks for the permission to charge an invoice.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BeginRequest {
    /// 1 to 128 bytes of visible text. One debt must always have the same id.
    #[schema(min_length = 1, max_length = 128, example = "inv-7")]
    invoice_id: String,
    /// The whole invoice, in the currency's minor unit, such as cents. An invoice of 0 is paid at once.
    #[schema(minimum = 0, example = 4_900)]
    total_minor: i64,
    /// The ISO 4217 code.
    #[schema(min_length = 3, max_length = 3, example = "EUR")]
    currency: String,
    /// Your id of the customer: 1 to 128 printable ASCII characters without spaces.
    #[schema(min_length = 1, max_length = 128, example = "cus_42")]
    customer_id: String,
    /// The amount that you will charge. It must be the amount due. Default: the total.
    #[schema(minimum = 1)]
    amount_minor: Option<i64>,
    /// In place of `amount_minor`: the total, less the transfers and credit notes that your own code
    /// has booked. The permission is for the amount due, if that is no more. Null is refused.
    #[schema(nullable = false)]
    #[serde(default, deserialize_with = "numbers::stated")]
    at_most_minor: Option<i64>,
    /// Names this process for people, who may have to check that it has stopped. With a `token`, the
    /// lease's holder counts instead.
    #[schema(min_length = 1, max_length = 128, example = "host-3/4711")]
    holder: String,
    /// A random UUID (version 4). Draw it just before the request, and never store it or derive it
    /// from the invoice.
    #[schema(
        pattern = "^[0-9a-fA-F]{8}-[0-9a-fA-F]{4}-4[0-9a-fA-F]{3}-[89abAB][0-9a-fA-F]{3}-[0-9a-fA-F]{12}$"
    )]
    request_id: String,
    /// True only if you have sent this `request_id` before, and have got no answer or status 503.
    /// Only such a request gets the same permission again, and only while it may still send. If it
    /// gets none, call `give-back`.
    repeat: Option<bool>,
    /// How long the lease lasts without a renewal. Default: 30 seconds.
    #[schema(minimum = 1_000, maximum = 300_000)]
    ttl_ms: Option<u64>,
    /// The token of a lease that you hold on the invoice. Default: the request takes the lease.
    #[schema(pattern = "^[1-9][0-9]{0,19}$")]
    token: Option<String>,
    /// How long a holder may wait before it sends its request. Default: one minute.
    #[schema(minimum = 1_000)]
    send_window_ms: Option<u64>,
    /// The longest time from sending until the provider's records show the charge. Default: five
    /// minutes. Required with `has_look_up`.
    #[schema(minimum = 1)]
    in_flight_ms: Option<u64>,
    /// Set it only if you send the permission's `key` or `reference` as an idempotency key: how long
    /// the provider promises to honour it. The next holder then continues an attempt whose outcome
    /// is unknown. Default: an attempt is sent once.
    #[schema(minimum = 0)]
    keys_honoured_ms: Option<i64>,
    /// You give the provider the permission's `reference`, and not its `key`. Only a caller with the
    /// same setting continues the attempt or looks it up.
    sends_reference: Option<bool>,
    /// You ask your provider whenever a state has a `look_up_ticket`, which it has before each
    /// permission.
    has_look_up: Option<bool>,
    /// A number that you raise with each change of the invoice. A higher one corrects the total, and
    /// also the customer and the currency while no money is recorded. A lower one gets no
    /// permission. Default: nothing is corrected.
    #[schema(minimum = 0)]
    version: Option<i64>,
    /// Your name for the payment provider. During its outage, the state is then `paused`, with a
    /// `wait_ms`. Only a caller with the same name continues an attempt, or ends it by `no_payment`.
    /// All callers without a name count as one provider.
    #[schema(min_length = 1, max_length = 64, example = "mollie")]
    provider: Option<String>,
}

/// The right to send one request to the provider.
#[derive(Serialize, ToSchema)]
pub struct Permission {
    /// Names the attempt. Give it to the provider too, so that you can find the payment by it.
    key: String,
    /// The fencing token of the lease, for `finish` and `renew`.
    #[schema(pattern = "^[1-9][0-9]{0,19}$")]
    token: String,
    /// The amount to charge.
    amount_minor: i64,
    /// The time left to send, counted from before you sent the request. After it, report
    /// `not_sent`.
    send_within_ms: u64,
    /// The time left of the lease, counted likewise.
    expires_in_ms: u64,
    /// An earlier holder may have sent the same key. Only with `keys_honoured_ms`.
    continued: bool,
    /// 20 capital letters and digits, derived from the key. With `sends_reference`, send it in place
    /// of the key.
    reference: String,
    /// The invoice. Give its id to the provider too, so that your look-up finds all its payments.
    invoice_id: String,
    /// The customer to charge.
    customer_id: String,
    /// The ISO 4217 code of the amount.
    currency: String,
}

/// Reports the outcome of an attempt. Fields of another outcome are ignored. Texts may have any
/// form, and are shortened where they must be.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FinishRequest {
    /// The key of the attempt.
    key: String,
    /// The token of your permission. Only the report of a look-up has none.
    #[schema(value_type = Option<String>, pattern = "^[1-9][0-9]{0,19}$")]
    token: Option<Value>,
    #[schema(inline)]
    outcome: Option<Outcome>,
    /// The code that has got the permission has returned this outcome, and sends nothing more. It
    /// proves nothing beside `unknown`, and `no_answer` implies it.
    function_ended: Option<bool>,
    /// With `charged`, `pending` and `declined`: the provider's id of the payment. Without it,
    /// `charged` gets one derived from the key, and `pending` counts as `unknown`.
    #[schema(value_type = Option<String>)]
    payment_id: Option<Value>,
    /// With `charged`: the amount that the provider took. Default: the amount of the permission.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::whole")]
    amount_minor: Option<i64>,
    /// With `charged` and `pending`: an ISO 4217 code. Default: the currency of the invoice.
    currency: Option<String>,
    /// With `pending`: the time until the payment's expected end. A person is asked three days
    /// after that, and after 21 days at the latest.
    #[serde(default, deserialize_with = "numbers::any")]
    expected_in_ms: Option<f64>,
    /// With `declined`: the provider's code, such as `insufficient_funds`.
    #[schema(value_type = Option<String>)]
    code: Option<Value>,
    /// With `declined` and `not_sent`: the wait before the next attempt. Default: a minute that
    /// doubles with each decline, or ten seconds after `not_sent`.
    #[serde(default, deserialize_with = "numbers::any")]
    retry_in_ms: Option<f64>,
    /// With `declined`: no further attempt follows, and the invoice needs a person.
    never: Option<bool>,
    /// With `not_sent`, `no_answer` and `unknown`: why. The audit log keeps it, so send no personal
    /// data and no secret.
    #[schema(value_type = Option<String>)]
    detail: Option<Value>,
    /// Required with `not_charged`: the `holder` of the state `outcome_unknown`. It confirms that
    /// this holder can send nothing any more, and had stopped at least the time in flight before
    /// your look-up.
    stopped_holder: Option<String>,
    /// Required with `not_charged`: where you have looked, for the audit log.
    #[schema(value_type = Option<String>)]
    evidence: Option<Value>,
}

/// `declined`: the provider has answered that it has not charged. `not_sent`: no request has left
/// your process. `not_charged`: a look-up has found no payment, after the state `outcome_unknown`
/// had come with a `wait_ms` of 0. `no_answer`: your HTTP library has made this very request, and it
/// is over without a result, such as a time-out, a broken connection or a status 5xx. `unknown`, the
/// default: anything else, so the request may still leave. `pending`: the provider has accepted the
/// payment, and decides later.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Charged,
    Declined,
    NotSent,
    Unknown,
    NotCharged,
    Pending,
    NoAnswer,
}

/// The report is recorded.
#[derive(Serialize, ToSchema)]
pub struct FinishResponse {
    /// What `begin` would answer now. It is never a permission.
    pub state: ChargeState,
}

/// Returns the 16 bytes of a UUID, unless it is plainly not random: another version than 4, which
/// comes from a name or a clock, or a padded number.
///
/// The bytes are not mixed with the invoice's id, so that the ledger refuses a constant id at its
/// second use.
fn random_uuid(text: &str) -> Option<[u8; 16]> {
    if !text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
        return None;
    }
    let digits = text.replace('-', "").to_ascii_lowercase();
    // `from_str_radix` would also accept a plus sign.
    if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let bytes = u128::from_str_radix(&digits, 16).ok()?.to_be_bytes();
    let is_version_4 = bytes[6] >> 4 == 4 && bytes[8] >> 6 == 0b10;
    // Fewer than one in a billion random ids have one digit in more than half of their places.
    let is_padded = digits
        .chars()
        .any(|digit| digits.matches(digit).count() > digits.len() / 2);
    (is_version_4 && !is_padded).then_some(bytes)
}

/// Reads the `request_id` of a Begin.
pub fn request_id(text: &str) -> Result<Vec<u8>, Problem> {
    random_uuid(text).map(Vec::from).ok_or_else(|| {
        Problem::invalid(
            "request_id must be a random UUID (version 4) that you draw for this request: \
             two processes with the same id could both charge",
        )
    })
}

/// Returns a wait for the gRPC message. A stated zero asks for the shortest wait, and not for the
/// default. A random wait has decimal places, and the cast saturates.
pub fn wait_ms(wait: Option<f64>) -> u64 {
    wait.map_or(0, |ms| (ms as u64).max(1))
}

/// Returns the value for the gRPC message, in which zero stands for the default. Refuses a stated
/// zero, because the caller does not mean the default.
pub fn zero_if_unset<T: Default + PartialEq>(field: &str, value: Option<T>) -> Result<T, Problem> {
    match value {
        Some(value) if value == T::default() => Err(invalid_field(field)),
        value => Ok(value.unwrap_or_default()),
    }
}

/// Returns a string as it is, and any other value as JSON.
pub fn text(value: Option<Value>) -> String {
    match value {
        None => String::new(),
        Some(Value::String(text)) => text,
        Some(other) => other.to_string(),
    }
}

/// Returns an intact string or a whole number as the id. Any other value, such as `true`, could be
/// the same for two payments, so the result is empty and the ledger derives an id.
pub fn payment_id(value: Option<Value>) -> String {
    match value {
        Some(Value::String(id)) if !id.contains(char::REPLACEMENT_CHARACTER) => id,
        Some(Value::Number(id)) if id.as_u64() > Some(0) => id.to_string(),
        // A library that knows only floating-point numbers writes 7000 as `7000.0`.
        Some(Value::Number(id)) => match numbers::whole(Value::Number(id)) {
            Ok(Some(id)) if id > 0 => id.to_string(),
            _ => String::new(),
        },
        _ => String::new(),
    }
}

/// Refuses an empty name, which would stand for none.
pub fn provider(name: Option<String>) -> Result<String, Problem> {
    if name.as_deref() == Some("") {
        return Err(invalid_field("provider"));
    }
    Ok(name.unwrap_or_default())
}

pub fn version(number: Option<i64>) -> Result<Option<u64>, Problem> {
    let version = number.map(u64::try_from).transpose();
    version.map_err(|_| invalid_field("version"))
}

impl TryFrom<BeginRequest> for v1::BeginRequest {
    type Error = Problem;

    fn try_from(request: BeginRequest) -> Result<Self, Problem> {
        let request_id = request_id(&request.request_id)?;
        // With a token, the service would not check this field.
        HolderId::new(&request.holder)
            .map_err(|why| Problem::of_charge(Failure::Rejected(why.into())))?;
        let mut begin = v1::BeginRequest {
            invoice_id: request.invoice_id,
            total_minor: request.total_minor,
            currency: request.currency,
            customer_id: request.customer_id,
            amount_minor: request.amount_minor,
            at_most_minor: request.at_most_minor,
            zero_total: request.total_minor == 0,
            holder: request.holder,
            request_id,
            repeat: request.repeat.unwrap_or(false),
            ttl_ms: request.ttl_ms.map_or(Ok(0), check_ttl)?,
            token: request.token.as_deref().map_or(Ok(0), parse_token)?,
            send_window_ms: zero_if_unset("send_window_ms", request.send_window_ms)?,
            in_flight_ms: zero_if_unset("in_flight_ms", request.in_flight_ms)?,
            keys_honoured_ms: u64::try_from(request.keys_honoured_ms.unwrap_or(0))
                .map_err(|_| invalid_field("keys_honoured_ms"))?,
            sends_reference: request.sends_reference.unwrap_or(false),
            has_look_up: request.has_look_up.unwrap_or(false),
            ..Default::default()
        };
        begin.provider = provider(request.provider)?;
        begin.version = version(request.version)?;
        Ok(begin)
    }
}

impl TryFrom<FinishRequest> for v1::FinishRequest {
    type Error = Problem;

    fn try_from(request: FinishRequest) -> Result<Self, Problem> {
        let retry_in_ms = wait_ms(request.retry_in_ms);
        let outcome = match request.outcome.unwrap_or(Outcome::Unknown) {
            Outcome::Charged => {
                let charged = Charged {
                    payment_id: payment_id(request.payment_id),
                    amount_minor: request.amount_minor,
                    currency: request.currency.unwrap_or_default(),
                };
                finish_request::Outcome::Charged(charged)
            }
            Outcome::Pending => {
                let pending = Pending {
                    payment_id: payment_id(request.payment_id),
                    expected_in_ms: wait_ms(request.expected_in_ms),
                    currency: request.currency.unwrap_or_default(),
                };
                finish_request::Outcome::Pending(pending)
            }
            Outcome::Declined => {
                let declined = Declined {
                    payment_id: text(request.payment_id),
                    code: text(request.code),
                    retry_in_ms,
                    never: request.never.unwrap_or(false),
                };
                finish_request::Outcome::Declined(declined)
            }
            Outcome::NotSent => {
                let not_sent = NotSent {
                    detail: text(request.detail),
                    retry_in_ms,
                };
                finish_request::Outcome::NotSent(not_sent)
            }
            Outcome::Unknown => {
                let unknown = Unknown {
                    detail: text(request.detail),
                };
                finish_request::Outcome::Unknown(unknown)
            }
            Outcome::NoAnswer => {
                let lost = finish_request::NoAnswer {
                    detail: text(request.detail),
                };
                finish_request::Outcome::NoAnswer(lost)
            }
            Outcome::NotCharged => {
                let found = NotCharged {
                    stopped_holder: request.stopped_holder.unwrap_or_default(),
                    evidence: text(request.evidence),
                };
                finish_request::Outcome::NotCharged(found)
            }
        };
        let mut finish = v1::FinishRequest {
            key: request.key,
            ..Default::default()
        };
        let is_payment = matches!(request.outcome, Some(Outcome::Charged | Outcome::Pending));
        finish.token = match request.token {
            Some(Value::String(token)) => parse_token(&token)?,
            // A library may have rounded the number to another holder's token. A payment needs none.
            Some(Value::Number(_)) if is_payment => 0,
            Some(_) => return Err(invalid_field("token")),
            None => 0,
        };
        finish.outcome = Some(outcome);
        finish.function_ended = request.function_ended.unwrap_or(false);
        Ok(finish)
    }
}

impl From<v1::Permission> for Permission {
    fn from(permission: v1::Permission) -> Permission {
        Permission {
            key: permission.key,
            token: permission.token.to_string(),
            amount_minor: permission.amount_minor,
            send_within_ms: permission.send_within_ms,
            expires_in_ms: permission.expires_in_ms,
            continued: permission.continued,
            reference: permission.reference,
            invoice_id: permission.invoice_id,
            customer_id: permission.customer_id,
            currency: permission.currency,
        }
    }
}
