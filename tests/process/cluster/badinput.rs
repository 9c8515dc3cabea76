//! Operator mistakes and broken disks with real `billingd` processes. The node ends with the
//! documented exit code and a message that says what to do, and loses nothing. Build the binary
//! first (`make test`).

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_proto::v1;
use billing_proto::v1::invoice_service_client::InvoiceServiceClient;
use billing_testkit::harness::steps::{command, start_in};
use billing_testkit::harness::{
    NodeSetup, Process, SERVING, Signal, TIMEOUT, copy_folder, invoice, run, wait_until,
};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};

/// Changes the bytes of a file.
type Damage = fn(&mut Vec<u8>);

/// The exit codes of `billingd --help`.
const EXIT_USAGE: i32 = 2;
const EXIT_FOLDER: i32 = 3;
const EXIT_DAMAGED: i32 = 4;
const EXIT_ADDRESS: i32 = 5;
const EXIT_SECOND_SIGNAL: i32 = 8;

const BOOTSTRAP: &str = "--bootstrap --ledger-id mine --no-prior-charges";
/// What the operator must do about a damaged folder.
const REPLACE: &[&str] = &[
    "is damaged",
    "do not start this node again under its id",
    "billingd join",
];

/// Creates a cluster of one node in the folder `data`, and stops it.
async fn bootstrapped() -> Result<NodeSetup> {
    let setup = NodeSetup::new()?;
    let mut process = setup.serve(BOOTSTRAP).await?;
    process.terminate(&["ended"]).await?;
    Ok(setup)
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> Result<()> {
    let mut bytes = fs::read(path)?;
    change(&mut bytes);
    fs::write(path, bytes)?;
    Ok(())
}

#[tokio::test]
async fn invalid_settings_are_refused_before_a_folder_is_created() -> Result<()> {
    let mut setup = NodeSetup::new()?;
    let settings = "heartbeat = \"250ms\"\nhartbeat = \"250ms\"\n";
    fs::write(setup.path("billingd.toml"), settings)?;
    for (flags, words) in [
        ("--frobnicate", ["--frobnicate", "--help"]),
        ("--node-id 0", ["node_id", "start at 1"]),
        ("--config billingd.toml", ["line 2", "hartbeat"]),
        ("--data-dir data --data-dir b", ["--data-dir", "multiple"]),
    ] {
        setup.refuses(flags, EXIT_USAGE, &words).await?;
    }
    setup.client = setup.client.replace("127.0.0.1", "0.0.0.0");
    setup
        .refuses("", EXIT_USAGE, &["--listen", "--insecure"])
        .await?;
    ensure!(!setup.path("data").exists(), "a folder was created");
    Ok(())
}

#[tokio::test]
async fn check_config_prints_each_setting_with_its_source_and_starts_nothing() -> Result<()> {
    let setup = NodeSetup::new()?;
    let settings = "node_id = 1\nsnapshot_every = 500\n";
    fs::write(setup.path("billingd.toml"), settings)?;
    let mut command = command("billingd check-config --data-dir nowhere --config billingd.toml")?;
    command.env("BILLINGD_HEARTBEAT", "300ms");
    let settings = run(command.current_dir(setup.folder()))?.expect(0, &[])?;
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
    ensure!(!setup.path("nowhere").exists(), "a folder was created");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_data_folder_is_used_only_by_the_node_that_created_it() -> Result<()> {
    let setup = bootstrapped().await?;
    fs::create_dir(setup.path("empty"))?;
    fs::create_dir(setup.path("mail"))?;
    fs::write(setup.path("mail/inbox"), "hello")?;
    let no_node = "holds no node & --bootstrap & billingd join";
    for (flags, words) in [
        ("--data-dir absent", no_node),
        ("--data-dir empty", no_node),
        (BOOTSTRAP, "already holds node 1 & leave --bootstrap"),
        ("--node-id 2", "to node 1, not to node 2 & its own folder"),
        ("--ledger-id other", "mine, not to other & its own folder"),
        (
            "--data-dir mail --bootstrap",
            "not made by billingd & inbox & empty folder",
        ),
    ] {
        let words: Vec<_> = words.split(" & ").collect();
        setup.refuses(flags, EXIT_FOLDER, &words).await?;
    }
    assert_eq!(fs::read_to_string(setup.path("mail/inbox"))?, "hello");

    // The refused starts did not harm the node.
    let _running = setup.serve("").await?;
    let same = format!("--data-dir {}", setup.path("data").display());
    let words = ["in use by another process", "stop the other one"];
    NodeSetup::new()?.refuses(&same, EXIT_FOLDER, &words).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_with_a_damaged_folder_refuses_to_start() -> Result<()> {
    let setup = bootstrapped().await?;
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
        copy_folder(&setup.path("data"), &copy)?;
        match damage {
            Some(damage) => change(&copy.join(file), damage)?,
            None => fs::rename(copy.join(file), setup.path(&format!("lost-{file}")))?,
        }
        setup
            .refuses("--data-dir copy", EXIT_DAMAGED, REPLACE)
            .await
            .with_context(|| format!("{file}, lost: {}", damage.is_none()))?;
        fs::remove_dir_all(copy)?;
    }
    Ok(())
}

/// sled panics on some damage if its log has more than one segment. The operator must still read
/// what to do next.
#[tokio::test]
#[ignore = "long"]
async fn a_log_that_sled_cannot_read_is_reported_as_damage() -> Result<()> {
    const SEGMENTS: usize = 3;
    const SEGMENT: usize = 8 * 1024 * 1024;
    const RECORD: usize = 8 * 1024;
    let setup = bootstrapped().await?;
    let disk = billing_store::open(&setup.path("data"), 1, None)?;
    let first = disk.log.state()?.last.context("it was bootstrapped")? + 1;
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
        copy_folder(&setup.path("data"), &copy)?;
        change(&copy.join("log/db"), |bytes| {
            let at = bytes.len() * step / 32;
            bytes[at] ^= 1;
        })?;
        let mut node = setup.start("--data-dir copy")?;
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
    let one = NodeSetup::new()?;
    let two = NodeSetup::new()?;
    for (setup, address, flag) in [
        (&one, &one.client, "--listen"),
        (&two, &two.raft, "--raft-listen"),
    ] {
        let _taken = std::net::TcpListener::bind(address)?;
        let words = ["cannot listen on", address, flag, "another port"];
        setup.refuses(BOOTSTRAP, EXIT_ADDRESS, &words).await?;
        ensure!(!setup.path("data").exists(), "a folder was created");
    }
    Ok(())
}

/// Calls over this connection are never repeated.
async fn connect(setup: &NodeSetup) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", setup.client))?;
    Ok(endpoint.connect().await?)
}

/// Starts the node under `ulimit`. The shell replaces itself with the node, so signals reach it.
fn start_limited(setup: &NodeSetup, ulimit: &str, flags: &str) -> Result<Process> {
    let node = setup.command(flags)?;
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("ulimit {ulimit} && exec \"$0\" \"$@\"")])
        .arg(node.get_program())
        .args(node.get_args());
    start_in(setup.folder(), "billingd", shell)
}

