//! pg_policy and pg_policies.

use crate::VirtualContext;
use crate::row::{Row, Rows};
use catalog::acl::PUBLIC;
use catalog::policy::{PolicyDescriptor, PolicyExpression};
use catalog::{Catalog, Oid, TableDescriptor, VirtualTable, deparse};
use datum::{Datum, SqlType};
use syntax::schema::PolicyCommand;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_policy" => pg_policy,
        "pg_policies" => pg_policies,
        _ => return None,
    })
}

/// The policies of a database, with their tables.
pub(crate) fn all(
    catalog: &Catalog,
    database: Oid,
) -> impl Iterator<Item = (&TableDescriptor, &PolicyDescriptor)> {
    catalog
        .tables_of(database)
        .flat_map(|on| on.row_security.policies.iter().map(move |own| (&**on, own)))
}

fn letter_and_word(command: PolicyCommand) -> (u8, &'static str) {
    match command {
        PolicyCommand::All => (b'*', "ALL"),
        PolicyCommand::Select => (b'r', "SELECT"),
        PolicyCommand::Insert => (b'a', "INSERT"),
        PolicyCommand::Update => (b'w', "UPDATE"),
        PolicyCommand::Delete => (b'd', "DELETE"),
    }
}

fn pg_policy(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = all(catalog, context.database).map(|(on, policy)| {
        let roles = policy.roles.iter().copied().map(Datum::Oid);
        Row::new(table)
            .put("oid", policy.oid)
            .put("polname", &policy.name)
            .put("polrelid", on.oid)
            .put("polcmd", letter_and_word(policy.command).0)
            .put("polpermissive", policy.permissive)
            .put("polroles", Datum::array(SqlType::Oid, roles.collect()))
            .put("polqual", policy.using.as_ref().map(|own| &own.sql))
            .put("polwithcheck", policy.with_check.as_ref().map(|own| &own.sql))
            .done()
    });
    rows.collect()
}

fn pg_policies(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let name =
        |role: &Oid| if *role == PUBLIC { "public".to_owned() } else { catalog.role_name(*role) };
    let rows = all(catalog, context.database).map(|(on, policy)| {
        let roles: std::collections::BTreeSet<String> = policy.roles.iter().map(name).collect();
        let print = |own: &PolicyExpression| {
            deparse::expression(catalog, context.names(), &own.sql, on.oid, false)
        };
        Row::new(table)
            .put("schemaname", catalog.schema_name(on.schema))
            .put("tablename", &on.name)
            .put("policyname", &policy.name)
            .put("permissive", if policy.permissive { "PERMISSIVE" } else { "RESTRICTIVE" })
            .put("roles", Datum::array(SqlType::Name, roles.into_iter().map(Datum::from).collect()))
            .put("cmd", letter_and_word(policy.command).1)
            .put("qual", policy.using.as_ref().map(print))
            .put("with_check", policy.with_check.as_ref().map(print))
            .done()
    });
    rows.collect()
}
