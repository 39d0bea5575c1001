//! Schema changes as transactions.
//!
//! ```text
//! locks.rs      the table locks of a change; the session takes them, and its key locks (sql/session/src/ddl/schema_locks.rs)
//! change.rs     plan ─▶ CatalogChange ─▶ new catalog, work to do
//! index_build.rs  fills new indexes; vector_build.rs builds the trees of vector indexes
//! rewrite.rs    copies rewritten tables; pages.rs reads them ahead
//! sorter.rs     sorts the keys of both, with spill files; loader.rs writes them
//! data.rs       check constraints: in the same transaction
//! converted.rs  copy restored tables whose values name objects by OID
//! template.rs   copies the contents of a template database
//! programs.rs   routines, triggers and policies
//! events.rs     what event triggers learn of a change
//! search_users.rs  the indexes that a changed text search object makes stale
//! role.rs       roles: passwords as SCRAM verifiers
//! at commit     the changed records are written; what was dropped is on record with it, and the store
//!               erases that when nobody reads by the old one any more
//! ```
//!
//! Of CREATE and DROP INDEX CONCURRENTLY, only the first step is here. A job does the rest (`online_index`).

mod change;
mod converted;
mod data;
pub mod events;
mod expiry;
mod index_build;
mod index_check;
mod loader;
mod locks;
mod pages;
mod programs;
mod rewrite;
pub mod role;
mod search_users;
mod sorter;
mod template;
mod vector_build;

pub use converted::convert_rows;
pub use data::validate;
pub use locks::{sources_of, tables_of, tables_reached};
pub use search_users::stale_indexes;

use crate::dispatch::{Produced, run_rows};
use crate::execution::ExecContext;
use crate::sequence::ordered;
use crate::sequence::resets::{LockedSequence, Reset};
use crate::stream::RowStream;
use crate::table_code::{IndexCode, TableCode};
use crate::write::{CHUNK_ROWS, Effects, Rules, Writer};
use catalog::keys::{SequenceState, sequence_key};
use catalog::temporary::{TemporaryIds, is_temporary};
use catalog::{Catalog, IndexState, ObjectKey, TableDescriptor, difference};
use core_domain::{AuditKind, Feature, Timestamp};
use plan::DdlPlan;
use schema_changes::private::SchemaLocks;
use schema_changes::table::index_state;
use schema_changes::{CatalogChange, CatalogUpdate, Validation, respell, temporary};
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::locks::TableLockMode;

/// What remains to be done once the transaction has committed.
#[derive(Clone, Default)]
pub struct AtCommit {
    /// Table groups that want a range of their own.
    pub new_groups: Vec<u32>,
    /// Sequences whose cached blocks are void.
    pub changed_sequences: Vec<u32>,
    /// Events to publish, with their descriptions.
    pub audit: Vec<(AuditKind, String)>,
}

impl AtCommit {
    pub fn append(&mut self, mut other: AtCommit) {
        self.new_groups.append(&mut other.new_groups);
        self.changed_sequences.append(&mut other.changed_sequences);
    }
}

/// A schema change that is worked out, and not yet written.
pub struct SchemaChange {
    update: CatalogUpdate,
    more: change::More,
    job_index: Option<u32>,
    copies_at: Option<Timestamp>,
}

impl SchemaChange {
    /// New objects are numbered from `first_oid` on. A local plan that creates something needs `ids` instead.
    pub fn new(
        plan: &DdlPlan,
        ids: Option<Arc<TemporaryIds>>,
        first_oid: u32,
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let mut change = begin(first_oid, ctx);
        if plan.is_local() {
            change.keep_in_session(ids);
        }
        let more = change::apply(plan, &mut change, ctx)?;
        expiry::refuse_dropped_columns(plan, &ctx.catalog, change.catalog())?;
        // ALTER TYPE has done this step by step.
        if plan.template().is_none() && !matches!(plan, DdlPlan::AlterType { .. }) {
            respell(&mut change, &ctx.catalog, ctx.database, plan.affects_definitions())?;
        }
        change.link_types()?;
        temporary::check_persistence(&change)?;
        schema_changes::type_usage::check_new_uses(
            &ctx.catalog,
            change.catalog(),
            ctx.host.rights(),
        )?;
        let update = change.finish().uncommitted(&ctx.catalog);
        expiry::check_changed(&ctx.catalog, &update.catalog)?;
        schema_changes::table::typed::check_changed(&ctx.catalog, &update.catalog)?;
        Ok(Self { update, more, job_index: None, copies_at: None })
    }

