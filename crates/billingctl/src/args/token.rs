//! The arguments of `billingctl token ...`.

use std::path::PathBuf;

use billing_access::Role;
use clap::{ArgGroup, Args, Subcommand};

const CREATE_EXAMPLES: &str = "\
Examples:
  (umask 077; billingctl token create --hashes tokens --name ana \\
      --roles operator > ana.token)
  billingctl --token-file ana.token whoami";

#[derive(Debug, Subcommand)]
pub enum Token {
    /// Print a new token once, and add its hash to the file.
    #[command(after_help = CREATE_EXAMPLES)]
    Create {
        #[command(flatten)]
        file: HashesFile,
        /// The person or program, for the audit log. Tokens of one name share their sessions.
        #[arg(long)]
        name: String,
        /// reader, clerk, backup, charger, worker, gate, operator or node, separated by commas.
        /// An application needs charger, and billing-worker needs worker,gate.
        #[arg(long, value_name = "LIST", value_delimiter = ',', required = true)]
        roles: Vec<Role>,
    },
    /// List the ids, names and roles of the tokens, oldest first.
    List {
        #[command(flatten)]
        file: HashesFile,
    },
    /// Remove tokens from the file. A node that reads the file also ends their open calls.
    #[command(group(ArgGroup::new("tokens").required(true)))]
    Revoke {
        #[command(flatten)]
        file: HashesFile,
        /// Revoke all tokens of this name.
        #[arg(long, group = "tokens")]
        name: Option<String>,
        /// Revoke the token with this id, as `token list` shows it.
        #[arg(long, group = "tokens")]
        id: Option<String>,
    },
}

#[derive(Debug, Args)]
pub struct HashesFile {
    /// The file that `billingd --token-hashes` names. Copy it to every node after a change.
    #[arg(long, value_name = "FILE")]
    pub hashes: PathBuf,
}
