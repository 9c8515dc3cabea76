//! Names the places at which a rule of the ledger asks for the release in use.

use crate::release::{
    BALANCES, CARRIED_RECORDS, DEBTS, DUE_INVOICES, EVENTS, FAILED_IDS, JOURNAL, LATER_NEWS,
    NEXT_CALLS, ONE_SUM, OUTAGES, OWN_PAYMENTS, PLAIN_SUM, PROVEN_LOOK_UPS, TOTALS,
    UNNAMED_PAYMENTS,
};

/// A step that a later release has added to a rule. The ledger skips it while it replays the log of an
/// earlier one.
#[derive(Clone, Copy)]
pub enum Addition {
    /// A waiter whose client disconnects can return to its place in the queue.
    AbsentWaiters,
    /// A repeated `HeldByOther` names the time that the holder has left now.
    AgedRefusals,
    /// Old invoices and audit records move to the disk.
    Archive,
    /// A command puts an archived invoice back into memory only if it changes it, and the state hash
    /// keeps the digest of each invoice that is archived.
    CarriedRecords,
    /// Any overpayment of the customer stops an invoice whose debt has changed.
    ChangedDebtsWait,
    /// Workers cancel the provider objects that an invoice no longer needs.
    ClosingObjects,
    /// The ledger says how each invoice gets paid, and announces that one needs a person.
    Collection,
    /// A gate cannot open an attempt with the terms of a customer attempt.
    CustomerAttempts,
    /// The card networks' limits count recent declines, and no schedule ends a caller's retries.
    DeclineWindows,
    /// A deferred invoice stays listed while it is held, or asks for its total.
    DeferredQuestions,
    /// An own invoice stores its provider, is paid also if it is overpaid, and counts its failed
    /// debits. The ledger knows which archived invoices may still need a check.
    DueInvoices,
    /// Early news forgets its oldest failure before it refuses anything.
    EarlyFailuresYield,
    /// A return before the first Begin needs a person at once.
    EarlyReturns,
    /// The ledger asks whether two payments of one amount are one payment under two ids.
    EqualPaymentsAsk,
    /// The end of a need has an audit record, and so has every change of an own invoice.
    Events,
    /// The alarms about money in excess have a count of their own.
    ExcessAlarms,
    /// An own invoice keeps the ids of the payments that have failed at once, for the search.
    FailedIds,
    /// A failed refund needs a person.
    FailedRefunds,
    /// After an upgrade has lowered their bound, audit records leave the memory a few at a time.
    GradualAuditArchiving,
    /// Each guess at an own payment's amount is a question, and a person can correct it.
    GuessedAmounts,
    /// A cancellation stores which payments the merchant keeps.
    KeptPayments,
    /// The decline of a withdrawn or pending attempt sets the retry schedule.
    LateDeclines,
    /// A cancelled invoice needs a person if a payment that it has kept goes back.
    LateReturns,
    /// The ledger takes reversals, second ids and news before its invoice, names the cause of each
    /// question about an own payment, and loses no news.
    LaterNews,
    /// After a decline, a job may lower the debt that its request has stated.
    LowerRequests,
    /// An application's invoice that lacks a payment method needs a person before its first attempt.
    MissingMethods,
    /// The ledger stores when it has last got news about a payment, and the first payment since.
    NewsTimes,
    /// The state of an own invoice says when to call again, and whether a person is needed.
    NextCalls,
    /// An own invoice has one sum, and a version's total counts at once.
    OneSum,
    /// A caller with another customer or currency than the payer's never hears "paid".
    OtherPayersRefused,
    /// A fact takes one rule at each entrance. A typed return waits for a retry, dated news obeys
    /// its date, "charged" only records a payment, and a person can undo it.
    OnePath,
    /// An operator can keep each late payment of a cancelled invoice, up to its total.
    OwedAfterCancellation,
    /// An own attempt follows its holders and keeps its key after "not sent", a refused Begin uses
    /// up its request id, and no report that contradicts a payment is dropped.
    OwnPayments,
    /// A refund never changes what an own invoice is owed, and a lower total first lowers what is due.
    PlainSum,
    /// A look-up comes before each permission, must prove itself, and checks each payment. An own
    /// attempt stores its provider.
    ProvenLookUps,
    /// A refused Begin counts as a call, and an invoice whose calls stay refused needs a person.
    RefusedBegins,
    /// The quick correction of a slip counts on the slip's date.
    SlipDates,
    /// Recording a payment also stores the owner of an invoice that an earlier release has created.
    StoredOwners,
    /// The ledger asks whether a payment without an id is one that it knows by its id, and an
    /// attempt can claim the payment that a look-up has given to an earlier one.
    UnnamedPayments,
}

impl Addition {
    /// Returns the first release that has it.
    #[must_use]
    pub const fn release(self) -> u32 {
        match self {
            Self::AbsentWaiters | Self::AgedRefusals => DEBTS,
            Self::Archive => 2,
            Self::CarriedRecords => CARRIED_RECORDS,
            Self::Collection => JOURNAL,
            Self::ClosingObjects | Self::CustomerAttempts => BALANCES,
            Self::DeclineWindows | Self::LowerRequests => JOURNAL,
            Self::GradualAuditArchiving => JOURNAL,
            Self::ExcessAlarms | Self::FailedRefunds | Self::MissingMethods => TOTALS,
            Self::OwedAfterCancellation | Self::SlipDates => TOTALS,
            Self::ChangedDebtsWait | Self::DeferredQuestions => OWN_PAYMENTS,
            Self::LateReturns | Self::OwnPayments => OWN_PAYMENTS,
            Self::KeptPayments | Self::LateDeclines | Self::StoredOwners => DEBTS,
            Self::DueInvoices | Self::NewsTimes => DUE_INVOICES,
            Self::Events => EVENTS,
            Self::FailedIds => FAILED_IDS,
            Self::LaterNews => LATER_NEWS,
            Self::NextCalls => NEXT_CALLS,
            Self::OneSum => ONE_SUM,
            Self::EarlyFailuresYield | Self::EarlyReturns | Self::OnePath => PLAIN_SUM,
            Self::OtherPayersRefused | Self::PlainSum | Self::EqualPaymentsAsk => PLAIN_SUM,
            Self::ProvenLookUps => PROVEN_LOOK_UPS,
            Self::RefusedBegins => OUTAGES,
            Self::GuessedAmounts | Self::UnnamedPayments => UNNAMED_PAYMENTS,
        }
    }
}
