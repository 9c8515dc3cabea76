//! Finds the Unix user who owns a TCP socket of this network namespace.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::sync::Mutex;

use crate::sock_diag;

// Linux's numbers for the states of TCP.
const ESTABLISHED: u8 = 1;
const LISTEN: u8 = 10;

/// One thread at a time reads `/proc/net`, so that a burst of connections uses up neither threads
/// nor files.
static PROC_READER: Mutex<()> = Mutex::const_new(());

/// A socket, by its addresses and its state. No other state counts, because the kernel shows root
/// as the owner of a socket that its process has closed.
#[derive(Clone, Copy)]
pub(crate) struct TcpEnd {
    local: SocketAddr,
    remote: SocketAddr,
    state: u8,
}

impl TcpEnd {
    /// The end at `local` of an established connection to `remote`.
    pub fn established(local: SocketAddr, remote: SocketAddr) -> TcpEnd {
        TcpEnd {
            local: canonical(local),
            remote: canonical(remote),
            state: ESTABLISHED,
        }
    }

    /// The listener that gets the connections to `address`.
    pub fn listening(address: SocketAddr) -> TcpEnd {
        let local = canonical(address);
        let nowhere = match local.ip() {
            IpAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
            IpAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
        };
        TcpEnd {
            local,
            remote: SocketAddr::new(nowhere, 0),
            state: LISTEN,
        }
    }

    /// Returns the owner in a line of `/proc/net/tcp` or `tcp6`, if the line is about this socket.
    fn owner_in(self, line: &str) -> Option<u32> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, state, _, _, _, owner, _, inode, ..] = fields[..] else {
            return None;
        };
        // A socket without an inode has no process.
        if u8::from_str_radix(state, 16) != Ok(self.state) || inode == "0" {
            return None;
        }
        let local = parse_address(local)?;
        let is_this = if self.state == LISTEN {
            let everywhere = SocketAddr::new(self.remote.ip(), self.local.port());
            local == self.local || local == everywhere
        } else {
            local == self.local && parse_address(remote)? == self.remote
        };
        owner.parse().ok().filter(|_| is_this)
    }
}

/// Where the kernel tells the owners of sockets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SocketTable {
    SockDiag,
    /// Lists all sockets, so it is slow on a busy machine. It serves where `SockDiag` is missing:
    /// under qemu-user, and in a sandbox that forbids netlink.
    Proc,
}

impl SocketTable {
    /// Returns the Unix user id of a socket's owner. Fails with `NotFound` if there is no such
    /// socket.
    pub async fn owner(self, end: TcpEnd) -> io::Result<u32> {
        let owner = match self {
            SocketTable::SockDiag => {
                let (state, owner) = sock_diag::find(end.local, end.remote)?;
                (state == end.state).then_some(owner)
            }
            SocketTable::Proc => {
                let _reading = PROC_READER.lock().await;
                tokio::task::spawn_blocking(move || search_proc(end)).await??
            }
        };
        owner.ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

fn search_proc(end: TcpEnd) -> io::Result<Option<u32>> {
    // An IPv6 socket can have a connection over IPv4, as Java's have.
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        for line in BufReader::new(File::open(table)?).lines() {
            if let Some(owner) = end.owner_in(&line?) {
                return Ok(Some(owner));
            }
        }
    }
    Ok(None)
}

/// The kernel prints an address as 32-bit words in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let words = hex::decode(words).ok()?;
    let octets: Vec<u8> = words
        .as_chunks::<4>()
        .0
        .iter()
        .flat_map(|word| u32::from_be_bytes(*word).to_ne_bytes())
        .collect();
    let ip = match <[u8; 4]>::try_from(&octets[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(canonical(SocketAddr::new(ip, port)))
}

/// Turns an IPv4 address that is mapped into IPv6 back into IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;
    use crate::unix_user::own_uid;

    /// The answers of both tables.
    async fn owners(end: TcpEnd) -> [Result<u32, io::ErrorKind>; 2] {
        let by_sock_diag = SocketTable::SockDiag.owner(end).await;
        let by_proc = SocketTable::Proc.owner(end).await;
        [by_sock_diag, by_proc].map(|owner| owner.map_err(|error| error.kind()))
    }

    #[test]
    fn a_socket_without_a_process_has_no_owner() {
        let address = |port| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
        let end = TcpEnd::established(address(1), address(2));
        let line = |inode| format!("0: 00000000:0001 00000000:0002 01 0:0 0:0 0 0 0 {inode}");
        assert_eq!(end.owner_in(&line(7)), Some(0));
        assert_eq!(end.owner_in(&line(0)), None);
    }

    #[tokio::test]
    async fn only_an_established_socket_with_both_addresses_has_an_owner() -> io::Result<()> {
        let found = [Ok(own_uid()); 2];
        let not_found = [Err(io::ErrorKind::NotFound); 2];
        for (listen, call) in [
            ("127.0.0.1", "127.0.0.1"),
            ("127.3.2.1", "127.3.2.1"),
            ("::1", "::1"),
            ("127.0.0.1", "::ffff:127.0.0.1"),
            ("::ffff:127.0.0.1", "127.0.0.1"),
        ] {
            let listener = TcpListener::bind((listen, 0))?;
            let to = listener.local_addr()?;
            let caller = TcpStream::connect((call, to.port()))?;
            let (_accepted, from) = listener.accept()?;
            let end = TcpEnd::established(from, to);
            assert_eq!(owners(end).await, found, "{call} to {listen}");
            assert_eq!(owners(TcpEnd::listening(to)).await, found, "{listen}");

            let elsewhere = SocketAddr::new(to.ip(), 1);
            let other_connection = TcpEnd::established(from, elsewhere);
            assert_eq!(owners(other_connection).await, not_found, "{listen}");
            // sock_diag answers with the listener at that address.
            let at_listener = TcpEnd::established(to, elsewhere);
            assert_eq!(owners(at_listener).await, not_found, "{listen}");

            caller.shutdown(Shutdown::Write)?;
            assert_eq!(owners(end).await, not_found, "{call} has sent all");
            drop(caller);
            assert_eq!(owners(end).await, not_found, "{call} has closed");
        }
        Ok(())
    }
}
