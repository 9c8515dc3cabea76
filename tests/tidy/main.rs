//! Checks the repository's own rules by reading its text: dependencies between crates and
//! between files, words that a crate must not use, and links. If a rule is wrong, change it here and
//! in crates/README.md in one commit.

mod alerts;
mod annex;
mod imports;
mod ledger;
mod product_code;
mod stored_types;

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use billing_testkit::harness::run;

use product_code::{is_test_file, product_code};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const FILE_LINES_MAX: usize = 900;

/// The folders in `crates/` that hold further crates. The crate `billing-tls` is `support/tls`.
const GROUPS: [&str; 3] = ["support", "testing", "stripe"];

/// For each crate, the workspace crates that it may have in `[dependencies]`.
const DEPENDENCIES: [(&str, &[&str]); 27] = [
    ("billing-access", &["billing-env"]),
    ("billing-tls", &["billing-access", "billing-env"]),
    ("billing-observe", &["billing-access", "billing-env"]),
    ("billing-explain", &["billing-types", "billing-proto"]),
    (
        "billing-page",
        &[
            "billing-access",
            "billing-types",
            "billing-env",
            "billing-explain",
            "billing-proto",
        ],
    ),
    ("billing-settings", &["billing-env"]),
    ("billing-types", &[]),
    ("billing-leases", &["billing-types"]),
    ("billing-account", &["billing-types"]),
    (
        "billing-core",
        &["billing-account", "billing-leases", "billing-types"],
    ),
    ("billing-env", &[]),
    // billing-types is an optional dependency, for builds that can switch safety rules off.
    ("billing-store", &["billing-types", "billing-env"]),
    // Only for the version that it prints.
    ("billing-model", &["billing-env"]),
    ("billing-sheets", &["billing-explain", "billing-types"]),
    (
        "billing-source",
        &[
            "billing-types",
            "billing-env",
            "billing-explain",
            "billing-sheets",
        ],
    ),
    (
        "billing-rpc",
        &[
            "billing-access",
            "billing-types",
            "billing-env",
            "billing-proto",
            "billing-tls",
        ],
    ),
    (
        "billing-raft",
        &[
            "billing-access",
            "billing-core",
            "billing-env",
            "billing-proto",
            "billing-rpc",
            "billing-store",
            "billing-tls",
        ],
    ),
    (
        "billing-server",
        &[
            "billing-access",
            "billing-core",
            "billing-env",
            "billing-explain",
            "billing-observe",
            "billing-page",
            "billing-proto",
            "billing-raft",
            "billing-rpc",
            "billing-settings",
            "billing-store",
            "billing-tls",
        ],
    ),
    (
        "billing-client",
        &[
            "billing-access",
            "billing-types",
            "billing-env",
            "billing-proto",
            "billing-tls",
        ],
    ),
    (
        "billing-gate",
        &[
            "billing-client",
            "billing-types",
            "billing-env",
            "billing-explain",
            "billing-proto",
        ],
    ),
    (
        "billing-worker",
        &[
            "billing-access",
            "billing-client",
            "billing-types",
            "billing-env",
            "billing-explain",
            "billing-gate",
            "billing-observe",
            "billing-rpc",
            "billing-settings",
            "billing-sheets",
            "billing-source",
            "billing-tls",
        ],
    ),
    (
        "billingctl",
        &[
            "billing-access",
            "billing-client",
            // Only to verify a backup.
            "billing-core",
            "billing-types",
            "billing-env",
            "billing-explain",
            "billing-proto",
            "billing-settings",
            "billing-sheets",
            "billing-source",
            "billing-tls",
        ],
    ),
    ("billing-sandbox", &["billing-env", "billing-settings"]),
    (
        "billing-demo",
        &["billing-client", "billing-env", "billing-testkit"],
    ),
    (
        "billing-bench",
        &[
            "billing-client",
            "billing-env",
            "billing-proto",
            "billing-testkit",
        ],
    ),
    (
        "billing-testkit",
        &[
            "billing-client",
            "billing-core",
            "billing-env",
            "billing-proto",
        ],
    ),
    (
        "billing-sim",
        &[
            "billing-client",
            "billing-core",
            "billing-env",
            "billing-explain",
            "billing-gate",
            "billing-proto",
            "billing-sandbox",
            "billing-server",
            "billing-source",
            "billing-store",
            "billing-worker",
        ],
    ),
];

