//! What a node sees happen: others come and go, ranges split and change their leaders.
//!
//! ```text
//! each second   what is seen now ─▶ compared with what was seen before ─▶ events for everybody
//! ```
//!
//! Ranges are looked at only after something has changed, or while one has no leader: there may be many.
//!
//! Of a range only the node that leads it now speaks, so that each change is told once. Of a node each
//! of the others speaks for itself: cut off from each other they see different things.

use cluster::Membership;
use core_domain::{DomainEvent, EventBus, Key, NodeId, NodeState, RangeId, Span};
use replication::Store;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use transactions::Evaluator;

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Publishes what `node` sees, as long as it runs.
pub async fn watch(
    node: NodeId,
    membership: Arc<Membership>,
    store: Arc<Store>,
    evaluator: Arc<Evaluator>,
    events: Arc<dyn EventBus>,
) {
    let mut nodes = NodeWatch::default();
    let mut ranges = RangeWatch::default();
    let (mut changes, mut all_led) = (0, false);
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let members = membership.members().into_iter();
        let others = members.filter(|view| view.member.node != node);
        let mut seen = nodes.look(others.map(|view| (view.member.node, view.state)));
        let changes_before = std::mem::replace(&mut changes, evaluator.changes());
        if changes != changes_before || !all_led {
            let now = sights(&store);
            all_led = now.values().all(|sight| sight.leader.is_some());
            seen.extend(ranges.look(node, now));
        }
        let repairs = store.take_repair_reports().into_iter();
        seen.extend(repairs.map(|(range, description)| DomainEvent::Repair {
            node,
            range,
            description,
        }));
        seen.into_iter().for_each(|event| events.publish(event));
    }
}

fn sights(store: &Store) -> BTreeMap<RangeId, RangeSight> {
    let groups = store.groups().into_iter().map(|group| {
        let descriptor = group.descriptor();
        let leader = group.leader().map(|leader| leader.node);
        let sight = RangeSight { span: descriptor.span.clone(), leader, split_from: None };
        (descriptor.range, sight)
    });
    // A replica that waits for its first snapshot has no span.
    groups.filter(|(_, sight)| !sight.span.is_empty()).collect()
}

/// The states of the other nodes: as they were at the last look, and as they were told.
#[derive(Default)]
struct NodeWatch(BTreeMap<NodeId, (NodeState, Option<NodeState>)>);

impl NodeWatch {
    fn look(&mut self, now: impl Iterator<Item = (NodeId, NodeState)>) -> Vec<DomainEvent> {
        let mut events = Vec::new();
        for (node, state) in now {
            let (before, told) = self.0.entry(node).or_insert((NodeState::Joining, None));
            // One late heartbeat is nothing to tell.
            let is_sure = state != NodeState::Suspect || *before == NodeState::Suspect;
            if is_sure && *told != Some(state) {
                *told = Some(state);
                events.push(DomainEvent::NodeStateChanged { node, state });
            }
            *before = state;
        }
        events
    }
}

#[derive(Clone, Debug)]
struct RangeSight {
    span: Span,
    leader: Option<NodeId>,
    /// Until it has its first leader, who tells.
    split_from: Option<RangeId>,
}

/// The ranges with replicas here; `None` before the first look.
#[derive(Default)]
struct RangeWatch(Option<BTreeMap<RangeId, RangeSight>>);

impl RangeWatch {
    fn look(&mut self, here: NodeId, now: BTreeMap<RangeId, RangeSight>) -> Vec<DomainEvent> {
        let Some(before) = self.0.replace(now) else { return Vec::new() };
        let mut events = Vec::new();
        for (range, sight) in self.0.iter_mut().flatten() {
            let (last, split_from) = match before.get(range) {
                Some(known) => (known.leader, known.split_from),
                None => (None, held(&before, &sight.span.start)),
            };
            if sight.leader == Some(here) && last != Some(here) {
                events.push(match split_from {
                    Some(left) => {
                        let at = sight.span.start.clone();
                        DomainEvent::RangeSplit { range: left, right: *range, at }
                    }
                    None => DomainEvent::LeaderChanged { range: *range, leader: here },
                });
            }
            // Whoever led it last leads it until another one does.
            sight.leader = sight.leader.or(last);
            sight.split_from = split_from.filter(|_| sight.leader.is_none());
        }
        events
    }
}

/// The range that had `key`.
fn held(before: &BTreeMap<RangeId, RangeSight>, key: &Key) -> Option<RangeId> {
    before.iter().find(|(_, known)| known.span.contains(key)).map(|(range, _)| *range)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: NodeId = NodeId(1);
    const THERE: NodeId = NodeId(2);

    fn state(state: NodeState) -> DomainEvent {
        DomainEvent::NodeStateChanged { node: THERE, state }
    }

    #[test]
    fn a_node_is_told_of_when_its_state_changes_and_suspected_at_the_second_look() {
        let mut watch = NodeWatch::default();
        let mut look = |seen| watch.look([(THERE, seen)].into_iter());
        assert_eq!(look(NodeState::Live), [state(NodeState::Live)]);
        assert_eq!(look(NodeState::Live), []);
        assert_eq!(look(NodeState::Suspect), []);
        assert_eq!(look(NodeState::Live), []);
        assert_eq!(look(NodeState::Suspect), []);
        assert_eq!(look(NodeState::Suspect), [state(NodeState::Suspect)]);
        assert_eq!(look(NodeState::Dead), [state(NodeState::Dead)]);
        assert_eq!(look(NodeState::Live), [state(NodeState::Live)]);
    }

    fn ranges(seen: &[(u64, u8, u8, Option<NodeId>)]) -> BTreeMap<RangeId, RangeSight> {
        let sight = |(range, start, end, leader): &(u64, u8, u8, Option<NodeId>)| {
            let span = Span::new(Key::from(vec![*start]), Key::from(vec![*end]));
            (RangeId(*range), RangeSight { span, leader: *leader, split_from: None })
        };
        seen.iter().map(sight).collect()
    }

    fn leads(range: u64) -> DomainEvent {
        DomainEvent::LeaderChanged { range: RangeId(range), leader: HERE }
    }

    #[test]
    fn whoever_leads_a_range_tells_that_it_does_and_what_it_was_split_from() {
        let mut watch = RangeWatch::default();
        let mut look = |seen: &[_]| watch.look(HERE, ranges(seen));
        assert_eq!(look(&[(1, 0, 9, Some(HERE)), (2, 9, 99, Some(THERE))]), []);
        assert_eq!(look(&[(1, 0, 9, None), (2, 9, 99, None)]), []);
        assert_eq!(look(&[(1, 0, 9, Some(HERE)), (2, 9, 99, Some(HERE))]), [leads(2)]);
        let split = |left, right, at| {
            let (range, right) = (RangeId(left), RangeId(right));
            DomainEvent::RangeSplit { range, right, at: vec![at].into() }
        };
        let mut parts =
            vec![(1, 0, 9, Some(HERE)), (2, 9, 50, Some(HERE)), (4, 50, 99, Some(HERE))];
        assert_eq!(look(&parts), [split(2, 4, 50)]);
        assert_eq!(look(&parts), []);
        // A right half that has no leader yet.
        parts[0].2 = 5;
        parts.push((5, 5, 9, None));
        assert_eq!(look(&parts), []);
        parts[3].3 = Some(HERE);
        assert_eq!(look(&parts), [split(1, 5, 5)]);
        assert_eq!(look(&parts), []);
        assert_eq!(look(&[(7, 200, 250, Some(HERE))]), [leads(7)], "a replica that moved here");
    }
}
