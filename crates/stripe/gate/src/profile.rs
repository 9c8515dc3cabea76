//! Provider profiles: a TOML table that says what each payment provider guarantees. Refuses a
//! profile whose fields contradict each other. `profiles.toml` explains every field.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_types::limits::{KEY_RETENTION_MS_MAX, PENDING_MS_MAX};
use billing_types::{RetryInMs, RetryWaits};
use serde::Deserialize;

use crate::pace::Rates;

/// The built-in profiles.
pub const SHIPPED: &str = include_str!("../profiles.toml");

/// The provider's API. Never give an existing profile another one: the gate would neither continue
/// nor find the attempts that it began through the old API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Api {
    /// No provider. An operator charges by hand and records the payments in the ledger.
    None,
    /// Stripe's PaymentIntents, which are single-use objects.
    PaymentIntents,
    /// Stripe's older Charges, without objects.
    Charges,
    /// A JSON API with an idempotency header. The profile's table `http` describes it.
    KeyedHttp,
}

/// One provider's guarantees and limits.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    pub as_of: String,
    pub sources: Vec<String>,
    pub api: Api,
    pub api_version: String,
    #[serde(deserialize_with = "duration")]
    pub key_retention: Duration,
    /// The provider repeats a decline for the same idempotency key.
    pub sticky_declines: bool,
    /// The provider repeats a status 500 for the same idempotency key.
    pub stored_errors: bool,
    pub single_use_object: bool,
    pub look_up: bool,
    #[serde(deserialize_with = "duration")]
    pub look_up_lag: Duration,
    /// The longest time from a request until a look-up shows its effect.
    #[serde(deserialize_with = "duration")]
    pub in_flight_max: Duration,
    /// How long the gate may send requests with one idempotency key.
    #[serde(deserialize_with = "duration")]
    pub valid_for: Duration,
    pub cancel: bool,
    #[serde(deserialize_with = "duration")]
    pub request_timeout: Duration,
    /// How often the gate looks up a payment that the provider still processes.
    #[serde(deserialize_with = "duration")]
    pub pending_every: Duration,
    /// The largest amount that the operator allows, in the provider's own unit.
    amount_max: Option<u64>,
    /// The provider may carry out a charge after it answered 5xx. None: true, except with
    /// single-use objects.
    pub late_completion: Option<bool>,
    /// Requests per second in live mode. None: no limit.
    pub rate_live: Option<u32>,
    /// Requests per second in test mode. None: no limit.
    pub rate_test: Option<u32>,
    /// Requests per second to each operation of the API. None: no limit.
    pub rate_each_operation: Option<u32>,
    /// When a declined charge is tried again.
    #[serde(default)]
    pub retries: Retries,
    /// Only with `api = "keyed_http"`.
    pub http: Option<KeyedHttpApi>,
}

