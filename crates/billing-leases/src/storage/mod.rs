//! Holds, hashes and loads records. Has no rule. The ledger uses the maps and digests for its own
//! records too.

pub mod cow;
pub mod digest;
pub mod table;
