//! Ranges that nobody uses rest: their groups neither tick nor beat nor elect, and their leaders close no timestamps.
//! Their leader's node speaks for all of them together, at each closing, by its roll.
//!
//! ```text
//! leader's node                                                   a node with other replicas
//! nobody asks range 9 for 5 s; all replicas have everything
//! roll 41: { 7, 9 } ─────────────────────────────────────────────▶ so it is here: 9 does not tick any more
//!                   ◀───────────────────────────────────────────── both rest
//! the others have agreed: 9 does not tick here, either
//! roll 41, closed up to T ───────────────────────────────────────▶ nothing to do but to note T
//! a request for 9: a majority is asked, it ticks and beats
//! roll 42: { 7 } ────────────────────────────────────────────────▶ 9 ticks again
//! ```
//!
//! **T.** A leader at rest has no lease, and may have been deposed without knowing it. So T is a timestamp that was drawn
//! before a roll to which all others have agreed: none of them had voted for anybody else by then. They are a
//! majority with the leader, so whoever is elected later begins above a timestamp that it draws later. The leader
//! itself evaluates nothing at rest, and goes on above all that was drawn for a roll.
//!
//! Why no range stays asleep without a leader, and none is disturbed for nothing:
//!
//! | meanwhile | |
//! |---|---|
//! | the leader's node dies, stands still or is cut off | after a lease, the others vote again, and `succession.rs` campaigns; after [`DOUBT`] each ticks by itself |
//! | it finds no oracle | what it cannot renew it does not repeat for longer than [`DOUBT`]: they tick |
//! | it is started again at once | its first roll names nothing: they tick, and campaign |
//! | the leader is deposed while it falls asleep | who has voted says that the range does not rest there; the leader wakes up, beats, and hears of the other |
//! | a follower campaigns while the others fall asleep | they answer nobody while their leader's node is there; the leader wakes up by being asked, and beats |
//! | a follower is started again, or lacks entries | it says that the range does not rest there: the leader wakes up and helps |
//! | a node with a replica falls silent, or is back | the leader wakes up, and rests again without it, or with it |
//! | a roll is lost, or comes late | the next one says the same; one from before counts for nothing |
//! | the leader is asked the moment after it was named | it beats at once; its followers tick a closing later, and have heard it by then |
//!
//! Whether a range rests never decides what is right, only who spends time: votes, appends and reads by majority go on as
//! ever. The system range never rests, since everybody draws from it.

use crate::node::LocalNode;
use core_domain::{NodeId, RangeId, Timestamp};
use parking_lot::Mutex;
use replication::{Leadership, Replica, Resting, SYSTEM_RANGE, Word};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::Group;

/// A node that has called no roll for so long speaks for nobody any more. Longer than a closing takes that waits for an
/// oracle which is gone.
const DOUBT: Duration = Duration::from_secs(2);

/// What a node says of the ranges that rest under its leaders.
#[derive(Debug, Serialize, Deserialize)]
pub struct Roll {
    from: NodeId,
    /// The newest timestamp that it drew: a later roll has none that is lower, also after a restart.
    at: Timestamp,
    /// That of the roll with which the names last changed.
    version: Timestamp,
    /// `None`: as they were told.
    named: Option<Vec<Resting>>,
    /// Those that rested by then are closed up to here.
    closed: Timestamp,
}

/// The version of a roll's names, and its draw.
pub type Called = (Timestamp, Timestamp);

impl Roll {
    pub fn called(&self) -> Called {
        (self.version, self.at)
    }
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollAnswer {
    /// False: the names are to be told again.
    is_known: bool,
    /// These do not rest where it was asked.
    awake: Vec<RangeId>,
}

/// Which ranges are quiesced, here and under leaders elsewhere. The closed-timestamp updates of `query` carry its messages.
pub struct Quiescence {
    node: Arc<LocalNode>,
    own: Mutex<Roster>,
    /// Of the other nodes, as this one was told.
    told: Mutex<HashMap<NodeId, Told>>,
}

/// The ranges that rest under leaders of this node, and what the others say to that.
#[derive(Default)]
struct Roster {
    idle: Idle,
    /// The unrest here, and the nodes that were heard, when a look at all that rests left nothing to do: as long
    /// as these stay, another one would find the same.
    seen: Option<(u64, BTreeSet<NodeId>)>,
    at: Timestamp,
    /// Its draw.
    renewed: Option<Instant>,
    version: Timestamp,
    named: Vec<Resting>,
    /// Who has to agree.
    others: BTreeSet<NodeId>,
    /// The version that each knows, and the roll that it last agreed to.
    answers: HashMap<NodeId, Called>,
    word: Arc<Word>,
}

impl Roster {
    fn rename(&mut self, at: Timestamp, named: Vec<Resting>, others: BTreeSet<NodeId>) {
        if named != self.named {
            (self.version, self.named) = (at, named);
        }
        self.others = others;
        self.renew(at);
    }