/// Describes a JSON API: the table `[NAME.http]` of a profile. `reference`, `state`, `amount`,
/// `currency`, `invoice`, `key`, `decline_code`, `decline_message` and `look_up_list` are JSON
/// pointers into responses, such as `/data/id`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyedHttpApi {
    /// The `Authorization` header. `{key}` is replaced by the secret key.
    #[serde(default = "bearer")]
    pub authorization: String,
    #[serde(default = "idempotency_key")]
    pub idempotency_header: String,
    /// The path of the POST that charges.
    pub charge: String,
    /// The JSON body of that POST. `{invoice}`, `{customer}`, `{provider_customer}`,
    /// `{payment_method}`, `{currency}` and `{idempotency_key}` are replaced inside strings. The
    /// string `"{amount}"` becomes the number.
    pub body: serde_json::Value,
    /// The provider's decimals, for currencies in which they may differ from ISO 4217.
    #[serde(default)]
    pub decimals: BTreeMap<String, u32>,
    /// The URL of the provider's test system, at which no key moves real money.
    pub test_url: Option<String>,
    /// The payment's id.
    pub reference: String,
    /// The payment's amount, as a whole number in the provider's unit. Without this or one of the
    /// next three fields, the gate compares the field that `body` uses, if the response has it.
    /// Empty: it compares nothing.
    pub amount: Option<String>,
    pub currency: Option<String>,
    /// Where the payment repeats `{invoice}`.
    pub invoice: Option<String>,
    /// Where the payment repeats `{idempotency_key}`.
    pub key: Option<String>,
    /// The payment's state. The next three fields list the provider's words for it.
    pub state: String,
    pub succeeded: Vec<String>,
    #[serde(default)]
    pub working: Vec<String>,
    #[serde(default)]
    pub declined: Vec<String>,
    /// HTTP statuses that mean: declined, and no money moved.
    #[serde(default)]
    pub declined_status: Vec<u16>,
    #[serde(default)]
    pub decline_code: String,
    #[serde(default)]
    pub decline_message: String,
    /// Decline codes after which the charge is not tried again.
    #[serde(default)]
    pub final_codes: Vec<String>,
    /// The path of a GET that returns the payments made with `{idempotency_key}` and no others.
    pub look_up: Option<String>,
    /// The list of payments in that response. Empty: the response is the payment itself, or 404.
    /// A 404 counts only with a JSON object that has `decline_code`, or else `decline_message`, if
    /// the profile names one.
    #[serde(default)]
    pub look_up_list: String,
}

fn bearer() -> String {
    "Bearer {key}".to_owned()
}

fn idempotency_key() -> String {
    "Idempotency-Key".to_owned()
}

/// Waits after the first, second, third ... failed attempt, by decline code. One more failure after
/// the last wait makes the invoice FAILED.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Retries(BTreeMap<String, Waits>);

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Vec<String>")]
struct Waits(RetryWaits);

impl TryFrom<Vec<String>> for Waits {
    type Error = String;

    fn try_from(spans: Vec<String>) -> Result<Waits, String> {
        let waits = spans
            .iter()
            .map(|span| {
                let span =
                    humantime::parse_duration(span).map_err(|error| format!("{span}: {error}"))?;
                let ms = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
                RetryInMs::new(ms).map_err(|error| error.to_string())
            })
            .collect::<Result<Vec<_>, String>>()?;
        RetryWaits::new(waits)
            .map(Waits)
            .map_err(|error| error.to_string())
    }
}

/// The `amount_max` of every profile in billingd 0.1, which operators' copies still contain. The
/// gate ignores it, because it refuses ordinary amounts in rupiah and forint.
const AMOUNT_MAX_ONCE_SHIPPED: u64 = 99_999_999;

/// The schedule for decline codes without a schedule of their own.
const ANY_CODE: &str = "default";

impl Default for Retries {
    /// Eight attempts over two weeks, for profiles of an earlier release, which have no schedule.
    fn default() -> Retries {
        let days = [1, 1, 2, 2, 2, 3, 3].map(|days| format!("{days}d"));
        let waits =
            Waits::try_from(days.to_vec()).expect("seven waits of days are within the bounds");
        Retries(BTreeMap::from([(ANY_CODE.to_owned(), waits)]))
    }
}

impl Retries {
    /// Returns the waits between the retries after a decline with this code. Falls back on the
    /// profile's schedule `default`, and then on the built-in one.
    #[must_use]
    pub fn after(&self, code: &str) -> RetryWaits {
        let waits = self.0.get(code).or_else(|| self.0.get(ANY_CODE));
        waits.map_or_else(
            || Retries::default().after(ANY_CODE),
            |waits| waits.0.clone(),
        )
    }
}

fn duration<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(from)?;
    humantime::parse_duration(&text).map_err(serde::de::Error::custom)
}

/// Why a profile was refused.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("cannot read the provider profiles: {0}")]
    Malformed(#[from] toml::de::Error),
    #[error("no provider profile is called `{name}`; known profiles: {known}")]
    Unknown { name: String, known: String },
    #[error("provider profile `{name}`: {what}")]
    Contradiction { name: String, what: String },
}

