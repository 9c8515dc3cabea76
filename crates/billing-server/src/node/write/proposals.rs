//! The bounded queue of commands that wait to be proposed or forwarded, and how they are taken from
//! it in batches. A command whose caller gave up while it was queued never leaves the queue.

use std::future::{Future as _, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use billing_core::{ARCHIVED_PER_ENTRY_MAX, Actor, Command, Rejection, Reply};
use billing_env::{BoxFuture, Env};
use futures::future::{MaybeDone, maybe_done};
use tokio::sync::{mpsc, oneshot, watch};

use super::token_check::TokenCheck;
use crate::node::raft_node::until_true;
use crate::raft::bounds::{
    BATCH_BYTES_MAX, BATCH_COMMANDS_MAX, PROPOSALS_QUEUED_MAX, SESSION_BYTES_FIRST_MAX,
    SESSION_COMMANDS_FIRST_MAX,
};
use crate::raft::error::CallError;

/// The ledger's answer to one command, or why there is none.
pub type Answer = Result<Result<Reply, Rejection>, CallError>;

const QUEUED: u8 = 0;
const HANDED_OVER: u8 = 1;
const WITHDRAWN: u8 = 2;

/// Capacity for one encoded command. An acquire or a release fits without growing the buffer.
const COMMAND_BYTES_USUAL: usize = 128;
/// A batch stays open for this many yields to the scheduler at most; a yield usually takes some
/// microseconds.
const GATHER_YIELDS_MAX: usize = 8;

/// One command in a [`ProposalQueue`].
pub(crate) struct QueuedCommand {
    pub actor: Actor,
    pub command: Command,
    /// Actor and command as postcard writes them. The leader makes these bytes once, for its log
    /// and for every follower. A follower sends them to the leader.
    pub encoded: Vec<u8>,
    /// Only for a command that is to be forwarded.
    pub check: Option<TokenCheck>,
    progress: Arc<AtomicU8>,
    pub reply: oneshot::Sender<Answer>,
}

impl QueuedCommand {
    /// Marks the command as sent. False when its caller has given up: then it must not be sent.
    fn hand_over(&self) -> bool {
        !self.reply.is_closed() && advance(&self.progress, HANDED_OVER)
    }

    /// Replaces the command, and keeps its caller.
    pub fn replace(&mut self, command: Command) -> Result<(), CallError> {
        self.encoded = encode(&self.actor, &command)?;
        self.command = command;
        Ok(())
    }

    /// Sends the answer to the command's caller.
    pub fn answer(self, answer: Answer) {
        // Fails when the caller has given up; it has received `Unknown` then.
        let _ = self.reply.send(answer);
    }
}

fn advance(progress: &AtomicU8, to: u8) -> bool {
    progress
        .compare_exchange(QUEUED, to, Ordering::SeqCst, Ordering::SeqCst)
        .is_ok()
}

/// A sleep that stays ready once it is over, so that several waits can share it.
type Timeout = MaybeDone<BoxFuture<'static, ()>>;

fn timeout_after(env: &Env, patience: Duration) -> Timeout {
    maybe_done(env.clock.sleep(patience))
}

/// The caller's side of a [`QueuedCommand`].
pub(crate) struct PendingAnswer {
    progress: Arc<AtomicU8>,
    reply: oneshot::Receiver<Answer>,
}

impl PendingAnswer {
    /// Waits for the answer, `patience` at most. Then it fails as [`PendingAnswer::give_up`] says.
    pub async fn answer(self, env: &Env, patience: Duration) -> Answer {
        self.answer_before(&mut timeout_after(env, patience)).await
    }

    /// Waits for the answer until `timeout` is over. An answer that is ready then still counts.
    async fn answer_before(mut self, timeout: &mut Timeout) -> Answer {
        tokio::select! {
            biased;
            answer = poll_fn(|cx| self.poll_answer(cx)) => answer,
            () = timeout => Err(self.give_up("no answer in time")),
        }
    }

    /// Polls for the answer. For a caller that waits for many answers under one time-out. Must not
    /// be polled again after it was ready.
    pub fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<Answer> {
        Pin::new(&mut self.reply)
            .poll(cx)
            .map(|answer| answer.unwrap_or_else(|_| Err(self.give_up("the node stopped"))))
    }

    /// Takes the command back if it is still queued, and returns the error for its caller:
    /// `NotApplied` if the command will never be sent, and otherwise `Unknown`.
    pub fn give_up(&self, why: &str) -> CallError {
        if advance(&self.progress, WITHDRAWN) {
            CallError::not_applied(format!("{why}, and it was still queued"))
        } else {
            CallError::unknown(why)
        }
    }
}

/// Waits for all answers, `patience` in total, and returns them in the order of `pending`.
pub(crate) async fn await_answers(
    pending: Vec<Result<PendingAnswer, CallError>>,
    env: &Env,
    patience: Duration,
) -> Vec<Answer> {
    // One timer for all answers: most are ready together with the first one.
    let mut timeout = timeout_after(env, patience);
    let mut answers = Vec::with_capacity(pending.len());
    for pending in pending {
        answers.push(match pending {
            Ok(pending) => pending.answer_before(&mut timeout).await,
            Err(error) => Err(error),
        });
    }
    answers
}

/// A bounded queue of commands, read by a [`BatchReader`]. Session commands have a channel (a
/// *lane*) of their own, so that keep-alives do not wait behind many acquires. Each lane keeps its
/// order.
#[derive(Clone)]
pub(crate) struct ProposalQueue {
    sessions: mpsc::Sender<QueuedCommand>,
    others: mpsc::Sender<QueuedCommand>,
}

/// Creates a queue of commands, and its reader.
pub(crate) fn proposal_queue() -> (ProposalQueue, BatchReader) {
    let (sessions, session_commands) = mpsc::channel(PROPOSALS_QUEUED_MAX); // Full: Overloaded, at once.
    let (others, other_commands) = mpsc::channel(PROPOSALS_QUEUED_MAX); // Full: Overloaded, at once.
    let reader = BatchReader {
        sessions: session_commands,
        others: other_commands,
        carried: None,
    };
    (ProposalQueue { sessions, others }, reader)
}

impl ProposalQueue {
    /// Queues a command. Fails at once if the queue is full, the command is too large, or the node
    /// stops.
    pub fn push(&self, actor: Actor, command: Command) -> Result<PendingAnswer, CallError> {
        self.push_checked(actor, command, None)
    }

    /// Like [`ProposalQueue::push`], with a check of the fencing token that the leader is to make.
    pub fn push_checked(
        &self,
        actor: Actor,
        command: Command,
        check: Option<TokenCheck>,
    ) -> Result<PendingAnswer, CallError> {
        let encoded = encode(&actor, &command)?;
        let (reply, answer) = oneshot::channel();
        let progress = Arc::new(AtomicU8::new(QUEUED));
        let lane = match command {
            Command::OpenSession(_) | Command::KeepAlive(_) | Command::CloseSession(_) => {
                &self.sessions
            }
            _ => &self.others,
        };
        let queued = QueuedCommand {
            actor,
            command,
            encoded,
            check,
            progress: progress.clone(),
            reply,
        };
        lane.try_send(queued).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => CallError::proposals_full(),
            mpsc::error::TrySendError::Closed(_) => CallError::not_applied("the node is stopping"),
        })?;
        Ok(PendingAnswer {
            progress,
            reply: answer,
        })
    }
}

