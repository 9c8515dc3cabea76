//! The measured ways to charge an invoice once. None of them calls a provider.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::{Context, Result, ensure};
use billing_client::{ChargeOutcome, Client, OwnCharge};
use billing_proto::v1::{
    self, begin_response::Answer, finish_request, own_charge_service_client::OwnChargeServiceClient,
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{peers::etcd, wire};

const TOTAL_MINOR: i64 = 4_900;
const CURRENCY: &str = "EUR";
const HOLDER: &str = "bench";

/// The ids of one invoice. They are in no order, as a provider's are.
pub struct Invoice {
    id: String,
    customer: String,
    payment: String,
}

impl Invoice {
    /// The same number always gives the same ids.
    pub fn numbered(number: u64) -> Invoice {
        let id = |prefix| format!("{prefix}_{:016x}", scrambled((prefix, number)));
        Invoice {
            id: id("in"),
            customer: id("cus"),
            payment: id("pay"),
        }
    }
}

/// Returns a number that looks random, and is the same for the same value.
pub fn scrambled(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// How an invoice is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    /// Begin and Finish through generated stubs, each to the next node.
    Plain,
    /// [`Client::charge_once`] with its default settings.
    Client,
    /// The same two steps as transactions at etcd's leader.
    Etcd,
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Way::Plain => "billingd, plain calls",
            Way::Client => "billingd, Rust client",
            Way::Etcd => "etcd",
        })
    }
}

/// A connection that charges. Clones share it.
#[derive(Clone)]
pub enum Charger {
    Plain(PlainCalls),
    Client(Client),
    Etcd(etcd::Keys),
}

impl Charger {
    pub async fn connect(way: Way, endpoints: &[String]) -> Result<Charger> {
        Ok(match way {
            Way::Plain => Charger::Plain(PlainCalls::connect(endpoints).await?),
            Way::Client => {
                Charger::Client(Client::builder().endpoints(endpoints.to_vec()).build()?)
            }
            Way::Etcd => {
                let leader = endpoints.first().context("etcd has no leader")?;
                Charger::Etcd(etcd::Keys::new(etcd::connect(leader).await?))
            }
        })
    }

    /// Charges the invoice. Returns false if it was paid already.
    pub async fn charge(&mut self, invoice: &Invoice, call: u64) -> Result<bool> {
        match self {
            Charger::Plain(calls) => calls.charge(invoice, call).await,
            Charger::Client(client) => charge_with_client(client, invoice).await,
            Charger::Etcd(keys) => charge_at_etcd(keys, invoice).await,
        }
    }
}

/// A connection to each node.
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
        let mut begin = v1::BeginRequest::default();
        begin.invoice_id = invoice.id.clone();
        begin.total_minor = TOTAL_MINOR;
        begin.currency = CURRENCY.to_owned();
        begin.customer_id = invoice.customer.clone();
        begin.holder = HOLDER.to_owned();
        begin.request_id = [scrambled(call).to_be_bytes(), call.to_be_bytes()].concat();
        let answer = self.node(call).begin(begin).await?.into_inner().answer;
        let permission = match answer.context("an answer is missing")? {
            Answer::Permission(permission) => permission,
            Answer::Refusal(state) => return check_paid(&state).map(|()| false),
            other => anyhow::bail!("an unknown answer: {other:?}"),
        };

        let mut charged = finish_request::Charged::default();
        charged.payment_id = invoice.payment.clone();
        let mut finish = v1::FinishRequest::default();
        finish.key = permission.key;
        finish.token = permission.token;
        finish.outcome = Some(finish_request::Outcome::Charged(charged));
        finish.function_ended = true;
        let state = self.node(call + 1).finish(finish).await?.into_inner().state;
        check_paid(&state.context("a state is missing")?)?;
        Ok(true)
    }
}

async fn charge_with_client(client: &Client, invoice: &Invoice) -> Result<bool> {
    let charge = OwnCharge::new(&invoice.id, TOTAL_MINOR, CURRENCY, &invoice.customer);
    let send = |_| async { Ok(ChargeOutcome::charged(&invoice.payment)) };
    let result = client.charge_once(&charge, HOLDER, send).await?;
    check_paid(&result.state)?;
    Ok(result.outcome.is_some())
}

fn check_paid(state: &v1::ChargeState) -> Result<()> {
    let is_paid = state.reason() == v1::ChargeReason::Paid;
    ensure!(is_paid, "an invoice is not paid: {}", state.message);
    Ok(())
}

/// Records "begun" if the invoice has no key, and then "paid" if the key is unchanged. It takes no
/// lease, so etcd does the least that is safe.
async fn charge_at_etcd(keys: &mut etcd::Keys, invoice: &Invoice) -> Result<bool> {
    let Invoice {
        id,
        customer,
        payment,
    } = invoice;
    let begun = format!("begun {TOTAL_MINOR} {CURRENCY} {customer} {HOLDER}");
    if !etcd::swap(keys, id, None, &begun).await? {
        return Ok(false);
    }
    let paid = format!("paid {TOTAL_MINOR} {CURRENCY} {customer} {payment}");
    let is_recorded = etcd::swap(keys, id, Some(&begun), &paid).await?;
    ensure!(is_recorded, "another caller has changed {id}");
    Ok(true)
}
