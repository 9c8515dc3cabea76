//! Decides which events a result adds, and for which of them the user's statements run. Pure: the
//! transaction reads the row under its lock. `cases.txt` is the table of its cases.
//!
//! An *event* is a payment, a returned payment or the failure of the last attempt. A payment
//! *stands* if it has a `paid` event and no `returned` event.

use crate::queries::own_tables::{Event, StoredResult};
use crate::queries::statements::EventKind::{self, Failed, Paid, Returned};
use crate::result::{InvoiceResult, MAY_BE_DEPOSIT, MadeBy, Payment, Stage};
use crate::row::{Row, RowState, Unit, amount_text, exact_amount};

/// The steps in which a result is booked, in their order. The statements of one phase change the
/// row that the next one sees.
#[derive(Clone, Copy)]
pub enum BookingPhase {
    /// Undoes the booked payments that the ledger has struck.
    Returns,
    /// Undoes the newly disputed parts of earlier payments, and checks that the application has
    /// those payments.
    OldPayments,
    /// Books the payments that have no event yet.
    NewPayments,
    /// Records that the last attempt has failed.
    Failure,
}

impl BookingPhase {
    pub const ALL: [BookingPhase; 4] = [
        Self::Returns,
        Self::OldPayments,
        Self::NewPayments,
        Self::Failure,
    ];
}

/// Whether the user's statements run for an event, and what they must achieve.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum StatementRule {
    No,
    /// They do not run, because the payment was booked without this disputed part.
    Deducted,
    /// They need not change a row.
    Yes,
    /// The result is refused unless they change a row.
    MustChange,
    /// The event counts as applied only if they change a row.
    MayChange,
    /// They are rolled back unless the row then asks for this much more. Statements that know only
    /// whole payments would ask for 80 after a dispute of 30.
    MustRaise(u64),
}

/// Compares an invoice's result with what billingd's tables have of it, and plans the missing
/// events.
pub struct EventPlanner<'a> {
    pub result: &'a InvoiceResult,
    pub stored: StoredResult,
    /// The caller adds each event that it has recorded.
    pub events: Vec<Event>,
    pub unit: Unit,
    pub has_on_paid: bool,
    pub has_on_returned: bool,
    /// Why the application lacks a payment.
    pub unbooked: Option<String>,
}

impl<'a> EventPlanner<'a> {
    /// Whether the phase may have something to do. If not, it needs neither the row nor its lock.
    pub fn has_work(&self, phase: BookingPhase) -> bool {
        let is_disputed = |paid| !self.disputes(paid, false).is_empty();
        match phase {
            BookingPhase::Returns => {
                self.returned().next().is_some() || self.unknown_return().is_some()
            }
            BookingPhase::OldPayments => {
                self.unconfirmed().next().is_some() || self.standing().any(is_disputed)
            }
            BookingPhase::NewPayments => !self.new_payments().is_empty(),
            BookingPhase::Failure => {
                self.next_result().0.state == RowState::Failed
                    && !has(&self.events, Failed, &self.attempt())
            }
        }
    }

    /// Returns the phase's new events in order, each with the rule for the user's statements.
    /// `row.counted` has the payments that the application lists. Sets `self.unbooked` if the row
    /// cannot take a payment.
    pub fn plan(&mut self, phase: BookingPhase, row: &Row) -> Vec<(Event, StatementRule)> {
        match phase {
            BookingPhase::Returns => self.plan_returns(row),
            BookingPhase::OldPayments => {
                if !self
                    .unconfirmed()
                    .all(|paid| self.is_known(row, &paid.reference))
                {
                    self.unbooked = Some(self.stored.reason.clone().unwrap_or_default());
                }
                let disputes = |paid| self.disputes(paid, self.may_undo(paid, row));
                self.standing().flat_map(disputes).collect()
            }
            BookingPhase::NewPayments => self.plan_payments(row),
            BookingPhase::Failure => {
                let event = self.event(Failed, &self.attempt(), self.result.due, row);
                vec![(
                    event,
                    if row.owed {
                        StatementRule::Yes
                    } else {
                        StatementRule::No
                    },
                )]
            }
        }
    }

