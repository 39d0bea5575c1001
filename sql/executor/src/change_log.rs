//! What a transaction writes into its database's change log (`core_domain::change_log`), for `feeds` to read.
//!
//! An entry is a sequence of records, in the order of the statements. Each is its length as a little-endian `u32`, and then a
//! [`Record`] in postcard. New kinds of records go at the end of the enum.

use crate::execution::ExecContext;
use bytes::{Buf, Bytes, BytesMut};
use catalog::publication::Action;
use catalog::rows::RowEncoder;
use catalog::{
    Catalog, ColumnId, ObjectKey, Oid, TableDescriptor, difference, persistence, publishing,
};
use core_domain::{Key, KvWrites, TableId, Value};
use datum::Datum;
use plan::DdlPlan;
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashSet;
use std::sync::Arc;
use syntax::schema::ReplicaIdentity;

const LENGTH_BYTES: usize = size_of::<u32>();

#[derive(Debug, Serialize, Deserialize)]
pub enum Record {
    /// Rows as they are stored. An update has no `old` if its replica identity is identical in `new`. Outside
    /// the identity, `old` may have NULLs.
    Row {
        table: Oid,
        action: Action,
        old: Option<Value>,
        new: Option<Value>,
    },
    Truncate {
        tables: Vec<Oid>,
        cascade: bool,
        restart_identity: bool,
    },
    Message {
        is_transactional: bool,
        prefix: String,
        content: Bytes,
    },
    /// The transaction has changed these records of the catalog. Its later rows follow them.
    Schema(Vec<(Key, Option<Value>)>),
    /// A subscription writes what follows.
    Replicated,
    /// How the table's following changes were published when they were made. Publications can change before the commit.
    Routes {
        table: Oid,
        routes: Vec<LoggedRoute>,
    },
}

/// A [`catalog::publication::Route`] that outlasts its publication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedRoute {
    pub publication: String,
    pub actions: Vec<Action>,
    /// The table that consumers are told of, and the name of its schema.
    pub relation: Oid,
    pub schema: String,
    /// The columns of `relation` that are not sent.
    pub omitted: Vec<ColumnId>,
    /// With the OID of its listing.
    pub filter: Option<(Oid, String)>,
}

/// Logs one action on one table.
pub struct TableLog {
    log: TableId,
    table: Oid,
    action: Action,
    /// An encoded [`Record::Routes`].
    routes: Vec<u8>,
    /// The ordinals by which consumers find a row. `None`: they get all of every old row.
    pub identity: Option<Vec<usize>>,
    /// No consumer gets the large values that an update leaves alone, so its new row may have their pointers.
    pub omits_unchanged_values: bool,
}

impl Record {
    pub fn append_to(&self, log: TableId, txn: &dyn KvWrites) -> SqlResult<()> {
        Ok(txn.append(log, &self.encode()?)?)
    }

    fn encode(&self) -> SqlResult<Vec<u8>> {
        let mut bytes = Vec::with_capacity(256);
        bytes.resize(LENGTH_BYTES, 0);
        postcard::to_extend(self, &mut bytes)
            .map_err(|error| SqlError::internal(error.to_string()))?;
        let length = (bytes.len() - LENGTH_BYTES) as u32;
        bytes[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        Ok(bytes)
    }

    /// Removes the first record from `entry`, if all of it is there.
    pub fn split_first(entry: &mut BytesMut) -> Option<BytesMut> {
        let length = u32::from_le_bytes(*entry.first_chunk()?) as usize;
        (entry.len() >= LENGTH_BYTES + length).then(|| {
            entry.advance(LENGTH_BYTES);
            entry.split_to(length)
        })
    }

    /// # Errors
    /// XX001.
    pub fn decode(record: &[u8]) -> SqlResult<Self> {
        postcard::from_bytes(record).map_err(|error| {
            SqlError::new(sqlstate::DATA_CORRUPTED, format!("a change log is damaged: {error}"))
        })
    }
}

impl LoggedRoute {
    pub fn all_of(table: &TableDescriptor, catalog: &Catalog) -> Vec<Self> {
        let routes = publishing::routes(catalog, table)
            .filter(|route| route.publication.via_root || !table.is_partitioned());
        let logged = routes.map(|route| {
            let omitted = route.relation.columns.iter().filter(|column| !route.sends(column));
            Self {
                publication: route.publication.name.clone(),
                actions: route.publication.actions.clone(),
                relation: route.relation.oid,
                schema: catalog.schema_name(route.relation.schema).unwrap_or_default().to_owned(),
                omitted: omitted.map(|column| column.id).collect(),
                filter: route.listing.map(|own| own.oid).zip(route.filter().map(str::to_owned)),
            }
        });
        logged.collect()
    }
}

impl TableLog {
    /// `None` if the action is not published, or the database has no log.
    ///
    /// # Errors
    /// Those of [`publishing::publishes`], whether or not there is a log.
    pub fn of(
        table: &TableDescriptor,
        action: Action,
        catalog: &Catalog,
    ) -> SqlResult<Option<Box<Self>>> {
        let log =
            publishing::publishes(catalog, table, action)?.then(|| log_of(table.database, catalog));
        let Some(log) = log.flatten() else { return Ok(None) };
        let routes =
            Record::Routes { table: table.oid, routes: LoggedRoute::all_of(table, catalog) }
                .encode()?;
        let identity = identity_of(table, catalog);
        // A filter may turn an update into an insertion, which needs all values.
        let omits_unchanged_values = publishing::routes(catalog, table)
            .all(|route| route.publication.omits_unchanged_values && route.filter().is_none());
        Ok(Some(Box::new(Self {
            log,
            table: table.oid,
            action,
            routes,
            identity,
            omits_unchanged_values,
        })))
    }

