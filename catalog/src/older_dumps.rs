//! Whether a dump for PostgreSQL 15 would have all that one for 18 has.

use crate::acl::Acl;
use crate::builtin::BOOTSTRAP_ROLE;
use crate::{Catalog, Oid, Privileges, Securable, TableDescriptor};
use syntax::schema::SecurableKind;

/// For `pg_dump`. The catalog does not know the database's subscriptions.
pub fn keeps_database(catalog: &Catalog, database: Oid) -> bool {
    let relations = catalog.tables_of(database).map(|own| (own.oid, own.owner));
    let mut relations = relations.chain(catalog.views_of(database).map(|own| (own.oid, own.owner)));
    let mut defaults = catalog
        .default_acls()
        .filter(|own| own.database == database && own.kind == SecurableKind::Table);
    catalog.tables_of(database).all(|table| keeps_table(table))
        && catalog.publications_of(database).iter().all(|own| !own.has_generated_columns)
        && defaults.all(|own| keeps_privileges(&own.acl, own.role))
        && relations.all(|(oid, owner)| {
            catalog
                .acls
                .get(&Securable::Relation(oid))
                .is_none_or(|acl| keeps_privileges(acl, owner))
        })
}

/// For `pg_dumpall`, which leaves each database to `pg_dump`.
pub fn keeps_roles(catalog: &Catalog) -> bool {
    catalog.roles().all(|role| {
        role.member_of.iter().all(|own| {
            !own.forbids_set
                && own.grantor == BOOTSTRAP_ROLE
                && own.inherit_option.is_none_or(|is| is == role.inherit)
        })
    })
}

fn keeps_table(table: &TableDescriptor) -> bool {
    let is_child = table.parent().is_some() || !table.inheritance.parents.is_empty();
    table.columns.iter().all(|own| {
        let usual = || format!("{}_{}_not_null", table.name, own.name);
        own.generated.as_ref().is_none_or(|own| !own.is_virtual)
            && (is_child || own.not_null_name.as_ref().is_none_or(|name| *name == usual()))
            && table.invalid_not_null(own.id).is_none()
            && own.not_null_scope != crate::NotNullScope::NoInherit
    }) && table.indexes.iter().all(|own| own.temporal.is_none())
        && table.constraints.iter().all(|own| own.kind.is_enforced())
}

/// Version 15 has no MAINTAIN. The two versions of `pg_dump` disagree on whether its ALL includes that.
fn keeps_privileges(acl: &Acl, owner: Oid) -> bool {
    let others = Privileges::all_on(SecurableKind::Table);
    acl.items().iter().all(|item| {
        let [maintains, has_others] =
            [Privileges::MAINTAIN, others].map(|own| item.privileges.contains(own));
        if item.grantee == owner { has_others } else { !maintains && !has_others }
    })
}
