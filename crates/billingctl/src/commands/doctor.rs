//! `billingctl doctor`: asks every node, and prints the checks that `doctor/` makes of the answers.

use billing_proto::v1::{self, InvoiceStatus};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};

use super::context::{Context, PAGE_ROWS};
use crate::{
    args::Format,
    cluster::Cluster,
    doctor::{FailedInvoices, Level, Reviews, examine, summary, summary_lines, table},
    failure::{Exit, Problem, one_line},
    output::node::invoices_in,
    survey::Survey,
};

/// Keeps `doctor` quick in a ledger with very many FAILED invoices.
const FAILED_READ_MAX: usize = 100_000;

pub async fn run(mut context: Context<'_, '_>) -> Result<Exit, Problem> {
    let survey = Survey::take(&context.cluster, &context.env).await;
    if survey.best().is_none() {
        return Err(context.cluster.no_node_answers().await);
    }
    let (reviews, failed_invoices) = tokio::join!(
        reviews(&context.cluster, &survey),
        failed_invoices(&context.cluster, &survey)
    );
    let mut checks = examine(&survey, &reviews, &failed_invoices);
    let failed = checks.iter().any(|check| check.level == Level::Fail);
    let (lines, summary) = (summary_lines(&checks), summary(&checks));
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

/// The first page of invoices in REVIEW.
async fn reviews(cluster: &Cluster, survey: &Survey) -> Reviews {
    let invoices = invoices(cluster, survey, InvoiceStatus::Review).await;
    invoices.take(PAGE_ROWS as usize).try_collect().await
}

async fn failed_invoices(cluster: &Cluster, survey: &Survey) -> FailedInvoices {
    let mut failed = FailedInvoices::default();
    let mut invoices = invoices(cluster, survey, InvoiceStatus::Failed)
        .await
        .enumerate();
    while failed.unread.is_none()
        && let Some(read) = invoices.next().await
    {
        match read {
            (FAILED_READ_MAX, _) => failed.unread = Some(format!("more than {FAILED_READ_MAX}")),
            (_, Ok(invoice)) => failed.add(&invoice),
            (_, Err(why)) => failed.unread = Some(why),
        }
    }
    failed
}

/// The invoices with this status. Without a leader, a follower's own state is good enough.
async fn invoices(
    cluster: &Cluster,
    survey: &Survey,
    status: InvoiceStatus,
) -> BoxStream<'static, Result<v1::GetInvoiceResponse, String>> {
    if survey
        .best()
        .is_none_or(|best| invoices_in(status, &best.status) == 0)
    {
        return stream::empty().boxed();
    }
    let request = v1::ListInvoicesRequest {
        status: status.into(),
        page_size: PAGE_ROWS,
        stale_ok: survey.leader().is_none(),
        ..Default::default()
    };
    match cluster.client().await {
        Ok(client) => client
            .invoices(request)
            .map_err(|failure| one_line(&failure))
            .boxed(),
        Err(problem) => stream::iter([Err(problem.what())]).boxed(),
    }
}
