//! The roles that a role reaches through its memberships.

use crate::builtin::BOOTSTRAP_ROLE;
use crate::builtin::roles::{DATABASE_OWNER, ROLES};
use crate::{Catalog, Oid, RoleDescriptor, RoleMembership};
use std::collections::{BTreeSet, HashSet, VecDeque};

/// `role` and the roles whose privileges it has. A membership that is not inherited ends a chain.
pub fn inherited_roles(catalog: &Catalog, role: Oid) -> Vec<Oid> {
    reachable_roles(catalog, role, is_inherited)
}

/// Whether `member` itself has been granted `role` WITH ADMIN OPTION.
pub fn holds_admin_option(catalog: &Catalog, member: Oid, role: Oid) -> bool {
    catalog.memberships(member).iter().any(|grant| grant.role == role && grant.admin_option)
}

/// The nearest holder of the ADMIN OPTION on `role` whose privileges `actor` has, now or after SET ROLE. Among the roles
/// of one member the lowest OID wins, as in PostgreSQL.
pub fn administrator(catalog: &Catalog, actor: Oid, role: Oid) -> Option<Oid> {
    let mut seen = HashSet::new();
    for start in settable_roles(catalog, actor) {
        let mut open = VecDeque::from([start]);
        while let Some(next) = open.pop_front() {
            let Some(member) = catalog.role(next).filter(|_| seen.insert(next)) else { continue };
            if holds_admin_option(catalog, next, role) {
                return Some(next);
            }
            let inherited = member.member_of.iter().filter(|grant| is_inherited(member, grant));
            open.extend(inherited.map(|grant| grant.role).collect::<BTreeSet<Oid>>());
        }
    }
    None
}

/// `role` and the roles that it is a member of, directly or through others.
pub fn member_roles(catalog: &Catalog, role: Oid) -> Vec<Oid> {
    reachable_roles(catalog, role, |_, _| true)
}

/// Whether the memberships of `member` let it SET ROLE to `role`. A superuser needs none.
pub(crate) fn may_set_role(
    catalog: &Catalog,
    member: Oid,
    role: Oid,
    database_owner: Option<Oid>,
) -> bool {
    role == member || is_among(role, &settable_roles(catalog, member), database_owner)
}

/// Whether `roles` include `role`. The owner of the database is an implicit member of `pg_database_owner`.
pub(crate) fn is_among(role: Oid, roles: &[Oid], database_owner: Option<Oid>) -> bool {
    roles.contains(&role)
        || role == DATABASE_OWNER && database_owner.is_some_and(|own| roles.contains(&own))
}

/// Adds those that the catalog has not stored, as one of format 1 or 2 has not.
pub(crate) fn add_predefined_roles(catalog: &mut Catalog) {
    let membership = |role: &Oid| RoleMembership::new(*role, BOOTSTRAP_ROLE);
    for (oid, name, member_of) in ROLES {
        let member_of = member_of.iter().map(membership).collect();
        let role = RoleDescriptor { oid, member_of, ..RoleDescriptor::named(name) };
        if catalog.role(oid).is_none() {
            catalog.put_role(role);
        }
    }
}

/// `role` and the roles that it may SET ROLE to. SET FALSE ends a chain.
fn settable_roles(catalog: &Catalog, role: Oid) -> Vec<Oid> {
    reachable_roles(catalog, role, |_, grant| !grant.forbids_set)
}

fn reachable_roles(
    catalog: &Catalog,
    role: Oid,
    passes: fn(&RoleDescriptor, &RoleMembership) -> bool,
) -> Vec<Oid> {
    let (mut roles, mut seen, mut next) = (vec![role], HashSet::from([role]), 0);
    while let Some(member) = roles.get(next) {
        if let Some(member) = catalog.role(*member) {
            let grants = member.member_of.iter().filter(|grant| passes(member, grant));
            roles.extend(grants.map(|grant| grant.role).filter(|role| seen.insert(*role)));
        }
        next += 1;
    }
    roles
}

fn is_inherited(member: &RoleDescriptor, grant: &RoleMembership) -> bool {
    grant.inherit_option.unwrap_or(member.inherit)
}
