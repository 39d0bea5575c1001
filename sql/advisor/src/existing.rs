//! Checks of the indexes that exist: which are unused or redundant, and which foreign keys have none.
//!
//! The advice holds together: no index is dropped in favor of one that is dropped too.

use crate::candidates::Shape;
use crate::input::{Author, Observed};
use crate::planner::Planner;
use crate::search::{Chosen, is_slower, write_cost};
use crate::sizes::index_bytes;
use crate::workload::{Statement, root_of};
use catalog::deparse::qualified;
use catalog::{
    Catalog, ColumnId, ForeignKey, IndexDescriptor, IndexKind, Oid, Rights, TableDescriptor,
};
use datum::keywords::quote_identifier;
use schema_changes::hypothetical::{assuming, index_tree};
use sql_error::SqlResult;
use std::collections::BTreeSet;
use syntax::schema::ReplicaIdentity;
use system_tables::{AdviceInfo, AdviceKind};

pub(crate) struct Checker<'a> {
    pub planner: &'a Planner<'a>,
    pub observed: &'a Observed,
    pub statements: &'a [Statement],
    pub chosen: &'a [Chosen],
    /// The real indexes that a plan reads, now or once the chosen ones exist.
    pub indexes_read: BTreeSet<Oid>,
}

impl Checker<'_> {
    /// `gone`: the indexes that the advice so far drops, with those of their partitions. This adds the table's own. So a partitioned
    /// table must be checked before its partitions.
    ///
    /// # Errors
    /// The asking statement is cancelled.
    pub fn check(
        &self,
        table: &TableDescriptor,
        gone: &mut BTreeSet<Oid>,
    ) -> SqlResult<Vec<AdviceInfo>> {
        let mut advice = Vec::new();
        let mut dropped = Vec::from_iter(
            table.indexes.iter().map(|own| own.oid).filter(|oid| gone.contains(oid)),
        );
        // Of two equal indexes, the newer one goes.
        let mut optional =
            Vec::from_iter(table.secondary_indexes().filter(|own| is_optional(table, own)));
        optional.reverse();
        for index in &optional {
            if let Some(since) = self.unused_since(index) {
                let reason = "No node has scanned it, and no recorded statement would.".to_owned();
                let unused = self.drop_index(AdviceKind::Unused, table, index, reason);
                advice.push(AdviceInfo { unused_since: Some(since), ..unused });
                dropped.push(index.oid);
            }
        }
        for index in optional {
            let stays =
                |own: &&IndexDescriptor| own.oid != index.oid && !dropped.contains(&own.oid);
            let wider = table.valid_indexes().filter(stays).find(|own| covers(own, index));
            let Some(wider) = wider.filter(|_| !dropped.contains(&index.oid)) else { continue };
            if self.can_do_without(index.oid, &dropped)? {
                let reason =
                    format!("Index {} begins with the same keys.", quote_identifier(&wider.name));
                advice.push(self.drop_index(AdviceKind::Redundant, table, index, reason));
                dropped.push(index.oid);
            }
        }
        let catalog = self.planner.database.catalog;
        let trees =
            advice.iter().filter_map(|own| own.index).flat_map(|oid| index_tree(catalog, oid));
        gone.extend(trees.map(|(_, oid)| oid));
        advice.extend(self.foreign_keys(table)?);
        Ok(advice)
    }

    /// `None` unless all scans of the index have been counted for long enough, and there were none.
    fn unused_since(&self, index: &IndexDescriptor) -> Option<i64> {
        let mut since = None;
        for (own, oid) in index_tree(self.planner.database.catalog, index.oid) {
            // A foreign key needs it only when a referenced row goes, which may be rare. A partition may have keys of its own.
            let part = own.index(oid)?;
            let has_key = own.enforced_foreign_keys().any(|(_, key)| serves(own, part, key));
            if has_key || self.indexes_read.contains(&oid) {
                return None;
            }
            // A partition that no node has used has no counter, and one that is new has a younger one.
            if let Some(counted) =
                self.observed.index_uses.get(&oid).filter(|_| !own.is_partitioned())
            {
                if counted.scans > 0 {
                    return None;
                }
                since = Some(since.map_or(counted.since, |known: i64| known.min(counted.since)));
            }
        }
        since.filter(|since| *since <= self.observed.unused_before)
    }

    /// Whether no recorded statement gets materially slower. Entries end with the row key, so an index on `(a)` has an order that one on
    /// `(a, b)` lacks.
    fn can_do_without(&self, index: Oid, dropped: &[Oid]) -> SqlResult<bool> {
        let catalog = self.planner.database.catalog;
        let tree = BTreeSet::from_iter(index_tree(catalog, index).into_iter().map(|(_, oid)| oid));
        let without = assuming(catalog, [], &[dropped, &[index]].concat());
        for statement in
            self.statements.iter().filter(|own| !own.current.indexes.is_disjoint(&tree))
        {
            let plan = self.planner.attempt(self.planner.price(&statement.parsed, &without))?;
            if plan.is_none_or(|plan| is_slower(plan.cost, statement.current.cost)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn drop_index(
        &self,
        kind: AdviceKind,
        table: &TableDescriptor,
        index: &IndexDescriptor,
        reason: String,
    ) -> AdviceInfo {
        let catalog = self.planner.database.catalog;
        let statement = format!("DROP INDEX {}", qualified(catalog, table.schema, &index.name));
        let cost_ms = self.write_cost_ms(table, index, catalog);
        AdviceInfo {
            index: Some(index.oid),
            gain_ms: Some(cost_ms),
            write_cost_ms: Some(cost_ms),
            ..AdviceInfo::new(kind, table.oid, statement, reason)
        }
    }

    fn write_cost_ms(
        &self,
        table: &TableDescriptor,
        index: &IndexDescriptor,
        catalog: &Catalog,
    ) -> f64 {
        let has_column = |name: &str| {
            let mut ids = index.key_columns().chain(index.include.iter().copied());
            ids.any(|id| table.column(id).is_some_and(|column| column.name == name))
        };
        let on = (root_of(table.oid, catalog), !index.is_ordered());
        write_cost(self.statements, on, &has_column, catalog).round() / 1000.0
    }

    fn foreign_keys(&self, table: &TableDescriptor) -> SqlResult<Vec<AdviceInfo>> {
        let database = self.planner.database;
        let parts = self.chosen.iter().flat_map(|own| own.index.parts());
        let advised = parts.filter(|(own, _)| *own == table.oid).map(|(_, index)| index);
        let mut indexes = Vec::from_iter(table.valid_indexes().chain(advised).cloned());
        let keys = table.enforced_foreign_keys();
        let mut keys =
            Vec::from_iter(keys.filter(|(own, key)| own.parent.is_none() && !key.has_period));
        // The index of a longer key may serve a shorter one.
        keys.sort_by_key(|(_, key)| std::cmp::Reverse(key.columns.len()));
        let mut advice = Vec::new();
        for (constraint, key) in keys {
            if indexes.iter().any(|index| serves(table, index, key))
                || self.serves_partitions(table, key)
            {
                continue;
            }
            let names = key.columns.iter().filter_map(|id| Some(table.column(*id)?.name.clone()));
            let (name, rights) = (String::new(), Rights::default());
            let nobody = Author { name, rights, search_path: Vec::new() };
            let defined =
                Shape::of_columns(table.oid, names).define(Oid::MAX, &nobody, self.planner);
            let Some(index) = self.planner.attempt(defined)? else { continue };
            // The referenced table's name is left out, since the viewer may be unable to read it.
            let reason = format!(
                "Foreign key {} has no index, so each DELETE of a referenced row reads the whole table.",
                quote_identifier(&constraint.name)
            );
            advice.push(AdviceInfo {
                write_cost_ms: Some(self.write_cost_ms(table, index.index(), database.catalog)),
                size_bytes: Some(index_bytes(&index, database)),
                ..AdviceInfo::new(
                    AdviceKind::ForeignKey,
                    table.oid,
                    index.definition.clone(),
                    reason,
                )
            });
            indexes.push(index.index().clone());
        }
        Ok(advice)
    }

    /// Whether `table` is partitioned, and each partition has an index of its own for the key.
    fn serves_partitions(&self, table: &TableDescriptor, key: &ForeignKey) -> bool {
        let has_index = |leaf: &TableDescriptor| {
            let columns = key.columns.iter().map(|id| table.column_in(*id, leaf)).collect();
            let key = ForeignKey { columns, ..key.clone() };
            leaf.valid_indexes().any(|index| serves(leaf, index, &key))
        };
        let catalog = self.planner.database.catalog;
        table.is_partitioned()
            && catalog.leaf_partitions(table.oid).iter().all(|leaf| has_index(leaf))
    }
}

/// Whether DROP INDEX takes it, and nothing but the speed of reads depends on it.
fn is_optional(table: &TableDescriptor, index: &IndexDescriptor) -> bool {
    index.is_valid()
        && !index.is_declared_unique()
        && index.exclusion.is_empty()
        && index.parent.is_none()
        && !index.lacks_partitions
        && index.kind != IndexKind::Empty
        && table.constraint_of_index(index.oid).is_none()
        && table.publishing.identity != ReplicaIdentity::Index(index.oid)
}

/// Whether the index finds the rows that refer to one key: it begins with the key's columns, or is unique on some of them.
fn serves(table: &TableDescriptor, index: &IndexDescriptor, key: &ForeignKey) -> bool {
    let leading = index.columns.iter().take_while(|own| key.columns.contains(&own.column)).count();
    // `WHERE parent_id IS NOT NULL` is common, and holds for every row that refers to something.
    let tests = key.columns.iter().filter_map(|id| table.column(*id));
    let mut tests = tests.map(|column| format!("{} IS NOT NULL", quote_identifier(&column.name)));
    let has_all_rows = (index.predicate.as_ref())
        .is_none_or(|own| tests.any(|test| test == own.trim_matches(['(', ')'])));
    index.is_ordered()
        && has_all_rows
        && (leading >= key.columns.len() || (index.unique && leading == index.columns.len()))
}

/// Whether `wide` can answer every condition that `narrow` can.
fn covers(wide: &IndexDescriptor, narrow: &IndexDescriptor) -> bool {
    let keys = narrow.columns.len();
    if wide.kind != narrow.kind
        || wide.lacks_partitions
        || wide.predicate != narrow.predicate
        || wide.columns.len() < keys
        || !wide
            .expressions
            .iter()
            .map(|own| &own.sql)
            .take(narrow.expressions.len())
            .eq(narrow.expressions.iter().map(|own| &own.sql))
    {
        return false;
    }
    let pairs = || wide.columns.iter().zip(&narrow.columns);
    let agrees = |is_reversed: bool| {
        pairs().all(|(a, b)| {
            (a.descending != b.descending) == is_reversed
                && (a.nulls_first != b.nulls_first) == is_reversed
        })
    };
    let class = |index: &IndexDescriptor, at: usize| {
        index.operator_classes.iter().find(|(own, _)| *own == at).map(|(_, name)| name.clone())
    };
    let is_alike =
        |at| wide.collator(at) == narrow.collator(at) && class(wide, at) == class(narrow, at);
    let holds = |id: &ColumnId| {
        wide.id == catalog::table::ROWS_INDEX
            || wide.include.contains(id)
            || wide.columns.iter().any(|own| own.column == *id)
    };
    pairs().all(|(a, b)| a.column == b.column)
        && (agrees(false) || agrees(true))
        && (0..keys).all(is_alike)
        && narrow.include.iter().all(holds)
}
