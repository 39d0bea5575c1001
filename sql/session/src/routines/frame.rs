//! One call of a routine: the role and the settings that it runs with, and the snapshot that its statements read.
//!
//! | Routine | Each of its statements reads |
//! |---|---|
//! | Volatile | As a new statement of the transaction does |
//! | Stable or immutable | At the snapshot of the calling statement, and may not write |
//!
//! The calling statement goes on at its own snapshot afterwards, and does not see what the routine has written.

use super::restricted::Hidden;
use crate::locks::table_locks::changed_despite_lock;
use crate::session::Session;
use crate::session::facts::Facts;
use crate::session::identity::Authority;
use crate::session::transaction::Block;
use catalog::routine::{Language, RoutineDescriptor};
use catalog::{Catalog, Oid};
use core_domain::{KvStatements, StatementState};
use datum::TypeContext;
use executor::execution::TriggerCall;
use plan::CteId;
use settings::{Actor, Delegate, Effective, Restriction, RoutineSettings, join_values};
use sql_base::limits::Deadline;
use sql_base::{Row, SqlError, SqlResult};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::Variables;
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

pub(super) struct Frame {
    pub is_read_only: bool,
    pub may_end_transaction: bool,
    pub collation: Option<Oid>,
    /// When `statement_timeout` ends the client's statement.
    deadline: Option<Instant>,
    caller: Option<CallingStatement>,
    /// What all statements of a read-only routine read by, if that is not the calling statement's snapshot.
    own_view: Option<View>,
    trigger: Option<Transition>,
}

struct CallingStatement {
    authority: Arc<Authority>,
    catalog: Arc<Catalog>,
    /// Saved before the first nested statement.
    state: Option<StatementState>,
}

/// A snapshot, with the catalog that fits it.
type View = (StatementState, Arc<Catalog>);

struct Transition {
    relation: Oid,
    made_by: Arc<Catalog>,
    tables: Vec<(String, Arc<Vec<Row>>)>,
}

