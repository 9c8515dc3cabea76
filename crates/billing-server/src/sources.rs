//! Collects the values of the settings from flags, environment and file, and remembers the source
//! of each. Knows no setting by name: `settings.rs` declares them.

use std::collections::BTreeMap;
use std::error::Error;
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use clap::builder::OsStringValueParser;
use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use toml::Spanned;

use crate::settings::{self, Settings};

/// The settings cannot be read, or they contradict each other.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read the configuration file {path}: {why}")]
    Unreadable { path: PathBuf, why: String },
    #[error("configuration file {path}: {why}")]
    Malformed { path: PathBuf, why: String },
    #[error(
        "{key} is missing: give --{flag}, {variable}, or `{key} = ...` in the file of --config"
    )]
    Missing {
        key: String,
        flag: String,
        variable: String,
    },
    #[error("{key} ({source_}): {why}")]
    Wrong {
        key: String,
        source_: String,
        why: String,
    },
}

/// Where a value comes from, as `check-config` names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    Flag(String),
    Variable(String),
    File {
        path: PathBuf,
        line: usize,
    },
    /// This node's own entry in `peers`.
    Peers,
    /// The membership in this node's data folder.
    Membership,
    Default,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Flag(name) => write!(f, "--{name}"),
            Source::Variable(name) => f.write_str(name),
            Source::File { path, line } => write!(f, "file {}, line {line}", path.display()),
            Source::Peers => f.write_str("from peers"),
            Source::Membership => f.write_str("where the members know this node"),
            Source::Default => f.write_str("default"),
        }
    }
}

/// The value of one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    /// As on the command line; a list has one text for each item.
    pub texts: Vec<OsString>,
    pub source: Source,
}

/// Values by the key of their setting.
pub type Values = BTreeMap<String, Value>;

/// The values that flags and environment give, as arguments for a command. They are not checked
/// yet: another setting that is required may stand in the file, and errors should name the source
/// of the value.
#[derive(Debug, Clone, Default)]
pub struct GivenSettings(pub Values);

impl Args for GivenSettings {
    fn augment_args(command: Command) -> Command {
        let unchecked = |arg: &Arg| {
            let arg = arg.clone().required(false);
            match arg.get_action().takes_values() {
                true => arg.value_parser(OsStringValueParser::new()),
                false => arg,
            }
        };
        command.args(settings::command().get_arguments().map(unchecked))
    }

    fn augment_args_for_update(command: Command) -> Command {
        GivenSettings::augment_args(command)
    }
}

impl FromArgMatches for GivenSettings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Values::new();
        for arg in settings::command().get_arguments() {
            let key = arg.get_id().as_str();
            let source = match matches.value_source(key) {
                Some(ValueSource::CommandLine) => Source::Flag(flag(arg)),
                Some(ValueSource::EnvVariable) => Source::Variable(variable(arg)),
                _ => continue,
            };
            given.insert(
                key.to_owned(),
                Value {
                    texts: texts(matches, key),
                    source,
                },
            );
        }
        Ok(GivenSettings(given))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = GivenSettings::from_arg_matches(matches)?;
        Ok(())
    }
}

fn flag(arg: &Arg) -> String {
    arg.get_long().unwrap_or_default().to_owned()
}

