//! `billingctl doctor`: asks every node, and prints the checks that `doctor/` makes of the answers.

use std::{collections::BTreeMap, time::Duration};

use billing_env::{Env, within};
use billing_explain::{charging::Charging, collection};
use billing_proto::v1::{self, InvoiceStatus};
use billing_types::Money;
use futures::{
    StreamExt, TryStreamExt,
    future::join_all,
    stream::{self, BoxStream},
};

use super::access::ask_members;
use super::context::{Context, PAGE_ROWS, list_request};
use crate::{
    args::{Doctor, Format},
    cluster::{self, Cluster},
    doctor::{
        Certificate, Check, Expiries, Level, NAMED_MAX, NO_MAJORITY, Needs, NeedsRead,
        ObjectsToClose, Reviews, TestPayments, access, damage_check, examine_ledger, examine_nodes,
        go_live, replication, summary, table, unmatched_money, workers,
    },
    failure::{Exit, Problem, io_message, one_line},
    old_release::is_release_in_use,
    output::{InvoiceFacts, node::invoices_in},
    survey::Survey,
};

/// Rows that one check reads. Keeps `doctor` quick in a large ledger.
const READ_MAX: usize = 100_000;
/// How long `doctor` waits for a node that is not ready, and its pause before it asks again.
const READY_WAIT_MAX: Duration = Duration::from_secs(1);
const READY_ASK_EVERY: Duration = Duration::from_millis(200);

/// Runs the checks, and prints them. The go-live checks run only with `--go-live`. Exits with 1 if
/// a check fails, and with 2 if no node answers.
pub async fn run(mut context: Context<'_, '_>, args: &Doctor) -> Result<Exit, Problem> {
    let survey = take_survey(context.cluster, &context.env).await;
    if survey.best().is_none() {
        let problem = context.cluster.no_node_answers().await;
        return Err(if context.cluster.may_be_lost() {
            Problem::failed(problem.what(), NO_MAJORITY)
        } else {
            problem
        });
    }
    let cluster = context.cluster;
    let damage = damage(cluster, &survey).await;
    let mut checks = examine_nodes(&survey, &damage);
    // Otherwise the check `version` or `ledger` says why no invoice can be read.
    let is_served = is_release_in_use(survey.statuses());
    if is_served {
        checks.extend(ledger_checks(cluster, &survey, &context.env).await);
    }
    let expiries = expiries(&context, &survey).await;
    checks.extend(expiries.map(|expiries| expiries.check(context.env.clock.wall_ms())));
    checks.extend(access::check(&ask_members(cluster, &survey).await));
    if is_served {
        checks.extend(workers::check(&announced_workers(cluster, &survey).await));
    }
    let replications = replications(cluster, &survey).await;
    checks.extend(replication::checks(&survey, &replications));
    checks.extend(damage_check(&damage));
    if args.go_live {
        let more = go_live_checks(cluster, &survey, &args.totals).await;
        checks.extend(more.unwrap_or_else(|problem| {
            let said = format!("cannot read the ledger: {}", problem.what());
            vec![Check::fail("go-live", said, "repeat")]
        }));
    }
    if let Ok(client) = cluster.client().await
        && let Ok(ledger) = client.ledger(true).await
        && let Some(other) = &ledger.replaced_by
    {
        replication::add_replaced(&mut checks, other);
    }
    let failed = checks.iter().any(|check| check.level == Level::Fail);
    let (lines, summary) = summary(&checks);
    let format = context.options.output;
    let mut printer = context.printer();
    if format == Format::Table {
        printer.plain_rows(&table(&checks))?;
        printer.below(&lines)?;
    } else {
        if format == Format::Name {
            checks.retain(|check| check.level != Level::Ok);
        }
        printer.report("checks", checks, "", &lines, summary)?;
    }
    Ok(if failed { Exit::Refused } else { Exit::Done })
}

/// Reads the invoices that the checks need. Without a leader, a follower's own state is good enough.
async fn ledger_checks(cluster: &Cluster, survey: &Survey, env: &Env) -> Vec<Check> {
    let stale_ok = survey.leader().is_none();
    let (reviews, needs) = tokio::join!(reviews(cluster, survey), needs(cluster, stale_ok));
    let looked_up = looked_up(cluster, survey).await;
    let mut checks = examine_ledger(survey, &reviews, &needs, looked_up);
    let (test_payments, objects) = tokio::join!(
        test_payments(cluster, stale_ok),
        objects_to_close(cluster, stale_ok, env.clock.wall_ms())
    );
    checks.extend([test_payments.check(), objects.check()]);
    // A node has no report while it indexes its archive.
    if let Ok(client) = cluster.client().await
        && let Ok(report) = client.report(0, stale_ok).await
    {
        checks.extend(unmatched_money(&report));
    }
    checks
}

