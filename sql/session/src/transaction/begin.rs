//! Where a statement begins: its transaction, the tables it holds, its snapshot.
//!
//! ```text
//! plan ─▶ open transaction ─▶ share the tables ─▶ plan still current? ─▶ snapshot, id ─▶ catalog still the newest? ─▶ fit ─▶ run
//!                 ▲                                     │ no: plan again                     │ no
//!                 └─────────────────────────────────────┴────────────────────────────────────┘
//! ```
//!
//! In this order, since a schema change may come in at each step: a writer that has waited for one
//! must not follow the old schema, and what a change drops stays until those who were open before
//! it are gone. `snapshot_schema.rs` fits the plan to a snapshot that is older than its catalog.

pub(crate) mod snapshot_schema;

use super::{commit_check, lock_table, lost_race, past, provisional, recent, settle, suspended};
use crate::facts::{CatalogScope, Facts};
use crate::planning;
use crate::prepared::partitions::ChosenLocks;
use crate::prepared::tables::mode_of_reading;
use crate::prepared::{Prepared, VersionedPlan};
use crate::server::Server;
use crate::state::Session;
use crate::state::transaction::Block;
use catalog::conflict::has_strategy;
use catalog::temporary::is_temporary;
use catalog::{FIRST_NORMAL_OID, TableDescriptor};
use core_domain::time::cluster_micros;
use core_domain::{
    ConsistencyLevel, Key, KvError, KvResult, KvStatements, KvTransaction, ReadAt, ReadWish,
    ReplicationMode, Span, StatementMode, Timestamp, TxnSettings, out_of_line,
};
use datum::Datum;
use executor::execution::ExecContext;
use locks::TableGuards;
use plan::{Access, Plan};
use schema_changes::temporary;
use snapshot_schema::concurrent_schema_change;
use sql_base::limits::Deadline;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;
use syntax::locks::TableLockMode;
use tokio::time::Instant;

const CATALOG_PAUSE: Duration = Duration::from_millis(20);

impl Session {
    /// Holds the tables of a statement and begins it, with the plan that is current at its snapshot: another
    /// node may have changed the schema a moment ago.
    ///
    /// # Errors
    /// As `hold_tables`; of the store.
    pub(crate) async fn hold_and_begin(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: &Arc<[Datum]>,
    ) -> SqlResult<(Arc<VersionedPlan>, Arc<ExecContext>)> {
        loop {
            let (plan, ctx) = begin_with_current_plan(self, plan, prepared, params).await?;
            if commit_check::rely_on_tables(self, &plan, &ctx).await? {
                return Ok((plan, ctx));
            }
        }
    }
}

async fn begin_with_current_plan(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
    params: &Arc<[Datum]>,
) -> SqlResult<(Arc<VersionedPlan>, Arc<ExecContext>)> {
    let Held { mut plan, mut chosen, mut opened } =
        hold_tables(session, plan, prepared, params).await?;
    let is_first = session.txn.snapshot_catalog.is_none();
    let keeps_snapshot = session.txn.isolation.keeps_snapshot();
    let mut is_kept = session.txn.as_of.is_some()
        || !is_first && (keeps_snapshot || session.routines.fixed_view().is_some());
    let (kv, snapshot) = loop {
        let has_ceiling = session.server.catalog.ceiling().is_some();
        let kv = match opened.take() {
            Some(kv) => kv,
            None => open_transaction(session, &plan).await?,
        };
        let (kv, snapshot) = take_snapshot(session, kv, &plan, chosen.as_deref()).await?;
        // In this order: a newer catalog may come in between.
        let is_known = !session.server.catalog.is_outdated()
            || out_of_line(|| learn_schema(session, &*kv, &plan, snapshot)).await?;
        let is_current = is_on_known_catalog(&session.server, &plan);
        if is_current && (is_known || is_kept) {
            break (kv, snapshot);
        }
        if has_ceiling && !is_known {
            out_of_line(|| pause_for_catalog(session)).await?;
        }
        // The transaction's first snapshot may be older than the new schema, or newer than the known one.
        let needs_snapshot = keeps_snapshot && !is_kept;
        match (needs_snapshot, session.txn.has_locked_tables) {
            (true, false) => out_of_line(|| lost_race::begin_block_again(session)).await,
            (true, true) if is_known => is_kept = true,
            (true, true) => return Err(concurrent_schema_change()),
            (false, _) => {}
        }
        if needs_snapshot || !is_current {
            Held { plan, chosen, opened } = hold_tables(session, &plan, prepared, params).await?;
        }
    };
    // A schema change that failed after a savepoint may have taken the snapshot.
    let is_older = || keeps_snapshot && session.server.catalog.last_change() > snapshot;
    if is_first && (is_kept || is_older()) {
        out_of_line(|| find_snapshot_catalog(session, &plan, snapshot)).await?;
    }
    note_snapshot(session, &*kv, &plan);
    let plan = snapshot_schema::fit_to_snapshot(session, plan, prepared)?;
    let ctx = exec_context(session, kv, snapshot, &plan, params.clone(), chosen.as_deref())?;
    Ok((plan, ctx))
}

