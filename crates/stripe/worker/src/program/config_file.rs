//! Reads the command line and the file of `--config`. The file's settings join the command line as
//! flags, unless a flag or a variable gives them, so clap checks the rules between all of them.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use billing_gate::SecretKey;
use billing_settings::{ConfigError, Values};
use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::{Command, FromArgMatches};

use super::args::PAYERS_AT_PROVIDER;
use super::commands::Cli;

/// The values of the file that are in force.
#[derive(Debug, Default)]
pub struct FromFile(Values);

impl FromFile {
    /// Returns `message` as an error. For each flag that it names and the file has set, it adds the
    /// file's line.
    pub fn explain(&self, message: &str) -> anyhow::Error {
        let mut explained = message.to_owned();
        for (key, value) in &self.0 {
            let flag = format!("--{}", key.replace('_', "-"));
            let mut words = message.split(|c: char| c != '-' && !c.is_alphanumeric());
            if words.any(|word| word == flag) {
                explained += &format!("\n{flag} is `{key}` in the {}", value.source);
            }
        }
        anyhow!(explained)
    }
}

/// Why the arguments give no command to run.
#[derive(Debug, thiserror::Error)]
pub enum ArgsError {
    /// A flag is wrong, or asks for the help or the version. clap prints it, and sets the exit
    /// code.
    #[error(transparent)]
    Usage(#[from] clap::Error),
    /// The file of `--config` is wrong, or conflicts with a flag.
    #[error(transparent)]
    File(anyhow::Error),
}

impl From<ConfigError> for ArgsError {
    fn from(error: ConfigError) -> ArgsError {
        ArgsError::File(error.into())
    }
}

/// Parses the command line together with the file of `--config`. Flags and variables win over the
/// file. `words` begin with the program's name. Also returns the file's values that are in force.
pub fn parse(command: Command, mut words: Vec<OsString>) -> Result<(Cli, FromFile), ArgsError> {
    // A flag may require another one, which the file sets.
    let lenient = command
        .clone()
        .mut_args(|flag| flag.requires(Resettable::Reset));
    let given = lenient.try_get_matches_from(&words)?;
    let mut from_file = FromFile::default();
    if let Some(path) = given.get_one::<PathBuf>("config") {
        let given = billing_settings::given(&command, &given);
        from_file.0 = read(&command, path)?;
        from_file.0.retain(|key, _| !given.contains_key(key));
        // Before the subcommand, where every setting is allowed.
        let start = words.len().min(1);
        words.splice(
            start..start,
            billing_settings::as_flags(&command, &from_file.0),
        );
    }
    match command.try_get_matches_from(words) {
        Ok(matches) => Ok((Cli::from_arg_matches(&matches)?, from_file)),
        // The first pass has accepted the flags and the variables, so the file causes these errors.
        Err(error) => Err(match error.kind() {
            ErrorKind::ValueValidation | ErrorKind::InvalidValue => {
                billing_settings::wrong_value(&error, &from_file.0).into()
            }
            _ if from_file.0.is_empty() => error.into(),
            _ => {
                let message = error.to_string();
                let first_paragraph = message.split("\n\n").next().unwrap_or_default();
                ArgsError::File(from_file.explain(first_paragraph.trim_start_matches("error: ")))
            }
        }),
    }
}

/// Reads the file's settings, and refuses a secret. Paths become relative to the file's folder,
/// like those in `billing.toml`.
fn read(command: &Command, path: &Path) -> Result<Values, ConfigError> {
    let mut values = billing_settings::read_file(command, path)?;
    let folder = path.parent().unwrap_or(path);
    for (key, flag) in billing_settings::settings(command) {
        let Some(value) = values.get_mut(&key) else {
            continue;
        };
        let wrong = |why: &str| ConfigError::Wrong {
            key: key.clone(),
            source_: value.source.to_string(),
            why: why.to_owned(),
        };
        let Some(text) = value.texts.first().filter(|text| !text.is_empty()) else {
            return Err(wrong("has no value"));
        };
        // A later error would quote the value, for example as a file that does not exist.
        if value
            .texts
            .iter()
            .any(|text| is_secret(&text.to_string_lossy()))
        {
            return Err(wrong(
                "is a secret: put it in a file of its own, and name that file with \
                 provider_key_file, webhook_secret_file, token_file or key",
            ));
        }
        let is_path = flag.get_value_parser().type_id() == TypeId::of::<PathBuf>();
        if is_path && !(key == "payers" && text == PAYERS_AT_PROVIDER) {
            value.texts = vec![folder.join(text).into()];
        }
    }
    Ok(values)
}

/// Whether `text` looks like a private key, a token or one of Stripe's secrets, and not like a file
/// that is named after one.
fn is_secret(text: &str) -> bool {
    let is_hex = |rest: &str| rest.len() >= 16 && rest.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_token = text.strip_prefix("billingd_").is_some_and(is_hex);
    let is_stripes = SecretKey::new(text).is_ok() || text.starts_with("whsec_");
    is_token || text.contains("-----BEGIN") || is_stripes && !text.contains('.')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::commands::command;

    /// Parses a command line that ends with `--config` and a file with the content `toml`. Returns
    /// the debug form of the result or the error, with `FOLDER` for the file's folder.
    fn load_with(command: Command, toml: &str, line: &str) -> Result<String, String> {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("worker.toml");
        std::fs::write(&file, toml).expect("written");
        let line = format!("billing-worker {line} --config");
        let words = line.split_whitespace().map(OsString::from);
        let shown = |text: String| text.replace(&*folder.path().to_string_lossy(), "FOLDER");
        parse(command, words.chain([file.into()]).collect())
            .map(|(cli, _)| shown(format!("{cli:?}")))
            .map_err(|error| shown(format!("{error:#}")))
    }

    fn assert_has(text: &str, parts: &[&str]) {
        for part in parts {
            assert!(text.contains(part), "`{part}` is not in: {text}");
        }
    }

    fn accepted(toml: &str, line: &str, parts: &[&str]) {
        assert_has(&load_with(command(), toml, line).expect(toml), parts);
    }

    fn refused(toml: &str, line: &str, parts: &[&str]) -> String {
        let error = load_with(command(), toml, line).expect_err(toml);
        assert_has(&error, parts);
        error
    }

    #[test]
    fn a_flag_wins_over_a_variable_that_over_the_file_and_that_over_the_default() {
        // A test cannot set a variable safely, so two settings read one that cargo has set.
        let with_variables = command()
            .mut_arg("holder", |flag| flag.env("CARGO_PKG_NAME"))
            .mut_arg("account", |flag| flag.env("CARGO_PKG_NAME"));
        let toml = "holder = 'file'\naccount = 'file'\nconcurrency = 7\nendpoints = ['a:1', 'b:2']";
        let loaded = load_with(with_variables, toml, "--holder flag").expect("valid");
        let expected = [
            r#"holder: Some("flag")"#,
            r#"account: "billing-worker""#,
            r#"endpoints: ["a:1", "b:2"]"#,
            "concurrency: 7,",
            "grace: 5s",
        ];
        assert_has(&loaded, &expected);
    }

    #[test]
    fn a_subcommand_takes_the_shared_settings_from_the_file() {
        let toml = "account = 'file'\nendpoints = ['a:1']\nconcurrency = 7";
        let expected = [r#"account: "file""#, r#"endpoints: ["c:3"]"#];
        accepted(toml, "reconcile --since today --endpoints c:3", &expected);
        accepted(toml, "--endpoints c:3 reconcile --since today", &expected);
    }

    #[test]
    fn paths_in_the_file_are_relative_to_its_folder() {
        let toml = "source = 'billing.toml'\nkey = '/tls/worker.key'\npayers = 'stripe'";
        let expected = [
            r#"source: Some("FOLDER/billing.toml")"#,
            r#"tls_key: Some("/tls/worker.key")"#,
            r#"payers: Some("stripe")"#,
            r#"profiles: Some("own.toml")"#,
        ];
        accepted(toml, "--profiles own.toml", &expected);
    }

    #[test]
    fn only_the_command_line_confirms_a_risk() {
        for key in [
            "live",
            "yes",
            "insecure",
            "trust_row_ids",
            "skip_earlier_payments",
        ] {
            let advice = format!(
                "a file cannot set `{key}`: pass --{}",
                key.replace('_', "-")
            );
            refused(&format!("{key} = true"), "", &["line 1", &advice]);
        }
    }

    #[test]
    fn rules_between_flags_include_the_file() {
        accepted("source = 'billing.toml'", "--yes", &["yes: true"]);
        refused("grace = '1s'", "--yes", &["--source"]);
        refused("", "--yes", &["--source"]);
        let place = "--payers is `payers` in the file FOLDER/worker.toml, line 1";
        let parts = ["cannot be used with", place];
        refused("payers = 'stripe'", "--payment-method pm_1", &parts);
    }

    #[test]
    fn an_error_in_the_file_names_its_line() {
        for (line, why) in [
            ("pateince = '1m'", "there is no setting `pateince`"),
            ("node_id = 1", "there is no setting `node_id`"),
            ("config = 'other.toml'", "pass --config"),
            ("concurrency = '7'", "concurrency must be a number"),
            ("concurrency = 70000", "concurrency (file"),
            ("rate = 0", "rate (file"),
            ("patience = 'soon'", "patience (file"),
            ("endpoints = 'a:1'", "a list of strings"),
            ("endpoints = []", "has no value"),
            ("payers = ''", "has no value"),
        ] {
            refused(
                &format!("grace = '1s'\n{line}"),
                "",
                &["worker.toml", "line 2", why],
            );
        }
    }

    #[test]
    fn no_error_quotes_a_secret() {
        for toml in [
            "sk_live_hunter2",
            "provider_key = 'sk_live_hunter2'",
            "provider_key_file = sk_live_hunter2",
            "provider_key_file = 'sk_live_hunter2'",
            "key = 'rk_test_hunter2'",
            "webhook_secret_file = 'whsec_hunter2'",
            "rate = 'sk_live_hunter2'",
            "key = '-----BEGIN PRIVATE KEY----- hunter2'",
        ] {
            let error = refused(toml, "", &["line 1"]);
            assert!(!error.contains("hunter2"), "{error}");
        }
        let error = refused("token_file = 'billingd_0123456789abcdef'", "", &["line 1"]);
        assert!(!error.contains("abcdef"), "{error}");
        accepted("provider_key_file = 'sk_test_shop.key'", "", &[]);
        accepted("token_file = 'billingd_token'", "", &[]);
    }
}
