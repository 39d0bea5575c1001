//! INSERT, UPDATE, DELETE and MERGE: one description for all ways of finding the rows.
//!
//! `update accounts set abalance = abalance + $1 where aid = $2` becomes
//! `Update { source: Keys { access: PkGet { key: [$2] }, .. }, set: [(3, #3 + $1)] }`: lock the key
//! and read it, evaluate, put. No scan, no relational engine.
//!
//! `update t set a = u.a from u where t.id = u.id` becomes
//! `Update { source: Rel(..), set: [(1, #5)] }`: the relational engine answers rows of [row key of t][extra
//! columns: those of u]; each target is locked and read again, and `set` sees [newest old row of t][extra columns].
//!
//! A write to a partitioned table is planned in that table's ordinals. One query finds the rows of all partitions, so
//! that its subqueries, LIMITs and locks happen once.

use crate::access::Access;
use crate::optimize::Plans;
use crate::rel::label::Label;
use crate::rel::{CteId, Field, Rel, SourceId};
use catalog::{IndexId, TableDescriptor};
use core_domain::LockMode;
use expr::Expr;
use std::ops::Range;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct WritePlan {
    pub table: Arc<TableDescriptor>,
    /// `table` stands for a view, whose INSTEAD OF triggers do the writing.
    pub instead: bool,
    pub op: WriteOp,
    /// CHECK constraints to test on the new row: all for INSERT, for UPDATE those that read an
    /// assigned column. Violated by false only, not by NULL.
    pub checks: Vec<Check>,
    /// The conditions of views WITH CHECK OPTION, to test on each row that has been written.
    /// Violated by NULL, too.
    pub view_checks: Vec<RowCheck>,
    pub policies: PolicyChecks,
    /// Stored generated columns to compute after `set`/defaults, in this order; `Expr`s over the
    /// new row.
    pub generated: Vec<(usize, Expr)>,
    pub returning: Option<Returning>,
}

impl WritePlan {
    /// Whether FOR UPDATE or its kin stands in what finds the rows.
    pub fn locks_what_it_reads(&self) -> bool {
        self.op.rel().is_some_and(Rel::locks_rows)
    }

    /// Whether RETURNING reads `old` or `new`.
    pub fn returns_versions(&self) -> bool {
        self.returning.as_ref().is_some_and(|own| own.versions_at.is_some())
    }

    /// Whether the writer evaluates any [`Subqueries`].
    pub fn has_row_subqueries(&self) -> bool {
        let in_conflict = matches!(
            &self.op,
            WriteOp::Insert(InsertOp {
                on_conflict: Some(OnConflict {
                    action: ConflictAction::Update { subqueries: Some(_), .. },
                    ..
                }),
                ..
            })
        );
        in_conflict
            || self.returning.as_ref().is_some_and(|returning| returning.subqueries.is_some())
            || self
                .view_checks
                .iter()
                .chain(self.policies.all())
                .any(|check| check.subqueries.is_some())
    }
}

#[derive(Clone, Debug)]
pub enum WriteOp {
    Insert(InsertOp),
    Update(UpdateOp),
    Delete(DeleteOp),
    Merge(MergeOp),
}

impl WriteOp {
    /// The query that finds its rows, if it takes one.
    pub fn rel(&self) -> Option<&Rel> {
        match self {
            WriteOp::Insert(InsertOp { source: InsertSource::Query { rel, .. }, .. })
            | WriteOp::Update(UpdateOp { source: TargetSource::Rel { rel, .. }, .. })
            | WriteOp::Delete(DeleteOp { source: TargetSource::Rel { rel, .. } })
            | WriteOp::Merge(MergeOp { rel, .. }) => Some(rel),
            WriteOp::Insert(_) | WriteOp::Update(_) | WriteOp::Delete(_) => None,
        }
    }

