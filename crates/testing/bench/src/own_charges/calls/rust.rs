//! Makes the calls through one Rust client in this process, as the drivers do in their languages.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{
    ChargeOutcome, Client, Found, OwnCharge, OwnSubmission, PaymentNews, PaymentStatus, Permission,
    RunOptions,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::kinds::Call;
use crate::own_charges::chargers::{charge_with_client, check_paid};
use crate::own_charges::invoice::{CURRENCY, HOLDER, Invoice, TOTAL_MINOR};

const PAGE_EVENTS: u32 = 100;
const IN_FLIGHT: Duration = Duration::from_hours(1);

pub struct RustCalls {
    client: Client,
    /// Of the events that were read last.
    cursor: RefCell<String>,
}

impl RustCalls {
    pub fn new(endpoints: Vec<String>) -> Result<RustCalls> {
        Ok(RustCalls {
            client: Client::builder().endpoints(endpoints).build()?,
            cursor: RefCell::default(),
        })
    }

    /// Makes `call` for each invoice.
    pub async fn turn(&self, call: Call, invoices: &[Invoice]) -> Result<()> {
        let checked = async |invoice: &Invoice| {
            let is_right = self.call(call, invoice).await?;
            ensure!(is_right, "a wrong answer for {}", invoice.id);
            Ok(())
        };
        stream::iter(invoices)
            .map(Ok)
            .try_for_each_concurrent(call.callers(), checked)
            .await?;
        if call == Call::Run {
            self.collect_all(call.callers(), invoices).await?;
        }
        Ok(())
    }

    /// Returns whether the answer is right.
    async fn call(&self, call: Call, invoice: &Invoice) -> Result<bool> {
        let client = &self.client;
        Ok(match call {
            Call::Charge => charge_with_client(client, invoice).await?,
            Call::Repeat => !charge_with_client(client, invoice).await?,
            Call::News => {
                let news = PaymentNews::succeeded(&invoice.id, &invoice.payment, None);
                check_paid(&client.report_payment(news).await?)?;
                true
            }
            Call::Read => client.get_own_invoice(&invoice.id).await?.paid_minor == TOTAL_MINOR,
            Call::Events => {
                let after = self.cursor.take();
                let page = client
                    .read_events(&after, PAGE_EVENTS, Duration::ZERO)
                    .await?;
                if page.has_more {
                    self.cursor.replace(page.cursor);
                }
                page.events.len() == PAGE_EVENTS as usize || !page.has_more
            }
            Call::Run => {
                let stated =
                    OwnSubmission::new(&invoice.id, TOTAL_MINOR, CURRENCY, &invoice.customer);
                client.submit_own_invoice(stated).await?.due_minor == TOTAL_MINOR
            }
        })
    }

    /// Returns when it has charged each invoice. A stopped client stays so, so this has its own.
    async fn collect_all(&self, callers: usize, invoices: &[Invoice]) -> Result<()> {
        let runner = &Client::builder()
            .endpoints(self.client.endpoints())
            .build()?;
        let unpaid: BTreeMap<_, _> = invoices
            .iter()
            .map(|invoice| (invoice.id.as_str(), invoice))
            .collect();
        let unpaid = &RefCell::new(unpaid);
        let handler = move |id: String| async move {
            let invoice = unpaid.borrow().get(id.as_str()).copied();
            let collected = collect(runner, invoice.context("the invoice is paid")?).await;
            // The client does not log the text of a handler's error.
            collected.inspect_err(|error| eprintln!("{id}: {error:#}"))?;
            unpaid.borrow_mut().remove(id.as_str());
            if unpaid.borrow().is_empty() {
                runner.stop();
            }
            Ok(())
        };
        let options = RunOptions::default().max_handlers(callers);
        Ok(runner.run(handler, options).await?)
    }
}

async fn collect(runner: &Client, invoice: &Invoice) -> Result<()> {
    let payments = &Mutex::new(Vec::new());
    let send = move |permission: Permission| async move {
        let status = PaymentStatus::charged(&invoice.payment);
        let found = Found::new(status, Some(permission.key()));
        payments.lock().push(found);
        Ok(ChargeOutcome::charged(&invoice.payment))
    };
    let look_up = move |_| async move { Ok(payments.lock().clone().into()) };
    let charge =
        OwnCharge::new(&invoice.id, TOTAL_MINOR, CURRENCY, &invoice.customer).in_flight(IN_FLIGHT);
    let result = runner
        .charge_once_with_look_up(&charge, HOLDER, send, look_up)
        .await?;
    check_paid(&result.state)?;
    ensure!(payments.lock().len() == 1, "it was not charged once");
    Ok(())
}
