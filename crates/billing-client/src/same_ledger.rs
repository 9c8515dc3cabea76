//! Stops a client from charging by another ledger than its own. That ledger would not know which
//! invoices are paid, and permit each charge again.
//!
//! With a setting, every call names the ledger, and every answer must. Without one, the calls for
//! own charges name the ledger that `find_ledger.rs` has found. A new process could then find
//! another ledger, so such a client charges only on loopback.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use billing_proto::status::{LEDGER, other_ledger};
use http::{HeaderMap, HeaderValue, Request};
use tonic::{Code, Status, body::Body};

/// How the paths of the services for own charges begin.
const OWN_SERVICES: &str = "/billing.v1.Own";

/// The name of the client's ledger. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LedgerName {
    name: Arc<OnceLock<HeaderValue>>,
    is_setting: bool,
    /// A name that the client has found holds for all calls, and not only for own charges.
    covers_all_calls: bool,
    /// No search is needed, with or without a name.
    is_search_over: Arc<AtomicBool>,
}

/// What the answer to one call must show.
pub(crate) struct Expected {
    ledger: LedgerName,
    /// The call has named the ledger, so a node of another one has refused it.
    was_named: bool,
}

impl LedgerName {
    /// Takes the name of a setting. One that fits no header matches no ledger.
    pub fn of_setting(name: &str) -> LedgerName {
        LedgerName {
            name: Arc::new(header(name).into()),
            is_setting: true,
            ..LedgerName::default()
        }
    }

    /// Whether the application has given the name.
    pub fn is_setting(&self) -> bool {
        self.is_setting
    }

    /// See [`crate::ClientBuilder::one_ledger`].
    pub fn covering_all_calls(self, covers_all_calls: bool) -> LedgerName {
        LedgerName {
            covers_all_calls,
            ..self
        }
    }

    /// Returns the name for a question to one node, which may have no ledger yet or another one.
    /// Only a setting holds for it.
    pub fn for_one_node(&self) -> LedgerName {
        self.clone().covering_all_calls(false)
    }

    /// Whether the client searches for its ledger before such a call, until it is settled.
    pub fn covers(&self, is_own_charge: bool) -> bool {
        is_own_charge || self.covers_all_calls
    }

    /// Whether the client has its ledger, or needs no search for it.
    pub fn is_settled(&self) -> bool {
        self.name.get().is_some() || self.is_search_over.load(Ordering::Relaxed)
    }

    /// The name that the client has been given or has found.
    pub fn name(&self) -> Option<&str> {
        self.name.get()?.to_str().ok()
    }

    /// Keeps this name, unless the client has one.
    pub fn choose(&self, name: &str) {
        self.name.get_or_init(|| header(name));
    }

    /// Ends the search: the client has only one endpoint, or its cluster has answered a call.
    pub fn end_search(&self) {
        self.is_search_over.store(true, Ordering::Relaxed);
    }

    /// Names the ledger in a call. Returns None if any ledger may answer it.
    pub fn address_call(&self, request: &mut Request<Body>) -> Option<Expected> {
        let path = request.uri().path();
        if !self.is_setting && !self.covers(path.contains(OWN_SERVICES)) {
            return None;
        }
        let name = self.name.get();
        if let Some(name) = name {
            request.headers_mut().insert(LEDGER, name.clone());
        }
        Some(Expected {
            ledger: self.clone(),
            was_named: name.is_some(),
        })
    }
}

impl Expected {
    /// Refuses the answer of another ledger, and with a setting also one that names none.
    pub fn check_response(&self, headers: &HeaderMap) -> Result<(), Status> {
        let Some(answered) = headers.get(LEDGER) else {
            return self.check_unnamed(headers);
        };
        let name = self.ledger.name.get_or_init(|| answered.clone());
        if name == answered {
            return Ok(());
        }
        let text = |name: &HeaderValue| String::from_utf8_lossy(name.as_bytes()).into_owned();
        let why = other_ledger(&text(answered), &text(name));
        Err(if self.was_named {
            like_a_node_that_is_down(why)
        } else {
            Status::unknown(why)
        })
    }

    fn check_unnamed(&self, headers: &HeaderMap) -> Result<(), Status> {
        if !self.ledger.is_setting {
            return Ok(());
        }
        let code = headers.get("grpc-status");
        match code.map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes())) {
            Code::Ok => Err(Status::unknown(
                "the answer does not name its ledger: the node needs version 0.8 or later, and a \
                 proxy must pass its headers on",
            )),
            _ => Ok(()),
        }
    }
}

fn header(name: &str) -> HeaderValue {
    HeaderValue::try_from(name).unwrap_or(HeaderValue::from_static("(invalid)"))
}

/// Nothing was applied, and the client goes on with another endpoint.
fn like_a_node_that_is_down(why: String) -> Status {
    Status::from_error(Box::new(tonic::ConnectError(why.into())))
}
