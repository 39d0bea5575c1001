//! Partitioning as SQL text: keys, bounds, and the condition that a bound stands for.
//!
//! ```text
//! key         RANGE (a, b)
//! bound       FOR VALUES FROM (5, 2) TO (5, MAXVALUE)
//! constraint  ((a IS NOT NULL) AND (b IS NOT NULL) AND (a = 5) AND (b >= 2))
//! ```

use super::{Names, as_key, column_list, quote_literal};
use crate::descriptor::partition::KeyPart;
use crate::{Catalog, Oid, TableDescriptor};
use datum::{ColumnType, Datum, SqlType, TypeContext};
use syntax::schema::{PartitionBound, PartitionStrategy, RangeValue};

/// pg_get_partkeydef.
pub fn key(catalog: &Catalog, names: Names<'_>, table: Oid) -> Option<String> {
    let table = catalog.table(table)?;
    let key = table.partition_key.as_ref()?;
    let parts = key.parts.iter().map(|part| {
        let sql = part_sql(catalog, names, table, part);
        let sql = if part.expression().is_some() { as_key(sql) } else { sql };
        match part.collation.and_then(|oid| names.collation(catalog, oid)) {
            Some(collation) => format!("{sql} COLLATE {collation}"),
            None => sql,
        }
    });
    Some(format!("{} ({})", key.strategy.name().to_uppercase(), Vec::from_iter(parts).join(", ")))
}

/// `pg_class.relpartbound`, which pg_get_expr returns unchanged.
pub fn bound(
    catalog: &Catalog,
    partition: &TableDescriptor,
    types: &TypeContext,
) -> Option<String> {
    let parent = catalog.table(partition.parent()?)?;
    let bound = catalog.partition_bound(partition).ok()?.try_map(|at, value| {
        parent
            .partition_key_parts()
            .get(at)
            .map(|part| literal(value, part.ty(parent), types))
            .ok_or(())
    });
    let end = |values: &[RangeValue<String>]| {
        let values = values.iter().map(|value| match value {
            RangeValue::Min => "MINVALUE",
            RangeValue::Value(sql) => sql.as_str(),
            RangeValue::Max => "MAXVALUE",
        });
        Vec::from_iter(values).join(", ")
    };
    Some(match bound.ok()? {
        PartitionBound::Default => "DEFAULT".to_owned(),
        PartitionBound::List(values) => format!("FOR VALUES IN ({})", values.join(", ")),
        PartitionBound::Range { from, to } => {
            format!("FOR VALUES FROM ({}) TO ({})", end(&from), end(&to))
        }
        PartitionBound::Hash { modulus, remainder } => {
            format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
        }
    })
}

/// pg_get_partition_constraintdef: the conditions of all levels. `None` if the table takes any row.
pub fn constraint(
    catalog: &Catalog,
    names: Names<'_>,
    table: Oid,
    types: &TypeContext,
) -> Option<String> {
    let (mut partition, mut conditions) = (catalog.table(table)?, Vec::new());
    for parent in catalog.ancestors(table) {
        let level = Level { catalog, names, types, parent };
        conditions.splice(0..0, level.conditions(&catalog.partition_bound(partition).ok()?));
        partition = parent;
    }
    joined(conditions, " AND ")
}

/// Prints conditions on the key of one partitioned table.
struct Level<'a> {
    catalog: &'a Catalog,
    names: Names<'a>,
    types: &'a TypeContext,
    parent: &'a TableDescriptor,
}

