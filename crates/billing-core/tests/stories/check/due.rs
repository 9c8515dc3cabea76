//! Lets a story take invoices out of the leader's queue.

use billing_core::due_queue::{DueQueue, DueRequest};
use billing_core::providers::Providers;

use super::*;

impl Play {
    /// Reads `due via psp under shop-`, and returns the ids or `none`. With `anew`, a new leader
    /// has filled its queue from the ledger and the archive.
    pub(super) fn due(&mut self, words: &[&str]) -> String {
        let stamp = self.stamp(self.now_ms);
        let now = stamp.proposed();
        if words.contains(&"anew") {
            self.due = DueQueue::default();
            let copy = self.ledger.copy_at(stamp);
            let archived = copy.records_to_check().into_iter().map(|number| {
                let record = self.archive[&number].clone();
                copy.due_call_of_record(&ArchivedRecord { number, record })
            });
            for (id, call) in copy.due_calls().chain(archived).flatten() {
                self.due.fill(id, &call, now);
            }
        }
        let request = DueRequest {
            provider: after(words, "via").map(|name| ProviderId::new(name).unwrap()),
            prefix: after(words, "under").unwrap_or_default().to_owned(),
            limit: after(words, "limit").map_or(100, |limit| limit.parse().unwrap()),
        };
        self.due.end_waits(now, usize::MAX);
        let providers = &mut Providers::default();
        let mut ids = self
            .due
            .take(&request, &self.ledger, providers, now, stamp.wall)
            .ids;
        ids.sort();
        let ids: Vec<&str> = ids.iter().map(InvoiceId::as_str).collect();
        if ids.is_empty() {
            "none".into()
        } else {
            ids.join(" ")
        }
    }
}
