//! Builds the commands by which gates and operators tell the ledger about an event.

use billing_core::*;

use crate::oracle::Day;

pub const HOUR_MS: u64 = 3_600_000;
pub const DAY_MS: u64 = 24 * HOUR_MS;
const WALL_START_MS: u64 = 1_790_000_000_000;
const INVOICE_IDS: [&str; 2] = ["first", "second"];

/// Returns when the event of this day happens, in milliseconds since the story has begun.
pub fn noon(day: Day) -> u64 {
    day as u64 * DAY_MS + 12 * HOUR_MS
}

pub fn wall_time(ms: u64) -> WallTime {
    WallTime(WALL_START_MS + ms)
}

pub fn invoice_id(invoice: usize) -> InvoiceId {
    InvoiceId::new(INVOICE_IDS[invoice]).expect("a word")
}

/// The inverse of [`invoice_id`].
pub fn index_of(id: &InvoiceId) -> usize {
    let index = INVOICE_IDS.iter().position(|known| *known == id.as_str());
    index.expect("an invoice of the story")
}

pub fn entry_id(day: Day) -> Reference {
    Reference::new(&format!("e{day}")).expect("a word")
}

/// The inverse of [`entry_id`].
pub fn day_of(id: &Reference) -> Option<Day> {
    id.as_str().strip_prefix('e')?.parse().ok()
}

/// Returns None for 0.
pub fn minor(amount: i64) -> Option<AmountMinor> {
    AmountMinor::new(amount.try_into().ok()?).ok()
}

pub fn evidence() -> Evidence {
    Evidence::new("seen in the books").expect("a short text")
}

fn euro() -> Currency {
    Currency::new("EUR").expect("a currency")
}

pub fn statement(invoice: usize, amount: i64, is_correction: bool) -> Command {
    let submit = SubmitInvoice {
        invoice: invoice_id(invoice),
        customer: CustomerId::new("ana").expect("a word"),
        amount: minor(amount).expect("a debt is positive"),
        currency: euro(),
        due_at: None,
        priority: Priority::new(0).expect("the default"),
    };
    Command::StateDebt(Box::new(StateDebt {
        correct_attempted: is_correction,
        ..StateDebt::new(submit, Owner::Operator)
    }))
}

/// Builds the entry with the id and the date of this day. An amount of 0 means all that is due.
pub fn entry(invoice: usize, day: Day, kind: EntryKind, amount: i64) -> RecordEntry {
    RecordEntry {
        amount: minor(amount),
        currency: Some(euro()),
        at: Some(wall_time(noon(day))),
        ..RecordEntry::new(&invoice_id(invoice), &entry_id(day), kind)
    }
}

/// Lets a payment or transfer wait for its debt.
fn money(record: RecordEntry) -> RecordMoney {
    RecordMoney {
        awaited: record.kind.is_money_in().then(Awaited::default),
        record,
        other_invoices: Vec::new(),
    }
}

/// A gate reports the entry.
pub fn reported(record: RecordEntry) -> Command {
    Command::RecordMoney(Box::new(money(record)))
}

/// An operator types the entry.
pub fn typed(record: RecordEntry, even_if_paid: bool) -> Action {
    Action::Record {
        money: money(record),
        day: None,
        even_if_paid,
    }
}

pub fn news(invoice: usize, payment: Day, day: Day, news: PaymentNews) -> Command {
    Command::ReportOnPayment(Box::new(ReportOnPayment {
        invoice: invoice_id(invoice),
        payment: entry_id(payment),
        news,
        at: Some(wall_time(noon(day))),
    }))
}

pub fn cancellation(invoice: usize) -> Action {
    Action::Cancel(CancelDebt {
        cancel: CancelInvoice {
            invoice: invoice_id(invoice),
            reason: None,
        },
        stop_reason: None,
        even_if_unknown: false,
    })
}

/// Keeps an overpayment, or a payment that was reported after the cancellation.
pub fn keep(invoice: usize, payment: Reference) -> Action {
    let key = format!("L.1.{}", INVOICE_IDS[invoice]);
    Action::Resolve(ResolveCharge {
        invoice: invoice_id(invoice),
        key: IdempotencyKey::parse(&key).expect("a key"),
        verdict: Resolution::Charged(Charged {
            reference: payment,
            amount: None,
            currency: None,
        }),
        evidence: evidence(),
    })
}

/// Gives `amount` of a payment on the invoice `from` to the other invoice.
pub fn split(from: usize, payment: Reference, amount: i64) -> Action {
    let split = SplitPayment {
        invoice: invoice_id(from),
        payment,
        to: invoice_id(1 - from),
        amount: minor(amount),
    };
    Action::Split {
        split,
        even_if_unknown: true,
    }
}

pub fn strike(invoice: usize, reference: Reference) -> Action {
    Action::Strike(StrikePayment {
        invoice: invoice_id(invoice),
        reference,
        evidence: evidence(),
    })
}

pub fn correction(invoice: usize, entry: Reference, amount: i64, at: Option<WallTime>) -> Action {
    Action::Correct(CorrectEntry {
        invoice: invoice_id(invoice),
        entry,
        amount: minor(amount),
        date: at.map(|at| EntryDate { at, day: None }),
        reason: None,
    })
}

pub fn undo(invoice: usize, action: &UndoableAction) -> Action {
    Action::Undo(UndoAction {
        invoice: invoice_id(invoice),
        number: action.number,
        recorded_at: action.recorded_at,
        reason: None,
    })
}

pub fn explanation(invoice: usize, refund: Reference, was_gift: bool) -> Action {
    Action::ExplainRefund {
        invoice: invoice_id(invoice),
        refund,
        was_gift,
    }
}
