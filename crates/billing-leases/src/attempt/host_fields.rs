//! The fields of an attempt's extension that the host may change. The holders are not among them.

use billing_types::collection::UnpaidCause;
use billing_types::extension::AttemptExtension;
use billing_types::{AmountMinor, ProviderId, RetryInMs, WallTime};

/// Lends the host its fields of an [`AttemptExtension`], which describes each of them.
/// Only the methods of [`crate::Slot`] change the other fields.
#[derive(Debug)]
#[non_exhaustive]
pub struct HostFields<'a> {
    pub amount: &'a mut Option<AmountMinor>,
    pub by_customer: &'a mut Option<()>,
    pub debit_running: &'a mut Option<()>,
    pub wait_after_decline: &'a mut Option<Option<RetryInMs>>,
    pub was_pending: &'a mut Option<()>,
    pub cause: &'a mut Option<UnpaidCause>,
    pub sends_reference: &'a mut Option<()>,
    pub has_look_up: &'a mut Option<()>,
    pub was_looked_up: &'a mut Option<()>,
    pub began_at: &'a mut Option<WallTime>,
    pub has_former_payer: &'a mut Option<()>,
    pub provider: &'a mut Option<Option<ProviderId>>,
    pub was_checked: &'a mut Option<()>,
}

impl<'a> HostFields<'a> {
    pub(crate) fn of(extension: &'a mut AttemptExtension) -> Self {
        Self {
            amount: &mut extension.amount,
            by_customer: &mut extension.by_customer,
            debit_running: &mut extension.debit_running,
            wait_after_decline: &mut extension.wait_after_decline,
            was_pending: &mut extension.was_pending,
            cause: &mut extension.cause,
            sends_reference: &mut extension.sends_reference,
            has_look_up: &mut extension.has_look_up,
            was_looked_up: &mut extension.was_looked_up,
            began_at: &mut extension.began_at,
            has_former_payer: &mut extension.has_former_payer,
            provider: &mut extension.provider,
            was_checked: &mut extension.was_checked,
        }
    }
}
