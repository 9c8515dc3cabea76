//! The columns of a file of invoices, and the headings that other programs give them.

use billing_sheets::{CUSTOMER_ID, Column, INVOICE_ID};

pub const STATUS: Column = Column::optional("status")
    .keyword()
    .aliases("invoicestatus paymentstatus zahlstatus zahlungsstatus");
pub const COLUMNS: [Column; 9] = [
    INVOICE_ID,
    CUSTOMER_ID,
    Column::required("amount_minor")
        .key("amount")
        .amount()
        .aliases(
            "amount* total totalamount invoiceamount* balance* openbalance outstanding* betrag* \
         brutto* rechnungsbetrag* gesamtbetrag* summe offen offenerbetrag* restbetrag* linetotal",
        )
        .preferred(
            "amountremaining openbalance openamount balancedue invoicebalance invoiceamountdue \
             amountdue balance outstanding offenerbetrag restbetrag",
        ),
    Column::optional("currency")
        .aliases("currency* curr ccy wahrung* waehrung* whg wkz devise moneda"),
    Column::optional("due_at").aliases(
        "due* datedue paymentdue* fallig* faellig* zahlbarbis zahlungsziel echeance vencimiento \
         invoiceduedate",
    ),
    Column::optional("priority").aliases("prio*"),
    STATUS,
    Column::optional("transaction_type")
        .keyword()
        .aliases("type belegart"),
    Column::optional("debit_mark").keyword(),
];
pub type Cells = [String; COLUMNS.len()];
// Indexes into `COLUMNS` and `Cells`.
pub const CUSTOMER: usize = 1;
pub const AMOUNT: usize = 2;
pub const CURRENCY: usize = 3;
pub const DUE_AT: usize = 4;