    fn renew(&mut self, at: Timestamp) {
        (self.at, self.renewed) = (at, Some(Instant::now()));
        self.word.renew(self.agreed());
    }

    /// The newest roll that all others have agreed to, or a later one.
    fn agreed(&self) -> Timestamp {
        let agreed = |node| self.answers.get(node).map_or(Timestamp::ZERO, |(_, agreed)| *agreed);
        self.others.iter().map(agreed).min().unwrap_or(self.at)
    }

    fn roll(&self, from: NodeId, to: NodeId) -> Roll {
        let is_known = self.answers.get(&to).is_some_and(|(version, _)| *version == self.version);
        let named = (!is_known).then(|| self.named.clone());
        // Old news count for nothing.
        let is_new = self.renewed.is_some_and(|renewed| renewed.elapsed() <= DOUBT);
        let at = if is_new { self.at } else { Timestamp::ZERO };
        Roll { from, at, version: self.version, named, closed: self.word.closed() }
    }

    fn note(&mut self, node: NodeId, called: Called, is_known: bool) {
        match is_known {
            true => self.answers.insert(node, called),
            false => self.answers.remove(&node),
        };
    }
}

/// Requests for a range and writes of its replica, so far.
type Activity = (u64, u64);

/// Since when the ranges that could rest have done nothing.
#[derive(Default)]
struct Idle(HashMap<RangeId, (Activity, Instant)>);

impl Idle {
    /// Those of `awake` that have done nothing for `after`. One that was not among them the last time begins now.
    fn look(
        &mut self,
        awake: impl Iterator<Item = (RangeId, Activity)>,
        now: Instant,
        after: Duration,
    ) -> HashSet<RangeId> {
        let before = std::mem::take(&mut self.0);
        for (range, activity) in awake {
            let known = before.get(&range).filter(|(last, _)| *last == activity);
            self.0.insert(range, (activity, known.map_or(now, |(_, since)| *since)));
        }
        let idle = self.0.iter().filter(|(_, (_, since))| now.duration_since(*since) >= after);
        idle.map(|(range, _)| *range).collect()
    }
}

/// What another node has said.
#[derive(Default)]
struct Told {
    at: Timestamp,
    version: Timestamp,
    /// As far as there are replicas here.
    named: BTreeMap<RangeId, (Arc<Replica>, Resting)>,
    word: Arc<Word>,
    /// The unrest here when all of them rested.
    seen: Option<u64>,
}

impl Told {
    /// Whoever is not named any more wakes up, whoever is new may fall asleep.
    fn rename(&mut self, named: BTreeMap<RangeId, (Arc<Replica>, Resting)>) {
        for (range, (replica, resting)) in &self.named {
            if named.get(range).is_none_or(|(_, now)| now != resting) {
                replica.end_rest_as(resting);
            }
        }
        for (replica, resting) in named.values() {
            if !replica.rests_as(resting) {
                replica.follow_to_rest(resting, &self.word);
            }
        }
        (self.named, self.seen) = (named, None);
    }

    /// Those that do not rest as they were told to.
    fn awake(&mut self, unrest: u64) -> Vec<RangeId> {
        if self.seen == Some(unrest) {
            return Vec::new();
        }
        let is_awake = |(replica, resting): &&(Arc<Replica>, Resting)| !replica.rests_as(resting);
        let awake = self.named.values().filter(is_awake).map(|(_, resting)| resting.range);
        let awake: Vec<_> = awake.collect();
        self.seen = awake.is_empty().then_some(unrest);
        awake
    }
}

impl Quiescence {
    pub fn new(node: Arc<LocalNode>) -> Self {
        Self { node, own: Mutex::default(), told: Mutex::default() }
    }

