//! SET CONSTRAINTS, and the constraints that wait for the transaction's end.

use crate::state::Session;
use crate::state::transaction::Block;
use catalog::{Catalog, TableDescriptor};
use core_domain::out_of_line;
use executor::execution::ExecContext;
use executor::write::{deferred, deferred_unique, exclusion, fire_deferred};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// `names`: `None` for ALL.
pub(super) async fn set_constraints(
    session: &mut Session,
    names: Option<&[(Option<String>, String)]>,
    deferred: bool,
) -> SqlResult<()> {
    let in_block = session.txn.block != Block::None || session.routines.is_nested();
    if !in_block {
        session.core.notice(SqlError::warning(
            "25P01",
            "SET CONSTRAINTS can only be used in transaction blocks",
        ));
    }
    let constraints = match names {
        Some(names) => Some(deferrable_constraints(session, names, deferred).await?),
        None => None,
    };
    if !in_block {
        return Ok(());
    }
    session.core.deferred.lock().timing.set(constraints.as_deref(), deferred);
    match deferred {
        true => Ok(()),
        false => check_deferred(session, constraints.as_deref()).await,
    }
}

async fn deferrable_constraints(
    session: &mut Session,
    names: &[(Option<String>, String)],
    deferred: bool,
) -> SqlResult<Vec<u32>> {
    let catalog = session.catalog().await?;
    let mut found = Vec::new();
    let database = session.database.oid;
    for (schema, name) in names {
        let searched = match schema {
            Some(schema) => Vec::from_iter(catalog.schema_oid(database, schema)),
            None => catalog.search_schemas(database, &session.effective.schemas),
        };
        let of_schema = |schema: Option<u32>| -> Vec<(u32, bool)> {
            let tables = catalog.tables_of(database);
            let tables = tables.filter(|table| schema.is_none_or(|own| own == table.schema));
            tables.flat_map(|table| named(table, name, &catalog)).collect()
        };
        // Programs of earlier releases may name a constraint outside the search path.
        let mut lists = searched.into_iter().map(Some).chain([None]).map(of_schema);
        let all = lists.find(|own| !own.is_empty()).unwrap_or_default();
        if deferred && !all.is_empty() && all.iter().all(|(_, is_deferrable)| !*is_deferrable) {
            let message = format!("constraint \"{name}\" is not deferrable");
            return Err(SqlError::new("42809", message));
        }
        found.extend(all.iter().map(|(oid, _)| *oid));
        if all.is_empty() {
            let message = format!("constraint \"{name}\" does not exist");
            return Err(SqlError::new("42704", message));
        }
    }
    Ok(found)
}

/// Checks what was put off; of `constraints`, if any are given.
///
/// # Errors
/// 23503, 23505, 23P01, and those of triggers.
pub(crate) async fn check_deferred(
    session: &mut Session,
    constraints: Option<&[u32]>,
) -> SqlResult<()> {
    if session.core.deferred.lock().is_empty() {
        return Ok(());
    }
    let (core, limits) = (session.core.clone(), session.limits());
    // Triggers come first, because their writes may need checks, too.
    if !core.deferred.lock().triggers.is_empty() {
        tokio::select! {
            biased;
            fired = out_of_line(|| fire_deferred_triggers(session, constraints)) => fired?,
            error = core.limit_reached(limits) => return Err(error),
        }
    }
    // It may have become READ ONLY since it wrote.
    let read_only = std::mem::take(&mut session.txn.read_only);
    // An interrupted `begin_as_owner` does not restore it.
    let effective = session.effective.clone();
    let checked = Box::pin(async {
        let entries = core.deferred.lock().entries_of(constraints);
        for (table, entries) in entries {
            let Some(ctx) = begin_check(session, table).await? else { continue };
            deferred_unique::check(&ctx, table, entries).await?;
        }
        let exclusions = core.deferred.lock().exclusions.of(constraints);
        for (of, keys) in exclusions {
            let Some(ctx) = begin_check(session, of.0).await? else { continue };
            session.lending(exclusion::check(&ctx, of, &keys)).await?;
        }
        let put_off = core.deferred.lock().of(constraints);
        for (of, references) in put_off {
            let Some(ctx) = begin_check(session, of.0).await? else { continue };
            deferred::check(&ctx, of, references).await?;
        }
        Ok(())
    });
    let result = tokio::select! {
        biased;
        checked = checked => checked,
        error = core.limit_reached(limits) => Err(error),
    };
    (session.txn.read_only, session.effective) = (read_only, effective);
    result
}

async fn fire_deferred_triggers(
    session: &mut Session,
    constraints: Option<&[u32]>,
) -> SqlResult<()> {
    // The statements of the triggers take their own locks.
    let ctx = session.begin_like("SELECT").await?;
    session.lending(fire_deferred(&ctx, constraints)).await
}

/// Begins a statement with the locks of an INSERT into `table`; `None` if that has been dropped.
async fn begin_check(session: &mut Session, table: u32) -> SqlResult<Option<Arc<ExecContext>>> {
    let catalog = session.catalog().await?;
    let Some(table) = catalog.table(table) else { return Ok(None) };
    let code = session.server.shared.codes.get(table, &catalog)?;
    let insert = format!("INSERT INTO {} DEFAULT VALUES", code.quoted_name());
    session.begin_as_owner(&code, &insert).await.map(Some)
}

/// The constraints and constraint triggers of `table` with this name, and their clones in its partitions. Returns the
/// OID of each, and whether it is deferrable.
fn named(table: &TableDescriptor, name: &str, catalog: &Catalog) -> Vec<(u32, bool)> {
    let mut found = Vec::new();
    if let Some(constraint) = table.constraint_named(name) {
        found.push((constraint.oid, constraint.deferrable));
        for clone in catalog.partition_tree(table.oid).into_iter().flat_map(|own| &own.constraints)
        {
            if found.iter().any(|(oid, _)| clone.parent == Some(*oid)) {
                found.push((clone.oid, clone.deferrable));
            }
        }
    }
    // The clones of a trigger have its name.
    let triggers = table.triggers.iter().filter(|trigger| trigger.name == name);
    found.extend(
        triggers.filter_map(|trigger| trigger.constraint).map(|own| (own.oid, own.deferrable)),
    );
    found
}
