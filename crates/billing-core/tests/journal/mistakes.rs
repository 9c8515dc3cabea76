//! An operator's mistakes, and their remedies. No mistake changes the true events.

use billing_core::*;

use crate::commands::{self, DAY_MS, entry_id, noon, wall_time};
use crate::dice::Dice;
use crate::office::Office;
use crate::oracle::{Channel, Day, Event, FIRST, Oracle, SECOND};
use crate::story::AMOUNTS;

/// The id of an entry for money that has never moved. No story has as many days.
const PHANTOM: Day = 99;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    Transfer,
    MarkPaid,
    CreditNote,
    Refund,
    Split,
    Strike,
    Keep,
    Cancellation,
    Correction,
    /// These three are slips in the record of a true event.
    MistypedAmount,
    MistypedDate,
    MistypedSplit,
}

/// The actions that an operator can take without any reason.
const NEEDLESS: [Mistake; 11] = [
    Mistake::Transfer,
    Mistake::MarkPaid,
    Mistake::CreditNote,
    Mistake::Refund,
    // The ledger refuses most splits.
    Mistake::Split,
    Mistake::Split,
    Mistake::Split,
    Mistake::Strike,
    Mistake::Keep,
    Mistake::Cancellation,
    Mistake::Correction,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemedyKind {
    Undo,
    Strike,
    Correction,
}

/// How an operator takes a mistake back.
#[derive(Clone, Debug)]
pub struct Remedy {
    pub mistake: Mistake,
    pub kind: RemedyKind,
    pub action: Action,
}

/// Takes an action for which the world gives no reason. Returns None, and changes nothing, if the
/// ledger does not take the drawn one.
pub fn act_needlessly(office: &mut Office, truth: &Oracle, dice: &mut Dice) -> Option<Remedy> {
    let mistake = *dice.pick(&NEEDLESS);
    let has_second = truth.invoices[SECOND].debt.is_some();
    let invoice = if has_second && dice.percent(25) {
        SECOND
    } else {
        FIRST
    };
    let view = office.view(invoice)?;
    let version = view.journal.as_ref()?.version;
    let amount = *dice.pick(&AMOUNTS);
    let mut pick_entry = |fits: fn(&EntryView) -> bool| {
        let entries: Vec<_> = view.entries.iter().filter(|entry| fits(entry)).collect();
        (!entries.is_empty()).then(|| dice.pick(&entries).id.clone())
    };
    let phantom = |kind, amount| {
        let mut record = commands::entry(invoice, PHANTOM, kind, amount);
        record.at = None;
        commands::typed(record, true)
    };
    let is_payment = |entry: &EntryView| entry.kind.is_money_in() && entry.split_from.is_none();
    let action = match mistake {
        Mistake::Transfer => phantom(EntryKind::Transfer, amount),
        Mistake::MarkPaid => phantom(EntryKind::Transfer, 0),
        Mistake::CreditNote => phantom(EntryKind::CreditNote, amount),
        Mistake::Refund => phantom(
            EntryKind::Refund {
                payment: pick_entry(is_payment)?,
            },
            amount,
        ),
        Mistake::Split if has_second => {
            commands::split(invoice, pick_entry(is_payment)?, amount.min(20))
        }
        Mistake::Strike => commands::strike(invoice, pick_entry(|entry| !entry.struck)?),
        Mistake::Keep => commands::keep(invoice, pick_entry(is_payment)?),
        Mistake::Cancellation => commands::cancellation(invoice),
        Mistake::Correction => {
            commands::correction(invoice, pick_entry(|entry| entry.is_typed)?, amount, None)
        }
        _ => return None,
    };
    let mut mistaken = office.clone();
    let undoable = |office: &Office| {
        let of_invoice = |invoice| {
            let actions = office
                .journal(invoice)
                .into_iter()
                .flat_map(|journal| journal.undoable.clone());
            actions.map(move |action| (invoice, action))
        };
        of_invoice(FIRST)
            .chain(of_invoice(SECOND))
            .collect::<Vec<_>>()
    };
    mistaken.act(action).ok()?;
    if mistaken.version(invoice) == version {
        return None;
    }
    let recorded_at = Some(wall_time(mistaken.now_ms));
    let (holder, made) = undoable(&mistaken)
        .into_iter()
        .rfind(|(_, action)| action.recorded_at == recorded_at)
        .unwrap_or_else(|| panic!("the ledger offers no undo of this {mistake:?}"));
    *office = mistaken;
    let is_phantom = made.entry == Some(entry_id(PHANTOM));
    let is_unsplit =
        |id: &Reference| commands::day_of(id).is_some_and(|day| truth.payment(day).share.is_none());
    let (kind, action) = match made.entry.clone() {
        Some(id) if is_phantom && dice.percent(40) => {
            (RemedyKind::Strike, commands::strike(invoice, id))
        }
        // Only an undo brings back a share that the other invoice no longer lacks.
        Some(id) if mistake == Mistake::Split && is_unsplit(&id) && dice.percent(60) => {
            (RemedyKind::Correction, commands::split(invoice, id, 0))
        }
        _ => (RemedyKind::Undo, commands::undo(holder, &made)),
    };
    Some(Remedy {
        mistake,
        kind,
        action,
    })
}

/// Records today's event with a wrong amount or date. Returns None, and changes nothing, if no
/// operator types this event, or the ledger refuses the slip.
pub fn mistype(
    office: &mut Office,
    event: Event,
    truth: &Oracle,
    dice: &mut Dice,
) -> Option<Remedy> {
    let day = truth.today - 1;
    let wrong = *dice.pick(&AMOUNTS);
    let (invoice, kind, amount) = match event {
        Event::Paid {
            invoice,
            amount,
            channel: Channel::Transfer,
        } => (invoice, EntryKind::Transfer, amount),
        Event::CreditNote { invoice, amount } => (invoice, EntryKind::CreditNote, amount),
        Event::Refunded { payment, amount } if !truth.payment(payment).channel.is_at_provider() => {
            let kind = EntryKind::Refund {
                payment: entry_id(payment),
            };
            (truth.payment(payment).invoice, kind, amount)
        }
        Event::Split { payment, amount } if amount != wrong => {
            office
                .act(commands::split(FIRST, entry_id(payment), wrong))
                .ok()?;
            return Some(Remedy {
                mistake: Mistake::MistypedSplit,
                kind: RemedyKind::Correction,
                action: commands::split(FIRST, entry_id(payment), amount),
            });
        }
        _ => return None,
    };
    let mut record = commands::entry(invoice, day, kind, amount);
    let action = commands::correction(invoice, entry_id(day), amount, record.at);
    let mistake = if wrong == amount || dice.percent(30) {
        record.at = Some(wall_time(
            noon(day).saturating_sub(dice.between(1, 4) * DAY_MS),
        ));
        Mistake::MistypedDate
    } else {
        record.amount = commands::minor(wrong);
        Mistake::MistypedAmount
    };
    office.act(commands::typed(record, true)).ok()?;
    Some(Remedy {
        mistake,
        kind: RemedyKind::Correction,
        action,
    })
}
