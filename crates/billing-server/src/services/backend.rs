//! The way from the gRPC services to the node: proposes commands, and reads the ledger. Decides no
//! rule about money or time.
//!
//! A request is *unreadable* if one of its values is out of bounds. An id is *drawn* if this node
//! chose it at random because the client sent none.

use std::cell::Cell;
use std::future::Future;
use std::sync::Arc;

use billing_core::{
    AcquireLease, Actor, Command, FencingToken, InvoiceId, Ledger, OutOfBounds, OwnInvoiceView,
    Rejection, Reply, SessionId,
};
use billing_env::RandomSource;
use billing_proto::{Failure, status};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::abandoned::DrawnIds;
use super::commands::LedgerRequest;
use super::failures::{call_failed, disk_failed, out_of_bounds, reply_to};
use super::watchers::Watchers;
use super::{caller::Caller, expired, time_left, tokens};
use crate::node::write::acquire_waiting;
use crate::node::write::token_check::TokenCheck;
use crate::node::{Consistency, Node, awaits_upgrade};

/// Shared by all services of a node. Cheap to clone.
#[derive(Clone)]
pub struct Backend {
    pub node: Node,
    random: Arc<dyn RandomSource>,
    stop: CancellationToken,
    pub watchers: Watchers,
}

/// The result of a read, and the index up to which the log was applied.
pub struct Read<T> {
    pub value: T,
    pub applied_index: u64,
}

impl Backend {
    /// Creates the backend that all services of a node share. `stop` is cancelled when the node
    /// shuts down; it ends calls that wait for a lease, and streams.
    pub fn new(
        node: Node,
        random: Arc<dyn RandomSource>,
        stop: CancellationToken,
        watchers: Watchers,
    ) -> Backend {
        Backend {
            node,
            random,
            stop,
            watchers,
        }
    }

    /// Draws an id that the client has left to the server.
    pub fn draw_id(&self) -> [u8; 16] {
        self.random.id()
    }

