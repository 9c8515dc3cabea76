//! Names every public item of the released API of `billing-gate`, as `tests/releases/rust_items/`
//! does for the client. Never change a line; only add what a release has added.

#![allow(
    dead_code,
    deprecated,
    clippy::init_numbered_fields,
    reason = "the code is only compiled, and one syntax covers all kinds of fields"
)]

mod gate;

use crate::shared::rust_macros::{any, sendable};
