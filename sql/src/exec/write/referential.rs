//! Foreign keys, from both ends.
//!
//! ```text
//! child written    its parents' keys are held (`parents.rs`) and must be there; one that is missing may
//!                  still come in the same statement, so it is looked for again at the end
//! parent changed   at the end: children are read at their newest (protocol.md, rule 6). The
//!                  parent's lock keeps new ones away. Then NO ACTION refuses, CASCADE and its kin
//!                  change the children, which may be parents themselves
//! ```
//!
//! Constraints that wait for COMMIT are left to `deferred.rs`.

use super::deferred::Reference;
use super::parents::{self, Parent};
use super::writer::{Change, Rules, Writer};
use super::{lock_refused, violation};
use crate::error::{SqlError, SqlResult};
use crate::exec::access::{Cursor, Found};
use crate::exec::context::ExecContext;
use crate::exec::outcome::Row;
use crate::exec::relational::{Kept, row_bytes};
use crate::exec::table_code::TableCode;
use catalog::rows::Lineage;
use catalog::table::ROWS_INDEX;
use catalog::{
    ConstraintDescriptor, ForeignKey, ForeignKeyAction, ForeignKeyMatch, TableDescriptor,
};
use core_domain::{Key, LockMode, LockedValue, ReadAt};
use datum::{ColumnType, Datum, SqlType, eq_as};
use expr::{BoundCast, CoercionContext};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

/// Parents that are not looked for again while a new constraint is checked: some ten megabytes.
const PARENTS_MET_MAX: usize = 100_000;

/// What a statement's row changes demand of other tables.
#[derive(Default)]
pub(crate) struct Effects {
    /// Parents' keys that were not there, by the constraint that wants them.
    missing: HashMap<(u32, Key), Missing>,
    /// Rows of referenced tables that went or changed.
    changed: VecDeque<Changed>,
    /// Children refuse what would change them, whatever their constraints say.
    without_actions: bool,
    /// No check waits for the transaction's end.
    at_once: bool,
    /// Counts `missing` and `changed`.
    kept: Kept,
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
struct Changed {
    code: Arc<TableCode>,
    old: Row,
    new: Option<Row>,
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
        let children = Children { code, columns, values, kept: Kept::new() };
        Ok(!children.find(ctx).await?.is_empty())
    }
}

impl Effects {
    /// Of writes by somebody who could not see the children.
    pub fn without_actions() -> Self {
        // What is merged is decided change by change.
        Self { without_actions: true, at_once: true, ..Self::default() }
    }

