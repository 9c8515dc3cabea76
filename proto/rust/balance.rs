//! Translates the messages of `BalanceService` to and from the types of the ledger. A value that is
//! out of bounds is refused with the name of its field.

use billing_types::limits::ENTRIES_MAX;
use billing_types::{
    AccountId, AmountMinor, BeginPayment, ClaimWork, Command, Currency, EntryKind, EntryView,
    FencingToken, IdempotencyKey, InvoiceId, InvoiceStatus, InvoiceView, LostDispute,
    ObjectToClose, OutOfBounds, ProviderAccount, ProviderId, RecordEntry, Reference, ReportReading,
    ReportReadingWithLines, ReportRise, ReportRow, ReportVoidRow, SourceId,
};

use crate::convert::{
    WireEnum, amount_from_wire, amount_or_none, in_field, invoice_to_wire, text_or_empty,
    timestamp, value_or_none, wall_time,
};
use crate::{request::ITEMS_MAX, v1};

/// Invoices of one GetBalances.
pub const BALANCES_MAX: usize = 256;

impl v1::RecordEntryRequest {
    /// Creates the request to record a journal entry, such as a payment. By default it is dated
    /// now, and covers all that is due, or for a refund or dispute all that remains of the payment.
    /// Set the other fields as needed.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str, kind: v1::EntryKind) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            kind: kind.into(),
            ..Self::default()
        }
    }
}

impl v1::Row {
    /// Creates the report of an invoice's row in the user's table: open, and with no payment
    /// counted.
    #[must_use]
    pub fn new(invoice: v1::Invoice) -> Self {
        Self {
            invoice: Some(invoice),
            ..Self::default()
        }
    }
}

impl v1::ProviderAccount {
    /// Names an account at a payment provider. `live`: real money, not the provider's test mode.
    #[must_use]
    pub fn new(provider: &str, account: &str, live: bool) -> Self {
        Self {
            provider: provider.to_owned(),
            account: account.to_owned(),
            live,
        }
    }
}

impl TryFrom<&v1::RecordEntryRequest> for RecordEntry {
    type Error = OutOfBounds;
    fn try_from(request: &v1::RecordEntryRequest) -> Result<RecordEntry, OutOfBounds> {
        let kind = entry_kind(request)?;
        if kind != EntryKind::Payment && !request.idempotency_key.is_empty() {
            return Err(OutOfBounds::new(
                "idempotency_key",
                "set only for a payment",
            ));
        }
        if kind != EntryKind::Payment && request.dispute.is_some() {
            return Err(OutOfBounds::new("dispute", "set only for a payment"));
        }
        if request.test && matches!(kind, EntryKind::Transfer | EntryKind::CreditNote) {
            return Err(OutOfBounds::new(
                "test",
                "false for a transfer or credit note",
            ));
        }
        Ok(RecordEntry {
            invoice: InvoiceId::new(&request.invoice_id)?,
            id: Reference::new(&request.entry_id).map_err(in_field("entry_id"))?,
            kind,
            amount: amount_or_none(request.amount_minor)?,
            currency: value_or_none(&request.currency, Currency::new)?,
            at: request.at.map(|at| wall_time(&at, "at")).transpose()?,
            test: request.test,
            key: value_or_none(&request.idempotency_key, IdempotencyKey::parse)?,
            // Zero: the client has no lease.
            token: FencingToken(request.token),
            dispute: request.dispute.as_ref().map(lost_dispute).transpose()?,
        })
    }
}

fn lost_dispute(dispute: &v1::LostDispute) -> Result<LostDispute, OutOfBounds> {
    let at = dispute.at.map(|at| wall_time(&at, "dispute.at"));
    Ok(LostDispute {
        id: Reference::new(&dispute.entry_id).map_err(in_field("dispute.entry_id"))?,
        amount: amount_from_wire(dispute.amount_minor).map_err(in_field("dispute.amount_minor"))?,
        at: at.transpose()?,
    })
}

