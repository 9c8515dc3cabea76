//! Writes log events to stderr. Events may name invoices, holders and fencing tokens, which are no
//! secrets. They must never contain a request as a whole, a session's id or a secret.

use std::fmt;
use std::io::{self, Write};
use std::str::FromStr;

use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// `text` or `json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<LogFormat, String> {
        match text {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            _ => Err(format!("`{text}` is neither text nor json")),
        }
    }
}

/// Levels for libraries whose events repeat ours. The operator's filter comes later and wins.
const QUIET: &str = "openraft=error,h2=warn,hyper=warn,tonic=warn,tower=warn,sled=warn";

/// Parses a filter such as `info` or `info,billing_server=debug`. Noisy libraries get lower levels,
/// unless the filter names them.
pub fn filter(text: &str) -> Result<EnvFilter, String> {
    EnvFilter::builder()
        .parse(format!("{QUIET},{text}"))
        .map_err(|error| format!("{error}; such as info, or info,billing_server=debug"))
}

/// Writes events to stderr from now on, each with the node's id, since operators read the logs of
/// several nodes together. `log` is the filter, and `traces` exports spans as well. A second call
/// changes nothing.
pub fn start(
    node: u64,
    log: &str,
    format: LogFormat,
    traces: Option<Box<dyn Layer<Registry> + Send + Sync>>,
) -> Result<(), String> {
    let lines = tracing_subscriber::fmt::layer();
    let lines = match format {
        LogFormat::Text => lines
            .with_writer(io::stderr)
            .with_timer(TimeAndNode(node))
            .with_ansi(false)
            .with_target(false)
            .boxed(),
        LogFormat::Json => lines
            .json()
            .flatten_event(true)
            .with_writer(JsonWithNode(node))
            .boxed(),
    };
    let mut layers = vec![lines.with_filter(filter(log)?).boxed()];
    layers.extend(traces);
    let started = tracing_subscriber::registry().with(layers).try_init();
    if started.is_err() {
        tracing::debug!("events were being recorded already");
    }
    Ok(())
}

/// Begins a line with the time and the node's id.
struct TimeAndNode(u64);

impl FormatTime for TimeAndNode {
    fn format_time(&self, to: &mut Writer<'_>) -> fmt::Result {
        SystemTime.format_time(to)?;
        write!(to, " node-{}", self.0)
    }
}

/// Adds the node's id to every JSON object. Relies on the layer to write one whole object with each
/// call.
#[derive(Clone, Copy)]
struct JsonWithNode(u64);

impl<'a> MakeWriter<'a> for JsonWithNode {
    type Writer = JsonWithNode;
    fn make_writer(&'a self) -> JsonWithNode {
        *self
    }
}

impl Write for JsonWithNode {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut stderr = io::stderr().lock();
        match bytes.strip_prefix(b"{") {
            Some(rest) => {
                write!(stderr, "{{\"node_id\":{},", self.0)?;
                stderr.write_all(rest)?;
            }
            None => stderr.write_all(bytes)?,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
