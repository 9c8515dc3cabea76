//! Replays the transcripts in `golden/`: runs each command again, and compares what `billingctl`
//! prints, word for word.
//!
//! To test another command, add it to a transcript with its input and its exit code:
//!
//! ```text
//! $ billingctl invoice paid --file - --yes   (80 columns)
//! < invoice_id,reference
//! < inv-7,bank transfer 4711
//! [0]
//! ```
//!
//! `UPDATE_GOLDEN=1` then writes the output. Read the diff before you commit it.

use std::{fs, path::Path};

use crate::{
    run::{CliResult, Terminal, run_billingctl},
    script::Script,
};

const PROMPT: &str = "$ billingctl ";

/// Runs the commands of `golden/<name>.txt` against a fake cluster.
fn replay(name: &str, script: &Script) {
    replay_with(name, |command, input| {
        let result = run(script, command, input);
        match (name, result.code) {
            ("bench", 0) => (0, without_measurements(&result.output())),
            (_, code) => (code, result.output()),
        }
    });
}

/// Gives each command of `golden/<name>.txt` and its input to `run`, which returns the exit code
/// and the output.
pub fn replay_with(name: &str, run: impl Fn(&str, &str) -> (u8, String)) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/{name}.txt"));
    let path_shown = path.display();
    let golden = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path_shown}: {error}"));
    assert!(golden.starts_with(PROMPT), "{path_shown} has no command");
    let mut text = String::new();
    for record in golden.split(PROMPT).skip(1) {
        let (command, rest) = record.split_once('\n').unwrap_or((record, ""));
        let input: String = rest
            .lines()
            .map_while(|line| line.strip_prefix("< "))
            .flat_map(|line| [line, "\n"])
            .collect();
        let (code, output) = run(command, &input);
        assert!(
            record.trim_end().ends_with(&format!("\n[{code}]")),
            "{path_shown}: `billingctl {command}` ended with {code}\n{output}"
        );
        text += &format!("{PROMPT}{command}\n");
        for line in input.lines() {
            text += &format!("< {line}\n");
        }
        text += &format!("{output}[{code}]\n\n");
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, &text).unwrap_or_else(|error| panic!("{path_shown}: {error}"));
        return;
    }
    for (number, (now, before)) in (1..).zip(text.lines().zip(golden.lines())) {
        let place = format!("{path_shown}:{number}; UPDATE_GOLDEN=1 accepts it");
        assert_eq!(now, before, "{place}");
    }
    assert_eq!(text, golden, "{path_shown}");
}

/// Runs a command as a transcript writes it.
fn run(script: &Script, command: &str, input: &str) -> CliResult {
    let (line, columns) = command.split_once("   (").unwrap_or((command, ""));
    let words: Vec<String> = line.split_whitespace().map(argument).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let terminal = Terminal {
        stdin: input.as_bytes().to_vec(),
        columns: columns.trim_end_matches(" columns)").parse().ok(),
        // With the argument `-`, the input is a file. Otherwise an operator types it.
        interactive: !input.is_empty() && !words.contains(&"-"),
        stdout_closed: false,
    };
    run_billingctl(script, &terminal, &words)
}

/// `_` stands for a space inside an argument, except in a provider's id: `pi_1`, `ch_1`. `''` is an
/// empty argument.
fn argument(word: &str) -> String {
    match word {
        "''" => String::new(),
        id if id.starts_with("pi_") || id.starts_with("ch_") => id.to_owned(),
        text => text.replace('_', " "),
    }
}

/// Replaces each measured number with `#`. Only a number after a space is one: `p99` and `2>` stay.
fn without_measurements(output: &str) -> String {
    let mut shown = String::new();
    for c in output.chars() {
        let continues = shown.ends_with('#');
        let is_number = c.is_ascii_digit() && (continues || shown.ends_with([' ', '.']));
        if !is_number {
            shown.push(c);
        } else if !continues {
            shown.push('#');
        }
    }
    shown
}

