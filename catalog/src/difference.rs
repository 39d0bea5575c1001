//! What differs between two catalogs.
//!
//! Objects are compared by value. If the catalogs derive from a common one, the parts that they still share are skipped,
//! and the time is proportional to the difference. Catalogs that were loaded separately are compared whole.

use crate::{Catalog, ObjectKey, TableDescriptor};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use std::sync::Arc;

/// An object before and after. `None` on the side where it does not exist.
pub type Changed<'a, T> = (Option<&'a Arc<T>>, Option<&'a Arc<T>>);

/// The objects that only one of the catalogs has, or that differ, temporary ones included.
pub fn changed_objects<'a>(old: &'a Catalog, new: &'a Catalog) -> impl Iterator<Item = ObjectKey> {
    changed_keys(&old.databases, &new.databases)
        .map(ObjectKey::Database)
        .chain(changed_keys(&old.schemas, &new.schemas).map(ObjectKey::Schema))
        .chain(changed_keys(&old.roles, &new.roles).map(ObjectKey::Role))
        .chain(changed_keys(&old.tables, &new.tables).map(ObjectKey::Table))
        .chain(changed_keys(&old.views, &new.views).map(ObjectKey::View))
        .chain(changed_keys(&old.sequences, &new.sequences).map(ObjectKey::Sequence))
        .chain(changed_keys(&old.types, &new.types).map(ObjectKey::Type))
        .chain(changed_keys(&old.extensions, &new.extensions).map(ObjectKey::Extension))
        .chain(changed_keys(&old.collations, &new.collations).map(ObjectKey::Collation))
        .chain(changed_keys(&old.search_objects, &new.search_objects).map(ObjectKey::TextSearch))
        .chain(changed_keys(&old.routines, &new.routines).map(ObjectKey::Routine))
        .chain(changed_keys(&old.comments, &new.comments).map(ObjectKey::Comment))
        .chain(changed_keys(&old.settings, &new.settings).map(ObjectKey::Setting))
        .chain(changed_keys(&old.acls, &new.acls).map(ObjectKey::Acl))
        .chain(changed_keys(&old.default_acls, &new.default_acls).map(ObjectKey::DefaultAcl))
}

/// The tables among [`changed_objects`], in order of OID.
pub fn changed_tables<'a>(
    old: &'a Catalog,
    new: &'a Catalog,
) -> impl Iterator<Item = Changed<'a, TableDescriptor>> {
    changed_keys(&old.tables, &new.tables).map(|oid| (old.table(oid), new.table(oid)))
}

fn changed_keys<'a, K: Ord + Copy, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = K> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) => *key,
        DiffItem::Update { new: (key, _), .. } => *key,
    })
}
