//! The pieces of SQL that differ between the databases. A function that converts a value takes an
//! SQL expression and returns one.

/// The kind of SQL that a database reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Postgres,
    /// Also MariaDB.
    MySql,
    Sqlite,
}

impl Dialect {
    /// Quotes the name of a table, column or role.
    pub fn quoted(self, name: &str) -> String {
        match self {
            Dialect::Postgres | Dialect::Sqlite => format!("\"{}\"", name.replace('"', "\"\"")),
            Dialect::MySql => format!("`{}`", name.replace('`', "``")),
        }
    }

    /// Quotes a table's name, with its schema if there is one.
    pub fn table(self, schema: Option<&str>, name: &str) -> String {
        let parts: Vec<_> = schema.into_iter().chain([name]).collect();
        let parts: Vec<_> = parts.iter().map(|part| self.quoted(part)).collect();
        parts.join(".")
    }

    /// Quotes a value. The database gives it the type of the column that it meets. The result does
    /// not depend on how the server is set to read backslashes.
    pub fn literal(self, text: &str) -> String {
        let doubled = text.replace('\'', "''");
        match self {
            Dialect::Postgres => format!("E'{}'", doubled.replace('\\', "\\\\")),
            Dialect::MySql if text.contains('\\') => {
                let digits: Vec<_> = text.bytes().map(|byte| format!("{byte:02x}")).collect();
                format!("_utf8mb4 X'{}'", digits.concat())
            }
            Dialect::MySql | Dialect::Sqlite => format!("'{doubled}'"),
        }
    }

    /// Converts a value to text.
    pub fn text(self, value: &str) -> String {
        match self {
            Dialect::Postgres | Dialect::Sqlite => format!("CAST({value} AS text)"),
            Dialect::MySql => format!("CAST({value} AS char)"),
        }
    }

    /// Converts an amount to a decimal number in text. For SQLite it returns `amount` unchanged,
    /// and the driver converts the value.
    pub fn amount_text(self, amount: &str, sql_type: &str) -> String {
        match (self, sql_type) {
            (Dialect::Postgres, "money") => format!("{amount}::numeric::text"),
            (Dialect::Postgres | Dialect::MySql, _) => self.text(amount),
            // SQLite's own conversion may round. The driver's does not.
            (Dialect::Sqlite, _) => amount.to_owned(),
        }
    }

    /// Returns the SQL for whether the due date `due` has come. It is true for NULL, and NULL if
    /// the date is unreadable.
    pub fn is_due(self, due: &str) -> String {
        match self {
            Dialect::Postgres | Dialect::MySql => format!("({due} IS NULL OR {due} <= now())"),
            Dialect::Sqlite => {
                format!("({due} IS NULL OR unixepoch() >= {})", sqlite_seconds(due))
            }
        }
    }

    /// Returns the SQL for a due date in unix seconds, as text. It gives NULL for the present time,
    /// as in `coalesce(due, now())`, because such a date differs with each read.
    pub fn due_seconds(self, due: &str) -> String {
        self.text(&match self {
            Dialect::Postgres => format!("extract(epoch FROM nullif({due}::timestamptz, now()))"),
            Dialect::MySql => format!("nullif(floor(unix_timestamp({due})), unix_timestamp())"),
            Dialect::Sqlite => format!("nullif({}, unixepoch())", sqlite_seconds(due)),
        })
    }

    /// Converts unix seconds in text to a time.
    pub fn time(self, seconds: &str) -> String {
        match self {
            Dialect::Postgres => format!("to_timestamp(CAST({seconds} AS bigint))"),
            Dialect::MySql => format!("from_unixtime(CAST({seconds} AS signed))"),
            Dialect::Sqlite => {
                format!("datetime(billingd_to_local(CAST({seconds} AS integer)), 'unixepoch')")
            }
        }
    }

    /// Converts unix seconds in text to their day in the database's zone, as `2026-12-31`.
    pub fn day(self, seconds: &str) -> String {
        let time = self.time(seconds);
        match self {
            Dialect::Postgres => format!("to_char({time}, 'YYYY-MM-DD')"),
            Dialect::MySql | Dialect::Sqlite => self.text(&format!("date({time})")),
        }
    }

    /// Converts text to a whole number of 64 bits.
    pub fn integer(self, text: &str) -> String {
        match self {
            Dialect::Postgres | Dialect::Sqlite => format!("CAST({text} AS bigint)"),
            Dialect::MySql => format!("CAST({text} AS signed)"),
        }
    }

