//! SEARCH and CYCLE. They add columns to a recursive query, which each step computes from those of the step before.
//!
//! | Column | First term | Recursive term |
//! |---|---|---|
//! | DEPTH FIRST, and the path of CYCLE | `ARRAY[ROW(columns)]` | The same, appended to the old value |
//! | BREADTH FIRST | `ROW(0, columns)` | `ROW(depth + 1, columns)` |
//! | The mark of CYCLE | The default | Whether the old path has `ROW(columns)`. A marked row is not followed. |

use super::scalar::bind_exprs;
use super::write::stored_expr;
use crate::scope::{Clause, Scope, ScopeColumn};
use crate::state::Binder;
use expr::Expr;
use plan::{Field, Rel, RelNode};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{CteDef, Cycle, Expr as Ast, ExprKind, FromItem, Ident, SelectItem, SetExpr};

/// The last column of a search by breadth. It does not leave the recursive query.
const DEPTH: &str = "*DEPTH*";

pub(crate) struct Traversal<'a> {
    def: &'a CteDef,
    /// The number of the query's own columns.
    width: usize,
    added: Vec<Added>,
    /// The values of CYCLE's TO and DEFAULT.
    marks: Vec<Expr>,
    /// The condition on the rows that the recursive term follows.
    filter: Option<String>,
}

/// A column, as SQL text in which `c0`, `c1`, ... are the columns of a term, and `m0` and `m1` the marks.
struct Added {
    name: String,
    first: String,
    next: String,
}

/// `fields`: the query's own columns.
pub(super) fn bind_traversal<'a>(
    binder: &mut Binder<'_>,
    def: &'a CteDef,
    fields: &[Field],
) -> Result<Option<Traversal<'a>>> {
    if def.search.is_none() && def.cycle.is_none() {
        return Ok(None);
    }
    check_added_names(binder, def, fields)?;
    let mut traversal =
        Traversal { def, width: fields.len(), added: Vec::new(), marks: Vec::new(), filter: None };
    let depth = fields.len() + 1 + 2 * usize::from(def.cycle.is_some());
    if let Some(search) = &def.search {
        let (name, columns) =
            (&search.sequence.name, listed(binder, "search", &search.columns, fields)?);
        match search.is_breadth_first {
            true => traversal.add(
                name,
                format!("ROW(0::int8, {columns})"),
                format!("ROW(c{depth} + 1, {columns})"),
            ),
            false => traversal.add_path(name, &columns),
        }
    }
    if let Some(cycle) = &def.cycle {
        let columns = listed(binder, "cycle", &cycle.columns, fields)?;
        let mark = traversal.width + traversal.added.len();
        let next = format!("CASE WHEN ROW({columns}) = ANY (c{}) THEN m0 ELSE m1 END", mark + 1);
        traversal.add(&cycle.mark.name, "m1".to_owned(), next);
        traversal.add_path(&cycle.path.name, &columns);
        traversal.marks = marks(binder, cycle)?;
        traversal.filter = Some(format!("c{mark} <> m0"));
    }
    if traversal.has_depth() {
        traversal.add(DEPTH, "0::int8".to_owned(), format!("c{depth} + 1"));
    }
    Ok(Some(traversal))
}

/// The first term with the added columns.
pub(super) fn begin_traversal(
    binder: &mut Binder<'_>,
    traversal: &Traversal<'_>,
    term: Rel,
) -> Result<Rel> {
    with_added(binder, traversal, term, |added| &added.first)
}

/// `term` has the added columns of the rows that it has read.
pub(super) fn continue_traversal(
    binder: &mut Binder<'_>,
    traversal: &Traversal<'_>,
    mut term: Rel,
) -> Result<Rel> {
    if let Some(filter) = &traversal.filter {
        let predicate = stored_expr(binder, filter, traversal.scope(&term), Clause::Where)?;
        let fields = term.fields.clone();
        term = Rel::new(RelNode::Filter { input: Box::new(term), predicate }, fields);
    }
    with_added(binder, traversal, term, |added| &added.next)
}

fn with_added(
    binder: &mut Binder<'_>,
    traversal: &Traversal<'_>,
    term: Rel,
    sql: fn(&Added) -> &str,
) -> Result<Rel> {
    let mut fields = term.fields[..traversal.width].to_vec();
    let mut exprs = reading(&fields);
    for added in &traversal.added {
        let expr = stored_expr(binder, sql(added), traversal.scope(&term), Clause::Where)?;
        fields.push(Field::new(added.name.clone(), expr.ty().clone()));
        exprs.push(expr);
    }
    Ok(Rel::new(RelNode::Project { input: Box::new(term), exprs }, fields))
}

/// The columns of a BY or CYCLE list, as `c1, c0`.
fn listed(binder: &Binder<'_>, clause: &str, names: &[Ident], fields: &[Field]) -> Result<String> {
    let mut columns = Vec::new();
    for Ident { name, pos } in names {
        let Some(at) = fields.iter().position(|field| field.name == *name) else {
            let message = format!("{clause} column \"{name}\" not in WITH query column list");
            return Err(binder.error(sqlstate::SYNTAX_ERROR, message, *pos));
        };
        let column = format!("c{at}");
        if columns.contains(&column) {
            return Err(binder.error(
                sqlstate::DUPLICATE_COLUMN,
                format!("{clause} column \"{name}\" specified more than once"),
                *pos,
            ));
        }
        columns.push(column);
    }
    Ok(columns.join(", "))
}

