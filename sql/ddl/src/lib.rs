//! Schema changes as transactions.
//!
//! ```text
//! explain.rs       what a change would scan and rewrite
//! events.rs        what event triggers learn of a change
//! locks.rs         the table locks of a change; the session takes them, and its key locks (sql/session/src/ddl/schema_locks.rs)
//! undo/            keeps what DROP and TRUNCATE remove, and finds it again
//! former_storage.rs  records the storage that pending provisional writes name
//! online/          follows the writers of an online change
//! steps.rs         the work on rows, as a list; work.rs runs it
//! staging.rs       commits the work of a job in batches, with checkpoints
//! sequences.rs     the work on sequences
//! change.rs        plan ─▶ CatalogChange ─▶ new catalog, work to do
//! template.rs      copies the contents of a template database, and what is brought back
//! converted.rs     copies restored tables whose values name objects by OID
//! rewrite.rs       copies rewritten tables
//! index_build.rs   fills new indexes; index_check.rs compares one with its table
//! row_test.rs      tests rows against new constraints
//! sorter.rs        sorts keys, with spill files; loader.rs writes them
//! definitions.rs   checks and renews stored SQL text
//! programs.rs      routines, triggers and policies
//! search_users.rs  the indexes that a changed text search object makes stale
//! role.rs          roles: passwords as SCRAM verifiers
//! ```
//!
//! At COMMIT the changed records are written, with the spans that were dropped. The store erases those once no snapshot needs them.
//!
//! Invariants: this crate knows no session, takes no table lock, and begins or commits no transaction but the batches of a job.

mod change;
mod converted;
mod definitions;
pub mod events;
mod expiry;
mod explain;
mod former_storage;
mod index_build;
mod index_check;
mod loader;
mod locks;
mod online;
mod programs;
mod rewrite;
pub mod role;
mod row_test;
mod search_users;
mod sequences;
mod sorter;
mod staging;
mod steps;
mod template;
pub mod undo;
mod work;

pub use converted::convert_rows;
pub use definitions::{check_texts, digest, respell};
pub use locks::{sources_of, tables_of, tables_reached};
pub use online::Backlog;
pub use search_users::stale_indexes;
pub use staging::{CheckpointStore, Staging};
pub use steps::validate;

use catalog::keys::SequenceState;
use catalog::temporary::{TemporaryIds, is_temporary};
use catalog::{Catalog, ConstraintKind, ObjectKey, difference};
use core_domain::{AuditKind, Feature, Key, Span, Timestamp, Value};
use definitions::check_immutable;
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use plan::DdlPlan;
use schema_changes::checkpoint::IndexIds;
use schema_changes::private::SchemaLocks;
use schema_changes::{CatalogChange, CatalogUpdate, Validation, temporary};
use sequences::SequenceWork;
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use syntax::locks::TableLockMode;
use undo::{Loss, Past};
use work::Steps;

/// What an index entry takes on disk at least.
const ENTRY_BYTES_MIN: u64 = 8;

/// What remains to be done once the transaction has committed.
#[derive(Clone, Default)]
pub struct AtCommit {
    /// Table groups that want a range of their own.
    pub new_groups: Vec<u32>,
    /// Sequences whose cached blocks are void.
    pub changed_sequences: Vec<u32>,
    /// Events to publish, with their descriptions.
    pub audit: Vec<(AuditKind, String)>,
    /// The commit itself stores these.
    pub losses: Vec<Loss>,
    /// It also writes these records of storage that takes no more provisional writes, or begins or ceases to keep marks.
    pub former_storage: Vec<(Key, Option<Value>)>,
    /// The new catalog names the storage that the session's job has staged.
    pub keeps_staged: bool,
}

impl AtCommit {
    pub fn append(&mut self, mut other: AtCommit) {
        self.losses.append(&mut other.losses);
        self.former_storage.append(&mut other.former_storage);
        self.keeps_staged |= other.keeps_staged;
        self.new_groups.append(&mut other.new_groups);
        self.changed_sequences.append(&mut other.changed_sequences);
    }
}