/// Whether `plan` was made on the newest catalog that this node knows.
fn is_on_known_catalog(server: &Server, plan: &VersionedPlan) -> bool {
    server.catalog.known_version() == Some(plan.catalog.version())
}

/// The catalog has changed. Returns whether this node now knows one that is as new as `snapshot`.
async fn learn_schema(
    session: &Session,
    kv: &dyn KvStatements,
    plan: &VersionedPlan,
    snapshot: Timestamp,
) -> SqlResult<bool> {
    let catalog = &session.server.catalog;
    let is_provisional = session.txn.replication == Some(ReplicationMode::Provisional);
    let writes = plan.planned.plan.writes();
    let is_nearby = match writes {
        true => is_provisional,
        false => kv.statement().guarantee.served != ConsistencyLevel::Strong,
    };
    if !is_nearby {
        return catch_up(session).await.map(|()| true);
    }
    tokio::select! {
        biased;
        is_known = catalog.learn_nearby(snapshot, writes) => is_known,
        error = session.core.limit_reached(session.limits()) => Err(error),
    }
}

/// There is no snapshot as old as the known catalog, and the leaders of the newer one have just failed to answer. Another
/// attempt may need no other node, so without a pause it would keep its thread.
async fn pause_for_catalog(session: &Session) -> SqlResult<()> {
    tokio::select! {
        biased;
        error = session.core.limit_reached(session.limits()) => Err(error),
        () = tokio::time::sleep(CATALOG_PAUSE) => Ok(()),
    }
}

/// For a first snapshot that may be older than the catalog of `plan`.
async fn find_snapshot_catalog(
    session: &mut Session,
    plan: &VersionedPlan,
    snapshot: Timestamp,
) -> SqlResult<()> {
    let then = tokio::select! {
        biased;
        then = session.server.catalog.at(snapshot) => then?,
        error = session.core.limit_reached(session.limits()) => return Err(error),
    };
    session.txn.snapshot_catalog = Some(match session.txn.as_of {
        None if plan.catalog.temporary_version() != 0 => {
            temporary::with_temporary_of(&then, &plan.catalog)?.0
        }
        _ => then,
    });
    Ok(())
}

/// Knows the schema as of the last timestamp that somebody here has drawn.
async fn catch_up(session: &Session) -> SqlResult<()> {
    let catalog = &session.server.catalog;
    if !catalog.is_outdated() {
        return Ok(());
    }
    tokio::select! {
        biased;
        caught_up = catalog.catch_up() => caught_up,
        error = session.core.limit_reached(session.limits()) => Err(error),
    }
}

struct Held {
    /// The plan that is current in the open transaction.
    plan: Arc<VersionedPlan>,
    /// Its tables, if the parameters have ruled out some partitions.
    chosen: Option<Box<ChosenLocks>>,
    /// The transaction, if [`open_transaction`] has admitted this very plan and need not be called again.
    opened: Option<Arc<dyn KvTransaction>>,
}

