//! What the customer truly owes. The oracle sees every event at the moment when it happens, so it
//! needs no dates, no undo and no questions. It must use nothing of `billing_core`.

/// A story has one event a day. The day is also the id of the payment, refund or dispute.
pub type Day = usize;

/// The invoice whose payments can be split.
pub const FIRST: usize = 0;
/// The invoice that gets the shares. Both have the same customer.
pub const SECOND: usize = 1;

/// Something that happens in the world. Amounts are in minor units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Debt {
        invoice: usize,
        amount: i64,
    },
    DebtCorrected {
        invoice: usize,
        amount: i64,
    },
    CreditNote {
        invoice: usize,
        amount: i64,
    },
    /// A worker begins to charge all that is due. A later [`Channel::Attempt`] brings the money.
    AttemptBegun {
        invoice: usize,
        amount: i64,
    },
    /// A worker tries to charge all that is due, and the bank declines.
    Declined {
        invoice: usize,
        amount: i64,
        is_final: bool,
    },
    Paid {
        invoice: usize,
        amount: i64,
        channel: Channel,
    },
    Refunded {
        payment: Day,
        amount: i64,
    },
    RefundFailed {
        refund: Day,
    },
    DisputeOpened {
        payment: Day,
        amount: i64,
    },
    DisputeLost {
        dispute: Day,
    },
    /// Also after it was lost.
    DisputeWon {
        dispute: Day,
    },
    Cancelled {
        invoice: usize,
    },
    /// The merchant wants the whole debt again, after a cancellation.
    Requeued {
        invoice: usize,
    },
    /// The merchant keeps the overpayment.
    Kept {
        payment: Day,
    },
    /// This much of a payment on [`FIRST`] is for [`SECOND`].
    Split {
        payment: Day,
        amount: i64,
    },
}

/// How money comes in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    Attempt,
    OtherProgram,
    Transfer,
    /// A transfer of all that is due, which an operator records without its amount.
    MarkedPaid,
}

