//! The pages of the manual whose examples need only nodes. The first guide's program runs until a
//! signal, so `proto/python/tests/guides.py` tests it.

pub const README: &str = include_str!("../../../README.md");
pub const WEBHOOKS: &str = include_str!("../../../docs/clients/webhooks.md");
pub const INVOICE_CHANGES: &str = include_str!("../../../docs/clients/invoice-changes.md");
pub const LEASES: &str = include_str!("../../../docs/clients/leases.md");
pub const DAILY_WORK: &str = include_str!("../../../docs/operate/daily-work.md");
pub const PYTHON: &str = include_str!("../../../docs/reference/python.md");
pub const GRPC: &str = include_str!("../../../docs/reference/grpc.md");
/// `lease/http_leases/examples.rs` runs its lease client for the shell.
pub const HTTP_LEASES: &str = include_str!("../../../docs/reference/http-leases.md");
