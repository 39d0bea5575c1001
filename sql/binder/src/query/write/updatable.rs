//! The relation that a statement writes to: a table, or a simple view of one.
//!
//! A write to a view is a write to its table under other names. The view's columns become
//! expressions over the table's row, and its WHERE is added to the statement's:
//!
//! ```text
//! CREATE VIEW v AS SELECT id, n AS m, n * 2 AS twice FROM t WHERE n > 0
//! UPDATE v SET m = twice WHERE id = 1   ─▶   UPDATE t SET n = n * 2 WHERE n > 0 AND id = 1
//! ```
//!
//! The role needs its privileges on the view, and the view's owner the same on what is below it.
//! <https://www.postgresql.org/docs/15/sql-createview.html#SQL-CREATEVIEW-UPDATABLE-VIEWS>

use super::instead::{has_instead_trigger, takes_event, view_as_table};
use super::{target_column, target_table};
use crate::findings::Requirement;
use crate::query::condition::{Condition, row_check};
use crate::query::from::virtual_columns::refuse_overridden;
use crate::query::from::{bind_from, named_source, show_known, stored_table};
use crate::query::policy::{Policies, policies_of};
use crate::query::scalar::bind_condition;
use crate::query::select::{Output, select_list};
use crate::scope::{Clause, Level, Scope, placeholders};
use crate::state::Binder;
use catalog::{ColumnId, Oid, Privileges, Relation, TableDescriptor, ViewDescriptor};
use datum::SqlType;
use expr::Expr;
use plan::{Field, Rel, RelNode, RowCheck};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{FromItem, Ident, ObjectName, Query, Select, SetExpr, Stmt, TableAlias};
use syntax::schema::TriggerEvent;

const NO_COLUMNS: &str = "Views that have no updatable columns are not automatically updatable.";
const NOT_ONE_RELATION: &str =
    "Views that do not select from a single table or view are not automatically updatable.";

/// A SELECT with the one relation that it reads, or why a query is not that simple.
type Simple<'q> =
    std::result::Result<(&'q Select, &'q ObjectName, Option<&'q TableAlias>), &'static str>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Insert,
    Update,
    Delete,
    /// With the kinds of its actions.
    Merge {
        inserts: bool,
        updates: bool,
        deletes: bool,
    },
}

pub(crate) struct Target {
    pub table: Arc<TableDescriptor>,
    command: Command,
    /// From the one that reads the table to the one that the statement names.
    views: Vec<View>,
    /// The view that `table` stands for, if INSTEAD OF triggers do the writing.
    pub instead: Option<Arc<ViewDescriptor>>,
    pub policies: Option<Policies>,
    /// A view reads ONLY the table.
    pub only: bool,
}

struct View {
    descriptor: Arc<ViewDescriptor>,
    /// Over the table's row.
    columns: Vec<Output>,
    /// For each of `columns`, which column of the relation below it is, if it is one.
    sources: Vec<Option<usize>>,
    /// Positions in `columns` of those with a subquery, `ctid` or `xmin`, which are NULL there.
    unreadable: Vec<usize>,
    condition: Option<Condition>,
    /// Privileges for reading the relation below. They are needed only if the statement reads the view.
    reads: BTreeSet<Requirement>,
}

impl Target {
    fn of_table(table: Arc<TableDescriptor>, command: Command) -> Self {
        Self { table, command, views: Vec::new(), instead: None, policies: None, only: false }
    }

    pub fn is_view(&self) -> bool {
        !self.views.is_empty()
    }

    /// Of the relation that the statement names, as are the next three.
    pub fn name(&self) -> &str {
        self.views.last().map_or(&self.table.name, |view| &view.descriptor.name)
    }

    pub fn oid(&self) -> Oid {
        self.views.last().map_or(self.table.oid, |view| view.descriptor.oid)
    }

    pub fn width(&self) -> usize {
        self.views.last().map_or(self.table.columns.len(), |view| view.columns.len())
    }

    pub fn column_name(&self, column: usize) -> &str {
        match self.views.last() {
            Some(view) => &view.columns[column].name,
            None => &self.table.columns[column].name,
        }
    }

