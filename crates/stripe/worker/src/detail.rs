//! Fits a worker's words into a text of the ledger.

use billing_types::limits::EVIDENCE_BYTES_MAX;

/// Returns the text as one line, cut to the length that the ledger accepts.
pub fn fit_detail(text: &str) -> String {
    billing_types::fit_line(text, EVIDENCE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use billing_types::Detail;

    use super::*;

    #[test]
    fn the_ledger_accepts_a_long_text_with_several_lines() {
        let line = fit_detail(&format!("a\nb{}", "é".repeat(1_000)));
        assert_eq!(line, format!("a b{}", "é".repeat(510)));
        assert!(Detail::new(&line).is_ok());
    }
}