    /// Rows were inserted (no old row) or updated: their parents must exist.
    pub async fn rows_written<'r>(
        &mut self,
        writer: &Writer<'_>,
        rows: impl Iterator<Item = (Option<&'r Row>, &'r Row)> + Send,
    ) -> SqlResult<()> {
        if writer.code.table.foreign_keys().next().is_none() {
            return Ok(());
        }
        let rows: Vec<_> = rows.collect();
        for (constraint, key) in writer.code.table.foreign_keys() {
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
        let wanted = parents_wanted(writer, constraint, key, &parent, new)?;
        if wanted.is_empty() {
            return Ok(());
        }
        let values =
            |row: &Row| -> Row { ordinals.iter().map(|column| row[*column].clone()).collect() };
        // Where nothing comes between a statement and its commit, `finish` is late enough.
        if ctx.host.in_block() && self.waits(ctx, constraint) {
            let mut deferred = ctx.host.deferred().lock();
            for (parent_key, (_, row)) in wanted {
                let reference = Reference { table: table.oid, values: values(row), gone: None };
                deferred.put_off(constraint.oid, parent_key, reference)?;
            }
            return Ok(());
        }
        let mut keys: Vec<Key> = wanted.keys().cloned().collect();
        keys.sort_unstable();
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
    fn waits(&self, ctx: &ExecContext, constraint: &ConstraintDescriptor) -> bool {
        !self.at_once && ctx.host.deferred().lock().timing.defers(constraint)
    }

    /// A row was updated or deleted: its children may care.
    ///
    /// # Errors
    /// 53200.
    pub fn row_changed(
        &mut self,
        writer: &Writer<'_>,
        old: &Row,
        new: Option<&Row>,
    ) -> SqlResult<()> {
        let code = &writer.code;
        let catalog = &writer.ctx.catalog;
        let matters = catalog.referenced_by(code.table.oid).any(|(_, _, key)| {
            let ordinals = code.table.ordinals(key.referenced_columns.iter().copied());
            new.is_none_or(|new| !keeps_key(key, &code.table, &ordinals, old, new))
        });
        if !matters {
            return Ok(());
        }
        let keys = code.table.key_ordinals();
        let keys_of = |row: &Row| {
            let mut kept = vec![Datum::Null; keys.iter().max().map_or(0, |last| last + 1)];
            keys.iter().for_each(|at| kept[*at] = row[*at].clone());
            kept
        };
        self.note_changed(Changed { code: code.clone(), old: keys_of(old), new: new.map(keys_of) })
    }

    /// Adds what another write of the same statement demands.
    ///
    /// # Errors
    /// 53200.
    pub fn append(&mut self, other: Self) -> SqlResult<()> {
        drop(other.kept);
        other.missing.into_iter().try_for_each(|(key, missing)| self.note_missing(key, missing))?;
        other.changed.into_iter().try_for_each(|changed| self.note_changed(changed))
    }

    fn note_missing(&mut self, key: (u32, Key), missing: Missing) -> SqlResult<()> {
        if let Entry::Vacant(vacant) = self.missing.entry(key) {
            self.kept.bytes(vacant.insert(missing).bytes())?;
        }
        Ok(())
    }

    fn note_changed(&mut self, changed: Changed) -> SqlResult<()> {
        self.kept.bytes(changed.bytes())?;
        self.changed.push_back(changed);
        Ok(())
    }

    /// At the end of the statement.
    ///
    /// # Errors
    /// 23503.
    pub async fn finish(mut self, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        let may_have_gone = !self.changed.is_empty();
        while let Some(changed) = self.changed.pop_front() {
            ctx.check_cancel()?;
            let referencing: Vec<(Arc<TableDescriptor>, ConstraintDescriptor, ForeignKey)> = ctx
                .catalog
                .referenced_by(changed.code.table.oid)
                .map(|(table, constraint, key)| (table.clone(), constraint.clone(), key.clone()))
                .collect();
            for (table, constraint, key) in referencing {
                // Boxed, since an action may lead back here.
                Box::pin(self.follow(&changed, &table, &constraint, &key, ctx)).await?;
            }
        }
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

    async fn follow(
        &mut self,
        changed: &Changed,
        table: &Arc<TableDescriptor>,
        constraint: &ConstraintDescriptor,
        key: &ForeignKey,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<()> {
        let parent = &changed.code;
        let referenced = parent.table.ordinals(key.referenced_columns.iter().copied());
        if referenced.iter().any(|o| changed.old[*o].is_null()) {
            return Ok(());
        }
        if let Some(new) = &changed.new
            && keeps_key(key, &parent.table, &referenced, &changed.old, new)
        {
            return Ok(());
        }
        let child = ctx.code(table)?;
        let columns = table.ordinals(key.columns.iter().copied());
        let wanted = referenced.iter().zip(&columns).map(|(from, to)| {
            let (from_ty, to_ty) = (&parent.table.columns[*from].ty, &table.columns[*to].ty);
            counterpart(&changed.old[*from], from_ty, to_ty, ctx)
        });
        // No child can have what its type cannot hold.
        let Some(wanted) = wanted.collect::<Option<Vec<Datum>>>() else { return Ok(()) };
        let children =
            Children { code: &child, columns: &columns, values: &wanted, kept: Kept::new() };
        let found = children.find(ctx).await?;
        if found.is_empty() {
            return Ok(());
        }
        let action = match &changed.new {
            _ if self.without_actions => ForeignKeyAction::NoAction,
            Some(_) => key.on_update,
            None => key.on_delete,
        };
        let writer = Writer::new(ctx, child.clone());
        match action {
            ForeignKeyAction::NoAction | ForeignKeyAction::Restrict => {
                let still_there = action == ForeignKeyAction::NoAction
                    && parent_exists(ctx, key, parent, &referenced, &changed.old).await?;
                if still_there {
                    return Ok(());
                }
                let waits = action == ForeignKeyAction::NoAction && self.waits(ctx, constraint);
                // Somebody may be about to delete or move them. One that stays is enough.
                if !waits && children.lock(found, LockMode::KeyShare, 1, ctx).await?.is_empty() {
                    return Ok(());
                }
                let (row, types) = (&changed.old, &ctx.types);
                let name = &constraint.name;
                let error =
                    violation::still_referenced(parent, &child, name, &referenced, row, types);
                let parent_key = parent_key(ctx, key, &parent.table, &referenced, parent, row)?;
                match parent_key {
                    Some(parent) if waits => {
                        let reference =
                            Reference { table: table.oid, values: wanted, gone: Some(error) };
                        ctx.host.deferred().lock().put_off(constraint.oid, parent, reference)
                    }
                    _ => Err(error),
                }
            }
            ForeignKeyAction::Cascade if changed.new.is_none() => {
                let rows = children.lock(found, LockMode::Exclusive, usize::MAX, ctx).await?;
                writer.delete(rows.into_iter().map(|(f, _)| (f.key, f.row)).collect(), self).await
            }
            ForeignKeyAction::Cascade
            | ForeignKeyAction::SetNull
            | ForeignKeyAction::SetDefault => {
                let parts = child.parts(&ctx.catalog)?;
                let keys = table.key_ordinals();
                let mode = match columns.iter().any(|column| keys.contains(column)) {
                    true => LockMode::Exclusive,
                    false => LockMode::NoKeyExclusive,
                };
                let rows = children.lock(found, mode, usize::MAX, ctx).await?;
                let mut changes = Vec::with_capacity(rows.len());
                for (found, lineage) in rows {
                    let mut new = found.row.clone();
                    for (column, from) in columns.iter().zip(&referenced) {
                        new[*column] = match (action, &changed.new) {
                            (ForeignKeyAction::Cascade, Some(parent_row)) => assigned(
                                &parent_row[*from],
                                &parent.table.columns[*from].ty,
                                &table.columns[*column].ty,
                                ctx,
                            )?,
                            (ForeignKeyAction::SetDefault, _) => {
                                parts.defaults[*column].eval(&[], &ctx.eval())?
                            }
                            _ => Datum::Null,
                        };
                    }
                    changes.push(Change { key: found.key, old: found.row, lineage, new });
                }
                // A default that is the very key that goes changes nothing, and so nobody would look.
                let kept = action == ForeignKeyAction::SetDefault
                    && changes.iter().any(|c| same(table, &columns, &c.old, &c.new));
                if kept && !parent_exists(ctx, key, parent, &referenced, &changed.old).await? {
                    let (row, types) = (&changed.old, &ctx.types);
                    let name = &constraint.name;
                    return Err(violation::still_referenced(
                        parent,
                        &child,
                        name,
                        &referenced,
                        row,
                        types,
                    ));
                }
                let rules = Rules { checks: &parts.checks, generated: &parts.generated };
                writer.update(changes, &rules, self).await.map(|_| ())
            }
        }
    }
}

/// The parents that `rows` of `child` refer to: their keys, each with one of the rows.
fn parents_wanted<'r>(
    writer: &Writer<'_>,
    constraint: &ConstraintDescriptor,
    key: &ForeignKey,
    parent: &TableCode,
    rows: impl Iterator<Item = (usize, &'r Row)>,
) -> SqlResult<HashMap<Key, (usize, &'r Row)>> {
    let (ctx, child) = (writer.ctx, &writer.code);
    let ordinals = child.table.ordinals(key.columns.iter().copied());
    let mut wanted = HashMap::new();
    for (at, row) in rows {
        let nulls = ordinals.iter().filter(|o| row[**o].is_null()).count();
        if nulls > 0 {
            if key.match_type == ForeignKeyMatch::Full && nulls < ordinals.len() {
                let error = violation::partial_null_match(child, &constraint.name);
                return Err(writer.blame(at, error));
            }
            continue;
        }
        let Some(parent_key) = parent_key(ctx, key, &child.table, &ordinals, parent, row)? else {
            return Err(writer.blame(at, no_parent(ctx, child, constraint, key, parent, row)));
        };
        wanted.entry(parent_key).or_insert((at, row));
    }
    Ok(wanted)
}

fn no_parent(
    ctx: &ExecContext,
    child: &TableCode,
    constraint: &ConstraintDescriptor,
    key: &ForeignKey,
    parent: &TableCode,
    row: &Row,
) -> SqlError {
    violation::no_parent(child, &constraint.name, key, &parent.table, row, &ctx.types)
}

/// Whether all rows of `child` had their parents at one moment. Who has written since knows the constraint.
///
/// # Errors
/// 23503.
pub(crate) async fn check_old_rows(
    ctx: &Arc<ExecContext>,
    child: &Arc<TableCode>,
    constraint: &ConstraintDescriptor,
    key: &ForeignKey,
) -> SqlResult<()> {
    let parent = parent_of(ctx, key)?;
    let now = ctx.read_at_now().await?;
    let columns = child.table.ordinals(key.columns.iter().copied());
    let mut cursor = Cursor::by_key_prefix(child, &[], now)?;
    let writer = Writer::new(ctx, child.clone());
    let mut met: HashSet<Key> = HashSet::new();
    while let Some(page) = cursor.next(ctx, &columns, usize::MAX).await? {
        ctx.check_cancel()?;
        let rows = page.iter().map(|found| &found.row).enumerate();
        let wanted = parents_wanted(&writer, constraint, key, &parent, rows)?;
        let wanted = wanted.into_iter().filter(|(key, _)| !met.contains(key));
        let mut wanted: Vec<(Key, &Row)> = wanted.map(|(key, (_, row))| (key, row)).collect();
        wanted.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let (keys, rows): (Vec<Key>, Vec<&Row>) = wanted.into_iter().unzip();
        let there = ctx.txn.multi_get(&keys, now).await?;
        if let Some(at) = there.iter().position(Option::is_none) {
            return Err(no_parent(ctx, child, constraint, key, &parent, rows[at]));
        }
        if met.len() + keys.len() > PARENTS_MET_MAX {
            met.clear();
        }
        met.extend(keys);
    }
    Ok(())
}

/// The parent's code by the constraint that points at it.
pub(crate) fn parent_of(ctx: &ExecContext, key: &ForeignKey) -> SqlResult<Arc<TableCode>> {
    let table = ctx.catalog.table(key.referenced_table).ok_or_else(|| {
        SqlError::internal(format!("a foreign key points at table {}", key.referenced_table))
    })?;
    ctx.code(table)
}

/// The key under which the parent of `row` is found; `None` if its type cannot hold the value.
pub(crate) fn parent_key(
    ctx: &ExecContext,
    key: &ForeignKey,
    child: &TableDescriptor,
    ordinals: &[usize],
    parent: &TableCode,
    row: &[Datum],
) -> SqlResult<Option<Key>> {
    let mut by_column = HashMap::with_capacity(ordinals.len());
    for (ordinal, referenced) in ordinals.iter().zip(&key.referenced_columns) {
        let Some(to) = parent.table.column(*referenced) else {
            return Err(SqlError::internal("a foreign key points at a column that is not there"));
        };
        match counterpart(&row[*ordinal], &child.columns[*ordinal].ty, &to.ty, ctx) {
            Some(value) => by_column.insert(*referenced, value),
            None => return Ok(None),
        };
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

/// NO ACTION: another row may have taken over the key.
async fn parent_exists(
    ctx: &ExecContext,
    key: &ForeignKey,
    parent: &TableCode,
    referenced: &[usize],
    old: &[Datum],
) -> SqlResult<bool> {
    let table = &parent.table;
    match parent_key(ctx, key, table, referenced, parent, old)? {
        Some(key) => Ok(ctx.txn.get(&key, ReadAt::Latest).await?.is_some()),
        None => Ok(false),
    }
}

/// Rows whose `columns` equal `values`, a parent's.
pub(super) struct Children<'a> {
    pub code: &'a Arc<TableCode>,
    pub columns: &'a [usize],
    pub values: &'a [Datum],
    pub kept: Kept,
}

impl Children<'_> {
    /// As they are at one moment, or one that moves meanwhile might not be met.
    pub async fn find(&self, ctx: &ExecContext) -> SqlResult<Vec<Found>> {
        let Self { code, columns, .. } = self;
        let now = ctx.read_at_now().await?;
        // An index whose leading columns are the constraint's, in any order, finds them without a scan.
        let leads = |ordinals: &[usize]| {
            ordinals.len() >= columns.len()
                && ordinals[..columns.len()].iter().all(|o| columns.contains(o))
        };
        let arranged = |ordinals: &[usize]| -> Vec<Datum> {
            let place_of = |o: &usize| columns.iter().position(|c| c == o);
            let value_of = |o: &usize| place_of(o).map(|at| self.values[at].clone());
            ordinals[..columns.len()].iter().filter_map(value_of).collect()
        };
        let row_key = code.table.row_key_ordinals();
        let index = code
            .indexes
            .iter()
            .position(|i| i.is_public() && i.predicate.is_none() && leads(&i.ordinals));
        let mut cursor = if leads(&row_key) {
            Cursor::by_key_prefix(code, &arranged(&row_key), now)?
        } else if let Some(at) = index {
            let values = arranged(&code.indexes[at].ordinals);
            Cursor::by_index_prefix(code, at, &values, now)?
        } else {
            Cursor::by_key_prefix(code, &[], now)?
        };
        let all: Vec<usize> = (0..code.width()).collect();
        let mut found = Vec::new();
        while let Some(page) = cursor.next(ctx, &all, usize::MAX).await? {
            ctx.check_cancel()?;
            for row in page.into_iter().filter(|found| self.have(&found.row)) {
                self.kept.bytes(row.key.len() + row_bytes(&row.row))?;
                found.push(row);
            }
        }
        Ok(found)
    }

    /// Whether `row` is one.
    fn have(&self, row: &[Datum]) -> bool {
        self.columns.iter().zip(self.values).all(|(column, value)| {
            let datum = &row[*column];
            !datum.is_null() && eq_as(&self.code.table.columns[*column].ty.ty, datum, value)
        })
    }

    /// Locks those `found`, and others that they turn out to have become; `enough` of them or all. Answers their
    /// newest versions. No row comes to refer to a parent that is locked.
    pub async fn lock(
        &self,
        mut found: Vec<Found>,
        mode: LockMode,
        enough: usize,
        ctx: &ExecContext,
    ) -> SqlResult<Vec<(Found, Lineage)>> {
        let mut locked = Vec::new();
        loop {
            let mut has_moved = false;
            for some in found.chunks(enough.min(found.len()).max(1)) {
                let keys: Vec<Key> = some.iter().map(|found| found.key.clone()).collect();
                let answers = ctx.txn.lock(&keys, mode, ctx.wait()).await?;
                for (key, answer) in keys.into_iter().zip(answers) {
                    match answer {
                        LockedValue::Locked { value: Some(value), .. } => {
                            let row = self.code.decode_all(&value)?;
                            match self.have(&row) {
                                true => locked.push((Found::new(key, row), Lineage::of(&value)?)),
                                false => has_moved = true,
                            }
                        }
                        // Deleted, or it has another key now; so it may have if there is another row.
                        LockedValue::Locked { value: None, .. } => has_moved = true,
                        LockedValue::Skipped => return Err(lock_refused()),
                    }
                }
                if locked.len() >= enough {
                    return Ok(locked);
                }
            }
            if !has_moved {
                return Ok(locked);
            }
            let known: HashSet<Key> = locked.iter().map(|(found, _)| found.key.clone()).collect();
            found = self.find(ctx).await?;
            found.retain(|found| !known.contains(&found.key));
        }
    }
}

fn same(table: &TableDescriptor, ordinals: &[usize], a: &[Datum], b: &[Datum]) -> bool {
    ordinals.iter().all(|o| is_same(&table.columns[*o].ty.ty, &a[*o], &b[*o]))
}

/// Whether an update of a referenced row leaves its children alone. A cascade also passes on a change between
/// equal values, such as `bob` to `Bob` in a citext.
fn keeps_key(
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
fn counterpart(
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
fn assigned(
    value: &Datum,
    from: &ColumnType,
    to: &ColumnType,
    ctx: &ExecContext,
) -> SqlResult<Datum> {
    let cast = BoundCast::find(from, to, CoercionContext::Assignment).ok_or_else(|| {
        SqlError::internal(format!("a foreign key relates {} and {}", from.ty, to.ty))
    })?;
    Ok(cast.apply(value.clone(), &ctx.eval())?)
}
