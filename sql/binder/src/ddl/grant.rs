//! GRANT and REVOKE on objects, and ALTER DEFAULT PRIVILEGES: which objects and privileges are meant.

use super::database_oid;
use super::role::{resolve_role, role_list};
use super::routine::{class_includes, existing_routine, is_built_in};
use crate::planned::ddl;
use crate::state::Binder;
use catalog::acl::PUBLIC;
use catalog::{Privileges, Relation, Securable};
use plan::{DdlPlan, Planned};
use schema_changes::Grant;
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{GrantOn, GrantStmt, Ident, ObjectName, PrivilegeItem, RoleSpec};
use syntax::schema::SecurableKind;

/// An object with its privileges; `None` is ALL.
type Target = (Securable, Option<Privileges>);

pub(super) fn bind_grant(binder: &mut Binder<'_>, stmt: &GrantStmt) -> Result<Planned> {
    if let Some(grantor) = &stmt.grantor
        && resolve_role(binder, grantor)? != binder.context.rights.role()
    {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
    }
    let grantee = |role: &RoleSpec| {
        if *role == RoleSpec::Public { Ok(PUBLIC) } else { resolve_role(binder, role) }
    };
    let grant = Grant {
        is_revoke: stmt.revoke,
        grantees: stmt.roles.iter().map(grantee).collect::<Result<_>>()?,
        grant_option: stmt.grant_option,
        cascade: stmt.cascade,
        version: binder.context.types.version,
    };
    let (items, tag) = (&stmt.privileges, if stmt.revoke { "REVOKE" } else { "GRANT" });
    let targets = match &stmt.on {
        GrantOn::Future { kind, roles, schemas } => {
            return default_privileges(binder, grant, items, *kind, roles, schemas);
        }
        GrantOn::LargeObjects(oids) => {
            let wanted = of_whole_objects(items, SecurableKind::LargeObject)?;
            let change = plan::LargeObjectChange::Grant(grant, wanted);
            return Ok(ddl(DdlPlan::LargeObjects(oids.clone(), change), tag));
        }
        GrantOn::Other(what) => {
            return Err(SqlError::unsupported(format!("privileges on {what}")));
        }
        GrantOn::Databases(names) => {
            let wanted = of_whole_objects(items, SecurableKind::Database)?;
            let target = |name| Ok((Securable::Database(database_oid(binder, name)?), wanted));
            names.iter().map(target).collect::<Result<_>>()?
        }
        GrantOn::Schemas(names) => {
            let wanted = of_whole_objects(items, SecurableKind::Schema)?;
            let target = |name: &Ident| {
                Ok((Securable::Schema(binder.schema(&name.name, name.pos)?), wanted))
            };
            names.iter().map(target).collect::<Result<_>>()?
        }
        GrantOn::Types { names, are_domains } => {
            let (wanted, mut targets) = (of_whole_objects(items, SecurableKind::Type)?, Vec::new());
            for name in names {
                match type_target(binder, name, *are_domains)? {
                    Some(ty) => targets.push((ty, wanted)),
                    None => {
                        keep_public_usage(binder, &grant, &format!("the built-in type {name}"))?
                    }
                }
            }
            targets
        }
        GrantOn::Languages(names) => {
            of_whole_objects(items, SecurableKind::Type)?;
            for Ident { name, .. } in names {
                match name.as_str() {
                    "sql" | "plpgsql" => {
                        keep_public_usage(binder, &grant, &format!("language {name}"))?
                    }
                    "c" | "internal" => {
                        return Err(SqlError::new(
                            sqlstate::WRONG_OBJECT_TYPE,
                            format!("language \"{name}\" is not trusted"),
                        ));
                    }
                    _ => {
                        return Err(SqlError::new(
                            sqlstate::UNDEFINED_OBJECT,
                            format!("language \"{name}\" does not exist"),
                        ));
                    }
                }
            }
            Vec::new()
        }
        GrantOn::Sequences(names) => sequence_targets(&resolve_relations(binder, names)?, items)?,
        GrantOn::Relations(names) => {
            table_targets(binder, &resolve_relations(binder, names)?, items)?
        }
        GrantOn::Routines(routines) => {
            let wanted = of_whole_objects(items, SecurableKind::Function)?;
            let mut targets = Vec::new();
            for own in routines {
                if !stmt.revoke && is_built_in(binder, own) {
                    binder.found.ignore(
                        format_args!("GRANT on {}", own.name),
                        "the privileges on built-in functions are fixed",
                    );
                } else {
                    targets.push((Securable::Routine(existing_routine(binder, own)?.oid), wanted));
                }
            }
            targets
        }
        GrantOn::AllRoutinesInSchema(class, schemas) => {
            let wanted = of_whole_objects(items, SecurableKind::Function)?;
            let schemas = schemas
                .iter()
                .map(|name| usable_schema(binder, name))
                .collect::<Result<Vec<_>>>()?;
            let all = binder.context.catalog.routines_of(binder.context.database);
            all.filter(|own| schemas.contains(&own.schema) && class_includes(*class, own))
                .map(|own| (Securable::Routine(own.oid), wanted))
                .collect()
        }
        GrantOn::AllInSchema(kind, schemas) => {
            let relations = all_in(binder, schemas, *kind)?;
            match kind {
                SecurableKind::Table => table_targets(binder, &relations, items)?,
                _ => sequence_targets(&relations, items)?,
            }
        }
    };
    Ok(ddl(DdlPlan::Grant { grant, targets }, tag))
}

