//! From text to plan: the plan cache, and planning again when the catalog has moved.
//!
//! ```text
//! interrupt.rs  what ends parsing and binding early
//! lending.rs    refuses other roles' definitions in background work
//! literals.rs   takes the literals out of a text
//! templates.rs  plans that simple queries share
//! ```

mod function_call;
pub(crate) mod interrupt;
pub(crate) mod lending;
mod literals;
mod templates;

use crate::prepared::partitions::PartitionLocks;
use crate::prepared::short_paths::{self, PointPlan, PointWrite, RecentPlan};
use crate::prepared::tables::{self, read_tables, written_tables};
use crate::prepared::{PlanKey, Prepared, Statement, VersionedPlan};
use crate::reg_names::reg_name_in;
use crate::server::Server;
use crate::server::plan_cache::CacheKey;
use crate::session_core::identity::{Authority, role_name};
use crate::state::Session;
use crate::state::transaction::failed_block;
use catalog::Catalog;
use core_domain::time::cluster_micros;
use core_domain::{ConsistencyLevel, out_of_line};
use datum::{Datum, SqlType};
use executor::stream::ColumnDesc;
use interrupt::before_scanning;
use plan::{Plan, Planned};
use settings::Effective;
use sql_error::{SqlError, SqlResult};
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How long a newer catalog is waited for that may have a name, by eventual sessions.
const NAMES_PATIENCE: Duration = Duration::from_millis(500);
const RESULT_CHANGED: &str = "cached plan must not change result type";

impl Session {
    /// Cuts a simple query's text into statements. No statement: EmptyQueryResponse.
    ///
    /// # Errors
    /// 42601 with a position in the whole text; nothing of it is executed then.
    pub fn split(&mut self, sql: &str) -> SqlResult<Vec<Statement>> {
        self.follow_system_settings();
        before_scanning(sql);
        // A text that was planned as one statement before need not be parsed.
        let key = cache_key(self, sql.into(), &[]);
        if let Some(prepared) = self.server.plans.get(&key)
            && let Some(parsed) = prepared.parsed.clone()
        {
            return Ok(vec![Statement { text: prepared.text.clone(), offset: 0, parsed }]);
        }
        let statements = match interrupt::parse(self, sql) {
            Ok(statements) => statements,
            Err(error) => {
                self.note_failure();
                return Err(error);
            }
        };
        let statements = statements.into_iter().map(|parsed| Statement {
            text: parsed.text.clone(),
            offset: parsed.offset,
            parsed: Arc::new(parsed),
        });
        Ok(statements.collect())
    }

    /// Plans one statement of a simple query.
    ///
    /// # Errors
    /// Whatever is wrong with the statement; the session has noted it.
    pub async fn plan(&mut self, statement: &Statement) -> SqlResult<Arc<Prepared>> {
        let had_failed = self.txn.has_failed();
        let mut planned = self.plan_cached(statement, &[]).await;
        match &mut planned {
            // Nobody else knows the schema that it was made for.
            Ok(planned) if !self.has_private_catalog() => {
                templates::learn_template(self, &statement.text, planned);
            }
            Ok(_) => {}
            Err(error) if !had_failed => out_of_line(|| fail_planning(self, error)).await,
            Err(_) => {}
        }
        self.noting(planned)
    }

    /// Plans the one statement of a Parse message. `param_oids` may be shorter than the list of
    /// parameters; zero means: infer.
    ///
    /// # Errors
    /// Whatever is wrong with the statement; the session has noted it.
    pub async fn prepare(&mut self, sql: &str, param_oids: &[u32]) -> SqlResult<Arc<Prepared>> {
        let had_failed = self.txn.has_failed();
        let mut prepared = prepare_text(self, sql, param_oids).await;
        if let (Err(error), false) = (&mut prepared, had_failed) {
            out_of_line(|| fail_planning(self, error)).await;
        }
        self.noting(prepared)
    }

    /// The statement that calls a function with parameters, for the protocol's FunctionCall.
    ///
    /// # Errors
    /// 42883 for an unknown OID, 0A000 for a function that returns a set, and those of `prepare`.
    pub async fn prepare_call(&mut self, oid: u32) -> SqlResult<Arc<Prepared>> {
        let found = self
            .catalog()
            .await
            .and_then(|all| function_call::statement(oid, self.database.oid, &all));
        let (sql, types) = self.noting(found)?;
        self.prepare(&sql, &types).await
    }

    /// Looks for a newer catalog, for a value that the known one does not accept.
    ///
    /// # Errors
    /// The catalog's range is unavailable.
    pub async fn refresh_catalog(&self) -> SqlResult<()> {
        newer_catalog(&self.server, &self.effective).await.map(drop)
    }

