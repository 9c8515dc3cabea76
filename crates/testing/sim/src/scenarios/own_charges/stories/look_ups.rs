//! Stories of the look-up before a permission, of its proof, and of the check after a payment. See
//! docs/internals/look-ups.md. A story that needs its provider without a proof names one of its own.

use anyhow::{Result, ensure};
use billing_client::LookUpOutcome;
use billing_client::v1::{InvoiceStatus, PersonReason};
use billing_core::limits::LOOK_UP_FRESH_MS;

use super::super::books::Request;
use super::super::books::Status::{Failed, Pending, Refunded, Returned, Succeeded};
use super::super::setup::{Search, Setup, found_of};
use super::super::stage::Fate::{Answered, Hidden, RequestLost, ResponseLost};
use super::super::stage::{AMOUNT, LISTING, LOOKING_UP, Stage};
use super::endings::{StoryWithEnding, ending};
use super::later_news::expect_refunded;
use super::{FLIGHT_MS, RETRY_MS};

/// It comes before all other stories, whose calls without a provider's name need the proof.
pub const FIRST: &[StoryWithEnding] = &[ending!(a_payment_proves_the_look_up, Paid, charged: 80)];

pub const STORIES: &[StoryWithEnding] = &[
    ending!(a_failing_look_up_stops_the_first_attempt, Paid, charged: 80),
    ending!(a_list_finds_a_payment_at_the_checkout, Paid, charged: 80),
    ending!(a_payment_of_another_customer_is_a_question, Review, charged: 0, listed: Question),
    ending!(a_hidden_request_is_found_before_the_next_attempt, Review, charged: 80, listed: Question),
    ending!(a_look_up_without_a_proof_ends_no_attempt, Paid, charged: 80),
    ending!(the_look_up_of_another_provider_ends_no_attempt, Paid, charged: 80),
    ending!(a_check_finds_a_refund_without_a_webhook, Paid, charged: 50),
    ending!(a_check_lists_a_return, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_look_up_that_has_missed_a_payment_ends_no_attempt, Paid, charged: 80),
    ending!(one_payment_lets_the_look_up_end_a_lost_request, Paid, charged: 80),
    ending!(a_list_may_begin_with_its_newest_status, Paid, charged: 80),
    ending!(the_undated_success_of_a_returned_payment_lets_a_retry_charge, Paid, charged: 80),
];

/// It takes [`SLOW_SEARCH_MS`], which is too long for the other stories to wait.
pub const SLOW: &[StoryWithEnding] =
    &[ending!(a_late_answer_gives_no_permission, Paid, charged: 80)];
pub const SLOW_SEARCH_MS: u64 = LOOK_UP_FRESH_MS + 2_000;

/// The setup with a look-up that finds nothing.
fn blind(setup: Setup) -> Setup {
    Setup {
        look_up: Some(Search::Blind),
        ..setup
    }
}

fn at_provider(name: &'static str) -> Setup {
    Setup {
        provider: Some(name),
        ..LOOKING_UP
    }
}

