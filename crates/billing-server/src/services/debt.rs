//! DebtService. `commands.rs` translates the calls that are one command of the ledger.

use billing_proto::v1::debt_service_server::DebtService;
use billing_proto::{debt, v1};
use tonic::{Request, Response, Status};

use super::caller::{self, CLIENT};
use super::commands::command_calls;
use super::failures::out_of_bounds;
use super::preview::preview_change;
use super::state::Services;
use super::submission::Submission;

#[tonic::async_trait]
impl DebtService for Services {
    command_calls! {
        cancel_debt(CancelDebtRequest);
        hold_invoice(HoldInvoiceRequest);
        split_payment(SplitPaymentRequest);
        register_source(RegisterSourceRequest);
        retry_with_default_method(RetryWithDefaultMethodRequest);
    }

    async fn state_debts(
        &self,
        request: Request<v1::StateDebtsRequest>,
    ) -> Result<Response<v1::SubmitInvoicesResponse>, Status> {
        let caller = caller::Caller::new(request.extensions());
        let actor = caller.actor(CLIENT);
        let commands = debt::statements(request.into_inner())
            .map_err(out_of_bounds)?
            .map(|(id, debt)| (id, debt.map(|command| caller.if_unchanged(command))));
        let mut submission = Submission::default();
        submission
            .propose(&self.backend, &actor, commands.collect())
            .await?;
        Ok(Response::new(submission.answer))
    }

    async fn preview_change(
        &self,
        request: Request<v1::PreviewChangeRequest>,
    ) -> Result<Response<v1::PreviewChangeResponse>, Status> {
        let caller = caller::Caller::new(request.extensions());
        let response = preview_change(&self.backend, &caller, request.into_inner()).await?;
        Ok(Response::new(response))
    }
}
