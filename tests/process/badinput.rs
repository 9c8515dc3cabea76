//! Operator mistakes and broken disks with real `billingd` processes. The node ends with the
//! documented exit code and a message that says what to do, and loses nothing. Build the binary
//! first (`make test`).

use std::{
    cell::Cell,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use billing_proto::v1::{self, invoice_service_client::InvoiceServiceClient};
use billing_testkit::harness::{
    Output, Process, Signal, TIMEOUT, binary, copy_folder, free_ports, invoice, run, wait_until,
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};

use crate::common::command;

/// Changes the bytes of a file.
type Damage = fn(&mut Vec<u8>);

/// The exit codes of `billingd --help`.
const EXIT_USAGE: i32 = 2;
const EXIT_FOLDER: i32 = 3;
const EXIT_DAMAGED: i32 = 4;
const EXIT_ADDRESS: i32 = 5;
const EXIT_SECOND_SIGNAL: i32 = 8;

const BOOTSTRAP: &[&str] = &["--bootstrap", "--ledger-id", "mine", "--no-prior-charges"];
/// A line in the log of a node that answers clients.
const SERVING: &str = "serving=true";
/// What the operator must do about a damaged folder.
const REPLACE: &[&str] = &[
    "is damaged",
    "do not start this node again under its id",
    "billingd join",
];

/// A folder for data and logs, and the addresses of one node.
struct NodeSetup {
    folder: tempfile::TempDir,
    listen: String,
    raft_listen: String,
    started: Cell<u32>,
}

impl NodeSetup {
    fn new() -> Result<NodeSetup> {
        let ports = free_ports(2)?;
        Ok(NodeSetup {
            folder: tempfile::tempdir()?,
            listen: format!("127.0.0.1:{}", ports[0]),
            raft_listen: format!("127.0.0.1:{}", ports[1]),
            started: Cell::new(0),
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The command that starts node `id` with the data folder `name`.
    fn node(&self, id: u32, name: &str, flags: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary("billingd")?);
        command
            .args(["--node-id", &id.to_string(), "--listen", &self.listen])
            .args(["--raft-listen", &self.raft_listen, "--data-dir"])
            .arg(self.path(name))
            .args(flags);
        Ok(command)
    }

    fn start(&self, command: Command) -> Result<Process> {
        let number = self.started.get();
        self.started.set(number + 1);
        let log = self.path(&format!("log-{number}"));
        Process::start("billingd", command, &Output::File(log))
    }

    /// Starts node 1 with the data folder `name`, and waits until it serves.
    async fn serve(&self, name: &str, flags: &[&str]) -> Result<Process> {
        let mut process = self.start(self.node(1, name, flags)?)?;
        process.wait_for_words(SERVING).await?;
        Ok(process)
    }

    /// Creates a cluster of one node in the folder `name`, and stops it.
    async fn bootstrap(&self, name: &str) -> Result<()> {
        let mut process = self.serve(name, BOOTSTRAP).await?;
        process.signal(Signal::TERM)?;
        process.expect_exit(0, &["ended"]).await
    }
}

/// Checks that the process refuses to run, with this exit code and these words.
async fn refused(setup: &NodeSetup, command: Command, code: i32, words: &[&str]) -> Result<()> {
    setup.start(command)?.expect_exit(code, words).await
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> Result<()> {
    let mut bytes = fs::read(path)?;
    change(&mut bytes);
    fs::write(path, bytes)?;
    Ok(())
}

#[tokio::test]
async fn invalid_settings_are_refused_before_a_folder_is_created() -> Result<()> {
    let setup = NodeSetup::new()?;
    let file = setup.path("billingd.toml");
    fs::write(&file, "heartbeat = \"250ms\"\nhartbeat = \"250ms\"\n")?;
    let file = file.display().to_string();
    for (id, flags, words) in [
        (1, &["--frobnicate"][..], ["--frobnicate", "--help"]),
        (0, &[], ["node_id", "start at 1"]),
        (1, &["--config", &file], ["line 2", "hartbeat"]),
    ] {
        refused(&setup, setup.node(id, "a", flags)?, EXIT_USAGE, &words).await?;
    }
    let outside = NodeSetup {
        listen: setup.listen.replace("127.0.0.1", "0.0.0.0"),
        ..setup
    };
    let words = ["--listen", "--insecure"];
    refused(&outside, outside.node(1, "a", &[])?, EXIT_USAGE, &words).await?;
    ensure!(!outside.path("a").exists(), "a folder was created");
    Ok(())
}

#[tokio::test]
async fn check_config_prints_each_setting_with_its_source_and_starts_nothing() -> Result<()> {
    let setup = NodeSetup::new()?;
    let file = setup.path("billingd.toml");
    fs::write(&file, "node_id = 1\nsnapshot_every = 500\n")?;
    let mut command = Command::new(binary("billingd")?);
    command
        .args(["check-config", "--data-dir", "nowhere", "--config"])
        .arg(&file)
        .env("BILLINGD_HEARTBEAT", "300ms");
    let settings = run(&mut command)?.expect(0, &[])?;
    for (setting, source) in [
        ("snapshot_every = 500", "billingd.toml"),
        ("heartbeat = \"300ms\"", "BILLINGD_HEARTBEAT"),
        ("data_dir = \"nowhere\"", "--data-dir"),
        ("log = \"info\"", "default"),
    ] {
        let line = settings.lines().find(|line| line.starts_with(setting));
        ensure!(
            line.is_some_and(|line| line.contains(source)),
            "{setting} from {source}:\n{settings}"
        );
    }
    ensure!(!Path::new("nowhere").exists(), "a folder was created");
    Ok(())
}

#[tokio::test]
async fn a_data_folder_is_used_only_by_the_node_that_created_it() -> Result<()> {
    let setup = NodeSetup::new()?;
    fs::create_dir(setup.path("empty"))?;
    for name in ["a", "empty"] {
        let words = ["holds no node", "--bootstrap", "billingd join"];
        refused(&setup, setup.node(1, name, &[])?, EXIT_FOLDER, &words).await?;
    }
    setup.bootstrap("a").await?;
    let words = ["already holds node 1", "leave --bootstrap"];
    refused(&setup, setup.node(1, "a", BOOTSTRAP)?, EXIT_FOLDER, &words).await?;
    let words = ["belongs to node 1, not to node 2", "its own folder"];
    refused(&setup, setup.node(2, "a", &[])?, EXIT_FOLDER, &words).await?;
    let other = setup.node(1, "a", &["--ledger-id", "other"])?;
    let words = ["cluster mine, not to other", "its own folder"];
    refused(&setup, other, EXIT_FOLDER, &words).await?;
    fs::create_dir(setup.path("mail"))?;
    fs::write(setup.path("mail").join("inbox"), "hello")?;
    let mail = setup.node(1, "mail", BOOTSTRAP)?;
    let words = ["not made by billingd", "inbox", "empty folder"];
    refused(&setup, mail, EXIT_FOLDER, &words).await?;
    ensure!(
        fs::read_to_string(setup.path("mail").join("inbox"))? == "hello",
        "a foreign file was changed"
    );

    // The refused starts did not harm the node.
    let _running = setup.serve("a", &[]).await?;
    let second = NodeSetup::new()?;
    let folder = setup.path("a").display().to_string();
    let words = ["in use by another process", "stop the other one"];
    refused(&second, second.node(1, &folder, &[])?, EXIT_FOLDER, &words).await?;
    // A repeated flag is refused, too.
    let twice = second.node(1, "unused", &["--data-dir", &folder])?;
    refused(&second, twice, EXIT_USAGE, &["--data-dir"]).await
}

#[tokio::test]
async fn a_node_with_a_damaged_folder_refuses_to_start() -> Result<()> {
    let setup = NodeSetup::new()?;
    setup.bootstrap("a").await?;
    let flip_in_the_middle = |bytes: &mut Vec<u8>| {
        let end = bytes.iter().rposition(|&byte| byte != 0).unwrap_or(0);
        bytes[end / 2] ^= 1;
    };
    let damages: [(&str, Option<Damage>); 6] = [
        ("identity", Some(|bytes| bytes[40] ^= 1)),
        ("log/db", Some(flip_in_the_middle)),
        ("log/conf", Some(|bytes| bytes[5] = 0xff)),
        ("journal", None),
        ("log", None),
        ("identity", None),
    ];
    for (file, damage) in damages {
        let copy = setup.path("copy");
        copy_folder(&setup.path("a"), &copy)?;
        match damage {
            Some(damage) => change(&copy.join(file), damage)?,
            None => fs::rename(copy.join(file), setup.path(&format!("lost-{file}")))?,
        }
        refused(&setup, setup.node(1, "copy", &[])?, EXIT_DAMAGED, REPLACE)
            .await
            .with_context(|| format!("{file}, lost: {}", damage.is_none()))?;
        fs::remove_dir_all(copy)?;
    }
    Ok(())
}

/// sled panics on some damage if its log has more than one segment. The operator must still read
/// what to do next.
#[tokio::test]
async fn a_log_that_sled_cannot_read_is_reported_as_damage() -> Result<()> {
    const SEGMENTS: usize = 3;
    const SEGMENT: usize = 8 * 1024 * 1024;
    const RECORD: usize = 8 * 1024;
    let setup = NodeSetup::new()?;
    setup.bootstrap("a").await?;
    let disk = billing_store::open(&setup.path("a"), 1, None)?;
    let first = disk.log.state()?.last.context("it was founded")? + 1;
    let mut writes = Vec::new();
    for number in 0..SEGMENTS * SEGMENT / RECORD {
        let entry = billing_store::Entry {
            index: first + number as u64,
            bytes: vec![1; RECORD].into(),
        };
        let (done, written) = tokio::sync::oneshot::channel();
        let on_written = Box::new(move |result| drop(done.send(result)));
        disk.log.append(vec![entry], on_written).await?;
        writes.push(written);
    }
    for written in writes {
        timeout(TIMEOUT, written).await???;
    }
    disk.log.close().await?;
    drop(disk);
    // Where sled puts its records depends on timing, so the test tries places until sled panics.
    for step in (4..32).step_by(4).chain((1..32).step_by(2)) {
        let copy = setup.path("copy");
        copy_folder(&setup.path("a"), &copy)?;
        change(&copy.join("log/db"), |bytes| {
            let at = bytes.len() * step / 32;
            bytes[at] ^= 1;
        })?;
        let mut node = setup.start(setup.node(1, "copy", &[])?)?;
        // Even if sled ignores the flipped bit, the node refuses the records of this test: they are
        // no Raft entries.
        let exit = node.expect_exit(EXIT_DAMAGED, &[]).await;
        exit.with_context(|| format!("at {step}/32"))?;
        if node.printed().contains("sled cannot read it") {
            let words = ["is damaged", "billingd join"];
            return node.expect_exit(EXIT_DAMAGED, &words).await;
        }
        fs::remove_dir_all(copy)?;
    }
    bail!("sled never panicked, so this test checks nothing")
}

#[tokio::test]
async fn a_port_in_use_is_reported_before_a_folder_is_created() -> Result<()> {
    let setup = NodeSetup::new()?;
    let _running = setup.serve("a", BOOTSTRAP).await?;
    let taken = [
        "cannot listen on",
        &setup.listen,
        "--listen",
        "another port",
    ];
    refused(&setup, setup.node(1, "b", BOOTSTRAP)?, EXIT_ADDRESS, &taken).await?;
    let other = NodeSetup {
        raft_listen: setup.raft_listen.clone(),
        ..NodeSetup::new()?
    };
    let taken = ["cannot listen on", &setup.raft_listen, "--raft-listen"];
    refused(&other, other.node(1, "b", BOOTSTRAP)?, EXIT_ADDRESS, &taken).await?;
    for folder in [setup.path("b"), other.path("b")] {
        ensure!(!folder.exists(), "a folder was created");
    }
    Ok(())
}

/// A client that repeats no call.
fn stubs(setup: &NodeSetup) -> Result<InvoiceServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{}", setup.listen))?;
    Ok(InvoiceServiceClient::new(endpoint.connect_lazy()))
}

/// Runs the program under `ulimit`. The shell replaces itself with the program, so signals reach
/// it.
fn with_ulimit(ulimit: &str, program: &Command) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("ulimit {ulimit} && exec \"$0\" \"$@\"")])
        .arg(program.get_program())
        .args(program.get_args());
    command
}

