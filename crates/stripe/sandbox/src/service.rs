//! The HTTP service: checks the API key, the idempotency key and the faults, and then executes the
//! request. A request is executed even if its client disconnects, as at a real provider.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use billing_env::{Env, MonoTime};
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use http::{Method, StatusCode};
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::auth::{self, ApiKey};
use crate::browser;
use crate::defects::Defect;
use crate::error::{ApiError, ApiResult};
use crate::faults::{FaultGenerator, Faults, PostFaults, RefuseAll};
use crate::form::Params;
use crate::keys::{KeyCheck, Keys, StoredResponse};
use crate::late::{LateQueue, LateWork};
use crate::limits::{IN_FLIGHT_MAX, KEY_LENGTH_MAX};
use crate::objects::IntentStatus;
use crate::operations::{Call, Context};
use crate::provider::{Event, Moment, Provider};
use crate::races::{Racer, Races};
use crate::rate::{RateLimiter, RateLimits};
use crate::request::{CONFIRM_INTENT, ReceivedRequest};
use crate::settings::Settings;
use crate::state_file::StateFile;

pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const IDEMPOTENT_REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");
const ORIGINAL_REQUEST: HeaderName = HeaderName::from_static("original-request");
const REQUEST_ID: HeaderName = HeaderName::from_static("request-id");
/// The limiter that refused the request. A 429 without this header was not caused by a rate limit.
const RATE_LIMITED_REASON: HeaderName = HeaderName::from_static("stripe-rate-limited-reason");
/// Whether Stripe's client libraries may retry by themselves. They do not retry after a rate limit,
/// because that would add to the load. The caller may retry later.
const SHOULD_RETRY: HeaderName = HeaderName::from_static("stripe-should-retry");

/// What all requests share.
pub struct Service {
    pub env: Env,
    pub settings: Settings,
    state: Mutex<ServiceState>,
    running_requests: Arc<Semaphore>,
}

pub struct ServiceState {
    pub provider: Provider,
    pub keys: Keys,
    generator: FaultGenerator,
    pub faults: Faults,
    pub rate: RateLimiter,
    races: Races,
    late: LateQueue,
    /// Gets each new or changed charge as one line of JSON. The sandbox never reads it.
    journal: Option<File>,
    file: Option<StateFile>,
    /// False: no object has changed since `Service::new_events` last returned all events.
    may_have_events: bool,
}

impl ServiceState {
    /// Writes the new and changed charges to the journal.
    fn note_changed_charges(&mut self) {
        for charge in self.provider.take_changed_charges() {
            self.may_have_events = true;
            tracing::debug!(%charge, "charged");
            if let Some(journal) = &mut self.journal
                && let Err(error) = journal.write_all(format!("{charge}\n").as_bytes())
            {
                tracing::error!(%error, %charge, "cannot write the charge to the journal");
            }
        }
    }
}

/// An injected fault lost the response: the connection is closed instead.
#[derive(Clone, Debug, thiserror::Error)]
#[error("an injected fault lost the response")]
pub struct ResponseLost;

/// Values for the response headers.
#[derive(Default)]
struct ResponseHeaders {
    request_id: String,
    key: Option<String>,
    replay_of: Option<String>,
    /// The response is that of an executed POST, so its key would replay it.
    is_final: bool,
}

impl Service {
    pub fn new(env: Env, settings: Settings, journal: Option<File>) -> Service {
        let state = ServiceState {
            provider: Provider::new(settings.processing),
            keys: Keys::new(settings.key_retention),
            generator: FaultGenerator::new(settings.seed),
            faults: settings.faults.clone(),
            rate: RateLimiter::default(),
            races: Races::default(),
            late: LateQueue::default(),
            journal,
            file: None,
            may_have_events: true,
        };
        Service {
            env,
            settings,
            state: Mutex::new(state),
            running_requests: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
        }
    }

    /// Executes the requests in a state file again, and appends to it from now on.
    pub fn restore(&self, path: &Path, route: fn(Method, &[u8]) -> Option<Call>) -> io::Result<()> {
        // The old requests must not reach the journal again.
        let replay = Service::new(self.env.clone(), self.settings.clone(), None);
        let file = StateFile::open(path, self.env.random.clone(), |change| {
            let (method, path) = change.request.split_once(' ')?;
            let call = route(method.parse().ok()?, path.as_bytes())?;
            let state = &mut replay.state();
            state.generator = FaultGenerator::new(change.seed);
            state.faults.decline_share = change.decline_share;
            Some(replay.execute_at(state, &call, change.params.clone(), change.time()))
        })?;
        let mut state = self.state();
        state.provider = replay.state.into_inner().provider;
        state.file = Some(file);
        Ok(())
    }

