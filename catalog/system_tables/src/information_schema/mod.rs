//! information_schema: the standard's views.

mod data_types;
mod dependencies;
mod routines;
mod usage;

use crate::VirtualContext;
use crate::collations::with_collation;
use crate::constraints::{constrained, temporal_key};
use crate::row::{Row, Rows, database, yes_no};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::definitions::{Context, Definition};
use catalog::view_shape::Writes;
use catalog::{
    BoundSql, Catalog, ColumnDescriptor, ColumnId, ConstraintDescriptor, ConstraintKind, Oid,
    Securable, SequenceDescriptor, SystemSchema, TableDescriptor, TemporalKey, VirtualTable,
    deparse,
};
use datum::{ColumnType, Datum, PgVersion, SqlType};
use std::sync::Arc;
use syntax::schema::{ForeignKeyMatch, TEMPORARY_SCHEMA_NAME, TriggerEvent, TriggerTiming};

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "tables" => tables,
        "columns" => columns,
        "domains" => domains,

        "schemata" => schemata,
        "table_constraints" => table_constraints,
        "key_column_usage" => key_column_usage,
        "referential_constraints" => referential_constraints,
        "constraint_column_usage" => constraint_column_usage,
        "constraint_table_usage" => constraint_table_usage,
        "check_constraints" => check_constraints,
        "views" => views,
        "view_table_usage" => view_table_usage,
        "sequences" => sequences,
        "information_schema_catalog_name" => catalog_name,
        "character_sets" => character_sets,
        _ => {
            return data_types::rows_of(name)
                .or_else(|| usage::rows_of(name))
                .or_else(|| dependencies::rows_of(name))
                .or_else(|| routines::rows_of(name));
        }
    })
}

fn schema(catalog: &Catalog, oid: Oid) -> &str {
    catalog.schema_name(oid).unwrap_or_default()
}

fn tables(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let row = |schema: &str, name: &str, is_view: bool, insertable: bool| {
        let kind = match is_view {
            _ if schema == TEMPORARY_SCHEMA_NAME => "LOCAL TEMPORARY",
            true => "VIEW",
            false => "BASE TABLE",
        };
        Row::new(table)
            .put("table_catalog", &database)
            .put("table_schema", schema)
            .put("table_name", name)
            .put("table_type", kind)
            .put("is_insertable_into", yes_no(insertable))
            .put("is_typed", "NO")
    };
    let system = context.system_relations().map(|t| row(t.schema.name(), t.name, t.is_view, false));
    let stored = context.tables(catalog).filter(|t| t.materialized.is_none()).map(|t| {
        let own = row(schema(catalog, t.schema), &t.name, false, true);
        match t.of_type.as_ref().and_then(|of| catalog.defined_type(of.0.oid())) {
            Some(ty) => own
                .put("is_typed", "YES")
                .put("user_defined_type_catalog", &database)
                .put("user_defined_type_schema", schema(catalog, ty.schema))
                .put("user_defined_type_name", &ty.name),
            None => own,
        }
    });
    let views = context.views(catalog).map(|v| {
        row(
            schema(catalog, v.schema),
            &v.name,
            true,
            writes(v.oid, catalog, context).is_insertable(),
        )
    });
    system.chain(stored).chain(views).map(Row::done).collect()
}

fn writes(view: Oid, catalog: &Catalog, context: &VirtualContext) -> Writes {
    context
        .view_inspector
        .map(|inspect| Writes::of(view, false, catalog, inspect))
        .unwrap_or_default()
}

/// One column of one relation, as `columns` shows it.
struct Column<'a> {
    schema: &'a str,
    relation: &'a str,
    name: &'a str,
    position: i32,
    ty: &'a ColumnType,
    updatable: bool,
    /// Of a table's column.
    stored: Option<&'a ColumnDescriptor>,
    collation: Option<Oid>,
}

