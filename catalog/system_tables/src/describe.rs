//! `pg_describe_object` and `pg_identify_object`: the object that a row of a system catalog stands for, in words.

use crate::{families, policies};
use catalog::builtin::{class, types};
use catalog::deparse::Names;
use catalog::derived_oids::{default_oid, holders_of_derived, view_of_rule};
use catalog::index_method::operator_classes;
use catalog::routine::RoutineKind;
use catalog::{Catalog, ColumnId, Oid, Relation, Result, statistics};
use datum::defined::ARRAY_OID_OFFSET;
use datum::keywords::quote_identifier;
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
    let within = |part: String, of| Some(format!("{part} {}", relation(of)?));
    Ok(match class {
        class::RELATION if column == 0 => relation(oid),
        class::RELATION => column_name(catalog, oid, column)
            .and_then(|name| within(format!("column {name} of"), oid)),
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
        class::TS_CONFIG | class::TS_DICT => catalog.search_object(oid).and_then(|own| {
            Some(format!("{} {}", own.kind.class().word(), names.search_object(catalog, oid)?))
        }),
        class::COLLATION => catalog.collation(oid).map(|own| format!("collation {}", own.name)),
        class::STATISTICS => statistics::statistics_object(catalog, oid)
            .map(|(_, own)| format!("statistics object {}", own.name)),
        class::OPCLASS => operator_classes()
            .iter()
            .find(|own| own.oid == oid)
            .map(|own| format!("operator class {} for access method {}", own.name, own.method)),
        class::EXTENSION => catalog.extension(oid).map(|own| format!("extension {}", own.name)),
        class::EVENT_TRIGGER => event_trigger_name(catalog, names.database, oid)
            .map(|own| format!("event trigger {own}")),
        other => {
            let what = format_args!("pg_describe_object() for the catalog with OID {other}");
            return Err(SqlError::unsupported(what));
        }
    })
}

fn event_trigger_name(catalog: &Catalog, database: Oid, oid: Oid) -> Option<&str> {
    Some(&catalog.event_triggers_of(database).iter().find(|own| own.oid == oid)?.name)
}

/// The table and the column that `oid` is the default of.
fn default_column(catalog: &Catalog, oid: Oid) -> Option<(Oid, &str)> {
    holders_of_derived(oid, catalog).filter_map(|own| catalog.table(own)).find_map(|table| {
        let column = table.columns.iter().find(|own| default_oid(table.oid, own.id) == oid)?;
        Some((table.oid, &*column.name))
    })
}

/// An argument's type in the identity of a routine. The names that SQL's own syntax has for types need no schema.
fn argument_type(catalog: &Catalog, names: Names<'_>, oid: Oid) -> String {
    let name = names.format_type(catalog, oid, None);
    let element = name.trim_end_matches("[]");
    let is_plain = types::by_name(element).is_some_and(|own| own.oid < 8900)
        && !matches!(element, "numeric" | "interval" | "bit" | "json");
    if is_plain { format!("pg_catalog.{name}") } else { name }
}

fn column_name(catalog: &Catalog, relation: Oid, column: i32) -> Option<String> {
    match catalog.relation_by_oid(relation)? {
        Relation::Table(table) => {
            Some(table.column(ColumnId(column.try_into().ok()?))?.name.clone())
        }
        Relation::View(view) => {
            Some(view.columns.get(usize::try_from(column).ok()?.checked_sub(1)?)?.name.clone())
        }
        Relation::Sequence(_) | Relation::Index(..) | Relation::Virtual(_) => None,
    }
}

