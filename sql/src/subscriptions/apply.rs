//! Applies the publisher's changes in the open transaction of a session.
//!
//! Changes are gathered, so that many rows of a table take one round of locks. They keep their order within each table. Across
//! tables they keep it if a trigger or a publication could notice; foreign keys are not checked.

use super::publisher::{local_table, name_list};
use super::refetch::Wanted;
use super::subscriber;
use catalog::Oid;
use catalog::feeds::{SubscribedTable, Subscription};
use core_domain::services::Tracker;
use datum::Lsn;
use executor::write::replicated::{Destination, MISSING_ROW, RowChange};
use pgstream::pgoutput::{Message, Relation};
use plan::CopyDirection;
use session::Session;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use syntax::schema::TriggerEvent;

const PENDING_MAX: usize = 4000;
const PENDING_BYTES_MAX: usize = 2 << 20;

/// Its maps are by the publisher's OIDs.
pub(super) struct Applier {
    pub session: Session,
    tracker: Tracker,
    pub subscription: Subscription,
    pub tables: Vec<SubscribedTable>,
    relations: HashMap<u32, Relation>,
    /// The local table and the position of its copy. `None`: it was published after the last refresh.
    targets: HashMap<u32, Option<(Oid, Lsn)>>,
    /// The tables that the open transaction holds.
    destinations: HashMap<u32, Destination>,
    pending: Vec<(u32, RowChange)>,
    pending_bytes: usize,
    /// The rows whose updates the open transaction has skipped. It must not commit without them.
    pub expired: Wanted,
    /// The column of `pg_stat_subscription_stats` for the last error, if that was a conflict.
    pub conflict: Option<&'static str>,
}

impl Applier {
    pub fn new(
        session: Session,
        tracker: Tracker,
        subscription: Subscription,
        tables: Vec<SubscribedTable>,
    ) -> Self {
        let (relations, targets, destinations, pending) = Default::default();
        Self {
            session,
            tracker,
            subscription,
            tables,
            relations,
            targets,
            destinations,
            pending,
            pending_bytes: 0,
            expired: Wanted::default(),
            conflict: None,
        }
    }

    /// A message of `bytes` within the transaction that commits at `commit`.
    pub async fn add(&mut self, message: Message, bytes: usize, commit: Lsn) -> SqlResult<()> {
        let (relation, operation, old, new) = match message {
            Message::Insert { relation, new } => (relation, TriggerEvent::Insert, None, new),
            Message::Update { relation, old, new } => (relation, TriggerEvent::Update, old, new),
            Message::Delete { relation, old } => {
                (relation, TriggerEvent::Delete, Some(old), Vec::new())
            }
            Message::Relation(relation) => {
                self.release().await?;
                self.targets.remove(&relation.oid);
                self.relations.insert(relation.oid, relation);
                return Ok(());
            }
            Message::Truncate { relations, restart_identity, .. } => {
                let mut tables = Vec::new();
                for relation in relations {
                    tables.extend(self.target(relation, commit).await?);
                }
                self.release().await?;
                return subscriber::truncate_subscribed(
                    &mut self.session,
                    &self.subscription,
                    &tables,
                    restart_identity,
                )
                .await;
            }
            _ => return Ok(()),
        };
        let Some(table) = self.target(relation, commit).await? else { return Ok(()) };
        if let Entry::Vacant(vacant) = self.destinations.entry(relation) {
            let relation = &self.relations[&relation];
            let columns = name_list(relation.columns.iter().map(|column| &column.name));
            let (plan, ctx) =
                subscriber::hold_subscribed(&mut self.session, &self.subscription, table, &columns)
                    .await?;
            let CopyDirection::From(from) = &plan.direction else {
                unreachable!("it has planned COPY FROM")
            };
            vacant.insert(Destination::new(ctx, plan::CopyFrom::clone(from), relation)?);
        }
        self.pending.push((relation, RowChange { operation, old: old.map(|old| old.fields), new }));
        self.pending_bytes += bytes;
        if self.pending.len() >= PENDING_MAX || self.pending_bytes >= PENDING_BYTES_MAX {
            self.write().await?;
        }
        Ok(())
    }

