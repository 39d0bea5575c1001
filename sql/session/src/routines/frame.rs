//! One call of a routine: the role and the settings that it runs with, and the snapshot that its statements read.
//!
//! | Routine | Each of its statements reads |
//! |---|---|
//! | Volatile | As a new statement of the transaction does |
//! | Stable or immutable | At the snapshot of the calling statement, and may not write |
//!
//! The calling statement goes on at its own snapshot afterwards, and does not see what the routine has written.

use super::restricted::{self, Hidden};
use crate::facts::{CatalogScope, Facts};
use crate::session_core::identity::Authority;
use crate::state::Session;
use crate::state::calls::{CallingStatement, Frame, Transition};
use crate::state::transaction::Block;
use catalog::routine::{Language, RoutineDescriptor};
use catalog::{Catalog, Oid};
use datum::TypeContext;
use executor::execution::TriggerCall;
use settings::{Actor, Delegate, Effective, Restriction, RoutineSettings, join_values};
use sql_base::limits::Deadline;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::schema::Volatility;
use tokio::time::Instant;

/// Calls within each other.
const DEPTH_MAX: usize = 1000;

#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// An expression or a trigger of a running statement.
    Statement(&'a Facts),
    /// An expression that the calling body evaluates without a statement.
    Expression(&'a Facts),
    /// CALL or DO.
    Command { deadline: Option<Instant>, may_end_transaction: bool },
}

/// The session within a call. Dropping it ends the call.
pub(super) struct Body<'s> {
    pub session: Entered<'s>,
    /// For the expressions that need no statement.
    pub facts: Facts,
    pub types: Arc<TypeContext>,
    /// The settings that `facts` follow.
    effective: Arc<Effective>,
}

/// A session with a frame, and what it returns to without it.
pub(super) struct Entered<'s> {
    session: &'s mut Session,
    block: Block,
    savepoints: usize,
    call_stack: usize,
    effective: Arc<Effective>,
    settings: Option<RoutineSettings>,
    hidden: Option<Box<Hidden>>,
    tells_columns: bool,
    first_part: Option<usize>,
    is_pipeline_start: bool,
}

impl<'s> Body<'s> {
    /// `routine` is `None` for DO.
    ///
    /// # Errors
    /// 54001 beyond [`DEPTH_MAX`]; 42501 without EXECUTE; those of the routine's SET clauses.
    pub fn enter(
        session: &'s mut Session,
        routine: Option<&RoutineDescriptor>,
        origin: Origin<'_>,
    ) -> SqlResult<Self> {
        if session.routines.frames.len() == DEPTH_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            )
            .with_detail(format!("Calls of functions and triggers may be {DEPTH_MAX} deep.")));
        }
        let mut session = Entered::new(session, Frame::new(routine, origin));
        match (routine, origin) {
            (Some(routine), Origin::Statement(facts)) => {
                facts.scope.authority.authorize_call(routine, &facts.scope.catalog)?;
                session.apply(routine, facts.delegate())?;
            }
            (Some(routine), _) => session.apply(routine, None)?,
            (None, _) => {}
        }
        session.renew_effective();
        let facts = body_facts(&session)?;
        let (types, effective) = (session.transaction_types(), session.effective.clone());
        Ok(Self { session, facts, types, effective })
    }

    /// # Errors
    /// 40001 if the rows of `call` no longer fit their relation.
    pub fn become_trigger(&mut self, call: &TriggerCall) -> SqlResult<()> {
        let (made_by, tables) = (call.made_by.clone(), call.transition_tables.clone());
        let transition = Transition { relation: call.relation, depth: call.depth, made_by, tables };
        if call.is_for_row {
            transition.check_row_types(&self.facts.scope.catalog)?;
        }
        self.session.core.trigger_depth.fetch_add(call.depth, Ordering::Relaxed);
        self.frame().trigger = Some(transition);
        Ok(())
    }

    /// For the row that a trigger returns: the catalog may have changed while its body ran.
    ///
    /// # Errors
    /// As [`become_trigger`](Self::become_trigger).
    pub fn check_trigger_row(&self) -> SqlResult<()> {
        let trigger = self.session.routines.frames.last().and_then(|frame| frame.trigger.as_ref());
        trigger.map_or(Ok(()), |own| own.check_row_types(&self.facts.scope.catalog))
    }

    pub fn frame(&mut self) -> &mut Frame {
        self.session.routines.frames.last_mut().expect("a body has a frame")
    }

    /// After anything that may have changed the settings, the catalog or the transaction.
    pub fn refresh(&mut self) -> SqlResult<()> {
        let session = &mut *self.session;
        session.renew_effective();
        let is_current = Arc::ptr_eq(&session.effective, &self.effective)
            && session
                .known_catalog()
                .is_some_and(|own| Arc::ptr_eq(&own, &self.facts.scope.catalog))
            && session.txn.kv.as_ref().is_some_and(|own| Arc::ptr_eq(own, &self.facts.txn));
        if !is_current {
            self.facts = body_facts(session)?;
            (self.types, self.effective) = (session.transaction_types(), session.effective.clone());
        }
        Ok(())
    }
}