fn entry_kind(request: &v1::RecordEntryRequest) -> Result<EntryKind, OutOfBounds> {
    let payment = || Reference::new(&request.payment_id).map_err(in_field("payment_id"));
    Ok(match request.kind() {
        v1::EntryKind::Unspecified => return Err(OutOfBounds::new("kind", "one of EntryKind")),
        v1::EntryKind::Refund => EntryKind::Refund {
            payment: payment()?,
        },
        v1::EntryKind::Dispute => EntryKind::Dispute {
            payment: payment()?,
        },
        _ if !request.payment_id.is_empty() => {
            return Err(OutOfBounds::new(
                "payment_id",
                "set only for a refund or dispute",
            ));
        }
        v1::EntryKind::Payment => EntryKind::Payment,
        v1::EntryKind::Transfer => EntryKind::Transfer,
        v1::EntryKind::CreditNote => EntryKind::CreditNote,
    })
}

/// Translates each row to its command, and returns it with its invoice id as the client sent it. A
/// row that is out of bounds gets an error of its own. The whole request fails for an invalid
/// source, and unless it has 1 to [`ITEMS_MAX`] rows.
pub fn rows(
    request: v1::ReportRowsRequest,
) -> Result<impl Iterator<Item = (String, Result<Command, OutOfBounds>)>, OutOfBounds> {
    let source = SourceId::new(&request.source)?;
    if !(1..=ITEMS_MAX).contains(&request.rows.len()) {
        return Err(OutOfBounds::new("rows", "1..=1000 rows"));
    }
    Ok(request.rows.into_iter().map(move |row| {
        let id = row
            .invoice
            .as_ref()
            .map(|invoice| invoice.invoice_id.clone());
        let id = id.unwrap_or_default();
        let command = row_command(&id, row, source.clone());
        (id, command)
    }))
}

fn row_command(id: &str, row: v1::Row, source: SourceId) -> Result<Command, OutOfBounds> {
    let void = value_or_none(&row.void_invoice_id, InvoiceId::new);
    if let Some(void) = void.map_err(in_field("void_invoice_id"))? {
        let copy = InvoiceId::new(id)?;
        let report = ReportVoidRow { void, copy, source };
        return Ok(Command::ReportVoidRow(Box::new(report)));
    }
    if let Some(reading) = &row.reading {
        let reading = reading.try_into()?;
        let invoice = row.invoice.ok_or(OutOfBounds::new("invoice", "set"))?;
        let report = ReportReading {
            submit: invoice.try_into()?,
            source,
            version: row.version,
            reading,
        };
        return reading_command(report, &row.payment_lines);
    }
    if !row.raised {
        return Ok(Command::ReportRow(Box::new(report_row(row, source)?)));
    }
    let accepted_max =
        amount_or_none(row.accepted_rise_minor).map_err(in_field("accepted_rise_minor"))?;
    Ok(Command::ReportRise(Box::new(ReportRise {
        report: report_row(row, source)?,
        accepted_max: accepted_max.map_or(0, AmountMinor::get),
    })))
}

fn reading_command(
    report: ReportReading,
    lines: &[v1::PaymentLine],
) -> Result<Command, OutOfBounds> {
    if lines.is_empty() {
        return Ok(Command::ReportReading(Box::new(report)));
    }
    if lines.len() > ENTRIES_MAX {
        return Err(OutOfBounds::new("payment_lines", "at most 64 lines"));
    }
    let lines = lines
        .iter()
        .map(TryInto::try_into)
        .collect::<Result<_, _>>()?;
    let with = ReportReadingWithLines { report, lines };
    Ok(Command::ReportReadingWithLines(Box::new(with)))
}

