//! Finds an event's customer, amounts and reason in the audit records of its invoice. Pure.
//!
//! An event must be the same at every reading. So these functions read only the records before the
//! event's own, and a following one that the same command has written. They compute no balance.

use billing_types::{AmountMinor, AuditEvent, AuditRecord, Currency, CustomerId, DeclineCode};

use super::{EntryAmount, Event, EventKind, time};

/// A debt as its owner has stated it.
struct StatedDebt<'a> {
    customer: &'a CustomerId,
    amount: AmountMinor,
    currency: Currency,
}

/// Fills the fields that are as of the event. `history` has the invoice's records, oldest
/// first, and the event's record is at the position `own`.
pub fn add_details(event: &mut Event, history: &[AuditRecord], own: usize) {
    let record = &history[own];
    add_debt(event, &history[..=own]);
    event.entry = entry_amount(history, own);
    match event.kind {
        EventKind::Declined => {
            event.reason.clone_from(&event.reference);
            event.attempt = record.key.as_ref().map(|key| key.number.get());
            event.next_attempt_at = next_attempt_ms(history, own).map(time);
        }
        EventKind::Failed => {
            event.reason = last_refusal(&history[..own]).map(ToString::to_string);
        }
        EventKind::Paid => event.first = is_first_paid(&history[..own]),
        _ => {}
    }
}

/// Fills the customer and the amount with the debt that stands after these records.
pub fn add_debt(event: &mut Event, records: &[AuditRecord]) {
    if let Some(debt) = stated_debt(records) {
        event.customer = Some(debt.customer.to_string());
        event.amount_minor = Some(debt.amount.get());
        event.currency = Some(debt.currency.to_string());
    }
}

/// Returns the debt that stands after these records.
fn stated_debt(records: &[AuditRecord]) -> Option<StatedDebt<'_>> {
    for record in records.iter().rev() {
        match &record.what {
            AuditEvent::Submitted {
                customer,
                amount,
                currency,
            }
            | AuditEvent::Corrected {
                customer,
                amount,
                currency,
            } => {
                return Some(StatedDebt {
                    customer,
                    amount: *amount,
                    currency: *currency,
                });
            }
            AuditEvent::DebtTakenBack => return None,
            _ => {}
        }
    }
    None
}

/// Whether a `Paid` that follows these records is the first of its debt. It is only if they reach
/// back to the debt's first statement without another `Paid`. `None`: they have neither, because
/// the audit log has removed its oldest records.
fn is_first_paid(before: &[AuditRecord]) -> Option<bool> {
    before.iter().rev().find_map(|record| match record.what {
        AuditEvent::Paid => Some(false),
        AuditEvent::Submitted { .. } => Some(true),
        _ => None,
    })
}

/// Returns the code of the decline or rejection with which these records end. A late decline has
/// the cancellation of its provider object after it.
fn last_refusal(before: &[AuditRecord]) -> Option<&DeclineCode> {
    let last = before.iter().rfind(|record| {
        record.what.lease().is_none() && !matches!(record.what, AuditEvent::ObjectCancelled { .. })
    })?;
    match &last.what {
        AuditEvent::Declined { code, .. } | AuditEvent::NotCharged { code, .. } => Some(code),
        _ => None,
    }
}

/// Returns the Unix time of the attempt that the decline at `own` has scheduled.
///
/// The record has the gate's wait even if the ledger does not follow it, as for a caller that does
/// its own retries. The ledger then changes the status before it ends the lease. A customer's
/// attempt leaves the earlier schedule as it was.
fn next_attempt_ms(history: &[AuditRecord], own: usize) -> Option<u64> {
    let decline = &history[own];
    let AuditEvent::NotCharged {
        proven: true,
        retry_in: Some(wait),
        ..
    } = &decline.what
    else {
        return None;
    };
    let keeps_status = matches!(history.get(own + 1)?.what, AuditEvent::LeaseEnded { .. });
    let is_by_customer = history[..own].iter().any(|record| {
        record.what == AuditEvent::CustomerAttemptOpened && record.key == decline.key
    });
    (keeps_status && !is_by_customer).then(|| decline.wall.plus(wait.get()).0)
}