/// Words, the only crates that may use them, and why.
const RESTRICTED_WORDS: &[(&[&str], &[&str], &str)] = &[
    (
        &[".decimals()"],
        // These parse amounts, or convert them into a provider's unit.
        &[
            "billing-types",
            "billing-explain",
            "billing-gate",
            "billing-source",
        ],
        "format an amount with billing_types::Money or billing_explain::text",
    ),
    (
        &["strftime("],
        // The others write times into SQL, into file names, or as a user's file has them.
        &[
            "billing-explain",
            "billing-sheets",
            "billing-source",
            "billingctl",
        ],
        "format a date with billing_explain::text",
    ),
    (
        &["sled::"],
        &["billing-store"],
        "only the store knows which disk engine it is",
    ),
    (
        &["openraft::", "openraft_rt"],
        &["billing-raft", "billing-server"],
        "only nodes use the consensus library",
    ),
    (
        &["SystemTime::now", "Instant::now", "UNIX_EPOCH"],
        // The sandbox stands for a machine with its own clock. Demo, testkit and bench measure from
        // outside. The simulation implements the clocks. The model prints how long a search took.
        // The real disk waits for a file lock, which needs real time.
        &[
            "billing-env",
            "billing-store",
            "billing-sim",
            "billing-sandbox",
            "billing-demo",
            "billing-testkit",
            "billing-bench",
            "billing-model",
        ],
        "use billing-env's Clock",
    ),
    (
        &["TcpListener", "TcpStream"],
        // Testkit and bench are clients and proxies outside the system.
        &[
            "billing-env",
            "billing-sandbox",
            "billing-testkit",
            "billing-bench",
            "billing-sim",
        ],
        "use billing-env's Net",
    ),
    (
        &["rand::"],
        &[
            "billing-env",
            "billing-sandbox",
            "billing-testkit",
            "billing-sim",
            "billingctl",
            "billing-raft",
        ],
        "use billing-env's RandomSource; billing-raft needs rand for openraft's runtime trait",
    ),
];

/// The crates whose code runs in `apply`.
const LEDGER_CRATES: [&str; 4] = [
    "billing-types",
    "billing-leases",
    "billing-account",
    "billing-core",
];

/// The other dependencies of those crates. None reads a clock, does I/O or uses randomness.
const LEDGER_DEPENDENCIES: [&str; 7] = [
    "arcstr",
    "blake3",
    // Only its calendar: clippy.toml bans the rest.
    "jiff",
    "postcard",
    "serde",
    "thiserror",
    "unicode-normalization",
];

