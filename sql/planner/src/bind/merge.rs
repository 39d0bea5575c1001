//! MERGE: one query joins the source with the target and chooses each row's WHEN clause.
//!
//! ```text
//! source LEFT JOIN target ON ...      an inner join if no clause is WHEN NOT MATCHED
//!   ─▶ subqueries of the conditions ─▶ CASE WHEN ... THEN 0 WHEN ... THEN 1 END
//!   ─▶ subqueries of the values, each only for the rows of its clause
//! ```

use super::Binder;
use super::from::Source;
use super::insert::NewRow;
use super::policy::Action;
use super::scope::{Clause, Scope, placeholders};
use super::select::project;
use super::updatable::{Command, Target};
use crate::ast::{
    JoinCondition, JoinType, Merge, MergeAction as AstAction, MergeClause, TableAlias,
};
use crate::error::{PlanError, Result};
use crate::optimize::Plans;
use crate::optimize::barrier::only_if;
use crate::plan::{MergeAction, MergeOp, Planned, Rel, Tag, WriteOp, WritePlan};
use catalog::{Privileges, Relation, RowKey};
use datum::SqlType;
use expr::{Comparison, Expr};
use std::ops::Range;

/// The source joined with the target.
struct Joined {
    source: Source,
    /// What WHEN NOT MATCHED sees.
    without_target: Scope,
    target_row: Range<usize>,
    /// The columns of the target's row key. For a partitioned table: the partition's OID, then all that may be in one.
    key: Vec<usize>,
}

impl Binder<'_> {
    pub(crate) fn merge_statement(&mut self, merge: &Merge) -> Result<Planned> {
        check_clauses(merge)?;
        let open = merge.with.as_ref().map(|with| self.open_with(with)).transpose()?;
        let relation = self.relation(&merge.table)?;
        let kind = match relation {
            Relation::View(_) => Some("views"),
            Relation::Table(table) if table.materialized.is_some() => Some("materialized views"),
            _ => None,
        };
        if let Some(kind) = kind {
            let message = format!("cannot execute MERGE on relation \"{}\"", relation.name());
            return Err(PlanError::new("0A000", message)
                .detail(format!("This operation is not supported for {kind}.")));
        }
        let target = self.write_target(&merge.table, Command::Update)?;
        let [source, target_id] = [self.fresh_source(), self.fresh_source()];
        let joined = self.merge_join(merge, &target, [source, target_id])?;
        self.push_level(joined.source.scope.clone(), Clause::MergeWhen);
        let bound = self.merge_clauses(merge, &target, &joined);
        let placed = bound.and_then(|(choice, mut actions)| {
            Ok((self.merge_query(joined.source.rel, choice, &mut actions)?, actions))
        });
        self.pop_level();
        let ((rel, choice), mut actions) = placed?;
        let mut read = joined.key.clone();
        read.extend(actions.iter_mut().flat_map(values_of).flat_map(|value| value.columns()));
        let mut rel = without_unread(rel, &joined.target_row, &read);
        if let Some(open) = open {
            rel = self.close_with(open, rel)?;
        }
        let checked: Vec<Action> = actions.iter().filter_map(checked_action).collect();
        let partition = target.table.is_partitioned().then(|| joined.key[0]);
        let op = MergeOp {
            rel: Box::new(crate::access::simplify(rel, self.resolver.ctx)?),
            plans: Plans::default(),
            source,
            target: target_id,
            target_row: joined.target_row,
            key: if partition.is_some() { Vec::new() } else { joined.key },
            partition,
            choice,
            actions,
        };
        let write = WritePlan {
            op: WriteOp::Merge(op),
            checks: self.checks(&target.table, None)?,
            view_checks: Vec::new(),
            policies: self.policy_checks(target.policies.as_ref(), &checked, true)?,
            instead: false,
            generated: self.generated(&target.table, None)?,
            returning: None,
            table: target.table,
        };
        Ok(self.write_planned(write, Tag("MERGE")))
    }

    fn merge_join(
        &mut self,
        merge: &Merge,
        target: &Target,
        [source_id, target_id]: [crate::plan::SourceId; 2],
    ) -> Result<Joined> {
        let Source { rel, scope } = self.from(std::slice::from_ref(&merge.source))?;
        // A node of its own, which keeps its mark when a WITH query is inlined below it.
        let columns = columns_of(&rel);
        let fields = rel.fields.clone();
        let source = Source {
            rel: Rel { source: Some(source_id), fields, ..project(rel, columns, &[]) },
            scope,
        };
        let alias = merge.alias.clone().map(|name| TableAlias { name, columns: Vec::new() });
        let mut stored =
            self.scanned(&target.table, &merge.table, alias.as_ref(), true, merge.only)?;
        stored.rel.source = Some(target_id);
        stored.rel = self.readable(stored.rel, &target.table, false)?;
        let called = &stored.scope.tables[0].alias;
        if source.scope.tables.iter().any(|table| table.alias == *called) {
            return Err(PlanError::new(
                "42712",
                format!("name \"{called}\" specified more than once"),
            )
            .detail("The name is used both as MERGE target table and data source."));
        }
        self.check_aliases(&source.scope, &stored.scope)?;
        let start = source.rel.width();
        let target_row = start..start + stored.rel.width();
        let key = match target.table.row_key() {
            _ if target.table.is_partitioned() => {
                let columns =
                    self.row_key_columns(&target.table).into_iter().map(|ordinal| start + ordinal);
                [target_row.end - 1, target_row.end - 2].into_iter().chain(columns).collect()
            }
            RowKey::Hidden => vec![target_row.end - 1],
            _ => target.table.row_key_ordinals().iter().map(|ordinal| start + ordinal).collect(),
        };
        let inserts = merge.clauses.iter().any(|clause| !clause.is_matched);
        let kind = if inserts { JoinType::Left } else { JoinType::Inner };
        let (without_target, on) = (source.scope.clone(), JoinCondition::On(merge.on.clone()));
        let source = self.combine(kind, source, stored, false, &on, merge.on.pos)?;
        Ok(Joined { source, without_target, target_row, key })
    }

    /// The number of the clause that applies to a joined row, and the clauses' actions.
    fn merge_clauses(
        &mut self,
        merge: &Merge,
        target: &Target,
        joined: &Joined,
    ) -> Result<(Expr, Vec<MergeAction>)> {
        let key = Expr::column(joined.key[0], joined.source.rel.fields[joined.key[0]].ty.clone());
        let (mut branches, mut actions) = (Vec::new(), Vec::new());
        for (number, clause) in (0..).zip(&merge.clauses) {
            let scope =
                if clause.is_matched { &joined.source.scope } else { &joined.without_target };
            self.level().scope = scope.clone();
            let mut applies = self.resolver.is_null_value(key.clone(), clause.is_matched)?;
            if let Some(condition) = &clause.condition {
                applies = only_if(&applies, &self.condition(condition, "argument of WHEN")?);
            }
            branches.push((applies, Expr::int4(number)));
            actions.push(self.merge_action(clause, target, joined.target_row.start)?);
        }
        Ok((Expr::Case { branches, otherwise: None, ty: SqlType::Int4.into() }, actions))
    }

    /// `start`: where the target's row begins.
    fn merge_action(
        &mut self,
        clause: &MergeClause,
        target: &Target,
        start: usize,
    ) -> Result<MergeAction> {
        Ok(match &clause.action {
            AstAction::Nothing => {
                self.need(Privileges::SELECT, target.oid(), None);
                MergeAction::Nothing
            }
            AstAction::Delete => {
                self.need(Privileges::DELETE, target.oid(), None);
                MergeAction::Delete
            }
            AstAction::Update(list) => {
                let set =
                    self.in_clause(Clause::UpdateSet, |b| b.assignments(list, target, start))?;
                let assigned: Vec<usize> = set.iter().map(|(ordinal, _)| *ordinal).collect();
                let changes_key = self.assigns_key(&target.table, &assigned);
                MergeAction::Update { set, changes_key }
            }
            AstAction::Insert { columns, overriding, values } => {
                let columns = self.insert_columns(columns, target)?;
                let new = NewRow { target, columns, overriding: *overriding, pos: clause.pos };
                MergeAction::Insert(
                    self.in_clause(Clause::InsertValues, |b| b.written_row(&new, values))?,
                )
            }
        })
    }

    /// `rel` with the subqueries of the clauses and with `choice`, and the position of that.
    fn merge_query(
        &mut self,
        rel: Rel,
        mut choice: Expr,
        actions: &mut [MergeAction],
    ) -> Result<(Rel, usize)> {
        let same = |expr: &Expr| Some(expr.clone());
        let rel = self.place_subqueries(rel, &mut [&mut choice], &same)?;
        let (at, mut columns) = (rel.width(), columns_of(&rel));
        let chosen = Expr::column(at, choice.ty().clone());
        columns.push(choice);
        let mut rel = project(rel, columns, &[]);
        for (number, action) in (0..).zip(actions) {
            let is_chosen =
                self.resolver.compare(Comparison::Eq, chosen.clone(), Expr::int4(number), None)?;
            let mut values = values_of(action);
            values.retain(|value| !placeholders(value).is_empty());
            values.iter_mut().for_each(|value| **value = only_if(&is_chosen, value));
            rel = self.place_subqueries(rel, &mut values, &same)?;
        }
        Ok((rel, at))
    }
}

