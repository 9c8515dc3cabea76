//! What both forms of `lease acquire` do while another holder has the lease.

use std::time::Duration;

use billing_core::{Rejection, limits::WAIT_MS_MAX};
use billing_proto::Failure;
use billing_tls::HandshakeError;
use tonic::Code;

use super::context::Context;
use crate::failure::{Exit, Problem};

/// The longest wait that the cluster accepts in one request.
const TURN_MAX: Duration = Duration::from_millis(WAIT_MS_MAX);

/// Calls `acquire` again and again while another holder has the lease or the cluster is down, until
/// `wait` is over. Each call waits at most [`TURN_MAX`], and joins the queue at its end. `waited`
/// returns the time so far.
pub async fn wait_in_turns<T>(
    wait: Duration,
    waited: impl Fn() -> Duration,
    mut acquire: impl AsyncFnMut(Duration) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut left = wait;
    loop {
        let answer = acquire(left.min(TURN_MAX)).await;
        left = wait.saturating_sub(waited());
        if left.is_zero() || !answer.as_ref().is_err_and(is_temporary) {
            return answer;
        }
    }
}

/// The client reports an outage only after its own retries, so the next turn needs no pause.
fn is_temporary(failure: &Failure) -> bool {
    match failure {
        Failure::Rejected(rejection) => matches!(rejection, Rejection::HeldByOther { .. }),
        Failure::NotApplied(status) => {
            status.code() == Code::Unavailable && HandshakeError::find(status).is_none()
        }
        Failure::Unknown(_) => true,
    }
}

/// Turns a refused acquire into a problem. If another holder has the lease, it prints the refusal
/// itself, and the exit code is `conflict_exit_code`.
pub fn refused(
    context: &mut Context<'_, '_>,
    rejection: Rejection,
    conflict_exit_code: u8,
) -> Problem {
    if !matches!(rejection, Rejection::HeldByOther { .. }) {
        return rejection.into();
    }
    for line in Problem::from(rejection).text().lines() {
        context.say(line);
    }
    Problem::Reported(Exit::Command(conflict_exit_code))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use billing_core::{HolderId, InvoiceId};
    use billing_proto::status::outcome_unknown;
    use tonic::Status;

    use super::*;

    /// The seconds of each turn, if three end with `failure` and the fourth with the lease.
    async fn turns(wait: Duration, failure: impl Fn() -> Failure) -> Vec<u64> {
        let turns = RefCell::new(Vec::new());
        let waited = || Duration::from_secs(turns.borrow().iter().sum());
        let answer = wait_in_turns(wait, waited, async |turn: Duration| {
            turns.borrow_mut().push(turn.as_secs());
            (turns.borrow().len() == 4).then_some(()).ok_or(failure())
        });
        assert_eq!(answer.await.is_ok(), turns.borrow().len() == 4);
        turns.take()
    }

    #[tokio::test]
    async fn a_long_wait_is_made_of_requests_that_the_cluster_accepts() {
        let held = || {
            Failure::Rejected(Rejection::HeldByOther {
                invoice: InvoiceId::new("inv-7").expect("an id"),
                holder: HolderId::new("ben").expect("a name"),
                expires_in_ms: 1,
            })
        };
        assert_eq!(turns(Duration::ZERO, held).await, [0]);
        assert_eq!(turns(Duration::from_secs(300), held).await, [300]);
        assert_eq!(turns(Duration::from_secs(700), held).await, [300, 300, 100]);
        assert_eq!(turns(Duration::MAX, held).await, [300; 4]);
    }

    #[tokio::test]
    async fn a_wait_outlasts_an_outage_but_not_a_missing_role() {
        let down = || Failure::Unknown(outcome_unknown("no majority"));
        assert_eq!(turns(Duration::MAX, down).await, [300; 4]);
        let denied = || Failure::NotApplied(Status::permission_denied("no role"));
        assert_eq!(turns(Duration::MAX, denied).await, [300]);
    }
}
