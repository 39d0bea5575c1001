//! What is shared by all databases: pg_database, pg_roles and their like, pg_settings,
//! pg_stat_activity, pg_locks, and the schema `shanghai`.

use crate::privileges::acl_column;
use crate::row::{Row, Rows, time};
use crate::{RangeInfo, VirtualContext, activity, memberships, operations};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::{Catalog, DatabaseDescriptor, Oid, RoleDescriptor, Securable, VirtualTable};
use core_domain::Key;
use datum::{Datum, SqlType};

const PG_DEFAULT: Oid = 1663;
const UTF8: i32 = 6;
const LOCALE: &str = "C.UTF-8";

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_database" => pg_database,
        "pg_authid" | "pg_roles" => roles,
        "pg_user" | "pg_shadow" => users,
        "pg_group" => pg_group,
        "pg_auth_members" => memberships::pg_auth_members,
        "pg_db_role_setting" => pg_db_role_setting,
        "pg_tablespace" => pg_tablespace,
        "pg_settings" | "pg_show_all_settings" => pg_settings,
        "pg_stat_activity" => pg_stat_activity,
        "pg_locks" => pg_locks,
        "pg_prepared_statements" => pg_prepared_statements,
        "pg_cursors" => pg_cursors,
        _ => return None,
    })
}

pub(crate) fn shanghai_rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "nodes" => nodes,
        "edges" => operations::edges,
        "index_advice" => crate::advice::index_advice,
        "ranges" => ranges,
        "conflicts" => conflicts,
        "provisional_writes" => provisional_writes,
        "events" => events,
        "jobs" => operations::jobs,
        "recoverable" => operations::recoverable,
        "resource_use" => operations::resource_use,
        "sequence_reserves" => operations::sequence_reserves,
        "check_ranges" => operations::check_ranges,
        "encryption_keys" => operations::encryption_keys,
        "versions" => operations::versions,
        "last_trace" => activity::last_trace,
        "plans" => crate::plans::plans,
        "statement_rules" => crate::plans::statement_rules,
        _ => return None,
    })
}

fn pg_database(
    table: &VirtualTable,
    catalog: &Catalog,
    _context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |d: &std::sync::Arc<DatabaseDescriptor>| {
        let locale = d.locale.clone().unwrap_or_default();
        Row::new(table)
            .put("oid", d.oid)
            .put("datname", &d.name)
            .put("datdba", d.owner)
            .put("encoding", UTF8)
            .put("datlocprovider", locale.provider())
            .put("datistemplate", d.is_template)
            .put("datallowconn", d.allow_connections)
            .put("datconnlimit", d.connection_limit)
            .put("datfrozenxid", 0u32)
            .put("datminmxid", 1u32)
            .put("dattablespace", PG_DEFAULT)
            .put("datcollate", locale.lc_collate.as_deref().unwrap_or(LOCALE))
            .put("datctype", locale.lc_ctype.as_deref().unwrap_or(LOCALE))
            // Also at 18, so that `\l` works in psql 15.
            .put("daticulocale", locale.icu.as_deref())
            .put_at_18("datlocale", locale.icu.as_deref())
            .put_at_18("dathasloginevt", false)
            .put("datcollversion", locale.version())
            .put("datacl", acl_column(Securable::Database(d.oid), catalog))
            .done()
    };
    catalog.databases().map(row).collect()
}

fn settings_of(catalog: &Catalog, role: Oid) -> Option<Datum> {
    let (_, list) = catalog.settings().find(|(scope, _)| **scope == (0, role))?;
    Some(setting_array(list))
}

fn setting_array(list: &[(String, String)]) -> Datum {
    let items = list.iter().map(|(name, value)| Datum::text(format!("{name}={value}")));
    Datum::array(SqlType::Text, items.collect())
}

/// Verifiers are shown to superusers only.
fn may_see_passwords(catalog: &Catalog, context: &VirtualContext) -> bool {
    catalog.role(context.rights.role()).is_some_and(|r| r.superuser)
}

fn roles(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let authid = table.name == "pg_authid";
    let visible = may_see_passwords(catalog, context);
    let row = |role: &std::sync::Arc<RoleDescriptor>| {
        let row = Row::new(table)
            .put("rolname", &role.name)
            .put("rolsuper", role.superuser)
            .put("rolinherit", role.inherit)
            .put("rolcreaterole", role.create_role)
            .put("rolcreatedb", role.create_db)
            .put("rolcanlogin", role.login)
            .put("rolreplication", role.replication)
            .put("rolconnlimit", role.connection_limit)
            .put("rolvaliduntil", time(role.valid_until))
            .put("rolbypassrls", role.bypass_rls)
            .put("oid", role.oid);
        if authid {
            let password = role.password.as_deref().filter(|_| visible);
            return row.put("rolpassword", password).done();
        }
        row.put("rolpassword", "********").put("rolconfig", settings_of(catalog, role.oid)).done()
    };
    catalog.roles().map(row).collect()
}

