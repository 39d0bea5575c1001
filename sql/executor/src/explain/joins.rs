//! Joins, and subqueries that run for each row.

use super::entry::{Columns, Entry, Relationship, Run};
use super::operators::{Described, Describer, reference, shared};
use super::scans::key_ordinals;
use catalog::table::ROWS_INDEX;
use expr::Expr;
use plan::physical::{Apply, Join, JoinMethod, JoinType, Op, Read};
use plan::{Access, ApplyKind, KeyPart};
use sql_error::SqlResult;
use std::sync::Arc;

impl Describer<'_> {
    /// As in PostgreSQL, the side that is kept in memory is printed second.
    pub fn join(&mut self, join: &Join) -> SqlResult<Described> {
        let left = self.node(&join.left)?;
        let lookup = match &join.right.op {
            Op::Read(read) if join.method == JoinMethod::Lookup => Some(&**read),
            _ => None,
        };
        let right = match lookup {
            Some(read) => {
                let described = self.read(read, self.run(&join.right), &left.columns);
                self.finish(&join.right, described)
            }
            None if let Op::Keyed { input, keys } = &join.right.op => {
                let key_row = keys.iter().map(|at| left.columns[*at].clone()).collect();
                let enclosing = std::mem::replace(&mut self.key_row, key_row);
                let right = self.node(input)?;
                self.key_row = enclosing;
                right
            }
            None => self.node(&join.right)?,
        };

        let is_swapped = join.method == JoinMethod::HashLeft;
        let mut equalities = Vec::new();
        for (a, b) in &join.on {
            if !lookup.is_some_and(|read| is_index_condition(read, a, b)) {
                let a = self.printer(&left.columns).print(a);
                let b = self.printer(&right.columns).print(b);
                let (outer, inner) = if is_swapped { (b, a) } else { (a, b) };
                equalities.push(format!("({outer} = {inner})"));
            }
        }
        let mut columns = [left.columns.as_slice(), right.columns.as_slice()].concat();
        let filters = self.terms(join.filter.as_ref(), &columns);
        if matches!(join.kind, JoinType::Semi | JoinType::Anti) {
            columns.truncate(left.columns.len());
        }

        let kind = join_type(join.kind, is_swapped);
        let (outer, inner) =
            if is_swapped { (right.entry, left.entry) } else { (left.entry, right.entry) };
        let entry = if join.method == JoinMethod::Lookup {
            equalities.extend(filters);
            nested_loop(kind, &equalities, outer, inner)
        } else if equalities.is_empty() {
            nested_loop(kind, &filters, outer, kept("Materialize", inner))
        } else {
            let title =
                if kind == "Inner" { "Hash Join".to_owned() } else { format!("Hash {kind} Join") };
            Entry::titled("Hash Join", title)
                .identified("Join Type", kind)
                .condition("Hash Cond", &equalities)
                .condition("Join Filter", &filters)
                .child(Relationship::Outer, outer)
                .child(Relationship::Inner, kept("Hash", inner))
        };
        Ok(Described { entry, columns })
    }

    /// LATERAL is a nested loop. Any other subquery is a subplan of the node that gives its rows.
    pub fn apply(&mut self, apply: &Apply) -> SqlResult<Described> {
        let Described { entry: left, mut columns } = self.node(&apply.left)?;
        let bindings = shared(self.texts(&apply.bindings, &columns));
        let bindings = bindings.into_iter().map(reference).collect();
        let enclosing = std::mem::replace(&mut self.variables, bindings);
        let right = self.node(&apply.right)?;
        self.variables = enclosing;

        let (kind, on) = match &apply.kind {
            ApplyKind::Lateral => ("Inner", None),
            ApplyKind::LateralLeft { on } => ("Left", on.as_ref()),
            _ => return Ok(self.subplan(apply, Described { entry: left, columns }, right)),
        };
        columns.extend(right.columns);
        let entry = nested_loop(kind, &self.terms(on, &columns), left, right.entry);
        Ok(Described { entry, columns })
    }

    fn subplan(&mut self, apply: &Apply, left: Described, right: Described) -> Described {
        let is_test = matches!(apply.kind, ApplyKind::Any { .. } | ApplyKind::All { .. });
        let relationship = if apply.bindings.is_empty() && apply.is_repeatable && !is_test {
            Relationship::InitPlan
        } else {
            Relationship::SubPlan
        };
        let name = format!("{relationship:?} {}", self.next_subplan());
        let hashed = if apply.hashed.is_empty() { "" } else { "hashed " };
        let results: Columns = (1..=right.columns.len())
            .map(|at| format!("({hashed}{name}).col{at}").into())
            .collect();

        let mut columns = left.columns;
        let quantified = |word: &str, test: &Expr| -> Columns {
            let both = [columns.as_slice(), results.as_slice()].concat();
            vec![Arc::from(format!("({word} {})", self.printer(&both).print(test)))]
        };
        let added = match &apply.kind {
            ApplyKind::Scalar => vec![Arc::from(format!("({name})"))],
            ApplyKind::Exists => vec![Arc::from(format!("EXISTS({name})"))],
            ApplyKind::Array => vec![Arc::from(format!("ARRAY({name})"))],
            ApplyKind::Any { test } => quantified("ANY", test),
            ApplyKind::All { test } => quantified("ALL", test),
            ApplyKind::ScalarRow | ApplyKind::Lateral | ApplyKind::LateralLeft { .. } => {
                results.clone()
            }
        };
        columns.extend(added);
        let entry = left.entry.able_to_filter().subplan(relationship, name, right.entry);
        Described { entry, columns }
    }
}

