//! Foreign keys, from both ends.
//!
//! ```text
//! child written    its parents' keys are held (`parents.rs`) and must be there; one that is missing may
//!                  still come in the same statement, so it is looked for again at the end
//! parent changed   at the end: children are read at their newest (protocol.md, rule 6). The
//!                  parent's lock keeps new ones away. Then NO ACTION refuses, CASCADE and its kin
//!                  change the children, which may be parents themselves (`actions.rs`)
//! ```
//!
//! Constraints that wait for COMMIT are left to `deferred.rs`. AFTER triggers share the queue of changed parents.
//!
//! Each partition holds a clone of its table's foreign keys. A foreign key to a partitioned table is stored once, and
//! its values are routed to find the parent.

use super::children::Children;
use super::parents::{self, Parent};
use super::triggers::queue::{Command, Firing};
use super::writer::Writer;
use super::{deferred, exclusion, violation};
use crate::deferred::{Deferred, Reference, Unchecked};
use crate::execution::ExecContext;
use crate::partitions::reordered;
use crate::table_code::TableCode;
use catalog::table::ROWS_INDEX;
use catalog::{ConstraintDescriptor, ForeignKey, TableDescriptor};
use core_domain::Key;
use core_domain::hash::{Entry, HashMap};
use datum::{ColumnType, Datum, SqlType, eq_as};
use expr::{BoundCast, CoercionContext};
use futures::FutureExt;
use plan::Route;
use settings::Delegate;
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult};
use std::collections::VecDeque;
use std::sync::Arc;
use syntax::schema::{ForeignKeyAction, ForeignKeyMatch};

/// What a statement's row changes demand of other tables.
#[derive(Default)]
pub struct Effects {
    /// Parents' keys that were not there, by the constraint that wants them.
    missing: HashMap<(u32, Key), Missing>,
    pub(super) queue: VecDeque<Step>,
    /// How many steps of `queue` are changed parents.
    changed: usize,
    pub(super) commands: Vec<Command>,
    pub(super) exclusions: Unchecked,
    /// What foreign keys with PERIOD check at the end of the statement.
    pub(super) periods: Option<Box<Deferred>>,
    /// Children refuse what would change them, whatever their constraints say.
    pub(super) without_actions: bool,
    /// While a cascade changes the table of an owner that the statement's role does not trust: that owner.
    pub(super) stranger: Option<Delegate>,
    /// The action of a foreign key is changing rows.
    pub(super) is_in_action: bool,
    /// No check waits for the transaction's end.
    at_once: bool,
    /// Counts `missing`, `queue` and the transition tables.
    pub(super) kept: Kept,
}

/// Work for the end of the statement.
pub(super) enum Step {
    /// A row of a referenced table went or changed.
    Parent(Changed),
    Trigger(Firing),
}

struct Missing {
    parent: Arc<TableCode>,
    child: Arc<TableCode>,
    columns: Vec<usize>,
    /// What a child has in them.
    values: Row,
    error: SqlError,
}

/// Of its rows, only the unique columns: nothing else can be referred to.
pub(super) struct Changed {
    pub code: Arc<TableCode>,
    pub old: Row,
    pub new: Option<Row>,
    /// A cascade has changed it for [`Effects::stranger`].
    pub is_by_stranger: bool,
}

impl Changed {
    fn bytes(&self) -> usize {
        size_of::<Self>() + row_bytes(&self.old) + self.new.as_deref().map_or(0, row_bytes)
    }
}

impl Missing {
    fn bytes(&self) -> usize {
        let said = self.error.message.len() + self.error.detail.as_ref().map_or(0, String::len);
        size_of::<Self>() + size_of_val(&*self.error) + row_bytes(&self.values) + said
    }

    /// Whether some row still refers to it.
    async fn is_wanted(&self, ctx: &ExecContext) -> SqlResult<bool> {
        let Self { child: code, columns, values, .. } = self;
        let children = Children::new(code, columns, values);
        Ok(!children.find(ctx).await?.is_empty())
    }
}