    /// Resolves when the node shuts down.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.stop.clone().cancelled_owned()
    }

    /// Answers a call that is one command of the ledger: translates it, checks the caller's role if
    /// the command needs a stronger one than its method, and proposes it with
    /// [`Backend::propose_for`].
    pub async fn call<R: LedgerRequest>(
        &self,
        request: Request<R>,
    ) -> Result<Response<R::Response>, Status> {
        let caller = Caller::new(request.extensions());
        let response = self.call_as(&caller, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    /// Like [`Backend::call`], for a caller that has the role for the request's method.
    pub async fn call_as<R: LedgerRequest>(
        &self,
        caller: &Caller,
        request: R,
    ) -> Result<R::Response, Status> {
        let actor = caller.actor(request.caller_name());
        let echo = request.echo();
        let (command, drawn) = self.command_of(caller, request).map_err(out_of_bounds)?;
        if let Some(name) = billing_rpc::stricter_name(&command) {
            caller.permit(name)?;
        }
        let command = caller.limit_checked_news(command);
        if caller.is_only_charger() {
            Box::pin(self.check_archived_for_charger(&command)).await?;
        }
        if let Some(news) = news_in(&command) {
            Box::pin(self.note_crossed_news(news)).await?;
        }
        let command = caller.if_unchanged(command);
        let reply = self.propose_for(caller, actor, command, drawn).await;
        let mut response = R::response(reply?)?;
        echo(&mut response);
        Ok(response)
    }

    /// Like [`Caller::check_invoice`], for the invoices that have left the memory.
    async fn check_archived_for_charger(&self, command: &Command) -> Result<(), Status> {
        for id in command.invoices_read() {
            let number = self.read(true, |ledger| ledger.archived_number(id)).await?;
            if number.value.is_some() {
                let invoice = self.own_invoice(true, id).await?;
                invoice.map_err(|why| status::refused(&why))?;
            }
        }
        Ok(())
    }

    /// Reads an application's invoice from the memory or the archive.
    pub async fn own_invoice(
        &self,
        stale_ok: bool,
        id: &InvoiceId,
    ) -> Result<Result<OwnInvoiceView, Rejection>, Status> {
        let look = |ledger: &Ledger| (ledger.archived_number(id), ledger.own_invoice(id, None));
        let (number, in_memory) = self.read(stale_ok, look).await?.value;
        let Some(number) = number else {
            return Ok(in_memory);
        };
        let archives = self.node.peer_archives();
        let records = archives.records([number].into()).await;
        let records = records.map_err(disk_failed)?;
        let record = records.first().map(|archived| &archived.record[..]);
        let show = |ledger: &Ledger| ledger.own_invoice(id, record);
        Ok(self.read(true, show).await?.value)
    }

    /// Translates a request to its command, with the ledger's ids for the sessions of `caller`.
    /// Also returns the session id that this node drew, if the client sent none.
    pub fn command_of<R: LedgerRequest>(
        &self,
        caller: &Caller,
        request: R,
    ) -> Result<(Command, Option<SessionId>), OutOfBounds> {
        let drawn = Cell::new(None);
        let draw_id = || {
            let id = caller.session(self.draw_id());
            drawn.set(Some(SessionId::new(id)));
            id
        };
        let mut command = request.command(&draw_id)?;
        for invoice in command.invoices_read() {
            caller.check_invoice(&self.node, invoice)?;
        }
        caller.scope(&mut command);
        Ok((command, drawn.get()))
    }

    /// Like `propose`. First refuses a fencing token that the cluster has not granted,
    /// or that `caller` may not use. A follower that lags behind the grant leaves both checks to
    /// the leader. If they fail there, it catches up and finds the reason itself.
    pub async fn propose_for(
        &self,
        caller: &Caller,
        actor: Actor,
        command: Command,
        drawn: Option<SessionId>,
    ) -> Result<Reply, Failure> {
        let needed = command.token_needed();
        let renews = matches!(command, Command::RenewLease(_));
        if self.is_new_here(needed) {
            let check = TokenCheck {
                owner: caller.owner(),
            };
            if let Some(answer) = self.node.forward_checked(&actor, &command, check).await {
                let mut reply = reply_to(answer);
                if renews && expired::is_ended(&reply) {
                    Box::pin(expired::name_expiry(&self.node, &mut reply)).await;
                }
                return reply;
            }
        }
        tokens::check(needed, self.tokens_granted(needed).await?)
            .and_then(|()| caller.check_holder(&self.node, &command))
            .map_err(|out| Failure::Rejected(out.into()))?;
        let mut reply = self.propose(actor, command, drawn).await;
        if renews && expired::is_ended(&reply) {
            Box::pin(expired::name_expiry(&self.node, &mut reply)).await;
        }
        reply
    }

    /// Proposes one command and waits until it is applied. An acquire also waits for its lease, for
    /// as long as it says. If a grant took long, checks that its lease has not ended.
    ///
    /// When this future is dropped meanwhile, a waiter is withdrawn. A granted lease stays, because
    /// the client may repeat its request, unless this node drew the id of the request.
    pub async fn propose(
        &self,
        actor: Actor,
        command: Command,
        drawn: Option<SessionId>,
    ) -> Result<Reply, Failure> {
        let drawn = drawn.map(|id| (0, id)).into_iter().collect();
        let drawn = DrawnIds::new(self.node.clone(), actor.clone(), drawn);
        let result = self.propose_checked(actor, command).await;
        drawn.answered(|_| matches!(result, Err(Failure::Unknown(_))));
        result
    }

    /// Whether `token` is above every token whose grant this node has applied. This node may lag
    /// behind the grant.
    pub fn is_new_here(&self, token: FencingToken) -> bool {
        token != FencingToken::NONE && token > self.node.token_last()
    }

    /// Returns the lower of `highest` and the newest token that the cluster has granted. Makes a
    /// linearizable read only if this node has not applied the grant of `highest`.
    pub async fn tokens_granted(&self, highest: FencingToken) -> Result<FencingToken, Failure> {
        if !self.is_new_here(highest) {
            return Ok(highest);
        }
        let read = self
            .node
            .read(Consistency::Linearizable, Ledger::token_last);
        let (newest, _) = Box::pin(read).await.map_err(call_failed)?;
        Ok(newest.min(highest))
    }

    async fn propose_checked(&self, actor: Actor, command: Command) -> Result<Reply, Failure> {
        let called_at = self.node.now();
        // Each call allocates and copies its whole future, so the large and rare branches are
        // boxed.
        let mut reply = match command {
            Command::AcquireLease(acquire) if acquire.wait.get() > 0 => tokio::select! {
                biased;
                answer = Box::pin(self.node.acquire_waiting(actor, acquire)) => reply_to(answer),
                () = self.stop.cancelled() => Err(stopped_waiting()),
            },
            command => reply_to(self.node.propose(actor, command).await),
        };
        time_left::check_grants(&self.node, called_at, std::slice::from_mut(&mut reply)).await;
        reply
    }

    /// Proposes the readable commands together, and returns a result for each command, in order. An
    /// unreadable one is refused by itself.
    pub async fn propose_each(
        &self,
        actor: Actor,
        commands: impl Iterator<Item = Result<Command, OutOfBounds>>,
    ) -> Vec<Result<Reply, Failure>> {
        let commands = commands.map(|command| Ok((actor.clone(), command?)));
        let (readable, unreadable) = separate(commands);
        let answers = self.node.propose_many(readable).await;
        merge(unreadable, answers.into_iter().map(reply_to))
    }

    /// Proposes the acquires as one command and waits for all of their answers. If the node shuts
    /// down meanwhile, each outcome is unknown. When this future is dropped meanwhile, their
    /// waiters are withdrawn.
    pub async fn acquire_batch(
        &self,
        actor: Actor,
        acquires: Vec<AcquireLease>,
    ) -> Vec<Result<Reply, Failure>> {
        let count = acquires.len();
        tokio::select! {
            biased;
            answers = self.node.acquire_each(actor, acquires) => answers.into_iter().map(reply_to).collect(),
            () = self.stop.cancelled() => (0..count).map(|_| Err(stopped_waiting())).collect(),
        }
    }

    /// Proposes one command with `count` items, and returns a result for each item.
    pub async fn propose_batch(
        &self,
        actor: Actor,
        count: usize,
        command: Command,
    ) -> Vec<Result<Reply, Failure>> {
        let answer = self.node.propose(actor, command).await;
        let answers = acquire_waiting::answer_per_item(answer, count);
        answers.into_iter().map(reply_to).collect()
    }

    /// Reads the ledger: linearizably, or with `stale_ok` this node's own state, however old.
    /// Refuses while the ledger [`awaits_upgrade`].
    pub async fn read<T>(
        &self,
        stale_ok: bool,
        read: impl FnOnce(&Ledger) -> T + Send,
    ) -> Result<Read<T>, Status> {
        let look = |ledger: &Ledger| (!awaits_upgrade(ledger)).then(|| read(ledger));
        let read = self.read_status(stale_ok, look).await?;
        let too_early = || call_failed(self.node.upgrade_unfinished());
        Ok(Read {
            value: read.value.ok_or_else(too_early)?,
            applied_index: read.applied_index,
        })
    }

    /// Like [`Backend::read`], for a ledger of any release. `read` must look at no invoice.
    pub async fn read_status<T>(
        &self,
        stale_ok: bool,
        read: impl FnOnce(&Ledger) -> T + Send,
    ) -> Result<Read<T>, Status> {
        let consistency = if stale_ok {
            Consistency::Stale
        } else {
            Consistency::Linearizable
        };
        let read = self.node.read(consistency, read).await;
        let (value, applied_index) = read.map_err(call_failed)?;
        Ok(Read {
            value,
            applied_index,
        })
    }
}

/// The readable items, and for each item its refusal if it could not be read. [`merge`] puts the
/// results together again.
pub fn separate<T>(
    items: impl Iterator<Item = Result<T, OutOfBounds>>,
) -> (Vec<T>, Vec<Option<OutOfBounds>>) {
    let mut readable = Vec::with_capacity(items.size_hint().0);
    let mut unreadable = Vec::with_capacity(items.size_hint().0);
    for item in items {
        match item {
            Ok(item) => {
                readable.push(item);
                unreadable.push(None);
            }
            Err(out) => unreadable.push(Some(out)),
        }
    }
    (readable, unreadable)
}

/// A result for each item, in order: its refusal if it could not be read, else the next reply.
pub fn merge(
    unreadable: Vec<Option<OutOfBounds>>,
    mut replies: impl Iterator<Item = Result<Reply, Failure>>,
) -> Vec<Result<Reply, Failure>> {
    unreadable
        .into_iter()
        .map(|out| match out {
            Some(out) => Err(Failure::Rejected(out.into())),
            None => replies.next().unwrap_or_else(|| {
                let missing = status::outcome_unknown("an answer is missing");
                Err(Failure::Unknown(missing))
            }),
        })
        .collect()
}

/// The client then withdraws its request by seq, or repeats it with the same request_id at another
/// node.
fn stopped_waiting() -> Failure {
    Failure::Unknown(status::outcome_unknown(
        "this node shuts down while the request waits for its lease",
    ))
}

/// Returns the news of a command, if it has any.
fn news_in(command: &Command) -> Option<&billing_core::ReportPayment> {
    match command {
        Command::ReportPayment(news) => Some(news),
        Command::ReportPaymentOfDay(report) => Some(&report.news),
        Command::ReportNews(report) => Some(&report.news),
        _ => None,
    }
}
