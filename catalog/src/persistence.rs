//! The catalog in the keyspace: one key per object.
//!
//! ```text
//! /system/catalog/version                 u64, big-endian: bumped by every DDL transaction
//! /system/catalog/next_oid                u32, big-endian
//! /system/catalog/read_only               bool: from format 9, once the cluster has been a standby or fenced
//! /system/catalog/database/<oid>          DatabaseDescriptor
//! /system/catalog/schema/<oid>            SchemaDescriptor
//! /system/catalog/role/<oid>              RoleDescriptor
//! /system/catalog/table/<oid>             TableDescriptor, its indexes and constraints
//! /system/catalog/view/<oid>              ViewDescriptor
//! /system/catalog/sequence/<oid>          SequenceDescriptor (values: keys::sequence_key)
//! /system/catalog/type/<oid>              TypeDescriptor
//! /system/catalog/extension/<oid>         ExtensionDescriptor
//! /system/catalog/collation/<oid>         CollationDescriptor
//! /system/catalog/text_search/<oid>       SearchDescriptor
//! /system/catalog/routine/<oid>           RoutineDescriptor
//! /system/catalog/comment/<class>/<oid>/<sub>    text
//! /system/catalog/setting/<database>/<role>      list of (name, value)
//! /system/catalog/acl/<class>/<oid>/<column>     Acl
//! /system/catalog/default_acl/<oid>              DefaultAcl
//! ```
//!
//! Numbers in keys are ten decimal digits, so that keys sort and people can read them. An object's
//! value is a [`record`]: written as version 2, and also read as version 1 (`version1.rs`). A record
//! keeps its version until DDL changes its object. Every DDL transaction locks and writes `version` when it
//! commits; a node reloads when the value has moved.

mod records;
mod version1;

pub use records::{changed_records, with_records};

use crate::descriptor::acl::DefaultAcl;
use crate::descriptor::collation::CollationDescriptor;
use crate::descriptor::extension::ExtensionDescriptor;
use crate::descriptor::routine::RoutineDescriptor;
use crate::snapshot::{link, role_graph};
use crate::{
    Catalog, CommentKey, DatabaseDescriptor, ObjectKey, Oid, Result, RoleDescriptor,
    SchemaDescriptor, Securable, SequenceDescriptor, TableDescriptor, ViewDescriptor,
};
use core_domain::key::CATALOG_PATH;
use core_domain::{Key, Span, Value, record};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sql_error::SqlError;
use std::sync::Arc;

/// Everything to scan for [`Catalog::load`].
pub fn span() -> Span {
    Span::prefix(Key::system(CATALOG_PATH))
}

/// The key whose value moves with every DDL transaction: lock it to commit one, read it to see whether a
/// cached catalog is current.
pub fn version_key() -> Key {
    Key::system("catalog/version")
}

pub fn next_oid_key() -> Key {
    Key::system("catalog/next_oid")
}

/// Stores `Catalog::is_read_only`. It is never deleted.
pub fn read_only_key() -> Key {
    Key::system("catalog/read_only")
}

/// Reads the value of [`version_key`].
///
/// # Errors
/// XX001 if it is not eight bytes.
pub fn decode_version(value: &[u8]) -> Result<u64> {
    let bytes = value.try_into().map_err(|_| SqlError::corrupt_catalog("version"))?;
    Ok(u64::from_be_bytes(bytes))
}

/// Reads an object's record, of any version. `T` is the descriptor that `key` names.
///
/// # Errors
/// XX001 if the value is not such a record.
pub fn decode<T: DeserializeOwned>(key: &Key, value: &[u8]) -> Result<T> {
    let kind = split_key(key).map_or("", |(kind, _)| kind);
    let name = format_args!("value of {key}");
    let current = version1::upgrade(kind, name, value).map_err(SqlError::corrupt_catalog)?;
    record::decode(name, &current).map_err(SqlError::corrupt_catalog)
}

impl Catalog {
    /// Builds a catalog from a scan of [`span`], in any order. `None` if there was nothing: the
    /// cluster is new, see `bootstrap::writes`.
    ///
    /// # Errors
    /// XX001 for a key or a value that no version of this code wrote.
    pub fn load(pairs: impl IntoIterator<Item = (Key, Value)>) -> Result<Option<Catalog>> {
        let mut catalog = Catalog::default();
        let mut empty = true;
        for (key, value) in pairs {
            empty = false;
            load_one(&mut catalog, &key, &value)?;
        }
        role_graph::add_predefined_roles(&mut catalog);
        link::link_all_types(&mut catalog)?;
        Ok((!empty).then_some(catalog))
    }
}

