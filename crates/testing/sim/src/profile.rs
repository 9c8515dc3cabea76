//! The payment providers of the simulation: the gate's *profile* of each (its description of the
//! provider's API, guarantees and time limits), and the sandbox settings that match it. The time
//! limits are much shorter than real ones.

use std::time::Duration;

use billing_gate::{Endpoint, GateConfig, Payer, Payers, Profile, SecretKey};
use billing_sandbox::{Faults, Settings};

use crate::random::SeededRandom;

/// The provider's machine.
pub const PROVIDER: &str = "provider";
pub const PROVIDER_PORT: u16 = 7301;
/// Where a provider in live mode serves test keys.
pub const TEST_MODE_PORT: u16 = 7302;
pub const DAY: Duration = Duration::from_hours(24);

/// Providers, by their protection against a double charge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provider {
    /// Single-use objects (PaymentIntents): safe under every fault and with any clock.
    Objects,
    /// Idempotency keys. A decline is stored under its key.
    StickyKeys,
    /// Idempotency keys. A decline is not stored, so a repeated request can succeed.
    LooseKeys,
    /// Keys are ignored, and charges cannot be looked up.
    Nothing,
    /// Idempotency keys through a JSON API that the profile describes. Declines are not stored, and
    /// a customer's earlier payments cannot be listed.
    JsonKeys,
}

/// The retry schedule for this code. Only a gate with a broken rule ends an attempt with it, and
/// the next attempt must come within the run.
const RETRIES: &str = "[simulated.retries]\nno_answer = [\"1s\"]\n";

/// The profile's description of the sandbox's JSON API.
const JSON_API: &str = r#"
[simulated.http]
charge = "/json/payments"
body = { amount = "{amount}", currency = "{currency}", source = "{payment_method}", invoice = "{invoice}" }
reference = "/id"
state = "/status"
succeeded = ["succeeded"]
working = ["processing"]
declined = ["failed"]
declined_status = [402]
decline_code = "/error/code"
decline_message = "/error/message"
final_codes = ["lost_card", "stolen_card"]
look_up = "/json/payments?key={idempotency_key}"
look_up_list = "/payments"
"#;

impl Provider {
    pub const ALL: [Provider; 5] = [
        Provider::Objects,
        Provider::StickyKeys,
        Provider::LooseKeys,
        Provider::Nothing,
        Provider::JsonKeys,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Provider::Objects => "objects",
            Provider::StickyKeys => "sticky-keys",
            Provider::LooseKeys => "loose-keys",
            Provider::Nothing => "nothing",
            Provider::JsonKeys => "json-keys",
        }
    }

    /// Whether the provider stores declines under their key, as the gate's terms say.
    pub fn sticky(self) -> bool {
        match self {
            Provider::Objects | Provider::StickyKeys => true,
            Provider::LooseKeys | Provider::Nothing | Provider::JsonKeys => false,
        }
    }

    fn keeps_keys(self) -> bool {
        self != Provider::Nothing
    }
}

/// The guarantees of one run. Properties check no more than these.
#[derive(Debug, Clone, Copy)]
pub struct Guarantees {
    /// At most one successful charge of an invoice.
    pub one_charge: bool,
    /// The provider stores declines under their key.
    pub sticky: bool,
    /// All clocks stay within the declared drift.
    pub clocks_keep_drift: bool,
    /// Little time passes between a gate's check and its send.
    pub sends_are_prompt: bool,
    /// A look-up without a result proves, after [`Guarantees::quiet_after_ms`], that nothing was
    /// charged.
    pub nothing_found_proves: bool,
    /// All attempts are own charges. Their holders may report after the end of their leases, and
    /// news and look-ups need no lease.
    pub own_charges: bool,
    pub valid_for: Duration,
    pub in_flight_max: Duration,
}

impl Guarantees {
    /// Time from BeginCharge until a look-up may count as evidence.
    pub fn quiet_after_ms(&self) -> u64 {
        u64::try_from((self.valid_for + self.in_flight_max).as_millis()).unwrap_or(u64::MAX)
    }
}

/// How long after BeginCharge a gate may send.
pub const VALID_FOR: Duration = Duration::from_secs(12);
/// The longest time from a send until the request takes effect.
pub const IN_FLIGHT_MAX: Duration = Duration::from_secs(6);
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
pub const KEY_RETENTION: Duration = Duration::from_secs(30);
/// A charge appears in search results after this time.
pub const SEARCH_LAG: Duration = Duration::from_secs(1);
/// The duration of a bank debit.
const PROCESSING: Duration = Duration::from_secs(4);

