//! The bounds of one table's direct partitions, decoded and sorted.
//!
//! Keys must have the types of the key's parts. The caller evaluates key expressions, and descends into partitions that
//! are partitioned themselves.

use super::{HashVersion, PartitionBound, PartitionStrategy, RangeValue, hash_key};
use crate::{Catalog, CatalogError, Oid, Result};
use datum::{Datum, SqlType, TextOrder};
use std::cmp::Ordering;
use std::collections::{BTreeMap, HashSet};

#[derive(Debug)]
pub struct PartitionMap {
    pub strategy: PartitionStrategy,
    /// Of the key's parts.
    pub types: Vec<SqlType>,
    orders: Vec<Option<TextOrder>>,
    /// In ascending order.
    pub ranges: Vec<RangePartition>,
    /// The listed values other than NULL, in ascending order.
    pub values: Vec<(Datum, Oid)>,
    /// The partition that lists NULL.
    pub null: Option<Oid>,
    /// By modulus, then by remainder.
    pub hashes: BTreeMap<u32, BTreeMap<u32, Oid>>,
    hash_version: HashVersion,
    pub default: Option<Oid>,
}

#[derive(Debug)]
pub struct RangePartition {
    pub from: Vec<RangeValue>,
    pub to: Vec<RangeValue>,
    pub table: Oid,
}

impl PartitionMap {
    pub(super) fn new(catalog: &Catalog, oid: Oid) -> Result<Self> {
        let table =
            catalog.table(oid).ok_or_else(|| CatalogError::no_relation(&oid.to_string()))?;
        let key = table.partition_key.as_ref().ok_or_else(|| {
            CatalogError::new("42809", format!("table \"{}\" is not partitioned", table.name))
        })?;
        let mut map = Self {
            strategy: key.strategy,
            types: key.parts.iter().map(|part| part.ty(table).ty.clone()).collect(),
            orders: key
                .parts
                .iter()
                .map(|part| part.collator.clone().map(TextOrder::All))
                .collect(),
            ranges: Vec::new(),
            values: Vec::new(),
            null: None,
            hashes: BTreeMap::new(),
            hash_version: key.hash_version,
            default: None,
        };
        let (mut ranges, mut values) = (Vec::new(), Vec::new());
        for partition in catalog.partitions_of(oid) {
            let table = partition.oid;
            match catalog.partition_bound(partition)? {
                PartitionBound::Default => map.default = Some(table),
                PartitionBound::Range { from, to } => {
                    ranges.push(RangePartition { from, to, table })
                }
                PartitionBound::List(own) => values.extend(own.into_iter().map(|v| (v, table))),
                PartitionBound::Hash { modulus, remainder } => {
                    map.hashes.entry(modulus).or_default().insert(remainder, table);
                }
            }
        }
        map.null = values.iter().find(|(value, _)| value.is_null()).map(|(_, table)| *table);
        values.retain(|(value, _)| !value.is_null());
        values.sort_by(|a, b| map.compare(0, &a.0, &b.0));
        ranges.sort_by(|a, b| map.compare_bounds(&a.from, &b.from));
        Ok(Self { ranges, values, ..map })
    }

    /// The direct partition that takes rows with this key.
    pub fn route(&self, key: &[Datum]) -> Option<Oid> {
        let found = match self.strategy {
            PartitionStrategy::List => self.listing(&key[0]),
            PartitionStrategy::Range if key.iter().any(Datum::is_null) => None,
            PartitionStrategy::Range => {
                let at =
                    self.ranges.partition_point(|own| self.compare_to_key(&own.to, key).is_le());
                let range = self.ranges.get(at);
                range.filter(|own| self.compare_to_key(&own.from, key).is_le()).map(|own| own.table)
            }
            PartitionStrategy::Hash => {
                let hash = hash_key(self.hash_version, &self.types, key);
                self.hashes.iter().find_map(|(modulus, tables)| {
                    tables.get(&((hash % u64::from(*modulus)) as u32)).copied()
                })
            }
        };
        found.or(self.default)
    }

    /// All partitions in the order of their bounds, the default partition last. PostgreSQL scans them in this order.
    pub fn in_order(&self) -> Vec<Oid> {
        let ranges = self.ranges.iter().map(|range| range.table);
        let lists = self.values.iter().map(|(_, table)| *table).chain(self.null);
        let hashes = self.hashes.values().flat_map(|tables| tables.values().copied());
        let mut seen = HashSet::new();
        ranges
            .chain(lists)
            .chain(hashes)
            .chain(self.default)
            .filter(|oid| seen.insert(*oid))
            .collect()
    }

    /// Compares two values of the key part at `at`. Neither may be NULL.
    pub fn compare(&self, at: usize, a: &Datum, b: &Datum) -> Ordering {
        datum::compare_in(self.orders[at].as_ref(), &self.types[at], a, b)
    }

    /// Compares one end of a range with a key, or with a prefix of a key.
    pub fn compare_to_key(&self, bound: &[RangeValue], key: &[Datum]) -> Ordering {
        let mut parts = bound.iter().zip(key).enumerate().map(|(at, (end, value))| match end {
            RangeValue::Min => Ordering::Less,
            RangeValue::Value(end) => self.compare(at, end, value),
            RangeValue::Max => Ordering::Greater,
        });
        parts.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    pub fn compare_bounds(&self, a: &[RangeValue], b: &[RangeValue]) -> Ordering {
        use RangeValue::{Max, Min, Value};
        let mut parts = a.iter().zip(b).enumerate().map(|(at, pair)| match pair {
            (Value(a), Value(b)) => self.compare(at, a, b),
            (Min, Min) | (Max, Max) => Ordering::Equal,
            (Min, _) | (_, Max) => Ordering::Less,
            (Max, _) | (_, Min) => Ordering::Greater,
        });
        parts.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// A partition that has keys in common with a new one.
    pub(crate) fn overlapping(&self, bound: &PartitionBound) -> Option<Oid> {
        match bound {
            PartitionBound::Default => self.default,
            PartitionBound::List(values) => values.iter().find_map(|value| self.listing(value)),
            PartitionBound::Range { from, to } => {
                let next =
                    self.ranges.iter().find(|own| self.compare_bounds(&own.to, from).is_gt())?;
                self.compare_bounds(&next.from, to).is_lt().then_some(next.table)
            }
            PartitionBound::Hash { modulus, remainder } => {
                self.hashes.iter().find_map(|(own, tables)| {
                    let common = own.min(modulus);
                    tables
                        .iter()
                        .find(|(own, _)| *own % common == remainder % common)
                        .map(|(_, table)| *table)
                })
            }
        }
    }

    fn listing(&self, value: &Datum) -> Option<Oid> {
        if value.is_null() {
            return self.null;
        }
        let at = self.values.binary_search_by(|(own, _)| self.compare(0, own, value)).ok()?;
        Some(self.values[at].1)
    }
}