    /// The first step of a concurrent `plan`.
    ///
    /// # Errors
    /// Those of the plain statement; 55006 if the index is already being built or dropped.
    pub fn first_step(plan: &DdlPlan, first_oid: u32, ctx: &ExecContext) -> SqlResult<Self> {
        let mut change = begin(first_oid, ctx);
        let more = change::apply(plan, &mut change, ctx)?;
        let mut step = more.created_index.map(|index| (index, IndexState::DeleteOnly));
        if let DdlPlan::Drop { objects, .. } = plan
            && let Some((_, index)) = objects.first().and_then(|oid| ctx.catalog.index(*oid))
        {
            if !index.is_valid() {
                return Err(in_progress(
                    format!("cannot drop index \"{}\" concurrently", index.name),
                    &index.name,
                ));
            }
            // Dropping it has only shown that nothing depends on it.
            (change, step) = (begin(first_oid, ctx), Some((index.oid, IndexState::WriteOnly)));
        }
        if let Some((index, state)) = step {
            index_state::set_index_state(&mut change, index, state)?;
        }
        change.link_types()?;
        temporary::check_persistence(&change)?;
        schema_changes::type_usage::check_new_uses(
            &ctx.catalog,
            change.catalog(),
            ctx.host.rights(),
        )?;
        let update = change.finish().uncommitted(&ctx.catalog);
        Ok(Self { update, more, job_index: step.map(|(index, _)| index), copies_at: None })
    }

    /// The key locks that `plan` would need with CASCADE. `before` is its catalog without temporary objects.
    pub fn locks_of_cascade(
        plan: &DdlPlan,
        before: &Catalog,
        first_oid: u32,
        ctx: &ExecContext,
    ) -> SqlResult<SchemaLocks> {
        let mut change = begin(first_oid, ctx);
        change.always_cascade();
        change::apply(plan, &mut change, ctx)?;
        Ok(SchemaLocks::of_change(before, &change.finish().catalog.without_temporary(), first_oid))
    }

    /// The index that a job goes on with after a first step. `None` also if IF EXISTS or IF NOT EXISTS has skipped it.
    pub fn job_index(&self) -> Option<u32> {
        self.job_index
    }

