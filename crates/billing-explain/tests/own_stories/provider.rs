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
    /// None: the customer has made it at the checkout.
    pub key: Option<IdempotencyKey>,
    /// The id by which webhooks name it, if that is not `id`.
    pub second_id: Option<String>,
    pub amount: i64,
    pub status: Outcome,
    /// When it has got that status.
    pub at: WallTime,
}

#[derive(Clone)]
pub enum News {
    Webhook(Box<ReportPayment>, Option<RefundPurpose>),
    /// A return that a clerk types.
    TypedReturn(Box<RecordEntry>),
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
        let mut payments = self.payments.iter();
        payments.find(|payment| payment.id == id || payment.second_id.as_deref() == Some(id))
    }

    pub fn with_key(&self, key: &IdempotencyKey) -> Option<&Payment> {
        self.payments
            .iter()
            .find(|payment| payment.key.as_ref() == Some(key))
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
            key: Some(permission.key.clone()),
            second_id: None,
            amount,
            status: outcome,
            at: WallTime::default(),
        });
        Ok(self.set_status(self.provider.payments.len() - 1, outcome))
    }

    /// Whether the ledger runs the rules for the rare steps.
    pub fn takes_rare_steps(&self) -> bool {
        self.node.release >= release::PLAIN_SUM
    }

    pub fn pay_at_checkout(&mut self, amount: i64) {
        let id = self.new_id("pay");
        let status = Outcome::Succeeds;
        self.provider.payments.push(Payment {
            id,
            key: None,
            second_id: None,
            amount,
            status,
            at: WallTime::default(),
        });
        self.set_status(self.provider.payments.len() - 1, status);
    }

    pub fn pay_in_other_currency(&mut self) {
        let id = self.new_id("usd");
        self.books.add(&id, Kind::Foreign, 49, None);
        let status = PaymentStatus::Succeeded {
            amount: Some(minor(49)),
            currency: Currency::new("USD").ok(),
        };
        self.publish(&id, status);
    }

    /// Gives a payment in another currency back.
    pub fn refund_foreign(&mut self, payment: &str) {
        let id = self.new_id("re");
        self.books.add(&id, Kind::Foreign, 49, Some(payment));
        self.publish(payment, PaymentStatus::Refunded(money_back(&id, 49)));
    }

    /// Reports the newest payment that has succeeded under a second id.
    pub fn give_second_id(&mut self) {
        let mut payments = self.provider.payments.iter_mut();
        let Some(payment) = payments
            .rfind(|payment| payment.status == Outcome::Succeeds && payment.second_id.is_none())
        else {
            return;
        };
        payment.second_id = Some(format!("ch_{}", payment.id));
        let (id, at) = (payment.id.clone(), payment.at);
        let status = PaymentStatus::Succeeded {
            amount: Some(minor(payment.amount)),
            currency: Some(euro()),
        };
        self.publish_dated(&id, status, at);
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
        self.provider.payments[position].at = self.node.next_date();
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
        self.publish_dated(&payment.id, status, payment.at);
        payment
    }

    /// The bank takes money of the newest payment that it has not taken all of. It does so even if
    /// the shop has refunded that payment.
    pub fn take_back(&mut self, most: i64, is_typed: bool) {
        let target = self.books.real(Kind::Payment).rev().find_map(|payment| {
            let rest = payment.amount - self.books.taken(&payment.id, Kind::Return);
            (rest > 0).then(|| (payment.id.clone(), rest.min(most)))
        });
        if let Some((payment, amount)) = target {
            let id = self.new_id("ret");
            self.books.add(&id, Kind::Return, amount, Some(&payment));
            if is_typed {
                let kind = EntryKind::Dispute {
                    payment: reference(&payment),
                };
                let mut record = RecordEntry::new(&invoice_id(), &reference(&id), kind);
                record.amount = Some(minor(amount));
                record.at = Some(self.node.next_date());
                self.provider
                    .undelivered
                    .push(News::TypedReturn(Box::new(record)));
            } else {
                self.publish(&payment, PaymentStatus::Returned(money_back(&id, amount)));
            }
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
        // The shop knows that a running debit will bring its money too.
        let running: i64 = self
            .provider
            .with_status(Outcome::Runs)
            .map(|debit| debit.amount)
            .sum();
        let coming_excess = running - self.books.open(View::Real);
        let refund = self.books.add(&id, Kind::Refund, amount, Some(source));
        if is_advised {
            refund.overpayment = amount;
        } else if running > 0 {
            refund.overpayment = refund.overpayment.max(coming_excess);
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
        let at = self.node.next_date();
        self.publish_dated(payment, status, at);
    }

    fn publish_dated(&mut self, payment: &str, status: PaymentStatus, at: WallTime) {
        self.note(|| format!("the provider has {payment} {status:?}"));
        let known = self.provider.payment(payment);
        let second_id = known.and_then(|known| known.second_id.as_deref());
        let key = known
            .and_then(|known| known.key.as_ref())
            .filter(|_| second_id.is_none());
        let purpose = self.purpose_in(&status);
        let refund = match &status {
            PaymentStatus::Refunded(back) => Some(back.id.clone()),
            _ => None,
        };
        let webhook = ReportPayment {
            invoice: invoice_id(),
            payment: reference(second_id.unwrap_or(payment)),
            reference: key.map(|key| Detail::new(&key.to_string()).expect("a short key")),
            at: (!self.setup.lacks_dates).then_some(at),
            is_checked: false,
            evidence: None,
            status,
        };
        self.provider
            .undelivered
            .push(News::Webhook(Box::new(webhook), purpose));
        if let (Some(RefundPurpose::Goodwill), Some(id)) = (purpose, refund) {
            self.books.note_declared_gift(id.as_str());
        }
    }

    /// Returns the purpose that the application states. A refund with two purposes has none.
    fn purpose_in(&self, status: &PaymentStatus) -> Option<RefundPurpose> {
        let PaymentStatus::Refunded(back) = status else {
            return None;
        };
        let refund = self.books.entry(back.id.as_str())?;
        match refund.goodwill() {
            _ if !self.setup.states_purposes
                || !self.takes_rare_steps()
                || refund.kind != Kind::Refund =>
            {
                None
            }
            0 => Some(RefundPurpose::Overpayment),
            gift => (gift == refund.amount).then_some(RefundPurpose::Goodwill),
        }
    }

    pub fn deliver_all(&mut self) {
        for news in std::mem::take(&mut self.provider.undelivered) {
            self.deliver(news);
        }
    }

    /// Tells billingd. News that it refuses comes again later.
    pub fn deliver(&mut self, news: News) {
        let result = match &news {
            News::Webhook(webhook, purpose) => self.report_webhook(webhook, *purpose),
            News::TypedReturn(record) => self.type_return(record),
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

    fn type_return(&mut self, record: &RecordEntry) -> Result<(), Rejection> {
        let is_new = self.node.facts().entry(record.id.as_str()).is_none();
        if is_new {
            self.node.type_entry(record.clone())?;
            self.note(|| format!("a clerk types {}", record.id));
            self.books.awaits_retry = self
                .books
                .entry(record.id.as_str())
                .is_some_and(|entry| entry.is_real);
        }
        self.books.note_reported(record.id.as_str());
        self.application.is_finished = false;
        Ok(())
    }

    fn report_webhook(
        &mut self,
        webhook: &ReportPayment,
        purpose: Option<RefundPurpose>,
    ) -> Result<(), Rejection> {
        self.node.report(webhook.clone(), purpose)?;
        self.note(|| format!("webhook: {} {:?}", webhook.payment, webhook.status));
        // Any later news proves that the payment has succeeded.
        if !matches!(
            webhook.status,
            PaymentStatus::Pending { .. } | PaymentStatus::Failed(_)
        ) {
            let payment = self.provider.payment(webhook.payment.as_str());
            self.books
                .note_reported(payment.map_or(webhook.payment.as_str(), |payment| &payment.id));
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
            PaymentStatus::Reversed(id) => {
                let facts = self.node.facts();
                let mut unrecorded = facts
                    .own_charge()
                    .into_iter()
                    .flat_map(|own| &own.unrecorded);
                // Otherwise a person must first say that it is reversed.
                let still_counts = facts.entry(id.as_str()).is_some_and(|entry| !entry.struck);
                if !still_counts && !unrecorded.any(|news| news.id == id.as_str()) {
                    self.books.note_withdrawn(id.as_str());
                }
                self.books.awaits_retry = false;
            }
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