    /// Lets ranges rest that are led here and that nobody uses, wakes those that must not, and draws up the roll.
    /// `drawn` is new.
    pub fn renew_roster(&self, drawn: Timestamp) {
        let heard: BTreeSet<NodeId> = {
            let heard = self.node.liveness.heard();
            let heard = heard.iter().filter(|(_, heard)| !heard.is_silent());
            heard.map(|(node, _)| *node).collect()
        };
        let (groups, evaluator) = (self.node.store.groups(), &self.node.evaluator);
        let mut roster = self.own.lock();
        roster.word.prepare(drawn);
        let seen = (self.node.store.unrest(), heard);

        let could_rest = |replica: &&Arc<Replica>| {
            replica.range() != SYSTEM_RANGE
                && matches!(replica.leadership(), Leadership::Serving { .. })
                && !replica.is_at_rest()
        };
        let awake = groups.iter().filter(could_rest).map(|replica| {
            let range = replica.range();
            (range, (evaluator.requests(range), replica.write_count()))
        });
        let idle = roster.idle.look(awake, Instant::now(), self.node.tuning.rest_after);
        if idle.is_empty() && roster.seen.as_ref() == Some(&seen) {
            return roster.renew(drawn);
        }
        let is_silent = |node| !seen.1.contains(&node);
        for replica in groups.iter().filter(|replica| idle.contains(&replica.range())) {
            let group: Arc<dyn Group> = replica.clone();
            let shut = |term| evaluator.shut(&group, term);
            replica.begin_rest(drawn, &roster.word, is_silent, shut);
        }

        let mut others = BTreeSet::new();
        let mut named = Vec::new();
        for replica in &groups {
            let Some((resting, nodes)) = replica.leads_at_rest() else { continue };
            if nodes.iter().any(|(node, was_silent)| is_silent(*node) != *was_silent) {
                replica.rouse();
                continue;
            }
            others.extend(nodes.iter().filter(|(_, is_silent)| !is_silent).map(|(node, _)| *node));
            assert_ne!(
                resting.range, SYSTEM_RANGE,
                "rule 12: the oracle needs its lease: {resting:?}"
            );
            named.push((replica, resting));
        }
        roster.rename(drawn, named.iter().map(|(_, resting)| *resting).collect(), others);
        let closed = roster.word.closed();
        for (replica, resting) in named.iter().filter(|(_, resting)| resting.since <= closed) {
            replica.fall_still(resting);
        }
        roster.seen = (roster.version <= closed).then_some(seen);
    }

    pub fn roll(&self, to: NodeId) -> Roll {
        self.own.lock().roll(self.node.id(), to)
    }

    /// What `node` has said to a roll.
    pub fn note_answer(&self, node: NodeId, called: Called, answer: RollAnswer) {
        let mut roster = self.own.lock();
        // First: what does not rest everywhere must not be closed by this.
        for replica in answer.awake.iter().filter_map(|range| self.node.store.group(*range)) {
            replica.rouse();
        }
        roster.note(node, called, answer.is_known);
    }

    /// Another node has called its roll.
    pub fn answer_roll(&self, roll: Roll) -> RollAnswer {
        let mut told = self.told.lock();
        let told = told.entry(roll.from).or_default();
        if roll.at < told.at || roll.at == Timestamp::ZERO {
            return RollAnswer::default();
        }
        if let Some(named) = roll.named
            && roll.version != told.version
        {
            let here = |resting: Resting| {
                let replica = self.node.store.group(resting.range)?;
                Some((resting.range, (replica, resting)))
            };
            told.rename(named.into_iter().filter_map(here).collect());
            told.version = roll.version;
        }
        if roll.version != told.version {
            return RollAnswer::default();
        }
        told.at = roll.at;
        let awake = told.awake(self.node.store.unrest());
        told.word.renew(roll.closed);
        RollAnswer { is_known: true, awake }
    }

