//! The most important property, checked with the provider's own books: an invoice has at most one
//! successful charge. A PAID invoice has exactly one, and a FAILED one none.

use billing_core::AuditEvent;

use super::{FinalState, Observation, Property, PropertyResult};

#[derive(Default)]
pub struct OneCharge;

impl Property for OneCharge {
    fn observe(&mut self, observation: &Observation<'_>) -> PropertyResult {
        let Some(books) = observation.books else {
            return Ok(());
        };
        for (invoice, rows) in books.invoices() {
            let charged: Vec<_> = rows.iter().filter(|row| row.succeeded).collect();
            if charged.len() > 1 && observation.guarantees.one_charge {
                return Err((
                    Some(invoice),
                    format!("charged {} times: {rows:?}", charged.len()),
                ));
            }
        }
        Ok(())
    }

    fn end(&mut self, end: &FinalState<'_>) -> PropertyResult {
        for (invoice, owed) in end.invoices {
            let rows = end.books.charges_of(invoice);
            let charged: Vec<_> = rows.iter().filter(|row| row.succeeded).collect();
            let last = end.records.iter().rev().find_map(|seen| {
                let what = &seen.record.what;
                (seen.is_of(invoice) && closes(what)).then_some(what)
            });
            let wrong = |what: String| Err((Some(invoice.clone()), what));
            match last {
                Some(AuditEvent::Paid) => {
                    let [charge] = charged[..] else {
                        return wrong(format!("PAID, and charged {} times", charged.len()));
                    };
                    if charge.amount != *owed {
                        return wrong(format!("{} charged, {owed} owed", charge.amount));
                    }
                }
                Some(AuditEvent::Failed | AuditEvent::InvoiceCancelled { .. })
                    if !charged.is_empty() =>
                {
                    return wrong(format!("closed without money, and charged: {rows:?}"));
                }
                // An operator decides about an invoice in REVIEW. It must not be charged twice
                // either.
                Some(AuditEvent::PutInReview { .. }) | None if charged.len() > 1 => {
                    return wrong(format!("charged {} times", charged.len()));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn closes(what: &AuditEvent) -> bool {
    matches!(
        what,
        AuditEvent::Paid
            | AuditEvent::Failed
            | AuditEvent::PutInReview { .. }
            | AuditEvent::InvoiceCancelled { .. }
            | AuditEvent::Requeued { .. }
    )
}
