//! INSERT ... ON CONFLICT: its arbiters and its action.

use super::updatable::{Target, target_scope};
use super::update::{assigns_key, bind_assignments};
use super::{bind_checks, bind_generated, row_scope, stored_expr};
use crate::query::condition::row_subqueries;
use crate::query::from::system_columns::is_mentioned;
use crate::query::from::table_fields;
use crate::query::scalar::{bind_condition, bind_exprs};
use crate::query::select::keys::depend_on_literals;
use crate::scope::{Clause, Scope, placeholders};
use crate::state::Binder;
use catalog::{IndexDescriptor, IndexId, Privileges, TableDescriptor};
use datum::{Category, SqlType};
use expr::Expr;
use plan::conditions::{is_same, only_if};
use plan::{ConflictAction, OnConflict, UndecidedArbiters, implies};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{
    Assignment, ConflictTarget, Expr as Ast, Ident, Insert, OnConflictClause, TableAlias,
};

/// `scope`: the target's columns.
pub(super) fn on_conflict(
    binder: &mut Binder<'_>,
    insert: &Insert,
    clause: &OnConflictClause,
    target: &Target,
    mut scope: Scope,
) -> Result<OnConflict> {
    let table = &*target.table;
    let mut undecided = UndecidedArbiters::default();
    let arbiters = match &clause.target {
        Some(ConflictTarget::Constraint(name)) => Some(vec![named_arbiter(binder, name, target)?]),
        Some(ConflictTarget::Columns { columns, classes, filter }) => Some(inferred_arbiters(
            binder,
            (columns, classes),
            filter.as_ref(),
            table,
            scope.clone(),
            &mut undecided,
        )?),
        None => None,
    };
    let Some((set, filter)) = &clause.update else {
        return Ok(OnConflict { arbiters, undecided, action: ConflictAction::Nothing });
    };
    if arbiters.is_none() {
        let message = "ON CONFLICT DO UPDATE requires inference specification or constraint name";
        return Err(binder
            .error(sqlstate::SYNTAX_ERROR, message, clause.pos)
            .with_hint("For example, ON CONFLICT (column_name)."));
    }
    if arbiters
        .iter()
        .flatten()
        .filter_map(|id| table.index_by_id(*id))
        .any(|index| !index.exclusion.is_empty())
    {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            "ON CONFLICT DO UPDATE not supported with exclusion constraints",
        ));
    }
    let name = Ident { name: "excluded".to_owned(), pos: clause.pos };
    let alias = TableAlias { name, columns: Vec::new() };
    let excluded = target_scope(binder, target, &insert.table, Some(&alias))?;
    scope.append(excluded, table.columns.len());
    scope.star.truncate(target.width());
    let reads_xmin = is_mentioned(binder, table, "xmin") && !target.is_view();
    if reads_xmin {
        scope.add_system_column("xmin", Expr::column(2 * table.columns.len(), SqlType::Xid));
    }
    binder.push_level(scope, Clause::UpdateSet);
    let bound = conflict_update(binder, set, filter.as_ref(), target);
    let level = binder.pop_level();
    let (mut set, mut filter) = bound?;
    for (_, value) in set.iter_mut().filter(|(_, value)| !placeholders(value).is_empty()) {
        // The subqueries of SET must not run for a row that WHERE rejects.
        if let Some(filter) = filter.as_ref().filter(|filter| !filter.is_volatile()) {
            *value = only_if(filter, value);
        }
    }
    let mut exprs: Vec<&mut Expr> =
        set.iter_mut().map(|(_, value)| value).chain(&mut filter).collect();
    let mut fields = [table_fields(table), table_fields(table)].concat();
    fields.extend(reads_xmin.then(|| plan::Field::new("xmin", SqlType::Xid.into())));
    let subqueries = row_subqueries(binder, fields, level.subqueries, &mut exprs)?;
    let assigned: Vec<usize> = set.iter().map(|(o, _)| *o).collect();
    let changes_key = assigns_key(binder, table, &assigned);
    let mut touched = assigned;
    touched.extend(bind_generated(binder, table, Some(&touched))?.iter().map(|(o, _)| *o));
    let checks = bind_checks(binder, table, Some(&touched))?;
    let action =
        ConflictAction::Update { set, filter, subqueries, changes_key, reads_xmin, checks };
    Ok(OnConflict { arbiters, undecided, action })
}

fn conflict_update(
    binder: &mut Binder<'_>,
    set: &[Assignment],
    filter: Option<&Ast>,
    target: &Target,
) -> Result<(Vec<(usize, Expr)>, Option<Expr>)> {
    let set = bind_assignments(binder, set, target, 0)?;
    let filter = filter.map(|f| bind_condition(binder, f, "argument of WHERE")).transpose()?;
    Ok((set, filter))
}

