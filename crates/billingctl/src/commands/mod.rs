//! Carries out each command: one file per noun, and one for each verb that needs more than a call.
//! The cluster decides whether a change is allowed.

mod access;
mod act;
mod audit;
mod backup;
mod backup_folder;
mod bench;
mod bulk;
mod cancel;
mod cancellation;
mod certificates;
mod changed_ids;
mod charge;
mod cluster;
mod completion;
mod context;
mod defer;
mod dev;
mod doctor;
mod due;
mod entry;
mod events;
mod explain;
mod export;
mod find;
mod hold;
mod invoice;
mod lease;
mod lease_wait;
mod lines;
mod list;
mod manual;
mod members;
mod movements;
mod paid;
mod payment_dates;
mod rehearsal_check;
mod retry;
mod role;
mod setup;
mod signals;
mod slips;
mod source;
mod submit;
mod submitted_lines;
mod token;
mod undo;
mod watch;

use billing_env::Env;

use crate::{
    Streams,
    args::{self, Cli, Noun},
    cluster::Cluster,
    failure::{Exit, Problem},
};

pub use self::hold::{die_of_sigint, run_as_helper};

pub async fn run(cli: Cli, env: Env, streams: &mut Streams<'_>) -> Result<Exit, Problem> {
    let Cli { global, noun } = cli;
    // A shell's start-up file may print the script, so this must work with any endpoints.
    if let Noun::Completion { shell } = noun {
        return completion::print(shell, streams.stdout);
    }
    // The file that --token-file names may not exist yet.
    if let Noun::Token(verb) = noun {
        return token::run(verb, global.output, &env, streams);
    }
    let cluster = match noun {
        Noun::Doctor(_) | Noun::Whoami | Noun::Cluster(args::Cluster::Status) => {
            Cluster::for_diagnosis(&global, env.clone())?
        }
        _ => Cluster::new(&global, env.clone(), true)?,
    };
    let context = context::Context {
        cluster: &cluster,
        env,
        options: &global,
        streams,
    };
    match noun {
        Noun::Dev(args) => dev::run(context, args).await,
        Noun::Lease(verb) => lease::run(context, verb).await,
        Noun::Invoice(verb) => invoice::run(context, verb).await,
        Noun::Source(verb) => source::run(context, verb).await,
        Noun::Charge(verb) => charge::run(context, verb).await,
        Noun::Cluster(verb) => cluster::run(context, verb).await,
        Noun::Events(args) => events::run(context, args).await,
        Noun::Audit(verb) => audit::run(context, verb).await,
        Noun::Token(verb) => token::run(verb, global.output, &context.env, context.streams),
        Noun::Whoami => token::whoami(context).await,
        Noun::Bench(bench) => bench::run(context, bench).await,
        Noun::Doctor(args) => doctor::run(context, &args).await,
        Noun::Completion { shell } => completion::print(shell, context.streams.stdout),
        Noun::Manual { folder } => manual::write(&folder),
    }
}
