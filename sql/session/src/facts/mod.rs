//! What SQL functions may ask of the session: current_user, settings, sequences, names of objects.

mod built_ins;
mod definitions;
mod host;
mod privileges;
mod replication_functions;
mod sequence_values;
pub(crate) mod set_config;
mod virtual_context;

use crate::conflict_details::describe;
use crate::monitor::statements::StatementKey;
use crate::server::Server;
use crate::server::lock_view::LocksSeen;
use crate::server::peers::{Question, Signal};
use crate::server::sizes::Sizes;
use crate::session_core::SessionCore;
use crate::session_core::identity::{Authority, role_name};
use crate::session_core::limits::{cancelled, timed_out, transaction_timed_out};
use catalog::builtin::roles::READ_ALL_STATS;
use catalog::keys::SequenceState;
use catalog::{Catalog, CommentKey, Privileges, Relation, Securable, deparse};
use core_domain::time::cluster_micros;
use core_domain::{ConsistencyLevel, KvTransaction, TxnId, TxnStatus, WaitPolicy};
use datum::{Datum, TypeContext};
use executor::sequence;
use expr::session_facts::{
    Administration, AdvisoryKey, AdvisoryLocking, ConnectionInfo, DefinitionOf, NotifyChannels,
    ObjectDefinitions, ObjectKind, ObjectName, ObjectNames, ObjectSizes, PrivilegeInquiry,
    RelationSize, SequenceAccess, StatisticsReset, TransactionInfo,
};
use expr::{ExprError, SessionFacts};
use locks::advisory::Wanted;
use privileges::PG_GLOBAL;
use settings::registry::{at, position};
use sql_base::limits::{Deadline, Limits};
use sql_base::{About, SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Lives as long as one execution.
#[derive(Clone)]
pub(crate) struct Facts {
    pub server: Arc<Server>,
    pub core: Arc<SessionCore>,
    pub catalog: Arc<Catalog>,
    pub database: u32,
    pub authority: Arc<Authority>,
    pub txn: Arc<dyn KvTransaction>,
    /// The statement's. `None` if it reads no table.
    pub snapshot: Option<core_domain::Timestamp>,
    pub deadline: Arc<Deadline>,
    pub limits: Limits,
    pub locks: Arc<LocksSeen>,
    /// In a transaction of several statements.
    pub in_block: bool,
    /// Sequences that this transaction has restarted or altered.
    pub changed_sequences: Vec<u32>,
}

/// Runs a future to its end on this worker thread, which the runtime replaces meanwhile.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let output = core_domain::blocking::block_on(future);
    sql_base::cpu::end_wait();
    output
}

impl Facts {
    fn names(&self, text: &str) -> Option<(Option<String>, String)> {
        let mut parts = settings::identifiers(text, '.');
        let name = parts.pop()?;
        Some((parts.pop(), name))
    }

    /// Returns when the statement is to end, and says why.
    async fn interrupted(&self) -> SqlError {
        let limits = Limits { statement: self.deadline.get(), ..self.limits };
        self.core.limit_reached(limits).await
    }

    pub(crate) fn refuse_if_read_only(&self, function: &str) -> expr::Result<()> {
        match self.txn.options().read_only {
            true => {
                let message = format!("cannot execute {function} in a read-only transaction");
                Err(ExprError::new("25006", message))
            }
            false => Ok(()),
        }
    }

    /// Waits as long as the statement may.
    pub(crate) fn wait_for<T>(&self, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        block_on(async {
            tokio::select! {
                biased;
                done = work => done,
                error = self.interrupted() => Err(error),
            }
        })
    }

    async fn sizes(&self) -> SqlResult<Sizes<'_>> {
        Sizes::new(&self.server, &self.txn).await
    }

    /// How this session spells names of relations.
    pub(crate) fn spelling(&self) -> deparse::Names<'_> {
        deparse::Names {
            database: self.database,
            search_path: &self.authority.schemas,
            printer: Some(binder::print_definition),
            types: None,
        }
    }

    /// The same for definitions, whose constants are printed as `types` says.
    pub(crate) fn printing<'a>(&'a self, types: &'a TypeContext) -> deparse::Names<'a> {
        deparse::Names { types: Some(types), ..self.spelling() }
    }
}

