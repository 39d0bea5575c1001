//! What one DROP or TRUNCATE removes.

use super::store::{Entry, Kind, Point, Removed};
use catalog::placement::is_placement;
use catalog::temporary::is_temporary;
use catalog::{Catalog, Oid, TableDescriptor, difference};
use core_domain::dropped::kept_row;
use core_domain::{LockMode, LockedValue};
use executor::execution::ExecContext;
use plan::DdlPlan;
use schema_changes::CatalogUpdate;
use sql_error::SqlResult;
use std::sync::Arc;
use syntax::options::ObjectKind;

/// An entry must fit into one row.
const SPANS_MAX: usize = 5000;

#[derive(Clone)]
pub struct Loss {
    pub(super) entry: Arc<Entry>,
    /// The catalog that the statement has changed.
    pub(super) before: Arc<Catalog>,
}

impl Loss {
    /// Takes the dropped spans of `update` over, if `plan` removes something that other transactions have known.
    pub(crate) fn keep(
        plan: &DdlPlan,
        update: &mut CatalogUpdate,
        committed: &Catalog,
        ctx: &ExecContext,
    ) -> SqlResult<Option<Self>> {
        let objects = removed_by(plan, &ctx.catalog, &update.catalog, committed);
        let sequences = [&update.dropped_sequences[..], &update.restarted_sequences].concat();
        if objects.is_empty() || update.dropped_spans.len().max(sequences.len()) > SPANS_MAX {
            return Ok(None);
        }
        let spans = std::mem::take(&mut update.dropped_spans);
        for (key, value) in spans.iter().map(kept_row) {
            ctx.txn.put(key, value)?;
        }
        let entry = Entry {
            point: Point::default(),
            is_truncation: matches!(plan, DdlPlan::Truncate { .. }),
            role: ctx.host.effective().identity.user.to_string(),
            removed_at: 0,
            weight: 0,
            objects,
            spans,
            sequences: Vec::from_iter(sequences.into_iter().map(|oid| (oid, Vec::new()))),
        };
        Ok(Some(Self { entry: Arc::new(entry), before: ctx.catalog.without_temporary() }))
    }

    /// Reads the states of its sequences, which are about to be locked and replaced.
    pub(crate) async fn save_sequences(&mut self, ctx: &ExecContext) -> SqlResult<()> {
        let sequences = &mut Arc::make_mut(&mut self.entry).sequences;
        sequences.retain(|(oid, _)| !is_temporary(*oid));
        if sequences.is_empty() {
            return Ok(());
        }
        let keys =
            Vec::from_iter(sequences.iter().map(|(oid, _)| catalog::keys::sequence_key(*oid)));
        let states = ctx.txn.claim(&keys, LockMode::Exclusive, ctx.wait()).await?;
        for ((_, saved), state) in sequences.iter_mut().zip(states) {
            if let LockedValue::Locked { value: Some(value), .. } = state {
                *saved = value.to_vec();
            }
        }
        sequences.retain(|(_, saved)| !saved.is_empty());
        Ok(())
    }
}

/// Empty if a placement rule goes with them: kept rows would spread to the nodes that it has ruled out.
fn removed_by(
    plan: &DdlPlan,
    before: &Catalog,
    after: &Catalog,
    committed: &Catalog,
) -> Vec<Removed> {
    let emptied = difference::changed_tables(before, after).filter_map(|(old, new)| {
        old.filter(|old| !is_temporary(old.oid) && new.is_none_or(|new| new.id != old.id))
    });
    let tables = Vec::from_iter(emptied);
    let has_rule =
        |table: &TableDescriptor| table.options.iter().any(|(name, _)| is_placement(name));
    let is_placed = |table: &&Arc<TableDescriptor>| {
        has_rule(table) || before.ancestors(table.oid).any(|own| has_rule(own))
    };
    if tables.iter().any(is_placed) {
        return Vec::new();
    }
    let object = |kind, oid, database, name: &str| Removed {
        kind,
        oid,
        database,
        schema: String::new(),
        name: name.to_owned(),
    };
    let schemas: &[Oid] = match plan {
        DdlPlan::DropDatabase { name, .. } => {
            let has_rule = |oid| {
                let own = before.settings().filter(|(scope, _)| scope.0 == oid);
                own.flat_map(|(_, list)| list.iter()).any(|(name, _)| is_placement(name))
            };
            let database = before.database_named(name).filter(|own| !has_rule(own.oid));
            return Vec::from_iter(
                database.map(|own| object(Kind::Database, own.oid, own.oid, name)),
            );
        }
        DdlPlan::Drop { kind: ObjectKind::Schema, objects, .. } => objects,
        DdlPlan::Drop { .. } | DdlPlan::Truncate { .. } | DdlPlan::DropOwned { .. } => &[],
        _ => return Vec::new(),
    };
    let schemas = schemas.iter().filter_map(|oid| committed.schema(*oid).and(before.schema(*oid)));
    let tables =
        tables.into_iter().filter(|own| committed.table(own.oid).is_some()).map(|own| Removed {
            schema: before.schema_name(own.schema).unwrap_or_default().to_owned(),
            ..object(Kind::Table, own.oid, own.database, &own.name)
        });
    schemas
        .map(|own| object(Kind::Schema, own.oid, own.database, &own.name))
        .chain(tables)
        .collect()
}
