//! Stored SQL, such as views, defaults and checks: makes its stored form, and binds that again outside any statement.

pub(crate) mod body;
pub(crate) mod borrowing;
pub(crate) mod expiration;
pub(crate) mod typed_text;

use crate::context::BindContext;
use crate::deparse::{Style, Tree, print_tree};
use crate::facts::BindFacts;
use crate::notes::Notes;
use crate::query::scalar::bind_expr;
use crate::query::scalar::domains::over_value;
use crate::query::scalar::row_expr::{NamedType, named_scope, row_expr};
use crate::query::top_query;
use crate::query::write::updatable::base_relation;
use crate::query::write::{row_scope, stored_expr};
use crate::scope::{Clause, Scope};
use crate::state::Binder;
use body::{assemble, with_statements};
use catalog::definitions::{Context, Definition};
use catalog::deparse::Names;
use catalog::view_shape::ViewShape;
use catalog::{BoundSql, Catalog, Oid, Rights, TableDescriptor, ViewDescriptor};
use datum::{ColumnType, TypeContext};
use expr::{EvalContext, ParamTypes, Resolver};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use syntax::ast::{Stmt, StoredText};
use syntax::{Result, parse_expr, parse_one};
use typed_text::qualified_text;

/// The stored form of a tree that was bound under [`Binder::noting`].
///
/// # Errors
/// 42P02 if it reads a parameter of the statement.
pub(crate) fn stored_form(binder: &Binder<'_>, tree: Tree<'_>, notes: &Notes) -> Result<BoundSql> {
    if let Some(number) = notes.first_parameter {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_PARAMETER,
            format!("there is no parameter ${number}"),
        ));
    }
    let (catalog, names) = (binder.context.catalog, Names::qualifying(binder.context.database));
    print_tree(binder, tree, notes, catalog, names, Style::Stored).map(BoundSql::from_binder)
}

/// A [`catalog::definitions::Printer`].
pub fn print_definition(
    catalog: &Catalog,
    names: Names<'_>,
    definition: Definition<'_>,
    is_pretty: bool,
) -> Option<String> {
    let style = if is_pretty { Style::Pretty } else { Style::Shown };
    reprint([catalog; 2], names, definition, style).ok()
}

/// The text that means in `after` what `old` meant in `before`. `None` if `new`, the same definition in `after`, does.
pub fn respell_definition(
    before: &Catalog,
    after: &Catalog,
    database: Oid,
    [old, new]: [Definition<'_>; 2],
) -> Option<BoundSql> {
    let names = Names::qualifying(database);
    let meant = reprint([before, after], names, old, Style::Stored).ok()?;
    let found = reprint([after; 2], names, new, Style::Stored);
    (!found.is_ok_and(|found| found == meant)).then(|| BoundSql::from_binder(meant))
}

/// A [`catalog::definitions::CallFinder`].
pub fn objects_used(
    catalog: &Catalog,
    database: Oid,
    definition: Definition<'_>,
) -> Option<Vec<Oid>> {
    let used = |binder: &Binder<'_>, tree: Tree<'_>, notes: &Notes| {
        // Only the printer visits each constant with its final type. Old text may bind and yet have no stored form.
        if definition.sql.contains('\'') {
            _ = print_tree(
                binder,
                tree,
                notes,
                catalog,
                Names::qualifying(database),
                Style::Stored,
            );
        }
        let mut used: BTreeSet<Oid> = notes.named.take();
        used.extend(notes.routines.values().map(|(oid, _)| *oid));
        used.extend(notes.constraints.iter().copied());
        Ok(used)
    };
    let all = with_bound(catalog, database, definition, &TypeContext::default(), used).ok()?;
    Some(all.into_iter().flatten().collect())
}

/// A [`catalog::view_shape::Inspector`].
pub fn view_shape(catalog: &Catalog, oid: Oid) -> Option<ViewShape> {
    let view = catalog.as_view(oid)?;
    let statement = parse_one(&view.definition, catalog::TABLE_OPTIONS).ok()?;
    let Stmt::Query(query) = &*statement.ast else { return None };
    let inspect = |binder: &mut Binder<'_>| {
        binder.policies.is_off = true;
        let origins = top_query(binder, query)?.fields.iter().map(|own| own.origin).collect();
        Ok(ViewShape { base: base_relation(binder, query)?, origins })
    };
    let types = TypeContext::default();
    with_binder(catalog, view.database, Some(view.clone()), &view.definition, &types, inspect).ok()
}

