//! Tells what the words in a name or a value suggest, in several languages. A hint only words and
//! ranks a question. It never decides a charge, so it may be wrong more often than a `ColumnSign`.
//!
//! In the lists of words, a stem with `*` matches anywhere in a name, as German compounds need.
//! Any other must be a whole word, or its plural with `s`.

use crate::schema::Column;
use crate::signs::{ColumnSign, folded, is_among, is_key, words};

const REMOVAL: &str = "delet* cancel* void voided trash* discard* removed archiv* obsolete* \
    inactiv* revers* writeoff* writtenoff* creditnote* storn* loesch* lösch* inaktiv* gutschrift* \
    annul* supprim* anulad* eliminad* borrad* eliminat* verwijder* vervall* anulow* usuni* \
    makuler* удал* отмен* 削除* 删除* 作废* 取消*";
const OTHER_PAYMENT: &str = "debit directdebit* sepa ach mandate autopay* autocharge* autobill* \
    paymentmethod* paymethod* paymentmode* paymenttype* paymentmean* modeofpayment* gateway* \
    collectionmethod* paypal* cash cheque factoring* lastschrift* einzug* abbuch* zahlart* \
    zahlungsart* zahlweise* zahlungsweise* zahlungsweg* inkasso* prelev* prélèv* modereglement* \
    modepaiement* domicili* formapag* formadepag* metodopag* metododepag* codpago* incasso* \
    betaalwijze* betaalmethode* addebito* autogiro* paymentrule* paymentway* paymentoption* \
    paymentchannel* paymentform* paymentsystem* paytype* paymode* tendertype* collectiontype* \
    billingmethod* moyenpaiement* mediopag* tipopag* modalitapag* betalingsmet* betalingswijze*";
/// Stripe collects its own invoices.
pub const COLLECTED_ELSEWHERE: &str = "stripe_invoice_id stripe_invoice stripe_id";
const HOLD: &str = "draft* hold disput* block* paused frozen suspend* test active enabled \
    approved validated confirmed entwurf* sperr* aktiv freigegeben* brouillon* litig* borrador* \
    bloque* bozza* editable";
const SELLER: &str = "tenant company organization organisation org workspace team entity business \
    merchant store shop site seller vendor issuer biller payee creditor group club association \
    branch school clinic practice mandant firma verein filiale societe empresa azienda bedrijf";
/// The payer in one application, and the seller or a clerk in another.
const PARTY: &str = "user owner account benutzer utilisateur usuario utente gebruiker";
const CUSTOMER: &str = "customer client debtor payer partner contact kunde kunden debitor cliente \
    klant klient";
const PERSON: &str = "patient member student pupil parent guardian subscriber recipient buyer \
    purchaser guest donor sponsor renter resident attendee participant person people billto \
    billedto billable party thirdparty cust mitglied zahler empfaenger mieter schueler kontakt soc \
    tiers adherent socio paciente alumno anagrafica debiteur kontrahent kund \
    bpartner payor guarantor insurer employer reseller invoiceto kostentraeger rechnungsempfaenger";
const STAFF: &str = "by creator author editor salesman salesperson employee staff clerk agent \
    cashier assigned createdby* updatedby* modifiedby* salesrep* uid nick \
    bearbeiter* verkaeufer* ersteller* mitarbeiter*";
const KIND: &str = "type kind typ art belegart tipo soort";
/// The names of a kind without a separator.
const GLUED_KIND: &str = "doctype* docbasetype* documenttype* invoicetype* invtype* transtype* \
    transactiontype* trxtype* sotrx* tipodoc* tipofact* belegart* belegtyp* rechnungsart* \
    rechnungstyp*";
const STATUS: &str = "status state stage zustand statut etat estado stato";
/// The kind or status of one of these is not that of the invoice.
const SIDE_MATTERS: &str = "email* mail ship* deliver* fulfil* print* sync* tax* discount* address";

const PAID: &str = "paid payed payment alloc* received collected gezahlt* bezahlt* zahlung paye \
    regle pagad* cobrad* pagat* pago betaald* zaplac*";
/// The names of a flag that is set in a paid row, beside those of [`ColumnSign::Settled`].
pub const PAID_FLAGS: &str = "paye bezahlt pagado pagada cobrado cobrada pagato pagata betaald";
/// A flag or a date with one of these words may change with a payment.
pub const SETTLEMENT: &str = "paid* paye* payment* bezahl* gezahl* zahlung* regl* pagad* pagat* \
    pago* pagament* cobr* betaal* betal* closed* closing* clotur* settl* overdue* vencid*";
