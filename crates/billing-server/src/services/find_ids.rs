//! SearchService. Answers from the indexes of names, and reads no invoice.

use billing_core::limits::PAGE_MAX;
use billing_core::{Ledger, OutOfBounds, Reference};
use billing_proto::v1;
use billing_proto::v1::search_service_server::SearchService;
use tonic::{Request, Response, Status};

use super::failures::{disk_failed, out_of_bounds};
use super::state::Services;

/// Invoices that a search returns for one name. A word such as "cash" may be the id of many transfers.
const INVOICES_PER_NAME_MAX: usize = 16;

#[tonic::async_trait]
impl SearchService for Services {
    async fn find_invoice_ids(
        &self,
        request: Request<v1::FindInvoiceIdsRequest>,
    ) -> Result<Response<v1::FindInvoiceIdsResponse>, Status> {
        let request = request.into_inner();
        if request.names.len() > PAGE_MAX {
            return Err(out_of_bounds(OutOfBounds::new("names", "at most 1,000")));
        }
        let names = request.names.iter().map(|name| Reference::new(name));
        let names: Vec<_> = names.collect::<Result<_, _>>().map_err(out_of_bounds)?;
        let archivist = self.backend.node.archivist();
        // The memory comes first: an invoice that leaves it meanwhile is then found on the disk.
        let in_memory = |ledger: &Ledger| {
            // A node that has only read its snapshot has not begun to index the references.
            archivist.follow_release(ledger);
            let search = |name| ledger.invoices_with_name(name, INVOICES_PER_NAME_MAX);
            let found: Vec<_> = names.iter().map(search).collect();
            (found, ledger.archive_last())
        };
        let (mut found, last) = self.backend.read(request.stale_ok, in_memory).await?.value;
        let mut response = v1::FindInvoiceIdsResponse::default();
        if last > 0 {
            let search = archivist.invoices_with_names(names, last, INVOICES_PER_NAME_MAX);
            match search.await.map_err(disk_failed)? {
                Ok(archived) => {
                    for (ids, more) in found.iter_mut().zip(archived) {
                        ids.extend(more);
                    }
                }
                Err(lags) => {
                    response.unindexed_records = lags.needed - lags.indexed;
                    return Ok(Response::new(response));
                }
            }
        }
        for (name_index, mut ids) in (0..).zip(found) {
            ids.sort_unstable();
            ids.dedup();
            for id in ids.iter().take(INVOICES_PER_NAME_MAX) {
                let one = v1::find_invoice_ids_response::Found {
                    name_index,
                    invoice_id: id.to_string(),
                };
                response.found.push(one);
            }
        }
        Ok(Response::new(response))
    }
}
