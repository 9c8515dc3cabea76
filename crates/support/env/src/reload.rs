//! Decides when a program that polls a file may use its contents. Reads no file itself.

/// The last readings of a polled file, or of a set of files.
///
/// Contents count once two readings in a row agree. So a program does not act on a file that `cp`
/// or an editor is still writing. Comparing contents works for a rename, a write in place, and the
/// swapped symbolic link of a Kubernetes volume alike.
pub struct Readings<T> {
    last: Option<T>,
    last_stable: Option<T>,
}

/// Contents that two readings in a row have shown.
pub struct Stable<T> {
    pub contents: T,
    /// They differ from the stable contents before them, or are the first.
    pub is_new: bool,
}

impl<T> Default for Readings<T> {
    fn default() -> Self {
        Readings {
            last: None,
            last_stable: None,
        }
    }
}

impl<T: Clone + PartialEq> Readings<T> {
    /// Notes a reading, and returns it if the previous one was the same.
    pub fn note(&mut self, contents: T) -> Option<Stable<T>> {
        if self.last.as_ref() != Some(&contents) {
            self.last = Some(contents);
            return None;
        }
        let is_new = self.last_stable != self.last;
        if is_new {
            self.last_stable.clone_from(&self.last);
        }
        Some(Stable { contents, is_new })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_count_after_two_equal_readings_and_are_new_once() {
        let mut readings = Readings::default();
        let noted = ["old", "old", "old", "ne", "new", "new", "", "new", "new"]
            .map(|text| readings.note(text).map(|stable| stable.is_new));
        let new = Some(true);
        let same = Some(false);
        assert_eq!(noted, [None, new, same, None, None, new, None, None, same]);
    }
}
