//! From text to plan: the plan cache, and planning again when the catalog has moved.

use super::Session;
use super::identity::{Authority, role_name};
use super::interrupt::before_scanning;
use super::point::PointPlan;
use super::point_write::PointWrite;
use super::recent::RecentPlan;
use super::statement::failed_block;
use super::tables::{read_tables, written_tables};
use crate::server::plan_cache::CacheKey;
use crate::session::prepared::{PlanKey, Prepared, Statement, VersionedPlan};
use catalog::Catalog;
use catalog::deparse::Names;
use core_domain::ConsistencyLevel;
use datum::keywords::quote_identifier;
use datum::{Datum, SqlType};
use executor::stream::ColumnDesc;
use plan::{Plan, Planned};
use sql_base::{SqlError, SqlResult};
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
        let key = self.cache_key(sql.into(), &[]);
        if let Some(prepared) = self.server.plans.get(&key)
            && let Some(parsed) = prepared.parsed.clone()
        {
            return Ok(vec![Statement { text: prepared.text.clone(), offset: 0, parsed }]);
        }
        let statements = match self.parse(sql) {
            Ok(statements) => statements,
            Err(error) => {
                self.note_failure();
                return Err(error.into());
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
        let had_failed = self.has_failed();
        let mut planned = self.plan_cached(statement, &[]).await;
        match &mut planned {
            // Nobody else knows the schema that it was made for.
            Ok(planned) if !self.has_private_catalog() => {
                self.learn_template(&statement.text, planned);
            }
            Ok(_) => {}
            Err(error) if !had_failed => Box::pin(self.fail_planning(error)).await,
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
        let had_failed = self.has_failed();
        let mut prepared = self.prepare_text(sql, param_oids).await;
        if let (Err(error), false) = (&mut prepared, had_failed) {
            Box::pin(self.fail_planning(error)).await;
        }
        self.noting(prepared)
    }

    async fn fail_planning(&mut self, error: &mut SqlError) {
        self.blame_lost_table_lock(error).await;
        self.give_back().await;
    }

    async fn prepare_text(&mut self, sql: &str, oids: &[u32]) -> SqlResult<Arc<Prepared>> {
        self.follow_system_settings();
        before_scanning(sql);
        let mut types = Vec::with_capacity(oids.len());
        for &oid in oids {
            types.push(match oid {
                0 => SqlType::Unknown,
                oid => match SqlType::from_oid(oid) {
                    Some(ty) => ty,
                    None => Box::pin(self.defined_type(oid)).await?,
                },
            });
        }
        let key = self.cache_key(sql.into(), &types);
        if let Some(prepared) = self.server.plans.get(&key)
            && !self.has_private_catalog()
            && self.is_current(&prepared).await?
        {
            return Ok(prepared);
        }
        let mut statements = self.parse(sql)?;
        if statements.len() > 1 {
            return Err(SqlError::new(
                "42601",
                "cannot insert multiple commands into a prepared statement",
            ));
        }
        let Some(parsed) = statements.pop() else {
            return Ok(Arc::new(Prepared::empty(self.catalog().await?)));
        };
        let statement = Statement {
            text: parsed.text.clone(),
            offset: parsed.offset,
            parsed: Arc::new(parsed),
        };
        let prepared = self.plan_cached(&statement, &types).await?;
        if !self.has_private_catalog() && prepared.plan().planned.cacheable {
            self.server.plans.put(key, prepared.clone());
        }
        Ok(prepared)
    }

    async fn defined_type(&self, oid: u32) -> SqlResult<SqlType> {
        if self.catalog().await?.column_type(oid).is_none() {
            self.refresh_catalog().await?;
        }
        let ty = self.catalog().await?.column_type(oid);
        Ok(ty
            .ok_or_else(|| SqlError::new("42704", format!("type with OID {oid} does not exist")))?
            .ty)
    }

    /// Looks for a newer catalog, for a value that the known one does not accept.
    ///
    /// # Errors
    /// The catalog's range is unavailable.
    pub async fn refresh_catalog(&self) -> SqlResult<()> {
        self.newer_catalog().await.map(drop)
    }

    async fn newer_catalog(&self) -> SqlResult<Option<Arc<Catalog>>> {
        let cache = &self.server.catalog;
        Ok(match self.effective.consistency {
            ConsistencyLevel::Strong | ConsistencyLevel::Causal => Some(cache.refresh().await?),
            // An eventual session does not depend on leaders, so it falls back on what this node knows.
            ConsistencyLevel::Eventual => cache.refresh_or_recall(NAMES_PATIENCE).await,
        })
    }

    /// A statement's parameter types with the labels and fields that they have now.
    pub fn current_types<'t>(&self, types: &'t [SqlType]) -> Cow<'t, [SqlType]> {
        let is_defined = types.iter().any(|ty| ty.oid() >= catalog::FIRST_NORMAL_OID);
        match is_defined.then(|| self.known_catalog()).flatten() {
            Some(catalog) => types.iter().map(|ty| catalog.current_type(ty)).collect(),
            None => Cow::Borrowed(types),
        }
    }

    pub(super) async fn plan_cached(
        &mut self,
        statement: &Statement,
        types: &[SqlType],
    ) -> SqlResult<Arc<Prepared>> {
        self.refuse_if_shut_down()?;
        if self.has_failed() && !statement.parsed.ends_failed_block() {
            // Whatever else may be wrong with it.
            return Err(failed_block());
        }
        let private = self.has_private_catalog();
        let key = self.cache_key(statement.text.clone(), types);
        if !private
            && let Some(prepared) = self.server.plans.get(&key)
            && self.is_current(&prepared).await?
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

    /// Whether a cached statement serves a new one of the same text: not after the schema has changed. What was found
    /// out of its parameters and columns then only binds those who have been told.
    pub(super) async fn is_current(&mut self, prepared: &Arc<Prepared>) -> SqlResult<bool> {
        let version = self.catalog().await?.version();
        Ok(prepared.plan().is_for((version, 0), self.database.oid, &self.effective))
    }

    /// The plan as of the current catalog and search path.
    ///
    /// # Errors
    /// What has become wrong with the statement; 0A000 if its columns have changed.
    pub(super) async fn current_plan(
        &mut self,
        prepared: &Arc<Prepared>,
    ) -> SqlResult<Arc<VersionedPlan>> {
        match self.renewed_plan(prepared).await? {
            (plan, true) => Ok(plan),
            (_, false) => {
                let mut error = SqlError::new("0A000", RESULT_CHANGED);
                error.routine = Some("RevalidateCachedQuery");
                Err(error)
            }
        }
    }

    /// The same for a statement that is being executed: a simple query may have other columns by now.
    pub(super) async fn plan_to_run(
        &mut self,
        prepared: &Arc<Prepared>,
    ) -> SqlResult<Arc<VersionedPlan>> {
        match self.tells_columns {
            true => Ok(self.renewed_plan(prepared).await?.0),
            false => self.current_plan(prepared).await,
        }
    }

    /// With whether the columns are those that were described.
    async fn renewed_plan(
        &mut self,
        prepared: &Arc<Prepared>,
    ) -> SqlResult<(Arc<VersionedPlan>, bool)> {
        let plan = prepared.plan();
        let private = self.txn.catalog.is_some();
        if !private {
            let catalog = self.catalog().await?;
            if plan.is_for(
                (catalog.version(), catalog.temporary_version()),
                self.database.oid,
                &self.effective,
            ) {
                return Ok((plan, true));
            }
        }
        let Some(parsed) = prepared.to_plan_again()? else { return Ok((plan, true)) };
        let renewed = Arc::new(Box::pin(self.bind(&parsed, &prepared.param_types)).await?);
        let columns = renewed.planned.columns.as_deref().map(describe);
        let same = match (&columns, &prepared.columns) {
            (None, None) => true,
            (Some(new), Some(old)) => {
                let is_same = |(new, old): (&ColumnDesc, &ColumnDesc)| {
                    new.ty == old.ty && new.name == old.name
                };
                new.len() == old.len() && new.iter().zip(&**old).all(is_same)
            }
            (None, Some(_)) | (Some(_), None) => false,
        };
        if same && !private && renewed.planned.cacheable {
            prepared.replace_plan(renewed.clone());
        }
        Ok((renewed, same))
    }

    /// Plans on the current catalog; looks for a newer one if a name is not found.
    pub(super) async fn bind(
        &mut self,
        parsed: &syntax::Statement,
        types: &[SqlType],
    ) -> SqlResult<VersionedPlan> {
        let bound = self.bind_on_newest(parsed, types).await;
        if bound
            .as_ref()
            .is_err_and(|error| error.sqlstate.starts_with("42") || error.sqlstate == "3F000")
        {
            // The session has seen that an object is gone. Its token must not lead to a node that still has it.
            self.saw(self.server.catalog.last_change());
        }
        bound
    }

    async fn bind_on_newest(
        &mut self,
        parsed: &syntax::Statement,
        types: &[SqlType],
    ) -> SqlResult<VersionedPlan> {
        let catalog = self.catalog().await?;
        match self.bind_on(&catalog, parsed, types) {
            Ok(planned) => Ok(self.versioned(&catalog, planned)),
            Err(error) if may_be_stale(&error) => {
                let newer = self.newer_catalog().await?;
                let newer = newer.filter(|newer| newer.version() != catalog.version());
                let Some(newer) = newer else { return Err(error.into()) };
                let newer = self.with_temporary(self.with_own_changes(newer))?;
                let planned = self.bind_on(&newer, parsed, types)?;
                Ok(self.versioned(&newer, planned))
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn bind_on(
        &self,
        catalog: &Catalog,
        parsed: &syntax::Statement,
        types: &[SqlType],
    ) -> syntax::Result<Planned> {
        before_scanning(&parsed.text);
        let planned = self.binding(catalog, types, |context| binder::bind(parsed, context))?;
        self.refuse_lending_plan(&planned, catalog)?;
        Ok(planned)
    }

    pub(super) fn binding<T>(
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
            0 => super::now_micros(),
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
        Ok(self.binding(&catalog, &[], |context| binder::constant(ty, text, context))?)
    }

    pub(super) fn versioned(&self, catalog: &Arc<Catalog>, planned: Planned) -> VersionedPlan {
        let (shared_tables, exclusive_tables) = written_tables(&planned.plan, catalog);
        // After a rollback, another schema gets the version that this transaction's has.
        let version = if self.txn.catalog.is_some() { u64::MAX } else { catalog.version() };
        let mut authority = Authority::new(&self.effective, self.database.oid, catalog);
        let read_tables = read_tables(&planned, &shared_tables, catalog);
        let calls_routines =
            super::routines::may_call(&planned, &shared_tables, self.database.oid, catalog);
        if calls_routines {
            authority.tables =
                shared_tables.iter().map(|(table, _)| table).chain(&read_tables).copied().collect();
            authority.changes_schema = matches!(&planned.plan, Plan::Ddl(ddl) if !matches!(**ddl, plan::DdlPlan::CreateTableAs { .. }));
        }
        let is_plain = !calls_routines && exclusive_tables.is_empty();
        VersionedPlan {
            authority: Arc::new(authority.writing(&shared_tables, catalog)),
            read_tables,
            calls_routines,
            shared_tables,
            exclusive_tables,
            point: PointPlan::of(&planned).filter(|_| !calls_routines),
            point_write: PointWrite::of(&planned, catalog).filter(|_| is_plain),
            recent: RecentPlan::of(&planned, catalog).filter(|_| is_plain),
            since: OnceLock::new(),
            planned,
            made_for: PlanKey {
                catalog: version,
                database: self.database.oid,
                search_path: self.effective.search_path.clone(),
                actor: self.effective.identity.actor,
                row_security: self.effective.row_security,
                version: self.effective.types.version,
            },
            catalog: catalog.clone(),
        }
    }

    /// The catalog that statements of this session see now.
    pub(crate) async fn catalog(&self) -> SqlResult<Arc<Catalog>> {
        self.with_temporary(self.with_own_changes(self.server.catalog.current().await?))
    }

    pub(super) fn cache_key(&self, text: Arc<str>, types: &[SqlType]) -> CacheKey {
        CacheKey {
            text,
            database: self.database.oid,
            search_path: self.effective.search_path.clone(),
            user: self.effective.identity.user.clone(),
            version: self.effective.types.version,
            param_types: types.to_vec(),
        }
    }
}

pub(super) fn describe(columns: &[plan::OutColumn]) -> Arc<[ColumnDesc]> {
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
fn may_be_stale(error: &syntax::PlanError) -> bool {
    matches!(
        error.sqlstate,
        "42P01" | "42P10" | "42703" | "3F000" | "42704" | "3D000" | "42883" | "42501" | "55000"
    ) || (error.sqlstate == "22P02"
        && (error.message.contains(" enum ") || error.message.contains(" record ")))
}

/// The name behind the OID of a reg* value.
pub(super) fn reg_name(session: &Session, ty: &SqlType, oid: u32) -> Option<String> {
    reg_name_in(
        &*session.known_catalog()?,
        session.database.oid,
        &session.effective.schemas,
        ty,
        oid,
    )
}

pub(crate) fn reg_name_in(
    catalog: &Catalog,
    database: u32,
    search_path: &[String],
    ty: &SqlType,
    oid: u32,
) -> Option<String> {
    if oid == 0 && !ty.names_operator() {
        return Some("-".to_owned());
    }
    let names = Names::new(database, search_path);
    match ty {
        SqlType::Regclass => names.relation(catalog, oid),
        SqlType::Regnamespace => catalog.schema_name(oid).map(|n| quote_identifier(n).to_string()),
        SqlType::Regrole => catalog.role(oid).map(|r| quote_identifier(&r.name).to_string()),
        SqlType::Regtype => {
            names.placed_type(catalog, oid).or_else(|| expr::routines::type_name(oid))
        }
        SqlType::Regoper | SqlType::Regoperator => expr::regoper::name(ty, oid)
            .or_else(|| names.regoper(catalog, ty, oid, expr::regoper::is_built_in)),
        SqlType::Regproc | SqlType::Regprocedure => expr::routines::name(ty, oid)
            .or_else(|| names.regproc(catalog, oid, *ty == SqlType::Regprocedure)),
        _ => None,
    }
}
