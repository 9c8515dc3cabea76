//! Writes to the audit log that an invoice needs a person, once for each reason, and when that
//! ends. Applications read these records as events.
//!
//! A reason that a command causes is announced with that command. Time and the absence of workers
//! cause the others, so the leader looks for those and proposes `AnnounceNeeds`.

use billing_types::audit::NotedChange;
use billing_types::{Addition, Collection, InvoiceId, PersonNeeded, PersonReason, Reply};

use crate::ledger::Ledger;
use crate::ledger::collection::{case_of, running_workers};
use crate::ledger::record::{Context, Invoice};

impl Ledger {
    /// Announces the needs of the invoices that have changed since the last call.
    pub(crate) fn announce_changed(&mut self) {
        let mut changed = std::mem::take(&mut self.work.changed_debts);
        changed.dedup();
        self.announce(&changed, |reason| !reason.is_cluster_wide());
        // The next command reuses the memory.
        changed.clear();
        self.work.changed_debts = changed;
    }

    /// Announces the needs of these invoices, as far as they stand and are not announced yet.
    pub(super) fn announce_needs(&mut self, ids: &[InvoiceId]) -> Reply {
        self.announce(ids, |_| true);
        Reply::Done
    }

    fn announce(&mut self, ids: &[InvoiceId], is_wanted: impl Fn(PersonReason) -> bool) {
        if ids.is_empty() {
            return;
        }
        let workers = running_workers(&self.cx);
        let wall = self.cx.wall_earliest();
        let case_of = |id| {
            let invoice = self.invoice(id)?;
            let case = case_of(&self.cx, invoice, &workers, wall);
            // A reason that must wait still ends the one before it. An own invoice does not wait
            // then, because its application would hear that no person is needed.
            let follows_need =
                has_own_events(&self.cx, invoice) && invoice.extension.announced.is_some();
            let reason = case
                .and_then(Collection::reason)
                .filter(|reason| follows_need || is_wanted(*reason));
            (has_news(&self.cx, invoice, case) && reason != invoice.extension.announced)
                .then_some((id, reason))
        };
        let news: Vec<_> = ids.iter().filter_map(case_of).collect();
        let sender = std::mem::replace(&mut self.cx.actor, self.cx.ledger_actor.clone());
        for (id, reason) in news {
            self.with_existing_invoice(id, |cx, invoice| {
                let before = std::mem::replace(&mut invoice.change().extension.announced, reason);
                let what = match reason {
                    _ if before == reason => return,
                    Some(reason) => PersonNeeded::new(id.clone(), reason).event(),
                    None if cx.has(Addition::Events) => NotedChange::NeedEnded.event(id),
                    None => return,
                };
                // Only the text of this record names the invoice.
                cx.tell(id, None);
                cx.append_ledger_audit(what);
            });
        }
        self.cx.actor = sender;
        self.work.changed_debts.clear();
    }
}

/// Whether `case` begins or ends a need of the invoice. A worker's running payment ends none,
/// because workers try an invoice with a lasting problem again and again.
pub(crate) fn has_news(cx: &Context, invoice: &Invoice, case: Option<Collection>) -> bool {
    (case != Some(Collection::Running) || has_own_events(cx, invoice))
        && case.and_then(Collection::reason) != invoice.extension.announced
}

fn has_own_events(cx: &Context, invoice: &Invoice) -> bool {
    invoice.has_own_charges() && cx.has(Addition::Events)
}
