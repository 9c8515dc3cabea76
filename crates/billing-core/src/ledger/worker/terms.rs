//! Refuses a gate's charge for its invoice, provider account or parameters. Changes nothing.

use billing_types::{InvoiceId, ProviderAccount, Rejection, Terms, invalid};

use crate::ledger::attempt::{allows_mode, check_charges_allowed, check_not_paused};
use crate::ledger::record::{Context, Invoice};

/// Refuses another provider account or mode than that of the invoice's charge request. A
/// request to a test worker must never be charged with a live key.
pub(super) fn check_order_account(
    invoice: &Invoice,
    presented: &ProviderAccount,
) -> Result<(), Rejection> {
    let order = invoice.extension.order.as_deref();
    order.map_or(Ok(()), |order| {
        check_same_account(&order.account, &invoice.id, presented)
    })
}

/// Refuses the calls of workers and gates on an invoice that its application charges itself.
pub(super) fn check_no_own_charges(invoice: &Invoice) -> Result<(), Rejection> {
    if invoice.has_own_charges() {
        let bound = "one that its application does not charge itself: only Begin and Finish \
                     of OwnChargeService charge this invoice";
        return Err(invalid("invoice_id", bound));
    }
    Ok(())
}

pub(super) fn wrong_terms(
    invoice: &InvoiceId,
    field: &'static str,
    recorded: &str,
    presented: &str,
) -> Rejection {
    Rejection::WrongTerms {
        invoice: invoice.clone(),
        field: field.into(),
        recorded: recorded.into(),
        presented: presented.into(),
    }
}

/// Refuses terms with another provider account than that of the invoice's uncancelled object.
/// Only the account that has the object can confirm or cancel it.
pub(super) fn check_object_account(invoice: &Invoice, presented: &Terms) -> Result<(), Rejection> {
    let Some(object) = invoice.uncancelled_object() else {
        return Ok(());
    };
    let recorded = ProviderAccount {
        provider: object.provider.clone(),
        account: object.account.clone(),
        live: object.live,
    };
    check_same_account(&recorded, &invoice.id, &presented.into())
}

/// Refuses `presented` if its provider, account or mode differs from `recorded`.
fn check_same_account(
    recorded: &ProviderAccount,
    invoice: &InvoiceId,
    presented: &ProviderAccount,
) -> Result<(), Rejection> {
    let mode = |live: bool| if live { "live" } else { "test" };
    let fields = [
        (
            "provider",
            recorded.provider.as_str(),
            presented.provider.as_str(),
        ),
        (
            "account",
            recorded.account.as_str(),
            presented.account.as_str(),
        ),
        ("mode", mode(recorded.live), mode(presented.live)),
    ];
    for (field, recorded, presented) in fields {
        if recorded != presented {
            return Err(wrong_terms(invoice, field, recorded, presented));
        }
    }
    Ok(())
}

/// Refuses to continue an attempt with another account or other parameters than it began with. The
/// provider would refuse them, or take them for another charge.
pub(super) fn check_same_terms(
    invoice: &InvoiceId,
    recorded: &Terms,
    presented: &Terms,
) -> Result<(), Rejection> {
    check_same_account(&recorded.into(), invoice, &presented.into())?;
    let recorded = &recorded.fingerprint;
    let presented = &presented.fingerprint;
    if recorded != presented {
        let recorded = recorded.to_string();
        let presented = presented.to_string();
        return Err(wrong_terms(invoice, "fingerprint", &recorded, &presented));
    }
    Ok(())
}

/// Refuses a new attempt at this provider account if charges are not allowed yet, are paused,
/// or would be in test mode on a live ledger.
pub(crate) fn check_may_charge(
    cx: &Context,
    id: &InvoiceId,
    account: &ProviderAccount,
) -> Result<(), Rejection> {
    check_charges_allowed(cx)?;
    check_not_paused(cx, &account.provider)?;
    if allows_mode(cx, &account.provider, account.live) {
        Ok(())
    } else {
        Err(wrong_terms(id, "mode", "live", "test"))
    }
}
