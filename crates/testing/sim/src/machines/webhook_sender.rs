//! Delivers the provider's events to the workers: twice, late, out of order, replayed and forged.
//! Also plays the banks and customers that change a payment later. Runs on the operator's machine.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use billing_env::Env;
use ring::hmac;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::provider::ProviderMachine;
use super::worker::{WEBHOOK_PORT, WEBHOOK_SECRET};
use super::worker_name;
use crate::profile::{PROVIDER, PROVIDER_PORT};
use crate::random::SeededRandom;
use crate::world::World;

/// A card that needs 3-D Secure.
pub const NEEDS_AUTHENTICATION: &str = "pm_card_authenticationRequired";
const POLL_EVERY: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// No jump of a wall clock in `faults.rs` makes a signature of this age valid.
const STALE_S: u64 = 1_200;

pub struct WebhookSender {
    env: Env,
    provider: Arc<ProviderMachine>,
    workers: u64,
    random: SeededRandom,
    resting: AtomicBool,
    idle: AtomicBool,
    wrongly_accepted: OnceLock<String>,
}

impl WebhookSender {
    pub fn new(world: &World) -> WebhookSender {
        WebhookSender {
            env: world.operator.machine.env(),
            provider: world.provider.clone(),
            workers: world.settings.workers,
            random: SeededRandom::new(world.seed, "webhooks"),
            resting: AtomicBool::new(false),
            idle: AtomicBool::new(false),
            wrongly_accepted: OnceLock::new(),
        }
    }

    /// From now on, each new event is delivered without a delay, and leads to no forgery or change
    /// of its payment.
    pub fn rest(&self) {
        self.resting.store(true, Ordering::Relaxed);
    }

    /// Whether nothing was left to do at the last poll of [`Self::run`]: no delivery, forgery or
    /// change of a payment.
    pub fn is_idle(&self) -> bool {
        self.idle.load(Ordering::Relaxed)
    }

    /// The first forged or stale event that a worker has accepted.
    pub fn wrongly_accepted(&self) -> Option<String> {
        self.wrongly_accepted.get().cloned()
    }

