//! Access methods and operator classes, and which of Shanghai's kinds of index stands for them.
//!
//! ```text
//! USING hash (email)             ordered, as btree
//! USING gin (tags, tenant)       inverted: array elements, and whole values
//! USING gist (room, during)      inverted: whole values, and intervals
//! USING hnsw (v vector_l2_ops)   vector, as ivfflat
//! USING gist (query)             no entries, since nothing here can search tsquery values
//! ```
//!
//! The descriptor keeps the method and classes that were asked for. The classes of btree are in `virtual_tables`.

pub(crate) mod vector;

pub use vector::{Metric, check_vector_options};

use crate::{IndexDescriptor, Oid, Result, TableDescriptor};
use datum::SqlType;
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};
use std::sync::LazyLock;

/// How an index stores its entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexKind {
    /// One entry for each row, in the order of the keys.
    #[default]
    Ordered,
    /// One entry for each term of each key. It has a class for each key.
    Inverted(Vec<TermClass>),
    /// It exists only in the catalog.
    Empty,
    /// A tree of partitions that finds the rows near a vector.
    Vector(Metric),
}

/// Which terms an inverted index extracts from a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TermClass {
    /// The value itself.
    Scalar,
    Array,
    /// Top-level keys, and the terms of `JsonbPaths`.
    Jsonb,
    /// Each scalar with the path to it.
    JsonbPaths,
    Lexemes,
    Trigrams,
    Hstore,
    /// The extent of a range or a network.
    Interval,
    /// No terms: this key cannot be searched.
    Opaque,
    /// No terms: the class is for a vector index.
    Distance(Metric),
}

#[derive(Debug)]
pub struct OperatorClass {
    pub oid: Oid,
    pub method: &'static str,
    pub name: String,
    /// The type that it accepts, which may be polymorphic.
    pub input: Oid,
    pub is_default: bool,
    /// The extension that provides it.
    pub extension: Option<&'static str>,
    pub terms: TermClass,
}

const ANYARRAY: Oid = 2277;
const ANYENUM: Oid = 3500;
const ANYRANGE: Oid = 3831;
const ANYMULTIRANGE: Oid = 4537;
/// Classes are numbered from here. No descriptor stores these numbers.
const FIRST_CLASS_OID: Oid = 11_000;

impl IndexKind {
    pub fn is_ordered(&self) -> bool {
        *self == Self::Ordered
    }

    pub fn is_inverted(&self) -> bool {
        matches!(self, Self::Inverted(_))
    }

    /// Empty unless the index is inverted.
    pub fn term_classes(&self) -> &[TermClass] {
        match self {
            Self::Inverted(classes) => classes,
            Self::Ordered | Self::Empty | Self::Vector(_) => &[],
        }
    }
}

impl IndexDescriptor {
    pub fn is_ordered(&self) -> bool {
        self.kind.is_ordered()
    }
}

/// `pg_am.oid`; zero for an unknown method.
pub fn method_oid(method: &str) -> Oid {
    match method {
        "btree" => 403,
        "hash" => 405,
        "gist" => 783,
        "gin" => 2742,
        "brin" => 3580,
        "spgist" => 4000,
        // An extension has no fixed OIDs.
        "bloom" => 8990,
        "hnsw" => 8991,
        "ivfflat" => 8992,
        _ => 0,
    }
}

/// The extension that provides an access method.
pub fn extension_of_method(method: &str) -> Option<&'static str> {
    match method {
        "bloom" => Some("bloom"),
        "hnsw" | "ivfflat" => Some("vector"),
        _ => None,
    }
}

/// The class of key number `at`; `None` for btree.
pub fn class_of_key(
    table: &TableDescriptor,
    index: &IndexDescriptor,
    at: usize,
) -> Option<&'static OperatorClass> {
    if index.method == "btree" {
        return None;
    }
    find_class(index, at, &table.index_keys(index).get(at)?.1.ty, |_| true).ok()
}

