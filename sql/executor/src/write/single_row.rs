//! Locks, updates, deletes or inserts one row by its primary key, if that takes no waiting.
//!
//! `footprint.rs` decides which writes qualify, and `row.rs` computes what they store.
//!
//! It has no errors: whatever would be one makes it give up before its first write, and the statement then runs in the
//! ordinary way. The locks that it has taken by then are the first that the ordinary way takes.

use super::footprint;
use super::large_values::is_large;
use super::row::{self, EntryChange, Placed, Rules};
use crate::change_log::TableLog;
use crate::execution::groups_of;
use crate::large_values::has_externals;
use crate::point::{PointKey, is_self_contained_or_generated};
use crate::projection::project;
use crate::statistics::activity::Changes;
use crate::table_code::{IndexCode, TableCode};
use catalog::rows::{self, Lineage};
use catalog::{Catalog, ColumnId, TableDescriptor, publication};
use core_domain::{Key, KvTransaction, LockMode, Timestamp, Value};
use expr::{EvalContext, Expr};
use plan::{Access, InsertOp, InsertSource, OltpPlan, Plan, TargetSource, WriteOp, WritePlan};
use sql_base::Row;
use sql_base::disk_space::DiskGate;
use std::sync::Arc;
use syntax::locks::RowLockWait;

/// A statement on one row that involves no other table.
pub struct SingleRow {
    pub table: Arc<TableDescriptor>,
    action: Action,
    /// RETURNING, or the select list.
    output: Option<Vec<Expr>>,
    /// The ordinals that its expressions read of the stored row.
    columns: Vec<usize>,
    /// The change log that takes the write.
    log: Option<Box<TableLog>>,
}

enum Action {
    Lock { key: PointKey, mode: LockMode },
    Update { key: PointKey, set: Vec<(usize, Expr)>, checks: Vec<plan::Check> },
    Delete { key: PointKey },
    Insert { values: Vec<Expr>, checks: Vec<plan::Check> },
}

/// What one execution works with.
pub struct Execution<'a> {
    pub txn: &'a dyn KvTransaction,
    pub code: &'a TableCode,
    pub eval: &'a EvalContext<'a>,
    /// Gives an id for a row of a table without a primary key.
    pub row_id: &'a dyn Fn() -> Option<i64>,
    /// The transaction's buffer can take so many bytes without refusing any.
    pub bytes_max: usize,
    pub disk: DiskGate<'a>,
}

/// `None` deletes.
type Writes = Vec<(Key, Option<Value>)>;

impl SingleRow {
    /// `None` if `plan` is not such a statement.
    pub fn of(plan: &Plan, catalog: &Catalog) -> Option<Self> {
        let mut own = match plan {
            Plan::Oltp(plan) => Self::of_query(plan)?,
            Plan::Write(plan) => Self::of_write(plan, catalog)?,
            _ => return None,
        };
        let mut exprs: Vec<&Expr> = own.output.iter().flatten().collect();
        match &own.action {
            Action::Update { set, checks, .. } => {
                exprs.extend(set.iter().map(|(_, value)| value));
                exprs.extend(checks.iter().map(|check| &check.expr));
            }
            Action::Insert { values, checks } => {
                exprs.extend(values.iter().chain(checks.iter().map(|check| &check.expr)));
            }
            Action::Lock { .. } | Action::Delete { .. } => {}
        }
        if !exprs.iter().copied().all(is_self_contained_or_generated) {
            return None;
        }
        own.columns = exprs.into_iter().flat_map(Expr::columns).collect();
        own.columns.sort_unstable();
        own.columns.dedup();
        // A column beyond the row's is a system column.
        own.columns.last().is_none_or(|last| *last < own.table.columns.len()).then_some(own)
    }

    fn of_query(plan: &OltpPlan) -> Option<Self> {
        let OltpPlan {
            label: _,
            access: Access::PkGet { key },
            filter: None,
            limit: None,
            offset: None,
            ..
        } = plan
        else {
            return None;
        };
        // FOR KEY SHARE may answer with an older version than the newest.
        // NOWAIT and SKIP LOCKED could meet the lock of an attempt that has given up, before it is released.
        let lock = plan.lock.filter(|lock| lock.wait == RowLockWait::Wait);
        let mode = lock.map(|lock| lock.mode).filter(|mode| *mode != LockMode::KeyShare)?;
        let action = Action::Lock { key: PointKey::of(key)?, mode };
        Some(Self {
            table: plan.table.clone()?,
            action,
            output: Some(plan.project.clone()),
            log: None,
            columns: Vec::new(),
        })
    }

