//! pg_type and pg_range: the built-in types, from `types.txt`.
//!
//! One line per type: oid name len byval type category preferred elem array input output receive
//! send modin modout align storage collation subscript. The numbers are PostgreSQL's, which
//! drivers know by heart.

use super::row::Row;
use super::{SystemSchema, VirtualContext, VirtualTable};
use crate::Oid;
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::extension::Extension;
use crate::snapshot::Catalog;
use crate::types::TypeKind;
use datum::{Datum, SqlType};
use std::sync::LazyLock;

#[derive(Clone, Copy, Debug)]
pub struct BuiltinType {
    pub oid: Oid,
    pub name: &'static str,
    pub len: i16,
    /// `b` base, `r` range, `m` multirange, `p` pseudo.
    pub kind: u8,
    pub element: Oid,
    pub array: Oid,
    /// Zero or the default collation: pg_attribute.attcollation.
    pub collation: Oid,
    pub by_value: bool,
    pub align: u8,
    pub storage: u8,
    words: [&'static str; 19],
}

impl BuiltinType {
    /// Input, output, receive and send.
    pub(super) fn io_functions(&self) -> [Oid; 4] {
        [9, 10, 11, 12].map(|at| number(self.words[at]))
    }
}

static TYPES: LazyLock<Vec<BuiltinType>> =
    LazyLock::new(|| include_str!("types.txt").lines().map(define).collect());

pub fn all() -> &'static [BuiltinType] {
    &TYPES
}

pub fn by_oid(oid: Oid) -> Option<&'static BuiltinType> {
    TYPES.binary_search_by_key(&oid, |t| t.oid).ok().map(|at| &TYPES[at])
}

/// A type by its pg_type name, pseudo types included.
pub fn by_name(name: &str) -> Option<&'static BuiltinType> {
    TYPES.iter().find(|t| t.name == name)
}

fn define(line: &'static str) -> BuiltinType {
    let mut words = [""; 19];
    for (slot, word) in words.iter_mut().zip(line.split(' ')) {
        *slot = word;
    }
    BuiltinType {
        oid: number(words[0]),
        name: words[1],
        len: words[2].parse().expect("typlen is a number"),
        kind: byte(words[4]),
        element: number(words[7]),
        array: number(words[8]),
        collation: number(words[17]),
        by_value: words[3] == "t",
        align: byte(words[15]),
        storage: byte(words[16]),
        words,
    }
}

fn number(word: &str) -> Oid {
    word.parse().expect("types.txt has numbers where OIDs belong")
}

fn byte(word: &str) -> u8 {
    word.as_bytes().first().copied().unwrap_or_default()
}

pub(super) fn rows(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |ty: &BuiltinType| {
        let schema = match Extension::with_type(ty.name.trim_start_matches('_')) {
            Some(extension) => catalog.extension_named(context.database, extension.name)?.schema,
            None => SystemSchema::PgCatalog.oid(),
        };
        let w = &ty.words;
        let row = Row::new(table)
            .put("oid", ty.oid)
            .put("typname", ty.name)
            .put("typnamespace", schema)
            .put("typowner", BOOTSTRAP_ROLE)
            .put("typlen", ty.len)
            .put("typbyval", ty.by_value)
            .put("typtype", ty.kind)
            .put("typcategory", byte(w[5]))
            .put("typispreferred", w[6] == "t")
            .put("typisdefined", true)
            .put("typdelim", delimiter(ty))
            .put("typrelid", 0u32)
            .put("typsubscript", number(w[18]))
            .put("typelem", ty.element)
            .put("typarray", ty.array)
            .put("typinput", number(w[9]))
            .put("typoutput", number(w[10]))
            .put("typreceive", number(w[11]))
            .put("typsend", number(w[12]))
            .put("typmodin", number(w[13]))
            .put("typmodout", number(w[14]))
            .put("typanalyze", 0u32)
            .put("typalign", ty.align)
            .put("typstorage", ty.storage)
            .put("typnotnull", false)
            .put("typbasetype", 0u32)
            .put("typtypmod", -1i32)
            .put("typndims", 0i32)
            .put("typcollation", ty.collation);
        Some(row.done())
    };
    TYPES
        .iter()
        .filter(|ty| context.seeks(ty.oid, ty.name))
        .filter_map(row)
        .chain(super::defined_types::types(table, catalog, context))
        .collect()
}

fn delimiter(ty: &BuiltinType) -> u8 {
    let own = if ty.name.starts_with('_') { ty.element } else { ty.oid };
    SqlType::from_oid(own).map_or(b',', |own| own.delimiter() as u8)
}

/// The range type, its multirange type, its element type, the element's operator class, and the canonical and difference functions.
const RANGES: [[Oid; 6]; 6] = [
    [3904, 4451, 23, 1978, 3914, 3922],
    [3906, 4532, 1700, 3125, 0, 3924],
    [3908, 4533, 1114, 3128, 0, 3929],
    [3910, 4534, 1184, 3127, 0, 3930],
    [3912, 4535, 1082, 3122, 3915, 3925],
    [3926, 4536, 20, 3124, 3928, 3923],
];

pub(super) fn pg_range(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |[range, multirange, element, class, canonical, difference]: [Oid; 6],
               collation: Oid| {
        Row::new(table)
            .put("rngtypid", range)
            .put("rngsubtype", element)
            .put("rngmultitypid", multirange)
            .put("rngcollation", collation)
            .put("rngsubopc", class)
            .put("rngcanonical", canonical)
            .put("rngsubdiff", difference)
            .done()
    };
    let defined = catalog.types_of(context.database).filter_map(|ty| {
        let TypeKind::Range(own) = &ty.kind else { return None };
        let class = super::programs::btree_class(&own.element.ty);
        let collation =
            crate::collation::column_collation(&own.element, own.collation).unwrap_or(0);
        Some(row([ty.oid, own.multirange, own.element.oid(), class, 0, 0], collation))
    });
    RANGES.into_iter().map(|own| row(own, 0)).chain(defined).collect()
}
