//! `billingctl invoice movements`: the money that has come and gone in a period, with its totals.

use billing_explain::movements::{Days, LeftOut, MovementRow, Totals, UNDATED_NOTE};
use billing_proto::v1;

use super::context::{Context, PAGE_ROWS, zone_note};
use crate::{
    args::{Format, Movements},
    failure::{Exit, Problem},
    output::{json::object, movement::total_line},
};

/// Prints the rows as they arrive. The totals cover the whole period, also if `--limit` cuts the
/// rows.
pub async fn run(mut context: Context<'_, '_>, args: Movements) -> Result<Exit, Problem> {
    let now = context.now_in(&args.zone);
    let days = match args.month {
        Some(month) => Days::of_month(month, &now),
        None => Days::new(args.from, args.to, &now),
    };
    let days = days.map_err(|why| Problem::failed(why, ""))?;
    context.say(&zone_note(&now));
    let limit = context.limit(&args.limit);
    let client = context.cluster.client().await?;

    let mut request = v1::ListMovementsRequest {
        period: days.period(),
        page_size: PAGE_ROWS,
        stale_ok: args.read.stale,
        ..Default::default()
    };
    let mut totals = Totals::default();
    let mut left_out = LeftOut::default();
    let mut more = false;
    let mut printer = context.printer();
    let mut listing = printer.listing("movements");
    let omits_undated = loop {
        let page = client.list_movements(request.clone()).await?;
        left_out.add(&page);
        for movement in page.movements {
            totals.add(&movement);
            more = limit > 0 && listing.rows() == limit;
            if !more {
                listing.row(MovementRow::new(movement, now.time_zone()))?;
            }
        }
        if page.next_page_token.is_empty() {
            break page.omits_undated;
        }
        // Requests no further page for a reader that has left.
        listing.flush()?;
        request.page_token = page.next_page_token;
    };

    let totals = totals.into_vec();
    let lines: Vec<_> = totals.iter().map(total_line).collect();
    let summary = object! {
        totals, omits_undated, other_money: left_out.json(), omits_table_money: left_out.has_table,
    };
    let empty = if left_out.has_table {
        "billingd has recorded no movement in this period."
    } else {
        "no money has moved in this period."
    };
    listing.end_with(more, empty, summary)?;
    printer.below(&lines)?;
    if !matches!(context.options.output, Format::Table | Format::Json) {
        for (label, text) in &lines {
            context.say(&format!("{label} {text}"));
        }
    }
    if more {
        context.say(&format!(
            "there are more; --limit {limit} cut the rows but not the totals, --limit 0 shows all"
        ));
    }
    if omits_undated {
        context.say(&format!("{UNDATED_NOTE}; a list without a period has them"));
    }
    if let Some(note) = left_out.note() {
        context.say(&format!("note: {note}"));
    }
    Ok(Exit::Done)
}
