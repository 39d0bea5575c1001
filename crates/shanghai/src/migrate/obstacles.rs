//! What would stop a move or its way back, although the schema loads. Each function returns sentences for the user.

use super::tables::{COLUMNS, IS_MOVED, Table, USER_RELATIONS, has_generated_identity};
use super::{show_progress, texts};
use anyhow::Result;
use pgstream::{Client, literal};

/// A row with less text fits any cluster. Shanghai is asked about larger ones.
const ROW_TEXT_BYTES_MIN: u64 = 2 << 20;
const NAMES_TRIED: usize = 10_000;

/// A column of `regclass` or a similar type. Its values move as names, which Shanghai may lack or find ambiguous.
pub(super) struct ObjectNames {
    column: String,
    /// A query that reads its distinct values.
    trial: String,
}

pub(super) async fn source_flaws(source: &mut Client) -> Result<Vec<String>> {
    let flaws = format!(
        "SELECT flaw FROM (VALUES
            (current_setting('server_version_num')::int < 150000, 'it must be PostgreSQL 15 or later'),
            (current_setting('wal_level') <> 'logical', 'it needs wal_level = logical, and a restart'),
            (pg_is_in_recovery(), 'it is a standby'),
            (current_setting('event_triggers', true) = 'off', 'it needs event_triggers = on'),
            (current_setting('max_replication_slots')::int < (SELECT count(*) + 2 FROM pg_replication_slots), 'it needs two free replication slots')
         ) AS checks (applies, flaw) WHERE applies
         UNION ALL SELECT concat(c.oid::regclass, ' needs a replica identity without generated columns') FROM {USER_RELATIONS} AND {IS_MOVED} AND {}",
        has_generated_identity()
    );
    texts(source, &flaws).await
}

/// It reads only the catalog.
pub(super) async fn unsupported(source: &mut Client) -> Result<Vec<String>> {
    let all = format!(
        "SELECT concat('PostgreSQL does not publish the rows of the unlogged table ', c.oid::regclass)
         FROM {USER_RELATIONS} AND relkind = 'r' AND relpersistence = 'u'
         UNION ALL SELECT concat(c.oid::regclass, ' has a deferrable primary key, which Shanghai checks row by row: SET id = id + 1 would stop the move')
         FROM {USER_RELATIONS} AND {IS_MOVED} AND c.oid IN (SELECT indrelid FROM pg_index WHERE indisprimary AND NOT indimmediate) ORDER BY 1"
    );
    let mut all = texts(source, &all).await?;
    all.extend(path_dependent_functions(source, false).await?);
    Ok(all)
}

pub(super) async fn warnings(source: &mut Client, target: &mut Client) -> Result<Vec<String>> {
    let triggers = "SELECT format('the trigger %I on %s fires again when Shanghai applies a row', tgname, tgrelid::regclass)
        FROM pg_trigger WHERE tgenabled IN ('A', 'R')";
    let mut all = texts(source, triggers).await?;
    let order =
        "SELECT string_agg(word, ' ' ORDER BY word) FROM unnest(ARRAY['a', 'B', 'z', 'ä']) word";
    if source.row(order).await? != target.row(order).await? {
        all.push(
            "the two databases sort text differently: create the target with the source's locale"
                .to_owned(),
        );
    }
    Ok(all)
}

pub(super) async fn to_way_back(source: &mut Client) -> Result<Vec<String>> {
    let all = format!(
        "SELECT 'the source needs max_logical_replication_workers above 0' WHERE current_setting('max_logical_replication_workers') = '0'
         UNION ALL SELECT concat('PostgreSQL applies no rows to ', c.oid::regclass, ' under FORCE ROW LEVEL SECURITY')
         FROM {USER_RELATIONS} AND {IS_MOVED} AND relrowsecurity AND relforcerowsecurity AND current_setting('server_version_num')::int >= 160000
         AND relowner IN (SELECT oid FROM pg_roles WHERE NOT rolsuper AND NOT rolbypassrls)"
    );
    let mut all = texts(source, &all).await?;
    all.extend(path_dependent_functions(source, true).await?);
    Ok(all)
}

