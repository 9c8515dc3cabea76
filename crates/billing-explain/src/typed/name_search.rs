//! Finds an invoice by a part of its id or of its customer's name, however a person spells it.

use percent_encoding::percent_decode_str;

use super::text::folded;

/// The words of a search, without letter case, accents and punctuation.
#[derive(Clone, Debug, Default)]
pub struct NameSearch(Vec<String>);

impl NameSearch {
    /// A text without words finds everything.
    pub fn new(text: &str) -> NameSearch {
        let mut words: Vec<_> = text.split_whitespace().map(folded).collect();
        words.retain(|word| !word.is_empty());
        if words.is_empty() {
            // A name can consist of signs alone.
            words.extend(text.split_whitespace().map(str::to_owned));
        }
        NameSearch(words)
    }

    /// Returns the words in the form of [`NameSearch::comparable`].
    pub fn words(&self) -> &[String] {
        &self.0
    }

    /// Whether each word is a part of the invoice's id or of the customer's name.
    pub fn finds(&self, invoice_id: &str, customer_id: &str) -> bool {
        if self.0.is_empty() {
            return true;
        }
        let customer = percent_decode_str(customer_id).decode_utf8_lossy();
        let names = [invoice_id, &customer].map(Self::comparable);
        self.0
            .iter()
            .all(|word| names.iter().any(|name| name.contains(word)))
    }

    /// Drops a name's letter case, accents and punctuation. A name of signs alone stays as it is.
    pub fn comparable(name: &str) -> String {
        let folded = folded(name);
        if folded.is_empty() {
            name.to_owned()
        } else {
            folded
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_must_be_in_the_id_or_the_name() {
        let finds = |text| NameSearch::new(text).finds("RE-2026/17", "Caf%C3%A9%20M%C3%BCller");
        for text in ["", "re2026", "RE-2026/1", "cafe", "MÜLLER 17"] {
            assert!(finds(text), "{text}");
        }
        for text in ["miller", "cafe 18", "c3", "+"] {
            assert!(!finds(text), "{text}");
        }
    }
}
