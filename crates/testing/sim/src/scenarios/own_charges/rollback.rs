//! The scenario `own_rollback`: the ledger is restored from a backup, and the operator allows charges
//! without an export. Each story has lost a payment, which its look-up must find. There are no random
//! faults, and the provider's books judge.

use std::time::Duration;

use anyhow::{Result, bail};
use billing_client::v1::answer_look_up_request::{Answer, NoPayment};
use billing_client::v1::own_charge_service_client::OwnChargeServiceClient;
use billing_client::v1::own_payment_service_client::OwnPaymentServiceClient;
use billing_client::v1::{self, InvoiceStatus};
use billing_core::TtlMs;
use futures::future::LocalBoxFuture;

use super::books::Books;
use super::books::Status::{Failed, Succeeded};
use super::judge::{History, check_books, read_verdicts};
use super::restores::TTL_MS_MAX;
use super::setup::{CURRENCY, CUSTOMER, IN_FLIGHT_MIN, SEND_WINDOW, Setup};
use super::stage::Fate::{Answered, NotSent};
use super::stage::{AMOUNT, KEYS, LISTING, LOOKING_UP, PLAIN, RETRY_MS, Stage};
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::scenarios::restore::{
    backup_length, greatest_token, lose_all, restore, take_backup, wait_until_restored,
};
use crate::scenarios::steps::insist;
use crate::world::{World, WorldSettings};

/// A part of a story.
type Act = fn(&Stage) -> LocalBoxFuture<'_, Result<()>>;

struct Story {
    name: &'static str,
    /// What the backup has.
    kept: Act,
    /// What happens between the backup and the restore.
    lost: Act,
    /// The application that calls after the restore.
    setup: Setup,
}

const STORIES: &[Story] = &[
    Story {
        name: "a_lost_invoice_is_not_charged_again",
        kept: |_| Box::pin(async { Ok(()) }),
        lost: |stage| Box::pin(pay(stage)),
        setup: LOOKING_UP,
    },
    Story {
        name: "a_search_goes_on_after_a_lost_decline",
        kept: |stage| Box::pin(decline(stage)),
        lost: |stage| Box::pin(decline_and_pay(stage)),
        setup: LOOKING_UP,
    },
    Story {
        name: "a_list_finds_a_payment_behind_an_unsent_request",
        kept: |_| Box::pin(async { Ok(()) }),
        lost: |stage| Box::pin(send_nothing_and_pay(stage)),
        setup: LISTING,
    },
    Story {
        name: "an_answer_in_the_backup_is_not_fresh",
        kept: |stage| Box::pin(answer_no_payment(stage)),
        lost: |stage| Box::pin(pay(stage)),
        setup: LOOKING_UP,
    },
];

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        ttl_max: TtlMs::new(TTL_MS_MAX).expect("the TTL is within its bounds"),
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.guarantees.valid_for = SEND_WINDOW;
    world.guarantees.in_flight_max = IN_FLIGHT_MIN;
    world.guarantees.own_charges = true;
    // The operator's machine must have started.
    world.run_for(Duration::from_millis(5))?;
    let mut all_books: Vec<Books> = STORIES
        .iter()
        .map(|story| Books::new(story.name, KEYS, world.record.clone()))
        .collect();
    play(world, &mut all_books, |story, stage| (story.kept)(stage))?;
    let file = insist(world, "take a backup", take_backup)?;
    play(world, &mut all_books, |story, stage| (story.lost)(stage))?;
    roll_back(world, &file)?;
    play(world, &mut all_books, |story, stage| {
        Box::pin(stage.call(story.setup, Answered(Succeeded)))
    })?;

    let ids = STORIES.iter().map(|story| story.name.to_owned()).collect();
    let verdicts = read_verdicts(world, ids)?;
    for ((story, books), verdict) in STORIES.iter().zip(&all_books).zip(verdicts) {
        check_books(books, &verdict, History::default())?;
        if verdict.invoice.status() != InvoiceStatus::Paid || verdict.is_listed {
            let what = format!("it must be paid: {verdict:?}");
            return Err(broken("story_holds", Some(story.name), what));
        }
    }
    let report = insist(world, "read the report", async |client| {
        client.collection_report(false).await
    })?;
    if report.lost_entries.is_none() {
        let what = "the doctor must show that entries are lost".to_owned();
        return Err(broken("story_holds", None, what));
    }
    world.wait_until_applied()?;
    world.check_final_state()
}

