//! Writes one invoice's result and runs the user's statements for its new events, all in one
//! transaction. An *event* is a payment, a returned payment or the failure of the last attempt. The
//! *fence*, the stored fencing token, keeps a late worker out. The table of events makes a repeat
//! harmless.

mod plan;
#[cfg(test)]
mod tests;

use billing_types::FencingToken;

pub use self::plan::standing_payments;
use self::plan::{BookingPhase, EventPlanner, StatementRule};
use super::own_tables::{Event, OwnTables};
use super::read::{Reader, is_closed};
use super::statements::EventKind;
use super::template::Value;
use crate::database::Session;
use crate::error::Error;
use crate::layout::Written;
use crate::result::InvoiceResult;
use crate::row::{Row, RowState, Unit};

/// Locks a row without waiting. Waiting for the application's lock could deadlock with it.
pub const LOCK_CLAUSE: &str = "FOR UPDATE NOWAIT";
/// A count of changed rows says nothing about a statement with one of these verbs.
const VERBS_WITHOUT_COUNT: [&str; 3] = ["select", "with", "call"];

/// The transaction for one invoice.
pub struct ResultTransaction<'a, 'b> {
    pub session: &'a mut Session<'b>,
    pub reader: Reader<'a>,
    pub tables: &'a OwnTables,
    pub id: &'a str,
    pub result: &'a InvoiceResult,
}

impl ResultTransaction<'_, '_> {
    /// Raises the fence to `token`, runs the user's statements for each new event, records these
    /// events, and stores the result. Returns [`Written::Later`] if the fence is already that high,
    /// and [`Written::Mismatch`] if an operator must look at the row. The caller has begun the
    /// transaction, and commits it after a success.
    pub async fn write(&mut self, token: FencingToken) -> Result<Written, Error> {
        let id = self.id;
        let result = self.result;
        let [insert, raise] = self.tables.raise_fence(id, token);
        if self.session.execute(&raise).await? == 0 {
            self.session.execute(&insert).await?;
            if self.session.execute(&raise).await? == 0 {
                return Ok(Written::Later);
            }
        }
        let stored = self
            .tables
            .results(self.session, &[id])
            .await?
            .remove(id)
            .ok_or_else(|| {
                Error::Refused("a policy hides its row in the table of results".to_owned())
            })?;
        let has = |kind| !self.reader.statements.on(kind).is_empty();
        let mut planner = EventPlanner {
            result,
            stored,
            unit: self.reader.unit,
            has_on_paid: has(EventKind::Paid),
            has_on_returned: has(EventKind::Returned),
            events: self.tables.events(self.session, id).await?,
            unbooked: None,
        };
        let known_events = planner.events.len();
        for phase in BookingPhase::ALL {
            if !planner.has_work(phase) {
                continue;
            }
            let row = self.locked_row().await?;
            for (mut event, run) in planner.plan(phase, &row) {
                event.applied = self.apply(&event, run, &row).await?;
                let insert = self.tables.insert_event(id, &event);
                self.session.execute(&insert).await?;
                planner.events.push(event);
            }
        }
        let (mut next, problem) = planner.next_result();
        if next.state != RowState::Open && planner.events.len() > known_events {
            next.closed = is_closed(&self.read_row().await?);
        }
        let paid_at_s = result.payment().and_then(|payment| payment.paid_at_s);
        let store = self
            .tables
            .store(id, &next, paid_at_s, result.next_attempt_s);
        self.session.execute(&store).await?;
        Ok(problem.map_or(Written::Done, Written::Mismatch))
    }

    /// Runs the user's statements as `run` demands. Returns whether the event counts as applied.
    async fn apply(&mut self, event: &Event, run: StatementRule, row: &Row) -> Result<bool, Error> {
        match run {
            StatementRule::No => Ok(false),
            StatementRule::Deducted => Ok(true),
            StatementRule::Yes => self.run_statements(event, row).await.map(|_| true),
            StatementRule::MayChange => self.run_statements(event, row).await,
            StatementRule::MustChange => {
                if self.run_statements(event, row).await? {
                    Ok(true)
                } else {
                    Err(Error::Refused("on_paid has found no row to change".into()))
                }
            }
            StatementRule::MustRaise(amount) => {
                let open = |row: Row| row.debt.map_or(0, |debt| debt.amount.get());
                let wanted = open(self.read_row().await?) + amount;
                self.session.script("SAVEPOINT billingd_part").await?;
                self.run_statements(event, row).await?;
                let has_risen = open(self.read_row().await?) == wanted;
                if !has_risen {
                    let undo = "ROLLBACK TO SAVEPOINT billingd_part";
                    self.session.script(undo).await?;
                }
                Ok(has_risen)
            }
        }
    }

    /// Runs the user's statements for the event. Returns false if they are known to have missed the
    /// invoice. Fails if one may have reached another document that has got the invoice's id since
    /// the charge.
    async fn run_statements(&mut self, event: &Event, before: &Row) -> Result<bool, Error> {
        let statements = self.reader.statements.on(event.kind);
        let conflict = self.reader.id_conflict(self.session, self.id).await?;
        let payment = self
            .result
            .payments
            .iter()
            .find(|payment| payment.reference == event.reference);
        let paid_at_s = payment.and_then(|payment| Some(payment.paid_at_s?.to_string()));
        let values = values(
            self.id,
            event,
            self.reader.unit,
            self.result.reason.as_deref(),
            paid_at_s.as_deref(),
        );
        let mut changed = statements.is_empty();
        let mut missed = false;
        for statement in statements {
            let rows = self
                .session
                .execute(&statement.bind(&values))
                .await
                .map_err(|error| error.of(&format!("on_{}", event.kind.name())))?;
            let is_uncounted = VERBS_WITHOUT_COUNT.contains(&statement.verb.as_str());
            if let Some(why) = conflict
                && (rows > 1 || is_uncounted)
                && self.reader.statements.needs_unique_id(statement)
            {
                return Err(Error::Refused(why.to_owned()));
            }
            changed |= rows > 0 || is_uncounted;
            missed |= rows == 0 && statement.verb == "update";
        }
        // An INSERT that has succeeded must not hide an UPDATE that has found no row.
        if missed && event.kind == EventKind::Paid {
            return Ok(changed && self.read_row().await?.debt != before.debt);
        }
        Ok(changed)
    }

    /// Locks the invoice's row, and reads it with the payments that the application lists.
    async fn locked_row(&mut self) -> Result<Row, Error> {
        let statements = self.reader.statements;
        let lock = statements.lock(Some(self.id), LOCK_CLAUSE);
        let is_missed = match lock.filter(|_| statements.id_type.accepts(self.id)) {
            Some(lock) => {
                self.session
                    .count(&lock)
                    .await
                    .map_err(|error| error.of("lock"))?
                    == 0
            }
            None => false,
        };
        let mut row = self.read_row().await?;
        if row.owed && is_missed {
            return Err(Error::Refused("lock has found no row".to_owned()));
        }
        row.counted = self.reader.payments(self.session, self.id).await?;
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