    /// Returns the books (the charges of each invoice, and totals). First executes the requests
    /// that a fault has postponed until now, and ends the bank debits that are due.
    pub fn books(&self) -> Value {
        let now = self.now();
        let mut state = self.state();
        self.execute_late_requests(&mut state, now);
        state.provider.advance(now);
        state.provider.books()
    }

    /// As [`Provider::new_events`]. First catches up with the time, as [`Service::books`] does.
    pub fn new_events(&self, reported: &mut HashSet<String>, limit: usize) -> Vec<Event> {
        let now = self.now();
        let mut state = self.state();
        self.execute_late_requests(&mut state, now);
        state.provider.advance(now);
        state.note_changed_charges();
        if !state.may_have_events {
            return Vec::new();
        }
        let events = state.provider.new_events(reported, limit);
        state.may_have_events = events.len() == limit;
        events
    }

    fn now(&self) -> Moment {
        let wall_ms = self.env.clock.wall_ms();
        Moment {
            // Only the wall clock goes on through a reboot.
            mono: match self.settings.state_file {
                Some(_) => MonoTime(0) + Duration::from_millis(wall_ms),
                None => self.env.clock.monotonic(),
            },
            unix_s: wall_ms / 1_000,
        }
    }

    /// Locks the state that all requests share.
    pub fn state(&self) -> MutexGuard<'_, ServiceState> {
        self.state.lock()
    }

    /// Serves an API request: checks its API key, the rate limits and its idempotency key, injects
    /// faults, and executes it. Runs in its own task, so that it completes even if the client
    /// disconnects. Answers 429 while `IN_FLIGHT_MAX` requests run. A response that a fault has
    /// lost has the extension `ResponseLost`.
    pub async fn serve_detached(self: Arc<Self>, request: ReceivedRequest) -> Response {
        let Ok(permit) = self.running_requests.clone().try_acquire_owned() else {
            return self.refuse(
                ApiError::concurrency_exceeded(),
                &ResponseHeaders::default(),
            );
        };
        let task = tokio::spawn(async move {
            let mut racer = self.state().races.join(&request.headers);
            let response = self.serve(request, &mut racer).await;
            // A request that was refused or replayed has not waited yet.
            if let Some(racer) = racer {
                racer.wait_for_others(&*self.env.clock).await;
            }
            drop(permit);
            response
        });
        // An axum handler cannot fail, so the response carries the loss to `SandboxHandle::answer`.
        let response = task.await.unwrap_or(Err(ResponseLost));
        response.unwrap_or_else(|lost| Extension(lost).into_response())
    }

    async fn serve(
        &self,
        request: ReceivedRequest,
        racer: &mut Option<Racer>,
    ) -> Result<Response, ResponseLost> {
        let response_headers = ResponseHeaders {
            request_id: format!("req_{}", self.state().generator.random_id()),
            ..ResponseHeaders::default()
        };
        let (key, params) = match self.authenticate(&request) {
            Ok(admitted) => admitted,
            Err(error) => return Ok(self.refuse(error, &response_headers)),
        };
        for (call, params) in self.settings.create_payers.imports(&request) {
            // If the payer is still missing, the request itself reports that.
            let _ = self.execute_at(&mut self.state(), &call, params, self.now());
        }
        if request.method != Method::POST {
            let pause = self.delay_before_execution(&request);
            self.env.clock.sleep(pause).await;
            let result = self.execute(&mut self.state(), &request, params, &key, None);
            return Ok(reply(&answer_to(&result), &response_headers));
        }
        self.post(request, key, params, response_headers, racer)
            .await
    }

    async fn post(
        &self,
        request: ReceivedRequest,
        caller: ApiKey,
        params: Params,
        mut response_headers: ResponseHeaders,
        racer: &mut Option<Racer>,
    ) -> Result<Response, ResponseLost> {
        let key = match idempotency_key(&request.headers) {
            Ok(key) => key,
            Err(error) => return Ok(self.refuse(error, &response_headers)),
        };
        response_headers.key = key.clone();
        let (faults_of_post, key) = {
            let mut state = self.state();
            let faults = state.faults.clone();
            (
                state.generator.faults_of_next_post(&faults),
                key.filter(|_| !faults.ignore_keys),
            )
        };
        if let Some(key) = &key {
            let key_check = {
                let now = self.now().mono;
                let compared = match self.settings.defect {
                    Some(Defect::AnyParameters) => &Params::default(),
                    _ => &params,
                };
                self.state()
                    .keys
                    .claim(&caller.account, key, &request.path, compared, now)
            };
            let error = match key_check {
                KeyCheck::Execute => None,
                KeyCheck::Replay(answer) => {
                    response_headers.replay_of = Some(answer.request_id);
                    let answer = (answer.status, answer.body);
                    return self
                        .deliver(answer, &response_headers, faults_of_post)
                        .await;
                }
                KeyCheck::InUse if self.settings.defect == Some(Defect::KeyRace) => None,
                KeyCheck::InUse => Some(ApiError::key_in_use(key)),
                KeyCheck::OtherPath(path) => Some(ApiError::key_reused(&format!(
                    "Keys for idempotent requests can only be used for the same endpoint they were first used for ('{}' vs '{path}'). Try using a key other than '{key}' if you meant to execute a different request.",
                    request.path
                ))),
                KeyCheck::OtherParameters => Some(ApiError::key_reused(&format!(
                    "Keys for idempotent requests can only be used with the same parameters they were first used with. Try using a key other than '{key}' if you meant to execute a different request."
                ))),
            };
            if let Some(error) = error {
                return Ok(self.refuse(error, &response_headers));
            }
        }
        let on_arrival = self.state().provider.status(&request.call.id);
        let pause = self.delay_before_execution(&request);
        self.env.clock.sleep(pause).await;
        if let Some(racer) = racer.take() {
            racer.wait_for_others(&*self.env.clock).await;
            // A confirmation waits for the bank, so a cancellation overtakes it.
            if request.endpoint() == CONFIRM_INTENT {
                tokio::task::yield_now().await;
            }
        }
        let answer = {
            let mut state = self.state();
            let result = if faults_of_post.error_before {
                Err(ApiError::internal())
            } else if faults_of_post.complete_late {
                self.queue_late_request(&mut state, &request, params);
                Err(ApiError::internal())
            } else {
                let result = self.execute(&mut state, &request, params, &caller, on_arrival);
                match &result {
                    Err(error) if !error.executed => result,
                    _ if faults_of_post.error_after => Err(ApiError::internal()),
                    _ => result,
                }
            };
            let answer = answer_to(&result);
            let executed = result.as_ref().err().is_none_or(|error| error.executed);
            response_headers.is_final = executed && !faults_of_post.garble;
            if let Some(key) = &key {
                let declined = answer.0 == StatusCode::PAYMENT_REQUIRED;
                if executed && !(declined && state.faults.forget_declines) {
                    let (status, body) = answer.clone();
                    let response = StoredResponse {
                        status,
                        body,
                        request_id: response_headers.request_id.clone(),
                    };
                    state.keys.store(&caller.account, key, response);
                } else {
                    state.keys.drop_claim(&caller.account, key);
                }
            }
            answer
        };
        self.deliver(answer, &response_headers, faults_of_post)
            .await
    }

    /// Returns the response, unless a fault loses or garbles it.
    async fn deliver(
        &self,
        answer: (StatusCode, Bytes),
        response_headers: &ResponseHeaders,
        faults_of_post: PostFaults,
    ) -> Result<Response, ResponseLost> {
        let pause = {
            let mut state = self.state();
            let range = state.faults.reply_delay_ms.clone();
            state.generator.pause(&range)
        };
        self.env.clock.sleep(pause).await;
        if faults_of_post.lose_reply {
            return Err(ResponseLost);
        }
        if faults_of_post.garble {
            return Ok(reply(
                &(StatusCode::OK, Bytes::from_static(b"{\"id\": \"pi_\xff")),
                response_headers,
            ));
        }
        Ok(reply(&answer, response_headers))
    }

    /// Executes a request. The response shows the objects as the caller's API key sees them.
    fn execute(
        &self,
        state: &mut ServiceState,
        request: &ReceivedRequest,
        mut params: Params,
        caller: &ApiKey,
        on_arrival: Option<IntentStatus>,
    ) -> ApiResult {
        let now = self.now();
        self.execute_late_requests(state, now);
        let adapt = |value: &mut Value| {
            if caller.live {
                mark_live(value);
            }
            if caller.is_publishable() {
                browser::hide_merchant_fields(value);
            }
        };
        if let Some(defect) = self.settings.defect {
            defect.before(&mut state.provider, request, &mut params, on_arrival);
        }
        let mut answer = self.execute_at(state, &request.call, params, now);
        if let Some(defect) = self.settings.defect {
            defect.after(&mut state.provider, request, &mut answer, now);
        }
        let mut value = answer.map_err(|error| error.with_fields(adapt))?;
        adapt(&mut value);
        Ok(value)
    }

    /// Queues a request for later. It is executed at the first access after that time, with that
    /// time as its date.
    fn queue_late_request(
        &self,
        state: &mut ServiceState,
        request: &ReceivedRequest,
        params: Params,
    ) {
        let later = Duration::from_millis(state.faults.complete_late_ms);
        let now = self.now();
        let work = LateWork {
            due: Moment {
                mono: now.mono + later,
                unix_s: now.unix_s + later.as_secs(),
            },
            call: request.call.clone(),
            params,
        };
        if let Some(work) = state.late.push(work) {
            self.execute_late_request(state, work, now);
        }
    }

    /// Executes the queued requests that are due.
    fn execute_late_requests(&self, state: &mut ServiceState, now: Moment) {
        while let Some(work) = state.late.pop_due(now) {
            let due = work.due;
            self.execute_late_request(state, work, due);
        }
    }

    fn execute_late_request(&self, state: &mut ServiceState, work: LateWork, at: Moment) {
        // The client has already received a 500. Only the books show the result.
        if let Err(error) = self.execute_at(state, &work.call, work.params, at) {
            tracing::debug!(?error, id = work.call.id, "a late request was refused");
        }
    }

    /// Executes a request at the given time, and writes the journal.
    fn execute_at(
        &self,
        state: &mut ServiceState,
        call: &Call,
        params: Params,
        now: Moment,
    ) -> ApiResult {
        let mut context = Context {
            provider: &mut state.provider,
            now,
            generator: &mut state.generator,
            decline_share: state.faults.decline_share,
            limits: self.settings.amount_limits,
            search_lag: self.settings.search_lag,
        };
        let result = match &mut state.file {
            Some(file) => file.execute(call, context, params),
            None => call.execute(&mut context, params),
        };
        state.may_have_events |= !call.request.starts_with("GET ");
        state.note_changed_charges();
        result
    }

    /// The response to a request that was not executed.
    fn refuse(&self, error: ApiError, response_headers: &ResponseHeaders) -> Response {
        let rate_limited = error.rate_limited;
        let mut response = reply(&answer_to(&Err(error)), response_headers);
        if let Some(reason) = rate_limited {
            let headers = response.headers_mut();
            headers.insert(RATE_LIMITED_REASON, HeaderValue::from_static(reason));
            headers.insert(SHOULD_RETRY, HeaderValue::from_static("false"));
            let retry_after_s = self.state().faults.retry_after_s;
            if retry_after_s > 0 {
                headers.insert(RETRY_AFTER, HeaderValue::from(retry_after_s));
            }
        } else if response.status() == StatusCode::TOO_MANY_REQUESTS {
            response
                .headers_mut()
                .insert(SHOULD_RETRY, HeaderValue::from_static("true"));
        }
        response
    }

    fn delay_before_execution(&self, request: &ReceivedRequest) -> Duration {
        let ServiceState {
            generator, faults, ..
        } = &mut *self.state();
        let mut delay = generator.pause(&faults.delay_ms);
        if request.path.ends_with("/confirm") {
            delay += generator.pause(&faults.confirm_delay_ms);
        }
        delay
    }

    /// Applies the injected refusals and the rate limit. Stripe checks its limits before
    /// idempotency keys, so a key does not store this response.
    fn check_limits(&self, key: &ApiKey, request: &ReceivedRequest) -> Result<(), ApiError> {
        let now = self.now().mono;
        let mut state = self.state();
        match state.faults.refuse_all {
            RefuseAll::No => {}
            RefuseAll::KeyExpired => return Err(ApiError::key_expired(&key.masked())),
            RefuseAll::NotPermitted => return Err(ApiError::not_permitted(&key.masked())),
            RefuseAll::RateLimited => return Err(ApiError::rate_exceeded()),
            RefuseAll::Locked => return Err(ApiError::lock_timeout()),
        }
        if state.faults.refuse_search > 0 && request.path.ends_with("/search") {
            return Err(ApiError::search_refused(
                state.faults.refuse_search,
                &key.masked(),
            ));
        }
        let limits = if state.faults.stripe_limits {
            RateLimits::stripe(key.live)
        } else {
            RateLimits {
                all: state.faults.rate,
                each_endpoint: 0,
            }
        };
        state
            .rate
            .admit(&key.account, request.endpoint(), limits, now)
    }

    /// Returns the API key and the parameters. A request that fails here stores nothing under its
    /// idempotency key.
    fn authenticate(&self, request: &ReceivedRequest) -> Result<(ApiKey, Params), ApiError> {
        let key = auth::api_key(&request.headers, self.settings.live)?;
        self.check_limits(&key, request)?;
        let params = parameters(request)?;
        if key.is_publishable() {
            browser::admit(request, &params)?;
        }
        Ok((key, params))
    }

    /// Executes a request under `/_config/`. It needs no API key, and no fault applies. The
    /// parameter `at` sets the request's time, in Unix seconds. First executes the requests that a
    /// fault has postponed until now.
    pub fn execute_for_operator(&self, request: &ReceivedRequest) -> ApiResult {
        let mut params = match request.method {
            Method::GET => Params::parse(request.query.as_bytes())?,
            _ => Params::parse(&request.body)?,
        };
        let mut state = self.state();
        let mut now = self.now();
        self.execute_late_requests(&mut state, now);
        now.unix_s = params.take_integer("at")?.unwrap_or(now.unix_s);
        let decline_share = std::mem::take(&mut state.faults.decline_share);
        let answer = self.execute_at(&mut state, &request.call, params, now);
        state.faults.decline_share = decline_share;
        answer
    }
}

