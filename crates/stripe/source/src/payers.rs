//! Tells how a worker would let a row's customer pay, from the row and from the key `payers`.

use std::collections::BTreeMap;
use std::path::Path;

use billing_sheets::{ListedPayer, Options, open_file, read_payers};
use billing_types::CustomerId;

use crate::error::{Error, setup_error};
use crate::row::{Debt, Row};
use crate::source::Source;

/// How a worker without `--payers` charges a row that names no payer.
pub enum PayerCheck {
    /// As the payers file says.
    Listed(BTreeMap<CustomerId, ListedPayer>),
    /// The customer's id is the provider's, and the provider has the default method.
    AtProvider,
    /// Not at all: other rows name their payers.
    OnlyInRows,
    TestCard,
}

impl PayerCheck {
    /// Reads the payers file, if the source names one. Fails if a worker would refuse that file.
    pub fn new(source: &Source) -> Result<PayerCheck, Error> {
        let config = source.config();
        Ok(match config.payers_file() {
            Some(path) => PayerCheck::Listed(listed_payers(path)?),
            None if config.payers().is_some() => PayerCheck::AtProvider,
            None if source.has_payer_columns() => PayerCheck::OnlyInRows,
            None => PayerCheck::TestCard,
        })
    }

    /// Whether a worker would find a payment method for the row.
    pub fn can_pay(&self, row: &Row, debt: &Debt) -> bool {
        row.names_payer()
            || match self {
                PayerCheck::Listed(listed) => listed.contains_key(&debt.customer),
                PayerCheck::AtProvider | PayerCheck::TestCard => true,
                PayerCheck::OnlyInRows => false,
            }
    }

    /// Returns the provider's customer whom a worker would charge for the row, if there is one.
    pub fn provider_customer(&self, row: &Row, debt: &Debt) -> Option<String> {
        if row.names_payer() {
            return row.provider_customer.clone();
        }
        match self {
            PayerCheck::Listed(listed) => listed.get(&debt.customer)?.provider_customer.clone(),
            PayerCheck::AtProvider => Some(debt.customer.to_string()),
            PayerCheck::OnlyInRows | PayerCheck::TestCard => None,
        }
    }
}

fn listed_payers(path: &Path) -> Result<BTreeMap<CustomerId, ListedPayer>, Error> {
    let shown = path.display().to_string();
    let file = open_file(path).map_err(|error| setup_error!("payers file {shown}: {error}"))?;
    read_payers(file, &shown, &Options::default()).map_err(|why| {
        setup_error!(
            "{why}\na payers file in billing.toml takes no flags: save it as \"CSV UTF-8\", with the headings customer_id,provider_customer,payment_method"
        )
    })
}
