//! Reads the invoice ids that a payment lists in its `metadata[invoice_id]`. An id may contain any
//! separator, so only the ledger can tell whether such a text is a list.

use billing_types::InvoiceId;

/// The most ids that the gate reads from one list. The 500 characters of a metadata value at Stripe
/// hold no more.
const LISTED_MAX: usize = 250;
const PUNCTUATION: [char; 4] = [',', ';', '|', '\n'];
const WORDS: [&str; 3] = [" and ", " + ", " & "];

/// Returns the ids in a text such as `a,b`, `RE 1; RE 2`, `a b` or `["a","b"]`. Leaves out repeated
/// and invalid ids. Spaces separate only in a text without punctuation. The result is empty if the
/// text has fewer than two ids.
pub fn listed_ids(text: &str) -> Vec<InvoiceId> {
    let text = WORDS
        .into_iter()
        .fold(text.to_owned(), |text, word| text.replace(word, ","));
    let separators: &[char] = if is_punctuated(&text) {
        &PUNCTUATION
    } else {
        &[' ', '+', '&']
    };
    let mut ids = Vec::new();
    for part in text.split(separators).take(LISTED_MAX) {
        let id = InvoiceId::new(part.trim().trim_matches(['[', ']', '"', '\'']));
        ids.extend(id.ok().filter(|id| !ids.contains(id)));
    }
    if ids.len() > 1 { ids } else { Vec::new() }
}

/// Whether the text has a separator that is rare in a single id, unlike the space in `RE 17`.
pub(crate) fn is_punctuated(text: &str) -> bool {
    text.contains(PUNCTUATION) || WORDS.iter().any(|word| text.contains(word))
}

/// Converts the text into one `InvoiceId`. A list that is too long for that loses its last ids.
/// None: no valid id is left.
pub(crate) fn as_one_id(text: &str) -> Option<InvoiceId> {
    InvoiceId::new(text).ok().or_else(|| {
        let listed = listed_ids(text);
        let ids: Vec<_> = listed.iter().map(InvoiceId::as_str).collect();
        (2..=ids.len())
            .rev()
            .find_map(|count| InvoiceId::new(&ids[..count].join(",")).ok())
    })
}
