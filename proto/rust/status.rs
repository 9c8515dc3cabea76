//! Builds gRPC errors, and reads what an error proves: the cluster refused, the request was not
//! applied, or its outcome is unknown. An error without proof counts as unknown.
//!
//! An error is a `google.rpc.Status` in `grpc-status-details-bin`. Its details are a
//! `google.rpc.ErrorInfo` of domain `billing.v1` with a stable reason and, if the cluster refused, a
//! `billing.v1.Rejection`.

use std::sync::Arc;

use billing_types::Rejection;
use prost::Message;
use prost_types::Any;
use tonic::{Code, Status};
use tonic_types::pb;

pub use crate::rejection::{CODES, code};
use crate::v1;

/// The domain of each ErrorInfo that a node sends.
pub const DOMAIN: &str = "billing.v1";
/// The ErrorInfo reason of a request that never reached the log. Every such request is safe to
/// repeat.
pub const NOT_APPLIED: &str = "NOT_APPLIED";
/// The ErrorInfo reason of a request that reached Raft and may have been applied.
pub const OUTCOME_UNKNOWN: &str = "OUTCOME_UNKNOWN";
/// The ErrorInfo reason of a cursor of events that is too old, or from before a restore.
pub const CURSOR_GONE: &str = "CURSOR_GONE";

/// Metadata of each response and error while a leader is known: the leader's node id in decimal.
pub const LEADER_ID: &str = "billing-leader-id";
/// Metadata of each response and error while a leader is known: its address for clients.
pub const LEADER_ADDRESS: &str = "billing-leader-address";
/// Metadata of each response and error: the answering node's id with the random id of its data folder.
pub const FOLDER_ID: &str = "billing-folder-id";
/// A call to `/cluster-of/FOLDER_ID/SERVICE/METHOD` is served only by the cluster that has this
/// folder. A node that knows another folder under that node id answers FAILED_PRECONDITION. One that
/// cannot tell answers UNIMPLEMENTED.
pub const CLUSTER_OF: &str = "/cluster-of/";
/// Metadata of a call: the name of the ledger that it is meant for. A node of another ledger answers
/// FAILED_PRECONDITION. Also metadata of each response and error: the name of the node's ledger.
pub const LEDGER: &str = "billing-ledger";
/// The clients of 0.8 put this before the path of a call that names its [`LEDGER`].
pub const NAMED: &str = "/named";

const STATE_TYPE: &str = "type.googleapis.com/billing.v1.ChargeState";
const REJECTION_TYPE: &str = "type.googleapis.com/billing.v1.Rejection";
const ERROR_INFO_TYPE: &str = "type.googleapis.com/google.rpc.ErrorInfo";

/// Builds the gRPC error for a request that the cluster refused, with the refusal in its details.
#[must_use]
pub fn refused(rejection: &Rejection) -> Status {
    refused_with(rejection, None)
}

/// Like [`refused`], with the state of the invoice in the details too.
#[must_use]
pub fn refused_in_state(rejection: &Rejection, state: &v1::ChargeState) -> Status {
    let state = Any {
        type_url: STATE_TYPE.to_owned(),
        value: state.encode_to_vec(),
    };
    refused_with(rejection, Some(state))
}

fn refused_with(rejection: &Rejection, state: Option<Any>) -> Status {
    let facts = Any {
        type_url: REJECTION_TYPE.to_owned(),
        value: v1::Rejection::from(rejection).encode_to_vec(),
    };
    with_details(
        code(rejection),
        rejection.to_string(),
        rejection.reason(),
        [facts].into_iter().chain(state),
    )
}

/// Returns the state of the invoice in the details of an error, if they have one.
#[must_use]
pub fn charge_state(status: &Status) -> Option<v1::ChargeState> {
    let details = pb::Status::decode(status.details()).ok()?.details;
    let state = details
        .iter()
        .find(|detail| detail.type_url == STATE_TYPE)?;
    v1::ChargeState::decode(state.value.as_slice()).ok()
}

/// Says that a node has another ledger than the one that a call is meant for.
#[must_use]
pub fn other_ledger(has: &str, wanted: &str) -> String {
    format!("this node has the ledger {has}, and the call is meant for {wanted}")
}

/// How an error's message begins while its node hears no majority. A client that gives up reports
/// that message, because it says more than the errors of the nodes that are down.
pub const NO_MAJORITY: &str = "no majority of the voters answers";

/// Builds the UNAVAILABLE error for a request that certainly never reached the log, for example
/// because no leader is known.
#[must_use]
pub fn not_applied(message: impl Into<String>) -> Status {
    with_details(Code::Unavailable, message, NOT_APPLIED, None)
}

