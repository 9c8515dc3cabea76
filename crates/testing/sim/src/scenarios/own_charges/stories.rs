//! The scenario `own_stories`: for each rule about own payments, a short history that goes wrong
//! without it. They run side by side without faults, each on an invoice with the story's name. The
//! provider's books judge them first, and then each must end as its row in `STORIES` says.
//!
//! The stories of the modules below follow. With them, the scenario sends every command about own
//! invoices that needs no restore, and those that the shop lacks. So a release's recorded logs have
//! each.

mod changes;
mod days;
mod endings;
mod later_news;
mod look_ups;
mod operator;
mod reports;
mod whole_ledger;
mod worker_calls;

use std::time::Duration;

use anyhow::{Result, anyhow};
use billing_client::v1::own_charge_service_client::OwnChargeServiceClient;
use billing_client::v1::{self, InvoiceStatus};
use billing_client::{LookUp, LookUpOutcome, OwnCharge};
use billing_env::within;
use futures::future::{LocalBoxFuture, join, try_join_all};
use tokio::sync::oneshot;

use super::books::Books;
use super::books::Status::{Failed, Pending, Returned, Succeeded};
use super::judge::{History, check_books, read_verdicts};
use super::setup::{
    CURRENCY, CUSTOMER, Fallible, IN_FLIGHT_MIN, SEND_WINDOW, Search, Setup, dated_news_of, news_of,
};
use super::stage::Fate::{Answered, Hidden, RequestLost, ResponseLost};
use super::stage::{AMOUNT, KEYS, LOOKING_UP, PLAIN, RETRY_MS, Stage};
use crate::properties::broken;
use crate::scenarios::raw;
use crate::scenarios::steps::bill;
use crate::world::World;

/// A little more than the send window and the time in flight.
const FLIGHT_MS: u64 = 6_500;
/// As many as the rule about outages looks at.
const ORDINARY_INVOICES: usize = 100;

/// A further holder may follow for three seconds.
const WITH_KEYS: Setup = Setup {
    keys_honoured: Some(Duration::from_secs(9)),
    ..PLAIN
};
/// For a search that lags by 10 seconds.
const PATIENT: Setup = Setup {
    in_flight: Duration::from_secs(12),
    ..LOOKING_UP
};

struct Story {
    name: &'static str,
    play: fn(&Stage) -> LocalBoxFuture<'_, Result<()>>,
    ends: InvoiceStatus,
}

macro_rules! story {
    ($name:ident, $ends:ident) => {
        Story {
            name: stringify!($name),
            play: |stage| Box::pin($name(stage)),
            ends: InvoiceStatus::$ends,
        }
    };
}

