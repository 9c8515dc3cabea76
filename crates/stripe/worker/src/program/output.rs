//! Prints a command's result for people or as JSON.

use std::fmt::Display;
use std::io::Write;

use serde::Serialize;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum OutputFormat {
    Text,
    Json,
}

impl OutputFormat {
    /// Writes `result` in this format.
    pub fn write(
        self,
        to: &mut impl Write,
        result: &(impl Display + Serialize),
    ) -> std::io::Result<()> {
        match self {
            OutputFormat::Text => write!(to, "{result}"),
            OutputFormat::Json => {
                serde_json::to_writer(&mut *to, result)?;
                writeln!(to)
            }
        }
    }
}