#[tokio::test]
async fn connections_never_use_up_the_file_descriptors_that_the_node_needs() -> Result<()> {
    const FILES: usize = 300;
    const CONNECTIONS: usize = 44;
    let setup = NodeSetup::new()?;
    let starved = with_ulimit("-n 200", &setup.node(1, "starved", BOOTSTRAP)?);
    let words = ["may open 200 files", "ulimit -n 4352"];
    refused(&setup, starved, EXIT_USAGE, &words).await?;
    ensure!(!setup.path("starved").exists(), "a folder was created");
    let node = setup.node(1, "node", BOOTSTRAP)?;
    let mut process = setup.start(with_ulimit(&format!("-n {FILES}"), &node))?;
    process.wait_for_words(SERVING).await?;
    let warned = format!("only {CONNECTIONS} client connections fit");
    process.wait_for_words(&warned).await?;
    // One client connects first. Then a crowd of silent connections takes the rest, and connects
    // again when the node closes them. Together they need more descriptors than the node has.
    let channel = Endpoint::from_shared(format!("http://{}", setup.listen))?
        .connect()
        .await?;
    let silent_connections = [&setup.listen, &setup.raft_listen].map(|address| {
        let address = address.clone();
        tokio::spawn(async move {
            let mut connections = std::collections::VecDeque::new();
            loop {
                connections.push_back(tokio::net::TcpStream::connect(&address).await);
                if connections.len() > FILES {
                    connections.pop_front();
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
        })
    });
    for side in ["client", "node"] {
        let words = format!("{side} connections are refused");
        process.wait_for_words(&words).await?;
    }
    // Meanwhile the node must still create, write, read and sync files.
    let mut cluster = v1::cluster_service_client::ClusterServiceClient::new(channel);
    let snapshot = cluster.take_snapshot(v1::TakeSnapshotRequest::default());
    timeout(TIMEOUT, snapshot).await??;
    silent_connections
        .iter()
        .for_each(|connections| connections.abort());
    process.signal(Signal::TERM)?;
    process
        .expect_exit(0, &["snapshot written", "ended"])
        .await?;
    let printed = process.printed();
    ensure!(!printed.contains("Too many open files"), "{printed}");
    // The node raises a soft limit up to the hard limit.
    let mut restarted = setup.start(with_ulimit("-Sn 100", &setup.node(1, "node", &[])?))?;
    restarted.wait_for_words(SERVING).await?;
    restarted.signal(Signal::TERM)?;
    restarted.expect_exit(0, &["ended"]).await?;
    let printed = restarted.printed();
    ensure!(!printed.contains("client connections fit"), "{printed}");
    Ok(())
}

#[tokio::test]
async fn one_signal_finishes_the_calls_in_flight_and_a_second_ends_the_node_at_once() -> Result<()>
{
    let setup = NodeSetup::new()?;
    setup.bootstrap("a").await?;
    for second_signal in [false, true] {
        let mut process = setup.serve("a", &["--shutdown-grace", "60s"]).await?;
        let (invoices, stream) = mpsc::channel(1);
        let mut reader = stubs(&setup)?;
        let mut writer = reader.clone();
        let call =
            tokio::spawn(async move { writer.submit_invoices(ReceiverStream::new(stream)).await });
        let id = format!("second-signal-{second_signal}");
        let request = v1::SubmitInvoicesRequest {
            invoice: Some(invoice(&id, "cus-1", 100)),
        };
        invoices.send(request).await?;
        // Waits until the server has applied the invoice, so that the signal comes during the call.
        let request = v1::GetInvoiceRequest {
            invoice_id: id,
            stale_ok: false,
        };
        wait_until("the invoice is submitted", TIMEOUT, async || {
            Ok(reader.get_invoice(request.clone()).await.is_ok())
        })
        .await?;
        process.signal(Signal::TERM)?;
        process.wait_for_words("shutting down").await?;
        ensure!(
            process.exited()?.is_none(),
            "the node ended although a call was in flight"
        );
        if second_signal {
            process.signal(Signal::INT)?;
            process
                .expect_exit(EXIT_SECOND_SIGNAL, &["second signal"])
                .await?;
            ensure!(call.await?.is_err(), "the call was not cut off");
        } else {
            drop(invoices);
            let answer = call.await??.into_inner();
            ensure!(answer.submitted + answer.unchanged == 1, "{answer:?}");
            process.expect_exit(0, &["ended"]).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn every_program_refuses_a_file_that_is_too_large() -> Result<()> {
    let setup = NodeSetup::new()?;
    fs::File::create(setup.path("large.csv"))?.set_len(2 << 30)?;
    let small = "has more than 1048576 bytes";
    for (line, words) in [
        ("billingd check-config --config /dev/zero", small),
        (
            "billing-sandbox --tls-cert /dev/zero --tls-key /dev/zero",
            small,
        ),
        ("billing-worker --profiles /dev/zero", small),
        ("billing-worker --provider-key-file /dev/zero", small),
        ("billing-worker --payers large.csv", "split it"),
        ("billingctl invoice submit large.csv", "split it"),
        ("billingctl cluster verify /dev/zero", "not a regular file"),
    ] {
        let mut command = command(line)?;
        command
            .current_dir(setup.folder.path())
            .env("BILLING_SANDBOX_LISTEN", "127.0.0.1:0")
            .env("BILLINGCTL_ENDPOINTS", &setup.listen)
            .env("BILLING_WORKER_ENDPOINTS", &setup.listen)
            .env(
                "BILLING_WORKER_PROVIDER_URL",
                format!("http://{}", setup.raft_listen),
            );
        refused(&setup, command, EXIT_USAGE, &[words]).await?;
    }
    Ok(())
}
