//! Encodes the consensus types for the wire and the disk: one version byte, then postcard. Refuses
//! bytes of a newer version, with advice, and bytes that are left over.

use billing_core::decode_error;
use billing_core::release::{Formats, RELEASE};
use bytes::Bytes;
use openraft::EntryPayload;
use serde::{Serialize, de::DeserializeOwned};

use super::types::{BatchBytes, Entry};

/// The newest version that this program reads. Only a log entry has a version above the oldest:
/// that of the first release that can read all its commands.
pub const FORMAT: u8 = Formats::NEWEST.log_entry;
const FORMAT_OLDEST: u8 = Formats::OLDEST.log_entry;

#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum CodecError {
    #[error(
        "{label} has format {found}, this billingd reads format {FORMAT}: upgrade this binary before it meets newer ones"
    )]
    Newer { label: &'static str, found: u8 },
    #[error("{label} cannot be read: {why}")]
    Broken { label: &'static str, why: String },
}

impl From<CodecError> for std::io::Error {
    fn from(error: CodecError) -> Self {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// Encodes `value` as a version byte and postcard. `label` names the value in errors.
pub fn encode<T: Serialize>(label: &'static str, value: &T) -> Result<Bytes, CodecError> {
    encode_as(FORMAT_OLDEST, label, value)
}

/// Encodes a log entry in the oldest version that has all its commands. Refuses an entry with a
/// command that needs a later release than this program's.
pub fn encode_entry(entry: &Entry) -> Result<Bytes, CodecError> {
    let release = match &entry.payload {
        EntryPayload::Normal(proposal) => proposal
            .batch()
            .commands
            .iter()
            .map(|(_, command)| command.min_release())
            .max(),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    };
    if release > Some(RELEASE) {
        // This node must not apply the end of an upgrade to a release that it does not know.
        return Err(CodecError::Newer {
            label: "log entry",
            found: FORMAT + 1,
        });
    }
    let format = Formats::of(release.unwrap_or(1)).log_entry;
    encode_as(format, "log entry", entry)
}

/// The same bytes as [`encode`] makes of the commands, from commands that are encoded already.
pub fn encode_commands(commands: &BatchBytes) -> Bytes {
    [&[FORMAT_OLDEST], commands.as_slice()].concat().into()
}

fn encode_as<T: Serialize>(
    format: u8,
    label: &'static str,
    value: &T,
) -> Result<Bytes, CodecError> {
    let mut bytes = vec![format];
    postcard::to_extend(value, &mut bytes).map_err(|error| broken(label, error))?;
    Ok(bytes.into())
}

/// Reads bytes that [`encode`] wrote. Bytes left over are an error. So is a version that this
/// program does not read.
pub fn decode<T: DeserializeOwned>(label: &'static str, bytes: &[u8]) -> Result<T, CodecError> {
    let (&version, body) = bytes
        .split_first()
        .ok_or_else(|| broken(label, "it is empty"))?;
    if version > FORMAT {
        return Err(CodecError::Newer {
            label,
            found: version,
        });
    }
    if version < FORMAT_OLDEST {
        let why = format!(
            "it has format {version}, which no released billingd wrote: begin with a new data folder"
        );
        return Err(broken(label, why));
    }
    let (value, rest) = postcard::take_from_bytes(body)
        .map_err(|error| broken(label, decode_error::describe(&error)))?;
    if rest.is_empty() {
        Ok(value)
    } else {
        Err(broken(label, format!("{} bytes are left over", rest.len())))
    }
}

fn broken(label: &'static str, why: impl std::fmt::Display) -> CodecError {
    CodecError::Broken {
        label,
        why: why.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use billing_core::{Actor, CancelInvoice, Command, FinishUpgrade, Stamp};

    use super::*;
    use crate::types::{Batch, Proposal, log_id_at};

    #[test]
    fn written_values_are_read_back_and_other_bytes_are_refused() -> Result<(), CodecError> {
        let bytes = encode("pair", &(7u64, "seven".to_owned()))?;
        assert_eq!(
            decode::<(u64, String)>("pair", &bytes)?,
            (7, "seven".to_owned())
        );
        let mut longer = bytes.to_vec();
        longer.push(0);
        for bad in [
            &[][..],
            &[0, 7],
            &[FORMAT_OLDEST],
            &bytes[..bytes.len() - 1],
            &longer,
        ] {
            assert!(
                matches!(
                    decode::<(u64, String)>("pair", bad),
                    Err(CodecError::Broken { .. })
                ),
                "{bad:?}"
            );
        }
        Ok(())
    }

    fn entry_with(command: Command) -> Entry {
        let batch = Batch {
            stamp: Stamp::default(),
            commands: vec![(Actor::new("tester").expect("a name"), command)],
        };
        Entry {
            log_id: log_id_at(1),
            payload: EntryPayload::Normal(Proposal::new(batch)),
        }
    }

    #[test]
    fn an_upgrade_to_an_unknown_release_is_not_stored() {
        let stored = |release| {
            let finish = FinishUpgrade {
                release,
                settled_kept: 1,
                audit_kept: 1,
            };
            encode_entry(&entry_with(Command::FinishUpgrade(finish)))
        };
        assert!(stored(RELEASE).is_ok());
        assert!(matches!(stored(RELEASE + 1), Err(CodecError::Newer { .. })));
    }

    #[test]
    fn only_entries_with_newer_commands_carry_the_newer_version() -> Result<(), CodecError> {
        let withdrawal = CancelInvoice {
            invoice: billing_core::InvoiceId::new("inv-1").expect("an invoice's id"),
            reason: None,
        };
        let start = FinishUpgrade {
            release: 3,
            settled_kept: 1,
            audit_kept: 1,
        };
        let act = billing_core::Act {
            action: billing_core::Action::AcceptNewRules {
                invoice: withdrawal.invoice.clone(),
            },
            version: None,
            confirmed: false,
        };
        let cases = [
            (Command::CancelInvoice(withdrawal.clone()), 4),
            (Command::WithdrawInvoice(withdrawal), 5),
            (Command::StartRelease(start), 6),
            (Command::Act(Box::new(act)), 8),
        ];
        for (command, version) in cases {
            let entry = entry_with(command);
            let bytes = encode_entry(&entry)?;
            assert_eq!(bytes.first(), Some(&version));
            assert_eq!(decode::<Entry>("log entry", &bytes)?, entry);
        }
        Ok(())
    }

    #[test]
    fn commands_that_are_encoded_already_give_the_same_message() -> Result<(), Box<dyn Error>> {
        let command = (Actor::new("tester")?, Command::Tick);
        let commands = vec![command.clone(), command.clone()];
        let mut encoded = BatchBytes::for_commands(commands.len());
        for command in &commands {
            encoded.push(&postcard::to_vec(command)?);
        }
        assert_eq!(encode_commands(&encoded), encode("commands", &commands)?);
        Ok(())
    }

    #[test]
    fn a_newer_format_is_refused_with_advice() {
        let error = decode::<u64>("vote", &[FORMAT + 1, 1]).err();
        assert_eq!(
            error,
            Some(CodecError::Newer {
                label: "vote",
                found: FORMAT + 1
            })
        );
        assert!(error.is_some_and(|e| e.to_string().contains("upgrade")));
    }
}
