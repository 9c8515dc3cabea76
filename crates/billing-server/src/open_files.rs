//! Bounds the client connections by the process's limit of open files. Without this, clients could
//! use up the files that the node needs for its disk and for other nodes; a node that cannot open
//! its disk's files ends.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::exit::Fatal;
use crate::node::NODE_CONNECTIONS_MAX;

/// Files that a node may open beside its clients' connections: the log, snapshots, and connections
/// to and from other nodes. A node in a cluster of three uses about 40.
const NODE_FILES: u64 = 256;
const _: () = assert!(NODE_FILES >= NODE_CONNECTIONS_MAX as u64 + 128);
/// See [`HttpConnections::spare`].
const HTTP_SPARE: u64 = 64;
/// [`NODE_FILES`] has space for this many.
const HTTP_CONNECTIONS_MIN: u64 = 32;

/// Raises the soft limit for `connections` client connections, as far as the hard limit allows.
/// Returns how many may be open, and warns if that is fewer. Fails if not even one fits.
pub fn connections_that_fit(connections: u32) -> Result<u32, Fatal> {
    let files = raise_limit(u64::from(connections) + NODE_FILES);
    connections_within(connections, files)
}

/// How many connections the HTTP port takes.
#[derive(Debug, PartialEq, Eq)]
pub struct HttpConnections {
    /// Requests for leases and charges may keep this many busy.
    pub for_requests: usize,
    /// Further ones, so that a full node still answers its probes, and tells callers that it is full.
    pub spare: usize,
}

/// Raises the soft limit for as many HTTP connections as client connections, and the spare ones.
/// The HTTP port gets the files that the client port leaves, and at least `HTTP_CONNECTIONS_MIN`.
pub fn http_connections_that_fit(connections: u32) -> HttpConnections {
    let connections = u64::from(connections);
    let files = raise_limit(2 * connections + NODE_FILES + HTTP_SPARE);
    http_connections_within(connections, files)
}

fn http_connections_within(connections: u64, files: u64) -> HttpConnections {
    let left = files.saturating_sub(connections + NODE_FILES);
    let left = left.max(HTTP_CONNECTIONS_MIN);
    let for_requests = connections.min(left - HTTP_SPARE.min(left / 4));
    HttpConnections {
        for_requests: for_requests as usize,
        spare: HTTP_SPARE.min(left - for_requests) as usize,
    }
}

/// Raises the soft limit towards `wanted`, and returns the limit.
fn raise_limit(wanted: u64) -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let mut files = limit.current.unwrap_or(u64::MAX);
    let raised = wanted.min(limit.maximum.unwrap_or(u64::MAX));
    if files < raised {
        let limit = Rlimit {
            current: Some(raised),
            ..limit
        };
        match setrlimit(Resource::Nofile, limit) {
            Ok(()) => files = raised,
            Err(error) => {
                tracing::warn!(%error, files, raised, "the limit of open files cannot be raised")
            }
        }
    }
    files
}

fn connections_within(connections: u32, files: u64) -> Result<u32, Fatal> {
    let available = u32::try_from(files.saturating_sub(NODE_FILES)).unwrap_or(u32::MAX);
    if available == 0 {
        return Err(Fatal::Settings(format!(
            "this process may open {files} files, and a node needs {NODE_FILES} beside its clients' connections: raise the limit (`ulimit -n {}`, or LimitNOFILE= in its unit)",
            u64::from(connections) + NODE_FILES
        )));
    }
    if available < connections {
        tracing::warn!(
            connections_max = connections,
            files,
            "only {available} client connections fit under the limit of open files; further ones are closed at once: raise the limit (LimitNOFILE= in a unit), or lower connections_max"
        );
    }
    Ok(available.min(connections))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_only_the_files_that_the_node_does_not_need() -> Result<(), Fatal> {
        assert_eq!(connections_within(4_096, u64::MAX)?, 4_096);
        assert_eq!(connections_within(4_096, 4_096 + NODE_FILES)?, 4_096);
        assert_eq!(connections_within(4_096, 4_095 + NODE_FILES)?, 4_095);
        assert_eq!(connections_within(4_096, NODE_FILES + 1)?, 1);
        assert_eq!(connections_within(1, NODE_FILES + 1)?, 1);
        Ok(())
    }

    #[test]
    fn the_http_port_follows_the_setting_and_always_has_spare_connections() {
        for (connections, files, for_requests, spare) in [
            (4_096, u64::MAX, 4_096, 64),
            (1, u64::MAX, 1, 64),
            (4_096, 8_512, 4_096, 64),
            (4_096, 8_511, 4_095, 64),
            (4_096, 1_024, 24, 8),
        ] {
            let expected = HttpConnections {
                for_requests,
                spare,
            };
            assert_eq!(http_connections_within(connections, files), expected);
        }
    }

    #[test]
    fn a_node_with_too_few_files_does_not_start_and_names_the_limit_to_raise() {
        for files in [0, 100, NODE_FILES] {
            let message = connections_within(4_096, files)
                .map_err(|fatal| fatal.to_string())
                .expect_err("refused");
            assert!(
                message.contains(&format!("may open {files} files")),
                "{message}"
            );
            assert!(message.contains("ulimit -n 4352"), "{message}");
        }
    }
}
