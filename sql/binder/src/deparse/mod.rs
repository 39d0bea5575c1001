//! Prints defaults, checks and queries from their syntax trees and from what the binder found out about them.
//!
//! ```text
//! typed    CHECK (state IN ('new', 'paid') AND total > 0)
//! stored   ((state IN ('new', 'paid')) AND (total > 0))
//! shown    (((state)::text = ANY ((ARRAY['new'::character varying, ...])::text[])) AND (total > (0)::numeric))
//! ```
//!
//! The stored form binds as the typed one did, but under any search path, time zone and date style, and with `*` and
//! NATURAL spelled out. The shown form is PostgreSQL's, which tools compare and parse. After a schema change, stored text
//! is bound in the old catalog and printed for the new one.
//!
//! ```text
//! notes.rs  what the binder records      expr.rs     operators and other constructs
//! call.rs   functions and windows        literal.rs  constants and casts
//! query.rs  SELECT, WITH and set operations          from.rs  FROM
//! body.rs   the bodies of routines       write.rs    INSERT, UPDATE, DELETE and MERGE
//! sql_json.rs  SQL/JSON syntax           xml.rs      XMLELEMENT and its kind
//! reference.rs  columns, rows and parameters         columns.rs  the names of columns after a change
//! expiration.rs  the expression by which rows expire
//! borrowing.rs  what a definition would do with another role's privileges
//! ```

mod body;
pub(crate) mod borrowing;
mod call;
mod columns;
mod defined;
pub(crate) mod expiration;
mod expr;
mod from;
mod literal;
pub(super) mod notes;
mod query;
mod reference;
mod sql_json;
mod write;
mod xml;

use super::Binder;
use super::facts::BindFacts;
use super::scope::{Clause, Scope};
use super::table::{NamedType, named_scope};
use crate::context::BindContext;
use ::expr::{EvalContext, ParamTypes, Resolver};
use catalog::definitions::{Context, Definition};
use catalog::deparse::Names;
use catalog::routine::RoutineDescriptor;
use catalog::view_shape::ViewShape;
use catalog::{BoundSql, Catalog, Oid, Rights, ViewDescriptor};
use datum::{ColumnType, TypeContext};
use notes::Notes;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use syntax::ast::{Expr as Ast, Query, Stmt};
use syntax::{PlanError, Result, parse_expr, parse_one};

/// Stands for a line break of the layout until the end, when the blanks before it are dropped. SQL text has none.
const BREAK: char = '\0';

#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Stored,
    Shown,
    /// Shown, with only the parentheses that PostgreSQL keeps when it is asked for `pretty`.
    Pretty,
}

