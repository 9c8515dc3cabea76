//! A request that arrives twice takes effect once: a session with a single request never gets more
//! leases than that request asked for. The scenarios that send the copies compare their answers.

use std::collections::BTreeMap;

use billing_core::{AuditEvent, SessionId};

use super::{FinalState, Property, PropertyResult};
use crate::record::RunRecord;
use crate::replay::SeenRecord;

#[derive(Default)]
pub struct SameRequestSameAnswer;

impl Property for SameRequestSameAnswer {
    fn lost(&mut self, end: &FinalState<'_>) -> PropertyResult {
        self.end(end)
    }

    fn end(&mut self, end: &FinalState<'_>) -> PropertyResult {
        granted_once(end.records, end.record)
    }
}

/// Checks that no session with a single request was granted more leases than it asked for.
pub(super) fn granted_once(records: &[SeenRecord], requests: &RunRecord) -> PropertyResult {
    let mut grants: BTreeMap<SessionId, u64> = BTreeMap::new();
    for seen in records {
        let record = &seen.record;
        if let AuditEvent::Acquired { session, .. } = &record.what {
            let grants = grants.entry(*session).or_default();
            *grants += 1;
            if let Some(most) = requests.leases_of_one_request(session)
                && *grants > most
            {
                let invoice = record.invoice.as_ref().map(|id| id.as_str().to_owned());
                let what =
                    format!("the request of {session} asked for {most}, and was granted {grants}");
                return Err((invoice, what));
            }
        }
    }
    Ok(())
}
