//! GRANT and REVOKE on objects, and ALTER DEFAULT PRIVILEGES.

use crate::{CatalogChange, CatalogNotice};
use catalog::acl::{Acl, AclItem, DefaultAcl};
use catalog::large_objects::Metadata;
use catalog::{Catalog, ObjectKey, Oid, Privileges, Result, Rights, Securable, temporary};
use datum::PgVersion;
use sql_error::{SqlError, sqlstate};
use syntax::schema::SecurableKind;

/// A GRANT or REVOKE, without its objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub is_revoke: bool,
    /// Zero is PUBLIC.
    pub grantees: Vec<Oid>,
    /// WITH GRANT OPTION, or REVOKE GRANT OPTION FOR.
    pub grant_option: bool,
    pub cascade: bool,
    /// That of the session.
    pub version: PgVersion,
}

impl Grant {
    /// What ALL PRIVILEGES means. A session at version 15 does not grant MAINTAIN unawares, but revokes it.
    pub fn all_on(&self, kind: SecurableKind) -> Privileges {
        if self.is_revoke || self.version == PgVersion::V18 {
            Privileges::grantable_on(kind)
        } else {
            Privileges::all_on(kind)
        }
    }
}

/// Grants or revokes as much of `wanted` as `rights` allow, and warns of the rest. `None` is ALL PRIVILEGES.
///
/// # Errors
/// 42501 for a role without any privilege on the object; those of [`Acl::grant`] and [`Acl::revoke`].
pub fn grant(
    change: &mut CatalogChange,
    grant: &Grant,
    object: Securable,
    wanted: Option<Privileges>,
    rights: &Rights,
) -> Result<()> {
    if let Securable::Type(_) = object {
        change.require_upgraded("privileges on types")?;
    }
    let all = grant.all_on(change.catalog.kind_of(object));
    let asked = wanted.unwrap_or(all);
    let (grantor, possible) = best_grantor(change, object, asked, rights);
    let held =
        rights.privileges(object, &change.catalog) | rights.grantable(object, &change.catalog);
    if possible.is_empty() && !held.intersects(all) {
        return Err(catalog::permission_denied(object, &change.catalog));
    }
    if possible.is_empty() || (wanted.is_some() && possible != asked) {
        warn_of_shortfall(change, grant, object, possible.is_empty());
    }
    if matches!(object, Securable::Column(_, id) if id.is_of_system_column()) {
        change.require_upgraded("privileges on system columns")?;
    }
    change_acl(change, grant, object, grantor, possible)?;
    if let (true, Securable::Relation(relation)) = (grant.is_revoke, object) {
        let columns: Vec<_> = change.catalog.column_acls(relation).map(|(id, _)| id).collect();
        for column in columns.into_iter().map(|id| Securable::Column(relation, id)) {
            let (grantor, possible) = best_grantor(change, column, asked, rights);
            change_acl(change, grant, column, grantor, possible)?;
        }
    }
    Ok(())
}

/// As [`grant`]. Returns the warning.
///
/// # Errors
/// As [`grant`].
pub fn grant_on_large_object(
    (oid, object): (Oid, &mut Metadata),
    grant: &Grant,
    wanted: Option<Privileges>,
    rights: &Rights,
    catalog: &Catalog,
) -> Result<Option<CatalogNotice>> {
    let mut acl = object.acl().into_owned();
    let asked = wanted.unwrap_or(grant.all_on(SecurableKind::LargeObject));
    let (grantor, possible) = best_grantor_in(&acl, object.owner, asked, rights);
    if possible.is_empty()
        && rights.inherited().is_some_and(|own| acl.privileges_of(own).is_empty())
    {
        let message = format!("permission denied for large object {oid}");
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
    }
    apply(catalog, grant, &mut acl, grantor, object.owner, possible)?;
    object.acl = Some(acl);
    let falls_short = possible.is_empty() || (wanted.is_some() && possible != asked);
    Ok(falls_short
        .then(|| shortfall(grant, &format!("\"large object {oid}\""), possible.is_empty())))
}

/// What ALTER DEFAULT PRIVILEGES has set for a new large object of `owner`.
pub fn acl_of_new_large_object(catalog: &Catalog, database: Oid, owner: Oid) -> Option<Acl> {
    let wanted = (database, owner, SecurableKind::LargeObject);
    let default = catalog.default_acls().find(|own| (own.database, own.role, own.kind) == wanted);
    default.map(|own| own.acl.clone())
}

