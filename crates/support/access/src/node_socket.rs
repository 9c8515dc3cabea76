//! Connects the nodes of one machine that check roles without TLS. A node accepts any command from
//! another node, so only processes of the same Unix user may be nodes.

use std::io;
use std::net::SocketAddr;

use billing_env::{BoxFuture, BoxIo, Listener, Net, RealNet};
use tokio::net::UnixListener;

use crate::local_socket::{self, peer_uid};
use crate::unix_user::own_uid;

const PURPOSE: &str = "nodes";

/// A network whose connections have this process's user at both ends.
pub struct SameUserNet;

impl Net for SameUserNet {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let address = address.to_owned();
        Box::pin(async move {
            let (stream, _) = local_socket::connect(PURPOSE, &address).await?;
            if peer_uid(&stream)? != own_uid() {
                return Err(io::Error::other("the node runs as another Unix user"));
            }
            Ok(Box::new(stream) as BoxIo)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        let port = RealNet.listen(address);
        Box::pin(async move {
            let port = port.await?;
            Ok(Box::new(SameUserListener {
                socket: local_socket::bind(PURPOSE, port.local_addr()?)?,
                port,
                warned: false,
            }) as Box<dyn Listener>)
        })
    }
}

struct SameUserListener {
    socket: UnixListener,
    /// Reserves the address. Connections to it are closed.
    port: Box<dyn Listener>,
    warned: bool,
}

impl Listener for SameUserListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.port.local_addr()
    }

    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxIo, SocketAddr)>> {
        Box::pin(async move {
            loop {
                tokio::select! {
                    accepted = self.socket.accept() => {
                        let (stream, _) = accepted?;
                        if peer_uid(&stream)? == own_uid() {
                            return Ok((Box::new(stream) as BoxIo, self.local_addr()?));
                        }
                    }
                    accepted = self.port.accept() => drop(accepted?),
                }
                if !std::mem::replace(&mut self.warned, true) {
                    tracing::warn!(
                        "a connection to the port for nodes was refused: without TLS, all nodes \
                         need the same Unix user, and --operator-token or --token-hashes"
                    );
                }
            }
        })
    }
}
