//! Parses a payers file, which says how each customer pays. The worker and `source check` both read
//! it here, so they accept the same files.

use std::collections::BTreeMap;
use std::io::Read;

use billing_explain::typed::{customer_id, customer_name};
use billing_types::CustomerId;

use crate::columns::{CUSTOMER_ID, Column};
use crate::options::{Options, Unreadable};
use crate::table::{Broken, Entry, Row, Table};

const COLUMNS: [Column; 4] = [
    CUSTOMER_ID,
    Column::expected("provider_customer")
        .id()
        .aliases("providercustomerid stripecustomer* stripeid stripekunde*"),
    Column::expected("payment_method")
        .id()
        .aliases("paymentmethodid cardid zahlungsmethode zahlungsmittel"),
    Column::optional("mandate"),
];

/// One line of a payers file. It has the provider's customer, a payment method, or both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPayer {
    pub provider_customer: Option<String>,
    /// Empty: the customer's default method.
    pub payment_method: String,
    /// Empty: the line names none.
    pub mandate: String,
}

/// Returns each customer's line. Refuses the whole file for one bad line. `shown` names the file in
/// the error.
pub fn read_payers(
    from: impl Read,
    shown: &str,
    options: &Options,
) -> Result<BTreeMap<CustomerId, ListedPayer>, String> {
    let malformed = |what: Unreadable| format!("payers file {shown}: {what}");
    let in_line = |line: u64, what: String| format!("payers file {shown}, line {line}: {what}");
    let mut listed = BTreeMap::new();
    for entry in Table::open(from, COLUMNS, options).map_err(malformed)? {
        let row = match entry.map_err(malformed)? {
            Entry::Row(row) => row,
            Entry::Skipped(_) => continue,
            Entry::Broken(Broken { line, reason }) => return Err(in_line(line, reason)),
        };
        let line = row.line;
        let (customer, payer) = payer(row).map_err(|what| in_line(line, what))?;
        if listed.insert(customer.clone(), payer).is_some() {
            let name = customer_name(customer.as_str());
            return Err(in_line(line, format!("customer {name} is listed twice")));
        }
    }
    Ok(listed)
}

fn payer(row: Row<4>) -> Result<(CustomerId, ListedPayer), String> {
    let [customer, provider_customer, payment_method, mandate] = row.cells;
    // A line that was cut off must not select the customer's default payment method.
    if row.is_short {
        return Err("has fewer fields than the header".into());
    }
    if payment_method.is_empty() && provider_customer.is_empty() {
        return Err("both provider_customer and payment_method are empty: name one of them".into());
    }
    let payer = ListedPayer {
        provider_customer: Some(provider_customer).filter(|id| !id.is_empty()),
        payment_method,
        mandate,
    };
    Ok((customer_id(&customer)?, payer))
}
