//! Draws the commands of releases 3 and 4, and leads the ledger into the states that only those
//! releases have.

use std::sync::Arc;

use billing_core::*;

use super::{Deck, not_charged};
use crate::dice::Dice;
use crate::naive::{FinalStatus, Model};

impl Deck {
    /// Usually turns a command into the command that today's workers and gates send for that
    /// purpose.
    pub(super) fn in_newer_form(&self, dice: &mut Dice, model: &Model, older: Command) -> Command {
        if dice.percent(15) {
            return older;
        }
        match older {
            Command::BeginCharge(begin) => {
                let invoice = model.invoices.get(&begin.invoice);
                let amount = invoice.map_or(0, |invoice| invoice.amount_to_charge());
                let amount = if dice.percent(5) { 900 } else { amount.max(1) };
                let amount = AmountMinor::new(amount).expect("in bounds");
                Command::BeginPayment(BeginPayment { begin, amount })
            }
            Command::ClaimInvoices(claim) => Command::ClaimWork(Box::new(ClaimWork {
                claim,
                account: ProviderAccount::from(&**dice.pick(&self.terms)),
                source: None,
            })),
            Command::SettleCharge(settle) => match &settle.outcome {
                AttemptOutcome::Charged(charged) if dice.percent(70) => {
                    let record = payment_entry(&settle.key, settle.token, charged);
                    self.record(dice, model, record)
                }
                _ => Command::SettleCharge(settle),
            },
            Command::SubmitOrCorrect(submit) if model.release >= 4 => {
                Command::StateDebt(Box::new(StateDebt::new(submit, Owner::Operator)))
            }
            Command::WithdrawInvoice(cancel) if model.release >= 4 => {
                Command::CancelDebt(CancelDebt {
                    cancel,
                    stop_reason: None,
                    even_if_unknown: false,
                })
            }
            other => other,
        }
    }

    /// A command that aims at a rule of releases 3 and 4. None: the drawn kind does not fit the
    /// invoice.
    pub(super) fn for_newer_rule(&mut self, dice: &mut Dice, model: &Model) -> Option<Command> {
        let id = dice.pick(&self.invoices).clone();
        let invoice = model.invoices.get(&id)?;
        if !self.honest && invoice.final_status == Some(FinalStatus::Failed) && dice.percent(70) {
            let terms = self.customer_terms(dice);
            let open = OpenCustomerAttempt { invoice: id, terms };
            return Some(Command::OpenCustomerAttempt(open));
        }
        match dice.below(18) {
            0..=2 => {
                let waiter = invoice.waiters.first()?;
                Some(Command::WithdrawWaiter(WithdrawWaiter {
                    session: waiter.session,
                    seq: waiter.seq,
                }))
            }
            3 | 4 => {
                let absent = self.acquires.iter().find(|acquire| {
                    let (session, seq) = acquire.requester.slot();
                    model.place_of_absent(session, seq).is_some()
                })?;
                if dice.percent(15) {
                    let (session, seq) = absent.requester.slot();
                    return Some(Command::ReleaseLease(ReleaseLease::BySeq { session, seq }));
                }
                Some(Command::AcquireLease(absent.clone()))
            }
            5 | 6 if !self.acquires.is_empty() => {
                let at = dice.index(self.acquires.len());
                Some(Command::AcquireLease(self.acquires[at].clone()))
            }
            7 | 8 => {
                invoice.lease.as_ref()?;
                Some(self.acquire_implicit(dice, id))
            }
            9 => Some(self.lower_what_is_due(dice, model, id)),
            // The other kinds report what a provider or a customer has done.
            _ if self.honest => None,
            10 | 11 => {
                invoice.live()?;
                let key = self.key(dice, model, &id);
                let outcome = not_charged(dice, "debit_refused", Finality::Sticky);
                Some(webhook(id, key, outcome))
            }
            12 | 13 => {
                let object = invoice.payable_object()?.id.clone();
                let key = self.key(dice, model, &id);
                Some(webhook(id, key, AttemptOutcome::Cancelled { object }))
            }
            14 => {
                let key = self.key(dice, model, &id);
                let token = self.token(dice, model, &id);
                let mut record = payment_entry(&key, token, &self.charged(dice));
                record.invoice = id;
                if dice.percent(30) {
                    record.key = None;
                }
                if dice.percent(20) {
                    record.at = Some(WallTime(model.wall - dice.below(30_000)));
                }
                dice.percent(50).then(|| self.record(dice, model, record))
            }
            15 => {
                // A payment comes without its key during an attempt, and later with it.
                invoice.live()?;
                let key = self.key(dice, model, &id);
                let token = self.token(dice, model, &id);
                let charged = Charged {
                    reference: Reference::new("ch-early").expect("short"),
                    amount: AmountMinor::new(300).ok(),
                    currency: None,
                };
                let mut record = payment_entry(&key, token, &charged);
                if invoice.entry(&charged.reference).is_none() {
                    record.key = None;
                }
                Some(self.record(dice, model, record))
            }
            _ => {
                let terms = self.customer_terms(dice);
                if dice.percent(70) {
                    let open = OpenCustomerAttempt { invoice: id, terms };
                    return Some(Command::OpenCustomerAttempt(open));
                }
                Some(Command::BeginCharge(BeginCharge {
                    token: self.token(dice, model, &id),
                    invoice: id,
                    terms,
                }))
            }
        }
    }

    /// A credit note, or a transfer of a part. An honest deck knows of no transfer.
    fn lower_what_is_due(&self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        let (kind, name) = if self.honest || dice.percent(50) {
            (EntryKind::CreditNote, "credit")
        } else {
            (EntryKind::Transfer, "transfer")
        };
        let id = Reference::new(&format!("{name} {}", dice.below(4))).expect("short");
        let record = RecordEntry {
            amount: AmountMinor::new(*dice.pick(&[100, 100, 100, 300, 900])).ok(),
            ..RecordEntry::new(&invoice, &id, kind)
        };
        self.record(dice, model, record)
    }

    /// One of the two commands that record an entry.
    fn record(&self, dice: &mut Dice, model: &Model, record: RecordEntry) -> Command {
        if model.release < 4 || dice.percent(50) {
            return Command::RecordEntry(Box::new(record));
        }
        Command::RecordMoney(Box::new(RecordMoney {
            record,
            awaited: None,
            other_invoices: Vec::new(),
        }))
    }

    /// The terms of a customer attempt, and sometimes by mistake those of a worker's.
    fn customer_terms(&self, dice: &mut Dice) -> Arc<Terms> {
        let terms = Arc::clone(dice.pick(&self.terms));
        if dice.percent(5) {
            return terms;
        }
        Arc::new(Terms {
            fingerprint: Fingerprint::new(CUSTOMER_FINGERPRINT).expect("short"),
            ..Terms::clone(&terms)
        })
    }
}

/// The entry with which a gate records a payment that was made under `key`.
pub fn payment_entry(key: &IdempotencyKey, token: FencingToken, charged: &Charged) -> RecordEntry {
    RecordEntry {
        amount: charged.amount,
        currency: charged.currency,
        key: Some(key.clone()),
        token,
        ..RecordEntry::new(&key.invoice, &charged.reference, EntryKind::Payment)
    }
}

/// A report without a lease.
fn webhook(invoice: InvoiceId, key: IdempotencyKey, outcome: AttemptOutcome) -> Command {
    Command::SettleCharge(Box::new(SettleCharge {
        invoice,
        token: FencingToken::NONE,
        key,
        outcome,
    }))
}
