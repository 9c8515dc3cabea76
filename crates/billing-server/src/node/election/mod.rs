//! Detects a failed leader or a lost quorum sooner than openraft does. See
//! docs/internals/elections.md.
//!
//! - `succession.rs` lets a follower campaign when its leader is gone. `probe.rs` finds out whether
//!   a quiet leader still runs.
//! - `silence.rs` stops the heartbeats of a leader that hears no quorum.
//! - `cut_off.rs` ends the open calls of a node that hears no quorum.

pub(super) mod cut_off;
pub(super) mod probe;
pub(super) mod silence;
pub(super) mod succession;