    /// A statement's parameter types with the labels and fields that they have now.
    pub fn current_types<'t>(&self, types: &'t [SqlType]) -> Cow<'t, [SqlType]> {
        let is_defined = types.iter().any(|ty| ty.oid() >= catalog::FIRST_NORMAL_OID);
        match is_defined.then(|| self.known_catalog()).flatten() {
            Some(catalog) => types.iter().map(|ty| catalog.current_type(ty)).collect(),
            None => Cow::Borrowed(types),
        }
    }

    pub(crate) async fn plan_cached(
        &mut self,
        statement: &Statement,
        types: &[SqlType],
    ) -> SqlResult<Arc<Prepared>> {
        self.refuse_if_shut_down()?;
        if self.txn.has_failed() && !statement.parsed.ends_failed_block() {
            // Whatever else may be wrong with it.
            return Err(failed_block());
        }
        let private = self.has_private_catalog();
        let key = cache_key(self, statement.text.clone(), types);
        if !private
            && let Some(prepared) = self.server.plans.get(&key)
            && is_current(self, &prepared).await?
        {
            return Ok(prepared);
        }
        let parsed = statement.parsed.clone();
        let plan = self.bind(&parsed, types).await?;
        let columns = plan.planned.columns.as_deref().map(describe);
        let cacheable = plan.planned.cacheable && !private;
        let text = statement.text.clone();
        let prepared = Arc::new(Prepared::new(text, statement.offset, parsed, columns, plan));
        if cacheable {
            self.server.plans.put(key, prepared.clone());
        }
        Ok(prepared)
    }

    /// Plans on the current catalog; looks for a newer one if a name is not found.
    pub(crate) async fn bind(
        &mut self,
        parsed: &syntax::Statement,
        types: &[SqlType],
    ) -> SqlResult<VersionedPlan> {
        let bound = bind_on_newest(self, parsed, types).await;
        if bound
            .as_ref()
            .is_err_and(|error| error.sqlstate.starts_with("42") || error.sqlstate == "3F000")
        {
            // The session has seen that an object is gone. Its token must not lead to a node that still has it.
            self.causal.saw(&self.server, self.server.catalog.last_change());
        }
        bound
    }

    pub(crate) fn bind_on(
        &self,
        catalog: &Catalog,
        parsed: &syntax::Statement,
        types: &[SqlType],
    ) -> syntax::Result<Planned> {
        before_scanning(&parsed.text);
        let planned = self.binding(catalog, types, |context| binder::bind(parsed, context))?;
        lending::refuse_lending_plan(self, &planned, catalog)?;
        Ok(planned)
    }

    pub(crate) fn binding<T>(
        &self,
        catalog: &Catalog,
        param_types: &[SqlType],
        bind: impl FnOnce(&binder::BindContext<'_>) -> T,
    ) -> T {
        let Authority { rights, schemas, .. } =
            Authority::new(&self.effective, self.database.oid, catalog);
        let identity = &self.effective.identity;
        let mut types = self.effective.types.clone();
        types.now = match self.txn.started_at {
            0 => cluster_micros(),
            started => started,
        };
        let limits = self.planning_limits();
        bind(&binder::BindContext {
            catalog,
            database: self.database.oid,
            search_path: &schemas,
            param_types,
            types: &types,
            user: role_name(identity.actor, &identity.user, catalog),
            session_user: role_name(identity.session_actor, &identity.session_user, catalog),
            rights: &rights,
            row_security: self.effective.row_security,
            privilege_rules: settings::version::of_cluster(&self.server.settings.current()),
            optimizer: Some(self.server.shared.optimizer),
            interrupt: &|| limits.check(),
        })
    }

    /// A value of regclass or its kin that the client gives as text.
    ///
    /// # Errors
    /// 42P01 and its kin: there is nothing of that name.
    pub fn reg_value(&self, ty: &SqlType, text: &str) -> SqlResult<Datum> {
        let Some(catalog) = self.known_catalog() else {
            return Err(SqlError::internal("names before there is a catalog"));
        };
        self.binding(&catalog, &[], |context| binder::constant(ty, text, context))
    }

    /// How `regclass`, `regtype` and their kin print: names instead of numbers. `None`: as a number.
    pub fn reg_name(&self, ty: &datum::SqlType, oid: u32) -> Option<String> {
        reg_name(self, ty, oid)
    }
}

async fn fail_planning(session: &mut Session, error: &mut SqlError) {
    session.blame_lost_table_lock(error).await;
    session.give_back().await;
}

