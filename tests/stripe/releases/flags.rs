//! The worker and the sandbox still have every command and flag of the last release.

use crate::shared::help::check_flags;

#[test]
fn every_released_flag_of_the_worker_and_the_sandbox_is_still_there() -> anyhow::Result<()> {
    check_flags(&["billing-worker", "billing-sandbox"], "worker-flags")
}
