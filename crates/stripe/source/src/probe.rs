//! Takes due rows through the reads that a worker makes before a charge and in a booking, for
//! `source check`. Changes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{Clock, MonoTime};
use billing_types::money::grouped;

use crate::config::Config;
use crate::error::Error;
use crate::row::{Row, RowState};
use crate::source::Source;

/// Each row costs several queries. After this time, the probe tries only one row of each batch, and
/// only if its table has that id twice.
const EACH_ROW_FOR: Duration = Duration::from_secs(5);
const NOT_FOUND_BY_ID: &str = "`owed` returns it, but not when the worker asks for its id: let `owed` return a stable integer or text as id";

/// Tries the rows of one survey.
pub struct RowProbe<'a> {
    source: &'a Source,
    clock: Arc<dyn Clock>,
    began: MonoTime,
    tried: u64,
    skipped: u64,
    /// False once the locking read that tries the policies for UPDATE has failed.
    may_lock: bool,
    /// The first row for which the query `state` has returned nothing.
    without_state: Option<String>,
}

impl<'a> RowProbe<'a> {
    pub fn new(source: &'a Source, clock: Arc<dyn Clock>) -> RowProbe<'a> {
        RowProbe {
            source,
            began: clock.monotonic(),
            clock,
            tried: 0,
            skipped: 0,
            may_lock: true,
            without_state: None,
        }
    }

    /// Sets [`Row::hold`] on the rows that a worker would not charge. Returns, by id, why a worker
    /// could not book the payment of the others.
    pub async fn try_rows(&mut self, rows: &mut [Row]) -> Result<BTreeMap<String, String>, Error> {
        let layout = self.source.layout();
        let ids: Vec<_> = rows.iter().map(|row| row.id.as_str()).collect();
        let shared_id = layout.shared_id(&ids).await?;
        let mut unbookable = BTreeMap::new();
        for row in rows {
            let (Ok(debt), RowState::Open, None) = (row.debt.clone(), row.state, &row.hold) else {
                continue;
            };
            let is_late = self.tried > 0 && self.clock.monotonic().since(self.began) > EACH_ROW_FOR;
            if is_late && shared_id.as_ref() != Some(&row.id) {
                self.skipped += 1;
                continue;
            }
            self.tried += 1;
            row.hold = self.obstacle(&row.id).await.or_else(refusal)?;
            if row.hold.is_some() {
                continue;
            }
            if let Err(error) = layout.check_booking(row, &debt).await {
                unbookable.extend(refusal(error)?.map(|why| (row.id.clone(), why)));
            } else if row.status.is_none() && has_state(self.source.config()) {
                self.without_state.get_or_insert_with(|| row.id.clone());
            }
        }
        Ok(unbookable)
    }

    /// Reads the row as a worker does before its charge, and returns why the worker would hold it.
    async fn obstacle(&mut self, id: &str) -> Result<Option<String>, Error> {
        let source = self.source;
        let Some(mut row) = source.row_by_id(id).await? else {
            return Ok(Some(NOT_FOUND_BY_ID.to_owned()));
        };
        if !row.owed {
            // A worker or the application may have closed the row since the scan.
            let is_closed = row.fence.is_some()
                || row.debt.is_ok()
                || row.status.as_deref().is_some_and(|word| word != "open");
            return Ok((!is_closed).then(|| NOT_FOUND_BY_ID.to_owned()));
        }
        source.prefetch_payments(vec![&mut row]).await?;
        if self.may_lock {
            match source.obey_policies(&mut row).await {
                Err(Error::Denied(_) | Error::Locked(_) | Error::ReadOnly(_) | Error::Replica) => {
                    self.may_lock = false;
                }
                obeyed => obeyed?,
            }
        }
        Ok(row.hold)
    }

    /// Returns what the probe has left out, and a warning if `state` misses a row.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.skipped > 0 {
            notes.push(format!(
                "not checked: the worker's queries for {} of the due rows; {} were tried",
                grouped(self.skipped),
                grouped(self.tried)
            ));
        }
        if !self.may_lock {
            notes.push("not checked: whether row-level security forbids an update".to_owned());
        }
        notes.extend(self.without_state.iter().map(|id| {
            format!("warning: `state` returns nothing for the due row {id:?}, so a worker may not see that it is voided later")
        }));
        notes
    }
}

fn has_state(config: &Config) -> bool {
    matches!(config, Config::Queries(config) if config.state.is_some())
}

/// Returns the text of an error that concerns the statement, and passes on any other.
fn refusal(error: Error) -> Result<Option<String>, Error> {
    match error {
        Error::Refused(why) | Error::Denied(why) => Ok(Some(why)),
        other => Err(other),
    }
}
