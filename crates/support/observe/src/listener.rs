//! Serves a router over HTTP/1.1, with a bound on connections and on every wait for a client.
//!
//! The server has a thread of its own. So probes get their answer while the main thread loads a
//! snapshot, and the main thread does not wait while a response is rendered.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::response::IntoResponse;
use billing_access::Origin;
use billing_env::{
    BoxIo, ConnectionLimit, ConnectionState, Listener, Net, RealClock, RealNet, WhenBusy,
};
use futures::StreamExt;
use futures::stream::BoxStream;
use http::header::CONNECTION;
use http::{HeaderValue, Request, StatusCode};
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_io_timeout::TimeoutWriter;
use tokio_util::sync::{CancellationToken, DropGuard};
use tower::ServiceExt;

/// A connection is closed when the head of its next request takes longer. This includes idle time.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// A longer head gets status 431.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Time for the request's body and for its handler, unless the handler asks for [`ExtraTime`].
/// After it, the client gets status 504.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection is closed when its client reads no byte of a response for this long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for the responses in flight at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);
/// Pause after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Accepted connections, each with its client.
pub type Connections = BoxStream<'static, (BoxIo, Origin)>;

/// The connections of `listener`, without TLS. A failed accept is retried after a pause.
pub fn plain_connections(listener: Box<dyn Listener>) -> Connections {
    Box::pin(futures::stream::unfold(listener, |mut listener| async {
        loop {
            match listener.accept().await {
                Ok((io, from)) => return Some(((io, from.into()), listener)),
                Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
            }
        }
    }))
}

/// An extension of each request, for a handler whose client has asked it to wait.
#[derive(Clone, Default)]
pub struct ExtraTime(Arc<OnceLock<Duration>>);

impl ExtraTime {
    /// Adds `time` to the time-out of this response. Only the first call counts.
    pub fn allow(&self, time: Duration) {
        self.0.get_or_init(|| time);
    }

    /// The output of `handler`, or `None` after `usual` and the time that it has asked for.
    async fn limit<F: Future>(self, usual: Duration, handler: F) -> Option<F::Output> {
        let mut handler = pin!(handler);
        match timeout(usual, &mut handler).await {
            Ok(output) => Some(output),
            Err(_) => timeout(*self.0.get()?, handler).await.ok(),
        }
    }
}

/// A running HTTP server. It stops in the background when it is dropped.
pub struct HttpServer {
    address: SocketAddr,
    stop: DropGuard,
    ended: oneshot::Receiver<()>,
}

impl HttpServer {
    /// Listens on `address` in a new thread, and serves `router` on the connections that `accept`
    /// yields. Each request has its [`Origin`] and an [`ExtraTime`] as extensions. A connection
    /// beyond `connections_max` replaces one that waits for its client. It is closed at once if a
    /// handler runs for each of the others. Near that limit, each response closes its connection.
    /// A handler is dropped when its client hangs up.
    pub async fn start(
        address: &str,
        connections_max: usize,
        accept: impl FnOnce(Box<dyn Listener>) -> Connections + Send + 'static,
        router: Router,
    ) -> io::Result<HttpServer> {
        let stop = CancellationToken::new();
        let listen = RealNet.listen(address);
        let (report_address, address) = oneshot::channel();
        let (report_end, ended) = oneshot::channel();
        let guard = stop.clone().drop_guard();
        // A socket belongs to the runtime that binds it, so the new thread must bind it.
        let bind = move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let listener = runtime.block_on(listen)?;
            io::Result::Ok((runtime, listener))
        };
        let thread = std::thread::Builder::new().name("http".to_owned());
        thread.spawn(move || match bind() {
            Ok((runtime, listener)) => runtime.block_on(async {
                let _ = report_address.send(listener.local_addr());
                let clock = Arc::new(RealClock);
                let limit = ConnectionLimit::new(connections_max, WhenBusy::Refuse, clock);
                serve(accept(limit.apply(listener)), limit, router, stop).await;
                let _ = report_end.send(());
            }),
            Err(error) => drop(report_address.send(Err(error))),
        })?;
        Ok(HttpServer {
            address: address.await.map_err(io::Error::other)??,
            stop: guard,
            ended,
        })
    }

    /// The address with the real port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Closes the port, and waits briefly for the responses in flight.
    pub async fn finish(self) {
        drop(self.stop);
        let _ = self.ended.await;
    }
}

