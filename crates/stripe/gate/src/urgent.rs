//! Marks the requests for which an API caller waits as urgent. They go before the requests of a
//! batch of charges, at the rate limit and in the connection pool.

tokio::task_local! {
    static URGENT: ();
}

/// Runs `work`, and sends each of its requests to the provider before the ordinary requests that
/// wait. The rate limits still hold.
pub async fn urgently<T>(work: impl Future<Output = T>) -> T {
    URGENT.scope((), work).await
}

/// Whether the current task runs inside [`urgently`].
pub(crate) fn is_urgent() -> bool {
    URGENT.try_with(|()| ()).is_ok()
}
