//! billingd's two tables in the user's database: the newest result of each invoice with its fencing
//! token, and each event that was handled. Users keep these tables, so a release may only add
//! columns.
//!
//! An *event* is a payment, a returned payment or the failure of the last attempt. The *fence* is
//! the fencing token of the last write.

use std::collections::BTreeMap;

use billing_types::FencingToken;
use parking_lot::Mutex;

use super::statements::EventKind;
use super::template::{Template, Value};
use crate::database::{Cells, Database, Dialect, IdType, Session, Sql};
use crate::error::Error;
use crate::row::{RowState, filled, take};

const RESULTS_DEFAULT: &str = "billingd_results";
const EVENTS_DEFAULT: &str = "billingd_events";
/// The roles in which Supabase runs requests from the internet. Its default privileges give them
/// each new table, so a customer who owes 80 could insert a result that says `paid`.
const API_ROLES: &str =
    "SELECT rolname::text FROM pg_roles WHERE rolname IN ('anon', 'authenticated')";

/// A row of the table of results.
#[derive(Clone, Debug)]
pub struct StoredResult {
    pub fence: FencingToken,
    /// Two sellers may share the table.
    pub source: Option<String>,
    /// Open, paid or failed.
    pub state: RowState,
    pub reference: Option<String>,
    pub reason: Option<String>,
    /// The application has the payment.
    pub booked: bool,
    /// After the last event, the application did not ask for the money.
    pub closed: bool,
}

/// A row of the table of events.
#[derive(Clone, Debug)]
pub struct Event {
    pub kind: EventKind,
    pub reference: String,
    /// False: the user's statements did not run, because the row did not need them.
    pub applied: bool,
    /// These three are the values for the user's statements.
    pub customer: String,
    pub amount: String,
    pub currency: String,
}

/// The names of the two tables.
pub struct OwnTables {
    dialect: Dialect,
    results: String,
    events: String,
    /// The value for `billingd_source`. `None`: the table is of version 0.3, and lacks it.
    source: Mutex<Option<String>>,
}

impl Event {
    /// Returns `None` for a kind that a later release has written.
    fn read(cells: Cells) -> Option<Event> {
        let [kind, reference, applied, customer, amount, currency] = take(&mut cells.into_iter());
        Some(Event {
            kind: *EventKind::ALL.iter().find(|known| known.name() == kind)?,
            reference,
            applied: applied == "1",
            customer,
            amount,
            currency,
        })
    }

    /// Returns the reference and the signed amount by which its statements have changed the row.
    pub fn booking(&self) -> Option<(String, String)> {
        let sign = match self.kind {
            EventKind::Paid => "",
            EventKind::Returned => "-",
            EventKind::Failed => return None,
        };
        self.applied
            .then(|| (self.reference.clone(), format!("{sign}{}", self.amount)))
    }
}

impl OwnTables {
    /// Takes the tables' names, each as `NAME` or `SCHEMA.NAME`. `None` stands for the default
    /// name.
    pub fn new(dialect: Dialect, results: Option<&str>, events: Option<&str>) -> OwnTables {
        let quoted = |name: &str| match name.split_once('.') {
            Some((schema, name)) => dialect.table(Some(schema), name),
            None => dialect.table(None, name),
        };
        OwnTables {
            dialect,
            results: quoted(results.unwrap_or(RESULTS_DEFAULT)),
            events: quoted(events.unwrap_or(EVENTS_DEFAULT)),
            source: Mutex::default(),
        }
    }

    /// The default names, in this schema.
    pub fn names_in(schema: &str) -> [String; 2] {
        [RESULTS_DEFAULT, EVENTS_DEFAULT].map(|name| format!("{schema}.{name}"))
    }

    /// Returns the quoted names of the table of results and of the table of events.
    pub fn quoted(&self) -> [&str; 2] {
        [&self.results, &self.events]
    }