impl SessionFacts for Facts {
    fn clock_timestamp(&self) -> i64 {
        cluster_micros()
    }

    fn warn(&self, message: &str) {
        self.core.warn_once(message);
    }

    fn set_random_state(&self, state: u64) -> expr::Result<()> {
        *self.core.random_state.lock() = Some(state);
        Ok(())
    }

    fn advance_random_state(&self, step: u64) -> Option<u64> {
        let mut state = self.core.random_state.lock();
        *state = state.map(|state| state.wrapping_add(step));
        *state
    }

    fn call_routine(
        &self,
        routine: &Arc<expr::BoundRoutine>,
        args: &[Datum],
    ) -> expr::Result<Vec<Datum>> {
        self.call_blocking(routine, args)
    }

    fn trigger_depth(&self) -> u32 {
        self.core.trigger_depth.load(std::sync::atomic::Ordering::Relaxed)
    }

    fn setting(&self, name: &str) -> expr::Result<Option<String>> {
        match position(name) {
            Some(at @ (at::TRANSACTION_ISOLATION | at::TRANSACTION_READ_ONLY)) => {
                Ok(Some(self.mode(at)))
            }
            Some(at::LAST_GUARANTEE) => {
                let error = ExprError::unsupported("current_setting of \"last_guarantee\"");
                Err(error.with_hint("Use SHOW last_guarantee."))
            }
            _ => Ok(self.core.settings.lock().show(name).ok()),
        }
    }

    fn set_setting(&self, name: &str, value: Option<&str>, is_local: bool) -> expr::Result<String> {
        Ok(self.set_config(name, value, is_local)?)
    }

    fn nextval(&self, sequence: u32) -> expr::Result<i64> {
        self.refuse_if_read_only("nextval()")?;
        let descriptor = sequence::expect(&self.catalog, sequence)?;
        self.authority.authorize_nextval(sequence, &self.catalog)?;
        Ok(self.next_value(descriptor)?)
    }

    fn sleep(&self, duration: Duration) -> expr::Result<()> {
        block_on(async {
            tokio::select! {
                () = tokio::time::sleep(duration) => Ok(()),
                error = self.interrupted() => Err(error.into()),
            }
        })
    }

    fn expect_long_computation(&self) {
        sql_base::cpu::release_worker();
    }

    fn check_cancel(&self) -> expr::Result<()> {
        let now = Instant::now();
        self.check_limits(now)?;
        metering::check()?;
        sql_base::cpu::checkpoint(now.into_std(), || self.check_limits(Instant::now()).is_err());
        Ok(())
    }

    fn connection_info(&self) -> &dyn ConnectionInfo {
        self
    }

    fn transaction_info(&self) -> &dyn TransactionInfo {
        self
    }

    fn sequence_access(&self) -> &dyn SequenceAccess {
        self
    }

    fn object_names(&self) -> &dyn ObjectNames {
        self
    }

    fn object_definitions(&self) -> &dyn ObjectDefinitions {
        self
    }

    fn privilege_inquiry(&self) -> &dyn PrivilegeInquiry {
        self
    }

    fn object_sizes(&self) -> &dyn ObjectSizes {
        self
    }

    fn advisory_locking(&self) -> &dyn AdvisoryLocking {
        self
    }

    fn notify_channels(&self) -> &dyn NotifyChannels {
        self
    }

    fn administration(&self) -> &dyn Administration {
        self
    }
}

impl ConnectionInfo for Facts {
    fn current_user(&self) -> String {
        let identity = &self.core.effective().identity;
        role_name(self.actor(), &identity.user, &self.catalog).to_owned()
    }

    fn session_user(&self) -> String {
        let identity = &self.core.effective().identity;
        role_name(identity.session_actor, &identity.session_user, &self.catalog).to_owned()
    }

    fn system_user(&self) -> Option<String> {
        self.core.system_user.clone()
    }

    fn current_database(&self) -> String {
        self.core.database.clone()
    }

    fn version(&self) -> String {
        settings::version::text(self.core.effective().types.version)
    }

    fn backend_pid(&self) -> i32 {
        self.core.pid
    }

    fn postmaster_start_time(&self) -> i64 {
        self.server.started_at
    }

    fn client_address(&self) -> Option<String> {
        self.core.peer.map(|peer| peer.ip().to_string())
    }

