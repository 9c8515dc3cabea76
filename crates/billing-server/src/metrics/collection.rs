//! Counts the unfinished invoices by case, and by their reason to need a person. Reads a copy of
//! the ledger, so no apply waits for it.

use std::time::Duration;

use billing_core::limits::PAGE_MAX;
use billing_core::release::JOURNAL;
use billing_core::{Ledger, PersonReason};
use billing_env::MonoTime;
use billing_observe::Scrape;
use billing_proto::convert::WireEnum;
use billing_proto::v1::{CollectionCase, CollectionGroup};

use super::REUSE_PER_PAGE;
use crate::collection_report;
use crate::node::{CallError, Consistency, Node};

/// The values of the label `case`. They never change.
const CASES: [(CollectionCase, &str); 5] = [
    (CollectionCase::NotDue, "not_due"),
    (CollectionCase::Running, "running"),
    (CollectionCase::Scheduled, "scheduled"),
    (CollectionCase::AwaitsApplication, "awaits_application"),
    (CollectionCase::NeedsPerson, "needs_person"),
];

/// The last count.
#[derive(Default)]
pub(super) struct CollectionCounts(Option<Count>);

struct Count {
    ended: MonoTime,
    groups: Vec<CollectionGroup>,
    findings_without_invoice: usize,
}

impl CollectionCounts {
    /// Adds the counts to a scrape, including zeros. Adds none until the upgrade is finished,
    /// because the ledger cannot tell before. Reuses a recent count of a ledger with many invoices.
    pub async fn add_to(&mut self, scrape: &mut Scrape, node: &Node) -> Result<(), CallError> {
        let is_reusable = |count: &Count| node.now().since(count.ended) < count.reuse_time();
        if !self.0.as_ref().is_some_and(is_reusable) {
            self.0 = count(node).await?;
        }
        let Some(count) = &self.0 else {
            return Ok(());
        };
        scrape.gauges(
            "billingd_invoices_unfinished",
            "Unfinished invoices by what happens next",
            "case",
            CASES.map(|(case, name)| (name, count.sum(|group| group.case() == case) as f64)),
        );
        let needing = |reason: PersonReason| count.sum(|group| group.reason == reason.number());
        scrape.gauges(
            "billingd_invoices_needing_person",
            "Invoices that need a person, by reason",
            "reason",
            PersonReason::ALL.map(|reason| (reason.as_str(), needing(reason) as f64)),
        );
        let awaiting = |reason: PersonReason| {
            let group = count
                .groups
                .iter()
                .find(|group| group.reason == reason.number());
            (
                reason.as_str(),
                group.map_or(0, |group| group.awaiting_customer) as f64,
            )
        };
        scrape.gauges(
            "billingd_invoices_awaiting_customer",
            "Invoices that need a person, and have waited for their customer for less than a week",
            "reason",
            PersonReason::ALL
                .into_iter()
                .filter(|reason| reason.awaits_customer())
                .map(awaiting),
        );
        let long_unknown: u64 = count.groups.iter().map(|group| group.long_unknown).sum();
        scrape.gauge(
            "billingd_outcomes_long_unknown",
            "Own attempts whose outcome has been unknown for an hour or more",
            long_unknown as f64,
        );
        scrape.gauge(
            "billingd_findings_without_invoice",
            "Open findings of reconciliations that no invoice of the ledger shows",
            count.findings_without_invoice as f64,
        );
        Ok(())
    }
}

impl Count {
    /// Returns the number of invoices in the wanted groups.
    fn sum(&self, is_wanted: impl Fn(&CollectionGroup) -> bool) -> u64 {
        let wanted = self.groups.iter().filter(|group| is_wanted(group));
        wanted.map(|group| group.count).sum()
    }

    /// Returns how long the count is reused. Finished invoices add no time, because the ledger
    /// keeps a bounded number of them in memory.
    fn reuse_time(&self) -> Duration {
        let pages = self.sum(|_| true) / PAGE_MAX as u64;
        REUSE_PER_PAGE * u32::try_from(pages).unwrap_or(u32::MAX)
    }
}

/// Returns None until the upgrade is finished.
async fn count(node: &Node) -> Result<Option<Count>, CallError> {
    let copy = |ledger: &Ledger| (ledger.release_in_use() >= JOURNAL).then(|| ledger.clone());
    let (Some(ledger), _) = node.read(Consistency::Stale, copy).await? else {
        return Ok(None);
    };
    let groups = collection_report::groups(&ledger, node.wall_now()).await;
    let ended = node.now();
    let findings_without_invoice = ledger
        .findings()
        .iter()
        .filter(|open| !ledger.is_on_invoice(&open.finding))
        .count();
    Ok(Some(Count {
        ended,
        groups,
        findings_without_invoice,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_count_of_many_invoices_is_reused() {
        let reuse_time = |invoices| {
            let group = CollectionGroup {
                count: invoices,
                ..Default::default()
            };
            let count = Count {
                ended: MonoTime(0),
                groups: vec![group],
                findings_without_invoice: 0,
            };
            count.reuse_time()
        };
        assert_eq!(reuse_time(999), Duration::ZERO);
        assert_eq!(reuse_time(1_000_000), Duration::from_secs(100));
    }
}
