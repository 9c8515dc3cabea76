//! The invoices that the query of a URL selects, for a list and for its download.

use billing_explain::collection::reason_of_key;
use billing_explain::facts::InvoiceFacts;
use billing_explain::text::{NameSearch, TimeArg, customer_id};
use billing_proto::convert::timestamp;
use billing_proto::v1::{self, EntryKind, InvoiceStatus, PersonReason, ReportGroup};
use billing_types::WallTime;
use billing_types::limits::PAGE_MAX;
use jiff::{civil::Date, tz::TimeZone};
use tonic::Status;

use crate::{api::Api, row::Search, visit::Visit};

/// The fields of a query that select invoices.
pub const FIELDS: [&str; 12] = [
    "status",
    "customer",
    "reference",
    "group",
    "currency",
    "q",
    "needs",
    "unpaid",
    "name",
    "date",
    "from",
    "to",
];

/// The value of the field `needs` that stands for every reason.
pub const ANY_REASON: &str = "any";

/// A search by words or dates makes this many calls for one page, and continues on the next.
const SCAN_CALLS_MAX: usize = 100;

/// Either a group and a currency, or any of the other fields. The web UI selects by `search` and
/// `period`, and the node by as much of the rest as its call allows. Empty and `Unspecified` mean all.
#[derive(Clone, Default)]
pub struct Selection {
    /// Only invoices that need a person for this reason.
    pub needs: Option<PersonReason>,
    pub status: InvoiceStatus,
    pub customer_id: String,
    pub reference: String,
    pub group: ReportGroup,
    pub currency: String,
    /// Neither paid nor cancelled. With `currency`: the invoices behind its open sum.
    pub unpaid: bool,
    /// A part of an id or of a customer's name.
    pub name: String,
    /// False: in order of id.
    pub newest_first: bool,
    pub search: Option<Search>,
    pub period: Option<Period>,
}

/// The times at which an invoice is due or has got a payment.
#[derive(Clone)]
pub struct Period {
    by_payment: bool,
    unix_s: std::ops::Range<i64>,
    zone: TimeZone,
}

/// One page of invoices, and the token of the next. An empty token ends the list.
pub type Page = (Vec<InvoiceFacts>, String);

/// `TO_REFUND`, for URLs and the style sheet.
pub fn group_key(group: ReportGroup) -> &'static str {
    group.as_str_name().trim_start_matches("REPORT_GROUP_")
}

impl Period {
    /// Includes the days `from` and `to`. None: the query names neither.
    fn parse(visit: &Visit<'_>) -> Result<Option<Period>, Status> {
        let by_payment = visit.query.get("date") == "paid";
        // Lists show due dates in UTC.
        let now = if by_payment {
            visit.now()
        } else {
            visit.now().with_time_zone(TimeZone::UTC)
        };
        let bound = |name: &str| {
            let text = visit.query.get(name);
            let time = (!text.is_empty()).then(|| match name {
                "from" => text.parse::<TimeArg>()?.start(&now),
                _ => text.parse::<TimeArg>()?.end(&now),
            });
            let wrong = |why| Status::invalid_argument(format!("{text} is no date: {why}"));
            time.transpose().map_err(wrong)
        };
        let from = bound("from")?;
        let to = bound("to")?;
        let start = from.map_or(i64::MIN, |time| time.as_second());
        let unix_s = start..to.map_or(i64::MAX, |time| time.as_second());
        Ok(from.or(to).map(|_| Period {
            by_payment,
            unix_s,
            zone: now.time_zone().clone(),
        }))
    }

    fn has(&self, state: &InvoiceFacts) -> bool {
        let contains = |at: WallTime| self.unix_s.contains(&timestamp(at).seconds);
        if self.by_payment {
            self.receipts(state).next().is_some()
        } else {
            state
                .bill
                .as_ref()
                .is_some_and(|bill| contains(bill.due_at))
        }
    }

    /// Returns the sum of the invoice's payments and transfers in this period, in minor units of
    /// its currency. The share of a split payment counts for the invoice that has got it.
    pub fn paid(&self, state: &InvoiceFacts) -> i64 {
        self.receipts(state)
            .filter(|entry| entry.currency == state.currency_code())
            .map(|entry| entry.amount_minor - entry.moved_minor)
            .sum()
    }

    /// Returns the invoice's payments and transfers in this period that are not struck.
    fn receipts<'a>(&'a self, state: &'a InvoiceFacts) -> impl Iterator<Item = &'a v1::Entry> {
        let balance = state.message().balance.iter();
        balance
            .flat_map(|balance| &balance.entries)
            .filter(|entry| {
                let is_receipt = matches!(entry.kind(), EntryKind::Payment | EntryKind::Transfer);
                let at_s = self.unix_s_of(entry);
                is_receipt && !entry.struck && at_s.is_some_and(|at_s| self.unix_s.contains(&at_s))
            })
    }

    /// A typed day is that day in the viewer's time zone too.
    fn unix_s_of(&self, entry: &v1::Entry) -> Option<i64> {
        match entry.day.parse::<Date>() {
            Ok(day) => Some(self.zone.to_timestamp(day.into()).ok()?.as_second()),
            Err(_) => entry.at.map(|at| at.seconds),
        }
    }
}

