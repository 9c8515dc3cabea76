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
    run::{Terminal, run_billingctl},
    script::Script,
};

const PROMPT: &str = "$ billingctl ";

/// Runs the commands of `golden/<name>.txt` against a fake cluster.
fn replay(name: &str, script: &Script) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/{name}.txt"));
    let path_shown = path.display();
    let golden = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path_shown}: {error}"));
    assert!(golden.starts_with(PROMPT), "{path_shown} has no command");
    let mut text = String::new();
    for record in golden.split(PROMPT).skip(1) {
        let (command, rest) = record.split_once('\n').unwrap_or((record, ""));
        let input = rest.lines().map_while(|line| line.strip_prefix("< "));
        let input: String = input.flat_map(|line| [line, "\n"]).collect();
        let (code, output) = run(script, command, &input);
        assert!(
            record.trim_end().ends_with(&format!("\n[{code}]")),
            "{path_shown}: `billingctl {command}` ended with {code}\n{output}"
        );
        text += &format!("{PROMPT}{command}\n");
        for line in input.lines() {
            text += &format!("< {line}\n");
        }
        text += &match (name, code) {
            ("bench", 0) => without_measurements(&output),
            _ => output,
        };
        text += &format!("[{code}]\n\n");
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

/// Returns the exit code, and the output with `2> ` before each line of stderr.
fn run(script: &Script, command: &str, input: &str) -> (u8, String) {
    let (line, columns) = command.split_once("   (").unwrap_or((command, ""));
    let mut words = vec!["billingctl".to_owned()];
    words.extend(line.split_whitespace().map(argument));
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let terminal = Terminal {
        stdin: input.as_bytes().to_vec(),
        columns: columns.trim_end_matches(" columns)").parse().ok(),
        // With the argument `-`, the input is a file. Otherwise an operator types it.
        interactive: !input.is_empty() && !words.contains(&"-"),
    };
    let result = run_billingctl(script, &terminal, &words);
    let mut output = result.stdout;
    for line in result.stderr.lines() {
        output += &format!("2> {line}\n");
    }
    (result.code, output)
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

#[test]
fn every_help_text_matches_its_transcript() {
    replay("help", &Script::three_nodes());
}

#[test]
fn lease_commands_match_their_transcript() {
    replay("lease", &Script::three_nodes());
}

#[test]
fn lease_watch_matches_its_transcript() {
    replay("watch", &Script::three_nodes());
}

#[test]
fn invoice_commands_match_their_transcript() {
    replay("invoice", &Script::three_nodes());
}

#[test]
fn filters_csv_and_stories_match_their_transcript() {
    replay("results", &Script::three_nodes());
}

#[test]
fn changes_of_many_invoices_match_their_transcript() {
    replay("bulk", &Script::three_nodes());
}

#[test]
fn invoice_retry_matches_its_transcript() {
    replay("retry", &Script::three_nodes());
}

#[test]
fn invoice_paid_matches_its_transcript() {
    replay("paid", &Script::three_nodes());
}

#[test]
fn balances_match_their_transcript() {
    replay("balances", &Script::three_nodes());
}

#[test]
fn a_node_without_balances_is_still_understood() {
    let older = Script {
        older: true,
        ..Script::three_nodes()
    };
    replay("older-node", &older);
}

#[test]
fn invoice_cancel_matches_its_transcript() {
    replay("cancel", &Script::three_nodes());
}

#[test]
fn invoice_submit_explains_every_refused_csv_line() {
    replay("csv", &Script::three_nodes());
}

#[test]
fn charge_commands_match_their_transcript() {
    replay("charge", &Script::three_nodes());
}

#[test]
fn cluster_commands_match_their_transcript() {
    replay("cluster", &Script::three_nodes());
}

#[test]
fn membership_commands_match_their_transcript() {
    replay("members", &Script::three_nodes());
}

#[test]
fn audit_commands_match_their_transcript() {
    replay("audit", &Script::three_nodes());
}

#[test]
fn bench_matches_its_transcript() {
    replay("bench", &Script::three_nodes());
}

#[test]
fn doctor_matches_its_transcript() {
    replay("doctor", &Script::three_nodes());
}

#[test]
fn doctor_waits_a_moment_for_nodes_that_are_not_ready() {
    for (not_ready_answers, expected) in [(2, 0), (u64::MAX, 1)] {
        let script = Script {
            not_ready_answers,
            ..Script::three_nodes()
        };
        let (code, output) = run(&script, "doctor", "");
        assert_eq!(code, expected, "{output}");
        assert_eq!(output.contains("is not ready"), expected == 1, "{output}");
    }
}

#[test]
fn every_failure_has_its_exit_code_and_message() {
    replay("errors", &Script::three_nodes());
}

#[test]
fn tables_fit_a_narrow_terminal() {
    replay("narrow", &Script::three_nodes());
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

#[test]
fn a_cluster_without_a_leader_is_reported() {
    let leaderless = Script {
        leaderless: true,
        ..Script::three_nodes()
    };
    replay("members-leaderless", &leaderless);
    replay("doctor-leaderless", &leaderless);
}

#[test]
fn a_new_node_is_shown_until_it_has_caught_up() {
    let lagging = Script {
        lagging_learner: true,
        ..Script::three_nodes()
    };
    replay("members-learner", &lagging);
    let joining = Script {
        joining_node: true,
        ..Script::three_nodes()
    };
    replay("members-catching-up", &joining);
}

#[test]
fn doctor_reports_every_problem_of_the_transcript() {
    let unhealthy = Script {
        unhealthy: true,
        lagging_learner: true,
        faulty: true,
        ..Script::three_nodes()
    };
    replay("doctor-ill", &unhealthy);
}

#[test]
fn a_cluster_of_one_node_is_checked() {
    let alone = Script {
        nodes: vec!["127.0.0.1:7101"],
        ..Script::default()
    };
    replay("doctor-alone", &alone);
    let paused = Script {
        unhealthy: true,
        ..alone
    };
    replay("cluster-paused", &paused);
}

#[test]
fn cluster_status_shows_a_stopped_node_and_fails() {
    let two = Script {
        nodes: vec!["127.0.0.1:7101", "127.0.0.1:7102"],
        faulty: true,
        ..Script::default()
    };
    replay("cluster-in-trouble", &two);
}

#[test]
fn a_forged_audit_record_is_found() {
    let forged = Script {
        forged_record: Some(4),
        ..Script::three_nodes()
    };
    replay("audit-forged", &forged);
}

#[test]
fn a_lease_request_that_cannot_be_withdrawn_has_an_unknown_outcome() {
    let unanswered = Script {
        withdrawals_unanswered: true,
        ..Script::three_nodes()
    };
    replay("errors-deaf", &unanswered);
}
