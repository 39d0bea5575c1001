//! What one execution of a statement works with.

use super::{Host, VectorizedEngine};
use crate::current_rows::CurrentRow;
use crate::displaced::{self, Displaced};
use crate::large_values::ValueReader;
use crate::profile::Profile;
use crate::statistics::activity::Changes;
use crate::table_code::{TableCode, TableCodes};
use crate::unseen::Unseen;
use catalog::{Catalog, Oid, TableDescriptor};
use core_domain::{
    Key, KvResult, KvTransaction, ReadAt, SavepointKind, Span, Timestamp, WaitPolicy,
};
use datum::{Datum, TypeContext};
use expr::{EvalContext, OwnedContext};
use plan::CteId;
use plan::optimize::Options;
use plan::steering::Steering;
use settings::Delegate;
use sql_base::Row;
use sql_base::limits::{Deadline, Limits};
use sql_error::{Notice, SqlResult};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;
use syntax::locks::RowLockWait;
use system_tables::{CursorInfo, PreparedInfo};

/// What a session has given names to.
#[derive(Default)]
pub struct Named {
    pub prepared: Vec<PreparedInfo>,
    pub cursors: Vec<CursorInfo>,
}

/// For some partitioned tables that a statement names, the only partitions that it has locked, at all levels.
pub type ChosenPartitions = BTreeMap<Oid, BTreeSet<Oid>>;

/// Made once per execution; everything in it is cheap to clone. Executors share it as an `Arc`.
pub struct ExecContext {
    pub host: Arc<dyn Host>,
    /// The session's database.
    pub database: u32,
    /// The search path, `$user` resolved.
    pub schemas: Arc<[String]>,
    /// The statement has been begun: reads see its snapshot.
    pub txn: Arc<dyn KvTransaction>,
    pub snapshot: Timestamp,
    /// The snapshot is a recent one (`sql/session/src/transaction/recent.rs`).
    pub is_recent: bool,
    /// How queries read at `snapshot`.
    pub read_at: ReadAt,
    /// The catalog the plan was made for.
    pub catalog: Arc<Catalog>,
    /// `None` if the statement may use all partitions of its tables.
    pub partitions: Option<Arc<ChosenPartitions>>,
    /// `now` is the transaction's start.
    pub types: Arc<TypeContext>,
    pub params: Arc<[Datum]>,
    /// Microseconds since 1970 UTC.
    pub statement_timestamp: i64,
    pub deadline: Arc<Deadline>,
    pub limits: Limits,
    pub lock_timeout: Option<Duration>,
    /// What it writes is laid over rows that may change meanwhile, index entries included.
    pub is_provisional: bool,
    /// The statement may call routines, triggers included.
    pub calls_routines: bool,
    /// RETURNING rows of writing CTEs and transition tables, for `RelNode::CteRef`.
    pub cte_rows: HashMap<CteId, Arc<Vec<Row>>>,
    /// WITH queries that run as far as the statement's parts read them.
    pub shared_queries: Option<Arc<super::Frame>>,
    /// The one that WHERE CURRENT OF means.
    pub current_row: Option<Arc<CurrentRow>>,
    /// If system relations are read.
    pub named: Option<Arc<Named>>,
    /// The catalog at a kept snapshot, for the system relations that list definitions.
    pub listed_catalog: Option<Arc<Catalog>>,
    /// `txn` again, in a statement whose WITH queries write.
    pub unseen: Option<Arc<Unseen>>,
    /// If `txn` keeps its snapshot.
    pub displaced: Option<Arc<Displaced>>,
    /// If the statement has hints, or the optimizer plans some of it.
    pub steering: Option<Arc<Steering>>,
    /// Under EXPLAIN ANALYZE.
    pub profile: Option<Arc<Profile>>,
    /// Takes the place of the node's cache while `catalog` has hypothetical indexes.
    pub own_codes: Option<Arc<TableCodes>>,
    /// Counts the scans of vector indexes that have gone on in no order. The sort above such a scan must then read all its rows.
    pub unordered_scans: AtomicU32,
}

datum::thread_safe!(ExecContext);

