//! The list of acts, and their kinds.

use serde::Deserialize;

/// Declares the enum together with the list of its variants.
macro_rules! acts {
    ($($(#[$doc:meta])* $act:ident,)*) => {
        /// The trace contains the names.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
        pub enum Act { $($(#[$doc])* $act,)* }

        pub const ALL: &[Act] = &[$(Act::$act,)*];
    };
}

acts! {
    /// The customer pays on the shop's own page. The shop books that later.
    PayOnPage,
    PayPartOnPage,
    /// The customer sends a bank transfer. The shop or the operator books it later.
    Transfer,
    TransferPart,
    /// The shop books a transfer of all that is unpaid as "4711", and the operator records it in
    /// billingd as "transfer-4711".
    TransferUnderTwoTexts,
    /// The customer transfers the price although billingd has charged it. The shop books that later,
    /// also on a paid row.
    TransferAfterCharge,
    /// From now on, the customer's payments on the shop's page name no customer of the provider.
    BecomeGuest,
    /// The customer passes 3-D Secure on a declined payment of billingd.
    CompleteChallenge,
    AbandonChallenge,
    /// The customer saves a payment method that works.
    ChangeCard,
    ExpireCard,
    /// The customer reports the card as stolen.
    LoseCard,
    /// The customer removes the card at the provider.
    RemoveCard,
    /// The shop deletes the customer at the provider.
    DeleteCustomer,
    /// The shop bills the customer a second time, after billingd has tried the first invoice.
    BillNextMonth,
    /// The shop raises an unpaid row.
    LateFee,
    /// The shop voids a paid row, and issues it again under a new number.
    Reissue,
    /// The row loses its customer, so no worker can use it.
    SpoilRow,
    /// The customer gets a new id at the provider, with a card that works.
    NewCustomer,
    Void,
    Delete,
    /// The shop lowers the row, or the operator records a credit note.
    Lower,
    /// The shop opens a void row again, or the operator requeues a cancelled invoice.
    Reopen,
    /// The shop refunds the overpayment, or else a whole payment.
    Refund,
    RefundPart,
    /// The shop refunds what a lost dispute has left of a payment.
    RefundDisputed,
    ReturnDebit,
    LoseDispute,
    LosePartDispute,
    WinDispute,
    /// The bank takes back what a refund has left of a payment.
    DisputeRefunded,
    /// The shop wins a dispute that it had lost. It books that later.
    WinLate,
    /// The operator records a transfer at once, also for an invoice of the table.
    MarkPaid,
    Cancel,
    Retry,
    /// The operator holds the invoice until the day after tomorrow.
    Defer,
    LiftDeferral,
    ForceRelease,
    /// The application repeats its charge call, as an old job does with every run.
    CallAgain,
    CallWithOtherAmount,
    /// The application gets a payment form.
    PayNow,
    /// The customer confirms in a form, which may be an old one.
    PayInForm,
    /// The customer presses "try again", and the application skips the wait after the decline.
    TryAgain,
    /// The application or a file names a higher amount under the same id.
    AddFee,
    Discount,
    /// A copy of the application's first correction arrives.
    LateCorrection,
    /// One payment on the shop's page pays both invoices of a customer, and names the other one.
    PayBoth,
    PayBothListed,
    /// The application calls for an invoice of the table.
    CallForRow,
    ReportFromOtherTable,
    /// This and the next acts are mistakes of the operator, who mends each as a chore.
    WrongTransfer,
    WrongMarkPaid,
    WrongAmount,
    WrongCreditNote,
    WrongSplit,
    WrongStrike,
    WrongCancel,
    WrongKeep,
}

impl Act {
    /// Whether an ordinary story may have it. Its money must also be booked at once, and be no
    /// excess, and a void invoice must be unpaid.
    pub fn is_ordinary(self) -> bool {
        use Act::*;
        matches!(
            self,
            PayOnPage
                | PayPartOnPage
                | Transfer
                | TransferPart
                | MarkPaid
                | CompleteChallenge
                | AbandonChallenge
                | ChangeCard
                | ExpireCard
                | LoseCard
                | RemoveCard
                | Retry
                | Defer
                | LiftDeferral
                | Lower
                | Discount
                | Void
                | Cancel
                | Refund
                | RefundPart
        )
    }

    /// Whether it can change an amount due to a part of it.
    pub fn changes_amount(self) -> bool {
        use Act::*;
        matches!(
            self,
            PayPartOnPage
                | TransferPart
                | Lower
                | LosePartDispute
                | DisputeRefunded
                | AddFee
                | Discount
        )
    }

    pub fn changes_only_method(self) -> bool {
        matches!(
            self,
            Act::ChangeCard | Act::ExpireCard | Act::LoseCard | Act::RemoveCard
        )
    }

    /// Whether the application or the operator relies on what billingd shows of the invoice. While
    /// a mistake stands, that is wrong.
    pub fn relies_on_invoice(self) -> bool {
        matches!(
            self,
            Act::ChangeCard
                | Act::NewCustomer
                | Act::BillNextMonth
                | Act::Reissue
                | Act::Reopen
                | Act::MarkPaid
                | Act::TransferUnderTwoTexts
                | Act::Cancel
                | Act::Retry
                | Act::CallAgain
                | Act::CallWithOtherAmount
                | Act::PayNow
                | Act::TryAgain
                | Act::AddFee
                | Act::Discount
                | Act::LateCorrection
                | Act::PayBoth
                | Act::PayBothListed
                | Act::CallForRow
        )
    }
}
