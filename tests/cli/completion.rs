//! The completion scripts list the commands, and bash can use its script.

use std::{
    io::Write,
    process::{Command, Stdio},
};

use crate::{
    run::{CliResult, Terminal, run_billingctl},
    script::Script,
};

fn completion(shell: &str) -> CliResult {
    let line = ["completion", shell];
    run_billingctl(&Script::default(), &Terminal::default(), &line)
}

#[test]
fn every_completion_script_lists_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let result = completion(shell);
        assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{shell}");
        for word in ["force-release", "allow-charges", "in-doubt", "endpoints"] {
            assert!(
                result.stdout.contains(word),
                "the {shell} script lacks {word}"
            );
        }
    }
}

#[test]
fn bash_completes_a_subcommand() -> anyhow::Result<()> {
    let result = completion("bash");
    // The Makefile needs bash, so it is installed.
    let mut bash = Command::new("bash")
        .arg("--norc")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let completion_request = "\nCOMP_WORDS=(billingctl lease force); COMP_CWORD=2\n\
                 _billingctl billingctl force lease\necho \"${COMPREPLY[@]}\"\n";
    if let Some(mut stdin) = bash.stdin.take() {
        stdin.write_all(result.stdout.as_bytes())?;
        stdin.write_all(completion_request.as_bytes())?;
    }
    let output = bash.wait_with_output()?;
    assert_eq!(
        String::from_utf8_lossy(&output.stdout).trim(),
        "force-release"
    );
    Ok(())
}
