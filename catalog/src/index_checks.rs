//! Checks an index against what its access method and operator classes support.

use crate::descriptor::index_method::{
    OperatorClass, TermClass, check_vector_options, extension_of_method, find_class, method_oid,
    vector,
};
use crate::{Catalog, IndexDescriptor, IndexKind, Result, TableDescriptor};
use datum::figure::FigureType;
use datum::{ColumnType, SqlType, memcmp};
use sql_error::{SqlError, sqlstate};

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
            return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, message));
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
    } else if all_are(TermClass::Opaque) && index.exclusion.is_empty() {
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

/// Refuses what PostgreSQL's method of that name cannot do, so that a dump loads there again.
fn check_abilities(index: &IndexDescriptor, has_extension: impl Fn(&str) -> bool) -> Result<()> {
    let method = index.method.as_str();
    let lacking = match method {
        "btree" => return Ok(()),
        _ if method_oid(method) == 0
            || extension_of_method(method).is_some_and(|name| !has_extension(name)) =>
        {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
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
    Err(SqlError::new(
        sqlstate::FEATURE_NOT_SUPPORTED,
        format!("access method \"{method}\" does not support {lacking}"),
    ))
}

fn check_exclusion(operator: &str, method: &str, terms: TermClass, ty: &SqlType) -> Result<()> {
    let is_range = matches!(ty, SqlType::Range(_) | SqlType::Multirange(_));
    let has_overlap = is_range || matches!(ty, SqlType::Array(_) | SqlType::Inet | SqlType::Cidr);
    let unsupported = || {
        SqlError::unsupported(format_args!(
            "operator {operator} on type {ty} in an exclusion constraint"
        ))
    };
    match (operator, terms) {
        ("=", TermClass::Scalar | TermClass::Interval | TermClass::Trigrams)
        | ("&&", TermClass::Interval) => Ok(()),
        ("<>", TermClass::Scalar) if method == "gist" => Ok(()),
        ("-|-", TermClass::Interval) if is_range => Ok(()),
        ("&&", _) if matches!(ty, SqlType::Figure(FigureType::Box | FigureType::Circle)) => Ok(()),
        (_, TermClass::Opaque) if ty.is_late() => Err(unsupported()),
        ("&&", _) if !has_overlap => Err(SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("operator does not exist: {ty} && {ty}"),
        )),
        ("&&" | "<>", _) => {
            let message = format!(
                "operator {operator}({ty},{ty}) is not a member of the index's operator family"
            );
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
        }
        _ => Err(unsupported()),
    }
}

pub fn check_indexable(ty: &ColumnType) -> Result<()> {
    let base = ty.ty.element_type().unwrap_or_else(|| ty.ty.clone());
    if !base.has_equality() || matches!(base, SqlType::Xid | SqlType::Aclitem) {
        let what = format!(
            "data type {} has no default operator class for access method \"btree\"",
            ty.ty.name()
        );
        let hint = "You must specify an operator class for the index or define a default operator \
                    class for the data type.";
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, what).with_hint(hint));
    }
    if !datum::memcmp::is_indexable(&ty.ty) {
        let what = format_args!("an index on a column of type {}", ty.ty.name());
        return Err(SqlError::unsupported(what));
    }
    Ok(())
}
