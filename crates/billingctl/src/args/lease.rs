//! The arguments of `billingctl lease ...`.

use std::{ffi::OsString, time::Duration};

use clap::{Args, Subcommand};

use super::shared::{Limit, Read, Reason, span};

const WATCH_EXAMPLES: &str = "\
Examples:
  billingctl lease watch                        # all invoices, from now on
  billingctl lease watch --list                 # first the current leases
  billingctl lease watch inv-7 --count 1        # until the next event of inv-7
  billingctl lease watch --from 4712 -o json    # resume, one object per line";

#[derive(Debug, Subcommand)]
pub enum Lease {
    /// Acquire the lease on an invoice, or hold it while a command runs.
    ///
    /// A lease alone does not keep a customer from being charged twice: to move money, use
    /// `charge run`. If the invoice has an open charge attempt, billingctl warns on stderr, and a
    /// command finds the attempt's key in BILLING_OPEN_ATTEMPT.
    ///
    /// Without a command: prints the lease and its token, and exits. The lease lasts for --ttl.
    ///
    /// With a command: renews the lease while the command runs, and exits with the command's exit
    /// code (126 or 127 if it cannot be started, 128 + n if signal n killed it). The command finds
    /// BILLING_INVOICE and BILLING_TOKEN in its environment. What it leaves running when it ends by
    /// itself stays.
    ///
    /// SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 reach the command once, and it stops
    /// its own children. The first four are interruptions: once the command has exited, its
    /// remaining descendants get SIGTERM, and SIGKILL within 5 s, before the lease is released.
    ///
    /// All descendants get these two when the lease is lost (exit code 2) or billingctl is killed.
    /// Without renewals, as after Ctrl-Z, that begins a sixth of --ttl before the lease expires, at
    /// most 5 s. Choose a --ttl of more than twice the time of a fail-over. A command that ends the
    /// lease by settling its own charge goes on.
    ///
    /// Out of reach are other users' processes (sudo), other machines (ssh), and a machine that was
    /// suspended. If billingctl and its lease-watchdog are both killed, a descendant that has
    /// cleared its environment can survive. After a
    /// force-release the next holder can start first. The token covers these cases, if the systems
    /// that the command changes check it.
    Acquire(Acquire),
    /// Release a lease.
    ///
    /// Safe to repeat: a token whose lease has ended changes nothing, and is answered with
    /// was_current=false.
    Release {
        /// The invoice's id.
        invoice_id: String,
        #[command(flatten)]
        token: Token,
    },
    /// Renew a lease.
    Renew {
        /// The invoice's id.
        invoice_id: String,
        #[command(flatten)]
        token: Token,
        /// The new TTL, counted from now (1s to 5m).
        #[arg(long, value_name = "SPAN", value_parser = span, default_value = "30s")]
        ttl: Duration,
    },
    /// Show the lease on an invoice.
    Get {
        /// The invoice's id.
        invoice_id: String,
        #[command(flatten)]
        read: Read,
    },
    /// List the current leases, sorted by invoice id.
    List {
        /// Only the leases of this holder.
        #[arg(long, value_name = "NAME")]
        holder: Option<String>,
        #[command(flatten)]
        limit: Limit,
        #[command(flatten)]
        read: Read,
    },
    /// Print grants and ends of leases as they happen, each with its index, until Ctrl-C.
    ///
    /// Continues over another node when one fails. Ctrl-C exits with 0 and prints the --from that
    /// resumes it: no event is missed or repeated. Renewals are not shown. A --from index that the
    /// cluster no longer keeps is refused (1): start again with --list.
    ///
    /// -o json and -o jsonl both print one object per line; -o name prints invoice and token.
    #[command(after_help = WATCH_EXAMPLES)]
    Watch(Watch),
    /// End the lease of another holder. Audited.
    ///
    /// The holder's token is no longer valid. A charge attempt that is open under it becomes
    /// IN_DOUBT, and the next worker continues it. An attempt of `charge run` or of another own
    /// charge needs a person, unless its provider honours keys, its holder still reports, or a
    /// look-up finds its payment.
    ForceRelease {
        /// The invoice's id.
        invoice_id: String,
        #[command(flatten)]
        reason: Reason,
    },
}

#[derive(Debug, Args)]
pub struct Acquire {
    /// The invoice's id.
    pub invoice_id: String,
    /// How long the lease lasts without a renewal (1s to 5m).
    #[arg(long, value_name = "SPAN", value_parser = span, default_value = "30s")]
    pub ttl: Duration,
    /// How long to queue while another holder has the lease, or `forever`. First come, first
    /// served; every 5m a waiter joins the queue anew. The wait also outlasts a cluster that is
    /// down, or grants no lease yet.
    #[arg(long, value_name = "SPAN", value_parser = wait, default_value = "0s")]
    pub wait: Duration,
    /// The exit code if another holder has the lease at the end of the wait.
    #[arg(long, value_name = "CODE", default_value_t = 1)]
    pub conflict_exit_code: u8,
    /// Print no message if another holder has the lease, or while waiting for the cluster. Errors
    /// and a lost lease are still reported.
    #[arg(long)]
    pub quiet: bool,
    /// If the command ends sooner, stay and hold the lease until this long after the grant. An
    /// interruption ends that.
    #[arg(long, value_name = "SPAN", value_parser = span, requires = "command")]
    pub hold_at_least: Option<Duration>,
    /// The holder's name, which others see. Default: user@host.
    #[arg(long, value_name = "NAME")]
    pub holder: Option<String>,
    /// The command to run while holding the lease, with its arguments.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

fn wait(text: &str) -> Result<Duration, String> {
    match text {
        "forever" => Ok(Duration::MAX),
        _ => span(text),
    }
}

#[derive(Debug, Args)]
pub struct Watch {
    /// Only this invoice. Default: all.
    pub invoice_id: Option<String>,
    /// The index of the first event to print: the last one seen, plus one. Default: the next event.
    #[arg(long, value_name = "INDEX", value_parser = clap::value_parser!(u64).range(1..))]
    pub from: Option<u64>,
    /// First print the current leases, without an index.
    #[arg(long, conflicts_with = "from")]
    pub list: bool,
    /// Exit after so many events. The leases that --list prints do not count.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
}

#[derive(Debug, Args)]
pub struct Token {
    /// The token that `lease acquire` printed.
    #[arg(value_name = "TOKEN", env = "BILLING_TOKEN", hide_env_values = true)]
    pub token: u64,
}
