//! Short fixed stories in the shop, for the canaries (runs with one safety rule switched off). The
//! seed is the story's number. The properties are those of `shop`, and each story can also check
//! the status of its last invoice.

use std::time::Duration;

use anyhow::Result;
use billing_client::v1::InvoiceStatus::{self, Cancelled, Failed, Paid, Pending, Review, Waiting};
use billing_client::v1::PersonReason;
use billing_core::AuditEvent;

use self::Step::{
    AcceptSmallFees, Backup, Bill, BillAgain, BillDueIn, BillSilently, BillTooMuch, Charged,
    Chores, Days, Declines, Do, DoToEarlier, Expect, Listed, NewCard, Part, Resume,
    RetryNewMethods, Stall, Stop, TestKey, UseForm, Work,
};
use super::acts::{Act, DOLLAR, OutsideActors, pay_in_form};
use super::methods::{DEBIT, EXPIRED, POOR, STOLEN, VISA};
use super::state::InvoiceStorage::{
    self, Api, ApiWithOwnRetries, Columns, Files, Table, TableAndApi, TableWithPayments, TwoSellers,
};
use super::state::Webhooks::{self, Absent, Prompt};
use super::state::{Shop, VISIT};
use super::worker_setup::SecondWorker;
use crate::machines::webhook_sender::NEEDS_AUTHENTICATION as ASKS;
use crate::machines::worker_name;
use crate::profile::DAY;
use crate::properties::broken;
use crate::world::World;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The shop bills a customer with this payment method. Later steps are about that invoice.
    Bill(&'static str),
    /// The same with a card that works, due in so many days.
    BillDueIn(u32),
    /// A second invoice, of 50, for the same customer.
    BillAgain,
    /// With a card that works. The application makes no call yet.
    BillSilently,
    /// With a card that works, for more than the provider charges.
    BillTooMuch,
    /// billingd has taken this many payments for the invoice.
    Charged(usize),
    /// From now on, a part is this many dollars.
    Part(u64),
    Do(Act),
    /// Like `Do`, with the debt before the newest.
    DoToEarlier(Act),
    /// The workers run for a few seconds.
    Work,
    Days(u32),
    /// The shop books what it has received, and banks decide.
    Chores,
    Backup,
    /// Waits until a worker stalls at this pause point for a second.
    Stall(&'static str),
    /// The worker with this number stands still.
    Stop(u64),
    Resume(u64),
    /// The second worker starts with a test key, even if the ledger is not live yet.
    TestKey,
    Expect(InvoiceStatus),
    /// The invoice needs a person for this reason.
    Listed(PersonReason),
    /// The customer saves a card that works. No application calls.
    NewCard,
    /// The workers restart with a `billing.toml` that accepts a rise of 20.
    AcceptSmallFees,
    /// The workers restart with `--retry-new-method`.
    RetryNewMethods,
    /// The workers have recorded this many declines.
    Declines(usize),
    /// The customer pays in a form, with a card that works.
    UseForm,
}

/// Add new stories at the end: tests/canaries.txt names them by number.
#[rustfmt::skip]
const STORIES: &[(InvoiceStorage, Webhooks, &[Step])] = &[
    // 1. A credit note arrives between the claim and the begin.
    (Files, Absent, &[Bill(VISA), Stall("before_begin"), Do(Act::Lower), Work, Work, Expect(Paid)]),
    // 2. A credit note arrives while the customer can still complete the whole payment.
    (Files, Absent, &[Bill(ASKS), Work, Do(Act::Lower), Work, Expect(Failed)]),
    // 3. So does a transfer.
    (Files, Absent, &[Bill(ASKS), Work, Do(Act::MarkPaid), Work, Expect(Paid)]),
    // 4. The shop refunds a payment.
    (Files, Prompt, &[Bill(VISA), Work, Do(Act::Refund), Work]),
    // 5. The bank takes back a part.
    (Files, Prompt, &[Bill(VISA), Work, Do(Act::LosePartDispute), Chores]),
    // 6. A debit succeeds after the cancellation.
    (Files, Absent, &[Bill(DEBIT), Work, Do(Act::Cancel)]),
    // 7. The table counts a part payment, and cannot say so.
    (Table, Absent, &[
        Bill(POOR), Work, Do(Act::PayPartOnPage), Days(4), Chores, Work, Do(Act::ChangeCard),
    ]),
    // 8. It can say so.
    (TableWithPayments, Absent, &[
        Bill(POOR), Work, Do(Act::PayPartOnPage), Days(4), Chores, Work, Do(Act::ChangeCard),
    ]),
    // 9. A worker with a test key has started before the first live charge.
    (Files, Absent, &[
        BillDueIn(1), BillDueIn(2), TestKey, Work, Stop(2), Days(1), Work, Stop(1), Days(1),
        Resume(2), Work, Work, Resume(1),
    ]),
    // 10. A worker without the source is alone when the row of a declined invoice is voided.
    (Table, Absent, &[
        Bill(POOR), Work, Do(Act::StartWithoutSource), Stop(1), Do(Act::Void), Days(2), Work,
        Resume(1), Work, Expect(Cancelled),
    ]),
    // 11. The customer pays on the shop's page after a decline.
    (Files, Prompt, &[Bill(ASKS), Work, Do(Act::PayOnPage), Days(4), Work, Expect(Paid)]),
    // 12. The shop refunds such a payment before billingd hears of it.
    (Files, Absent, &[
        Bill(ASKS), Work, Do(Act::PayOnPage), Days(4), Do(Act::Refund), Do(Act::Retry), Work,
        Expect(Paid),
    ]),
    // 13. The customer abandons 3-D Secure, and later has another card.
    (Files, Absent, &[
        Bill(ASKS), Work, Do(Act::AbandonChallenge), Days(10), Do(Act::ChangeCard), Do(Act::Retry),
    ]),
    // 14. The customer gets a new id at the provider after a decline.
    (Files, Absent, &[
        Bill(POOR), Work, Do(Act::NewCustomer), Days(1), Work, Days(1), Work, Expect(Paid),
    ]),
    // 15. The shop voids the row of a failed invoice.
    (Table, Absent, &[Bill(ASKS), Work, Do(Act::Void)]),
    // 16. A row is paid after the backup.
    (Table, Prompt, &[
        Bill(POOR), Work, Backup, Do(Act::NewCustomer), Days(1), Work, Days(1), Work,
        Do(Act::RestoreBackup), Expect(Paid),
    ]),
    // 17. An invoice is submitted, paid and refunded after the backup.
    (Files, Absent, &[
        Backup, Bill(VISA), Work, Do(Act::Refund), Do(Act::RestoreBackup), Expect(Paid),
    ]),
    // 18. The customer pays a part on the shop's page, and billingd charges the rest.
    (Files, Prompt, &[
        Bill(POOR), Work, Do(Act::PayPartOnPage), Work, Expect(Pending), Do(Act::NewCustomer),
    ]),
    // 19. The shop voids a row between the worker's last read of it and the charge.
    (Table, Absent, &[Bill(VISA), Stall("checked"), Do(Act::Void), Work, Work, Expect(Review)]),
    // 20. The bank takes back a part, and the shop's statements cannot book that.
    (TableWithPayments, Prompt, &[
        Bill(VISA), Work, Do(Act::LosePartDispute), Chores, Work, Work, Expect(Failed),
    ]),
    // 21. The shop books a part payment, and voids the row before a worker has read it.
    (Table, Absent, &[Bill(ASKS), Work, Do(Act::PayPartOnPage), Days(4), Chores, Do(Act::Void)]),
    // 22. A row fails after the backup.
    (Table, Absent, &[Backup, Bill(ASKS), Work, Work, Do(Act::RestoreBackup), Work, Work, Expect(Failed)]),
    // 23. After the backup, a customer pays a row that is not due yet.
    (TableWithPayments, Absent, &[
        Backup, BillDueIn(30), Do(Act::PayOnPage), Days(5), Do(Act::RestoreBackup), Chores, Work, Work,
        Expect(Paid),
    ]),
    // 24. The row of a failed invoice is voided, and comes back.
    (Table, Absent, &[
        Bill(ASKS), Work, Do(Act::Void), Work, Work, Expect(Cancelled), Do(Act::Reopen), Work, Work,
        Expect(Failed),
    ]),
    // 25. The database goes back to a time before billingd's tables.
    (Table, Absent, &[
        Backup, BillDueIn(1), Work, Do(Act::RestoreDatabase), Days(2), Work, Work, Work, Expect(Paid),
    ]),
    // 26. The database loses a payment, and the shop lowers the row.
    (Table, Absent, &[
        Work, Backup, BillDueIn(1), Days(2), Work, Work, Do(Act::RestoreDatabase), Do(Act::Lower), Work,
        Work, Expect(Review),
    ]),
    // 27. After a part payment, the shop lowers the row between the last read and the charge.
    (TableWithPayments, Prompt, &[
        Bill(ASKS), Work, Do(Act::PayPartOnPage), Days(4), Chores, Work, Work, Do(Act::NewCustomer),
        Do(Act::Retry), Stall("checked"), Do(Act::Lower), Work, Work, Work, Expect(Review),
    ]),
    // 28. The application repeats its call, and then sends another amount.
    (Api, Absent, &[Bill(VISA), Work, Work, Do(Act::CallAgain), Do(Act::CallWithOtherAmount), Work, Work, Expect(Paid)]),
    // 29. It repeats a declined call, and the schedule goes on.
    (Api, Absent, &[Bill(POOR), Work, Work, Do(Act::CallAgain), Work, Work, Declines(1), Days(2), Work, Work, Declines(2)]),
    // 30. It retries by itself.
    (ApiWithOwnRetries, Absent, &[
        Bill(POOR), Work, Work, Days(2), Work, Work, Declines(1), Expect(Failed), Do(Act::ChangeCard),
    ]),
    // 31. It repeats its call after a lost dispute.
    (Api, Prompt, &[
        Bill(VISA), Work, Work, Do(Act::LoseDispute), Chores, Work, Do(Act::CallAgain), Work, Work, Expect(Failed),
    ]),
    // 32. The customer leaves two payment forms.
    (Files, Absent, &[
        Bill(ASKS), Work, Do(Act::PayNow), Work, Expect(Waiting), Days(1), Work, Work, Expect(Failed), Declines(1),
        Do(Act::PayNow), Work, Expect(Waiting), Days(1), Work, Do(Act::MarkPaid), Work, Expect(Paid),
    ]),
    // 33. The customer pays a failed row in a form.
    (Table, Absent, &[Bill(ASKS), Work, Do(Act::PayNow), Work, UseForm, Days(1), Work, Work, Expect(Paid)]),
    // 34. The application adds a fee and then gives a discount. A copy of the fee comes late.
    (Api, Absent, &[
        Bill(POOR), Work, Work, Do(Act::AddFee), Work, Work, Do(Act::Discount), Work, Work,
        Do(Act::LateCorrection), Work, Work, Do(Act::ChangeCard),
    ]),
    // 35. A part is transferred before the first call.
    (Api, Absent, &[BillSilently, Do(Act::TransferPart), Chores, Work, Do(Act::CallAgain), Work, Work, Expect(Paid)]),
    // 36. A restore loses that invoice, and the call is repeated before the transfer.
    (Api, Absent, &[
        Backup, BillSilently, Do(Act::TransferPart), Chores, Work, Do(Act::CallAgain), Work, Work,
        Do(Act::RestoreInHaste), Expect(Paid), Charged(1),
    ]),
    // 37. Another database and the application name the id of a row.
    (TableWithPayments, Absent, &[
        Bill(POOR), Work, Do(Act::ReportFromOtherTable), Do(Act::CallForRow), Work, Do(Act::NewCustomer),
    ]),
    // 38. One payment is for two invoices, and names the first.
    (Api, Prompt, &[
        Bill(POOR), BillAgain, Work, Work, Do(Act::PayBoth), Work, Do(Act::ChangeCard), Work, Work,
        Expect(Review), Do(Act::FollowAdvice), Expect(Paid), Charged(0),
    ]),
    // 39. It lists two rows, no webhook comes, and a restore loses the split.
    (TableWithPayments, Absent, &[
        Bill(POOR), BillAgain, Work, Backup, Do(Act::PayBothListed), Do(Act::ChangeCard), Days(2), Work,
        Do(Act::FollowAdvice), Expect(Paid), Do(Act::RestoreBackup),
    ]),
    // 40. The customer presses "try again" seven times, and the schedule goes on.
    (Api, Absent, &[
        Bill(POOR), Work, Work, Do(Act::TryAgain), Work, Do(Act::TryAgain), Work, Do(Act::TryAgain), Work,
        Do(Act::TryAgain), Work, Do(Act::TryAgain), Work, Do(Act::TryAgain), Work, Do(Act::TryAgain), Work,
        Work, Declines(8), Expect(Pending),
    ]),
    // 41. A credit note arrives while a debit runs, which the bank then refuses for good.
    (Files, Absent, &[
        Bill("pm_usBankAccount_debitNotAuthorized"), Work, Do(Act::Lower), Work, Days(5), Work, Work, Expect(Failed),
    ]),
    // 42. The application names another payer after a decline, and a restore loses that.
    (Api, Absent, &[
        Bill(POOR), Work, Work, Backup, Do(Act::NewCustomer), Work, Work, Expect(Paid), Do(Act::RestoreBackup),
    ]),
    // 43. A restore loses a fee that was charged.
    (Files, Absent, &[
        Bill(POOR), Work, Backup, Do(Act::AddFee), Do(Act::NewCustomer), Days(2), Work, Work, Expect(Paid),
        Do(Act::RestoreBackup), Expect(Paid),
    ]),
    // 44. It loses an invoice of which the customer has paid a part on the shop's page.
    (Api, Absent, &[
        Backup, BillSilently, Do(Act::PayPartOnPage), Days(5), Do(Act::CallAgain), Work, Work, Expect(Paid),
        Do(Act::RestoreBackup), Work, Work, Expect(Paid),
    ]),
    // 45. It loses a row's payment and an application's.
    (TableAndApi, Absent, &[Backup, Bill(VISA), Bill(VISA), Work, Work, Do(Act::RestoreBackup)]),
    // 46. Two sellers share a table.
    (TwoSellers, Absent, &[Backup, Bill(VISA), Bill(VISA), Bill(POOR), Work, Work, Expect(Pending), Do(Act::RestoreBackup)]),
    // 47. A table of version 1 counts a part payment, and the operator says so.
    (Columns, Prompt, &[
        Bill(POOR), Work, Do(Act::PayPartOnPage), Days(4), Chores, Work, Expect(Review), Do(Act::NewCustomer),
        Do(Act::FollowAdvice), Days(2), Work, Work, Expect(Paid),
    ]),
    // 48. A row of 79 takes 50 and 29. Another 29 and 1 arrive, which add up to the stated 80 with
    // the 50.
    (Table, Prompt, &[
        Bill(ASKS), Work, Part(1), Do(Act::Lower), Work, Part(50), Do(Act::PayPartOnPage), Days(5), Chores, Work,
        Do(Act::Transfer), Do(Act::Transfer), Part(1), Do(Act::PayPartOnPage), Chores, Days(5), Work, Work,
        Expect(Review),
    ]),
    // 49. billingd charges the rest after a deposit. The bank takes the deposit back, and a
    // transfer replaces it.
    (TableWithPayments, Prompt, &[
        BillDueIn(9), Do(Act::PayPartOnPage), Days(5), Chores, Do(Act::LoseDispute), Days(5), Work, Work,
        Expect(Paid), Chores, Chores, Work, Work, Expect(Failed), Do(Act::Transfer), Chores, Work, Work, Expect(Paid),
    ]),
    // 50. A restore loses a discount that came while our debit was running.
    (Files, Absent, &[
        Bill(DEBIT), Work, Backup, Do(Act::Discount), Work, Days(5), Work, Work, Do(Act::RestoreBackup), Expect(Review),
    ]),
    // 51. The backup has an open payment form. The lost log has ended it, and charged another
    // payer.
    (Api, Absent, &[
        Bill(ASKS), Work, Work, Do(Act::PayNow), Work, Backup, Days(1), Work, Work, Do(Act::NewCustomer), Work, Work,
        Expect(Paid), Do(Act::RestoreBackup), Work, Work, Expect(Paid),
    ]),
    // 52. A restore loses a running debit of 80, and the row falls to 10 before it succeeds.
    (TableWithPayments, Absent, &[
        Backup, Bill(DEBIT), Work, Do(Act::RestoreBackup), Part(70), Do(Act::TransferPart), Chores, Work, Work,
    ]),
    // 53. The shop books a dispute and the transfer that replaces it before billingd hears of the
    // dispute.
    (TableWithPayments, Absent, &[
        Bill(ASKS), Work, Do(Act::PayOnPage), Days(5), Chores, Do(Act::Reconcile), Work, Work, Part(30),
        Do(Act::LosePartDispute), Chores, Do(Act::MarkPaid), Work, Chores, Work, Work, Expect(Review),
    ]),
    // 54. The customer passes 3-D Secure on a declined payment.
    (Files, Prompt, &[Bill(ASKS), Work, Do(Act::CompleteChallenge), Work, Expect(Paid)]),
    // 55. The operator marks the wrong invoice as paid. After the undo it waits for an hour.
    (Files, Absent, &[
        Bill(POOR), Work, Do(Act::NewCustomer), Do(Act::WrongMarkPaid), Work, Expect(Paid), Days(2), Work, Chores,
        Work, Work, Expect(Pending), Charged(0), Days(1), Work, Days(1), Work, Expect(Paid), Charged(1),
    ]),
    // 56. billingd charges the 50 that a wrong credit note leaves, and after the undo the other 30.
    (Files, Absent, &[
        BillDueIn(1), Work, Part(30), Do(Act::WrongCreditNote), Work, Days(1), Work, Expect(Paid), Chores, Work,
        Days(1), Work, Expect(Paid), Charged(2),
    ]),
    // 57. A transfer of 30 is typed as 60, and corrected after the charge of the rest.
    (Files, Absent, &[
        BillDueIn(1), Work, Part(30), Do(Act::WrongAmount), Work, Days(1), Work, Expect(Paid), Chores, Work,
        Days(1), Work, Expect(Paid), Charged(2),
    ]),
    // 58. The operator strikes the payment of a row.
    (TableWithPayments, Prompt, &[
        Bill(VISA), Work, Do(Act::WrongStrike), Work, Work, Expect(Failed), Chores, Work, Expect(Paid),
        Days(1), Work, Work, Charged(1),
    ]),
    // 59. The operator cancels the wrong invoice of an application. Its schedule goes on.
    (Api, Absent, &[
        Bill(POOR), Work, Work, Do(Act::WrongCancel), Work, Expect(Cancelled), Chores, Work, Expect(Pending),
        Days(2), Work, Work, Declines(2),
    ]),
    // 60. A debit succeeds after the cancellation, and the operator keeps it by mistake.
    (Files, Absent, &[
        Bill(DEBIT), Work, Do(Act::Cancel), Work, Days(5), Work, Work, Expect(Review), Do(Act::WrongKeep), Work,
        Expect(Paid), Chores, Work, Expect(Review),
    ]),
    // 61. The operator gives the transfer of one invoice to the customer's other one.
    (Files, Absent, &[
        Bill(POOR), BillAgain, Work, Do(Act::MarkPaid), Work, Expect(Paid), Do(Act::WrongSplit), Work,
        Expect(Failed), Chores, Work, Expect(Paid),
    ]),
    // 62. The shop makes a gift while a wrong transfer overpays the invoice. After the undo billingd
    // asks what the refund was for.
    (Files, Prompt, &[
        Bill(VISA), Work, Part(30), Do(Act::WrongTransfer), Work, Days(1), Do(Act::RefundPart), Work, Expect(Paid),
        Chores, Work, Expect(Review), Do(Act::FollowAdvice), Expect(Paid), Charged(1),
    ]),
    // 63. The customer pays twice, and disputes a payment. No refund is advised until the bank decides.
    (Files, Prompt, &[
        Bill(ASKS), Work, Do(Act::Transfer), Do(Act::CompleteChallenge), Work, Chores, Work, Do(Act::WinDispute), Work,
        Do(Act::FollowAdvice), Expect(Review), Chores, Work, Do(Act::FollowAdvice), Expect(Paid),
    ]),
    // 64. The backup has a wrong transfer on a row, and a restore loses its undo.
    (TableWithPayments, Absent, &[
        Bill(POOR), Work, Do(Act::WrongTransfer), Work, Backup, Chores, Work, Do(Act::RestoreBackup),
        Do(Act::NewCustomer), Days(2), Work, Days(2), Work, Work, Expect(Paid), Charged(1),
    ]),
    // 65. The operator marks a row as paid, and a worker books that before the undo.
    (TableWithPayments, Absent, &[
        Bill(POOR), Work, Do(Act::WrongMarkPaid), Work, Work, Expect(Paid), Chores, Work, Work, Expect(Pending),
        Do(Act::NewCustomer), Days(2), Work, Days(2), Work, Work, Expect(Paid), Charged(1),
    ]),
    // 66. A transfer of 40 is typed as 80, and a worker books that before the correction.
    (TableWithPayments, Absent, &[
        Bill(POOR), Work, Part(40), Do(Act::WrongAmount), Work, Work, Chores, Work, Work, Do(Act::NewCustomer),
    ]),
    // 67. The card expires before the due date. The operator asks for another one.
    (Table, Absent, &[BillDueIn(1), Do(Act::ExpireCard), Days(2), Work, Work, Listed(PersonReason::Failed)]),
    // 68. The row of a failed invoice gets a new card, which pays without an operator.
    (Table, Absent, &[RetryNewMethods, Bill(EXPIRED), Work, Expect(Failed), Days(3), NewCard]),
    // 69. So does the payers file, after a theft.
    (Files, Absent, &[RetryNewMethods, Bill(STOLEN), Work, Expect(Failed), Days(3), NewCard]),
    // 70. The customer removes the card.
    (Files, Absent, &[BillDueIn(1), Do(Act::RemoveCard), Days(2), Work, Listed(PersonReason::NoMethod)]),
    // 71. The shop deletes the customer.
    (Table, Absent, &[
        BillDueIn(1), Do(Act::DeleteCustomer), Days(2), Work, Work, Listed(PersonReason::UnknownCustomer),
    ]),
    // 72. The next invoice is due after a lost dispute.
    (Files, Absent, &[
        Bill(VISA), Work, Do(Act::LoseDispute), Chores, Do(Act::BillAgain), Work, Work,
        Listed(PersonReason::MethodBlocked),
    ]),
    // 73. It is due after the bank has called the card stolen.
    (Table, Absent, &[Bill(STOLEN), Work, Do(Act::BillAgain), Work, Work, Listed(PersonReason::MethodBlocked)]),
    // 74. A declined row gets a late fee.
    (TableWithPayments, Absent, &[Bill(POOR), Work, Part(5), Do(Act::LateFee), NewCard, Work]),
    // 75. A paid row is voided, and issued again.
    (TableWithPayments, Absent, &[Bill(VISA), Work, Work, Do(Act::Reissue), Work, Work, Charged(0)]),
    // 76. The workers are stopped when an invoice falls due.
    (Files, Absent, &[BillDueIn(1), Work, Do(Act::StopWorker)]),
    // 77. They are stopped while a debit runs, which then fails.
    (Files, Prompt, &[Bill("pm_usBankAccount_insufficientFunds"), Work, Expect(Waiting), Do(Act::StopWorker)]),
    // 78. The worker of one seller is stopped.
    (TwoSellers, Absent, &[Bill(POOR), Bill(POOR), Work, Do(Act::StopWorker), Chores, NewCard]),
    // 79. A job does not call again after a decline.
    (ApiWithOwnRetries, Absent, &[Bill(POOR), Work, Work, Days(8), Work, Listed(PersonReason::ApplicationSilent)]),
    // 80. A late fee comes between the worker's last read of the row and the charge.
    (TableWithPayments, Absent, &[Bill(VISA), Stall("checked"), Part(5), Do(Act::LateFee), Work, Work]),
    // 81. `billing.toml` accepts a late fee, and a new card pays it without an operator.
    (Columns, Absent, &[
        AcceptSmallFees, Bill(POOR), Work, Part(5), Do(Act::LateFee), NewCard, Work, Days(2), Work, Work,
        Expect(Paid),
    ]),
    // 82. It does not accept the rise after a deposit that the bank has taken back.
    (TableWithPayments, Absent, &[
        AcceptSmallFees, BillDueIn(9), Part(10), Do(Act::PayPartOnPage), Days(5), Chores, Do(Act::ExpireCard),
        Days(5), Work, Work, Do(Act::LoseDispute), Chores, Chores, Work,
    ]),
    // 83. The shop reissues a paid row, and then voids the copy too.
    (Table, Absent, &[Bill(VISA), Work, Work, Do(Act::Reissue), Work, Work, Do(Act::Void)]),
    // 84. It keeps the deposit of a void row, and bills the customer again.
    (TableWithPayments, Prompt, &[
        Bill(POOR), Work, Do(Act::PayPartOnPage), Days(5), Chores, Work, Do(Act::Void), Work, Do(Act::BillAgain),
        Work, Work, Listed(PersonReason::Question),
    ]),
    // 85. A restore loses the answer that has moved the money to the copy.
    (TableWithPayments, Absent, &[
        Bill(VISA), Work, Work, Backup, Do(Act::Reissue), Work, Work, Do(Act::FollowAdvice), Expect(Paid),
        Do(Act::RestoreBackup), Work, Work, Charged(0),
    ]),
    // 86. A restore loses the transfer that has paid a declined invoice, and the operator forgets
    // it.
    (Files, Absent, &[
        Bill(POOR), Work, Backup, Do(Act::MarkPaid), Work, Work, Expect(Paid), NewCard, Do(Act::RestoreInHaste),
        Expect(Paid), Charged(0),
    ]),
    // 87. It loses an application's declined invoice and its cancellation, and the call is
    // repeated.
    (Api, Absent, &[
        Backup, Bill(POOR), Work, Work, Do(Act::Cancel), Work, Work, NewCard, Do(Act::RestoreInHaste),
        Expect(Cancelled), Charged(0),
    ]),
    // 88. It loses a row that has got a late fee while our debit was running.
    (TableWithPayments, Absent, &[
        Backup, Bill(DEBIT), Work, Part(40), Do(Act::LateFee), Work, Days(5), Work, Work, Do(Act::RestoreBackup),
        Expect(Review), Do(Act::FollowAdvice), Work, Days(5), Work, Work, Expect(Paid), Charged(2),
    ]),
    // 89. A row fails after the backup without a PaymentIntent.
    (Table, Absent, &[
        Backup, BillTooMuch, Work, Work, Expect(Failed), Do(Act::RestoreBackup), Work, Work, Expect(Failed),
        Do(Act::Void),
    ]),
    // 90. The operator strikes the payment of a void row by mistake, while its copy is due.
    (TableWithPayments, Absent, &[
        Bill(VISA), Work, Work, Do(Act::Reissue), DoToEarlier(Act::WrongStrike), Work, Work, Expect(Pending),
        Charged(0),
    ]),
    // 91. A restore of the database takes back a discount that followed a lost dispute.
    (Columns, Prompt, &[
        Bill(VISA), Work, Work, Backup, Do(Act::LoseDispute), Chores, Work, Work, Expect(Failed), Part(40),
        Do(Act::Lower), Work, Do(Act::RestoreDatabase), Work, Work, Expect(Review),
    ]),
    // 92. Restores of the ledger and of the database leave no proof that the payment is the row's.
    (TwoSellers, Prompt, &[
        Backup, Bill(VISA), Bill(VISA), Work, Work, Do(Act::RestoreDatabase), Do(Act::RestoreBackup), Work,
        Expect(Waiting), Do(Act::FollowAdvice), Expect(Paid), Charged(1),
    ]),
    // 93. The gate cancels an object that the ledger has refused. That is no sign of a lost change.
    (Table, Absent, &[
        Bill(VISA), Stall("after_begin"), Part(8), Do(Act::WrongAmount), Work, Chores, Work, Expect(Review), Backup,
        Do(Act::RestoreBackup), Work,
    ]),
    // 94. The wrong strike of a void row's payment comes while the copy waits for the answer.
    (TableWithPayments, Absent, &[
        Bill(VISA), Work, Work, Do(Act::Reissue), Work, Work, Expect(Review), DoToEarlier(Act::WrongStrike), Work,
        Expect(Failed), Charged(0),
    ]),
];

/// The seeds from 1 to this number play each story once.
pub const STORY_COUNT: u64 = STORIES.len() as u64;

/// Runs the story whose number is the seed. Seed 1 is the first story, and the numbers wrap around.
/// Then ends the run as `shop` does. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let number = usize::try_from(world.seed.wrapping_sub(1) % STORY_COUNT)?;
    let (keeping, webhooks, steps) = STORIES[number];
    let mut shop = Shop::open(world, keeping, webhooks)?;
    let mut people = OutsideActors::default();
    for step in steps {
        shop.world.note(format_args!("story: {step:?}"));
        take(&mut shop, &mut people, *step)?;
    }
    shop.start_second_worker(SecondWorker::LikeTheFirst)?;
    people.close(shop)
}

