//! The sessions of this node that a proxy may move, including those whose connection was lost a moment ago.
//!
//! The node that resumes a session *claims* it here first. So while this node answers, a ticket neither makes a second copy of a
//! session nor brings back one that was closed or terminated.

use super::Server;
use super::peers::Question;
use crate::session_core::proxied::{Handover, SessionAddress};
use crate::session_core::seals::cannot_move;
use core_domain::{CommitPoint, NodeId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sql_base::peer_messages::{decode, encode};
use sql_error::SqlResult;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For how long, and how many, sessions without a connection can be claimed.
const KEPT: Duration = Duration::from_secs(600);
const KEPT_MAX: usize = 100_000;
const CLAIM_TIMEOUT: Duration = Duration::from_millis(500);
/// A proxy that gets no answer presents the same ticket again, so a session may have a chain of successors.
const SUCCESSORS_MAX: usize = 32;

pub(crate) struct Custody {
    process: u64,
    sessions: Mutex<Sessions>,
}

#[derive(Default)]
struct Sessions {
    by_id: HashMap<u64, Kept>,
    /// Those without a connection, oldest first.
    departed: VecDeque<(Instant, u64)>,
}

struct Kept {
    /// `None` once its connection has ended.
    pid: Option<i32>,
    handover: Arc<Mutex<Handover>>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Claimed {
    /// As it was before this claim.
    Yes(Handover),
    Ended,
    /// The node has restarted since, or does not answer.
    Unknown,
}

impl Custody {
    pub fn new() -> Self {
        Self { process: core_domain::random(), sessions: Mutex::default() }
    }

    pub fn add(&self, node: NodeId, pid: i32) -> (SessionAddress, Arc<Mutex<Handover>>) {
        let address =
            SessionAddress { node, process: self.process, session: core_domain::random() };
        let handover = Arc::<Mutex<Handover>>::default();
        let kept = Kept { pid: Some(pid), handover: handover.clone() };
        self.sessions.lock().by_id.insert(address.session, kept);
        (address, handover)
    }

    /// Its connection has ended, and it can still be claimed.
    pub fn note_departure(&self, session: u64) {
        let Sessions { by_id, departed } = &mut *self.sessions.lock();
        if let Some(kept) = by_id.get_mut(&session) {
            kept.pid = None;
            departed.push_back((Instant::now(), session));
        }
        while let Some((at, oldest)) = departed.front()
            && (at.elapsed() > KEPT || departed.len() > KEPT_MAX)
        {
            by_id.remove(oldest);
            departed.pop_front();
        }
    }

    pub fn remove(&self, session: u64) {
        self.sessions.lock().by_id.remove(&session);
    }
}

impl Server {
    pub(super) fn answer_claim(&self, session: SessionAddress, by: SessionAddress) -> Claimed {
        if session.process != self.custody.process {
            return Claimed::Unknown;
        }
        let sessions = self.custody.sessions.lock();
        let Some(kept) = sessions.by_id.get(&session.session) else { return Claimed::Ended };
        let (core, mut handover) =
            (kept.pid.and_then(|pid| self.sessions.get(pid)), kept.handover.lock());
        let is_ending = core.as_ref().is_some_and(|core| core.is_terminated());
        if is_ending && handover.successor.is_none() && !self.is_shutting_down() {
            return Claimed::Ended;
        }
        let before = handover.clone();
        handover.successor = Some(by);
        core.inspect(|core| core.terminate());
        Claimed::Yes(before)
    }

    /// Ends `session` and its successors, as far as their nodes answer. Returns the last commit that each has begun.
    ///
    /// # Errors
    /// 28000 if it has ended for good.
    pub(crate) async fn claim(
        &self,
        mut session: SessionAddress,
        by: SessionAddress,
    ) -> SqlResult<Vec<(i64, CommitPoint)>> {
        let mut commits = Vec::new();
        for _ in 0..SUCCESSORS_MAX {
            let handover = match self.send_claim(session, by).await {
                Claimed::Yes(handover) => handover,
                Claimed::Unknown => return Ok(commits),
                Claimed::Ended => break,
            };
            commits.extend(handover.last_commit);
            let Some(successor) = handover.successor else { return Ok(commits) };
            session = successor;
        }
        Err(cannot_move("It has been closed or terminated."))
    }

    async fn send_claim(&self, session: SessionAddress, by: SessionAddress) -> Claimed {
        if session.node == self.config.node {
            return self.answer_claim(session, by);
        }
        if !self.kv.hears(session.node) {
            return Claimed::Unknown;
        }
        let question = encode(&Question::Claim { session, by });
        let answer = self.config.cluster_view.ask(session.node, question, CLAIM_TIMEOUT).await;
        answer.and_then(|answer| decode(&answer)).unwrap_or(Claimed::Unknown)
    }
}