    fn of_write(plan: &WritePlan, catalog: &Catalog) -> Option<Self> {
        if !footprint::is_row_local(plan, catalog) {
            return None;
        }
        let WritePlan { table, op, checks, returning, .. } = plan;
        let key_of = |source: &TargetSource| match source {
            TargetSource::Keys {
                access: Access::PkGet { key },
                filter: None,
                is_contested: false,
                ..
            } => PointKey::of(key),
            _ => None,
        };
        let action = match op {
            WriteOp::Update(update) => Action::Update {
                key: key_of(&update.source)?,
                set: update.set.clone(),
                checks: checks.clone(),
            },
            WriteOp::Delete(delete) => Action::Delete { key: key_of(&delete.source)? },
            WriteOp::Insert(InsertOp { source: InsertSource::Values(rows), .. })
                if rows.len() == 1 =>
            {
                Action::Insert { values: rows[0].clone(), checks: checks.clone() }
            }
            WriteOp::Insert(_) | WriteOp::Merge(_) => return None,
        };
        let output = returning.as_ref().map(|returning| returning.exprs.clone());
        let logged = match op {
            WriteOp::Update(_) => publication::Action::Update,
            WriteOp::Delete(_) => publication::Action::Delete,
            WriteOp::Insert(_) | WriteOp::Merge(_) => publication::Action::Insert,
        };
        let log = TableLog::of(table, logged, catalog).ok()?;
        // A change to an equal value leaves the index entries alone, and still changes the replica identity.
        if let (Some(TableLog { identity: Some(identity), .. }), Action::Update { set, .. }) =
            (log.as_deref(), &action)
            && set.iter().any(|(ordinal, _)| identity.contains(ordinal))
        {
            return None;
        }
        Some(Self { table: table.clone(), action, output, columns: Vec::new(), log })
    }

    /// Whether it finds its row by the primary key.
    #[inline]
    pub fn looks_up(&self) -> bool {
        !matches!(self.action, Action::Insert { .. })
    }

    #[inline]
    pub fn deletes(&self) -> bool {
        matches!(self.action, Action::Delete { .. })
    }

    /// The command tag of a successful [`run`](Self::run), and what that has changed.
    pub fn effect(&self) -> (&'static str, Option<Changes>) {
        match self.action {
            Action::Lock { .. } => ("SELECT 1", None),
            Action::Update { .. } => ("UPDATE 1", Some(Changes::updated(1))),
            Action::Delete { .. } => ("DELETE 1", Some(Changes::deleted(1))),
            Action::Insert { .. } => ("INSERT 0 1", Some(Changes::inserted(1))),
        }
    }

    /// The statement's row, if it returns one. `None`: nothing was written.
    pub fn run(&self, with: &Execution<'_>) -> Option<Option<Row>> {
        let (mut writes, mut old) = (Writes::new(), None);
        let mut lock = |key, mode| {
            // The log needs whole values.
            with.lock(key, mode)
                .filter(|(_, stored)| self.log.is_none() || !rows::has_externals(stored))
                .inspect(|(_, stored)| old = self.log.as_ref().map(|_| stored.clone()))
        };
        let row = match &self.action {
            Action::Lock { key, mode } => {
                let row = with.code.decode(&with.lock(key, *mode)?.1, &self.columns).ok()?;
                (!has_externals(&row)).then_some(row)?
            }
            Action::Update { key, set, checks } => with.update(
                lock(key, LockMode::NoKeyExclusive)?,
                set,
                checks,
                &self.columns,
                &mut writes,
            )?,
            Action::Delete { key } => with.delete(lock(key, LockMode::Exclusive)?, &mut writes)?,
            Action::Insert { values, checks } => with.insert(values, checks, &mut writes)?,
        };
        let output = self.output.as_ref().map(|exprs| project(exprs, &row, with.eval));
        let output = output.transpose().ok()?;
        let bytes = writes
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Value::len))
            .sum::<usize>();
        let logged = old.as_ref().map_or(0, Value::len)
            + self.log.as_deref().map_or(0, TableLog::heading_bytes);
        if bytes + logged > with.bytes_max
            || !(self.deletes() || with.disk.try_add(&groups_of(&self.table), bytes))
        {
            return None;
        }
        // Only a transaction that has ended refuses these, and it refuses the ordinary way as well.
        if let Some(log) = &self.log {
            let new = writes
                .iter()
                .find(|(key, _)| key.index() == Some(catalog::table::ROWS_INDEX))
                .and_then(|(_, row)| row.clone());
            if log.identity.is_some() {
                old = self.deletes().then(|| log.encode_old(&row, &with.code.encoder));
            }
            log.append_row(old, new, with.txn).ok()?;
        }
        for (key, value) in writes {
            match value {
                Some(value) => with.txn.put(key, value).ok()?,
                None => with.txn.delete(key).ok()?,
            }
        }
        Some(output)
    }
}

