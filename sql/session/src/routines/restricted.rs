//! Keeps a routine in a security-restricted operation away from the state of its session.
//!
//! The session belongs to another role, which would later run a planted statement or find a planted table with its own
//! privileges. The routine's settings are undone by `Settings::leave_routine`, and temporary objects and deferred
//! triggers are refused where they are made.

use crate::state::Session;
use crate::state::named::NamedStatement;
use crate::state::portals::{Cursor, Portal};
use core_domain::hash::HashMap;
use plan::{Plan, Planned, SessionPlan};
use settings::registry::at;
use settings::{Effective, Restriction, restricted};
use sql_error::SqlResult;
use std::mem::take;
use syntax::options::TxnPlan;

/// What the routine does not see, and the session gets back afterwards.
pub(super) struct Hidden {
    prepared: HashMap<String, NamedStatement>,
    cursors: HashMap<String, Cursor>,
    portals: HashMap<Box<str>, Portal>,
    is_read_only: bool,
}

pub(super) fn hide_state(session: &mut Session) -> Hidden {
    Hidden {
        prepared: take(&mut session.prepared.by_name),
        cursors: take(&mut session.portals.cursors),
        portals: take(&mut session.portals.named),
        is_read_only: session.txn.read_only,
    }
}

/// Also closes the cursors that the routine has left open.
pub(super) fn restore_state(session: &mut Session, hidden: Hidden) {
    (session.prepared.by_name, session.portals.cursors, session.portals.named) =
        (hidden.prepared, hidden.cursors, hidden.portals);
    session.carry_out_setting_requests();
    if session.txn.read_only && !hidden.is_read_only {
        session.txn.read_only = false;
        session.core.settings.lock().publish(at::TRANSACTION_READ_ONLY, "off");
    }
}

/// # Errors
/// 42501 if the running routine is restricted, and the statement would change the session.
pub(super) fn refuse_restricted(effective: &Effective, planned: &Planned) -> SqlResult<()> {
    let identity = &effective.identity;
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
