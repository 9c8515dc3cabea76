//! A cluster of billingd processes on this machine: its folders, addresses and command lines.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use billing_client::{Client, Credentials};
use billing_proto::v1;

use super::{
    Finished, HTTP_LISTEN, Output, Process, Signal, TIMEOUT, binary, free_ports,
    ports::HTTP_PORT_OFFSET, run, wait_for, wait_until,
};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longer than a node waits for calls in flight when it ends.
const STOP_PATIENCE: Duration = Duration::from_secs(15);

/// Options of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// Contains a folder and a log file for each node.
    pub folder: PathBuf,
    pub nodes: usize,
    /// Client ports, then ports for the other nodes. Empty: free ports are chosen.
    pub ports: Vec<u16>,
    /// Value of `--log`, such as `info`.
    pub log: String,
    /// Additional flags of every node.
    pub flags: Vec<String>,
    /// Additional flags for the first start of a new cluster.
    pub bootstrap_flags: Vec<String>,
    /// Machine and disk of each node. Empty: all run on 127.0.0.1.
    pub hosts: Vec<NodeHost>,
    /// The address (`host:port`) of a proxy in front of each node's client port. Empty: there are
    /// none.
    pub fronts: Vec<String>,
    /// The `billingd` that the nodes run. `None`: the one that was built with the running program.
    pub billingd: Option<PathBuf>,
    /// The nodes serve HTTP, each at its [`Cluster::http_address`].
    pub http: bool,
    /// How [`Cluster::client`] connects and proves its identity.
    pub credentials: Credentials,
}

/// Where one node runs.
#[derive(Debug, Clone)]
pub struct NodeHost {
    /// The host name or address that the other nodes use.
    pub host: String,
    /// A command that starts the node's program there, such as `nsenter`. The program and its
    /// arguments are appended. The command must replace itself with the program (`exec`): signals
    /// go to its process.
    pub enter: Vec<String>,
    /// The folder for the node's data folder. `None`: the cluster's folder.
    pub disk: Option<PathBuf>,
}

impl NodeHost {
    /// On this machine, started through the command `enter`.
    pub fn here(enter: impl IntoIterator<Item = String>) -> NodeHost {
        NodeHost {
            host: "127.0.0.1".to_owned(),
            enter: enter.into_iter().collect(),
            disk: None,
        }
    }

    /// The command that runs `program` there.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        match self.enter.split_first() {
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(program);
                command
            }
            None => Command::new(program),
        }
    }
}

impl ClusterOptions {
    pub fn new(folder: impl Into<PathBuf>) -> ClusterOptions {
        ClusterOptions {
            folder: folder.into(),
            nodes: 3,
            ports: Vec::new(),
            log: "info".to_owned(),
            flags: Vec::new(),
            bootstrap_flags: Vec::new(),
            hosts: Vec::new(),
            fronts: Vec::new(),
            billingd: None,
            http: false,
            credentials: Credentials::default(),
        }
    }

    fn node_host(&self, id: usize) -> Option<&NodeHost> {
        self.hosts.get(id - 1)
    }

    fn host(&self, id: usize) -> &str {
        self.node_host(id).map_or("127.0.0.1", |node| &node.host)
    }
}

/// An invoice in euros that is due at once.
pub fn invoice(id: impl Into<String>, customer: &str, amount_minor: i64) -> v1::Invoice {
    v1::Invoice {
        invoice_id: id.into(),
        customer_id: customer.to_owned(),
        amount_minor,
        currency: "EUR".to_owned(),
        ..Default::default()
    }
}

/// The invoices `inv-0`, `inv-1` and so on, each with an amount of its own.
pub fn invoices(count: usize) -> impl Iterator<Item = v1::Invoice> + Send {
    (0..count).map(|number| invoice(format!("inv-{number}"), "cus-1", 1_000 + number as i64))
}

/// A node's answer to `GetStatus`.
pub type NodeView = v1::GetStatusResponse;

/// The processes of a cluster. All are killed when it is dropped.
pub struct Cluster {
    /// A client of the nodes that bootstrapped the cluster.
    pub client: Client,
    options: ClusterOptions,
    client_ports: Vec<u16>,
    raft_ports: Vec<u16>,
    nodes: Vec<Option<Process>>,
}