fn load_one(catalog: &mut Catalog, key: &Key, value: &[u8]) -> Result<()> {
    let bad_key = || SqlError::corrupt_catalog(format_args!("unexpected key {key}"));
    let (kind, parts) = split_key(key).ok_or_else(bad_key)?;
    let numbers: Vec<i64> =
        parts.map(str::parse).collect::<std::result::Result<_, _>>().map_err(|_| bad_key())?;
    match (kind, numbers.as_slice()) {
        ("version", []) => catalog.version = decode_version(value)?,
        ("next_oid", []) => {
            let bytes = value.try_into().map_err(|_| SqlError::corrupt_catalog("next_oid"))?;
            catalog.next_oid = u32::from_be_bytes(bytes);
        }
        ("read_only", []) => catalog.is_read_only = Some(decode(key, value)?),
        ("database", [_]) => {
            let database: DatabaseDescriptor = decode(key, value)?;
            catalog.databases.insert(database.oid, Arc::new(database));
        }
        ("schema", [_]) => {
            let schema: SchemaDescriptor = decode(key, value)?;
            catalog.put_schema(schema);
        }
        ("role", [_]) => {
            let role: RoleDescriptor = decode(key, value)?;
            catalog.put_role(role);
        }
        ("table", [_]) => catalog.put_table(decode::<TableDescriptor>(key, value)?),
        ("view", [_]) => catalog.put_view(decode::<ViewDescriptor>(key, value)?),
        ("sequence", [_]) => catalog.put_sequence(decode::<SequenceDescriptor>(key, value)?),
        ("type", [_]) => catalog.put_type(decode(key, value)?),
        ("routine", [_]) => catalog.put_routine(decode::<RoutineDescriptor>(key, value)?),
        ("extension", [_]) => {
            let extension: ExtensionDescriptor = decode(key, value)?;
            catalog.extensions.insert(extension.oid, Arc::new(extension));
        }
        ("collation", [_]) => {
            let collation: CollationDescriptor = decode(key, value)?;
            catalog.collations.insert(collation.oid, Arc::new(collation));
        }
        ("text_search", [_]) => catalog.put_search_object(decode(key, value)?),
        ("comment", &[class, object, sub]) => {
            let key_of = CommentKey { class: class as Oid, object: object as Oid, sub: sub as i32 };
            catalog.comments.insert(key_of, decode(key, value)?);
        }
        ("setting", &[database, role]) => {
            let scope = (database as Oid, role as Oid);
            catalog.settings.insert(scope, decode(key, value)?);
        }
        ("acl", &[class, oid, column]) => {
            let object =
                Securable::at((class as Oid, oid as Oid, column as u16)).ok_or_else(bad_key)?;
            catalog.acls.insert(object, decode(key, value)?);
        }
        ("default_acl", [_]) => {
            let default: DefaultAcl = decode(key, value)?;
            catalog.default_acls.insert(default.oid, default);
        }
        _ => return Err(bad_key()),
    }
    Ok(())
}

impl ObjectKey {
    pub fn key(self) -> Key {
        Key::system(&format!("{CATALOG_PATH}{}", self.path()))
    }

    pub fn path(self) -> String {
        match self {
            ObjectKey::Database(oid) => format!("database/{oid:010}"),
            ObjectKey::Schema(oid) => format!("schema/{oid:010}"),
            ObjectKey::Role(oid) => format!("role/{oid:010}"),
            ObjectKey::Table(oid) => format!("table/{oid:010}"),
            ObjectKey::View(oid) => format!("view/{oid:010}"),
            ObjectKey::Sequence(oid) => format!("sequence/{oid:010}"),
            ObjectKey::Type(oid) => format!("type/{oid:010}"),
            ObjectKey::Extension(oid) => format!("extension/{oid:010}"),
            ObjectKey::Collation(oid) => format!("collation/{oid:010}"),
            ObjectKey::TextSearch(oid) => format!("text_search/{oid:010}"),
            ObjectKey::Routine(oid) => format!("routine/{oid:010}"),
            ObjectKey::Comment(CommentKey { class, object, sub }) => {
                format!("comment/{class:010}/{object:010}/{sub:010}")
            }
            ObjectKey::Setting((database, role)) => format!("setting/{database:010}/{role:010}"),
            ObjectKey::Acl(object) => {
                let (class, oid, column) = object.address();
                format!("acl/{class:010}/{oid:010}/{column:010}")
            }
            ObjectKey::DefaultAcl(oid) => format!("default_acl/{oid:010}"),
        }
    }

