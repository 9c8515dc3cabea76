//! The words with which exports say whether a row is owed. All are in lower case, without accents,
//! spaces and punctuation.

/// Statuses and transaction types of rows to charge, without their digits: `Overdue 5 days`.
pub const OWED: &str = "open unpaid notpaid outstanding due notdue notdueyet duetoday duetomorrow \
    dueindays overdue overdueday overduedays pastdue sent unsent notsent viewed issued approved \
    authorised posted paymentdue awaitingpayment pending failed invoice salesinvoice accrec \
    offen unbezahlt fallig faellig uberfallig ueberfaellig gemahnt versendet rechnung";
/// Those of `OWED` that contradict a payment in full. `sent` does not.
pub const UNPAID: &str = "open unpaid notpaid offen unbezahlt";
/// Statuses of invoices that the customer does not owe.
pub const SETTLED: &str = "paid deposited closed void voided cancelled canceled refunded draft \
    paidinfull fullypaid autopaid settled uncollectible deleted writtenoff reversed cancel inpayment \
    bezahlt ausgeglichen storniert entwurf";
pub const PARTLY_PAID: &str =
    "partial partiallypaid overduepartiallypaid partlypaid teilbezahlt teilweisebezahlt";
/// Types of rows that may reduce an invoice with the same number.
pub const CREDITS: &str =
    "payment creditmemo creditnote salescreditnote refund zahlung gutschrift storno";
/// Types of rows that have nothing to do with an invoice with the same number.
pub const OTHER_DOCUMENTS: &str = "salesreceipt estimate quote accpay angebot";
/// Words after "paid" in a note about a payment. "Paid search" is none.
pub const AFTER_PAID: &str = "by on in via with late early cash am per mit durch bar";
pub const YES: &str = "yes y true t x ja j wahr";
pub const NO: &str = "no n false f nein falsch";
/// What databases and scripts write for an empty cell.
pub const NOTHING: &str = "null none nil na nan nat";
