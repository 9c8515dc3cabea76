//! How audit records look. Their JSON is as the node sent it; people see times and spans instead of
//! numbers of milliseconds.

use billing_core::{AuditEvent, AuditRecord, CHAIN_START};
use billing_proto::{convert::timestamp, note::review_reason, v1};

use super::{
    Json, Row,
    json::{hex, object, time},
};
use crate::text::{date, moment, span};

impl Row for v1::AuditRecord {
    const HEADERS: &'static [&'static str] = &[
        "INDEX", "TIME", "ACTOR", "WHAT", "INVOICE", "TOKEN", "DETAIL",
    ];
    fn cells(&self) -> Vec<String> {
        let mut cells = self.csv_cells();
        // The record's own words call a transfer a charge. Scripts and `audit verify` read those.
        if let (Some(AuditEvent::PutInReview { reason }), Some(detail)) =
            (what(self), cells.last_mut())
        {
            *detail = review_reason(reason);
        }
        cells
    }
    fn csv_cells(&self) -> Vec<String> {
        let at = self.wall_time.as_ref().map(|wall| moment(&time(wall)));
        vec![
            self.index.to_string(),
            at.unwrap_or_default(),
            self.actor.clone(),
            self.what.clone(),
            self.invoice_id.clone(),
            match self.token {
                0 => String::new(),
                token => token.to_string(),
            },
            detail(self),
        ]
    }
    fn name(&self) -> String {
        self.index.to_string()
    }
    fn json(self) -> Json {
        object! {
            v1::AuditRecord {
                index, cluster_time_ms, wall_time: wall_time.as_ref().map(time), actor, what,
                invoice_id, token: token.to_string(), idempotency_key, detail,
                previous_hash: hex(&previous_hash), hash: hex(&hash), canonical: hex(&canonical),
            } = self
        }
    }
}

/// None: a newer server has written a kind of record that this billingctl cannot decode. The hash
/// is not checked.
fn what(record: &v1::AuditRecord) -> Option<AuditEvent> {
    let decoded = AuditRecord::from_canonical(&record.canonical, CHAIN_START);
    decoded.ok().map(|record| record.what)
}

/// The record's detail. A number of seconds or milliseconds in it becomes a date or a span.
fn detail(record: &v1::AuditRecord) -> String {
    let detail = record.detail.clone();
    match what(record) {
        Some(AuditEvent::Pending { expected_by }) => {
            format!("expected by {}", date(&time(&timestamp(expected_by))))
        }
        Some(AuditEvent::NotCharged {
            retry_in: Some(wait),
            ..
        }) => {
            let seconds = format!("{} s)", wait.get() / 1_000);
            match detail.strip_suffix(&seconds) {
                Some(text) => format!("{text}{})", span(wait.get())),
                None => detail,
            }
        }
        _ => detail,
    }
}

#[cfg(test)]
mod tests {
    use billing_core::{
        Actor, ClusterTime, DeclineCode, Detail, FencingToken, Finality, RetryInMs, WallTime,
    };

    use super::*;

    fn shown(what: AuditEvent) -> String {
        let record = AuditRecord {
            index: 1,
            at: ClusterTime(1),
            wall: WallTime(1),
            actor: Actor::ledger(),
            token: FencingToken(1),
            what,
            invoice: None,
            key: None,
            hash: CHAIN_START,
        };
        detail(&v1::AuditRecord {
            detail: record.what.detail(),
            canonical: record.canonical(),
            ..Default::default()
        })
    }

    #[test]
    fn times_and_spans_are_readable() {
        let expected_by = WallTime(1_796_083_200_000);
        assert_eq!(
            shown(AuditEvent::Pending { expected_by }),
            "expected by 2026-12-01"
        );
        let declined = AuditEvent::NotCharged {
            code: DeclineCode::new("no_funds").expect("a code"),
            reason: Detail::new("wait 9 s)").ok(),
            finality: Finality::SoleSend,
            proven: true,
            retry_in: RetryInMs::new(90_000_000).ok(),
            counted: true,
        };
        assert_eq!(shown(declined), "no_funds: wait 9 s) (next try in 1d 1h)");
        let paid = AuditEvent::MarkedPaid {
            reference: "transfer 1".parse().expect("a reference"),
        };
        assert_eq!(shown(paid), "transfer 1");
    }
}