/// The extensions whose classes the index uses.
pub fn extensions_of_index(table: &TableDescriptor, index: &IndexDescriptor) -> Vec<&'static str> {
    (0..index.columns.len()).filter_map(|at| class_of_key(table, index, at)?.extension).collect()
}

/// The classes of all methods but btree.
pub fn operator_classes() -> &'static [OperatorClass] {
    static CLASSES: LazyLock<Vec<OperatorClass>> = LazyLock::new(|| {
        let lines = include_str!("classes.txt").lines();
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        let classes = lines.flat_map(parse_classes).zip(FIRST_CLASS_OID..);
        classes.map(|(class, oid)| OperatorClass { oid, ..class }).collect()
    });
    &CLASSES
}

fn parse_classes(line: &'static str) -> Vec<OperatorClass> {
    let words: Vec<&'static str> = line.split_whitespace().collect();
    let [method, name, default, extension, terms, ref types @ ..] = words[..] else {
        panic!("a line of classes.txt has too few fields: {line}");
    };
    let terms = match terms {
        "scalar" => TermClass::Scalar,
        "array" => TermClass::Array,
        "jsonb" => TermClass::Jsonb,
        "paths" => TermClass::JsonbPaths,
        "lexemes" => TermClass::Lexemes,
        "trigrams" => TermClass::Trigrams,
        "hstore" => TermClass::Hstore,
        "interval" => TermClass::Interval,
        other => Metric::of_operator(other).map_or(TermClass::Opaque, TermClass::Distance),
    };
    let input = |ty: &str| match ty {
        "array" => ANYARRAY,
        "enum" => ANYENUM,
        "range" => ANYRANGE,
        "multirange" => ANYMULTIRANGE,
        "char" => SqlType::Char.oid(),
        _ => SqlType::from_name(ty).expect("classes.txt names built-in types").oid(),
    };
    let class = |ty: &&str| OperatorClass {
        oid: 0,
        method,
        name: name.replace('*', ty),
        input: input(ty),
        is_default: default == "default",
        extension: Some(extension).filter(|name| *name != "-"),
        terms,
    };
    types.iter().map(class).collect()
}

impl OperatorClass {
    fn accepts(&self, ty: &SqlType) -> bool {
        let general = match ty {
            SqlType::Array(_) => ANYARRAY,
            SqlType::Range(_) => ANYRANGE,
            SqlType::Multirange(_) => ANYMULTIRANGE,
            SqlType::Earth => SqlType::Cube.oid(),
            SqlType::Varchar | SqlType::Citext => SqlType::Text.oid(),
            SqlType::Cidr => SqlType::Inet.oid(),
            _ if ty.is_enum() => ANYENUM,
            _ if ty.is_record() => SqlType::Record.oid(),
            _ if ty.is_reg() => SqlType::Oid.oid(),
            _ => ty.oid(),
        };
        self.input == general || self.input == ty.oid()
    }
}

pub(crate) fn find_class(
    index: &IndexDescriptor,
    at: usize,
    ty: &SqlType,
    is_installed: impl Fn(&OperatorClass) -> bool,
) -> Result<&'static OperatorClass> {
    let method = &index.method;
    let mut classes =
        operator_classes().iter().filter(|class| class.method == method && is_installed(class));
    let Some((_, name)) = index.operator_classes.iter().find(|(own, _)| *own == at) else {
        let defaults = classes.filter(|class| class.is_default && class.accepts(ty));
        return defaults.min_by_key(|class| class.input != ty.oid()).ok_or_else(|| {
            let message = format!("data type {ty} has no default operator class for access method \"{method}\"");
            SqlError::new(sqlstate::UNDEFINED_OBJECT, message).with_hint(
                "You must specify an operator class for the index or define a default operator class for the data type.",
            )
        });
    };
    match classes.find(|class| class.name == *name) {
        Some(class) if class.accepts(ty) => Ok(class),
        Some(_) => {
            let message = format!("operator class \"{name}\" does not accept data type {ty}");
            Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message))
        }
        None => {
            let message =
                format!("operator class \"{name}\" does not exist for access method \"{method}\"");
            Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message))
        }
    }
}