    fn client_port(&self) -> Option<i32> {
        self.core.peer.map(|peer| i32::from(peer.port()))
    }

    fn server_address(&self) -> Option<std::net::SocketAddr> {
        let nodes = self.server.config.cluster_view.nodes();
        nodes.iter().find(|node| node.is_local)?.sql_address.parse().ok()
    }

    fn current_query(&self) -> Option<String> {
        Some(self.core.activity.lock().query.to_string())
    }
}

impl TransactionInfo for Facts {
    fn transaction_id(&self) -> expr::Result<i64> {
        let id = self.wait_for(async { Ok(self.txn.assign_id().await?) })?.0;
        self.core.assigned_id.store(id, std::sync::atomic::Ordering::Relaxed);
        Ok(id as i64)
    }

    fn transaction_id_if_assigned(&self) -> Option<i64> {
        self.txn.summary().has_writes.then(|| self.txn.id().0 as i64)
    }

    fn transaction_status(&self, id: i64) -> expr::Result<Option<String>> {
        if id <= 0 {
            return Ok(None);
        }
        if self.txn.id().0 == id as u64 {
            return Ok(Some("in progress".to_owned()));
        }
        // One that has done nothing yet is known to its session alone. A session also shows one that it is committing.
        let locks = block_on(self.locks.get(&self.server, &self.core))?;
        let has_session = locks.sessions().iter().any(|session| session.txn == id as u64);
        let status = async { Ok(self.server.kv.txn_status(TxnId(id as u64)).await?) };
        let word = match self.wait_for(status)? {
            TxnStatus::InProgress => Some("in progress"),
            TxnStatus::Committed(_) => Some("committed"),
            TxnStatus::RolledBack => Some("aborted"),
            TxnStatus::Unknown => has_session.then_some("in progress"),
        };
        Ok(word.map(str::to_owned))
    }

    fn export_snapshot(&self) -> expr::Result<String> {
        let snapshot = self
            .snapshot
            .ok_or_else(|| ExprError::unsupported("pg_export_snapshot() in this statement"))?;
        self.core.has_exported_snapshot.store(true, std::sync::atomic::Ordering::Relaxed);
        Ok(snapshot.0.to_string())
    }
}

impl SequenceAccess for Facts {
    fn currval(&self, sequence: u32) -> expr::Result<i64> {
        let descriptor = sequence::expect(&self.catalog, sequence)?;
        self.require(Privileges::USAGE | Privileges::SELECT, Securable::Relation(sequence))?;
        self.core.sequences.lock().current.get(&sequence).copied().ok_or_else(|| {
            ExprError::new(
                "55000",
                format!(
                    "currval of sequence \"{}\" is not yet defined in this session",
                    descriptor.name
                ),
            )
        })
    }

    fn setval(&self, sequence: u32, value: i64, is_called: bool) -> expr::Result<i64> {
        self.refuse_if_read_only("setval()")?;
        let descriptor = sequence::expect(&self.catalog, sequence)?;
        self.require(Privileges::UPDATE, Securable::Relation(sequence))?;
        self.set_value(descriptor, SequenceState { last_value: value, is_called })?;
        if is_called {
            self.core.sequences.lock().current.insert(sequence, value);
        }
        Ok(value)
    }

    fn lastval(&self) -> expr::Result<i64> {
        let memory = self.core.sequences.lock();
        if let Some(last) = memory.last {
            self.require(Privileges::USAGE | Privileges::SELECT, Securable::Relation(last))?;
        }
        memory
            .last
            .and_then(|last| memory.current.get(&last).copied())
            .ok_or_else(|| ExprError::new("55000", "lastval is not yet defined in this session"))
    }

    fn sequence_data(&self, sequence: u32) -> expr::Result<(i64, bool)> {
        let descriptor = sequence::expect(&self.catalog, sequence)?;
        self.require(Privileges::SELECT, Securable::Relation(sequence))?;
        let is_own = self.changed_sequences.contains(&sequence);
        let state = self.wait_for(self.server.sequences.state(&*self.txn, descriptor, is_own))?;
        Ok((state.last_value, state.is_called))
    }

