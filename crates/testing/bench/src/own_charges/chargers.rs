//! The measured ways to charge an invoice once. None of them calls a provider.

use std::fmt;

use anyhow::{Context, Result, ensure};
use billing_client::{ChargeOutcome, Client, OwnCharge};
use billing_proto::v1::{
    self, begin_response::Answer, finish_request, own_charge_service_client::OwnChargeServiceClient,
};
use serde::Serialize;
use tonic::transport::Channel;

use super::invoice::{CURRENCY, HOLDER, Invoice, TOTAL_MINOR, scrambled};
use super::{http::HttpCalls, postgres::Statements};
use crate::{load::Size, peers::etcd, wire};

/// The gRPC connections that the callers share.
const CONNECTIONS: usize = 8;

/// How an invoice is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    /// Begin and Finish through generated stubs, each to the next node
    Plain,
    /// The same calls, all to the leader
    Leader,
    /// The Rust client's `charge_once` with `max_sends` set to the number of callers
    Client,
    /// The same two steps as single HTTP requests, spread over the nodes
    Http,
    /// The same two steps as transactions at etcd's leader
    Etcd,
    /// The same transactions, each at the next member
    EtcdAnyNode,
    /// The same two steps as commits in PostgreSQL with a synchronous replica
    Postgres,
}

impl Way {
    pub fn is_billingd(self) -> bool {
        matches!(self, Way::Plain | Way::Leader | Way::Client | Way::Http)
    }

    /// The way to charge at etcd that sends its calls to the same kind of node.
    pub fn like_etcd(self) -> Way {
        match self {
            Way::Plain | Way::Http | Way::EtcdAnyNode => Way::EtcdAnyNode,
            Way::Leader | Way::Client | Way::Etcd | Way::Postgres => Way::Etcd,
        }
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Way::Plain => "plain calls to any node",
            Way::Leader => "plain calls to the leader",
            Way::Client => "Rust client",
            Way::Http => "HTTP to any node",
            Way::Etcd => "etcd, calls to the leader",
            Way::EtcdAnyNode => "etcd, calls to any node",
            Way::Postgres => "PostgreSQL, synchronous replica",
        })
    }
}

/// The connections with which one caller charges.
pub enum Charger {
    Plain(PlainCalls),
    Client(Client),
    Http(HttpCalls),
    /// A connection to each member that gets calls.
    Etcd(Vec<etcd::Keys>),
    Postgres(Statements),
}

impl Charger {
    /// Returns a charger for each of `count` callers. Callers share gRPC connections, and each has
    /// its own over HTTP and to PostgreSQL.
    pub async fn connect(way: Way, endpoints: &[String], count: usize) -> Result<Vec<Charger>> {
        let shared = Size::of(count, CONNECTIONS).connections;
        let distinct = match way {
            // Each of these chargers has a connection to every endpoint.
            Way::Plain | Way::Leader | Way::Etcd | Way::EtcdAnyNode => {
                shared.div_ceil(endpoints.len())
            }
            Way::Client => shared,
            Way::Http | Way::Postgres => count,
        };
        let mut chargers: Vec<Charger> = Vec::new();
        for number in 0..count {
            let earlier = number.checked_sub(distinct).map(|at| &chargers[at]);
            let charger = match earlier {
                Some(Charger::Plain(calls)) => Charger::Plain(calls.clone()),
                Some(Charger::Client(client)) => Charger::Client(client.clone()),
                Some(Charger::Etcd(members)) => Charger::Etcd(members.clone()),
                Some(Charger::Http(_) | Charger::Postgres(_)) | None => {
                    Charger::open(way, endpoints, number, count).await?
                }
            };
            chargers.push(charger);
        }
        Ok(chargers)
    }

    async fn open(way: Way, endpoints: &[String], number: usize, count: usize) -> Result<Charger> {
        let own = &endpoints[number % endpoints.len()];
        Ok(match way {
            Way::Plain | Way::Leader => Charger::Plain(PlainCalls::connect(endpoints).await?),
            Way::Client => {
                let builder = Client::builder().endpoints(endpoints.to_vec());
                Charger::Client(builder.max_sends(count).build()?)
            }
            Way::Http => Charger::Http(HttpCalls::connect(own).await?),
            Way::Etcd | Way::EtcdAnyNode => {
                let mut members = Vec::new();
                for endpoint in endpoints {
                    members.push(etcd::Keys::new(etcd::connect(endpoint).await?));
                }
                Charger::Etcd(members)
            }
            Way::Postgres => Charger::Postgres(Statements::connect(own).await?),
        })
    }