    /// What rests under leaders of nodes that call no roll any more looks after itself again.
    pub fn wake_the_forsaken(&self) {
        let mut told = self.told.lock();
        for told in told.values_mut().filter(|told| told.word.age() > DOUBT) {
            told.rename(BTreeMap::new());
            told.version = Timestamp::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::ReplicaId;

    #[test]
    fn only_what_has_done_nothing_for_long_enough_is_idle() {
        const NONE: [u64; 0] = [];
        let start = Instant::now();
        let mut idle = Idle::default();
        let mut look = |seconds, awake: &[(u64, (u64, u64))]| {
            let awake = awake
                .iter()
                .map(|&(range, (requests, applied))| (RangeId(range), (requests, applied)));
            let after = Duration::from_secs(5);
            let found = idle.look(awake, start + Duration::from_secs(seconds), after);
            let mut found: Vec<u64> = found.into_iter().map(|range| range.0).collect();
            found.sort();
            found
        };
        assert_eq!(look(0, &[(7, (1, 1)), (8, (1, 1)), (9, (1, 1))]), NONE);
        assert_eq!(look(4, &[(7, (1, 1)), (8, (2, 1)), (9, (1, 2))]), NONE, "a request, an entry");
        assert_eq!(look(5, &[(7, (1, 1)), (8, (2, 1)), (9, (1, 2))]), [7]);
        assert_eq!(look(9, &[(8, (2, 1)), (9, (1, 2))]), [8, 9]);
        assert_eq!(look(10, &[(7, (1, 1)), (9, (1, 2))]), [9], "7 has rested since");
    }

    fn resting(range: u64, since: u64) -> Resting {
        let (range, since) = (RangeId(range), Timestamp(since));
        Resting {
            range,
            leader: ReplicaId(1),
            term: 1,
            index: core_domain::LogSequenceNumber(9),
            since,
        }
    }

    const HERE: NodeId = NodeId(1);

    /// The roster's next roll to node `to`: its version, whether it has the names, what is closed.
    fn next(roster: &mut Roster, at: u64, named: &[Resting], to: u64) -> (u64, bool, u64) {
        let others = [NodeId(2), NodeId(3)].into_iter().collect();
        roster.rename(Timestamp(at), named.to_vec(), others);
        let roll = roster.roll(HERE, NodeId(to));
        (roll.version.0, roll.named.is_some(), roll.closed.0)
    }

    #[test]
    fn a_draw_is_closed_once_all_others_have_agreed_after_it() {
        let mut roster = Roster::default();
        let named = [resting(7, 10)];
        let agree = |roster: &mut Roster, node, version, at| {
            roster.note(NodeId(node), (Timestamp(version), Timestamp(at)), true);
        };
        assert_eq!(next(&mut roster, 10, &named, 2), (10, true, 0));
        agree(&mut roster, 2, 10, 10);
        assert_eq!(next(&mut roster, 20, &named, 2), (10, false, 0), "node 3 has not answered");
        agree(&mut roster, 2, 10, 20);
        agree(&mut roster, 3, 10, 10);
        assert_eq!(next(&mut roster, 30, &named, 3), (10, false, 10));
        agree(&mut roster, 3, 10, 30);
        assert_eq!(next(&mut roster, 40, &named, 3), (10, false, 20));
    }

    #[test]
    fn names_are_told_again_to_who_does_not_know_them() {
        let mut roster = Roster::default();
        assert_eq!(next(&mut roster, 10, &[resting(7, 10)], 2), (10, true, 0));
        roster.note(NodeId(2), (Timestamp(10), Timestamp(10)), true);
        assert_eq!(next(&mut roster, 20, &[resting(7, 10)], 2), (10, false, 0));
        roster.note(NodeId(2), (Timestamp(10), Timestamp(20)), false);
        assert_eq!(next(&mut roster, 30, &[resting(7, 10)], 2), (10, true, 0), "it was restarted");
        roster.note(NodeId(2), (Timestamp(10), Timestamp(30)), true);
        // Used, and at rest again.
        assert_eq!(next(&mut roster, 40, &[resting(7, 40)], 2), (40, true, 0));
        assert_eq!(next(&mut roster, 50, &[], 2), (50, true, 0));
    }
}