fn report_row(row: v1::Row, source: SourceId) -> Result<ReportRow, OutOfBounds> {
    if row.counted_payment_ids.len() > ENTRIES_MAX {
        return Err(OutOfBounds::new("counted_payment_ids", "at most 64 ids"));
    }
    let counted: Result<_, _> = row
        .counted_payment_ids
        .iter()
        .map(|id| Reference::new(id))
        .collect();
    let invoice = row.invoice.ok_or(OutOfBounds::new("invoice", "set"))?;
    Ok(ReportRow {
        submit: invoice.try_into()?,
        source,
        closed: row.closed,
        void: row.void,
        remainder: row.remainder,
        counted: counted.map_err(in_field("counted_payment_ids"))?,
    })
}

/// Builds a report of the invoice's row which says that its open amount already has the payment
/// `entry_id` deducted. The report repeats the last open amount, and the payments that were counted
/// before.
///
/// Fails unless the invoice has an open row. The row must count the payment already, or the payment
/// must be in review. In review, one of billingd's own payments must also be disputed. Also fails
/// if the report would not last: the ledger ignores it for an invoice that has or needs a total, and
/// a worker replaces it if the table lists its payments.
pub fn row_counting(found: &v1::InvoiceBalance, entry_id: &str) -> Result<v1::Row, OutOfBounds> {
    let books = found
        .journal
        .as_ref()
        .and_then(|journal| journal.books.as_ref());
    if books.is_some_and(|books| books.reading.is_some() || books.needs_total) {
        let bound = "that of a row which neither has nor needs a total: state the total instead";
        return Err(OutOfBounds::new("invoice_id", bound));
    }
    if books.is_some_and(|books| books.lists_payments) {
        let bound = "that of a table without the query `payments`, whose next scan would take this \
                     answer back: let that query list the payment under its reference, or state the \
                     total instead, with `invoice answer --total --other-money`";
        return Err(OutOfBounds::new("invoice_id", bound));
    }
    if found.source.is_empty() || found.row_closed || found.row_open_minor == 0 {
        let bound = "that of an open row";
        return Err(OutOfBounds::new("invoice_id", bound));
    }
    let mut entries = found.balance.clone().unwrap_or_default().entries;
    // Workers write our own payments into the user's database. Only after a dispute does the shop
    // write the rest of one.
    let is_disputed = entries.iter().any(|entry| {
        entry.kind() == v1::EntryKind::Dispute && entry.payment_id == entry_id && !entry.struck
    });
    let is_asked = |entry: &v1::Entry| {
        entry.doubtful && (!entry.own || is_disputed) && entry.payment_id.is_empty()
    };
    entries
        .retain(|entry| entry.counted_by_source || (entry.entry_id == entry_id && is_asked(entry)));
    if entries.iter().all(|entry| entry.entry_id != entry_id) {
        let bound = "that of a payment which the REVIEW asks about";
        return Err(OutOfBounds::new("reference", bound));
    }
    let invoice = found
        .invoice
        .as_ref()
        .and_then(|invoice| invoice.invoice.clone());
    let mut row = v1::Row::new(v1::Invoice {
        amount_minor: found.row_open_minor,
        due_at: None,
        ..invoice.unwrap_or_default()
    });
    row.remainder = true;
    row.counted_payment_ids = entries.into_iter().map(|entry| entry.entry_id).collect();
    Ok(row)
}

impl TryFrom<&v1::ProviderAccount> for ProviderAccount {
    type Error = OutOfBounds;
    fn try_from(account: &v1::ProviderAccount) -> Result<ProviderAccount, OutOfBounds> {
        Ok(ProviderAccount {
            provider: ProviderId::new(&account.provider)?,
            account: AccountId::new(&account.account)?,
            live: account.live,
        })
    }
}

impl From<&ProviderAccount> for v1::ProviderAccount {
    fn from(account: &ProviderAccount) -> v1::ProviderAccount {
        v1::ProviderAccount::new(
            account.provider.as_str(),
            account.account.as_str(),
            account.live,
        )
    }
}

