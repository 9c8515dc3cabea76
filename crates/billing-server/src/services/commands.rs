//! Every request that is one command of the ledger, once: how it becomes the command, and how the
//! reply becomes its response. Calls of their own, batches and the Pipeline all go through this
//! table. To add a command, add its entry here, its method to the `command_calls` of the service,
//! and its message to `pipeline.rs` if the Pipeline carries it.

use billing_core::finding::{EndFinding, Finding};
use billing_core::limits::ALL_PROVIDERS;
use billing_core::{
    Act, AllowCharges, AttachProviderObject, BeginCharge, BeginPayment, CancelDebt, CancelInvoice,
    ClaimInvoices, CloseSession, Command, Evidence, ForceRelease, ForgetObject, GiveBack,
    HoldInvoice, InvoiceStatus, KeepAlive, MarkInvoicePaid, OpenCustomerAttempt, OutOfBounds,
    OwnChargeState, PauseProvider, PostponeInvoice, ReleaseLease, RenewLease, Reply,
    ReportLostChange, ReportRepeat, ReportUnpaid, RequeueInvoice, ResolveByExport, ResolveCharge,
    RetryInvoice, RetryWithNewMethod, SettleCharge, SplitPayment, StrikePayment,
};
use billing_proto::{debt, own_charge, own_payment, request, status, v1};
use futures::future::BoxFuture;
use tonic::{Response, Status};

use super::caller::{CLIENT, OPERATOR};
use super::failures::wrong_reply;

/// A request that is one command of the ledger.
pub trait LedgerRequest: Sized {
    type Response;

    /// The name that the audit log gives the caller, beside its address.
    fn caller_name(&self) -> &str;

    /// `draw_id` draws an id where the client may leave that to the server.
    fn command(self, draw_id: &dyn Fn() -> [u8; 16]) -> Result<Command, OutOfBounds>;

    /// Fails only when the ledger sent a reply of the wrong kind.
    fn response(reply: Reply) -> Result<Self::Response, Status>;

    /// Returns what copies values of the request into its response.
    fn echo(&self) -> impl FnOnce(&mut Self::Response) + Send + use<Self> {
        |_| {}
    }
}

/// The answer to a call that is the request `R`.
pub type CommandCall<'a, R> =
    BoxFuture<'a, Result<Response<<R as LedgerRequest>::Response>, Status>>;

/// The methods of a gRPC service that are one command of the ledger, each with its request. Writes
/// them in the form that `#[tonic::async_trait]` gives a method, because that attribute does not
/// look into macros.
macro_rules! command_calls {
    ($($method:ident($request:ident);)*) => {$(
        fn $method<'service, 'call>(
            &'service self,
            request: tonic::Request<billing_proto::v1::$request>,
        ) -> $crate::services::commands::CommandCall<'call, billing_proto::v1::$request>
        where
            'service: 'call,
            Self: 'call,
        {
            Box::pin(self.backend.call(request))
        }
    )*};
}
pub(super) use command_calls;

/// An entry: request => response, name of the caller, command, reply of the ledger => response;
macro_rules! ledger_requests {
    ($($request:ident => $response:ident, $caller:expr, $command:expr, $reply:pat => $shown:expr;)*) => {$(
        impl LedgerRequest for v1::$request {
            type Response = v1::$response;

            fn caller_name(&self) -> &str {
                let name: fn(&Self) -> &str = $caller;
                name(self)
            }

            fn command(self, draw_id: &dyn Fn() -> [u8; 16]) -> Result<Command, OutOfBounds> {
                let read: fn(Self, &dyn Fn() -> [u8; 16]) -> Result<Command, OutOfBounds> = $command;
                read(self, draw_id)
            }

            fn response(reply: Reply) -> Result<Self::Response, Status> {
                match reply {
                    $reply => Ok($shown),
                    other => Err(wrong_reply(&other)),
                }
            }
        }
    )*};
}

