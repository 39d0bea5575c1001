//! pg_shdepend: the objects of all databases that depend on a role, as its property, by an ACL, as a grantor, or as the target of a policy.
//!
//! As in PostgreSQL, the roles that cannot be dropped have no rows, and an owner has none for its own privileges.

use crate::VirtualContext;
use crate::memberships::membership_oid;
use crate::row::Row;
use catalog::acl::{Acl, PUBLIC};
use catalog::builtin::roles::is_predefined;
use catalog::builtin::{BOOTSTRAP_ROLE, class};
use catalog::privileges::RoleGrants;
use catalog::types::TypeKind;
use catalog::{Catalog, Oid, VirtualTable};
use datum::{Datum, PgVersion};
use std::collections::BTreeSet;

pub(crate) fn pg_shdepend(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    // The database, the object's address, the kind of dependency, and the role.
    let mut edges = BTreeSet::new();
    for database in catalog.databases() {
        edges.insert((0, (class::DATABASE, database.oid, 0), b'o', database.owner));
        for (class, oid, owner) in owners(catalog, database.oid, context.types.version) {
            edges.insert((database.oid, (class, oid, 0), b'o', owner));
        }
    }
    for (object, acl) in &catalog.acls {
        let database = catalog.database_of(*object).unwrap_or(0);
        let roles = other_roles(acl, catalog.owner(*object));
        edges.extend(roles.map(|role| (database, object.address(), b'a', role)));
    }
    for own in catalog.default_acls() {
        let address = (class::DEFAULT_ACL, own.oid, 0);
        edges.insert((own.database, address, b'o', own.role));
        edges.extend(
            other_roles(&own.acl, own.role).map(|role| (own.database, address, b'a', role)),
        );
    }
    for (on, policy) in catalog.policies() {
        let address = (class::POLICY, policy.oid, 0);
        edges.extend(policy.roles.iter().map(|role| (on.database, address, b'r', *role)));
    }
    if context.types.version == PgVersion::V18 {
        for (member, own) in RoleGrants::of_all(catalog).values().flat_map(RoleGrants::iter) {
            let address = (class::AUTH_MEMBERS, membership_oid(member, own), 0);
            edges.insert((0, address, b'a', own.grantor));
        }
    }
    edges.retain(|&(.., role)| role != PUBLIC && role != BOOTSTRAP_ROLE && !is_predefined(role));
    let rows = edges.into_iter().map(|(database, (class, oid, column), how, role)| {
        Row::new(table)
            .put("dbid", database)
            .put("classid", class)
            .put("objid", oid)
            .put("objsubid", i32::from(column))
            .put("refclassid", class::AUTHID)
            .put("refobjid", role)
            .put("deptype", how)
            .done()
    });
    rows.collect()
}

/// The class, OID and owner of each object in a database.
fn owners(catalog: &Catalog, database: Oid, version: PgVersion) -> Vec<(Oid, Oid, Oid)> {
    let mut all = Vec::new();
    for table in catalog.tables_of(database) {
        all.push((class::RELATION, table.oid, table.owner));
        all.extend(table.statistics.iter().map(|own| (class::STATISTICS, own.oid, table.owner)));
    }
    all.extend(catalog.schemas_of(database).map(|own| (class::NAMESPACE, own.oid, own.owner)));
    all.extend(catalog.views_of(database).map(|own| (class::RELATION, own.oid, own.owner)));
    all.extend(catalog.sequences_of(database).map(|own| (class::RELATION, own.oid, own.owner)));
    all.extend(catalog.routines_of(database).map(|own| (own.class(), own.oid, own.owner)));
    all.extend(
        catalog.search_objects_of(database).map(|own| (own.catalog_oid(), own.oid, own.owner)),
    );
    all.extend(catalog.collations_of(database).map(|own| (class::COLLATION, own.oid, own.owner)));
    all.extend(
        catalog
            .publications_of(database)
            .iter()
            .map(|own| (class::PUBLICATION, own.oid, own.owner)),
    );
    let event_triggers = catalog.event_triggers_of(database).iter();
    all.extend(event_triggers.map(|own| (class::EVENT_TRIGGER, own.oid, own.owner)));
    all.extend(catalog.extensions_of(database).map(|own| (class::EXTENSION, own.oid, own.owner)));
    // In PostgreSQL 18 a multirange type is a part of its range type.
    let types = catalog
        .types_of(database)
        .filter(|own| version == PgVersion::V15 || !matches!(own.kind, TypeKind::Multirange(_)));
    all.extend(types.map(|own| (class::TYPE, own.oid, own.owner)));
    all
}

fn other_roles(acl: &Acl, owner: Oid) -> impl Iterator<Item = Oid> {
    acl.items()
        .iter()
        .flat_map(|item| [item.grantor, item.grantee])
        .filter(move |role| *role != owner)
}
