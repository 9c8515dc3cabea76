//! Decides which buttons an invoice's page has. It offers only an action that the viewer may take,
//! that the ledger would accept, and that can have the effect which its name promises.

use billing_explain::choices::{self, Amount, Choice, choices};
use billing_explain::decline::{self, Remedy};
use billing_explain::facts::InvoiceFacts;
use billing_proto::Failure;
use billing_proto::v1::{InvoiceStatus, PersonReason, UnpaidCause};

use crate::actions::{Action, has_steps_after_return, next_actions};
use crate::error::ActionError;
use crate::form::Form;
use crate::preview::preview;
use crate::request::Request;
use crate::visit::Visit;

/// The actions for one invoice, by their place on its page.
#[derive(Default)]
pub struct Offers {
    /// The answers to the next step.
    pub next: Vec<Action>,
    /// The answer that gets the primary button, if it is offered.
    pub recommended: Option<Action>,
    pub others: Vec<Action>,
    /// The retries that work only once the customer has another payment method. The ledger cannot
    /// know that, so the page asks.
    pub with_new_method: Vec<Action>,
    /// While a dispute is open: the form for a refund that was made all the same.
    pub if_refunded: Vec<Action>,
    /// The actions that need an operator's knowledge of leases.
    pub technical: Vec<Action>,
    /// The answers to the next step that a clerk must leave to an operator.
    pub for_operator: Vec<Action>,
    /// The answers to the next step for which this invoice has no form.
    pub without_form: Vec<Action>,
}

impl Offers {
    /// Asks the node for a preview of each action that fits. A reader gets none.
    pub async fn read(visit: &Visit<'_>, state: &InvoiceFacts) -> Offers {
        let mut offers = Offers::default();
        if !visit.is_clerk() {
            return offers;
        }
        let answers = next_actions(state);
        let rest = Action::ALL
            .into_iter()
            .filter(|action| !answers.contains(action));
        let actions: Vec<_> = answers.iter().copied().chain(rest).collect();
        let choices = choices(state);
        let asks = !choices.is_empty();
        let needs_new_method = needs_new_method(state);
        for action in actions {
            if asks && answers.contains(&action) && !action.fits(state) {
                offers.without_form.push(action);
            }
            // Their buttons name an earlier action or entry.
            if matches!(action, Action::Correct | Action::Undo)
                || !action.fits(state)
                || is_futile(action, state)
                || is_refused(visit, action, state).await
            {
                continue;
            }
            let place = match action {
                _ if !action.is_allowed(visit) && answers.contains(&action) => {
                    &mut offers.for_operator
                }
                _ if !action.is_allowed(visit) => continue,
                Action::ForceRelease => &mut offers.technical,
                Action::Refund if !state.open_disputes().is_empty() => &mut offers.if_refunded,
                _ if action.is_retry() && needs_new_method => &mut offers.with_new_method,
                _ if answers.contains(&action) => &mut offers.next,
                _ => &mut offers.others,
            };
            place.push(action);
        }
        // Without a question or several steps, the invoice has one main button.
        let has_several = asks || has_steps_after_return(state);
        if !has_several && offers.next.len() > 1 {
            offers.others.extend(offers.next.split_off(1));
        }
        offers.recommended = if has_several {
            recommended(&choices, &answers)
        } else {
            offers.next.first().copied()
        };
        offers
    }
}

/// Returns the form of the only choice, or of a first choice that refunds an amount which the
/// ledger knows. Between other choices only the books can decide, even if just one has a form.
fn recommended(choices: &[Choice], answers: &[Action]) -> Option<Action> {
    let is_exact_refund = matches!(
        choices.first()?.action,
        choices::Action::Refund {
            amount: Amount::Exact(_),
            ..
        }
    );
    match answers {
        // The refund is booked in the application, and the form is only for a table that takes none.
        _ if matches!(choices[0].action, choices::Action::RefundOtherMoney { .. }) => None,
        [only] if choices.len() == 1 => Some(*only),
        [Action::Refund, ..] if is_exact_refund => Some(Action::Refund),
        _ => None,
    }
}

