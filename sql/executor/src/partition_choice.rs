//! Chooses the partitions that one execution of a statement can use, before it takes locks or a snapshot.
//!
//! ```text
//! INSERT INTO readings VALUES ($1, $2)     route each row by $1       readings_2001
//! DELETE FROM readings WHERE taken < $1    prune by the condition     readings_1999, readings_2000
//! ```
//!
//! The session locks the chosen partitions, and puts the choice into the statement's context. The optimizer then leaves all others
//! out of its scans, and routing refuses them. So a statement cannot touch a partition that it has not locked.
//!
//! Only expressions that have the same value during the execution count. Each kept condition is one that the query applies to the
//! scan's rows anyway. If one use of a table gives no such condition, the table has no entry, and all its partitions are used.

use crate::execution::ChosenPartitions;
use crate::point::needs_session;
use crate::table_code::TableCodes;
use catalog::{Catalog, Oid, TableDescriptor};
use datum::{Datum, SqlType};
use expr::{EvalContext, Expr};
use plan::conditions::reads;
use plan::{
    InsertOp, InsertSource, JoinKind, PartitionTree, Plan, Rel, RelNode, Route, WriteOp, WritePlan,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::schema::{TriggerEvent, TriggerTiming};

/// The partitioned tables of a plan whose partitions follow from its constants and parameters, each with all its uses.
#[derive(Default)]
pub struct PartitionChoice(BTreeMap<Oid, Vec<Use>>);

enum Use {
    /// `conjuncts` are over the table's row.
    Scan { tree: Arc<PartitionTree>, conjuncts: Vec<Expr> },
    /// For each new row, the values of the columns that partition keys read, with their ordinals.
    Insert { tree: Arc<PartitionTree>, rows: Vec<Vec<(usize, Expr)>> },
}

impl PartitionChoice {
    /// It knows only the plan's own reads and writes. The caller must [`retain`](Self::retain) no table that a foreign key reaches.
    pub fn of(plan: &Plan, catalog: &Arc<Catalog>, codes: &TableCodes) -> Self {
        let mut uses = Vec::new();
        match plan {
            Plan::Query(query) => add_scans(&query.rel, &mut uses),
            Plan::Write(write) if !write.instead && !write.has_row_subqueries() => {
                if let Some(rel) = write.op.rel() {
                    add_scans(rel, &mut uses);
                }
                if write.table.is_partitioned() {
                    add_target(write, catalog, codes, &mut uses);
                }
            }
            _ => {}
        }
        let unrestricted: BTreeSet<Oid> =
            uses.iter().filter(|(_, own)| own.is_none()).map(|(table, _)| *table).collect();
        let mut choice = Self::default();
        for (table, own) in uses.into_iter().filter(|(table, _)| !unrestricted.contains(table)) {
            choice.0.entry(table).or_default().extend(own);
        }
        choice
    }

    pub fn tables(&self) -> impl Iterator<Item = Oid> {
        self.0.keys().copied()
    }

    pub fn retain(&mut self, is_kept: impl Fn(Oid) -> bool) {
        self.0.retain(|table, _| is_kept(*table));
    }

    /// `None` if a new row's key fails or has no partition. The execution then reports that.
    pub fn choose(&self, catalog: &Catalog, eval: &EvalContext<'_>) -> Option<ChosenPartitions> {
        let mut chosen = ChosenPartitions::new();
        for (table, uses) in &self.0 {
            let partitions = chosen.entry(*table).or_default();
            for own in uses {
                match own {
                    Use::Scan { tree, conjuncts } => {
                        let tables = tree.tables_for(conjuncts, 0, &[], eval);
                        partitions.extend(tables.iter().map(|partition| partition.oid));
                    }
                    Use::Insert { tree, rows } => {
                        for leaf in leaves_of_rows(tree, rows, eval)? {
                            let above = catalog.ancestors(leaf).map(|parent| parent.oid);
                            partitions.extend(above.take_while(|parent| parent != table));
                            partitions.insert(leaf);
                        }
                    }
                }
            }
            partitions.remove(table);
        }
        Some(chosen)
    }
}

fn leaves_of_rows(
    tree: &PartitionTree,
    rows: &[Vec<(usize, Expr)>],
    eval: &EvalContext<'_>,
) -> Option<BTreeSet<Oid>> {
    let (mut leaves, mut row) = (BTreeSet::new(), vec![Datum::Null; tree.table.columns.len()]);
    for values in rows {
        for (ordinal, value) in values {
            row[*ordinal] = value.eval(&[], eval).ok()?;
        }
        let Route::Leaf(leaf) = tree.route(&row, eval).ok()? else { return None };
        leaves.insert(leaf.oid);
    }
    Some(leaves)
}

/// Partitioned tables, and their uses. `None` stands for a use that may reach any partition.
type Uses = Vec<(Oid, Option<Use>)>;

fn add_target(write: &WritePlan, catalog: &Arc<Catalog>, codes: &TableCodes, uses: &mut Uses) {
    let table = &write.table;
    let tree = codes.get(table, catalog).and_then(|code| code.partition_tree(catalog));
    let Ok(tree) = tree else {
        uses.push((table.oid, None));
        return;
    };
    let keys = key_parts(&tree);
    let columns: BTreeSet<usize> = keys.iter().flat_map(|part| part.columns()).collect();
    let is_plain_key = !keys.iter().any(|part| part.calls_routine())
        && columns.iter().all(|ordinal| table.columns[*ordinal].generated.is_none());
    match &write.op {
        // Rows are routed before their triggers run, and neither those nor ON CONFLICT can move them.
        WriteOp::Insert(InsertOp { source: InsertSource::Values(rows), .. })
            if is_plain_key
                && rows.iter().all(|row| columns.iter().all(|at| is_known_early(&row[*at]))) =>
        {
            let rows =
                rows.iter().map(|row| columns.iter().map(|at| (*at, row[*at].clone())).collect());
            uses.push((table.oid, Some(Use::Insert { tree: tree.clone(), rows: rows.collect() })));
        }
        // These write only where their scan has found a row.
        WriteOp::Delete(_) => {}
        WriteOp::Update(update)
            if is_plain_key
                && !update.set.iter().any(|(ordinal, _)| columns.contains(ordinal))
                && !tree.tables().any(|own| has_trigger_before_update(own)) => {}
        WriteOp::Insert(_) | WriteOp::Update(_) | WriteOp::Merge(_) => uses.push((table.oid, None)),
    }
}

fn has_trigger_before_update(table: &TableDescriptor) -> bool {
    table.triggers.iter().any(|trigger| {
        trigger.timing == TriggerTiming::Before
            && trigger.for_each_row
            && trigger.events.contains(&TriggerEvent::Update)
    })
}

fn add_scans(query: &Rel, uses: &mut Uses) {
    let mut copy = query.clone();
    // Each node with conditions that a row of it must meet to affect the result.
    let mut open: Vec<(&mut Rel, Vec<Expr>)> = vec![(&mut copy, Vec::new())];
    while let Some((rel, conjuncts)) = open.pop() {
        if let RelNode::Scan { table, columns, partitions: Some(tree), .. } = &rel.node {
            let keys: BTreeSet<usize> =
                key_parts(tree).iter().flat_map(|part| part.columns()).collect();
            let mut conjuncts = renumbered(&conjuncts, |at| columns.get(at).copied());
            conjuncts.retain(|own| reads(own, |ordinal| keys.contains(&ordinal)));
            let may_prune = !conjuncts.is_empty();
            uses.push((table.oid, may_prune.then(|| Use::Scan { tree: tree.clone(), conjuncts })));
            continue;
        }
        let mut below = conjuncts_of_inputs(&rel.node, conjuncts).into_iter();
        for (input, _) in rel.inputs_mut() {
            open.push((input, below.next().unwrap_or_default()));
        }
    }
}

/// For the first inputs of `node`, given the `conjuncts` on its own rows. The other inputs get none.
fn conjuncts_of_inputs(node: &RelNode, mut conjuncts: Vec<Expr>) -> Vec<Vec<Expr>> {
    let known =
        |condition: &Expr| condition.clone().into_conjuncts().into_iter().filter(is_known_early);
    match node {
        RelNode::Filter { predicate, .. } => {
            conjuncts.extend(known(predicate));
            vec![conjuncts]
        }
        RelNode::Barrier { .. } => vec![conjuncts],
        RelNode::Project { exprs, .. } if !exprs.iter().any(Expr::is_volatile) => {
            vec![renumbered(&conjuncts, |at| match exprs.get(at)? {
                Expr::Column { index, .. } => Some(*index),
                _ => None,
            })]
        }
        RelNode::Join { kind: JoinKind::Inner, left, filter, .. } => {
            conjuncts.extend(filter.iter().flat_map(known));
            vec![
                renumbered(&conjuncts, |at| (at < left.width()).then_some(at)),
                renumbered(&conjuncts, |at| at.checked_sub(left.width())),
            ]
        }
        RelNode::Join {
            kind: JoinKind::Left | JoinKind::Semi { .. } | JoinKind::Anti,
            left,
            ..
        }
        | RelNode::Apply { left, .. } => {
            vec![renumbered(&conjuncts, |at| (at < left.width()).then_some(at))]
        }
        _ => Vec::new(),
    }
}

/// Those of `conjuncts` all of whose columns have a `new` number.
fn renumbered(conjuncts: &[Expr], new: impl Fn(usize) -> Option<usize>) -> Vec<Expr> {
    let mut kept: Vec<Expr> =
        conjuncts.iter().filter(|own| !reads(own, |at| new(at).is_none())).cloned().collect();
    for conjunct in &mut kept {
        conjunct.map_columns(&|at| new(at).unwrap_or(at));
    }
    kept
}

/// Those of all levels, over the row of the tree's root.
fn key_parts(tree: &PartitionTree) -> Vec<&Expr> {
    let (mut parts, mut open) = (Vec::new(), vec![tree]);
    while let Some(node) = open.pop() {
        parts.extend(&node.key);
        open.extend(&node.children);
    }
    parts
}

/// Whether `expr` depends only on its row, the parameters, and the transaction's time and formats.
fn is_known_early(expr: &Expr) -> bool {
    // These are stable only because they read the time zone.
    let is_calendar_arithmetic = |part: &Expr| {
        matches!(part, Expr::Call { func, args, .. }
            if (func.def.is_operator || func.def.name == "date_trunc")
                && args.iter().any(|arg| *arg.sql_type() == SqlType::Timestamptz))
    };
    !expr.is_volatile()
        && !expr.calls_routine()
        && !expr.any(&mut |part| needs_session(part) && !is_calendar_arithmetic(part))
}