    /// The table's column behind one of the named relation.
    ///
    /// # Errors
    /// 0A000 for a column that a view computes.
    pub fn ordinal(&self, column: usize) -> Result<usize> {
        self.views.iter().rev().try_fold(column, |column, view| {
            view.sources[column].ok_or_else(|| {
                let (name, view) = (&view.columns[column].name, &view.descriptor.name);
                let message =
                    format!("cannot {} column \"{name}\" of view \"{view}\"", self.command.verb());
                SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(
                    "View columns that are not columns of their base relation are not updatable.",
                )
            })
        })
    }

    /// The default that each view has for a column of the table, the innermost first.
    fn view_defaults(&self, ordinal: usize) -> impl Iterator<Item = Option<&catalog::BoundSql>> {
        let mut shown = vec![ordinal];
        self.views.iter().map(move |view| {
            shown = (0..view.sources.len())
                .filter(|at| view.sources[*at].is_some_and(|own| shown.contains(&own)))
                .collect();
            shown.iter().find_map(|at| view.descriptor.default_at(*at))
        })
    }

    /// The conditions of the views, the innermost first.
    pub fn conditions(&self) -> Vec<Condition> {
        let mut conditions: Vec<Condition> = Vec::new();
        for view in &self.views {
            conditions.extend(view.condition.clone());
            if let Some(last) = conditions.last_mut() {
                last.is_barrier |= view.descriptor.options.security_barrier;
            }
        }
        conditions
    }
}

/// The value for a column of the table that an INSERT leaves to its default, if a view has one.
pub(super) fn view_default(
    binder: &mut Binder<'_>,
    target: &Target,
    ordinal: usize,
) -> Result<Option<Expr>> {
    target
        .view_defaults(ordinal)
        .flatten()
        .last()
        .map(|sql| super::default_from(binder, sql, &target.table.columns[ordinal]))
        .transpose()
}

/// What `SET column = DEFAULT` assigns through a view. As in PostgreSQL, the defaults of the relations below it do not count.
pub(super) fn updated_default(
    binder: &mut Binder<'_>,
    target: &Target,
    ordinal: usize,
) -> Result<Expr> {
    let column = &target.table.columns[ordinal];
    let own = target.view_defaults(ordinal).last().flatten();
    match own.or_else(|| super::domain_default(binder, &column.ty)) {
        Some(sql) => super::default_from(binder, sql, column),
        None => super::assign(binder, Expr::null(column.ty.ty.clone()), column, 0),
    }
}

/// The conditions that new rows must meet WITH CHECK OPTION, named after their views.
pub(super) fn view_checks(binder: &mut Binder<'_>, target: &Target) -> Result<Vec<RowCheck>> {
    let (mut checks, mut is_cascaded) = (Vec::new(), false);
    for View { descriptor, condition, .. } in target.views.iter().rev() {
        let option = descriptor.options.check_option;
        is_cascaded |= option == Some(syntax::schema::CheckOption::Cascaded);
        if let Some(condition) = condition.as_ref().filter(|_| is_cascaded || option.is_some()) {
            checks
                .insert(0, row_check(binder, &descriptor.name, condition.clone(), &target.table)?);
        }
    }
    Ok(checks)
}

/// # Errors
/// 55000 for a view that is not updatable, and those of `target_table`.
pub(crate) fn write_target(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    command: Command,
) -> Result<Target> {
    let Relation::View(view) = binder.relation(name)? else {
        let table = target_table(binder, name)?;
        return Ok(Target {
            policies: policies_of(binder, &table)?,
            ..Target::of_table(table, command)
        });
    };
    binder.found.note_use(view.oid, None);
    if has_instead_trigger(view, command) {
        return Ok(Target {
            instead: Some(view.clone()),
            ..Target::of_table(Arc::new(view_as_table(view)), command)
        });
    }
    let statement = syntax::parse_one(&view.definition, catalog::TABLE_OPTIONS)?;
    let Stmt::Query(query) = &*statement.ast else {
        return Err(SqlError::new(
            sqlstate::INTERNAL_ERROR,
            format!("view \"{}\" is not a query", view.name),
        ));
    };
    let around = binder.view.replace(view.clone());
    let target =
        binder.apart(Some(view.search_path.clone()), |b| view_target(b, view, query, command));
    binder.view = around;
    target
}

