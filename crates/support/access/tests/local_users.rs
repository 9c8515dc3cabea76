//! The Unix user at the other end of a loopback connection, as this machine's kernel tells it.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};

use anyhow::Result;
use billing_access::LocalUsers;
use billing_env::{Listener, Net, RealNet};
use rustix::process::{Uid, geteuid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

struct Port {
    listener: Box<dyn Listener>,
    address: SocketAddr,
    users: LocalUsers,
}

impl Port {
    async fn open() -> Result<Port> {
        let listener = RealNet.listen("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        Ok(Port {
            listener,
            address,
            users: LocalUsers::new(address).await?,
        })
    }

    /// Accepts the next connection, and checks its user. Also returns the byte that it has sent.
    async fn check_next(&mut self) -> Result<(io::Result<()>, u8)> {
        let (mut io, from) = self.listener.accept().await?;
        let checked = self.users.check(&mut io, from, self.address).await;
        Ok((checked, io.read_u8().await?))
    }
}

#[tokio::test]
async fn a_caller_that_sends_and_closes_at_once_is_refused() -> Result<()> {
    let mut port = Port::open().await?;
    TcpStream::connect(port.address).await?.write_u8(1).await?;
    let mut patient = TcpStream::connect(port.address).await?;
    patient.write_u8(2).await?;
    assert!(matches!(port.check_next().await?, (Err(_), 1)));
    assert!(matches!(port.check_next().await?, (Ok(()), 2)));
    Ok(())
}

#[tokio::test]
async fn a_reset_connection_does_not_get_the_user_of_a_later_one() -> Result<()> {
    let mut port = Port::open().await?;
    let mut reset = TcpStream::connect(port.address).await?;
    let same_address = reset.local_addr()?;
    reset.write_u8(1).await?;
    reset.set_zero_linger()?;
    drop(reset);
    let later = TcpSocket::new_v4()?;
    later.set_reuseaddr(true)?;
    later.bind(same_address)?;
    let mut later = later.connect(port.address).await?;
    later.write_u8(2).await?;
    assert!(matches!(port.check_next().await?, (Err(_), 1)));
    assert!(matches!(port.check_next().await?, (Ok(()), 2)));
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_node_does_not_call_the_listener_of_another_user() -> Result<()> {
    const NOBODY: u32 = 65_534;
    if !billing_testkit::require("root", geteuid().is_root()) {
        return Ok(());
    }
    let port = Port::open().await?;
    port.users.connect(&port.address.to_string()).await?;
    let listen = std::thread::spawn(|| {
        rustix::thread::set_thread_uid(Uid::from_raw(NOBODY))?;
        TcpListener::bind("127.0.0.1:0")
    });
    let theirs = listen.join().expect("no panic")?;
    let address = theirs.local_addr()?.to_string();
    let refusal = port.users.connect(&address).await.err();
    assert_eq!(
        refusal.map(|error| error.kind()),
        Some(ErrorKind::PermissionDenied)
    );
    assert!(port.users.with_user("no such user").is_none());
    let with_nobody = port.users.with_user("nobody").expect("a standard user");
    with_nobody.connect(&address).await?;
    Ok(())
}