fn encode(actor: &Actor, command: &Command) -> Result<Vec<u8>, CallError> {
    let mut bytes = Vec::with_capacity(COMMAND_BYTES_USUAL);
    postcard::to_extend(&(actor, command), &mut bytes).map_err(|error| {
        CallError::not_applied(format!("the command cannot be encoded: {error}"))
    })?;
    if bytes.len() > BATCH_BYTES_MAX {
        return Err(CallError::not_applied(format!(
            "the command has {} bytes, the bound is {BATCH_BYTES_MAX}",
            bytes.len()
        )));
    }
    Ok(bytes)
}

/// How much of a batch was taken from the lane of session commands.
#[derive(Default)]
struct SessionShare {
    commands: usize,
    bytes: usize,
}

impl SessionShare {
    /// Whether session commands may still go first.
    fn is_below_limit(&self) -> bool {
        self.commands < SESSION_COMMANDS_FIRST_MAX && self.bytes < SESSION_BYTES_FIRST_MAX
    }
}

/// Takes batches from a [`ProposalQueue`].
pub(crate) struct BatchReader {
    sessions: mpsc::Receiver<QueuedCommand>,
    others: mpsc::Receiver<QueuedCommand>,
    /// The first command of the next batch: it did not fit into the last one.
    carried: Option<QueuedCommand>,
}

