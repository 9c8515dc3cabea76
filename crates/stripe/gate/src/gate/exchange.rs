//! The only place that sends a request to the provider: wait for the rate limit, connect, check the
//! lease, send. Recognizes requests that the provider turned away unprocessed. The provider's
//! module interprets all other responses.
//!
//! A `MoneyCall` can lead to a charge, and a `SafeCall` cannot. An `Obstacle` is a request that
//! failed for lack of a connection, at the rate limit, or because the provider refused the secret
//! key.

use std::time::Duration;

use billing_types::rule;
use http::StatusCode;

use super::{ChargeJob, Gate};
use crate::http::{HttpRequest, HttpResponse, NoResponse};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::pace::{PacedRequest, WINDOW};
use crate::port::LedgerPort;
use crate::provider::{
    CallContext, MoneyCall, ProviderAnswer, ProviderCall, Refusal, ResponseHints, SafeCall,
};

/// The longest pause before the next try to connect.
const CONNECT_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often a request is repeated after a 429. After that the invoice goes back to the ledger.
const REPEATS_MAX: u32 = 3;

/// The outcome of a request that the provider may have carried out.
#[derive(Debug)]
pub(super) struct ProviderReply {
    pub answer: ProviderAnswer,
    /// The provider repeated a stored answer, which may be out of date.
    pub replayed: bool,
    /// The provider says that the same request would get the same answer.
    pub should_not_retry: bool,
    /// The provider still works on an earlier request with this key, whose answer is to come.
    pub key_in_use: bool,
}

/// Why the provider did not carry out a request.
#[derive(Debug)]
pub(super) enum NotCarriedOut {
    /// The lease may be lost, so nothing was sent.
    LeaseLost,
    /// The attempt's send window is over, so nothing was sent.
    TooLate,
    /// The request did not reach the provider, or the provider turned it away.
    Obstacle(Obstacle),
}

impl From<Obstacle> for NotCarriedOut {
    fn from(obstacle: Obstacle) -> NotCarriedOut {
        NotCarriedOut::Obstacle(obstacle)
    }
}

/// Leaves out the query and the headers, which may hold personal data or the secret key.
fn request_span(request: &HttpRequest) -> tracing::Span {
    tracing::trace_span!(
        target: billing_env::SPANS,
        "provider",
        otel.name = request.method.as_str(),
        otel.kind = "client",
        url.path = request.path.split('?').next(),
        http.response.status_code = tracing::field::Empty,
        otel.status_code = tracing::field::Empty,
    )
}

impl Gate {
    /// Returns how many charges the worker should run at once: the charges needed to use up the
    /// current rate limit, plus the requests that are on their way. Further ones would only wait,
    /// while their checks for earlier payments grow old. `usize::MAX`: there is no limit.
    pub fn concurrency_wanted(&self) -> usize {
        self.pace
            .backlog_wanted()
            .saturating_add(self.connections.in_use())
    }

    /// Sends a request that can lead to a charge, and returns the provider's answer. Sends nothing
    /// unless the lease is valid and the attempt's send window is open, which it checks directly
    /// before the send. Waits for the rate limit, and repeats the request after a 429. A lost
    /// response is the answer `Unclear`, not an error.
    pub(super) async fn send_under_lease(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        call: MoneyCall<'_>,
    ) -> Result<ProviderReply, NotCarriedOut> {
        self.wait_while_held().await?;
        self.exchange(ProviderCall::Money(call), job.context(), || {
            if !job.lease.is_valid() && rule!(LeaseCheckedBeforeSend) {
                return Err(NotCarriedOut::LeaseLost);
            }
            if self.env.clock.boottime() >= job.send_until && rule!(KeyAgeCheckedBeforeSend) {
                return Err(NotCarriedOut::TooLate);
            }
            Ok(())
        })
        .await
    }