const STORIES: &[Story] = &[
    story!(an_unknown_attempt_is_not_sent_again, Review),
    story!(no_payment_does_not_end_a_debit, Paid),
    story!(a_debit_that_is_presented_again_blocks, Paid),
    story!(late_news_does_not_end_the_next_attempt, Paid),
    story!(an_old_failure_does_not_end_a_second_presentation, Paid),
    story!(a_lagging_search_does_not_end_a_second_presentation, Paid),
    story!(
        a_confirmed_second_presentation_outlives_the_first_failure,
        Paid
    ),
    story!(a_failure_waits_for_a_stalled_holder, Paid),
    story!(the_failure_of_a_paid_payment_is_a_question, Review),
    story!(a_success_after_a_return_prevents_a_retry, Review),
    story!(a_return_on_an_open_invoice_waits_for_a_retry, Failed),
    story!(a_return_of_an_unnamed_payment_is_listed, Review),
    story!(one_payment_under_two_names_is_not_refunded, Review),
    story!(a_new_customer_does_not_get_the_old_key, Review),
    story!(a_reference_does_not_continue_a_key, Paid),
    story!(a_hidden_request_keeps_its_key, Paid),
    story!(a_hidden_payment_of_a_cancelled_invoice_is_listed, Review),
    story!(
        a_look_up_for_a_name_that_was_not_sent_proves_nothing,
        Review
    ),
    story!(an_early_look_up_proves_nothing, Paid),
    story!(a_cancelled_function_may_still_send, Paid),
    story!(an_outdated_answer_brings_no_money_back, Failed),
    story!(an_outdated_answer_blocks_nothing, Paid),
    story!(an_earlier_decline_does_not_end_the_attempt, Paid),
    story!(the_longer_time_in_flight_holds, Paid),
    story!(a_blind_look_up_ends_three_attempts, Failed),
    story!(a_late_copy_of_a_refused_begin_opens_nothing, Paid),
    story!(an_early_cancellation_holds, Cancelled),
    story!(a_repeated_retry_does_not_charge_returned_money, Failed),
];

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    prepare(world)?;
    endings::play_all(world, look_ups::FIRST)?;
    pay_ordinary_invoices(world, "early")?;
    play_payment_stories(world)?;
    pay_ordinary_invoices(world, "late")?;
    let side_by_side = [
        changes::STORIES,
        days::STORIES,
        later_news::STORIES,
        look_ups::STORIES,
        operator::STORIES,
        reports::STORIES,
        worker_calls::STORIES,
    ];
    endings::play_all(world, side_by_side.into_iter().flatten())?;
    whole_ledger::play_each(world)?;
    world.wait_until_applied()?;
    world.check_final_state()
}

/// Runs the scenario `own_slow_look_up`: one story whose search takes minutes.
pub fn run_slow_look_up(world: &mut World) -> Result<()> {
    prepare(world)?;
    let search = Duration::from_millis(look_ups::SLOW_SEARCH_MS);
    endings::play_all_while(world, look_ups::SLOW, |world| world.run_for(search))?;
    world.wait_until_applied()?;
    world.check_final_state()
}

fn prepare(world: &mut World) -> Result<()> {
    world.guarantees.valid_for = SEND_WINDOW;
    world.guarantees.in_flight_max = IN_FLIGHT_MIN;
    world.guarantees.own_charges = true;
    // A story may stall between its check and its request.
    world.guarantees.sends_are_prompt = false;
    // The operator's machine must have started.
    world.run_for(Duration::from_millis(5))
}

/// Starts a story on the operator's machine. The job returns its books, and whether it has failed.
fn start(
    world: &World,
    name: &'static str,
    play: impl FnOnce(&Stage) -> LocalBoxFuture<'_, Result<()>> + Send + 'static,
) -> Result<oneshot::Receiver<(Books, Result<()>)>> {
    let nodes = world.settings.nodes;
    let record = world.record.clone();
    world.start_as_operator(async move |client| {
        let stage = Stage::new(client, name, nodes, record);
        let played = play(&stage).await;
        (stage.books.into_inner(), played)
    })
}

/// Pays invoices without any trouble. The stories that follow have so many unknown outcomes that they
/// would otherwise look like an outage of the provider.
fn pay_ordinary_invoices(world: &mut World, name: &'static str) -> Result<()> {
    let nodes = world.settings.nodes;
    let record = world.record.clone();
    world.run_as_operator("ordinary invoices are paid", async move |client| {
        let stages: Vec<Stage> = (0..ORDINARY_INVOICES)
            .map(|number| format!("{name}-{number:03}"))
            .map(|id| Stage::new(client.clone(), &id, nodes, record.clone()))
            .collect();
        let payments = stages.iter().map(|stage| stage.pay(stage.bill(80)));
        try_join_all(payments).await.map(drop)
    })?
}

