//! A provider with cards and bank debits. It decides by chance what becomes of each request and
//! each payment, and sends webhooks twice, late and in any order. It lives in memory, so it draws
//! the faults of its network itself.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_client::PaymentNews;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::books::{Books, Payment, Request, Status};
use super::debt::{Debt, EarlyPayment, Method};
use super::events::{Event, Events};
use super::setup::{date_of, news_under};
use crate::random::SeededRandom;
use crate::record::RunRecord;

/// Each request that is not lost has been executed after this time.
pub const ARRIVAL_MAX: Duration = Duration::from_secs(2);
/// How often [`Provider::advance`] must be called.
pub const ADVANCE_EVERY: Duration = Duration::from_millis(10);
/// A webhook is sent again until the ledger has taken it.
const REDELIVERY: Duration = Duration::from_secs(4);

pub struct Provider {
    record: RunRecord,
    random: SeededRandom,
    events: Events,
    state: Mutex<State>,
}

struct State {
    /// Requests get lost, and payments of good customers fail or come back.
    has_faults: bool,
    /// The debits of every second account keep running.
    holds_debits: bool,
    accounts: BTreeMap<String, Account>,
}

/// All that the provider has of one invoice.
struct Account {
    debt: Debt,
    books: Books,
    arriving: Vec<Arriving>,
    plans: Vec<Plan>,
    webhooks: Vec<Webhook>,
}

/// A request on its way.
struct Arriving {
    at: Duration,
    request: Request,
    /// None: the response gets lost.
    respond: Option<oneshot::Sender<Payment>>,
}

/// What will become of a payment.
struct Plan {
    payment: String,
    next_at: Duration,
    /// Never empty.
    statuses: Vec<Status>,
}

struct Webhook {
    /// The payment as it was when the webhook was made.
    payment: Payment,
    due_at: Duration,
    /// When the ledger's answer to it first reached an instance.
    heard_at: Option<Duration>,
}

/// A webhook that an instance has received.
pub struct Delivery {
    pub invoice: String,
    pub news: PaymentNews,
    position: usize,
}

impl Provider {
    pub fn new(seed: u64, record: RunRecord, events: Events) -> Provider {
        Provider {
            record,
            random: SeededRandom::new(seed, "own provider"),
            events,
            state: Mutex::new(State {
                has_faults: true,
                holds_debits: false,
                accounts: BTreeMap::new(),
            }),
        }
    }

    pub fn end_faults(&self) {
        self.state.lock().has_faults = false;
    }

    /// Lets the search show all that has happened so far. The provider's time leaves out a skipped
    /// day, in which the search would have caught up.
    pub fn index_all(&self) {
        for account in self.state.lock().accounts.values_mut() {
            account.books.index();
        }
    }

    /// While this is set, the debits of every second account keep running. A real debit takes days,
    /// so it outlasts a restore.
    pub fn hold_debits(&self, holds_debits: bool) {
        self.state.lock().holds_debits = holds_debits;
    }

    /// Opens the invoice's books, with its early payment if it has one.
    pub fn open_account(&self, debt: &Debt) {
        let mut account = Account {
            debt: debt.clone(),
            books: Books::new(&debt.id, debt.keys, self.record.clone()),
            arriving: Vec::new(),
            plans: Vec::new(),
            webhooks: Vec::new(),
        };
        let request = Request::at_checkout(debt.amount);
        match debt.early_payment {
            Some(EarlyPayment::AtCheckout) => {
                self.execute(&mut account, request, true);
                self.events.count(Event::PaymentAtCheckout, &debt.id);
            }
            Some(EarlyPayment::OldAndRefunded) => {
                let old = account.books.create(request, Status::Succeeded);
                self.schedule(&mut account, old.id, self.draw_refund(debt));
                self.events.count(Event::OldInvoiceRefunded, &debt.id);
            }
            None => {}
        }
        self.state.lock().accounts.insert(debt.id.clone(), account);
    }

    fn with_account<T>(&self, invoice: &str, work: impl FnOnce(&mut Account) -> T) -> T {
        let mut state = self.state.lock();
        let account = state.accounts.get_mut(invoice);
        work(account.expect("each invoice has an account from its issue on"))
    }

    pub fn books(&self, debt: &Debt) -> Books {
        self.with_account(&debt.id, |account| account.books.clone())
    }

    /// Returns the first invoice that was charged twice, and how.
    pub fn double_charge(&self) -> Option<(String, String)> {
        let state = self.state.lock();
        state.accounts.iter().find_map(|(invoice, account)| {
            Some((invoice.clone(), account.books.double_charge()?.to_owned()))
        })
    }

    /// Sends a request on its way. The receiver fails if the request or its response is lost.
    pub fn send(&self, debt: &Debt, request: Request) -> oneshot::Receiver<Payment> {
        let (respond, response) = oneshot::channel();
        let has_faults = self.state.lock().has_faults;
        let prompt = self.random.between_ms(1, 60);
        let slow = self.random.between_ms(500, 1_900);
        let (delay, respond) = match self.random.below(12) {
            0 | 1 if has_faults => return response,
            2 if has_faults => (prompt, None),
            3 if has_faults => (slow, None),
            4 if has_faults => (slow, Some(respond)),
            _ => (prompt, Some(respond)),
        };
        let arriving = Arriving {
            at: self.record.now() + delay,
            request,
            respond,
        };
        self.with_account(&debt.id, |account| account.arriving.push(arriving));
        response
    }

