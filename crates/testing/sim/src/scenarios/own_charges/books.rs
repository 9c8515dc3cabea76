//! The provider's books for one invoice: its payments, and what has become of each. They are the
//! truth by which a run is judged, and know nothing of the ledger.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::record::RunRecord;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Pending,
    Succeeded,
    /// It has failed, and the provider says that it will present the debit again.
    WillRetry,
    Failed,
    /// It has failed, and the provider advises against another attempt.
    FailedForGood,
    /// The bank has taken all of the money back.
    Returned,
    /// The company has given this amount back.
    Refunded(u64),
    /// The company has won the dispute, so it has the returned money again.
    Won,
    /// The refund has not reached the customer, so the company has that money again.
    RefundFailed,
}

impl Status {
    /// Whether the customer has paid. A refund is not owed again.
    pub fn is_paid(self) -> bool {
        matches!(self, Status::Succeeded | Status::Refunded(_)) || self.is_reversal()
    }

    /// Whether a return or a refund has been undone.
    pub fn is_reversal(self) -> bool {
        matches!(self, Status::Won | Status::RefundFailed)
    }

    /// Whether it is a return, a refund, or the reversal of one.
    pub fn is_about_money_back(self) -> bool {
        matches!(self, Status::Returned | Status::Refunded(_)) || self.is_reversal()
    }

    /// Whether the customer has paid, or still may.
    pub fn is_live(self) -> bool {
        self.is_paid() || self.is_running()
    }

    /// Whether the provider has not decided yet.
    pub fn is_running(self) -> bool {
        matches!(self, Status::Pending | Status::WillRetry)
    }
}

/// A request to charge the customer.
#[derive(Clone, Debug)]
pub struct Request {
    /// The key of the permission. Only the judge and the operator know it.
    pub key: String,
    /// The key or the reference, whichever the application sends.
    pub text: String,
    /// The text is also sent as an idempotency key.
    pub is_idempotent: bool,
    pub amount: u64,
}

