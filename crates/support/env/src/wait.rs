//! Time-outs and back-off on a [`Clock`].

use std::{pin::pin, time::Duration};

use futures::future::{Either, select};

use crate::clock::Clock;

/// The result of `future`, or `None` after `limit`. A result that is ready at the limit counts.
pub async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    future: impl Future<Output = T>,
) -> Option<T> {
    match select(pin!(future), clock.sleep(limit)).await {
        Either::Left((value, _)) => Some(value),
        Either::Right(_) => None,
    }
}

/// Exponential back-off: `first`, doubled `times` times, and at most `max`.
pub fn doubled(first: Duration, times: u32, max: Duration) -> Duration {
    first.saturating_mul(2u32.saturating_pow(times)).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealClock;

    #[tokio::test]
    async fn a_ready_result_wins_over_the_limit() {
        let limit = Duration::ZERO;
        assert_eq!(within(&RealClock, limit, async { 7 }).await, Some(7));
        let never = std::future::pending::<u8>();
        assert_eq!(within(&RealClock, limit, never).await, None);
    }

    #[test]
    fn a_back_off_doubles_up_to_its_limit() {
        let ms = Duration::from_millis;
        let pauses = [0, 1, 2, 3, u32::MAX].map(|times| doubled(ms(10), times, ms(50)));
        assert_eq!(pauses, [10, 20, 40, 50, 50].map(ms));
    }
}