fn check_clauses(merge: &Merge) -> Result<()> {
    if merge.with.as_ref().is_some_and(|with| with.recursive) {
        return Err(PlanError::syntax("WITH RECURSIVE is not supported for MERGE statement"));
    }
    let mut is_settled = [false; 2];
    for clause in &merge.clauses {
        let is_settled = &mut is_settled[usize::from(clause.is_matched)];
        if std::mem::replace(is_settled, clause.condition.is_none()) {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(PlanError::syntax(message));
        }
    }
    Ok(())
}

fn checked_action(action: &MergeAction) -> Option<Action> {
    match action {
        MergeAction::Nothing => None,
        MergeAction::Delete => Some(Action::MergeDelete),
        MergeAction::Update { .. } => Some(Action::MergeUpdate),
        MergeAction::Insert(_) => Some(Action::MergeInsert),
    }
}

fn values_of(action: &mut MergeAction) -> Vec<&mut Expr> {
    match action {
        MergeAction::Nothing | MergeAction::Delete => Vec::new(),
        MergeAction::Update { set, .. } => set.iter_mut().map(|(_, value)| value).collect(),
        MergeAction::Insert(row) => row.iter_mut().collect(),
    }
}

fn columns_of(rel: &Rel) -> Vec<Expr> {
    rel.fields.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone())).collect()
}

/// `rel` with NULL for the columns of the target's row that are not `read`.
fn without_unread(rel: Rel, target_row: &Range<usize>, read: &[usize]) -> Rel {
    let mut columns = columns_of(&rel);
    for at in target_row.clone().filter(|at| !read.contains(at)) {
        columns[at] = Expr::null(rel.fields[at].ty.clone());
    }
    project(rel, columns, &[])
}
