//! Partitioned tables with their keys bound: which partition takes a row.

use catalog::snapshot::partitions::PartitionMap;
use catalog::{Oid, TableDescriptor};
use datum::Datum;
use expr::{EvalContext, Expr};
use std::collections::HashMap;
use std::sync::Arc;

/// A table and the partitions below it.
///
/// A scan of a partitioned table gives *located rows*, which say where each row is stored:
///
/// ```text
/// [the partitioned table's columns][hidden row id as int8, or NULL if the partition has a primary key][partition's OID]
/// ```
///
/// So does a scan of a table with children. Their keys may have other columns, so it has the key as a `tid` in place of the row id.
#[derive(Debug)]
pub struct PartitionTree {
    pub table: Arc<TableDescriptor>,
    /// The partition key, over the row of the tree's root. Empty for a leaf.
    pub key: Vec<Expr>,
    /// In the order of their bounds.
    pub children: Vec<PartitionTree>,
    /// `None` for a leaf.
    pub map: Option<Arc<PartitionMap>>,
    /// Each child's position in `children`.
    pub positions: HashMap<Oid, usize>,
}

pub enum Route<'t> {
    Leaf(&'t Arc<TableDescriptor>),
    /// `table` has no partition for this key.
    Missing {
        table: &'t Arc<TableDescriptor>,
        key: Vec<Datum>,
    },
}

impl PartitionTree {
    /// # Errors
    /// Those of a key's expressions.
    pub fn route(&self, row: &[Datum], eval: &EvalContext<'_>) -> expr::Result<Route<'_>> {
        let mut node = self;
        while let Some(map) = &node.map {
            let key = key_of(&node.key, row, eval)?;
            match map.route(&key).and_then(|oid| node.positions.get(&oid)) {
                Some(at) => node = &node.children[*at],
                None => return Ok(Route::Missing { table: &node.table, key }),
            }
        }
        Ok(Route::Leaf(&node.table))
    }

    /// Its own table and all below it.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableDescriptor>> {
        let mut open = vec![self];
        std::iter::from_fn(move || {
            let node = open.pop()?;
            open.extend(node.children.iter().rev());
            Some(&node.table)
        })
    }
}

/// The rows that belong in a partition: those that each of its ancestors routes toward it.
#[derive(Clone, Debug, Default)]
pub struct PartitionConstraint {
    /// For each ancestor: its key over the partition's row, its bounds, and the child that they must choose.
    pub levels: Vec<(Vec<Expr>, Arc<PartitionMap>, Oid)>,
}

impl PartitionConstraint {
    /// # Errors
    /// Those of a key's expressions.
    pub fn admits(&self, row: &[Datum], eval: &EvalContext<'_>) -> expr::Result<bool> {
        for (key, map, child) in &self.levels {
            if map.route(&key_of(key, row, eval)?) != Some(*child) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn key_of(key: &[Expr], row: &[Datum], eval: &EvalContext<'_>) -> expr::Result<Vec<Datum>> {
    key.iter().map(|part| part.eval_key(row, eval)).collect()
}