/// A trigger's WHEN, over the old row followed by the new one.
///
/// # Errors
/// Those of binding its text.
pub fn bind_trigger_condition(
    table: &catalog::TableDescriptor,
    sql: &str,
    context: &BindContext<'_>,
) -> Result<::expr::Expr> {
    with_context(context, sql, |binder| {
        let condition = stored_expr(binder, sql, trigger_scope(table), Clause::TriggerWhen)?;
        binder.resolver.coerce_to_boolean(condition, "argument of WHEN")
    })
}

/// Whether the check or the default of a domain over `value` calls a routine or a volatile function.
/// True also if it does not bind.
pub fn may_have_effects(
    catalog: &Catalog,
    database: Oid,
    sql: &BoundSql,
    value: &ColumnType,
) -> bool {
    let bind = |binder: &mut Binder<'_>| {
        let (ast, row) = (parse_expr(sql)?, [NamedType::value(value)]);
        Ok(binder.noting(|own| row_expr(own, &ast, "", &row, Clause::Check))?.0)
    };
    let bound = with_binder(catalog, database, None, sql, &TypeContext::default(), bind);
    bound.ok().is_none_or(|own| own.calls_routine() || own.is_volatile())
}

/// A publication's filter, over the row of `table`.
///
/// # Errors
/// Those of binding its text.
pub fn row_filter(
    catalog: &Catalog,
    table: &catalog::TableDescriptor,
    sql: &str,
) -> Result<::expr::Expr> {
    let bind = |binder: &mut Binder<'_>| {
        let bound =
            stored_expr(binder, sql, row_scope(table, &table.name, 0), Clause::PublicationFilter)?;
        binder.resolver.coerce_to_boolean(bound, "argument of PUBLICATION WHERE")
    };
    with_binder_of(table.owner, catalog, table.database, None, sql, &TypeContext::default(), bind)
}

/// A check of a domain, over column zero.
///
/// # Errors
/// Those of binding its text.
pub fn domain_check(catalog: &Catalog, domain: Oid, check: Oid) -> Result<::expr::Expr> {
    let found = catalog.domain_check(check).filter(|(ty, _)| ty.oid == domain);
    let found = found.and_then(|(ty, check)| Some((ty, &ty.domain()?.base, &check.sql)));
    let (ty, base, sql) = found
        .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a domain's check is missing"))?;
    let bind = |binder: &mut Binder<'_>| over_value(binder, sql, base);
    with_binder_of(ty.owner, catalog, ty.database, None, sql, &TypeContext::default(), bind)
}

/// # Errors
/// Those of binding the text.
pub fn check_definition(
    catalog: &Catalog,
    database: Oid,
    definition: Definition<'_>,
) -> Result<()> {
    with_bound(catalog, database, definition, &TypeContext::default(), |_, _, _| Ok(())).map(drop)
}

/// An expression as the catalog keeps it.
pub(crate) fn stored_text(
    binder: &Binder<'_>,
    tree: Tree<'_>,
    notes: &Notes,
    typed: &StoredText,
) -> Result<BoundSql> {
    let sql = stored_form(binder, tree, notes)?;
    // With all its parentheses it may be nested too deeply to be read back.
    if syntax::parse_expr(&sql).is_ok() {
        Ok(sql)
    } else {
        qualified_text(binder, &typed.sql, typed.pos, notes)
    }
}

/// A binder for stored text, outside any statement.
fn with_binder<T>(
    catalog: &Catalog,
    database: Oid,
    view: Option<Arc<ViewDescriptor>>,
    sql: &str,
    types: &TypeContext,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T>,
) -> Result<T> {
    with_binder_of(catalog::builtin::BOOTSTRAP_ROLE, catalog, database, view, sql, types, bind)
}

/// The same for text of `owner` that will be evaluated.
fn with_binder_of<T>(
    owner: Oid,
    catalog: &Catalog,
    database: Oid,
    view: Option<Arc<ViewDescriptor>>,
    sql: &str,
    types: &TypeContext,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T>,
) -> Result<T> {
    let public = ["public".to_owned()];
    let context = BindContext {
        catalog,
        database,
        search_path: view.as_ref().map_or(&public[..], |view| &view.search_path[..]),
        param_types: &[],
        types,
        user: "",
        session_user: "",
        rights: &Rights::for_stored_text(owner),
        row_security: false,
        privilege_rules: types.version,
        optimizer: None,
        interrupt: &|| Ok(()),
    };
    with_context(&context, sql, |binder| {
        binder.view.clone_from(&view);
        bind(binder)
    })
}

