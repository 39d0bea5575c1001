//! CREATE, ALTER and DROP TRIGGER. The catalog checks which kinds of trigger a relation can have.

use super::routine::routines_named;
use crate::definitions::{stored_text, trigger_scope};
use crate::deparse::Tree;
use crate::planned::{ddl, skip};
use crate::query::scalar::row_expr::expr_without_subquery;
use crate::query::write::instead::view_as_table;
use crate::query::write::{target_column, target_table};
use crate::scope::Clause;
use crate::state::Binder;
use catalog::routine::FunctionRef;
use catalog::trigger::{BUILT_IN_FUNCTIONS, TriggerDescriptor};
use catalog::{BoundSql, Relation, TableDescriptor};
use plan::{CommentTarget, DdlPlan, Planned, TriggerChange};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::ast::{NameOnTable, ObjectName, StoredText, TriggerAction, TriggerClauses};
use syntax::schema::{TriggerConstraint, TriggerEnabled, TriggerEvent, TriggerTiming};
use syntax::{Result, Tok, tokenize};

pub(super) fn trigger_statement(
    binder: &mut Binder<'_>,
    on: &NameOnTable,
    action: &TriggerAction,
) -> Result<Planned> {
    if matches!(action, TriggerAction::Drop { if_exists: true })
        && let Some(notice) = notice_if_missing(on, "trigger", existing_trigger(binder, on))?
    {
        return Ok(skip(notice, "DROP TRIGGER"));
    }
    let (table, name) = (trigger_relation(binder, &on.table)?, on.name.name.clone());
    let (change, tag) = match action {
        TriggerAction::Create(clauses) => {
            let trigger = Box::new(new_trigger(binder, name, clauses, &table)?);
            (TriggerChange::Create { trigger, or_replace: clauses.or_replace }, "CREATE TRIGGER")
        }
        TriggerAction::Rename(to) => {
            (TriggerChange::Rename { from: name, to: to.name.clone() }, "ALTER TRIGGER")
        }
        TriggerAction::Drop { .. } => (TriggerChange::Drop(name), "DROP TRIGGER"),
    };
    Ok(ddl(DdlPlan::Trigger(table.oid, change), tag))
}

pub(super) fn existing_trigger(binder: &Binder<'_>, on: &NameOnTable) -> Result<CommentTarget> {
    let relation = binder.relation(&on.table)?.oid();
    let found =
        binder.context.catalog.triggers_on(relation).iter().find(|own| own.name == on.name.name);
    Ok(CommentTarget::Trigger {
        relation,
        trigger: found.ok_or_else(|| missing(on, "trigger"))?.oid,
    })
}

fn trigger_relation(binder: &mut Binder<'_>, name: &ObjectName) -> Result<Arc<TableDescriptor>> {
    match binder.relation(name)? {
        Relation::Table(table) => Ok(table.clone()),
        Relation::View(view) => Ok(Arc::new(view_as_table(view))),
        _ => target_table(binder, name),
    }
}

fn new_trigger(
    binder: &mut Binder<'_>,
    name: String,
    clauses: &TriggerClauses,
    table: &TableDescriptor,
) -> Result<TriggerDescriptor> {
    let mut update_columns = Vec::new();
    for column in &clauses.update_columns {
        let id = table.columns[target_column(binder, table, column)?].id;
        if update_columns.contains(&id) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_COLUMN,
                format!("column \"{}\" specified more than once", column.name),
            ));
        }
        update_columns.push(id);
    }
    let constraint = match &clauses.constraint {
        Some((own, Some(from))) => {
            Some(TriggerConstraint { referenced_table: Some(binder.relation(from)?.oid()), ..*own })
        }
        other => other.as_ref().map(|(own, _)| *own),
    };
    Ok(TriggerDescriptor {
        oid: 0,
        name,
        timing: clauses.timing,
        events: clauses.events.clone(),
        update_columns,
        for_each_row: clauses.for_each_row,
        when: clauses
            .when
            .as_ref()
            .map(|text| trigger_when(binder, text, clauses, table))
            .transpose()?,
        function: trigger_function(binder, &clauses.function)?,
        arguments: clauses.arguments.clone(),
        old_table: clauses.old_table.clone(),
        new_table: clauses.new_table.clone(),
        constraint,
        enabled: TriggerEnabled::Origin,
        parent: None,
        attached_by: None,
    })
}

