//! Keeps responses true about leases: none names more time than is left, and none reports a grant
//! whose lease has ended while the call waited. See docs/internals/time.md.

use std::time::Duration;

use billing_core::{InvoiceView, LeaseView, Ledger, Rejection, Reply, rule};
use billing_env::MonoTime;
use billing_proto::{Failure, status};

use crate::node::{Consistency, Node};

/// A grant or a ledger of this age counts as current: the response may be as long on its way.
const CURRENT_FOR_MS: u64 = 250;

/// Shortens the time left of these leases by as much as `ledger` may be behind the cluster time, so
/// that it counts from now and not from the last log entry. If this node does not know the cluster
/// time, the time left becomes 0.
pub fn count_from_now<'a>(
    node: &Node,
    ledger: &Ledger,
    leases: impl IntoIterator<Item = &'a mut LeaseView>,
) {
    if rule!(TimeLeftCountedFromNow) {
        shorten(leases, node.lag_ms_max(ledger).unwrap_or(u64::MAX));
    }
}

/// The leases of these invoices, for [`count_from_now`].
pub fn leases_of<'a>(
    invoices: impl IntoIterator<Item = &'a mut InvoiceView>,
) -> impl Iterator<Item = &'a mut LeaseView> {
    invoices.into_iter().filter_map(|view| view.lease.as_mut())
}

fn shorten<'a>(leases: impl IntoIterator<Item = &'a mut LeaseView>, by_ms: u64) {
    for lease in leases {
        lease.expires_in_ms = lease.expires_in_ms.saturating_sub(by_ms);
    }
}

/// If the call, which began at `called_at`, has taken longer than `CURRENT_FOR_MS`, reads each
/// granted lease among `replies` again. Updates its time left, or replaces the reply: by
/// `LeaseEnded` if the lease has ended, and by an unknown outcome if the read fails. A batch waits
/// for its last item, and a follower may apply a grant long after the leader.
pub async fn check_grants(
    node: &Node,
    called_at: MonoTime,
    replies: &mut [Result<Reply, Failure>],
) {
    if !has_late_grant(node, called_at, replies) {
        return;
    }
    let granted: Vec<_> = replies.iter().filter_map(granted_lease).cloned().collect();
    let mut current = Box::pin(read_again(node, &granted))
        .await
        .map(Vec::into_iter);
    for reply in replies {
        let Ok(Reply::Leased(leased)) = reply else {
            continue;
        };
        match current.as_mut().and_then(Iterator::next) {
            Some(Some(lease)) => leased.lease = lease,
            Some(None) => {
                let invoice = leased.lease.invoice.clone();
                let token = leased.lease.token;
                *reply = Err(Failure::Rejected(Rejection::LeaseEnded { invoice, token }));
            }
            None => {
                let why = "the lease was granted, and this node cannot tell if it still stands";
                *reply = Err(Failure::Unknown(status::outcome_unknown(why)));
            }
        }
    }
}

/// Whether a reply grants a lease, and the call has taken longer than `CURRENT_FOR_MS`. Only then
/// does [`check_grants`] do anything.
pub fn has_late_grant(
    node: &Node,
    called_at: MonoTime,
    replies: &[Result<Reply, Failure>],
) -> bool {
    replies.iter().any(|reply| granted_lease(reply).is_some())
        && node.now().since(called_at) > Duration::from_millis(CURRENT_FOR_MS)
        && rule!(LateGrantChecked)
}

fn granted_lease(reply: &Result<Reply, Failure>) -> Option<&LeaseView> {
    match reply {
        Ok(Reply::Leased(leased)) => Some(&leased.lease),
        Ok(_) | Err(_) => None,
    }
}

/// Each lease as it is now, or `None` if it has ended. Asks the leader only if this node's ledger
/// is old or lacks one of them, so that a lease usually passes to its waiter without another round
/// trip.
async fn read_again(node: &Node, granted: &[LeaseView]) -> Option<Vec<Option<LeaseView>>> {
    let look = |ledger: &Ledger| {
        let current = |view: &LeaseView| {
            ledger
                .lease(&view.invoice)
                .filter(|now| now.token == view.token)
        };
        let mut leases: Vec<_> = granted.iter().map(current).collect();
        let lag_ms = node.lag_ms_max(ledger);
        // Without a known lag the time still holds from the request, which is older than the grant.
        shorten(leases.iter_mut().flatten(), lag_ms.unwrap_or(0));
        (leases, lag_ms)
    };
    let ((leases, lag_ms), _) = node.read(Consistency::Stale, look).await.ok()?;
    if lag_ms.is_some_and(|ms| ms <= CURRENT_FOR_MS) && leases.iter().all(Option::is_some) {
        return Some(leases);
    }
    let ((leases, _), _) = node.read(Consistency::Linearizable, look).await.ok()?;
    Some(leases)
}
