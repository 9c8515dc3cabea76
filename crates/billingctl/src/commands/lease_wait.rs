//! What both forms of `lease acquire` do while another holder has the lease.

use std::time::Duration;

use billing_core::{Rejection, limits::WAIT_MS_MAX};

use super::context::Context;
use crate::failure::{Exit, Problem};

/// The longest wait that the cluster accepts in one request.
const TURN_MAX: Duration = Duration::from_millis(WAIT_MS_MAX);

/// Calls `acquire` with parts of `wait`, until the lease is no longer held by another or `wait` is
/// used up. Each call joins the queue at its end.
pub async fn wait_in_turns<T, E>(
    mut wait: Duration,
    mut acquire: impl AsyncFnMut(Duration) -> Result<Result<T, Rejection>, E>,
) -> Result<Result<T, Rejection>, E> {
    loop {
        let turn = wait.min(TURN_MAX);
        wait -= turn;
        match acquire(turn).await? {
            Err(Rejection::HeldByOther { .. }) if !wait.is_zero() => {}
            answer => return Ok(answer),
        }
    }
}

/// The problem for a refused acquire. `conflict_exit_code` applies only to "held by another".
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
    use billing_core::{HolderId, InvoiceId};

    use super::*;

    /// The seconds of each turn, if the lease is granted in the fourth.
    async fn turns(wait: Duration) -> Vec<u64> {
        let held = Rejection::HeldByOther {
            invoice: InvoiceId::new("inv-7").expect("an id"),
            holder: HolderId::new("ben").expect("a name"),
            expires_in_ms: 1,
        };
        let mut turns = Vec::new();
        let waited = wait_in_turns(wait, async |turn: Duration| {
            turns.push(turn.as_secs());
            Ok::<_, ()>((turns.len() == 4).then_some(()).ok_or(held.clone()))
        });
        let granted = waited.await.expect("no failure").is_ok();
        assert_eq!(granted, turns.len() == 4);
        turns
    }

    #[tokio::test]
    async fn a_long_wait_is_made_of_requests_that_the_cluster_accepts() {
        assert_eq!(turns(Duration::ZERO).await, [0]);
        assert_eq!(turns(Duration::from_secs(300)).await, [300]);
        assert_eq!(turns(Duration::from_secs(700)).await, [300, 300, 100]);
        assert_eq!(turns(Duration::MAX).await, [300; 4]);
    }
}