/// Plays `STORIES`, and judges them.
fn play_payment_stories(world: &mut World) -> Result<()> {
    let mut jobs = Vec::new();
    for story in STORIES {
        jobs.push(start(world, story.name, story.play)?);
    }
    let mut ends = Vec::new();
    for (story, job) in STORIES.iter().zip(jobs) {
        let (books, played) = world.done(story.name, job)?;
        if let Some(what) = books.double_charge() {
            return Err(broken("one_charge", Some(story.name), what.to_owned()));
        }
        ends.push((books, played));
    }
    let ids = STORIES.iter().map(|story| story.name.to_owned()).collect();
    let verdicts = read_verdicts(world, ids)?;
    for ((story, (books, played)), verdict) in STORIES.iter().zip(ends).zip(verdicts) {
        let wrong = |what| broken("story_holds", Some(story.name), what);
        played.map_err(|error| wrong(format!("{error:#}")))?;
        check_books(&books, &verdict, History::default())?;
        let needs_person = matches!(story.ends, InvoiceStatus::Review | InvoiceStatus::Failed);
        if verdict.invoice.status() != story.ends || verdict.is_listed != needs_person {
            return Err(wrong(format!("it must end {:?}: {verdict:?}", story.ends)));
        }
    }
    Ok(())
}

/// A look-up that searches in the wrong place, although its provider has a proof.
async fn blind(_: LookUp) -> Fallible<LookUpOutcome> {
    Ok(LookUpOutcome::NoPayment)
}

/// Makes a debit that fails, and lets the ledger hear of that.
async fn failed_debit(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, Answered(Pending)).await?;
    let failed = stage.change(Failed).await?;
    stage.tell(dated_news_of(&failed)).await
}

/// Lets the application try to charge, and then the first payment succeed.
async fn call_and_succeed(stage: &Stage) -> Result<()> {
    stage.wait_ms(RETRY_MS).await;
    stage.call(PLAIN, Answered(Succeeded)).await?;
    let succeeded = stage.change(Succeeded).await?;
    stage.tell(dated_news_of(&succeeded)).await
}

async fn an_unknown_attempt_is_not_sent_again(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, ResponseLost(Succeeded)).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(PLAIN, Answered(Succeeded)).await
}

async fn no_payment_does_not_end_a_debit(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, Answered(Pending)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage
        .call_lagging(LOOKING_UP, Answered(Succeeded), 60)
        .await?;
    call_and_succeed(stage).await
}

async fn a_debit_that_is_presented_again_blocks(stage: &Stage) -> Result<()> {
    failed_debit(stage).await?;
    let again = stage.change(Pending).await?;
    stage.tell(dated_news_of(&again)).await?;
    call_and_succeed(stage).await
}

async fn late_news_does_not_end_the_next_attempt(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, Answered(Pending)).await?;
    let pending = stage.first_payment()?;
    let failed = stage.change(Failed).await?;
    stage.tell(dated_news_of(&failed)).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(LOOKING_UP, ResponseLost(Succeeded)).await?;
    stage.tell(dated_news_of(&pending)).await?;
    stage.tell(dated_news_of(&failed)).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

async fn an_old_failure_does_not_end_a_second_presentation(stage: &Stage) -> Result<()> {
    failed_debit(stage).await?;
    let failed = stage.first_payment()?;
    let again = stage.change(Pending).await?;
    stage.tell(dated_news_of(&again)).await?;
    stage.tell(dated_news_of(&failed)).await?;
    call_and_succeed(stage).await
}

