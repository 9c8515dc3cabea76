//! Reads of invoices that may be archived. An invoice is in memory or on this node's disk, and a
//! client notices no difference.

use std::collections::{BTreeMap, BTreeSet};

use billing_core::{
    InvoiceFilter, InvoiceId, InvoiceStatus, InvoiceView, Ledger, ScanPage, SearchKey,
};
use tonic::Status;

use super::backend::{Backend, Read};
use super::failures::disk_failed;
use super::list_filter::ListFilter;
use super::page::PageRequest;
use super::searches::{SearchPermit, Searches};

/// Archived records that a search without an index reads at a time.
const NAMES_PER_CALL: usize = 1_000;
/// Invoices that a list decodes while the node applies no log entry, and answers no ping.
const SHOWN_AT_ONCE: usize = 64;

/// Reads the invoices from memory or from the archive, in the order of `ids`. Leaves out unknown
/// ones. `stale_ok` skips the confirmation of the leader.
pub async fn invoices(
    backend: &Backend,
    stale_ok: bool,
    ids: &[InvoiceId],
) -> Result<Read<Vec<InvoiceView>>, Status> {
    matching(backend, stale_ok, ids, &InvoiceFilter::default()).await
}

/// Like [`invoices`], with a row for each invoice that matches the filter now.
pub async fn matching<F: ListFilter>(
    backend: &Backend,
    stale_ok: bool,
    ids: &[InvoiceId],
    filter: &F,
) -> Result<Read<Vec<F::Row>>, Status> {
    let look = |ledger: &Ledger| -> (Vec<_>, BTreeSet<_>) {
        let numbers = ids.iter().filter_map(|id| ledger.archived_number(id));
        (filter.rows(&backend.node, ledger, ids), numbers.collect())
    };
    let read = backend.read(stale_ok, look).await?;
    let (rows, numbers) = read.value;
    let mut archived = BTreeMap::new();
    if !numbers.is_empty() {
        let records = backend
            .node
            .peer_archives()
            .records(numbers)
            .await
            .map_err(disk_failed)?;
        let show = |ledger: &Ledger| {
            records
                .iter()
                .filter_map(|record| filter.archived_row(ledger, &record.record))
                .map(|row| (F::id(&row).clone(), row))
                .collect()
        };
        archived = backend.read(true, show).await?.value;
    }
    let found = rows
        .into_iter()
        .zip(ids)
        .filter_map(|(row, id)| row.or_else(|| archived.get(id).cloned()));
    Ok(Read {
        value: found.collect(),
        applied_index: read.applied_index,
    })
}

/// A page of invoices, in memory or archived, in order of id. A search that runs out of time
/// returns a short or empty page, and the id after which the next page continues. A search that
/// is slow, or cannot use the archive's index, first waits for a permit of `searches`.
pub async fn list<F: ListFilter>(
    backend: &Backend,
    searches: &Searches,
    wanted: PageRequest,
    filter: F,
) -> Result<Read<ScanPage<F::Row>>, Status> {
    let mut found = Vec::new();
    let mut after = wanted.after;
    let mut stale_ok = wanted.stale_ok;
    let mut keys = filter.index_keys();
    let mut permit = None;
    let mut first_index = None;
    loop {
        let left = wanted.rows - found.len();
        let step = left.min(SHOWN_AT_ONCE);
        // The memory comes first: an invoice that leaves it meanwhile is then found on the disk.
        let read = backend
            .read(stale_ok, |ledger| {
                let live = filter.page(&backend.node, ledger, after.as_ref(), step);
                (live, ledger.archive_last())
            })
            .await?;
        let applied_index = *first_index.get_or_insert(read.applied_index);
        let (mut page, last) = read.value;
        if last > 0 && filter.needs_archive() {
            let lags = !keys.is_empty() && {
                let indexed = backend.node.archivist().check_indexed(last).await;
                indexed.map_err(disk_failed)?.is_err()
            };
            if lags {
                keys.clear();
            }
            // Other lists keep their full pages: clients ask for one row to learn if any exists.
            if permit.is_none() && (lags || filter.is_slow()) {
                permit = Some(searches.admit().await);
            }
            let max = permit.as_ref().map_or(step, |_| NAMES_PER_CALL);
            let ids = archived_ids(backend, &keys, filter.status(), after.as_ref(), max).await?;
            add_archived(backend, &filter, ids, &mut page).await?;
        }
        found.extend(page.rows.into_iter().take(left));
        let last_of_full_page = found.get(wanted.rows - 1).map(|last| F::id(last).clone());
        let is_over =
            last_of_full_page.is_some() || permit.as_ref().is_some_and(SearchPermit::is_expired);
        after = last_of_full_page.or(page.more_after);
        if is_over || after.is_none() {
            let rows = found;
            let more_after = after;
            return Ok(Read {
                value: ScanPage { rows, more_after },
                applied_index,
            });
        }
        // After a linearizable read, this node has everything that the further reads need.
        stale_ok = true;
        tokio::task::yield_now().await;
    }
}