    /// The catalog after the change.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.update.catalog
    }

    /// The tables that get a new index.
    pub fn indexed_tables(&self) -> Vec<u32> {
        self.update.new_indexes.iter().map(|(table, _)| *table).collect()
    }

    pub fn created_table(&self) -> Option<u32> {
        self.more.created_table
    }

    pub fn created_routine(&self) -> Option<u32> {
        self.more.created_routine
    }

    /// The table locks that it needs besides those of the `named` tables.
    pub fn tables_reached(
        &self,
        named: &[(u32, TableLockMode)],
        before: &Catalog,
    ) -> Vec<(u32, TableLockMode)> {
        locks::tables_reached(named, before, &self.update)
    }

    /// The key locks that it needs. `before` is its catalog without temporary objects.
    pub fn key_locks(&self, before: &Catalog, first_oid: u32) -> SchemaLocks {
        let mut locks =
            SchemaLocks::of_change(before, &self.catalog().without_temporary(), first_oid);
        let sequences = self.more.altered_sequences.iter().chain(&self.update.restarted_sequences);
        for sequence in sequences.filter(|oid| before.sequence(**oid).is_some()) {
            locks.add_change_of(ObjectKey::Sequence(*sequence));
        }
        locks
    }

    pub fn updated_rows(&self) -> usize {
        self.more.updated_rows
    }

    /// A template is to be copied as of `at`, when its tables were as the change found them.
    pub fn copy_as_of(&mut self, at: Timestamp) {
        self.copies_at = Some(at);
    }

    /// The caller holds every table that changes.
    pub async fn carry_out(mut self, ctx: &Arc<ExecContext>) -> SqlResult<AtCommit> {
        let changed = self.catalog();
        let shared = changed.without_temporary();
        for table in difference::changed_tables(&ctx.catalog, changed).filter_map(|(_, new)| new) {
            // The job's progress refers to the rows where they are.
            if let Some(index) = table.invalid_index()
                && ctx.catalog.table(table.oid).is_some_and(|old| old.id != table.id)
            {
                return Err(in_progress(
                    format!("cannot truncate or rewrite table \"{}\"", table.name),
                    &index.name,
                ));
            }
            check_texts(table, if is_temporary(table.oid) { changed } else { &shared })?;
            if let Some(old) = ctx.catalog.table(table.oid).and_then(|old| ctx.code(old).ok()) {
                check_immutable(&old, &TableCode::new(table, changed)?)?;
            }
        }
        if let Some((copy, at)) = self.more.copy.take().zip(self.copies_at) {
            let ctx = Arc::new(ctx.with_catalog(self.catalog().clone(), &[]));
            Box::pin(template::copy_contents(copy, at, &ctx)).await?;
        }
        if let Some(change) = &self.more.large_objects {
            Box::pin(change.carry_out(ctx)).await?;
        }
        carry_out(self.update, &self.more, ctx).await
    }
}

fn begin(first_oid: u32, ctx: &ExecContext) -> CatalogChange {
    let (catalog, owner) = (ctx.catalog.numbering_from(first_oid), change::owner_of(ctx));
    let mut change = CatalogChange::new(&catalog, ctx.database, owner, &ctx.schemas);
    change.find_calls_with(binder::objects_used);
    change.follow_version(ctx.types.version);
    if !ctx.host.has_feature(Feature::LateSql) {
        change.suit_older_nodes();
    }
    change
}

fn in_progress(message: String, index: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_IN_USE, message)
        .with_detail(format!("Index \"{index}\" is being built or dropped."))
        .with_hint(
            "Wait for its job in shanghai.jobs, or end it with CANCEL JOB or a plain DROP INDEX.",
        )
}

/// Prints the definitions anew that would no longer mean what they meant in `before`.
///
/// # Errors
/// 0A000 if one no longer binds. The others are renewed all the same.
pub fn respell(
    change: &mut CatalogChange,
    before: &Catalog,
    database: u32,
    renames: bool,
) -> SqlResult<()> {
    respell::respell_definitions(
        change,
        before,
        renames,
        |definition, after| binder::respell_definition(before, after, database, definition),
        |definition, after| binder::check_definition(after, database, definition).is_ok(),
    )
}

/// # Errors
/// 42P17 if a column's new type makes an indexed expression or predicate depend on the session.
fn check_immutable(old: &TableCode, new: &TableCode) -> SqlResult<()> {
    let is_immutable = |index: &IndexCode| {
        index.predicate.iter().chain(&index.expressions).all(expr::Expr::counts_as_immutable)
    };
    let was_immutable = |oid| {
        old.indexes.iter().chain(&old.inverted).any(|own| own.index.oid == oid && is_immutable(own))
    };
    match new
        .indexes
        .iter()
        .chain(&new.inverted)
        .any(|own| !is_immutable(own) && was_immutable(own.index.oid))
    {
        true => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "functions in index expression must be marked IMMUTABLE",
        )),
        false => Ok(()),
    }
}

/// A change must not leave behind expressions, kept as text, that nobody can read any more: the table could not be used.
pub fn check_texts(table: &Arc<TableDescriptor>, catalog: &Catalog) -> SqlResult<()> {
    let code = TableCode::new(table, catalog)?;
    // The transactions that maintain such an index have no session.
    if let Some(own) = code.inverted.iter().find(|own| own.vector.is_some() && own.calls_routine())
    {
        let error = SqlError::unsupported(format!(
            "calling a routine in vector index \"{}\"",
            own.index.name
        ));
        return Err(error.with_hint("Index a stored generated column instead."));
    }
    code.parts(catalog).map(drop)
}

