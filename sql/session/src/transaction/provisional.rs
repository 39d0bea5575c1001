//! Eventual sessions write provisionally to tables that allow it: acknowledged by this node and its
//! copies, in the table later.
//!
//! A transaction is wholly provisional or not at all: its first writing statement decides.

use crate::prepared::VersionedPlan;
use crate::server::Server;
use crate::server::tokens::{LOOK, PAUSE};
use crate::state::Session;
use core_domain::token::Dot;
use core_domain::{
    ConsistencyLevel, IsolationLevel, KvError, KvWrites, ReplicationMode, StatementMode, Timestamp,
    TxnOptions,
};
use executor::write::provisional::{begins_hints, takes_hints};
use sql_error::{SqlError, SqlResult};
use tokio::time::{Instant, timeout_at};

/// Whether `plan`, which writes, leaves a hint.
///
/// # Errors
/// 0A000 if the transaction has begun to write provisionally, and this cannot be so.
pub(super) fn writes_provisionally(
    session: &mut Session,
    kv: &dyn KvWrites,
    plan: &VersionedPlan,
) -> SqlResult<bool> {
    let is_taken = || *plan.takes_hints.get_or_init(|| takes_hints(&plan.planned, &plan.catalog));
    match session.txn.replication {
        Some(ReplicationMode::Provisional) if !is_taken() => {
            let name = if plan.planned.tag.0 == "MERGE" { "MERGE" } else { "this statement" };
            let what = format!("{name} in a transaction whose writes are provisional");
            Err(SqlError::unsupported(what).with_hint(
                "Only INSERT, UPDATE and DELETE in tables with conflict_resolution can be provisional, also in triggers. They cannot delete or change a key that foreign keys refer to.",
            ))
        }
        Some(ReplicationMode::Provisional)
            if session.effective.consistency != ConsistencyLevel::Eventual =>
        {
            let level = session.effective.consistency;
            let what = format!("a {level} write in a transaction whose writes are provisional");
            Err(SqlError::unsupported(what))
        }
        Some(mode) => Ok(mode == ReplicationMode::Provisional),
        None => {
            let wanted = session.effective.consistency == ConsistencyLevel::Eventual
                // It promises that nothing it read has changed, which only leaders can tell.
                && session.txn.isolation != IsolationLevel::Serializable
                && session.txn.catalog.is_none() && session.txn.temporary.is_none()
                && session.txn.locked_at.is_none()
                && !session.core.advisory.is_in_use()
                && !session.core.pending.lock().has_messages()
                && !kv.may_have_written(&core_domain::Span::all())
                && *plan.begins_hints.get_or_init(|| begins_hints(&plan.planned, &plan.catalog));
            let mode = match wanted {
                true => kv.write_provisionally(session.effective.handoff_copies),
                false => ReplicationMode::Quorum,
            };
            session.txn.replication = Some(mode);
            session.core.sequence_use.lock().is_provisional = mode == ReplicationMode::Provisional;
            Ok(mode == ReplicationMode::Provisional)
        }
    }
}

/// Waits until the tables have what the token names: others than eventual sessions see nothing else.
pub(super) async fn await_dots(session: &mut Session) -> SqlResult<()> {
    let deadline = Instant::now() + session.effective.causal_timeout.max(LOOK);
    while let Some(dot) = session.causal.dots.last().copied() {
        match timeout_at(deadline, seen_drained(&session.server, dot)).await {
            Ok(Ok(Some(snapshot))) => {
                session.causal.dots.pop();
                session.causal.dots_merged_at = session.causal.dots_merged_at.max(snapshot);
                session.causal.token_published = Timestamp::ZERO;
                session.causal.saw(&session.server, snapshot);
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
async fn seen_drained(server: &Server, dot: Dot) -> SqlResult<Option<Timestamp>> {
    // The leaders may be out of reach by now.
    if let Some(at) = server.kv.hand_off().and_then(|log| log.drained_since(dot)) {
        return Ok(Some(at));
    }
    let options = TxnOptions { read_only: true, ..TxnOptions::default() };
    let txn = server.kv.begin(options).await?;
    let snapshot = txn.begin_statement(StatementMode::Strong).await?;
    let drained = server.services.hand_off.get()?.merged_count(&*txn, dot).await?;
    Ok((drained >= dot.counter).then_some(snapshot))
}

/// That may change while one waits.
fn is_out_of_reach(error: &SqlError) -> bool {
    error.sqlstate == "58030"
}
