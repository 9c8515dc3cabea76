//! Lets the provider's objects outlast the process. Appends each request that has changed them to a
//! file, with its time and the seed of its ids, and executes these requests again at the next
//! start. Idempotency keys, injected faults and queued late requests are not kept.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::sync::Arc;

use billing_env::{MonoTime, RandomSource};
use serde::{Deserialize, Serialize};

use crate::error::ApiResult;
use crate::faults::FaultGenerator;
use crate::form::Params;
use crate::operations::{Call, Context};
use crate::provider::Moment;

/// One line of the file.
#[derive(Deserialize, Serialize)]
pub struct Change {
    /// The method and the path.
    pub request: String,
    pub params: Params,
    pub seed: u64,
    pub decline_share: f64,
    mono_ns: u64,
    unix_s: u64,
    /// Shows whether the second execution has done the same as the first.
    outcome: String,
}

impl Change {
    pub fn time(&self) -> Moment {
        Moment {
            mono: MonoTime(self.mono_ns),
            unix_s: self.unix_s,
        }
    }
}

/// The open file. No other sandbox can open it meanwhile.
pub struct StateFile {
    file: File,
    random: Arc<dyn RandomSource>,
}

impl StateFile {
    /// Opens or creates the file, locks it, and passes each of its changes to `execute`. That
    /// returns `None` for a request that it does not know. Fails if a line is damaged, or its
    /// outcome differs from the recorded one. Removes an incomplete last line.
    pub fn open(
        path: &Path,
        random: Arc<dyn RandomSource>,
        mut execute: impl FnMut(&Change) -> Option<ApiResult>,
    ) -> io::Result<StateFile> {
        let mut options = File::options();
        let file = options.read(true).append(true).create(true).open(path)?;
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        file.try_lock()?;
        let mut reader = BufReader::new(&file);
        let mut line = Vec::new();
        let mut length = 0;
        for number in 1.. {
            line.clear();
            reader.read_until(b'\n', &mut line)?;
            let is_cut_off = !line.ends_with(b"\n") && line.starts_with(br#"{"request":"#);
            if line.is_empty() || is_cut_off {
                break;
            }
            let repeats = serde_json::from_slice(&line).is_ok_and(|change: Change| {
                execute(&change).is_some_and(|answer| outcome(&answer) == change.outcome)
            });
            if !repeats {
                return Err(io::Error::other(format!(
                    "line {number} is damaged, or is from a sandbox of another version or with other flags"
                )));
            }
            length += line.len() as u64;
        }
        file.set_len(length)?;
        Ok(StateFile { file, random })
    }

    /// Executes a call, and records it if it may have changed an object. The call gets a generator
    /// with a new seed, so that a replay draws the same ids. A failed write is only logged.
    pub fn execute(&mut self, call: &Call, context: Context<'_>, params: Params) -> ApiResult {
        let seed = self.random.next_u64();
        let mut context = Context {
            generator: &mut FaultGenerator::new(seed),
            ..context
        };
        let answer = call.execute(&mut context, params.clone());
        let executed = answer.as_ref().err().is_none_or(|error| error.executed);
        if executed && !call.request.starts_with("GET ") {
            let change = Change {
                request: call.request.clone(),
                params,
                seed,
                decline_share: context.decline_share,
                mono_ns: context.now.mono.0,
                unix_s: context.now.unix_s,
                outcome: outcome(&answer),
            };
            if let Err(error) = self.append(&change) {
                tracing::error!(%error, change.request, "cannot write to the state file");
            }
        }
        answer
    }

    fn append(&mut self, change: &Change) -> io::Result<()> {
        let line = serde_json::to_string(change)? + "\n";
        self.file.write_all(line.as_bytes())
    }
}

/// The id and status of the object, or the HTTP status of the error.
fn outcome(answer: &ApiResult) -> String {
    match answer {
        Ok(object) => ["id", "status"]
            .map(|field| object[field].as_str().unwrap_or_default())
            .join(" "),
        Err(error) => error.status.as_str().to_owned(),
    }
}