    /// Converts text to a decimal number. MySQL would otherwise compute with a float.
    pub fn decimal(self, text: &str) -> String {
        match self {
            Dialect::Postgres | Dialect::Sqlite => format!("CAST({text} AS numeric)"),
            Dialect::MySql => format!("CAST({text} AS decimal(20, 4))"),
        }
    }

    /// Returns the SQL that begins a transaction which waits only briefly for a lock. PostgreSQL
    /// looks for deadlocks after a second, so this transaction fails before the application's does.
    pub fn begin(self) -> &'static str {
        match self {
            Dialect::Postgres => {
                "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '500ms'"
            }
            // The driver has set both for the connection.
            Dialect::MySql => "START TRANSACTION",
            Dialect::Sqlite => "BEGIN IMMEDIATE",
        }
    }

    /// Returns the SQL that begins a read-only transaction. A server's session stays writable,
    /// because a pooler may hand it to the application next.
    pub fn begin_read_only(self) -> &'static str {
        match self {
            Dialect::Postgres | Dialect::MySql => "START TRANSACTION READ ONLY",
            Dialect::Sqlite => "PRAGMA query_only = ON; BEGIN",
        }
    }
}

/// Returns the SQL that converts a due date in SQLite to unix seconds. It accepts ISO 8601 text,
/// and unix seconds or milliseconds since 2001. A number such as 20261231 is in neither range, and
/// gives NULL.
fn sqlite_seconds(due: &str) -> String {
    format!(
        "CASE WHEN {due} GLOB '????-??-??*[-+Zz]*' THEN unixepoch({due})
            WHEN {due} GLOB '????-??-??*' THEN billingd_to_utc(unixepoch({due}))
            WHEN typeof({due}) = 'text' THEN NULL
            WHEN {due} BETWEEN 1e9 AND 1e10 THEN {due}
            WHEN {due} BETWEEN 1e12 AND 1e13 THEN {due} / 1000 END"
    )
}

/// The type to which a statement converts ids, so that the database uses its index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IdType {
    Integer {
        bits: u32,
    },
    Uuid,
    /// MySQL's `BINARY(16)`.
    Bytes,
    PaddedText,
    Text,
}

impl IdType {
    /// Returns the id type for a column of `sql_type`, or `None` if an id cannot have this type.
    pub fn named(dialect: Dialect, sql_type: &str) -> Option<IdType> {
        match (dialect, sql_type) {
            (Dialect::MySql, "binary(16)") => Some(IdType::Bytes),
            // These two convert text by themselves.
            (Dialect::MySql | Dialect::Sqlite, _) => Some(IdType::Text),
            (Dialect::Postgres, "smallint") => Some(IdType::Integer { bits: 16 }),
            (Dialect::Postgres, "integer") => Some(IdType::Integer { bits: 32 }),
            (Dialect::Postgres, "bigint") => Some(IdType::Integer { bits: 64 }),
            (Dialect::Postgres, "uuid") => Some(IdType::Uuid),
            (Dialect::Postgres, name) if name == "character" || name.starts_with("character(") => {
                Some(IdType::PaddedText)
            }
            (Dialect::Postgres, name) => {
                (name.contains("char") || name.contains("text")).then_some(IdType::Text)
            }
        }
    }

    /// Whether the database can convert `id` to this type. The ledger may have invoices from other
    /// sources, whose ids would make a statement fail.
    pub fn accepts(self, id: &str) -> bool {
        match self {
            IdType::Integer { bits } => id
                .parse::<i64>()
                .is_ok_and(|number| matches!(number >> (bits - 1), 0 | -1)),
            IdType::Uuid => {
                id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
                    && id.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
            }
            IdType::Bytes | IdType::PaddedText | IdType::Text => true,
        }
    }

    /// Returns the SQL that converts an id to text. 16 bytes become 32 hex digits, unless they are
    /// readable ASCII: the ledger may have charged such a row under that text.
    pub fn text(self, dialect: Dialect, id: &str) -> String {
        let text = dialect.text(id);
        match self {
            IdType::Bytes => format!(
                "IF(length({id}) < 16 OR hex({id}) REGEXP '^([2-7].)*$', {text}, hex({id}))"
            ),
            IdType::Integer { .. } | IdType::Uuid | IdType::PaddedText | IdType::Text => text,
        }
    }

    /// Returns the SQL that converts the expression `text` to this type. Text and bytes stay as
    /// they are.
    pub fn convert(self, text: &str) -> String {
        match self {
            IdType::Integer { .. } => format!("({text})::bigint"),
            IdType::Uuid => format!("({text})::uuid"),
            IdType::PaddedText => format!("({text})::bpchar"),
            IdType::Bytes | IdType::Text => format!("({text})"),
        }
    }
}
