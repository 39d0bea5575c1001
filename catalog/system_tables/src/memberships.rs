//! pg_auth_members.

use crate::VirtualContext;
use crate::row::Row;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::privileges::RoleGrants;
use catalog::{Catalog, Oid, RoleMembership, VirtualTable};
use datum::{Datum, PgVersion};

pub(crate) fn pg_auth_members(
    table: &VirtualTable,
    catalog: &Catalog,
    _context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |member: Oid, own: &RoleMembership| {
        let inherits = catalog.role(member).is_some_and(|member| member.inherit);
        Row::new(table)
            .put_at_18("oid", membership_oid(member, own))
            .put("roleid", own.role)
            .put("member", member)
            .put("grantor", own.grantor)
            .put("admin_option", own.admin_option)
            .put_at_18("inherit_option", own.inherit_option.unwrap_or(inherits))
            .put_at_18("set_option", !own.forbids_set)
            .done()
    };
    let mut rows = Vec::new();
    if table.version == PgVersion::V15 {
        for member in catalog.roles() {
            rows.extend(member.member_of.iter().map(|own| row(member.oid, own)));
        }
    } else {
        // pg_dumpall fails on a grant without support.
        for grants in RoleGrants::of_all(catalog).values() {
            rows.extend(grants.iter().map(|(member, own)| row(member, own)));
        }
    }
    rows
}

/// A membership stores no OID. This one follows from the low bits of both roles, and a hash of the grantor.
pub(crate) fn membership_oid(member: Oid, grant: &RoleMembership) -> Oid {
    let grantor = (grant.grantor ^ BOOTSTRAP_ROLE).wrapping_mul(0x9e37_79b1);
    (1 << 31) | (((grant.role << 16) | (member & 0xffff)) ^ grantor)
}