fn default_privileges(
    binder: &Binder<'_>,
    grant: Grant,
    items: &[PrivilegeItem],
    kind: SecurableKind,
    roles: &[RoleSpec],
    schemas: &[Ident],
) -> Result<Planned> {
    if items.iter().any(|item| !item.columns.is_empty()) {
        return Err(SqlError::new(
            sqlstate::INVALID_GRANT_OPERATION,
            "default privileges cannot be set for columns",
        ));
    }
    if matches!(kind, SecurableKind::Schema | SecurableKind::LargeObject) && !schemas.is_empty() {
        let objects = kind.word().to_uppercase();
        return Err(SqlError::new(
            sqlstate::INVALID_GRANT_OPERATION,
            format!("cannot use IN SCHEMA clause when using GRANT/REVOKE ON {objects}S"),
        ));
    }
    let plan = DdlPlan::DefaultPrivileges {
        privileges: of_whole_objects(items, kind)?.unwrap_or(grant.all_on(kind)),
        grant,
        kind,
        roles: role_list(binder, roles)?,
        schemas: schemas
            .iter()
            .map(|name| binder.schema(&name.name, name.pos))
            .collect::<Result<_>>()?,
    };
    Ok(ddl(plan, "ALTER DEFAULT PRIVILEGES"))
}

/// `None` for a built-in type.
fn type_target(
    binder: &Binder<'_>,
    name: &ObjectName,
    is_domain: bool,
) -> Result<Option<Securable>> {
    let Some(ty) = crate::types::find_type(binder, name)? else {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("type \"{name}\" does not exist"),
        ));
    };
    if is_domain && ty.own_domain().is_none() {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not a domain", name.name()),
        ));
    }
    let object = binder.context.catalog.type_securable(ty.oid());
    if object.is_some_and(|own| own != Securable::Type(ty.oid())) {
        return Err(SqlError::new(
            sqlstate::INVALID_GRANT_OPERATION,
            "cannot set privileges of array and multirange types",
        )
        .with_hint("Set the privileges of the element type or the range type instead."));
    }
    Ok(object)
}

/// For an object that PUBLIC may always use: only a statement that leaves this true can be accepted.
fn keep_public_usage(binder: &mut Binder<'_>, grant: &Grant, object: &str) -> Result<()> {
    if grant.is_revoke && grant.grantees.contains(&PUBLIC) {
        return Err(SqlError::unsupported(format!("revoking USAGE on {object} from PUBLIC")));
    }
    binder.found.ignore(format_args!("a privilege on {object}"), "every role may use it");
    Ok(())
}

fn resolve_relations<'a>(binder: &Binder<'a>, names: &[ObjectName]) -> Result<Vec<Relation<'a>>> {
    names.iter().map(|name| binder.relation(name)).collect()
}

fn usable_schema(binder: &Binder<'_>, name: &Ident) -> Result<catalog::Oid> {
    let schema = binder.schema(&name.name, name.pos)?;
    binder.context.rights.require(
        Privileges::USAGE,
        Securable::Schema(schema),
        binder.context.catalog,
    )?;
    Ok(schema)
}