    /// Sends a request that only reads or that cancels a payment, and returns the provider's
    /// answer. Such a request needs no lease. Waits for the rate limit, and repeats the request
    /// after a 429. A lost response is the answer `Unclear`, not an error.
    pub(super) async fn send_without_lease(
        &self,
        call: SafeCall<'_>,
        context: CallContext<'_>,
    ) -> Result<ProviderReply, Obstacle> {
        self.wait_while_held().await?;
        self.exchange(ProviderCall::Safe(call), context, || Ok(()))
            .await
    }

    /// As [`Gate::send_without_lease`], for a read that checks the key. No hold delays it.
    pub(super) async fn send_about_key(
        &self,
        call: SafeCall<'_>,
    ) -> Result<ProviderReply, Obstacle> {
        self.exchange(ProviderCall::Safe(call), CallContext::NO_CHARGE, || Ok(()))
            .await
    }

    /// Whether the provider supports this call, which must be one that needs no attempt. Sends
    /// nothing.
    pub(super) fn provider_has(&self, call: SafeCall<'_>) -> bool {
        let call = ProviderCall::Safe(call);
        self.provider
            .request(call, CallContext::NO_CHARGE)
            .is_some()
    }

    /// Waits for the rate limit, sends the request if `check` allows it, and interprets the
    /// response. Repeats the request after a 429, up to `REPEATS_MAX` times.
    ///
    /// This must stay private, so that no other file can send a `MoneyCall` with a check of its
    /// own.
    async fn exchange<E: From<Obstacle>>(
        &self,
        call: ProviderCall<'_>,
        context: CallContext<'_>,
        check: impl Fn() -> Result<(), E>,
    ) -> Result<ProviderReply, E> {
        let Some(request) = self.provider.request(call, context) else {
            return Ok(unclear("this provider has no such call".to_owned()));
        };
        let clock = &self.env.clock;
        let mut repeats = 0;
        let (response, hints) = loop {
            let queued_at = clock.monotonic();
            let paced = self.pace.wait(call.operation()).await;
            self.metrics.count_wait(clock.monotonic().since(queued_at));
            let response = match self
                .connect_check_send(call, request.clone(), &check)
                .await?
            {
                Ok(response) => response,
                Err(no_response) => {
                    self.metrics.answers.count("no_response");
                    return Ok(unclear(no_response.to_string()));
                }
            };
            let hints = self.provider.hints(&response);
            let repeat = response.status == StatusCode::TOO_MANY_REQUESTS
                && self.adapt_to_429(&paced, &response, &hints);
            if !repeat || repeats == REPEATS_MAX {
                break (response, hints);
            }
            repeats += 1;
            self.metrics.answers.count("rate_limited");
            clock.sleep(WINDOW).await;
        };
        // An application may ask for more than a restricted key can read. The key itself is good.
        let is_forbidden_read = response.status == StatusCode::FORBIDDEN
            && matches!(call, ProviderCall::Safe(SafeCall::Read(_)));
        if !is_forbidden_read && let Some(obstacle) = self.turned_away(&response, &hints) {
            self.metrics.answers.count(obstacle.kind.code());
            self.refusals.log_message(response.status, &hints);
            return Err(E::from(obstacle));
        }
        match response
            .retry_after()
            .filter(|_| response.status.is_server_error())
        {
            Some(retry_after) => {
                let why = "the provider has an internal error and asks for a pause";
                self.pace.pause(Some(retry_after), Duration::MAX, why);
            }
            None => self.pace.reset_pauses(),
        }
        let mut answer = self.provider.interpret(call, context, &response);
        match &mut answer {
            ProviderAnswer::Refused(Refusal {
                error: Some(error), ..
            }) => error.request_id = hints.request_id,
            // The message may quote what the application has sent.
            ProviderAnswer::Read(_) => {}
            _ if context.charge.by_application || response.status == StatusCode::NOT_FOUND => {}
            _ => self.refusals.log_message(response.status, &hints),
        }
        self.metrics.count_answer(&answer);
        Ok(ProviderReply {
            answer,
            replayed: hints.replayed,
            should_not_retry: hints.should_not_retry,
            key_in_use: response.status == StatusCode::CONFLICT,
        })
    }

