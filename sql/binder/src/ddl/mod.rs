//! The binder of schema statements, with a module for each kind of object. Schemas, sequences, DROP and COMMENT are here.
//!
//! It resolves names and types and makes a [`DdlPlan`], but changes no catalog. It has `query` bind the expressions and
//! queries within a statement, and `definitions` make their stored form.

mod aggregate;
mod alter;
mod collation;
mod database;
mod event_trigger;
mod extension;
mod grant;
mod index;
mod inheritance;
mod like;
mod operator;
mod partition;
mod policy;
mod publication;
mod reindex;
pub(crate) mod role;
mod routine;
mod signature;
mod statistics;
mod table;
mod text_search;
mod trigger;
mod types;
mod view;

use crate::planned::{ddl, skip};
use crate::query::scalar::collation::find_collation;
use crate::query::write::{target_column, target_table};
use crate::state::Binder;
use crate::types::{bind_type, find_row_type};
use alter::{alter_database, alter_object, alter_schema, alter_sequence, alter_table};
use catalog::temporary::{TEMPORARY_SCHEMA, is_temporary};
use catalog::{Oid, Relation};
use collation::collation_statement;
use database::create_database;
use datum::SqlType;
use extension::{extension_oid, extension_statement};
use index::create_index;
use partition::attach_index;
use plan::{CommentTarget, DdlPlan, Planned};
use policy::{existing_policy, policy_statement};
use publication::{publication_oid, publication_statement};
use role::{resolve_role, role_statement};
use routine::{existing_routine, routine_statement};
use schema_changes::{NewSequence, NewView, SequenceOptions};
use sql_error::SqlError;
use statistics::statistics_statement;
use syntax::Result;
use syntax::ast::{
    CommentOn, CreateSequenceStmt, Ident, ObjectName, RoleSpec, SequenceOption, Stmt, TableRef,
    TypeName,
};
use syntax::options::ObjectKind;
use table::{create_table, create_table_as, identity_options};
use trigger::{existing_trigger, trigger_statement};
use types::{defined_type, type_statement};
use view::{allow_check_option, bind_refresh, new_view};

