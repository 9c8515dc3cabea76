//! Checks the order of the ledger's folders, which the top of `ledger/mod.rs` describes.

use std::collections::BTreeMap;

use crate::product_code::{is_test_file, product_code};
use crate::{modules, report, sources};

const SOURCE: &str = "crates/billing-core/src";

/// A folder imports only from its own row and from those below it.
const ORDER: [&[&str]; 11] = [
    &["apply", "query", "sharing"],
    &["replay"],
    &["tables"],
    &["operator"],
    &["worker"],
    &["own_charge"],
    &["collection"],
    &["money"],
    &["attempt"],
    &["lease"],
    &["record"],
];

/// The folders that know the `Ledger`, and so can reach a second invoice.
const ROWS_WITH_LEDGER: usize = 3;

/// The imports that may run upwards or close a circle: from where, from which module, and what.
const EXCEPTIONS: [(&str, &str, &[&str]); 3] = [
    // A record keeps the search keys that the indexes have of it, and its handle notes them before the
    // first change. A copy of the whole record would cost each command more.
    (
        "ledger::record",
        "ledger::tables::listing",
        &["CustomerKeys", "Listing"],
    ),
    // Whoever states a debt must record the news that has waited for it, between two steps of that rule.
    (
        "ledger::money::awaited",
        "ledger::own_charge::payment::news",
        &["record_early_news"],
    ),
    // A return proves that its payment has succeeded, and only the one table says what a success does.
    (
        "ledger::own_charge::payment::success",
        "ledger::own_charge::payment::life_cycle",
        &["record_status"],
    ),
];

/// Whether the module `from` may take `name` from `to`, against the order.
pub fn is_exception(from: &str, to: &str, name: &str) -> bool {
    EXCEPTIONS
        .iter()
        .any(|(user, owner, names)| from.starts_with(user) && to == *owner && names.contains(&name))
}

/// Returns the row of a folder in [`ORDER`].
fn row_of(folder: &str) -> Option<usize> {
    ORDER.iter().position(|row| row.contains(&folder))
}

/// Returns the code of each file in the ledger's folders, by its path below `ledger/`.
fn files() -> anyhow::Result<BTreeMap<String, String>> {
    let root = format!("{SOURCE}/ledger");
    let mut files = BTreeMap::new();
    for (path, text) in sources(&root)? {
        let name = path.strip_prefix(&root)?.display().to_string();
        if name != "mod.rs" && !is_test_file(&path) {
            files.insert(name, product_code(&text));
        }
    }
    Ok(files)
}

fn folder_of(file: &str) -> &str {
    file.split('/').next().unwrap_or_default()
}

#[test]
fn each_folder_imports_only_from_those_below_it() -> anyhow::Result<()> {
    let row_of_module = |module: &str| row_of(module.strip_prefix("ledger::")?.split("::").next()?);
    let mut wrong = Vec::new();
    for file in files()?
        .keys()
        .filter(|file| row_of(folder_of(file)).is_none())
    {
        wrong.push(format!("{file} is in no folder of ORDER"));
    }
    let imports: Vec<_> = modules(SOURCE)?.all_imports().collect();
    for (from, to, names) in &imports {
        let rows = row_of_module(from).zip(row_of_module(to));
        let is_upwards = rows.is_some_and(|(from, to)| to < from);
        if is_upwards
            && (names.is_empty() || !names.iter().all(|name| is_exception(from, to, name)))
        {
            wrong.push(format!("{from} takes {names:?} from {to}: return what has happened, and let the caller go on"));
        }
    }
    for (user, owner, _) in EXCEPTIONS {
        if !imports
            .iter()
            .any(|(from, to, _)| from.starts_with(user) && to == owner)
        {
            wrong.push(format!(
                "{user} no longer needs {owner}: delete that exception"
            ));
        }
    }
    report(&wrong)
}

#[test]
fn a_rule_cannot_reach_a_second_invoice() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for (file, code) in files()? {
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        // `Origin::Ledger` names who has told a fact.
        let is_named =
            words.filter(|word| *word == "Ledger").count() > code.matches("Origin::Ledger").count();
        if is_named && row_of(folder_of(&file)) >= Some(ROWS_WITH_LEDGER) {
            wrong.push(format!(
                "{file} names the Ledger: take the invoice and the Context"
            ));
        }
    }
    report(&wrong)
}

/// A method call is no import, so it would hide a call upwards.
#[test]
fn only_the_lowest_folder_has_methods_of_the_invoice_and_the_context() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for (file, code) in files()? {
        for name in ["Invoice", "InvoiceHandle", "Context"] {
            if code.contains(&format!("impl {name} {{")) && folder_of(&file) != "record" {
                wrong.push(format!("{file} has methods of {name}: make them functions"));
            }
        }
    }
    report(&wrong)
}

#[test]
fn few_files_lead_to_the_rules_of_release_4() -> anyhow::Result<()> {
    let doors = [
        "record/account.rs",
        "money/status.rs",
        "query/money.rs",
        "query/next_step.rs",
    ];
    let mut wrong = Vec::new();
    for (file, code) in files()? {
        let is_past = file.starts_with("replay/") || file.contains("/older");
        if code.contains("_v4(") && !is_past && !doors.contains(&file.as_str()) {
            wrong.push(format!("{file} calls a rule of release 4"));
        }
    }
    report(&wrong)
}

/// Today's rules about money begin with release 5, and `replay/` has a copy for the earlier ones.
#[test]
fn the_money_rules_never_ask_for_a_release() -> anyhow::Result<()> {
    let folders = ["money/", "sharing/", "worker/orders/", "worker/rows/"];
    // The last three serve only own invoices, whose rules differ in releases 6 to 8.
    let exempt = [
        "money/additions.rs",
        "money/older/",
        "money/doubts.rs",
        "money/second_ids.rs",
        "money/unchecked.rs",
    ];
    let mut wrong = Vec::new();
    for (file, code) in files()? {
        let is_in = |paths: &[&str]| paths.iter().any(|path| file.starts_with(path));
        for word in ["cx.release", "release::", "Addition::", "_of_release_"] {
            if code.contains(word) && is_in(&folders) && !is_in(&exempt) {
                wrong.push(format!(
                    "{file} has `{word}`: move that step to money/additions.rs"
                ));
            }
        }
    }
    report(&wrong)
}
