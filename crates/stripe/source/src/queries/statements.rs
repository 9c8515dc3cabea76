//! Parses the user's statements, and builds the queries around `owed`.

use super::clauses::{Clauses, Phrase};
use super::template::Template;
use crate::config::QueryConfig;
use crate::database::{Dialect, IdType, Origin, ResultColumn, Session, Sql};
use crate::error::{Error, setup_error};
use crate::row::InvoiceColumns;

const OWED_COLUMNS: [&str; 7] = [
    "id",
    "customer",
    "amount",
    "currency",
    "due",
    "provider_customer",
    "payment_method",
];
const STATE_COLUMNS: [&str; 2] = ["state", "reference"];
const PAYMENT_COLUMNS: [&str; 2] = ["reference", "amount"];
const TOTAL_COLUMNS: [&str; 2] = ["total", "paid"];
/// The columns of those queries that hold money.
const AMOUNT_COLUMNS: [&str; 3] = ["amount", "total", "paid"];
pub const QUERY_VERBS: &[&str] = &["select", "with"];
/// No statement with one of these verbs ends the transaction.
const EVENT_VERBS: &[&str] = &[
    "update", "insert", "delete", "replace", "merge", "select", "with",
];
const EVENT_PARAMETERS: [&str; 5] = ["id", "customer", "amount", "currency", "reference"];

/// What has happened to an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Paid,
    Failed,
    Returned,
}

impl EventKind {
    pub const ALL: [EventKind; 3] = [EventKind::Paid, EventKind::Failed, EventKind::Returned];

    /// As in the table of events.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Paid => "paid",
            EventKind::Failed => "failed",
            EventKind::Returned => "returned",
        }
    }
}

/// The statements of a file. The database has accepted `owed` and `state`.
pub struct Statements {
    dialect: Dialect,
    pub owed: Template,
    pub invoice: InvoiceColumns,
    pub id_type: IdType,
    /// The table from which `owed` takes its ids.
    pub origin: Option<Origin>,
    /// Returns state and reference as text.
    pub state: Option<Template>,
    /// Returns the reference and the amount of each line as text.
    pub payments: Option<Template>,
    /// The query `payments` has the column `amount`.
    pub has_line_amounts: bool,
    /// Returns total and paid as text.
    pub total: Option<Template>,
    /// Finds the row to lock. `None`: neither the file nor `owed` says which one that is.
    pub find_row: Option<Template>,
    /// Finds the rows with an id in `origin`.
    find_in_origin: Option<Template>,
    /// In the order of [`EventKind::ALL`].
    on_event: [Vec<Template>; 3],
}

