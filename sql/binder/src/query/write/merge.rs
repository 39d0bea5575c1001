//! MERGE: one query joins the source with the target and chooses each row's WHEN clause.
//!
//! ```text
//! source LEFT JOIN target ON ...      an inner, right or full join if other rows have clauses
//!   ─▶ subqueries of the conditions ─▶ CASE WHEN ... THEN 0 WHEN ... THEN 1 END
//!   ─▶ subqueries of the values, each only for the rows of its clause
//! ```

use super::insert::{NewRow, insert_columns, write_planned, written_row};
use super::returning::bind_returning;
use super::updatable::{
    Command, Target, close_target, need_on_target, target_scope, view_checks, write_target,
};
use super::update::{assigns_key, bind_assignments, placed_scope};
use super::{bind_checks, bind_generated};
use crate::query::condition::restricted;
use crate::query::cte::{close_with, copy_into_clauses, open_with};
use crate::query::from::join_clause::combine;
use crate::query::from::partitions::row_key_columns;
use crate::query::from::system_columns::{ScanUse, scanned};
use crate::query::from::{Source, bind_from, bind_view, check_aliases};
use crate::query::locking::mark_rows;
use crate::query::policy::{Action, policy_checks, visible_rows};
use crate::query::scalar::bind_condition;
use crate::query::scalar::subquery::place_subqueries;
use crate::query::select::project;
use crate::scope::{Clause, Presence, Scope, placeholders};
use crate::simplify::simplify;
use crate::state::Binder;
use catalog::{Privileges, Relation, RowKey};
use datum::{PgVersion, SqlType};
use expr::{Comparison, Expr};
use plan::conditions::only_if;
use plan::optimize::Plans;
use plan::{Field, MergeAction, MergeOp, Planned, Rel, Returning, Tag, WriteOp, WritePlan};
use sql_error::{SqlError, sqlstate};
use std::ops::Range;
use syntax::Result;
use syntax::ast::{
    JoinCondition, JoinType, Merge, MergeAction as AstAction, MergeClause, MergeMatch, TableAlias,
};
use syntax::schema::PolicyCommand;

/// The source joined with the target.
struct Joined {
    source: Source,
    /// What WHEN NOT MATCHED sees.
    without_target: Scope,
    /// What WHEN NOT MATCHED BY SOURCE sees.
    without_source: Scope,
    /// As `MergeOp::source_mark`.
    source_mark: Option<usize>,
    target_row: Range<usize>,
    /// The columns of the target's row key. For a partitioned table: the partition's OID, then all that may be in one.
    key: Vec<usize>,
    xmin: Option<usize>,
}

pub(crate) fn merge_statement(binder: &mut Binder<'_>, merge: &Merge) -> Result<Planned> {
    let write = bind_merge(binder, merge)?;
    Ok(write_planned(binder, write, Tag("MERGE")))
}

