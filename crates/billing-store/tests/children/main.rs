//! Tests of the store that start child processes. A starting child briefly inherits the file locks
//! of other tests, so these do not share a process with the tests in `store/`.

#[path = "../common/mod.rs"]
mod common;
mod interrupted;
mod process;
