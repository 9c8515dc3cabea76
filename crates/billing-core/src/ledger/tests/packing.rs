//! A paid invoice is packed in memory, and no reader can tell.

use super::*;

fn packed_count(ledger: &Ledger) -> usize {
    ledger.invoices.packed_count()
}

fn snapshot(ledger: &Ledger) -> Vec<u8> {
    let mut bytes = Vec::new();
    ledger.write_to(&mut bytes).unwrap();
    bytes
}

#[test]
fn packed_invoices_give_the_same_snapshot_hash_and_lists() {
    for mut packed in [busy(), with_balances()] {
        packed.rehash_stale();
        let count = packed_count(&packed);
        assert!(count > 0);
        let mut plain = packed.clone();
        for id in packed.ids_after(None) {
            plain.invoices.get_mut(id);
        }
        assert_eq!(packed_count(&plain), 0);

        assert_eq!(packed.check_invariants(), Ok(()));
        assert!(snapshot(&packed) == snapshot(&plain));
        for status in InvoiceStatus::ALL.map(Some).into_iter().chain([None]) {
            let filter = InvoiceFilter {
                status,
                ..InvoiceFilter::default()
            };
            let list = |ledger: &Ledger| ledger.invoices(&filter, None, PAGE_MAX).rows;
            assert_eq!(list(&packed), list(&plain));
        }
        let loaded = Ledger::read_from(&mut snapshot(&packed).as_slice()).unwrap();
        assert_eq!(packed_count(&loaded), count);
    }
}

#[test]
fn a_command_that_only_reads_an_invoice_leaves_it_packed() {
    let mut ledger = busy();
    ledger.rehash_stale();
    let before = packed_count(&ledger);
    let paid = ledger.index.settled.first().unwrap().0.1.clone();
    let now = ledger.now().0;
    assert!(apply_one(&mut ledger, now, acquire(900, paid.as_str(), 0)).is_err());
    assert_eq!(packed_count(&ledger), before);
}

#[test]
fn an_invoice_goes_to_the_archive_with_the_record_and_listing_that_a_repair_derives() {
    let mut packed = with_balances();
    apply_one(&mut packed, 5, submit("by-transfer")).unwrap();
    let mut transfer = RecordEntry::new(&id("by-transfer"), &text("t2"), EntryKind::Transfer);
    transfer.amount = AmountMinor::new(500).ok();
    transfer.at = Some(packed.wall());
    apply_one(&mut packed, 5, Command::RecordEntry(Box::new(transfer))).unwrap();
    assert_eq!(packed.index.settled.len(), 2);
    packed.archive.totals.kept = 0;
    let mut plain = packed.clone();
    plain.invoices.get_mut(&id("paid"));
    packed.rehash_stale();
    packed.invoices.pack(&id("paid"));
    assert_eq!((packed_count(&packed), packed_count(&plain)), (2, 0));

    let archived = packed.apply(stamp(5), &[]).archived;
    assert_eq!(archived, plain.apply(stamp(5), &[]).archived);
    assert_eq!(archived.len(), 2);
    for one in archived {
        let (id, status, listing) = ArchivedInvoice::listing(&one.record).unwrap();
        assert_ne!(listing, Listing::default());
        assert_eq!((one.invoice, one.status), (id, status));
        assert_eq!(one.listing.as_deref(), Some(&listing));
    }
    assert_eq!(packed.state_hash(), plain.state_hash());
    assert_eq!(packed.check_invariants(), Ok(()));
}

#[test]
fn a_log_entry_that_changes_thousands_of_invoices_lists_them_all() {
    let mut ledger = bootstrapped(Config::default());
    let batch: Vec<_> = (0..6_500)
        .map(|nth| (Actor::ledger(), submit(&format!("inv-{nth}"))))
        .collect();
    ledger.apply(stamp(5), &batch);
    let sums = ledger.sums().unwrap();
    assert_eq!(sums.get(sums.currencies()[0], Group::Open).count, 6_500);
    assert_eq!(ledger.check_invariants(), Ok(()));
}

#[test]
fn an_invoice_that_a_rule_has_while_the_changes_of_others_end_is_finished_afterwards() {
    let mut ledger = busy();
    ledger.with_existing_invoice(&id("pending"), |_, invoice| {
        let submission = invoice.change().submission.as_mut().unwrap();
        submission.amount = AmountMinor::new(700).unwrap();
    });
    billing_leases::Host::lend(&mut ledger, &id("pending"), |ledger, _| {
        ledger.end_changes()
    });
    ledger.end_changes();
    assert_eq!(ledger.check_invariants(), Ok(()));
}
