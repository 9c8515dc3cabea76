//! Starts a program as systemd would, and reads its notifications.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::{Output, Process, Signal, TEST_KEY, TIMEOUT, binary, free_ports};
use tokio::net::UnixDatagram;

/// A process, and the socket on which systemd would listen to it.
pub struct Service {
    pub process: Process,
    socket: UnixDatagram,
}

impl Service {
    pub fn start(folder: &Path, name: &str, program: &str, arguments: &str) -> Result<Service> {
        let path = folder.join(format!("{name}.socket"));
        let socket = UnixDatagram::bind(&path)?;
        let mut command = Command::new(binary(program)?);
        command
            .args(arguments.split(' '))
            .current_dir(folder)
            .env("NOTIFY_SOCKET", path)
            .env("BILLINGD_HTTP_LISTEN", "off")
            .env("BILLING_PROVIDER_KEY", TEST_KEY);
        let log = Output::File(folder.join(format!("{name}.log")));
        let process = Process::start(name, command, &log)?;
        Ok(Service { process, socket })
    }

    /// Returns the next message that contains one of `words`.
    pub async fn reports(&self, words: &[&str]) -> Result<String> {
        let mut buffer = [0; 4096];
        let found = tokio::time::timeout(TIMEOUT, async {
            loop {
                let length = self.socket.recv(&mut buffer).await?;
                let message = String::from_utf8_lossy(&buffer[..length]);
                if words.iter().any(|words| message.contains(words)) {
                    return Ok(message.into_owned());
                }
            }
        });
        let missing = || format!("no {words:?}\n{}", self.process.printed());
        found.await.with_context(missing)?
    }

    pub async fn stop(mut self) -> Result<()> {
        self.process.signal(Signal::TERM)?;
        self.reports(&["STOPPING=1"]).await?;
        self.process.expect_exit(0, &[]).await
    }
}

/// Free addresses on 127.0.0.1.
pub fn addresses<const N: usize>() -> Result<[String; N]> {
    let ports = free_ports(N)?;
    Ok(std::array::from_fn(|n| format!("127.0.0.1:{}", ports[n])))
}
