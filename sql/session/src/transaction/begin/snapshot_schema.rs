//! A statement reads schema and rows as of one timestamp. This module decides whether a plan fits a snapshot.
//!
//! Statements are planned on the newest catalog. A snapshot that is not taken yet moves up to the last change of the objects that
//! the plan depends on ([`schema_since`]). A snapshot that is kept cannot move: that of REPEATABLE READ or
//! SERIALIZABLE, of AS OF SYSTEM TIME, or of a stable function's caller. The plan is then compared with the catalog at the snapshot:
//!
//! ```text
//! since the snapshot                                         the statement
//! a new index or NOT NULL constraint                         is planned without it
//! a table was created, truncated, rewritten or refreshed     fails
//! a partition was attached, detached or dropped              fails
//! a name now means another relation, column, field or label  fails
//! a view, routine or policy was replaced                     fails
//! anything else, such as a new nullable column               runs as planned
//! ```
//!
//! The transaction's own changes never fail it.

use crate::planning;
use crate::prepared::{Prepared, VersionedPlan};
use crate::server::Server;
use crate::state::Session;
use catalog::routine::RoutineDescriptor;
use catalog::temporary::is_temporary;
use catalog::types::TypeKind;
use catalog::{Catalog, ColumnDescriptor, FIRST_NORMAL_OID, IndexState, Oid, TableDescriptor};
use core_domain::Timestamp;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use datum::SqlType;
use plan::{DdlPlan, Plan, Planned, RelationUse};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::locks::TableLockMode;
use syntax::schema::PartitionBound;

/// From this timestamp on, the objects that `plan` depends on have been as it was planned.
pub(crate) fn schema_since(server: &Server, plan: &VersionedPlan) -> Timestamp {
    if is_planted(PlantedBug::NewSchemaMeetsOldSnapshot) {
        return Timestamp::ZERO;
    }
    *plan.since.get_or_init(|| {
        let reads_system = plan.planned.uses.iter().any(|own| own.relation < FIRST_NORMAL_OID);
        // What the bodies of routines depend on is not known before they run. Functions such as `to_regclass` show the
        // catalog, and a statement without tables waits for no replica.
        match reads_system || plan.calls_routines || plan.tables().next().is_none() {
            true => server.catalog.last_change(),
            false => server.catalog.last_change_of(dependencies(plan).into_iter()),
        }
    })
}

/// `plan`, or another plan of the same statement that fits the kept snapshot.
///
/// # Errors
/// 40001 if there is none; 0A000 when reading the past, where a retry would not help.
pub(crate) fn fit_to_snapshot(
    session: &Session,
    plan: Arc<VersionedPlan>,
    prepared: &Prepared,
) -> SqlResult<Arc<VersionedPlan>> {
    let is_schema_change = match &plan.planned.plan {
        Plan::Ddl(ddl) if matches!(**ddl, DdlPlan::CreateTableAs { with_data: true, .. }) => true,
        // These read the newest rows, if any.
        Plan::Ddl(_) => return Ok(plan),
        _ => false,
    };
    let reduced = reduced_catalog(session, &plan.planned, &plan.shared_tables, &plan.catalog)?;
    let Some(reduced) = reduced else { return Ok(plan) };
    let Some(parsed) = prepared.to_plan_again()? else { return Ok(plan) };
    let planned = session.bind_on(&reduced, &parsed, &prepared.param_types)?;
    // A schema change stores what it derives from its catalog.
    let catalog = if is_schema_change { plan.catalog.clone() } else { Arc::new(reduced) };
    Ok(Arc::new(planning::versioned(session, &catalog, planned)))
}

/// Plans a statement that only reads and is part of another, so that it fits the kept snapshot.
///
/// # Errors
/// As [`fit_to_snapshot`], and what is wrong with the statement.
pub(crate) fn bind_at_snapshot(
    session: &Session,
    catalog: &Catalog,
    statement: &syntax::Statement,
    types: &[SqlType],
) -> SqlResult<Planned> {
    let planned = session.bind_on(catalog, statement, types)?;
    match reduced_catalog(session, &planned, &[], catalog)? {
        Some(reduced) => Ok(session.bind_on(&reduced, statement, types)?),
        None => Ok(planned),
    }
}

