//! The columns of a file of invoices, and the headings that other programs give them.

use billing_sheets::{CUSTOMER_ID, Column, INVOICE_ID};

use super::ranking;

pub const STATUS: Column =
    Column::optional("status").aliases("invoicestatus paymentstatus zahlstatus zahlungsstatus");
pub const COLUMNS: [Column; 9] = [
    INVOICE_ID.ranked_by(ranking::invoice_id),
    CUSTOMER_ID.ranked_by(ranking::customer_id),
    Column::required("amount_minor")
        .key("amount")
        .amount()
        .aliases(
            "amount* total totalamount invoiceamount* balance* openbalance outstanding* betrag* \
         brutto* rechnungsbetrag* gesamtbetrag* summe offen offenerbetrag* restbetrag* linetotal",
        )
        .ranked_by(ranking::amount),
    Column::optional("currency")
        .aliases("currency* curr ccy wahrung* waehrung* whg wkz devise moneda")
        .ranked_by(ranking::currency),
    Column::optional("due_at").aliases(
        "due* datedue paymentdue* fallig* faellig* zahlbarbis zahlungsziel echeance vencimiento \
         invoiceduedate",
    ).ranked_by(ranking::due_at),
    Column::optional("priority").aliases("prio*"),
    STATUS.ranked_by(ranking::status),
    Column::optional("transaction_type")
        .aliases("type belegart"),
    Column::optional("debit_mark").ranked_by(ranking::debit_mark),
];
pub type Cells = [String; COLUMNS.len()];
// Indexes into `COLUMNS` and `Cells`.
pub const CUSTOMER: usize = 1;
pub const AMOUNT: usize = 2;
pub const CURRENCY: usize = 3;
pub const DUE_AT: usize = 4;
pub const STATUS_CELL: usize = 6;
pub const TRANSACTION_TYPE: usize = 7;
