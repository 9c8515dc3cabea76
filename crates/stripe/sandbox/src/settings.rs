//! The settings of a sandbox.

use std::path::PathBuf;
use std::time::Duration;

use crate::amounts::Limits;
use crate::auth::RequiredKey;
use crate::defects::Defect;
use crate::faults::Faults;
use crate::tls::Tls;
use crate::unknown_payers::CreatePayers;

/// The default retention of idempotency keys. Stripe deletes keys that are at least 24 hours old.
pub const KEY_RETENTION_DEFAULT: Duration = Duration::from_hours(24);

/// Settings of a sandbox. `Default` is a provider without faults and without a journal.
#[derive(Clone, Debug)]
pub struct Settings {
    pub faults: Faults,
    pub defect: Option<Defect>,
    /// How long an idempotency key and its response are stored.
    pub key_retention: Duration,
    /// How long a bank debit stays `processing` before it succeeds or fails.
    pub processing: Duration,
    /// How long search does not find a new PaymentIntent or charge. Retrieving and listing always
    /// find it.
    pub search_lag: Duration,
    pub amount_limits: Limits,
    /// Seed of ids and random faults. The same requests in the same order get the same responses.
    pub seed: u64,
    /// File to which each new or changed charge is appended as one line of JSON. `None`: the books
    /// are only in memory.
    pub journal: Option<PathBuf>,
    /// File in which the provider's objects outlast the process. `None`: they are only in memory.
    pub state_file: Option<PathBuf>,
    /// The certificate for HTTPS. `None`: plain HTTP.
    pub tls: Option<Tls>,
    /// Accept `sk_live_` and `rk_live_` keys, too. Needs `tls`. No real money moves.
    pub live: bool,
    /// The key that every request over a connection needs, also under `/_config/`. `None`: the API
    /// takes any test key, and `/_config/` needs none.
    pub required_key: Option<RequiredKey>,
    pub create_payers: CreatePayers,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            faults: Faults::default(),
            defect: None,
            key_retention: KEY_RETENTION_DEFAULT,
            processing: Duration::from_secs(2),
            search_lag: Duration::ZERO,
            amount_limits: Limits::AtLeast(1),
            seed: 0,
            journal: None,
            state_file: None,
            tls: None,
            live: false,
            required_key: None,
            create_payers: CreatePayers::None,
        }
    }
}