/// Opens the transaction, and shares the tables that the current plan writes and, in a block, those that it reads.
///
/// # Errors
/// 55P03 if a table stays locked; what has become wrong with the statement in the meantime.
async fn hold_tables(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
    params: &[Datum],
) -> SqlResult<Held> {
    let mut plan = plan.clone();
    loop {
        let kv = open_transaction(session, &plan).await?;
        if session.txn.deferred_locks.is_some() {
            let tables = plan.held_tables();
            out_of_line(|| settle::settle_for(session, &tables)).await?;
        }
        if !plan.exclusive_tables.is_empty() {
            out_of_line(|| lock_table::hold_read_mostly(session, &plan, &*kv)).await?;
        }
        let chosen = choose_partitions(session, &plan, params);
        let (shared_tables, read_tables) = match &chosen {
            Some(chosen) => (&chosen.shared_tables[..], &chosen.read_tables[..]),
            None => (&plan.shared_tables[..], &plan.read_tables[..]),
        };
        let (owner, limits) = (kv.id().0, session.limits());
        for (table, mode) in shared_tables {
            let guards = session.txn.guards(&session.server, owner);
            guards.hold(*table, *mode, &*session.core, limits).await?;
        }
        let mode = mode_of_reading(&plan.planned.plan);
        if session.txn.is_explicit()
            || session.routines.is_nested()
            || plan.planned.plan.writes()
            || session.server.locks.tables().any_against_readers()
        {
            for table in read_tables {
                let guards = session.txn.guards(&session.server, owner);
                guards.hold(*table, mode, &*session.core, limits).await?;
            }
        }
        if session.txn.guards.as_ref().is_some_and(TableGuards::has_changed) {
            out_of_line(|| lock_table::follow_changed_tables(session, false)).await?;
        }
        // A plan on the transaction's own catalog is in no cache, so it would be bound again.
        if session.txn.catalog.is_some() && is_on_known_catalog(&session.server, &plan) {
            return Ok(Held { plan, chosen, opened: None });
        }
        let current = planning::plan_to_run(session, prepared).await?;
        if current.catalog.version() == plan.catalog.version() && session.txn.catalog.is_none() {
            let is_admitted = Arc::ptr_eq(&current, &plan)
                && plan.exclusive_tables.is_empty()
                && plan.planned.as_of.is_none();
            return Ok(Held { plan: current, chosen, opened: is_admitted.then_some(kv) });
        }
        plan = current;
    }
}

/// `None` if this execution locks all tables of `plan`. The transaction must be open, because its start is `now()`.
fn choose_partitions(
    session: &mut Session,
    plan: &VersionedPlan,
    params: &[Datum],
) -> Option<Box<ChosenLocks>> {
    let locks = plan.partition_locks.as_ref()?;
    if session.effective.planner.disabled.has(plan::optimize::Methods::PARTITION_PRUNING) {
        return None;
    }
    let types = session.transaction_types();
    locks.choose(&plan.catalog, params, types, &session.planning_limits()).map(Box::new)
}

/// Opens the transaction that `plan` runs in, if none is open and the plan may run in it.
pub(super) async fn open_transaction(
    session: &mut Session,
    plan: &VersionedPlan,
) -> SqlResult<Arc<dyn KvTransaction>> {
    session.txn.catalog.iter().try_for_each(|own| own.check())?;
    session.drain_open_stream().await;
    if plan.planned.plan.writes() {
        suspended::finish_queries_if_large(session).await?;
    }
    if session.txn.block == Block::None && session.txn.kv.is_none() {
        session.start_transaction(cluster_micros());
    }
    if let Some(text) = &plan.planned.as_of {
        out_of_line(|| past::read_past(session, text)).await?;
    }
    if session.txn.read_only
        && plan.planned.plan.writes()
        && (session.txn.as_of.is_some()
            || !crate::prepared::tables::writes_only_temporary_rows(
                &plan.planned.plan,
                &plan.catalog,
            ))
    {
        return Err(SqlError::new(
            "25006",
            format!("cannot execute {} in a read-only transaction", plan.planned.tag.0),
        ));
    }
    let defers_locks = session.effective.is_optimistic
        && session.txn.isolation.keeps_snapshot()
        && session.txn.kv.is_none();
    let kv = session.txn.open(&session.server).await?;
    kv.configure(TxnSettings {
        memory_bytes_max: Some(session.effective.transaction_memory),
        read_by_quorum: Some(session.effective.reads_by_quorum),
        fence_wait_limit: Some(session.core.clone()),
        defers_locks,
        commit_gate: None,
    });
    session.txn.go_by(&session.core, kv.id());
    Ok(kv)
}

