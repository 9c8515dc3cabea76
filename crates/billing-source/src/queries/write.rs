//! Writes one invoice's result and runs the user's statements for its new events, all in one
//! transaction. The fence keeps a late worker out, and the table of events makes a repeat harmless.

use billing_core::FencingToken;

use super::own_tables::{Event, OwnTables, StoredResult};
use super::read::{Reader, is_closed};
use super::statements::EventKind;
use super::template::Value;
use crate::database::Session;
use crate::error::Error;
use crate::layout::{InvoiceResult, MAY_BE_DEPOSIT, Stage, Written};
use crate::row::{Row, RowState, Unit};

/// Waiting for the application's lock could deadlock with it.
pub const LOCK_CLAUSE: &str = "FOR UPDATE NOWAIT";
/// A count of changed rows says nothing about a statement with one of these verbs.
const VERBS_WITHOUT_COUNT: [&str; 3] = ["select", "with", "call"];

/// The transaction for one invoice.
pub struct Booking<'a, 'b> {
    pub session: &'a mut Session<'b>,
    pub reader: Reader<'a>,
    pub tables: &'a OwnTables,
    pub id: &'a str,
    pub result: &'a InvoiceResult,
}

impl Booking<'_, '_> {
    /// The caller has begun the transaction, and commits it after a success.
    pub async fn write(&mut self, token: FencingToken) -> Result<Written, Error> {
        let (id, result) = (self.id, self.result);
        let [insert, raise] = self.tables.raise_fence(id, token);
        if self.session.execute(&raise).await? == 0 {
            self.session.execute(&insert).await?;
            if self.session.execute(&raise).await? == 0 {
                return Ok(Written::Later);
            }
        }
        let stored = self.tables.results(self.session, &[id]).await?.remove(id);
        let stored = stored.ok_or_else(|| {
            Error::Refused("a policy hides its row in the table of results".to_owned())
        })?;
        let mut events = self.tables.events(self.session, id).await?;
        let known_events = events.len();

        self.book_returns(&stored, &mut events).await?;
        let mut problem = None;
        let mut next = StoredResult {
            state: RowState::Open,
            reference: None,
            reason: result.reason.clone(),
            booked: false,
            ..stored.clone()
        };
        // A booked payment stands until it is returned, even if a restored ledger has forgotten it.
        let standing = standing_payments(&events).next().cloned();
        match (standing, result.payment()) {
            (Some(paid), payment) => {
                let reference = &paid.reference;
                next.booked = paid.applied || stored.booked || {
                    let row = self.read_row().await?;
                    self.shows(&row, reference).await?
                };
                let mismatch = match payment {
                    Some(other) if other != reference => {
                        Some(result.unbooked(&format!("{reference} has paid it before")))
                    }
                    _ => stored.reason.clone().filter(|_| !next.booked),
                };
                next.reason = mismatch.clone().or(next.reason);
                (next.state, next.reference) = (RowState::Paid, Some(paid.reference));
                problem = mismatch;
            }
            (None, Some(payment)) => {
                next.reason = self.book_payment(payment, &mut events).await?;
                next.booked = next.reason.is_none();
                (next.state, next.reference) = (RowState::Paid, Some(payment.to_owned()));
                problem.clone_from(&next.reason);
            }
            (None, None) if result.stage == Stage::Failed => {
                self.book_failure(&mut events).await?;
                next.state = RowState::Failed;
            }
            (None, None) => {}
        }
        if next.state != RowState::Paid {
            problem = not_taken_back(&events);
            next.reason = problem.clone().or(next.reason);
        }
        if next.state == RowState::Open {
            next.closed = false;
        } else if events.len() > known_events {
            next.closed = is_closed(&self.read_row().await?);
        }
        let store = self
            .tables
            .store(id, &next, result.paid_at_s, result.next_attempt_s);
        self.session.execute(&store).await?;
        Ok(problem.map_or(Written::Done, Written::Mismatch))
    }

