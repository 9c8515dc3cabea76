//! Explains a failure: the events of one invoice in order, from the audit log, the machines and the
//! provider.

use std::fmt::Write;

use crate::record::trace_line;
use crate::world::World;

/// Every event that names the invoice, and its charges in the provider's books.
pub fn describe(world: &World, invoice: &str) -> String {
    let mut text = format!("what happened to {invoice} (simulated ms, event):\n");
    let continues_id = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let names = |event: &str| {
        event.match_indices(invoice).any(|(at, _)| {
            !event[..at].ends_with(continues_id)
                && !event[at + invoice.len()..].starts_with(continues_id)
        })
    };
    for (at, event) in world.record.lines() {
        if names(&event) {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{}", trace_line(at, &event));
        }
    }
    for row in world.provider.books().charges_of(invoice) {
        let _ = writeln!(text, "          in the books: {row:?}");
    }
    text
}