/// As `await_dots`, for no longer than the statement may take.
pub(crate) async fn await_own_hints(session: &mut Session) -> SqlResult<()> {
    let (core, limits, started) = (session.core.clone(), session.limits(), Instant::now());
    let awaited = tokio::select! {
        biased;
        awaited = out_of_line(|| provisional::await_dots(session)) => awaited,
        error = core.limit_reached(limits) => Err(error),
    };
    session.causal.dots_awaited = started.elapsed();
    awaited
}

/// Readers see a pending write only in the storage that it names. So a session that has written to the former storage of
/// a table waits for the merge, and reads the table as of then or later.
async fn follow_rewrites(session: &mut Session, plan: &VersionedPlan) -> SqlResult<()> {
    let rewritten = session.causal.rewritten(plan.descriptors());
    let is_copied = rewritten.iter().all(|table| session.causal.is_copied(&session.server, *table));
    if !session.causal.dots.is_empty() && !is_copied {
        await_own_hints(session).await?;
    }
    for table in rewritten {
        session.causal.written_storage.remove(&table);
        session.causal.merged_at.insert(table, session.causal.dots_merged_at);
    }
    Ok(())
}

/// Whether `plan` has to go through [`follow_rewrites`] before it reads.
pub(crate) fn meets_rewrites(session: &Session, plan: &VersionedPlan) -> bool {
    !session.causal.written_storage.is_empty()
        && !session.causal.rewritten(plan.descriptors()).is_empty()
}

/// The guarantee that this session asks for when it reads.
pub(crate) fn read_wish(session: &Session, plan: &VersionedPlan) -> ReadWish {
    // Other statements may read other tables at this snapshot.
    let is_shared = session.txn.isolation.keeps_snapshot()
        || plan.calls_routines
        || session.routines.outermost_read_only().is_some();
    let floor = match (session.effective.consistency, is_shared) {
        (ConsistencyLevel::Strong, _) => Timestamp::ZERO,
        (_, false) => snapshot_schema::schema_since(&session.server, plan),
        (_, true) => session.server.catalog.last_change(),
    };
    let keeps_snapshot =
        session.txn.isolation.keeps_snapshot() && session.txn.snapshot_catalog.is_some();
    // At every level a session reads its temporary tables as it has left them.
    let may_read_temporary = match is_shared {
        true => !keeps_snapshot && plan.catalog.temporary_version() != 0,
        false => plan.uses_temporary_tables(),
    };
    let floor = if may_read_temporary { floor.max(session.causal.seen) } else { floor };
    let floor = floor.max(session.txn.locked_at.unwrap_or_default());
    let floor = floor.max(session.causal.floor_of(plan.tables()));
    let beside = if keeps_snapshot { Timestamp::ZERO } else { session.core.seen_beside() };
    // The transaction has filled its new indexes and checked its new constraints on the newest rows.
    let needs_newest = session.txn.catalog.is_some() && !session.txn.isolation.keeps_snapshot();
    ReadWish {
        level: if needs_newest { ConsistencyLevel::Strong } else { session.effective.consistency },
        after: session.causal.seen.max(beside),
        floor,
        ceiling: session.server.catalog.ceiling(),
        staleness_max: session.effective.max_staleness,
        wait_max: session.effective.causal_timeout,
        reads_widely: plan.reads_widely(),
    }
}

/// Begins a schema change, once its locks have settled the plan.
pub(crate) async fn begin_statement(
    session: &mut Session,
    plan: &VersionedPlan,
    params: Arc<[Datum]>,
) -> SqlResult<Arc<ExecContext>> {
    let kv = open_transaction(session, plan).await?;
    let (kv, snapshot) = take_snapshot(session, kv, plan, None).await?;
    if session.txn.snapshot_catalog.is_none() && session.txn.isolation.keeps_snapshot() {
        out_of_line(|| find_snapshot_catalog(session, plan, snapshot)).await?;
    }
    note_snapshot(session, &*kv, plan);
    exec_context(session, kv, snapshot, plan, params, None)
}

