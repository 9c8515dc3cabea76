//! Refuses a copy that is the file's own database under another address. Changes no data.
//!
//! Two addresses say little: a link, another host name, a proxy or another role may lead to the
//! same rows. So one connection takes a lock in the original, and a second one looks for that lock
//! in the copy. A clone of the whole server passes this test, although it has the same identifier.

use std::os::unix::fs::MetadataExt;

use crate::config::QueryConfig;
use crate::database::{Cells, Database, Dialect, Session, Sql};
use crate::error::{Error, setup_error};

/// The first key of the advisory lock: "bill" in ASCII. The second is the id of its process.
const LOCK_CLASS: u32 = 0x6269_6c6c;
/// The SQL behind the views, triggers and routines of a MySQL database.
const MYSQL_DEFINITIONS: &str = "
    SELECT view_definition FROM information_schema.views WHERE table_schema = database()
    UNION ALL SELECT action_statement FROM information_schema.triggers
    WHERE event_object_schema = database()
    UNION ALL SELECT routine_definition FROM information_schema.routines
    WHERE routine_schema = database()";
/// The parts of a database that lead to another one. A copy inherits them with their addresses.
const POSTGRES_LINKS: &str = "
    SELECT ftrelid::regclass::text FROM pg_foreign_table
    UNION ALL SELECT extname::text FROM pg_extension WHERE extname IN ('dblink', 'plproxy')";
const MYSQL_LINKS: &str = "
    SELECT table_name FROM information_schema.tables
    WHERE table_schema = database() AND upper(engine) IN ('FEDERATED', 'SPIDER', 'CONNECT')";

/// Fails unless the statements of `config`, run in `copy`, stay out of `original`.
pub async fn refuse_original(
    config: &QueryConfig,
    original: &Database,
    copy: &Database,
) -> Result<(), Error> {
    if original.dialect() != copy.dialect() {
        return Err(setup_error!(
            "the copy is another kind of database than the file's"
        ));
    }
    let is_same = match original.dialect() {
        Dialect::Sqlite => file_id(original)? == file_id(copy)?,
        Dialect::Postgres => shares_locks(original, copy).await?,
        // A lock of MySQL belongs to the whole server.
        Dialect::MySql if shares_locks(original, copy).await? => {
            let name = original.values("SELECT database()", &[]).await?.concat();
            let copy_name = copy.values("SELECT database()", &[]).await?.concat();
            let is_same = name.eq_ignore_ascii_case(&copy_name);
            if !is_same {
                refuse_qualified_names(config, copy, &name).await?;
            }
            is_same
        }
        Dialect::MySql => false,
    };
    if is_same {
        return Err(setup_error!(
            "this is the file's own database, not a copy of it; nothing was tried. Restore a backup under another name, and pass that address"
        ));
    }
    refuse_links(copy).await
}

/// Fails if `copy` can reach another database. A foreign table would lock real rows, and dblink
/// commits on its own.
async fn refuse_links(copy: &Database) -> Result<(), Error> {
    let links = match copy.dialect() {
        Dialect::Postgres => copy.values(POSTGRES_LINKS, &[]).await?,
        Dialect::MySql => copy.values(MYSQL_LINKS, &[]).await?,
        // Only ATTACH opens a second file, and no statement or trigger may contain it.
        Dialect::Sqlite => Vec::new(),
    };
    if links.is_empty() {
        return Ok(());
    }
    Err(setup_error!(
        "the copy can reach another database through {links:?}; nothing was tried. In the copy, drop these, or replace them with local tables"
    ))
}

/// The device and the inode of an SQLite file, which all its paths share.
fn file_id(database: &Database) -> Result<(u64, u64), Error> {
    let path = database.identity();
    let file = std::fs::metadata(&path).map_err(|error| setup_error!("{path}: {error}"))?;
    Ok((file.dev(), file.ino()))
}

/// Whether `copy` sees a lock that is taken in `original`.
async fn shares_locks(original: &Database, copy: &Database) -> Result<bool, Error> {
    let mut holder = original.session().await?;
    match holder.check_writable().await {
        Ok(()) | Err(Error::ReadOnly(_)) => {}
        // A replica does not share the locks of its primary.
        Err(Error::Replica) => {
            return Err(setup_error!(
                "the file's database is a replica, so the copy may be its primary: let the file name the primary"
            ));
        }
        Err(error) => return Err(error),
    }
    // The transaction keeps a pooler from handing the connection on.
    holder.begin().await?;
    let seen = take_and_look(&mut holder, copy).await;
    holder.end(seen).await
}

async fn take_and_look(holder: &mut Session<'_>, copy: &Database) -> Result<bool, Error> {
    let is_postgres = holder.dialect() == Dialect::Postgres;
    let (take, look) = if is_postgres {
        (
            format!(
                "SELECT pg_backend_pid()::text
                WHERE pg_try_advisory_xact_lock({LOCK_CLASS}, pg_backend_pid())"
            ),
            format!("SELECT 'free' WHERE pg_try_advisory_xact_lock({LOCK_CLASS}, $1::int)"),
        )
    } else {
        (
            "SELECT IF(GET_LOCK(concat('billingd_', connection_id()), 0),
                concat('billingd_', connection_id()), NULL)"
                .to_owned(),
            "SELECT IF(IS_FREE_LOCK(?), 'free', NULL)".to_owned(),
        )
    };
    let taken = holder.rows(&Sql::plain(take)).await?;
    let key = taken.into_iter().flatten().flatten().next();
    let key = key.ok_or_else(|| {
        setup_error!("cannot take the lock that tells the file's database from a copy")
    })?;
    let look = Sql {
        text: look,
        parameters: vec![Some(key)],
    };
    let free = ask_primary(copy, &look).await;
    if !is_postgres {
        let release = "DO RELEASE_LOCK(concat('billingd_', connection_id()))";
        holder.script(release).await?;
    }
    Ok(free?.iter().flatten().all(Option::is_none))
}

/// Runs a query in a transaction. Outside one, a proxy may send it to a replica, and the trial's
/// writes to the primary.
async fn ask_primary(database: &Database, sql: &Sql) -> Result<Vec<Cells>, Error> {
    let mut session = database.session().await?;
    session.begin().await?;
    let rows = session.rows(sql).await;
    session.end(rows).await
}

/// Fails if the file, or a view, trigger or routine of `copy`, names a table of the database `name`
/// on the same MySQL server.
async fn refuse_qualified_names(
    config: &QueryConfig,
    copy: &Database,
    name: &str,
) -> Result<(), Error> {
    let definitions = copy.values(MYSQL_DEFINITIONS, &[]).await?;
    let optional = [
        &config.state,
        &config.payments,
        &config.lock,
        &config.results,
        &config.events,
    ];
    let mut texts = optional
        .into_iter()
        .flatten()
        .chain([&config.owed])
        .chain(&config.on_paid)
        .chain(&definitions);
    if texts.any(|sql| is_qualifier(sql, name)) {
        return Err(setup_error!(
            "the file, or a view, trigger or routine of the copy, names tables of {name:?}, which is the file's own database; nothing was tried. Put the copy on another server"
        ));
    }
    Ok(())
}

/// Whether `name` stands before a dot in `sql`, with or without quotes.
fn is_qualifier(sql: &str, name: &str) -> bool {
    let sql = sql.to_lowercase().replace(['`', '"'], " ");
    let name = name.to_lowercase();
    sql.match_indices(&name).any(|(start, _)| {
        !sql[..start].ends_with(|c: char| c.is_alphanumeric() || c == '_')
            && sql[start + name.len()..].trim_start().starts_with('.')
    })
}
