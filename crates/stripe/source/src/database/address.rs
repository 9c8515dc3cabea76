//! Chooses the driver for a URL, as libpq, Prisma, Rails, SQLAlchemy and Symfony write it.

use std::path::{Path, PathBuf};

use super::driver::Driver;
use super::{mysql, postgres, sqlite};
use crate::error::{Error, setup_error};

/// A parsed URL.
pub enum Address {
    Postgres(Box<postgres::Server>),
    MySql(mysql::Server),
    Sqlite(sqlite::File),
}

impl Address {
    /// Parses the URL of a PostgreSQL or MySQL server or of an SQLite file. A text with neither `:`
    /// nor `=` is the path of an SQLite file. Does not connect.
    pub fn parse(url: &str) -> Result<Address, Error> {
        // Symfony may put the name of its driver before the scheme, and SQLAlchemy after it.
        let parts = url
            .trim_start_matches("pdo-")
            .split_once(':')
            .map(|(scheme, rest)| (scheme.split('+').next().unwrap_or(scheme), rest));
        let file = |path| Ok(Address::Sqlite(sqlite::File::new(path)));
        match parts {
            Some(("postgres" | "postgresql" | "pgsql" | "postgis", rest))
                if rest.starts_with("//") =>
            {
                let server = postgres::Server::parse(&rest[2..])?;
                Ok(Address::Postgres(Box::new(server)))
            }
            Some(("mysql" | "mysql2" | "mysqli" | "mariadb" | "trilogy", rest))
                if rest.starts_with("//") =>
            {
                Ok(Address::MySql(mysql::Server::parse(&rest[2..])?))
            }
            Some((scheme @ ("sqlite" | "sqlite3" | "file"), rest)) => {
                file(sqlite_path(scheme, rest, Path::exists))
            }
            // Messages show a path, so `password=...` must not count as one.
            None if !url.is_empty() && !url.contains('=') => file(url.into()),
            Some(_) | None => Err(setup_error!(
                "the database's URL must be postgres://USER@HOST/NAME, mysql://USER@HOST/NAME, or the path of an SQLite file"
            )),
        }
    }

    pub fn has_password(&self) -> bool {
        match self {
            Address::Postgres(server) => server.has_password(),
            Address::MySql(server) => server.has_password(),
            Address::Sqlite(_) => false,
        }
    }

    /// Returns the driver for this address. Does not connect yet. Fails if the SQLite file does not
    /// exist, or PostgreSQL's CA file is unusable.
    pub(super) fn driver(self) -> Result<Box<dyn Driver>, Error> {
        Ok(match self {
            Address::Postgres(server) => Box::new(postgres::Postgres::new(*server)?),
            Address::MySql(server) => Box::new(server),
            Address::Sqlite(file) => Box::new(file.resolve()?),
        })
    }
}

/// Returns the path in an SQLite URL. Frameworks write it in several ways, so the first
/// interpretation under which a file exists wins.
fn sqlite_path(scheme: &str, rest: &str, exists: impl Fn(&Path) -> bool) -> PathBuf {
    let whole = rest.trim_prefix("//");
    let path = whole.split('?').next().unwrap_or(whole);
    let mut readings = vec![PathBuf::from(whole), PathBuf::from(path)];
    if scheme == "file" {
        // Prisma's paths are relative to the folder of its schema.
        readings.push(Path::new("prisma").join(path));
    } else if rest.starts_with("///") {
        // For SQLAlchemy, an absolute path has a fourth slash.
        readings.push(path[1..].into());
        // Symfony's paths begin with a placeholder for the project's folder.
        readings.extend(
            path.strip_prefix("/%kernel.project_dir%/")
                .map(PathBuf::from),
        );
    }
    let found = readings.into_iter().find(|reading| exists(reading));
    found.unwrap_or_else(|| path.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_urls_of_frameworks_name_the_same_server() {
        let identity = |url| {
            Address::parse(url)?
                .driver()
                .map(|driver| driver.identity())
        };
        for url in [
            "postgresql://app:x@db.example:5432/shop?schema=public&pgbouncer=true&connection_limit=1",
            "postgres://app:x@db.example:5432/shop?pool=5&encoding=unicode&timeout=5000",
            "postgresql+asyncpg://app:x@db.example:5432/shop?ssl=require",
            "pdo-pgsql://app:!x!@db.example:5432/shop?serverVersion=16&charset=utf8",
            "postgres://app.project:x@db.example:5432/shop?sslmode=require&supa=base-pooler.x",
            "postgres://app.project:x@db.example:5432/shop?workaround=supabase-pooler.vercel",
        ] {
            assert_eq!(identity(url).expect(url), "db.example 5432 shop");
        }
        for url in [
            "mysql://app:x@db.example:3306/shop?sslaccept=strict&connect_timeout=5",
            "mysql2://app:x@db.example/shop?encoding=utf8mb4&pool=5&ssl_mode=required",
            "mariadb+pymysql://app:x@db.example/shop?charset=utf8mb4",
            "mysql://app:x@db.example/shop?serverVersion=10.11.2-MariaDB&charset=utf8mb4",
        ] {
            assert_eq!(identity(url).expect(url), "db.example 3306 shop");
        }
        for url in [
            "postgres://app:hunter2@db.example/shop?sslmod=disable",
            "mysql://app:hunter2@db.example/shop?sslmod=disable",
            "mysql://app:hunter2@db.example/shop?verify_ca=false",
            "mysql://db.example/shop?password=hunter2@x",
            "mysql://app:hunter2@db.example",
        ] {
            let error = identity(url).expect_err(url).to_string();
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn the_urls_of_frameworks_name_an_existing_file() {
        for (scheme, rest, file) in [
            ("file", "./dev.db?connection_limit=1", "prisma/dev.db"),
            ("sqlite3", "storage/a.sqlite3?pool=5", "storage/a.sqlite3"),
            ("sqlite", "///shop.db", "shop.db"),
            ("sqlite", "///%kernel.project_dir%/var/a.db", "var/a.db"),
            ("sqlite", "///srv/shop.db", "/srv/shop.db"),
            ("sqlite", "////srv/shop.db", "/srv/shop.db"),
        ] {
            let file = Path::new(file);
            assert_eq!(sqlite_path(scheme, rest, |path| path == file), file);
        }
    }
}