impl Frame {
    fn new(routine: Option<&RoutineDescriptor>, origin: Origin<'_>) -> Self {
        let is_atomic = |own: &RoutineDescriptor| {
            own.security_definer || !own.settings.is_empty() || own.language == Language::Sql
        };
        let (deadline, may_end_transaction) = match origin {
            Origin::Statement(facts) | Origin::Expression(facts) => (facts.deadline.get(), false),
            Origin::Command { deadline, may_end_transaction } => {
                (deadline, may_end_transaction && !routine.is_some_and(is_atomic))
            }
        };
        let caller = match origin {
            Origin::Statement(facts) => Some(CallingStatement {
                authority: facts.scope.authority.clone(),
                catalog: facts.scope.catalog.clone(),
                state: None,
            }),
            Origin::Expression(_) | Origin::Command { .. } => None,
        };
        let is_read_only = routine.is_some_and(|own| own.volatility != Volatility::Volatile);
        Self {
            routine: routine.map(|own| own.oid),
            is_read_only,
            collation: None,
            may_end_transaction,
            deadline,
            caller,
            own_view: None,
            trigger: None,
        }
    }

    /// For [`Variables::tables`].
    pub fn table_names(&self) -> Vec<(String, Oid)> {
        let all = self.trigger.iter();
        all.flat_map(|own| own.tables.iter().map(|(name, _)| (name.clone(), own.relation)))
            .collect()
    }
}

impl<'s> Entered<'s> {
    fn new(session: &'s mut Session, frame: Frame) -> Self {
        session.routines.frames.push(frame);
        let block = session.txn.block;
        if block == Block::None {
            session.txn.block = Block::Implicit;
            session.core.in_transaction.store(true, Ordering::Release);
        }
        Self {
            block,
            savepoints: session.txn.savepoints.len(),
            call_stack: session.routines.call_stack.len(),
            effective: session.effective.clone(),
            settings: None,
            hidden: None,
            tells_columns: session.tells_columns,
            first_part: session.first_part,
            is_pipeline_start: session.core.is_pipeline_start.swap(false, Ordering::Relaxed),
            session,
        }
    }

    /// Applies SECURITY DEFINER and SET, and the `delegate` that the calling statement runs as.
    fn apply(
        &mut self,
        routine: &RoutineDescriptor,
        mut delegate: Option<Delegate>,
    ) -> SqlResult<()> {
        if self.effective.identity.internal.is_some() {
            let identity = &self.core.effective().identity;
            if identity.is_confined() {
                let is_outermost = self.routines.frames.len() == 1;
                delegate =
                    identity.confine(routine, delegate, is_outermost, &*self.loaded_catalog()?);
            }
        }
        let role = routine.security_definer.then_some(routine.owner);
        let role = role.or(delegate.map(|own| own.role));
        if role.is_none() && routine.settings.is_empty() {
            return Ok(());
        }
        let (core, catalog) = (self.core.clone(), self.loaded_catalog()?);
        let actor = role.map(|role| Actor { role, ..core.effective().identity.actor });
        let path = delegate.and_then(|own| core.path_for(own, &catalog));
        let restriction = delegate.map_or(Restriction::None, |own| own.restriction);
        if restriction != Restriction::None {
            self.hidden = Some(Box::new(restricted::hide_state(self.session)));
        }
        let saved =
            self.settings.insert(core.settings.lock().enter_routine(actor, restriction, &catalog));
        if let Some(path) = path {
            let path = join_values("search_path", &path);
            core.settings.lock().set_for_routine("search_path", &path, saved)?;
        }
        for (name, value) in &routine.settings {
            core.authorize_setting(name, Some(value), &catalog)?;
            core.settings.lock().set_for_routine(name, value, saved)?;
        }
        Ok(())
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        let session = &mut *self.session;
        let frame = session.routines.frames.pop().expect("entering has pushed a frame");
        if let Some(trigger) = &frame.trigger {
            session.core.trigger_depth.fetch_sub(trigger.depth, Ordering::Relaxed);
        }
        if let (Some(state), Some(kv)) =
            (frame.caller.and_then(|caller| caller.state), &session.txn.kv)
        {
            kv.resume_statement(state);
        }
        if let Some(saved) = self.settings.take() {
            session.core.settings.lock().leave_routine(saved);
            if let Some(hidden) = self.hidden.take() {
                restricted::restore_state(session, *hidden);
            }
            session.renew_effective();
        }
        session.effective = self.effective.clone();
        session.txn.savepoints.truncate(self.savepoints);
        session.routines.call_stack.truncate(self.call_stack);
        (session.tells_columns, session.first_part) = (self.tells_columns, self.first_part);
        session.core.is_pipeline_start.store(self.is_pipeline_start, Ordering::Relaxed);
        if self.block == Block::None {
            session.txn.block = Block::None;
            session.core.in_transaction.store(false, Ordering::Release);
        }
    }
}

