//! The answers about invoices and charges. The invoice id selects the answer.

use billing_proto::v1::{InvoiceStatus, submit_invoices_response::RefusedInvoice};

use super::*;

/// Refuses the request if the invoice has an open charge attempt.
fn refuse_if_attempt_open(id: &str) -> Result<(), Status> {
    match id {
        "inv-2" | "inv-charging" | "inv-settled" | "inv-silent" | "inv-withdrawn" => {
            Err(refused(&Rejection::AttemptOpen {
                invoice: invoice_id(id),
                number: AttemptNumber::new(2).expect("a number"),
            }))
        }
        _ => Ok(()),
    }
}

/// Returns at most two rows, so that every list has several pages.
fn page(
    size: u32,
    token: &str,
    wanted: impl Fn(&v1::GetInvoiceResponse) -> bool,
) -> v1::ListInvoicesResponse {
    let first: usize = token.parse().unwrap_or(0);
    let matching: Vec<_> = INVOICES.into_iter().map(state).filter(wanted).collect();
    let size = match usize::try_from(size) {
        Ok(size @ 1..) => size.min(2),
        _ => 2,
    };
    let next_page_token = if first + size < matching.len() {
        (first + size).to_string()
    } else {
        String::new()
    };
    v1::ListInvoicesResponse {
        invoices: matching.into_iter().skip(first).take(size).collect(),
        next_page_token,
        applied_index: 4_711,
    }
}

pub fn list(request: &v1::ListInvoicesRequest) -> v1::ListInvoicesResponse {
    let wanted = request.status();
    page(request.page_size, &request.page_token, |state| {
        (wanted == InvoiceStatus::Unspecified || state.status() == wanted)
            && request.customer_id != "cus-nobody"
    })
}

fn submit(
    _: &Node,
    requests: Vec<v1::SubmitInvoicesRequest>,
) -> Result<v1::SubmitInvoicesResponse, Status> {
    let mut answer = v1::SubmitInvoicesResponse::default();
    // inv-6 was submitted before, and attempted.
    let mut amounts = BTreeMap::from([("inv-6".to_owned(), 1_250)]);
    for (position, request) in (0..).zip(requests) {
        let invoice = request.invoice.unwrap_or_default();
        let id = invoice.invoice_id;
        let presented = invoice.amount_minor;
        scripted_error(&id)?;
        let rejection = match (names::conflict(&id), amounts.get(&id)) {
            (Some(conflict), _) => conflict,
            _ if id == "inv-3" => Rejection::HeldByOther {
                invoice: invoice_id(&id),
                holder: HolderId::new("ben").expect("a name"),
                expires_in_ms: 59_000,
            },
            (None, Some(recorded)) if *recorded == presented => {
                answer.unchanged += 1;
                continue;
            }
            (None, Some(recorded)) => Rejection::SubmittedOtherwise {
                invoice: invoice_id(&id),
                field: "amount_minor".into(),
                recorded: recorded.to_string().into(),
                presented: presented.to_string().into(),
            },
            (None, None) => {
                answer.submitted += 1;
                // Both were submitted before with another amount and never attempted.
                if ["inv-fixed", "inv-cancelled"].contains(&id.as_str()) {
                    answer.corrected += 1;
                    answer.corrected_invoice_ids.push(id.clone());
                }
                amounts.insert(id, presented);
                continue;
            }
        };
        answer.refused.push(RefusedInvoice {
            invoice_id: id,
            reason: rejection.to_string(),
            rejection: Some((&rejection).into()),
            position,
        });
    }
    Ok(answer)
}

pub(super) fn answer(answers: &mut Answers<Node>) {
    answers.client_streaming(submit);
    answers.unary(|node, request: v1::StateDebtsRequest| {
        let submission = |debt: v1::DebtStatement| v1::SubmitInvoicesRequest {
            invoice: debt.invoice,
        };
        submit(
            node,
            request.statements.into_iter().map(submission).collect(),
        )
    });
    answers.unary(|_, request: v1::GetInvoiceRequest| {
        scripted_error(&request.invoice_id)?;
        Ok(state(&request.invoice_id))
    });
    answers.unary(|_, request: v1::ListInvoicesRequest| Ok(list(&request)));
    answers.unary(|_, request: v1::FindInvoicesRequest| {
        let reference = &request.reference;
        let provider = &request.provider;
        Ok(page(request.page_size, &request.page_token, |state| {
            (reference.is_empty() || state.charge_references.contains(reference))
                && (provider.is_empty() || provider == "stripe" && state.attempts > 0)
        }))
    });
    answers.unary(|_, request: v1::FindInvoiceIdsRequest| {
        let mut answer = v1::FindInvoiceIdsResponse::default();
        for (name_index, name) in (0..).zip(&request.names) {
            for id in INVOICES {
                if state(id).charge_references.contains(name) {
                    answer.found.push(v1::find_invoice_ids_response::Found {
                        name_index,
                        invoice_id: id.to_owned(),
                    });
                }
            }
        }
        Ok(answer)
    });
    answers.unary(|_, request: v1::GetInvoiceHistoryRequest| {
        scripted_error(&request.invoice_id)?;
        if request.invoice_id == names::INVOICE {
            return Ok(v1::GetInvoiceHistoryResponse {
                records: names::history(),
                next_page_token: String::new(),
            });
        }
        let mut older = records(3, None);
        let newest = older.split_off(2);
        let (records, next_page_token) = match request.page_token.as_str() {
            "" => (newest, "older".into()),
            _ => (older, String::new()),
        };
        Ok(v1::GetInvoiceHistoryResponse {
            records,
            next_page_token,
        })
    });
    answers.unary(|_, request: v1::CancelInvoiceRequest| {
        scripted_error(&request.invoice_id)?;
        refuse_if_attempt_open(&request.invoice_id)?;
        let status = InvoiceStatus::Cancelled.into();
        Ok(v1::CancelInvoiceResponse { status })
    });
    answers.unary(|_, request: v1::RequeueInvoiceRequest| {
        scripted_error(&request.invoice_id)?;
        let status = InvoiceStatus::Pending.into();
        Ok(v1::RequeueInvoiceResponse { status })
    });
    answers.unary(|_, request: v1::RetryInvoiceRequest| {
        scripted_error(&request.invoice_id)?;
        let status = InvoiceStatus::Pending.into();
        Ok(v1::RetryInvoiceResponse { status })
    });
    answers.unary(|_, request: v1::ForgetProviderObjectRequest| {
        scripted_error(&request.invoice_id)?;
        let invoice = invoice_id(&request.invoice_id);
        if request.object != "pi_3MtwBw" {
            return Err(refused(&Rejection::OtherObject {
                invoice,
                presented: request.object.parse().expect("an object"),
                recorded: "pi_3MtwBw".parse().ok(),
            }));
        }
        if request.invoice_id == "inv-4" {
            let in_ms = 86_341_000;
            return Err(refused(&Rejection::TooEarly { invoice, in_ms }));
        }
        let status = InvoiceStatus::Pending.into();
        Ok(v1::ForgetProviderObjectResponse { status })
    });
}