/// The Rust files below a folder, each with its path from the root and its text.
fn sources(folder: impl AsRef<Path>) -> io::Result<BTreeMap<PathBuf, String>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(Path::new(ROOT).join(&folder))? {
        let entry = entry?;
        let path = folder.as_ref().join(entry.file_name());
        if entry.path().is_dir() {
            found.extend(sources(path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.insert(path, fs::read_to_string(entry.path())?);
        }
    }
    Ok(found)
}

/// The [`sources`] of the [`LEDGER_CRATES`].
fn ledger_sources() -> io::Result<BTreeMap<PathBuf, String>> {
    let mut found = BTreeMap::new();
    for name in LEDGER_CRATES {
        found.extend(sources(format!("crates/{name}/src"))?);
    }
    Ok(found)
}

/// Fails with a line for each broken rule.
fn report(wrong: &[String]) -> anyhow::Result<()> {
    anyhow::ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// The package name of each crate below `crates/`.
fn crates() -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for group in [""].into_iter().chain(GROUPS) {
        let prefix = if group.is_empty() { "" } else { "billing-" };
        for entry in fs::read_dir(Path::new(ROOT).join("crates").join(group))? {
            let entry = entry?;
            if entry.path().join("Cargo.toml").is_file() {
                names.insert(format!("{prefix}{}", entry.file_name().display()));
            }
        }
    }
    Ok(names)
}

/// The folder of a crate, from the root.
fn folder_of(name: &str) -> String {
    let short_name = name.trim_start_matches("billing-");
    GROUPS
        .into_iter()
        .map(|group| format!("crates/{group}/{short_name}"))
        .find(|folder| Path::new(ROOT).join(folder).join("Cargo.toml").is_file())
        .unwrap_or_else(|| format!("crates/{name}"))
}

/// The folders with the source of the libraries and programs.
fn source_folders() -> io::Result<Vec<String>> {
    let folders = crates()?
        .into_iter()
        .map(|name| format!("{}/src", folder_of(&name)))
        .chain(["proto/rust".to_owned()])
        .collect();
    Ok(folders)
}

/// The modules in one of the [`source_folders`].
fn modules(folder: &str) -> anyhow::Result<imports::Modules> {
    let mut files = Vec::new();
    for (path, text) in sources(folder)? {
        files.push((path.strip_prefix(folder)?.display().to_string(), text));
    }
    Ok(imports::Modules::new(files))
}

/// The content of a crate's `Cargo.toml`.
fn manifest(name: &str) -> anyhow::Result<toml::Table> {
    let path = Path::new(ROOT).join(folder_of(name)).join("Cargo.toml");
    Ok(fs::read_to_string(path)?.parse()?)
}

/// The `[dependencies]` of a crate.
fn dependencies(name: &str) -> anyhow::Result<toml::Table> {
    match manifest(name)?.remove("dependencies") {
        Some(toml::Value::Table(dependencies)) => Ok(dependencies),
        _ => Ok(toml::Table::new()),
    }
}

#[test]
fn crates_depend_only_on_allowed_crates() -> anyhow::Result<()> {
    let allowed: BTreeMap<_, _> = DEPENDENCIES.into_iter().collect();
    let mut wrong = Vec::new();
    for name in crates()? {
        let Some(allowed_dependencies) = allowed.get(name.as_str()) else {
            wrong.push(format!(
                "{name} is missing in DEPENDENCIES in tests/tidy/main.rs"
            ));
            continue;
        };
        for dependency in dependencies(&name)?.keys() {
            if dependency.starts_with("billing")
                && !allowed_dependencies.contains(&dependency.as_str())
            {
                wrong.push(format!("{name} must not depend on {dependency}"));
            }
        }
    }
    report(&wrong)
}

/// Every client depends on the root package.
#[test]
fn the_wire_depends_on_no_ledger() -> anyhow::Result<()> {
    let mut names: Vec<String> = dependencies("..")?.keys().cloned().collect();
    names.retain(|name| name.starts_with("billing"));
    assert_eq!(names, ["billing-types"]);
    Ok(())
}

#[test]
fn a_node_compiles_no_excel_reader() -> anyhow::Result<()> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--frozen", "--edges=normal", "-p", "billing-server"]);
    let packages = run(tree.current_dir(ROOT))?.expect(0, &["openraft"])?;
    assert!(!packages.contains("calamine"), "{packages}");
    Ok(())
}

#[test]
fn no_files_import_each_other_in_a_circle() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for folder in source_folders()? {
        for circle in modules(&folder)?.circles(ledger::is_exception) {
            wrong.push(format!("a circle in {folder}:\n  {}", circle.join("\n  ")));
        }
    }
    report(&wrong)
}

