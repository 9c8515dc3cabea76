//! `billingctl events`: prints events as JSON lines, and at the end the cursor that continues them.
//! When a node fails, the client goes on at another one.

use std::io;
use std::time::Duration;

use billing_client::EventsError;
use billing_explain::events::json::Event;

use super::{
    context::{Context, PAGE_ROWS},
    signals::Signals,
};
use crate::{
    args::Events,
    failure::{Exit, Problem},
};

/// The wait of one call with `--follow`. A frozen node holds the events up for about this long.
const WAIT: Duration = Duration::from_secs(5);

/// Prints the events so far. With `--follow`, goes on until a signal or an error.
pub async fn run(mut context: Context<'_, '_>, args: Events) -> Result<Exit, Problem> {
    let mut cursor = args.after.unwrap_or_default();
    let ended = if args.follow {
        let mut signals = Signals::listen()?;
        tokio::select! {
            biased;
            _ = signals.next() => Ok(()),
            ended = print(&mut context, &mut cursor, true) => ended,
        }
    } else {
        print(&mut context, &mut cursor, false).await
    };
    if matches!(ended, Ok(()) | Err(Problem::Failed(_))) && !matches!(&*cursor, "" | "now") {
        context.say(&format!("resume with: billingctl events --after {cursor}"));
    }
    ended.map(|()| Exit::Done)
}

/// Moves `cursor` past each page that it has printed.
async fn print(
    context: &mut Context<'_, '_>,
    cursor: &mut String,
    follows: bool,
) -> Result<(), Problem> {
    let client = context.cluster.client().await?;
    // The first call does not wait, so that there soon is a cursor to resume with.
    let mut wait = Duration::ZERO;
    loop {
        let page = client.read_events(cursor, PAGE_ROWS, wait).await;
        let page = page.map_err(problem)?;
        if page.lacks_oldest {
            context.say("the oldest events are gone, so an old invoice may have none");
        }
        let stdout = &mut *context.streams.stdout;
        for event in page.events {
            serde_json::to_writer(&mut *stdout, &Event::from(event)).map_err(io::Error::from)?;
            writeln!(stdout)?;
        }
        stdout.flush()?;
        *cursor = page.cursor;
        if follows {
            wait = WAIT;
        } else if !page.has_more {
            return Ok(());
        }
    }
}

fn problem(error: EventsError) -> Problem {
    match error {
        EventsError::CursorGone(why) => Problem::refused(why, "run the command without --after"),
        EventsError::Failed(failure) => failure.into(),
        other => Problem::failed(other.to_string(), ""),
    }
}