/// The catalog that the system tables list in place of the plan's: that of the kept snapshot, unless the transaction has
/// changed objects, which it must see.
pub(super) fn listed_catalog(session: &Session) -> Option<Arc<Catalog>> {
    let has_own_changes = session.txn.catalog.is_some() || session.txn.temporary.is_some();
    let then = kept_catalog(session).filter(|_| !has_own_changes)?;
    then.database(session.database.oid).map(|_| then.clone())
}

/// The catalog at the running statement's snapshot, if that is kept.
fn kept_catalog(session: &Session) -> Option<&Arc<Catalog>> {
    match session.txn.as_of.is_some() || session.txn.isolation.keeps_snapshot() {
        true => session.txn.snapshot_catalog.as_ref(),
        false => session.routines.fixed_view().map(|(_, catalog)| catalog),
    }
}

/// `now` without what the planner must not rely on at the kept snapshot. `None` if there is no such thing.
fn reduced_catalog(
    session: &Session,
    planned: &Planned,
    shared_tables: &[(Oid, TableLockMode)],
    now: &Catalog,
) -> SqlResult<Option<Catalog>> {
    let is_past = session.txn.as_of.is_some();
    if is_past && planned.uses.iter().any(|own| is_temporary(own.relation)) {
        return Err(SqlError::unsupported("AS OF SYSTEM TIME of a temporary relation"));
    }
    let has_own_changes = session.txn.catalog.is_some();
    let Some(then) =
        kept_catalog(session).filter(|then| has_own_changes || then.version() != now.version())
    else {
        return Ok(None);
    };
    let committed = session.server.catalog.peek().filter(|_| has_own_changes);
    let comparison = Comparison {
        then,
        now,
        committed: committed.as_deref().unwrap_or(now),
        database: session.database.oid,
        search_path: &session.effective.schemas,
        is_past,
    };
    comparison.check_names(planned)?;
    let reduced = comparison.check_tables(planned, shared_tables)?;
    Ok((!reduced.is_empty()).then(|| now.with_reduced_tables(reduced)))
}

/// The objects whose definitions or privileges have gone into `plan`.
fn dependencies(plan: &VersionedPlan) -> Vec<Oid> {
    let (planned, catalog) = (&plan.planned, &plan.catalog);
    let mut objects = vec![plan.made_for.database];
    objects.extend(plan.tables().chain(&planned.types).chain(&planned.routines));
    let routines = planned.routines.iter().filter_map(|oid| catalog.routine(*oid));
    objects.extend(routines.map(|own| own.schema));
    let mut roles = vec![plan.made_for.actor.role];
    for relation in planned.uses.iter().filter_map(|own| catalog.relation_by_oid(own.relation)) {
        objects.extend([relation.oid(), relation.schema()]);
        roles.extend(catalog.view(relation.oid()).map(|view| view.owner));
    }
    let mut seen = BTreeSet::new();
    while let Some(role) = roles.pop() {
        if seen.insert(role) {
            roles.extend(catalog.memberships(role).iter().map(|own| own.role));
        }
    }
    objects.extend(seen);
    objects
}

struct Comparison<'a> {
    /// The catalog at the snapshot.
    then: &'a Catalog,
    /// The plan's catalog.
    now: &'a Catalog,
    /// `now` without the transaction's own changes.
    committed: &'a Catalog,
    database: Oid,
    search_path: &'a [String],
    /// AS OF SYSTEM TIME, or an imported snapshot.
    is_past: bool,
}

