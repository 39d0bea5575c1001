//! Checks the result of each optimizer step, in builds with debug assertions.
//!
//! A step that moves a condition too far would otherwise show as a wrong row or as a panic in an executor, and only for some
//! data. Here it fails at once: `invalid plan after rewrite: Filter reads column 7, which no input produces`.
//!
//! | Rule | Logical tree | Physical plan |
//! |---|---|---|
//! | A column that is read comes from an input or an outer query, and has the type that its reader expects | yes | yes |
//! | Rows, select lists and the arms of set operations are as wide as their columns | yes | yes |
//! | Conditions are boolean | yes | yes |
//! | Joins begin with an inner member, and inner members have no ON | yes | |
//! | The two sides of a hash key encode alike | | yes |
//!
//! A check visits each expression once, and each column once for each operator that passes it on. It does not decide whether a
//! step has kept the query's meaning.

mod logical;
mod physical;
#[cfg(all(test, debug_assertions))]
mod tests;

use crate::logical::Query;
use datum::SqlType;
use expr::Expr;
use plan::physical::Node;

/// A step that makes or changes the logical tree.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Import,
    Rewrite,
    ExpandPartitions,
    Prune,
}

/// Leaves `query` unchanged. It is mutable only because the tree's accessors are.
///
/// # Panics
/// If `step` has left it invalid.
pub(crate) fn after(step: Step, query: &mut Query) {
    if cfg!(debug_assertions)
        && let Err(violation) = logical::check(query, step == Step::Prune)
    {
        violation.report(match step {
            Step::Import => "import",
            Step::Rewrite => "rewrite",
            Step::ExpandPartitions => "partition expansion",
            Step::Prune => "prune",
        });
    }
}

/// # Panics
/// If the plan is invalid, or its rows do not have `width` columns.
pub(crate) fn after_build(root: &Node, width: usize) {
    if cfg!(debug_assertions)
        && let Err(violation) = physical::check(root, width)
    {
        violation.report("build");
    }
}

type Checked<T = ()> = Result<T, Violation>;

struct Violation {
    /// `None` for the query's select list.
    operator: Option<&'static str>,
    problem: String,
}

impl Violation {
    fn new(problem: impl Into<String>) -> Self {
        Self { operator: None, problem: problem.into() }
    }

    /// Keeps the innermost operator.
    fn within(self, operator: &'static str) -> Self {
        Self { operator: self.operator.or(Some(operator)), ..self }
    }

    fn report(self, step: &str) -> ! {
        let operator = self.operator.unwrap_or("the result");
        panic!("invalid plan after {step}: {operator} {}", self.problem);
    }
}

fn expect_width(found: usize, expected: usize) -> Checked {
    if found == expected {
        return Ok(());
    }
    Err(Violation::new(format!("has {found} values for {expected} columns")))
}

/// `produced` is the type of the column or variable `index`, if there is one.
fn expect_source(what: &str, index: usize, read: &SqlType, produced: Option<&SqlType>) -> Checked {
    Err(Violation::new(match produced {
        Some(ty) if ty == read => return Ok(()),
        Some(ty) => format!("reads {what} {index} of type {ty} as {read}"),
        None => format!("reads {what} {index}, which no input produces"),
    }))
}

fn expect_boolean<'e>(conditions: impl IntoIterator<Item = &'e Expr>) -> Checked {
    conditions.into_iter().try_for_each(|condition| match condition.sql_type() {
        // A bare NULL has no type.
        SqlType::Bool | SqlType::Unknown => Ok(()),
        other => Err(Violation::new(format!("has a condition of type {other}"))),
    })
}

fn each_part(expr: &Expr, check: impl Fn(&Expr) -> Checked) -> Checked {
    let mut result = Ok(());
    expr.any(&mut |part| {
        result = check(part);
        result.is_err()
    });
    result
}
