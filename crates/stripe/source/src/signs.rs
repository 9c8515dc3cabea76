//! Recognises, by name and type, the columns that may change what a row owes. Reads no values.

use crate::schema::Column;

/// The statuses that say that an invoice is void.
pub const VOID_WORDS: &str = "void voided cancel cancelled canceled deleted reversed credited \
    replaced superseded reissued annulled storno storniert annule annulé annulée anulada anulado \
    annullata annullato geannuleerd";
/// Words around the stem of a name, as in `is_deleted` and `total_paid_amount_cents`.
const EVENT_WORDS: &str =
    "is was has soft marked invoice datetime date timestamp time flag utc at on";
const AMOUNT_WORDS: &str = "invoice total amount amt sum value incents cents minor todate already";
const KEY_WORDS: &str = "fk uuid id code";

const REMOVED: &str = "deleted deletion voided void cancelled canceled cancellation discarded \
    removed trashed writtenoff";
const PAID: &str = "paid payed received collected settled payments";
const OPEN: &str = "balance balancedue duebalance openbalance outstanding outstandingbalance \
    residual remaining remainingbalance owed owing";
/// Alone, these name a flag or a date.
const OPEN_WITH_AMOUNT: &str = "due open unpaid";
const CREDIT: &str = "credit credits credited creditnote creditnotes creditapplied appliedcredit \
    creditsapplied prepaid prepaidcredit advance deposit refund refunded writeoff writtenoff \
    adjustment applied partial";
const SETTLED: &str = "paid payed paidoff fullypaid settled payment";
const HOLD: &str = "draft hold onhold disputed dispute disputelost paymentdisputelost blocked \
    paused archived closed forgiven uncollectible baddebt refunded reversed test testmode sandbox \
    livemode active approved autocharge autopay autobill autobillenabled donotcharge \
    skipautomaticpayment readyforpaymentprocessing migrated";
const DOCUMENT_TYPE: &str = "type kind documenttype doctype documentkind invoicetype invoicekind \
    movetype typeid invoicetypeid transactiontype recordtype direction";
const DOCUMENT_FLAG: &str = "selfbilled return creditnote credit debitnote proforma quote estimate \
    template recurring";
const TENANT: &str = "tenant company organization organisation org workspace team entity business \
    merchant store shop site seller tenantrecord billingentity";

/// What a column's name and type suggest about the debt of its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnSign {
    /// A time or flag: the row is deleted, voided or cancelled.
    Removed,
    /// The part of the amount that is paid.
    PaidAmount,
    /// The part of the amount that is not paid.
    OpenAmount,
    /// An amount that the total may or may not include, such as a credit note.
    Credit,
    /// A time or flag: the row is paid.
    Settled,
    /// A time or flag that may forbid a charge, such as `disputed` or `livemode`.
    Hold,
    /// Tells invoices from credit notes, quotes and vendor bills.
    DocumentType,
    /// The company that issued the invoice.
    Tenant,
    Status,
}

impl ColumnSign {
    /// Returns the sign in words, for a question to the operator.
    pub fn meaning(self) -> &'static str {
        match self {
            ColumnSign::Removed => "the mark of a deleted or void row",
            ColumnSign::PaidAmount => "a part that is paid already",
            ColumnSign::OpenAmount => "what remains to be paid",
            ColumnSign::Credit => "a credit, deposit, discount or surcharge",
            ColumnSign::Settled => "the mark of a paid row",
            ColumnSign::Hold => "a reason not to charge a row",
            ColumnSign::DocumentType => {
                "the kind of document, such as invoice, credit note or vendor bill"
            }
            ColumnSign::Tenant => "the seller, and one worker collects for one seller's account",
            ColumnSign::Status => "another status, such as draft or void",
        }
    }

    /// Returns what the column's name and type suggest, or `None` for an unknown name.
    pub fn of(column: &Column) -> Option<ColumnSign> {
        let name = folded(&column.name);
        let is_event = |stems| has_stem(&name, stems, EVENT_WORDS);
        let is_amount = |stems| column.is_number() && has_stem(&name, stems, AMOUNT_WORDS);
        // `paid integer` is a flag, but `paid numeric` and `paid_cents integer` are amounts.
        let is_bare = |stems| is_among(&name, stems);
        let has_fraction =
            column.is_number() && !column.is_integer() && !column.sql_type.is_empty();
        let is_sum = |stems| is_amount(stems) && (has_fraction || !is_bare(stems));
        let signs = [
            (ColumnSign::PaidAmount, is_sum(PAID)),
            (
                ColumnSign::OpenAmount,
                is_amount(OPEN) || (is_amount(OPEN_WITH_AMOUNT) && !is_bare(OPEN_WITH_AMOUNT)),
            ),
            (
                ColumnSign::Credit,
                is_sum(CREDIT) || is_amount("credit deposit refund"),
            ),
            (ColumnSign::Removed, is_event(REMOVED) && !has_fraction),
            (
                ColumnSign::Settled,
                is_event(SETTLED) && !is_bare("payment"),
            ),
            (ColumnSign::Hold, is_event(HOLD)),
            (
                ColumnSign::DocumentType,
                is_bare(DOCUMENT_TYPE)
                    || is_event(DOCUMENT_FLAG) && !column.sql_type.starts_with("json"),
            ),
            (ColumnSign::Tenant, has_stem(&name, TENANT, KEY_WORDS)),
            (ColumnSign::Status, is_status(&name)),
        ];
        signs
            .into_iter()
            .find_map(|(sign, fits)| fits.then_some(sign))
    }

    /// Returns the sign of a text column that has the name of a paid or open amount.
    pub fn of_text(column: &Column) -> Option<ColumnSign> {
        let as_number = Column {
            name: column.name.clone(),
            sql_type: "integer".to_owned(),
            ..*column
        };
        ColumnSign::of(&as_number).filter(|sign| {
            column.is_text() && matches!(sign, ColumnSign::PaidAmount | ColumnSign::OpenAmount)
        })
    }
}