    /// Charges the invoice. Returns false if it was paid already.
    pub async fn charge(&mut self, invoice: &Invoice, call: u64) -> Result<bool> {
        match self {
            Charger::Plain(calls) => calls.charge(invoice, call).await,
            Charger::Client(client) => charge_with_client(client, invoice).await,
            Charger::Http(calls) => calls.charge(invoice, call).await,
            Charger::Etcd(members) => charge_at_etcd(members, invoice, call).await,
            Charger::Postgres(statements) => statements.charge(invoice, call).await,
        }
    }
}

/// A connection to each node that gets calls.
#[derive(Clone)]
pub struct PlainCalls(Vec<OwnChargeServiceClient<Channel>>);

impl PlainCalls {
    async fn connect(endpoints: &[String]) -> Result<PlainCalls> {
        let mut nodes = Vec::new();
        for endpoint in endpoints {
            let channel = wire::channel(endpoint, None).await?;
            nodes.push(OwnChargeServiceClient::new(channel));
        }
        Ok(PlainCalls(nodes))
    }

    fn node(&mut self, turn: u64) -> &mut OwnChargeServiceClient<Channel> {
        let count = self.0.len();
        &mut self.0[turn as usize % count]
    }

    /// `call` is unique. It gives the request's id, and the first node.
    async fn charge(&mut self, invoice: &Invoice, call: u64) -> Result<bool> {
        let begin = v1::BeginRequest {
            invoice_id: invoice.id.clone(),
            total_minor: TOTAL_MINOR,
            currency: CURRENCY.to_owned(),
            customer_id: invoice.customer.clone(),
            holder: HOLDER.to_owned(),
            request_id: [scrambled(call).to_be_bytes(), call.to_be_bytes()].concat(),
            ..Default::default()
        };
        let answer = self.node(call).begin(begin).await?.into_inner().answer;
        let permission = match answer.context("an answer is missing")? {
            Answer::Permission(permission) => permission,
            Answer::Refusal(state) => return check_paid(&state).map(|()| false),
        };

        let charged = finish_request::Charged {
            payment_id: invoice.payment.clone(),
            ..Default::default()
        };
        let finish = v1::FinishRequest {
            key: permission.key,
            token: permission.token,
            outcome: Some(finish_request::Outcome::Charged(charged)),
            function_ended: true,
        };
        let state = self.node(call + 1).finish(finish).await?.into_inner().state;
        check_paid(&state.context("a state is missing")?)?;
        Ok(true)
    }
}

/// Returns false if the invoice was paid already.
pub async fn charge_with_client(client: &Client, invoice: &Invoice) -> Result<bool> {
    let charge = OwnCharge::new(&invoice.id, TOTAL_MINOR, CURRENCY, &invoice.customer);
    let send = |_| async { Ok(ChargeOutcome::charged(&invoice.payment)) };
    let result = client.charge_once(&charge, HOLDER, send).await?;
    check_paid(&result.state)?;
    Ok(result.outcome.is_some())
}

pub fn check_paid(state: &v1::ChargeState) -> Result<()> {
    let is_paid = state.reason() == v1::ChargeReason::Paid;
    ensure!(is_paid, "an invoice is not paid: {}", state.message);
    Ok(())
}

/// Records "begun" if the invoice has no key, and then "paid" if the key is unchanged. It takes no
/// lease, so etcd does the least that is safe.
async fn charge_at_etcd(members: &mut [etcd::Keys], invoice: &Invoice, call: u64) -> Result<bool> {
    let [first, second] = [call, call + 1].map(|turn| turn as usize % members.len());
    let id = &invoice.id;
    let begun = invoice.begun();
    if !etcd::swap(&mut members[first], id, None, &begun).await? {
        return Ok(false);
    }
    let is_recorded = etcd::swap(&mut members[second], id, Some(&begun), &invoice.paid()).await?;
    ensure!(is_recorded, "another caller has changed {id}");
    Ok(true)
}

/// Gives etcd the first `paid` invoices, many in a transaction. Each key gets both of its values,
/// because etcd keeps a key's history.
pub async fn fill_etcd(leader: &str, paid: u64) -> Result<()> {
    let mut keys = etcd::Keys::new(etcd::connect(leader).await?);
    let step = etcd::PUTS_PER_TRANSACTION_MAX;
    for first in (0..paid).step_by(step) {
        let invoices: Vec<_> = (first..paid).take(step).map(Invoice::numbered).collect();
        for value in [Invoice::begun, Invoice::paid] {
            let pairs = invoices.iter().map(|one| (one.id.as_str(), value(one)));
            etcd::put_all(&mut keys, pairs).await?;
        }
    }
    Ok(())
}
