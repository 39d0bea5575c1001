//! Replaces each scan of a partitioned table with scans of the partitions that its conditions leave (`partition_pruning.rs`).
//!
//! This runs after conditions have moved and unread columns are gone, so a pruned partition costs nothing. A single
//! partition takes over the scan's columns, and is then planned like any table. Several become an `Append`, whose arms
//! get new columns that nothing above it reads.

use crate::logical::{Col, Columns, Logical, Output, Partitions, Query, Scan, Tree, substituted};
use crate::partition_pruning::Pruning;
use crate::rewrite;
use catalog::{RowKey, TableDescriptor};
use datum::{Datum, SqlType};
use expr::Expr;
use expr::work::STEP;
use plan::PartitionTree;
use plan::conditions::reads;
use plan::optimize::Environment;
use plan::physical::JoinType;
use plan::stack::with_stack;
use std::sync::Arc;
use syntax::Result;

pub(crate) fn expand(query: &mut Query, env: Environment<'_>) -> Result<()> {
    let Query { root, columns, prunings, .. } = query;
    Expander { columns, prunings, env }.tree(&mut root.tree)
}

struct Expander<'a> {
    columns: &'a mut Columns,
    prunings: &'a mut Vec<Pruning>,
    env: Environment<'a>,
}

impl Expander<'_> {
    fn tree(&mut self, tree: &mut Tree) -> Result<()> {
        if let Logical::Scan(scan) = &*tree.node {
            if let Some(partitions) = self.columns.partitions.remove(&scan.table) {
                *tree.node = self.scan(scan, &partitions)?;
            }
            return Ok(());
        }
        let is_sorted_scan = matches!(&*tree.node, Logical::Limit { input, .. }
            if matches!(&*input.node, Logical::Sort { input, .. } if matches!(*input.node, Logical::Scan(_))));
        for input in tree.node.inputs_mut() {
            with_stack(|| self.tree(input))?;
        }
        lift_constants(tree);
        if is_sorted_scan { rewrite::limit_arms(tree) } else { Ok(()) }
    }

    fn scan(&mut self, scan: &Scan, partitions: &Arc<PartitionTree>) -> Result<Logical> {
        let pruning = Pruning::new(partitions, scan.cols.start, &scan.conjuncts, self.env);
        let (parent, cols) = (&*self.columns.tables[scan.table].clone(), output_of(scan));
        let read = |leaf: &Arc<TableDescriptor>| match parent.has_xmin() {
            true => Arc::new(leaf.with_xmin()),
            false => leaf.clone(),
        };
        let node = match pruning.leaves() {
            [] => Logical::Values { rows: Vec::new(), cols },
            [leaf] if partitions.table.ordinals_in(leaf).is_sorted() => {
                self.in_place(scan, parent, &read(leaf))
            }
            leaves => {
                let arms = leaves.iter().map(|leaf| self.arm(scan, parent, &read(leaf)));
                let arms = arms.collect::<Result<_>>()?;
                let leaves = leaves.iter().map(|leaf| leaf.oid).collect();
                let partitions =
                    Partitions { tree: partitions.clone(), leaves, scan: scan.clone() };
                Logical::Append { arms, cols, partitions: Some(Box::new(partitions)) }
            }
        };
        self.prunings.push(pruning);
        Ok(node)
    }

    /// `leaf` has its columns in the order of `parent`.
    fn in_place(
        &mut self,
        scan: &Scan,
        parent: &TableDescriptor,
        leaf: &Arc<TableDescriptor>,
    ) -> Logical {
        self.columns.tables[scan.table] = leaf.clone();
        let cols = scan.cols.start..scan.cols.end - 1;
        let own = Scan {
            table: scan.table,
            cols,
            conjuncts: Vec::new(),
            output: Vec::new(),
            in_key_expressions: Vec::new(),
        };
        let Output { mut tree, exprs } = self.located_rows(scan, parent, own);
        tree.own = scan.cols.clone();
        let computed =
            output_of(scan).into_iter().zip(exprs).filter(|(_, expr)| expr.as_const().is_some());
        Logical::Map { input: tree, computed: computed.collect() }
    }

    fn arm(
        &mut self,
        scan: &Scan,
        parent: &TableDescriptor,
        leaf: &Arc<TableDescriptor>,
    ) -> Result<Output> {
        self.env.eval.charge(
            STEP * (scan.cols.len() + scan.conjuncts.iter().map(Expr::size).sum::<usize>()),
        )?;
        self.columns.check_size()?;
        let named = [self.columns.fields[scan.cols.start].clone()];
        let own = self.columns.add_table(leaf, &named);
        self.columns.relations.add_partition(scan.cols.start, own.cols.start);
        Ok(self.located_rows(scan, parent, own))
    }

    /// The conditions and output of `scan`, moved to `own`, which scans one partition.
    fn located_rows(&self, scan: &Scan, parent: &TableDescriptor, mut own: Scan) -> Output {
        let leaf = &self.columns.tables[own.table];
        let column = |ordinal: usize| self.columns.expr(own.cols.start + ordinal);
        let mut row: Vec<Expr> = parent.ordinals_in(leaf).into_iter().map(column).collect();
        row.push(if leaf.row_key() == RowKey::Hidden {
            column(row.len())
        } else {
            Expr::null(SqlType::Int8)
        });
        row.push(Expr::constant(Datum::Oid(leaf.oid), SqlType::Oid));
        let cols: Vec<Col> = scan.cols.clone().collect();
        own.conjuncts =
            scan.conjuncts.iter().map(|conjunct| substituted(conjunct, &cols, &row)).collect();
        let exprs = scan.output.iter().map(|ordinal| row[*ordinal].clone()).collect();
        let defined = own.cols.clone();
        Output { tree: Tree::new(Logical::Scan(own), defined), exprs }
    }
}

fn output_of(scan: &Scan) -> Vec<Col> {
    scan.output.iter().map(|ordinal| scan.cols.start + ordinal).collect()
}

/// Adds the constant columns of inner members after their joins, so that a lookup join can reach the scan below.
fn lift_constants(tree: &mut Tree) {
    let Logical::Joins(joins) = &mut *tree.node else { return };
    let mut lifted = Vec::new();
    for at in 0..joins.members.len() {
        let member = &joins.members[at];
        let (Logical::Map { computed, .. }, JoinType::Inner) = (&*member.tree.node, member.kind)
        else {
            continue;
        };
        let on = joins.members.iter().flat_map(|member| &member.on);
        let is_computed = |col: Col| computed.iter().any(|(own, _)| *own == col);
        if computed.iter().all(|(_, expr)| expr.as_const().is_some())
            && !on.chain(&joins.conjuncts).any(|condition| reads(condition, is_computed))
            && let Logical::Map { input, computed } = *joins.members[at].tree.take().node
        {
            joins.members[at].tree = input;
            lifted.extend(computed);
        }
    }
    if !lifted.is_empty() {
        *tree.node = Logical::Map { input: tree.take(), computed: lifted };
    }
}
