//! Writes to the audit log that an invoice needs a person, once for each reason, and when that ends.
//! Applications read these records as events.
//!
//! A reason that a command causes is announced with that command. Time and the absence of workers
//! cause the others, so the leader looks for those and proposes `AnnounceNeeds`.

use crate::audit::{NotedChange, PersonNeeded};
use crate::collection::{Collection, PersonReason};
use crate::ids::InvoiceId;
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::state::Invoice;
use crate::reply::Reply;

impl Ledger {
    /// Announces the needs of the invoices that have changed since the last call.
    pub(in crate::ledger) fn announce_changed(&mut self) {
        let mut changed = std::mem::take(&mut self.context.changed_debts);
        changed.dedup();
        self.announce(&changed, |reason| !reason.is_cluster_wide());
    }

    /// Announces the needs of these invoices, as far as they stand and are not announced yet.
    pub(in crate::ledger) fn announce_needs(&mut self, ids: &[InvoiceId]) -> Reply {
        self.announce(ids, |_| true);
        Reply::Done
    }

    fn announce(&mut self, ids: &[InvoiceId], is_wanted: impl Fn(PersonReason) -> bool) {
        if ids.is_empty() {
            return;
        }
        let workers = self.workers();
        let wall = self.wall_earliest();
        let case_of = |id| {
            let invoice = self.invoice(id)?;
            let case = self.collection(invoice, &workers, wall);
            // A reason that must wait still ends the one before it. An own invoice does not wait
            // then, because its application would hear that no person is needed.
            let follows_need =
                self.has_own_events(invoice) && invoice.extension.announced.is_some();
            let reason = case
                .and_then(Collection::reason)
                .filter(|reason| follows_need || is_wanted(*reason));
            (self.has_news(invoice, case) && reason != invoice.extension.announced)
                .then_some((id, reason))
        };
        let news: Vec<_> = ids.iter().filter_map(case_of).collect();
        let sender = std::mem::replace(&mut self.context.actor, self.context.ledger_actor.clone());
        for (id, reason) in news {
            self.with_existing_invoice(id, |ledger, invoice| {
                let before = std::mem::replace(&mut invoice.change().extension.announced, reason);
                let what = match reason {
                    _ if before == reason => return,
                    Some(reason) => PersonNeeded::new(id.clone(), reason).event(),
                    None if ledger.has(Addition::Events) => NotedChange::NeedEnded.event(id),
                    None => return,
                };
                // Only the text of this record names the invoice.
                ledger.context.events.tell(id, None);
                ledger.append_ledger_audit(what);
            });
        }
        self.context.actor = sender;
        self.context.changed_debts.clear();
    }

    /// Whether `case` begins or ends a need of the invoice. A worker's running payment ends none,
    /// because workers try an invoice with a lasting problem again and again.
    pub(super) fn has_news(&self, invoice: &Invoice, case: Option<Collection>) -> bool {
        (case != Some(Collection::Running) || self.has_own_events(invoice))
            && case.and_then(Collection::reason) != invoice.extension.announced
    }

    fn has_own_events(&self, invoice: &Invoice) -> bool {
        invoice.has_own_charges() && self.has(Addition::Events)
    }
}
