//! Probes and metrics over HTTP, and traces over OpenTelemetry.