const DEDUCTION: &str = "credit* deposit* downpay* prepa* prep advance* voucher* coupon* giftcard* \
    retention* retain* withh* writeoff* writtenoff* refund* anzahlung* abschlag* guthaben* \
    gutschrift* gutschein* erstatt* acompte* avoir anticipo* acconto* ritenut* aanbetaling*";
const SURCHARGE: &str = "fee interest* penalt* surcharge* discount* adjust* freight* shipping tip \
    gebuehr* gebühr* zins* porto rabatt* skonto* remise* frais descuento* recargo* sconto* korting*";
const TAX: &str = "tax taxes vat gst mwst ust steuer* tva iva btw moms";
const NET: &str = "net netto* netamount* subtotal* pretax* untaxed* basetotal* ht neto imponibile*";
const GROSS: &str =
    "total* gross* due balance* outstanding* residual* remaining* brutto* gesamt* ttc";
/// A number with one of these words is no money of the invoice.
const MEASURE: &str = "percent* pct rate margin* marge* weight* quantity qty count days year \
    month version level number* no nr num sequence limit* kurs wechselkurs* exchange* prozent* satz mwstsatz steuersatz taux menge* tage jahr nummer* numero*";
pub const MONEY: &str =
    "amount* amt total* sum price* cost charge cent minor betrag* montant importe";
const QUANTITY: &str = "quantity* qty* qte quantite units hours menge* anzahl cantidad* quantita \
    quantidade aantal";
const ORDINARY: &str = "city town street* zip* postcode postal country region address* addr phone \
    email* mail fax note* comment* memo remark* description* title subject text message footer \
    header term language* locale template theme color logo url file pdf project* department* ship* \
    delivery* carrier tracking order quote po reference* ref name label timezone token hash iban \
    bic show hide print* include* tax* dunning* reminder* viewed ort stadt strasse plz land notiz* \
    bemerkung* kommentar* sprache projekt* abteilung* versand* liefer* mahnstufe* ville adresse* \
    pays langue ciudad direccion pais idioma nota observacion* indirizzo paymentterm* \
    condreglement* overdue* vencid*";
const STAMP: &str = "create created* inserted* modified* updated* write itime mtime tms";

/// An amount with one of these words may be in the currency of the seller's books.
pub const HOME_CURRENCY: &str = "company base home local domestic functional";
/// A small table with one of these words lists no sellers.
const SETTINGS: &str = "condition mode method categor* list plan product unit role reason source";

const NOT_OWED_VALUES: &str = "draft* quote estimate offer proforma* credit refund* test template \
    entwurf* angebot* brouillon* devis avoir borrador* boceto presupuesto* bozza* preventivo*";
const PAYMENT_VALUES: &str = "bar check transfer wire ueberweisung* überweisung* virement* \
    especes efectivo transferencia* contanti bonifico*";

const PAYMENT_TABLES: &str = "payment zahlung zahlungen paiement reglement pago cobro pagamenti \
    pagamento betaling betalingen";
const LINE_TABLES: &str = "item line detail position* posten ligne linea righe regel";
const INVOICE_TABLES: &str = "invoice* bill receivable* rechnung* factur* fattur* faktur* fatura*";
const CURRENCY: &str = "curr* waehrung* währung* devise* moneda* divisa* valuta* moeda*";

/// What a column may mean for the debt of its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    Removal,
    Settled,
    Seller,
    /// The payer, the seller or a clerk.
    Party,
    OtherPayment,
    Hold,
    Kind,
    Status,
    PaidAmount,
    OpenAmount,
    Deduction,
    /// An amount that a total usually includes, such as a fee or a discount.
    Surcharge,
    Tax,
    /// The rate of a tax or a discount.
    Percentage,
    /// The amount before taxes.
    Net,
    /// A framework's time of the last change, or of the creation.
    Stamp,
    /// An address, a note, a salesman or the like.
    Ordinary,
}

