//! Asks the cluster which invoices a name or a period concerns. The work grows with the question,
//! and not with the ledger. Changes nothing.

use std::pin::pin;

use billing_client::Client;
use billing_proto::v1::FindInvoiceIdsRequest;
use billing_types::limits::PAGE_MAX;
use futures::TryStreamExt;
use jiff::Timestamp;

use crate::failure::Problem;

/// Returns each name with each invoice that has it as a payment's id or as a reference. Waits while
/// the node indexes its archive.
pub async fn invoices_of<'a>(
    client: &Client,
    names: &[&'a str],
) -> Result<Vec<(&'a str, String)>, Problem> {
    let mut all = Vec::new();
    for names in names.chunks(PAGE_MAX) {
        let request = FindInvoiceIdsRequest {
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            ..Default::default()
        };
        let mut unindexed_before = 0;
        let found = loop {
            let response = client.find_invoice_ids(request.clone()).await?;
            // Each call makes the node index further records.
            match response.unindexed_records {
                0 => break response.found,
                left if left == unindexed_before => {
                    return Err(Problem::failed(
                        format!("the leader cannot index the last {left} records of its archive"),
                        "nothing changed; check its disk with billingctl doctor",
                    ));
                }
                left => unindexed_before = left,
            }
        };
        all.extend(
            found.into_iter().filter_map(|found| {
                Some((*names.get(found.name_index as usize)?, found.invoice_id))
            }),
        );
    }
    Ok(all)
}

/// Returns the index of the first audit record from this time on, by a binary search.
pub async fn audit_index_at(client: &Client, time: Timestamp) -> Result<u64, Problem> {
    let is_earlier = async |index| -> Result<bool, Problem> {
        let record = pin!(client.read_audit_log(index, 1)).try_next().await?;
        let written_at = record.and_then(|record| timestamp(&record.wall_time?));
        Ok(written_at.is_some_and(|at| at < time))
    };
    let mut earlier = 0;
    let mut later = 1;
    while is_earlier(later).await? {
        earlier = later;
        later *= 2;
    }
    while later - earlier > 1 {
        let middle = earlier.midpoint(later);
        if is_earlier(middle).await? {
            earlier = middle;
        } else {
            later = middle;
        }
    }
    Ok(later)
}

pub fn timestamp(at: &prost_types::Timestamp) -> Option<Timestamp> {
    Timestamp::new(at.seconds, at.nanos).ok()
}
