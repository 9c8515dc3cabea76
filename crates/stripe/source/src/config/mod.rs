//! Reads `billing.toml` in each of its versions.

mod columns;
mod location;
mod queries;

use std::path::{Path, PathBuf};

use billing_env::Env;
use billing_types::{AmountMinor, Currency, SourceId};
use serde::Deserialize;
use serde::de::DeserializeOwned;

pub use self::columns::{ColumnConfig, Columns, Results, StatusValues};
pub use self::location::Location;
pub use self::queries::QueryConfig;
use crate::error::{Error, setup_error};
pub use crate::row::Unit;
use crate::row::exact_amount;

/// The contents of `billing.toml`.
#[derive(Clone, Debug)]
pub enum Config {
    /// Version 1.
    Columns(Box<ColumnConfig>),
    /// Version 2.
    Queries(Box<QueryConfig>),
}

impl Config {
    /// Reads and checks the file. Paths in it are relative to its folder.
    pub fn read(path: &Path) -> Result<Config, Error> {
        let shown = path.display();
        let text = billing_env::read_small_text(path).map_err(|error| {
            setup_error!("cannot read {shown}: {error}; `billingctl source init` writes this file")
        })?;
        let mut config = Config::parse(&text).map_err(|error| setup_error!("{shown}: {error}"))?;
        let folder = path.parent().unwrap_or(path);
        let payers_file = config.payers_file().map(|file| folder.join(file));
        let (location, payers) = config.paths_mut();
        if let Location::Sqlite(file) = location {
            *file = folder.join(&file);
        }
        *payers = payers_file.or(payers.take());
        Ok(config)
    }

