//! Signs the provider's events as Stripe does, and delivers each at least once, in any order.

use std::collections::HashSet;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use billing_env::{Env, doubled, within};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::Request;
use http::header::{CONTENT_TYPE, HOST};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use ring::hmac;
use tokio::sync::Semaphore;

use crate::provider::Event;
use crate::service::Service;

/// Between two searches for new events.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Events that the endpoint has not accepted yet. Further ones wait as the provider's state.
const PENDING_MAX: usize = 1_024;
/// Further deliveries wait for a free connection.
const CONNECTIONS_MAX: usize = 8;
/// Then the delivery counts as failed. A worker answers within 15 s.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(20);
/// The pause after a failed delivery begins with the first, and doubles up to the second.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Where webhooks go, and the secret that signs them.
pub struct WebhookEndpoint {
    address: String,
    key: hmac::Key,
    connections: Semaphore,
}

impl WebhookEndpoint {
    /// `address` is the `HOST:PORT` of a plain HTTP server. `secret` includes its prefix `whsec_`.
    pub fn new(address: &str, secret: &str) -> WebhookEndpoint {
        WebhookEndpoint {
            address: address.to_owned(),
            key: hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()),
            connections: Semaphore::new(CONNECTIONS_MAX),
        }
    }

    /// Sends the event until the endpoint accepts it, and returns its key.
    async fn deliver(&self, env: &Env, event: Event) -> String {
        let body = event.body.to_string();
        let mut failures = 0;
        while let Err(error) = self.send(env, &body).await {
            if failures == 0 {
                tracing::info!(event = event.key, %error, "a webhook will be repeated");
            }
            let pause = doubled(RETRY_PAUSE_MIN, failures, RETRY_PAUSE_MAX);
            env.clock.sleep(pause).await;
            failures = failures.saturating_add(1);
        }
        event.key
    }

    /// Signs and sends one request. Fails unless the response has a status of 2xx.
    async fn send(&self, env: &Env, body: &str) -> anyhow::Result<()> {
        let _permit = self.connections.acquire().await?;
        let now_s = env.clock.wall_ms() / 1_000;
        let signature = hex::encode(hmac::sign(&self.key, format!("{now_s}.{body}").as_bytes()));
        let request = Request::post("/")
            .header(HOST, &self.address)
            .header(CONTENT_TYPE, "application/json")
            .header("stripe-signature", format!("t={now_s},v1={signature}"))
            .body(body.to_owned())?;
        let exchange = async {
            let stream = env.net.connect(&self.address).await?;
            let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
            let status = async move { anyhow::Ok(sender.send_request(request).await?.status()) };
            // The connection ends when `status` has dropped its sender.
            tokio::join!(status, connection).0
        };
        let status = within(&*env.clock, RESPONSE_WAIT_MAX, exchange)
            .await
            .context("no response")??;
        ensure!(status.is_success(), "the endpoint answered {status}");
        Ok(())
    }
}

/// Delivers the events of one sandbox.
pub struct WebhookSender {
    service: Arc<Service>,
    endpoint: WebhookEndpoint,
    /// The keys of the events that are pending or delivered.
    reported: HashSet<String>,
    /// Has the key of each delivered event on a line, so that the next start sends only the other
    /// events. A lost or damaged line costs one more delivery. `None`: there is no state file.
    delivered: Option<File>,
}

impl WebhookSender {
    pub(crate) fn open(service: Arc<Service>, endpoint: WebhookEndpoint) -> io::Result<Self> {
        let mut keys = Vec::new();
        let mut delivered = None;
        if let Some(state_file) = &service.settings.state_file {
            let mut path = state_file.clone().into_os_string();
            path.push(".delivered");
            let mut options = File::options();
            let mut file = options.read(true).append(true).create(true).open(path)?;
            file.read_to_end(&mut keys)?;
            delivered = Some(file);
        }
        let keys = String::from_utf8_lossy(&keys);
        Ok(WebhookSender {
            service,
            endpoint,
            reported: keys.lines().map(str::to_owned).collect(),
            delivered,
        })
    }

    /// Delivers events until the future is dropped.
    pub async fn run(mut self) -> Infallible {
        let env = &self.service.env;
        let mut pending = FuturesUnordered::new();
        let mut poll = env.clock.sleep(Duration::ZERO);
        loop {
            tokio::select! {
                () = &mut poll, if pending.len() < PENDING_MAX => {
                    let room = PENDING_MAX - pending.len();
                    for event in self.service.new_events(&mut self.reported, room) {
                        pending.push(self.endpoint.deliver(env, event));
                    }
                    poll = env.clock.sleep(POLL_INTERVAL);
                }
                Some(key) = pending.next() => {
                    if let Some(file) = &mut self.delivered
                        && let Err(error) = file.write_all(format!("{key}\n").as_bytes())
                    {
                        tracing::error!(%error, event = key, "cannot record a delivered webhook");
                    }
                }
            }
        }
    }
}