    /// Connects, runs `check`, and sends the request once. The outer error says why nothing was
    /// sent. After the inner error the provider may have carried the request out.
    async fn connect_check_send<E: From<Obstacle>>(
        &self,
        call: ProviderCall<'_>,
        mut request: HttpRequest,
        check: impl FnOnce() -> Result<(), E>,
    ) -> Result<Result<HttpResponse, NoResponse>, E> {
        let clock = &self.env.clock;
        let metrics = &self.metrics;
        let connection = match self.connections.connect().await {
            Ok(connection) => connection,
            Err(error) => {
                let why = error.to_string();
                let retry_in = self.pace.pause(None, CONNECT_PAUSE_MAX, &why);
                let kind = ObstacleKind::NotConnected;
                metrics.answers.count(kind.code());
                return Err(E::from(Obstacle::new(kind, why, retry_in)));
            }
        };
        if call.moves_money() {
            self.env.pauses.reach("before_send").await;
        }
        let span = request_span(&request);
        let sent_at = clock.monotonic();
        check()?;
        if call.moves_money() {
            // Nothing may wait between the check and the send. Only a simulation pauses here.
            self.env.pauses.reach("checked").await;
        }
        let credential = self.credential();
        // A read for an application may name another API version, or an empty one for none.
        let own = std::mem::replace(&mut request.headers, credential.headers.clone());
        for (name, value) in &own {
            if value.is_empty() {
                request.headers.remove(name);
            } else {
                request.headers.insert(name, value.clone());
            }
        }
        let response = connection
            .send(request, self.config.profile.request_timeout)
            .await;
        match &response {
            Ok(response) => span.record(
                "http.response.status_code",
                i64::from(response.status.as_u16()),
            ),
            Err(_) => span.record("otel.status_code", "error"),
        };
        let took = clock.monotonic().since(sent_at);
        metrics.request_seconds.observe(took.as_secs_f64());
        if call.moves_money() {
            self.env.pauses.reach("after_send").await;
        }
        // Some servers repeat the credential in their errors. Parts of the body go into logs and
        // into the ledger.
        Ok(response.map(|response| HttpResponse {
            body: credential.key.hidden_in(response.body),
            ..response
        }))
    }

    /// Lowers the gate's rate if that caused the 429. Returns true if the request may be repeated
    /// after `WINDOW`, and other requests need no pause.
    fn adapt_to_429(
        &self,
        request: &PacedRequest,
        response: &HttpResponse,
        hints: &ResponseHints,
    ) -> bool {
        let short = response.retry_after().is_none_or(|wait| wait <= WINDOW);
        hints.object_locked || (self.pace.slow_down(request) && short)
    }

    /// Returns the obstacle if the provider has refused the secret key or limited the rate. It has
    /// not carried out such a request. A rate limit also pauses the gate's other requests.
    fn turned_away(&self, response: &HttpResponse, hints: &ResponseHints) -> Option<Obstacle> {
        let error = self.provider.error_text(response);
        match response.status {
            StatusCode::TOO_MANY_REQUESTS if hints.object_locked => Some(Obstacle {
                kind: ObstacleKind::RateLimited,
                why: format!("another request holds a lock at the provider: {error}"),
                retry_in: WINDOW,
            }),
            StatusCode::TOO_MANY_REQUESTS => {
                let limit = hints
                    .rate_limit
                    .as_ref()
                    .map_or(String::new(), |limit| format!(" ({limit})"));
                let why = format!("the provider limits the rate{limit}: {error}");
                let retry_in = self.pace.pause(response.retry_after(), Duration::MAX, &why);
                Some(Obstacle::new(ObstacleKind::RateLimited, why, retry_in))
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Some(Obstacle {
                kind: ObstacleKind::KeyRefused,
                why: format!("the provider refuses the key: {error}"),
                retry_in: Duration::from_secs(60),
            }),
            _ => None,
        }
    }
}

fn unclear(why: String) -> ProviderReply {
    ProviderReply {
        answer: ProviderAnswer::Unclear(why),
        replayed: false,
        should_not_retry: false,
        key_in_use: false,
    }
}
