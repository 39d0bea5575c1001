//! Which partitions each table has.
//!
//! A table's [`PartitionMap`] is built on first use. From then on each partition that comes or goes updates it, and only a
//! change of a type of the table's key discards it.

use super::PartitionMap;
use crate::descriptor::partition::{KeyPart, KeySource, PartitionOf};
use crate::descriptor::types::is_linked;
use crate::{Catalog, Oid, Result, TableDescriptor};
use datum::{ColumnType, SqlType};
use imbl::OrdSet;
use std::sync::{Arc, OnceLock};
use syntax::schema::PartitionBound;

/// The direct partitions of one table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Partitions {
    oids: OrdSet<Oid>,
    default: Option<Oid>,
    map: OnceLock<Result<Arc<PartitionMap>>>,
}

impl PartialEq for Partitions {
    fn eq(&self, other: &Self) -> bool {
        self.oids == other.oids && self.default == other.default
    }
}

impl Catalog {
    /// The direct partitions of a table, in the order of their OIDs.
    pub fn partitions_of(
        &self,
        table: Oid,
    ) -> impl DoubleEndedIterator<Item = &Arc<TableDescriptor>> {
        let oids = self.partitions.get(&table).into_iter().flat_map(|own| &own.oids);
        oids.filter_map(|oid| self.table(*oid))
    }

    pub fn default_partition(&self, table: Oid) -> Option<Oid> {
        self.partitions.get(&table)?.default
    }

    /// # Errors
    /// 42809 if the table is not partitioned, XX001 if a bound is damaged.
    pub fn partition_map(&self, table: Oid) -> Result<Arc<PartitionMap>> {
        let build = || PartitionMap::new(self, table).map(Arc::new);
        self.partitions.get(&table).map_or_else(build, |own| own.map.get_or_init(build).clone())
    }
}

/// Records that a table's descriptor is added, replaced or removed.
pub(crate) fn track_partitions(
    catalog: &mut Catalog,
    old: Option<&TableDescriptor>,
    new: Option<&TableDescriptor>,
) {
    let Some(oid) = old.or(new).map(|table| table.oid) else { return };
    if let Some((map, new)) = catalog.partitions.get(&oid).and_then(|own| own.map.get()).zip(new)
        && !map.as_ref().is_ok_and(|map| fits(map, new))
    {
        catalog.partitions[&oid].map.take();
    }
    let [was, is] = [old, new].map(|table| table?.partition_of.as_ref());
    if was != is {
        was.into_iter().for_each(|link| set_partition(catalog, oid, link, false));
        is.into_iter().for_each(|link| set_partition(catalog, oid, link, true));
    }
}

fn set_partition(catalog: &mut Catalog, oid: Oid, link: &PartitionOf, is_present: bool) {
    let siblings = catalog.partitions.entry(link.parent).or_default();
    if let Some(Ok(mut map)) = siblings.map.take()
        && Arc::make_mut(&mut map).set(oid, &link.bound, is_present).is_some()
    {
        siblings.map = OnceLock::from(Ok(map));
    }
    if is_present {
        siblings.oids.insert(oid);
        siblings.default =
            (link.bound == PartitionBound::Default).then_some(oid).or(siblings.default);
    } else {
        siblings.oids.remove(&oid);
        siblings.default.take_if(|default| *default == oid);
    }
    if siblings.oids.is_empty() {
        catalog.partitions.remove(&link.parent);
    }
}

/// Whether `map` may stay with this descriptor of its table. The key of a table that has partitions changes only when its
/// types are linked anew. A descriptor that is not linked yet is about to be replaced.
fn fits(map: &PartitionMap, table: &TableDescriptor) -> bool {
    table.partition_key_parts().iter().zip(map.types()).all(|(part, built)| {
        key_type(table, part).is_some_and(|ty| !is_linked(ty) || is_same_type((built, &ty.ty)))
    })
}

/// `None` in the middle of a DROP that has removed the column and not yet its table.
fn key_type<'a>(table: &'a TableDescriptor, part: &'a KeyPart) -> Option<&'a ColumnType> {
    match &part.source {
        KeySource::Column(id) => Some(&table.column(*id)?.ty),
        KeySource::Expression(expression) => Some(&expression.ty),
    }
}

/// Decoded values hold on to the definition of their type, so a defined type must not have been linked anew.
fn is_same_type(types: (&SqlType, &SqlType)) -> bool {
    match types {
        (SqlType::Defined(old), SqlType::Defined(new)) => Arc::ptr_eq(old, new),
        (SqlType::Array(old), SqlType::Array(new)) => is_same_type((old, new)),
        (old, new) => old == new,
    }
}
