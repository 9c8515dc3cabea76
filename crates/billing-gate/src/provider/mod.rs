//! The payment providers. `interface.rs` has the trait. `stripe.rs`, `stripe_charges.rs` and
//! `keyed_http.rs` implement it.

mod amount;
mod declines;
mod interface;
mod keyed_fields;
mod keyed_http;
mod keyed_units;
mod params;
mod stripe;
mod stripe_books;
mod stripe_charges;
mod stripe_events;

use crate::profile::{Api, Profile, ProfileError};

pub(crate) use amount::UNCLEAR_UNITS;
pub use interface::{
    CallContext, DisputedCharge, Payment, PaymentState, PaymentsQuery, Provider, ProviderAnswer,
    ProviderCall, Refusal, RetryAdvice,
};
pub(crate) use interface::{bounded_detail, decline_code};
pub use params::{ChargeParams, is_by_key, unsent_fingerprint};
pub use stripe_events::{Event, LostDispute, PaymentChange, ReportedPayment};

/// Creates the provider for the profile's API. `name` is the profile's name, for errors.
pub fn for_profile(name: &str, profile: &Profile) -> Result<Box<dyn Provider>, ProfileError> {
    let api_version = profile.api_version.clone();
    Ok(match profile.api {
        Api::PaymentIntents => Box::new(stripe::PaymentIntents { api_version }),
        Api::Charges => Box::new(stripe_charges::Charges { api_version }),
        Api::KeyedHttp | Api::None => Box::new(keyed_http::KeyedHttp::new(name, profile)?),
    })
}