impl Profile {
    /// Parses the TOML text `table`, and returns its profile `name`. Fails if that profile's fields
    /// contradict each other.
    pub fn named(name: &str, table: &str) -> Result<Profile, ProfileError> {
        let mut profiles: BTreeMap<String, Profile> = toml::from_str(table)?;
        let Some(profile) = profiles.remove(name) else {
            let known = profiles.into_keys().collect::<Vec<_>>().join(", ");
            return Err(ProfileError::Unknown {
                name: name.to_owned(),
                known,
            });
        };
        profile.check(name)?;
        Ok(profile)
    }

    /// Whether the provider remembers idempotency keys. If not, it carries out every request that
    /// it gets, so the gate sends one at most.
    pub fn keeps_keys(&self) -> bool {
        !self.key_retention.is_zero()
    }

    /// Returns the largest amount that the operator allows, if there is one. It is in the
    /// provider's unit. Ignores `AMOUNT_MAX_ONCE_SHIPPED`, an old default. The provider enforces
    /// its own limits itself.
    pub fn amount_max(&self) -> Option<u64> {
        self.amount_max
            .filter(|max| *max != AMOUNT_MAX_ONCE_SHIPPED)
    }

    /// Whether a look-up without a result proves that nothing was charged, provided that no request
    /// can still be on its way. It does if the provider has a look-up, and never completes a charge
    /// after a 5xx. See `late_completion`.
    pub fn nothing_found_proves(&self) -> bool {
        self.look_up && !self.late_completion.unwrap_or(!self.single_use_object)
    }

    /// Returns the provider's rate limits in live or in test mode. A missing limit is infinite.
    pub fn rates(&self, live: bool) -> Rates {
        let rate = |limit: Option<u32>| limit.map_or(f64::INFINITY, f64::from);
        Rates {
            all: rate(if live { self.rate_live } else { self.rate_test }),
            each_operation: rate(self.rate_each_operation),
        }
    }