/// Scans the tables that have values stored out of line.
pub(super) async fn large_rows(source: &mut Client, target: &mut Client) -> Result<Vec<String>> {
    let tables = format!(
        "SELECT nspname, relname, string_agg(format(CASE WHEN base IN ('text', 'varchar') THEN 'coalesce(octet_length(%I), 0)::int8'
                 WHEN base = 'bytea'::regtype THEN '2 * coalesce(octet_length(%I), 0)::int8' ELSE 'octet_length(concat(%I))::int8' END, attname), ' + ')
         FROM (SELECT c.oid, nspname, relname FROM {USER_RELATIONS} AND {IS_MOVED} AND pg_relation_size(reltoastrelid) > 0) c,
             LATERAL (SELECT attname, (SELECT coalesce(nullif(typbasetype, 0), t.oid)::regtype FROM pg_type t WHERE t.oid = atttypid) AS base
                 FROM {COLUMNS} AND attgenerated <> 'v') a
         GROUP BY 1, 2"
    );
    let mut found = Vec::new();
    for row in source.query(&tables).await? {
        let (table, size) = (Table::of(&row), row.text(2));
        show_progress(&format!("Looking for large rows in {table}"));
        let largest = format!(
            "SELECT ctid, {size} FROM ONLY {} WHERE {size} >= {ROW_TEXT_BYTES_MIN} ORDER BY 2 DESC LIMIT 1",
            table.sql()
        );
        for large in source.query(&largest).await? {
            let (place, bytes) = (literal(large.text(0)), large.parse::<u64>(1)?);
            if let Some(error) = refusal(target, bytes).await? {
                found.push(format!(
                    "{table} has a row over the size limit: {bytes} bytes as text, at ctid {place} ({error})"
                ));
            }
        }
    }
    Ok(found)
}

/// Why Shanghai does not take a value of this size. That depends on its memory.
async fn refusal(target: &mut Client, bytes: u64) -> Result<Option<pgstream::Error>> {
    let bytes = bytes.min(1 << 30);
    target.query("BEGIN; CREATE TEMP TABLE trial (value text)").await?;
    let tried =
        target.query(&format!("INSERT INTO pg_temp.trial VALUES (repeat('x', {bytes}))")).await;
    target.query("ROLLBACK").await?;
    match tried {
        Err(error) if ["53200", "54000"].contains(&error.sqlstate.as_str()) => Ok(Some(error)),
        tried => Ok(tried.map(|_| None)?),
    }
}

/// Scans the tables that have such columns. A domain is read as its base type, because its checks are users' code.
pub(super) async fn object_names(source: &mut Client) -> Result<Vec<ObjectNames>> {
    let columns = format!(
        "WITH RECURSIVE naming (type, base) AS (
             SELECT oid, oid FROM pg_type WHERE oid < 12000 AND typname ~ '^_?reg' UNION SELECT oid, base FROM naming, pg_type WHERE typbasetype = type)
         SELECT nspname, relname, quote_ident(attname), base::regtype FROM naming, pg_attribute, {USER_RELATIONS} AND {IS_MOVED}
         AND attrelid = c.oid AND atttypid = type AND attgenerated = '' ORDER BY 1, 2, 3"
    );
    let mut all = Vec::new();
    for row in source.query(&columns).await? {
        let (table, column, ty) = (Table::of(&row), row.text(2), row.text(3));
        show_progress(&format!("Looking for names of objects in {table}"));
        let distinct = format!(
            "SELECT DISTINCT {column}::{ty} FROM ONLY {} WHERE {column} IS NOT NULL LIMIT {NAMES_TRIED}",
            table.sql()
        );
        let names = texts(source, &distinct).await?;
        let names = Vec::from_iter(names.iter().map(|name| literal(name))).join(", ");
        let trial = format!("SELECT name::{ty} FROM unnest(ARRAY[{names}]::text[]) name");
        all.push(ObjectNames { column: format!("{table}.{column}"), trial });
    }
    Ok(all)
}

/// `target` is in the transaction that has loaded the schema.
pub(super) async fn unreadable(target: &mut Client, all: &[ObjectNames]) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for ObjectNames { column, trial } in all {
        target.query("SAVEPOINT trial").await?;
        match target.query(trial).await {
            Ok(_) => {}
            Err(error) if error.is_transient() => return Err(error.into()),
            Err(error) => found.push(format!("{column} has a value that cannot be read: {error}")),
        }
        target.query("ROLLBACK TO trial; RELEASE trial").await?;
    }
    Ok(found)
}

async fn path_dependent_functions(source: &mut Client, is_way_back: bool) -> Result<Vec<String>> {
    let sql = include_str!("unqualified.sql").replace("{is_way_back}", &is_way_back.to_string());
    texts(source, &sql).await
}
