//! `pg_describe_object`: the object that a row of a system catalog stands for, in words.

use crate::{families, policies};
use catalog::builtin::class;
use catalog::deparse::Names;
use catalog::derived_oids::view_of_rule;
use catalog::index_method::operator_classes;
use catalog::{Catalog, ColumnId, Oid, Relation, Result, statistics};
use sql_error::SqlError;

/// pg_describe_object(class, oid, column); `None` if there is no such object.
///
/// # Errors
/// 0A000 for the classes that are not described.
pub fn describe_object(
    catalog: &Catalog,
    names: Names<'_>,
    class: Oid,
    oid: Oid,
    column: i32,
) -> Result<Option<String>> {
    let relation = |oid| {
        Some(format!("{} {}", catalog.relation_by_oid(oid)?.kind(), names.relation(catalog, oid)?))
    };
    let column_name = || match catalog.relation_by_oid(oid)? {
        Relation::Table(table) => {
            Some(table.column(ColumnId(column.try_into().ok()?))?.name.clone())
        }
        Relation::View(view) => {
            Some(view.columns.get(usize::try_from(column).ok()? - 1)?.name.clone())
        }
        Relation::Sequence(_) | Relation::Index(..) | Relation::Virtual(_) => None,
    };
    let within = |part: String, of| Some(format!("{part} {}", relation(of)?));
    Ok(match class {
        class::RELATION if column == 0 => relation(oid),
        class::RELATION => column_name().and_then(|name| within(format!("column {name} of"), oid)),
        class::CONSTRAINT => catalog.constraint(oid).and_then(|(table, constraint)| {
            within(format!("constraint {} on", constraint.name), table.oid)
        }),
        class::REWRITE => within("rule _RETURN on".to_owned(), view_of_rule(oid)),
        class::NAMESPACE => catalog.schema_name(oid).map(|name| format!("schema {name}")),
        class::DATABASE => catalog.database(oid).map(|found| format!("database {}", found.name)),
        class::AUTHID => catalog.role(oid).map(|role| format!("role {}", role.name)),
        class::TYPE => {
            catalog.column_type(oid).map(|ty| format!("type {}", names.type_name(catalog, &ty)))
        }
        class::PROC => names.regproc(catalog, oid, true).map(|name| format!("function {name}")),
        class::OPERATOR | class::CAST => catalog
            .routine(oid)
            .filter(|own| own.class() == class)
            .map(|own| own.description(catalog, names)),
        class::TRIGGER => catalog
            .trigger(oid)
            .and_then(|(on, own)| within(format!("trigger {} on", own.name), on)),
        class::POLICY => policies::all(catalog, names.database)
            .find(|(_, own)| own.oid == oid)
            .and_then(|(on, own)| within(format!("policy {} on", own.name), on.oid)),
        class::OPFAMILY => families::describe_family(catalog, names.database, oid),
        class::COLLATION => catalog.collation(oid).map(|own| format!("collation {}", own.name)),
        class::STATISTICS => statistics::statistics_object(catalog, oid)
            .map(|(_, own)| format!("statistics object {}", own.name)),
        class::OPCLASS => operator_classes()
            .iter()
            .find(|own| own.oid == oid)
            .map(|own| format!("operator class {} for access method {}", own.name, own.method)),
        class::EXTENSION => catalog.extension(oid).map(|own| format!("extension {}", own.name)),
        other => {
            let what = format_args!("pg_describe_object() for the catalog with OID {other}");
            return Err(SqlError::unsupported(what));
        }
    })
}
