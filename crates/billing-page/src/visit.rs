//! One request: its parameters, the viewer's roles and time zone, and the node's status.

use std::hash::{DefaultHasher, Hash, Hasher};

use billing_access::Role;
use billing_proto::v1;
use http::{HeaderMap, header::COOKIE};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

use crate::{Site, api::Api};

pub struct Visit<'a> {
    pub site: &'a Site,
    pub api: Api,
    /// The path and the query.
    pub url: &'a str,
    pub query: Fields,
    pub identity: v1::GetIdentityResponse,
    pub node: v1::GetStatusResponse,
    /// Says whether the ledger holds real money.
    pub ledger: v1::GetLedgerResponse,
    /// Whether the leader has confirmed that this node is up to date.
    pub is_current: bool,
    pub now_ms: u64,
    pub zone: TimeZone,
    /// In a refresh: the versions of the costly sections that the browser shows, with spaces.
    pub shown_versions: &'a str,
}

impl Visit<'_> {
    pub fn is_operator(&self) -> bool {
        self.has_role(Role::Operator)
    }

    /// Whether the viewer may do a clerk's work, as an operator may too.
    pub fn is_clerk(&self) -> bool {
        self.is_operator() || self.has_role(Role::Clerk)
    }

    fn has_role(&self, role: Role) -> bool {
        self.identity.roles.iter().any(|name| name == role.as_str())
    }

    /// Whether this node reaches another member. `None`: not known yet.
    pub fn reaches(&self, node_id: u64) -> Option<bool> {
        self.site.reach.borrow().get(&node_id).copied()
    }

    /// In the viewer's time zone.
    pub fn now(&self) -> ZonedDateTime {
        let now = Timestamp::from_millisecond(self.now_ms.try_into().unwrap_or(i64::MAX));
        now.unwrap_or(Timestamp::MAX)
            .to_zoned_datetime(self.zone.clone())
    }

    pub fn local_time(&self, unix_ms: u64) -> String {
        billing_explain::text::local(unix_ms, &self.zone)
    }
}

/// The fields of a query or a form.
pub struct Fields(Vec<(String, String)>);

impl Fields {
    pub fn parse(bytes: &[u8]) -> Fields {
        Fields(form_urlencoded::parse(bytes).into_owned().collect())
    }

    /// Empty if the field is missing.
    pub fn get(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value)
    }

    /// Returns each name with its value.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Builds a URL from a path and the fields of its query. Leaves out empty fields. Ids go into the
/// query, because a browser resolves `..` in a path.
pub fn url(path: &str, fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(fields)
        .finish();
    if query.is_empty() {
        path.to_owned()
    } else {
        format!("{path}?{query}")
    }
}

pub fn invoice_url(id: &str) -> String {
    url("/invoice", &[("id", id)])
}

pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Another program on this host may have set a cookie that is not ASCII.
    headers
        .get_all(COOKIE)
        .iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| str::from_utf8(pair).ok())
        .find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

/// Reads the viewer's time zone from the cookie `billingd-zone`, such as `Europe/Berlin|3600`. If
/// this machine does not know the name, it uses the offset in seconds.
pub fn time_zone(headers: &HeaderMap) -> Option<TimeZone> {
    let (name, offset_s) = cookie(headers, "billingd-zone")?.split_once('|')?;
    let offset = Offset::from_seconds(offset_s.parse().ok()?).ok()?;
    Some(TimeZone::get(name).unwrap_or(TimeZone::fixed(offset)))
}

/// Returns a 64-bit hash of `value` in hex. It is no secret, and proves nothing.
pub fn version_of(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:x}", hasher.finish())
}
