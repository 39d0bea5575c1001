//! The btree operator classes, and the types that each accepts.

use crate::Oid;
use datum::SqlType;

const ANYENUM: Oid = 3500;

/// (OID, name, family, input type OID, default) of btree operator classes; PostgreSQL's numbers.
pub const BTREE_CLASSES: &[(Oid, &str, Oid, Oid, bool)] = &[
    (1978, "int4_ops", 1976, 23, true),
    (1979, "int2_ops", 1976, 21, true),
    (1981, "oid_ops", 1989, 26, true),
    (3122, "date_ops", 434, 1082, true),
    (3123, "float8_ops", 1970, 701, true),
    (3124, "int8_ops", 1976, 20, true),
    (3125, "numeric_ops", 1988, 1700, true),
    (3126, "text_ops", 1994, 25, true),
    (3127, "timestamptz_ops", 434, 1184, true),
    (3128, "timestamp_ops", 434, 1114, true),
    (4217, "text_pattern_ops", 2095, 25, false),
    (4218, "varchar_pattern_ops", 2095, 25, false),
    (4219, "bpchar_pattern_ops", 2097, 1042, false),
    (8906, "citext_ops", 8907, 8900, true),
    (8980, "ltree_ops", 8981, 16320, true),
    (8982, "cube_ops", 8983, 16330, true),
    (8984, "vector_ops", 8985, 16350, true),
    (8986, "halfvec_ops", 8987, 16352, true),
    (8988, "sparsevec_ops", 8989, 16354, true),
    (10000, "array_ops", 397, 2277, true),
    (10002, "bit_ops", 423, 1560, true),
    (10003, "bool_ops", 424, 16, true),
    (10004, "bpchar_ops", 426, 1042, true),
    (10006, "bytea_ops", 428, 17, true),
    (10007, "char_ops", 429, 18, true),
    (10009, "cidr_ops", 1974, 869, false),
    (10012, "float4_ops", 1970, 700, true),
    (10015, "inet_ops", 1974, 869, true),
    (10022, "interval_ops", 1982, 1186, true),
    (10024, "macaddr_ops", 1984, 829, true),
    (10026, "macaddr8_ops", 3371, 774, true),
    (10028, "name_ops", 1994, 19, true),
    (10034, "record_ops", 2994, 2249, true),
    (10038, "time_ops", 1996, 1083, true),
    (10041, "timetz_ops", 2000, 1266, true),
    (10043, "varbit_ops", 2002, 1562, true),
    (10044, "varchar_ops", 1994, 25, false),
    (10047, "money_ops", 2099, 790, true),
    (10065, "uuid_ops", 2968, 2950, true),
    (10067, "pg_lsn_ops", 3253, 3220, true),
    (10069, "enum_ops", 3522, ANYENUM, true),
    (10071, "tsvector_ops", 3626, 3614, true),
    (10074, "tsquery_ops", 3683, 3615, true),
    (10076, "range_ops", 3901, 3831, true),
    (10080, "multirange_ops", 4199, 4537, true),
    (10088, "jsonb_ops", 4033, 3802, true),
];

/// Whether an index column of this type may have the operator class; `None`: there is no such class.
pub fn operator_class_accepts(name: &str, ty: &SqlType) -> Option<bool> {
    let (_, _, _, input, _) = BTREE_CLASSES.iter().find(|(_, own, ..)| *own == name)?;
    let is_text = |ty: &SqlType| matches!(ty, SqlType::Text | SqlType::Varchar);
    Some(match SqlType::from_oid(*input) {
        None if *input == ANYENUM => ty.is_enum(),
        None if name == "range_ops" => matches!(ty, SqlType::Range(_)),
        None if name == "multirange_ops" => matches!(ty, SqlType::Multirange(_)),
        None => ty.is_array(),
        Some(SqlType::Text | SqlType::Bpchar) if is_text(ty) => true,
        Some(SqlType::Inet) => matches!(ty, SqlType::Inet | SqlType::Cidr),
        Some(SqlType::Oid) => ty.is_oid_like() || *ty == SqlType::Int4,
        Some(SqlType::Record) => ty.is_record(),
        Some(input) => input == *ty,
    })
}

pub fn btree_class_named(name: &str) -> Option<Oid> {
    BTREE_CLASSES.iter().find(|(_, own, ..)| *own == name).map(|(oid, ..)| *oid)
}

pub fn is_default_operator_class(name: &str, ty: &SqlType) -> bool {
    btree_class_named(name) == Some(btree_class(ty))
}

pub fn has_btree_class(ty: &SqlType) -> bool {
    btree_class(ty) != 0
}

/// The operator class that an index column of this type has.
pub fn btree_class(ty: &SqlType) -> Oid {
    let wanted = match ty {
        SqlType::Array(_) => 2277,
        SqlType::Defined(_) if ty.is_enum() => ANYENUM,
        SqlType::Defined(_) => SqlType::Record.oid(),
        SqlType::Range(_) => 3831,
        SqlType::Multirange(_) => 4537,
        SqlType::Earth => SqlType::Cube.oid(),
        SqlType::Cidr => SqlType::Inet.oid(),
        SqlType::Varchar => SqlType::Text.oid(),
        other => other.oid(),
    };
    let found = BTREE_CLASSES.iter().find(|(.., input, default)| *input == wanted && *default);
    found.map_or(0, |(oid, ..)| *oid)
}
