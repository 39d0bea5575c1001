//! A type written next to a value, for readers that have no catalog: anonymous records and spilled aggregates.
//!
//! A type is its OID (u32). That of a defined type is followed by its name, its kind (u8), a count, and the labels
//! or fields. Tables never store these bytes for defined types, so they may change between releases.

use super::{ARRAY_OID_OFFSET, Composite, DefinedKind, DefinedType, EnumLabel};
use crate::codec::{push_varint, read_sized, read_varint};
use crate::{ColumnType, SqlType};
use std::sync::Arc;

const ENUM: u8 = 0;
const COMPOSITE: u8 = 1;
/// Built-in types have lower OIDs.
pub(crate) const FIRST_DEFINED_OID: u32 = 16384;
/// Deeper than any type that the catalog accepts.
const DEPTH_MAX: usize = 128;

pub fn write_type(ty: &SqlType, out: &mut Vec<u8>) {
    out.extend_from_slice(&ty.oid().to_le_bytes());
    let element = ty.element_type();
    let Some(defined) = element.as_ref().unwrap_or(ty).defined() else { return };
    push_sized(defined.name.as_bytes(), out);
    match &defined.kind {
        DefinedKind::Enum(labels) => {
            out.push(ENUM);
            push_varint(labels.len() as u64, out);
            for label in labels {
                push_sized(label.name.as_bytes(), out);
                push_sized(&label.key, out);
            }
        }
        DefinedKind::Composite(composite) => {
            out.push(COMPOSITE);
            push_varint(composite.fields.len() as u64, out);
            for (name, field) in composite.names.iter().zip(&composite.fields) {
                push_sized(name.as_bytes(), out);
                write_type(&field.ty, out);
            }
        }
    }
}

/// Reads from the front of `rest` and moves it on. `None` if the bytes are damaged.
pub fn read_type(rest: &mut &[u8]) -> Option<SqlType> {
    read_nested(rest, DEPTH_MAX)
}

fn read_nested(rest: &mut &[u8], depth_left: usize) -> Option<SqlType> {
    let oid = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
    if oid < FIRST_DEFINED_OID {
        return Some(SqlType::from_oid(oid).unwrap_or(SqlType::Unknown));
    }
    let depth_left = depth_left.checked_sub(1)?;
    let name = read_name(rest)?.to_string();
    let (kind, count) = (*rest.split_off_first()?, read_varint(rest)?);
    let kind = if kind == ENUM {
        let label = |_| Some(EnumLabel { name: read_name(rest)?, key: read_sized(rest)?.to_vec() });
        DefinedKind::Enum((0..count).map(label).collect::<Option<_>>()?)
    } else {
        let field = |_| Some((read_name(rest)?, ColumnType::plain(read_nested(rest, depth_left)?)));
        DefinedKind::Composite(Composite::new((0..count).map(field).collect::<Option<Vec<_>>>()?))
    };
    let ty = SqlType::Defined(Arc::new(DefinedType { oid: oid % ARRAY_OID_OFFSET, name, kind }));
    Some(if oid >= ARRAY_OID_OFFSET { SqlType::array_of(ty) } else { ty })
}

fn push_sized(bytes: &[u8], out: &mut Vec<u8>) {
    push_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn read_name(rest: &mut &[u8]) -> Option<Arc<str>> {
    std::str::from_utf8(read_sized(rest)?).ok().map(Arc::from)
}
