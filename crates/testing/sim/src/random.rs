//! Random numbers that depend only on the seed.

use std::time::Duration;

use billing_env::RandomSource;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

/// A generator. Each part of the simulation has its own, so that one more draw in one part changes
/// nothing in the others.
pub struct SeededRandom(Mutex<SmallRng>);

impl SeededRandom {
    /// Generators of one seed differ by their `purpose`.
    pub fn new(seed: u64, purpose: &str) -> SeededRandom {
        let mut hasher = blake3::Hasher::new();
        hasher
            .update(&seed.to_le_bytes())
            .update(purpose.as_bytes());
        SeededRandom(Mutex::new(SmallRng::from_seed(
            *hasher.finalize().as_bytes(),
        )))
    }

    /// Returns a number below `bound`, which must not be 0.
    pub fn below(&self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Returns a duration between both, in milliseconds, both included.
    pub fn between_ms(&self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.below(to - from + 1))
    }

    /// Returns one element. Returns `None` for an empty slice, and then draws nothing.
    pub fn pick<T: Clone>(&self, among: &[T]) -> Option<T> {
        (!among.is_empty()).then(|| self.one_of(among))
    }

    /// Returns one element of a slice that is not empty.
    pub fn one_of<T: Clone>(&self, among: &[T]) -> T {
        among[self.below(among.len() as u64) as usize].clone()
    }
}

impl RandomSource for SeededRandom {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().fill_bytes(bytes);
    }
}
