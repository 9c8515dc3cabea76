//! A command on an archived invoice puts it back into memory only if it changes it.

use super::*;

/// Returns a ledger that has archived the invoice `paid`, and has room for it again.
fn with_archived_invoice(mut ledger: Ledger) -> (Ledger, ArchivedRecord) {
    ledger.archive.totals.kept = 0;
    let archived = ledger.apply(stamp(5), &[]).archived.remove(0);
    assert_eq!(archived.invoice, id("paid"));
    ledger.archive.totals.kept = 9;
    let record = ArchivedRecord {
        number: archived.number,
        record: archived.record,
    };
    (ledger, record)
}

fn with_record(record: &ArchivedRecord, command: Command) -> (Actor, Command) {
    let records = vec![record.clone()];
    let with = WithRecords { records, command };
    (Actor::ledger(), Command::WithRecords(Box::new(with)))
}

fn transfer() -> Command {
    let mut transfer = RecordEntry::new(&id("paid"), &text("t2"), EntryKind::Transfer);
    transfer.amount = AmountMinor::new(100).ok();
    Command::RecordEntry(Box::new(transfer))
}

#[test]
fn a_repeat_leaves_the_invoice_in_the_archive() {
    let (mut ledger, record) = with_archived_invoice(with_balances());
    let mut untouched = ledger.clone();
    let applied = ledger.apply(stamp(6), &[with_record(&record, submit("paid"))]);
    assert_eq!(applied.results, [Ok(Reply::Submitted { unchanged: true })]);
    assert_eq!(ledger.archived_number(&id("paid")), Some(record.number));
    assert_eq!(ledger.check_invariants(), Ok(()));
    untouched.apply(stamp(6), &[]);
    assert_eq!(ledger.state_hash(), untouched.state_hash());
}

#[test]
fn a_change_puts_the_invoice_back_once_among_repeats_with_its_old_record() {
    let (mut ledger, record) = with_archived_invoice(with_balances());
    let batch = [submit("paid"), transfer(), submit("paid"), transfer()];
    ledger.apply(
        stamp(6),
        &batch.map(|command| with_record(&record, command)),
    );
    assert_eq!(ledger.archived_number(&id("paid")), None);
    let balance = ledger.invoice(&id("paid")).unwrap().balance();
    assert_eq!((balance.paid, balance.to_refund), (600, 100));
    assert_eq!(ledger.invoices_with_name(&text("t2"), 9), [id("paid")]);
    assert_eq!(ledger.check_invariants(), Ok(()));
}

#[test]
fn a_difference_stays_in_the_state_hash_after_its_invoice_is_archived() {
    let mut other = with_balances();
    other.with_existing_invoice(&id("paid"), |_, invoice| {
        invoice.change().extension.rises_asked = Some(0);
    });
    let [one, other] = [with_balances(), other].map(|ledger| with_archived_invoice(ledger).0);
    assert_ne!(one.state_hash(), other.state_hash());
}
