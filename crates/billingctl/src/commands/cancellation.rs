//! Cancels one invoice, and waits while a worker cancels its open payment at the provider.

use std::time::Duration;

use billing_client::{Client, Rejection};
use billing_env::Clock;
use billing_proto::{
    Failure,
    v1::{CancelAction, InvoiceStatus, act_request::Action},
};

use super::act;
use crate::{cluster::Cluster, failure::Problem, output::InvoiceFacts, text::id_argument};

/// How often `--wait` reads the invoice.
const READ_EVERY: Duration = Duration::from_millis(500);

/// Cancels the invoice, or withdraws it if a charge attempt is open. An operator can undo both.
///
/// `Act` always withdraws, so it would leave a declined invoice IN_DOUBT until a worker has
/// cancelled its payment. `CancelInvoice` closes that invoice at once.
pub async fn send(
    client: &Client,
    invoice_id: &str,
    reason: &str,
) -> Result<InvoiceStatus, Failure> {
    match client.cancel_invoice(invoice_id, reason).await {
        Err(Failure::Rejected(Rejection::AttemptOpen { .. })) => {
            act::send(
                client,
                Action::Cancel(CancelAction::new(invoice_id, reason)),
            )
            .await
        }
        answer => answer,
    }
}

/// Reads the invoice until its payment is cancelled or `wait` is over. The cancellation has begun,
/// so an invoice that cannot be read is an unknown outcome.
pub async fn outcome(
    cluster: &Cluster,
    clock: &dyn Clock,
    invoice_id: &str,
    wait: Duration,
) -> Result<InvoiceFacts, Problem> {
    let began = clock.monotonic();
    loop {
        let answer = cluster.invoice(invoice_id).await;
        let ended = answer
            .as_ref()
            .is_ok_and(|state| !has_open_payment(state.api_status()) && !state.closing_object);
        let left = wait.saturating_sub(clock.monotonic().since(began));
        if ended || left.is_zero() {
            return answer.map_err(|problem| {
                Problem::unknown(
                    format!(
                        "a worker cancels the payment of invoice {invoice_id} at the provider, and the invoice could not be read: {}",
                        problem.what()
                    ),
                    format!(
                        "see how it ends: billingctl invoice get {}",
                        id_argument(invoice_id)
                    ),
                )
            });
        }
        clock.sleep(READ_EVERY.min(left)).await;
    }
}

/// Whether a payment may be running in this status: CHARGING, IN_DOUBT or WAITING.
pub fn has_open_payment(status: InvoiceStatus) -> bool {
    matches!(
        status,
        InvoiceStatus::Charging | InvoiceStatus::InDoubt | InvoiceStatus::Waiting
    )
}

#[cfg(test)]
mod tests {
    use billing_env::RealClock;

    use super::*;
    use crate::failure::Exit;

    #[tokio::test]
    async fn a_failed_read_after_the_cancellation_is_an_unknown_outcome() {
        let cluster = Cluster::unreachable();
        let clock = RealClock::new();
        let read = outcome(&cluster, &clock, "inv-7", Duration::ZERO).await;
        let problem = read.expect_err("no node answers");
        assert_eq!(problem.exit(), Exit::Unknown);
        assert!(
            problem.text().contains("billingctl invoice get inv-7"),
            "{}",
            problem.text()
        );
    }
}