    /// Returns the statements that create both tables if they are missing, each on one line. In
    /// PostgreSQL they also revoke the privileges of PUBLIC and [`API_ROLES`] on a new table.
    pub fn create(&self) -> Vec<String> {
        let (id, time, options) = match self.dialect {
            Dialect::Postgres => ("text", "timestamptz", ""),
            // The default collation would take `a` and `A` for one id.
            Dialect::MySql => (
                "varchar(128) COLLATE utf8mb4_bin",
                "datetime",
                " ENGINE=InnoDB CHARSET=utf8mb4",
            ),
            Dialect::Sqlite => ("text", "text", ""),
        };
        let OwnTables {
            results, events, ..
        } = self;
        let [create_results, create_events] = [
            format!(
                "CREATE TABLE IF NOT EXISTS {results} (invoice_id {id} NOT NULL PRIMARY KEY, \
                fence bigint NOT NULL, status varchar(16) NOT NULL, reference text, reason text, \
                paid_at {time}, next_attempt {time}, booked smallint NOT NULL DEFAULT 0, \
                closed smallint NOT NULL DEFAULT 0, billingd_source text){options};"
            ),
            format!(
                "CREATE TABLE IF NOT EXISTS {events} (invoice_id {id} NOT NULL, \
                reference {id} NOT NULL, kind varchar(16) NOT NULL, applied smallint NOT NULL, \
                customer text NOT NULL, amount varchar(32) NOT NULL, currency varchar(3) NOT NULL, \
                handled_at {time} NOT NULL, PRIMARY KEY (invoice_id, reference, kind)){options};"
            ),
        ];
        vec![
            self.with_revoke(results, create_results),
            self.with_revoke(events, create_events),
        ]
    }

    /// Extends a CREATE TABLE of PostgreSQL so that it revokes the privileges of PUBLIC and
    /// [`API_ROLES`]. It is one statement, so that they can never use the new table. An existing
    /// table keeps its privileges, because the application may depend on them.
    fn with_revoke(&self, table: &str, create: String) -> String {
        if self.dialect != Dialect::Postgres {
            return create;
        }
        let name = self.dialect.literal(table);
        let mut quote = "$do$".to_owned();
        while table.contains(&quote) {
            quote.insert(1, '_');
        }
        format!(
            "DO {quote} DECLARE grantee text; BEGIN IF to_regclass({name}) IS NULL THEN {create} \
            FOR grantee IN {API_ROLES} UNION SELECT 'PUBLIC' LOOP \
            EXECUTE format('REVOKE ALL ON %s FROM %s', {name}, grantee); END LOOP; END IF; END {quote};"
        )
    }

    /// Returns a warning for each of the two tables that PUBLIC or a role of [`API_ROLES`] may use,
    /// unless row-level security protects it. Only PostgreSQL has any.
    pub async fn warnings(&self, database: &Database) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();
        if self.dialect != Dialect::Postgres {
            return Ok(warnings);
        }
        let sql = format!(
            "SELECT string_agg(rolname, ', ' ORDER BY rolname)
            FROM pg_class, ({API_ROLES} UNION SELECT 'public') AS roles
            WHERE oid = to_regclass($1::text) AND NOT relrowsecurity
                AND has_table_privilege(rolname::name, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')"
        );
        for table in self.quoted() {
            let roles = match database.values(&sql, &[table]).await {
                // This role may not look into the table's schema.
                Err(Error::Denied(_)) => None,
                roles => roles?.pop(),
            };
            warnings.extend(roles.map(|roles| {
                format!("{table} says which invoices are paid, and is open to {roles}: REVOKE ALL ON {table} FROM {roles};")
            }));
        }
        Ok(warnings)
    }

    /// Checks whether the table of results has the column `billingd_source`. If so, each later
    /// result stores `name` in it.
    pub async fn find_source_column(
        &self,
        session: &mut Session<'_>,
        name: String,
    ) -> Result<(), Error> {
        let select = Sql::plain(format!("SELECT billingd_source FROM {}", self.results));
        let source = match session.validate(&select).await {
            Err(Error::Refused(_) | Error::Denied(_)) => None,
            valid => valid.map(|()| Some(name))?,
        };
        *self.source.lock() = source;
        Ok(())
    }

    /// Returns the statement that adds the column `billingd_source`, or `None` if the last check
    /// found it. Uses that cached result, and does not ask the database.
    pub fn add_source_column(&self) -> Option<String> {
        let alter = format!(
            "ALTER TABLE {} ADD COLUMN billingd_source text",
            self.results
        );
        self.source.lock().is_none().then_some(alter)
    }