/// Does the work on data.
async fn carry_out(
    update: CatalogUpdate,
    more: &change::More,
    ctx: &Arc<ExecContext>,
) -> SqlResult<AtCommit> {
    more.warnings.iter().for_each(|warning| ctx.notice(warning.clone()));
    for notice in &update.notices {
        let mut told = SqlError::warning(notice.sqlstate, &notice.message);
        if !notice.sqlstate.starts_with("01") {
            told.severity = Severity::Notice;
        }
        told.detail.clone_from(&notice.detail);
        ctx.notice(told);
    }
    update.dropped_spans.iter().try_for_each(|span| ctx.txn.drop_span(span))?;
    let old = ctx.catalog.clone();
    let new = update.catalog.clone();
    // Everything below sees the new catalog.
    let mut changed_sequences = [&more.altered_sequences[..], &update.new_sequences].concat();
    let ctx = Arc::new(ctx.with_catalog(new.clone(), &changed_sequences));
    for oid in &update.new_sequences {
        if let Some(sequence) = new.sequence(*oid) {
            let state = SequenceState::initial(sequence);
            ctx.txn.put(sequence.key(), state.encode())?;
        }
    }
    let kv = &*ctx.host.shared().kv;
    for sequence in more.altered_sequences.iter().filter_map(|oid| old.sequence(*oid)) {
        // A restart voids the counter's values when it commits, and so leaves no gap if it does not.
        let restarts = more.sequence_values.iter().any(|(oid, _)| *oid == sequence.oid);
        if ordered::can_order(kv, sequence) && !restarts {
            let locked = LockedSequence::lock(&*ctx.txn, sequence.oid, sequence.key(), ctx.wait());
            ordered::close(kv, sequence, locked.await?).await?;
        }
    }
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
        rewrite::rewrite(rewrite, &old, &more.conversions, &ctx).await?;
    }
    for (table, index) in &update.new_indexes {
        index_build::fill_index(*table, *index, &ctx.maintaining(*table)).await?;
    }
    for validation in &update.validations {
        let as_owner = match *validation {
            // The rewrite has checked it.
            Validation::NotNull { table, .. }
                if update.rewrites.iter().any(|rewrite| rewrite.table == table) =>
            {
                continue;
            }
            Validation::Domain { domain, .. } => {
                let domain = new.defined_type(domain);
                ctx.maintaining_for(domain.map(|own| own.owner), domain.map(|own| own.schema))
            }
            Validation::Constraint { table, .. }
            | Validation::Partition { table, .. }
            | Validation::Index { table, .. }
            | Validation::NotNull { table, .. } => ctx.maintaining(table),
        };
        data::validate(validation, &as_owner).await?;
    }
    Ok(AtCommit { new_groups: update.new_groups, changed_sequences, audit: Vec::new() })
}

/// Sets or removes a sequence's stored value, after whoever takes a block from it just now.
async fn write_sequence(
    ctx: &ExecContext,
    oid: u32,
    state: Option<SequenceState>,
) -> SqlResult<()> {
    let key =
        ctx.catalog.sequence(oid).map_or_else(|| sequence_key(oid), |sequence| sequence.key());
    let locked = LockedSequence::lock(&*ctx.txn, oid, key, ctx.wait()).await?;
    match state {
        Some(state) => locked.reset(state, Reset::Restart)?,
        None => locked.remove()?,
    }
    Ok(())
}

/// CREATE TABLE AS: the query's rows into the new table.
pub async fn fill_table(
    table: u32,
    query: &plan::Plan,
    catalog: &Arc<catalog::Catalog>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<u64> {
    let mut rows = match run_rows(query, plan::Tag("SELECT"), ctx).await? {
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
    ctx.code(table)
}
