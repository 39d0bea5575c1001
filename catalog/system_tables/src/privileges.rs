//! Privileges as system relations show them: ACL columns, pg_default_acl, and information_schema's views of grants and roles.

use crate::context::sought::stored;
use crate::row::{Row, Rows, database, yes_no};
use crate::{VirtualContext, shared_depend};
use catalog::acl::{Acl, AclItem, PUBLIC};
use catalog::snapshot::role_graph;
use catalog::types::TypeKind;
use catalog::{Catalog, Oid, Privileges, Relation, Securable, VirtualTable};
use datum::{Datum, PgVersion, SqlType};
use syntax::schema::SecurableKind;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_default_acl" => pg_default_acl,
        "pg_shdepend" => shared_depend::pg_shdepend,
        "udt_privileges" | "role_udt_grants" => udt_privileges,
        "table_privileges" | "role_table_grants" => table_privileges,
        "column_privileges" | "role_column_grants" => column_privileges,
        "usage_privileges" | "role_usage_grants" => usage_privileges,
        "enabled_roles" => enabled_roles,
        "applicable_roles" | "administrable_role_authorizations" => applicable_roles,
        _ => return None,
    })
}

/// The value of `nspacl` and the like.
pub(crate) fn acl_column(object: Securable, catalog: &Catalog) -> Option<Datum> {
    catalog.explicit_acl(object).map(|acl| array(&acl, catalog))
}

/// The value of `relacl`.
pub(crate) fn relation_acl(oid: Oid, catalog: &Catalog, version: PgVersion) -> Option<Datum> {
    let object = Securable::Relation(oid);
    let acl = catalog.explicit_acl(object)?;
    let owner = (catalog.kind_of(object) == SecurableKind::Table).then(|| catalog.owner(object));
    Some(array(&acl.shown_at(version, owner), catalog))
}

/// `pg_get_acl`: the ACL column of the object's row in the system catalog `class`.
pub fn object_acl(
    catalog: &Catalog,
    version: PgVersion,
    (class, oid, column): (Oid, Oid, i32),
) -> Option<Datum> {
    use catalog::builtin::class;
    let object = match class {
        class::RELATION if column == 0 => return relation_acl(oid, catalog, version),
        class::RELATION => {
            Securable::Column(oid, catalog::ColumnId(i16::try_from(column).ok()?.cast_unsigned()))
        }
        class::NAMESPACE => Securable::Schema(oid),
        class::DATABASE => Securable::Database(oid),
        class::PROC => Securable::Routine(oid),
        class::TYPE => Securable::Type(oid),
        _ => return None,
    };
    acl_column(object, catalog)
}

/// An ACL as the catalogs show it.
pub fn array(acl: &Acl, catalog: &Catalog) -> Datum {
    Datum::array(SqlType::Text, acl.texts(catalog).into_iter().map(Datum::from).collect())
}

/// The catalog without the relations on which the session has no privilege. information_schema shows only these.
pub(crate) fn accessible(catalog: &Catalog, context: &VirtualContext) -> Catalog {
    let (mut accessible, rights) = (catalog.clone(), &context.rights);
    for oid in stored(catalog, context).map(|relation| relation.oid()) {
        if !rights.owns(Securable::Relation(oid), catalog)
            && (rights.privileges_on_any_column(oid, catalog) - Privileges::MAINTAIN).is_empty()
        {
            accessible.remove_table(oid);
            accessible.remove_view(oid);
            accessible.remove_sequence(oid);
        }
    }
    accessible
}

fn pg_default_acl(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = catalog.default_acls().filter(|own| own.database == context.database).map(|own| {
        let kind = match own.kind {
            SecurableKind::Table | SecurableKind::Column => b'r',
            SecurableKind::Sequence => b'S',
            SecurableKind::Function => b'f',
            SecurableKind::Type => b'T',
            SecurableKind::LargeObject => b'L',
            SecurableKind::Schema => b'n',
            SecurableKind::Database => b'd',
        };
        let owner = (own.kind == SecurableKind::Table && own.schema == 0).then_some(own.role);
        Row::new(table)
            .put("oid", own.oid)
            .put("defaclrole", own.role)
            .put("defaclnamespace", own.schema)
            .put("defaclobjtype", kind)
            .put("defaclacl", array(&own.acl.shown_at(context.types.version, owner), catalog))
            .done()
    });
    rows.collect()
}

