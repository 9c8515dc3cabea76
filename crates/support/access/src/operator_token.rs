//! The token in a node's folder, and how a program on the same machine finds and presents it.
//!
//! The program connects to the Unix socket that stands in for the node's client port. The node
//! sends the path of its folder. The program answers with the token and `SUDO_USER`, and the same
//! connection then carries gRPC. So the token never reaches another address.

use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::unix::{ffi::OsStrExt, fs::MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use billing_env::{BoxFuture, BoxIo, Env, Listener, Net, RandomSource};
use rustix::fs::OFlags;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use crate::local_socket::{self, peer_uid};
use crate::socket_table::{SocketTable, TcpEnd};
use crate::token_file::{Hash, draw_token, is_token, sha256};
use crate::unix_user::{ROOT, name_of, own_uid};
use crate::{Identity, Origin, Role, files};

const FILE: &str = "operator-token";
const FILE_BYTES_MAX: usize = 128;
/// The number is the version of the handshake.
const PURPOSE: &str = "operator-1";

/// The operator token of one node.
pub struct OperatorToken {
    folder: PathBuf,
    pub(crate) hash: Hash,
}

impl OperatorToken {
    /// Reads the token in a node's folder, or creates it. The caller must hold the folder's lock.
    /// Refuses a file that is a symbolic link, belongs to another user, or holds no token.
    pub fn open(folder: &Path, random: &dyn RandomSource) -> io::Result<OperatorToken> {
        let folder = std::path::absolute(folder)?;
        if !folder.join(FILE).try_exists()? {
            files::replace(&folder.join(FILE), &(draw_token(random) + "\n"), 0o600)?;
        }
        let hash = sha256(read_token(&folder, own_uid())?.as_bytes());
        Ok(OperatorToken { folder, hash })
    }

    /// Does the node's side of the handshake on a connection that an [`OperatorListener`] accepted:
    /// sends the folder's path, and reads the token. With the right token, the returned origin has
    /// the role operator and the name of the caller's Unix user. With a wrong token it has no
    /// identity.
    pub async fn check(&self, stream: &mut UnixStream, port: SocketAddr) -> io::Result<Origin> {
        send(stream, self.folder.as_os_str().as_bytes()).await?;
        let token = receive(stream).await?;
        let sudo_user = receive(stream).await?;
        let mut origin = Origin::from(port);
        if sha256(&token) == self.hash {
            origin.certificate = unix_identity(peer_uid(stream)?, &sudo_user).map(Arc::new);
        }
        Ok(origin)
    }
}

/// Reads the token only if the file belongs to `owner`, the user of the node. So a false node
/// learns nothing that its user does not own already.
fn read_token(folder: &Path, owner: u32) -> io::Result<String> {
    let file = files::open(&folder.join(FILE), OFlags::NOFOLLOW)?;
    if file.metadata()?.uid() != owner {
        return Err(io::Error::other("the file belongs to another user"));
    }
    match files::read(file, FILE_BYTES_MAX)?.trim() {
        token if is_token(token) => Ok(token.to_owned()),
        _ => Err(io::Error::other("the file holds no token")),
    }
}

/// `unix:root`, or `unix:root sudo:ana`. The kernel proves the user. The caller states `sudo_user`.
fn unix_identity(uid: u32, sudo_user: &[u8]) -> Option<Identity> {
    let user = name_of(uid).unwrap_or_else(|| uid.to_string());
    let mut name = format!("unix:{user}");
    if !sudo_user.is_empty() {
        name = format!("{name} sudo:{}", sudo_user.escape_ascii());
    }
    while name.len() > crate::NAME_BYTES_MAX {
        name.pop();
    }
    Identity::new(&name, [Role::Operator]).ok()
}

/// Accepts the connections of users that may be able to read the node's folder.
pub struct OperatorListener {
    socket: UnixListener,
    port: SocketAddr,
}

impl OperatorListener {
    /// Listens on the Unix socket that stands in for `port`. `port` is the node's bound address for
    /// clients.
    pub fn bind(port: SocketAddr) -> io::Result<OperatorListener> {
        let socket = local_socket::bind(PURPOSE, port)?;
        Ok(OperatorListener { socket, port })
    }

    /// Waits for a connection of the node's user or of root, and closes those of other users. Also
    /// returns the address for clients.
    pub async fn accept(&self) -> io::Result<(UnixStream, SocketAddr)> {
        loop {
            let (stream, _) = self.socket.accept().await?;
            if [ROOT, own_uid()].contains(&peer_uid(&stream)?) {
                return Ok((stream, self.port));
            }
        }
    }
}

/// A network for an operator's programs. It connects to a local node's Unix socket and presents the
/// operator token, if this process can read it. Otherwise it connects as usual.
pub struct OperatorNet(Arc<dyn Net>);

impl OperatorNet {
    /// Returns `env` with a network that first tries a local node's Unix socket, and presents that
    /// node's operator token there. If that fails, it connects as `env` does.
    #[must_use]
    pub fn around(env: &Env) -> Env {
        Env {
            net: Arc::new(OperatorNet(env.net.clone())),
            ..env.clone()
        }
    }
}

impl Net for OperatorNet {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let net = self.0.clone();
        let address = address.to_owned();
        Box::pin(async move {
            match present_token(&address).await {
                Ok(stream) => Ok(Box::new(stream) as BoxIo),
                Err(_) => net.connect(&address).await,
            }
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.0.listen(address)
    }
}

async fn present_token(address: &str) -> io::Result<UnixStream> {
    let (mut stream, port) = local_socket::connect(PURPOSE, address).await?;
    let node = peer_uid(&stream)?;
    // Another user could bind the socket beside a node that has no operator token.
    let listener = TcpEnd::listening(port);
    let trusted = node == own_uid()
        || (own_uid() == ROOT && SocketTable::Proc.owner(listener).await? == node);
    if !trusted {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let folder = receive(&mut stream).await?;
    let token = read_token(Path::new(OsStr::from_bytes(&folder)), node)?;
    send(&mut stream, token.as_bytes()).await?;
    let sudo_user = std::env::var_os("SUDO_USER").unwrap_or_default();
    send(&mut stream, sudo_user.as_bytes()).await?;
    Ok(stream)
}

async fn send(stream: &mut UnixStream, field: &[u8]) -> io::Result<()> {
    let length = u16::try_from(field.len()).map_err(io::Error::other)?;
    stream.write_u16(length).await?;
    stream.write_all(field).await
}

async fn receive(stream: &mut UnixStream) -> io::Result<Vec<u8>> {
    let mut field = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut field).await?;
    Ok(field)
}