fn variable(arg: &Arg) -> String {
    arg.get_env()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

fn texts(matches: &ArgMatches, key: &str) -> Vec<OsString> {
    let texts = matches.get_raw(key).into_iter().flatten();
    texts.map(ToOwned::to_owned).collect()
}

/// Reads a TOML file. An unknown key is an error, since it may be a misspelt setting.
pub fn read_file(path: &Path) -> Result<Values, ConfigError> {
    let malformed = |why: String| ConfigError::Malformed {
        path: path.to_owned(),
        why,
    };
    let content = billing_env::read_small_text(path).map_err(|error| ConfigError::Unreadable {
        path: path.to_owned(),
        why: error.to_string(),
    })?;
    let table: BTreeMap<Spanned<String>, toml::Value> =
        toml::from_str(&content).map_err(|error| malformed(error.to_string()))?;
    let command = settings::command();
    let mut values = Values::new();
    for (key, value) in table {
        let line = content[..key.span().start].matches('\n').count() + 1;
        let key = key.into_inner();
        let Some(arg) = command.get_arguments().find(|arg| *arg.get_id() == *key) else {
            let known: Vec<&str> = command
                .get_arguments()
                .map(|arg| arg.get_id().as_str())
                .collect();
            return Err(malformed(format!(
                "line {line}: there is no setting `{key}`; the settings are {}",
                known.join(", ")
            )));
        };
        let form = Form::of_setting(arg);
        let texts = form.texts(&value).ok_or_else(|| {
            malformed(format!(
                "line {line}: {key} must be {}, not {value}",
                form.name()
            ))
        })?;
        let source = Source::File {
            path: path.to_owned(),
            line,
        };
        values.insert(key, Value { texts, source });
    }
    Ok(values)
}

/// How a setting is written in the file.
#[derive(Clone, Copy)]
enum Form {
    Boolean,
    Number,
    Text,
    List,
}

impl Form {
    fn of_setting(arg: &Arg) -> Form {
        let value = arg.get_value_parser().type_id();
        match arg.get_action() {
            ArgAction::SetTrue => Form::Boolean,
            ArgAction::Append => Form::List,
            _ if value == std::any::TypeId::of::<u64>()
                || value == std::any::TypeId::of::<u32>() =>
            {
                Form::Number
            }
            _ => Form::Text,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Form::Boolean => "true or false",
            Form::Number => "a number",
            Form::Text => "a text in quotes",
            Form::List => "a list of texts in quotes",
        }
    }

    /// The value as on the command line, or `None` when it has another form.
    fn texts(self, value: &toml::Value) -> Option<Vec<OsString>> {
        match (self, value) {
            (Form::Boolean, toml::Value::Boolean(yes)) => Some(vec![yes.to_string().into()]),
            (Form::Number, toml::Value::Integer(number)) => Some(vec![number.to_string().into()]),
            (Form::Text, toml::Value::String(text)) => Some(vec![text.into()]),
            (Form::List, toml::Value::Array(items)) => items
                .iter()
                .map(|item| item.as_str().map(OsString::from))
                .collect(),
            _ => None,
        }
    }

    fn write(self, texts: &[OsString]) -> String {
        let quoted = |text: &OsString| toml::Value::from(&*text.to_string_lossy()).to_string();
        // The command line accepts `007`, TOML does not.
        let number = |text: &OsString| {
            let text = text.to_string_lossy();
            let parsed = text.parse::<u64>();
            parsed.map_or_else(|_| text.to_string(), |number| number.to_string())
        };
        match self {
            Form::Boolean => texts.iter().map(|text| text.to_string_lossy()).collect(),
            Form::Number => texts.iter().map(number).collect(),
            Form::Text => texts.iter().map(quoted).collect(),
            Form::List => format!(
                "[{}]",
                texts.iter().map(quoted).collect::<Vec<_>>().join(", ")
            ),
        }
    }
}

/// Checks the values against the declarations, and adds the defaults to `values`.
pub fn parse(values: &mut Values) -> Result<Settings, ConfigError> {
    // The environment is among the values already.
    let command = settings::command().mut_args(|arg| arg.env(None));
    let mut words: Vec<OsString> = vec!["settings".into()];
    for arg in settings::command().get_arguments() {
        let key = arg.get_id().as_str();
        let Some(value) = values.get(key) else {
            if arg.is_required_set() {
                return Err(ConfigError::Missing {
                    key: key.to_owned(),
                    flag: flag(arg),
                    variable: variable(arg),
                });
            }
            continue;
        };
        for text in &value.texts {
            let mut word = OsString::from(format!("--{}", flag(arg)));
            match Form::of_setting(arg) {
                Form::Boolean if text == "false" => continue,
                Form::Boolean => {}
                Form::Number | Form::Text | Form::List => {
                    word.push("=");
                    word.push(text);
                }
            }
            words.push(word);
        }
    }
    let read = command.try_get_matches_from(words).and_then(|matches| {
        let settings = Settings::from_arg_matches(&matches)?;
        Ok((settings, matches))
    });
    let (settings, matches) = read.map_err(|error| wrong_value(&error, values))?;
    for arg in settings::command().get_arguments() {
        let key = arg.get_id().as_str();
        if matches.contains_id(key) && !values.contains_key(key) {
            let default = Value {
                texts: texts(&matches, key),
                source: Source::Default,
            };
            values.insert(key.to_owned(), default);
        }
    }
    Ok(settings)
}

/// Names the source of the value that clap refused.
fn wrong_value(error: &clap::Error, values: &Values) -> ConfigError {
    // `--node-id <N>`
    let flag = match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(usage)) => usage.split([' ', '=']).next().unwrap_or_default(),
        _ => "",
    };
    let key = flag.trim_start_matches('-').replace('-', "_");
    ConfigError::Wrong {
        source_: values
            .get(&key)
            .map_or_else(String::new, |value| value.source.to_string()),
        key,
        why: error
            .source()
            .map_or_else(|| "has no value".to_owned(), ToString::to_string),
    }
}

/// The values as lines of a TOML file, `key = value`, each with its source.
pub fn as_toml(values: &Values) -> Vec<(String, String)> {
    let command = settings::command();
    let line = |arg: &Arg| {
        let key = arg.get_id().as_str();
        let value = values.get(key)?;
        let line = format!("{key} = {}", Form::of_setting(arg).write(&value.texts));
        Some((line, value.source.to_string()))
    };
    command.get_arguments().filter_map(line).collect()
}
