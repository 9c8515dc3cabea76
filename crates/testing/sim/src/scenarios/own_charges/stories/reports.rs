//! Stories of an application that calls Begin, Finish and GiveBack itself, without a client. They
//! send the reports that the Rust client never makes.

use anyhow::{Result, bail, ensure};
use billing_client::v1::finish_request::{self, Outcome};
use billing_client::v1::own_charge_service_client::OwnChargeServiceClient;
use billing_client::v1::own_payment_service_client::OwnPaymentServiceClient;
use billing_client::v1::{self, ChargeReason, InvoiceStatus};

use super::super::books::Request;
use super::super::books::Status::{self, Failed, Pending, Succeeded};
use super::super::setup::{
    CURRENCY, CUSTOMER, IN_FLIGHT_MIN, RETRY_IN, SEND_WINDOW, dated_news_of,
};
use super::super::stage::Fate::Answered;
use super::super::stage::{AMOUNT, EVIDENCE, Stage};
use super::endings::{StoryWithEnding, ending};
use super::{FLIGHT_MS, LOOKING_UP, RETRY_MS};

pub const STORIES: &[StoryWithEnding] = &[
    ending!(each_outcome_counts_while_the_function_runs, Paid, charged: 80),
    ending!(each_outcome_counts_after_the_function, Paid, charged: 80),
    ending!(an_unknown_outcome_ends_no_holder, Paid, charged: 80),
    ending!(a_decline_may_name_its_payment, Paid, charged: 80),
    ending!(a_permission_that_was_given_back_needs_no_person, Paid, charged: 80),
];

const HOLDER: &str = "raw-app";

fn begin_request(stage: &Stage) -> v1::BeginRequest {
    v1::BeginRequest {
        invoice_id: stage.invoice.clone(),
        total_minor: AMOUNT.cast_signed(),
        currency: CURRENCY.to_owned(),
        customer_id: stage.invoice.clone(),
        holder: HOLDER.to_owned(),
        request_id: stage.client.env().random.id().to_vec(),
        send_window_ms: SEND_WINDOW.as_millis() as u64,
        in_flight_ms: IN_FLIGHT_MIN.as_millis() as u64,
        ..Default::default()
    }
}

/// Returns the permission. Fails if the ledger gives none.
async fn begin(stage: &Stage, request: &v1::BeginRequest) -> Result<v1::Permission> {
    let send = async |channel| {
        let mut service = OwnChargeServiceClient::new(channel);
        service.begin(request.clone()).await
    };
    match stage.send_raw(send).await?.answer {
        Some(v1::begin_response::Answer::Permission(permission)) => Ok(permission),
        other => bail!("no permission: {other:?}"),
    }
}

/// A holder that says with each report whether its function has ended.
struct Holder<'a> {
    stage: &'a Stage,
    function_ended: bool,
}