/// The attempt has ended with a shorter time in flight than the look-up needs.
async fn a_lagging_search_does_not_end_a_second_presentation(stage: &Stage) -> Result<()> {
    failed_debit(stage).await?;
    stage.wait_ms(10_000).await;
    let again = stage.change(Pending).await?;
    stage.tell(dated_news_of(&again)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call_lagging(PATIENT, Answered(Succeeded), 10).await?;
    call_and_succeed(stage).await
}

/// A look-up finds the first failure, which so has no date. Both webhooks of the first presentation
/// arrive during the second.
async fn a_confirmed_second_presentation_outlives_the_first_failure(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, Answered(Pending)).await?;
    let pending = stage.first_payment()?;
    let failed = stage.change(Failed).await?;
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    stage.change(Pending).await?;
    stage.tell(dated_news_of(&pending)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    stage.tell(dated_news_of(&failed)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(PLAIN, Answered(Succeeded)).await?;
    stage.change(Succeeded).await?;
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

/// The second holder's debit fails, and the first holder sends after the end of the key's life.
async fn a_failure_waits_for_a_stalled_holder(stage: &Stage) -> Result<()> {
    let stall = async |permission| {
        stage.wait_ms(15_000).await;
        stage.send(WITH_KEYS.request(&permission), Answered(Succeeded))
    };
    let meanwhile = async {
        stage.wait_ms(500).await;
        stage
            .client
            .force_release(&stage.invoice, "stalled")
            .await?;
        stage.wait_ms(RETRY_MS).await;
        stage.call(WITH_KEYS, Answered(Pending)).await?;
        stage.wait_ms(FLIGHT_MS).await;
        let failed = stage.change(Failed).await?;
        stage.tell(dated_news_of(&failed)).await?;
        stage.wait_ms(RETRY_MS).await;
        stage.call(WITH_KEYS, Answered(Succeeded)).await
    };
    let (stalled, others) = join(stage.call_with(WITH_KEYS, stall, blind), meanwhile).await;
    stalled.and(others)
}

async fn the_failure_of_a_paid_payment_is_a_question(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, Answered(Succeeded)).await?;
    let failed = stage.change(Failed).await?;
    stage.tell(dated_news_of(&failed)).await
}

/// The provider announces only the success of the second presentation. The operator retries each
/// invoice that is FAILED.
async fn a_success_after_a_return_prevents_a_retry(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, Answered(Succeeded)).await?;
    stage.tell(news_of(&stage.change(Returned).await?)).await?;
    stage.tell(news_of(&stage.change(Succeeded).await?)).await?;
    let invoice = stage.client.get_invoice(&stage.invoice, false).await?;
    if invoice.status() == InvoiceStatus::Failed {
        stage.client.retry_invoice(&stage.invoice, "unpaid").await?;
    }
    stage.call(PLAIN, Answered(Succeeded)).await
}

/// The search shows the returned payment as failed, so the application begins a second attempt. The
/// return is reported while that attempt is open, and then the attempt is declined.
async fn a_return_on_an_open_invoice_waits_for_a_retry(stage: &Stage) -> Result<()> {
    let setup = Setup {
        look_up: Some(Search::ByInvoice),
        ..PLAIN
    };
    stage.call(setup, ResponseLost(Succeeded)).await?;
    let returned = stage.change(Returned).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(setup, RequestLost).await?;
    stage.tell(dated_news_of(&returned)).await?;
    for _ in 0..2 {
        stage.wait_ms(FLIGHT_MS).await;
        stage.call(setup, Answered(Succeeded)).await?;
    }
    Ok(())
}

/// Makes a payment whose id the holder does not learn. It has a customer of its own, because the
/// ledger may ask whether a payment too many was meant for that customer's other invoices.
async fn unnamed_payment(stage: &Stage) -> Result<()> {
    let charge = OwnCharge::new(
        &stage.invoice,
        AMOUNT.cast_signed(),
        CURRENCY,
        &stage.invoice,
    );
    let send = async |permission| {
        stage.execute(PLAIN.request(&permission), Succeeded);
        Ok(billing_client::ChargeOutcome::charged(""))
    };
    stage.client.charge_once(&charge, "app", send).await?;
    Ok(())
}

/// The webhook has no reference.
async fn a_return_of_an_unnamed_payment_is_listed(stage: &Stage) -> Result<()> {
    unnamed_payment(stage).await?;
    let returned = stage.change(Returned).await?;
    stage.tell(dated_news_of(&returned)).await
}

async fn one_payment_under_two_names_is_not_refunded(stage: &Stage) -> Result<()> {
    unnamed_payment(stage).await?;
    stage.tell(dated_news_of(&stage.first_payment()?)).await
}

/// The wrong customer has paid, although the holder has said "not sent". For the old key, the
/// provider would answer with that payment.
async fn a_new_customer_does_not_get_the_old_key(stage: &Stage) -> Result<()> {
    let setup = Setup {
        look_up: Some(Search::ByAttempt),
        ..WITH_KEYS
    };
    let total = AMOUNT.cast_signed();
    let wrong = OwnCharge::new(&stage.invoice, total, CURRENCY, "ben")
        .keys_honoured(KEYS.kept_for)
        .send_window(SEND_WINDOW)
        .in_flight(IN_FLIGHT_MIN);
    let send = async |permission| stage.send(setup.request(&permission), Hidden(Succeeded));
    stage.client.charge_once(&wrong, "app", send).await?;
    let right = bill(&stage.invoice, CUSTOMER, AMOUNT);
    let mut statement = v1::DebtStatement::new(right, v1::Owner::Operator);
    statement.correct_attempted = true;
    statement.former_customer_id = "ben".to_owned();
    stage.client.state_debt(statement).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call_lagging(setup, Answered(Succeeded), 2).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(setup, Answered(Succeeded)).await
}

async fn a_reference_does_not_continue_a_key(stage: &Stage) -> Result<()> {
    let with_reference = Setup {
        sends_reference: true,
        ..WITH_KEYS
    };
    stage.call(WITH_KEYS, ResponseLost(Succeeded)).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(with_reference, Answered(Succeeded)).await?;
    stage.call(WITH_KEYS, Answered(Succeeded)).await
}

async fn a_hidden_request_keeps_its_key(stage: &Stage) -> Result<()> {
    stage.call(WITH_KEYS, Hidden(Succeeded)).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(WITH_KEYS, Answered(Succeeded)).await
}

async fn a_hidden_payment_of_a_cancelled_invoice_is_listed(stage: &Stage) -> Result<()> {
    let setup = Setup {
        look_up: Some(Search::ByAttempt),
        ..WITH_KEYS
    };
    stage.call(setup, Hidden(Succeeded)).await?;
    stage
        .client
        .cancel_own_invoice(&stage.invoice, "void")
        .await?;
    stage.call(setup, Answered(Succeeded)).await
}

/// The application says that it sends the reference, and sends the key.
async fn a_look_up_for_a_name_that_was_not_sent_proves_nothing(stage: &Stage) -> Result<()> {
    let stated = Setup {
        sends_reference: true,
        ..LOOKING_UP
    };
    let send =
        async |permission| stage.send(LOOKING_UP.request(&permission), ResponseLost(Succeeded));
    stage.call_with(stated, send, blind).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(stated, Answered(Succeeded)).await
}

async fn an_early_look_up_proves_nothing(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, ResponseLost(Succeeded)).await?;
    for _ in 0..2 {
        stage
            .call_lagging(LOOKING_UP, Answered(Succeeded), 2)
            .await?;
        stage.wait_ms(FLIGHT_MS).await;
    }
    Ok(())
}

