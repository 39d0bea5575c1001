//! What is remembered of a table's storage once it takes no more provisional writes.
//!
//! A pending write names its storage in its keys, and its rows have that storage's column types. The commit that ends a
//! storage therefore records its layout and its successor, from format 9 on:
//!
//! ```text
//! /system/handoff/former/<storage id>     a `FormerStorage`, as CBOR
//! ```

use crate::{Catalog, ColumnDescriptor, ColumnId, Oid};
use core_domain::{Key, TableId};
use datum::{ColumnType, SqlType};
use serde::{Deserialize, Serialize};

/// The prefix of the records among the system keys.
pub const FORMER_STORAGE: &str = "handoff/former/";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FormerStorage {
    pub id: TableId,
    pub table: Oid,
    /// Quoted, and with its schema.
    pub name: String,
    pub columns: Vec<FormerColumn>,
    pub end: StorageEnd,
    /// Milliseconds since 1970.
    pub ended_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageEnd {
    /// The rows were copied there. They kept their primary key, and their values were at most cast.
    Rewritten(TableId),
    /// The rows were copied in another way.
    Recomputed,
    /// The table went on there, without its rows.
    Truncated(TableId),
    Dropped,
    /// The table lost its strategy. What becomes of its storage afterwards is not recorded.
    Released,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FormerColumn {
    pub id: ColumnId,
    pub name: String,
    /// Of the base type, if the column's type is a domain.
    type_oid: Oid,
    typmod: i32,
    /// A composite type keeps its OID when its fields change.
    field_types: Vec<Oid>,
    /// As [`ColumnDescriptor::missing`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(with = "core_domain::record::optional_bytes")]
    pub missing: Option<Vec<u8>>,
}

impl FormerStorage {
    pub fn key(id: TableId) -> Key {
        Key::system(&format!("{FORMER_STORAGE}{:020}", id.to_u64()))
    }
}

impl FormerColumn {
    pub fn of(column: &ColumnDescriptor) -> Self {
        Self {
            id: column.id,
            name: column.name.clone(),
            type_oid: column.ty.ty.oid(),
            typmod: column.ty.typmod,
            field_types: field_types(&column.ty.ty),
            missing: column.missing.clone(),
        }
    }

    /// The type that reads its values. `None` if that has been dropped, or has other fields by now.
    pub fn column_type(&self, catalog: &Catalog) -> Option<ColumnType> {
        let ty = catalog.column_type(self.type_oid)?.ty;
        (field_types(&ty) == self.field_types).then(|| ColumnType::new(ty, self.typmod))
    }
}

fn field_types(ty: &SqlType) -> Vec<Oid> {
    let element = ty.element_type();
    let mut found = Vec::new();
    if let Some(composite) = element.as_ref().unwrap_or(ty).composite() {
        for field in &composite.fields {
            found.push(field.ty.oid());
            found.extend(field_types(&field.ty));
        }
    }
    found
}
