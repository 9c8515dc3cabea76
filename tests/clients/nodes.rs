//! The three nodes that all cases share, and one node of another ledger.

use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use billing_client::{Client, v1};
use billing_proto::v1::answer_look_up_request::{Answer, NoPayment};
use billing_proto::v1::own_charge_service_client::OwnChargeServiceClient;
use billing_proto::v1::own_payment_service_client::OwnPaymentServiceClient;
use billing_testkit::harness::{Cluster, ClusterOptions, FaultyDisks, Signal};
use tokio::sync::{Mutex, OnceCell, watch};

/// The two ports of a node, each as `host:port`.
#[derive(Clone)]
pub struct Address {
    pub grpc: String,
    pub http: String,
}

pub struct Nodes {
    /// The suite's own view of the ledger.
    pub client: Client,
    pub ledger_name: String,
    pub foreign_ledger_name: String,
    cluster: Mutex<Cluster>,
    foreign: Cluster,
    disks: Option<FaultyDisks>,
}

impl Nodes {
    /// Only with `may_slow_disks` do the nodes preload the library for [`Nodes::slow_disks`].
    pub async fn start(folder: &Path, may_slow_disks: bool) -> Result<Nodes> {
        let options_of = |name, nodes| {
            let mut options = ClusterOptions::new(folder.join(name));
            options.nodes = nodes;
            options.http = true;
            options
        };
        let mut options = options_of("nodes", 3);
        let disks = may_slow_disks
            .then(|| FaultyDisks::install(&mut options))
            .transpose()?;
        let foreign = Cluster::start(options_of("foreign", 1));
        let (cluster, foreign) = tokio::try_join!(Cluster::start(options), foreign)?;
        Ok(Nodes {
            client: cluster.client.clone(),
            ledger_name: cluster.client.ledger(false).await?.ledger_name,
            foreign_ledger_name: foreign.client.ledger(false).await?.ledger_name,
            cluster: Mutex::new(cluster),
            foreign,
            disks,
        })
    }

    /// The leader comes first, so that its faults hit the node that a client uses.
    pub async fn addresses(&self) -> Result<Vec<Address>> {
        let mut cluster = self.cluster.lock().await;
        let (leader, _) = cluster.wait_for_agreement().await?;
        let mut addresses: Vec<_> = (1..=3).map(|id| address(&cluster, id)).collect();
        addresses.swap(0, leader - 1);
        Ok(addresses)
    }

    pub fn foreign_address(&self) -> Address {
        address(&self.foreign, 1)
    }

    /// Sends this Begin to the leader, and answers its ticket with "no payment". The next Begin with
    /// the same settings needs no look-up. No client stops there, so this makes the calls itself.
    pub async fn answer_look_up(&self, begin: v1::BeginRequest) -> Result<()> {
        let leader = format!("http://{}", self.addresses().await?[0].grpc);
        let mut charges = OwnChargeServiceClient::connect(leader.clone()).await?;
        let answer = charges.begin(begin).await?.into_inner().answer;
        let Some(v1::begin_response::Answer::Refusal(state)) = answer else {
            bail!("the cluster has asked for no look-up: {answer:?}");
        };
        let request = v1::AnswerLookUpRequest {
            key: state.key,
            ticket: state.look_up_ticket,
            answer: Some(Answer::NoPayment(NoPayment::default())),
        };
        let mut payments = OwnPaymentServiceClient::connect(leader).await?;
        payments.answer_look_up(request).await?;
        Ok(())
    }

    pub async fn kill_leader(&self) -> Result<()> {
        let mut cluster = self.cluster.lock().await;
        let leader = cluster.wait_for_leader().await?;
        cluster.kill(leader)
    }

    pub async fn freeze_leader(&self) -> Result<()> {
        let mut cluster = self.cluster.lock().await;
        let leader = cluster.wait_for_leader().await?;
        cluster.node(leader)?.signal(Signal::STOP)
    }

    pub async fn slow_disks(&self) -> Result<()> {
        let disks = self.disks.as_ref().context("the disks cannot be slow")?;
        (1..=3).try_for_each(|id| disks.set(id, "slow 500"))
    }

    /// Brings a killed or frozen node back, and makes the disks fast.
    pub async fn repair(&self) -> Result<()> {
        let mut cluster = self.cluster.lock().await;
        for id in 1..=3 {
            if let Some(disks) = &self.disks {
                disks.set(id, "ok")?;
            }
            match cluster.node(id) {
                Ok(node) => node.signal(Signal::CONT)?,
                Err(_) => cluster.start_node(id)?,
            }
        }
        for id in 1..=3 {
            cluster.wait_until_caught_up(id).await?;
        }
        Ok(())
    }
}

/// Lets all clients share one fault of the leader. Each client's run of the case has a clone.
#[derive(Clone)]
pub struct LeaderFault {
    /// A run keeps this until it reaches the fault. Unlike a barrier, it does not wait for a run that
    /// has failed earlier.
    not_ready: Option<watch::Receiver<()>>,
    all_ready: watch::Sender<()>,
    injected: Rc<OnceCell<()>>,
}

impl LeaderFault {
    pub fn new() -> LeaderFault {
        let (all_ready, not_ready) = watch::channel(());
        LeaderFault {
            not_ready: Some(not_ready),
            all_ready,
            injected: Rc::default(),
        }
    }

    /// Waits until each clone has called this or is dropped. One of them then runs its `fault`.
    pub async fn inject(&mut self, fault: impl Future<Output = Result<()>>) -> Result<()> {
        self.not_ready = None;
        self.all_ready.closed().await;
        self.injected.get_or_try_init(|| fault).await?;
        Ok(())
    }
}

fn address(cluster: &Cluster, id: usize) -> Address {
    Address {
        grpc: cluster.endpoint(id),
        http: cluster.http_address(id),
    }
}
