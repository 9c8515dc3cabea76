//! The arguments of `billingctl cluster ...`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use billing_proto::restore::RestoreId;
use billing_types::LedgerId;
use clap::{Args, Subcommand};

use super::certificates::{INIT_TLS_EXAMPLES, ISSUE_CERT_EXAMPLES, InitTls, IssueCert};
use super::setup::{SETUP_EXAMPLES, Setup};
use super::shared::{Reason, host_port, timeout};

const FETCH_ACCESS_EXAMPLES: &str = "\
Examples:
  billingctl cluster fetch-access --dir setup";

const ADD_EXAMPLES: &str = "\
Examples:
  billingd join --help    # the usual way: the new node adds itself
  billingctl cluster add 4 10.0.0.4:7101 10.0.0.4:7201 --wait
  billingctl cluster promote 4 --replaces 3    # then swap a lost node for it";

const PROMOTE_EXAMPLES: &str = "\
Examples:
  billingctl cluster promote 4 --replaces 3    # node 4 votes, and node 3 leaves
  billingctl cluster promote 4 --allow-even    # from 3 voters to 4
  billingctl cluster promote 5                 # and on to 5";

const REMOVE_EXAMPLES: &str = "\
Examples:
  # A learner, or one of an even number of voters:
  billingctl cluster remove 4
  # From 3 voters to 2, which tolerate no failure:
  billingctl cluster remove 3 --allow-even";

const BACKUP_EXAMPLES: &str = "\
Examples:
  billingctl cluster backup --out ledger.backup
  billingctl cluster backup --out - | zstd > ledger.backup.zst
  billingctl cluster backup --dir /var/backups/billingd --keep 7 --compress
  billingctl cluster verify ledger.backup -o json | jq .applied_index";

const RESTORE_EXAMPLES: &str = "\
Examples:
  P=1=127.0.0.1:7101/127.0.0.1:7201
  P=$P,2=127.0.0.1:7102/127.0.0.1:7202
  P=$P,3=127.0.0.1:7103/127.0.0.1:7203
  billingctl cluster restore FILE --peers $P \\
      --node 1=new/1 --node 2=new/2 --node 3=new/3
  # Start each node like this, without --bootstrap:
  billingd --node-id 1 --data-dir new/1 --peers $P &
  # If workers charge, this says when charges may be allowed:
  billing-worker recover";