/// Returns the amount of the entry or the dispute that the record at `own` records or corrects.
pub(super) fn entry_amount(history: &[AuditRecord], own: usize) -> Option<EntryAmount> {
    let (amount_minor, currency) = match &history[own].what {
        AuditEvent::EntryRecorded {
            amount, currency, ..
        } => (*amount, *currency),
        AuditEvent::DisputeOpened {
            amount, currency, ..
        }
        | AuditEvent::EntryCorrected {
            amount, currency, ..
        } => (amount.get(), *currency),
        AuditEvent::Charged { .. } | AuditEvent::MarkedPaid { .. } => {
            return payment_amount(history, own);
        }
        _ => return None,
    };
    (amount_minor > 0).then(|| EntryAmount {
        amount_minor,
        currency: currency.map(|currency| currency.to_string()),
    })
}

/// Returns the amount of the payment or transfer at `own`. If it is reported again, as after a
/// strike, its first record counts.
///
/// An `EntryRecorded` follows that record, unless the amount is the invoice's total. Releases 1 and
/// 2 wrote none, and put a payment of another amount into review. So a review leaves it unknown.
fn payment_amount(history: &[AuditRecord], own: usize) -> Option<EntryAmount> {
    let what = &history[own].what;
    let first = history.iter().position(|record| record.what == *what)?;
    match (what, history.get(first + 1).map(|next| &next.what)) {
        (
            AuditEvent::Charged { reference } | AuditEvent::MarkedPaid { reference },
            Some(AuditEvent::EntryRecorded { id, .. }),
        ) if id == reference => entry_amount(history, first + 1),
        (AuditEvent::Charged { .. }, Some(AuditEvent::PutInReview { .. })) => None,
        _ => stated_debt(&history[..first]).map(|debt| EntryAmount {
            amount_minor: debt.amount.get(),
            currency: Some(debt.currency.to_string()),
        }),
    }
}

#[cfg(test)]
mod tests {
    use billing_types::{
        Actor, CHAIN_START, ClusterTime, FencingToken, Reference, ReviewReason, WallTime,
    };

    use super::*;

    type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

    fn history(events: &[&AuditEvent]) -> Vec<AuditRecord> {
        let record = |what: &&AuditEvent| AuditRecord {
            index: 0,
            at: ClusterTime(0),
            wall: WallTime(0),
            actor: Actor::ledger(),
            what: (*what).clone(),
            invoice: None,
            token: FencingToken::NONE,
            key: None,
            hash: CHAIN_START,
        };
        events.iter().map(record).collect()
    }

    fn submitted() -> Result<AuditEvent> {
        Ok(AuditEvent::Submitted {
            customer: CustomerId::new("ana")?,
            amount: AmountMinor::new(8_000)?,
            currency: "EUR".to_owned().try_into()?,
        })
    }

    #[test]
    fn a_history_without_its_beginning_marks_no_event_as_the_first() -> Result<()> {
        let whole = history(&[&submitted()?, &AuditEvent::Paid, &AuditEvent::Failed]);
        assert_eq!(is_first_paid(&whole[..1]), Some(true));
        assert_eq!(is_first_paid(&whole), Some(false));
        assert_eq!(is_first_paid(&whole[1..]), Some(false));
        assert_eq!(is_first_paid(&whole[2..]), None);
        Ok(())
    }

    #[test]
    fn a_payment_of_release_2_has_the_total_unless_it_led_to_a_review() -> Result<()> {
        let reference = Reference::new("pi_1")?;
        let charged = AuditEvent::Charged { reference };
        let paid = history(&[&submitted()?, &charged, &AuditEvent::Paid]);
        let amount = entry_amount(&paid, 1).map(|entry| entry.amount_minor);
        assert_eq!(amount, Some(8_000));
        let reason = ReviewReason::OtherSum;
        let asked = history(&[&submitted()?, &charged, &AuditEvent::PutInReview { reason }]);
        assert_eq!(entry_amount(&asked, 1), None);
        Ok(())
    }
}
