//! A new own invoice runs no code for older records. `Invoice::assert_is_older` guards that code in all
//! tests. These two show that the guard watches such an invoice, and can fail.

use billing_types::release::RELEASE;
use billing_types::{
    AmountMinor, BeginOwnCharge, Command, Currency, FinishOwnCharge, FinishUpgrade, InFlightMs,
    InvoiceStatus, OwnLease, OwnOutcome, OwnPayment, OwnPermission, OwnTimes, Reply, RequestId,
    ValidForMs,
};

use super::{apply_one, bootstrapped, id, text};
use crate::{Config, Ledger};

/// Returns a ledger on which a Begin has just created the invoice `new`, and its permission.
fn begun() -> (Ledger, OwnPermission) {
    let mut ledger = bootstrapped(Config::default());
    let upgrade = FinishUpgrade {
        release: RELEASE,
        settled_kept: 10,
        audit_kept: 10_000,
    };
    apply_one(&mut ledger, 0, Command::StartRelease(upgrade)).unwrap();
    let amount = AmountMinor::new(80).unwrap();
    let begin = BeginOwnCharge {
        invoice: id("new"),
        customer: text("cus-1"),
        total: amount,
        currency: Currency::new("EUR").unwrap(),
        amount,
        request: RequestId::new([1; 16]),
        is_repeat: false,
        lease: OwnLease::New {
            holder: text("ana"),
            ttl: None,
        },
        times: OwnTimes {
            send_window: ValidForMs::MANUAL,
            in_flight: InFlightMs::new(60_000).unwrap(),
            keys_honoured: None,
        },
    };
    match apply_one(&mut ledger, 0, Command::BeginOwnCharge(Box::new(begin))) {
        Ok(Reply::Permitted(permission)) => (ledger, *permission),
        other => panic!("no permission: {other:?}"),
    }
}

#[test]
fn an_own_invoice_is_guarded_from_its_begin_to_its_payment() {
    let (mut ledger, permission) = begun();
    assert_eq!(ledger.own_invoice(&id("new"), None).unwrap().due, 80);
    let finish = FinishOwnCharge {
        key: permission.key,
        token: permission.token,
        outcome: OwnOutcome::Charged(OwnPayment {
            id: None,
            amount: None,
            currency: None,
        }),
    };
    apply_one(&mut ledger, 1, Command::FinishOwnCharge(Box::new(finish))).unwrap();
    let invoice = ledger.invoice(&id("new")).unwrap();
    assert_eq!(invoice.status(), InvoiceStatus::Paid);
    assert!(invoice.is_new);
}

#[test]
#[should_panic(expected = "the new invoice new runs code for older records")]
fn the_guard_notices_a_sum_of_release_4() {
    let (ledger, _) = begun();
    ledger.invoice(&id("new")).unwrap().balance_v4();
}
