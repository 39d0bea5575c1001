//! The rules of the physical plan, in which a column is a position in an operator's input.

use super::{Checked, Violation, each_part, expect_boolean, expect_source, expect_width};
use datum::SqlType;
use expr::Expr;
use plan::keys::encode_alike;
use plan::physical::{Apply, Join, JoinMethod, JoinType, Node, Op, Read};
use plan::stack::with_stack;
use plan::{AggregateCall, ApplyKind, Field, ProjectItem, TableFunctionCall, WindowCall};

pub(super) fn check(root: &Node, width: usize) -> Checked {
    Scope::default().node(root)?;
    expect_width(root.fields.len(), width)
}

/// What an operator may read apart from its inputs.
#[derive(Clone, Copy, Default)]
struct Scope<'p> {
    /// The correlation variables of the nearest Apply.
    bindings: &'p [Expr],
    /// The left row, if the operator is the right side of a lookup join. The key row, on the way from `Op::Keyed` to its first read.
    lookup_row: &'p [Field],
}

impl Scope<'_> {
    fn node(self, node: &Node) -> Checked {
        let checked = with_stack(|| {
            self.inputs(node)?;
            expect_width(self.operator(node)?, node.fields.len())
        });
        checked.map_err(|found| found.within(name(&node.op)))
    }

    fn inputs(self, node: &Node) -> Checked {
        let below = Scope { lookup_row: &[], ..self };
        match &node.op {
            Op::Apply(apply) => {
                self.node(&apply.left)?;
                Scope { bindings: &apply.bindings, ..below }.node(&apply.right)
            }
            Op::Join(join) if join.method == JoinMethod::Lookup => {
                self.node(&join.left)?;
                Scope { lookup_row: &join.left.fields, ..below }.node(&join.right)
            }
            Op::Join(join) => self.node(&join.left).and_then(|()| below.node(&join.right)),
            Op::Keyed { input, keys } => {
                let fields = keys.iter().map(|at| self.lookup_row.get(*at).cloned());
                let fields: Option<Vec<Field>> = fields.collect();
                let fields =
                    fields.ok_or_else(|| Violation::new("has a key that no left row has"))?;
                Scope { lookup_row: &fields, ..below }.node(input)
            }
            _ => node.inputs().into_iter().try_for_each(|input| self.node(input)),
        }
    }

    /// Checks the operator's own expressions, and returns the width of its rows.
    fn operator(self, node: &Node) -> Checked<usize> {
        let (inputs, declared) = (node.inputs(), node.fields.len());
        let row = inputs.first().map_or(&[][..], |input| &input.fields);
        let mut width = row.len();
        match &node.op {
            Op::Read(read) => width = self.read(read)?,
            Op::Join(join) => width = self.join(join)?,
            Op::Apply(apply) => width = self.apply(apply)?,
            Op::Virtual { key, columns, .. } => {
                self.exprs(key.iter().flat_map(|key| &key.values), &[self.lookup_row])?;
                width = columns.len();
            }
            Op::Values(rows) => {
                rows.iter().try_for_each(|row| expect_width(row.len(), declared))?;
                self.exprs(rows.iter().flatten(), &[])?;
                width = declared;
            }
            Op::Functions { functions, .. } => {
                self.parts(functions, TableFunctionCall::exprs_mut, &[])?;
                width = declared;
            }
            Op::WithRef { keys, .. } => {
                self.hash_keys(keys, &node.fields, &[])?;
                width = declared;
            }
            Op::Project { exprs, .. } => {
                self.exprs(exprs.iter(), &[row])?;
                width = exprs.len();
            }
            Op::ProjectSet { items, .. } => {
                let exprs = items.iter().flat_map(|item| match item {
                    ProjectItem::Scalar(expr) => std::slice::from_ref(expr),
                    ProjectItem::Set(call) => &call.args[..],
                });
                self.exprs(exprs, &[row])?;
                width = items.len();
            }
            Op::Aggregate(aggregate) => {
                self.exprs(&aggregate.groups, &[row])?;
                self.parts(&aggregate.calls, AggregateCall::exprs_mut, row)?;
                width = aggregate.groups.len() + aggregate.calls.len();
            }
            Op::Window { calls, .. } => {
                self.parts(calls, WindowCall::exprs_mut, row)?;
                width += calls.len();
            }
            Op::Append(_) | Op::SetOp { .. } | Op::Recursion(_) => {
                inputs.iter().try_for_each(|arm| expect_width(arm.fields.len(), declared))?;
                width = declared;
            }
            Op::DynamicAppend(append) => {
                inputs.iter().try_for_each(|arm| expect_width(arm.fields.len(), declared))?;
                self.exprs(append.merge_keys.iter().map(|key| &key.expr), &[&node.fields])?;
                if let Some(pruning) = &append.pruning {
                    if pruning.key_width > 0 {
                        expect_width(pruning.key_width, self.lookup_row.len())?;
                    }
                    expect_width(pruning.arms.len(), inputs.len())?;
                }
                width = declared;
            }
            Op::With { body, .. } => width = body.fields.len(),
            Op::Filter { predicate, .. } => self.condition(Some(predicate), &[row])?,
            Op::Gate { condition, .. } => self.condition(Some(condition), &[])?,
            Op::DistinctOn { keys, .. } => self.exprs(keys.iter(), &[row])?,
            Op::Sort(sort) => self.exprs(sort.keys.iter().map(|key| &key.expr), &[row])?,
            Op::Limit(limit) => {
                self.exprs(limit.limit.iter().chain(&limit.offset), &[])?;
                self.exprs(limit.ties.iter().flatten().map(|key| &key.expr), &[row])?;
            }
            Op::Sample { sample, .. } => {
                self.exprs(sample.seed.iter().chain([&sample.percent]), &[])?
            }
            Op::Lock(lock) => self.exprs(lock.outer.iter().map(|(_, value)| value), &[])?,
            Op::Vectorized(_) | Op::Exchange(_) | Op::Keyed { .. } => {}
        }
        Ok(width)
    }

    fn read(self, read: &Read) -> Checked<usize> {
        self.parts(std::slice::from_ref(&read.access), plan::Access::exprs_mut, self.lookup_row)?;
        // The hidden row id follows the columns.
        let types = read.table.columns.iter().map(|column| column.ty.clone());
        let stored =
            Vec::from_iter(types.chain([SqlType::Int8.into()]).map(|ty| Field::new("", ty)));
        self.condition(read.filter.as_ref(), &[&stored])?;
        match read.columns.iter().find(|ordinal| **ordinal >= stored.len()) {
            Some(ordinal) => Err(Violation::new(format!("has no stored column {ordinal}"))),
            None => Ok(read.columns.len()),
        }
    }

    fn join(self, join: &Join) -> Checked<usize> {
        let (left, right) = (&join.left.fields, &join.right.fields);
        self.hash_keys(&join.on, left, right)?;
        self.condition(join.filter.as_ref(), &[left, right])?;
        Ok(match join.kind {
            JoinType::Semi | JoinType::Anti => left.len(),
            JoinType::Inner | JoinType::Left | JoinType::Full => left.len() + right.len(),
        })
    }

    fn apply(self, apply: &Apply) -> Checked<usize> {
        let (left, right) = (&apply.left.fields, &apply.right.fields);
        self.exprs(&apply.bindings, &[left])?;
        self.condition(apply.guard.as_ref(), &[left])?;
        self.hash_keys(&apply.hashed, left, right)?;
        let (test, added) = match &apply.kind {
            ApplyKind::Exists | ApplyKind::Array => (None, 1),
            ApplyKind::Any { test } | ApplyKind::All { test } => (Some(test), 1),
            ApplyKind::Scalar | ApplyKind::ScalarRow | ApplyKind::Lateral => (None, right.len()),
            ApplyKind::LateralLeft { on } => (on.as_ref(), right.len()),
        };
        self.condition(test, &[left, right])?;
        Ok(left.len() + added)
    }

    fn hash_keys(self, pairs: &[(Expr, Expr)], left: &[Field], right: &[Field]) -> Checked {
        for (a, b) in pairs {
            self.exprs([a], &[left])?;
            self.exprs([b], &[right])?;
            let (a, b) = (a.sql_type(), b.sql_type());
            if !encode_alike(a, b) {
                return Err(Violation::new(format!("hashes {a} against {b}")));
            }
        }
        Ok(())
    }

    /// Checks a copy of each of `parts`, because they list their expressions only mutably.
    fn parts<T: Clone>(
        self,
        parts: &[T],
        exprs: fn(&mut T) -> Vec<&mut Expr>,
        row: &[Field],
    ) -> Checked {
        let mut copies = parts.to_vec();
        self.exprs(copies.iter_mut().flat_map(exprs).map(|expr| &*expr), &[row])
    }

    fn condition(self, condition: Option<&Expr>, rows: &[&[Field]]) -> Checked {
        expect_boolean(condition)?;
        self.exprs(condition, rows)
    }

    /// The expressions are over `rows`, side by side.
    fn exprs<'e>(self, exprs: impl IntoIterator<Item = &'e Expr>, rows: &[&[Field]]) -> Checked {
        let reference = |part: &Expr| match part {
            Expr::Column { index, ty } => {
                expect_source("column", *index, &ty.ty, type_at(rows, *index))
            }
            Expr::Subquery { index, ty } => {
                let bound = self.bindings.get(*index).map(Expr::sql_type);
                expect_source("correlation variable", *index, &ty.ty, bound)
            }
            Expr::OuterColumn { .. } => Err(Violation::new("reads an outer column directly")),
            _ => Ok(()),
        };
        exprs.into_iter().try_for_each(|expr| each_part(expr, reference))
    }
}

