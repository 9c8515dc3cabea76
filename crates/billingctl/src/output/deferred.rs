//! Keeps a failed write to stdout from ending a command before its verdict. A closed pipe or a full
//! disk must not hide that a charge may have taken money.

use std::io::{self, Write};

/// A writer that reports errors only in `flush`, and discards all output after the first one.
///
/// Stdout is flushed after the command has chosen its exit code. A command whose output has no
/// bound flushes as it goes, and so stops when its reader has left.
pub struct DeferredErrors<'a> {
    out: &'a mut dyn Write,
    error: Option<io::Error>,
}

impl<'a> DeferredErrors<'a> {
    pub fn new(out: &'a mut dyn Write) -> Self {
        DeferredErrors { out, error: None }
    }
}

impl Write for DeferredErrors<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.error.is_none() {
            self.error = self.out.write_all(bytes).err();
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        match &self.error {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => self.out.flush(),
        }
    }
}