/// Customers and their payment methods. Some methods are declined, and one takes time.
pub const CUSTOMERS: [(&str, &str); 6] = [
    ("ana", "pm_card_visa"),
    ("ben", "pm_card_mastercard"),
    ("cleo", "pm_card_amex"),
    ("dora", "pm_card_visa_chargeDeclinedInsufficientFunds"),
    ("emil", "pm_card_visa_chargeDeclinedLostCard"),
    ("fred", "pm_usBankAccount"),
];

/// Draws a customer's name from [`CUSTOMERS`]. The first three, whose cards work, are the most
/// likely.
pub fn draw_customer(random: &SeededRandom) -> &'static str {
    let among = match random.below(3) {
        0 => &CUSTOMERS[..],
        _ => &CUSTOMERS[..3],
    };
    random.one_of(among).0
}

/// The customer's id at the provider. With it the gate can list earlier payments.
pub fn id_at_provider(customer: &str) -> String {
    format!("cus_{customer}")
}

/// The configuration of a gate, the library that sends charges, for this provider.
pub fn gate_config(provider: Provider) -> anyhow::Result<GateConfig> {
    let shown = |duration: Duration| format!("{}ms", duration.as_millis());
    let (api, objects, more) = match provider {
        Provider::Objects => ("payment_intents", true, ""),
        Provider::StickyKeys | Provider::LooseKeys | Provider::Nothing => ("charges", false, ""),
        Provider::JsonKeys => ("keyed_http", false, JSON_API),
    };
    let retention = if provider.keeps_keys() {
        KEY_RETENTION
    } else {
        Duration::ZERO
    };
    let table = format!(
        "[simulated]\nas_of = \"2026-11-26\"\nsources = []\napi = \"{api}\"\napi_version = \"2024-06-20\"\n\
         key_retention = \"{}\"\nsticky_declines = {}\nstored_errors = {keeps}\nsingle_use_object = {objects}\n\
         look_up = {keeps}\nlook_up_lag = \"{}\"\nin_flight_max = \"{}\"\nvalid_for = \"{}\"\ncancel = {objects}\n\
         request_timeout = \"{}\"\npending_every = \"3s\"\nlate_completion = false\n{RETRIES}{more}",
        shown(retention),
        provider.sticky(),
        shown(look_up_lag(provider)),
        shown(IN_FLIGHT_MAX),
        shown(VALID_FOR),
        shown(REQUEST_TIMEOUT),
        keeps = provider.keeps_keys(),
    );
    let listed = CUSTOMERS
        .iter()
        .map(|(customer, method)| {
            let payer = Payer {
                provider_customer: Some(id_at_provider(customer)),
                payment_method: (*method).to_owned(),
            };
            Ok((billing_core::CustomerId::new(customer)?, payer))
        })
        .collect::<anyhow::Result<_>>()?;
    Ok(GateConfig {
        provider: provider.name().to_owned(),
        profile: Profile::named("simulated", &table)?,
        endpoint: Endpoint::plain(&format!("{PROVIDER}:{PROVIDER_PORT}"))?,
        authority: None,
        live: false,
        rate: None,
        look_for_earlier_payments: true,
        account: "default".to_owned(),
        key: SecretKey::new("sk_test_simulated")?,
        payers: Payers::Listed(listed),
    })
}

/// What the properties may assume in a run with this provider.
pub fn guarantees(provider: Provider) -> Guarantees {
    Guarantees {
        one_charge: true,
        sticky: provider.sticky(),
        clocks_keep_drift: true,
        sends_are_prompt: provider != Provider::Objects,
        nothing_found_proves: true,
        own_charges: false,
        valid_for: VALID_FOR,
        in_flight_max: IN_FLIGHT_MAX,
    }
}

/// The sandbox settings that imitate this kind of provider, with short delays. A run adds other
/// faults later.
pub fn sandbox(provider: Provider, seed: u64) -> Settings {
    let faults = Faults {
        delay_ms: 1..=40,
        reply_delay_ms: 0..=40,
        ignore_keys: !provider.keeps_keys(),
        forget_declines: !provider.sticky(),
        ..Faults::default()
    };
    Settings {
        faults,
        key_retention: KEY_RETENTION,
        processing: PROCESSING,
        search_lag: look_up_lag(provider),
        seed,
        ..Settings::default()
    }
}

/// The sandbox settings for Stripe in live mode: it keeps keys for a day, and a bank debit takes
/// four days.
pub fn live_sandbox(seed: u64) -> Settings {
    Settings {
        key_retention: DAY,
        processing: 4 * DAY,
        search_lag: SEARCH_LAG,
        live: true,
        ..sandbox(Provider::Objects, seed)
    }
}

/// Only searches lag; retrieving an object by its id does not.
fn look_up_lag(provider: Provider) -> Duration {
    match provider {
        Provider::StickyKeys | Provider::LooseKeys | Provider::JsonKeys => SEARCH_LAG,
        Provider::Objects | Provider::Nothing => Duration::ZERO,
    }
}
