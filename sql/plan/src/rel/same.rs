//! Whether two relational trees are the same query, as when GROUP BY repeats a subquery of the select list.
//!
//! Names of columns, and the numbers that the binder gave to WITH queries, do not count.

use super::{
    AggregateCall, ApplyKind, CteId, ProjectItem, Rel, RelNode, SortKey, TableFunctionCall,
    TableFunctionSource, WindowCall, WindowFunction,
};
use std::mem::discriminant;

impl Rel {
    /// Changes neither tree.
    pub fn is_same_query(&mut self, other: &mut Rel) -> bool {
        let (mut open, mut ctes) = (vec![(self, other)], Vec::new());
        while let Some((a, b)) = open.pop() {
            if !is_same_operator(&a.node, &b.node, &mut ctes) || a.exprs_mut() != b.exprs_mut() {
                return false;
            }
            let inputs = a.inputs_mut().into_iter().zip(b.inputs_mut());
            open.extend(inputs.map(|((a, _), (b, _))| (a, b)));
        }
        true
    }
}

impl AggregateCall {
    /// Whether the calls differ at most in their expressions.
    pub fn has_form_of(&self, other: &Self) -> bool {
        self.function == other.function
            && self.distinct == other.distinct
            && same_directions(&self.order, &other.order)
    }
}

impl WindowCall {
    /// Whether the calls differ at most in their expressions.
    pub fn has_form_of(&self, other: &Self) -> bool {
        use WindowFunction::{Aggregate, Window};
        let is_same_function = match (&self.function, &other.function) {
            (Window { function: a, .. }, Window { function: b, .. }) => a == b,
            (Aggregate(a), Aggregate(b)) => a.has_form_of(b),
            _ => false,
        };
        let form = |Self { partition, frame, .. }: &Self| {
            let bounds = [&frame.start, &frame.end].map(discriminant);
            (partition.len(), frame.mode, bounds, frame.exclude)
        };
        is_same_function && form(self) == form(other) && same_directions(&self.order, &other.order)
    }
}

/// Compares all but expressions and inputs. `ctes` collects the WITH queries that correspond.
fn is_same_operator(a: &RelNode, b: &RelNode, ctes: &mut Vec<(CteId, CteId)>) -> bool {
    use RelNode as N;
    match (a, b) {
        (
            N::Scan { table: a, columns: c, partitions: e, .. },
            N::Scan { table: b, columns: d, partitions: f, .. },
        ) => a.oid == b.oid && c == d && e.is_some() == f.is_some(),
        (N::VirtualScan { table: a, columns: c }, N::VirtualScan { table: b, columns: d }) => {
            std::ptr::eq(a.0, b.0) && c == d
        }
        (N::Values { rows: a }, N::Values { rows: b }) => a.len() == b.len(),
        (N::ProjectSet { items: a, .. }, N::ProjectSet { items: b, .. }) => {
            pairwise(a, b, |a, b| match (a, b) {
                (ProjectItem::Set(a), ProjectItem::Set(b)) => a.function == b.function,
                _ => discriminant(a) == discriminant(b),
            })
        }
        (
            N::TableFunction { functions: a, ordinality: c },
            N::TableFunction { functions: b, ordinality: d },
        ) => c == d && pairwise(a, b, is_same_table_function),
        (N::Join { kind: a, on: c, .. }, N::Join { kind: b, on: d, .. }) => {
            a == b && c.len() == d.len()
        }
        (
            N::Aggregate { sets: a, groupings: c, calls: e, .. },
            N::Aggregate { sets: b, groupings: d, calls: f, .. },
        ) => a == b && c == d && pairwise(e, f, AggregateCall::has_form_of),
        (N::Window { calls: a, .. }, N::Window { calls: b, .. }) => {
            pairwise(a, b, WindowCall::has_form_of)
        }
        (N::Sort { keys: a, .. }, N::Sort { keys: b, .. }) => same_directions(a, b),
        (N::Limit { limit: a, ties: c, .. }, N::Limit { limit: b, ties: d, .. }) => {
            a.is_some() == b.is_some() && c == d
        }
        (N::SetOp { op: a, all: c, .. }, N::SetOp { op: b, all: d, .. }) => a == b && c == d,
        (N::With { ctes: a, .. }, N::With { ctes: b, .. }) => {
            ctes.extend(a.iter().zip(b).map(|(a, b)| (a.id, b.id)));
            a.len() == b.len()
        }
        (N::RecursiveUnion { id: a, all: c, .. }, N::RecursiveUnion { id: b, all: d, .. }) => {
            ctes.push((*a, *b));
            c == d
        }
        (N::CteRef { id: a, .. }, N::CteRef { id: b, .. }) => a == b || ctes.contains(&(*a, *b)),
        (N::Apply { kind: a, guard: c, .. }, N::Apply { kind: b, guard: d, .. }) => {
            discriminant::<ApplyKind>(a) == discriminant(b) && c.is_some() == d.is_some()
        }
        (N::Barrier { .. }, N::Barrier { .. })
        | (N::Filter { .. }, N::Filter { .. })
        | (N::Project { .. }, N::Project { .. })
        | (N::Distinct { .. }, N::Distinct { .. })
        | (N::DistinctOn { .. }, N::DistinctOn { .. }) => true,
        // A query that locks rows stands in for no other.
        _ => false,
    }
}

fn is_same_table_function(a: &TableFunctionCall, b: &TableFunctionCall) -> bool {
    a.width == b.width
        && match (&a.source, &b.source) {
            (TableFunctionSource::Set(a), TableFunctionSource::Set(b)) => a.function == b.function,
            (a, b) => discriminant(a) == discriminant(b),
        }
}

fn same_directions(a: &[SortKey], b: &[SortKey]) -> bool {
    pairwise(a, b, |a, b| (a.descending, a.nulls_first) == (b.descending, b.nulls_first))
}

fn pairwise<T>(a: &[T], b: &[T], is_same: impl Fn(&T, &T) -> bool) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
}