    /// Returns the new row for the table of results, and the problem that an operator must look at,
    /// if there is one.
    pub fn next_result(&self) -> (StoredResult, Option<String>) {
        let result = self.result;
        let stored = &self.stored;
        // Another payment's event must not make the row name one that it has not taken.
        let stays_paid = stored.state == RowState::Paid && result.due == 0;
        let is_named =
            |event: &&Event| stays_paid && stored.reference.as_ref() == Some(&event.reference);
        let (reference, problem) = match (self.forgotten(), result.payment()) {
            (Some(paid), newer) => {
                let why = format!("{} has paid it before", paid.reference);
                (
                    Some(&paid.reference),
                    newer.map(|payment| result.unbooked(payment, &why)),
                )
            }
            (None, Some(payment)) => (Some(&payment.reference), None),
            (None, None) => match self.standing().find(is_named) {
                Some(paid) => (Some(&paid.reference), None),
                None => (None, self.not_taken_back()),
            },
        };
        let problem = problem.or(self.unbooked.clone().filter(|why| !why.is_empty()));
        let state = match result.stage {
            _ if reference.is_some() => RowState::Paid,
            Stage::Failed => RowState::Failed,
            Stage::Unpaid | Stage::Review | Stage::Paid => RowState::Open,
        };
        let next = StoredResult {
            state,
            reference: reference.cloned(),
            reason: problem.clone().or(result.reason.clone()),
            booked: self.unbooked.is_none() && self.standing().next().is_some(),
            closed: stored.closed && state != RowState::Open,
            ..stored.clone()
        };
        (next, problem)
    }

    /// Plans a return for each booked payment that the ledger has struck, less its disputes that
    /// are already booked. For example, a payment of 80 is struck after its dispute of 30 was
    /// booked, so 50 go back.
    fn plan_returns(&self, row: &Row) -> Vec<(Event, StatementRule)> {
        let result = self.result;
        let mut events = Vec::new();
        for paid in self.returned() {
            let is_part = |event: &&Event| {
                let mut parts = result.disputes_of(&paid.reference);
                event.applied && parts.any(|dispute| dispute.id == event.reference)
            };
            let undone: u64 = self
                .returns()
                .filter(is_part)
                .filter_map(|part| exact_amount(&part.amount, self.unit, result.debt.currency).ok())
                .map(|amount| amount.get())
                .sum();
            let mut event = paid.clone();
            event.kind = Returned;
            let booked = exact_amount(&paid.amount, self.unit, result.debt.currency);
            if let Some(booked) = booked.ok().filter(|_| undone > 0) {
                event.amount = self.amount(booked.get().saturating_sub(undone));
            }
            let runs = self.may_undo(paid, row);
            events.push((
                event,
                if runs {
                    StatementRule::MayChange
                } else {
                    StatementRule::No
                },
            ));
        }
        let stays_paid = says_paid(row) && events.iter().all(|(_, run)| *run == StatementRule::No);
        if let Some(reference) = self.unknown_return().filter(|_| stays_paid) {
            let event = self.event(Returned, reference, result.debt.amount.get(), row);
            events.push((event, StatementRule::No));
        }
        events
    }

