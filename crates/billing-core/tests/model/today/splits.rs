//! One payment overpays an invoice of 80. Three other debts are stated before or after it.

use std::collections::BTreeMap;

use billing_core::InvoiceStatus::{Paid, Pending, Review};

use super::{Dice, Play, ReferenceModel, follow};

#[derive(Default)]
struct SplitModel {
    /// None: the payment has not come yet.
    excess: Option<u64>,
    others: BTreeMap<String, OtherInvoice>,
}

struct OtherInvoice {
    due: u64,
    share: u64,
    is_asked: bool,
}

impl ReferenceModel for SplitModel {
    fn act(&mut self, dice: &mut Dice, nth: u64) -> (String, bool) {
        let id = format!("inv-{}", dice.below(3));
        let sum = dice.between(1, 6) * 10;
        let line = match (dice.below(4), self.others.get_mut(&id), &mut self.excess) {
            (0, _, None) => {
                self.excess = Some(sum);
                self.others
                    .values_mut()
                    .for_each(|other| other.is_asked = other.due <= sum);
                format!(
                    "op submits a of 80\nop records payment pi_1 of {} on a",
                    80 + sum
                )
            }
            (0, _, Some(excess @ 1..)) => {
                *excess -= 10;
                format!("op records refund r{nth} of 10 from pi_1 on a")
            }
            (_, None, excess) => {
                let due = sum;
                let share = 0;
                let is_asked = Some(sum) <= *excess;
                self.others.insert(
                    id.clone(),
                    OtherInvoice {
                        due,
                        share,
                        is_asked,
                    },
                );
                format!("op submits {id} of {sum}")
            }
            (1, Some(other), _) if other.due > 0 => {
                other.due -= 10;
                format!("op records transfer t{nth} of 10 on {id}")
            }
            (_, Some(other), Some(excess)) => {
                let share = (sum - 10).min(*excess);
                let line =
                    format!("op splits pi_1 on a to {id} giving {share}").replace(" giving 0", "");
                if other.share > 0 || share > other.due {
                    return (line, share == other.share);
                }
                *excess -= share;
                other.due -= share;
                other.share = share;
                other.is_asked = false;
                line
            }
            (_, Some(_), None) => return (format!("op splits pi_1 on a to {id}"), false),
        };
        (line, true)
    }

    fn compare(&self, play: &Play, story: &str) {
        let excess = self.excess;
        // No sum to refund shows while another invoice waits for a share.
        let awaits_split = self
            .others
            .values()
            .any(|other| other.is_asked && other.due > 0);
        let to_refund = excess.map(|excess| if awaits_split { 0 } else { excess });
        assert_eq!(
            play.view("a").map(|view| view.balance.to_refund),
            to_refund,
            "{story}"
        );
        for (id, other) in &self.others {
            let status = match other.due {
                0 => Paid,
                _ if other.is_asked && excess > Some(0) => Review,
                _ => Pending,
            };
            let seen = play.view(id).map(|view| (view.status, view.balance.due));
            assert_eq!(seen, Some((status, other.due)), "{id}: {story}");
        }
    }
}

#[test]
fn splits_follow_a_naive_model() {
    follow::<SplitModel>();
}
