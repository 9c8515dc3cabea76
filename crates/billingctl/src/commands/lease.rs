//! `billingctl lease ...`

use std::collections::BTreeMap;

use billing_client::{AcquireOptions, Client, FencingToken};
use billing_proto::{Failure, v1};
use futures::{StreamExt, stream};

use super::{
    context::{Context, page_size},
    hold::{self, default_holder},
    lease_wait::{Wait, refused},
    watch,
};
use crate::{
    args::{Acquire, Lease as Verb},
    failure::{Exit, Problem},
    output::lease::{self, ListedLease},
};

pub async fn run(mut context: Context<'_, '_>, verb: Verb) -> Result<Exit, Problem> {
    match verb {
        Verb::Acquire(acquire) if acquire.command.is_empty() => {
            self::acquire(context, acquire).await
        }
        Verb::Acquire(acquire) => hold::run(context, acquire).await,
        Verb::Watch(watch) => watch::run(context, watch).await,
        Verb::Release { invoice_id, token } => {
            let client = context.cluster.client().await?;
            let token = FencingToken(token.token);
            let was_current = client.release_lease(&invoice_id, token).await?;
            context.print(lease::released(invoice_id, was_current))
        }
        Verb::Renew {
            invoice_id,
            token,
            ttl,
        } => {
            let client = context.cluster.client().await?;
            let token = FencingToken(token.token);
            let renewed = client.renew_lease(&invoice_id, token, ttl).await?;
            context.print(lease::granted(renewed, None))
        }
        Verb::Get { invoice_id, read } => {
            let client = context.cluster.client().await?;
            let found = client.get_lease(&invoice_id, read.stale).await?;
            context.print(lease::lease_of(invoice_id, found))
        }
        Verb::List {
            holder,
            limit,
            read,
        } => {
            let limit = context.limit(&limit);
            let client = context.cluster.client().await?;
            let leases = client.leases(v1::ListLeasesRequest {
                holder: holder.unwrap_or_default(),
                page_size: page_size(limit),
                page_token: String::new(),
                stale_ok: read.stale,
            });
            let leases = leases
                .chunks(page_size(limit) as usize)
                .then(|page| with_ages(&client, page, read.stale))
                .flat_map(stream::iter);
            let empty = "no lease stands.";
            context.list("leases", empty, limit, leases).await
        }
        Verb::ForceRelease { invoice_id, reason } => {
            let client = context.cluster.client().await?;
            let answer = client.force_release(&invoice_id, &reason.reason).await?;
            context.print(lease::force_released(invoice_id, answer))
        }
    }
}

/// Adds its age to each lease of a page.
async fn with_ages(
    client: &Client,
    page: Vec<Result<v1::Lease, Failure>>,
    stale_ok: bool,
) -> Vec<Result<ListedLease, Failure>> {
    let ids: Vec<_> = page
        .iter()
        .flatten()
        .map(|lease| lease.invoice_id.clone())
        .collect();
    let mut ages_ms = BTreeMap::new();
    if !ids.is_empty() {
        match client.lease_ages(ids, stale_ok).await {
            Ok(ages) => ages_ms.extend(ages.iter().map(|age| (age.token, age.age_ms))),
            Err(failure) => return vec![Err(failure)],
        }
    }
    let listed = |lease: v1::Lease| ListedLease {
        age_ms: ages_ms.get(&lease.token).copied(),
        lease,
    };
    page.into_iter().map(|lease| lease.map(listed)).collect()
}

async fn acquire(mut context: Context<'_, '_>, acquire: Acquire) -> Result<Exit, Problem> {
    let holder = acquire.holder.clone().unwrap_or_else(default_holder);
    let cluster = context.cluster;
    let id = &acquire.invoice_id;
    let wait = Wait::begin(&context.env, &acquire);
    let client = wait.for_node(&mut context).await?;
    let waiting = wait.in_turns(&mut context, async |turn| {
        let options = AcquireOptions::wait(turn).ttl(acquire.ttl);
        client.acquire(id, &holder, options).await
    });
    let guard = match waiting.await {
        Ok(guard) => guard,
        Err(Failure::Rejected(rejection)) => {
            return Err(refused(&mut context, rejection, &acquire));
        }
        Err(failure) => return Err(cluster.unanswered_acquire(id, failure).await),
    };
    let lease = v1::Lease {
        invoice_id: guard.invoice_id().to_owned(),
        token: guard.token().0,
        holder: guard.holder().to_owned(),
        session_id: guard.session_id().as_bytes().to_vec(),
        // The time that the holder can rely on: a little less than the cluster waits.
        expires_in_ms: u64::try_from(guard.remaining().as_millis()).unwrap_or(u64::MAX),
    };
    let open_attempt = guard.open_attempt().cloned();
    if let Some(attempt) = &open_attempt {
        context.say(&lease::open_attempt_warning(id, attempt));
    }
    // The lease now belongs to the reader of its token: dropping the guard must not release it.
    guard.settled();
    context.print(lease::granted(lease, open_attempt))
}