/// About `max` ids above `after` with an archived record that has this status and one of the keys.
/// Without keys, any record counts. The record need not be the invoice's newest one.
async fn archived_ids(
    backend: &Backend,
    keys: &[SearchKey],
    status: Option<InvoiceStatus>,
    after: Option<&InvoiceId>,
    max: usize,
) -> Result<ScanPage<InvoiceId>, Status> {
    if keys.is_empty() {
        return archived_ids_of(backend, None, status, after, max).await;
    }
    let mut ids = BTreeSet::new();
    let mut ends = Vec::new();
    for key in keys {
        let page = archived_ids_of(backend, Some(key), status, after, max).await?;
        ids.extend(page.rows);
        ends.extend(page.more_after);
    }
    // The merged list is complete only as far as the list of every key is.
    if ids.len() > max {
        ends.extend(ids.iter().take(max).next_back().cloned());
    }
    let more_after = ends.into_iter().min();
    ids.retain(|id| more_after.as_ref().is_none_or(|end| id <= end));
    Ok(ScanPage {
        rows: ids.into_iter().collect(),
        more_after,
    })
}

/// Like [`archived_ids`], for at most one key.
async fn archived_ids_of(
    backend: &Backend,
    key: Option<&SearchKey>,
    status: Option<InvoiceStatus>,
    after: Option<&InvoiceId>,
    max: usize,
) -> Result<ScanPage<InvoiceId>, Status> {
    let after = after.map_or_else(String::new, ToString::to_string);
    let tag = status.map(|status| status as u8);
    let names = backend
        .node
        .archivist()
        .names(key, after, tag, max)
        .await
        .map_err(disk_failed)?;
    let id = |name: &[u8]| InvoiceId::new(std::str::from_utf8(name).ok()?).ok();
    let mut rows: Vec<_> = names
        .found
        .iter()
        .filter_map(|(name, _)| id(name))
        .collect();
    rows.dedup();
    Ok(ScanPage {
        rows,
        more_after: names.read_to.and_then(|name| id(&name)),
    })
}

/// Adds those of `ids` that match the filter now to a page of invoices in memory. Afterwards the
/// page ends where both searches are complete.
async fn add_archived<F: ListFilter>(
    backend: &Backend,
    filter: &F,
    ids: ScanPage<InvoiceId>,
    page: &mut ScanPage<F::Row>,
) -> Result<(), Status> {
    let ends = [page.more_after.take(), ids.more_after];
    let end = ends.into_iter().flatten().min();
    let is_within = |id: &InvoiceId| end.as_ref().is_none_or(|end| id <= end);
    page.rows.retain(|row| is_within(F::id(row)));
    let is_listed = |id| page.rows.binary_search_by(|row| F::id(row).cmp(id)).is_ok();
    let ids = ids
        .rows
        .iter()
        .filter(|id| is_within(id) && !is_listed(*id));
    for ids in ids.cloned().collect::<Vec<_>>().chunks(SHOWN_AT_ONCE) {
        let read = matching(backend, true, ids, filter).await?;
        page.rows.extend(read.value);
    }
    page.rows
        .sort_unstable_by(|one, next| F::id(one).cmp(F::id(next)));
    page.more_after = end;
    Ok(())
}