/// A node that is not ready checks that again only every 200 ms. So just after a start or an
/// election it may already work, and still report the old reason.
async fn take_survey(cluster: &Cluster, env: &Env) -> Survey {
    let mut survey = Survey::take(cluster, env).await;
    let deadline = env.clock.monotonic() + READY_WAIT_MAX;
    while survey.leader().is_some()
        && survey
            .answers()
            .any(|(_, answer)| !answer.status.not_ready.is_empty())
        && env.clock.monotonic() < deadline
    {
        env.clock.sleep(READY_ASK_EVERY).await;
        survey = Survey::take(cluster, env).await;
    }
    survey
}

/// Reads with a quorum: an old answer must not start a run. The *trial* is an invoice that billingd
/// has charged with real money. `books` are the totals that the operator expects, from their own
/// accounts.
async fn go_live_checks(
    cluster: &Cluster,
    survey: &Survey,
    books: &[Money],
) -> Result<Vec<Check>, Problem> {
    let client = cluster.client().await?;
    let ledger = client.ledger(false).await?;
    let report = client.report(0, false).await?;
    // Own charges are neither live nor test attempts.
    let may_have_trial = ledger.live || !ledger.has_test_attempts;
    let mut trial = None;
    let mut paid = invoices(cluster, survey, InvoiceStatus::Paid)
        .await
        .take(if may_have_trial { READ_MAX } else { 0 });
    while trial.is_none()
        && let Some(invoice) = paid.next().await
    {
        trial = go_live::trial_of(&invoice.map_err(|why| Problem::failed(why, ""))?);
    }
    Ok(vec![
        go_live::security(client.tls().is_some()),
        go_live::machines(&survey.members()),
        go_live::test_money(&ledger, &report),
        trial.unwrap_or_else(go_live::no_trial),
        go_live::total(&report, books),
    ])
}

/// None without TLS. The check `reach` reports the nodes that did not answer.
async fn expiries(context: &Context<'_, '_>, survey: &Survey) -> Option<Expiries> {
    let env = &context.env;
    let timeout = context.options.timeout;
    let tls = context.cluster.configured_client().ok()?.tls()?;
    let nodes = survey.answers().map(async |(asked, answer)| {
        let read = tls.node_certificate_expires_unix(env, &asked.address);
        let expires = match within(&*env.clock, timeout, read).await {
            Some(read) => read.map_err(|error| io_message(&error)),
            None => Err("no answer in time".to_owned()),
        };
        (Certificate::Node(answer.status.node_id), expires)
    });
    let mut all = join_all(nodes).await;
    let own = tls.certificate_expires_unix();
    all.extend(own.map(|expires| (Certificate::Own, Ok(expires))));
    all.push((Certificate::Authority, Ok(tls.authority_expires_unix())));
    Some(Expiries(all))
}

/// Asks each node which damage it has found in its stored data. Returns the answers by node id, and
/// leaves out a node whose call fails.
async fn damage(cluster: &Cluster, survey: &Survey) -> Vec<(u64, v1::GetDamageResponse)> {
    let answers = survey
        .answers()
        .map(|(asked, answer)| (answer.status.node_id, &asked.address))
        .collect::<BTreeMap<_, _>>()
        .into_iter()
        .map(async |(node, address)| {
            let damage = cluster.configured_client().ok()?.damage_of(address).await;
            Some((node, damage.ok()?))
        });
    join_all(answers).await.into_iter().flatten().collect()
}

