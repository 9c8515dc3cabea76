//! Compares every block that redb reads with a checksum, so redb never sees damaged bytes. redb has
//! checksums of its own, but does not compare them when it reads.
//!
//! The checksums are in a second file, so that earlier releases still open the archive. Both files
//! are synced together, and redb refers only to blocks that it has synced.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use redb::{BackendError, StorageBackend};

use crate::codec::FolderSeed;
use crate::error::is_lost;

/// redb's page size. It reads and writes whole blocks, except for its header in the first one.
pub(crate) const BLOCK_BYTES: usize = 4096;
const HEADER_BYTES: usize = 320;
const SUM_BYTES: usize = 4;
/// What [`CheckedBlocks::compute_sums`] reads at a time.
const SUMMED_BYTES: usize = 256 * BLOCK_BYTES;

/// A storage backend for redb that keeps a checksum of each block in a second file.
///
/// That file begins with the checksums of the newest two headers, because redb overwrites its
/// header. One checksum for each further block follows.
#[derive(Debug, Clone)]
pub(crate) struct CheckedBlocks(Arc<BlockFiles>);

#[derive(Debug)]
struct BlockFiles {
    blocks: Box<dyn StorageBackend>,
    sums: Box<dyn StorageBackend>,
    seed: FolderSeed,
    /// False until the checksums are known to be those of an intact file.
    is_trusted: AtomicBool,
    damage: OnceLock<String>,
}

/// Where the checksum of the block at `offset` is.
fn checksum_offset(offset: u64) -> u64 {
    (offset.div_ceil(BLOCK_BYTES as u64) + 1) * SUM_BYTES as u64
}

impl CheckedBlocks {
    /// Wraps redb's file `blocks` and the checksum file `sums`. The header's checksum is kept up to
    /// date only after [`CheckedBlocks::trust`].
    pub fn new(
        blocks: Box<dyn StorageBackend>,
        sums: Box<dyn StorageBackend>,
        seed: FolderSeed,
    ) -> CheckedBlocks {
        CheckedBlocks(Arc::new(BlockFiles {
            blocks,
            sums,
            seed,
            is_trusted: AtomicBool::new(false),
            damage: OnceLock::new(),
        }))
    }

    /// The first damage that a read has met.
    pub fn damage(&self) -> Option<&str> {
        self.0.damage.get().map(String::as_str)
    }

    fn damaged(&self, what: String) -> io::Error {
        let what = self.0.damage.get_or_init(|| what);
        io::Error::new(io::ErrorKind::InvalidData, what.clone())
    }

    fn read_from(&self, file: &dyn StorageBackend, offset: u64, out: &mut [u8]) -> io::Result<()> {
        file.read(offset, out).map_err(|error| {
            let error = io::Error::from(error);
            if is_lost(&error) {
                self.damaged(format!("a block cannot be read: {error}"))
            } else {
                error
            }
        })
    }

    fn sum(&self, bytes: &[u8]) -> [u8; SUM_BYTES] {
        crc32c::crc32c_append(self.0.seed.0, bytes).to_le_bytes()
    }

    fn write_sums(&self, offset: u64, blocks: &[u8]) -> io::Result<()> {
        let sums = blocks.chunks(BLOCK_BYTES).flat_map(|block| self.sum(block));
        let sums: Vec<u8> = sums.collect();
        Ok(self.0.sums.write(checksum_offset(offset), &sums)?)
    }

    fn header_sum(&self) -> io::Result<[u8; SUM_BYTES]> {
        let mut header = [0; HEADER_BYTES];
        self.read_from(&*self.0.blocks, 0, &mut header)?;
        Ok(self.sum(&header))
    }

    /// Whether the checksums belong to the file as it is. False if there are no checksums yet, an
    /// earlier release has written the archive since, or its header is damaged.
    pub fn has_sums(&self) -> io::Result<bool> {
        let header = self.header_sum()?;
        if self.0.sums.len()? < 2 * SUM_BYTES as u64 {
            return Ok(false);
        }
        let mut known = [0; 2 * SUM_BYTES];
        self.read_from(&*self.0.sums, 0, &mut known)?;
        Ok(known.chunks(SUM_BYTES).any(|known| known == header))
    }

    /// Computes the checksums of the blocks as they are. redb must then verify the file.
    pub fn compute_sums(&self) -> io::Result<()> {
        let length = self.len()?;
        self.0.sums.set_len(0)?;
        self.0.sums.set_len(checksum_offset(length))?;
        let mut blocks = vec![0; SUMMED_BYTES];
        for offset in (BLOCK_BYTES as u64..length).step_by(SUMMED_BYTES) {
            let blocks = &mut blocks[..(length - offset).min(SUMMED_BYTES as u64) as usize];
            self.read_from(&*self.0.blocks, offset, blocks)?;
            self.write_sums(offset, blocks)?;
        }
        Ok(())
    }

    /// Marks the checksums as those of an intact file, by storing the checksum of its header. From
    /// now on [`CheckedBlocks::has_sums`] is true at each start.
    pub fn trust(&self) -> io::Result<()> {
        self.0.is_trusted.store(true, Ordering::Relaxed);
        Ok(self.0.sums.write(0, &self.header_sum()?.repeat(2))?)
    }
}

impl StorageBackend for CheckedBlocks {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.blocks.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.read_from(&*self.0.blocks, offset, out)?;
        if offset == 0 {
            return Ok(());
        }
        let mut sums = vec![0; out.len().div_ceil(BLOCK_BYTES) * SUM_BYTES];
        self.read_from(&*self.0.sums, checksum_offset(offset), &mut sums)?;
        let mut blocks = out.chunks(BLOCK_BYTES).zip(sums.chunks(SUM_BYTES));
        match blocks.position(|(block, sum)| self.sum(block) != sum) {
            None => Ok(()),
            Some(nth) => Err(self
                .damaged(format!(
                    "the block at byte {} does not match its checksum",
                    offset + (nth * BLOCK_BYTES) as u64
                ))
                .into()),
        }
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.0.sums.set_len(checksum_offset(length))?;
        self.0.blocks.set_len(length)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.sums.sync_data()?;
        self.0.blocks.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if offset > 0 {
            self.write_sums(offset, data)?;
        } else if self.0.is_trusted.load(Ordering::Relaxed) {
            let both = [self.header_sum()?, self.sum(data)];
            self.0.sums.write(0, both.as_flattened())?;
        }
        self.0.blocks.write(offset, data)
    }
}
