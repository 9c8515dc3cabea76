//! The fixed limits of a sandbox.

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
/// The most characters in a metadata key, as Stripe documents it.
pub const METADATA_KEY_LENGTH_MAX: usize = 40;
/// The most characters in a metadata value, as Stripe documents it.
pub const METADATA_VALUE_LENGTH_MAX: usize = 500;
/// The most characters in `statement_descriptor_suffix`, as Stripe documents it.
pub const SUFFIX_LENGTH_MAX: usize = 22;
/// The largest amount in minor units: eight digits, which Stripe accepts in any currency.
pub const AMOUNT_MAX: u64 = 99_999_999;
/// The most objects on one page of a list.
pub const PAGE_MAX: usize = 100;
/// The most clauses in a search, as Stripe documents it.
pub const CLAUSES_MAX: usize = 10;