/// Translates a ClaimWork to its command.
pub fn claim_command(request: &v1::ClaimWorkRequest) -> Result<Command, OutOfBounds> {
    let work = Box::new(ClaimWork::try_from(request)?);
    Ok(if request.compares_books {
        Command::ClaimRows(work)
    } else {
        Command::ClaimWork(work)
    })
}

impl TryFrom<&v1::ClaimWorkRequest> for ClaimWork {
    type Error = OutOfBounds;
    fn try_from(request: &v1::ClaimWorkRequest) -> Result<ClaimWork, OutOfBounds> {
        let claim = request.claim.as_ref();
        let account = request.account.as_ref();
        Ok(ClaimWork {
            claim: claim.ok_or(OutOfBounds::new("claim", "set"))?.try_into()?,
            account: account
                .ok_or(OutOfBounds::new("account", "set"))?
                .try_into()?,
            source: value_or_none(&request.source, SourceId::new)?,
        })
    }
}

impl TryFrom<v1::BeginPaymentRequest> for BeginPayment {
    type Error = OutOfBounds;
    fn try_from(request: v1::BeginPaymentRequest) -> Result<BeginPayment, OutOfBounds> {
        let begin = request.begin.ok_or(OutOfBounds::new("begin", "set"))?;
        Ok(BeginPayment {
            begin: begin.try_into()?,
            amount: amount_from_wire(request.amount_minor)?,
        })
    }
}

/// Reads the ids of a GetBalances. Fails for an invalid id, and unless there are 1 to
/// [`BALANCES_MAX`].
pub fn invoice_ids(request: &v1::GetBalancesRequest) -> Result<Vec<InvoiceId>, OutOfBounds> {
    if !(1..=BALANCES_MAX).contains(&request.invoice_ids.len()) {
        return Err(OutOfBounds::new("invoice_ids", "1..=256 ids"));
    }
    request
        .invoice_ids
        .iter()
        .map(|id| InvoiceId::new(id))
        .collect()
}

/// Translates an invoice with its balance, as it was after the log entry `applied_index`.
#[must_use]
pub fn to_wire(view: InvoiceView, applied_index: u64) -> v1::InvoiceBalance {
    let sums = &view.balance;
    let former_payers = view.extension.former_payers.iter().flatten();
    let failed_ids = view.extension.failed_ids.iter().flatten();
    v1::InvoiceBalance {
        balance: Some(v1::Balance {
            owed_minor: sum_to_wire(sums.owed),
            credited_minor: sum_to_wire(sums.credited),
            paid_minor: sum_to_wire(sums.paid),
            refunded_minor: sum_to_wire(sums.refunded),
            disputed_minor: sum_to_wire(sums.disputed),
            due_minor: sum_to_wire(sums.due),
            to_refund_minor: sum_to_wire(sums.to_refund),
            entries: view.entries.iter().map(v1::Entry::from).collect(),
            gap_minor: sum_to_wire(sums.gap),
        }),
        source: text_or_empty(view.source.as_ref()),
        provider_object: text_or_empty(view.object.as_ref()),
        closing_object: view.closing_object,
        attempt_outdated: view.attempt_outdated,
        row_closed: view.row_closed,
        order: view.order.as_ref().map(v1::Order::from),
        customer_attempt: view.customer_wait_ms.is_some(),
        customer_wait_ms: view.customer_wait_ms.unwrap_or(0),
        attempt_was_pending: view.attempt_extension.was_pending.is_some(),
        debit_running: view.attempt_extension.debit_running.is_some(),
        owner: view.stated.map_or(0, |stated| stated.owner.number()),
        revision: view.stated.map_or(0, |stated| stated.revision),
        has_due_date: view.stated.and_then(|stated| stated.has_due_date),
        awaits_debt: view.awaits_debt,
        awaited: view
            .extension
            .awaited
            .as_deref()
            .filter(|_| view.awaits_debt)
            .map(Into::into),
        stop_reason: view.stop_reason.map_or(0, WireEnum::number),
        row_open_minor: view.row_open.map_or(0, |open| sum_to_wire(open.get())),
        next_step: next_step_to_wire(&view),
        journal: view.journal.as_ref().map(Into::into),
        collection: view.collection.as_ref().map(Into::into),
        decline_code: Some(text_or_empty(view.declined.as_ref())),
        review_reason: view.review.map_or(0, WireEnum::number),
        former_payers: former_payers.map(Into::into).collect(),
        own_attempt_minor: view.own_attempt_minor().map_or(0, sum_to_wire),
        failed_payment_ids: failed_ids.map(ToString::to_string).collect(),
        invoice: Some(invoice_to_wire(view, applied_index)),
    }
}