async fn prepare_text(session: &mut Session, sql: &str, oids: &[u32]) -> SqlResult<Arc<Prepared>> {
    session.follow_system_settings();
    before_scanning(sql);
    let mut types = Vec::with_capacity(oids.len());
    for &oid in oids {
        types.push(match oid {
            0 => SqlType::Unknown,
            oid => match SqlType::from_oid(oid) {
                Some(ty) => ty,
                None => out_of_line(|| defined_type(session, oid)).await?,
            },
        });
    }
    let key = cache_key(session, sql.into(), &types);
    if let Some(prepared) = session.server.plans.get(&key)
        && !session.has_private_catalog()
        && is_current(session, &prepared).await?
    {
        return Ok(prepared);
    }
    let mut statements = interrupt::parse(session, sql)?;
    if statements.len() > 1 {
        return Err(SqlError::new(
            "42601",
            "cannot insert multiple commands into a prepared statement",
        ));
    }
    let Some(parsed) = statements.pop() else {
        return Ok(Arc::new(Prepared::empty(session.catalog().await?)));
    };
    let statement =
        Statement { text: parsed.text.clone(), offset: parsed.offset, parsed: Arc::new(parsed) };
    let prepared = session.plan_cached(&statement, &types).await?;
    if !session.has_private_catalog() && prepared.plan().planned.cacheable {
        session.server.plans.put(key, prepared.clone());
    }
    Ok(prepared)
}

async fn defined_type(session: &Session, oid: u32) -> SqlResult<SqlType> {
    if session.catalog().await?.column_type(oid).is_none() {
        session.refresh_catalog().await?;
    }
    let ty = session.catalog().await?.column_type(oid);
    Ok(ty.ok_or_else(|| SqlError::new("42704", format!("type with OID {oid} does not exist")))?.ty)
}

async fn newer_catalog(server: &Server, effective: &Effective) -> SqlResult<Option<Arc<Catalog>>> {
    let cache = &server.catalog;
    Ok(match effective.consistency {
        ConsistencyLevel::Strong | ConsistencyLevel::Causal => Some(cache.refresh().await?),
        // An eventual session does not depend on leaders, so it falls back on what this node knows.
        ConsistencyLevel::Eventual => cache.refresh_or_recall(NAMES_PATIENCE).await,
    })
}

/// Whether a cached statement serves a new one of the same text: not after the schema has changed. What was found
/// out of its parameters and columns then only binds those who have been told.
async fn is_current(session: &mut Session, prepared: &Arc<Prepared>) -> SqlResult<bool> {
    let version = session.catalog().await?.version();
    Ok(prepared.plan().is_for((version, 0), session.database.oid, &session.effective))
}

/// The plan as of the current catalog and search path.
///
/// # Errors
/// What has become wrong with the statement; 0A000 if its columns have changed.
pub(crate) async fn current_plan(
    session: &mut Session,
    prepared: &Arc<Prepared>,
) -> SqlResult<Arc<VersionedPlan>> {
    match renewed_plan(session, prepared).await? {
        (plan, true) => Ok(plan),
        (_, false) => {
            let mut error = SqlError::new("0A000", RESULT_CHANGED);
            error.routine = Some("RevalidateCachedQuery");
            Err(error)
        }
    }
}

/// The same for a statement that is being executed: a simple query may have other columns by now.
pub(crate) async fn plan_to_run(
    session: &mut Session,
    prepared: &Arc<Prepared>,
) -> SqlResult<Arc<VersionedPlan>> {
    match session.tells_columns {
        true => Ok(renewed_plan(session, prepared).await?.0),
        false => current_plan(session, prepared).await,
    }
}

/// With whether the columns are those that were described.
async fn renewed_plan(
    session: &mut Session,
    prepared: &Arc<Prepared>,
) -> SqlResult<(Arc<VersionedPlan>, bool)> {
    let plan = prepared.plan();
    let private = session.txn.catalog.is_some();
    if !private {
        let catalog = session.catalog().await?;
        if plan.is_for(
            (catalog.version(), catalog.temporary_version()),
            session.database.oid,
            &session.effective,
        ) {
            return Ok((plan, true));
        }
    }
    let Some(parsed) = prepared.to_plan_again()? else { return Ok((plan, true)) };
    let renewed = Arc::new(out_of_line(|| session.bind(&parsed, &prepared.param_types)).await?);
    let columns = renewed.planned.columns.as_deref().map(describe);
    let same = match (&columns, &prepared.columns) {
        (None, None) => true,
        (Some(new), Some(old)) => {
            let is_same =
                |(new, old): (&ColumnDesc, &ColumnDesc)| new.ty == old.ty && new.name == old.name;
            new.len() == old.len() && new.iter().zip(&**old).all(is_same)
        }
        (None, Some(_)) | (Some(_), None) => false,
    };
    if same && !private && renewed.planned.cacheable {
        prepared.replace_plan(renewed.clone());
    }
    Ok((renewed, same))
}

