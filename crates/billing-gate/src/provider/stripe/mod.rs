//! Everything that knows Stripe: its two APIs, its books, its webhooks and the form of its keys.
//! The rest of the gate reaches it through `Provider`.

mod amount;
mod api;
mod books;
mod charges;
mod declines;
mod details;
mod events;
mod intents;
mod key;
mod metadata;
#[cfg(test)]
mod recordings;
mod signature;
pub mod test_mode;

pub use amount::from_stripe as amount_from_stripe;
pub use api::hints;
pub use charges::Charges;
pub use details::{BadDetail, ChargeDetails};
pub use intents::PaymentIntents;
pub use metadata::{InvoiceKeys, MetadataKey};
pub use signature::BadSecrets;
