//! Access methods and operator classes: pg_am and pg_opclass.

use super::row::Row;
use super::{Rows, SystemSchema, VirtualContext, VirtualTable, families};
use crate::Oid;
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::index_method::{self, OperatorClass, extension_of_method, method_oid};
use crate::snapshot::Catalog;
use datum::{Datum, SqlType};

const ANYENUM: Oid = 3500;

/// (OID, name, family, input type OID, default) of btree operator classes; PostgreSQL's numbers.
pub(super) const BTREE_CLASSES: &[(Oid, &str, Oid, Oid, bool)] = &[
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

pub(super) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_range" => super::types::pg_range,
        "pg_am" => pg_am,
        "pg_opclass" => pg_opclass,
        "pg_opfamily" => families::pg_opfamily,
        "pg_amop" => families::pg_amop,
        "pg_collation" => super::collations::pg_collation,
        _ => return None,
    })
}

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

pub(super) fn btree_class_named(name: &str) -> Option<Oid> {
    BTREE_CLASSES.iter().find(|(_, own, ..)| *own == name).map(|(oid, ..)| *oid)
}

pub fn is_default_operator_class(name: &str, ty: &SqlType) -> bool {
    btree_class_named(name) == Some(btree_class(ty))
}

pub(crate) fn has_btree_class(ty: &SqlType) -> bool {
    btree_class(ty) != 0
}

/// The operator class that an index column of this type has.
pub(super) fn btree_class(ty: &SqlType) -> Oid {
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

/// The class of a hash partition key. It has the name of the type's btree class.
pub(super) fn hash_class(ty: &SqlType) -> Oid {
    let name = BTREE_CLASSES.iter().find(|(oid, ..)| *oid == btree_class(ty)).map(|class| class.1);
    name.map_or(0, hash_class_named)
}

pub(super) fn hash_class_named(name: &str) -> Oid {
    let mut classes = index_method::operator_classes().iter();
    classes.find(|own| own.method == "hash" && own.name == name).map_or(0, |own| own.oid)
}

/// `None` if the class belongs to an extension that the database lacks.
pub(crate) fn class_schema(class: &OperatorClass, catalog: &Catalog, database: Oid) -> Option<Oid> {
    match class.extension {
        Some(name) => Some(catalog.extension_named(database, name)?.schema),
        None => Some(SystemSchema::PgCatalog.oid()),
    }
}

fn pg_am(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = |(oid, name, kind): (Oid, &str, u8)| {
        Row::new(table)
            .put("oid", oid)
            .put("amname", name)
            .put("amhandler", 0u32)
            .put("amtype", kind)
            .done()
    };
    let methods = ["btree", "hash", "gist", "gin", "spgist", "brin", "bloom", "hnsw", "ivfflat"]
        .into_iter()
        .filter(|method| {
            extension_of_method(method)
                .is_none_or(|name| catalog.extension_named(context.database, name).is_some())
        })
        .map(|name| (method_oid(name), name, b'i'));
    [(2, "heap", b't')].into_iter().chain(methods).map(row).collect()
}

fn pg_opclass(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for family in families::all(catalog, context.database) {
        rows.extend(family.classes.iter().map(|class| {
            Row::new(table)
                .put("oid", class.oid)
                .put("opcmethod", method_oid(family.method))
                .put("opcname", class.name)
                .put("opcnamespace", family.schema)
                .put("opcowner", BOOTSTRAP_ROLE)
                .put("opcfamily", family.oid)
                .put("opcintype", class.input)
                .put("opcdefault", class.is_default)
                .put("opckeytype", 0u32)
                .done()
        }));
    }
    rows
}
