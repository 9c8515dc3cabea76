//! `billingctl lease watch`: prints grants and ends of leases as they happen, and at the end the
//! command that resumes the watch. When a node fails, the client goes on over another one.

use billing_client::{Client, WatchOptions, Watched};
use billing_proto::v1;
use futures::StreamExt;

use super::{
    context::{Context, PAGE_ROWS},
    signals::Signals,
};
use crate::{
    args::{Format, Watch},
    cluster::Cluster,
    failure::{Exit, Problem},
    output::{Listing, Printer, lease::WatchedLease},
    text::id_argument,
};

/// Prints events until a signal, `--count` or an error ends the watch. With `--list`, prints the
/// current leases first.
pub async fn run(mut context: Context<'_, '_>, watch: Watch) -> Result<Exit, Problem> {
    let mut signals = Signals::listen()?;
    // As for the server, an empty id means all invoices.
    let invoice_id = watch.invoice_id.as_deref().unwrap_or_default();
    // The first index that a later watch needs in order to miss nothing. 0: not known yet.
    let mut next_index = watch.from.unwrap_or(0);
    let ended = {
        // A JSON document would never end, so each row is one.
        let format = match context.options.output {
            Format::Json => Format::Jsonl,
            format => format,
        };
        let cluster = context.cluster;
        let streams = &mut *context.streams;
        let mut printer = Printer::new(streams.stdout, format, streams.stdout_columns);
        let mut listing = printer.listing::<WatchedLease>("events");
        tokio::select! {
            biased;
            _ = signals.next() => Ok(()),
            ended = follow(cluster, &watch, invoice_id, &mut listing, &mut next_index) => ended,
        }
    };
    let invoice = match invoice_id {
        "" => String::new(),
        id => format!(" {}", id_argument(id)),
    };
    let resume = format!("resume with: billingctl lease watch{invoice} --from {next_index}");
    match ended {
        Ok(()) => {
            context.say(match next_index {
                0 => "nothing was seen",
                _ => &resume,
            });
            Ok(Exit::Done)
        }
        // A watch changes nothing, so its outcome is never unknown.
        Err(Problem::Failed(message) | Problem::Unknown(message)) => {
            if next_index > 0 {
                context.say(&resume);
            }
            Err(Problem::failed(message.what, message.next))
        }
        Err(problem) => Err(problem),
    }
}

async fn follow(
    cluster: &Cluster,
    watch: &Watch,
    invoice_id: &str,
    listing: &mut Listing<'_, '_, WatchedLease>,
    next_index: &mut u64,
) -> Result<(), Problem> {
    let client = cluster.client().await?;
    if watch.list {
        *next_index = print_current(&client, invoice_id, listing).await?;
    }
    let options = match invoice_id {
        "" => WatchOptions::all(),
        id => WatchOptions::invoice(id),
    };
    let mut watching = Box::pin(client.watch_leases(options.from(*next_index)));
    let mut events = 0;
    while let Some(watched) = watching.next().await.transpose()? {
        let after = watched.next_index();
        if let Watched::Event(event) = watched {
            listing.row_now(event.into())?;
            events += 1;
        }
        *next_index = after;
        if watch.count.is_some_and(|count| events >= count) {
            return Ok(());
        }
    }
    Ok(())
}

/// Prints the current leases, and returns the index from which on a watch misses no later event.
async fn print_current(
    client: &Client,
    invoice_id: &str,
    listing: &mut Listing<'_, '_, WatchedLease>,
) -> Result<u64, Problem> {
    let mut request = v1::ListLeasesRequest {
        page_size: PAGE_ROWS,
        ..Default::default()
    };
    if !invoice_id.is_empty() {
        // The index is read first: an event between the two calls is printed twice, and not missed.
        request.page_size = 1;
        let from = client.list_leases(request).await?.watch_index;
        if let Some(lease) = client.get_lease(invoice_id, false).await? {
            listing.row_now(lease.into())?;
        }
        return Ok(from);
    }
    let mut from = None;
    loop {
        let page = client.list_leases(request.clone()).await?;
        // The index of the first page: the watch then shows what changed between two pages.
        let from = *from.get_or_insert(page.watch_index);
        for lease in page.leases {
            listing.row_now(lease.into())?;
        }
        if page.next_page_token.is_empty() {
            return Ok(from);
        }
        request.page_token = page.next_page_token;
    }
}
