//! Asks Linux for one TCP socket by its addresses, as sock_diag(7) describes. The kernel finds it
//! in a hash table, so the cost does not grow with the machine's number of sockets.

use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};

// From Linux's headers. They are the same on all its architectures.
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const IPPROTO_TCP: u8 = 6;
const NLMSG_ERROR: u16 = 2;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const LOOPBACK_IFINDEX: u32 = 1;
const INET_DIAG_NOCOOKIE: [u8; 8] = [0xff; 8];

/// An `nlmsghdr` and an `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// An `nlmsghdr` and an `inet_diag_msg`. The kernel drops the attributes that do not fit.
const REPLY_BYTES: usize = 88;
// Offsets in a reply.
const TYPE_AT: usize = 4;
const ERROR_AT: usize = 16;
const STATE_AT: usize = 17;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

/// Returns the TCP state and the owner of the socket at `local` that would get a packet from
/// `remote`. That is a listener if no such connection exists. Never blocks, because the kernel
/// answers while it takes the request.
pub(crate) fn find(local: SocketAddr, remote: SocketAddr) -> io::Result<(u8, u32)> {
    if !cfg!(target_os = "linux") {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let protocol = Protocol::from(NETLINK_SOCK_DIAG);
    let mut kernel = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, Some(protocol))?;
    kernel.set_nonblocking(true)?;
    kernel.send(&request(local, remote))?;
    let mut reply = [0; REPLY_BYTES];
    let length = kernel.read(&mut reply)?;
    match u16::from_ne_bytes(field(&reply, TYPE_AT)) {
        SOCK_DIAG_BY_FAMILY if length == REPLY_BYTES => {
            // No process has such a socket open, and the kernel may then name root as its owner.
            if u32::from_ne_bytes(field(&reply, INODE_AT)) == 0 {
                return Err(io::ErrorKind::NotFound.into());
            }
            Ok((reply[STATE_AT], u32::from_ne_bytes(field(&reply, UID_AT))))
        }
        NLMSG_ERROR => {
            let negated = i32::from_ne_bytes(field(&reply, ERROR_AT));
            Err(io::Error::from_raw_os_error(-negated))
        }
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let family = if local.is_ipv4() { AF_INET } else { AF_INET6 };
    let parts: [&[u8]; _] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        // The sequence number and the sender. Each request has a socket of its own.
        &[0; 8],
        &[family, IPPROTO_TCP, 0, 0],
        // All states. The kernel filters only a list by them.
        &u32::MAX.to_ne_bytes(),
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &padded(local.ip()),
        &padded(remote.ip()),
        // Finds a socket that is bound to the loopback device, or to none.
        &LOOPBACK_IFINDEX.to_ne_bytes(),
        &INET_DIAG_NOCOOKIE,
    ];
    parts.concat()
}

fn padded(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V4(ip) => {
            let mut octets = [0; 16];
            octets[..4].copy_from_slice(&ip.octets());
            octets
        }
        IpAddr::V6(ip) => ip.octets(),
    }
}

fn field<const N: usize>(reply: &[u8; REPLY_BYTES], at: usize) -> [u8; N] {
    std::array::from_fn(|index| reply[at + index])
}