fn with_context<T>(
    context: &BindContext<'_>,
    sql: &str,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T>,
) -> Result<T> {
    let (facts, params) =
        (BindFacts { context, is_stored_text: AtomicBool::new(true) }, ParamTypes::default());
    let eval = EvalContext::new(context.types, &facts);
    let mut binder = Binder::new(&facts, sql, Resolver::new(&eval, &params));
    bind(&mut binder)
}

/// Binds stored text, and lets `print` have it, or each statement of a body.
fn with_bound<T>(
    catalog: &Catalog,
    database: Oid,
    definition: Definition<'_>,
    types: &TypeContext,
    print: impl Fn(&Binder<'_>, Tree<'_>, &Notes) -> Result<T>,
) -> Result<Vec<T>> {
    let view = match definition.context {
        Context::Body(routine) => return with_statements(catalog, routine, types, print),
        Context::Query(relation) => catalog.as_view(relation),
        Context::Default(_)
        | Context::Row(_)
        | Context::Policy(_)
        | Context::Trigger(_)
        | Context::Value(_) => None,
    };
    with_binder(catalog, database, view, definition.sql, types, |binder| {
        Ok(vec![bind_and_print(binder, definition, print)?])
    })
}

/// Binds stored text in `bound_in`, and prints it for `catalog`.
fn reprint(
    [bound_in, catalog]: [&Catalog; 2],
    names: Names<'_>,
    definition: Definition<'_>,
    style: Style,
) -> Result<String> {
    let print = |binder: &Binder<'_>, tree: Tree<'_>, notes: &Notes| {
        let tree = match tree {
            Tree::Query(query, _) if style == Style::Stored => Tree::Query(query, &[]),
            other => other,
        };
        print_tree(binder, tree, notes, catalog, names, style)
    };
    let fixed = TypeContext::default();
    let texts =
        with_bound(bound_in, names.database, definition, names.types.unwrap_or(&fixed), print)?;
    Ok(match definition.context {
        Context::Body(_) => assemble(definition.sql, &texts),
        _ => texts.concat(),
    })
}

fn bind_and_print<T>(
    binder: &mut Binder<'_>,
    definition: Definition<'_>,
    print: impl FnOnce(&Binder<'_>, Tree<'_>, &Notes) -> Result<T>,
) -> Result<T> {
    let scope = match definition.context {
        Context::Query(_) => {
            let statement = parse_one(definition.sql, catalog::TABLE_OPTIONS)?;
            let (Stmt::Query(query), Some(view)) = (&*statement.ast, binder.view.clone()) else {
                return Err(SqlError::new(
                    sqlstate::INTERNAL_ERROR,
                    "a view's definition is not a query",
                ));
            };
            let (_, notes) = binder.noting(|b| top_query(b, query))?;
            let names: Vec<&str> = view.columns.iter().map(|column| column.name.as_str()).collect();
            return print(binder, Tree::Query(query, &names), &notes);
        }
        Context::Body(_) => {
            return Err(SqlError::new(
                sqlstate::INTERNAL_ERROR,
                "a routine's body is not an expression",
            ));
        }
        Context::Default(_) | Context::Row(None) => Scope::default(),
        Context::Row(Some(table)) | Context::Policy(table) => policy_scope(binder, table),
        Context::Trigger(table) => trigger_scope(table),
        Context::Value(ty) => named_scope("", &[NamedType::value(ty)]),
    };
    let ast = parse_expr(definition.sql)?;
    let is_policy = matches!(definition.context, Context::Policy(_));
    binder.push_level(scope, if is_policy { Clause::Policy } else { Clause::Check });
    let (_, notes) = binder.noting(|b| bind_expr(b, &ast))?;
    let tree = match definition.context {
        Context::Default(ty) => Tree::Expr(&ast, Some(ty)),
        Context::Policy(table) => Tree::Policy(&ast, table.oid),
        Context::Trigger(_) => Tree::TriggerCondition(&ast),
        Context::Value(_) => Tree::OverValue(&ast),
        Context::Row(_) | Context::Query(_) | Context::Body(_) => Tree::Expr(&ast, None),
    };
    print(binder, tree, &notes)
}

/// The table's row, under a name that follows when the table is renamed.
pub(crate) fn policy_scope(binder: &Binder<'_>, table: &TableDescriptor) -> Scope {
    let mut scope = row_scope(table, &table.name, 0);
    scope.tables[0].schema = binder.context.catalog.schema_name(table.schema).map(str::to_owned);
    scope
}

/// What WHEN sees: the old row, followed by the new one.
pub(crate) fn trigger_scope(table: &TableDescriptor) -> Scope {
    let mut scope = row_scope(table, "old", 0);
    scope.append(row_scope(table, "new", 0), table.columns.len());
    scope
}
