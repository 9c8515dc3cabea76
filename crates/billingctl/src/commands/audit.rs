//! `billingctl audit ...`: reads the audit log, and recomputes its hash chain.

use billing_proto::{convert::wall_time, v1};
use billing_types::audit::{AuditRecord as HashedRecord, CHAIN_START, ChainHash, chain_hash};
use futures::{StreamExt, TryStreamExt};

use super::context::Context;
use crate::{
    args::Audit as Verb,
    failure::{Exit, Problem},
    output::{
        Card,
        audit::AuditRow,
        json::{hex, object},
    },
};

/// Prints audit records, or verifies the hash chain of all records that are kept.
pub async fn run(mut context: Context<'_, '_>, verb: Verb) -> Result<Exit, Problem> {
    let client = context.cluster.client().await?;
    match verb {
        Verb::Read { from, limit } => {
            let limit = context.limit(&limit);
            // One record more than is printed shows whether there are more.
            let wanted = match limit {
                0 => 0,
                limit => limit.saturating_add(1),
            };
            let records = client.read_audit_log(from, wanted).map_ok(AuditRow::new);
            let empty = "no audit record.";
            context.list("records", empty, limit, records).await
        }
        Verb::Verify { expect } => {
            let mut records = Box::pin(client.read_audit_log(0, 0));
            let mut chain = Chain::default();
            while let Some(record) = records.next().await.transpose()? {
                chain.follow(&record).map_err(broken)?;
            }
            let hash = hex(&chain.hash);
            if let Some(expected) = expect
                && !expected.eq_ignore_ascii_case(&hash)
            {
                return Err(broken(format!("the last hash is {hash}, not {expected}")));
            }
            context.print(chain.card())
        }
    }
}

fn broken(what: String) -> Problem {
    Problem::failed(
        format!("the audit log does not hold: {what}"),
        "keep the data folders of all nodes; verify against each node alone with --endpoints to find which one differs",
    )
}

/// The chain up to the last record that was read. Keeps no records, so a log of any length fits.
#[derive(Default)]
struct Chain {
    records: u64,
    /// Above 1: older records are no longer kept, so the hash that this one follows is not checked.
    first_index: u64,
    last_index: u64,
    hash: ChainHash,
}

impl Chain {
    /// Fails, with the reason, if the record does not continue the chain.
    fn follow(&mut self, record: &v1::AuditRecord) -> Result<(), String> {
        let index = record.index;
        let last = self.last_index;
        let previous = ChainHash::try_from(record.previous_hash.as_slice())
            .map_err(|_| format!("record {index} names no record before it"))?;
        if self.records == 0 {
            self.first_index = index;
            if index == 1 && previous != CHAIN_START {
                return Err(format!("record {index} is the first and follows another"));
            }
        } else if last.checked_add(1) != Some(index) {
            return Err(format!(
                "record {index} follows {last}: records are missing"
            ));
        } else if previous != self.hash {
            return Err(format!("record {index} does not follow record {last}"));
        }
        let hash = chain_hash(&previous, &record.canonical);
        if record.hash != hash {
            return Err(format!("record {index} does not match its own hash"));
        }
        // The fields of a record of an unknown kind cannot be compared with its hash, so it is
        // refused.
        let hashed =
            HashedRecord::from_canonical(&record.canonical, hash).map_err(|unreadable| {
                format!(
                    "record {index} is of a kind that this billingctl does not know: {unreadable}"
                )
            })?;
        if !shown_is_hashed(record, &hashed) {
            return Err(format!("record {index} shows other facts than were hashed"));
        }
        self.records += 1;
        self.last_index = index;
        self.hash = hash;
        Ok(())
    }

    fn card(self) -> Card {
        let records = self.records;
        let first_index = self.first_index;
        let last_index = self.last_index;
        let from_the_start = first_index == 1;
        let reach = match (records, from_the_start) {
            (0, _) => "empty".to_owned(),
            (_, true) => format!("{first_index} to {last_index}, from the very first"),
            (_, false) => format!("{first_index} to {last_index}; older ones are no longer kept"),
        };
        let hash = hex(&self.hash);
        Card {
            lines: vec![
                ("chain", "holds".to_owned()),
                ("records", records.to_string()),
                ("indexes", reach),
                ("hash", hash.clone()),
            ],
            name: hash.clone(),
            json: object! { records, first_index, last_index, from_the_start, hash },
        }
    }
}

/// Compares the fields of a record with its hashed bytes. A faulty node could hash one record and
/// show another.
fn shown_is_hashed(shown: &v1::AuditRecord, hashed: &HashedRecord) -> bool {
    let HashedRecord {
        index,
        at,
        wall,
        actor,
        what,
        invoice,
        token,
        key,
        hash: _, // `follow` has compared it.
    } = hashed;
    let or_empty = |text: Option<String>| text.unwrap_or_default();
    let shown_wall = shown
        .wall_time
        .as_ref()
        .map(|time| wall_time(time, "wall_time"));
    shown.index == *index
        && shown.cluster_time_ms == at.0
        && shown_wall == Some(Ok(*wall))
        && shown.actor == actor.as_str()
        && shown.what == what.word()
        && shown.detail == what.detail()
        && shown.invoice_id == or_empty(invoice.as_ref().map(ToString::to_string))
        && shown.token == token.0
        && shown.idempotency_key == or_empty(key.as_ref().map(ToString::to_string))
}