fn join_type(kind: JoinType, is_swapped: bool) -> &'static str {
    match (kind, is_swapped) {
        (JoinType::Inner, _) => "Inner",
        (JoinType::Full, _) => "Full",
        (JoinType::Left, false) => "Left",
        (JoinType::Left, true) => "Right",
        (JoinType::Semi, false) => "Semi",
        (JoinType::Semi, true) => "Right Semi",
        (JoinType::Anti, false) => "Anti",
        (JoinType::Anti, true) => "Right Anti",
    }
}

fn nested_loop(kind: &str, filters: &[String], outer: Entry, inner: Entry) -> Entry {
    let title =
        if kind == "Inner" { "Nested Loop".to_owned() } else { format!("Nested Loop {kind} Join") };
    Entry::titled("Nested Loop", title)
        .identified("Join Type", kind)
        .condition("Join Filter", filters)
        .child(Relationship::Outer, outer)
        .child(Relationship::Inner, inner)
}

/// The side of a join that is read whole before the first row is joined.
fn kept(node_type: &'static str, input: Entry) -> Entry {
    let mut entry = Entry::above(node_type, input);
    if let Some(estimate) = &mut entry.estimate {
        estimate.startup = estimate.total;
    }
    if let Run::Measured(actual) = &mut entry.run {
        actual.startup = actual.total;
    }
    entry
}

/// Whether the Index Cond of a lookup join already shows `left = right`.
fn is_index_condition(read: &Read, left: &Expr, right: &Expr) -> bool {
    let Expr::Column { index, .. } = without_casts(right) else { return false };
    let (key, values): (_, Vec<Option<&Expr>>) = match &read.access {
        Access::PkGet { key } => (ROWS_INDEX, key.iter().map(Some).collect()),
        Access::Index { range, .. } => (range.index, range.prefix.iter().map(equal_to).collect()),
        Access::Values(_) | Access::Union(_) | Access::Inverted(_) | Access::Nearest(_) => {
            return false;
        }
    };
    key_ordinals(&read.table, key).iter().zip(values).any(|(ordinal, value)| {
        read.columns.get(*index) == Some(ordinal)
            && value.is_some_and(|value| without_casts(value) == without_casts(left))
    })
}

fn equal_to(part: &KeyPart) -> Option<&Expr> {
    match part {
        KeyPart::Equal(value) => Some(value),
        KeyPart::OneOf(_) | KeyPart::AnyOf(_) | KeyPart::IsNull | KeyPart::Skip(_) => None,
    }
}

fn without_casts(mut expr: &Expr) -> &Expr {
    while let Expr::Cast { arg, .. } = expr {
        expr = &**arg;
    }
    expr
}