ledger_requests! {
    OpenSessionRequest => OpenSessionResponse, |request| &request.holder,
        |request, draw_id| request::open_session(&request, draw_id()).map(Command::OpenSession),
        Reply::Session(session) => v1::OpenSessionResponse { session: Some(session.into()) };

    // The answer repeats the tag inside of the request, which the caller of `response` sets.
    KeepAliveRequest => KeepAliveResponse, |_| CLIENT,
        |request, _| KeepAlive::try_from(&request).map(Command::KeepAlive),
        Reply::Session(session) => v1::KeepAliveResponse {
            tag: 0,
            result: Some(v1::keep_alive_response::Result::Session(session.into())),
        };

    CloseSessionRequest => CloseSessionResponse, |_| CLIENT,
        |request, _| CloseSession::try_from(&request).map(Command::CloseSession),
        Reply::SessionClosed { was_open } => v1::CloseSessionResponse { was_open };

    AcquireLeaseRequest => AcquireLeaseResponse, acquirer,
        |request, draw_id| request::acquire_lease(&request, draw_id).map(Command::AcquireLease),
        Reply::Leased(leased) => leased.into();

    ReleaseLeaseRequest => ReleaseLeaseResponse, |_| CLIENT,
        |request, _| ReleaseLease::try_from(&request).map(Command::ReleaseLease),
        Reply::Released { was_current } => v1::ReleaseLeaseResponse { was_current };

    RenewLeaseRequest => RenewLeaseResponse, |_| CLIENT,
        |request, _| RenewLease::try_from(&request).map(Command::RenewLease),
        Reply::Renewed(lease) => v1::RenewLeaseResponse { lease: Some(lease.into()) };

    ClaimInvoicesRequest => ClaimInvoicesResponse, |_| CLIENT,
        |request, _| ClaimInvoices::try_from(&request).map(Command::ClaimInvoices),
        Reply::Claimed(claimed) => claimed.into();

    ClaimWorkRequest => ClaimInvoicesResponse, |_| CLIENT,
        |request, _| billing_proto::balance::claim_command(&request),
        Reply::Claimed(claimed) => claimed.into();

    RecordEntryRequest => RecordEntryResponse, recorder,
        |request, _| debt::entry_command(&request),
        Reply::Status { status } => status.into();

    CancelDebtRequest => CancelDebtResponse, |_| OPERATOR,
        |request, _| CancelDebt::try_from(request).map(Command::CancelDebt),
        Reply::Status { status } => status.into();

    HoldInvoiceRequest => HoldInvoiceResponse, |_| CLIENT,
        |request, _| HoldInvoice::try_from(request).map(Command::HoldInvoice),
        Reply::Status { status } => status.into();

    SplitPaymentRequest => SplitPaymentResponse, |_| OPERATOR,
        |request, _| SplitPayment::try_from(request).map(Command::SplitPayment),
        Reply::Status { status } => status.into();

    ActRequest => ActResponse, |_| OPERATOR,
        |request, _| Act::try_from(request).map(|act| Command::Act(Box::new(act))),
        Reply::Status { status } => status.into();

    ReportOnPaymentRequest => ReportOnPaymentResponse, |_| CLIENT,
        |request, _| billing_proto::journal::payment_report(request),
        Reply::Status { status } => status.into();

    ReportUnpaidRequest => ReportUnpaidResponse, |_| CLIENT,
        |request, _| ReportUnpaid::try_from(request).map(|report| Command::ReportUnpaid(Box::new(report))),
        Reply::Status { status } => status.into();

    RetryWithNewMethodRequest => RetryWithNewMethodResponse, |_| CLIENT,
        |request, _| RetryWithNewMethod::try_from(request).map(Command::RetryWithNewMethod),
        Reply::Status { status } => status.into();

    ReportFindingRequest => ReportFindingResponse, |_| CLIENT,
        |request, _| Finding::try_from(&request).map(|finding| Command::ReportFinding(Box::new(finding))),
        Reply::Done => v1::ReportFindingResponse::default();

    EndFindingRequest => EndFindingResponse, |_| CLIENT,
        |request, _| EndFinding::try_from(&request).map(|end| Command::EndFinding(Box::new(end))),
        Reply::Done => v1::EndFindingResponse::default();

    RegisterSourceRequest => RegisterSourceResponse, |_| CLIENT,
        |request, _| billing_proto::debt::register_command(request),
        Reply::Done => v1::RegisterSourceResponse::default();

    CancelInvoiceRequest => CancelInvoiceResponse, |_| OPERATOR,
        |request, _| CancelInvoice::try_from(&request).map(Command::CancelInvoice),
        Reply::Status { status } => v1::CancelInvoiceResponse { status: on_the_wire(status) };

    WithdrawInvoiceRequest => WithdrawInvoiceResponse, |_| OPERATOR,
        |request, _| CancelInvoice::try_from(&request).map(Command::WithdrawInvoice),
        Reply::Status { status } => v1::WithdrawInvoiceResponse { status: on_the_wire(status) };

    RequeueInvoiceRequest => RequeueInvoiceResponse, |_| OPERATOR,
        |request, _| RequeueInvoice::try_from(&request).map(Command::RequeueInvoice),
        Reply::Status { status } => v1::RequeueInvoiceResponse { status: on_the_wire(status) };

    RetryInvoiceRequest => RetryInvoiceResponse, |_| OPERATOR,
        |request, _| RetryInvoice::try_from(&request).map(Command::RetryInvoice),
        Reply::Status { status } => v1::RetryInvoiceResponse { status: on_the_wire(status) };

    RetryWithDefaultMethodRequest => RetryWithDefaultMethodResponse, |_| OPERATOR,
        |request, _| RetryInvoice::try_from(request).map(Command::RetryWithDefaultMethod),
        Reply::Status { status } => status.into();

    PostponeInvoiceRequest => PostponeInvoiceResponse, |_| CLIENT,
        |request, _| PostponeInvoice::try_from(&request).map(Command::PostponeInvoice),
        Reply::Status { status } => v1::PostponeInvoiceResponse { status: on_the_wire(status) };

    MarkInvoicePaidRequest => MarkInvoicePaidResponse, |_| OPERATOR,
        |request, _| MarkInvoicePaid::try_from(&request).map(Command::MarkInvoicePaid),
        Reply::Status { status } => v1::MarkInvoicePaidResponse { status: on_the_wire(status) };

    BeginChargeRequest => BeginChargeResponse, |_| CLIENT,
        |request, _| BeginCharge::try_from(request).map(Command::BeginCharge),
        Reply::Begun(attempt) => v1::BeginChargeResponse { attempt: Some((*attempt).into()) };

    BeginPaymentRequest => BeginChargeResponse, |_| CLIENT,
        |request, _| BeginPayment::try_from(request).map(Command::BeginPayment),
        Reply::Begun(attempt) => v1::BeginChargeResponse { attempt: Some((*attempt).into()) };

    FinishRequest => FinishResponse, |_| CLIENT,
        |request, _| own_charge::finish_command(&request),
        Reply::OwnChargeState(state) => (*state).into();

    ReportPaymentRequest => ChargeStateResponse, |request| if request.checked { OPERATOR } else { CLIENT },
        |request, _| own_payment::news_command(&request),
        Reply::OwnChargeState(state) => (*state).into();

    AnswerLookUpRequest => ChargeStateResponse, |_| CLIENT,
        |request, _| billing_proto::look_up::look_up_command(&request),
        Reply::OwnChargeState(state) => (*state).into();

    ResolveByExportRequest => ChargeStateResponse, |_| OPERATOR,
        |request, _| ResolveByExport::try_from(&request).map(|export| Command::ResolveByExport(Box::new(export))),
        Reply::OwnChargeState(state) => (*state).into();

    SubmitOwnInvoiceRequest => OwnInvoice, |_| CLIENT,
        |request, _| Command::try_from(request),
        Reply::OwnInvoice(invoice) => (*invoice).into();

    CancelOwnInvoiceRequest => OwnInvoice, |_| CLIENT,
        |request, _| Command::try_from(request),
        Reply::OwnInvoice(invoice) => (*invoice).into();

    RetryOwnInvoiceRequest => OwnInvoice, |_| CLIENT,
        |request, _| Command::try_from(request),
        Reply::OwnInvoice(invoice) => (*invoice).into();

    RetryOwnInvoiceWithAmountRequest => OwnInvoice, |_| CLIENT,
        |request, _| Command::try_from(request),
        Reply::OwnInvoice(invoice) => (*invoice).into();

    RecordOwnTransferRequest => OwnInvoice, |_| CLIENT,
        |request, _| Command::try_from(request),
        Reply::OwnInvoice(invoice) => (*invoice).into();

    RecordOwnCreditNoteRequest => OwnInvoice, |_| CLIENT,
        |request, _| Command::try_from(request),
        Reply::OwnInvoice(invoice) => (*invoice).into();

    RequestChargeRequest => RequestChargeResponse, |_| CLIENT,
        |request, _| Command::try_from(request),
        Reply::Submitted { unchanged } => v1::RequestChargeResponse::new(!unchanged);

    ReportLostChangeRequest => ReportLostChangeResponse, |_| CLIENT,
        |request, _| ReportLostChange::try_from(request).map(|report| Command::ReportLostChange(Box::new(report))),
        Reply::Status { status } => status.into();

    ReportRepeatRequest => ReportRepeatResponse, |_| CLIENT,
        |request, _| ReportRepeat::try_from(request).map(|report| Command::ReportRepeat(Box::new(report))),
        Reply::Status { status } => status.into();

    OpenCustomerAttemptRequest => OpenCustomerAttemptResponse, |_| CLIENT,
        |request, _| OpenCustomerAttempt::try_from(request).map(Command::OpenCustomerAttempt),
        Reply::Status { status } => status.into();

    AttachProviderObjectRequest => AttachProviderObjectResponse, |_| CLIENT,
        |request, _| AttachProviderObject::try_from(&request).map(Command::AttachProviderObject),
        Reply::Attached { object } => v1::AttachProviderObjectResponse { object: object.to_string() };

    SettleChargeRequest => SettleChargeResponse, |_| CLIENT,
        |request, _| SettleCharge::try_from(request).map(|settle| Command::SettleCharge(Box::new(settle))),
        Reply::Status { status } => v1::SettleChargeResponse { status: on_the_wire(status) };

    ResolveChargeRequest => ResolveChargeResponse, |_| OPERATOR,
        |request, _| ResolveCharge::try_from(request).map(|resolve| Command::ResolveCharge(Box::new(resolve))),
        Reply::Status { status } => v1::ResolveChargeResponse { status: on_the_wire(status) };

    StrikePaymentRequest => StrikePaymentResponse, |_| OPERATOR,
        |request, _| StrikePayment::try_from(&request).map(Command::StrikePayment),
        Reply::Status { status } => v1::StrikePaymentResponse { status: on_the_wire(status) };

    ForgetProviderObjectRequest => ForgetProviderObjectResponse, |_| OPERATOR,
        |request, _| ForgetObject::try_from(&request).map(Command::ForgetObject),
        Reply::Status { status } => v1::ForgetProviderObjectResponse { status: on_the_wire(status) };

    ForceReleaseRequest => ForceReleaseResponse, |_| OPERATOR,
        |request, _| ForceRelease::try_from(&request).map(Command::ForceRelease),
        Reply::ForceReleased { was_leased, status } => v1::ForceReleaseResponse { was_leased, status: on_the_wire(status) };

    PauseProviderRequest => PauseProviderResponse, |_| OPERATOR,
        |request, _| PauseProvider::try_from(&request).map(|pause| match pause.provider.as_str() {
            ALL_PROVIDERS => Command::PauseCharges(pause),
            _ => Command::PauseProvider(pause),
        }),
        Reply::Done => v1::PauseProviderResponse {};

    AllowChargesRequest => AllowChargesResponse, |_| OPERATOR,
        |request, _| AllowCharges::try_from(&request).map(Command::AllowCharges),
        Reply::Done => v1::AllowChargesResponse {};

    LiftStopRequest => LiftStopResponse, |_| OPERATOR,
        |request, _| Evidence::new(&request.evidence).map(Command::LiftStop),
        Reply::Done => v1::LiftStopResponse::default();
}

