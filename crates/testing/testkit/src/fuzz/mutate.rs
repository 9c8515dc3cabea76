//! Generates bad input from the real encodings of a format: flipped bits, cut ends, repeated,
//! swapped and spliced pieces, huge lengths, known words in wrong places, and random bytes.

use std::fmt;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

/// Changes that are made to one real encoding.
const MUTATIONS_MAX: usize = 6;
const NOISE_BYTES_MAX: usize = 512;
const WORDS_MAX: usize = 24;
/// An input has at most four times the bytes of the longest seed plus this many: repeats would
/// double it again and again.
const SLACK_BYTES: usize = 4_096;

/// Numbers around which integer code tends to fail: signs, widths, the largest value of each width,
/// and values that overflow when doubled.
const EDGES: [u64; 16] = [
    0,
    1,
    2,
    0x7f,
    0x80,
    0xff,
    0x100,
    0x7fff,
    0xffff,
    0x1_0000,
    0x7fff_ffff,
    0xffff_ffff,
    0x1_0000_0000,
    0x7fff_ffff_ffff_ffff,
    0x8000_0000_0000_0000,
    u64::MAX,
];

/// One input for a decoder.
#[derive(Clone, PartialEq, Eq)]
pub struct Input {
    pub bytes: Vec<u8>,
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} bytes {} ({:?})",
            self.bytes.len(),
            hex(&self.bytes),
            String::from_utf8_lossy(&self.bytes)
        )
    }
}

/// Two digits for each byte, as in the files in `corpus/`.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[derive(Clone, Debug)]
enum Mutation {
    Flip(Index, u8),
    Set(Index, u8),
    Cut(Index),
    Remove(Index, Index),
    Repeat(Index, Index),
    Exchange(Index, Index),
    Insert(Index, Vec<u8>),
    Splice {
        from: Index,
        piece: (Index, Index),
        at: Index,
        over: bool,
    },
    Word {
        word: Index,
        at: Index,
        over: bool,
    },
    /// Overwrites the bytes there with a number.
    Number {
        at: Index,
        value: Number,
    },
}

#[derive(Clone, Debug)]
enum Number {
    Little(u64, usize),
    Big(u64, usize),
    Varint(u64),
}

impl Number {
    fn bytes(&self) -> Vec<u8> {
        match self {
            Number::Little(value, width) => value.to_le_bytes()[..*width].to_vec(),
            Number::Big(value, width) => value.to_be_bytes()[8 - *width..].to_vec(),
            Number::Varint(value) => {
                let mut left = *value;
                let mut bytes = Vec::new();
                loop {
                    let byte = (left & 0x7f) as u8;
                    left >>= 7;
                    if left == 0 {
                        bytes.push(byte);
                        return bytes;
                    }
                    bytes.push(byte | 0x80);
                }
            }
        }
    }
}

fn number() -> impl Strategy<Value = Number> {
    let edge = proptest::sample::select(EDGES.to_vec());
    let value = prop_oneof![3 => edge, 1 => any::<u64>(), 1 => 0_u64..64];
    let width = proptest::sample::select(vec![1_usize, 2, 4, 8]);
    (value, width, 0..3_u8).prop_map(|(value, width, kind)| match kind {
        0 => Number::Little(value, width),
        1 => Number::Big(value, width),
        _ => Number::Varint(value),
    })
}

fn mutation() -> impl Strategy<Value = Mutation> {
    let at = any::<Index>;
    prop_oneof![
        3 => (at(), 0..8_u8).prop_map(|(at, bit)| Mutation::Flip(at, bit)),
        2 => (at(), any::<u8>()).prop_map(|(at, byte)| Mutation::Set(at, byte)),
        2 => at().prop_map(Mutation::Cut),
        1 => (at(), at()).prop_map(|(from, to)| Mutation::Remove(from, to)),
        1 => (at(), at()).prop_map(|(from, to)| Mutation::Repeat(from, to)),
        1 => (at(), at()).prop_map(|(one, other)| Mutation::Exchange(one, other)),
        1 => (at(), vec(any::<u8>(), 1..16)).prop_map(|(at, bytes)| Mutation::Insert(at, bytes)),
        2 => (at(), (at(), at()), at(), any::<bool>())
            .prop_map(|(from, piece, at, over)| Mutation::Splice { from, piece, at, over }),
        2 => (at(), at(), any::<bool>()).prop_map(|(word, at, over)| Mutation::Word { word, at, over }),
        3 => (at(), number()).prop_map(|(at, value)| Mutation::Number { at, value }),
    ]
}

