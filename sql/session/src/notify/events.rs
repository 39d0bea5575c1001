//! What happens in the cluster, as its users hear of it: on channels of its own, and in `shanghai.events`.
//!
//! ```text
//! shanghai_nodes      {"node": 3, "state": "dead", "seen_by": 1}
//! shanghai_ranges     {"range": 2, "leader": 3, "seen_by": 3}
//!                     {"range": 2, "split_off": 1001, "seen_by": 1}
//! shanghai_conflicts  {"table": "public.stock", "rows": 1, "seen_by": 2}
//! ```
//!
//! Events do not go through the queue of notifications, which a cut-off node could not read: each node
//! tells what it sees itself and what it hears from others, and keeps the last [`EVENTS_MAX`] of each group.

use super::Message;
use catalog::builtin::roles::READ_ALL_STATS;
use catalog::{Catalog, Rights};
use core_domain::{AuditKind, DomainEvent, SeenEvent};
use parking_lot::Mutex;
use std::collections::VecDeque;
use system_tables::EventInfo;

const NODES: &str = "shanghai_nodes";
const RANGES: &str = "shanghai_ranges";
const CONFLICTS: &str = "shanghai_conflicts";
/// Shown in `shanghai.events`.
const EVENTS_MAX: usize = 1000;

/// Whether only the cluster itself notifies on `channel`.
pub(crate) fn is_of_cluster(channel: &str) -> bool {
    [NODES, RANGES, CONFLICTS].contains(&channel)
}

/// What listeners are told; `None`: it is the nodes' own affair.
pub(crate) fn message(seen: &SeenEvent) -> Option<Message> {
    let (channel, fields) = match &seen.event {
        DomainEvent::NodeStateChanged { node, state } => {
            (NODES, format!("\"node\": {}, \"state\": \"{state}\"", node.0))
        }
        DomainEvent::LeaderChanged { range, leader } => {
            (RANGES, format!("\"range\": {}, \"leader\": {}", range.0, leader.0))
        }
        DomainEvent::RangeSplit { range, right, .. } => {
            (RANGES, format!("\"range\": {}, \"split_off\": {}", range.0, right.0))
        }
        DomainEvent::Conflicts { table, rows } => {
            let mut quoted = String::new();
            datum::json::escape(table, &mut quoted);
            (CONFLICTS, format!("\"table\": {quoted}, \"rows\": {rows}"))
        }
        DomainEvent::Notified
        | DomainEvent::Analyzed
        | DomainEvent::SettingChanged { .. }
        | DomainEvent::Audit { .. }
        | DomainEvent::Repair { .. }
        | DomainEvent::Job { .. }
        | DomainEvent::Plan { .. } => {
            return None;
        }
    };
    let payload = format!("{{{fields}, \"seen_by\": {}}}", seen.seen_by.0);
    Some(Message { channel: channel.to_owned(), payload })
}

/// The latest events that this node has seen or heard of. Each group has a list of its own, so that a flood of logins
/// displaces nothing else.
#[derive(Default)]
pub struct EventLog(Mutex<[VecDeque<SeenEvent>; 4]>);

impl EventLog {
    pub(crate) fn keep(&self, seen: SeenEvent) {
        let group = match seen.event {
            DomainEvent::Audit { kind: AuditKind::Login, .. } => 3,
            DomainEvent::Audit { kind: AuditKind::FailedLogin, .. } => 2,
            DomainEvent::Audit { .. } => 1,
            _ => 0,
        };
        let events = &mut self.0.lock()[group];
        if events.len() == EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(seen);
    }

    /// The rows of `shanghai.events` that `rights` may see, the oldest first.
    pub fn infos(&self, rights: &Rights, catalog: &Catalog) -> Vec<EventInfo> {
        let is_shown = |seen: &&SeenEvent| {
            rights.inherits(READ_ALL_STATS) || !matches!(seen.event, DomainEvent::Audit { .. })
        };
        let mut events: Vec<SeenEvent> =
            self.0.lock().iter().flatten().filter(is_shown).cloned().collect();
        events.sort_by_key(|seen| seen.seen_ms);
        events.iter().map(|seen| info(seen, rights, catalog)).collect()
    }
}

