//! What a new cluster contains: role `shanghai`, databases `shanghai` and `postgres` with a schema
//! `public` each, and the two templates that clients expect in their lists.

use crate::builtin::{
    BOOTSTRAP_ROLE, POSTGRES_DATABASE, PUBLIC_SCHEMA, SHANGHAI_DATABASE, TEMPLATE0_DATABASE,
    TEMPLATE1_DATABASE, roles,
};
use crate::snapshot::role_graph;
use crate::{
    Catalog, DatabaseDescriptor, FIRST_NORMAL_OID, FunctionResults, RoleDescriptor,
    SchemaDescriptor, persistence,
};
use core_domain::{Key, Value};
use std::sync::Arc;

/// The catalog of a new cluster.
pub fn catalog() -> Catalog {
    catalog_with(FunctionResults::Corrected)
}

/// The same for a cluster that may be founded by nodes of the previous release, too.
pub fn catalog_with(results: FunctionResults) -> Catalog {
    let role = RoleDescriptor {
        oid: BOOTSTRAP_ROLE,
        superuser: true,
        create_role: true,
        create_db: true,
        login: true,
        replication: true,
        bypass_rls: true,
        ..RoleDescriptor::named("shanghai")
    };
    let database = |oid, name: &str, is_template, allow_connections| DatabaseDescriptor {
        oid,
        name: name.to_owned(),
        owner: BOOTSTRAP_ROLE,
        group: oid,
        is_template,
        allow_connections,
        connection_limit: -1,
        locale: None,
        publications: Vec::new(),
        event_triggers: Vec::new(),
        change_log: None,
        large_objects: crate::database::LargeObjects::default(),
        results,
    };
    let databases = [
        database(SHANGHAI_DATABASE, "shanghai", false, true),
        database(POSTGRES_DATABASE, "postgres", false, true),
        database(TEMPLATE1_DATABASE, "template1", true, false),
        database(TEMPLATE0_DATABASE, "template0", true, false),
    ];
    let schemas = databases.iter().zip(PUBLIC_SCHEMA..).map(|(database, oid)| SchemaDescriptor {
        oid,
        database: database.oid,
        name: "public".to_owned(),
        owner: roles::DATABASE_OWNER,
    });
    let mut catalog = Catalog::empty(1, FIRST_NORMAL_OID);
    schemas.for_each(|schema| catalog.put_schema(schema));
    catalog.databases = databases.into_iter().map(|d| (d.oid, Arc::new(d))).collect();
    catalog.put_role(role);
    role_graph::add_predefined_roles(&mut catalog);
    catalog
}

/// What to write under `/system/catalog` when a scan of it finds nothing.
pub fn writes(catalog: &Catalog) -> Vec<(Key, Value)> {
    persistence::snapshot(catalog)
}
