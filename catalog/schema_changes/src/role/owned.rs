//! What depends on a role: REASSIGN OWNED, DROP OWNED, and the reasons why DROP ROLE refuses.
//!
//! Both commands reach the session's database, and databases themselves.

use super::membership;
use crate::dependency::Object;
use crate::dependency::constants::Constants;
use crate::table::{self, trigger};
use crate::text_search::{self, AlterSearch};
use crate::{
    CatalogChange, CollationChange, DropBehavior, MembershipRules, PublicationChange, TypeChange,
    collation, describe, event_trigger, grant, namespace, policy, publication, removal, routine,
    types,
};
use catalog::acl::{Acl, DefaultAcl};
use catalog::builtin::{BOOTSTRAP_ROLE, roles};
use catalog::event_trigger::EventTrigger;
use catalog::extension::ExtensionDescriptor;
use catalog::{Catalog, Oid, Result, Rights, Securable};
use sql_error::{SqlError, sqlstate};
use syntax::schema::SecurableKind;

/// # Errors
/// 2BP01 for the bootstrap role and predefined roles.
pub fn reassign_owned(change: &mut CatalogChange, role: Oid, to: Oid) -> Result<()> {
    refuse_system_role(change, role, "reassign ownership of")?;
    for object in owned_by(change, role) {
        match object {
            _ if !is_in_reach(change, object) => {}
            Securable::Database(oid) => namespace::set_database_owner(change, oid, to)?,
            Securable::Schema(oid) => namespace::set_schema_owner(change, oid, to)?,
            Securable::Relation(oid) | Securable::Column(oid, _) => {
                table::set_owner(change, oid, to)?
            }
            Securable::Routine(oid) => routine::alter_routine(change, oid, |own| own.owner = to)?,
            Securable::Type(oid) => types::alter_type(change, oid, &TypeChange::Owner(to))?,
        }
    }
    let before = change.catalog.clone();
    for ty in before.types_of(change.database).filter(|ty| ty.owner == role) {
        types::alter_type(change, ty.oid, &TypeChange::Owner(to))?;
    }
    for own in before.search_objects_of(change.database).filter(|own| own.owner == role) {
        text_search::alter(change, own.oid, &AlterSearch::Owner(to))?;
    }
    for collation in before.collations_of(change.database).filter(|own| own.owner == role) {
        collation::change_collation(change, &CollationChange::Owner(collation.oid, to))?;
    }
    for publication in
        before.publications_of(change.database).iter().filter(|own| own.owner == role)
    {
        publication::change_publication(change, &PublicationChange::Owner(publication.oid, to))?;
    }
    for own in before.event_triggers_of(change.database).iter().filter(|own| own.owner == role) {
        event_trigger::put(change, EventTrigger { owner: to, ..own.clone() })?;
    }
    for extension in before.extensions_of(change.database).filter(|own| own.owner == role) {
        change.put_extension(ExtensionDescriptor {
            owner: to,
            ..ExtensionDescriptor::clone(extension)
        });
    }
    trigger::reassign_triggers(change, role, to)
}

/// Drops what `roles` own, except databases, and revokes what was granted to them. In the objects of other roles it changes
/// only what `rights` may change: it would otherwise lock them, and could delay a REVOKE by their owners.
///
/// # Errors
/// 2BP01 for the bootstrap role and predefined roles, and if other objects depend on those that would go.
pub fn drop_owned(
    change: &mut CatalogChange,
    roles: &[Oid],
    behavior: DropBehavior,
    rights: &Rights,
    rules: MembershipRules,
) -> Result<()> {
    let mut owned = Vec::new();
    for &role in roles {
        refuse_system_role(change, role, "drop")?;
        revoke_everything(change, role, rights)?;
        remove_from_policies(change, role, rights)?;
        owned.extend(
            owned_by(change, role).into_iter().filter(|object| is_in_reach(change, *object)),
        );
    }
    let before = change.catalog.clone();
    for publication in
        before.publications_of(change.database).iter().filter(|own| roles.contains(&own.owner))
    {
        publication::remove_publication(change, publication.oid)?;
    }
    for own in
        before.event_triggers_of(change.database).iter().filter(|own| roles.contains(&own.owner))
    {
        event_trigger::remove(change, own.oid)?;
    }
    membership::revoke_grants_by(change, roles, rules)?;
    removal::drop_securables(change, &owned, roles, behavior)
}

