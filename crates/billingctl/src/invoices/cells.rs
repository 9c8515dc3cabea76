//! The cells of one line in one allocation. An export stays in memory, and a `String` for each cell
//! would take several times the size of the file.

/// Stands between two cells. No UTF-8 text has this byte.
const SEPARATOR: u8 = 0xff;

#[derive(Debug)]
pub struct Cells(Box<[u8]>);

impl Cells {
    pub fn new(cells: &[String]) -> Cells {
        let cells: Vec<_> = cells.iter().map(String::as_bytes).collect();
        Cells(cells.join(&SEPARATOR).into())
    }

    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.parts().map(text)
    }

    pub fn get(&self, place: usize) -> Option<&str> {
        self.parts().nth(place).map(text)
    }

    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        self.0.split(|byte| *byte == SEPARATOR)
    }
}

fn text(part: &[u8]) -> &str {
    str::from_utf8(part).expect("each part was a String")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_read_back_in_its_place() {
        let texts = ["", "Müller, \u{ff}\0\n", "", "49.00", ""];
        let cells = Cells::new(&texts.map(str::to_owned));
        assert!(cells.iter().eq(texts));
        assert_eq!(cells.get(3), Some("49.00"));
        assert_eq!(cells.get(5), None);
    }
}
