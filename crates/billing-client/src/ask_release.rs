//! Asks the nodes for their release, for the check in [`crate::release`].

use billing_proto::{Failure, v1};
use tonic::Response;

use crate::calls::{BoxedCall, Repeat, TimeLimits};
use crate::client::Client;
use crate::release::too_old;
use crate::unary;

impl Client {
    /// Fails with `NotApplied` unless the cluster runs billingd 0.8 or later, and has finished its
    /// upgrade to that version. Asks no node once that is known.
    ///
    /// The other functions do this themselves. Only those for the status, the identity, the
    /// ledger's name, backups and members also work with an older cluster.
    pub async fn check_release(&self) -> Result<(), Failure> {
        if !self.inner.release.has_passed() {
            let asked = self.ask_for_release(self.time_limits()).await;
            asked.map_err(Failure::of_read)?;
        }
        Ok(())
    }

    /// Reads the status of one node after another, until one passes the check.
    pub(crate) fn ask_for_release(&self, limits: TimeLimits) -> BoxedCall<'_, ()> {
        let check = &self.inner.release;
        let send = move |channel, request| async move {
            let _asking = check.asking.lock().await;
            if check.has_passed() {
                return Ok(Response::new(()));
            }
            let response = unary::call(channel, &request).await?;
            check.note(response.get_ref());
            if check.has_passed() {
                // Without the leader's address, so that the first call still goes to an endpoint.
                // That may be a tunnel, or the follower that is to answer a stale read.
                Ok(Response::new(()))
            } else {
                Err(too_old(response.get_ref()))
            }
        };
        let request = v1::GetStatusRequest {};
        Box::pin(self.call_with("GetStatus", Repeat::Freely, limits, request, send))
    }
}
