//! Names the right command for a word that users know from other programs, such as `invoice show`.
//! clap only finds words with a similar spelling: for `invoice add` it proposes `paid`.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, Error};

/// Stands for an invoice id in the place of a command.
const AN_ID: &str = "ID";

/// The words that a user may type, the command that serves their purpose, and that purpose. A word
/// with two meanings has two rows.
const SUGGESTIONS: [(&[&str], &str, &str); 20] = [
    (
        &["status", "info", "health", "endpoint"],
        "billingctl cluster status",
        "to see the nodes",
    ),
    (&["endpoint"], "billingctl doctor", "to check their health"),
    (
        &["member", "members"],
        "billingctl cluster members",
        "to see the members",
    ),
    (
        &["snapshot", "backup"],
        "billingctl cluster backup --out FILE",
        "to save the ledger in a file",
    ),
    (
        &["lock", "lease grant"],
        "billingctl lease acquire NAME -- COMMAND",
        "to run a command on one machine at a time",
    ),
    (
        &["find", "search", "invoice search"],
        "billingctl invoice find TEXT",
        "to find an invoice",
    ),
    (&["version"], "billingctl --version", "to see the version"),
    (
        &["help", "invoice help", "charge help"],
        "billingctl --help",
        "to see all commands",
    ),
    (
        &["list", "ls", "invoices", "invoice ls"],
        "billingctl invoice list",
        "to list invoices",
    ),
    (
        &[
            "get",
            "show",
            "invoice show",
            "invoice status",
            "invoice view",
            "invoice describe",
            "invoice info",
            "invoice ID",
            "charge show",
            "charge get",
            "charge status",
        ],
        "billingctl invoice get ID",
        "to see an invoice",
    ),
    (
        &["history", "log", "invoice log"],
        "billingctl invoice history ID",
        "to see the records of an invoice",
    ),
    (
        &[
            "submit",
            "import",
            "invoice add",
            "invoice create",
            "invoice new",
            "invoice import",
            "invoice charge",
            "charge create",
            "charge ID",
        ],
        "billingctl invoice submit FILE",
        "to add invoices, which workers charge when they are due",
    ),
    (
        &[
            "retry",
            "pay",
            "invoice pay",
            "invoice charge",
            "charge retry",
            "charge ID",
        ],
        "billingctl invoice retry ID",
        "to let a worker try a due invoice again now",
    ),
    (
        &["pay", "invoice pay", "invoice mark-paid"],
        "billingctl invoice paid ID --reference TEXT",
        "to record money that has arrived another way",
    ),
    (
        &[
            "cancel",
            "void",
            "invoice void",
            "invoice delete",
            "invoice remove",
            "charge cancel",
        ],
        "billingctl invoice cancel ID --reason TEXT",
        "to keep an invoice from being charged",
    ),
    (
        &["refund", "invoice refund", "charge refund"],
        "billingctl invoice refunded --help",
        "billingd pays nothing back; to record a refund that you have made",
    ),
    (
        &["undo", "charge undo", "strike", "invoice strike"],
        "billingctl invoice undo ID",
        "to take back an action that was a mistake",
    ),
    (
        &["strike", "invoice strike"],
        "billingctl charge strike --help",
        "to remove a payment that does not belong to the invoice",
    ),
    (
        &["export", "invoice export"],
        "billingctl invoice list -o csv",
        "to export invoices",
    ),
    (
        &["reconcile", "invoice reconcile", "charge reconcile"],
        "billing-worker reconcile",
        "to compare the ledger with the provider",
    ),
];

/// Adds a tip for each fitting row of [`SUGGESTIONS`] to the error about an unknown command. The
/// tips replace clap's own. Leaves any other error as it is.
pub fn with_suggestions(mut error: Error, args: &[OsString]) -> Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let known_part = super::command()
        .ignore_errors(true)
        .try_get_matches_from(args)
        .unwrap_or_default();
    let tips_for = |word: &str| match known_part.subcommand_name() {
        Some(noun) => tips(&format!("{noun} {word}")),
        None => tips(word),
    };
    let is_misspelt = error.get(ContextKind::SuggestedSubcommand).is_some()
        && !word.contains(|c: char| c.is_ascii_digit());
    let mut tips = tips_for(word);
    if tips.is_empty() && !is_misspelt {
        tips = tips_for(AN_ID);
    }
    if !tips.is_empty() {
        let tips = tips.into_iter().map(Into::into).collect();
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error
}

fn tips(typed: &str) -> Vec<String> {
    SUGGESTIONS
        .iter()
        .filter(|(words, ..)| words.contains(&typed))
        .map(|(_, command, purpose)| format!("{purpose}: {command}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;

    fn error_of(line: &str) -> Option<ErrorKind> {
        let parsed = crate::args::command().try_get_matches_from(line.split(' '));
        parsed.err().map(|error| error.kind())
    }

    #[test]
    fn each_suggestion_parses_and_no_word_is_a_command() {
        for (words, command, _) in SUGGESTIONS {
            for typed in words {
                let error = error_of(&format!("billingctl {typed}"));
                assert_eq!(error, Some(ErrorKind::InvalidSubcommand), "{typed}");
            }
            let parses = matches!(
                error_of(command),
                None | Some(ErrorKind::DisplayHelp | ErrorKind::DisplayVersion)
            );
            assert_eq!(parses, command.starts_with("billingctl "), "{command}");
        }
    }
}
