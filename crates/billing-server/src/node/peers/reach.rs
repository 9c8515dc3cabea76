//! Finds out which members this node reaches, for the web UI. Raft cannot tell, because followers
//! send nothing to each other. Nothing in the node depends on the result.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;

use super::Peers;
use crate::node::Node;
use crate::node::raft_node::until_true;

const HELLO_PAUSE: Duration = Duration::from_secs(2);
/// A member is unreachable after this many failed hellos in a row. A busy node may miss one.
const FAILURES_MAX: u32 = 2;

impl Node {
    /// Spawns a task that sends `Hello` calls to the other members until this node shuts down. The
    /// map says for each node id whether that member answers. A member is missing until it has
    /// answered, or has failed `FAILURES_MAX` times in a row.
    pub(crate) fn watch_reach(&self) -> watch::Receiver<BTreeMap<u64, bool>> {
        let (sender, receiver) = watch::channel(BTreeMap::new());
        let peers = self.running.changes.peers.clone();
        tokio::spawn(async move {
            let mut closing = peers.node.closing.subscribe();
            tokio::select! {
                biased;
                () = until_true(&mut closing) => {}
                () = keep_sending_hellos(&peers, &sender) => {}
            }
        });
        receiver
    }
}

async fn keep_sending_hellos(peers: &Peers, reach: &watch::Sender<BTreeMap<u64, bool>>) {
    let node = &*peers.node;
    let mut failures = BTreeMap::<u64, u32>::new();
    loop {
        let others = node.other_members();
        let answers = peers.send_hello_to_each(&others).await;
        failures.retain(|id, _| others.contains_key(id));
        reach.send_modify(|reach| {
            reach.retain(|id, _| others.contains_key(id));
            for (id, answer) in answers {
                let failed = failures.entry(id).or_default();
                *failed = answer.map_or(failed.saturating_add(1), |_| 0);
                if *failed == 0 || *failed >= FAILURES_MAX {
                    reach.insert(id, *failed == 0);
                }
            }
        });
        node.env.clock.sleep(HELLO_PAUSE).await;
    }
}
