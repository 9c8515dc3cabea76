//! Lists invoices with the newest first. It searches a copy of the ledger and the index of the
//! archive, and then reads only the invoices of the page.

use std::cmp::Reverse;

use billing_core::limits::PAGE_MAX;
use billing_core::{
    CustomerId, InvoiceFilter, Ledger, ListPlace, OutOfBounds, PersonReason, ScanPage,
};
use billing_explain::typed::NameSearch;
use billing_proto::convert::WireEnum;
use billing_proto::{request, v1};
use billing_raft::archivist::{IndexedInvoice, NewestPage};
use tonic::Status;

use super::archived;
use super::backend::Read;
use super::balance::page_of_balances;
use super::failures::{disk_failed, out_of_bounds};
use super::page;
use super::state::Services;

const NAME_BYTES_MAX: usize = 1_024;

/// A checked request.
#[derive(Clone)]
struct Query {
    filter: InvoiceFilter,
    name: NameSearch,
    needs_person: bool,
    /// With `needs_person`. None: any reason.
    reason: Option<PersonReason>,
    after: Option<ListPlace>,
    rows: usize,
}

impl Services {
    /// Returns one page. It may be short or empty before the end of the list.
    pub(super) async fn list_newest(
        &self,
        list: &v1::ListInvoicesRequest,
        filter: InvoiceFilter,
        newest: &v1::NewestFirst,
    ) -> Result<v1::ListBalancesResponse, Status> {
        let query = Query::new(list, filter, newest).map_err(out_of_bounds)?;
        let NewestPage { found, read_to } = self.find_newest(&query, list.stale_ok).await?;
        let ids: Vec<_> = found.iter().map(|place| place.invoice.clone()).collect();
        let read = archived::matching(&self.backend, true, &ids, &query.filter).await?;
        let mut response = page_of_balances(Read {
            value: ScanPage {
                rows: read.value,
                more_after: None,
            },
            applied_index: read.applied_index,
        });
        // A page that is too large has ended early, behind this invoice.
        let last = page::read(&response.next_page_token).map_err(out_of_bounds)?;
        let early_end = found
            .into_iter()
            .find(|place| Some(&place.invoice) == last.as_ref());
        response.next_page_token = early_end.or(read_to).map(token_after).unwrap_or_default();
        Ok(response)
    }

    async fn find_newest(&self, query: &Query, stale_ok: bool) -> Result<NewestPage, Status> {
        let _permit = self.searches.admit().await;
        let ledger = self.backend.read(stale_ok, Ledger::clone).await?.value;
        let mut found = query.find_in_memory(&ledger).await;
        let mut read_to = None;
        if ledger.archive_last() > 0 && query.filter.may_be_archived() && !query.needs_person {
            self.check_indexed(ledger.archive_last()).await?;
            let wanted = query.clone();
            let archivist = self.backend.node.archivist();
            let archived = archivist.newest(
                ledger,
                query.after.clone(),
                query.rows + 1,
                move |invoice| wanted.matches_archived(invoice),
            );
            let archived = archived.await.map_err(disk_failed)?;
            read_to = archived.read_to;
            found.retain(|place| read_to.as_ref().is_none_or(|end| place <= end));
            found.extend(archived.found);
            found.sort_unstable();
        }
        if found.len() > query.rows {
            found.truncate(query.rows);
            read_to = found.last().cloned();
        }
        Ok(NewestPage { found, read_to })
    }
}

impl Query {
    fn new(
        list: &v1::ListInvoicesRequest,
        filter: InvoiceFilter,
        newest: &v1::NewestFirst,
    ) -> Result<Query, OutOfBounds> {
        if filter.reference.is_some() {
            return Err(OutOfBounds::new("reference", "empty with newest_first"));
        }
        if newest.name.len() > NAME_BYTES_MAX {
            return Err(OutOfBounds::new("name", "at most 1,024 bytes"));
        }
        let unknown = OutOfBounds::new("needs_person", "a PersonReason");
        Ok(Query {
            filter,
            name: NameSearch::new(&newest.name),
            needs_person: newest.needs_person.is_some(),
            reason: PersonReason::or_none(newest.needs_person.unwrap_or(0), unknown)?,
            after: read_token(&list.page_token)?,
            rows: request::page_size(list.page_size)?,
        })
    }

    /// Returns one more than the page needs, to show whether the list goes on.
    async fn find_in_memory(&self, ledger: &Ledger) -> Vec<ListPlace> {
        let reason_of = ledger.person_reasons();
        let is_wanted = |reason| self.reason.is_none_or(|wanted| wanted == reason);
        let mut found = Vec::new();
        for (nth, (place, customer)) in ledger.newest(self.after.as_ref()).enumerate() {
            let id = &place.invoice;
            if self.has_names(id.as_str(), customer.map_or("", CustomerId::as_str))
                && (!self.needs_person || reason_of(id).is_some_and(is_wanted))
                && ledger.is_match(&self.filter, id)
            {
                found.push(place.clone());
            }
            if found.len() > self.rows {
                break;
            }
            if (nth + 1).is_multiple_of(PAGE_MAX) {
                tokio::task::yield_now().await;
            }
        }
        found
    }

    fn matches_archived(&self, invoice: IndexedInvoice<'_>) -> bool {
        self.filter
            .status
            .is_none_or(|status| status as u8 == invoice.status)
            && self.has_names(invoice.id, invoice.customer)
    }

    fn has_names(&self, id: &str, customer: &str) -> bool {
        let wanted = self.filter.customer.as_ref();
        wanted.is_none_or(|wanted| wanted.as_str() == customer) && self.name.finds(id, customer)
    }
}

fn token_after(place: ListPlace) -> String {
    format!("{}-{}", place.sequence.0, page::token_after(&place.invoice))
}

fn read_token(token: &str) -> Result<Option<ListPlace>, OutOfBounds> {
    if token.is_empty() {
        return Ok(None);
    }
    let wrong = || OutOfBounds::new("page_token", "empty, or as next_page_token returned it");
    let (sequence, invoice) = token.split_once('-').ok_or_else(wrong)?;
    Ok(Some(ListPlace {
        sequence: Reverse(sequence.parse().map_err(|_| wrong())?),
        invoice: page::read(invoice)?.ok_or_else(wrong)?,
    }))
}
