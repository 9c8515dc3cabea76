//! Checks an invoice directly after a command has begun an attempt on it, in every build.
//!
//! The state hash cannot notice a bug that all replicas share, and the other invariants run only in
//! debug builds. This check is the last one before a gate moves money. It changes no state, so
//! replicas with and without it stay equal. It does not panic, because a panic would stop every
//! replica at the same log entry.

use billing_types::{
    AmountMinor, AttemptState, BeginOwnCharge, Command, FencingToken, InvoiceId, Reply,
};

use crate::ledger::Ledger;
use crate::ledger::record::Invoice;
use crate::reply::{AttemptViolation, FailedSelfCheck};

/// What a command says about the attempt that it begins.
struct Beginning<'a> {
    invoice: &'a InvoiceId,
    /// None: the customer pays, and no client holds a lease.
    token: Option<FencingToken>,
    /// The amount that the caller will charge, if the command names one.
    amount: Option<AmountMinor>,
}

impl Beginning<'_> {
    /// None: the command begins no attempt.
    fn of<'a>(command: &'a Command, reply: &Reply) -> Option<Beginning<'a>> {
        match command {
            Command::BeginCharge(begin) => Some(Beginning {
                invoice: &begin.invoice,
                token: Some(begin.token),
                amount: None,
            }),
            Command::BeginPayment(payment) => Some(Beginning {
                invoice: &payment.begin.invoice,
                token: Some(payment.begin.token),
                amount: Some(payment.amount),
            }),
            Command::OpenCustomerAttempt(open) => Some(Beginning {
                invoice: &open.invoice,
                token: None,
                amount: None,
            }),
            Command::BeginOwnCharge(begin) => Beginning::of_own(begin, reply),
            Command::BeginOwnAttempt(own) => Beginning::of_own(&own.begin, reply),
            Command::BeginAtProvider(named) => Beginning::of_own(&named.attempt.begin, reply),
            Command::BeginOwn(own) => {
                let mut beginning = Beginning::of_own(&own.attempt.begin, reply)?;
                // Such a caller charges what its permission says.
                if own.is_at_most
                    && let Reply::Permitted(permission) = reply
                {
                    beginning.amount = Some(permission.amount);
                }
                Some(beginning)
            }
            Command::WithRecords(with) => Beginning::of(&with.command, reply),
            _ => None,
        }
    }

    fn of_own<'a>(begin: &'a BeginOwnCharge, reply: &Reply) -> Option<Beginning<'a>> {
        match reply {
            Reply::Permitted(permission) => Some(Beginning {
                invoice: &begin.invoice,
                token: Some(permission.token),
                amount: Some(begin.amount),
            }),
            _ => None,
        }
    }
}

impl Ledger {
    /// Checks the attempt that `command` has just begun or continued. It must be the invoice's only
    /// unresolved attempt, open, for no more than is due, and the lease holder's or the customer's.
    /// Each of the invoice's other attempts must have ended with a sufficient proof.
    ///
    /// Returns the violation, or None if the attempt may be charged. Also returns None if the
    /// command begins no attempt, or has not run because its invoice is archived.
    pub(crate) fn self_check(
        &self,
        command_index: usize,
        command: &Command,
        reply: &Reply,
    ) -> Option<FailedSelfCheck> {
        if matches!(reply, Reply::RecordNeeded) {
            return None;
        }
        let beginning = Beginning::of(command, reply)?;
        let violation = match self.invoice(beginning.invoice) {
            Some(invoice) => check_attempt(invoice, &beginning).err()?,
            None => AttemptViolation::NotOneOpenAttempt { unresolved: 0 },
        };
        Some(FailedSelfCheck {
            command_index,
            invoice: beginning.invoice.clone(),
            violation,
        })
    }
}

