//! Counts the declines of an order, and finds the wait before the next attempt.

use billing_types::limits::{DEBIT_REPEATS_MAX, METHOD_DECLINES_MAX, RETRY_WAITS_MAX};
use billing_types::order::MethodDecline;
use billing_types::{NotCharged, RetryInMs, RetryWaits};

use super::requests::follows_order;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Stores the decline of the unresolved attempt with the requested payment method, so that a
/// repeated request gets the decline and no new attempt. Does nothing, and returns false, if
/// the attempt did not use that method.
pub(crate) fn store_decline(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    ended: &NotCharged,
    retry_in: Option<RetryInMs>,
    counted: bool,
) -> bool {
    let Some(attempt) = invoice
        .unresolved_attempt()
        .filter(|attempt| follows_order(attempt))
        .map(|attempt| attempt.number)
    else {
        return false;
    };
    let extension = &mut invoice.change().extension;
    let Some(order) = extension
        .order
        .as_mut()
        .filter(|order| order.charges_its_method())
    else {
        return false;
    };
    let now = cx.scalars.now;
    let retry_at = retry_in.map(|wait| now.plus(wait.get()));
    if order.declines.len() >= METHOD_DECLINES_MAX {
        let oldest = order.declines.iter().position(|decline| !decline.counted);
        order.declines.remove(oldest.unwrap_or(0));
    }
    order.declines.push(MethodDecline {
        method: order.method.clone(),
        attempt,
        code: ended.code.clone(),
        reason: ended.reason.clone(),
        counted,
        retry_at,
    });
    true
}

/// Counts the decline that `store_decline` has just stored towards the card networks' limits.
/// Its wait then lasts until those limits allow another attempt.
pub(crate) fn count_decline(cx: &Context, invoice: &mut InvoiceHandle) {
    let extension = &mut invoice.change().extension;
    let order = extension.order.as_mut();
    let Some(decline) = order.and_then(|order| order.declines.last_mut()) else {
        return;
    };
    let recent = extension.recent_declines.get_or_insert_default();
    recent.add(&decline.method, cx.scalars.now);
    let allowed_from = recent.allowed_from(&decline.method);
    decline.retry_at = decline.retry_at.map(|at| at.max(allowed_from));
}

/// Returns the wait after a decline of the unresolved attempt, or None if no attempt follows.
///
/// The end of a schedule does not stop an application that retries by itself: the last wait
/// repeats, within the card networks' limits. The short schedule of a bank debit does stop it.
pub(crate) fn next_wait(invoice: &Invoice, waits: &RetryWaits) -> Option<RetryInMs> {
    let order = invoice.extension.order.as_deref();
    let goes_on = order.is_some_and(|order| order.caller_retries) && !is_for_debit(waits);
    scheduled_wait(invoice, waits).or(waits.last().filter(|_| goes_on))
}

/// Returns the schedule's wait after a decline of the unresolved attempt, or None at its end.
/// Attempts that an application requested ahead of the schedule use up no scheduled retry.
///
/// For example, a card lacks 80, and its owner clicks "try again" seven times in a minute. Each
/// click repeats the first wait, so all scheduled retries remain. Such attempts do count after
/// 15 declines, which is the card networks' limit, and in a schedule of at most two waits, such
/// as a bank debit's.
pub(crate) fn scheduled_wait(invoice: &Invoice, waits: &RetryWaits) -> Option<RetryInMs> {
    let early = invoice.extension.early_attempts.unwrap_or_default();
    let is_limit = is_for_debit(waits) || invoice.retries as usize >= RETRY_WAITS_MAX;
    let spared = if is_limit {
        0
    } else {
        early.declined + u32::from(early.is_pending)
    };
    waits.after(invoice.retries.saturating_sub(spared))
}

/// Whether the schedule is no longer than the banks allow for a returned debit.
fn is_for_debit(waits: &RetryWaits) -> bool {
    waits.after(DEBIT_REPEATS_MAX as u32).is_none()
}