fn columns(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let is_accessible = |relation, id| is_accessible(catalog, context, relation, id);
    let mut rows = Vec::new();
    for system in context.system_relations() {
        for (at, c) in system.columns.iter().enumerate() {
            let column = Column {
                schema: system.schema.name(),
                relation: system.name,
                name: c.name,
                position: at as i32 + 1,
                ty: &ColumnType::plain(c.ty.clone()),
                updatable: false,
                stored: None,
                collation: None,
            };
            rows.push(column_row(table, catalog, context, &database, &column));
        }
    }
    for stored in context.tables(catalog).filter(|t| t.materialized.is_none()) {
        for c in stored.columns.iter().filter(|c| is_accessible(stored.oid, c.id)) {
            let column = Column {
                schema: schema(catalog, stored.schema),
                relation: &stored.name,
                name: &c.name,
                position: i32::from(c.id.0),
                ty: &c.ty,
                updatable: true,
                stored: Some(c),
                collation: c.collation,
            };
            rows.push(column_row(table, catalog, context, &database, &column));
        }
    }
    for view in context.views(catalog) {
        let (columns, writes) =
            (view.columns.iter().enumerate(), writes(view.oid, catalog, context));
        for (at, c) in columns.filter(|(at, _)| is_accessible(view.oid, ColumnId(*at as u16 + 1))) {
            let column = Column {
                schema: schema(catalog, view.schema),
                relation: &view.name,
                name: &c.name,
                position: at as i32 + 1,
                ty: &c.ty,
                updatable: writes.is_updatable(Some(at as i16 + 1)),
                stored: None,
                collation: c.collation,
            };
            rows.push(column_row(table, catalog, context, &database, &column));
        }
    }
    rows
}

fn is_accessible(catalog: &Catalog, context: &VirtualContext, relation: Oid, id: ColumnId) -> bool {
    let column = Securable::Column(relation, id);
    context.rights.owns(column, catalog) || !context.rights.privileges(column, catalog).is_empty()
}

fn column_row(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
    database: &str,
    column: &Column<'_>,
) -> Vec<Datum> {
    let (ty, stored) = (column.ty, column.stored);
    let text = |sql: &BoundSql| context.names().default(catalog, sql, ty);
    let domain = ty.own_domain().and_then(|own| catalog.defined_type(own.oid));
    let is_not_null = stored.is_some_and(|c| c.not_null)
        || domain.and_then(|own| own.domain()).is_some_and(|own| own.not_null);
    let of_table = catalog
        .schema_oid(context.database, column.schema)
        .and_then(|own| catalog.relation(own, column.relation));
    let of_view = of_table
        .as_ref()
        .and_then(|own| catalog.view(own.oid())?.default_at(column.position as usize - 1));
    let of_table = of_table.and_then(|own| catalog.table(own.oid())).map(|own| &**own);
    let identity = stored.and_then(|c| c.identity);
    let sequence = identity.and_then(|i| catalog.sequence(i.sequence));
    let of = |f: fn(&SequenceDescriptor) -> i64| sequence.map(|s| f(s).to_string());
    let row = described(table, catalog, context, ty.own_domain().map_or(ty, |own| &own.base))
        .put("domain_catalog", domain.map(|_| database))
        .put("domain_schema", domain.map(|own| schema(catalog, own.schema)))
        .put("domain_name", domain.map(|own| &own.name))
        .put("table_catalog", database)
        .put("table_schema", column.schema)
        .put("table_name", column.relation)
        .put("column_name", column.name)
        .put("ordinal_position", column.position)
        .put("column_default", stored.and_then(|c| c.default.as_ref()).or(of_view).map(text))
        .put("is_nullable", yes_no(!is_not_null));
    with_collation(row, catalog, database, column.collation)
        .put("dtd_identifier", column.position.to_string())
        .put("is_self_referencing", "NO")
        .put("is_identity", yes_no(identity.is_some()))
        .put(
            "identity_generation",
            identity.map(|i| if i.always { "ALWAYS" } else { "BY DEFAULT" }),
        )
        .put("identity_start", of(|s| s.start))
        .put("identity_increment", of(|s| s.increment))
        .put("identity_maximum", of(|s| s.max))
        .put("identity_minimum", of(|s| s.min))
        .put("identity_cycle", yes_no(sequence.is_some_and(|s| s.cycle)))
        .put(
            "is_generated",
            if stored.is_some_and(|c| c.generated.is_some()) { "ALWAYS" } else { "NEVER" },
        )
        .put(
            "generation_expression",
            stored
                .and_then(|c| c.generated.as_ref())
                .map(|g| context.names().over_row(catalog, of_table, &g.sql, false)),
        )
        .put("is_updatable", yes_no(column.updatable))
        .done()
}

