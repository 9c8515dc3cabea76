//! Asks the cluster which invoices are due. The answer is only advice, and permits no charge.

use std::time::Duration;

use billing_proto::{Failure, v1};
use prost::Message;

use crate::calls::{Repeat, TimeLimits};
use crate::client::Client;
use crate::leases::millis;
use crate::request_size::check_size;
use crate::unary::{self, Unary};

unary::unary! {
    OwnInvoiceService {
        GetDueInvoices(GetDueInvoicesRequest) -> GetDueInvoicesResponse,
    }
}

/// The longest wait that a node accepts.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Which ids [`Client::due_invoices`] returns, and how long it waits for them.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct DueOptions {
    request: v1::GetDueInvoicesRequest,
    wait: Duration,
}

impl DueOptions {
    /// Selects the invoices of this provider. Default: the client's
    /// [`crate::ClientBuilder::provider`].
    pub fn provider(mut self, name: &str) -> Self {
        name.clone_into(&mut self.request.provider);
        self
    }

    /// Selects the ids that begin with this text. Default: all.
    pub fn prefix(mut self, prefix: &str) -> Self {
        prefix.clone_into(&mut self.request.prefix);
        self
    }

    /// Sets the most ids to return, up to 1,000. Ask only for as many as you can begin at once.
    /// Default, and for 0: 100.
    pub fn limit(mut self, limit: u32) -> Self {
        self.request.limit = limit;
        self
    }

    /// Sets how long to wait while no invoice is due, but at most a minute. Default: no wait.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait.min(WAIT_MAX);
        self
    }
}

impl Client {
    /// Returns the ids of invoices for which [`Client::charge_once`] would be of use now: an attempt
    /// may begin, or a look-up, a check or a probe is due. [`Client::run`] calls this for you.
    ///
    /// The cluster hands the ids out, so the next call returns others. An id whose state no call
    /// changes comes again after ten seconds, and then at doubling intervals of up to an hour. An id
    /// that two callers get does no harm. If a node fails, the call goes on at another one.
    pub async fn due_invoices(&self, options: &DueOptions) -> Result<Vec<String>, Failure> {
        self.require_ledger_name()?;
        let mut request = options.request.clone();
        if request.provider.is_empty() {
            request.provider.clone_from(&self.inner.provider);
        }
        check_size(request.encoded_len())?;
        let wait = options.wait;
        let clock = &self.inner.env.clock;
        let begun_at = clock.monotonic();
        // A repeat waits only for the rest, so that its answer comes within the call's time.
        let send = |channel, mut request: v1::GetDueInvoicesRequest| {
            request.wait_ms = millis(wait.saturating_sub(clock.monotonic().since(begun_at)));
            unary::call(channel, &request)
        };
        let method = v1::GetDueInvoicesRequest::METHOD;
        let limits = TimeLimits {
            needs_ledger: true,
            ..self.time_limits().with_wait(wait)
        };
        let call = Box::pin(self.call_with(method, Repeat::Freely, limits, request, send));
        Ok(call.await.map_err(Failure::of_read)?.value.invoice_ids)
    }
}
