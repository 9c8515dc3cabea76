//! Every case in which the judge demands less than its rules say. A sweep prints to how many invoices
//! each one has applied.

/// A fact that was out of billingd's reach, or an amount on which no person acts. None of them excuses
/// too high a charge or refund.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// The field `due_minor` exceeds the truth, while people are shown a question in its place.
    DueInQuestion,
    /// People are shown that a row differs in place of its amount, and the invoice is not listed for
    /// that yet. Most such differences end by themselves, so billingd waits for an hour.
    FirstHour,
    /// Without a `payments` query, a paid row does not show which money it counts. For example, it
    /// has a transfer of 80, and the customer has also paid 80 at the provider.
    HiddenTransfer,
    /// An otherwise ordinary story asks a question, after a job's call may have come later than one for
    /// a lower amount. billingd cannot know which of the two amounts is right.
    HigherCall,
    /// A job's older call for a lower amount has overtaken its newer one, which looks like a discount.
    /// The lower amount counts until the job calls again, and billingd then charges or lists the rest.
    LateCall,
    /// A restore of the database has lost billingd's result, so the row may be another debt under
    /// the same id. `reconcile` must name the invoice.
    LostResult,
    /// A restore of the ledger has lost that a customer got the secret of the invoice's object.
    LostSecret,
    /// billingd moves more of a void row's money than its copy costs, because it does not know the
    /// copy's present price. The excess must then go back from the copy.
    MoveOfFormerPrice,
    /// Nothing has told billingd yet of a change at the provider, so this quiet moment is not judged.
    NotYetTold,
    /// A row has a column for only one payment, which then stands for all the money that has paid it.
    OnePaymentColumn,
    /// A mistake of the operator stands, so this quiet moment is not judged.
    OpenMistake,
    /// The operator answers a second time that a payment is not meant for an invoice. The invoice was
    /// cancelled when the payment came, so the gate finds only now that the payment lists it.
    RepeatedSplit,
    /// The question how much of a payment was meant for an invoice names that invoice's former price.
    /// Its row is void by now, or no worker can read it.
    ShareOfFormerPrice,
    /// A row was paid too much and closed before it was due, so billingd has never had it.
    UnknownRow,
}

impl Exemption {
    pub const ALL: [Self; 14] = [
        Self::DueInQuestion,
        Self::FirstHour,
        Self::HiddenTransfer,
        Self::HigherCall,
        Self::LateCall,
        Self::LostResult,
        Self::LostSecret,
        Self::MoveOfFormerPrice,
        Self::NotYetTold,
        Self::OnePaymentColumn,
        Self::OpenMistake,
        Self::RepeatedSplit,
        Self::ShareOfFormerPrice,
        Self::UnknownRow,
    ];
}

/// Work that billingd has given a person without need. It costs no money, so a drawn story goes on,
/// and the run counts and prints it. A stored story fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Nuisance {
    /// An ordinary story asks a question.
    NeedlessQuestion,
    /// An invoice is listed for a reason that has no cause, or no longer has one.
    OutdatedReason,
}

impl Nuisance {
    pub const ALL: [Self; 2] = [Self::NeedlessQuestion, Self::OutdatedReason];

    /// Begins the line about a nuisance, in the trace and on standard error.
    pub const PREFIX: &str = "nuisance: ";
}
