//! The payment providers. `interface.rs` has the trait, and each folder implements it for one
//! provider.

mod causes;
mod interface;
mod keyed_http;
mod method_use;
mod params;
mod stripe;

use crate::config::LookSettings;
use crate::profile::{Api, Profile, ProfileError};

pub(crate) use interface::{CUSTOMER_DELETED, bounded_detail, decline_code};
pub use interface::{
    CallContext, MoneyCall, Payment, PaymentState, PaymentsQuery, Provider, ProviderAnswer,
    ProviderCall, ProviderError, ProviderRead, ReadQuery, Refusal, ResponseHints, RetryAdvice,
    SafeCall,
};
pub use method_use::{MethodUse, UseResult};
pub use params::{ChargeKind, ChargeParams};
pub(crate) use stripe::is_charge_id;
pub use stripe::{
    ATTEMPT_METADATA_KEYS, BadDetail, BadSecrets, ChargeDetails, MetadataKey, MetadataKeys,
    amount_from_stripe, test_mode,
};

/// Creates the provider for the profile's API. `name` is the profile's name, for errors. `looks`
/// has further metadata keys that name an invoice. Fails if the API is not Stripe's and the
/// profile's table `http` is missing or invalid.
pub fn for_profile(
    name: &str,
    profile: &Profile,
    looks: Option<&LookSettings>,
) -> Result<Box<dyn Provider>, ProfileError> {
    Ok(match profile.api {
        Api::PaymentIntents | Api::Charges => Box::new(stripe::Stripe {
            has_intents: profile.api == Api::PaymentIntents,
            api_version: profile.api_version.clone(),
            keys: looks.map(invoice_keys).unwrap_or_default(),
        }),
        // A JSON API may copy Stripe's response headers, as the sandbox's does.
        Api::KeyedHttp | Api::None => {
            Box::new(keyed_http::KeyedHttp::new(name, profile, stripe::hints)?)
        }
    })
}

fn invoice_keys(looks: &LookSettings) -> stripe::InvoiceKeys {
    stripe::InvoiceKeys::new(looks.invoice_key.clone(), looks.instalment_keys.clone())
}
