//! Connections between processes, as byte streams.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use futures::future::BoxFuture;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connected byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

pub type BoxIo = Box<dyn Io>;

/// Opens and accepts byte streams. Addresses are `host:port`, and the host may be a name.
pub trait Net: Send + Sync + 'static {
    /// Connects without a time-out, which is up to the caller. `ConnectionRefused` means that the
    /// machine answered, but no process listens on the port.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>>;

    /// Listens on `address`. Port 0 stands for any free port.
    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>>;

    /// Whether a connection to `address` stays on this machine. Resolves no name but `localhost`.
    fn is_loopback(&self, address: &str) -> bool {
        loopback_or_insecure(address, false).is_ok()
    }
}

/// A bound listening socket.
pub trait Listener: Send + 'static {
    /// The address with the real port.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Waits for the next connection, and returns it with the address of the client.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxIo, SocketAddr)>>;
}

/// TCP sockets of the operating system, without Nagle's delay.
#[derive(Debug, Default)]
pub struct RealNet;

impl Net for RealNet {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let address = address.to_owned();
        Box::pin(async move {
            let stream = tokio::net::TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as BoxIo)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        let address = address.to_owned();
        Box::pin(async move {
            let mut error = io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
            for address in tokio::net::lookup_host(address).await? {
                match listen_at(address) {
                    Ok(listener) => {
                        return Ok(Box::new(RealListener(listener)) as Box<dyn Listener>);
                    }
                    Err(last) => error = last,
                }
            }
            Err(error)
        })
    }
}

/// Like `TcpListener::bind`, whose backlog of 128 would make most connections of a burst wait a
/// second or more for the retransmission of their SYN.
///
/// On Linux, `[::]` also accepts IPv4, unless `net.ipv6.bindv6only` is set. Under a kernel without
/// IPv6 it stands for `0.0.0.0`, so that one setting fits every machine.
fn listen_at(address: SocketAddr) -> io::Result<tokio::net::TcpListener> {
    const BACKLOG: u32 = 4_096;
    let socket = match address {
        SocketAddr::V4(_) => tokio::net::TcpSocket::new_v4()?,
        SocketAddr::V6(_) => match tokio::net::TcpSocket::new_v6() {
            Err(error)
                if address.ip().is_unspecified()
                    && Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) =>
            {
                return listen_at((Ipv4Addr::UNSPECIFIED, address.port()).into());
            }
            socket => socket?,
        },
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

struct RealListener(tokio::net::TcpListener);

impl Listener for RealListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxIo, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.0.accept().await?;
            stream.set_nodelay(true)?;
            Ok((Box::new(stream) as BoxIo, from))
        })
    }
}

/// Refuses to listen in plain text on an address that other machines can reach, unless the operator
/// allows it with `insecure`. Only loopback IP addresses and `localhost` count as local; names are
/// not resolved.
pub fn loopback_or_insecure(address: &str, insecure: bool) -> Result<(), String> {
    let host = address
        .rsplit_once(':')
        .map_or(address, |(host, _)| host)
        .trim_start_matches('[')
        .trim_end_matches(']');
    let loopback = host == "localhost"
        || host
            .parse::<std::net::IpAddr>()
            .is_ok_and(|ip| ip.is_loopback());
    if loopback || insecure {
        return Ok(());
    }
    Err(format!(
        "{address} is not a loopback address, and TLS is off: anyone on that network could move money. \
         Listen on 127.0.0.1, or pass --insecure if the network itself is trusted."
    ))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[test]
    fn only_loopback_is_served_without_insecure() {
        for inside in ["127.0.0.1:7101", "[::1]:7101", "localhost:0", "127.3.2.1:1"] {
            assert!(loopback_or_insecure(inside, false).is_ok(), "{inside}");
        }
        for outside in [
            "0.0.0.0:7101",
            "10.0.0.7:7101",
            "[::]:7101",
            "billing.example:7101",
        ] {
            assert!(loopback_or_insecure(outside, false).is_err(), "{outside}");
            assert!(loopback_or_insecure(outside, true).is_ok(), "{outside}");
        }
    }

    #[tokio::test]
    async fn bytes_arrive_and_a_closed_port_refuses() -> io::Result<()> {
        let mut listener = RealNet.listen("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (near, far) = tokio::join!(RealNet.connect(&address), listener.accept());
        let mut near = near?;
        let mut far = far?.0;
        near.write_all(b"ping").await?;
        let mut got = [0; 4];
        far.read_exact(&mut got).await?;
        assert_eq!(&got, b"ping");
        drop((listener, far));
        let refused = RealNet.connect(&address).await.err().map(|e| e.kind());
        assert_eq!(refused, Some(io::ErrorKind::ConnectionRefused));
        Ok(())
    }
}