fn next_step_to_wire(view: &InvoiceView) -> Option<v1::NextStep> {
    let mut step = v1::NextStep::from(view.next_step.as_ref()?);
    if step.kind() == v1::NextStepKind::CheckRepeats {
        let repeats = view.extension.repeats.as_ref()?.unchecked.as_ref()?;
        step.metadata_keys = repeats.keys.iter().map(ToString::to_string).collect();
    }
    Some(step)
}

fn sum_to_wire(minor: u64) -> i64 {
    // A balance has few entries, each of at most 10^12.
    minor as i64
}

impl From<&EntryKind> for v1::EntryKind {
    fn from(kind: &EntryKind) -> v1::EntryKind {
        match kind {
            EntryKind::Payment => v1::EntryKind::Payment,
            EntryKind::Transfer => v1::EntryKind::Transfer,
            EntryKind::CreditNote => v1::EntryKind::CreditNote,
            EntryKind::Refund { .. } => v1::EntryKind::Refund,
            EntryKind::Dispute { .. } => v1::EntryKind::Dispute,
        }
    }
}

impl From<&EntryView> for v1::Entry {
    fn from(entry: &EntryView) -> v1::Entry {
        v1::Entry {
            entry_id: entry.id.to_string(),
            kind: v1::EntryKind::from(&entry.kind).into(),
            amount_minor: sum_to_wire(entry.amount),
            currency: text_or_empty(entry.currency.as_ref()),
            at: entry.at.map(timestamp),
            payment_id: text_or_empty(entry.kind.payment()),
            test: entry.test,
            own: entry.own,
            struck: entry.struck,
            doubtful: entry.in_question,
            counted_by_source: entry.counted_by_source,
            moved_minor: sum_to_wire(entry.moved),
            split_from: text_or_empty(entry.split_from.as_ref()),
            day: text_or_empty(entry.day.as_ref()),
            void_reason: entry.void.map_or(0, WireEnum::number),
            is_debit: entry.is_debit,
            is_typed: entry.is_typed,
            provider_customer_id: text_or_empty(entry.provider_customer.as_ref()),
        }
    }
}

/// The responses that have only the status of their invoice.
macro_rules! status_responses {
    ($($response:ident)*) => {$(
        impl From<InvoiceStatus> for v1::$response {
            fn from(status: InvoiceStatus) -> Self {
                Self { status: v1::InvoiceStatus::from(status).into() }
            }
        }
    )*};
}

status_responses! {
    RecordEntryResponse OpenCustomerAttemptResponse CancelDebtResponse HoldInvoiceResponse
    SplitPaymentResponse RetryWithDefaultMethodResponse ActResponse ReportOnPaymentResponse
    ReportUnpaidResponse RetryWithNewMethodResponse
    ReportRepeatResponse ReportLostChangeResponse
}

impl From<ObjectToClose> for v1::ObjectToClose {
    fn from(object: ObjectToClose) -> v1::ObjectToClose {
        v1::ObjectToClose {
            invoice_id: object.invoice.to_string(),
            provider_object: object.object.to_string(),
            idempotency_key: object.key.to_string(),
            account: Some((&object.account).into()),
        }
    }
}
