//! What a session has seen, which its causal token tells: a timestamp, and provisional writes.

use crate::server::Server;
use crate::session_core::SessionCore;
use catalog::{Oid, TableDescriptor};
use core_domain::token::Dot;
use core_domain::{LeftHint, TableId, Timestamp};
use sql_error::SqlError;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Causality {
    /// The causal token's timestamp: everything this session has seen.
    pub(crate) seen: Timestamp,
    pub(crate) dots: Vec<core_domain::token::Dot>,
    /// How long the statement that is about to begin has waited for these.
    pub(crate) dots_awaited: Duration,
    /// A snapshot that has the writes of every dot that has left `dots`.
    pub(crate) dots_merged_at: Timestamp,
    pub(crate) token_published: Timestamp,
    /// By table: the storage to which this session has written provisionally.
    pub(crate) written_storage: BTreeMap<Oid, TableId>,
    /// By table: the last transaction of this session that has written to it provisionally. `None` until that has committed.
    written_by: BTreeMap<Oid, Option<Dot>>,
    /// By table: when its writes to a former storage were known to be merged.
    pub(crate) merged_at: BTreeMap<Oid, Timestamp>,
}

impl Causality {
    pub(crate) fn saw(&mut self, server: &Server, timestamp: Timestamp) {
        if timestamp > self.seen {
            self.seen = timestamp;
            server.saw(timestamp);
        }
    }

    /// Of a node's life the latest stands for all before.
    pub(crate) fn note_dot(&mut self, dot: Dot) {
        let origin = |dot: &Dot| (dot.node, dot.incarnation);
        match self.dots.binary_search_by_key(&origin(&dot), origin) {
            Ok(at) if self.dots[at].counter >= dot.counter => return,
            Ok(at) => self.dots[at] = dot,
            Err(at) => self.dots.insert(at, dot),
        }
        self.token_published = Timestamp::ZERO;
    }

    /// Provisional writes were acknowledged.
    pub(crate) fn note_hint(&mut self, core: &SessionCore, left: LeftHint) {
        let LeftHint { dot, nodes } = left;
        let text =
            format!("the writes are provisional ({dot}), kept on {nodes} of the cluster's nodes");
        core.notice(SqlError::notice(text).with_detail(
            "They are merged into their tables once the ranges have leaders. Conflicts appear in shanghai.conflicts.",
        ));
        for writer in self.written_by.values_mut() {
            writer.get_or_insert(dot);
        }
        self.note_dot(dot);
    }

    /// A statement writes provisionally to `tables`.
    pub(crate) fn note_written<'t>(&mut self, tables: impl Iterator<Item = &'t TableDescriptor>) {
        for table in tables {
            self.written_storage.insert(table.oid, table.id);
            self.written_by.insert(table.oid, None);
        }
    }

    /// Whether this is an edge node whose copy has all of this session's provisional writes to `table`.
    pub(crate) fn is_copied(&self, server: &Server, table: Oid) -> bool {
        let (Some(edge), Some(log)) = (server.kv.edge(), server.kv.hand_off()) else {
            return false;
        };
        let writer = self.written_by.get(&table).copied().flatten();
        writer.is_some_and(|dot| log.is_merged_at(dot, edge.position()))
    }

    /// Those of `tables` that have left the storage to which this session has written.
    pub(crate) fn rewritten<'t>(
        &self,
        tables: impl Iterator<Item = &'t TableDescriptor>,
    ) -> Vec<Oid> {
        let moved = tables
            .filter(|table| self.written_storage.get(&table.oid).is_some_and(|id| *id != table.id));
        moved.map(|table| table.oid).collect()
    }

    /// An older snapshot of `tables` may lack this session's provisional writes.
    pub(crate) fn floor_of<'t>(&self, tables: impl Iterator<Item = &'t Oid>) -> Timestamp {
        if self.merged_at.is_empty() {
            return Timestamp::ZERO;
        }
        tables.filter_map(|oid| self.merged_at.get(oid).copied()).max().unwrap_or_default()
    }

    /// The statement shows provisional writes, its own or others'.
    pub(crate) fn note_hints_seen(&mut self, server: &Server) {
        let latest = server.kv.hand_off().map(|log| log.latest());
        latest.into_iter().flatten().for_each(|dot| self.note_dot(dot));
    }
}
