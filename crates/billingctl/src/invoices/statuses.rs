//! The words with which exports say whether a row is owed. All are in lower case, without accents,
//! spaces and punctuation.

use billing_sheets::is_one_of;

/// Statuses and transaction types of rows to charge, without their digits: `Overdue 5 days`.
pub const OWED: &str = "open unpaid notpaid outstanding due notdue notdueyet duetoday duetomorrow \
    dueindays overdue overdueday overduedays pastdue sent unsent notsent viewed issued approved \
    authorised posted paymentdue awaitingpayment pending failed invoice salesinvoice accrec \
    pendingpayment paymentpending wcpending wcfailed late overdueon dueon saved \
    offen unbezahlt fallig faellig uberfallig ueberfaellig gemahnt versendet rechnung \
    zahlungausstehend";
/// Those of `OWED` that contradict a payment in full. `sent` does not.
pub const UNPAID: &str = "open unpaid notpaid offen unbezahlt";
/// Statuses of invoices that the customer does not owe.
pub const SETTLED: &str = "paid deposited closed void voided cancelled canceled refunded draft \
    paidinfull fullypaid autopaid settled uncollectible deleted writtenoff reversed cancel inpayment \
    markedaspaid markedasrefunded wccancelled wcrefunded bezahlt ausgeglichen storniert entwurf";
/// Statuses that mean "paid" in a shop, and only "delivered" in other programs.
pub const MAYBE_PAID: &str = "completed complete processing wccompleted wcprocessing succeeded \
    success captured abgeschlossen fertiggestellt inbearbeitung";
/// Headings of a status that may tell paid rows apart, although they do not name payments.
pub const ORDER_STATUS_HEADINGS: &str =
    "orderstatus orderstate poststatus documentstatus transactionstatus bestellstatus belegstatus";
pub const PARTLY_PAID: &str = "partial partiallypaid overduepartiallypaid partlypaid partpaid \
    teilbezahlt teilweisebezahlt";
/// Types of rows that may reduce an invoice with the same number.
pub const CREDITS: &str = "payment creditmemo creditnote salescreditnote customercreditnote \
    outrefund refund zahlung gutschrift storno stornorechnung rechnungskorrektur avoir abono \
    notadecredito notadicredito creditnota kreditnota";
/// SAP's document types of a customer's payment and credit memo. Elsewhere, `DZ` is Algeria.
pub const SAP_CREDITS: &str = "dz dg";
/// Types of rows that have nothing to do with an invoice with the same number.
pub const OTHER_DOCUMENTS: &str = "salesreceipt estimate quote accpay angebot";
/// Words after "paid" in a note about a payment. "Paid search" is none.
pub const AFTER_PAID: &str = "by on in via with late early cash am per mit durch bar";
pub const YES: &str = "yes y true t x ja j wahr";
pub const NO: &str = "no n false f nein falsch";
/// What databases and scripts write for an empty cell.
pub const NOTHING: &str = "null none nil na nan nat";
/// How accounts mark a debit and a credit. 380 and 381 are the codes of electronic invoices.
const MARK_PAIRS: &str = "d/c dr/cr debit/credit s/h soll/haben d/k debet/kredit debet/credit d/h \
    debe/haber d/a dare/avere debito/credito wn/ma +/- i/c si/sc inv/cn inv/crn invoice/credit r/g \
    re/gs f/a facture/avoir factura/abono fattura/notadicredito factuur/creditnota \
    faktura/kreditnota outinvoice/outrefund 380/381 借/贷 借方/貸方";

/// Whether a status or a type says that the row is owed in full.
pub fn is_owed(cell: &str) -> bool {
    is_one_of(OWED, &cell.replace(|c: char| c.is_ascii_digit(), ""))
}

/// Returns each known pair of a debit mark and a credit mark, such as `d` and `c`.
pub fn mark_pairs() -> impl Iterator<Item = (&'static str, &'static str)> {
    MARK_PAIRS
        .split(' ')
        .filter_map(|pair| pair.split_once('/'))
}

/// Whether the cell is this mark, regardless of its letter case, accents and punctuation.
pub fn is_mark(mark: &str, cell: &str) -> bool {
    cell == mark || is_one_of(mark, cell)
}

/// Whether the cell has digits and all of them are 0, as in `$0.00` or `0000-00-00`.
pub fn is_zero(cell: &str) -> bool {
    cell.contains('0') && !cell.contains(|c| matches!(c, '1'..='9'))
}
