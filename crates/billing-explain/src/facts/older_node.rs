//! Reads from an invoice's note the facts for which a node before 0.6 sends no field. No other file
//! may take a note apart. The texts are released, so they do not change.

use billing_core::ReviewReason;
use billing_proto::convert::WireEnum;
use billing_proto::note;
use billing_proto::v1::GetInvoiceResponse;

/// Returns the code of the newest decline, which is the note's last part. Empty: there is none.
pub(super) fn decline_code(invoice: &GetInvoiceResponse) -> &str {
    let last = invoice.note.rsplit("; ").next().unwrap_or_default();
    last.strip_prefix("declined: ").unwrap_or_default()
}

/// Returns the reason of a review, which is the note's first part. `None`: the note begins with a
/// question about a row, a split or a payer instead.
pub(super) fn review_reason(invoice: &GetInvoiceResponse) -> Option<ReviewReason> {
    let first = invoice.note.split("; ").next()?;
    (1..)
        .map_while(ReviewReason::from_number)
        .find(|reason| first == reason.to_string() || first == note::review_reason(*reason))
}