    /// Parses the text of a file, and checks all that needs no database.
    pub fn parse(text: &str) -> Result<Config, Error> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let config = match from_toml::<Versioned>(text)?.version {
            1 => {
                let config: Box<ColumnConfig> = from_toml(text)?;
                config.check().map(|()| Config::Columns(config))
            }
            2 => from_toml(text).map(Config::Queries),
            _ => Err(setup_error!("this program reads only versions 1 and 2")),
        }?;
        let name = config.name().map(SourceId::new).transpose();
        name.map_err(|error| setup_error!("name: {error}"))?;
        let former = config.former_name().map(SourceId::new).transpose();
        former.map_err(|error| setup_error!("former_name: {error}"))?;
        config.accepted_rises()?;
        Ok(config)
    }

    /// Returns the total rise of an unpaid row that needs no operator, for each currency that the
    /// file names. Fails for a sum that is not like `10.00 EUR`, and for a repeated currency.
    pub(crate) fn accepted_rises(&self) -> Result<Vec<(Currency, AmountMinor)>, Error> {
        let sums = match self {
            Config::Columns(config) => &config.accept_rise_up_to,
            Config::Queries(config) => &config.accept_rise_up_to,
        };
        let mut rises: Vec<(Currency, AmountMinor)> = Vec::new();
        for sum in sums {
            let wrong = |rule: &str| setup_error!("accept_rise_up_to: {sum:?}: {rule}");
            let (number, currency) = sum
                .split_once(' ')
                .and_then(|(number, code)| Some((number, Currency::new(code).ok()?)))
                .ok_or_else(|| wrong("write an amount and its currency, such as 10.00 EUR"))?;
            if rises.iter().any(|(known, _)| *known == currency) {
                return Err(wrong("name each currency once"));
            }
            let minor = exact_amount(number, Unit::Decimal, currency);
            rises.push((currency, minor.map_err(|rule| wrong(&rule))?));
        }
        Ok(rises)
    }

    /// Whether the file can tell a void row from a paid one. Version 2 needs the query `state`.
    pub fn tells_void_rows(&self) -> bool {
        !matches!(self, Config::Queries(config) if config.state.is_none())
    }

    /// Returns the source's earlier name, whose invoices it adopts.
    pub fn former_name(&self) -> Option<&str> {
        match self {
            Config::Columns(config) => config.former_name.as_deref(),
            Config::Queries(config) => config.former_name.as_deref(),
        }
    }

    /// Returns the fingerprints with which the user has confirmed that the source keeps its name.
    /// Each is a hash of a database's address and of the settings that select its rows.
    pub fn fingerprints(&self) -> &[String] {
        match self {
            Config::Columns(config) => &config.fingerprints,
            Config::Queries(config) => &config.fingerprints,
        }
    }

    /// Returns the source's name in the file, or `None` if it has its default name.
    pub fn name(&self) -> Option<&str> {
        match self {
            Config::Columns(config) => config.name.as_deref(),
            Config::Queries(config) => config.name.as_deref(),
        }
    }

    pub fn time_zone(&self) -> Option<&str> {
        match self {
            Config::Columns(config) => config.time_zone.as_deref(),
            Config::Queries(config) => config.time_zone.as_deref(),
        }
    }

    /// Whether the file has the query `payments`.
    pub fn lists_payments(&self) -> bool {
        matches!(self, Config::Queries(config) if config.payments.is_some())
    }

    /// Whether the file has the query `total`.
    pub fn has_total(&self) -> bool {
        matches!(self, Config::Queries(config) if config.total.is_some())
    }

    /// Makes an SQLite database repeatable. Its statements run on the caller's thread and wait for
    /// no lock. `unixepoch()` and `current_timestamp` read the clock of `env`. Fails for any other
    /// database.
    pub fn in_simulation(mut self, env: Env) -> Result<Config, Error> {
        let (location, _) = self.paths_mut();
        let Location::Sqlite(path) = location else {
            return Err(setup_error!("a simulation needs an SQLite file"));
        };
        *location = Location::Simulated(path.clone(), env);
        Ok(self)
    }

    pub fn location(&self) -> &Location {
        match self {
            Config::Columns(config) => &config.database,
            Config::Queries(config) => &config.database,
        }
    }

    /// Returns where the customers' payment methods come from: a file, or the word `stripe`.
    pub fn payers(&self) -> Option<&Path> {
        match self {
            Config::Columns(config) => config.payers.as_deref(),
            Config::Queries(config) => config.payers.as_deref(),
        }
    }

    /// `payers`, unless it is the word `stripe`.
    pub fn payers_file(&self) -> Option<&Path> {
        self.payers().filter(|path| *path != Path::new("stripe"))
    }

    /// The questions of `source init` that the user has not answered yet.
    pub fn questions(&self) -> &[String] {
        match self {
            Config::Columns(_) => &[],
            Config::Queries(config) => &config.questions,
        }
    }

    /// Returns the options of `source init` that made the file, apart from `--ignore`.
    pub fn answers(&self) -> &[String] {
        match self {
            Config::Columns(_) => &[],
            Config::Queries(config) => &config.answers,
        }
    }

    /// Returns the columns and tables that do not change what is owed, as the user has said.
    pub fn ignored(&self) -> &[String] {
        match self {
            Config::Columns(config) => &config.ignore,
            Config::Queries(config) => &config.ignore,
        }
    }

    fn paths_mut(&mut self) -> (&mut Location, &mut Option<PathBuf>) {
        match self {
            Config::Columns(config) => (&mut config.database, &mut config.payers),
            Config::Queries(config) => (&mut config.database, &mut config.payers),
        }
    }
}

/// Returns the states of a row that is only put away, in lower case. `setting` is the key `archived`.
pub(crate) fn archived_states(setting: Option<&[String]>) -> Vec<String> {
    match setting {
        Some(states) => states.iter().map(|state| state.to_lowercase()).collect(),
        None => vec!["archived".to_owned()],
    }
}

fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    toml::from_str(text).map_err(|error| {
        // The whole error would quote the line, which may have a password.
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        let words: Vec<_> = error
            .message()
            .split(' ')
            .filter(|word| !word.contains("://"))
            .collect();
        // TOML puts a key below a heading into that table.
        let advice = match error.message() {
            text if text.contains("more than 1 element") => {
                "; [database] has one key, and all other keys stand above it"
            }
            text if text.contains("missing field") => {
                "; `billingctl source init` drafts a whole file"
            }
            _ => "",
        };
        setup_error!("line {line}: {}{advice}", words.join(" "))
    })
}
