//! Keeps the result of a large query in a temporary file. So the database holds its snapshot or
//! lock only briefly, runs a costly query only once, and the reader's memory does not grow.

use std::io::{self, BufRead, BufReader, BufWriter, Lines, Seek, Write};
use std::path::Path;

use tempfile::SpooledTempFile;

use crate::database::{Cells, Database, Sql};
use crate::error::{Error, setup_error};

/// Rows that are handled at once.
pub const BATCH_ROWS: usize = 500;
/// A smaller result needs no file.
const IN_MEMORY_BYTES_MAX: usize = 1 << 20;

/// The rows that were not read yet, each as a line of JSON.
pub struct Spool(Lines<BufReader<SpooledTempFile>>);

impl Spool {
    /// Runs the query, and keeps all its rows. The file in `folder` has no name, and disappears
    /// with the process.
    pub async fn fill(database: &Database, sql: &Sql, folder: &Path) -> Result<Spool, Error> {
        let failed = |error: io::Error| {
            setup_error!(
                "cannot keep rows in a file in {}: {error}",
                folder.display()
            )
        };
        let mut file = BufWriter::new(SpooledTempFile::new_in(IN_MEMORY_BYTES_MAX, folder));
        let mut append = |row| {
            serde_json::to_writer(&mut file, &row).map_err(|error| failed(error.into()))?;
            file.write_all(b"\n").map_err(failed)
        };
        database.session().await?.scan(sql, &mut append).await?;
        file.flush().map_err(failed)?;
        let mut file = file.into_parts().0;
        file.rewind().map_err(failed)?;
        Ok(Spool(BufReader::new(file).lines()))
    }

    /// Returns up to [`BATCH_ROWS`] further rows, and none after the last one.
    pub fn next_batch(&mut self) -> Result<Vec<Cells>, Error> {
        let rows: io::Result<Vec<Cells>> = self
            .0
            .by_ref()
            .take(BATCH_ROWS)
            .map(|line| Ok(serde_json::from_str(&line?)?))
            .collect();
        rows.map_err(|error| setup_error!("cannot read the temporary file of rows: {error}"))
    }
}
