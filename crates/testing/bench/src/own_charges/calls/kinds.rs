//! The measured calls, and the clients that make them.

use std::fmt;

use serde::Serialize;

/// As many charges as a client runs at once by default.
pub const CALLERS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Call {
    /// `charge_once` for a new invoice, without a look-up
    Charge,
    /// The same call for a paid invoice in the archive
    Repeat,
    /// `report_payment` with the known payment of such an invoice
    News,
    /// `get_own_invoice` for such an invoice
    Read,
    /// `read_events` for the next 100 events, by one caller
    Events,
    /// `submit_own_invoice`, and then a charge with a look-up in `run`. Only in this build
    Run,
}

impl Call {
    pub fn callers(self) -> usize {
        // Each page needs the cursor of the one before.
        if self == Call::Events { 1 } else { CALLERS }
    }
}

/// The name in a table, and in a driver's input.
impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Call::Charge => "charge",
            Call::Repeat => "repeat",
            Call::News => "news",
            Call::Read => "read",
            Call::Events => "events",
            Call::Run => "run",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Language {
    Rust,
    Python,
    Typescript,
    Java,
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Language::Rust => "Rust",
            Language::Python => "Python",
            Language::Typescript => "TypeScript",
            Language::Java => "Java",
        })
    }
}
