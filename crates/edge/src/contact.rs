//! An edge node calls its gateway once a second. It reports how it is, and learns what other nodes get from gossip, heartbeats and
//! closed timestamps: the members, cluster time, the cluster version, the schema epoch, and a timestamp for its next cut.

use crate::catch_up::Target;
use crate::link::Link;
use crate::messages::{Contact, Digest, Request, SeenMember, Welcome};
use cluster::{Membership, Transport, TransportError};
use core_domain::Timestamp;
use core_domain::edge::{EdgeReport, LinkState};
use core_domain::time::monotonic_micros;
use placement::SILENCE;
use query::EdgeLayers;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use transactions::clock::ClusterClock;

const INTERVAL: Duration = Duration::from_secs(1);
/// Between two contacts, however many statements ask for one.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// A gateway without an oracle says so sooner. A thin link may be busy with a page for a second or two.
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Contacts {
    pub link: Arc<Link>,
    pub layers: EdgeLayers,
    pub membership: Arc<Membership>,
    pub clock: Arc<ClusterClock>,
    pub report: Box<dyn Fn() -> EdgeReport + Send + Sync>,
    pub targets: watch::Sender<Option<Target>>,
    /// The highest timestamp that a statement waits for.
    pub wanted: watch::Receiver<Timestamp>,
}

impl Contacts {
    /// Runs for as long as the node does.
    pub async fn run(self) {
        let (members, known) = watch::channel(None);
        futures::future::join(self.call_in_turn(&members), self.stand_in_for_heartbeats(known))
            .await;
    }

    async fn call_in_turn(&self, members: &watch::Sender<Option<(Digest, Vec<SeenMember>)>>) {
        loop {
            let outcome = self.call(members).await;
            if let Err((reason, is_refused)) = outcome {
                self.link.note_failure(reason, is_refused);
            }
            tokio::time::sleep(PAUSE_MIN).await;
            let newest = self.targets.borrow().as_ref().map(|target| target.at);
            match self.link.link() {
                LinkState::Dialing => {}
                LinkState::Connected(_) if newest < Some(*self.wanted.borrow()) => {}
                LinkState::Connected(_) => {
                    let _ =
                        tokio::time::timeout(INTERVAL, self.link.wants_contact.notified()).await;
                }
                LinkState::CutOff => {
                    self.membership.mark_others_down();
                    members.send_replace(None);
                    tokio::time::sleep(INTERVAL / 2).await;
                }
            }
        }
    }

    /// The error has its reason, and whether a gateway has refused.
    async fn call(
        &self,
        members: &watch::Sender<Option<(Digest, Vec<SeenMember>)>>,
    ) -> Result<(), (String, bool)> {
        let last = self.targets.borrow().clone();
        let contact = Contact {
            report: (self.report)(),
            // The disk may have versions from a contact just before this process started.
            after: last.as_ref().map_or(Timestamp::MAX, |last| last.at.max(*self.wanted.borrow())),
            tables: last.as_ref().map(|last| last.digest),
            members: members.borrow().as_ref().map(|(digest, _)| *digest),
            clock: self.clock.question(),
        };
        let (asked, sent) = (Instant::now(), monotonic_micros());
        let request = Request::Contact(Box::new(contact));
        let welcome: Welcome = match self.link.exchange(&request, TIMEOUT, &|| false).await {
            Ok(answer) => answer.map_err(|error| (error.to_string(), false))?,
            Err(error) => {
                return Err((error.to_string(), matches!(error, TransportError::Refused { .. })));
            }
        };
        self.link.cluster_version().raise(welcome.cluster_version).map_err(|why| (why, true))?;
        self.clock.follow(sent, welcome.clock);
        if let Some((_, seen)) = &welcome.members {
            self.membership.replace_others(seen.iter().map(|seen| (&seen.member, seen.is_up)));
            members.send_replace(welcome.members);
        }
        // Before the cut: a statement that reads there must know whether the catalog has changed.
        let allocated = asked.checked_sub(welcome.age);
        self.layers.note_timestamp(allocated, welcome.at, welcome.epoch);
        self.link.note_contact(welcome.gateway, asked.elapsed());
        let new = welcome.tables.map(|(digest, tables)| (digest, tables.into()));
        if let Some((digest, tables)) = new.or(last.map(|last| (last.digest, last.tables))) {
            self.targets.send_replace(Some(Target { at: welcome.at, tables, digest }));
        }
        Ok(())
    }

    /// Requests wait for the nodes that answer heartbeats. Here those are the nodes that the gateway hears, while it answers itself.
    async fn stand_in_for_heartbeats(
        &self,
        mut members: watch::Receiver<Option<(Digest, Vec<SeenMember>)>>,
    ) {
        loop {
            let _ = tokio::time::timeout(SILENCE / 4, members.changed()).await;
            let state = self.link.state();
            let is_recent = |at: Instant| at.elapsed() < INTERVAL + SILENCE + 4 * state.round_trip;
            if state.answered.is_some_and(is_recent) {
                let members = members.borrow_and_update();
                let up = members.iter().flat_map(|(_, seen)| seen).filter(|seen| seen.is_up);
                for SeenMember { member, .. } in up {
                    self.layers.note_heartbeat(member.node, &member.address, state.round_trip);
                }
            }
        }
    }
}