    async fn book_returns(
        &mut self,
        stored: &StoredResult,
        events: &mut Vec<Event>,
    ) -> Result<(), Error> {
        let result = self.result;
        let is_returned = |reference: &String| {
            result.struck.contains(reference) && !result.payments.contains(reference)
        };
        let returned = standing_payments(events).filter(|paid| is_returned(&paid.reference));
        for paid in returned.cloned().collect::<Vec<_>>() {
            let statements = self.reader.statements;
            let can_undo = statements.on(EventKind::Paid).is_empty()
                || !statements.on(EventKind::Returned).is_empty();
            self.lock().await?;
            let row = self.read_row().await?;
            // The application may have booked the refund itself, and must not lose the amount twice.
            let is_reopened = stored.closed && row.owed;
            let is_void = !row.owed && row.status.as_deref().is_some_and(|word| word != "paid");
            let mut event = Event {
                kind: EventKind::Returned,
                ..paid
            };
            event.applied &= can_undo && !is_reopened && !is_void;
            event.applied = event.applied && self.run_statements(&event).await?;
            self.record(event, events).await?;
        }
        // The shop or a worker of version 1 may have booked a payment that has no event.
        let is_new =
            |reference: &&String| events.iter().all(|event| event.reference != **reference);
        if let Some(reference) = result
            .struck
            .last()
            .filter(is_new)
            .filter(|_| result.payments.is_empty())
        {
            let row = self.read_row().await?;
            if !row.owed && row.status.as_deref().is_none_or(|word| word == "paid") {
                let event = self.event(EventKind::Returned, reference, &row, false);
                self.record(event, events).await?;
            }
        }
        Ok(())
    }

    /// Returns why the payment is not booked.
    async fn book_payment(
        &mut self,
        reference: &str,
        events: &mut Vec<Event>,
    ) -> Result<Option<String>, Error> {
        let result = self.result;
        if has(events, EventKind::Paid, reference) {
            return Ok(Some(result.unbooked("this payment was returned before")));
        }
        let row = self.locked_row().await?;
        if row.owed && result.is_outside_payment {
            return Ok(Some(result.unbooked(MAY_BE_DEPOSIT)));
        }
        let shown = self.shows(&row, reference).await?;
        let owes = !shown && row.debt.as_ref() == Ok(&result.debt);
        let event = self.event(EventKind::Paid, reference, &row, owes);
        if owes && !self.run_statements(&event).await? {
            return Err(Error::Refused(
                "on_paid has found no row to change".to_owned(),
            ));
        }
        // Without an attempt, an operator has recorded a payment that the application knows too.
        let is_known = shown || (!row.owed && result.attempts == 0 && row.state == RowState::Paid);
        if owes || is_known {
            return self.record(event, events).await.map(|()| None);
        }
        let why = match (row.state, &row.status) {
            _ if row.owed => "the row has another amount or customer".to_owned(),
            (RowState::Missing, _) => "the row is gone".to_owned(),
            (_, Some(status)) => format!("the row became {status} before billingd booked it"),
            (_, None) => "`owed` no longer returns the row".to_owned(),
        };
        // A later write may book the payment only if the application has not. Otherwise the payment
        // would close a row that the application has opened after a refund.
        if row.owed || matches!(row.status.as_deref(), Some("open" | "failed")) {
            return Ok(Some(result.unbooked(&why)));
        }
        self.record(event, events).await?;
        let advice = "billingd will not book it; make sure that the application has it";
        Ok(Some(result.unbooked(&format!("{why}: {advice}"))))
    }

    /// Whether the application names this payment for the row.
    async fn shows(&mut self, row: &Row, reference: &str) -> Result<bool, Error> {
        let listed = self.reader.payments(self.session, self.id).await?;
        Ok(listed
            .iter()
            .chain(&row.reference)
            .any(|known| known == reference))
    }

    async fn book_failure(&mut self, events: &mut Vec<Event>) -> Result<(), Error> {
        let reference = format!("attempt-{}", self.result.attempts);
        if has(events, EventKind::Failed, &reference) {
            return Ok(());
        }
        let row = self.locked_row().await?;
        let event = self.event(EventKind::Failed, &reference, &row, row.owed);
        if event.applied {
            self.run_statements(&event).await?;
        }
        self.record(event, events).await
    }