pub(crate) fn ddl_statement(binder: &mut Binder<'_>, stmt: &Stmt) -> Result<Planned> {
    match stmt {
        Stmt::CreateDatabase { name, options, as_of } => {
            create_database(binder, name, options, as_of.clone())
        }
        Stmt::AlterDatabase { name, action } => alter_database(binder, name, action),
        Stmt::DropDatabase { name, if_exists, force } => {
            let name = name.name.clone();
            let (if_exists, force) = (*if_exists, *force);
            Ok(ddl(DdlPlan::DropDatabase { name, if_exists, force }, "DROP DATABASE"))
        }
        Stmt::CreateSchema { name, authorization, if_not_exists, elements } => {
            create_schema(binder, name.as_ref(), authorization.as_ref(), *if_not_exists, elements)
        }
        Stmt::AlterSchema { name, action } => alter_schema(binder, name, action),
        Stmt::CreateTable(create) => create_table(binder, create),
        Stmt::CreateTableAs(create) => create_table_as(binder, create),
        Stmt::AlterTable(alter) => alter_table(binder, alter),
        Stmt::CreateIndex(create) => create_index(binder, create),
        Stmt::CreateSequence(create) => create_sequence(binder, create),
        Stmt::AlterSequence { name, if_exists, options } => {
            alter_sequence(binder, name, *if_exists, options)
        }
        Stmt::CreateView { name, or_replace, columns, query, definition, options } => {
            let view = new_view(binder, name, columns, query, definition)?;
            if options.check_option.is_some() {
                allow_check_option(binder, query)?;
            }
            let becomes_temporary = !is_temporary(view.schema)
                && view.dependencies.iter().any(|used| is_temporary(used.relation));
            if becomes_temporary && name.schema().is_some() {
                return Err(SqlError::temporary_in_permanent_schema());
            }
            let schema = if becomes_temporary { TEMPORARY_SCHEMA } else { view.schema };
            let view = NewView { schema, options: *options, or_replace: *or_replace, ..view };
            Ok(ddl(DdlPlan::CreateView { view, becomes_temporary }, "CREATE VIEW"))
        }
        Stmt::Refresh { name, concurrently, with_data } => {
            bind_refresh(binder, name, *concurrently, *with_data)
        }
        Stmt::Routine(stmt) => routine_statement(binder, stmt),
        Stmt::Trigger(on, action) => trigger_statement(binder, on, action),
        Stmt::Policy(on, action) => policy_statement(binder, on, action),
        Stmt::Statistics(stmt) => statistics_statement(binder, stmt),
        Stmt::Publication(stmt) => publication_statement(binder, stmt),
        Stmt::EventTrigger(stmt) => event_trigger::event_trigger_statement(binder, stmt),
        Stmt::AttachIndex { parent, index } => attach_index(binder, parent, index),
        Stmt::Type(stmt) => type_statement(binder, stmt),
        Stmt::Collation(stmt) => collation_statement(binder, stmt),
        Stmt::TextSearch(class, stmt) => text_search::text_search_statement(binder, *class, stmt),
        Stmt::Extension(stmt) => extension_statement(binder, stmt),
        Stmt::AlterObject { kind, name, if_exists, action } => {
            alter_object(binder, *kind, name, *if_exists, action)
        }
        Stmt::Drop { kind, names, if_exists, cascade, concurrently } => {
            bind_drop(binder, *kind, names, *if_exists, *cascade, *concurrently)
        }
        Stmt::Reindex { concurrently, kind, name, is_of_system, only_checks } => {
            reindex::bind_reindex(
                binder,
                (*kind, name.as_ref()),
                *is_of_system,
                *only_checks,
                *concurrently,
            )
        }
        Stmt::Untruncate(name) => {
            Ok(ddl(DdlPlan::Untruncate(target_table(binder, name)?.oid), "UNTRUNCATE"))
        }
        Stmt::Truncate { tables, restart_identity, cascade } => {
            let oids: Vec<Oid> =
                tables.iter().map(|table| truncated(binder, table)).collect::<Result<_>>()?;
            let whole = oids.iter().zip(tables).filter(|(_, table)| !table.only);
            let plan = DdlPlan::Truncate {
                descendants: whole
                    .flat_map(|(oid, _)| binder.context.catalog.descendants(*oid))
                    .collect(),
                tables: oids,
                restart_identity: *restart_identity,
                cascade: *cascade,
            };
            Ok(ddl(plan, "TRUNCATE TABLE"))
        }
        Stmt::Comment { target: CommentOn::LargeObject(oid), text } => {
            let change = plan::LargeObjectChange::Comment(text.clone());
            Ok(ddl(DdlPlan::LargeObjects(vec![*oid], change), "COMMENT"))
        }
        Stmt::Comment { target, text } => {
            let target = comment_target(binder, target)?;
            Ok(ddl(DdlPlan::Comment { target, text: text.clone() }, "COMMENT"))
        }
        Stmt::Skip { notice, tag } => Ok(skip(notice.clone(), tag)),
        Stmt::Unsupported(feature) => Err(SqlError::unsupported(feature)),
        other => role_statement(binder, other),
    }
}

fn truncated(binder: &mut Binder<'_>, TableRef { name, only }: &TableRef) -> Result<Oid> {
    let table = target_table(binder, name)?;
    if *only && table.is_partitioned() {
        return Err(SqlError::new("42809", "cannot truncate only a partitioned table"));
    }
    Ok(table.oid)
}

// ---- databases and schemas ----

fn database_oid(binder: &Binder<'_>, name: &Ident) -> Result<Oid> {
    let found = binder.context.catalog.database_named(&name.name);
    found
        .map(|d| d.oid)
        .ok_or_else(|| SqlError::new("3D000", format!("database \"{}\" does not exist", name.name)))
}