fn named_arbiter(binder: &mut Binder<'_>, name: &Ident, target: &Target) -> Result<IndexId> {
    let table = &*target.table;
    let Some(constraint) = table.constraint_named(&name.name).filter(|_| !target.is_view()) else {
        let (constraint, relation) = (&name.name, target.name());
        let message =
            format!("constraint \"{constraint}\" for table \"{relation}\" does not exist");
        return Err(binder.error(sqlstate::UNDEFINED_OBJECT, message, name.pos));
    };
    let Some(index) = constraint.index().and_then(|oid| table.index(oid)) else {
        let message = "constraint in ON CONFLICT clause has no associated index";
        return Err(binder.error(sqlstate::WRONG_OBJECT_TYPE, message, name.pos));
    };
    binder.note(|notes| notes.constraints.push(constraint.oid));
    binder.need_each(Privileges::SELECT, table.oid, &table.index_ordinals(index));
    Ok(index.id)
}

/// The unique indexes on exactly `columns`; a partial one only if `filter` implies its predicate.
fn inferred_arbiters(
    binder: &mut Binder<'_>,
    (columns, classes): (&[Ast], &[Option<Ident>]),
    filter: Option<&Ast>,
    table: &TableDescriptor,
    scope: Scope,
    undecided: &mut UndecidedArbiters,
) -> Result<Vec<IndexId>> {
    // An index names its class only if that is not the default one.
    if let Some(class) = classes.iter().flatten().find(|own| !own.name.ends_with("_pattern_ops")) {
        let what = format!("operator class {} in ON CONFLICT", class.name);
        return Err(SqlError::unsupported(what).at(binder.at(class.pos)));
    }
    binder.push_level(scope, Clause::IndexPredicate);
    let wanted = bind_exprs(binder, columns);
    let known = filter.map(|ast| bind_condition(binder, ast, "argument of WHERE")).transpose();
    let level = binder.pop_level();
    let (wanted, known) = (wanted?, known?.map(Expr::into_conjuncts).unwrap_or_default());
    if let Some(subquery) = level.subqueries.first() {
        return Err(binder.error(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in index predicate",
            subquery.pos,
        ));
    }
    let has_parameters =
        known.iter().any(|term| term.any(&mut |part| matches!(part, Expr::Param { .. })));
    let mut found = Vec::new();
    for index in table.unique_indexes().filter(|index| !index.lacks_partitions) {
        let keys = index_keys(binder, table, index)?;
        let has_all = |these: &[Expr], those: &[Expr]| {
            those.iter().all(|a| these.iter().any(|b| is_same(a, b)))
        };
        let has_class = |(key, class): (&Expr, &Option<Ident>)| {
            class.as_ref().is_none_or(|class| {
                let mut declared = index.operator_classes.iter();
                declared.any(|(at, name)| {
                    family(name) == family(&class.name)
                        && keys.get(*at).is_some_and(|own| is_same(own, key))
                })
            })
        };
        if !has_all(&wanted, &keys)
            || !has_all(&keys, &wanted)
            || !wanted.iter().zip(classes).all(has_class)
        {
            continue;
        }
        let predicate =
            index.predicate.as_ref().map(|sql| index_expr(binder, sql, table)).transpose()?;
        // No parameter implies a comparison with a number.
        let is_number = |part: &Expr| {
            part.as_const().is_some() && part.sql_type().category() == Category::Numeric
        };
        if predicate.as_ref().is_some_and(|own| own.any(&mut |part| is_number(part))) {
            depend_on_literals(binder);
        }
        match predicate.filter(|predicate| !implies(&known, predicate)) {
            None => found.push(index.id),
            Some(predicate) if has_parameters => undecided.predicates.push((index.id, predicate)),
            Some(_) => {}
        }
    }
    if !undecided.predicates.is_empty() {
        undecided.known = known;
        return Ok(found);
    }
    // The body of a routine may be older than the index, as it is in a dump.
    if found.is_empty() && binder.notes.borrow().is_none() {
        return Err(OnConflict::no_arbiter());
    }
    Ok(found)
}

fn family(class: &str) -> &str {
    if class == "varchar_pattern_ops" { "text_pattern_ops" } else { class }
}

fn index_keys(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    index: &IndexDescriptor,
) -> Result<Vec<Expr>> {
    let column = |ordinal: usize| match ordinal.checked_sub(table.first_expression()) {
        Some(at) => index_expr(binder, &index.expressions[at].sql, table),
        None => Ok(Expr::column(ordinal, table.columns[ordinal].ty.clone())),
    };
    table.index_ordinals(index).into_iter().map(column).collect()
}

fn index_expr(binder: &mut Binder<'_>, sql: &str, table: &TableDescriptor) -> Result<Expr> {
    stored_expr(binder, sql, row_scope(table, &table.name, 0), Clause::IndexPredicate)
}
