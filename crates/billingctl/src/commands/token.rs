//! `billingctl token ...`, which edits a file and calls no node, and `billingctl whoami`.

use std::path::Path;

use billing_access::{Identity, TokenEntry, TokenFile, TokenFileError};
use billing_env::Env;

use super::context::Context;
use crate::{
    Streams,
    args::{Format, Token},
    failure::{Exit, Problem},
    output::{self, Printer},
};

/// Creates, lists or revokes tokens in the file of hashes. A new token is printed only this once.
pub fn run(
    verb: Token,
    format: Format,
    env: &Env,
    streams: &mut Streams<'_>,
) -> Result<Exit, Problem> {
    // A plain `token create > FILE` writes a file for --token-file.
    let bare = format == Format::Table && matches!(verb, Token::Create { .. });
    let format = if bare { Format::Name } else { format };
    let mut printer = Printer::new(streams.stdout, format, streams.stdout_columns);
    let done = match verb {
        Token::Create { file, name, roles } => {
            let identity = Identity::new(name.trim(), roles)
                .map_err(|error| Problem::failed(format!("--name: {error}"), ""))?;
            let create = |tokens: &mut TokenFile| tokens.create(identity, &*env.random);
            let (token, entry) =
                TokenFile::edit(&file.hashes, create).map_err(unusable(&file.hashes))?;
            printer.card(output::token::created(token, entry))?;
            "the token is shown only this once"
        }
        Token::List { file } => {
            let tokens = TokenFile::read(&file.hashes).map_err(unusable(&file.hashes))?;
            printer.rows("tokens", tokens.entries, false, "no tokens")?;
            return Ok(Exit::Done);
        }
        Token::Revoke { file, name, id } => {
            let chosen = |entry: &mut TokenEntry| {
                name.as_deref() == Some(entry.identity.name()) || id == Some(entry.id())
            };
            let revoke = |tokens: &mut TokenFile| tokens.entries.extract_if(.., chosen).collect();
            let revoked: Vec<_> =
                TokenFile::edit(&file.hashes, revoke).map_err(unusable(&file.hashes))?;
            if revoked.is_empty() {
                let path = file.hashes.display();
                return Err(Problem::refused(
                    format!("{path} has no such token; nothing changed"),
                    format!("billingctl token list --hashes {path}"),
                ));
            }
            printer.rows("revoked", revoked, false, "")?;
            "revoked"
        }
    };
    streams.stdout.flush()?;
    // If stderr is closed, the exit code still tells the outcome.
    let _ = writeln!(
        streams.stderr,
        "{done}; copy the file of hashes to every node or worker that reads it, also to a standby"
    );
    Ok(Exit::Done)
}

fn unusable(path: &Path) -> impl Fn(TokenFileError) -> Problem {
    move |error| Problem::failed(format!("cannot use {}: {error}", path.display()), "")
}

pub async fn whoami(mut context: Context<'_, '_>) -> Result<Exit, Problem> {
    let identity = context.cluster.client().await?.identity().await?;
    context.print(output::token::identity(identity))
}
