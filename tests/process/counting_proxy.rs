//! Shows how much a command reads from a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Passes each connection on to `node`, and counts the bytes that the node sends.
pub async fn count_answers(
    listener: TcpListener,
    node: String,
    bytes: Arc<AtomicU64>,
) -> Result<()> {
    let mut tasks = JoinSet::new();
    loop {
        let (mut from_client, mut to_client) = listener.accept().await?.0.into_split();
        let (mut from_node, mut to_node) = TcpStream::connect(&node).await?.into_split();
        tasks.spawn(async move { tokio::io::copy(&mut from_client, &mut to_node).await });
        let bytes = bytes.clone();
        tasks.spawn(async move {
            let mut buffer = [0; 8192];
            while let read @ 1.. = from_node.read(&mut buffer).await? {
                bytes.fetch_add(read as u64, Ordering::Relaxed);
                to_client.write_all(&buffer[..read]).await?;
            }
            Ok(0)
        });
    }
}
