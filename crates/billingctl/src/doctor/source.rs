//! The check of `billing.toml`. The cluster does not know that file, so the check reads it.

use billing_source::{ADD_STATE, Config, Error, NO_STATE};

use super::check::Check;

/// Warns if the file cannot be read, or cannot tell a void row from a paid one.
pub fn source_check(read: Result<Config, Error>) -> Check {
    match read {
        Ok(config) if config.tells_void_rows() => {
            Check::ok("source", "the file tells a void row from a paid one")
        }
        Ok(_) => Check::warn("source", NO_STATE, ADD_STATE),
        Err(error) => Check::warn("source", error.to_string(), "billingctl source check"),
    }
}
