//! Tries a decoder with bad input: random bytes and damaged copies of real encodings, the same ones
//! at every run. A test fails when the decoder panics or holds more memory than its bound.
//!
//! - `FUZZ_CASES=100000 cargo test --workspace fuzz` tries more inputs than [`CASES`];
//!   `FUZZ_SEED=7` tries other ones.
//! - A failure prints the input in hex. Put it on a line of `corpus/<name>`, and every later run
//!   tries it first.
//! - `FUZZ_TRACE=1` prints each input before it is tried, for an input that ends the process.
//! - `FUZZ_SEEDS_TO=folder` writes the real encodings there, one folder for each decoder, as seeds
//!   for another fuzzer.

mod allocated;
mod mutate;

use std::cell::Cell;
use std::fs;
use std::panic;
use std::path::Path;
use std::sync::Once;

use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};

pub use allocated::{CountingAllocator, peak_of};
pub use mutate::{Input, hex, inputs};
pub use proptest;

/// Inputs for each decoder in the full size, unless `FUZZ_CASES` is set.
pub const CASES: u32 = 1_024;
const CASES_SMALL: u32 = 64;
const SHRINKS_MAX: u32 = 20_000;

/// The most memory that a decoder may hold at once: `fixed` bytes plus `per_byte` for each byte of
/// its input.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    pub fixed: usize,
    pub per_byte: usize,
}

impl Memory {
    fn of(self, input: usize) -> usize {
        self.fixed + self.per_byte * input
    }
}

/// A decoder and the material for its inputs.
pub struct Decoder<'a> {
    /// Unique among all crates: also the name of its file in `corpus/`.
    pub name: &'static str,
    /// Real encodings, which are damaged to make inputs.
    pub seeds: &'a [Vec<u8>],
    /// Byte strings that have a meaning in this format, such as field names. They are inserted at
    /// random positions.
    pub words: &'static [&'static [u8]],
    pub memory: Memory,
}

fn setting(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("{name} is a number, not {text:?}"),
    }
}

/// Gives the same inputs at every run; the name is part of the seed.
fn runner(name: &str) -> TestRunner {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&setting("FUZZ_SEED").unwrap_or(0).to_le_bytes());
    for (nth, byte) in name.bytes().enumerate() {
        seed[8 + nth % 24] ^= byte;
    }
    let cases = setting("FUZZ_CASES").map_or(crate::by_size(CASES_SMALL, CASES), |cases| {
        cases.try_into().unwrap_or(u32::MAX)
    });
    let config = Config {
        cases,
        max_shrink_iters: SHRINKS_MAX,
        failure_persistence: None, // Failures are kept by hand, in `corpus/`.
        ..Config::default()
    };
    TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &seed))
}

thread_local! {
    static QUIET: Cell<bool> = const { Cell::new(false) };
}

/// Silences panics on this thread: shrinking causes thousands, and the last one is reported at the
/// end.
fn quietly<T>(work: impl FnOnce() -> T) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let loud = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !QUIET.get() {
                loud(info);
            }
        }));
    });
    QUIET.set(true);
    let done = work();
    QUIET.set(false);
    done
}

/// Reads the inputs that failed in the past from `corpus/`. Each line is hex, with an optional
/// comment after `#`.
fn past_failures(name: &str) -> Vec<Vec<u8>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("corpus")
        .join(name);
    let Ok(text) = fs::read_to_string(&path) else {
        return Vec::new();
    };
    text.lines()
        .filter_map(|line| {
            let digits = line.split('#').next().unwrap_or_default().trim();
            (!digits.is_empty()).then(|| {
                unhex(digits).unwrap_or_else(|| panic!("{}: {line:?} is no hex", path.display()))
            })
        })
        .collect()
}

fn unhex(digits: &str) -> Option<Vec<u8>> {
    digits
        .as_bytes()
        .chunks(2)
        .map(|pair| {
            let text = std::str::from_utf8(pair)
                .ok()
                .filter(|pair| pair.len() == 2)?;
            u8::from_str_radix(text, 16).ok()
        })
        .collect()
}

fn write_seeds(decoder: &Decoder<'_>, folder: &Path) {
    let folder = folder.join(decoder.name);
    fs::create_dir_all(&folder).expect("a folder for the seeds");
    for (nth, seed) in decoder.seeds.iter().enumerate() {
        fs::write(folder.join(format!("seed-{nth}")), seed).expect("a seed is written");
    }
}

