//! The bounds of one table's direct partitions, decoded and sorted.
//!
//! Keys must have the types of the key's parts. The caller evaluates key expressions, and descends into partitions that
//! are partitioned themselves. The maps are persistent, so adding a partition to a clone takes logarithmic time.

use super::hash_key;
use crate::descriptor::partition::HashVersion;
use crate::{Catalog, Oid, Result};
use datum::{Datum, SqlType, TextOrder};
use equivalent::{Comparable, Equivalent};
use imbl::OrdMap;
use sql_error::{SqlError, sqlstate};
use std::cmp::Ordering;
use std::collections::{BTreeMap, HashSet};
use std::ops::Bound;
use std::sync::Arc;
use syntax::schema::{PartitionBound, PartitionStrategy, RangeValue};

#[derive(Clone, Debug)]
pub struct PartitionMap {
    pub strategy: PartitionStrategy,
    order: Arc<KeyOrder>,
    /// By their lower ends.
    ranges: OrdMap<Point, Arc<RangePartition>>,
    /// The listed values other than NULL.
    values: OrdMap<Point, Oid>,
    /// The partition that lists NULL.
    pub null: Option<Oid>,
    /// By modulus, then by remainder.
    pub hashes: BTreeMap<u32, OrdMap<u32, Oid>>,
    hash_version: HashVersion,
    pub default: Option<Oid>,
}

#[derive(Debug)]
pub struct RangePartition {
    pub from: Vec<RangeValue>,
    pub to: Vec<RangeValue>,
    pub table: Oid,
}

/// How the parts of a key compare.
#[derive(Debug)]
struct KeyOrder {
    types: Vec<SqlType>,
    texts: Vec<Option<TextOrder>>,
}

/// One end of a range, or a listed value.
#[derive(Clone, Debug)]
struct Point {
    order: Arc<KeyOrder>,
    values: Arc<[RangeValue]>,
}

/// The key of a row, for look-ups among [`Point`]s.
struct RowKey<'a>(&'a [Datum]);

