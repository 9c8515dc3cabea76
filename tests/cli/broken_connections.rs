//! A list goes on when its connection breaks, for as long as `--timeout` allows.

use std::{
    future::pending,
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use billing_env::{BoxFuture, BoxIo, Listener, Net};
use billing_proto::v1::InvoiceStatus;
use billing_testkit::fake::{FakeServer, Fault};
use tokio::io::{AsyncReadExt, copy, duplex, split};
use tonic::Status;

use crate::large_ledger::LargeLedger;
use crate::run::{CliResult, Terminal, run_on};

/// Less than a page of invoices, and less than the audit log.
const BYTES_BEFORE_FAULT: u64 = 50_000;
const BUFFER_BYTES: usize = 4_096;

/// Breaks connections after the node has sent [`BYTES_BEFORE_FAULT`].
struct BreakingProxy {
    server: FakeServer,
    /// The faults that are still to come. A connection that is opened after the last one holds.
    faults_left: Arc<AtomicUsize>,
    /// The connection stays open and silent, as that of a stalled node does.
    stalls: bool,
}

impl Net for BreakingProxy {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let connecting = self.server.connect(address);
        let faults_left = Arc::clone(&self.faults_left);
        if faults_left.load(Ordering::Relaxed) == 0 {
            return connecting;
        }
        let stalls = self.stalls;
        Box::pin(async move {
            let (from_node, mut to_node) = split(connecting.await?);
            let (client_end, proxy_end) = duplex(BUFFER_BYTES);
            let (mut from_client, mut to_client) = split(proxy_end);
            let mut from_node = from_node.take(BYTES_BEFORE_FAULT);
            tokio::spawn(async move {
                tokio::select! {
                    _ = copy(&mut from_client, &mut to_node) => {}
                    _ = copy(&mut from_node, &mut to_client) => {}
                }
                if from_node.limit() == 0 {
                    faults_left.fetch_sub(1, Ordering::Relaxed);
                    if stalls {
                        pending::<()>().await;
                    }
                }
            });
            Ok(Box::new(client_end) as BoxIo)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.server.listen(address)
    }
}

fn server() -> FakeServer {
    LargeLedger::new(1_100, InvoiceStatus::Paid).server()
}

fn run(net: impl Net, line: &str) -> CliResult {
    let line: Vec<_> = line.split(' ').collect();
    run_on(net, &Terminal::default(), &line)
}

#[test]
fn a_list_is_the_same_after_its_connection_was_cut_or_has_stalled() {
    for line in ["invoice list -o name", "audit read -o name"] {
        let unbroken = run(server(), line);
        for stalls in [false, true] {
            let faults_left = Arc::new(AtomicUsize::new(2));
            let proxy = BreakingProxy {
                server: server(),
                faults_left: Arc::clone(&faults_left),
                stalls,
            };
            let list = run(proxy, line);
            assert_eq!(list.code, 0, "{line}: {}", list.stderr);
            assert_eq!(list.stdout, unbroken.stdout, "{line}");
            assert_eq!(faults_left.load(Ordering::Relaxed), 0, "{line}");
        }
    }
}

fn break_before_first_record() -> Fault {
    Fault::FailAfter(0, Status::unavailable("http2 error"))
}

#[test]
fn the_payment_dates_are_read_although_the_log_breaks_many_times_in_a_row() {
    let server = server();
    let breaks = vec![break_before_first_record(); 8];
    server.calls.fail_next("ReadAuditLog", breaks);
    let list = run(server, "invoice list --paid-since 2020-01-01 -o name");
    assert_eq!(list.code, 0, "{}", list.stderr);
    assert_eq!(list.stdout.lines().count(), 1_100);
}

#[test]
fn a_log_that_always_breaks_fails_after_the_time_out() {
    let server = server();
    let calls = Arc::clone(&server.calls);
    calls.fail_always("ReadAuditLog", Some(break_before_first_record()));
    let list = run(server, "audit read --timeout 10s");
    assert_eq!(list.code, 2, "{}", list.stderr);
    assert!(list.stderr.contains("nothing changed"), "{}", list.stderr);
    // The pauses grow to between a quarter and a half of a second.
    let tries = calls.count("ReadAuditLog");
    assert!((20..50).contains(&tries), "{tries}");
}
