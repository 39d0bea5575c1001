//! The role and the settings of a routine, which last until it returns.

use super::{Actor, Name, Restriction, Settings};
use catalog::Catalog;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// What the session returns to.
pub struct RoutineSettings {
    acting: Option<(Actor, Arc<str>)>,
    restriction: Restriction,
    /// The local value of each setting that the routine has a SET clause for.
    locals: Vec<(Name, Option<Arc<str>>)>,
    mark: usize,
    /// The body's own changes are undone too.
    is_restricted: bool,
}

impl Settings {
    /// With an `actor`, that is `current_user` until [`leave_routine`](Self::leave_routine). A `restriction` needs one.
    pub fn enter_routine(
        &mut self,
        actor: Option<Actor>,
        restriction: Restriction,
        catalog: &Catalog,
    ) -> RoutineSettings {
        let saved = RoutineSettings {
            acting: self.acting.clone(),
            locals: Vec::new(),
            mark: self.mark(),
            restriction: self.restriction,
            is_restricted: restriction != Restriction::None,
        };
        self.restriction = self.restriction.max(restriction);
        if let Some(actor) = actor {
            let name = actor.name(&self.effective.identity.user, catalog);
            self.acting = Some((actor, name.into()));
            self.recompute();
        }
        saved
    }

    /// # Errors
    /// As [`set`](Self::set).
    pub fn set_for_routine(
        &mut self,
        name: &str,
        value: &str,
        saved: &mut RoutineSettings,
    ) -> SqlResult<()> {
        self.set(name, value, true, true)?;
        saved
            .locals
            .extend(self.undo.last().map(|undo| (undo.name.clone(), undo.before.local.clone())));
        Ok(())
    }

    pub fn leave_routine(&mut self, saved: RoutineSettings) {
        (self.acting, self.restriction) = (saved.acting, saved.restriction);
        if saved.is_restricted || self.mark() == saved.mark + saved.locals.len() {
            self.rollback_to(saved.mark);
        } else {
            for (name, local) in saved.locals.into_iter().rev() {
                // A plain SET in the body has removed the local value, and outlasts the routine.
                self.change(name, true, |slot| slot.local = slot.local.take().and(local));
            }
        }
        self.recompute();
    }

    /// # Errors
    /// 42501 while a routine runs as another role than its caller, and in an internal session.
    pub fn check_role_change(&self, name: &str) -> SqlResult<()> {
        match self.acting {
            Some(_) => Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("cannot set parameter \"{name}\" within security-definer function"),
            )),
            None if self.effective.identity.is_confined() => {
                super::restricted(&format!("set parameter \"{name}\""))
            }
            None => Ok(()),
        }
    }
}
