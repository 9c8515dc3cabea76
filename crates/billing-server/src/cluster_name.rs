//! The name that every data folder of a cluster carries. Nodes of differently named clusters refuse
//! each other's connections.
//!
//! A new cluster has the name of its ledger. A restored one is named `LEDGER+HASH`, with a hash of
//! the backup, the restore id and the peers. So it never connects to nodes of the lost cluster, of
//! an earlier restore, or that were restored differently.

use billing_proto::backup::Whole;
use billing_proto::restore::RestoreId;

use crate::address::Peer;

/// Separates the ledger's id from the hash. No ledger id contains it.
const SEPARATOR: char = '+';

/// The name of the cluster that `peers` restore from a backup.
pub fn restored(whole: &Whole, id: RestoreId, peers: &[Peer]) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&whole.blake3);
    hasher.update(&id.0);
    for peer in peers {
        hasher.update(format!("{peer}\n").as_bytes());
    }
    let made_from = &hasher.finalize().to_hex()[..16];
    format!("{}{SEPARATOR}{made_from}", whole.header.ledger_id)
}

/// The ledger's id in the name of a cluster, restored or not.
pub fn ledger_of(cluster: &str) -> &str {
    cluster
        .split_once(SEPARATOR)
        .map_or(cluster, |(ledger, _)| ledger)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_with_another_file_id_or_peers_makes_another_cluster_of_the_same_ledger() {
        let whole = |sum| Whole {
            header: billing_proto::v1::BackupHeader {
                ledger_id: "demo".to_owned(),
                ..Default::default()
            },
            bytes: 0,
            blake3: [sum; 32],
        };
        let peers = |text: &str| -> Vec<Peer> { text.split(',').flat_map(str::parse).collect() };
        let few = peers("1=a:1/a:2");
        let many = peers("1=a:1/a:2,2=a:3/a:4");
        assert_eq!((few.len(), many.len()), (1, 2));
        let first = RestoreId([1; 8]);
        let second = RestoreId([2; 8]);
        let name = restored(&whole(1), first, &few);
        assert_eq!(name, restored(&whole(1), first, &few));
        assert_ne!(name, restored(&whole(2), first, &few));
        assert_ne!(name, restored(&whole(1), first, &many));
        assert_ne!(name, restored(&whole(1), second, &few));
        assert_eq!(ledger_of(&name), "demo");
        assert_eq!(ledger_of("demo"), "demo");
    }
}