    fn event(&self, kind: EventKind, reference: &str, row: &Row, applied: bool) -> Event {
        let debt = &self.result.debt;
        Event {
            kind,
            reference: reference.to_owned(),
            applied,
            // The ledger's id is percent-encoded where the database has a name.
            customer: match row.owed {
                true => row.raw.customer.clone(),
                false => debt.customer.to_string(),
            },
            amount: debt.amount_in(self.reader.unit),
            currency: debt.currency.to_string(),
        }
    }

    async fn record(&mut self, event: Event, events: &mut Vec<Event>) -> Result<(), Error> {
        let insert = self.tables.insert_event(self.id, &event);
        events.push(event);
        self.session.execute(&insert).await.map(drop)
    }

    /// Returns false if the statements are known to have missed the invoice.
    async fn run_statements(&mut self, event: &Event) -> Result<bool, Error> {
        let statements = self.reader.statements.on(event.kind);
        let paid_at_s = self.result.paid_at_s.map(|seconds| seconds.to_string());
        let values = values(
            self.id,
            event,
            self.reader.unit,
            self.result.reason.as_deref(),
            paid_at_s.as_deref(),
        );
        let (mut changed, mut missed) = (statements.is_empty(), false);
        for statement in statements {
            let rows = self.session.execute(&statement.bind(&values)).await;
            let rows = rows.map_err(|error| error.of(&format!("on_{}", event.kind.name())))?;
            changed |= rows > 0 || VERBS_WITHOUT_COUNT.contains(&statement.verb.as_str());
            missed |= rows == 0 && statement.verb == "update";
        }
        // An INSERT that has succeeded must not hide an UPDATE that has found no row.
        if missed && event.kind == EventKind::Paid {
            return Ok(changed && self.read_row().await?.debt.as_ref() != Ok(&self.result.debt));
        }
        Ok(changed)
    }

    /// Returns false if there is a statement for the lock, and it has found no row.
    async fn lock(&mut self) -> Result<bool, Error> {
        let statements = self.reader.statements;
        let lock = statements.lock(Some(self.id), LOCK_CLAUSE);
        match lock.filter(|_| statements.id_type.accepts(self.id)) {
            Some(lock) => Ok(self
                .session
                .count(&lock)
                .await
                .map_err(|error| error.of("lock"))?
                > 0),
            None => Ok(true),
        }
    }

    async fn locked_row(&mut self) -> Result<Row, Error> {
        let locked = self.lock().await?;
        let row = self.read_row().await?;
        if row.owed && !locked {
            return Err(Error::Refused("lock has found no row".to_owned()));
        }
        Ok(row)
    }

    async fn read_row(&mut self) -> Result<Row, Error> {
        self.reader.row(self.session, self.id).await
    }
}

/// The parameters of the user's statements.
pub fn values<'a>(
    id: &'a str,
    event: &'a Event,
    unit: Unit,
    reason: Option<&'a str>,
    paid_at_s: Option<&'a str>,
) -> [(&'static str, Value<'a>); 7] {
    let amount = match unit {
        Unit::Minor => Value::Integer(&event.amount),
        Unit::Decimal => Value::Decimal(&event.amount),
    };
    [
        ("id", Value::Text(Some(id))),
        ("customer", Value::Text(Some(&event.customer))),
        ("amount", amount),
        ("currency", Value::Text(Some(&event.currency))),
        ("reference", Value::Text(Some(&event.reference))),
        ("reason", Value::Text(Some(reason.unwrap_or_default()))),
        ("paid_at", Value::Time(paid_at_s)),
    ]
}

/// Says that a returned payment may still stand in the application.
fn not_taken_back(events: &[Event]) -> Option<String> {
    let mut returns = events
        .iter()
        .filter(|event| event.kind == EventKind::Returned);
    let reference = &returns.find(|event| !event.applied)?.reference;
    Some(format!(
        "{reference} was returned, and billingd has taken nothing back in the application: make sure that it shows no such payment"
    ))
}

fn has(events: &[Event], kind: EventKind, reference: &str) -> bool {
    let mut events = events.iter();
    events.any(|event| event.kind == kind && event.reference == reference)
}

fn standing_payments(events: &[Event]) -> impl Iterator<Item = &Event> {
    let paid = events.iter().filter(|event| event.kind == EventKind::Paid);
    paid.filter(|paid| !has(events, EventKind::Returned, &paid.reference))
}