    fn sequence_last_value(&self, sequence: u32) -> expr::Result<Option<i64>> {
        let descriptor = sequence::expect(&self.catalog, sequence)?;
        self.require(Privileges::USAGE | Privileges::SELECT, Securable::Relation(sequence))?;
        let is_own = self.changed_sequences.contains(&sequence);
        Ok(self.wait_for(self.server.sequences.last_value(&*self.txn, descriptor, is_own))?)
    }
}

impl ObjectNames for Facts {
    fn current_schemas(&self, include_implicit: bool) -> Vec<String> {
        let (catalog, path) = (&self.catalog, &self.authority.schemas);
        let schemas = match include_implicit {
            true => catalog.search_schemas(self.database, path),
            false => {
                path.iter().filter_map(|name| catalog.schema_oid(self.database, name)).collect()
            }
        };
        schemas.into_iter().filter_map(|oid| catalog.schema_name(oid)).map(str::to_owned).collect()
    }

    fn temporary_schema(&self) -> u32 {
        self.catalog.schema(catalog::temporary::TEMPORARY_SCHEMA).map_or(0, |schema| schema.oid)
    }

    fn authorize_lookup(&self, name: &str) -> expr::Result<()> {
        let schema = self.names(name).and_then(|(schema, _)| self.namespace_oid(&schema?));
        let usable = |oid| self.require(Privileges::USAGE, Securable::Schema(oid));
        Ok(schema.map_or(Ok(()), usable)?)
    }

    fn relation_oid(&self, name: &str) -> Option<u32> {
        let (schema, name) = self.names(name)?;
        let found = self.catalog.resolve(
            self.database,
            &self.authority.schemas,
            schema.as_deref(),
            &name,
        )?;
        Some(found.oid())
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        self.spelling().relation(&self.catalog, oid)
    }

    fn namespace_oid(&self, name: &str) -> Option<u32> {
        let (_, name) = self.names(name)?;
        self.catalog.schema_oid(self.database, &name)
    }

    fn namespace_name(&self, oid: u32) -> Option<String> {
        self.catalog.schema_name(oid).map(str::to_owned)
    }

    fn role_oid(&self, name: &str) -> Option<u32> {
        let (_, name) = self.names(name)?;
        self.catalog.role_named(&name).map(|role| role.oid)
    }

    fn role_name(&self, oid: u32) -> Option<String> {
        self.catalog.role(oid).map(|role| role.name.clone())
    }

    fn type_oid(&self, name: &str) -> expr::Result<Option<u32>> {
        binder::type_named(self.authority.name_scope(self.database, &self.catalog), name)
    }

    fn hides_built_in(&self, name: &str, routine: u32, built_in: u32) -> expr::Result<bool> {
        let scope = self.authority.name_scope(self.database, &self.catalog);
        binder::hides_built_in(scope, name, routine, built_in)
    }

    fn type_name(&self, oid: u32) -> Option<String> {
        self.spelling().placed_type(&self.catalog, oid)
    }

    fn routines_named(&self, name: &str) -> Vec<(u32, Vec<u32>)> {
        self.spelling().overloads(&self.catalog, &settings::identifiers(name, '.'))
    }

    fn routine_name(&self, oid: u32, with_arguments: bool) -> Option<String> {
        self.spelling().regproc(&self.catalog, oid, with_arguments)
    }

    fn operator_name(&self, ty: &datum::SqlType, oid: u32) -> Option<String> {
        self.spelling().regoper(&self.catalog, ty, oid, expr::regoper::is_built_in)
    }

    fn is_visible(&self, kind: ObjectKind, oid: u32) -> Option<bool> {
        self.is_on_search_path(kind, oid)
    }
}

impl ObjectDefinitions for Facts {
    fn serial_sequence(&self, table: &str, column: &str) -> expr::Result<Option<String>> {
        let no_table = || ExprError::new("42P01", format!("relation \"{table}\" does not exist"));
        let oid = self.relation_oid(table).ok_or_else(no_table)?;
        let no_column = |relation: &str| {
            ExprError::new(
                "42703",
                format!("column \"{column}\" of relation \"{relation}\" does not exist"),
            )
        };
        if let Some(view) = self.catalog.view(oid) {
            let is_there = view.columns.iter().any(|own| own.name == column);
            return is_there.then_some(None).ok_or_else(|| no_column(&view.name));
        }
        let table = self.catalog.table(oid).ok_or_else(no_table)?;
        let (_, found) = table.column_named(column).ok_or_else(|| no_column(&table.name))?;
        let mut owned = self.catalog.sequences_owned_by(oid);
        let sequence = owned.find(|s| s.owned_by.is_some_and(|(_, c)| c == found.id));
        Ok(sequence.map(|s| deparse::qualified(&self.catalog, s.schema, &s.name)))
    }