impl<'a> Comparison<'a> {
    /// Whether another transaction has changed what `aspect` returns.
    fn has_changed<T: PartialEq>(&self, aspect: impl Fn(&'a Catalog) -> T) -> bool {
        let now = aspect(self.now);
        now != aspect(self.then) && now == aspect(self.committed)
    }

    /// Whether a name meant something at the snapshot, and another transaction has made it mean something else.
    fn is_rebound<T: PartialEq>(&self, meaning: impl Fn(&'a Catalog) -> Option<T>) -> bool {
        meaning(self.then).is_some() && self.has_changed(meaning)
    }

    /// The relations and routines that the statement names, also through views and inlined functions.
    fn check_names(&self, planned: &Planned) -> SqlResult<()> {
        for used in planned.uses.iter().filter(|own| is_stored(own.relation)) {
            let Some(relation) = self.now.relation_by_oid(used.relation) else { continue };
            if !self.relation_fits(used, relation.schema(), relation.name()) {
                let kind = if self.now.view(used.relation).is_some() { "View" } else { "Table" };
                return Err(self.refusal(kind, relation.name()));
            }
        }
        let routines = planned.routines.iter().filter_map(|oid| self.now.routine(*oid));
        match routines.filter(|own| is_stored(own.oid)).find(|own| !self.routine_fits(own)) {
            Some(routine) => Err(self.refusal("Routine", &routine.name)),
            None => Ok(()),
        }
    }

    fn relation_fits(&self, used: &RelationUse, schema: Oid, name: &str) -> bool {
        let oid = used.relation;
        let is_renamed_into_place =
            [self.now.schema_name(schema), None].into_iter().any(|schema| {
                let meaning = |catalog: &'a Catalog| {
                    let relation =
                        catalog.resolve(self.database, self.search_path, schema, name)?;
                    Some(relation.oid()).filter(|oid| !is_temporary(*oid))
                };
                meaning(self.now) == Some(oid) && self.is_rebound(meaning)
            });
        if is_renamed_into_place {
            return false;
        }
        if let Some(view) = self.now.view(oid) {
            let is_replaced = self.is_rebound(|catalog| Some(&catalog.view(oid)?.definition));
            return !is_replaced && (!self.is_past || self.then.view(oid) == Some(view));
        }
        let Some(table) = self.now.table(oid) else { return true };
        let Some(old) = self.then.table(oid) else {
            return !self.has_changed(|catalog| catalog.table(oid).map(|own| own.id));
        };
        if self.has_own_storage(table) {
            return true;
        }
        let mut columns = used.columns.iter().filter_map(|ordinal| table.columns.get(*ordinal));
        columns.all(|column| self.column_fits(old, column))
            && match self.is_past {
                // The past is read with today's privileges and policies.
                true => table.reads_rows_of(old),
                false => !self.has_changed(|catalog| Some(&catalog.table(oid)?.row_security)),
            }
    }

    fn column_fits(&self, old: &TableDescriptor, column: &ColumnDescriptor) -> bool {
        let table = old.oid;
        let is_renamed_into_place =
            self.is_rebound(|catalog| Some(catalog.table(table)?.column_named(&column.name)?.1.id));
        // The snapshot would show NULL, which the column has never held together with its constraint.
        let lacks_values = column.not_null
            && column.missing.is_none()
            && self.has_changed(|catalog| {
                catalog.table(table).map(|own| own.column(column.id).is_some())
            });
        !is_renamed_into_place && !lacks_values && self.type_fits(&column.ty.ty)
    }

    /// Whether no label or field name within `ty` has been given to another label or field.
    fn type_fits(&self, ty: &SqlType) -> bool {
        let defined = match ty {
            SqlType::Array(element) => return self.type_fits(element),
            SqlType::Defined(defined) => defined,
            _ => return true,
        };
        if let Some(composite) = defined.composite() {
            let is_reused = |name: &Arc<str>| {
                self.is_rebound(|catalog| {
                    let ty = catalog.column_type(defined.oid)?.ty;
                    ty.composite()?.names.iter().position(|own| own == name)
                })
            };
            let then = self.then.column_type(defined.oid);
            let has_same_names = then
                .as_ref()
                .and_then(|own| own.ty.composite())
                .is_some_and(|own| own.names == composite.names);
            return (has_same_names || !composite.names.iter().any(is_reused))
                && composite.fields.iter().all(|field| self.type_fits(&field.ty));
        }
        let labels =
            |catalog: &'a Catalog| match catalog.defined_type(defined.oid).map(|own| &own.kind) {
                Some(TypeKind::Enum(labels)) => labels.as_slice(),
                _ => &[],
            };
        labels(self.now) == labels(self.then)
            || !labels(self.now).iter().any(|label| {
                self.is_rebound(|catalog| {
                    Some(labels(catalog).iter().find(|own| own.name == label.name)?.oid)
                })
            })
    }