/// A schema change that is worked out, and not yet written.
pub struct SchemaChange {
    update: CatalogUpdate,
    more: change::More,
    copies_at: Option<Timestamp>,
    past: Option<Arc<Past>>,
    loss: Option<Loss>,
    first_oid: u32,
    staging: Option<Staging>,
}

impl SchemaChange {
    /// New objects are numbered from `first_oid` on, and new indexes get the `reserved` ids first. A local plan that creates something needs `ids` instead. A plan that
    /// brings something back needs the `past`.
    pub fn new(
        plan: &DdlPlan,
        (ids, past): (Option<Arc<TemporaryIds>>, Option<Arc<Past>>),
        (first_oid, reserved): (u32, &IndexIds),
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let mut change = begin(first_oid, ctx);
        reserved.lend_to(&mut change);
        if plan.is_local() {
            change.keep_in_session(ids);
        }
        let more = change::apply(plan, past.as_deref(), &mut change, ctx)?;
        expiry::refuse_dropped_columns(plan, &ctx.catalog, change.catalog())?;
        // ALTER TYPE has done this step by step.
        if more.copy.is_none() && !matches!(plan, DdlPlan::AlterType { .. }) {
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
        Ok(Self { update, more, copies_at: None, past, loss: None, first_oid, staging: None })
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
        change::apply(plan, None, &mut change, ctx)?;
        Ok(SchemaLocks::of_change(before, &change.finish().catalog.without_temporary(), first_oid))
    }

    /// Whether it reads or writes rows.
    pub fn has_work(&self) -> bool {
        let CatalogUpdate { rewrites, new_indexes, validations, .. } = &self.update;
        !(rewrites.is_empty() && new_indexes.is_empty() && validations.is_empty())
    }

    /// Whether `plan` locks sequences at once: it gives them new values, or drops them and keeps their values for UNDROP.
    pub fn locks_sequences(&self, plan: &DdlPlan) -> bool {
        !self.update.restarted_sequences.is_empty()
            || !self.more.sequence_values.is_empty()
            || !self.update.dropped_sequences.is_empty()
                && !matches!(plan, DdlPlan::AlterTable { .. })
    }

    /// Whether a [`Backlog`] can follow its work.
    pub fn can_be_online(&self) -> bool {
        let can_follow = |validation: &Validation| match *validation {
            Validation::Index { .. } => false,
            Validation::Constraint { table, constraint } => {
                let own = self.catalog().table(table).and_then(|own| own.constraint(constraint));
                !matches!(own.map(|own| &own.kind), Some(ConstraintKind::ForeignKey(key)) if key.has_period)
            }
            Validation::NotNull { .. }
            | Validation::Domain { .. }
            | Validation::Partition { .. } => true,
        };
        self.update.validations.iter().all(can_follow)
    }

    /// Where it reads in order to write, each with a limit. On every node it writes at least as much as that span takes there,
    /// up to the limit.
    pub fn disk_needs(&self, ctx: &ExecContext) -> Vec<(Span, u64)> {
        let copies = self.update.rewrites.iter();
        let copies = copies.map(|own| (Span::prefix(Key::table_prefix(own.from)), u64::MAX));
        let indexed = self.update.new_indexes.iter().filter_map(|(oid, id)| {
            let table = self.catalog().table(*oid)?;
            table.indexes.iter().find(|own| own.id == *id && own.predicate.is_none())?;
            let bytes = steps::estimated_rows(table, ctx) * ENTRY_BYTES_MIN;
            Some((Span::prefix(Key::table_prefix(table.id)), bytes))
        });
        copies.chain(indexed).collect()
    }

    /// The catalog after the change.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.update.catalog
    }

    /// The tables that get a new index.
    pub fn indexed_tables(&self) -> Vec<u32> {
        self.update.new_indexes.iter().map(|(table, _)| *table).collect()
    }

    /// How many new indexes each table gets that keeps its storage.
    pub fn new_index_counts(&self) -> BTreeMap<u32, u32> {
        let mut counts = BTreeMap::new();
        for (table, _) in self.update.new_indexes.iter().filter(|(own, _)| *own < self.first_oid) {
            *counts.entry(*table).or_default() += 1;
        }
        counts
    }

    /// The OIDs that it uses up.
    pub fn oids(&self) -> Range<u32> {
        self.first_oid..self.catalog().next_oid()
    }