impl Decoder<'_> {
    /// Calls `body` with the real encodings, with the inputs in `corpus/`, and with damaged ones.
    ///
    /// # Panics
    /// When `body` panics, or holds more memory than its bound.
    pub fn check(&self, body: impl Fn(&[u8])) {
        if let Ok(folder) = std::env::var("FUZZ_SEEDS_TO") {
            write_seeds(self, Path::new(&folder));
        }
        let trace = std::env::var_os("FUZZ_TRACE").is_some();
        let largest = Cell::new((0, 0));
        let check_input = |bytes: &[u8]| {
            if trace {
                eprintln!("{}: {}", self.name, hex(bytes));
            }
            let ((), peak) = peak_of(|| body(bytes));
            let bound = self.memory.of(bytes.len());
            assert!(
                peak <= bound,
                "{}: held {peak} bytes at once for an input of {}, the bound is {bound}",
                self.name,
                bytes.len()
            );
            if peak > largest.get().0 {
                largest.set((peak, bytes.len()));
            }
        };
        self.seeds.iter().for_each(|seed| check_input(seed));
        for bytes in past_failures(self.name) {
            let checked = panic::catch_unwind(panic::AssertUnwindSafe(|| check_input(&bytes)));
            checked.unwrap_or_else(|said| {
                eprintln!(
                    "{} fails again with an input from corpus/: {}",
                    self.name,
                    hex(&bytes)
                );
                panic::resume_unwind(said)
            });
        }
        let mut runner = runner(self.name);
        let cases = runner.config().cases;
        let outcome = quietly(|| {
            runner.run(&inputs(self.seeds, self.words), |input| {
                check_input(&input.bytes);
                Ok(())
            })
        });
        panic_if_failed(self.name, outcome);
        let (peak, bytes) = largest.get();
        println!(
            "fuzz {}: {cases} cases, at most {peak} bytes held (for an input of {bytes})",
            self.name
        );
    }

    /// Checks an encoding with a checksum: `read` must refuse a damaged one (`None`), or return the
    /// value of one of the real encodings.
    ///
    /// # Panics
    /// When `read` returns another value, and in the cases of [`Decoder::check`].
    pub fn check_sealed<T: PartialEq + std::fmt::Debug>(&self, read: impl Fn(&[u8]) -> Option<T>) {
        let said: Vec<T> = self
            .seeds
            .iter()
            .map(|seed| read(seed).expect("a real encoding is read"))
            .collect();
        self.check(|bytes| {
            if let Some(found) = read(bytes) {
                assert!(said.contains(&found), "silently different: {found:?}");
            }
        });
    }
}

/// Checks `property` with generated values, the same ones at every run.
///
/// # Panics
/// When `property` panics. The message contains the smallest value that was found.
pub fn holds<S: Strategy>(name: &str, values: S, property: impl Fn(S::Value))
where
    S::Value: std::fmt::Debug,
{
    let mut runner = runner(name);
    let cases = runner.config().cases;
    let outcome = quietly(|| {
        runner.run(&values, |value| {
            property(value);
            Ok::<(), TestCaseError>(())
        })
    });
    panic_if_failed(name, outcome);
    println!("fuzz {name}: {cases} values");
}

fn panic_if_failed<T: std::fmt::Debug>(name: &str, outcome: Result<(), TestError<T>>) {
    match outcome {
        Ok(()) => {}
        Err(TestError::Fail(why, value)) => panic!("{name} broken by {value:?}: {why}"),
        Err(TestError::Abort(why)) => panic!("{name} was given up: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use proptest::strategy::ValueTree;

    use super::*;

    const MEMORY: Memory = Memory {
        fixed: 1_024,
        per_byte: 4,
    };

    /// Returns the panic message, if `check` panics.
    fn failure_of(body: impl Fn(&[u8])) -> Option<String> {
        let seeds = [b"\x04\0\0\0four".to_vec()];
        let decoder = Decoder {
            name: "a test decoder",
            seeds: &seeds,
            words: &[],
            memory: MEMORY,
        };
        let outcome = catch_unwind(AssertUnwindSafe(|| decoder.check(body)));
        outcome
            .err()
            .map(|said| said.downcast_ref::<String>().cloned().unwrap_or_default())
    }

    fn length(bytes: &[u8]) -> Option<usize> {
        let head = bytes.first_chunk::<4>()?;
        usize::try_from(u32::from_le_bytes(*head)).ok()
    }

    #[test]
    fn a_panic_is_reported_with_its_input() {
        let said = failure_of(|bytes| {
            if let Some(length) = length(bytes) {
                let _ = bytes[4..][..length.min(100)].to_vec();
            }
        });
        assert!(
            said.is_some_and(|said| said.contains("broken by ") && said.contains("out of range"))
        );
    }

    #[test]
    fn an_allocation_by_an_unchecked_length_is_reported() {
        let said = failure_of(|bytes| drop(length(bytes).map(Vec::<u8>::with_capacity)));
        assert!(said.is_some_and(|said| said.contains("bytes at once for an input of")));
    }

    #[test]
    fn a_changed_value_behind_a_checksum_is_reported() {
        let seeds = [b"seal".to_vec()];
        let decoder = Decoder {
            name: "a test decoder",
            seeds: &seeds,
            words: &[],
            memory: MEMORY,
        };
        let read = |bytes: &[u8]| Some(bytes.to_vec());
        let outcome = catch_unwind(AssertUnwindSafe(|| decoder.check_sealed(read)));
        assert!(outcome.is_err());
    }

    #[test]
    fn a_sound_decoder_passes() {
        let said = failure_of(|bytes| {
            let body = length(bytes).and_then(|length| bytes.get(4..)?.get(..length));
            drop(body.map(<[u8]>::to_vec));
        });
        assert_eq!(said, None);
    }

    #[test]
    fn two_runs_try_the_same_inputs() {
        let draw = || {
            let mut runner = runner("a name");
            let seeds = [b"one".to_vec(), b"another".to_vec()];
            let inputs = inputs(&seeds, &[b"word"]);
            let one = |_| inputs.new_tree(&mut runner).expect("an input");
            let trees: Vec<_> = (0..64).map(one).collect();
            trees
                .iter()
                .map(|tree| {
                    let input = tree.current();
                    assert_eq!(unhex(&hex(&input.bytes)), Some(input.bytes.clone()));
                    input
                })
                .collect::<Vec<Input>>()
        };
        assert_eq!(draw(), draw());
        assert_eq!(unhex("0"), None);
        assert_eq!(unhex("0g"), None);
    }
}