/// Begins the key-value statement in `kv`, which was opened for `plan`.
async fn take_snapshot(
    session: &mut Session,
    kv: Arc<dyn KvTransaction>,
    plan: &VersionedPlan,
    chosen: Option<&ChosenLocks>,
) -> SqlResult<(Arc<dyn KvTransaction>, Timestamp)> {
    if !session.causal.written_storage.is_empty() {
        out_of_line(|| follow_rewrites(session, plan)).await?;
    }
    let is_raft =
        plan.planned.plan.writes() && !provisional::writes_provisionally(session, &*kv, plan)?;
    if !is_raft && plan.planned.plan.writes() {
        session.causal.note_written(plan.changed_tables());
    }
    if !session.causal.dots.is_empty()
        && (session.effective.consistency != ConsistencyLevel::Eventual
            || is_raft && plan.meets_hints())
    {
        out_of_line(|| await_own_hints(session)).await?;
    }
    let recent = recent::try_begin_recent(session, &*kv, plan, is_raft);
    if !session.routines.is_nested() {
        session.bets.is_recent = recent.is_some();
    }
    if let Some(snapshot) = recent {
        session.txn.go_by(&session.core, kv.id());
        return Ok((kv, snapshot));
    }
    let fixed = session.routines.fixed_view().map(|(state, _)| state.clone());
    let begun = async {
        if let Some(mut state) = fixed
            && let Some(snapshot) = state.snapshot
        {
            (state.guarantee.waited, state.guarantee.redirects) = Default::default();
            kv.resume_statement(state);
            return Ok(snapshot);
        }
        match (is_raft, session.txn.as_of) {
            // Its id comes along with the snapshot: the tables were held without one.
            (true, _) => kv.begin_statement(StatementMode::Write).await,
            (false, Some(_)) => kv.begin_statement(StatementMode::Strong).await,
            (false, None) => {
                let narrowed = chosen.map(|chosen| plan.spans_of(chosen.tables()));
                let spans = narrowed.as_deref().unwrap_or_else(|| plan.read_spans());
                begin_read(session, &*kv, plan, spans).await
            }
        }
    };
    let snapshot = tokio::select! {
        biased;
        snapshot = begun => snapshot?,
        error = session.core.limit_reached(session.limits()) => return Err(error),
    };
    session.txn.go_by(&session.core, kv.id());
    Ok((kv, snapshot))
}

/// Begins a statement that reads `spans` at the session's consistency level.
pub(crate) async fn begin_read(
    session: &Session,
    kv: &dyn KvStatements,
    plan: &VersionedPlan,
    spans: &[Span],
) -> KvResult<Timestamp> {
    let mut wish = read_wish(session, plan);
    let deadline = wish.ceiling.map(|_| Instant::now() + wish.wait_max);
    let begun = kv.begin_statement(StatementMode::Read(&wish, spans)).await;
    // One slow answer is enough to set a ceiling, so it does not prove that this node is cut off.
    if let (Err(KvError::Behind(_)), Some(deadline)) = (&begun, deadline)
        && out_of_line(|| session.server.catalog.lift_ceiling(deadline)).await
    {
        wish.ceiling = None;
        return kv.begin_statement(StatementMode::Read(&wish, spans)).await;
    }
    begun
}

/// The statement runs at the snapshot that it has taken.
fn note_snapshot(session: &mut Session, kv: &dyn KvTransaction, plan: &VersionedPlan) {
    if plan.planned.calls_routines && !plan.shared_tables.is_empty() {
        // A stable function must not see the rows that this statement writes before its first call.
        kv.pin_statement();
    }
    match session.routines.is_nested() {
        true => session.routines.fix_view(kv, &plan.catalog),
        false => session.routines.statement_timestamp = cluster_micros(),
    }
    if !session.causal.dots_awaited.is_zero() {
        let mut statement = kv.statement();
        statement.guarantee.waited += std::mem::take(&mut session.causal.dots_awaited);
        kv.resume_statement(statement);
    }
    if kv.summary().sees_hints {
        session.causal.note_hints_seen(&session.server);
    }
    session.txn.snapshot_catalog.get_or_insert_with(|| plan.catalog.clone());
}

