//! Schema changes as transactions.
//!
//! ```text
//! lock /system/catalog/version      DDL is serialised, and planned on the newest catalog (session)
//! hold the tables alone             in this process: writers use the descriptor they planned with; those of
//!                                   other nodes are fenced off
//! change.rs     plan ─▶ CatalogChange ─▶ new catalog, key writes, work to do
//! data.rs       fill indexes, copy rewritten tables, check constraints: in the same transaction
//! role.rs       roles: passwords as SCRAM verifiers
//! at commit     the new catalog becomes the process's; what was dropped is on record with it, and the store
//!               erases that when nobody reads by the old one any more
//! ```
//!
//! What is not here yet (protocol.md, rule 22): online steps outside a transaction block.

mod change;
mod data;
pub(crate) mod role;

use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::dispatch::{Produced, run_rows};
use crate::exec::outcome::RowStream;
use crate::exec::table_code::TableCode;
use crate::exec::write::{CHUNK_ROWS, Effects, Rules, Writer};
use crate::server::Server;
use crate::server::catalog_cache;
use crate::session::Session;
use crate::session::transaction::{AtCommit, Block};
use catalog::keys::{SequenceState, sequence_key};
use catalog::{Catalog, CatalogUpdate, TableDescriptor, persistence};
use core_domain::{Key, KvTransaction, LockMode, LockedValue, ReadAt, Span, WaitPolicy};
use planner::{DdlPlan, Planned, TableLockMode};
use std::sync::Arc;

/// Makes this transaction the only one that changes the catalog; answers the catalog's version.
pub(crate) async fn lock_catalog(txn: &dyn KvTransaction, wait: WaitPolicy) -> SqlResult<u64> {
    let key = persistence::version_key();
    let locked = txn.lock(std::slice::from_ref(&key), LockMode::Exclusive, wait).await?;
    match locked.first() {
        Some(LockedValue::Locked { value: Some(value), .. }) => {
            Ok(persistence::decode_version(value)?)
        }
        Some(LockedValue::Locked { value: None, .. } | LockedValue::Skipped) | None => {
            Err(SqlError::internal("the catalog has no version"))
        }
    }
}

/// Executes a plan that was made on the newest catalog, which is locked; answers the tag.
pub(crate) async fn execute(
    session: &mut Session,
    plan: &DdlPlan,
    planned: &Planned,
    ctx: &Arc<ExecContext>,
) -> SqlResult<String> {
    refuse_in_block(session, plan)?;
    let named = change::tables_of(plan, &ctx.catalog);
    for (table, mode) in &named {
        hold_table(session, *table, *mode, ctx).await?;
    }
    let owner = match ctx.role {
        0 => catalog::bootstrap::BOOTSTRAP_ROLE,
        role => role,
    };
    let mut change = ctx.catalog.change(ctx.database, owner, &ctx.schemas);
    let more = change::apply(plan, &mut change, ctx)?;
    let update = change.finish();
    let changed = update.catalog.clone();
    // By CASCADE it may reach further than it says.
    let is_named = |oid| named.iter().any(|(table, _)| *table == oid);
    let stays = |old: &Arc<TableDescriptor>| {
        changed.table(old.oid).is_some_and(|new| Arc::ptr_eq(old, new))
    };
    for old in ctx.catalog.tables().filter(|old| !is_named(old.oid) && !stays(old)) {
        hold_table(session, old.oid, TableLockMode::AccessExclusive, ctx).await?;
    }
    let is_new = |new: &&Arc<TableDescriptor>| {
        ctx.catalog.table(new.oid).is_none_or(|old| !Arc::ptr_eq(old, new))
    };
    changed.tables().filter(is_new).try_for_each(|table| check_texts(table, &changed))?;
    let work = carry_out(session, update, &more, ctx).await?;
    ctx.warn_of_ignored(planned);
    session.txn.at_commit.append(work);
    session.txn.catalog = Some(changed.clone());
    match plan {
        DdlPlan::CreateTableAs { query, with_data, .. } => {
            let Some(table) = more.created_table else { return Ok(planned.tag.render(0)) };
            let rows = match with_data {
                true => fill_table(table, query, &changed, ctx).await?,
                false => 0,
            };
            Ok(format!("SELECT {rows}"))
        }
        DdlPlan::CreateSchema { name, elements, .. } => {
            for element in elements {
                Box::pin(session.execute_in_schema(element, name)).await?;
            }
            Ok(planned.tag.0.to_owned())
        }
        _ => Ok(planned.tag.0.to_owned()),
    }
}

