//! Addresses as an operator writes them: `HOST:PORT`, and `ID=CLIENTS/NODES` for a node of the
//! cluster.

use std::fmt;
use std::str::FromStr;

/// A node of the cluster as clients and other nodes reach it, written `ID=CLIENTS/NODES`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub id: u64,
    /// `HOST:PORT` for clients.
    pub client: String,
    /// `HOST:PORT` for the other nodes.
    pub raft: String,
}

impl FromStr for Peer {
    type Err = String;

    fn from_str(text: &str) -> Result<Peer, String> {
        let malformed = || {
            format!(
                "`{text}` is not of the form ID=CLIENTS/NODES, such as 2=127.0.0.1:7102/127.0.0.1:7202"
            )
        };
        let (id, addresses) = text.trim().split_once('=').ok_or_else(malformed)?;
        let (client, raft) = addresses.split_once('/').ok_or_else(malformed)?;
        let id = id.parse().map_err(|_| malformed())?;
        if id == 0 {
            return Err(format!("`{text}`: node ids start at 1"));
        }
        Ok(Peer {
            id,
            client: host_and_port(client)?,
            raft: host_and_port(raft)?,
        })
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}/{}", self.id, self.client, self.raft)
    }
}

/// The value of `--http-listen`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HttpListen {
    Off,
    /// `HOST:PORT`.
    At(String),
}

impl FromStr for HttpListen {
    type Err = String;

    fn from_str(text: &str) -> Result<HttpListen, String> {
        match text {
            "off" => Ok(HttpListen::Off),
            _ => host_and_port(text).map(HttpListen::At).map_err(|_| {
                format!("`{text}` is neither `off` nor HOST:PORT, such as 127.0.0.1:8101")
            }),
        }
    }
}

/// Returns `text` if it has the form `HOST:PORT`, with an IPv6 host in brackets. Resolves no name.
pub(crate) fn host_and_port(text: &str) -> Result<String, String> {
    let malformed = || format!("`{text}` is not HOST:PORT, such as 127.0.0.1:7101 or [::1]:7101");
    let (host, port) = text.rsplit_once(':').ok_or_else(malformed)?;
    port.parse::<u16>().map_err(|_| malformed())?;
    if host.is_empty() || (host.contains(':') && !host.starts_with('[')) {
        return Err(malformed());
    }
    Ok(text.to_owned())
}

/// Returns the text after the last colon of `address`, or an empty string.
pub(crate) fn port_of(address: &str) -> &str {
    address.rsplit_once(':').map_or("", |(_, port)| port)
}