impl Hint {
    /// Returns what the column's name and type suggest, or `None` for an unknown name.
    pub fn of(column: &Column) -> Option<Hint> {
        let name = &column.name;
        let is_aside = has_word(name, SIDE_MATTERS) || is_among(name, "billing_state");
        let known = ColumnSign::of(column).or_else(|| ColumnSign::of_text(column));
        if let Some(sign) = known {
            return Some(match sign {
                ColumnSign::Removed => Hint::Removal,
                ColumnSign::PaidAmount => Hint::PaidAmount,
                ColumnSign::OpenAmount => Hint::OpenAmount,
                ColumnSign::Credit => Hint::Deduction,
                ColumnSign::Settled => Hint::Settled,
                ColumnSign::Hold if has_word(name, OTHER_PAYMENT) => Hint::OtherPayment,
                ColumnSign::Hold => Hint::Hold,
                ColumnSign::DocumentType => Hint::Kind,
                ColumnSign::Tenant => Hint::Seller,
                ColumnSign::Status if is_aside => Hint::Ordinary,
                ColumnSign::Status => Hint::Status,
            });
        }
        let stem = stem(name);
        let is_all = |list| matches!(&stem[..], [word] if is_among(word, list));
        let ends_with = |list| stem.last().is_some_and(|word| is_among(word, list));
        let is_number = column.is_number()
            && stem == words(name)
            && !is_staff(name)
            && !has_word(name, MEASURE);
        // `status_select` is a status, but `status_date` and `status_note` only describe one.
        let is_plain_code = !(column.is_time()
            || has_word(name, "at on date time reason")
            || is_staff(name)
            || has_word(name, ORDINARY)
            || has_word(name, MONEY));
        let has_kind = ends_with(KIND) || is_plain_code && has_word(name, "type kind typ tipo");
        let has_status = ends_with(STATUS) || is_plain_code && has_word(name, STATUS);
        let is_money = |list| is_number && !has_kind && !has_status && has_word(name, list);
        let is_other_payment = has_word(name, OTHER_PAYMENT)
            || is_among(name, COLLECTED_ELSEWHERE)
            || is_key(name) && is_all("payment");
        let is_rate = has_word(name, "percent* pct rate prozent* satz* taux")
            && [TAX, SURCHARGE, DEDUCTION]
                .iter()
                .any(|list| has_word(name, list));
        let is_percentage = column.is_number() && (is_rate || has_word(name, "taxrate* vatrate*"));
        // `delivery_charge` is money, although a delivery's date or address is ordinary.
        let is_amount = is_number && (!column.is_integer() || has_word(name, MONEY));
        let is_ordinary = is_aside && (has_kind || has_status)
            || is_staff(name)
            || has_word(name, ORDINARY)
            || has_word(name, MEASURE);
        // `ad_org_id` has the prefix of its module, and `ad_client_id` is a tenant.
        let has_prefix = matches!(&stem[..], [prefix, _] if prefix.len() <= 2) && is_key(name);
        let is_seller = is_all(SELLER)
            || has_prefix && (ends_with(SELLER) || ends_with("client"))
            || has_word(name, "payee seller issuer") && ends_with("name");
        let is_kind = has_kind || has_word(name, GLUED_KIND);
        let hints = [
            (Hint::Percentage, is_percentage),
            (Hint::Deduction, is_money(DEDUCTION)),
            (Hint::Removal, has_word(name, REMOVAL)),
            (Hint::OtherPayment, is_other_payment),
            (Hint::Net, is_money(NET)),
            (Hint::Tax, is_money(TAX)),
            (Hint::Surcharge, is_money(SURCHARGE)),
            (Hint::PaidAmount, is_money(PAID) && !has_word(name, "term")),
            (Hint::Seller, is_seller),
            (Hint::Party, is_all(PARTY)),
            (Hint::Hold, has_word(name, HOLD)),
            (Hint::Kind, is_kind && !is_aside),
            (Hint::Status, has_status && !is_aside),
            (Hint::Stamp, has_word(name, STAMP) && !is_staff(name)),
            (Hint::Ordinary, is_ordinary && !is_amount),
        ];
        hints
            .into_iter()
            .find_map(|(hint, fits)| fits.then_some(hint))
    }

    /// Returns what the name of a table suggests about the invoices that have a row in it.
    pub fn of_table(name: &str) -> Option<Hint> {
        let ends_with = |list| words(name).last().is_some_and(|word| has_word(word, list));
        let has_payments = is_payments_name(name)
            || has_word(name, PAYMENT_TABLES) && !has_word(name, "reminder term method log");
        let hints = [
            (Hint::PaidAmount, has_payments),
            (Hint::Deduction, has_word(name, DEDUCTION)),
            (Hint::Removal, has_word(name, REMOVAL)),
            (Hint::OtherPayment, has_word(name, OTHER_PAYMENT)),
            (Hint::Hold, has_word(name, HOLD)),
            (Hint::Seller, ends_with(SELLER) || ends_with("companies")),
            (Hint::Net, ends_with(LINE_TABLES) || ends_with(TAX)),
            (
                Hint::Ordinary,
                ends_with(ORDINARY) || ends_with("log history attachment"),
            ),
        ];
        hints
            .into_iter()
            .find_map(|(hint, fits)| fits.then_some(hint))
    }