/// Builds the RESOURCE_EXHAUSTED error for a request that was not applied because `queue` already
/// holds `max` requests.
#[must_use]
pub fn queue_full(queue: &str, max: usize) -> Status {
    with_details(
        Code::ResourceExhausted,
        format!("overloaded: more than {max} {queue}"),
        NOT_APPLIED,
        None,
    )
}

/// Builds the RESOURCE_EXHAUSTED error for a request that was not applied because the nodes' disks
/// have no room for it.
#[must_use]
pub fn disk_full(message: impl Into<String>) -> Status {
    with_details(Code::ResourceExhausted, message.into(), NOT_APPLIED, None)
}

/// Builds the RESOURCE_EXHAUSTED error for a new invoice at the leader's memory limit. It is a
/// refusal without facts, so clients do not repeat the request, and know that nothing changed.
#[must_use]
pub fn memory_full(message: impl Into<String>) -> Status {
    with_details(Code::ResourceExhausted, message, "OVERLOADED", [no_facts()])
}

/// Builds the OUT_OF_RANGE error for a cursor of events that no node can continue. It is a refusal
/// without facts, like [`memory_full`].
#[must_use]
pub fn cursor_gone(message: impl Into<String>) -> Status {
    with_details(Code::OutOfRange, message, CURSOR_GONE, [no_facts()])
}

/// Whether this is an error of [`cursor_gone`].
#[must_use]
pub fn is_cursor_gone(status: &Status) -> bool {
    Details::of(status).reason.as_deref() == Some(CURSOR_GONE)
}

fn no_facts() -> Any {
    Any {
        type_url: REJECTION_TYPE.to_owned(),
        value: Vec::new(),
    }
}

/// Whether the cluster has refused the request, even if this build cannot read why.
#[must_use]
pub fn is_refusal(status: &Status) -> bool {
    Details::of(status).rejection.is_some()
}

/// Returns an error with the code and the message of `status`, and the reason [`NOT_APPLIED`].
#[must_use]
pub fn as_not_applied(status: &Status) -> Status {
    with_details(status.code(), status.message(), NOT_APPLIED, None)
}

/// Builds the FAILED_PRECONDITION error for a request that was not applied, and needs an operator's
/// step first.
#[must_use]
pub fn unmet_condition(message: impl Into<String>) -> Status {
    with_details(Code::FailedPrecondition, message, NOT_APPLIED, None)
}

/// Builds the UNKNOWN error for a request that reached Raft and whose result was lost.
#[must_use]
pub fn outcome_unknown(message: impl Into<String>) -> Status {
    with_details(Code::Unknown, message, OUTCOME_UNKNOWN, None)
}

fn with_details(
    code: Code,
    message: impl Into<String>,
    reason: &str,
    facts: impl IntoIterator<Item = Any>,
) -> Status {
    let message = message.into();
    let info = pb::ErrorInfo {
        reason: reason.to_owned(),
        domain: DOMAIN.to_owned(),
        metadata: Default::default(),
    };
    let info = Any {
        type_url: ERROR_INFO_TYPE.to_owned(),
        value: info.encode_to_vec(),
    };
    let details = facts.into_iter().chain([info]).collect();
    let status = pb::Status {
        code: code.into(),
        message: message.clone(),
        details,
    };
    Status::with_details(code, message, status.encode_to_vec().into())
}

/// Why a call failed, and whether it changed anything.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// The cluster refused the request. Nothing changed.
    #[error("refused: {0}")]
    Rejected(Rejection),
    /// The request changed nothing: it never reached the log, or it only reads. It is safe to
    /// repeat.
    #[error("not applied: {}", .0.message())]
    NotApplied(Status),
    /// The request may have been applied. Read the invoice before you act on it.
    #[error("outcome unknown: {}", .0.message())]
    Unknown(Status),
}

impl Failure {
    /// The refusal. `None` for the other failures.
    #[must_use]
    pub fn rejection(&self) -> Option<&Rejection> {
        match self {
            Failure::Rejected(rejection) => Some(rejection),
            Failure::NotApplied(_) | Failure::Unknown(_) => None,
        }
    }

    /// Turns `Unknown` into `NotApplied`, and keeps the other failures. For a request that only
    /// reads: it changed nothing, even if its response was lost.
    #[must_use]
    pub fn of_read(self) -> Failure {
        match self {
            Failure::Unknown(lost) => {
                let mut status = as_not_applied(&lost);
                status.set_source(Arc::new(lost));
                Failure::NotApplied(status)
            }
            Failure::Rejected(_) | Failure::NotApplied(_) => self,
        }
    }
}

