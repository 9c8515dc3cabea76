//! How tokens, and the answer of `billingctl whoami`, look.

use billing_access::{Role, TokenEntry};
use billing_proto::v1;

use super::{Card, Json, Row, json::object};

impl Row for TokenEntry {
    const HEADERS: &'static [&'static str] = &["ID", "NAME", "ROLES"];
    fn cells(&self) -> Vec<String> {
        let name = self.identity.name().to_owned();
        vec![self.id(), name, Role::list(self.identity.roles())]
    }
    fn json(self) -> Json {
        let roles: Vec<String> = self.identity.roles().iter().map(Role::to_string).collect();
        object! { id: self.id(), name: self.identity.name(), roles }
    }
}

/// Returns the card for a new token, which shows the secret itself.
pub fn created(token: String, entry: TokenEntry) -> Card {
    Card {
        lines: vec![("id", entry.id()), ("token", token.clone())],
        name: token.clone(),
        json: entry.json().merge(object! { token }),
    }
}

pub fn identity(identity: v1::GetIdentityResponse) -> Card {
    let name = match identity.name.as_str() {
        "" => "none: no certificate and no token",
        name => name,
    };
    let roles = match (identity.roles_checked, identity.roles.as_slice()) {
        (false, _) => "all: this node checks no roles".to_owned(),
        (true, []) => "none".to_owned(),
        (true, roles) => roles.join(","),
    };
    Card {
        lines: vec![("name", name.to_owned()), ("roles", roles)],
        name: identity.name.clone(),
        json: object! { v1::GetIdentityResponse { name, roles, roles_checked } = identity },
    }
}
