//! Reads rows from the publisher again that have expired here, although the publisher has kept them.
//!
//! An update of such a row inserts it again. That is not enough if the update lacks a large value, or if foreign keys have deleted
//! or changed other rows with it. The batch then skips the update, and stays open up to the position of a new snapshot:
//!
//! ```text
//! stream     ── UPDATE cart 7 ── INSERT item 3 ── UPDATE cart 7 ──┤ snapshot ── ...
//! one batch  ── skipped ──────── applied ──────── skipped ────────┤ cart 7 and its items are read; COMMIT
//! ```
//!
//! There the tables and the snapshot agree, so no change is applied twice, and no reader sees a state that the publisher never
//! had. Nothing is stored: after a failure, the next attempt meets the same update.

use super::apply::Applier;
use super::publisher::{PublishedTable, Publisher, name_list};
use super::snapshot::Snapshot;
use super::subscriber;
use catalog::{Catalog, ColumnId, Oid, TableDescriptor, expiry_effects};
use executor::write::replicated::{Destination, ExpiredRow, MISSING_ROW, RowChange};
use futures::future::BoxFuture;
use jobs::Run;
use pgstream::pgoutput::{Column, Field, Relation};
use pgstream::{TextRow, identifier, literal};
use plan::CopyDirection;
use session::Server;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, BTreeSet};
use syntax::schema::{ForeignKeyAction, TriggerEvent};

/// Of one query, and of one FETCH.
const KEYS_MAX: usize = 100;
const ROWS_MAX: usize = 100;

/// The rows to read: for each way to find them, the values of its columns as text.
#[derive(Default)]
pub(super) struct Wanted(BTreeMap<Lookup, BTreeSet<Vec<String>>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Lookup {
    table: Oid,
    columns: Vec<String>,
    /// The rows are still here, but ON DELETE SET NULL or SET DEFAULT has overwritten these columns.
    is_overwritten: bool,
}

impl Wanted {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, ExpiredRow { table, columns, values }: ExpiredRow) {
        let lookup = Lookup { table, columns, is_overwritten: false };
        self.0.entry(lookup).or_default().insert(values);
    }
}

struct Refetch<'a> {
    run: &'a Run<Server>,
    applier: &'a mut Applier,
    snapshot: &'a Snapshot,
    publisher: Publisher,
}

/// Writes the rows that `applier` wants, and those that depend on them. Its transaction has all changes below the snapshot.
///
/// # Errors
/// [`MISSING_ROW`] if some of them cannot be identified; 40001 if the publisher has altered one of the tables.
pub(super) fn refetch<'a>(
    run: &'a Run<Server>,
    applier: &'a mut Applier,
    snapshot: &'a Snapshot,
) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let publisher = snapshot.connect(&run.server, &applier.subscription).await?;
        let mut refetch = Refetch { run, applier, snapshot, publisher };
        // Foreign keys may form cycles.
        let mut done = Wanted::default();
        while let Some((lookup, keys)) = refetch.applier.expired.0.pop_first() {
            let seen = done.0.entry(lookup.clone()).or_default();
            let keys = Vec::from_iter(keys.into_iter().filter(|key| seen.insert(key.clone())));
            let catalog = refetch.applier.session.catalog().await?;
            for (table, name) in refetch.subscribed_tables(&catalog, lookup.table) {
                for chunk in keys.chunks(KEYS_MAX) {
                    refetch.restore(table, snapshot.table(&name)?, &lookup, chunk).await?;
                }
            }
        }
        Ok(())
    })
}