impl Statements {
    /// Parses the file's statements, and asks the database for the columns of its queries. Refuses
    /// an unknown verb, parameter or result column, a missing result column, and a statement that
    /// would change every row. Also fails if the statements need a lock and the row to lock is
    /// unknown.
    pub async fn new(config: &QueryConfig, session: &mut Session<'_>) -> Result<Statements, Error> {
        let dialect = session.dialect();
        let owed = parse("owed", &config.owed, dialect, QUERY_VERBS, &[])?;
        let columns = result_columns("owed", &owed, &OWED_COLUMNS, session).await?;
        let id = required("owed", &columns, "id")?;
        let id_type = IdType::named(dialect, &id.sql_type).ok_or_else(|| {
            setup_error!("owed: id must be an integer, a uuid or text; convert it with CAST")
        })?;
        let state = config.state.as_deref();
        let payments = config.payments.as_deref();
        let state = text_query("state", state, &STATE_COLUMNS, 1, session).await?;
        let payments = text_query("payments", payments, &PAYMENT_COLUMNS, 1, session).await?;
        let total = config.total.as_deref();
        let total = text_query("total", total, &TOTAL_COLUMNS, 2, session).await?;
        let find_in_origin = match &id.origin {
            Some(origin) => find_in(origin, session).await?,
            None => None,
        };
        let find_row = match &config.lock {
            Some(text) => Some(by_id("lock", text, dialect)?),
            None => find_in_origin.clone(),
        };
        // A procedure of MySQL may commit. One of PostgreSQL cannot, inside a transaction.
        let mut verbs = EVENT_VERBS.to_vec();
        verbs.extend((dialect == Dialect::Postgres).then_some("call"));
        let on_event = |name, texts: &[String], extra| {
            let parameters = [&EVENT_PARAMETERS[..], &[extra]].concat();
            let parse = |text: &String| parse(name, text, dialect, &verbs, &parameters);
            texts.iter().map(parse).collect::<Result<Vec<_>, _>>()
        };
        let mut statements = Statements {
            dialect,
            invoice: invoice_columns(&columns, dialect)?,
            id_type,
            origin: id.origin.clone(),
            owed,
            state: state.map(|(query, _)| query),
            has_line_amounts: matches!(payments, Some((_, 2))),
            payments: payments.map(|(query, _)| query),
            total: total.map(|(query, _)| query),
            find_row,
            find_in_origin,
            on_event: [
                on_event("on_paid", &config.on_paid, "paid_at")?,
                on_event("on_failed", &config.on_failed, "reason")?,
                on_event("on_returned", &config.on_returned, "reason")?,
            ],
        };
        statements.mark_binary_parameters();
        if statements.needs_lock() && statements.find_row.is_none() {
            return Err(setup_error!(
                "owed takes its id from no table, so billingd cannot tell which row to lock: add a statement such as lock = \"SELECT 1 FROM invoices WHERE id = :id\""
            ));
        }
        let changes_all = |statement: &&Template| {
            let names = |name: &str| statement.parameters().any(|own| own == name);
            if statements.changes_origin(statement) {
                !names("id")
            } else {
                !statement.targets.is_empty() && !statement.words.contains("where")
            }
        };
        match statements.on_event.iter().flatten().find(changes_all) {
            Some(statement) => Err(setup_error!(
                "one {} would change every row: add a condition with :id",
                statement.verb.to_uppercase()
            )),
            None => Ok(statements),
        }
    }

    fn mark_binary_parameters(&mut self) {
        let queries = [
            &mut self.state,
            &mut self.payments,
            &mut self.total,
            &mut self.find_row,
            &mut self.find_in_origin,
        ];
        let on_event = self.on_event.iter_mut().flatten();
        for statement in queries.into_iter().flatten().chain(on_event) {
            statement.binary.clone_from(&self.invoice.binary);
        }
    }

    fn changes_origin(&self, statement: &Template) -> bool {
        let mut origin = self.origin.iter();
        origin.any(|origin| statement.targets.contains(&origin.table.to_lowercase()))
    }

    /// Whether the statement may read or change rows of `origin` by `:id`, also in a subquery.
    fn selects_by_id(&self, statement: &Template) -> bool {
        let has = |word: &str| statement.words.contains(word);
        let mut origin = self.origin.iter();
        origin.any(|origin| has(&origin.table.to_lowercase()))
            && ["select", "update", "delete", "merge"].into_iter().any(has)
            && statement.parameters().any(|name| name == "id")
    }

    /// Whether the statement could take another row of `origin` with the same id for the invoice.
    /// If `owed` joins the rows of an id, as in a journal, a statement may read them all.
    pub fn needs_unique_id(&self, statement: &Template) -> bool {
        let words = &self.owed.words;
        let joins_rows = words.contains("group") || words.contains("distinct");
        self.changes_origin(statement) || !joins_rows && self.selects_by_id(statement)
    }

    /// Returns the query for the rows that the statements may take for this invoice. `None`: no
    /// statement needs a unique id, the table from which `owed` takes its ids is unknown, or
    /// `find_in` could build no query for it.
    pub fn find_namesakes(&self, id: &str) -> Option<Sql> {
        let mut statements = self.on_event.iter().flatten();
        let is_needed = statements.any(|statement| self.needs_unique_id(statement));
        let query = self.find_in_origin.as_ref()?;
        (is_needed && self.id_type.accepts(id)).then(|| query.bind_id(Some(id)))
    }

