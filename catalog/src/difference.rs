//! What differs between two catalogs.
//!
//! Objects are compared by value. If the catalogs derive from a common one, the parts that they still share are skipped,
//! and the time is proportional to the difference. Catalogs that were loaded separately are compared whole.

use crate::persistence::ObjectKey;
use crate::{Catalog, TableDescriptor};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use std::sync::Arc;

/// An object before and after. `None` on the side where it does not exist.
pub type Changed<'a, T> = (Option<&'a Arc<T>>, Option<&'a Arc<T>>);

impl Catalog {
    /// The objects that only one of the catalogs has, or that differ, temporary ones included.
    pub fn changed_objects<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = ObjectKey> {
        changed_keys(&self.databases, &new.databases)
            .map(ObjectKey::Database)
            .chain(changed_keys(&self.schemas, &new.schemas).map(ObjectKey::Schema))
            .chain(changed_keys(&self.roles, &new.roles).map(ObjectKey::Role))
            .chain(changed_keys(&self.tables, &new.tables).map(ObjectKey::Table))
            .chain(changed_keys(&self.views, &new.views).map(ObjectKey::View))
            .chain(changed_keys(&self.sequences, &new.sequences).map(ObjectKey::Sequence))
            .chain(changed_keys(&self.types, &new.types).map(ObjectKey::Type))
            .chain(changed_keys(&self.extensions, &new.extensions).map(ObjectKey::Extension))
            .chain(changed_keys(&self.collations, &new.collations).map(ObjectKey::Collation))
            .chain(changed_keys(&self.routines, &new.routines).map(ObjectKey::Routine))
            .chain(changed_keys(&self.comments, &new.comments).map(ObjectKey::Comment))
            .chain(changed_keys(&self.settings, &new.settings).map(ObjectKey::Setting))
            .chain(changed_keys(&self.acls, &new.acls).map(ObjectKey::Acl))
            .chain(changed_keys(&self.default_acls, &new.default_acls).map(ObjectKey::DefaultAcl))
    }

    /// The tables among [`Catalog::changed_objects`], in order of OID.
    pub fn changed_tables<'a>(
        &'a self,
        new: &'a Self,
    ) -> impl Iterator<Item = Changed<'a, TableDescriptor>> {
        changed_keys(&self.tables, &new.tables).map(|oid| (self.table(oid), new.table(oid)))
    }
}

pub(crate) fn changed_keys<'a, K: Ord + Copy, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = K> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) => *key,
        DiffItem::Update { new: (key, _), .. } => *key,
    })
}