/// The lines of DROP ROLE's error detail; none if the role can go.
pub(super) fn dependents_of_role(change: &CatalogChange, role: Oid) -> Vec<String> {
    let owned = owned_by(change, role).into_iter().map(|object| ("owner of", object));
    let granted =
        acls_that_mention(change, role).into_iter().map(|object| ("privileges for", object));
    let (here, elsewhere): (Vec<_>, Vec<_>) =
        owned.chain(granted).partition(|(_, object)| is_in_reach(change, *object));
    let mut lines: Vec<String> = here
        .into_iter()
        .map(|(how, object)| format!("{how} {}", name_of(change, object)))
        .collect();
    let mut elsewhere = elsewhere.len();
    let types = change.catalog.types().filter(|ty| ty.owner == role);
    let types = types
        .map(|ty| (ty.database, format!("owner of type {}", describe::shown_type(change, ty.oid))));
    let searching =
        change.catalog.databases().flat_map(|own| change.catalog.search_objects_of(own.oid));
    let types = types.chain(searching.filter(|own| own.owner == role).map(|own| {
        (own.database, format!("owner of {}", describe::shown_search_object(change, own.oid)))
    }));
    let collations = change.catalog.collations.values().filter(|own| own.owner == role);
    let types = types.chain(collations.map(|own| {
        (own.database, format!("owner of {}", describe::shown_collation(change, own.oid)))
    }));
    let extensions = change.catalog.extensions.values().filter(|own| own.owner == role);
    let policies = change.catalog.policies().filter(|(_, own)| own.roles.contains(&role));
    let policies = policies.map(|(table, own)| {
        (
            table.database,
            format!("target of {}", describe::describe(change, Object::Policy(table.oid, own.oid))),
        )
    });
    let name = change.catalog.role(role).map_or("", |own| &own.name);
    let constants = change.catalog.databases().flat_map(|database| {
        let (catalog, finder) = (&change.catalog, change.call_finder);
        let users = Constants { catalog, database: database.oid, finder }.naming(role, None, name);
        users
            .into_iter()
            .map(|user| (database.oid, format!("named in {}", describe::describe(change, user))))
    });
    let publications = change.catalog.databases().flat_map(|database| {
        let owned = database.publications.iter().filter(|own| own.owner == role);
        owned.map(|own| (database.oid, format!("owner of publication {}", own.name)))
    });
    let event_triggers = change.catalog.databases().flat_map(|database| {
        let owned = database.event_triggers.iter().filter(|own| own.owner == role);
        owned.map(|own| (database.oid, format!("owner of event trigger {}", own.name)))
    });
    for (database, line) in types
        .chain(event_triggers)
        .chain(publications)
        .chain(policies)
        .chain(constants)
        .chain(extensions.map(|own| (own.database, format!("owner of extension {}", own.name))))
    {
        if database == change.database { lines.push(line) } else { elsewhere += 1 }
    }
    for default in
        change.catalog.default_acls().filter(|own| own.role == role || own.acl.mentions(role))
    {
        match (default.database == change.database, default.role == role) {
            (true, true) => lines.push(format!("owner of {}", name_of_default(change, default))),
            (true, false) => {
                lines.push(format!("privileges for {}", name_of_default(change, default)))
            }
            (false, _) => elsewhere += 1,
        }
    }
    if elsewhere > 0 {
        lines.push(format!("{elsewhere} objects in other databases"));
    }
    lines
}

/// Whether DROP OWNED may take a role out of a policy or default privileges of `owner`.
fn may_clear(change: &CatalogChange, owner: Oid, rights: &Rights) -> bool {
    rights.is_unrestricted()
        || rights.inherits(owner)
        || rights.has_attribute(|role| role.create_role, &change.catalog)
}

fn revoke_everything(change: &mut CatalogChange, role: Oid, rights: &Rights) -> Result<()> {
    for object in acls_that_mention(change, role) {
        if !is_in_reach(change, object) {
            continue;
        }
        let (mut acl, owner) =
            (change.catalog.acl(object).into_owned(), change.catalog.owner(object));
        revoke_all_from(&mut acl, owner, role, rights, &change.catalog)?;
        if acl.mentions(role) {
            let name = change.catalog.describe(object).1;
            change.notices_push(
                sqlstate::PRIVILEGE_NOT_REVOKED,
                format!("no privileges could be revoked for \"{name}\""),
                None,
            );
        }
        grant::set_acl(change, object, Some(acl));
    }
    let here = change.database;
    grant::drop_default_acls(change, |own| own.database == here && own.role == role);
    let granted = change.catalog.default_acls().filter(|own| {
        own.database == here && own.acl.mentions(role) && may_clear(change, own.role, rights)
    });
    for mut default in granted.cloned().collect::<Vec<_>>() {
        default.acl.revoke_everything(role, default.role, &change.catalog)?;
        grant::store_default_acl(change, default);
    }
    Ok(())
}

