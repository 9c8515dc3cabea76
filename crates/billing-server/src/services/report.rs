//! ReportService. Answers from the indexes of the ledger and of this node's archive.

use billing_core::limits::PAGE_MAX;
use billing_core::{Currency, CustomerId, Day, Group, InvoiceFilter, Ledger, OutOfBounds, Sums};
use billing_proto::v1::report_service_server::ReportService;
use billing_proto::{balance, request, status, v1};
use tonic::{Request, Response, Status};

use super::archived;
use super::balance::page_of_balances;
use super::failures::{disk_failed, out_of_bounds};
use super::page::PageRequest;
use super::state::Services;
use super::time_left::{count_from_now, leases_of};

/// Declined invoices of each currency in a report.
const DECLINED_MAX: u32 = 20;
/// Days of each `collected_by_day`.
const DAYS_MAX: u32 = 366;
/// The days since the due date with which each range of `open_by_age` begins. None: not due yet.
const AGES: [Option<u32>; 5] = [None, Some(0), Some(31), Some(61), Some(91)];
const REPLACE_NODE: &str = "do not restart it, it may not start again. Make a backup, then \
    replace the node while it runs: billingd join --help";

/// Reads every invoice in memory, so `ledger` must be a copy. Lets other tasks run after each page.
async fn leave_out_amounts_in_question(ledger: &Ledger, sums: &mut Sums) {
    for (nth, listing) in ledger.listings_in_question().enumerate() {
        if let Some(listing) = listing {
            sums.leave_out_due(&listing);
        }
        if (nth + 1).is_multiple_of(PAGE_MAX) {
            tokio::task::yield_now().await;
        }
    }
}

#[tonic::async_trait]
impl ReportService for Services {
    async fn get_report(
        &self,
        request: Request<v1::GetReportRequest>,
    ) -> Result<Response<v1::GetReportResponse>, Status> {
        let request = request.into_inner();
        if request.declined_max > DECLINED_MAX {
            return Err(out_of_bounds(OutOfBounds::new("declined_max", "0..=20")));
        }
        if request.days > DAYS_MAX {
            return Err(out_of_bounds(OutOfBounds::new("days", "0..=366")));
        }
        let show = |ledger: &Ledger, sums: Sums| {
            let declined = |currency| {
                let mut views = ledger.largest_declined(currency, request.declined_max as usize);
                count_from_now(&self.backend.node, ledger, leases_of(&mut views));
                views
            };
            let currencies = sums.currencies().into_iter();
            (
                currencies
                    .map(|currency| (currency, declined(currency)))
                    .collect::<Vec<_>>(),
                sums,
            )
        };
        let read = self
            .backend
            .read(request.stale_ok, |ledger| match ledger.sums() {
                Some(sums) if !request.without_amounts_in_question => Ok(show(ledger, sums)),
                sums => Err((Box::new(ledger.clone()), sums)),
            })
            .await?;
        let (currencies, sums) = match read.value {
            Ok(shown) => shown,
            Err((copy, sums)) => {
                let mut sums = match sums {
                    Some(sums) => sums,
                    // Only the first report after a start or an installed snapshot reads the disk.
                    None => {
                        self.check_indexed(copy.archive_last()).await?;
                        let sums = self.backend.node.archivist().sums((*copy).clone()).await;
                        sums.map_err(disk_failed)?
                    }
                };
                if request.without_amounts_in_question {
                    leave_out_amounts_in_question(&copy, &mut sums).await;
                }
                show(&copy, sums)
            }
        };
        let mut response = v1::GetReportResponse {
            applied_index: read.applied_index,
            ..Default::default()
        };
        let today = Day::of(self.backend.node.wall_now());
        for (currency, declined) in currencies {
            let to_wire = |view| balance::to_wire(view, read.applied_index);
            let report = v1::CurrencyReport {
                currency: currency.to_string(),
                totals: Group::ALL.map(|group| total(&sums, currency, group)).into(),
                largest_declined: declined.into_iter().map(to_wire).collect(),
                collected_by_day: collected_by_day(&sums, currency, today, request.days),
                open_by_age: open_by_age(&sums, currency, today),
            };
            if has_any_sum(&report) {
                response.currencies.push(report);
            }
        }
        Ok(Response::new(response))
    }

    async fn list_group(
        &self,
        request: Request<v1::ListGroupRequest>,
    ) -> Result<Response<v1::ListBalancesResponse>, Status> {
        let request = request.into_inner();
        let group = Group::ALL
            .into_iter()
            .find(|group| group_to_wire(*group) == request.group());
        let unknown = || out_of_bounds(OutOfBounds::new("group", "a ReportGroup above 0"));
        let currency = Currency::new(&request.currency).map_err(out_of_bounds)?;
        let filter = InvoiceFilter {
            group: Some((currency, group.ok_or_else(unknown)?)),
            ..InvoiceFilter::default()
        };
        let wanted = PageRequest::read(request.page_size, &request.page_token, request.stale_ok)?;
        let read = archived::list(&self.backend, &self.searches, wanted, filter).await?;
        Ok(Response::new(page_of_balances(read)))
    }

