//! The search keys are made when a read needs them, and no reader can tell.

use super::*;
use crate::table::hash_bytes;

/// Pays the invoice with the transfer `by-ID`.
fn pay(invoice: &str) -> Command {
    let reference = text(&format!("by-{invoice}"));
    let transfer = RecordEntry::new(&id(invoice), &reference, EntryKind::Transfer);
    Command::RecordEntry(Box::new(transfer))
}

#[test]
fn searches_are_right_whenever_a_ledger_or_its_copy_is_read() {
    let mut ledger = with_balances();
    ledger.archive.totals.kept = 3;
    let mut copy = ledger.clone();
    let mut open = Vec::new();
    for step in 0..400 {
        let draw = |what: &str, end: usize| {
            hash_bytes(format!("{what} of step {step}").as_bytes()) as usize % end
        };
        let command = if open.is_empty() || draw("command", 2) == 0 {
            open.push(format!("inv-{step}"));
            submit(&open[open.len() - 1])
        } else {
            pay(&open.swap_remove(draw("invoice", open.len())))
        };
        apply_one(&mut ledger, 5, command).unwrap();
        match draw("read", 12) {
            0 => assert_eq!(ledger.check_invariants(), Ok(())),
            1 => assert_eq!(copy.check_invariants(), Ok(())),
            2 => copy = ledger.clone(),
            3 => assert_eq!(ledger.clone().check_invariants(), Ok(())),
            _ => {}
        }
    }
    assert!(ledger.archived_count() > 100);
}

#[test]
fn a_payment_is_found_before_and_after_it_has_its_key() {
    let mut ledger = with_balances();
    for command in [submit("a"), pay("a")] {
        apply_one(&mut ledger, 5, command).unwrap();
    }
    let ids = BTreeSet::from([text("by-a"), text("by-nobody")]);
    let wanted = [(text("by-a"), id("a"))];
    assert_eq!(ledger.invoices_with_payments(&ids), wanted);
    assert_eq!(ledger.invoices_with_name(&text("by-a"), 9), [id("a")]);
    apply_one(&mut ledger, 5, submit("b")).unwrap();
    assert_eq!(ledger.invoices_with_payments(&ids), wanted);
}
