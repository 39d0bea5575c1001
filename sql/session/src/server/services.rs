//! The services above the session register here. A session reaches them only through these traits.

use super::Server;
use super::caller::Caller;
use crate::session_core::SessionCore;
use async_trait::async_trait;
use catalog::feeds::{SlotInfo, SubscribedTable, Subscription};
use catalog::{Catalog, Oid};
use core_domain::token::Dot;
use core_domain::{KvStore, KvTransaction, Timestamp};
use datum::Lsn;
use executor::execution::ExecContext;
use expr::session_facts::StandbyCall;
use futures::future::BoxFuture;
use plan::{DdlPlan, Tag};
use schema_changes::hypothetical::Hypothetical;
use schema_changes::restore::Selection;
use settings::Actor;
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::any::Any;
use std::sync::Arc;
use syntax::options::SubscriptionAction;
use system_tables::{AdviceInfo, ConflictInfo};

#[derive(Default)]
pub struct Services {
    pub advice: Registered<dyn AdviceService>,
    pub backups: Registered<dyn BackupService>,
    pub feeds: Registered<dyn FeedService>,
    pub subscriptions: Registered<dyn SubscriptionService>,
    pub standbys: Registered<dyn StandbyService>,
    pub hand_off: Registered<dyn HandOffService>,
    /// The background tasks that [`Server::start_jobs`] spawns, in this order.
    pub job_tasks: Vec<fn(&Arc<Server>) -> BoxFuture<'static, ()>>,
    /// What it spawns instead on an edge node. Each must rest while the link is down.
    pub edge_tasks: Vec<fn(&Arc<Server>) -> BoxFuture<'static, ()>>,
}

/// The place of one service. It is empty only in this crate's unit tests.
pub struct Registered<S: ?Sized>(Option<Box<S>>);

impl<S: ?Sized> Registered<S> {
    pub fn register(&mut self, service: Box<S>) {
        debug_assert!(self.0.is_none(), "a service is registered twice");
        self.0 = Some(service);
    }

    pub fn get(&self) -> SqlResult<&S> {
        self.0.as_deref().ok_or_else(|| SqlError::internal("the service is not registered"))
    }
}

impl<S: ?Sized> Default for Registered<S> {
    fn default() -> Self {
        Self(None)
    }
}

/// The index advisor.
#[async_trait]
pub trait AdviceService: Send + Sync {
    /// The advice for the database of the statement `ctx`, as far as its role may see it.
    async fn advise(&self, server: &Server, ctx: &ExecContext) -> SqlResult<Vec<AdviceInfo>>;

    /// The estimated size. The caller has checked that its role may read the whole table.
    fn index_bytes(&self, server: &Server, catalog: &Catalog, index: &Hypothetical) -> u64;
}

/// BACKUP, RESTORE and SHOW BACKUPS. The session has checked that its role may run them.
#[async_trait]
pub trait BackupService: Any + Send + Sync {
    async fn back_up(
        &self,
        caller: &Caller<'_>,
        url: &str,
        is_full: bool,
        is_detached: bool,
    ) -> SqlResult<Row>;

    async fn restore(
        &self,
        caller: &Caller<'_>,
        selection: &Selection,
        url: &str,
        as_of: Option<&str>,
        is_detached: bool,
    ) -> SqlResult<Row>;

    async fn list(&self, server: &Server, url: &str) -> SqlResult<Vec<Row>>;
}

/// Subscriptions to the publications of other servers.
#[async_trait]
pub trait SubscriptionService: Send + Sync {
    /// Writes in `txn`, the session's transaction.
    async fn execute(
        &self,
        caller: &Caller<'_>,
        txn: Arc<dyn KvTransaction>,
        catalog: Arc<Catalog>,
        statement: SubscriptionStatement<'_>,
    ) -> SqlResult<()>;

    /// Fails if `statement` drops the database or the owner of a subscription.
    async fn refuse_drop(
        &self,
        kv: &dyn KvStore,
        statement: &DdlPlan,
        ctx: &ExecContext,
    ) -> SqlResult<()>;

    async fn list(&self, txn: &dyn KvTransaction) -> SqlResult<Vec<Subscription>>;

    async fn tables(
        &self,
        txn: &dyn KvTransaction,
        subscription: Oid,
    ) -> SqlResult<Vec<SubscribedTable>>;
}

/// Standby clusters. The session has checked that `user` may make the call.
#[async_trait]
pub trait StandbyService: Any + Send + Sync {
    async fn call(
        &self,
        server: &Arc<Server>,
        user: &str,
        call: StandbyCall<'_>,
    ) -> SqlResult<Vec<Row>>;
}

/// Replication slots, and positions in the change log.
#[async_trait]
pub trait FeedService: Any + Send + Sync {
    async fn slots(&self, server: &Server) -> SqlResult<Vec<SlotInfo>>;

    /// Returns the slot's start, as a timestamp and as a position.
    async fn create_slot(
        &self,
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
        plugin: &str,
        is_temporary: bool,
    ) -> SqlResult<(Timestamp, Lsn)>;

    async fn drop_slot(
        &self,
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
    ) -> SqlResult<()>;

    async fn advance_slot(
        &self,
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
        to: Lsn,
    ) -> SqlResult<Lsn>;

    async fn read_slot(
        &self,
        server: &Arc<Server>,
        core: &Arc<SessionCore>,
        request: SlotRead<'_>,
        check_cancel: &(dyn Fn() -> SqlResult<()> + Sync),
    ) -> SqlResult<Vec<Row>>;

    async fn current_position(&self, kv: &dyn KvStore) -> SqlResult<Lsn>;

    fn position_before(&self, at: Timestamp) -> Lsn;
}

/// The merges of provisional writes into their tables.
#[async_trait]
pub trait HandOffService: Send + Sync {
    /// The counter of the last merged write that has the origin of `dot`.
    async fn merged_count(&self, txn: &dyn KvTransaction, dot: Dot) -> SqlResult<u64>;

    async fn conflicts(&self, txn: &dyn KvTransaction) -> SqlResult<Vec<ConflictInfo>>;

    /// Closes a conflict. Returns the text of the resulting row, and the commit timestamp.
    async fn resolve(
        &self,
        server: &Arc<Server>,
        database: Option<Oid>,
        actor: Actor,
        id: &str,
        choice: &str,
    ) -> SqlResult<(Option<String>, Timestamp)>;
}

/// CREATE, ALTER or DROP SUBSCRIPTION.
pub struct SubscriptionStatement<'a> {
    pub name: &'a str,
    pub action: &'a SubscriptionAction,
    pub options: &'a [(String, String)],
    pub tag: Tag,
}

/// The arguments of `pg_logical_slot_get_binary_changes`, or of its `peek` form.
pub struct SlotRead<'a> {
    pub slot: &'a str,
    pub upto: Option<Lsn>,
    pub count: Option<i64>,
    pub options: &'a [(String, String)],
    pub consumes: bool,
}