    pub fn rel_mut(&mut self) -> Option<&mut Rel> {
        match self {
            WriteOp::Insert(InsertOp { source: InsertSource::Query { rel, .. }, .. })
            | WriteOp::Update(UpdateOp { source: TargetSource::Rel { rel, .. }, .. })
            | WriteOp::Delete(DeleteOp { source: TargetSource::Rel { rel, .. } })
            | WriteOp::Merge(MergeOp { rel, .. }) => Some(rel),
            WriteOp::Insert(_) | WriteOp::Update(_) | WriteOp::Delete(_) => None,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Check {
    pub name: String,
    pub expr: Expr,
}

/// The subqueries of expressions that the writer evaluates on a row. The expressions read their values as further
/// columns of that row.
#[derive(Debug)]
pub struct Subqueries {
    /// The position of the first value.
    pub start: usize,
    /// Reads rows of `start` columns from [`Subqueries::INPUT`], and gives each with the values added.
    pub rel: Rel,
    pub plans: Plans,
}

impl Subqueries {
    /// The binder numbers WITH queries from one.
    pub const INPUT: CteId = CteId(0);
}

/// A condition on a row of `WritePlan::table`. NULL violates it.
#[derive(Clone, Debug)]
pub struct RowCheck {
    /// The view or the restrictive policy. Empty for the permissive policies together.
    pub name: String,
    pub expr: Expr,
    pub subqueries: Option<Arc<Subqueries>>,
}

/// What row-level security asks of the writer. The plan's source has already left out the rows that policies hide.
#[derive(Clone, Debug, Default)]
pub struct PolicyChecks {
    /// Policies apply, so error messages must not show the values of rows or keys.
    pub is_active: bool,
    /// On each row proposed for insertion, after BEFORE triggers and before constraints.
    pub insert: Vec<RowCheck>,
    /// The same on the new version of an updated row.
    pub update: Vec<RowCheck>,
    /// On the existing row that ON CONFLICT or MERGE is about to update.
    pub existing_update: Vec<RowCheck>,
    /// On the existing row that MERGE is about to delete.
    pub existing_delete: Vec<RowCheck>,
    /// On the row of WHERE CURRENT OF, which is skipped without an error if it fails.
    pub current_row: Vec<RowCheck>,
}

impl PolicyChecks {
    pub fn all(&self) -> impl Iterator<Item = &RowCheck> {
        [
            &self.insert,
            &self.update,
            &self.existing_update,
            &self.existing_delete,
            &self.current_row,
        ]
        .into_iter()
        .flatten()
    }
}

/// Over [row][extra columns]. Those of INSERT are `xmax`, which is zero for a row that is new, `tableoid` and `xmin`.
/// For UPDATE and DELETE, see [`TargetSource::Rel`]. MERGE has the name of the action, then a row of its query.
#[derive(Clone, Debug)]
pub struct Returning {
    pub exprs: Vec<Expr>,
    pub subqueries: Option<Arc<Subqueries>>,
    pub fields: Vec<Field>,
    /// Where [old row][true][new row][true] follow, if they are read. A version that does not exist is all NULL.
    pub versions_at: Option<usize>,
}

#[derive(Clone, Debug)]
pub struct InsertOp {
    pub source: InsertSource,
    pub on_conflict: Option<OnConflict>,
}

#[derive(Clone, Debug)]
pub enum InsertSource {
    /// Whole rows: one expression per table column in order, casts and defaults included
    /// (NULL for generated columns). No columns are read.
    Values(Vec<Vec<Expr>>),
    /// `project` turns each row of `rel` into a whole row: one expression per table column.
    Query { rel: Box<Rel>, plans: Plans, project: Vec<Expr> },
}

#[derive(Clone, Debug)]
pub struct OnConflict {
    /// Which unique indexes; `None`: any.
    pub arbiters: Option<Vec<IndexId>>,
    pub undecided: UndecidedArbiters,
    pub action: ConflictAction,
}

/// Partial indexes that are arbiters if, with the statement's parameters, the clause's WHERE implies their predicates.
#[derive(Clone, Debug, Default)]
pub struct UndecidedArbiters {
    /// The conjuncts of that WHERE.
    pub known: Vec<Expr>,
    pub predicates: Vec<(IndexId, Expr)>,
}

impl OnConflict {
    /// The arbiters of one execution; `None`: any index.
    ///
    /// # Errors
    /// 42P10 if there is none.
    pub fn arbiters_for(
        &self,
        eval: &expr::EvalContext<'_>,
    ) -> syntax::Result<Option<Vec<IndexId>>> {
        let mut known = self.undecided.known.clone();
        for term in &mut known {
            term.transform(&mut |part| {
                if let Expr::Param { ty, .. } = part
                    && let (ty, Ok(value)) = (ty.clone(), part.eval(&[], eval))
                {
                    *part = Expr::Const(value, ty);
                }
            });
            term.fold(eval);
        }
        let implied = self
            .undecided
            .predicates
            .iter()
            .filter(|(_, own)| crate::implication::implies(&known, own));
        let all = self
            .arbiters
            .as_ref()
            .map(|sure| Vec::from_iter(sure.iter().copied().chain(implied.map(|(id, _)| *id))));
        match all.as_deref() {
            Some([]) => Err(Self::no_arbiter()),
            _ => Ok(all),
        }
    }

    pub fn no_arbiter() -> sql_error::SqlError {
        let message =
            "there is no unique or exclusion constraint matching the ON CONFLICT specification";
        sql_error::SqlError::new("42P10", message)
    }
}

#[derive(Clone, Debug)]
pub enum ConflictAction {
    Nothing,
    /// Over [existing row][excluded row]. A row met twice in one statement is 21000.
    Update {
        set: Vec<(usize, Expr)>,
        filter: Option<Expr>,
        /// Those of `set` and `filter`.
        subqueries: Option<Arc<Subqueries>>,
        changes_key: bool,
        /// The existing row's `xmin` follows the excluded row.
        reads_xmin: bool,
        checks: Vec<Check>,
    },
}

#[derive(Clone, Debug)]
pub struct UpdateOp {
    pub source: TargetSource,
    /// (ordinal, new value): all over the old row and extra columns, so `SET a = b, b = a` swaps.
    pub set: Vec<(usize, Expr)>,
    /// Whether row key or any unique index column is assigned: lock Exclusive, else NoKeyExclusive.
    pub changes_key: bool,
}

impl UpdateOp {
    pub fn lock_mode(&self) -> LockMode {
        if self.changes_key { LockMode::Exclusive } else { LockMode::NoKeyExclusive }
    }
}

#[derive(Clone, Debug)]
pub struct DeleteOp {
    pub source: TargetSource,
}

#[derive(Clone, Debug)]
pub struct MergeOp {
    /// Rows of [source][target][further columns]. The target's columns are NULL where no row
    /// matches, and so are those that no action reads.
    pub rel: Box<Rel>,
    pub plans: Plans,
    /// The two sides of the join in `rel`.
    pub source: SourceId,
    pub target: SourceId,
    /// The target's columns, and its hidden row id if it has one.
    pub target_row: Range<usize>,
    /// Where the target's row key is, in key order.
    pub key: Vec<usize>,
    /// For a partitioned target, the column with the partition's OID. `target_row` is then a
    /// [located row](crate::PartitionTree), and `key` is empty.
    pub partition: Option<usize>,
    /// If rows of the target may have no source row: a column that is NULL only then.
    pub source_mark: Option<usize>,
    /// The last column of `target_row`, if that is the row's `xmin`.
    pub xmin: Option<usize>,
    /// The column with the row's position in `actions`; NULL if no WHEN clause applies.
    pub choice: usize,
    pub actions: Vec<MergeAction>,
}

/// Its expressions are over a row of `MergeOp::rel`.
#[derive(Clone, Debug)]
pub enum MergeAction {
    Nothing,
    Delete,
    Update {
        set: Vec<(usize, Expr)>,
        changes_key: bool,
    },
    /// A whole row, like one of `InsertSource::Values`.
    Insert(Vec<Expr>),
}

/// What finds the rows to change. Each is locked, read again, and re-checked if it changed since the
/// statement's snapshot (READ COMMITTED).
#[derive(Clone, Debug)]
pub enum TargetSource {
    /// Straight key-value access; `filter` is over the row and decides again after locking.
    Keys {
        access: Access,
        filter: Option<Expr>,
        /// The whole WHERE clause over the row, key conditions included, for the second look at a
        /// row whose key columns may have changed (after an index access).
        recheck: Option<Expr>,
        /// Another index might be better, or the statement has hints: `Optimizer::choose_target` decides when it runs.
        is_contested: bool,
        label: Arc<Label>,
        plans: Plans,
    },
    /// Rows of [row key columns in key order, or the hidden row id as int8][extra columns]. A target
    /// that appears more than once is changed once. `joined` is what gives the table's own rows, each beside those of
    /// FROM or USING, which the extra columns begin with: rows that have changed since the snapshot take its place, and
    /// the query is asked again. `target`: the table alone, within `joined`, where a target may be found beside
    /// several rows, and the query answers the same twice.
    ///
    /// For a partitioned table or a parent, the rows begin with a [located row](crate::PartitionTree) in which only row key columns
    /// have values. Its last column, the partition's OID, counts as the first extra column. For a view with INSTEAD OF
    /// triggers they are [old row][extra columns], and `key_width` is zero.
    Rel {
        rel: Box<Rel>,
        plans: Plans,
        key_width: usize,
        joined: SourceId,
        target: Option<SourceId>,
        /// The first two extra columns, after `tableoid` if there is one, are the target's `xmin`.
        has_xmin: bool,
    },
    /// `WHERE CURRENT OF cursor`.
    CurrentOf(String),
}