impl Cluster {
    /// Starts every node, and waits until one leads. When the folders are new, the nodes
    /// bootstrap the cluster.
    pub async fn start(options: ClusterOptions) -> Result<Cluster> {
        let mut cluster = Cluster::spawn(options)?;
        cluster.wait_for_leader().await?;
        Ok(cluster)
    }

    /// Starts every node, like [`Cluster::start`], and does not wait.
    pub fn spawn(options: ClusterOptions) -> Result<Cluster> {
        let ports = match options.ports.len() {
            0 => free_ports(options.nodes * 2)?,
            given if given == options.nodes * 2 => options.ports.clone(),
            given => bail!("{given} ports given, {} needed", options.nodes * 2),
        };
        let (client_ports, raft_ports) = ports.split_at(options.nodes);
        let endpoints = (1..)
            .zip(client_ports)
            .map(|(id, port)| format!("{}:{port}", options.host(id)));
        let client = Client::builder().endpoints(endpoints).deadline(TIMEOUT);
        let mut cluster = Cluster {
            client: client.credentials(options.credentials.clone()).build()?,
            client_ports: client_ports.to_vec(),
            raft_ports: raft_ports.to_vec(),
            nodes: (0..options.nodes).map(|_| None).collect(),
            options,
        };
        std::fs::create_dir_all(&cluster.options.folder)
            .with_context(|| format!("cannot make {}", cluster.options.folder.display()))?;
        let is_new = (1..=cluster.options.nodes).all(|id| !cluster.data(id).exists());
        for id in 1..=cluster.options.nodes {
            cluster.run_node(id, is_new)?;
        }
        Ok(cluster)
    }

    /// Starts node `id` (from 1) again. It must not be running.
    pub fn start_node(&mut self, id: usize) -> Result<()> {
        self.run_node(id, false)
    }

    /// Starts node `id` again with `billingd run`, and names no address.
    pub fn start_node_without_addresses(&mut self, id: usize) -> Result<()> {
        let command = self.command_without_addresses(id, "run")?;
        self.start_process(id, command)
    }

    /// Sets the `billingd` of all nodes that are started from now on, as
    /// [`ClusterOptions::billingd`] does.
    pub fn run_from_now_on(&mut self, billingd: Option<PathBuf>) {
        self.options.billingd = billingd;
    }

    fn run_node(&mut self, id: usize, bootstrap: bool) -> Result<()> {
        let mut command = self.command(id, "run")?;
        command.args(["--peers", &self.peers()]);
        if bootstrap {
            command
                .args(["--bootstrap", "--no-prior-charges", "--ledger-id", "local"])
                .args(&self.options.bootstrap_flags);
        }
        self.start_process(id, command)
    }

    /// Starts a node with `billingd join` and these flags, and returns its id. `None` adds a new
    /// node under the next id; `Some` starts that node again.
    pub fn join(&mut self, id: Option<usize>, flags: &[&str]) -> Result<usize> {
        let id = match id {
            Some(id) => id,
            None => {
                let ports = free_ports(2)?;
                self.client_ports.push(ports[0]);
                self.raft_ports.push(ports[1]);
                self.nodes.push(None);
                self.client_ports.len()
            }
        };
        let mut others = self.endpoints();
        others.remove(id - 1);
        let mut command = self.command(id, "join")?;
        command.args(["--cluster", &others.join(",")]).args(flags);
        self.start_process(id, command)?;
        Ok(id)
    }

    /// The command line of node `id`, without the flags that only `subcommand` has.
    fn command(&self, id: usize, subcommand: &str) -> Result<Command> {
        let mut command = self.command_without_addresses(id, subcommand)?;
        command
            .args(["--listen", &self.endpoint(id)])
            .args(["--raft-listen", &self.raft_address(id)]);
        Ok(command)
    }

    fn command_without_addresses(&self, id: usize, subcommand: &str) -> Result<Command> {
        let program = match &self.options.billingd {
            Some(program) => program.clone(),
            None => binary("billingd")?,
        };
        let mut command = match self.options.node_host(id) {
            Some(host) => host.command(program),
            None => Command::new(program),
        };
        command
            .arg(subcommand)
            .args(["--node-id", &id.to_string()])
            .args(["--log", &self.options.log])
            .arg("--data-dir")
            .arg(self.data(id))
            .args(&self.options.flags);
        // `make example` also runs there, where a node cannot tell which Unix user calls.
        if cfg!(target_os = "macos") {
            command.env("BILLINGD_INSECURE", "true");
        }
        if self.options.http {
            command.env_remove(HTTP_LISTEN);
        }
        Ok(command)
    }

