//! CREATE VIEW, CREATE MATERIALIZED VIEW and REFRESH.

use crate::definitions::stored_form;
use crate::definitions::typed_text::qualified_text;
use crate::deparse::Tree;
use crate::notes::Notes;
use crate::planned::{ddl, plan_query};
use crate::query::scalar::collation::derived_collation;
use crate::query::top_query;
use crate::query::write::updatable::why_not_updatable;
use crate::state::Binder;
use catalog::{BoundSql, ColumnId, Dependency, Relation, ViewColumn};
use plan::{DdlPlan, Planned, Rel};
use schema_changes::NewView;
use sql_error::{SqlError, sqlstate};
use syntax::ast::{Ident, ObjectName, Pos, Query, Stmt};
use syntax::{Result, Tok, tokenize};

pub(super) fn new_view(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    columns: &[Ident],
    query: &Query,
    definition: &(String, Pos),
) -> Result<NewView> {
    let schema = binder.creation_schema(name)?;
    let (rel, definition) = view_query(binder, query, definition)?;
    if columns.len() > rel.width() {
        let message = "CREATE VIEW specifies more column names than columns";
        return Err(binder.error(sqlstate::SYNTAX_ERROR, message, columns[rel.width()].pos));
    }
    let mut view_columns: Vec<ViewColumn> = Vec::new();
    for (i, field) in rel.fields.iter().enumerate() {
        let name = columns.get(i).map_or_else(|| field.name.clone(), |n| n.name.clone());
        if view_columns.iter().any(|c| c.name == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
        }
        if field.ty.ty.element_type().as_ref().unwrap_or(&field.ty.ty) == &datum::SqlType::Cstring {
            let message = format!("column \"{name}\" has pseudo-type cstring");
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        let collation = derived_collation(field, || {
            format!("could not determine which collation to use for view column \"{name}\"")
        })?;
        view_columns.push(ViewColumn { name, ty: field.ty.clone(), collation });
    }
    Ok(NewView {
        schema,
        name: name.name().to_string(),
        columns: view_columns,
        definition,
        dependencies: dependencies(binder),
        or_replace: false,
        options: Default::default(),
    })
}

/// The options of a view after SET or RESET.
pub(super) fn view_options(
    binder: &mut Binder<'_>,
    view: catalog::Oid,
    changes: &[(String, Option<String>)],
) -> Result<syntax::schema::ViewOptions> {
    let view = binder
        .context
        .catalog
        .view(view)
        .ok_or_else(|| SqlError::unsupported("altering a system view"))?;
    let mut options = view.options;
    for (name, value) in changes {
        syntax::set_view_option(&mut options, name, value.as_deref())?;
    }
    if options.check_option.is_some()
        && let Stmt::Query(query) =
            &*syntax::parse_one(&view.definition, catalog::TABLE_OPTIONS)?.ast
    {
        binder.apart(Some(view.search_path.clone()), |b| allow_check_option(b, query))?;
    }
    Ok(options)
}

pub(super) fn allow_check_option(binder: &mut Binder<'_>, query: &Query) -> Result<()> {
    let Some(why) = why_not_updatable(binder, query)? else { return Ok(()) };
    let message = "WITH CHECK OPTION is supported only on automatically updatable views";
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint(why))
}

/// The bound query, and its text as the catalog keeps it.
pub(super) fn view_query(
    binder: &mut Binder<'_>,
    query: &Query,
    (typed, pos): &(String, Pos),
) -> Result<(Rel, BoundSql)> {
    let (rel, notes) = binder.noting(|b| top_query(b, query))?;
    // Of the statements with a definition, only CREATE MATERIALIZED VIEW sees the variables of a routine.
    if notes.reads_parameters() && binder.variables.is_some() {
        let message = "materialized views may not be defined using bound parameters";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let sql = stored_form(binder, Tree::Query(query, &[]), &notes)?;
    // With all its parentheses it may be nested too deeply to be read back.
    let sql = if syntax::parse_one(&sql, catalog::TABLE_OPTIONS).is_ok() {
        sql
    } else {
        qualified_text(binder, typed, *pos, &notes)?
    };
    use_returned_columns(binder, &notes, &sql)?;
    Ok((rel, sql))
}

/// Makes `sql` depend on the columns that it names of the tables whose rows its functions return.
fn use_returned_columns(binder: &mut Binder<'_>, notes: &Notes, sql: &str) -> Result<()> {
    let catalog = binder.context.catalog;
    for (routine, _) in notes.routines.values() {
        let table = catalog.routine(*routine).and_then(|own| catalog.table(own.returns.oid()));
        let Some(table) = table else { continue };
        for token in tokenize(sql)? {
            if let Tok::Word(name) | Tok::Quoted(name) = &token.tok
                && let Some((ordinal, _)) = table.column_named(name)
            {
                binder.found.note_use(table.oid, Some(ordinal));
            }
        }
    }
    Ok(())
}

/// The relations and columns that the statement has used so far.
pub(super) fn dependencies(binder: &Binder<'_>) -> Vec<Dependency> {
    let dependency = |used: plan::RelationUse| {
        let table = binder.context.catalog.table(used.relation);
        let columns = used.columns.iter().filter_map(|o| match table {
            Some(table) => table.columns.get(*o).map(|c| c.id),
            None => Some(ColumnId(*o as u16 + 1)),
        });
        Dependency { relation: used.relation, columns: columns.collect() }
    };
    binder.found.uses().into_iter().map(dependency).collect()
}

/// The query runs with the privileges of the view's owner.
pub(super) fn bind_refresh(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    concurrently: bool,
    with_data: bool,
) -> Result<Planned> {
    let view = match binder.relation(name)? {
        Relation::Table(table) => binder.context.catalog.as_view(table.oid),
        _ => None,
    };
    let view = view.ok_or_else(|| {
        SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("\"{}\" is not a materialized view", name.name()),
        )
    })?;
    if concurrently && !with_data {
        return Err(SqlError::syntax(
            "CONCURRENTLY and WITH NO DATA options cannot be used together",
        ));
    }
    let statement = syntax::parse_one(&view.definition, catalog::TABLE_OPTIONS)?;
    let Stmt::Query(query) = &*statement.ast else {
        return Err(SqlError::new(
            sqlstate::INTERNAL_ERROR,
            format!("view \"{}\" is not a query", view.name),
        ));
    };
    binder.view = Some(view.clone());
    let rel = binder.apart(Some(view.search_path.clone()), |b| top_query(b, query))?;
    binder.view = None;
    let types = rel.fields.iter().map(|field| &field.ty.ty);
    if !types.eq(view.columns.iter().map(|column| &column.ty.ty)) {
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!(
                "the query of materialized view \"{}\" no longer has the types of its columns",
                view.name
            ),
        ));
    }
    let query = with_data.then(|| plan_query(binder, rel)).transpose()?.map(Box::new);
    Ok(ddl(DdlPlan::Refresh { table: view.oid, concurrently, query }, "REFRESH MATERIALIZED VIEW"))
}
