//! The runs that this node takes part in, and its calls to the other participants.

use super::layout::Layout;
use super::messages::{self, Answer, Delivery, Failure, Request, RunId, Start};
use super::participant::Participant;
use crate::fault::into_sql;
use crate::operators::spool;
use bytes::Bytes;
use core_domain::{KvStore, NodeId};
use executor::execution::ExecContext;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use plan::physical::Node;
use sql_error::{SqlError, sqlstate};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use telemetry::metrics::IntCounterVec;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// How long a worker keeps a poll waiting for a failure.
const POLL_WAIT: Duration = Duration::from_secs(1);
/// How long a delivery waits for the start of its run, which takes another way.
const START_WAIT_MAX: Duration = Duration::from_secs(5);
/// For a node that answers heartbeats.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A worker ends a part that has not been polled for so long.
const UNPOLLED_MAX: Duration = Duration::from_secs(10);

/// Brings a message to the server of another node, and returns its answer.
pub type Ask =
    Box<dyn Fn(NodeId, Bytes, Duration) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

pub struct Runs {
    pub(super) node: NodeId,
    kv: Arc<dyn KvStore>,
    ask: Ask,
    entries: Mutex<HashMap<RunId, Entry>>,
    added: Notify,
    /// The runs that this node has coordinated, by their outcome.
    pub(super) outcomes: IntCounterVec,
}

struct Entry {
    participant: Arc<Participant>,
    polled: Arc<Notify>,
    /// Interrupts the computations of its tasks.
    cancel: Box<dyn FnOnce() + Send>,
}

impl Runs {
    pub fn new(node: NodeId, kv: Arc<dyn KvStore>, ask: Ask, outcomes: IntCounterVec) -> Self {
        Self { node, kv, ask, entries: Mutex::default(), added: Notify::new(), outcomes }
    }

    /// Begins this node's part as a worker. A repeated start changes nothing.
    pub fn start(
        self: &Arc<Self>,
        start: Start,
        gather: &Arc<Node>,
        exec: &Arc<ExecContext>,
        cancel: impl FnOnce() + Send + 'static,
    ) {
        let (run, layout) = (start.run, Arc::new(Layout::of(gather)));
        let participant = Participant::new((run, start.team), layout, start.shares, exec);
        let Some(polled) = self.add(&participant, cancel) else { return participant.stop() };
        let runs = self.clone();
        participant.spawn(async move {
            while timeout(UNPOLLED_MAX, polled.notified()).await.is_ok() {}
            runs.end(run);
            Ok(())
        });
        let own = participant.clone();
        participant.spawn(async move {
            own.start(0);
            Ok(())
        });
    }

    /// Returns what is notified of its polls. `None` if the run is known.
    pub(super) fn add(
        &self,
        participant: &Arc<Participant>,
        cancel: impl FnOnce() + Send + 'static,
    ) -> Option<Arc<Notify>> {
        let (mut entries, polled) = (self.entries.lock(), Arc::new(Notify::new()));
        if entries.contains_key(&participant.run) {
            return None;
        }
        let entry = Entry {
            participant: participant.clone(),
            polled: polled.clone(),
            cancel: Box::new(cancel),
        };
        entries.insert(participant.run, entry);
        self.added.notify_waiters();
        Some(polled)
    }

    pub fn end(&self, run: RunId) {
        let Some(entry) = self.entries.lock().remove(&run) else { return };
        entry.participant.stop();
        (entry.cancel)();
    }

    /// # Errors
    /// Why this node's part has failed.
    pub async fn poll(&self, run: RunId) -> Answer {
        let found =
            self.entries.lock().get(&run).map(|own| (own.participant.clone(), own.polled.clone()));
        let (participant, polled) = found.ok_or_else(unknown_run)?;
        polled.notify_one();
        timeout(POLL_WAIT, participant.failure()).await.map_or(Ok(()), |own| Err(own.into()))
    }

    /// # Errors
    /// The rows have not been taken.
    pub async fn deliver(&self, Delivery { run, address, rows, end }: Delivery) -> Answer {
        let started = async {
            loop {
                let added = self.added.notified();
                if let Some(entry) = self.entries.lock().get(&run) {
                    return entry.participant.clone();
                }
                added.await;
            }
        };
        let participant = timeout(START_WAIT_MAX, started).await.map_err(|_| unknown_run())?;
        let inbox = participant.inboxes.get(address.exchange).ok_or_else(unknown_run)?;
        let rows = rows.map(spool::decode).transpose().map_err(into_sql)?;
        Ok(inbox.accept(address, rows, end).await?)
    }

    pub(super) async fn call(&self, node: NodeId, request: &Request) -> Result<(), Failure> {
        let answered = async {
            let answer = (self.ask)(node, messages::encode(request)?, CALL_TIMEOUT).await?;
            messages::decode::<Answer>(&answer)
        };
        let silent = async {
            sleep(SILENCE_CHECK_INTERVAL).await;
            while self.kv.hears(node) {
                sleep(SILENCE_CHECK_INTERVAL).await;
            }
        };
        let answer = tokio::select! {
            biased;
            answer = answered => answer,
            () = silent => Err("it misses its heartbeats".to_owned()),
        };
        let answer = answer.map_err(|reason| Failure::unreachable(node, &reason))?;
        answer.map_err(|error| Failure::reported_by(node, error))
    }
}

fn unknown_run() -> SqlError {
    SqlError::new(
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "this node has no such run of a distributed query",
    )
}
