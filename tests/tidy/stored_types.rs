//! Keeps the ledger's stored types as they were released. postcard stores a field or a variant by
//! its position, in the log, in snapshots and between nodes. So a struct never changes, and an enum
//! only grows at its end. `billing-types/src/extension.rs` takes new fields.

use anyhow::Context;

use crate::ledger_sources;

/// One line for each type, and for each field of an extension. A release adds its new ones.
const RELEASED: &str = include_str!("../released/stored_types.txt");

/// The types of a file that derive `Serialize`, each on one line, without skipped fields.
fn stored_types(text: &str) -> Vec<String> {
    let mut types = Vec::new();
    let mut lines = text.lines().filter(|line| !line.trim().starts_with("//"));
    while lines.any(|line| line.starts_with("#[derive(") && line.contains("Serialize")) {
        let mut words = Vec::new();
        while let Some(line) = lines.next() {
            match line.trim() {
                "#[serde(skip)]" => drop(lines.next()),
                // The message of an error can take several lines.
                "#[error(" => drop(lines.find(|line| line.trim() == ")]")),
                other if other.starts_with("#[") && !other.starts_with("#[serde") => {}
                code => words.extend(code.split(' ').filter(|word| !word.starts_with("pub"))),
            }
            if line == "}" || !line.starts_with(' ') && line.ends_with(';') {
                break;
            }
        }
        types.push(words.join(" ").replace(", }", " }"));
    }
    types
}

fn keeps(released: &str, now: &str) -> bool {
    let variants = released
        .strip_suffix(" }")
        .filter(|_| released.starts_with("enum"));
    let rest = variants.and_then(|variants| now.strip_prefix(variants));
    now == released || rest.is_some_and(|added| added.starts_with(','))
}

#[test]
fn released_types_are_stored_as_before() -> anyhow::Result<()> {
    let mut types = Vec::new();
    for text in ledger_sources()?.into_values() {
        types.extend(stored_types(&text));
        let extension_fields = text.lines().filter(|line| line.contains(", since "));
        types.extend(extension_fields.map(|line| line.trim().to_owned()));
    }
    // postcard writes no byte for a struct, so an invoice stores the slot's fields in its place.
    let slot = types
        .iter()
        .find_map(|now| now.strip_prefix("struct Slot { ")?.strip_suffix(" }"))
        .context("the struct Slot")?;
    let types: Vec<String> = types
        .iter()
        .map(|now| now.replace("slot: Slot", slot))
        .collect();
    let changed = |released: &&str| !types.iter().any(|now| keeps(released, now));
    let changed: Vec<&str> = RELEASED.lines().filter(changed).collect();
    assert!(
        changed.is_empty(),
        "these types were released so:\n{}",
        changed.join("\n")
    );
    Ok(())
}

#[test]
fn only_a_last_variant_or_a_skipped_field_may_be_added() {
    let allowed = |released, now: &str| {
        keeps(
            released,
            &stored_types(&format!("#[derive(Serialize)]\n{now}\n}}"))[0],
        )
    };
    assert!(allowed("enum E { A }", "pub enum E {\n A,\n B,"));
    assert!(!allowed("enum E { A }", "pub enum E {\n B,\n A,"));
    assert!(!allowed("enum E { A }", "pub enum E {\n A(u8),"));
    assert!(allowed(
        "struct S { a: u8 }",
        "struct S {\n pub a: u8,\n #[serde(skip)]\n b: u8,"
    ));
    assert!(!allowed(
        "struct S { a: u8 }",
        "struct S {\n a: u8,\n b: u8,"
    ));
}
