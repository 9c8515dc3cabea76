//! Finds free ports. Another process may take one before the caller binds it; the caller then fails
//! with an error that names the port.

use std::{collections::BTreeSet, net::TcpListener};

use anyhow::{Context, Result};
use rand::RngExt;

/// Below the range from which Linux picks ports for outgoing connections, so that other programs
/// rarely take one.
const RANGE: std::ops::Range<u16> = 20_000..32_000;
const TRIES_MAX: usize = 1_000;
/// By default, a node serves HTTP this far above its port for clients.
pub(super) const HTTP_PORT_OFFSET: u16 = 1_000;

/// Returns `count` different ports of 127.0.0.1 on which nothing listens at this moment. The
/// default HTTP port of each is free as well, and is none of the others.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    let mut random = rand::rng();
    let mut found = BTreeSet::new();
    for _ in 0..TRIES_MAX {
        if found.len() == count {
            break;
        }
        let port = random.random_range(RANGE);
        let free = |port| !found.contains(&port) && TcpListener::bind(("127.0.0.1", port)).is_ok();
        if free(port)
            && free(port + HTTP_PORT_OFFSET)
            && !found.contains(&(port - HTTP_PORT_OFFSET))
        {
            found.insert(port);
        }
    }
    (found.len() == count)
        .then(|| found.into_iter().collect())
        .with_context(|| {
            format!(
                "no {count} free ports between {} and {}",
                RANGE.start, RANGE.end
            )
        })
}
