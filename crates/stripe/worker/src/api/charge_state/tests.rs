//! The transitions of a charge call, as a table.

use anyhow::{Result, bail};
use billing_types::{AmountMinor, Currency, CustomerId, InvoiceId};

use super::*;

/// A row is a call, the events so far, the invoice as it was last read, and the next action. A
/// call for `default` names no payment method, and one for `exact` asks for an exact amount.
const TRANSITIONS: &str = "
    card    |                                                      | paid        | Answer
    card    |                                                      | awaits debt | StateDebt
    card    |                                                      | cancelled   | Cancelled
    card    |                                                      | unknown     | LockInvoice
    card    |                                                      | requested   | LockInvoice
    card    |                                                      | charging    | LockInvoice
    card    | stated                                               | failed      | LockInvoice
    card    | lock                                                 | paid        | Answer
    card    | lock                                                 | unknown     | WaitForSlot
    card    | lock                                                 | requested   | AttemptStored
    card    | lock                                                 | charging    | Pause
    card    | lock, attempted                                      | requested   | Pause with slot
    card    | lock, attempted, paused with slot                    | requested   | AttemptStored
    card    | lock, attempted, paused with slot                    | failed      | WaitForSlot
    card    | lock, attempted, slot                                | failed      | Pause with slot

    card    | lock, slot                                           | unknown     | Request
    card    | lock, slot, no attempt                               | unknown     | Pause with slot
    card    | lock, slot, unclear                                  | unknown     | ReadCustomer
    card    | lock, slot                                           | failed      | Request
    card    | lock, slot                                           | from a file | ReadCustomer
    card    | lock, slot, customer                                 | from a file | Request
    default | lock, slot                                           | unknown     | ReadCustomer
    default | lock, slot                                           | failed      | ReadCustomer
    default | lock, slot, customer                                 | failed      | Request

    card    | lock, slot, granted                                  | failed      | AttemptGranted
    card    | lock, slot, granted, attempted                       | paid        | Answer
    card    | lock, slot, granted, attempted                       | charging    | Pause with slot
    card    | lock, slot, granted, attempted                       | failed      | Pause with slot
    card    | lock, slot, granted, attempted, paused with slot     | failed      | Request
    card    | lock, slot, granted, attempted, paused               | failed      | WaitForSlot
    card    | lock, slot, granted, attempted                       | declined    | Declined
    card    | lock, slot, unclear                                  | requested   | Pause with slot
    card    | lock, slot, unclear, paused with slot                | requested   | AttemptStored
    card    | lock, slot, no attempt                               | charging    | Pause

    card    | lock, slot                                           | blocked     | Request
    card    | lock, slot, no attempt                               | blocked     | Declined
    card    | lock, slot, no attempt, paused with slot             | blocked     | Request

    card    | lock, slot, unclear, unclear, paused with slot       | failed      | Request
    card    | lock, slot, unclear, unclear, no attempt             | failed      | Pause with slot
    card    | lock, slot, unclear, unclear, unclear                | failed      | Unavailable
    card    | lock, slot, unclear, unclear, granted                | failed      | AttemptGranted
    card    | lock, slot, unclear, unclear, granted, attempted     | failed      | Unavailable
    card    | lock, slot, unclear, unclear, unclear                | requested   | Pause with slot

    card    |                                                      | partly paid | LockInvoice
    exact   |                                                      | partly paid | AmountNotDue
";

/// A call for 80.00 EUR.
fn call(kind: &str) -> Result<ChargeCall> {
    let mut call = ChargeCall::new(
        InvoiceId::new("inv-1")?,
        CustomerId::new("cus_ana")?,
        AmountMinor::new(8000)?,
        Currency::new("EUR")?,
    );
    if kind != "default" {
        call.method = Some(MethodId::new("pm")?);
    }
    call.exact_amount = kind == "exact";
    Ok(call)
}

fn event(name: &str) -> Result<ChargeEvent> {
    Ok(match name {
        "stated" => ChargeEvent::DebtStated,
        "lock" => ChargeEvent::Locked { has_waited: false },
        "lock after a wait" => ChargeEvent::Locked { has_waited: true },
        "slot" => ChargeEvent::GotSlot { has_waited: false },
        "slot after a wait" => ChargeEvent::GotSlot { has_waited: true },
        "customer" => ChargeEvent::CustomerRead(MethodId::new("pm")?),
        "granted" => ChargeEvent::RequestGranted { after: 1 },
        "no attempt" => ChargeEvent::RequestGotNoAttempt,
        "unclear" => ChargeEvent::RequestUnclear,
        "attempted" => ChargeEvent::Attempted,
        "paused" => ChargeEvent::Paused { keeps_slot: false },
        "paused with slot" => ChargeEvent::Paused { keeps_slot: true },
        other => bail!("{other} is no event"),
    })
}