/// Turns a result into a JSON response, without headers for a request id or an idempotency key.
pub fn plain_response(answer: &ApiResult) -> Response {
    reply(&answer_to(answer), &ResponseHeaders::default())
}

fn parameters(request: &ReceivedRequest) -> Result<Params, ApiError> {
    if request.method != Method::POST {
        return Params::parse(request.query.as_bytes());
    }
    let form = request
        .headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .is_none_or(|value| value.starts_with("application/x-www-form-urlencoded"));
    if !form && !request.body.is_empty() {
        return Err(ApiError::malformed(
            "Invalid request: send parameters as application/x-www-form-urlencoded, not as JSON.",
        ));
    }
    Params::parse(&request.body)
}

fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let Some(value) = headers.get(IDEMPOTENCY_KEY) else {
        return Ok(None);
    };
    match value.to_str() {
        Ok(key) if (1..=KEY_LENGTH_MAX).contains(&key.len()) => Ok(Some(key.to_owned())),
        Ok(_) | Err(_) => Err(ApiError::malformed(format!(
            "An Idempotency-Key has 1 to {KEY_LENGTH_MAX} printable characters."
        ))),
    }
}

/// Sets `livemode` in an object and in all objects inside it. At Stripe, a key can access only
/// objects of its own mode. The sandbox has one set of objects for both modes.
fn mark_live(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match field {
                    Value::Bool(live) if name == "livemode" => *live = true,
                    field => mark_live(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(mark_live),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn answer_to(result: &ApiResult) -> (StatusCode, Bytes) {
    match result {
        Ok(value) => (StatusCode::OK, Bytes::from(value.to_string())),
        Err(error) => (error.status, Bytes::from(error.to_json().to_string())),
    }
}

fn reply(answer: &(StatusCode, Bytes), response_headers: &ResponseHeaders) -> Response {
    let mut response = Response::new(Body::from(answer.1.clone()));
    *response.status_mut() = answer.0;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if answer.0 == StatusCode::INTERNAL_SERVER_ERROR || response_headers.is_final {
        // A retry with the same key would only get the same response. The header does not say
        // whether the request was executed.
        headers.insert(SHOULD_RETRY, HeaderValue::from_static("false"));
    }
    let named = [
        (
            REQUEST_ID,
            Some(&response_headers.request_id).filter(|id| !id.is_empty()),
        ),
        (IDEMPOTENCY_KEY, response_headers.key.as_ref()),
        (ORIGINAL_REQUEST, response_headers.replay_of.as_ref()),
    ];
    for (name, value) in named {
        if let Some(value) = value.and_then(|text| HeaderValue::from_str(text).ok()) {
            headers.insert(name, value);
        }
    }
    if response_headers.replay_of.is_some() {
        headers.insert(IDEMPOTENT_REPLAYED, HeaderValue::from_static("true"));
    }
    response
}
