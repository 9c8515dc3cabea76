//! Decides by its Unix user whether a node without certificates or token hashes serves a caller.
//! The user is the owner of the socket at the other end of a loopback connection.

use std::io;
use std::net::SocketAddr;

use billing_env::{BoxFuture, BoxIo, Listener, Net, RealNet};
use tokio::io::AsyncWriteExt;
use tokio::net::lookup_host;

use crate::socket_table::{SocketTable, TcpEnd};
use crate::unix_user::{ROOT, own_uid, uid_of};

/// What a node tells a client that [`LocalUsers::check`] has refused.
pub const STRANGER_REFUSAL: &str = "this node serves only the Unix user who runs it, and root. To \
    serve others, start it with --token-hashes and give them tokens, or trust everybody with \
    --insecure and --http-listen";

/// The users that a port serves: this process's own, root, and at most one more.
///
/// As a [`Net`], it connects only to a listener of these users. Otherwise another user could take
/// the port of a stopped node, and get the ledger from the leader.
#[derive(Clone, Copy, Debug)]
pub struct LocalUsers {
    table: SocketTable,
    further: Option<u32>,
}

impl LocalUsers {
    /// Returns this process's user and root. Fails unless the system tells the owner of
    /// `own_listener`, on which this process must listen.
    pub async fn new(own_listener: SocketAddr) -> io::Result<LocalUsers> {
        let end = TcpEnd::listening(own_listener);
        let mut table = SocketTable::SockDiag;
        if let Err(error) = table.owner(end).await {
            table = SocketTable::Proc;
            table.owner(end).await?;
            tracing::info!(%error, "sock_diag is missing, so each connection reads /proc/net/tcp");
        }
        Ok(LocalUsers {
            table,
            further: None,
        })
    }

    /// Adds the user with this name or number. `None`: `/etc/passwd` has no such name.
    #[must_use]
    pub fn with_user(self, user: &str) -> Option<LocalUsers> {
        let further = Some(uid_of(user)?);
        Some(LocalUsers { further, ..self })
    }

    /// Fails unless one of these users holds the other end of `io` open. `io` is a connection from
    /// the address `from`, which a listener at `to` has accepted.
    pub async fn check(self, io: &mut BoxIo, from: SocketAddr, to: SocketAddr) -> io::Result<()> {
        self.check_owner(TcpEnd::established(from, to)).await?;
        // A caller can send a request and reset its connection. The request stays readable, and the
        // socket that we have found may be a later one with the same addresses. An empty write
        // sends nothing, but fails after a reset.
        io.write(&[]).await.map(drop)
    }

    async fn check_owner(self, end: TcpEnd) -> io::Result<()> {
        let uid = self.table.owner(end).await?;
        if uid == own_uid() || uid == ROOT || Some(uid) == self.further {
            return Ok(());
        }
        let why = format!("the other end belongs to the Unix user {uid}");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
    }
}

impl Net for LocalUsers {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let users = *self;
        let address = address.to_owned();
        Box::pin(async move {
            let mut failure = io::Error::other(format!("{address} has no IP address"));
            for resolved in lookup_host(address).await? {
                match RealNet.connect(&resolved.to_string()).await {
                    Ok(io) => {
                        // The other end has no owner until its process accepts the connection.
                        users.check_owner(TcpEnd::listening(resolved)).await?;
                        return Ok(io);
                    }
                    Err(error) => failure = error,
                }
            }
            Err(failure)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        RealNet.listen(address)
    }
}