    async fn list_customers(
        &self,
        request: Request<v1::ListCustomersRequest>,
    ) -> Result<Response<v1::ListCustomersResponse>, Status> {
        let request = request.into_inner();
        let named = |field| move |out: OutOfBounds| out_of_bounds(OutOfBounds { field, ..out });
        let prefix = CustomerId::new(&request.prefix).map_err(named("prefix".into()))?;
        let max = request::page_size(request.max).map_err(named("max".into()))?;
        // The memory comes first: an invoice that leaves it meanwhile is then found on the disk.
        let look = |ledger: &Ledger| (ledger.customers(&prefix, max + 1), ledger.archive_last());
        let (mut customers, last) = self.backend.read(request.stale_ok, look).await?.value;
        self.check_indexed(last).await?;
        let archived = self
            .backend
            .node
            .archivist()
            .customers(prefix, max + 1)
            .await;
        customers.extend(archived.map_err(disk_failed)?);
        customers.sort_unstable();
        customers.dedup();
        let response = v1::ListCustomersResponse {
            more: customers.len() > max,
            customer_ids: customers
                .iter()
                .take(max)
                .map(ToString::to_string)
                .collect(),
        };
        Ok(Response::new(response))
    }

    async fn get_damage(
        &self,
        _request: Request<v1::GetDamageRequest>,
    ) -> Result<Response<v1::GetDamageResponse>, Status> {
        self.backend.node.check_small_files().await;
        let damage = self.backend.node.damage();
        let mut response = v1::GetDamageResponse::default();
        let running = self.backend.node.disk().sync_running;
        response.sync_running_ms = u64::try_from(running.as_millis()).unwrap_or(u64::MAX);
        response.found = damage.found;
        response.newest = damage.newest;
        // The `doctor` shows the obstacle only with this flag.
        response.repairing = damage.repairing || damage.log_damaged;
        response.obstacle = if damage.log_damaged {
            let node = self.backend.node.status_without_hash().node;
            format!("the log of node {node} is damaged: {REPLACE_NODE}")
        } else {
            damage
                .obstacle
                .map(|obstacle| obstacle.to_string())
                .unwrap_or_default()
        };
        Ok(Response::new(response))
    }
}

impl Services {
    /// Fails while the index of the archive has not reached the record `last`.
    pub(super) async fn check_indexed(&self, last: u64) -> Result<(), Status> {
        let indexed = self
            .backend
            .node
            .archivist()
            .check_indexed(last)
            .await
            .map_err(disk_failed)?;
        indexed.map_err(|lags| status::not_applied(lags.to_string()))
    }
}

fn total(sums: &Sums, currency: Currency, group: Group) -> v1::GroupTotal {
    let sum = sums.get(currency, group);
    let mut total = v1::GroupTotal::default();
    total.set_group(group_to_wire(group));
    total.count = sum.count;
    total.amount_minor = sum.amount.try_into().unwrap_or(i64::MAX);
    total
}

/// Returns the sums of the last `days` days, up to and including `today`.
fn collected_by_day(sums: &Sums, currency: Currency, today: Day, days: u32) -> Vec<v1::DayTotal> {
    let total_of = |day: Day| {
        let moved = |test| {
            let sum = sums.moved_on(currency, day, test);
            sum.clamp(i64::MIN.into(), i64::MAX.into()) as i64
        };
        v1::DayTotal {
            day: day.to_string(),
            amount_minor: moved(false),
            test_amount_minor: moved(true),
        }
    };
    (0..days)
        .rev()
        .map(|ago| total_of(today.minus(ago)))
        .collect()
}

/// Returns the amounts due in each range of [`AGES`].
fn open_by_age(sums: &Sums, currency: Currency, today: Day) -> Vec<v1::AgeTotal> {
    let newest_days = AGES.map(|min_days| min_days.map_or(Day::MAX, |days| today.minus(days)));
    let mut totals = AGES.map(|min_days| v1::AgeTotal {
        min_days,
        ..Default::default()
    });
    for (day, due) in sums.due_by_day(currency) {
        let oldest_range = newest_days.iter().rposition(|newest| day <= *newest);
        let total = &mut totals[oldest_range.unwrap_or(0)];
        let amount = due.amount.try_into().unwrap_or(i64::MAX);
        total.count += due.count;
        total.amount_minor = total.amount_minor.saturating_add(amount);
    }
    totals.into()
}

/// False for a currency that only has movements on other days than the report's.
fn has_any_sum(report: &v1::CurrencyReport) -> bool {
    let has_moved = |day: &v1::DayTotal| day.amount_minor != 0 || day.test_amount_minor != 0;
    report.totals.iter().any(|total| total.count > 0)
        || report.collected_by_day.iter().any(has_moved)
}

fn group_to_wire(group: Group) -> v1::ReportGroup {
    match group {
        Group::Collected => v1::ReportGroup::Collected,
        Group::CollectedInTest => v1::ReportGroup::CollectedInTest,
        Group::Open => v1::ReportGroup::Open,
        Group::Declined => v1::ReportGroup::Declined,
        Group::InDoubt => v1::ReportGroup::InDoubt,
        Group::ToRefund => v1::ReportGroup::ToRefund,
        Group::Gap => v1::ReportGroup::Gap,
        Group::Awaiting => v1::ReportGroup::Awaiting,
    }
}
