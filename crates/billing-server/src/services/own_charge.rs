//! OwnChargeService and OwnPaymentService. Each call is one command of the ledger, which
//! `commands.rs` translates.

use billing_proto::v1::own_charge_service_server::OwnChargeService;
use billing_proto::v1::own_payment_service_server::OwnPaymentService;

use super::commands::command_calls;
use super::state::Services;

impl OwnChargeService for Services {
    command_calls! {
        begin(BeginRequest);
        finish(FinishRequest);
    }
}

impl OwnPaymentService for Services {
    command_calls! {
        report_payment(ReportPaymentRequest);
        answer_look_up(AnswerLookUpRequest);
        give_back(GiveBackRequest);
        resolve_by_export(ResolveByExportRequest);
    }
}