/// Not in the table, because two kinds of reply answer it.
impl LedgerRequest for v1::BeginRequest {
    type Response = v1::BeginResponse;

    fn caller_name(&self) -> &str {
        if self.token == 0 {
            &self.holder
        } else {
            CLIENT
        }
    }

    fn command(self, _: &dyn Fn() -> [u8; 16]) -> Result<Command, OutOfBounds> {
        own_charge::begin_command(&self)
    }

    /// The ledger permits only a charge of the debt that the request names.
    fn echo(&self) -> impl FnOnce(&mut Self::Response) + Send + use<> {
        let customer_id = self.customer_id.clone();
        let currency = self.currency.clone();
        move |response| {
            if let Some(v1::begin_response::Answer::Permission(permission)) = &mut response.answer {
                permission.customer_id = customer_id;
                permission.currency = currency;
            }
        }
    }

    fn response(reply: Reply) -> Result<Self::Response, Status> {
        match reply {
            Reply::Permitted(permission) => Ok((*permission).into()),
            Reply::OwnChargeState(refusal) => match *refusal {
                OwnChargeState::OtherDebt { why, state } => {
                    Err(status::refused_in_state(&why, &(*state).into()))
                }
                refusal => Ok(refusal.into()),
            },
            other => Err(wrong_reply(&other)),
        }
    }
}