/// Orders two positions, both in `0..=length`.
fn range(length: usize, one: &Index, other: &Index) -> std::ops::Range<usize> {
    let one = one.index(length + 1);
    let other = other.index(length + 1);
    one.min(other)..one.max(other)
}

fn put(bytes: &mut Vec<u8>, at: &Index, piece: &[u8], over: bool) {
    let at = at.index(bytes.len() + 1);
    let end = if over {
        (at + piece.len()).min(bytes.len())
    } else {
        at
    };
    bytes.splice(at..end, piece.iter().copied());
}

impl Mutation {
    fn apply(&self, bytes: &mut Vec<u8>, seeds: &[Vec<u8>], words: &[&[u8]]) {
        let length = bytes.len();
        match self {
            Mutation::Flip(..) | Mutation::Set(..) | Mutation::Exchange(..) if length == 0 => {}
            Mutation::Flip(at, bit) => bytes[at.index(length)] ^= 1 << bit,
            Mutation::Set(at, byte) => bytes[at.index(length)] = *byte,
            Mutation::Exchange(one, other) => bytes.swap(one.index(length), other.index(length)),
            Mutation::Cut(at) => bytes.truncate(at.index(length + 1)),
            Mutation::Remove(from, to) => {
                bytes.drain(range(length, from, to));
            }
            Mutation::Repeat(from, to) => {
                let range = range(length, from, to);
                let piece = bytes[range.clone()].to_vec();
                bytes.splice(range.end..range.end, piece);
            }
            Mutation::Insert(at, piece) => put(bytes, at, piece, false),
            Mutation::Splice {
                from,
                piece: (start, end),
                at,
                over,
            } => {
                let other = from.get(seeds);
                let piece = &other[range(other.len(), start, end)];
                put(bytes, at, piece, *over);
            }
            Mutation::Word { .. } if words.is_empty() => {}
            Mutation::Word { word, at, over } => {
                put(bytes, at, words[word.index(words.len())], *over)
            }
            Mutation::Number { at, value } => put(bytes, at, &value.bytes(), true),
        }
    }
}

/// Generates inputs from `seeds`, the real encodings, and `words`, byte strings of the format.
/// `seeds` must not be empty.
pub fn inputs(seeds: &[Vec<u8>], words: &'static [&'static [u8]]) -> BoxedStrategy<Input> {
    assert!(!seeds.is_empty(), "a decoder is tried with real encodings");
    let bytes_max = 4 * seeds.iter().map(Vec::len).max().unwrap_or(0) + SLACK_BYTES;
    let seeds: Arc<[Vec<u8>]> = seeds.into();
    let changed =
        (any::<Index>(), vec(mutation(), 1..=MUTATIONS_MAX)).prop_map(move |(of, mutations)| {
            let mut bytes = of.get(&seeds).clone();
            for mutation in &mutations {
                mutation.apply(&mut bytes, &seeds, words);
                bytes.truncate(bytes_max);
            }
            Input { bytes }
        });
    let noise = vec(any::<u8>(), 0..NOISE_BYTES_MAX).prop_map(|bytes| Input { bytes });
    let prose = vec(any::<Index>(), 0..WORDS_MAX).prop_map(move |places| Input {
        bytes: match words {
            [] => Vec::new(),
            words => places
                .iter()
                .map(|at| words[at.index(words.len())])
                .collect::<Vec<_>>()
                .concat(),
        },
    });
    prop_oneof![12 => changed, 2 => noise, 1 => prose].boxed()
}
