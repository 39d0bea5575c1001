//! A catalog from an earlier one and the records that have changed since.

use super::{load_one, split_key};
use crate::snapshot::link;
use crate::{Catalog, CommentKey, ObjectKey, Oid, Result, Securable, difference};
use core_domain::{Key, Value};
use sql_error::SqlError;
use std::collections::BTreeSet;

/// This catalog after `records` were written, each key at most once. `None` deletes a key. The counters may be among
/// them. Descriptors that neither change nor use a changed type are shared with `base`.
///
/// # Errors
/// XX001 for a record that does not load, or a type that is missing afterwards.
pub fn with_records(
    base: &Catalog,
    records: impl IntoIterator<Item = (Key, Option<Value>)>,
) -> Result<Catalog> {
    let (mut catalog, mut changed) = (base.clone(), BTreeSet::new());
    for (key, value) in records {
        let object = ObjectKey::parse(&key);
        match (value, object) {
            (Some(value), _) => load_one(&mut catalog, &key, &value)?,
            (None, Some(object)) => object.remove_from(&mut catalog),
            (None, None) => {
                return Err(SqlError::corrupt_catalog(format_args!("deleted key {key}")));
            }
        }
        if let Some(ObjectKey::Acl(Securable::Routine(_))) = object {
            // Stored text inlines only the routines that PUBLIC may call, so it must be bound again.
            catalog.invalidate_routines();
        }
        changed.extend(object.and_then(ObjectKey::holder));
    }
    link::link_types(&mut catalog, &changed, 0)?;
    Ok(catalog)
}

/// The objects whose stored records differ in `new`, with their values there.
pub fn changed_records(old: &Catalog, new: &Catalog) -> Vec<(ObjectKey, Option<Value>)> {
    let records = difference::changed_objects(old, new).map(|object| (object, object.value(new)));
    records.filter(|(object, value)| object.value(old) != *value).collect()
}

impl ObjectKey {
    /// The reverse of [`key`](Self::key).
    fn parse(key: &Key) -> Option<Self> {
        let (kind, parts) = split_key(key)?;
        let numbers: Vec<Oid> = parts.map(|part| part.parse().ok()).collect::<Option<_>>()?;
        Some(match (kind, numbers.as_slice()) {
            ("database", &[oid]) => Self::Database(oid),
            ("schema", &[oid]) => Self::Schema(oid),
            ("role", &[oid]) => Self::Role(oid),
            ("table", &[oid]) => Self::Table(oid),
            ("view", &[oid]) => Self::View(oid),
            ("sequence", &[oid]) => Self::Sequence(oid),
            ("type", &[oid]) => Self::Type(oid),
            ("extension", &[oid]) => Self::Extension(oid),
            ("collation", &[oid]) => Self::Collation(oid),
            ("text_search", &[oid]) => Self::TextSearch(oid),
            ("routine", &[oid]) => Self::Routine(oid),
            ("comment", &[class, object, sub]) => {
                Self::Comment(CommentKey { class, object, sub: sub.try_into().ok()? })
            }
            ("setting", &[database, role]) => Self::Setting((database, role)),
            ("acl", &[class, oid, column]) => {
                Self::Acl(Securable::at((class, oid, column.try_into().ok()?))?)
            }
            ("default_acl", &[oid]) => Self::DefaultAcl(oid),
            _ => return None,
        })
    }

    fn remove_from(self, catalog: &mut Catalog) {
        match self {
            Self::Database(oid) => _ = catalog.databases.remove(&oid),
            Self::Schema(oid) => catalog.remove_schema(oid),
            Self::Role(oid) => catalog.remove_role(oid),
            Self::Table(oid) => _ = catalog.remove_table(oid),
            Self::View(oid) => _ = catalog.remove_view(oid),
            Self::Sequence(oid) => _ = catalog.remove_sequence(oid),
            Self::Type(oid) => _ = catalog.remove_type(oid),
            Self::Extension(oid) => _ = catalog.extensions.remove(&oid),
            Self::Collation(oid) => _ = catalog.collations.remove(&oid),
            Self::TextSearch(oid) => catalog.remove_search_object(oid),
            Self::Routine(oid) => catalog.remove_routine(oid),
            Self::Comment(key) => _ = catalog.comments.remove(&key),
            Self::Setting(scope) => _ = catalog.settings.remove(&scope),
            Self::Acl(object) => _ = catalog.acls.remove(&object),
            Self::DefaultAcl(oid) => _ = catalog.default_acls.remove(&oid),
        }
    }
}