const EXTENSION_FUNCTIONS: [&str; 2] = ["lo_manage", "moddatetime"];

pub(super) fn trigger_function(binder: &Binder<'_>, name: &ObjectName) -> Result<FunctionRef> {
    if name.schema().is_none_or(|schema| schema == "pg_catalog")
        && BUILT_IN_FUNCTIONS.iter().any(|(own, _)| *own == name.name())
    {
        return Ok(FunctionRef::BuiltIn(name.name().to_owned()));
    }
    let found = routines_named(binder, name)?.into_iter().find(|own| own.inputs().next().is_none());
    let catalog = binder.context.catalog;
    let extension = Some(name.name())
        .filter(|name| EXTENSION_FUNCTIONS.contains(name))
        .and_then(|name| catalog.extension_schema_of(binder.context.database, name));
    let of_extension = extension.filter(|own| {
        let is_its_schema = |schema: &str| catalog.schema_name(*own) == Some(schema);
        name.schema()
            .map_or_else(|| binder.search_path.iter().any(|own| is_its_schema(own)), is_its_schema)
    });
    let built_in = || of_extension.map(|_| FunctionRef::BuiltIn(name.name().to_owned()));
    found.map(|own| FunctionRef::Routine(own.oid)).or_else(built_in).ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function {name}() does not exist"))
    })
}

fn trigger_when(
    binder: &mut Binder<'_>,
    text: &StoredText,
    clauses: &TriggerClauses,
    table: &TableDescriptor,
) -> Result<BoundSql> {
    let scope = trigger_scope(table);
    let (bound, notes) =
        binder.noting(|b| expr_without_subquery(b, &text.expr, scope, Clause::TriggerWhen))?;
    for column in binder.resolver.coerce_to_boolean(bound, "argument of WHEN")?.columns() {
        let (trigger, values) = match column.checked_sub(table.columns.len()) {
            _ if !clauses.for_each_row => ("statement", "column values"),
            None if clauses.events.contains(&TriggerEvent::Insert) => ("INSERT", "OLD values"),
            Some(_) if clauses.events.contains(&TriggerEvent::Delete) => ("DELETE", "NEW values"),
            Some(at)
                if clauses.timing == TriggerTiming::Before
                    && table.columns[at].generated.is_some() =>
            {
                ("BEFORE", "NEW generated columns")
            }
            _ => continue,
        };
        let message = format!("{trigger} trigger's WHEN condition cannot reference {values}");
        return Err(binder.error(sqlstate::INVALID_OBJECT_DEFINITION, message, text.pos));
    }
    let sql = stored_text(binder, Tree::TriggerCondition(&text.expr), &notes, text)?;
    if clauses.timing == TriggerTiming::Before && reads_new_tableoid(&sql)? {
        let message = "BEFORE trigger's WHEN condition cannot reference NEW system columns";
        return Err(binder.error(sqlstate::FEATURE_NOT_SUPPORTED, message, text.pos));
    }
    Ok(sql)
}

/// The bound condition cannot tell, because `tableoid` becomes a constant.
fn reads_new_tableoid(sql: &str) -> Result<bool> {
    let wanted = [Tok::Word("new".to_owned()), Tok::Dot, Tok::Word("tableoid".to_owned())];
    Ok(tokenize(sql)?.windows(3).any(|name| name.iter().map(|own| &own.tok).eq(&wanted)))
}

pub(super) fn missing(on: &NameOnTable, kind: &str) -> SqlError {
    let (name, table) = (&on.name.name, on.table.name());
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("{kind} \"{name}\" for table \"{table}\" does not exist"),
    )
}

/// The notice of DROP ... IF EXISTS if `lookup` has missed the object or its table.
pub(super) fn notice_if_missing(
    on: &NameOnTable,
    kind: &str,
    lookup: Result<CommentTarget>,
) -> Result<Option<String>> {
    let Err(error) = lookup else { return Ok(None) };
    let (name, table) = (&on.name.name, &on.table);
    match error.sqlstate.as_str() {
        sqlstate::UNDEFINED_TABLE => Ok(Some(format!("{error}, skipping"))),
        sqlstate::UNDEFINED_OBJECT => {
            Ok(Some(format!("{kind} \"{name}\" for relation \"{table}\" does not exist, skipping")))
        }
        _ => Err(error),
    }
}
