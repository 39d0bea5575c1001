//! Turns the entries of a change log into the messages of `pgoutput`.
//!
//! An entry is decoded with the catalog from just before its commit, and its own schema changes on top. Its table locks have
//! kept other transactions from changing its tables since it wrote them. They do not cover publications, so the entry itself
//! says how each change was published.

use super::claim::Claim;
use super::options::StreamOptions;
use super::output::{TableOutput, logged_table};
use super::reader::{Entry, Exported, LogReader};
use super::{position, slots};
use bytes::Bytes;
use catalog::publication::Action;
use catalog::{Catalog, Oid, persistence};
use core_domain::history::Export;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, TableId, Timestamp, Value};
use datum::{Lsn, TypeContext};
use executor::change_log::{LoggedRoute, Record};
use pgstream::pgoutput::Message;
use session::{Server, SessionCore};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A step ends within a transaction after so many bytes of messages, or so many records.
const STEP_BYTES: usize = 128 << 10;
const STEP_RECORDS: usize = 2000;

type CatalogRecords = BTreeMap<Key, Option<Value>>;

pub(crate) struct Decoder {
    server: Arc<Server>,
    core: Arc<SessionCore>,
    slot: String,
    log: TableId,
    reader: LogReader,
    /// Every transaction that commits below it has been decoded, or is not wanted.
    pub position: Lsn,
    /// No transaction is decoded that commits at or above it.
    pub limit: Lsn,
    committed: Arc<Catalog>,
    /// The later commits of the catalog, up to the end of `reader`.
    schema_changes: BTreeMap<Timestamp, CatalogRecords>,
    current: Option<Transaction>,
    tables: Tables,
}

pub(crate) struct Emitted {
    /// Zero for a message that only describes a relation or a type.
    pub at: Lsn,
    pub xid: u32,
    pub message: Bytes,
}

#[derive(Default)]
pub(crate) struct Batch {
    pub messages: Vec<Emitted>,
    pub bytes: usize,
    pub transactions: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    WithinTransaction,
    AfterTransaction,
    /// Nothing more comes before the next [`Decoder::extend`].
    End,
}

struct Transaction {
    entry: Entry,
    time: i64,
    records_read: u64,
    /// A transaction of which nothing is published is left out.
    has_begun: bool,
    is_skipped: bool,
    /// Its schema changes that no row has needed yet.
    unapplied: CatalogRecords,
    /// By table. An entry of format 8 has none, and follows the publications at its commit.
    routes: HashMap<Oid, Vec<LoggedRoute>>,
}

/// How the tables of one catalog are sent.
struct Tables {
    catalog: Arc<Catalog>,
    options: StreamOptions,
    types: TypeContext,
    outputs: HashMap<Oid, CachedOutput>,
    /// By the relation's OID.
    announced: HashMap<Oid, Arc<TableOutput>>,
}

struct CachedOutput {
    logged_routes: Option<Vec<LoggedRoute>>,
    output: Option<Arc<TableOutput>>,
}