impl Refetch<'_> {
    /// Those that have rows of `table`, each with its name on the publisher.
    fn subscribed_tables(&self, catalog: &Catalog, table: Oid) -> Vec<(Oid, (String, String))> {
        let relatives =
            Vec::from_iter(expiry_effects::sharing_rows_with(catalog, table).map(|own| own.oid));
        let tables = self.applier.tables.iter().filter(|own| relatives.contains(&own.table));
        tables.map(|own| (own.table, own.source.clone())).collect()
    }

    /// Some of the rows may be here. An update by primary key suits both cases. Without one, equal rows are deleted first.
    async fn restore(
        &mut self,
        table: Oid,
        source: &PublishedTable,
        lookup: &Lookup,
        keys: &[Vec<String>],
    ) -> SqlResult<()> {
        let sent = Vec::from_iter(source.columns.values().cloned());
        let (Applier { session, subscription, .. }, names) = (&mut *self.applier, name_list(&sent));
        let (plan, ctx) = subscriber::hold_subscribed(session, subscription, table, &names).await?;
        let CopyDirection::From(from) = &plan.direction else {
            unreachable!("it has planned COPY FROM")
        };
        let (catalog, table) = (ctx.catalog.clone(), from.table.clone());
        positions(&sent, &lookup.columns, &table)?;
        let key = sent_primary_key(&table, &sent);
        let is_identified = !lookup.is_overwritten
            || !key.is_empty() && key.iter().all(|name| !lookup.columns.contains(name));
        let relation = describe(source, &key);
        let destination =
            Destination::new(ctx, plan::CopyFrom::clone(from), &relation)?.for_refetched_rows();
        let query = source.select(&condition(&lookup.columns, keys, &table, &catalog));
        let operations: &[TriggerEvent] = if key.is_empty() {
            &[TriggerEvent::Delete, TriggerEvent::Insert]
        } else {
            &[TriggerEvent::Update]
        };
        let fetch = format!("FETCH {ROWS_MAX} FROM refetched");
        for operation in operations {
            self.open_cursor(source, &query).await?;
            loop {
                let rows = self.publisher.client.query(&fetch).await?;
                if rows.is_empty() {
                    break;
                }
                if !is_identified {
                    return Err(unidentified(&table));
                }
                self.want_dependents(&rows, &sent, &table, &catalog)?;
                let changes = Vec::from_iter(rows.into_iter().map(|row| change(*operation, row)));
                let changes = Vec::from_iter(&changes);
                let applying = destination.apply(&changes, &self.run.tracker);
                self.applier.session.lending(applying).await?;
            }
            self.publisher.client.query("ROLLBACK TO unlocked").await?;
        }
        Ok(())
    }

    async fn open_cursor(&mut self, source: &PublishedTable, query: &str) -> SqlResult<()> {
        let layout = self.publisher.layout(source).await?;
        let declare = format!("DECLARE refetched CURSOR FOR {query}");
        let started = self.publisher.client.query(&declare).await.map(drop);
        if self.snapshot.is_read_valid(source, &layout, started).await? {
            return Ok(());
        }
        let message = format!("the publisher has changed table \"{}\"", source.name);
        Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message))
    }

    /// `rows` of `table` have the columns `sent`.
    fn want_dependents(
        &mut self,
        rows: &[TextRow],
        sent: &[String],
        table: &TableDescriptor,
        catalog: &Catalog,
    ) -> SqlResult<()> {
        for referenced in expiry_effects::sharing_rows_with(catalog, table.oid) {
            for (holder, _, key) in catalog.referenced_by(referenced.oid) {
                if matches!(key.on_delete, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict)
                    || self.subscribed_tables(catalog, holder.oid).is_empty()
                {
                    continue;
                }
                let at = positions(sent, &names(referenced, &key.referenced_columns), table)?;
                let lookup = Lookup {
                    table: holder.oid,
                    columns: names(holder, &key.columns),
                    is_overwritten: key.on_delete != ForeignKeyAction::Cascade,
                };
                // No row refers to a key with a NULL.
                let keys = rows.iter().filter_map(|row| {
                    at.iter().map(|at| row.0.get(*at)?.clone()).collect::<Option<Vec<String>>>()
                });
                self.applier.expired.0.entry(lookup).or_default().extend(keys);
            }
        }
        Ok(())
    }
}

fn names(table: &TableDescriptor, columns: &[ColumnId]) -> Vec<String> {
    let ordinals = table.ordinals(columns.iter().copied());
    ordinals.into_iter().map(|at| table.columns[at].name.clone()).collect()
}

/// Of `columns` among those that the publisher has `sent` of `table`.
fn positions(
    sent: &[String],
    columns: &[String],
    table: &TableDescriptor,
) -> SqlResult<Vec<usize>> {
    let found = columns.iter().map(|name| sent.iter().position(|own| own == name));
    found.collect::<Option<Vec<usize>>>().ok_or_else(|| unidentified(table))
}

/// Empty unless the table has one, and all its columns are `sent`.
fn sent_primary_key(table: &TableDescriptor, sent: &[String]) -> Vec<String> {
    let ordinals = table.primary_key_ordinals();
    let key = Vec::from_iter(ordinals.into_iter().map(|at| table.columns[at].name.clone()));
    if key.iter().all(|name| sent.contains(name)) { key } else { Vec::new() }
}

/// As the publisher would, if `key` were the replica identity, or FULL if that is empty.
fn describe(source: &PublishedTable, key: &[String]) -> Relation {
    let column = |name: &String| Column {
        is_key: key.is_empty() || key.contains(name),
        name: name.clone(),
        ty: 0,
        typmod: -1,
    };
    Relation {
        oid: 0,
        schema: source.schema.clone(),
        name: source.name.clone(),
        identity: if key.is_empty() { b'f' } else { b'd' },
        columns: source.columns.values().map(column).collect(),
    }
}

/// For the publisher: its `columns` have the values of one of `keys`.
fn condition(
    columns: &[String],
    keys: &[Vec<String>],
    table: &TableDescriptor,
    catalog: &Catalog,
) -> String {
    let is_equal = |(name, value): (&String, &String)| {
        let place = table
            .column_named(name)
            .and_then(|(_, column)| catalog.type_place(table.database, column.ty.ty.oid()));
        if place.is_none() {
            return format!("{} = {}", identifier(name), literal(value));
        }
        // The connection's search path lacks the operators of extensions. Arrays are compared by their element's own equality.
        let array = format!("{{\"{}\"}}", value.replace('\\', "\\\\").replace('"', "\\\""));
        format!("ARRAY[{}] = {}", identifier(name), literal(&array))
    };
    let is_key = |key: &Vec<String>| {
        let mut terms = Vec::new();
        for pair in columns.iter().zip(key) {
            terms.push(is_equal(pair));
        }
        terms.join(" AND ")
    };
    Vec::from_iter(keys.iter().map(is_key)).join(" OR ")
}

fn change(operation: TriggerEvent, row: TextRow) -> RowChange {
    let fields = row.0.into_iter().map(|own| match own {
        Some(text) => Field::Text(text.into()),
        None => Field::Null,
    });
    if operation == TriggerEvent::Delete {
        RowChange { operation, old: Some(fields.collect()), new: Vec::new() }
    } else {
        RowChange { operation, old: None, new: fields.collect() }
    }
}

fn unidentified(table: &TableDescriptor) -> SqlError {
    let message = format!("could not bring back the expired rows of table \"{}\"", table.name);
    SqlError::new(MISSING_ROW, message).with_hint(
        "The columns of its foreign keys must be published, and ON DELETE SET needs a primary key apart from them.",
    )
}