    /// Plans an event for each new payment. `on_paid` runs only if the row asks for exactly the
    /// payments that the application lacks: for transfers of 30 and 50, the row must ask for 80.
    fn plan_payments(&mut self, row: &Row) -> Vec<(Event, StatementRule)> {
        let result = self.result;
        let new = self.new_payments();
        if let Some(old) = new
            .iter()
            .find(|payment| has(&self.events, Paid, &payment.reference))
        {
            let why = "this payment was returned before: it counts again, so book it in the application under this reference, unless it is there already";
            self.unbooked = Some(result.unbooked(old, why));
            return Vec::new();
        }
        let is_known = |payment: &&Payment| self.is_known(row, &payment.reference);
        let (known, lacking): (Vec<_>, Vec<_>) = new.into_iter().partition(is_known);
        let event = |payment: &Payment| self.event(Paid, &payment.reference, payment.amount, row);
        let mut events: Vec<_> = known
            .iter()
            .map(|payment| (event(payment), StatementRule::No))
            .collect();
        let outside = lacking
            .iter()
            .find(|payment| payment.made_by == MadeBy::OtherProgram);
        if let Some(payment) = outside.filter(|_| row.owed) {
            self.unbooked = Some(result.unbooked(payment, MAY_BE_DEPOSIT));
        } else if result.is_asked_by(row, &lacking) {
            let open = row.debt.as_ref().map_or(0, |debt| debt.amount.get());
            let gross: u64 = lacking.iter().map(|payment| payment.amount).sum();
            for (nth, payment) in lacking.into_iter().enumerate() {
                let mut paid = event(payment);
                let mut disputes = self.disputes(&paid, self.can_undo());
                let lost = result
                    .disputes_of(&payment.reference)
                    .map(|part| part.amount);
                let kept = payment.amount.saturating_sub(lost.sum());
                // A row takes no more than it asks for. Of 80 with a dispute of 30, a row of 50
                // gets 50.
                if gross > open {
                    paid.amount = self.amount(kept);
                    for (dispute, rule) in &mut disputes {
                        dispute.amount = self.amount(0);
                        *rule = StatementRule::Deducted;
                    }
                }
                // Statements that only set a status find no row for a second payment.
                events.push((
                    paid,
                    if nth == 0 {
                        StatementRule::MustChange
                    } else {
                        StatementRule::Yes
                    },
                ));
                events.extend(disputes);
            }
        } else if let Some(last) = lacking.last() {
            let mut why = match (row.state, &row.status) {
                _ if row.owed => "the row has another amount or customer".to_owned(),
                (RowState::Missing, _) => "the row is gone".to_owned(),
                (_, Some(status)) => format!("the row became {status} before billingd booked it"),
                (_, None) => "`owed` no longer returns the row".to_owned(),
            };
            // The application may have booked our 80 itself. If it refunds them and opens the row,
            // no later write may close that row with them.
            if !row.owed && !row.is_hidden() {
                why += ": billingd will not book it; make sure that the application has it";
                events.extend(
                    lacking
                        .iter()
                        .map(|payment| (event(payment), StatementRule::No)),
                );
            }
            self.unbooked = Some(result.unbooked(last, &why));
        }
        events
    }

    /// The disputed parts of a payment that have no event yet.
    fn disputes(&self, paid: &Event, may_undo: bool) -> Vec<(Event, StatementRule)> {
        let parts = self.result.disputes_of(&paid.reference);
        parts
            .filter(|dispute| self.books_payments() && !has(&self.events, Returned, &dispute.id))
            .map(|dispute| {
                let event = Event {
                    kind: Returned,
                    reference: dispute.id.clone(),
                    amount: self.amount(dispute.amount),
                    ..paid.clone()
                };
                match (may_undo, self.has_on_paid) {
                    (false, _) => (event, StatementRule::No),
                    (true, false) => (event, StatementRule::Yes),
                    (true, true) => (event, StatementRule::MustRaise(dispute.amount)),
                }
            })
            .collect()
    }

    /// Whether the file can undo a booking: it has `on_returned`, or no `on_paid` to undo.
    fn can_undo(&self) -> bool {
        self.has_on_returned || !self.has_on_paid
    }

    /// Whether `on_returned` may run for this payment: its booking was applied, and the row is
    /// still as that booking left it. An application that has itself opened the row for a refund of
    /// 80 must not lose another 80.
    fn may_undo(&self, paid: &Event, row: &Row) -> bool {
        let is_as_left = says_paid(row) || (row.owed && !self.stored.closed);
        paid.applied && self.can_undo() && is_as_left
    }

