//! `billingd` and `billingctl` still have every command and flag of the last release.

use crate::shared::help::check_flags;

#[test]
fn every_released_command_and_flag_is_still_there() -> anyhow::Result<()> {
    check_flags(&["billingd", "billingctl"], "flags")
}
