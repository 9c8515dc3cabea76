//! What both forms of `lease acquire` do while they cannot have the lease: another holder has it,
//! or the cluster is down or grants nothing yet.

use std::{cell::Cell, sync::Arc, time::Duration};

use billing_client::Client;
use billing_env::{Clock, Env, MonoTime};
use billing_proto::Failure;
use billing_tls::HandshakeError;
use billing_types::{Rejection, limits::WAIT_MS_MAX};
use tonic::Code;

use super::context::Context;
use crate::{
    args::Acquire,
    failure::{Exit, Problem, one_line},
};

/// The longest wait that the cluster accepts in one request.
const TURN_MAX: Duration = Duration::from_millis(WAIT_MS_MAX);
/// The pause before a cluster that could not serve is asked again.
const PAUSE: Duration = Duration::from_millis(500);

/// The time that `--wait` allows.
pub struct Wait {
    clock: Arc<dyn Clock>,
    began: MonoTime,
    limit: Duration,
    /// The user has not been told yet that the cluster does not serve, and wants to know.
    may_tell: Cell<bool>,
}

impl Wait {
    /// Starts the time now.
    pub fn begin(env: &Env, acquire: &Acquire) -> Wait {
        Wait {
            clock: env.clock.clone(),
            began: env.clock.monotonic(),
            limit: acquire.wait,
            may_tell: Cell::new(!acquire.quiet),
        }
    }

    pub fn left(&self) -> Duration {
        let waited = self.clock.monotonic().since(self.began);
        self.limit.saturating_sub(waited)
    }

    /// Returns the client once a node accepts connections. Fails if none does in time.
    pub async fn for_node(&self, context: &mut Context<'_, '_>) -> Result<Client, Problem> {
        let cluster = context.cluster;
        while !self.left().is_zero() && cluster.is_down().await {
            let why = format!("no node answers at {}", cluster.endpoints().join(","));
            self.pause(context, &why).await;
        }
        cluster.client().await
    }

    /// Calls `acquire` until it succeeds, fails for good, or the time is over. Each call waits at
    /// most [`TURN_MAX`], and joins the queue at its end.
    pub async fn in_turns<T>(
        &self,
        context: &mut Context<'_, '_>,
        acquire: impl AsyncFnMut(Duration) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let pause = async |why: String| self.pause(context, &why).await;
        take_turns(|| self.left(), acquire, pause).await
    }

    /// Says why at the first pause, so that a wrong address does not look like a long queue.
    async fn pause(&self, context: &mut Context<'_, '_>, why: &str) {
        if self.may_tell.replace(false) {
            context.say(&format!("waiting for the cluster: {why}"));
        }
        self.clock.sleep(PAUSE.min(self.left())).await;
    }
}

/// The loop of [`Wait::in_turns`]. `left` returns the time that is left.
async fn take_turns<T>(
    left: impl Fn() -> Duration,
    mut acquire: impl AsyncFnMut(Duration) -> Result<T, Failure>,
    mut pause: impl AsyncFnMut(String),
) -> Result<T, Failure> {
    loop {
        match acquire(left().min(TURN_MAX)).await {
            answer if left().is_zero() => return answer,
            Err(Failure::Rejected(Rejection::HeldByOther { .. })) => {}
            Err(failure) if is_temporary(&failure) => pause(one_line(&failure)).await,
            answer => return answer,
        }
    }
}

/// Whether the cluster may serve the same request later.
fn is_temporary(failure: &Failure) -> bool {
    match failure {
        Failure::Rejected(rejection) => matches!(
            rejection,
            Rejection::NotBootstrapped
                | Rejection::GrantsNotYet { .. }
                | Rejection::Overloaded { .. }
                // The lease ended each time before its grant arrived.
                | Rejection::LeaseEnded { .. }
        ),
        Failure::NotApplied(status) => {
            matches!(status.code(), Code::Unavailable | Code::ResourceExhausted)
                && HandshakeError::find(status).is_none()
        }
        Failure::Unknown(_) => true,
    }
}

/// Turns a refused acquire into a problem. If another holder has the lease, it prints the refusal
/// itself, unless `--quiet` is set, and the exit code is that of `--conflict-exit-code`.
pub fn refused(context: &mut Context<'_, '_>, rejection: Rejection, acquire: &Acquire) -> Problem {
    if !matches!(rejection, Rejection::HeldByOther { .. }) {
        return rejection.into();
    }
    if !acquire.quiet {
        for line in Problem::from(rejection).text().lines() {
            context.say(line);
        }
    }
    Problem::Reported(Exit::Command(acquire.conflict_exit_code))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use billing_proto::status::outcome_unknown;
    use billing_types::{HolderId, InvoiceId};
    use tonic::Status;

    use super::*;

    /// The seconds of each turn, if three end with `failure` and the fourth with the lease.
    async fn turns(wait: Duration, failure: impl Fn() -> Failure) -> Vec<u64> {
        let turns = RefCell::new(Vec::new());
        let waited = || Duration::from_secs(turns.borrow().iter().sum());
        let acquire = async |turn: Duration| {
            turns.borrow_mut().push(turn.as_secs());
            (turns.borrow().len() == 4).ok_or(failure())
        };
        let answer = take_turns(|| wait.saturating_sub(waited()), acquire, async |_| {});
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
        let early = || Failure::Rejected(Rejection::GrantsNotYet { in_ms: 1 });
        assert_eq!(turns(Duration::MAX, early).await, [300; 4]);
        let denied = || Failure::NotApplied(Status::permission_denied("no role"));
        assert_eq!(turns(Duration::MAX, denied).await, [300]);
    }
}
