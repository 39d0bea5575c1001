use super::{Step, after, after_build};
use crate::logical::{Apply, Col, Columns, Joins, Logical, Member, Output, Query, Scan, Tree};
use datum::SqlType;
use expr::Expr;
use plan::physical::{self, Estimate, Join, JoinMethod, JoinType, Node, Op};
use plan::{ApplyKind, Field};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

const VALID: &str = "valid";

#[test]
fn a_failure_names_the_step_and_the_innermost_operator() {
    for (step, name) in [
        (Step::Import, "import"),
        (Step::Rewrite, "rewrite"),
        (Step::ExpandPartitions, "partition expansion"),
        (Step::Prune, "prune"),
    ] {
        let mut query = query(tree(Logical::Barrier { input: filter(values(0), column(1)) }), 0);
        let expected =
            format!("invalid plan after {name}: Filter reads column 1, which no input produces");
        assert_eq!(outcome(|| after(step, &mut query)), expected);
    }
}

#[test]
fn logical_expressions_have_the_right_types() {
    let as_text = Expr::IsNull { arg: Box::new(Expr::column(0, SqlType::Text)), negated: false };
    let outer = Expr::OuterColumn { depth: 0, index: 0, ty: SqlType::Bool.into() };
    for (condition, expected) in [
        (column(0), VALID),
        (as_text, "Filter reads column 0 of type boolean as text"),
        (Expr::text("t"), "Filter has a condition of type text"),
        (outer, "Filter reads an outer column that has no number"),
    ] {
        assert_eq!(pruned(filter(values(0), condition), 0), expected);
    }
}

#[test]
fn a_pruned_scan_produces_only_its_output() {
    let scan = || {
        let (conjuncts, output) = (vec![column(1)], vec![0]);
        tree(Logical::Scan(Scan {
            table: 0,
            cols: 0..2,
            conjuncts,
            output,
            in_key_expressions: Vec::new(),
        }))
    };
    after(Step::Rewrite, &mut query(scan(), 1));
    assert_eq!(pruned(scan(), 0), VALID);
    assert_eq!(pruned(scan(), 1), "the result reads column 1, which no input produces");
}

#[test]
fn aggregates_and_semi_joins_hide_columns() {
    let grouped = || {
        tree(Logical::Aggregate {
            input: values(1),
            groups: vec![(0, column(1))],
            calls: Vec::new(),
        })
    };
    let semi = || joined(JoinType::Semi, values(1));
    for (valid, invalid) in [(grouped(), grouped()), (semi(), semi())] {
        assert_eq!(pruned(valid, 0), VALID);
        assert_eq!(pruned(invalid, 1), "the result reads column 1, which no input produces");
    }
}

#[test]
fn a_subquery_sees_the_outer_row_but_a_join_member_does_not() {
    let correlated = || filter(values(1), column(0));
    let apply = Apply {
        kind: ApplyKind::Exists,
        left: values(0),
        right: Output { tree: correlated(), exprs: Vec::new() },
        right_cols: Vec::new(),
        added: vec![2],
        guard: None,
    };
    assert_eq!(pruned(tree(Logical::Apply(apply)), 2), VALID);
    assert_eq!(
        pruned(joined(JoinType::Left, correlated()), 0),
        "Filter reads column 0, which no input produces"
    );
}

#[test]
fn malformed_logical_nodes_are_found() {
    let arms = vec![Output { tree: values(0), exprs: Vec::new() }];
    for (tree, expected) in [
        (joined(JoinType::Inner, values(1)), "Joins has an inner member with an ON"),
        (joined(JoinType::Full, values(1)), "Joins has a full join as a member"),
        (
            tree(Logical::Append { arms, cols: vec![1, 2], partitions: None }),
            "Append has 0 values for 2 columns",
        ),
        (values(9), "the result is given column 9, which has no field"),
    ] {
        assert_eq!(pruned(tree, 1), expected);
    }
}