pub(crate) fn bind_merge(binder: &mut Binder<'_>, merge: &Merge) -> Result<WritePlan> {
    check_clauses(merge)?;
    let open = merge.with.as_ref().map(|with| open_with(binder, with)).transpose()?;
    let relation = binder.relation(&merge.table)?;
    let kind = match relation {
        Relation::View(_) if binder.context.types.version == PgVersion::V15 => Some("views"),
        Relation::Table(table) if table.materialized.is_some() => Some("materialized views"),
        _ => None,
    };
    if let Some(kind) = kind {
        let message = format!("cannot execute MERGE on relation \"{}\"", relation.name());
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("This operation is not supported for {kind}.")));
    }
    let target = write_target(binder, &merge.table, command_of(merge))?;
    let [source, target_id] = [binder.fresh_source(), binder.fresh_source()];
    let joined = merge_join(binder, merge, &target, [source, target_id])?;
    binder.push_level(joined.source.scope.clone(), Clause::MergeWhen);
    let bound = merge_clauses(binder, merge, &target, &joined);
    let scope = joined.source.scope;
    let placed = bound.and_then(|(choice, mut actions)| {
        Ok((merge_query(binder, joined.source.rel, choice, &mut actions)?, actions))
    });
    binder.pop_level();
    let ((rel, choice), mut actions) = placed?;
    let mut read = joined.key.clone();
    read.extend(joined.xmin);
    // INSTEAD OF triggers get their old row from the query.
    read.extend(joined.target_row.clone().filter(|_| target.instead.is_some()));
    read.extend(actions.iter_mut().flat_map(values_of).flat_map(|value| value.columns()));
    let mut rel = without_unread(rel, &joined.target_row, &read);
    let mut returning = merge_returning(binder, merge, &target, scope, &rel, &joined.target_row)?;
    if let Some(mut open) = open {
        copy_into_clauses(binder, &mut open, returning.as_mut(), None)?;
        rel = close_with(binder, open, rel)?;
    }
    let mut checked: Vec<Action> = actions.iter().filter_map(checked_action).collect();
    if returning.is_some() && checked.contains(&Action::MergeInsert) {
        // A row that is returned must also pass the policies for SELECT.
        checked.push(Action::Insert);
    }
    close_target(binder, &target)?;
    let partition = target.table.covers_others().then(|| joined.key[0]);
    let op = MergeOp {
        rel: Box::new(simplify(rel, binder.resolver.ctx)?),
        plans: Plans::default(),
        source,
        target: target_id,
        target_row: joined.target_row,
        key: if partition.is_some() { Vec::new() } else { joined.key },
        partition,
        source_mark: joined.source_mark,
        xmin: joined.xmin,
        choice,
        actions,
    };
    Ok(WritePlan {
        op: WriteOp::Merge(op),
        checks: bind_checks(binder, &target.table, None)?,
        view_checks: view_checks(binder, &target)?,
        policies: policy_checks(binder, target.policies.as_ref(), &checked, true)?,
        instead: target.instead.is_some(),
        generated: bind_generated(binder, &target.table, None)?,
        returning,
        table: target.table,
    })
}

/// `scope` is over the rows of `rel`, in which the target is the last table.
fn merge_returning(
    binder: &mut Binder<'_>,
    merge: &Merge,
    target: &Target,
    scope: Scope,
    rel: &Rel,
    target_row: &Range<usize>,
) -> Result<Option<Returning>> {
    let (start, width) = (target_row.start, target.table.columns.len());
    let is_own = |at: usize| (start..start + width).contains(&at);
    let place = |at: usize| if is_own(at) { at - start } else { width + 1 + at };
    // A new row has no row id in the query.
    let has_row_id = target.table.covers_others() || target.table.row_key() == RowKey::Hidden;
    let reads_row_id = |expr: &Expr| has_row_id && expr.columns().contains(&(start + width));
    let mut scope = placed_scope(scope, &place, reads_row_id);
    scope.add_merge_action(width);
    let extras = [&[Field::new("merge_action", SqlType::Text.into())], &rel.fields[..]].concat();
    let position = scope.tables.len() - 1;
    Ok(bind_returning(binder, &merge.returning, (scope, position), &target.table, &extras)?.0)
}

