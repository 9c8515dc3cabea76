//! Translates the messages of `CollectionService`, and what an invoice shows of its collection, to
//! and from the types of the ledger.

use billing_types::{
    AttemptOutcome, Collection, CollectionFilter, CollectionView, InvoiceId, MethodId, OutOfBounds,
    PeekWork, PersonReason, ReportUnpaid, RetryWithNewMethod, SessionId, SettleCharge, SourceId,
    UnpaidCause, UnpaidStep,
};

use crate::convert::{WireEnum, in_field, timestamp, value_or_none};
use crate::v1::{self, report_unpaid_request::Step};

impl v1::ReportUnpaidRequest {
    /// Creates the request for a sender that tries no new payment method by itself.
    #[must_use]
    pub fn new(step: Step, cause: v1::UnpaidCause) -> Self {
        Self {
            step: Some(step),
            cause: cause.into(),
            replaceable_method: String::new(),
        }
    }
}

impl v1::InvoiceBalance {
    /// Returns why the invoice needs a person. None: it needs none, or the cluster does not say.
    /// `Unspecified` is the reason of a newer release.
    #[must_use]
    pub fn person_reason(&self) -> Option<v1::PersonReason> {
        let collection = self.collection.as_ref()?;
        (collection.case() == v1::CollectionCase::NeedsPerson).then(|| collection.reason())
    }
}

impl From<Collection> for v1::CollectionCase {
    fn from(case: Collection) -> Self {
        match case {
            Collection::NotDue { .. } => Self::NotDue,
            Collection::Running => Self::Running,
            Collection::Scheduled { .. } => Self::Scheduled,
            Collection::AwaitsApplication => Self::AwaitsApplication,
            Collection::NeedsPerson(_) => Self::NeedsPerson,
        }
    }
}

impl From<&CollectionView> for v1::Collection {
    fn from(view: &CollectionView) -> Self {
        let next_attempt_at = match view.case {
            Some(Collection::NotDue { due_at: at } | Collection::Scheduled { at }) => Some(at),
            _ => None,
        };
        let tried = view.tried_methods.as_ref();
        let methods = tried.into_iter().flat_map(|tried| &tried.methods);
        Self {
            case: view
                .case
                .map_or(0, |case| v1::CollectionCase::from(case).into()),
            reason: view
                .case
                .and_then(Collection::reason)
                .map_or(0, WireEnum::number),
            next_attempt_at: next_attempt_at.map(timestamp),
            cause: view.unpaid.map_or(0, |unpaid| unpaid.cause.number()),
            cause_since: view.unpaid.map(|unpaid| timestamp(unpaid.since)),
            retried_at: view.retried_at.map(timestamp),
            tried_methods: methods.map(ToString::to_string).collect(),
            declined_at: tried.map(|tried| timestamp(tried.declined_at)),
            findings: view.findings.iter().map(ToString::to_string).collect(),
            found_payment_ids: view
                .found_payments
                .iter()
                .map(ToString::to_string)
                .collect(),
            own_charge: view.own_charge.as_ref().map(Into::into),
            deferral: view.deferral.as_ref().map(|deferral| {
                v1::Deferral::new(
                    &deferral.day.to_string(),
                    timestamp(deferral.until),
                    deferral.note.as_str(),
                )
            }),
            failed_refund_ids: view
                .failed_refunds
                .iter()
                .map(ToString::to_string)
                .collect(),
        }
    }
}

impl v1::Deferral {
    /// Creates the deferral to a `day` that begins at `until`.
    #[must_use]
    pub fn new(day: &str, until: prost_types::Timestamp, note: &str) -> Self {
        Self {
            day: day.to_owned(),
            until: Some(until),
            note: note.to_owned(),
        }
    }
}

impl v1::DeferAction {
    /// Creates the action that sets the deferral, or with None lifts it.
    #[must_use]
    pub fn new(invoice_id: &str, deferral: Option<v1::Deferral>) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            deferral,
        }
    }
}

impl v1::CheckFailedRefundsAction {
    /// Creates the action for this invoice.
    #[must_use]
    pub fn new(invoice_id: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
        }
    }
}

impl v1::CheckLookUpAction {
    /// Creates the action for this invoice.
    #[must_use]
    pub fn new(invoice_id: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
        }
    }
}

impl v1::CheckLateReturnAction {
    /// Creates the action for this invoice.
    #[must_use]
    pub fn new(invoice_id: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
        }
    }
}

impl TryFrom<&v1::PeekWorkRequest> for PeekWork {
    type Error = OutOfBounds;
    fn try_from(request: &v1::PeekWorkRequest) -> Result<Self, OutOfBounds> {
        let account = request.account.as_ref();
        Ok(PeekWork {
            session: SessionId::from_slice(&request.session_id)?,
            account: account
                .ok_or(OutOfBounds::new("account", "set"))?
                .try_into()?,
            source: value_or_none(&request.source, SourceId::new)?,
        })
    }
}

impl TryFrom<&v1::ListCollectionRequest> for CollectionFilter {
    type Error = OutOfBounds;
    fn try_from(request: &v1::ListCollectionRequest) -> Result<Self, OutOfBounds> {
        let unknown = OutOfBounds::new("reason", "a PersonReason");
        let reason = PersonReason::or_none(request.reason, unknown)?;
        if !request.awaits_new_method {
            Ok(Self::NeedsPerson(reason))
        } else if reason.is_none() {
            Ok(Self::AwaitsNewMethod)
        } else {
            Err(OutOfBounds::new("reason", "unset with awaits_new_method"))
        }
    }
}

impl TryFrom<v1::ReportUnpaidRequest> for ReportUnpaid {
    type Error = OutOfBounds;
    fn try_from(request: v1::ReportUnpaidRequest) -> Result<Self, OutOfBounds> {
        let step = match request.step.ok_or(OutOfBounds::new("step", "set"))? {
            Step::Settle(settle) => UnpaidStep::Settle(without_payment(settle.try_into()?)?),
            Step::Postpone(postpone) => UnpaidStep::Postpone((&postpone).try_into()?),
        };
        Ok(Self {
            step,
            cause: UnpaidCause::from_number(request.cause)
                .ok_or(OutOfBounds::new("cause", "an UnpaidCause above 0"))?,
            replaceable_method: value_or_none(&request.replaceable_method, MethodId::new)
                .map_err(in_field("replaceable_method"))?,
        })
    }
}

fn without_payment(settle: SettleCharge) -> Result<SettleCharge, OutOfBounds> {
    match settle.outcome {
        AttemptOutcome::Charged(_) | AttemptOutcome::LookedUp(Some(_)) => {
            Err(OutOfBounds::new("settle.outcome", "one without a payment"))
        }
        _ => Ok(settle),
    }
}

impl TryFrom<v1::RetryWithNewMethodRequest> for RetryWithNewMethod {
    type Error = OutOfBounds;
    fn try_from(request: v1::RetryWithNewMethodRequest) -> Result<Self, OutOfBounds> {
        Ok(Self {
            invoice: InvoiceId::new(&request.invoice_id)?,
            method: MethodId::new(&request.method).map_err(in_field("method"))?,
        })
    }
}