/// The function has handed its request to a thread, which sends it much later.
async fn a_cancelled_function_may_still_send(stage: &Stage) -> Result<()> {
    let mut handed_over = None;
    let hand_over = async |permission| {
        handed_over = Some(LOOKING_UP.request(&permission));
        std::future::pending().await
    };
    let call = stage.call_with(LOOKING_UP, hand_over, blind);
    within(&*stage.client.env().clock, Duration::from_secs(1), call).await;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    let request = handed_over.ok_or_else(|| anyhow!("the function has not run"))?;
    stage.execute(request, Succeeded);
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

/// The return is reported while the answer "charged" is on its way.
async fn an_outdated_answer_brings_no_money_back(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, Answered(Pending)).await?;
    let paid = stage.change(Succeeded).await?;
    let send = async |permission| stage.send(LOOKING_UP.request(&permission), RequestLost);
    let look_up = async |_| {
        let returned = stage.change(Returned).await?;
        stage.tell(dated_news_of(&returned)).await?;
        Ok(LookUpOutcome::charged(&paid.id))
    };
    stage.call_with(LOOKING_UP, send, look_up).await
}

/// The failure is reported while the answer "pending" is on its way.
async fn an_outdated_answer_blocks_nothing(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, Answered(Pending)).await?;
    let send = async |permission| stage.send(LOOKING_UP.request(&permission), RequestLost);
    let look_up = async |_| {
        let failed = stage.change(Failed).await?;
        stage.tell(dated_news_of(&failed)).await?;
        Ok(LookUpOutcome::pending(&failed.id))
    };
    stage.call_with(LOOKING_UP, send, look_up).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(PLAIN, Answered(Succeeded)).await
}