    /// The results of these invoices, by id.
    pub async fn results(
        &self,
        session: &mut Session<'_>,
        ids: &[&str],
    ) -> Result<BTreeMap<String, StoredResult>, Error> {
        let mut sql = Sql::default();
        let Some(has_id) = self.has_any_id(&mut sql, ids) else {
            return Ok(BTreeMap::new());
        };
        let source = self
            .source
            .lock()
            .as_ref()
            .map_or("NULL", |_| "billingd_source");
        let [fence, booked, closed, source] =
            ["fence", "booked", "closed", source].map(|n| self.dialect.text(n));
        sql.text = format!(
            "SELECT invoice_id, {fence}, status, reference, reason, {booked}, {closed}, {source}
            FROM {} WHERE {has_id}",
            self.results
        );
        Ok(session
            .rows(&sql)
            .await?
            .into_iter()
            .map(|cells| {
                let [id, fence, status, reference, reason, booked, closed, source] =
                    take(&mut cells.into_iter());
                let stored = StoredResult {
                    fence: FencingToken(fence.parse().unwrap_or_default()),
                    state: match status.as_str() {
                        "paid" => RowState::Paid,
                        "failed" => RowState::Failed,
                        _ => RowState::Open,
                    },
                    reference: filled(reference),
                    reason: filled(reason),
                    source: filled(source),
                    booked: booked == "1",
                    closed: closed == "1",
                };
                (id, stored)
            })
            .collect())
    }

    /// Binds the ids, and returns the condition that `invoice_id` is one of them. `None`: there is
    /// no id.
    fn has_any_id(&self, sql: &mut Sql, ids: &[&str]) -> Option<String> {
        let ids = ids.iter().copied();
        // PostgreSQL parses the statement each time, and one array faster than 500 parameters.
        if self.dialect == Dialect::Postgres && ids.len() > 1 {
            let array = sql.bind_array(ids.map(Some));
            return Some(format!("invoice_id = ANY ({array})"));
        }
        let list = sql.bind_ids(self.dialect, IdType::Text, ids)?;
        Some(format!("invoice_id IN {list}"))
    }

    /// Returns a query that only a table of results accepts.
    pub fn select_results(&self) -> Sql {
        let results = &self.results;
        Sql::plain(format!("SELECT invoice_id, fence, status FROM {results}"))
    }

    /// Reads the events that workers have handled for one invoice.
    pub async fn events(&self, session: &mut Session<'_>, id: &str) -> Result<Vec<Event>, Error> {
        let rows = session.rows(&self.select_events(id)).await?;
        Ok(rows.into_iter().filter_map(Event::read).collect())
    }

    /// Reads the events of these invoices with one query, by id.
    pub async fn events_by_id(
        &self,
        session: &mut Session<'_>,
        ids: &[&str],
    ) -> Result<BTreeMap<String, Vec<Event>>, Error> {
        let mut events: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut sql = Sql::default();
        let Some(has_id) = self.has_any_id(&mut sql, ids) else {
            return Ok(events);
        };
        sql.text = self.events_where(&has_id);
        for mut cells in session.rows(&sql).await? {
            let id = cells.pop().flatten().unwrap_or_default();
            events.entry(id).or_default().extend(Event::read(cells));
        }
        Ok(events)
    }

    /// Returns the query for the events of one invoice.
    pub fn select_events(&self, id: &str) -> Sql {
        let text = self.events_where("invoice_id = :id");
        self.bind(&text, &[("id", Value::Text(Some(id)))])
    }

    /// Returns the query for the cells of [`Event::read`], followed by the invoice's id.
    fn events_where(&self, condition: &str) -> String {
        let applied = self.dialect.text("applied");
        let events = &self.events;
        format!(
            "SELECT kind, reference, {applied}, customer, amount, currency, invoice_id FROM {events}
            WHERE {condition}"
        )
    }

    /// Returns the query for the ids of the paid invoices. It includes the invoices with a returned
    /// payment that no statement has undone in the application.
    pub fn paid_ids(&self) -> Sql {
        let [results, events] = self.quoted();
        Sql::plain(format!(
            "SELECT invoice_id FROM {results} WHERE status = 'paid'
            UNION SELECT invoice_id FROM {events} WHERE kind = 'returned' AND applied = 0"
        ))
    }