async fn serve(
    mut accepted: Connections,
    limit: ConnectionLimit,
    router: Router,
    stop: CancellationToken,
) {
    let mut open = JoinSet::new();
    while let Some(Some((io, origin))) = stop.run_until_cancelled(accepted.next()).await {
        while open.try_join_next().is_some() {}
        let limit = limit.clone();
        let router = router.clone();
        open.spawn(serve_connection(io, origin, limit, router, stop.clone()));
    }
    drop(accepted);
    let _ = timeout(SHUTDOWN_GRACE, open.join_all()).await;
}

async fn serve_connection(
    io: BoxIo,
    origin: Origin,
    limit: ConnectionLimit,
    router: Router,
    stop: CancellationToken,
) {
    let state = limit.state_of(origin.address);
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(origin.clone());
        let extra_time = ExtraTime::default();
        request.extensions_mut().insert(extra_time.clone());
        let state = state.clone();
        state.set_busy(true);
        let request = request.map(|body| RequestBody(body, state.clone()));
        let response = extra_time.limit(RESPONSE_TIMEOUT, router.clone().oneshot(request));
        let limit = limit.clone();
        async move {
            let mut response = match response.await {
                Some(Ok(response)) => response,
                None => StatusCode::GATEWAY_TIMEOUT.into_response(),
            };
            state.set_busy(false);
            if limit.is_crowded() {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(CONNECTION, close);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut io = TimeoutWriter::new(io);
    io.set_timeout(Some(WRITE_TIMEOUT));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_header_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(Box::pin(io)), service);
    let mut connection = pin!(connection);
    // An error of a connection concerns only its client.
    if stop.run_until_cancelled(&mut connection).await.is_none() {
        connection.as_mut().graceful_shutdown();
        let _ = connection.await;
    }
}

/// A handler that waits for this body waits for the client, so its connection is not busy.
struct RequestBody(Incoming, ConnectionState);

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = Pin::new(&mut self.0).poll_frame(cx);
        self.1.set_busy(frame.is_ready());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::post;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::watch;

    use super::*;

    const CALL: &str = "POST / HTTP/1.0\r\nContent-Length: 4\r\n\r\npaid";

    async fn send(server: &HttpServer, request: &str) -> io::Result<BoxIo> {
        let mut io = RealNet.connect(&server.address().to_string()).await?;
        io.write_all(request.as_bytes()).await?;
        Ok(io)
    }

    /// Empty if the server closes or resets the connection without a response.
    async fn response(mut io: BoxIo) -> io::Result<String> {
        let mut text = String::new();
        let _ = timeout(HEAD_TIMEOUT * 3, io.read_to_string(&mut text)).await?;
        Ok(text)
    }

    #[tokio::test]
    async fn a_handler_gets_the_extra_time_that_it_asks_for_and_no_more() {
        let short = Duration::from_millis(1);
        let slow = || tokio::time::sleep(short * 50);
        let allowing = |time| {
            let extra_time = ExtraTime::default();
            extra_time.allow(time);
            extra_time
        };
        assert_eq!(allowing(HEAD_TIMEOUT).limit(short, slow()).await, Some(()));
        for extra_time in [ExtraTime::default(), allowing(short)] {
            let endless = std::future::pending::<()>();
            assert_eq!(extra_time.limit(short, endless).await, None);
        }
    }

    #[tokio::test]
    async fn a_slow_client_is_replaced_and_a_long_call_is_not() -> io::Result<()> {
        let (calls, mut begun) = watch::channel(0);
        let finish = CancellationToken::new();
        let finished = finish.clone();
        let handler = move |body: String| async move {
            calls.send_modify(|calls| *calls += 1);
            finished.cancelled().await;
            body
        };
        let router = Router::new().route("/", post(handler));
        let server = HttpServer::start("127.0.0.1:0", 2, plain_connections, router).await?;

        let oldest = send(&server, CALL).await?;
        assert!(begun.wait_for(|calls| *calls == 1).await.is_ok());
        let slow = send(&server, CALL.trim_end_matches("id")).await?;
        let newest = send(&server, CALL).await?;
        assert_eq!(response(slow).await?, "");
        assert!(begun.wait_for(|calls| *calls == 2).await.is_ok());
        let refused = send(&server, "").await?;
        assert_eq!(response(refused).await?, "");

        finish.cancel();
        for call in [oldest, newest] {
            assert!(response(call).await?.ends_with("paid"));
        }
        Ok(())
    }
}
