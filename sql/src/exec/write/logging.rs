//! Adds a writer's changes of a published table to the change log.

use super::referential::same;
use super::row::Placed;
use super::writer::Writer;
use crate::error::SqlResult;
use crate::exec::change_log::{Record, log_for};
use crate::exec::outcome::Row;
use catalog::publication::Action;
use core_domain::Key;
use datum::Datum;
use std::collections::HashMap;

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
        let Some(log) = log_for(table, action, &ctx.catalog)?.filter(|_| !ctx.is_provisional)
        else {
            return Ok(());
        };
        // A partition may be published with the identity of an ancestor.
        let key = table.replica_identity_index().filter(|_| table.parent().is_none());
        let keeps_key = key
            .zip(old.zip(new))
            .is_some_and(|(key, (old, new))| same(table, &table.index_ordinals(key), old, new));
        let [old, new] =
            [old.filter(|_| !keeps_key), new].map(|row| Some(self.code.encoder.encode(row?)));
        Record::Row { table: table.oid, action, old, new }.append_to(log, &*ctx.txn)
    }

    /// For rows that are all replaced at once. A consumer applies one change at a time, so a row whose unique value another
    /// takes is logged as a deletion before the updates, and an insertion after them.
    pub(super) fn log_replaced(&self, old: &[(Key, Row)], placed: &[Placed]) -> SqlResult<()> {
        let mut routes = self.ctx.catalog.routes(&self.code.table).peekable();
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
        for (key, old) in old {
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