impl Request {
    /// The customer's own request at the checkout, which has neither a key nor a reference.
    pub fn at_checkout(amount: u64) -> Request {
        Request {
            key: String::new(),
            text: String::new(),
            is_idempotent: false,
            amount,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Payment {
    pub id: String,
    pub invoice: String,
    pub request: Request,
    /// Each status with its true time, the oldest first. Never empty.
    history: Vec<(Duration, Status)>,
}

impl Payment {
    pub fn status(&self) -> Status {
        self.history[self.history.len() - 1].1
    }

    /// When the payment got its status.
    pub fn changed_at(&self) -> Duration {
        self.history[self.history.len() - 1].0
    }

    /// The other id of the payment, as Stripe has a `ch_` beside each `pi_`.
    pub fn second_id(&self) -> String {
        format!("ch_{}", self.id)
    }

    /// The id of its return. A second chargeback has the same.
    pub fn return_id(&self) -> String {
        format!("return_{}", self.id)
    }

    pub fn refund_id(&self) -> String {
        format!("refund_{}", self.id)
    }

    /// Whether its newest return or refund has been undone.
    pub fn is_reversed(&self) -> bool {
        let mut statuses = self.history.iter().map(|(_, status)| *status);
        let newest = statuses.rfind(|status| status.is_about_money_back());
        newest.is_some_and(Status::is_reversal)
    }

    pub fn has_been(&self, status: Status) -> bool {
        self.history.iter().any(|(_, earlier)| *earlier == status)
    }

    /// Whether it has become pending again after a failure or a return.
    pub fn was_presented_again(&self) -> bool {
        let mut later = self.history.iter().skip(1);
        later.any(|(_, status)| *status == Status::Pending)
    }

    /// The payment as it was after each change, the oldest first.
    pub fn stages(&self) -> impl Iterator<Item = Payment> {
        self.history.iter().filter_map(|(at, _)| self.as_of(*at))
    }

    /// The stages that a list of the provider shows: the present status, and the newest success,
    /// return, refund and reversal.
    pub fn listed_stages(&self) -> Vec<Payment> {
        let mut listed: Vec<Payment> = Vec::new();
        for stage in self.stages() {
            let status = stage.status();
            listed.retain(|earlier| {
                let earlier = earlier.status();
                earlier != status && (earlier == Status::Succeeded || earlier.is_about_money_back())
            });
            listed.push(stage);
        }
        listed
    }

    /// The payment as it was at this time. None: it did not exist yet.
    fn as_of(&self, time: Duration) -> Option<Payment> {
        let mut earlier = self.clone();
        earlier.history.retain(|(at, _)| *at <= time);
        (!earlier.history.is_empty()).then_some(earlier)
    }
}

/// How the provider treats idempotency keys.
#[derive(Clone, Copy, Debug)]
pub struct Keys {
    pub kept_for: Duration,
    /// A decline is stored under its key. Otherwise a repeated request can succeed.
    pub store_declines: bool,
}

#[derive(Clone)]
pub struct Books {
    invoice: String,
    keys: Keys,
    record: RunRecord,
    payments: Vec<Payment>,
    /// By idempotency key: the payment as the first response has shown it.
    responses: BTreeMap<String, Payment>,
    double_charge: Option<String>,
    /// The search shows all that came before this time, however long it lags.
    indexed_at: Duration,
}

impl Books {
    pub fn new(invoice: &str, keys: Keys, record: RunRecord) -> Books {
        Books {
            invoice: invoice.to_owned(),
            keys,
            record,
            payments: Vec::new(),
            responses: BTreeMap::new(),
            double_charge: None,
            indexed_at: Duration::ZERO,
        }
    }

    /// Returns the response that is stored under the request's idempotency key.
    pub fn stored_response(&self, request: &Request) -> Option<Payment> {
        let stored = self.responses.get(&request.text)?;
        let is_kept = self.record.now() < stored.changed_at() + self.keys.kept_for;
        (request.is_idempotent && is_kept).then(|| stored.clone())
    }

    /// Makes a new payment.
    pub fn create(&mut self, request: Request, status: Status) -> Payment {
        let payment = Payment {
            id: format!("pay_{}_{}", self.invoice, self.payments.len() + 1),
            invoice: self.invoice.clone(),
            request,
            history: vec![(self.record.now(), status)],
        };
        let request = &payment.request;
        let is_declined = matches!(status, Status::Failed | Status::FailedForGood);
        if request.is_idempotent && (!is_declined || self.keys.store_declines) {
            self.responses.insert(request.text.clone(), payment.clone());
        }
        self.payments.push(payment.clone());
        self.note(&payment);
        payment
    }

    /// Gives a payment a new status, and returns it.
    ///
    /// # Panics
    /// If the books have no such payment.
    pub fn change(&mut self, id: &str, status: Status) -> Payment {
        let payment = self.payments.iter_mut().find(|payment| payment.id == id);
        let payment = payment.expect("only a payment of these books changes");
        payment.history.push((self.record.now(), status));
        let payment = payment.clone();
        self.note(&payment);
        payment
    }

    /// Adds the payment's status to the trace, and remembers the first double charge.
    fn note(&mut self, payment: &Payment) {
        self.record.note(format_args!(
            "in the books: {} of {} is {:?}",
            payment.id,
            payment.request.key,
            payment.status()
        ));
        let live: Vec<&str> = self
            .payments
            .iter()
            .filter(|payment| payment.status().is_live())
            .map(|payment| payment.id.as_str())
            .collect();
        if live.len() > 1 && self.double_charge.is_none() {
            self.double_charge = Some(format!("{live:?} are pending or paid at the same time"));
        }
    }

    /// Describes the first moment at which two payments were pending or paid.
    pub fn double_charge(&self) -> Option<&str> {
        self.double_charge.as_deref()
    }

    pub fn payments(&self) -> &[Payment] {
        &self.payments
    }

    /// The payment with which the customer has paid.
    pub fn paid(&self) -> Option<&Payment> {
        let mut payments = self.payments.iter();
        payments.find(|payment| payment.status().is_paid())
    }

    /// Lets the search show all that has happened so far.
    pub fn index(&mut self) {
        self.indexed_at = self.record.now();
    }

    /// All payments as they were `lag` ago.
    pub fn payments_ago(&self, lag: Duration) -> impl Iterator<Item = Payment> {
        let time = self.record.now().saturating_sub(lag).max(self.indexed_at);
        self.payments
            .iter()
            .filter_map(move |payment| payment.as_of(time))
    }

    /// Searches the books as they were `lag` ago, by a request's text or else by the invoice.
    /// Prefers a payment that is pending or paid, then the one with `asked_id`, and then the newest.
    pub fn search(
        &self,
        text: Option<&str>,
        asked_id: Option<&str>,
        lag: Duration,
    ) -> Option<Payment> {
        self.payments_ago(lag)
            .filter(|payment| text.is_none_or(|text| payment.request.text == text))
            .max_by_key(|payment| (payment.status().is_live(), asked_id == Some(&payment.id)))
    }
}