/// Why a view of this query would not be updatable, in PostgreSQL's words.
pub(crate) fn why_not_updatable(
    binder: &mut Binder<'_>,
    query: &Query,
) -> Result<Option<&'static str>> {
    let select = match simple_select(binder, query)? {
        Ok((select, ..)) => select,
        Err(why) => return Ok(Some(why)),
    };
    let was_off = std::mem::replace(&mut binder.policies.is_off, true);
    let bound =
        bind_from(binder, &select.from).and_then(|from| view_columns(binder, select, from.scope));
    binder.policies.is_off = was_off;
    let (columns, level) = bound?;
    let is_plain = |output: &Output| level.scope.columns.iter().any(|c| c.expr == output.expr);
    Ok(why_not_rows(&level).or((!columns.iter().any(is_plain)).then_some(NO_COLUMNS)))
}

/// The relation that a DELETE on a view of this query would go to.
pub(crate) fn base_relation(binder: &mut Binder<'_>, query: &Query) -> Result<Option<Oid>> {
    match (simple_select(binder, query)?, why_not_updatable(binder, query)?) {
        (Ok((_, name, _)), None | Some(NO_COLUMNS)) => Ok(Some(binder.relation(name)?.oid())),
        _ => Ok(None),
    }
}

/// The names of the target's columns, over the table's row.
pub(super) fn target_scope(
    binder: &mut Binder<'_>,
    target: &Target,
    name: &ObjectName,
    alias: Option<&TableAlias>,
) -> Result<Scope> {
    let Some(view) = target.views.last() else {
        return Ok(stored_table(binder, &target.table, name, alias, false)?.scope);
    };
    let field = |c: &Output| Field {
        collation: c.collation.clone(),
        ..Field::new(c.name.clone(), c.expr.ty().clone())
    };
    let row =
        Rel::new(RelNode::Values { rows: Vec::new() }, view.columns.iter().map(field).collect());
    let mut scope = named_source(binder, row, name, alias)?.scope;
    for (at, (column, own)) in scope.columns.iter_mut().zip(&view.columns).enumerate() {
        column.expr = binder.resolver.repeat(&own.expr)?;
        column.origin = Some((view.descriptor.oid, at));
    }
    if let Some(around) = &binder.view {
        let id = |at| ColumnId(u16::try_from(at + 1).unwrap_or(u16::MAX));
        show_known(around, view.descriptor.oid, &mut scope, id);
    }
    Ok(scope)
}

/// The position of a column that is assigned, in the relation that the statement names.
pub(super) fn written_column(
    binder: &mut Binder<'_>,
    target: &Target,
    name: &Ident,
) -> Result<usize> {
    if !target.is_view() {
        return target_column(binder, &target.table, name);
    }
    (0..target.width()).find(|at| target.column_name(*at) == name.name).ok_or_else(|| {
        let (column, view) = (&name.name, target.name());
        let message = format!("column \"{column}\" of relation \"{view}\" does not exist");
        binder.error(sqlstate::UNDEFINED_COLUMN, message, name.pos)
    })
}

/// Notes a privilege that the statement needs on these columns of the target, and on what they show.
pub(super) fn need_on_target(
    binder: &mut Binder<'_>,
    privilege: Privileges,
    target: &Target,
    columns: &[usize],
) {
    if !target.is_view() {
        return binder.need_each(privilege, target.table.oid, columns);
    }
    let (around, mut columns) = (binder.view.clone(), columns.to_vec());
    for view in target.views.iter().rev() {
        binder.need_each(privilege, view.descriptor.oid, &columns);
        columns = columns.iter().filter_map(|column| view.sources[*column]).collect();
        binder.view = Some(view.descriptor.clone());
    }
    binder.need_each(privilege, target.table.oid, &columns);
    binder.view = around;
}

