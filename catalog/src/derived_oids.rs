//! OIDs for what PostgreSQL stores as objects and descriptors hold as properties: NOT NULL, defaults and the rules of views.
//!
//! Each is computed from the OID of its table, view or domain.

use crate::builtin::class;
use crate::{Catalog, ColumnId, CommentKey, Oid};
use datum::defined::ARRAY_OID_OFFSET;

const MARK: Oid = 1 << 31;
const COLUMN_BITS: u32 = 11;
const TABLE_BITS: u32 = 20;

/// NOT NULL is a property of a column and stores no OID. Its OID has the top bit set, which no stored object has, followed by the
/// low bits of the table's OID and the column's number. That of a domain has the domain's OID and zero.
pub fn not_null_oid(holder: Oid, column: ColumnId) -> Oid {
    MARK | (holder << COLUMN_BITS) | Oid::from(column.0)
}

/// The tables or domains for which [`not_null_oid`] may give `oid`, and the column.
pub(crate) fn holders_of_not_null(oid: Oid) -> Option<(impl Iterator<Item = Oid>, ColumnId)> {
    let bits = oid.checked_sub(MARK)?;
    let id = ColumnId((bits % (1 << COLUMN_BITS)) as u16);
    let holders = ((bits >> COLUMN_BITS)..ARRAY_OID_OFFSET).step_by(1 << TABLE_BITS);
    Some((holders, id))
}

/// pg_attrdef has OIDs of its own; ours follow from the column. Far from what we hand out.
pub fn default_oid(table: Oid, column: ColumnId) -> Oid {
    0x4000_0000u32.wrapping_add(table.wrapping_mul(2048)).wrapping_add(u32::from(column.0))
}

/// The same for a view's rule.
pub fn rule_oid(view: Oid) -> Oid {
    0x3000_0000u32.wrapping_add(view)
}

/// The relations for which [`default_oid`] or [`rule_oid`] may give `oid`.
pub fn holders_of_derived(oid: Oid, catalog: &Catalog) -> impl Iterator<Item = Oid> {
    let table = oid.wrapping_sub(default_oid(0, ColumnId(0))) / 2048;
    // The multiplication has dropped the high bits of the table's OID.
    let high_bits_from = |from: Oid| Some(catalog.tables.range(from..).next()?.0 >> 21 << 21);
    let in_use =
        std::iter::successors(high_bits_from(0), move |bits| high_bits_from(bits + (1 << 21)));
    in_use.map(move |bits| bits | table).chain([view_of_rule(oid)])
}

/// The view that a rule of this OID would belong to.
pub fn view_of_rule(rule: Oid) -> Oid {
    rule.wrapping_sub(rule_oid(0))
}

/// Where the comment on a NOT NULL is stored: with its table, so that it follows a copy of that.
pub fn not_null_comment(table: Oid, column: ColumnId) -> CommentKey {
    CommentKey { class: class::CONSTRAINT, object: table, sub: i32::from(column.0) }
}

/// The key that `pg_description` shows for a stored one.
pub fn shown_comment_key(stored: CommentKey) -> CommentKey {
    match u16::try_from(stored.sub) {
        Ok(column @ 1..) if stored.class == class::CONSTRAINT => {
            CommentKey { object: not_null_oid(stored.object, ColumnId(column)), sub: 0, ..stored }
        }
        _ => stored,
    }
}

/// The comment on the NOT NULL with this `oid`, under its stored key.
pub fn comment_on_not_null(catalog: &Catalog, oid: Oid) -> Option<(&CommentKey, &str)> {
    let (mut holders, column) = holders_of_not_null(oid)?;
    let found =
        holders.find_map(|table| catalog.comments.get_key_value(&not_null_comment(table, column)));
    found.filter(|_| column.0 > 0).map(|(key, text)| (key, text.as_str()))
}
