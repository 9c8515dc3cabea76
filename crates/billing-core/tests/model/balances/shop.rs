//! A customer, a merchant, a bank and workers who tell the ledger only the truth, but late and in
//! any order. In the end all of it is reported, and the merchant must have what was owed.

use billing_core::*;

use super::books::{Books, Payment, PaymentChannel, PaymentState, named_excess};
use super::story::Story;
use crate::dice::Dice;

struct Shop<'a> {
    story: &'a mut Story,
    dice: &'a mut Dice,
    books: Books,
    /// The invoice comes from a table. True: the table lists the payments that it counts.
    table: Option<bool>,
    /// The amount of the last attempt.
    begun: u64,
    /// Nothing new happens, and every charge succeeds.
    is_calm: bool,
    /// The refunds that have returned an overpayment, at least in part.
    returned_excess: Vec<String>,
}

pub fn play(story: &mut Story, dice: &mut Dice) {
    let table = dice.percent(30).then(|| dice.percent(60));
    let mut shop = Shop {
        books: Books {
            debt: 80,
            ..Books::default()
        },
        story,
        dice,
        table,
        begun: 0,
        is_calm: false,
        returned_excess: Vec::new(),
    };
    match table {
        Some(_) => shop.report_row(0),
        None => shop.story.tell("op submits inv of 80"),
    }
    for _ in 0..shop.dice.between(5, 80) {
        shop.step();
        shop.explain_refunds();
        shop.books.judge(&shop.view());
    }
    shop.calm_down();
}