/// A change must not leave behind expressions, kept as text, that nobody can read any more: the table could not be used.
fn check_texts(table: &Arc<TableDescriptor>, catalog: &Catalog) -> SqlResult<()> {
    TableCode::new(table, catalog)?.parts(catalog).map(drop)
}

/// From others of this process by a lock, from those of other nodes by a fence.
async fn hold_table(
    session: &mut Session,
    table: u32,
    mode: TableLockMode,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let server = ctx.server.clone();
    // A fence refuses those, too, who only hold rows, as children do their parents: here they can be waited for.
    let is_fenced = mode.keeps_writers_out() && !ctx.txn.is_alone().await?;
    let mode = if is_fenced { mode.max(TableLockMode::Exclusive) } else { mode };
    let guards = session.txn.guards(&server, ctx.txn.id().0);
    guards.hold(table, mode, &ctx.session, ctx.limits).await?;
    if !is_fenced {
        return Ok(());
    }
    let Some(table) = ctx.catalog.table(table) else { return Ok(()) };
    let rows = Span::prefix(Key::table_prefix(table.id));
    Ok(ctx.txn.fence(&rows, &persistence::version_key()).await?)
}

fn refuse_in_block(session: &Session, plan: &DdlPlan) -> SqlResult<()> {
    let what = match plan {
        DdlPlan::CreateDatabase { .. } => "CREATE DATABASE",
        DdlPlan::DropDatabase { .. } => "DROP DATABASE",
        DdlPlan::CreateIndex { concurrently: true, .. } => "CREATE INDEX CONCURRENTLY",
        _ => return Ok(()),
    };
    if session.txn.block == Block::None {
        return Ok(());
    }
    Err(SqlError::new("25001", format!("{what} cannot run inside a transaction block")))
}

/// Writes the new descriptors and does the work on data.
async fn carry_out(
    session: &mut Session,
    update: CatalogUpdate,
    more: &change::More,
    ctx: &Arc<ExecContext>,
) -> SqlResult<AtCommit> {
    for notice in &update.notices {
        let mut told = match notice.sqlstate {
            "00000" => SqlError::notice(&notice.message),
            state => SqlError::warning(state, &notice.message),
        };
        told.severity = crate::error::Severity::Notice;
        told.detail.clone_from(&notice.detail);
        ctx.notice(told);
    }
    for (key, value) in update.writes {
        match value {
            Some(value) => ctx.txn.put(key, value)?,
            None => ctx.txn.delete(key)?,
        }
    }
    update.dropped_spans.iter().try_for_each(|span| ctx.txn.drop_span(span))?;
    let old = ctx.catalog.clone();
    let new = update.catalog.clone();
    // Everything below sees the new catalog.
    let ctx = Arc::new(ctx.with_catalog(new.clone(), &update.new_sequences));
    for oid in &update.new_sequences {
        if let Some(sequence) = new.sequence(*oid) {
            let state = SequenceState::initial(sequence);
            ctx.txn.put(sequence_key(*oid), state.encode())?;
        }
    }
    let mut changed_sequences = [&more.altered_sequences[..], &update.new_sequences].concat();
    for oid in &update.restarted_sequences {
        let Some(sequence) = new.sequence(*oid) else { continue };
        write_sequence(&ctx, *oid, Some(SequenceState::initial(sequence))).await?;
        changed_sequences.push(*oid);
    }
    for (oid, state) in &more.sequence_values {
        write_sequence(&ctx, *oid, Some(*state)).await?;
        changed_sequences.push(*oid);
    }
    for oid in &update.dropped_sequences {
        write_sequence(&ctx, *oid, None).await?;
        changed_sequences.push(*oid);
    }
    for rewrite in &update.rewrites {
        data::rewrite(rewrite, &old, &more.conversions, &ctx).await?;
    }
    for (table, index) in &update.new_indexes {
        data::fill_index(*table, *index, &ctx).await?;
    }
    for validation in &update.validations {
        data::validate(validation, &ctx).await?;
    }
    let _ = session;
    Ok(AtCommit { new_groups: update.new_groups, changed_sequences })
}