fn create_schema(
    binder: &mut Binder<'_>,
    name: Option<&Ident>,
    authorization: Option<&RoleSpec>,
    if_not_exists: bool,
    elements: &[syntax::Statement],
) -> Result<Planned> {
    let owner = authorization.map(|role| resolve_role(binder, role)).transpose()?;
    let name = match (name, authorization) {
        (Some(name), _) => name.name.clone(),
        (None, Some(RoleSpec::Name(role))) => role.name.clone(),
        (None, Some(RoleSpec::SessionUser)) => binder.context.session_user.to_string(),
        (None, _) => binder.context.user.to_string(),
    };
    if name.starts_with("pg_") {
        let message = format!("unacceptable schema name \"{name}\"");
        return Err(SqlError::new("42939", message)
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    let mut elements = elements.to_vec();
    for element in &elements {
        if let (_, Some(other)) = schema_element(&element.ast)
            && other != name
            && binder.context.catalog.schema_oid(binder.context.database, other).is_none()
        {
            let message = format!(
                "CREATE specifies a schema ({other}) different from the one being created ({name})"
            );
            return Err(SqlError::new("42P15", message));
        }
    }
    // PostgreSQL allows no other kinds. With one of them, the elements run as they are written.
    if elements.iter().all(|own| schema_element(&own.ast).0.is_some()) {
        elements.sort_by_key(|own| schema_element(&own.ast).0);
    }
    let plan = DdlPlan::CreateSchema { name, if_not_exists, owner, elements };
    Ok(ddl(plan, "CREATE SCHEMA"))
}

// ---- sequences ----

fn create_sequence(binder: &mut Binder<'_>, stmt: &CreateSequenceStmt) -> Result<Planned> {
    let schema = binder.creation_schema(&stmt.name)?;
    let mut sequence = NewSequence {
        schema,
        name: stmt.name.name().to_string(),
        ty: SqlType::Int8,
        options: SequenceOptions::default(),
        owned_by: None,
    };
    let mut rest = Vec::new();
    for option in &stmt.options {
        match option {
            SequenceOption::As(ty) => sequence.ty = sequence_type(binder, ty)?,
            SequenceOption::OwnedBy(Some(column)) => {
                sequence.owned_by = Some(owner_column(binder, column)?);
            }
            SequenceOption::OwnedBy(None) => sequence.owned_by = None,
            SequenceOption::Name(_) => {
                return Err(SqlError::new("42601", "SEQUENCE NAME is not allowed here"));
            }
            other => rest.push(other.clone()),
        }
    }
    sequence.options = identity_options(binder, &rest)?;
    let plan = DdlPlan::CreateSequence { sequence, if_not_exists: stmt.if_not_exists };
    Ok(ddl(plan, "CREATE SEQUENCE"))
}

fn sequence_type(binder: &Binder<'_>, ty: &TypeName) -> Result<SqlType> {
    match bind_type(binder, ty)?.ty {
        ty @ (SqlType::Int2 | SqlType::Int4 | SqlType::Int8) => Ok(ty),
        _ => Err(SqlError::new("22023", "sequence type must be smallint, integer, or bigint")),
    }
}

/// `table.column` of OWNED BY.
fn owner_column(binder: &mut Binder<'_>, name: &ObjectName) -> Result<(Oid, String)> {
    let Some((column, table)) = name.parts.split_last().filter(|(_, t)| !t.is_empty()) else {
        return Err(SqlError::new("42601", "invalid OWNED BY option")
            .with_hint("Specify OWNED BY table.column or OWNED BY NONE."));
    };
    let table = target_table(binder, &ObjectName { parts: table.to_vec() })?;
    target_column(binder, &table, column)?;
    Ok((table.oid, column.name.clone()))
}

// ---- DROP ----

fn bind_drop(
    binder: &mut Binder<'_>,
    kind: ObjectKind,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    concurrently: bool,
) -> Result<Planned> {
    let word = kind.word();
    let tag = match kind {
        ObjectKind::Table => "DROP TABLE",
        ObjectKind::View => "DROP VIEW",
        ObjectKind::MaterializedView => "DROP MATERIALIZED VIEW",
        ObjectKind::Index => "DROP INDEX",
        ObjectKind::Sequence => "DROP SEQUENCE",
        ObjectKind::Schema => "DROP SCHEMA",
    };
    let mut objects = Vec::new();
    let mut missing = Vec::new();
    for name in names {
        match droppable(binder, kind, name, word)? {
            Some(oid) if objects.contains(&oid) => {}
            Some(oid) => objects.push(oid),
            None if if_exists => missing.push(name.to_string()),
            None => {
                let sqlstate = match kind {
                    ObjectKind::Schema => "3F000",
                    ObjectKind::Index => "42704",
                    _ => "42P01",
                };
                return Err(SqlError::new(sqlstate, format!("{word} \"{name}\" does not exist")));
            }
        }
    }
    if concurrently
        && let Some((table, index)) =
            objects.first().and_then(|oid| binder.context.catalog.index(*oid))
        && table.is_partitioned()
    {
        let message = format!("cannot drop partitioned index \"{}\" concurrently", index.name);
        return Err(SqlError::new("0A000", message));
    }
    Ok(ddl(DdlPlan::Drop { kind, objects, missing, cascade, concurrently }, tag))
}

fn droppable(
    binder: &Binder<'_>,
    kind: ObjectKind,
    name: &ObjectName,
    word: &str,
) -> Result<Option<Oid>> {
    if kind == ObjectKind::Schema {
        return Ok(binder.context.catalog.schema_oid(binder.context.database, name.name()));
    }
    let Some(relation) = binder.find_relation(name)? else { return Ok(None) };
    if relation.kind() == word {
        return Ok(Some(relation.oid()));
    }
    let an = if word == "index" { "an" } else { "a" };
    let message = format!("\"{}\" is not {an} {word}", name.name());
    let right = relation.kind();
    let article = if right == "index" { "an" } else { "a" };
    let hint = format!("Use DROP {} to remove {article} {right}.", right.to_uppercase());
    Err(SqlError::new("42809", message).with_hint(hint))
}

// ---- COMMENT ----

fn comment_target(binder: &mut Binder<'_>, target: &CommentOn) -> Result<CommentTarget> {
    Ok(match target {
        CommentOn::Database(name) => CommentTarget::Database(database_oid(binder, name)?),
        CommentOn::Schema(name) => CommentTarget::Schema(binder.schema(&name.name, name.pos)?),
        CommentOn::Role(name) => {
            CommentTarget::Role(resolve_role(binder, &RoleSpec::Name(name.clone()))?)
        }
        CommentOn::Relation(kind, name) => {
            let relation = binder.relation(name)?;
            expect_kind(&relation, *kind)?;
            CommentTarget::Relation(relation.oid())
        }
        CommentOn::Column(name) => {
            let Some((column, table)) = name.parts.split_last().filter(|(_, t)| !t.is_empty())
            else {
                return Err(SqlError::new("42601", "column name must be qualified"));
            };
            let table = ObjectName { parts: table.to_vec() };
            let composite = find_row_type(binder, &table)?
                .and_then(|ty| binder.context.catalog.defined_type(ty.oid()));
            if let Some(ty) = composite.filter(|ty| !ty.attributes().is_empty()) {
                let at = ty.attributes().iter().position(|own| own.name == column.name);
                let at = at.ok_or_else(|| SqlError::no_column(&column.name, &ty.name))?;
                return Ok(CommentTarget::Column { relation: ty.oid, attnum: at as i16 + 1 });
            }
            let relation = binder.relation(&table)?;
            let attnum = match &relation {
                Relation::Table(t) => t.column_named(&column.name).map(|(_, c)| c.id.0 as i16),
                Relation::View(v) => {
                    let at = v.columns.iter().position(|c| c.name == column.name);
                    at.map(|i| i as i16 + 1)
                }
                Relation::Sequence(_) | Relation::Index(..) | Relation::Virtual(_) => None,
            };
            let Some(attnum) = attnum else {
                let message =
                    format!("column \"{}\" of relation \"{table}\" does not exist", column.name);
                return Err(SqlError::new("42703", message));
            };
            CommentTarget::Column { relation: relation.oid(), attnum }
        }
        CommentOn::Constraint { name, table } => {
            let table = target_table(binder, table)?;
            match table.constraint_named(&name.name) {
                Some(constraint) => CommentTarget::Constraint(constraint.oid),
                None if let Some(column) = table.not_null_named(&name.name) => {
                    CommentTarget::NotNull { table: table.oid, column: column.id }
                }
                None => {
                    let message = format!(
                        "constraint \"{}\" for table \"{}\" does not exist",
                        name.name, table.name
                    );
                    return Err(SqlError::new("42704", message));
                }
            }
        }
        CommentOn::Type { name, is_domain } => {
            CommentTarget::Type(defined_type(binder, name, *is_domain)?.oid)
        }
        CommentOn::DomainConstraint { name, domain } => {
            let mut checks = defined_type(binder, domain, true)?
                .domain()
                .into_iter()
                .flat_map(|own| &own.checks);
            let message =
                format!("constraint \"{}\" for domain {domain} does not exist", name.name);
            let check = checks
                .find(|check| check.name == name.name)
                .ok_or_else(|| SqlError::new("42704", message))?;
            CommentTarget::Constraint(check.oid)
        }
        CommentOn::TextSearch(class, name) => {
            let own = text_search::find(binder, *class, name)?;
            CommentTarget::TextSearch { class: own.catalog_oid(), oid: own.oid }
        }
        CommentOn::Collation(name) => CommentTarget::Collation(find_collation(binder, name)?.oid),
        CommentOn::EventTrigger(name) => {
            CommentTarget::EventTrigger(event_trigger::event_trigger_named(binder, name)?.oid)
        }
        CommentOn::Publication(name) => CommentTarget::Publication(publication_oid(binder, name)?),
        CommentOn::Extension(name) => CommentTarget::Extension(extension_oid(binder, name)?),
        CommentOn::Routine(routine) => {
            CommentTarget::Routine(existing_routine(binder, routine)?.oid)
        }
        CommentOn::Trigger(on) => existing_trigger(binder, on)?,
        CommentOn::Policy(on) => existing_policy(binder, on)?,
        CommentOn::LargeObject(_) => {
            return Err(SqlError::internal("a large object is not in the catalog"));
        }
        CommentOn::Other(what) => {
            return Err(SqlError::unsupported(format!("COMMENT ON {what}")));
        }
    })
}

/// # Errors
/// 42809 if the relation is of another kind.
fn expect_kind(relation: &Relation<'_>, kind: ObjectKind) -> Result<()> {
    if relation.kind() == kind.word() {
        return Ok(());
    }
    let article = if kind == ObjectKind::Index { "an" } else { "a" };
    Err(SqlError::new("42809", format!("\"{}\" is not {article} {}", relation.name(), kind.word())))
}

/// When an element of CREATE SCHEMA runs, so that it may name a later one; and the schema that it names.
fn schema_element(element: &Stmt) -> (Option<u8>, Option<&str>) {
    match element {
        Stmt::CreateSequence(own) => (Some(0), own.name.schema()),
        Stmt::CreateTable(own) => (Some(0), own.name.schema()),
        Stmt::CreateView { name, .. } => (Some(1), name.schema()),
        Stmt::CreateIndex(own) => (Some(2), own.table.schema()),
        Stmt::Trigger(own, _) => (Some(3), own.table.schema()),
        Stmt::Grant(_) => (Some(4), None),
        _ => (None, None),
    }
}
