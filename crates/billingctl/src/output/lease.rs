//! How leases, and the answers of `billingctl lease`, look.

use billing_explain::attempt::{attempt_lines, lease_lines};
use billing_proto::v1;

use super::{
    Card, Json, Row,
    json::{enum_name, object, status},
};
use crate::text::{id_argument, span};

impl Row for v1::Lease {
    const HEADERS: &'static [&'static str] = &["INVOICE", "TOKEN", "HOLDER", "EXPIRES IN"];
    fn cells(&self) -> Vec<String> {
        lease_lines(self)
            .into_iter()
            .map(|(_, cell)| cell)
            .collect()
    }
    /// The arguments of `lease release` and `lease renew`: `inv-7 1234`.
    fn name(&self) -> String {
        format!("{} {}", self.invoice_id, self.token)
    }
    fn json(self) -> Json {
        self.into()
    }
}

/// A row of `lease list`.
pub struct ListedLease {
    pub lease: v1::Lease,
    /// None: the lease has just ended, or the node is older than version 0.6.
    pub age_ms: Option<u64>,
}

impl Row for ListedLease {
    const HEADERS: &'static [&'static str] = &["INVOICE", "TOKEN", "HOLDER", "EXPIRES IN", "AGE"];
    fn cells(&self) -> Vec<String> {
        let mut cells = self.lease.cells();
        cells.push(self.age_ms.map_or_else(|| "-".to_owned(), span));
        cells
    }
    fn csv_cells(&self) -> Vec<String> {
        let mut cells = self.lease.cells();
        cells.push(self.age_ms.map(span).unwrap_or_default());
        cells
    }
    fn name(&self) -> String {
        self.lease.name()
    }
    fn json(self) -> Json {
        self.lease.json().and("age_ms", self.age_ms)
    }
}

/// A lease that was acquired or renewed. `open_attempt`: a charge attempt whose outcome is not
/// known.
pub fn granted(lease: v1::Lease, open_attempt: Option<v1::ChargeAttempt>) -> Card {
    let mut lines = lease_lines(&lease);
    lines.extend(open_attempt.iter().flat_map(attempt_lines));
    Card {
        lines,
        name: lease.name(),
        json: object! { lease }.and("open_attempt", open_attempt),
    }
}

/// The warning for the new holder of a lease on an invoice with an open attempt.
pub fn open_attempt_warning(invoice_id: &str, attempt: &v1::ChargeAttempt) -> String {
    format!(
        "warning: the open attempt {} may have charged the customer, so do not charge under this \
         lease; see: billingctl invoice explain {}",
        attempt.idempotency_key,
        id_argument(invoice_id)
    )
}

pub fn released(invoice_id: String, was_current: bool) -> Card {
    let outcome = if was_current {
        "released"
    } else {
        "not held under this token: nothing changed"
    };
    Card {
        lines: vec![
            ("invoice", invoice_id.clone()),
            ("lease", outcome.to_owned()),
        ],
        name: invoice_id.clone(),
        json: object! { invoice_id, was_current },
    }
}

/// The answer of `lease get`. None: no session holds the lease.
pub fn lease_of(invoice_id: String, lease: Option<v1::Lease>) -> Card {
    let free = || {
        vec![
            ("invoice", invoice_id.clone()),
            ("lease", "free".to_owned()),
        ]
    };
    Card {
        lines: lease.as_ref().map_or_else(free, lease_lines),
        name: lease.as_ref().map_or_else(|| invoice_id.clone(), Row::name),
        json: object! { invoice_id, lease },
    }
}

pub fn force_released(invoice_id: String, answer: v1::ForceReleaseResponse) -> Card {
    let v1::ForceReleaseResponse {
        was_leased,
        status: number,
    } = answer;
    let outcome = if was_leased {
        "ended; its token is no longer valid"
    } else {
        "there was none"
    };
    let status = status(number);
    Card {
        lines: vec![
            ("invoice", invoice_id.clone()),
            ("lease", outcome.to_owned()),
            ("status", status.clone()),
        ],
        name: invoice_id.clone(),
        json: object! { invoice_id, was_leased, status },
    }
}

/// A row of `lease watch`: an event, or a lease that existed when the watch began.
pub struct WatchedLease {
    /// None for a lease that existed before: it has no index in the audit log.
    index: Option<u64>,
    kind: String,
    invoice_id: String,
    token: u64,
    holder: String,
    cluster_time_ms: Option<u64>,
    what: String,
}

impl From<v1::LeaseEvent> for WatchedLease {
    fn from(event: v1::LeaseEvent) -> Self {
        let v1::LeaseEvent {
            index,
            kind,
            invoice_id,
            token,
            holder,
            cluster_time_ms,
            what,
        } = event;
        WatchedLease {
            index: Some(index),
            kind: enum_name(kind, v1::LeaseEventKind::as_str_name, "LEASE_EVENT_KIND_"),
            invoice_id,
            token,
            holder,
            cluster_time_ms: Some(cluster_time_ms),
            what,
        }
    }
}

impl From<v1::Lease> for WatchedLease {
    fn from(lease: v1::Lease) -> Self {
        WatchedLease {
            index: None,
            kind: "STANDS".to_owned(),
            invoice_id: lease.invoice_id,
            token: lease.token,
            holder: lease.holder,
            cluster_time_ms: None,
            what: format!("expires in {}", span(lease.expires_in_ms)),
        }
    }
}

impl Row for WatchedLease {
    const HEADERS: &'static [&'static str] =
        &["INDEX", "EVENT", "INVOICE", "TOKEN", "HOLDER", "WHAT"];
    // Rows are printed one at a time. Wide enough for most ids, so that the columns seldom move.
    const WIDTHS_MIN: &'static [u16] = &[6, 7, 18, 19, 10, 8];
    fn cells(&self) -> Vec<String> {
        vec![
            self.index
                .map_or_else(|| "-".to_owned(), |index| index.to_string()),
            self.kind.clone(),
            self.invoice_id.clone(),
            self.token.to_string(),
            self.holder.clone(),
            self.what.clone(),
        ]
    }
    fn name(&self) -> String {
        format!("{} {}", self.invoice_id, self.token)
    }
    fn json(self) -> Json {
        object! {
            WatchedLease {
                index, kind, invoice_id, token: token.to_string(), holder, cluster_time_ms, what,
            } = self
        }
    }
}