/// The invoice of `debt` after attempt 1, with an order for this worker's account.
fn invoice(name: &str, debt: &Debt) -> Result<InvoiceFacts> {
    use v1::InvoiceStatus::{Cancelled, Charging, Failed, Paid, Pending, Waiting};
    let mut message = v1::InvoiceBalance::default();
    message.set_owner(v1::Owner::Api);
    let mut order = v1::Order {
        account: Some(v1::ProviderAccount::default()),
        ..Default::default()
    };
    let mut submitted = Some(debt.to_invoice());
    let status = match name {
        "unknown" => return Ok(InvoiceFacts::default()),
        "paid" => Paid,
        "cancelled" => Cancelled,
        "charging" => Charging,
        "failed" => Failed,
        "awaits debt" => {
            message.awaits_debt = true;
            submitted = None;
            Waiting
        }
        "requested" => {
            order.requested = true;
            Pending
        }
        "from a file" => {
            message.set_owner(v1::Owner::Operator);
            Pending
        }
        "partly paid" => {
            let balance = message.balance.get_or_insert_default();
            balance.entries.push(v1::Entry::default());
            balance.due_minor = 5000;
            Pending
        }
        // The bank has declined the card before the call came, or since.
        "blocked" | "declined" => {
            let decline = v1::MethodDecline {
                payment_method: "pm".into(),
                attempt: if name == "blocked" { 1 } else { 2 },
                counted: true,
                retry_in_ms: 60_000,
                ..Default::default()
            };
            order.declines.push(decline);
            Pending
        }
        other => bail!("{other} is no invoice"),
    };
    let read = message.invoice.get_or_insert_default();
    read.set_status(status);
    read.invoice = submitted;
    read.attempts = 1;
    message.order = Some(order);
    Ok(message.into())
}

#[test]
fn the_events_and_the_invoice_decide_the_next_action() -> Result<()> {
    for row in TRANSITIONS.lines().filter(|row| !row.trim().is_empty()) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [kind, events, last_read, wanted] = cells[..] else {
            bail!("{row} does not have four cells");
        };
        let call = call(kind)?;
        let mut state = ChargeState::new(&call, &invoice("failed", &call.debt)?)?;
        for name in events.split_terminator(", ") {
            state.apply(event(name)?);
        }
        let account = v1::ProviderAccount::default();
        let found = match state.decide(&call, &account, &invoice(last_read, &call.debt)?) {
            Ok(ChargeAction::StateDebt(_)) => "StateDebt".to_owned(),
            Ok(ChargeAction::Request(_)) => "Request".to_owned(),
            Ok(ChargeAction::Pause { keeps_slot: true }) => "Pause with slot".to_owned(),
            Ok(ChargeAction::Pause { keeps_slot: false }) => "Pause".to_owned(),
            Ok(action) => format!("{action:?}"),
            Err(error) => format!("{:?}", error.reason),
        };
        assert_eq!(found, wanted, "{row}");
    }
    Ok(())
}

#[test]
fn a_call_reads_the_invoice_again_after_a_wait_or_a_change() -> Result<()> {
    for (name, reads_again) in [
        ("stated", true),
        ("lock", false),
        ("lock after a wait", true),
        ("slot", false),
        ("slot after a wait", true),
        ("customer", true),
        ("granted", false),
        ("no attempt", true),
        ("unclear", true),
        ("attempted", true),
        ("paused", true),
    ] {
        assert_eq!(event(name)?.outdates_invoice(), reads_again, "{name}");
    }
    Ok(())
}

#[test]
fn a_call_keeps_its_slot_only_while_its_own_order_is_charged() {
    use InvoiceStatus::*;
    for (step, status, requests, keeps) in [
        (ChargeStep::Wait, Processing, 1, true),
        (ChargeStep::Wait, Charging, 1, true),
        (ChargeStep::Charge, Pending, 1, true),
        (ChargeStep::Wait, Charging, 0, false),
        (ChargeStep::Wait, InDoubt, 1, false),
        (ChargeStep::Wait, Failed, 1, false),
    ] {
        let found = keeps_slot(step, Some(status), requests);
        assert_eq!(found, keeps, "{step:?}, {status:?}, {requests}");
    }
}
