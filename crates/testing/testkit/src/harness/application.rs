//! An application in the test's own process. It makes one own charge after another, and the test
//! chooses the provider's answer to each.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use billing_client::v1::{self, ChargeReason, ChargeState};
use billing_client::{ChargeOutcome, Client, OwnCharge, Permission};
use futures::TryStreamExt;

use super::{Cluster, TIMEOUT, wait_for, wait_until};

/// The total of the invoices of [`Application::charge`], in cents of a euro.
pub const TOTAL: i64 = 8_000;

/// What becomes of the application's request.
#[derive(Clone, Copy, PartialEq)]
pub enum Fate {
    Charged,
    /// The provider charges, and the application reports no payment id.
    ChargedWithoutId,
    ReplyLost,
    RequestLost,
    Declined,
    DeclinedForGood,
}

/// An application, with the books of its provider: each payment's invoice and amount. A payment's
/// id is `pay_` and its position.
#[derive(Default)]
pub struct Application {
    books: RefCell<Vec<(String, i64)>>,
}

impl Application {
    /// Charges an invoice of 80 euros.
    pub async fn charge(&self, cluster: &Cluster, id: &str, fate: Fate) -> Result<ChargeState> {
        self.charge_as(cluster, id, bill(id, TOTAL), fate).await
    }

    /// Gets a permission, and is cancelled before its request is known to have left. So the holder
    /// never reports the end of its function.
    pub async fn abandon(&self, cluster: &Cluster, id: &str) -> Result<()> {
        let is_permitted = tokio::sync::Notify::new();
        let charge = bill(id, TOTAL);
        let hang = |_| {
            is_permitted.notify_one();
            std::future::pending()
        };
        tokio::select! {
            result = cluster.client.charge_once(&charge, "app/1", hang) => bail!("{result:?}"),
            () = is_permitted.notified() => {}
        }
        ensure!(cluster.client.given_back(TIMEOUT).await, "not reported");
        Ok(())
    }

    /// Calls until the request has left, or `Begin` refuses for more than a moment.
    pub async fn charge_as(
        &self,
        cluster: &Cluster,
        id: &str,
        charge: OwnCharge,
        fate: Fate,
    ) -> Result<ChargeState> {
        wait_for("Begin decides", TIMEOUT, async || {
            let send = |permission: Permission| async move {
                Ok(self.send(id, permission.amount_minor(), fate))
            };
            let result = cluster.client.charge_once(&charge, "app/1", send).await?;
            let must_repeat = match result.outcome {
                Some(outcome) => matches!(outcome, ChargeOutcome::NotSent { .. }),
                None => matches!(
                    result.state.reason(),
                    ChargeReason::NotBefore | ChargeReason::Paused
                ),
            };
            Ok((!must_repeat).then_some(result.state))
        })
        .await
    }

    /// The application calls `charge_once` for the amount due of every invoice, in any status, so
    /// that only the ledger prevents a wrong charge. `declines` has the provider's answers for some
    /// customers.
    pub async fn charge_all(
        &self,
        client: &Client,
        declines: &[(&str, ChargeOutcome)],
    ) -> Result<()> {
        let listed = client.invoices(v1::ListInvoicesRequest::default());
        let listed: Vec<_> = listed.try_collect().await?;
        for debt in listed.into_iter().filter_map(|found| found.invoice) {
            let decline = declines
                .iter()
                .find(|(customer, _)| *customer == debt.customer_id);
            self.charge_due(client, &debt, decline.map(|(_, outcome)| outcome))
                .await?;
        }
        Ok(())
    }

    /// Offers the amount due of one invoice to `charge_once`. Without a `decline`, the provider
    /// charges.
    pub async fn charge_due(
        &self,
        client: &Client,
        debt: &v1::Invoice,
        decline: Option<&ChargeOutcome>,
    ) -> Result<()> {
        let id = &debt.invoice_id;
        let mut charge = OwnCharge::new(id, debt.amount_minor, &debt.currency, &debt.customer_id);
        let send = |permission: Permission| async move {
            let pay = || self.send(id, permission.amount_minor(), Fate::Charged);
            Ok(decline.cloned().unwrap_or_else(pay))
        };
        wait_until("Begin decides", TIMEOUT, async || {
            let result = client.charge_once(&charge, "app/1", send).await?;
            match (result.outcome, result.state.reason()) {
                (Some(ChargeOutcome::NotSent { .. }), _) | (None, ChargeReason::Paused) => {
                    Ok(false)
                }
                (None, ChargeReason::OtherAmount) => {
                    charge = charge.clone().amount_minor(result.state.due_minor);
                    Ok(false)
                }
                _ => Ok(true),
            }
        })
        .await
    }

    /// Returns each payment's invoice and amount, in the order of their ids.
    pub fn payments(&self) -> Vec<(String, i64)> {
        self.books.borrow().clone()
    }

    /// Returns all amounts that the provider has taken, in the order of their invoices' ids.
    pub fn amounts(&self) -> Vec<i64> {
        let mut books = self.payments();
        books.sort_by(|one, other| one.0.cmp(&other.0));
        books.into_iter().map(|(_, minor)| minor).collect()
    }

    fn send(&self, id: &str, amount_minor: i64, fate: Fate) -> ChargeOutcome {
        let mut books = self.books.borrow_mut();
        let payment_id = format!("pay_{}", books.len());
        if matches!(
            fate,
            Fate::Charged | Fate::ChargedWithoutId | Fate::ReplyLost
        ) {
            books.push((id.to_owned(), amount_minor));
        }
        let code = "R05".to_owned();
        match fate {
            Fate::Charged => ChargeOutcome::charged(&payment_id),
            Fate::ChargedWithoutId => ChargeOutcome::charged(""),
            Fate::ReplyLost | Fate::RequestLost => ChargeOutcome::no_answer("time-out"),
            Fate::Declined => ChargeOutcome::Declined {
                code,
                retry_in: Some(Duration::from_secs(1)),
            },
            Fate::DeclinedForGood => ChargeOutcome::DeclinedForGood { code },
        }
    }

    /// Returns the amounts that the provider has taken for the invoice.
    pub fn taken(&self, id: &str) -> Vec<i64> {
        let books = self.books.borrow();
        let payments = books.iter().filter(|(invoice, _)| invoice == id);
        payments.map(|(_, minor)| *minor).collect()
    }
}

/// An invoice in euros, whose attempt can end after three seconds.
pub fn bill(id: &str, total_minor: i64) -> OwnCharge {
    OwnCharge::new(id, total_minor, "EUR", "cus-1")
        .send_window(Duration::from_secs(2))
        .in_flight(Duration::from_secs(1))
}