#[derive(Debug, Subcommand)]
pub enum Cluster {
    /// Show the status of every endpoint.
    ///
    /// Exits with 2 unless all endpoints answer and name the same leader.
    Status,
    /// Show the members of the cluster: role, vote, addresses, log position, and whether the node
    /// answers.
    ///
    /// Asks all members, not only those in --endpoints. The log positions are known only to the
    /// leader.
    Members,
    /// Add a new node as a learner, which receives the log and has no vote.
    ///
    /// `billingd join` on the new machine does this itself. Use this command to start nodes by
    /// hand. No node may ever have had the same id, not even one that has left.
    #[command(after_help = ADD_EXAMPLES)]
    Add(Add),
    /// Give a learner that has caught up a vote.
    #[command(after_help = PROMOTE_EXAMPLES)]
    Promote(Promote),
    /// Remove a node from the cluster. Its id can never be used again.
    ///
    /// Shows how many voters will be left and how many of them may fail, and on a terminal asks
    /// first. A leader that is removed first transfers its leadership to another voter.
    #[command(after_help = REMOVE_EXAMPLES)]
    Remove(Remove),
    /// Transfer the leadership to another voter, for example before a machine is serviced.
    ///
    /// Exits when the other node leads.
    TransferLeader {
        /// The id of the new leader. Default: the voter with the longest log.
        #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
        node_id: Option<u64>,
    },
    /// Let nodes write a snapshot of the ledger to their own disks now, and wait until it is
    /// durable.
    ///
    /// Nodes do this regularly, so that they can delete old log entries. A snapshot is not a
    /// backup, since it is on the node's own disk.
    Snapshot {
        /// The nodes, `host:port`. Default: all of --endpoints.
        #[arg(value_name = "NODE", value_parser = host_port)]
        nodes: Vec<String>,
        /// How long to wait for a node.
        #[arg(long, value_name = "SPAN", value_parser = timeout, default_value = "5m")]
        patience: Duration,
    },
    /// Back the whole ledger up to a file, while the cluster serves.
    ///
    /// The file contains the invoices, leases, charge attempts and audit log as of one log entry.
    /// All data is verified on the way, and the file appears only when it is complete and durable.
    #[command(after_help = BACKUP_EXAMPLES)]
    Backup(Backup),
    /// Verify a backup and the ledger in it, and show its contents. Needs no cluster.
    Verify {
        /// A file that `cluster backup` has written, plain or compressed with gzip.
        file: PathBuf,
    },
    /// Create the data folders of a new cluster from a backup. Changes no running cluster.
    ///
    /// Runs `billingd restore` once for each --node. If the nodes are on several machines, run this
    /// command or `billingd restore` on each of them, with the same file and --peers. The first run
    /// prints a restore id: pass it to the others with --restore-id.
    ///
    /// Start all nodes: none takes part before it has reached all others. The ledger keeps its id.
    /// All sessions have ended, no lease is granted before the longest TTL has passed, and nothing
    /// is charged before `billingctl cluster allow-charges`.
    ///
    /// If workers charge, then run `billing-worker recover` with their settings. It records the
    /// payments since the backup, and says when charges may be allowed. Transfers, credit notes and
    /// cancellations that were recorded by hand since the backup are lost: record them again first.
    /// `allow-charges --help` has the steps for applications that charge by themselves.
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore(Restore),
    /// Write a bundle of settings and certificates for each machine of a new cluster.
    ///
    /// Creates a CA, your own certificate and token, the tokens for the workers' HTTP API, and a
    /// folder for each host. On that host, `billingd-first-start --bundle` installs the folder.
    /// Needs no cluster, and overwrites no file.
    #[command(after_help = SETUP_EXAMPLES)]
    Setup(Setup),
    /// For billingd-go-live: succeed only if the endpoint has this ledger, without real money.
    #[command(hide = true)]
    CheckRehearsal {
        #[arg(value_parser = |name: &str| LedgerId::new(name))]
        ledger_id: LedgerId,
    },
    /// Create a private CA, and a certificate for each node.
    ///
    /// Writes ca.crt, ca.key, node-ID.crt and node-ID.key, and prints the commands that start the
    /// nodes. Needs no cluster, and overwrites no file.
    #[command(after_help = INIT_TLS_EXAMPLES)]
    InitTls(InitTls),
    /// Issue or renew the certificate of a node, a person or a program.
    ///
    /// Signs with the CA that init-tls created. Needs no cluster.
    #[command(after_help = ISSUE_CERT_EXAMPLES)]
    IssueCert(IssueCert),
    /// Update the files `tokens` and `ca.crt` in a folder to the tokens and CAs of the cluster.
    ///
    /// Keeps only the tokens and CAs that every answering node accepts, and prints the changes.
    /// Skips a file that the folder lacks. `tokens` needs the role operator or node.
    #[command(after_help = FETCH_ACCESS_EXAMPLES)]
    FetchAccess {
        /// The folder of `cluster setup`, or that of a new node or worker.
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Allow charges after a restore, or after a bootstrap without --no-prior-charges. Audited.
    ///
    /// After a restore, first repeat the corrections, transfers, credit notes, deferrals and
    /// cancellations since the backup, or these invoices are charged. If workers charge, run
    /// `billing-worker recover`, once for each provider account, until it ends with 0.
    ///
    /// If applications charge by themselves, stop them, and wait for their time in flight. Let one
    /// instance state each invoice since the backup, with its cancellation, transfers and credit
    /// notes. Load the provider's export from 30 days before the backup, with all running debits:
    /// `charge resolve --file export.csv --time-zone UTC`. Then check `invoice list` against your
    /// books, because each unpaid invoice without a running debit will be charged.
    AllowCharges {
        /// What you have compared.
        #[arg(long, value_name = "TEXT")]
        evidence: String,
    },
    /// Go on with a cluster that has stopped because a later restore replaced it. Audited.
    ///
    /// Use it only if that restore was a mistake, and disable its nodes and workers first. This
    /// cluster then goes on as after a restore, because it lacks the other one's changes: charges
    /// wait for `allow-charges`.
    LiftStop {
        /// Why the other cluster is given up.
        #[arg(long, value_name = "TEXT")]
        evidence: String,
    },
    /// Stop the charges of all providers until `resume-charges`. Audited.
    ///
    /// No charge begins or continues. The outcomes of requests that were sent before are still
    /// recorded, and leases are granted as before.
    PauseCharges {
        #[command(flatten)]
        reason: Reason,
    },
    /// End `pause-charges`. Providers that were paused by name stay paused. Audited.
    ResumeCharges {
        #[command(flatten)]
        reason: Reason,
    },
    /// Stop the charges of one provider until it is resumed. Audited.
    ///
    /// Refused for a provider that no charge has ever used, since a misspelt name would stop
    /// nothing. `pause-charges` stops all providers.
    PauseProvider(PauseProvider),
    /// Allow charges for a paused provider again. Audited.
    ResumeProvider {
        /// The provider's name in the charge terms, such as stripe.
        provider: String,
        #[command(flatten)]
        reason: Reason,
    },
}

#[derive(Debug, Args)]
pub struct Backup {
    /// The new file, or - for stdout.
    #[arg(
        long,
        short = 'f',
        value_name = "FILE",
        required_unless_present = "dir"
    )]
    pub out: Option<PathBuf>,
    /// Replace the file if it exists.
    #[arg(long, conflicts_with = "dir")]
    pub force: bool,
    /// For a schedule: write LEDGER-TIME.backup into this folder, and check it as `verify` does.
    /// Creates the folder. Needs a leader, so that the backup is current.
    #[arg(long, value_name = "DIR", conflicts_with = "out")]
    pub dir: Option<PathBuf>,
    /// After a successful backup, delete all but the newest COUNT backups of this ledger in --dir,
    /// compressed or not.
    #[arg(long, value_name = "COUNT", conflicts_with = "out")]
    pub keep: Option<NonZeroUsize>,
    /// Compress the backup with gzip. In --dir, its name then ends in .gz.
    #[arg(long, env = "BILLINGCTL_BACKUP_COMPRESS", hide_env_values = true)]
    pub compress: bool,
}

