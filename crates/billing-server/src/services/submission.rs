//! Proposes the invoices of SubmitInvoices, ReportRows or StateDebts, and sums up the results.
//! A refused invoice does not stop the others.

use billing_core::{Actor, Command, OutOfBounds, Rejection, Reply, WallTime};
use billing_proto::v1::submit_invoices_response::RefusedInvoice;
use billing_proto::{Failure, convert, status, v1};
use tonic::Status;

use super::backend::Backend;
use super::failures::wrong_reply;

/// Refused invoices that one response lists. One more ends the stream, since the client's data must
/// be wrong as a whole.
pub const REFUSALS_LISTED_MAX: usize = 4_096;
/// Corrected invoices that one response names. Further ones are corrected and counted, but not
/// named.
pub const CORRECTIONS_LISTED_MAX: usize = 4_096;

/// Writes the due times in a refusal as dates; the ledger has them in unix milliseconds.
fn with_due_dates(rejection: Rejection) -> Rejection {
    let date = |ms: Box<str>| match ms.parse() {
        Ok(ms) => convert::timestamp(WallTime(ms)).to_string().into(),
        Err(_) => ms,
    };
    match rejection {
        Rejection::SubmittedOtherwise {
            invoice,
            field,
            recorded,
            presented,
        } if field == "due_at" => Rejection::SubmittedOtherwise {
            invoice,
            field,
            recorded: date(recorded),
            presented: date(presented),
        },
        other => other,
    }
}

/// The progress of one call.
#[derive(Default)]
pub struct Submission {
    pub answer: v1::SubmitInvoicesResponse,
    /// Invoices received so far.
    position: u64,
}

impl Submission {
    /// Proposes the commands, each with the invoice id as the client sent it, and adds their
    /// results to `answer`. A refused invoice is listed there. Fails after too many refusals, or
    /// when a command gets no answer of the ledger. An error ends the call; earlier invoices stay
    /// submitted, and the client may send them again.
    pub async fn propose(
        &mut self,
        backend: &Backend,
        actor: &Actor,
        chunk: Vec<(String, Result<Command, OutOfBounds>)>,
    ) -> Result<(), Status> {
        let (ids, commands): (Vec<_>, Vec<_>) = chunk.into_iter().unzip();
        let results = backend
            .propose_each(actor.clone(), commands.into_iter())
            .await;
        // The commands may be in several log entries, so one of them can be applied and its
        // neighbour not.
        let nothing_applied = self.position == 0
            && results
                .iter()
                .all(|result| matches!(result, Err(Failure::NotApplied(_) | Failure::Rejected(_))));
        for (invoice_id, result) in ids.into_iter().zip(results) {
            let position = self.position;
            self.position += 1;
            match result {
                Ok(Reply::Submitted { unchanged: false }) => self.answer.submitted += 1,
                Ok(Reply::Submitted { unchanged: true }) => self.answer.unchanged += 1,
                Ok(Reply::Corrected) => {
                    self.answer.submitted += 1;
                    self.answer.corrected += 1;
                    if self.answer.corrected_invoice_ids.len() < CORRECTIONS_LISTED_MAX {
                        self.answer.corrected_invoice_ids.push(invoice_id);
                    }
                }
                Ok(other) => return Err(wrong_reply(&other)),
                Err(Failure::Rejected(rejection)) => {
                    let rejection = with_due_dates(rejection);
                    if self.answer.refused.len() >= REFUSALS_LISTED_MAX {
                        return Err(self.too_many_refused());
                    }
                    self.answer.refused.push(RefusedInvoice {
                        invoice_id,
                        reason: rejection.to_string(),
                        rejection: Some((&rejection).into()),
                        position,
                    });
                }
                // A client repeats a submission at the memory limit too, because the workers make
                // room meanwhile.
                Err(Failure::NotApplied(status)) if nothing_applied => {
                    return Err(status::as_not_applied(&status));
                }
                Err(Failure::NotApplied(status) | Failure::Unknown(status)) => {
                    return Err(status::outcome_unknown(format!(
                        "invoice {invoice_id} at position {position} of the stream: {}; others of the stream may be \
                         submitted; all of it may be sent again",
                        status.message()
                    )));
                }
            }
        }
        Ok(())
    }

    fn too_many_refused(&self) -> Status {
        Status::resource_exhausted(format!(
            "more than {REFUSALS_LISTED_MAX} invoices of one stream are refused, the last one at position {}; {} are \
             submitted or were known before",
            self.position - 1,
            self.answer.submitted + self.answer.unchanged
        ))
    }
}
