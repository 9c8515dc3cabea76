//! Collects the values of a program's settings from flags, environment and file, and remembers the
//! source of each. Knows no setting by name.
//!
//! A setting is an argument of a clap command that has an environment variable. Its key in the file
//! is its long flag with underscores. An argument without a variable has no key either.

#![warn(missing_docs)]

mod help;
mod log_filter;

use std::any::TypeId;
use std::collections::BTreeMap;
use std::error::Error;
use std::ffi::OsString;
use std::fmt;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use clap::builder::OsStringValueParser;
use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use toml::Spanned;

pub use help::with_short_help;
pub use log_filter::log_filter;

/// The flag that names the file. It has a variable, and no key.
const CONFIG_FLAG: &str = "config";

/// The settings cannot be read, or they contradict each other.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)] // The messages say it.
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
#[non_exhaustive]
pub enum Source {
    /// The flag, without its dashes.
    Flag(String),
    /// The environment variable.
    Variable(String),
    /// The file of `--config`.
    File {
        /// As the operator gave it.
        path: PathBuf,
        /// Counted from 1.
        line: usize,
    },
    /// The program has derived the value. The words say from what.
    Derived(&'static str),
    /// Nothing gives a value.
    Default,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Flag(name) => write!(f, "--{name}"),
            Source::Variable(name) => f.write_str(name),
            Source::File { path, line } => write!(f, "file {}, line {line}", path.display()),
            Source::Derived(from) => f.write_str(from),
            Source::Default => f.write_str("default"),
        }
    }
}

/// The value of one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Value {
    /// As on the command line; a list has one string for each item.
    pub texts: Vec<OsString>,
    /// Where the value comes from.
    pub source: Source,
}

impl Value {
    /// Creates a value that is not a list, or a list with one item.
    pub fn new(text: impl Into<OsString>, source: Source) -> Value {
        let texts = vec![text.into()];
        Value { texts, source }
    }
}

/// Values by the key of their setting.
pub type Values = BTreeMap<String, Value>;

/// The values that flags and environment give for the settings `S`, as arguments for a command.
/// They are not checked yet: another setting that is required may stand in the file, and errors
/// should name the source of the value.
#[derive(Debug, Clone)]
pub struct GivenSettings<S>(pub Values, PhantomData<S>);

impl<S: Args> Args for GivenSettings<S> {
    fn augment_args(to: Command) -> Command {
        let unchecked = |arg: &Arg| {
            let arg = arg.clone().required(false);
            if arg.get_action().takes_values() {
                arg.value_parser(OsStringValueParser::new())
            } else {
                arg
            }
        };
        to.args(command::<S>().get_arguments().map(unchecked))
    }

    fn augment_args_for_update(to: Command) -> Command {
        Self::augment_args(to)
    }
}

impl<S: Args> FromArgMatches for GivenSettings<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(GivenSettings(given(&command::<S>(), matches), PhantomData))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The settings `S` as arguments of an otherwise empty command.
pub fn command<S: Args>() -> Command {
    S::augment_args(Command::new("settings"))
}

/// Returns the settings among the arguments of `command`, each with its key. They are the arguments
/// with an environment variable, except `--config`.
pub fn settings(command: &Command) -> impl Iterator<Item = (String, &Arg)> {
    let arguments = command.get_arguments();
    arguments
        .filter(|arg| arg.get_env().is_some() && flag(arg) != CONFIG_FLAG)
        .map(|arg| (key_of(arg), arg))
}

/// Returns the values that flags and environment variables give, each with its source. Leaves out
/// defaults.
pub fn given(command: &Command, matches: &ArgMatches) -> Values {
    let mut given = Values::new();
    for (key, arg) in settings(command) {
        let source = match matches.value_source(arg.get_id().as_str()) {
            Some(ValueSource::CommandLine) => Source::Flag(flag(arg)),
            Some(ValueSource::EnvVariable) => Source::Variable(variable(arg)),
            _ => continue,
        };
        let texts = texts(matches, arg);
        given.insert(key, Value { texts, source });
    }
    given
}

