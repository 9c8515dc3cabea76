//! What the refunds of an invoice can have been for, as `refunds.rs` and `goodwill.rs` return it.

use crate::book::Returned;
use crate::line::Line;

/// How much each refund can have returned of an overpayment.
#[derive(Clone, Default)]
pub struct Purposes {
    pub least: Returned,
    pub most: Returned,
    /// The highest possible amount below `most`, or else `most`. An operator is asked whether the
    /// rest of the refund was a gift.
    pub below_most: Returned,
    /// The amount if every date is exact.
    pub by_dates: Returned,
}

impl Purposes {
    /// Adds a refund with the overpayments that there may have been before it. The first is that by
    /// the dates. An operator's explanation replaces them.
    pub(crate) fn add(&mut self, refund: &Line, possible: Vec<u64>) {
        let mut possible = refund.explained.map_or(possible, |returned| vec![returned]);
        for amount in &mut possible {
            *amount = refund.amount.saturating_sub(refund.sure_gift).min(*amount);
        }
        let least = possible.iter().copied().min().unwrap_or(0);
        let most = possible.iter().copied().max().unwrap_or(0);
        let by_dates = possible.first().copied().unwrap_or(0);
        let below_most = possible.into_iter().filter(|amount| *amount < most).max();
        let id = refund.id();
        self.least.0.push((id.clone(), least));
        self.most.0.push((id.clone(), most));
        self.by_dates.0.push((id.clone(), by_dates));
        self.below_most
            .0
            .push((id.clone(), below_most.unwrap_or(most)));
    }

    /// Exchanges both bounds of the newest refund. It returns less if earlier ones have returned
    /// more.
    pub(crate) fn swap_newest_bounds(&mut self) {
        if let Some((least, most)) = self.least.0.last_mut().zip(self.most.0.last_mut()) {
            std::mem::swap(least, most);
        }
    }
}