async fn bind_on_newest(
    session: &mut Session,
    parsed: &syntax::Statement,
    types: &[SqlType],
) -> SqlResult<VersionedPlan> {
    let catalog = session.catalog().await?;
    match session.bind_on(&catalog, parsed, types) {
        Ok(planned) => Ok(versioned(session, &catalog, planned)),
        Err(error) if may_be_stale(&error) => {
            let newer = newer_catalog(&session.server, &session.effective).await?;
            let newer = newer.filter(|newer| newer.version() != catalog.version());
            let Some(newer) = newer else { return Err(error) };
            let newer = session.with_temporary(session.txn.with_own_changes(newer))?;
            let planned = session.bind_on(&newer, parsed, types)?;
            Ok(versioned(session, &newer, planned))
        }
        Err(error) => Err(error),
    }
}

pub(crate) fn versioned(
    session: &Session,
    catalog: &Arc<Catalog>,
    planned: Planned,
) -> VersionedPlan {
    let (shared_tables, exclusive_tables) = written_tables(&planned.plan, catalog);
    // After a rollback, another schema gets the version that this transaction's has.
    let version = if session.txn.catalog.is_some() { u64::MAX } else { catalog.version() };
    let mut authority = Authority::new(&session.effective, session.database.oid, catalog);
    let read_tables = read_tables(&planned, &shared_tables, catalog);
    let calls_routines = tables::may_call(&planned, &shared_tables, session.database.oid, catalog);
    if calls_routines {
        authority.tables =
            shared_tables.iter().map(|(table, _)| table).chain(&read_tables).copied().collect();
        authority.changes_schema = matches!(&planned.plan, Plan::Ddl(ddl) if !matches!(**ddl, plan::DdlPlan::CreateTableAs { .. }));
    }
    let is_plain = !calls_routines && exclusive_tables.is_empty();
    let codes = &session.server.shared.codes;
    let partition_locks =
        PartitionLocks::of(&planned, &shared_tables, &read_tables, catalog, codes);
    VersionedPlan {
        authority: Arc::new(authority.writing(&shared_tables, catalog)),
        read_tables,
        partition_locks: partition_locks.map(Box::new),
        calls_routines,
        shared_tables,
        exclusive_tables,
        point: PointPlan::of(&planned).filter(|_| !calls_routines),
        given_row: short_paths::given_row(&planned).filter(|_| !calls_routines),
        point_write: PointWrite::of(&planned, catalog).filter(|_| is_plain),
        sequence_calls: short_paths::sequence_calls(&planned.plan),
        recent: RecentPlan::of(&planned, catalog).filter(|_| is_plain),
        since: OnceLock::new(),
        spans: OnceLock::new(),
        takes_hints: OnceLock::new(),
        begins_hints: OnceLock::new(),
        planned,
        made_for: PlanKey {
            catalog: version,
            database: session.database.oid,
            search_path: session.effective.search_path.clone(),
            actor: session.effective.identity.actor,
            row_security: session.effective.row_security,
            version: session.effective.types.version,
        },
        catalog: catalog.clone(),
    }
}

fn cache_key(session: &Session, text: Arc<str>, types: &[SqlType]) -> CacheKey {
    CacheKey {
        text,
        database: session.database.oid,
        search_path: session.effective.search_path.clone(),
        user: session.effective.identity.user.clone(),
        version: session.effective.types.version,
        param_types: types.to_vec(),
    }
}

pub(crate) fn describe(columns: &[plan::OutColumn]) -> Arc<[ColumnDesc]> {
    let columns = columns.iter().map(|column| ColumnDesc {
        name: column.name.as_str().into(),
        ty: column.ty.clone(),
        table_oid: column.table_oid,
        attnum: column.attnum,
        collation: column.collation,
    });
    columns.collect()
}

/// Errors that a newer catalog may cure.
fn may_be_stale(error: &SqlError) -> bool {
    matches!(
        error.sqlstate.as_str(),
        "42P01" | "42P10" | "42703" | "3F000" | "42704" | "3D000" | "42883" | "42501" | "55000"
    ) || (error.sqlstate == "22P02"
        && (error.message.contains(" enum ") || error.message.contains(" record ")))
}

/// The name behind the OID of a reg* value.
fn reg_name(session: &Session, ty: &SqlType, oid: u32) -> Option<String> {
    reg_name_in(
        &*session.known_catalog()?,
        session.database.oid,
        &session.effective.schemas,
        ty,
        oid,
    )
}
