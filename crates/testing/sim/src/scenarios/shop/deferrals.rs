//! The operator's deferrals, and the property `deferral_holds`. The audit log says which of them the
//! ledger has taken, because it refuses some, and a restore loses others.

use anyhow::Result;
use billing_client::v1;
use billing_core::{AuditRecord, Day, WallTime};

use super::state::Shop;
use crate::profile::DAY;
use crate::properties::broken;

impl Shop<'_> {
    /// Returns a deferral until the day after tomorrow.
    pub fn new_deferral(&self) -> v1::Deferral {
        let until_s = (self.now_s() / DAY.as_secs() + 2) * DAY.as_secs();
        let until = WallTime(until_s * 1_000);
        let day = Day::of(until).to_string();
        v1::Deferral::new(
            &day,
            billing_proto::convert::timestamp(until),
            "will pay by transfer",
        )
    }

    /// Returns the day of the newest deferral, which may have passed. None: it was lifted.
    pub fn deferred_until(&self, debt: usize) -> Option<Day> {
        let records = self
            .records_of(debt)
            .iter()
            .filter(|seen| seen.is_of(&self.debts[debt].id));
        let newest = records
            .filter_map(|seen| seen.record.decision())
            .rfind(|words| words.as_str().contains("defer"))?;
        let (day, _) = newest
            .as_str()
            .strip_prefix("the charge was deferred until ")?
            .split_once(':')?;
        Day::new(day).ok()
    }

    /// Whether no attempt may begin now.
    pub fn is_deferred(&self, debt: usize) -> bool {
        self.deferred_until(debt) > Some(Day::of(WallTime(self.now_s() * 1_000)))
    }

    /// Fails if this attempt has begun before the day of its invoice's deferral.
    pub fn check_not_deferred(&self, debt: usize, begun: &AuditRecord) -> Result<()> {
        match self
            .deferred_until(debt)
            .filter(|day| *day > Day::of(begun.wall))
        {
            Some(day) => {
                let what = format!("an attempt begins before {day}");
                Err(broken("deferral_holds", Some(&self.debts[debt].id), what))
            }
            None => Ok(()),
        }
    }
}