/// ALTER DEFAULT PRIVILEGES FOR ROLE `role`, IN SCHEMA `schema` unless that is zero.
///
/// # Errors
/// Those of [`Acl::grant`].
pub fn grant_by_default(
    change: &mut CatalogChange,
    grant: &Grant,
    (role, schema, kind): (Oid, Oid, SecurableKind),
    privileges: Privileges,
) -> Result<()> {
    if schema == temporary::TEMPORARY_SCHEMA {
        return Err(SqlError::unsupported("default privileges in the temporary schema"));
    }
    if kind == SecurableKind::LargeObject {
        change.require_upgraded("privileges on large objects")?;
    }
    let mut default = default_acl(change, role, schema, kind).cloned().unwrap_or_else(|| {
        let (oid, database) = (change.allocate_oid(), change.database);
        DefaultAcl { oid, database, role, schema, kind, acl: built_in_acl(role, schema, kind) }
    });
    apply(&change.catalog, grant, &mut default.acl, role, role, privileges)?;
    if schema == 0 {
        // The owner's is implied. If it were stored, the entry would never equal the built-in one again.
        let privileges = Privileges::MAINTAIN;
        let implied = AclItem { grantee: role, grantor: role, privileges, grantable: privileges };
        default.acl.revoke(implied, true, role, &change.catalog)?;
    }
    store_default_acl(change, default);
    Ok(())
}

/// Gives a new object in `schema` what ALTER DEFAULT PRIVILEGES has set for its owner.
pub(crate) fn apply_default_acl(change: &mut CatalogChange, object: Securable, schema: Oid) {
    let (owner, kind) = (change.catalog.owner(object), change.catalog.kind_of(object));
    let of_database = default_acl(change, owner, 0, kind);
    let of_schema = default_acl(change, owner, schema, kind);
    // A node of the previous release cannot load the list of a type.
    if of_database.is_none() && of_schema.is_none()
        || kind == SecurableKind::Type && change.has_older_nodes
    {
        return;
    }
    let mut acl = of_database.map_or_else(|| Acl::default_for(kind, owner), |own| own.acl.clone());
    of_schema.iter().for_each(|own| acl.merge(&own.acl));
    acl.sort();
    set_acl(change, object, Some(acl));
}

/// Call it before the owner of `object` changes.
pub(crate) fn transfer_acls(change: &mut CatalogChange, object: Securable, to: Oid) {
    let from = change.catalog.owner(object);
    for object in with_stored_acl(change, object) {
        let acl = change.catalog.acl(object).with_owner(from, to);
        set_acl(change, object, Some(acl));
    }
}

/// Call it when `object` is dropped.
pub(crate) fn drop_acls(change: &mut CatalogChange, object: Securable) {
    for object in with_stored_acl(change, object) {
        set_acl(change, object, None);
    }
    match object {
        Securable::Database(oid) => drop_default_acls(change, |own| own.database == oid),
        Securable::Schema(oid) => drop_default_acls(change, |own| own.schema == oid),
        Securable::Relation(_)
        | Securable::Routine(_)
        | Securable::Column(..)
        | Securable::Type(_) => {}
    }
}

pub(crate) fn set_acl(change: &mut CatalogChange, object: Securable, acl: Option<Acl>) {
    if let Securable::Routine(_) = object {
        // Stored text inlines only the routines that PUBLIC may call, so it must be bound again.
        change.catalog.invalidate_routines();
    }
    let acls = &mut change.catalog.acls;
    let is_column = matches!(object, Securable::Column(..));
    match acl.filter(|acl| !is_column || !acl.items().is_empty()) {
        Some(acl) => acls.insert(object, acl),
        None => acls.remove(&object),
    };
    change.touched.insert(ObjectKey::Acl(object));
}

/// An entry that changes nothing is removed.
pub(crate) fn store_default_acl(change: &mut CatalogChange, mut default: DefaultAcl) {
    default.acl.sort();
    change.touched.insert(ObjectKey::DefaultAcl(default.oid));
    let stored = &mut change.catalog.default_acls;
    match default.acl == built_in_acl(default.role, default.schema, default.kind) {
        true => stored.remove(&default.oid),
        false => stored.insert(default.oid, default),
    };
}

pub(crate) fn drop_default_acls(
    change: &mut CatalogChange,
    is_meant: impl Fn(&DefaultAcl) -> bool,
) {
    let meant = change.catalog.default_acls().filter(|own| is_meant(own));
    for oid in meant.map(|own| own.oid).collect::<Vec<_>>() {
        change.touched.insert(ObjectKey::DefaultAcl(oid));
        change.catalog.default_acls.remove(&oid);
    }
}