/// A row with the columns that describe a type.
fn described<'a>(
    table: &'a VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
    ty: &ColumnType,
) -> Row<'a> {
    let name = TypeName::of(ty, catalog, context);
    measured(table, ty)
        .put("data_type", name.data_type)
        .put("udt_catalog", database(catalog, context))
        .put("udt_schema", name.schema)
        .put("udt_name", name.name)
}

/// A row with the lengths and precisions of a type.
fn measured<'a>(table: &'a VirtualTable, ty: &ColumnType) -> Row<'a> {
    Row::new(table)
        .put("character_maximum_length", ty.maximum_length())
        .put("character_octet_length", ty.octet_length())
        .put("numeric_precision", ty.numeric_precision())
        .put("numeric_precision_radix", ty.numeric_radix())
        .put("numeric_scale", ty.numeric_scale())
        .put("datetime_precision", ty.datetime_precision())
        .put("interval_type", interval_type(ty))
}

/// A type's name in the standard's words, and its schema and name in `pg_type`.
struct TypeName<'a> {
    data_type: String,
    schema: &'a str,
    name: String,
}

impl<'a> TypeName<'a> {
    fn of(ty: &ColumnType, catalog: &'a Catalog, context: &VirtualContext) -> Self {
        let element = ty.element().filter(|_| ty.ty.is_array() && ty.own_domain().is_none());
        let place = catalog.type_place(context.database, element.as_ref().unwrap_or(ty).oid());
        let (data_type, prefix) = match (&element, place) {
            (Some(_), _) => ("ARRAY".to_owned(), "_"),
            (None, Some(_)) => ("USER-DEFINED".to_owned(), ""),
            (None, None) => (ty.ty.name(), ""),
        };
        match place {
            Some(place) => {
                let name = format!("{prefix}{}", place.name);
                Self { data_type, schema: schema(catalog, place.schema), name }
            }
            None => Self {
                data_type,
                schema: SystemSchema::PgCatalog.name(),
                name: ty.ty.catalog_name(),
            },
        }
    }
}

fn domains(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.defined_types(catalog).filter_map(|ty| {
        let domain = ty.domain()?;
        let default =
            domain.default.as_ref().map(|sql| context.names().default(catalog, sql, &domain.base));
        let row = described(table, catalog, context, &domain.base)
            .put("domain_catalog", database(catalog, context))
            .put("domain_schema", schema(catalog, ty.schema))
            .put("domain_name", &ty.name);
        let row = with_collation(row, catalog, &database(catalog, context), domain.collation);
        Some(row.put("domain_default", default).put("dtd_identifier", "1").done())
    });
    rows.collect()
}

/// The fields of an interval, such as `DAY TO SECOND(2)`.
fn interval_type(ty: &ColumnType) -> Option<String> {
    let name = (ty.ty == SqlType::Interval).then(|| ty.name())?;
    name.strip_prefix("interval ").map(str::to_uppercase)
}

fn schemata(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let system = SystemSchema::listed().map(|s| (s.name(), BOOTSTRAP_ROLE));
    let is_accessible =
        |oid| !context.rights.privileges(Securable::Schema(oid), catalog).is_empty();
    let stored = catalog
        .schemas_of(context.database)
        .filter(|s| is_accessible(s.oid))
        .map(|s| (s.name.as_str(), s.owner));
    let row = |(name, owner): (&str, Oid)| {
        Row::new(table)
            .put("catalog_name", &database)
            .put("schema_name", name)
            .put("schema_owner", catalog.role_name(owner))
            .done()
    };
    system.chain(stored).map(row).collect()
}