    /// The object's value in `catalog`; `None` if it is not there (any more).
    pub fn value(self, catalog: &Catalog) -> Option<Value> {
        match self {
            ObjectKey::Database(oid) => catalog.databases.get(&oid).map(|d| encode(&**d)),
            ObjectKey::Schema(oid) => catalog.schemas.get(&oid).map(|s| encode(&**s)),
            ObjectKey::Role(oid) => catalog.roles.get(&oid).map(|r| encode(&**r)),
            ObjectKey::Table(oid) => catalog.tables.get(&oid).map(|t| encode(&**t)),
            ObjectKey::View(oid) => catalog.views.get(&oid).map(|v| encode(&**v)),
            ObjectKey::Sequence(oid) => catalog.sequences.get(&oid).map(|s| encode(&**s)),
            ObjectKey::Type(oid) => catalog.types.get(&oid).map(|t| encode(&**t)),
            ObjectKey::Extension(oid) => catalog.extensions.get(&oid).map(|e| encode(&**e)),
            ObjectKey::Collation(oid) => catalog.collations.get(&oid).map(|c| encode(&**c)),
            ObjectKey::TextSearch(oid) => catalog.search_objects.get(&oid).map(|o| encode(&**o)),
            ObjectKey::Routine(oid) => catalog.routines.get(&oid).map(|r| encode(&**r)),
            ObjectKey::Comment(key) => catalog.comments.get(&key).map(encode),
            ObjectKey::Setting(scope) => catalog.settings.get(&scope).map(encode),
            ObjectKey::Acl(object) => catalog.acls.get(&object).map(encode),
            ObjectKey::DefaultAcl(oid) => catalog.default_acls.get(&oid).map(encode),
        }
    }
}

/// The two counters as writes.
pub fn counters(catalog: &Catalog) -> [(Key, Value); 2] {
    [
        (version_key(), Value::copy_from_slice(&catalog.version.to_be_bytes())),
        (next_oid_key(), Value::copy_from_slice(&catalog.next_oid.to_be_bytes())),
    ]
}

/// A whole catalog as the pairs that [`Catalog::load`] reads.
pub fn snapshot(catalog: &Catalog) -> Vec<(Key, Value)> {
    let objects = objects(catalog).filter_map(|o| Some((o.key(), o.value(catalog)?)));
    counters(catalog).into_iter().chain(objects).collect()
}

pub fn objects(catalog: &Catalog) -> impl Iterator<Item = ObjectKey> {
    (catalog.databases.keys().map(|o| ObjectKey::Database(*o)))
        .chain(catalog.schemas.keys().map(|o| ObjectKey::Schema(*o)))
        .chain(catalog.roles.keys().map(|o| ObjectKey::Role(*o)))
        .chain(catalog.tables.keys().map(|o| ObjectKey::Table(*o)))
        .chain(catalog.views.keys().map(|o| ObjectKey::View(*o)))
        .chain(catalog.sequences.keys().map(|o| ObjectKey::Sequence(*o)))
        .chain(catalog.types.keys().map(|o| ObjectKey::Type(*o)))
        .chain(catalog.extensions.keys().map(|o| ObjectKey::Extension(*o)))
        .chain(catalog.collations.keys().map(|o| ObjectKey::Collation(*o)))
        .chain(catalog.search_objects.keys().map(|o| ObjectKey::TextSearch(*o)))
        .chain(catalog.routines.keys().map(|o| ObjectKey::Routine(*o)))
        .chain(catalog.comments.keys().map(|k| ObjectKey::Comment(*k)))
        .chain(catalog.settings.keys().map(|s| ObjectKey::Setting(*s)))
        .chain(catalog.acls.keys().map(|o| ObjectKey::Acl(*o)))
        .chain(catalog.default_acls.keys().map(|o| ObjectKey::DefaultAcl(*o)))
}

fn encode<T: Serialize + ?Sized>(value: &T) -> Value {
    record::encode(value).into()
}

/// The kind of object that a catalog key names, and the numbers that follow it.
fn split_key(key: &Key) -> Option<(&str, impl Iterator<Item = &str>)> {
    let path = std::str::from_utf8(key.as_slice().get(1..)?).ok()?;
    let mut parts = path.strip_prefix(CATALOG_PATH)?.split('/');
    Some((parts.next()?, parts))
}
