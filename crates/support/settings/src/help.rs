//! Keeps `-h` to one screen. `--help` always has every flag.

use clap::Command;

const MORE: &str = "--help has all options and examples.";

/// Lets `-h` of some commands show only their daily flags, and moves their examples to `--help`.
///
/// Each entry has the words of a command and its daily flags, as in
/// `("billingctl invoice list", "--unpaid --customer")`. Positional arguments always show.
pub fn with_short_help(program: Command, daily_flags: &[(&str, &str)]) -> Command {
    let name = program.get_name().to_owned();
    shorten(program, &name, daily_flags)
}

fn shorten(command: Command, words: &str, daily_flags: &[(&str, &str)]) -> Command {
    let mut command = command.mut_subcommands(|subcommand| {
        let words = format!("{words} {}", subcommand.get_name());
        shorten(subcommand, &words, daily_flags)
    });
    let Some((_, flags)) = daily_flags.iter().find(|(name, _)| *name == words) else {
        return command;
    };
    let daily: Vec<&str> = flags
        .split_whitespace()
        .map(|flag| flag.trim_start_matches("--"))
        .collect();
    for long in &daily {
        debug_assert!(
            command
                .get_arguments()
                .any(|flag| flag.get_long() == Some(long)),
            "{words} has no --{long}"
        );
    }
    if command.get_after_long_help().is_none() {
        let examples = command.get_after_help().cloned().unwrap_or_default();
        command = command.after_long_help(examples);
    }
    command.after_help(MORE).mut_args(|flag| {
        let is_rare = flag.get_long().is_some_and(|long| !daily.contains(&long));
        flag.hide_short_help(is_rare)
    })
}