    /// Whether an id means the same row to `owed`, `lock` and the statements, although other rows
    /// of its table have that id too. The *scope* of `lock`, such as `type = 10`, tells them apart.
    /// `owed` and each statement that selects from that table by `:id` must repeat the scope, and
    /// no statement may move a row out of it.
    pub fn agree_on_row(&self) -> bool {
        let lock = self.find_row.as_ref().and_then(Clauses::of);
        let (Some(lock), Some(owed)) = (lock, Clauses::of(&self.owed)) else {
            return false;
        };
        let scope = lock.scope();
        let columns: Vec<_> = scope.iter().copied().flat_map(Phrase::names).collect();
        let keeps_scope = |statement: &Template| {
            if self.changes_origin(statement) {
                return Clauses::of(statement).is_some_and(|own| {
                    let mut assignments = own.assignments.iter();
                    own.is_within(&lock) && !assignments.any(|set| columns.contains(&set.column))
                });
            }
            !self.selects_by_id(statement)
                || scope.iter().all(|condition| condition.occurs_in(statement))
        };
        !scope.is_empty()
            && scope.iter().all(|condition| owed.repeats(condition))
            && self.on_event.iter().flatten().all(keeps_scope)
    }

    /// Returns a query that finds the invoice's row in a single table, with its parts: `lock`, or
    /// else the search in the table from which `owed` takes its ids.
    pub fn plain_find_row(&self) -> Option<(&Template, Clauses)> {
        let queries = self.find_row.iter().chain(&self.find_in_origin);
        queries
            .filter_map(|query| Some((query, Clauses::of(query)?)))
            .find(|(_, clauses)| clauses.table.is_some())
    }

    /// Returns the query for one of these ids that several rows of its table have. `None`: that
    /// table is unknown.
    pub fn find_shared_id(&self, ids: &[&str]) -> Option<Sql> {
        let origin = self.find_in_origin.as_ref().and(self.origin.as_ref())?;
        let table = self.dialect.table(origin.schema.as_deref(), &origin.table);
        let id = format!("t.{}", self.dialect.quoted(&origin.column));
        let mut sql = Sql::default();
        let list = sql.bind_ids(self.dialect, self.id_type, ids.iter().copied())?;
        sql.text = format!(
            "SELECT {} FROM {table} AS t WHERE {id} IN {list} GROUP BY {id} HAVING count(*) > 1 LIMIT 1",
            self.id_text(&id)
        );
        Some(sql)
    }

    /// Returns the SQL that converts an invoice's id to the text that the ledger has.
    pub fn id_text(&self, id: &str) -> String {
        self.id_type.text(self.dialect, id)
    }

    /// Whether the file has any statement in `on_paid`, `on_failed` or `on_returned`.
    pub fn has_statements(&self) -> bool {
        self.on_event.iter().any(|list| !list.is_empty())
    }

    /// Returns the user's statements for one kind of event.
    pub fn on(&self, kind: EventKind) -> &[Template] {
        &self.on_event[kind as usize]
    }

    /// Whether the invoice's row must be locked before the statements run. A transaction of SQLite
    /// locks the whole file already.
    fn needs_lock(&self) -> bool {
        self.dialect != Dialect::Sqlite && self.has_statements()
    }

    /// Returns the query that locks the invoice's row with `clause`. `id: None` binds NULL, for
    /// checks that need no real row. Returns `None` if the row to lock is unknown, the file has no
    /// statements, or the database is SQLite.
    pub fn lock(&self, id: Option<&str>, clause: &str) -> Option<Sql> {
        let mut sql = self.find_row.as_ref()?.bind_id(id);
        sql.text = format!("{} {clause}", sql.text);
        self.needs_lock().then_some(sql)
    }

    /// Returns the query for all owed rows, in the order of their ids. With `only_due`, it leaves
    /// out a row that is due later, unless another row has the same id.
    pub fn all_owed(&self, only_due: bool) -> Sql {
        let select = self.select("true");
        let id = &self.invoice.id;
        let is_due = self.invoice.is_due(self.dialect);
        Sql::plain(if only_due {
            format!("{select} WHERE {is_due} OR o.copies > 1 ORDER BY {id}")
        } else {
            format!("{select} ORDER BY {id}")
        })
    }

