//! Starts three etcd members with default settings on the measured disk, and measures a lock as
//! etcd's users write one: a key that is created under a lease and deleted, or its lock service.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{NodeHost, NodeView, Output, Process, free_ports, wait_for};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use super::wire::{
    kv::{
        Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RequestOp, StatusRequest,
        TxnRequest, compare::TargetUnion, kv_client::KvClient, lease_client::LeaseClient,
        maintenance_client::MaintenanceClient, request_op,
    },
    lock::{LockRequest, UnlockRequest, lock_client::LockClient},
};
use crate::{
    cluster::NODES,
    invoices::Invoices,
    load::{Caller, Operation, Size},
};

const PROGRAM: &str = "etcd";
const LED_WITHIN: Duration = Duration::from_secs(30);
const STATUS_WITHIN: Duration = Duration::from_secs(1);
/// Longer than any run, so that a lease needs no keep-alives.
const TTL_SECONDS: i64 = 24 * 3_600;
/// Values of the enums in etcd's `Compare` message.
const EQUAL: i32 = 0;
const CREATE: i32 = 1;
const VALUE: i32 = 3;
/// The default of etcd's `--max-txn-ops`.
pub const PUTS_PER_TRANSACTION_MAX: usize = 128;

pub type Keys = KvClient<Channel>;

/// Returns the first line of `etcd --version`.
pub fn version() -> Result<String> {
    let output = Command::new(PROGRAM)
        .arg("--version")
        .output()
        .context("etcd is not on the PATH: `make bench` fetches it and puts it there")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().next().context("etcd names no version")?;
    Ok(line.to_owned())
}

/// Three members. They are killed when this is dropped.
pub struct Etcd {
    members: Vec<Process>,
    folder: PathBuf,
    hosts: Vec<NodeHost>,
    /// For clients, then for the other members.
    ports: Vec<u16>,
}

impl Etcd {
    /// Starts the members with their data and logs in `folder`, on `hosts` or else on 127.0.0.1.
    /// Only the addresses differ from the defaults.
    pub async fn start(folder: &Path, hosts: Option<Vec<NodeHost>>) -> Result<Etcd> {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("cannot make {}", folder.display()))?;
        let mut etcd = Etcd {
            members: Vec::new(),
            folder: folder.to_owned(),
            hosts: hosts.unwrap_or_else(|| vec![NodeHost::here([]); NODES]),
            ports: free_ports(NODES * 2)?,
        };
        etcd.members = (1..=NODES)
            .map(|id| etcd.spawn(id))
            .collect::<Result<_>>()?;
        etcd.leader().await?;
        Ok(etcd)
    }

    fn spawn(&self, id: usize) -> Result<Process> {
        let client_url = format!("http://{}", self.endpoint(id));
        let peer_url = |id: usize| {
            let host = &self.hosts[id - 1].host;
            let port = self.ports[NODES + id - 1];
            format!("http://{host}:{port}")
        };
        let initial_cluster: Vec<String> = (1..=NODES)
            .map(|id| format!("member-{id}={}", peer_url(id)))
            .collect();
        let name = format!("member-{id}");
        let mut command = self.hosts[id - 1].command(PROGRAM);
        command
            .args(["--name", &name])
            .arg("--data-dir")
            .arg(self.folder.join(&name))
            .args(["--listen-client-urls", &client_url])
            .args(["--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url(id)])
            .args(["--initial-advertise-peer-urls", &peer_url(id)])
            // A member that has data ignores these two.
            .args(["--initial-cluster", &initial_cluster.join(",")])
            .args(["--initial-cluster-state", "new"])
            .args(["--logger", "zap", "--log-level", "error"]);
        let output = Output::File(self.folder.join(format!("{name}.log")));
        Process::start(format!("etcd {name}"), command, &output)
    }

    /// Starts member `id` again after it was killed.
    pub fn restart(&mut self, id: usize) -> Result<()> {
        self.members[id - 1] = self.spawn(id)?;
        Ok(())
    }

    pub fn member(&mut self, id: usize) -> &mut Process {
        &mut self.members[id - 1]
    }

    pub fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Process::pid).collect()
    }

    /// Waits for a leader, and returns its number, from 1.
    pub async fn leader(&mut self) -> Result<usize> {
        let leads = |view: NodeView| view.leader_id == view.node_id;
        wait_for("etcd has a leader", LED_WITHIN, async || {
            for member in &mut self.members {
                member.check_running()?;
            }
            Ok(self
                .views()
                .await
                .into_iter()
                .position(|view| view.is_some_and(leads))
                .map(|at| at + 1))
        })
        .await
    }

    /// The ids, term and applied index of each member; `None` for a member that does not answer.
    pub async fn views(&self) -> Vec<Option<NodeView>> {
        let mut views = Vec::new();
        for endpoint in self.endpoints() {
            let view = timeout(STATUS_WITHIN, view(&endpoint)).await;
            views.push(view.ok().and_then(Result::ok));
        }
        views
    }

    pub fn endpoint(&self, id: usize) -> String {
        format!("{}:{}", self.hosts[id - 1].host, self.ports[id - 1])
    }

    pub fn endpoints(&self) -> Vec<String> {
        (1..=NODES).map(|id| self.endpoint(id)).collect()
    }
}

