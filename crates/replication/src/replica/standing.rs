//! What a replica may do while it is rebuilt, and its survey of the others. `store/rebuild.rs` describes the states.

use super::Replica;
use super::survey::{self, Survey};
use crate::error::Result;
use crate::network::message::{Envelope, Floor, Message, Reply, Report};
use crate::raft_types::{LogId, Place, Vote, VoteRequest};
use futures::future::join_all;
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const SURVEY_TIMEOUT: Duration = Duration::from_secs(1);

/// How far a replica's rebuild has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Surveying { since: Instant },
    Copying { upto: Option<LogId> },
    Applying { upto: Option<LogId> },
    Intact,
}

impl Standing {
    pub fn surveying() -> Self {
        Self::Surveying { since: Instant::now() }
    }

    pub fn may_lead(self) -> bool {
        matches!(self, Self::Applying { .. } | Self::Intact)
    }
}

impl Replica {
    pub fn is_rebuilding(&self) -> bool {
        *self.standing.read() != Standing::Intact
    }

    pub(crate) fn may_lead(&self) -> bool {
        self.standing.read().may_lead()
    }

    /// Whether Raft may hear `message`, given what this replica may have forgotten, and whether it is paused.
    pub(crate) fn admits(&self, message: &Message) -> bool {
        if self.pause.is_wanted() && self.has_no_room_for(message) {
            return false;
        }
        match (*self.standing.read(), message) {
            (Standing::Intact | Standing::Applying { .. }, _) | (_, Message::Destroy { .. }) => {
                true
            }
            (Standing::Surveying { .. }, _) | (_, Message::Transfer(_)) => false,
            (Standing::Copying { upto }, Message::PreVote(request) | Message::Vote(request)) => {
                request.last_log_id >= upto
            }
            (Standing::Copying { .. }, _) => true,
        }
    }

    /// Whether a paused replica refuses `message`. It takes a snapshot that fits, which may be smaller than what it has.
    fn has_no_room_for(&self, message: &Message) -> bool {
        let Message::Append(request) = message else { return false };
        let Some(last) = request.entries.last() else { return false };
        let (committed, now) = (request.leader_commit.as_ref().map(|id| id.index), Instant::now());
        self.pause.note_append(last.log_id.index, committed, now);
        !self.pause.is_needed(now)
    }

    /// Why this replica must not follow a leader whose log has `ids`: the leader has replaced entries that
    /// are applied here. That happens only if a loss was accepted while this node was down. Raft assumes
    /// that committed entries match, and would acknowledge the leader's without storing them.
    pub(crate) fn divergence(&self, mut ids: impl Iterator<Item = LogId>) -> Option<String> {
        static LOGGED: std::sync::Once = std::sync::Once::new();
        let applied = self.running().machine.applied()?;
        // Each bootstrap member writes entry 0 by itself.
        let replaced = ids.find(|id| (1..=applied.index).contains(&id.index) && *id > applied)?;
        let reason = format!(
            "{} has applied entry {}, which the cluster discarded when it accepted a data loss. Stop \
             this node, move its data directory away, and start it again with --join",
            self.range(),
            replaced.index,
        );
        LOGGED.call_once(|| tracing::error!("{reason}"));
        Some(reason)
    }

    pub(crate) fn begin_rebuild(&self) {
        *self.standing.write() = Standing::surveying();
        self.allow_elections();
        self.rouse();
    }

    pub(crate) async fn report(&self) -> Result<Report> {
        // First: once it says that it is intact, the vote below is the adopted one.
        let standing = *self.standing.read();
        let running = self.running();
        let state = running.raft.with_raft_state(|state| {
            (state.vote_ref().leader_id, (**state.membership_state.effective()).clone())
        });
        let (vote, membership) = state.await.map_err(|fatal| self.stopped(fatal))?;
        let mut last = running.log.last().max(running.machine.applied());
        if let Standing::Copying { upto } = standing {
            last = last.max(upto);
        }
        let is_intact = !matches!(standing, Standing::Surveying { .. });
        Ok(Report { replica: self.id(), is_intact, floor: Floor { vote, last }, membership })
    }

    /// Asks the members, and every other known node: the members may have changed in the lost writes.
    pub(crate) async fn survey(&self) -> Result<Survey> {
        let own = self.report().await?;
        let mut places = self.peers().known_places();
        places.extend(own.membership.nodes().map(|(_, place)| place.clone()));
        let mut asked = HashSet::from([self.node()]);
        let mut reports = Vec::new();
        loop {
            places.retain(|place| asked.insert(place.node));
            if places.is_empty() {
                return Ok(survey::evaluate(&own, &reports));
            }
            let answers = join_all(places.iter().map(|place| self.ask_for_report(place))).await;
            reports.extend(answers.into_iter().flatten());
            let members = survey::newest_membership(&own, &reports).nodes();
            places = members.map(|(_, place)| place.clone()).collect();
        }
    }

    async fn ask_for_report(&self, place: &Place) -> Option<Report> {
        let (node, range, to) = (place.node, self.range(), self.id());
        let envelope = Envelope { node, range, to, message: Message::Survey };
        let address = self.peers().address_of(place);
        match self.peers().send_batched(&address, &envelope, true, SURVEY_TIMEOUT).await {
            Ok(Reply::Report(report)) => Some(*report),
            Ok(_) | Err(_) => None,
        }
    }

    /// Ends the survey. Raft saves the floor's vote, and from then on refuses leaders below it.
    pub(crate) async fn adopt(&self, floor: Floor) -> Result<()> {
        let running = self.running();
        if running.log.vote().is_none_or(|own| own.leader_id < floor.vote) {
            let vote = Vote::new(floor.vote.term, floor.vote.node_id);
            // As a transfer, which no lease stands against. The answer goes to no candidate.
            let request = VoteRequest { vote, last_log_id: floor.last, leadership_transfer: true };
            let answer = running.raft.vote(request).await.map_err(|fatal| self.stopped(fatal))?;
            if answer.vote.leader_id < floor.vote {
                return Ok(()); // Its log has grown meanwhile: the next round asks again.
            }
        }
        *self.standing.write() = Standing::Copying { upto: floor.last };
        Ok(())
    }
}