/// Sets or removes a sequence's stored value, after whoever takes a block from it just now.
async fn write_sequence(
    ctx: &ExecContext,
    oid: u32,
    state: Option<SequenceState>,
) -> SqlResult<()> {
    let key = sequence_key(oid);
    ctx.txn.lock(std::slice::from_ref(&key), LockMode::Exclusive, ctx.wait()).await?;
    match state {
        Some(state) => ctx.txn.put(key, state.encode())?,
        None => ctx.txn.delete(key)?,
    }
    Ok(())
}

/// CREATE TABLE AS: the query's rows into the new table.
async fn fill_table(
    table: u32,
    query: &Planned,
    catalog: &Arc<catalog::Catalog>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<u64> {
    let mut rows = match run_rows(&query.plan, query.tag, ctx).await? {
        Produced::Stream(stream) => stream,
        Produced::Written(written) => RowStream::ready(written.rows).keeping(written.kept),
    };
    let ctx = Arc::new(ctx.with_catalog(catalog.clone(), &[]));
    let code = code_of(table, &ctx)?;
    let writer = Writer::new(&ctx, code);
    let rules = Rules { checks: &[], generated: &[] };
    let mut effects = Effects::default();
    let mut count = 0;
    while let Some(chunk) = rows.next(CHUNK_ROWS).await? {
        ctx.check_cancel()?;
        count += writer.insert(chunk, &rules, &mut effects).await?.len() as u64;
    }
    Ok(count)
}

fn code_of(table: u32, ctx: &ExecContext) -> SqlResult<Arc<TableCode>> {
    let table = ctx.catalog.table(table).ok_or_else(|| {
        SqlError::internal(format!("table {table} is not in its own new catalog"))
    })?;
    ctx.server.codes.get(table, &ctx.catalog)
}

/// Gives committed table groups ranges of their own. One that gets none shares its neighbour's.
pub(crate) async fn split_off(server: Arc<Server>, groups: Vec<u32>) {
    for group in groups {
        if let Err(error) = server.kv.split_at(&Key::group_start(group)).await {
            tracing::warn!(%error, group, "a table group has no range of its own yet");
        }
    }
}

/// The newest catalog, once its lock is held.
pub(crate) async fn newest(
    session: &Session,
    txn: &dyn KvTransaction,
    version: u64,
) -> SqlResult<Arc<catalog::Catalog>> {
    if let Some(changed) = &session.txn.catalog {
        return Ok(changed.clone());
    }
    let known = session.server.catalog.current().await?;
    if known.version() == version {
        return Ok(known);
    }
    // First: another change may come as soon as it is loaded, should the lock have been lost.
    let now = session.server.kv.now().await?;
    let loaded = catalog_cache::load(txn, ReadAt::Latest).await?;
    let loaded = loaded.ok_or_else(|| SqlError::internal("the catalog is gone"))?;
    let loaded = Arc::new(loaded);
    session.server.catalog.install(loaded.clone(), now);
    Ok(loaded)
}