/// What DROP OWNED BY `role` does to the ACL of another role's object.
///
/// # Errors
/// Those of [`Acl::revoke`].
pub fn revoke_all_from(
    acl: &mut Acl,
    owner: Oid,
    role: Oid,
    rights: &Rights,
    catalog: &Catalog,
) -> Result<()> {
    if rights.inherits(owner) {
        acl.revoke_everything(role, owner, catalog)?;
    }
    // As in PostgreSQL, other roles can revoke only their own grants.
    while let Some(item) =
        acl.items().iter().copied().find(|item| {
            item.grantor == role || item.grantee == role && rights.inherits(item.grantor)
        })
    {
        acl.revoke(item, true, owner, catalog)?;
    }
    Ok(())
}

/// Without the sequences that go with a table of the same owner.
fn owned_by(change: &CatalogChange, role: Oid) -> Vec<Securable> {
    let catalog = &change.catalog;
    let goes_with_table = |table: Oid| catalog.owner(Securable::Relation(table)) == role;
    let sequences = catalog
        .sequences()
        .filter(|s| !s.owned_by.is_some_and(|(table, _)| goes_with_table(table)));
    let relations = catalog
        .tables()
        .map(|own| &own.oid)
        .chain(catalog.views().map(|own| &own.oid))
        .copied()
        .chain(sequences.map(|s| s.oid));
    let all = (catalog.databases.keys().map(|oid| Securable::Database(*oid)))
        .chain(catalog.schemas().map(|own| Securable::Schema(own.oid)))
        .chain(relations.map(Securable::Relation))
        .chain(catalog.all_routines().keys().map(|oid| Securable::Routine(*oid)));
    all.filter(|object| catalog.owner(*object) == role).collect()
}

/// Of the objects that other roles own.
fn acls_that_mention(change: &CatalogChange, role: Oid) -> Vec<Securable> {
    let mentioning = change.catalog.acls.iter().filter(|(_, acl)| acl.mentions(role));
    mentioning
        .map(|(object, _)| *object)
        .filter(|object| change.catalog.owner(*object) != role)
        .collect()
}

fn is_in_reach(change: &CatalogChange, object: Securable) -> bool {
    change.catalog.database_of(object).is_none_or(|database| database == change.database)
}

fn refuse_system_role(change: &CatalogChange, role: Oid, action: &str) -> Result<()> {
    if role != BOOTSTRAP_ROLE && !roles::is_predefined(role) {
        return Ok(());
    }
    let name = change.catalog.role_name(role);
    let message = format!(
        "cannot {action} objects owned by role {name} because they are required by the database system"
    );
    Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message))
}

fn name_of(change: &CatalogChange, object: Securable) -> String {
    if let Securable::Routine(oid) = object {
        return describe::shown_routine(change, oid);
    }
    let (kind, name) = change.catalog.describe(object);
    let (Securable::Relation(oid) | Securable::Column(oid, _)) = object else {
        return format!("{kind} {name}");
    };
    let Some(relation) = change.catalog.relation_by_oid(oid) else { return name };
    let name = format!("{kind} {}", describe::shown(change, relation.schema(), &name));
    match relation.columns().into_iter().find(|(id, _)| object == Securable::Column(oid, *id)) {
        Some((_, column)) => format!("column {column} of {name}"),
        None => name,
    }
}

fn name_of_default(change: &CatalogChange, default: &DefaultAcl) -> String {
    let kind = if default.kind == SecurableKind::Table { "relation" } else { default.kind.word() };
    let role = change.catalog.role_name(default.role);
    let schema =
        change.catalog.schema_name(default.schema).map(|name| format!(" in schema {name}"));
    format!(
        "default privileges on new {kind}s belonging to role {role}{}",
        schema.unwrap_or_default()
    )
}

/// For DROP OWNED. A policy that names no other role is dropped.
fn remove_from_policies(change: &mut CatalogChange, role: Oid, rights: &Rights) -> Result<()> {
    let before = change.catalog.clone();
    for (table, policy) in before.policies() {
        if table.database != change.database || !policy.roles.contains(&role) {
            continue;
        }
        if !may_clear(change, table.owner, rights) {
            let message =
                format!("policy \"{}\" for table \"{}\" was not changed", policy.name, table.name);
            change.notices_push(sqlstate::PRIVILEGE_NOT_REVOKED, message, None);
        } else if policy.roles.iter().all(|own| *own == role) {
            policy::remove_policy(change, table.oid, policy.oid);
        } else {
            policy::alter_policy(change, table.oid, &policy.name, |own| {
                own.roles.retain(|own| *own != role)
            })?;
        }
    }
    Ok(())
}