    /// Executes the requests that have arrived, and changes the payments whose time has come.
    pub fn advance(&self) {
        let now = self.record.now();
        let mut state = self.state.lock();
        let has_faults = state.has_faults;
        let holds_debits = state.holds_debits;
        for (position, account) in state.accounts.values_mut().enumerate() {
            let arrived: Vec<Arriving> = account
                .arriving
                .extract_if(.., |arriving| arriving.at <= now)
                .collect();
            for arrived in arrived {
                let stored = account.books.stored_response(&arrived.request);
                let payment =
                    stored.unwrap_or_else(|| self.execute(account, arrived.request, has_faults));
                if let Some(respond) = arrived.respond {
                    // The instance may have given up, or died.
                    drop(respond.send(payment));
                }
            }
            let mut payments = account.books.payments().iter();
            if holds_debits
                && position.is_multiple_of(2)
                && payments.any(|payment| payment.status().is_running())
            {
                continue;
            }
            let due: Vec<Plan> = account
                .plans
                .extract_if(.., |plan| plan.next_at <= now)
                .collect();
            for plan in due {
                self.change(account, plan);
            }
        }
    }

    fn execute(&self, account: &mut Account, request: Request, has_faults: bool) -> Payment {
        let mut statuses = self.draw_statuses(&account.debt, has_faults);
        let payment = account.books.create(request, statuses.remove(0));
        self.announce(account, &payment);
        self.schedule(account, payment.id.clone(), statuses);
        payment
    }

    /// Draws the whole life of a new payment.
    fn draw_statuses(&self, debt: &Debt, has_faults: bool) -> Vec<Status> {
        use Status::{Failed, FailedForGood, Pending, Succeeded, WillRetry};
        let last = self.random.one_of(&[Succeeded, Succeeded, Failed]);
        match (debt.method, has_faults.then(|| self.random.below(12))) {
            (Method::LostCard, _) => vec![FailedForGood],
            (Method::EmptyCard, _) | (Method::Card, Some(0..3)) => vec![Failed],
            (Method::Card, Some(3..6)) => [vec![Succeeded], self.draw_return(debt)].concat(),
            (Method::Card, Some(6 | 7)) => [vec![Succeeded], self.draw_refund(debt)].concat(),
            (Method::Card, _) => vec![Succeeded],
            (Method::Debit, Some(0)) => vec![Pending, WillRetry, Pending, last],
            (Method::Debit, Some(1..4)) => vec![Pending, Failed],
            (Method::Debit, Some(4 | 5)) => vec![Pending, FailedForGood],
            (Method::Debit, Some(6..9)) => {
                [vec![Pending, Succeeded], self.draw_return(debt)].concat()
            }
            (Method::Debit, Some(9)) => [vec![Pending, Succeeded], self.draw_refund(debt)].concat(),
            (Method::Debit, _) => vec![Pending, Succeeded],
        }
    }

    /// Draws a return, which the company may win and lose again.
    fn draw_return(&self, debt: &Debt) -> Vec<Status> {
        use Status::{Returned, Won};
        match debt.contests_returns().then(|| self.random.below(4)) {
            Some(0 | 1) => vec![Returned, Won],
            Some(2) => vec![Returned, Won, Returned],
            _ => vec![Returned],
        }
    }

    /// Draws a refund, which may fail.
    fn draw_refund(&self, debt: &Debt) -> Vec<Status> {
        let refunded = Status::Refunded(self.random.one_of(&[10, debt.amount]));
        if self.random.below(3) == 0 {
            vec![refunded, Status::RefundFailed]
        } else {
            vec![refunded]
        }
    }

    fn schedule(&self, account: &mut Account, payment: String, statuses: Vec<Status>) {
        if !statuses.is_empty() {
            account.plans.push(Plan {
                payment,
                next_at: self.record.now() + self.random.between_ms(300, 4_000),
                statuses,
            });
        }
    }

    /// Gives the payment its next status.
    fn change(&self, account: &mut Account, mut plan: Plan) {
        let status = plan.statuses.remove(0);
        let payment = account.books.change(&plan.payment, status);
        let event = match status {
            Status::WillRetry => Some(Event::RetriedByProvider),
            Status::Returned if payment.has_been(Status::Won) => Some(Event::ReturnedAgain),
            Status::Returned => Some(Event::Returned),
            Status::Refunded(_) => Some(Event::Refunded),
            Status::Won => Some(Event::DisputeWon),
            Status::RefundFailed => Some(Event::RefundFailed),
            Status::Pending | Status::Succeeded | Status::Failed | Status::FailedForGood => None,
        };
        if let Some(event) = event {
            self.events.count(event, &payment.invoice);
        }
        self.announce(account, &payment);
        self.schedule(account, plan.payment, plan.statuses);
    }

