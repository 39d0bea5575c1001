//! All that execution may ask of the session and the server that run it.

use super::{ExecContext, VectorizedEngine};
use crate::current_rows::CurrentRows;
use crate::deferred::Deferred;
use crate::number_blocks::NumberBlocks;
use crate::progress::Progress;
use crate::statistics::Statistics;
use crate::statistics::uncommitted::Uncommitted;
use crate::table_code::TableCodes;
use crate::vector_queue::Backlog;
use async_trait::async_trait;
use catalog::{Catalog, Oid, Rights, TableDescriptor, VirtualTable};
use core_domain::{Feature, KvStore, KvTransaction, NodeId};
use datum::Datum;
use expr::{BoundRoutine, SessionFacts};
use parking_lot::Mutex;
use plan::optimize::Optimizer;
use settings::{Delegate, Effective, Restriction, Settings};
use sql_base::Row;
use sql_base::disk_space::DiskGate;
use sql_base::limits::{Deadline, Limits};
use sql_base::resources::{GroupId, Resources};
use sql_error::{Notice, SqlResult};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use system_tables::{RangeInfo, Sought, VirtualContext};

/// What all executions of a process share.
pub struct Shared {
    pub kv: Arc<dyn KvStore>,
    pub optimizer: &'static dyn Optimizer,
    pub codes: TableCodes,
    pub numbers: NumberBlocks,
    pub statistics: Arc<Statistics>,
    pub vectorized: Box<dyn VectorizedEngine>,
    pub vector_cache: Arc<vector_tree::Cache>,
    pub vector_backlog: Arc<Backlog>,
    pub resources: Arc<Resources>,
    /// Tells apart the large values that one transaction stores.
    pub(crate) stored_values: AtomicU32,
    pub(crate) large_object_oids: large_objects::OidBlocks,
}

datum::thread_safe!(Shared);

impl Shared {
    pub fn new(
        kv: Arc<dyn KvStore>,
        vectorized: Box<dyn VectorizedEngine>,
        optimizer: &'static dyn Optimizer,
        resources: Arc<Resources>,
    ) -> Self {
        Self {
            resources,
            vectorized,
            optimizer,
            codes: TableCodes::default(),
            numbers: NumberBlocks::new(kv.clone()),
            statistics: Arc::default(),
            vector_cache: Arc::new(vector_tree::Cache::new(0)),
            vector_backlog: Arc::default(),
            stored_values: AtomicU32::new(0),
            large_object_oids: large_objects::OidBlocks::default(),
            kv,
        }
    }
}

/// The session as one execution sees it. SQL functions see the [`SessionFacts`] part.
#[async_trait]
pub trait Host: SessionFacts + AuthorityHost + TransactionHost + ClusterHost + RoutineHost {
    fn shared(&self) -> &Shared;

    fn settings(&self) -> &Mutex<Settings>;

    fn effective(&self) -> Arc<Effective> {
        self.settings().lock().effective().clone()
    }

    fn notice(&self, notice: Notice);

    /// Sends a WARNING, unless the same one is already waiting to be sent.
    fn warn_once(&self, message: &str);

    /// What the system relation `table` shows beyond the catalog.
    async fn virtual_context(
        &self,
        ctx: &ExecContext,
        table: &VirtualTable,
        sought: Option<Sought>,
    ) -> SqlResult<VirtualContext>;

    /// A copy whose functions read and write through `txn`.
    fn with_txn(&self, txn: Arc<dyn KvTransaction>) -> Arc<dyn Host>;

    /// A copy whose functions run as `delegate`.
    fn acting_for(&self, delegate: Delegate) -> Arc<dyn Host>;

    /// A copy whose functions keep their role when the session takes another.
    fn keeping_role(&self) -> Arc<dyn Host>;

    /// A copy whose functions are interrupted by these limits.
    fn with_limits(&self, limits: Limits, deadline: Arc<Deadline>) -> Arc<dyn Host>;

    /// A copy whose functions see `catalog`, in which the transaction has created `new_sequences`.
    fn with_catalog(&self, catalog: Arc<Catalog>, new_sequences: &[u32]) -> Arc<dyn Host>;
}

/// That of the transaction of `host`.
#[inline]
pub(crate) fn disk_gate(host: &dyn Host) -> DiskGate<'_> {
    DiskGate { resources: &host.shared().resources, added: host.uncommitted() }
}