    /// Writes what is pending, and forgets the plans of the tables. Call it before the commit.
    pub async fn release(&mut self) -> SqlResult<()> {
        self.write().await?;
        self.destinations.clear();
        Ok(())
    }

    async fn write(&mut self) -> SqlResult<()> {
        let mut pending = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        if !self.destinations.values().any(Destination::is_order_visible) {
            pending.sort_by_key(|(relation, _)| self.destinations[relation].family());
        }
        let runs: Vec<_> =
            pending.chunk_by(|a, b| (a.0, a.1.operation) == (b.0, b.1.operation)).collect();
        for run in runs {
            let changes: Vec<&RowChange> = run.iter().map(|(_, change)| change).collect();
            let applied = self
                .session
                .lending(self.destinations[&run[0].0].apply(&changes, &self.tracker))
                .await;
            let expired = applied.inspect_err(|error| {
                self.conflict = conflict_counter(error, changes[0].operation)
            })?;
            for row in expired {
                self.expired.add(row);
            }
        }
        Ok(())
    }

    /// The table that takes a change. `None` if it is skipped, or the table's copy has it or will have it.
    async fn target(&mut self, relation: u32, commit: Lsn) -> SqlResult<Option<Oid>> {
        if self.subscription.skip == Some(commit) {
            return Ok(None);
        }
        if !self.targets.contains_key(&relation) {
            let target = self.find_target(relation).await?;
            self.targets.insert(relation, target);
        }
        Ok(self.targets[&relation].filter(|(_, copied)| commit >= *copied).map(|(table, _)| table))
    }

    async fn find_target(&mut self, relation: u32) -> SqlResult<Option<(Oid, Lsn)>> {
        let unknown = || {
            SqlError::new(
                sqlstate::PROTOCOL_VIOLATION,
                "the publisher has not described a relation",
            )
        };
        let Relation { schema, name, .. } = self.relations.get(&relation).ok_or_else(unknown)?;
        let catalog = self.session.server().catalog.refresh().await?;
        let table = local_table(&catalog, self.subscription.database, schema, name)?.oid;
        // The publication may have changed its publish_via_partition_root.
        let is_within = |part: Oid, whole: Oid| {
            part == whole || catalog.ancestors(part).any(|own| own.oid == whole)
        };
        let holders = self.tables.iter().filter(|own| is_within(table, own.table));
        if let Some(own) = holders.min_by_key(|own| own.table != table) {
            return Ok(own.copied.map(|copied| (table, copied)));
        }
        if self.tables.iter().any(|own| is_within(own.table, table)) {
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("the subscription has partitions of \"{schema}.{name}\", and the publisher sends the table itself"))
        .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION WITH (copy_data = false)."));
        }
        if self.tables.iter().any(|own| (&own.source.0, &own.source.1) == (schema, name)) {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("the subscribed table \"{schema}.{name}\" was replaced by another"),
            )
            .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION."));
        }
        tracing::warn!(
            target: "sql::subscriptions::apply",
            subscription = ?self.subscription.name, ?schema, table = ?name, "a newly published table waits for REFRESH PUBLICATION"
        );
        Ok(None)
    }
}

fn conflict_counter(error: &SqlError, operation: TriggerEvent) -> Option<&'static str> {
    Some(match (error.sqlstate.as_str(), operation) {
        (sqlstate::UNIQUE_VIOLATION, TriggerEvent::Insert) => "confl_insert_exists",
        (sqlstate::UNIQUE_VIOLATION, _) => "confl_update_exists",
        (MISSING_ROW, TriggerEvent::Update) => "confl_update_missing",
        (MISSING_ROW, _) => "confl_delete_missing",
        _ => return None,
    })
}