#[test]
fn physical_operators_agree_with_their_inputs() {
    let project = |expr| Op::Project { input: leaf(), exprs: [column(0), expr].into() };
    let join = |kind, key| {
        Op::Join(Arc::new(Join {
            kind,
            method: JoinMethod::HashRight,
            left: leaf(),
            right: leaf(),
            on: vec![(column(1), key)],
            filter: Some(column(3)),
            keeps_order: false,
        }))
    };
    let gate = Op::Gate { input: leaf(), condition: Arc::new(column(0)) };
    for (op, width, expected) in [
        (project(column(1)), 2, VALID),
        (project(column(1)), 3, "Project has 2 values for 3 columns"),
        (project(column(2)), 2, "Project reads column 2, which no input produces"),
        (
            project(Expr::column(1, SqlType::Text)),
            2,
            "Project reads column 1 of type boolean as text",
        ),
        (gate, 2, "Gate reads column 0, which no input produces"),
        (Op::Append([leaf()].into()), 3, "Append has 2 values for 3 columns"),
        (join(JoinType::Inner, column(0)), 4, VALID),
        (join(JoinType::Semi, column(0)), 4, "Join has 2 values for 4 columns"),
        (join(JoinType::Inner, column(2)), 4, "Join reads column 2, which no input produces"),
        (join(JoinType::Inner, Expr::text("t")), 4, "Join hashes boolean against text"),
    ] {
        assert_eq!(built(op, width), expected);
    }
}

#[test]
fn a_correlation_variable_needs_a_binding() {
    let apply = |bindings| {
        let predicate = Arc::new(Expr::Subquery { index: 0, ty: SqlType::Bool.into() });
        Op::Apply(Arc::new(physical::Apply {
            kind: ApplyKind::Exists,
            left: leaf(),
            right: node(Op::Filter { input: leaf(), predicate }, 2),
            bindings,
            guard: None,
            is_repeatable: true,
            is_volatile: false,
            hashed: Vec::new(),
        }))
    };
    assert_eq!(built(apply(vec![column(1)]), 3), VALID);
    assert_eq!(
        built(apply(Vec::new()), 3),
        "Filter reads correlation variable 0, which no input produces"
    );
}

#[test]
fn deep_plans_do_not_overflow_the_stack() {
    const LEVELS: usize = 20_000;
    let mut query = query((0..LEVELS).fold(values(0), |input, _| filter(input, column(0))), 0);
    after(Step::Import, &mut query);
    let root = (0..LEVELS).fold(leaf(), |input, _| node(Op::Vectorized(input), 2));
    after_build(&root, 2);
    plan::stack::with_stack(|| drop((query, root)));
}

fn outcome(check: impl FnOnce()) -> String {
    match catch_unwind(AssertUnwindSafe(check)) {
        Ok(()) => VALID.to_owned(),
        Err(panic) => *panic.downcast().expect("the validator formats its message"),
    }
}

fn pruned(tree: Tree, selected: Col) -> String {
    outcome(|| after(Step::Prune, &mut query(tree, selected)))
        .replace("invalid plan after prune: ", "")
}

fn built(op: Op, width: usize) -> String {
    outcome(|| after_build(&node(op, width), width)).replace("invalid plan after build: ", "")
}

/// All columns in these tests are boolean.
fn fields(width: usize) -> Vec<Field> {
    vec![Field::new("", SqlType::Bool.into()); width]
}

fn column(index: usize) -> Expr {
    Expr::column(index, SqlType::Bool)
}

fn query(tree: Tree, selected: Col) -> Query {
    Query {
        root: Output { tree, exprs: vec![column(selected)] },
        subqueries: 0,
        fields: fields(1),
        columns: Columns { fields: fields(3), ..Columns::default() },
        variable_scans: Vec::new(),
        variable_counts: Vec::new(),
        switches: Vec::new(),
        prunings: Vec::new(),
    }
}

fn tree(node: Logical) -> Tree {
    Tree::new(node, 0..3)
}

fn values(col: Col) -> Tree {
    tree(Logical::Values { rows: vec![vec![Expr::bool(true)]], cols: vec![col] })
}

fn filter(input: Tree, condition: Expr) -> Tree {
    tree(Logical::Filter { input, conjuncts: vec![condition] })
}

/// Joins column 0 with `right`, which has column 1, on both.
fn joined(kind: JoinType, right: Tree) -> Tree {
    let members = vec![
        Member { tree: values(0), kind: JoinType::Inner, on: Vec::new() },
        Member { tree: right, kind, on: vec![column(0), column(1)] },
    ];
    tree(Logical::Joins(Joins { members, conjuncts: Vec::new(), implied: Vec::new() }))
}

fn node(op: Op, width: usize) -> Arc<Node> {
    Arc::new(Node { op, fields: fields(width), estimate: Estimate::default() })
}

fn leaf() -> Arc<Node> {
    node(Op::Values(Arc::default()), 2)
}
