//! Stands in for a session on another node, whose query runs here too.
//!
//! The coordinator has checked privileges and applied row security while it planned, and its plan asks nothing of the session. So the
//! stand-in has no role and no rights. It is only charged to the coordinator's role.

use crate::facts::{CatalogScope, Facts};
use crate::server::Server;
use crate::session_core::{ConnectParams, SessionCore};
use catalog::Catalog;
use core_domain::ReadAt;
use executor::execution::ExecContext;
use settings::Settings;
use sql_base::limits::{Deadline, Limits};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::sync::Arc;
use vectorized::distributed::messages::Start;

/// The context of a worker's part, and the core through which that is cancelled.
pub(super) fn stand_in(
    server: &Arc<Server>,
    start: &Start,
    catalog: Arc<Catalog>,
) -> SqlResult<(Arc<ExecContext>, Arc<SessionCore>)> {
    let unknown = || {
        SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "this node does not know the database",
        )
    };
    let database = catalog.database(start.database).ok_or_else(unknown)?;
    let mut settings = Settings::new("", server.settings.current());
    start.settings.iter().try_for_each(|(name, value)| settings.set_reset_value(name, value))?;
    settings.pin_version(start.types.version);
    let (params, resources) = (ConnectParams::default(), &server.shared.resources);
    let mut core = SessionCore::new(0, 0, &params, 0, database, settings, resources);
    core.consumer = resources.consumer(start.role, start.database);
    server.workers.add(&core.consumer, start.txn);
    let core = Arc::new(core);
    let (txn, deadline) = (server.kv.join_snapshot(start.snapshot), Arc::new(Deadline::at(None)));
    let facts = Facts {
        server: server.clone(),
        core: core.clone(),
        scope: CatalogScope {
            catalog: catalog.clone(),
            database: start.database,
            authority: Arc::default(),
        },
        txn: txn.clone(),
        snapshot: Some(start.snapshot.at),
        deadline: deadline.clone(),
        limits: Limits::default(),
        seen: Arc::default(),
        in_block: false,
        changed_sequences: Vec::new(),
        sequence_order: Default::default(),
        runs_at_once: false,
    };
    let context = ExecContext {
        own_codes: None,
        unordered_scans: 0.into(),
        host: Arc::new(facts),
        database: start.database,
        schemas: Arc::default(),
        txn,
        snapshot: start.snapshot.at,
        is_recent: false,
        read_at: ReadAt::Snapshot,
        catalog,
        partitions: None,
        types: Arc::new(start.types.clone()),
        params: Arc::default(),
        statement_timestamp: start.statement_timestamp,
        deadline,
        limits: Limits::default(),
        lock_timeout: None,
        is_provisional: false,
        calls_routines: false,
        cte_rows: HashMap::new(),
        shared_queries: None,
        current_row: None,
        named: None,
        listed_catalog: None,
        unseen: None,
        displaced: None,
        steering: None,
        profile: start.is_profiled.then(Arc::default),
    };
    Ok((Arc::new(context), core))
}