fn all_in<'a>(
    binder: &Binder<'a>,
    schemas: &[Ident],
    kind: SecurableKind,
) -> Result<Vec<Relation<'a>>> {
    let catalog = binder.context.catalog;
    let mut found = Vec::new();
    for name in schemas {
        let schema = usable_schema(binder, name)?;
        found.extend(catalog.relations_in(schema).filter(|relation| {
            !matches!(relation, Relation::Index(..))
                && catalog.kind_of(Securable::Relation(relation.oid())) == kind
        }));
    }
    Ok(found)
}

fn sequence_targets(relations: &[Relation<'_>], items: &[PrivilegeItem]) -> Result<Vec<Target>> {
    let wanted = of_whole_objects(items, SecurableKind::Sequence)?;
    let target = |relation: &Relation<'_>| match relation {
        Relation::Sequence(sequence) => Ok((Securable::Relation(sequence.oid), wanted)),
        other => Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not a sequence", other.name()),
        )),
    };
    relations.iter().map(target).collect()
}

/// ON TABLE also takes sequences.
fn table_targets(
    binder: &mut Binder<'_>,
    relations: &[Relation<'_>],
    items: &[PrivilegeItem],
) -> Result<Vec<Target>> {
    let (of_columns, of_relation): (Vec<_>, Vec<_>) =
        items.iter().partition(|item| !item.columns.is_empty());
    let mut targets = Vec::new();
    for relation in relations {
        let object = Securable::Relation(relation.oid());
        let items = of_relation.iter().copied();
        match relation {
            Relation::Index(..) => {
                return Err(SqlError::new(
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("\"{}\" is an index", relation.name()),
                ));
            }
            _ if of_relation.is_empty() => {}
            Relation::Sequence(_) => {
                let valid = Privileges::all_on(SecurableKind::Sequence);
                let wanted = privileges(
                    items,
                    Privileges::grantable_on(SecurableKind::Table) | valid,
                    "relation",
                )?;
                if wanted.is_some_and(|wanted| !valid.contains(wanted)) {
                    let name = relation.name();
                    binder.found.ignored.push(format!(
                        "sequence \"{name}\" only supports USAGE, SELECT, and UPDATE privileges"
                    ));
                }
                targets.push((object, wanted.map(|wanted| wanted & valid)));
            }
            _ => targets.push((
                object,
                privileges(items, Privileges::grantable_on(SecurableKind::Table), "table")?,
            )),
        }
        let columns = relation.columns();
        for item in &of_columns {
            let wanted = privileges([*item], Privileges::all_on(SecurableKind::Column), "column")?;
            for name in &item.columns {
                let found = columns.iter().find(|(_, own)| *own == name.name);
                let system = catalog::ColumnId::of_system_column(&name.name)
                    .filter(|_| matches!(relation, Relation::Table(_)));
                let id = found.map(|(id, _)| *id).or(system);
                let id = id.ok_or_else(|| SqlError::no_column(&name.name, relation.name()))?;
                targets.push((Securable::Column(relation.oid(), id), wanted));
            }
        }
    }
    Ok(targets)
}

fn of_whole_objects(items: &[PrivilegeItem], kind: SecurableKind) -> Result<Option<Privileges>> {
    if items.iter().any(|item| !item.columns.is_empty()) {
        return Err(SqlError::new(
            sqlstate::INVALID_GRANT_OPERATION,
            "column privileges are only valid for relations",
        ));
    }
    privileges(items, Privileges::grantable_on(kind), kind.word())
}

/// `None` for ALL. `kind` names the object in errors.
fn privileges<'i>(
    items: impl IntoIterator<Item = &'i PrivilegeItem>,
    valid: Privileges,
    kind: &str,
) -> Result<Option<Privileges>> {
    let mut wanted = Privileges::empty();
    for PrivilegeItem { name: Ident { name, .. }, .. } in items {
        match Privileges::named(name) {
            None if name == "all" => return Ok(None),

            None => {
                return Err(SqlError::syntax(format!("unrecognized privilege type \"{name}\"")));
            }
            Some(privilege) if valid.contains(privilege) => wanted |= privilege,
            Some(_) => {
                let message = format!("invalid privilege type {} for {kind}", name.to_uppercase());
                return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
            }
        }
    }
    Ok(Some(wanted))
}
