//! Pages of a list. The page token, which is opaque to clients, is a version and the last id of the
//! page before.

use billing_core::{InvoiceId, Ledger, OutOfBounds, ScanPage};
use billing_proto::request;
use tonic::Status;

use super::backend::{Backend, Read};
use super::failures::out_of_bounds;

const VERSION: &str = "1.";
/// A page ends once it has this size. gRPC clients refuse a response above 4 MiB by default.
pub const PAGE_BYTES_MAX: usize = 3 << 20;

/// The page of a list that a client asks for: up to `rows` rows in order of id, from the first
/// above `after`.
pub struct PageRequest {
    pub rows: usize,
    pub after: Option<InvoiceId>,
    pub stale_ok: bool,
}

impl PageRequest {
    /// Checks and parses the paging fields of a list request.
    pub fn read(size: u32, token: &str, stale_ok: bool) -> Result<PageRequest, Status> {
        Ok(PageRequest {
            rows: request::page_size(size).map_err(out_of_bounds)?,
            after: read(token).map_err(out_of_bounds)?,
            stale_ok,
        })
    }
}

/// Collects the rows of a page by calling `look` with the ledger, the id to begin after, and the
/// number of rows still wanted, until the page is full or the list ends. Each call searches only
/// for a while, so that a filter without matches does not block the ledger: new log entries are
/// applied between two calls.
pub async fn walk<T: Send>(
    backend: &Backend,
    wanted: PageRequest,
    look: impl Fn(&Ledger, Option<&InvoiceId>, usize) -> ScanPage<T> + Send + Sync,
) -> Result<Read<Vec<T>>, Status> {
    let PageRequest {
        rows,
        mut after,
        mut stale_ok,
    } = wanted;
    let mut found = Vec::new();
    loop {
        let left = rows - found.len();
        let read = backend
            .read(stale_ok, |ledger| look(ledger, after.as_ref(), left))
            .await?;
        found.extend(read.value.rows);
        after = read.value.more_after;
        if found.len() >= rows || after.is_none() {
            return Ok(Read {
                value: found,
                applied_index: read.applied_index,
            });
        }
        // After a linearizable read, this node has everything that the further reads need.
        stale_ok = true;
        tokio::task::yield_now().await;
    }
}

/// The token of the page that begins after `last`.
pub fn token_after(last: &InvoiceId) -> String {
    let hex: String = last
        .as_str()
        .bytes()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!("{VERSION}{hex}")
}

/// The token of the page after `rows`. Empty when this was the last page: it has fewer rows than
/// were asked for.
pub fn next<T>(rows: &[T], rows_max: usize, id: impl Fn(&T) -> &InvoiceId) -> String {
    match rows.last() {
        Some(last) if rows.len() >= rows_max => token_after(id(last)),
        Some(_) | None => String::new(),
    }
}

/// The id after which the page of `token` begins, or `None` for the first page.
pub fn read(token: &str) -> Result<Option<InvoiceId>, OutOfBounds> {
    if token.is_empty() {
        return Ok(None);
    }
    let wrong = || OutOfBounds::new("page_token", "empty, or as next_page_token returned it");
    let hex = token.strip_prefix(VERSION).ok_or_else(wrong)?.as_bytes();
    if !hex.len().is_multiple_of(2) {
        return Err(wrong());
    }
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
    let bytes: Option<Vec<u8>> = hex
        .chunks(2)
        .map(|pair| Some((digit(pair[0])? << 4) | digit(pair[1])?))
        .collect();
    let id = String::from_utf8(bytes.ok_or_else(wrong)?).map_err(|_| wrong())?;
    InvoiceId::new(&id).map(Some).map_err(|_| wrong())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_token_is_read_back_and_anything_else_is_refused() -> Result<(), OutOfBounds> {
        let id = InvoiceId::new("inv-7/~")?;
        assert_eq!(read(&token_after(&id))?, Some(id));
        assert_eq!(read("")?, None);
        for wrong in ["inv-7", "1.", "1.6", "1.zz", "1.20", "2.6162", "1.é"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
        Ok(())
    }
}