impl Effects {
    /// Of writes by somebody who could not see the children.
    pub fn without_actions() -> Self {
        // What is merged is decided change by change.
        Self { without_actions: true, at_once: true, ..Self::default() }
    }

    /// `rows` are about to be inserted. The locks of parents that are found by their row keys go out beside those of the rows.
    pub(super) fn expect_parents<'r>(
        &self,
        writer: &Writer<'_>,
        rows: impl Iterator<Item = &'r Row> + Clone,
    ) {
        let (ctx, mut keys) = (writer.ctx, Vec::new());
        let mut foreign_keys = writer.code.table.enforced_foreign_keys().peekable();
        if foreign_keys.peek().is_none() || !enforces(writer) || !ctx.txn.summary().is_distributed {
            return;
        }
        for (constraint, key) in foreign_keys {
            // `check_parents` meets the same errors, at their proper time.
            if !self.waits(ctx, constraint)
                && let Ok(parent) = parent_of(ctx, key)
                && parent.table.index(key.referenced_index).is_some_and(|by| by.id == ROWS_INDEX)
                && !parent.table.is_read_mostly()
                && let Ok(wanted) =
                    parents_wanted(writer, constraint, key, &parent, rows.clone().enumerate())
            {
                keys.extend(wanted.into_keys());
            }
        }
        keys.sort_unstable();
        keys.dedup();
        ctx.txn.expect_key_shares(keys);
    }

    /// Rows were inserted (no old row) or updated: their parents must exist.
    pub async fn rows_written<'r>(
        &mut self,
        writer: &Writer<'_>,
        rows: impl Iterator<Item = (Option<&'r Row>, &'r Row)> + Send,
    ) -> SqlResult<()> {
        writer.check_exclusions(&self.exclusions).await?;
        writer.throttle().await?;
        if writer.code.table.enforced_foreign_keys().next().is_none() || !enforces(writer) {
            return Ok(());
        }
        let rows: Vec<_> = rows.collect();
        for (constraint, key) in writer.code.table.enforced_foreign_keys() {
            self.check_parents(writer, constraint, key, &rows).await?;
        }
        Ok(())
    }

    async fn check_parents(
        &mut self,
        writer: &Writer<'_>,
        constraint: &ConstraintDescriptor,
        key: &ForeignKey,
        rows: &[(Option<&Row>, &Row)],
    ) -> SqlResult<()> {
        let ctx = writer.ctx;
        let table = &writer.code.table;
        let ordinals = table.ordinals(key.columns.iter().copied());
        let parent = parent_of(ctx, key)?;
        let is_new =
            |old: &Option<&Row>, new: &Row| old.is_none_or(|old| !same(table, &ordinals, old, new));
        let new = rows.iter().enumerate().filter(|(_, (old, new))| is_new(old, new));
        let new = new.map(|(at, (_, new))| (at, *new));
        let values =
            |row: &Row| -> Row { ordinals.iter().map(|column| row[*column].clone()).collect() };
        if key.has_period {
            for (at, row) in new {
                if needs_parent(&writer.code, constraint, key, &ordinals, row)
                    .map_err(|error| writer.blame(at, error))?
                {
                    let reference = Reference { table: table.oid, values: values(row), gone: None };
                    self.note_period(ctx, table, constraint, key, reference)?;
                }
            }
            return Ok(());
        }
        let wanted = parents_wanted(writer, constraint, key, &parent, new)?;
        if wanted.is_empty() {
            return Ok(());
        }
        // Where nothing comes between a statement and its commit, `finish` is late enough.
        if (ctx.host.in_block() || ctx.calls_routines) && self.waits(ctx, constraint) {
            let mut deferred = ctx.host.deferred().lock();
            for (parent_key, (_, row)) in wanted {
                let reference = Reference { table: table.oid, values: values(row), gone: None };
                deferred.put_off(constraint.oid, parent_key, reference)?;
            }
            return Ok(());
        }
        let mut keys: Vec<Key> = wanted.keys().cloned().collect();
        keys.sort_unstable();
        // The statement's RowShare lock keeps those out that could remove such a parent (`sql/session/src/prepared/tables.rs`).
        if parent.table.is_read_mostly() && !self.at_once && !ctx.is_provisional {
            keys.retain(|key| !ctx.txn.is_present_nearby(key));
        }
        let found = parents::hold(ctx, &parent, &keys).await?;
        for (parent_key, found) in keys.into_iter().zip(found).filter(|(_, p)| *p != Parent::Held) {
            let (at, row) = wanted[&parent_key];
            let error = no_parent(ctx, &writer.code, constraint, key, &parent, row);
            let error = writer.blame(at, error);
            // To what is merged, one row with these values is as good as another.
            if found == Parent::Replaced && !self.at_once {
                return Err(error);
            }
            let missing = Missing {
                parent: parent.clone(),
                child: writer.code.clone(),
                columns: ordinals.clone(),
                values: values(row),
                error,
            };
            self.note_missing((constraint.oid, parent_key), missing)?;
        }
        Ok(())
    }

    /// Whether `constraint` is to be looked at when the transaction ends.
    pub(super) fn waits(&self, ctx: &ExecContext, constraint: &ConstraintDescriptor) -> bool {
        !self.at_once && ctx.host.deferred().lock().timing.defers(constraint)
    }

    /// A row was updated or deleted: its children may care.
    ///
    /// # Errors
    /// 53200.
    pub(crate) fn row_changed(
        &mut self,
        writer: &Writer<'_>,
        old: &Row,
        new: Option<&Row>,
    ) -> SqlResult<()> {
        self.row_changed_in(writer, &writer.code, old, new)?;
        let (ctx, leaf) = (writer.ctx, &writer.code.table);
        if leaf.parent().is_some() {
            for table in referenced_ancestors(ctx, leaf) {
                let new = new.map(|new| reordered(new, leaf, table));
                self.row_changed_in(
                    writer,
                    &ctx.code(table)?,
                    &reordered(old, leaf, table),
                    new.as_ref(),
                )?;
            }
        }
        Ok(())
    }

    /// A row went from the partition of `writer` to another one: an update for their common ancestors.
    ///
    /// # Errors
    /// 0A000 if it has left a referenced partitioned table.
    pub(crate) fn row_moved(
        &mut self,
        writer: &Writer<'_>,
        old: &Row,
        to: &TableCode,
        new: &Row,
    ) -> SqlResult<()> {
        self.row_changed_in(writer, &writer.code, old, None)?;
        let (ctx, from) = (writer.ctx, &writer.code.table);
        for table in referenced_ancestors(ctx, from) {
            if !ctx.catalog.ancestors(to.table.oid).any(|own| own.oid == table.oid) {
                let message = "cannot move tuple across partitions when a non-root ancestor of the source partition is directly referenced in a foreign key";
                return Err(SqlError::new("0A000", message));
            }
            let (old, new) = (reordered(old, from, table), reordered(new, &to.table, table));
            self.row_changed_in(writer, &ctx.code(table)?, &old, Some(&new))?;
        }
        Ok(())
    }

    /// `code`: the table of `writer` or an ancestor of it, whose columns the rows have.
    fn row_changed_in(
        &mut self,
        writer: &Writer<'_>,
        code: &Arc<TableCode>,
        old: &Row,
        new: Option<&Row>,
    ) -> SqlResult<()> {
        let catalog = &writer.ctx.catalog;
        let matters = catalog.referenced_by(code.table.oid).any(|(_, _, key)| {
            let ordinals = code.table.ordinals(key.referenced_columns.iter().copied());
            !key.not_enforced
                && new.is_none_or(|new| !keeps_key(key, &code.table, &ordinals, old, new))
        });
        if !matters || !enforces(writer) {
            return Ok(());
        }
        // Only a BEFORE trigger gets here: a statement that assigns such a key is not provisional.
        if writer.ctx.is_provisional {
            return Err(SqlError::unsupported("a provisional change of a referenced key"));
        }
        let keys = code.table.key_ordinals();
        let keys_of = |row: &Row| {
            let mut kept = vec![Datum::Null; keys.iter().max().map_or(0, |last| last + 1)];
            keys.iter().for_each(|at| kept[*at] = row[*at].clone());
            kept
        };
        self.note_changed(Changed {
            code: code.clone(),
            old: keys_of(old),
            new: new.map(keys_of),
            is_by_stranger: self.stranger.is_some(),
        })
    }

    fn note_missing(&mut self, key: (u32, Key), missing: Missing) -> SqlResult<()> {
        if let Entry::Vacant(vacant) = self.missing.entry(key) {
            self.kept.bytes(vacant.insert(missing).bytes())?;
        }
        Ok(())
    }

    fn note_changed(&mut self, changed: Changed) -> SqlResult<()> {
        self.kept.bytes(changed.bytes())?;
        self.queue.push_back(Step::Parent(changed));
        self.changed += 1;
        Ok(())
    }

    /// At the end of the statement.
    ///
    /// # Errors
    /// 23503, and those of AFTER triggers.
    pub async fn finish(mut self, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        let mut may_have_gone = ctx.calls_routines;
        while let Some(step) = self.queue.pop_front() {
            ctx.check_cancel()?;
            match step {
                Step::Parent(changed) => {
                    (self.changed, may_have_gone) = (self.changed - 1, true);
                    for (table, constraint, key) in
                        ctx.catalog.referenced_by(changed.code.table.oid)
                    {
                        if !table.is_partitioned() && !key.not_enforced {
                            self.follow(&changed, table, constraint, key, ctx).boxed().await?;
                            self.stranger = None;
                        }
                    }
                }
                Step::Trigger(firing) => {
                    if self.changed == 0
                        && !self.missing.is_empty()
                        && firing.follows_foreign_keys()
                    {
                        self.require_missing(may_have_gone, ctx).await?;
                    }
                    Box::pin(self.fire(firing, ctx)).await?;
                }
            }
        }
        exclusion::finish(&self.exclusions, ctx).await?;
        for (of, references) in self.periods.take().map(|own| own.of(None)).unwrap_or_default() {
            Box::pin(deferred::check(ctx, of, references)).await?;
        }
        self.require_missing(may_have_gone, ctx).await
    }

    /// Looks again for the parents that were missing. `may_have_gone`: their children may have changed since.
    async fn require_missing(&mut self, may_have_gone: bool, ctx: &ExecContext) -> SqlResult<()> {
        let mut missing: Vec<_> = std::mem::take(&mut self.missing).into_iter().collect();
        missing.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        for of_one in missing.chunk_by(|((a, _), _), ((b, _), _)| a == b) {
            let keys: Vec<Key> = of_one.iter().map(|((_, key), _)| key.clone()).collect();
            let found = parents::hold(ctx, &of_one[0].1.parent, &keys).await?;
            for ((_, missing), _) in of_one.iter().zip(found).filter(|(_, p)| *p != Parent::Held) {
                // ON UPDATE CASCADE may have given the row another parent since.
                if !may_have_gone || missing.is_wanted(ctx).await? {
                    return Err(missing.error.clone());
                }
            }
        }
        Ok(())
    }
}

