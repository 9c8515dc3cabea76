//! `billingctl cluster members|add|promote|remove|transfer-leader`. The cluster decides whether a
//! change of its membership is safe.

use std::time::Duration;

use billing_proto::Failure;

use super::{context::Context, signals::Signals};
use crate::{
    args::{Add, Promote, Remove},
    failure::{Exit, Problem},
    members::{changed, print_members, strength, voters_without},
    output::{Card, json::object},
    survey::Survey,
};

/// How often `cluster add --wait` reads how far the new node has come.
const READ_EVERY: Duration = Duration::from_millis(500);

/// A lost answer to a change of the membership is an unknown outcome, which the list of members
/// shows.
fn unknown_to_members(failure: Failure) -> Problem {
    let next = "see what became of it before repeating: billingctl cluster members";
    Problem::from(failure).if_unknown(next)
}

/// Asks every member for its status, and prints them. Warns if no leader answers.
pub async fn members(mut context: Context<'_, '_>) -> Result<Exit, Problem> {
    let survey = read(&context).await?;
    print_members(&mut context.printer(), &survey)?;
    if survey.leader().is_none() {
        context.say("! no leader answers: this is what the node knows that has applied most");
    }
    Ok(Exit::Done)
}

async fn read(context: &Context<'_, '_>) -> Result<Survey, Problem> {
    let survey = Survey::take(context.cluster, &context.env).await;
    match survey.best() {
        Some(_) => Ok(survey),
        None => Err(context.cluster.no_node_answers().await),
    }
}

/// Adds a learner. With `--wait`, waits until it has copied the log as it is now.
pub async fn add(mut context: Context<'_, '_>, add: Add) -> Result<Exit, Problem> {
    let Add {
        node_id,
        client_address,
        raft_address,
        wait,
    } = add;
    let client = context.cluster.client().await?;
    let last_log_index = client
        .add_learner(node_id, &client_address, &raft_address)
        .await
        .map_err(unknown_to_members)?;
    if wait {
        wait_until_copied(&mut context, node_id, last_log_index).await?;
    }
    let (state, next) = if wait {
        (
            format!("learner, has caught up with entry {last_log_index}"),
            format!(
                "next: billingctl cluster promote {node_id}, with --replaces ID to swap it for a voter"
            ),
        )
    } else {
        (
            format!("learner, has to reach entry {last_log_index}"),
            format!(
                "next: start it, and see its lag shrink: billingctl cluster members; then promote {node_id}"
            ),
        )
    };
    context.print(Card {
        lines: vec![("node", node_id.to_string()), ("is", state)],
        name: node_id.to_string(),
        json: object! { node_id, last_log_index, caught_up: wait },
    })?;
    context.say(&next);
    Ok(Exit::Done)
}

/// Waits until the leader knows that the new node's log has reached `target`.
async fn wait_until_copied(
    context: &mut Context<'_, '_>,
    node_id: u64,
    target: u64,
) -> Result<(), Problem> {
    let mut signals = Signals::listen()?;
    let cluster = context.cluster;
    let clock = context.env.clock.clone();
    let mut progress = context.progress(Some(target));
    let stopped = || {
        Problem::failed(
            format!("stopped waiting; node {node_id} stays a learner and goes on copying"),
            "see how far it is: billingctl cluster members",
        )
    };
    loop {
        let status = tokio::select! {
            biased;
            _ = signals.next() => return Err(stopped()),
            // The node is added: a failed read must not look as if it were not.
            status = cluster.status() => status.map_err(|problem| Problem::failed(
                format!("node {node_id} was added, and its progress cannot be read: {}", problem.what()),
                "see how far it is: billingctl cluster members",
            ))?,
        };
        let Some(member) = status
            .members
            .iter()
            .find(|member| member.node_id == node_id)
        else {
            return Err(Problem::failed(
                format!("node {node_id} was added and is no member any more"),
                "another operator has removed it",
            ));
        };
        let reached = member.matched_index;
        if reached >= target {
            progress.finish();
            return Ok(());
        }
        let text = format!("node {node_id} has {reached} of {target} entries");
        progress.update(reached, &text);
        tokio::select! {
            biased;
            _ = signals.next() => return Err(stopped()),
            () = clock.sleep(READ_EVERY) => {}
        }
    }
}

/// Makes a learner a voter. If it replaces one, asks first on a terminal, unless `--yes` is given.
pub async fn promote(mut context: Context<'_, '_>, promote: Promote) -> Result<Exit, Problem> {
    let Promote {
        node_id,
        replaces,
        consent,
    } = promote;
    if let Some(replaced) = replaces
        && !consent.yes
    {
        let voters = read(&context).await?.voters().len() as u64;
        confirm_removal(&mut context, replaced, voters)?;
    }
    let client = context.cluster.client().await?;
    let promoted = client
        .promote_member(node_id, replaces, consent.allow_even)
        .await;
    context.print(changed(promoted.map_err(unknown_to_members)?))
}

/// Removes a member. Asks first on a terminal, unless `--yes` is given.
pub async fn remove(mut context: Context<'_, '_>, remove: Remove) -> Result<Exit, Problem> {
    let Remove { node_id, consent } = remove;
    // The cluster refuses to remove a node that is no member: no question is needed.
    if !consent.yes
        && let Some(voters) = voters_without(&read(&context).await?, node_id)
    {
        confirm_removal(&mut context, node_id, voters)?;
    }
    let client = context.cluster.client().await?;
    let removed = client.remove_member(node_id, consent.allow_even).await;
    context.print(changed(removed.map_err(unknown_to_members)?))
}

fn confirm_removal(
    context: &mut Context<'_, '_>,
    node_id: u64,
    voters_left: u64,
) -> Result<(), Problem> {
    context.confirm(&format!(
        "node {node_id} leaves for ever, its id is never used again; then: {}",
        strength(voters_left)
    ))
}

pub async fn transfer_leader(
    mut context: Context<'_, '_>,
    node_id: Option<u64>,
) -> Result<Exit, Problem> {
    let client = context.cluster.client().await?;
    let transferred = client.transfer_leader(node_id).await;
    let leader_id = transferred.map_err(unknown_to_members)?;
    context.print(Card {
        lines: vec![("leader", leader_id.to_string())],
        name: leader_id.to_string(),
        json: object! { leader_id },
    })
}