    /// Polls the provider for events and delivers them, forever. Completes 3-D Secure for each
    /// payment that asks for it. Until [`Self::rest`] is called, it also delays, duplicates and
    /// forges events, and changes payments.
    pub async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        loop {
            while tasks.try_join_next().is_some() {}
            for event in self.provider.take_events() {
                if event["type"] == "payment_intent.requires_action" {
                    self.provider
                        .authenticate(text(&event["data"]["object"]["id"]));
                }
                if self.resting.load(Ordering::Relaxed) {
                    tasks.spawn_local(self.clone().deliver(event, Duration::ZERO));
                    continue;
                }
                for _ in 0..=self.random.below(2) {
                    tasks.spawn_local(self.clone().deliver(event.clone(), self.delay()));
                }
                tasks.spawn_local(self.clone().forge(event.clone()));
                tasks.spawn_local(self.clone().change_payment(event));
            }
            self.idle.store(tasks.is_empty(), Ordering::Relaxed);
            sleep(POLL_EVERY).await;
        }
    }

    fn delay(&self) -> Duration {
        let most_ms = self.random.one_of(&[10, 5_000, 15_000]);
        self.random.between_ms(0, most_ms)
    }

    /// Delivers the event to a worker after `delay`. Like Stripe, signs each retry again and stops
    /// at the first 200. One time in two, it later replays the accepted request.
    pub async fn deliver(self: Arc<Self>, event: Value, delay: Duration) {
        sleep(delay).await;
        let accepted = loop {
            let signature = self.sign(WEBHOOK_SECRET, &event, 0);
            if self.send("genuine", &signature, &event).await {
                break signature;
            }
            sleep(self.random.between_ms(200, 4_000)).await;
        };
        if self.random.below(2) == 0 {
            sleep(self.delay()).await;
            self.send("replayed", &accepted, &event).await;
        }
    }

    /// Delivers the event to the last worker, and draws nothing. After a refusal it tries the next
    /// worker, once [`RETRY_AFTER`] has passed on the machine's clock.
    pub async fn deliver_by_turns(self: Arc<Self>, event: Value) {
        for worker in (1..=self.workers).rev().cycle() {
            let signature = self.sign(WEBHOOK_SECRET, &event, 0);
            if self.send_to(worker, "genuine", &signature, &event).await {
                return;
            }
            self.env.clock.sleep(RETRY_AFTER).await;
        }
    }

    /// Claims that the event's payment has succeeded.
    async fn forge(self: Arc<Self>, event: Value) {
        let mut forged = event.clone();
        let object = &mut forged["data"]["object"];
        object["status"] = json!("succeeded");
        object["amount_received"] = object["amount"].clone();
        forged["type"] = json!(format!("{}.succeeded", text(&object["object"])));
        forged["id"] = json!("evt_forged");
        let (how, signature) = match self.random.below(3) {
            0 => ("forged", self.sign("whsec_guessed", &forged, 0)),
            1 => ("altered", self.sign(WEBHOOK_SECRET, &event, 0)),
            _ => ("stale", self.sign(WEBHOOK_SECRET, &forged, STALE_S)),
        };
        if self.send(how, &signature, &forged).await {
            self.wrongly_accepted
                .get_or_init(|| format!("{how}, and accepted: {forged}"));
        }
    }

    /// Returns a debit, completes 3-D Secure or cancels a declined payment. Each may fail.
    async fn change_payment(self: Arc<Self>, event: Value) {
        let object = &event["data"]["object"];
        let id = text(&object["id"]);
        let provider = format!("{PROVIDER}:{PROVIDER_PORT}");
        let key = "Authorization: Bearer sk_test_simulated";
        let post = async |path: String, form: &str| self.post(&provider, &path, key, form).await;
        sleep(self.delay()).await;
        let by_debit = object["metadata"]["customer_id"] == "fred";
        let needs_customer = object["last_payment_error"]["code"] == "authentication_required";
        match (text(&event["type"]), self.random.below(4)) {
            ("charge.succeeded", 0 | 1) if by_debit => {
                post(format!("/_config/return/{id}"), "").await;
            }
            ("payment_intent.payment_failed", 0) => {
                post(format!("/v1/payment_intents/{id}/cancel"), "").await;
            }
            ("payment_intent.payment_failed", _) if needs_customer => {
                let card = format!("payment_method={NEEDS_AUTHENTICATION}");
                post(format!("/v1/payment_intents/{id}/confirm"), &card).await;
            }
            _ => {}
        }
    }

    fn sign(&self, secret: &str, event: &Value, age_s: u64) -> String {
        let time = self.env.clock.wall_ms() / 1_000 - age_s;
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let signature = hmac::sign(&key, format!("{time}.{event}").as_bytes());
        format!("Stripe-Signature: t={time},v1={}", hex::encode(signature))
    }

    /// Sends the event to one of the workers. True: it answered 200.
    async fn send(&self, how: &str, signature: &str, event: &Value) -> bool {
        let worker = 1 + self.random.below(self.workers);
        self.send_to(worker, how, signature, event).await
    }

    async fn send_to(&self, worker: u64, how: &str, signature: &str, event: &Value) -> bool {
        let worker = worker_name(worker);
        let address = format!("{worker}:{WEBHOOK_PORT}");
        let response = self
            .post(&address, "/", signature, &event.to_string())
            .await;
        self.provider.machine.record.note(format_args!(
            "{worker} answers the {how} {} {}: {}",
            text(&event["type"]),
            text(&event["data"]["object"]["metadata"]["invoice_id"]),
            response.lines().last().unwrap_or("no answer"),
        ));
        response.starts_with("HTTP/1.1 200")
    }

    /// Returns the response, or an empty text if none arrives.
    async fn post(&self, address: &str, path: &str, header: &str, body: &str) -> String {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{header}\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let exchange = async {
            let mut io = self.env.net.connect(address).await.ok()?;
            io.write_all(request.as_bytes()).await.ok()?;
            let mut response = String::new();
            io.read_to_string(&mut response).await.ok()?;
            Some(response)
        };
        let response = timeout(ANSWER_TIMEOUT, exchange).await;
        response.ok().flatten().unwrap_or_default()
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