/// A database's constraints with their tables.
fn constraints<'a>(
    catalog: &'a Catalog,
    context: &VirtualContext,
) -> impl Iterator<Item = (&'a Arc<TableDescriptor>, &'a ConstraintDescriptor)> {
    let tables = context.tables(catalog);
    tables.flat_map(|t| t.constraints.iter().map(move |c| (t, c)))
}

/// The standard sees NOT NULL as a check; PostgreSQL 15 names it by numbers.
fn not_null_name(
    table: &TableDescriptor,
    column: &ColumnDescriptor,
    context: &VirtualContext,
) -> String {
    let name = match context.types.version {
        PgVersion::V15 => None,
        PgVersion::V18 => table.not_null_name(column),
    };
    name.unwrap_or_else(|| format!("{}_{}_{}_not_null", table.schema, table.oid, column.id.0))
}

/// PostgreSQL 15 adds a pair of parentheses.
fn check_clause(condition: String, context: &VirtualContext) -> String {
    match context.types.version {
        PgVersion::V15 => format!("({condition})"),
        PgVersion::V18 => condition,
    }
}

fn table_constraints(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let row = |of: &TableDescriptor, name: &str, word: &str| {
        Row::new(table)
            .put("constraint_catalog", &database)
            .put("constraint_schema", schema(catalog, of.schema))
            .put("constraint_name", name)
            .put("table_catalog", &database)
            .put("table_schema", schema(catalog, of.schema))
            .put("table_name", &of.name)
            .put("constraint_type", word)
    };
    let mut rows = Vec::new();
    for (of, c) in constraints(catalog, context) {
        let (word, distinct) = match &c.kind {
            ConstraintKind::PrimaryKey { .. } => ("PRIMARY KEY", None),
            ConstraintKind::Unique { index } => {
                let not_distinct = of.index(*index).is_some_and(|i| i.nulls_not_distinct);
                ("UNIQUE", Some(yes_no(!not_distinct)))
            }
            ConstraintKind::Check(_) => ("CHECK", None),
            ConstraintKind::ForeignKey(_) => ("FOREIGN KEY", None),
            ConstraintKind::Exclusion { .. } => match temporal_key(of, c) {
                Some(TemporalKey::Primary) => ("PRIMARY KEY", None),
                Some(TemporalKey::Unique) => ("UNIQUE", Some(yes_no(true))),
                None => continue,
            },
        };
        let row = row(of, &c.name, word)
            .put("is_deferrable", yes_no(c.deferrable))
            .put("initially_deferred", yes_no(c.initially_deferred))
            .put("enforced", yes_no(c.kind.is_enforced()))
            .put("nulls_distinct", distinct);
        rows.push(row.done());
    }
    for of in context.tables(catalog) {
        for column in of.columns.iter().filter(|c| c.not_null) {
            let row = row(of, &not_null_name(of, column, context), "CHECK")
                .put("is_deferrable", "NO")
                .put("initially_deferred", "NO")
                .put("enforced", "YES");
            rows.push(row.done());
        }
    }
    rows
}

fn check_constraints(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let row = |of_schema: Oid, name: &str, clause: String| {
        Row::new(table)
            .put("constraint_catalog", &database)
            .put("constraint_schema", schema(catalog, of_schema))
            .put("constraint_name", name)
            .put("check_clause", clause)
            .done()
    };
    let mut rows = Vec::new();
    for of in context.tables(catalog) {
        for (constraint, check) in of.checks() {
            rows.push(row(
                of.schema,
                &constraint.name,
                check_clause(
                    context.names().over_row(catalog, Some(of), &check.sql, false),
                    context,
                ),
            ));
        }
        for column in of.columns.iter().filter(|c| c.not_null) {
            let clause = format!("{} IS NOT NULL", column.name);
            rows.push(row(of.schema, &not_null_name(of, column, context), clause));
        }
    }
    for ty in context.defined_types(catalog) {
        let Some(domain) = ty.domain().filter(|_| context.rights.inherits(ty.owner)) else {
            continue;
        };
        for check in &domain.checks {
            let definition = Definition { sql: &check.sql, context: Context::Value(&domain.base) };
            let clause = check_clause(context.names().print(catalog, definition, false), context);
            rows.push(row(ty.schema, &check.name, clause));
        }
    }
    rows
}

