//! pg_auth_members.

use super::row::Row;
use super::{VirtualContext, VirtualTable};
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::{Catalog, Oid};
use datum::Datum;

pub(super) fn pg_auth_members(
    table: &VirtualTable,
    catalog: &Catalog,
    _context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for member in catalog.roles() {
        for own in &member.member_of {
            let row = Row::new(table)
                .put_at_18("oid", membership_oid(own.role, member.oid))
                .put("roleid", own.role)
                .put("member", member.oid)
                .put_at_15("grantor", own.grantor)
                .put_at_18("grantor", administrator(catalog, own.role, own.grantor))
                .put("admin_option", own.admin_option)
                .put_at_18("inherit_option", own.inherit_option.unwrap_or(member.inherit))
                .put_at_18("set_option", !own.forbids_set);
            rows.push(row.done());
        }
    }
    rows
}

/// A membership stores no OID. This one follows from the low bits of both roles.
fn membership_oid(role: Oid, member: Oid) -> Oid {
    (1 << 31) | (role << 16) | (member & 0xffff)
}

/// The grantor as PostgreSQL 18 records it: a member with ADMIN OPTION, or else the bootstrap superuser.
/// pg_dumpall fails on any other grantor, and on grantors that have the option from each other.
fn administrator(catalog: &Catalog, role: Oid, grantor: Oid) -> Oid {
    let grantor_of = |member: Oid| {
        let mut memberships = catalog.role(member)?.member_of.iter();
        memberships.find(|own| own.role == role && own.admin_option).map(|own| own.grantor)
    };
    let mut chain = vec![grantor];
    while let Some(next) = chain.last().copied().and_then(grantor_of) {
        if chain.contains(&next) {
            return BOOTSTRAP_ROLE;
        }
        chain.push(next);
    }
    if chain.len() > 1 { grantor } else { BOOTSTRAP_ROLE }
}
