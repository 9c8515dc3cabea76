//! What really happened to the money, and which of it billingd was told. The properties are judged
//! from this alone, so it knows no rule of the ledger.
//!
//! An *object* is a PaymentIntent, and `at` is the index of a payment. A method that returns `None`
//! stands for a step that is not possible.

/// The amount of the invoice. Every other amount is one or two units.
pub const AMOUNT: u8 = 2;
pub const OBJECTS: usize = 3;
/// The index of the one payment that the customer makes another way.
pub const OUTSIDE: usize = OBJECTS;

/// The state of a payment at the provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Money {
    #[default]
    Absent,
    Payable,
    /// A debit that takes days. It cannot be cancelled, and may fail.
    Moving,
    Paid,
    Cancelled,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Payment {
    pub money: Money,
    pub amount: u8,
    pub reported: bool,
    refunded: u8,
    pub refund_reported: bool,
    /// The part of the refund that gave back an overpayment. The rest is a goodwill refund.
    returned: u8,
    taken_back: u8,
    dispute_reported: bool,
    /// An operator has voided the payment, so it no longer counts.
    pub struck: bool,
}

impl Payment {
    /// The amount less a reported dispute, or 0 if the payment is struck. A refund does not lower
    /// it.
    fn net_amount(&self) -> u8 {
        match (self.struck, self.dispute_reported) {
            (true, _) => 0,
            (false, true) => self.amount - self.taken_back,
            (false, false) => self.amount,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub payments: [Payment; OUTSIDE + 1],
    /// The invoice less its credit notes.
    pub debt: u8,
    /// The merchant has cancelled the invoice, and keeps this much.
    pub kept: Option<u8>,
}

impl World {
    pub fn new() -> Self {
        Self {
            payments: Default::default(),
            debt: AMOUNT,
            kept: None,
        }
    }

    fn owed(&self) -> u8 {
        self.kept.unwrap_or(self.debt)
    }

    fn reported(&self) -> u8 {
        self.payments
            .iter()
            .filter(|payment| payment.reported)
            .map(Payment::net_amount)
            .sum()
    }

    /// What has paid the debt.
    fn covered(&self) -> u8 {
        let counted = self.payments.iter().filter(|payment| !payment.struck);
        self.reported() - counted.map(|payment| payment.returned).sum::<u8>()
    }

    /// Counts reported refunds as the return of an overpayment, as far as the customer has paid too
    /// much. Only the rest is a goodwill refund.
    pub fn explain_refund(&mut self) {
        let too_much = self.covered().saturating_sub(self.owed());
        for payment in self
            .payments
            .iter_mut()
            .filter(|payment| payment.refund_reported && !payment.struck)
        {
            payment.returned = payment.refunded.min(payment.returned + too_much);
        }
    }

    /// The most that billingd may charge now through the object `through`: the debt less the
    /// reported payments, and less the unreported ones that have begun through its other objects.
    /// Zero if the invoice is cancelled.
    pub fn chargeable(&self, through: Option<usize>) -> u8 {
        let unreported = (0..OBJECTS)
            .filter(|at| Some(*at) != through)
            .map(|at| self.payments[at])
            .filter(|own| matches!(own.money, Money::Moving | Money::Paid) && !own.reported)
            .map(|own| own.amount);
        match self.kept {
            Some(_) => 0,
            None => self
                .debt
                .saturating_sub(self.covered() + unreported.sum::<u8>()),
        }
    }

    /// Whether the reported payments cover the amount owed.
    pub fn is_covered(&self) -> bool {
        self.covered() >= self.owed()
    }

    /// The overpayment that the customer must still get back. Only reported payments, disputes and
    /// refunds count.
    pub fn excess(&self) -> u8 {
        let refunded: u8 = self
            .payments
            .iter()
            .filter(|payment| payment.refund_reported && !payment.struck)
            .map(|payment| payment.refunded)
            .sum();
        self.reported().saturating_sub(self.owed() + refunded)
    }

    /// Cancels the invoice. The merchant keeps the amount paid, up to the debt.
    pub fn cancel(&mut self) {
        self.kept = Some(self.covered().min(self.debt));
    }

    /// Lets the customer pay `amount` outside billingd, at most once in a search.
    pub fn pay_outside(&mut self, amount: u8) -> Option<()> {
        let payment = &mut self.payments[OUTSIDE];
        (payment.money == Money::Absent).then_some(())?;
        payment.money = Money::Paid;
        payment.amount = amount;
        Some(())
    }

    /// The payment, if this much of it can go back to the customer.
    fn returnable(&mut self, at: usize, amount: u8) -> Option<&mut Payment> {
        let payment = &mut self.payments[at];
        let left = payment.amount - payment.refunded - payment.taken_back;
        (payment.money == Money::Paid && amount <= left).then_some(payment)
    }

    /// Refunds `amount` of a payment, at most once in a search. The payment must have succeeded,
    /// and have that much left.
    pub fn refund(&mut self, at: usize, amount: u8) -> Option<()> {
        let first = self.payments.iter().all(|payment| payment.refunded == 0);
        self.returnable(at, amount).filter(|_| first)?.refunded = amount;
        Some(())
    }

    /// Lets the bank take back `amount` of a payment, as a lost dispute or a returned debit, at
    /// most once in a search.
    pub fn take_back(&mut self, at: usize, amount: u8) -> Option<()> {
        let first = self.payments.iter().all(|payment| payment.taken_back == 0);
        self.returnable(at, amount).filter(|_| first)?.taken_back = amount;
        Some(())
    }

    /// Marks a payment's refund as reported to billingd, and returns its amount. It is reported
    /// after its payment, any number of times.
    pub fn report_refund(&mut self, at: usize) -> Option<u8> {
        let payment = &mut self.payments[at];
        payment.refund_reported = true;
        (payment.reported && payment.refunded > 0).then_some(payment.refunded)
    }

    /// Marks a payment's dispute as reported to billingd, and returns its amount. It is reported
    /// after its payment, any number of times.
    pub fn report_dispute(&mut self, at: usize) -> Option<u8> {
        let payment = &mut self.payments[at];
        payment.dispute_reported = true;
        (payment.reported && payment.taken_back > 0).then_some(payment.taken_back)
    }

    /// Voids ("strikes") a reported payment. An operator does so only if all of it has gone back to
    /// the customer.
    pub fn strike(&mut self, at: usize) -> Option<()> {
        let payment = &mut self.payments[at];
        payment.struck = true;
        (payment.reported && payment.refunded + payment.taken_back == payment.amount).then_some(())
    }
}
