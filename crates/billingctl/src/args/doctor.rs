//! The arguments of `billingctl doctor`.

use std::path::{Path, PathBuf};

use billing_core::{Currency, Money};
use billing_sheets::typed_amount;
use clap::Args;

use super::source_init::FILE_DEFAULT;

#[derive(Debug, Args)]
pub struct Doctor {
    /// Also check what the first run with real money needs: TLS, a machine for each node, no test
    /// payment, one real payment, and the total.
    #[arg(long)]
    pub go_live: bool,
    /// By your own books, what the invoices in the ledger add up to: paid plus still due. Once for
    /// each currency, such as '81,220.50 EUR'.
    #[arg(long = "total", value_name = "AMOUNT", requires = "go_live", value_parser = total)]
    pub totals: Vec<Money>,
    /// Also check this file of a worker's --source [default: billing.toml, if it exists].
    #[arg(long, value_name = "FILE")]
    source: Option<PathBuf>,
}

impl Doctor {
    /// Returns the `billing.toml` to check, if there is one.
    pub fn source_file(&self) -> Option<&Path> {
        let default = Some(Path::new(FILE_DEFAULT)).filter(|file| file.exists());
        self.source.as_deref().or(default)
    }
}

fn total(text: &str) -> Result<Money, String> {
    let code = text.trim().rsplit(|c: char| !c.is_alphabetic()).next();
    let currency = Currency::new(code.unwrap_or_default())
        .map_err(|_| "end the amount with its currency, as in '49.00 EUR'")?;
    Ok(Money::new(typed_amount(text, currency)?, currency))
}