fn merge_join(
    binder: &mut Binder<'_>,
    merge: &Merge,
    target: &Target,
    [source_id, target_id]: [plan::SourceId; 2],
) -> Result<Joined> {
    let has = |when| merge.clauses.iter().any(|clause| clause.when == when);
    let Source { rel, mut scope } = bind_from(binder, std::slice::from_ref(&merge.source))?;
    // A node of its own, which keeps its mark when a WITH query is inlined below it.
    let (mut columns, mut fields) = (columns_of(&rel), rel.fields.clone());
    let source_mark = has(MergeMatch::NotBySource).then_some(rel.width());
    if let Some(mark) = source_mark {
        columns.push(Expr::bool(true));
        fields.push(Field::new("", SqlType::Bool.into()));
        for table in scope.tables.iter_mut().filter(|own| own.presence == Presence::Always) {
            table.presence = Presence::Witness(mark, SqlType::Bool.into());
        }
    }
    let source = Source {
        rel: Rel { source: Some(source_id), fields, ..project(rel, columns, &[]) },
        scope,
    };
    let alias = merge.alias.clone().map(|name| TableAlias { name, columns: Vec::new() });
    let mut stored = match &target.instead {
        Some(view) => {
            let mut rows = bind_view(binder, view, &merge.table, alias.as_ref())?;
            // It stands where a table has its row id.
            mark_rows(&mut rows.rel);
            rows
        }
        None => scanned(
            binder,
            &target.table,
            &merge.table,
            alias.as_ref(),
            if target.is_view() { ScanUse::ChangeWithoutXmin } else { ScanUse::Merge },
            if target.is_view() { target.only } else { merge.only },
        )?,
    };
    if target.is_view() {
        stored.scope = target_scope(binder, target, &merge.table, alias.as_ref())?;
    }
    stored.rel.source = Some(target_id);
    let policies = target.policies.as_ref();
    let visible =
        policies.map(|own| visible_rows(binder, own, &[PolicyCommand::Select])).transpose()?;
    stored.rel = restricted(binder, stored.rel, visible.into_iter().chain(target.conditions()))?;
    let called = &stored.scope.tables[0].alias;
    if source.scope.tables.iter().any(|table| table.alias == *called) {
        return Err(SqlError::new(
            sqlstate::DUPLICATE_ALIAS,
            format!("name \"{called}\" specified more than once"),
        )
        .with_detail("The name is used both as MERGE target table and data source."));
    }
    check_aliases(&source.scope, &stored.scope)?;
    let start = source.rel.width();
    let target_row = start..start + stored.rel.width();
    let has_xmin =
        stored.scope.tables[0].system.iter().any(|at| stored.scope.columns[*at].name == "xmin");
    let end = target_row.end - usize::from(has_xmin);
    let key = match target.table.row_key() {
        _ if target.table.covers_others() => {
            let columns =
                row_key_columns(binder, &target.table).into_iter().map(|ordinal| start + ordinal);
            [end - 1, end - 2].into_iter().chain(columns).collect()
        }
        RowKey::Hidden => vec![end - 1],
        _ => target.table.row_key_ordinals().iter().map(|ordinal| start + ordinal).collect(),
    };
    let kind = match (has(MergeMatch::NotByTarget), has(MergeMatch::NotBySource)) {
        (false, false) => JoinType::Inner,
        (true, false) => JoinType::Left,
        (false, true) => JoinType::Right,
        (true, true) => JoinType::Full,
    };
    let mut without_source = Scope::default();
    without_source.append(stored.scope.clone(), start);
    let (without_target, on) = (source.scope.clone(), JoinCondition::On(merge.on.clone()));
    let source = combine(binder, kind, source, stored, false, &on, merge.on.pos)?;
    Ok(Joined {
        source,
        without_target,
        without_source,
        source_mark,
        target_row,
        key,
        xmin: has_xmin.then_some(end),
    })
}

/// The number of the clause that applies to a joined row, and the clauses' actions.
fn merge_clauses(
    binder: &mut Binder<'_>,
    merge: &Merge,
    target: &Target,
    joined: &Joined,
) -> Result<(Expr, Vec<MergeAction>)> {
    let key = Expr::column(joined.key[0], joined.source.rel.fields[joined.key[0]].ty.clone());
    let (mut branches, mut actions) = (Vec::new(), Vec::new());
    for (number, clause) in (0..).zip(&merge.clauses) {
        let scope = match clause.when {
            MergeMatch::Matched => &joined.source.scope,
            MergeMatch::NotByTarget => &joined.without_target,
            MergeMatch::NotBySource => &joined.without_source,
        };
        binder.level().scope = scope.clone();
        let has_target = clause.when != MergeMatch::NotByTarget;
        let mut applies = binder.resolver.is_null_value(key.clone(), has_target)?;
        if let Some(mark) = joined.source_mark {
            let has_source = clause.when != MergeMatch::NotBySource;
            let mark = Expr::column(mark, SqlType::Bool);
            let fits = binder.resolver.is_null_value(mark, has_source)?;
            applies = binder.resolver.and(vec![applies, fits])?;
        }
        if let Some(condition) = &clause.condition {
            applies = only_if(&applies, &bind_condition(binder, condition, "argument of WHEN")?);
        }
        branches.push((applies, Expr::int4(number)));
        actions.push(merge_action(binder, clause, target, joined.target_row.start)?);
    }
    Ok((Expr::Case { branches, otherwise: None, ty: SqlType::Int4.into() }, actions))
}

