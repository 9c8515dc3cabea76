//! OwnChargeService. Each call is one command of the ledger, which `commands.rs` translates.

use billing_proto::v1::own_charge_service_server::OwnChargeService;

use super::backend::Backend;
use super::commands::command_calls;

pub struct OwnCharges(pub Backend);

impl OwnChargeService for OwnCharges {
    command_calls! {
        begin(BeginRequest);
        finish(FinishRequest);
    }
}
