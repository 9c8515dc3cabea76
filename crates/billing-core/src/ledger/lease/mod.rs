//! Lets a rule read and end its invoice's lease. The rules of leases are in the crate `billing-leases`.

pub(super) mod holders;
mod host;

pub(super) use holders::{
    end_lease, end_lease_by_command, held_by_other, lease_refusal, lease_view,
};
