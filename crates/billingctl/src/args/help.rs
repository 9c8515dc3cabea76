//! The layout of the help: which flags `-h` shows, and the commands of `invoice` and `cluster` by
//! task.

use clap::Command;

const DAILY_FLAGS: &[(&str, &str)] = &[
    ("billingctl", "--endpoints --output"),
    ("billingctl dev", "--data --nodes --sample --source"),
    (
        "billingctl invoice submit",
        "--dry-run --expect-total --time-zone --columns --amounts --dates --currency",
    ),
    (
        "billingctl invoice list",
        "--needs-person --unpaid --status --customer --due-since --due-before --limit",
    ),
    (
        "billingctl invoice paid",
        "--reference --amount --date --file --dry-run --yes",
    ),
    (
        "billingctl invoice cancel",
        "--reason --file --customer --dry-run --yes",
    ),
    (
        "billingctl invoice requeue",
        "--reason --amount --file --customer --dry-run --yes",
    ),
    (
        "billingctl invoice answer",
        "--same-payment --stands --reversed --news-checked --give-up --return-checked --look-up-checked",
    ),
    (
        "billingctl charge resolve",
        "--key --charged --pending --failed --not-charged --evidence --file --dry-run --yes",
    ),
    (
        "billingctl charge run",
        "--total --currency --customer --in-flight --sends-reference --look-up",
    ),
    (
        "billingctl source init",
        "--table --columns --amounts --currency --open --paid --file",
    ),
];

/// A group of commands in the help.
struct Task {
    name: &'static str,
    /// The name and summary of each. clap does not wrap them, so they must fit into 80 columns.
    commands: &'static [(&'static str, &'static str)],
}

const INVOICE_TASKS: &[Task] = &[
    Task {
        name: "look things up",
        commands: &[
            (
                "list",
                "List invoices. --needs-person shows what waits for you",
            ),
            (
                "find",
                "Find invoices by a payment, a name, an amount or a date",
            ),
            ("get", "Show an invoice"),
            (
                "explain",
                "Tell what happened to an invoice, and what happens next",
            ),
            ("history", "Show the audit records of an invoice"),
            (
                "movements",
                "List the money that has come and gone in a month",
            ),
        ],
    },
    Task {
        name: "bring invoices in",
        commands: &[
            (
                "submit",
                "Submit invoices from a CSV file or an .xlsx workbook",
            ),
            ("generate", "Generate invoices for tests"),
        ],
    },
    Task {
        name: "start and stop charges",
        commands: &[
            (
                "retry",
                "Charge an invoice now, instead of at its next attempt",
            ),
            ("defer", "Do not charge an invoice before a day"),
            ("cancel", "Cancel an invoice that is not owed"),
            ("requeue", "Collect a failed or cancelled invoice again"),
        ],
    },
    Task {
        name: "record money",
        commands: &[
            ("paid", "Record a bank transfer, or another outside payment"),
            ("credit", "Record a credit note"),
            (
                "refunded",
                "Record a refund that did not go through the provider",
            ),
            ("returned", "Record a chargeback or a returned debit"),
            ("split", "Give a part of a payment to another invoice"),
        ],
    },
    Task {
        name: "put things right",
        commands: &[
            ("answer", "Answer billingd's question about an invoice"),
            ("undo", "Take back what a person has recorded or decided"),
            (
                "correct",
                "Change the amount or date that a person has typed",
            ),
        ],
    },
];

const CLUSTER_TASKS: &[Task] = &[
    Task {
        name: "look at the cluster",
        commands: &[
            ("status", "Show the status of every node"),
            (
                "members",
                "Show the members, with their votes and addresses",
            ),
        ],
    },
    Task {
        name: "stop and resume charges",
        commands: &[
            ("pause-charges", "Stop all charges"),
            ("resume-charges", "Let charges go on after pause-charges"),
            ("pause-provider", "Stop the charges of one provider"),
            ("resume-provider", "Let the charges of one provider go on"),
        ],
    },
    Task {
        name: "back up and restore",
        commands: &[
            ("backup", "Back the ledger up to a file"),
            ("verify", "Check a backup, and show its contents"),
            (
                "restore",
                "Create the data folders of a new cluster from a backup",
            ),
            (
                "allow-charges",
                "Allow charges after a restore or a first start",
            ),
            (
                "lift-stop",
                "Go on with a cluster that a restore has replaced",
            ),
        ],
    },
    Task {
        name: "maintain nodes",
        commands: &[
            ("add", "Add a node without a vote"),
            ("promote", "Give a node a vote"),
            ("remove", "Remove a node for good"),
            ("transfer-leader", "Make another voter the leader"),
            (
                "snapshot",
                "Let nodes write a snapshot to their own disks now",
            ),
        ],
    },
    Task {
        name: "set up machines and access",
        commands: &[
            (
                "setup",
                "Write the settings and certificates of a new cluster",
            ),
            (
                "init-tls",
                "Create a private CA, and a certificate for each node",
            ),
            ("issue-cert", "Issue or renew a certificate"),
            (
                "fetch-access",
                "Update a folder with the cluster's tokens and CAs",
            ),
        ],
    },
];

/// Shortens `-h`, and groups the long lists of commands.
pub fn arrange(root: Command) -> Command {
    billing_settings::with_short_help(root, DAILY_FLAGS).mut_subcommands(|noun| {
        match noun.get_name() {
            "invoice" => group_by_task(noun, INVOICE_TASKS),
            "cluster" => group_by_task(noun, CLUSTER_TASKS),
            _ => noun,
        }
    })
}

/// clap has no headings for subcommands, so the list becomes a part of the help's template.
fn group_by_task(noun: Command, tasks: &[Task]) -> Command {
    let header = noun.get_styles().get_header();
    let literal = noun.get_styles().get_literal();
    let width = noun
        .get_subcommands()
        .map(|verb| verb.get_name().len())
        .max()
        .unwrap_or(0);
    let mut template = "{about-with-newline}\n{usage-heading} {usage}".to_owned();
    for task in tasks {
        template += &format!("\n\n{header}Commands to {}:{header:#}", task.name);
        for (name, summary) in task.commands {
            template += &format!("\n  {literal}{name:width$}{literal:#}  {summary}");
        }
    }
    template += &format!("\n\n{header}Options:{header:#}\n");
    noun.help_template(template + "{options}{after-help}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_belongs_to_one_task() {
        let root = crate::args::command();
        for (noun, tasks) in [("invoice", INVOICE_TASKS), ("cluster", CLUSTER_TASKS)] {
            let noun = root.find_subcommand(noun).unwrap();
            let mut defined: Vec<_> = noun
                .get_subcommands()
                .filter(|verb| !verb.is_hide_set())
                .map(Command::get_name)
                .collect();
            let mut listed: Vec<_> = tasks
                .iter()
                .flat_map(|task| task.commands)
                .map(|(name, _)| *name)
                .collect();
            defined.sort_unstable();
            listed.sort_unstable();
            assert_eq!(listed, defined);
        }
    }
}
