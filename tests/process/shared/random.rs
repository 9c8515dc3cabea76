//! Random choices for tests that kill processes.

use billing_env::Env;

/// The size of the cluster.
pub const NODES: usize = 3;

/// A random number below `bound`.
pub fn random_below(bound: u64) -> u64 {
    Env::real().random.next_u64() % bound
}

/// One, two or all nodes, chosen at random.
pub fn random_nodes() -> Vec<usize> {
    let first = random_below(NODES as u64) as usize;
    let count = [1, 1, 2, NODES][random_below(4) as usize];
    (0..count).map(|nth| (first + nth) % NODES + 1).collect()
}