impl Decoder {
    /// Begins at the slot's position, or at `from` if that is later. Values are printed by the settings of the session.
    ///
    /// # Errors
    /// 55000 for a slot that is lost; 22023 for a position in the future.
    pub async fn open(
        claim: &Claim,
        from: Lsn,
        options: StreamOptions,
        core: &Arc<SessionCore>,
    ) -> SqlResult<Self> {
        let (server, effective) = (claim.server().clone(), core.effective());
        if effective.client_encoding.needs_conversion() {
            return Err(SqlError::unsupported(
                "a change feed in a client_encoding other than UTF8",
            ));
        }
        let (log, confirmed, hold) = claim.start().await?;
        if position::restart_for(from) > server.kv.now().await? {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("requested starting point {from} is ahead of this cluster"),
            ));
        }
        let position = confirmed.max(from);
        let restart = position::restart_for(position).max(hold);
        let catalog = server.catalog.at(restart).await?;
        let (outputs, announced) = Default::default();
        let decoder = Self {
            core: core.clone(),
            slot: claim.slot_name().to_owned(),
            reader: LogReader::new(log, restart, restart),
            limit: Lsn(u64::MAX),
            committed: catalog.clone(),
            schema_changes: BTreeMap::new(),
            current: None,
            tables: Tables { catalog, options, types: effective.types.clone(), outputs, announced },
            server,
            log,
            position,
        };
        decoder.warn_of_missing_publications(None);
        Ok(decoder)
    }

    /// After [`Step::End`]: goes on to the boundary `upto`, which must lie below a timestamp that this node has allocated.
    pub async fn extend(&mut self, upto: Timestamp) -> SqlResult<()> {
        let (kv, after) = (&*self.server.kv, self.reader.upto);
        if upto <= after {
            return Ok(());
        }
        let may_have_changed = kv.catalog_changed() > after;
        let mut versions = Exported::new(
            may_have_changed.then(|| Export::new(persistence::span(), Some(after), upto)),
        );
        while let Some(version) = versions.next(kv).await? {
            self.schema_changes
                .entry(version.commit)
                .or_default()
                .insert(version.key, version.value);
        }
        self.reader = LogReader::new(self.log, after, upto);
        Ok(())
    }

    /// Adds the messages of the next transaction to `out`, or some of them. It can be repeated if a range was unavailable.
    pub async fn step(&mut self, out: &mut Batch) -> SqlResult<Step> {
        if self.current.is_none() {
            self.current = self.next_transaction().await?;
        }
        let Some(txn) = &mut self.current else { return Ok(Step::End) };
        let bytes_max = out.bytes + STEP_BYTES;
        for _ in 0..STEP_RECORDS {
            let Some(record) = txn.entry.next(&*self.server.kv).await? else {
                self.position = txn.finish(out);
                self.current = None;
                return Ok(Step::AfterTransaction);
            };
            self.tables.decode(record, txn, out).map_err(|error| {
                error.with_hint(format!(
                    "To leave this transaction out, advance the slot to {}.",
                    txn.entry.positions.end()
                ))
            })?;
            txn.records_read += 1;
            if out.bytes >= bytes_max {
                break;
            }
        }
        Ok(Step::WithinTransaction)
    }

    async fn next_transaction(&mut self) -> SqlResult<Option<Transaction>> {
        while let Some(entry) = self
            .reader
            .next(&*self.server.kv)
            .await?
            .filter(|entry| entry.positions.commit < self.limit)
        {
            if entry.positions.commit >= self.position {
                self.follow_schema(entry.commit.prev())?;
                let (time, unapplied) =
                    (self.server.timeline().time_of(entry.commit), BTreeMap::new());
                return Ok(Some(Transaction {
                    entry,
                    time,
                    records_read: 0,
                    has_begun: false,
                    is_skipped: false,
                    unapplied,
                    routes: HashMap::new(),
                }));
            }
        }
        self.follow_schema(self.reader.upto)?;
        self.position = self.position.max(position::after(self.reader.upto).min(self.limit));
        Ok(None)
    }

    fn follow_schema(&mut self, upto: Timestamp) -> SqlResult<()> {
        while let Some(first) =
            self.schema_changes.first_entry().filter(|first| *first.key() <= upto)
        {
            let before = self.committed.clone();
            self.committed = Arc::new(persistence::with_records(&before, first.remove())?);
            self.warn_of_missing_publications(Some(&before));
        }
        if slots::is_abandoned(self.log, self.core.database_oid, &self.committed) {
            return Err(slots::lost(&self.slot));
        }
        self.tables.follow(&self.committed);
        Ok(())
    }

    /// The stream goes on without them, as in PostgreSQL 18. An error would stop the slot for good.
    fn warn_of_missing_publications(&self, before: Option<&Catalog>) {
        for name in &self.tables.options.publications {
            let has_it =
                |catalog: &Catalog| catalog.publication_named(self.core.database_oid, name).is_ok();
            if !has_it(&self.committed) && before.is_none_or(has_it) {
                self.core.warn_once(&format!("publication \"{name}\" does not exist after {}: the stream has none of its changes until it does", self.position));
            }
        }
    }
}

impl Tables {
    fn follow(&mut self, catalog: &Arc<Catalog>) {
        if !Arc::ptr_eq(&self.catalog, catalog) {
            self.catalog = catalog.clone();
            self.outputs.clear();
        }
    }

