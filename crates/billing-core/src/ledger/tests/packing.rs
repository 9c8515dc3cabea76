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