    /// Fails if the profile's fields contradict each other, or if a time exceeds the ledger's
    /// limit. `name` is the profile's name, for the error.
    pub(crate) fn check(&self, name: &str) -> Result<(), ProfileError> {
        let contradiction = |what: String| ProfileError::Contradiction {
            name: name.to_owned(),
            what,
        };
        let shown = humantime::format_duration;
        if self.single_use_object != (self.api == Api::PaymentIntents) {
            return Err(contradiction(
                "single_use_object must be true with api payment_intents, and only with it"
                    .to_owned(),
            ));
        }
        if self.http.is_some() != (self.api == Api::KeyedHttp) {
            return Err(contradiction(
                "api keyed_http needs the table http, and no other api has one".to_owned(),
            ));
        }
        if self.cancel && !self.single_use_object {
            return Err(contradiction(
                "cancel needs single_use_object, because only an object can be cancelled"
                    .to_owned(),
            ));
        }
        if !self.keeps_keys() && (self.sticky_declines || self.stored_errors) {
            return Err(contradiction(
                "key_retention 0s contradicts sticky_declines and stored_errors".to_owned(),
            ));
        }
        // A request that arrives after the provider forgot its key charges a second time. Without
        // kept keys the gate never sends a second request.
        if self.keeps_keys()
            && self.valid_for.saturating_add(self.in_flight_max) >= self.key_retention
        {
            return Err(contradiction(format!(
                "valid_for {} and in_flight_max {} together must stay below key_retention {}",
                shown(self.valid_for),
                shown(self.in_flight_max),
                shown(self.key_retention)
            )));
        }
        // The ledger distrusts stored declines for twice this time after a restore. By then the
        // provider must have forgotten every key of the lost log.
        let retention_max = Duration::from_millis(KEY_RETENTION_MS_MAX);
        if self.sticky_declines && !self.single_use_object && self.key_retention > retention_max {
            return Err(contradiction(format!(
                "key_retention {} must be at most {} with sticky_declines",
                shown(self.key_retention),
                shown(retention_max)
            )));
        }
        if self.request_timeout.saturating_add(self.look_up_lag) > self.in_flight_max {
            return Err(contradiction(format!(
                "in_flight_max {} must cover request_timeout {} and look_up_lag {}",
                shown(self.in_flight_max),
                shown(self.request_timeout),
                shown(self.look_up_lag)
            )));
        }
        // The ledger refuses a longer wait, so the gate could not report a pending payment.
        let pending_max = Duration::from_millis(PENDING_MS_MAX);
        if self.pending_every > pending_max {
            return Err(contradiction(format!(
                "pending_every {} must be at most {}",
                shown(self.pending_every),
                shown(pending_max)
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shipped_profile_is_consistent() {
        for (name, api, single_use_object) in [
            ("stripe", Api::PaymentIntents, true),
            ("stripe-charges", Api::Charges, false),
            ("manual", Api::None, false),
        ] {
            let profile = Profile::named(name, SHIPPED).expect(name);
            assert!(!profile.as_of.is_empty());
            assert_eq!(
                (profile.api, profile.single_use_object),
                (api, single_use_object),
                "{name}"
            );
        }
    }

    #[test]
    fn a_profile_without_keys_is_taken_when_it_promises_nothing_that_needs_them() {
        type Change = fn(&mut Profile);
        let changes: [(Change, &str); 6] = [
            (|_| {}, ""),
            (|profile| profile.sticky_declines = true, "key_retention 0s"),
            (|profile| profile.stored_errors = true, "key_retention 0s"),
            (
                |profile| {
                    profile.sticky_declines = true;
                    profile.key_retention = Duration::from_hours(31 * 24);
                },
                "sticky_declines",
            ),
            (
                |profile| profile.single_use_object = true,
                "payment_intents",
            ),
            (|profile| profile.cancel = true, "cancel"),
        ];
        for (change, refused) in changes {
            let mut profile = Profile::named("stripe-charges", SHIPPED).expect("shipped");
            profile.key_retention = Duration::ZERO;
            profile.sticky_declines = false;
            profile.stored_errors = false;
            change(&mut profile);
            let said = match profile.check("keyless") {
                Ok(()) => String::new(),
                Err(error) => error.to_string(),
            };
            assert!(
                said.contains(refused) && said.is_empty() == refused.is_empty(),
                "`{said}`, not `{refused}`"
            );
        }
    }

    #[test]
    fn an_operators_own_maximum_counts_and_the_one_that_was_shipped_does_not() {
        for (written, counts) in [
            ("", None),
            ("amount_max = 99999999", None),
            ("amount_max = 50000", Some(50_000)),
        ] {
            let table =
                SHIPPED.replace("[stripe.retries]", &format!("{written}\n[stripe.retries]"));
            let profile = Profile::named("stripe", &table).expect("a profile");
            assert_eq!(profile.amount_max(), counts, "{written}");
        }
    }

    #[test]
    fn a_profile_that_outlives_the_providers_memory_is_refused() {
        let refusal = |field: &str, shipped: &str, changed: &str| {
            let [from, to] = [shipped, changed].map(|time| format!("{field} = \"{time}\""));
            let refused = Profile::named("stripe", &SHIPPED.replace(&from, &to));
            refused.expect_err(field).to_string()
        };
        assert!(refusal("valid_for", "30m", "24h").contains("must stay below key_retention"));
        assert!(refusal("request_timeout", "80s", "11m").contains("must cover"));
        assert!(refusal("pending_every", "1h", "31d").contains("pending_every"));
        // No sum of times overflows.
        refusal("in_flight_max", "10m", "18446744073709551615s");
        let typo = SHIPPED.replace("look_up_lag", "lookup_lag");
        assert!(matches!(
            Profile::named("stripe", &typo),
            Err(ProfileError::Malformed(_))
        ));
        let missing = Profile::named("adyen", SHIPPED)
            .expect_err("not there")
            .to_string();
        assert!(missing.contains("manual, stripe"), "{missing}");
    }
}