/// The groups whose disk space `table` takes.
#[inline]
pub fn groups_of(table: &TableDescriptor) -> [GroupId; 2] {
    [GroupId::Role(table.owner), GroupId::Database(table.database)]
}

/// The role that a statement runs as, and what it may do.
pub trait AuthorityHost {
    /// Those of the role that the statement runs as.
    fn rights(&self) -> &Rights;

    /// That of the statement, or of the routines that it runs in.
    fn restriction(&self) -> Restriction;

    /// Whether the server has chosen the role that the plan runs as, as it does for a cascade.
    fn is_delegated(&self) -> bool;

    /// # Errors
    /// 42501 if the statement's role may not give a session this setting.
    fn authorize_stored_setting(&self, name: &str) -> SqlResult<()>;
}

/// What the statement's transaction keeps between its statements.
pub trait TransactionHost {
    /// Whether the transaction may have more statements than this one.
    fn in_block(&self) -> bool;

    /// The constraint checks that wait for the transaction's end.
    fn deferred(&self) -> &Mutex<Deferred>;

    /// What the transaction contributes to statistics when it commits.
    fn uncommitted(&self) -> &Mutex<Uncommitted>;

    fn current_rows(&self) -> &CurrentRows;

    /// That of the session's schema change.
    fn progress(&self) -> &Progress;

    /// Where new rows of `table` get their hidden ids.
    fn row_id_source(&self, table: &TableDescriptor) -> crate::sequence::Source;

    /// Ids for `count` new rows of `table`, if the statement got them together with the values of its sequences.
    fn take_reserved_row_ids(&self, table: u32, count: usize) -> Option<std::ops::Range<i64>>;

    /// Whether other nodes know the table in this form. They do not if it is temporary, or if the transaction has changed it.
    fn is_committed(&self, table: &Arc<TableDescriptor>) -> bool;
}

/// The node, its other sessions, and the cluster around it.
#[async_trait]
pub trait ClusterHost {
    /// The number of this node's sessions that are connected to `database`.
    fn sessions_in(&self, database: &str) -> usize;

    /// # Errors
    /// 42501, and none is ended, if the statement's role may not end one of them.
    fn terminate_sessions_in(&self, database: &str) -> SqlResult<()>;

    fn node(&self) -> NodeId;

    fn membership_rules(&self) -> schema_changes::MembershipRules;

    /// Whether every node of the cluster understands `feature`.
    fn has_feature(&self, feature: Feature) -> bool;

    /// The ranges that have a replica on this node.
    fn local_ranges(&self) -> Vec<RangeInfo>;

    /// The ranges of the cluster, as far as the other nodes answer.
    async fn all_ranges(&self) -> Vec<RangeInfo>;
}

/// Runs the routines that a statement calls.
#[async_trait]
pub trait RoutineHost {
    /// Runs a user-defined function. Returns one value for each row.
    async fn call_function(
        &self,
        routine: &Arc<BoundRoutine>,
        args: &[Datum],
    ) -> SqlResult<Vec<Datum>>;

    async fn call_trigger(&self, call: TriggerCall) -> SqlResult<Option<Row>>;

    fn nested_writes(&self) -> u64;
}

/// One firing of a trigger.
#[derive(Clone)]
pub struct TriggerCall {
    pub function: Oid,
    pub name: Arc<str>,
    pub arguments: Arc<[String]>,
    /// The table or view. Its row type has the same OID.
    pub relation: Oid,
    /// `BEFORE`, `AFTER` or `INSTEAD OF`.
    pub timing: &'static str,
    /// `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`.
    pub operation: &'static str,
    pub is_for_row: bool,
    /// What it adds to `pg_trigger_depth()`. The action of a foreign key counts as a trigger around it, as in PostgreSQL.
    pub depth: u32,
    /// The catalog by which its rows were made.
    pub made_by: Arc<Catalog>,
    /// The relation's columns, by ordinal.
    pub old: Option<Row>,
    pub new: Option<Row>,
    /// Of `old`, if the function may read it, and of `new`.
    pub xmins: [Option<u32>; 2],
    /// By the names that REFERENCING gives them.
    pub transition_tables: Vec<(String, Arc<Vec<Row>>)>,
}
