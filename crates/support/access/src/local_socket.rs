//! Unix sockets that stand in for a loopback TCP port. The kernel tells each end the user of the
//! other end.
//!
//! The sockets are abstract (see unix(7)): like a loopback port, they belong to a network namespace
//! and vanish with their process. Any user can bind or call any name, so both ends check the user.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{UnixListener, UnixStream};

/// Whether this system has abstract Unix sockets. Without them, the operator token and
/// [`SameUserNet`](crate::SameUserNet) neither listen nor connect.
#[must_use]
pub const fn has_local_sockets() -> bool {
    cfg!(target_os = "linux")
}

/// Returns the Unix user id of the process at the other end.
pub(crate) fn peer_uid(stream: &UnixStream) -> io::Result<u32> {
    Ok(stream.peer_cred()?.uid())
}

fn name(purpose: &str, port: SocketAddr) -> io::Result<String> {
    if !has_local_sockets() {
        let why = "abstract Unix sockets need Linux";
        return Err(io::Error::new(io::ErrorKind::Unsupported, why));
    }
    Ok(format!("\0billingd/{purpose}/{port}"))
}

/// Listens on the socket that stands in for the TCP address `port`. `purpose` is part of its name.
pub(crate) fn bind(purpose: &str, port: SocketAddr) -> io::Result<UnixListener> {
    UnixListener::bind(name(purpose, port)?)
}

/// Connects to the socket that stands in for `address`. Also returns the resolved address. Fails
/// unless `address` is a loopback IP address or `localhost`, with a port.
pub(crate) async fn connect(purpose: &str, address: &str) -> io::Result<(UnixStream, SocketAddr)> {
    let ports: Vec<SocketAddr> = match address.strip_prefix("localhost:").map(str::parse::<u16>) {
        Some(Ok(port)) => vec![
            (Ipv4Addr::LOCALHOST, port).into(),
            (Ipv6Addr::LOCALHOST, port).into(),
        ],
        Some(Err(_)) | None => address.parse().into_iter().collect(),
    };
    let mut failure = io::Error::other(format!("{address} is not a loopback address"));
    for port in ports.into_iter().filter(|port| port.ip().is_loopback()) {
        match UnixStream::connect(name(purpose, port)?).await {
            Ok(stream) => return Ok((stream, port)),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
