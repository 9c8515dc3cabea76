//! Holds, hashes and loads records. Answers no request. The ledger uses the maps and digests for
//! its own records too.

pub mod cow;
pub mod digest;
pub(crate) mod ended;
pub mod load;
pub mod table;
