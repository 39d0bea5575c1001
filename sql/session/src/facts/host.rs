//! The session's answers to what execution asks of it.

use super::Facts;
use crate::server::peers::authorize_signal_to;
use crate::session_core::identity::{Authority, authorize_setting};
use async_trait::async_trait;
use catalog::{Catalog, Rights, TableDescriptor, VirtualTable};
use core_domain::{Feature, KvTransaction, NodeId};
use datum::Datum;
use executor::current_rows::CurrentRows;
use executor::deferred::Deferred;
use executor::execution::{
    AuthorityHost, ClusterHost, ExecContext, Host, RoutineHost, Shared, TransactionHost,
    TriggerCall,
};
use executor::statistics::uncommitted::Uncommitted;
use expr::BoundRoutine;
use parking_lot::Mutex;
use settings::registry::position;
use settings::{Actor, Delegate, Restriction, Settings};
use sql_base::Row;
use sql_base::limits::{Deadline, Limits};
use sql_error::{Notice, SqlResult};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use system_tables::{RangeInfo, Sought, VirtualContext};

#[async_trait]
impl Host for Facts {
    fn shared(&self) -> &Shared {
        &self.server.shared
    }

    fn settings(&self) -> &Mutex<Settings> {
        &self.core.settings
    }

    fn notice(&self, notice: Notice) {
        self.core.notice(notice);
    }

    fn warn_once(&self, message: &str) {
        self.core.warn_once(message);
    }

    async fn virtual_context(
        &self,
        ctx: &ExecContext,
        table: &VirtualTable,
        sought: Option<Sought>,
    ) -> SqlResult<VirtualContext> {
        self.gather_virtual_context(ctx, table, sought).await
    }

    fn with_txn(&self, txn: Arc<dyn KvTransaction>) -> Arc<dyn Host> {
        Arc::new(Self { txn, ..self.clone() })
    }

    fn acting_for(&self, delegate: Delegate) -> Arc<dyn Host> {
        Arc::new(self.with_authority(self.authority_of(delegate)))
    }

    fn keeping_role(&self) -> Arc<dyn Host> {
        let authority = Authority { keeps_role: true, ..Authority::clone(&self.scope.authority) };
        Arc::new(self.with_authority(authority))
    }

    fn with_limits(&self, limits: Limits, deadline: Arc<Deadline>) -> Arc<dyn Host> {
        Arc::new(Self { limits, deadline, ..self.clone() })
    }

    fn with_catalog(&self, catalog: Arc<Catalog>, new_sequences: &[u32]) -> Arc<dyn Host> {
        let mut facts = self.clone();
        facts.scope.catalog = catalog;
        facts.changed_sequences.extend(new_sequences);
        Arc::new(facts)
    }
}

impl AuthorityHost for Facts {
    fn rights(&self) -> &Rights {
        &self.scope.authority.rights
    }

    fn restriction(&self) -> Restriction {
        let of_routines = self.core.effective().identity.restriction;
        self.delegate().map_or(of_routines, |own| own.restriction.max(of_routines))
    }

    fn is_delegated(&self) -> bool {
        self.scope.authority.delegate.is_some()
    }

    fn authorize_stored_setting(&self, name: &str) -> SqlResult<()> {
        if name.eq_ignore_ascii_case(catalog::database::TRUSTED_OWNER) {
            return self.rights().require_superuser("mark a role as trusted");
        }
        position(name).map_or(Ok(()), |setting| authorize_setting(setting, self.rights()))
    }
}

impl TransactionHost for Facts {
    fn row_id_source(&self, table: &catalog::TableDescriptor) -> executor::sequence::Source {
        self.core.row_id_source(table, self.sequence_order, &*self.server.kv, &*self.txn)
    }

    fn take_reserved_row_ids(&self, table: u32, count: usize) -> Option<std::ops::Range<i64>> {
        let fits = |own: &mut (u32, std::ops::Range<i64>)| {
            own.0 == table && own.1.end - own.1.start == count as i64
        };
        self.core.sequences.lock().row_ids.take_if(fits).map(|(_, ids)| ids)
    }

    fn in_block(&self) -> bool {
        self.in_block
    }

    fn deferred(&self) -> &Mutex<Deferred> {
        &self.core.deferred
    }

