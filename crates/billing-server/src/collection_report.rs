//! Counts the invoices that are not finished, by case and reason, for `CollectionService` and the
//! metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use billing_core::limits::{CUSTOMER_AWAITED_MS, PAGE_MAX};
use billing_core::{Currency, InvoiceId, Ledger, PersonReason, ProviderId, Unfinished, WallTime};
use billing_proto::convert::{WireEnum, timestamp};
use billing_proto::v1;

use crate::node::Node;

/// The invoices that a group names.
const OLDEST_MAX: usize = 5;
/// A look-up or a repeat settles most unknown outcomes long before this time.
const LONG_UNKNOWN_MS: u64 = 3_600_000;

#[derive(Default)]
struct Group<'a> {
    count: u64,
    awaiting_customer: u64,
    long_unknown: u64,
    due: BTreeMap<Currency, u64>,
    due_in_question: BTreeMap<Currency, u64>,
    oldest: BTreeSet<(Option<WallTime>, &'a InvoiceId)>,
}

/// Reads every invoice in memory, so `ledger` must be a copy. Lets other tasks run after each page.
/// The caller passes `now` because the ledger's own time stands still while the cluster is idle.
pub(crate) async fn groups(ledger: &Ledger, now: WallTime) -> Vec<v1::CollectionGroup> {
    let mut groups: BTreeMap<_, Group<'_>> = BTreeMap::new();
    for (nth, found) in ledger.unfinished().enumerate() {
        if let Some(found) = found {
            let key = (v1::CollectionCase::from(found.case), found.case.reason());
            groups.entry(key).or_default().add(found, now);
        }
        if (nth + 1).is_multiple_of(PAGE_MAX) {
            tokio::task::yield_now().await;
        }
    }
    groups
        .into_iter()
        .map(|((case, reason), group)| group.into_wire(case, reason))
        .collect()
}

/// Adds what this node knows of the providers, and of the applications' calls.
pub(crate) fn add_own_charges(report: &mut v1::GetCollectionReportResponse, node: &Node) {
    let own = node.own_charges();
    let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    report.last_call_at = own.last_begin_at.map(timestamp);
    report.silent_ms = millis(own.silent);
    report.silence_max_ms = own.silence_max.map_or(0, millis);
    report.news_missing_ms = millis(own.news_missing);
    for provider in own.providers {
        let health = provider.health;
        let (unanswered_invoice_id, unanswered_ms) = provider
            .unanswered
            .map(|oldest| (oldest.invoice.to_string(), oldest.waited_ms))
            .unwrap_or_default();
        report.providers.push(v1::ProviderHealth {
            provider: wire_name(provider.name.as_ref()),
            withheld_since: health.withheld_since.map(timestamp),
            recent_unknown: health.recent_unknown as u64,
            recent_charges: health.recent_charges as u64,
            recent_failures: health.recent_failures as u64,
            is_failing: health.is_failing(),
            unanswered_invoice_id,
            unanswered_ms,
        });
    }
    report.missed_payments = own
        .look_up_proofs
        .iter()
        .filter(|proof| !proof.missed.is_empty())
        .map(|proof| v1::MissedPayments {
            provider: wire_name(proof.provider.as_ref()),
            invoice_ids: proof.missed.iter().map(|(id, _)| id.to_string()).collect(),
        })
        .collect();
    report.lost_entries = own.lost_entries.map(|lost| v1::LostEntries {
        invoice_id: lost.invoice.to_string(),
        found_at: Some(timestamp(lost.found_at)),
    });
}

fn wire_name(provider: Option<&ProviderId>) -> String {
    provider.map(ToString::to_string).unwrap_or_default()
}

impl<'a> Group<'a> {
    fn add(&mut self, found: Unfinished<'a>, now: WallTime) {
        self.count += 1;
        if found
            .awaits_customer_since
            .is_some_and(|since| since.ms_until(now) < CUSTOMER_AWAITED_MS)
        {
            self.awaiting_customer += 1;
        }
        if found
            .unknown_since
            .is_some_and(|since| since.ms_until(now) >= LONG_UNKNOWN_MS)
        {
            self.long_unknown += 1;
        }
        if let Some(currency) = found.currency.filter(|_| found.due > 0) {
            let sum = self.due.entry(currency).or_default();
            *sum = sum.saturating_add(found.due);
            if found.is_due_in_question {
                let sum = self.due_in_question.entry(currency).or_default();
                *sum = sum.saturating_add(found.due);
            }
        }
        self.oldest.insert((found.due_at, found.invoice));
        if self.oldest.len() > OLDEST_MAX {
            self.oldest.pop_last();
        }
    }

    fn into_wire(
        self,
        case: v1::CollectionCase,
        reason: Option<PersonReason>,
    ) -> v1::CollectionGroup {
        let amount_due = |(currency, sum): (Currency, u64)| v1::AmountDue {
            currency: currency.to_string(),
            amount_minor: sum.try_into().unwrap_or(i64::MAX),
        };
        let mut group = v1::CollectionGroup::default();
        group.set_case(case);
        group.reason = reason.map_or(0, WireEnum::number);
        group.count = self.count;
        group.awaiting_customer = self.awaiting_customer;
        group.long_unknown = self.long_unknown;
        group.due = self.due.into_iter().map(amount_due).collect();
        group.due_in_question = self.due_in_question.into_iter().map(amount_due).collect();
        group.oldest_due_at = self.oldest.iter().find_map(|(at, _)| *at).map(timestamp);
        group.oldest_invoice_ids = self.oldest.iter().map(|(_, id)| id.to_string()).collect();
        group
    }
}
