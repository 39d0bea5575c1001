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

mod vector;

pub use vector::Metric;
pub(crate) use vector::check_vector_options;

use crate::{Catalog, CatalogError, IndexDescriptor, Oid, Result, TableDescriptor};
use datum::{SqlType, memcmp};
use serde::{Deserialize, Serialize};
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

/// Checks the method, classes and exclusion operators of `index`, sets its kind, and removes the classes that are
/// defaults. Returns the text of a warning if no query can use the index.
///
/// # Errors
/// 42704 for an unknown method or class; 42804 and 42809 for a class that does not fit its type or operator; 0A000 for
/// what the method cannot do.
pub fn settle_index(
    catalog: &Catalog,
    table: &TableDescriptor,
    index: &mut IndexDescriptor,
) -> Result<Option<String>> {
    check_abilities(index, |name| catalog.extension_named(table.database, name).is_some())?;
    check_vector_options(index)?;
    let mut terms = vec![TermClass::Scalar; index.columns.len()];
    let types: Vec<SqlType> = table.index_keys(index).iter().map(|(_, ty)| ty.ty.clone()).collect();
    let is_installed = |class: &OperatorClass| {
        class.extension.is_none_or(|name| catalog.extension_named(table.database, name).is_some())
    };
    for (at, ty) in types.iter().enumerate() {
        if index.method != "btree" {
            let class = find_class(index, at, ty, is_installed)?;
            index.operator_classes.retain(|(own, _)| *own != at || !class.is_default);
            terms[at] = class.terms;
        }
        if terms[at] == TermClass::Scalar && !memcmp::is_indexable(ty) && index.method != "btree" {
            terms[at] = TermClass::Opaque;
        }
        if terms[at] == TermClass::Array && !memcmp::is_indexable(ty) {
            let element = ty.element_type().unwrap_or_else(|| ty.clone());
            let message = format!("could not identify a comparison function for type {element}");
            return Err(CatalogError::new("42883", message));
        }
        if let Some(operator) = index.exclusion.get(at) {
            check_exclusion(operator.sql(), &index.method, terms[at], ty)?;
        }
    }
    // GIN, BRIN and bloom serve a condition on any of their keys; an ordered index needs one on its first.
    let serves_each_key =
        terms.len() > 1 && matches!(index.method.as_str(), "gin" | "brin" | "bloom");
    let all_are = |class| terms.iter().all(|own| *own == class);
    index.kind = if let [TermClass::Distance(metric)] = terms[..] {
        vector::check_dimensions(table.index_keys(index)[0].1, &index.method)?;
        IndexKind::Vector(metric)
    } else if all_are(TermClass::Opaque) {
        IndexKind::Empty
    } else if all_are(TermClass::Scalar) && index.exclusion.is_empty() && !serves_each_key {
        IndexKind::Ordered
    } else {
        IndexKind::Inverted(terms)
    };
    let warning = || {
        format!(
            "index \"{}\" has no entries, so queries will scan table \"{}\"",
            index.name, table.name
        )
    };
    Ok((index.kind == IndexKind::Empty).then(warning))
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
        let lines = include_str!("index_method/classes.txt").lines();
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

fn find_class(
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
            CatalogError::new("42704", message).hint(
                "You must specify an operator class for the index or define a default operator class for the data type.",
            )
        });
    };
    match classes.find(|class| class.name == *name) {
        Some(class) if class.accepts(ty) => Ok(class),
        Some(_) => {
            let message = format!("operator class \"{name}\" does not accept data type {ty}");
            Err(CatalogError::new("42804", message))
        }
        None => {
            let message =
                format!("operator class \"{name}\" does not exist for access method \"{method}\"");
            Err(CatalogError::new("42704", message))
        }
    }
}

/// Refuses what PostgreSQL's method of that name cannot do, so that a dump loads there again.
fn check_abilities(index: &IndexDescriptor, has_extension: impl Fn(&str) -> bool) -> Result<()> {
    let method = index.method.as_str();
    let lacking = match method {
        "btree" => return Ok(()),
        _ if method_oid(method) == 0
            || extension_of_method(method).is_some_and(|name| !has_extension(name)) =>
        {
            return Err(CatalogError::new(
                "42704",
                format!("access method \"{method}\" does not exist"),
            ));
        }
        _ if index.unique => "unique indexes",
        "hash" | "gin" | "brin" | "bloom" | "hnsw" | "ivfflat" if !index.include.is_empty() => {
            "included columns"
        }
        "hash" | "spgist" | "hnsw" | "ivfflat" if index.columns.len() > 1 => "multicolumn indexes",
        "gin" | "brin" | "bloom" if !index.exclusion.is_empty() => "exclusion constraints",
        _ if index.columns.iter().any(|key| key.descending) => "ASC/DESC options",
        _ if index.columns.iter().any(|key| key.nulls_first) => "NULLS FIRST/LAST options",
        _ => return Ok(()),
    };
    Err(CatalogError::new(
        "0A000",
        format!("access method \"{method}\" does not support {lacking}"),
    ))
}

fn check_exclusion(operator: &str, method: &str, terms: TermClass, ty: &SqlType) -> Result<()> {
    let is_range = matches!(ty, SqlType::Range(_) | SqlType::Multirange(_));
    let has_overlap = is_range || matches!(ty, SqlType::Array(_) | SqlType::Inet | SqlType::Cidr);
    let unsupported = || {
        CatalogError::unsupported(format_args!(
            "operator {operator} on type {ty} in an exclusion constraint"
        ))
    };
    match (operator, terms) {
        ("=", TermClass::Scalar | TermClass::Interval | TermClass::Trigrams)
        | ("&&", TermClass::Interval) => Ok(()),
        ("<>", TermClass::Scalar) if method == "gist" => Ok(()),
        ("-|-", TermClass::Interval) if is_range => Ok(()),
        (_, TermClass::Opaque) if ty.is_late() => Err(unsupported()),
        ("&&", _) if !has_overlap => {
            Err(CatalogError::new("42883", format!("operator does not exist: {ty} && {ty}")))
        }
        ("&&" | "<>", _) => {
            let message = format!(
                "operator {operator}({ty},{ty}) is not a member of the index's operator family"
            );
            Err(CatalogError::new("42809", message))
        }
        _ => Err(unsupported()),
    }
}
