//! Generates the reference pages of the worker and the sandbox from their help texts, and compares
//! them with the files. `UPDATE_GOLDEN=1` writes the files. Also checks those help texts.

#[path = "../reference/mod.rs"]
mod shared;

use anyhow::{Context, Result};

use shared::{
    examples::check_all_examples,
    help::{Help, arguments, check_short_helps, command_section, help_in_columns, settings},
    page::Generator,
};

const GENERATOR: Generator = Generator {
    file: "tests/stripe/reference.rs",
    docs: concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs"),
};
const PROGRAMS: [&str; 2] = ["billing-worker", "billing-sandbox"];

#[test]
fn the_worker_page_is_current() -> Result<()> {
    GENERATOR.check("stripe/reference/worker.md", &worker()?)
}

#[test]
fn the_sandbox_page_is_current() -> Result<()> {
    GENERATOR.check("stripe/reference/sandbox.md", &sandbox()?)
}

#[test]
fn every_short_help_of_the_worker_and_the_sandbox_fits_one_screen() -> Result<()> {
    check_short_helps(&PROGRAMS)
}

#[test]
#[ignore = "long"]
fn every_example_of_the_worker_and_the_sandbox_can_be_pasted() -> Result<()> {
    check_all_examples(&PROGRAMS)
}

fn worker() -> Result<String> {
    let introduction = "\
[Connect Stripe](../charge.md) shows how to use it.

A setting with a key can also stand in the TOML file that `--config` names. Flags win over the
environment, and the environment wins over the file. In the file, numbers, `true` and `false` stand
without quotes, `endpoints` is a list of strings, and all other values are strings. Relative paths
start at the file's folder. [Settings in a file](../charge.md#settings-in-a-file) has an example.

The provider's key and the webhooks' secret are never a flag or a key. They come from a file of
their own, or from `BILLING_PROVIDER_KEY` and `BILLING_WEBHOOK_SECRET`.

`reconcile` and `recover` use the settings for the cluster, the provider's account and the log.
`charge-one` uses all settings but the ports.
`check-provider` uses those for the provider and the log. These flags may stand before or after the
command.";
    program("billing-worker", introduction, settings)
}

fn sandbox() -> Result<String> {
    let introduction = "\
[Connect Stripe](../charge.md) and
[the verdict](verdict.md) show how to use it.";
    program("billing-sandbox", introduction, |rows| arguments(rows))
}

/// The page of a program that has options of its own beside its subcommands.
fn program(
    name: &str,
    introduction: &str,
    table: fn(&[(String, String)]) -> String,
) -> Result<String> {
    let mut help = Help::read(name, "")?;
    let commands = help.lists.remove("Commands").context("no commands")?;
    let mut page = format!("# {name}\n\n{}\n\n{introduction}\n\n", help.about);
    // At the usual width, clap would break the commands of the examples.
    let unwrapped = help_in_columns(name, "", "--help", 1_000)?;
    let (_, examples) = unwrapped
        .split_once("\nExamples:\n")
        .context("no examples")?;
    for block in examples.trim_end().split("\n\n") {
        page += &if block.starts_with(' ') {
            format!("```text\n{block}\n```\n\n")
        } else {
            format!("{block}\n\n")
        };
    }
    let mut lists: Vec<_> = help.lists.iter().collect();
    lists.sort_by_key(|(heading, _)| *heading != "Options");
    for (heading, rows) in lists {
        page += &format!("## {heading}\n\n{}", table(rows));
    }
    let shared: Vec<_> = help.lists.into_values().flatten().collect();
    for (command, _) in commands {
        page += &command_section(name, &command, &shared, &[])?;
    }
    Ok(page)
}