    /// Returns two statements. The INSERT adds an open result with the fence 0 if the invoice has
    /// none. The UPDATE raises the fence to `token`, which locks the result. It matches no row if
    /// the fence has this token or a higher one. Both store the source's name if the table has that
    /// column.
    pub fn raise_fence(&self, id: &str, token: FencingToken) -> [Sql; 2] {
        let results = &self.results;
        let token = token.0.to_string();
        let keep_existing = match self.dialect {
            Dialect::Postgres | Dialect::Sqlite => "ON CONFLICT (invoice_id) DO NOTHING",
            Dialect::MySql => "ON DUPLICATE KEY UPDATE fence = fence",
        };
        let source = self.source.lock().clone();
        let [column, value, assignment] = match source {
            Some(_) => [
                ", billingd_source",
                ", :source",
                ", billingd_source = :source",
            ],
            None => [""; 3],
        };
        let values = [
            ("id", Value::Text(Some(id))),
            ("source", Value::Text(source.as_deref())),
            ("token", Value::Integer(&token)),
        ];
        [
            format!(
                "INSERT INTO {results} (invoice_id, fence, status{column}) VALUES (:id, 0, 'open'{value}) {keep_existing}"
            ),
            format!("UPDATE {results} SET fence = :token{assignment} WHERE invoice_id = :id AND fence < :token"),
        ]
        .map(|text| self.bind(&text, &values))
    }

    /// Returns the UPDATE that stores an invoice's result. The times are unix seconds. In the state
    /// `Paid`, the row gets the date `paid_at_s`, or keeps its date if that is `None`. Any other
    /// state clears the date. The UPDATE neither stores nor checks `result.fence` and
    /// `result.source`.
    pub fn store(
        &self,
        id: &str,
        result: &StoredResult,
        paid_at_s: Option<i64>,
        next_attempt_s: Option<u64>,
    ) -> Sql {
        let (status, paid_at) = match result.state {
            RowState::Paid => ("paid", "coalesce(:paid_at, paid_at)"),
            RowState::Failed => ("failed", "NULL"),
            RowState::Open | RowState::Other | RowState::Missing => ("open", "NULL"),
        };
        let booked = u8::from(result.booked);
        let closed = u8::from(result.closed);
        let text = format!(
            "UPDATE {} SET status = '{status}', reference = :reference, reason = :reason,
                paid_at = {paid_at}, next_attempt = :next_attempt, booked = {booked},
                closed = {closed}
            WHERE invoice_id = :id",
            self.results
        );
        let paid_at_s = paid_at_s.map(|seconds| seconds.to_string());
        let next_attempt_s = next_attempt_s.map(|seconds| seconds.to_string());
        let values = [
            ("id", Value::Text(Some(id))),
            ("reference", Value::Text(result.reference.as_deref())),
            ("reason", Value::Text(result.reason.as_deref())),
            ("paid_at", Value::Time(paid_at_s.as_deref())),
            ("next_attempt", Value::Time(next_attempt_s.as_deref())),
        ];
        self.bind(&text, &values)
    }

    /// Returns the INSERT that records an event. It violates the primary key if the event was
    /// handled before.
    pub fn insert_event(&self, id: &str, event: &Event) -> Sql {
        let kind = event.kind.name();
        let applied = u8::from(event.applied);
        let text = format!(
            "INSERT INTO {} (invoice_id, reference, kind, applied, customer, amount, currency,
                handled_at)
            VALUES (:id, :reference, '{kind}', {applied}, :customer, :amount, :currency,
                current_timestamp)",
            self.events
        );
        let values = [
            ("id", id),
            ("reference", &event.reference),
            ("customer", &event.customer),
            ("amount", &event.amount),
            ("currency", &event.currency),
        ];
        self.bind(
            &text,
            &values.map(|(name, text)| (name, Value::Text(Some(text)))),
        )
    }

    fn bind(&self, text: &str, values: &[(&str, Value<'_>)]) -> Sql {
        let template = Template::parse(text, self.dialect)
            .expect("our statements close each quote, also around a name");
        template.bind(values)
    }
}