impl From<Failure> for Status {
    /// Returns a status from which a later caller reads the same kind of failure.
    fn from(failure: Failure) -> Status {
        match failure {
            Failure::Rejected(rejection) => refused(&rejection),
            Failure::NotApplied(status) | Failure::Unknown(status) => status,
        }
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Failure {
        let details = Details::of(&status);
        let unreadable = match details.rejection {
            Some(Ok(rejection)) => return Failure::Rejected(rejection),
            Some(Err(UnreadableRejection)) => true, // A newer server refused, so nothing changed.
            None => false,
        };
        if unreadable || details.reason.as_deref() == Some(NOT_APPLIED) || never_connected(&status)
        {
            return Failure::NotApplied(status);
        }
        match status.code() {
            // The server returns these before it handles the request.
            Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied => {
                Failure::NotApplied(status)
            }
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::InvalidArgument
            | Code::DeadlineExceeded
            | Code::NotFound
            | Code::AlreadyExists
            | Code::ResourceExhausted
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::OutOfRange
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss => Failure::Unknown(status),
        }
    }
}

impl From<Status> for v1::ChargeStreamError {
    fn from(status: Status) -> Self {
        Self {
            code: status.code().into(),
            message: status.message().to_owned(),
            details: status.details().to_vec(),
        }
    }
}

impl From<v1::ChargeStreamError> for Status {
    fn from(error: v1::ChargeStreamError) -> Self {
        Status::with_details(error.code.into(), error.message, error.details.into())
    }
}

struct UnreadableRejection;

fn read_rejection(bytes: &[u8]) -> Result<Rejection, UnreadableRejection> {
    v1::Rejection::decode(bytes)
        .map_err(|_| UnreadableRejection)?
        .try_into()
        .map_err(|_| UnreadableRejection)
}

/// The details of a status that this crate knows.
#[derive(Default)]
struct Details {
    /// `Err`: this build cannot read the refusal.
    rejection: Option<Result<Rejection, UnreadableRejection>>,
    reason: Option<String>,
}

impl Details {
    fn of(status: &Status) -> Details {
        let mut known = Details::default();
        // Unreadable details prove nothing, so they count as absent.
        let details = pb::Status::decode(status.details())
            .map(|status| status.details)
            .unwrap_or_default();
        for detail in details {
            match detail.type_url.as_str() {
                REJECTION_TYPE => {
                    known.rejection = Some(read_rejection(&detail.value));
                }
                ERROR_INFO_TYPE => {
                    known.reason = pb::ErrorInfo::decode(detail.value.as_slice())
                        .ok()
                        .filter(|info| info.domain == DOMAIN)
                        .map(|info| info.reason);
                }
                _ => {} // A proxy may add details of other types.
            }
        }
        known
    }
}

/// Whether the connection failed to open, so that no byte of the request left this process.
#[must_use]
pub fn never_connected(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// The error of one item of a batch. Its code keeps the kind of the failure: UNAVAILABLE and
/// RESOURCE_EXHAUSTED mean not applied, UNKNOWN means unknown.
#[must_use]
pub fn item_error(failure: &Failure) -> v1::ItemError {
    match failure {
        Failure::Rejected(rejection) => v1::ItemError {
            code: code(rejection).into(),
            message: rejection.to_string(),
            rejection: Some(rejection.into()),
        },
        Failure::NotApplied(status) => {
            let code = match status.code() {
                Code::ResourceExhausted => Code::ResourceExhausted,
                _ => Code::Unavailable,
            };
            v1::ItemError {
                code: code.into(),
                message: status.message().to_owned(),
                rejection: None,
            }
        }
        Failure::Unknown(status) => v1::ItemError {
            code: Code::Unknown.into(),
            message: status.message().to_owned(),
            rejection: None,
        },
    }
}

impl From<v1::ItemError> for Failure {
    fn from(item: v1::ItemError) -> Failure {
        let code = Code::from(item.code);
        match item.rejection.map(Rejection::try_from) {
            Some(Ok(rejection)) => Failure::Rejected(rejection),
            Some(Err(_)) => Failure::NotApplied(Status::new(code, item.message)),
            None if matches!(code, Code::Unavailable | Code::ResourceExhausted) => {
                Failure::NotApplied(with_details(code, item.message, NOT_APPLIED, None))
            }
            // The node does not know this kind of request.
            None if code == Code::Unimplemented => {
                Failure::NotApplied(Status::new(code, item.message))
            }
            None => Failure::Unknown(Status::new(code, item.message)),
        }
    }
}