    /// Presents the newest debit again under its id, as a person does in the provider's dashboard.
    /// Does nothing if it was presented again before, or if any payment runs, has succeeded or is
    /// in dispute.
    pub fn present_again(&self, debt: &Debt) {
        self.with_account(&debt.id, |account| {
            let payments = account.books.payments();
            let is_unpaid = !payments.iter().any(|payment| payment.status().is_live());
            if let Some(newest) = payments.last()
                && is_unpaid
                && account.plans.is_empty()
                && !newest.was_presented_again()
            {
                let last = [Status::Succeeded, Status::Succeeded, Status::Failed];
                let plan = Plan {
                    payment: newest.id.clone(),
                    next_at: self.record.now(),
                    statuses: vec![Status::Pending, self.random.one_of(&last)],
                };
                self.events.count(Event::PresentedAgain, &debt.id);
                self.change(account, plan);
            }
        });
    }

    /// Queues one or two webhooks about the payment's status, each with a delay of its own.
    fn announce(&self, account: &mut Account, payment: &Payment) {
        let webhooks = account.debt.webhooks;
        if webhooks.only_money_back && !payment.status().is_about_money_back() {
            return;
        }
        for _ in 0..self.random.one_of(&[1, 1, 2]) {
            account.webhooks.push(Webhook {
                payment: payment.clone(),
                due_at: self.record.now() + self.random.between_ms(0, webhooks.delay_ms_max),
                heard_at: None,
            });
        }
    }

    /// Hands the webhooks that are due to an instance.
    pub fn deliver(&self) -> Vec<Delivery> {
        let now = self.record.now();
        let mut deliveries = Vec::new();
        for account in self.state.lock().accounts.values_mut() {
            let kind = account.debt.webhooks;
            for (position, webhook) in account.webhooks.iter_mut().enumerate() {
                if webhook.heard_at.is_some() || webhook.due_at > now {
                    continue;
                }
                webhook.due_at = now + REDELIVERY;
                let payment = &webhook.payment;
                let id = if kind.use_second_id {
                    payment.second_id()
                } else {
                    payment.id.clone()
                };
                let mut news = news_under(&id, payment);
                if kind.have_dates {
                    news = news.at(date_of(payment, account.debt.date_step_ms));
                }
                let has_reference =
                    kind.use_second_id || self.random.below(2) < kind.halves_with_reference;
                if has_reference {
                    news = news.reference(&payment.request.text);
                }
                self.record.note(format_args!(
                    "webhook: {id} was {:?} at {:?}; with reference: {has_reference}",
                    payment.status(),
                    payment.changed_at()
                ));
                deliveries.push(Delivery {
                    invoice: payment.invoice.clone(),
                    news,
                    position,
                });
            }
        }
        deliveries
    }

    /// Notes that the ledger has taken the webhook.
    pub fn acknowledge(&self, delivery: &Delivery) {
        self.with_account(&delivery.invoice, |account| {
            let payment = &account.webhooks[delivery.position].payment;
            let newest_heard = account
                .webhooks
                .iter()
                .filter(|other| other.heard_at.is_some() && other.payment.id == payment.id)
                .map(|other| other.payment.changed_at())
                .max();
            if newest_heard == Some(payment.changed_at()) {
                self.events.count(Event::WebhookRepeated, &delivery.invoice);
            } else if newest_heard > Some(payment.changed_at()) {
                self.events
                    .count(Event::WebhookOvertaken, &delivery.invoice);
            }
            let heard_at = &mut account.webhooks[delivery.position].heard_at;
            heard_at.get_or_insert(self.record.now());
        });
    }

    /// Whether no request is on its way, no payment will change, and all webhooks are taken.
    pub fn is_quiet(&self, debt: &Debt) -> bool {
        self.with_account(&debt.id, |account| {
            let mut webhooks = account.webhooks.iter();
            account.arriving.is_empty()
                && account.plans.is_empty()
                && webhooks.all(|webhook| webhook.heard_at.is_some())
        })
    }

    /// Whether the ledger has taken any webhook of the invoice.
    pub fn is_announced(&self, debt: &Debt) -> bool {
        self.with_account(&debt.id, |account| {
            let mut webhooks = account.webhooks.iter();
            webhooks.any(|webhook| webhook.heard_at.is_some())
        })
    }

    /// Whether the provider has yet to decide about this payment, or a bank about its dispute.
    pub fn is_undecided(&self, payment: &Payment) -> bool {
        self.with_account(&payment.invoice, |account| {
            account.plans.iter().any(|plan| plan.payment == payment.id)
        })
    }

    /// When the ledger had first heard of a return.
    pub fn return_heard_at(&self, debt: &Debt) -> Option<Duration> {
        self.with_account(&debt.id, |account| {
            account
                .webhooks
                .iter()
                .filter(|webhook| webhook.payment.status() == Status::Returned)
                .filter_map(|webhook| webhook.heard_at)
                .min()
        })
    }
}