/// pg_identify_object(class, oid, column): the kind, the schema, the name and the identity of an object. It has a name only
/// if that and the schema identify it. An object that does not exist has only its kind.
///
/// # Errors
/// 0A000 for the classes that are not identified.
pub fn identify_object(
    catalog: &Catalog,
    database: Oid,
    class: Oid,
    oid: Oid,
    column: i32,
) -> Result<[Option<String>; 4]> {
    let names = Names::qualifying(database);
    let quoted = |name: &str| quote_identifier(name).into_owned();
    let schema = |oid: Oid| catalog.schema_name(oid).map(quoted);
    let placed = |(place, name): (Oid, &str)| {
        [
            schema(place),
            Some(quoted(name)),
            schema(place).map(|own| format!("{own}.{}", quoted(name))),
        ]
    };
    let global = |name: &str| [None, Some(quoted(name)), Some(quoted(name))];
    let relation = |oid| catalog.relation_by_oid(oid).map(|own| placed((own.schema(), own.name())));
    let part = |name: &str, of: Oid| {
        let [schema, _, whole] = relation(of)?;
        Some([schema, None, Some(format!("{} on {}", quoted(name), whole?))])
    };
    let relation_kind = catalog.relation_by_oid(oid).map_or("relation", |own| own.kind());
    let column_kind = format!("{relation_kind} column");
    let (kind, found) = match class {
        class::RELATION if column == 0 => (relation_kind, relation(oid)),
        class::RELATION => {
            let found = relation(oid).zip(column_name(catalog, oid, column));
            let of_column = |([schema, name, whole], own): ([Option<String>; 3], String)| {
                [schema, name, whole.map(|whole| format!("{whole}.{}", quoted(&own)))]
            };
            (&*column_kind, found.map(of_column))
        }
        class::CONSTRAINT if let Some((table, own)) = catalog.constraint(oid) => {
            ("table constraint", part(&own.name, table.oid))
        }
        class::TRIGGER => {
            ("trigger", catalog.trigger(oid).and_then(|(on, own)| part(&own.name, on)))
        }
        class::POLICY => {
            let found = policies::all(catalog, database).find(|(_, own)| own.oid == oid);
            ("policy", found.and_then(|(on, own)| part(&own.name, on.oid)))
        }
        class::TYPE if let Some(own) = catalog.type_place(database, oid) => {
            ("type", Some(placed((own.schema, own.name))))
        }
        class::TYPE
            if let Some(element) = oid
                .checked_sub(ARRAY_OID_OFFSET)
                .and_then(|own| catalog.type_place(database, own)) =>
        {
            let [schema, _, whole] = placed((element.schema, element.name));
            (
                "type",
                Some([
                    schema,
                    Some(quoted(&format!("_{}", element.name))),
                    whole.map(|own| own + "[]"),
                ]),
            )
        }
        class::PROC | class::OPERATOR | class::CAST if let Some(own) = catalog.routine(oid) => {
            let argument = |oid: Oid| argument_type(catalog, names, oid);
            let arguments = Vec::from_iter(own.input_oids().into_iter().map(argument)).join(",");
            let [schema, _, name] = placed((own.schema, &own.name));
            let (kind, name) = match own.kind {
                RoutineKind::Procedure => ("procedure", name),
                RoutineKind::Aggregate(_) => ("aggregate", name),
                RoutineKind::Function => ("function", name),
                RoutineKind::Operator(_) => {
                    ("operator", schema.as_ref().map(|schema| format!("{schema}.{}", own.name)))
                }
                RoutineKind::Cast(_) => {
                    let identity = format!("({arguments} AS {})", argument(own.returns.oid()));
                    return Ok([Some("cast".to_owned()), None, None, Some(identity)]);
                }
            };
            (kind, Some([schema, None, name.map(|name| format!("{name}({arguments})"))]))
        }
        class::CONSTRAINT if let Some((domain, own)) = catalog.domain_check(oid) => {
            let [schema, _, whole] = placed((domain.schema, &domain.name));
            let identity = whole.map(|whole| format!("{} on {whole}", quoted(&own.name)));
            ("domain constraint", Some([schema, None, identity]))
        }
        class::ATTRDEF => {
            let found = default_column(catalog, oid).and_then(|(table, column)| {
                let [schema, _, whole] = relation(table)?;
                Some([schema, None, Some(format!("for {}.{}", whole?, quoted(column)))])
            });
            ("default value", found)
        }
        class::REWRITE => ("rule", part("_RETURN", view_of_rule(oid))),
        class::TS_CONFIG | class::TS_DICT if let Some(own) = catalog.search_object(oid) => {
            (own.kind.class().word(), Some(placed((own.schema, &own.name))))
        }
        class::COLLATION => {
            ("collation", catalog.collation(oid).map(|own| placed((own.schema, &own.name))))
        }
        class::STATISTICS => {
            let found = statistics::statistics_object(catalog, oid);
            ("statistics object", found.map(|(_, own)| placed((own.schema, &own.name))))
        }
        class::PUBLICATION => {
            let found = catalog.publications_of(database).iter().find(|own| own.oid == oid);
            ("publication", found.map(|own| global(&own.name)))
        }
        class::EVENT_TRIGGER => {
            ("event trigger", event_trigger_name(catalog, database, oid).map(global))
        }
        class::NAMESPACE => ("schema", catalog.schema_name(oid).map(global)),
        class::DATABASE => ("database", catalog.database(oid).map(|own| global(&own.name))),
        class::AUTHID => ("role", catalog.role(oid).map(|own| global(&own.name))),
        class::EXTENSION => ("extension", catalog.extension(oid).map(|own| global(&own.name))),
        other => {
            let what = format_args!(
                "pg_identify_object() for object {oid} of the catalog with OID {other}"
            );
            return Err(SqlError::unsupported(what));
        }
    };
    let [schema, name, identity] = found.unwrap_or_default();
    Ok([Some(kind.to_owned()), schema, name, identity])
}
