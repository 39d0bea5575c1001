//! The routine calls that a session is in, and the programs that it has compiled.

use crate::session_core::identity::Authority;
use catalog::routine::RoutineDescriptor;
use catalog::{Catalog, Oid};
use core_domain::hash::HashMap;
use core_domain::{Guarantee, KvStatements, StatementState};
use datum::ColumnType;
use executor::nested::NestedPlan;
use expr::{BoundRoutine, Expr};
use locks::changed_despite_lock;
use plan::CteId;
use sql_base::Row;
use sql_error::SqlResult;
use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use tokio::time::Instant;

/// A session's state for routines.
#[derive(Default)]
pub(crate) struct Routines {
    /// The running calls, outermost first.
    pub frames: Vec<Frame>,
    pub call_stack: Vec<Arc<dyn Display + Send + Sync>>,
    pub cache: Cache,
    pub unnamed_cursors: u64,
    /// The time of all calls that `track_functions` has counted.
    pub tracked_nanos: u64,
    /// When the client's statement began, in microseconds since 1970.
    pub statement_timestamp: i64,
    /// What its nested statements were served with.
    pub served: Option<Guarantee>,
    /// A procedure has ended a transaction, so the client's statement must not run again.
    pub has_ended_transaction: bool,
}

impl Routines {
    /// Whether the running statement is one of a routine.
    pub(crate) fn is_nested(&self) -> bool {
        !self.frames.is_empty()
    }

    /// Within a routine, the time limit of the client's statement.
    pub(crate) fn outer_deadline(&self) -> Option<Option<Instant>> {
        self.frames.last().map(|frame| frame.deadline)
    }

    /// The first of the read-only routines that have called each other, up to the running one, without a statement.
    pub(crate) fn outermost_read_only(&self) -> Option<usize> {
        let frames = &self.frames;
        let mut at = frames.len().checked_sub(1).filter(|last| frames[*last].is_read_only)?;
        while at > 0 && frames[at].caller.is_none() && frames[at - 1].is_read_only {
            at -= 1;
        }
        Some(at)
    }

    /// The snapshot and the catalog that a statement of a read-only routine has to use.
    pub(crate) fn fixed_view(&self) -> Option<(&StatementState, &Arc<Catalog>)> {
        let frame = &self.frames[self.outermost_read_only()?];
        match &frame.caller {
            Some(caller) => Some((caller.state.as_ref()?, &caller.catalog)),
            None => frame.own_view.as_ref().map(|(state, catalog)| (state, catalog)),
        }
    }

    /// A statement has taken a snapshot. In a read-only routine, the later ones keep it.
    pub(crate) fn fix_view(&mut self, kv: &dyn KvStatements, catalog: &Arc<Catalog>) {
        if let Some(at) = self.outermost_read_only() {
            self.frames[at].own_view.get_or_insert_with(|| (kv.statement(), catalog.clone()));
        }
    }

    /// The transition tables of the running trigger, for `ExecContext::cte_rows`.
    ///
    /// # Errors
    /// 40001 if they do not fit a plan that was made on `catalog`.
    pub(crate) fn transition_rows(
        &self,
        catalog: &Catalog,
    ) -> SqlResult<std::collections::HashMap<CteId, Arc<Vec<Row>>>> {
        let trigger = self.frames.last().and_then(|frame| frame.trigger.as_ref());
        let trigger = trigger.filter(|own| !own.tables.is_empty());
        trigger.map_or(Ok(()), |own| own.check_row_types(catalog))?;
        let tables = trigger.iter().flat_map(|own| &own.tables).enumerate();
        Ok(tables
            .map(|(at, (_, rows))| (plan::CteId::of_transition_table(at), rows.clone()))
            .collect())
    }
}

/// What has been compiled for one catalog.
#[derive(Default)]
pub(crate) struct Cache {
    pub catalog: std::sync::Weak<Catalog>,
    /// By routine and role: the types of variables are looked up with the rights of one role, which another may not trust.
    pub programs: HashMap<(Oid, Oid), Vec<(Variant, Program)>>,
    pub conversions: HashMap<(ColumnType, ColumnType), Arc<(Expr, bool)>>,
}

#[derive(PartialEq)]
pub(crate) enum Variant {
    Call(Arc<BoundRoutine>),
    /// The relation and the name of the trigger.
    Trigger(Oid, Arc<str>),
}

#[derive(Clone)]
pub(crate) enum Program {
    Sql(Arc<SqlBody>),
    Plpgsql(Arc<plpgsql::Program>),
}

pub(crate) struct SqlBody {
    pub routine: Arc<RoutineDescriptor>,
    pub bound: Arc<BoundRoutine>,
    pub statements: Vec<(syntax::Statement, OnceLock<NestedPlan>)>,
    /// The fields of the result, if it is a row of a known shape.
    pub fields: Option<Vec<(Arc<str>, ColumnType)>>,
}

pub(crate) struct Frame {
    /// `None` for DO.
    pub routine: Option<Oid>,
    pub is_read_only: bool,
    pub may_end_transaction: bool,
    pub collation: Option<Oid>,
    /// When `statement_timeout` ends the client's statement.
    pub deadline: Option<Instant>,
    pub caller: Option<CallingStatement>,
    /// What all statements of a read-only routine read by, if that is not the calling statement's snapshot.
    pub own_view: Option<View>,
    pub trigger: Option<Transition>,
}

pub(crate) struct CallingStatement {
    pub authority: Arc<Authority>,
    pub catalog: Arc<Catalog>,
    /// Saved before the first nested statement.
    pub state: Option<StatementState>,
}

/// A snapshot, with the catalog that fits it.
pub(crate) type View = (StatementState, Arc<Catalog>);

pub(crate) struct Transition {
    pub relation: Oid,
    /// What the trigger has added to `pg_trigger_depth()`.
    pub depth: u32,
    pub made_by: Arc<Catalog>,
    pub tables: Vec<(String, Arc<Vec<Row>>)>,
}

impl Transition {
    /// A body is compiled and planned on the newest catalog. The relation differs there only if a table lock was lost.
    pub(crate) fn check_row_types(&self, newest: &Catalog) -> SqlResult<()> {
        match self.made_by.has_same_row_types(newest, self.relation) {
            true => Ok(()),
            false => Err(changed_despite_lock(self.relation, &self.made_by)),
        }
    }
}