/// Whether a folded name is that of a status. `billing_state` and its like are not: they are parts
/// of an address.
fn is_status(name: &str) -> bool {
    let name = name.trim_suffix("id");
    name.ends_with("status") || has_stem(name, "state stage", "invoice payment paid workflow aasm")
}

/// Returns the name in lower case and without separators, so that `DueDate`, `due date` and
/// `due_date` are equal.
pub fn folded(name: &str) -> String {
    name.to_lowercase().replace(['_', ' ', '-'], "")
}

/// The words of `dueDate` or `due_date`, in lower case.
pub fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for c in name.chars() {
        if c.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(if c.is_alphanumeric() { c } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}

/// Whether the name is that of a key, such as `orderId`, `id_order` and `fk_order`.
pub fn is_key(name: &str) -> bool {
    words(name).iter().any(|word| is_among(word, "id fk uuid"))
}

/// Whether `name` is one of the space-separated `words`, in any spelling.
pub fn is_among(name: &str, words: &str) -> bool {
    let name = folded(name);
    words.split_whitespace().any(|word| folded(word) == name)
}

/// Whether this status of an unpaid row says that the customer owes nothing.
pub fn says_nothing_is_owed(status: &str) -> bool {
    is_among(status, VOID_WORDS) || is_among(status, "draft")
}

/// Whether the folded `name` is one of `stems`, with any of `affixes` before and after it.
fn has_stem(name: &str, stems: &str, affixes: &str) -> bool {
    let only_affixes = |mut rest: &str| {
        while let Some(shorter) = affixes.split(' ').find_map(|word| rest.strip_prefix(word)) {
            rest = shorter;
        }
        rest.is_empty()
    };
    stems
        .split_whitespace()
        .filter_map(|stem| name.split_once(stem))
        .any(|(before, after)| only_affixes(before) && only_affixes(after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_recognised_by_name_and_type() {
        for (sign, columns) in [
            (
                Some(ColumnSign::Removed),
                "deletedAt:timestamp is_deleted:tinyint(1) voided_at:text date_cancelled:date",
            ),
            (
                Some(ColumnSign::PaidAmount),
                "amountPaid:numeric total_paid_amount_cents:bigint paid_to_date:decimal paid:real",
            ),
            (
                Some(ColumnSign::OpenAmount),
                "due_amount:int amount_residual:numeric outstanding_amount:decimal balance:int",
            ),
            (Some(ColumnSign::Credit), "credit_notes_amount_cents:bigint"),
            (
                Some(ColumnSign::Settled),
                "paid:integer is_paid:boolean paid_at:integer paid_date:int",
            ),
            (
                Some(ColumnSign::DocumentType),
                "move_type:text self_billed:boolean is_return:int",
            ),
            (
                Some(ColumnSign::Tenant),
                "company_id:int organizationId:uuid",
            ),
            (
                Some(ColumnSign::Status),
                "docstatus:int payment_state:text status_id:int",
            ),
            (
                None,
                "deleted_by:int cancel_at:date cancellation_reason:text due:int due_date:int \
                 starting_balance:int base_due_amount:int amount_paid:text billing_state:text \
                 company_name:text total:numeric template:jsonb",
            ),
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
                assert_eq!(ColumnSign::of(&column), sign, "{name}");
            }
        }
    }
}