fn check_added_names(binder: &Binder<'_>, def: &CteDef, fields: &[Field]) -> Result<()> {
    let of_search = def.search.iter().map(|own| ("search sequence", &own.sequence));
    let of_cycle =
        def.cycle.iter().flat_map(|own| [("cycle mark", &own.mark), ("cycle path", &own.path)]);
    let added = Vec::from_iter(of_search.chain(of_cycle));
    for (at, (role, Ident { name, pos })) in added.iter().enumerate() {
        let message = match added[..at].iter().find(|(_, other)| other.name == *name) {
            Some((other, _)) => {
                format!("{other} column name and {role} column name are the same")
            }
            None if fields.iter().any(|field| field.name == *name) => {
                format!("{role} column name \"{name}\" already used in WITH query column list")
            }
            None => continue,
        };
        return Err(binder.error(sqlstate::SYNTAX_ERROR, message, *pos));
    }
    Ok(())
}

fn marks(binder: &mut Binder<'_>, cycle: &Cycle) -> Result<Vec<Expr>> {
    let Some(values) = &cycle.values else {
        return Ok(vec![Expr::bool(true), Expr::bool(false)]);
    };
    binder.push_level(Scope::default(), Clause::Where);
    let marks = bind_exprs(binder, &values[..]);
    binder.pop_level();
    let marks = marks?;
    if let Some(at) = marks.iter().position(|mark| !mark.is_row_independent() || mark.is_volatile())
    {
        return Err(binder.error(
            sqlstate::SYNTAX_ERROR,
            "a cycle mark value must be a constant",
            values[at].pos,
        ));
    }
    let ty = binder.resolver.common_type("CYCLE", &Vec::from_iter(&marks))?;
    marks.into_iter().map(|mark| binder.resolver.coerce_to_common("CYCLE", mark, &ty)).collect()
}

impl Traversal<'_> {
    fn add(&mut self, name: &str, first: String, next: String) {
        self.added.push(Added { name: name.to_owned(), first, next });
    }

    fn add_path(&mut self, name: &str, columns: &str) {
        let (own, row) = (self.width + self.added.len(), format!("ARRAY[ROW({columns})]"));
        let next = format!("pg_catalog.array_cat(c{own}, {row})");
        self.add(name, row, next);
    }

    fn has_depth(&self) -> bool {
        self.def.search.as_ref().is_some_and(|search| search.is_breadth_first)
    }

    /// The names that the text of [`Added`] uses.
    fn scope(&self, term: &Rel) -> Scope {
        let column = |name, expr: Expr| {
            let collation = Field::new("", expr.ty().clone()).collation;
            ScopeColumn { name, expr, bare: true, origin: None, collation }
        };
        let own = reading(&term.fields)
            .into_iter()
            .enumerate()
            .map(|(at, expr)| column(format!("c{at}"), expr));
        let marks =
            self.marks.iter().enumerate().map(|(at, mark)| column(format!("m{at}"), mark.clone()));
        Scope { columns: own.chain(marks).collect(), ..Scope::default() }
    }

    /// The recursive term, made to pass on the added columns of the rows that it reads.
    pub(crate) fn reading_added(&self, term: &SetExpr) -> Result<SetExpr> {
        let name = &self.def.name;
        let mut term = term.clone();
        let select = match &mut term {
            SetExpr::Nested(query) => &mut query.body,
            other => other,
        };
        let SetExpr::Select(select) = select else {
            let message =
                "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT";
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        };
        let Some(alias) = select.from.iter().find_map(|item| alias_of(item, name)).cloned() else {
            let message = format!(
                "with a SEARCH or CYCLE clause, the recursive reference to WITH query \"{}\" must be at the top level of its right-hand SELECT",
                name.name
            );
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        };
        select.items.extend(self.added.iter().map(|added| {
            let column = Ident { name: added.name.clone(), pos: name.pos };
            let expr = Ast { kind: ExprKind::Column(vec![alias.clone(), column]), pos: name.pos };
            SelectItem::Expr { expr, alias: Some(Ident { name: String::new(), pos: name.pos }) }
        }));
        Ok(term)
    }

    pub(crate) fn without_depth(&self, rel: Rel) -> Rel {
        if !self.has_depth() {
            return rel;
        }
        let fields = rel.fields[..rel.width() - 1].to_vec();
        Rel::new(RelNode::Project { exprs: reading(&fields), input: Box::new(rel) }, fields)
    }
}

fn reading(fields: &[Field]) -> Vec<Expr> {
    fields.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone())).collect()
}

/// What `item` calls the query `cte`, if it reads that query outside any subquery.
fn alias_of<'a>(item: &'a FromItem, cte: &Ident) -> Option<&'a Ident> {
    match item {
        FromItem::Table { name, alias, .. } if name.parts.len() == 1 && name.name() == cte.name => {
            Some(alias.as_ref().map_or(&name.parts[0], |own| &own.name))
        }
        FromItem::Join { left, right, alias: None, .. } => {
            alias_of(left, cte).or_else(|| alias_of(right, cte))
        }
        _ => None,
    }
}