impl Level<'_> {
    fn conditions(&self, bound: &PartitionBound) -> Vec<String> {
        match bound {
            PartitionBound::Default => {
                self.any_sibling().map(|sql| format!("(NOT {sql})")).into_iter().collect()
            }
            PartitionBound::List(values) => self.list(values),
            PartitionBound::Range { from, to } => {
                self.not_null().chain(self.range(from, to)).collect()
            }
            PartitionBound::Hash { modulus, remainder } => {
                let (oid, keys) = (self.parent.oid, Vec::from_iter(self.keys()).join(", "));
                vec![format!(
                    "satisfies_hash_partition('{oid}'::oid, {modulus}, {remainder}, {keys})"
                )]
            }
        }
    }

    /// Holds for the rows of the partitions other than the default.
    fn any_sibling(&self) -> Option<String> {
        let map = self.catalog.partition_map(self.parent.oid).ok()?;
        if map.strategy == PartitionStrategy::List {
            let values = map.values().map(|(value, _)| value.clone());
            return joined(
                self.list(&Vec::from_iter(values.chain(map.null.map(|_| Datum::Null)))),
                " AND ",
            );
        }
        let ranges = map.ranges().map(|own| joined(self.range(&own.from, &own.to), " AND "));
        let any = joined(ranges.map(|own| own.unwrap_or_else(|| "true".to_owned())), " OR ")?;
        joined(self.not_null().chain([any]), " AND ")
    }

    fn list(&self, values: &[Datum]) -> Vec<String> {
        let constants =
            values.iter().filter(|value| !value.is_null()).map(|value| self.constant(0, value));
        let is_listed = match Vec::from_iter(constants).as_slice() {
            [] => None,
            [one] => Some(format!("({} = {one})", self.operand(0))),
            all => Some(format!("({} = ANY (ARRAY[{}]))", self.operand(0), all.join(", "))),
        };
        if values.iter().any(Datum::is_null) {
            let is_null = self.keys().map(|key| format!("({key} IS NULL)"));
            return joined(is_null.chain(is_listed), " OR ").into_iter().collect();
        }
        is_listed.map_or_else(Vec::new, |sql| self.not_null().chain([sql]).collect())
    }

    fn range(&self, from: &[RangeValue], to: &[RangeValue]) -> Vec<String> {
        let shared = from.iter().zip(to).enumerate().map_while(|(at, ends)| match ends {
            (RangeValue::Value(low), RangeValue::Value(high)) if low == high => {
                Some(self.comparison(at, "=", low))
            }
            _ => None,
        });
        let mut conditions: Vec<String> = shared.collect();
        let first = conditions.len();
        conditions.extend(self.range_end(from, first, true));
        conditions.extend(self.range_end(to, first, false));
        conditions
    }

    /// A row comparison of the key with one end of a range, spelled out from part `first` on.
    fn range_end(&self, end: &[RangeValue], first: usize, is_lower: bool) -> Option<String> {
        let (mut equal, mut alternatives) = (Vec::new(), Vec::new());
        for (at, value) in end.iter().enumerate().skip(first) {
            let RangeValue::Value(value) = value else { break };
            let operator = match (is_lower, end.get(at + 1)) {
                (true, None | Some(RangeValue::Min)) => ">=",
                (true, _) => ">",
                (false, Some(RangeValue::Max)) => "<=",
                (false, _) => "<",
            };
            alternatives.extend(joined(
                equal.iter().cloned().chain([self.comparison(at, operator, value)]),
                " AND ",
            ));
            equal.push(self.comparison(at, "=", value));
        }
        joined(alternatives, " OR ")
    }

    fn keys(&self) -> impl Iterator<Item = String> {
        self.parent
            .partition_key_parts()
            .iter()
            .map(|part| part_sql(self.catalog, self.names, self.parent, part))
    }

    fn not_null(&self) -> impl Iterator<Item = String> {
        self.keys().map(|key| format!("({key} IS NOT NULL)"))
    }

    fn comparison(&self, at: usize, operator: &str, value: &Datum) -> String {
        format!("({} {operator} {})", self.operand(at), self.constant(at, value))
    }

    fn operand(&self, at: usize) -> String {
        let part = &self.parent.partition_key_parts()[at];
        let sql = part_sql(self.catalog, self.names, self.parent, part);
        if part.ty(self.parent).ty == SqlType::Varchar { format!("({sql})::text") } else { sql }
    }

    fn constant(&self, at: usize, value: &Datum) -> String {
        let ty = self.parent.partition_key_parts()[at].ty(self.parent);
        let sql = literal(value, ty, self.types);
        match sql.starts_with('\'') || ty.typmod >= 0 {
            true => format!("{sql}::{}", self.names.type_name(self.catalog, ty)),
            false => sql,
        }
    }
}

fn part_sql(
    catalog: &Catalog,
    names: Names<'_>,
    table: &TableDescriptor,
    part: &KeyPart,
) -> String {
    match part.expression() {
        Some(expression) => names.over_row(catalog, Some(table), &expression.sql, false),
        None => column_list(table, part.columns()),
    }
}

/// Quoted, unless the bare spelling reads back with the same type.
fn literal(value: &Datum, ty: &ColumnType, types: &TypeContext) -> String {
    if value.is_null() {
        return "NULL".to_owned();
    }
    let text = datum::text::to_string(value, &ty.ty, types);
    let is_unsigned = text.starts_with(|c: char| c.is_ascii_digit());
    match ty.ty {
        SqlType::Bool => (text == "t").to_string(),
        SqlType::Int4 if is_unsigned => text,
        SqlType::Numeric if is_unsigned && text.contains('.') => text,
        _ => quote_literal(&text),
    }
}

/// In parentheses if there are several conditions.
fn joined(conditions: impl IntoIterator<Item = String>, separator: &str) -> Option<String> {
    let mut all = Vec::from_iter(conditions);
    if all.len() > 1 { Some(format!("({})", all.join(separator))) } else { all.pop() }
}