impl Transition {
    /// A body is compiled and planned on the newest catalog. The relation differs there only if a table lock was lost.
    fn check_row_types(&self, newest: &Catalog) -> SqlResult<()> {
        match self.made_by.has_same_row_types(newest, self.relation) {
            true => Ok(()),
            false => Err(changed_despite_lock(self.relation, &self.made_by)),
        }
    }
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
            return Err(SqlError::new("54001", "stack depth limit exceeded")
                .with_detail(format!("Calls of functions and triggers may be {DEPTH_MAX} deep.")));
        }
        let mut session = Entered::new(session, Frame::new(routine, origin));
        match (routine, origin) {
            (Some(routine), Origin::Statement(facts)) => {
                facts.authority.authorize_call(routine, &facts.catalog)?;
                session.apply(routine, facts.delegate())?;
            }
            (Some(routine), _) => session.apply(routine, None)?,
            (None, _) => {}
        }
        session.renew_effective();
        let facts = session.body_facts()?;
        let (types, effective) = (session.transaction_types(), session.effective.clone());
        Ok(Self { session, facts, types, effective })
    }

    /// # Errors
    /// 40001 if the rows of `call` no longer fit their relation.
    pub fn become_trigger(&mut self, call: &TriggerCall) -> SqlResult<()> {
        let (made_by, tables) = (call.made_by.clone(), call.transition_tables.clone());
        let transition = Transition { relation: call.relation, made_by, tables };
        if call.is_for_row {
            transition.check_row_types(&self.facts.catalog)?;
        }
        self.session.core.trigger_depth.fetch_add(1, Ordering::Relaxed);
        self.frame().trigger = Some(transition);
        Ok(())
    }

    /// For the row that a trigger returns: the catalog may have changed while its body ran.
    ///
    /// # Errors
    /// As [`become_trigger`](Self::become_trigger).
    pub fn check_trigger_row(&self) -> SqlResult<()> {
        let trigger = self.session.routines.frames.last().and_then(|frame| frame.trigger.as_ref());
        trigger.map_or(Ok(()), |own| own.check_row_types(&self.facts.catalog))
    }

    pub fn frame(&mut self) -> &mut Frame {
        self.session.routines.frames.last_mut().expect("a body has a frame")
    }

    /// After anything that may have changed the settings, the catalog or the transaction.
    pub fn refresh(&mut self) -> SqlResult<()> {
        let session = &mut *self.session;
        session.renew_effective();
        let is_current = Arc::ptr_eq(&session.effective, &self.effective)
            && session.known_catalog().is_some_and(|own| Arc::ptr_eq(&own, &self.facts.catalog))
            && session.txn.kv.as_ref().is_some_and(|own| Arc::ptr_eq(own, &self.facts.txn));
        if !is_current {
            self.facts = session.body_facts()?;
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
                authority: facts.authority.clone(),
                catalog: facts.catalog.clone(),
                state: None,
            }),
            Origin::Expression(_) | Origin::Command { .. } => None,
        };
        let is_read_only = routine.is_some_and(|own| own.volatility != Volatility::Volatile);
        Self {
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
            self.hidden = Some(Box::new(self.session.hide_state()));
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
        if frame.trigger.is_some() {
            session.core.trigger_depth.fetch_sub(1, Ordering::Relaxed);
        }
        if let (Some(state), Some(kv)) =
            (frame.caller.and_then(|caller| caller.state), &session.txn.kv)
        {
            kv.resume_statement(state);
        }
        if let Some(saved) = self.settings.take() {
            session.core.settings.lock().leave_routine(saved);
            if let Some(hidden) = self.hidden.take() {
                session.restore_state(*hidden);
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

    fn body_facts(&self) -> SqlResult<Facts> {
        let txn = self
            .txn
            .kv
            .clone()
            .ok_or_else(|| SqlError::internal("a routine runs without a transaction"))?;
        let (catalog, limits) = (self.loaded_catalog()?, self.limits());
        Ok(Facts {
            server: self.server.clone(),
            core: self.core.clone(),
            database: self.database.oid,
            authority: Arc::new(Authority::new(&self.effective, self.database.oid, &catalog)),
            catalog,
            txn,
            snapshot: None,
            deadline: Arc::new(Deadline::at(limits.statement)),
            limits,
            locks: Arc::default(),
            in_block: true,
            changed_sequences: self.txn.at_commit.changed_sequences.clone(),
        })
    }

    /// Within a routine, the time limit of the client's statement.
    pub(in crate::session) fn outer_deadline(&self) -> Option<Option<Instant>> {
        self.routines.frames.last().map(|frame| frame.deadline)
    }

    /// Keeps the statement that is about to begin from changing what the calling statement reads.
    pub(super) fn suspend_caller(&mut self) {
        let caller = self.routines.frames.iter_mut().rev().find_map(|frame| frame.caller.as_mut());
        if let (Some(CallingStatement { state: state @ None, .. }), Some(kv)) =
            (caller, &self.txn.kv)
        {
            kv.pin_statement();
            *state = Some(kv.statement());
        }
    }

    /// The snapshot and the catalog that a statement of a read-only routine has to use.
    pub(in crate::session) fn fixed_view(&self) -> Option<(&StatementState, &Arc<Catalog>)> {
        let frame = &self.routines.frames[self.outermost_read_only()?];
        match &frame.caller {
            Some(caller) => Some((caller.state.as_ref()?, &caller.catalog)),
            None => frame.own_view.as_ref().map(|(state, catalog)| (state, catalog)),
        }
    }

    /// A statement has taken a snapshot. In a read-only routine, the later ones keep it.
    pub(in crate::session) fn fix_view(&mut self, kv: &dyn KvStatements, catalog: &Arc<Catalog>) {
        if let Some(at) = self.outermost_read_only() {
            self.routines.frames[at]
                .own_view
                .get_or_insert_with(|| (kv.statement(), catalog.clone()));
        }
    }

    /// The first of the read-only routines that have called each other, up to the running one, without a statement.
    pub(in crate::session) fn outermost_read_only(&self) -> Option<usize> {
        let frames = &self.routines.frames;
        let mut at = frames.len().checked_sub(1).filter(|last| frames[*last].is_read_only)?;
        while at > 0 && frames[at].caller.is_none() && frames[at - 1].is_read_only {
            at -= 1;
        }
        Some(at)
    }

    /// The transition tables of the running trigger, for `ExecContext::cte_rows`.
    ///
    /// # Errors
    /// 40001 if they do not fit a plan that was made on `catalog`.
    pub(in crate::session) fn transition_rows(
        &self,
        catalog: &Catalog,
    ) -> SqlResult<HashMap<CteId, Arc<Vec<Row>>>> {
        let trigger = self.routines.frames.last().and_then(|frame| frame.trigger.as_ref());
        let trigger = trigger.filter(|own| !own.tables.is_empty());
        trigger.map_or(Ok(()), |own| own.check_row_types(catalog))?;
        let tables = trigger.iter().flat_map(|own| &own.tables).enumerate();
        Ok(tables
            .map(|(at, (_, rows))| (plan::CteId::of_transition_table(at), rows.clone()))
            .collect())
    }

    /// After a nested schema change, `command`: the suspended statements must still fit their tables.
    ///
    /// # Errors
    /// 55006.
    pub(super) fn check_suspended_statements(
        &self,
        command: &str,
        before: &Catalog,
    ) -> SqlResult<()> {
        let after = self.loaded_catalog()?;
        for caller in self.routines.frames.iter().filter_map(|frame| frame.caller.as_ref()) {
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
                        && after.partitions_of(old.oid).count()
                            == before.partitions_of(old.oid).count()
                });
                if !fits {
                    let name = &old.name;
                    let message = format!(
                        "cannot {command} \"{name}\" because it is being used by active queries in this session"
                    );
                    return Err(SqlError::new("55006", message));
                }
            }
        }
        Ok(())
    }
}
