//! Adds a writer's changes of a published table to the change log.

use super::referential::same;
use super::row::Placed;
use super::writer::{Doomed, Writer};
use crate::change_log::TableLog;
use catalog::publication::Action;
use catalog::publishing;
use core_domain::Key;
use core_domain::planted::{PlantedBug, is_planted};
use datum::Datum;
use sql_base::Row;
use sql_error::SqlResult;
use std::collections::HashMap;
use std::sync::OnceLock;

/// A writer's [`TableLog`] for each action, from its first such row on.
#[derive(Default)]
pub struct Logs([OnceLock<Option<Box<TableLog>>>; Action::ALL.len()]);

impl Writer<'_> {
    /// A provisional write is logged when it is merged.
    ///
    /// # Errors
    /// 55000 or 42P10 if the table's replica identity does not suit its publications.
    pub(super) fn log(&self, old: Option<&[Datum]>, new: Option<&[Datum]>) -> SqlResult<()> {
        let (ctx, table) = (self.ctx, &self.code.table);
        let action = match (old, new) {
            (None, _) => Action::Insert,
            (Some(_), Some(_)) => Action::Update,
            (Some(_), None) => Action::Delete,
        };
        let Some(log) = self.log_of(action)?.filter(|_| !ctx.is_provisional) else { return Ok(()) };
        // Values that are equal here, such as 1.0 and 1.00, may be two keys for a consumer.
        let keeps_key = log.identity.as_ref().zip(old.zip(new)).is_some_and(|(key, (old, new))| {
            key.iter().all(|at| expr::is_identical(&old[*at], &new[*at]))
                || is_planted(PlantedBug::EqualKeySendsNoOldKey) && same(table, key, old, new)
        });
        let encoder = &self.code.encoder;
        let old = old.filter(|_| !keeps_key).map(|row| log.encode_old(row, encoder));
        log.append_row(old, new.map(|row| encoder.encode(row)), &*ctx.txn)
    }

    /// `None` if `action` is not logged.
    pub(super) fn log_of(&self, action: Action) -> SqlResult<Option<&TableLog>> {
        let known = &self.logs.0[action as usize];
        if known.get().is_none() {
            let log = TableLog::of(&self.code.table, action, &self.ctx.catalog)?;
            known.get_or_init(|| log);
        }
        Ok(known.get().and_then(Option::as_deref))
    }

    /// For rows that are all replaced at once. A consumer applies one change at a time, so a row whose unique value another
    /// takes is logged as a deletion before the updates, and an insertion after them.
    pub(super) fn log_replaced(&self, old: &[Doomed], placed: &[Placed]) -> SqlResult<()> {
        let mut routes = publishing::routes(&self.ctx.catalog, &self.code.table).peekable();
        if routes.peek().is_none() {
            return Ok(());
        }
        let may_split = routes.all(|route| {
            [Action::Insert, Action::Update, Action::Delete]
                .iter()
                .all(|own| route.publication.actions.contains(own))
        });
        let new: HashMap<&Key, &Row> =
            placed.iter().map(|place| (&place.key, &place.row)).collect();
        let entries = placed
            .iter()
            .filter(|place| place.heritage.is_some())
            .flat_map(|place| place.entries.iter().flatten().map(|own| (&own.key, &place.key)));
        let takers: HashMap<&Key, &Key> = entries.collect();
        let (mut updated, mut swapped) = (Vec::new(), Vec::new());
        for Doomed { key, row: old, .. } in old {
            let (new, mut is_taken) = (new.get(key).map(|new| &new[..]), false);
            for index in &self.code.indexes {
                is_taken |= self
                    .old_entry(index, old, key)?
                    .is_some_and(|own| takers.get(&own.key).is_some_and(|taker| *taker != key));
            }
            if is_taken && may_split || new.is_none() {
                self.log(Some(old), None)?;
                swapped.extend(new);
            } else {
                updated.push((old, new));
            }
        }
        updated.iter().try_for_each(|(old, new)| self.log(Some(old), *new))?;
        swapped.into_iter().try_for_each(|new| self.log(None, Some(new)))
    }
}