    fn decode(&mut self, record: Record, txn: &mut Transaction, out: &mut Batch) -> SqlResult<()> {
        let at = txn.entry.positions.of_record(txn.records_read);
        match record {
            _ if txn.is_skipped => {}
            Record::Replicated => txn.is_skipped = self.options.skips_replicated,
            Record::Schema(records) => txn.unapplied.extend(records),
            Record::Routes { .. } if is_planted(PlantedBug::PublicationsAreReadAtCommit) => {}
            Record::Routes { table, mut routes } => {
                routes.retain(|route| self.options.publications.contains(&route.publication));
                txn.routes.insert(table, routes);
            }
            Record::Row { table, action, old, new } => {
                if let Some(output) = self.output(table, txn)?
                    && let Some(change) = output.change(action, [old, new], &self.types)?
                {
                    self.announce(output, txn, out);
                    txn.emit(at, &change, out);
                }
            }
            Record::Truncate { tables, cascade, restart_identity } => {
                let mut relations = Vec::new();
                for table in tables {
                    // A partition that is published as its root must not empty the whole root.
                    if let Some(output) = self
                        .output(table, txn)?
                        .filter(|own| own.relation.oid == table && own.has(Action::Truncate))
                    {
                        self.announce(output, txn, out);
                        relations.push(table);
                    }
                }
                if !relations.is_empty() {
                    txn.emit(at, &Message::Truncate { relations, cascade, restart_identity }, out);
                }
            }
            Record::Message { .. } if !self.options.has_messages => {}
            Record::Message { is_transactional: true, prefix, content } => {
                txn.emit(at, &Message::Custom { is_transactional: true, at, prefix, content }, out);
            }
            // It is alone in its entry, and confirming its position confirms that.
            Record::Message { is_transactional, prefix, content } => {
                let at = txn.entry.positions.end();
                out.push(at, 0, &Message::Custom { is_transactional, at, prefix, content });
            }
        }
        Ok(())
    }

    fn output(&mut self, table: Oid, txn: &mut Transaction) -> SqlResult<Option<Arc<TableOutput>>> {
        if !txn.unapplied.is_empty() {
            self.follow(&Arc::new(persistence::with_records(
                &self.catalog,
                std::mem::take(&mut txn.unapplied),
            )?));
        }
        let logged = txn.routes.get(&table);
        if let Some(known) =
            self.outputs.get(&table).filter(|own| own.logged_routes.as_ref() == logged)
        {
            return Ok(known.output.clone());
        }
        let table = logged_table(table, &self.catalog)?;
        let routes = logged.cloned().unwrap_or_else(|| LoggedRoute::all_of(table, &self.catalog));
        let output = TableOutput::new(table, &routes, &self.catalog, &self.options)?.map(Arc::new);
        self.outputs.insert(
            table.oid,
            CachedOutput { logged_routes: logged.cloned(), output: output.clone() },
        );
        Ok(output)
    }

    fn announce(&mut self, output: Arc<TableOutput>, txn: &mut Transaction, out: &mut Batch) {
        let last = self.announced.insert(output.relation.oid, output.clone());
        if last.is_none_or(|last| !Arc::ptr_eq(&last, &output) && last.relation != output.relation)
        {
            output.announcement().iter().for_each(|message| txn.emit(Lsn(0), message, out));
        }
    }
}

impl Transaction {
    fn emit(&mut self, at: Lsn, message: &Message, out: &mut Batch) {
        let (positions, xid) = (self.entry.positions, catalog::xmin::of(self.entry.txn));
        if !std::mem::replace(&mut self.has_begun, true) {
            let begin = Message::Begin { commit: positions.commit, time: self.time, xid };
            out.push(positions.of_record(self.records_read), xid, &begin);
        }
        out.push(at, xid, message);
    }

    /// Returns its end.
    fn finish(&mut self, out: &mut Batch) -> Lsn {
        let (commit, end) = (self.entry.positions.commit, self.entry.positions.end());
        if self.has_begun {
            self.emit(end, &Message::Commit { commit, end, time: self.time }, out);
            out.transactions += 1;
        }
        end
    }
}

impl Batch {
    fn push(&mut self, at: Lsn, xid: u32, message: &Message) {
        let message = message.encode();
        self.bytes += message.len();
        self.messages.push(Emitted { at, xid, message });
    }
}
