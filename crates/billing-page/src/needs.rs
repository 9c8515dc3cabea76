//! Reads which invoices need a person. The node's report scans every invoice in memory, and each
//! open overview refreshes every two seconds. So all viewers share the last report.

use std::time::Duration;

use billing_env::MonoTime;
use billing_explain::charging::Charging;
use billing_explain::collection::{findings_without_invoice, needs};
use billing_proto::v1::{self, CollectionGroup};
use tokio::sync::Mutex;
use tonic::Status;

use crate::visit::Visit;

/// A slow report serves for this many times as long as it took, less [`ALWAYS_FRESH`]. So reports
/// take about 5 % of one core in a large ledger.
const REUSE_FACTOR: u32 = 20;
/// With this, a report that has taken under 50 ms never serves after a change of the ledger.
const ALWAYS_FRESH: Duration = Duration::from_secs(1);
/// A report of an unchanged ledger serves this long, because outages and failures expire by the
/// clock.
const UNCHANGED_SERVES: Duration = Duration::from_secs(60);

/// The newest report. A viewer holds the lock while the node makes the next.
#[derive(Default)]
pub struct LastReport(Mutex<Option<Kept>>);

struct Kept {
    report: v1::GetCollectionReportResponse,
    made: MonoTime,
    serves_until: MonoTime,
}

/// All that needs a person.
pub struct Needs {
    /// One for each reason that any invoice has.
    pub groups: Vec<CollectionGroup>,
    /// A line for each finding of a reconciliation that no invoice shows.
    pub findings: Vec<String>,
    /// Whether own charges work as a whole.
    pub charging: Charging,
}

impl Needs {
    fn new(report: &v1::GetCollectionReportResponse, age: Duration) -> Needs {
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        Needs {
            groups: needs(report).cloned().collect(),
            findings: findings_without_invoice(report),
            charging: Charging::new(report, age_ms),
        }
    }
}

/// Returns all that needs a person, by the node's own copy of the ledger.
///
/// A kept report passes no check of roles, so the caller must have listed invoices in the viewer's
/// name.
pub async fn read(visit: &Visit<'_>) -> Result<Needs, Status> {
    let clock = &visit.site.env.clock;
    let mut last = visit.site.last_report.0.lock().await;
    let began = clock.monotonic();
    // The cases change only with a log entry, even as time passes.
    let serves = |kept: &&Kept| {
        let is_unchanged = kept.report.applied_index >= visit.node.applied_index;
        (is_unchanged && began.since(kept.made) < UNCHANGED_SERVES) || began < kept.serves_until
    };
    if let Some(kept) = last.as_ref().filter(serves) {
        return Ok(Needs::new(&kept.report, began.since(kept.made)));
    }
    let request = v1::GetCollectionReportRequest { stale_ok: true };
    let response = visit.api.collections().get_collection_report(request).await;
    let report = response?.into_inner();
    let needs = Needs::new(&report, Duration::ZERO);
    let now = clock.monotonic();
    let serves_until = now + (now.since(began) * REUSE_FACTOR).saturating_sub(ALWAYS_FRESH);
    *last = Some(Kept {
        report,
        made: now,
        serves_until,
    });
    Ok(needs)
}
