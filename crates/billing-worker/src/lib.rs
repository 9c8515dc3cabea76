//! The charge run: when to claim invoices, how many to charge at once, when to pause and when to
//! stop. The gate makes the charges, and checks the lease before each request.

mod check;
mod run;
mod stop;
mod tally;
mod webhooks;
mod without_payer;

pub use check::{ChargeCheck, Clearance};
pub use run::{Ending, Run, RunOptions};
pub use stop::{StopSignal, Stopper};
pub use tally::{RunPhase, Tally, Totals};
pub use webhooks::serve_webhooks;
pub use without_payer::InvoicesWithoutPayer;