    /// Returns the query for the first few rows of `owed`, in any order. [`Row::read`] reads them.
    ///
    /// [`Row::read`]: crate::row::Row::read
    pub fn some_owed(&self, count: usize) -> Sql {
        Sql::plain(format!(
            "SELECT {} FROM ({}) AS o LIMIT {count}",
            self.invoice.select(self.dialect),
            self.owed.bind(&[]).text
        ))
    }

    /// Returns the query for the owed rows with these ids, or `None` if no row can have one of
    /// them.
    pub fn owed_by_ids(&self, ids: &[&str]) -> Option<Sql> {
        let mut sql = Sql::default();
        let list = sql.bind_ids(self.dialect, self.id_type, ids.iter().copied())?;
        sql.text = self.select(&format!("{} IN {list}", self.invoice.id));
        Some(sql)
    }

    /// The last cell counts the rows with an equal id. The database compares them, as it does in
    /// the user's statements: for MySQL, `a` and `A` may be one id.
    fn select(&self, condition: &str) -> String {
        format!(
            "SELECT {}, {} FROM (SELECT o.*, count(*) OVER (PARTITION BY {}) AS copies
                FROM ({}) AS o WHERE {condition}) AS o",
            self.invoice.select(self.dialect),
            self.dialect.text("o.copies"),
            self.invoice.id,
            self.owed.bind(&[]).text
        )
    }
}

/// Parses the statement under the key `name`. Refuses any other verb or parameter than these.
pub fn parse(
    name: &str,
    text: &str,
    dialect: Dialect,
    verbs: &[&str],
    parameters: &[&str],
) -> Result<Template, Error> {
    let template = Template::parse(text, dialect).map_err(|why| setup_error!("{name}: {why}"))?;
    if !verbs.contains(&template.verb.as_str()) {
        let verbs = verbs.join(", ").to_uppercase();
        return Err(setup_error!("{name} must begin with one of {verbs}"));
    }
    if let Some(unknown) = template
        .parameters()
        .find(|used| !parameters.contains(used))
    {
        return Err(match parameters {
            [] => setup_error!("{name} has no parameters, so :{unknown} has no value"),
            _ => setup_error!(
                "{name} knows no :{unknown}, only :{}",
                parameters.join(", :")
            ),
        });
    }
    Ok(template)
}

/// A query about one invoice.
fn by_id(name: &str, text: &str, dialect: Dialect) -> Result<Template, Error> {
    let query = parse(name, text, dialect, QUERY_VERBS, &["id"])?;
    if query.parameters().next().is_none() {
        return Err(setup_error!("{name} must select one invoice by :id"));
    }
    Ok(query)
}

/// Returns the query's result columns, and refuses the columns that are not `known`: a query that
/// returns `due_date` for `due` would charge too early.
pub async fn result_columns(
    name: &str,
    query: &Template,
    known: &[&str],
    session: &mut Session<'_>,
) -> Result<Vec<ResultColumn>, Error> {
    let columns = session
        .describe(&query.bind_id(None))
        .await
        .map_err(|error| error.of(name))?;
    for (position, column) in columns.iter().enumerate() {
        let own = column.name.to_lowercase();
        if !known.contains(&&*own) {
            let known = known.join(", ");
            return Err(setup_error!(
                "{name} returns the column {own:?}: name it with AS as one of {known}"
            ));
        }
        if find(&columns[..position], &own).is_some() {
            return Err(setup_error!("{name} returns two columns {own:?}"));
        }
    }
    Ok(columns)
}

fn find<'a>(columns: &'a [ResultColumn], name: &str) -> Option<&'a ResultColumn> {
    columns
        .iter()
        .find(|column| column.name.eq_ignore_ascii_case(name))
}

/// Returns the result column with this name. `query` names the query in the error.
pub fn required<'a>(
    query: &str,
    columns: &'a [ResultColumn],
    name: &str,
) -> Result<&'a ResultColumn, Error> {
    find(columns, name).ok_or_else(|| setup_error!("{query} must return a column {name:?}"))
}

