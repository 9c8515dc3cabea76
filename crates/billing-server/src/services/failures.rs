//! Turns refusals of the ledger and failures of the node into gRPC errors that say whether anything
//! happened.

use billing_core::{OutOfBounds, Reply};
use billing_proto::{Failure, status};
use billing_store::StoreError;
use tonic::Status;

use crate::node::{Answer, CallError, MEMORY_FULL};

/// The ledger's reply, or why there is none.
pub fn reply_to(answer: Answer) -> Result<Reply, Failure> {
    match answer {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(rejection)) => Err(Failure::Rejected(rejection)),
        Err(error) => Err(call_failed(error)),
    }
}

/// Converts an error of the node to the failure that tells a client whether its command may have
/// been applied.
pub fn call_failed(error: CallError) -> Failure {
    match error {
        CallError::NotApplied { reason } => Failure::NotApplied(status::not_applied(reason)),
        CallError::Unknown { reason } => Failure::Unknown(status::outcome_unknown(reason)),
        CallError::DiskFull { reason } => Failure::NotApplied(status::disk_full(reason)),
        CallError::Overloaded { ref bound, .. } if bound == MEMORY_FULL => {
            Failure::NotApplied(status::memory_full(error.to_string()))
        }
        CallError::Overloaded { bound, max } => Failure::NotApplied(status::queue_full(
            &bound,
            usize::try_from(max).unwrap_or(usize::MAX),
        )),
    }
}

/// Converts a failure to read the archive to UNAVAILABLE, so that the client asks another node.
pub fn disk_failed(error: StoreError) -> Status {
    Status::unavailable(format!("this node cannot read its archive: {error}"))
}

/// Returns the refusal for a value of the request that is outside its bounds.
pub fn out_of_bounds(out: OutOfBounds) -> Status {
    status::refused(&out.into())
}

/// Logs a reply of the ledger that is of the wrong kind, and returns "outcome unknown". Such a
/// reply is a bug, and proves nothing about the command.
pub fn wrong_reply(reply: &Reply) -> Status {
    tracing::error!(?reply, "the ledger sent a reply of the wrong kind");
    status::outcome_unknown("a bug in billingd: the reply is of the wrong kind for this request")
}
