//! pg_partitioned_table and pg_inherits, and the trees that partitioned tables and their indexes form.

use crate::context::sought::stored;
use crate::row::{Row, Rows, vector};
use crate::{VirtualContext, programs};
use catalog::builtin::btree_classes;
use catalog::collation::column_collation;
use catalog::partition::{KeyPart, KeySource};
use catalog::{Catalog, Oid, Relation, VirtualTable};
use datum::{Datum, SqlType};
use syntax::schema::PartitionStrategy;

/// pg_partition_ancestors: the relation, its parent, and so on. Empty if it is neither partitioned nor a partition.
pub fn ancestors(catalog: &Catalog, relation: Oid) -> Vec<Oid> {
    let first = catalog
        .relation_by_oid(relation)
        .filter(|own| is_partitioned(own) || parent(own).is_some());
    let all = std::iter::successors(first, |own| catalog.relation_by_oid(parent(own)?));
    all.map(|own| own.oid()).collect()
}

/// The direct partitions of a table or index; `None` if it is not partitioned.
pub fn children(catalog: &Catalog, relation: Oid) -> Option<Vec<Oid>> {
    Some(match catalog.relation_by_oid(relation).filter(is_partitioned)? {
        Relation::Index(table, _) => {
            let indexes = catalog.partitions_of(table.oid).flat_map(|own| &own.indexes);
            indexes.filter(|own| own.parent == Some(relation)).map(|own| own.oid).collect()
        }
        _ => catalog.partitions_of(relation).map(|own| own.oid).collect(),
    })
}

pub fn is_partitioned(relation: &Relation<'_>) -> bool {
    matches!(relation.relkind(), b'p' | b'I')
}

pub(crate) fn parent(relation: &Relation<'_>) -> Option<Oid> {
    match relation {
        Relation::Table(table) => table.parent(),
        Relation::Index(_, index) => index.parent,
        Relation::View(_) | Relation::Sequence(_) | Relation::Virtual(_) => None,
    }
}

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_inherits" => pg_inherits,
        "pg_partitioned_table" => pg_partitioned_table,
        _ => return None,
    })
}

fn pg_inherits(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for relation in stored(catalog, context) {
        let inherited = catalog.table(relation.oid()).map(|own| own.inheritance.parents.clone());
        let parents = parent(&relation).into_iter().chain(inherited.into_iter().flatten());
        rows.extend(parents.zip(1i32..).map(|(parent, number)| {
            let row = Row::new(table).put("inhrelid", relation.oid()).put("inhparent", parent);
            row.put("inhseqno", number).put("inhdetachpending", false).done()
        }));
    }
    rows
}

fn pg_partitioned_table(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.tables(catalog).filter_map(|of| {
        let key = of.partition_key.as_ref()?;
        let column = |part: &KeyPart| match part.source {
            KeySource::Column(id) => of.column(id),
            KeySource::Expression(_) => None,
        };
        let numbers =
            key.parts.iter().map(|part| Datum::Int2(column(part).map_or(0, |own| own.id.0 as i16)));
        let classes = key.parts.iter().map(|part| match key.strategy {
            // For this class pg_dump loads rows through the partitioned table, which routes them anew.
            PartitionStrategy::Hash if !key.hash_version.survives_dump(part.ty(of)) => {
                programs::hash_class_named("enum_ops")
            }
            PartitionStrategy::Hash => programs::hash_class(&part.ty(of).ty),
            PartitionStrategy::Range | PartitionStrategy::List => {
                btree_classes::btree_class(&part.ty(of).ty)
            }
        });
        let collations = key.parts.iter().map(|part| {
            let declared = part.collation.or_else(|| column(part)?.collation);
            Datum::Oid(column_collation(part.ty(of), declared).unwrap_or(0))
        });
        let expressions = key.parts.iter().filter_map(|part| Some(part.expression()?.sql.as_str()));
        let default = catalog.partition_map(of.oid).ok().and_then(|map| map.default);
        let row = Row::new(table)
            .put("partrelid", of.oid)
            .put("partstrat", key.strategy.name().as_bytes()[0])
            .put("partnatts", key.parts.len() as i16)
            .put("partdefid", default.unwrap_or(0))
            .put("partattrs", vector(SqlType::Int2, numbers.collect()))
            .put("partclass", vector(SqlType::Oid, classes.map(Datum::Oid).collect()))
            .put("partcollation", vector(SqlType::Oid, collations.collect()))
            .put(
                "partexprs",
                Some(Vec::from_iter(expressions).join(", ")).filter(|list| !list.is_empty()),
            );
        Some(row.done())
    });
    rows.collect()
}
