//! The payment provider of a month: its customers, its debits and its outage. It has no idempotency
//! keys, so it takes the money for each request.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use billing_testkit::harness::own_charges::provider::{Action, Call, Charge};
use billing_testkit::harness::own_charges::{PaymentStatus, ProviderBooks};
use serde_json::{Value, json};

use super::{Kill, Plan};

/// The adapters expect a debit's end after a second.
const DEBIT_TAKES: Duration = Duration::from_millis(800);
/// A third lost request would list the invoice, whatever its client does.
const OUTAGE_FAILURES_PER_INVOICE_MAX: usize = 2;

/// The status and the body. None: the connection closes.
type Response = Option<(u16, Value)>;

/// How a customer pays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Customer {
    /// A card that is declined so many times first.
    Card { declines: usize },
    /// A bank account whose debit fails so many times first.
    Debit { failures: usize },
    /// A good card, for an invoice that is submitted before it is due.
    DueLater,
}

impl Customer {
    const CARD_WITHOUT_FUNDS: Customer = Customer::Card {
        declines: usize::MAX,
    };
    const CLOSED_ACCOUNT: Customer = Customer::Debit {
        failures: usize::MAX,
    };

    /// Returns the customer of the invoice with this number. Those who never pay use up all
    /// attempts, which takes long, so the first 98 invoices have none of them.
    pub fn of(number: usize) -> Customer {
        match (number % 100, number % 20) {
            (98, _) => Customer::CARD_WITHOUT_FUNDS,
            (99, _) => Customer::CLOSED_ACCOUNT,
            (_, 1 | 11) => Customer::Card { declines: 1 },
            (_, 2) => Customer::Card { declines: 2 },
            (_, 3 | 13) => Customer::Debit { failures: 0 },
            (_, 4) => Customer::Debit { failures: 1 },
            (_, 15) => Customer::DueLater,
            _ => Customer::Card { declines: 0 },
        }
    }

    pub fn never_pays(self) -> bool {
        self == Customer::CARD_WITHOUT_FUNDS || self == Customer::CLOSED_ACCOUNT
    }
}

struct Account {
    customer: Customer,
    due_at: SystemTime,
    /// The requests that the provider has acted on.
    presented: usize,
    outage_failures: usize,
}

struct Debit {
    payment_id: String,
    ends_at: Instant,
    ends_as: PaymentStatus,
}

pub struct Provider<'a> {
    plan: &'a Plan,
    pub books: ProviderBooks,
    /// The requests to charge that have come.
    pub requests: usize,
    pub outage_failures: usize,
    pub failed_look_ups: usize,
    outage_since: Option<Instant>,
    /// By invoice id.
    accounts: BTreeMap<String, Account>,
    running_debits: Vec<Debit>,
}

