//! Runs the steps of one case for one client, and judges it by the provider's books.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use billing_client::OwnEntry;
use billing_client::v1::{self, ChargeReason};
use billing_env::Env;
use billing_testkit::harness::own_charges::{PaymentStatus, TOTAL_MINOR};
use billing_types::IdempotencyKey;
use futures::future::select_all;
use tokio::time::{sleep, timeout};

use crate::adapters::{Adapter, rust::reason_word};
use crate::burst::{Burst, SENDS_MAX, judge_each};
use crate::case::{Case, LONG, Step, Times, Who};
use crate::instance::Instance;
use crate::month;
use crate::nodes::{Address, LeaderFault, Nodes};
use crate::outage;
use crate::provider::Provider;
use crate::proxy::{Protocol, Proxy};

const STEP_TIME_MAX: Duration = Duration::from_secs(90);
/// On slow disks, each round of 32 Begins takes a second or two. On a slow machine an outage lasts
/// long, and so does the wait for its next probe.
const MANY_INVOICES_TIME_MAX: Duration = Duration::from_secs(280);
/// On a busy machine, the full month takes five minutes.
const MONTH_TIME_MAX: Duration = Duration::from_secs(600);
/// Each read of the ledger costs all three nodes CPU time.
const POLL_EVERY: Duration = Duration::from_millis(200);
const CALL_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How often `Sends` accepts an error, which a stalled machine can cause.
const ERRORS_MAX: usize = 2;
const LOG_LINES_SHOWN: usize = 15;

/// Runs the case, and returns its figures if it has any. An error names the failed step, and has the
/// end of the adapters' stderr.
pub async fn play(
    case: &Case,
    adapter: Adapter<'_>,
    nodes: &Nodes,
    leader_fault: LeaderFault,
    folder: &Path,
) -> Result<Option<String>> {
    let invoice_id = format!("{}-{}", adapter.name(), case.name);
    let provider = Provider::start(case.times.keys_honoured_ms > 0).await?;
    let mut run = CaseRun {
        case,
        adapter,
        nodes,
        leader_fault,
        addresses: nodes.addresses().await?,
        folder: folder.join(&invoice_id),
        burst: Burst::new(adapter, &invoice_id),
        invoice_id,
        total_minor: TOTAL_MINOR,
        version: 1,
        at_most_minor: None,
        figures: None,
        instances: BTreeMap::new(),
        proxies: BTreeMap::new(),
        with_foreign_node: None,
        on_foreign_ledger: None,
        winner: None,
        provider_address: provider.address.clone(),
        provider_proxy: Proxy::default(),
        provider,
    };
    fs::create_dir(&run.folder)?;
    let result = run
        .all_steps()
        .await
        .map_err(|error| anyhow!("{error:#}{}", run.end_of_log()));
    let kept = run.kept();
    if kept.len() > case.kept.len().max(1) && !case.has_many_invoices() {
        let error = result
            .err()
            .unwrap_or_else(|| anyhow!("after the last step"));
        return Err(error.context(format!("charged twice: the provider has kept {kept:?}")));
    }
    result.map(|()| run.figures)
}

struct CaseRun<'a> {
    case: &'a Case,
    adapter: Adapter<'a>,
    nodes: &'a Nodes,
    leader_fault: LeaderFault,
    addresses: Vec<Address>,
    folder: PathBuf,
    burst: Burst,
    invoice_id: String,
    total_minor: i64,
    version: u64,
    at_most_minor: Option<i64>,
    figures: Option<String>,
    instances: BTreeMap<Who, Instance>,
    /// An instance without a proxy calls the nodes directly.
    proxies: BTreeMap<Who, Proxy>,
    with_foreign_node: Option<Who>,
    on_foreign_ledger: Option<Who>,
    /// The instance that has got the permission in [`Step::Race`].
    winner: Option<Who>,
    provider: Provider,
    /// Where instances reach the provider: at its own port, or at `provider_proxy`.
    provider_address: String,
    provider_proxy: Proxy,
}