/// What is printed.
#[derive(Clone, Copy)]
pub(super) enum Tree<'t> {
    /// With the type that it is assigned to, if any.
    Expr(&'t Ast, Option<&'t ColumnType>),
    /// A domain's check.
    OverValue(&'t Ast),
    /// Over the row of this table. May have subqueries.
    Policy(&'t Ast, Oid),
    /// Over `old` and `new`.
    TriggerCondition(&'t Ast),
    /// After RETURN in a routine's body.
    Returned(&'t Ast, &'t RoutineDescriptor),
    /// In BEGIN ATOMIC.
    Statement(&'t Stmt, &'t RoutineDescriptor),
    /// With the names that a view gives its columns, if they are to be shown.
    Query(&'t Query, &'t [&'t str]),
}

struct Printer<'a> {
    notes: &'a Notes,
    resolver: &'a Resolver<'a>,
    /// The catalog that the tree was bound in.
    bound_in: &'a Catalog,
    /// The catalog whose names are printed.
    catalog: &'a Catalog,
    names: Names<'a>,
    style: Style,
    tree: Tree<'a>,
    indent: usize,
    qualifies_columns: bool,
    /// The names that AS gives in a select list whose columns are not qualified.
    output_aliases: HashSet<String>,
    /// The first pass has printed a key of ORDER BY or the like that one of those names would capture.
    has_captured_key: bool,
    /// Some FROM clause is in scope.
    has_tables: bool,
    /// Literals stay as they are, unless they name objects: those of old stored text may depend on the session.
    keeps_values: bool,
    /// Each name in FROM, with its relation unless it is an alias or has several.
    taken: HashMap<String, Option<Oid>>,
    aliases: HashSet<String>,
    /// The names of WITH queries.
    queries: HashSet<String>,
    columns: columns::ColumnNames,
}

impl Printer<'_> {
    fn print(mut self) -> Result<String> {
        let text = match self.tree {
            Tree::Expr(ast, to) => self.assigned(ast, to)?,
            Tree::OverValue(ast) | Tree::TriggerCondition(ast) => self.assigned(ast, None)?,
            Tree::Policy(ast, table) => {
                let name = self.claim_name(table);
                self.taken.insert(name, None);
                self.in_two_passes(|p| p.assigned(ast, None))?
            }
            Tree::Returned(ast, _) => {
                format!("RETURN {}", self.in_two_passes(|p| p.assigned(ast, None))?)
            }
            Tree::Statement(statement, _) => {
                self.indented(1, |p| p.in_two_passes(|p| p.statement(statement)))?
            }
            Tree::Query(query, names) => self.in_two_passes(|p| Ok(p.query(query, names)?.0))?,
        };
        let lines: Vec<&str> = text.split(BREAK).map(|line| line.trim_end_matches(' ')).collect();
        let text = lines.join("\n");
        Ok(if self.style == Style::Stored { text.trim_start().to_owned() } else { text })
    }

    /// The first pass collects the names of the items of FROM and of their columns, which the text before them needs.
    fn in_two_passes(&mut self, print: impl Fn(&mut Self) -> Result<String>) -> Result<String> {
        print(self)?;
        print(self)
    }

    /// Prints a part of a statement that `has_tables` of its own.
    fn over_tables<T>(&mut self, has_tables: bool, inner: impl FnOnce(&mut Self) -> T) -> T {
        let around = self.has_tables;
        self.has_tables |= has_tables;
        let printed = inner(self);
        self.has_tables = around;
        printed
    }

    fn subquery(&mut self, query: &Query) -> Result<String> {
        let around = std::mem::replace(&mut self.qualifies_columns, true);
        let printed = self.query(query, &[]);
        self.qualifies_columns = around;
        Ok(printed?.0)
    }

    /// A new line, indented by `more` relative to the current level.
    fn line(&self, more: isize) -> String {
        format!("{BREAK}{}", " ".repeat(self.indent.saturating_add_signed(more)))
    }

    fn indented<T>(&mut self, by: usize, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.indent += by;
        let result = self.deeper(inner);
        self.indent -= by;
        result
    }

    fn deeper<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.resolver.ctx.charge(super::STEP_UNITS)?;
        plan::stack::with_stack(|| inner(self))
    }

    /// `a, b, c`.
    fn list<I: IntoIterator>(
        &mut self,
        items: I,
        mut each: impl FnMut(&mut Self, I::Item) -> Result<String>,
    ) -> Result<String> {
        let texts: Result<Vec<String>> = items.into_iter().map(|item| each(self, item)).collect();
        Ok(texts?.join(", "))
    }
}

impl Binder<'_> {
    /// Runs `bind` and returns what it recorded on the way.
    pub(super) fn noting<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Notes)> {
        let around = self.notes.replace(Some(Notes::default()));
        let was_off = std::mem::replace(&mut self.policies.is_off, true);
        let literals = self.resolver.record_literal_types(Some(HashMap::new()));
        let bound = bind(self);
        self.policies.is_off = was_off;
        let mut notes = self.notes.replace(around).unwrap_or_default();
        notes.literal_types = self.resolver.record_literal_types(literals).unwrap_or_default();
        Ok((bound?, notes))
    }

    /// The stored form of a tree that was bound under [`noting`](Self::noting).
    ///
    /// # Errors
    /// 42P02 if it reads a parameter of the statement.
    pub(super) fn stored_form(&self, tree: Tree<'_>, notes: &Notes) -> Result<BoundSql> {
        if let Some(number) = notes.first_parameter {
            return Err(PlanError::new("42P02", format!("there is no parameter ${number}")));
        }
        let (catalog, names) = (self.context.catalog, Names::qualifying(self.context.database));
        self.print(tree, notes, catalog, names, Style::Stored).map(BoundSql::from_binder)
    }

    fn print(
        &self,
        tree: Tree<'_>,
        notes: &Notes,
        catalog: &Catalog,
        names: Names<'_>,
        style: Style,
    ) -> Result<String> {
        // Its literals must not count as the statement's.
        let params = ParamTypes::default();
        let resolver = &Resolver::new(self.resolver.ctx, &params);
        let (bound_in, taken, aliases) = (self.context.catalog, HashMap::new(), HashSet::new());
        Printer {
            notes,
            resolver,
            bound_in,
            catalog,
            names,
            style,
            tree,
            indent: 0,
            qualifies_columns: matches!(
                tree,
                Tree::Query(..) | Tree::Statement(..) | Tree::TriggerCondition(_)
            ),
            output_aliases: HashSet::new(),
            has_captured_key: false,
            has_tables: false,
            keeps_values: style == Style::Stored && self.in_stored_text(),
            columns: columns::ColumnNames::default(),
            taken,
            aliases,
            queries: HashSet::new(),
        }
        .print()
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
        Context::Body(routine) => return body::with_statements(catalog, routine, types, print),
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
        binder.print(tree, notes, catalog, names, style)
    };
    let fixed = TypeContext::default();
    let texts =
        with_bound(bound_in, names.database, definition, names.types.unwrap_or(&fixed), print)?;
    Ok(match definition.context {
        Context::Body(_) => body::assemble(definition.sql, &texts),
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
                return Err(PlanError::new("XX000", "a view's definition is not a query"));
            };
            let (_, notes) = binder.noting(|b| b.top_query(query))?;
            let names: Vec<&str> = view.columns.iter().map(|column| column.name.as_str()).collect();
            return print(binder, Tree::Query(query, &names), &notes);
        }
        Context::Body(_) => {
            return Err(PlanError::new("XX000", "a routine's body is not an expression"));
        }
        Context::Default(_) | Context::Row(None) => Scope::default(),
        Context::Row(Some(table)) | Context::Policy(table) => binder.policy_scope(table),
        Context::Trigger(table) => Binder::trigger_scope(table),
        Context::Value(ty) => named_scope("", &[NamedType::value(ty)]),
    };
    let ast = parse_expr(definition.sql)?;
    let is_policy = matches!(definition.context, Context::Policy(_));
    binder.push_level(scope, if is_policy { Clause::Policy } else { Clause::Check });
    let (_, notes) = binder.noting(|b| b.expr(&ast))?;
    let tree = match definition.context {
        Context::Default(ty) => Tree::Expr(&ast, Some(ty)),
        Context::Policy(table) => Tree::Policy(&ast, table.oid),
        Context::Trigger(_) => Tree::TriggerCondition(&ast),
        Context::Value(_) => Tree::OverValue(&ast),
        Context::Row(_) | Context::Query(_) | Context::Body(_) => Tree::Expr(&ast, None),
    };
    print(binder, tree, &notes)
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
            _ = binder.print(tree, notes, catalog, Names::qualifying(database), Style::Stored);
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
        let origins = binder.top_query(query)?.fields.iter().map(|own| own.origin).collect();
        Ok(ViewShape { base: binder.base_relation(query)?, origins })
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
        let condition =
            binder.stored_expr(sql, Binder::trigger_scope(table), Clause::TriggerWhen)?;
        Ok(binder.resolver.coerce_to_boolean(condition, "argument of WHEN")?)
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
        Ok(binder.noting(|own| own.row_expr(&ast, "", &row, Clause::Check))?.0)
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
        let bound = binder.stored_expr(
            sql,
            Binder::row_scope(table, &table.name, 0),
            Clause::PublicationFilter,
        )?;
        Ok(binder.resolver.coerce_to_boolean(bound, "argument of PUBLICATION WHERE")?)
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
    let (ty, base, sql) =
        found.ok_or_else(|| PlanError::new("XX000", "a domain's check is missing"))?;
    let bind = |binder: &mut Binder<'_>| binder.over_value(sql, base);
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
