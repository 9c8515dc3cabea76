//! How `billingctl` exits: the exit code of each outcome, and the message with the next step. A
//! lost answer is an unknown outcome, never a failed one.

use std::io;

use billing_access::STRANGER_REFUSAL;
use billing_env::MissingPrograms;
use billing_explain::{prose::without_method, refusal::in_words};
use billing_proto::Failure;
use billing_proto::status::NO_MAJORITY;
use billing_types::Rejection;
use tonic::{Code, Status};

use crate::{
    refusal::{Message, explained},
    text::clean,
};

/// The next step if the operator has given no endpoints, certificate or token.
pub const LOAD_SETTINGS: &str =
    "if `cluster setup` made this cluster, load your settings: . setup/billingctl.env";

/// The exit codes that `--help` documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Done,
    Refused,
    Failed,
    Unknown,
    /// Only `charge run`: the provider has not decided about a payment yet.
    Pending,
    /// The exit code of a command that ran under a lease, or one that the user chose.
    Command(u8),
    /// Ctrl-C has ended a command under a lease, the wait for that lease, or `charge run`.
    Interrupted,
}

impl Exit {
    pub fn code(self) -> u8 {
        match self {
            Exit::Done => 0,
            Exit::Refused => 1,
            Exit::Failed => 2,
            Exit::Unknown => 3,
            Exit::Pending => 4,
            Exit::Command(code) => code,
            Exit::Interrupted => 130,
        }
    }
}

/// Why a command did not succeed.
#[derive(Debug)]
pub enum Problem {
    /// The cluster or billingctl refused. Nothing changed.
    Refused(Message),
    /// The change was not made.
    Failed(Message),
    /// The change may have been made.
    Unknown(Message),
    /// The message is printed already.
    Reported(Exit),
    /// A stream has stopped because its reader closed stdout, as `| head` does. This is no error.
    OutputClosed,
}

impl Problem {
    pub fn refused(what: impl Into<String>, next: impl Into<String>) -> Problem {
        Problem::Refused(Message::new(what, next))
    }

    pub fn failed(what: impl Into<String>, next: impl Into<String>) -> Problem {
        Problem::Failed(Message::new(what, next))
    }

    pub fn unknown(what: impl Into<String>, next: impl Into<String>) -> Problem {
        Problem::Unknown(Message::new(what, next))
    }

    /// What happened, without the next step.
    pub fn what(self) -> String {
        match self {
            Problem::Refused(message) | Problem::Failed(message) | Problem::Unknown(message) => {
                message.what
            }
            Problem::Reported(_) | Problem::OutputClosed => String::new(),
        }
    }

    /// Replaces the next step of an unknown outcome: where the operator can see whether the change
    /// was made.
    #[must_use]
    pub fn if_unknown(self, next: &str) -> Problem {
        match self {
            Problem::Unknown(message) => Problem::unknown(message.what, next),
            known => known,
        }
    }

    /// Adds a next step to a refusal that has none.
    #[must_use]
    pub fn if_refused(self, next: String) -> Problem {
        match self {
            Problem::Refused(message) if message.next.is_empty() => {
                Problem::refused(message.what, next)
            }
            other => other,
        }
    }

    pub fn exit(&self) -> Exit {
        match self {
            Problem::Refused(_) => Exit::Refused,
            Problem::Failed(_) => Exit::Failed,
            Problem::Unknown(_) => Exit::Unknown,
            Problem::Reported(exit) => *exit,
            Problem::OutputClosed => Exit::Done,
        }
    }

    /// The lines for stderr. Empty: there is nothing to say.
    pub fn text(&self) -> String {
        let (kind, message) = match self {
            Problem::Refused(message) => ("refused", message),
            Problem::Failed(message) => ("failed", message),
            Problem::Unknown(message) => ("unknown", message),
            Problem::Reported(_) | Problem::OutputClosed => return String::new(),
        };
        let what: Vec<String> = message.what.lines().map(clean).collect();
        let mut text = format!("{kind}: {}\n", what.join("\n"));
        if !message.next.is_empty() {
            text.push_str(&format!("next: {}\n", clean(&message.next)));
        }
        text
    }
}

/// Only writes to stdout use `?` on an I/O error.
impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Problem {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Problem::OutputClosed,
            _ => Problem::failed(format!("cannot write to stdout: {error}"), ""),
        }
    }
}

impl From<MissingPrograms> for Problem {
    fn from(missing: MissingPrograms) -> Problem {
        Problem::failed(missing.what, missing.next)
    }
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Problem {
        Problem::Refused(explained(&rejection))
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        match failure {
            Failure::Rejected(rejection) => rejection.into(),
            Failure::NotApplied(status) => {
                let next = match status.code() {
                    Code::Unimplemented => {
                        "the server is of another version: compare `billingctl --version` with `cluster status`"
                    }
                    Code::Unauthenticated if status.message() == STRANGER_REFUSAL => {
                        "run this command as the node's Unix user, or with sudo"
                    }
                    // The message says which certificate or token is needed.
                    Code::Unauthenticated => LOAD_SETTINGS,
                    Code::PermissionDenied => "ask an operator for the role that this needs",
                    Code::ResourceExhausted => "repeat later; nothing changed",
                    _ => {
                        "nothing changed; `billingctl cluster status` shows how the nodes are, then repeat"
                    }
                };
                Problem::failed(status_text(&status), next)
            }
            Failure::Unknown(status) if status.message().starts_with(NO_MAJORITY) => {
                Problem::unknown(
                    format!("{}; the change may have been made", status.message()),
                    "`billingctl doctor` names the missing nodes; read the invoice or the lease before acting on it",
                )
            }
            Failure::Unknown(status) => Problem::unknown(
                format!("the change may have been made: {}", status_text(&status)),
                "read the invoice or the lease before acting on it; `billingctl cluster status` shows how the nodes are",
            ),
        }
    }
}

/// A failure in one line, without a next step.
pub fn one_line(failure: &Failure) -> String {
    match failure {
        Failure::Rejected(rejection) => in_words(rejection),
        Failure::NotApplied(status) | Failure::Unknown(status) => status_text(status),
    }
}

/// The error of the operating system if there is one: tonic calls all of them "transport error".
fn status_text(status: &Status) -> String {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return io_message(error);
        }
        source = error.source();
    }
    match status.message() {
        "" => status.code().description().to_owned(),
        message => without_method(message),
    }
}

/// Returns the error's text. A refused connection is just `connection refused`.
pub fn io_message(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        _ => error.to_string(),
    }
}

/// Separates a refusal, which concerns one invoice of many, from failures that end the command.
pub fn or_rejection<T>(answer: Result<T, Failure>) -> Result<Result<T, Rejection>, Failure> {
    match answer {
        Ok(value) => Ok(Ok(value)),
        Err(Failure::Rejected(rejection)) => Ok(Err(rejection)),
        Err(failure) => Err(failure),
    }
}