/// Whether any part of the statement so far needs SELECT on the target.
pub(super) fn needs_to_read(binder: &Binder<'_>, target: &Target) -> bool {
    binder
        .found
        .needed
        .iter()
        .any(|need| (need.relation, need.privilege) == (target.oid(), Privileges::SELECT))
}

/// After all clauses of the statement are bound.
///
/// # Errors
/// 0A000 if they read a column of a view that a write cannot compute.
pub(super) fn close_target(binder: &mut Binder<'_>, target: &Target) -> Result<()> {
    let is_read = target.is_view() && needs_to_read(binder, target);
    for view in &target.views {
        if is_read {
            binder.found.needed.extend(&view.reads);
        }
        let used = binder.found.uses.get(&view.descriptor.oid);
        if view.unreadable.iter().any(|column| used.is_some_and(|used| used.contains(column))) {
            let what = "reading a view column that has a subquery, ctid or xmin while writing through the view";
            return Err(SqlError::unsupported(what));
        }
    }
    refuse_overridden(binder, &target.table)
}

fn view_target(
    binder: &mut Binder<'_>,
    view: &Arc<ViewDescriptor>,
    query: &Query,
    command: Command,
) -> Result<Target> {
    let (select, name, alias) =
        simple_select(binder, query)?.map_err(|why| command.not_updatable(view, why))?;
    if command.events().any(|event| takes_event(view, event)) {
        let message = format!("cannot merge into view \"{}\"", view.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(
            "MERGE is not supported for views with INSTEAD OF triggers for some actions but not all.",
        ));
    }
    let mut target = write_target(binder, name, command)?;
    target.only |=
        !target.is_view() && matches!(select.from[..], [FromItem::Table { only: true, .. }]);
    let scope = target_scope(binder, &target, name, alias)?;
    let needed = std::mem::take(&mut binder.found.needed);
    binder.note_read(target.oid(), None);
    let uses = binder.found.uses.get(&target.oid()).cloned().unwrap_or_default();
    let (mut columns, level) = view_columns(binder, select, with_marks(scope.clone(), &target))?;
    if let Some(why) = why_not_rows(&level) {
        return Err(command.not_updatable(view, why));
    }
    // This view's own list of unreadable columns covers those that it passes on.
    if let Some((below, used)) = target.views.last().zip(binder.found.uses.get_mut(&target.oid())) {
        used.retain(|at| uses.contains(at) || !below.unreadable.contains(at));
    }
    let shown = &level.scope.columns[..scope.columns.len()];
    let source = |own: &Output| shown.iter().position(|c| c.expr == own.expr);
    let sources = columns.iter().map(source).collect();
    let mut unreadable = Vec::new();
    for (at, (column, named)) in columns.iter_mut().zip(&view.columns).enumerate() {
        column.name.clone_from(&named.name);
        let is_marked = column.expr.columns().iter().any(|at| *at >= FIRST_MARK);
        if is_marked || !placeholders(&column.expr).is_empty() {
            column.expr = Expr::null(column.expr.ty().clone());
            unreadable.push(at);
        }
    }
    binder.push_level(scope, Clause::Where);
    let condition =
        select.filter.as_ref().map(|ast| bind_condition(binder, ast, "argument of WHERE"));
    let subqueries = binder.pop_level().subqueries;
    let mut reads = std::mem::replace(&mut binder.found.needed, needed);
    if !subqueries.is_empty() {
        binder.found.needed.append(&mut reads);
    }
    let condition =
        condition.transpose()?.map(|expr| Condition { expr, subqueries, is_barrier: false });
    let descriptor = view.clone();
    target.views.push(View { descriptor, columns, sources, unreadable, condition, reads });
    Ok(target)
}

/// Positions from here on are in no row.
const FIRST_MARK: usize = 1 << 20;

