//! Eventual sessions write provisionally to tables that allow it: acknowledged by this node and its
//! copies, in the table later.
//!
//! A transaction is wholly provisional or not at all: its first writing statement decides.

use super::Session;
use crate::handoff::Progress;
use crate::session::prepared::VersionedPlan;
use catalog::Catalog;
use core_domain::token::Dot;
use core_domain::{
    ConsistencyLevel, IsolationLevel, KvError, KvWrites, LeftHint, ReadAt, ReplicationMode,
    StatementMode, TableId, Timestamp, TxnOptions,
};
use executor::write::provisional::takes_hints;
use sql_base::{SqlError, SqlResult};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Between two looks at whether provisional writes are in their tables.
const PAUSE: Duration = Duration::from_millis(20);

/// So long one look may take, whatever `causal_timeout` is.
const LOOK: Duration = Duration::from_millis(100);

impl Session {
    /// Whether `plan`, which writes, leaves a hint.
    ///
    /// # Errors
    /// 0A000 if the transaction has begun to write provisionally, and this cannot be so.
    pub(super) fn writes_provisionally(
        &mut self,
        kv: &dyn KvWrites,
        plan: &VersionedPlan,
    ) -> SqlResult<bool> {
        match self.txn.replication {
            Some(ReplicationMode::Provisional) if !takes_hints(&plan.planned, &plan.catalog)? => {
                let name = if plan.planned.tag.0 == "MERGE" { "MERGE" } else { "this statement" };
                let what = format!("{name} in a transaction whose writes are provisional");
                Err(SqlError::unsupported(what).with_hint(
                    "Only INSERT, UPDATE and DELETE in tables with conflict_resolution can be provisional, and only INSERT where foreign keys refer to the table.",
                ))
            }
            Some(ReplicationMode::Provisional)
                if self.effective.consistency != ConsistencyLevel::Eventual =>
            {
                let level = self.effective.consistency;
                let what = format!("a {level} write in a transaction whose writes are provisional");
                Err(SqlError::unsupported(what))
            }
            Some(mode) => Ok(mode == ReplicationMode::Provisional),
            None => {
                let wanted = self.effective.consistency == ConsistencyLevel::Eventual
                    // It promises that nothing it read has changed, which only leaders can tell.
                    && self.txn.isolation != IsolationLevel::Serializable
                    && self.txn.catalog.is_none() && self.txn.temporary.is_none()
                    && self.txn.locked_at.is_none()
                    && !self.core.advisory.is_in_use()
                    && !self.core.pending.lock().has_messages()
                    && !kv.may_have_written(&core_domain::Span::all())
                    && takes_hints(&plan.planned, &plan.catalog)?;
                let mode = match wanted {
                    true => kv.write_provisionally(self.effective.handoff_copies),
                    false => ReplicationMode::Quorum,
                };
                self.txn.replication = Some(mode);
                self.core.sequence_use.lock().is_provisional = mode == ReplicationMode::Provisional;
                Ok(mode == ReplicationMode::Provisional)
            }
        }
    }

    /// Provisional writes were acknowledged.
    pub(super) fn note_hint(&mut self, left: LeftHint) {
        let LeftHint { dot, nodes } = left;
        let text =
            format!("the writes are provisional ({dot}), kept on {nodes} of the cluster's nodes");
        self.core.notice(SqlError::notice(text).with_detail(
            "They are merged into their tables once the ranges have leaders. Conflicts appear in shanghai.conflicts.",
        ));
        self.note_dot(dot);
    }

    /// The statement shows provisional writes, its own or others'.
    pub(super) fn note_hints_seen(&mut self) {
        let latest = self.server.kv.hand_off().map(|log| log.latest());
        latest.into_iter().flatten().for_each(|dot| self.note_dot(dot));
    }

    /// Of a node's life the latest stands for all before.
    pub(super) fn note_dot(&mut self, dot: Dot) {
        let origin = |dot: &Dot| (dot.node, dot.incarnation);
        match self.dots.binary_search_by_key(&origin(&dot), origin) {
            Ok(at) if self.dots[at].counter >= dot.counter => return,
            Ok(at) => self.dots[at] = dot,
            Err(at) => self.dots.insert(at, dot),
        }
        self.token_published = Timestamp::ZERO;
    }

    /// Waits until the tables have what the token names: others than eventual sessions see nothing else.
    pub(super) async fn await_dots(&mut self) -> SqlResult<()> {
        let deadline = Instant::now() + self.effective.causal_timeout.max(LOOK);
        while let Some(dot) = self.dots.last().copied() {
            match timeout_at(deadline, self.seen_drained(dot)).await {
                Ok(Ok(Some(snapshot))) => {
                    self.dots.pop();
                    self.token_published = Timestamp::ZERO;
                    self.saw(snapshot);
                }
                Ok(Err(error)) if !is_out_of_reach(&error) => return Err(error),
                Ok(Ok(None) | Err(_)) if Instant::now() < deadline => {
                    tokio::time::sleep(PAUSE).await;
                }
                Ok(Ok(None) | Err(_)) | Err(_) => {
                    let text = format!(
                        "provisional writes that this session has seen ({dot}) are not merged yet"
                    );
                    return Err(KvError::Behind(text).into());
                }
            }
        }
        Ok(())
    }

    /// A snapshot in which `dot` has come into its tables, if it has by now.
    async fn seen_drained(&self, dot: Dot) -> SqlResult<Option<Timestamp>> {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let txn = self.server.kv.begin(options).await?;
        let snapshot = txn.begin_statement(StatementMode::Strong).await?;
        let stored = txn.get(&Progress::key(dot), ReadAt::Snapshot).await?;
        let drained = Progress::decode(stored.as_deref())?.counter;
        Ok((drained >= dot.counter).then_some(snapshot))
    }
}

impl crate::server::Server {
    /// The oracle's time, by which a token is checked; in a cut-off minority as soon as that is over.
    pub(super) async fn await_oracle(&self, timeout: Duration) -> SqlResult<Timestamp> {
        let deadline = Instant::now() + timeout.max(LOOK);
        loop {
            match timeout_at(deadline, self.kv.now()).await {
                Ok(Err(KvError::Unavailable { .. })) if Instant::now() < deadline => {
                    tokio::time::sleep(PAUSE).await;
                }
                Ok(now) => return Ok(now?),
                Err(_) => {
                    let text = "the causal token is newer than this node's data".to_owned();
                    return Err(KvError::Behind(text).into());
                }
            }
        }
    }
}

/// That may change while one waits.
fn is_out_of_reach(error: &SqlError) -> bool {
    error.sqlstate == "58030"
}

/// Says which table's provisional changes are too many.
pub(super) fn name_full_table(error: &mut SqlError, id: TableId, catalog: &Catalog) {
    if let Some(table) = catalog.table_by_storage(id) {
        error.detail = Some(format!("They are in table \"{}\".", table.name));
        error.schema = catalog.schema_name(table.schema).map(str::to_owned);
        error.table = Some(table.name.clone());
    }
}
