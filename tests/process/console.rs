//! Runs the `console` blocks of the README and the start page, and compares what the commands print.
//!
//! A line `...` stands for any number of lines, and `...` within a line for any text. Spaces that
//! align columns are ignored. A command must exit with 0, or with 1 if the page shows `refused:`.
//! All servers use free ports, which take the place of the default ones in commands and output.

use std::{fs, os::unix::fs::symlink, process::Command};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{Output, Process, binary};

use crate::dev::{Dev, MAKE_CLUSTER, dev};

const ANY: &str = "...";
const DEV_COMMANDS: [&str; 2] = ["make dev", "billingctl dev"];

/// The commands of a page without their comments, each with the output that the page shows.
fn commands(page: &str) -> Vec<(&str, &str)> {
    let typed = page
        .split("```console")
        .skip(1)
        .filter_map(|rest| rest.split("\n```").next())
        .flat_map(|block| block.split("\n$ ").skip(1));
    typed
        .map(|typed| typed.split_once('\n').unwrap_or((typed, "")))
        .map(|(line, shown)| (line.split(" #").next().unwrap_or(line).trim(), shown))
        .collect()
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let Some((start, rest)) = shown.split_once(ANY) else {
        return shown == printed;
    };
    printed.strip_prefix(start).is_some_and(|printed| {
        (0..=printed.len())
            .filter_map(|skipped| printed.get(skipped..))
            .any(|end| line_matches(rest, end))
    })
}

fn lines_match(shown: &[String], printed: &[String]) -> bool {
    match (shown, printed) {
        ([first, rest @ ..], _) if first == ANY => {
            (0..=printed.len()).any(|skipped| lines_match(rest, &printed[skipped..]))
        }
        ([first, rest @ ..], [line, lines @ ..]) => {
            line_matches(first, line) && lines_match(rest, lines)
        }
        _ => shown.is_empty() && printed.is_empty(),
    }
}

fn output_matches(shown: &str, printed: &str) -> bool {
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines = |text: &str| text.lines().map(words).collect::<Vec<_>>();
    lines_match(&lines(shown), &lines(printed))
}

/// Runs the commands of a page as in a clone. Unless the page starts `billingctl dev`, the
/// nodes of `make cluster` run there.
async fn follow(page: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::create_dir(folder.path().join("target"))?;
    let billingctl = binary("billingctl")?;
    let programs = billingctl.parent().context("a program is in a folder")?;
    symlink(programs, folder.path().join("target/debug"))?;
    let commands = commands(page);
    ensure!(!commands.is_empty(), "the page has no console block");

    let starts_dev = |command: &str| DEV_COMMANDS.contains(&command);
    let with_worker = commands.iter().any(|(command, _)| starts_dev(command));
    let flags = if with_worker { "" } else { MAKE_CLUSTER };
    let running = Dev::start(folder.path(), dev(&billingctl, flags)).await?;
    let mut default_ports: Vec<_> = running.endpoints().into_iter().zip(7101..).collect();
    default_ports.push((running.address("nodes/0/web_ui")?, 8101));
    if with_worker {
        default_ports.push((running.address("api")?, 7300));
        default_ports.push((running.address("sandbox")?, 7301));
    }
    let compare = |command: &str, shown: &str, mut printed: String| {
        for (address, port) in &default_ports {
            printed = printed.replace(address, &format!("127.0.0.1:{port}"));
        }
        ensure!(
            output_matches(shown, &printed),
            "$ {command}\nThe page shows:\n{shown}\nThe command printed:\n{printed}"
        );
        Ok(())
    };

    let mut exports = String::new();
    for (number, (command, shown)) in commands.into_iter().enumerate() {
        if starts_dev(command) {
            compare(command, shown, running.printed())?;
            continue;
        }
        let mut typed = command.replace("localhost:", "127.0.0.1:");
        for (address, port) in &default_ports {
            typed = typed.replace(&format!("127.0.0.1:{port}"), address);
        }
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!("{exports}{typed}")])
            .current_dir(folder.path())
            .env("no_proxy", "127.0.0.1")
            .env("BILLINGCTL_ENDPOINTS", running.endpoints().join(","));
        let output = Output::File(folder.path().join(format!("{number}.txt")));
        let mut shell = Process::start(command, shell, &output)?;
        let code = i32::from(shown.starts_with("refused:"));
        shell.expect_exit(code, &[]).await?;
        compare(command, shown, shell.printed())?;
        if command.starts_with("export ") {
            exports += &format!("{typed}\n");
        }
    }
    running.stop().await
}

#[tokio::test]
async fn the_commands_of_the_readme_print_what_it_shows() -> Result<()> {
    follow(include_str!("../../README.md")).await
}

#[tokio::test]
async fn the_commands_of_the_start_page_print_what_it_shows() -> Result<()> {
    follow(include_str!("../../docs/start.md")).await
}

#[test]
fn only_dots_stand_for_other_output() {
    assert!(output_matches("a  ...\n...\nd", "a b\nc\nd\n"));
    assert!(output_matches("...\na...c", "abc\n"));
    for printed in ["", "a\n", "a b\nc\n", "a b\nd\ne\n", "b a\nd\n"] {
        assert!(!output_matches("a ...\nd", printed), "{printed}");
    }
}
