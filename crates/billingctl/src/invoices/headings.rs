//! Tells from an English or German heading what its column says about the money that is owed.

use billing_explain::typed::folded;
use billing_sheets::is_one_of;
use billing_types::Currency;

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
         totalinvoiceamount ordertotal ordertotalamount amountincludingvat amountincludingtax \
         totalinclvat totalincltax brutto bruttobetrag gesamtbetrag gesamtbetragbrutto \
         rechnungsbetrag",
    ),
    (
        Kind::Open,
        "balance balancedue openbalance open openamount outstanding outstandingamount \
         amountoutstanding outstandingbalance remaining amountremaining remainingamount \
         remainingbalance unpaid unpaidamount amounttocollect owed amountowed owing amountowing \
         amountunpaid amountopen offen offenerbetrag betragoffen restbetrag",
    ),
    (Kind::Due, "amountdue dueamount totaldue amounttobepaid"),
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
         datesettled clearingdate clearingdocument bezahltam zahlungseingang ausgleichsdatum \
         ausgleichsbeleg",
    ),
    (
        Kind::Paid,
        "paid fullypaid paidinfull settled closed bezahlt gezahlt ausgeglichen",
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
         zahlung zahlungen gutschrift erhalten creditnote creditmemo return haben applied \
         amountapplied appliedamount paymentsapplied paymentsmade totalpayments totalreceived \
         amountallocated betragerhalten erhaltenerbetrag zahlungseingange",
    ),
    (
        Kind::OpenIfAmount,
        "due topay lefttopay stilldue amounttopay amountpayable amountnotpaid pendingamount \
         amountpending totalowed totalowing totalopen opentotal rest zuzahlen nochzuzahlen \
         nochoffen offenesumme resteapayer openstaand importependiente",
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
         belegwahrung endevise doccurr",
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

/// Parts of headings that name a currency of the company or its bank, and not that of the invoice.
pub const COMPANY_WORDS: &str = "local loccurr lcy lcurr base basis home haus company functional \
    accounting reporting group converted settlement payout payment fee business";

/// Whether an amount is in the company's currency, like Odoo's `Amount Due Signed`.
pub fn names_company_currency(heading: &str) -> bool {
    const WORDS: &str = "signed companycurrency basecurrency basegrandtotal basetotal homecurrency \
        homeamount homebalance hometotal localcurrency loccurr lcy bcy hauswahrung basiswahrung";
    let heading = folded(heading);
    WORDS.split(' ').any(|word| heading.contains(word)) && !heading.contains("incurrency")
}

/// The code or sign of a currency in a heading such as `Betrag (EUR)` or `Total €`.
pub fn currency_in(heading: &str) -> Option<&str> {
    heading
        .split(|c: char| !c.is_alphabetic())
        .find(|word| !is_one_of("all top", word) && Currency::new(word).is_ok())
        .or_else(|| heading.matches(['€', '£']).next())
}

/// Whether the [`folded`] heading contains one of `parts`, which are separated by spaces.
pub fn contains_any(parts: &str, name: &str) -> bool {
    parts.split(' ').any(|part| name.contains(part))
}

/// Whether the [`folded`] heading has a word for a sum of money.
pub fn names_amount(name: &str) -> bool {
    const WORDS: &str = "amount amt total balance price value betrag summe saldo preis montant";
    contains_any(WORDS, name) || (name.contains("umsatz") && !name.contains("wkz"))
}

/// Whether a heading is like `Document Currency` or `WKZ Umsatz`. `Amount in Currency` and
/// `Currency Rate` are not.
pub fn names_currency(heading: &str) -> bool {
    const PARTS: &str = "currenc wahrung waehrung valuta moneda moeda waluta parabirimi";
    const WORDS: &str = "cur curr ccy crcy cy wkz whg waers devise divisa";
    let name = folded(heading);
    let mut words = heading.split(|c: char| !c.is_alphabetic());
    (contains_any(PARTS, &name) || words.any(|word| is_one_of(WORDS, word)))
        && !names_amount(&name)
        && !contains_any(
            "rate kurs factor incurrency endevise remaining paid due",
            &name,
        )
}

/// Whether a heading says that its amount is what remains to be paid, also among other words, as in
/// `Balance (USD)`.
pub fn names_open_amount(heading: &str) -> bool {
    const OPEN: &str = "balance outstanding remaining unpaid residual amountdue amtdue dueamount \
        openamount amountopen owed owing offen restbetrag saldo";
    const OTHER: &str = "previous prior before original forward impact date datum status stock \
        quantity qty hours allowed disc tax vat";
    let name = folded(heading);
    match meaning(heading) {
        None => false,
        Some(Meaning { kind, is_certain }) => match kind {
            Kind::Open if is_certain || name.starts_with("open") => true,
            Kind::Due | Kind::OpenIfAmount => true,
            Kind::Open | Kind::Foreign => contains_any(OPEN, &name) && !contains_any(OTHER, &name),
            _ => false,
        },
    }
}

/// Whether a heading is a plain `Balance` or `Saldo (EUR)`, as in a statement of account.
pub fn may_be_running_balance(heading: &str) -> bool {
    let code = currency_in(heading).unwrap_or_default();
    is_one_of("balance saldo", &heading.replace(code, ""))
}

/// Returns what a column with this heading says about an invoice, or `None` if it is known to say
/// nothing. An unknown column may be a status, as with "paid" in a column of notes.
pub fn meaning(heading: &str) -> Option<Meaning> {
    let is_currency = names_currency(heading);
    // `Open (USD)` is an open amount, but perhaps not in the currency of the invoice.
    let code = currency_in(heading).map(folded).unwrap_or_default();
    let heading = folded(&heading.replace("Amt", "Amount"));
    let without_code = heading.trim_suffix(&code);
    let has_code = without_code != heading;
    let stems = PREFIXES
        .iter()
        .filter_map(|prefix| without_code.strip_prefix(prefix))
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
            let is_certain = is_certain && !has_code;
            return Some(Meaning { kind, is_certain });
        }
    }
    // "Pending balance" is not Stripe's "Ending balance".
    let heading = heading.replace("pending", "");
    let found = PARTS
        .iter()
        .find(|(_, parts)| !is_currency && contains_any(parts, &heading));
    (!contains_any(UNRELATED, &heading)).then(|| Meaning {
        kind: found.map_or(Kind::Status, |(kind, _)| *kind),
        is_certain: false,
    })
}