fn key_column_usage(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    for (of, constraint) in constraints(catalog, context) {
        let key = match &constraint.kind {
            ConstraintKind::Exclusion { .. } if temporal_key(of, constraint).is_some() => None,
            ConstraintKind::Check(_) | ConstraintKind::Exclusion { .. } => continue,
            ConstraintKind::ForeignKey(key) => Some(key),
            ConstraintKind::PrimaryKey { .. } | ConstraintKind::Unique { .. } => None,
        };
        for (at, id) in constrained(of, constraint).into_iter().enumerate() {
            let position = key.and_then(|key| {
                let (_, index) = catalog.index(key.referenced_index)?;
                let theirs = key.referenced_columns.get(at)?;
                index.columns.iter().position(|c| c.column == *theirs)
            });
            let row = Row::new(table)
                .put("constraint_catalog", &database)
                .put("constraint_schema", schema(catalog, of.schema))
                .put("constraint_name", &constraint.name)
                .put("table_catalog", &database)
                .put("table_schema", schema(catalog, of.schema))
                .put("table_name", &of.name)
                .put("column_name", of.column(id).map(|c| c.name.as_str()))
                .put("ordinal_position", at as i32 + 1)
                .put("position_in_unique_constraint", position.map(|p| p as i32 + 1));
            rows.push(row.done());
        }
    }
    rows
}

fn referential_constraints(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    for of in context.tables(catalog) {
        for (constraint, key) in of.foreign_keys() {
            let referenced = catalog.table(key.referenced_table);
            let unique = referenced.and_then(|t| t.constraint_of_index(key.referenced_index));
            let matches = match key.match_type {
                ForeignKeyMatch::Simple => "NONE",
                ForeignKeyMatch::Full => "FULL",
            };
            let row = Row::new(table)
                .put("constraint_catalog", &database)
                .put("constraint_schema", schema(catalog, of.schema))
                .put("constraint_name", &constraint.name)
                .put("unique_constraint_catalog", unique.map(|_| database.as_str()))
                .put(
                    "unique_constraint_schema",
                    referenced.filter(|_| unique.is_some()).map(|t| schema(catalog, t.schema)),
                )
                .put("unique_constraint_name", unique.map(|c| c.name.as_str()))
                .put("match_option", matches)
                .put("update_rule", key.on_update.sql())
                .put("delete_rule", key.on_delete.sql());
            rows.push(row.done());
        }
    }
    rows
}

/// The table and columns that a constraint uses: of a foreign key, the referenced ones.
fn used<'a>(
    catalog: &'a Catalog,
    of: &'a Arc<TableDescriptor>,
    constraint: &ConstraintDescriptor,
) -> Option<(&'a Arc<TableDescriptor>, Vec<ColumnId>)> {
    match &constraint.kind {
        ConstraintKind::ForeignKey(key) => {
            Some((catalog.table(key.referenced_table)?, key.referenced_columns.clone()))
        }
        ConstraintKind::PrimaryKey { .. }
        | ConstraintKind::Unique { .. }
        | ConstraintKind::Check(_) => Some((of, constrained(of, constraint))),
        ConstraintKind::Exclusion { .. } => {
            temporal_key(of, constraint).map(|_| (of, constrained(of, constraint)))
        }
    }
}

fn constraint_column_usage(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    for (of, constraint) in constraints(catalog, context) {
        let Some((used_table, columns)) = used(catalog, of, constraint) else { continue };
        for column in columns.into_iter().filter_map(|id| used_table.column(id)) {
            let row = Row::new(table)
                .put("table_catalog", &database)
                .put("table_schema", schema(catalog, used_table.schema))
                .put("table_name", &used_table.name)
                .put("column_name", &column.name)
                .put("constraint_catalog", &database)
                .put("constraint_schema", schema(catalog, of.schema))
                .put("constraint_name", &constraint.name);
            rows.push(row.done());
        }
    }
    rows
}