impl BatchReader {
    /// Waits for a command, then adds the queued ones that fit. Session commands go first, up to
    /// their share of the batch. Skips commands whose callers have given up. `None` once every
    /// sender is gone and the queue is empty.
    pub async fn next(&mut self) -> Option<Vec<QueuedCommand>> {
        loop {
            if self.carried.is_none() {
                let first = tokio::select! {
                    biased;
                    Some(command) = self.sessions.recv() => command,
                    Some(command) = self.others.recv() => command,
                    else => return None,
                };
                // Stored before the next await: this future may be dropped there.
                self.carried = Some(first);
                self.let_others_join().await;
            }
            let mut bytes = 0;
            let mut batch = Vec::with_capacity(self.queued().min(BATCH_COMMANDS_MAX) + 1);
            let mut next = self.carried.take();
            let mut sessions = SessionShare::default();
            let mut with_records = 0;
            while let Some(command) = next {
                // An invoice that cannot return to the archive within its entry gets a new record.
                with_records += usize::from(matches!(command.command, Command::WithRecords(_)));
                if batch.len() == BATCH_COMMANDS_MAX
                    || with_records > ARCHIVED_PER_ENTRY_MAX
                    || bytes + command.encoded.len() > BATCH_BYTES_MAX
                {
                    self.carried = Some(command);
                    break;
                }
                // Skips commands whose callers gave up: they have received `NotApplied`.
                if command.hand_over() {
                    bytes += command.encoded.len();
                    batch.push(command);
                }
                next = self.take_next(&mut sessions);
            }
            if !batch.is_empty() {
                return Some(batch);
            }
        }
    }

    /// [`BatchReader::next`], until `closing` is true. From then on the queue refuses new commands,
    /// and this returns `None` after the queued ones.
    pub async fn next_or_close(
        &mut self,
        closing: &mut watch::Receiver<bool>,
    ) -> Option<Vec<QueuedCommand>> {
        tokio::select! {
            biased;
            batch = self.next() => batch,
            () = until_true(closing) => {
                self.sessions.close();
                self.others.close();
                self.next().await
            }
        }
    }

    /// Yields to the runtime's other tasks, which may hold commands that arrived on other
    /// connections at the same time: a log entry costs far more than a command. Ends after one
    /// yield that brought no command, or after two in a row once a command came, because callers
    /// whose answers left together send their next commands together. Never waits for I/O.
    async fn let_others_join(&self) {
        let mut queued = 0;
        let mut patience = 1;
        for _ in 0..GATHER_YIELDS_MAX {
            tokio::task::yield_now().await;
            let before = std::mem::replace(&mut queued, self.queued());
            if queued > before {
                patience = 2;
            } else {
                patience -= 1;
            }
            if patience == 0 || queued >= BATCH_COMMANDS_MAX {
                return;
            }
        }
    }

