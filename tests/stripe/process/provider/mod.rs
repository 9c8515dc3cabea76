//! Charge runs with real processes: through a provider written by others, through an HTTP proxy,
//! as a rehearsal, and against providers and keys that cannot be used. Also the check of a provider.

mod assumptions;
mod front;
mod https_proxy;
mod live;
mod other_provider;
mod rehearsal;
mod unusable;