#[derive(Debug, Args)]
pub struct PauseProvider {
    /// The provider's name in the charge terms, such as stripe.
    pub provider: String,
    #[command(flatten)]
    pub reason: Reason,
    /// Pause it even if no charge has ever used it, for example before its first charge.
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct Restore {
    /// A file that `cluster backup` has written, plain or compressed with gzip.
    pub file: PathBuf,
    /// All nodes of the new cluster: their ids, addresses for clients, and addresses for other
    /// nodes.
    #[arg(long, value_name = "ID=CLIENTS/NODES,...")]
    pub peers: String,
    /// A node on this machine, and its new data folder. Repeat this for each node.
    #[arg(long = "node", value_name = "ID=DIR", value_parser = node_and_folder, required = true)]
    pub nodes: Vec<(u64, PathBuf)>,
    /// The id that the restore of the first node has printed. Default: a new id.
    #[arg(long, value_name = "ID")]
    pub restore_id: Option<RestoreId>,
    /// The `billingd` to run. Default: the one in the folder of billingctl, or else the one in
    /// PATH.
    #[arg(long, value_name = "PROGRAM")]
    pub billingd: Option<PathBuf>,
}

fn node_and_folder(text: &str) -> Result<(u64, PathBuf), String> {
    let parsed = text.split_once('=').and_then(|(id, folder)| {
        let id = id.parse().ok().filter(|&id| id > 0)?;
        (!folder.is_empty()).then(|| (id, PathBuf::from(folder)))
    });
    parsed.ok_or_else(|| "not of the form ID=DIR, such as 1=data/1".to_owned())
}

#[derive(Debug, Args)]
pub struct Add {
    /// The new node's id, above 0. No node may have had it before.
    #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub node_id: u64,
    /// The new node's address for clients, as they reach it.
    #[arg(value_name = "CLIENT_ADDR", value_parser = host_port)]
    pub client_address: String,
    /// The new node's address for the other nodes, as they reach it.
    #[arg(value_name = "RAFT_ADDR", value_parser = host_port)]
    pub raft_address: String,
    /// Wait until the node has copied the log as it was when the node was added. Ctrl-C ends only
    /// the waiting.
    #[arg(long)]
    pub wait: bool,
}

#[derive(Debug, Args)]
pub struct Promote {
    /// The learner's id.
    #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub node_id: u64,
    /// Remove this voter in the same change. Its id can never be used again.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub replaces: Option<u64>,
    #[command(flatten)]
    pub consent: Consent,
}

#[derive(Debug, Args)]
pub struct Remove {
    /// The node's id.
    #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub node_id: u64,
    #[command(flatten)]
    pub consent: Consent,
}

#[derive(Debug, Args)]
pub struct Consent {
    /// Allow an even number of voters. It tolerates no more failures than one voter less, and needs
    /// a larger majority.
    #[arg(long)]
    pub allow_even: bool,
    /// Do not ask before removing a node. Without a terminal, billingctl never asks.
    #[arg(long, short)]
    pub yes: bool,
}
