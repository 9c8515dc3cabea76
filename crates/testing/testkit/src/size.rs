//! The two sizes of the tests. `make test` sets `TEST_SIZE=small`, and `make test-rest` sets
//! `TEST_SIZE=full`. Without the variable, random tests are small.

use std::env;

/// Returns `full` if `TEST_SIZE` is `full`, and otherwise `small`.
///
/// The Makefile's `test-rest` must name the calling test, or its full size never runs.
///
/// # Panics
///
/// If the variable has an unknown value.
pub fn by_size<T>(small: T, full: T) -> T {
    match env::var("TEST_SIZE").unwrap_or_default().as_str() {
        "" | "small" => small,
        "full" => full,
        other => panic!("TEST_SIZE must be small or full, not {other:?}"),
    }
}

/// Whether this run promises to need no tool, as `make test` does.
pub(crate) fn needs_no_tools() -> bool {
    env::var_os("TEST_SIZE").is_some_and(|size| size == "small")
}