/// PostgreSQL's foreign keys are triggers, so what turns off all triggers of a table turns them off, too.
fn enforces(writer: &Writer<'_>) -> bool {
    !writer.code.table.foreign_keys_disabled && !writer.ctx.host.effective().is_replica
}

/// Whether a foreign key refers to the rows of `table`.
pub(super) fn is_referenced(ctx: &ExecContext, table: &TableDescriptor) -> bool {
    ctx.catalog.referenced_by(table.oid).next().is_some()
        || referenced_ancestors(ctx, table).next().is_some()
}

fn referenced_ancestors<'c>(
    ctx: &'c ExecContext,
    table: &TableDescriptor,
) -> impl Iterator<Item = &'c Arc<TableDescriptor>> {
    ctx.catalog
        .ancestors(table.oid)
        .filter(|own| ctx.catalog.referenced_by(own.oid).next().is_some())
}

/// The parents that `rows` of `child` refer to: their keys, each with one of the rows.
pub(super) fn parents_wanted<'r>(
    writer: &Writer<'_>,
    constraint: &ConstraintDescriptor,
    key: &ForeignKey,
    parent: &TableCode,
    rows: impl Iterator<Item = (usize, &'r Row)>,
) -> SqlResult<HashMap<Key, (usize, &'r Row)>> {
    let (ctx, child) = (writer.ctx, &writer.code);
    let ordinals = child.table.ordinals(key.columns.iter().copied());
    let mut wanted = HashMap::default();
    for (at, row) in rows {
        if !needs_parent(child, constraint, key, &ordinals, row)
            .map_err(|error| writer.blame(at, error))?
        {
            continue;
        }
        let Some(parent_key) = parent_key(ctx, key, &child.table, &ordinals, parent, row)? else {
            return Err(writer.blame(at, no_parent(ctx, child, constraint, key, parent, row)));
        };
        wanted.entry(parent_key).or_insert((at, row));
    }
    Ok(wanted)
}