impl std::ops::Deref for Entered<'_> {
    type Target = Session;

    fn deref(&self) -> &Session {
        self.session
    }
}

impl std::ops::DerefMut for Entered<'_> {
    fn deref_mut(&mut self) -> &mut Session {
        self.session
    }
}

impl Session {
    fn loaded_catalog(&self) -> SqlResult<Arc<Catalog>> {
        self.known_catalog().ok_or_else(|| SqlError::internal("a routine runs without a catalog"))
    }

    /// Keeps the statement that is about to begin from changing what the calling statement reads.
    pub(super) fn suspend_caller(&mut self) {
        self.core.end_reservations();
        let caller = self.routines.frames.iter_mut().rev().find_map(|frame| frame.caller.as_mut());
        if let (Some(CallingStatement { state: state @ None, .. }), Some(kv)) =
            (caller, &self.txn.kv)
        {
            kv.pin_statement();
            *state = Some(kv.statement());
        }
    }
}

fn body_facts(session: &Session) -> SqlResult<Facts> {
    let txn = session
        .txn
        .kv
        .clone()
        .ok_or_else(|| SqlError::internal("a routine runs without a transaction"))?;
    let (catalog, limits) = (session.loaded_catalog()?, session.limits());
    Ok(Facts {
        server: session.server.clone(),
        core: session.core.clone(),
        scope: CatalogScope {
            database: session.database.oid,
            authority: Arc::new(Authority::new(&session.effective, session.database.oid, &catalog)),
            catalog,
        },
        txn,
        snapshot: None,
        deadline: Arc::new(Deadline::at(limits.statement)),
        limits,
        seen: Arc::default(),
        in_block: true,
        changed_sequences: session.txn.at_commit.changed_sequences.clone(),
        sequence_order: session.sequence_order(),
        runs_at_once: false,
    })
}

/// After a nested schema change, `command`: the suspended statements must still fit their tables.
///
/// # Errors
/// 55006.
pub(super) fn check_suspended_statements(
    session: &Session,
    command: &str,
    before: &Catalog,
) -> SqlResult<()> {
    let after = session.loaded_catalog()?;
    for caller in session.routines.frames.iter().filter_map(|frame| frame.caller.as_ref()) {
        if caller.authority.changes_schema {
            return Err(SqlError::unsupported(format!(
                "{command} in a function that a schema change calls"
            )));
        }
        for old in caller.authority.tables.iter().filter_map(|oid| before.table(*oid)) {
            let fits = after.table(old.oid).is_some_and(|new| {
                (new.id, &new.columns, &new.indexes, &new.constraints, &new.partition_of)
                    == (old.id, &old.columns, &old.indexes, &old.constraints, &old.partition_of)
                    && new.inheritance == old.inheritance
                    && after.partitions_of(old.oid).count() == before.partitions_of(old.oid).count()
            });
            if !fits {
                let name = &old.name;
                let message = format!(
                    "cannot {command} \"{name}\" because it is being used by active queries in this session"
                );
                return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
            }
        }
    }
    Ok(())
}