fn users(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let shadow = table.name == "pg_shadow" && may_see_passwords(catalog, context);
    let row = |role: &std::sync::Arc<RoleDescriptor>| {
        let password = if shadow { role.password.as_deref() } else { Some("********") };
        Row::new(table)
            .put("usename", &role.name)
            .put("usesysid", role.oid)
            .put("usecreatedb", role.create_db)
            .put("usesuper", role.superuser)
            .put("userepl", role.replication)
            .put("usebypassrls", role.bypass_rls)
            .put("passwd", password)
            .put("valuntil", time(role.valid_until))
            .put("useconfig", settings_of(catalog, role.oid))
            .done()
    };
    catalog.roles().filter(|r| r.login).map(row).collect()
}

fn pg_group(table: &VirtualTable, catalog: &Catalog, _context: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = |group: &std::sync::Arc<RoleDescriptor>| {
        let members = catalog.roles().filter(|r| r.member_of.iter().any(|m| m.role == group.oid));
        let members = members.map(|r| Datum::Oid(r.oid)).collect();
        Row::new(table)
            .put("groname", &group.name)
            .put("grosysid", group.oid)
            .put("grolist", Datum::array(SqlType::Oid, members))
            .done()
    };
    catalog.roles().filter(|r| !r.login).map(row).collect()
}

fn pg_db_role_setting(
    table: &VirtualTable,
    catalog: &Catalog,
    _context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = catalog.settings().map(|((database, role), list)| {
        Row::new(table)
            .put("setdatabase", *database)
            .put("setrole", *role)
            .put("setconfig", setting_array(list))
            .done()
    });
    rows.collect()
}

fn pg_tablespace(
    table: &VirtualTable,
    _catalog: &Catalog,
    _context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |(oid, name): (Oid, &str)| {
        Row::new(table).put("oid", oid).put("spcname", name).put("spcowner", BOOTSTRAP_ROLE).done()
    };
    [(PG_DEFAULT, "pg_default"), (1664, "pg_global")].into_iter().map(row).collect()
}

fn pg_settings(
    table: &VirtualTable,
    _catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.settings.iter().map(|s| {
        let choices = (!s.choices.is_empty())
            .then(|| Datum::array(SqlType::Text, s.choices.iter().map(Datum::text).collect()));
        Row::new(table)
            .put("name", &s.name)
            .put("setting", &s.value)
            .put("unit", s.unit.as_deref())
            .put("category", &s.category)
            .put("short_desc", &s.description)
            .put("context", &s.context)
            .put("vartype", &s.kind)
            .put("source", &s.source)
            .put("min_val", s.min.as_deref())
            .put("max_val", s.max.as_deref())
            .put("enumvals", choices)
            .put("boot_val", &s.boot_value)
            .put("reset_val", &s.reset_value)
            .put("pending_restart", s.pending_restart)
            .done()
    });
    rows.collect()
}

fn pg_stat_activity(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.sessions.iter().map(|s| {
        let row = Row::new(table)
            .put("datid", s.database)
            .put("datname", catalog.database(s.database).map(|d| d.name.as_str()))
            .put("pid", s.pid)
            .put("usesysid", s.role)
            .put("usename", &s.role_name)
            .put("application_name", &s.application_name);
        if !context.rights.sees_activity_of(s.role) {
            return row.put("query", crate::HIDDEN_TEXT).done();
        }
        row.put("client_addr", s.client_address.as_deref())
            .put("client_port", s.client_port.unwrap_or(-1))
            .put("backend_start", time(Some(s.started)))
            .put("xact_start", time(s.transaction_started))
            .put("query_start", time(s.query_started))
            .put("state_change", time(s.state_changed))
            .put("wait_event_type", s.wait_event.map(|(kind, _)| kind))
            .put("wait_event", s.wait_event.map(|(_, name)| name))
            .put("state", &s.state)
            .put("backend_xid", s.transaction.map(|id| id as i64))
            .put("query_id", s.query_id)
            .put("query", &s.query)
            .put("backend_type", "client backend")
            .done()
    });
    rows.collect()
}

fn pg_locks(table: &VirtualTable, _catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.locks.iter().map(|lock| {
        // A prepared transaction has no session.
        let pid = Some(lock.pid).filter(|pid| *pid != 0);
        let virtual_transaction = format!("{}/{}", pid.unwrap_or(-1), lock.holder);
        Row::new(table)
            .put("locktype", lock.kind)
            .put("database", lock.database)
            .put("relation", lock.relation)
            .put("virtualxid", lock.virtual_id.as_deref())
            .put("transactionid", lock.transaction.map(|id| id as i64))
            .put("classid", lock.advisory.map(|(class, ..)| class))
            .put("objid", lock.advisory.map(|(_, object, _)| object))
            .put("objsubid", lock.advisory.map(|(.., sub)| sub))
            .put("virtualtransaction", virtual_transaction)
            .put("pid", pid)
            .put("mode", lock.mode)
            .put("granted", lock.granted)
            .put("fastpath", false)
            .done()
    });
    rows.collect()
}