#[test]
fn only_tests_import_everything_from_their_parent() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for folder in source_folders()? {
        for (path, text) in sources(&folder)? {
            if !is_test_file(&path) && imports::has_glob_of_super(&product_code(&text)) {
                let path = path.display();
                wrong.push(format!("{path} imports super::*: name what it uses"));
            }
        }
    }
    report(&wrong)
}

/// `crates/billing-core/clippy.toml` bans the clocks, I/O and randomness of the standard library.
/// This test closes the ways around it: another dependency, and an attribute that lifts the ban.
#[test]
fn nothing_in_the_ledger_avoids_its_determinism_lints() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    let lints = |name| fs::read(Path::new(ROOT).join(format!("crates/{name}/clippy.toml")));
    for name in LEDGER_CRATES {
        if lints(name).ok() != Some(lints("billing-core")?) {
            wrong.push(format!("{name} lacks the clippy.toml of billing-core"));
        }
        for dependency in dependencies(name)?.keys().map(String::as_str) {
            if !LEDGER_CRATES.contains(&dependency) && !LEDGER_DEPENDENCIES.contains(&dependency) {
                wrong.push(format!(
                    "{name} depends on {dependency}: if that is deterministic, add it to LEDGER_DEPENDENCIES"
                ));
            }
        }
    }
    for (path, text) in ledger_sources()? {
        let code = product_code(&text);
        for lint in ["clippy::disallowed_", "clippy::style", "clippy::all"] {
            if code.contains(lint) {
                let path = path.display();
                wrong.push(format!(
                    "{path} names {lint}: the ledger must be deterministic"
                ));
            }
        }
    }
    report(&wrong)
}

/// A sentence changes its words sooner or later. A fact that decides something needs a field.
#[test]
fn only_one_file_takes_a_note_or_a_reason_apart() -> anyhow::Result<()> {
    let texts = ["note", "reason", "detail", "bound"];
    let methods = [
        "contains",
        "starts_with",
        "ends_with",
        "strip_",
        "split",
        "rsplit",
        "find",
    ];
    let exempt = [
        "billing-explain/src/prose.rs",
        // Its notes are the comments of a drafted billing.toml, and not the ledger's texts.
        "billingctl/src/commands/source/init.rs",
    ];
    let mut wrong = Vec::new();
    for name in [
        "billing-explain",
        "billing-page",
        "billing-worker",
        "billingctl",
    ] {
        for (path, text) in sources(format!("{}/src", folder_of(name)))? {
            if is_test_file(&path) || exempt.iter().any(|file| path.ends_with(file)) {
                continue;
            }
            let code: String = product_code(&text).split_whitespace().collect();
            let calls = texts
                .iter()
                .flat_map(|text| [format!("{text}."), format!("{text}().")])
                .flat_map(|text| methods.map(|method| format!("{text}{method}")));
            for call in calls.filter(|call| code.contains(call)) {
                let path = path.display();
                wrong.push(format!("{path} has `{call}`: send that fact as a field"));
            }
        }
    }
    report(&wrong)
}

#[test]
fn restricted_words_stay_in_their_crates() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for name in crates()? {
        let forbidden: Vec<_> = RESTRICTED_WORDS
            .iter()
            .filter(|(_, owners, _)| !owners.contains(&name.as_str()))
            .map(|(words, _, why)| (*words, *why))
            .collect();
        for (path, text) in sources(format!("{}/src", folder_of(&name)))? {
            let code = product_code(&text);
            for (words, why) in &forbidden {
                for word in words.iter().filter(|word| code.contains(**word)) {
                    wrong.push(format!("{} uses {word}: {why}", path.display()));
                }
            }
        }
    }
    report(&wrong)
}

