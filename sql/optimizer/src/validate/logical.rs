//! The rules of the logical tree, in which a column has one number in the whole query.

use super::{Checked, Violation, each_part, expect_boolean, expect_source, expect_width};
use crate::logical::{Apply, Col, Columns, Joins, Logical, Output, Query, Tree};
use expr::Expr;
use plan::physical::JoinType;
use plan::stack::with_stack;

pub(super) fn check(query: &mut Query, is_pruned: bool) -> Checked {
    let Query { root, fields, columns, .. } = query;
    Checker { columns, in_scope: vec![0; columns.len()], is_pruned }.output(root, fields.len())
}

struct Checker<'q> {
    columns: &'q Columns,
    /// By column: how many of the current inputs and outer rows have it.
    in_scope: Vec<u32>,
    /// `Scan::output` has been set. Until then a scan produces all its columns.
    is_pruned: bool,
}

impl Checker<'_> {
    fn output(&mut self, output: &mut Output, width: usize) -> Checked {
        let row = self.tree(&mut output.tree)?;
        expect_width(output.exprs.len(), width)?;
        self.exprs(&output.exprs, &row)
    }

    /// Returns the columns that `tree` produces.
    fn tree(&mut self, tree: &mut Tree) -> Checked<Vec<Col>> {
        with_stack(|| self.node(&mut tree.node)).map_err(|found| found.within(name(&tree.node)))
    }

    fn node(&mut self, node: &mut Logical) -> Checked<Vec<Col>> {
        match node {
            Logical::Scan(scan) => {
                let all = Vec::from_iter(scan.cols.clone());
                self.conditions(&scan.conjuncts, &all)?;
                let kept = scan.output.iter().map(|ordinal| scan.cols.start + ordinal);
                Ok(if self.is_pruned { kept.collect() } else { all })
            }
            Logical::Virtual { ordinals, cols, .. } => {
                expect_width(ordinals.len(), cols.len())?;
                Ok(cols.clone())
            }
            Logical::Values { rows, cols } => {
                rows.iter().try_for_each(|row| expect_width(row.len(), cols.len()))?;
                self.exprs(rows.iter().flatten(), &[])?;
                Ok(cols.clone())
            }
            Logical::Functions { cols, .. } | Logical::WithRef { cols, .. } => {
                let cols = cols.clone();
                self.own_exprs(node, &[]).map(|()| cols)
            }
            Logical::Filter { input, conjuncts } => {
                let row = self.tree(input)?;
                self.conditions(conjuncts, &row).map(|()| row)
            }
            Logical::Sample { input, .. }
            | Logical::Barrier { input }
            | Logical::Sort { input, .. }
            | Logical::Limit { input, .. }
            | Logical::DistinctOn { input, .. } => {
                let row = self.tree(input)?;
                self.own_exprs(node, &row).map(|()| row)
            }
            Logical::Map { input, computed } => {
                let parts = [self.tree(input)?, defined(computed)];
                self.own_exprs(node, &parts[0]).map(|()| parts.concat())
            }
            Logical::Sets { input, calls } => {
                let parts = [self.tree(input)?, defined(calls)];
                self.own_exprs(node, &parts[0]).map(|()| parts.concat())
            }
            Logical::Window { input, calls } => {
                let parts = [self.tree(input)?, defined(calls)];
                self.own_exprs(node, &parts[0]).map(|()| parts.concat())
            }
            Logical::Aggregate { input, groups, calls } => {
                let (row, cols) = (self.tree(input)?, [defined(groups), defined(calls)].concat());
                self.own_exprs(node, &row).map(|()| cols)
            }
            Logical::Joins(joins) => self.joins(joins),
            Logical::FullJoin { left, right, on } => {
                let row = [self.tree(left)?, self.tree(right)?].concat();
                self.conditions(on, &row).map(|()| row)
            }
            Logical::Apply(apply) => self.apply(apply),
            Logical::Append { arms, cols, .. } => self.arms(arms, cols),
            Logical::SetOp { sides: both, cols, .. }
            | Logical::Recursion { terms: both, cols, .. } => self.arms(both, cols),
            Logical::With { queries, body } => {
                for query in queries {
                    let row = self.tree(&mut query.output.tree)?;
                    self.exprs(&query.output.exprs, &row)?;
                }
                self.tree(body)
            }
            Logical::Lock(lock) => {
                self.exprs(lock.outer.iter().map(|(_, value)| value), &[])?;
                self.arms(std::slice::from_mut(&mut lock.input), &lock.cols)
            }
        }
    }

    fn arms(&mut self, arms: &mut [Output], cols: &[Col]) -> Checked<Vec<Col>> {
        arms.iter_mut().try_for_each(|arm| self.output(arm, cols.len()))?;
        Ok(cols.to_vec())
    }

    fn joins(&mut self, joins: &mut Joins) -> Checked<Vec<Col>> {
        if joins.members.first().is_none_or(|first| first.kind != JoinType::Inner) {
            return Err(Violation::new("does not begin with an inner member"));
        }
        let mut row = Vec::new();
        for member in &mut joins.members {
            let width = row.len();
            row.extend(self.tree(&mut member.tree)?);
            match member.kind {
                JoinType::Inner if member.on.is_empty() => {}
                JoinType::Inner => return Err(Violation::new("has an inner member with an ON")),
                JoinType::Full => return Err(Violation::new("has a full join as a member")),
                JoinType::Left => self.conditions(&member.on, &row)?,
                JoinType::Semi | JoinType::Anti => {
                    self.conditions(&member.on, &row)?;
                    row.truncate(width);
                }
            }
        }
        self.conditions(&joins.conjuncts, &row)?;
        self.conditions(&joins.implied, &row)?;
        Ok(row)
    }

    fn apply(&mut self, apply: &mut Apply) -> Checked<Vec<Col>> {
        let mut row = self.tree(&mut apply.left)?;
        self.over(&row, |own| {
            own.output(&mut apply.right, apply.right_cols.len())?;
            own.conditions(apply.guard.as_slice(), &[])?;
            own.exprs(apply.kind.test_mut().as_deref(), &apply.right_cols)
        })?;
        row.extend(&apply.added);
        Ok(row)
    }

    fn own_exprs(&mut self, node: &mut Logical, row: &[Col]) -> Checked {
        self.exprs(node.exprs_mut().into_iter().map(|expr| &*expr), row)
    }

    fn conditions(&mut self, conditions: &[Expr], row: &[Col]) -> Checked {
        expect_boolean(conditions)?;
        self.exprs(conditions, row)
    }

    fn exprs<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>, row: &[Col]) -> Checked {
        self.over(row, |own| {
            exprs.into_iter().try_for_each(|expr| each_part(expr, |part| own.reference(part)))
        })
    }

    fn reference(&self, part: &Expr) -> Checked {
        match part {
            Expr::Column { index, ty } => {
                let field = self.columns.fields.get(*index).filter(|_| self.in_scope[*index] > 0);
                expect_source("column", *index, &ty.ty, field.map(|field| &field.ty.ty))
            }
            Expr::OuterColumn { .. } | Expr::Subquery { .. } => {
                Err(Violation::new("reads an outer column that has no number"))
            }
            _ => Ok(()),
        }
    }

    /// Runs `check` with the columns of `row` in scope, too.
    fn over(&mut self, row: &[Col], check: impl FnOnce(&mut Self) -> Checked) -> Checked {
        for col in row {
            let unknown = || Violation::new(format!("is given column {col}, which has no field"));
            *self.in_scope.get_mut(*col).ok_or_else(unknown)? += 1;
        }
        check(self)?;
        row.iter().for_each(|col| self.in_scope[*col] -= 1);
        Ok(())
    }
}