impl Holder<'_> {
    async fn begin(&self) -> Result<v1::Permission> {
        begin(self.stage, &begin_request(self.stage)).await
    }

    /// Lets the provider make a payment, and returns its id.
    fn send(&self, permission: &v1::Permission, status: Status) -> String {
        let request = Request {
            key: permission.key.clone(),
            text: permission.key.clone(),
            is_idempotent: false,
            amount: permission.amount_minor.cast_unsigned(),
        };
        self.stage.execute(request, status).id
    }

    /// Reports the outcome. Fails unless the ledger answers with `expected`.
    async fn finish(
        &self,
        permission: &v1::Permission,
        outcome: Outcome,
        expected: ChargeReason,
    ) -> Result<()> {
        let finish = v1::FinishRequest {
            key: permission.key.clone(),
            token: permission.token,
            outcome: Some(outcome),
            function_ended: self.function_ended,
        };
        let send = async |channel| {
            let mut service = OwnChargeServiceClient::new(channel);
            service.finish(finish.clone()).await
        };
        let state = self.stage.send_raw(send).await?.state.unwrap_or_default();
        ensure!(state.reason() == expected, "{finish:?} gives {state:?}");
        Ok(())
    }

    /// Makes five attempts: a decline, an unsent request, a lost one, a failing debit, a payment.
    async fn report_each_outcome(&self) -> Result<()> {
        let stage = self.stage;
        let retry_in_ms = RETRY_IN.as_millis() as u64;

        let permission = self.begin().await?;
        self.send(&permission, Failed);
        let declined = finish_request::Declined {
            code: "do_not_honor".to_owned(),
            retry_in_ms,
            ..Default::default()
        };
        let declined = Outcome::Declined(declined);
        self.finish(&permission, declined, ChargeReason::NotBefore)
            .await?;
        stage.wait_ms(RETRY_MS).await;

        let permission = self.begin().await?;
        let not_sent = finish_request::NotSent {
            retry_in_ms,
            ..Default::default()
        };
        let not_sent = Outcome::NotSent(not_sent);
        self.finish(&permission, not_sent, ChargeReason::NotBefore)
            .await?;
        stage.wait_ms(RETRY_MS).await;

        let permission = self.begin().await?;
        let lost = if self.function_ended {
            Outcome::NoAnswer(finish_request::NoAnswer::default())
        } else {
            Outcome::Unknown(finish_request::Unknown::default())
        };
        self.finish(&permission, lost, ChargeReason::OutcomeUnknown)
            .await?;
        stage.wait_ms(FLIGHT_MS).await;
        let not_charged = finish_request::NotCharged {
            stopped_holder: HOLDER.to_owned(),
            evidence: EVIDENCE.to_owned(),
        };
        let not_charged = Outcome::NotCharged(not_charged);
        self.finish(&permission, not_charged, ChargeReason::NotBefore)
            .await?;
        stage.wait_ms(RETRY_MS).await;

        let permission = self.begin().await?;
        let debit = self.send(&permission, Pending);
        let pending = finish_request::Pending {
            payment_id: debit.clone(),
            ..Default::default()
        };
        let pending = Outcome::Pending(pending);
        self.finish(&permission, pending, ChargeReason::Pending)
            .await?;
        let failed = stage.books.lock().change(&debit, Failed);
        stage.tell(dated_news_of(&failed)).await?;
        stage.wait_ms(RETRY_MS).await;

        let permission = self.begin().await?;
        let charged = finish_request::Charged {
            payment_id: self.send(&permission, Succeeded),
            ..Default::default()
        };
        let charged = Outcome::Charged(charged);
        self.finish(&permission, charged, ChargeReason::Paid).await
    }
}

async fn each_outcome_counts_while_the_function_runs(stage: &Stage) -> Result<()> {
    let holder = Holder {
        stage,
        function_ended: false,
    };
    holder.report_each_outcome().await
}

async fn each_outcome_counts_after_the_function(stage: &Stage) -> Result<()> {
    let holder = Holder {
        stage,
        function_ended: true,
    };
    holder.report_each_outcome().await
}

/// A client of version 0.8 guesses that the function has ended, and the request leaves much later.
async fn an_unknown_outcome_ends_no_holder(stage: &Stage) -> Result<()> {
    let holder = Holder {
        stage,
        function_ended: true,
    };
    let request = v1::BeginRequest {
        customer_id: CUSTOMER.to_owned(),
        ..begin_request(stage)
    };
    let permission = begin(stage, &request).await?;
    let unknown = Outcome::Unknown(finish_request::Unknown::default());
    holder
        .finish(&permission, unknown, ChargeReason::OutcomeUnknown)
        .await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    holder.send(&permission, Succeeded);
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

async fn a_decline_may_name_its_payment(stage: &Stage) -> Result<()> {
    for function_ended in [false, true] {
        let holder = Holder {
            stage,
            function_ended,
        };
        let permission = holder.begin().await?;
        let declined = Outcome::Declined(finish_request::Declined {
            code: "do_not_honor".to_owned(),
            retry_in_ms: RETRY_IN.as_millis() as u64,
            never: false,
            payment_id: holder.send(&permission, Failed),
        });
        holder
            .finish(&permission, declined, ChargeReason::NotBefore)
            .await?;
        stage.wait_ms(RETRY_MS).await;
    }
    stage.pay(stage.bill(80)).await
}

/// The response to the Begin is lost, and a copy of the request arrives after the GiveBack.
async fn a_permission_that_was_given_back_needs_no_person(stage: &Stage) -> Result<()> {
    let lost = begin_request(stage);
    begin(stage, &lost).await?;
    let back = v1::GiveBackRequest {
        invoice_id: stage.invoice.clone(),
        request_id: lost.request_id.clone(),
    };
    let send = async |channel| {
        let mut service = OwnPaymentServiceClient::new(channel);
        service.give_back(back.clone()).await
    };
    stage.send_raw(send).await?;
    stage.wait_ms(RETRY_MS).await;
    let late_copy = begin(stage, &lost).await;
    ensure!(late_copy.is_err(), "the copy has got {late_copy:?}");
    stage.pay(stage.bill(80)).await
}