/// Not in the table either.
impl LedgerRequest for v1::GiveBackRequest {
    type Response = v1::GiveBackResponse;

    fn caller_name(&self) -> &str {
        CLIENT
    }

    fn command(self, _: &dyn Fn() -> [u8; 16]) -> Result<Command, OutOfBounds> {
        GiveBack::try_from(&self).map(Command::GiveBack)
    }

    fn response(reply: Reply) -> Result<Self::Response, Status> {
        match reply {
            Reply::OwnChargeState(state) => Ok((*state).into()),
            Reply::Done => Ok(v1::GiveBackResponse::default()),
            other => Err(wrong_reply(&other)),
        }
    }
}

fn on_the_wire(status: InvoiceStatus) -> i32 {
    v1::InvoiceStatus::from(status).into()
}

/// The name of a caller that acquires a lease. A request inside a session carries none, since the
/// ledger knows the holder.
fn acquirer(request: &v1::AcquireLeaseRequest) -> &str {
    if request.session_id.is_empty() {
        &request.holder
    } else {
        CLIENT
    }
}

/// The name of a caller that records an entry. A provider knows no transfers and credit notes.
fn recorder(request: &v1::RecordEntryRequest) -> &str {
    match request.kind() {
        v1::EntryKind::Transfer | v1::EntryKind::CreditNote => OPERATOR,
        _ => CLIENT,
    }
}
