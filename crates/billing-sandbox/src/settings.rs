//! The settings of a sandbox, and all its limits.

use std::path::PathBuf;
use std::time::Duration;

use crate::faults::Faults;
use crate::tls::Tls;
use crate::unknown_payers::CreatePayers;

/// The most open connections. Further ones wait in the kernel's backlog.
pub const CONNECTIONS_MAX: usize = 4_096;
/// The most requests that are executed at the same time, including those whose clients have
/// disconnected. Further requests get a 429 and are not executed.
pub const IN_FLIGHT_MAX: usize = 4_096;
/// The most bytes in a request body. Larger requests get a 413.
pub const BODY_BYTES_MAX: usize = 64 * 1024;
/// The most characters in an Idempotency-Key, as Stripe documents it.
pub const KEY_LENGTH_MAX: usize = 255;
/// The most pairs in an object's metadata, as Stripe documents it.
pub const METADATA_PAIRS_MAX: usize = 50;
/// The largest amount in minor units: eight digits, which Stripe accepts in any currency.
pub const AMOUNT_MAX: u64 = 99_999_999;
/// The most objects on one page of a list.
pub const PAGE_MAX: usize = 100;

/// The default retention of idempotency keys. Stripe deletes keys that are at least 24 hours old.
pub const KEY_RETENTION_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);

/// Settings of a sandbox. `Default` is a provider without faults and without a journal.
#[derive(Clone, Debug)]
pub struct Settings {
    pub faults: Faults,
    /// How long an idempotency key and its response are stored.
    pub key_retention: Duration,
    /// How long a bank debit stays `processing` before it succeeds or fails.
    pub processing: Duration,
    /// How long search does not find a new PaymentIntent or charge. Retrieving and listing always
    /// find it.
    pub search_lag: Duration,
    /// The smallest accepted amount, in minor units.
    pub amount_min: u64,
    /// Use Stripe's limits for each currency instead of `amount_min` and `AMOUNT_MAX`.
    pub stripe_amounts: bool,
    /// Seed of ids and random faults. The same requests in the same order get the same responses.
    pub seed: u64,
    /// File to which each new or changed charge is appended as one line of JSON. `None`: the books
    /// are only in memory.
    pub journal: Option<PathBuf>,
    /// The certificate for HTTPS. `None`: plain HTTP.
    pub tls: Option<Tls>,
    /// Accept `sk_live_` and `rk_live_` keys, too. Needs `tls`. No real money moves.
    pub live: bool,
    pub create_payers: CreatePayers,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            faults: Faults::default(),
            key_retention: KEY_RETENTION_DEFAULT,
            processing: Duration::from_secs(2),
            search_lag: Duration::ZERO,
            amount_min: 1,
            stripe_amounts: false,
            seed: 0,
            journal: None,
            tls: None,
            live: false,
            create_payers: CreatePayers::None,
        }
    }
}