impl PartitionMap {
    pub(super) fn new(catalog: &Catalog, oid: Oid) -> Result<Self> {
        let table = catalog.table(oid).ok_or_else(|| SqlError::no_relation(&oid.to_string()))?;
        let key = table.partition_key.as_ref().ok_or_else(|| {
            SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("table \"{}\" is not partitioned", table.name),
            )
        })?;
        let order = KeyOrder {
            types: key.parts.iter().map(|part| part.ty(table).ty.clone()).collect(),
            texts: key.parts.iter().map(|part| part.collator.clone().map(TextOrder::All)).collect(),
        };
        let mut map = Self {
            strategy: key.strategy,
            order: Arc::new(order),
            ranges: OrdMap::new(),
            values: OrdMap::new(),
            null: None,
            hashes: BTreeMap::new(),
            hash_version: key.hash_version,
            default: None,
        };
        for partition in catalog.partitions_of(oid) {
            map.insert(partition.oid, catalog.partition_bound(partition)?);
        }
        Ok(map)
    }

    /// Of the key's parts.
    pub fn types(&self) -> &[SqlType] {
        &self.order.types
    }

    /// In ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = &RangePartition> {
        self.ranges.values().map(Arc::as_ref)
    }

    /// The same without those before the last one that begins at or below `key`. A key must be whole, and have no NULL.
    pub fn ranges_from(&self, key: Option<&[Datum]>) -> impl Iterator<Item = &RangePartition> {
        let first = key.and_then(|key| Some(self.ranges.get_prev(&RowKey(key))?.0.clone()));
        let start: Bound<Point> = first.map_or(Bound::Unbounded, Bound::Included);
        let ranges = self.ranges.range::<_, Point>((start, Bound::<Point>::Unbounded));
        ranges.map(|(_, range)| &**range)
    }

    /// The listed values other than NULL, in ascending order, with their partitions.
    pub fn values(&self) -> impl Iterator<Item = (&Datum, Oid)> {
        self.values.iter().filter_map(|(point, table)| match &*point.values {
            [RangeValue::Value(value)] => Some((value, *table)),
            _ => None,
        })
    }

    /// The direct partition that takes rows with this key.
    pub fn route(&self, key: &[Datum]) -> Option<Oid> {
        let found = match self.strategy {
            PartitionStrategy::List => self.listing(&key[0]),
            PartitionStrategy::Range if key.iter().any(Datum::is_null) => None,
            PartitionStrategy::Range => {
                let range = self.ranges.get_prev(&RowKey(key)).map(|(_, range)| range);
                range.filter(|own| self.compare_to_key(&own.to, key).is_gt()).map(|own| own.table)
            }
            PartitionStrategy::Hash => {
                let hash = hash_key(self.hash_version, self.types(), key);
                self.hashes.iter().find_map(|(modulus, tables)| {
                    tables.get(&((hash % u64::from(*modulus)) as u32)).copied()
                })
            }
        };
        found.or(self.default)
    }

    /// All partitions in the order of their bounds, the default partition last. PostgreSQL scans them in this order.
    pub fn in_order(&self) -> Vec<Oid> {
        let ranges = self.ranges().map(|range| range.table);
        let lists = self.values.values().copied().chain(self.null);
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
        self.order.compare(at, a, b)
    }

    /// Compares one end of a range with a key, or with a prefix of a key.
    pub fn compare_to_key(&self, bound: &[RangeValue], key: &[Datum]) -> Ordering {
        self.order.compare_to_key(bound, key)
    }

    pub fn compare_bounds(&self, a: &[RangeValue], b: &[RangeValue]) -> Ordering {
        self.order.compare_bounds(a, b)
    }

    /// A partition that has keys in common with a new one.
    pub fn overlapping(&self, bound: &PartitionBound) -> Option<Oid> {
        match bound {
            PartitionBound::Default => self.default,
            PartitionBound::List(values) => values.iter().find_map(|value| self.listing(value)),
            PartitionBound::Range { from, to } => {
                let start = self.point(from);
                let neighbors =
                    self.ranges.get_prev(&start).into_iter().chain(self.ranges.get_next(&start));
                let mut neighbors = neighbors.map(|(_, range)| range);
                let next = neighbors.find(|own| self.compare_bounds(&own.to, from).is_gt())?;
                self.compare_bounds(&next.from, to).is_lt().then_some(next.table)
            }
            PartitionBound::Hash { modulus, remainder } => {
                self.hashes.iter().find_map(|(own, tables)| match own <= modulus {
                    true => tables.get(&(remainder % own)).copied(),
                    false => tables
                        .iter()
                        .find(|(own, _)| *own % modulus == *remainder)
                        .map(|(_, table)| *table),
                })
            }
        }
    }

    /// Adds or removes a partition by its stored bound. `None` if the bound is damaged.
    pub(super) fn set(
        &mut self,
        table: Oid,
        bound: &PartitionBound<Option<Vec<u8>>>,
        is_present: bool,
    ) -> Option<()> {
        let bound = bound.try_map(|at, value| match value {
            Some(bytes) => {
                datum::codec::read_datum(self.types().get(at).ok_or(())?, bytes).map_err(drop)
            }
            None => Ok(Datum::Null),
        });
        match is_present {
            true => self.insert(table, bound.ok()?),
            false => self.remove(table, bound.ok()?),
        }
        Some(())
    }

    fn insert(&mut self, table: Oid, bound: PartitionBound) {
        match bound {
            PartitionBound::Default => self.default = Some(table),
            PartitionBound::Range { from, to } => {
                let start = self.point(&from);
                self.ranges.insert(start, Arc::new(RangePartition { from, to, table }));
            }
            PartitionBound::List(values) => {
                for value in values {
                    match value.is_null() {
                        true => self.null = Some(table),
                        false => {
                            let point = self.point(&[RangeValue::Value(value)]);
                            self.values.insert(point, table);
                        }
                    }
                }
            }
            PartitionBound::Hash { modulus, remainder } => {
                self.hashes.entry(modulus).or_default().insert(remainder, table);
            }
        }
    }

    /// Keeps what another partition has taken over, so the partitions of a new version can be applied in any order.
    fn remove(&mut self, table: Oid, bound: PartitionBound) {
        self.default.take_if(|own| *own == table);
        self.null.take_if(|own| *own == table);
        match bound {
            PartitionBound::Default => {}
            PartitionBound::Range { from, .. } => {
                let start = self.point(&from);
                if self.ranges.get(&start).is_some_and(|own| own.table == table) {
                    self.ranges.remove(&start);
                }
            }
            PartitionBound::List(values) => {
                for value in values.chunks(1).filter(|value| !value[0].is_null()).map(RowKey) {
                    if self.values.get(&value) == Some(&table) {
                        self.values.remove(&value);
                    }
                }
            }
            PartitionBound::Hash { modulus, remainder } => {
                let tables = self.hashes.entry(modulus).or_default();
                if tables.get(&remainder) == Some(&table) {
                    tables.remove(&remainder);
                }
                self.hashes.retain(|_, tables| !tables.is_empty());
            }
        }
    }

    fn point(&self, values: &[RangeValue]) -> Point {
        Point { order: self.order.clone(), values: values.into() }
    }

    fn listing(&self, value: &Datum) -> Option<Oid> {
        match value.is_null() {
            true => self.null,
            false => self.values.get(&RowKey(std::slice::from_ref(value))).copied(),
        }
    }
}

impl KeyOrder {
    fn compare(&self, at: usize, a: &Datum, b: &Datum) -> Ordering {
        datum::compare_in(self.texts[at].as_ref(), &self.types[at], a, b)
    }

    fn compare_to_key(&self, bound: &[RangeValue], key: &[Datum]) -> Ordering {
        let mut parts = bound.iter().zip(key).enumerate().map(|(at, (end, value))| match end {
            RangeValue::Min => Ordering::Less,
            RangeValue::Value(end) => self.compare(at, end, value),
            RangeValue::Max => Ordering::Greater,
        });
        parts.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    fn compare_bounds(&self, a: &[RangeValue], b: &[RangeValue]) -> Ordering {
        use RangeValue::{Max, Min, Value};
        let mut parts = a.iter().zip(b).enumerate().map(|(at, pair)| match pair {
            (Value(a), Value(b)) => self.compare(at, a, b),
            (Min, Min) | (Max, Max) => Ordering::Equal,
            (Min, _) | (_, Max) => Ordering::Less,
            (Max, _) | (_, Min) => Ordering::Greater,
        });
        parts.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl Ord for Point {
    fn cmp(&self, other: &Self) -> Ordering {
        self.order.compare_bounds(&self.values, &other.values)
    }
}

impl PartialOrd for Point {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Point {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Point {}

impl Comparable<Point> for RowKey<'_> {
    fn compare(&self, point: &Point) -> Ordering {
        point.order.compare_to_key(&point.values, self.0).reverse()
    }
}

impl Equivalent<Point> for RowKey<'_> {
    fn equivalent(&self, point: &Point) -> bool {
        self.compare(point).is_eq()
    }
}