async fn a_payment_proves_the_look_up(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

async fn a_failing_look_up_stops_the_first_attempt(stage: &Stage) -> Result<()> {
    stage.call_with_failing_look_up(LOOKING_UP).await?;
    ensure!(stage.first_payment().is_err(), "it was charged");
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

async fn a_list_finds_a_payment_at_the_checkout(stage: &Stage) -> Result<()> {
    stage.execute(Request::at_checkout(AMOUNT), Succeeded);
    stage.call(LISTING, Answered(Succeeded)).await
}

/// Another shop at the same provider has an invoice with the same id.
async fn a_payment_of_another_customer_is_a_question(stage: &Stage) -> Result<()> {
    let shop = stage.for_another_invoice();
    let payment = shop.execute(Request::at_checkout(AMOUNT), Succeeded);
    let send = async |permission| stage.send(LISTING.request(&permission), Answered(Succeeded));
    let look_up = async |_| {
        let found = found_of(&payment, 1).customer_id("ben");
        Ok(LookUpOutcome::All(vec![found]))
    };
    stage.call_with(LISTING, send, look_up).await
}

/// The provider honours no keys. The payment contradicts its holder, so a person is asked.
async fn a_hidden_request_is_found_before_the_next_attempt(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, Hidden(Succeeded)).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

/// Loses the response to a payment, lets `wrong` look it up, and then `setup`.
async fn survive_wrong_look_up(stage: &Stage, setup: Setup, wrong: Setup) -> Result<()> {
    stage.call(setup, ResponseLost(Succeeded)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(wrong, Answered(Succeeded)).await?;
    stage.call(setup, Answered(Succeeded)).await
}

async fn a_look_up_without_a_proof_ends_no_attempt(stage: &Stage) -> Result<()> {
    let setup = at_provider("new-psp");
    survive_wrong_look_up(stage, setup, blind(setup)).await
}

/// The attempt's provider has a proof. The other one has none of its payments.
async fn the_look_up_of_another_provider_ends_no_attempt(stage: &Stage) -> Result<()> {
    survive_wrong_look_up(stage, LOOKING_UP, blind(at_provider("second-psp"))).await
}

/// The look-up proves itself, and a wrong setting then makes it blind.
async fn a_look_up_that_has_missed_a_payment_ends_no_attempt(stage: &Stage) -> Result<()> {
    let setup = at_provider("moved-psp");
    let earlier = stage.for_another_invoice();
    earlier.call(setup, Answered(Succeeded)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    earlier.call(blind(setup), Answered(Succeeded)).await?;
    earlier.expect(InvoiceStatus::Paid, None).await?;
    survive_wrong_look_up(stage, setup, blind(setup)).await
}

async fn a_check_finds_a_refund_without_a_webhook(stage: &Stage) -> Result<()> {
    stage.call(LISTING, Answered(Succeeded)).await?;
    stage.change(Refunded(30)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(LISTING, Answered(Succeeded)).await?;
    expect_refunded(stage, 30).await
}

async fn a_check_lists_a_return(stage: &Stage) -> Result<()> {
    stage.call(LISTING, Answered(Succeeded)).await?;
    stage.change(Returned).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(LISTING, Answered(Succeeded)).await
}

/// No call checks the earlier payment, so only the look-up right after it gives the proof.
async fn one_payment_lets_the_look_up_end_a_lost_request(stage: &Stage) -> Result<()> {
    let setup = at_provider("young-psp");
    let earlier = stage.for_another_invoice();
    earlier.call(setup, Answered(Succeeded)).await?;
    stage.call(setup, RequestLost).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(setup, Answered(Succeeded)).await
}

async fn a_list_may_begin_with_its_newest_status(stage: &Stage) -> Result<()> {
    stage.call(LISTING, Answered(Pending)).await?;
    let pending = stage.first_payment()?;
    let failed = stage.change(Failed).await?;
    let send = async |permission| stage.send(LISTING.request(&permission), Answered(Succeeded));
    let look_up = async |_| {
        Ok(LookUpOutcome::All(vec![
            found_of(&failed, 1),
            found_of(&pending, 1),
        ]))
    };
    stage.call_with(LISTING, send, look_up).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.pay(LISTING.charge(&stage.invoice, AMOUNT)).await
}

/// The look-up searches by the invoice's id, and shows no returns.
async fn the_undated_success_of_a_returned_payment_lets_a_retry_charge(
    stage: &Stage,
) -> Result<()> {
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    let returned = stage.first_payment()?.id;
    stage.announce(Returned).await?;
    stage.retry("new-card").await?;
    let send = async |permission| stage.send(LOOKING_UP.request(&permission), Answered(Succeeded));
    let look_up = async |_| Ok(LookUpOutcome::charged(&returned));
    stage.call_with(LOOKING_UP, send, look_up).await
}

/// The customer pays at the checkout while the search's answer is on its way.
async fn a_late_answer_gives_no_permission(stage: &Stage) -> Result<()> {
    let send = async |permission| stage.send(LISTING.request(&permission), Answered(Succeeded));
    let look_up = async |_| {
        if stage.first_payment().is_err() {
            stage.wait_ms(SLOW_SEARCH_MS).await;
            stage.execute(Request::at_checkout(AMOUNT), Succeeded);
        }
        Ok(LookUpOutcome::All(Vec::new()))
    };
    stage.call_with(LISTING, send, look_up).await?;
    stage.call(LISTING, Answered(Succeeded)).await
}