/// Defines a test for each transcript, which it replays against three healthy nodes. Fields in
/// braces change that [`Script`].
macro_rules! transcript_tests {
    ($($test:ident: $transcript:literal $({ $($field:ident: $value:expr),+ $(,)? })?,)+) => {$(
        #[test]
        fn $test() {
            replay($transcript, &Script { $($($field: $value,)+)? ..Script::three_nodes() });
        }
    )+};
}

transcript_tests! {
    every_help_text_matches_its_transcript: "help",
    lease_commands_match_their_transcript: "lease",
    lease_watch_matches_its_transcript: "watch",
    invoice_commands_match_their_transcript: "invoice",
    filters_csv_and_stories_match_their_transcript: "results",
    changes_of_many_invoices_match_their_transcript: "bulk",
    invoice_retry_matches_its_transcript: "retry",
    invoice_paid_matches_its_transcript: "paid",
    balances_match_their_transcript: "balances",
    invoice_cancel_matches_its_transcript: "cancel",
    invoice_submit_explains_every_refused_csv_line: "csv",
    charge_commands_match_their_transcript: "charge",
    cluster_commands_match_their_transcript: "cluster",
    membership_commands_match_their_transcript: "members",
    audit_commands_match_their_transcript: "audit",
    bench_matches_its_transcript: "bench",
    doctor_matches_its_transcript: "doctor",
    every_failure_has_its_exit_code_and_message: "errors",
    amounts_names_and_dates_are_written_for_people: "names",
    a_word_from_another_program_leads_to_the_right_command: "suggestions",
    tables_fit_a_narrow_terminal: "narrow",
    old_nodes_show_their_status_and_change_their_members: "old-nodes" { old_nodes: true },
    a_cluster_that_waits_for_a_member_names_it: "upgrade-waits" { upgrade_waits: true },
    undos_and_answers_match_their_transcript: "journal",
    invoices_that_need_a_person_match_their_transcript: "needs" { needs: true },
    a_forged_audit_record_is_found: "audit-forged" { forged_record: Some(4) },
    doctor_reports_every_problem_of_the_transcript: "doctor-ill" {
        unhealthy: true,
        lagging_learner: true,
        faulty: true,
    },
    cluster_status_shows_a_stopped_node_and_fails: "cluster-in-trouble" {
        nodes: vec!["127.0.0.1:7101", "127.0.0.1:7102"],
        faulty: true,
    },
    a_lease_request_that_cannot_be_withdrawn_has_an_unknown_outcome: "errors-deaf" {
        withdrawals_unanswered: true,
    },
    members_are_shown_without_a_leader: "members-leaderless" { leaderless: true },
    doctor_reports_a_cluster_without_a_leader: "doctor-leaderless" { leaderless: true },
    a_learner_is_shown_with_its_lag: "members-learner" { lagging_learner: true },
    a_new_node_is_shown_until_it_has_caught_up: "members-catching-up" { joining_node: true },
    a_cluster_of_one_node_is_checked: "doctor-alone" { nodes: vec!["127.0.0.1:7101"] },
    paused_charges_are_shown: "cluster-paused" { nodes: vec!["127.0.0.1:7101"], unhealthy: true },
}

#[test]
fn doctor_waits_a_moment_for_nodes_that_are_not_ready() {
    for (not_ready_answers, expected) in [(2, 0), (u64::MAX, 1)] {
        let script = Script {
            not_ready_answers,
            ..Script::three_nodes()
        };
        let result = run(&script, "doctor", "");
        let output = result.output();
        assert_eq!(result.code, expected, "{output}");
        assert_eq!(output.contains("is not ready"), expected == 1, "{output}");
    }
}

#[test]
fn a_cluster_that_no_node_serves_is_reported() {
    for name in [
        "unreachable",
        "watch-unreachable",
        "members-unreachable",
        "bench-unreachable",
        "doctor-unreachable",
    ] {
        replay(name, &Script::default());
    }
}
