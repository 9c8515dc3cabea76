//! Plays stories in which an invoice's total changes, or other money pays a part of it. The books
//! alone cannot tell what such a customer owes, so each story states it, and the books must agree.

use anyhow::{Result, ensure};
use billing_client::v1::{InvoiceStatus, PersonReason};
use futures::future::LocalBoxFuture;

use super::super::books::Status;
use super::super::stage::Stage;
use super::start;
use crate::properties::broken;
use crate::world::World;

/// A story, and how it must end.
pub struct StoryWithEnding {
    pub name: &'static str,
    pub play: fn(&Stage) -> LocalBoxFuture<'_, Result<()>>,
    pub status: InvoiceStatus,
    /// Why the invoice is listed for a person at the end.
    pub listed: Option<PersonReason>,
    /// What the provider has taken from the customer and not given back.
    pub charged: u64,
}

macro_rules! ending {
    ($name:ident, $status:ident, charged: $charged:expr) => {
        ending!($name, $status, None, $charged)
    };
    ($name:ident, $status:ident, charged: $charged:expr, listed: $reason:ident) => {
        ending!($name, $status, Some(PersonReason::$reason), $charged)
    };
    ($name:ident, $status:ident, $listed:expr, $charged:expr) => {
        StoryWithEnding {
            name: stringify!($name),
            play: |stage| Box::pin($name(stage)),
            status: InvoiceStatus::$status,
            listed: $listed,
            charged: $charged,
        }
    };
}
pub(super) use ending;

/// Plays the stories side by side. Fails if one charges twice, or else names all that went wrong.
pub fn play_all(
    world: &mut World,
    stories: impl IntoIterator<Item = &'static StoryWithEnding>,
) -> Result<()> {
    play_all_while(world, stories, |_| Ok(()))
}

/// Like [`play_all`], and calls `meanwhile` once the stories are started.
pub fn play_all_while(
    world: &mut World,
    stories: impl IntoIterator<Item = &'static StoryWithEnding>,
    meanwhile: impl FnOnce(&mut World) -> Result<()>,
) -> Result<()> {
    let mut jobs = Vec::new();
    for story in stories {
        let job = start(world, story.name, move |stage| {
            Box::pin(async move {
                (story.play)(stage).await?;
                story.check_ending(stage).await
            })
        })?;
        jobs.push((story.name, job));
    }
    meanwhile(world)?;
    let mut wrong = Vec::new();
    for (name, job) in jobs {
        let (books, played) = world.done(name, job)?;
        if let Some(what) = books.double_charge() {
            return Err(broken("one_charge", Some(name), what.to_owned()));
        }
        if let Err(error) = played {
            wrong.push(format!("{name}: {error:#}"));
        }
    }
    if wrong.is_empty() {
        Ok(())
    } else {
        Err(broken("story_holds", None, wrong.join("\n")))
    }
}

impl StoryWithEnding {
    async fn check_ending(&self, stage: &Stage) -> Result<()> {
        let charged = charged(stage);
        ensure!(
            charged == self.charged,
            "the provider has charged {charged}, and the customer owes it {}",
            self.charged
        );
        stage.expect(self.status, self.listed).await
    }
}

fn charged(stage: &Stage) -> u64 {
    let books = stage.books.lock();
    books
        .payments()
        .iter()
        .map(|payment| match payment.status() {
            Status::Refunded(refunded) => payment.request.amount - refunded,
            status if status.is_live() => payment.request.amount,
            _ => 0,
        })
        .sum()
}
