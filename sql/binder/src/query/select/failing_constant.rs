//! Constants that fail, as `1 / 0` does, in the select list or the WHERE clause of the statement itself.
//!
//! PostgreSQL folds constants while it plans, so such a statement fails even if no row reaches the expression. Folding skips only
//! what a constant cuts off in AND, OR, CASE and COALESCE. The session raises the error when the statement is executed, because
//! preparing it succeeds.

use crate::state::Binder;
use datum::{Category, Datum};
use expr::{EvalContext, Expr, Volatility};
use sql_error::SqlResult;
use syntax::ast::{SetExpr, Stmt};

/// Folding stops here, which bounds its time and its stack.
const DEPTH_MAX: usize = 32;
const CAST_BYTES_MAX: usize = 1024;

/// The addresses of the statement's own clauses, which tell them from those of subqueries and views.
pub(crate) fn own_clauses(statement: &Stmt) -> [Option<usize>; 2] {
    let (items, filter) = match statement {
        Stmt::Query(query) if let SetExpr::Select(select) = &query.body => {
            (select.items.first().map(address), &select.filter)
        }
        Stmt::Update(update) => (None, &update.filter),
        Stmt::Delete(delete) => (None, &delete.filter),
        _ => (None, &None),
    };
    [items, filter.as_ref().map(address)]
}

fn address<T>(clause: &T) -> usize {
    std::ptr::from_ref(clause).addr()
}

/// `bound` is the bound form of `clause`, which is a condition or the first item of a select list.
pub(crate) fn note_failing_constant<'e, T>(
    binder: &mut Binder<'_>,
    clause: &T,
    bound: impl IntoIterator<Item = &'e Expr>,
) {
    // Terms that call routines have been moved, and one of them may cut the others off.
    if !binder.own_clauses.contains(&Some(address(clause))) || binder.found.calls_routines {
        return;
    }
    let catalog = binder.context.catalog;
    let mut tables = binder.levels.iter().flat_map(|level| &level.scope.tables);
    let do_columns_vary =
        tables.all(|own| own.relation.is_some_and(|oid| catalog.table(oid).is_some()));
    let folder = Folder { ctx: binder.resolver.ctx, do_columns_vary };
    if let Some(error) = bound.into_iter().find_map(|expr| folder.fold(expr, DEPTH_MAX).err()) {
        binder.found.failure.get_or_insert(error);
        // A plan with parameters in place of the literals would not fail.
        binder.found.depends_on_literals = true;
    }
}

/// What PostgreSQL's planner would know of an expression.
enum Folded {
    Constant(Datum),
    Varies,
    /// It may be a constant, as a parameter or a column of a view may. What it guards is left alone.
    Unsure,
}

struct Folder<'a> {
    ctx: &'a EvalContext<'a>,
    /// All columns are those of tables.
    do_columns_vary: bool,
}