/// `start`: where the target's row begins.
fn merge_action(
    binder: &mut Binder<'_>,
    clause: &MergeClause,
    target: &Target,
    start: usize,
) -> Result<MergeAction> {
    Ok(match &clause.action {
        AstAction::Nothing => {
            binder.need(Privileges::SELECT, target.oid(), None);
            MergeAction::Nothing
        }
        AstAction::Delete => {
            need_on_target(binder, Privileges::DELETE, target, &[]);
            MergeAction::Delete
        }
        AstAction::Update(list) => {
            let set = binder
                .in_clause(Clause::UpdateSet, |b| bind_assignments(b, list, target, start))?;
            let assigned: Vec<usize> = set.iter().map(|(ordinal, _)| *ordinal).collect();
            let changes_key = assigns_key(binder, &target.table, &assigned);
            MergeAction::Update { set, changes_key }
        }
        AstAction::Insert { columns, overriding, values } => {
            let columns = insert_columns(binder, columns, target)?;
            let new = NewRow { target, columns, overriding: *overriding, pos: clause.pos };
            MergeAction::Insert(
                binder.in_clause(Clause::InsertValues, |b| written_row(b, &new, values))?,
            )
        }
    })
}

/// `rel` with the subqueries of the clauses and with `choice`, and the position of that.
fn merge_query(
    binder: &mut Binder<'_>,
    rel: Rel,
    mut choice: Expr,
    actions: &mut [MergeAction],
) -> Result<(Rel, usize)> {
    let same = |expr: &Expr| Some(expr.clone());
    let rel = place_subqueries(binder, rel, &mut [&mut choice], &same)?;
    let (at, mut columns) = (rel.width(), columns_of(&rel));
    let chosen = Expr::column(at, choice.ty().clone());
    columns.push(choice);
    let mut rel = project(rel, columns, &[]);
    for (number, action) in (0..).zip(actions) {
        let is_chosen =
            binder.resolver.compare(Comparison::Eq, chosen.clone(), Expr::int4(number), None)?;
        let mut values = values_of(action);
        values.retain(|value| !placeholders(value).is_empty());
        values.iter_mut().for_each(|value| **value = only_if(&is_chosen, value));
        rel = place_subqueries(binder, rel, &mut values, &same)?;
    }
    Ok((rel, at))
}

fn command_of(merge: &Merge) -> Command {
    let actions = || merge.clauses.iter().map(|clause| &clause.action);
    Command::Merge {
        inserts: actions().any(|own| matches!(own, AstAction::Insert { .. })),
        updates: actions().any(|own| matches!(own, AstAction::Update(_))),
        deletes: actions().any(|own| matches!(own, AstAction::Delete)),
    }
}

fn check_clauses(merge: &Merge) -> Result<()> {
    if merge.with.as_ref().is_some_and(|with| with.recursive) {
        return Err(SqlError::syntax("WITH RECURSIVE is not supported for MERGE statement"));
    }
    let mut is_settled = [false; 3];
    for clause in &merge.clauses {
        let is_settled = &mut is_settled[clause.when as usize];
        if std::mem::replace(is_settled, clause.condition.is_none()) {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(SqlError::syntax(message));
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
