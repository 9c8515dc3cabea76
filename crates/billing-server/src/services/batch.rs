//! AcquireLeases, RenewLeases and ReleaseLeases: many items in one command. Decides into how many
//! commands a request is split. An item that cannot be read is refused by itself, and no item
//! depends on another.

use billing_core::{
    AcquireLease, Actor, Command, FencingToken, OutOfBounds, ReleaseLease, RenewLease, Reply,
    SessionId,
};
use billing_proto::{Failure, request, status, v1};
use futures::future::join_all;
use serde::Serialize;
use tonic::{Code, Status};

use super::abandoned::DrawnIds;
use super::backend::{Backend, merge, separate};
use super::caller::{CLIENT, Caller};
use super::commands::LedgerRequest;
use super::failures::out_of_bounds;
use super::{expired, time_left, tokens};
use crate::node::BATCH_BYTES_MAX;

/// Bytes of a command beside its actor and its items: its kind and the number of items.
const FRAME_BYTES: usize = 16;

/// Answers AcquireLeases with a lease or an error for each item, in order.
pub async fn acquire(
    backend: &Backend,
    caller: &Caller,
    mut request: v1::AcquireLeasesRequest,
) -> Result<v1::AcquireLeasesResponse, Status> {
    use v1::acquire_leases_response::{Item, item::Result::Error, item::Result::Granted};
    let actor = caller.actor(common_holder(&request.items));
    let drawn = draw_ids(backend, caller, &mut request.items);
    let drawn = DrawnIds::new(backend.node.clone(), actor.clone(), drawn);
    let read = |item: &_| {
        let mut acquire = request::acquire_lease(item, || backend.draw_id())?;
        caller.check_invoice(&backend.node, &acquire.invoice)?;
        caller.scope(&mut acquire);
        Ok(acquire)
    };
    let propose = |actor, acquires: Vec<AcquireLease>| backend.acquire_batch(actor, acquires);
    let results = answer_each(backend, &request.items, read, actor, propose).await?;
    let items: Vec<Item> = results
        .map(|result| Item {
            result: Some(result.map_or_else(Error, Granted)),
        })
        .collect();
    drawn.answered(|position| {
        let result = items.get(position).and_then(|item| item.result.as_ref());
        matches!(result, Some(Error(error)) if error.code == Code::Unknown as i32)
    });
    Ok(v1::AcquireLeasesResponse { items })
}

/// Draws an id for each request that has none. Returns the ids with the positions of their
/// requests.
fn draw_ids(
    backend: &Backend,
    caller: &Caller,
    items: &mut [v1::AcquireLeaseRequest],
) -> Vec<(usize, SessionId)> {
    let mut drawn = Vec::new();
    for (position, item) in items.iter_mut().enumerate() {
        if item.session_id.is_empty() && item.request_id.is_empty() {
            let id = caller.session(backend.draw_id());
            item.request_id = id.to_vec();
            drawn.push((position, SessionId::new(id)));
        }
    }
    drawn
}

/// Answers RenewLeases with a result for each item, in order.
pub async fn renew(
    backend: &Backend,
    caller: &Caller,
    request: v1::RenewLeasesRequest,
) -> Result<v1::RenewLeasesResponse, Status> {
    use v1::renew_leases_response::{Item, item::Result::Error, item::Result::Renewed};
    let granted = tokens_granted(backend, request.items.iter().map(|item| item.token)).await?;
    let read = |item: &_| {
        let renew = RenewLease::try_from(item)?;
        tokens::check(renew.token, granted)?;
        caller.check_lease(&backend.node, &renew.invoice, renew.token)?;
        Ok(renew)
    };
    let propose = |actor, renewals: Vec<RenewLease>| async move {
        let mut replies = backend
            .propose_batch(actor, renewals.len(), Command::RenewLeases(renewals))
            .await;
        // Together, so that a follower asks its leader once.
        let mut ended = Vec::new();
        for reply in &mut replies {
            if expired::is_ended(reply) {
                ended.push(expired::name_expiry(&backend.node, reply));
            }
        }
        join_all(ended).await;
        replies
    };
    let results = answer_each(backend, &request.items, read, caller.actor(CLIENT), propose).await?;
    let items = results.map(|result| Item {
        result: Some(result.map_or_else(Error, Renewed)),
    });
    Ok(v1::RenewLeasesResponse {
        items: items.collect(),
    })
}

/// Answers ReleaseLeases with a result for each item, in order.
pub async fn release(
    backend: &Backend,
    caller: &Caller,
    request: v1::ReleaseLeasesRequest,
) -> Result<v1::ReleaseLeasesResponse, Status> {
    use v1::release_leases_response::{Item, item::Result::Error, item::Result::Released};
    let granted = tokens_granted(backend, request.items.iter().map(|item| item.token)).await?;
    let read = |item: &v1::ReleaseLeaseRequest| {
        let mut release = ReleaseLease::try_from(item)?;
        caller.scope(&mut release);
        if let ReleaseLease::ByToken { invoice, token } = &release {
            tokens::check(*token, granted)?;
            caller.check_lease(&backend.node, invoice, *token)?;
        }
        Ok(release)
    };
    let propose = |actor, releases: Vec<ReleaseLease>| {
        backend.propose_batch(actor, releases.len(), Command::ReleaseLeases(releases))
    };
    let results = answer_each(backend, &request.items, read, caller.actor(CLIENT), propose).await?;
    let items = results.map(|result| Item {
        result: Some(result.map_or_else(Error, Released)),
    });
    Ok(v1::ReleaseLeasesResponse {
        items: items.collect(),
    })
}