/// Whether `row` has no NULL at the `ordinals` of the foreign key.
///
/// # Errors
/// 23503 if MATCH FULL finds some, but not only NULLs.
pub(super) fn needs_parent(
    child: &TableCode,
    constraint: &ConstraintDescriptor,
    key: &ForeignKey,
    ordinals: &[usize],
    row: &[Datum],
) -> SqlResult<bool> {
    let nulls = ordinals.iter().filter(|o| row[**o].is_null()).count();
    if key.match_type == ForeignKeyMatch::Full && (1..ordinals.len()).contains(&nulls) {
        return Err(violation::partial_null_match(child, &constraint.name));
    }
    Ok(nulls == 0)
}

/// A row of `table` with `values` in `columns`, and NULL in the others.
pub(super) fn row_with(table: &TableDescriptor, columns: &[usize], values: &[Datum]) -> Row {
    let mut row = vec![Datum::Null; table.columns.len()];
    columns.iter().zip(values).for_each(|(column, value)| row[*column] = value.clone());
    row
}

pub(super) fn no_parent(
    ctx: &ExecContext,
    child: &TableCode,
    constraint: &ConstraintDescriptor,
    key: &ForeignKey,
    parent: &TableCode,
    row: &Row,
) -> SqlError {
    violation::no_parent(child, &constraint.name, key, &parent.table, row, &ctx.types)
}

