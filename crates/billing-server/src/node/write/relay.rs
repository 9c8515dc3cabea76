//! A follower's long-lived stream to the leader, for batches of commands and their answers. A
//! separate call would cost each batch HTTP/2 headers, trailers and a task on both nodes. This file
//! never repeats a batch.

use std::collections::BTreeMap;
use std::sync::Arc;

use billing_proto::raft::{Payload, Relayed};
use futures::future::BoxFuture;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Status, Streaming};

use super::proposals::Answer;
use crate::raft::bounds::FORWARDS_IN_FLIGHT_MAX;
use crate::raft::error::CallError;
use crate::raft::links::{Link, body};
use crate::raft::runtime::spawn;

/// The follower's end. When it is dropped, the leader answers what it has and ends the stream.
pub(in crate::node) struct Relay {
    batches: mpsc::Sender<Relayed>,
    state: Arc<Mutex<RelayState>>,
}

#[derive(Default)]
struct RelayState {
    tag_last: u64,
    unanswered: BTreeMap<u64, Unanswered>,
    has_ended: bool,
}

struct Unanswered {
    commands: usize,
    answers: Vec<Answer>,
    reply: oneshot::Sender<Result<Vec<Answer>, CallError>>,
}

impl Relay {
    /// Opens a stream to the leader, and resolves when the leader has accepted it. After an error
    /// no command was sent.
    pub async fn open(mut link: Link) -> Result<Relay, Status> {
        let (batches, queued) = mpsc::channel(FORWARDS_IN_FLIGHT_MAX); // Full: NotApplied, at once.
        let request = link.request(ReceiverStream::new(queued));
        let answers = link.client.relay(request).await?.into_inner();
        let state = Arc::default();
        spawn(receive(answers, Arc::clone(&state)));
        Ok(Relay { batches, state })
    }

    pub fn has_ended(&self) -> bool {
        self.state.lock().has_ended
    }

    /// Sends `encoded`, which holds this many `commands`, with the `checks` of their fencing
    /// tokens, and waits for all answers. Fails with `NotApplied` if the stream has ended or is
    /// full, and with `Unknown` if it ends meanwhile. Has no time-out of its own.
    pub async fn call(
        &self,
        commands: usize,
        encoded: Payload,
        checks: Payload,
    ) -> Result<Vec<Answer>, CallError> {
        let (reply, answered) = oneshot::channel();
        {
            let mut state = self.state.lock();
            state.tag_last += 1;
            let tag = state.tag_last;
            let message = Relayed {
                tag,
                part: Some(encoded),
                token_checks: Some(checks),
            };
            if state.has_ended || self.batches.try_send(message).is_err() {
                return Err(CallError::not_applied("the leader takes no commands"));
            }
            // Forgets batches whose callers have given up.
            state.unanswered.retain(|_, batch| !batch.reply.is_closed());
            let batch = Unanswered {
                commands,
                answers: Vec::new(),
                reply,
            };
            state.unanswered.insert(tag, batch);
        }
        let stopped = |_| Err(CallError::unknown("the node stopped"));
        answered.await.unwrap_or_else(stopped)
    }
}

/// Passes answers to their callers until the stream ends.
async fn receive(mut messages: Streaming<Relayed>, state: Arc<Mutex<RelayState>>) {
    let end = loop {
        let received = match messages.message().await {
            Ok(Some(message)) => state.lock().received(message),
            Ok(None) => Err(Status::unavailable("it ended the stream")),
            Err(status) => Err(status),
        };
        if let Err(status) = received {
            break CallError::unknown(format!("the leader did not answer: {}", status.message()));
        }
    };
    let mut state = state.lock();
    state.has_ended = true;
    for batch in std::mem::take(&mut state.unanswered).into_values() {
        // Fails when the caller has given up.
        let _ = batch.reply.send(Err(end.clone()));
    }
}

impl RelayState {
    fn received(&mut self, message: Relayed) -> Result<(), Status> {
        let Some(mut batch) = self.unanswered.remove(&message.tag) else {
            return Ok(()); // Its caller has given up.
        };
        let part = body::<Vec<Answer>>("answers", &message.part.unwrap_or_default());
        let complete = part.map(|part| {
            batch.answers.extend(part);
            batch.answers.len() >= batch.commands
        });
        match complete {
            Ok(true) => drop(batch.reply.send(Ok(batch.answers))),
            Ok(false) | Err(_) => drop(self.unanswered.insert(message.tag, batch)),
        }
        complete.map(drop)
    }
}

/// Serves a stream on the leader. `answer` makes the messages with the answers to one batch. A slow
/// batch does not delay later ones. The stream ends at the first error.
pub(in crate::node) fn serve(
    batches: impl Stream<Item = Result<Relayed, Status>> + Send + 'static,
    answer: impl Fn(Relayed) -> BoxFuture<'static, Result<Vec<Payload>, Status>> + Send + 'static,
) -> BoxStream<Relayed> {
    let answers = batches.map_ok(move |batch| {
        let tag = batch.tag;
        let parts = answer(batch);
        async move {
            let tagged = move |part| {
                Ok(Relayed {
                    tag,
                    part,
                    token_checks: None,
                })
            };
            let parts = parts.await?.into_iter().map(Some);
            Ok::<_, Status>(stream::iter(parts).map(tagged))
        }
    });
    let answers = answers.try_buffer_unordered(FORWARDS_IN_FLIGHT_MAX);
    Box::pin(answers.try_flatten())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::raft::links::payload;

    fn message(tag: u64, answers: usize) -> Result<Relayed, Status> {
        let answers: Vec<Answer> = vec![Err(CallError::not_applied("no room")); answers];
        let part = Some(payload("answers", &answers)?);
        Ok(Relayed {
            tag,
            part,
            token_checks: None,
        })
    }

    #[test]
    fn a_caller_gets_its_answers_when_the_last_part_has_come() -> Result<(), Status> {
        let (reply, mut answered) = oneshot::channel();
        let batch = Unanswered {
            commands: 3,
            answers: Vec::new(),
            reply,
        };
        let mut state = RelayState::default();
        state.unanswered.insert(7, batch);
        state.received(message(7, 2)?)?;
        state.received(message(8, 1)?)?;
        assert!(answered.try_recv().is_err(), "one answer is missing");
        state.received(message(7, 1)?)?;
        assert!(matches!(answered.try_recv(), Ok(Ok(all)) if all.len() == 3));
        Ok(())
    }

    #[test]
    fn a_batch_that_waits_does_not_delay_the_next_one() {
        let batches = stream::iter([message(1, 1), message(2, 1)]);
        let mut answers = serve(batches, |batch| match batch.tag {
            1 => Box::pin(std::future::pending()),
            _ => Box::pin(async { Ok(vec![Payload::default()]) }),
        });
        let first = answers.next().now_or_never().flatten();
        assert!(matches!(first, Some(Ok(Relayed { tag: 2, .. }))));
    }
}
