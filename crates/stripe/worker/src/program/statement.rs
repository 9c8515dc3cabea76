//! `billing-worker statement`: creates the signing key and verifies statements.

use std::io::Write;
use std::path::PathBuf;

use super::output::OutputFormat;
use super::{DONE, REFUSED_OR_UNFINISHED};
use crate::statement::{PublicKey, SeriesError, SigningKey, VerifyError, verify_all};

/// The subcommands of `billing-worker statement`.
#[derive(Debug, clap::Subcommand)]
pub enum StatementCommand {
    /// Print the public key of a signing key. Creates the signing key if the file does not exist.
    Key {
        /// The file with the private key.
        file: PathBuf,
    },
    /// Check that statements are complete, unchanged and signed with the expected key.
    #[command(
        after_help = "Exit codes: 0 authentic; 1 not authentic, or not consecutive; 2 a file cannot be read."
    )]
    Verify {
        /// Statements, the oldest first. Each must continue the one before it.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// The signer's public key. Get it from the signer, never from the statement.
        #[arg(long, value_name = "HEX")]
        public_key: PublicKey,
        /// The form of the result.
        #[arg(short, long, default_value = "text", value_name = "FORMAT")]
        output: OutputFormat,
    },
}

impl StatementCommand {
    /// Runs the subcommand, and prints its result. Returns the exit code.
    pub fn run(&self) -> anyhow::Result<u8> {
        match self {
            StatementCommand::Key { file } => {
                if !file.exists() {
                    SigningKey::create(file)?;
                    eprintln!(
                        "created {}: keep it secret, and give auditors this public key",
                        file.display()
                    );
                }
                writeln!(std::io::stdout(), "{}", SigningKey::read(file)?.public())?;
            }
            StatementCommand::Verify {
                files,
                public_key,
                output,
            } => {
                let statements = match verify_all(files, public_key) {
                    Ok(statements) => statements,
                    Err(
                        error @ SeriesError::File {
                            source: VerifyError::Unreadable(_) | VerifyError::Version(_),
                            ..
                        },
                    ) => return Err(error.into()),
                    Err(error) => {
                        let error = anyhow::Error::from(error);
                        eprintln!("billing-worker: NOT VERIFIED: {error:#}");
                        return Ok(REFUSED_OR_UNFINISHED);
                    }
                };
                for statement in statements {
                    output.write(&mut std::io::stdout(), &statement)?;
                }
            }
        }
        Ok(DONE)
    }
}