/// The parent's code by the constraint that points at it.
pub(crate) fn parent_of(ctx: &ExecContext, key: &ForeignKey) -> SqlResult<Arc<TableCode>> {
    let table = ctx.catalog.table(key.referenced_table).ok_or_else(|| {
        SqlError::internal(format!("a foreign key points at table {}", key.referenced_table))
    })?;
    ctx.code(table)
}

/// The key under which the parent of `row` is found; `None` if its type cannot hold the value, or no partition
/// would.
pub(crate) fn parent_key(
    ctx: &ExecContext,
    key: &ForeignKey,
    child: &TableDescriptor,
    ordinals: &[usize],
    parent: &TableCode,
    row: &[Datum],
) -> SqlResult<Option<Key>> {
    let mut by_column = HashMap::with_capacity_and_hasher(ordinals.len(), Default::default());
    for (ordinal, referenced) in ordinals.iter().zip(&key.referenced_columns) {
        let Some(to) = parent.table.column(*referenced) else {
            return Err(SqlError::internal("a foreign key points at a column that is not there"));
        };
        match counterpart(&row[*ordinal], &child.columns[*ordinal].ty, &to.ty, ctx) {
            Some(value) => by_column.insert(*referenced, value),
            None => return Ok(None),
        };
    }
    if parent.table.is_partitioned() {
        // A unique key includes the partition key, so these columns suffice for routing.
        let columns = parent.table.columns.iter();
        let sought: Row =
            columns.map(|column| by_column.remove(&column.id).unwrap_or_default()).collect();
        let tree = parent.partition_tree(&ctx.catalog)?;
        let Route::Leaf(leaf) = tree.route(&sought, &ctx.eval())? else { return Ok(None) };
        let key = ctx.catalog.foreign_key_to(key, leaf);
        let key = key.ok_or_else(|| SqlError::internal("a partition lacks a referenced index"))?;
        return parent_key(ctx, &key, child, ordinals, &*ctx.code(leaf)?, row);
    }
    let index = parent.table.index(key.referenced_index).ok_or_else(|| {
        SqlError::internal(format!("a foreign key points at index {}", key.referenced_index))
    })?;
    let values: Vec<Datum> =
        index.columns.iter().filter_map(|c| by_column.get(&c.column).cloned()).collect();
    Ok(Some(match index.id {
        ROWS_INDEX => parent.row_keys.of_values(&values)?,
        id => parent.index(id)?.keys.prefix_of(&values)?,
    }))
}

