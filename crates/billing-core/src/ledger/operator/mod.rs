//! A person's decisions that concern both a worker's invoice and an own one. Those that are only about
//! money are in `money/`.

pub(super) mod decisions;
pub(super) mod resolve;
