//! Keeps the result of a large query in a temporary file. So the database holds its snapshot or
//! lock only briefly, runs a costly query only once, and the reader's memory does not grow.

use std::io::{BufReader, BufWriter, Seek, Write};
use std::path::Path;

use serde_json::de::{IoRead, StreamDeserializer};
use tempfile::SpooledTempFile;

use crate::database::{Cells, Database, Sql};
use crate::error::{Error, setup_error};

/// Rows that are handled at once.
pub const BATCH_ROWS: usize = 500;
/// A smaller result needs no file.
const IN_MEMORY_BYTES_MAX: usize = 1 << 20;

/// The rows that were not read yet.
pub struct Spool(StreamDeserializer<'static, IoRead<BufReader<SpooledTempFile>>, Cells>);

impl Spool {
    /// The file in `folder` has no name, and disappears with the process.
    pub async fn fill(database: &Database, sql: &Sql, folder: &Path) -> Result<Spool, Error> {
        let failed = |error: std::io::Error| {
            setup_error!(
                "cannot keep rows in a file in {}: {error}",
                folder.display()
            )
        };
        let mut file = BufWriter::new(SpooledTempFile::new_in(IN_MEMORY_BYTES_MAX, folder));
        let mut append =
            |row| serde_json::to_writer(&mut file, &row).map_err(|error| failed(error.into()));
        database.session().await?.scan(sql, &mut append).await?;
        file.flush().map_err(failed)?;
        let mut file = file.into_parts().0;
        file.rewind().map_err(failed)?;
        let rows = serde_json::Deserializer::from_reader(BufReader::new(file));
        Ok(Spool(rows.into_iter()))
    }

    /// Empty after the last row.
    pub fn next_batch(&mut self) -> Result<Vec<Cells>, Error> {
        let rows: Result<_, _> = self.0.by_ref().take(BATCH_ROWS).collect();
        rows.map_err(|error| setup_error!("cannot read the temporary file of rows: {error}"))
    }
}
