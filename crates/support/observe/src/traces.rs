//! Sends traces to an OpenTelemetry collector, over OTLP and gRPC.
//!
//! Only spans with the target [`SPANS`] are sent. They may name invoices, but no session, request
//! body or secret. A slow collector delays nothing: the exporter drops spans when its queue is
//! full.

use std::collections::HashMap;
use std::error::Error;
use std::time::Duration;

use billing_env::SPANS;
use http::{HeaderMap, Uri};
use opentelemetry::KeyValue;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{TraceContextExt, TracerProvider};
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::{Level, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{Layer, Registry};

/// How long a process that exits waits for the collector to take its last spans.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);
/// The headers of W3C Trace Context.
const TRACE_PARENT: &str = "traceparent";
const TRACE_STATE: &str = "tracestate";

/// The exporter of one process. Dropping it sends the remaining spans.
pub struct Traces {
    provider: SdkTracerProvider,
}

impl Traces {
    /// Starts the exporter. It connects to `endpoint` when there is a span to send. `instance`
    /// tells the processes of one `service` apart. `OTEL_SERVICE_NAME` overrides `service`. Refuses
    /// an endpoint that is not `http://`.
    pub fn start(
        endpoint: &str,
        service: &'static str,
        instance: String,
    ) -> Result<Traces, Box<dyn Error + Send + Sync>> {
        let uri = endpoint.parse::<Uri>().ok();
        if uri.is_none_or(|uri| uri.scheme_str() != Some("http")) {
            return Err("--otlp-endpoint must look like http://127.0.0.1:4317. For TLS, let a collector on this machine forward the traces".into());
        }
        // The connection has its own thread, so that it outlives the runtime of the program.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let exporter = {
            let _entered = runtime.enter();
            SpanExporter::builder()
                .with_tonic()
                .with_endpoint(endpoint)
                .build()?
        };
        std::thread::Builder::new()
            .name("traces".to_owned())
            .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        let name = std::env::var("OTEL_SERVICE_NAME").unwrap_or_else(|_| service.to_owned());
        let resource = Resource::builder()
            .with_service_name(name)
            .with_attributes([
                KeyValue::new("service.instance.id", instance),
                KeyValue::new("service.version", billing_env::VERSION),
            ]);
        let provider = SdkTracerProvider::builder()
            .with_resource(resource.build())
            .with_batch_exporter(exporter)
            .build();
        Ok(Traces { provider })
    }

    /// Returns the `tracing` layer that passes the spans of the program to this exporter at every
    /// log level.
    #[must_use]
    pub fn layer(&self) -> Box<dyn Layer<Registry> + Send + Sync> {
        tracing_opentelemetry::layer()
            .with_tracer(self.provider.tracer("billingd"))
            .with_location(false)
            .with_threads(false)
            .with_target(false)
            .with_tracked_inactivity(false)
            .with_filter(Targets::new().with_target(SPANS, Level::TRACE))
            .boxed()
    }
}

impl Drop for Traces {
    fn drop(&mut self) {
        if let Err(error) = self.provider.shutdown_with_timeout(FLUSH_WITHIN) {
            tracing::warn!(%error, "the collector did not take the last spans");
        }
    }
}

/// The `traceparent` header for a call in the current span. None: that span is not recorded.
#[must_use]
pub fn trace_parent() -> Option<String> {
    let context = Span::current().context();
    if !context.span().span_context().is_sampled() {
        return None;
    }
    let mut headers = HashMap::new();
    TraceContextPropagator::new().inject_context(&context, &mut headers);
    headers.remove(TRACE_PARENT)
}

/// The span of one gRPC call on a node. It continues the caller's trace, if the call names one. A
/// call outside `billing.v1`, such as a health check, gets a disabled span.
#[must_use]
pub fn call_span(uri: &Uri, headers: &HeaderMap) -> Span {
    let Some(method) = uri
        .path()
        .strip_prefix('/')
        .filter(|path| path.starts_with("billing.v1."))
    else {
        return Span::none();
    };
    let span = tracing::trace_span!(
        target: SPANS,
        "call",
        otel.name = method,
        otel.kind = "server",
        rpc.system = "grpc",
        rpc.grpc.status_code = tracing::field::Empty,
    );
    let header = |name: &str| {
        Some((
            name.to_owned(),
            headers.get(name)?.to_str().ok()?.to_owned(),
        ))
    };
    let sent: HashMap<_, _> = [TRACE_PARENT, TRACE_STATE]
        .into_iter()
        .filter_map(header)
        .collect();
    // Fails only when the span is not recorded.
    let _ = span.set_parent(TraceContextPropagator::new().extract(&sent));
    span
}