#[tokio::test]
#[ignore = "long"]
async fn connections_never_use_up_the_file_descriptors_that_the_node_needs() -> Result<()> {
    const FILES: usize = 300;
    const CONNECTIONS: usize = 44;
    let setup = NodeSetup::new()?;
    let mut starved = start_limited(&setup, "-n 200", BOOTSTRAP)?;
    let words = ["may open 200 files", "ulimit -n 4352"];
    starved.expect_exit(EXIT_USAGE, &words).await?;
    ensure!(!setup.path("data").exists(), "a folder was created");

    let mut process = start_limited(&setup, &format!("-n {FILES}"), BOOTSTRAP)?;
    process.wait_for_words(SERVING).await?;
    let warned = format!("only {CONNECTIONS} client connections fit");
    process.wait_for_words(&warned).await?;
    // One client connects first. Then a crowd of silent connections takes the rest, and connects
    // again when the node closes them. Together they need more descriptors than the node has.
    let channel = connect(&setup).await?;
    let silent_connections = [&setup.client, &setup.raft].map(|address| {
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
    process.terminate(&["snapshot written", "ended"]).await?;
    let printed = process.printed();
    ensure!(!printed.contains("Too many open files"), "{printed}");
    // The node raises a soft limit up to the hard limit.
    let mut restarted = start_limited(&setup, "-Sn 100", "")?;
    restarted.wait_for_words(SERVING).await?;
    restarted.terminate(&["ended"]).await?;
    let printed = restarted.printed();
    ensure!(!printed.contains("client connections fit"), "{printed}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn one_signal_finishes_the_calls_in_flight_and_a_second_ends_the_node_at_once() -> Result<()>
{
    let setup = bootstrapped().await?;
    for second_signal in [false, true] {
        let mut process = setup.serve("--shutdown-grace 60s").await?;
        let (invoices, stream) = mpsc::channel(1);
        let mut reader = InvoiceServiceClient::new(connect(&setup).await?);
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
        ("billingctl invoice submit large.csv", "split it"),
        ("billingctl cluster verify /dev/zero", "not a regular file"),
    ] {
        let mut command = command(line)?;
        command.env("BILLINGCTL_ENDPOINTS", &setup.client);
        let mut program = start_in(setup.folder(), "program", command)?;
        program.expect_exit(EXIT_USAGE, &[words]).await?;
    }
    Ok(())
}