impl ExecContext {
    /// The codecs and constraints of `table`.
    #[inline]
    pub fn code(&self, table: &Arc<TableDescriptor>) -> SqlResult<Arc<TableCode>> {
        self.own_codes.as_deref().unwrap_or(&self.host.shared().codes).get(table, &self.catalog)
    }

    /// Whether the statement may read or write this partition of `table`, which it names.
    pub(crate) fn has_chosen(&self, table: Oid, partition: Oid) -> bool {
        let chosen = self.partitions.as_ref().and_then(|all| all.get(&table));
        chosen.is_none_or(|chosen| chosen.contains(&partition))
    }

    /// The optimizer's settings, as the statement's hints change them.
    pub fn planner(&self) -> Options {
        let options = self.host.effective().planner;
        self.steering.as_ref().map_or(options, |steering| steering.options(options))
    }

    pub(crate) fn vectorized(&self) -> &dyn VectorizedEngine {
        &*self.host.shared().vectorized
    }

    /// For the rows that the statement writes.
    #[inline]
    pub fn xmin(&self) -> u32 {
        catalog::xmin::of(self.txn.id())
    }

    /// Reads at a freshly allocated timestamp. With optimistic locking it is the snapshot, and the commit validates the read.
    pub async fn read_at_now(&self) -> KvResult<ReadAt> {
        if let fixed @ ReadAt::Sample(_) = self.read_at {
            return Ok(fixed);
        }
        if self.txn.summary().defers_locks {
            return Ok(ReadAt::At(self.snapshot));
        }
        Ok(ReadAt::At(self.host.shared().kv.now().await?))
    }

    /// How constraint checks and schema changes read: the newest rows, unless it is [fixed](Self::fixed_at).
    #[inline]
    pub fn newest(&self) -> ReadAt {
        match self.read_at {
            fixed @ ReadAt::Sample(_) => fixed,
            _ => ReadAt::Latest,
        }
    }

    /// A copy for an online schema change, which takes the rows at `at` for the newest. It sees the transaction's own writes.
    pub fn fixed_at(&self, at: Timestamp) -> Self {
        Self { read_at: ReadAt::Sample(at), ..self.shallow_clone() }
    }

    /// A copy for a job that continues a statement: `now()` and `statement_timestamp()` return what they did there.
    pub fn with_clock(&self, (now, statement_timestamp): (i64, i64)) -> Self {
        let types = Arc::new(TypeContext { now, ..TypeContext::clone(&self.types) });
        Self { types, statement_timestamp, ..self.shallow_clone() }
    }

    /// Reports work of a schema change, which may then have to pause.
    ///
    /// # Errors
    /// As [`check_cancel`](Self::check_cancel).
    pub async fn note_work(&self, rows: usize, bytes: usize) -> SqlResult<()> {
        self.host.progress().advance(rows, bytes).await;
        self.check_cancel()
    }