/// Whether a retry can work only once the customer has another payment method.
fn needs_new_method(state: &InvoiceFacts) -> bool {
    let is_declined = matches!(
        decline::remedy(state),
        Some(Remedy::OtherMethod | Remedy::PayNow)
    );
    let is_missing = matches!(
        state.obstacle(),
        Some(PersonReason::NoMethod | PersonReason::MethodBlocked)
    );
    state.open_attempt.is_none() && (is_declined || is_missing)
}

/// Whether the reason for which the invoice needs a person would stop this retry too.
fn meets_obstacle(retry: Action, state: &InvoiceFacts) -> bool {
    match state.obstacle() {
        Some(PersonReason::NoMethod | PersonReason::MethodBlocked) => {
            retry != Action::RetryWithDefault && state.named_method().is_some()
        }
        // Only the application can name another customer.
        Some(PersonReason::UnknownCustomer) => state.order.is_some(),
        Some(PersonReason::Failed) => state.unpaid_cause() == UnpaidCause::AmountRefused,
        // Workers keep trying by themselves, and a retry would end the wait for another payment.
        Some(PersonReason::Stalled) => true,
        _ => false,
    }
}

/// Whether the action cannot help now, although the ledger may accept it.
fn is_futile(action: Action, state: &InvoiceFacts) -> bool {
    let attempt = state.open_attempt.as_ref();
    // The provider, or the customer in a payment form, has yet to decide the outcome.
    let is_waiting = state.api_status() == InvoiceStatus::Waiting;
    match action {
        Action::Retry if !state.payments_in_question().is_empty() => false,
        // The bank asks for 3-D Secure again, and only the customer can complete it.
        Action::Retry if decline::remedy(state) == Some(Remedy::PayNow) => true,
        _ if action.is_retry() && (state.awaits_total() || state.deferral().is_some()) => true,
        // A retry lets the application's next `Begin` charge.
        _ if action.is_retry() && state.has_own_charges() => {
            attempt.is_some() || meets_obstacle(action, state)
        }
        _ if action.is_retry() => {
            is_waiting || state.awaits_call() || meets_obstacle(action, state)
        }
        Action::Charged => is_waiting,
        Action::NotCharged => is_waiting || attempt.is_some_and(|open| open.look_up_in_ms > 0),
        _ => false,
    }
}

/// Whether the ledger would refuse or ignore the action. False if that depends on values that the
/// operator has yet to type, or if the node does not answer.
async fn is_refused(visit: &Visit<'_>, action: Action, state: &InvoiceFacts) -> bool {
    let now = visit.now();
    let mut form = Form::default();
    form.suggest(action, state, &now);
    let request = Request {
        action,
        form: &form.completed_for_preview(),
        state,
        split: None,
        now: &now,
        ledger_id: &visit.node.ledger_id,
    };
    matches!(
        preview(visit, &request).await,
        Err(ActionError::NoEffect | ActionError::Call(Failure::Rejected(_)))
    )
}

#[cfg(test)]
mod tests {
    use billing_explain::choices::{Condition, Confirmation, RefundRoute, Statement};

    use super::*;

    fn always(action: choices::Action) -> Choice {
        Choice {
            when: Condition::Always,
            action,
            warnings: Vec::new(),
        }
    }

    #[test]
    fn no_button_is_recommended_behind_a_check_without_a_form() {
        let check = Choice {
            when: Condition::DebtDiffers { stated: 5_000 },
            ..always(choices::Action::StateDebt {
                invoice: "inv-1".to_owned(),
                by: Statement::Row,
            })
        };
        let confirm = always(choices::Action::Confirm {
            invoice: "inv-1".to_owned(),
            entry: "t1".to_owned(),
            purpose: Confirmation::Belongs,
            call: choices::ConfirmCall::Resolve,
        });
        let refund = always(choices::Action::Refund {
            invoice: "inv-1".to_owned(),
            payment: "t1".to_owned(),
            amount: Amount::Exact(3_000),
            route: RefundRoute::ByHand,
        });
        for (choice, form) in [(confirm, Action::Confirm), (refund, Action::Refund)] {
            assert_eq!(recommended(&[check.clone(), choice.clone()], &[form]), None);
            assert_eq!(recommended(&[choice], &[form]), Some(form));
        }
    }
}
