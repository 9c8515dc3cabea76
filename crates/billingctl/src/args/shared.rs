//! Arguments that several commands have, and the parsers of their values.

use std::time::Duration;

use clap::Args;
use jiff::tz::TimeZone;

#[derive(Debug, Args)]
pub struct Read {
    /// Accept an old answer: the asked node answers from its own state, without asking the leader.
    #[arg(long)]
    pub stale: bool,
}

#[derive(Debug, Args)]
pub struct Limit {
    /// Print at most so many rows. 0 prints all. Default: 100 on a terminal, all in a file or pipe.
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
}

#[derive(Debug, Args)]
pub struct Reason {
    /// The reason, for the audit log.
    #[arg(long, value_name = "TEXT")]
    pub reason: String,
}

#[derive(Clone, Debug, Default, Args)]
pub struct Zone {
    /// The time zone of dates, and of times without an offset: a name such as Europe/Berlin, or
    /// local for that of this machine. Default: UTC, but a time in a file, and the day of a payment
    /// there, need an offset or this flag.
    #[arg(long, value_name = "ZONE", value_parser = billing_explain::typed::time_zone)]
    pub time_zone: Option<TimeZone>,
}

impl Zone {
    pub fn or_utc(&self) -> TimeZone {
        self.time_zone.clone().unwrap_or(TimeZone::UTC)
    }
}

/// Turns a customer's name, as lists show it, into the customer's id. An id stays as it is, and so
/// does a text that makes no valid id.
pub fn customer(text: String) -> String {
    billing_explain::typed::customer_id(&text).map_or(text, |id| id.to_string())
}

/// Parses a time-out: a duration above zero.
pub fn timeout(text: &str) -> Result<Duration, String> {
    match span(text)? {
        Duration::ZERO => Err("must be longer than 0s".to_owned()),
        span => Ok(span),
    }
}

/// Parses a duration such as `30s`, `5m`, `1m30s` or `500ms`. A number without a unit is refused.
pub fn span(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text)
        .map_err(|error| format!("{error}; write a number and its unit: 500ms, 30s, 5m"))
}

/// As [`host_port`], but keeps `https://`, with which the client insists on TLS.
pub fn endpoint(text: &str) -> Result<String, String> {
    let address = host_port(text)?;
    if text.trim().starts_with("https://") {
        Ok(format!("https://{address}"))
    } else {
        Ok(address)
    }
}

/// Checks an address of the form `host:port`, with a port above 0. Drops `http://` or `https://`,
/// and a slash at the end.
pub fn host_port(text: &str) -> Result<String, String> {
    let text = text
        .trim()
        .trim_start_matches("http://")
        .trim_start_matches("https://")
        .trim_end_matches('/');
    match text.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) =>
        {
            Ok(text.to_owned())
        }
        _ => Err("write host:port, such as 127.0.0.1:7101".to_owned()),
    }
}