#[test]
fn files_begin_with_their_job_and_stay_short() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    let mut files = sources("crates")?;
    files.extend(sources("tests")?);
    files.extend(sources("proto/rust")?);
    assert!(files.len() > 20, "this test found too few source files");
    for (path, text) in files {
        let mut found = |problem: &str| wrong.push(format!("{} {problem}", path.display()));
        if !text.starts_with("//!") {
            found("does not begin with a //! comment about its job");
        }
        let lines = text.lines().count();
        if lines > FILE_LINES_MAX {
            found(&format!("has {lines} lines, {FILE_LINES_MAX} at most"));
        }
        if text.contains(concat!("#[", "ignore]")) {
            found("ignores a test without a reason");
        }
    }
    report(&wrong)
}

#[test]
fn the_code_map_lists_every_crate() -> anyhow::Result<()> {
    let map = fs::read_to_string(Path::new(ROOT).join("crates/README.md"))?;
    let mut missing = crates()?;
    missing.retain(|name| !map.contains(&format!("`{name}`")));
    assert!(missing.is_empty(), "crates/README.md lacks {missing:?}");
    Ok(())
}

#[test]
fn no_shipped_crate_enables_a_test_feature() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for name in crates()?.into_iter().filter(|name| name != "billing-sim") {
        for (dependency, specification) in dependencies(&name)? {
            let features = specification
                .get("features")
                .and_then(|features| features.as_array());
            let test_features = ["sim", "sabotage", "test-util", "conformance"];
            if features.is_some_and(|on| {
                on.iter()
                    .filter_map(|f| f.as_str())
                    .any(|f| test_features.contains(&f))
            }) {
                wrong.push(format!("{name} enables a test feature of {dependency}"));
            }
        }
    }
    report(&wrong)
}

/// Every safety rule in `rules.rs` is checked somewhere. Only the feature `sabotage` switches rules
/// off, and no other feature enables it.
#[test]
fn every_safety_rule_is_used_and_in_force() -> anyhow::Result<()> {
    let list = Path::new("crates/billing-types/src/rules.rs");
    let declared: BTreeSet<String> = fs::read_to_string(Path::new(ROOT).join(list))?
        .lines()
        .skip_while(|line| line.trim() != "rules! {")
        .take_while(|line| *line != "    }")
        .filter_map(|line| line.trim().strip_suffix(','))
        .filter(|rule| rule.chars().all(char::is_alphanumeric))
        .map(str::to_owned)
        .collect();
    assert!(
        declared.len() >= 20,
        "found too few rules in rules.rs: {declared:?}"
    );
    let mut used = BTreeSet::new();
    let mut wrong = Vec::new();
    for folder in source_folders()? {
        for (path, text) in sources(folder)? {
            if path == list {
                continue;
            }
            let uses = text
                .lines()
                .filter(|line| !line.trim_start().starts_with("//"))
                .flat_map(|line| line.split("rule!(").skip(1))
                .filter_map(|rest| rest.split(')').next());
            used.extend(
                uses.filter(|rule| !rule.starts_with('$'))
                    .map(str::to_owned),
            );
        }
    }
    for name in crates()? {
        let manifest = manifest(&name)?;
        let features = manifest.get("features").and_then(|table| table.as_table());
        for (feature, enables) in features.into_iter().flatten() {
            if feature != "sabotage" && enables.to_string().contains("sabotage") {
                wrong.push(format!(
                    "{name} enables sabotage with its feature {feature}"
                ));
            }
        }
        let store_knows_types = name == "billing-store"
            && manifest["dependencies"]["billing-types"].get("optional") != Some(&true.into());
        if store_knows_types {
            wrong.push("billing-store depends on billing-types in every build".to_owned());
        }
    }
    report(&wrong)?;
    assert_eq!(
        used, declared,
        "left: rules that the code checks; right: rules that rules.rs declares"
    );
    Ok(())
}

/// Every tracked text file outside released data, with its path from the root.
fn tracked_texts() -> anyhow::Result<Vec<(PathBuf, String)>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--", ".", ":!tests/released"]);
    let paths = run(git.current_dir(ROOT))?.expect(0, &[])?;
    let mut texts = Vec::new();
    for path in paths.split_terminator('\0') {
        // Fails for binary files, and for files that were deleted and are still tracked.
        if let Ok(text) = fs::read_to_string(Path::new(ROOT).join(path)) {
            texts.push((PathBuf::from(path), text));
        }
    }
    Ok(texts)
}

