//! The arguments of `billingctl doctor`.

use billing_explain::typed::typed_amount;
use billing_types::{Currency, Money};
use clap::Args;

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
}

fn total(text: &str) -> Result<Money, String> {
    let code = text.trim().rsplit(|c: char| !c.is_alphabetic()).next();
    let currency = Currency::new(code.unwrap_or_default())
        .map_err(|_| "end the amount with its currency, as in '49.00 EUR'")?;
    Ok(Money::new(typed_amount(text, currency)?, currency))
}