/// A row for each privilege among `listed` in `acl`, as far as the session takes part in the grant.
pub(crate) fn grants<'t>(
    table: &'t VirtualTable,
    (acl, owner, listed): (&Acl, Oid, Privileges),
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<(Privileges, Row<'t>)> {
    // The `role_` views leave out what the session has only through PUBLIC.
    let shows_public = !table.name.starts_with("role_");
    let is_shown = |item: &&AclItem| {
        context.rights.inherits(item.grantor)
            || if item.grantee == PUBLIC {
                shows_public
            } else {
                context.rights.inherits(item.grantee)
            }
    };
    let mut rows = Vec::new();
    for item in acl.items().iter().filter(is_shown) {
        let grantable = item.grantable
            | Acl::default()
                .grantable_by(&role_graph::inherited_roles(catalog, item.grantee), owner);
        let grantee = if item.grantee == PUBLIC {
            "PUBLIC".to_owned()
        } else {
            catalog.role_name(item.grantee)
        };
        for (word, privilege) in (item.privileges & listed).iter_names() {
            let row = Row::new(table)
                .put("grantor", catalog.role_name(item.grantor))
                .put("grantee", &grantee)
                .put("privilege_type", word)
                .put("is_grantable", yes_no(grantable.contains(privilege)));
            rows.push((privilege, row));
        }
    }
    rows
}

fn tables_and_views<'c>(
    catalog: &'c Catalog,
    context: &VirtualContext,
) -> impl Iterator<Item = Relation<'c>> {
    stored(catalog, context)
        .filter(|relation| matches!(relation, Relation::Table(_) | Relation::View(_)))
}

fn of_relation<'t>(
    row: Row<'t>,
    relation: &Relation<'_>,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Row<'t> {
    row.put("table_catalog", database(catalog, context))
        .put("table_schema", catalog.schema_name(relation.schema()))
        .put("table_name", relation.name())
}

fn table_privileges(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for relation in tables_and_views(catalog, context) {
        let acl = catalog.acl(Securable::Relation(relation.oid()));
        for (privilege, row) in grants(
            table,
            (&acl, relation.owner(), Privileges::all_on(SecurableKind::Table)),
            catalog,
            context,
        ) {
            let row = of_relation(row, &relation, catalog, context);
            rows.push(row.put("with_hierarchy", yes_no(privilege == Privileges::SELECT)).done());
        }
    }
    rows
}

fn column_privileges(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for relation in tables_and_views(catalog, context) {
        for (id, name) in relation.columns() {
            let mut acl = catalog.acl(Securable::Relation(relation.oid())).into_owned();
            acl.merge(&catalog.acl(Securable::Column(relation.oid(), id)));
            for (_, row) in grants(
                table,
                (&acl, relation.owner(), Privileges::all_on(SecurableKind::Column)),
                catalog,
                context,
            ) {
                rows.push(
                    of_relation(row, &relation, catalog, context).put("column_name", name).done(),
                );
            }
        }
    }
    rows
}

fn usage_privileges(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for sequence in catalog.sequences_of(context.database) {
        let acl = catalog.acl(Securable::Relation(sequence.oid));
        for (_, row) in grants(table, (&acl, sequence.owner, Privileges::USAGE), catalog, context) {
            let row = row
                .put("object_catalog", database(catalog, context))
                .put("object_schema", catalog.schema_name(sequence.schema))
                .put("object_name", &sequence.name)
                .put("object_type", "SEQUENCE");
            rows.push(row.done());
        }
    }
    rows
}

/// Of composite types and row types. A type always has the default ACL.
fn udt_privileges(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let composites = catalog
        .types_of(context.database)
        .filter(|own| matches!(own.kind, TypeKind::Composite(_)))
        .map(|own| (own.schema, own.name.clone(), own.owner));
    let row_types = tables_and_views(catalog, context)
        .map(|own| (own.schema(), own.name().to_owned(), own.owner()));
    let mut rows = Vec::new();
    for (schema, name, owner) in composites.chain(row_types) {
        let acl = Acl::default_for(SecurableKind::Type, owner);
        for (_, row) in grants(table, (&acl, owner, Privileges::USAGE), catalog, context) {
            let row = row
                .put("udt_catalog", database(catalog, context))
                .put("udt_schema", catalog.schema_name(schema))
                .put("udt_name", &name)
                .put("privilege_type", "TYPE USAGE");
            rows.push(row.done());
        }
    }
    rows
}

fn enabled_roles(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let enabled = catalog.roles().filter(|role| context.rights.inherits(role.oid));
    enabled.map(|role| Row::new(table).put("role_name", &role.name).done()).collect()
}

fn applicable_roles(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for member in catalog.roles().filter(|role| context.rights.inherits(role.oid)) {
        for grant in member
            .member_of
            .iter()
            .filter(|grant| grant.admin_option || table.name == "applicable_roles")
        {
            let row = Row::new(table)
                .put("grantee", &member.name)
                .put("role_name", catalog.role_name(grant.role))
                .put("is_grantable", yes_no(grant.admin_option));
            rows.push(row.done());
        }
    }
    rows
}