fn type_at<'r>(rows: &[&'r [Field]], index: usize) -> Option<&'r SqlType> {
    let (first, rest) = rows.split_first()?;
    first.get(index).map(|field| &field.ty.ty).or_else(|| type_at(rest, index - first.len()))
}

fn name(op: &Op) -> &'static str {
    match op {
        Op::Read(_) => "Read",
        Op::Values(_) => "Values",
        Op::Functions { .. } => "Functions",
        Op::Filter { .. } => "Filter",
        Op::Gate { .. } => "Gate",
        Op::Project { .. } => "Project",
        Op::ProjectSet { .. } => "ProjectSet",
        Op::Join(_) => "Join",
        Op::Apply(_) => "Apply",
        Op::Aggregate(_) => "Aggregate",
        Op::Sort(_) => "Sort",
        Op::Limit(_) => "Limit",
        Op::DistinctOn { .. } => "DistinctOn",
        Op::Append(_) => "Append",
        Op::DynamicAppend(_) => "DynamicAppend",
        Op::Keyed { .. } => "Keyed",
        Op::Vectorized(_) => "Vectorized",
        Op::Exchange(_) => "Exchange",
        Op::Sample { .. } => "Sample",
        Op::Virtual { .. } => "Virtual",
        Op::Window { .. } => "Window",
        Op::SetOp { .. } => "SetOp",
        Op::With { .. } => "With",
        Op::WithRef { .. } => "WithRef",
        Op::Recursion(_) => "Recursion",
        Op::Lock(_) => "Lock",
    }
}