    /// Its work is committed in batches where that is possible, if it is online.
    pub fn stage(&mut self, staging: Staging) {
        self.staging = Some(staging);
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

    /// Keeps what `plan` drops or truncates, so that it can be brought back. `committed` is the catalog that others see.
    ///
    /// # Errors
    /// Those of the store.
    pub fn keep_removed(
        &mut self,
        plan: &DdlPlan,
        committed: &Catalog,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        self.loss = Loss::keep(plan, &mut self.update, committed, ctx)?;
        Ok(())
    }

    /// The caller holds every table that changes. With a `backlog`, writers may go on in the tables that it expects them in.
    pub async fn carry_out(
        mut self,
        backlog: Option<&mut Backlog>,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<AtCommit> {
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
        let moved = Box::pin(self.copy_rows(ctx)).await?;
        if let Some(loss) = &mut self.loss {
            loss.save_sequences(ctx).await?;
        }
        if let Some(change) = &self.more.large_objects {
            Box::pin(change.carry_out(ctx)).await?;
        }
        let ended = if ctx.host.has_feature(Feature::LateSql) {
            let mut ended = former_storage::switches(&self.update.catalog, ctx).await?;
            let conversions = &self.more.conversions;
            ended.extend(former_storage::records(&ctx.catalog, &self.update, conversions));
            ended
        } else {
            Vec::new()
        };
        let mut done = carry_out(self.update, &self.more, (backlog, self.staging), ctx).await?;
        done.changed_sequences.extend(moved);
        done.losses.extend(self.loss);
        done.former_storage = ended;
        Ok(done)
    }

    /// Returns the sequences whose values have changed.
    async fn copy_rows(&mut self, ctx: &ExecContext) -> SqlResult<Vec<u32>> {
        let (after, past) =
            (Arc::new(ctx.with_catalog(self.catalog().clone(), &[])), self.past.as_deref());
        if let Some(past) = past {
            past.note_recovery(|oid| self.more.recovered.contains(&oid), ctx)?;
            ctx.host.uncommitted().lock().added.exempt();
        }
        match (self.more.copy.take(), past) {
            (Some(copy), _) => {
                let at = match past.and_then(Past::timestamp).or(self.copies_at) {
                    Some(at) => at,
                    None => ctx.host.shared().kv.now().await?,
                };
                template::copy_contents(copy, (at, past), &ctx.catalog, &after).await
            }
            (None, Some(past)) => template::refill(&self.more.refills, past, &after).await,
            (None, None) => Ok(Vec::new()),
        }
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

/// Does the work on data.
async fn carry_out(
    update: CatalogUpdate,
    more: &change::More,
    (mut backlog, staging): (Option<&mut Backlog>, Option<Staging>),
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
    // Everything below sees the new catalog.
    let mut changed_sequences = [&more.altered_sequences[..], &update.new_sequences].concat();
    let mut ctx = ctx.with_catalog(update.catalog.clone(), &changed_sequences);
    if let Some(resumed) = staging.as_ref().and_then(|own| own.resumed.as_ref()) {
        ctx = ctx.with_clock(resumed.clock);
    }
    // A later round may run after SET ROLE.
    let ctx = Arc::new(if backlog.is_some() { ctx.keeping_role() } else { ctx });
    for sequence in update.new_sequences.iter().filter_map(|oid| ctx.catalog.sequence(*oid)) {
        ctx.txn.put(sequence.key(), SequenceState::initial(sequence).encode())?;
    }
    let sequences = SequenceWork::of(&update, more, &old);
    changed_sequences.extend(sequences.written());
    match &mut backlog {
        Some(backlog) => backlog.postpone(sequences, &ctx),
        None => sequences.carry_out(&ctx).await?,
    }
    let steps = steps::steps_of(&update, &old, &more.conversions, &ctx)?;
    let steps = Steps { steps, old: &old, changes_sequences: !changed_sequences.is_empty() };
    let keeps_staged = Box::pin(steps.run(backlog, staging, &ctx)).await?;
    let new_groups = update.new_groups;
    Ok(AtCommit { new_groups, changed_sequences, keeps_staged, ..AtCommit::default() })
}
