//! How `billing.toml` names the database. The file never has a password.

use std::path::PathBuf;

use billing_env::Env;
use serde::{Deserialize, Serialize};

use crate::database::Address;
use crate::error::{Error, setup_error};

/// Where the database is.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Location {
    /// The name of an environment variable with the URL.
    UrlEnv(String),
    /// A server's URL without a password.
    Url(String),
    Sqlite(PathBuf),
    /// An SQLite file of a simulated host. See `Config::in_simulation`.
    #[serde(skip)]
    Simulated(PathBuf, Env),
}

impl Location {
    /// Chooses how a file names the database at `url`. It names a server by the environment
    /// variable `variable` if that has the URL, or if the URL has a password. Otherwise it stores
    /// the URL, or the path of an SQLite file. A relative path stays relative.
    pub fn of(url: &str, variable: &str) -> Result<Location, Error> {
        check_variable(variable)?;
        let in_variable = std::env::var(variable).is_ok_and(|value| value == url);
        Ok(match Address::parse(url)? {
            Address::Sqlite(file) => Location::Sqlite(file.path),
            server if in_variable || server.has_password() => Location::UrlEnv(variable.to_owned()),
            Address::Postgres(_) | Address::MySql(_) => Location::Url(url.to_owned()),
        })
    }

    /// Whether the URL has a password. Fails if it is neither a database's URL nor a path.
    pub fn has_password(url: &str) -> Result<bool, Error> {
        Ok(Address::parse(url)?.has_password())
    }

    /// Returns the database's URL. One from the environment may contain a password. Fails if the
    /// variable is not set, or if a URL in the file itself has a password.
    pub fn url(&self) -> Result<String, Error> {
        match self {
            Location::UrlEnv(variable) => {
                check_variable(variable)?;
                std::env::var(variable)
                    .ok()
                    .filter(|url| !url.is_empty())
                    .ok_or_else(|| {
                        setup_error!("{variable} is not set: export it with the database's URL")
                    })
            }
            Location::Url(url) => {
                if Address::parse(url)?.has_password() {
                    Err(setup_error!(
                        "`url` has a password: export the URL, and write url_env = \"DATABASE_URL\" instead"
                    ))
                } else {
                    Ok(url.clone())
                }
            }
            Location::Sqlite(path) | Location::Simulated(path, _) => {
                Ok(format!("sqlite:{}", path.display()))
            }
        }
    }

    /// Returns the parsed URL, with the simulated clock if there is one.
    pub(crate) fn address(&self) -> Result<Address, Error> {
        let mut address = Address::parse(&self.url()?)?;
        if let (Location::Simulated(_, env), Address::Sqlite(file)) = (self, &mut address) {
            file.simulated_clock = Some(env.clock.clone());
        }
        Ok(address)
    }
}

/// Refuses a URL in place of a variable's name, because messages and the file show the name.
fn check_variable(name: &str) -> Result<(), Error> {
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return Err(setup_error!(
            "url_env must be the name of a variable, such as DATABASE_URL"
        ));
    }
    Ok(())
}