impl Selection {
    /// Reads the selection from the URL's query. Refuses an unknown status, group or reason,
    /// and a malformed date.
    pub fn parse(visit: &Visit<'_>) -> Result<Selection, Status> {
        let [
            status,
            customer,
            reference,
            group,
            currency,
            text,
            needs,
            unpaid,
            name,
            ..,
        ] = FIELDS.map(|name| visit.query.get(name));
        let unknown = |what, key| Status::invalid_argument(format!("there is no {what} {key}"));
        let mut selection = Selection {
            search: Search::new(text, &visit.zone),
            period: Period::parse(visit)?,
            unpaid: !unpaid.is_empty(),
            name: name.to_owned(),
            ..Selection::default()
        };
        if !needs.is_empty() {
            selection.needs = Some(match needs {
                ANY_REASON => PersonReason::Unspecified,
                key => reason_of_key(key).ok_or_else(|| unknown("reason", key))?,
            });
        }
        selection.customer_id =
            customer_id(customer).map_or(customer.to_owned(), |id| id.to_string());
        selection.reference = reference.to_owned();
        selection.currency = currency.to_owned();
        if !status.is_empty() {
            selection.status = InvoiceStatus::from_str_name(&format!("INVOICE_STATUS_{status}"))
                .ok_or_else(|| unknown("status", status))?;
        }
        if !group.is_empty() {
            selection.group = ReportGroup::from_str_name(&format!("REPORT_GROUP_{group}"))
                .ok_or_else(|| unknown("group", group))?;
        }
        Ok(selection)
    }

    /// Returns the period if it selects by the date of a payment.
    pub fn payment_period(&self) -> Option<&Period> {
        self.period.as_ref().filter(|period| period.by_payment)
    }

    /// Whether the selection has words or a period. The node cannot select by those, so the web UI
    /// leaves invoices out itself.
    pub fn filters(&self) -> bool {
        self.search.is_some() || self.period.is_some()
    }

    /// The node also lists an id that a program only uses as a lock. That is no invoice.
    fn matches(&self, state: &InvoiceFacts) -> bool {
        let status = state.api_status();
        let is_open_in_currency = state.open_minor() > 0 && state.currency_code() == self.currency;
        !state.is_only_leased()
            && [InvoiceStatus::Unspecified, status].contains(&self.status)
            && !(self.unpaid && matches!(status, InvoiceStatus::Paid | InvoiceStatus::Cancelled))
            && (self.customer_id.is_empty() || self.customer_id == state.customer_id())
            && (!self.unpaid || self.currency.is_empty() || is_open_in_currency)
            && NameSearch::new(&self.name).finds(state.invoice_id(), state.customer_id())
            && self.period.as_ref().is_none_or(|period| period.has(state))
            && self
                .search
                .as_ref()
                .is_none_or(|search| search.finds(state))
    }

    /// Reads one page of the selected invoices, from the node's own copy of the ledger if
    /// `stale_ok`. If it must leave invoices out, it reads up to [`SCAN_CALLS_MAX`] pages of the
    /// node. So a page may be short or empty before the end of the list.
    pub async fn read(
        &self,
        api: &Api,
        page_size: u32,
        page_token: &str,
        stale_ok: bool,
    ) -> Result<Page, Status> {
        // In order of id, the pages of the invoices that need a person can be empty.
        if !self.filters() && (self.needs.is_none() || self.newest_first) {
            let (invoices, next) = self.list(api, page_size, page_token, stale_ok).await?;
            if invoices.iter().all(|state| self.matches(state)) {
                return Ok((invoices, next));
            }
        }
        let mut found = Vec::new();
        let mut token = page_token.to_owned();
        let mut size = PAGE_MAX;
        for _ in 0..SCAN_CALLS_MAX {
            let (invoices, next) = self.list(api, size as u32, &token, stale_ok).await?;
            let matching: Vec<_> = invoices
                .into_iter()
                .enumerate()
                .filter(|(_, state)| self.matches(state))
                .collect();
            if let Some((first_beyond, _)) = matching.get(page_size as usize - found.len()) {
                // Only the node makes tokens. A shorter list ends where this page must.
                size = *first_beyond;
                continue;
            }
            found.extend(matching.into_iter().map(|(_, state)| state));
            token = next;
            size = PAGE_MAX;
            if token.is_empty() || found.len() == page_size as usize {
                break;
            }
        }
        Ok((found, token))
    }

    async fn list(
        &self,
        api: &Api,
        page_size: u32,
        page_token: &str,
        stale_ok: bool,
    ) -> Result<Page, Status> {
        let page_token = page_token.to_owned();
        let page = if let Some(reason) = self.needs.filter(|_| !self.newest_first) {
            let mut request = v1::ListCollectionRequest::default();
            request.set_reason(reason);
            request.page_size = page_size;
            request.page_token = page_token;
            request.stale_ok = stale_ok;
            api.collections().list_collection(request).await?
        } else if self.group == ReportGroup::Unspecified {
            let mut request = v1::ListBalancesRequest::default();
            request.reference.clone_from(&self.reference);
            request.unpaid = self.unpaid;
            if self.newest_first {
                let newest = request.newest_first.get_or_insert_default();
                newest.name.clone_from(&self.name);
                newest.needs_person = self.needs.map(Into::into);
            }
            request.list = Some(v1::ListInvoicesRequest {
                status: self.status.into(),
                customer_id: self.customer_id.clone(),
                page_size,
                page_token,
                stale_ok,
            });
            api.balances().list_balances(request).await?
        } else {
            let mut request = v1::ListGroupRequest::default();
            request.set_group(self.group);
            request.currency.clone_from(&self.currency);
            request.page_size = page_size;
            request.page_token = page_token;
            request.stale_ok = stale_ok;
            api.reports().list_group(request).await?
        };
        let page = page.into_inner();
        let invoices = page.invoices.into_iter().map(InvoiceFacts::from);
        Ok((invoices.collect(), page.next_page_token))
    }
}
