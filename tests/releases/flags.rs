//! `billingd` and `billingctl` still have every released command and flag.

use crate::shared::{facts::Part, help::check_flags};

#[test]
fn every_released_command_and_flag_is_still_there() -> anyhow::Result<()> {
    check_flags(&["billingd", "billingctl"], Part::Product)
}
