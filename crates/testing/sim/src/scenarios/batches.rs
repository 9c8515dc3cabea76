//! A client acquires, renews and releases leases in batches, while others compete for leases. Each
//! batch has an item that must have no effect, and the items before and after it must succeed.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use billing_client::{Failure, Rejection, v1};

use super::queue::hold_silently;
use super::raw;
use super::steps::{finish_run, insist, release};
use crate::world::World;

const TTL: Duration = Duration::from_secs(10);
const RENEWED_TTL_MS: u64 = 30_000;
/// Another client holds the lease on this invoice.
const TAKEN: &str = "taken";
const INVOICES: [&str; 3] = ["first", TAKEN, "last"];

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let other_token = hold_silently(world, TAKEN.to_owned(), TTL)?;
    let [first, last] = acquire_all(world)?;
    // The item in the middle has the token of another invoice.
    let tokens = [first, first, last];
    renew_all(world, tokens)?;
    release_all(world, tokens)?;
    release(world, TAKEN, other_token.0)?;
    finish_run(world)
}

/// Returns the tokens of the first and the last invoice.
fn acquire_all(world: &mut World) -> Result<[u64; 2]> {
    let items = INVOICES.map(|invoice| raw::plain_request(world, invoice, TTL, Duration::ZERO));
    let results = insist(world, "acquire a batch", async move |client| {
        client.acquire_leases(items.to_vec()).await
    })?;
    if let [Ok(first), Err(refused), Ok(last)] = &results[..]
        && matches!(refused, Failure::Rejected(Rejection::HeldByOther { .. }))
        && let (Some(first), Some(last)) = (&first.lease, &last.lease)
    {
        return Ok([first.token, last.token]);
    }
    bail!("the batch of acquires got {results:?}")
}

fn renew_all(world: &mut World, tokens: [u64; 3]) -> Result<()> {
    let items: Vec<_> = INVOICES
        .into_iter()
        .zip(tokens)
        .map(|(invoice, token)| v1::RenewLeaseRequest {
            invoice_id: invoice.to_owned(),
            token,
            ttl_ms: RENEWED_TTL_MS,
        })
        .collect();
    let results = insist(world, "renew a batch", async move |client| {
        client.renew_leases(items.clone()).await
    })?;
    let is_extended = |lease: &v1::Lease| Duration::from_millis(lease.expires_in_ms) > TTL;
    ensure!(
        matches!(
            &results[..],
            [Ok(first), Err(Failure::Rejected(_)), Ok(last)]
                if is_extended(first) && is_extended(last)
        ),
        "the batch of renewals got {results:?}"
    );
    Ok(())
}

fn release_all(world: &mut World, tokens: [u64; 3]) -> Result<()> {
    let items: Vec<_> = INVOICES
        .into_iter()
        .zip(tokens)
        .map(|(invoice, token)| v1::ReleaseLeaseRequest {
            invoice_id: invoice.to_owned(),
            token,
            ..Default::default()
        })
        .collect();
    let results = insist(world, "release a batch", async move |client| {
        client.release_leases(items.clone()).await
    })?;
    ensure!(
        matches!(results[..], [Ok(true), Ok(false), Ok(true)]),
        "the batch of releases got {results:?}"
    );
    Ok(())
}