    /// Whether the application has this payment: it names it, or it has closed the row for a
    /// payment that billingd has not made.
    fn is_known(&self, row: &Row, reference: &String) -> bool {
        let is_settled = !row.owed && !row.is_void() && !row.is_hidden();
        let is_taken = |payment: &Payment| {
            payment.made_by != MadeBy::Billingd && (payment.is_counted || is_settled)
        };
        let mut payments = self.result.payments.iter();
        payments.any(|payment| payment.reference == *reference && is_taken(payment))
            || row.counted.contains(reference)
            || row.reference.as_ref() == Some(reference)
    }

    /// Whether payments are booked now. They wait until the invoice was paid in full, and during a
    /// review. For example, a part payment of 30 waits until all 80 are paid.
    fn books_payments(&self) -> bool {
        let stage = self.result.stage;
        let was_paid = stage != Stage::Review && self.result.is_partly_disputed();
        (stage == Stage::Paid || was_paid) && self.forgotten().is_none()
    }

    fn new_payments(&self) -> Vec<&'a Payment> {
        let is_new = |payment: &Payment| {
            self.standing()
                .all(|paid| paid.reference != payment.reference)
        };
        self.result
            .payments
            .iter()
            .filter(|payment| self.books_payments() && payment.amount > 0 && is_new(payment))
            .collect()
    }

    fn standing(&self) -> impl Iterator<Item = &Event> {
        standing_payments(&self.events)
    }

    /// The payments for which no statement has run, and which the application may still lack.
    fn unconfirmed(&self) -> impl Iterator<Item = &Event> {
        self.standing()
            .filter(|paid| !paid.applied && !self.stored.booked)
    }

    /// Returns a booked payment that the ledger does not list. A booked payment stands until it is
    /// returned, even if a restored ledger has forgotten it.
    fn forgotten(&self) -> Option<&Event> {
        let references = self.result.references();
        self.standing()
            .find(|paid| !references.contains(&paid.reference))
    }

    /// The booked payments that the ledger has struck.
    fn returned(&self) -> impl Iterator<Item = &Event> {
        let struck = &self.result.struck;
        let references = self.result.references();
        self.standing().filter(move |paid| {
            struck.contains(&paid.reference) && !references.contains(&paid.reference)
        })
    }

    /// A struck payment without an event. The shop or a worker of version 1 may have booked it.
    fn unknown_return(&self) -> Option<&String> {
        let struck = self.result.struck.last()?;
        let is_new = self.events.iter().all(|event| event.reference != *struck);
        (is_new && self.result.payments.is_empty()).then_some(struck)
    }

    fn returns(&self) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(|event| event.kind == Returned)
    }

    fn not_taken_back(&self) -> Option<String> {
        let reference = &self.returns().find(|event| !event.applied)?.reference;
        Some(format!(
            "{reference} was returned, and billingd has taken nothing back in the application: make sure that it shows no such payment"
        ))
    }

    fn attempt(&self) -> String {
        format!("attempt-{}", self.result.attempts)
    }

    fn event(&self, kind: EventKind, reference: &str, amount: u64, row: &Row) -> Event {
        let debt = &self.result.debt;
        Event {
            kind,
            reference: reference.to_owned(),
            applied: false,
            // The ledger's id is percent-encoded where the database has a name.
            customer: if row.owed {
                row.raw.customer.clone()
            } else {
                debt.customer.to_string()
            },
            amount: self.amount(amount),
            currency: debt.currency.to_string(),
        }
    }

    fn amount(&self, minor: u64) -> String {
        amount_text(minor, self.unit, self.result.debt.currency)
    }
}

/// Whether the application may take the row for paid. Without the query `state`, each row that is
/// not owed may be paid.
fn says_paid(row: &Row) -> bool {
    !row.owed && row.status.as_deref().is_none_or(|word| word == "paid")
}

fn has(events: &[Event], kind: EventKind, reference: &str) -> bool {
    events
        .iter()
        .any(|event| event.kind == kind && event.reference == reference)
}

/// Returns the `paid` events that have no `returned` event with the same reference.
pub fn standing_payments(events: &[Event]) -> impl Iterator<Item = &Event> {
    let paid = events.iter().filter(|event| event.kind == Paid);
    paid.filter(|paid| !has(events, Returned, &paid.reference))
}