fn defined<T>(definitions: &[(Col, T)]) -> Vec<Col> {
    definitions.iter().map(|(col, _)| *col).collect()
}

fn name(node: &Logical) -> &'static str {
    match node {
        Logical::Scan(_) => "Scan",
        Logical::Sample { .. } => "Sample",
        Logical::Virtual { .. } => "Virtual",
        Logical::Values { .. } => "Values",
        Logical::Functions { .. } => "Functions",
        Logical::WithRef { .. } => "WithRef",
        Logical::Filter { .. } => "Filter",
        Logical::Barrier { .. } => "Barrier",
        Logical::Map { .. } => "Map",
        Logical::Sets { .. } => "Sets",
        Logical::Joins(_) => "Joins",
        Logical::FullJoin { .. } => "FullJoin",
        Logical::Apply(_) => "Apply",
        Logical::Aggregate { .. } => "Aggregate",
        Logical::Window { .. } => "Window",
        Logical::Sort { .. } => "Sort",
        Logical::Limit { .. } => "Limit",
        Logical::DistinctOn { .. } => "DistinctOn",
        Logical::Append { .. } => "Append",
        Logical::SetOp { .. } => "SetOp",
        Logical::With { .. } => "With",
        Logical::Recursion { .. } => "Recursion",
        Logical::Lock(_) => "Lock",
    }
}
