//! A type written next to a value, for readers that have no catalog: anonymous records and spilled aggregates.
//!
//! A type is its OID (u32). That of a defined type is followed by its name, its kind (u8), a count, and the labels
//! or fields; for a range or multirange type, its element type and the OID and name of its counterpart. Tables never store these bytes for defined types, so they may change between releases.

use crate::types::defined::{ARRAY_OID_OFFSET, Composite, DefinedKind, DefinedType, EnumLabel};
use crate::varint::{push_varint, read_sized, read_varint};
use crate::{ColumnType, DefinedRange, RangeType, SqlType};
use std::sync::Arc;

const ENUM: u8 = 0;
const COMPOSITE: u8 = 1;
const RANGE: u8 = 2;
const MULTIRANGE: u8 = 3;
/// Built-in types have lower OIDs.
pub(crate) const FIRST_DEFINED_OID: u32 = 16384;
/// Deeper than any type that the catalog accepts.
const DEPTH_MAX: usize = 128;

pub fn write_type(ty: &SqlType, out: &mut Vec<u8>) {
    out.extend_from_slice(&ty.oid().to_le_bytes());
    let element = ty.element_type();
    let ty = element.as_ref().unwrap_or(ty);
    if let Some(range) = ty.defined_range() {
        return write_range(range, matches!(ty, SqlType::Multirange(_)), out);
    }
    let Some(defined) = ty.defined() else { return };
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
    let or_array = |ty| Some(if oid >= ARRAY_OID_OFFSET { SqlType::array_of(ty) } else { ty });
    if let RANGE | MULTIRANGE = kind {
        let own = (oid % ARRAY_OID_OFFSET, name);
        let other = (u32::try_from(count).ok()?, read_name(rest)?.to_string());
        let ((oid, name), (multirange_oid, multirange_name)) =
            if kind == RANGE { (own, other) } else { (other, own) };
        let element = read_nested(rest, depth_left)?;
        let range = DefinedRange { oid, name, multirange_oid, multirange_name, element };
        let variant = if kind == RANGE { SqlType::Range } else { SqlType::Multirange };
        return or_array(variant(RangeType::Defined(Arc::new(range))));
    }
    let kind = if kind == ENUM {
        let label = |_| Some(EnumLabel { name: read_name(rest)?, key: read_sized(rest)?.to_vec() });
        DefinedKind::Enum((0..count).map(label).collect::<Option<_>>()?)
    } else {
        let field = |_| Some((read_name(rest)?, ColumnType::plain(read_nested(rest, depth_left)?)));
        DefinedKind::Composite(Composite::new((0..count).map(field).collect::<Option<Vec<_>>>()?))
    };
    or_array(SqlType::Defined(Arc::new(DefinedType { oid: oid % ARRAY_OID_OFFSET, name, kind })))
}

fn write_range(range: &DefinedRange, is_multirange: bool, out: &mut Vec<u8>) {
    let (own, kind, other_oid, other) = match is_multirange {
        true => (&range.multirange_name, MULTIRANGE, range.oid, &range.name),
        false => (&range.name, RANGE, range.multirange_oid, &range.multirange_name),
    };
    push_sized(own.as_bytes(), out);
    out.push(kind);
    push_varint(other_oid.into(), out);
    push_sized(other.as_bytes(), out);
    write_type(&range.element, out);
}

fn push_sized(bytes: &[u8], out: &mut Vec<u8>) {
    push_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn read_name(rest: &mut &[u8]) -> Option<Arc<str>> {
    std::str::from_utf8(read_sized(rest)?).ok().map(Arc::from)
}
