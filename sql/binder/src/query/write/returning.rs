//! RETURNING, with the old and the new version of each row.
//!
//! ```text
//! [row][extra columns]  [old row][true]  [new row][true]
//!                       └ only if the clause reads them; all NULL for a version that does not exist ┘
//! ```

use crate::query::condition::row_subqueries;
use crate::query::from::system_columns::OLD_XMIN;
use crate::query::from::table_fields;
use crate::query::scalar::column::read_column;
use crate::query::select::{project, select_list};
use crate::scope::{Clause, Presence, ROW_VERSION, Scope, ScopeColumn, ScopeTable};
use crate::state::Binder;
use catalog::TableDescriptor;
use datum::SqlType;
use expr::Expr;
use plan::{Collation, Field, Rel, RelNode, Returning};
use sql_error::sqlstate;
use syntax::Result;
use syntax::ast::{Call, Ident, Pos, ReturningClause};

/// The column of a MERGE's scope that the function of this name reads.
const MERGE_ACTION: &str = "merge_action";

impl Scope {
    /// `merge_action()` is at `index`.
    pub(crate) fn add_merge_action(&mut self, index: usize) {
        self.merge_action = Some(self.columns.len());
        self.columns.push(ScopeColumn {
            name: MERGE_ACTION.to_owned(),
            expr: Expr::column(index, SqlType::Text),
            bare: false,
            origin: None,
            collation: Collation::Default,
        });
    }
}

/// `scope` is over a row of `table` and the `extras`, and `target` is a position in its tables. Also returns whether
/// the clause reads the table's columns.
pub(super) fn bind_returning(
    binder: &mut Binder<'_>,
    clause: &ReturningClause,
    (mut scope, target): (Scope, usize),
    table: &TableDescriptor,
    extras: &[Field],
) -> Result<(Option<Returning>, bool)> {
    if clause.items.is_empty() {
        return Ok((None, false));
    }
    let own = table_fields(table);
    let (width, versions_at) = (own.len(), own.len() + extras.len());
    for (version, name) in version_names(binder, clause, &scope)?.into_iter().enumerate() {
        let start = versions_at + version * (width + 1);
        let Some(name) = name else { continue };
        // Where this version has what the target's system columns read. The extras are of the new one.
        let old_xmin = extras.iter().position(|own| *own.name == *OLD_XMIN).map(|at| width + at);
        let place = |at: usize| match (at.checked_sub(width).map(|at| &*extras[at].name), version) {
            (None, _) => Some(start + at),
            (Some(_), 1) => Some(at),
            (Some("xmin"), _) => old_xmin,
            (Some("tableoid"), _) if table.is_partitioned() => None,
            (Some(_), _) => old_xmin.map(|_| at),
        };
        add_version(&mut scope, target, name, start + width, &place);
    }
    binder.push_level(scope, Clause::Returning);
    let outputs = select_list(binder, &clause.items);
    let level = binder.pop_level();
    let (mut names, mut exprs) = (Vec::new(), Vec::new());
    for output in outputs? {
        names.push(output.name);
        exprs.push(binder.resolver.default_unknown(output.expr)?);
    }
    let has_versions = level.mentions.keys().any(|column| *column >= versions_at);
    let is_read = level.has_read(width) || has_versions;
    let mut input = [&own, extras].concat();
    for _ in 0..if has_versions { 2 } else { 0 } {
        input.extend(own.iter().cloned().chain([Field::new("", SqlType::Bool.into())]));
    }
    let mut all: Vec<&mut Expr> = exprs.iter_mut().collect();
    let subqueries = row_subqueries(binder, input, level.subqueries, &mut all)?;
    let row = Rel::new(RelNode::Values { rows: Vec::new() }, own);
    let fields = project(row, exprs.clone(), &names).fields;
    let versions_at = has_versions.then_some(versions_at);
    Ok((Some(Returning { exprs, subqueries, fields, versions_at }), is_read))
}

/// `old` and `new` are hidden by a table or a variable of that name, as a trigger function has.
fn version_names(
    binder: &Binder<'_>,
    clause: &ReturningClause,
    scope: &Scope,
) -> Result<[Option<String>; 2]> {
    let mut taken: Vec<&str> = scope.tables.iter().map(|table| table.alias.as_str()).collect();
    for Ident { name, pos } in clause.aliases.iter().flatten() {
        if taken.contains(&name.as_str()) {
            let message = format!("table name \"{name}\" specified more than once");
            return Err(binder.error(sqlstate::DUPLICATE_ALIAS, message, *pos));
        }
        taken.push(name);
    }
    for variable in binder.variables.iter().flat_map(|all| &all.names) {
        taken.extend(variable.label.as_deref().into_iter().chain([&*variable.name]));
    }
    Ok([0, 1].map(|version| match &clause.aliases[version] {
        Some(alias) => Some(alias.name.clone()),
        None => Some(["old", "new"][version]).filter(|own| !taken.contains(own)).map(str::to_owned),
    }))
}

/// `merge_action()`, if `call` is that and stands in the RETURNING of a MERGE.
pub(crate) fn merge_action_call(
    binder: &mut Binder<'_>,
    call: &Call,
    pos: Pos,
) -> Result<Option<Expr>> {
    if call.name.name() != MERGE_ACTION || call.name.parts.len() > 1 || !call.args.is_empty() {
        return Ok(None);
    }
    let mut levels = binder.levels.iter().enumerate();
    if let Some((level, column)) = levels.find_map(|(at, own)| Some((at, own.scope.merge_action?)))
    {
        return Ok(Some(read_column(binder, level, column, pos)));
    }
    let context = binder.context;
    if context
        .catalog
        .resolve_routines(context.database, &binder.search_path, None, MERGE_ACTION)
        .is_empty()
    {
        let message = "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command";
        return Err(binder.error(sqlstate::SYNTAX_ERROR, message, pos));
    }
    Ok(None)
}

/// Adds a copy of the table at position `target`, over the columns that `place` gives. Column `exists` says whether it has a row.
fn add_version(
    scope: &mut Scope,
    target: usize,
    name: String,
    exists: usize,
    place: &dyn Fn(usize) -> Option<usize>,
) {
    let witness = Expr::column(exists, SqlType::Bool);
    let ScopeTable { columns, system, relation, .. } = scope.tables[target].clone();
    let mut copy = |originals: Vec<usize>, are_null_without_row: bool| {
        let first = scope.columns.len();
        for original in originals {
            let mut column = ScopeColumn { bare: false, ..scope.columns[original].clone() };
            if column.expr.columns().into_iter().any(|at| place(at).is_none()) {
                continue;
            }
            column.expr.map_columns(&|at| place(at).unwrap_or(at));
            if !are_null_without_row || !matches!(column.expr, Expr::Column { .. }) {
                // A view's expression need not be NULL where its columns are.
                let (ty, branches) =
                    (column.expr.ty().clone(), vec![(witness.clone(), column.expr)]);
                column.expr = Expr::Case { branches, otherwise: None, ty };
            }
            scope.columns.push(column);
        }
        Vec::from_iter(first..scope.columns.len())
    };
    let (columns, system) = (copy(columns, true), copy(system, false));
    scope.tables.push(ScopeTable {
        relation,
        system,
        rowless: Some(ROW_VERSION),
        presence: Presence::Witness(exists, SqlType::Bool.into()),
        ..ScopeTable::named(name, columns)
    });
}
