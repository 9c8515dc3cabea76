//! The provider and the bank: the payments, and the news that is on its way to billingd.

use billing_core::*;

use crate::books::{Kind, View};
use crate::judge::{Demand, Verdict};
use crate::node::{INVOICE, OTHER_INVOICE, euro, invoice_id, minor, reference};
use crate::story::Outcome;
use crate::world::World;

#[derive(Clone)]
pub struct Payment {
    pub id: String,
    pub key: IdempotencyKey,
    pub amount: i64,
    pub status: Outcome,
}

#[derive(Clone)]
pub enum News {
    Webhook(Box<ReportPayment>),
    /// A line of the bank's statement, which the application records.
    Transfer(OwnEntry),
    /// The customer says that a part of a transfer is for the other invoice. This is the share's id.
    Share(String),
}

#[derive(Default)]
pub struct Provider {
    pub payments: Vec<Payment>,
    /// The oldest first.
    pub undelivered: Vec<News>,
    pub delivered: Vec<News>,
    pub is_late: bool,
}

impl Provider {
    pub fn payment(&self, id: &str) -> Option<&Payment> {
        self.payments.iter().find(|payment| payment.id == id)
    }

    pub fn with_key(&self, key: &IdempotencyKey) -> Option<&Payment> {
        self.payments.iter().find(|payment| payment.key == *key)
    }

    pub fn with_status(&self, status: Outcome) -> impl Iterator<Item = &Payment> {
        let payments = self.payments.iter();
        payments.filter(move |payment| payment.status == status)
    }
}

pub fn failure(outcome: Outcome) -> PaymentFailure {
    PaymentFailure {
        code: DeclineCode::new("declined").expect("a word"),
        retry: if outcome == Outcome::DeclinedForGood {
            OwnRetry::Never
        } else {
            OwnRetry::BackOff
        },
    }
}

impl World {
    /// The provider gets a request. With honoured keys, a known key gets its payment again.
    pub fn request(&mut self, permission: &OwnPermission, outcome: Outcome) -> Verdict<Payment> {
        let amount = permission.amount.get().cast_signed();
        if let Some(known) = self.provider.with_key(&permission.key) {
            let is_repeat = self.setup.honours_keys && known.amount == amount;
            Demand::ChargesOnlyWhatIsOwed.require(is_repeat, || {
                format!("the key of {} is sent again for {amount}", known.id)
            })?;
            return Ok(known.clone());
        }
        self.judge_request(amount)?;
        let id = self.new_id("pay");
        self.provider.payments.push(Payment {
            id,
            key: permission.key.clone(),
            amount,
            status: outcome,
        });
        Ok(self.set_status(self.provider.payments.len() - 1, outcome))
    }

    /// Ends the oldest running debit.
    pub fn end_debit(&mut self, outcome: Outcome) {
        let mut payments = self.provider.payments.iter();
        if let Some(position) = payments.position(|payment| payment.status == Outcome::Runs) {
            self.set_status(position, outcome);
        }
    }

    fn set_status(&mut self, position: usize, outcome: Outcome) -> Payment {
        self.provider.payments[position].status = outcome;
        let payment = self.provider.payments[position].clone();
        let status = match outcome {
            Outcome::Succeeds => {
                self.books
                    .add(&payment.id, Kind::Payment, payment.amount, None);
                PaymentStatus::Succeeded {
                    amount: Some(minor(payment.amount)),
                    currency: Some(euro()),
                }
            }
            Outcome::Runs => PaymentStatus::Pending {
                expected_in_ms: None,
            },
            Outcome::Declined | Outcome::DeclinedForGood => PaymentStatus::Failed(failure(outcome)),
        };
        self.publish(&payment.id, status);
        payment
    }

    /// The bank takes money of the newest payment that it has not taken all of. It does so even if
    /// the shop has refunded that payment.
    pub fn take_back(&mut self, most: i64) {
        let target = self.books.real(Kind::Payment).rev().find_map(|payment| {
            let rest = payment.amount - self.books.taken(&payment.id, Kind::Return);
            (rest > 0).then(|| (payment.id.clone(), rest.min(most)))
        });
        if let Some((payment, amount)) = target {
            let id = self.new_id("ret");
            self.books.add(&id, Kind::Return, amount, Some(&payment));
            self.publish(&payment, PaymentStatus::Returned(money_back(&id, amount)));
        }
    }

    /// Returns the newest payment of which the shop still has this much.
    pub fn refundable(&self, amount: i64) -> Option<String> {
        let mut payments = self.books.real(Kind::Payment);
        let payment = payments.rfind(|payment| self.books.left(&payment.id) >= amount)?;
        Some(payment.id.clone())
    }

    /// Gives money back, and returns the refund's id. With `is_advised`, the shop means all of it as
    /// the return of an overpayment.
    pub fn refund(&mut self, source: &str, amount: i64, is_advised: bool) -> String {
        let id = self.new_id("re");
        let refund = self.books.add(&id, Kind::Refund, amount, Some(source));
        if is_advised {
            refund.overpayment = amount;
        }
        if self.provider.payment(source).is_some() {
            self.publish(source, PaymentStatus::Refunded(money_back(&id, amount)));
        }
        id
    }