/// The `scope` of `target`, in which each value that a write through a view cannot read is a column from [`FIRST_MARK`] on.
fn with_marks(mut scope: Scope, target: &Target) -> Scope {
    if let Some(view) = target.views.last() {
        for at in &view.unreadable {
            let column = &mut scope.columns[*at];
            column.expr = Expr::column(FIRST_MARK + at, column.expr.ty().clone());
        }
    } else if target.instead.is_none() {
        scope.add_system_column("ctid", Expr::column(FIRST_MARK, SqlType::Tid));
        scope.add_system_column("xmin", Expr::column(FIRST_MARK + 1, SqlType::Xid));
    }
    scope
}

fn view_columns(
    binder: &mut Binder<'_>,
    select: &Select,
    scope: Scope,
) -> Result<(Vec<Output>, Level)> {
    binder.push_level(scope, Clause::Select);
    binder.level().named_windows.clone_from(&select.windows);
    let columns = select_list(binder, &select.items);
    let level = binder.pop_level();
    let typed =
        |own: Output| Ok(Output { expr: binder.resolver.default_unknown(own.expr)?, ..own });
    Ok((columns?.into_iter().map(typed).collect::<Result<_>>()?, level))
}

fn simple_select<'q>(binder: &Binder<'_>, query: &'q Query) -> Result<Simple<'q>> {
    let mut query = query;
    let select = loop {
        match &query.body {
            _ if query.with.is_some() => {
                return Ok(Err("Views containing WITH are not automatically updatable."));
            }
            _ if query.limit.is_some() || query.offset.is_some() => {
                return Ok(Err(
                    "Views containing LIMIT or OFFSET are not automatically updatable.",
                ));
            }
            SetExpr::SetOp { .. } => {
                return Ok(Err(
                    "Views containing UNION, INTERSECT, or EXCEPT are not automatically updatable.",
                ));
            }
            SetExpr::Values(_) => return Ok(Err(NOT_ONE_RELATION)),
            SetExpr::Nested(inner) => query = inner,
            SetExpr::Select(select) => break &**select,
        }
    };
    Ok(match select.from.as_slice() {
        _ if select.distinct.is_some() => {
            Err("Views containing DISTINCT are not automatically updatable.")
        }
        _ if !select.group.is_empty() => {
            Err("Views containing GROUP BY are not automatically updatable.")
        }
        _ if select.having.is_some() => {
            Err("Views containing HAVING are not automatically updatable.")
        }
        [FromItem::Table { sample: Some(_), .. }] => {
            Err("Views containing TABLESAMPLE are not automatically updatable.")
        }
        [FromItem::Table { name, alias, .. }] if can_be_written(&binder.relation(name)?) => {
            Ok((select, name, alias.as_ref()))
        }
        _ => Err(NOT_ONE_RELATION),
    })
}

impl Command {
    pub(super) fn events(self) -> impl Iterator<Item = TriggerEvent> {
        let has = match self {
            Command::Merge { inserts, updates, deletes } => [inserts, updates, deletes],
            _ => [Command::Insert, Command::Update, Command::Delete].map(|own| own == self),
        };
        let events = [TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete];
        events.into_iter().zip(has).filter_map(|(event, has)| has.then_some(event))
    }

    fn verb(self) -> &'static str {
        match self {
            Command::Insert => "insert into",
            Command::Update => "update",
            Command::Delete => "delete from",
            Command::Merge { .. } => "merge into",
        }
    }

    fn not_updatable(self, view: &ViewDescriptor, why: &str) -> SqlError {
        SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("cannot {} view \"{}\"", self.verb(), view.name),
        )
        .with_detail(why)
    }
}

fn can_be_written(relation: &Relation<'_>) -> bool {
    match relation {
        Relation::Table(table) => table.materialized.is_none(),
        other => matches!(other, Relation::View(_)),
    }
}

/// Why the rows of a select list that was bound at `level` are not those of its table.
fn why_not_rows(level: &Level) -> Option<&'static str> {
    if !level.aggregates.is_empty() {
        Some("Views that return aggregate functions are not automatically updatable.")
    } else if !level.windows.is_empty() {
        Some("Views that return window functions are not automatically updatable.")
    } else if !level.sets.is_empty() {
        Some("Views that return set-returning functions are not automatically updatable.")
    } else {
        None
    }
}
