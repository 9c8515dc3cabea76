//! Refuses fencing tokens that the cluster has not granted yet. A client that reads a token as a
//! double, as JavaScript does, rounds it, and its release would otherwise end nothing and succeed.
//!
//! This is checked before a command is proposed, and not in the ledger: nodes of all releases must
//! apply the same log entry in the same way.

use billing_core::{FencingToken, OutOfBounds};

/// Refuses `token` if it is above `granted`, the newest token that a client can have.
pub fn check(token: FencingToken, granted: FencingToken) -> Result<(), OutOfBounds> {
    if token > granted {
        return Err(OutOfBounds::new(
            "token",
            "one that AcquireLease returned, with all of its digits: a JavaScript number rounds it",
        ));
    }
    Ok(())
}