/// Asks each address for its node's cluster, and the leader for the lag of the standbys. Leaves out
/// a node whose call fails.
async fn replications(cluster: &Cluster, survey: &Survey) -> replication::Answers {
    let answers = survey.answers().map(async |(asked, _)| {
        let client = cluster.configured_client().ok()?;
        let answer = client.replication_of(&asked.address).await.ok()?;
        Some((asked.address.clone(), answer))
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// Asks each node for the workers that have announced themselves to it.
async fn announced_workers(cluster: &Cluster, survey: &Survey) -> workers::Answers {
    let answers = survey.answers().map(async |(asked, answer)| {
        let client = cluster.configured_client().ok()?;
        let workers = client.workers_of(&asked.address).await;
        Some((
            answer.status.node_id,
            workers.map_err(|failure| one_line(&failure)),
        ))
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// The first page of invoices in REVIEW.
async fn reviews(cluster: &Cluster, survey: &Survey) -> Reviews {
    let invoices = invoices(cluster, survey, InvoiceStatus::Review).await;
    invoices.take(PAGE_ROWS as usize).try_collect().await
}

/// Counts the IN_DOUBT invoices that wait for their application's look-up. One that is not read
/// counts as any other in doubt.
async fn looked_up(cluster: &Cluster, survey: &Survey) -> u64 {
    let invoices = invoices(cluster, survey, InvoiceStatus::InDoubt).await;
    let count = |count, invoice: Result<InvoiceFacts, _>| async move {
        count + u64::from(invoice.is_ok_and(|invoice| invoice.awaits_look_up()))
    };
    invoices.take(READ_MAX).fold(0, count).await
}

/// Reads the report's groups that need a person, and the invoices that they name.
async fn needs(cluster: &Cluster, stale_ok: bool) -> NeedsRead {
    let read = async {
        let client = cluster.client().await?;
        let report = client.collection_report(stale_ok).await?;
        let groups: Vec<_> = collection::needs(&report).cloned().collect();
        let ids: Vec<_> = groups
            .iter()
            .flat_map(|group| &group.oldest_invoice_ids)
            .map(String::as_str)
            .collect();
        let examples = client.get_balances(&ids, stale_ok).await?;
        let examples = examples.into_iter().flatten().map(Into::into).collect();
        let findings = collection::findings_without_invoice(&report);
        Ok::<_, Problem>(Needs {
            groups,
            examples,
            findings,
            charging: Charging::new(&report, 0),
        })
    };
    read.await.map_err(Problem::what)
}

async fn test_payments(cluster: &Cluster, stale_ok: bool) -> TestPayments {
    let mut found = TestPayments::default();
    let read = async {
        let client = cluster.client().await?;
        let ledger = client.ledger(stale_ok).await?;
        if !ledger.live || !ledger.has_test_attempts {
            return Ok(());
        }
        for currency in client.report(0, stale_ok).await?.currencies {
            let group = v1::ReportGroup::CollectedInTest;
            let count: u64 = currency
                .totals
                .iter()
                .filter(|total| total.group() == group)
                .map(|total| total.count)
                .sum();
            found.count += count;
            let mut request = v1::ListGroupRequest {
                currency: currency.currency,
                stale_ok,
                ..Default::default()
            };
            request.set_group(group);
            request.page_size = NAMED_MAX as u32;
            let wanted = found.count.min(NAMED_MAX as u64) as usize;
            while count > 0 && found.named.len() < wanted {
                let page = client.list_group(request.clone()).await?;
                let states = page.invoices.into_iter().map(InvoiceFacts::from);
                found.named.extend(states.filter_map(|state| {
                    let payment = state.receipts().find(|entry| entry.test)?;
                    Some((state.invoice_id().to_owned(), payment.id.to_string()))
                }));
                if page.next_page_token.is_empty() {
                    break;
                }
                request.page_token = page.next_page_token;
            }
        }
        Ok::<_, Problem>(())
    };
    found.unread = read.await.err().map(Problem::what);
    found.named.truncate(NAMED_MAX);
    found
}

async fn objects_to_close(cluster: &Cluster, stale_ok: bool, now_ms: u64) -> ObjectsToClose {
    let mut found = ObjectsToClose::default();
    let read = async {
        let client = cluster.client().await?;
        if stale_ok {
            return Err(Problem::failed("no leader answers", ""));
        }
        let mut objects = Box::pin(client.objects_to_close(None).take(READ_MAX));
        while let Some(object) = objects.try_next().await? {
            found.count += 1;
            if found.waited_ms.len() < NAMED_MAX {
                let newest = client.get_newest_invoice_history(&object.invoice_id, 1, false);
                let changed = newest.await?.pop().and_then(|record| record.wall_time);
                let changed_ms = changed.map_or(0, |at| at.seconds.unsigned_abs() * 1_000);
                found
                    .waited_ms
                    .push((object, now_ms.saturating_sub(changed_ms)));
            }
        }
        Ok(())
    };
    found.unread = read.await.err().map(Problem::what);
    found
}

/// The invoices with this status. Without a leader, a follower's own state is good enough.
async fn invoices(
    cluster: &Cluster,
    survey: &Survey,
    status: InvoiceStatus,
) -> BoxStream<'static, Result<InvoiceFacts, String>> {
    if survey
        .best()
        .is_none_or(|best| invoices_in(status, &best.status) == 0)
    {
        return stream::empty().boxed();
    }
    let request = list_request(status, survey.leader().is_none());
    match cluster.client().await {
        Ok(client) => cluster::invoices(&client, request)
            .map_err(|failure| one_line(&failure))
            .boxed(),
        Err(problem) => stream::iter([Err(problem.what())]).boxed(),
    }
}