fn pg_prepared_statements(
    table: &VirtualTable,
    _catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.prepared.iter().map(|p| {
        let types = |all: &[u32]| {
            Datum::array(SqlType::Regtype, all.iter().copied().map(Datum::Oid).collect())
        };
        Row::new(table)
            .put("name", &p.name)
            .put("statement", &p.statement)
            .put("prepare_time", time(Some(p.prepared)))
            .put("parameter_types", types(&p.parameters))
            .put_at_18("result_types", p.results.as_deref().map_or(Datum::Null, types))
            .put("from_sql", p.from_sql)
            .done()
    });
    rows.collect()
}

fn pg_cursors(
    table: &VirtualTable,
    _catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.cursors.iter().map(|cursor| {
        Row::new(table)
            .put("name", &cursor.name)
            .put("statement", &cursor.statement)
            .put("is_holdable", cursor.is_holdable)
            .put("is_binary", cursor.is_binary)
            .put("is_scrollable", cursor.is_scrollable)
            .put("creation_time", time(Some(cursor.declared)))
            .done()
    });
    rows.collect()
}

fn nodes(table: &VirtualTable, _catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.nodes.iter().map(|node| {
        let has = |range: &&RangeInfo| {
            [&range.voters, &range.learners, &range.nonvoters]
                .iter()
                .any(|on| on.contains(&node.id))
        };
        let leads = |range: &&RangeInfo| range.leader == Some(node.id);
        let ranges = &context.ranges;
        Row::new(table)
            .put("node_id", node.id as i64)
            .put("state", &node.state)
            .put("locality", &node.locality)
            .put("rpc_address", &node.rpc_address)
            .put("sql_address", &node.sql_address)
            .put("http_address", &node.http_address)
            .put("started_at", time(node.started))
            .put("ranges", ranges.iter().filter(has).count() as i64)
            .put("leaders", ranges.iter().filter(leads).count() as i64)
            .put("suspicion", node.suspicion)
            .put("version", &node.version)
            .put("is_local", node.is_local)
            .done()
    });
    rows.collect()
}

fn ranges(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let ids = |list: &[u64]| {
        Datum::array(SqlType::Int8, list.iter().map(|id| Datum::Int8(*id as i64)).collect())
    };
    let rows = context.ranges.iter().map(|range| {
        let of = range.span.start.table().and_then(|id| catalog.table_by_storage(id));
        Row::new(table)
            .put("range_id", range.id as i64)
            .put("start_key", context.rights.readable_key(&range.span.start, catalog))
            .put("end_key", context.rights.readable_key(&range.span.end, catalog))
            .put("generation", range.generation as i64)
            .put("database", database_of(&range.span.start, catalog))
            .put("table_name", of.map(|t| t.name.as_str()))
            .put("leader_node", range.leader.map(|n| n as i64))
            .put("voters", ids(&range.voters))
            .put("learners", ids(&range.learners))
            .put("size_bytes", range.size_bytes.map(|n| n as i64))
            .put("nonvoters", ids(&range.nonvoters))
            .done()
    });
    rows.collect()
}

fn database_of<'a>(key: &Key, catalog: &'a Catalog) -> Option<&'a str> {
    let group = key.table()?.group;
    catalog.databases().find(|database| database.group == group).map(|found| found.name.as_str())
}

fn conflicts(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.conflicts.iter().map(|conflict| {
        let is_readable = conflict.is_readable(&context.rights, catalog);
        let if_readable = |text: &Option<String>| text.clone().filter(|_| is_readable);
        Row::new(table)
            .put("id", &conflict.id)
            .put("database", database_of(&conflict.key, catalog))
            .put("table_name", &conflict.table)
            .put("strategy", &conflict.strategy)
            .put("outcome", &conflict.outcome)
            .put("is_open", conflict.is_open)
            .put("reason", if_readable(&conflict.reason))
            .put("before", if_readable(&conflict.before))
            .put("ours", if_readable(&conflict.ours))
            .put("theirs", if_readable(&conflict.theirs))
            .put("written_at", time(Some(conflict.written)))
            .done()
    });
    rows.collect()
}

fn provisional_writes(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.provisional_writes.iter().map(|write| {
        let of = write.key.table().and_then(|id| catalog.table_by_storage(id));
        Row::new(table)
            .put("id", &write.id)
            .put("node_id", write.node as i64)
            .put("database", database_of(&write.key, catalog))
            .put("table_name", of.map(|table| table.name.as_str()))
            .put("row_key", context.rights.readable_key(&write.key, catalog))
            .put("deletes", write.deletes)
            .put("written_at", time(Some(write.written)))
            .done()
    });
    rows.collect()
}

fn events(table: &VirtualTable, _catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.events.iter().map(|event| {
        Row::new(table)
            .put("happened_at", time(Some(event.happened)))
            .put("seen_by", event.seen_by as i64)
            .put("kind", event.kind)
            .put("node_id", event.node.map(|node| node as i64))
            .put("range_id", event.range.map(|range| range as i64))
            .put("table_name", event.table.as_deref())
            .put("description", &event.description)
            .done()
    });
    rows.collect()
}