    fn queued(&self) -> usize {
        self.sessions.len() + self.others.len()
    }

    /// Takes one command without waiting. `sessions` counts the session commands that went first.
    fn take_next(&mut self, sessions: &mut SessionShare) -> Option<QueuedCommand> {
        if sessions.is_below_limit()
            && let Ok(command) = self.sessions.try_recv()
        {
            sessions.commands += 1;
            sessions.bytes += command.encoded.len();
            return Some(command);
        }
        let command = self.others.try_recv().or_else(|_| self.sessions.try_recv());
        command.ok()
    }
}

/// Answers every command of `batch` with `error`.
pub(crate) fn refuse(batch: Vec<QueuedCommand>, error: &CallError) {
    for command in batch {
        command.answer(Err(error.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use anyhow::Result;
    use billing_core::{
        Evidence, ForceRelease, HolderId, InvoiceId, KeepAlive, OpenSession, SessionId, TtlMs,
    };

    use super::*;

    fn tick(queue: &ProposalQueue) -> Result<PendingAnswer, CallError> {
        queue.push(Actor::ledger(), Command::Tick)
    }

    /// Queues `count` commands. They are withdrawn when the result is dropped.
    fn push_each(
        queue: &ProposalQueue,
        count: usize,
        command: impl Fn(usize) -> Command,
    ) -> Result<Vec<PendingAnswer>, CallError> {
        let push = |number| queue.push(Actor::ledger(), command(number));
        (0..count).map(push).collect()
    }

    fn session(number: usize) -> SessionId {
        SessionId::new((number as u128).to_le_bytes())
    }

    /// Gives the reader one turn. Returns the length of the batch if it is complete.
    fn turn(next: Pin<&mut impl Future<Output = Option<Vec<QueuedCommand>>>>) -> Option<usize> {
        let batch = futures::FutureExt::now_or_never(next)?;
        batch.map(|batch| batch.len())
    }

    #[tokio::test]
    async fn a_batch_ends_at_its_number_of_commands_after_one_turn() -> Result<()> {
        let (queue, mut batches) = proposal_queue();
        let _pending = push_each(&queue, BATCH_COMMANDS_MAX + 1, |_| Command::Tick)?;
        {
            let mut next = pin!(batches.next());
            assert_eq!(turn(next.as_mut()), None);
            assert_eq!(turn(next), Some(BATCH_COMMANDS_MAX));
        }
        assert_eq!(turn(pin!(batches.next())), Some(1), "none is left behind");
        Ok(())
    }

    #[tokio::test]
    async fn a_batch_ends_at_its_number_of_bytes() -> Result<()> {
        let (queue, mut batches) = proposal_queue();
        let command = Command::ForceRelease(ForceRelease {
            invoice: InvoiceId::new("inv-7")?,
            reason: Evidence::new(&"x".repeat(1_000))?,
        });
        let fitting = BATCH_BYTES_MAX / encode(&Actor::ledger(), &command)?.len();
        let mut left = 100;
        let _pending = push_each(&queue, left, |_| command.clone())?;
        while left > 0 {
            let batch = batches.next().await.unwrap_or_default();
            assert_eq!(batch.len(), fitting.min(left));
            left -= batch.len();
        }
        Ok(())
    }

    #[tokio::test]
    async fn keep_alives_overtake_other_commands_and_do_not_starve_them() -> Result<()> {
        let (queue, mut batches) = proposal_queue();
        let keep_alive = |number| {
            let session = session(number);
            Command::KeepAlive(KeepAlive { session })
        };
        let _storm = push_each(&queue, 2_000, |_| Command::Tick)?;
        let _beats = push_each(&queue, 1_000, keep_alive)?;
        let is_beat = |queued: &QueuedCommand| matches!(queued.command, Command::KeepAlive(_));
        let batch = batches.next().await.unwrap_or_default();
        let first_beats: Vec<_> = batch.iter().filter(|queued| is_beat(queued)).collect();
        assert!(first_beats.len() >= SESSION_COMMANDS_FIRST_MAX);
        assert!(first_beats.len() < batch.len(), "the storm has its share");
        for (number, queued) in first_beats.iter().enumerate() {
            assert_eq!(queued.command, keep_alive(number), "in their order");
        }
        let batch = batches.next().await.unwrap_or_default();
        let rest = batch.iter().filter(|queued| is_beat(queued)).count();
        assert_eq!(first_beats.len() + rest, 1_000, "all within two batches");
        Ok(())
    }

    #[tokio::test]
    async fn long_sessions_leave_room_for_others_in_a_batch() -> Result<()> {
        let (queue, mut batches) = proposal_queue();
        let holder = HolderId::new(&"x".repeat(128))?;
        let open_session = |number| {
            Command::OpenSession(OpenSession {
                session: session(number),
                holder: holder.clone(),
                ttl: TtlMs::MAX,
            })
        };
        let each = encode(&Actor::ledger(), &open_session(0))?.len();
        assert!(
            each * SESSION_COMMANDS_FIRST_MAX > BATCH_BYTES_MAX,
            "their number alone would let them fill a batch"
        );
        let _opens = push_each(&queue, 1_000, open_session)?;
        let _others = push_each(&queue, 1_000, |_| Command::Tick)?;
        let batch = batches.next().await.unwrap_or_default();
        let opens = batch
            .iter()
            .filter(|queued| queued.command != Command::Tick)
            .count();
        assert!(opens * each >= SESSION_BYTES_FIRST_MAX, "they go first");
        assert!(opens < batch.len(), "others have their share");
        Ok(())
    }

    #[tokio::test]
    async fn a_batch_stays_open_while_commands_join_it_but_not_for_ever() -> Result<()> {
        for (case, joining, open_for_turns) in [
            ("a lone command waits for one turn", 0, 1),
            ("one that joins adds two turns", 1, 3),
            (
                "one joins in each turn",
                GATHER_YIELDS_MAX,
                GATHER_YIELDS_MAX,
            ),
        ] {
            let (queue, mut batches) = proposal_queue();
            let mut pending = vec![tick(&queue)?];
            let mut next = pin!(batches.next());
            for number in 0..open_for_turns {
                assert_eq!(turn(next.as_mut()), None, "{case}");
                if number < joining {
                    pending.push(tick(&queue)?);
                }
            }
            assert_eq!(turn(next), Some(pending.len()), "{case}");
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_command_whose_caller_gave_up_while_it_was_queued_is_not_proposed() -> Result<()> {
        let (queue, mut batches) = proposal_queue();
        let env = Env::real();
        let given_up = tick(&queue)?.answer(&env, Duration::ZERO).await;
        assert!(
            matches!(given_up, Err(CallError::NotApplied { .. })),
            "{given_up:?}"
        );
        let dropped = tick(&queue)?;
        drop(dropped);
        let kept = tick(&queue)?;
        let batch = batches.next().await.unwrap_or_default();
        assert_eq!(batch.len(), 1, "only the kept command");
        // It was taken in a batch: giving up is Unknown now.
        let late = kept.answer(&env, Duration::ZERO).await;
        assert!(matches!(late, Err(CallError::Unknown { .. })), "{late:?}");
        Ok(())
    }

    #[test]
    fn a_full_queue_refuses_the_next() -> Result<()> {
        let (queue, _batches) = proposal_queue();
        let _pending = push_each(&queue, PROPOSALS_QUEUED_MAX, |_| Command::Tick)?;
        let Some(CallError::Overloaded { bound, max }) = tick(&queue).err() else {
            panic!("not refused, or for another reason");
        };
        assert_eq!((bound.as_str(), max), ("proposals queued", 16_384));
        Ok(())
    }
}
