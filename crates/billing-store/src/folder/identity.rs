//! Which cluster and node a folder belongs to, and the file that says so.

use std::path::Path;

use bytes::Bytes;

use crate::StoreError;
use crate::codec::{self, FORMAT, FORMAT_WITHOUT_JOURNAL, FieldReader, FolderSeed, KIND_IDENTITY};

/// The cluster and the node that a folder belongs to. Written once, when the folder is created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's name, 1 to [`CLUSTER_BYTES_MAX`] bytes.
    pub cluster: Bytes,
    /// The node's id. A cluster never uses an id twice.
    pub node: u64,
    /// Wall clock at creation. For operators only.
    pub created_unix_ms: u64,
}

pub const CLUSTER_BYTES_MAX: usize = 256;

pub(crate) const IDENTITY_FILE: &str = "identity";

/// These 8 bytes, the 4 of the version and the 4 of their checksum stay the same in every later
/// format, so that every release can read the version.
const MAGIC: &[u8; 8] = b"BILLINGD";
pub(crate) const PREFIX_BYTES: usize = 16;

fn encode_fields(identity: &Identity) -> Vec<u8> {
    let mut fields = Vec::new();
    fields.extend_from_slice(&identity.node.to_le_bytes());
    fields.extend_from_slice(&identity.created_unix_ms.to_le_bytes());
    fields.extend_from_slice(&(identity.cluster.len() as u32).to_le_bytes());
    fields.extend_from_slice(&identity.cluster);
    fields
}

/// Returns the initial value for the checksums of all other records in the folder. So a record from
/// the folder of another cluster, of another node or of an earlier creation fails its check.
pub(crate) fn seed(identity: &Identity) -> FolderSeed {
    FolderSeed(crc32c::crc32c(&encode_fields(identity)))
}

/// The file's contents, in the newest format.
pub(crate) fn encode(identity: &Identity) -> Vec<u8> {
    let mut file = Vec::new();
    file.extend_from_slice(MAGIC);
    file.extend_from_slice(&FORMAT.to_le_bytes());
    file.extend_from_slice(&crc32c::crc32c(&file).to_le_bytes());
    file.extend_from_slice(&codec::seal_body(
        FolderSeed(0),
        IDENTITY_FILE.as_bytes(),
        KIND_IDENTITY,
        &encode_fields(identity),
    ));
    file
}

/// Reads the file's contents: the identity and the folder's format. Fails if the file is damaged or
/// of a newer format.
pub(crate) fn decode(path: &Path, file: &[u8]) -> Result<(Identity, u32), StoreError> {
    let location = path.display().to_string();
    let damaged = |what: &str| StoreError::damaged(location.clone(), what);
    let (prefix, record) = file
        .split_at_checked(PREFIX_BYTES)
        .ok_or_else(|| damaged("the file is cut short"))?;
    let (head, crc) = prefix.split_at(PREFIX_BYTES - 4);
    if !head.starts_with(MAGIC) || crc != crc32c::crc32c(head).to_le_bytes() {
        return Err(damaged(
            "a checksum does not match, or it is no identity file",
        ));
    }
    let format = FieldReader(&head[MAGIC.len()..]).u32().unwrap_or(0);
    if format > FORMAT {
        return Err(StoreError::NewerFormat {
            location,
            found: format,
            reads: FORMAT,
        });
    }
    if format < FORMAT_WITHOUT_JOURNAL {
        return Err(damaged("it names a format that never existed"));
    }
    let mut fields = FieldReader(codec::open_record(
        FolderSeed(0),
        IDENTITY_FILE.as_bytes(),
        KIND_IDENTITY,
        record,
        &location,
    )?);
    let parsed = (|| {
        let node = fields.u64()?;
        let created_unix_ms = fields.u64()?;
        Some(Identity {
            node,
            created_unix_ms,
            cluster: Bytes::copy_from_slice(fields.sized_rest()?),
        })
    })();
    let identity = parsed.ok_or_else(|| damaged("the file is cut short"))?;
    Ok((identity, format))
}

/// Refuses a folder of another node. `cluster` is compared if it is known.
pub(crate) fn check_owner(
    folder: &Path,
    found: &Identity,
    node: u64,
    cluster: Option<&[u8]>,
) -> Result<(), StoreError> {
    if let Some(cluster) = cluster
        && found.cluster != cluster
    {
        return Err(StoreError::OtherCluster {
            folder: folder.to_owned(),
            found: printable(&found.cluster),
            expected: printable(cluster),
        });
    }
    if found.node != node {
        return Err(StoreError::OtherNode {
            folder: folder.to_owned(),
            found: found.node,
            expected: node,
        });
    }
    Ok(())
}

fn printable(cluster: &[u8]) -> String {
    String::from_utf8_lossy(cluster).escape_debug().collect()
}