/// Fails if an amount is a float of 32 bits, which the database would print as 12345.7 for 12,345.67.
fn refuse_short_float(query: &str, amount: &ResultColumn) -> Result<(), Error> {
    if amount.sql_type == "real" {
        return Err(setup_error!(
            "{query}: {} is a float with only six exact digits; convert it with CAST(... AS decimal(15, 2))",
            amount.name
        ));
    }
    Ok(())
}

fn invoice_columns(columns: &[ResultColumn], dialect: Dialect) -> Result<InvoiceColumns, Error> {
    let cell = |column: &ResultColumn| format!("o.{}", dialect.quoted(&column.name));
    let required = |name| required("owed", columns, name);
    let amount = required("amount")?;
    let due = find(columns, "due");
    refuse_short_float("owed", amount)?;
    // MySQL would compare a number or a string with the time, and find it due.
    let is_time = |name: &str| name == "date" || name.starts_with("timestamp");
    if dialect != Dialect::Sqlite && due.is_some_and(|due| !is_time(&due.sql_type)) {
        return Err(setup_error!("owed: due must be a date or a timestamp"));
    }
    let id_type = |name: &str| IdType::named(dialect, &find(columns, name)?.sql_type);
    let mut binary = vec!["id", "customer"];
    binary.retain(|name| id_type(name) == Some(IdType::Bytes));
    Ok(InvoiceColumns {
        binary,
        id: cell(required("id")?),
        customer: cell(required("customer")?),
        amount: (cell(amount), amount.sql_type.clone()),
        currency: cell(required("currency")?),
        due: due.map(cell),
        provider_customer: find(columns, "provider_customer").map(cell),
        payment_method: find(columns, "payment_method").map(cell),
    })
}

/// Builds a query by id that returns `names` as text, and says how many of them the user's query has.
/// The first `required_count` are required.
async fn text_query(
    name: &str,
    text: Option<&str>,
    names: &[&str],
    required_count: usize,
    session: &mut Session<'_>,
) -> Result<Option<(Template, usize)>, Error> {
    let Some(text) = text else {
        return Ok(None);
    };
    let dialect = session.dialect();
    let query = by_id(name, text, dialect)?;
    let columns = result_columns(name, &query, names, session).await?;
    for column in &names[..required_count] {
        required(name, &columns, column)?;
    }
    for amount in AMOUNT_COLUMNS.iter().filter_map(|own| find(&columns, own)) {
        refuse_short_float(name, amount)?;
    }
    let cell = |column: &ResultColumn| format!("s.{}", dialect.quoted(&column.name));
    let cells = names
        .iter()
        .map(|name| match find(&columns, name) {
            Some(column) if AMOUNT_COLUMNS.contains(name) => {
                dialect.amount_text(&cell(column), &column.sql_type)
            }
            Some(column) => dialect.text(&cell(column)),
            None => dialect.text("NULL"),
        })
        .collect::<Vec<_>>()
        .join(", ");
    let query = query.wrapped(&format!("SELECT {cells} FROM ("), ") AS s");
    Ok(Some((query, columns.len())))
}

/// Returns the query that finds a row by its id in `origin`. `None`: the database has named a
/// subquery, or a view whose rows it cannot lock.
async fn find_in(origin: &Origin, session: &mut Session<'_>) -> Result<Option<Template>, Error> {
    let dialect = session.dialect();
    if dialect == Dialect::MySql {
        // MySQL accepts FOR UPDATE on a view of sums, and locks nothing.
        let fixed_view = Sql {
            text: "SELECT 1 FROM information_schema.views
                WHERE table_schema = ? AND table_name = ? AND is_updatable = 'NO'"
                .to_owned(),
            parameters: vec![origin.schema.clone(), Some(origin.table.clone())],
        };
        if session.count(&fixed_view).await? > 0 {
            return Ok(None);
        }
    }
    let table = dialect.table(origin.schema.as_deref(), &origin.table);
    let column = dialect.quoted(&origin.column);
    let text = format!("SELECT 1 FROM {table} WHERE {column} = :id");
    let query = by_id("lock", &text, dialect)?;
    match session.validate(&query.bind_id(None)).await {
        Err(Error::Refused(_) | Error::Denied(_)) => Ok(None),
        valid => valid.map(|()| Some(query)),
    }
}
