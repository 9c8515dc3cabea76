//! `billingctl cluster ...`: the state of the nodes, and the operator's switches for charges.

use std::collections::BTreeSet;

use billing_client::Client;
use billing_proto::v1::InvoiceStatus;
use billing_types::limits::ALL_PROVIDERS;
use futures::{StreamExt, future::join_all};

use super::{
    access, backup, certificates,
    context::{Context, list_request},
    members, rehearsal_check, setup,
};
use crate::{
    args::{Cluster as Verb, Global, PauseProvider},
    cluster::Cluster,
    failure::{Exit, Problem},
    old_release::{OldRelease, is_release_in_use},
    output::{
        Card,
        json::object,
        node::{Node, agree_on_leader, ledger_lines, most_current, problems},
    },
    survey::Survey,
};

/// Runs a `cluster` subcommand. `pause-provider` refuses a provider that no charge has used, unless
/// `--force` is given.
pub async fn run(mut context: Context<'_, '_>, verb: Verb) -> Result<Exit, Problem> {
    match verb {
        Verb::Status => status(context).await,
        Verb::Members => members::members(context).await,
        Verb::Add(add) => members::add(context, add).await,
        Verb::Promote(promote) => members::promote(context, promote).await,
        Verb::Remove(remove) => members::remove(context, remove).await,
        Verb::TransferLeader { node_id } => members::transfer_leader(context, node_id).await,
        Verb::Snapshot { nodes, patience } => backup::snapshot(context, nodes, patience).await,
        Verb::Backup(backup) => backup::backup(context, backup).await,
        Verb::Verify { file } => backup::verify(context, &file),
        Verb::Restore(restore) => backup::restore(context, restore).await,
        Verb::Setup(arguments) => setup::run(context, &arguments),
        Verb::CheckRehearsal { ledger_id } => rehearsal_check::run(context, &ledger_id).await,
        Verb::InitTls(init) => certificates::init_tls(context, &init),
        Verb::IssueCert(issue) => certificates::issue_cert(context, &issue),
        Verb::FetchAccess { dir } => access::fetch(context, &dir).await,
        Verb::AllowCharges { evidence } => {
            context
                .cluster
                .client()
                .await?
                .allow_charges(&evidence)
                .await?;
            context.print(switched(None, "allowed"))
        }
        Verb::LiftStop { evidence } => {
            let client = context.cluster.client().await?;
            if client.ledger(false).await?.replaced_by.is_none() {
                let what = "this cluster has not stopped, so nothing was changed";
                return Err(Problem::failed(what, "billingctl doctor"));
            }
            client.lift_stop(&evidence).await?;
            context.say(
                "next: this cluster lacks the other one's charges and changes, so follow \
                 `billingctl cluster allow-charges --help`",
            );
            context.print(switched(None, "not allowed"))
        }
        Verb::PauseCharges { reason } => {
            let client = context.cluster.client().await?;
            client.pause_charges(true, &reason.reason).await?;
            context.print(switched(None, "paused"))
        }
        Verb::ResumeCharges { reason } => {
            let client = context.cluster.client().await?;
            client.pause_charges(false, &reason.reason).await?;
            let mut paused = paused_providers(&mut context).await;
            paused.retain(|provider| provider != ALL_PROVIDERS);
            if !paused.is_empty() {
                context.say(&format!("still paused by name: {}", paused.join(", ")));
            }
            context.print(switched(None, "allowed"))
        }
        Verb::PauseProvider(PauseProvider {
            provider,
            reason,
            force,
        }) => {
            let client = context.cluster.client().await?;
            if !force {
                refuse_unused(&client, &provider).await?;
            }
            client
                .pause_provider(&provider, true, &reason.reason)
                .await?;
            context.print(switched(Some(provider), "paused"))
        }
        Verb::ResumeProvider { provider, reason } => {
            let client = context.cluster.client().await?;
            client
                .pause_provider(&provider, false, &reason.reason)
                .await?;
            let paused = paused_providers(&mut context).await;
            if paused.iter().any(|paused| paused == ALL_PROVIDERS) {
                context.say("charges are still paused at every provider: billingctl cluster resume-charges --reason TEXT");
            }
            context.print(switched(Some(provider), "allowed"))
        }
    }
}

/// The new state of a switch. `provider`: None for the switch of all charges.
fn switched(provider: Option<String>, charges: &'static str) -> Card {
    let name = provider.clone().unwrap_or_default();
    Card {
        lines: vec![("provider", name.clone()), ("charges", charges.to_owned())],
        name,
        json: match provider {
            Some(provider) => object! { provider, charges },
            None => object! { charges },
        },
    }
}

