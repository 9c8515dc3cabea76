//! Lets a rule read and end its invoice's lease. The rules of leases are in the crate `billing-leases`.

pub(super) mod holders;
mod host;