#[test]
fn no_file_refers_to_a_design_document() -> anyhow::Result<()> {
    // Written so that this file does not contain them.
    let words = ["\u{a7}", concat!("DES", "IGN")];
    let mut wrong = Vec::new();
    for (path, text) in tracked_texts()? {
        for (number, line) in (1..).zip(text.lines()) {
            for word in words.into_iter().filter(|word| line.contains(word)) {
                let path = path.display();
                wrong.push(format!(
                    "{path}:{number} has `{word}`: state the fact, or link a page under docs/"
                ));
            }
        }
    }
    report(&wrong)
}

/// Whether a Markdown page has a heading with this anchor, as GitHub derives it.
fn has_heading(page: &str, anchor: &str) -> bool {
    page.lines()
        .filter(|line| line.starts_with('#'))
        .any(|heading| {
            let heading = heading.trim_start_matches('#').trim().to_lowercase();
            let kept = |c: &char| c.is_alphanumeric() || [' ', '-', '_'].contains(c);
            let heading: String = heading.chars().filter(kept).collect();
            heading.replace(' ', "-") == anchor
        })
}

/// Checks the relative links of Markdown pages, and paths like docs/concepts.md in Rust comments.
#[test]
fn links_lead_to_existing_files_and_headings() -> anyhow::Result<()> {
    let no_path = |c: char| !(c.is_ascii_alphanumeric() || "/._-#".contains(c));
    let mut wrong = Vec::new();
    for (path, text) in tracked_texts()? {
        let (folder, links): (_, Vec<&str>) = match path.extension().and_then(OsStr::to_str) {
            Some("md") => {
                let relative = text
                    .split("](")
                    .skip(1)
                    .filter_map(|rest| rest.split(')').next())
                    .filter(|link| !link.contains(':'));
                (path.parent().unwrap_or(&path), relative.collect())
            }
            Some("rs") => {
                let links = text
                    .lines()
                    .map(str::trim_start)
                    .filter(|line| line.starts_with("//"))
                    .flat_map(|line| line.split("docs/").skip(1))
                    .filter_map(|rest| rest.split(no_path).next())
                    .map(|link| link.trim_end_matches('.'));
                (Path::new("docs"), links.collect())
            }
            _ => continue,
        };
        for link in links {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => Path::new(ROOT).join(&path),
                file => Path::new(ROOT).join(folder).join(file),
            };
            let path = path.display();
            if !target.exists() {
                wrong.push(format!("{path}: the link {link} leads to no file"));
            } else if !anchor.is_empty() && !has_heading(&fs::read_to_string(target)?, anchor) {
                wrong.push(format!("{path}: the link {link} leads to no heading"));
            }
        }
    }
    report(&wrong)
}

/// A reader with a provider of their own meets the Stripe worker only as a link to its part.
#[test]
fn the_first_parts_guides_need_no_worker() -> anyhow::Result<()> {
    let guides = ["docs/clients", "docs/operate", "docs/concepts.md"];
    let mut wrong = Vec::new();
    for (path, text) in tracked_texts()? {
        if !guides.iter().any(|guide| path.starts_with(guide)) {
            continue;
        }
        for (number, line) in (1..).zip(text.lines()) {
            // The shipped settings for Prometheus have this job, which the reader must delete.
            let line = line.replace("the job `billing-worker`", "").to_lowercase();
            // Celery's own command.
            let line = line.replace("celery --app tasks worker", "");
            let names_worker = line.contains("stripe") || line.contains("worker");
            if names_worker && !line.contains("](../stripe/") {
                let path = path.display();
                wrong.push(format!("{path}:{number} belongs under docs/stripe"));
            }
        }
    }
    report(&wrong)
}
