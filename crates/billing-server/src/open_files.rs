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
const HTTP_CONNECTIONS_MAX: u64 = 256;
/// [`NODE_FILES`] has space for this many.
const HTTP_CONNECTIONS_MIN: u64 = 32;

/// Raises the soft limit for `connections` client connections, as far as the hard limit allows.
/// Returns how many may be open, and warns if that is fewer. Fails if not even one fits.
pub fn connections_that_fit(connections: u32) -> Result<u32, Fatal> {
    let files = raise_limit(u64::from(connections) + NODE_FILES);
    connections_within(connections, files)
}

/// Raises the soft limit for the HTTP port too. Returns how many HTTP connections may be open
/// beside `connections` client connections, and at least `HTTP_CONNECTIONS_MIN`.
pub fn http_connections_that_fit(connections: u32) -> usize {
    let others = u64::from(connections) + NODE_FILES;
    let left = raise_limit(others + HTTP_CONNECTIONS_MAX).saturating_sub(others);
    left.clamp(HTTP_CONNECTIONS_MIN, HTTP_CONNECTIONS_MAX) as usize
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