fn info(seen: &SeenEvent, rights: &Rights, catalog: &Catalog) -> EventInfo {
    let mut info = EventInfo {
        happened: seen.seen_ms as i64 * 1000,
        seen_by: seen.seen_by.0,
        ..EventInfo::default()
    };
    (info.kind, info.description) = match &seen.event {
        DomainEvent::NodeStateChanged { node, state } => {
            info.node = Some(node.0);
            ("node", format!("node {} is {state}", node.0))
        }
        DomainEvent::LeaderChanged { range, leader } => {
            (info.node, info.range) = (Some(leader.0), Some(range.0));
            ("leader", format!("node {} leads range {}", leader.0, range.0))
        }
        DomainEvent::RangeSplit { range, right, at } => {
            info.range = Some(range.0);
            let at = rights.readable_key(at, catalog);
            ("split", format!("range {} ends at {at}, where range {} begins", range.0, right.0))
        }
        DomainEvent::Conflicts { table, rows } => {
            info.table = Some(table.clone());
            ("conflict", format!("conflicting rows: {rows}, see shanghai.conflicts"))
        }
        DomainEvent::SettingChanged { name, value: Some(value), by } => {
            ("setting", format!("{by} set {name} to '{value}'"))
        }
        DomainEvent::SettingChanged { name, value: None, by } => {
            ("setting", format!("{by} reset {name}"))
        }
        DomainEvent::Audit { kind, role, description } => {
            (kind.as_str(), format!("role \"{role}\" {description}"))
        }
        DomainEvent::Repair { node, range, description } => {
            (info.node, info.range) = (Some(node.0), range.map(|range| range.0));
            ("repair", description.clone())
        }
        // As `shanghai.jobs`, it may show values of rows and locations of backups.
        DomainEvent::Job { description } if rights.inherits(READ_ALL_STATS) => {
            ("job", description.clone())
        }
        DomainEvent::Job { .. } => ("job", "<insufficient privilege>".to_owned()),
        DomainEvent::Plan { description } if rights.inherits(READ_ALL_STATS) => {
            ("plan", description.clone())
        }
        DomainEvent::Plan { .. } => ("plan", "<insufficient privilege>".to_owned()),
        DomainEvent::Notified => ("notification", String::new()),
        DomainEvent::Analyzed => ("statistics", String::new()),
    };
    info
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{NodeId, NodeState};

    fn seen(event: DomainEvent) -> SeenEvent {
        SeenEvent { event, seen_by: NodeId(1), seen_ms: 5 }
    }

    #[test]
    fn payloads_are_json_whatever_a_table_is_called() {
        let dead = DomainEvent::NodeStateChanged { node: NodeId(3), state: NodeState::Dead };
        let told = message(&seen(dead)).unwrap();
        assert_eq!(told.channel, "shanghai_nodes");
        assert_eq!(told.payload, r#"{"node": 3, "state": "dead", "seen_by": 1}"#);
        let table = r#"public."my ""fish""#.to_owned();
        let told = message(&seen(DomainEvent::Conflicts { table, rows: 2 })).unwrap();
        assert!(datum::json::parse(&told.payload).is_ok(), "{}", told.payload);
        assert_eq!(message(&seen(DomainEvent::Notified)), None);
    }

    #[test]
    fn only_the_latest_events_are_kept() {
        let log = EventLog::default();
        for rows in 0..EVENTS_MAX as u64 + 3 {
            log.keep(seen(DomainEvent::Conflicts { table: String::new(), rows }));
        }
        let events = &log.0.lock()[0];
        assert_eq!(events.len(), EVENTS_MAX);
        assert!(matches!(events[0].event, DomainEvent::Conflicts { rows: 3, .. }));
    }
}