    /// For the large values of rows that were read at `read_at`.
    #[inline]
    pub fn values_at(&self, read_at: ReadAt) -> ValueReader<'_> {
        ValueReader { txn: &*self.txn, read_at, lock_holder: None, eval: self.eval() }
    }

    /// For the large values of rows that other transactions cannot update, because this one has locked them.
    #[inline]
    pub fn locked_values(&self) -> ValueReader<'_> {
        ValueReader { lock_holder: Some(&*self.txn), ..self.values_at(self.newest()) }
    }

    /// For evaluating expressions on rows.
    #[inline]
    pub fn eval(&self) -> EvalContext<'_> {
        EvalContext::new(&self.types, &*self.host)
            .with_params(&self.params)
            .with_statement_timestamp(self.statement_timestamp)
    }

    /// The same, owned, for functions inside the relational engine.
    pub(crate) fn owned_eval(&self) -> OwnedContext {
        OwnedContext {
            types: self.types.clone(),
            params: self.params.clone(),
            subqueries: Arc::from([]),
            statement_timestamp: self.statement_timestamp,
            facts: self.host.clone(),
        }
    }

    #[inline]
    pub fn warn_of_ignored(&self, planned: &plan::Planned) {
        for text in &planned.ignored {
            self.host.warn_once(text);
        }
    }

    /// A copy whose executors count what they do.
    pub(crate) fn profiled(&self, profile: Arc<Profile>) -> Self {
        Self { profile: Some(profile), ..self.shallow_clone() }
    }

    /// A copy that also knows the rows of a writing CTE.
    pub(crate) fn with_cte_rows(&self, id: CteId, rows: Vec<Row>) -> Self {
        let mut cte_rows = self.cte_rows.clone();
        cte_rows.insert(id, Arc::new(rows));
        Self { cte_rows, ..self.shallow_clone() }
    }

    /// A copy that can also read this WITH query.
    pub(crate) fn with_shared_query(&self, query: Arc<super::Frame>) -> Self {
        Self { shared_queries: Some(query), ..self.shallow_clone() }
    }

    /// A copy that also knows what its subqueries have answered.
    pub fn with_params(&self, params: Vec<Datum>) -> Self {
        Self { params: params.into(), ..self.shallow_clone() }
    }

    /// A copy whose reads do not see what is written through it.
    pub(crate) fn with_unseen(&self, unseen: Arc<Unseen>) -> Self {
        // What functions write, as nextval may, goes the same way.
        let host = self.host.with_txn(unseen.clone());
        Self { txn: unseen.clone(), unseen: Some(unseen), host, ..self.shallow_clone() }
    }

    /// A copy that evaluates expressions as `delegate`.
    pub fn acting_for(&self, delegate: Delegate) -> Arc<Self> {
        Arc::new(Self { host: self.host.acting_for(delegate), named: None, ..self.shallow_clone() })
    }

    /// A copy for another statement that goes on with what this one has found.
    pub fn with_limits(&self, limits: Limits) -> Self {
        self.with_deadline(limits, Arc::new(Deadline::at(limits.statement)))
    }

    /// The same, with a `deadline` that other copies share.
    pub(crate) fn with_deadline(&self, limits: Limits, deadline: Arc<Deadline>) -> Self {
        let host = self.host.with_limits(limits, deadline.clone());
        Self { host, deadline, limits, lock_timeout: limits.lock, ..self.shallow_clone() }
    }

    /// A copy that waits for rows as long as the session says by now.
    pub(crate) fn with_current_lock_timeout(&self) -> Self {
        Self { lock_timeout: self.host.effective().lock_timeout, ..self.shallow_clone() }
    }

    /// A copy whose queries go on seeing what they see now, and keep their role, whatever statements follow.
    pub(crate) fn for_later(&self) -> Self {
        let mark = self.txn.savepoint(SavepointKind::Locks).0;
        let read_at = ReadAt::Earlier { snapshot: self.snapshot, mark };
        Self { read_at, ..self.keeping_role() }
    }

    /// A copy whose functions keep their role when the session takes another.
    pub fn keeping_role(&self) -> Self {
        Self { host: self.host.keeping_role(), ..self.shallow_clone() }
    }

    /// Whether other statements may have come since its own.
    pub(crate) fn is_for_later(&self) -> bool {
        matches!(self.read_at, ReadAt::Earlier { .. })
    }

    /// Of a row that is found, and may be fetched after other statements.
    #[inline]
    pub fn watch(&self, key: &Key) {
        if self.is_for_later() {
            self.txn.watch_writes(key);
        }
    }

    /// Whether a later statement of the transaction has written `key`, which is [watched](Self::watch).
    pub(crate) fn is_written_since(&self, key: &Key) -> bool {
        matches!(self.read_at, ReadAt::Earlier { mark, .. } if self.txn.has_written(key, mark))
    }

    /// A copy that reads by `txn`, however long its own transaction lasts.
    pub fn apart(&self, txn: Arc<dyn KvTransaction>) -> Self {
        let limits = Limits { transaction: None, ..self.limits };
        Self { txn, displaced: None, ..self.with_limits(limits) }
    }

    /// A copy that works on a changed catalog; nobody else knows `new_sequences` yet.
    pub fn with_catalog(&self, catalog: Arc<Catalog>, new_sequences: &[u32]) -> Self {
        let host = self.host.with_catalog(catalog.clone(), new_sequences);
        Self { catalog, host, ..self.shallow_clone() }
    }

    /// A copy for EXPLAIN on a catalog with hypothetical indexes.
    pub(crate) fn assuming(&self, catalog: Arc<Catalog>) -> Self {
        Self { catalog, own_codes: Some(Arc::default()), ..self.shallow_clone() }
    }

    fn shallow_clone(&self) -> Self {
        Self {
            host: self.host.clone(),
            database: self.database,
            schemas: self.schemas.clone(),
            txn: self.txn.clone(),
            snapshot: self.snapshot,
            read_at: self.read_at,
            catalog: self.catalog.clone(),
            partitions: self.partitions.clone(),
            types: self.types.clone(),
            params: self.params.clone(),
            statement_timestamp: self.statement_timestamp,
            deadline: self.deadline.clone(),
            limits: self.limits,
            lock_timeout: self.lock_timeout,
            is_provisional: self.is_provisional,
            is_recent: self.is_recent,
            calls_routines: self.calls_routines,
            cte_rows: self.cte_rows.clone(),
            shared_queries: self.shared_queries.clone(),
            current_row: self.current_row.clone(),
            named: self.named.clone(),
            listed_catalog: self.listed_catalog.clone(),
            unseen: self.unseen.clone(),
            displaced: self.displaced.clone(),
            steering: self.steering.clone(),
            profile: self.profile.clone(),
            own_codes: self.own_codes.clone(),
            unordered_scans: AtomicU32::new(0),
        }
    }

    /// The displaced rows, if a read of `span` meets one.
    #[inline]
    pub fn displaced_in(&self, span: &Span, read_at: ReadAt) -> Option<&Displaced> {
        self.displaced.as_deref().filter(|rows| read_at == ReadAt::Snapshot && rows.touches(span))
    }

    pub(crate) fn is_displaced(&self, key: &Key) -> bool {
        self.displaced.as_ref().is_some_and(|rows| rows.has(key))
    }

    /// Whether `row`, which a query has found under `key`, is a displaced one, and not what has taken its place.
    ///
    /// # Errors
    /// The displaced one is damaged.
    pub(crate) fn is_displaced_row(
        &self,
        code: &TableCode,
        key: &Key,
        row: &[Datum],
    ) -> SqlResult<bool> {
        self.displaced.as_ref().map_or(Ok(false), |rows| rows.has_row(code, key, row))
    }

    /// For who is about to lock rows, and knows only their keys.
    ///
    /// # Errors
    /// 40001 if one of them may be a displaced one.
    pub(crate) fn refuse_displaced<'k>(
        &self,
        keys: impl IntoIterator<Item = &'k Key>,
    ) -> KvResult<()> {
        let found = keys.into_iter().find(|key| self.is_displaced(key));
        found.map_or(Ok(()), |key| Err(displaced::changed(key)))
    }

    /// Counts changed rows, for statistics views and toward the table's next automatic analysis.
    #[inline]
    pub fn count_changes(&self, code: &TableCode, changes: Changes) {
        code.usage.count_changes(changes.by_kind());
        self.host.uncommitted().lock().count(code.table.id, changes);
    }

    /// Call it before `bytes` of keys and values are written to `table` or its indexes.
    ///
    /// # Errors
    /// 53100 if its owner or its database has reached its `disk_limit`.
    #[inline]
    pub fn add_data(&self, table: &catalog::TableDescriptor, bytes: usize) -> SqlResult<()> {
        super::disk_gate(&*self.host).add(&super::groups_of(table), bytes)
    }

    #[inline]
    pub fn notice(&self, notice: Notice) {
        self.host.notice(notice);
    }

    /// How a writing statement waits for locks.
    #[inline]
    pub fn wait(&self) -> WaitPolicy {
        WaitPolicy::Wait(self.lock_timeout)
    }

    pub(crate) fn wait_policy(&self, wait: RowLockWait) -> WaitPolicy {
        match wait {
            RowLockWait::Wait => self.wait(),
            RowLockWait::NoWait => WaitPolicy::NoWait,
            RowLockWait::SkipLocked => WaitPolicy::SkipLocked,
        }
    }

    /// # Errors
    /// 57014 if a cancel request has come or the time is over: long loops ask now and then.
    #[inline]
    pub fn check_cancel(&self) -> SqlResult<()> {
        self.host.check_cancel()
    }
}