fn constraint_table_usage(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    for (of, constraint) in constraints(catalog, context) {
        if matches!(constraint.kind, ConstraintKind::Check(_)) {
            continue;
        }
        let Some((used_table, _)) = used(catalog, of, constraint) else { continue };
        let row = Row::new(table)
            .put("table_catalog", &database)
            .put("table_schema", schema(catalog, used_table.schema))
            .put("table_name", &used_table.name)
            .put("constraint_catalog", &database)
            .put("constraint_schema", schema(catalog, of.schema))
            .put("constraint_name", &constraint.name);
        rows.push(row.done());
    }
    rows
}

fn views(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let rows = context.views(catalog).map(|v| {
        let writes = writes(v.oid, catalog, context);
        let is_owner = context.rights.owns(Securable::Relation(v.oid), catalog);
        let diverts = |event| {
            let mut triggers =
                v.triggers.iter().filter(|own| own.timing == TriggerTiming::InsteadOf);
            yes_no(triggers.any(|own| own.events.contains(&event)))
        };
        Row::new(table)
            .put("table_catalog", &database)
            .put("table_schema", schema(catalog, v.schema))
            .put("table_name", &v.name)
            .put(
                "view_definition",
                deparse::view_definition(catalog, context.names(), v.oid, false)
                    .filter(|_| is_owner),
            )
            .put(
                "check_option",
                v.options.check_option.map_or("none", |own| own.name()).to_uppercase(),
            )
            .put("is_updatable", yes_no(writes.is_updatable(None)))
            .put("is_insertable_into", yes_no(writes.is_insertable()))
            .put("is_trigger_updatable", diverts(TriggerEvent::Update))
            .put("is_trigger_deletable", diverts(TriggerEvent::Delete))
            .put("is_trigger_insertable_into", diverts(TriggerEvent::Insert))
            .done()
    });
    rows.collect()
}

fn view_table_usage(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    for view in context.views(catalog) {
        for dependency in &view.dependencies {
            let Some(used) = catalog.relation_by_oid(dependency.relation) else { continue };
            let row = Row::new(table)
                .put("view_catalog", &database)
                .put("view_schema", schema(catalog, view.schema))
                .put("view_name", &view.name)
                .put("table_catalog", &database)
                .put("table_schema", schema(catalog, used.schema()))
                .put("table_name", used.name());
            rows.push(row.done());
        }
    }
    rows
}

fn sequences(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    // An identity column's sequence is not listed: it is part of the column.
    let is_identity = |s: &SequenceDescriptor| {
        let owner = s.owned_by.and_then(|(t, c)| catalog.table(t)?.column(c)?.identity);
        owner.is_some_and(|i| i.sequence == s.oid)
    };
    let rows = context.sequences_in(catalog).filter(|s| !is_identity(s)).map(|s| {
        let ty = ColumnType::plain(s.ty());
        Row::new(table)
            .put("sequence_catalog", &database)
            .put("sequence_schema", schema(catalog, s.schema))
            .put("sequence_name", &s.name)
            .put("data_type", ty.ty.name())
            .put("numeric_precision", ty.numeric_precision())
            .put("numeric_precision_radix", 2i32)
            .put("numeric_scale", 0i32)
            .put("start_value", s.start.to_string())
            .put("minimum_value", s.min.to_string())
            .put("maximum_value", s.max.to_string())
            .put("increment", s.increment.to_string())
            .put("cycle_option", yes_no(s.cycle))
            .done()
    });
    rows.collect()
}

fn catalog_name(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    vec![Row::new(table).put("catalog_name", database(catalog, context)).done()]
}

fn character_sets(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = Row::new(table)
        .put("character_set_name", "UTF8")
        .put("character_repertoire", "UCS")
        .put("form_of_use", "UTF8")
        .put("default_collate_catalog", database(catalog, context));
    vec![row.done()]
}