pub(super) fn same(table: &TableDescriptor, ordinals: &[usize], a: &[Datum], b: &[Datum]) -> bool {
    ordinals.iter().all(|o| is_same(&table.columns[*o].ty.ty, &a[*o], &b[*o]))
}

/// Whether an update of a referenced row leaves its children alone. A cascade also passes on a change between
/// equal values, such as `bob` to `Bob` in a citext.
pub(super) fn keeps_key(
    key: &ForeignKey,
    table: &TableDescriptor,
    ordinals: &[usize],
    old: &[Datum],
    new: &[Datum],
) -> bool {
    match key.on_update {
        ForeignKeyAction::Cascade => {
            ordinals.iter().all(|o| expr::is_identical(&old[*o], &new[*o]))
        }
        _ => same(table, ordinals, old, new),
    }
}

/// Equal, or both NULL.
pub(super) fn is_same(ty: &SqlType, a: &Datum, b: &Datum) -> bool {
    match (a.is_null(), b.is_null()) {
        (true, true) => true,
        (false, false) => eq_as(ty, a, b),
        (true, false) | (false, true) => false,
    }
}

/// The one value of the other side's type that equals `value`: int4 may reference int8. `None`: there is none.
pub(super) fn counterpart(
    value: &Datum,
    from: &ColumnType,
    to: &ColumnType,
    ctx: &ExecContext,
) -> Option<Datum> {
    if value.is_null() || from.ty == to.ty {
        return Some(value.clone());
    }
    let (from, to) = (ColumnType::plain(from.ty.clone()), ColumnType::plain(to.ty.clone()));
    let there = assigned(value, &from, &to, ctx).ok()?;
    let back = assigned(&there, &to, &from, ctx).ok()?;
    eq_as(&from.ty, value, &back).then_some(there)
}

/// A value as an assignment stores it in a column of type `to`.
pub(super) fn assigned(
    value: &Datum,
    from: &ColumnType,
    to: &ColumnType,
    ctx: &ExecContext,
) -> SqlResult<Datum> {
    let cast = BoundCast::find(from, to, CoercionContext::Assignment).ok_or_else(|| {
        SqlError::internal(format!("a foreign key relates {} and {}", from.ty, to.ty))
    })?;
    cast.apply(value.clone(), &ctx.eval())
}