    fn definition(
        &self,
        of: DefinitionOf,
        oid: u32,
        types: &TypeContext,
    ) -> expr::Result<Option<String>> {
        Ok(self.print_definition(of, oid, types)?)
    }

    fn partition_ancestors(&self, relation: u32) -> Vec<u32> {
        system_tables::partitions::ancestors(&self.catalog, relation)
    }

    fn partitions(&self, relation: u32) -> Option<Vec<u32>> {
        system_tables::partitions::children(&self.catalog, relation)
    }

    fn index_definition(
        &self,
        index: u32,
        column: i32,
        pretty: bool,
        types: &TypeContext,
    ) -> Option<String> {
        match usize::try_from(column).ok()? {
            0 => deparse::index_definition(&self.catalog, self.printing(types), index, pretty),
            n => deparse::index_column_definition(
                &self.catalog,
                self.printing(types),
                index,
                n,
                pretty,
            ),
        }
    }

    fn constraint_definition(
        &self,
        constraint: u32,
        pretty: bool,
        types: &TypeContext,
    ) -> Option<String> {
        deparse::constraint_definition(&self.catalog, self.printing(types), constraint, pretty)
    }

    fn view_definition(&self, view: u32, pretty: bool, types: &TypeContext) -> Option<String> {
        deparse::view_definition(&self.catalog, self.printing(types), view, pretty)
    }

    fn expression(&self, stored: &str, relation: u32, pretty: bool, types: &TypeContext) -> String {
        deparse::expression(&self.catalog, self.printing(types), stored, relation, pretty)
    }

    fn object_description(&self, object: u32, catalog: &str) -> Option<String> {
        self.comment_on(object, catalog)
    }

    fn shared_object_description(&self, object: u32, catalog: &str) -> Option<String> {
        self.object_description(object, catalog)
    }

    fn column_description(&self, relation: u32, column: i32) -> Option<String> {
        const PG_CLASS: u32 = 1259;
        let key = CommentKey { class: PG_CLASS, object: relation, sub: column };
        self.catalog.comment(key).map(str::to_owned)
    }

    fn rule_definition(&self, rule: u32, types: &TypeContext) -> Option<String> {
        deparse::rule_definition(&self.catalog, self.printing(types), rule)
    }

    fn describe_object(
        &self,
        class: u32,
        object: u32,
        column: i32,
    ) -> expr::Result<Option<String>> {
        let described =
            system_tables::describe_object(&self.catalog, self.spelling(), class, object, column);
        Ok(described.map_err(SqlError::from)?)
    }

    fn relation_filenode(&self, relation: u32) -> Option<u32> {
        match self
            .catalog
            .relation_by_oid(relation)
            .filter(|own| !system_tables::partitions::is_partitioned(own))?
        {
            Relation::Table(table) => Some(table.id.number),
            Relation::Index(..) | Relation::Sequence(_) => Some(relation),
            Relation::View(_) | Relation::Virtual(_) => None,
        }
    }

    fn write_commands(&self, relation: u32, column: Option<i16>, with_triggers: bool) -> i32 {
        catalog::view_shape::Writes::of(relation, with_triggers, &self.catalog, binder::view_shape)
            .commands(column)
    }

    fn index_column_order(&self, index: u32, column: i32) -> Option<(bool, bool)> {
        let (_, index) = self.catalog.index(index)?;
        let column = index.columns.get(usize::try_from(column).ok()?.checked_sub(1)?)?;
        Some((column.descending, column.nulls_first))
    }
}

impl PrivilegeInquiry for Facts {
    fn is_bound_by_policies(&self, table: u32) -> bool {
        let table = self.catalog.table(table);
        table.is_some_and(|table| self.authority.rights.is_bound_by_policies(table, &self.catalog))
    }

