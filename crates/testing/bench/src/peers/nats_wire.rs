//! The part of NATS's protocol that a request and its answer need. `async-nats` spends more CPU time
//! on each request. The callers share the cores with the servers, so NATS would look slower.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, bail, ensure};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
};

/// Numbers the connections of this process, so that no two have the same inbox.
static CONNECTIONS: AtomicU64 = AtomicU64::new(0);
const HELLO: &str = "CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true,\"no_responders\":true,\"protocol\":1}\r\n";
/// Larger answers end the connection.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// One caller's share of a connection, with one unanswered request.
pub struct Requester {
    /// The connection's number and the caller's position.
    name: String,
    outgoing: mpsc::Sender<Vec<u8>>,
    answers: mpsc::Receiver<Vec<u8>>,
}

/// Opens a connection for `count` callers. When it ends, a waiting caller gets an error.
pub async fn connect(endpoint: &str, count: usize) -> Result<Vec<Requester>> {
    let stream = TcpStream::connect(endpoint)
        .await
        .with_context(|| format!("cannot connect to NATS at {endpoint}"))?;
    stream.set_nodelay(true)?;
    let (incoming, mut writer) = stream.into_split();
    let connection = CONNECTIONS.fetch_add(1, Ordering::Relaxed);
    let hello = format!("{HELLO}SUB _INBOX.{connection}.* 1\r\n");
    writer.write_all(hello.as_bytes()).await?;
    // Each caller has one request, and the reader one PONG.
    let (outgoing, messages) = mpsc::channel(count + 1);
    let (senders, requesters) = (0..count)
        .map(|position| {
            let (sender, answers) = mpsc::channel(1);
            let requester = Requester {
                name: format!("{connection}.{position}"),
                outgoing: outgoing.clone(),
                answers,
            };
            (sender, requester)
        })
        .unzip();
    // Only callers keep the connection open.
    let pongs = outgoing.downgrade();
    tokio::spawn(write(writer, messages));
    tokio::spawn(async move {
        // Drops the senders at the end, so that waiting callers get an error.
        if let Err(error) = read(BufReader::new(incoming), senders, pongs).await {
            eprintln!("a connection to NATS ended: {error:#}");
        }
    });
    Ok(requesters)
}

/// Writes waiting messages together.
async fn write(mut writer: OwnedWriteHalf, mut messages: mpsc::Receiver<Vec<u8>>) {
    const TOGETHER: usize = 256;
    let mut waiting = Vec::new();
    while messages.recv_many(&mut waiting, TOGETHER).await > 0 {
        if writer.write_all(&waiting.concat()).await.is_err() {
            return; // The reader reports it.
        }
        waiting.clear();
    }
}

/// Passes each answer to its caller, until the server or all callers are gone.
async fn read(
    mut incoming: BufReader<OwnedReadHalf>,
    senders: Vec<mpsc::Sender<Vec<u8>>>,
    pongs: mpsc::WeakSender<Vec<u8>>,
) -> Result<()> {
    let mut line = String::new();
    loop {
        line.clear();
        if incoming.read_line(&mut line).await? == 0 {
            return Ok(());
        }
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let (subject, head, all) = match words[..] {
            ["MSG", subject, _, all] => (subject, "0", all),
            ["HMSG", subject, _, head, all] => (subject, head, all),
            ["PING"] => {
                if let Some(outgoing) = pongs.upgrade() {
                    outgoing.send(b"PONG\r\n".to_vec()).await?;
                }
                continue;
            }
            ["INFO", ..] | ["PONG"] | ["+OK"] => continue,
            _ => bail!("NATS says {line:?}"),
        };
        let head: usize = head.parse()?;
        let all: usize = all.parse()?;
        ensure!(
            head <= all && all <= ANSWER_BYTES_MAX,
            "an answer of {all} bytes"
        );
        let mut answer = vec![0; all + "\r\n".len()];
        incoming.read_exact(&mut answer).await?;
        answer.truncate(all);
        let position = subject
            .rsplit('.')
            .next()
            .and_then(|last| last.parse().ok());
        let sender = position
            .and_then(|position: usize| senders.get(position))
            .with_context(|| format!("an answer for {subject}"))?;
        // Fails only when the caller was dropped.
        let _ = sender.try_send(answer.split_off(head));
    }
}

impl Requester {
    /// A name that no other caller of this process has. It can be part of a subject.
    pub fn unique_name(&self) -> &str {
        &self.name
    }

    /// Sends a message and waits for its answer. Each line of `headers` ends with `\r\n`.
    pub async fn ask(&mut self, subject: &str, headers: &str, body: &str) -> Result<Vec<u8>> {
        let headers = format!("NATS/1.0\r\n{headers}\r\n");
        let message = format!(
            "HPUB {subject} _INBOX.{} {} {}\r\n{headers}{body}\r\n",
            self.name,
            headers.len(),
            headers.len() + body.len()
        );
        let ended = "the connection to NATS has ended";
        let sent = self.outgoing.send(message.into_bytes()).await;
        sent.ok().context(ended)?;
        self.answers.recv().await.context(ended)
    }
}
