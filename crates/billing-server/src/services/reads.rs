//! GetLease and GetInvoice, which are calls of their own and requests on a Pipeline.

use std::slice;

use billing_core::{InvoiceId, Rejection};
use billing_proto::{convert, status, v1};
use tonic::Status;

use super::archived;
use super::backend::Backend;
use super::failures::out_of_bounds;
use super::time_left::count_from_now;

/// Answers GetLease with the invoice's lease, if it has one, and the index from which a watch sees
/// all later changes.
pub async fn get_lease(
    backend: &Backend,
    request: v1::GetLeaseRequest,
) -> Result<v1::GetLeaseResponse, Status> {
    let invoice = InvoiceId::new(&request.invoice_id).map_err(out_of_bounds)?;
    let read = backend
        .read(request.stale_ok, move |ledger| {
            let mut lease = ledger.lease(&invoice);
            count_from_now(&backend.node, ledger, &mut lease);
            (lease, ledger.audit_last_index() + 1)
        })
        .await?;
    let (lease, watch_index) = read.value;
    Ok(v1::GetLeaseResponse {
        lease: lease.map(v1::Lease::from),
        applied_index: read.applied_index,
        watch_index,
    })
}

/// Answers GetInvoice from memory or from the archive. Refuses an unknown invoice with `NotFound`.
pub async fn get_invoice(
    backend: &Backend,
    request: v1::GetInvoiceRequest,
) -> Result<v1::GetInvoiceResponse, Status> {
    let invoice = InvoiceId::new(&request.invoice_id).map_err(out_of_bounds)?;
    let mut read = archived::invoices(backend, request.stale_ok, slice::from_ref(&invoice)).await?;
    let view = read
        .value
        .pop()
        .ok_or_else(|| status::refused(&Rejection::NotFound { invoice }))?;
    Ok(convert::invoice_to_wire(view, read.applied_index))
}
