//! Access methods and operator classes: pg_am and pg_opclass.

use crate::row::{Row, Rows};
use crate::{VirtualContext, collations, families, types};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::builtin::btree_classes::{BTREE_CLASSES, btree_class};
use catalog::index_method::{self, extension_of_method, method_oid};
use catalog::{Catalog, Oid, VirtualTable};
use datum::{Datum, SqlType};

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_range" => types::pg_range,
        "pg_am" => pg_am,
        "pg_opclass" => pg_opclass,
        "pg_opfamily" => families::pg_opfamily,
        "pg_amop" => families::pg_amop,
        "pg_collation" => collations::pg_collation,
        _ => return None,
    })
}

/// The class of a hash partition key. It has the name of the type's btree class.
pub(crate) fn hash_class(ty: &SqlType) -> Oid {
    let name = BTREE_CLASSES.iter().find(|(oid, ..)| *oid == btree_class(ty)).map(|class| class.1);
    name.map_or(0, hash_class_named)
}

pub(crate) fn hash_class_named(name: &str) -> Oid {
    let mut classes = index_method::operator_classes().iter();
    classes.find(|own| own.method == "hash" && own.name == name).map_or(0, |own| own.oid)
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
