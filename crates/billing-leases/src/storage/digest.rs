//! Hashes records for the state hash, by which replicas are compared. serde turns a record into
//! canonical bytes (fixed-width little-endian numbers, lengths before contents, variants by
//! number), so every stored field is hashed. Audit records are hashed in another form, see
//! billing-types' `audit.rs`.

use serde::ser::{self, Serialize};
use std::fmt;

/// Appends the canonical bytes of `value` to `into`.
pub fn write_canonical<T: Serialize + ?Sized>(value: &T, into: &mut Vec<u8>) {
    // Fails only for a sequence of unknown length, which no record has.
    value
        .serialize(&mut Canonical { bytes: into })
        .expect("records serialize");
}

/// Returns the first 128 bits of the BLAKE3 hash of `tag` and the record. Overwrites `scratch`. The
/// state hash adds the digests of all records, so one record can be replaced without hashing the
/// others.
pub fn digest<T: Serialize + ?Sized>(tag: Tag, value: &T, scratch: &mut Vec<u8>) -> u128 {
    scratch.clear();
    scratch.push(tag as u8);
    write_canonical(value, scratch);
    let hash = blake3::hash(scratch);
    let mut first = [0; 16];
    first.copy_from_slice(&hash.as_bytes()[..16]);
    u128::from_le_bytes(first)
}

/// Goes into the hash, so that records of different kinds never have the same digest.
#[derive(Clone, Copy)]
#[repr(u8)]
pub enum Tag {
    Invoice = 1,
    Session = 2,
    Request = 3,
    Ended = 4,
    Outcome = 5,
    ExtendedInvoice = 6,
    Ticket = 7,
    RetryId = 8,
}

struct Canonical<'a> {
    bytes: &'a mut Vec<u8>,
}

impl Canonical<'_> {
    fn length(&mut self, length: usize) {
        self.bytes.extend_from_slice(&(length as u64).to_le_bytes());
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unhashable(String);

impl ser::Error for Unhashable {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(message.to_string())
    }
}

macro_rules! numbers {
    ($($method:ident: $number:ty),*) => {
        $(fn $method(self, value: $number) -> Result<(), Unhashable> {
            self.bytes.extend_from_slice(&value.to_le_bytes());
            Ok(())
        })*
    };
}

impl ser::Serializer for &mut Canonical<'_> {
    type Ok = ();
    type Error = Unhashable;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers!(
        serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64,
        serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64, serialize_u128: u128,
        serialize_f32: f32, serialize_f64: f64
    );

    fn serialize_bool(self, value: bool) -> Result<(), Unhashable> {
        self.serialize_u8(u8::from(value))
    }

    fn serialize_char(self, value: char) -> Result<(), Unhashable> {
        self.serialize_u32(u32::from(value))
    }

    fn serialize_str(self, value: &str) -> Result<(), Unhashable> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<(), Unhashable> {
        self.length(value.len());
        self.bytes.extend_from_slice(value);
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Unhashable> {
        self.serialize_u8(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Unhashable> {
        self.bytes.push(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), Unhashable> {
        Ok(())
    }

    fn serialize_unit_struct(self, _name: &'static str) -> Result<(), Unhashable> {
        Ok(())
    }

    fn serialize_unit_variant(
        self,
        _name: &'static str,
        index: u32,
        _variant: &'static str,
    ) -> Result<(), Unhashable> {
        self.serialize_u32(index)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _name: &'static str,
        value: &T,
    ) -> Result<(), Unhashable> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _name: &'static str,
        index: u32,
        _variant: &'static str,
        value: &T,
    ) -> Result<(), Unhashable> {
        self.bytes.extend_from_slice(&index.to_le_bytes());
        value.serialize(self)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Unhashable> {
        let length = length.ok_or_else(|| Unhashable("a sequence of unknown length".into()))?;
        self.length(length);
        Ok(self)
    }

    fn serialize_tuple(self, _length: usize) -> Result<Self, Unhashable> {
        Ok(self)
    }

    fn serialize_tuple_struct(
        self,
        _name: &'static str,
        _length: usize,
    ) -> Result<Self, Unhashable> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _name: &'static str,
        index: u32,
        _variant: &'static str,
        _length: usize,
    ) -> Result<Self, Unhashable> {
        self.bytes.extend_from_slice(&index.to_le_bytes());
        Ok(self)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, Unhashable> {
        self.serialize_seq(length)
    }

    fn serialize_struct(self, _name: &'static str, _length: usize) -> Result<Self, Unhashable> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Self, Unhashable> {
        self.serialize_tuple_variant(name, index, variant, length)
    }
}

macro_rules! parts {
    ($($kind:ident: $method:ident($($name:ident)?)),*) => {
        $(impl ser::$kind for &mut Canonical<'_> {
            type Ok = ();
            type Error = Unhashable;
            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Unhashable> {
                value.serialize(&mut **self)
            }
            fn end(self) -> Result<(), Unhashable> {
                Ok(())
            }
        })*
    };
}

parts!(
    SerializeSeq: serialize_element(), SerializeTuple: serialize_element(),
    SerializeTupleStruct: serialize_field(), SerializeTupleVariant: serialize_field(),
    SerializeStruct: serialize_field(_name), SerializeStructVariant: serialize_field(_name)
);

impl ser::SerializeMap for &mut Canonical<'_> {
    type Ok = ();
    type Error = Unhashable;
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Unhashable> {
        key.serialize(&mut **self)
    }
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Unhashable> {
        value.serialize(&mut **self)
    }
    fn end(self) -> Result<(), Unhashable> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes<T: Serialize>(value: T) -> Vec<u8> {
        let mut bytes = Vec::new();
        write_canonical(&value, &mut bytes);
        bytes
    }

    #[test]
    fn different_values_have_different_bytes() {
        assert_ne!(bytes(("ab", "c")), bytes(("a", "bc")));
        assert_ne!(
            bytes((Some(0_u8), None::<u8>)),
            bytes((None::<u8>, Some(0_u8)))
        );
        assert_ne!(
            bytes(vec![vec![1_u8], vec![]]),
            bytes(vec![vec![], vec![1_u8]])
        );
        assert_eq!(bytes(1_u16), vec![1, 0]);
    }

    #[test]
    fn records_of_different_kinds_have_different_digests() {
        let mut scratch = Vec::new();
        assert_ne!(
            digest(Tag::Invoice, &7_u64, &mut scratch),
            digest(Tag::Session, &7_u64, &mut scratch)
        );
    }
}