/// The providers that are still paused after a change. The change has succeeded even if they cannot
/// be read.
async fn paused_providers(context: &mut Context<'_, '_>) -> Vec<String> {
    match context.cluster.status().await {
        Ok(status) => status.paused_providers,
        Err(_) => {
            context.say("see whether other charges are still paused: billingctl cluster status");
            Vec::new()
        }
    }
}

/// A misspelt name would pause nothing, and the operator would believe that the charges have
/// stopped.
async fn refuse_unused(client: &Client, provider: &str) -> Result<(), Problem> {
    let mut charged = Box::pin(client.find_invoices("", provider));
    if charged.next().await.transpose()?.is_some() {
        return Ok(());
    }
    let report = client.collection_report(false).await?;
    if report.providers.iter().any(|own| own.provider == provider) {
        return Ok(());
    }
    let names: Vec<String> = providers_in_use(client).await?.into_iter().collect();
    let names = match names.as_slice() {
        [] => String::new(),
        names => format!("providers with an open charge: {}; ", names.join(", ")),
    };
    Err(Problem::refused(
        format!("no charge ever used provider {provider}"),
        format!(
            "{names}to stop every provider: billingctl cluster pause-charges --reason TEXT; to pause this name all the same, add --force"
        ),
    ))
}

/// The providers of open attempts, from the first page of each status. The cluster does not list
/// the providers of attempts that have ended.
async fn providers_in_use(client: &Client) -> Result<BTreeSet<String>, Problem> {
    let mut names = BTreeSet::new();
    for status in [
        InvoiceStatus::Charging,
        InvoiceStatus::InDoubt,
        InvoiceStatus::Waiting,
        InvoiceStatus::Review,
    ] {
        let page = client.list_invoices(list_request(status, false)).await?;
        let attempts = page
            .invoices
            .into_iter()
            .filter_map(|state| state.open_attempt);
        names.extend(attempts.filter_map(|attempt| Some(attempt.terms?.provider)));
    }
    Ok(names)
}

async fn status(mut context: Context<'_, '_>) -> Result<Exit, Problem> {
    let cluster = context.cluster;
    cluster.configured_client()?;
    // All at the same time, so that an endpoint that hangs does not delay the others.
    let nodes = cluster.endpoints().iter().map(|endpoint| async move {
        Node {
            endpoint: endpoint.clone(),
            answer: cluster.status_of(endpoint).await,
        }
    });
    let nodes = join_all(nodes).await;
    let mut lines = ledger_lines(&nodes);
    let healthy = agree_on_leader(&nodes);
    let ledger_name = ledger_name(&context, &nodes).await.unwrap_or_default();
    if !lines.is_empty() {
        lines.insert(1, ("ledger name", ledger_name.clone()));
    }
    let is_served = is_release_in_use(nodes.iter().flat_map(|node| &node.answer));
    let needing_person = if healthy && is_served {
        count_needs(&context).await
    } else {
        None
    };
    let mut problems = problems(&nodes, needing_person);
    if !is_served
        && most_current(&nodes).is_some()
        && let Some(old) = OldRelease::of(&Survey::take(cluster, &context.env).await)
    {
        problems.insert(0, format!("{}: {}", old.said, old.next));
    }
    let unreachable = nodes.iter().all(|node| node.answer.is_err());
    let summary = object! { ledger_name, problems: problems.clone() };
    context
        .printer()
        .report("nodes", nodes, "", &lines, summary)?;
    for problem in &problems {
        context.say(&format!("! {problem}"));
    }
    if unreachable && let Some(next) = cluster.advice() {
        context.say(&format!("next: {next}"));
    }
    Ok(if healthy { Exit::Done } else { Exit::Failed })
}

/// Returns the name that clients set to stay with this ledger, or None if no node says. Asks only
/// the node whose ledger the report shows, because another one may hang.
async fn ledger_name(context: &Context<'_, '_>, nodes: &[Node]) -> Option<String> {
    let (endpoint, _) = most_current(nodes)?;
    let options = Global {
        endpoints: vec![endpoint.to_owned()],
        ..context.options.clone()
    };
    let node = Cluster::for_diagnosis(&options, context.env.clone()).ok()?;
    let client = node.configured_client().ok()?;
    Some(client.ledger(true).await.ok()?.ledger_name)
}

/// Returns how many invoices need a person, or None if the cluster does not say.
async fn count_needs(context: &Context<'_, '_>) -> Option<u64> {
    let client = context.cluster.client().await.ok()?;
    let report = client.collection_report(true).await.ok()?;
    Some(
        billing_explain::collection::needs(&report)
            .map(|group| group.count)
            .sum(),
    )
}