    fn has_privilege(
        &self,
        kind: ObjectKind,
        user: Option<&str>,
        object: &ObjectName<'_>,
        privilege: &str,
    ) -> expr::Result<Option<bool>> {
        Ok(self.privilege(kind, user, object, privilege)?)
    }

    fn has_role(
        &self,
        user: Option<&str>,
        role: &ObjectName<'_>,
        privilege: &str,
    ) -> expr::Result<bool> {
        Ok(self.membership(user, role, privilege)?)
    }
}

impl ObjectSizes for Facts {
    fn analyzed_rows(&self, relation: u32) -> expr::Result<i64> {
        let (own, cache) = (self.core.uncommitted.lock(), &self.server.shared.statistics);
        cache.note_use();
        let analysis = self.catalog.table(relation).and_then(|table| own.visible(cache, table.id));
        Ok(analysis.map_or(0, |own| own.statistics.rows as i64))
    }

    fn relation_size(&self, relation: u32, which: RelationSize) -> expr::Result<Option<i64>> {
        let Some(relation) = self.catalog.relation_by_oid(relation) else { return Ok(None) };
        Ok(Some(self.wait_for(async { self.sizes().await?.of_relation(&relation, which).await })?))
    }

    fn database_size(&self, database: &ObjectName<'_>) -> expr::Result<Option<i64>> {
        let Some(oid) = self.find(ObjectKind::Database, database)? else { return Ok(None) };
        if !self.authority.rights.inherits(READ_ALL_STATS) {
            self.require(Privileges::CONNECT, Securable::Database(oid))?;
        }
        let tables = self.catalog.tables_of(oid).collect();
        Ok(Some(self.wait_for(async { self.sizes().await?.of_tables(tables).await })?))
    }

    fn tablespace_size(&self, tablespace: &ObjectName<'_>) -> expr::Result<Option<i64>> {
        let Some(oid) = self.find(ObjectKind::Tablespace, tablespace)? else { return Ok(None) };
        Ok(Some(self.wait_for(async {
            let sizes = self.sizes().await?;
            match oid {
                PG_GLOBAL => sizes.of_catalog().await,
                _ => sizes.of_tables(self.catalog.tables().collect()).await,
            }
        })?))
    }
}

impl AdvisoryLocking for Facts {
    fn advisory_lock(
        &self,
        key: AdvisoryKey,
        shared: bool,
        until_commit: bool,
        attempt: bool,
    ) -> expr::Result<bool> {
        let wanted = Wanted { key, shared };
        let wait = match attempt {
            true => WaitPolicy::SkipLocked,
            false => WaitPolicy::Wait(self.limits.lock),
        };
        let (advisory, kv) = (&self.core.advisory, &*self.server.kv);
        let taken = block_on(async {
            let result = tokio::select! {
                biased;
                taken = advisory.lock(kv, self.database, wanted, until_commit, wait) => {
                    taken.map_err(|error| {
                        let mut error = SqlError::from(error);
                        if let Some(About::Race(lost)) = error.about.take() {
                            let types = TypeContext::default();
                            describe(&mut error, &lost, &self.catalog, &types);
                        }
                        error
                    })
                }
                error = self.interrupted() => Err(error),
            };
            match &result {
                // What its last holder did before is to be seen from now on.
                Ok(true) if self.txn.statement().guarantee.asked != ConsistencyLevel::Strong => {
                    match kv.now().await {
                        Ok(now) => self.core.saw_beside(now),
                        Err(error) => {
                            let _ = advisory.unlock(self.database, wanted).await;
                            return Err(error.into());
                        }
                    }
                }
                Ok(_) => {}
                Err(_) => advisory.tidy(self.database, wanted).await,
            }
            result
        });
        Ok(taken?)
    }

    fn advisory_unlock(&self, key: AdvisoryKey, shared: bool) -> expr::Result<bool> {
        let wanted = Wanted { key, shared };
        let unlocked = block_on(self.core.advisory.unlock(self.database, wanted))?;
        if !unlocked {
            let mode = if shared { "ShareLock" } else { "ExclusiveLock" };
            let text = format!("you don't own a lock of type {mode}");
            self.core.notice(SqlError::warning("01000", text));
        }
        Ok(unlocked)
    }