impl Shop<'_> {
    fn view(&self) -> InvoiceView {
        self.story.view().expect("submitted")
    }

    /// A new id for an entry.
    fn id(&self, prefix: &str) -> String {
        format!("{prefix}_{}", self.story.lines.len())
    }

    fn amount(&mut self, most: u64) -> u64 {
        most.min(*self.dice.pick(&[10, 30, 40, 80]))
    }

    fn step(&mut self) {
        let payments = self.books.payments.len();
        let some = (payments > 0).then(|| self.dice.index(payments));
        match (
            self.dice.weighted(&[30, 5, 6, 8, 12, 3, 3, 3, 3, 2, 6, 5]),
            some,
        ) {
            (0, _) => self.work(),
            (1, _) => self.story.wait(*self.dice.pick(&[2, 100, 5_000])),
            (2, _) => self.close_object(),
            (3, Some(nth)) => {
                let payment = &mut self.books.payments[nth];
                if matches!(payment.money, PaymentState::Payable | PaymentState::Moving) {
                    payment.money = *self.dice.pick(&[
                        PaymentState::Paid,
                        PaymentState::Moving,
                        PaymentState::Payable,
                    ]);
                }
            }
            (4, Some(nth)) => self.report(nth, ""),
            (5, _) => {
                let way = *self
                    .dice
                    .pick(&[PaymentChannel::Transfer, PaymentChannel::OtherProgram]);
                let amount = self.amount(80);
                self.add(format!("out_{payments}"), way, amount, PaymentState::Paid);
            }
            (6, Some(nth)) => self.refund(nth, 80),
            (7, Some(nth)) => self.take_back(nth),
            (8, _) => self.lower(),
            (9, _) => self.cancel(),
            (10, _) => self.requeue(),
            (11, _) if self.table.is_some() => self.report_row(0),
            _ => {}
        }
    }

    fn add(&mut self, id: String, way: PaymentChannel, amount: u64, money: PaymentState) {
        self.books.payments.push(Payment {
            id,
            way,
            amount,
            money,
            reported: false,
            known_at_cancellation: false,
            booked: false,
            struck: false,
            refunded: 0,
            refunded_excess: 0,
            disputed: 0,
        });
    }

    fn index_of(&self, object: &ObjectId) -> usize {
        self.books
            .payments
            .iter()
            .position(|payment| payment.id == object.as_str())
            .expect("the provider has made it")
    }

    /// Reports the payment if it has succeeded. `held` is empty, or names the token.
    fn report(&mut self, nth: usize, held: &str) {
        let payment = &mut self.books.payments[nth];
        // A webhook may repeat a lost payment, but no operator types a lost transfer again.
        let is_lost = payment.struck || payment.disputed == payment.amount;
        if payment.money != PaymentState::Paid
            || (is_lost && payment.way == PaymentChannel::Transfer)
        {
            return;
        }
        payment.reported = true;
        let id = &payment.id;
        let amount = payment.amount;
        let line = match (payment.way, self.dice.below(3)) {
            (PaymentChannel::Attempt(number), 0) => {
                format!("ana settles inv/{number} {held} charged {id}")
            }
            (PaymentChannel::Attempt(number), 1) => {
                format!("ana records payment {id} of {amount} on inv attempt {number} {held}")
            }
            (PaymentChannel::Transfer, _) => format!("op records transfer {id} of {amount} on inv"),
            _ => format!("hook records payment {id} of {amount} on inv"),
        };
        self.story.tell(&line);
    }

    /// The next step of the lease holder.
    fn work(&mut self) {
        let view = self.view();
        let held = format!("with token {}", self.story.token);
        if view.lease.is_none() {
            self.story.say("ana acquires inv for 60s");
            return;
        }
        let Some(attempt) = view.open_attempt else {
            let due = view.balance.due;
            let amount = if self.dice.percent(10) {
                self.amount(80)
            } else {
                due
            };
            if self
                .story
                .say(&format!("ana begins inv {held} lookup charging {amount}"))
            {
                assert!(
                    amount <= self.books.chargeable(),
                    "an attempt is above the debt"
                );
                self.begun = amount;
            }
            return;
        };
        let settle = format!("ana settles inv/{} {held}", attempt.number);
        let may_send = attempt.state == AttemptState::Open && attempt.send_within_ms > 0;
        let Some(object) = attempt.provider_object else {
            let id = self.id("pi");
            if may_send && self.story.say(&format!("ana attaches {id} to inv {held}")) {
                self.add(
                    id,
                    PaymentChannel::Attempt(attempt.number.get()),
                    self.begun,
                    PaymentState::Payable,
                );
            } else {
                self.story
                    .say(&format!("{settle} declined stopped unmade uncounted 1s"));
            }
            return;
        };
        let nth = self.index_of(&object);
        let payment = &mut self.books.payments[nth];
        assert!(
            !may_send || payment.amount == self.begun,
            "the object has another amount"
        );
        match payment.money {
            PaymentState::Payable if !may_send => payment.money = PaymentState::Cancelled,
            PaymentState::Payable if self.is_calm || self.dice.percent(30) => {
                payment.money = PaymentState::Paid
            }
            PaymentState::Payable => {
                let waits = self.dice.pick(&["1s", "1s/1s/1s", "never"]);
                self.story
                    .say(&format!("{settle} declined no object waits {waits}"));
            }
            PaymentState::Moving => self.story.tell(&format!("{settle} pending 1h")),
            PaymentState::Paid => self.report(nth, &held),
            PaymentState::Cancelled => self.story.tell(&format!("{settle} cancelled {object}")),
        }
    }

    /// The next step of a worker that closes objects.
    fn close_object(&mut self) {
        let view = self.view();
        let Some(object) = view.object.filter(|_| view.closing_object) else {
            return;
        };
        let nth = self.index_of(&object);
        match self.books.payments[nth].money {
            PaymentState::Payable => self.books.payments[nth].money = PaymentState::Cancelled,
            PaymentState::Cancelled => self
                .story
                .tell(&format!("ben settles inv/1 cancelled {object}")),
            PaymentState::Moving | PaymentState::Paid => self.report(nth, ""),
        }
    }

    /// What can still go back of a recorded payment.
    fn left_of(&self, nth: usize) -> u64 {
        let payment = &self.books.payments[nth];
        if payment.reported && !payment.struck {
            payment.amount - payment.refunded - payment.disputed
        } else {
            0
        }
    }

    fn refund(&mut self, nth: usize, most: u64) {
        // While a payment is in question, nobody knows whether there is an excess.
        let is_known = self.view().entries.iter().all(|entry| !entry.in_question);
        let id = self.id("re");
        let excess = if is_known { self.books.excess() } else { 0 };
        let amount = self.amount(self.left_of(nth).min(most));
        if amount == 0 {
            return;
        }
        let payment = &mut self.books.payments[nth];
        payment.refunded += amount;
        payment.refunded_excess += amount.min(excess);
        self.returned_excess
            .extend((excess > 0).then(|| id.clone()));
        let from = &payment.id;
        let line = format!("hook records refund {id} of {amount} from {from} on inv");
        // Within one second, the dates would not say what came before the refund.
        self.story.wait(1);
        self.story.tell(&line);
        self.story.wait(1);
    }

    /// The merchant says what its refunds were for. The ledger may ask that only after a loss.
    fn explain_refunds(&mut self) {
        let is_asked = |step: &InvoiceNextStep| step.kind == NextStepKind::ExplainRefund;
        while let Some(step) = self.view().next_step.filter(is_asked) {
            let may_ask = self.books.refund_is_unclear || self.table.is_some();
            assert!(may_ask, "a needless question about a refund");
            let refund = step.entry.expect("the refund").to_string();
            let is_gift = !self.returned_excess.contains(&refund);
            let purpose = if is_gift { "gift" } else { "overpayment" };
            self.story
                .tell(&format!("clerk explains {refund} on inv as {purpose}"));
        }
    }

    /// A row's excess has a sum only after this answer. All payments must be reported by now.
    fn state_total_if_asked(&mut self) {
        let step = self.view().next_step;
        if step.is_some_and(|step| step.kind == NextStepKind::StateTotal) {
            let total = self.books.debt;
            self.story
                .tell(&format!("clerk accepts total {total} other 0 on inv"));
        }
    }

    /// The bank takes money back, or an operator strikes a payment of which nothing is left.
    fn take_back(&mut self, nth: usize) {
        let id = self.id("du");
        let amount = self.amount(self.left_of(nth));
        self.books.refund_is_unclear |= self.books.refunded() > 0;
        let payment = &mut self.books.payments[nth];
        let from = &payment.id;
        if amount > 0 {
            payment.disputed += amount;
            let line = format!("hook records dispute {id} of {amount} from {from} on inv");
            self.story.tell(&line);
            // Without a list of payments, only the row's amount can tell what the dispute changes.
            if self.table == Some(false) {
                self.report_row(0);
            }
        } else if payment.reported {
            payment.struck = true;
            self.story.tell(&format!("op strikes {from} of inv"));
            if self.table.is_some() {
                self.report_row(0);
            }
        }
    }

    fn lower(&mut self) {
        let id = self.id("cn");
        let amount = self.amount(30);
        if self.table.is_some() {
            self.report_row(amount);
        } else if self
            .story
            .say(&format!("op records credit {id} of {amount} on inv"))
        {
            self.books.debt -= amount;
        }
    }

    /// The table books some payments and writes this much off, and a worker reports the row.
    fn report_row(&mut self, written_off: u64) {
        let is_paid = |view: InvoiceView| view.status == InvoiceStatus::Paid;
        if self.story.view().is_some_and(is_paid) || self.books.cancelled_at.is_some() {
            return;
        }
        let payments = &self.books.payments;
        let booked: Vec<usize> = (0..payments.len())
            .filter(|nth| payments[*nth].money == PaymentState::Paid && !payments[*nth].struck)
            .filter(|nth| payments[*nth].booked || self.is_calm || self.dice.percent(60))
            .collect();
        let worth = |nth: &usize| {
            let payment = &payments[*nth];
            payment.amount - payment.disputed - payment.refunded_excess
        };
        let open = (self.books.debt - written_off.min(self.books.debt))
            .saturating_sub(booked.iter().map(worth).sum());
        // A row that a write-off closes is left to `cancel`.
        let is_recorded = booked.iter().all(|nth| payments[*nth].reported);
        let shows = match open {
            0 if written_off == 0 && is_recorded && self.table == Some(true) => "80 closed".into(),
            0 => return,
            _ => open.to_string(),
        };
        let ids: Vec<&str> = booked.iter().map(|nth| &*payments[*nth].id).collect();
        let counting = if self.table == Some(true) && !ids.is_empty() {
            format!("counting {}", ids.join("/"))
        } else {
            String::new()
        };
        if self
            .story
            .say(&format!("db reports inv of {shows} remainder {counting}"))
        {
            self.books.debt -= written_off;
            self.books.row_is_closed |= open == 0;
            for nth in booked {
                self.books.payments[nth].booked = true;
            }
        }
    }

    fn cancel(&mut self) {
        let line = match self.table {
            Some(_) if self.dice.percent(50) => "db reports inv of 80 remainder closed",
            _ => *self.dice.pick(&["op cancels inv", "op revokes inv"]),
        };
        if self.view().balance.due > 0 && self.story.say(line) {
            self.books.cancelled_at = Some(self.books.covered());
            for payment in &mut self.books.payments {
                payment.known_at_cancellation = payment.reported;
            }
        }
    }

    fn requeue(&mut self) {
        let before = self.view().status;
        let line = *self.dice.pick(&["op retries inv", "op requeues inv"]);
        let was_over = matches!(before, InvoiceStatus::Failed | InvoiceStatus::Cancelled);
        if self.story.say(line) && was_over {
            self.books.cancelled_at = None;
            self.books.refund_is_unclear |= self.books.refunded() > 0;
        }
    }

    /// Everything is reported, the workers drain, and the merchant refunds what the ledger names.
    fn calm_down(&mut self) {
        self.is_calm = true;
        for _ in 0..40 {
            for nth in 0..self.books.payments.len() {
                let payment = &mut self.books.payments[nth];
                if payment.money == PaymentState::Moving {
                    payment.money = PaymentState::Paid;
                }
                if !payment.reported {
                    self.report(nth, "");
                }
            }
            self.explain_refunds();
            let view = self.view();
            self.books.judge(&view);
            match view.status {
                _ if view.closing_object => self.close_object(),
                InvoiceStatus::Paid | InvoiceStatus::Cancelled => return,
                // Only a person can say what such a row counts.
                InvoiceStatus::Review if self.table == Some(false) => return,
                InvoiceStatus::Review
                    if self.table.is_some() && self.books.cancelled_at.is_some() =>
                {
                    return;
                }
                InvoiceStatus::Review => {
                    if self.table.is_some() {
                        self.report_row(0);
                        // The row may have counted a dispute before the ledger did.
                        let is_dispute = |entry: &EntryView| entry.kind.payment().is_some();
                        let entries = self.view().entries;
                        if entries
                            .iter()
                            .any(|entry| entry.in_question && is_dispute(entry))
                        {
                            return;
                        }
                    }
                    self.state_total_if_asked();
                    for nth in 0..self.books.payments.len() {
                        self.refund(nth, named_excess(&self.view()));
                    }
                }
                _ => {
                    self.story.wait(2);
                    self.story.say("op retries inv");
                    self.work();
                }
            }
        }
        panic!("the invoice never ends");
    }
}