impl<'a> Provider<'a> {
    pub fn new(plan: &'a Plan) -> Provider<'a> {
        Provider {
            plan,
            books: ProviderBooks::default(),
            requests: 0,
            outage_failures: 0,
            failed_look_ups: 0,
            outage_since: None,
            accounts: BTreeMap::new(),
            running_debits: Vec::new(),
        }
    }

    /// Adds an invoice. A request for any other one, or before `due_at`, fails the month.
    pub fn expect(&mut self, invoice_id: &str, customer: Customer, due_at: SystemTime) {
        let account = Account {
            customer,
            due_at,
            presented: 0,
            outage_failures: 0,
        };
        self.accounts.insert(invoice_id.to_owned(), account);
    }

    /// Whether the sender must die before this request, which comes next, is served.
    pub fn kills_sender_of(&self, request: &Call) -> bool {
        matches!(request.action, Action::Charge(_)) && self.kill_at(self.requests + 1).is_some()
    }

    fn kill_at(&self, number: usize) -> Option<&Kill> {
        self.plan.kills.iter().find(|kill| kill.at == number)
    }

    pub fn serve(&mut self, request: Call) -> Result<()> {
        self.end_debits(Instant::now());
        let response = match request.action {
            Action::Charge(charge) => self.charge(charge)?,
            Action::SearchInvoice(id) => Some(self.look_up(&id)),
            Action::Search(_) | Action::ListReturns => bail!("a look-up has named no invoice"),
        };
        if let Some(response) = response {
            // The sender may be dead.
            let _ = request.answer.send(response);
        }
        Ok(())
    }

    /// Gives each running debit its final status.
    pub fn end_all_debits(&mut self) {
        self.end_debits(Instant::now() + DEBIT_TAKES);
    }

    fn end_debits(&mut self, now: Instant) {
        let has_ended = |debit: &mut Debit| debit.ends_at <= now;
        for debit in self.running_debits.extract_if(.., has_ended) {
            self.books.set_status(&debit.payment_id, debit.ends_as);
        }
    }

    fn has_outage(&self) -> bool {
        let outage = &self.plan.outage;
        self.outage_since.is_some_and(|since| {
            since.elapsed() < outage.time_min || self.outage_failures < outage.failures_min
        })
    }

    fn look_up(&mut self, invoice_id: &str) -> (u16, Value) {
        if self.outage_since.is_some() && self.failed_look_ups < self.plan.outage.failed_look_ups {
            self.failed_look_ups += 1;
            return (500, json!({"payments": []}));
        }
        (200, self.books.search_invoice(invoice_id))
    }

    fn charge(&mut self, charge: Charge) -> Result<Response> {
        self.requests += 1;
        if self.requests == self.plan.outage.at {
            self.outage_since = Some(Instant::now());
        }
        let is_unlucky = self.has_outage() && self.requests.is_multiple_of(2);
        let kill = self.kill_at(self.requests).map(|kill| kill.has_arrived);
        let id = &charge.invoice_id;
        let account = self.account(id)?;
        ensure!(
            SystemTime::now() >= account.due_at,
            "{id} is charged before it is due"
        );
        match kill {
            Some(true) => return self.present(charge).map(Some),
            Some(false) => return Ok(None),
            None => {}
        }
        if !is_unlucky || account.outage_failures == OUTAGE_FAILURES_PER_INVOICE_MAX {
            return self.present(charge).map(Some);
        }
        account.outage_failures += 1;
        self.outage_failures += 1;
        // The sender cannot tell whether a failure has moved money, and every second one has.
        if self.outage_failures.is_multiple_of(2) {
            self.present(charge)?;
            return Ok(None);
        }
        Ok(Some((503, json!({}))))
    }

    /// Presents the charge to the customer's bank.
    fn present(&mut self, charge: Charge) -> Result<(u16, Value)> {
        let account = self.account(&charge.invoice_id)?;
        account.presented += 1;
        let customer = account.customer;
        let presented = account.presented;
        match customer {
            Customer::Card { declines } if presented <= declines => {
                Ok((402, json!({"code": "no_funds"})))
            }
            Customer::Card { .. } | Customer::DueLater => {
                let id = self.books.charge(charge, false);
                Ok((200, json!({"id": id, "status": "succeeded"})))
            }
            Customer::Debit { failures } => {
                let id = self.books.charge(charge, false);
                self.books.set_status(&id, PaymentStatus::Pending);
                self.running_debits.push(Debit {
                    payment_id: id.clone(),
                    ends_at: Instant::now() + DEBIT_TAKES,
                    ends_as: if presented <= failures {
                        PaymentStatus::Failed
                    } else {
                        PaymentStatus::Succeeded
                    },
                });
                Ok((200, json!({"id": id, "status": "pending"})))
            }
        }
    }

    fn account(&mut self, invoice_id: &str) -> Result<&mut Account> {
        let account = self.accounts.get_mut(invoice_id);
        account.with_context(|| format!("{invoice_id} was not submitted"))
    }
}