impl CaseRun<'_> {
    async fn all_steps(&mut self) -> Result<()> {
        for (number, step) in (1..).zip(self.case.steps) {
            let time_max = match step {
                Step::BurstIsPaid(_) | Step::RunIsPaid(_) => MANY_INVOICES_TIME_MAX,
                Step::Month(_) => MONTH_TIME_MAX,
                _ => STEP_TIME_MAX,
            };
            let result = match timeout(time_max, self.step(*step)).await {
                Ok(result) => result,
                Err(_) if self.case.month().is_some() => {
                    Err(anyhow!("not done after {time_max:?}"))
                }
                Err(_) if self.case.has_many_invoices() => {
                    let requests = self.provider.state().requests;
                    Err(anyhow!(
                        "not done after {time_max:?}; the provider has got {requests} requests"
                    ))
                }
                Err(_) => {
                    let state = self.state().await;
                    let shown = state.map_or_else(|error| error.to_string(), |state| state.message);
                    Err(anyhow!(
                        "not done after {time_max:?}; the ledger says: {shown}"
                    ))
                }
            };
            result.with_context(|| format!("step {number}, {step:?}"))?;
        }
        if self.case.month().is_some() {
            // Its only step has judged it.
            return Ok(());
        }
        let ids = if self.case.is_burst() {
            self.burst.invoice_ids()
        } else if self.case.has_outage() {
            outage::invoice_ids(&self.invoice_id)
        } else {
            return self.judge().await;
        };
        judge_each(ids, self.case.kept, &self.provider, &self.nodes.client).await
    }

    async fn judge(&self) -> Result<()> {
        let invoice = self.invoice().await?;
        let kept = self.kept();
        let owed = self.case.kept;
        ensure!(
            kept == owed,
            "the provider has kept {kept:?}, and not {owed:?}"
        );
        if !self.case.has_hidden_resend() {
            ensure!(
                invoice.paid_minor - invoice.refunded_minor == kept.iter().sum::<i64>(),
                "the provider has kept {kept:?}, but the ledger has {invoice:?}"
            );
            ensure!(!invoice.needs_person, "a person is needed: {invoice:?}");
        }
        ensure!(
            !self.proxies.values().any(Proxy::has_missed),
            "the network's fault has hit no call"
        );
        let provider = self.provider.state();
        provider.check_references()?;
        provider.check_search_was_hit()
    }

    async fn step(&mut self, step: Step) -> Result<()> {
        let client = &self.nodes.client;
        match step {
            Step::Calls(who, expected) => {
                self.start_charge(who).await?;
                self.expect_answer(who, expected).await?;
            }
            Step::Starts(who) => self.start_charge(who).await?,
            Step::Sends(who) => self.call_until_sent(who).await?,
            Step::Answers(who, expected) => self.expect_answer(who, expected).await?,
            Step::Race => self.race().await?,
            Step::WinnerAnswers(expected) => {
                let winner = self.winner.context("no race")?;
                self.expect_answer(winner, expected).await?;
            }
            Step::GivesUp(who) => {
                let answer = self.running(who)?.answer().await?;
                ensure!(
                    answer.starts_with("error") || answer == "outcome_unknown",
                    "the answer is {answer:?}"
                );
            }
            Step::Returns(who) => {
                let answer = self.running(who)?.answer().await?;
                ensure!(answer != "paid", "the answer is {answer:?}");
            }
            Step::ChargesAnother(who) => {
                let command = format!("charge {}-another {TOTAL_MINOR} 1", self.invoice_id);
                self.tell(who, &command).await?;
                self.expect_answer(who, "paid").await?;
                self.provider.state().requests = 0;
            }
            Step::RefusesHugeId(who) => {
                let command = format!("charge {} {TOTAL_MINOR} 1", "x".repeat(1 << 20));
                self.tell(who, &command).await?;
                let answer = self.running(who)?.answer().await?;
                ensure!(answer.starts_with("error"), "the answer is {answer:?}");
                let requests = self.proxies[&who].requests();
                ensure!(requests == 0, "the nodes have got {requests} requests");
            }
            Step::CallsUntilListed(who) => {
                while !self.invoice().await?.needs_person {
                    sleep(CALL_AGAIN_AFTER).await;
                    self.start_charge(who).await?;
                    let answer = self.running(who)?.answer().await?;
                    ensure!(!answer.starts_with("error"), "the answer is {answer:?}");
                }
            }
            Step::States(total_minor, version) => {
                self.total_minor = total_minor;
                self.version = version;
            }
            Step::AtMost(amount_minor) => self.at_most_minor = Some(amount_minor),
            Step::Reports(who) => {
                let news = self.provider.state().news()?;
                self.tell(who, &news).await?;
                let answer = self.running(who)?.answer().await?;
                ensure!(!answer.starts_with("error"), "the answer is {answer:?}");
            }
            Step::Cancel(who) => self.tell(who, "cancel").await?,
            Step::Sigterm(who) => self.running(who)?.terminate()?,
            Step::Exits(who) => self.running(who)?.wait_for_exit().await?,
            Step::Kill(who) => drop(self.instances.remove(&who)),
            Step::Burst(who) => self.tell(who, &self.burst.command()).await?,
            Step::BurstIsPaid(who) => {
                let all = format!("paid {}", self.burst.charges);
                self.expect_answer(who, &all).await?;
            }
            Step::RunIsPaused(who) => {
                self.start_once(who).await?;
                let instance = self.instances.get_mut(&who).context("no instance")?;
                outage::run_is_paused(instance, &self.invoice_id, &self.provider).await?;
            }
            Step::RunIsPaid(who) => {
                self.start_once(who).await?;
                let instance = self.instances.get_mut(&who).context("no instance")?;
                outage::run_is_paid(instance, &self.invoice_id).await?;
            }
            Step::Month(plan) => {
                let start = |provider: &str| {
                    let ledger_name = &self.nodes.ledger_name;
                    self.spawn(&self.addresses, ledger_name, provider, self.case.times)
                };
                let figures = month::play(plan, &self.invoice_id, self.nodes, &start).await?;
                self.figures = Some(figures);
            }

            Step::ProviderIsDown(is_down) => self.provider.state().is_down = is_down,
            Step::Book(status) => self.provider.state().book(status)?,
            Step::BookAgain => self.provider.state().book_again()?,
            Step::BookCheckout => {
                let mut provider = self.provider.state();
                provider.book_earlier(&self.invoice_id, String::new(), PaymentStatus::Succeeded);
            }
            Step::BookLost(number, status) => {
                let ledger_id = client.ledger(false).await?.ledger_id;
                let key = format!("{ledger_id}.{number}.{}", self.invoice_id);
                let reference = IdempotencyKey::parse(&key)?.reference();
                let mut provider = self.provider.state();
                provider.book_earlier(&self.invoice_id, reference, status);
            }
            // `provider_name` has read this step.
            Step::NoProviderName => {}
            Step::Respond(reply) => self.provider.state().respond(reply)?,
            Step::SetSearch(search) => self.provider.state().set_search(search)?,
            Step::KeepConnections => {
                let provider = &self.provider.address;
                self.provider_address =
                    self.provider_proxy.listen(provider, Protocol::Http).await?;
            }
            Step::ProviderRequests(expected) => {
                let requests = self.provider.state().requests;
                ensure!(requests == expected, "{requests} requests have come");
            }
            Step::DelayResponses => self.provider.state().delay_responses(),
            Step::ResponseIsDelayed => {
                until(async || Ok(self.provider.state().delayed_responses() > 0)).await?
            }
            Step::FewResponsesAreDelayed => {
                let open = self.provider.state().delayed_responses();
                ensure!(open <= SENDS_MAX, "{open} requests are open at once");
            }
            Step::SendResponses => self.provider.state().send_responses(),

            Step::Disturb(who, method, loss) => {
                self.proxies.entry(who).or_default().disturb(method, loss)
            }
            Step::Hit(who) => until(async || Ok(self.proxies[&who].has_hit())).await?,
            Step::Mend(who) => self.proxies[&who].mend(),
            Step::ForeignNodeFirst(who) => self.with_foreign_node = Some(who),
            Step::UsesForeignLedger(who) => self.on_foreign_ledger = Some(who),
            Step::CountRequests(who) => drop(self.proxies.insert(who, Proxy::default())),
            Step::FewRequests(who) => self.burst.check_requests(self.proxies[&who].requests())?,
            Step::SlowDisks => self.leader_fault.inject(self.nodes.slow_disks()).await?,
            Step::KillLeader => self.leader_fault.inject(self.nodes.kill_leader()).await?,
            Step::FreezeLeader => self.leader_fault.inject(self.nodes.freeze_leader()).await?,

            Step::Ledger(reason) => {
                until(async || Ok(reason_word(self.state().await?.reason()) == reason)).await?
            }
            Step::LookUpIsAnswered => self.nodes.answer_look_up(self.begin_request()).await?,
            Step::Granted => {
                let has_attempt = async || {
                    let invoice = client.get_invoice(&self.invoice_id, false).await?;
                    Ok(invoice.attempts > 0)
                };
                until(has_attempt).await?;
            }
            Step::LeaseIsOver => {
                until(async || Ok(self.state().await?.reason() != ChargeReason::Held)).await?
            }
            Step::WaitIsOver => {
                let is_over = async || {
                    let state = self.state().await?;
                    Ok(state.reason() != ChargeReason::Held && state.wait_ms == 0)
                };
                until(is_over).await?;
            }
            Step::PassMs(ms) => sleep(Duration::from_millis(ms)).await,
            Step::FirstPermissionUnused => {
                let invoice = client.get_invoice(&self.invoice_id, false).await?;
                ensure!(invoice.attempts > 1, "the client has used it");
            }
            Step::Listed => ensure!(self.invoice().await?.needs_person, "no person is asked"),
            Step::ConfirmNotCharged => {
                let state = self.state().await?;
                client
                    .report_not_charged(&state.key, &state.holder, "the books")
                    .await?;
            }
            Step::Retry => {
                client
                    .retry_own_invoice(&self.invoice_id, "new-card")
                    .await?;
            }
            Step::CreditNote(amount_minor) => {
                let id = format!("note-{}", self.invoice_id);
                let note = OwnEntry::new(&id, amount_minor, "EUR");
                client
                    .record_own_credit_note(&self.invoice_id, note)
                    .await?;
            }
        }
        Ok(())
    }

    fn provider_name(&self) -> &str {
        if self.case.names_provider() {
            &self.invoice_id
        } else {
            ""
        }
    }

    /// The Begin that an adapter sends for the invoice, without its times.
    fn begin_request(&self) -> v1::BeginRequest {
        v1::BeginRequest {
            invoice_id: self.invoice_id.clone(),
            total_minor: self.total_minor,
            currency: "EUR".to_owned(),
            customer_id: "cus_42".to_owned(),
            version: Some(self.version),
            holder: "suite".to_owned(),
            request_id: Env::real().random.id().to_vec(),
            provider: self.provider_name().to_owned(),
            sends_reference: true,
            has_look_up: true,
            in_flight_ms: self.case.times.in_flight_ms,
            ..Default::default()
        }
    }

    async fn start_charge(&mut self, who: Who) -> Result<()> {
        let mut command = format!(
            "charge {} {} {}",
            self.invoice_id, self.total_minor, self.version
        );
        if let Some(at_most_minor) = self.at_most_minor {
            command = format!("{command} {at_most_minor}");
        }
        self.tell(who, &command).await
    }

    async fn expect_answer(&mut self, who: Who, expected: &str) -> Result<()> {
        let answer = self.running(who)?.answer().await?;
        ensure!(answer == expected, "the answer is {answer:?}");
        Ok(())
    }

    async fn race(&mut self) -> Result<()> {
        self.provider.state().holds_next = true;
        self.start_charge(Who::Ana).await?;
        self.start_charge(Who::Ben).await?;
        let answers = self
            .instances
            .iter_mut()
            .map(|(who, instance)| Box::pin(async move { (*who, instance.answer().await) }));
        let (loser, answer) = select_all(answers).await.0;
        let answer = answer?;
        ensure!(answer == "held", "{loser:?}'s answer is {answer:?}");
        self.winner = self.instances.keys().copied().find(|who| *who != loser);
        until(async || Ok(!self.provider.state().holds_next)).await
    }

    /// Calls again while no request comes, because a slow machine can use up a short permission.
    async fn call_until_sent(&mut self, who: Who) -> Result<()> {
        self.provider.state().holds_next = true;
        let mut errors = 0;
        loop {
            self.start_charge(who).await?;
            let instance = self.instances.get_mut(&who).context("no instance")?;
            let answer = tokio::select! {
                biased;
                sent = until(async || Ok(!self.provider.state().holds_next)) => return sent,
                answer = instance.answer() => answer?,
            };
            if answer != "not_before" {
                errors += 1;
            }
            ensure!(
                errors <= ERRORS_MAX,
                "no request has come, and the answer is {answer:?}"
            );
            sleep(CALL_AGAIN_AFTER).await;
        }
    }

    /// Starts the instance if this is its first command.
    async fn tell(&mut self, who: Who, command: &str) -> Result<()> {
        self.start_once(who).await?;
        self.running(who)?.tell(command).await
    }

    async fn start_once(&mut self, who: Who) -> Result<()> {
        if !self.instances.contains_key(&who) {
            let instance = self.start(who).await?;
            self.instances.insert(who, instance);
        }
        Ok(())
    }

    fn running(&mut self, who: Who) -> Result<&mut Instance> {
        self.instances.get_mut(&who).context("no instance")
    }

    async fn start(&mut self, who: Who) -> Result<Instance> {
        let mut addresses = self.addresses.clone();
        if self.with_foreign_node == Some(who) {
            addresses.insert(0, self.nodes.foreign_address());
        }
        let mut ledger_name = &self.nodes.ledger_name;
        if self.on_foreign_ledger == Some(who) {
            addresses = vec![self.nodes.foreign_address()];
            ledger_name = &self.nodes.foreign_ledger_name;
        }
        if let Some(proxy) = self.proxies.get_mut(&who) {
            for node in &mut addresses {
                node.grpc = proxy.listen(&node.grpc, Protocol::Grpc).await?;
                node.http = proxy.listen(&node.http, Protocol::Http).await?;
            }
        }
        let times = if who == Who::Ana {
            self.case.times
        } else {
            LONG
        };
        self.spawn(&addresses, ledger_name, &self.provider_address, times)
    }

    /// Starts an adapter. The times that describe the provider are those of the case, not of `own`.
    fn spawn(
        &self,
        nodes: &[Address],
        ledger_name: &str,
        provider_address: &str,
        own: Times,
    ) -> Result<Instance> {
        let (endpoints, urls): (Vec<_>, Vec<_>) = nodes
            .iter()
            .map(|node| (node.grpc.as_str(), format!("http://{}", node.http)))
            .unzip();
        let shared = self.case.times;
        let mut command = self.adapter.command(&self.folder)?;
        command
            .env("BILLINGD_ENDPOINTS", endpoints.join(","))
            .env("BILLINGD_URLS", urls.join(","))
            .env("BILLINGD_LEDGER", ledger_name)
            .env("PROVIDER_URL", format!("http://{provider_address}"))
            .env("PROVIDER_NAME", self.provider_name())
            .env("PROVIDER_TIMEOUT_MS", own.provider_timeout_ms.to_string())
            .env("TTL_MS", own.ttl_ms.to_string())
            .env("SEND_WINDOW_MS", own.send_window_ms.to_string())
            .env("IN_FLIGHT_MS", shared.in_flight_ms.to_string())
            .env("KEYS_HONOURED_MS", shared.keys_honoured_ms.to_string())
            .env("no_proxy", "127.0.0.1");
        let log = File::options().create(true).append(true).open(self.log())?;
        Instance::start(command, log)
    }

    fn kept(&self) -> Vec<i64> {
        self.provider.state().books.kept_of(&self.invoice_id)
    }

    async fn invoice(&self) -> Result<v1::OwnInvoice> {
        Ok(self.nodes.client.get_own_invoice(&self.invoice_id).await?)
    }

    async fn state(&self) -> Result<v1::ChargeState> {
        self.invoice().await?.state.context("no state")
    }

    fn log(&self) -> PathBuf {
        self.folder.join("stderr.log")
    }

    fn end_of_log(&self) -> String {
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let skipped = log.lines().count().saturating_sub(LOG_LINES_SHOWN);
        log.lines()
            .skip(skipped)
            .flat_map(|line| ["\n    ", line])
            .collect()
    }
}

/// Polls until the condition holds. The step's time limit ends the wait.
async fn until(holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    while !holds().await? {
        sleep(POLL_EVERY).await;
    }
    Ok(())
}