impl Execution<'_> {
    fn lock(&self, key: &PointKey, mode: LockMode) -> Option<(Key, Value)> {
        let key = key.evaluate(self.code, self.eval)?;
        let stored = self.txn.try_lock(&key, mode)?;
        Some((key, stored))
    }

    /// The new row has values only in the assigned columns and in `columns`.
    fn update(
        &self,
        (key, stored): (Key, Value),
        set: &[(usize, Expr)],
        checks: &[plan::Check],
        columns: &[usize],
        writes: &mut Writes,
    ) -> Option<Row> {
        let is_assigned = |ordinal: usize| set.iter().any(|(at, _)| *at == ordinal);
        let indexes = self
            .code
            .indexes
            .iter()
            .filter(|index| !index.index.is_plain() || index.columns().any(is_assigned));
        let old = match indexes.clone().next() {
            Some(_) => self.code.decode_all(&stored).ok()?,
            None => self.code.decode(&stored, columns).ok()?,
        };
        let view = self.code.view(&stored).ok()?;
        if view.has_externals() {
            let assigned = set.iter().map(|(ordinal, _)| *ordinal);
            let used = columns
                .iter()
                .copied()
                .chain(assigned)
                .chain(indexes.clone().flat_map(IndexCode::columns));
            let is_dropped =
                |(column, _): &(ColumnId, _)| self.code.table.ordinal(*column).is_none();
            if self.code.has_external(&view, used) || view.externals().ok()?.iter().any(is_dropped)
            {
                return None;
            }
        }
        let mut new = old.clone();
        for (ordinal, value) in set {
            new[*ordinal] = value.eval(&old, self.eval).ok()?;
        }
        if set.iter().any(|(ordinal, _)| is_large(&new[*ordinal..=*ordinal])) {
            return None;
        }
        let assigned = set.iter().map(|(ordinal, _)| *ordinal);
        Rules { checks, generated: &[] }.complete(&mut new, assigned, self.code, self.eval).ok()?;
        for index in indexes {
            let entry = EntryChange::new(index, (&key, &old), (&key, &new), self.eval).ok()?;
            if entry.is_unchanged() {
                continue;
            }
            if entry.is_unique() {
                return None;
            }
            let (removed, added) = entry.into_writes();
            writes.extend(removed.map(|key| (key, None)));
            writes.extend(added.map(|entry| (entry.key, Some(entry.value))));
        }
        let lineage = row::updated_lineage(self.txn, &key, Lineage::of(&stored).ok()?, false);
        writes.push((
            key,
            Some(self.code.encoder.encode_changed(
                &view,
                is_assigned,
                &new,
                self.stamped(lineage),
            )?),
        ));
        Some(new)
    }

    fn stamped(&self, lineage: Lineage) -> Lineage {
        Lineage { xmin: Some(catalog::xmin::of(self.txn.id())), ..lineage }
    }

    fn delete(&self, (key, stored): (Key, Value), writes: &mut Writes) -> Option<Row> {
        if rows::has_externals(&stored) {
            return None;
        }
        let old = self.code.decode_all(&stored).ok()?;
        let entries = self.code.indexes.iter();
        let entries = entries.map(|index| index.entry_to_remove(&old, &key, self.eval));
        let mut entries: Vec<_> =
            entries.filter_map(Result::transpose).collect::<Result<_, _>>().ok()?;
        entries.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        for entry in entries {
            if entry.exclusive {
                self.txn.try_lock(&entry.key, LockMode::Exclusive)?;
            }
            writes.push((entry.key, None));
        }
        writes.push((key, None));
        Some(old)
    }

    fn insert(&self, values: &[Expr], checks: &[plan::Check], writes: &mut Writes) -> Option<Row> {
        let new = project(values, &[], self.eval).ok().filter(|new| !is_large(new))?;
        let row_id = if self.code.row_keys.is_hidden() { Some((self.row_id)()?) } else { None };
        let rules = Rules { checks, generated: &[] };
        let placed = Placed::new(new, row_id, &rules, self.code, self.eval).ok()?;
        let mut was_used = false;
        for key in placed.unique_keys(self.code) {
            was_used |= self.txn.try_claim(key)? != Timestamp::ZERO && *key == placed.key;
        }
        let lineage = row::inserted_lineage(self.txn, was_used);
        let value = self.code.encoder.encode_with(&placed.row, self.stamped(lineage));
        let (new, stored) = placed.into_writes(value, self.code);
        writes.extend(stored.map(|entry| (entry.key, Some(entry.value))));
        Some(new)
    }
}
