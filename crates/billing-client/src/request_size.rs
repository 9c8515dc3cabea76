//! Refuses a request that is too large for any node. A node fails such a call without a refusal, so
//! the client would repeat it until its deadline. On a shared stream, all other requests would fail
//! with it.

use billing_proto::Failure;
use billing_types::OutOfBounds;

/// The largest message that a node accepts.
const MESSAGE_BYTES_MAX: usize = 512 << 10;
/// Room for what a shared stream adds to a request, and for the fields that a repeat changes.
const ADDED_BYTES_MAX: usize = 32;

/// Refuses a request whose encoding has this many bytes, as the ledger refuses an id that is too long.
pub(crate) fn check_size(bytes: usize) -> Result<(), Failure> {
    if bytes > MESSAGE_BYTES_MAX - ADDED_BYTES_MAX {
        let large = OutOfBounds::new("request", "under 512 KiB: an id or a text is too long");
        return Err(Failure::Rejected(large.into()));
    }
    Ok(())
}