async fn an_earlier_decline_does_not_end_the_attempt(stage: &Stage) -> Result<()> {
    let setup = Setup {
        look_up: Some(Search::ByInvoice),
        ..PLAIN
    };
    stage.call(setup, Answered(Failed)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(setup, ResponseLost(Succeeded)).await?;
    for _ in 0..2 {
        stage.call_lagging(setup, Answered(Succeeded), 2).await?;
        stage.wait_ms(FLIGHT_MS).await;
    }
    Ok(())
}

async fn the_longer_time_in_flight_holds(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, ResponseLost(Succeeded)).await?;
    for _ in 0..2 {
        stage.wait_ms(FLIGHT_MS).await;
        stage.call_lagging(PATIENT, Answered(Succeeded), 10).await?;
    }
    Ok(())
}

/// Three requests are lost. Each further one would charge, and the look-up would not see it.
async fn a_blind_look_up_ends_three_attempts(stage: &Stage) -> Result<()> {
    let charges = ResponseLost(Succeeded);
    for fate in [RequestLost, RequestLost, RequestLost, charges, charges] {
        let send = async |permission| stage.send(LOOKING_UP.request(&permission), fate);
        stage.call_with(LOOKING_UP, send, blind).await?;
        stage.wait_ms(FLIGHT_MS).await;
    }
    Ok(())
}

/// The network delivers a Begin twice: during the wait after a decline, and after it. No client
/// waits for the second answer.
async fn a_late_copy_of_a_refused_begin_opens_nothing(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, Answered(Failed)).await?;
    let begin = v1::BeginRequest {
        invoice_id: stage.invoice.clone(),
        total_minor: AMOUNT.cast_signed(),
        currency: CURRENCY.to_owned(),
        customer_id: CUSTOMER.to_owned(),
        holder: "other-app".to_owned(),
        request_id: vec![7; 16],
        ttl_ms: 1_000,
        ..Default::default()
    };
    let send = async |channel| {
        let mut service = OwnChargeServiceClient::new(channel);
        service.begin(begin.clone()).await
    };
    for _ in 0..2 {
        // Either copy may be refused.
        drop(raw::insist(stage.client.env(), stage.nodes, 1, &send).await);
        stage.wait_ms(2 * RETRY_MS).await;
    }
    stage.call(PLAIN, Answered(Succeeded)).await
}

/// The application takes no notice of the cancellation's result.
async fn an_early_cancellation_holds(stage: &Stage) -> Result<()> {
    drop(
        stage
            .client
            .cancel_own_invoice(&stage.invoice, "void")
            .await,
    );
    stage.call(PLAIN, Answered(Succeeded)).await
}

async fn a_repeated_retry_does_not_charge_returned_money(stage: &Stage) -> Result<()> {
    stage.call(PLAIN, Answered(Succeeded)).await?;
    let retry = || stage.client.retry_own_invoice(&stage.invoice, "new-card");
    retry().await?;
    stage.tell(news_of(&stage.change(Returned).await?)).await?;
    retry().await?;
    stage.call(PLAIN, Answered(Succeeded)).await
}