    /// Returns what a key suggests that points to a table of this name.
    pub fn of_target(name: &str) -> Option<Hint> {
        let has_any = |list| has_word(name, list) && !has_word(name, SIDE_MATTERS);
        match Hint::of_table(name) {
            hint @ Some(Hint::Seller | Hint::OtherPayment) => hint,
            _ if has_any(GLUED_KIND) || names_invoices(name) && has_any(KIND) => Some(Hint::Kind),
            _ if has_any("status* statut estado") => Some(Hint::Status),
            _ => None,
        }
    }

    /// Returns what a value in a short list suggests, such as `storniert` or `SEPA`.
    pub fn of_value(value: &str) -> Option<Hint> {
        if has_word(value, OTHER_PAYMENT) || has_word(value, PAYMENT_VALUES) {
            Some(Hint::OtherPayment)
        } else if has_word(value, REMOVAL) || has_word(value, NOT_OWED_VALUES) {
            Some(Hint::Status)
        } else {
            None
        }
    }

    /// Returns the hint in words, or `None` if it suggests no effect.
    pub fn meaning(self) -> Option<&'static str> {
        Some(match self {
            Hint::Removal => ColumnSign::Removed.meaning(),
            Hint::Settled => ColumnSign::Settled.meaning(),
            Hint::Seller => ColumnSign::Tenant.meaning(),
            Hint::Party => "the seller, or only a clerk",
            Hint::OtherPayment => "another way of paying, which would collect the money twice",
            Hint::Hold => ColumnSign::Hold.meaning(),
            Hint::Kind => ColumnSign::DocumentType.meaning(),
            Hint::Status => ColumnSign::Status.meaning(),
            Hint::PaidAmount => ColumnSign::PaidAmount.meaning(),
            Hint::OpenAmount => ColumnSign::OpenAmount.meaning(),
            Hint::Deduction => "a credit or a deposit",
            Hint::Surcharge => "a discount or a surcharge",
            Hint::Tax => "a tax",
            Hint::Percentage => "the rate of a tax or a discount",
            Hint::Net | Hint::Stamp | Hint::Ordinary => return None,
        })
    }

    /// Whether the column may hold money that changes the amount.
    pub fn is_money(self) -> bool {
        matches!(
            self,
            Hint::PaidAmount | Hint::OpenAmount | Hint::Deduction | Hint::Surcharge | Hint::Tax
        )
    }

    /// Whether the column may say that a row must not be charged at all.
    pub fn excludes(self) -> bool {
        matches!(
            self,
            Hint::Removal
                | Hint::Settled
                | Hint::Seller
                | Hint::Party
                | Hint::OtherPayment
                | Hint::Hold
        )
    }
}

/// How surely a name is that of the payer. The surest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PayerName {
    /// Such as `customer_id`.
    Clear,
    /// Such as `patient_id` and `billing_contact_id`.
    Possible,
    /// Such as `user_id`, which is often the author.
    Doubtful,
}

impl PayerName {
    /// Judges the name of a column, or of a table in the singular.
    pub fn of(name: &str) -> Option<PayerName> {
        let stem = stem(name);
        let whole = stem.concat();
        let last = stem.last()?;
        if is_staff(name) || has_word(name, "stripe provider") || is_among(&whole, "parent") {
            None
        } else if is_among(&whole, CUSTOMER) {
            Some(PayerName::Clear)
        } else if is_among(&whole, PARTY) {
            Some(PayerName::Doubtful)
        } else {
            let is_person = is_among(&whole, PERSON)
                || is_among(last, CUSTOMER)
                || is_among(last, PERSON) && !is_among(last, "parent")
                || is_among(last, PARTY) && has_word(name, "bill* pay* customer client");
            is_person.then_some(PayerName::Possible)
        }
    }
}

/// Returns the words of a name without words such as `id`: `customer` for `customer_no`,
/// `fk_customer`, `idcustomer` and `customerid`.
pub fn stem(name: &str) -> Vec<String> {
    let mut stem = words(name);
    stem.retain(|word| !is_among(word, "id fk uuid no nr num number code key"));
    let is_known = |rest: &&str| {
        let lists = [CUSTOMER, PERSON, PARTY, SELLER, KIND, STATUS];
        lists.iter().any(|list| is_among(rest, list))
    };
    for word in &mut stem {
        let ends = ["id", "no", "nr", "number", "nummer"].map(|end| word.strip_suffix(end));
        let starts = ["id", "cod"].map(|start| word.strip_prefix(start));
        let rest = ends.into_iter().chain(starts).flatten().find(is_known);
        if let Some(rest) = rest {
            *word = rest.to_owned();
        }
    }
    stem
}

