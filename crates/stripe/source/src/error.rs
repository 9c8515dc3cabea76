//! The errors of this crate. No message contains the database's URL, which may have a password.

/// Why the database could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operator must change the configuration or the database.
    #[error("{0}")]
    Setup(String),
    /// A write may have been applied. Every write of this crate is safe to repeat.
    #[error("cannot reach the database: {0}")]
    Unavailable(String),
    /// The server answers, and refuses the role, its password or the database's name.
    #[error("cannot reach the database: {0}")]
    Login(String),
    /// The statement changed nothing.
    #[error("the database refused: {0}")]
    Refused(String),
    /// The role lacks a privilege. The statement changed nothing.
    #[error("the database refused: {0}")]
    Denied(String),
    /// Another transaction holds a lock. The statement changed nothing.
    #[error("the database is busy: {0}")]
    Locked(String),
    /// The database accepts no write through this connection.
    #[error("cannot write results: {0}")]
    ReadOnly(String),
    #[error(
        "cannot write results: the server is a replica, and its rows may be stale; connect to the primary"
    )]
    Replica,
}

impl Error {
    /// Whether the database does not answer, or is locked. That may pass without an operator.
    pub fn is_passing(&self) -> bool {
        matches!(self, Error::Unavailable(_) | Error::Locked(_))
    }

    /// Puts the statement's name `what` before the message, if the database has refused the
    /// statement.
    pub(crate) fn of(self, what: &str) -> Error {
        match self {
            Error::Refused(why) => Error::Refused(format!("{what}: {why}")),
            Error::Denied(why) => Error::Denied(format!("{what}: {why}")),
            other => other,
        }
    }
}

/// Formats an [`Error::Setup`].
macro_rules! setup_error {
    ($($message:tt)*) => { $crate::Error::Setup(format!($($message)*)) };
}
pub(crate) use setup_error;