/// The highest of these tokens if the cluster has granted it, and otherwise the newest token.
async fn tokens_granted(
    backend: &Backend,
    tokens: impl Iterator<Item = u64>,
) -> Result<FencingToken, Status> {
    let highest = FencingToken(tokens.max().unwrap_or(0));
    backend.tokens_granted(highest).await.map_err(Status::from)
}

/// The audit log records one caller for a command: the holder if all items name the same one.
fn common_holder(items: &[v1::AcquireLeaseRequest]) -> &str {
    let mut holders = items.iter().map(LedgerRequest::caller_name);
    match holders.next() {
        Some(first) if holders.all(|other| other == first) => first,
        _ => CLIENT,
    }
}

/// Proposes the readable items in as few commands as hold them, and returns the response or the
/// error of each item, in order.
async fn answer_each<R, Item, Proposed>(
    backend: &Backend,
    items: &[R],
    read: impl Fn(&R) -> Result<Item, OutOfBounds>,
    actor: Actor,
    propose: impl Fn(Actor, Vec<Item>) -> Proposed,
) -> Result<impl Iterator<Item = Result<R::Response, v1::ItemError>>, Status>
where
    R: LedgerRequest,
    Item: Serialize,
    Proposed: Future<Output = Vec<Result<Reply, Failure>>>,
{
    request::items(items.len()).map_err(out_of_bounds)?;
    let (readable, unreadable) = separate(items.iter().map(read));
    // All commands are queued, in order, before the first answer is awaited.
    let commands = split(readable, bytes_for_items(&actor));
    let proposed = commands
        .into_iter()
        .map(|items| propose(actor.clone(), items));
    let called_at = backend.node.now();
    let mut replies: Vec<_> = join_all(proposed).await.into_iter().flatten().collect();
    time_left::check_grants(&backend.node, called_at, &mut replies).await;
    let mut results = Vec::with_capacity(items.len());
    for reply in merge(unreadable, replies.into_iter()) {
        let response = reply.and_then(|reply| R::response(reply).map_err(Failure::Unknown));
        results.push(response.map_err(|failure| status::item_error(&failure)));
    }
    Ok(results.into_iter())
}

fn bytes_for_items(actor: &Actor) -> usize {
    BATCH_BYTES_MAX.saturating_sub(packed_size(actor) + FRAME_BYTES)
}

fn packed_size(value: &impl Serialize) -> usize {
    // An item that cannot be measured gets its own command, whose encoding then fails with the
    // reason.
    postcard::serialized_size(value).unwrap_or(BATCH_BYTES_MAX)
}

/// Splits the items, in order, into as few groups as possible of at most `bytes_max` each.
fn split<Item: Serialize>(items: Vec<Item>, bytes_max: usize) -> Vec<Vec<Item>> {
    let mut groups = Vec::new();
    let mut group = Vec::new();
    let mut bytes = 0;
    for item in items {
        let more = packed_size(&item);
        if bytes + more > bytes_max && !group.is_empty() {
            groups.push(std::mem::take(&mut group));
            bytes = 0;
        }
        bytes += more;
        group.push(item);
    }
    if !group.is_empty() {
        groups.push(group);
    }
    groups
}

#[cfg(test)]
mod tests {
    use billing_core::InvoiceId;

    use super::*;

    fn releases(count: usize, id_bytes: usize) -> Result<Vec<ReleaseLease>, OutOfBounds> {
        let release = |nth: usize| {
            Ok(ReleaseLease::ByToken {
                invoice: InvoiceId::new(&format!("{nth:0id_bytes$}"))?,
                token: FencingToken(u64::MAX),
            })
        };
        (0..count).map(release).collect()
    }

    #[test]
    fn a_request_is_split_into_as_few_commands_as_hold_it() -> Result<(), OutOfBounds> {
        let actor = Actor::new(&"a".repeat(128))?;
        for (id_bytes, commands) in [(20, 1), (128, 3)] {
            let items = releases(request::ITEMS_MAX, id_bytes)?;
            let groups = split(items.clone(), bytes_for_items(&actor));
            assert_eq!(groups.len(), commands, "ids of {id_bytes} bytes");
            assert_eq!(groups.concat(), items, "in order, each once");
            for group in groups {
                let command = (actor.clone(), Command::ReleaseLeases(group));
                let bytes = packed_size(&command);
                assert!(bytes <= BATCH_BYTES_MAX, "{bytes}");
            }
        }
        assert!(split(releases(0, 1)?, bytes_for_items(&actor)).is_empty());
        Ok(())
    }
}