    fn routine_fits(&self, routine: &RoutineDescriptor) -> bool {
        let meaning = |catalog: &'a Catalog| {
            let schema =
                catalog.schema_oid(self.database, self.now.schema_name(routine.schema)?)?;
            let mut overloads = catalog.routines_named(schema, &routine.name);
            let named = overloads.find(|own| own.input_oids() == routine.input_oids());
            named.or_else(|| catalog.routine(routine.oid)).map(|own| (&own.body, &own.kind))
        };
        !self.is_rebound(meaning)
    }

    /// Every table that the statement touches. Returns the descriptors to plan with, where they differ.
    fn check_tables(
        &self,
        planned: &Planned,
        shared_tables: &[(Oid, TableLockMode)],
    ) -> SqlResult<Vec<TableDescriptor>> {
        let named = planned.uses.iter().flat_map(|own| self.now.table_tree(own.relation));
        let shared =
            shared_tables.iter().filter_map(|(oid, mode)| Some((self.now.table(*oid)?, *mode)));
        let (mut seen, mut reduced) = (BTreeSet::new(), Vec::new());
        for (table, mode) in shared.chain(named.map(|own| (own, TableLockMode::AccessShare))) {
            let is_skipped =
                is_planted(PlantedBug::PartitionsAreNotCompared) && table.parent().is_some();
            if is_skipped || !is_stored(table.oid) || !seen.insert(table.oid) {
                continue;
            }
            let old = self.then.table(table.oid);
            let is_same = old.is_some_and(|old| Arc::ptr_eq(old, table));
            let is_written = mode == TableLockMode::RowExclusive;
            let fits = self.partitions_fit(table)
                && self.children_fit(table)
                && (is_same
                    || self.rows_fit(table, is_written)
                        && (mode == TableLockMode::AccessShare || self.referenced_keys_fit(table)));
            if !fits {
                return Err(self.refusal("Table", &table.name));
            }
            let old = old.filter(|_| !is_same && !self.has_own_storage(table));
            reduced.extend(old.and_then(|old| reduce(table, old, is_written)));
        }
        Ok(reduced)
    }

    /// Whether the transaction has created, truncated or rewritten the table, which then has no older rows.
    fn has_own_storage(&self, table: &TableDescriptor) -> bool {
        let lacks = |catalog: &Catalog| catalog.table_by_storage(table.id).is_none();
        lacks(self.committed) && lacks(self.then)
    }

    /// Whether the rows that the table had at the snapshot are where the plan looks for them.
    fn rows_fit(&self, table: &TableDescriptor, is_written: bool) -> bool {
        let oid = table.oid;
        // A table that is new had none.
        if self.then.table(oid).is_none() || self.has_own_storage(table) {
            return true;
        }
        // The planner relies on a primary key wherever it finds one. Without one, an outer join tells its rows by the first
        // NOT NULL column, and a writer cannot do without that constraint.
        let has_new_key =
            match (table.primary_index(), table.columns.iter().find(|own| own.not_null)) {
                (Some(key), _) => self.has_changed(|catalog| {
                    catalog.index(key.oid).is_some_and(|(_, own)| own.primary)
                }),
                (None, Some(column)) if is_written => self
                    .has_changed(|catalog| catalog.table(oid).map(|own| has_no_nulls(own, column))),
                (None, _) => false,
            };
        !has_new_key && !self.has_changed(|catalog| catalog.table(oid).map(|own| own.id))
    }

    /// A foreign key looks for its parent row at the snapshot, by the referenced index.
    fn referenced_keys_fit(&self, table: &TableDescriptor) -> bool {
        if self.has_own_storage(table)
            || table.parent().is_some() && self.then.table(table.oid).is_none()
        {
            return true;
        }
        let inherited = self.now.referenced_through_ancestors(table);
        let direct = self.now.referenced_by(table.oid).map(|(_, _, key)| key.referenced_index);
        let mut indexes = direct.chain(inherited.iter().map(|(_, _, key)| key.referenced_index));
        indexes.all(|index| {
            !self.has_changed(|catalog| {
                catalog.index(index).filter(|(_, own)| own.is_valid()).map(|(_, own)| own.id)
            })
        })
    }

    /// Whether the partitions that the table has now hold the rows that it had at the snapshot, within their bounds.
    fn partitions_fit(&self, table: &TableDescriptor) -> bool {
        if !table.is_partitioned() {
            return true;
        }
        let is_default = |own: &Arc<TableDescriptor>| {
            own.partition_of.as_ref().is_some_and(|link| link.bound == PartitionBound::Default)
        };
        // The rows of a new partition may have been in the default one.
        let had_default = self.then.partitions_of(table.oid).any(is_default);
        let mut all = self.then.partitions_of(table.oid).chain(self.now.partitions_of(table.oid));
        all.all(|partition| {
            let link = |catalog: &'a Catalog| catalog.table(partition.oid)?.partition_of.as_ref();
            !self.has_changed(link) || self.then.table(partition.oid).is_none() && !had_default
        })
    }

    /// Whether the table has gained or lost no child that had rows at the snapshot.
    fn children_fit(&self, table: &TableDescriptor) -> bool {
        let old = self.then.table(table.oid).into_iter().flat_map(|own| &own.inheritance.children);
        old.chain(&table.inheritance.children).all(|child| {
            let is_child = |catalog: &'a Catalog| {
                catalog.table(*child).map(|own| own.inheritance.parents.contains(&table.oid))
            };
            self.then.table(*child).is_none() || !self.has_changed(is_child)
        })
    }

    fn refusal(&self, kind: &str, name: &str) -> SqlError {
        CodeProbe::SnapshotRefusedSchema.reach();
        if self.is_past {
            return SqlError::unsupported("AS OF SYSTEM TIME before a change of a table's schema")
                .with_detail(format!("{kind} \"{name}\" has changed since then."));
        }
        concurrent_schema_change().with_detail(format!(
            "{kind} \"{name}\" was changed after this transaction's snapshot."
        ))
    }
}

