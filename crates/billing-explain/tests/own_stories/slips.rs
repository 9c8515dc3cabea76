//! The splits of transfers, a clerk's slips, and their remedies. One slip stands at a time.

use billing_core::release::ONE_SUM;
use billing_core::{Action, ActionKind, EntryKind};
use billing_proto::v1;

use crate::books::{Kind, View};
use crate::judge::{Demand, Verdict};
use crate::node::{INVOICE, OTHER_INVOICE, invoice_id, minor};
use crate::story::Slip;
use crate::world::World;

impl World {
    /// Gives our invoice a part of a transfer on the other one, and returns that transfer's id. None:
    /// billingd refuses, so the money stays there.
    pub fn receive_share(&mut self, amount: i64) -> Option<String> {
        let id = self.new_id("bank");
        self.node
            .record(OTHER_INVOICE, &id, EntryKind::Transfer, amount + 1)
            .ok()?;
        self.node.split(OTHER_INVOICE, &id, INVOICE, amount).ok()?;
        self.books.add(&id, Kind::ShareReceived, amount, None);
        self.books.note_reported(&id);
        Some(id)
    }

    pub fn make_slip(&mut self, slip: Slip) {
        // The upgrade fixes what a cancellation has given up, so it would fix a slip's part in that too.
        if self.slip.is_some() || !self.application.has_called || self.node.release < ONE_SUM {
            return;
        }
        let entry = match slip {
            Slip::Transfer(amount) => self.type_entry(EntryKind::Transfer, Kind::Transfer, amount),
            Slip::CreditNote(amount) if amount > self.books.billed(View::Real) => None,
            Slip::CreditNote(amount) => {
                self.type_entry(EntryKind::CreditNote, Kind::CreditNote, amount)
            }
            Slip::ShareGiven(amount) => self.give_share(amount),
            Slip::ShareReceived(amount) => self.receive_share(amount),
            Slip::GiveUp => self.give_up_by_mistake().then(String::new),
        };
        if let Some(id) = entry {
            self.books.reverse(&id);
            self.slip = Some((slip, id));
        }
    }

    fn type_entry(&mut self, typed: EntryKind, kind: Kind, amount: i64) -> Option<String> {
        let id = self.new_id("slip");
        self.node.record(INVOICE, &id, typed, amount).ok()?;
        self.books.add(&id, kind, amount, None);
        self.books.note_reported(&id);
        Some(id)
    }

    /// Splits a transfer that was never split.
    fn give_share(&mut self, amount: i64) -> Option<String> {
        let transfer = self.books.real(Kind::Transfer).next_back()?.id.clone();
        if self.books.taken(&transfer, Kind::ShareGiven) > 0 {
            return None;
        }
        self.node
            .split(INVOICE, &transfer, OTHER_INVOICE, amount)
            .ok()?;
        let id = self.new_id("slip");
        self.books
            .add(&id, Kind::ShareGiven, amount, Some(&transfer));
        self.books.note_reported(&id);
        Some(id)
    }

    /// Returns whether there is an action to undo now.
    fn give_up_by_mistake(&mut self) -> bool {
        let before = self.waivers_to_undo();
        let open = self.books.open(View::Reported);
        if open <= 0 {
            return false;
        }
        let waiver = Action::GiveUp {
            invoice: invoice_id(),
            amount: minor(open),
        };
        if self.node.act(waiver).is_err() && !self.books.is_cancelled {
            // Its undo will lift the cancellation.
            self.books.was_reopened |= self.node.cancel().is_ok();
        }
        self.waivers_to_undo() > before
    }

    fn waivers_to_undo(&self) -> usize {
        let facts = self.node.facts();
        let actions = facts.undoable().iter();
        actions
            .filter(|action| action.kind != v1::ActionKind::Reopening)
            .count()
    }

    /// Takes the standing slip back. Only an entry can be struck, and anything else is undone.
    pub fn mend_slip(&mut self, by_strike: bool) -> Verdict {
        let Some((slip, id)) = self.slip.take() else {
            return Ok(());
        };
        self.note(|| format!("a clerk takes {slip:?} back"));
        let node = &mut self.node;
        let mended = match slip {
            Slip::Transfer(_) | Slip::CreditNote(_) | Slip::ShareReceived(_) if by_strike => {
                node.strike(&id).ok().map(drop)
            }
            Slip::Transfer(_) => node.undo(INVOICE, ActionKind::Transfer, Some(&id)),
            Slip::CreditNote(_) => node.undo(INVOICE, ActionKind::CreditNote, Some(&id)),
            Slip::ShareReceived(_) => node.undo(OTHER_INVOICE, ActionKind::Split, Some(&id)),
            Slip::ShareGiven(_) => {
                let transfer = self
                    .books
                    .entry(&id)
                    .and_then(|share| share.source.as_deref());
                node.undo(INVOICE, ActionKind::Split, transfer)
            }
            // To give up a refund is an answer about it.
            Slip::GiveUp => node
                .undo(INVOICE, ActionKind::Cancellation, None)
                .or_else(|| {
                    let mut refunds = self.books.real(Kind::Refund).rev();
                    refunds
                        .find_map(|refund| node.undo(INVOICE, ActionKind::Answer, Some(&refund.id)))
                }),
        };
        self.books.note_withdrawn(&id);
        // The clerk tells the application, which may have marked the invoice as finished.
        self.application.is_finished = false;
        Demand::AdviceIsAccepted.require(mended.is_some(), || format!("{slip:?} has no remedy"))
    }
}