    /// What it may append besides the rows.
    pub fn heading_bytes(&self) -> usize {
        self.routes.len()
    }

    /// Leaves out what no consumer gets of an old row.
    pub fn encode_old(&self, row: &[Datum], encoder: &RowEncoder) -> Value {
        let Some(identity) = &self.identity else { return encoder.encode(row) };
        let mut reduced = vec![Datum::Null; row.len()];
        identity.iter().for_each(|at| reduced[*at] = row[*at].clone());
        encoder.encode(&reduced)
    }

    pub fn append_row(
        &self,
        old: Option<Value>,
        new: Option<Value>,
        txn: &dyn KvWrites,
    ) -> SqlResult<()> {
        self.append_routes(txn)?;
        Record::Row { table: self.table, action: self.action, old, new }.append_to(self.log, txn)
    }

    fn append_routes(&self, txn: &dyn KvWrites) -> SqlResult<()> {
        Ok(txn.append_heading(self.log, self.table, &self.routes)?)
    }
}

/// A partition may be published with the identity of an ancestor, or with its own and the partition keys.
fn identity_of(table: &TableDescriptor, catalog: &Catalog) -> Option<Vec<usize>> {
    let mut all = Vec::new();
    for own in [table].into_iter().chain(catalog.ancestors(table.oid).map(Arc::as_ref)) {
        if own.publishing.identity == ReplicaIdentity::Full {
            return None;
        }
        let identity = own.replica_identity_ordinals().unwrap_or_default();
        for (at, column) in own.columns.iter().enumerate() {
            if identity.contains(&at) || own.is_partitioned_by(column.id) {
                all.push(table.column_named(&column.name)?.0);
            }
        }
    }
    Some(all)
}

pub fn log_of(database: Oid, catalog: &Catalog) -> Option<TableId> {
    catalog.database(database)?.change_log
}

/// For a statement that has turned the catalog of `ctx` into `after`.
pub fn log_schema_change(plan: &DdlPlan, after: &Arc<Catalog>, ctx: &ExecContext) -> SqlResult<()> {
    let is_elsewhere = plan.is_local()
        || matches!(
            plan,
            DdlPlan::CreateDatabase { .. }
                | DdlPlan::DropDatabase { .. }
                | DdlPlan::Undrop(schema_changes::restore::Selection::Database { .. })
        );
    let Some(log) = log_of(ctx.database, &ctx.catalog).filter(|_| !is_elsewhere) else {
        return Ok(());
    };
    let (before, after) = (ctx.catalog.without_temporary(), after.without_temporary());
    if let DdlPlan::Truncate { tables, cascade, restart_identity, .. } = plan {
        let changed =
            difference::changed_tables(&before, &after).filter_map(|(old, new)| old.zip(new));
        let emptied = changed.filter(|(old, new)| old.id != new.id).map(|(old, _)| old);
        let (named, mut seen) =
            (tables.iter().flat_map(|oid| before.partition_tree(*oid)), HashSet::new());
        let mut tables = Vec::new();
        for table in named.chain(emptied).filter(|table| seen.insert(table.oid)) {
            if let Some(own) = TableLog::of(table, Action::Truncate, &before)? {
                own.append_routes(&*ctx.txn)?;
                tables.push(table.oid);
            }
        }
        if tables.is_empty() {
            return Ok(());
        }
        // New storage changes nothing in how rows are decoded.
        return Record::Truncate { tables, cascade: *cascade, restart_identity: *restart_identity }
            .append_to(log, &*ctx.txn);
    }
    let mut records = persistence::changed_records(&before, &after);
    records.retain(|(object, _)| {
        !matches!(
            object,
            ObjectKey::Role(_)
                | ObjectKey::Comment(_)
                | ObjectKey::Setting(_)
                | ObjectKey::Acl(_)
                | ObjectKey::DefaultAcl(_)
        )
    });
    if records.is_empty() {
        return Ok(());
    }
    Record::Schema(records.into_iter().map(|(object, value)| (object.key(), value)).collect())
        .append_to(log, &*ctx.txn)
}