    fn uncommitted(&self) -> &Mutex<Uncommitted> {
        &self.core.uncommitted
    }

    fn progress(&self) -> &executor::progress::Progress {
        &self.core.progress
    }

    fn current_rows(&self) -> &CurrentRows {
        &self.core.current_rows
    }

    fn is_committed(&self, table: &Arc<TableDescriptor>) -> bool {
        self.server.catalog.peek().is_some_and(|catalog| catalog.table(table.oid) == Some(table))
    }
}

#[async_trait]
impl ClusterHost for Facts {
    fn sessions_in(&self, database: &str) -> usize {
        self.server.sessions().iter().filter(|session| session.database == database).count()
    }

    fn terminate_sessions_in(&self, database: &str) -> SqlResult<()> {
        let mut sessions = self.server.sessions();
        sessions.retain(|session| session.database == database);
        // The server's own sessions have no role, and only work on the database's tables.
        for session in sessions.iter().filter(|session| session.login_role != 0) {
            authorize_signal_to(session.login_role, true, self.rights(), &self.scope.catalog)?;
        }
        sessions.iter().for_each(|session| session.terminate());
        Ok(())
    }

    fn node(&self) -> NodeId {
        self.server.config.node
    }

    fn membership_rules(&self) -> schema_changes::MembershipRules {
        use schema_changes::MembershipRules::{Postgres15, Postgres18, Upgrading};
        match settings::version::of_cluster(&self.server.settings.current()) {
            datum::PgVersion::V15 => Postgres15,
            datum::PgVersion::V18 if self.has_feature(Feature::Grantors) => Postgres18,
            datum::PgVersion::V18 => Upgrading,
        }
    }

    fn has_feature(&self, feature: Feature) -> bool {
        self.server.config.cluster_view.cluster_version().allows(feature)
    }

    fn local_ranges(&self) -> Vec<RangeInfo> {
        self.server.config.cluster_view.ranges()
    }

    async fn all_ranges(&self) -> Vec<RangeInfo> {
        self.server.ranges_of_all().await
    }
}

#[async_trait]
impl RoutineHost for Facts {
    async fn call_function(
        &self,
        routine: &Arc<BoundRoutine>,
        args: &[Datum],
    ) -> SqlResult<Vec<Datum>> {
        self.run_function(routine, args).await
    }

    async fn call_trigger(&self, call: TriggerCall) -> SqlResult<Option<Row>> {
        self.run_trigger(call).await
    }

    fn nested_writes(&self) -> u64 {
        self.core.nested_writes.load(Ordering::Relaxed)
    }
}

impl Facts {
    fn with_authority(&self, authority: Authority) -> Self {
        let mut facts = self.clone();
        facts.scope.authority = Arc::new(authority);
        facts
    }

    /// The role that its expressions run as, unless that is the session's current one.
    pub(crate) fn delegate(&self) -> Option<Delegate> {
        let Authority { rights, delegate, keeps_role, .. } = &*self.scope.authority;
        let role = rights.role();
        if delegate.is_none() && *keeps_role && role != self.core.effective().identity.actor.role {
            return Some(Delegate { role, restriction: Restriction::AllowsDeferral, schema: None });
        }
        *delegate
    }

    pub(crate) fn actor(&self) -> Actor {
        let current = self.core.effective().identity.actor;
        self.delegate().map_or(current, |own| Actor { role: own.role, ..current })
    }

    pub(crate) fn authority_of(&self, delegate: Delegate) -> Authority {
        let (effective, catalog) = (self.core.effective(), &self.scope.catalog);
        let actor = Actor { role: delegate.role, ..effective.identity.actor };
        let path = self.core.path_for(delegate, catalog);
        let path = path.map_or_else(|| effective.schemas.clone(), Arc::from);
        let inherited = self.delegate().map_or(Restriction::None, |own| own.restriction);
        let restriction = delegate.restriction.max(inherited);
        Authority {
            delegate: Some(Delegate { restriction, ..delegate }),
            tables: self.scope.authority.tables.clone(),
            changes_schema: self.scope.authority.changes_schema,
            ..Authority::with(
                actor.rights(self.scope.database, catalog),
                &path,
                self.scope.database,
                catalog,
            )
        }
    }
}
