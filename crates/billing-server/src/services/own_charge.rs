//! OwnChargeService. Each call is one command of the ledger, which `commands.rs` translates.

use billing_proto::v1::own_charge_service_server::OwnChargeService;

use super::commands::command_calls;
use super::state::Services;

impl OwnChargeService for Services {
    command_calls! {
        begin(BeginRequest);
        finish(FinishRequest);
    }
}
