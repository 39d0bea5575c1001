//! Keeps a routine in a security-restricted operation away from the state of its session.
//!
//! The session belongs to another role, which would later run a planted statement or find a planted table with its own
//! privileges. The routine's settings are undone by `Settings::leave_routine`, and temporary objects and deferred
//! triggers are refused where they are made.

use crate::session::Session;
use crate::session::cursor::Cursor;
use crate::session::named::NamedStatement;
use crate::session::portal::Portal;
use core_domain::hash::HashMap;
use plan::{Plan, Planned, SessionPlan};
use settings::registry::at;
use settings::{Restriction, restricted};
use sql_base::SqlResult;
use std::mem::take;
use syntax::options::TxnPlan;

/// What the routine does not see, and the session gets back afterwards.
pub(super) struct Hidden {
    prepared: HashMap<String, NamedStatement>,
    cursors: HashMap<String, Cursor>,
    portals: HashMap<Box<str>, Portal>,
    is_read_only: bool,
}

impl Session {
    pub(super) fn hide_state(&mut self) -> Hidden {
        Hidden {
            prepared: take(&mut self.prepared),
            cursors: take(&mut self.cursors),
            portals: take(&mut self.portals),
            is_read_only: self.txn.read_only,
        }
    }

    /// Also closes the cursors that the routine has left open.
    pub(super) fn restore_state(&mut self, hidden: Hidden) {
        (self.prepared, self.cursors, self.portals) =
            (hidden.prepared, hidden.cursors, hidden.portals);
        self.carry_out_setting_requests();
        if self.txn.read_only && !hidden.is_read_only {
            self.txn.read_only = false;
            self.core.settings.lock().publish(at::TRANSACTION_READ_ONLY, "off");
        }
    }

    /// # Errors
    /// 42501 if the running routine is restricted, and the statement would change the session.
    pub(super) fn refuse_restricted(&self, planned: &Planned) -> SqlResult<()> {
        let identity = &self.effective.identity;
        if identity.restriction == Restriction::None || !identity.actor.is_enforced {
            return Ok(());
        }
        match &planned.plan {
            Plan::DeclareCursor(cursor) if cursor.hold => restricted("create a cursor WITH HOLD"),
            Plan::Prepare(_)
            | Plan::Deallocate(_)
            | Plan::CloseCursor(_)
            | Plan::Listen(_)
            | Plan::Unlisten(_)
            | Plan::Session(SessionPlan::Discard(_))
            | Plan::Txn(TxnPlan::SetConstraints { .. }) => {
                restricted(&format!("execute {}", planned.tag.0))
            }
            _ => Ok(()),
        }
    }
}