/// Plays one part of each story, and checks its books.
fn play(
    world: &mut World,
    all_books: &mut [Books],
    act: for<'a> fn(&'static Story, &'a Stage) -> LocalBoxFuture<'a, Result<()>>,
) -> Result<()> {
    for (story, books) in STORIES.iter().zip(all_books) {
        let nodes = world.settings.nodes;
        let record = world.record.clone();
        let earlier = books.clone();
        let (later, played) = world.run_as_operator(story.name, async move |client| {
            let stage = Stage::new(client, story.name, nodes, record);
            *stage.books.lock() = earlier;
            let played = act(story, &stage).await;
            (stage.books.into_inner(), played)
        })?;
        *books = later;
        if let Some(what) = books.double_charge() {
            return Err(broken("one_charge", Some(story.name), what.to_owned()));
        }
        played.map_err(|error| broken("story_holds", Some(story.name), format!("{error:#}")))?;
    }
    Ok(())
}

/// Loses every disk, restores the backup, allows charges, and waits until leases are granted again.
fn roll_back(world: &mut World, file: &[u8]) -> Result<()> {
    world.wait_until_applied()?;
    lose_all(world)?;
    let greatest = greatest_token(world);
    world.run_for(Duration::from_secs(1))?;
    restore(world, file, backup_length(file)?, 0)?;
    wait_until_restored(world, greatest)?;
    insist(world, "allow charges", async |client| {
        client.allow_charges("nothing was compared").await
    })?;
    world.run_for(Duration::from_millis(TTL_MS_MAX + 1_000))
}

async fn pay(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    stage.expect(InvoiceStatus::Paid, None).await
}

async fn decline(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, Answered(Failed)).await?;
    stage.wait_ms(RETRY_MS).await;
    Ok(())
}

async fn decline_and_pay(stage: &Stage) -> Result<()> {
    decline(stage).await?;
    pay(stage).await
}

async fn send_nothing_and_pay(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, NotSent).await?;
    stage.wait_ms(RETRY_MS).await;
    pay(stage).await
}

/// Plays a client up to its second Begin, which would get the permission.
async fn answer_no_payment(stage: &Stage) -> Result<()> {
    let begin = v1::BeginRequest {
        invoice_id: stage.invoice.clone(),
        total_minor: AMOUNT.cast_signed(),
        currency: CURRENCY.to_owned(),
        customer_id: CUSTOMER.to_owned(),
        holder: "raw-app".to_owned(),
        request_id: stage.client.env().random.id().to_vec(),
        in_flight_ms: IN_FLIGHT_MIN.as_millis() as u64,
        has_look_up: true,
        ..Default::default()
    };
    let send = async |channel| {
        let mut service = OwnChargeServiceClient::new(channel);
        service.begin(begin.clone()).await
    };
    let Some(v1::begin_response::Answer::Refusal(asked)) = stage.send_raw(send).await?.answer
    else {
        bail!("a permission has come without a look-up");
    };
    let answer = v1::AnswerLookUpRequest {
        key: asked.key,
        ticket: asked.look_up_ticket,
        answer: Some(Answer::NoPayment(NoPayment::default())),
    };
    let send = async |channel| {
        let mut service = OwnPaymentServiceClient::new(channel);
        service.answer_look_up(answer.clone()).await
    };
    stage.send_raw(send).await.map(drop)
}