fn exec_context(
    session: &mut Session,
    kv: Arc<dyn KvTransaction>,
    snapshot: Timestamp,
    plan: &VersionedPlan,
    params: Arc<[Datum]>,
    chosen: Option<&ChosenLocks>,
) -> SqlResult<Arc<ExecContext>> {
    session.last_actor = plan.made_for.actor;
    let types = chosen.map_or_else(|| session.transaction_types(), |chosen| chosen.types.clone());
    let current_row = session.current_row(&plan.planned, &params)?;
    let is_system = |used: &plan::RelationUse| used.relation < FIRST_NORMAL_OID;
    let reads_system = plan.planned.uses.iter().any(is_system);
    let limits = session.limits();
    let deadline = Arc::new(Deadline::at(limits.statement));
    let facts = Facts {
        server: session.server.clone(),
        core: session.core.clone(),
        scope: CatalogScope {
            catalog: plan.catalog.clone(),
            database: session.database.oid,
            authority: plan.authority.clone(),
        },
        txn: kv.clone(),
        snapshot: Some(snapshot),
        deadline: deadline.clone(),
        limits,
        seen: Arc::default(),
        in_block: session.txn.block != Block::None,
        changed_sequences: session.txn.at_commit.changed_sequences.clone(),
        sequence_order: session.sequence_order(),
        runs_at_once: session.first_part.is_none(),
    };
    let ctx = Arc::new(ExecContext {
        steering: super::steering::begin(session, &plan.planned),
        host: Arc::new(facts),
        database: session.database.oid,
        schemas: plan.authority.schemas.clone(),
        txn: kv,
        snapshot,
        is_recent: session.bets.is_recent && !session.routines.is_nested(),
        read_at: ReadAt::Snapshot,
        catalog: plan.catalog.clone(),
        partitions: chosen.map(|chosen| chosen.partitions.clone()),
        types,
        params,
        statement_timestamp: session.routines.statement_timestamp,
        deadline,
        limits,
        lock_timeout: session.effective.lock_timeout,
        is_provisional: session.txn.replication == Some(ReplicationMode::Provisional),
        calls_routines: plan.calls_routines,
        cte_rows: session.routines.transition_rows(&plan.catalog)?,
        shared_queries: None,
        current_row,
        named: reads_system.then(|| Arc::new(session.named())),
        listed_catalog: reads_system.then(|| snapshot_schema::listed_catalog(session)).flatten(),
        unseen: None,
        profile: None,
        own_codes: None,
        unordered_scans: 0.into(),
        displaced: session.txn.displaced.clone(),
    });
    if ctx.steering.as_ref().is_some_and(|steering| steering.must_check_pin()) {
        executor::explain::check_pin(&plan.planned.plan, &ctx);
    }
    Ok(ctx)
}

impl VersionedPlan {
    fn tables(&self) -> impl Iterator<Item = &u32> {
        self.read_tables.iter().chain(self.shared_tables.iter().map(|(table, _)| table))
    }

    /// All that it locks, in whatever mode.
    pub(crate) fn held_tables(&self) -> Vec<u32> {
        self.tables().chain(&self.exclusive_tables).copied().collect()
    }

    fn uses_temporary_tables(&self) -> bool {
        match &self.partition_locks {
            // A partition is temporary only if its parent is.
            Some(locks) => locks.fixed_tables().any(|table| is_temporary(*table)),
            None => self.tables().any(|table| is_temporary(*table)),
        }
    }

    /// Whether one of its tables takes provisional writes, which leaders do not have yet.
    fn meets_hints(&self) -> bool {
        self.descriptors().any(|table| has_strategy(table, &self.catalog))
    }

    fn descriptors(&self) -> impl Iterator<Item = &TableDescriptor> {
        self.tables().filter_map(|oid| self.catalog.table(*oid)).map(Arc::as_ref)
    }

    fn changed_tables(&self) -> impl Iterator<Item = &TableDescriptor> {
        let changed =
            self.shared_tables.iter().filter(|(_, mode)| *mode == TableLockMode::RowExclusive);
        changed.filter_map(|(oid, _)| self.catalog.table(*oid)).map(Arc::as_ref)
    }

    /// Whether it is likely to take more than one request.
    fn reads_widely(&self) -> bool {
        let Plan::Oltp(oltp) = &self.planned.plan else { return true };
        !matches!(oltp.access, Access::PkGet { .. }) && !oltp.access.is_by_row_key()
    }

    /// Where the rows are that running it looks at.
    fn read_spans(&self) -> &[Span] {
        self.spans.get_or_init(|| self.spans_of(self.tables()))
    }

    fn spans_of<'t>(&self, tables: impl Iterator<Item = &'t u32>) -> Box<[Span]> {
        let tables = tables.filter_map(|oid| self.catalog.table(*oid));
        tables.map(|table| Span::prefix(Key::table_prefix(table.id))).collect()
    }
}
