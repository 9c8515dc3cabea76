//! Translates the findings of reconciliations to and from the types of the ledger.

use billing_types::finding::{
    ComparedSide, EndFinding, Finding, FindingKey, FindingSubject, OpenFinding,
};
use billing_types::{Detail, InvoiceId, OutOfBounds, Reference, SourceId, WallTime};
use prost_types::Timestamp;

use crate::convert::{in_field, text_or_empty, timestamp, value_or_none, wall_time};
use crate::v1;

impl From<&FindingKey> for v1::FindingKey {
    fn from(key: &FindingKey) -> Self {
        let mut wire = Self {
            invoice_id: text_or_empty(key.subject.invoice()),
            ..Self::default()
        };
        if let FindingSubject::Payment(payment) = &key.subject {
            wire.payment_id = payment.to_string();
        }
        match &key.side {
            ComparedSide::Provider(account) => wire.account = Some(account.into()),
            ComparedSide::Source(source) => wire.source = source.to_string(),
            ComparedSide::UnchargedRows(source) => {
                wire.source = source.to_string();
                wire.uncharged_row = true;
            }
        }
        wire
    }
}

impl TryFrom<&v1::FindingKey> for FindingKey {
    type Error = OutOfBounds;
    fn try_from(key: &v1::FindingKey) -> Result<Self, OutOfBounds> {
        let side = match (&key.account, value_or_none(&key.source, SourceId::new)?) {
            (Some(account), None) => ComparedSide::Provider(account.try_into()?),
            (None, Some(source)) if key.uncharged_row => ComparedSide::UnchargedRows(source),
            (None, Some(source)) => ComparedSide::Source(source),
            _ => return Err(OutOfBounds::new("source", "set if account is not")),
        };
        let invoice = value_or_none(&key.invoice_id, InvoiceId::new)?;
        let payment =
            value_or_none(&key.payment_id, Reference::new).map_err(in_field("payment_id"))?;
        let subject = match (invoice, payment) {
            (Some(invoice), None) => FindingSubject::Invoice(invoice),
            (None, Some(payment)) => FindingSubject::Payment(payment),
            (None, None) => FindingSubject::Unlisted,
            (Some(_), Some(_)) => {
                return Err(OutOfBounds::new("payment_id", "empty with invoice_id"));
            }
        };
        Ok(Self { side, subject })
    }
}

impl From<&Finding> for v1::Finding {
    fn from(finding: &Finding) -> Self {
        Self {
            key: Some((&finding.key).into()),
            payment_ids: finding.payments.iter().map(ToString::to_string).collect(),
            detail: finding.detail.to_string(),
            since: Some(timestamp(finding.since)),
        }
    }
}

impl TryFrom<&v1::Finding> for Finding {
    type Error = OutOfBounds;
    fn try_from(finding: &v1::Finding) -> Result<Self, OutOfBounds> {
        let payments = finding.payment_ids.iter().map(|id| Reference::new(id));
        Ok(Self {
            key: required(finding.key.as_ref(), "key")?.try_into()?,
            payments: payments
                .collect::<Result<_, _>>()
                .map_err(in_field("payment_ids"))?,
            detail: Detail::new(&finding.detail)?,
            since: required_time(finding.since.as_ref(), "since")?,
        })
    }
}

impl v1::OpenFinding {
    /// Creates the message of a finding. `on_invoice`: an invoice of the ledger shows it.
    #[must_use]
    pub fn new(open: &OpenFinding, on_invoice: bool) -> Self {
        Self {
            finding: Some((&open.finding).into()),
            reported_at: Some(timestamp(open.reported_at)),
            on_invoice,
        }
    }
}

impl TryFrom<&v1::OpenFinding> for OpenFinding {
    type Error = OutOfBounds;
    fn try_from(open: &v1::OpenFinding) -> Result<Self, OutOfBounds> {
        Ok(Self {
            finding: required(open.finding.as_ref(), "finding")?.try_into()?,
            reported_at: required_time(open.reported_at.as_ref(), "reported_at")?,
        })
    }
}

impl From<&Finding> for v1::ReportFindingRequest {
    fn from(finding: &Finding) -> Self {
        let finding = Some(finding.into());
        Self { finding }
    }
}

impl TryFrom<&v1::ReportFindingRequest> for Finding {
    type Error = OutOfBounds;
    fn try_from(request: &v1::ReportFindingRequest) -> Result<Self, OutOfBounds> {
        required(request.finding.as_ref(), "finding")?.try_into()
    }
}

impl From<&OpenFinding> for v1::EndFindingRequest {
    fn from(open: &OpenFinding) -> Self {
        Self {
            key: Some((&open.finding.key).into()),
            reported_at: Some(timestamp(open.reported_at)),
        }
    }
}

impl TryFrom<&v1::EndFindingRequest> for EndFinding {
    type Error = OutOfBounds;
    fn try_from(request: &v1::EndFindingRequest) -> Result<Self, OutOfBounds> {
        Ok(Self {
            key: required(request.key.as_ref(), "key")?.try_into()?,
            reported_at: required_time(request.reported_at.as_ref(), "reported_at")?,
        })
    }
}

fn required<T>(value: Option<T>, field: &'static str) -> Result<T, OutOfBounds> {
    value.ok_or(OutOfBounds::new(field, "set"))
}

fn required_time(time: Option<&Timestamp>, field: &'static str) -> Result<WallTime, OutOfBounds> {
    wall_time(required(time, field)?, field)
}