impl Channel {
    /// Whether the provider reports the payment, its refunds and its disputes.
    pub fn is_at_provider(self) -> bool {
        matches!(self, Self::Attempt | Self::OtherProgram)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Payment {
    pub day: Day,
    pub invoice: usize,
    pub amount: i64,
    pub channel: Channel,
    /// The day of the split, and the amount that is for [`SECOND`].
    pub share: Option<(Day, i64)>,
}

impl Payment {
    pub fn shared(&self) -> i64 {
        self.share.map_or(0, |(_, amount)| amount)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Refund {
    pub day: Day,
    pub payment: Day,
    pub amount: i64,
    /// The part that has returned no overpayment. The merchant never asks for it.
    pub gift: i64,
    pub has_failed: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Dispute {
    pub day: Day,
    pub payment: Day,
    pub amount: i64,
    pub state: DisputeState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisputeState {
    Open,
    Lost,
    Won,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Invoice {
    /// None: the invoice is still to come.
    pub debt: Option<i64>,
    pub credited: i64,
    /// The payment whose overpayment the merchant keeps, with that amount. The next decision about
    /// the debt ends this, and it rests while the bank has the whole payment.
    pub kept: Option<(Day, i64)>,
    pub cancelled_on: Option<Day>,
    /// The amount of the attempt that is running.
    pub charging: Option<i64>,
}

impl Invoice {
    /// Returns the debt less its credit notes.
    pub fn price(&self) -> i64 {
        self.debt.unwrap_or(0) - self.credited
    }
}

/// The true state of the merchant's books.
#[derive(Clone, Debug, Default)]
pub struct Oracle {
    pub today: Day,
    pub invoices: [Invoice; 2],
    pub payments: Vec<Payment>,
    pub refunds: Vec<Refund>,
    pub disputes: Vec<Dispute>,
}

impl Oracle {
    /// Lets today's event happen, and begins the next day.
    pub fn apply(&mut self, event: Event) {
        let day = self.today;
        match event {
            Event::Debt { invoice, amount } | Event::DebtCorrected { invoice, amount } => {
                self.invoices[invoice].debt = Some(amount);
                self.invoices[invoice].kept = None;
            }
            Event::CreditNote { invoice, amount } => self.invoices[invoice].credited += amount,
            Event::AttemptBegun { invoice, amount } => {
                self.invoices[invoice].charging = Some(amount);
            }
            Event::Declined { .. } => {}
            Event::Paid {
                invoice,
                amount,
                channel,
            } => {
                if channel == Channel::Attempt {
                    self.invoices[invoice].charging = None;
                }
                self.payments.push(Payment {
                    day,
                    invoice,
                    amount,
                    channel,
                    share: None,
                });
            }
            Event::Refunded { payment, amount } => {
                let overpaid = self.overpaid(self.payment(payment).invoice);
                let gift = (amount - overpaid).max(0);
                self.refunds.push(Refund {
                    day,
                    payment,
                    amount,
                    gift,
                    has_failed: false,
                });
            }
            Event::RefundFailed { refund } => {
                let failed = self.refunds.iter_mut().find(|made| made.day == refund);
                failed.expect("an earlier refund").has_failed = true;
            }
            Event::DisputeOpened { payment, amount } => {
                let state = DisputeState::Open;
                self.disputes.push(Dispute {
                    day,
                    payment,
                    amount,
                    state,
                });
            }
            Event::DisputeLost { dispute } => self.decide(dispute, DisputeState::Lost),
            Event::DisputeWon { dispute } => self.decide(dispute, DisputeState::Won),
            Event::Cancelled { invoice } => {
                self.invoices[invoice].cancelled_on = Some(day);
                self.invoices[invoice].kept = None;
            }
            Event::Requeued { invoice } => self.invoices[invoice].cancelled_on = None,
            Event::Kept { payment } => {
                let invoice = self.payment(payment).invoice;
                let amount = self.kept(invoice) + self.overpaid(invoice);
                self.invoices[invoice].kept = Some((payment, amount));
            }
            Event::Split { payment, amount } => {
                let split = self.payments.iter_mut().find(|made| made.day == payment);
                split.expect("an earlier payment").share = Some((day, amount));
            }
        }
        self.today += 1;
    }

    fn decide(&mut self, day: Day, state: DisputeState) {
        let dispute = self.disputes.iter_mut().find(|dispute| dispute.day == day);
        dispute.expect("an earlier dispute").state = state;
    }

    pub fn payment(&self, day: Day) -> &Payment {
        let payment = self.payments.iter().find(|payment| payment.day == day);
        payment.expect("an earlier payment")
    }

    pub fn refund(&self, day: Day) -> &Refund {
        let refund = self.refunds.iter().find(|refund| refund.day == day);
        refund.expect("an earlier refund")
    }

    pub fn dispute(&self, day: Day) -> &Dispute {
        let dispute = self.disputes.iter().find(|dispute| dispute.day == day);
        dispute.expect("an earlier dispute")
    }

    /// Returns what the bank has taken back of a payment.
    pub fn lost(&self, payment: Day) -> i64 {
        self.disputes
            .iter()
            .filter(|dispute| dispute.payment == payment && dispute.state == DisputeState::Lost)
            .map(|dispute| dispute.amount)
            .sum()
    }

    /// Returns what the merchant has given back of a payment.
    pub fn refunded(&self, payment: Day) -> i64 {
        self.refunds
            .iter()
            .filter(|refund| refund.payment == payment && !refund.has_failed)
            .map(|refund| refund.amount)
            .sum()
    }

    /// Returns the money that came for an invoice before a day, less what the bank has taken back
    /// until today. Of a split payment, the bank takes the share last.
    fn received(&self, invoice: usize, before: Day) -> i64 {
        let mut sum = 0;
        for payment in &self.payments {
            let left = payment.amount - self.lost(payment.day);
            let share = payment.shared().min(left);
            if payment.invoice == invoice && payment.day < before {
                sum += left - share;
            }
            if invoice == SECOND && payment.share.is_some_and(|(day, _)| day < before) {
                sum += share;
            }
        }
        sum
    }

    fn refunds_of(&self, invoice: usize) -> impl Iterator<Item = &Refund> {
        self.refunds.iter().filter(move |refund| {
            !refund.has_failed && self.payment(refund.payment).invoice == invoice
        })
    }

    /// Returns the money that the merchant holds for an invoice. It is negative if the bank has
    /// taken back a payment that was refunded too.
    pub fn held(&self, invoice: usize) -> i64 {
        let refunded: i64 = self.refunds_of(invoice).map(|refund| refund.amount).sum();
        self.received(invoice, Day::MAX) - refunded
    }

    pub fn gifts(&self, invoice: usize) -> i64 {
        self.refunds_of(invoice).map(|refund| refund.gift).sum()
    }

    fn kept(&self, invoice: usize) -> i64 {
        match self.invoices[invoice].kept {
            Some((payment, amount)) if self.lost(payment) < self.payment(payment).amount => amount,
            _ => 0,
        }
    }

    /// Returns what the customer must still pay.
    pub fn due(&self, invoice: usize) -> i64 {
        let terms = self.invoices[invoice];
        if terms.debt.is_none() || terms.cancelled_on.is_some() {
            return 0;
        }
        (terms.price() - self.gifts(invoice) - self.held(invoice)).max(0)
    }

    /// Returns what the merchant holds and may not keep. An earlier gift counts as given back.
    pub fn overpaid(&self, invoice: usize) -> i64 {
        let terms = self.invoices[invoice];
        if terms.debt.is_none() {
            return 0;
        }
        let mut may_keep = terms.price() + self.kept(invoice);
        if let Some(day) = terms.cancelled_on {
            let returned: i64 = self
                .refunds_of(invoice)
                .filter(|refund| refund.day < day)
                .map(|refund| refund.amount - refund.gift)
                .sum();
            may_keep = may_keep.min(self.received(invoice, day) - returned).max(0);
        }
        (self.held(invoice) - may_keep).max(0)
    }

    /// Whether the bank has yet to decide about a payment of the invoice, or about its share.
    pub fn has_open_dispute(&self, invoice: usize) -> bool {
        self.disputes.iter().any(|dispute| {
            let payment = self.payment(dispute.payment);
            let pays_invoice =
                payment.invoice == invoice || (invoice == SECOND && payment.share.is_some());
            dispute.state == DisputeState::Open && pays_invoice
        })
    }

    /// Returns what the merchant should refund now.
    pub fn to_refund(&self, invoice: usize) -> i64 {
        if self.has_open_dispute(invoice) {
            return 0;
        }
        self.overpaid(invoice)
    }
}
