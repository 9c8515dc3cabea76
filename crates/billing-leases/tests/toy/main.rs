//! Runs the crate on a toy host, through its public interface alone.

mod host;
mod random;

use std::sync::Arc;

use billing_leases::{Host, Proof, SlotHost};
use billing_types::{
    AcquireLease, AttemptNumber, AttemptState, FencingToken, Finality, InvoiceId, Rejection, Reply,
    RequestId, Requester, Terms, TtlMs, WaitMs,
};

use host::Toy;

fn invoice() -> InvoiceId {
    "inv-7".parse().unwrap()
}

/// Asks for a lease of 10 s, without a session.
fn acquire(toy: &mut Toy, request: u8) -> Result<FencingToken, Rejection> {
    let command = AcquireLease {
        invoice: invoice(),
        requester: Requester::Implicit {
            request: RequestId::new([request; 16]),
            holder: "app".parse()?,
            ttl: TtlMs::new(10_000)?,
        },
        wait: WaitMs::new(0)?,
    };
    match billing_leases::acquire(toy, &command)? {
        Reply::Leased(leased) => Ok(leased.lease.token),
        other => panic!("{other:?}"),
    }
}

fn open(toy: &mut Toy, id: &InvoiceId, token: FencingToken) -> Result<AttemptNumber, Rejection> {
    let terms = Arc::new(Terms::manual());
    toy.lend(id, |toy, invoice| {
        invoice.as_mut().open(id, token, terms, toy.time())
    })
}

#[test]
fn a_repeated_request_gets_no_second_lease() -> Result<(), Rejection> {
    let toy = &mut Toy::default();
    let token = acquire(toy, 1)?;
    assert_eq!(acquire(toy, 1)?, token);
    assert!(matches!(
        acquire(toy, 2),
        Err(Rejection::HeldByOther { .. })
    ));
    toy.advance(10_000);
    assert!(matches!(acquire(toy, 1), Err(Rejection::LeaseEnded { .. })));
    Ok(())
}

#[test]
fn the_next_holder_can_only_continue_the_attempt_of_one_that_overslept() -> Result<(), Rejection> {
    let toy = &mut Toy::default();
    let id = &invoice();
    let ana = acquire(toy, 1)?;
    let first = open(toy, id, ana)?;
    toy.advance(10_000);
    let ben = acquire(toy, 2)?;
    assert!(matches!(
        open(toy, id, ana),
        Err(Rejection::StaleToken { .. })
    ));
    assert!(matches!(
        open(toy, id, ben),
        Err(Rejection::AttemptOpen { .. })
    ));

    let slot = toy.slots.get_mut(id).unwrap();
    assert_eq!(slot.take_over(id, ben)?, first);
    // Ana's request may still succeed, so Ben's decline proves nothing.
    assert!(slot.decline(ben, Finality::SoleSend, None, None).is_none());
    slot.end(Proof::PaymentFailed {
        payment: "pay-1".parse()?,
    });
    slot.forget_ended();
    assert!(open(toy, id, ben)? > first);
    Ok(())
}

#[test]
#[should_panic(expected = "only one attempt is unresolved")]
fn no_attempt_reopens_beside_an_open_one() {
    let toy = &mut Toy::default();
    let id = &invoice();
    let token = acquire(toy, 1).unwrap();
    let first = open(toy, id, token).unwrap();
    toy.slots.get_mut(id).unwrap().end(Proof::PaymentFailed {
        payment: "pay-1".parse().unwrap(),
    });
    open(toy, id, token).unwrap();
    toy.slots
        .get_mut(id)
        .unwrap()
        .reopen(first, AttemptState::Open);
}

#[test]
#[should_panic(expected = "a charged attempt stays ended")]
fn a_charged_attempt_never_reopens() {
    let toy = &mut Toy::default();
    let token = acquire(toy, 1).unwrap();
    let first = open(toy, &invoice(), token).unwrap();
    let slot = toy.slots.get_mut(&invoice()).unwrap();
    slot.settle(first, &"pay-1".parse().unwrap());
    slot.reopen(first, AttemptState::Open);
}

#[test]
fn the_invariants_notice_a_lost_slot() {
    let toy = &mut Toy::default();
    acquire(toy, 1).unwrap();
    toy.slots.clear();
    let broken = toy.finish_entry().unwrap_err();
    assert!(broken.what.contains("that it does not hold"), "{broken}");
}