    fn advisory_unlock_all(&self) -> expr::Result<()> {
        Ok(block_on(self.core.advisory.unlock_all())?)
    }
}

impl NotifyChannels for Facts {
    fn notify(&self, channel: &str, payload: &str) -> expr::Result<()> {
        Ok(self.core.pending.lock().notify(channel, payload)?)
    }

    fn listening_channels(&self) -> Vec<String> {
        self.core.mailbox.channels().into_iter().collect()
    }

    fn notification_queue_usage(&self) -> expr::Result<f64> {
        Ok(self.wait_for(self.server.listeners.usage())?)
    }
}

impl Administration for Facts {
    fn cancel_backend(&self, pid: i32, terminate: bool) -> expr::Result<bool> {
        block_on(self.server.authorize_signal(
            pid,
            terminate,
            &self.authority.rights,
            &self.catalog,
        ))?;
        let signal = if terminate { Signal::Terminate } else { Signal::Cancel };
        let text = match block_on(self.server.signal(pid, signal)) {
            Ok(true) => return Ok(true),
            Ok(false) => format!("PID {pid} is not a PostgreSQL backend process"),
            Err(reason) => format!("could not send signal to process {pid}: {reason}"),
        };
        self.core.notice(SqlError::warning("01000", text));
        Ok(false)
    }

    fn await_exit(&self, pid: i32, timeout: Duration) -> expr::Result<bool> {
        const POLL_INTERVAL: Duration = Duration::from_millis(50);
        let started = Instant::now();
        Ok(self.wait_for(async {
            while self.server.report_of_all().await.0.sessions.iter().any(|s| s.pid == pid) {
                if started.elapsed() >= timeout {
                    let ms = timeout.as_millis();
                    self.warn(&format!(
                        "backend with PID {pid} did not terminate within {ms} milliseconds"
                    ));
                    return Ok(false);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(true)
        })?)
    }

    fn blocking_pids(&self, pid: i32) -> expr::Result<Vec<i32>> {
        Ok(block_on(self.locks.get(&self.server, &self.core))?.blocking(pid))
    }

    fn resolve_conflict(&self, id: &str, choice: &str) -> expr::Result<Option<String>> {
        self.refuse_if_read_only("resolve_conflict()")?;
        if self.in_block && !self.core.is_pipeline_start.load(std::sync::atomic::Ordering::Relaxed)
        {
            let message = "resolve_conflict() cannot run inside a transaction block";
            return Err(ExprError::new("25001", message));
        }
        let hand_off = self.server.services.hand_off.get()?;
        let asker = Some(self.database);
        Ok(block_on(async {
            tokio::select! {
                biased;
                resolved = hand_off.resolve(&self.server, asker, self.actor(), id, choice) => resolved.map(|(row, at)| {
                    self.core.saw_beside(at);
                    row
                }),
                error = self.interrupted() => Err(error),
            }
        })?)
    }

    fn reload_configuration(&self) -> expr::Result<()> {
        let allowed = self.authority.rights.require_superuser("reload the configuration");
        Ok(allowed.map_err(SqlError::from)?)
    }

    fn replication(&self, call: expr::ReplicationCall<'_>) -> expr::Result<Vec<Vec<datum::Datum>>> {
        Ok(self.call_replication(call)?)
    }

    fn reset_statistics(&self, reset: StatisticsReset) -> expr::Result<()> {
        if !self.actor().is_superuser(&self.catalog) {
            return Err(ExprError::new("42501", "must be superuser to reset statistics"));
        }
        let question = match reset {
            StatisticsReset::Database => Question::ResetUsage(self.database),
            StatisticsReset::Statements { role, database, id } => {
                Question::ResetStatements(StatementKey { role, database, id })
            }
        };
        block_on(self.server.reset_on_all(&question)).warn(&self.core, "statistics", "reset");
        Ok(())
    }
}

impl Facts {
    fn check_limits(&self, now: Instant) -> expr::Result<()> {
        if self.core.is_cancelled() {
            return Err(cancelled(&self.core).into());
        }
        if self.deadline.get().is_some_and(|at| now >= at) {
            return Err(timed_out().into());
        }
        if self.limits.transaction.is_some_and(|at| now >= at) {
            return Err(transaction_timed_out().into());
        }
        Ok(())
    }
}
