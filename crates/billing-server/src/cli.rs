//! The command line of `billingd`: its subcommands and the help that teaches them. `settings.rs`
//! declares the settings.

use clap::{CommandFactory, Parser, Subcommand};

use crate::config::NodeArgs;
use crate::join::JoinArgs;
use crate::restore::RestoreArgs;

const AFTER_HELP: &str = "\
Three nodes on one machine. Only the id and the folder differ; each node finds its own addresses
in --peers:

  P=1=127.0.0.1:7101/127.0.0.1:7201
  P=$P,2=127.0.0.1:7102/127.0.0.1:7202
  P=$P,3=127.0.0.1:7103/127.0.0.1:7203
  FIRST='--bootstrap --ledger-id demo --no-prior-charges'
  billingd --node-id 1 --data-dir data/1 --peers $P $FIRST &
  billingd --node-id 2 --data-dir data/2 --peers $P $FIRST &
  billingd --node-id 3 --data-dir data/3 --peers $P $FIRST &

From the second start on, leave --bootstrap and --no-prior-charges out:

  billingd --node-id 1 --data-dir data/1 --peers $P

Then ask any of them:

  billingctl --endpoints 127.0.0.1:7102 cluster status

Every setting can also stand in the environment (BILLINGD_NODE_ID=1) or in a TOML file
(node_id = 1); the options under \"A new cluster\" cannot, since they are given once. Flags win over
the environment, and the environment wins over the file. `billingd check-config` prints the value
and the source of each setting, and starts nothing.

Exit codes:
  0  the node stopped as it was asked to
  2  wrong flags, environment or configuration file; nothing was started
  3  this data folder cannot serve this node: it is empty, in use, or of a newer format, or it
     belongs to another node or cluster
  4  the data folder is damaged: this node must not vote again under its id
  5  the node cannot listen on one of its addresses, for example because the port is in use
  6  the disk failed or is full; everything that was acknowledged is kept
  7  another node contradicts this one: two nodes have the same id, the disk was replaced, the
     states differ, this node was removed from the cluster, or a restore would lose newer data
  8  the node exited at once after a second signal
  9  the cluster cannot be joined: no node answers, or the cluster refuses; nothing is lost
  70 a bug in billingd";

const JOIN_HELP: &str = "\
Node 2 is dead, or its folder is damaged. A new node replaces it, on any machine, with an empty
folder and an id that was never used:

  billingd join --node-id 4 --data-dir data/4 \\
    --cluster 127.0.0.1:7101,127.0.0.1:7103 \\
    --listen 127.0.0.1:7104 --raft-listen 127.0.0.1:7204 --replaces 2

From three nodes to five:

  billingd join --node-id 4 --data-dir data/4 --cluster 127.0.0.1:7101 \\
    --listen 127.0.0.1:7104 --raft-listen 127.0.0.1:7204 --voter --allow-even
  billingd join --node-id 5 --data-dir data/5 --cluster 127.0.0.1:7101 \\
    --listen 127.0.0.1:7105 --raft-listen 127.0.0.1:7205 --voter";

const RESTORE_HELP: &str = "\
The voters are gone for good, and their workers are stopped or their key is revoked. The stopped
standby, or the last voter, becomes the cluster with all that it has:

  billingd restore --alone --old-data-dir data/9 --node-id 9 --data-dir new/9 \\
    --listen 127.0.0.1:7109 --raft-listen 127.0.0.1:7209

Three machines, a new folder on each; the first command prints a restore id:

  billingd restore FILE --node-id 1 --data-dir new/1 --peers $P
  billingd restore FILE --node-id 2 --data-dir new/2 --peers $P --restore-id ID
  billingd restore FILE --node-id 3 --data-dir new/3 --peers $P --restore-id ID

When a restored node has started and then loses its folder, do not restore that node again. If the
others have a leader, replace it with `billingd join --replaces`; if not, restore all nodes anew.";

const DAILY_FLAGS_OF_RUN: &str =
    "--config --node-id --data-dir --peers --bootstrap --no-prior-charges";
const DAILY_FLAGS: &[(&str, &str)] = &[
    ("billingd", DAILY_FLAGS_OF_RUN),
    ("billingd run", DAILY_FLAGS_OF_RUN),
    (
        "billingd restore",
        "--config --node-id --data-dir --peers --restore-id --alone --old-data-dir",
    ),
    (
        "billingd join",
        "--config --node-id --data-dir --listen --raft-listen --cluster --replaces --voter",
    ),
    ("billingd check-config", "--config"),
];

/// Returns the clap command of [`Cli`], whose `-h` shows only the daily flags.
pub fn command() -> clap::Command {
    billing_settings::with_short_help(Cli::command(), DAILY_FLAGS)
}

/// A node of a cluster that makes sure an invoice is charged once.
#[derive(Debug, Parser)]
#[command(
    name = "billingd",
    version = billing_env::VERSION,
    about,
    after_help = AFTER_HELP,
    args_conflicts_with_subcommands = true,
    max_term_width = 110
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Option<CliCommand>,
    #[command(flatten)]
    pub node: NodeArgs,
}

#[derive(Debug, Subcommand)]
pub enum CliCommand {
    /// Run the node (the default)
    #[command(after_help = AFTER_HELP)]
    Run(Box<NodeArgs>),
    /// Create this node's data folder from a backup, offline
    ///
    /// Run it once for every node of the new cluster, with the same file, the same --peers and the
    /// same restore id; then start all nodes, without --bootstrap. With --alone, one node is the
    /// whole new cluster, and its own old folder can take the place of the backup
    ///
    /// The whole file is verified first, and a folder that holds a node is refused. The ledger
    /// keeps its id; the number of nodes and their addresses may differ from the old cluster's.
    /// After the start, the cluster grants no lease before the longest TTL has passed, and charges
    /// nothing before `billingctl cluster allow-charges`
    ///
    /// No restored node works before it has met all others. To repeat a restore, repeat it for
    /// every node, with new folders and a new id
    #[command(after_help = RESTORE_HELP)]
    Restore {
        #[command(flatten)]
        restore: RestoreArgs,
        #[command(flatten)]
        node: Box<NodeArgs>,
    },
    /// Add this node, with an empty folder, to a running cluster, and serve
    ///
    /// It receives the ledger and the log, and with --replaces or --voter it gets a vote once it
    /// has caught up. The command can be repeated at any point; after it has finished, `run` is
    /// enough
    #[command(after_help = JOIN_HELP)]
    Join {
        #[command(flatten)]
        join: JoinArgs,
        #[command(flatten)]
        node: Box<NodeArgs>,
    },
    /// Print the settings as a TOML file, each with its source, and start nothing
    CheckConfig(Box<NodeArgs>),
}