async fn view(endpoint: &str) -> Result<NodeView> {
    let mut maintenance = MaintenanceClient::new(connect(endpoint).await?);
    let status = maintenance.status(StatusRequest {}).await?.into_inner();
    let own = status.header.context("a status without a header")?;
    Ok(NodeView {
        node_id: own.member_id,
        leader_id: status.leader,
        term: status.raft_term,
        applied_index: status.raft_applied_index,
        ..NodeView::default()
    })
}

pub async fn connect(endpoint: &str) -> Result<Channel> {
    Endpoint::from_shared(format!("http://{endpoint}"))?
        .connect()
        .await
        .with_context(|| format!("cannot connect to etcd at {endpoint}"))
}

/// Opens callers that acquire and release, each under an etcd lease of its own. `leader` is the
/// leader's address, so that no call is forwarded.
pub async fn callers(leader: String, invoices: Invoices, size: Size) -> Result<Vec<impl Caller>> {
    let mut channels = Vec::new();
    for _ in 0..size.connections {
        channels.push(connect(&leader).await?);
    }
    let shared = matches!(invoices, Invoices::Shared { .. });
    let mut callers = Vec::new();
    for (number, channel) in (0..size.callers).zip(channels.iter().cycle()) {
        let lease = grant_lease(channel).await?;
        let name = invoices.invoice(number).into_bytes();
        let mut keys = Keys::new(channel.clone());
        let mut locks = LockClient::new(channel.clone());
        callers.push(async move || {
            if shared {
                // Only the lock service can wait.
                let name = name.clone();
                let locked = locks.lock(LockRequest { name, lease }).await?;
                let key = locked.into_inner().key;
                locks.unlock(UnlockRequest { key }).await?;
            } else {
                ensure!(
                    create(&mut keys, &name, lease).await?,
                    "the key existed already"
                );
                ensure!(delete(&mut keys, &name).await?, "the key was gone");
            }
            anyhow::Ok(Operation::Done(1))
        });
    }
    Ok(callers)
}

/// Returns the id of a new lease.
pub async fn grant_lease(channel: &Channel) -> Result<i64> {
    let request = LeaseGrantRequest {
        ttl: TTL_SECONDS,
        id: 0,
    };
    let mut leases = LeaseClient::new(channel.clone());
    Ok(leases.lease_grant(request).await?.into_inner().id)
}

/// Acquires a lock: creates `key` under `lease`. Returns false if the key exists.
pub async fn create(kv: &mut Keys, key: &[u8], lease: i64) -> Result<bool> {
    let put = PutRequest {
        key: key.to_vec(),
        value: Vec::new(),
        lease,
    };
    put_if(kv, None, put).await
}

/// Sets `key` to `value`. Returns false unless it had the value `expected`, or with None no value.
pub async fn swap(kv: &mut Keys, key: &str, expected: Option<&str>, value: &str) -> Result<bool> {
    let put = PutRequest {
        key: key.into(),
        value: value.into(),
        lease: 0,
    };
    put_if(kv, expected, put).await
}

/// Sets each key to its value in one transaction, without a condition.
pub async fn put_all(kv: &mut Keys, pairs: impl Iterator<Item = (&str, String)>) -> Result<()> {
    let put = |(key, value): (&str, String)| RequestOp {
        request: Some(request_op::Request::RequestPut(PutRequest {
            key: key.into(),
            value: value.into(),
            lease: 0,
        })),
    };
    let txn = TxnRequest {
        compare: Vec::new(),
        success: pairs.map(put).collect(),
    };
    ensure!(
        kv.txn(txn).await?.into_inner().succeeded,
        "etcd wrote nothing"
    );
    Ok(())
}

async fn put_if(kv: &mut Keys, expected: Option<&str>, put: PutRequest) -> Result<bool> {
    let (target, wanted) = match expected {
        Some(value) => (VALUE, TargetUnion::Value(value.into())),
        None => (CREATE, TargetUnion::CreateRevision(0)),
    };
    let unchanged = Compare {
        result: EQUAL,
        target,
        key: put.key.clone(),
        target_union: Some(wanted),
    };
    let txn = TxnRequest {
        compare: vec![unchanged],
        success: vec![RequestOp {
            request: Some(request_op::Request::RequestPut(put)),
        }],
    };
    Ok(kv.txn(txn).await?.into_inner().succeeded)
}

/// Releases a lock. Returns false if the key was gone.
pub async fn delete(kv: &mut Keys, key: &[u8]) -> Result<bool> {
    let delete = DeleteRangeRequest { key: key.to_vec() };
    Ok(kv.delete_range(delete).await?.into_inner().deleted == 1)
}