impl Folder<'_> {
    /// # Errors
    /// A data exception of a constant part.
    fn fold(&self, expr: &Expr, depth_left: usize) -> SqlResult<Folded> {
        let Some(left) = depth_left.checked_sub(1) else { return Ok(Folded::Unsure) };
        match expr {
            Expr::Const(value, _) => Ok(Folded::Constant(value.clone())),
            Expr::Column { .. } if self.do_columns_vary => Ok(Folded::Varies),
            Expr::And(terms) | Expr::Or(terms) => {
                let decisive = Some(matches!(expr, Expr::Or(_)));
                let (found, varies) =
                    self.first_where(terms, |own| own.as_bool() == decisive, left)?;
                Ok(found.unwrap_or_else(|| {
                    if varies { Folded::Varies } else { self.value(expr).unwrap_or(Folded::Unsure) }
                }))
            }
            Expr::Coalesce { args, .. } => {
                Ok(match self.first_where(args, |own| !own.is_null(), left)? {
                    (Some(Folded::Constant(_)) | None, true) => Folded::Varies,
                    (found, _) => found.unwrap_or(Folded::Constant(Datum::Null)),
                })
            }
            Expr::Case { branches, otherwise, .. } => {
                self.case(branches, otherwise.as_deref(), left)
            }
            Expr::SimpleCase { .. } => Ok(Folded::Unsure),
            // PostgreSQL compares rows field by field, so one pair can cut off the others.
            _ if expr
                .as_comparison()
                .is_some_and(|(_, own, _)| own.sql_type().category() == Category::Pseudo) =>
            {
                Ok(Folded::Unsure)
            }
            _ => {
                let args: Vec<Folded> = expr
                    .children()
                    .into_iter()
                    .map(|own| self.fold(own, left))
                    .collect::<SqlResult<_>>()?;
                if args.iter().all(|own| matches!(own, Folded::Constant(_))) {
                    return self.value(expr);
                }
                let may_be_null =
                    |own: &Folded| matches!(own, Folded::Unsure | Folded::Constant(Datum::Null));
                Ok(if args.iter().any(may_be_null) { Folded::Unsure } else { Folded::Varies })
            }
        }
    }

    /// Folds `terms` up to the first that may be `decisive`. Returns that, and whether one before it varies.
    fn first_where(
        &self,
        terms: &[Expr],
        decisive: impl Fn(&Datum) -> bool,
        left: usize,
    ) -> SqlResult<(Option<Folded>, bool)> {
        let mut varies = false;
        for term in terms {
            match self.fold(term, left)? {
                Folded::Constant(value) if !decisive(&value) => {}
                Folded::Varies => varies = true,
                found => return Ok((Some(found), varies)),
            }
        }
        Ok((None, varies))
    }

    fn case(
        &self,
        branches: &[(Expr, Expr)],
        mut last: Option<&Expr>,
        left: usize,
    ) -> SqlResult<Folded> {
        let mut varies = false;
        let mut taken = None;
        for (condition, result) in branches {
            match self.fold(condition, left)? {
                Folded::Constant(value) if value.as_bool() == Some(true) => {
                    (taken, last) = (Some(self.fold(result, left)?), None);
                    break;
                }
                Folded::Constant(_) => {}
                Folded::Varies => varies = self.fold(result, left).map(|_| true)?,
                Folded::Unsure => return Ok(Folded::Unsure),
            }
        }
        let result = taken.or(last.map(|own| self.fold(own, left)).transpose()?);
        Ok(if varies { Folded::Varies } else { result.unwrap_or(Folded::Constant(Datum::Null)) })
    }

    fn value(&self, expr: &Expr) -> SqlResult<Folded> {
        // A function of a string may take long, and the statement computes it again.
        let is_cheap = |arg: &Expr| match expr {
            Expr::Cast { .. } => {
                // The input functions of most other types are not immutable in PostgreSQL.
                let is_folded = arg.sql_type().category() != Category::String
                    || matches!(
                        expr.sql_type().category(),
                        Category::Numeric | Category::Boolean | Category::String
                    );
                is_folded && arg.as_const().is_none_or(|own| own.size_bytes() <= CAST_BYTES_MAX)
            }
            _ => matches!(
                arg.sql_type().category(),
                Category::Numeric | Category::Boolean | Category::DateTime | Category::Timespan
            ),
        };
        let is_constant = expr.children().into_iter().all(is_cheap)
            && expr.is_row_independent()
            && expr.volatility() == Volatility::Immutable
            && !expr.calls_routine()
            && !expr.reads_session()
            && !matches!(expr, Expr::Unknown { .. });
        match is_constant.then(|| expr.eval(&[], self.ctx)) {
            Some(Ok(value)) => Ok(Folded::Constant(value)),
            Some(Err(error)) if error.sqlstate.starts_with("22") => Err(error),
            _ => Ok(Folded::Unsure),
        }
    }
}
