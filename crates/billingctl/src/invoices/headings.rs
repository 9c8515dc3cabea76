//! Tells from an English or German heading what its column says about the money that is owed.

use billing_sheets::folded;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An amount of the invoice or of one item, before or after payments.
    Amount,
    /// The amount of one item.
    Item,
    /// The amount before payments.
    Total,
    /// An amount in the invoice's currency. The other amounts may be in the company's.
    Foreign,
    /// The amount after payments.
    Open,
    /// Xero deducts payments from its "amount due". Stripe does not.
    Due,
    /// The sum of the payments.
    PaidAmount,
    /// Credits, refunds and write-offs.
    Credit,
    /// The date of a payment.
    PaidDate,
    /// A flag, a date or an amount.
    Paid,
    /// A flag or a date: the invoice is void, deleted or a draft.
    Void,
    /// A further status or type.
    Status,
    /// A payment if the cell has an amount or a yes. `Payment` may also be a method.
    PaidIfAmount,
    /// The open amount if the cell has an amount. `Due` may also be a date.
    OpenIfAmount,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meaning {
    pub kind: Kind,
    /// False: the heading is ambiguous, or only contains a known word. Its column can raise a
    /// question, but never changes an amount or skips a row.
    pub is_certain: bool,
}

/// Whole headings, without a prefix and a suffix.
const HEADINGS: [(Kind, &str); 11] = [
    (Kind::Amount, "amount betrag"),
    (
        Kind::Item,
        "linetotal lineamount linesubtotal itemtotal itemamount itemlinetotal lineitemamount \
         lineitemtotal lineitemprice itemprice unitprice unitamount positionsbetrag einzelpreis",
    ),
    (
        Kind::Total,
        "total totalamount amounttotal grandtotal gross grossamount originalamount invoiceamount \
         brutto bruttobetrag gesamtbetrag rechnungsbetrag",
    ),
    (
        Kind::Open,
        "balance balancedue openbalance open openamount outstanding outstandingamount \
         amountoutstanding outstandingbalance remaining amountremaining remainingamount \
         remainingbalance unpaid unpaidamount amounttocollect owed amountowed owing amountowing \
         offen offenerbetrag restbetrag",
    ),
    (Kind::Due, "amountdue dueamount totaldue"),
    (
        Kind::PaidAmount,
        "amountpaid paidamount paidtodate totalpaid payments amountreceived bezahlterbetrag",
    ),
    (
        Kind::Credit,
        "creditsapplied creditapplied amountcredited creditedamount amountadjusted \
         writeoffamount amountrefunded refundedamount",
    ),
    (
        Kind::PaidDate,
        "datepaid paiddate paidat paidon fullypaidondate settledat settledon settleddate \
         datesettled bezahltam zahlungseingang",
    ),
    (
        Kind::Paid,
        "paid fullypaid paidinfull settled closed bezahlt ausgeglichen",
    ),
    (
        Kind::Void,
        "void voided voidedat voidedon cancelled cancelledat canceled canceledat deleted \
         deletedat draft forgiven uncollectible markeduncollectibleat storniert storniertam",
    ),
    (
        Kind::Status,
        "status state paymentstatus paymentstate paidstatus financialstatus documenttype \
         zahlstatus zahlungsstatus",
    ),
];
/// Whole headings that have other meanings too.
const AMBIGUOUS_HEADINGS: [(Kind, &str); 3] = [
    (
        Kind::PaidIfAmount,
        "payment received collected amountcollected collectedamount receivedamount deposit \
         deposits depositamount prepayment downpayment credit credits creditamount creditnotes \
         zahlung zahlungen gutschrift erhalten creditnote creditmemo return haben",
    ),
    (
        Kind::OpenIfAmount,
        "due topay lefttopay stilldue rest zuzahlen",
    ),
    (
        Kind::Paid,
        "lastpayment closeddate dateclosed closedat closedon letztezahlung",
    ),
];
const PREFIXES: [&str; 4] = ["", "invoice", "is", "invoiceis"];
const SUFFIXES: [&str; 7] = ["", "utc", "signed", "minor", "cent", "cents", "incents"];
/// Parts of other headings. The first match counts.
const PARTS: [(Kind, &str); 6] = [
    (
        Kind::Foreign,
        "incurrency amountcurrency foreignamount foreigntotal foreignbalance foreignopen \
         foreigncurrency transactioncurrency documentcurrency invoicecurrency fremdwahrung \
         belegwahrung endevise",
    ),
    (Kind::Status, "status"),
    (
        Kind::Open,
        "balance outstanding remaining unpaid residual amountdue openamount amountowed offener \
         unbezahlt restbetrag saldo",
    ),
    (
        Kind::Void,
        "void cancel deleted uncollect disputed storn geloscht",
    ),
    (
        Kind::Paid,
        "paid settle cleared paymentdate dateofpayment paymentreceived paymentamount refund \
         credited writeoff writtenoff bezahlt gezahlt beglichen anzahlung zahlungsdatum zahldatum",
    ),
    (Kind::Item, "linetotal lineamount itemtotal itemamount"),
];
/// Parts of headings that describe the customer or the terms, and not the state of the invoice.
const UNRELATED: &str = "customerbalance clientbalance accountbalance creditbalance clientpaidtodate \
    startingbalance endingbalance openingbalance runningbalance customerstatus clientstatus \
    customertype subscription plan tier expected days policy terms";

/// Whether an amount is in the company's currency, like Odoo's `Amount Due Signed`.
pub fn names_company_currency(heading: &str) -> bool {
    const WORDS: &str = "signed companycurrency basecurrency basegrandtotal basetotal homecurrency \
        homeamount homebalance hometotal localcurrency lcy bcy hauswahrung basiswahrung";
    let heading = folded(heading);
    WORDS.split(' ').any(|word| heading.contains(word)) && !heading.contains("incurrency")
}

/// Returns what a column with this heading says about an invoice, or `None` if it is known to say
/// nothing. An unknown column may be a status, as with "paid" in a column of notes.
pub fn meaning(heading: &str) -> Option<Meaning> {
    let heading = folded(heading);
    let stems = PREFIXES
        .iter()
        .filter_map(|prefix| heading.strip_prefix(prefix))
        .flat_map(|rest| {
            SUFFIXES
                .iter()
                .filter_map(move |suffix| rest.strip_suffix(suffix))
        });
    for (table, is_certain) in [(&HEADINGS[..], true), (&AMBIGUOUS_HEADINGS[..], false)] {
        let known = |stem| {
            table
                .iter()
                .find(|(_, words)| words.split(' ').any(|word| word == stem))
        };
        if let Some(&(kind, _)) = stems.clone().find_map(known) {
            return Some(Meaning { kind, is_certain });
        }
    }
    // "Pending balance" is not Stripe's "Ending balance".
    let heading = heading.replace("pending", "");
    let contains = |parts: &str| parts.split(' ').any(|part| heading.contains(part));
    let found = PARTS.iter().find(|(_, parts)| contains(parts));
    (!contains(UNRELATED)).then(|| Meaning {
        kind: found.map_or(Kind::Status, |(kind, _)| *kind),
        is_certain: false,
    })
}