fn default_acl(
    change: &CatalogChange,
    role: Oid,
    schema: Oid,
    kind: SecurableKind,
) -> Option<&DefaultAcl> {
    let wanted = (change.database, role, schema, kind);
    change
        .catalog
        .default_acls()
        .find(|own| (own.database, own.role, own.schema, own.kind) == wanted)
}

/// The object, its columns and its row type, as far as they have stored ACLs.
fn with_stored_acl(change: &CatalogChange, object: Securable) -> Vec<Securable> {
    let mut found = Vec::from_iter(change.catalog.acls.contains_key(&object).then_some(object));
    if let Securable::Relation(oid) = object {
        found.extend(change.catalog.column_acls(oid).map(|(id, _)| Securable::Column(oid, id)));
        found
            .extend(Some(Securable::Type(oid)).filter(|own| change.catalog.acls.contains_key(own)));
    }
    found
}

/// A grant is recorded in the name of one role: the one among those of `rights` that can grant most of `wanted`.
fn best_grantor(
    change: &CatalogChange,
    object: Securable,
    wanted: Privileges,
    rights: &Rights,
) -> (Oid, Privileges) {
    let mut acl = change.catalog.acl(object).into_owned();
    if let Securable::Column(relation, _) = object {
        acl.merge(&change.catalog.acl(Securable::Relation(relation)));
    }
    best_grantor_in(&acl, change.catalog.owner(object), wanted, rights)
}

fn best_grantor_in(
    acl: &Acl,
    owner: Oid,
    wanted: Privileges,
    rights: &Rights,
) -> (Oid, Privileges) {
    let Some(roles) = rights.inherited() else { return (owner, wanted) };
    let candidates = roles.iter().map(|role| (*role, acl.grantable_by(&[*role], owner) & wanted));
    let best = candidates.min_by_key(|(_, possible)| (wanted - *possible).bits().count_ones());
    best.unwrap_or((rights.role(), Privileges::empty()))
}

fn change_acl(
    change: &mut CatalogChange,
    grant: &Grant,
    object: Securable,
    grantor: Oid,
    privileges: Privileges,
) -> Result<()> {
    let mut acl = change.catalog.acl(object).into_owned();
    apply(&change.catalog, grant, &mut acl, grantor, change.catalog.owner(object), privileges)?;
    // A role that can grant nothing must not store the default list: that would lock it.
    if !privileges.is_empty() {
        set_acl(change, object, Some(acl));
    }
    Ok(())
}

fn apply(
    catalog: &Catalog,
    grant: &Grant,
    acl: &mut Acl,
    grantor: Oid,
    owner: Oid,
    changed: Privileges,
) -> Result<()> {
    let none = Privileges::empty();
    let (privileges, grantable) = match (grant.is_revoke, grant.grant_option) {
        (false, false) => (changed, none),
        (true, true) => (none, changed),
        (false, true) | (true, false) => (changed, changed),
    };
    for &grantee in &grant.grantees {
        let item = AclItem { grantee, grantor, privileges, grantable };
        match grant.is_revoke {
            true => acl.revoke(item, grant.cascade, owner, catalog)?,
            false => acl.grant(item, owner, catalog)?,
        }
    }
    Ok(())
}

fn warn_of_shortfall(change: &mut CatalogChange, grant: &Grant, object: Securable, is_total: bool) {
    let mut name = format!("\"{}\"", change.catalog.describe(object).1);
    if let Securable::Column(oid, id) = object
        && let Some(relation) = change.catalog.relation_by_oid(oid)
        && let Some((_, column)) = relation.columns().into_iter().find(|(own, _)| *own == id)
    {
        name = format!("column \"{column}\" of relation {name}");
    }
    change.update.notices.push(shortfall(grant, &name, is_total));
}

fn shortfall(grant: &Grant, name: &str, is_total: bool) -> CatalogNotice {
    let amount = if is_total { "no" } else { "not all" };
    let (sqlstate, done) = match grant.is_revoke {
        true => (sqlstate::PRIVILEGE_NOT_REVOKED, "could be revoked"),
        false => (sqlstate::PRIVILEGE_NOT_GRANTED, "were granted"),
    };
    let message = format!("{amount} privileges {done} for {name}");
    CatalogNotice { sqlstate, message, detail: None }
}

/// What a [`DefaultAcl`] begins with.
fn built_in_acl(role: Oid, schema: Oid, kind: SecurableKind) -> Acl {
    if schema == 0 { Acl::default_for(kind, role) } else { Acl::default() }
}
