//! `shanghai.jobs`, `shanghai.recoverable`, `shanghai.sequence_reserves`, `shanghai.versions`,
//! `shanghai.edges`, `shanghai.resource_use`, `shanghai.encryption_keys` and `shanghai.check_ranges()`.

use crate::VirtualContext;
use crate::row::{Row, time};
use catalog::builtin::roles::READ_ALL_STATS;
use catalog::{Catalog, Privileges, Securable, VirtualTable};
use datum::{Datum, SqlType};

pub(crate) fn jobs(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.jobs.iter().map(|job| {
        Row::new(table)
            .put("job_id", job.id)
            .put("kind", job.kind)
            .put("status", job.status)
            .put("description", &job.description)
            .put("role_name", job.role.as_deref())
            .put("node_id", job.node)
            .put("progress", job.progress)
            .put("bytes", job.bytes)
            .put("created_at", time(Some(job.created)))
            .put("finished_at", time(job.finished))
            .put("as_of", time(job.as_of))
            .put("error", job.error.as_deref())
            .put("warning", job.warning.as_deref())
            .done()
    });
    rows.collect()
}

pub(crate) fn sequence_reserves(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let (rights, needed) = (&context.rights, Privileges::USAGE | Privileges::SELECT);
    let shown = context.sequence_reserves.iter().filter_map(|reserve| {
        let sequence = catalog.sequence(reserve.sequence)?;
        let is_shown = rights.inherits(READ_ALL_STATS)
            || rights.has(needed, Securable::Relation(sequence.oid), catalog);
        is_shown.then_some((reserve, sequence))
    });
    let rows = shown.map(|(reserve, sequence)| {
        Row::new(table)
            .put("database_name", catalog.database(sequence.database).map(|own| own.name.as_str()))
            .put("schema_name", catalog.schema(sequence.schema).map(|own| own.name.as_str()))
            .put("sequence_name", &sequence.name)
            .put("remaining", reserve.remaining.cast_signed())
            .put("size", reserve.size.cast_signed())
            .done()
    });
    rows.collect()
}

pub(crate) fn recoverable(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.recoverable.iter().map(|object| {
        Row::new(table)
            .put("kind", object.kind)
            .put("database_name", catalog.database(object.database).map(|own| own.name.as_str()))
            .put("schema_name", object.schema.as_deref())
            .put("name", &object.name)
            .put("command", object.command)
            .put("role_name", &object.role)
            .put("removed_at", time(Some(object.removed_at)))
            .put("expires_at", time(Some(object.expires_at)))
            .done()
    });
    rows.collect()
}

pub(crate) fn versions(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.versions.iter().map(|node| {
        Row::new(table)
            .put("node_id", node.node)
            .put("release", node.release.as_deref())
            .put("binary_version", node.binary.map(u64::from))
            .put("cluster_version", node.cluster.map(u64::from))
            .put("problem", node.problem.as_deref())
            .done()
    });
    rows.collect()
}

pub(crate) fn edges(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.edges.iter().map(|edge| {
        Row::new(table)
            .put("node_id", edge.node)
            .put("state", edge.state.as_str())
            .put("locality", edge.locality.to_string())
            .put("last_contact", time(Some(edge.last_contact)))
            .put("gateway", edge.gateway)
            .put("backlog", edge.backlog)
            .put("copied_at", time(edge.copied_at))
            .put("tables_missing", edge.tables_missing)
            .put("release", &edge.release)
            .put("needs_upgrade", edge.needs_upgrade)
            .put("is_disk_full", edge.is_disk_full)
            .done()
    });
    rows.collect()
}

pub(crate) fn resource_use(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.resource_use.iter().map(|group| {
        Row::new(table)
            .put("kind", group.kind)
            .put("name", &group.name)
            .put("cpu_seconds", group.cpu_seconds)
            .put("held_back_seconds", group.held_back_seconds)
            .put("sessions_held_back", group.sessions_held_back)
            .put("memory_bytes", group.memory_bytes)
            .put("spill_bytes", group.spill_bytes)
            .put("disk_bytes", group.disk_bytes)
            .put("refusals", group.refusals)
            .put("cpu_weight", group.cpu_weight)
            .put("query_memory_share", group.query_memory_share)
            .put("spill_share", group.spill_share)
            .put("disk_limit", group.disk_limit)
            .done()
    });
    rows.collect()
}

pub(crate) fn encryption_keys(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.key_usage.iter().map(|usage| {
        let is_known = usage.problem.is_none();
        Row::new(table)
            .put("key_id", usage.key.as_deref())
            .put("node_id", usage.node)
            .put("backup_location", usage.backup_location.as_deref())
            .put("is_active", usage.is_active)
            .put("files", is_known.then_some(usage.files))
            .put("bytes", is_known.then_some(usage.bytes))
            .put("problem", usage.problem.as_deref())
            .done()
    });
    rows.collect()
}

pub(crate) fn check_ranges(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let nodes = |nodes: &[u64]| {
        Datum::array(
            SqlType::Int8,
            nodes.iter().map(|node| Datum::Int8(node.cast_signed())).collect(),
        )
    };
    let rows = context.range_checks.iter().map(|check| {
        Row::new(table)
            .put("range_id", check.range)
            .put("status", check.status())
            .put("agreeing", nodes(&check.agreeing))
            .put("differing", nodes(&check.differing))
            .put("bytes", check.bytes)
            .put("detail", Some(check.problems.join("; ")).filter(|detail| !detail.is_empty()))
            .done()
    });
    rows.collect()
}