/// Whether a whole number of this name is rather a key or a code than money, such as `trans_no`,
/// `type` and `productid`.
pub fn names_code(name: &str) -> bool {
    ends_with_id(name)
        || stem(name) != words(name)
        || has_word(name, KIND)
        || has_word(name, STATUS)
}

/// Whether the name is that of a key without a separator, such as `productid`.
pub fn ends_with_id(name: &str) -> bool {
    folded(name).ends_with("id") && !has_word(name, "paid* void* valid* bid")
}

/// Whether a [`Hint::Removal`] of this name voids a paid invoice too. An archived one stays paid,
/// and so does one with a credit note or a write-off for a part.
pub fn voids(name: &str) -> bool {
    has_word(
        name,
        "delet* cancel* void voided trash* discard* removed storn* loesch* lösch* annul* anulad*",
    )
}

/// Whether a table of this name could list the sellers. One of users or currencies could not.
pub fn may_list_sellers(name: &str) -> bool {
    let others = [
        PARTY, CUSTOMER, PERSON, STAFF, CURRENCY, ORDINARY, SETTINGS, KIND, TAX,
    ];
    !others.iter().any(|list| has_word(name, list))
}

/// Whether the name is that of a clerk, such as `created_by`.
pub fn is_staff(name: &str) -> bool {
    has_word(name, STAFF)
}

/// Whether the column counts the units of a line.
pub fn is_quantity(column: &Column) -> bool {
    column.is_number() && has_word(&column.name, QUANTITY) && !names_code(&column.name)
}

/// Whether a number of this name is a count, a rate or the like.
pub fn is_measure(name: &str) -> bool {
    has_word(name, MEASURE)
}

/// Whether an amount of this name usually includes taxes and surcharges.
pub fn is_gross(name: &str) -> bool {
    has_word(name, GROSS) && !has_word(name, NET)
}

/// Whether the name of a table ends with a word for payments.
pub fn is_payments_name(name: &str) -> bool {
    let name = folded(name);
    let mut ends = PAYMENT_TABLES.split_whitespace();
    ends.any(|end| name.trim_end_matches('s').ends_with(end))
}

pub fn names_invoices(name: &str) -> bool {
    has_word(name, INVOICE_TABLES)
}

pub fn names_currency(name: &str) -> bool {
    has_word(name, CURRENCY)
}

/// Whether `name` has one of the space-separated `stems`.
pub fn has_word(name: &str, stems: &str) -> bool {
    let whole = folded(name);
    let words = words(name);
    stems
        .split_whitespace()
        .any(|stem| match stem.strip_suffix('*') {
            Some(part) => whole.contains(part),
            None => words
                .iter()
                .any(|word| word == stem || word.strip_suffix('s') == Some(stem)),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_give_hints_in_several_languages() {
        for (hint, columns) in [
            (Some(Hint::Removal), "storniert:bool anulada:int"),
            (
                Some(Hint::OtherPayment),
                "direct_debit:bool paymentrule:char",
            ),
            (
                Some(Hint::Kind),
                "c_doctypetarget_id:numeric issotrx:char type_select:int",
            ),
            (Some(Hint::Status), "idestado:int status_select:int"),
            (
                Some(Hint::Seller),
                "group_id:int idempresa:int ad_org_id:int",
            ),
            (Some(Hint::Deduction), "down_payment:real anzahlung:int"),
            (Some(Hint::Tax), "ov_gst:double"),
            (Some(Hint::Ordinary), "billing_city:text margin:real"),
            (Some(Hint::Percentage), "tax_rate:real"),
            (None, "gedruckt:bool delivery_charge:real"),
        ] {
            for (name, sql_type) in columns.split(' ').filter_map(|text| text.split_once(':')) {
                let column = Column {
                    name: name.to_owned(),
                    sql_type: sql_type.to_owned(),
                    unique: false,
                    readable: true,
                    required: false,
                    nullable: true,
                };
                assert_eq!(Hint::of(&column), hint, "{name}");
            }
        }
    }

    #[test]
    fn only_a_plain_name_is_clearly_the_payer() {
        for (payer, names) in [
            (Some(PayerName::Clear), "customerId debtor_no kundennummer"),
            (Some(PayerName::Possible), "patient_id fk_soc bill_to_id"),
            (Some(PayerName::Doubtful), "user_id accountid"),
            (None, "customer_name created_by_user_id bank_account_id"),
        ] {
            for name in names.split(' ') {
                assert_eq!(PayerName::of(name), payer, "{name}");
            }
        }
    }
}