pub(super) fn concurrent_schema_change() -> SqlError {
    SqlError::new(
        sqlstate::SERIALIZATION_FAILURE,
        "could not serialize access due to a concurrent schema change",
    )
}

/// Whether the object is in the shared catalog.
fn is_stored(oid: Oid) -> bool {
    oid >= FIRST_NORMAL_OID && !is_temporary(oid)
}

/// Whether the rows of `table` have a value for `column`, which may have been added later.
fn has_no_nulls(table: &TableDescriptor, column: &ColumnDescriptor) -> bool {
    table.column(column.id).map_or(column.missing.is_some(), |own| own.not_null)
}

/// `table` without the indexes and NOT NULL constraints that `old` lacks. `None` if it has none.
///
/// A writer must still check NOT NULL. Its plan does without the indexes on such a column, whose bounds and order rely on it.
fn reduce(
    table: &TableDescriptor,
    old: &TableDescriptor,
    is_written: bool,
) -> Option<TableDescriptor> {
    let mut reduced = table.clone();
    let mut nullable = Vec::new();
    for column in reduced.columns.iter_mut().filter(|own| own.not_null) {
        if !has_no_nulls(old, column) {
            nullable.push(column.id);
            column.not_null = is_written;
        }
    }
    let keeps_rows = |id| id == catalog::table::ROWS_INDEX;
    for index in reduced.indexes.iter_mut().filter(|own| own.is_valid() && !keeps_rows(own.id)) {
        let was_filled =
            old.index_by_id(index.id).is_some_and(|own| own.state == IndexState::Public);
        if !was_filled || is_written && index.key_columns().any(|id| nullable.contains(&id)) {
            index.state = IndexState::NewerThanSnapshot;
        }
    }
    (reduced != *table).then_some(reduced)
}