fn key_of(arg: &Arg) -> String {
    flag(arg).replace('-', "_")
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

fn texts(matches: &ArgMatches, arg: &Arg) -> Vec<OsString> {
    matches
        .get_raw(arg.get_id().as_str())
        .into_iter()
        .flatten()
        .map(ToOwned::to_owned)
        .collect()
}

/// Reads a TOML file. An unknown key is an error, since it may be a misspelt setting. No error
/// quotes a value, because an operator may have pasted a secret into the file.
pub fn read_file(command: &Command, path: &Path) -> Result<Values, ConfigError> {
    let malformed = |why: String| ConfigError::Malformed {
        path: path.to_owned(),
        why,
    };
    let content = billing_env::read_small_text(path).map_err(|error| ConfigError::Unreadable {
        path: path.to_owned(),
        why: error.to_string(),
    })?;
    let line_at = |offset: usize| {
        let before = content.bytes().take(offset);
        before.filter(|byte| *byte == b'\n').count() + 1
    };
    let table: BTreeMap<Spanned<String>, toml::Value> =
        toml::from_str(&content).map_err(|error| {
            let line = line_at(error.span().map_or(0, |span| span.start));
            malformed(format!("line {line}: {}", error.message()))
        })?;
    let mut values = Values::new();
    for (key, value) in table {
        let line = line_at(key.span().start);
        let key = key.into_inner();
        let Some((_, arg)) = settings(command).find(|(known, _)| *known == key) else {
            let why = unknown_key(command, &key);
            return Err(malformed(format!("line {line}: {why}")));
        };
        let form = SettingForm::of_setting(arg);
        let texts = form
            .texts(&value)
            .ok_or_else(|| malformed(format!("line {line}: {key} must be {}", form.name())))?;
        let source = Source::File {
            path: path.to_owned(),
            line,
        };
        values.insert(key, Value { texts, source });
    }
    Ok(values)
}

fn unknown_key(command: &Command, key: &str) -> String {
    let mut flags = command
        .get_arguments()
        .filter(|arg| arg.get_long().is_some());
    if let Some(arg) = flags.find(|arg| key_of(arg) == key) {
        return format!("a file cannot set `{key}`: pass --{}", flag(arg));
    }
    let known: Vec<String> = settings(command).map(|(key, _)| key).collect();
    let known = known.join(", ");
    format!("there is no setting `{key}`; the settings are {known}")
}

/// How a setting is written in the file.
#[derive(Clone, Copy)]
enum SettingForm {
    Boolean,
    Number,
    Text,
    List,
}

impl SettingForm {
    fn of_setting(arg: &Arg) -> SettingForm {
        let value = arg.get_value_parser().type_id();
        let numbers = [
            TypeId::of::<u16>(),
            TypeId::of::<u32>(),
            TypeId::of::<u64>(),
        ];
        match arg.get_action() {
            ArgAction::SetTrue => SettingForm::Boolean,
            ArgAction::Append => SettingForm::List,
            _ if numbers.iter().any(|number| value == *number) => SettingForm::Number,
            _ => SettingForm::Text,
        }
    }

    fn name(self) -> &'static str {
        match self {
            SettingForm::Boolean => "true or false",
            SettingForm::Number => "a number",
            SettingForm::Text => "a string in quotes",
            SettingForm::List => "a list of strings in quotes",
        }
    }

    /// The value as on the command line, or `None` when it has another form.
    fn texts(self, value: &toml::Value) -> Option<Vec<OsString>> {
        match (self, value) {
            (SettingForm::Boolean, toml::Value::Boolean(yes)) => Some(vec![yes.to_string().into()]),
            (SettingForm::Number, toml::Value::Integer(number)) => {
                Some(vec![number.to_string().into()])
            }
            (SettingForm::Text, toml::Value::String(text)) => Some(vec![text.into()]),
            (SettingForm::List, toml::Value::Array(items)) => items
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
            SettingForm::Boolean => texts.iter().map(|text| text.to_string_lossy()).collect(),
            SettingForm::Number => texts.iter().map(number).collect(),
            SettingForm::Text => texts.iter().map(quoted).collect(),
            SettingForm::List => format!(
                "[{}]",
                texts.iter().map(quoted).collect::<Vec<_>>().join(", ")
            ),
        }
    }
}

/// Returns the values as words of a command line: `--flag=value` for each item, `--flag` for true,
/// and nothing for false.
pub fn as_flags(command: &Command, values: &Values) -> Vec<OsString> {
    let mut words = Vec::new();
    for (key, arg) in settings(command) {
        for text in values.get(&key).iter().flat_map(|value| &value.texts) {
            let mut word = OsString::from(format!("--{}", flag(arg)));
            match SettingForm::of_setting(arg) {
                SettingForm::Boolean if text == "false" => continue,
                SettingForm::Boolean => {}
                SettingForm::Number | SettingForm::Text | SettingForm::List => {
                    word.push("=");
                    word.push(text);
                }
            }
            words.push(word);
        }
    }
    words
}

/// Parses `values` into the settings `S`, and adds the defaults to `values`. Fails for a missing or
/// invalid setting. Does not read the environment.
pub fn parse<S: Args>(values: &mut Values) -> Result<S, ConfigError> {
    let declared = command::<S>();
    for (key, arg) in settings(&declared) {
        if arg.is_required_set() && !values.contains_key(&key) {
            return Err(ConfigError::Missing {
                key,
                flag: flag(arg),
                variable: variable(arg),
            });
        }
    }
    // The environment is among the values already.
    let parser = declared
        .clone()
        .mut_args(|arg| arg.env(None))
        .no_binary_name(true);
    let matches = parser
        .try_get_matches_from(as_flags(&declared, values))
        .map_err(|error| wrong_value(&error, values))?;
    let parsed = S::from_arg_matches(&matches).map_err(|error| wrong_value(&error, values))?;
    for (key, arg) in settings(&declared) {
        if matches.contains_id(arg.get_id().as_str()) {
            values.entry(key).or_insert_with(|| Value {
                texts: texts(&matches, arg),
                source: Source::Default,
            });
        }
    }
    Ok(parsed)
}

/// Turns clap's error about a value into one that names the value's source.
pub fn wrong_value(error: &clap::Error, values: &Values) -> ConfigError {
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
pub fn as_toml(command: &Command, values: &Values) -> Vec<(String, String)> {
    let line = |(key, arg): (String, &Arg)| {
        let value = values.get(&key)?;
        let line = format!(
            "{key} = {}",
            SettingForm::of_setting(arg).write(&value.texts)
        );
        Some((line, value.source.to_string()))
    };
    settings(command).filter_map(line).collect()
}
