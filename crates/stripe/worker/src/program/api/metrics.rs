//! Counts the API's calls. No label comes from a request's text, so their number is bounded.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::Method;
use billing_env::{Clock, MonoTime};
use billing_observe::Scrape;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::stripe::is_for_stripe;
use crate::api::Api;

type Label = (&'static str, &'static str);

/// The number and the duration of the API's calls, by route.
#[derive(Clone)]
pub struct ApiMetrics {
    calls: Family<[Label; 2], Counter>,
    seconds: Family<[Label; 1], Histogram>,
}

/// A call that is running. It is counted when it is dropped, so also if the caller hangs up.
pub struct CountedCall {
    metrics: ApiMetrics,
    route: Label,
    clock: Arc<dyn Clock>,
    began: MonoTime,
    result: &'static str,
}

impl ApiMetrics {
    pub fn new() -> ApiMetrics {
        let histogram = || Histogram::new(exponential_buckets(0.005, 2.0, 15));
        ApiMetrics {
            calls: Family::default(),
            seconds: Family::new_with_constructor(histogram),
        }
    }

    /// Starts to time a request. It counts as `abandoned`, unless [`CountedCall::answered`]
    /// follows.
    pub fn begin(&self, request: &Request, clock: Arc<dyn Clock>) -> CountedCall {
        let route = ("route", route_of(request));
        // Prometheus sees the first increase only of a series that has been 0.
        for result in ["unavailable", "abandoned"] {
            self.calls
                .get_or_create(&[route, ("result", result)])
                .inc_by(0);
        }
        CountedCall {
            metrics: self.clone(),
            route,
            began: clock.monotonic(),
            clock,
            result: "abandoned",
        }
    }

    /// Adds the API's metrics to a scrape.
    pub fn add_to(&self, scrape: &mut Scrape, api: &Api) {
        scrape.add(
            "billingd_api_calls_total",
            "Calls of the HTTP API by route and result",
            self.calls.clone(),
        );
        scrape.add(
            "billingd_api_call_duration_seconds",
            "Time from the head of a request until its response",
            self.seconds.clone(),
        );
        scrape.gauges(
            "billingd_api_calls_waiting",
            "Calls that run or wait",
            "kind",
            api.calls_waiting()
                .map(|(kind, calls)| (kind, calls as f64)),
        );
    }
}

impl CountedCall {
    /// Counts the call with the result that this HTTP status stands for.
    pub fn answered(mut self, status: u16) {
        self.result = match status {
            ..400 => "ok",
            402 => "declined",
            500.. => "unavailable",
            _ => "refused",
        };
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        let ApiMetrics { calls, seconds } = &self.metrics;
        let labels = [self.route, ("result", self.result)];
        let took = self.clock.monotonic().since(self.began);
        calls.get_or_create(&labels).inc();
        seconds
            .get_or_create(&[self.route])
            .observe(took.as_secs_f64());
    }
}

/// Returns the label `route` of a request. The labels `job_*` are for Stripe's libraries.
fn route_of(request: &Request) -> &'static str {
    let segments: Vec<&str> = request.uri().path().split('/').skip(2).collect();
    match (request.method(), &segments[..]) {
        (&Method::POST, ["payment_intents"]) => "job_charge",
        _ if is_for_stripe(request) => "job_other",
        (_, ["invoices", _, "charge"]) => "charge",
        (_, ["invoices", _, "pay-now"]) => "pay_now",
        (_, ["invoices", _, "cancel"]) => "cancel",
        (_, ["invoices", _, "deferral"]) => "deferral",
        (_, ["invoices", _, "credits", _]) => "credit",
        (&Method::PUT, ["invoices", _]) => "debt",
        (_, ["invoices", _]) => "invoice",
        (_, ["events"]) => "events",
        _ => "other",
    }
}
