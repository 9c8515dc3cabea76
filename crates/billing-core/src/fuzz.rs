//! Decoders of this crate as functions of bytes: snapshots and backups, commands and replies, audit
//! records, ids. Each panics if a decoder breaks its contract. The tests below call them, and
//! cargo-fuzz does too.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use serde::{Serialize, de::DeserializeOwned};

use crate::*;

/// Reads the bytes as a snapshot, and returns its state hash, or None if they are refused. Panics
/// if writing and reading the ledger again changes the hash.
pub fn ledger(mut bytes: &[u8]) -> Option<[u8; 32]> {
    let ledger = Ledger::read_from(&mut bytes).ok()?;
    let mut written = Vec::new();
    ledger
        .write_to(&mut written)
        .expect("a Vec takes every byte");
    let again = Ledger::read_from(&mut written.as_slice()).expect("what was written is read");
    assert_eq!(again.state_hash(), ledger.state_hash());
    Some(ledger.state_hash())
}

/// Decodes the bytes with postcard as each type that the Raft log stores or nodes exchange. Panics
/// if a decoded value encodes to more bytes, or reads back as another value.
pub fn packed(bytes: &[u8]) {
    packed_as::<Command>(bytes);
    packed_as::<Reply>(bytes);
    packed_as::<Rejection>(bytes);
    packed_as::<Stamp>(bytes);
    packed_as::<Vec<(Actor, Command)>>(bytes);
    packed_as::<AuditEvent>(bytes);
}

fn packed_as<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) {
    let Ok((value, rest)) = postcard::take_from_bytes::<T>(bytes) else {
        return;
    };
    let written = postcard::to_vec(&value).expect("a Vec takes every byte");
    assert!(
        written.len() <= bytes.len() - rest.len(),
        "the decoder must not add data"
    );
    assert_eq!(postcard::from_bytes::<T>(&written).ok(), Some(value));
}

/// Decodes the bytes as an audit record. Panics if they are accepted, but decoding them field by
/// field gives other values.
pub fn audit(bytes: &[u8]) {
    if let Ok(record) = AuditRecord::from_canonical(bytes, CHAIN_START) {
        // The bytes are the fields one after another, and nothing else.
        let (index, rest) = postcard::take_from_bytes::<u64>(bytes).expect("an index");
        let (at, rest) = postcard::take_from_bytes::<ClusterTime>(rest).expect("a time");
        let (wall, rest) = postcard::take_from_bytes::<WallTime>(rest).expect("a time");
        let (actor, rest) = postcard::take_from_bytes::<Actor>(rest).expect("a name");
        let (what, rest) = postcard::take_from_bytes::<AuditEvent>(rest).expect("what happened");
        assert_eq!(
            (index, at, wall, actor, what),
            (
                record.index,
                record.at,
                record.wall,
                record.actor,
                record.what
            )
        );
        let rest = postcard::from_bytes(rest).expect("all that is left");
        assert_eq!((record.invoice, record.token, record.key), rest);
    }
}

/// Parses the bytes as each kind of textual id, as an idempotency key and as a currency. Panics if
/// an accepted value prints as another text. A currency may differ in case.
pub fn ids(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    spelled::<InvoiceId>(text);
    spelled::<CustomerId>(text);
    spelled::<HolderId>(text);
    spelled::<Reference>(text);
    spelled::<ObjectId>(text);
    spelled::<ProviderId>(text);
    spelled::<AccountId>(text);
    spelled::<Detail>(text);
    spelled::<DeclineCode>(text);
    spelled::<Evidence>(text);
    spelled::<Actor>(text);
    spelled::<LedgerId>(text);
    spelled::<IdempotencyKey>(text);
    if let Ok(currency) = Currency::new(text) {
        assert!(currency.as_str().eq_ignore_ascii_case(text));
    }
}

fn spelled<T: FromStr + Display>(text: &str) {
    if let Ok(value) = T::from_str(text) {
        assert_eq!(value.to_string(), text);
    }
}

/// Panics if the decoder breaks its contract.
pub type Body = fn(&[u8]);

/// The fuzz targets by name, for cargo-fuzz.
pub const BODIES: &[(&str, Body)] = &[
    ("core_ledger", |bytes| {
        ledger(bytes);
    }),
    ("core_packed", packed),
    ("core_audit", audit),
    ("core_ids", ids),
];

#[cfg(test)]
mod tests {
    use billing_testkit::fuzz::{CountingAllocator, Decoder, Memory};

    use super::*;
    use crate::ledger::tests::{bootstrapped, busy, busy_commands, bytes, text};

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn a_ledger_is_read_whole_or_refused() {
        let ledgers = [
            Ledger::new(Config::default()),
            bootstrapped(Config::default()),
            busy(),
        ];
        let decoder = Decoder {
            name: "core_ledger",
            seeds: &ledgers.map(|ledger| bytes(&ledger)),
            words: &[],
            memory: Memory {
                fixed: 1 << 20,
                per_byte: 64,
            },
        };
        decoder.check_sealed(ledger);
    }

    #[test]
    fn packed_bytes_are_unpacked_or_refused() {
        fn pack<T: Serialize>(value: &T) -> Vec<u8> {
            postcard::to_vec(value).expect("packed")
        }
        let commands = busy_commands();
        let mut seeds: Vec<Vec<u8>> = commands.iter().map(pack).collect();
        let sent: Vec<(Actor, Command)> = commands
            .into_iter()
            .map(|one| (text("tester"), one))
            .collect();
        seeds.push(pack(&sent));
        seeds.push(pack(&Stamp::default()));
        seeds.push(pack(&Rejection::NotFound {
            invoice: text("inv-7"),
        }));
        let (records, _) = busy().audit(1, 100);
        seeds.extend(records.iter().map(|record| pack(&record.what)));
        let decoder = Decoder {
            name: "core_packed",
            seeds: &seeds,
            words: &[],
            // postcard never allocates more items than there are bytes. An item takes one to three
            // bytes packed, and up to 180 in memory.
            memory: Memory {
                fixed: 64 * 1024,
                per_byte: 512,
            },
        };
        decoder.check(packed);
    }

    #[test]
    fn an_audit_record_is_read_whole_or_refused() {
        let decoder = Decoder {
            name: "core_audit",
            seeds: &crate::ledger::tests::audit_records::every_kind(),
            words: &[b"\xff\xff\xff\xff\xff\xff\xff\xff", b"\x80\0", b"\0\0\0\0"],
            memory: Memory {
                fixed: 8_192,
                per_byte: 64,
            },
        };
        decoder.check(audit);
    }

    #[test]
    fn every_id_has_one_spelling() {
        let seeds = [
            "inv-7",
            "demo.1.inv-7",
            "demo.1000000.inv.7",
            "EUR",
            "Zoë's laptop",
            "pi_3N",
        ]
        .map(|text| text.as_bytes().to_vec());
        let decoder = Decoder {
            name: "core_ids",
            seeds: &seeds,
            words: &[b".", b"0", b"+1", b"\0", b" ", b"\xc3\xa9", b"1000001"],
            memory: Memory {
                fixed: 4_096,
                per_byte: 16,
            },
        };
        decoder.check(ids);
    }
}
