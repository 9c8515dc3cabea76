//! ChargeService. Every call is one command of the ledger, which `commands.rs` translates.

use billing_proto::v1::charge_service_server::ChargeService;

use super::commands::command_calls;
use super::state::Services;

impl ChargeService for Services {
    command_calls! {
        begin_charge(BeginChargeRequest);
        attach_provider_object(AttachProviderObjectRequest);
        settle_charge(SettleChargeRequest);
        resolve_charge(ResolveChargeRequest);
        strike_payment(StrikePaymentRequest);
        forget_provider_object(ForgetProviderObjectRequest);
    }
}
