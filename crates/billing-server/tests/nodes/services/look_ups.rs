//! The look-up before each permission over gRPC: its ticket, its list, and a person's answer about
//! a miss. The stories of billing-core test the rules.

use anyhow::{Context, Result};
use billing_proto::v1::act_request::Action;
use billing_proto::v1::answer_look_up_request::{All, Answer, Found, found};
use billing_proto::v1::finish_request::{self, Outcome};
use billing_proto::v1::own_payment_service_client::OwnPaymentServiceClient;
use billing_proto::v1::{self, ChargeReason};
use billing_testkit::harness::{TIMEOUT, wait_for};
use tonic::Status;

use super::calls::out_of_bounds;
use super::own_charge::{begin, charged, permission, refusal};
use crate::harness::Cluster;

/// An application with a look-up, whose time in flight is over at once.
struct Shop<'a> {
    cluster: &'a Cluster,
    requests: u8,
}

impl<'a> Shop<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        Self {
            cluster,
            requests: 0,
        }
    }

    async fn begin(&mut self, invoice: &str) -> Result<v1::begin_response::Answer> {
        self.requests += 1;
        let request = v1::BeginRequest {
            has_look_up: true,
            in_flight_ms: 1,
            provider: "cards".into(),
            ..begin(invoice, "ana", self.requests)
        };
        self.cluster.begin_own(1, request).await
    }

    async fn answer(
        &self,
        asked: &v1::ChargeState,
        found: Vec<Found>,
    ) -> Result<v1::ChargeState, Status> {
        let request = v1::AnswerLookUpRequest {
            key: asked.key.clone(),
            ticket: asked.look_up_ticket.clone(),
            answer: Some(Answer::All(All { found })),
        };
        let mut payments = OwnPaymentServiceClient::new(self.cluster.channel(1));
        let response = payments.answer_look_up(request).await?;
        Ok(response.into_inner().state.unwrap_or_default())
    }

    async fn permit(&mut self, invoice: &str) -> Result<v1::Permission> {
        let asked = refusal(self.begin(invoice).await?)?;
        self.answer(&asked, Vec::new()).await?;
        permission(self.begin(invoice).await?)
    }

    async fn finish(&self, granted: v1::Permission, outcome: Outcome) -> Result<v1::ChargeState> {
        let report = v1::FinishRequest {
            key: granted.key,
            token: granted.token,
            outcome: Some(outcome),
            ..Default::default()
        };
        self.cluster.finish_own(1, report).await
    }
}

fn found(payment_id: &str, reference: &str, status: found::Status) -> Found {
    Found {
        payment_id: payment_id.into(),
        reference: reference.into(),
        status: Some(status),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_list_of_200_answers_a_ticket_and_a_longer_one_is_refused() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut shop = Shop::new(&cluster);
    let asked = refusal(shop.begin("inv-7").await?)?;
    assert_eq!(asked.reason(), ChargeReason::NotBefore);
    assert_eq!([&asked.customer_id, &asked.currency], ["cus_42", "EUR"]);
    let failure = |nth| {
        let status = found::Status::Failed(Default::default());
        found(&format!("pay_{nth}"), "", status)
    };
    let too_long = (0..201).map(failure).collect();
    out_of_bounds(shop.answer(&asked, too_long).await, "found");
    refusal(shop.begin("inv-7").await?)?;

    shop.answer(&asked, (0..200).map(failure).collect()).await?;
    let granted = permission(shop.begin("inv-7").await?)?;
    assert_eq!(granted.key, asked.key);
    assert_eq!(
        [granted.invoice_id, granted.customer_id, granted.currency],
        ["inv-7", "cus_42", "EUR"]
    );
    cluster.stop_all().await
}

#[tokio::test]
async fn no_answer_ends_its_holder_and_a_list_finds_the_payment() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut shop = Shop::new(&cluster);
    let granted = shop.permit("inv-7").await?;
    let lost = Outcome::NoAnswer(Default::default());
    shop.finish(granted, lost).await?;
    let shown = cluster.shown(1, &["inv-7"]).await?.remove(0);
    let own = shown.collection.and_then(|shown| shown.own_charge);
    let own = own.context("an own charge")?;
    assert!(own.holders_ended && own.look_up_unproven && own.provider == "cards");

    let asked = refusal(shop.begin("inv-7").await?)?;
    assert_eq!(asked.reason(), ChargeReason::OutcomeUnknown);
    let status = found::Status::Succeeded(Default::default());
    let payment = found("pay_1", &asked.reference, status);
    let state = shop.answer(&asked, vec![payment]).await?;
    assert_eq!(state.reason(), ChargeReason::Paid);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_pending_payment_in_another_currency_does_not_pay_the_invoice() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut shop = Shop::new(&cluster);
    for (currency, reason) in [
        ("EUR", ChargeReason::Paid),
        ("CHF", ChargeReason::NeedsPerson),
    ] {
        let payment_id = format!("pay_{currency}");
        let granted = shop.permit(currency).await?;
        let pending = finish_request::Pending {
            payment_id: payment_id.clone(),
            currency: currency.into(),
            ..Default::default()
        };
        shop.finish(granted, Outcome::Pending(pending)).await?;
        let asked = refusal(shop.begin(currency).await?)?;
        let status = found::Status::Succeeded(Default::default());
        let payment = found(&payment_id, &asked.key, status);
        let state = shop.answer(&asked, vec![payment]).await?;
        assert_eq!(state.reason(), reason, "{currency}");
    }
    cluster.stop_all().await
}

#[tokio::test]
async fn a_person_answers_the_miss_of_an_archived_invoice() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    let client = cluster.client()?;
    let mut shop = Shop::new(&cluster);
    let granted = shop.permit("inv-7").await?;
    let report = charged(&granted.key, granted.token, "pay_1");
    cluster.finish_own(1, report).await?;
    let asked = wait_for("the check is due", TIMEOUT, async || {
        let state = refusal(shop.begin("inv-7").await?)?;
        Ok(Some(state).filter(|state| !state.look_up_ticket.is_empty()))
    })
    .await?;
    shop.answer(&asked, Vec::new()).await?;
    let missed = v1::MissedPayments {
        provider: "cards".into(),
        invoice_ids: vec!["inv-7".into()],
    };
    let report = client.collection_report(false).await?;
    assert_eq!(report.missed_payments, [missed]);
    assert_eq!(cluster.archived(1).await?, 1);

    let shown = cluster.shown(1, &["inv-7"]).await?.remove(0);
    let check = v1::CheckLookUpAction::new("inv-7");
    let mut request = v1::ActRequest::new(Action::CheckLookUp(check));
    request.version = shown.journal.map(|journal| journal.version);
    client.act(request).await?;
    assert_eq!(client.collection_report(false).await?.missed_payments, []);
    cluster.stop_all().await
}