    fn start_process(&mut self, id: usize, command: Command) -> Result<()> {
        let output = Output::File(self.options.folder.join(format!("node-{id}.log")));
        let process = Process::start(format!("billingd {id}"), command, &output)?;
        self.nodes[id - 1] = Some(process);
        Ok(())
    }

    /// The data folder of node `id`.
    pub fn data(&self, id: usize) -> PathBuf {
        let host = self.options.node_host(id);
        let disk = host
            .and_then(|host| host.disk.as_deref())
            .unwrap_or(&self.options.folder);
        disk.join(format!("node-{id}"))
    }

    pub fn folder(&self) -> &Path {
        &self.options.folder
    }

    /// The address for clients, `host:port`.
    pub fn endpoint(&self, id: usize) -> String {
        format!("{}:{}", self.options.host(id), self.client_ports[id - 1])
    }

    /// The default address for probes, metrics and the web UI, `host:port`.
    pub fn http_address(&self, id: usize) -> String {
        let port = self.client_ports[id - 1] + HTTP_PORT_OFFSET;
        format!("{}:{port}", self.options.host(id))
    }

    fn raft_address(&self, id: usize) -> String {
        format!("{}:{}", self.options.host(id), self.raft_ports[id - 1])
    }

    /// The value of `--peers`.
    pub fn peers(&self) -> String {
        let told = |peer: usize| match self.options.fronts.get(peer - 1) {
            Some(front) => front.clone(),
            None => self.endpoint(peer),
        };
        (1..=self.options.nodes)
            .map(|peer| format!("{peer}={}/{}", told(peer), self.raft_address(peer)))
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The ports of all nodes, as [`ClusterOptions::ports`] takes them: another cluster can start
    /// at the same addresses.
    pub fn ports(&self) -> Vec<u16> {
        [&self.client_ports[..], &self.raft_ports[..]].concat()
    }

    /// The client addresses of all nodes, also of nodes that joined later.
    pub fn endpoints(&self) -> Vec<String> {
        (1..=self.client_ports.len())
            .map(|id| self.endpoint(id))
            .collect()
    }

    /// The process of node `id`. Fails when it was never started, or was killed by
    /// [`Cluster::kill`].
    pub fn node(&mut self, id: usize) -> Result<&mut Process> {
        self.nodes[id - 1]
            .as_mut()
            .with_context(|| format!("node {id} does not run"))
    }

    /// Waits until node `id` ends by itself, and checks its exit code and what it has printed. From
    /// then on it counts as not running.
    pub async fn expect_exit(&mut self, id: usize, code: i32, words: &[&str]) -> Result<()> {
        self.node(id)?.expect_exit(code, words).await?;
        self.nodes[id - 1] = None;
        Ok(())
    }

    /// Sends SIGKILL and returns when the process has ended.
    pub fn kill(&mut self, id: usize) -> Result<()> {
        self.node(id)?.kill()?;
        self.nodes[id - 1] = None;
        Ok(())
    }

    /// The status of each node; `None` for a node that does not answer.
    pub async fn views(&self) -> Vec<Option<NodeView>> {
        let mut views = Vec::new();
        for endpoint in self.endpoints() {
            views.push(self.client.status_of(&endpoint).await.ok());
        }
        views
    }

    /// The status of node `id`. Waits until it answers.
    pub async fn view(&mut self, id: usize) -> Result<NodeView> {
        let endpoint = self.endpoint(id);
        wait_for(&format!("node {id} answers"), TIMEOUT, async || {
            self.all_running()?;
            Ok(self.client.status_of(&endpoint).await.ok())
        })
        .await
    }

    /// The node that reports itself as leader in the highest term.
    pub async fn leader(&self) -> Option<NodeView> {
        let views = self.views().await;
        views
            .into_iter()
            .flatten()
            .filter(|view| view.role() == v1::NodeRole::Leader)
            .max_by_key(|view| view.term)
    }

    /// Waits until a node leads a bootstrapped ledger, and returns its id.
    pub async fn wait_for_leader(&mut self) -> Result<usize> {
        let found = wait_for("a node leads a ledger", TIMEOUT, async || {
            let leader = self.leader().await.filter(is_bootstrapped);
            if leader.is_none() {
                self.all_running()?;
            }
            Ok(leader)
        });
        let leader = found
            .await
            .with_context(|| format!("the nodes' logs are in {}", self.options.folder.display()))?;
        Ok(usize::try_from(leader.node_id)?)
    }

    /// Waits until all nodes follow one leader of a bootstrapped ledger. Returns the leader and the
    /// term.
    pub async fn wait_for_agreement(&mut self) -> Result<(usize, u64)> {
        wait_for("all nodes follow one leader", TIMEOUT, async || {
            self.all_running()?;
            let views = self.views().await;
            let mut leaders: Vec<_> = views
                .into_iter()
                .map(|view| view.filter(is_bootstrapped))
                .map(|view| view.map(|view| (view.leader_id, view.term)))
                .collect();
            leaders.dedup();
            match leaders[..] {
                [Some((leader @ 1.., term))] => Ok(Some((usize::try_from(leader)?, term))),
                _ => Ok(None),
            }
        })
        .await
    }

    /// Waits until node `id` has applied everything that the leader has applied now.
    pub async fn wait_until_caught_up(&mut self, id: usize) -> Result<()> {
        let leader = self.wait_for_leader().await?;
        let goal = self.view(leader).await?.applied_index;
        let what = format!("node {id} has applied entry {goal}");
        wait_until(&what, TIMEOUT, async || {
            Ok(self.view(id).await?.applied_index >= goal)
        })
        .await
    }

    /// Submits invoices. Fails when one is refused.
    pub async fn submit(
        &self,
        invoices: impl IntoIterator<Item = v1::Invoice, IntoIter: Send>,
    ) -> Result<()> {
        let submitted = self.client.submit_invoices(invoices, |_| {}).await?;
        ensure!(submitted.refused.is_empty(), "{submitted:?}");
        Ok(())
    }

    /// Runs `billingctl` for this cluster. Other tasks go on meanwhile.
    pub async fn billingctl(&self, arguments: &[&str]) -> Result<Finished> {
        let mut command = Command::new(binary("billingctl")?);
        command
            .args(["--endpoints", &self.endpoints().join(",")])
            .args(arguments);
        tokio::task::spawn_blocking(move || run(&mut command)).await?
    }

    /// Fails when a node has ended by itself; the error contains its last log lines.
    pub fn all_running(&mut self) -> Result<()> {
        for process in self.nodes.iter_mut().flatten() {
            process.check_running()?;
        }
        Ok(())
    }

    /// Acts as a supervisor for `time`: restarts each node that ends with exit code `code`, and
    /// fails on any other exit. Returns the number of restarts.
    pub async fn supervise(&mut self, code: i32, time: Duration) -> Result<usize> {
        let deadline = tokio::time::Instant::now() + time;
        let mut restarts = 0;
        while tokio::time::Instant::now() < deadline {
            for id in 1..=self.nodes.len() {
                let process = self.node(id)?;
                if let Some(status) = process.exited()? {
                    if status.code() != Some(code) {
                        bail!("node {id} ended ({status}):\n{}", process.last_lines(10));
                    }
                    self.start_node(id)?;
                    restarts += 1;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(restarts)
    }

    /// Sends SIGTERM to all nodes, and SIGKILL to each that does not end in time.
    pub async fn stop(&mut self) -> Result<()> {
        for process in self.nodes.iter_mut().flatten() {
            if process.exited()?.is_none() {
                process.signal(Signal::TERM)?;
            }
        }
        for process in self.nodes.iter_mut().flatten() {
            // A second SIGTERM would make a node end at once.
            if process.ended(STOP_PATIENCE).await?.is_none() {
                process.kill()?;
            }
        }
        Ok(())
    }
}

/// A new leader writes the bootstrap only after its election. Until then the ledger refuses every
/// command, and its audit log is empty.
fn is_bootstrapped(view: &NodeView) -> bool {
    !view.ledger_id.is_empty()
}