    /// Reverses the newest return or refund of a provider's payment.
    pub fn reverse(&mut self, kind: Kind) {
        // An earlier release takes no such news.
        if self.node.release < release::LATER_NEWS {
            return;
        }
        let target = self.books.real(kind).rev().find_map(|back| {
            let payment = self.provider.payment(back.source.as_ref()?)?;
            Some((back.id.clone(), payment.id.clone()))
        });
        if let Some((id, payment)) = target {
            self.books.reverse(&id);
            self.publish(&payment, PaymentStatus::Reversed(reference(&id)));
        }
    }

    /// The customer transfers money, of which `share` is for the other invoice.
    pub fn transfer(&mut self, amount: i64, share: i64) {
        let id = self.new_id("bank");
        self.books.add(&id, Kind::Transfer, amount + share, None);
        let entry = OwnEntry {
            id: reference(&id),
            amount: minor(amount + share),
            currency: euro(),
            at: Some(self.node.next_date()),
        };
        self.provider.undelivered.push(News::Transfer(entry));
        if share > 0 {
            let share_id = self.new_id("share");
            self.books
                .add(&share_id, Kind::ShareGiven, share, Some(&id));
            self.provider.undelivered.push(News::Share(share_id));
        }
        self.note(|| format!("the bank has {id} of {amount} + {share}"));
    }

    fn publish(&mut self, payment: &str, status: PaymentStatus) {
        self.note(|| format!("the provider has {payment} {status:?}"));
        let key = self
            .provider
            .payment(payment)
            .expect("a payment")
            .key
            .to_string();
        let at = self.node.next_date();
        let webhook = ReportPayment {
            invoice: invoice_id(),
            payment: reference(payment),
            reference: Some(Detail::new(&key).expect("a short key")),
            at: (!self.setup.lacks_dates).then_some(at),
            is_checked: false,
            evidence: None,
            status,
        };
        self.provider
            .undelivered
            .push(News::Webhook(Box::new(webhook)));
    }

    pub fn deliver_all(&mut self) {
        for news in std::mem::take(&mut self.provider.undelivered) {
            self.deliver(news);
        }
    }

    /// Tells billingd. News that it refuses comes again later.
    pub fn deliver(&mut self, news: News) {
        let result = match &news {
            News::Webhook(webhook) => self.report_webhook(webhook),
            News::Transfer(entry) => self.report_transfer(entry),
            News::Share(id) => self.report_share(id),
        };
        match result {
            Ok(()) => self.provider.delivered.push(news),
            Err(refusal) => {
                self.note(|| format!("news is refused: {refusal}"));
                self.provider.undelivered.push(news);
            }
        }
    }

    fn report_webhook(&mut self, webhook: &ReportPayment) -> Result<(), Rejection> {
        self.node
            .send(Command::ReportPayment(Box::new(webhook.clone())))?;
        self.note(|| format!("webhook: {} {:?}", webhook.payment, webhook.status));
        // Any later news proves that the payment has succeeded.
        if !matches!(
            webhook.status,
            PaymentStatus::Pending { .. } | PaymentStatus::Failed(_)
        ) {
            self.books.note_reported(webhook.payment.as_str());
        }
        match &webhook.status {
            PaymentStatus::Pending { .. }
            | PaymentStatus::Failed(_)
            | PaymentStatus::Succeeded { .. } => {}
            PaymentStatus::Refunded(back) => self.books.note_reported(back.id.as_str()),
            PaymentStatus::Returned(back) => {
                self.books.note_reported(back.id.as_str());
                self.application.is_finished = false;
            }
            PaymentStatus::Reversed(id) => self.books.note_withdrawn(id.as_str()),
        }
        Ok(())
    }

    fn report_transfer(&mut self, entry: &OwnEntry) -> Result<(), Rejection> {
        self.change(OwnChange::Transfer(entry.clone()))?;
        self.books.note_reported(entry.id.as_str());
        Ok(())
    }

    fn report_share(&mut self, id: &str) -> Result<(), Rejection> {
        let share = self.books.entry(id).expect("a share").clone();
        let transfer = share.source.expect("a transfer");
        self.node
            .split(INVOICE, &transfer, OTHER_INVOICE, share.amount)?;
        self.note(|| format!("a clerk splits {transfer}"));
        self.books.note_reported(id);
        Ok(())
    }

    /// Returns the most that a new request may take. Until news arrives, the ledger cannot know of it.
    pub fn chargeable(&self) -> i64 {
        let running = self.provider.with_status(Outcome::Runs);
        let books = &self.books;
        // A mistaken credit note may only have shrunk a waiver.
        let slip = books.billed(View::Real) - books.billed(View::Reported);
        let open = books
            .open(View::Real)
            .max(books.open(View::Reported) + slip.max(0));
        open - running.map(|payment| payment.amount).sum::<i64>()
    }
}

fn money_back(id: &str, amount: i64) -> MoneyBack {
    MoneyBack {
        id: reference(id),
        amount: minor(amount),
    }
}
