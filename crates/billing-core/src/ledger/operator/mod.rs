//! A person's decisions that concern both a worker's invoice and an own one. Those that are only about
//! money are in `money/`.

mod decisions;
mod resolve;

pub(super) use decisions::{check_failed_refunds, check_late_return, force_release};
pub(super) use resolve::{resolve_charge, resolve_on};
