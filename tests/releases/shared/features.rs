//! Which released version has which feature.

pub use billing_testkit::harness::{RELEASES, Release};

/// The first number with files of facts. It has kept the flags and JSON fields of the one before.
pub const FACTS: u32 = 2;
/// The first number with the HTTP API, `billingctl dev` and bundles.
pub const HTTP_API: u32 = 3;
/// The first number with own charges.
pub const OWN_CHARGES: u32 = 6;
/// The first number with pending payments, later news and changes of an own invoice.
pub const OWN_LIVES: u32 = 7;
/// The first number of which a folder with a filled archive is recorded.
pub const ARCHIVE_FOLDER: u32 = 7;

/// The release whose programs must keep working.
pub fn last_release() -> &'static Release {
    &RELEASES[RELEASES.len() - 1]
}

/// The releases with this number or a higher one.
pub fn since(number: u32) -> impl Iterator<Item = &'static Release> {
    RELEASES
        .iter()
        .filter(move |release| release.number >= number)
}
