//! Collects the metrics of one scrape, and writes them in Prometheus' text format.

use std::fs;
use std::sync::atomic::AtomicU64;

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Metric, Registry};
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The response to one request for `/metrics`. Each scrape begins empty, so a series ends when its
/// subject is gone. Names are given in full, as a query has them.
pub struct Scrape(Registry);

impl Scrape {
    /// Creates a scrape that begins with Prometheus' standard metrics of a process.
    #[must_use]
    pub fn of_process(started_unix_ms: u64) -> Scrape {
        let mut scrape = Scrape(Registry::default());
        let started = started_unix_ms as f64 / 1e3;
        scrape.gauge(
            "process_start_time_seconds",
            "Unix time of the start",
            started,
        );
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let cpu = ConstCounter::new(cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9);
        scrape.add("process_cpu_seconds_total", "CPU time used", cpu);
        if let Some(bytes) = resident_bytes() {
            scrape.gauge("process_resident_memory_bytes", "Memory in use", bytes);
        }
        if let Ok(files) = fs::read_dir("/proc/self/fd") {
            scrape.gauge("process_open_fds", "Open files", files.count() as f64);
        }
        if let Some(max) = getrlimit(Resource::Nofile).current {
            scrape.gauge("process_max_fds", "Limit of open files", max as f64);
        }
        scrape
    }

    /// Adds a counter, a histogram or a family of them.
    pub fn add(&mut self, name: &str, help: &str, metric: impl Metric) {
        // The encoder appends these suffixes itself.
        let name = name.trim_end_matches("_total").trim_end_matches("_info");
        self.0.register(name, help, metric);
    }

    /// Adds a value that may rise and fall. `true` is 1.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Into<f64>) {
        self.add(name, help, ConstGauge::new(value.into()));
    }

    /// Adds a count that never falls.
    pub fn counter(&mut self, name: &str, help: &str, count: u64) {
        self.add(name, help, ConstCounter::new(count));
    }

    /// Adds a gauge for each value of `label`.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl ToString, impl Into<f64>)>,
    ) {
        let family = Family::<_, Gauge<f64, AtomicU64>>::default();
        for (key, value) in values {
            let labels = [(label, key.to_string())];
            family.get_or_create(&labels).set(value.into());
        }
        self.add(name, help, family);
    }

    /// Adds a counter for each value of `label`.
    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        counts: impl IntoIterator<Item = (&'static str, u64)>,
    ) {
        let family = Family::<_, Counter>::default();
        for (key, count) in counts {
            family.get_or_create(&[(label, key)]).inc_by(count);
        }
        self.add(name, help, family);
    }

    /// Adds a counter for each set of values of `labels`.
    pub fn counters_by<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&'static str; N],
        counts: impl IntoIterator<Item = ([&'a str; N], u64)>,
    ) {
        let family = Family::<_, Counter>::default();
        for (values, count) in counts {
            let pairs: Vec<_> = labels.into_iter().zip(values.map(str::to_owned)).collect();
            family.get_or_create(&pairs).inc_by(count);
        }
        self.add(name, help, family);
    }

    /// Adds strings, as the labels of a series whose value is 1.
    pub fn info(&mut self, name: &str, help: &str, labels: Vec<(&'static str, String)>) {
        self.add(name, help, Info::new(labels));
    }

    /// Adds when the certificates of the process expire, in Unix seconds. `own` is for its
    /// certificate, and `authority` for its CA.
    pub fn certificates(&mut self, own: Option<i64>, authority: i64) {
        let ends = [("own", own), ("authority", Some(authority))].into_iter();
        self.gauges(
            "billingd_certificate_expiry_timestamp_seconds",
            "Unix time at which a certificate in use expires",
            "certificate",
            ends.filter_map(|(certificate, end)| Some((certificate, end? as f64))),
        );
    }
}

impl IntoResponse for Scrape {
    fn into_response(self) -> Response {
        let mut text = String::new();
        match prometheus_text::encode(&mut text, &self.0) {
            Ok(()) => ([(CONTENT_TYPE, TEXT_FORMAT)], text).into_response(),
            Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    }
}

fn resident_bytes() -> Option<f64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let kilobytes = status.split_once("VmRSS:")?.1.split_whitespace().next()?;
    Some(kilobytes.parse::<f64>().ok()? * 1_024.0)
}