fn take(shop: &mut Shop, people: &mut OutsideActors, step: Step) -> Result<()> {
    let debt = shop.debts.len().saturating_sub(1);
    let failed = |shop: &Shop, what| broken("story_holds", Some(&shop.debts[debt].id), what);
    let mut bill = |method, dollars: u64, days: u32, sibling| {
        let debt = shop.bill(method, dollars * DOLLAR, days * DAY, sibling)?;
        shop.state(debt)
    };
    match step {
        Bill(method) => bill(method, 80, 0, None)?,
        BillDueIn(days) => bill(VISA, 80, days, None)?,
        BillAgain => bill(VISA, 50, 0, Some(debt))?,
        BillSilently => drop(shop.bill(VISA, 80 * DOLLAR, Duration::ZERO, None)?),
        BillTooMuch => bill(VISA, 2_000_000, 0, None)?,
        Charged(wanted) => {
            let payments = shop.payments.of(&shop.debts[debt].id);
            let found = payments
                .filter(|payment| payment.ours && payment.has_succeeded())
                .count();
            if found != wanted {
                return Err(failed(shop, format!("it was charged {found} times")));
            }
        }
        Do(act) if people.act(shop, act, debt)? => {}
        DoToEarlier(act) if people.act(shop, act, debt - 1)? => {}
        Do(act) | DoToEarlier(act) => return Err(failed(shop, format!("{act:?} is impossible"))),
        Part(dollars) => shop.part = Some(dollars * DOLLAR),
        Work => shop.run_for(VISIT)?,
        Days(days) => shop.skip(days * DAY, true)?,
        Chores => {
            shop.read_books()?;
            people.do_chores(shop, true)?;
        }
        Backup => {
            people.back_up(shop)?;
            shop.run_for(Duration::from_millis(500))?;
        }
        Stall(point) => {
            let pauses: Vec<_> = shop
                .world
                .workers
                .values()
                .map(|worker| worker.machine.pauses.clone())
                .collect();
            (pauses.iter()).for_each(|pause| pause.stall_at(point, Duration::from_secs(1)));
            shop.wait_until("a worker stalls", |_| {
                pauses.iter().any(|pause| !pause.is_set(point))
            })?;
            pauses.iter().for_each(|pause| pause.forget());
        }
        Stop(worker) => shop.world.stop_machine(&worker_name(worker), false),
        Resume(worker) => shop.world.resume_machine(&worker_name(worker)),
        TestKey => shop.start_second_worker(SecondWorker::WithTestKey)?,
        UseForm => pay_in_form(shop, debt, VISA)
            .ok_or_else(|| failed(shop, "it has no form".to_owned()))??,
        Declines(wanted) => {
            let found = shop
                .world
                .records()
                .iter()
                .map(|seen| &seen.record.what)
                .filter(|event| matches!(event, AuditEvent::NotCharged { counted: true, .. }))
                .count();
            if found != wanted {
                return Err(failed(
                    shop,
                    format!("it was declined {found} times, not {wanted}"),
                ));
            }
        }
        NewCard => shop.replace_method(debt, VISA)?,
        AcceptSmallFees => shop.accept_small_fees()?,
        RetryNewMethods => shop.retry_new_methods()?,
        Listed(wanted) => {
            let invoice = shop.read_invoices()?.swap_remove(debt);
            let reason = invoice.and_then(|invoice| invoice.person_reason());
            if reason != Some(wanted) {
                let what = format!("it is listed for {reason:?}, not {wanted:?}");
                return Err(failed(shop, what));
            }
        }
        Expect(status) => {
            let in_ledger = shop
                .read_invoices()?
                .swap_remove(debt)
                .and_then(|state| state.invoice)
                .map(|invoice| invoice.status());
            if in_ledger != Some(status) {
                return Err(failed(shop, format!("it is {in_ledger:?}, not {status:?}")));
            }
        }
    }
    Ok(())
}