/// The invoice must have one open attempt, for no more than is due, and by the lease's holder
/// unless it is the customer's. Its ended attempts must fit their proofs.
fn check_attempt(invoice: &Invoice, beginning: &Beginning<'_>) -> Result<(), AttemptViolation> {
    let unresolved = invoice
        .attempts()
        .filter(|attempt| attempt.is_unresolved())
        .count();
    let attempt = invoice
        .unresolved_attempt()
        .filter(|attempt| unresolved == 1 && attempt.state == AttemptState::Open)
        .ok_or(AttemptViolation::NotOneOpenAttempt { unresolved })?;

    // A caller that names no amount charges the whole debt.
    let debt = invoice.stated_amount();
    let callers_amount = beginning.token.and(beginning.amount.or(debt));
    let amount = invoice.amount_of_attempt(attempt).max(callers_amount);
    let amount_minor = amount.map_or(u64::MAX, AmountMinor::get);
    let due_minor = invoice.balance().due;
    if amount_minor > due_minor {
        return Err(AttemptViolation::MoreThanDue {
            amount_minor,
            due_minor,
        });
    }

    let holder = invoice.slot.lease().map(|lease| lease.token);
    let is_permitted = match beginning.token {
        Some(token) => holder == Some(token) && attempt.token == token,
        None => attempt.is_by_customer(),
    };
    if !is_permitted {
        let token = beginning.token.unwrap_or(attempt.token);
        return Err(AttemptViolation::NotLeaseHolder { token });
    }

    for ended in invoice.slot.attempts() {
        if !ended.is_unresolved() && !ended.fits_its_proof() {
            let number = ended.number;
            return Err(AttemptViolation::EndedWithoutProof { number });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use billing_leases::{Attempt, Proof};

    use super::*;
    use crate::command::{
        BeginCharge, BeginPayment, Finality, OpenCustomerAttempt, Terms, WithRecords,
    };
    use crate::ids::{AttemptNumber, RequestId};
    use crate::ledger::tests::{busy, damage::in_slot, text};
    use crate::own_charge::{OwnAttempt, RunningHolder};

    /// The invoice `charging` of 500, whose lease holder has begun an attempt.
    fn charging() -> (Ledger, BeginCharge) {
        let ledger = busy();
        let invoice: InvoiceId = text("charging");
        let begin = BeginCharge {
            token: ledger.invoice(&invoice).unwrap().lease_token(),
            invoice,
            terms: Arc::new(Terms::manual()),
        };
        (ledger, begin)
    }

    /// Damages the invoice, and returns what the check says after the command.
    fn check(
        damage: impl FnOnce(&mut Invoice),
        command: impl FnOnce(BeginCharge) -> Command,
    ) -> Option<AttemptViolation> {
        let (mut ledger, begin) = charging();
        damage(Arc::make_mut(
            ledger.invoices.get_mut(&begin.invoice).unwrap(),
        ));
        let failed = ledger.self_check(0, &command(begin), &Reply::Done);
        failed.map(|failed| failed.violation)
    }

    fn payment_of(amount: u64) -> impl FnOnce(BeginCharge) -> Command {
        let amount = AmountMinor::new(amount).unwrap();
        move |begin| Command::BeginPayment(BeginPayment { begin, amount })
    }

    fn by_customer(begin: BeginCharge) -> Command {
        Command::OpenCustomerAttempt(OpenCustomerAttempt {
            invoice: begin.invoice,
            terms: begin.terms,
        })
    }

    #[test]
    fn the_holders_only_attempt_for_what_is_due_passes() {
        assert_eq!(check(|_| {}, Command::BeginCharge), None);
        assert_eq!(check(|_| {}, payment_of(500)), None);
    }

    #[test]
    fn a_second_or_a_missing_or_a_withdrawn_attempt_fails() {
        let fails_with = |unresolved| Some(AttemptViolation::NotOneOpenAttempt { unresolved });
        let second = in_slot(|slot| slot.attempts.push(slot.attempts[0].clone()));
        assert_eq!(check(second, Command::BeginCharge), fails_with(2));
        let missing = in_slot(|slot| slot.attempts.clear());
        assert_eq!(check(missing, Command::BeginCharge), fails_with(0));
        let withdrawn = in_slot(|slot| slot.attempts[0].state = AttemptState::Withdrawn);
        assert_eq!(check(withdrawn, Command::BeginCharge), fails_with(1));
    }

    #[test]
    fn more_than_is_due_fails_in_the_attempt_and_in_the_command() {
        let too_much = Some(AttemptViolation::MoreThanDue {
            amount_minor: 501,
            due_minor: 500,
        });
        let raised = in_slot(|slot| {
            slot.attempts[0].extension.amount = AmountMinor::new(501).ok();
        });
        assert_eq!(check(raised, payment_of(500)), too_much);
        assert_eq!(check(|_| {}, payment_of(501)), too_much);
        let with_records = |begin| {
            Command::WithRecords(Box::new(WithRecords {
                records: Vec::new(),
                command: payment_of(501)(begin),
            }))
        };
        assert_eq!(check(|_| {}, with_records), too_much);
    }

    #[test]
    fn only_the_customers_attempt_needs_no_lease() {
        let token = charging().1.token;
        let no_holder = Some(AttemptViolation::NotLeaseHolder { token });
        let unleased = in_slot(|slot| slot.lease = None);
        assert_eq!(check(&unleased, Command::BeginCharge), no_holder);
        assert_eq!(check(&unleased, by_customer), no_holder);
        let other_holder = in_slot(|slot| slot.lease.as_mut().unwrap().token.0 += 1);
        assert_eq!(check(other_holder, Command::BeginCharge), no_holder);
        let customers = in_slot(|slot| {
            slot.lease = None;
            slot.attempts[0].extension.by_customer = Some(());
        });
        assert_eq!(check(&customers, by_customer), None);
        assert_eq!(check(&customers, Command::BeginCharge), no_holder);
    }

    /// Checks attempt 2, after `end` has ended the own attempt 1, whose only holder has ended.
    fn check_after(end: impl Fn(&mut Attempt)) -> Option<AttemptViolation> {
        let two_attempts = in_slot(|slot| {
            let mut first = slot.attempts[0].clone();
            first.extension.own = Some(Box::new(OwnAttempt::new(RequestId::new([1; 16]))));
            first.extension.running_holders = Some(Vec::new());
            end(&mut first);
            slot.attempts[0].number = AttemptNumber::new(2).unwrap();
            slot.attempts.insert(0, first);
        });
        check(two_attempts, Command::BeginCharge)
    }

    /// The proof of `end` passes, and fails after each of the damages.
    fn passes_until(end: fn(&mut Attempt), damages: &[fn(&mut Attempt)]) {
        assert_eq!(check_after(end), None);
        let number = AttemptNumber::new(1).unwrap();
        for (index, damage) in damages.iter().enumerate() {
            let violation = check_after(|attempt| {
                end(attempt);
                damage(attempt);
            });
            let unproven = Some(AttemptViolation::EndedWithoutProof { number });
            assert_eq!(violation, unproven, "damage {index}");
        }
    }

    fn send_later(attempt: &mut Attempt) {
        attempt.not_after = attempt.not_after.plus(1);
    }

    #[test]
    fn a_decline_proves_nothing_after_a_second_holder_or_an_unknown_outcome() {
        let decline = |attempt: &mut Attempt| {
            attempt.state = AttemptState::Declined;
            attempt.proof = Some(Proof::Declined {
                finality: Finality::SoleSend,
                object: None,
            });
        };
        passes_until(
            decline,
            &[
                |attempt| attempt.taken_over = true,
                |attempt| attempt.extension.own.as_mut().unwrap().was_unknown = true,
                |attempt| attempt.state = AttemptState::Cancelled,
                |attempt| attempt.proof = None,
            ],
        );
    }

    #[test]
    fn a_look_up_proves_nothing_while_a_holder_or_its_request_may_run() {
        let look_up = |attempt: &mut Attempt| {
            let asked_at = attempt.in_flight_until();
            attempt.state = AttemptState::Cancelled;
            attempt.proof = Some(Proof::NoPayment { asked_at });
        };
        let keep_running = |attempt: &mut Attempt| {
            attempt.extension.running_holders = Some(vec![RunningHolder {
                token: attempt.token,
                name: text("ana"),
                request: RequestId::new([1; 16]),
            }]);
        };
        let lose_holders = |attempt: &mut Attempt| attempt.extension.running_holders = None;
        passes_until(look_up, &[send_later, keep_running, lose_holders]);
    }

    #[test]
    fn a_persons_word_proves_nothing_while_a_request_may_run() {
        let resolve = |attempt: &mut Attempt| {
            attempt.state = AttemptState::Cancelled;
            attempt.proof = Some(Proof::Person {
                at: attempt.in_flight_until(),
                evidence: text("the provider has no payment"),
            });
        };
        passes_until(resolve, &[send_later]);
    }

    #[test]
    fn loading_does_not_replace_the_holders_of_an_attempt() {
        let (ledger, begin) = charging();
        let mut slot = ledger.invoice(&begin.invoice).unwrap().slot.clone();
        let number = slot.attempts()[0].number;
        let without_holders = slot.attempts()[0].extension.clone();
        let holder = RunningHolder {
            token: begin.token,
            name: text("ana"),
            request: RequestId::new([1; 16]),
        };
        slot.add_holder(holder, None, true);
        assert!(!slot.load_extension(number, without_holders));
        assert_eq!(slot.attempts()[0].is_running(begin.token), Some(true));
    }
}
